#include "broker/links/mirror_tiered.h"

#include <stdlib.h>

#include "protocol/base/ioqueue_copy.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_link.h"

struct reader {
    struct record_batch_iterator tiered; /* the offsets that are asked for only rise */
    int64_t tiered_end;
    struct log *log;
    uint8_t *local_bytes;
};

static enum err read_batch(void *ctx, int64_t offset, struct record_batch *out)
{
    struct reader *r = ctx;

    while (r->tiered.left > 0) {
        struct record_batch_iterator next = r->tiered;

        if (record_batch_next(&next, out) != ERR_NONE)
            return ERR_CORRUPT;
        if (record_batch_last_offset(out) >= offset)
            return ERR_NONE;
        r->tiered = next;
    }
    offset = MAX(offset, r->tiered_end);

    enum err e = log_link_read_batch(r->log, offset, &r->local_bytes, out);

    /* That call passes over records that local retention has deleted, so this is checked last. */
    return offset < log_start_offset(r->log) ? ERR_AGAIN : e;
}

enum err mirror_tiered_compare(struct log *log, const struct ioqueue *tiered, int64_t tiered_end,
                               struct link_compare c, struct link_comparison *out)
{
    uint8_t *bytes = xmalloc(tiered->bytes_total + 1);
    struct reader reader = {
        .tiered = {bytes, tiered->bytes_total}, .tiered_end = tiered_end, .log = log};
    enum err e = ioqueue_copy(tiered, bytes);

    if (tiered->bytes_total == 0) /* the bucket has no record there */
        c.from = MAX(c.from, tiered_end);
    c.touched_offset = log_touched_offset(log);
    c.read = read_batch;
    c.ctx = &reader;
    if (e == ERR_NONE) {
        e = link_compare_run(&c, out);
        if (e == ERR_AGAIN && (out->next_offset > c.from || c.from == tiered_end))
            e = ERR_NONE;
    }
    free(reader.local_bytes);
    free(bytes);
    return e;
}
