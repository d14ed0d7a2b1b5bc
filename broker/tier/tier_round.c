#include "broker/tier/tier_round.h"

#include <stdlib.h>

#include "broker/config/config_tier.h"
#include "broker/tier/tier_upload.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/image/kept_table.h"
#include "raft-meta/image/link_table.h"
#include "storage/log/log_age.h"
#include "storage/log/log_tier.h"
#include "storage/log/log_upload.h"
#include "storage/tier/tier_draft.h"
#include "storage/tier/tier_retention.h"

#define IDLE_LEADER_NS UINT64_C(5000000000)
/* An expired object may wait for the next upload for this part of retention.ms. */
#define GRACE_PART 100

/* The partition as a round finds it. The replica led in the task's epoch at that time. If its log
 * is truncated later, the epoch has ended, and the quorum refuses the result (TS1). */
struct situation {
    const struct image *image;
    const struct topic_image *topic;
    struct tier_partition tiered;
    struct tier_settings settings;
    uint64_t configs_sum;
    struct log *log;
    struct replica_view replica;
    struct log_piece *pieces; /* the local segments above the tiered end */
    size_t piece_count;
    int64_t upload_limit;
};

/* ---- what is due ---- */

static int64_t upload_start(const struct tier_partition *p, const struct replica_view *v)
{
    return MAX(tier_partition_limit(p), v->log_start_offset);
}

/* A claim can leave the tiered end below the local start. Consumers wait there until an upload has
 * recorded the gap. */
static bool has_unrecorded_gap(const struct situation *s)
{
    return s->tiered.generation > 0 &&
           tier_partition_limit(&s->tiered) < s->replica.log_start_offset;
}

/* A broker that runs, and whose replica is outside the ISR, may have a full disk. So may one whose
 * replica is still in the ISR, if the partition is idle. */
static bool has_lagging_replica(const struct image *i, const struct partition_image *p)
{
    for (int16_t k = 0; p != NULL && k < p->replica_count; k++) {
        const struct broker_image *b = image_broker(i, p->replicas[k]);
        bool is_in_sync = false;

        for (int16_t m = 0; m < p->isr_count; m++)
            is_in_sync = is_in_sync || p->isr[m] == p->replicas[k];
        if ((!is_in_sync || replica_directory_state(i, p, p->replicas[k]) == DIRECTORY_FULL) &&
            b != NULL && !b->fenced && !b->in_controlled_shutdown)
            return true;
    }
    return false;
}

/* TS2, TS14 */
static int64_t upload_limit(const struct node *n, const struct image *i, struct log *log,
                            int64_t stable_offset)
{
    const struct log_identity *id = log_identity(log);
    const struct partition_image *p =
        topic_partition(image_topic_by_id(i, &id->topic_id), id->partition);

    return log_upload_due_end(log, stable_offset, has_lagging_replica(i, p), env_unix_ms(n->env));
}

int64_t tier_round_backlog(struct node *n, const struct image *i, const struct uuid *topic_id,
                           int32_t partition)
{
    const struct topic_image *topic = image_topic_by_id(i, topic_id);
    struct replica *r =
        topic != NULL ? replica_manager_find(n->replicas, topic_id, partition) : NULL;
    struct tier_partition p = tier_table_partition(image_tiers(i), topic_id, partition);
    struct tier_settings settings;
    struct replica_view v;

    if (r == NULL)
        return 0;
    replica_look(r, &v);

    /* What an open transaction holds up fills the disk too. */
    int64_t bytes = log_bytes_between(replica_log(r), upload_start(&p, &v),
                                      upload_limit(n, i, replica_log(r), v.high_watermark));

    replica_unref(r);
    if (bytes > 0)
        config_tier_settings(n->config, i, topic->name, &settings);
    return bytes > 0 && !settings.is_copy_disabled ? bytes : 0;
}

/* TS2. If a power failure took records that the bucket has, TS5 would restart the log without its
 * producers, and their retries would be stored twice. The markers of those records' transactions
 * are below the high watermark, so they are synced too. */
static int64_t synced_limit(struct tier_round *r, const struct situation *s, int64_t limit)
{
    struct tier_memory *m = &r->memory;
    int64_t start = upload_start(&s->tiered, &s->replica);

    if (limit <= start || s->replica.durable_end_offset >= s->replica.high_watermark)
        return limit;
    if (m->sync_limit <= start) {
        m->sync_limit = limit;
        m->sync_end = s->replica.high_watermark;
    }
    if (s->replica.durable_end_offset >= m->sync_end)
        return m->sync_limit;
    log_request_sync(s->log);
    r->awaits_sync = true;
    return 0;
}

static void look(struct tier_round *r, struct situation *s)
{
    const struct tier_task *t = &r->task;
    const struct config *c = t->node->config;

    s->topic = image_topic_by_id(s->image, &t->topic_id);
    s->tiered = tier_table_partition(image_tiers(s->image), &t->topic_id, t->place.partition);
    s->configs_sum = tier_configs_sum(s->image, s->topic->name, c->node_id);
    config_tier_settings(c, s->image, s->topic->name, &s->settings);
    if (tier_task_is_paused(t->node, s->image) ||
        mirror_is_read_only(link_table_mirror(image_links(s->image), &t->topic_id))) /* Y5 */
        s->settings.retention_ms = s->settings.retention_bytes = -1;
    s->piece_count = log_upload_pieces(s->log, tier_partition_limit(&s->tiered), &s->pieces);
    log_tier_date_segments(s->log);
    s->upload_limit = s->settings.is_copy_disabled ? 0
                      : has_unrecorded_gap(s)
                          ? s->replica.last_stable_offset
                          : upload_limit(t->node, s->image, s->log, s->replica.last_stable_offset);
    s->upload_limit = synced_limit(r, s, s->upload_limit);
    r->task.current = (struct tier_name){s->tiered.generation, s->tiered.manifest_id};
}

/* AG1, once `ahead_ms` have passed. */
static int64_t aged_offset(const struct situation *s, int64_t ahead_ms)
{
    return s->settings.counts_arrival && !MUTANT(944)
               ? log_age_end(s->log, s->settings.retention_ms - ahead_ms)
               : INT64_MAX;
}

static struct tier_retention begin_retention(const struct tier_round *r, const struct situation *s)
{
    struct tier_retention retention = {.retention_ms = s->settings.retention_ms,
                                       .retention_bytes = s->settings.retention_bytes,
                                       .now_ms = env_unix_ms(r->task.node->env),
                                       .aged_offset = aged_offset(s, 0),
                                       .size_bytes = s->tiered.size_bytes,
                                       .start_offset = s->tiered.start_offset};

    for (size_t i = 0; i < s->piece_count; i++)
        retention.size_bytes += s->pieces[i].size_bytes;
    return retention;
}

static struct tier_entry entry_of(const struct log_piece *p)
{
    return (struct tier_entry){.end_offset = p->end_offset,
                               .size_bytes = p->size_bytes,
                               .youngest_ms = MAX(p->youngest_ms, (int64_t)0)};
}

static void retain_local_pieces(struct tier_retention *retention, const struct situation *s)
{
    for (size_t i = 0; i < s->piece_count; i++) {
        const struct tier_entry piece = entry_of(&s->pieces[i]);

        if (piece.end_offset > s->replica.high_watermark ||
            !tier_retention_drops(retention, &piece))
            return;
    }
}

/* If an upload is near, retention and the forecast wait for its round, which saves their own
 * requests. Returns for how long, or 0. */
static int64_t grace_ms(const struct tier_round *r, const struct situation *s)
{
    int64_t ms = MAX(s->settings.retention_ms, (int64_t)0) / GRACE_PART;
    int64_t due_ms = log_upload_next_due_ms(s->log, upload_start(&s->tiered, &s->replica));
    int64_t due_in_ms = due_ms - env_unix_ms(r->task.node->env);

    return !s->settings.is_copy_disabled && due_in_ms > -ms && due_in_ms < ms ? ms : 0;
}

static bool is_retention_due(const struct tier_round *r, const struct situation *s)
{
    struct tier_retention retention = begin_retention(r, s);

    if (s->tiered.generation > 0 && r->memory.summary.oldest.size_bytes > 0) {
        retention.now_ms -= grace_ms(r, s);
        return tier_retention_drops(&retention, &r->memory.summary.oldest);
    }
    retain_local_pieces(&retention, s);
    return retention.start_offset > s->tiered.start_offset;
}

static bool has_due_records(const struct situation *s)
{
    return upload_start(&s->tiered, &s->replica) < s->upload_limit;
}

static bool is_anything_due(const struct tier_round *r, const struct situation *s)
{
    const struct tier_summary *m = &r->memory.summary;

    if (s->tiered.generation > 0 &&
        (!m->is_known || !tier_name_eq(m->name, r->task.current) || !m->has_head ||
         m->start_offset < s->tiered.start_offset || m->configs_sum != s->configs_sum ||
         m->partition_count != s->topic->partition_count))
        return true;
    return r->wants_manifest || (has_due_records(s) && !r->is_held) || is_retention_due(r, s) ||
           (tier_forecast_is_due(&r->memory.forecast, s->tiered.end_offset) && grace_ms(r, s) == 0);
}

/* TS6. If the bucket cannot be used, expired records must still leave the disks. The objects then
 * count as one piece, and a later manifest drops them, as after DeleteRecords. */
static void retain_without_manifest(struct tier_round *r, const struct situation *s)
{
    const struct tier_summary *m = &r->memory.summary;
    struct tier_retention retention = begin_retention(r, s);
    bool is_known = m->is_known && tier_name_eq(m->name, r->task.current);
    const struct tier_entry objects = {.end_offset = s->tiered.end_offset,
                                       .size_bytes = s->tiered.size_bytes,
                                       .youngest_ms = is_known ? m->youngest_ms : retention.now_ms};

    if (s->tiered.generation == 0 || tier_retention_drops(&retention, &objects))
        retain_local_pieces(&retention, s);
    r->item.manifest = NULL;
    r->item.start_offset = MAX(r->item.start_offset, retention.start_offset);
    r->item.configs_sum = s->configs_sum;
    r->item.has_configs_sum = r->item.start_offset > s->tiered.start_offset;
    r->has_item = r->item.has_configs_sum;
}

/* ---- what expires soon ---- */

static void begin_forecast(struct tier_round *r, const struct situation *s)
{
    struct tier_memory *m = &r->memory;

    tier_forecast_begin(&m->forecast, s->settings.retention_ms, env_unix_ms(r->task.node->env),
                        s->tiered.start_offset);
    if (tier_name_eq(m->summary.name, r->task.current))
        (void)tier_forecast_passes(&m->forecast, &m->summary.oldest);
}

static bool visit_for_forecast(void *forecast, const struct tier_entry *object)
{
    return tier_forecast_passes(forecast, object);
}

/* A page that cannot be read must not stop the uploads. The next round tries it again. */
static void forecast_objects(struct tier_round *r, const struct tier_manifest *m)
{
    struct tier_forecast *f = &r->memory.forecast;
    struct s3_failure ignored;

    tier_forecast_skip_pages(f, &m->pages);
    if (!tier_forecast_is_due(f, m->end_offset) ||
        tier_bucket_walk(r->task.bucket, m, f->offset, visit_for_forecast, f, &ignored) != S3_OK)
        return;
    if (tier_forecast_is_due(f, m->end_offset)) /* No object covers the rest. */
        f->offset = m->end_offset;
}

/* Local segments can still grow, so only a copy of the forecast sees them. */
static void publish_forecast(const struct tier_round *r, const struct situation *s)
{
    struct tier_forecast f = r->memory.forecast;

    for (size_t i = 0; i < s->piece_count && f.offset >= s->tiered.end_offset; i++) {
        const struct tier_entry piece = entry_of(&s->pieces[i]);

        if (!tier_forecast_passes(&f, &piece))
            break;
    }
    f.offset = MIN(f.offset, aged_offset(s, s->settings.retention_ms / 10));
    log_upload_set_start_soon(s->log, MAX(f.offset, s->tiered.start_offset));
}

/* ---- the committed manifest ---- */

static bool store(struct tier_task *t, enum tier_kind kind, struct tier_name name,
                  const uint8_t *bytes, size_t size)
{
    struct tier_key key = tier_key_of(tier_bucket_prefix(t->bucket), &t->place, kind, name);
    struct s3_failure f;

    return tier_task_succeeds(
        t, tier_bucket_put(t->bucket, &key, (struct bytes){bytes, (int32_t)size}, &f), &f);
}

static bool store_head(struct tier_task *t)
{
    return store(t, TIER_HEAD, t->current, (const uint8_t *)"", 0);
}

/* TS9. This leader stores a head only after its image has the manifest, so it never finds a newer
 * one of its own. */
static bool check_heads(struct tier_task *t, bool *has_head)
{
    struct tier_newest_heads newest;
    struct s3_failure f;

    if (!tier_task_succeeds(t, tier_bucket_newest_heads(t->bucket, &t->place, &newest, &f), &f))
        return false;
    *has_head = newest.count == 1 && tier_name_eq(newest.v[0], t->current);
    return *has_head || newest.count == 0 ||
           (newest.count == 1 && newest.v[0].generation < t->current.generation) ||
           tier_task_fail_on_foreign_head(t);
}

/* Reads the manifest, and stores its head if an earlier leader has not (TS1). */
static bool load_manifest(struct tier_task *t, struct tier_manifest *out)
{
    bool has_head;

    if (!check_heads(t, &has_head))
        return false;
    if (t->current.generation == 0) {
        tier_draft_init_empty(out, &t->place);
        return true;
    }
    return tier_task_read_manifest(t, out) && (has_head || store_head(t));
}

/* ---- the next manifest ---- */

struct retention_walk {
    struct tier_retention retention;
    int64_t dropped_bytes;
    struct tier_entry oldest; /* that stays */
};

static bool visit_for_retention(void *ctx, const struct tier_entry *object)
{
    struct retention_walk *w = ctx;
    bool is_dropped = tier_retention_drops(&w->retention, object);

    if (is_dropped)
        w->dropped_bytes += object->size_bytes;
    else
        w->oldest = *object;
    return is_dropped;
}

/* TS6. It runs before the uploads, so that only committed objects count. */
static bool apply_retention(struct tier_round *r, const struct situation *s,
                            struct tier_manifest *m)
{
    struct retention_walk w = {.retention = begin_retention(r, s)};
    struct s3_failure f;

    w.retention.size_bytes -= tier_draft_drop_pages(m, s->tiered.start_offset);
    if (!tier_task_succeeds(
            &r->task, tier_bucket_walk(r->task.bucket, m, 0, visit_for_retention, &w, &f), &f))
        return false;
    if (w.oldest.size_bytes == 0)
        retain_local_pieces(&w.retention, s);
    r->item.has_configs_sum = w.retention.start_offset > s->tiered.start_offset;
    r->item.configs_sum = s->configs_sum;
    r->item.start_offset = w.retention.start_offset;
    r->next.oldest = w.oldest;
    /* Before the first manifest, the local start is the start that clients see. */
    if (s->tiered.generation == 0)
        w.retention.start_offset = MAX(w.retention.start_offset, s->replica.log_start_offset);
    tier_draft_raise_start(m, w.retention.start_offset, w.dropped_bytes);
    return true;
}

static char *copy_text(struct str s)
{
    char *text = xcalloc(1, (size_t)MAX(s.len, 0) + 1);

    if (s.len > 0)
        memcpy(text, s.ptr, (size_t)s.len);
    return text;
}

/* Gives the manifest what a restore needs. Returns whether that has changed it. */
static bool describe_topic(struct tier_manifest *m, const struct situation *s)
{
    const struct config_entry *entries = NULL;
    int32_t count = 0;

    if (!image_config_entries(s->image, CONFIG_TOPIC, s->topic->name, &entries, &count))
        count = 0;

    bool is_same = str_eq_lit(s->topic->name, m->topic) && count == m->config_count &&
                   m->partition_count == s->topic->partition_count;

    for (int32_t i = 0; i < m->config_count; i++) {
        is_same = is_same && str_eq_lit(entries[i].key, m->configs[i].key) &&
                  str_eq_lit(entries[i].value, m->configs[i].value);
        free(m->configs[i].key);
        free(m->configs[i].value);
    }
    m->configs = xrealloc(m->configs, ((size_t)count + 1) * sizeof *m->configs);
    m->config_count = count;
    for (int32_t i = 0; i < count; i++)
        m->configs[i] =
            (struct tier_config){copy_text(entries[i].key), copy_text(entries[i].value)};
    free(m->topic);
    m->topic = copy_text(s->topic->name);
    m->partition_count = s->topic->partition_count;
    return !is_same;
}

/* If the local start is above the tiered end, the draft records the gap. */
static bool upload(struct tier_round *r, const struct situation *s, struct tier_manifest *m)
{
    struct env *env = r->task.node->env;
    uint64_t until_ns = env_now_ns(env) + TIER_TASK_SLICE_NS;

    for (int count = 0;; count++) {
        int64_t from = MAX(tier_draft_next_offset(m), s->replica.log_start_offset);
        uint64_t now_ns = env_now_ns(env);
        size_t bytes;

        r->has_more = from < s->upload_limit;
        if (!r->has_more || r->is_held || count == TIER_ROUND_OBJECTS_MAX ||
            (count > 0 && (now_ns >= until_ns || tier_quota_is_used_up(r->quota, now_ns))))
            return true;
        if (!tier_upload(&r->task, s->log, from, s->upload_limit, m, &bytes))
            return false;
        r->has_more = bytes > 0;
        if (!r->has_more)
            return true;
        tier_quota_charge(r->quota, bytes, env_now_ns(env));
        if (r->next.oldest.size_bytes == 0)
            r->next.oldest = m->objects.v[m->objects.count - 1];
    }
}

static bool store_manifest(struct tier_task *t, struct tier_manifest *m)
{
    struct tier_page page;
    uint8_t *bytes;
    size_t size;
    bool ok = true;

    if (tier_draft_take_page(m, env_random_u64(t->node->env), &page)) {
        bytes = tier_page_encode(&page, &size);
        ok = store(t, TIER_PAGE, page.name, bytes, size);
        free(bytes);
        tier_page_deinit(&page);
    }
    if (!ok)
        return false;
    bytes = tier_manifest_encode(m, &size);
    ok = bytes != NULL ? store(t, TIER_MANIFEST, m->name, bytes, size)
                       : tier_task_fail(t, TIER_PROBLEM_LOCAL_READ,
                                        "the manifest would be larger than %zu bytes. Lower the "
                                        "topic's retention",
                                        TIER_MANIFEST_BYTES_MAX);
    free(bytes);
    return ok;
}

static void add_manifest_to_item(struct tier_round *r, const struct situation *s,
                                 const struct tier_manifest *m)
{
    meta_tier_state__init(&r->state);
    r->state.start_offset = m->start_offset;
    r->state.end_offset = m->end_offset;
    r->state.end_epoch = m->end_epoch;
    r->state.size_bytes = m->size_bytes;
    r->state.generation = m->name.generation;
    r->state.manifest_id = m->name.id;
    r->state.open_transactions = m->open_count;
    r->owner = tier_table_owner(image_tiers(s->image)).token;
    r->item.manifest = &r->state;
    r->item.owner = binary_of(&r->owner);
}

static int64_t youngest_of(const struct tier_entries *entries)
{
    int64_t ms = 0;

    for (int32_t i = 0; i < entries->count; i++)
        ms = MAX(ms, entries->v[i].youngest_ms);
    return ms;
}

static void summarize(struct tier_summary *out, const struct situation *s,
                      const struct tier_manifest *m)
{
    out->name = m->name;
    out->start_offset = m->start_offset;
    out->gap_offset = m->gap_offset;
    out->gap_end_offset = m->gap_end_offset;
    if (has_unrecorded_gap(s) && m->end_offset == s->tiered.end_offset) {
        out->gap_offset = tier_partition_limit(&s->tiered);
        out->gap_end_offset = s->replica.log_start_offset;
    }
    out->configs_sum = s->configs_sum;
    out->partition_count = m->partition_count;
    out->is_known = true;
    out->youngest_ms = MAX(youngest_of(&m->pages), youngest_of(&m->objects));
}

static void advance(struct tier_round *r, const struct situation *s, struct tier_manifest *m)
{
    struct tier_task *t = &r->task;
    int64_t start_before = m->start_offset, end_before = m->end_offset;
    uint64_t id = env_random_u64(t->node->env);

    r->memory.summary.gap_offset = m->gap_offset; /* it is reported even if this round fails */
    r->memory.summary.gap_end_offset = m->gap_end_offset;
    tier_draft_begin(m, id, env_unix_ms(t->node->env));
    if (!apply_retention(r, s, m) || !upload(r, s, m))
        return;

    bool is_changed = describe_topic(m, s) || m->start_offset > start_before;

    summarize(&r->next, s, m);
    if (r->wants_manifest || m->end_offset > end_before ||
        (is_changed && s->tiered.generation > 0)) {
        r->has_item = store_manifest(t, m);
        add_manifest_to_item(r, s, m);
        return;
    }
    r->has_item = r->item.has_configs_sum;
    r->memory.summary = r->next;
    r->memory.summary.name = t->current;
    r->memory.summary.has_head = true;
}

/* KP4: a sweep soon deletes all manifests with purged records. So the first one without them drops
 * nothing else, and a later deletion can still be undone. */
static void advance_after_purge(struct tier_round *r, struct situation s, struct tier_manifest *m)
{
    const struct tier_place *place = &r->task.place;
    int64_t offset =
        kept_table_purged(image_kept(s.image), &place->folder, place->partition).start_offset;

    if (s.tiered.generation > 0 && m->start_offset < offset && offset <= s.tiered.start_offset) {
        s.tiered.start_offset = offset;
        s.settings.retention_ms = s.settings.retention_bytes = -1;
        s.upload_limit = 0;
    }
    advance(r, &s, m);
}

static void run(struct tier_round *r, struct situation *s)
{
    struct tier_task *t = &r->task;
    struct tier_manifest manifest = {.topic = NULL};

    look(r, s);
    begin_forecast(r, s);
    r->has_more = has_due_records(s);
    if (r->is_only_head && tier_name_eq(r->memory.summary.name, t->current)) {
        r->memory.summary.has_head = tier_task_is_owner(t, s->image) && store_head(t);
    } else if (!is_anything_due(r, s)) {
        if (r->checks_owner)
            (void)!tier_task_is_owner(t, s->image);
    } else if (tier_task_is_owner(t, s->image) && load_manifest(t, &manifest)) {
        forecast_objects(r, &manifest);
        advance_after_purge(r, *s, &manifest);
    }
    publish_forecast(r, s);
    if (t->failure.problem == TIER_PROBLEM_STORE || t->failure.problem == TIER_PROBLEM_LOCAL_READ)
        retain_without_manifest(r, s);
    tier_manifest_deinit(&manifest);
    free(s->pieces);
}

/* TS5 can hold a leader back for as long as the store is down. The metadata still names it as the
 * leader, so nothing else would report that clients cannot use the partition. */
static void watch_idle_leader(struct tier_round *r, const struct situation *s)
{
    struct tier_task *t = &r->task;
    struct tier_memory *m = &r->memory;
    uint64_t now_ns = env_now_ns(t->node->env);

    if (s->log == NULL || s->replica.role == PARTITION_LEADER ||
        s->replica.leader_epoch != t->leader_epoch || s->replica.offline_reason != NULL ||
        !tier_task_still_leads(t, s->image))
        return;
    if (m->idle_since_ns == 0)
        m->idle_since_ns = now_ns;
    if (elapsed_ns(now_ns, m->idle_since_ns) < IDLE_LEADER_NS)
        return;
    t->is_outdated = false;
    tier_task_fail(t, TIER_PROBLEM_NOT_LEADING,
                   "the leader serves no clients until its log continues the bucket, for which it "
                   "needs the manifest and free disk space. The log of node %d has the cause",
                   t->node->config->node_id);
}

void tier_round_run(struct tier_round *r)
{
    struct tier_task *t = &r->task;
    struct replica *replica =
        replica_manager_find(t->node->replicas, &t->topic_id, t->place.partition);
    struct situation s = {.log = replica != NULL ? replica_log(replica) : NULL};

    /* The replica comes first, so that its local start is not newer than the image's offsets. */
    if (replica != NULL)
        replica_look(replica, &s.replica);

    struct image *image = image_slot_acquire(&t->node->images);

    s.image = image;
    meta_tier_advance__item__init(&r->item);
    r->item.topic_id = binary_of(&t->topic_id);
    r->item.folder = binary_of(&t->place.folder);
    r->item.partition = t->place.partition;
    r->item.leader_epoch = t->leader_epoch;
    t->is_outdated = replica == NULL || s.replica.role != PARTITION_LEADER ||
                     s.replica.leader_epoch != t->leader_epoch ||
                     s.replica.offline_reason != NULL || !tier_task_still_leads(t, image);
    if (t->is_outdated)
        watch_idle_leader(r, &s);
    else
        run(r, &s);
    replica_unref(replica);
    image_unref(image);
}
