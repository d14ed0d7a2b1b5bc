#include "storage/tier/tier_manifest.h"

#include <stdlib.h>

#include "storage/tier/tier_codec.h"
#include "storage/tier/tier_object.h"

#define MANIFEST_MAGIC "FMTM"
#define PAGE_MAGIC     "FMTP"
#define ENTRY_BYTES    60
#define EPOCH_BYTES    12
#define OPEN_TXN_BYTES 11
/* These keep every sum of sizes far from an overflow. */
#define PAGE_SIZE_MAX  ((int64_t)TIER_PAGE_ENTRIES * INT32_MAX)
#define TOTAL_SIZE_MAX (INT64_C(1) << 61)

int32_t tier_entries_find(const struct tier_entries *e, int64_t offset)
{
    int32_t low = 0, high = e->count;

    while (low < high) {
        int32_t middle = low + (high - low) / 2;

        if (e->v[middle].end_offset > offset)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

void tier_entries_add(struct tier_entries *e, const struct tier_entry *entry)
{
    CHECK(e->count == 0 || e->v[e->count - 1].end_offset <= entry->base_offset);
    e->v = xrealloc(e->v, ((size_t)e->count + 1) * sizeof *e->v);
    e->v[e->count++] = *entry;
}

void tier_manifest_deinit(struct tier_manifest *m)
{
    for (int32_t i = 0; i < m->config_count; i++) {
        free(m->configs[i].key);
        free(m->configs[i].value);
    }
    free(m->configs);
    free(m->topic);
    free(m->open);
    leader_epochs_deinit(&m->epochs);
    free(m->pages.v);
    free(m->objects.v);
    *m = (struct tier_manifest){.topic = NULL};
}

void tier_page_deinit(struct tier_page *p)
{
    free(p->objects.v);
    *p = (struct tier_page){.objects.v = NULL};
}

size_t tier_manifest_bytes(const struct tier_manifest *m)
{
    size_t bytes = sizeof *m + strlen(m->topic) + (size_t)m->open_count * sizeof *m->open +
                   (size_t)m->epochs.capacity * sizeof *m->epochs.v +
                   (size_t)(m->pages.count + m->objects.count) * sizeof *m->objects.v;

    for (int32_t i = 0; i < m->config_count; i++)
        bytes += sizeof *m->configs + strlen(m->configs[i].key) + strlen(m->configs[i].value);
    return bytes;
}

/* ---- encoding ---- */

static void put_text(struct buffer *b, const char *text)
{
    tier_codec_put(b, (int64_t)strlen(text), 4);
    buffer_add_text(b, text);
}

static void put_entries(struct buffer *b, const struct tier_entries *entries)
{
    tier_codec_put(b, entries->count, 4);
    for (int32_t i = 0; i < entries->count; i++) {
        const struct tier_entry *e = &entries->v[i];

        tier_codec_put(b, (int64_t)e->name.generation, 8);
        tier_codec_put(b, (int64_t)e->name.id, 8);
        tier_codec_put(b, e->base_offset, 8);
        tier_codec_put(b, e->end_offset, 8);
        tier_codec_put(b, e->max_timestamp_ms, 8);
        tier_codec_put(b, e->youngest_ms, 8);
        tier_codec_put(b, e->size_bytes, 8);
        tier_codec_put(b, e->footer_bytes, 4);
    }
}

uint8_t *tier_manifest_encode(const struct tier_manifest *m, size_t *size)
{
    const int64_t numbers[] = {m->start_offset, m->end_offset, m->size_bytes,
                               m->written_ms,   m->gap_offset, m->gap_end_offset};
    struct buffer b;

    tier_codec_begin(&b, TIER_MANIFEST_BYTES_MAX, MANIFEST_MAGIC, &m->place, m->name);
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
        tier_codec_put(&b, numbers[i], 8);
    tier_codec_put(&b, m->end_epoch, 4);
    tier_codec_put(&b, m->partition_count, 4);
    put_text(&b, m->topic);
    tier_codec_put(&b, m->config_count, 4);
    for (int32_t i = 0; i < m->config_count; i++) {
        put_text(&b, m->configs[i].key);
        put_text(&b, m->configs[i].value);
    }
    tier_codec_put(&b, m->epochs.count, 4);
    for (int32_t i = 0; i < m->epochs.count; i++) {
        tier_codec_put(&b, m->epochs.v[i].epoch, 4);
        tier_codec_put(&b, m->epochs.v[i].start_offset, 8);
    }
    tier_codec_put(&b, m->open_count, 4);
    for (int32_t i = 0; i < m->open_count; i++) {
        tier_codec_put(&b, m->open[i].producer_id, 8);
        tier_codec_put(&b, m->open[i].producer_epoch, 2);
        tier_codec_put(&b, m->open[i].is_aborted, 1);
    }
    put_entries(&b, &m->pages);
    put_entries(&b, &m->objects);
    return tier_codec_end(&b, size);
}

uint8_t *tier_page_encode(const struct tier_page *p, size_t *size)
{
    struct buffer b;

    tier_codec_begin(&b, TIER_MANIFEST_BYTES_MAX, PAGE_MAGIC, &p->place, p->name);
    put_entries(&b, &p->objects);
    return tier_codec_end(&b, size);
}

/* ---- decoding ---- */

/* After a failure, the text is empty. */
static char *take_text(struct byte_reader *r)
{
    int32_t size = take_int32(r);
    const uint8_t *bytes = size > 0 ? take_span(r, (size_t)size) : NULL;
    char *text = xcalloc(1, bytes != NULL ? (size_t)size + 1 : 1);

    if (bytes != NULL)
        memcpy(text, bytes, (size_t)size);
    tier_codec_require(r, (int64_t)strlen(text) == size);
    return text;
}

static bool has_valid_sizes(const struct tier_entry *e, enum tier_kind kind)
{
    if (kind == TIER_PAGE)
        return e->size_bytes > 0 && e->size_bytes <= PAGE_SIZE_MAX && e->footer_bytes == 0;
    return e->size_bytes > 0 && e->size_bytes <= INT32_MAX && e->footer_bytes > 0 &&
           (size_t)e->footer_bytes <= TIER_FOOTER_BYTES_MAX;
}

/* `*end_offset` is where the entries before these end, and becomes where these end. */
static void take_entries(struct byte_reader *r, enum tier_kind kind, uint64_t generation_max,
                         int64_t *end_offset, struct tier_entries *out)
{
    out->v = tier_codec_take_array(r, ENTRY_BYTES, sizeof *out->v, &out->count);
    for (int32_t i = 0; i < out->count; i++) {
        struct tier_entry *e = &out->v[i];

        e->name.generation = (uint64_t)take_int64(r);
        e->name.id = (uint64_t)take_int64(r);
        e->base_offset = take_int64(r);
        e->end_offset = take_int64(r);
        e->max_timestamp_ms = take_int64(r);
        e->youngest_ms = take_int64(r);
        e->size_bytes = take_int64(r);
        e->footer_bytes = take_int32(r);
        tier_codec_require(r, e->name.generation > 0 && e->name.generation <= generation_max &&
                                  e->base_offset >= *end_offset && e->end_offset > e->base_offset &&
                                  e->youngest_ms >= 0 && has_valid_sizes(e, kind));
        *end_offset = e->end_offset;
    }
}

static void take_numbers(struct byte_reader *r, struct tier_manifest *m)
{
    int64_t *const numbers[] = {&m->start_offset, &m->end_offset, &m->size_bytes,
                                &m->written_ms,   &m->gap_offset, &m->gap_end_offset};

    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++) {
        *numbers[i] = take_int64(r);
        tier_codec_require(r, *numbers[i] >= 0);
    }
    m->end_epoch = take_int32(r);
    m->partition_count = take_int32(r);
    tier_codec_require(r, m->size_bytes <= TOTAL_SIZE_MAX && m->gap_offset <= m->gap_end_offset &&
                              m->gap_end_offset <= m->end_offset && m->end_epoch >= -1 &&
                              m->partition_count > m->place.partition);
}

static void take_epochs(struct byte_reader *r, struct leader_epochs *out)
{
    struct leader_epoch last = {-1, -1};

    out->v = tier_codec_take_array(r, EPOCH_BYTES, sizeof *out->v, &out->count);
    out->capacity = out->count;
    for (int32_t i = 0; i < out->count; i++) {
        struct leader_epoch *e = &out->v[i];

        e->epoch = take_int32(r);
        e->start_offset = take_int64(r);
        tier_codec_require(r, e->epoch > last.epoch && e->start_offset > last.start_offset);
        last = *e;
    }
}

static void take_open(struct byte_reader *r, struct tier_manifest *m)
{
    int64_t last_id = -1;

    m->open = tier_codec_take_array(r, OPEN_TXN_BYTES, sizeof *m->open, &m->open_count);
    for (int32_t i = 0; i < m->open_count; i++) {
        struct tier_open_txn *t = &m->open[i];

        t->producer_id = take_int64(r);
        t->producer_epoch = take_int16(r);

        const uint8_t *flag = take_span(r, 1);

        tier_codec_require(r, t->producer_id > last_id && flag != NULL && *flag <= 1);
        t->is_aborted = flag != NULL && *flag == 1;
        last_id = t->producer_id;
    }
}

bool tier_manifest_decode(struct bytes in, struct tier_manifest *out)
{
    *out = (struct tier_manifest){.topic = NULL};

    struct byte_reader r = tier_codec_open(in, MANIFEST_MAGIC, &out->place, &out->name);
    int64_t end_offset = 0;

    take_numbers(&r, out);
    out->topic = take_text(&r);
    out->configs = tier_codec_take_array(&r, 8, sizeof *out->configs, &out->config_count);
    for (int32_t i = 0; i < out->config_count; i++) {
        out->configs[i].key = take_text(&r);
        out->configs[i].value = take_text(&r);
    }
    take_epochs(&r, &out->epochs);
    take_open(&r, out);
    take_entries(&r, TIER_PAGE, out->name.generation, &end_offset, &out->pages);
    take_entries(&r, TIER_DATA, out->name.generation, &end_offset, &out->objects);
    /* The entries reach the tiered end, unless the start offset has passed all of them. */
    tier_codec_require(&r, end_offset == out->end_offset ||
                               (end_offset == 0 && out->start_offset >= out->end_offset));
    if (tier_codec_is_done(&r))
        return true;
    tier_manifest_deinit(out);
    return false;
}

bool tier_page_decode(struct bytes in, struct tier_page *out)
{
    *out = (struct tier_page){.objects.v = NULL};

    struct byte_reader r = tier_codec_open(in, PAGE_MAGIC, &out->place, &out->name);
    int64_t end_offset = 0;

    take_entries(&r, TIER_DATA, out->name.generation, &end_offset, &out->objects);
    tier_codec_require(&r, out->objects.count > 0 && out->objects.count <= TIER_PAGE_ENTRIES);
    if (tier_codec_is_done(&r))
        return true;
    tier_page_deinit(out);
    return false;
}
