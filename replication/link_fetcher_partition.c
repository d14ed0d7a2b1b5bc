/* The state of one mirrored partition: its failures, its lag, its start offset and its next step.
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "replication/link_fetcher_internal.h"

/* A sign of loss stops the topic when it has been seen this often, with new Metadata in between. */
#define DOUBTS_TO_STOP 3
/* If other partitions need the buffer, records that could not be appended for this long are
 * dropped, and are fetched again later. */
#define STALL_NS (2000 * LINK_MS)
/* More than a tick and a long poll. */
#define UNHEARD_NS (2000 * LINK_MS)
/* If the source has records and sends none for this long, the partition shows a problem. */
#define OVERDUE_NS (10000 * LINK_MS)

/* ---- failures ---- */

static void set_problem(struct link_partition *p, const char *fmt, va_list args) PRINTF(2, 0);
static void set_problem(struct link_partition *p, const char *fmt, va_list args)
{
    char text[LINK_PROBLEM_BYTES_MAX];

    (void)vsnprintf(text, sizeof text, fmt, args);
    free(p->problem);
    p->problem = xstrdup(text);
}

static void back_off(struct link_partition *p, uint64_t now_ns)
{
    if (heap_contains(&p->retry))
        heap_remove(&p->fetcher->retries, &p->retry);
    heap_push(&p->fetcher->retries, &p->retry, now_ns + link_backoff_ns(p->failures));
    p->failures = MIN(p->failures + 1, 100);
    link_partition_touch(p);
}

void link_partition_fail(struct link_partition *p, uint64_t now_ns, bool is_lasting,
                         const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    if (p->doubt == LINK_NO_DOUBT && (is_lasting || p->failures >= LINK_QUIET_FAILURES))
        set_problem(p, fmt, args);
    va_end(args);
    p->needs_metadata = true;
    back_off(p, now_ns);
}

/* The replica has refused something. The partition looks at its log again after a pause. */
static void close_log(struct link_partition *p, uint64_t now_ns, enum err err)
{
    if (err == ERR_INVALID_RECORD)
        link_partition_fail(p, now_ns, true,
                            "the source's batch at offset %lld is beyond this cluster's limits on "
                            "control batches or open transactions",
                            (long long)p->end);
    else if (err == ERR_OFFSET_NOT_AVAILABLE)
        link_partition_fail(p, now_ns, false,
                            "this cluster's tiered storage has not returned the mirror's last "
                            "records, which must be compared with the source's");
    else
        link_partition_fail(p, now_ns, false, "the replica on this node cannot take records: %s",
                            err_name(err));
    /* Y5: the group offsets wait for this mirror, which would wait for them to free its disk. */
    if (err == ERR_KAFKA_STORAGE_ERROR)
        p->start_due = MAX(p->start_due, p->start_seen);
    p->needs_metadata = p->session == NULL;
    link_verify_release(p);
    p->phase = LINK_CLOSED;
    p->restart_offset = -1;
    p->is_resting = true;
    link_partition_drop_chunks(p);
}

static void begin_stopping(struct link_partition *p)
{
    p->phase = LINK_STOPPING;
    p->is_equal = false;
    link_verify_release(p);
    link_partition_drop_chunks(p);
    link_partition_wake(p);
}

void link_partition_stop(struct link_partition *p, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    set_problem(p, fmt, args);
    va_end(args);
    begin_stopping(p);
}

/* How long a sign must last. A broker that has just started may not know a topic yet, and one that
 * is isolated keeps its old leader epochs. */
static uint64_t grace_ns(enum link_doubt doubt)
{
    if (doubt == LINK_OLDER_EPOCH)
        return 120000 * LINK_MS;
    if (doubt == LINK_MISSING)
        return 30000 * LINK_MS;
    return (doubt == LINK_OTHER_ID ? 5000 : 2000) * LINK_MS;
}

/* Y3. Nothing is appended on the strength of the response that raised the doubt. */
void link_partition_doubt(struct link_partition *p, enum link_doubt doubt, uint64_t now_ns,
                          const char *fmt, ...)
{
    va_list args;

    if (MUTANT(203) && doubt <= LINK_TOO_SHORT) {
        p->last_epoch = p->next_epoch = -1;
        p->must_verify = false;
        p->phase = LINK_COPY;
        back_off(p, now_ns);
        return;
    }
    p->needs_proof |= doubt <= LINK_TOO_SHORT; /* Y13 */
    link_partition_break(p);
    if (p->doubt != doubt) {
        p->doubt = doubt;
        p->doubt_count = 0;
        p->doubt_since_ns = now_ns;
    }
    va_start(args, fmt);
    set_problem(p, fmt, args);
    va_end(args);
    /* If Metadata is the only sign, the known leader is tried again, and its success ends it. */
    p->needs_metadata = doubt < LINK_OTHER_ID || p->session == NULL;
    back_off(p, now_ns);
    if (++p->doubt_count >= DOUBTS_TO_STOP &&
        elapsed_ns(now_ns, p->doubt_since_ns) >= grace_ns(doubt))
        begin_stopping(p);
}

void link_partition_recover(struct link_partition *p)
{
    p->failures = 0;
    p->doubt = LINK_NO_DOUBT;
    free(p->problem);
    p->problem = NULL;
}

const char *link_partition_problem(const struct link_partition *p)
{
    if (p->problem != NULL && p->doubt != LINK_NO_DOUBT)
        return p->problem;
    if (p->phase != LINK_STOPPING && p->session != NULL && p->session->failures > 1)
        return p->session->problem;
    if (p->phase != LINK_STOPPING && p->needs_metadata && p->fetcher->metadata_failures > 1)
        return p->fetcher->metadata_problem;
    if (p->problem == NULL && p->awaited.is_overdue && p->awaited.offset == p->next_offset)
        return "the source has the next records, but does not send them. If the topic is tiered "
               "there, check the source's remote storage and its remote.fetch.max.wait.ms";
    return p->problem;
}

static bool awaits_records(const struct link_partition *p)
{
    if (p->session == NULL || p->chunk_count > 0 || p->is_parked ||
        p->audit.state == LINK_AUDIT_RUNNING)
        return false;
    return p->must_verify ? p->phase != LINK_AWAIT_END && p->phase != LINK_CLOSED
                          : p->phase == LINK_PROBE || p->source_end > p->next_offset;
}

/* While its tiered storage is slow, a source responds without records and without an error. The
 * partitions of a session take turns, so each is served within as many responses as there are. */
static void note_overdue_records(struct link_partition *p, uint64_t now_ns)
{
    if (!awaits_records(p) || p->awaited.offset != p->next_offset || p->awaited.since_ns == 0) {
        p->awaited.offset = p->next_offset;
        p->awaited.since_ns = now_ns;
        p->awaited.since_response = p->session != NULL ? p->session->responses : 0;
        p->awaited.is_overdue = false;
    } else if (p->is_asked && elapsed_ns(now_ns, p->awaited.since_ns) >= OVERDUE_NS) {
        p->awaited.is_overdue =
            p->session->responses - p->awaited.since_response > 2 * (uint32_t)p->session->count;
    }
}

/* ---- lag ---- */

struct link_time link_partition_heard(const struct link_partition *p)
{
    return p->is_watched ? p->session->heard : p->heard;
}

/* While the source's end does not move, the goal is as new as the last response. */
static void refresh_goal(struct link_partition *p)
{
    if (p->goal == p->source_end || p->goal < 0) {
        p->goal = p->source_end;
        p->goal_time = p->heard;
    }
}

void link_partition_note_source(struct link_partition *p, int64_t end, struct link_time heard)
{
    /* The wall time guards Y9, so it stays that of the last response without the new records.
     * Y19: after a longer gap, such as that of a quota, the records may have waited all along. */
    if (p->is_watched && p->goal == p->source_end &&
        elapsed_ns(heard.ns, p->goal_time.ns) < UNHEARD_NS)
        p->goal_time.ns = heard.ns;
    p->source_end = end;
    p->heard = heard;
}

static void note_high_watermark(struct link_partition *p, int64_t high_watermark)
{
    p->heard = link_partition_heard(p); /* it stays if the next response is an error */
    refresh_goal(p);
    if (p->goal < 0 || p->audit.state != LINK_AUDIT_NONE || high_watermark < p->goal)
        return;
    p->complete = high_watermark >= p->source_end ? p->heard : p->goal_time;
    p->goal = p->source_end;
    p->goal_time = p->heard;
}

/* ---- the start offset (Y5) ---- */

void link_partition_note_start(struct link_partition *p, int64_t start, int64_t now_unix_ms)
{
    p->start_seen = MAX(p->start_seen, start);
    if (p->start_waiting > p->start_due || p->start_seen <= p->start_due)
        return;
    p->start_waiting = p->start_seen;
    p->start_waiting_unix_ms = now_unix_ms;
    p->start_rounds = 0;
}

/* Y7: an application may delete its input once it has committed. So records are deleted here only
 * after a round that began later has copied the group offsets. The second round from now has begun
 * later whatever the clocks say. */
static void note_round(struct link_partition *p, int64_t began_unix_ms, int64_t now_unix_ms)
{
    if (p->start_waiting <= p->start_due ||
        (++p->start_rounds < 2 && began_unix_ms <= p->start_waiting_unix_ms))
        return;
    p->start_due = p->start_waiting;
    link_partition_note_start(p, p->start_seen, now_unix_ms);
}

static int64_t start_to_apply(const struct link_partition *p, const struct link_log *log)
{
    int64_t start = MIN(p->start_due, log->view.high_watermark);
    /* A first manifest may begin below a start that was applied before the topic was tiered. */
    int64_t applied = log->is_tiered ? 0 : p->start_applied;

    return start > MAX(applied, log->view.log_start_offset) ? start : -1;
}

/* ---- steps ---- */

int64_t link_partition_fetch_offset(const struct link_partition *p)
{
    if (p->phase == LINK_VERIFY)
        return p->verify.offset;
    return p->phase == LINK_PROBE ? p->probe_offset : p->next_offset;
}

void link_partition_resume(struct link_partition *p)
{
    link_verify_release(p);
    if (p->audit.state == LINK_AUDIT_RUNNING)
        p->audit.state = LINK_AUDIT_DUE;
    p->phase = LINK_COPY;
    if (p->must_verify)
        link_verify_begin(p, 0);
    link_partition_touch(p);
    link_partition_wake(p);
}

/* Y2. If the image's epoch begins beyond the end, the log has become shorter. */
static void open_log(struct link_partition *p, const struct link_log *log, int64_t now_unix_ms)
{
    /* Y9: an earlier leader may have owed an audit. */
    if (p->source_end < 0 && !log->view.is_empty && p->rules.is_compacted &&
        now_unix_ms - p->rules.caught_up_unix_ms > p->rules.delete_retention_ms)
        (void)link_audit_defer(p);
    p->end = p->next_offset = log->view.log_end_offset;
    p->is_empty = log->view.is_empty;
    p->last_epoch = -1;
    if (!p->is_empty && p->end >= log->epoch.offset)
        p->last_epoch = p->end > log->epoch.offset ? log->epoch.epoch : log->epoch.previous;
    p->next_epoch = p->last_epoch;
    p->needs_proof |=
        log->needs_proof && !log->is_copy_only && !p->is_equal && !p->has_reported_proof;
    p->tail_end = -1;
    p->has_report = false;
    p->unreplicated_count = 0;
    p->start_applied = 0;
    link_partition_resume(p);
}

/* Y13: later leaders need no proof. The report keeps the image's epoch if that is known. */
static struct link_action report_proof(const struct link_partition *p, const struct link_log *log)
{
    const struct link_epoch found = {p->last_epoch, p->last_epoch, p->end};

    if (log->view.high_watermark < p->end)
        return (struct link_action){.kind = LINK_DO_AWAIT_REPLICAS, .offset = p->end};
    return (struct link_action){.kind = LINK_DO_REPORT_EPOCH,
                                .epoch = log->epoch.epoch >= 0 ? log->epoch : found};
}

static struct link_action choose_action(struct link_partition *p, const struct link_log *log,
                                        struct link_time now)
{
    int64_t start = start_to_apply(p, log);

    if (start >= 0) {
        p->start_applied = start;
        return (struct link_action){.kind = LINK_DO_ADVANCE_START, .offset = start};
    }
    if (p->restart_offset >= 0)
        return (struct link_action){.kind = LINK_DO_RESTART, .offset = p->restart_offset};
    if (p->phase == LINK_COMPARE)
        return link_verify_action(p);
    if (log->needs_proof && p->is_equal && !p->has_reported_proof)
        return report_proof(p, log);
    if (p->has_report && log->epoch.epoch == p->report.epoch && log->epoch.offset <= p->end)
        p->has_report = false;
    if (!p->has_report && p->chunk_count > 0) {
        struct link_action append = link_partition_next_append(p, log, now);

        if (!p->has_report)
            return append;
    }
    /* Y2: every later leader has the records below the new epoch's offset. */
    if (p->has_report && log->view.high_watermark < p->end)
        return (struct link_action){.kind = LINK_DO_AWAIT_REPLICAS, .offset = p->end};
    if (p->has_report)
        return (struct link_action){.kind = LINK_DO_REPORT_EPOCH, .epoch = p->report};
    return (struct link_action){.kind = p->phase == LINK_READ_LAST ? LINK_DO_READ_LAST_BATCH
                                                                   : LINK_DO_NOTHING};
}

/* An append that waits for room may have written an epoch start (replica_link.h). */
static bool ends_as_expected(const struct link_partition *p, const struct link_log *log)
{
    return log->view.log_end_offset == p->end ||
           (log->view.log_end_offset == p->end + 1 && p->chunk_count > 0 &&
            list_entry(p->chunks.head.next, struct link_chunk, node)->checked > 0);
}

struct link_action link_partition_step(struct link_partition *p, const struct link_log *log,
                                       struct link_time now)
{
    struct link_action a = {.kind = LINK_DO_NOTHING};

    if (p->is_busy || p->is_resting)
        return a;
    if (p->phase == LINK_STOPPING) {
        a = (struct link_action){.kind = LINK_DO_STOP, .reason = p->problem};
    } else if (log == NULL) {
        close_log(p, now.ns, ERR_REPLICA_NOT_AVAILABLE);
    } else if (p->phase != LINK_CLOSED && !ends_as_expected(p, log)) {
        close_log(p, now.ns, ERR_OFFSET_OUT_OF_RANGE);
    } else {
        /* A reversed topic may be empty by its own retention, until it has copied a record. */
        if (!p->rules.is_reversed || log->view.log_end_offset > log->epoch.offset)
            p->copied_epoch = MAX(p->copied_epoch, log->epoch.epoch);
        p->log_start = log->view.log_start_offset;
        if (p->phase == LINK_CLOSED)
            open_log(p, log, now.unix_ms);
        link_audit_step(p);
        note_high_watermark(p, log->view.high_watermark);
        a = choose_action(p, log, now);
    }
    p->is_busy = a.kind != LINK_DO_NOTHING;
    p->progress_ns = now.ns;
    if (p->is_parked && !p->is_busy) {
        p->is_parked = false;
        link_partition_touch(p);
    }
    return a;
}

void link_partition_on_appended(struct link_partition *p, size_t taken, enum err err,
                                struct link_time now)
{
    link_partition_consume(p, taken);
    if (err != ERR_AGAIN)
        link_partition_on_done(p, LINK_DO_APPEND, err, NULL, now);
}

void link_partition_on_done(struct link_partition *p, enum link_action_kind kind, enum err err,
                            const struct replica_link_tail *tail, struct link_time now)
{
    p->is_busy = false;
    link_partition_wake(p);
    if (kind == LINK_DO_STOP || (kind == LINK_DO_REPORT_EPOCH && err != ERR_NONE)) {
        p->is_resting = true; /* the report is repeated until the image shows it */
        back_off(p, now.ns);
    } else if (p->phase == LINK_STOPPING) {
        return;
    } else if (kind == LINK_DO_READ_LAST_BATCH && err == ERR_NONE) {
        p->tail = *tail;
        p->tail_end = p->end;
        link_partition_resume(p);
    } else if (kind == LINK_DO_REPORT_EPOCH) {
        p->has_reported_proof = true;
    } else if (err != ERR_NONE) {
        close_log(p, now.ns, err);
    } else if (kind == LINK_DO_RESTART) {
        if (p->end > 0 || p->rules.has_caught_up)
            p->skipped_offsets += (uint64_t)(p->restart_offset - p->end);
        p->end = p->log_start = p->restart_offset;
        p->restart_offset = -1;
        p->unreplicated_count = 0;
        p->has_report = false;
        link_partition_touch(p);
    }
}

static bool holds_up_others(const struct link_partition *p)
{
    const struct link_chunk *c = list_entry(list_first(&p->chunks), struct link_chunk, node);
    const struct link_session *s = c->frame->session;

    return atomic_load(&p->fetcher->options.buffer->starved) != NULL ||
           (s->is_short_of_buffer && s->wanted_count > (p->session == s && p->is_wanted));
}

void link_partition_tick(struct link_partition *p, const struct link_rules *rules,
                         const struct link_log *log, struct link_time now)
{
    if (rules->offsets_unix_ms != p->rules.offsets_unix_ms)
        note_round(p, rules->offsets_unix_ms, now.unix_ms);
    if (!rules->copies_offsets)
        p->start_due = MAX(p->start_due, p->start_seen);
    if (rules->promotion != p->rules.promotion && rules->promotion != 0)
        link_partition_break(p); /* Y12: a promotion relies on no earlier comparison */
    p->rules = *rules;
    if (p->chunk_count > 0 && elapsed_ns(now.ns, p->progress_ns) > STALL_NS && holds_up_others(p)) {
        p->is_parked = true;
        link_partition_drop_chunks(p);
    }
    note_overdue_records(p, now.ns);
    if (log == NULL || p->phase == LINK_CLOSED)
        return;
    note_high_watermark(p, log->view.high_watermark);
    if (start_to_apply(p, log) >= 0)
        link_partition_wake(p);
}
