/* tests/sim/copies.c -- see copies.h. */
#include "tests/sim/copies.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft-meta/image/image.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/net.h"
#include "tests/sim/world/volume.h"

#define RESTORED_FIRST 50 /* the copy of node N runs on machine 50 + N */
#define TWIN_FIRST     60
#define ROUNDS         4
#define ROUND_NS       SIM_S(2)
#define TWIN_NS        SIM_S(30)

static void copy_file(const struct inode *from, struct inode *to)
{
    uint8_t page[VOLUME_PAGE];

    CHECK(inode_allocate(to, from->allocated));
    for (uint64_t at = 0; at < from->size && at / VOLUME_PAGE < from->page_count;
         at += sizeof page) {
        size_t size = (size_t)MIN(from->size - at, (uint64_t)sizeof page);

        inode_read(from, at, page, size);
        inode_write(to, at, page, size);
    }
    to->size = from->size;
    to->modified_unix_ms = from->modified_unix_ms;
}

static void copy_directory(const struct inode *from, struct inode *to)
{
    for (size_t i = 0; i < from->now_count; i++) {
        const struct entry *e = &from->now[i];
        struct inode *made = dir_find(to, e->name);

        if (made == NULL)
            made = dir_make(to, e->name, e->inode->is_dir);
        if (e->inode->is_dir)
            copy_directory(e->inode, made);
        else
            copy_file(e->inode, made);
    }
}

static struct volume *volume_of(const struct machine *m)
{
    return disk_volume(machine_disk(m));
}

struct machine *copies_copy(const struct machine *original, int number, int others_first)
{
    struct machine *copy = machine_clone(original, number, others_first);

    copy_directory(volume_of(original)->root, volume_of(copy)->root);
    volume_commit(volume_of(copy));
    volume_of(copy)->has_flipped_bit = volume_of(original)->has_flipped_bit;
    return copy;
}

static struct machine *copy_of(struct run *r, int node, int own_first, int others_first)
{
    return copies_copy(run_machine(r, node), own_first + node, others_first);
}

/* A backup is taken of a cluster at rest, where each node has noted the address of every voter. */
static bool has_noted_voters(const struct run *r, int node)
{
    const struct inode *note =
        volume_find(volume_of(run_machine(r, node)), "/data/fluxmq-raft.voters");
    bool all_may_vote =
        !run_has(r, EXTRA_OBSERVERS) || (r->plan.workloads & (1u << WORKLOAD_VOTERS)) != 0;
    char text[VOLUME_PAGE] = "";

    if (note != NULL)
        inode_read(note, 0, text, (size_t)MIN(note->size, (uint64_t)sizeof text - 1));
    for (int voter = 1; voter <= (all_may_vote ? r->node_count : 3); voter++) {
        char address[24];

        (void)snprintf(address, sizeof address, "@m%d:", voter);
        if (strstr(text, address) == NULL)
            return false;
    }
    return true;
}

/* ---- a restore on new addresses ---- */

struct restored {
    struct run *run;
    uint64_t until;
    struct machine *machines[NODES_MAX]; /* NULL: that node was not copied */
};

static void check_isolated(const struct restored *c)
{
    struct run *r = c->run;

    sim_checked(r->sim, "Q33");
    for (int copy = 1; copy <= r->node_count; copy++) {
        for (int node = 1; node <= r->node_count; node++) {
            if (net_has_dialed(sim_net(r->sim), RESTORED_FIRST + copy, node))
                sim_violation(r->sim, "Q33",
                              "the restored copy of node %d has dialed node %d of the original",
                              copy, node);
        }
    }
}

/* Each round starts the copies that are down, lets them run, and crashes about half of them. */
static void run_round(struct restored *c)
{
    struct sim *s = c->run->sim;

    for (int i = 0; i < NODES_MAX; i++) {
        if (c->machines[i] != NULL && machine_process(c->machines[i]) == NULL)
            machine_start(c->machines[i]);
    }
    fiber_sleep(s, sim_below(s, DICE_FAULTS, ROUND_NS));
    check_isolated(c);
    for (int i = 0; i < NODES_MAX; i++) {
        if (c->machines[i] != NULL && machine_is_ready(c->machines[i]))
            sim_count(s, "a restored copy serves");
        if (c->machines[i] != NULL && sim_chance(s, DICE_FAULTS, 0.5))
            machine_crash(c->machines[i], CRASH_PROCESS);
    }
}

static void restore(void *arg)
{
    struct restored *c = arg;
    struct run *r = c->run;
    struct sim *s = r->sim;
    double share = sim_chance(s, DICE_FAULTS, 0.5) ? 1 : 0.6;

    fiber_sleep(s, sim_below(s, DICE_FAULTS, c->until - sim_now(s) - ROUNDS * ROUND_NS));
    for (int node = 1; node <= r->node_count; node++) {
        if (has_noted_voters(r, node) && sim_chance(s, DICE_FAULTS, share))
            c->machines[node - 1] = copy_of(r, node, RESTORED_FIRST, RESTORED_FIRST);
    }
    sim_count(s, "a copy is restored beside the cluster");
    for (int round = 0; round < ROUNDS; round++)
        run_round(c);
    for (int i = 0; i < NODES_MAX; i++) {
        if (c->machines[i] != NULL)
            machine_crash(c->machines[i], CRASH_PROCESS);
    }
    free(c);
}

void copies_begin(struct run *r, uint64_t until)
{
    /* A flipped bit may damage the note by which a copy knows that it is one. */
    if (until <= sim_now(r->sim) + ROUNDS * ROUND_NS ||
        (r->plan.faults & (1u << FAULT_BIT_FLIP)) != 0)
        return;

    struct restored *c = xcalloc(1, sizeof *c);

    c->run = r;
    c->until = until;
    (void)fiber_spawn(r->driver, "restore", restore, c);
}

/* ---- a twin ---- */

void copies_try_twin(struct run *r)
{
    struct sim *s = r->sim;
    int node = 1 + (int)sim_below(s, DICE_FAULTS, (uint64_t)r->node_count);
    struct machine *original = run_machine(r, node);

    /* With other voters than the configured ones, the twin may reach none, or need none. */
    if ((r->plan.workloads & (1u << WORKLOAD_VOTERS)) != 0)
        return;
    fiber_sleep(s, SIM_S(2)); /* until every connection between the nodes has been dialed again */

    struct process *process = machine_process(original);
    struct machine *twin = copy_of(r, node, TWIN_FIRST, 0);
    uint64_t deadline = sim_now(s) + TWIN_NS;

    machine_start(twin);
    while (machine_process(twin) != NULL && !machine_is_ready(twin) && sim_now(s) < deadline)
        fiber_sleep(s, SIM_MS(50));
    sim_checked(s, "Q33");
    if (machine_is_ready(twin) || machine_process(original) != process)
        sim_violation(s, "Q33", "a twin of node %d has taken its place", node);
    if (machine_process(twin) != NULL)
        sim_violation(s, "Q33", "a twin of node %d still waits to take its place", node);
    if (strstr(machine_exit_reason(twin), "is a copy") != NULL)
        sim_count(s, "a twin of a node gives up");
}
