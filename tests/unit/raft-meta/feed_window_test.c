/* The window of a voter's responses to an observer, on a modelled link. */
#include "raft-meta/quorum/feed_window.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

#include "protocol/base/bytes.h"

#define MS 1000000ull
#define MB 1000000ull

struct link {
    uint64_t bytes_per_s, round_trip_ns;
    size_t share_bytes;
    /* Measured over the second half of the run. */
    uint64_t delivered_bytes, longest_queue_ns;
    size_t most_in_flight_bytes;
};

/* The voter always has more to send, for 20 seconds. */
static void run(struct link *l)
{
    uint64_t acknowledged_ns[FEED_WINDOW_RESPONSES] = {0}, now_ns = 0, free_ns = 0;
    struct feed_window w;

    feed_window_init(&w);
    while (now_ns < 20000 * MS) {
        while (feed_window_is_open(&w)) {
            size_t bytes = MAX(w.limit_bytes / 8, (size_t)32 << 10);

            free_ns = MAX(free_ns, now_ns) + bytes * 1000 * MS / l->bytes_per_s;
            acknowledged_ns[w.sent % FEED_WINDOW_RESPONSES] = free_ns + l->round_trip_ns;
            feed_window_on_sent(&w, bytes, now_ns);
            if (now_ns < 10000 * MS)
                continue;
            l->delivered_bytes += bytes;
            l->longest_queue_ns = MAX(l->longest_queue_ns, free_ns - now_ns);
            l->most_in_flight_bytes = MAX(l->most_in_flight_bytes, w.in_flight_bytes);
        }
        now_ns = acknowledged_ns[w.acknowledged % FEED_WINDOW_RESPONSES];
        feed_window_on_received(&w, w.acknowledged + 1, l->share_bytes, now_ns);
    }
}

/* At any distance, the link is nearly full and a heartbeat waits only briefly behind the pieces. */
static void window_fills_the_link_and_keeps_its_queue_short(void **state)
{
    static const struct link links[] = {
        {.bytes_per_s = 100 * MB, .round_trip_ns = 30 * MS},
        {.bytes_per_s = 20 * MB, .round_trip_ns = 300 * MS},
        {.bytes_per_s = 5 * MB, .round_trip_ns = 1 * MS},
        {.bytes_per_s = 1 * MB, .round_trip_ns = 30 * MS},
    };
    (void)state;

    for (size_t i = 0; i < ARRAY_COUNT(links); i++) {
        struct link l = links[i];

        l.share_bytes = SIZE_MAX;
        run(&l);
        assert_true(l.delivered_bytes >= 8 * l.bytes_per_s);
        assert_true(l.longest_queue_ns <= 4 * (uint64_t)FEED_QUEUE_NS);
    }
}

static void window_stays_within_its_share(void **state)
{
    struct link l = {.bytes_per_s = 1000 * MB, .round_trip_ns = 100 * MS, .share_bytes = 1 << 20};
    (void)state;

    run(&l);
    assert_in_range(l.most_in_flight_bytes, l.share_bytes, l.share_bytes + l.share_bytes / 8);
}

static void silent_observer_is_sent_a_bounded_number_of_responses(void **state)
{
    struct feed_window w;
    (void)state;

    feed_window_init(&w);
    for (int i = 0; i < FEED_WINDOW_RESPONSES; i++)
        feed_window_on_sent(&w, 0, 0);
    assert_false(feed_window_is_open(&w));
    feed_window_on_received(&w, FEED_WINDOW_RESPONSES, SIZE_MAX, 1);
    assert_true(feed_window_is_empty(&w));
}

static void small_responses_share_an_acknowledgement(void **state)
{
    struct feed_window w;
    int acknowledgements = 0;
    (void)state;

    feed_window_init(&w);
    for (int i = 0; i < 10 * FEED_ACK_RESPONSES; i++) {
        if (!feed_window_on_sent_lazily(&w, 100, 0)) {
            feed_window_on_received(&w, w.sent, SIZE_MAX, 1);
            acknowledgements++;
        }
        assert_true(feed_window_is_empty(&w));
    }
    assert_int_equal(acknowledgements, 10);
    assert_false(feed_window_on_sent_lazily(&w, 0, 0));
    assert_true(feed_window_on_sent_lazily(&w, 0, FEED_ACK_NS - 1));
    assert_false(feed_window_on_sent_lazily(&w, 0, FEED_ACK_NS));
}

/* Otherwise the voter and the observer would wait for each other. */
static void closed_window_awaits_an_acknowledgement(void **state)
{
    (void)state;
    for (size_t bytes = 1; bytes <= 2 * FEED_WINDOW_BYTES_MIN; bytes *= 2) {
        struct feed_window w;

        feed_window_init(&w);
        for (int round = 0; round < 5; round++) {
            while (feed_window_is_open(&w))
                (void)feed_window_on_sent_lazily(&w, bytes, 0);
            assert_false(feed_window_is_empty(&w));
            feed_window_on_received(&w, w.awaited, 0, 1);
            assert_true(feed_window_is_open(&w));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(window_fills_the_link_and_keeps_its_queue_short),
        cmocka_unit_test(window_stays_within_its_share),
        cmocka_unit_test(silent_observer_is_sent_a_bounded_number_of_responses),
        cmocka_unit_test(small_responses_share_an_acknowledgement),
        cmocka_unit_test(closed_window_awaits_an_acknowledgement),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
