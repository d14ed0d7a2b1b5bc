#include "broker/planner/balance.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"

/* A partition is heavy from the first part of the mean weight, and light up to the second. So all
 * light partitions together weigh less than any band, and noise does not make a light one heavy. */
#define HEAVY_PART 16
#define LIGHT_PART 64
/* A topic has a row of counts only if it has a partition for every so many nodes. That bounds the
 * rows' memory by the number of partitions. Smaller topics are counted on demand. */
#define NODES_PER_PARTITION 32
/* A rate is taken to vary by 30 % in each direction. */
#define RATE_SWING 0.6

/* ---- tallies ---- */

/* Returns the number of rows. */
static int32_t index_topics(struct balance *b)
{
    const struct layout *l = b->layout;
    struct {
        int32_t size, first, row;
    } *topics = xcalloc((size_t)l->topic_count + 1, sizeof *topics);
    int32_t rows = 0;

    for (int32_t p = 0; p < l->partition_count; p++) {
        int32_t t = l->partitions[p].topic;

        if (topics[t].size++ == 0)
            topics[t].first = p;
        b->kin[p].next = b->kin[topics[t].first].next;
        b->kin[topics[t].first].next = p;
    }
    for (int32_t t = 0; t < l->topic_count; t++)
        topics[t].row = topics[t].size > l->node_count / NODES_PER_PARTITION ? rows++ : -1;
    for (int32_t p = 0; p < l->partition_count; p++)
        b->kin[p].row = topics[l->partitions[p].topic].row;
    free(topics);
    return rows;
}

int32_t balance_topic_count(const struct balance *b, const struct balance_tally *t,
                            int32_t partition, int32_t node)
{
    int32_t count = 0, p = partition;

    if (b->kin[p].row >= 0)
        return t->of_topic[balance_topic_cell(b, b->kin[p].row, node)];
    do {
        count += t == &b->leaders ? b->slots[b->first[p]].node == node
                                  : balance_slot_on(b, p, node) >= 0;
        p = b->kin[p].next;
    } while (p != partition);
    return count;
}

int64_t balance_weight(const struct balance *b, const struct balance_tally *t, int32_t partition)
{
    const struct layout_partition *p = &b->layout->partitions[partition];

    return t == &b->leaders ? p->write_rate + p->read_rate : p->bytes;
}

static void tally_init(struct balance_tally *t, const struct layout *l, int32_t rows)
{
    t->of_node = xcalloc((size_t)l->node_count + 1, sizeof *t->of_node);
    t->of_topic = xcalloc((size_t)rows * (size_t)l->node_count + 1, sizeof *t->of_topic);
    t->weight = xcalloc((size_t)l->node_count + 1, sizeof *t->weight);
    t->swing_squares = xcalloc((size_t)l->node_count + 1, sizeof *t->swing_squares);
}

static void tally_deinit(struct balance_tally *t)
{
    free(t->swing_squares);
    free(t->weight);
    free(t->of_topic);
    free(t->of_node);
}

static void tally_add(struct balance *b, struct balance_tally *t, struct balance_slot slot,
                      int32_t change)
{
    int32_t p = slot.partition, node = slot.node;
    int64_t weight = balance_weight(b, t, p);
    double swing = t == &b->leaders ? RATE_SWING * (double)weight
                                    : (double)b->layout->partitions[p].swing_bytes;

    t->of_node[node] += change;
    t->weight[node] += change * weight;
    t->swing_squares[node] += change * swing * swing;
    if (b->kin[p].row >= 0)
        t->of_topic[balance_topic_cell(b, b->kin[p].row, node)] += change;
}

/* No move changes these limits. If the brokers weigh very little, only the counts matter. */
static void tally_set_limits(struct balance_tally *t, const struct layout *l, int64_t floor)
{
    double total = 0, count = 0, floors = 0;

    for (int32_t n = 0; n < l->node_count; n++) {
        total += (double)t->weight[n];
        count += t->of_node[n];
        floors += l->nodes[n].broker ? (double)floor : 0;
    }
    t->floor = floor;
    t->is_weighed = total >= floors;
    t->heavy_min = (int64_t)(total / MAX(count, 1.0) / HEAVY_PART) + 1;
    t->light_max = total < floors / 2 ? INT64_MAX : t->heavy_min / (LIGHT_PART / HEAVY_PART);
}

/* ---- the working copy ---- */

static void count_slot(struct balance *b, int32_t slot, int32_t change)
{
    tally_add(b, &b->replicas, b->slots[slot], change);
    if (slot == b->first[b->slots[slot].partition])
        tally_add(b, &b->leaders, b->slots[slot], change);
}

/* A node whose capacity is unknown counts as one of the mean size. */
static void init_space(struct balance *b)
{
    const struct layout *l = b->layout;
    double sum = 0, known = 0;

    for (int32_t n = 0; n < l->node_count; n++) {
        b->headroom[n].node = &l->nodes[n];
        b->headroom[n].horizon_seconds =
            l->horizon_seconds > 0 ? l->horizon_seconds : LAYOUT_HORIZON_SECONDS;
        b->capacity[n] = (double)l->nodes[n].space.capacity_bytes;
        sum += b->capacity[n];
        known += b->capacity[n] > 0;
    }
    for (int32_t n = 0; n < l->node_count; n++)
        if (b->capacity[n] <= 0)
            b->capacity[n] = known > 0 ? sum / known : 1;
}

static void count_held(struct headroom *h, const struct layout_partition *p, int32_t change)
{
    h->held_bytes += change * p->bytes;
    h->growth_rate += change * layout_growth_rate(p);
}

static void count_running_move(struct balance *b, const struct layout_partition *p)
{
    for (int32_t i = 0; i < p->adding.n; i++) {
        int32_t node = layout_find(b->layout, p->adding.v[i]);

        if (node >= 0) {
            b->headroom[node].arriving_bytes += p->bytes;
            b->headroom[node].arriving_rate += p->write_rate;
        }
    }
    for (int32_t i = 0; i < p->removing.n; i++) {
        int32_t node = layout_find(b->layout, p->removing.v[i]);

        if (node >= 0)
            b->headroom[node].leaving_bytes += p->bytes;
    }
}

void balance_init(struct balance *b, const struct layout *l)
{
    size_t nodes = (size_t)l->node_count + 1, partitions = (size_t)l->partition_count + 1;

    *b = (struct balance){.layout = l,
                          .first = xcalloc(partitions, sizeof *b->first),
                          .open_leader = xcalloc(partitions, sizeof *b->open_leader),
                          .receives = xcalloc(nodes, sizeof *b->receives),
                          .rack = xcalloc(nodes, sizeof *b->rack),
                          .kin = xcalloc(partitions, sizeof *b->kin),
                          .changes = xcalloc(partitions, sizeof *b->changes),
                          .capacity = xcalloc(nodes, sizeof *b->capacity),
                          .headroom = xcalloc(nodes, sizeof *b->headroom)};
    b->topic_rows = index_topics(b);
    tally_init(&b->replicas, l, b->topic_rows);
    tally_init(&b->leaders, l, b->topic_rows);
    init_space(b);
    for (int32_t n = 0; n < l->node_count; n++) {
        b->receives[n] = l->nodes[n].broker && l->nodes[n].up && !l->nodes[n].maintenance;
        b->rack[n] = layout_rack_number(l, n);
    }
    for (int32_t p = 0; p < l->partition_count; p++)
        b->first[p + 1] = b->first[p] + l->partitions[p].replicas.n;
    b->slots = xcalloc((size_t)b->first[l->partition_count] + 1, sizeof *b->slots);
    for (int32_t p = 0; p < l->partition_count; p++) {
        for (int32_t s = b->first[p]; s < b->first[p + 1]; s++) {
            int32_t node = layout_find(l, l->partitions[p].replicas.v[s - b->first[p]]);

            CHECK(node >= 0);
            b->slots[s] = (struct balance_slot){.partition = p, .node = node, .may_lead = true};
            count_slot(b, s, 1);
            count_held(&b->headroom[node], &l->partitions[p], 1);
        }
        count_running_move(b, &l->partitions[p]);
    }
    b->runway = RUNWAY_LONGEST;
    for (int32_t n = 0; n < l->node_count; n++)
        if (l->nodes[n].up)
            b->runway = headroom_runway(&b->headroom[n], b->runway);
    tally_set_limits(&b->replicas, l, l->floor_bytes > 0 ? l->floor_bytes : LAYOUT_FLOOR_BYTES);
    tally_set_limits(&b->leaders, l, l->floor_rate > 0 ? l->floor_rate : LAYOUT_FLOOR_RATE);
}

void balance_deinit(struct balance *b)
{
    tally_deinit(&b->leaders);
    tally_deinit(&b->replicas);
    free(b->headroom);
    free(b->capacity);
    free(b->changes);
    free(b->kin);
    free(b->rack);
    free(b->receives);
    free(b->open_leader);
    free(b->first);
    free(b->slots);
}

static void note_change(struct balance *b, int32_t p)
{
    b->change_count++;
    if (b->changes[p].number == 0)
        b->changes[p] = (struct balance_change){b->change_count, b->reason};
    if (!b->is_unattended)
        return;
    b->open_leader[p] = false;
    for (int32_t s = b->first[p]; s < b->first[p + 1]; s++)
        b->slots[s].open = false;
}

static void count_space(struct balance *b, struct balance_slot slot, int32_t change)
{
    const struct layout_partition *p = &b->layout->partitions[slot.partition];
    struct headroom *h = &b->headroom[slot.node];

    if (!layout_holds(p->replicas, h->node->id)) {
        h->arriving_bytes += change * p->bytes;
        h->arriving_rate += change * p->write_rate;
        count_held(h, p, change);
    } else if (!layout_holds(p->lost, h->node->id)) {
        h->leaving_bytes -= change * p->bytes;
    }
}

void balance_assign(struct balance *b, int32_t slot, int32_t node)
{
    count_slot(b, slot, -1);
    count_space(b, b->slots[slot], -1);
    b->slots[slot].node = node;
    count_slot(b, slot, 1);
    count_space(b, b->slots[slot], 1);
    note_change(b, b->slots[slot].partition);
}

void balance_reorder(struct balance *b, int32_t from_slot, int32_t to_slot)
{
    struct balance_slot moved = b->slots[from_slot];
    int32_t step = from_slot < to_slot ? 1 : -1;

    tally_add(b, &b->leaders, b->slots[b->first[moved.partition]], -1);
    for (int32_t s = from_slot; s != to_slot; s += step)
        b->slots[s] = b->slots[s + step];
    b->slots[to_slot] = moved;
    tally_add(b, &b->leaders, b->slots[b->first[moved.partition]], 1);
    note_change(b, moved.partition);
}

/* ---- racks ---- */

int32_t balance_slot_on(const struct balance *b, int32_t partition, int32_t node)
{
    for (int32_t s = b->first[partition]; s < b->first[partition + 1]; s++)
        if (b->slots[s].node == node)
            return s;
    return -1;
}

/* `slot` is left out, and may be -1. */
static int32_t count_in_rack(const struct balance *b, int32_t p, int32_t slot, int32_t node)
{
    int32_t count = 0;

    for (int32_t s = b->first[p]; s < b->first[p + 1]; s++)
        count += s != slot && b->rack[b->slots[s].node] == b->rack[node];
    return count;
}

int32_t balance_neighbours(const struct balance *b, int32_t slot, int32_t node)
{
    return count_in_rack(b, b->slots[slot].partition, slot, node);
}

/* ---- targets ---- */

int64_t balance_room(const struct balance *b, const struct layout_partition *p, int32_t node)
{
    const struct headroom *h = &b->headroom[node];
    bool replaces = b->reason == MOVE_FOR_GONE_BROKER || b->reason == MOVE_FOR_LOST_REPLICA;
    bool is_needed = replaces && p != NULL && layout_is_under_min_isr(b->layout, p);
    const struct layout_partition idle = {0};

    p = p != NULL ? p : &idle;
    if (!b->is_unattended || is_needed || (replaces && MUTANT(660)))
        return headroom_safely(h, p);
    if (replaces || b->reason == MOVE_FOR_RACKS || b->reason == MOVE_FOR_FACTOR)
        return headroom_for_runway(h, p, RUNWAY_OF_REPAIR);
    return headroom_for_runway(h, p, b->runway);
}

bool balance_fits(const struct balance *b, int32_t partition, int32_t node)
{
    const struct layout_partition *p = &b->layout->partitions[partition];

    return p->bytes <= balance_room(b, p, node);
}

bool balance_risks_sole_copy(const struct balance *b, int32_t slot, int32_t node)
{
    int32_t p = b->slots[slot].partition;

    for (int32_t s = b->first[p]; s < b->first[p + 1]; s++)
        if (!b->layout->nodes[s == slot ? node : b->slots[s].node].on_probation)
            return false;
    return true;
}

static bool is_emptier(const struct balance *b, int32_t partition, int32_t x, int32_t y)
{
    const struct balance_tally *t = &b->replicas;
    int64_t bytes = balance_weight(b, t, partition);

    if (bytes > t->light_max) {
        double gap = (double)(t->weight[y] + bytes) / b->capacity[y] -
                     (double)(t->weight[x] + bytes) / b->capacity[x];

        if (gap != 0)
            return gap > 0;
    }

    int32_t of_all = t->of_node[y] - t->of_node[x];

    /* If the bytes have made the counts uneven, it matters more to spread each topic. */
    if (of_all != 0 && !t->is_weighed)
        return of_all > 0;

    int32_t of_topic =
        balance_topic_count(b, t, partition, y) - balance_topic_count(b, t, partition, x);

    return of_topic != 0 ? of_topic > 0 : of_all > 0;
}

enum squeeze { SQUEEZE_NONE, SQUEEZE_TIGHT, SQUEEZE_FILLING, SQUEEZE_UNSAFE, SQUEEZE_OVERFULL };

static enum squeeze squeeze_on(const struct balance *b, int32_t partition, int32_t node)
{
    const struct layout_partition *p = &b->layout->partitions[partition];
    const struct headroom *h = &b->headroom[node];

    if (p->bytes <= headroom_for_runway(h, p, RUNWAY_OF_REPAIR))
        return p->bytes <= headroom_amply(h) ? SQUEEZE_NONE : SQUEEZE_TIGHT;
    if (p->bytes <= headroom_safely(h, p))
        return SQUEEZE_FILLING;
    return p->bytes <= headroom_at_most(h) ? SQUEEZE_UNSAFE : SQUEEZE_OVERFULL;
}

/* A disk that would be filling outranks the racks, and the racks outrank a disk that is tight. */
static int64_t cost_of(enum squeeze squeeze, int32_t neighbours)
{
    return (squeeze >= SQUEEZE_FILLING ? (int64_t)squeeze << 32 : squeeze) +
           2 * (int64_t)neighbours;
}

/* `slot` is the one that leaves its node, or -1. */
static int32_t best_node(const struct balance *b, int32_t p, int32_t slot)
{
    int32_t best = -1;
    int64_t lowest = INT64_MAX;

    for (int32_t n = 0; n < b->layout->node_count; n++) {
        int32_t neighbours = count_in_rack(b, p, slot, n);

        if (cost_of(SQUEEZE_NONE, neighbours) > lowest || !balance_takes_replicas(b, n) ||
            balance_slot_on(b, p, n) >= 0 ||
            layout_holds(b->layout->partitions[p].lost, b->layout->nodes[n].id))
            continue;

        enum squeeze squeeze = squeeze_on(b, p, n);
        int64_t cost = cost_of(squeeze, neighbours);

        if (b->is_unattended && squeeze >= SQUEEZE_FILLING && !balance_fits(b, p, n))
            continue;
        if (cost < lowest || (cost == lowest && is_emptier(b, p, n, best))) {
            best = n;
            lowest = cost;
        }
    }
    return best;
}

int32_t balance_best_node(const struct balance *b, int32_t slot)
{
    return best_node(b, b->slots[slot].partition, slot);
}

int32_t balance_place_further(struct balance *b, int32_t partition)
{
    struct balance_slot further = {.partition = partition, .node = best_node(b, partition, -1)};

    if (further.node >= 0) {
        tally_add(b, &b->replicas, further, 1);
        count_space(b, further, 1);
    }
    return further.node;
}

/* HR2: relief may have narrowed the spread, so the target must be far from needing relief. */
static bool may_spread_to(const struct balance *b, int32_t slot, int32_t node)
{
    const struct headroom *to = &b->headroom[node], *from = &b->headroom[b->slots[slot].node];
    int64_t bytes = b->layout->partitions[b->slots[slot].partition].bytes;

    return !balance_risks_sole_copy(b, slot, node) &&
           bytes <= (b->is_unattended ? headroom_amply(to) : headroom_for_evening(to, from));
}

/* Moves one replica out of the partition's fullest rack. False: that would not help. */
static bool spread_once(struct balance *b, int32_t p)
{
    int32_t worst = -1, most = 0;

    for (int32_t s = b->first[p]; s < b->first[p + 1]; s++) {
        int32_t count = b->slots[s].open ? balance_neighbours(b, s, b->slots[s].node) : 0;

        if (count > most || (count == most && worst >= 0 &&
                             is_emptier(b, p, b->slots[worst].node, b->slots[s].node))) {
            worst = s;
            most = count;
        }
    }

    int32_t node = worst >= 0 ? balance_best_node(b, worst) : -1;

    if (node < 0 || balance_neighbours(b, worst, node) >= most || !may_spread_to(b, worst, node))
        return false;
    balance_assign(b, worst, node);
    return true;
}

void balance_racks(struct balance *b)
{
    b->reason = MOVE_FOR_RACKS;
    for (int32_t p = 0; p < b->layout->partition_count; p++)
        while (spread_once(b, p))
            continue;
}
