/* broker/share/share_ages.c -- reads the timestamp of each entry's oldest unfinished record on the
 * pool, so that a scrape never waits for the disk. See share_leader_internal.h. */
#include "broker/share/share_leader_internal.h"

#include <stdlib.h>
#include <string.h>

#define PROBES_MAX 64

struct probe {
    struct share_entry *entry; /* pinned */
    uint64_t generation;
    int64_t offset, timestamp_ms;
    bool was_read;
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
    if (s->buf->ptr != NULL) {
        memcpy(header, s->buf->ptr + s->offset, RECORD_BATCH_HEADER_SIZE);
        return true;
    }
    return file_read(s->buf->file, s->buf->file_offset + s->offset, header,
                     RECORD_BATCH_HEADER_SIZE, &size) == ERR_NONE &&
           size == RECORD_BATCH_HEADER_SIZE;
}

/* The batch's highest timestamp stands for its records, so nothing is decompressed. */
static void read_timestamp(struct log *log, struct probe *p)
{
    int64_t offset = MAX(p->offset, log_start_offset(log)); /* a held record may be deleted */
    const struct log_read_options options = {.offset = offset,
                                             .offset_limit = log_end_offset(log),
                                             .bytes_max = 1,
                                             .at_least_one = true};
    uint8_t header[RECORD_BATCH_HEADER_SIZE];
    struct log_read_result result;
    struct record_batch batch;
    enum err e = log_read(log, &options, &result);

    for (int loads = 0; e == ERR_AGAIN && loads < 2; loads++)
        if (log_load(log, offset, result.load_bytes) == ERR_NONE)
            e = log_read(log, &options, &result);
    if (e != ERR_NONE)
        return;
    /* The parser reads only the header. */
    p->was_read = read_header(ioqueue_at(&result.data, 0), header) &&
                  record_batch_parse(header, result.bytes, &batch) == ERR_NONE;
    if (p->was_read)
        p->timestamp_ms = batch.max_timestamp;
    ioqueue_deinit(&result.data);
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

static void on_read(struct job *j)
{
    struct share_ages *a = CONTAINER_OF(j, struct share_ages, job);
    int64_t now_ms = env_unix_ms(a->owner->leader->node->env);

    for (int32_t i = 0; i < a->count; i++) {
        const struct probe *p = &a->probes[i];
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

void share_ages_update(struct share_entry *e)
{
    struct share_owner *o = e->owner;

    if (share_partition_lag(&e->core, e->readable_end) == 0) {
        e->aged_offset = -1;
        e->oldest_unix_ms = env_unix_ms(o->leader->node->env); /* the next record is no older */
        return;
    }
    if (e->aged_offset == e->core.summary.start_offset)
        return;
    if (o->ages == NULL)
        o->ages = xcalloc(1, sizeof *o->ages);
    o->ages->probes[o->ages->count++] = (struct probe){
        .entry = e, .generation = e->generation, .offset = e->core.summary.start_offset};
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
