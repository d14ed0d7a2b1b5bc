/* tests/sim/links/site_faults.c -- the faults of a run with two sites.
 *
 * Each site has a fiber for the faults of its nodes, and a third fiber disturbs the network between
 * the sites. A fault that may lose records happens only if the plan allows that for the site, and
 * it then marks the site's topics.
 */
#include "tests/sim/links/mirror_watch.h"
#include "tests/sim/world/net.h"

struct nemesis {
    struct sites *w;
    int site;            /* NO_SITE: the network between the sites */
    uint64_t latency_ns; /* between the sites, in each direction */
};

static uint64_t below(const struct nemesis *n, uint64_t bound)
{
    return sim_below(n->w->sim, DICE_FAULTS, bound);
}

static bool has_fault(const struct nemesis *n, enum fault_kind kind)
{
    return (n->w->run->plan.faults & 1u << kind) != 0;
}

static void wait_up_to(const struct nemesis *n, uint64_t ms)
{
    fiber_sleep(n->w->sim, SIM_MS(1 + below(n, below(n, 2) == 0 ? ms : ms / 10)));
}

static struct machine *machine_at(const struct nemesis *n, int node)
{
    return site_machine(n->w, n->site, node);
}

/* ---- the nodes of one site ---- */

static bool may_lose(const struct nemesis *n)
{
    return sites_have(n->w, n->site == n->w->source ? WITH_SOURCE_LOSS : WITH_MIRROR_LOSS);
}

/* Whether the other nodes hold every committed record of one node. */
static bool can_spare_one(const struct nemesis *n)
{
    const struct sites *w = n->w;

    for (int node = 1; node <= site_node_count(w, n->site); node++)
        if (!machine_shows_metadata(machine_at(n, node)))
            return false;
    for (const struct site_topic *t = w->topics; t < w->topics + SITE_TOPICS; t++)
        for (int32_t i = 0; i < site_partition_count(w, n->site, t); i++)
            if (site_partition_image(w, n->site, t, i)->isr_count < 3 && !t->has_lost[n->site])
                return false;
    return site_node_count(w, n->site) == 3;
}

static void stop_cleanly(const struct nemesis *n, struct machine *m)
{
    uint64_t deadline = sim_now(n->w->sim) + SIM_S(60);

    machine_stop(m);
    while (machine_process(m) != NULL) {
        if (sim_now(n->w->sim) > deadline)
            sim_violation(n->w->sim, "H48o", "m%d does not stop within 60 s", machine_number(m));
        fiber_sleep(n->w->sim, SIM_MS(10));
    }
}

/* Takes `count` nodes down, from `node` on, and starts them again. */
static void restart(const struct nemesis *n, int node, int count, enum fault_kind kind)
{
    struct sites *w = n->w;
    int nodes = site_node_count(w, n->site);

    mirror_watch_look(w);
    if (kind == FAULT_POWER && !w->sites[n->site].is_durable && (count > 1 || !can_spare_one(n))) {
        if (!may_lose(n))
            kind = FAULT_KILL;
        for (int i = 0; i < SITE_TOPICS && may_lose(n); i++)
            w->topics[i].has_lost[n->site] = true;
    }
    sites_count(w, "%s at the %s", fault_name(kind), n->site == w->source ? "source" : "mirror");
    if (n->site != w->source && w->topics[EVENTS].state >= MIRROR_DRAINING)
        sites_count(w, "node down in state %d", w->topics[EVENTS].state);
    for (int i = 0; i < count; i++) {
        struct machine *m = machine_at(n, (node + i - 1) % nodes + 1);

        if (kind == FAULT_STOP)
            stop_cleanly(n, m);
        else
            machine_crash(m, kind == FAULT_POWER ? CRASH_POWER : CRASH_PROCESS);
    }
    wait_up_to(n, 4000);
    for (int i = 0; i < count; i++)
        machine_start(machine_at(n, (node + i - 1) % nodes + 1));
    wait_up_to(n, 2000);
}

/* The follower of RISKY falls out of the ISR, and then the leader dies. */
static void elect_uncleanly(const struct nemesis *n)
{
    struct sites *w = n->w;
    const struct partition_image *p = site_partition_image(w, n->site, &w->topics[RISKY], 0);

    if (p == NULL || p->isr_count != 2 || p->replica_count != 2 || p->leader < 0)
        return;

    struct machine *leader = machine_at(n, p->leader);
    int follower = machine_number(machine_at(n, p->replicas[p->replicas[0] == p->leader]));

    net_cut_port(sim_net(w->sim), machine_number(leader), follower, machine_port(leader));
    fiber_sleep(w->sim, SIM_MS(MIN(w->run->plan.lag_ms, 3000) + 2500));
    sites_count(w, "leader killed after its ISR shrank");
    mirror_watch_look(w);
    machine_crash(leader, CRASH_PROCESS);
    net_cut_port(sim_net(w->sim), machine_number(leader), follower, 0);
    fiber_sleep(w->sim, SIM_MS(1000 + below(n, 6000)));
    machine_start(leader);
}

static void isolate(const struct nemesis *n, int node, bool on)
{
    int a = machine_number(machine_at(n, node));

    for (int other = 1; other <= site_node_count(n->w, n->site); other++) {
        if (other == node)
            continue;
        net_cut(sim_net(n->w->sim), a, machine_number(machine_at(n, other)), on);
        net_cut(sim_net(n->w->sim), machine_number(machine_at(n, other)), a, on);
    }
}

static void hold(const struct nemesis *n, int node, enum fault_kind kind, bool on)
{
    struct machine *m = machine_at(n, node);
    struct disk_fault_options disk = {.kind = DISK_FAULT_NONE};

    if (kind == FAULT_NODE_CUT) {
        isolate(n, node, on);
    } else if (kind == FAULT_PAUSE) {
        process_pause(machine_process(m), on);
    } else {
        if (on)
            disk.kind = kind == FAULT_DISK_SLOW ? DISK_FAULT_SLOW : DISK_FAULT_STALL;
        disk.ns = SIM_MS(1 + below(n, 200));
        machine_set_disk_fault(m, &disk);
    }
}

/* A node that is away meanwhile needs a snapshot, with the table of links in it. */
static void keep_logs_short(const struct nemesis *n, bool on)
{
    for (int node = 1; node <= site_node_count(n->w, n->site); node++)
        machine_keep_log_short(machine_at(n, node), on);
}

static void strike_site(const struct nemesis *n)
{
    static const enum fault_kind kinds[] = {FAULT_KILL,    FAULT_STOP,      FAULT_POWER,
                                            FAULT_PAUSE,   FAULT_DISK_SLOW, FAULT_DISK_STALL,
                                            FAULT_NODE_CUT};
    int nodes = site_node_count(n->w, n->site), node = 1 + (int)below(n, (uint64_t)nodes);
    enum fault_kind kind = kinds[below(n, ARRAY_COUNT(kinds))];

    for (int i = 0; i < 20 && !has_fault(n, kind); i++)
        kind = kinds[below(n, ARRAY_COUNT(kinds))];
    if (n->site == n->w->source && may_lose(n) && below(n, 3) == 0) {
        if (nodes > 1)
            elect_uncleanly(n);
        else
            restart(n, node, 1, FAULT_POWER);
    } else if (has_fault(n, kind) && kind <= FAULT_POWER) {
        keep_logs_short(n, has_fault(n, FAULT_SNAPSHOTS) && below(n, 3) == 0);
        restart(n, node, has_fault(n, FAULT_TOGETHER) && below(n, 4) == 0 ? nodes : 1, kind);
        keep_logs_short(n, false);
    } else if (has_fault(n, kind)) {
        sites_count(n->w, "%s", fault_name(kind));
        hold(n, node, kind, true);
        wait_up_to(n, 6000);
        hold(n, node, kind, false);
    }
}

/* ---- between the sites ---- */

/* Each pair of nodes is cut, or else slowed by `extra_ns`, with the chance `share`. */
static void set_links(const struct nemesis *n, double share, bool cuts, uint64_t extra_ns)
{
    struct sites *w = n->w;
    struct net *net = sim_net(w->sim);

    for (int i = 1; i <= site_node_count(w, 0); i++) {
        for (int k = 1; k <= site_node_count(w, 1); k++) {
            int a = machine_number(site_machine(w, 0, i)),
                b = machine_number(site_machine(w, 1, k));
            bool is_hit = sim_chance(w->sim, DICE_FAULTS, share);

            net_cut(net, a, b, is_hit && cuts);
            net_cut(net, b, a, is_hit && cuts);
            net_slow(net, a, b, n->latency_ns + (is_hit ? extra_ns : 0));
            net_slow(net, b, a, n->latency_ns + (is_hit ? extra_ns : 0));
        }
    }
}

static void strike_network(const struct nemesis *n)
{
    struct sites *w = n->w;
    uint64_t kind = below(n, 6);

    if (kind == 0 && sites_have(w, WITH_OUTAGES)) {
        sites_count(w, "long outage");
        set_links(n, 1, true, 0);
        fiber_sleep(w->sim, SIM_MS(4000 + below(n, 20000)));
    } else if (kind <= 2 && (sites_have(w, WITH_OUTAGES) || has_fault(n, FAULT_CUT_SHORT))) {
        sites_count(w, "some nodes cut from the other site");
        set_links(n, 0.4, true, 0);
        wait_up_to(n, 8000);
    } else if (kind == 3 && has_fault(n, FAULT_LINK_SLOW)) {
        set_links(n, 0.5, false, SIM_MS(below(n, 400)));
        wait_up_to(n, 6000);
    } else if (kind == 4 && has_fault(n, FAULT_RESETS)) {
        for (int node = 1; node <= site_node_count(w, 0); node++)
            net_reset(sim_net(w->sim), machine_number(site_machine(w, 0, node)), -1);
    }
    set_links(n, 0, false, 0);
}

static void run_nemesis(void *arg)
{
    const struct nemesis *n = arg;
    struct sites *w = n->w;

    for (;;) {
        uint64_t gap = below(n, 6 * w->run->plan.fault_gap_ns);

        if (fiber_sleep_until(w->sim, sim_now(w->sim) + gap))
            fiber_sleep(w->sim, SIM_MS(below(n, 20)));
        if (sim_now(w->sim) >= w->faults_until_ns || sim_now(w->sim) < w->calm_until_ns)
            continue;
        w->faults_in_force++;
        if (n->site == NO_SITE)
            strike_network(n);
        else
            strike_site(n);
        w->faults_in_force--;
        w->disturbed_ns = w->hindered_ns = sim_now(w->sim);
    }
}

void site_faults_begin(struct sites *w)
{
    w->faults_until_ns = sim_now(w->sim) + 4 * w->run->plan.faults_ns;
    for (int site = NO_SITE; site < 2; site++) {
        struct nemesis *n = xcalloc(1, sizeof *n);
        struct fiber *f;

        *n = (struct nemesis){.w = w, .site = site};
        f = fiber_spawn(w->run->driver, "faults", run_nemesis, n);
        if (site != NO_SITE) {
            w->sites[site].nemesis = f;
            continue;
        }
        n->latency_ns = below(n, 2) == 0 ? 0 : SIM_MS(below(n, 50));
        set_links(n, 0, false, 0);
    }
}
