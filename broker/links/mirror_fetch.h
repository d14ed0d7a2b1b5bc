/* broker/links/mirror_fetch.h -- the shell of one link fetcher, on a worker's loop.
 *
 * A link has up to link.connections *shards* on a node. Each has one core
 * (replication/link_fetcher.h) and one connection to each source broker that it fetches from. A
 * *task* is one mirrored partition in one leader epoch.
 *
 * Thread:    the functions run on the meta thread, and post to the shard's worker.
 * Ownership: a task belongs to its shard from mirror_fetch_add() on, which frees it after
 *            mirror_fetch_remove().
 */
#ifndef FLUXMQ_BROKER_LINKS_MIRROR_FETCH_H
#define FLUXMQ_BROKER_LINKS_MIRROR_FETCH_H

#include "broker/context/node_context.h"
#include "raft-meta/image/link_table.h"
#include "replication/link_fetcher.h"

struct mirror_fetch;

struct mirror_counts {
    uint64_t bytes, records, skipped_offsets;
};

/* What other threads may read of a task. */
struct mirror_status {
    int64_t source_start, source_end, skipped_offsets;
    struct link_time complete; /* as in struct link_partition */
    uint64_t heard_ns;         /* when `source_end` was last confirmed; 0: never */
    char *problem;             /* or NULL */
    bool is_partial;           /* as in struct replica_link_proof */
    /* Y13: the mirror has been stopped since it was last equal. Below SAFE_LINKS_LEVEL, the image
     * forgets that when it is resumed. */
    bool was_stopped;
};

/* A SOURCE_EPOCH, SKIP or STOP report, or a tiered mirror's new start offset. It goes to the meta
 * thread, and comes back with the result. */
struct mirror_report {
    struct message message;
    struct list_node node;
    struct link_epoch epoch;
    char *reason;               /* of a STOP; otherwise NULL */
    int64_t skip_from, skip_to; /* of a SKIP; otherwise `skip_to` is 0 */
    int64_t start_offset;       /* for MetaTierAdvance; otherwise 0 */
    struct uuid folder;         /* with `start_offset` */
    void (*done)(struct message *m);
    struct loop *loop; /* on which done() runs */
};

/* What all shards of a node share. */
struct mirror_shared {
    struct node *node;
    struct link_buffer buffer;
    struct mutex lock; /* for the tasks' `status` and `counts`, and for the tables that find them */
    /* On the meta thread, with the message of a task's report. */
    void (*on_report)(struct message *m);
};

struct mirror_task {
    /* These do not change. */
    struct mirror_shared *shared;
    struct mirror_fetch *shard; /* NULL: the mirror is paused or stopped */
    struct uuid topic_id, source_topic_id;
    int32_t partition, leader_epoch;
    bool was_stopped; /* when the task began */

    /* These need `shared->lock`. */
    struct mirror_status status;
    struct mirror_counts *counts; /* of its topic; NULL once the task is removed */

    /* The rest is the shard's. */
    struct link_partition core;
    struct mirror_counts counted; /* what it has added to `counts` */
    struct list_node node;
    struct replica *replica;
    bool is_removed;
    enum link_action_kind awaited; /* the action under way */
    struct message remove, wake;   /* `wake` also brings the task to its shard */
    struct mirror_report report;
    struct replica_wait replica_wait;
    bool was_woken; /* the replica has posted `wake` */
    struct log_room_waiter room_wait;
    int64_t job_offset;
    struct link_suspects *suspects;  /* of an audit, or NULL */
    struct replica_link_proof proof; /* what the replica was given last */
    char topic[];
};

struct mirror_fetch_options {
    struct mirror_shared *shared;
    struct worker *worker;
    struct throttle *throttle; /* of the link; it must outlive the shard */
    struct image *image;       /* has the link */
    struct str link;
    /* On the meta thread, when the shard has ended and is freed. */
    void (*on_end)(void *ctx);
    void *ctx;
};

struct mirror_fetch *mirror_fetch_new(const struct mirror_fetch_options *o);
/* The link's settings in the newest image may be others. */
void mirror_fetch_update(struct mirror_fetch *s);
void mirror_fetch_add(struct mirror_task *t);
void mirror_fetch_remove(struct mirror_task *t);
/* All its tasks must have been removed. */
void mirror_fetch_end(struct mirror_fetch *s);
/* For a task that has no shard. */
void mirror_task_free(struct mirror_task *t);

#endif
