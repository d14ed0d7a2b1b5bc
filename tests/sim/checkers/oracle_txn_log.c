/* tests/sim/checkers/oracle_txn_log.c -- Fetch responses and whole logs (TX2 to TX5, TX7).
 *
 * A response is first read as a consumer reads it. It is also kept, and is compared at the end with
 * a replay of the log, which by then has every marker.
 */
#include <inttypes.h>
#include <string.h>

#include "protocol/records/record_batch.h"
#include "storage/log/log_consumer.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/oracle_txn_internal.h"

#define ABORTED_PRODUCERS_MAX 64

/* One partition of one node. */
struct place_read {
    int topic;
    int32_t partition;
    int node;
    char name[64]; /* for messages */
};

static struct place_read place_of(const struct txn_oracle *o, int topic, int32_t partition,
                                  int node)
{
    struct place_read at = {topic, partition, node, ""};

    snprintf(at.name, sizeof at.name, "%s-%d on m%d", oracle_topic_name(o->records, topic),
             partition, node);
    return at;
}

static bool is_judged(const struct txn_oracle *o, int topic, int32_t partition)
{
    return oracle_topic_state(o->records, topic) == TOPIC_THERE &&
           !excused(o->sim, EXCUSE_UNCLEAN_TOPIC, oracle_is_unclean(o->records, topic)) &&
           !excused(o->sim, EXCUSE_DAMAGED_PARTITION,
                    oracle_is_damaged(o->records, topic, partition));
}

/* ---- reading as a consumer ---- */

/* The key of a marker is a version and a type; its value is a version and the serial. */
static struct logged read_marker(const struct txn_oracle *o, const struct place_read *at,
                                 const struct record_batch *b)
{
    struct logged marker = {.offset = b->base_offset,
                            .producer_id = b->producer_id,
                            .producer_epoch = b->producer_epoch,
                            .batch = -1};
    struct record_iterator it;
    struct record r;

    if (b->record_count != 1 || !record_batch_crc_ok(b) ||
        record_iterator_init(&it, b, RECORDS_WHOLE, NULL, 1024) != ERR_NONE ||
        record_iterator_next(&it, &r) != ERR_NONE || r.key.len != 4 || r.value.len != 6 ||
        load_be32(r.key.ptr) > 1)
        sim_violation(o->sim, "TX4", "%s: the control batch at offset %" PRId64 " is no marker",
                      at->name, b->base_offset);
    marker.kind = load_be32(r.key.ptr) == 1 ? LOGGED_COMMIT : LOGGED_ABORT;
    marker.number = (int32_t)load_be32(r.value.ptr + 2);
    record_iterator_deinit(&it);
    return marker;
}

static void note_values(struct txn_oracle *o, const struct place_read *at,
                        const struct record_batch *b, int batch)
{
    struct record_iterator it;
    struct record r;

    CHECK(record_iterator_init(&it, b, RECORDS_WHOLE, NULL, 1 << 20) == ERR_NONE);
    while (record_iterator_next(&it, &r) == ERR_NONE) {
        const struct txn_keys *keys = &o->batches.v[batch].keys;
        int key = (keys->first + r.offset_delta) % TXN_KEYS;

        if (r.key.len != 1 || r.key.ptr[0] != key || r.value.len != (keys->tombstones ? -1 : 4) ||
            (!keys->tombstones && load_be32(r.value.ptr) != (uint32_t)batch))
            sim_violation(o->sim, "TX7", "%s: the record at offset %" PRId64 " has changed",
                          at->name, r.offset);
        o->replay.values[key] = keys->tombstones ? -1 : batch;
    }
    record_iterator_deinit(&it);
}

/* The producers whose batches a consumer skips at the moment. */
struct skipped {
    int64_t producer_ids[ABORTED_PRODUCERS_MAX];
    int count;
    int64_t read_until; /* entries that begin up to here have been taken from the list */
};

static int skipped_index(const struct skipped *s, int64_t producer_id)
{
    for (int i = 0; i < s->count; i++)
        if (s->producer_ids[i] == producer_id)
            return i;
    return -1;
}

static void skipped_advance(struct skipped *s, const struct fetch_response_partition_data *d,
                            int64_t offset)
{
    for (int32_t i = 0; i < d->aborted_transactions.n; i++) {
        const struct fetch_response_aborted_transaction *a = &d->aborted_transactions.v[i];

        if (a->first_offset <= s->read_until || a->first_offset > offset ||
            skipped_index(s, a->producer_id) >= 0)
            continue;
        CHECK(s->count < ABORTED_PRODUCERS_MAX);
        s->producer_ids[s->count++] = a->producer_id;
    }
    s->read_until = offset;
}

static void read_batch(struct txn_oracle *o, const struct place_read *at, struct skipped *s,
                       const struct record_batch *b)
{
    bool is_transactional = record_batch_is_transactional(b);
    int index = is_transactional ? skipped_index(s, b->producer_id) : -1;
    struct logged entry = {LOGGED_RECORDS,    b->base_offset,   b->producer_id,
                           b->producer_epoch, b->base_sequence, -1};

    if (record_batch_is_control(b)) {
        entry = read_marker(o, at, b);
        if (entry.kind == LOGGED_ABORT && index >= 0)
            s->producer_ids[index] = s->producer_ids[--s->count];
    } else {
        /* If it is not found, it was sent to a deleted topic of this name (oracle.c judges it). */
        entry.batch = txn_batch_find(o, at->topic, at->partition, b->producer_id, b->producer_epoch,
                                     b->base_sequence);
    }
    if (entry.batch >= 0) {
        sim_count(o->sim, index < 0 ? "committed batch read" : "aborted batch skipped");
        txn_batch_shown(o, entry.batch, index < 0 ? OUTCOME_COMMITTED : OUTCOME_ABORTED, at->node,
                        b->base_offset, index < 0 ? "delivered" : "listed as aborted");
    }
    if (!o->replay.is_on)
        return;
    if (is_transactional)
        *ROWS_ADD(o->replay.log) = entry;
    if (at->topic == o->compacted_topic && entry.batch >= 0 && index < 0)
        note_values(o, at, b, entry.batch);
}

static void read_batches(struct txn_oracle *o, const struct place_read *at,
                         const struct fetch_response_partition_data *d, struct sight *sight)
{
    struct record_batch_iterator it = {d->records.ptr, (size_t)MAX(d->records.len, 0)};
    struct skipped s = {.read_until = -1};
    struct record_batch b;

    while (record_batch_next(&it, &b) == ERR_NONE) {
        if (sight->first < 0)
            sight->first = b.base_offset;
        sight->last = record_batch_last_offset(&b);
        if (b.base_offset >= d->last_stable_offset)
            sim_violation(o->sim, "TX2",
                          "%s: offset %" PRId64 " was read, and the last stable offset is %" PRId64,
                          at->name, b.base_offset, d->last_stable_offset);
        skipped_advance(&s, d, sight->last);
        /* The cleaner leaves empty batches, and makes committed ones plain. */
        if (b.record_count > 0 &&
            (b.producer_id != LOG_FILLER_PRODUCER_ID || at->topic != o->compacted_topic) &&
            (record_batch_is_transactional(&b) || at->topic == o->compacted_topic))
            read_batch(o, at, &s, &b);
    }
}

static bool is_leader(const struct txn_oracle *o, const struct place_read *at)
{
    const struct part *p = topic_at(o->records, at->topic)->parts[at->partition];

    return o->records->nodes == 1 ||
           (p->leader_count > 0 && p->leaders[p->leader_count - 1].node == at->node);
}

static bool ended_long_ago(const struct txn_oracle *o, const struct oracle_mark *m,
                           const struct txn_batch *b)
{
    uint64_t ended_ns = o->txns.v[b->txn].ended_ns;

    return ended_ns != NEVER && m->asked_ns > ended_ns + SIM_S(5);
}

static bool may_be_open_below(const struct txn_oracle *o, const struct oracle_mark *m,
                              const struct txn_part *p, int64_t offset)
{
    for (int i = 0; i < p->batches.n; i++) {
        const struct txn_batch *b = &o->batches.v[p->batches.v[i]];

        if (b->offset < offset && !ended_long_ago(o, m, b))
            return true;
    }
    return false;
}

/* TX5: on the leader, the batch at the last stable offset must belong to a transaction that may
 * still be open. If retention has passed the first batch of an open transaction, that transaction
 * holds the last stable offset at the log start offset. A follower may be catching up. */
static void check_not_held(struct txn_oracle *o, const struct oracle_mark *m,
                           const struct place_read *at, int64_t last_stable_offset,
                           int64_t log_start_offset)
{
    const struct txn_part *p = txn_part_at(o, at->topic, at->partition);

    if (!is_leader(o, at) || !oracle_was_settled(o->records, 0, m->asked_ns) ||
        excused(o->sim, EXCUSE_HIDDEN_DAMAGE,
                oracle_damaged_nodes(o->records, at->topic, at->partition) != 0))
        return;
    /* Before version 5, a Fetch response has no log start offset. */
    if ((last_stable_offset == log_start_offset || log_start_offset < 0) &&
        excused(o->sim, EXCUSE_STABLE_AT_START, may_be_open_below(o, m, p, last_stable_offset)))
        return;
    sim_checked(o->sim, "TX5");
    for (int i = 0; i < p->batches.n; i++) {
        const struct txn_batch *b = &o->batches.v[p->batches.v[i]];
        uint64_t ended_ns = o->txns.v[b->txn].ended_ns;

        if (b->offset == last_stable_offset && b->cuts == m->cuts && ended_long_ago(o, m, b))
            sim_violation(o->sim, "TX5",
                          "%s: transaction %d ended %" PRIu64 " ms ago, and still holds the last "
                          "stable offset at %" PRId64,
                          at->name, b->txn, (m->asked_ns - ended_ns) / SIM_MS(1), b->offset);
    }
}

static void keep_sight(struct txn_oracle *o, struct txn_part *p, struct sight *sight,
                       const struct fetch_response_partition_data *d)
{
    if (p->stable_cuts != sight->cuts)
        p->stable.n = 0;
    p->stable_cuts = sight->cuts;
    if (p->stable.n == 0 || p->stable.v[p->stable.n - 1].offset < sight->last_stable_offset)
        *ROWS_ADD(p->stable) = (struct stable){sight->last_stable_offset, sim_now(o->sim)};
    sight->aborted_at = o->aborted.n;
    sight->aborted_count = sight->first < 0 ? 0 : MAX(d->aborted_transactions.n, 0);
    for (int i = 0; i < sight->aborted_count; i++)
        *ROWS_ADD(o->aborted) = (struct aborted){d->aborted_transactions.v[i].producer_id,
                                                 d->aborted_transactions.v[i].first_offset};
    *ROWS_ADD(p->sights) = *sight;
}

void txn_oracle_fetched(struct txn_oracle *o, const struct oracle_mark *m, int topic,
                        bool read_committed, const struct fetch_response_partition_data *d)
{
    struct place_read at = place_of(o, topic, d->partition_index, m->node);
    struct sight sight = {.node = m->node,
                          .lives = o->records->lives[m->node],
                          .cuts = m->cuts,
                          .log_start_offset = d->log_start_offset,
                          .last_stable_offset = d->last_stable_offset,
                          .high_watermark = d->high_watermark,
                          .first = -1,
                          .last = -1};

    if (!is_judged(o, topic, at.partition) ||
        oracle_may_mean_predecessor(o->records, topic, m->node, m->asked_ns))
        return;
    sim_checked(o->sim, "TX2");
    if (d->last_stable_offset < d->log_start_offset || d->last_stable_offset > d->high_watermark)
        sim_violation(o->sim, "TX2",
                      "%s: the last stable offset %" PRId64 " is outside [%" PRId64 ", %" PRId64
                      "]",
                      at.name, d->last_stable_offset, d->log_start_offset, d->high_watermark);
    if (read_committed)
        read_batches(o, &at, d, &sight);
    /* The offsets of a diverged replica describe a log that the partition has lost. */
    if (excused(o->sim, EXCUSE_DIVERGED, m->diverged) ||
        excused(o->sim, EXCUSE_AT_RISK,
                m->cuts != oracle_cuts(o->records, topic, at.partition) ||
                    oracle_is_at_risk(o->records, topic, at.partition)))
        return;
    if (d->last_stable_offset < d->high_watermark) {
        sim_count(o->sim, "last stable offset below the high watermark");
        check_not_held(o, m, &at, d->last_stable_offset, d->log_start_offset);
    }
    sight.tiered_end = topic_at(o->records, topic)->parts[at.partition]->tiered_end;
    keep_sight(o, txn_part_at(o, topic, at.partition), &sight, d);
}

uint64_t txn_oracle_stable_since(const struct txn_oracle *o, int topic, int32_t partition,
                                 int64_t offset)
{
    const struct txn_part *p = o->parts[topic][partition];

    if (p == NULL || p->stable_cuts != oracle_cuts(o->records, topic, partition))
        return NEVER;
    for (int i = 0; i < p->stable.n; i++)
        if (p->stable.v[i].offset > offset)
            return p->stable.v[i].since_ns;
    return NEVER;
}

/* ---- the replay ---- */

/* One transaction as the log has it: the batches of a producer up to its next marker. */
struct span {
    int64_t producer_id;
    int64_t first, marker; /* `first` is the marker's offset if no batch comes before it */
    int batch;             /* the first; -1: none, or not known */
    bool aborted;
    bool may_begin_earlier; /* below the log start offset */
};

struct spans {
    struct span *v;
    int n;
};

void txn_oracle_replay_begin(struct txn_oracle *o, int64_t log_start_offset)
{
    o->replay.is_on = true;
    o->replay.log_start_offset = log_start_offset;
    o->replay.log.n = 0;
    for (int key = 0; key < TXN_KEYS; key++)
        o->replay.values[key] = -1;
}

/* TX1 and TX4 for a batch and the marker that ends it. */
static void check_ended(struct txn_oracle *o, const struct place_read *at,
                        const struct logged *records, const struct logged *marker)
{
    const struct txn_batch *b = &o->batches.v[records->batch];
    struct transaction *t = &o->txns.v[b->txn];

    txn_batch_shown(o, records->batch,
                    marker->kind == LOGGED_COMMIT ? OUTCOME_COMMITTED : OUTCOME_ABORTED, at->node,
                    marker->offset, "its marker");
    if (!txn_batch_is_telling(o, b) ||
        excused(o->sim, EXCUSE_STRAY_REQUEST, txn_batch_is_stray(o, b)))
        return;
    sim_checked(o->sim, "TX4");
    if (t->serial >= 0 && t->serial != marker->number)
        sim_violation(o->sim, "TX4",
                      "%s: the batch of transaction %d at offset %" PRId64 " ends with serial %d, "
                      "and another of its batches with serial %" PRId64,
                      at->name, b->txn, records->offset, marker->number, t->serial);
    t->serial = marker->number;
}

/* In the newer protocol every transaction has its own epoch, and so begins at sequence 0. */
static void check_first_sequence(struct txn_oracle *o, const struct place_read *at,
                                 const struct span *span, const struct logged *first)
{
    if (first->batch < 0 || span->may_begin_earlier || at->topic == o->compacted_topic)
        return;

    const struct txn_batch *b = &o->batches.v[first->batch];

    if (o->txns.v[b->txn].v2 && txn_batch_is_telling(o, b) && first->number != 0)
        sim_violation(o->sim, "P5",
                      "%s: transaction %d begins at offset %" PRId64 " with sequence %d", at->name,
                      b->txn, first->offset, first->number);
}

/* The span that ends with the marker at `index` of the log. */
static struct span span_ending_at(struct txn_oracle *o, const struct place_read *at, int index)
{
    const struct logged *marker = &o->replay.log.v[index], *first = NULL, *previous = NULL;
    struct span span = {marker->producer_id,          marker->offset, marker->offset, -1,
                        marker->kind == LOGGED_ABORT, false};

    for (int i = index - 1; i >= 0 && previous == NULL; i--) {
        const struct logged *e = &o->replay.log.v[i];

        if (e->producer_id != marker->producer_id)
            continue;
        if (e->kind != LOGGED_RECORDS) {
            previous = e;
            continue;
        }
        first = e;
        span.first = e->offset;
        span.batch = e->batch;
        if (e->batch >= 0)
            check_ended(o, at, e, marker);
    }
    span.may_begin_earlier = previous == NULL && o->replay.log_start_offset > 0;
    if (first != NULL)
        check_first_sequence(o, at, &span, first);
    sim_checked(o->sim, "TX4");
    /* After a loss, the broker aborts what it no longer knows, and repeats the serial for that. */
    if (previous != NULL && marker->number <= previous->number &&
        !excused(o->sim, EXCUSE_SERIAL_REPEATED,
                 span.aborted && first != NULL &&
                     oracle_cuts(o->records, at->topic, at->partition) > 0))
        sim_violation(o->sim, "TX4",
                      "%s: producer %" PRId64 " has serial %d at offset %" PRId64
                      " and serial %d at offset %" PRId64,
                      at->name, marker->producer_id, previous->number, previous->offset,
                      marker->number, marker->offset);
    return span;
}

static void check_all_ended(const struct txn_oracle *o, const struct place_read *at,
                            const struct spans *spans)
{
    for (int i = 0; i < o->replay.log.n; i++) {
        const struct logged *e = &o->replay.log.v[i];
        int k = spans->n - 1;

        while (k >= 0 && spans->v[k].producer_id != e->producer_id)
            k--;
        sim_checked(o->sim, "TX5");
        if (k < 0 || spans->v[k].marker < e->offset)
            sim_violation(o->sim, "TX5",
                          "%s: the batch of producer %" PRId64 " at offset %" PRId64
                          " has no marker",
                          at->name, e->producer_id, e->offset);
    }
}

/* A restart can set the high watermark back below a marker that is known to be replicated. */
static void check_stable(const struct txn_oracle *o, const struct place_read *at,
                         const struct sight *s, const struct span *span)
{
    bool is_clamped = s->log_start_offset >= 0
                          ? s->last_stable_offset == s->log_start_offset
                          : oracle_is_trimmed(o->records, at->topic, at->partition);

    if (span->batch < 0 || span->first >= s->last_stable_offset || span->marker < s->high_watermark)
        return;
    if (excused(o->sim, EXCUSE_STABLE_AFTER_RESTART,
                o->batches.v[span->batch].lives[s->node] != s->lives))
        return;
    /* By TS2 its marker is replicated. A follower whose local log begins inside it lets it pass.
     */
    if (excused(o->sim, EXCUSE_BUCKET_STABLE, span->first < s->tiered_end))
        return;
    if (!excused(o->sim, EXCUSE_STABLE_AT_START, is_clamped))
        sim_violation(o->sim, "TX2",
                      "%s-%d: m%d had the last stable offset %" PRId64 " and the high watermark "
                      "%" PRId64 ", but a transaction runs from %" PRId64 " to %" PRId64,
                      oracle_topic_name(o->records, at->topic), at->partition, s->node,
                      s->last_stable_offset, s->high_watermark, span->first, span->marker);
}

/* The latest offset at which a response may let the span begin. A replica of a tiered topic may
 * have begun its log inside the span. Then it knows only the span's later batches, or just its
 * marker. */
static int64_t latest_first(const struct txn_oracle *o, const struct place_read *at,
                            const struct sight *s, const struct span *span)
{
    if (!topic_at(o->records, at->topic)->was_tiered || span->first >= s->first)
        return span->first;
    for (int i = 0; i < o->replay.log.n; i++)
        if (o->replay.log.v[i].producer_id == span->producer_id &&
            o->replay.log.v[i].offset >= s->first)
            return MIN(o->replay.log.v[i].offset, span->marker);
    return span->marker;
}

static bool names_span(const struct aborted *a, const struct span *span, int64_t latest)
{
    return span->aborted && a->producer_id == span->producer_id && a->first_offset <= latest &&
           (span->may_begin_earlier || a->first_offset >= span->first);
}

static bool overlaps(const struct span *span, const struct sight *s)
{
    return span->marker >= s->first && (span->first <= s->last || span->may_begin_earlier);
}

static void check_aborted(const struct txn_oracle *o, const struct place_read *at,
                          const struct sight *s, const struct spans *spans)
{
    const struct aborted *list = s->aborted_count > 0 ? &o->aborted.v[s->aborted_at] : NULL;
    const char *name = oracle_topic_name(o->records, at->topic);

    sim_checked(o->sim, "TX3");
    for (int k = 0; k < spans->n; k++) {
        const struct span *span = &spans->v[k];
        int64_t latest = latest_first(o, at, s, span);
        bool is_fine = !span->aborted || span->first == span->marker || span->first > s->last ||
                       span->marker < s->first;

        for (int i = 0; i < s->aborted_count && !is_fine; i++)
            is_fine = names_span(&list[i], span, latest);
        if (!is_fine &&
            !excused(o->sim, EXCUSE_BUCKET_ABORTED, latest == span->marker || latest > s->last))
            sim_violation(o->sim, "TX3",
                          "%s-%d: m%d returned [%" PRId64 ", %" PRId64 "] without the aborted "
                          "transaction from %" PRId64 " to %" PRId64,
                          name, at->partition, s->node, s->first, s->last, span->first,
                          span->marker);
    }
    for (int i = 0; i < s->aborted_count; i++) {
        bool is_fine = false;

        for (int k = 0; k < spans->n && !is_fine; k++)
            is_fine = names_span(&list[i], &spans->v[k], latest_first(o, at, s, &spans->v[k])) &&
                      overlaps(&spans->v[k], s);
        if (!is_fine)
            sim_violation(o->sim, "TX3",
                          "%s-%d: m%d returned [%" PRId64 ", %" PRId64 "] with producer %" PRId64
                          " aborted from %" PRId64 ", which the log does not have there",
                          name, at->partition, s->node, s->first, s->last, list[i].producer_id,
                          list[i].first_offset);
    }
}

/* Each response is compared with the first replay of its partition, and then forgotten. */
static void check_sights(struct txn_oracle *o, const struct place_read *at,
                         const struct spans *spans)
{
    struct txn_part *p = txn_part_at(o, at->topic, at->partition);
    int cuts = oracle_cuts(o->records, at->topic, at->partition);

    for (int i = 0; i < p->sights.n; i++) {
        const struct sight *s = &p->sights.v[i];

        if (excused(o->sim, EXCUSE_TXN_AFTER_LOSS, s->cuts != cuts))
            continue;
        for (int k = 0; k < spans->n; k++)
            check_stable(o, at, s, &spans->v[k]);
        if (s->first >= o->replay.log_start_offset)
            check_aborted(o, at, s, spans);
    }
    p->sights.n = 0;
}

static bool has_key(const struct txn_batch *b, int key)
{
    return (key - b->keys.first + TXN_KEYS) % TXN_KEYS < b->count;
}

static void check_last_value(struct txn_oracle *o, const struct place_read *at, int key)
{
    const struct txn_part *p = txn_part_at(o, at->topic, at->partition);
    int found = o->replay.values[key], last = -1;

    for (int i = 0; i < p->batches.n; i++) {
        const struct txn_batch *b = &o->batches.v[p->batches.v[i]];

        if (has_key(b, key) && o->txns.v[b->txn].outcome == OUTCOME_COMMITTED &&
            (last < 0 || b->offset > o->batches.v[last].offset))
            last = p->batches.v[i];
    }
    sim_checked(o->sim, "TX7");
    if (found == (last < 0 || o->batches.v[last].keys.tombstones ? -1 : last))
        return;
    /* A batch that may have been committed later explains it as well. */
    for (int i = 0; i < p->batches.n; i++) {
        const struct txn_batch *b = &o->batches.v[p->batches.v[i]];
        const struct transaction *t = &o->txns.v[b->txn];
        bool may_be_last =
            txn_batch_is_stray(o, b) || (t->outcome == OUTCOME_UNKNOWN && t->commit_ns != NEVER &&
                                         (last < 0 || b->offset > o->batches.v[last].offset));

        if (has_key(b, key) && may_be_last && found == (b->keys.tombstones ? -1 : p->batches.v[i]))
            return;
    }
    sim_violation(o->sim, "TX7",
                  "%s: key %d has the value of batch %d, but batch %d at offset %" PRId64
                  " was committed last (-1: none)",
                  at->name, key, found, last, last < 0 ? -1 : o->batches.v[last].offset);
}

void txn_oracle_replay_end(struct txn_oracle *o, int topic, int32_t partition, int node)
{
    struct place_read at = place_of(o, topic, partition, node);
    struct spans spans = {NULL, 0};

    o->replay.is_on = false;
    if (!is_judged(o, topic, partition))
        return;
    spans.v = xcalloc((size_t)o->replay.log.n + 1, sizeof *spans.v);
    for (int i = 0; i < o->replay.log.n; i++)
        if (o->replay.log.v[i].kind != LOGGED_RECORDS)
            spans.v[spans.n++] = span_ending_at(o, &at, i);
    check_all_ended(o, &at, &spans);
    if (topic != o->compacted_topic)
        check_sights(o, &at, &spans);
    else if (!excused(o->sim, EXCUSE_KEYED_LOSS, oracle_cuts(o->records, topic, partition) > 0))
        for (int key = 0; key < TXN_KEYS; key++)
            check_last_value(o, &at, key);
    free(spans.v);
}
