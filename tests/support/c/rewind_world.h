/* tests/support/c/rewind_world.h -- the cluster in the model of Q48 (rewind_model_test.c).
 *
 * It has one partition of interest. The metadata is a real image, which only the real state machine
 * changes. The leader's report comes from the real replication core, and a claim's fork from
 * tier_fork.h. The logs and the bucket are lists of numbered records, so that the oracle knows each
 * record's identity.
 *
 * The min ISR is 1 and unclean elections are allowed, because that permits the most histories.
 */
#ifndef FLUXMQ_TESTS_REWIND_WORLD_H
#define FLUXMQ_TESTS_REWIND_WORLD_H

#include "raft-meta/fsm/fsm.h"

#define WORLD_NODES   3
#define WORLD_RECORDS 8

enum step_kind {
    STEP_APPEND,       /* the ISR gets a record */
    STEP_APPEND_ALONE, /* only the leader gets a record, which is not committed */
    STEP_SHRINK,       /* the last follower leaves the ISR */
    STEP_REJOIN,       /* all followers copy the leader's log, and join the ISR */
    STEP_ELECT,        /* the other nodes fail, and then node `argument` leads in a new epoch */
    STEP_POWER,  /* all nodes crash; bit n of `argument` says that node n + 1 loses a record */
    STEP_FORGET, /* all replicas forget their high watermarks in the next crash */
    STEP_REPORT, /* a RECOVERING leader's report is committed */
    STEP_BACKUP,
    STEP_RESTORE, /* the metadata goes back to the backup, and the partition has no leader */
    STEP_ADD,     /* the partition is added, perhaps for the second time */
    STEP_UPLOAD,  /* the bucket gets the committed records; with `argument`, the ISR deletes them */
    STEP_TWIN,    /* a copy of the cluster takes the bucket, and uploads a record of its own */
    STEP_CLAIM,
    STEP_KINDS
};

struct step {
    uint8_t kind, argument;
};

/* `records` also has the part below the start, which consumers read from the bucket. */
struct world_log {
    uint8_t start, high_watermark, end;
    uint8_t records[WORLD_RECORDS];
};

/* These bytes and the partition's image tell two worlds apart. */
struct world_facts {
    int32_t epochs[WORLD_RECORDS]; /* of each record */
    struct world_log logs[WORLD_NODES];
    struct world_log bucket, manifest, backup_manifest; /* the image's manifest may be older */
    uint8_t written;                                    /* the number of records */
    uint8_t markers; /* a bit for each record that is a transaction marker */
    uint8_t losses;  /* the clock advances at each report and claim */
    uint8_t restores;
    bool is_disowned, forgets;
    bool is_ambiguous; /* there was a twin, or a step has followed a short or empty local log */
    bool serves_early; /* the core lets markers and consumers in before its report */
    bool has_lost_since_backup; /* an unclean election or a claim has followed the backup */
    uint8_t doubtful; /* if a restore has forgotten that, the records of the backup's epochs */
};

struct world {
    struct image *image, *backup; /* references */
    struct topic_partition place;
    int32_t replica_count;
    struct world_facts is;
};

/* With `is_added`, the partition exists only after STEP_ADD. The first backup is taken at once. */
void world_init(struct world *w, int16_t level, int32_t replica_count, bool is_added);
void world_copy(struct world *to, const struct world *from);
void world_deinit(struct world *w);
uint64_t world_hash(const struct world *w);

/* NULL: the metadata has no such partition. */
const struct partition_image *world_partition(const struct world *w);
/* NULL: there is no leader. */
const struct world_log *world_leader_log(const struct world *w);
bool world_awaits_report(const struct world *w);
/* A moment after the last loss, and before the next one. */
int64_t world_now_ms(const struct world *w);
/* What the leader's log says to OffsetForLeaderEpoch. */
void world_epoch_end(const struct world *w, int32_t epoch, int32_t *found, int64_t *end_offset);

/* Is called with each command that may move offsets, and with the image before that command. */
struct world_observer {
    void (*on_rewind)(void *ctx, const struct world *w, const MetaCommand *c);
    void *ctx;
};

bool world_allows(const struct world *w, struct step s);
void world_step(struct world *w, struct step s, const struct world_observer *o);

#endif
