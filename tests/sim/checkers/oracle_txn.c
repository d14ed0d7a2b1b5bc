/* tests/sim/checkers/oracle_txn.c -- producer epochs and the outcomes of transactions (TX1,
 * TX6). */
#include <inttypes.h>
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/oracle_txn_internal.h"

struct txn_oracle *txn_oracle_new(struct sim *s, struct oracle *records,
                                  struct group_oracle *groups)
{
    struct txn_oracle *o = xcalloc(1, sizeof *o);

    o->sim = s;
    o->records = records;
    o->groups = groups;
    o->compacted_topic = -1;
    return o;
}

static bool same_epoch(const struct txn_identity *a, const struct txn_identity *b)
{
    return a->producer_id == b->producer_id && a->producer_epoch == b->producer_epoch;
}

/* ---- outcomes ---- */

static const char *outcome_name(enum outcome outcome)
{
    return outcome == OUTCOME_COMMITTED ? "committed" : "aborted";
}

static void show_outcome(struct txn_oracle *o, int txn, enum outcome outcome, const char *shown_by)
{
    struct transaction *t = &o->txns.v[txn];

    if (outcome == OUTCOME_COMMITTED && t->commit_ns == NEVER)
        sim_violation(o->sim, "TX1",
                      "transaction %d (producer %" PRId64 ", epoch %d, v%d) is committed (%s), but "
                      "its producer has not asked for a commit",
                      txn, t->who.producer_id, t->who.producer_epoch, 1 + t->v2, shown_by);
    if (t->outcome != OUTCOME_UNKNOWN)
        sim_violation(o->sim, "TX1",
                      "transaction %d (producer %" PRId64 ", epoch %d, v%d) is %s (%s) and %s (%s)",
                      txn, t->who.producer_id, t->who.producer_epoch, 1 + t->v2,
                      outcome_name(t->outcome), t->shown_by, outcome_name(outcome), shown_by);
    t->outcome = outcome;
    snprintf(t->shown_by, sizeof t->shown_by, "%s", shown_by);
    for (int i = 0; i < o->offsets.n && outcome == OUTCOME_COMMITTED; i++)
        if (o->offsets.v[i].txn == txn)
            group_oracle_pending_committed(o->groups, o->offsets.v[i].offset);
}

/* Counts a check. False means that the outcome is known already and agrees. */
static bool is_news(struct txn_oracle *o, int txn, enum outcome outcome)
{
    sim_checked(o->sim, "TX1");
    return o->txns.v[txn].outcome != outcome;
}

/* A stray request is committed only if its own or a later transaction of its epoch is. */
static void show_stray_committed(struct txn_oracle *o, int txn, const char *shown_by)
{
    for (int i = txn; i < o->txns.n; i++) {
        if (o->txns.v[i].commit_ns == NEVER || !same_epoch(&o->txns.v[i].who, &o->txns.v[txn].who))
            continue;
        if (o->txns.v[txn].commit_ns == NEVER)
            sim_count(o->sim, "late request committed with the next transaction");
        return;
    }
    show_outcome(o, txn, OUTCOME_COMMITTED, shown_by);
}

/* ---- producers ---- */

int txn_oracle_instance(struct txn_oracle *o)
{
    return o->instances++;
}

void txn_oracle_initializing(struct txn_oracle *o, const struct txn_identity *who)
{
    o->ids[who->id].inits_in_flight++;
}

void txn_oracle_initialized(struct txn_oracle *o, const struct txn_identity *who,
                            enum txn_reply reply)
{
    o->ids[who->id].inits_in_flight--;
    if (reply == TXN_ACCEPTED)
        txn_oracle_epoch(o, who);
    else if (reply != TXN_REFUSED)
        o->ids[who->id].inits_lost++;
}

void txn_oracle_epoch(struct txn_oracle *o, const struct txn_identity *who)
{
    bool is_new = true;

    sim_checked(o->sim, "TX6");
    for (int i = 0; i < o->epochs.n; i++) {
        const struct txn_identity *other = &o->epochs.v[i];

        if (other->producer_id != who->producer_id)
            continue;
        is_new = false;
        if (other->id != who->id || other->producer_epoch == who->producer_epoch)
            sim_violation(o->sim, "TX6",
                          "instance %d of id %d gets producer %" PRId64 ", epoch %d, but instance "
                          "%d of id %d had epoch %d",
                          who->instance, who->id, who->producer_id, who->producer_epoch,
                          other->instance, other->id, other->producer_epoch);
    }
    if (is_new)
        oracle_producer_id(o->records, who->producer_id);
    *ROWS_ADD(o->epochs) = *who;
}

static bool has_successor(const struct txn_oracle *o, const struct txn_identity *who)
{
    for (int i = o->epochs.n - 1; i >= 0; i--)
        if (o->epochs.v[i].producer_id == who->producer_id &&
            o->epochs.v[i].producer_epoch > who->producer_epoch)
            return true;
    return false;
}

int txn_oracle_begin(struct txn_oracle *o, const struct txn_identity *who, bool v2)
{
    struct transaction t = {.who = *who,
                            .v2 = v2,
                            .clock_ns = sim_now(o->sim),
                            .commit_ns = NEVER,
                            .ended_ns = NEVER,
                            .serial = -1};

    for (int i = o->txns.n - 1; i >= 0; i--) {
        const struct transaction *before = &o->txns.v[i];

        if (before->who.instance != who->instance)
            continue;
        t.has_loose = before->has_loose && same_epoch(&before->who, who);
        if (t.has_loose)
            t.clock_ns = before->clock_ns;
        break;
    }
    *ROWS_ADD(o->txns) = t;
    return o->txns.n - 1;
}

void txn_oracle_enrolment_lost(struct txn_oracle *o, int txn)
{
    o->txns.v[txn].has_loose = true;
}

void txn_oracle_fenced(struct txn_oracle *o, int txn, const char *api, const char *error)
{
    struct transaction *t = &o->txns.v[txn];
    struct txn_id *id = &o->ids[t->who.id];
    uint64_t open_ms = (sim_now(o->sim) - t->clock_ns) / SIM_MS(1);

    sim_checked(o->sim, "TX6");
    if (has_successor(o, &t->who) || id->inits_in_flight > 0 || t->is_excused) {
        sim_count(o->sim, "producer fenced by a successor");
        return;
    }
    /* The coordinator counts in whole milliseconds. */
    if (open_ms + 2 >= (uint64_t)t->who.timeout_ms) {
        sim_count(o->sim, "transaction timed out");
        return;
    }
    if (!excused(o->sim, EXCUSE_LOST_INIT, id->inits_lost > 0))
        sim_violation(o->sim, "TX6",
                      "%s of transaction %d (producer %" PRId64 ", epoch %d, v%d) gets %s after "
                      "%" PRIu64 " of its %d ms, and the producer has no successor",
                      api, txn, t->who.producer_id, t->who.producer_epoch, 1 + t->v2, error,
                      open_ms, t->who.timeout_ms);
    id->inits_lost--;
    t->is_excused = true;
}

void txn_oracle_ending(struct txn_oracle *o, int txn, bool commit)
{
    struct transaction *t = &o->txns.v[txn];

    t->commits_open += commit;
    if (!commit || t->commit_ns != NEVER)
        return;
    t->commit_ns = sim_now(o->sim);
    if (has_successor(o, &t->who) && is_news(o, txn, OUTCOME_ABORTED))
        show_outcome(o, txn, OUTCOME_ABORTED, "a successor had its epoch before the commit");
}

void txn_oracle_ended(struct txn_oracle *o, int txn, bool commit, enum txn_reply reply)
{
    struct transaction *t = &o->txns.v[txn];
    enum outcome outcome = commit ? OUTCOME_COMMITTED : OUTCOME_ABORTED;

    if (reply == TXN_REFUSED && commit)
        t->commits_open--;
    if (reply != TXN_ACCEPTED)
        return;
    t->ended_ns = sim_now(o->sim);
    if (is_news(o, txn, outcome))
        show_outcome(o, txn, outcome, "EndTxn was acknowledged");
}

/* ---- records ---- */

void txn_oracle_compacted(struct txn_oracle *o, int topic)
{
    o->compacted_topic = topic;
}

int txn_oracle_compacted_topic(const struct txn_oracle *o)
{
    return o->compacted_topic;
}

struct txn_part *txn_part_at(struct txn_oracle *o, int topic, int32_t partition)
{
    struct txn_part **p = &o->parts[topic][partition];

    if (*p == NULL)
        *p = xcalloc(1, sizeof **p);
    return *p;
}

static size_t bucket_of(int topic, int32_t partition, int16_t producer_epoch, int32_t sequence)
{
    return ((size_t)topic * 97 + (size_t)partition * 389 + (size_t)producer_epoch * 31 +
            (size_t)sequence) %
           BATCH_BUCKETS;
}

int txn_oracle_batch(struct txn_oracle *o, int txn, const struct oracle_batch *b,
                     struct txn_keys keys)
{
    int *bucket =
        &o->buckets[bucket_of(b->topic, b->partition, b->producer_epoch, b->base_sequence)];
    struct txn_part *p = txn_part_at(o, b->topic, b->partition);

    CHECK(txn_batch_find(o, b->topic, b->partition, b->producer_id, b->producer_epoch,
                         b->base_sequence) < 0);
    *ROWS_ADD(p->batches) = o->batches.n;
    *ROWS_ADD(o->batches) = (struct txn_batch){
        .txn = txn,
        .topic = b->topic,
        .partition = b->partition,
        .sequence = b->base_sequence,
        .count = b->count,
        .keys = keys,
        .cuts = oracle_cuts(o->records, b->topic, b->partition),
        .offset = -1,
        .next = *bucket,
    };
    memcpy(o->batches.v[o->batches.n - 1].lives, o->records->lives, sizeof o->records->lives);
    *bucket = o->batches.n;
    return o->batches.n - 1;
}

void txn_oracle_batch_sent(struct txn_oracle *o, int batch, enum txn_reply reply,
                           int64_t base_offset)
{
    struct txn_batch *b = &o->batches.v[batch];

    if (reply == TXN_ACCEPTED)
        b->offset = base_offset;
    b->unanswered = b->unanswered || reply == TXN_UNANSWERED;
}

bool txn_oracle_touches(const struct txn_oracle *o, int topic, int32_t partition)
{
    return o->parts[topic][partition] != NULL && o->parts[topic][partition]->batches.n > 0;
}

int txn_batch_find(const struct txn_oracle *o, int topic, int32_t partition, int64_t producer_id,
                   int16_t producer_epoch, int32_t sequence)
{
    int at = o->buckets[bucket_of(topic, partition, producer_epoch, sequence)];

    for (; at != 0; at = o->batches.v[at - 1].next) {
        const struct txn_batch *b = &o->batches.v[at - 1];
        const struct txn_identity *who = &o->txns.v[b->txn].who;

        if (b->topic == topic && b->partition == partition && b->sequence == sequence &&
            who->producer_id == producer_id && who->producer_epoch == producer_epoch)
            break;
    }
    return at - 1;
}

static bool has_met_loss(const struct txn_oracle *o, const struct txn_batch *b)
{
    return b->cuts != oracle_cuts(o->records, b->topic, b->partition) ||
           oracle_is_at_risk(o->records, b->topic, b->partition);
}

/* A single replica retires a marker only after it has flushed it, so no loss takes that marker. */
bool txn_batch_is_telling(const struct txn_oracle *o, const struct txn_batch *b)
{
    return topic_at(o->records, b->topic)->replicas <= 1 ||
           !excused(o->sim, EXCUSE_TXN_AFTER_LOSS, has_met_loss(o, b));
}

/* The late copy of an acknowledged batch is a duplicate, unless the log has lost the original. */
bool txn_batch_is_stray(const struct txn_oracle *o, const struct txn_batch *b)
{
    return !o->txns.v[b->txn].v2 && b->unanswered && (b->offset < 0 || has_met_loss(o, b));
}

void txn_batch_shown(struct txn_oracle *o, int batch, enum outcome outcome, int node,
                     int64_t offset, const char *how)
{
    const struct txn_batch *b = &o->batches.v[batch];
    const struct transaction *t = &o->txns.v[b->txn];
    char shown_by[96];

    /* R28: a loss may abort a batch of a committed transaction, but never commits one. */
    if (!is_news(o, b->txn, outcome) || (outcome == OUTCOME_ABORTED && !txn_batch_is_telling(o, b)))
        return;
    snprintf(shown_by, sizeof shown_by, "%s-%d on m%d, offset %" PRId64 ": %s",
             oracle_topic_name(o->records, b->topic), b->partition, node, offset, how);
    if (excused(o->sim, EXCUSE_STRAY_REQUEST, txn_batch_is_stray(o, b))) {
        if (outcome == OUTCOME_COMMITTED)
            show_stray_committed(o, b->txn, shown_by);
        return;
    }
    if (outcome == OUTCOME_COMMITTED && t->commit_ns != NEVER && t->commits_open == 0)
        sim_violation(o->sim, "TX1",
                      "transaction %d is committed (%s), but each commit was refused", b->txn,
                      shown_by);
    show_outcome(o, b->txn, outcome, shown_by);
}

/* ---- offsets ---- */

void txn_oracle_offset(struct txn_oracle *o, int txn, int64_t offset)
{
    *ROWS_ADD(o->offsets) = (struct txn_offset){.txn = txn, .offset = offset};
}

static struct txn_offset *find_offset(const struct txn_oracle *o, int64_t offset)
{
    for (int i = o->offsets.n - 1; i >= 0; i--)
        if (o->offsets.v[i].offset == offset)
            return &o->offsets.v[i];
    return NULL;
}

void txn_oracle_offset_sent(struct txn_oracle *o, int64_t offset, enum txn_reply reply)
{
    struct txn_offset *sent = find_offset(o, offset);

    CHECK(sent != NULL);
    sent->unanswered = sent->unanswered || reply == TXN_UNANSWERED || reply == TXN_UNCERTAIN;
    if (reply == TXN_ACCEPTED)
        group_oracle_pending_stored(o->groups, offset,
                                    !sent->unanswered         ? PENDING_ONCE
                                    : o->txns.v[sent->txn].v2 ? PENDING_UNTIL_DECIDED
                                                              : PENDING_ANY_TIME);
}

void txn_oracle_offset_fetched(struct txn_oracle *o, int64_t offset)
{
    const struct txn_offset *sent = find_offset(o, offset);
    char shown_by[96];

    if (sent == NULL)
        return;
    sim_count(o->sim, "offset of a transaction fetched");
    if (!is_news(o, sent->txn, OUTCOME_COMMITTED))
        return;
    snprintf(shown_by, sizeof shown_by, "OffsetFetch returned its offset %" PRId64, offset);
    if (excused(o->sim, EXCUSE_STRAY_REQUEST, sent->unanswered && !o->txns.v[sent->txn].v2))
        show_stray_committed(o, sent->txn, shown_by);
    else
        show_outcome(o, sent->txn, OUTCOME_COMMITTED, shown_by);
}
