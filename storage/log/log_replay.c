#include "storage/log/log_replay.h"

#include <stdlib.h>

#include "protocol/base/ioqueue_copy.h"

#define LOADS_MAX  8
#define STEP_BYTES ((size_t)1 << 20)

enum err log_read_waiting(struct log *l, const struct log_read_options *o,
                          struct log_read_result *out)
{
    enum err e = log_read(l, o, out);

    if (e == ERR_NONE && out->cold) { /* the load checks it */
        ioqueue_deinit(&out->data);
        free(out->aborted);
        *out = (struct log_read_result){.load_bytes = out->bytes};
        ioqueue_init(&out->data);
        e = ERR_AGAIN;
    }
    for (int loads = 0; e == ERR_AGAIN && loads < LOADS_MAX; loads++) {
        e = log_load(l, o->offset, out->load_bytes);
        if (e == ERR_NONE)
            e = log_read(l, o, out);
    }
    return e;
}

static enum err learn_batches(struct log_replay *r, const struct ioqueue *q, log_replay_fn *learn,
                              void *context)
{
    uint8_t *bytes = xmalloc(q->bytes_total);
    struct record_batch_iterator it = {bytes, q->bytes_total};
    struct record_batch b;
    enum err e = ioqueue_copy(q, bytes);

    while (e == ERR_NONE && it.left > 0) {
        bool is_intact = record_batch_next(&it, &b) == ERR_NONE && record_batch_crc_ok(&b);

        e = is_intact ? learn(context, &b) : ERR_CORRUPT_MESSAGE;
        if (e == ERR_NONE) {
            r->offset = record_batch_last_offset(&b) + 1;
            r->bytes += b.size_bytes;
        }
    }
    free(bytes);
    return e;
}

static bool confirms_damage(struct log *l, const struct log_replay *r)
{
    struct log_sum sum;

    return log_sum(l, r->offset, r->end_offset, (int64_t)STEP_BYTES, &sum) ==
           ERR_KAFKA_STORAGE_ERROR;
}

enum err log_replay_step(struct log *l, struct log_replay *r, log_replay_fn *learn, void *context)
{
    const struct log_read_options o = {.offset = MAX(r->offset, log_start_offset(l)),
                                       .offset_limit = r->end_offset,
                                       .bytes_max = STEP_BYTES,
                                       .at_least_one = true};
    struct log_read_result read;
    enum err e = log_read(l, &o, &read);

    if (e == ERR_AGAIN) {
        e = log_load(l, o.offset, read.load_bytes);
    } else if (e == ERR_NONE && read.bytes == 0) {
        r->offset = r->end_offset;
    } else if (e == ERR_NONE) {
        e = learn_batches(r, &read.data, learn, context);
        if (e != ERR_NONE && confirms_damage(l, r))
            e = ERR_KAFKA_STORAGE_ERROR;
    }
    ioqueue_deinit(&read.data);
    return e;
}
