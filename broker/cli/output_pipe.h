/* broker/cli/output_pipe.h -- what the reader of standard output has taken from it.
 *
 * Standard output must be a pipe or a socket. The reader of a TCP socket cannot be seen, so bytes
 * count as read there once the peer has acknowledged them.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLI_OUTPUT_PIPE_H
#define FLUXMQ_BROKER_CLI_OUTPUT_PIPE_H

#include "protocol/base/bytes.h"

enum output_pipe_state {
    OUTPUT_PIPE_EMPTY,
    OUTPUT_PIPE_UNREAD,
    OUTPUT_PIPE_LOST, /* it held bytes that the reader will never get */
};

/* Whether standard output is a pipe or a socket whose unread bytes the system reports. */
bool output_pipe_exists(void);
/* Waits about `wait_ms` until the reader has taken all that was written. */
enum output_pipe_state output_pipe_await_reader(int wait_ms);
/* If a pipe holds exactly these bytes, this removes them and returns OUTPUT_PIPE_EMPTY. Otherwise,
 * or if the system does not allow it, the reader still gets what the pipe holds. */
enum output_pipe_state output_pipe_take_back(const void *bytes, size_t size);

#endif
