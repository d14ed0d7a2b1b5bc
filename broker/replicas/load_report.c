#include "broker/replicas/load_report.h"

#include <stdlib.h>

#include "broker/config/config_cordon.h"
#include "broker/replicas/scrubber.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/hmap.h"
#include "replication/replica_traffic.h"
#include "storage/dir/log_placement.h"

/* The pause grows with the replicas, which bounds the share of a core that the samples take. */
#define PAUSE_MS             2000
#define PAUSE_MS_PER_REPLICA 1
#define PAUSE_MS_MAX         60000
#define SMOOTHING_SECONDS    60.0
#define MEASURED_SECONDS_MIN 10.0 /* so that one early burst is not taken for the rate */
#define REFILL_SECONDS       3600
#define DELETION_SLACK_MS    5000

struct meter_key {
    struct uuid topic_id;
    int32_t partition;
};

/* What the samples have shown of one replica. */
struct meter {
    struct hmap_node by_key;
    struct meter_key key;
    bool was_in_sync;
    int64_t size_bytes, end_offset;
    int64_t dropped_bytes; /* when the log last shrank */
    uint64_t consumed_bytes, seen_ns;
    double written, written_seconds, read; /* sums in which older samples count less and less */
};

struct load_report {
    struct node *home;
    struct job job;
    bool is_busy;
    struct message *ended;
    _Atomic uint64_t due_ns;

    struct mutex lock; /* it is held for a whole sample, and guards the rest */
    struct hmap by_key;
};

struct row {
    struct uuid topic_id;
    struct peer_load_peer_load_replica load;
};

struct sample {
    struct load_report *report;
    struct image *image;
    uint64_t now_ns;
    int64_t deleting_bytes;
    bool is_for_report; /* only then it has rows */
    struct row *rows;
    size_t row_count, row_capacity;
};

/* ---- one replica ---- */

static struct meter *meter_of(struct sample *s, const struct log_identity *id)
{
    struct load_report *r = s->report;
    struct meter_key key = {id->topic_id, id->partition};
    uint64_t hash = hmap_hash(&r->by_key, &key, sizeof key);
    struct meter *m;

    for (struct hmap_node *n = hmap_first_with_hash(&r->by_key, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        m = CONTAINER_OF(n, struct meter, by_key);
        if (m->key.partition == key.partition && uuid_eq(&m->key.topic_id, &key.topic_id))
            return m;
    }
    m = xcalloc(1, sizeof *m);
    m->key = key;
    m->seen_ns = s->now_ns;
    hmap_insert(&r->by_key, &m->by_key, hash);
    return m;
}

static bool is_in_sync(const struct sample *s, const struct log_identity *id)
{
    const struct topic_image *t = image_topic_by_id(s->image, &id->topic_id);

    if (t == NULL || id->partition >= t->partition_count)
        return false;

    const struct partition_image *p = topic_partition(t, id->partition);

    for (int i = 0; i < p->isr_count; i++)
        if (p->isr[i] == s->report->home->config->node_id)
            return true;
    return false;
}

static void update_meter(const struct sample *s, struct meter *m, struct replica *r)
{
    struct log *log = replica_log(r);
    double seconds = (double)elapsed_ns(s->now_ns, m->seen_ns) / 1e9;
    double kept = SMOOTHING_SECONDS / (SMOOTHING_SECONDS + seconds);
    uint64_t consumed = replica_traffic_total(r, TRAFFIC_BYTES_OUT);
    int64_t end = log_end_offset(log), size = log_size_bytes(log);
    bool in_sync = is_in_sync(s, log_identity(log));

    /* A replica that is catching up appends faster than the producers write. */
    if (in_sync && m->was_in_sync) {
        m->written += (double)log_bytes_between(log, m->end_offset, end);
        m->written_seconds += seconds;
    }
    m->read += (double)(consumed - MIN(consumed, m->consumed_bytes));
    m->written *= kept;
    m->written_seconds *= kept;
    m->read *= kept;
    m->was_in_sync = in_sync;
    if (size < m->size_bytes)
        m->dropped_bytes = m->size_bytes - size;
    m->size_bytes = size;
    m->end_offset = end;
    m->consumed_bytes = consumed;
    m->seen_ns = s->now_ns;
}

static void add_row(struct sample *s, const struct meter *m, struct replica *r)
{
    struct log *log = replica_log(r);
    int64_t start = log_start_offset(log);
    struct scrubber *scrubber = s->report->home->scrubber;
    char finding[SCRUB_FINDING_SIZE];
    /* The read rate is not scaled to the time that was measured. So when the consumers go to
     * another replica, the rates of the two still add up to the right one. */
    struct peer_load_peer_load_replica load = {
        .partition = m->key.partition,
        .dir = (int16_t)log_directory_index(log_directory(log)),
        .is_suspect = scrubber != NULL && scrubber_finding(scrubber, log_identity(log), finding),
        .local_bytes = m->size_bytes,
        .copy_bytes = MIN(m->size_bytes, log_bytes_between(log, start, m->end_offset)),
        .write_rate = (int64_t)(m->written / MAX(m->written_seconds, MEASURED_SECONDS_MIN)),
        .read_rate = (int64_t)(m->read / SMOOTHING_SECONDS),
    };

    /* Retention frees at least a segment at a time. A larger drop counts as far as the writes can
     * soon make up for it. */
    if (load.write_rate > 0 && (start > 0 || replica_is_compacted(r)))
        load.swing_bytes = MAX(m->size_bytes / MAX(log_segment_count(log) - 1, 1),
                               MIN(m->dropped_bytes, load.write_rate * REFILL_SECONDS));
    if (s->row_count == s->row_capacity) {
        s->row_capacity = MAX(2 * s->row_capacity, (size_t)64);
        s->rows = xrealloc(s->rows, s->row_capacity * sizeof *s->rows);
    }
    s->rows[s->row_count++] = (struct row){m->key.topic_id, load};
}

/* It returns false, so that replica_manager_each_if() has nothing to sort. */
static bool visit(void *ctx, struct replica *r)
{
    struct sample *s = ctx;
    struct log *log = replica_log(r);

    if (log_offline_reason(log) != NULL)
        return false;

    struct meter *m = meter_of(s, log_identity(log));

    update_meter(s, m, r);
    if (s->is_for_report)
        add_row(s, m, r);
    return false;
}

/* ---- a sample of all ---- */

/* The meter of a removed replica stays for as long as its files do. */
static void sweep(struct sample *s)
{
    struct load_report *r = s->report;
    int64_t delay_ms = config_number(r->home->config, s->image, "log.segment.delete.delay.ms");

    for (struct hmap_node *n = hmap_begin(&r->by_key), *next; n != NULL; n = next) {
        struct meter *m = CONTAINER_OF(n, struct meter, by_key);

        next = hmap_after(&r->by_key, n);
        if (m->seen_ns == s->now_ns)
            continue;
        m->was_in_sync = false;
        if (s->now_ns < after_ms(after_ms(m->seen_ns, DELETION_SLACK_MS), delay_ms)) {
            s->deleting_bytes += m->size_bytes;
            continue;
        }
        hmap_remove(&r->by_key, &m->by_key);
        free(m);
    }
}

static void take_sample(struct sample *s)
{
    struct load_report *r = s->report;

    mutex_lock(&r->lock);
    s->image = image_slot_acquire(&r->home->images);
    s->now_ns = env_now_ns(r->home->env);
    replica_manager_each_if(r->home->replicas, visit, NULL, s);
    sweep(s);

    int64_t pause_ms = PAUSE_MS + PAUSE_MS_PER_REPLICA * (int64_t)r->by_key.count;

    atomic_store(&r->due_ns, after_ms(s->now_ns, MIN(pause_ms, (int64_t)PAUSE_MS_MAX)));
    mutex_unlock(&r->lock);
    image_unref(s->image);
}

/* ---- the report ---- */

static int by_topic_and_partition(const void *left, const void *right)
{
    const struct row *x = left, *y = right;
    int order = uuid_cmp(&x->topic_id, &y->topic_id);

    return order != 0 ? order : x->load.partition - y->load.partition;
}

static bool begins_topic(const struct sample *s, size_t row)
{
    return row == 0 || !uuid_eq(&s->rows[row].topic_id, &s->rows[row - 1].topic_id);
}

static bool fill_topics(const struct sample *s, struct arena *a, struct peer_load *out)
{
    struct peer_load_peer_load_replica *all = arena_array(a, s->row_count, sizeof *all);
    int32_t topics = 0, t = -1;

    qsort(s->rows, s->row_count, sizeof *s->rows, by_topic_and_partition);
    for (size_t i = 0; i < s->row_count; i++)
        topics += begins_topic(s, i);
    if (all == NULL || !CODEC_ARRAY(a, out->topics, topics, peer_load_peer_load_topic))
        return false;
    for (size_t i = 0; i < s->row_count; i++) {
        if (begins_topic(s, i))
            out->topics.v[++t] = (struct peer_load_peer_load_topic){.topic_id = s->rows[i].topic_id,
                                                                    .replicas.v = &all[i]};
        all[i] = s->rows[i].load;
        out->topics.v[t].replicas.n++;
    }
    return true;
}

static void fill_dirs(const struct sample *s, struct peer_load *out)
{
    struct node *n = s->report->home;
    struct image *i = image_slot_acquire(&n->images);
    struct peer_load_peer_load_dir *dirs = out->dirs.v;

    for (int d = 0; d < out->dirs.n; d++) {
        struct placement_space space = log_placement_space(n->logs, d);

        dirs[d].file_system = space.file_system;
        dirs[d].total_bytes = space.account.capacity_bytes;
        dirs[d].usable_bytes = space_for_clients(&space.account);
        dirs[d].last_copy_bytes = space.account.last_copy_bytes;
        dirs[d].disposable_bytes = space.account.disposable_bytes;
        dirs[d].is_failed = log_placement_view(n->logs, d).is_offline;
        dirs[d].is_cordoned = config_is_cordoned(n->config, i, d);
    }
    image_unref(i);
}

bool load_report_build(struct node *n, struct arena *a, struct peer_load *out)
{
    struct sample s = {.report = n->load_report, .is_for_report = true};
    int dirs = log_manager_dir_count(n->logs);

    codec_init(&peer_load_desc, out);
    if (!node_is_ready(n) || !CODEC_ARRAY(a, out->dirs, dirs, peer_load_peer_load_dir))
        return false;
    take_sample(&s);
    fill_dirs(&s, out);
    out->node_id = n->config->node_id;
    out->deleting_bytes = s.deleting_bytes;

    bool ok = s.row_count == 0 || fill_topics(&s, a, out);

    free(s.rows);
    return ok;
}

/* ---- lifecycle ---- */

static void work(struct job *j)
{
    take_sample(&(struct sample){.report = CONTAINER_OF(j, struct load_report, job)});
}

static void on_sampled(struct job *j)
{
    struct load_report *r = CONTAINER_OF(j, struct load_report, job);

    r->is_busy = false;
    if (r->ended != NULL)
        r->ended->run(r->ended);
}

void load_report_tick(struct load_report *r)
{
    struct node *n = r->home;

    /* A node that can have no peers has no use for a plan. */
    if (r->is_busy || n->fetchers == NULL || !node_is_ready(n) ||
        env_now_ns(n->env) < atomic_load(&r->due_ns))
        return;
    r->is_busy = true;
    r->job = (struct job){.work = work, .report_to = n->meta_loop, .done = on_sampled};
    env_pool_submit(n->env, JOB_LONG, &r->job);
}

void load_report_end(struct load_report *r, struct message *ended)
{
    r->ended = ended;
    if (!r->is_busy)
        ended->run(ended);
}

struct load_report *load_report_new(struct node *n)
{
    struct load_report *r = xcalloc(1, sizeof *r);

    r->home = n;
    mutex_init(&r->lock, n->env);
    hmap_init(&r->by_key, 0); /* clients do not choose topic ids */
    return r;
}

void load_report_free(struct load_report *r)
{
    for (struct hmap_node *n; (n = hmap_pop(&r->by_key)) != NULL;)
        free(CONTAINER_OF(n, struct meter, by_key));
    hmap_deinit(&r->by_key);
    mutex_deinit(&r->lock);
    free(r);
}
