/* When and how far a partition compares its log with the source's (Y9, Y12 and Y13).
 *
 * After a break, it fetches the last batches of its log from the source. If compaction has left no
 * record there that both sides have, it goes further back. The partition is *equal* once a Fetch at
 * its end has succeeded too, because that Fetch also checks the source's epochs (Y2).
 */
#include <inttypes.h>

#include "protocol/base/mutant.h"
#include "replication/link_fetcher_internal.h"

#define FETCH_BYTES_MIN ((size_t)256) /* a broker sends less than a header as nothing */
#define SEARCH_BYTES    ((size_t)1 << 20)
#define SEARCH_GROWTH   8
#define SEARCH_STEPS    32 /* responses; after them, it goes no further back */
#define AUDITS_MAX      3

/* ---- breaks ---- */

void link_verify_release(struct link_partition *p)
{
    if (p->verify.frame != NULL)
        link_frame_unref(p->fetcher, p->verify.frame);
    p->verify.frame = NULL;
}

void link_partition_break(struct link_partition *p)
{
    p->is_equal = p->omits_epoch = false;
    p->must_verify = true;
    link_partition_ask_afresh(p);
    if (p->phase != LINK_CLOSED && p->phase != LINK_STOPPING)
        link_partition_resume(p);
}

uint64_t link_partition_equal_ns(const struct link_partition *p)
{
    return p->is_equal && p->audit.state == LINK_AUDIT_NONE ? link_partition_heard(p).ns : 0;
}

static void enter(struct link_partition *p, enum link_phase phase)
{
    p->phase = phase;
    link_partition_ask_afresh(p);
    link_partition_touch(p);
    link_partition_wake(p);
}

/* ---- the last batches (Y12) ---- */

static int64_t lowest_offset(const struct link_partition *p)
{
    return MAX(p->log_start, p->verify.source_start);
}

static void fetch_range(struct link_partition *p, int64_t from, int64_t to, size_t bytes)
{
    struct link_verify *v = &p->verify;

    v->from = v->offset = MAX(from, lowest_offset(p));
    v->to = to;
    v->bytes = MAX(bytes, FETCH_BYTES_MIN);
    enter(p, LINK_VERIFY);
}

bool link_verify_admits_unproven(struct link_partition *p, uint64_t now_ns)
{
    if (!p->needs_proof || p->log_start >= p->end || MUTANT(241))
        return true;
    link_partition_doubt(p, LINK_DIVERGED, now_ns,
                         "the source no longer has the mirror's last records, before offset "
                         "%" PRId64 ", so they cannot be compared and may exist only here",
                         p->end);
    return false;
}

static void end_comparison(struct link_partition *p, uint64_t now_ns)
{
    const struct link_verify *v = &p->verify;
    bool has_no_record = v->unmatched_offset < 0 && v->from <= p->log_start;
    bool is_proven = v->matched_offset > v->unmatched_offset || has_no_record;

    if (!is_proven && !link_verify_admits_unproven(p, now_ns))
        return;
    p->partial_comparisons += !is_proven;
    p->must_verify = false;
    enter(p, LINK_COPY);
}

void link_verify_begin(struct link_partition *p, int64_t source_start)
{
    struct link_verify *v = &p->verify;

    if (p->chunk_count > 0 || p->restart_offset >= 0 ||
        (p->log_start < p->end && p->tail_end != p->end)) {
        enter(p, LINK_READ_LAST);
    } else if (p->log_start >= p->end || MUTANT(202)) {
        p->must_verify = false;
        enter(p, LINK_COPY);
    } else {
        *v = (struct link_verify){
            .source_start = source_start, .matched_offset = -1, .unmatched_offset = -1};
        fetch_range(p, MIN(p->tail.offset, p->end - 1), p->end, p->tail.bytes);
    }
}

static void continue_comparison(struct link_partition *p, const struct link_comparison *c,
                                uint64_t now_ns)
{
    struct link_verify *v = &p->verify;
    bool may_search = ++v->steps < SEARCH_STEPS;

    if (c->matched_offset == p->end - 1 && p->last_epoch < 0)
        p->last_epoch = p->next_epoch = MAX(c->matched_epoch, -1);
    v->matched_offset = MAX(v->matched_offset, c->matched_offset);
    v->unmatched_offset = MAX(v->unmatched_offset, c->unmatched_offset);
    v->has_matched_data |= c->has_matched_data;
    if (v->offset < v->to && (may_search || v->to == p->end))
        enter(p, LINK_VERIFY);
    else if (!v->has_matched_data && v->from > lowest_offset(p) && may_search)
        fetch_range(p, v->from - MIN(p->end - v->from, (int64_t)INT32_MAX) * SEARCH_GROWTH, v->from,
                    SEARCH_BYTES);
    else
        end_comparison(p, now_ns);
}

bool link_verify_admits_copy(struct link_partition *p, int64_t source_start, uint64_t now_ns)
{
    if (source_start >= p->end)
        p->copied_epoch = MAX(p->copied_epoch, p->leader_epoch);
    if (p->is_equal || p->log_start < p->end || source_start < 0 || source_start >= p->end)
        return true;
    /* A healthy source can forget a deletion too, but only with a new leader epoch. That does not
     * excuse a source whose log has been shorter than the mirror's (Y13). */
    if (p->leader_epoch > p->copied_epoch && !p->needs_proof) {
        p->partial_comparisons++;
        return true;
    }
    link_partition_doubt(p, LINK_DIVERGED, now_ns,
                         "the source had deleted its records before offset %" PRId64 ", but has "
                         "some again, so it may have been restored",
                         p->end);
    return false;
}

/* ---- the audit of a first copy (Y9) ---- */

bool link_audit_defer(struct link_partition *p)
{
    if ((!p->rules.is_first_copy && p->audit.state == LINK_AUDIT_NONE) ||
        p->audit.count >= AUDITS_MAX)
        return false;
    p->audit.state = LINK_AUDIT_DUE;
    p->audit.goal = p->source_end;
    return true;
}

void link_audit_step(struct link_partition *p)
{
    if (p->audit.state == LINK_AUDIT_NONE || p->phase != LINK_COPY || !p->is_equal ||
        p->restart_offset >= 0)
        return;
    if (p->audit.goal < 0)
        p->audit.goal = p->source_end;
    if (p->end < MIN(p->audit.goal, p->source_end))
        return;
    if (p->audit.state == LINK_AUDIT_PASSED || MAX(p->log_start, p->start_seen) >= p->end) {
        p->audit.state = LINK_AUDIT_NONE;
        return;
    }
    link_partition_drop_chunks(p);
    p->has_report = false;
    p->audit.state = LINK_AUDIT_RUNNING;
    p->verify = (struct link_verify){.source_start = p->start_seen};
    fetch_range(p, 0, p->end, SEARCH_BYTES);
}

static void continue_audit(struct link_partition *p, const struct link_comparison *c)
{
    struct link_verify *v = &p->verify;

    v->steps = 1;
    if (c->is_undecidable || (c->has_suspects && v->offset >= MAX(v->source_end, p->end))) {
        link_partition_stop(p,
                            "the first copy took longer than delete.retention.ms, and the source "
                            "has removed copied records meanwhile, so tombstones may be "
                            "missing. Raise that config at the source");
    } else if (c->has_suspects || v->offset < p->end) {
        enter(p, LINK_VERIFY);
    } else {
        p->audit.state = LINK_AUDIT_PASSED;
        p->audit.goal = p->source_end = v->source_end;
        p->audit.count++;
        enter(p, LINK_COPY);
    }
}

/* ---- responses and results ---- */

void link_verify_on_no_batch(struct link_partition *p, int64_t high_watermark)
{
    if (high_watermark <= p->verify.offset) {
        enter(p, LINK_AWAIT_END);
        return;
    }
    /* Only the first batch of a response may exceed its partition's limit. */
    p->verify.bytes =
        MIN(p->verify.bytes * 4, MAX(p->fetcher->options.fetch_bytes_max, SEARCH_BYTES));
    link_partition_touch(p);
}

void link_verify_on_batches(struct link_partition *p,
                            const struct fetch_response_partition_data *data,
                            struct record_batch_iterator it, struct link_frame *frame)
{
    struct link_verify *v = &p->verify;
    struct record_batch b;

    v->source_start = MIN(data->log_start_offset, v->from);
    v->source_end = data->high_watermark;
    v->records = it.ptr;
    v->records_size = 0;
    while (v->records_size < SEARCH_BYTES && record_batch_next(&it, &b) == ERR_NONE)
        v->records_size += (size_t)b.size_bytes;
    v->frame = frame;
    frame->references++;
    p->phase = LINK_COMPARE;
    link_partition_touch(p);
}

struct link_action link_verify_action(struct link_partition *p)
{
    struct link_verify *v = &p->verify;
    bool audits = p->audit.state == LINK_AUDIT_RUNNING;

    v->is_running = true;
    return (struct link_action){
        .kind = LINK_DO_COMPARE,
        .offset = v->offset,
        .records_size = v->records_size,
        .compare = {
            .records = v->records, .end = v->to, .audits = audits, .is_first = v->steps == 0}};
}

void link_partition_on_compared(struct link_partition *p, enum err err,
                                const struct link_comparison *c, struct link_time now)
{
    link_partition_on_done(p, LINK_DO_COMPARE, err, NULL, now);
    if (p->phase != LINK_COMPARE || !p->verify.is_running)
        return; /* a break has made the result worthless */
    link_verify_release(p);
    p->verify.is_running = false;
    p->verify.offset = c->next_offset;
    if (c->differing_offset >= 0) {
        link_partition_doubt(p, LINK_DIVERGED, now.ns,
                             "the source has lost records, or never had them: the mirror's record "
                             "at offset %" PRId64 " differs from the source's",
                             c->differing_offset);
    } else if (c->is_damaged) {
        link_partition_break(p);
        link_partition_fail(p, now.ns, true,
                            "the source's batch at offset %" PRId64
                            " has a wrong CRC, and is fetched again",
                            c->next_offset);
    } else if (p->audit.state == LINK_AUDIT_RUNNING) {
        continue_audit(p, c);
    } else {
        continue_comparison(p, c, now.ns);
    }
}
