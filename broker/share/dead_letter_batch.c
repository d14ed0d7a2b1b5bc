#include "broker/share/dead_letter_batch.h"

#include <stdio.h>
#include <stdlib.h>

#define PREFIX "__dlq.errors."
/* Kafka does not have these two headers. */
#define HOPS_HEADER       PREFIX "hops"
#define NOT_COPIED_HEADER PREFIX "not.copied"

#define NOT_COPIED_REMOVED    "removed"
#define NOT_COPIED_TOO_LARGE  "too large"
#define NOT_COPIED_UNREADABLE "unreadable"

#define OWN_HEADERS_MAX 8
#define NUMBER_BYTES    24
/* These are upper bounds for the lengths and deltas of a record, and for the lengths of a header.
 */
#define RECORD_FRAMING_BYTES 32
#define HEADER_FRAMING_BYTES 8

struct letter {
    struct bytes key, value;
    struct record_header *headers; /* `own`, or an array on the heap that has the record's too */
    struct record_header own[OWN_HEADERS_MAX];
    char numbers[OWN_HEADERS_MAX][NUMBER_BYTES];
    int32_t header_count;
};

/* ---- one dead letter ---- */

static void put_header(struct letter *l, const char *key, struct bytes value)
{
    CHECK(l->header_count < OWN_HEADERS_MAX);
    l->headers[l->header_count++] = (struct record_header){str_from(key), value};
}

static void put_text(struct letter *l, const char *key, struct str text)
{
    put_header(l, key, (struct bytes){(const uint8_t *)text.ptr, text.len});
}

static void put_number(struct letter *l, const char *key, int64_t number)
{
    char *text = l->numbers[l->header_count];

    (void)snprintf(text, NUMBER_BYTES, "%lld", (long long)number);
    put_text(l, key, str_from(text));
}

/* Applications compare these texts, so they are Kafka's. */
static struct str message_of(enum dead_letter_cause cause)
{
    return cause == DEAD_LETTER_REJECTED ? STR_LIT("Offset rejected by client.")
                                         : STR_LIT("Offset delivery count exceeded the threshold.");
}

static void letter_init(struct letter *l, const struct dead_letter_batch *b, int64_t hops)
{
    const struct dead_letter_range *range = &b->plan.ranges[b->range_at];

    *l = (struct letter){.key = BYTES_NULL, .value = BYTES_NULL};
    l->headers = l->own;
    put_text(l, PREFIX "topic", b->plan.topic);
    put_number(l, PREFIX "partition", b->plan.partition);
    put_number(l, PREFIX "offset", b->next_offset);
    put_text(l, PREFIX "group", b->plan.group);
    put_number(l, PREFIX "delivery.count", range->delivery_count);
    put_text(l, PREFIX "message", message_of(range->cause));
    if (hops > 1)
        put_number(l, HOPS_HEADER, hops);
}

static size_t size_of(const struct letter *l)
{
    size_t size = RECORD_FRAMING_BYTES + (size_t)MAX(l->key.len, 0) + (size_t)MAX(l->value.len, 0);

    for (int32_t k = 0; k < l->header_count; k++)
        size += HEADER_FRAMING_BYTES + (size_t)l->headers[k].key.len +
                (size_t)MAX(l->headers[k].value.len, 0);
    return size;
}

/* Returns the null bytes if there is none. As for deserializers, the last one counts. */
static struct bytes find_header(const struct record *r, const char *name)
{
    struct bytes rest = r->headers;
    struct bytes found = BYTES_NULL;
    struct bytes value;
    struct str key;

    while (record_header_next(&rest, &key, &value)) {
        if (str_eq(key, str_from(name)))
            found = value;
    }
    return found;
}

/* The record's own headers with our prefix are left out. They describe an earlier failure or are
 * forged, and a reader must find one value for each name. The caller frees `l->headers`. */
static void copy_record(struct letter *l, const struct record *r)
{
    const struct str prefix = STR_LIT(PREFIX);
    struct bytes rest = r->headers;
    struct record_header h;

    l->key = r->key;
    l->value = r->value;
    l->headers = xmalloc(((size_t)l->header_count + (size_t)r->header_count) * sizeof h);
    memcpy(l->headers, l->own, (size_t)l->header_count * sizeof h);
    for (int32_t k = 0; k < r->header_count && record_header_next(&rest, &h.key, &h.value); k++) {
        if (!str_eq((struct str){h.key.ptr, MIN(h.key.len, prefix.len)}, prefix))
            l->headers[l->header_count++] = h;
    }
}

/* How often the record has been written as a dead letter. A producer can forge the header. */
static int64_t hops_of(const struct record *r)
{
    struct bytes text = find_header(r, HOPS_HEADER);
    int64_t hops = 0;

    if (find_header(r, PREFIX "topic").len < 0)
        return 0;
    for (int32_t k = 0; k < text.len && text.ptr[k] >= '0' && text.ptr[k] <= '9'; k++)
        hops = MIN(hops * 10 + (text.ptr[k] - '0'), DEAD_LETTER_HOPS_MAX);
    return MAX(hops, 1);
}

/* ---- the batch ---- */

static void seek(struct dead_letter_batch *b, int64_t offset)
{
    const struct dead_letter_plan *p = &b->plan;

    while (b->range_at < p->range_count && p->ranges[b->range_at].last_offset < offset)
        b->range_at++;
    b->next_offset =
        b->range_at < p->range_count ? MAX(offset, p->ranges[b->range_at].first_offset) : INT64_MAX;
}

void dead_letter_batch_init(struct dead_letter_batch *b, const struct dead_letter_plan *plan)
{
    *b = (struct dead_letter_batch){.plan = *plan};
    record_batch_builder_init(&b->builder, 0);
    seek(b, plan->first_offset);
}

static void drop_bytes(struct dead_letter_batch *b)
{
    if (b->bytes != NULL)
        iobuf_unref(b->bytes);
    b->bytes = NULL;
}

void dead_letter_batch_deinit(struct dead_letter_batch *b)
{
    record_batch_builder_deinit(&b->builder);
    drop_bytes(b);
}

bool dead_letter_batch_wants_more(const struct dead_letter_batch *b)
{
    return !b->is_full && b->count < b->plan.records_max && b->next_offset != INT64_MAX;
}

static bool fits(const struct dead_letter_batch *b, const struct letter *l)
{
    return RECORD_BATCH_HEADER_SIZE + b->builder.records_size + size_of(l) <=
           MIN(b->plan.bytes_max, DEAD_LETTER_BATCH_BYTES);
}

/* The timestamp is the current time, so that the dead letter gets the whole retention time. */
static void encode(struct dead_letter_batch *b, const struct letter *l)
{
    record_batch_builder_add(&b->builder, b->plan.now_unix_ms, l->key, l->value, l->headers,
                             l->header_count);
}

static void count_letter(struct dead_letter_batch *b)
{
    b->count++;
    b->last_offset = b->next_offset;
    seek(b, b->next_offset + 1);
}

/* If even the headers are too large, the topic refuses the batch, and the operator is alerted. */
static void add_without_copy(struct dead_letter_batch *b, int64_t hops, const char *why)
{
    struct letter l;

    letter_init(&l, b, hops);
    if (b->plan.copies)
        put_text(&l, NOT_COPIED_HEADER, str_from(why));
    if (b->count > 0 && !fits(b, &l)) {
        b->is_full = true;
        return;
    }
    encode(b, &l);
    b->not_copied += b->plan.copies ? 1 : 0;
    count_letter(b);
}

/* Finishes the batch with this dead letter alone. False: it is too large with this codec. */
static bool add_alone(struct dead_letter_batch *b, const struct letter *l, int codec)
{
    b->builder.codec = codec;
    encode(b, l);
    if (record_batch_builder_finish(&b->builder, &b->bytes) == ERR_NONE &&
        b->bytes->len <= b->plan.bytes_max) {
        b->is_full = true;
        count_letter(b);
        return true;
    }
    drop_bytes(b);
    record_batch_builder_deinit(&b->builder);
    record_batch_builder_init(&b->builder, 0);
    return false;
}

static void add_with_copy(struct dead_letter_batch *b, const struct record *r, int64_t hops,
                          int source_codec)
{
    /* The record may have fitted into its own topic only because it was compressed. */
    int codec = source_codec != COMPRESSION_NONE ? source_codec : COMPRESSION_GZIP;
    struct letter l;

    letter_init(&l, b, hops);
    copy_record(&l, r);
    if (fits(b, &l)) {
        encode(b, &l);
        count_letter(b);
    } else if (b->count > 0) {
        b->is_full = true;
    } else if (!add_alone(b, &l, COMPRESSION_NONE) && !add_alone(b, &l, codec)) {
        add_without_copy(b, hops, NOT_COPIED_TOO_LARGE);
    }
    free(l.headers);
}

static void add_record(struct dead_letter_batch *b, const struct record *r, int source_codec)
{
    int64_t hops = 1 + (b->plan.counts_hops ? hops_of(r) : 0);

    if (hops > DEAD_LETTER_HOPS_MAX) {
        b->looped++;
        seek(b, r->offset + 1);
    } else if (b->plan.copies && r->offset != b->plan.too_large_offset &&
               r->header_count <= DEAD_LETTER_HEADERS_MAX) {
        add_with_copy(b, r, hops, source_codec);
    } else {
        add_without_copy(b, hops, NOT_COPIED_TOO_LARGE);
    }
}

static bool wants_up_to(const struct dead_letter_batch *b, int64_t last_offset)
{
    return dead_letter_batch_wants_more(b) && b->next_offset <= last_offset;
}

void dead_letter_batch_add_missing(struct dead_letter_batch *b, int64_t end)
{
    while (dead_letter_batch_wants_more(b) && b->next_offset < end)
        add_without_copy(b, 1, NOT_COPIED_REMOVED);
}

/* Returns the iterator's error, which is ERR_NOT_FOUND after the last record. */
static enum err add_records(struct dead_letter_batch *b, const struct record_batch *source)
{
    size_t limit =
        MAX((size_t)source->size_bytes * RECORD_BATCH_EXPANSION_MAX, RECORD_BATCH_DECOMPRESSED_MIN);
    struct record_iterator it;
    struct record r;
    enum err e = record_iterator_init(&it, source, RECORDS_WHOLE, NULL, limit);

    if (e != ERR_NONE)
        return e;
    it.record_bytes_max = MAX(b->plan.bytes_max, DEAD_LETTER_RECORD_BYTES);
    while (wants_up_to(b, record_batch_last_offset(source)) &&
           (e = record_iterator_next(&it, &r)) == ERR_NONE) {
        b->scanned_bytes += (size_t)r.size_bytes;
        dead_letter_batch_add_missing(b, r.offset);
        if (wants_up_to(b, r.offset))
            add_record(b, &r, record_batch_codec(source));
    }
    record_iterator_deinit(&it);
    return e;
}

void dead_letter_batch_add_source(struct dead_letter_batch *b, const struct record_batch *source)
{
    int64_t last_offset = record_batch_last_offset(source);

    dead_letter_batch_add_missing(b, source->base_offset);
    if (!wants_up_to(b, last_offset))
        return;

    enum err e = record_batch_is_control(source) ? ERR_NOT_FOUND : add_records(b, source);

    while (wants_up_to(b, last_offset))
        add_without_copy(b, 1, e == ERR_NOT_FOUND ? NOT_COPIED_REMOVED : NOT_COPIED_UNREADABLE);
}

void dead_letter_batch_finish(struct dead_letter_batch *b)
{
    if (b->bytes == NULL && b->count > 0)
        CHECK(record_batch_builder_finish(&b->builder, &b->bytes) == ERR_NONE);
}
