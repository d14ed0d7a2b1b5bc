#include "broker/client/share_consumer.h"

#include "broker/client/fetched.h"
#include "broker/client/share_reader.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "broker/text/words.h"

#define FETCH_RECORDS_MAX 500
#define ROUND_WAIT_MS     300 /* an idle round over all leaders */
#define RESPONSE_MS       10000
#define RENEW_MS_MAX      1000
#define METADATA_AGE_MS   2000
#define WARN_AFTER_MS     3000
#define RETRY_PAUSE_MS    100
#define LEAVE_MS          2000

struct share_consumer {
    struct admin *a;
    const struct consumer_options *o;
    struct share_member member;
    struct partition_list assigned;
    struct share_reader *readers; /* one for each leader of `assigned` */
    int32_t reader_count;
    struct arena metadata[2]; /* one keeps the assignment while the other is reused */
    int reused;
    struct arena round, renewal;

    /* The delivery that is being written. */
    struct share_reader *reader;
    struct delivery delivery;
    struct delivered_partition *current;
    int32_t range;                     /* of the acquired ranges of `current` */
    int64_t queued[FETCH_RECORDS_MAX]; /* the offsets of the records in the sink */
    int32_t queued_count;
    enum sink_state sink;
    bool has_unsynced;
    bool has_dropped; /* records were taken back from the sink */

    int64_t records, unconfirmed;
    int64_t last_record_ms, renewed_ms, metadata_ms;
    int64_t troubled_since_ms; /* 0: the last round had no error */
    struct errmsg problem;     /* of the last round; later requests overwrite `a->why` */
    int exit_code;             /* of that problem */
    bool has_moved, is_troubled, has_warned, has_failed;
};

static bool is_aborted(const struct share_consumer *c)
{
    return c->has_failed || c->sink >= SINK_FAILED || interrupt_is_pending();
}

static bool is_stopped(const struct share_consumer *c)
{
    return c->records >= c->o->records_max || c->has_failed || c->has_dropped ||
           c->sink >= SINK_FAILED;
}

/* Keeps the recorded failure, unless an earlier one already stops the consumer. */
static void note_problem(struct share_consumer *c, bool is_fatal)
{
    if (c->has_failed)
        return;
    c->problem = c->a->why;
    c->exit_code = c->a->failure;
    c->is_troubled = true;
    c->has_failed = is_fatal;
}

static void note_fetch_error(struct share_consumer *c)
{
    int16_t e = c->a->error_code;

    note_problem(c, e == ERR_GROUP_AUTHORIZATION_FAILED || e == ERR_TOPIC_AUTHORIZATION_FAILED ||
                        e == ERR_INVALID_REQUEST || e == ERR_UNSUPPORTED_VERSION ||
                        e == ERR_CORRUPT_MESSAGE);
}

/* ---- the assignment ---- */

static bool is_same_placement(const struct partition_list *x, const struct partition_list *y)
{
    for (int32_t i = 0; i < x->n && x->n == y->n; i++)
        if (x->v[i].index != y->v[i].index || x->v[i].leader != y->v[i].leader ||
            !uuid_eq(&x->v[i].topic_id, &y->v[i].topic_id))
            return false;
    return x->n == y->n;
}

static void close_readers(struct share_consumer *c)
{
    for (int32_t i = 0; i < c->reader_count; i++)
        share_reader_close(c->a, &c->readers[i]);
}

/* No record is held between rounds, so closing a session releases nothing. */
static void assign(struct share_consumer *c, struct partition_list l)
{
    close_readers(c);
    c->assigned = l;
    c->readers = admin_alloc(c->a, (size_t)l.n, sizeof *c->readers);
    c->reader_count = 0;
    c->last_record_ms = clock_now_ms();
    for (int32_t i = 0; i < l.n; i++) {
        int32_t known = 0;

        while (known < c->reader_count && c->readers[known].node != l.v[i].leader)
            known++;
        if (known == c->reader_count && l.v[i].leader >= 0)
            c->readers[c->reader_count++] = (struct share_reader){&c->member, l.v[i].leader, 0};
    }
}

static bool refresh_metadata(struct share_consumer *c)
{
    struct partition_list l = {0};
    int32_t kept = 0;

    if (!subscription_list(c->a, &c->o->subscription, &l) ||
        partitions_find_leaders(c->a, &l) == NULL)
        return false;

    struct str_array topics = subscription_topics(c->a, &l);

    for (int32_t i = 0; i < l.n; i++)
        if (share_member_has(&c->member, &l.v[i]))
            l.v[kept++] = l.v[i];
    l.n = kept;
    c->member.has_new_assignment = false;
    c->metadata_ms = clock_now_ms();
    if (is_same_placement(&l, &c->assigned) &&
        str_list_eq(topics.v, topics.n, c->member.topics.v, c->member.topics.n))
        return true;
    c->member.topics = topics;
    assign(c, l);
    c->reused = 1 - c->reused;
    return true;
}

static bool maintain(struct share_consumer *c)
{
    if (!share_member_keep(c->a, &c->member))
        return false;
    if (c->assigned.n > 0 && !c->is_troubled && !c->member.has_new_assignment &&
        clock_now_ms() - c->metadata_ms < METADATA_AGE_MS)
        return true;
    c->a->arena = &c->metadata[c->reused];
    arena_reset(c->a->arena);

    bool ok = refresh_metadata(c);

    c->a->arena = &c->round;
    return ok;
}

/* ---- writing ---- */

static void accept_written(struct share_consumer *c)
{
    if (c->has_unsynced && !c->o->sink.sync(c->o->sink.ctx))
        c->sink = SINK_CLOSED;
    c->has_unsynced = false;

    /* A reader that has gone may not have got the records that were written last. */
    int64_t count = c->sink == SINK_CLOSED ? 0 : share_reader_accept(c->a, c->reader, &c->delivery);

    if (count > 0) /* SC2 */
        admin_warn(c->a, "warning: %lld printed record%s may be delivered again: %s",
                   (long long)count, words_plural(count), c->a->why.text);
    c->unconfirmed += count;
}

/* SC3. It runs while the response of the fetch is in use. */
static void keep_locks(struct share_consumer *c)
{
    if (clock_now_ms() - c->renewed_ms < MIN(c->delivery.lock_ms / 4, RENEW_MS_MAX))
        return;
    c->renewed_ms = clock_now_ms();
    c->a->arena = &c->renewal;
    arena_reset(&c->renewal);
    accept_written(c);
    share_reader_renew(c->a, c->reader, &c->delivery);
    if (!share_member_keep(c->a, &c->member))
        note_problem(c, true);
    c->a->arena = &c->round;
}

/* Empties the sink. Returns false if it has dropped records instead of writing them. */
static bool drain(struct share_consumer *c)
{
    const struct consumer_sink *sink = &c->o->sink;
    int32_t written = 0, count = c->queued_count;

    c->queued_count = 0;
    while (written < count) {
        int64_t unwritten = INT64_MAX;
        int32_t before = written;
        bool is_stopping = is_aborted(c);

        c->sink = sink->write(sink->ctx, is_stopping, &unwritten);
        while (written < count && c->queued[written] < unwritten)
            c->current->written_end = c->queued[written++] + 1; /* SC1 */
        c->current->written_count += written - before;
        c->has_unsynced |= written > before;
        if (written < count && is_stopping) {
            c->records -= sink->clear(sink->ctx);
            c->has_dropped = true;
            return false;
        }
        keep_locks(c);
    }
    return true;
}

/* A batch also has records that other members hold, or that are finished. */
static bool is_acquired(struct share_consumer *c, int64_t offset)
{
    const struct share_fetch_response_partition_data *p = c->current->data;

    while (c->range < p->acquired_records.n && p->acquired_records.v[c->range].last_offset < offset)
        c->range++;
    return c->range < p->acquired_records.n &&
           p->acquired_records.v[c->range].first_offset <= offset;
}

static bool hand_over(void *ctx, const struct record *r)
{
    struct share_consumer *c = ctx;
    const struct listed_partition *p = c->current->partition;

    if (!is_acquired(c, r->offset))
        return true;
    if (is_stopped(c))
        return false;
    c->records++;
    c->queued[c->queued_count++] = r->offset;

    bool is_full = c->o->sink.add(c->o->sink.ctx, p->topic, p->index, r);

    return (!is_full && c->queued_count < FETCH_RECORDS_MAX) || drain(c);
}

static void write_partition(struct share_consumer *c, struct delivered_partition *p)
{
    const struct share_fetch_response_partition_data *data = p->data;

    if (data->error_code != 0) {
        admin_refused(c->a, data->error_code, data->error_message, "read %.*s-%d",
                      STR_ARG(p->partition->topic), p->partition->index);
        note_fetch_error(c);
        return;
    }

    struct fetch_response_partition_data batches = {.records = data->records};
    int64_t walked = data->acquired_records.v[0].first_offset;
    int64_t end = data->acquired_records.v[data->acquired_records.n - 1].last_offset + 1;

    c->current = p;
    c->range = 0;
    c->has_moved = true;

    enum err e = fetched_walk(&batches, &walked, end, hand_over, c);

    /* Markers and compacted offsets count as written once the records before them are. */
    if (drain(c) && !c->has_dropped)
        p->written_end = walked;
    if (e == ERR_NONE)
        return;
    admin_fail(c->a, EXIT_FINDING, "cannot decode the batch at offset %lld of %.*s-%d (%s)",
               (long long)walked, STR_ARG(p->partition->topic), p->partition->index, err_name(e));
    note_problem(c, true);
}

/* ---- fetching ---- */

static void fetch_from(struct share_consumer *c, struct share_reader *reader, int32_t wait_ms)
{
    int32_t wanted = (int32_t)MIN(c->o->records_max - c->records, (int64_t)FETCH_RECORDS_MAX);

    arena_reset(&c->round);
    c->reader = reader;
    if (!share_reader_fetch(c->a, reader, &c->assigned, wanted, wait_ms, &c->delivery)) { /* SC4 */
        note_fetch_error(c);
        return;
    }
    c->renewed_ms = clock_now_ms();
    for (int32_t i = 0; i < c->delivery.n && !is_stopped(c); i++)
        write_partition(c, &c->delivery.v[i]);
    accept_written(c);
    share_reader_release(c->a, reader, &c->delivery);
}

static void note_unreadable(struct share_consumer *c)
{
    if (c->assigned.n == 0) {
        admin_fail(c->a, EXIT_FINDING, "%s",
                   c->member.topics.n == 0
                       ? "no topic matches the pattern, which must match a whole name"
                       : "the share group has not assigned a partition to this member");
        note_problem(c, false);
    }
    for (int32_t i = 0; i < c->assigned.n && !c->is_troubled; i++) {
        if (c->assigned.v[i].leader >= 0)
            continue;
        admin_refused(c->a, ERR_LEADER_NOT_AVAILABLE, STR_NULL, "read %.*s-%d",
                      STR_ARG(c->assigned.v[i].topic), c->assigned.v[i].index);
        note_problem(c, false);
    }
}

/* Fetches once from each leader. */
static void fetch_round(struct share_consumer *c)
{
    int32_t wait_ms = c->has_moved ? 1 : ROUND_WAIT_MS / MAX(c->reader_count, 1) + 1;

    c->has_moved = c->is_troubled = false;
    note_unreadable(c);
    for (int32_t i = 0; i < c->reader_count && !is_stopped(c) && !interrupt_is_pending(); i++)
        fetch_from(c, &c->readers[i], wait_ms);
    if (c->has_moved)
        c->last_record_ms = clock_now_ms();
}

/* A partition that cannot be read is not idle. A consumer with an idle limit gives up after the
 * timeout, and any other waits without limit. */
static void bear_trouble(struct share_consumer *c)
{
    int64_t now_ms = clock_now_ms();

    if (!c->is_troubled && c->troubled_since_ms != 0)
        c->last_record_ms = now_ms;
    if (!c->is_troubled || c->troubled_since_ms == 0) {
        c->troubled_since_ms = c->is_troubled ? now_ms : 0;
        c->has_warned = false;
        return;
    }
    c->has_failed |= c->o->idle_ms > 0 && now_ms - c->last_record_ms >= c->o->idle_ms &&
                     now_ms - c->troubled_since_ms > c->a->timeout_ms;
    if (!c->has_warned && !c->has_failed && now_ms - c->troubled_since_ms > WARN_AFTER_MS) {
        admin_warn(c->a, "retrying: %s", c->problem.text);
        c->has_warned = true;
    }
    if (!c->has_moved)
        clock_sleep_ms(RETRY_PAUSE_MS);
}

static bool is_done(struct share_consumer *c)
{
    int64_t unwritten;

    if (!c->has_moved && c->sink < SINK_FAILED) /* the reader may have gone while no record came */
        c->sink = c->o->sink.write(c->o->sink.ctx, false, &unwritten);
    return is_stopped(c) || interrupt_is_pending() ||
           (c->o->idle_ms > 0 && !c->is_troubled && !c->has_moved &&
            clock_now_ms() - c->last_record_ms >= c->o->idle_ms);
}

static void consume(struct share_consumer *c)
{
    do {
        if (!maintain(c)) {
            note_problem(c, true);
            return;
        }
        fetch_round(c);
        bear_trouble(c);
    } while (!is_done(c));
}

static void leave(struct share_consumer *c)
{
    c->a->response_ms = c->a->timeout_ms = MIN(c->a->timeout_ms, (int64_t)LEAVE_MS);
    close_readers(c);
    share_member_leave(c->a, &c->member);
}

bool share_consumer_run(struct admin *a, const struct consumer_options *o)
{
    struct share_consumer c = {.a = a, .o = o};
    struct arena *outer = a->arena,
                 *arenas[] = {&c.metadata[0], &c.metadata[1], &c.round, &c.renewal};

    for (size_t i = 0; i < ARRAY_COUNT(arenas); i++)
        arena_init(arenas[i], ADMIN_ARENA_BYTES_MAX);
    share_member_init(&c.member, o->group);
    a->response_ms = RESPONSE_MS;
    consume(&c);
    leave(&c);
    a->arena = outer;
    share_member_deinit(&c.member);
    for (size_t i = 0; i < ARRAY_COUNT(arenas); i++)
        arena_deinit(arenas[i]);
    if (c.has_failed)
        admin_fail(a, c.exit_code, "%s", c.problem.text);
    else if (c.unconfirmed > 0)
        admin_fail(a, EXIT_FINDING,
                   "the acceptance of %lld printed record%s was not confirmed, so the group may "
                   "deliver %s again",
                   (long long)c.unconfirmed, words_plural(c.unconfirmed),
                   c.unconfirmed == 1 ? "it" : "them");
    return !c.has_failed && c.unconfirmed == 0;
}
