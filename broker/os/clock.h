/* broker/os/clock.h -- the clock of code that blocks, such as a command. A node uses struct env.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_OS_CLOCK_H
#define FLUXMQ_BROKER_OS_CLOCK_H

#include "protocol/base/bytes.h"

int64_t clock_now_ms(void);  /* monotonic */
int64_t clock_unix_ms(void); /* since 1970 */
/* A caught signal ends the sleep early. */
void clock_sleep_ms(int64_t ms);

#endif
