/* The plans of decommission, rebalance and maintenance, over random and hand-made clusters. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/planner/factor.h"

#define NODES_MAX      64
#define PARTITIONS_MAX 10000
#define FACTOR_MAX     4
#define SEEDS          300
#define IDS(...)                                                                                   \
    ((struct int32_array){(int32_t[]){__VA_ARGS__},                                                \
                          (int32_t)(sizeof((int32_t[]){__VA_ARGS__}) / sizeof(int32_t))})

/* Node n has the index n - 1. Every replica is in sync unless a test changes `isr`. */
struct fixture {
    struct layout l;
    struct layout_node nodes[NODES_MAX];
    struct layout_topic topics[PARTITIONS_MAX];
    struct layout_partition partitions[PARTITIONS_MAX];
    int32_t ids[PARTITIONS_MAX][FACTOR_MAX];
    int32_t racks;
    uint64_t random;
    struct plan plan;
};

static int setup(void **state)
{
    *state = xcalloc(1, sizeof(struct fixture));
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    plan_deinit(&f->plan);
    free(f);
    return 0;
}

static int32_t draw(struct fixture *f, int32_t low, int32_t high)
{
    f->random = f->random * 6364136223846793005u + 1442695040888963407u;
    return low + (int32_t)((f->random >> 33) % (uint64_t)(high - low + 1));
}

static int32_t rack_of(const struct fixture *f, int32_t id)
{
    return f->racks > 0 ? id % f->racks : id;
}

static void make_nodes(struct fixture *f, int32_t count, int32_t racks)
{
    static const char names[] = "abcdefgh";

    plan_deinit(&f->plan);
    f->racks = racks;
    f->l = (struct layout){.nodes = f->nodes,
                           .topics = f->topics,
                           .partitions = f->partitions,
                           .node_count = count,
                           .topic_count = 1};
    f->topics[0] = (struct layout_topic){.name = STR_LIT("t"), .min_isr = 2};
    for (int32_t id = 1; id <= count; id++)
        f->nodes[id - 1] = (struct layout_node){
            .id = id,
            .rack = racks > 0 ? (struct str){&names[rack_of(f, id)], 1} : STR_NULL,
            .broker = true,
            .registered = true,
            .up = true};
}

static struct layout_partition *add(struct fixture *f, struct int32_array replicas)
{
    int32_t p = f->l.partition_count++;
    struct int32_array own = {f->ids[p], replicas.n};

    memcpy(own.v, replicas.v, (size_t)replicas.n * sizeof *own.v);
    f->partitions[p] = (struct layout_partition){.topic = f->l.topic_count - 1,
                                                 .index = p,
                                                 .leader = own.v[0],
                                                 .replicas = own,
                                                 .isr = own,
                                                 .bytes = 1000,
                                                 .copy_bytes = 1000};
    return &f->partitions[p];
}

/* On the nodes 1 to `used`, with no regard for racks. */
static void add_random(struct fixture *f, int32_t count, int32_t factor, int32_t used)
{
    for (int32_t p = 0; p < count; p++) {
        int32_t ids[FACTOR_MAX];
        struct int32_array replicas = {ids, 0};

        if (draw(f, 0, 19) == 0)
            f->topics[f->l.topic_count++] = f->topics[0];
        while (replicas.n < factor) {
            int32_t id = draw(f, 1, used);

            if (!layout_holds(replicas, id))
                ids[replicas.n++] = id;
        }
        (void)add(f, replicas);
    }
}

/* Carries the plan out, and checks what holds for every plan. */
static void apply(struct fixture *f)
{
    assert_false(plan_is_refused(&f->plan));
    for (int32_t i = 0; i < f->plan.step_count; i++) {
        const struct plan_step *s = &f->plan.steps[i];
        struct layout_partition *p = &f->partitions[s->partition->index];

        assert_int_equal(s->replicas.n, p->replicas.n);
        for (int32_t r = 0; r < s->replicas.n; r++) {
            assert_false(layout_holds((struct int32_array){s->replicas.v, r}, s->replicas.v[r]));
            p->replicas.v[r] = s->replicas.v[r];
        }
        if (s->elects || !layout_holds(p->replicas, p->leader))
            p->leader = p->replicas.v[0];
    }
    plan_deinit(&f->plan);
}

static int32_t count_on(const struct fixture *f, int32_t id, bool leaders)
{
    int32_t count = 0;

    for (int32_t p = 0; p < f->l.partition_count; p++)
        count +=
            leaders ? f->partitions[p].leader == id : layout_holds(f->partitions[p].replicas, id);
    return count;
}

/* Between the fullest and the emptiest node of a rack, or of all nodes if `rack` is -1. */
static int32_t gap(const struct fixture *f, int32_t rack, bool leaders)
{
    int32_t low = INT32_MAX, high = 0;

    for (int32_t id = 1; id <= f->l.node_count; id++) {
        if (rack >= 0 && rack_of(f, id) != rack)
            continue;

        int32_t count = count_on(f, id, leaders);

        low = MIN(low, count);
        high = MAX(high, count);
    }
    return high - low;
}

static int racks_of(const struct fixture *f, struct int32_array replicas)
{
    uint64_t seen = 0;

    for (int32_t r = 0; r < replicas.n; r++)
        seen |= (uint64_t)1 << rack_of(f, replicas.v[r]);
    return __builtin_popcountll(seen);
}

/* No balance can be reached with fewer copies than this. */
static int32_t fewest_copies(const struct fixture *f, int32_t total)
{
    int32_t share = total / f->l.node_count, lacking = 0, excess = 0;

    for (int32_t id = 1; id <= f->l.node_count; id++) {
        int32_t count = count_on(f, id, false);

        lacking += MAX(share - count, 0);
        excess += MAX(count - share - 1, 0);
    }
    return MAX(lacking, excess);
}

/* ---- rebalance ---- */

static void rebalance_is_even_and_copies_the_least(void **state)
{
    struct fixture *f = *state;

    for (int seed = 0; seed < SEEDS; seed++) {
        int32_t nodes = draw(f, 3, 12), factor = draw(f, 1, 3), count = draw(f, 60, 150);

        make_nodes(f, nodes, 0);
        add_random(f, count, factor, draw(f, 3, nodes));
        plan_rebalance(&f->plan, &f->l, false);
        assert_int_equal(f->plan.copies, fewest_copies(f, count * factor));
        assert_int_equal(f->plan.bytes, f->plan.copies * 1000);
        apply(f);
        assert_in_range(gap(f, -1, false), 0, 1);
        assert_in_range(gap(f, -1, true), 0, 1);
    }
}

static void rebalance_spreads_over_racks_and_then_rests(void **state)
{
    struct fixture *f = *state;

    for (int seed = 0; seed < SEEDS; seed++) {
        int32_t nodes = draw(f, 4, 12), racks = draw(f, 2, 4), factor = draw(f, 1, FACTOR_MAX);

        make_nodes(f, nodes, racks);
        add_random(f, draw(f, 1, 100), factor, draw(f, 4, nodes));
        plan_rebalance(&f->plan, &f->l, false);
        apply(f);
        for (int32_t p = 0; p < f->l.partition_count; p++)
            assert_int_equal(racks_of(f, f->partitions[p].replicas), MIN(racks, factor));
        for (int32_t rack = 0; rack < racks; rack++)
            assert_in_range(gap(f, rack, false), 0, 1);
        plan_rebalance(&f->plan, &f->l, false);
        assert_int_equal(f->plan.step_count, 0);
    }
}

static void a_new_node_gets_its_share_of_each_topic(void **state)
{
    struct fixture *f = *state;
    int32_t of_topic[3] = {0};

    make_nodes(f, 4, 0);
    for (f->l.topic_count = 1; f->l.topic_count <= 3; f->l.topic_count++)
        for (int p = 0; p < 12; p++)
            (void)add(f, IDS(1 + p % 3, 1 + (p + 1) % 3, 1 + (p + 2) % 3));
    f->l.topic_count = 3;
    plan_rebalance(&f->plan, &f->l, false);
    for (int32_t i = 0; i < f->plan.step_count; i++)
        of_topic[f->plan.steps[i].partition->topic] += plan_step_copies_to(&f->plan.steps[i], 4);
    for (int topic = 0; topic < 3; topic++)
        assert_int_equal(of_topic[topic], 9);
}

/* Nodes 1 and 3 share no partition, so node 2 must pass a leader on. */
static void leaders_even_out_through_other_nodes(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    (void)add(f, IDS(1, 2));
    (void)add(f, IDS(1, 2));
    (void)add(f, IDS(2, 3));
    plan_rebalance(&f->plan, &f->l, true);
    assert_int_equal(f->plan.moves, 0);
    apply(f);
    assert_int_equal(gap(f, -1, true), 0);
}

static void rebalance_waits_for_running_moves_and_needs_every_holder(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);

    struct layout_partition *p = add(f, IDS(1, 2));

    p->adding = IDS(2);
    p->removing = IDS(3);
    plan_rebalance(&f->plan, &f->l, false);
    assert_int_equal(f->plan.step_count, 1);
    assert_int_equal(f->plan.steps[0].action, PLAN_WAIT);
    assert_int_equal(f->plan.nodes[1].bytes_in, 1000);
    plan_deinit(&f->plan);
    f->nodes[1].up = false;
    plan_rebalance(&f->plan, &f->l, false);
    assert_int_equal(f->plan.findings[PLAN_NODE_DOWN].node, 2);
    assert_true(plan_is_refused(&f->plan));
}

static void ten_thousand_partitions_are_planned(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 30, 3);
    add_random(f, PARTITIONS_MAX, 3, 21);
    plan_rebalance(&f->plan, &f->l, false);
    apply(f);
    assert_int_equal(gap(f, -1, false), 0);
    assert_int_equal(gap(f, -1, true), 1);
}

/* ---- decommission ---- */

static void decommission_moves_only_that_nodes_replicas(void **state)
{
    struct fixture *f = *state;

    for (int seed = 0; seed < SEEDS; seed++) {
        int32_t racks = draw(f, 0, 3), nodes = draw(f, 6, 12), id = draw(f, 1, nodes);

        make_nodes(f, nodes, racks);
        add_random(f, draw(f, 1, 100), draw(f, 1, 3), nodes);
        plan_rebalance(&f->plan, &f->l, false);
        apply(f);
        plan_decommission(&f->plan, &f->l, IDS(id));
        assert_int_equal(f->plan.copies, count_on(f, id, false));
        assert_int_equal(f->plan.step_count, f->plan.copies);
        assert_int_equal(f->plan.findings[PLAN_FEWER_RACKS].count, 0);
        for (int32_t i = 0; i < f->plan.step_count; i++)
            assert_int_equal(racks_of(f, f->plan.steps[i].replicas),
                             racks_of(f, f->plan.steps[i].partition->replicas));
        apply(f);
        assert_int_equal(count_on(f, id, false), 0);
    }
}

static void the_time_is_that_of_the_busiest_node(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    for (int p = 0; p < 4; p++)
        (void)add(f, IDS(1));
    plan_decommission(&f->plan, &f->l, IDS(1));
    assert_int_equal(f->plan.seconds, -1);
    assert_int_equal(f->plan.nodes[1].bytes_in, 2000);
    plan_deinit(&f->plan);
    for (int n = 0; n < 3; n++)
        f->nodes[n].send_rate = f->nodes[n].fetch_rate = 100;
    plan_decommission(&f->plan, &f->l, IDS(1));
    assert_int_equal(f->plan.seconds, 40);
}

/* The problems of removing these nodes, as a set of bits. */
static unsigned problems_of_removing(struct fixture *f, struct int32_array nodes)
{
    unsigned found = 0;

    plan_decommission(&f->plan, &f->l, nodes);
    for (unsigned problem = 0; problem < PLAN_PROBLEMS; problem++)
        found |= (unsigned)(f->plan.findings[problem].count > 0) << problem;
    plan_deinit(&f->plan);
    return found;
}

static void decommission_refuses_what_cannot_finish(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 5, 0);

    struct layout_partition *p = add(f, IDS(1, 2, 3));

    assert_int_equal(problems_of_removing(f, IDS(3, 4, 5)), 1u << PLAN_TOO_FEW_NODES);
    f->nodes[1].up = false;
    assert_int_equal(problems_of_removing(f, IDS(2)), 0);
    assert_int_equal(problems_of_removing(f, IDS(3)), 1u << PLAN_REPLICA_DOWN);
    assert_int_equal(problems_of_removing(f, IDS(2, 3)), 0);
    f->nodes[3].space = f->nodes[4].space =
        (struct space_account){.capacity_bytes = 2000, .free_bytes = 999};
    assert_int_equal(problems_of_removing(f, IDS(2)), 1u << PLAN_NO_SPACE);
    p->bytes = p->copy_bytes = 0;
    p->leader = -1;
    assert_int_equal(problems_of_removing(f, IDS(2)), 1u << PLAN_NO_LEADER);
}

static void decommission_warns_of_a_lost_rack(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 4, 3);
    (void)add(f, IDS(1, 2, 3));
    assert_int_equal(problems_of_removing(f, IDS(1)), 0);
    assert_int_equal(problems_of_removing(f, IDS(2)), 1u << PLAN_FEWER_RACKS);
}

static void a_voter_leaves_only_a_working_quorum(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 4, 0);
    f->nodes[0].voter = true;
    assert_int_equal(problems_of_removing(f, IDS(1)), 1u << PLAN_LAST_VOTER);
    f->nodes[1].voter = f->nodes[2].voter = true;
    assert_int_equal(problems_of_removing(f, IDS(1)), 1u << PLAN_FRAGILE_QUORUM);
    f->nodes[1].up = false;
    assert_int_equal(problems_of_removing(f, IDS(1)), 1u << PLAN_NO_MAJORITY);
    assert_int_equal(problems_of_removing(f, IDS(4)), 0);
    f->nodes[3].voter = true;
    assert_int_equal(problems_of_removing(f, IDS(2)), 0);
}

/* ---- maintenance ---- */

static void maintenance_moves_leaders_away_and_back(void **state)
{
    struct fixture *f = *state;

    for (int seed = 0; seed < SEEDS; seed++) {
        int32_t nodes = draw(f, 3, 8), id = draw(f, 1, nodes);

        make_nodes(f, nodes, 0);
        add_random(f, draw(f, 60, 120), 3, nodes);
        plan_rebalance(&f->plan, &f->l, false);
        apply(f);
        plan_maintenance(&f->plan, &f->l, id);
        assert_int_equal(f->plan.moves, 0);
        assert_int_equal(f->plan.step_count, count_on(f, id, true));
        assert_int_equal(f->plan.nodes[id - 1].leaders_after, 0);
        apply(f);
        assert_int_equal(count_on(f, id, true), 0);
        plan_end_maintenance(&f->plan, &f->l, id);
        assert_int_equal(f->plan.moves, 0);
        apply(f);
        assert_in_range(count_on(f, id, true), f->l.partition_count / nodes,
                        f->l.partition_count / nodes + 1);
    }
}

static void maintenance_respects_the_isr_and_the_quorum(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    add(f, IDS(1, 2, 3))->isr = IDS(1, 3);
    (void)add(f, IDS(1));
    f->nodes[0].voter = f->nodes[1].voter = true;
    plan_maintenance(&f->plan, &f->l, 1);
    assert_int_equal(f->plan.findings[PLAN_UNDER_MIN_ISR].count, 1);
    assert_int_equal(f->plan.findings[PLAN_ONLY_REPLICA].count, 1);
    assert_int_equal(f->plan.findings[PLAN_NO_MAJORITY].count, 1);
    assert_int_equal(f->plan.step_count, 1);
    assert_memory_equal(f->plan.steps[0].replicas.v, IDS(3, 2, 1).v, 3 * sizeof(int32_t));
    plan_deinit(&f->plan);
    f->nodes[2].voter = true;
    plan_maintenance(&f->plan, &f->l, 2);
    assert_false(plan_is_refused(&f->plan));
}

static void a_node_in_maintenance_counts_as_stopped(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    (void)add(f, IDS(2, 1, 3));
    f->nodes[0].voter = f->nodes[1].voter = f->nodes[2].voter = f->nodes[0].maintenance = true;
    plan_maintenance(&f->plan, &f->l, 2);
    assert_int_equal(f->plan.findings[PLAN_NO_MAJORITY].count, 1);
    assert_int_equal(f->plan.findings[PLAN_UNDER_MIN_ISR].count, 1);
    assert_int_equal(f->plan.steps[0].replicas.v[0], 3);
    plan_deinit(&f->plan);
    plan_decommission(&f->plan, &f->l, IDS(3));
    assert_int_equal(f->plan.findings[PLAN_NO_MAJORITY].count, 1);
}

static void a_node_in_maintenance_gets_no_replicas_and_no_leaders(void **state)
{
    struct fixture *f = *state;

    for (int seed = 0; seed < SEEDS; seed++) {
        make_nodes(f, 6, 0);
        add_random(f, 60, 3, draw(f, 4, 6));
        f->nodes[draw(f, 1, 5)].maintenance = true;
        if (seed % 2 == 0)
            plan_rebalance(&f->plan, &f->l, false);
        else
            plan_drain(&f->plan, &f->l, IDS(1));
        assert_false(plan_is_refused(&f->plan));
        for (const struct plan_step *s = f->plan.steps; s < f->plan.steps + f->plan.step_count;
             s++) {
            assert_false(s->elects && f->nodes[s->replicas.v[0] - 1].maintenance);
            for (int32_t i = 0; i < s->replicas.n; i++)
                assert_false(f->nodes[s->replicas.v[i] - 1].maintenance &&
                             plan_step_copies_to(s, s->replicas.v[i]));
        }
        plan_deinit(&f->plan);
    }
}

static void a_drain_uses_a_demoted_node_only_if_it_must(void **state)
{
    struct fixture *f = *state;

    for (int32_t nodes = 4; nodes <= 5; nodes++) {
        make_nodes(f, nodes, 0);
        for (int p = 0; p < 4; p++)
            (void)add(f, IDS(1, 2, 3));
        f->nodes[3].demoted = true;
        plan_drain(&f->plan, &f->l, IDS(1));
        assert_false(plan_is_refused(&f->plan));
        assert_int_equal(f->plan.nodes[3].replicas_after, nodes == 4 ? 4 : 0);
    }
}

static void the_only_voter_can_be_drained(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    (void)add(f, IDS(1, 2));
    f->nodes[0].voter = true;
    plan_drain(&f->plan, &f->l, IDS(1));
    assert_false(plan_is_refused(&f->plan));
    assert_int_equal(f->plan.nodes[0].replicas_after, 0);
}

/* Sets the factor of the only topic, and checks that no replica is moved and no leader changes. */
static void set_factor(struct fixture *f, int32_t factor)
{
    assert_true(factor_plan(&f->plan, &f->l, 0, factor));
    assert_false(plan_is_refused(&f->plan));
    assert_int_equal(f->plan.step_count, f->l.partition_count);
    for (int32_t i = 0; i < f->plan.step_count; i++) {
        const struct plan_step *s = &f->plan.steps[i];
        struct layout_partition *p = &f->partitions[i];
        int32_t kept = 0;

        assert_int_equal(s->replicas.n, factor);
        assert_int_equal(s->replicas.v[0], p->replicas.v[0]);
        for (int32_t r = 0; r < p->replicas.n; r++)
            kept += layout_holds(s->replicas, p->replicas.v[r]);
        assert_int_equal(kept, MIN(factor, p->replicas.n));
        memcpy(p->replicas.v, s->replicas.v, (size_t)factor * sizeof *p->replicas.v);
        p->replicas.n = p->isr.n = factor;
        assert_int_equal(racks_of(f, p->replicas), MIN(factor, f->racks > 0 ? f->racks : factor));
    }
    plan_deinit(&f->plan);
}

static void a_new_replication_factor_keeps_racks_and_brokers_even(void **state)
{
    struct fixture *f = *state;

    for (int32_t racks = 0; racks <= 3; racks += racks == 0 ? 2 : 1) {
        make_nodes(f, 6, racks);
        for (int32_t p = 0; p < 60; p++)
            (void)add(f, IDS(1 + p % 6));
        set_factor(f, 4);
        assert_in_range(gap(f, -1, false), 0, 2);
        set_factor(f, 2);
        assert_in_range(gap(f, -1, false), 0, 2);
        set_factor(f, 3);
        assert_in_range(gap(f, -1, false), 0, 2);
    }
}

static void a_lower_factor_drops_the_replica_that_is_not_in_sync(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    add(f, IDS(1, 2, 3))->isr = IDS(2, 3);
    f->partitions[0].leader = 2;
    f->nodes[0].up = false;
    assert_true(factor_plan(&f->plan, &f->l, 0, 2));
    assert_false(plan_is_refused(&f->plan));
    assert_memory_equal(f->plan.steps[0].replicas.v, IDS(2, 3).v, 2 * sizeof(int32_t));
    assert_int_equal(f->plan.bytes, 0);
}

static void a_higher_factor_needs_running_brokers(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    (void)add(f, IDS(1));
    assert_false(factor_plan(&f->plan, &f->l, 0, 4));
    f->nodes[2].up = false;
    assert_false(factor_plan(&f->plan, &f->l, 0, 3));
    assert_true(factor_plan(&f->plan, &f->l, 0, 1));
    assert_int_equal(f->plan.step_count, 0);
}

static bool refuses_move(struct fixture *f, struct int32_array target)
{
    plan_deinit(&f->plan);
    plan_assign(&f->plan, &f->l, &target);
    return plan_is_refused(&f->plan);
}

static void a_lower_factor_loses_no_rack_that_it_could_keep(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    (void)add(f, IDS(1, 2, 3));
    assert_false(refuses_move(f, IDS(1, 2)));
    assert_int_equal(f->plan.findings[PLAN_FEWER_RACKS].count, 0);
}

static void a_move_does_not_rely_on_a_node_in_maintenance(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 5, 0);
    (void)add(f, IDS(1, 2, 3));
    f->nodes[2].maintenance = f->nodes[4].maintenance = true;
    assert_true(refuses_move(f, IDS(1, 2, 5)));
    assert_true(refuses_move(f, IDS(3, 1, 2)));
    assert_true(refuses_move(f, IDS(1, 3)));
    assert_false(refuses_move(f, IDS(1, 2)));
    assert_false(refuses_move(f, IDS(4, 2, 3)));
    f->topics[0].min_isr = 1;
    assert_true(refuses_move(f, IDS(3)));
    assert_false(refuses_move(f, IDS(1, 3)));
    /* After a forced maintenance, a move that makes nothing worse is allowed. */
    f->topics[0].min_isr = 3;
    assert_false(refuses_move(f, IDS(4, 2, 3)));
}

static void a_lower_factor_drops_the_replica_in_maintenance(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    (void)add(f, IDS(1, 2, 3));
    f->nodes[1].maintenance = true;
    assert_true(factor_plan(&f->plan, &f->l, 0, 2));
    assert_false(plan_is_refused(&f->plan));
    assert_memory_equal(f->plan.steps[0].replicas.v, IDS(1, 3).v, 2 * sizeof(int32_t));
    plan_deinit(&f->plan);

    /* If it has to stay, it does not become the preferred leader. */
    f->nodes[0].up = false;
    f->partitions[0].isr = IDS(2, 3);
    f->partitions[0].leader = 3;
    assert_true(factor_plan(&f->plan, &f->l, 0, 2));
    assert_false(plan_is_refused(&f->plan));
    assert_memory_equal(f->plan.steps[0].replicas.v, IDS(3, 2).v, 2 * sizeof(int32_t));
}

int main(void)
{
#define t(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        t(rebalance_is_even_and_copies_the_least),
        t(rebalance_spreads_over_racks_and_then_rests),
        t(a_new_node_gets_its_share_of_each_topic),
        t(leaders_even_out_through_other_nodes),
        t(rebalance_waits_for_running_moves_and_needs_every_holder),
        t(ten_thousand_partitions_are_planned),
        t(decommission_moves_only_that_nodes_replicas),
        t(a_new_replication_factor_keeps_racks_and_brokers_even),
        t(a_lower_factor_drops_the_replica_that_is_not_in_sync),
        t(a_higher_factor_needs_running_brokers),
        t(the_time_is_that_of_the_busiest_node),
        t(decommission_refuses_what_cannot_finish),
        t(decommission_warns_of_a_lost_rack),
        t(a_voter_leaves_only_a_working_quorum),
        t(maintenance_moves_leaders_away_and_back),
        t(maintenance_respects_the_isr_and_the_quorum),
        t(a_node_in_maintenance_counts_as_stopped),
        t(a_node_in_maintenance_gets_no_replicas_and_no_leaders),
        t(a_move_does_not_rely_on_a_node_in_maintenance),
        t(a_lower_factor_loses_no_rack_that_it_could_keep),
        t(a_lower_factor_drops_the_replica_in_maintenance),
        t(a_drain_uses_a_demoted_node_only_if_it_must),
        t(the_only_voter_can_be_drained),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
