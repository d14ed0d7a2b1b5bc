#include "broker/healing/history.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/fsm.h"

void healing_memory_clear(struct healing_memory *m)
{
    free(m->replicas);
    free(m->brokers);
    *m = (struct healing_memory){0};
}

static int by_key(const void *left, const void *right)
{
    const struct replica_history *x = left, *y = right;
    int order = uuid_cmp(&x->topic_id, &y->topic_id);

    if (order == 0)
        order = (x->index > y->index) - (x->index < y->index);
    return order != 0 ? order : (x->node_id > y->node_id) - (x->node_id < y->node_id);
}

static struct replica_history *find(const struct healing_memory *m, const struct uuid *topic_id,
                                    int32_t index, int32_t node_id)
{
    const struct replica_history key = {.topic_id = *topic_id, .index = index, .node_id = node_id};

    return m->count > 0 ? bsearch(&key, m->replicas, (size_t)m->count, sizeof key, by_key) : NULL;
}

const struct replica_history *history_find(const struct healing_memory *m, const struct layout *l,
                                           const struct layout_partition *p, int32_t node_id)
{
    return find(m, &l->topics[p->topic].id, p->index, node_id);
}

/* ---- the image ---- */

/* One round's step from the old memory to the new one. */
struct update {
    const struct healing_round *round;
    const struct layout *layout;
    const struct healing_memory *old;
    struct healing_memory next;
    size_t capacity; /* of next.replicas */
};

/* HL8: a new controller cannot know whether a wait has just ended, so it counts from now. */
static void carry_brokers(struct update *u)
{
    const struct healing_memory *old = u->old;
    int64_t now_ms = u->round->now_ms;

    u->next.broker_count = u->layout->node_count;
    u->next.brokers = xcalloc((size_t)u->next.broker_count + 1, sizeof *u->next.brokers);
    for (int32_t n = 0, k = 0; n < u->next.broker_count; n++) {
        const struct layout_node *node = &u->layout->nodes[n];
        struct broker_history *b = &u->next.brokers[n];

        while (k < old->broker_count && old->brokers[k].id < node->id)
            k++;
        if (k < old->broker_count && old->brokers[k].id == node->id && !node->maintenance)
            *b = old->brokers[k];
        else
            *b = (struct broker_history){.id = node->id,
                                         .resumed_ms = MUTANT(636) ? HISTORY_NEVER : now_ms,
                                         .window_ms = now_ms,
                                         .gained_ms = HISTORY_NEVER,
                                         .failing_ms = HISTORY_NEVER,
                                         .failed_ms = HISTORY_NEVER};
    }
}

static enum history_condition condition_of(const struct image *i, const struct partition_image *p,
                                           const struct layout_node *n)
{
    if (!n->up)
        return HISTORY_BLOCKED;
    if (!replica_is_live(i, p, n->id))
        return HISTORY_OFFLINE;
    if (layout_holds((struct int32_array){p->isr, p->isr_count}, n->id))
        return HISTORY_IN_SYNC;
    if (replica_may_be_in_sync(i, p, n->id))
        return HISTORY_FETCHING;
    return replica_directory_state(i, p, n->id) == DIRECTORY_RECOVERING ? HISTORY_RECOVERING
                                                                        : HISTORY_BLOCKED;
}

/* The time between two rounds counts only if both agree on whether the replica is in sync. Returns
 * false if the history has ended. */
static bool advance(const struct update *u, struct replica_history *h, enum history_condition now)
{
    int64_t now_ms = u->round->now_ms, timeout_ms = history_timeout_ms(u->round);
    int64_t elapsed_ms = MAX(now_ms - u->old->round_ms, (int64_t)0);
    enum history_condition was = h->condition;

    if (was != HISTORY_IN_SYNC && now != HISTORY_IN_SYNC)
        h->out_ms = MIN(h->out_ms + elapsed_ms, timeout_ms);
    else if (was == now && !MUTANT(631))
        h->out_ms -= elapsed_ms / 2;
    if (was != now) {
        h->condition = now;
        h->since_ms = now_ms;
        h->has_relapsed = h->has_relapsed || (was <= HISTORY_FETCHING && now > was);
        h->spared_ms = now == HISTORY_FETCHING && was > now ? now_ms : HISTORY_NEVER;
        h->own_bytes = -1;
    }
    if (now != HISTORY_IN_SYNC || MUTANT(631))
        return true;
    return !h->is_new && h->out_ms > 0 && now_ms - h->since_ms < timeout_ms && !MUTANT(630);
}

static void carry_replica(struct update *u, int32_t partition, const struct partition_image *state,
                          int32_t node_id)
{
    const struct layout_partition *p = &u->layout->partitions[partition];
    const struct replica_history *old = history_find(u->old, u->layout, p, node_id);
    int32_t node = layout_find(u->layout, node_id);
    enum history_condition now = condition_of(u->round->image, state, &u->layout->nodes[node]);
    bool is_new = layout_holds(p->adding, node_id);
    int64_t now_ms = u->round->now_ms;
    struct replica_history h;

    /* HL2 */
    if (u->layout->nodes[node].maintenance || (is_new && state->move_reason == MOVE_BY_OPERATOR))
        return;
    if (old != NULL) {
        h = *old;
        if (!advance(u, &h, now))
            return;
    } else if (now == HISTORY_IN_SYNC) {
        return;
    } else {
        bool is_first_look = is_new || u->next.brokers[node].resumed_ms >= u->old->round_ms;

        h = (struct replica_history){.topic_id = u->layout->topics[p->topic].id,
                                     .index = p->index,
                                     .node_id = node_id,
                                     .condition = now,
                                     .since_ms = now_ms,
                                     .spared_ms = is_first_look ? now_ms : HISTORY_NEVER,
                                     .own_bytes = -1};
    }
    h.partition = partition;
    h.node = node;
    h.is_new = is_new;
    if ((size_t)u->next.count == u->capacity) {
        u->capacity = MAX(2 * u->capacity, (size_t)64);
        u->next.replicas = xrealloc(u->next.replicas, u->capacity * sizeof h);
    }
    u->next.replicas[u->next.count++] = h;
}

void history_take_image(struct healing_memory *m, const struct healing_round *r,
                        const struct layout *l)
{
    struct update u = {
        .round = r, .layout = l, .old = m, .next = {.round_ms = r->now_ms, .waited = m->waited}};

    carry_brokers(&u);
    for (int32_t at = 0; at < l->partition_count; at++) {
        const struct layout_partition *p = &l->partitions[at];

        if (m->count == 0 && p->isr.n == p->replicas.n + p->removing.n)
            continue;

        const struct partition_image *state =
            topic_partition(image_topic_by_id(r->image, &l->topics[p->topic].id), p->index);

        for (int16_t k = 0; k < state->replica_count; k++)
            carry_replica(&u, at, state, state->replicas[k]);
    }
    if (u.next.count > 0)
        qsort(u.next.replicas, (size_t)u.next.count, sizeof *u.next.replicas, by_key);
    healing_memory_clear(m);
    *m = u.next;
}

/* ---- progress ---- */

static void add_bounded(int64_t *sum, int64_t bytes)
{
    const int64_t most = INT64_MAX / 4;

    *sum = MAX(MIN(*sum + bytes, most), -most);
}

/* Only growth counts, because retention and compaction shrink two replicas at different times. */
static void measure(struct broker_history *b, struct replica_history *h, int64_t own_bytes,
                    int64_t leader_bytes)
{
    if (h->own_bytes >= 0) {
        int64_t grown_bytes = MAX(own_bytes - h->own_bytes, (int64_t)0);

        if (h->is_new)
            add_bounded(&b->copied_bytes, grown_bytes);
        else
            add_bounded(&b->gained_bytes,
                        grown_bytes - MAX(leader_bytes - h->leader_bytes, (int64_t)0));
    }
    h->own_bytes = own_bytes;
    h->leader_bytes = leader_bytes;
}

void history_take_load(struct healing_memory *m, const struct layout *l,
                       const struct peer_load *load)
{
    for (int32_t t = 0; t < load->topics.n && m->count > 0; t++) {
        const struct peer_load_peer_load_topic *topic = &load->topics.v[t];

        for (int32_t k = 0; k < topic->replicas.n; k++) {
            const struct peer_load_peer_load_replica *replica = &topic->replicas.v[k];
            struct replica_history *h =
                find(m, &topic->topic_id, replica->partition, load->node_id);

            if (h != NULL && h->condition == HISTORY_FETCHING)
                measure(&m->brokers[h->node], h, replica->local_bytes,
                        l->partitions[h->partition].copy_bytes);
        }
    }
}

/* Producers write in bursts, so a shorter window would show gains of a follower that falls behind.
 */
static bool window_is_over(const struct healing_round *r, const struct broker_history *b)
{
    return r->now_ms - b->window_ms >= history_timeout_ms(r) / 2;
}

void history_credit_progress(struct healing_memory *m, const struct healing_round *r)
{
    for (int32_t k = 0; k < m->count; k++) {
        struct replica_history *h = &m->replicas[k];
        const struct broker_history *b = &m->brokers[h->node];

        if (h->condition != HISTORY_FETCHING || !window_is_over(r, b) ||
            (h->is_new ? b->copied_bytes : b->gained_bytes) <= 0)
            continue;

        /* That time was added to the count, and now counts as time in sync instead. */
        int64_t gaining_ms = r->now_ms - MAX(b->window_ms, h->since_ms);

        h->out_ms = MAX(h->out_ms - gaining_ms - gaining_ms / 2, (int64_t)0);
        h->spared_ms = r->now_ms;
    }
    for (struct broker_history *b = m->brokers; b < m->brokers + m->broker_count; b++) {
        if (!window_is_over(r, b))
            continue;
        if (b->gained_bytes > 0)
            b->gained_ms = r->now_ms;
        b->window_ms = r->now_ms;
        b->copied_bytes = b->gained_bytes = 0;
    }
}
