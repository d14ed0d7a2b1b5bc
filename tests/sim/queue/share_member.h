/* tests/sim/queue/share_member.h -- a share consumer. share_member.c keeps it in the group, and
 * share_requests.c fetches and acknowledges. It has one request in flight.
 */
#ifndef FLUXMQ_TESTS_SIM_SHARE_MEMBER_H
#define FLUXMQ_TESTS_SIM_SHARE_MEMBER_H

#include "tests/sim/queue/share_history.h"

#define HELD_MAX 256 /* of one partition. With more, the member lets their locks expire. */

struct held_record {
    int64_t offset;
    uint32_t record;
    struct share_fate *fate; /* NULL: the offset is a gap */
    uint64_t busy_until_ns;  /* the member does not finish the record before this time */
    /* Of the request in flight. */
    bool is_sent;
    enum ack_type type;
    uint64_t held_until_ns;
    struct share_exchange delivery; /* another member may get the record before the response */
};

struct member_partition {
    struct queue_partition *partition;
    struct uuid topic_id; /* when the member started; a recovery may replace the topic */
    bool is_assigned;
    int leader;        /* as the member believes, which may be out of date; 0: unknown */
    unsigned sessions; /* a bit for each node whose share session has the partition */
    struct held_record held[HELD_MAX]; /* from `leader`, by ascending offset */
    int held_count;
    struct share_exchange exchange; /* of the request in flight */
};

struct share_member {
    struct queue *queue;
    int number;
    char id[32];
    struct site_client *heartbeats, *fetches; /* they have separate connections */
    bool limits_records;                      /* KIP-1206 */
    bool is_old;                              /* it speaks version 1, and cannot renew */
    bool must_restart; /* it was assigned a topic whose id it does not know */
    int32_t epoch;
    uint64_t heartbeat_due_ns;
    bool has_failed;                       /* in its last heartbeat */
    int32_t session_epochs[NODES_MAX + 1]; /* by node: that of the next request */
    struct member_partition partitions[SITE_TOPICS * SITE_PARTITIONS_MAX];
};

/* NOLINTBEGIN(bugprone-macro-parentheses): `p` is the name of a new variable. */
#define EACH_MEMBER_PARTITION(p, m)                                                                \
    for (struct member_partition *p = (m)->partitions;                                             \
         p < (m)->partitions + ARRAY_COUNT((m)->partitions); p++)
/* NOLINTEND(bugprone-macro-parentheses) */

void share_member_begin(struct queue *q, int number);
/* True with this probability, if the members are unruly and the queue is not draining. */
bool share_member_misbehaves(struct share_member *m, double probability);
/* Returns NULL if the partition is unknown. */
struct member_partition *share_member_find(struct share_member *m, const struct uuid *topic_id,
                                           int32_t index);
/* Tells the history that the member's locks in the partition may end at any time. */
void share_member_give_up_locks(const struct share_member *m, const struct member_partition *p);
/* Forgets the partition's records without an acknowledgement. */
void share_member_drop_records(struct share_member *m, struct member_partition *p);
/* Closes the connection, and so gives up the session and its records. */
void share_member_disconnect(struct share_member *m, int node);

/* ---- share_requests.c ---- */

/* Opens a session if there is none. Otherwise the request also carries acknowledgements. */
void share_send_fetch(struct share_member *m, int node);
/* These need a session. */
void share_send_acknowledge(struct share_member *m, int node, bool closes);
void share_send_bad_acknowledge(struct share_member *m, struct member_partition *p);

/* ---- share_delivery.c ---- */

/* Checks the acquired records of a response, and holds them. */
void share_take_delivery(struct share_member *m, struct member_partition *p,
                         const struct share_fetch_response_partition_data *d);

#endif
