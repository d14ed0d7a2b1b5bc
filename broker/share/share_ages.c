/* broker/share/share_ages.c -- reads the timestamp of each entry's oldest unfinished record on the
 * pool, so that a scrape never waits for the disk. See share_leader_internal.h. */
#include "broker/share/share_leader_internal.h"

#include <stdlib.h>
#include <string.h>

#include "broker/tier/tier_query.h"
#include "storage/log/log_replay.h"

#define PROBES_MAX 64
/* An owner has so many reads from tiered storage under way. A first age usually needs a download,
 * and a later one finds what the group's consumers have brought into the cache. */
#define TIER_FIRST_QUERIES_MAX 4
#define TIER_QUERIES_MAX       64
#define TIER_TIMEOUT_MS        5000

struct probe {
    struct share_entry *entry; /* pinned */
    uint64_t generation;
    int64_t offset, timestamp_ms;
    int64_t
        read_offset; /* of a tiered topic: `offset`, or the partition's start if that is higher */
    bool is_tiered, was_read;
};

struct tiered_probe {
    struct tier_query query;
    struct probe probe;
};

struct share_ages {
    struct job job;
    struct share_owner *owner;
    int32_t count;
    struct probe probes[PROBES_MAX];
};

static bool read_header(const struct ioslice *s, uint8_t header[RECORD_BATCH_HEADER_SIZE])
{
    size_t size = 0;

    if (s == NULL || s->len < RECORD_BATCH_HEADER_SIZE)
        return false;
    if (s->buf->file == NULL) {
        memcpy(header, s->buf->ptr + s->offset, RECORD_BATCH_HEADER_SIZE);
        return true;
    }
    return file_read(s->buf->file, s->buf->file_offset + s->offset, header,
                     RECORD_BATCH_HEADER_SIZE, &size) == ERR_NONE &&
           size == RECORD_BATCH_HEADER_SIZE;
}

/* The batch's highest timestamp stands for its records, so nothing is decompressed. */
static void take_timestamp(struct probe *p, struct log_read_result *result)
{
    uint8_t header[RECORD_BATCH_HEADER_SIZE];
    struct record_batch batch;

    /* The parser reads only the header. */
    p->was_read = read_header(ioqueue_at(&result->data, 0), header) &&
                  record_batch_parse(header, result->bytes, &batch) == ERR_NONE;
    if (p->was_read)
        p->timestamp_ms = batch.max_timestamp;
    ioqueue_deinit(&result->data);
}

static void read_timestamp(struct log *log, struct probe *p)
{
    /* A held record may be deleted. */
    int64_t offset = p->is_tiered ? p->read_offset : MAX(p->offset, log_start_offset(log));
    const struct log_read_options options = {.offset = offset,
                                             .offset_limit = log_end_offset(log),
                                             .bytes_max = 1,
                                             .at_least_one = true};
    struct log_read_result result;

    if (log_read_waiting(log, &options, &result) == ERR_NONE)
        take_timestamp(p, &result);
}

static void read_all(struct job *j)
{
    struct share_ages *a = CONTAINER_OF(j, struct share_ages, job);

    for (int32_t i = 0; i < a->count && !a->owner->is_closed; i++) {
        struct replica *r = share_entry_replica(a->probes[i].entry);

        if (r != NULL) {
            read_timestamp(replica_log(r), &a->probes[i]);
            replica_unref(r);
        }
    }
}

static void end_probe(const struct probe *p, int64_t now_ms)
{
    struct share_entry *e = p->entry;

    mutex_lock(&e->lock);
    if (p->was_read && p->generation == e->generation) {
        e->aged_offset = p->offset;
        /* A record without a timestamp, or with one in the future, ages from now on. */
        e->oldest_unix_ms = p->timestamp_ms >= 0 ? MIN(p->timestamp_ms, now_ms) : now_ms;
    }
    e->pins--;
    mutex_unlock(&e->lock);
}

static void on_read(struct job *j)
{
    struct share_ages *a = CONTAINER_OF(j, struct share_ages, job);
    int64_t now_ms = env_unix_ms(a->owner->leader->node->env);

    for (int32_t i = 0; i < a->count; i++)
        end_probe(&a->probes[i], now_ms);
    a->owner->outstanding--;
    a->owner->age_jobs--;
    free(a);
}

void share_ages_flush(struct share_owner *o)
{
    if (o->ages == NULL)
        return;
    o->ages->job = (struct job){.work = read_all, .report_to = o->worker->loop, .done = on_read};
    o->ages->owner = o;
    o->outstanding++;
    o->age_jobs++;
    env_pool_submit(o->leader->node->env, JOB_READ, &o->ages->job);
    o->ages = NULL;
}

static void on_tiered_read(struct tier_query *q)
{
    struct tiered_probe *t = CONTAINER_OF(q, struct tiered_probe, query);
    struct share_owner *o = t->probe.entry->owner;

    if (q->err == ERR_NONE)
        take_timestamp(&t->probe, &q->read.log);
    t->probe.entry->awaits_tiered_age = false;
    end_probe(&t->probe, env_unix_ms(o->leader->node->env));
    o->outstanding--;
    o->age_queries--;
    free(t);
}

static void read_tiered(struct share_entry *e, const struct probe *p, const struct tier_view *view)
    REQUIRES(e->lock)
{
    struct share_owner *o = e->owner;

    if (e->awaits_tiered_age ||
        o->age_queries >= (e->aged_offset < 0 ? TIER_FIRST_QUERIES_MAX : TIER_QUERIES_MAX))
        return;

    struct tiered_probe *t = xmalloc(sizeof *t);

    t->probe = *p;
    t->query = (struct tier_query){
        .question = TIER_QUERY_READ,
        .view = *view,
        .options = {.offset = p->read_offset,
                    .offset_limit = view->state.end_offset,
                    .bytes_max = 1,
                    .at_least_one = true},
        .loop = o->worker->loop,
        .deadline_ns = after_ms(loop_now_ns(o->worker->loop), TIER_TIMEOUT_MS),
        .done = on_tiered_read,
    };
    e->awaits_tiered_age = true;
    e->pins++;
    o->outstanding++;
    o->age_queries++;
    tier_query_start(tier_reader_of(o->leader->node), &t->query);
}

/* Returns false if the record is only in the bucket, which is then asked for it. */
static bool is_local(struct share_entry *e, struct probe *p) REQUIRES(e->lock)
{
    struct tier_view view;

    p->is_tiered =
        tier_view_of(worker_image(e->owner->worker), &e->place.topic, e->place.partition, &view);

    struct replica *r = p->is_tiered ? share_entry_replica(e) : NULL;

    if (r == NULL)
        return !p->is_tiered;

    int64_t local_start = log_start_offset(replica_log(r));

    replica_unref(r);
    p->read_offset = MAX(p->offset, tier_view_start(&view, local_start));
    if (p->read_offset < local_start)
        read_tiered(e, p, &view);
    return p->read_offset >= local_start;
}

void share_ages_update(struct share_entry *e)
{
    struct share_owner *o = e->owner;

    if (share_partition_lag(&e->core, e->readable_end) == 0) {
        e->aged_offset = -1;
        e->oldest_unix_ms = env_unix_ms(o->leader->node->env); /* the next record is no older */
        return;
    }

    struct probe p = {
        .entry = e, .generation = e->generation, .offset = e->core.summary.start_offset};

    if (e->aged_offset == p.offset || !is_local(e, &p))
        return;
    if (o->ages == NULL)
        o->ages = xcalloc(1, sizeof *o->ages);
    o->ages->probes[o->ages->count++] = p;
    e->pins++;
    if (o->ages->count == PROBES_MAX)
        share_ages_flush(o);
}

int64_t share_ages_oldest_ms(struct share_entry *e, int64_t lag)
{
    if (lag == 0)
        return 0;
    if (e->oldest_unix_ms < 0)
        return -1;
    return MAX(env_unix_ms(share_entry_node(e)->env) - e->oldest_unix_ms, (int64_t)0);
}
