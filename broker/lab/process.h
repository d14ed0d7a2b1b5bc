/* broker/lab/process.h -- the lab's child processes, and the guardian that cleans up after it.
 *
 * LB1: a signal goes only to the session of a child that has not been reaped, so its id is not
 * reused. The kernel kills each child when the lab dies. The guardian then kills the other
 * processes of the user's commands, and deletes the lab's directory.
 *
 * Thread: the main thread, because a child dies with the thread that has started it.
 */
#ifndef FLUXMQ_BROKER_LAB_PROCESS_H
#define FLUXMQ_BROKER_LAB_PROCESS_H

#include <signal.h>

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"

#define GUARDIAN_SESSIONS_MAX 32 /* at a time */

struct guardian {
    int pid, pipe;
};

struct process {
    int pid;                         /* 0: it does not run */
    int code, signal;                /* how it has ended last */
    const struct guardian *guardian; /* only the user's commands have one */
};

struct process_options {
    const char *const *argv;
    const char *const *variables; /* NAME=VALUE; both lists end with NULL */
    const char *dir;              /* where it runs, or NULL */
    bool hides_settings;          /* KAFKA_* and FLUXMQ_* are not inherited */
    int input, output, errors;    /* descriptors */
};

MUST_USE bool process_start(struct process *p, const struct process_options *o, struct errmsg *why);
void process_signal(const struct process *p, int signal);
/* If the process has ended, this kills the rest of its session and returns true, once. */
bool process_reap(struct process *p);
/* Waits for all processes of its session to end, and kills them after `grace_ms`. */
void process_end(struct process *p, int64_t grace_ms);

/* Whether all processes of its session have ended. */
bool process_is_over(const struct process *p);
/* Lists up to `max` processes of these leaders' sessions in `pids`, and the index of each one's
 * leader in `indexes`. Returns their number. Any thread may call it. */
int process_list(const int *leaders, int leader_count, int *pids, int *indexes, int max);

/* Call it before the lab has threads or sockets. */
MUST_USE bool guardian_start(struct guardian *g, const char *dir, struct errmsg *why);
void guardian_stop(struct guardian *g);

/* Forks. The child gets -1, and calls process_detached() with `*ready` once it serves. The parent
 * waits for that and gets 0, or else gets the child's exit code. */
int process_detach(int *ready);
void process_detached(int ready);

#endif
