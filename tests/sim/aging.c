#include "tests/sim/aging.h"

#include <inttypes.h>

#include "tests/sim/faults.h"
#include "tests/sim/outage.h"

#define TOPIC        "aging"
#define MONTH_MS     (INT64_C(30) * 86400000)
#define RETENTION    "30000"
#define RETENTION_NS SIM_S(30)
#define EVENT_NS     SIM_S(15) /* the records' age at the move or the restart */
#define LATE_NS      SIM_S(10) /* less than that, so that a time that begins again shows */
#define POLL_NS      SIM_MS(200)

struct drill {
    struct client *client;
    struct run *run;
    int topic;
    int64_t start_offset;      /* before the write */
    uint64_t sent_ns, done_ns; /* of the write */
};

void aging_adapt_plan(struct plan *p)
{
    p->retention_check_ms = MIN(p->retention_check_ms, INT64_C(1000));
    p->checkpoint_ms = MIN(p->checkpoint_ms, INT64_C(5000));
}

static int64_t ask_offset(const struct drill *d, int64_t which)
{
    struct client_offset o;

    for (;; fiber_sleep(d->run->sim, POLL_NS)) {
        arena_reset(&d->client->arena);
        if (client_connect_leader(d->client, d->topic, 0, SIM_S(1)) &&
            client_ask_offset(d->client, d->topic, 0, -1, which, &o) && o.error_code == ERR_NONE)
            return o.offset;
        client_leader_moved(d->client, d->topic, 0, -1, -1);
    }
}

static void write_backfill(struct drill *d)
{
    struct sim *s = d->run->sim;

    d->start_offset = ask_offset(d, TIMESTAMP_EARLIEST);
    d->sent_ns = sim_now(s);
    d->client->backfill_ms = MONTH_MS;
    for (int i = 0; i < 3; i++)
        if (client_write_one(d->client, d->topic, 0, sim_now(s) + SIM_S(20)) != ERR_NONE)
            sim_violation(s, "AV1", TOPIC "-0 accepts no write");
    d->client->backfill_ms = 0;
    d->done_ns = sim_now(s);
}

static void expect_kept_until(const struct drill *d, uint64_t age_ns)
{
    struct sim *s = d->run->sim;

    while (sim_now(s) < d->sent_ns + age_ns) {
        int64_t start = ask_offset(d, TIMESTAMP_EARLIEST);

        sim_checked(s, "AG1");
        if (start > d->start_offset && sim_now(s) < d->sent_ns + RETENTION_NS)
            sim_violation(s, "AG1",
                          TOPIC "-0 has lost records %" PRIu64
                                " ms after they were sent; retention.ms is " RETENTION,
                          (sim_now(s) - d->sent_ns) / SIM_MS(1));
        fiber_sleep(s, POLL_NS);
    }
}

static void expect_expiry(const struct drill *d, const char *event)
{
    struct sim *s = d->run->sim;

    expect_kept_until(d, RETENTION_NS);

    int64_t end = ask_offset(d, TIMESTAMP_LATEST);
    uint64_t deadline_ns = MAX(d->done_ns + RETENTION_NS, sim_now(s)) + LATE_NS;

    sim_checked(s, "AG3");
    for (; ask_offset(d, TIMESTAMP_EARLIEST) < end; fiber_sleep(s, POLL_NS))
        if (sim_now(s) > deadline_ns)
            sim_violation(s, "AG3", "the retention time of " TOPIC "-0 has begun again at the %s",
                          event);
}

static int node_without_replica(const struct drill *d)
{
    struct image *image;
    int node = 1;

    while ((image = run_newest_image(d->run)) == NULL)
        fiber_sleep(d->run->sim, POLL_NS);

    const struct partition_image *p = topic_partition(image_topic(image, STR_LIT(TOPIC)), 0);

    while (node == p->replicas[0] || node == p->replicas[p->replica_count - 1])
        node++;
    image_unref(image);
    return node;
}

void aging_run(struct client *c)
{
    struct run *r = c->run;
    struct drill d = {.client = c, .run = r, .topic = workload_create_pair(c, TOPIC)};

    outage_await_recovery(r, sim_now(r->sim));
    faults_disturb(r->faults, true);
    oracle_setting_changing(r->oracle, d.topic, SETTING_RETENTION_MS, true);
    while (!client_set_config(c, d.topic, &(struct topic_setting){"retention.ms", RETENTION}))
        fiber_sleep(r->sim, POLL_NS);

    int node = node_without_replica(&d);

    write_backfill(&d);
    expect_kept_until(&d, EVENT_NS);
    while (!client_reassign(c, d.topic, 0, 1U << node))
        fiber_sleep(r->sim, POLL_NS);
    expect_expiry(&d, "move");

    write_backfill(&d);
    expect_kept_until(&d, EVENT_NS);

    struct outage o = outage_begin(r, node, client_chance(c, 0.5) ? FAULT_KILL : FAULT_STOP);

    outage_await_fence(&o);
    outage_end(&o);
    expect_expiry(&d, "restart");
    for (int i = 0; i <= r->node_count; i++) {
        client_turn_to(c, i);
        client_close(c);
    }
    faults_disturb(r->faults, false);
}
