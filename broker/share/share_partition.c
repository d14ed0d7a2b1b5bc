#include "broker/share/share_partition.h"

#include <stdlib.h>

#include "broker/share/share_pace.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/env.h"
#include "protocol/base/mutant.h"

/* So many doublings take any backoff to its maximum. */
#define DOUBLINGS_MAX 30
/* Each failed delivery stores the whole state. So after a failing record has failed again, the
 * failing records pause for one millisecond for each so many spans. */
#define SPANS_PER_PAUSE_MS 500

static int32_t size_of(const struct share_span *s)
{
    return (int32_t)share_span_size(s);
}

static bool is_archiving(const struct share_span *s)
{
    return s->state == SPAN_REJECTED || s->state == SPAN_EXHAUSTED;
}

static bool awaits_delivery(const struct share_span *s)
{
    return s->state == SPAN_AVAILABLE || s->state == SPAN_RELEASED;
}

static bool is_durable(const struct share_partition *p, const struct share_span *s)
{
    return s->version <= p->durable_version;
}

static bool has_delivery_limit(const struct share_partition *p)
{
    return p->settings.delivery_count_limit != SHARE_NO_DELIVERY_LIMIT;
}

/* The protocol has 16 bits for the count, so it stops there. */
static int16_t next_delivery_count(const struct share_span *s)
{
    return (int16_t)MIN(s->delivery_count + 1, INT16_MAX);
}

static int16_t failed_deliveries(const struct share_span *s)
{
    return (int16_t)(s->delivery_count - (s->state == SPAN_HELD ? 1 : 0));
}

/* SH12 */
static bool is_failing(const struct share_partition *p, const struct share_span *s)
{
    return !has_delivery_limit(p) && failed_deliveries(s) >= SHARE_FAILING_COUNT &&
           !is_archiving(s);
}

static bool is_exempt(const struct share_partition *p, const struct share_span *s)
{
    return !has_delivery_limit(p) && awaits_delivery(s) && !MUTANT(951) &&
           (!p->settings.has_chosen_locks || is_failing(p, s));
}

/* ---- invariants ---- */

#ifndef NDEBUG
/* Each holder costs a walk over the spans, so only so many are compared with them. */
#define HOLDERS_COMPARED_MAX 4

static void assert_span(const struct share_partition *p, const struct share_span *s)
{
    DCHECK(s->first <= s->last && s->last < p->end_offset);
    DCHECK((s->state == SPAN_HELD) == (s->holder != NULL)); /* SH5 */
    DCHECK(s->holder == NULL || s->holder->held >= size_of(s));
    /* The stored count and the backoff are computed from the count less one. */
    DCHECK(s->delivery_count >= (s->state == SPAN_HELD || s->state == SPAN_RELEASED));
    DCHECK(s->first_delivery_size > 0);
    /* SH1: a span waits only for a version that will be written, and is used only after that. */
    DCHECK(s->version <= p->version);
    DCHECK(s->version == 0 || s->state == SPAN_RELEASED || is_archiving(s));
    DCHECK(!s->is_written || (is_archiving(s) && is_durable(p, s)));
    DCHECK(s->due_ns == 0 || s->state == SPAN_HELD || s->state == SPAN_RELEASED);
}

static int32_t count_held_by(const struct share_partition *p, const struct share_holder *h)
{
    int32_t held = 0;

    for (int32_t i = 0; i < p->spans.count; i++)
        held += p->spans.v[i].holder == h ? size_of(&p->spans.v[i]) : 0;
    return held;
}

/* Fair shares are computed from these counts, and a member may leave when its count is 0. */
static void assert_holders(const struct share_partition *p)
{
    int32_t count = 0, held = 0, compared = 0;

    list_for_each (n, &p->holders) {
        const struct share_holder *h = list_entry(n, struct share_holder, node);

        count++;
        held += h->held;
        if (h->held != 0 && compared++ < HOLDERS_COMPARED_MAX)
            DCHECK(h->held == count_held_by(p, h));
    }
    DCHECK(count == p->holder_count && held == p->summary.held);
}

/* What holds after each event. */
static void assert_invariants(const struct share_partition *p)
{
    const struct share_summary *sum = &p->summary;
    int64_t next_offset = sum->start_offset, unfinished = 0;
    bool awaits_write = false;

    DCHECK(p->durable_version <= p->version);
    for (int32_t i = 0; i < p->spans.count; i++) {
        const struct share_span *s = &p->spans.v[i];

        DCHECK(s->first >= next_offset); /* SH5 */
        assert_span(p, s);
        next_offset = s->last + 1;
        unfinished += size_of(s);
        awaits_write = awaits_write || !is_durable(p, s);
    }
    DCHECK(sum->unfinished == unfinished && sum->awaits_write == awaits_write);
    DCHECK(sum->start_offset <= sum->undelivered_offset &&
           sum->undelivered_offset <= p->end_offset);
    DCHECK(sum->available_offset < 0 || sum->available_offset >= sum->undelivered_offset);
    DCHECK(sum->exempt <= sum->unfinished - sum->held - sum->archiving);
    DCHECK(sum->failing_offset < 0 || sum->failing_offset >= sum->failures.first_offset);
    /* With a limit, every record is treated as in Kafka. */
    DCHECK(!has_delivery_limit(p) || (sum->exempt == 0 && sum->failures.count == 0));
    assert_holders(p);
}
#else
#define assert_invariants(p) ((void)0)
#endif

/* ---- the summary ---- */

/* The spans come in ascending order. After the last one, the round begins again at the first. */
static void add_failing(const struct share_partition *p, const struct share_span *s,
                        struct share_summary *sum)
{
    const int64_t next = p->retries.next_offset;

    if (sum->failures.count == 0) {
        sum->failures.first_offset = s->first;
        sum->failures.first_delivery_count = failed_deliveries(s);
    }
    sum->failures.count += size_of(s);
    if (s->state != SPAN_AVAILABLE || p->retries.paused_until_ns != 0)
        return;
    if (s->last >= next && sum->failing_offset < next)
        sum->failing_offset = MAX(s->first, next);
    else if (sum->failing_offset < 0)
        sum->failing_offset = s->first;
}

/* Every change of the spans ends with this. */
static void summarize(struct share_partition *p)
{
    struct share_summary sum = {
        .start_offset = p->spans.count > 0 ? p->spans.v[0].first : p->end_offset,
        .undelivered_offset = p->end_offset,
        .available_offset = -1,
        .failing_offset = -1,
        .due_ns = p->retries.paused_until_ns != 0 ? p->retries.paused_until_ns : SHARE_NEVER,
    };

    for (int32_t i = 0; i < p->spans.count; i++) {
        const struct share_span *s = &p->spans.v[i];

        sum.unfinished += size_of(s);
        sum.held += s->state == SPAN_HELD ? size_of(s) : 0;
        sum.archiving += is_archiving(s) ? size_of(s) : 0;
        sum.exempt += is_exempt(p, s) ? size_of(s) : 0;
        if (is_failing(p, s))
            add_failing(p, s, &sum);
        if (awaits_delivery(s))
            sum.undelivered_offset = MIN(sum.undelivered_offset, s->first);
        if (!is_durable(p, s))
            sum.awaits_write = true;
        else if (is_archiving(s))
            sum.has_dead_letters = true;
        else if (s->state != SPAN_AVAILABLE)
            sum.due_ns = MIN(sum.due_ns, s->due_ns);
        else if (sum.available_offset < 0 && !is_failing(p, s))
            sum.available_offset = s->first;
    }
    CHECK(sum.unfinished <= SHARE_STATE_RANGES_MAX);
    if (sum.failures.count > 0)
        sum.failures.is_full = sum.unfinished >= SHARE_UNFINISHED_MAX;
    else
        p->retries.recovered = 0;
    p->summary = sum;
    assert_invariants(p);
}

static void end_pass(struct share_partition *p, struct share_pass *pass)
{
    share_pass_end(pass);
    summarize(p);
}

/* ---- the stored state ---- */

void share_partition_init(struct share_partition *p)
{
    *p = (struct share_partition){0};
    list_init(&p->holders);
    summarize(p);
}

void share_partition_configure(struct share_partition *p, const struct share_settings *s)
{
    p->settings = *s;
    summarize(p);
}

void share_partition_clear(struct share_partition *p)
{
    list_for_each (n, &p->holders)
        list_entry(n, struct share_holder, node)->held = 0;
    free(p->spans.v);
    p->spans = (struct share_spans){0};
    p->end_offset = 0;
    p->durable_version = p->version;
    p->has_skipped = false;
    p->retries = (struct share_retries){0};
    summarize(p);
}

void share_partition_restore(struct share_partition *p, const struct share_state *s,
                             int64_t valid_end)
{
    static const uint8_t states[] = {[SHARE_RANGE_AVAILABLE] = SPAN_AVAILABLE,
                                     [SHARE_RANGE_REJECTED] = SPAN_REJECTED,
                                     [SHARE_RANGE_EXHAUSTED] = SPAN_EXHAUSTED};
    int64_t room = SHARE_STATE_RANGES_MAX;

    share_partition_clear(p);
    p->end_offset = MIN(s->end_offset, valid_end);

    struct share_pass pass = share_pass_begin(&p->spans);

    for (int32_t i = 0; i < s->range_count; i++) {
        const struct share_range *r = &s->ranges[i];

        /* No leader stores so many records. If a state has them, the rest is delivered again. */
        if (r->last_offset - r->first_offset >= room)
            p->end_offset = MIN(p->end_offset, r->first_offset + room);
        if (r->first_offset >= p->end_offset)
            break;

        struct share_span span = {
            .first = r->first_offset,
            .last = MIN(r->last_offset, p->end_offset - 1),
            .delivery_count = r->delivery_count,
            .state = states[r->kind],
        };

        span.first_delivery_size = size_of(&span);
        room -= size_of(&span);
        share_pass_put(&pass, &span);
    }
    end_pass(p, &pass);
    if (p->end_offset != s->end_offset)
        share_partition_touch(p);
}

/* A delivery that is under way is not stored, so a failover does not use it up. */
static struct share_range stored_range(const struct share_span *s)
{
    struct share_range r = {s->first, s->last, failed_deliveries(s), SHARE_RANGE_AVAILABLE};

    if (s->state == SPAN_REJECTED)
        r.kind = SHARE_RANGE_REJECTED;
    else if (s->state == SPAN_EXHAUSTED)
        r.kind = SHARE_RANGE_EXHAUSTED;
    return r;
}

struct share_range *share_partition_snapshot(struct share_partition *p, struct share_state *out)
{
    struct share_range *ranges = xmalloc(((size_t)p->spans.count + 1) * sizeof *ranges);
    int32_t count = 0;

    for (int32_t i = 0; i < p->spans.count; i++) {
        struct share_range r = stored_range(&p->spans.v[i]);
        struct share_range *previous = count > 0 ? &ranges[count - 1] : NULL;

        if (previous != NULL && previous->last_offset + 1 == r.first_offset &&
            previous->kind == r.kind && previous->delivery_count == r.delivery_count)
            previous->last_offset = r.last_offset;
        else
            ranges[count++] = r;
    }
    *out = (struct share_state){.start_offset = p->summary.start_offset,
                                .end_offset = p->end_offset,
                                .last_batch_epoch = -1,
                                .range_count = count,
                                .ranges = ranges};
    p->has_skipped = false;
    return ranges;
}

void share_partition_touch(struct share_partition *p)
{
    p->version++;
}

void share_partition_on_durable(struct share_partition *p, uint64_t version)
{
    CHECK(version >= p->durable_version && version <= p->version);
    p->durable_version = version;
    if (p->summary.awaits_write)
        summarize(p);
    else
        assert_invariants(p);
}

/* ---- fair shares ---- */

void share_partition_join(struct share_partition *p, struct share_holder *h)
{
    h->held = 0;
    list_push_back(&p->holders, &h->node);
    p->holder_count++;
    assert_invariants(p);
}

void share_partition_leave(struct share_partition *p, struct share_holder *h)
{
    CHECK(h->held == 0);
    list_remove(&h->node);
    p->holder_count--;
    assert_invariants(p);
}

static int32_t fair_share(const struct share_partition *p)
{
    return MAX(p->settings.record_locks_max / MAX(p->holder_count, 1), 1);
}

int32_t share_partition_allowance(const struct share_partition *p, const struct share_holder *h)
{
    return MAX(fair_share(p) - h->held, 0);
}

/* How many of `wanted` records may be delivered for the first time. */
static int32_t room_for_new(const struct share_partition *p, int32_t wanted)
{
    int32_t room = p->settings.record_locks_max - (p->summary.unfinished - p->summary.exempt);
    int32_t share = fair_share(p);

    if (p->summary.unfinished >= SHARE_UNFINISHED_MAX)
        return 0;
    list_for_each (n, &p->holders) {
        if (room >= wanted)
            break;
        room += MAX(list_entry(n, struct share_holder, node)->held - share, 0);
    }
    return MAX(MIN(room, wanted), 0);
}

/* The next offset, apart from those of failing records. */
static int64_t next_ordinary_offset(const struct share_partition *p, int64_t readable_end)
{
    int64_t again = p->summary.available_offset;

    if (again >= 0)
        return again < readable_end ? again : -1;
    return p->end_offset < readable_end && room_for_new(p, 1) > 0 ? p->end_offset : -1;
}

static bool can_retry_failing(const struct share_partition *p, int64_t readable_end)
{
    return p->summary.failing_offset >= 0 && p->summary.failing_offset < readable_end;
}

int64_t share_partition_next_offset(const struct share_partition *p, int64_t readable_end)
{
    int64_t ordinary = next_ordinary_offset(p, readable_end);

    if (can_retry_failing(p, readable_end) && (ordinary < 0 || p->retries.has_turn || MUTANT(952)))
        return p->summary.failing_offset;
    return ordinary;
}

bool share_partition_has_backlog(const struct share_partition *p, int64_t readable_end)
{
    const struct share_summary *s = &p->summary;

    if (can_retry_failing(p, readable_end))
        return true;
    if (s->available_offset >= 0)
        return s->available_offset < readable_end;
    return p->end_offset < readable_end && s->unfinished < SHARE_UNFINISHED_MAX &&
           s->unfinished - s->held - s->exempt < p->settings.record_locks_max;
}

/* ---- acquiring ---- */

struct acquiring {
    struct share_partition *partition;
    struct share_holder *holder;
    struct share_acquisition *result;
    struct share_pass pass;
    uint64_t now_ns;
    int32_t wanted;      /* with so many records, no further batch is begun */
    int32_t ceiling;     /* with so many records, a batch is split */
    int32_t room;        /* for new records */
    bool is_for_failing; /* of the records that were delivered before, it takes only one kind */
};

/* Finishes the offsets in [first, end), which have no record to deliver. */
static void skip(struct acquiring *q, int64_t first, int64_t end)
{
    struct share_partition *p = q->partition;
    struct share_span s;

    if (first >= end)
        return;
    share_pass_seek(&q->pass, first);
    while (share_pass_take(&q->pass, end - 1, &s)) {
        if (s.state == SPAN_AVAILABLE)
            p->has_skipped = true;
        else
            share_pass_put(&q->pass, &s);
    }
    if (first <= p->end_offset && p->end_offset < end) {
        p->end_offset = end;
        p->has_skipped = true;
    }
}

static int32_t records_left(const struct acquiring *q)
{
    const struct share_acquisition *a = q->result;

    return a->range_count < a->range_capacity ? q->ceiling - a->record_count : 0;
}

static void hold(struct acquiring *q, struct share_span *s)
{
    struct share_acquisition *a = q->result;
    struct share_acquired *previous = &a->ranges[MAX(a->range_count - 1, 0)];

    CHECK(s->state == SPAN_AVAILABLE); /* SH5 */
    q->partition->retries.has_turn = !is_failing(q->partition, s);
    if (is_failing(q->partition, s))
        q->partition->retries.next_offset = s->last + 1;
    s->state = SPAN_HELD;
    s->holder = q->holder;
    s->acquired_ns = q->now_ns;
    s->due_ns = after_ms(q->now_ns, q->partition->settings.lock_duration_ms);
    s->delivery_count = next_delivery_count(s);
    share_pass_put(&q->pass, s);
    q->holder->held += size_of(s);
    a->record_count += size_of(s);
    if (a->range_count > 0 && previous->last_offset + 1 == s->first &&
        previous->delivery_count == s->delivery_count)
        previous->last_offset = s->last;
    else
        a->ranges[a->range_count++] = (struct share_acquired){s->first, s->last, s->delivery_count};
}

/* As in Kafka, the deliveries in the second half of the limit halve in size, and the last one is a
 * single record. So one bad record does not take its batch along. Returns 0 for an earlier one.
 * Failing records come singly too. After an outage they all succeed, so each success adds one. */
static int32_t late_delivery_size(const struct share_partition *p, const struct share_span *s)
{
    int32_t limit =
        has_delivery_limit(p) ? p->settings.delivery_count_limit : SHARE_FAILING_COUNT + 1;
    int32_t threshold = MAX((limit + 1) / 2, 2);

    if (is_failing(p, s))
        return p->retries.recovered + 1;
    if (s->delivery_count < threshold)
        return 0;
    if (s->delivery_count >= limit - 1)
        return 1;
    return MAX(s->first_delivery_size >> (s->delivery_count - threshold + 1), 1);
}

/* Lowers the ceiling, so that a late delivery has only records with one delivery count. */
static void isolate_late_delivery(struct acquiring *q, const struct share_span *next)
{
    struct share_acquisition *a = q->result;
    int32_t size = late_delivery_size(q->partition, next);

    if (a->is_late_delivery) {
        if (a->ranges[0].delivery_count != next_delivery_count(next))
            q->ceiling = 0;
    } else if (size > 0) {
        a->is_late_delivery = true;
        q->ceiling = a->records_before > 0 || a->record_count > 0 ? 0 : MIN(q->ceiling, size);
    }
}

static void acquire_again(struct acquiring *q, int64_t first, int64_t last)
{
    const struct share_span *next;
    struct share_span s;

    share_pass_seek(&q->pass, first);
    while (records_left(q) > 0 && (next = share_pass_peek(&q->pass, last)) != NULL) {
        if (next->state != SPAN_AVAILABLE || is_failing(q->partition, next) != q->is_for_failing) {
            share_pass_seek(&q->pass, MIN(next->last, last) + 1);
            continue;
        }
        isolate_late_delivery(q, next);

        int64_t size = MIN(last - next->first + 1, (int64_t)records_left(q));

        if (size > 0 && share_pass_take(&q->pass, next->first + size - 1, &s))
            hold(q, &s);
    }
}

static void acquire_new(struct acquiring *q, int64_t first, int64_t last)
{
    struct share_partition *p = q->partition;
    int64_t size = MIN(last - p->end_offset + 1, (int64_t)records_left(q));

    if (first > p->end_offset || size <= 0 || q->room <= 0 || q->result->is_late_delivery)
        return;
    if (q->result->is_record_limit)
        size = MIN(size, (int64_t)q->room);

    struct share_span s = {.first = p->end_offset, .last = p->end_offset + size - 1};

    hold(q, &s);
    q->room -= size_of(&s);
    p->end_offset += size;
}

static void acquire_batches(struct acquiring *q)
{
    struct share_acquisition *a = q->result;
    int64_t offset = a->read_offset;

    for (int32_t i = 0; i < a->batch_count; i++) {
        struct share_batch *b = &a->batches[i];
        int64_t first = MAX(b->first_offset, offset);
        int32_t before = a->record_count;

        skip(q, offset, b->is_skipped ? b->last_offset + 1 : first);
        if (!b->is_skipped && first <= b->last_offset && a->record_count < q->wanted) {
            acquire_again(q, first, b->last_offset);
            acquire_new(q, first, b->last_offset);
        }
        b->is_acquired = a->record_count > before;
        offset = MAX(offset, b->last_offset + 1);
    }
    skip(q, offset, a->read_end);
}

static void unlock(struct share_span *s)
{
    s->holder->held -= size_of(s);
    s->holder = NULL;
    s->acquired_ns = s->due_ns = 0;
    s->state = SPAN_AVAILABLE;
}

/* Whether other members have found slower jobs while this one was idle. */
static bool is_outdated(const struct share_partition *p, const struct share_acquisition *a,
                        uint64_t now_ns)
{
    const uint64_t lock_ns = ns_of_ms(p->settings.lock_duration_ms);
    const int32_t size = MIN(share_pace_limit(a->pace), a->records_max);

    return p->finished_ns > a->pace->since_ns && a->pace->since_ns != 0 && a->pace->bulk == 0 &&
           elapsed_ns(now_ns, a->pace->since_ns) >= lock_ns && size > 1 &&
           p->record_ns > lock_ns / (uint64_t)size;
}

/* SH7: how many more records the member's pace allows in this response. */
static int32_t paced_size(const struct share_partition *p, const struct share_acquisition *a,
                          uint64_t now_ns)
{
    if (MUTANT(392))
        return INT32_MAX;
    if (p->expired_ns > a->pace->restarted_ns || (p->has_slow_jobs && a->pace->since_ns == 0) ||
        is_outdated(p, a, now_ns))
        share_pace_restart(a->pace, p->settings.lock_duration_ms, now_ns);
    return MAX(share_pace_limit(a->pace) - a->records_before, 0);
}

void share_partition_acquire(struct share_partition *p, struct share_holder *h,
                             struct share_acquisition *a, uint64_t now_ns)
{
    int32_t wanted = MIN(a->records_max, share_partition_allowance(p, h));
    int32_t ceiling = a->is_record_limit ? wanted : SHARE_HELD_MAX - h->held;
    int32_t paced = paced_size(p, a, now_ns);
    struct acquiring q = {.partition = p,
                          .holder = h,
                          .result = a,
                          .pass = share_pass_begin(&p->spans),
                          .now_ns = now_ns,
                          .wanted = wanted,
                          .ceiling = MIN(ceiling, paced),
                          .room = room_for_new(p, wanted),
                          .is_for_failing = a->read_offset == p->summary.failing_offset};

    a->range_count = a->record_count = 0;
    a->is_late_delivery = false;
    acquire_batches(&q);
    share_pass_end(&q.pass);
    a->is_paced = a->record_count >= paced;
    p->has_slow_jobs |= a->is_paced;
    if (a->record_count > 0)
        share_pace_on_delivery(a->pace, now_ns);
    for (int32_t i = p->spans.count - 1; i >= 0 && p->spans.v[i].first_delivery_size == 0; i--)
        p->spans.v[i].first_delivery_size = a->record_count;
    if (MUTANT(305) && p->spans.count > 0 && p->spans.v[0].state == SPAN_HELD &&
        p->spans.v[0].holder != h)
        unlock(&p->spans.v[0]);
    summarize(p);
}

/* ---- the end of a delivery ---- */

static void archive(struct share_partition *p, struct share_pass *pass, struct share_span *s,
                    enum share_span_state state)
{
    p->counts.archived += (uint64_t)size_of(s);
    if (!p->settings.has_dead_letter_topic && !(p->keeps_drops && state == SPAN_EXHAUSTED))
        return;
    s->state = (uint8_t)state;
    s->version = p->version;
    share_pass_put(pass, s);
}

/* Ends a delivery that has failed. The caller has raised the version. */
static void retry(struct share_partition *p, struct share_pass *pass, struct share_span *s,
                  uint64_t now_ns)
{
    if (is_failing(p, s)) {
        int32_t pause_ms = pass->from->count / SPANS_PER_PAUSE_MS;

        p->retries.recovered = 0;
        p->retries.paused_until_ns = pause_ms > 0 ? after_ms(now_ns, pause_ms) : 0;
    }
    unlock(s);
    if (s->delivery_count >= p->settings.delivery_count_limit ||
        (MUTANT(950) && s->delivery_count > SHARE_FAILING_COUNT)) {
        archive(p, pass, s, SPAN_EXHAUSTED);
        return;
    }

    int64_t backoff_ms = (int64_t)p->settings.retry_backoff_ms
                         << MIN(s->delivery_count - 1, DOUBLINGS_MAX);

    s->state = SPAN_RELEASED;
    s->version = p->version;
    if (backoff_ms > 0)
        s->due_ns = after_ms(now_ns, MIN(backoff_ms, (int64_t)p->settings.retry_backoff_max_ms));
    share_pass_put(pass, s);
}

void share_partition_release(struct share_partition *p, struct share_holder *h, uint64_t now_ns)
{
    struct share_pass pass = share_pass_begin(&p->spans);
    struct share_span s;

    if (h->held == 0)
        return;
    share_partition_touch(p);
    while (share_pass_take(&pass, INT64_MAX, &s)) {
        if (s.holder == h)
            retry(p, &pass, &s, now_ns);
        else
            share_pass_put(&pass, &s);
    }
    end_pass(p, &pass);
}

void share_partition_advance(struct share_partition *p, uint64_t now_ns)
{
    struct share_pass pass = share_pass_begin(&p->spans);
    uint64_t next_version = p->version + 1;
    struct share_span s;

    if (now_ns < p->summary.due_ns)
        return;
    if (now_ns >= p->retries.paused_until_ns)
        p->retries.paused_until_ns = 0;
    while (share_pass_take(&pass, INT64_MAX, &s)) {
        if (s.state == SPAN_HELD && s.due_ns <= now_ns) {
            p->version = next_version;
            p->expired_ns = now_ns;
            p->counts.expired += (uint64_t)size_of(&s);
            retry(p, &pass, &s, now_ns);
            continue;
        }
        if (s.state == SPAN_RELEASED && s.due_ns <= now_ns && is_durable(p, &s)) { /* SH1 */
            s.state = SPAN_AVAILABLE;
            s.due_ns = s.version = 0;
        }
        share_pass_put(&pass, &s);
    }
    end_pass(p, &pass);
}

void share_partition_on_log_start(struct share_partition *p, int64_t log_start_offset)
{
    struct share_pass pass = share_pass_begin(&p->spans);
    struct share_span s;

    if (log_start_offset <= p->summary.undelivered_offset)
        return;
    while (share_pass_take(&pass, log_start_offset - 1, &s)) {
        if (awaits_delivery(&s))
            p->counts.lost += (uint64_t)size_of(&s);
        else
            share_pass_put(&pass, &s);
    }
    if (log_start_offset > p->end_offset) {
        p->counts.lost += (uint64_t)(log_start_offset - p->end_offset);
        p->end_offset = log_start_offset;
    }
    share_partition_touch(p);
    end_pass(p, &pass);
}

/* ---- acknowledging ---- */

/* Sets a bit in `types` for each type that occurs. */
static bool are_well_formed(const struct share_ack *acks, int32_t count, unsigned *types)
{
    int64_t previous = -1;

    for (int32_t i = 0; i < count; i++) {
        const struct share_ack *a = &acks[i];

        if (a->first_offset <= previous || a->last_offset < a->first_offset ||
            (a->type_count != 1 && (int64_t)a->type_count - 1 != a->last_offset - a->first_offset))
            return false;
        for (int32_t k = 0; k < a->type_count; k++) {
            if (a->types[k] < 0 || a->types[k] >= SHARE_ACK_TYPES)
                return false;
            *types |= 1U << a->types[k];
        }
        previous = a->last_offset;
    }
    return true;
}

/* As in Kafka, the offsets below the start offset need no lock. */
static enum err check_held(const struct share_partition *p, const struct share_holder *h,
                           const struct share_ack *acks, int32_t count)
{
    const struct share_spans *spans = &p->spans;
    int32_t at = 0;

    for (int32_t i = 0; i < count; i++) {
        int64_t offset = MAX(acks[i].first_offset, p->summary.start_offset);

        if (acks[i].last_offset >= p->end_offset && spans->count > 0)
            return ERR_INVALID_REQUEST;
        while (offset <= acks[i].last_offset) {
            while (at < spans->count && spans->v[at].last < offset)
                at++;
            if (at == spans->count || spans->v[at].first > offset || spans->v[at].holder != h)
                return ERR_INVALID_RECORD_STATE;
            offset = spans->v[at].last + 1;
        }
    }
    return ERR_NONE;
}

static void apply_type(struct share_partition *p, struct share_pass *pass, struct share_span *s,
                       enum share_ack_type type, uint64_t now_ns)
{
    p->counts.acknowledged[type] += (uint64_t)size_of(s);
    if (type == SHARE_ACK_RENEW) {
        s->due_ns = after_ms(now_ns, p->settings.lock_duration_ms);
        share_pass_put(pass, s);
    } else if (type == SHARE_ACK_RELEASE) {
        retry(p, pass, s, now_ns);
    } else {
        if (type == SHARE_ACK_ACCEPT && is_failing(p, s))
            p->retries.recovered = MIN(p->retries.recovered + size_of(s), SHARE_HELD_MAX);
        p->finished_ns = now_ns;
        p->record_ns =
            elapsed_ns(now_ns, s->acquired_ns) / (uint64_t)MAX(s->first_delivery_size, 1);
        unlock(s);
        if (type == SHARE_ACK_REJECT)
            archive(p, pass, s, SPAN_REJECTED);
    }
}

static void apply_ack(struct share_partition *p, struct share_pass *pass, const struct share_ack *a,
                      uint64_t now_ns)
{
    struct share_span s;

    share_pass_seek(pass, a->first_offset);
    for (int32_t k = 0; k < a->type_count; k++) {
        bool is_last = k == a->type_count - 1;

        if (!is_last && a->types[k + 1] == a->types[k])
            continue;
        while (share_pass_take(pass, is_last ? a->last_offset : a->first_offset + k, &s))
            apply_type(p, pass, &s, (enum share_ack_type)a->types[k], now_ns);
    }
}

enum err share_partition_acknowledge(struct share_partition *p, struct share_holder *h,
                                     const struct share_ack *acks, int32_t count, uint64_t now_ns)
{
    const unsigned renewal = 1U << SHARE_ACK_RENEW;
    unsigned types = 0;

    if (!are_well_formed(acks, count, &types))
        return ERR_INVALID_REQUEST;
    if ((types & renewal) != 0 && !p->settings.may_renew)
        return ERR_INVALID_RECORD_STATE;

    enum err e = check_held(p, h, acks, count);

    if (e != ERR_NONE || count <= 0)
        return e;

    struct share_pass pass = share_pass_begin(&p->spans);

    if (types != renewal && acks[count - 1].last_offset >= p->summary.start_offset)
        share_partition_touch(p);
    for (int32_t i = 0; i < count; i++)
        apply_ack(p, &pass, &acks[i], now_ns);
    end_pass(p, &pass);
    /* SH1 also holds below the start offset, which an unconfirmed write may have moved. */
    return types != renewal && p->version > p->durable_version ? ERR_AGAIN : ERR_NONE;
}

/* ---- dead letters ---- */

int32_t share_partition_begin_dead_letters(struct share_partition *p, struct dead_letter_range *out,
                                           int32_t capacity)
{
    int32_t count = 0;

    for (int32_t i = 0; i < p->spans.count; i++) {
        struct share_span *s = &p->spans.v[i];

        s->is_written = count < capacity && is_archiving(s) && is_durable(p, s);
        if (!s->is_written)
            continue;
        out[count++] = (struct dead_letter_range){
            .first_offset = s->first,
            .last_offset = s->last,
            .delivery_count = s->delivery_count,
            .cause = s->state == SPAN_REJECTED ? DEAD_LETTER_REJECTED : DEAD_LETTER_EXHAUSTED,
        };
    }
    return count;
}

void share_partition_finish_dead_letters(struct share_partition *p)
{
    struct share_pass pass = share_pass_begin(&p->spans);
    struct share_span s;

    while (share_pass_take(&pass, INT64_MAX, &s))
        if (!s.is_written)
            share_pass_put(&pass, &s);
    share_partition_touch(p);
    end_pass(p, &pass);
}

/* ---- progress ---- */

int64_t share_partition_lag(const struct share_partition *p, int64_t readable_end)
{
    return p->summary.unfinished + MAX(readable_end - p->end_offset, (int64_t)0);
}

const struct share_span *share_partition_oldest_lock(const struct share_partition *p)
{
    const struct share_span *oldest = NULL;

    for (int32_t i = 0; i < p->spans.count; i++) {
        const struct share_span *s = &p->spans.v[i];

        if (s->state == SPAN_HELD && (oldest == NULL || s->acquired_ns < oldest->acquired_ns))
            oldest = s;
    }
    return oldest;
}
