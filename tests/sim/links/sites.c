#include "tests/sim/links/sites.h"

#include <stdarg.h>
#include <stdlib.h>

#include "tests/sim/links/mirror_checks.h"
#include "tests/sim/links/mirror_watch.h"
#include "tests/sim/links/site_client.h"
#include "tests/sim/world/raft_disk_sim.h"

#define SECOND_SITE_BASE 10
#define CLIENTS_MACHINE  99
#define OVERRIDES_MAX    24
#define RUN_NS           SIM_S(1200)
/* A wait that has lasted this long holds back new faults. */
#define CALM_AFTER_NS SIM_S(15)
/* Without faults, whatever must happen does so within this time. */
#define PATIENCE_NS SIM_S(60)

bool sites_have(const struct sites *w, enum link_kind k)
{
    return (w->run->plan.link_kinds & 1u << k) != 0;
}

void sites_count(struct sites *w, const char *format, ...)
{
    char what[72] = "link: ";
    va_list args;

    va_start(args, format);
    vsnprintf(what + 6, sizeof what - 6, format, args);
    va_end(args);
    sim_trace(w->sim, "%s", what);
    sim_count(w->sim, what);
}

struct machine *site_machine(const struct sites *w, int site, int node)
{
    return run_machine(&w->sites[site].run, node);
}

int site_node_count(const struct sites *w, int site)
{
    return w->sites[site].run.node_count;
}

const struct topic_image *site_topic_image(const struct sites *w, int site,
                                           const struct site_topic *t)
{
    return image_topic_by_id(w->sites[site].image, &t->id[site]);
}

int32_t site_partition_count(const struct sites *w, int site, const struct site_topic *t)
{
    const struct topic_image *i = site_topic_image(w, site, t);

    return i != NULL ? i->partition_count : 0;
}

const struct partition_image *site_partition_image(const struct sites *w, int site,
                                                   const struct site_topic *t, int32_t partition)
{
    const struct topic_image *i = site_topic_image(w, site, t);

    return i != NULL ? topic_partition(i, partition) : NULL;
}

bool site_committed(const struct sites *w, int site, const char *group, int32_t partition,
                    struct committed_offset *out)
{
    const struct group_image *g =
        group_table_find(image_groups(w->sites[site].image), str_from(group));
    struct topic_partition place = {w->topics[EVENTS].id[site], partition};

    return g != NULL && group_image_offset(g, &place, out);
}

void sites_wait(struct sites *w, uint64_t since_ns, const char *invariant, const char *format, ...)
{
    uint64_t now = sim_now(w->sim);

    if (now > since_ns + CALM_AFTER_NS)
        w->calm_until_ns = MAX(w->calm_until_ns, now + SIM_S(10));
    if (w->faults_in_force == 0 && now > MAX(since_ns, w->disturbed_ns) + PATIENCE_NS) {
        char text[400];
        va_list args;

        va_start(args, format);
        vsnprintf(text, sizeof text, format, args);
        va_end(args);
        sim_violation(w->sim, invariant, "after %d s without faults, %s",
                      (int)(PATIENCE_NS / SIM_S(1)), text);
    }
    fiber_sleep(w->sim, SIM_MS(200));
}

/* ---- the clusters ---- */

struct overrides {
    char text[OVERRIDES_MAX][80];
    const char *v[OVERRIDES_MAX];
    int count;
};

static void override(struct overrides *o, const char *key, int64_t value)
{
    CHECK(o->count < OVERRIDES_MAX);
    snprintf(o->text[o->count], sizeof o->text[0], "%s=%lld", key, (long long)value);
    o->v[o->count] = o->text[o->count];
    o->count++;
}

static int64_t either(struct sites *w, int64_t a, int64_t b)
{
    return sim_chance(w->sim, DICE_FAULTS, 0.5) ? a : b;
}

static struct overrides *draw_config(struct sites *w, int site)
{
    struct overrides *o = xcalloc(1, sizeof *o);
    const struct plan *p = &w->run->plan;

    override(o, "link.sync.interval.ms", w->sync_interval_ms);
    override(o, "link.connections", either(w, 1, 2));
    override(o, "link.fetch.max.bytes", either(w, 1024, 1 << 20));
    override(o, "log.retention.check.interval.ms", 500);
    override(o, "log.cleaner.backoff.ms", 500);
    override(o, "log.cleaner.dedupe.buffer.size", 1 << 20);
    override(o, "log.flush.offset.checkpoint.interval.ms", MAX(p->checkpoint_ms, 1000));
    if ((p->extras & 1u << EXTRA_TIMERS) != 0)
        override(o, "offsets.retention.check.interval.ms", 2000);
    if (site == 0)
        override(o, "log.retention.ms", EXPIRING_MS);
    if (!w->sites[site].is_durable)
        override(o, "log.flush.interval.messages", INT64_MAX);
    if (site_node_count(w, site) == 1)
        return o;
    override(o, "min.insync.replicas", 2);
    override(o, "broker.session.timeout.ms", MAX(p->session_ms, 1500));
    override(o, "broker.heartbeat.interval.ms", MAX(p->session_ms, 1500) / 6);
    override(o, "replica.lag.time.max.ms", MIN(p->lag_ms, 3000));
    override(o, "unclean.recovery.wait.ms", p->recovery_wait_ms);
    override(o, "leader.imbalance.check.interval.seconds", either(w, 4, 300));
    return o;
}

static void make_site(struct sites *w, int site, int nodes)
{
    struct site *s = &w->sites[site];
    struct ballots *ballots = ballots_new();
    int base = site * SECOND_SITE_BASE;

    /* The clients check no response times, because the other site may be disturbed. */
    s->run = (struct run){
        .sim = w->sim, .plan = w->run->plan, .node_count = nodes, .disturbed_ns = UINT64_MAX};
    s->is_durable = sim_chance(w->sim, DICE_FAULTS, nodes == 1 ? 0.5 : 0.2);

    struct overrides *o = draw_config(w, site);

    for (int node = 1; node <= nodes; node++) {
        s->run.machines[node - 1] = machine_new(w->sim, &(struct machine_options){
                                                            .number = base + node,
                                                            .base = base,
                                                            .voters = nodes,
                                                            .workers = w->run->plan.workers,
                                                            .disk_bytes = INT64_C(2) << 30,
                                                            .sync_ns_max = SIM_MS(5),
                                                            .real_write_back = node == 3,
                                                            .overrides = o->v,
                                                            .override_count = o->count,
                                                            .ballots = ballots,
                                                        });
        machine_start(s->run.machines[node - 1]);
    }
}

static void await_all(struct sites *w, bool (*is_done)(const struct machine *m), const char *what)
{
    uint64_t since = sim_now(w->sim);

    for (int site = 0; site < 2; site++)
        for (int node = 1; node <= site_node_count(w, site); node++)
            while (!is_done(site_machine(w, site, node)))
                sites_wait(w, since, "H48o", "node %d of site %d %s", node, site, what);
}

void sites_end(struct sites *w)
{
    uint64_t since = sim_now(w->sim);

    for (int site = 0; site < 2; site++) {
        for (int node = 1; node <= site_node_count(w, site); node++) {
            struct machine *m = site_machine(w, site, node);

            machine_stop(m);
            while (!machine_stopped_cleanly(m))
                sites_wait(w, since, "H48o", "node %d of site %d does not stop", node, site);
        }
    }
    w->run->stopping = true;
    sim_stop(w->sim);
}

/* ---- the phases ---- */

static void end_faults_and_clients(struct sites *w)
{
    uint64_t since = sim_now(w->sim);

    sim_trace(w->sim, "healing");
    w->faults_until_ns = 0;
    while (w->faults_in_force > 0)
        fiber_sleep(w->sim, SIM_MS(50));
    await_all(w, machine_is_ready, "is not ready");
    /* A healthy link must not stop a compacted mirror, also not after its short retention. */
    if (sites_have(w, WITH_KEYED) && sim_chance(w->sim, DICE_FAULTS, 0.2))
        fiber_sleep(w->sim, SIM_S(25));
    since = MAX(since, w->disturbed_ns);
    for (int i = 0; i < w->writer_count; i++)
        while (w->steps_ns[i] < since)
            sites_wait(w, since, "H48o", "writer %d completes no step on site %d", i, w->writing);
    w->is_ending = true;
    w->writing = NO_SITE;
    while (w->busy > 0)
        fiber_sleep(w->sim, SIM_MS(50));
}

static void run_phases(void *arg)
{
    struct sites *w = arg;
    int nodes = MIN(w->run->plan.nodes, SITE_NODES_MAX);

    make_site(w, 0, (int)either(w, nodes, either(w, 1, 3)));
    make_site(w, 1, nodes);
    await_all(w, machine_is_ready, "is not ready");
    mirror_watch_begin(w);

    struct site_client *a = site_client_new(w);

    site_operator_create_topics(a);
    site_workloads_begin(w);
    fiber_sleep(w->sim, SIM_MS(either(w, 10, 4000)));
    site_faults_begin(w);
    site_operator_run(a);
    end_faults_and_clients(w);
    sim_trace(w->sim, "last read");
    mirror_checks_at_end(a);
    sites_end(w);
}

static void make_topics(struct sites *w)
{
    static const char *const names[SITE_TOPICS] = {
        "events", "output", "orders", "keyed", "trimmed", "expiring", "risky", "again", "late"};

    for (int i = 0; i < SITE_TOPICS; i++) {
        struct site_topic *t = &w->topics[i];

        *t = (struct site_topic){.number = (enum site_topic_number)i, .name = names[i]};
        mirror_watch_begin_term(t);
    }
}

void sites_init(struct sites *w, struct run *r)
{
    *w = (struct sites){
        .run = r, .sim = r->sim, .term = 1, .record_count = 1, .transaction_count = 1};
    w->sync_interval_ms = either(w, either(w, 200, 5000), 1000);
    w->delete_retention_ms = either(w, either(w, 86400000, 12000), 8000);
    make_topics(w);
    net_set_least_window(net_new(r->sim), 8192);
    r->driver = process_new(r->sim, CLIENTS_MACHINE, "driver");
}

void sites_init_around(struct sites *w, struct run *r)
{
    *w = (struct sites){
        .run = r, .sim = r->sim, .term = 1, .record_count = 1, .transaction_count = 1};
    make_topics(w);
    w->sites[0].run = w->sites[1].run = *r;
    w->sites[0].run.disturbed_ns = UINT64_MAX; /* these clients check no response times */
}

void sites_drive(struct sites *w, void (*drive)(void *arg), void *arg)
{
    struct run *r = w->run;

    (void)fiber_spawn(r->driver, "driver", drive, arg);
    sim_run(r->sim, RUN_NS);
    if (!r->stopping)
        sim_violation(r->sim, "H48o", "the run is not over after %d virtual seconds",
                      (int)(RUN_NS / SIM_S(1)));
}

void sites_run(struct run *r)
{
    struct sites *w = xcalloc(1, sizeof *w);

    sites_init(w, r);
    sim_count(r->sim, SITES_RUN);
    sites_drive(w, run_phases, w);
}
