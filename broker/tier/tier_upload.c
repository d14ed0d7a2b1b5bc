#include "broker/tier/tier_upload.h"

#include <inttypes.h>
#include <stdlib.h>

#include "protocol/base/ioqueue_copy.h"
#include "protocol/base/mutant.h"
#include "storage/log/log_replay.h"
#include "storage/log/log_upload.h"
#include "storage/tier/tier_builder.h"

/* Reads at most one segment. Sets `*is_full` if it has added nothing. */
static enum err add_batches(struct tier_builder *b, struct log *log, int64_t limit, bool *is_full)
{
    const struct log_read_options o = {.offset = b->entry.end_offset,
                                       .offset_limit = limit,
                                       .bytes_max = TIER_OBJECT_BYTES - b->size,
                                       .at_least_one = b->size == 0};
    struct log_read_result read;
    enum err e = log_read_waiting(log, &o, &read);

    if (e != ERR_NONE)
        return e;
    *is_full = read.bytes == 0;
    if (!*is_full)
        e = ioqueue_copy(&read.data, tier_builder_space(b, read.bytes));
    if (!*is_full && e == ERR_NONE && !tier_builder_take(b, read.bytes))
        e = ERR_CORRUPT;
    ioqueue_deinit(&read.data);
    return e;
}

static enum err build(struct tier_task *t, struct tier_builder *b, struct log *log, int64_t limit)
{
    struct completed_transaction *aborted;
    size_t aborted_count;
    bool is_full = false;
    enum err e = ERR_NONE;

    while (e == ERR_NONE && !is_full && b->size < TIER_OBJECT_BYTES && b->entry.end_offset < limit)
        e = add_batches(b, log, limit, &is_full);
    if (e != ERR_NONE || b->size == 0)
        return e;
    if (!log_upload_aborted(log, b->entry.base_offset, b->entry.end_offset, &aborted,
                            &aborted_count))
        return ERR_OFFSET_OUT_OF_RANGE;
    if (!tier_builder_finish(b, aborted, aborted_count, env_unix_ms(t->node->env)))
        e = ERR_TOO_LARGE;
    free(aborted);
    return e;
}

bool tier_upload(struct tier_task *t, struct log *log, int64_t from, int64_t limit,
                 struct tier_manifest *draft, size_t *bytes)
{
    struct tier_builder b;

    tier_builder_init(&b, draft, env_random_u64(t->node->env), from);

    enum err e = build(t, &b, log, limit);
    bool ok = e == ERR_NONE;

    if (e == ERR_OFFSET_OUT_OF_RANGE) { /* the start has moved, or the log was truncated */
        t->is_outdated = true;
    } else if (!ok) {
        tier_task_fail(t, TIER_PROBLEM_LOCAL_READ,
                       "the local log cannot be uploaded from offset %" PRId64
                       " on (%s). If this goes on, move the leadership to another replica",
                       b.entry.end_offset, err_name(e));
    } else if (b.size > 0) {
        struct tier_key key =
            tier_key_of(tier_bucket_prefix(t->bucket), &t->place, TIER_DATA, b.entry.name);
        struct s3_failure f;
        enum s3_status status =
            tier_bucket_put(t->bucket, &key, (struct bytes){b.bytes, (int32_t)b.size}, &f);

        ok = MUTANT(321) || tier_task_succeeds(t, status, &f);
    }
    *bytes = b.size;
    tier_builder_deinit(&b);
    return ok;
}
