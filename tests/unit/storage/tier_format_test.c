/* The objects, manifests and keys of tiered storage, and the cores that make and drop them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "protocol/records/record_batch.h"
#include "storage/log/log_txn.h"
#include "storage/tier/tier_builder.h"
#include "storage/tier/tier_draft.h"
#include "storage/tier/tier_forecast.h"
#include "storage/tier/tier_garbage.h"
#include "storage/tier/tier_retention.h"

static const struct tier_place PLACE = {{{1, 2, 3}}, 2};

struct spec {
    int64_t offset, producer_id; /* 0: not transactional */
    int32_t epoch, bytes;
    bool is_marker, is_damaged;
};

/* A batch of two records with the timestamp 1000 + offset, or a marker. */
static bool add(struct tier_builder *b, struct spec s)
{
    struct iobuf *batch;

    if (s.is_marker) {
        batch = log_marker_batch(&(struct log_marker){.producer_id = s.producer_id}, 1);
    } else {
        struct record_batch_builder records;
        uint8_t *value = xcalloc(1, (size_t)s.bytes + 1);

        record_batch_builder_init(&records, 0);
        if (s.producer_id != 0) {
            records.attributes = RECORD_BATCH_TRANSACTIONAL;
            records.producer_id = s.producer_id;
            records.producer_epoch = 3;
            records.base_sequence = 0;
        }
        for (int i = 0; i < 2; i++)
            record_batch_builder_add(&records, 1000 + s.offset, BYTES_NULL,
                                     (struct bytes){value, s.bytes / 2}, NULL, 0);
        assert_int_equal(record_batch_builder_finish(&records, &batch), ERR_NONE);
        record_batch_builder_deinit(&records);
        free(value);
    }

    size_t size = batch->len;
    uint8_t *to = memcpy(tier_builder_space(b, size), batch->ptr, size);

    iobuf_unref(batch);
    record_batch_patch(to, s.offset, s.epoch);
    to[size - 1] ^= s.is_damaged;
    return tier_builder_take(b, size);
}
#define ADD(b, ...) add((b), (struct spec){__VA_ARGS__})

static struct tier_manifest first_draft(void)
{
    struct tier_manifest m;

    tier_draft_init_empty(&m, &PLACE);
    m.partition_count = 3;
    tier_draft_begin(&m, 7, 5000);
    return m;
}

static void add_object(struct tier_manifest *m, int64_t offset)
{
    struct tier_builder b;

    tier_builder_init(&b, m, (uint64_t)offset, offset);
    assert_true(ADD(&b, .offset = offset, .epoch = (int32_t)(offset / 1000)));
    assert_true(tier_builder_finish(&b, NULL, 0, 5000));
    tier_builder_deinit(&b);
}

/* Replaces the manifest by what a reader would get. */
static void store_and_read(struct tier_manifest *m)
{
    size_t size;
    uint8_t *bytes = tier_manifest_encode(m, &size);

    tier_manifest_deinit(m);
    assert_true(tier_manifest_decode((struct bytes){bytes, (int32_t)size}, m));
    free(bytes);
}

static struct tier_footer footer_of(const struct tier_builder *b)
{
    struct tier_footer f;

    assert_int_equal(b->size, b->entry.size_bytes + b->entry.footer_bytes);
    assert_true(tier_footer_decode(
        (struct bytes){b->bytes + b->entry.size_bytes, b->entry.footer_bytes}, &f));
    return f;
}

static void blocks_hold_whole_batches(UNUSED void **state)
{
    struct tier_manifest m = first_draft();
    struct tier_builder b;

    tier_builder_init(&b, &m, 9, 0);
    for (int i = 0; i < 4; i++)
        assert_true(ADD(&b, .offset = 2L * i, .bytes = i == 2 ? 3 << 20 : 400 << 10));
    assert_true(tier_builder_finish(&b, NULL, 0, 5000));

    struct tier_footer f = footer_of(&b);

    assert_int_equal(f.block_count, 3);
    assert_int_equal(tier_footer_find(&f, 3), 0);
    assert_int_equal(tier_footer_find(&f, 4), 1);
    assert_int_equal(tier_footer_find(&f, 8), 3);
    assert_int_equal(f.blocks[1].max_timestamp_ms, 1004);
    assert_int_equal(load_be64(b.bytes + f.blocks[2].position), 6);
    assert_true(tier_block_is_intact(&f.blocks[2], b.bytes + f.blocks[2].position));
    b.bytes[f.blocks[2].position + 12] ^= 1; /* the leader epoch, which the batch's CRC omits */
    assert_false(tier_block_is_intact(&f.blocks[2], b.bytes + f.blocks[2].position));
    store_and_read(&m);
    assert_int_equal(m.end_offset, 8);
    assert_int_equal(m.size_bytes, b.entry.size_bytes);
    assert_int_equal(m.objects.v[0].youngest_ms, 1006);
    tier_footer_deinit(&f);
    tier_builder_deinit(&b);
    tier_manifest_deinit(&m);
}

/* TS2. A start offset may lie inside the first batch. */
static void a_damaged_or_repeated_batch_is_refused(UNUSED void **state)
{
    struct tier_manifest m = first_draft();
    struct tier_builder b;

    tier_draft_raise_start(&m, 11, 0);
    tier_builder_init(&b, &m, 9, 11);
    assert_false(ADD(&b, .offset = 8));
    assert_true(ADD(&b, .offset = 10));
    assert_false(ADD(&b, .offset = 11));
    assert_false(ADD(&b, .offset = 12, .is_damaged = true));
    assert_int_equal(b.entry.end_offset, 12);
    assert_int_equal(m.gap_end_offset, 0);
    tier_builder_deinit(&b);
    tier_manifest_deinit(&m);
}

/* TS4, TS5. Producer 5 aborts and begins again, 6 is aborted in the next object, and 7 commits. */
static void transactions_span_objects(UNUSED void **state)
{
    const struct completed_transaction aborted[] = {{5, 0, 4, 2, true}, {6, 2, 20, 21, true}};
    struct tier_manifest m = first_draft();
    struct aborted_transaction *listed;
    struct tier_builder b;

    tier_builder_init(&b, &m, 9, 0);
    assert_true(ADD(&b, .offset = 0, .producer_id = 5) && ADD(&b, .offset = 2, .producer_id = 6) &&
                ADD(&b, .offset = 4, .producer_id = 5, .is_marker = true) &&
                ADD(&b, .offset = 5, .producer_id = 7) && ADD(&b, .offset = 7, .producer_id = 5));
    assert_true(tier_builder_finish(&b, aborted, 2, 5000));

    struct tier_footer f = footer_of(&b);

    assert_int_equal(tier_footer_aborted(&f, 5, 9, &listed), 1);
    assert_int_equal(listed[0].producer_id, 6);
    free(listed);
    assert_int_equal(tier_footer_aborted(&f, 0, 2, &listed), 1);
    assert_int_equal(listed[0].producer_id, 5);
    free(listed);
    tier_footer_deinit(&f);
    tier_builder_deinit(&b);
    store_and_read(&m);
    assert_int_equal(m.open_count, 3);
    assert_true(!m.open[0].is_aborted && m.open[1].is_aborted && !m.open[2].is_aborted);

    /* The next leader has never had the records of producer 6, so its log lists nothing. */
    tier_draft_begin(&m, 8, 6000);
    tier_builder_init(&b, &m, 10, 9);
    assert_true(ADD(&b, .offset = 9, .producer_id = 5, .is_marker = true) &&
                ADD(&b, .offset = 10, .producer_id = 7, .is_marker = true));
    assert_true(tier_builder_finish(&b, NULL, 0, 6000));
    assert_int_equal(m.open_count, 1);
    assert_true(m.open[0].producer_id == 6 && m.open[0].is_aborted &&
                m.open[0].producer_epoch == 3);
    tier_builder_deinit(&b);
    tier_manifest_deinit(&m);
}

static void a_gap_is_recorded_until_the_start_passes_it(UNUSED void **state)
{
    struct tier_manifest m = first_draft();

    add_object(&m, 0);
    add_object(&m, 10);
    store_and_read(&m);
    assert_true(m.start_offset == 0 && m.gap_offset == 2 && m.gap_end_offset == 10);
    tier_draft_raise_start(&m, 9, m.objects.v[0].size_bytes);
    assert_int_equal(m.gap_end_offset, 10);
    tier_draft_raise_start(&m, 10, 0);
    assert_int_equal(m.gap_end_offset, 0);
    tier_manifest_deinit(&m);
}

static void old_entries_move_into_a_page(UNUSED void **state)
{
    struct tier_manifest m = first_draft();
    struct tier_page page, read;
    size_t size;

    for (int64_t i = 0; i < TIER_PAGE_ENTRIES + 2; i++) {
        assert_true(i >= TIER_PAGE_ENTRIES || !tier_draft_take_page(&m, 1, &page));
        add_object(&m, 2 * i);
    }
    assert_true(tier_draft_take_page(&m, 1, &page));

    uint8_t *bytes = tier_page_encode(&page, &size);

    assert_true(tier_page_decode((struct bytes){bytes, (int32_t)size}, &read));
    assert_int_equal(read.objects.v[tier_entries_find(&read.objects, 1001)].base_offset, 1000);
    store_and_read(&m);
    assert_true(m.pages.count == 1 && m.objects.count == 2);
    assert_int_equal(m.pages.v[0].end_offset, 2 * TIER_PAGE_ENTRIES);
    assert_int_equal(m.pages.v[0].max_timestamp_ms, 1000 + 2 * (TIER_PAGE_ENTRIES - 1));
    assert_int_equal(leader_epochs_at(&m.epochs, 1999), 1);

    tier_draft_raise_start(&m, 2 * TIER_PAGE_ENTRIES - 1, 0);
    assert_int_equal(m.pages.count, 1);
    tier_draft_raise_start(&m, 2L * TIER_PAGE_ENTRIES, 0);
    assert_true(m.pages.count == 0 && m.objects.count == 2 && m.epochs.count == 1);
    tier_draft_raise_start(&m, 5000, m.size_bytes);
    store_and_read(&m);
    assert_true(m.objects.count == 0 && m.size_bytes == 0 && m.start_offset == 5000);
    free(bytes);
    tier_page_deinit(&page);
    tier_page_deinit(&read);
    tier_manifest_deinit(&m);
}

static void every_changed_or_missing_byte_is_noticed(UNUSED void **state)
{
    struct tier_manifest m = first_draft(), read;
    size_t size;

    add_object(&m, 0);

    uint8_t *bytes = tier_manifest_encode(&m, &size);

    for (size_t i = 0; i < size; i++) {
        assert_false(tier_manifest_decode((struct bytes){bytes, (int32_t)i}, &read));
        bytes[i] ^= 4;
        assert_false(tier_manifest_decode((struct bytes){bytes, (int32_t)size}, &read));
        bytes[i] ^= 4;
    }
    free(bytes);
    m.end_offset++; /* no object has that offset */
    bytes = tier_manifest_encode(&m, &size);
    assert_false(tier_manifest_decode((struct bytes){bytes, (int32_t)size}, &read));
    free(bytes);
    tier_manifest_deinit(&m);
}

static void keys_are_stable_and_newer_heads_come_first(UNUSED void **state)
{
    static const char *const foreign[] = {
        "a/b/owner",
        "a/c/01020300000000000000000000000000/2/0000000000001001-00000000000000ff.data",
        "a/b/01020300000000000000000000000000/02/0000000000001001-00000000000000ff.data",
        "a/b/01020300000000000000000000000000/2/0000000000001001-00000000000000ff.data.bak",
        "a/b/01020300000000000000000000000000/2/0000000000001001-00000000000000ff",
        "a/b/01020300000000000000000000000000/2/heads/",
    };
    const struct tier_name older = {0x1001, 0xff}, newer = {0x1002, 0xffff};
    struct tier_key data = tier_key_of("a/b", &PLACE, TIER_DATA, older);
    struct tier_key head = tier_key_of("a/b", &PLACE, TIER_HEAD, older);
    struct tier_key chunk = tier_key_of_chunk("a/b", &PLACE, 1);
    struct tier_place place;
    enum tier_kind kind;
    struct tier_name name;

    assert_string_equal(
        data.text, "a/b/01020300000000000000000000000000/2/0000000000001001-00000000000000ff.data");
    assert_string_equal(
        head.text,
        "a/b/01020300000000000000000000000000/2/heads/ffffffffffffeffe-00000000000000ff");
    assert_true(strcmp(tier_key_of("a/b", &PLACE, TIER_HEAD, newer).text, head.text) < 0);
    assert_memory_equal(chunk.text, data.text, strlen(chunk.text));
    assert_true(tier_key_parse("a/b", head.text, &place, &kind, &name));
    assert_true(kind == TIER_HEAD && tier_name_eq(name, older) && place.partition == 2);
    for (size_t i = 0; i < ARRAY_COUNT(foreign); i++)
        assert_false(tier_key_parse("a/b", foreign[i], &place, &kind, &name));
}

/* TS6: at least retention.bytes stay, and a piece expires with its youngest record. */
static void retention_keeps_its_promise(UNUSED void **state)
{
    struct tier_retention r = {.retention_ms = -1, .retention_bytes = 150, .size_bytes = 300};
    struct tier_entry piece = {.end_offset = 10, .size_bytes = 100, .youngest_ms = 1000};

    assert_true(tier_retention_drops(&r, &piece));
    piece.end_offset = 20;
    assert_false(tier_retention_drops(&r, &piece));
    r.retention_ms = 500;
    r.now_ms = 1500;
    assert_false(tier_retention_drops(&r, &piece));
    r.now_ms++;
    r.aged_offset = 19; /* AG1 */
    assert_false(tier_retention_drops(&r, &piece));
    r.aged_offset++;
    assert_true(tier_retention_drops(&r, &piece));
    assert_int_equal(r.start_offset, 20);

    r = (struct tier_retention){.retention_ms = -1, .retention_bytes = -1, .start_offset = 25};
    assert_true(tier_retention_drops(&r, &piece));
    piece.end_offset = 26;
    assert_false(tier_retention_drops(&r, &piece));
    assert_int_equal(r.start_offset, 25);
}

static void the_forecast_needs_only_the_page_in_which_expiry_ends(UNUSED void **state)
{
    struct tier_entry v[] = {{.end_offset = 100, .youngest_ms = 9000}, /* it is deleted */
                             {.end_offset = 200, .youngest_ms = 1000},
                             {.end_offset = 300, .youngest_ms = 1099},
                             {.end_offset = 400, .youngest_ms = 1100},
                             {.end_offset = 500, .youngest_ms = 1000}};
    const struct tier_entries pages = {.v = v, .count = 5};
    struct tier_forecast f = {.offset = 0};

    tier_forecast_begin(&f, 1000, 2000, 100);
    tier_forecast_skip_pages(&f, &pages);
    assert_int_equal(f.offset, 300);
    assert_true(tier_forecast_is_due(&f, 500));
    tier_forecast_begin(&f, -1, 2000, 100);
    tier_forecast_skip_pages(&f, &pages);
    assert_int_equal(f.offset, 100);
}

static struct tier_heads see_heads(const struct tier_name *names, size_t count)
{
    struct tier_heads h = {.current = {5, 50}, .now_ms = 10000, .delay_ms = 6500};

    for (size_t i = 0; i < count; i++)
        tier_heads_add(&h, names[i], (int64_t)names[i].generation * 1000);
    return h;
}

/* TS7, TS9 */
static void a_sweep_spares_young_and_needed_keys(UNUSED void **state)
{
    struct tier_heads h = see_heads((struct tier_name[]){{5, 50}, {4, 40}, {3, 30}, {2, 20}}, 4);
    struct tier_garbage g = {.generation = h.aged.generation};

    assert_true(!h.is_foreign && h.aged.id == 30 && h.next_aged_ms == 10500);
    assert_true(see_heads((struct tier_name[]){{6, 60}, {5, 50}}, 2).is_foreign);
    assert_true(see_heads((struct tier_name[]){{5, 51}}, 1).is_foreign);
    assert_true(see_heads((struct tier_name[]){{5, 50}, {3, 30}, {3, 31}}, 3).is_foreign);
    assert_int_equal(see_heads((struct tier_name[]){{4, 40}}, 1).aged.generation, 0);
    tier_garbage_keep(&g, h.aged);
    tier_garbage_keep(&g, (struct tier_name){1, 11});
    assert_false(tier_garbage_has(&g, h.aged));
    assert_false(tier_garbage_has(&g, (struct tier_name){1, 11}));
    assert_false(tier_garbage_has(&g, (struct tier_name){4, 41}));
    assert_true(tier_garbage_has(&g, (struct tier_name){3, 31}));
    assert_true(tier_garbage_has(&g, (struct tier_name){2, 20}));
    tier_garbage_deinit(&g);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(blocks_hold_whole_batches),
        cmocka_unit_test(a_damaged_or_repeated_batch_is_refused),
        cmocka_unit_test(transactions_span_objects),
        cmocka_unit_test(a_gap_is_recorded_until_the_start_passes_it),
        cmocka_unit_test(old_entries_move_into_a_page),
        cmocka_unit_test(every_changed_or_missing_byte_is_noticed),
        cmocka_unit_test(keys_are_stable_and_newer_heads_come_first),
        cmocka_unit_test(retention_keeps_its_promise),
        cmocka_unit_test(the_forecast_needs_only_the_page_in_which_expiry_ends),
        cmocka_unit_test(a_sweep_spares_young_and_needed_keys),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
