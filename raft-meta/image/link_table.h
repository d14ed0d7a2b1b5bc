/* raft-meta/image/link_table.h -- cluster links and their mirrors, as a part of the image.
 *
 * A mirror is a topic that a link fills from a topic of another cluster, the source. Its entry
 * stays after the promotion and after the deletion of the link, because every replica needs the
 * first writable epoch (Y6). The entry goes with the topic.
 *
 *   PAUSED <-> MIRRORING <-> DRAINING -> SEALING -> ABORTING -> PROMOTED
 *                 ^ |  ^                  |  ^                     |
 *                 | v  +---- abandon -----+  |                     v
 *               STOPPED ------ failover -----+                  FROZEN -> MIRRORING
 *
 * docs/internals/cluster-link.md has the invariants.
 *
 * Thread:    as the image. Ownership: what is looked up is borrowed from the table.
 */
#ifndef FLUXMQ_RAFT_META_LINK_TABLE_H
#define FLUXMQ_RAFT_META_LINK_TABLE_H

#include "raft-meta/image/link_deletions.h"
#include "raft-meta/image/pmap.h"

#define LINKS_MAX               64
#define LINK_NAME_BYTES_MAX     64
#define LINK_TEXT_BYTES_MAX     16384 /* each text of the settings */
#define MIRROR_REASON_BYTES_MAX 512

/* In the table, texts are never null, and a NUL follows each. proto/meta_link.proto explains the
 * fields. */
struct link_settings {
    struct str source, source_config, topics, groups, schema_source;
    struct str excluded_topics, excluded_groups;
    bool copies_acls, copies_schemas;
    int64_t throttle;
};

struct link_image {
    struct str name;
    uint64_t id;       /* never used again, also not for the same name */
    uint64_t revision; /* grows when the settings change */
    struct link_settings settings;
    struct str source_cluster_id; /* empty until the first round has reached the source */
    bool is_paused;               /* its rounds do not run */
    /* The source's group offsets of this time are stored here. Mirrors delete records only if the
     * source had deleted them before (Y5). 0: none are stored yet. */
    int64_t offsets_unix_ms;
    /* Y18: an operator has promoted the whole link or failed it over, or is doing so. */
    bool is_taken_over;
    bool source_mirrors_us; /* when a round last reached it */
};

/* The numbers are stored. */
enum mirror_state {
    MIRROR_MIRRORING = 0,
    MIRROR_PAUSED = 1,
    MIRROR_STOPPED = 2,  /* copying on would be unsafe; see `reason` */
    MIRROR_DRAINING = 3, /* it still fetches, and the coordinator waits for a quiet source */
    MIRROR_SEALING = 4,  /* it fetches no more, and the leaders report their cuts */
    MIRROR_ABORTING = 5, /* the cuts are final, and the leaders abort open transactions */
    MIRROR_PROMOTED = 6, /* an ordinary topic */
    MIRROR_FROZEN = 7,   /* `link reverse` has blocked writes, and compares the two logs */
};

struct mirror_image {
    struct uuid topic_id;
    struct str link; /* empty: the mirror is promoted, and its link has been deleted */
    struct uuid source_topic_id;
    enum mirror_state state;
    struct str reason;   /* why it has stopped, or why its last promotion was abandoned */
    uint64_t promotion;  /* shared by the mirrors of one `link promote`; 0: none runs */
    int64_t deadline_ms; /* of that promotion, in cluster time */
    bool is_failover;    /* it is or was sealed without the source's consent */
    bool has_caught_up;  /* its first copy is over (Y7) */
    /* When it last had all records of the source. At first, this is its creation or its cut (Y9).
     */
    int64_t caught_up_unix_ms;
    int64_t sealed_unix_ms; /* 0: it has not been sealed */
    /* The source's `sealed_unix_ms` of the promotion that `link reverse` undid last, or 0. */
    int64_t reversed_unix_ms;
    struct str former_link; /* while it is frozen: its `link` before that */
};

struct mirror_partition {
    /* Y2: the batches from `source_epoch_offset` on have `source_epoch` at the source, and the
     * batch before has `previous_source_epoch`. -1 means unknown. */
    int32_t source_epoch, previous_source_epoch;
    int64_t source_epoch_offset;
    int64_t cut;            /* the end of the copied records, from sealing on; -1: not reported */
    bool has_aborted;       /* while the mirror is aborting: this partition is done */
    int32_t writable_epoch; /* Y6: the leader epoch that the last promotion began; 0: none */
    /* `link reverse --truncate`: records of leader epochs below `truncation_epoch` must not stay at
     * or above `truncation_offset`. The epoch 0 means that there is no such order. */
    int32_t truncation_epoch;
    int64_t truncation_offset;
    /* Y13: the mirror has stopped, and its last record has not been found at the source since. */
    bool needs_proof;
    /* If only a disaster recovery has stopped it, a log that ends in a leader epoch below this one
     * holds no local record, and needs no proof. Otherwise it is 0. */
    int32_t copied_below_epoch;
    /* Y19: an end offset that the source has had, which is stored only for a backlog. 0: none. */
    int64_t source_end;
    /* Y19: the offsets that the log has skipped since the last `link acknowledge`, and the end of
     * its last skip. */
    int64_t skipped_offsets, skipped_end;
};
#define MIRROR_PARTITION_NEW                                                                       \
    ((struct mirror_partition){.source_epoch = -1, .previous_source_epoch = -1, .cut = -1})

bool mirror_partition_is_new(const struct mirror_partition *p);

struct link_table {
    struct pmap links;      /* by name */
    struct pmap mirrors;    /* by topic id */
    struct pmap partitions; /* by topic id and partition; only those that are not new */
    struct pmap notes;      /* by link and kind; see link_notes.h */
    int64_t bytes;          /* at least what they take in a snapshot */
    struct link_deletions deletions;
};

/* Y4: only the link writes to such a topic. `m` may be NULL, for a topic that is no mirror. */
static inline bool mirror_is_read_only(const struct mirror_image *m)
{
    return m != NULL && m->state != MIRROR_PROMOTED;
}

/* Whether the leaders fetch from the source. `m` may be NULL. */
static inline bool mirror_is_fetching(const struct mirror_image *m)
{
    return m != NULL && (m->state == MIRROR_MIRRORING || m->state == MIRROR_DRAINING);
}

/* Whether the link may still change the mirror's partitions, configs and group offsets. */
static inline bool mirror_is_running(const struct mirror_image *m)
{
    return m != NULL && m->state <= MIRROR_DRAINING;
}

/* The word that users see. An aborting mirror is "sealing", and a frozen one is "reversing". */
const char *mirror_state_name(enum mirror_state state);
/* Whether a stopped mirror's reason says that its source topic was deleted (Y16). */
bool mirror_reason_is_deletion(struct str reason);
/* 1 to LINK_NAME_BYTES_MAX letters, digits, '.', '_' and '-', and no '.' or '-' at the start. The
 * name of a file in link.config.dir follows the same rule. */
bool link_name_is_valid(struct str name);

const struct link_image *link_table_find(const struct link_table *t, struct str name);
/* The link with the least name greater than `after`. Start with the null string. NULL ends. */
const struct link_image *link_table_next(const struct link_table *t, struct str after);
int32_t link_table_count(const struct link_table *t);
/* Y18: whether this cluster is the link's active site. All its mirrors are then promoted or
 * stopped, and it has taken over from the source or the source mirrors it. This may look at every
 * mirror. */
bool link_table_is_active(const struct link_table *t, const struct link_image *l);

/* NULL: the topic has never been a mirror. In a cluster without mirrors, this costs one load. */
const struct mirror_image *link_table_mirror(const struct link_table *t,
                                             const struct uuid *topic_id);
/* The mirror of `link` that follows `after` in the order of topic ids. Start with NULL. With the
 * null string as `link`, it takes all mirrors. NULL ends. */
const struct mirror_image *link_table_mirror_next(const struct link_table *t, struct str link,
                                                  const struct mirror_image *after);
struct mirror_partition link_table_partition(const struct link_table *t,
                                             const struct uuid *topic_id, int32_t partition);

/* ---- the next table: for the state machine and the snapshot alone ---- */

struct link_table link_table_share(const struct link_table *t);
void link_table_drop(struct link_table *t);

/* These copy their argument, which may lie in the table. They replace an earlier entry, so a
 * pointer to that entry is no longer valid. */
void link_table_put_link(struct link_table *t, const struct link_image *l);
void link_table_put_mirror(struct link_table *t, const struct mirror_image *m);
void link_table_put_partition(struct link_table *t, const struct uuid *topic_id, int32_t partition,
                              const struct mirror_partition *p);
void link_table_remove_link(struct link_table *t, struct str name);
/* With its partitions. It does nothing if the topic is no mirror. */
void link_table_remove_mirror(struct link_table *t, const struct uuid *topic_id);

#endif
