#include "broker/share/dead_letter_source.h"

#include <stdlib.h>

#include "protocol/base/ioqueue_copy.h"

#define READ_BYTES ((size_t)64 << 10) /* failed records are often far apart */
/* One job ends at either limit, so that consumers' cold reads get their turn. */
#define READS_MAX         64
#define SCANNED_BYTES_MAX ((size_t)8 << 20)

static bool should_go_on(const struct dead_letter_batch *b)
{
    return dead_letter_batch_wants_more(b) && b->scanned_bytes < SCANNED_BYTES_MAX;
}

static enum err add_batches(struct dead_letter_batch *b, const struct ioqueue *q)
{
    uint8_t *bytes = xmalloc(q->bytes_total);
    struct record_batch_iterator it = {bytes, q->bytes_total};
    struct record_batch source;
    enum err e = ioqueue_copy(q, bytes);

    while (e == ERR_NONE && it.left > 0 && should_go_on(b)) {
        if (record_batch_next(&it, &source) != ERR_NONE || !record_batch_crc_ok(&source))
            e = ERR_CORRUPT_MESSAGE;
        else
            dead_letter_batch_add_source(b, &source);
    }
    free(bytes);
    return e;
}

/* A tiered record below the local start gives ERR_OFFSET_OUT_OF_RANGE. */
static enum err read_next(struct log *log, int64_t start, struct dead_letter_batch *b)
{
    struct log_read_options o = {.offset = b->next_offset,
                                 .offset_limit = log_end_offset(log),
                                 .bytes_max = READ_BYTES,
                                 .at_least_one = true};
    struct log_read_result read;

    if (o.offset < start) {
        dead_letter_batch_add_missing(b, start);
        return ERR_NONE;
    }
    if (o.offset >= o.offset_limit || o.offset < log_start_offset(log))
        return ERR_OFFSET_OUT_OF_RANGE;

    enum err e = log_read(log, &o, &read);

    if (e == ERR_AGAIN)
        e = log_load(log, o.offset, read.load_bytes);
    else if (e == ERR_NONE && read.bytes > 0)
        e = add_batches(b, &read.data);
    else if (e == ERR_NONE)
        dead_letter_batch_add_missing(
            b, read.next_segment_offset > o.offset ? read.next_segment_offset : o.offset_limit);
    ioqueue_deinit(&read.data);
    return e;
}

static enum err finish(struct dead_letter_batch *b, enum err e)
{
    dead_letter_batch_finish(b);
    /* If the error lasts, the next batch begins with it. */
    if (b->count + b->looped > 0)
        return ERR_NONE;
    return e != ERR_NONE ? e : ERR_AGAIN;
}

enum err dead_letter_source_fill(struct log *log, int64_t start_offset, struct dead_letter_batch *b)
{
    enum err e = ERR_NONE;

    if (!b->plan.copies && !b->plan.counts_hops)
        dead_letter_batch_add_missing(b, INT64_MAX);
    for (int reads = 0; e == ERR_NONE && reads < READS_MAX && should_go_on(b); reads++)
        e = read_next(log, start_offset, b);
    return finish(b, e);
}

enum err dead_letter_source_fill_tiered(const struct ioqueue *batches, int64_t end_offset,
                                        struct dead_letter_batch *b)
{
    if (batches->bytes_total > 0)
        return finish(b, add_batches(b, batches));
    dead_letter_batch_add_missing(b, end_offset);
    return finish(b, ERR_NONE);
}
