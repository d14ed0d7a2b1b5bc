#include "storage/cleaner/batch_filter.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"

/* So many keys are hashed, and their slots prefetched, before the first of them is looked up. */
#define LOOKAHEAD 32
/* K21. This is about a hundred years. */
#define HORIZON_DISTANCE_MAX_MS ((int64_t)100 * 365 * 24 * 60 * 60 * 1000)

void batch_filter_init(struct batch_filter *f)
{
    *f = (struct batch_filter){
        .final_offset = -1,
        .leader_epoch = INT32_MIN,
        .expiry_ms = INT64_MAX,
        .held_offset = INT64_MAX,
        .held_expiry_ms = INT64_MAX,
    };
    record_stream_init(&f->stream);
}

void batch_filter_deinit(struct batch_filter *f)
{
    free(f->stays);
    batch_writer_deinit(&f->writer);
    record_stream_deinit(&f->stream);
    producer_facts_deinit(&f->facts);
    key_map_deinit(&f->map);
}

struct keyed_records {
    int count;
    int64_t offsets[LOOKAHEAD];
    struct record_key keys[LOOKAHEAD];
};

/* Reads the next records of the stream. Fewer than LOOKAHEAD means that the batch has ended. */
static enum err read_keys(struct batch_filter *f, struct keyed_records *out)
{
    for (out->count = 0; out->count < LOOKAHEAD; out->count++) {
        struct record_key *key = &out->keys[out->count];
        struct record_head head;
        enum err e = record_stream_next(&f->stream, &head);

        if (e == ERR_NONE)
            e = record_stream_key(&f->stream, &f->secret, key);
        if (e != ERR_NONE)
            return e == ERR_NOT_FOUND ? ERR_NONE : e;
        out->offsets[out->count] = f->stream.batch.base_offset + head.offset_delta;
        key_map_prefetch(&f->map, key->hash);
    }
    return ERR_NONE;
}

static bool is_aborted(const struct batch_filter *f, const struct record_batch *b)
{
    return producer_facts_aborted(&f->facts, b) != NULL && !MUTANT(78);
}

static bool is_marker(const struct record_batch *b)
{
    struct transaction_marker ignored;

    return transaction_marker_read(b, &ignored);
}

/* ---- the first pass ---- */

static enum err map_records(struct batch_filter *f, const struct record_batch *b)
{
    struct keyed_records r = {.count = LOOKAHEAD};
    enum err e = record_stream_start(&f->stream, b);

    while (e == ERR_NONE && r.count == LOOKAHEAD && (e = read_keys(f, &r)) == ERR_NONE) {
        for (int i = 0; i < r.count; i++) {
            const struct record_key *key = &r.keys[i];

            if (r.offsets[i] >= f->cleaned_offset &&
                !key_map_add(&f->map, key->is_null ? NULL : &key->hash, key->is_tombstone)) {
                f->map_end = r.offsets[i];
                return ERR_NONE;
            }
        }
    }
    return e;
}

enum err batch_filter_map(struct batch_filter *f, const struct record_batch *b)
{
    if (record_batch_last_offset(b) < f->cleaned_offset || b->base_offset >= f->map_end)
        return ERR_NONE;
    if (record_batch_is_control(b)) {
        struct remembered_producer *p = producer_facts_find(&f->facts, b->producer_id);

        if (p != NULL && is_marker(b))
            p->marker_offset = b->base_offset;
        return ERR_NONE;
    }
    f->saw_transactions = f->saw_transactions || record_batch_is_transactional(b);
    return b->record_count == 0 || is_aborted(f, b) ? ERR_NONE : map_records(f, b);
}

/* ---- the second pass: what stays of a batch ---- */

struct verdict {
    struct batch_edit edit;
    int32_t count;    /* of the records that stay */
    bool has_started; /* the stream has read this batch */
};

static bool has_horizon(int16_t attributes)
{
    return (attributes & RECORD_BATCH_DELETE_HORIZON) != 0;
}

/* K2 */
static bool has_expired(const struct batch_filter *f, const struct record_batch *b)
{
    return has_horizon(b->attributes) && b->base_timestamp <= f->now_unix_ms &&
           record_batch_last_offset(b) < MIN(f->removal_offset + MUTANT(53), f->cleaned_offset);
}

static void remove_horizon(const struct record_batch *b, struct verdict *v)
{
    v->edit.attributes &= ~RECORD_BATCH_DELETE_HORIZON;
    v->edit.base_timestamp = b->max_timestamp;
}

/* The batch keeps a tombstone or a marker. It gets a delete horizon if it has none (KIP-534), and
 * the results say when a later round can remove it. */
static void await_expiry(struct batch_filter *f, const struct record_batch *b, struct verdict *v)
{
    int64_t last_offset = record_batch_last_offset(b);

    /* The time starts only when the older values of all its keys are gone. */
    if (last_offset >= f->map_end)
        return;
    if (!has_horizon(v->edit.attributes)) {
        if (f->delete_retention_ms > HORIZON_DISTANCE_MAX_MS) /* K21 */
            return;
        v->edit.attributes |= RECORD_BATCH_DELETE_HORIZON;
        v->edit.base_timestamp = f->now_unix_ms + f->delete_retention_ms;
    } else if (f->was_mirror && last_offset >= f->cleaned_offset) { /* K22 */
        if (f->delete_retention_ms > HORIZON_DISTANCE_MAX_MS) {
            remove_horizon(b, v);
            return;
        }
        v->edit.base_timestamp =
            MAX(v->edit.base_timestamp, f->now_unix_ms + f->delete_retention_ms);
    }

    int64_t horizon_ms = MAX(v->edit.base_timestamp, (int64_t)0);

    if (last_offset < f->removal_offset + MUTANT(53)) {
        f->expiry_ms = MIN(f->expiry_ms, horizon_ms);
    } else {
        f->held_offset = MIN(f->held_offset, last_offset);
        f->held_expiry_ms = MIN(f->held_expiry_ms, horizon_ms);
    }
}

/* K5 */
static bool is_last_marker(const struct batch_filter *f, const struct record_batch *b)
{
    const struct remembered_producer *p = producer_facts_find(&f->facts, b->producer_id);

    if (p == NULL || MUTANT(87))
        return false;
    return p->marker_offset >= 0 ? p->marker_offset == b->base_offset : !has_horizon(b->attributes);
}

static void judge_control(struct batch_filter *f, const struct record_batch *b, struct verdict *v)
{
    if (!is_marker(b)) /* a control record of an unknown type stays as it is */
        return;
    if (is_last_marker(f, b)) {
        if (has_horizon(b->attributes)) /* Kafka or a leader has cleaned it before */
            remove_horizon(b, v);
    } else if (has_expired(f, b)) {
        v->count = b->base_offset == f->final_offset ? v->count : 0; /* K20 */
    } else {
        await_expiry(f, b, v);
    }
}

static bool record_stays(struct batch_filter *f, int64_t offset, const struct record_key *key,
                         bool tombstones_go)
{
    if (offset >= f->map_end)
        return true;
    if (offset >= f->cleaned_offset) {
        CHECK(f->ordinal < f->map.record_count);
        return key_bit(f->map.live, f->ordinal++);
    }
    return !key->is_null && !(key->is_tombstone && tombstones_go && offset != f->final_offset) &&
           !key_map_has(&f->map, key->hash);
}

/* Judges record by record, for a batch that does not lie wholly in the map's range. */
static enum err judge_by_keys(struct batch_filter *f, const struct record_batch *b,
                              struct verdict *v, bool *has_tombstone)
{
    struct keyed_records r = {.count = LOOKAHEAD};
    bool tombstones_go = has_expired(f, b);
    size_t index = 0;
    enum err e = record_stream_start(&f->stream, b);

    v->count = 0;
    v->has_started = true;
    while (e == ERR_NONE && r.count == LOOKAHEAD && (e = read_keys(f, &r)) == ERR_NONE) {
        if (index / 64 == f->stays_words) {
            f->stays_words = MAX(2 * f->stays_words, (size_t)16);
            f->stays = xrealloc(f->stays, f->stays_words * sizeof *f->stays);
        }
        if (index % 64 == 0)
            f->stays[index / 64] = 0;
        for (int i = 0; i < r.count; i++, index++) {
            if (!record_stays(f, r.offsets[i], &r.keys[i], tombstones_go))
                continue;
            f->stays[index / 64] |= UINT64_C(1) << (index % 64);
            *has_tombstone = *has_tombstone || r.keys[i].is_tombstone;
            v->count++;
        }
    }
    v->edit.stays = f->stays;
    return e;
}

static enum err judge_data(struct batch_filter *f, const struct record_batch *b, struct verdict *v)
{
    int64_t last_offset = record_batch_last_offset(b);
    bool has_tombstone = false;
    enum err e = ERR_NONE;

    if (!MUTANT(76))
        v->edit.attributes &= ~RECORD_BATCH_TRANSACTIONAL; /* K3 */
    if (b->record_count == 0 || is_aborted(f, b)) {
        v->count = 0;
    } else if (b->base_offset >= f->cleaned_offset && last_offset < f->map_end) {
        v->edit.stays = f->map.live;
        v->edit.first_bit = f->ordinal;
        v->count = (int32_t)key_map_count_live(&f->map, f->ordinal, (uint32_t)b->record_count,
                                               &has_tombstone);
        f->ordinal += (uint32_t)b->record_count;
    } else if (f->map.record_count > 0 || has_horizon(b->attributes) ||
               last_offset >= f->cleaned_offset) {
        e = judge_by_keys(f, b, v, &has_tombstone);
    }
    /* If only K20 keeps a tombstone, no round is due for it before the log has grown. */
    if (has_tombstone && !has_expired(f, b))
        await_expiry(f, b, v);
    return e;
}

/* ---- the second pass: the batch that takes its place ---- */

static enum batch_fate without_records(struct batch_filter *f, const struct record_batch *b,
                                       const struct verdict *v, bool must_stay,
                                       struct record_batch *out)
{
    if (!must_stay && (!producer_facts_remember_batch(&f->facts, b) || MUTANT(80)))
        return BATCH_DROPPED;
    if (b->record_count == 0 && v->edit.attributes == b->attributes)
        return BATCH_UNCHANGED;
    batch_writer_empty(&f->writer, b, v->edit.attributes, out);
    return BATCH_CHANGED;
}

enum err batch_filter_clean(struct batch_filter *f, const struct record_batch *b, bool is_last,
                            enum batch_fate *fate, struct record_batch *out)
{
    struct verdict v = {
        .edit = {.attributes = b->attributes, .base_timestamp = b->base_timestamp},
        .count = b->record_count,
    };
    bool begins_epoch = b->partition_leader_epoch > f->leader_epoch && !MUTANT(79);
    enum err e = ERR_NONE;

    f->leader_epoch = b->partition_leader_epoch;
    *fate = BATCH_UNCHANGED;
    *out = *b;
    if (b->base_offset >= f->map_end)
        return ERR_NONE;
    if (has_horizon(b->attributes) && b->base_timestamp > f->now_unix_ms + HORIZON_DISTANCE_MAX_MS)
        remove_horizon(b, &v); /* K21 */
    if (record_batch_is_control(b))
        judge_control(f, b, &v);
    else
        e = judge_data(f, b, &v);
    if (e != ERR_NONE)
        return e;
    if (v.count == 0) {
        *fate = without_records(f, b, &v, is_last || begins_epoch, out); /* K4 */
    } else if (v.count < b->record_count || v.edit.base_timestamp != b->base_timestamp) {
        *fate = BATCH_CHANGED;
        e = v.has_started ? record_stream_rewind(&f->stream) : record_stream_start(&f->stream, b);
        if (e == ERR_NONE)
            e = batch_writer_edit(&f->writer, &f->stream, &v.edit, out);
    } else if (v.edit.attributes != b->attributes) {
        *fate = BATCH_CHANGED;
        batch_writer_relabel(&f->writer, b, v.edit.attributes, out);
    }
    return e;
}

const struct completed_transaction *batch_filter_index_entry(const struct batch_filter *f,
                                                             const struct record_batch *cleaned)
{
    if (!record_batch_is_control(cleaned) || cleaned->record_count == 0 || MUTANT(82))
        return NULL;

    const struct completed_transaction *t = producer_facts_aborted(&f->facts, cleaned);

    return t != NULL && t->last_offset == record_batch_last_offset(cleaned) ? t : NULL;
}
