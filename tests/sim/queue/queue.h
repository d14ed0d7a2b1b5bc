/* tests/sim/queue/queue.h -- a share group that consumes several topics, beside a run's other
 * clients.
 *
 * The topics and the producers are those of tests/sim/links/. A run with disasters has them
 * already. In an ordinary run, queue_run.c creates them.
 *
 * Thread: the simulator's fibers. Nothing here is freed, because a run has a process of its own.
 */
#ifndef FLUXMQ_TESTS_SIM_QUEUE_H
#define FLUXMQ_TESTS_SIM_QUEUE_H

#include "tests/sim/links/site_client.h"

#define QUEUE_GROUP        "queue"
#define QUEUE_SETTINGS_MAX 9
#define DEAD_LETTERS       OUTPUT /* the topic that gets them */

/* NOLINTBEGIN(bugprone-macro-parentheses): `p` is the name of a new variable. */
#define EACH_QUEUE_PARTITION(p, q)                                                                 \
    for (struct queue_partition *p = queue_next(q, NULL); p != NULL; p = queue_next(q, p))
/* NOLINTEND(bugprone-macro-parentheses) */

struct queue_partition {
    struct queue *queue;
    struct site_topic *topic;
    int32_t index;
    struct share_history *history;
    int64_t first_owed; /* the group may skip the offsets below it; -1: it is not known yet */
    uint32_t first_owed_record; /* from this one on, a record is owed below `first_owed` too */
    int64_t excused_below;      /* by DeleteRecords, or by a reset with an unknown outcome */
    uint64_t confirmed_ns;      /* when the last confirmed acceptance or rejection was sent */
    struct fiber *waiter;       /* is woken by each such confirmation; may be NULL */
    int cuts;                   /* of its log and its state partition, as last seen */
    uint64_t at_risk_ns;        /* when P1 last allowed either of them a loss */
};

struct queue {
    struct run *run;
    struct sim *sim;
    struct sites *w;
    struct site_client *admin; /* for the driver's fiber */
    struct site_topic state;   /* __share_group_state */
    struct queue_partition partitions[SITE_TOPICS * SITE_PARTITIONS_MAX];

    /* The group's configuration. */
    bool reads_committed;
    int lock_ms, delivery_limit;
    bool keeps_drops; /* the cluster had SHARE_DROPS_LEVEL when the group was first configured */

    /* The sites' image is obsolete while this is true. It is NULL in an ordinary run. */
    const bool *needs_image;
    bool is_in_disaster;
    int pauses;          /* while there is one, the members stay out of the group */
    int members_in;      /* members that may be in the group, or have a session */
    bool was_reset;      /* the operator has asked to change or delete the group's offsets */
    bool allows_changes; /* by the operator */
    bool is_operator_busy;
    bool is_draining; /* the members accept everything, and the operator changes nothing */

    uint64_t *made_ns; /* by record: it did not exist before this time */
    uint32_t made_count;
};

/* Writes the brokers' settings as "key=value", and returns their number. */
int queue_broker_settings(const struct plan *p, const char *out[QUEUE_SETTINGS_MAX]);

/* Starts the members and the operator. The group consumes the topics of site 0. */
struct queue *queue_begin(struct sites *w, const bool *needs_image);
/* Waits until all members have left. They return when the caller decrements `pauses`. */
void queue_pause(struct queue *q);

bool queue_has(const struct queue *q, enum queue_kind k);
void queue_count(struct queue *q, const char *what);
bool queue_consumes(const struct site_topic *t);
/* The newest image. It is valid until the fiber waits. */
const struct image *queue_image(const struct queue *q);
bool queue_has_level(const struct queue *q);
/* A recovery may lose the group's configuration. The members then wait for the operator. */
bool queue_is_configured(const struct queue *q);

/* These return NULL if there is no such partition. */
struct queue_partition *queue_next(struct queue *q, struct queue_partition *after);
struct queue_partition *queue_find(struct queue *q, const struct uuid *topic_id, int32_t index);

/* The partition of the state topic, or -1 if that topic does not exist. */
int32_t queue_state_partition(const struct queue_partition *p);
/* The topic's index in the run's oracle, or -1 if it has none. */
int queue_oracle_topic(const struct queue *q, const struct site_topic *t);
/* Whether P1 has ever allowed the partition to lose a record. */
bool queue_may_have_lost(const struct queue *q, const struct site_topic *t, int32_t partition);
/* Updates `at_risk_ns`, and returns it. */
uint64_t queue_at_risk_ns(struct queue_partition *p);

#endif
