/* broker/os/interrupt.h -- lets a command finish in order after Ctrl-C.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_OS_INTERRUPT_H
#define FLUXMQ_BROKER_OS_INTERRUPT_H

#include <stdbool.h>

/* After this call, the first SIGINT or SIGTERM only makes interrupt_is_pending() true, so that the
 * command can finish in order. The same signal a second time ends the process. */
void interrupt_catch(void);
/* The same, but the process also ends if it is still running 5 s after the signal. */
void interrupt_catch_briefly(void);
bool interrupt_is_pending(void);
bool interrupt_is_sigint(void);

#endif
