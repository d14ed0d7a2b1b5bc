#include "broker/planner/balance.h"

#include <stdlib.h>

/* A move is the best of this many candidates, which keeps its cost independent of the cluster. */
#define CANDIDATES_MAX 32
/* It is prime and above any slot count, so multiples of it visit each slot once. */
#define SCATTER 2147483647

/* ---- the working copy ---- */

static size_t topic_cell(const struct balance *b, int32_t partition, int32_t node)
{
    const struct layout *l = b->layout;

    return (size_t)l->partitions[partition].topic * (size_t)l->node_count + (size_t)node;
}

static void tally_init(struct balance_tally *t, const struct layout *l)
{
    t->of_node = xcalloc((size_t)l->node_count + 1, sizeof *t->of_node);
    t->of_topic = xcalloc((size_t)l->topic_count * (size_t)l->node_count + 1, sizeof *t->of_topic);
}

static void tally_add(struct balance *b, struct balance_tally *t, int32_t slot, int32_t change)
{
    const struct balance_slot *s = &b->slots[slot];

    t->of_node[s->node] += change;
    t->of_topic[topic_cell(b, s->partition, s->node)] += change;
}

static void count_slot(struct balance *b, int32_t slot, int32_t change)
{
    tally_add(b, &b->replicas, slot, change);
    if (slot == b->first[b->slots[slot].partition])
        tally_add(b, &b->leaders, slot, change);
}

/* A rack's number is the index of its first node. */
static int32_t rack_number(const struct layout *l, int32_t node)
{
    for (int32_t n = 0; n < node && !str_is_null(l->nodes[node].rack); n++)
        if (str_eq(l->nodes[n].rack, l->nodes[node].rack))
            return n;
    return node;
}

void balance_init(struct balance *b, const struct layout *l)
{
    size_t nodes = (size_t)l->node_count + 1, partitions = (size_t)l->partition_count + 1;

    *b = (struct balance){.layout = l,
                          .first = xcalloc(partitions, sizeof *b->first),
                          .open_leader = xcalloc(partitions, sizeof *b->open_leader),
                          .receives = xcalloc(nodes, sizeof *b->receives),
                          .rack = xcalloc(nodes, sizeof *b->rack)};
    tally_init(&b->replicas, l);
    tally_init(&b->leaders, l);
    for (int32_t n = 0; n < l->node_count; n++) {
        b->receives[n] = l->nodes[n].broker && l->nodes[n].up && !l->nodes[n].maintenance;
        b->rack[n] = rack_number(l, n);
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
        }
    }
}

void balance_deinit(struct balance *b)
{
    free(b->leaders.of_topic);
    free(b->leaders.of_node);
    free(b->replicas.of_topic);
    free(b->replicas.of_node);
    free(b->rack);
    free(b->receives);
    free(b->open_leader);
    free(b->first);
    free(b->slots);
}

void balance_assign(struct balance *b, int32_t slot, int32_t node)
{
    count_slot(b, slot, -1);
    b->slots[slot].node = node;
    count_slot(b, slot, 1);
}

void balance_reorder(struct balance *b, int32_t from_slot, int32_t to_slot)
{
    struct balance_slot moved = b->slots[from_slot];
    int32_t step = from_slot < to_slot ? 1 : -1;

    tally_add(b, &b->leaders, b->first[moved.partition], -1);
    for (int32_t s = from_slot; s != to_slot; s += step)
        b->slots[s] = b->slots[s + step];
    b->slots[to_slot] = moved;
    tally_add(b, &b->leaders, b->first[moved.partition], 1);
}

/* ---- racks ---- */

static int32_t slot_on(const struct balance *b, int32_t partition, int32_t node)
{
    for (int32_t s = b->first[partition]; s < b->first[partition + 1]; s++)
        if (b->slots[s].node == node)
            return s;
    return -1;
}

/* How many other replicas of the slot's partition are in the rack of `node`. */
static int32_t neighbours(const struct balance *b, int32_t slot, int32_t node)
{
    int32_t p = b->slots[slot].partition, count = 0;

    for (int32_t s = b->first[p]; s < b->first[p + 1]; s++)
        count += s != slot && b->rack[b->slots[s].node] == b->rack[node];
    return count;
}

static bool has_fewer_replicas(const struct balance *b, int32_t partition, int32_t x, int32_t y)
{
    const struct balance_tally *t = &b->replicas;

    if (t->of_node[x] != t->of_node[y])
        return t->of_node[x] < t->of_node[y];
    return t->of_topic[topic_cell(b, partition, x)] < t->of_topic[topic_cell(b, partition, y)];
}

int32_t balance_best_node(const struct balance *b, int32_t slot)
{
    int32_t p = b->slots[slot].partition, best = -1, fewest = INT32_MAX;

    for (int32_t n = 0; n < b->layout->node_count; n++) {
        if (!b->receives[n] || slot_on(b, p, n) >= 0)
            continue;

        int32_t count = neighbours(b, slot, n);

        if (count < fewest || (count == fewest && has_fewer_replicas(b, p, n, best))) {
            best = n;
            fewest = count;
        }
    }
    return best;
}

/* Moves one replica out of the partition's fullest rack. False: that would not help. */
static bool spread_once(struct balance *b, int32_t p)
{
    int32_t worst = -1, most = 0;

    for (int32_t s = b->first[p]; s < b->first[p + 1]; s++) {
        int32_t count = b->slots[s].open ? neighbours(b, s, b->slots[s].node) : 0;

        if (count > most || (count == most && worst >= 0 &&
                             has_fewer_replicas(b, p, b->slots[worst].node, b->slots[s].node))) {
            worst = s;
            most = count;
        }
    }

    int32_t node = worst >= 0 ? balance_best_node(b, worst) : -1;

    if (node < 0 || neighbours(b, worst, node) >= most)
        return false;
    balance_assign(b, worst, node);
    return true;
}

void balance_racks(struct balance *b)
{
    for (int32_t p = 0; p < b->layout->partition_count; p++)
        while (spread_once(b, p))
            continue;
}

/* ---- evening out ---- */

struct pile {
    int32_t *slots;
    int32_t count, capacity, cursor;
};

/* One run over replicas or over preferred leaders. Each move takes from a node that has at least
 * two more than the node it gives to, so the sum of the squares falls and the run ends. */
struct evening {
    struct balance *b;
    bool leaders;
    const struct balance_tally *tally;
    struct pile *piles; /* by node: what it may give away. For leaders, these are first slots. */
    int32_t *order;     /* the nodes, by rising load */
    bool *blocked;      /* [from * node_count + to]: nothing could move that way */
};

static void pile_push(struct pile *p, int32_t slot)
{
    if (p->count == p->capacity) {
        p->capacity = MAX(2 * p->capacity, 16);
        p->slots = xrealloc(p->slots, (size_t)p->capacity * sizeof *p->slots);
    }
    p->slots[p->count++] = slot;
}

static void evening_init(struct evening *e, struct balance *b, bool leaders)
{
    size_t nodes = (size_t)b->layout->node_count;
    int64_t slots = b->first[b->layout->partition_count];

    *e = (struct evening){.b = b,
                          .leaders = leaders,
                          .tally = leaders ? &b->leaders : &b->replicas,
                          .piles = xcalloc(nodes + 1, sizeof *e->piles),
                          .order = xcalloc(nodes + 1, sizeof *e->order),
                          .blocked = xcalloc(nodes * nodes + 1, sizeof *e->blocked)};
    for (size_t n = 0; n < nodes; n++)
        e->order[n] = (int32_t)n;
    /* In a scattered order, so that the candidates of one move come from several topics. */
    for (int64_t i = 0; i < slots; i++) {
        int32_t s = (int32_t)(i * SCATTER % slots), p = b->slots[s].partition;

        if (leaders ? b->open_leader[p] && s == b->first[p] : b->slots[s].open)
            pile_push(&e->piles[b->slots[s].node], s);
    }
}

static void evening_deinit(struct evening *e)
{
    for (int32_t n = 0; n < e->b->layout->node_count; n++)
        free(e->piles[n].slots);
    free(e->blocked);
    free(e->order);
    free(e->piles);
}

static bool can_move(const struct evening *e, int32_t slot, int32_t to)
{
    const struct balance *b = e->b;
    int32_t there = slot_on(b, b->slots[slot].partition, to);

    if (e->leaders)
        return there >= 0 && b->slots[there].may_lead;
    return there < 0 && neighbours(b, slot, to) <= neighbours(b, slot, b->slots[slot].node);
}

/* The best move evens out its topic the most. A replica that moves anyway costs no further copy. */
static int64_t merit(const struct evening *e, int32_t slot, int32_t to)
{
    const struct balance *b = e->b;
    const struct layout *l = b->layout;
    int32_t p = b->slots[slot].partition, from = b->slots[slot].node;
    int64_t gap =
        e->tally->of_topic[topic_cell(b, p, from)] - e->tally->of_topic[topic_cell(b, p, to)];

    /* Maintenance puts its node last, so this undoes it where possible. */
    if (e->leaders)
        return 2 * gap + (b->slots[b->first[p + 1] - 1].node == to);
    return layout_holds(l->partitions[p].replicas, l->nodes[from].id) ? gap : gap + INT32_MAX;
}

/* A position in the pile of `from`, or -1. */
static int32_t choose(struct evening *e, int32_t from, int32_t to)
{
    struct pile *pile = &e->piles[from];
    int32_t best = -1, candidates = 0;
    int64_t highest = INT64_MIN;

    for (int32_t seen = 0; seen < pile->count && candidates < CANDIDATES_MAX; seen++) {
        pile->cursor = (pile->cursor + 1) % pile->count;
        if (!can_move(e, pile->slots[pile->cursor], to))
            continue;

        int64_t value = merit(e, pile->slots[pile->cursor], to);

        candidates++;
        if (value > highest) {
            highest = value;
            best = pile->cursor;
        }
    }
    return best;
}

static void hand_over(struct evening *e, int32_t from, int32_t position, int32_t to)
{
    struct pile *pile = &e->piles[from];
    int32_t slot = pile->slots[position];

    pile->slots[position] = pile->slots[--pile->count];
    pile_push(&e->piles[to], slot);
    if (e->leaders)
        balance_reorder(e->b, slot_on(e->b, e->b->slots[slot].partition, to), slot);
    else
        balance_assign(e->b, slot, to);
}

/* An insertion sort, because one move leaves the order almost intact. */
static void sort_nodes(struct evening *e)
{
    const int32_t *load = e->tally->of_node;

    for (int32_t i = 1; i < e->b->layout->node_count; i++) {
        int32_t node = e->order[i], at = i;

        for (; at > 0 && load[e->order[at - 1]] > load[node]; at--)
            e->order[at] = e->order[at - 1];
        e->order[at] = node;
    }
}

/* One move, from the fullest node that can give to the emptiest node that can take from it. */
static bool move_directly(struct evening *e)
{
    const int32_t *load = e->tally->of_node;
    int32_t nodes = e->b->layout->node_count;

    sort_nodes(e);
    for (int32_t high = nodes - 1; high > 0; high--) {
        int32_t from = e->order[high];
        bool *blocked = &e->blocked[(size_t)from * (size_t)nodes];

        for (const int32_t *to = e->order; load[*to] + 2 <= load[from]; to++) {
            int32_t position = e->b->receives[*to] && !blocked[*to] ? choose(e, from, *to) : -1;

            if (position >= 0) {
                hand_over(e, from, position, *to);
                return true;
            }
            blocked[*to] = true;
        }
    }
    return false;
}

/* A move may open a way that was blocked, so this repeats until a whole pass moves nothing. */
static void move_all_directly(struct evening *e)
{
    size_t nodes = (size_t)e->b->layout->node_count;

    for (bool moved = true; moved;) {
        memset(e->blocked, 0, nodes * nodes * sizeof *e->blocked);
        for (moved = false; move_directly(e);)
            moved = true;
    }
}

void balance_replicas(struct balance *b)
{
    struct evening e;

    evening_init(&e, b, false);
    move_all_directly(&e);
    evening_deinit(&e);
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
            int32_t p = b->slots[pile->slots[i]].partition;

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

void balance_leaders(struct balance *b)
{
    struct link *links = xcalloc((size_t)b->layout->node_count + 1, sizeof *links);
    int32_t *queue = xcalloc((size_t)b->layout->node_count + 1, sizeof *queue);
    struct evening e;

    evening_init(&e, b, true);
    move_all_directly(&e);
    while (move_along_chain(&e, links, queue))
        continue;
    evening_deinit(&e);
    free(queue);
    free(links);
}
