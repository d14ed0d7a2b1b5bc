#include "broker/tier/tier_compare.h"

#include <inttypes.h>
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/recovery.h"
#include "replication/replica_tier.h"
#include "storage/log/log_link.h"

struct walk {
    struct tier_bucket *bucket;
    const struct tier_place *place;
    struct log *log;
    int64_t from, to;
    int64_t differs_offset;
    bool has_equal_batch;
    enum s3_status status;
    struct s3_failure *failure;
};

static bool goes_on(const struct walk *w)
{
    return w->status == S3_OK && w->differs_offset < 0;
}

static void compare_batch(struct walk *w, const struct record_batch *theirs)
{
    int64_t offset = MAX(theirs->base_offset, w->from);
    struct record_batch ours;
    enum err e = log_link_read_batch(w->log, offset, NULL, &ours);

    if (e != ERR_NONE)
        w->status = s3_failure_set(w->failure, S3_DAMAGED,
                                   "the local log cannot be compared with the bucket at offset "
                                   "%" PRId64 " (%s); try again",
                                   offset, err_name(e));
    else if (ours.base_offset != theirs->base_offset || ours.size_bytes != theirs->size_bytes ||
             ours.partition_leader_epoch != theirs->partition_leader_epoch ||
             (ours.crc != theirs->crc && !MUTANT(420)))
        w->differs_offset = offset;
    else
        w->has_equal_batch = true;
}

static void compare_block(struct walk *w, const struct tier_footer *footer, int32_t block)
{
    struct record_batch theirs;
    struct s3_object o;

    w->status = tier_bucket_blocks(w->bucket, footer, block, 1, NULL, &o, w->failure);

    struct record_batch_iterator it = {(const uint8_t *)o.bytes, o.size};

    while (goes_on(w) && record_batch_next(&it, &theirs) == ERR_NONE && theirs.base_offset < w->to)
        if (record_batch_last_offset(&theirs) >= w->from)
            compare_batch(w, &theirs);
    free(o.bytes);
}

static bool compare_object(void *walk, const struct tier_entry *object)
{
    struct walk *w = walk;
    struct tier_footer footer;

    if (object->base_offset >= w->to)
        return false;
    w->status = tier_bucket_footer(w->bucket, w->place, object, &footer, w->failure);
    for (int32_t i = tier_footer_find(&footer, w->from);
         goes_on(w) && i < footer.block_count &&
         (i == 0 || footer.blocks[i - 1].end_offset < w->to);
         i++)
        compare_block(w, &footer, i);
    tier_footer_deinit(&footer);
    return goes_on(w);
}

/* Compares the offsets [from, to), up to the first batch that differs. */
static struct walk compare_range(struct tier_bucket *b, const struct tier_manifest *m,
                                 struct log *log, int64_t from, int64_t to, struct s3_failure *f)
{
    struct walk w = {.bucket = b,
                     .place = &m->place,
                     .log = log,
                     .from = from,
                     .to = to,
                     .differs_offset = -1,
                     .failure = f};
    enum s3_status status = from < to ? tier_bucket_walk(b, m, from, compare_object, &w, f) : S3_OK;

    if (status != S3_OK)
        w.status = status;
    return w;
}

bool tier_compare_trusts_epochs(const struct partition_image *p, const struct tier_manifest *m)
{
    return p->recovering_epoch - RECOVERY_EPOCH_JUMP / 2 > m->end_epoch;
}

enum s3_status tier_compare(struct tier_bucket *b, const struct tier_manifest *m,
                            const struct partition_image *p, struct replica *r, int64_t from,
                            struct tier_comparison *out, struct s3_failure *f)
{
    /* An adopted manifest begins a new RECOVERING epoch. */
    const struct tier_facts facts = {.leader_epoch = INT32_MAX,
                                     .recovering_epoch = INT32_MAX,
                                     .start_offset = m->start_offset,
                                     .end_offset = m->end_offset,
                                     .end_epoch = m->end_epoch};
    struct log *log = replica_log(r);

    *out = (struct tier_comparison){.log_start_offset = log_start_offset(log)};
    out->log_end_offset = log_end_offset(log);

    const int64_t start = MAX(out->log_start_offset, m->start_offset);
    const int64_t to = MIN(out->log_end_offset, m->end_offset);
    const int64_t first = tier_compare_trusts_epochs(p, m) ? to - 1 : MIN(from, to - 1);
    const struct walk w = compare_range(b, m, log, MAX(first, start), to, f);

    out->differs_offset = w.differs_offset;
    out->has_equal_batch = w.has_equal_batch;
    out->continues = w.differs_offset < 0 && to == m->end_offset &&
                     replica_tier_needs(r, &facts).mismatch == TIER_MISMATCH_NONE;
    return w.status;
}

/* Two histories are equal below their fork and differ above it, so a bisection finds the fork
 * without downloading the whole log. An offset in a gap of the manifest counts as different. */
enum s3_status tier_compare_below(struct tier_bucket *b, const struct tier_manifest *m,
                                  struct replica *r, int64_t from, struct tier_comparison *c,
                                  struct s3_failure *f)
{
    int64_t low = c->has_equal_batch ? c->differs_offset : from;

    low = MAX(low, MAX(c->log_start_offset, m->start_offset));
    while (low < c->differs_offset) {
        const int64_t middle = low + (c->differs_offset - low) / 2;
        const struct walk w = compare_range(b, m, replica_log(r), middle, middle + 1, f);

        if (w.status != S3_OK)
            return w.status;
        if (w.has_equal_batch) {
            c->has_equal_batch = true;
            low = middle + 1;
        } else {
            c->differs_offset = middle;
        }
    }
    return S3_OK;
}
