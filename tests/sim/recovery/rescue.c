#include "tests/sim/recovery/rescue.h"

#include "broker/context/features.h"
#include "tests/sim/queue/queue_audit.h"
#include "tests/sim/recovery/chores.h"
#include "tests/sim/recovery/disasters.h"
#include "tests/sim/recovery/known_epochs.h"
#include "tests/sim/recovery/last_copy.h"
#include "tests/sim/recovery/rescue_clients.h"
#include "tests/sim/recovery/surroundings.h"
#include "tests/sim/recovery/unique_ids.h"
#include "tests/sim/tier/tiered_rescue.h"

#define PARTNER_BASE 10
#define LOOK_NS      SIM_MS(30)
#define DAY_MS       INT64_C(86400000)
/* A recovery derives ids from the time since 2026, and the simulated clocks begin in June 2025. */
#define WALL_SKEW_MS (550 * DAY_MS)
#define TEXT_(x)     #x
#define TEXT(x)      TEXT_(x)

bool rescue_has(const struct rescue *r, enum rescue_kind k)
{
    return (r->w.run->plan.rescue_kinds & 1u << k) != 0;
}

void rescue_count(struct rescue *r, const char *what)
{
    char text[72];

    snprintf(text, sizeof text, "rescue: %s", what);
    sim_trace(r->w.sim, "%s", text);
    sim_count(r->w.sim, text);
}

struct machine *rescue_machine(const struct rescue *r, int node)
{
    return site_machine(&r->w, HOME, node);
}

unsigned rescue_running_nodes(const struct rescue *r)
{
    unsigned running = 0;

    EACH_NODE (node, r->nodes)
        running |= machine_process(rescue_machine(r, node)) != NULL ? 1u << node : 0;
    return running;
}

unsigned rescue_dispensable_nodes(const struct rescue *r)
{
    return __builtin_popcount(r->voters) == 1 ? r->nodes & ~r->voters : r->nodes;
}

void rescue_await_ready(struct rescue *r, unsigned nodes)
{
    uint64_t since = sim_now(r->w.sim);

    EACH_NODE (node, nodes) {
        const struct machine *m = rescue_machine(r, node);

        while (!machine_is_ready(m) || machine_process(m) == r->obsolete[node] || r->needs_image)
            sites_wait(&r->w, since, "rescue", "node %d is not ready with the current metadata",
                       node);
    }
}

bool rescue_chance(struct rescue *r, double p)
{
    return sim_chance(r->w.sim, DICE_FAULTS, p);
}

int rescue_below(struct rescue *r, int n)
{
    return (int)sim_below(r->w.sim, DICE_FAULTS, (uint64_t)n);
}

int rescue_draw_node(struct rescue *r, unsigned nodes)
{
    for (int skipped = rescue_below(r, __builtin_popcount(nodes)); skipped > 0; skipped--)
        nodes &= nodes - 1;
    return __builtin_ctz(nodes);
}

void rescue_sleep_up_to(struct rescue *r, int ms)
{
    fiber_sleep(r->w.sim, SIM_MS(rescue_below(r, ms + 1)));
}

/* ---- the watcher ---- */

void rescue_forget_image(struct rescue *r)
{
    EACH_NODE (node, r->nodes) {
        const struct machine *m = rescue_machine(r, node);

        r->obsolete[node] = machine_is_ready(m) ? machine_process(m) : NULL;
    }
    r->needs_image = true;
    if (rescue_tiered(r) != NULL)
        bucket_history_on_recovery(&rescue_tiered(r)->history);
}

static void take_image(struct rescue *r, int site, struct image *i)
{
    struct site *s = &r->w.sites[site];

    if (s->image != NULL && image_index(i) <= image_index(s->image) &&
        (site != HOME || !r->needs_image))
        return;
    if (s->image != NULL)
        image_unref(s->image);
    s->image = image_ref(i);
    for (struct site_topic *t = r->w.topics; t < r->w.topics + SITE_TOPICS; t++) {
        const struct topic_image *topic = image_topic(i, str_from(t->name));

        if (topic != NULL)
            t->id[site] = topic->id;
    }
    if (site == HOME) {
        r->needs_image = false;
        unique_ids_check_image(r->ids, i);
        known_epochs_check(r->epochs, i);
        if (rescue_tiered(r) != NULL)
            bucket_history_on_image(&rescue_tiered(r)->history, i);
    }
}

static void look_at(struct rescue *r, int site, int node)
{
    struct machine *m = site_machine(&r->w, site, node);

    if (site == HOME && (r->returning & 1u << node) != 0)
        return;
    if (machine_wants_restart(m)) {
        rescue_count(r, "broker restarted by itself");
        machine_start(m);
    }
    if (machine_exit_code(m) > 0)
        sim_violation(r->w.sim, "P10", "m%d ended by itself: %s", machine_number(m),
                      machine_exit_reason(m));

    struct image *i = machine_image(m);

    if (i == NULL)
        return;
    last_copy_on_ready(r, m);
    if (site == HOME)
        known_epochs_on_node(r->epochs, m, i);
    if (site != HOME || machine_process(m) != r->obsolete[node])
        take_image(r, site, i);
    image_unref(i);
}

static void watch(void *arg)
{
    struct rescue *r = arg;

    for (;; fiber_sleep(r->w.sim, LOOK_NS))
        for (int site = HOME; site <= PARTNER; site++)
            for (int node = 1; node <= site_node_count(&r->w, site); node++)
                look_at(r, site, node);
}

/* ---- the run ---- */

static void make_site(struct rescue *r, int site, int nodes, int voters)
{
    static const struct supported_feature level_13[] = {{"fluxmq.version", 1, 13}};
    struct sites *w = &r->w;
    struct run *run = &w->sites[site].run;
    const char *wait = "unclean.recovery.wait.ms=" TEXT(RECOVERY_WAIT_MS);
    const char *min_isr = rescue_chance(r, 0.6) ? "min.insync.replicas=2" : "min.insync.replicas=1";
    bool syncs = rescue_chance(r, 0.15);
    const char *flush =
        syncs ? "log.flush.interval.messages=1" : "log.flush.interval.messages=" UNSYNCED;
    const char *checkpoints = !syncs && rescue_chance(r, 0.5)
                                  ? "log.flush.offset.checkpoint.interval.ms=2000"
                                  : "log.flush.offset.checkpoint.interval.ms=60000";
    const char *expiry = (w->run->plan.extras & 1U << EXTRA_TIMERS) != 0
                             ? "offsets.retention.check.interval.ms=2000"
                             : "offsets.retention.check.interval.ms=600000";
    const char *const overrides[] = {
        wait,
        expiry,
        min_isr,
        flush,
        checkpoints,
        "log.retention.ms=-1",
        "log.cleaner.backoff.ms=1000",
        "log.cleaner.dedupe.buffer.size=1048576",
        "link.sync.interval.ms=1000",
        "broker.session.timeout.ms=2000",
        "broker.heartbeat.interval.ms=400",
        "replica.lag.time.max.ms=3000",
        "controller.quorum.auto.join.enable=true", /* the last one is only for voters */
    };

    *run = (struct run){
        .sim = w->sim, .plan = w->run->plan, .node_count = nodes, .disturbed_ns = UINT64_MAX};
    if (site == HOME)
        tiered_rescue_prepare(r);
    for (int node = 1; node <= nodes; node++) {
        /* A copy of the machine reads them later. */
        const char **settings =
            xcalloc(QUEUE_SETTINGS_MAX + TIERED_BROKER_SETTINGS_MAX + ARRAY_COUNT(overrides),
                    sizeof *settings);
        int count = queue_broker_settings(&w->run->plan, settings);
        struct machine_options o = {.number = site * PARTNER_BASE + node,
                                    .base = site * PARTNER_BASE,
                                    .voters = voters,
                                    .has_observers = nodes > voters,
                                    .workers = MIN(run->plan.workers, 2),
                                    .disk_bytes = INT64_C(2) << 30,
                                    .sync_ns_max = SIM_MS(5),
                                    .real_write_back = node % 2 == 1,
                                    .features = rescue_has(r, RESCUE_LEVEL_13) ? level_13 : NULL,
                                    .overrides = settings};

        o.override_count = count + tiered_equip(run->tiered, &o, settings + count);
        for (size_t i = 0; i < ARRAY_COUNT(overrides) - (voters == 1 || node > voters); i++)
            settings[o.override_count++] = overrides[i];
        run->machines[node - 1] = machine_new(w->sim, &o);
        machine_set_wall_skew_ms(run->machines[node - 1], w->wall_skew_ms);
        machine_start(run->machines[node - 1]);
        machine_upgrade(run->machines[node - 1]); /* the cluster keeps its first level */
    }
}

static void start_sites(struct rescue *r)
{
    int nodes = r->w.run->plan.nodes, voters = nodes > 1 && rescue_chance(r, 0.55) ? 3 : 1;

    r->nodes = (2u << nodes) - 2;
    r->voters = (2u << voters) - 2;
    r->needs_image = true;
    sim_trace(r->w.sim, "rescue: %d nodes and %d voters", nodes, voters);
    make_site(r, HOME, nodes, voters);
    make_site(r, PARTNER, rescue_has(r, RESCUE_LINK) ? 1 : 0, 1);
    (void)fiber_spawn(r->w.run->driver, "watcher", watch, r);
    rescue_await_ready(r, r->nodes);
    while (rescue_has(r, RESCUE_LINK) && r->w.sites[PARTNER].image == NULL)
        sites_wait(&r->w, 0, "H48o", "the second cluster does not start");
}

/* A disaster may repeat confirmed records. Afterwards the queue must work again. */
static void mark_disaster(struct rescue *r, bool begins)
{
    struct queue *q = r->w.run->queue;

    if (q == NULL)
        return;
    if (!begins)
        queue_await_confirmation(queue_next(q, NULL));
    q->is_in_disaster = begins;
}

static void run_phases(void *arg)
{
    struct rescue *r = arg;

    start_sites(r);
    r->admin = site_client_new(&r->w);
    tiered_rescue_begin(r);
    chores_set_up(r);
    rescue_clients_begin(r);
    if (r->w.run->plan.queue_kinds != 0 && !rescue_has(r, RESCUE_LEVEL_13))
        r->w.run->queue = queue_begin(&r->w, &r->needs_image);
    for (int i = 0; i < r->w.run->plan.disasters; i++) {
        if (rescue_has(r, RESCUE_RECREATE) && rescue_chance(r, 0.6))
            chores_recreate_topic(r);
        tiered_rescue_before_disaster(r);
        chores_do_some(r, 2 + rescue_below(r, 5));
        mark_disaster(r, true);
        disaster_strike(r);
        tiered_rescue_after_disaster(r);
        chores_settle(r);
        last_copy_audit(r);
        rescue_clients_await_steps(r);
        surroundings_fail(r);
        mark_disaster(r, false);
    }
    chores_reverse_link(r);
    rescue_clients_end(r);
    if (r->w.run->queue != NULL)
        queue_audit(r->w.run->queue);
    tiered_rescue_audit(r);
    last_copy_audit(r);
    sites_end(&r->w);
}

void rescue_run(struct run *run)
{
    struct rescue *r = xcalloc(1, sizeof *r);

    sites_init(&r->w, run);
    r->w.wall_skew_ms = WALL_SKEW_MS;
    r->w.delete_retention_ms = DAY_MS;
    /* Any log may lose its end, so last_copy.c judges the losses instead of history_read(). */
    for (struct site_topic *t = r->w.topics; t < r->w.topics + SITE_TOPICS; t++)
        t->has_lost[HOME] = t->has_lost[PARTNER] = true;
    r->copies = last_copy_new();
    r->epochs = known_epochs_new(run->sim);
    r->ids = unique_ids_new(run->sim, !rescue_has(r, RESCUE_LEVEL_13));
    sim_count(run->sim, RESCUE_RUN);
    sites_drive(&r->w, run_phases, r);
}
