/* tests/sim/undo/undo_steps.h -- the steps of one operator. Each tells the history what it does. */
#ifndef FLUXMQ_TESTS_SIM_UNDO_STEPS_H
#define FLUXMQ_TESTS_SIM_UNDO_STEPS_H

#include "tests/sim/undo/undo_calls.h"

#define UNDO_RETRY_NS SIM_MS(100)

struct undo_operator {
    struct client *client;
    struct undo_history history;
    struct undo_producer producer;
    bool has_epoch;             /* the producer may begin or continue a transaction */
    struct undo_topic *open_in; /* the topic of the open transaction, or NULL */
    uint32_t first_open_record;
    int name_count;
    struct undo_reading reading;
};

struct undo {
    int64_t keep_ms;
    int started_count;
    struct undo_operator operators[UNDO_OPERATORS];
};

/* ---- undo.c ---- */

void undo_reconnect(struct client *c);

/* ---- undo_steps.c ---- */

/* Writes a name that no topic has had. */
void undo_new_name(struct undo_operator *o, char out[ORACLE_TOPIC_NAME_SIZE]);
/* Waits a little until a node shows a topic with this name that the history does not know. */
bool undo_find_new(struct undo_operator *o, const char *name, struct uuid *id);
/* Draws one step for a topic that exists, or creates a topic. */
void undo_change(struct undo_operator *o, struct undo_topic *t);
void undo_create(struct undo_operator *o);
void undo_end_open_transaction(struct undo_operator *o);
/* It returns once the topic is gone. */
void undo_delete(struct undo_operator *o, struct undo_topic *t, bool purges);
/* Returns whether the purge was acknowledged. */
bool undo_purge(struct undo_operator *o, struct undo_topic *t);
/* Reads the topic, and checks it. Returns false if it does not serve all that it must in time. */
bool undo_check(struct undo_operator *o, struct undo_topic *t, uint64_t patience_ns);
/* KP4: a follower misses a DeleteRecords and its purge, and then leads. No fault may be running. */
void undo_elect_after_missed_purge(struct undo_operator *o);

/* ---- undo_restore.c ---- */

/* Does what `fluxmq topic restore` does for the topic, which may exist or not. Sometimes it purges
 * between the plan and the restore, or sends the restore twice. */
void undo_restore(struct undo_operator *o, struct undo_topic *t);

#endif
