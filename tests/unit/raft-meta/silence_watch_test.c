/* When a voter suspects that a node is lost. */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/controller/silence_watch.h"

#define MS   UINT64_C(1000000)
#define TICK (50 * MS)

struct fixture {
    struct silence_watch watch;
    uint64_t now_ns;
};

/* `count` nodes have been silent, and node 2 for longest. */
static int32_t look(struct fixture *f, int count, uint64_t silence_ns)
{
    struct silent_peers late = {silence_ns >= SILENCE_LATE_NS ? count : 0, 2, silence_ns};

    f->now_ns += TICK;
    return silence_watch_look(&f->watch, late, f->now_ns);
}

/* All nodes are heard, and then `count` fall silent. Returns the suspect at the end. */
static int32_t fall_silent(struct fixture *f, int count, uint64_t for_ns)
{
    int32_t suspect = -1;

    for (uint64_t ns = 0; ns <= for_ns; ns += TICK)
        suspect = look(f, count, ns);
    return suspect;
}

static void a_punctual_node_is_suspected_until_it_is_heard(void **state UNUSED)
{
    struct fixture f = {.now_ns = 1000 * MS};

    assert_int_equal(fall_silent(&f, 1, 600 * MS), -1);
    assert_int_equal(fall_silent(&f, 1, 1450 * MS), -1);
    assert_int_equal(look(&f, 1, 1500 * MS), 2);
    assert_int_equal(look(&f, 0, 0), -1);
}

static void each_delay_begins_a_rest(void **state UNUSED)
{
    struct fixture f = {0};

    assert_int_equal(fall_silent(&f, 1, 1000 * MS), -1);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(fall_silent(&f, 0, SILENCE_REST_NS - 3000 * MS), -1);
        assert_int_equal(fall_silent(&f, 1, 2000 * MS), -1);
    }
    assert_int_equal(fall_silent(&f, 0, SILENCE_REST_NS), -1);
    assert_int_equal(fall_silent(&f, 1, 2000 * MS), 2);
}

static void an_outage_begins_no_rest(void **state UNUSED)
{
    struct fixture f = {0};

    assert_int_equal(fall_silent(&f, 1, 3000 * MS), 2);
    assert_int_equal(fall_silent(&f, 1, 1500 * MS), 2);
}

/* After a fault of the network, the connections resume one by one. */
static void the_last_of_several_late_nodes_is_not_suspected(void **state UNUSED)
{
    struct fixture f = {0};

    assert_int_equal(fall_silent(&f, 2, 2000 * MS), -1);
    assert_int_equal(look(&f, 1, 2050 * MS), -1);
}

static void a_voter_that_has_stalled_suspects_no_node(void **state UNUSED)
{
    struct fixture f = {0};

    assert_int_equal(look(&f, 0, 0), -1);
    f.now_ns += 5000 * MS;
    assert_int_equal(look(&f, 1, 5000 * MS), -1);
    assert_int_equal(fall_silent(&f, 1, 3000 * MS), 2);
    f.now_ns += 500 * MS;
    assert_int_equal(fall_silent(&f, 1, 2000 * MS), -1);
}

static void the_stall_of_becoming_a_voter_begins_no_rest(void **state UNUSED)
{
    struct fixture f = {0};

    assert_int_equal(look(&f, 0, 0), -1);
    f.now_ns += 2000 * MS;
    silence_watch_excuse_stall(&f.watch);
    /* It has not read its connections yet. */
    assert_int_equal(look(&f, 1, 2000 * MS), -1);
    assert_int_equal(fall_silent(&f, 1, 3000 * MS), 2);
    assert_int_equal(look(&f, 0, 0), -1);
    f.now_ns += 500 * MS;
    assert_int_equal(fall_silent(&f, 1, 2000 * MS), -1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_punctual_node_is_suspected_until_it_is_heard),
        cmocka_unit_test(each_delay_begins_a_rest),
        cmocka_unit_test(an_outage_begins_no_rest),
        cmocka_unit_test(the_last_of_several_late_nodes_is_not_suspected),
        cmocka_unit_test(a_voter_that_has_stalled_suspects_no_node),
        cmocka_unit_test(the_stall_of_becoming_a_voter_begins_no_rest),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
