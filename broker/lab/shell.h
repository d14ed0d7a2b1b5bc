/* broker/lab/shell.h -- runs a user's command line to its end, with `sh -c`.
 *
 * Thread: the main thread. A call blocks.
 */
#ifndef FLUXMQ_BROKER_LAB_SHELL_H
#define FLUXMQ_BROKER_LAB_SHELL_H

#include "broker/lab/process.h"
#include "protocol/base/buffer.h"

#define SHELL_OUTPUT_BYTES_MAX ((size_t)256 << 20)

/* Both are borrowed from the lab that runs. */
struct shell {
    const char *const *variables;
    const struct guardian *guardian;
};

struct shell_job {
    const char *flag, *command; /* the flag names the command in an error */
    int64_t limit_ms;
    struct buffer *output; /* gets its standard output, and limits it */
    bool has_exited;       /* set if it has ended by itself */
};

/* Fails unless the command exits with 0 within the limits, and says so with the end of its standard
 * error. In any case, no process of its session is left. */
MUST_USE bool shell_run(const struct shell *s, struct shell_job *job, struct errmsg *why);

#endif
