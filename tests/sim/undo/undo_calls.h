/* tests/sim/undo/undo_calls.h -- the requests of an operator who deletes and restores.
 *
 * Leaders and coordinators are found in the newest image. Each call makes one attempt, and returns
 * an error code or UNDO_UNANSWERED. Only undo_read() resets the client's arena.
 */
#ifndef FLUXMQ_TESTS_SIM_UNDO_CALLS_H
#define FLUXMQ_TESTS_SIM_UNDO_CALLS_H

#include "tests/sim/undo/undo_history.h"

#define UNDO_UNANSWERED (-1000)
#define UNDO_UNSENT     (-1001) /* no node could be reached, so the request has no effect */

struct undo_producer {
    char name[ORACLE_TOPIC_NAME_SIZE]; /* the transactional id, and the group */
    int64_t id;
    int16_t epoch;
    int32_t sequences[UNDO_PARTITIONS_MAX]; /* in the open transaction */
};

struct undo_batch {
    int32_t partition, count;
    uint32_t first_record;
    struct undo_producer *producer; /* NULL: it is not transactional */
    int64_t offset;                 /* the result */
};

/* Whether the request may still take effect. */
bool undo_is_uncertain(int code);

int undo_create_topic(struct client *c, const char *name, int32_t partitions, int replicas,
                      int min_isr);
int undo_delete_topic(struct client *c, const struct undo_topic *t, bool purges);
/* An empty name means the cluster. */
int undo_set_config(struct client *c, const char *topic, const char *key, int64_t value);
int undo_delete_records(struct client *c, const struct undo_topic *t, int32_t partition,
                        int64_t offset, int64_t *low_watermark);

int undo_produce(struct client *c, const struct undo_topic *t, struct undo_batch *b);
/* It aborts the open transaction. */
int undo_init_producer(struct client *c, struct undo_producer *p);
int undo_end_transaction(struct client *c, struct undo_producer *p, bool commits);
int undo_commit(struct client *c, const char *group, const struct undo_topic *t, int32_t partition,
                int64_t offset);
int undo_fetch_offset(struct client *c, const char *group, const struct undo_topic *t,
                      int32_t partition, int64_t *offset);
int undo_list_start(struct client *c, const struct undo_topic *t, int32_t partition,
                    int64_t *offset);
int undo_read(struct client *c, const struct undo_topic *t, int32_t partition,
              struct undo_reading *out);

/* Node 0 is any node. */
int undo_ask(struct client *c, int node, const struct peer_kept_call *call,
             struct peer_kept_result *out);
/* As kept_calls_survey(). An empty name means all topics. Returns false if no broker responds. */
bool undo_survey(struct client *c, const char *topic, struct kept_survey *out);
/* By the newest image. Returns -1 if there is no leader. */
int undo_leader_of(const struct client *c, const struct undo_topic *t, int32_t partition);

#endif
