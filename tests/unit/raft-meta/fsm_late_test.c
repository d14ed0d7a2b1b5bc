/* A broker registers without a stalled log directory, and adds it later (LD2 to LD4). */
#include "tests/support/c/meta_fixture.h"

#define SECOND 2 /* the second byte of the id of node 1's second directory */
#define THIRD  3

static const struct partition_image *now(const struct meta *m)
{
    return partition_of(m, "t", 0);
}

static struct uuid directory(uint8_t which)
{
    return (struct uuid){{1, which, 1}};
}

static MetaDirectoryLife *life_of(uint8_t which, uint8_t whole_life)
{
    MetaDirectoryLife *l = xmalloc(sizeof *l);

    meta_directory_life__init(l);
    l->directory = binary_id(1, which);
    l->whole = xmalloc(sizeof *l->whole);
    l->whole[0] = binary_id(1, (uint8_t)(100 + whole_life));
    l->n_whole = 1;
    return l;
}

static void name_directory(MetaCommand *c, uint8_t which, uint8_t whole_life)
{
    MetaRegisterBroker *r = c->register_broker;

    r->directories = xrealloc(r->directories, (r->n_directories + 1) * sizeof *r->directories);
    r->directories[r->n_directories++] = binary_id(1, which);
    r->lives = xrealloc(r->lives, (r->n_lives + 1) * sizeof(void *));
    r->lives[r->n_lives++] = life_of(which, whole_life);
}

static void join(struct meta *m, MetaCommand *registration)
{
    assert_int_equal(meta_do(m, registration), ERR_NONE);
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
}

static void join_late(struct meta *m, uint8_t life)
{
    MetaCommand *c = register_broker(1, life);

    c->register_broker->has_late_directories = true;
    join(m, c);
    meta_reload(m);
}

/* `life` is NULL for a directory that has failed. */
static enum err add(struct meta *m, MetaDirectoryLife *life, bool is_last)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_ADD_DIRECTORY);

    c->add_directory = xmalloc(sizeof *c->add_directory);
    meta_add_directory__init(c->add_directory);
    c->add_directory->node = 1;
    c->add_directory->broker_epoch = image_broker(m->image, 1)->epoch;
    c->add_directory->life = life;
    c->add_directory->is_last = is_last;
    return meta_do(m, c);
}

static enum err assign(struct meta *m, uint8_t which)
{
    struct uuid id = directory(which);

    return meta_do(m, assign_home(m, 1, &id));
}

/* In its second life, node 1 has three directories, and is the only ISR member of "t". Node 2 is
 * fenced and in the ELR. The image does not know the directory of node 1's replica. */
static int setup(void **state)
{
    struct meta *m = *state = meta_new(2);
    MetaCommand *c = register_broker(1, 2), *create = create_topic("t", -1, -1);

    name_directory(c, SECOND, 1);
    name_directory(c, THIRD, 1);
    join(m, c);
    add_manual(create, 0, 2, 1, 2);
    assert_int_equal(meta_do(m, create), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 2)), ERR_NONE);
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static void assert_waits(const struct meta *m)
{
    assert_int_equal(now(m)->leader, -1);
    assert_ids(now(m), elr, 1, 2);
}

static void assert_lost(const struct meta *m)
{
    assert_int_equal(now(m)->leader, -1);
    assert_ids(now(m), elr, 2);
}

static void assert_leads_cleanly(const struct meta *m)
{
    assert_int_equal(now(m)->leader, 1);
    assert_int_equal(image_unclean_elections(m->image), 0);
}

static void a_replica_waits_in_the_elr_across_restarts(void **state)
{
    struct meta *m = *state;

    assert_int_equal(assign(m, SECOND), ERR_NONE);
    join_late(m, 3);
    assert_waits(m);
    join_late(m, 4);
    assert_int_equal(add(m, life_of(THIRD, 2), false), ERR_NONE);
    assert_waits(m);
    assert_int_equal(add(m, life_of(SECOND, 2), true), ERR_NONE);
    assert_leads_cleanly(m);
    assert_int_equal(add(m, life_of(SECOND, 1), true), ERR_NONE); /* a repetition */
    assert_leads_cleanly(m);
    assert_int_equal(image_broker(m->image, 1)->directory_count, 3);
}

/* The directory has only what the present incarnation wrote, which is nothing. */
static void a_lost_page_cache_counts_at_the_arrival(void **state)
{
    struct meta *m = *state;

    assert_int_equal(assign(m, SECOND), ERR_NONE);
    join_late(m, 3);
    assert_int_equal(add(m, life_of(SECOND, 3), false), ERR_NONE);
    assert_lost(m);
}

static void a_later_registration_judges_the_directory_too(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = register_broker(1, 4);

    assert_int_equal(assign(m, SECOND), ERR_NONE);
    join_late(m, 3);
    name_directory(c, SECOND, 2);
    join(m, c);
    assert_leads_cleanly(m);
    assert_int_equal(image_broker(m->image, 1)->late_count, 0);
}

static void a_directory_that_never_arrives_is_lost(void **state)
{
    struct meta *m = *state;

    assert_int_equal(assign(m, SECOND), ERR_NONE);
    join_late(m, 3);
    assert_int_equal(add(m, NULL, false), ERR_NONE);
    assert_int_equal(assign(m, 1), ERR_KAFKA_STORAGE_ERROR); /* an outdated copy */
    assert_waits(m);
    assert_int_equal(add(m, life_of(THIRD, 2), true), ERR_NONE);
    assert_lost(m);
}

static void an_unplaced_replica_leads_once_it_is_found(void **state)
{
    struct meta *m = *state;

    join_late(m, 3);
    assert_waits(m);
    assert_int_equal(assign(m, 1), ERR_NONE);
    assert_leads_cleanly(m);
}

static void an_unplaced_replica_waits_for_all_directories(void **state)
{
    struct meta *m = *state;

    join_late(m, 3);
    assert_int_equal(add(m, life_of(SECOND, 2), false), ERR_NONE);
    assert_waits(m);
    assert_int_equal(add(m, life_of(THIRD, 2), true), ERR_NONE);
    assert_leads_cleanly(m);
    assert_true(uuid_is_zero(replica_directory(now(m), 1)));
}

static void an_unplaced_replica_gets_the_worst_verdict(void **state)
{
    struct meta *m = *state;

    join_late(m, 3);
    assert_int_equal(add(m, life_of(SECOND, 3), false), ERR_NONE);
    assert_int_equal(add(m, life_of(THIRD, 2), true), ERR_NONE);
    assert_lost(m);
}

static void the_directory_of_another_broker_is_refused(void **state)
{
    struct meta *m = *state;
    MetaDirectoryLife *l = life_of(1, 2);

    join_late(m, 3);
    l->directory.data[0] = 2;
    assert_int_equal(add(m, l, true), ERR_INVALID_REGISTRATION);
    assert_waits(m);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_replica_waits_in_the_elr_across_restarts),
        TEST(a_lost_page_cache_counts_at_the_arrival),
        TEST(a_later_registration_judges_the_directory_too),
        TEST(a_directory_that_never_arrives_is_lost),
        TEST(an_unplaced_replica_leads_once_it_is_found),
        TEST(an_unplaced_replica_waits_for_all_directories),
        TEST(an_unplaced_replica_gets_the_worst_verdict),
        TEST(the_directory_of_another_broker_is_refused),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
