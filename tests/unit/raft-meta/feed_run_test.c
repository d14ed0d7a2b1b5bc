/* Responses that are built from shared encodings of entries. */
#include "raft-meta/quorum/feed_run.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>
#include <stdlib.h>

#include "protocol/base/ioqueue_copy.h"
#include "protocol/wire/api.h"
#include "raft-meta/transport/peer_frame.h"

#define RUN_MAX         200
#define ENTRY_BYTES_MAX 40000

struct fixture {
    struct feed_cache cache;
    uint8_t log[2 * ENTRY_BYTES_MAX];
};

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    for (size_t i = 0; i < sizeof f->log; i++)
        f->log[i] = (uint8_t)(i * i >> 3);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    feed_cache_clear(&((struct fixture *)*state)->cache);
    free(*state);
    return 0;
}

/* Below index 50 the entries are small. Later ones may be null, or larger than a shared buffer. */
static struct bytes entry_at(const struct fixture *f, uint64_t index)
{
    if (index >= 50 && index % 7 == 0)
        return BYTES_NULL;
    return (struct bytes){f->log + index % ENTRY_BYTES_MAX,
                          index >= 50 && index % 10 == 0 ? ENTRY_BYTES_MAX : (int32_t)index % 300};
}

static struct peer_feed response_from(uint64_t first)
{
    struct peer_feed m;

    codec_init(&peer_feed_desc, &m);
    m.term = m.stream = m.sequence = m.transfer_index = INT64_MAX;
    m.first_index = (int64_t)first;
    m.needs_no_ack = true;
    return m;
}

static struct ioqueue frame_of(struct fixture *f, uint64_t first, int32_t count)
{
    const struct peer_feed m = response_from(first);
    struct ioqueue frame = {0};
    struct feed_run run = {0};

    for (uint64_t index = first; index < first + (uint64_t)count; index++)
        feed_run_add(&run, &f->cache, index, entry_at(f, index));
    feed_run_finish(&run, &m, &frame);
    return frame;
}

static void check_against_codec(struct fixture *f, uint64_t first, int32_t count)
{
    struct ioqueue frame = frame_of(f, first, count), wanted = {0};
    struct peer_feed_peer_feed_entry entries[RUN_MAX];
    struct peer_feed m = response_from(first);

    for (int32_t k = 0; k < count; k++)
        entries[k] = (struct peer_feed_peer_feed_entry){.data = entry_at(f, first + (uint64_t)k)};
    m.entries.v = entries;
    m.entries.n = count;
    peer_frame_encode(PEER_FEED, &peer_feed_desc, &m, &wanted);

    size_t size = wanted.bytes_total;
    uint8_t *bytes = xmalloc(2 * size);

    assert_int_equal(frame.bytes_total, size);
    assert_int_equal(ioqueue_copy(&frame, bytes), ERR_NONE);
    assert_int_equal(ioqueue_copy(&wanted, bytes + size), ERR_NONE);
    assert_memory_equal(bytes, bytes + size, size);
    free(bytes);
    ioqueue_deinit(&frame);
    ioqueue_deinit(&wanted);
}

/* One observer lags by the size of the cache, so the two keep taking each other's slots. */
static void frames_are_those_of_the_codec(void **state)
{
    struct fixture *f = *state;

    for (uint64_t first = 1; first < 3000; first += 61) {
        check_against_codec(f, first + FEED_CACHE_ENTRIES, RUN_MAX);
        check_against_codec(f, first, 1 + (int32_t)first % RUN_MAX);
        assert_true(f->cache.taken_bytes < FEED_CACHE_BYTES_MAX + 2 * (size_t)ENTRY_BYTES_MAX);
    }
}

static void observers_share_one_slice(void **state)
{
    struct fixture *f = *state;
    struct ioqueue first = frame_of(f, 1, 40);
    size_t used_bytes = f->cache.used_bytes;
    struct ioqueue second = frame_of(f, 11, 30);
    int shared = 0;

    assert_int_equal(f->cache.used_bytes, used_bytes);
    for (size_t i = 0; i < second.count; i++)
        shared += ioqueue_at(&second, i)->buf == f->cache.buffer;
    assert_int_equal(shared, 1);
    ioqueue_deinit(&first);
    ioqueue_deinit(&second);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(frames_are_those_of_the_codec, setup, teardown),
        cmocka_unit_test_setup_teardown(observers_share_one_slice, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
