/* The checks of a topology, and the partition counts that follow from it. */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/groups/streams_plan.h"
#include "tests/support/c/streams_topologies.h"

/* The topics "a" and "b" have 4 partitions, and "w" has 8. */
struct fixture {
    struct meta *m;
    struct streams_topology *topology;
    struct streams_plan plan;
    struct errmsg why;
};

static void create(struct fixture *f, const char *name, int32_t partitions)
{
    assert_int_equal(meta_do(f->m, create_topic(name, partitions, 1)), ERR_NONE);
}

static int setup(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    f->m = meta_new(1);
    create(f, "a", 4);
    create(f, "b", 4);
    create(f, "w", 8);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    streams_plan_clear(&f->plan);
    streams_topology_free(f->topology);
    meta_free(f->m);
    free(f);
    return 0;
}

static enum err take(struct fixture *f, const struct sketch *s)
{
    streams_plan_clear(&f->plan);
    streams_topology_free(f->topology);

    enum err e = streams_topology_new(&s->sent, &f->topology, &f->why);

    return e == ERR_NONE ? streams_plan_check(f->topology, &f->why) : e;
}

static enum streams_status plan(struct fixture *f, const char *text)
{
    struct sketch s;

    sketch_init(&s, text);
    assert_int_equal(take(f, &s), ERR_NONE);
    streams_plan_update(&f->plan, f->topology, f->m->image);
    return f->plan.status;
}

static int32_t planned(const struct fixture *f, const char *topic)
{
    return f->plan.partitions[streams_topology_find_topic(f->topology, str_from(topic))];
}

static void assert_refused(struct fixture *f, const struct sketch *s, const char *reason)
{
    assert_int_equal(take(f, s), ERR_STREAMS_INVALID_TOPOLOGY);
    assert_non_null(strstr(f->why.text, reason));
}

static void counts_flow_downstream_whatever_the_order_of_the_subtopologies(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(plan(f, "<s *d | <r >s *c | a w >r"), STREAMS_MISSING_INTERNAL_TOPICS);
    assert_string_equal(f->plan.detail.text,
                        "Internal topics are missing: c, d, r and 1 additional topics");
    assert_int_equal(planned(f, "d"), 8);
    assert_int_equal(f->plan.task_count, 24);
    assert_int_equal(plan(f, "w >r | <r2 >s *c | <s"), STREAMS_MISSING_INTERNAL_TOPICS);
    assert_int_equal(planned(f, "c"), 2);
    assert_int_equal(planned(f, "s"), 2);
}

static void a_join_gives_its_repartition_topic_the_count_of_its_source(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(plan(f, "w >r | a <r = *c"), STREAMS_MISSING_INTERNAL_TOPICS);
    assert_int_equal(planned(f, "r"), 4);
    assert_int_equal(planned(f, "c"), 4);
    create(f, "r", 4);
    create(f, "c", 4);
    streams_plan_update(&f->plan, f->topology, f->m->image);
    assert_int_equal(f->plan.status, STREAMS_READY);
    assert_int_equal(plan(f, "w >p | a >q | <p <q ="), STREAMS_MISSING_INTERNAL_TOPICS);
    assert_int_equal(planned(f, "q"), 8);
    assert_int_equal(plan(f, "w >p | a >q | <p <q3 ="), STREAMS_MISSING_INTERNAL_TOPICS);
    assert_int_equal(planned(f, "p"), 3);
}

static void wrong_counts_and_missing_sources_are_named(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(plan(f, "a x | y"), STREAMS_MISSING_SOURCE_TOPICS);
    assert_string_equal(f->plan.detail.text, "Source topics x, y are missing.");
    assert_int_equal(plan(f, "w a ="), STREAMS_INCORRECTLY_PARTITIONED_TOPICS);
    assert_non_null(strstr(f->plan.detail.text, "[{a=4, w=8}]"));
    assert_int_equal(plan(f, "w >r | a <r3 ="), STREAMS_INCORRECTLY_PARTITIONED_TOPICS);
    assert_non_null(strstr(f->plan.detail.text, "[3] of repartition topic [r]"));
    assert_int_equal(plan(f, "a *b"), STREAMS_READY);
    assert_int_equal(meta_do(f->m, create_partitions("a", 6)), ERR_NONE);
    streams_plan_update(&f->plan, f->topology, f->m->image);
    assert_int_equal(f->plan.status, STREAMS_INCORRECTLY_PARTITIONED_TOPICS);
    assert_non_null(strstr(f->plan.detail.text, "expected 6, found 4"));
}

/* Kafka takes the count of whichever writer it visits first. */
static void a_topic_with_two_writers_may_have_either_count(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(plan(f, "a >b | w >b | <b"), STREAMS_READY);
    assert_int_equal(plan(f, "a >r | w >r | <r"), STREAMS_MISSING_INTERNAL_TOPICS);
    assert_int_equal(planned(f, "r"), 8);
    assert_int_equal(plan(f, "w >b | <b"), STREAMS_INCORRECTLY_PARTITIONED_TOPICS);
}

static void a_source_topic_may_serve_as_a_changelog(void **state)
{
    assert_int_equal(plan(*state, "a w *a"), STREAMS_READY);
}

static void impossible_topologies_are_refused(void **state)
{
    struct fixture *f = *state;
    struct sketch s;

    sketch_init(&s, "a | *c");
    assert_refused(f, &s, "No source topics");
    sketch_init(&s, "a | a");
    assert_refused(f, &s, "reads topic a twice");
    sketch_init(&s, "a | <r");
    assert_refused(f, &s, "Failed to compute");
    sketch_init(&s, "<r >s | <s >r");
    assert_refused(f, &s, "Failed to compute");
    sketch_init(&s, "a b =");
    s.indexes[1] = 2;
    assert_refused(f, &s, "copartition group");
    sketch_init(&s, "a | b");
    s.subtopologies[1].subtopology_id = s.subtopologies[0].subtopology_id;
    assert_refused(f, &s, "Two subtopologies");
}

static void a_difference_is_found_but_order_is_none(void **state)
{
    struct fixture *f = *state;
    struct streams_topology *other;
    struct sketch s;

    assert_int_equal(plan(f, "a b = | w"), STREAMS_READY);
    sketch_init(&s, "w | a b =");
    s.subtopologies[0].subtopology_id = STR_LIT("1");
    s.subtopologies[1].subtopology_id = STR_LIT("0");
    s.indexes[0] = 1;
    s.indexes[1] = 0;
    assert_int_equal(streams_topology_new(&s.sent, &other, &f->why), ERR_NONE);
    assert_false(streams_topology_differs(f->topology, other, &f->why));
    streams_topology_free(other);
    sketch_init(&s, "a b | w");
    assert_int_equal(streams_topology_new(&s.sent, &other, &f->why), ERR_NONE);
    assert_true(streams_topology_differs(f->topology, other, &f->why));
    assert_string_equal(f->why.text, "subtopology 0 has other copartition groups");
    streams_topology_free(other);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(counts_flow_downstream_whatever_the_order_of_the_subtopologies),
        T(a_join_gives_its_repartition_topic_the_count_of_its_source),
        T(wrong_counts_and_missing_sources_are_named),
        T(a_topic_with_two_writers_may_have_either_count),
        T(a_source_topic_may_serve_as_a_changelog),
        T(impossible_topologies_are_refused),
        T(a_difference_is_found_but_order_is_none),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
