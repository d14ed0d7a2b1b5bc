/* tests/support/c/fetch_fixture.h -- handler_fixture.h with a connection that loads cold records.
 *
 * Include it once per test, after cmocka.h.
 */
#ifndef FLUXMQ_TESTS_FETCH_FIXTURE_H
#define FLUXMQ_TESTS_FETCH_FIXTURE_H

#include "broker/network/client_quota.h"
#include "broker/network/conn.h"
#include "replication/fetch_loads.h"
#include "storage/log/log_age.h"
#include "storage/log/log_read_turn.h"
#include "tests/support/c/handler_fixture.h"

static struct {
    struct fetch_loads *loads;
    uint64_t charged_ns;
} connection;

struct fetch_loads *conn_fetch_loads(struct conn *c)
{
    struct fixture *f = (struct fixture *)c;

    if (connection.loads == NULL)
        connection.loads =
            fetch_loads_new(&(struct fetch_loads_options){.loop = test_env_loop(&f->t),
                                                          .replicas = f->node.replicas,
                                                          .job_count = &f->worker.fetch_load_jobs});
    return connection.loads;
}

void client_quota_charge_time(struct request *r, uint64_t took_ns)
{
    (void)r;
    connection.charged_ns += took_ns;
}

/* The stand-in logs know no ages. */
void log_age_offer(struct log *l, int64_t fetch_offset, bool has_earlier, struct buffer *out)
{
    (void)l;
    (void)fetch_offset;
    (void)has_earlier;
    (void)out;
}

/* The stand-in logs have no backlog. */
void log_read_turn_await(struct log *l, int64_t offset, size_t bytes)
{
    (void)l;
    (void)offset;
    (void)bytes;
}

/* Lets the disk finish all loads. */
static void run_loads(struct fixture *f)
{
    while (test_env_run(&f->t) > 0)
        fixture_run(f);
}

static void close_connection(struct fixture *f)
{
    fetch_loads_close(connection.loads);
    connection.loads = NULL;
    connection.charged_ns = 0;
    run_loads(f);
    assert_int_equal(f->worker.fetch_load_jobs, 0);
}

static int fetch_teardown(void **state)
{
    close_connection(*state);
    return fixture_teardown(state);
}

#undef fixture_test
#define fixture_test(name) cmocka_unit_test_setup_teardown(name, fixture_setup, fetch_teardown)

#endif
