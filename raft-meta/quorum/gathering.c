#include "raft-meta/quorum/gathering.h"

#include "protocol/base/elapsed.h"

#define SMOOTHING   8
#define NODE_STRIDE 21 /* three nodes with up to so many lanes share no bit */

static bool is_prompt(const struct gathering *g, uint64_t since_ns, uint64_t now_ns)
{
    return elapsed_ns(now_ns, since_ns) < g->commit_ns;
}

static void note_lane(struct gathering *g, uint64_t lane, size_t items, uint64_t now_ns)
{
    if ((g->absent_lanes & lane) != 0 && is_prompt(g, g->committed_ns, now_ns)) {
        g->absent_lanes &= ~lane;
        g->prompt_lanes |= lane;
    }
    if (items > 1)
        g->next.busy_lanes |= lane;
}

static struct burst *burst_of_producer(struct gathering *g, const MetaTxnProducer *p,
                                       uint64_t now_ns)
{
    struct burst *b = &g->bursts[(uint64_t)p->id % GATHERING_PRODUCERS];

    if (b->producer_id != p->id || b->producer_epoch != p->epoch)
        *b = (struct burst){.producer_id = p->id,
                            .producer_epoch = p->epoch,
                            .previous_count = b->producer_id == p->id ? b->count : 0,
                            .began_ns = now_ns};
    return b;
}

static void join_burst(struct gathering *g, struct burst *b, bool is_alone, uint64_t now_ns)
{
    if (is_prompt(g, b->began_ns, now_ns))
        b->count++;
    if (is_alone && !g->next.is_awaited)
        g->next.burst = b;
}

static void note_item(struct gathering *g, const MetaGroupBatch__Item *item, bool is_alone,
                      uint64_t now_ns)
{
    if (item->body_case == META_GROUP_BATCH__ITEM__BODY_TXN_END && !item->txn_end->bumps_epoch)
        g->next.has_v1_end = true;
    if (item->body_case != META_GROUP_BATCH__ITEM__BODY_TXN_ENROL ||
        item->txn_enrol->producer == NULL)
        return;

    const MetaTxnProducer *p = item->txn_enrol->producer;

    if (p->coordinator_epoch == 0)
        join_burst(g, burst_of_producer(g, p, now_ns), is_alone, now_ns);
    else if (is_alone)
        join_burst(g, &g->after_v1_end, true, now_ns);
}

static void note_batch(struct gathering *g, int32_t node, const MetaCommand *c, uint64_t now_ns)
{
    const MetaGroupBatch *batch = c->group_batch; /* `txn_batch` is the same member of the union */
    uint64_t lane = UINT64_C(1) << (((uint64_t)node * NODE_STRIDE + c->lane) % 64);

    note_lane(g, lane, batch->n_items, now_ns);
    for (size_t i = 0; i < batch->n_items; i++)
        note_item(g, batch->items[i], batch->n_items == 1, now_ns);
    g->next.is_awaited = true;
}

/* X5: under the older protocol, the producer's next transaction waits for `written`. */
static void note_report(struct gathering *g, const MetaRetireMarkers *r, uint64_t now_ns)
{
    g->next.has_report = true;
    for (size_t i = 0; i < r->n_items; i++) {
        if (r->items[i]->written != 0) {
            join_burst(g, &g->after_v1_end, true, now_ns);
            g->next.is_awaited = true;
            return;
        }
    }
}

void gathering_on_command(struct gathering *g, int32_t node, const MetaCommand *c, uint64_t now_ns)
{
    if (!g->next.is_awaited && !g->next.has_report)
        g->next.first_ns = now_ns;
    if (c->body_case == META_COMMAND__BODY_RETIRE_MARKERS)
        note_report(g, c->retire_markers, now_ns);
    else if (c->body_case == META_COMMAND__BODY_GROUP_BATCH ||
             c->body_case == META_COMMAND__BODY_TXN_BATCH)
        note_batch(g, node, c, now_ns);
    else
        g->next.must_go = true;
}

void gathering_on_entry(struct gathering *g, bool is_full, uint64_t now_ns)
{
    g->sent_ns = now_ns;
    g->sent = g->next;
    g->next = (struct gathered){.must_go = is_full};
}

void gathering_on_commit(struct gathering *g, uint64_t now_ns)
{
    uint64_t took_ns = MIN(elapsed_ns(now_ns, g->sent_ns), GATHERING_NS_MAX);

    g->commit_ns = ((SMOOTHING - 1) * g->commit_ns + took_ns) / SMOOTHING;
    g->committed_ns = now_ns;
    g->prompt_lanes &= ~g->absent_lanes;
    g->absent_lanes = g->sent.busy_lanes;
    if (g->sent.has_v1_end)
        g->after_v1_end =
            (struct burst){.previous_count = g->after_v1_end.count, .began_ns = now_ns};
}

uint64_t gathering_until_ns(const struct gathering *g)
{
    const struct burst *b = g->next.burst;
    uint64_t last_ns = MAX(g->next.first_ns, g->committed_ns) + g->commit_ns;

    if (g->next.must_go || g->commit_ns < GATHERING_NS_MIN)
        return 0;
    if (!g->next.is_awaited)
        return g->next.has_report ? last_ns : 0;
    if ((g->absent_lanes & g->prompt_lanes) != 0)
        return g->committed_ns + g->commit_ns;
    return b != NULL && b->count < b->previous_count ? MIN(b->began_ns + g->commit_ns, last_ns) : 0;
}
