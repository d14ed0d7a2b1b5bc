/* Q48 in all small histories: after any loss of records, no group skips one.
 *
 * Each test allows some kinds of step, and tries them in every order. rewind_world.h has the steps,
 * and rewind_readers.h the consumers and the oracle. The search is breadth first, so it prints a
 * short history that fails. FLUXMQ_MODEL_DEPTH adds that many steps to each history.
 *
 * No test has both a twin and a restore. If a restore forgets a claim of a history with the same
 * epochs, nothing tells the two histories apart.
 */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "protocol/base/hmap.h"
#include "raft-meta/fsm/feature_levels.h"
#include "tests/support/c/rewind_readers.h"

/* The gate runs the whole depth in the release build, and looks for memory errors at less. */
#ifdef __has_feature
#if __has_feature(address_sanitizer)
#define MORE_STEPS (-1)
#endif
#endif
#ifndef MORE_STEPS
#define MORE_STEPS 0
#endif

struct scenario {
    int32_t replica_count;
    int depth; /* the steps of a history, apart from the reports */
    /* Of each kind in one history. For STEP_REPORT, it counts the leaders that fail to report. */
    uint8_t most[STEP_KINDS];
};

struct node {
    struct hmap_node in_layer;
    struct world world;
    struct readers readers;
    struct history history;
    uint8_t taken[STEP_KINDS];
};

struct search {
    const struct scenario *scenario;
    struct hmap layers[HISTORY_STEPS]; /* by the cost of the history */
    int depth;
    uint64_t worlds, taken[STEP_KINDS];
    struct verdict verdict;
};

static void node_free(struct node *n)
{
    world_deinit(&n->world);
    readers_deinit(&n->readers);
    free(n);
}

static struct node *node_after(struct search *s, const struct node *from, struct step step)
{
    struct node *n = xmalloc(sizeof *n);

    *n = *from;
    world_copy(&n->world, &from->world);
    readers_copy(&n->readers, &from->readers);
    assert_true(n->history.count < HISTORY_STEPS);
    n->history.steps[n->history.count++] = step;
    n->taken[step.kind] += step.kind != STEP_REPORT;
    s->taken[step.kind]++;
    readers_step(&n->readers, &n->world, step, &s->verdict);
    return n;
}

/* The hash has 64 bits, so two of a million worlds collide once in ten million searches. */
static void enqueue(struct search *s, struct node *n, int cost)
{
    uint64_t hash = hash_bytes(world_hash(&n->world), n->taken, sizeof n->taken);
    struct hmap_node *same = hmap_first_with_hash(&s->layers[cost], hash);

    if (same == NULL) {
        hmap_insert(&s->layers[cost], &n->in_layer, hash);
        return;
    }
    readers_merge(&CONTAINER_OF(same, struct node, in_layer)->readers, &n->readers);
    node_free(n);
}

/* A new leader either reports its log, or is still waiting at the next step. */
static void try_step(struct search *s, const struct node *from, struct step step, int cost)
{
    struct node *n = node_after(s, from, step);
    bool elects = step.kind == STEP_ELECT || step.kind == STEP_POWER || step.kind == STEP_CLAIM;

    if (world_awaits_report(&n->world) && elects) {
        readers_act(&n->readers, &n->world, &n->history, &s->verdict);
        enqueue(s, node_after(s, n, (struct step){.kind = STEP_REPORT}), cost + 1);
        if (n->taken[STEP_REPORT]++ < s->scenario->most[STEP_REPORT] && cost + 1 < s->depth)
            enqueue(s, n, cost + 1);
        else
            node_free(n);
    } else {
        enqueue(s, n, cost + 1);
    }
}

static void expand(struct search *s, struct node *n, int cost)
{
    s->worlds++;
    readers_act(&n->readers, &n->world, &n->history, &s->verdict);
    for (uint8_t kind = 0; kind < STEP_KINDS && cost < s->depth; kind++) {
        for (uint8_t argument = 0; argument < 1 << WORLD_NODES; argument++) {
            struct step step = {kind, argument};

            if (kind != STEP_REPORT && n->taken[kind] < s->scenario->most[kind] &&
                world_allows(&n->world, step))
                try_step(s, n, step, cost);
        }
    }
}

static void print_verdict(const struct verdict *v)
{
    static const char *const names[STEP_KINDS] = {
        "append", "append-alone", "shrink",  "rejoin", "elect",  "power", "forget",
        "report", "backup",       "restore", "add",    "upload", "twin",  "claim"};

    print_message("%s after:", v->text);
    for (const struct step *s = v->history.steps; s < v->history.steps + v->history.count; s++)
        print_message(s->argument > 0 ? " %s(%d)" : " %s", names[s->kind], s->argument);
    print_message("\n");
}

/* Returns whether a history has a violation. */
static bool finds_violation(const struct scenario *scenario, int16_t level)
{
    const char *more = getenv("FLUXMQ_MODEL_DEPTH");
    struct search s = {.scenario = scenario,
                       .depth = scenario->depth +
                                (more != NULL ? (int)strtol(more, NULL, 10) : MORE_STEPS)};
    struct node *first = xcalloc(1, sizeof *first);

    assert_in_range(s.depth, 1, HISTORY_STEPS - 1);
    for (int cost = 0; cost <= s.depth; cost++)
        hmap_init(&s.layers[cost], 0);
    world_init(&first->world, level, scenario->replica_count, scenario->most[STEP_ADD] > 0);
    enqueue(&s, first, 0);
    for (int cost = 0; cost <= s.depth; cost++) {
        for (struct hmap_node *at = hmap_begin(&s.layers[cost]), *next; at != NULL; at = next) {
            next = hmap_after(&s.layers[cost], at);
            hmap_remove(&s.layers[cost], at);
            if (s.verdict.text[0] == 0)
                expand(&s, CONTAINER_OF(at, struct node, in_layer), cost);
            node_free(CONTAINER_OF(at, struct node, in_layer));
        }
        hmap_deinit(&s.layers[cost]);
    }
    if (s.verdict.text[0] != 0) {
        print_verdict(&s.verdict);
        return true;
    }
    print_message("%ju worlds, %ju checks, %ju excused\n", (uintmax_t)s.worlds,
                  (uintmax_t)s.verdict.checks, (uintmax_t)s.verdict.excuses);
    for (int kind = 0; kind < STEP_KINDS; kind++)
        assert_true(scenario->most[kind] == 0 || s.taken[kind] > 0);
    assert_true(s.verdict.moves > 0);
    return false;
}

static void no_group_skips(void **state)
{
    assert_false(finds_violation(*state, CAUTIOUS_REWIND_LEVEL));
}

/* Level 20 must keep its results, so it keeps its skips too. That shows that the model sees them.
 */
static void level_20_has_skips(void **state)
{
    assert_true(finds_violation(*state, LOG_LOSS_LEVEL));
}

static struct scenario elections = {2,
                                    8,
                                    {[STEP_APPEND] = 3,
                                     [STEP_APPEND_ALONE] = 1,
                                     [STEP_SHRINK] = 1,
                                     [STEP_REJOIN] = 1,
                                     [STEP_ELECT] = 4,
                                     [STEP_REPORT] = 1}};
static struct scenario many_losses = {
    2, 9, {[STEP_APPEND] = 4, [STEP_SHRINK] = 1, [STEP_ELECT] = 5}};
static struct scenario power_failures = {2,
                                         6,
                                         {[STEP_APPEND] = 2,
                                          [STEP_APPEND_ALONE] = 1,
                                          [STEP_ELECT] = 2,
                                          [STEP_POWER] = 2,
                                          [STEP_FORGET] = 1,
                                          [STEP_REPORT] = 1}};
static struct scenario three_replicas = {3,
                                         6,
                                         {[STEP_APPEND] = 2,
                                          [STEP_APPEND_ALONE] = 1,
                                          [STEP_SHRINK] = 1,
                                          [STEP_ELECT] = 2,
                                          [STEP_POWER] = 1,
                                          [STEP_FORGET] = 1}};
static struct scenario one_replica = {
    1,
    7,
    {[STEP_APPEND] = 3, [STEP_ELECT] = 1, [STEP_POWER] = 4, [STEP_BACKUP] = 1, [STEP_RESTORE] = 1}};
static struct scenario restores = {2,
                                   8,
                                   {[STEP_APPEND] = 3,
                                    [STEP_APPEND_ALONE] = 1,
                                    [STEP_SHRINK] = 1,
                                    [STEP_ELECT] = 3,
                                    [STEP_BACKUP] = 1,
                                    [STEP_RESTORE] = 1,
                                    [STEP_REPORT] = 1}};
static struct scenario added_partitions = {2,
                                           10,
                                           {[STEP_APPEND] = 2,
                                            [STEP_ELECT] = 1,
                                            [STEP_ADD] = 3,
                                            [STEP_BACKUP] = 1,
                                            [STEP_RESTORE] = 2,
                                            [STEP_UPLOAD] = 1,
                                            [STEP_CLAIM] = 1}};
static struct scenario claims = {2,
                                 10,
                                 {[STEP_APPEND] = 2,
                                  [STEP_SHRINK] = 1,
                                  [STEP_ELECT] = 2,
                                  [STEP_BACKUP] = 1,
                                  [STEP_RESTORE] = 2,
                                  [STEP_UPLOAD] = 1,
                                  [STEP_CLAIM] = 1}};
static struct scenario twins = {2,
                                7,
                                {[STEP_APPEND] = 2,
                                 [STEP_SHRINK] = 1,
                                 [STEP_ELECT] = 3,
                                 [STEP_UPLOAD] = 1,
                                 [STEP_TWIN] = 1,
                                 [STEP_CLAIM] = 1,
                                 [STEP_REPORT] = 1}};

int main(void)
{
#define MODEL(scenario)                                                                            \
    {                                                                                              \
#scenario, no_group_skips, NULL, NULL, &(scenario)                                         \
    }
    const struct CMUnitTest tests[] = {
        MODEL(elections),
        MODEL(many_losses),
        MODEL(power_failures),
        MODEL(three_replicas),
        MODEL(one_replica),
        MODEL(restores),
        MODEL(added_partitions),
        MODEL(claims),
        MODEL(twins),
        cmocka_unit_test_prestate(level_20_has_skips, &elections),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
