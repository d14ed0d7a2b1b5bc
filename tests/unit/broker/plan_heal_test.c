/* The plans that weigh bytes and traffic, over random and hand-made clusters. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/planner/factor.h"
#include "broker/planner/loads.h"

#define NODES_MAX      40
#define PARTITIONS_MAX 600
#define FACTOR_MAX     3
#define NOISE_ROUNDS   200
#define SEEDS          40
#define MIB            ((int64_t)1 << 20)
#define GIB            ((int64_t)1 << 30)
#define IDS(...)                                                                                   \
    ((struct int32_array){(int32_t[]){__VA_ARGS__},                                                \
                          (int32_t)(sizeof((int32_t[]){__VA_ARGS__}) / sizeof(int32_t))})

/* A node's id is its index. Every replica is in sync unless a test changes `isr`. */
struct fixture {
    struct layout l;
    struct layout_node nodes[NODES_MAX];
    struct layout_topic topics[PARTITIONS_MAX];
    struct layout_partition partitions[PARTITIONS_MAX], means[PARTITIONS_MAX];
    int32_t ids[PARTITIONS_MAX][FACTOR_MAX];
    int64_t held[NODES_MAX], foreign[NODES_MAX], copied;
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
    f->random = f->random * 6364136223846793005U + 1442695040888963407U;
    return low + (int32_t)((f->random >> 33) % (uint64_t)(high - low + 1));
}

static void make_nodes(struct fixture *f, int32_t count, int32_t racks)
{
    uint64_t random = f->random;

    plan_deinit(&f->plan);
    memset(f, 0, sizeof *f);
    f->random = random;
    f->l = (struct layout){.nodes = f->nodes,
                           .topics = f->topics,
                           .partitions = f->partitions,
                           .node_count = count,
                           .topic_count = 1};
    for (int32_t n = 0; n < count; n++)
        f->nodes[n] =
            (struct layout_node){.id = n,
                                 .rack = racks > 0 ? (struct str){&"abcd"[n % racks], 1} : STR_NULL,
                                 .broker = true,
                                 .registered = true,
                                 .up = true,
                                 .space.capacity_bytes = 1000 * GIB};
}

static struct layout_partition *add(struct fixture *f, struct int32_array replicas, int64_t bytes)
{
    int32_t p = f->l.partition_count++;
    struct int32_array own = {f->ids[p], replicas.n};

    memcpy(own.v, replicas.v, (size_t)replicas.n * sizeof *own.v);
    f->partitions[p] = (struct layout_partition){.topic = f->l.topic_count - 1,
                                                 .index = p,
                                                 .leader = own.v[0],
                                                 .replicas = own,
                                                 .isr = own,
                                                 .bytes = bytes,
                                                 .copy_bytes = bytes};
    return &f->partitions[p];
}

/* Topics of very different sizes and rates, on the first `used` nodes. */
static void add_random(struct fixture *f, int32_t count, int32_t factor, int32_t used)
{
    int64_t bytes = GIB, rate = MIB;

    for (int32_t p = 0; p < count; p++) {
        int32_t ids[FACTOR_MAX] = {0};
        struct int32_array replicas = {ids, 0};

        if (p > 0 && draw(f, 0, 7) == 0) {
            f->l.topic_count++;
            bytes = draw(f, 0, 5) == 0 ? 0 : GIB >> draw(f, 0, 5);
            rate = bytes == 0 ? 0 : 4 * MIB >> draw(f, 0, 8);
        }
        while (replicas.n < factor) {
            int32_t id = draw(f, 0, used - 1);

            if (!layout_holds(replicas, id))
                ids[replicas.n++] = id;
        }
        add(f, replicas, bytes * draw(f, 50, 150) / 100)->write_rate = rate;
    }
}

/* What clients can still write. It is negative if the disk has filled. */
static int64_t room_of(const struct fixture *f, int32_t n)
{
    return f->nodes[n].space.capacity_bytes - f->held[n] - f->foreign[n];
}

/* Does what the brokers' reports would do. */
static void measure(struct fixture *f)
{
    for (int32_t n = 0; n < f->l.node_count; n++)
        f->held[n] = f->nodes[n].write_rate = 0;
    for (int32_t p = 0; p < f->l.partition_count; p++) {
        for (int32_t i = 0; i < f->partitions[p].replicas.n; i++) {
            f->held[f->ids[p][i]] += f->partitions[p].bytes;
            f->nodes[f->ids[p][i]].write_rate += f->partitions[p].write_rate;
        }
    }
    for (int32_t n = 0; n < f->l.node_count; n++)
        f->nodes[n].space.free_bytes = MAX(room_of(f, n) - f->nodes[n].space.last_copy_bytes -
                                               f->nodes[n].space.disposable_bytes,
                                           (int64_t)0);
    plan_deinit(&f->plan);
}

/* Other programs fill up to half of some disks. */
static void make_disks_tight(struct fixture *f)
{
    int64_t most = GIB;

    measure(f);
    for (int32_t n = 0; n < f->l.node_count; n++)
        most = MAX(most, f->held[n]);
    for (int32_t n = 0; n < f->l.node_count; n++) {
        f->nodes[n].space.capacity_bytes = most * draw(f, 100, 160) / 100;
        f->foreign[n] = draw(f, 0, 2) == 0 ? most * draw(f, 0, 50) / 100 : 0;
    }
}

static void check_step(const struct fixture *f, const struct plan_step *s)
{
    const struct layout_partition *p = s->partition;

    assert_true(s->action == PLAN_MOVE || s->action == PLAN_REORDER);
    assert_false(p->frozen || f->topics[p->topic].pinned || layout_is_moving(p));
    assert_int_equal(s->replicas.n, p->replicas.n);
    assert_true(p->leader >= 0);
    for (int32_t i = 0; i < s->replicas.n; i++) {
        const struct layout_node *n = &f->nodes[s->replicas.v[i]];

        assert_false(layout_holds((struct int32_array){s->replicas.v, i}, n->id));
        assert_false(layout_holds(p->lost, n->id) && !n->maintenance);
        if (!layout_holds(p->replicas, n->id))
            assert_true(n->up);
        else if (s->reason > MOVE_FOR_LOST_REPLICA)
            assert_true(n->up && layout_holds(p->isr, n->id));
        if (!layout_holds(p->replicas, n->id) || (i == 0 && n->id != p->replicas.v[0]))
            assert_false(n->maintenance || n->demoted || n->cordoned);
        if (f->nodes[p->replicas.v[i]].maintenance)
            assert_int_equal(n->id, p->replicas.v[i]);
    }
}

/* Plans, and checks PH1 to PH4. Returns the number of steps. */
static int32_t heal(struct fixture *f)
{
    measure(f);
    plan_heal(&f->plan, &f->l);
    for (int32_t i = 0; i < f->plan.step_count; i++)
        check_step(f, &f->plan.steps[i]);
    for (int32_t n = 0; n < f->l.node_count; n++)
        if (f->plan.nodes[n].bytes_in > 0)
            assert_true(room_of(f, n) - f->nodes[n].space.last_copy_bytes -
                            f->plan.nodes[n].bytes_in >=
                        MIN(GIB, f->nodes[n].space.capacity_bytes / 21));
    return f->plan.step_count;
}

static void run_steps(struct fixture *f, int32_t count)
{
    for (int32_t i = 0; i < MIN(count, f->plan.step_count); i++) {
        const struct plan_step *s = &f->plan.steps[i];
        struct layout_partition *p = &f->partitions[s->partition->index];

        for (int32_t r = 0; r < s->replicas.n; r++)
            f->copied += plan_step_copies_to(s, s->replicas.v[r]) ? p->bytes : 0;
        memcpy(p->replicas.v, s->replicas.v, (size_t)s->replicas.n * sizeof *p->replicas.v);
        p->leader = p->replicas.v[0];
        p->replicas.n = p->isr.n = s->replicas.n;
    }
    measure(f);
}

static void heal_until_done(struct fixture *f)
{
    for (int round = 0; heal(f) > 0; round++) {
        assert_in_range(round, 0, 2 * f->l.partition_count);
        run_steps(f, draw(f, 1, 10));
    }
}

static void rebalance(struct fixture *f)
{
    measure(f);
    plan_rebalance(&f->plan, &f->l, false);
    assert_false(plan_is_refused(&f->plan));
    run_steps(f, INT32_MAX);
}

/* How much less full the emptiest disk is than the fullest, in thousandths of the fullest. */
static int spread(const struct fixture *f)
{
    double low = 1, high = 0;

    for (int32_t n = 0; n < f->l.node_count; n++) {
        low = MIN(low, (double)f->held[n] / (double)f->nodes[n].space.capacity_bytes);
        high = MAX(high, (double)f->held[n] / (double)f->nodes[n].space.capacity_bytes);
    }
    return (int)(1000 * (1 - low / high));
}

/* What the nodes hold above their shares. */
static int64_t bytes_that_must_move(struct fixture *f)
{
    double held = 0, capacity = 0, excess = 0;

    measure(f);
    for (int32_t n = 0; n < f->l.node_count; n++) {
        held += (double)f->held[n];
        capacity += (double)f->nodes[n].space.capacity_bytes;
    }
    for (int32_t n = 0; n < f->l.node_count; n++)
        excess += MAX(
            (double)f->held[n] - held / capacity * (double)f->nodes[n].space.capacity_bytes, 0.0);
    return (int64_t)excess;
}

/* ---- properties ---- */

static void disks_end_even_with_few_bytes_moved(void **state)
{
    struct fixture *f = *state;

    for (int seed = 0; seed < 2 * SEEDS; seed++) {
        int32_t nodes = draw(f, 6, 10), factor = draw(f, 1, 3);

        make_nodes(f, nodes, 0);
        for (int32_t n = 0; n < nodes && seed % 4 < 2; n++)
            f->nodes[n].space.capacity_bytes *= draw(f, 1, 2);
        add_random(f, 60 * nodes / factor, factor, draw(f, nodes - 2, nodes));

        int64_t least = bytes_that_must_move(f);

        if (seed % 2 == 0)
            heal_until_done(f);
        else
            rebalance(f);
        assert_in_range(spread(f), 0, 100);
        assert_in_range(100 * f->copied / least, 0, 130);
    }
}

static void the_controller_does_not_undo_the_command(void **state)
{
    struct fixture *f = *state;

    for (int seed = 0; seed < SEEDS; seed++) {
        int32_t nodes = draw(f, 3, seed % 8 == 0 ? NODES_MAX : 9);

        make_nodes(f, nodes, draw(f, 0, 4));
        add_random(f, draw(f, 1, 150), draw(f, 1, 3), draw(f, 3, nodes));
        if (seed % 2 == 0)
            heal_until_done(f);
        rebalance(f);
        assert_int_equal(heal(f), 0);
    }
}

/* Each log rises and falls by a fifth with a period of its own, and each rate varies by 30 %. */
static void pass_time(struct fixture *f, int round)
{
    for (int32_t i = 0; i < f->l.partition_count; i++) {
        struct layout_partition *p = &f->partitions[i];
        int period = 7 + i % 23;

        p->swing_bytes = f->means[i].bytes / 5;
        p->copy_bytes = p->bytes =
            f->means[i].bytes - p->swing_bytes * (period - (round + i) % period) / period;
        p->write_rate = f->means[i].write_rate * draw(f, 70, 130) / 100;
    }
}

/* The noise repeats after NOISE_ROUNDS. So a cluster that rests for that long rests for ever. */
static void a_steady_cluster_comes_to_rest(void **state)
{
    struct fixture *f = *state;

    for (int seed = 0; seed < SEEDS; seed++) {
        int32_t nodes = draw(f, 3, 7);

        make_nodes(f, nodes, draw(f, 0, 3));
        add_random(f, draw(f, 5, 80), draw(f, 1, 3), draw(f, 3, nodes));
        if (seed % 2 == 0)
            make_disks_tight(f);
        memcpy(f->means, f->partitions, sizeof f->means);

        uint64_t noise = f->random;

        for (int round = 0, rested = 0; rested < NOISE_ROUNDS; round++) {
            assert_in_range(round, 0, 10 * NOISE_ROUNDS);
            if (round % NOISE_ROUNDS == 0)
                f->random = noise;
            pass_time(f, round % NOISE_ROUNDS);
            rested = heal(f) > 0 ? 0 : rested + 1;
            run_steps(f, 4);
        }
    }
}

static void noise_does_not_keep_disks_apart(void **state)
{
    struct fixture *f = *state;

    for (int seed = 0; seed < SEEDS / 2; seed++) {
        make_nodes(f, 6, 0);
        add_random(f, 200, 3, draw(f, 4, 5));
        memcpy(f->means, f->partitions, sizeof f->means);

        int64_t least = bytes_that_must_move(f) * 9 / 10; /* a log's mean is 9/10 of its peak */

        for (int round = 0; round < NOISE_ROUNDS; round++) {
            pass_time(f, round);
            (void)heal(f);
            run_steps(f, 4);
        }
        assert_in_range(spread(f), 0, 100);
        assert_in_range(100 * f->copied / least, 0, 130);
    }
}

static void break_things(struct fixture *f)
{
    for (int32_t n = 0; n < f->l.node_count; n++) {
        int32_t fate = draw(f, 0, 19);

        f->nodes[n].gone = fate < 2;
        f->nodes[n].up = fate > 2;
        f->nodes[n].maintenance = draw(f, 0, 19) == 0;
        f->nodes[n].demoted = fate == 3;
        f->nodes[n].cordoned = fate == 4;
    }
    for (int32_t i = 0; i < f->l.partition_count; i++) {
        struct layout_partition *p = &f->partitions[i];
        struct int32_array last = {&p->replicas.v[p->replicas.n - 1], 1};
        int32_t fate = draw(f, 0, 19);

        f->topics[p->topic].pinned = draw(f, 0, 9) == 0;
        p->frozen = fate == 3;
        p->isr.n -= fate < 3;
        if (fate == 0)
            p->lost = last;
        if (fate == 1)
            p->adding = last;
        if (fate == 4)
            p->leader = -1;
    }
}

static void no_fault_makes_a_plan_break_its_rules(void **state)
{
    struct fixture *f = *state;
    unsigned reasons = 0;

    for (int seed = 0; seed < 20 * SEEDS; seed++) {
        int32_t nodes = draw(f, 3, 8);
        bool is_complete = true;

        make_nodes(f, nodes, draw(f, 0, 3));
        add_random(f, draw(f, 1, 60), draw(f, 2, 3), draw(f, 3, nodes));
        make_disks_tight(f);
        break_things(f);
        (void)heal(f);
        for (int32_t n = 0; n < nodes; n++)
            is_complete =
                is_complete && !f->nodes[n].maintenance && (f->nodes[n].up || f->held[n] == 0);
        for (int32_t i = 0; i < f->plan.step_count; i++) {
            enum move_reason reason = f->plan.steps[i].reason;

            assert_true(is_complete || reason <= MOVE_FOR_LOST_REPLICA ||
                        reason == MOVE_FOR_FULL_DISK);
            reasons |= 1U << reason;
        }
    }
    assert_int_equal(reasons, (1U << (MOVE_FOR_COUNTS + 1)) - (1U << MOVE_FOR_GONE_BROKER));
}

/* ---- healing never loses to doing nothing ---- */

#define LAYOUTS      3000
#define TICKS        24
#define TICK_SECONDS 300
#define NEVER        INT32_MAX

/* What happens to a cluster. The rates are in `means`. */
struct story {
    int32_t grows_at;
    int32_t fails_at[NODES_MAX];
};

/* The ticks at which things first happened. */
struct outcome {
    int32_t filled_at, evicted_at[NODES_MAX];
    int32_t outgrown_at; /* a log has grown by a third since healing restored a copy or a rack */
    unsigned reasons;
};

/* The disks are unequal and up to 95 % full. The logs either grow from the start, each topic at its
 * own rate, or begin later and without warning to grow in proportion to their sizes. */
static struct story make_story(struct fixture *f)
{
    int32_t nodes = draw(f, 3, 8), pace = draw(f, 1, 12);
    struct story s = {.grows_at = draw(f, 0, 1) * draw(f, 1, 6)};
    int64_t mean = GIB;

    make_nodes(f, nodes, draw(f, 0, 3));
    add_random(f, draw(f, 4, 40), draw(f, 1, 3), draw(f, MAX(3, nodes - 2), nodes));
    for (int32_t p = 0; p < f->l.partition_count; p++) {
        if (s.grows_at == 0 && p > 0 && f->partitions[p].topic != f->partitions[p - 1].topic)
            pace = draw(f, 0, 12);
        f->means[p].write_rate = f->partitions[p].bytes * pace / 100 / TICK_SECONDS;
        f->partitions[p].write_rate = 0;
    }
    measure(f);
    for (int32_t n = 0; n < nodes; n++)
        mean += f->held[n] / nodes;
    for (int32_t n = 0; n < nodes; n++) {
        struct space_account *a = &f->nodes[n].space;

        a->last_copy_bytes = draw(f, 0, 2) == 0 ? mean * draw(f, 1, 150) / 100 : 0;
        a->disposable_bytes = draw(f, 0, 4) == 0 ? mean / 50 : 0;
        f->foreign[n] = draw(f, 0, 5) == 0 ? mean * draw(f, 1, 50) / 100 : 0;
        a->capacity_bytes = (MAX(f->held[n], mean / 2) + a->last_copy_bytes + f->foreign[n]) * 100 /
                            draw(f, 30, 95);
        s.fails_at[n] = draw(f, 0, 7) == 0 ? draw(f, 0, 1) * draw(f, 1, 8) : NEVER;
    }
    return s;
}

static void live_one_tick(struct fixture *f, const struct story *s, int32_t tick)
{
    for (int32_t n = 0; n < f->l.node_count; n++) {
        f->nodes[n].gone = tick >= s->fails_at[n];
        f->nodes[n].up = !f->nodes[n].gone;
    }
    for (struct layout_partition *p = f->partitions; p < f->partitions + f->l.partition_count;
         p++) {
        p->copy_bytes = p->bytes += p->write_rate * TICK_SECONDS;
        p->write_rate = tick >= s->grows_at ? f->means[p->index].write_rate : 0;
        p->leader = -1;
        for (int32_t k = p->replicas.n - 1; k >= 0; k--)
            p->leader = f->nodes[p->replicas.v[k]].up ? p->replicas.v[k] : p->leader;
    }
    measure(f);
}

/* Healing cannot foresee a failure. So if a broker fails later, its disk counts in the run without
 * healing as if it had lived. */
static void look_at_disks(struct fixture *f, const struct story *s, int32_t tick, bool heals,
                          struct outcome *o)
{
    for (int32_t n = 0; n < f->l.node_count; n++) {
        struct space_account *a = &f->nodes[n].space;

        if (heals ? f->nodes[n].gone : s->fails_at[n] == 0)
            continue;
        if (a->last_copy_bytes > MAX(room_of(f, n), (int64_t)0)) {
            o->evicted_at[n] = MIN(o->evicted_at[n], tick);
            a->last_copy_bytes = 0;
        }
        if (room_of(f, n) - a->last_copy_bytes < a->disposable_bytes)
            a->disposable_bytes = 0;
        if (room_of(f, n) < 0)
            o->filled_at = MIN(o->filled_at, tick);
    }
}

/* SA1 and SA2, while the sources still have their copies. Returns the reasons of the steps run. */
static unsigned heal_one_round(struct fixture *f)
{
    int32_t count = MIN(heal(f), 1 << draw(f, 0, 5));
    unsigned reasons = 0;

    for (int32_t n = 0; n < f->l.node_count; n++) {
        const struct space_account *a = &f->nodes[n].space;

        if (f->plan.nodes[n].bytes_in > 0)
            assert_true(room_of(f, n) - a->last_copy_bytes - f->plan.nodes[n].bytes_in >=
                        a->capacity_bytes / 10);
    }
    for (int32_t i = 0; i < count; i++)
        reasons |= 1U << f->plan.steps[i].reason;
    run_steps(f, count);
    return reasons;
}

static struct outcome live(struct fixture *f, const struct story *s, bool heals)
{
    const unsigned repairs = 1U << MOVE_FOR_GONE_BROKER | 1U << MOVE_FOR_RACKS;
    struct outcome o = {.filled_at = NEVER, .outgrown_at = NEVER};

    for (int32_t n = 0; n < f->l.node_count; n++)
        o.evicted_at[n] = NEVER;
    for (int32_t tick = 0; tick < TICKS && o.filled_at == NEVER; tick++) {
        live_one_tick(f, s, tick);
        look_at_disks(f, s, tick, heals, &o);
        for (int32_t p = 0; p < f->l.partition_count; p++) {
            if ((o.reasons & repairs) == 0)
                f->means[p].bytes = f->partitions[p].bytes;
            if (3 * f->partitions[p].bytes > 4 * f->means[p].bytes)
                o.outgrown_at = MIN(o.outgrown_at, tick);
        }
        if (heals)
            o.reasons |= heal_one_round(f);
    }
    return o;
}

/* A restored copy takes space that doing nothing leaves free. So after a repair, the promise holds
 * until a log has grown by a third (HR4). Without one, it holds for any growth (HR3). */
static void healing_fills_no_disk_and_evicts_no_last_copy_earlier(void **state)
{
    struct fixture *f = *state;
    int later = 0, evictions = 0, replacements = 0;

    for (uint64_t seed = 0; seed < LAYOUTS; seed++) {
        struct outcome o[2];

        for (int heals = 0; heals < 2; heals++) {
            f->random = seed * 0x9e3779b97f4a7c15U;

            struct story s = make_story(f);

            o[heals] = live(f, &s, heals);
        }

        int32_t end = MIN(o[0].filled_at, o[1].outgrown_at);

        if (o[1].filled_at < end)
            fail_msg("seed %d: a disk has filled at tick %d", (int)seed, o[1].filled_at);
        for (int32_t n = 0; n < f->l.node_count; n++) {
            if (o[1].evicted_at[n] < MIN(end, o[0].evicted_at[n]))
                fail_msg("seed %d: node %d has evicted at tick %d", (int)seed, n,
                         o[1].evicted_at[n]);
            evictions += o[0].evicted_at[n] != NEVER;
        }
        later += o[1].filled_at > o[0].filled_at;
        replacements += (o[1].reasons & 1U << MOVE_FOR_GONE_BROKER) != 0;
    }
    assert_in_range(later, LAYOUTS / 4, LAYOUTS);
    assert_in_range(evictions, LAYOUTS / 20, INT32_MAX);
    assert_in_range(replacements, LAYOUTS / 10, LAYOUTS);
}

/* ---- cases ---- */

/* Nodes n and n + 3 share a rack, and each is half full. Node 5 is gone. */
static void lose_one_of_six(struct fixture *f)
{
    make_nodes(f, 6, 3);
    for (int p = 0; p < 40; p++)
        (void)add(f, IDS(3 * (p % 2), 1 + 3 * (p / 2 % 2), 2 + 3 * (p / 4 % 2)), 25 * GIB);
    f->nodes[5].gone = true;
    f->nodes[5].up = false;
    heal_until_done(f);
}

static void space_outranks_the_racks(void **state)
{
    struct fixture *f = *state;

    lose_one_of_six(f);
    assert_int_equal(f->held[5], 0);
    assert_in_range(f->held[2], 700 * GIB, 750 * GIB);
    assert_int_equal(f->plan.findings[PLAN_NARROW].count, 40 - f->held[2] / (25 * GIB));
    assert_int_equal(f->plan.findings[PLAN_NARROW].node, 2);
    f->foreign[2] = 200 * GIB;
    assert_true(heal(f) > 0);
    assert_int_equal(f->plan.steps[0].reason, MOVE_FOR_FULL_DISK);
    heal_until_done(f);
    assert_int_equal(f->plan.findings[PLAN_DISK_FILLS].count, 0);
    f->foreign[2] = 0;
    f->nodes[5].gone = false;
    f->nodes[5].up = true;
    heal_until_done(f);
    assert_int_equal(f->plan.findings[PLAN_NARROW].count, 0);
}

static void a_decommission_does_not_fill_the_rack_mate(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 6, 3);
    for (int p = 0; p < 40; p++)
        (void)add(f, IDS(3 * (p % 2), 1 + 3 * (p / 2 % 2), 2 + 3 * (p / 4 % 2)), 24 * GIB);
    measure(f);
    plan_decommission(&f->plan, &f->l, IDS(5));
    assert_false(plan_is_refused(&f->plan));
    assert_in_range(f->plan.nodes[2].bytes_after, 700 * GIB, 750 * GIB);
    assert_true(f->plan.findings[PLAN_FEWER_RACKS].count > 0);
}

static void only_a_partition_below_its_min_isr_may_take_a_disk_past_relief(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    add(f, IDS(0, 1), 100 * GIB)->lost = IDS(1);
    f->partitions[0].isr.n = 1;
    f->foreign[2] = 850 * GIB;
    f->topics[0].min_isr = 1;
    assert_int_equal(heal(f), 0);
    f->topics[0].min_isr = 2;
    assert_int_equal(heal(f), 1);
    f->nodes[2].space.last_copy_bytes = 60 * GIB;
    assert_int_equal(heal(f), 0); /* SA1 has no exception */
    f->nodes[2].space.last_copy_bytes = 0;
    f->nodes[2].space.disposable_bytes = 150 * GIB;
    assert_int_equal(heal(f), 1);
}

static void relief_protects_last_copies_and_only_a_filling_replica_is_reported(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    for (int p = 0; p < 40; p++)
        (void)add(f, IDS(p % 2), 10 * GIB);
    f->nodes[0].space.last_copy_bytes = 750 * GIB;
    f->nodes[1].cordoned = true;
    f->foreign[2] = 990 * GIB;
    assert_int_equal(heal(f), 0);
    assert_int_equal(f->plan.findings[PLAN_DISK_FILLS].count, 0);
    f->foreign[2] = 0;
    assert_true(heal(f) >= 5);
    assert_int_equal(f->plan.steps[4].reason, MOVE_FOR_FULL_DISK);
}

static void a_node_on_probation_gets_no_sole_copy(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    for (int p = 0; p < 24; p++)
        (void)add(f, p < 12 ? IDS(p % 2) : IDS(0, 1), 10 * GIB);
    f->nodes[2].avoided = true;
    heal_until_done(f);
    assert_int_equal(f->held[2], 0);
    f->nodes[2].avoided = false;
    f->nodes[2].on_probation = true;
    heal_until_done(f);
    assert_true(f->held[2] >= 100 * GIB);
    for (int p = 0; p < 12; p++)
        assert_int_not_equal(f->ids[p][0], 2);
}

static void the_fewest_copies_are_replaced_first_and_the_rest_is_explained(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 5, 0);
    f->nodes[4].gone = true;
    f->nodes[4].up = false;
    add(f, IDS(0, 1, 4), GIB)->isr.n = 2;
    add(f, IDS(0, 1, 4), GIB)->isr.n = 1;
    f->partitions[1].lost = IDS(1);
    add(f, IDS(0, 1, 4), GIB)->isr.n = 1;
    add(f, IDS(4), GIB)->leader = -1;
    add(f, IDS(0, 1, 4), 600 * GIB)->isr.n = 2;
    f->foreign[2] = f->foreign[3] = 500 * GIB;
    assert_int_equal(heal(f), 3);
    assert_int_equal(f->plan.steps[0].partition->index, 1);
    assert_int_equal(f->plan.steps[1].reason, MOVE_FOR_GONE_BROKER);
    assert_int_equal(f->plan.steps[1].partition->index, 2); /* although node 1 is behind */
    assert_ptr_equal(f->plan.findings[PLAN_NO_LEADER].partition, &f->partitions[3]);
    assert_ptr_equal(f->plan.findings[PLAN_NO_SPACE].partition, &f->partitions[4]);
    f->nodes[3].cordoned = true;
    assert_int_equal(heal(f), 2);
    assert_ptr_equal(f->plan.findings[PLAN_TOO_FEW_NODES].partition, &f->partitions[1]);
}

static void a_running_move_takes_the_space_of_its_target(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    f->nodes[0].space.capacity_bytes *= 10;
    add(f, IDS(0, 1), 350 * GIB)->lost = IDS(1);
    add(f, IDS(0, 2), 350 * GIB)->frozen = true;
    assert_int_equal(heal(f), 1);
    f->partitions[1].adding = IDS(2);
    assert_int_equal(heal(f), 0);
    assert_int_equal(f->plan.findings[PLAN_NO_SPACE].count, 1);
}

static void a_disk_is_relieved_earlier_if_it_is_written_fast(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 2, 0);
    for (int p = 0; p < 40; p++)
        (void)add(f, IDS(p % 2), 10 * GIB);
    f->foreign[0] = 620 * GIB;
    assert_int_equal(heal(f), 0);
    for (int p = 0; p < 40; p++)
        f->partitions[p].write_rate = 10 * MIB;
    assert_int_equal(heal(f), 7);
    assert_int_equal(f->plan.steps[0].reason, MOVE_FOR_FULL_DISK);
    f->nodes[1].cordoned = true;
    assert_int_equal(heal(f), 0);
    assert_int_equal(f->plan.findings[PLAN_DISK_FILLS].count, 1);
    f->nodes[1].cordoned = false;
    heal_until_done(f);
    rebalance(f);
    assert_int_equal(f->copied, 70 * GIB); /* HR2 */
}

static void brokers_on_one_nearly_full_file_system_even_out(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    for (int p = 0; p < 9; p++) {
        f->foreign[p % 3] = 950 * GIB;
        (void)add(f, IDS(p % 3), p % 3 == 0 ? 30 * MIB : MIB);
    }
    f->topics[0].pinned = true;
    rebalance(f);
    assert_int_equal(f->copied, 0);
    f->topics[0].pinned = false;
    rebalance(f);
    assert_in_range(spread(f), 0, 100);
}

static void busy_leaders_are_spread_without_a_copy(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    for (int p = 0; p < 18; p++)
        add(f, IDS(p % 3, (p + 1) % 3, (p + 2) % 3), GIB)->read_rate = p % 3 == 0 ? 10 * MIB : 0;
    assert_true(heal(f) > 0);
    assert_int_equal(f->plan.steps[0].reason, MOVE_FOR_TRAFFIC);
    measure(f);
    plan_rebalance(&f->plan, &f->l, false);
    assert_int_equal(f->plan.moves, 0);
    for (int32_t n = 0; n < 3; n++) {
        assert_int_equal(f->plan.nodes[n].traffic_after, 20 * MIB);
        assert_int_equal(f->plan.nodes[n].leaders_after, 6);
    }
}

static void a_drain_and_a_new_factor_choose_the_emptiest_disk(void **state)
{
    struct fixture *f = *state;

    make_nodes(f, 3, 0);
    (void)add(f, IDS(1), 100 * GIB);
    for (int p = 0; p < 5; p++)
        (void)add(f, IDS(2), GIB);
    f->l.topic_count++;
    (void)add(f, IDS(0), 10 * GIB);
    measure(f);
    plan_drain(&f->plan, &f->l, IDS(0));
    assert_int_equal(f->plan.nodes[2].bytes_after, 15 * GIB);
    measure(f);
    for (int i = 0; i < 3; i++) {
        assert_true(factor_plan(&f->plan, &f->l, 1, i == 1 ? 3 : 2));
        run_steps(f, 1);
        assert_int_equal(f->held[2], 15 * GIB);
    }
}

static void reports_are_checked_and_folded(void **state)
{
    struct fixture *f = *state;
    struct peer_load_peer_load_dir dirs[] = {
        {.total_bytes = 100, .usable_bytes = 60, .last_copy_bytes = 15, .disposable_bytes = 46},
        {.total_bytes = 100, .usable_bytes = 60, .is_cordoned = true},
        {.file_system = 2, .total_bytes = 50, .usable_bytes = 7, .is_cordoned = true},
        {.file_system = 3, .is_failed = true}};
    struct peer_load_peer_load_replica replicas[] = {
        {.local_bytes = 10, .copy_bytes = 8, .write_rate = 3, .read_rate = 5},
        {.partition = 7, .write_rate = -1}};
    struct peer_load_peer_load_topic topic = {.replicas = {replicas, 2}};
    struct peer_load report = {.dirs = {dirs, 4}, .topics = {&topic, 1}};
    struct loads loads;

    make_nodes(f, 2, 0);

    const struct layout_partition *p = add(f, IDS(0, 1), 0);

    loads_init(&loads, &f->l);
    assert_false(loads_fold(&loads, 0, &report));
    replicas[1].write_rate = 1;
    assert_false(loads_fold(&loads, 0, &report));
    dirs[0].disposable_bytes = 20;
    assert_false(loads_fold(&loads, 1, &report));
    assert_int_equal(p->bytes, 0);
    assert_true(loads_fold(&loads, 0, &report));
    assert_int_equal(f->nodes[0].space.capacity_bytes, 150);
    assert_int_equal(space_for_copies(&f->nodes[0].space), 45);
    assert_int_equal(f->nodes[0].spare_bytes, 7);
    report.node_id = 1;
    dirs[0].is_cordoned = true;
    replicas[0].local_bytes = replicas[0].copy_bytes = 20;
    assert_true(loads_fold(&loads, 1, &report));
    assert_true(f->nodes[1].cordoned && !f->nodes[0].cordoned);
    assert_true(p->bytes == 20 && p->copy_bytes == 8 && p->write_rate == 3 && p->read_rate == 10);
    loads_deinit(&loads);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(disks_end_even_with_few_bytes_moved),
        TEST(the_controller_does_not_undo_the_command),
        TEST(a_steady_cluster_comes_to_rest),
        TEST(noise_does_not_keep_disks_apart),
        TEST(no_fault_makes_a_plan_break_its_rules),
        TEST(healing_fills_no_disk_and_evicts_no_last_copy_earlier),
        TEST(space_outranks_the_racks),
        TEST(a_decommission_does_not_fill_the_rack_mate),
        TEST(only_a_partition_below_its_min_isr_may_take_a_disk_past_relief),
        TEST(relief_protects_last_copies_and_only_a_filling_replica_is_reported),
        TEST(a_node_on_probation_gets_no_sole_copy),
        TEST(the_fewest_copies_are_replaced_first_and_the_rest_is_explained),
        TEST(a_running_move_takes_the_space_of_its_target),
        TEST(a_disk_is_relieved_earlier_if_it_is_written_fast),
        TEST(brokers_on_one_nearly_full_file_system_even_out),
        TEST(busy_leaders_are_spread_without_a_copy),
        TEST(a_drain_and_a_new_factor_choose_the_emptiest_disk),
        TEST(reports_are_checked_and_folded),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
