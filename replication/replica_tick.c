/* replication/replica_tick.c -- the tick: lagging followers, the ISR, and the totals for metrics.
 *
 * A round visits the replicas that are due, in slices, because Raft's heartbeats share its thread.
 * A replica is quiet if a tick would change nothing, however much time passes. It is then left out
 * until an event makes it due again (R20). Each round also visits a fixed number of quiet replicas,
 * to find what their logs have changed without a report.
 */
#include "replication/first_sequences.h"
#include "replication/follower_stall.h"
#include "replication/replica_internal.h"

#include "storage/log/log_txn.h"

#define SLICE_MAX       500 /* replicas; less than a millisecond */
#define QUIET_PER_ROUND 128

/* ---- the two lists ---- */

/* Those that this round has visited stand last. */
static void move_to_due(struct replica_manager *m, struct replica *r) REQUIRES(m->lock)
{
    list_remove(&r->tick_node);
    r->is_in_quiet = false;
    if (r->round == m->round)
        list_push_back(&m->to_tick, &r->tick_node);
    else
        list_push_front(&m->to_tick, &r->tick_node);
}

void replica_make_due(struct replica *r)
{
    struct replica_manager *m = r->manager;

    if (!r->is_quiet)
        return;
    r->is_quiet = false;
    if (r->removed || atomic_exchange(&r->is_woken, true))
        return;

    struct replica *top = atomic_load(&m->woken);

    do
        r->next_woken = top;
    while (!atomic_compare_exchange_weak(&m->woken, &top, r));
}

void replica_manager_take_woken(struct replica_manager *m)
{
    for (struct replica *r = atomic_exchange(&m->woken, NULL), *next; r != NULL; r = next) {
        next = r->next_woken;
        atomic_store(&r->is_woken, false); /* from now on it can be pushed again */
        if (r->is_in_quiet && list_linked(&r->tick_node))
            move_to_due(m, r);
    }
}

static void make_quiet(struct replica_manager *m, struct replica *r) REQUIRES(r->lock)
{
    r->is_quiet = true;
    mutex_lock(&m->lock);
    if (list_linked(&r->tick_node)) { /* otherwise it is being removed */
        list_remove(&r->tick_node);
        list_push_back(&m->quiet, &r->tick_node);
        r->is_in_quiet = true;
    }
    mutex_unlock(&m->lock);
}

static void begin_round(struct replica_manager *m) REQUIRES(m->lock)
{
    m->is_round_begun = true;
    for (int i = 0; i < QUIET_PER_ROUND && !list_empty(&m->quiet); i++)
        move_to_due(m, list_entry(list_first(&m->quiet), struct replica, tick_node));
}

/* Those that this round has not had, each with a reference; fewer than SLICE_MAX: the last. */
static int take_slice(struct replica_manager *m, struct replica *slice[SLICE_MAX])
{
    struct list_node *n;
    int count = 0;

    mutex_lock(&m->lock);
    replica_manager_take_woken(m);
    if (!m->is_round_begun)
        begin_round(m);
    while (count < SLICE_MAX && (n = list_first(&m->to_tick)) != NULL) {
        struct replica *r = list_entry(n, struct replica, tick_node);

        if (r->round == m->round)
            break;
        r->round = m->round;
        list_remove(n);
        list_push_back(&m->to_tick, n);
        slice[count++] = replica_ref(r);
    }
    mutex_unlock(&m->lock);
    return count;
}

/* ---- the totals ---- */

/* Bit i is set if the replica counts for total i. */
static unsigned totals_of(const struct replica *r) REQUIRES(r->lock)
{
    const struct partition *p = r->partition;

    if (r->removed)
        return 0;
    return 1u << TOTAL_REPLICAS | (unsigned)r->ticked.is_offline << TOTAL_OFFLINE |
           (unsigned)(replica_role(r) == PARTITION_LEADER) << TOTAL_LEADERS |
           (unsigned)partition_under_replicated(p) << TOTAL_UNDER_REPLICATED |
           (unsigned)partition_reassigning(p) << TOTAL_REASSIGNING |
           (unsigned)partition_under_min_isr(p) << TOTAL_UNDER_MIN_ISR;
}

void replica_update_totals(struct replica *r)
{
    unsigned now = totals_of(r);

    for (int i = 0; now != r->counted_in && i < REPLICA_TOTALS; i++)
        (void)atomic_fetch_add(&r->manager->standing[i],
                               (int64_t)(now >> i & 1) - (int64_t)(r->counted_in >> i & 1));
    r->counted_in = now;
}

static void end_round(struct replica_manager *m)
{
    for (int i = 0; i < REPLICA_TOTALS; i++) {
        atomic_store_explicit(&m->totals[i].value,
                              (uint64_t)atomic_load(&m->standing[i]) + m->counting[i],
                              memory_order_relaxed);
        m->counting[i] = 0;
    }
    m->has_suspected_stall = m->suspects_stall;
    m->suspects_stall = false;
    mutex_lock(&m->lock);
    m->round++;
    m->is_round_begun = false;
    mutex_unlock(&m->lock);
}

/* ---- one replica ---- */

/* R20: none of the three parts of tick_one() has anything to do. */
static bool may_be_quiet(struct replica *r, const struct log_view *view) REQUIRES(r->lock)
{
    int64_t high_watermark = partition_high_watermark(r->partition);
    struct producer_view open;

    if (partition_role(r->partition) != PARTITION_LEADER)
        return true;
    return partition_is_quiet(r->partition, view) && !(r->is_tiered && r->holds_retention) &&
           !(r->compacted && r->ticked.cleaned_offset > partition_removal_offset(r->partition)) &&
           log_last_stable_offset(r->log, high_watermark) == high_watermark &&
           !log_oldest_open(r->log, &open);
}

static void tick_one(struct replica_manager *m, struct replica *r, uint64_t lag_max_ns)
{
    struct effects effects;

    mutex_lock(&r->lock);
    if (r->is_tiered)
        replica_tier_trim(r);
    if (replica_note_unlocked_facts(r))
        replica_count_move(r);

    struct log_view view = replica_log_view(r);
    uint64_t now_ns = replica_now_ns(r);

    if (r->is_appending) /* R19: `view` may have records that the append has not reported yet */
        replica_fire_follower_watches(r);
    partition_on_tick(r->partition, &view, lag_max_ns, now_ns, &effects);
    m->suspects_stall |= partition_suspects_stall(r->partition, &view, now_ns);
    (void)!replica_advance_due_start(r, now_ns); /* an offline log reports itself */

    bool quiet = !r->is_appending && may_be_quiet(r, &view);

    DCHECK(!r->is_quiet || (quiet && effects.count == 0 && totals_of(r) == r->counted_in));
    replica_apply(r, &effects);
    replica_update_totals(r);
    r->is_quiet = false;
    if (quiet)
        make_quiet(m, r);
    mutex_unlock(&r->lock);
    replica_tell_node(r, &effects);
    replica_tick_removal(r);
    replica_tick_txns(r);
}

void replica_manager_set_disk_stall(struct replica_manager *m, uint64_t stall_ns)
{
    atomic_store(&m->is_disk_stalled, stall_ns >= STALL_TICK_NS);
}

uint64_t replica_manager_tick_interval_ns(const struct replica_manager *m, uint64_t usual_ns)
{
    return m->has_suspected_stall ? MIN(STALL_TICK_NS, usual_ns) : usual_ns;
}

bool replica_manager_tick(struct replica_manager *m, uint64_t lag_max_ns)
{
    struct replica *slice[SLICE_MAX];
    int count = take_slice(m, slice);
    bool is_over = count < SLICE_MAX;

    for (int i = 0; i < count; i++) {
        tick_one(m, slice[i], lag_max_ns);
        replica_unref(slice[i]);
    }
    if (is_over) {
        end_round(m);
        first_sequences_expire(m->first_sequences);
    }
    return is_over;
}
