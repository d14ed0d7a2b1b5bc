/* broker/handlers/cluster/tier_admin_call.h -- one call of tier_admin.h, and what its actions
 * share.
 *
 * An action is a chain of steps. Each step ends by starting the next one, or with tier_call_send()
 * or tier_call_refuse(). If a function here fails, it sends the refusal and skips `next`.
 *
 * Thread: steps run on the request's worker. The work on an item runs in a job, and may not use the
 * arena.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_TIER_ADMIN_CALL_H
#define FLUXMQ_BROKER_HANDLERS_TIER_ADMIN_CALL_H

#include "broker/network/request.h"
#include "broker/tier/tier_bucket.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/image/tier_table.h"

#define TIER_CALL_ITEMS_MAX     1000
#define TIER_CALL_JOBS_MAX      16
#define TIER_CALL_NODE_JOBS_MAX 32
#define TIER_CALL_SLICE_MS      2000
#define TIER_CALL_QUORUM_MS     10000
#define TIER_CALL_TOPIC_SIZE    250

struct tier_call;

/* One folder or partition that a call works on. */
struct tier_item {
    struct tier_place place;
    struct uuid topic_id;
    struct s3_failure failure; /* its status is S3_OK if the item has succeeded */
    struct tier_newest_heads heads;
    /* From the manifest that tier_item_read_head() has chosen. */
    struct tier_partition state;
    int64_t written_ms, gap_offset, gap_end_offset;
    int32_t partition_count;
    char topic[TIER_CALL_TOPIC_SIZE];
    /* The folder's partitions, ascending. The call frees them. */
    struct int32_array partitions;
    /* For a claim: the heads that share their generation with another. The call frees them. */
    struct tier_name *rivals;
    int32_t rival_count;
    bool adopts;
    bool is_left_out; /* of a survey: the folder has no key, or was not asked for */
    bool is_in_use;   /* a topic is tiered in the folder, so an upload may be on its way */
    int64_t next_offset, object_count, read_bytes; /* of verify */
};

typedef void tier_step_fn(struct tier_call *c);
typedef void tier_item_fn(struct tier_call *c, struct tier_item *t);

struct tier_call_job {
    struct job job;
    struct tier_call *call;
};

struct tier_call {
    struct request *request;
    struct peer_tier_call in;
    struct peer_tier_result out;
    struct tier_bucket *bucket; /* NULL if the node has no store */
    const struct image *image;  /* of the call's start, or of its last barrier */
    bool is_audited;
    struct tier_item *items;
    int32_t item_count;
    struct uuid owner; /* see tier_call_read_owner() */
    void *state;       /* the action's own */

    /* Private. */
    tier_step_fn *next;
    tier_item_fn *run;
    struct barrier_wait barrier;
    struct tier_call_job jobs[TIER_CALL_JOBS_MAX];
    int running_jobs;
    struct tier_item single, *running;
    int32_t running_count, allocated_count;
    _Atomic int32_t taken_count;
    atomic_bool has_store_failed;
    uint64_t slice_end_ns;
};

void tier_call_send(struct tier_call *c);
void tier_call_refuse(struct tier_call *c, enum err e, const char *format, ...) PRINTF(3, 4);
void tier_call_refuse_for_store(struct tier_call *c, const struct s3_failure *f);
/* Zeroed memory that lives as long as the request. The limits of a call must bound `count`. */
void *tier_call_array(struct tier_call *c, int64_t count, size_t size);
/* Makes room for `count` rows, and then appends one with the schema's defaults. */
void tier_call_reserve_rows(struct tier_call *c, int32_t count);
struct peer_tier_result_peer_tier_partition *tier_call_add_row(struct tier_call *c);
void tier_call_show_state(struct peer_tier_result_peer_tier_partition *row,
                          const struct tier_partition *state);
struct str tier_call_tenure_name(enum tier_tenure tenure);
/* TA1. It counts a topic that is hidden. */
bool tier_call_may_describe(struct tier_call *c, struct str topic);
/* What the image says of a folder. */
void tier_call_describe_folder(const struct tier_call *c, const struct uuid *folder,
                               struct peer_tier_result_peer_tier_folder *out);

/* The tiered partitions in the order of topic id and partition. */
struct tier_cursor {
    const struct tier_topic *tiered; /* NULL after the last one */
    const struct topic_image *topic;
    int32_t partition;
};
/* The first one at or after this place. */
struct tier_cursor tier_cursor_at(const struct image *i, const struct uuid *topic_id,
                                  int32_t partition);
void tier_cursor_next(const struct image *i, struct tier_cursor *at);
void tier_cursor_next_topic(const struct image *i, struct tier_cursor *at);
/* Tells the caller where the next page begins. */
void tier_call_end_page(struct tier_call *c, const struct tier_cursor *next);

/* Renews `image` after a barrier. */
void tier_call_barrier(struct tier_call *c, tier_step_fn *next);
/* Sets `owner`, which is zero if the prefix has none, and `out.owner`. */
void tier_call_read_owner(struct tier_call *c, tier_step_fn *next);
/* `next` finds the outcomes of the items in the request's proposal. */
void tier_call_propose(struct tier_call *c, MetaCommand *command, tier_step_fn *next);

/* Makes `count` zeroed items, once for each call. */
void tier_call_new_items(struct tier_call *c, int32_t count);
/* Runs all items in up to `jobs` jobs. If a failure concerns more than one object, it refuses the
 * call. Otherwise the failure stays in its item. */
void tier_call_run_all(struct tier_call *c, int jobs, tier_item_fn *run, tier_step_fn *next);
/* The same, but it begins no item after TIER_CALL_SLICE_MS, and lowers `item_count` to those that
 * have run. At least one does. */
void tier_call_run_slice(struct tier_call *c, int jobs, tier_item_fn *run, tier_step_fn *next);
/* Runs one item, `single`, which is not among `items`. Any failure refuses the call. */
void tier_call_run_once(struct tier_call *c, tier_item_fn *run, tier_step_fn *next);

/* For items. The first says whether a long item should return. */
bool tier_call_is_slice_over(const struct tier_call *c);
void tier_item_list_partitions(struct tier_call *c, struct tier_item *t);
/* Reads the manifests of `heads`, and takes the one with the highest tiered end. */
void tier_item_read_head(struct tier_call *c, struct tier_item *t);
/* Replicas delete records once a manifest is committed, and its head may never have followed. So
 * this takes the manifest of the generation after the newest head that ends highest, if it ends
 * above `end_offset`. It may not have been committed, but its objects were stored before it, its
 * records were below the last stable offset (TS2), and no sweep reaches its generation (TS7). */
void tier_item_read_successor(struct tier_call *c, struct tier_item *t, int64_t end_offset);
/* Lists the newest heads, and calls both. It looks for no successor if `is_in_use` is set. */
void tier_item_find_head(struct tier_call *c, struct tier_item *t);

/* Fills a row with what tier_item_read_head() has found, or with its failure. */
void tier_call_show_head(struct tier_call *c, const struct tier_item *t,
                         struct peer_tier_result_peer_tier_partition *row);
MetaTierState *tier_call_state_message(struct tier_call *c, const struct tier_partition *state);

/* What this node's checks of the bucket have found. */
bool tier_call_has_findings(const struct tier_call *c, const struct tier_cursor *at);
void tier_call_show_findings(struct tier_call *c, const struct tier_cursor *at,
                             struct peer_tier_result_peer_tier_partition *row);

/* The actions. */
tier_step_fn tier_admin_status, tier_admin_retired, tier_admin_compare;
tier_step_fn tier_admin_probe, tier_admin_folders, tier_admin_survey, tier_admin_unknown,
    tier_admin_heads;
tier_step_fn tier_admin_verify, tier_admin_recheck, tier_admin_suspect, tier_admin_checked;
tier_step_fn tier_admin_plan, tier_admin_fence, tier_admin_adopt, tier_admin_commit,
    tier_admin_barrier;
tier_step_fn tier_admin_restore;

#endif
