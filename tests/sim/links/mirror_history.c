#include "tests/sim/links/mirror_history.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/records/record_batch.h"
#include "storage/log/log_consumer.h"
#include "tests/sim/checkers/excuses.h"

/* Much less than any delete.retention.ms, so a read of the compacted topic misses no tombstone or
 * marker. */
#define READ_NS_MAX SIM_S(3)

uint32_t history_add_record(struct site_client *a, const struct site_batch *b, int32_t i,
                            uint8_t key)
{
    struct sites *w = a->w;

    w->records =
        xrealloc(w->records, (w->record_count | 1023u) * sizeof *w->records + sizeof *w->records);
    w->records[w->record_count] = (struct site_record){.topic = b->topic->number,
                                                       .partition = b->partition,
                                                       .key = key,
                                                       .transaction = a->transaction,
                                                       .input = b->inputs[i]};
    return w->record_count++;
}

uint32_t history_add_transaction(struct site_client *a)
{
    struct sites *w = a->w;

    w->transactions =
        xrealloc(w->transactions, (w->transaction_count + 1) * sizeof *w->transactions);
    w->transactions[w->transaction_count] = (struct site_transaction){.site = a->site};
    return w->transaction_count++;
}

uint32_t history_record_at(const struct known_log *l, int64_t offset)
{
    return offset >= 0 && offset < l->end ? l->v[offset].record : 0;
}

void history_truncate(struct known_log *l, int64_t offset)
{
    for (; l->end > offset; l->end--)
        l->v[l->end - 1] = (struct known_entry){0};
}

static bool differs(const struct known_log *l, int64_t offset, struct known_entry e)
{
    if (history_record_at(l, offset) == 0)
        return false;
    return l->v[offset].record != e.record ||
           (l->v[offset].crc != 0 && e.crc != 0 && l->v[offset].crc != e.crc);
}

static void remember(struct sites *w, int site, struct site_topic *t, int32_t partition,
                     int64_t offset, struct known_entry e, const char *invariant)
{
    struct known_log *l = &t->partitions[partition].known[site];

    if (differs(l, offset, e) && !excused(w->sim, EXCUSE_SITE_CHANGED, t->has_lost[site]))
        sim_violation(w->sim, invariant,
                      "%s-%d on site %d had record %d (CRC %x) at offset %lld, and now has %d (%x)",
                      t->name, partition, site, (int)l->v[offset].record, l->v[offset].crc,
                      (long long)offset, (int)e.record, e.crc);
    if (offset >= l->capacity) {
        int64_t capacity = 2 * offset + 256;

        l->v = xrealloc(l->v, (size_t)capacity * sizeof *l->v);
        memset(l->v + l->capacity, 0, (size_t)(capacity - l->capacity) * sizeof *l->v);
        l->capacity = capacity;
    }
    l->v[offset] = e;
    l->end = MAX(l->end, offset + 1);
}

/* ---- acknowledgements ---- */

struct history_attempt history_attempt(const struct site_client *a, const struct site_batch *b)
{
    return (struct history_attempt){.term = a->w->term, .was_reversing = b->topic->is_reversing};
}

/* A producer sends one batch at a time, so only a lost log can put it out of order. The coordinator
 * may fence a transactional producer at any time. */
static void check_refusal(struct site_client *a, const struct site_batch *b, int code)
{
    bool is_of_sequence = code == ERR_OUT_OF_ORDER_SEQUENCE_NUMBER ||
                          code == ERR_DUPLICATE_SEQUENCE_NUMBER ||
                          (code == ERR_INVALID_PRODUCER_EPOCH && a->transaction == 0);

    if (is_of_sequence && !excused(a->w->sim, EXCUSE_SITE_CHANGED, b->topic->has_lost[a->site]))
        sim_violation(a->w->sim, "Y6", "%s-%d on site %d refuses producer %lld with %s",
                      b->topic->name, b->partition, a->site, (long long)a->producers[a->site].id,
                      err_name((enum err)code));
}

static void check_local_write(struct site_client *a, const struct site_batch *b)
{
    const struct site_topic *t = b->topic;
    struct site_partition *p = &b->topic->partitions[b->partition];

    if (!t->is_moving)
        sim_violation(a->w->sim, "Y4", "the mirror %s-%d has accepted a Produce at offset %lld",
                      t->name, b->partition, (long long)b->offset);
    p->first_local = MIN(p->first_local, b->offset);
    sim_checked(a->w->sim, "Y6");
    if (t->is_promoted && b->offset < p->cut)
        sim_violation(a->w->sim, "Y6", "%s-%d acknowledges a batch at %lld, below its cut %lld",
                      t->name, b->partition, (long long)b->offset, (long long)p->cut);
}

void history_produced(struct site_client *a, const struct site_batch *b,
                      const struct history_attempt *attempt, int code)
{
    struct sites *w = a->w;
    struct site_partition *p = &b->topic->partitions[b->partition];
    bool is_source = a->site == w->source;

    /* A reversal may truncate what the former source has accepted. */
    if (!b->topic->is_used || (!is_source && (attempt->term != w->term || attempt->was_reversing)))
        return;
    if (code == ERR_POLICY_VIOLATION)
        sim_checked(w->sim, "Y4");
    if (code != ERR_NONE) {
        check_refusal(a, b, code);
        return;
    }
    if (is_source)
        p->acked_end = MAX(p->acked_end, b->offset + b->count);
    else
        check_local_write(a, b);
    for (int32_t i = 0; i < b->count; i++) {
        struct known_entry e = {.record = attempt->first_record + (uint32_t)i};
        struct site_record *input = &w->records[b->inputs[i]];

        remember(w, a->site, b->topic, b->partition, b->offset + i, e, "Y6");
        if (b->inputs[i] != 0 && input->output != OUTPUT_WRITTEN) {
            input->output = OUTPUT_WRITTEN;
            input->output_offset = b->offset + i;
        }
    }
}

/* ---- reading ---- */

#define ABORTED_MAX 16

struct reading {
    struct site_client *a;
    struct site_topic *topic;
    int32_t partition, leader, leader_epoch;
    bool committed;
    struct log_copy *copy;
    int64_t next;
    int64_t aborted[ABORTED_MAX]; /* the producers whose batches are skipped now */
    int aborted_count;
};

_Noreturn static void broken(const struct reading *r, const char *invariant, int64_t offset,
                             const char *what)
{
    sim_violation(r->a->w->sim, invariant, "%s-%d on site %d (the source is %d), offset %lld: %s",
                  r->topic->name, r->partition, r->a->site, r->a->w->source, (long long)offset,
                  what);
}

static int find_aborted(const struct reading *r, int64_t producer_id)
{
    for (int i = 0; i < r->aborted_count; i++)
        if (r->aborted[i] == producer_id)
            return i;
    return -1;
}

static void take_record(struct reading *r, const struct record_batch *b,
                        const struct record *record)
{
    struct read_entry e = {.offset = record->offset,
                           .known.crc = r->topic->number == KEYED ? 0 : b->crc};
    struct log_copy *c = r->copy;
    struct bytes headers = record->headers, number;
    int aborted = record_batch_is_transactional(b) ? find_aborted(r, b->producer_id) : -1;
    struct str name;

    if (record_batch_is_control(b)) {
        e.known.record = load_be16(record->key.ptr + 2) == 1 ? COMMIT_MARKER : ABORT_MARKER;
        if (e.known.record == ABORT_MARKER && aborted >= 0)
            r->aborted[aborted] = r->aborted[--r->aborted_count];
    } else {
        CHECK(record_header_next(&headers, &name, &number));
        e.known.record = load_be32(number.ptr);
        e.key = record->key.ptr[0];
        e.is_tombstone = record->value.len < 0;
        e.is_aborted = aborted >= 0;
    }
    if (e.offset < r->next || e.offset >= c->end)
        return;
    if (c->count == c->capacity) {
        c->capacity = 2 * c->capacity + 256;
        c->v = xrealloc(c->v, c->capacity * sizeof *c->v);
    }
    c->v[c->count++] = e;
}

static void take_batch(struct reading *r, const struct record_batch *b)
{
    struct record_iterator it;
    struct record record;

    if (!record_batch_crc_ok(b))
        broken(r, "Y1", b->base_offset, "the batch has a wrong CRC");
    if (b->producer_id != LOG_FILLER_PRODUCER_ID) {
        if (b->partition_leader_epoch > r->leader_epoch)
            broken(r, "Y1", b->base_offset, "the batch's leader epoch is above the partition's");
        CHECK(record_iterator_init(&it, b, RECORDS_WHOLE, NULL, 1 << 20) == ERR_NONE);
        while (record_iterator_next(&it, &record) == ERR_NONE)
            take_record(r, b, &record);
        record_iterator_deinit(&it);
    }
    r->next = record_batch_last_offset(b) + 1;
}

/* It skips aborted batches as the Java consumer does. */
static void take_response(struct reading *r, const struct fetch_response_partition_data *d)
{
    struct record_batch_iterator it = {d->records.ptr, (size_t)MAX(d->records.len, 0)};
    struct record_batch b;
    int64_t begun_below = -1;

    r->aborted_count = 0;
    while (record_batch_next(&it, &b) == ERR_NONE) {
        for (int32_t i = 0; i < d->aborted_transactions.n; i++) {
            const struct fetch_response_aborted_transaction *x = &d->aborted_transactions.v[i];

            if (x->first_offset < begun_below || x->first_offset > record_batch_last_offset(&b) ||
                find_aborted(r, x->producer_id) >= 0)
                continue;
            CHECK(r->aborted_count < ABORTED_MAX);
            r->aborted[r->aborted_count++] = x->producer_id;
        }
        begun_below = record_batch_last_offset(&b) + 1;
        take_batch(r, &b);
    }
}

static bool ask_start(struct reading *r)
{
    struct list_offsets_request_list_offsets_partition p = {.partition_index = r->partition,
                                                            .current_leader_epoch = r->leader_epoch,
                                                            .timestamp = TIMESTAMP_EARLIEST};
    struct list_offsets_request_list_offsets_topic t = {.name = str_from(r->topic->name),
                                                        .partitions = {&p, 1}};
    struct list_offsets_request q = {.replica_id = -1, .topics = {&t, 1}};
    const struct list_offsets_response *a = site_call(r->a, r->leader, API_LIST_OFFSETS, &q);

    if (a == NULL || a->topics.v[0].partitions.v[0].error_code != ERR_NONE)
        return false;
    r->next = r->copy->start = a->topics.v[0].partitions.v[0].offset;
    return true;
}

static bool fetch_more(struct reading *r)
{
    struct fetch_request_fetch_partition p;
    struct fetch_request_fetch_topic t = {.topic_id = r->topic->id[r->a->site],
                                          .partitions = {&p, 1}};
    const struct fetch_response *a;
    struct fetch_request q;
    int64_t before = r->next;

    codec_init(&fetch_request_desc, &q);
    codec_init(&fetch_request_fetch_partition_desc, &p);
    p.partition = r->partition;
    p.current_leader_epoch = r->leader_epoch;
    p.fetch_offset = r->next;
    p.partition_max_bytes = 1 << 20;
    q.isolation_level = r->committed ? 1 : 0;
    q.topics.v = &t;
    q.topics.n = 1;
    a = site_call(r->a, r->leader, API_FETCH, &q);
    if (a == NULL || a->responses.n != 1 ||
        a->responses.v[0].partitions.v[0].error_code != ERR_NONE)
        return false;

    const struct fetch_response_partition_data *d = &a->responses.v[0].partitions.v[0];

    if (r->copy->end == INT64_MAX) {
        r->copy->end = r->committed ? d->last_stable_offset : d->high_watermark;
        r->copy->high_watermark = d->high_watermark;
    }
    take_response(r, d);
    return r->next > before || r->next >= r->copy->end;
}

static void check_outcome(const struct reading *r, const struct read_entry *e, uint32_t transaction)
{
    const struct sites *w = r->a->w;
    const struct site_transaction *x = &w->transactions[transaction];

    /* A log that has lost a marker may give a batch the outcome of the next transaction. */
    if (!r->committed || excused(w->sim, EXCUSE_SITE_LOSS, r->topic->has_lost[x->site]))
        return;
    sim_checked(w->sim, "TX1");
    if (!e->is_aborted && !x->may_commit)
        broken(r, r->topic->number == KEYED ? "Y9" : "TX1", e->offset,
               "an aborted record is visible");
    if (e->is_aborted && x->must_commit && (r->a->site == x->site || !r->topic->is_moving))
        broken(r, "TX1", e->offset, "a committed record counts as aborted");
}

static void check_record(const struct reading *r, const struct read_entry *e, bool *is_seen)
{
    const struct sites *w = r->a->w;
    uint32_t number = e->known.record;

    if (number == 0 || number >= w->record_count || w->records[number].topic != r->topic->number ||
        w->records[number].partition != r->partition)
        broken(r, "Y3", e->offset, "the record was written to another topic or partition");
    if (is_seen[number] &&
        !excused(w->sim, EXCUSE_SITE_CHANGED, r->topic->has_lost[0] || r->topic->has_lost[1]))
        broken(r, "P5", e->offset, "the record is stored twice");
    is_seen[number] = true;
    if (w->records[number].transaction != 0)
        check_outcome(r, e, w->records[number].transaction);
}

/* Up to which offset the log must equal the source's. The cut is unknown during a move. */
static int64_t copied_end(const struct reading *r)
{
    const struct site_topic *t = r->topic;
    int source = r->a->w->source;

    if (r->a->site == source || excused(r->a->w->sim, EXCUSE_SITE_LOSS, t->has_lost[source]))
        return 0;
    return t->is_promoted ? t->partitions[r->partition].cut : t->is_moving ? 0 : INT64_MAX;
}

static void check_copy(const struct reading *r)
{
    struct sites *w = r->a->w;
    const struct known_log *source = &r->topic->partitions[r->partition].known[w->source];
    const struct log_copy *c = r->copy;
    bool *is_seen = xcalloc(w->record_count, sizeof *is_seen);
    int64_t copied = copied_end(r);

    for (size_t i = 0; i < c->count; i++) {
        const struct read_entry *e = &c->v[i];

        if (r->topic->number != KEYED && e->offset != c->start + (int64_t)i)
            broken(r, "Y3", c->start + (int64_t)i, "the offset is missing");
        if (e->known.record < ABORT_MARKER)
            check_record(r, e, is_seen);
        if (e->offset < copied && differs(source, e->offset, e->known))
            broken(r, "Y1", e->offset, "the source has another record or batch");
        remember(w, r->a->site, r->topic, r->partition, e->offset, e->known, "Y3");
    }
    if (r->topic->number != KEYED && c->start + (int64_t)c->count < c->end)
        broken(r, "Y3", c->start + (int64_t)c->count, "the offset is missing");
    if (copied > 0 && c->count > 0)
        sim_checked(w->sim, "Y1");
    free(is_seen);
}

bool history_read(struct site_client *a, struct site_topic *t, int32_t partition, bool committed,
                  struct log_copy *out)
{
    struct sites *w = a->w;
    const struct partition_image *p = site_partition_image(w, a->site, t, partition);
    uint64_t since = sim_now(w->sim);
    int term = w->term;

    if (p == NULL || p->leader < 0 || (t->is_reversing && a->site != w->source))
        return false;

    struct reading r = {.a = a,
                        .topic = t,
                        .partition = partition,
                        .leader = p->leader,
                        .leader_epoch = p->leader_epoch,
                        .committed = committed,
                        .copy = out};

    out->count = 0;
    out->end = INT64_MAX;
    if (!ask_start(&r))
        return false;
    while (r.next < out->end)
        if (!fetch_more(&r))
            return false;
    if (term != w->term || !t->is_used ||
        (t->number == KEYED && sim_now(w->sim) > since + READ_NS_MAX))
        return false;
    sim_trace(w->sim, "site %d, %s-%d: read %zu entries in [%lld, %lld) from node %d", a->site,
              t->name, partition, out->count, (long long)out->start, (long long)out->end, r.leader);
    check_copy(&r);
    return true;
}
