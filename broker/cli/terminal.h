/* broker/cli/terminal.h -- the clock, signals and standard input of an admin command.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLI_TERMINAL_H
#define FLUXMQ_BROKER_CLI_TERMINAL_H

#include <stdio.h>

#include "protocol/base/bytes.h"

int64_t admin_now_ms(void);  /* monotonic */
int64_t admin_unix_ms(void); /* since 1970 */
/* A caught signal ends the sleep early. */
void admin_sleep_ms(int64_t ms);

/* After this call, the first SIGINT or SIGTERM only makes admin_is_interrupted() true, so that the
 * command can finish in order. The same signal a second time ends the process. */
void admin_catch_interrupts(void);
bool admin_is_interrupted(void);
/* After this call, writing to a closed pipe fails with EPIPE and does not end the process. */
void admin_ignore_closed_pipes(void);

bool admin_is_terminal(FILE *stream);
/* Reads what standard input has, and waits at most `wait_ms` for it. Returns the number of bytes,
 * 0 at the end of the input, or -1 with errno, which is EAGAIN if nothing came in time. */
int64_t admin_read_input(void *buffer, size_t size, int wait_ms);
/* Prompts on standard error, and reads a line from the terminal without showing it. */
MUST_USE bool admin_read_secret(const char *prompt, char *out, int size);

#endif
