/* When a Metadata response waits for an election. The test moves the clock. */
#include "tests/support/c/meta_fixture.h"

#include "broker/handlers/cluster/metadata_hold.h"
#include "broker/node.h"

#define MS 1000000ull

/* Node 2 leads topic "t", and node 3 leads topic "other". */
struct fixture {
    struct meta *m;
    struct node node;
    struct request r;
    struct metadata_request body;
    struct metadata_request_metadata_request_topic topic;
    struct metadata_response response;
    struct metadata_response_metadata_response_topic result;
    uint64_t now_ns, parked_until_ns;
    void (*resume)(struct request *r);
    bool sent;
};

static struct fixture *fixture_of(const struct request *r)
{
    return CONTAINER_OF((struct request *)(uintptr_t)r, struct fixture, r);
}

const struct image *request_image(const struct request *r)
{
    return fixture_of(r)->m->image;
}

uint64_t request_now_ns(const struct request *r)
{
    return fixture_of(r)->now_ns;
}

void request_park(struct request *r, uint64_t deadline_ns, void (*resume)(struct request *r))
{
    fixture_of(r)->parked_until_ns = deadline_ns;
    fixture_of(r)->resume = resume;
}

static void on_send(struct request *r)
{
    assert_false(fixture_of(r)->sent);
    fixture_of(r)->sent = true;
}

static void create_led_by(struct meta *m, const char *name, int32_t leader)
{
    MetaCommand *c = create_topic(name, -1, -1);

    add_manual(c, 0, 2, leader, 1);
    assert_int_equal(meta_do(m, c), ERR_NONE);
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    f->m = meta_new(4);
    create_led_by(f->m, "t", 2);
    create_led_by(f->m, "other", 3);
    f->now_ns = 1000 * MS;
    f->r = (struct request){.home = &f->node, .body = &f->body, .conn = (struct conn *)f};
    f->r.response = &f->response;
    f->response.topics.v = &f->result;
    arena_init(&f->r.arena, 1 << 20);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    arena_deinit(&f->r.arena);
    meta_free(f->m);
    free(f);
    return 0;
}

/* Starts a request for f->topic (count 1), no topic (0) or all topics (-1). */
static bool is_held(struct fixture *f, int32_t count)
{
    f->body.topics.v = &f->topic;
    f->body.topics.n = count;
    f->sent = false;
    metadata_hold(&f->r, count < 0, on_send);
    return !f->sent;
}

static bool is_held_for(struct fixture *f, const char *topic)
{
    f->topic.name = str_from(topic);
    return is_held(f, 1);
}

static bool is_still_held(struct fixture *f)
{
    assert_true(f->parked_until_ns > f->now_ns);
    f->now_ns = f->parked_until_ns;
    f->resume(&f->r);
    return !f->sent;
}

static void lose(struct fixture *f, int32_t node)
{
    lost_links_on_lost(&f->node.lost_links, node, f->now_ns);
}

static void only_a_response_that_names_the_lost_leader_waits(void **state)
{
    struct fixture *f = *state;

    assert_false(is_held_for(f, "t"));
    assert_false(is_held(f, -1));
    lose(f, 4); /* it leads nothing */
    assert_false(is_held(f, -1));
    lose(f, 2);
    assert_false(is_held_for(f, "other"));
    assert_false(is_held_for(f, "unknown"));
    assert_false(is_held(f, 0));
    f->result.error_code = ERR_TOPIC_AUTHORIZATION_FAILED;
    assert_false(is_held_for(f, "t"));
    f->result.error_code = 0;
    assert_true(is_held_for(f, "t"));
    assert_true(is_held(f, -1));
    f->topic.name = STR_NULL;
    f->topic.topic_id = image_topic(f->m->image, STR_LIT("t"))->id;
    assert_true(is_held(f, 1));
}

static void the_election_ends_the_wait(void **state)
{
    struct fixture *f = *state;

    lose(f, 2);
    assert_true(is_held_for(f, "t"));
    assert_true(is_still_held(f));
    assert_int_equal(meta_do(f->m, fence(f->m, 2)), ERR_NONE);
    assert_false(is_still_held(f));
    assert_false(is_held_for(f, "t"));
}

static void a_leader_that_responds_again_ends_the_wait(void **state)
{
    struct fixture *f = *state;

    lose(f, 2);
    assert_true(is_held_for(f, "t"));
    lost_links_on_heard(&f->node.lost_links, 2 + LOST_LINKS_SLOTS); /* another node, same slot */
    assert_true(is_still_held(f));
    lost_links_on_heard(&f->node.lost_links, 2);
    assert_false(is_still_held(f));
}

static void a_closed_connection_ends_the_wait(void **state)
{
    struct fixture *f = *state;

    lose(f, 2);
    assert_true(is_held_for(f, "t"));
    f->r.conn = NULL;
    assert_false(is_still_held(f));
}

static void the_wait_is_bounded_also_when_the_connection_is_lost_again_and_again(void **state)
{
    struct fixture *f = *state;
    uint64_t began_ns = f->now_ns;

    lose(f, 2);
    assert_true(is_held_for(f, "t"));
    while (is_still_held(f) && f->now_ns - began_ns <= LOST_LINK_NS)
        lose(f, 2);
    assert_int_equal(f->now_ns - began_ns, LOST_LINK_NS);
    f->now_ns += LOST_LINK_NS;
    assert_false(is_held_for(f, "t")); /* an old loss holds no new request */
}

static void a_response_that_is_too_large_to_search_waits(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(meta_do(f->m, fence(f->m, 4)), ERR_NONE);
    assert_int_equal(meta_do(f->m, create_topic("large", WORKER_TURN_ITEMS + 1, 1)), ERR_NONE);
    lose(f, 4);
    assert_false(is_held_for(f, "large")); /* node 4 is fenced already */
    assert_int_equal(meta_do(f->m, unfence(f->m, 4)), ERR_NONE);
    assert_true(is_held_for(f, "large"));
}

int main(void)
{
#define t(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        t(only_a_response_that_names_the_lost_leader_waits),
        t(the_election_ends_the_wait),
        t(a_leader_that_responds_again_ends_the_wait),
        t(a_closed_connection_ends_the_wait),
        t(the_wait_is_bounded_also_when_the_connection_is_lost_again_and_again),
        t(a_response_that_is_too_large_to_search_waits),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
