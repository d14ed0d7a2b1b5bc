#include "broker/planner/evening.h"

#include <math.h>
#include <stdlib.h>

/* A move is the best of this many candidates, which keeps its cost independent of the cluster. */
#define CANDIDATES_MAX 32
/* It is prime and above any slot count, so multiples of it visit each slot once. */
#define SCATTER 2147483647
/* Moves for the counts can make further moves for the weights possible. */
#define ROUNDS_MAX 4
/* EV1: a move may weigh this many times what would level its nodes. At 2, they would only swap. */
#define OVERSHOOT 1.6

/* Gaps that are left alone. The first three are fractions of the higher node's figure. */
struct bands {
    double bytes, traffic, counts;
    double noise; /* the multiple of the swing that is taken off each gap */
};

/* A command's bands are the narrower ones, so the controller finds nothing to do after it. */
static const struct bands COMMAND_BANDS = {.bytes = 0.05, .traffic = 0.10};
static const struct bands UNATTENDED_BANDS = {
    .bytes = 0.08, .traffic = 0.25, .counts = 0.10, .noise = 1.25};

/* It repeats what a search needs most, because the slots of a pile are far apart in memory. */
struct item {
    int32_t slot; /* for leaders, a first slot */
    int32_t partition;
    int32_t topic_row;
    bool
        is_new; /* a replica that the plan has put here, so it can move on without a further copy */
    bool serves; /* a replica that leads a partition in use, so clients would notice its move */
    int64_t weight;
    uint64_t heirs; /* for leaders: bit `node % 64` of each replica */
};

struct pile {
    struct item *items;
    int32_t count, capacity, cursor;
    int64_t pruned_at; /* the balance's change_count at the last drop_closed() */
};

enum way { WAY_UNTRIED, WAY_OPEN, WAY_BLOCKED };

struct evening {
    struct balance *b;
    bool leaders;
    bool narrows; /* a relief may spread a partition over fewer racks */
    const struct balance_tally *tally;
    const struct bands *bands;
    double mean_level;  /* of the nodes that have or take something */
    struct pile *piles; /* by node: what it may give away */
    double *load;       /* by node: what the running pass evens out */
    int32_t *order;     /* the nodes, by rising load */
    bool *blocked;      /* [from * node_count + to]: nothing could move that way */
    bool *exhausted;    /* by node: all its ways are blocked */
    uint8_t *rack_ways; /* [from * node_count + rack]: an enum way */
};

/* What may move from one node to another. */
struct offer {
    int32_t from, to;
    double least, most, ideal; /* weights */
};

static void pile_push(struct pile *p, struct item item)
{
    if (p->count == p->capacity) {
        p->capacity = MAX(2 * p->capacity, 16);
        p->items = xrealloc(p->items, (size_t)p->capacity * sizeof *p->items);
    }
    p->items[p->count++] = item;
}

static double capacity_of(const struct evening *e, int32_t node)
{
    return e->leaders ? 1 : e->b->capacity[node];
}

static double level_of(const struct evening *e, int32_t node)
{
    return (double)e->tally->weight[node] / capacity_of(e, node);
}

static bool takes(const struct evening *e, int32_t node)
{
    return e->leaders ? e->b->receives[node] : balance_takes_replicas(e->b, node);
}

static bool is_open(const struct evening *e, int32_t slot)
{
    const struct balance *b = e->b;
    int32_t p = b->slots[slot].partition;

    return e->leaders ? b->open_leader[p] && slot == b->first[p] : b->slots[slot].open;
}

static void add_item(struct evening *e, int32_t slot)
{
    const struct balance *b = e->b;
    const struct layout *l = b->layout;
    int32_t p = b->slots[slot].partition, node = b->slots[slot].node;

    if (!is_open(e, slot))
        return;

    struct item item = {.slot = slot,
                        .partition = p,
                        .topic_row = b->kin[p].row,
                        .is_new = !e->leaders &&
                                  !layout_holds(l->partitions[p].replicas, l->nodes[node].id),
                        .serves = !e->leaders && l->partitions[p].leader == l->nodes[node].id &&
                                  balance_weight(b, &b->leaders, p) > 0,
                        .weight = balance_weight(b, e->tally, p)};

    /* EV2: a log that retention has just emptied is not light, and its move levels nothing. */
    if (!e->leaders && item.weight <= e->tally->light_max &&
        l->partitions[p].swing_bytes > e->tally->light_max)
        return;
    for (int32_t s = b->first[p]; s < b->first[p + 1]; s++)
        item.heirs |= UINT64_C(1) << b->slots[s].node % 64;
    pile_push(&e->piles[node], item);
}

static void evening_init(struct evening *e, struct balance *b, bool leaders)
{
    size_t nodes = (size_t)b->layout->node_count;
    int64_t slots = b->first[b->layout->partition_count];
    double weight = 0, capacity = 0;

    *e = (struct evening){.b = b,
                          .leaders = leaders,
                          .tally = leaders ? &b->leaders : &b->replicas,
                          .bands = b->is_unattended ? &UNATTENDED_BANDS : &COMMAND_BANDS,
                          .piles = xcalloc(nodes + 1, sizeof *e->piles),
                          .load = xcalloc(nodes + 1, sizeof *e->load),
                          .order = xcalloc(nodes + 1, sizeof *e->order),
                          .blocked = xcalloc(nodes * nodes + 1, sizeof *e->blocked),
                          .exhausted = xcalloc(nodes + 1, sizeof *e->exhausted),
                          .rack_ways = xcalloc(nodes * nodes + 1, sizeof *e->rack_ways)};
    for (int32_t n = 0; n < b->layout->node_count; n++) {
        e->order[n] = n;
        if (!takes(e, n) && e->tally->of_node[n] == 0)
            continue;
        weight += (double)e->tally->weight[n];
        capacity += capacity_of(e, n);
    }
    e->mean_level = capacity > 0 ? weight / capacity : 0;
    /* In a scattered order, so that the candidates of one move come from several topics. */
    for (int64_t i = 0; i < slots; i++)
        add_item(e, (int32_t)(i * SCATTER % slots));
}

static void evening_deinit(struct evening *e)
{
    for (int32_t n = 0; n < e->b->layout->node_count; n++)
        free(e->piles[n].items);
    free(e->rack_ways);
    free(e->exhausted);
    free(e->blocked);
    free(e->order);
    free(e->load);
    free(e->piles);
}

/* ---- whether two nodes need a move ---- */

/* Rounding can leave a sum of squares slightly below zero. */
static double root_of(double squares)
{
    return squares > 0 ? sqrt(squares) : 0;
}

/* The weight that would give both nodes the same level, if noise has widened their gap as much as
 * it can (EV3). */
static double levelling_weight(const struct evening *e, const struct offer *o)
{
    double from = capacity_of(e, o->from), to = capacity_of(e, o->to);
    const double *squares = e->tally->swing_squares;
    double swing = root_of(squares[o->from] / (from * from) + squares[o->to] / (to * to));

    return (level_of(e, o->from) - level_of(e, o->to) - e->bands->noise * swing) /
           (1 / from + 1 / to);
}

/* How far the free space of the two nodes can drift apart without a move (HR2). */
static double space_swing(const struct evening *e, const struct offer *o)
{
    const double *squares = e->tally->swing_squares;

    return e->bands->noise * 2 * root_of(squares[o->from] + squares[o->to]);
}

static bool offer_relief(const struct evening *e, struct offer *o)
{
    const struct headroom *from = &e->b->headroom[o->from];

    o->least = (double)e->tally->heavy_min;
    o->most = (double)headroom_for_relief(&e->b->headroom[o->to], from) - space_swing(e, o) / 2;
    o->ideal = (double)headroom_shortfall_bytes(from, e->narrows ? NEED_TO_TAKE_GROWTH
                                                                 : NEED_TO_KEEP_LAST_COPIES);
    return o->ideal > 0;
}

/* The ideal move takes neither node past the mean, because that weight would have to move again. */
static bool offer_weight(const struct evening *e, struct offer *o)
{
    double high = level_of(e, o->from), low = level_of(e, o->to), even = levelling_weight(e, o);
    double to_mean = MIN((high - e->mean_level) * capacity_of(e, o->from),
                         (e->mean_level - low) * capacity_of(e, o->to));

    o->least = (double)e->tally->heavy_min; /* EV2 */
    o->most = OVERSHOOT * even;
    o->ideal = to_mean > 0 ? to_mean : even / 2;
    return high - low > high * (e->leaders ? e->bands->traffic : e->bands->bytes) &&
           2 * even > (double)e->tally->floor;
}

/* The source has at least two more than the target, so the sum of the squares falls. */
static bool offer_count(const struct evening *e, struct offer *o)
{
    double gap = e->load[o->from] - e->load[o->to];

    o->most = MAX((double)e->tally->light_max, OVERSHOOT * levelling_weight(e, o));
    return gap >= 2 && gap > e->load[o->from] * e->bands->counts;
}

static bool make_offer(const struct evening *e, struct offer *o)
{
    const struct balance *b = e->b;
    bool relieves = b->reason == MOVE_FOR_FULL_DISK;

    if (!(relieves                       ? offer_relief(e, o)
          : b->reason == MOVE_FOR_COUNTS ? offer_count(e, o)
                                         : offer_weight(e, o)))
        return false;
    if (!e->leaders)
        o->most = MIN(o->most, (double)balance_room(b, NULL, o->to));
    if (!e->leaders && !relieves)
        o->most =
            MIN(o->most, (double)headroom_for_evening(&b->headroom[o->to], &b->headroom[o->from]) -
                             space_swing(e, o));
    return o->least <= o->most;
}

/* ---- which partition moves ---- */

static bool keeps_racks(const struct evening *e, int32_t slot, int32_t to)
{
    const struct balance *b = e->b;

    return e->narrows ||
           balance_neighbours(b, slot, to) <= balance_neighbours(b, slot, b->slots[slot].node);
}

/* Often no replica can leave its rack. This finds that out once for all nodes of another rack. */
static bool reaches_rack(struct evening *e, int32_t from, int32_t to)
{
    const struct balance *b = e->b;
    const struct pile *pile = &e->piles[from];
    uint8_t *way =
        &e->rack_ways[(size_t)from * (size_t)b->layout->node_count + (size_t)b->rack[to]];

    for (int32_t i = 0; i < pile->count && *way == WAY_UNTRIED; i++)
        if (is_open(e, pile->items[i].slot) && keeps_racks(e, pile->items[i].slot, to))
            *way = WAY_OPEN;
    if (*way == WAY_UNTRIED)
        *way = WAY_BLOCKED;
    return *way == WAY_OPEN;
}

static bool can_move(const struct evening *e, int32_t slot, int32_t to)
{
    const struct balance *b = e->b;
    int32_t p = b->slots[slot].partition, there = balance_slot_on(b, p, to);

    if (!is_open(e, slot))
        return false;
    if (e->leaders)
        return there >= 0 && b->slots[there].may_lead;
    return there < 0 && keeps_racks(e, slot, to) && balance_fits(b, p, to) &&
           !balance_risks_sole_copy(b, slot, to);
}

/* A higher grade wins, and within a grade the higher value. Grade 0 must not move. */
struct merit {
    int grade;
    double value;
};

static double topic_count(const struct evening *e, const struct item *item, int32_t node)
{
    if (item->topic_row < 0)
        return balance_topic_count(e->b, e->tally, item->partition, node);
    return e->tally->of_topic[balance_topic_cell(e->b, item->topic_row, node)];
}

static struct merit merit_of(const struct evening *e, const struct offer *o, struct item item)
{
    const struct balance *b = e->b;
    double here = topic_count(e, &item, o->from), there = topic_count(e, &item, o->to);
    double weight = (double)item.weight;
    int grade = 1 + !item.serves + 4 * item.is_new;

    /* A heavy partition saves moves, but a node must not get all of the heaviest topic. */
    if (b->reason != MOVE_FOR_COUNTS)
        return weight <= o->ideal
                   ? (struct merit){grade + 2, weight * (here - there + 0.5) / (here + there)}
                   : (struct merit){grade, -weight};
    /* Maintenance puts its node last, so this undoes it where possible. */
    if (e->leaders)
        return (struct merit){
            grade, 2 * (here - there) + (b->slots[b->first[item.partition + 1] - 1].node == o->to)};
    if (item.weight > e->tally->light_max)
        return (struct merit){grade, (here - there) / weight};
    /* A light topic may grow, so it must not gather on a node that has a few heavy replicas. */
    return (struct merit){e->tally->is_weighed && here <= there ? 0 : grade + 2, here - there};
}

/* A position in the pile of the offer's source, or -1. */
static int32_t choose(struct evening *e, const struct offer *o)
{
    struct pile *pile = &e->piles[o->from];
    int32_t best = -1, candidates = 0;
    struct merit highest = {0};

    for (int32_t seen = 0; seen < pile->count && candidates < CANDIDATES_MAX; seen++) {
        pile->cursor = pile->cursor + 1 < pile->count ? pile->cursor + 1 : 0;

        struct item item = pile->items[pile->cursor];

        if ((double)item.weight < o->least || (double)item.weight > o->most ||
            (e->leaders && (item.heirs >> o->to % 64 & 1) == 0))
            continue;

        struct merit m = merit_of(e, o, item);

        if (m.grade == 0)
            continue;
        if (m.grade > highest.grade || (m.grade == highest.grade && m.value > highest.value)) {
            if (!can_move(e, item.slot, o->to))
                continue;
            highest = m;
            best = pile->cursor;
        }
        candidates++;
    }
    return best;
}

/* ---- a pass ---- */

static double load_of(const struct evening *e, int32_t node)
{
    if (e->b->reason == MOVE_FOR_FULL_DISK)
        return -headroom_share(&e->b->headroom[node]);
    return e->b->reason == MOVE_FOR_COUNTS ? e->tally->of_node[node] : level_of(e, node);
}

static void hand_over(struct evening *e, int32_t from, int32_t position, int32_t to)
{
    struct balance *b = e->b;
    struct pile *pile = &e->piles[from];
    struct item item = pile->items[position];

    pile->items[position] = pile->items[--pile->count];
    if (e->leaders)
        balance_reorder(b, balance_slot_on(b, item.partition, to), item.slot);
    else
        balance_assign(b, item.slot, to);
    add_item(e, item.slot);
    e->load[from] = load_of(e, from);
    e->load[to] = load_of(e, to);
}

/* An insertion sort, because one move leaves the order almost intact. */
static void sort_nodes(struct evening *e)
{
    for (int32_t i = 1; i < e->b->layout->node_count; i++) {
        int32_t node = e->order[i], at = i;

        for (; at > 0 && e->load[e->order[at - 1]] > e->load[node]; at--)
            e->order[at] = e->order[at - 1];
        e->order[at] = node;
    }
}

/* The controller's moves close the other slots of their partitions. */
static void drop_closed(const struct evening *e, struct pile *pile)
{
    int32_t kept = 0;

    for (int32_t i = 0; i < pile->count; i++)
        if (is_open(e, pile->items[i].slot))
            pile->items[kept++] = pile->items[i];
    pile->count = kept;
    pile->pruned_at = e->b->change_count;
}

static bool try_move(struct evening *e, int32_t from, int32_t to)
{
    struct offer o = {.from = from, .to = to};

    if (!takes(e, to) || !make_offer(e, &o) || (!e->leaders && !reaches_rack(e, from, to)))
        return false;

    int32_t position = choose(e, &o);

    if (position >= 0)
        hand_over(e, from, position, to);
    else if (e->b->is_unattended &&
             e->piles[from].pruned_at + e->piles[from].count < e->b->change_count)
        drop_closed(e, &e->piles[from]);
    return position >= 0;
}

/* One move, from the fullest node that can give to the emptiest node that can take from it. */
static bool move_directly(struct evening *e)
{
    int32_t nodes = e->b->layout->node_count;

    sort_nodes(e);
    for (int32_t high = nodes - 1; high > 0; high--) {
        int32_t from = e->order[high];
        bool *blocked = &e->blocked[(size_t)from * (size_t)nodes];

        for (int32_t low = 0; low < high && !e->exhausted[from]; low++) {
            if (!blocked[e->order[low]] && try_move(e, from, e->order[low]))
                return true;
            blocked[e->order[low]] = true;
        }
        e->exhausted[from] = true;
    }
    return false;
}

/* A move may open a way that was blocked, so this repeats until nothing moves. */
static void run_pass(struct evening *e, enum move_reason reason)
{
    size_t nodes = (size_t)e->b->layout->node_count;

    e->b->reason = reason;
    for (int32_t n = 0; n < e->b->layout->node_count; n++)
        e->load[n] = load_of(e, n);
    for (bool moved = true; moved;) {
        memset(e->blocked, 0, nodes * nodes * sizeof *e->blocked);
        memset(e->exhausted, 0, nodes * sizeof *e->exhausted);
        memset(e->rack_ways, WAY_UNTRIED, nodes * nodes);
        for (moved = false; move_directly(e);)
            moved = true;
    }
}

/* ---- leaders: chains ---- */

struct link {
    bool seen;
    int32_t from, position; /* the node is reached by this entry of that node's pile */
};

/* Searches breadth first for a node that leads two fewer than `start`. Returns it, or -1. */
static int32_t find_chain(const struct evening *e, int32_t start, struct link *links,
                          int32_t *queue)
{
    const struct balance *b = e->b;
    int32_t length = 0;

    links[start].seen = true;
    queue[length++] = start;
    for (int32_t head = 0; head < length; head++) {
        const struct pile *pile = &e->piles[queue[head]];

        for (int32_t i = 0; i < pile->count; i++) {
            int32_t p = b->slots[pile->items[i].slot].partition;

            if (pile->items[i].weight > e->tally->light_max)
                continue; /* EV1 */
            for (int32_t s = b->first[p] + 1; s < b->first[p + 1]; s++) {
                int32_t node = b->slots[s].node;

                if (links[node].seen || !b->slots[s].may_lead || !b->receives[node])
                    continue;
                links[node] = (struct link){true, queue[head], i};
                if (b->leaders.of_node[node] + 2 <= b->leaders.of_node[start])
                    return node;
                queue[length++] = node;
            }
        }
    }
    return -1;
}

/* Two nodes that share no partition can still even out, if the nodes between them each pass one
 * leader on. Nodes that a fuller node has searched in vain are of no use to an emptier one. */
static bool move_along_chain(struct evening *e, struct link *links, int32_t *queue)
{
    int32_t nodes = e->b->layout->node_count;

    memset(links, 0, (size_t)nodes * sizeof *links);
    sort_nodes(e);
    for (int32_t high = nodes - 1; high > 0; high--) {
        int32_t start = e->order[high];
        int32_t node = links[start].seen ? -1 : find_chain(e, start, links, queue);

        if (node < 0)
            continue;
        for (; node != start; node = links[node].from)
            hand_over(e, links[node].from, links[node].position, node);
        return true;
    }
    return false;
}

static void move_along_chains(struct evening *e)
{
    struct link *links = xcalloc((size_t)e->b->layout->node_count + 1, sizeof *links);
    int32_t *queue = xcalloc((size_t)e->b->layout->node_count + 1, sizeof *queue);

    while (move_along_chain(e, links, queue))
        continue;
    free(queue);
    free(links);
}

/* ---- the order of the passes ---- */

/* The controller plans again after a few steps. So it needs no second round, leaves the counts
 * until nothing else is to do, and could not finish a chain. */
static void even_out(struct balance *b, bool leaders)
{
    struct evening e;

    evening_init(&e, b, leaders);
    for (int round = 0; round < (b->is_unattended ? 1 : ROUNDS_MAX); round++) {
        int64_t changes = b->change_count;

        if (e.tally->is_weighed)
            run_pass(&e, leaders ? MOVE_FOR_TRAFFIC : MOVE_FOR_BYTES);
        if (!b->is_unattended || b->change_count == 0)
            run_pass(&e, MOVE_FOR_COUNTS);
        if (leaders && !b->is_unattended)
            move_along_chains(&e);
        if (b->change_count == changes)
            break;
    }
    evening_deinit(&e);
}

void evening_relieve(struct balance *b)
{
    struct evening e;

    evening_init(&e, b, false);
    run_pass(&e, MOVE_FOR_FULL_DISK);
    e.narrows = true;
    run_pass(&e, MOVE_FOR_FULL_DISK);
    evening_deinit(&e);
}

void evening_replicas(struct balance *b)
{
    even_out(b, false);
}

void evening_leaders(struct balance *b)
{
    even_out(b, true);
}
