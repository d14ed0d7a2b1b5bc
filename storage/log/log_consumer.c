#include "storage/log/log_consumer.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "protocol/records/crc32c.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_txn.h"

/* If a worker has found no record after so many reads of the log, the pool goes on. */
#define WORKER_READS_MAX 4
/* The pool gives up after so many loads that bring it no further. The pages are being evicted. */
#define FUTILE_LOADS_MAX 6
#define LOAD_BYTES_MIN   ((size_t)64 << 10)

/* The fields of the header that a lower last offset changes; see record_batch.h. */
enum { AT_CRC = 17, AT_LAST_OFFSET_DELTA = 23 };

/* A batch that has lost records, after the pool has looked for its last one. */
struct inspected_batch {
    int64_t base_offset; /* -1: there is none */
    uint32_t crc;
    int64_t last_record_offset;
    uint8_t header[RECORD_BATCH_HEADER_SIZE]; /* for a batch that ends with that record */
};

struct log_consumer_search {
    struct log_read_options options;
    /* The findings hold for this topic until its log is truncated. Cleaning adds no record. */
    struct uuid topic_id;
    uint32_t cuts;
    int64_t from; /* no record lies between the consumer's offset and this one */
    /* Of the batch that ends at `from`. */
    int64_t timestamp_ms;
    int32_t leader_epoch;
    struct inspected_batch inspected;
};

void log_consumer_deinit(struct log_consumer *c)
{
    free(c->search);
    c->search = NULL;
}

static void drop_result(struct log_read_result *r)
{
    ioqueue_deinit(&r->data);
    free(r->aborted);
    *r = (struct log_read_result){.bytes = 0};
    ioqueue_init(&r->data);
}

/* `p` holds the whole batch, which has `size` bytes. */
static void set_last_offset_delta(uint8_t *p, size_t size, int64_t delta)
{
    store_be32(p + AT_LAST_OFFSET_DELTA, (uint32_t)MIN(delta, (int64_t)INT32_MAX));
    store_be32(p + AT_CRC, crc32c(0, p + RECORD_BATCH_CRC_START, size - RECORD_BATCH_CRC_START));
}

static void pass_batch(struct log_consumer_search *s, const struct record_batch *b)
{
    s->from = record_batch_last_offset(b) + 1;
    s->timestamp_ms = b->max_timestamp;
    s->leader_epoch = b->partition_leader_epoch;
}

/* ---- the batches of one read ---- */

struct walk {
    struct iobuf *view;
    size_t position; /* of the next batch in the view */
    struct batch_reader reader;
    uint8_t buffer[BATCH_READER_SMALL];

    /* The batches that have records, as ranges of the view. */
    struct piece {
        size_t from, to;
    } pieces[LOG_CONSUMER_PIECES_MAX];
    int piece_count, batch_count;
    struct record_batch last; /* of those batches */
};

/* An empty batch is trusted only if its CRC is right, because the consumer will not check it. */
static enum err next_batch(struct walk *w, struct record_batch *b)
{
    struct errmsg why;
    enum err e = batch_reader_next(&w->reader, false, b, &why);

    if (e != ERR_NONE || b->record_count > 0)
        return e;
    w->reader.position -= (uint64_t)b->size_bytes;
    return batch_reader_next(&w->reader, true, b, &why);
}

/* Returns false if the batch would need another piece, and there is none. */
static bool take_batch(struct walk *w, const struct record_batch *b)
{
    if (w->piece_count == 0 || w->pieces[w->piece_count - 1].to != w->position) {
        if (w->piece_count == LOG_CONSUMER_PIECES_MAX)
            return false;
        w->pieces[w->piece_count++].from = w->position;
    }
    w->pieces[w->piece_count - 1].to = w->position + (size_t)b->size_bytes;
    w->batch_count++;
    w->last = *b;
    return true;
}

/* It may stop before the end of the view. ERR_AGAIN: it met cold pages before any record. */
static enum err walk_view(struct walk *w, struct log_consumer_search *s,
                          const struct log_read_result *read)
{
    w->view = ioqueue_at(&read->data, 0)->buf;
    w->position = 0;
    w->piece_count = w->batch_count = 0;
    batch_reader_init(&w->reader, w->view->file, w->view->file_offset,
                      w->view->file_offset + w->view->len, w->buffer, sizeof w->buffer);
    w->reader.resident_only = read->cold;
    for (int i = 0; i < LOG_CONSUMER_BATCHES_MAX && w->position < w->view->len; i++) {
        struct record_batch b;
        enum err e = next_batch(w, &b);

        if (e != ERR_NONE)
            return e == ERR_AGAIN && w->batch_count > 0 ? ERR_NONE : e;
        if (b.record_count > 0 || MUTANT(150)) {
            if (!take_batch(w, &b))
                break;
        } else if (w->batch_count == 0) {
            pass_batch(s, &b);
            s->from += MUTANT(151);
        }
        w->position += (size_t)b.size_bytes;
    }
    return ERR_NONE;
}

/* ---- a batch that may have lost its last records ---- */

static bool ends_at_limit(const struct log_consumer_search *s, const struct record_batch *b)
{
    return record_batch_last_offset(b) + 1 == s->options.offset_limit;
}

/* Whether the offset of the last record in the last batch matters, for CR2 or for CR4. */
static bool must_inspect(const struct walk *w, const struct log_consumer_search *s)
{
    const struct record_batch *b = &w->last;

    return w->batch_count > 0 && b->record_count <= b->last_offset_delta &&
           ((w->batch_count == 1 && b->base_offset < s->from) || ends_at_limit(s, b));
}

static size_t last_position(const struct walk *w)
{
    return w->pieces[w->piece_count - 1].to - (size_t)w->last.size_bytes;
}

/* A batch that cannot be read counts as complete, so it is sent as it is. */
static int64_t last_record_offset(const uint8_t *p, const struct record_batch *header)
{
    int64_t offset = record_batch_last_offset(header), found = offset;
    struct record_iterator it;
    struct record_batch b;
    struct record r;
    enum err e;

    if (record_batch_parse(p, (size_t)header->size_bytes, &b) != ERR_NONE ||
        !record_batch_crc_ok(&b) ||
        record_iterator_init(&it, &b, RECORDS_SKIP, NULL, SIZE_MAX) != ERR_NONE)
        return offset;
    while ((e = record_iterator_next(&it, &r)) == ERR_NONE)
        found = r.offset;
    record_iterator_deinit(&it);
    return e == ERR_NOT_FOUND ? MIN(found, offset) : offset;
}

/* [pool] */
static enum err inspect_last(const struct walk *w, struct inspected_batch *out)
{
    size_t size = (size_t)w->last.size_bytes, n = size;
    uint8_t *p = xmalloc(size);
    enum err e = file_read(w->view->file, w->view->file_offset + last_position(w), p, size, &n);

    if (e == ERR_NONE && n == size) {
        out->base_offset = w->last.base_offset;
        out->crc = w->last.crc;
        out->last_record_offset = last_record_offset(p, &w->last);
        set_last_offset_delta(p, size, out->last_record_offset - out->base_offset);
        memcpy(out->header, p, sizeof out->header);
    }
    free(p);
    return e == ERR_NONE && n != size ? ERR_CORRUPT : e;
}

/* Drops the last batch if the consumer has had all its records. Sets *header if it must end with
 * its last record. */
static enum err judge_last(struct walk *w, struct log_consumer_search *s, bool is_on_pool,
                           const uint8_t **header)
{
    struct inspected_batch *known = &s->inspected;
    enum err e = ERR_NONE;

    if (known->base_offset != w->last.base_offset || known->crc != w->last.crc)
        e = is_on_pool ? inspect_last(w, known) : ERR_AGAIN;
    if (e != ERR_NONE)
        return e;
    if (known->last_record_offset < s->from) {
        pass_batch(s, &w->last);
        w->piece_count = w->batch_count = 0;
    } else if (known->last_record_offset < record_batch_last_offset(&w->last) &&
               ends_at_limit(s, &w->last)) {
        *header = known->header;
    }
    return ERR_NONE;
}

/* ---- the result ---- */

static void push_range(struct ioqueue *q, struct iobuf *view, size_t from, size_t to)
{
    if (from < to)
        ioqueue_push(q, iobuf_ref(view), from, to - from);
}

/* `header`, unless it is NULL, replaces that of the last batch. */
static void keep_pieces(const struct walk *w, const uint8_t *header, struct log_read_result *out)
{
    struct ioqueue kept;

    ioqueue_init(&kept);
    for (int i = 0; i < w->piece_count; i++) {
        struct piece p = w->pieces[i];

        if (header != NULL && i == w->piece_count - 1) {
            push_range(&kept, w->view, p.from, last_position(w));
            ioqueue_push_copy(&kept, header, RECORD_BATCH_HEADER_SIZE);
            p.from = last_position(w) + RECORD_BATCH_HEADER_SIZE;
        }
        push_range(&kept, w->view, p.from, p.to);
    }
    out->more = out->more || w->position < w->view->len;
    ioqueue_deinit(&out->data);
    out->data = kept;
    out->bytes = kept.bytes_total;
}

/* Reduces what log_read() has returned from s->from to the batches for the consumer. If none is
 * left, s->from has moved on, and the result is ERR_NOT_FOUND. */
static enum err filter(struct log *l, struct log_consumer_search *s, bool is_on_pool,
                       struct log_read_result *out)
{
    const uint8_t *header = NULL;
    size_t size = out->bytes;
    struct errmsg why;
    struct walk w;
    enum err e = walk_view(&w, s, out);

    if (e == ERR_NONE && must_inspect(&w, s))
        e = judge_last(&w, s, is_on_pool, &header);
    if (e == ERR_NONE && w.batch_count > 0) {
        keep_pieces(&w, header, out);
        return ERR_NONE;
    }
    drop_result(out);
    if (e == ERR_NONE || e == ERR_AGAIN) {
        out->load_bytes = size;
        return e == ERR_NONE ? ERR_NOT_FOUND : e;
    }
    errmsg_set(&why, "the batches from offset %lld on cannot be read", (long long)s->from);
    log_failed(l, ERR_IO, &why); /* they were checked before, so the disk has changed them (D5) */
    log_kick(l);
    return ERR_KAFKA_STORAGE_ERROR;
}

static enum err read_from(struct log *l, const struct log_consumer_search *s,
                          struct log_read_result *out)
{
    struct log_read_options o = s->options;

    o.offset = s->from;
    return log_read(l, &o, out);
}

void log_consumer_add_filler(const struct log_read_options *o, bool comes_early,
                             int64_t timestamp_ms, int32_t leader_epoch,
                             struct log_read_result *out)
{
    const struct log_marker m = {.producer_id = LOG_FILLER_PRODUCER_ID, .commit = true};
    int64_t last_offset = o->offset_limit - 1;
    int64_t base_offset = comes_early ? o->offset - 1 : last_offset;

    if (!o->at_least_one && o->bytes_max < LOG_MARKER_BYTES) {
        out->more = true;
        return;
    }

    struct iobuf *b = log_marker_batch(&m, timestamp_ms);

    record_batch_patch(iobuf_bytes(b), base_offset, leader_epoch);
    set_last_offset_delta(iobuf_bytes(b), b->len, last_offset - base_offset);
    out->bytes = b->len;
    ioqueue_push(&out->data, b, 0, b->len);
}

static void add_filler(const struct log_consumer_search *s, bool comes_early,
                       struct log_read_result *out)
{
    struct log_read_options o = s->options;

    o.offset_limit = MIN(s->from, o.offset_limit);
    log_consumer_add_filler(&o, comes_early, s->timestamp_ms, s->leader_epoch, out);
}

/* ---- reading ---- */

/* Returns false if no cleaner can have changed the batches at the consumer's offset. Our own
 * cleaner stores the touched offset before a swap, so this is asked after the read. Kafka's cleaner
 * keeps no such offset, but it never changes the active segment. A mirror has the source's cleaned
 * batches in any segment. */
static bool begin_search(struct log *l, const struct log_read_options *o,
                         struct log_consumer_search *s)
{
    mutex_lock(&l->lock);
    bool may_be_cleaned = o->offset < log_touched_offset(l) ||
                          (l->link.was_mirror && l->config->cleanup_compact) ||
                          ((l->gaps || l->config->cleanup_compact) && log_active(l) != NULL &&
                           o->offset < log_active(l)->base_offset);
    uint32_t cuts = l->cleaning.cuts;

    log_unlock(l);
    if (may_be_cleaned)
        *s = (struct log_consumer_search){.options = *o,
                                          .topic_id = log_identity(l)->topic_id,
                                          .cuts = cuts,
                                          .from = o->offset,
                                          .inspected.base_offset = -1};
    return may_be_cleaned;
}

/* Takes over what earlier reads have found, if that still holds. */
static bool resume_search(struct log *l, const struct log_read_options *o, struct log_consumer *c,
                          struct log_consumer_search *s)
{
    if (c->search == NULL)
        return false;
    if (!begin_search(l, o, s) || s->cuts != c->search->cuts ||
        !uuid_eq(&s->topic_id, &c->search->topic_id) || o->offset != c->search->options.offset) {
        log_consumer_deinit(c);
        return false;
    }
    *s = *c->search;
    s->options = *o;
    return true;
}

enum err log_consumer_read(struct log *l, const struct log_read_options *o, struct log_consumer *c,
                           struct log_read_result *out)
{
    struct log_consumer_search s;
    bool is_resumed = resume_search(l, o, c, &s);
    enum err e = is_resumed ? read_from(l, &s, out) : log_read(l, o, out);

    if (!is_resumed && ((e != ERR_NONE && e != ERR_AGAIN) || !begin_search(l, o, &s)))
        return e;
    for (int reads = 1; e == ERR_NONE && out->bytes > 0; reads++) {
        e = filter(l, &s, false, out);
        if (e != ERR_NOT_FOUND)
            break;
        e = reads < WORKER_READS_MAX ? read_from(l, &s, out) : ERR_AGAIN;
    }
    if (e == ERR_NONE && out->bytes == 0 && !out->more && s.from > o->offset)
        add_filler(&s, c->marker_comes_early, out);
    if (c->search == NULL && (e == ERR_AGAIN || out->cold))
        c->search = xmalloc(sizeof *c->search);
    if (c->search != NULL)
        *c->search = s;
    return e;
}

enum err log_consumer_load(struct log *l, struct log_consumer *c)
{
    struct log_consumer_search *s = c->search;

    for (int futile = 0; futile < FUTILE_LOADS_MAX;) {
        struct log_read_result read;
        enum err e = read_from(l, s, &read);
        size_t bytes = MAX(MAX(read.bytes, read.load_bytes), LOAD_BYTES_MIN);

        if (e == ERR_NONE && read.cold)
            e = ERR_AGAIN;
        else if (e == ERR_NONE && read.bytes > 0)
            e = filter(l, s, true, &read);
        drop_result(&read);
        if (e == ERR_NOT_FOUND) {
            futile = 0;
        } else if (e == ERR_AGAIN) {
            futile++;
            e = log_load(l, s->from, bytes);
            if (e != ERR_NONE)
                return e;
        } else {
            break; /* the worker's next read finds the same, and reports any error */
        }
    }
    return ERR_NONE;
}
