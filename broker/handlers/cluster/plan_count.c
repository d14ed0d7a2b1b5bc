#include "broker/handlers/cluster/plan_count.h"

#include <stdlib.h>

#include "broker/config/config_keys.h"
#include "broker/config/config_tier.h"
#include "broker/context/node_context.h"
#include "broker/context/share_topic.h"
#include "broker/context/tier_view.h"
#include "broker/network/authorize.h"
#include "broker/tier/tier_task.h"
#include "protocol/base/export_topic_id.h"
#include "protocol/base/hmap.h"
#include "raft-meta/image/link_table.h"
#include "storage/cleaner/cleaner.h"
#include "storage/cleaner/cleaner_preview.h"
#include "storage/dir/log_dir_salvage.h"
#include "storage/log/log_age.h"
#include "storage/log/log_preview.h"
#include "storage/log/log_upload.h"
#include "storage/tier/tier_retention.h"

#define ROWS_OF_A_PARTITION 2

/* ---- the page ---- */

struct loss {
    int64_t records, disk_records, disk_bytes, bucket_records, bucket_bytes;
};

static void add_row(struct plan_call *c, struct str topic, const char *cause, struct loss loss)
{
    struct peer_plan_result_peer_plan_row *row = NULL;

    if (loss.records == 0 && loss.disk_bytes == 0 && loss.bucket_bytes == 0)
        return;
    if (!authorize_allows_in(c->request, c->before, ACL_DESCRIBE, ACL_TOPIC, topic)) /* PA2 */
        topic = STR_EMPTY;
    for (int32_t n = MAX(c->out.rows.n - ROWS_OF_A_PARTITION, 0); n < c->out.rows.n; n++)
        if (str_eq(c->out.rows.v[n].topic, topic) && str_eq_lit(c->out.rows.v[n].cause, cause))
            row = &c->out.rows.v[n];
    if (row == NULL) {
        CHECK(c->out.rows.n < PLAN_PAGE_ROWS);
        row = &c->out.rows.v[c->out.rows.n++];
        row->topic = request_text(c->request, "%.*s", STR_ARG(topic));
        row->cause = str_from(cause);
        row->is_upper_bound = strcmp(cause, "compaction") == 0;
    }
    row->records += loss.records;
    row->disk_records += loss.disk_records;
    row->disk_bytes += loss.disk_bytes;
    row->bucket_records += loss.bucket_records;
    row->bucket_bytes += loss.bucket_bytes;
}

/* PA3 */
static void note_partition(struct plan_call *c, const struct uuid *id, int32_t partition,
                           bool is_counted)
{
    int64_t hash = (uint32_t)hash_bytes((uint32_t)partition, id->b, sizeof id->b);

    c->out.partition_count++;
    c->out.partition_sum += hash;
    c->out.counted_count += is_counted;
    c->out.counted_sum += is_counted ? hash : 0;
}

static uint64_t now_ns(const struct plan_call *c)
{
    return env_now_ns(c->request->home->env);
}

/* A page has at least one partition, so that the caller gets on. */
static bool is_page_full(const struct plan_call *c, uint64_t until_ns)
{
    return c->out.rows.n + ROWS_OF_A_PARTITION > PLAN_PAGE_ROWS ||
           (c->out.partition_count > 0 && now_ns(c) >= until_ns);
}

static bool can_read_store(struct plan_call *c)
{
    if (c->bucket == NULL && str_is_null(c->out.store_error))
        c->out.store_error = STR_LIT("the node has no store, or is busy with `fluxmq tier`");
    return c->bucket != NULL;
}

/* After one failure, the page sends no further request. */
static bool store_succeeds(struct plan_call *c, enum s3_status status, const struct s3_failure *f)
{
    if (status != S3_OK) {
        c->out.store_error = request_text(c->request, "%s", f->why.text);
        c->bucket = NULL;
    }
    return status == S3_OK;
}

static bool is_lower(int64_t before, int64_t after)
{
    return after >= 0 && (before < 0 || after < before);
}

/* ---- the rules of a topic ---- */

struct rules {
    struct log_config log; /* with the total retention, and only if it applies */
    bool is_tiered, is_compacting;
};

/* TS12. Such a topic has no retention, and its deletion removes no object. */
static bool borrows(const struct image *i, const struct topic_image *t)
{
    const struct tier_topic *tiered = tier_table_topic(image_tiers(i), &t->id);

    return tiered != NULL && tier_topic_borrows(tiered);
}

static struct rules rules_of(const struct plan_call *c, const struct image *i,
                             const struct topic_image *t)
{
    const struct config *config = c->request->home->config;
    struct topic_settings settings;
    struct cleaner_config cleaner;
    struct tier_settings tier;

    config_topic_settings(config, i, t->name, &settings);
    config_cleaner(config, i, &cleaner);

    struct rules r = {.log = settings.log,
                      .is_tiered = tier_table_topic(image_tiers(i), &t->id) != NULL &&
                                   str_eq_nocase(config_own_value(i, CONFIG_TOPIC, t->name,
                                                                  "remote.storage.enable"),
                                                 "true"),
                      /* The cluster's own topics lose nothing that a client could miss. */
                      .is_compacting = settings.log.cleanup_compact && !cleaner.is_paused &&
                                       !share_topic_is(t) && !export_topic_id_matches(&t->id)};

    if (r.is_tiered) {
        config_tier_settings(config, i, t->name, &tier);
        r.log.retention_ms = tier.retention_ms;
        r.log.retention_bytes = tier.retention_bytes;
    }
    if (!r.log.cleanup_delete || borrows(i, t) ||
        mirror_is_read_only(link_table_mirror(image_links(i), &t->id))) /* Y5 */
        r.log.retention_ms = r.log.retention_bytes = -1;
    r.is_compacting = r.is_compacting && cleaner.threads > 0;
    return r;
}

struct rules_change {
    const struct topic_image *topic;
    struct rules before, after;
    bool shortens, compacts, ends_tiering;
};

static struct rules_change change_of(const struct plan_call *c, const struct topic_image *t)
{
    struct rules_change x = {
        t, rules_of(c, c->before, t), rules_of(c, c->after, t), false, false, false};
    const struct log_config *old = &x.before.log, *new = &x.after.log;

    x.shortens = is_lower(old->retention_ms, new->retention_ms) ||
                 is_lower(old->retention_bytes, new->retention_bytes) ||
                 (old->counts_arrival && !new->counts_arrival &&new->retention_ms >= 0);
    x.compacts =
        x.after.is_compacting &&
        (!x.before.is_compacting || new->min_compaction_lag_ms < old->min_compaction_lag_ms ||
         new->delete_retention_ms < old->delete_retention_ms);
    x.ends_tiering = x.before.is_tiered && !x.after.is_tiered;
    return x;
}

/* ---- one partition ---- */

struct counted_partition {
    int32_t index;
    struct log *log;
    struct replica_view replica;
    bool is_tiered;
    struct tier_view tier;
    int64_t start_offset; /* that clients see */
    int64_t now_ms;
};

static int64_t share_of(int64_t bytes, int64_t part, int64_t whole)
{
    if (part >= whole)
        return part > 0 ? bytes : 0;
    return (int64_t)((double)bytes * (double)MAX(part, (int64_t)0) / (double)whole);
}

/* The records below `end`. Their bytes in the bucket are estimated, unless they are all of them. */
static struct loss loss_below(const struct counted_partition *p, int64_t end)
{
    int64_t local_start = MAX(p->replica.log_start_offset, p->start_offset);
    struct loss loss = {.records = MAX(end - p->start_offset, (int64_t)0),
                        .disk_records = MAX(end - local_start, (int64_t)0),
                        .disk_bytes = log_bytes_between(p->log, local_start, end)};

    if (p->is_tiered) {
        const struct tier_partition *t = &p->tier.state;

        loss.bucket_records = MAX(MIN(end, t->end_offset) - p->start_offset, (int64_t)0);
        loss.bucket_bytes =
            share_of(t->size_bytes, loss.bucket_records, t->end_offset - p->start_offset);
    }
    return loss;
}

struct object_walk {
    struct tier_retention retention;
    int64_t dropped_bytes;
    bool has_stopped;
};

static bool visit_object(void *ctx, const struct tier_entry *object)
{
    struct object_walk *w = ctx;

    w->has_stopped = !tier_retention_drops(&w->retention, object);
    w->dropped_bytes += w->has_stopped ? share_of(object->size_bytes,
                                                  w->retention.start_offset - object->base_offset,
                                                  object->end_offset - object->base_offset)
                                       : object->size_bytes;
    return !w->has_stopped;
}

static bool walk_objects(struct plan_call *c, const struct counted_partition *p,
                         struct object_walk *w)
{
    const struct tier_name name = {p->tier.state.generation, p->tier.state.manifest_id};
    struct tier_manifest m;
    struct s3_failure f;

    if (name.generation == 0)
        return true;
    if (!can_read_store(c) ||
        !store_succeeds(c, tier_bucket_manifest(c->bucket, &p->tier.place, name, &m, &f), &f))
        return false;

    bool ok = store_succeeds(c, tier_bucket_walk(c->bucket, &m, 0, visit_object, w, &f), &f);

    tier_manifest_deinit(&m);
    return ok;
}

/* TS6, as a round applies it: first the objects, and then the local segments above them. */
static bool count_tiered_retention(struct plan_call *c, const struct rules_change *x,
                                   const struct counted_partition *p)
{
    struct log_piece *pieces = NULL;
    size_t count = log_upload_pieces(p->log, tier_partition_limit(&p->tier.state), &pieces);
    int64_t aged_offset = x->after.log.counts_arrival
                              ? log_age_end(p->log, x->after.log.retention_ms - LOG_AGE_SLACK_MS)
                              : INT64_MAX;
    struct object_walk w = {.retention = {.retention_ms = x->after.log.retention_ms,
                                          .retention_bytes = x->after.log.retention_bytes,
                                          .now_ms = p->now_ms,
                                          .aged_offset = aged_offset,
                                          .size_bytes = p->tier.state.size_bytes,
                                          .start_offset = p->tier.state.start_offset}};

    for (size_t n = 0; n < count; n++)
        w.retention.size_bytes += pieces[n].size_bytes;

    bool ok = walk_objects(c, p, &w);

    for (size_t n = 0; ok && n < count && !w.has_stopped; n++) {
        const struct tier_entry piece = {.end_offset = pieces[n].end_offset,
                                         .size_bytes = pieces[n].size_bytes,
                                         .youngest_ms = MAX(pieces[n].youngest_ms, (int64_t)0)};

        w.has_stopped = !tier_retention_drops(&w.retention, &piece);
    }
    free(pieces);

    struct loss loss = loss_below(p, w.retention.start_offset);

    loss.bucket_bytes = loss.bucket_records > 0 ? w.dropped_bytes : 0;
    if (ok)
        add_row(c, x->topic->name, "retention", loss);
    return ok;
}

/* If the policy is new, compaction can reach every record in time. So it can if tombstones expire
 * earlier. Otherwise only the records count that a round would read now. */
static void count_compaction(struct plan_call *c, const struct rules_change *x,
                             const struct counted_partition *p, int64_t from)
{
    bool reaches_all = !x->before.log.cleanup_compact ||
                       x->after.log.delete_retention_ms < x->before.log.delete_retention_ms;
    int64_t end = reaches_all ? p->replica.log_end_offset
                              : cleaner_preview_limit(p->log, &x->after.log, p->now_ms);

    if (end > from)
        add_row(c, x->topic->name, "compaction",
                (struct loss){.records = end - from,
                              .disk_records = end - from,
                              .disk_bytes = log_bytes_between(p->log, from, end)});
}

static bool count_change(struct plan_call *c, const struct rules_change *x,
                         const struct counted_partition *p)
{
    if (x->after.is_tiered)
        return count_tiered_retention(c, x, p);

    int64_t start = x->shortens ? log_preview_retention(p->log, &x->after.log, p->now_ms)
                                : p->replica.log_start_offset;
    struct loss loss = loss_below(p, start);

    if (x->ends_tiering) { /* The records that the disks have too only lose their copy. */
        loss.bucket_records = MAX(p->tier.state.end_offset - p->start_offset, (int64_t)0);
        loss.bucket_bytes = p->tier.state.size_bytes;
    }
    add_row(c, x->topic->name, x->ends_tiering ? "end-of-tiering" : "retention", loss);
    if (x->compacts)
        count_compaction(c, x, p, start);
    return true;
}

/* If the bucket cannot be read, the estimate of its bytes stays. */
static void count_deletion(struct plan_call *c, const struct topic_image *t,
                           const struct counted_partition *p)
{
    int64_t end = c->in.offsets.n > 0 ? MIN(c->in.offsets.v[p->index], p->replica.log_end_offset)
                                      : p->replica.log_end_offset;
    struct loss loss = loss_below(p, end);
    struct object_walk w = {
        .retention = {.retention_ms = -1, .retention_bytes = -1, .start_offset = end}};

    if (borrows(c->before, t))
        loss.bucket_records = loss.bucket_bytes = 0;
    if (loss.bucket_records > 0 && end < p->tier.state.end_offset && walk_objects(c, p, &w))
        loss.bucket_bytes = w.dropped_bytes;
    add_row(c, t->name, "deletion", loss);
}

static bool is_for_one_broker(const struct plan_call *c)
{
    return c->in.resource_type == CONFIG_BROKER && c->in.resource_name.len > 0;
}

/* Returns false if this node does not count the partition. */
static bool count_partition(struct plan_call *c, const struct rules_change *x, int32_t index)
{
    struct node *n = c->request->home;
    struct replica *replica = replica_manager_find(n->replicas, &x->topic->id, index);
    struct counted_partition p = {.index = index, .now_ms = env_unix_ms(n->env)};

    if (replica == NULL)
        return false;
    replica_look(replica, &p.replica);

    /* The replica comes first, so that its local start is not newer than the image's offsets. */
    struct image *now = image_slot_acquire(&n->images);
    bool is_counted = p.replica.offline_reason == NULL &&
                      (p.replica.role == PARTITION_LEADER || is_for_one_broker(c));

    p.log = replica_log(replica);
    p.is_tiered = tier_view_of(now, &x->topic->id, index, &p.tier);
    p.start_offset = tier_view_log_start(now, &x->topic->id, index, p.replica.log_start_offset);
    image_unref(now);
    if (is_counted && c->in.resource_type == 0)
        count_deletion(c, x->topic, &p);
    else if (is_counted)
        is_counted = count_change(c, x, &p);
    replica_unref(replica);
    return is_counted;
}

/* ---- logs ---- */

static bool is_covered(const struct plan_call *c, const struct topic_image *t, int32_t index)
{
    if (is_for_one_broker(c))
        return replica_directory(topic_partition(t, index), c->request->home->config->node_id) !=
               NULL;
    return c->in.resource_type != 0 || c->in.offsets.n <= 0 ||
           (index < c->in.offsets.n && c->in.offsets.v[index] > 0);
}

/* A partition that the change does not make stricter on this node counts as soon as this node
 * leads it, because each broker resolves the configs with its own file. Returns false if the page
 * is full. */
static bool count_topic(struct plan_call *c, const struct topic_image *t, uint64_t until_ns)
{
    const struct rules_change x =
        c->in.resource_type != 0 ? change_of(c, t) : (struct rules_change){.topic = t};
    bool is_affected = c->in.resource_type == 0 || x.shortens || x.compacts || x.ends_tiering;
    int32_t self = c->request->home->config->node_id;

    for (int32_t p = str_eq(t->name, c->in.from) ? c->in.from_partition : 0; p < t->partition_count;
         p++) {
        if (!is_covered(c, t, p))
            continue;
        if (is_page_full(c, until_ns)) {
            c->out.from = t->name;
            c->out.from_partition = p;
            return false;
        }

        const struct partition_image *placed = topic_partition(t, p);
        int32_t counter = placed->leader;

        /* Without a leader, one broker can still say that the partition loses nothing. */
        for (const struct broker_image *b = image_broker_next(c->before, -1);
             counter < 0 && !is_affected && b != NULL; b = image_broker_next(c->before, b->id))
            if (!b->fenced && !b->controller_only)
                counter = b->id;
        note_partition(c, &t->id, p,
                       is_affected ? count_partition(c, &x, p)
                                   : counter == self || is_for_one_broker(c));
    }
    return true;
}

static bool count_named_topics(struct plan_call *c, struct str_array names, uint64_t until_ns)
{
    for (int32_t n = 0; n < names.n; n++) {
        const struct topic_image *t =
            str_cmp(names.v[n], c->in.from) >= 0 ? image_topic(c->before, names.v[n]) : NULL;

        if (t != NULL && !count_topic(c, t, until_ns))
            return false;
    }
    return true;
}

static bool count_all_topics(struct plan_call *c, uint64_t until_ns)
{
    const struct topic_image *t = image_topic(c->before, c->in.from);

    if (t == NULL)
        t = image_topic_next(c->before, c->in.from.len > 0 ? c->in.from : STR_NULL);
    while (t != NULL && count_topic(c, t, until_ns))
        t = image_topic_next(c->before, t->name);
    return t == NULL;
}

void plan_count_logs(struct plan_call *c)
{
    uint64_t until_ns = now_ns(c) + c->slice_ns;

    if (c->in.resource_type == CONFIG_BROKER)
        c->out.is_last = count_all_topics(c, until_ns);
    else if (c->in.resource_type == CONFIG_TOPIC)
        c->out.is_last =
            count_named_topics(c, (struct str_array){&c->in.resource_name, 1}, until_ns);
    else
        c->out.is_last = count_named_topics(c, c->in.topics, until_ns);
}

/* ---- salvage entries and retired folders ---- */

/* A pause keeps records for ever, as -1 does. */
static int64_t kept_ms(const struct plan_call *c, const struct image *i, const char *key)
{
    const struct node *n = c->request->home;

    return tier_task_is_paused(n, i) ? -1 : config_number(n->config, i, key);
}

void plan_count_salvage(struct plan_call *c)
{
    static const char key[] = "log.salvage.retention.ms";
    struct log_manager *logs = c->request->home->logs;
    int64_t retention_ms = kept_ms(c, c->after, key);
    struct salvage_entry *entries = xmalloc(PLAN_PAGE_ROWS * sizeof *entries);
    char after_id[SALVAGE_ID_SIZE];
    size_t count = 0;

    (void)snprintf(after_id, sizeof after_id, "%.*s", STR_ARG(c->in.from));
    if (logs != NULL && is_lower(kept_ms(c, c->before, key), retention_ms))
        count = log_manager_salvage_list(logs, after_id, entries, PLAN_PAGE_ROWS);
    for (const struct salvage_entry *e = entries; e < entries + count; e++) {
        int64_t records = MAX(e->manifest.end_offset - e->manifest.start_offset, (int64_t)0);

        if (log_manager_salvage_would_expire(logs, e->id, retention_ms))
            add_row(c, str_from(e->manifest.topic), "salvage",
                    (struct loss){.records = records,
                                  .disk_records = records,
                                  .disk_bytes = (int64_t)e->size_bytes});
    }
    c->out.is_last = count < PLAN_PAGE_ROWS;
    if (!c->out.is_last)
        c->out.from = request_text(c->request, "%s", entries[count - 1].id);
    free(entries);
    for (const struct broker_image *b = image_broker_next(c->before, -1); b != NULL;
         b = image_broker_next(c->before, b->id))
        c->out.fenced_count += b->fenced && !b->controller_only && !is_for_one_broker(c);
}

static bool count_folder(struct plan_call *c, const struct tier_retired *r, int32_t partition)
{
    const struct tier_place place = {r->folder, partition};
    struct tier_newest_heads heads;
    struct tier_manifest m;
    struct s3_failure f;

    if (!can_read_store(c) ||
        !store_succeeds(c, tier_bucket_newest_heads(c->bucket, &place, &heads, &f), &f))
        return false;
    if (heads.count == 0)
        return true;
    if (!store_succeeds(c, tier_bucket_manifest(c->bucket, &place, heads.v[0], &m, &f), &f))
        return false;

    int64_t records = MAX(m.end_offset - m.start_offset, (int64_t)0);

    add_row(
        c, r->topic, "delete-delay",
        (struct loss){.records = records, .bucket_records = records, .bucket_bytes = m.size_bytes});
    tier_manifest_deinit(&m);
    return true;
}

void plan_count_retired(struct plan_call *c)
{
    const struct node *n = c->request->home;
    const struct tier_table *tiers = image_tiers(c->before);
    int64_t delay_ms = kept_ms(c, c->after, TIER_DELETE_DELAY);
    uint64_t until_ns = now_ns(c) + c->slice_ns;
    const struct tier_retired *r = tier_table_retired(tiers, &c->in.from_folder);

    if (r == NULL)
        r = tier_table_retired_next(tiers, &c->in.from_folder);
    if (!is_lower(kept_ms(c, c->before, TIER_DELETE_DELAY), delay_ms))
        r = NULL;
    for (; r != NULL; r = tier_table_retired_next(tiers, &r->folder)) {
        if (r->is_being_emptied || tier_table_borrower_next(tiers, &r->folder, NULL) != NULL ||
            cluster_time_age_ms(&n->images.time, r->retired_ms, now_ns(c)) < delay_ms)
            continue;
        for (int32_t p = uuid_eq(&r->folder, &c->in.from_folder) ? c->in.from_partition : 0;
             p < r->partition_count; p++) {
            if (is_page_full(c, until_ns)) {
                c->out.from_folder = r->folder;
                c->out.from_partition = p;
                return;
            }
            note_partition(c, &r->folder, p, count_folder(c, r, p));
        }
    }
    c->out.is_last = true;
}
