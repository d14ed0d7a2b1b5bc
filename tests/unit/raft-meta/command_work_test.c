/* The work of a command decides where an entry ends, and which thread applies it (Q4, Q21, Q55). */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/fsm/command_work.h"
#include "raft-meta/quorum/application.h"
#include "raft-meta/quorum/packing.h"

#define LARGE COMMAND_PARTITIONS_MAX

static int set_up(void **state)
{
    *state = meta_new(4);
    return 0;
}

static int tear_down(void **state)
{
    meta_free(*state);
    return 0;
}

static void set_level(struct meta *m, int16_t level)
{
    struct image *i = image_edit(m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), level);
    image_unref(m->image);
    m->image = i;
}

static int64_t work_of(const struct meta *m, MetaCommand *c)
{
    int64_t work = command_work(m->image, c);

    meta_command__free_unpacked(c, NULL);
    return work;
}

static MetaCommand *set_min_isr(enum config_resource type, const char *name)
{
    return set_config(type, name, "min.insync.replicas", META_SET_CONFIGS__OP__SET, "1");
}

static void a_small_command_is_long_if_it_may_visit_a_large_image(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, create_topic("t", 3, 3)), ERR_NONE);
    assert_true(work_of(m, fence(m, 1)) < TURN_WORK_MAX);
    assert_int_equal(meta_do(m, create_topic("large", LARGE, 3)), ERR_NONE);
    assert_true(work_of(m, fence(m, 1)) > TURN_WORK_MAX);
    assert_true(work_of(m, delete_topic("large")) > TURN_WORK_MAX);
    assert_true(work_of(m, set_min_isr(CONFIG_BROKER, "")) > TURN_WORK_MAX);
    assert_true(work_of(m, set_min_isr(CONFIG_TOPIC, "large")) > TURN_WORK_MAX);
    assert_true(work_of(m, set_min_isr(CONFIG_TOPIC, "t")) < TURN_WORK_MAX);
    assert_true(work_of(m, partition_change(m, 1, -1, 1, 1)) < TURN_WORK_MAX);
}

/* ---- entries ---- */

struct entry {
    uint8_t *bytes;
    size_t size;
    int count, answered, postponed;
};

static void count_answer(void *ctx, struct submission *s, enum err e, MetaOutcome *o)
{
    assert_int_equal(e, ERR_NONE);
    ((struct entry *)ctx)->answered++;
    meta_outcome__free_unpacked(o, NULL);
    submission_free(s);
}

static void count_postponed(void *ctx, struct submission *s)
{
    ((struct entry *)ctx)->postponed++;
    submission_free(s);
}

/* Packs the commands until one belongs to the next entry, and frees them all. */
static struct entry pack_all(struct meta *m, MetaCommand **commands)
{
    struct entry e = {.bytes = NULL};
    struct packing k;
    bool is_open = true;

    packing_init(&k, &(struct packing_options){.node_id = 1,
                                               .image = m->image,
                                               .controller = &m->controller,
                                               .room = ROOM_ENOUGH,
                                               .answer = count_answer,
                                               .validate_later = count_postponed,
                                               .ctx = &e});
    for (; *commands != NULL; commands++) {
        struct submission *s = submission_new(*commands, NULL, 1);

        is_open = is_open && packing_add(&k, s);
        if (!is_open)
            submission_free(s);
        meta_command__free_unpacked(*commands, NULL);
    }
    for (struct list_node *n; (n = list_pop_front(&k.packed)) != NULL;)
        submission_free(list_entry(n, struct submission, node));
    e.count = k.count;
    e.bytes = k.count > 0 ? packing_take(&k, &e.size) : NULL;
    packing_deinit(&k);
    return e;
}
#define pack(m, ...) pack_all((m), (MetaCommand *[]){__VA_ARGS__, NULL})

static int count_of(struct entry e)
{
    free(e.bytes);
    return e.count;
}

static void a_long_command_shares_no_entry(void **state)
{
    struct meta *m = *state;

    assert_int_equal(count_of(pack(m, create_topic("a", 1, 1), set_min_isr(CONFIG_BROKER, ""))), 2);
    assert_int_equal(meta_do(m, create_topic("large", LARGE, 4)), ERR_NONE);
    assert_int_equal(count_of(pack(m, create_topic("a", 1, 1), set_min_isr(CONFIG_BROKER, ""))), 1);
    assert_int_equal(count_of(pack(m, set_min_isr(CONFIG_BROKER, ""), create_topic("a", 1, 1))), 1);
    assert_int_equal(count_of(pack(m, create_topic("a", 1, 1), create_topic("b", 1, 1))), 2);
}

static void fences_share_an_entry_from_their_level(void **state)
{
    struct meta *m = *state;

    assert_int_equal(meta_do(m, create_topic("large", LARGE, 4)), ERR_NONE);
    set_level(m, JOINT_FENCES_LEVEL - 1);
    assert_int_equal(count_of(pack(m, fence(m, 2), fence(m, 3), fence(m, 4))), 1);
    set_level(m, JOINT_FENCES_LEVEL);
    assert_int_equal(count_of(pack(m, fence(m, 2), fence(m, 3), fence(m, 4), unfence(m, 2))), 3);
    assert_int_equal(count_of(pack(m, unfence(m, 2), fence(m, 3))), 1);
}

static void apply_entry(struct meta *m, struct entry e)
{
    struct application a;

    application_init(&a, m->image, ++m->index, (struct bytes){e.bytes, (int32_t)e.size}, 1);
    assert_true(application_run(&a, INT64_MAX));
    image_unref(m->image);
    m->image = image_ref(fsm_step_image(a.step));
    application_deinit(&a);
    free(e.bytes);
}

static void brokers_that_are_fenced_together_leave_their_isrs_at_once(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = create_topic("t", -1, -1);

    add_manual(c, 0, 3, 2, 3, 1);
    add_manual(c, 1, 3, 2, 3, 4);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    set_level(m, JOINT_FENCES_LEVEL);
    apply_entry(m, pack(m, fence(m, 2), fence(m, 3), fence(m, 4)));
    assert_int_equal(partition_of(m, "t", 0)->leader, 1);
    assert_int_equal(partition_of(m, "t", 0)->leader_epoch, 1); /* broker 3 has never led */
    assert_ids(partition_of(m, "t", 0), isr, 1);
    assert_ids(partition_of(m, "t", 0), elr, 2, 3);
    assert_int_equal(partition_of(m, "t", 1)->leader, -1);
    assert_ids(partition_of(m, "t", 1), elr, 2, 3, 4);
}

static void a_command_behind_a_fence_sees_the_new_leaders(void **state)
{
    struct meta *m = *state;
    MetaCommand *c = create_topic("t", -1, -1);

    add_manual(c, 0, 3, 2, 3, 1);
    assert_int_equal(meta_do(m, c), ERR_NONE);
    set_level(m, JOINT_FENCES_LEVEL);

    struct entry e = pack(m, fence(m, 1), partition_change(m, 2, -1, 1, 2));

    assert_int_equal(e.count, 2);
    apply_entry(m, e);
    assert_ids(partition_of(m, "t", 0), isr, 2, 3); /* the proposal had an old partition epoch */
}

static void a_long_validation_leaves_the_meta_thread(void **state)
{
    struct meta *m = *state;
    MetaCommand *small = create_topic("a", 1, 3), *large = create_topic("b", LARGE, 3);

    small->create_topics->validate_only = large->create_topics->validate_only = true;

    struct entry e = pack(m, small, large);

    assert_int_equal(e.answered, 1);
    assert_int_equal(e.postponed, 1);
    assert_int_equal(count_of(e), 0);
}

static void an_application_stops_before_a_long_command_and_goes_on_there(void **state)
{
    struct meta *m = *state;
    struct application whole, divided;

    assert_int_equal(meta_do(m, create_topic("t", 2000, 3)), ERR_NONE);

    struct entry e = pack(m, create_topic("a", 1, 1), fence(m, 2));
    struct bytes entry = {e.bytes, (int32_t)e.size};

    application_init(&whole, m->image, m->index + 1, entry, 1);
    assert_true(application_run(&whole, INT64_MAX));
    application_init(&divided, m->image, m->index + 1, entry, 1);
    assert_false(application_run(&divided, TURN_WORK_MAX));
    assert_int_equal(divided.command_count, 1);
    assert_true(application_run(&divided, INT64_MAX));
    assert_int_equal(divided.own_count, 2);
    assert_true(image_broker(divided.delta->after, 2)->fenced);
    assert_int_equal(snapshot_digest(divided.delta->after), snapshot_digest(whole.delta->after));
    application_deinit(&divided);
    application_deinit(&whole);
    free(e.bytes);
}

static void a_large_command_is_not_even_decoded_within_the_limit(void **state)
{
    struct meta *m = *state;
    struct entry e = pack(m, create_topic("t", LARGE, 4));
    struct application a;

    application_init(&a, m->image, m->index + 1, (struct bytes){e.bytes, (int32_t)e.size}, 1);
    assert_false(application_run(&a, TURN_WORK_MAX));
    assert_null(a.next);
    application_deinit(&a);
    free(e.bytes);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_small_command_is_long_if_it_may_visit_a_large_image),
        TEST(a_long_command_shares_no_entry),
        TEST(fences_share_an_entry_from_their_level),
        TEST(brokers_that_are_fenced_together_leave_their_isrs_at_once),
        TEST(a_command_behind_a_fence_sees_the_new_leaders),
        TEST(a_large_command_is_not_even_decoded_within_the_limit),
        TEST(a_long_validation_leaves_the_meta_thread),
        TEST(an_application_stops_before_a_long_command_and_goes_on_there),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
