#include "tests/sim/recovery/disasters.h"

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/recovery/chores.h"
#include "tests/sim/recovery/last_copy.h"
#include "tests/sim/recovery/repairs.h"
#include "tests/sim/tier/tiered_rescue.h"

#define ALL_TOPICS       (~0u)
#define EXIT_CODE_CONFIG 2
/* A node is in time if it is ready this long before the partitions stop waiting for it. */
#define MARGIN_MS 1500

static unsigned draw_subset(struct rescue *r, unsigned nodes)
{
    return nodes & (unsigned)rescue_below(r, 2 << NODES_MAX);
}

static bool has_one_voter(const struct rescue *r)
{
    return __builtin_popcount(r->voters) == 1;
}

/* Draws at least one of the candidates, and leaves the quorum its majority. */
static unsigned draw_minority(struct rescue *r, unsigned candidates)
{
    unsigned first = 1u << rescue_draw_node(r, candidates);

    return first | draw_subset(r, candidates & ~r->voters);
}

/* ---- stopping and starting ---- */

static void stop_cleanly(struct rescue *r, int node)
{
    struct machine *m = rescue_machine(r, node);
    uint64_t since = sim_now(r->w.sim);

    sim_trace(r->w.sim, "rescue: node %d is stopped", node);
    while (machine_process(m) != NULL || machine_wants_restart(m)) {
        machine_stop(m);
        sites_wait(&r->w, since, "H48o", "node %d does not stop", node);
    }
    if (machine_stopped_cleanly(m))
        last_copy_on_synced(r, node);
}

static void crash(struct rescue *r, unsigned nodes)
{
    sim_trace(r->w.sim, "rescue: the nodes %#x crash", nodes);
    if (rescue_chance(r, 0.4))
        last_copy_cut_power(r, draw_subset(r, nodes));
    EACH_NODE (node, nodes)
        machine_crash(rescue_machine(r, node), CRASH_PROCESS);
}

/* One node misses the last records and metadata changes before the disaster. */
static int leave_one_behind(struct rescue *r)
{
    int node = rescue_draw_node(r, rescue_dispensable_nodes(r));

    stop_cleanly(r, node);
    chores_do_some(r, rescue_below(r, 4));
    return node;
}

/* "A lost voter returns" in docs/operate/recovery.md. */
static void retire_metadata_log(struct rescue *r, int node)
{
    struct machine *m = rescue_machine(r, node);
    uint64_t since = sim_now(r->w.sim);

    machine_start(m);
    while (machine_exit_code(m) != EXIT_CODE_CONFIG)
        sites_wait(&r->w, since, "Q38", "the lost voter %d is not refused", node);
    repairs_remove_metadata_log(r, node, false);
    r->returning &= ~(1u << node);
    rescue_count(r, "lost voter returned");
}

/* Starts those of the nodes that are down, in a random order. */
static void start_nodes(struct rescue *r, unsigned nodes)
{
    while (nodes != 0) {
        int node = rescue_draw_node(r, nodes);
        struct machine *m = rescue_machine(r, node);

        nodes &= ~(1u << node);
        if (machine_process(m) != NULL || machine_wants_restart(m))
            continue;
        if (rescue_has(r, RESCUE_LATE_NODES) && rescue_chance(r, 0.2)) {
            rescue_count(r, "node returned late");
            fiber_sleep(r->w.sim, SIM_MS(RECOVERY_WAIT_MS + 1000));
            if (!r->needs_image && rescue_chance(r, 0.5))
                chores_elect_uncleanly(r);
            if (!r->needs_image)
                chores_do_some(r, rescue_below(r, 4));
        }
        rescue_sleep_up_to(r, rescue_chance(r, 0.5) ? 2500 : 200);
        if ((r->returning & 1u << node) != 0)
            retire_metadata_log(r, node);
        machine_start(m);
    }
}

/* No partition has begun to wait for a replica before `since_ns`. */
static void start_the_rest(struct rescue *r, uint64_t since_ns)
{
    start_nodes(r, r->nodes);
    rescue_await_ready(r, r->nodes);
    if (excused(r->w.sim, EXCUSE_LATE_NODE,
                sim_now(r->w.sim) > since_ns + SIM_MS(RECOVERY_WAIT_MS - MARGIN_MS)))
        last_copy_promise(r, 0, 0);
}

/* ---- the loss of the quorum ---- */

/* Each voter loses its disk, or only its metadata log, or will return with both. */
static void lose_voters(struct rescue *r, unsigned voters)
{
    unsigned without_disk = draw_subset(r, voters);

    last_copy_lose_disks(r, without_disk);
    r->returning = draw_subset(r, voters & ~without_disk);
    EACH_NODE (node, voters & ~without_disk & ~r->returning)
        repairs_remove_metadata_log(r, node, true);
}

/* Brokers may start before the new voter, but former voters must not. Returns when it started. */
static uint64_t start_new_voter(struct rescue *r, int node)
{
    rescue_forget_image(r);
    start_nodes(r, draw_subset(r, draw_subset(r, r->nodes & ~r->voters)));

    uint64_t since = sim_now(r->w.sim);

    machine_start(rescue_machine(r, node));
    rescue_await_ready(r, 1u << node);
    return since;
}

static void crash_all_voters(struct rescue *r)
{
    if (rescue_dispensable_nodes(r) != 0 && rescue_chance(r, 0.4))
        (void)leave_one_behind(r);
    crash(r, r->voters | draw_subset(r, r->nodes));
}

static int choose_backup(struct rescue *r)
{
    unsigned running = rescue_running_nodes(r);

    if (running != 0 && rescue_chance(r, 0.25) &&
        chores_back_up(r, rescue_draw_node(r, running), true))
        return r->backup_count - 1;
    return rescue_chance(r, 0.4) ? r->backup_count - 1 : rescue_below(r, r->backup_count);
}

static void restore(struct rescue *r)
{
    int node = rescue_draw_node(r, r->voters);

    crash_all_voters(r);
    lose_voters(r, r->voters);

    int backup = choose_backup(r);

    r->returning &= ~(1u << node);
    repairs_restore(r, node, backup);
    last_copy_promise(r, r->nodes, ALL_TOPICS);

    uint64_t since = start_new_voter(r, node);

    if (rescue_has(r, RESCUE_INTERRUPTIONS) && rescue_chance(r, 0.4)) {
        start_nodes(r, draw_subset(r, r->nodes & ~r->voters));
        rescue_sleep_up_to(r, 3000);
        rescue_count(r, "new voter lost");
        last_copy_lose_disks(r, 1u << node);
        (void)excused(r->w.sim, EXCUSE_LATE_NODE, true);
        last_copy_promise(r, 0, 0);
        repairs_restore(r, node, rescue_chance(r, 0.6) ? backup : choose_backup(r));
        since = start_new_voter(r, node);
    }
    start_the_rest(r, since);
}

static void make_sole_voter(struct rescue *r)
{
    int node = rescue_draw_node(r, r->voters);
    unsigned lost = r->voters & ~(1u << node);

    crash_all_voters(r);
    lose_voters(r, lost);
    repairs_make_sole_voter(r, node);
    last_copy_promise(r, r->nodes & ~lost, ALL_TOPICS);
    start_the_rest(r, start_new_voter(r, node));
}

/* "A voter is damaged" in docs/operate/troubleshooting.md. Only a single node can adopt its logs.
 */
static void damage_only_voter(struct rescue *r)
{
    bool is_alone = r->nodes == r->voters, adopts = is_alone && rescue_chance(r, 0.8);

    crash_all_voters(r);
    /* Without its log, the node forms a new cluster. Only the adoption continues the old one.
     * It adopts no tiered topic's folder. */
    if (adopts && rescue_tiered(r) == NULL && rescue_chance(r, 0.3)) {
        repairs_remove_metadata_log(r, 1, true);
        r->backup_count = 0; /* they are of another cluster id */
    } else if (!repairs_damage_and_repair(r, 1)) {
        start_nodes(r, r->nodes);
        return;
    }
    if (adopts)
        rescue_count(r, "adoption");
    last_copy_promise(r, r->nodes, ALL_TOPICS);
    machine_set_adoption(rescue_machine(r, 1), adopts);
    start_the_rest(r, start_new_voter(r, 1));
    machine_set_adoption(rescue_machine(r, 1), false);
}

/* ---- disasters that spare the metadata ---- */

static void damage_one_of_the_voters(struct rescue *r)
{
    int node = rescue_draw_node(r, r->voters);

    crash(r, 1u << node);
    repairs_remove_metadata_log(r, node, true);
    start_nodes(r, r->nodes);
}

static void black_out(struct rescue *r)
{
    uint64_t since = sim_now(r->w.sim);
    unsigned stopped = 0, victims = r->nodes;

    rescue_count(r, "blackout");
    if (rescue_dispensable_nodes(r) != 0 && rescue_chance(r, 0.8)) {
        int node = rescue_draw_node(r, rescue_dispensable_nodes(r));

        stop_cleanly(r, node);
        rescue_sleep_up_to(r, 500);
        stopped = 1u << node;
        victims = rescue_chance(r, 0.5) ? r->nodes : rescue_dispensable_nodes(r);
    }
    last_copy_cut_power(r, victims & ~stopped);
    /* Below level 14, a topic that allows unclean elections waits only after a recovery. */
    last_copy_promise(r, stopped,
                      excused(r->w.sim, EXCUSE_LEVEL_13, rescue_has(r, RESCUE_LEVEL_13))
                          ? ~(1u << RISKY)
                          : ALL_TOPICS);
    if (rescue_chance(r, 0.7))
        start_nodes(r, r->nodes & ~stopped);
    start_the_rest(r, since);
}

/* A node that is behind is elected while others are away, and those truncate when they return. */
static void elect_stale_node(struct rescue *r)
{
    int stale = leave_one_behind(r);
    unsigned away = draw_minority(r, rescue_dispensable_nodes(r) & ~(1u << stale));

    rescue_sleep_up_to(r, 1500);
    if (rescue_chance(r, 0.5)) {
        EACH_NODE (node, away)
            stop_cleanly(r, node);
    }
    crash(r, away);
    machine_start(rescue_machine(r, stale));
    rescue_await_ready(r, 1u << stale);
    rescue_sleep_up_to(r, 3000);
    chores_elect_uncleanly(r);
    rescue_sleep_up_to(r, 2000);
    EACH_NODE (node, away) {
        machine_start(rescue_machine(r, node));
        if (rescue_has(r, RESCUE_INTERRUPTIONS)) {
            rescue_sleep_up_to(r, rescue_chance(r, 0.5) ? 300 : 1500);
            last_copy_cut_power(r, 1u << node);
        }
    }
    start_nodes(r, r->nodes);
}

static void lose_disks(struct rescue *r)
{
    rescue_count(r, "disks lost");
    last_copy_lose_disks(r, draw_minority(r, rescue_dispensable_nodes(r)));
    start_nodes(r, r->nodes);
}

/* ---- the choice ---- */

static enum rescue_kind draw_disaster(struct rescue *r)
{
    for (int i = 0; i < 100; i++) {
        /* The two extra numbers favour restores. */
        int drawn = rescue_below(r, RESCUE_DISASTER_COUNT + 2);
        enum rescue_kind kind =
            drawn < RESCUE_DISASTER_COUNT ? (enum rescue_kind)drawn : RESCUE_RESTORE;

        if (rescue_has(r, kind) && (kind < RESCUE_ELECTION || rescue_dispensable_nodes(r) != 0))
            return kind;
    }
    return RESCUE_BLACKOUT;
}

void disaster_strike(struct rescue *r)
{
    enum rescue_kind kind = draw_disaster(r);

    sim_trace(r->w.sim, "rescue: a disaster of the kind \"%s\"", rescue_kind_name(kind));
    if (kind == RESCUE_RESTORE)
        restore(r);
    else if (kind == RESCUE_SOLE_VOTER)
        make_sole_voter(r);
    else if (kind == RESCUE_DAMAGE && has_one_voter(r))
        damage_only_voter(r);
    else if (kind == RESCUE_DAMAGE)
        damage_one_of_the_voters(r);
    else if (kind == RESCUE_ELECTION)
        elect_stale_node(r);
    else if (kind == RESCUE_LOST_DISKS)
        lose_disks(r);
    else
        black_out(r);
}
