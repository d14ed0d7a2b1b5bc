/* The cache and the lookups of tiered storage, on a bucket that exists only as numbers. Each block
 * has 1 MiB and ten offsets, and its greatest timestamp is its number. */
#include "broker/tier/tier_lookup.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define MIB ((size_t)1 << 20)
#define MS  UINT64_C(1000000)

enum { THREADS = 10, BLOCK_OFFSETS = 10, LATENCY_MS = 30, PAGED_OBJECTS = 4 };

struct world {
    struct tier_cache cache;
    uint64_t now_ns;
    int32_t object_blocks;  /* in each object */
    int32_t missing_object; /* a gap, or -1 */
    size_t block_bytes;
    bool is_down;
    struct {
        struct tier_item *item;
        uint64_t done_ns;
    } running[THREADS];
    int downloads[TIER_ITEM_RANGE + 1];
    size_t downloaded_blocks, most_bytes;
};

struct reader {
    struct tier_wait wait;
    struct tier_view view;
    int64_t offset;
    int wakes;
};

static int64_t object_offsets(const struct world *w)
{
    return (int64_t)w->object_blocks * BLOCK_OFFSETS;
}

static struct tier_entry entry_of(const struct world *w, int64_t first, int64_t end)
{
    return (struct tier_entry){
        .name = {1, (uint64_t)first},
        .base_offset = first * object_offsets(w),
        .end_offset = end * object_offsets(w),
        .max_timestamp_ms = end * w->object_blocks - 1,
        .size_bytes = (end - first) * w->object_blocks * (int64_t)w->block_bytes,
        .footer_bytes = 500,
    };
}

static void add_objects(const struct world *w, struct tier_entries *e, int64_t first, int64_t end)
{
    for (int64_t i = first; i < end; i++) {
        struct tier_entry entry = entry_of(w, i, i + 1);

        if (i != w->missing_object)
            tier_entries_add(e, &entry);
    }
}

/* A manifest has as many objects as its generation says. Epoch 2 begins at 0, and 5 at 100. */
static void fill(struct world *w, struct tier_item *item)
{
    int64_t objects = (int64_t)item->key.name.generation, first = (int64_t)item->key.name.id;
    struct tier_entry page = entry_of(w, 0, PAGED_OBJECTS);
    struct tier_manifest *m = &item->manifest;
    struct tier_footer *f = &item->footer;

    if (item->key.kind == TIER_ITEM_MANIFEST) {
        *m = (struct tier_manifest){
            .end_offset = objects * object_offsets(w), .end_epoch = 5, .topic = xstrdup("t")};
        tier_entries_add(&m->pages, &page);
        add_objects(w, &m->objects, PAGED_OBJECTS, objects);
        leader_epochs_assign(&m->epochs, 2, 0);
        leader_epochs_assign(&m->epochs, 5, 100);
    } else if (item->key.kind == TIER_ITEM_PAGE) {
        add_objects(w, &item->page.objects, 0, PAGED_OBJECTS);
    } else if (item->key.kind == TIER_ITEM_FOOTER) {
        *f = (struct tier_footer){.name = item->key.name, .block_count = w->object_blocks};
        f->blocks = xcalloc((size_t)f->block_count, sizeof *f->blocks);
        for (int64_t i = 0, n = first * f->block_count; i < f->block_count; i++, n++)
            f->blocks[i] = (struct tier_block){.end_offset = (n + 1) * BLOCK_OFFSETS,
                                               .max_timestamp_ms = n,
                                               .size_bytes = (uint32_t)w->block_bytes};
    } else {
        w->downloaded_blocks += (size_t)item->range.footer.block_count;
    }
}

static void pass_ms(struct world *w, int ms)
{
    for (; ms > 0; ms--) {
        w->now_ns += MS;
        for (int i = 0; i < THREADS; i++) {
            struct tier_item **item = &w->running[i].item;

            if (*item != NULL && w->now_ns >= w->running[i].done_ns) {
                if (!w->is_down)
                    fill(w, *item);
                tier_cache_on_downloaded(&w->cache, *item, !w->is_down, w->now_ns);
                *item = NULL;
            }
            if (*item == NULL && tier_cache_has_work(&w->cache) &&
                (*item = tier_cache_next(&w->cache, w->now_ns)) != NULL) {
                w->running[i].done_ns = w->now_ns + LATENCY_MS * MS;
                w->downloads[(*item)->key.kind]++;
            }
            w->most_bytes = MAX(w->most_bytes, w->cache.bytes);
        }
    }
}

static int set_up(void **state)
{
    struct world *w = xmalloc(sizeof *w);

    *w = (struct world){
        .now_ns = 100000 * MS, .object_blocks = 16, .missing_object = -1, .block_bytes = MIB};
    tier_cache_init(&w->cache,
                    (struct tier_cache_limits){.bytes = 256 * MIB, .downloads = THREADS});
    *state = w;
    return 0;
}

static int tear_down(void **state)
{
    struct world *w = *state;

    while (w->cache.downloads > 0)
        pass_ms(w, 1);
    tier_cache_deinit(&w->cache);
    free(w);
    return 0;
}

static void on_wake(struct tier_wait *wait)
{
    CONTAINER_OF(wait, struct reader, wait)->wakes++;
}

static void set_objects(const struct world *w, struct reader *r, int64_t objects)
{
    r->view.state = (struct tier_partition){
        .end_offset = objects * object_offsets(w), .generation = (uint64_t)objects, .end_epoch = 5};
}

static struct reader reader_of_partition(const struct world *w, int32_t partition, int64_t objects)
{
    struct reader r = {.wait.wake = on_wake, .view.place.partition = partition};

    set_objects(w, &r, objects);
    return r;
}

static struct tier_lookup lookup_of(struct world *w, struct reader *r)
{
    return (struct tier_lookup){&w->cache, &r->view, &r->wait, w->now_ns};
}

static void end_wait(struct world *w, struct reader *r)
{
    tier_cache_wait(&w->cache, &r->wait, NULL, w->now_ns);
}

static enum err find(struct world *w, struct reader *r, int64_t timestamp_ms, struct tier_spot *at)
{
    struct tier_lookup l = lookup_of(w, r);

    return tier_lookup_block(&l, r->offset, INT64_MAX, timestamp_ms, at);
}

/* A request that reads up to `offsets` from one range, and that does not wait. */
static enum err fetch(struct world *w, struct reader *r, int64_t offsets)
{
    struct tier_spot at;
    enum err e = find(w, r, TIER_ANY_TIME, &at);

    if (e == ERR_NONE) {
        int64_t end = tier_range_end_offset(&at.range->range);
        int64_t base = at.footer->footer.blocks[at.block].end_offset - BLOCK_OFFSETS;

        r->offset = MIN(MAX(r->offset, base) + offsets, end);
        tier_cache_on_read(at.range, r->offset == end, w->now_ns);
    }
    end_wait(w, r);
    return e;
}

/* Returns the milliseconds that it took. */
static int read_until(struct world *w, struct reader *r, int64_t offset)
{
    int ms = 0;

    while (r->offset < offset) {
        if (fetch(w, r, BLOCK_OFFSETS) == ERR_NONE)
            continue;
        pass_ms(w, 1);
        assert_true(++ms < 60000);
    }
    return ms;
}

static void readers_share_a_download_that_outlives_their_requests(void **state)
{
    struct world *w = *state;
    struct reader a = reader_of_partition(w, 0, 8), b = a;
    struct tier_spot at;

    assert_int_equal(find(w, &a, TIER_ANY_TIME, &at), ERR_AGAIN);
    assert_int_equal(fetch(w, &b, 1), ERR_AGAIN);
    pass_ms(w, 100);
    assert_int_equal(a.wakes, 1);
    assert_int_equal(b.wakes, 0);
    assert_int_equal(w->downloads[TIER_ITEM_MANIFEST], 1);
    read_until(w, &a, 1);
    assert_int_equal(fetch(w, &b, 1), ERR_NONE);
    pass_ms(w, 100);
    /* A single seek costs its own range, and one more. */
    assert_int_equal(w->downloaded_blocks, 8);
}

static void check_rate(struct world *w, int64_t objects, int requests_for_each_object)
{
    struct reader r = reader_of_partition(w, 0, objects);
    int ms = read_until(w, &r, r.view.state.end_offset);
    int parallel_ms = (int)objects * requests_for_each_object * LATENCY_MS / THREADS;

    assert_in_range(parallel_ms * 100 / ms, 90, 100);
    assert_int_equal(w->downloaded_blocks, objects * w->object_blocks);
    assert_true(w->most_bytes <= w->cache.limits.bytes);
}

/* Plain GETs of 4 MiB would take four requests for each object, and this needs its footer too. */
static void one_reader_keeps_the_threads_busy(void **state)
{
    struct world *w = *state;

    w->object_blocks = 17;
    w->block_bytes = 16 * MIB / 17;
    check_rate(w, 400, 5);
}

static void read_ahead_crosses_small_objects(void **state)
{
    struct world *w = *state;

    w->object_blocks = 1;
    check_rate(w, 1000, 2);
}

enum { READERS = 100, READER_BLOCKS = 8 };

/* Returns by how many offsets the first reader was ever ahead of the last. */
static int64_t run_many_readers(struct world *w, int64_t offset)
{
    int64_t end = offset + (int64_t)READER_BLOCKS * BLOCK_OFFSETS, least = 0, lead = 0;
    struct reader readers[READERS];

    w->cache.limits.bytes = 16 * MIB;
    for (int i = 0; i < READERS; i++) {
        readers[i] = reader_of_partition(w, i, 8);
        readers[i].offset = offset;
    }
    for (int round = 0; least < end; round++) {
        int64_t most = 0;

        least = INT64_MAX;
        for (struct reader *r = readers; r < readers + READERS; r++) {
            if (r->offset < end)
                (void)fetch(w, r, 3);
            least = MIN(least, r->offset);
            most = MAX(most, r->offset);
        }
        lead = MAX(lead, most - least);
        assert_true(round < 3000);
        pass_ms(w, 100);
    }
    assert_true(w->most_bytes <= 16 * MIB);
    return lead;
}

static void many_readers_take_turns_within_the_limit(void **state)
{
    struct world *w = *state;

    assert_in_range(run_many_readers(w, PAGED_OBJECTS * object_offsets(w)), 0, 3 * BLOCK_OFFSETS);
    assert_in_range(w->downloaded_blocks, READERS * READER_BLOCKS,
                    READERS * READER_BLOCKS * 11 / 10);
    assert_int_equal(w->downloads[TIER_ITEM_MANIFEST], READERS);
}

/* Their pages take a third of the cache. */
static void many_readers_finish_if_their_metadata_is_large(void **state)
{
    struct world *w = *state;

    run_many_readers(w, 0);
    assert_in_range(w->downloaded_blocks, READERS * READER_BLOCKS, READERS * READER_BLOCKS * 2);
}

static void a_reader_that_has_left_delays_others_only_for_its_lease(void **state)
{
    struct world *w = *state;
    struct reader gone = reader_of_partition(w, 0, 8), r = reader_of_partition(w, 1, 8);

    w->cache.limits.bytes = 2 * MIB;
    while (w->downloaded_blocks == 0) {
        assert_int_equal(fetch(w, &gone, 1), ERR_AGAIN);
        pass_ms(w, 2 * LATENCY_MS);
    }
    assert_in_range(read_until(w, &r, 1), TIER_LEASE_NS / MS - 200, TIER_LEASE_NS / MS + 200);
}

/* Evicting the metadata would free little, and the waiting readers would download it again. */
static void an_idle_range_is_evicted_before_metadata(void **state)
{
    struct world *w = *state;
    struct reader readers[12];

    w->cache.limits.bytes = 8 * MIB;
    w->object_blocks = 1;
    for (size_t i = 0; i < ARRAY_COUNT(readers); i++)
        readers[i] = reader_of_partition(w, (int32_t)i, PAGED_OBJECTS + 1);
    for (int ms = 0; ms < 500; ms++, pass_ms(w, 1))
        for (size_t i = 0; i < ARRAY_COUNT(readers); i++) {
            readers[i].offset = PAGED_OBJECTS * object_offsets(w);
            (void)fetch(w, &readers[i], 1);
        }
    assert_true(w->downloads[TIER_ITEM_RANGE] < (int)ARRAY_COUNT(readers));

    /* All readers pause, so the leases end and the other ranges are downloaded. */
    pass_ms(w, 1500);
    assert_int_equal(w->downloads[TIER_ITEM_RANGE], ARRAY_COUNT(readers));
    for (int ms = 0; ms < 500; ms++, pass_ms(w, 1))
        for (size_t i = 0; i < ARRAY_COUNT(readers); i++)
            (void)fetch(w, &readers[i], 0);
    assert_int_equal(w->downloads[TIER_ITEM_MANIFEST], ARRAY_COUNT(readers));
    assert_int_equal(w->downloads[TIER_ITEM_FOOTER], ARRAY_COUNT(readers));
}

static void bytes_of_a_response_count_until_they_are_released(void **state)
{
    struct world *w = *state;
    struct reader slow = reader_of_partition(w, 0, 8), r = reader_of_partition(w, 1, 8);
    struct tier_spot at;

    w->cache.limits.bytes = 2 * MIB;
    while (find(w, &slow, TIER_ANY_TIME, &at) != ERR_NONE)
        pass_ms(w, 1);
    tier_cache_pin(&w->cache, at.range);
    end_wait(w, &slow);
    for (int i = 0; i < 40; i++) {
        assert_int_equal(fetch(w, &r, 1), ERR_AGAIN);
        pass_ms(w, 500);
    }
    assert_true(w->cache.is_starved);
    tier_cache_unpin(&w->cache, at.range, w->now_ns);
    assert_in_range(read_until(w, &r, 1), 1, 2 * LATENCY_MS);
    assert_false(w->cache.is_starved);
    assert_true(w->most_bytes <= 2 * MIB);
}

static void blocks_larger_than_the_cache_are_read_one_at_a_time(void **state)
{
    struct world *w = *state;
    struct reader a = reader_of_partition(w, 0, 8), b = reader_of_partition(w, 1, 8);

    w->cache.limits.bytes = MIB;
    w->block_bytes = 5 * MIB;
    for (int i = 0; i < 100; i++) {
        (void)fetch(w, &a, BLOCK_OFFSETS);
        (void)fetch(w, &b, BLOCK_OFFSETS);
        pass_ms(w, 20);
    }
    assert_in_range(MIN(a.offset, b.offset), 100, 1000);
    assert_in_range(w->most_bytes, 5 * MIB, 6 * MIB);
    pass_ms(w, 20000);
    assert_true(w->cache.bytes <= MIB);
}

static void a_failure_is_repeated_after_growing_pauses(void **state)
{
    struct world *w = *state;
    struct reader r = reader_of_partition(w, 0, 8);
    struct tier_spot at;

    w->is_down = true;
    assert_int_equal(find(w, &r, TIER_ANY_TIME, &at), ERR_AGAIN);
    pass_ms(w, 2 * LATENCY_MS);
    assert_int_equal(r.wakes, 1);
    for (int i = 0; i < 1000; i++) {
        assert_int_equal(find(w, &r, TIER_ANY_TIME, &at), ERR_KAFKA_STORAGE_ERROR);
        pass_ms(w, 10);
    }
    assert_int_equal(w->downloads[TIER_ITEM_MANIFEST], 6);
    w->is_down = false;
    r.wakes = 0;
    pass_ms(w, TIER_PAUSE_MAX_NS / MS + 100); /* the wait alone keeps it wanted */
    assert_int_equal(r.wakes, 1);
    read_until(w, &r, 1);
}

static void a_failure_that_no_reader_wants_is_forgotten(void **state)
{
    struct world *w = *state;
    struct reader r = reader_of_partition(w, 0, 8);

    w->is_down = true;
    assert_int_equal(fetch(w, &r, 1), ERR_AGAIN);
    pass_ms(w, TIER_ABANDONED_NS / MS + 200);
    assert_int_equal(w->downloads[TIER_ITEM_MANIFEST], 1);
    assert_int_equal(w->cache.items.count, 0);
    assert_false(tier_cache_has_work(&w->cache));
}

static void waiting_downloads_are_bounded(void **state)
{
    struct world *w = *state;

    for (int32_t i = 0; i <= TIER_UNLOADED_ITEMS_MAX; i++) {
        struct reader r = reader_of_partition(w, i, 8);

        assert_int_equal(fetch(w, &r, 1),
                         i < TIER_UNLOADED_ITEMS_MAX ? ERR_AGAIN : ERR_KAFKA_STORAGE_ERROR);
    }
}

static void a_new_manifest_does_not_stall_a_reader(void **state)
{
    struct world *w = *state;
    struct reader r = reader_of_partition(w, 0, 8);

    read_until(w, &r, 1);
    for (int64_t objects = 9; objects < 30; objects++) {
        set_objects(w, &r, objects);
        assert_int_equal(fetch(w, &r, 1), ERR_NONE);
        pass_ms(w, 20);
    }
    read_until(w, &r, r.view.state.end_offset);
}

static void a_manifest_from_before_an_adoption_is_not_used(void **state)
{
    struct world *w = *state;
    struct reader r = reader_of_partition(w, 0, 8);

    read_until(w, &r, 1);
    set_objects(w, &r, 9);
    r.view.recovering_epoch = 7;
    assert_int_equal(fetch(w, &r, 1), ERR_AGAIN);
}

static void downloads_keep_to_the_rate(void **state)
{
    struct world *w = *state;
    struct reader r = reader_of_partition(w, 0, 8);

    w->cache.limits.bytes_per_second = 16 << 20;
    w->cache.limits.burst_ns = 1000 * MS;
    assert_in_range(read_until(w, &r, r.view.state.end_offset), 6700, 7200);
}

static void a_gap_is_skipped(void **state)
{
    struct world *w = *state;
    struct reader r = reader_of_partition(w, 0, 8);

    w->missing_object = 5;
    r.offset = 5 * object_offsets(w) + 3;
    read_until(w, &r, r.offset + 1);
    assert_int_equal(r.offset, 6 * object_offsets(w) + BLOCK_OFFSETS);
}

static void a_search_by_time_downloads_one_block(void **state)
{
    struct world *w = *state;
    struct reader r = reader_of_partition(w, 0, 8);
    struct tier_spot at;

    while (find(w, &r, 37, &at) == ERR_AGAIN)
        pass_ms(w, 1);
    assert_int_equal(at.footer->footer.blocks[at.block].max_timestamp_ms, 37);
    pass_ms(w, 100);
    assert_int_equal(w->downloaded_blocks, 1);
    assert_int_equal(w->downloads[TIER_ITEM_FOOTER], 1);
    assert_int_equal(find(w, &r, 128, &at), ERR_NOT_FOUND);
    end_wait(w, &r);
}

static void the_manifest_gives_epochs_and_the_greatest_timestamp(void **state)
{
    struct world *w = *state;
    struct reader r = reader_of_partition(w, 0, 8);
    struct tier_lookup l = lookup_of(w, &r);
    int32_t epoch;
    int64_t value;

    assert_int_equal(tier_lookup_epoch_at(&l, 99, &epoch), ERR_AGAIN);
    pass_ms(w, 100);
    assert_int_equal(tier_lookup_epoch_at(&l, 99, &epoch), ERR_NONE);
    assert_int_equal(epoch, 2);
    assert_int_equal(tier_lookup_epoch_at(&l, 1280, &epoch), ERR_OFFSET_NOT_AVAILABLE);
    assert_int_equal(tier_lookup_epoch_end(&l, 4, &epoch, &value), ERR_NONE);
    assert_true(epoch == 2 && value == 100);
    assert_int_equal(tier_lookup_max_timestamp(&l, 15, &value), ERR_NONE);
    assert_int_equal(value, 127);
    set_objects(w, &r, 9);
    assert_int_equal(tier_lookup_epoch_at(&l, 0, &epoch), ERR_NONE);
    assert_false(tier_cache_has_work(&w->cache));
    end_wait(w, &r);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(readers_share_a_download_that_outlives_their_requests),
        TEST(one_reader_keeps_the_threads_busy),
        TEST(read_ahead_crosses_small_objects),
        TEST(many_readers_take_turns_within_the_limit),
        TEST(many_readers_finish_if_their_metadata_is_large),
        TEST(a_reader_that_has_left_delays_others_only_for_its_lease),
        TEST(an_idle_range_is_evicted_before_metadata),
        TEST(bytes_of_a_response_count_until_they_are_released),
        TEST(blocks_larger_than_the_cache_are_read_one_at_a_time),
        TEST(a_failure_is_repeated_after_growing_pauses),
        TEST(a_failure_that_no_reader_wants_is_forgotten),
        TEST(waiting_downloads_are_bounded),
        TEST(a_new_manifest_does_not_stall_a_reader),
        TEST(a_manifest_from_before_an_adoption_is_not_used),
        TEST(downloads_keep_to_the_rate),
        TEST(a_gap_is_skipped),
        TEST(a_search_by_time_downloads_one_block),
        TEST(the_manifest_gives_epochs_and_the_greatest_timestamp),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
