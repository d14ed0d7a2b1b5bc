/* tests/unit/broker/request_pool_test.c -- a reused request is like a new one, and few are kept. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "broker/network/request_pool.h"
#include "broker/network/worker.h"

#define BUDGET 1000

static struct request *take_and_use(struct worker *w)
{
    static const uint8_t zeroes[100];
    struct request *r = request_pool_take(w, BUDGET);
    uint8_t *bytes = arena_alloc(&r->arena, sizeof zeroes);

    assert_ptr_equal(r->worker, w);
    assert_false(r->is_from_follower);
    assert_null(r->response);
    assert_int_equal(r->out.bytes_total, 0);
    assert_memory_equal(bytes, zeroes, sizeof zeroes);
    assert_null(arena_alloc(&r->arena, BUDGET));

    r->is_from_follower = true;
    r->response = memset(bytes, 0xff, sizeof zeroes);
    r->arena.bytes_max = SIZE_MAX;
    ioqueue_push_copy(&r->out, bytes, sizeof zeroes);
    return r;
}

static void a_burst_leaves_few_spares_and_no_state(UNUSED void **state)
{
    struct request *burst[2 * REQUEST_POOL_SPARES_MAX];
    struct worker w = {0};

    list_init(&w.spare_requests);
    for (int round = 0; round < 2; round++) {
        for (size_t i = 0; i < ARRAY_COUNT(burst); i++)
            burst[i] = take_and_use(&w);
        assert_int_equal(w.spare_request_count, 0);
        for (size_t i = 0; i < ARRAY_COUNT(burst); i++) {
            ioqueue_consume(&burst[i]->out, burst[i]->out.bytes_total);
            arena_reset(&burst[i]->arena);
            request_pool_put(burst[i]);
        }
        assert_in_range(w.spare_request_count, 0, REQUEST_POOL_SPARES_MAX);
    }
    request_pool_free(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_burst_leaves_few_spares_and_no_state),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
