#include "tests/sim/queue/share_history.h"

#include <string.h>

#include "raft-meta/image/share_table.h"
#include "replication/replica_manager.h"
#include "tests/sim/checkers/excuses.h"

#define OFFSETS_MAX 1000000
/* A state write that a fault has delayed fails within this time, and the leader drops its locks. */
#define AFTERMATH_NS SIM_S(6)
/* A node's cached time may be older than the request that it serves. */
#define CLOCK_MARGIN_NS SIM_MS(50)

struct share_fate {
    struct share_fate *next; /* another record that was at this offset */
    int64_t offset;
    uint32_t record;

    struct share_exchange delivery; /* the last one */
    uint64_t delivered_ns;
    uint64_t held_until_ns; /* 0: the member has given it up */
    int highest_count;
    uint64_t highest_count_ns; /* when the first fetch with that count was sent */

    bool may_be_accepted, may_be_rejected; /* since the last reset */
    bool was_ever_rejected;
    struct share_exchange confirmation;
    uint64_t confirmed_ns; /* 0: there is no confirmation */
};

struct share_offset {
    struct share_fate *fates;
    uint64_t passed_ns; /* since when the start offset was always seen above it; 0: it is not */
    bool has_dead_letter;
};

struct lost_fetch {
    struct lost_fetch *next;
    uint64_t from_ns, until_ns;
};

struct share_history {
    struct share_offset *offsets;
    int64_t capacity;
    struct lost_fetch *lost;
};

struct share_history *share_history_new(void)
{
    return xcalloc(1, sizeof(struct share_history));
}

_Noreturn static void broken(const struct queue_partition *p, const struct share_fate *f,
                             const char *invariant, const char *what)
{
    sim_violation(
        p->queue->sim, invariant,
        "%s-%d, offset %lld: record %u %s (highest count %d; delivered by m%d at %llu ms; "
        "confirmed by m%d at %llu ms)",
        p->topic->name, p->index, (long long)f->offset, f->record, what, f->highest_count,
        f->delivery.node, (unsigned long long)(f->delivered_ns / SIM_MS(1)), f->confirmation.node,
        (unsigned long long)(f->confirmed_ns / SIM_MS(1)));
}

/* The result is valid until the next call. */
static struct share_offset *offset_at(const struct queue_partition *p, int64_t offset)
{
    struct share_history *h = p->history;

    if (offset < 0 || offset >= OFFSETS_MAX)
        sim_violation(p->queue->sim, "delivery", "%s-%d cannot have the offset %lld",
                      p->topic->name, p->index, (long long)offset);
    if (offset >= h->capacity) {
        int64_t capacity = 2 * offset + 256;

        h->offsets = xrealloc(h->offsets, (size_t)capacity * sizeof *h->offsets);
        memset(h->offsets + h->capacity, 0, (size_t)(capacity - h->capacity) * sizeof *h->offsets);
        h->capacity = capacity;
    }
    return &h->offsets[offset];
}

static struct share_fate *fate_of(const struct queue_partition *p, int64_t offset, uint32_t record)
{
    struct share_offset *o = offset_at(p, offset);
    struct share_fate *f = o->fates;

    while (f != NULL && f->record != record)
        f = f->next;
    if (f != NULL)
        return f;
    if (o->fates != NULL) {
        queue_count(p->queue, "offset reused");
        o->passed_ns = 0;
    }
    f = xmalloc(sizeof *f);
    *f = (struct share_fate){.next = o->fates, .offset = offset, .record = record};
    o->fates = f;
    return f;
}

/* ---- terms ---- */

static const struct share_image *find_share(const struct image *i, const struct queue_partition *p)
{
    return share_table_find(image_shares(i), STR_LIT(QUEUE_GROUP),
                            &(struct topic_partition){p->topic->id[0], p->index});
}

int64_t share_base_offset(const struct queue_partition *p)
{
    const struct share_image *share = find_share(queue_image(p->queue), p);

    return share != NULL ? share->base_offset : -1;
}

static int32_t leader_epoch_on(const struct machine *m, const struct queue_partition *p)
{
    struct replica *r = replica_manager_find(machine_node(m)->replicas, &p->topic->id[0], p->index);
    struct replica_view v;

    if (r == NULL)
        return -1;
    replica_look(r, &v);
    replica_unref(r);
    return v.role == PARTITION_LEADER ? v.leader_epoch : -1;
}

static struct share_term term_on(const struct queue_partition *p, int node)
{
    const struct machine *m = site_machine(p->queue->w, 0, node);
    struct share_term term = {.leader_epoch = -1};
    int32_t store = queue_state_partition(p);
    struct image *i = machine_image(m);

    if (i == NULL)
        return term;

    const struct topic_image *state = image_topic_by_id(i, &p->queue->state.id[0]);
    const struct share_image *share = find_share(i, p);

    if (state != NULL && store >= 0 && share != NULL)
        term = (struct share_term){leader_epoch_on(m, p),
                                   topic_partition(state, store)->leader_epoch, share->state_epoch};
    image_unref(i);
    return term;
}

struct share_exchange share_exchange_begin(struct queue_partition *p, int member, int node)
{
    struct share_term term = term_on(p, node);

    return (struct share_exchange){p, member, node, sim_now(p->queue->sim), term};
}

void share_exchange_end(struct share_exchange *x)
{
    struct share_term now = term_on(x->partition, x->node);

    if (now.leader_epoch != x->term.leader_epoch || now.state_epoch != x->term.state_epoch)
        x->term.leader_epoch = -1;
    if (now.store_epoch != x->term.store_epoch)
        x->term.store_epoch = -1;
}

/* Whether both terms are known, and neither a reset nor a permitted loss has followed `earlier`. */
static bool continues(const struct share_exchange *earlier, const struct share_exchange *x)
{
    return earlier->sent_ns > queue_at_risk_ns(x->partition) && earlier->term.leader_epoch >= 0 &&
           x->term.leader_epoch >= 0 &&
           (earlier->term.state_epoch == x->term.state_epoch || !x->partition->queue->was_reset);
}

/* ---- deliveries and acknowledgements ---- */

static uint64_t lock_end_ns(const struct share_exchange *x)
{
    return x->sent_ns + SIM_MS(x->partition->queue->lock_ms) - CLOCK_MARGIN_NS;
}

struct share_exchange share_last_delivery(const struct share_fate *f)
{
    return f->delivery;
}

bool share_lock_is_undisturbed(const struct share_exchange *x, const struct share_exchange *d)
{
    const struct run *r = x->partition->queue->run;
    /* A flipped bit is a fault that strikes only when the log is read. */
    bool has_settled = d->sent_ns > r->harmed_ns && d->sent_ns - r->harmed_ns > AFTERMATH_NS &&
                       (r->plan.faults & 1u << FAULT_BIT_FLIP) == 0;

    return r->oracle != NULL && (r->harmed_ns == 0 || has_settled) && continues(d, x) &&
           d->term.leader_epoch == x->term.leader_epoch && x->term.store_epoch >= 0 &&
           d->term.store_epoch == x->term.store_epoch;
}

uint64_t share_held_until_ns(const struct share_exchange *x, const struct share_fate *f)
{
    return f->delivery.member == x->member ? f->held_until_ns : 0;
}

static void check_redelivery(const struct share_exchange *x, const struct share_fate *f)
{
    const struct queue_partition *p = x->partition;
    struct sim *s = p->queue->sim;

    sim_checked(s, "SH1");
    if (f->confirmed_ns != 0 && f->confirmed_ns <= x->sent_ns &&
        !excused(s, EXCUSE_SHARE_REPEATED,
                 !continues(&f->confirmation, x) ||
                     x->term.leader_epoch < f->confirmation.term.leader_epoch) &&
        !excused(s, EXCUSE_SHARE_NOT_OWED, f->offset < p->excused_below))
        broken(p, f, "SH1", "is delivered after a confirmed acknowledgement");

    bool is_held = sim_now(s) < MIN(f->held_until_ns, lock_end_ns(x));

    if (!share_lock_is_undisturbed(x, &f->delivery)) {
        (void)excused(s, EXCUSE_SHARE_LOCK_LOST, is_held);
        return;
    }
    sim_checked(s, "SH5");
    if (is_held)
        broken(p, f, "SH5", "is delivered while a member holds it");
}

static void check_record(const struct queue_partition *p, const struct share_fate *f)
{
    const struct queue *q = p->queue;
    const struct sites *w = q->w;

    if (f->record == 0 || f->record >= w->record_count ||
        w->records[f->record].topic != p->topic->number ||
        w->records[f->record].partition != p->index)
        broken(p, f, "delivery", "was not written to this partition");

    uint32_t transaction = w->records[f->record].transaction;

    if (!q->reads_committed || transaction == 0 ||
        excused(q->sim, EXCUSE_SHARE_LOSS, queue_may_have_lost(q, p->topic, p->index)))
        return;
    sim_checked(q->sim, "aborted");
    if (!w->transactions[transaction].may_commit)
        broken(p, f, "aborted", "is delivered, but its transaction is open or aborted");
}

struct share_fate *share_on_delivery(const struct share_exchange *x, int64_t offset,
                                     uint32_t record, int delivery_count)
{
    const struct queue_partition *p = x->partition;
    struct share_fate *f = fate_of(p, offset, record);

    check_record(p, f);
    if (delivery_count < 1 || delivery_count > p->queue->delivery_limit)
        broken(p, f, "delivery", "has a delivery count outside the limit");
    if (f->delivered_ns != 0)
        check_redelivery(x, f);
    if (delivery_count == 6 && queue_has(p->queue, QUEUE_DEFAULTS))
        queue_count(p->queue, "delivered beyond Kafka's limit");
    if (delivery_count > f->highest_count) {
        f->highest_count = delivery_count;
        f->highest_count_ns = x->sent_ns;
    }
    f->delivery = *x;
    f->delivered_ns = sim_now(p->queue->sim);
    f->held_until_ns = lock_end_ns(x);
    offset_at(p, offset)->passed_ns = 0;
    return f;
}

void share_on_ack_sent(struct share_fate *f, int member, enum ack_type type)
{
    if (type != ACK_RENEW && f->delivery.member == member)
        f->held_until_ns = 0;
    f->may_be_accepted |= type == ACK_ACCEPT;
    f->may_be_rejected |= type == ACK_REJECT;
    f->was_ever_rejected |= type == ACK_REJECT;
}

void share_on_ack_confirmed(const struct share_exchange *x, struct share_fate *f,
                            enum ack_type type)
{
    struct queue_partition *p = x->partition;
    uint64_t now = sim_now(p->queue->sim);

    if (type == ACK_RENEW && now < share_held_until_ns(x, f))
        f->held_until_ns = lock_end_ns(x);
    if (type != ACK_ACCEPT && type != ACK_REJECT)
        return;
    if (continues(&f->delivery, x) && x->sent_ns > p->at_risk_ns && f->confirmed_ns == 0 &&
        x->term.leader_epoch < f->delivery.term.leader_epoch &&
        !excused(p->queue->sim, EXCUSE_SHARE_NOT_OWED, f->offset < p->excused_below))
        broken(p, f, "SH2", "is confirmed by a former leader, and its successor has delivered it");
    f->confirmation = *x;
    /* A former holder's acknowledgement succeeds below the start offset, and writes nothing. It
     * rests on a write that may be as old as the last delivery. */
    if (x->member != f->delivery.member)
        f->confirmation.sent_ns = MIN(x->sent_ns, f->delivery.sent_ns);
    f->confirmed_ns = now;
    p->confirmed_ns = MAX(p->confirmed_ns, x->sent_ns);
    if (p->waiter != NULL)
        fiber_wake(p->waiter);
}

void share_on_lost_fetch(const struct share_exchange *x, uint64_t until_ns)
{
    struct lost_fetch *l = xmalloc(sizeof *l);

    *l = (struct lost_fetch){x->partition->history->lost, x->sent_ns, until_ns};
    x->partition->history->lost = l;
}

/* ---- what the operator sees and does ---- */

void share_on_start_offset(struct queue_partition *p, int64_t start_offset)
{
    (void)offset_at(p, start_offset);
    for (int64_t i = 0; i < p->history->capacity; i++) {
        struct share_offset *o = &p->history->offsets[i];

        if (i >= start_offset)
            o->passed_ns = 0;
        else if (o->passed_ns == 0)
            o->passed_ns = sim_now(p->queue->sim);
    }
}

void share_on_reset(struct queue_partition *p)
{
    share_on_start_offset(p, 0);
    for (int64_t i = 0; i < p->history->capacity; i++) {
        for (struct share_fate *f = p->history->offsets[i].fates; f != NULL; f = f->next) {
            f->may_be_accepted = f->may_be_rejected = false;
            f->confirmed_ns = 0;
        }
    }
}

void share_on_dead_letter(struct queue_partition *p, int64_t offset)
{
    offset_at(p, offset)->has_dead_letter = true;
}

/* ---- the end ---- */

/* Only the fetches that were sent before `until_ns` count. If that is 0, all do. */
static bool may_be_exhausted(const struct queue_partition *p, const struct share_fate *f,
                             uint64_t until_ns)
{
    uint64_t from_ns = MAX(f->highest_count_ns, p->queue->made_ns[f->record]);
    int count = f->highest_count;

    for (const struct lost_fetch *l = p->history->lost; l != NULL; l = l->next)
        count += l->until_ns >= from_ns && (until_ns == 0 || l->from_ns <= until_ns);
    return count >= p->queue->delivery_limit;
}

/* A recovery may lose the drops, with the rest of the newer metadata. */
static void check_dropped(struct queue_partition *p, const struct share_fate *f)
{
    struct queue *q = p->queue;

    if (!q->keeps_drops || queue_has(q, QUEUE_DEAD_LETTERS) ||
        excused(q->sim, EXCUSE_WITH_DISASTERS, q->run->oracle == NULL))
        return;

    /* The queue's image is up to one look old, so it may lack the last drop. */
    struct image *image = run_newest_image(q->run);
    bool is_newer = image != NULL && image_index(image) > image_index(queue_image(q));
    const struct share_drops d =
        share_table_drops(image_shares(is_newer ? image : queue_image(q)), STR_LIT(QUEUE_GROUP),
                          &(struct topic_partition){p->topic->id[0], p->index});

    if (image != NULL)
        image_unref(image);
    sim_checked(q->sim, "SH10");
    if (d.count == 0 || f->offset < d.first_offset || f->offset > d.last_offset)
        broken(p, f, "SH10", "was dropped, and the quorum does not say so");
}

static void check_owed(struct queue_partition *p, const struct share_fate *f, bool has_dead_letters)
{
    const struct share_offset *o = offset_at(p, f->offset);
    const char *invariant = o->fates->next != NULL ? "SH6" : "SH4";

    sim_checked(p->queue->sim, invariant);
    if (f->may_be_accepted)
        return;
    if (!f->may_be_rejected) {
        if (!may_be_exhausted(p, f, o->passed_ns))
            broken(p, f, invariant, "was skipped");
        check_dropped(p, f);
        if (!excused(p->queue->sim, EXCUSE_SHARE_LOST_FETCH,
                     f->highest_count < p->queue->delivery_limit))
            queue_count(p->queue, "delivery limit reached");
    }
    if (!has_dead_letters)
        return;
    sim_checked(p->queue->sim, "dead-letter");
    if (!o->has_dead_letter)
        broken(p, f, "dead-letter", "was not accepted, and has no dead letter");
}

void share_history_check(struct queue_partition *p, const struct log_copy *log,
                         bool has_dead_letters)
{
    bool may_have_lost = queue_may_have_lost(p->queue, p->topic, p->index);

    for (const struct read_entry *e = log->v; e != NULL && e < log->v + log->count; e++) {
        if (e->known.record >= ABORT_MARKER)
            continue;

        const struct share_fate *f = fate_of(p, e->offset, e->known.record);
        bool is_hidden = e->is_aborted && p->queue->reads_committed;

        if (!is_hidden &&
            !excused(p->queue->sim, EXCUSE_SHARE_NOT_OWED, e->offset < p->excused_below) &&
            (e->offset >= p->first_owed || e->known.record >= p->first_owed_record))
            check_owed(p, f, has_dead_letters);
        if (excused(p->queue->sim, EXCUSE_SHARE_LOSS, may_have_lost))
            continue;
        if (is_hidden && f->delivered_ns != 0)
            broken(p, f, "aborted", "was delivered, but its transaction is aborted");
        if (offset_at(p, e->offset)->has_dead_letter && !f->was_ever_rejected &&
            !may_be_exhausted(p, f, 0))
            broken(p, f, "dead-letter", "has a dead letter without a cause");
    }
}
