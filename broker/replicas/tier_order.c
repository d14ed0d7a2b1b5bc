#include "broker/replicas/tier_order.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/context/tier_view.h"
#include "broker/events/recorder.h"
#include "broker/replicas/truncation_order.h"
#include "broker/tier/tier.h"
#include "protocol/base/hmap.h"
#include "protocol/base/line_budget.h"
#include "raft-meta/image/link_table.h"
#include "replication/replica_tier.h"

#define SLICE_NS UINT64_C(100000000)

/* Which manifest a held leader needs. */
struct manifest_ref {
    struct tier_place place;
    struct tier_name name;
};

struct results {
    struct tier_result *v; /* NULL until the manifest is read */
    int32_t count;
};

/* There is at most one for each partition that this node is to lead. */
struct wanted {
    struct hmap_node node;
    struct list_node unread; /* linked until it is read */
    struct manifest_ref ref;
    struct results results;
    uint64_t pass; /* the last one of tier_orders_obey() that needed it */
    bool has_warned;
    char partition[LOG_TOPIC_SIZE + 12];
};

/* One manifest is read at a time. */
struct reading {
    struct job job;
    struct manifest_ref ref;
    struct results results;
    struct s3_failure failure;
    bool is_running;
};

struct tier_orders {
    struct node *node;
    void (*on_due)(struct node *n);
    _Atomic bool retries;
    struct line_budget restart_lines, failure_lines;
    /* Of the transitions. */
    uint64_t pass;
    const struct replica *passed; /* while `tell` runs for it */
    /* Of the meta thread. */
    struct reading reading;
    struct message *over;

    struct mutex lock;
    struct hmap wanted GUARDED_BY(lock);
    struct list unread GUARDED_BY(lock);
};

/* ---- the manifests ---- */

static uint64_t hash_of(const struct tier_place *place)
{
    return hash_bytes((uint32_t)place->partition, place->folder.b, sizeof place->folder.b);
}

static struct wanted *find(struct tier_orders *o, const struct manifest_ref *ref) REQUIRES(o->lock)
{
    for (struct hmap_node *n = hmap_first_with_hash(&o->wanted, hash_of(&ref->place)); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct wanted *w = CONTAINER_OF(n, struct wanted, node);

        if (uuid_eq(&w->ref.place.folder, &ref->place.folder) &&
            w->ref.place.partition == ref->place.partition && tier_name_eq(w->ref.name, ref->name))
            return w;
    }
    return NULL;
}

/* Asks for the manifest, unless that was done before. The results stay valid during this pass. */
static struct results want(struct tier_orders *o, const struct tier_view *v, struct replica *r)
{
    const struct manifest_ref ref = {v->place, {v->state.generation, v->state.manifest_id}};

    mutex_lock(&o->lock);

    struct wanted *w = find(o, &ref);

    if (w == NULL) {
        w = xcalloc(1, sizeof *w);
        w->ref = ref;
        (void)snprintf(w->partition, sizeof w->partition, "%s-%d",
                       log_identity(replica_log(r))->topic, ref.place.partition);
        hmap_insert(&o->wanted, &w->node, hash_of(&ref.place));
        list_push_back(&o->unread, &w->unread);
    }
    w->pass = o->pass;

    struct results results = w->results;

    mutex_unlock(&o->lock);
    return results;
}

static void forget_unwanted(struct tier_orders *o)
{
    mutex_lock(&o->lock);
    for (struct hmap_node *n = hmap_begin(&o->wanted), *next; n != NULL; n = next) {
        struct wanted *w = CONTAINER_OF(n, struct wanted, node);

        next = hmap_after(&o->wanted, n);
        if (w->pass == o->pass)
            continue;
        hmap_remove(&o->wanted, n);
        if (w->results.v == NULL)
            list_remove(&w->unread);
        free(w->results.v);
        free(w);
    }
    mutex_unlock(&o->lock);
}

static void read_manifest(struct job *j)
{
    struct tier_orders *o = CONTAINER_OF(j, struct tier_orders, reading.job);
    struct reading *x = &o->reading;
    struct tier_manifest m;

    if (tier_bucket_manifest(o->node->tier->bucket, &x->ref.place, x->ref.name, &m, &x->failure) !=
        S3_OK)
        return;
    x->results =
        (struct results){xcalloc((size_t)m.open_count + 1, sizeof *x->results.v), m.open_count};
    for (int32_t k = 0; k < m.open_count; k++)
        x->results.v[k] = (struct tier_result){.producer_id = m.open[k].producer_id,
                                               .producer_epoch = m.open[k].producer_epoch,
                                               .is_aborted = m.open[k].is_aborted};
    tier_manifest_deinit(&m);
}

static void take_reading(struct tier_orders *o, struct wanted *w) REQUIRES(o->lock)
{
    const struct reading *x = &o->reading;

    list_remove(&w->unread);
    w->results = x->results;
    if (w->results.v != NULL)
        return;
    list_push_back(&o->unread, &w->unread);
    if (w->has_warned || x->failure.status == S3_CANCELLED)
        return;
    w->has_warned = true;
    logger_write(o->node->logger,
                 line_budget_take(&o->failure_lines, o->node->logger, LOG_WARN,
                                  "cannot lead until their logs continue the bucket"),
                 "tier",
                 "%s cannot lead until its manifest is read, because its log lacks the markers of "
                 "transactions in the bucket. The read is retried: %s",
                 w->partition, x->failure.why.text);
}

static void read_next(struct tier_orders *o);

static void on_read(struct job *j)
{
    struct tier_orders *o = CONTAINER_OF(j, struct tier_orders, reading.job);
    bool has_succeeded = o->reading.results.v != NULL;

    mutex_lock(&o->lock);

    struct wanted *w = find(o, &o->reading.ref);

    if (w != NULL)
        take_reading(o, w);
    else
        free(o->reading.results.v);
    mutex_unlock(&o->lock);
    o->reading.is_running = false;
    if (o->over != NULL) {
        o->over->run(o->over);
        return;
    }
    o->on_due(o->node); /* also after a failure, because the manifest may no longer be wanted */
    if (has_succeeded)
        read_next(o);
}

static void read_next(struct tier_orders *o)
{
    if (o->reading.is_running || o->over != NULL || o->node->tier == NULL)
        return;
    mutex_lock(&o->lock);
    if (!list_empty(&o->unread))
        o->reading = (struct reading){
            .job = {.work = read_manifest, .report_to = o->node->meta_loop, .done = on_read},
            .ref = list_entry(list_first(&o->unread), struct wanted, unread)->ref,
            .is_running = true};
    mutex_unlock(&o->lock);
    if (o->reading.is_running)
        env_pool_submit(o->node->env, JOB_TIER_READ, &o->reading.job);
}

/* ---- one replica ---- */

static struct tier_facts facts_of(const struct image *i, const struct tier_view *v,
                                  int32_t leader_epoch)
{
    const struct mirror_image *m = link_table_mirror(image_links(i), &v->topic_id);

    return (struct tier_facts){
        .leader_epoch = leader_epoch,
        .recovering_epoch = v->recovering_epoch,
        .start_offset = v->state.start_offset,
        .end_offset = v->state.end_offset,
        .end_epoch = v->state.end_epoch,
        .open_transactions = v->state.open_transactions,
        .has_foreign_txns = mirror_is_read_only(m) && m->state != MIRROR_FROZEN,
    };
}

bool tier_orders_hold(struct tier_orders *o, const struct image *i, struct replica *r,
                      const struct partition_state *state)
{
    const struct log_identity *id = log_identity(replica_log(r));
    struct replica_view now;
    struct tier_view v;

    if (r == o->passed || !tier_view_of(i, &id->topic_id, id->partition, &v) ||
        tier_partition_limit(&v.state) == 0)
        return false;
    replica_look(r, &now);
    /* Within its epoch, the bucket follows this log. But the markers may have waited (R26). */
    if (now.role == PARTITION_LEADER && now.leader_epoch >= state->leader_epoch &&
        !(now.awaits_report && !state->reports_log))
        return false;
    if (now.role != PARTITION_LEADER) {
        /* The fetcher must not truncate the log after it has been judged. */
        struct partition_state held = *state;
        struct fetch_log_view ignored;

        held.leader = -1;
        replica_set_state(r, &held);
        if (!replica_fetch_view(r, &ignored))
            return true;
    }

    struct tier_facts facts = facts_of(i, &v, state->leader_epoch);
    struct tier_needs needs = replica_tier_needs(r, &facts);

    return needs.mismatch != TIER_MISMATCH_NONE || needs.markers;
}

static void report(struct tier_orders *o, struct replica *r, const char *what)
{
    const struct log_identity *id = log_identity(replica_log(r));
    struct node *n = o->node;

    /* A restore of many partitions must not push all other events out of the journal. */
    if (line_budget_take(&o->restart_lines, n->logger, LOG_INFO, "continue from the bucket") ==
        LOG_INFO)
        recorder_observe(n->recorder,
                         event_at_node(EVENT_TIER_LOG_REPAIRED, n->config->node_id,
                                       str_from(id->topic), STR_NULL),
                         "%s-%d on node %d %s", id->topic, id->partition, n->config->node_id, what);
    else
        log_debug(n->logger, "tier", "%s-%d %s", id->topic, id->partition, what);
}

static enum err restart(struct tier_orders *o, struct replica *r, const struct tier_facts *facts,
                        enum tier_mismatch mismatch)
{
    int64_t end_before = log_end_offset(replica_log(r));
    enum err e = replica_tier_restart(r, facts);
    char what[256];

    (void)snprintf(what, sizeof what,
                   "restarted its log at offset %" PRId64 " to continue the bucket, because the "
                   "log ended at offset %" PRId64 "%s",
                   log_start_offset(replica_log(r)), end_before,
                   mismatch == TIER_MISMATCH_EPOCH ? " with other records than the bucket" : "");
    if (e == ERR_NONE)
        report(o, r, what);
    return e;
}

static enum err write_markers(struct tier_orders *o, struct replica *r,
                              const struct tier_facts *facts, struct results results)
{
    /* An empty log has just been restarted, which has an event of its own. */
    bool reports = log_start_offset(replica_log(r)) < log_end_offset(replica_log(r));
    int32_t count;
    enum err e = replica_tier_write_markers(r, facts, results.v, results.count, &count);
    char what[128];

    (void)snprintf(what, sizeof what,
                   "lacked %d transaction marker%s, and wrote %s from the bucket", count,
                   count == 1 ? "" : "s", count == 1 ? "it" : "them");
    if (reports && count > 0)
        report(o, r, what);
    return e;
}

/* Returns true if the replica may lead. */
static bool settle(struct tier_orders *o, struct replica *r, const struct tier_view *v,
                   const struct tier_facts *facts)
{
    struct tier_needs needs = replica_tier_needs(r, facts);
    struct results results = needs.markers ? want(o, v, r) : (struct results){NULL, 0};
    struct replica_view now;
    enum err e = ERR_NONE;

    if (needs.markers && results.v == NULL)
        return false;
    if (needs.mismatch != TIER_MISMATCH_NONE)
        e = restart(o, r, facts, needs.mismatch);
    replica_look(r, &now);
    if (e == ERR_NONE && needs.markers && !now.awaits_report) /* R26 */
        e = write_markers(o, r, facts, results);
    if (e == ERR_NONE)
        return true;
    atomic_store(&o->retries, true);
    logger_write(o->node->logger,
                 line_budget_take(&o->failure_lines, o->node->logger, LOG_WARN,
                                  "cannot lead until their logs continue the bucket"),
                 "tier",
                 "%s-%d cannot lead until its log continues the bucket, which has failed (%s) and "
                 "is retried; check the free space of its log directory",
                 log_identity(replica_log(r))->topic, v->place.partition, err_name(e));
    return false;
}

/* Whether the replica waits for this file, in the epoch that the image has. */
static bool is_held(struct tier_orders *o, const struct image *i, struct replica *r,
                    int32_t leader_epoch)
{
    struct replica_view now;

    replica_look(r, &now);
    if (now.leader_epoch < leader_epoch) /* its state waits for the end of a truncation */
        atomic_store(&o->retries, true);
    return now.leader_epoch == leader_epoch && now.role != PARTITION_LEADER &&
           !truncation_order_is_due(i, r);
}

/* Returns true if the replica has become the leader. */
static bool obey(struct tier_orders *o, const struct image *i, const struct topic_image *t,
                 int32_t partition,
                 void (*tell)(struct node *n, const struct image *i, const struct topic_image *t,
                              int32_t partition))
{
    const struct partition_image *p = topic_partition(t, partition);
    struct tier_view v;

    if (p->leader != o->node->config->node_id || !tier_view_of(i, &t->id, partition, &v))
        return false;

    struct replica *r = replica_manager_find(o->node->replicas, &t->id, partition);
    struct tier_facts facts = facts_of(i, &v, p->leader_epoch);
    bool leads = r != NULL && is_held(o, i, r, p->leader_epoch) && settle(o, r, &v, &facts);

    if (leads) {
        o->passed = r;
        tell(o->node, i, t, partition);
        o->passed = NULL;
    }
    replica_unref(r);
    return leads;
}

bool tier_orders_obey(struct tier_orders *o, const struct image *i,
                      void (*tell)(struct node *n, const struct image *i,
                                   const struct topic_image *t, int32_t partition))
{
    const struct tier_topic *tiered = tier_table_topic_next(image_tiers(i), NULL);
    uint64_t until_ns = tiered != NULL ? env_now_ns(o->node->env) + SLICE_NS : 0;

    o->pass++;
    /* R1: this process does not lead in the epochs of an image that does not know it. */
    for (; tiered != NULL && node_is_registered(o->node, i);
         tiered = tier_table_topic_next(image_tiers(i), &tiered->topic_id)) {
        const struct topic_image *t = image_topic_by_id(i, &tiered->topic_id);

        for (int32_t p = 0; t != NULL && p < t->partition_count; p++) {
            if (obey(o, i, t, p, tell) && env_now_ns(o->node->env) > until_ns)
                return true;
        }
    }
    forget_unwanted(o);
    return false;
}

/* ---- lifecycle ---- */

struct tier_orders *tier_orders_new(struct node *n, void (*on_due)(struct node *n)) NO_LOCK_CHECK
{
    struct tier_orders *o = xcalloc(1, sizeof *o);

    o->node = n;
    o->on_due = on_due;
    mutex_init(&o->lock, n->env);
    hmap_init(&o->wanted, 0); /* folder ids are random, and no client chooses them */
    list_init(&o->unread);
    return o;
}

void tier_orders_tick(struct tier_orders *o)
{
    read_next(o);
    if (atomic_exchange(&o->retries, false))
        o->on_due(o->node);
}

void tier_orders_end(struct tier_orders *o, struct message *over)
{
    o->over = over;
    if (!o->reading.is_running)
        over->run(over);
}

void tier_orders_free(struct tier_orders *o) NO_LOCK_CHECK
{
    o->pass++;
    forget_unwanted(o);
    hmap_deinit(&o->wanted);
    mutex_deinit(&o->lock);
    free(o);
}
