#include "tests/sim/checkers/keyed_model.h"

#include <inttypes.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "tests/sim/checkers/excuses.h"

#define KEY_SIZE        9
#define VALUE_SIZE_MAX  200
#define BATCH_BYTES_MAX ((size_t)1 << 20)

/* ---- the bytes of a record ---- */

static struct bytes key_of(const struct generation *g, int32_t sequence, uint8_t out[KEY_SIZE])
{
    store_be64(out, (uint64_t)g->producer_id);
    out[8] = g->records[sequence].key;
    return (struct bytes){out, KEY_SIZE};
}

/* Some values are empty, which is not a tombstone. */
static struct bytes value_of(const struct generation *g, int32_t sequence,
                             uint8_t out[VALUE_SIZE_MAX])
{
    uint64_t x = hash_bytes((uint64_t)g->producer_id, &sequence, sizeof sequence);
    int32_t size = x % 16 == 0 ? 0 : (int32_t)((x >> 8) % VALUE_SIZE_MAX);

    if (g->records[sequence].is_tombstone)
        return BYTES_NULL;
    for (int32_t i = 0; i < size; i++)
        out[i] = (uint8_t)(x >> (8 * (i % 8)));
    return (struct bytes){out, size};
}

static bool same_bytes(struct bytes a, struct bytes b)
{
    return a.len == b.len && (a.len <= 0 || memcmp(a.ptr, b.ptr, (size_t)a.len) == 0);
}

/* ---- writing ---- */

bool keyed_model_begin(struct keyed_model *m, int64_t producer_id)
{
    if (m->generation_count == KEYED_GENERATIONS_MAX)
        return false;
    m->generations[m->generation_count++] =
        (struct generation){.producer_id = producer_id, .base_offset = -1};
    return true;
}

struct iobuf *keyed_model_send(struct keyed_model *m, const struct keyed_record *records,
                               int32_t count, int codec, int64_t timestamp_ms)
{
    struct generation *g = &m->generations[m->generation_count - 1];
    struct record_batch_builder builder;
    struct iobuf *out = NULL;

    CHECK(g->count == g->acked_count);
    g->records = xrealloc(g->records, (size_t)(g->count + count) * sizeof *g->records);
    memcpy(g->records + g->count, records, (size_t)count * sizeof *records);
    record_batch_builder_init(&builder, 0);
    builder.codec = codec;
    builder.compression_level = 1;
    builder.producer_id = g->producer_id;
    builder.producer_epoch = 0;
    builder.base_sequence = g->count;
    for (int32_t i = 0; i < count; i++, g->count++) {
        uint8_t key[KEY_SIZE];
        uint8_t value[VALUE_SIZE_MAX];

        record_batch_builder_add(&builder, timestamp_ms, key_of(g, g->count, key),
                                 value_of(g, g->count, value), NULL, 0);
    }
    CHECK(record_batch_builder_finish(&builder, &out) == ERR_NONE);
    record_batch_builder_deinit(&builder);
    return out;
}

bool keyed_model_acked(struct keyed_model *m, int64_t base_offset)
{
    struct generation *g = &m->generations[m->generation_count - 1];

    for (struct generation *h = m->generations; h <= g; h++)
        h->kept_count = (int32_t)MIN(h->kept_count, MAX(base_offset - h->base_offset, 0));
    if (g->acked_count == 0)
        g->base_offset = base_offset;
    if (base_offset != g->base_offset + g->acked_count)
        return false;
    g->acked_count = g->kept_count = g->count;
    return true;
}

/* ---- reading ---- */

static int generation_of(const struct keyed_model *m, const struct keyed_reading *r,
                         const struct record_batch *b)
{
    for (int i = 0; i < m->generation_count; i++) {
        const struct generation *g = &m->generations[i];

        if (g->producer_id == b->producer_id && b->base_sequence >= 0 &&
            b->base_sequence < g->count - b->last_offset_delta)
            return i;
    }
    sim_violation(m->sim, "KV1",
                  "%s on m%d: the batch at offset %" PRId64 " was never sent (producer %" PRId64
                  ", sequence %d)",
                  m->name, r->node, b->base_offset, b->producer_id, b->base_sequence);
}

static void read_record(const struct keyed_model *m, struct keyed_reading *r, int index,
                        int32_t sequence, const struct record *record)
{
    const struct generation *g = &m->generations[index];
    uint8_t key[KEY_SIZE];
    uint8_t value[VALUE_SIZE_MAX];

    sim_checked(m->sim, "KV1");
    if (sequence < 0 || sequence >= g->count ||
        !same_bytes(record->key, key_of(g, sequence, key)) ||
        !same_bytes(record->value, value_of(g, sequence, value)))
        sim_violation(m->sim, "KV1", "%s on m%d: the record at offset %" PRId64 " has changed",
                      m->name, r->node, record->offset);
    r->generations[index].latest[g->records[sequence].key] = sequence + 1;
    r->record_count++;
    r->last_record = record->offset + 1;
    r->offsets[(uint64_t)record->offset % KEYED_OFFSETS_MAX / 64] |=
        UINT64_C(1) << ((uint64_t)record->offset % 64);
    if (g->records[sequence].is_tombstone) {
        r->last_tombstone = record->offset + 1;
        r->tombstone_count++;
    }
}

/* A broker that does not know a producer accepts any sequence number. So after a loss, a batch can
 * be stored without its predecessors: at another offset, or behind another generation's batches. */
static void note_place(const struct keyed_model *m, struct keyed_reading *r, int index,
                       const struct record_batch *b)
{
    const struct generation *g = &m->generations[index];
    struct generation_reading *seen = &r->generations[index];

    seen->end_sequence = b->base_sequence + b->last_offset_delta + 1;
    seen->base_offset = b->base_offset - b->base_sequence;
    if (b->base_sequence == 0)
        return;
    seen->is_displaced = seen->is_displaced || seen->base_offset != g->base_offset;
    for (int i = 0; i < m->generation_count; i++) {
        const struct generation_reading *other = &r->generations[i];

        if (i != index && other->base_offset + other->end_sequence > g->base_offset)
            seen->is_displaced = true;
    }
}

void keyed_model_read(const struct keyed_model *m, struct keyed_reading *r,
                      const struct record_batch *b)
{
    int index = generation_of(m, r, b);
    struct record_iterator it;
    struct record record;
    enum err e = record_iterator_init(&it, b, RECORDS_WHOLE, NULL, BATCH_BYTES_MAX);

    note_place(m, r, index, b);
    while (e == ERR_NONE && (e = record_iterator_next(&it, &record)) == ERR_NONE)
        read_record(m, r, index, b->base_sequence + record.offset_delta, &record);
    if (e != ERR_NOT_FOUND)
        sim_violation(m->sim, "KV1",
                      "%s on m%d: the batch at offset %" PRId64 " cannot be read: %s", m->name,
                      r->node, b->base_offset, err_name(e));
    record_iterator_deinit(&it);
}

/* ---- judging ---- */

static bool is_value(const struct generation *g, int32_t latest)
{
    return latest > 0 && !g->records[latest - 1].is_tombstone;
}

static void judge_keys(const struct keyed_model *m, const struct keyed_reading *r, int index,
                       const struct keyed_promise *promise)
{
    const struct generation *g = &m->generations[index];
    const struct generation_reading *seen = &r->generations[index];
    int32_t expected[KEYED_KEYS_MAX] = {0};

    for (int32_t i = 0; i < seen->end_sequence; i++)
        expected[g->records[i].key] = i + 1;
    for (int key = 0; key < KEYED_KEYS_MAX; key++) {
        int64_t offset = seen->base_offset + expected[key] - 1;

        if (expected[key] == 0 || offset < r->start_offset)
            continue;
        sim_checked(m->sim, is_value(g, expected[key]) ? "KV2" : "KV3");
        if (is_value(g, expected[key]) && seen->latest[key] != expected[key])
            sim_violation(m->sim, "KV2", "%s on m%d: the last value at offset %" PRId64 " is gone",
                          m->name, r->node, offset);
        if (!is_value(g, expected[key]) && is_value(g, seen->latest[key]) &&
            !excused(m->sim, EXCUSE_KEYED_CLEANING, !promise->saw_all_tombstones))
            sim_violation(m->sim, "KV3",
                          "%s on m%d: the key that offset %" PRId64
                          " deleted has the value of offset %" PRId64,
                          m->name, r->node, offset, seen->base_offset + seen->latest[key] - 1);
    }
}

/* The cleaner keeps the last batch of each producer, so a generation cannot just vanish. */
static void judge_presence(const struct keyed_model *m, const struct keyed_reading *r, int index,
                           const struct keyed_promise *promise)
{
    const struct generation *g = &m->generations[index];
    int64_t needed =
        promise->is_complete ? g->acked_count : MIN(g->kept_count, r->end_offset - g->base_offset);

    if (needed > r->generations[index].end_sequence && g->base_offset + needed > r->start_offset)
        sim_violation(m->sim, "KV2",
                      "%s on m%d: the batch of producer %" PRId64 " that ends at offset %" PRId64
                      " is gone; the log is [%" PRId64 ", %" PRId64 ")",
                      m->name, r->node, g->producer_id, g->base_offset + needed - 1,
                      r->start_offset, r->end_offset);
}

void keyed_model_judge(const struct keyed_model *m, const struct keyed_reading *r,
                       const struct keyed_promise *promise)
{
    int last = m->generation_count - 1;
    /* After a loss, the unacknowledged batch may lie where an acknowledged one was. */
    bool saw_pending =
        last >= 0 && r->generations[last].end_sequence > m->generations[last].acked_count;

    for (int i = 0; i <= last; i++) {
        const struct generation_reading *seen = &r->generations[i];

        if (promise->is_complete ||
            (!excused(m->sim, EXCUSE_KEYED_LOSS, !promise->has_one_history) && !saw_pending))
            judge_presence(m, r, i, promise);
        /* In a log with holes, a value may have been removed in favour of one that is lost. */
        if (!excused(m->sim, EXCUSE_KEYED_LOSS,
                     seen->is_displaced ||
                         (!promise->has_no_holes && seen->end_sequence != m->generations[i].count)))
            judge_keys(m, r, i, promise);
    }
}

void keyed_model_compare(const struct keyed_model *m, const struct keyed_reading *a,
                         const struct keyed_reading *b)
{
    for (int i = 0; i < m->generation_count; i++) {
        const struct generation_reading *seen = &a->generations[i];

        for (int key = 0; key < KEYED_KEYS_MAX; key++) {
            int64_t offset = seen->base_offset + seen->latest[key] - 1;

            if (!is_value(&m->generations[i], seen->latest[key]) || offset < b->start_offset ||
                (seen->is_displaced && b->start_offset > 0))
                continue;
            sim_checked(m->sim, "KV5");
            if (b->generations[i].latest[key] != seen->latest[key])
                sim_violation(m->sim, "KV5",
                              "%s: offset %" PRId64 " is a last value on m%d, but not on m%d",
                              m->name, offset, a->node, b->node);
        }
    }
}

static bool has_offset(const struct keyed_reading *r, int64_t offset)
{
    return (r->offsets[offset % KEYED_OFFSETS_MAX / 64] >> (offset % 64) & 1) != 0;
}

void keyed_model_check_consumer(const struct keyed_model *m, const struct keyed_reading *consumer,
                                const struct keyed_reading *stored)
{
    if (stored->end_offset > KEYED_OFFSETS_MAX)
        return;
    sim_checked(m->sim, "KV7");
    for (int64_t offset = stored->start_offset; offset < consumer->end_offset; offset++) {
        if (has_offset(stored, offset) && !has_offset(consumer, offset))
            sim_violation(m->sim, "KV7",
                          "%s on m%d: a consumer did not get the record at offset %" PRId64,
                          m->name, consumer->node, offset);
    }
}
