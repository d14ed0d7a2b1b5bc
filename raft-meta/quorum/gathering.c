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

/* Returns the item's burst, or NULL if the item is no enrolment by a partition leader. */
static const struct enrolment_burst *note_item(struct gathering *g,
                                               const MetaGroupBatch__Item *item, uint64_t now_ns)
{
    const MetaTxnProducer *p = item->body_case == META_GROUP_BATCH__ITEM__BODY_TXN_ENROL
                                   ? item->txn_enrol->producer
                                   : NULL;

    if (p == NULL || p->coordinator_epoch != 0)
        return NULL;

    struct enrolment_burst *b = &g->bursts[(uint64_t)p->id % GATHERING_PRODUCERS];

    if (b->producer_id != p->id || b->producer_epoch != p->epoch)
        *b = (struct enrolment_burst){.producer_id = p->id,
                                      .producer_epoch = p->epoch,
                                      .previous_count = b->producer_id == p->id ? b->count : 0,
                                      .began_ns = now_ns};
    if (is_prompt(g, b->began_ns, now_ns))
        b->count++;
    return b;
}

/* X5: under the older protocol, the producer's next transaction waits for `written`. */
static bool is_unawaited_report(const MetaCommand *c)
{
    if (c->body_case != META_COMMAND__BODY_RETIRE_MARKERS)
        return false;
    for (size_t i = 0; i < c->retire_markers->n_items; i++) {
        if (c->retire_markers->items[i]->written != 0)
            return false;
    }
    return true;
}

void gathering_on_command(struct gathering *g, int32_t node, const MetaCommand *c, uint64_t now_ns)
{
    if (!g->next.has_batch && !g->next.has_report)
        g->next.first_ns = now_ns;
    if (is_unawaited_report(c)) {
        g->next.has_report = true;
        return;
    }
    if (c->body_case != META_COMMAND__BODY_GROUP_BATCH &&
        c->body_case != META_COMMAND__BODY_TXN_BATCH) {
        g->next.must_go = true;
        return;
    }

    const MetaGroupBatch *batch = c->group_batch; /* `txn_batch` is the same member of the union */
    uint64_t lane = UINT64_C(1) << (((uint64_t)node * NODE_STRIDE + c->lane) % 64);

    note_lane(g, lane, batch->n_items, now_ns);
    for (size_t i = 0; i < batch->n_items; i++) {
        const struct enrolment_burst *b = note_item(g, batch->items[i], now_ns);

        if (!g->next.has_batch && batch->n_items == 1)
            g->next.burst = b;
    }
    g->next.has_batch = true;
}

void gathering_on_entry(struct gathering *g, bool is_full, uint64_t now_ns)
{
    g->sent_ns = now_ns;
    g->sent_lanes = g->next.busy_lanes;
    g->next = (struct gathered){.must_go = is_full};
}

void gathering_on_commit(struct gathering *g, uint64_t now_ns)
{
    uint64_t took_ns = MIN(elapsed_ns(now_ns, g->sent_ns), GATHERING_NS_MAX);

    g->commit_ns = ((SMOOTHING - 1) * g->commit_ns + took_ns) / SMOOTHING;
    g->committed_ns = now_ns;
    g->prompt_lanes &= ~g->absent_lanes;
    g->absent_lanes = g->sent_lanes;
}

uint64_t gathering_until_ns(const struct gathering *g)
{
    const struct enrolment_burst *b = g->next.burst;
    uint64_t last_ns = MAX(g->next.first_ns, g->committed_ns) + g->commit_ns;

    if (g->next.must_go || g->commit_ns < GATHERING_NS_MIN)
        return 0;
    if (!g->next.has_batch)
        return g->next.has_report ? last_ns : 0;
    if ((g->absent_lanes & g->prompt_lanes) != 0)
        return g->committed_ns + g->commit_ns;
    return b != NULL && b->count < b->previous_count ? MIN(b->began_ns + g->commit_ns, last_ns) : 0;
}
