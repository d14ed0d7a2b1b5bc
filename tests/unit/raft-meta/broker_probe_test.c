/* When the end of a broker's connection becomes evidence that its process is gone. The test moves
 * the clock and decides how each connect ends. */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/quorum/broker_probe.h"
#include "tests/support/c/test_env.h"

/* Node 1 votes. Node 2 does not, and has endpoints on ports 9092 and 9093. */
struct fixture {
    struct loop_ops ops;
    const struct loop_ops *real_ops;
    struct test_env t;
    struct loop *loop;
    struct meta *m;
    struct broker_probes *probes;
    struct connecting *pending;
    enum err result[2];
    int connects, gone;
    bool connected;
};

static struct fixture *fixture_of(const struct loop *loop)
{
    return CONTAINER_OF((struct loop_ops *)(uintptr_t)loop->ops, struct fixture, ops);
}

static void fake_connect(struct loop *loop, struct connecting *c)
{
    assert_null(fixture_of(loop)->pending);
    fixture_of(loop)->pending = c->attempt = c;
    fixture_of(loop)->connects++;
}

static void fake_cancel(struct loop *loop, struct connecting *c)
{
    fixture_of(loop)->pending = c->attempt = NULL;
}

static bool is_connected(void *ctx, int32_t node_id)
{
    (void)node_id;
    return ((struct fixture *)ctx)->connected;
}

static void on_gone(void *ctx, const struct peer_identity *who)
{
    assert_int_equal(who->node_id, 2);
    ((struct fixture *)ctx)->gone++;
}

static int setup(void **state)
{
    struct endpoint_image endpoints[] = {{STR_LIT("A"), STR_LIT("host"), 9092, 0},
                                         {STR_LIT("B"), STR_LIT("host"), 9093, 0}};
    struct fixture *f = xcalloc(1, sizeof *f);
    struct image *i;

    f->m = meta_new(2);
    assert_int_equal(meta_do(f->m, record_voters(1)), ERR_NONE);
    i = image_edit(f->m->image);
    for (int32_t node = 1; node <= 2; node++) {
        struct broker_image b = *image_broker(f->m->image, node);

        b.endpoints = endpoints;
        b.endpoint_count = 2;
        image_put_broker(i, &b);
    }
    image_unref(f->m->image);
    f->m->image = i;
    test_env_init(&f->t);
    f->loop = test_env_loop(&f->t);
    f->real_ops = f->loop->ops;
    f->ops = *f->real_ops;
    f->ops.connect = fake_connect;
    f->ops.connect_cancel = fake_cancel;
    f->loop->ops = &f->ops;
    f->result[0] = f->result[1] = ERR_REFUSED;
    f->probes = broker_probes_new(&(struct broker_probe_options){.env = &f->t.env,
                                                                 .loop = f->loop,
                                                                 .is_connected = is_connected,
                                                                 .on_gone = on_gone,
                                                                 .ctx = f});
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    broker_probes_free(f->probes);
    assert_null(f->pending);
    f->loop->ops = f->real_ops;
    test_env_deinit(&f->t);
    meta_free(f->m);
    free(f);
    return 0;
}

static void hang_up(struct fixture *f, int32_t node)
{
    struct peer_identity who = {.node_id = node,
                                .incarnation = image_broker(f->m->image, node)->incarnation};

    broker_probes_on_hangup(f->probes, f->m->image, &who);
}

static void run_rounds(struct fixture *f, int count)
{
    for (int k = 0; k < count; k++) {
        test_env_advance_ms(&f->t, BROKER_PROBE_PAUSE_NS / 1000000);
        while (f->pending != NULL) {
            struct connecting *c = f->pending;

            fake_cancel(f->loop, c);
            c->done(c, f->result[c->port - 9092], NULL);
        }
    }
}

static void two_refused_rounds_are_evidence(void **state)
{
    struct fixture *f = *state;

    hang_up(f, 2);
    hang_up(f, 2); /* replaces the first probe */
    run_rounds(f, 1);
    assert_int_equal(f->gone, 0);
    run_rounds(f, 5);
    assert_int_equal(f->gone, 1);
    assert_int_equal(f->connects, 4);
}

static void one_endpoint_that_does_not_refuse_prevents_evidence(void **state)
{
    struct fixture *f = *state;

    f->result[1] = ERR_TIMED_OUT;
    hang_up(f, 2);
    run_rounds(f, 3 * BROKER_PROBE_ROUNDS);
    assert_int_equal(f->gone, 0);
    assert_int_equal(f->connects, 2 * BROKER_PROBE_ROUNDS);
}

static void a_broker_that_connects_again_lives(void **state)
{
    struct fixture *f = *state;

    hang_up(f, 2);
    run_rounds(f, 1);
    f->connected = true;
    run_rounds(f, 5);
    assert_int_equal(f->gone, 0);
}

static void voters_and_unregistered_processes_are_not_probed(void **state)
{
    struct fixture *f = *state;

    hang_up(f, 1);
    broker_probes_on_hangup(f->probes, f->m->image, &(struct peer_identity){.node_id = 2});
    broker_probes_on_hangup(f->probes, f->m->image, &(struct peer_identity){.node_id = 9});
    run_rounds(f, 5);
    assert_int_equal(f->connects, 0);
}

static void a_stop_cancels_a_connect(void **state)
{
    struct fixture *f = *state;

    hang_up(f, 2);
    test_env_advance_ms(&f->t, BROKER_PROBE_PAUSE_NS / 1000000);
    assert_non_null(f->pending); /* teardown() checks that it is cancelled */
}

int main(void)
{
#define t(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        t(two_refused_rounds_are_evidence),
        t(one_endpoint_that_does_not_refuse_prevents_evidence),
        t(a_broker_that_connects_again_lives),
        t(voters_and_unregistered_processes_are_not_probed),
        t(a_stop_cancels_a_connect),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
