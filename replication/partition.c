#include "replication/partition.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "replication/partition_internal.h"

/* Until partition_on_tick() has brought the configured one. */
#define LAG_MAX_NS_DEFAULT (30ull * 1000000000u)

/* When all nodes restart, the first leader is below the min ISR for a moment (R23). */
#define RETURN_WAIT_NS (5ull * 1000000000u)

/* A follower on a full or stalled disk has this long instead of the lag time (R27). */
#define STUCK_LAG_NS UINT64_C(1000000000)

struct partition *partition_new(int32_t node_id, int64_t high_watermark_checkpoint)
{
    struct partition *p = xcalloc(1, sizeof *p);

    p->node_id = node_id;
    p->role = PARTITION_OFFLINE;
    p->leader = -1;
    p->leader_epoch = -1;
    p->partition_epoch = -1;
    p->high_watermark = MAX(high_watermark_checkpoint, 0);
    p->lag_max_ns = LAG_MAX_NS_DEFAULT;
    return p;
}

static struct history *history_of(struct member *m)
{
    if (m->history == NULL)
        m->history = xcalloc(1, sizeof *m->history);
    return m->history;
}

static void free_histories(struct partition *p)
{
    for (int i = 0; i < p->member_count; i++)
        free(p->members[i].history);
}

void partition_free(struct partition *p)
{
    if (p == NULL)
        return;
    free_histories(p);
    free(p->members);
    free(p->report);
    free(p);
}

/* ---- looking ---- */

enum partition_role partition_role(const struct partition *p)
{
    return p->role;
}

int32_t partition_leader(const struct partition *p)
{
    return p->leader;
}

int32_t partition_leader_epoch(const struct partition *p)
{
    return p->leader_epoch;
}

bool partition_has_led_since(const struct partition *p, int32_t leader_epoch)
{
    return p->role == PARTITION_LEADER && leader_epoch >= p->leads_since_epoch;
}

int64_t partition_high_watermark(const struct partition *p)
{
    return p->high_watermark;
}

int64_t partition_in_sync_end(const struct partition *p)
{
    return MAX(p->high_watermark, p->reached_end);
}

bool partition_has_in_sync_waits(const struct partition *p)
{
    return p->awaited_end > partition_in_sync_end(p);
}

int partition_isr_count(const struct partition *p)
{
    return p->isr_count;
}

bool partition_under_replicated(const struct partition *p)
{
    return p->role == PARTITION_LEADER && p->isr_count < p->member_count - p->incoming;
}

bool partition_reassigning(const struct partition *p)
{
    return p->role == PARTITION_LEADER && p->reassigning;
}

bool partition_under_min_isr(const struct partition *p)
{
    return p->role == PARTITION_LEADER && p->isr_count < p->effective_min_isr;
}

bool partition_lacks_spare(const struct partition *p)
{
    return p->isr_count <= p->effective_min_isr;
}

bool partition_follower_serves_consumers(const struct partition *p)
{
    for (int i = 0; i < p->member_count; i++)
        if (p->members[i].id == p->node_id && p->members[i].is_stuck && !p->members[i].in_isr)
            return false;
    return p->role == PARTITION_FOLLOWER && !partition_awaits_report(p);
}

static struct member *find_member(const struct partition *p, int32_t id)
{
    for (int i = 0; i < p->member_count; i++)
        if (p->members[i].id == id)
            return &p->members[i];
    return NULL;
}

/* Of the union of the committed ISR and of every proposal whose outcome is not known. A shrink
 * never removes anyone before it is committed. */
static bool in_maximal_isr(const struct member *m)
{
    return m->in_isr || (m->proposed && !MUTANT(165)) || m->unresolved;
}

/* ---- invariants ---- */

#ifndef NDEBUG
static void assert_member(const struct partition *p, const struct member *m)
{
    bool has_fetched = m->log_end_offset >= 0;

    /* R4: all that is known of a follower comes from its fetches, and the leader makes none. */
    DCHECK(has_fetched ? m->history != NULL && m->id != p->node_id : m->fetched_epoch < 0);
    DCHECK(m->durable_end_offset <= m->log_end_offset);                               /* R5 */
    DCHECK(!has_fetched || m->cleaned_offset <= m->log_end_offset);                   /* R14 */
    DCHECK(m->required_start_offset < 0 || (has_fetched && m->live && !m->is_stuck)); /* R12 */
    DCHECK(!m->in_isr || m->caught_up_ns != NEVER); /* or the next tick would drop it at once */
    DCHECK(!m->proposed || p->in_flight);           /* R7 */
}

static void assert_members(const struct partition *p)
{
    int in_isr = 0, joining = 0, leaving = 0;

    for (int i = 0; i < p->member_count; i++) {
        const struct member *m = &p->members[i];

        assert_member(p, m);
        in_isr += m->in_isr;
        joining += m->proposed && !m->in_isr;
        leaving += p->in_flight && m->in_isr && !m->proposed;
        DCHECK(m->id != p->node_id || !p->in_flight || m->proposed == m->in_isr);
    }
    DCHECK(in_isr == p->isr_count || MUTANT(6));
    /* A proposal adds one follower, or only removes followers. */
    DCHECK(joining == 0 || (joining == 1 && leaving == 0));
}

/* A leader's log is not truncated, so no offset that it has noted lies beyond the log's end. */
static void assert_leader(const struct partition *p, const struct log_view *log)
{
    DCHECK(p->leads_since_epoch <= p->leader_epoch);
    DCHECK(p->wanted_start_offset <= p->high_watermark); /* R21 */
    DCHECK(p->high_watermark <= log->log_end_offset);
    DCHECK(p->epoch_start_offset <= log->log_end_offset);
    DCHECK(p->opened_end_offset <= p->epoch_start_offset);                             /* R23 */
    DCHECK(p->reached_end <= p->awaited_end && p->awaited_end <= log->log_end_offset); /* R29 */
    for (const struct member *m = p->members; m < p->members + p->member_count; m++)
        DCHECK(m->log_end_offset <= log->log_end_offset);
    /* R26: only the log start offset can move the high watermark that is being reported. */
    if (p->report != NULL)
        DCHECK(p->high_watermark == p->report->high_watermark ||
               p->high_watermark <= log->log_start_offset);
}

/* R3: each replica that may be in the ISR has the records that the leader has just committed. */
static void assert_commit(const struct partition *p, const struct log_view *log)
{
    int64_t synced = MIN(p->high_watermark, log->transaction_end_offset); /* R32 */

    DCHECK(log->durable_end_offset >= synced || MUTANT(905));
    for (int i = 0; i < p->member_count; i++) {
        const struct member *m = &p->members[i];

        DCHECK(m->id == p->node_id || !in_maximal_isr(m) || m->log_end_offset >= p->high_watermark);
        DCHECK(m->id == p->node_id || !in_maximal_isr(m) || synced == 0 ||
               m->durable_end_offset >= synced || MUTANT(905) || MUTANT(64));
    }
    DCHECK(!partition_under_min_isr(p) || p->high_watermark <= p->epoch_start_offset || MUTANT(26));
}

/* R29: each replica that may be in the ISR has the records that the leader now acknowledges, and so
 * has one that it proposes. */
static void assert_reached(const struct partition *p, enum effect_kind kind)
{
    for (const struct member *m = p->members; m < p->members + p->member_count; m++) {
        bool counts = kind == EFFECT_ISR_REACHED ? in_maximal_isr(m) : m->proposed && !m->in_isr;

        DCHECK(m->id == p->node_id || !counts || m->log_end_offset >= p->reached_end ||
               MUTANT(901));
    }
}

/* What holds after each event. A mutant is exempt where a checker of the simulator must find it. */
static void assert_invariants(const struct partition *p, const struct log_view *log,
                              const struct effects *out)
{
    bool leads = p->role == PARTITION_LEADER;

    DCHECK(leads == (p->leader == p->node_id));
    DCHECK(leads || (p->role == PARTITION_FOLLOWER) == (find_member(p, p->node_id) != NULL));
    DCHECK(p->report == NULL || (leads && p->recovering)); /* R26 */
    DCHECK(p->high_watermark >= 0);
    assert_members(p);
    if (leads)
        assert_leader(p, log);
    for (int i = 0; i < out->count; i++) {
        const struct effect *e = &out->list[i];

        DCHECK(e->kind != EFFECT_ALTER_ISR || (leads && p->in_flight)); /* R7 */
        DCHECK(e->kind != EFFECT_HW_ADVANCED || e->offset == p->high_watermark);
        if (e->kind == EFFECT_HW_ADVANCED && leads && e->offset > log->log_start_offset)
            assert_commit(p, log);
        if (e->kind == EFFECT_ISR_REACHED || e->kind == EFFECT_ALTER_ISR)
            assert_reached(p, e->kind);
    }
}
#else
#define assert_invariants(p, log, out) ((void)0)
#endif

/* ---- effects ---- */

static void push_high_watermark(struct partition *p, int64_t high_watermark, struct effects *out)
{
    p->high_watermark = high_watermark;
    /* One event may move it twice: only where it ends matters. */
    for (int i = 0; i < out->count; i++) {
        if (out->list[i].kind == EFFECT_HW_ADVANCED) {
            out->list[i].offset = high_watermark;
            return;
        }
    }
    effects_push(out, EFFECT_HW_ADVANCED)->offset = high_watermark;
}

/* ---- the high watermark ---- */

/* May be proposed for the ISR: alive, and what we know of it is of its present life (KIP-903). */
static bool is_eligible(const struct member *m)
{
    return m->live && m->fetched_epoch >= 0 && m->fetched_epoch == m->registered_epoch;
}

/* One that fetches but does not get its records onto its disk lags, where that counts (R5): it
 * holds the high watermark back like one that does not fetch. */
static bool is_caught_up(const struct partition *p, const struct member *m,
                         const struct log_view *log, uint64_t now_ns)
{
    if (counted_end(m, log) >= log->log_end_offset)
        return true;
    return m->caught_up_ns != NEVER && moment(now_ns) <= m->caught_up_ns + p->lag_max_ns;
}

/* It was caught up lately, and its log has followed closely since. One that is still being filled
 * was caught up, too, when that began: but it lacks all that was written meanwhile, and waiting for
 * that would stop all who write with acks=all for long. */
static bool is_near(const struct partition *p, const struct member *m, const struct log_view *log,
                    uint64_t now_ns)
{
    return m->history != NULL && m->history->near_ns != NEVER &&
           moment(now_ns) <= m->history->near_ns + p->lag_max_ns && is_caught_up(p, m, log, now_ns);
}

/* R31: a follower that has stalled repeatedly returns early only if the min ISR needs it. */
static bool is_kept_out(const struct partition *p, const struct member *m, uint64_t now_ns)
{
    return is_stalled(m) || (m->history != NULL && !partition_under_min_isr(p) &&
                             follower_stall_is_barred(&m->history->stall, moment(now_ns)));
}

/* The maximal ISR, and whoever is about to join: without the latter a follower could chase a moving
 * high watermark for ever and never get in (R3). */
static bool is_awaited(const struct partition *p, const struct member *m,
                       const struct log_view *log, uint64_t now_ns)
{
    return in_maximal_isr(m) || (is_eligible(m) && !m->is_stuck && is_near(p, m, log, now_ns) &&
                                 !is_kept_out(p, m, now_ns));
}

bool partition_awaits(const struct partition *p, int32_t replica, const struct log_view *log,
                      uint64_t now_ns)
{
    const struct member *m = find_member(p, replica);

    return p->role == PARTITION_LEADER && m != NULL && is_awaited(p, m, log, now_ns);
}

int64_t partition_follower_end(const struct partition *p, int32_t replica)
{
    const struct member *m = find_member(p, replica);

    return p->role == PARTITION_LEADER && m != NULL ? m->log_end_offset : -1;
}

/* The lowest end over all of them. */
static int64_t lowest_end(const struct partition *p, const struct log_view *log, uint64_t now_ns)
{
    int64_t lowest = own_end(log);

    for (int i = 0; i < p->member_count; i++) {
        const struct member *m = &p->members[i];

        if (m->id != p->node_id && is_awaited(p, m, log, now_ns))
            lowest = MIN(lowest, counted_end(m, log));
    }
    return lowest;
}

/* The lowest end of all assigned replicas, inside the ISR or not. */
static int64_t lowest_end_of_all(const struct partition *p, const struct log_view *log)
{
    int64_t lowest = own_end(log);

    for (int i = 0; i < p->member_count; i++)
        if (p->members[i].id != p->node_id)
            lowest = MIN(lowest, counted_end(&p->members[i], log));
    return lowest;
}

/* Below the min ISR, nothing that this leader appends is committed. Earlier leaders may have
 * committed more than its checkpoint says, so the high watermark may pass their records (R3). An
 * ELR member must hold everything below the high watermark (KIP-966), and any replica may be one.
 * If a disaster recovery has left too few replicas, the ELR is empty. */
static int64_t limit_below_min_isr(const struct partition *p, const struct log_view *log)
{
    if (p->lacks_replicas || MUTANT(126))
        return p->epoch_start_offset;
    return MIN(p->epoch_start_offset, lowest_end_of_all(p, log));
}

/* It never moves back, for a consumer may have read up to it (R2). */
static void advance_high_watermark(struct partition *p, const struct log_view *log, uint64_t now_ns,
                                   struct effects *out)
{
    CHECK(p->role == PARTITION_LEADER);
    if (p->report != NULL)
        return; /* After a restart, this leader must be able to report the same (R26). */

    int64_t lowest = lowest_end(p, log, now_ns);
    int64_t reached = MIN(lowest, p->awaited_end);

    if (partition_under_min_isr(p) && !MUTANT(26))
        lowest = MIN(lowest, limit_below_min_isr(p, log));
    if (lowest > p->high_watermark)
        push_high_watermark(p, lowest, out);
    if (reached > partition_in_sync_end(p))
        (void)effects_push(out, EFFECT_ISR_REACHED);
    p->reached_end = MAX(p->reached_end, reached);
}

/* A checkpoint may lie below a start that has moved since, or above a log that was cut. */
static void clamp_high_watermark(struct partition *p, const struct log_view *log)
{
    p->high_watermark = MIN(p->high_watermark, log->log_end_offset);
    p->high_watermark = MAX(p->high_watermark, log->log_start_offset);
}

/* ---- ISR proposals ---- */

static void clear_proposed(struct partition *p)
{
    for (int i = 0; i < p->member_count; i++)
        p->members[i].proposed = false;
}

/* Proposes the members that are marked `proposed`. */
static struct effect *propose(struct partition *p, struct effects *out)
{
    struct effect *e = effects_push(out, EFFECT_ALTER_ISR);

    CHECK(!p->in_flight);
    p->in_flight = true;
    e->epoch = p->leader_epoch;
    e->partition_epoch = p->partition_epoch;
    e->recovered = p->recovering;
    e->has_report = p->report != NULL;
    if (e->has_report)
        e->report = *p->report;
    e->has_durable = e->durable = false;
    e->isr_count = 0;
    for (int i = 0; i < p->member_count; i++) {
        const struct member *m = &p->members[i];

        if (!m->proposed)
            continue;
        e->isr[e->isr_count] = m->id;
        /* A member that has not fetched from this leader is not vouched for; should it have died,
         * its fencing has moved the partition epoch and refuses this proposal. */
        e->isr_broker_epochs[e->isr_count] =
            m->id == p->node_id ? m->registered_epoch : m->fetched_epoch;
        e->isr_count++;
    }
    return e;
}

static struct effect *propose_same_isr(struct partition *p, struct effects *out)
{
    for (int i = 0; i < p->member_count; i++)
        p->members[i].proposed = p->members[i].in_isr;
    return propose(p, out);
}

/* The image shall say whether what was acknowledged is durable (R5): all that any leader may have
 * acknowledged lies below the high watermark, or below the start of this epoch. While the ISR is
 * too small there may be eligible replicas whose disks nobody knows. */
static void maybe_settle_durable(struct partition *p, const struct log_view *log, uint64_t now_ns,
                                 struct effects *out)
{
    struct effect *e;

    if (log->durable_wanted == p->durable || p->in_flight || p->recovering ||
        partition_under_min_isr(p) ||
        (log->durable_wanted &&
         lowest_end(p, log, now_ns) < MAX(p->high_watermark, p->epoch_start_offset)))
        return;
    e = propose_same_isr(p, out);
    e->has_durable = true;
    e->durable = log->durable_wanted;
}

/* A follower that had to reach the leader's current log start offset would never join while
 * deletions come faster than it can store them (R12). */
static bool has_deleted_enough(const struct member *m, const struct log_view *log)
{
    return m->log_start_offset >= log->log_start_offset ||
           (m->required_start_offset >= 0 && m->log_start_offset >= m->required_start_offset);
}

/* Whether the ISR could commit a record without this follower, and cannot with it. */
static bool holds_up_commit(const struct partition *p, const struct member *m,
                            const struct log_view *log)
{
    int64_t end = MAX(counted_end(m, log), p->high_watermark);

    return count_holders(p, log, end, true) >= p->effective_min_isr;
}

/* R27. While the follower has all records it stays, so that it can succeed the leader. */
static bool is_stuck_behind(const struct partition *p, const struct member *m,
                            const struct log_view *log, uint64_t now_ns)
{
    return m->is_stuck && moment(now_ns) > m->caught_up_ns + STUCK_LAG_NS &&
           holds_up_commit(p, m, log) && !MUTANT(602);
}

/* A stuck follower that has just left the ISR often has all up to the high watermark, and would
 * join and leave for ever. So it must have all records, or let the high watermark rise. */
static bool is_stuck_outside(const struct partition *p, const struct member *m,
                             const struct log_view *log)
{
    int64_t end = counted_end(m, log);

    return m->is_stuck && end < log->log_end_offset && !MUTANT(603) &&
           (end <= p->high_watermark || holds_up_commit(p, m, log) ||
            count_holders(p, log, p->high_watermark, false) < p->effective_min_isr);
}

/* A follower joins once it has all that consumers may have read and all of earlier epochs: else it
 * could lead before it holds what was committed between the leader's HW and its epoch's start. And
 * it has followed all acknowledged deletions: that stays deleted whoever leads [H34]. None
 * joins before an unclean election is settled, which is with the leader alone [H21c]. Below the min
 * ISR, acks=1 records are acknowledged above the high watermark, and it needs those too (R29). */
static void maybe_expand_isr(struct partition *p, struct member *joins, const struct log_view *log,
                             uint64_t now_ns, struct effects *out)
{
    int64_t end = counted_end(joins, log);

    if (p->in_flight || p->recovering || joins->in_isr || !is_eligible(joins) ||
        end < (MUTANT(901) ? p->high_watermark : partition_in_sync_end(p)) ||
        end < p->epoch_start_offset || !has_deleted_enough(joins, log) ||
        is_stuck_outside(p, joins, log) || is_kept_out(p, joins, now_ns))
        return;
    for (int i = 0; i < p->member_count; i++)
        p->members[i].proposed = p->members[i].in_isr;
    joins->proposed = true;
    (void)propose(p, out);
}

/* Who had fetched all before it was unfenced, or while another proposal was in flight, need not
 * fetch again: that may be as far away as its long poll is long. */
static void maybe_expand_isr_by_any(struct partition *p, const struct log_view *log,
                                    uint64_t now_ns, struct effects *out)
{
    for (int i = 0; i < p->member_count && !p->in_flight; i++)
        if (p->members[i].id != p->node_id && is_caught_up(p, &p->members[i], log, now_ns))
            maybe_expand_isr(p, &p->members[i], log, now_ns, out);
}

void partition_on_isr_result(struct partition *p, int32_t partition_epoch, bool refused,
                             const struct log_view *log, uint64_t now_ns, struct effects *out)
{
    out->count = 0;
    if (p->role != PARTITION_LEADER || !p->in_flight || partition_epoch != p->partition_epoch)
        return; /* settled by a newer partition epoch */
    p->in_flight = false;
    for (int i = 0; i < p->member_count; i++) {
        struct member *m = &p->members[i];

        m->unresolved = m->unresolved || (m->proposed && !refused && !MUTANT(65));
        m->proposed = false;
    }
    advance_high_watermark(p, log, now_ns, out);
    assert_invariants(p, log, out);
}

/* ---- the review of the ISR ---- */

static void review_isr(struct partition *p, const struct log_view *log, uint64_t now_ns,
                       struct effects *out)
{
    int lagging = 0;

    for (int i = 0; i < p->member_count; i++) {
        struct member *m = &p->members[i];
        bool lags = m->in_isr && m->id != p->node_id &&
                    (!is_caught_up(p, m, log, now_ns) || is_stuck_behind(p, m, log, now_ns) ||
                     (is_stalled(m) && m->history->stall.holds_ns != 0));

        m->proposed = m->in_isr && !lags;
        lagging += lags;
        if (MUTANT(6) && lags)
            m->in_isr = false;
    }
    if (lagging > 0 || p->recovering) {
        (void)propose(p, out);
    } else {
        clear_proposed(p);
        maybe_settle_durable(p, log, now_ns, out);
    }
}

/* Follows each event but the tick that may change which replica has which record. */
static void advance(struct partition *p, const struct log_view *log, uint64_t now_ns,
                    struct effects *out)
{
    bool has_found_stall =
        may_have_stalls(p, log) && partition_stalls_find(p, log, false, now_ns, out);

    advance_high_watermark(p, log, now_ns, out);
    if (has_found_stall && !p->in_flight)
        review_isr(p, log, now_ns, out);
    else
        maybe_settle_durable(p, log, now_ns, out);
}

void partition_on_tick(struct partition *p, const struct log_view *log, uint64_t lag_max_ns,
                       uint64_t now_ns, struct effects *out)
{
    out->count = 0;
    p->lag_max_ns = lag_max_ns;
    if (p->role == PARTITION_LEADER) {
        if (may_have_stalls(p, log))
            (void)partition_stalls_find(p, log, true, now_ns, out);
        /* A follower outside the ISR may have stopped being caught up: it holds nothing back then.
         */
        advance_high_watermark(p, log, now_ns, out);
        if (!p->in_flight)
            review_isr(p, log, now_ns, out);
    }
    assert_invariants(p, log, out);
}

bool partition_is_quiet(const struct partition *p, const struct log_view *log)
{
    if (p->in_flight || p->recovering || log->durable_wanted != p->durable ||
        p->high_watermark < log->log_end_offset || p->wanted_start_offset > 0)
        return false;
    for (int i = 0; i < p->member_count; i++) {
        const struct member *m = &p->members[i];

        if (m->in_isr && m->id != p->node_id && counted_end(m, log) < log->log_end_offset)
            return false;
    }
    return true;
}

/* ---- the image moved ---- */

static int64_t registered_epoch_of(const struct partition_state *s, int i, bool *live)
{
    *live = s->live_broker_epochs[i] >= 0;
    if (*live)
        return s->live_broker_epochs[i];
    for (int j = 0; j < s->isr_count; j++)
        if (s->isr[j] == s->replicas[i])
            return s->isr_broker_epochs[j];
    return -1;
}

static bool is_in(const int32_t *ids, int count, int32_t id)
{
    for (int i = 0; i < count; i++)
        if (ids[i] == id)
            return true;
    return false;
}

static struct member new_member(int32_t id)
{
    return (struct member){
        .id = id,
        .registered_epoch = -1,
        .log_end_offset = -1,
        .durable_end_offset = -1,
        .log_start_offset = -1,
        .fetched_epoch = -1,
        .required_start_offset = -1,
    };
}

/* Takes over the replicas, keeping what is known of those that stay. A newer partition epoch has
 * settled all proposals of the one before. */
static void take_members(struct partition *p, const struct partition_state *s, uint64_t now_ns)
{
    struct member *members = xcalloc((size_t)MAX(s->replica_count, 1), sizeof *members);
    bool newer = s->partition_epoch > p->partition_epoch;
    int isr_found = 0;

    for (int i = 0; i < s->replica_count; i++) {
        struct member *old = find_member(p, s->replicas[i]);

        members[i] = old != NULL ? *old : new_member(s->replicas[i]);
        if (old != NULL)
            old->history = NULL;
        members[i].registered_epoch = registered_epoch_of(s, i, &members[i].live);
        members[i].is_stuck = s->is_stuck[i];
        members[i].directory = s->directories[i];
        if (!members[i].live && members[i].history != NULL) /* the controller decides its return */
            members[i].history->stall = (struct follower_stall){.end = 0};
        if (!members[i].live || members[i].is_stuck) /* DeleteRecords may not wait for it (R12) */
            members[i].required_start_offset = -1;
        if (MUTANT(7) && members[i].fetched_epoch >= 0 && members[i].registered_epoch >= 0)
            members[i].fetched_epoch = members[i].registered_epoch;
        members[i].in_isr = is_in(s->isr, s->isr_count, s->replicas[i]);
        isr_found += members[i].in_isr;
        /* A new member gets the full lag time. If the time that it took to catch up counted, it
         * could be dropped again at once. */
        if (members[i].in_isr && (members[i].caught_up_ns == NEVER || old == NULL || !old->in_isr))
            members[i].caught_up_ns = moment(now_ns);
        if (newer)
            members[i].proposed = members[i].unresolved = false;
    }
    CHECK(isr_found == s->isr_count); /* the state machine keeps the ISR inside the replicas */
    free_histories(p);                /* of the replicas that have left */
    /* An array that is replaced by another thread's leaves a hole in the first thread's heap. */
    if (p->members != NULL && p->member_count == s->replica_count) {
        memcpy(p->members, members, (size_t)s->replica_count * sizeof *members);
        free(members);
    } else {
        free(p->members);
        p->members = members;
    }
    p->member_count = s->replica_count;
    p->isr_count = s->isr_count;
    if (newer)
        p->in_flight = false;
}

static void become_leader(struct partition *p, const struct log_view *log, uint64_t now_ns,
                          struct effects *out)
{
    p->epoch_start_offset = log->log_end_offset;
    p->syncs = (struct leader_syncs){.end = 0};
    for (int i = 0; i < p->member_count; i++) {
        struct member *m = &p->members[i];

        m->log_end_offset = m->durable_end_offset = m->log_start_offset = -1;
        m->fetched_epoch = m->required_start_offset = -1;
        if (m->history != NULL)
            *m->history = (struct history){.mark_ns = NEVER};
        m->caught_up_ns = m->in_isr ? moment(now_ns) : NEVER;
    }
    effects_push(out, EFFECT_BEGIN_EPOCH)->epoch = p->leader_epoch;
}

static void follow_report(struct partition *p, const struct partition_state *s,
                          const struct log_view *log, bool is_new_leader)
{
    bool is_owed = p->role == PARTITION_LEADER && s->recovering && s->reports_log;

    if (!is_owed || is_new_leader) {
        free(p->report);
        p->report = NULL;
    }
    if (!is_owed || !is_new_leader)
        return;
    p->report = xmalloc(sizeof *p->report);
    *p->report = (struct log_report){
        .start_offset = log->log_start_offset,
        .high_watermark = MAX(MIN(p->high_watermark, log->log_end_offset), log->log_start_offset),
        .end_offset = log->log_end_offset,
        .base_end_offset = log->base_end_offset,
        .last_epoch = log->last_epoch,
        .base_last_epoch = log->base_last_epoch};
}

static enum partition_role role_in(const struct partition *p, const struct partition_state *s)
{
    if (s->leader == p->node_id)
        return PARTITION_LEADER;
    return is_in(s->replicas, s->replica_count, p->node_id) ? PARTITION_FOLLOWER
                                                            : PARTITION_OFFLINE;
}

static void lead(struct partition *p, const struct log_view *log, bool is_new_leader,
                 uint64_t now_ns, struct effects *out)
{
    if (is_new_leader)
        become_leader(p, log, now_ns, out);
    /* First the proposal: who joins must hold the high watermark from this moment on. */
    maybe_expand_isr_by_any(p, log, now_ns, out);
    advance_high_watermark(p, log, now_ns, out);
    maybe_settle_durable(p, log, now_ns, out);
    if (p->recovering && !p->in_flight)
        (void)propose_same_isr(p, out);
}

void partition_on_state(struct partition *p, const struct partition_state *s,
                        const struct log_view *log, uint64_t now_ns, struct effects *out)
{
    out->count = 0;
    CHECK(s->replica_count >= 0 && s->replica_count <= PARTITION_REPLICAS_MAX);
    CHECK(s->isr_count >= 0 && s->isr_count <= s->replica_count);
    if (s->partition_epoch < p->partition_epoch || s->leader_epoch < p->leader_epoch)
        return; /* R1 */
    if (MUTANT(8) && p->role == PARTITION_LEADER && s->leader != p->node_id)
        return;

    bool led = p->role == PARTITION_LEADER;
    bool new_epoch = s->leader_epoch > p->leader_epoch;

    if (p->partition_epoch < 0)
        p->opened_end_offset = log->log_end_offset;
    take_members(p, s, now_ns);
    p->role = role_in(p, s);
    p->leader = s->leader;
    p->leader_epoch = s->leader_epoch;
    p->partition_epoch = s->partition_epoch;
    p->effective_min_isr = MUTANT(2) ? 1 : s->effective_min_isr;
    p->recovering = s->recovering;
    p->awaits_report = s->recovering && s->reports_log;
    p->durable = s->durable;
    p->lacks_replicas = s->lacks_replicas;
    p->removal_offset = s->removal_offset;
    p->incoming = s->incoming;
    p->reassigning = s->reassigning;
    p->drops_stalled = s->drops_stalled;
    if (!led) {
        p->leads_since_epoch = s->leader_epoch;
        p->leads_since_ns = now_ns;
        p->opened_end_offset = MIN(p->opened_end_offset, log->log_end_offset);
        p->wanted_start_offset = 0;
        clamp_high_watermark(p, log);
    }
    follow_report(p, s, log, !led || new_epoch);

    if (led && p->role != PARTITION_LEADER) {
        p->awaited_end = p->reached_end = 0;
        effects_push(out, EFFECT_FAIL_WAITERS)->err = ERR_NOT_LEADER_OR_FOLLOWER;
    }
    if (p->role == PARTITION_LEADER)
        lead(p, log, !led || new_epoch, now_ns, out);
    assert_invariants(p, log, out);
}

/* ---- clients ---- */

static enum err check_epoch(const struct partition *p, int32_t leader_epoch)
{
    if (leader_epoch < 0 || leader_epoch == p->leader_epoch)
        return ERR_NONE;
    return leader_epoch < p->leader_epoch ? ERR_FENCED_LEADER_EPOCH : ERR_UNKNOWN_LEADER_EPOCH;
}

enum err partition_check_leader(const struct partition *p, int32_t leader_epoch)
{
    enum err e = check_epoch(p, leader_epoch);

    if (e != ERR_NONE)
        return e;
    return p->role == PARTITION_LEADER ? ERR_NONE : ERR_NOT_LEADER_OR_FOLLOWER;
}

bool partition_awaits_report(const struct partition *p)
{
    return p->awaits_report && !MUTANT(780);
}

enum err partition_check_append(const struct partition *p, bool acks_all)
{
    if (p->role != PARTITION_LEADER || (p->report != NULL && !MUTANT(377)))
        return ERR_NOT_LEADER_OR_FOLLOWER;
    return acks_all && partition_under_min_isr(p) ? ERR_NOT_ENOUGH_REPLICAS : ERR_NONE;
}

void partition_await_isr(struct partition *p, int64_t offset)
{
    CHECK(p->role == PARTITION_LEADER);
    p->awaited_end = MAX(p->awaited_end, offset);
}

enum err partition_readable_end(const struct partition *p, int64_t first_unstable_offset,
                                bool read_committed, int64_t *end)
{
    *end = read_committed ? MIN(p->high_watermark, first_unstable_offset) : p->high_watermark;
    if (p->role == PARTITION_LEADER && p->high_watermark < p->epoch_start_offset && !MUTANT(9))
        return ERR_OFFSET_NOT_AVAILABLE;
    return ERR_NONE;
}

bool partition_may_end_early(const struct partition *p)
{
    return p->high_watermark < p->opened_end_offset && !MUTANT(340);
}

bool partition_has_waited_for_replicas(const struct partition *p, uint64_t now_ns)
{
    return partition_under_min_isr(p) && elapsed_ns(now_ns, p->leads_since_ns) >= RETURN_WAIT_NS;
}

int64_t partition_low_watermark(const struct partition *p, const struct log_view *log)
{
    int64_t lowest = log->log_start_offset;

    for (const struct member *m = p->members; m < p->members + p->member_count; m++)
        if (m->id != p->node_id && m->live && (!m->is_stuck || in_maximal_isr(m)))
            lowest = MIN(lowest, m->log_start_offset);
    return lowest;
}

bool partition_isr_has_start(const struct partition *p, int64_t offset)
{
    for (int i = 0; i < p->member_count; i++) {
        const struct member *m = &p->members[i];

        if (m->id != p->node_id && (m->in_isr || m->proposed || m->unresolved) &&
            MAX(m->log_start_offset, (int64_t)0) < offset)
            return false;
    }
    return true;
}

int32_t partition_preferred_replica(const struct partition *p, int64_t offset,
                                    const struct log_view *log,
                                    bool (*wanted)(void *ctx, int32_t replica), void *ctx)
{
    int32_t best = -1;
    int64_t best_end = -1;

    if (p->role != PARTITION_LEADER)
        return -1;
    for (int i = 0; i < p->member_count; i++) {
        const struct member *m = &p->members[i];
        bool self = m->id == p->node_id;
        int64_t start = self ? log->log_start_offset : m->log_start_offset;
        int64_t end = self ? log->log_end_offset : m->log_end_offset;

        if (!m->in_isr || !m->live || (m->is_stuck && !self) || end < offset || start > offset ||
            !wanted(ctx, m->id))
            continue;
        if (self)
            return m->id;
        if (end > best_end) {
            best = m->id;
            best_end = end;
        }
    }
    return best;
}

/* ---- DeleteRecords and slow followers (R12, R21) ---- */

void partition_on_overtaken(struct partition *p, int32_t replica, uint64_t now_ns)
{
    struct member *m = find_member(p, replica);

    if (p->role != PARTITION_LEADER || m == NULL || history_of(m)->overtaken_ns != NEVER)
        return;
    m->history->overtaken_ns = moment(now_ns);
    m->history->spared_until_ns = m->history->overtaken_ns + p->lag_max_ns;
}

/* The follower must fetch what was written during its restart while more is written. This many
 * times the restart's duration is enough if it is a quarter faster than the producers. */
#define CATCH_UP_RESTARTS 4

static void note_restarted(const struct partition *p, struct member *m, const struct log_view *log,
                           uint64_t now_ns)
{
    if (m->history->overtaken_ns == NEVER || m->log_end_offset < log->log_start_offset)
        return;

    uint64_t took_ns = elapsed_ns(moment(now_ns), m->history->overtaken_ns);

    m->history->spared_until_ns = moment(now_ns) + MIN(CATCH_UP_RESTARTS * took_ns, p->lag_max_ns);
    m->history->overtaken_ns = NEVER;
}

/* Any earlier deletion may have been acknowledged without this follower. While the follower is
 * live, a later one is acknowledged only after the follower has reported it. */
static void note_required_start(struct member *m, const struct log_view *log)
{
    if (m->required_start_offset >= 0)
        m->required_start_offset = MAX(m->required_start_offset, m->log_start_offset);
    else if (m->live && !m->is_stuck)
        m->required_start_offset = MAX(log->log_start_offset, m->log_start_offset);
}

void partition_want_start(struct partition *p, int64_t offset)
{
    CHECK(p->role == PARTITION_LEADER && offset <= p->high_watermark);
    p->wanted_start_offset = MAX(p->wanted_start_offset, offset);
}

int64_t partition_take_due_start(struct partition *p, uint64_t now_ns)
{
    int64_t offset = p->wanted_start_offset;

    if (offset == 0 || p->role != PARTITION_LEADER)
        return 0;
    for (int i = 0; i < p->member_count; i++) {
        const struct member *m = &p->members[i];

        if (m->live && m->history != NULL && moment(now_ns) < m->history->spared_until_ns &&
            m->log_end_offset < offset)
            return 0;
    }
    p->wanted_start_offset = 0;
    return offset;
}

/* No client waits for the local retention, so it can wait longer than DeleteRecords. */
#define LOCAL_RETENTION_GRACE_NS UINT64_C(60000000000)

bool partition_holds_local_retention(const struct partition *p, uint64_t now_ns)
{
    for (int i = 0; p->role == PARTITION_LEADER && i < p->member_count; i++) {
        const struct member *m = &p->members[i];

        if (m->live && !m->in_isr && m->history != NULL && m->history->spared_until_ns > 0 &&
            moment(now_ns) < m->history->spared_until_ns + LOCAL_RETENTION_GRACE_NS)
            return true;
    }
    return false;
}

/* ---- the removal offset ---- */

int64_t partition_removal_offset(const struct partition *p)
{
    return p->removal_offset;
}

/* A report from an earlier leader epoch or broker epoch counts as 0, because the follower may have
 * lost its log since (R14). */
static int64_t counted_cleaned_offset(const struct member *m)
{
    return m->fetched_epoch >= 0 && (m->fetched_epoch == m->registered_epoch || MUTANT(71))
               ? m->cleaned_offset
               : 0;
}

/* The time counts only while the follower is up, so one that returns has the full time to clean. */
static bool holds_removal_back(struct member *m, int64_t cleaned_offset, uint64_t patience_ns,
                               uint64_t now_ns)
{
    int64_t reached = counted_cleaned_offset(m);

    if (history_of(m)->cleaned_mark_ns == NEVER || !m->live ||
        reached >= m->history->cleaned_mark) {
        m->history->cleaned_mark = cleaned_offset;
        m->history->cleaned_mark_ns = moment(now_ns);
    }
    return reached < cleaned_offset &&
           (!m->live || elapsed_ns(moment(now_ns), m->history->cleaned_mark_ns) > patience_ns);
}

bool partition_review_removal(struct partition *p, int64_t cleaned_offset, uint64_t patience_ns,
                              uint64_t now_ns, struct removal_view *out)
{
    if (p->role != PARTITION_LEADER || cleaned_offset <= p->removal_offset)
        return false;
    out->removal_offset = p->removal_offset;
    out->possible = cleaned_offset;
    out->leader_epoch = p->leader_epoch;
    out->partition_epoch = p->partition_epoch;
    out->replica_count = p->member_count;
    out->holder_count = 0;
    for (int i = 0; i < p->member_count; i++) {
        struct member *m = &p->members[i];

        out->broker_epochs[i] = m->id == p->node_id ? m->registered_epoch : m->fetched_epoch;
        if (m->id == p->node_id || (MUTANT(70) && !m->in_isr))
            continue;
        out->possible = MIN(out->possible, counted_cleaned_offset(m));
        if (holds_removal_back(m, cleaned_offset, patience_ns, now_ns))
            out->holders[out->holder_count++] = m->id;
    }
    return true;
}

/* ---- the log and the followers ---- */

void partition_on_log(struct partition *p, const struct log_view *log, uint64_t now_ns,
                      struct effects *out)
{
    out->count = 0;
    if (p->role == PARTITION_LEADER) {
        /* DeleteRecords and retention stay below it; only a start that was recovered from a
         * checkpoint can lie above. */
        if (p->high_watermark < log->log_start_offset)
            push_high_watermark(p, log->log_start_offset, out);
        advance(p, log, now_ns, out);
    } else {
        clamp_high_watermark(p, log);
    }
    assert_invariants(p, log, out);
}

static void note_offsets(struct member *m, const struct replica_fetch *f)
{
    m->log_end_offset = f->fetch_offset;
    m->durable_end_offset =
        f->durable_end_offset >= 0 ? MIN(f->durable_end_offset, f->fetch_offset) : -1;
    m->log_start_offset = f->log_start_offset;
    /* Nothing is left to clean below the log start offset. */
    m->cleaned_offset = MIN(MAX(f->cleaning.cleaned_offset, f->log_start_offset), f->fetch_offset);
    m->fetched_epoch = f->broker_epoch >= 0 ? f->broker_epoch : m->registered_epoch;
}

static void note_fetch(struct member *m, const struct replica_fetch *f, const struct log_view *log,
                       uint64_t now_ns)
{
    note_offsets(m, f);

    int64_t end =
        awaits_sync(log, m->durable_end_offset) ? m->durable_end_offset : m->log_end_offset;

    if (end >= log->log_end_offset)
        m->caught_up_ns = moment(now_ns);
    else if (m->history->mark_ns != NEVER && end >= m->history->mark_end)
        m->caught_up_ns = MAX(m->caught_up_ns, m->history->mark_ns);
    if (m->history->mark_ns == NEVER ||
        end >= m->history->mark_end) { /* a sync may take longer than many fetches */
        m->history->mark_end = log->log_end_offset;
        m->history->mark_ns = moment(now_ns);
    }
    if (f->fetch_offset >= log->log_end_offset)
        m->history->near_ns = moment(now_ns);
    else if (m->history->found_ns != NEVER && f->fetch_offset >= m->history->found_end)
        m->history->near_ns = m->history->found_ns;
    m->history->found_end = log->log_end_offset;
    m->history->found_ns = moment(now_ns);
}

enum err partition_on_replica_fetch(struct partition *p, const struct replica_fetch *f,
                                    const struct log_view *log, uint64_t now_ns,
                                    struct effects *out)
{
    out->count = 0;

    enum err e = partition_check_leader(p, f->leader_epoch);

    if (e != ERR_NONE)
        return e;

    struct member *m = f->replica == p->node_id ? NULL : find_member(p, f->replica);

    if (m == NULL) /* assigned in a state that has not reached us, or not any more: it retries */
        return f->leader_epoch >= 0 ? ERR_UNKNOWN_LEADER_EPOCH : ERR_NOT_LEADER_OR_FOLLOWER;
    if (f->broker_epoch >= 0 && f->broker_epoch < MAX(m->fetched_epoch, m->registered_epoch))
        return ERR_NOT_LEADER_OR_FOLLOWER; /* sent by an incarnation that is gone [H5] */
    if (f->fetch_offset < 0 || f->fetch_offset > log->log_end_offset)
        return ERR_OFFSET_OUT_OF_RANGE; /* it cannot have what we do not */
    (void)history_of(m);
    if (m->fetched_epoch >= 0 && f->broker_epoch >= 0 && f->broker_epoch != m->fetched_epoch) {
        /* Nothing carries over from the life before, but that a member keeps its time to be caught
         * up again. */
        m->history->mark_ns = m->history->found_ns = m->history->near_ns = NEVER;
        m->history->stall = (struct follower_stall){.end = 0};
        if (!m->in_isr)
            m->caught_up_ns = NEVER;
    }

    struct log_view seen = *log;

    if (log->stalled_disk != 0)
        partition_stalls_on_fetch(m, f, &seen, out);
    note_fetch(m, f, log, now_ns);
    if (is_stalled(m)) /* its progress may let it join */
        partition_stalls_observe(p, m, log, now_ns);
    note_restarted(p, m, log, now_ns);
    note_required_start(m, log);
    /* First the proposal: who joins must hold the high watermark from this moment on. */
    maybe_expand_isr(p, m, log, now_ns, out);
    advance(p, &seen, now_ns, out);
    assert_invariants(p, log, out);
    return ERR_NONE;
}

bool partition_is_follower_idle(const struct partition *p, const struct replica_fetch *f,
                                const struct log_view *log)
{
    const struct member *m = find_member(p, f->replica);

    if (partition_check_leader(p, f->leader_epoch) != ERR_NONE || m == NULL || !m->in_isr ||
        counted_end(m, log) != log->log_end_offset)
        return false;

    struct member again = *m;

    note_offsets(&again, f);
    return again.log_end_offset == m->log_end_offset &&
           again.durable_end_offset == m->durable_end_offset &&
           again.log_start_offset == m->log_start_offset &&
           again.cleaned_offset == m->cleaned_offset && again.fetched_epoch == m->fetched_epoch;
}

/* It leaves the member as note_fetch() would have, while the leader's log ended where the
 * follower's does. */
void partition_on_idle_fetch(struct partition *p, int32_t replica, uint64_t fetched_ns)
{
    struct member *m = find_member(p, replica);

    CHECK(p->role == PARTITION_LEADER && m != NULL);
    if (moment(fetched_ns) <=
        history_of(m)->found_ns) /* the last Fetch that was counted is not older */
        return;
    m->history->mark_end = m->history->found_end = m->log_end_offset;
    m->history->mark_ns = m->history->found_ns = m->history->near_ns = moment(fetched_ns);
    m->caught_up_ns = MAX(m->caught_up_ns, moment(fetched_ns));
}

bool partition_lower_high_watermark(struct partition *p, int64_t offset)
{
    CHECK(p->role != PARTITION_LEADER); /* R2 */
    p->opened_end_offset = MIN(p->opened_end_offset, offset);
    if (offset >= p->high_watermark)
        return false;
    p->high_watermark = MAX(offset, 0);
    return true;
}

void partition_on_leader_high_watermark(struct partition *p, int64_t high_watermark,
                                        const struct log_view *log, struct effects *out)
{
    out->count = 0;
    if (p->role != PARTITION_FOLLOWER)
        return;

    int64_t reached = MIN(high_watermark, log->log_end_offset);

    if (reached > p->high_watermark)
        push_high_watermark(p, reached, out);
    assert_invariants(p, log, out);
}
