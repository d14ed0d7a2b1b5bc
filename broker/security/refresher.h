/* broker/security/refresher.h -- a thread that keeps a value fresh, so that no worker waits for it.
 *
 * It runs a function that may block: at its start, when the function has asked for it, and when a
 * caller is in a hurry. After a failure it tries again with a growing pause. A series of failures
 * is logged when it begins, when its cause changes, and when it ends.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_REFRESHER_H
#define FLUXMQ_BROKER_REFRESHER_H

#include <stdatomic.h>

#include "protocol/base/env.h"
#include "protocol/base/logger.h"

struct refresher_options {
    struct env *env;
    struct logger *logger;
    const char *task;        /* for the log: "fetch the keys for OAuth tokens" */
    const char *consequence; /* of a failure, for the log */
    int64_t backoff_ms, backoff_max_ms;
    int64_t hurry_pause_ms; /* a hurry starts a run no sooner after the one before */
    /* On success it sets *next_ms, the time until the next run. It should return soon after
     * `cancelled` has become true. */
    bool (*run)(void *ctx, const atomic_bool *cancelled, int64_t *next_ms, struct errmsg *why);
    void *ctx;
};

struct refresher;

MUST_USE enum err refresher_new(const struct refresher_options *o, struct refresher **out,
                                struct errmsg *why);
/* Waits for the thread. `r` may be NULL. */
void refresher_free(struct refresher *r);

/* Asks for a run that begins after this call, and returns its number. */
uint64_t refresher_hurry(struct refresher *r);
/* Whether that run has ended, with success or not. */
bool refresher_has_run(const struct refresher *r, uint64_t number);
uint64_t refresher_failures(const struct refresher *r);

#endif
