/* broker/cli/terminal.h -- the terminal and the standard streams of a command.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLI_TERMINAL_H
#define FLUXMQ_BROKER_CLI_TERMINAL_H

#include <stdio.h>

#include "protocol/base/bytes.h"

/* After this call, writing to a closed pipe fails with EPIPE and does not end the process. */
void terminal_ignore_closed_pipes(void);

bool terminal_is(FILE *stream);
/* Whether the stream is a regular file, which never waits for a reader. */
bool terminal_is_file(FILE *stream);
/* Writes to standard output, past stdio. It waits about `wait_ms` for the reader, or without limit
 * if that is negative. Returns the number of bytes, which may be 0, or -1 with errno. */
int64_t terminal_write_output(const void *bytes, size_t size, int wait_ms);
/* Flushes standard output, and syncs it if it is a regular file. After a failure, errno is set. */
MUST_USE bool terminal_sync_output(void);
/* Whether standard output is a pipe that has lost its reader. */
bool terminal_output_is_closed(void);
/* Reads what standard input has, and waits at most `wait_ms` for it. Returns the number of bytes,
 * 0 at the end of the input, or -1 with errno, which is EAGAIN if nothing came in time. */
int64_t terminal_read_input(void *buffer, size_t size, int wait_ms);
/* Prompts on standard error, and reads a line from the terminal without showing it. */
MUST_USE bool terminal_read_secret(const char *prompt, char *out, int size);

#endif
