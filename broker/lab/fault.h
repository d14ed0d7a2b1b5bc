/* broker/lab/fault.h -- a fault as the user writes it, NAME[:KEY=VALUE]..., and the errors that
 * Kafka can give for a request.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_FAULT_H
#define FLUXMQ_BROKER_LAB_FAULT_H

#include "protocol/wire/api.h"

#define LAB_NODES_MAX     7
#define LAB_INSTANCES_MAX 8
/* Instances have numbers from 1. One more replaces a paused one, and 0 is a client of unknown
 * origin. */
#define LAB_INSTANCE_SLOTS (LAB_INSTANCES_MAX + 2)
#define LAB_NAME_SIZE      256 /* of a topic, a client id, a group or a transactional id */
#define FAULTS_MAX         64  /* in --faults, and armed at a time */

enum fault_kind {
    FAULT_KILL,
    FAULT_STOP,
    FAULT_PAUSE,
    FAULT_ISOLATE,
    FAULT_DELAY,
    FAULT_ROLLING_RESTART,
    FAULT_MOVE_LEADER,
    FAULT_MOVE_COORDINATOR,
    FAULT_LOST_RESPONSE,
    FAULT_ERROR,
    FAULT_REBALANCE,
    FAULT_FENCE_PRODUCER,
    FAULT_KILL_APP,
    FAULT_STOP_APP,
    FAULT_PAUSE_APP,
    FAULT_ABORTED_INPUT,
    FAULT_BAD_INPUT,
    FAULT_HEAL,
};

/* Before a node has got the request, or after it has served it and before the client knows. */
enum fault_moment { FAULT_ANY_TIME, FAULT_BEFORE, FAULT_AFTER };

/* A scheduled fault shows most at such a request. If none comes for a while, it takes any. */
enum fault_wish {
    WISH_NONE,
    WISH_WORK,           /* fetched records are uncommitted */
    WISH_SINGLE_RECORD,  /* the Java producer splits a larger batch that is too large */
    WISH_NO_TRANSACTION, /* an open one times out during a pause, which fences its producer */
};

/* A key that was not given is zero. */
struct fault {
    enum fault_kind kind;
    enum fault_moment when;
    const struct api_desc *api;
    int32_t node, nth;
    enum err error;
    int64_t for_ms, by_ms;
    char topic[LAB_NAME_SIZE], client_id[LAB_NAME_SIZE];

    /* Only the schedule sets the rest. */
    bool is_scheduled;
    bool fails_batch; /* producers do not retry this error */
    enum fault_wish wish;
    int64_t wish_until_ms;
    int64_t lead_ms; /* the frame passes, and the fault follows after this time */
};

MUST_USE bool fault_parse(struct str text, int32_t nodes, struct fault *out, struct errmsg *why);
const char *fault_name(enum fault_kind kind);
int32_t fault_nodes_min(enum fault_kind kind);
/* Whether the relay causes the fault by itself. */
bool fault_is_on_wire(const struct fault *f);
bool fault_hits_app(const struct fault *f);
/* Whether the fault waits for a request. */
bool fault_is_aimed(const struct fault *f);
/* The error that an `error` fault gives for this API at this moment, or ERR_NONE. */
enum err fault_error(const struct fault *f, int16_t api_key, enum fault_moment when);

#endif
