/* broker/lab/wire.h -- the relay's core: decides what happens to each frame of a client.
 *
 * A *trap* is a fault that waits for a request. The core causes delays, errors and lost responses
 * by itself. For any other fault it holds the frame, until the lab has acted and removed the trap.
 *
 * Thread: one at a time, under the relay's lock; no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_WIRE_H
#define FLUXMQ_BROKER_LAB_WIRE_H

#include "broker/lab/traffic.h"

#define WIRE_ARENA_BYTES_MAX ((size_t)16 << 20) /* a message that needs more passes unread */
#define WIRE_GAPS_MAX        256

struct trap {
    int64_t id; /* 0: the slot is free */
    struct fault fault;
    int64_t matches;
    /* These are set when it springs. */
    int64_t sprung_ms;
    int32_t node, instance; /* the request's */
    int32_t number;         /* the fault's, in the timeline */
    char where[LAB_NAME_SIZE + 100], group[LAB_NAME_SIZE], transactional_id[LAB_NAME_SIZE];
};

/* The relay has refused the first batch of a producer in a partition. */
struct wire_gap {
    int64_t producer_id, until_ms;
    int32_t partition;
    char topic[LAB_NAME_SIZE];
};

struct wire {
    struct arena arena;
    struct trap traps[FAULTS_MAX];
    int64_t last_id, last_fault_ms;
    size_t gaps_seen;
    struct wire_gap gaps[WIRE_GAPS_MAX];
    /* LB8: a scheduled fault has failed such a request, and none has succeeded since. */
    bool is_owed[LAB_NODES_MAX][TRAFFIC_APIS];
    struct wire_instance {
        int pid;
        int64_t writes_from_ms, heartbeats_from_ms; /* earlier ones wait in the relay */
    } instances[LAB_INSTANCE_SLOTS];                /* the lab sets them */
    struct traffic traffic;
};

/* A connection has one request at a node at a time, as in Kafka. Zero it, and set `node`
 * and `instance`. */
struct wire_session {
    int32_t node, instance;
    /* If it is not 0, a response was lost. The requests in flight still reach the node until then,
     * and the connection closes without a response to any. */
    int64_t closes_ms;
    int32_t correlation_id;
    int16_t version;
    bool awaits_response;
    struct traffic_request request;
};

struct wire_decision {
    bool closes, drops;
    struct ioqueue response; /* if it has bytes, the client gets it, and the frame is dropped */
    /* The frame or the response waits until `until_ms`, or until this trap is gone unless it is 0.
     */
    int64_t trap, until_ms;
};

struct wire *wire_new(struct lab_timeline *timeline, const char *output);
void wire_free(struct wire *w);

/* A frame comes without its length. The caller deinitializes the decision's queue. */
struct wire_decision wire_on_request(struct wire *w, struct wire_session *s, struct bytes frame,
                                     int64_t now_ms);
struct wire_decision wire_on_response(struct wire *w, struct wire_session *s, struct bytes frame,
                                      int64_t now_ms);

/* Whether the session's last request must wait because of its instance. */
bool wire_holds_request(const struct wire *w, const struct wire_session *s, int64_t now_ms);

/* Returns the trap's id, or 0 if FAULTS_MAX traps exist. */
int64_t wire_arm(struct wire *w, const struct fault *f);
/* NULL if the trap is gone. */
struct trap *wire_trap(struct wire *w, int64_t id);
/* NULL is allowed. */
void wire_disarm(struct wire *w, struct trap *t);
/* Removes the traps that have lasted their time. Returns one for the lab to act on, or NULL. */
struct trap *wire_due(struct wire *w, int64_t now_ms);

#endif
