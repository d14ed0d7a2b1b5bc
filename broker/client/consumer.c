#include "broker/client/consumer.h"

#include "broker/client/fetched.h"
#include "broker/client/last_records.h"
#include "broker/client/member.h"
#include "broker/client/time_window.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"

#define FETCH_BYTES_MAX     (16 << 20)
#define PARTITION_BYTES_MAX (1 << 20)
#define ROUND_WAIT_MS       300 /* an idle round over all leaders */
#define RESPONSE_MS         10000
#define HEARTBEAT_MS        1000 /* also between commits */
#define METADATA_AGE_MS     10000
#define PATTERN_AGE_MS      2000
#define WARN_AFTER_MS       3000
#define RETRY_PAUSE_MS      100
/* Most transactions end within this time. A consumer with an end does not wait for the others. */
#define TRANSACTION_WAIT_MS 1000
/* A cooperative member gives up partitions after one rebalance, and they move in the next. */
#define HANDOVER_WAIT_MS 7000

/* What is known of an assigned partition. */
struct reading {
    int64_t end;           /* INT64_MAX: none */
    int64_t committed;     /* what the group has, as far as this member knows */
    int64_t hidden_end;    /* an open transaction hides the records from the position up to here */
    int64_t unstable_end;  /* if an open transaction has lowered `end`, its former value */
    struct uuid topic_id;  /* that the position belongs to (CN5) */
    struct uuid former_id; /* a node that lags may still report it */
};

struct consumer {
    struct admin *a;
    const struct consumer_options *o;
    struct time_window window;
    struct last_records *searches; /* by partition; if it is set, records are only counted */
    struct member member;
    enum member_state membership; /* also without a group, MEMBER_MUST_JOIN asks for assign() */
    struct partition_list initial, subscribed; /* at the start, and at the last assignment */
    /* The assignment. A partition's `offset` is the first one that is not written. */
    struct partition_list list;
    struct reading *readings;
    struct arena assignments[2]; /* the previous assignment outlives the making of the next */
    struct arena round, heartbeat;
    int assignment_count;

    struct listed_partition *current; /* while its records are handed over */
    enum sink_state sink;
    int64_t queued_end; /* the offset after the last record in the sink */
    int32_t queued_count;
    int64_t records, rounds, last_record_ms, assigned_ms, heartbeat_ms, metadata_ms;
    int64_t troubled_since_ms; /* 0: the last round had no error */
    bool has_moved, is_uncommitted, is_troubled, has_warned, is_interrupted;
};

static bool in_group(const struct consumer *c)
{
    return !str_is_null(c->o->group);
}

static bool has_end(const struct consumer *c)
{
    return c->o->range.end.kind != POSITION_NONE;
}

static bool is_stopped(const struct consumer *c)
{
    return c->records >= c->o->records_max || c->sink >= SINK_FAILED || c->is_interrupted;
}

static bool may_read(const struct consumer *c)
{
    return c->membership == MEMBER_STABLE && !is_stopped(c);
}

/* ---- the assignment ---- */

/* Says where the first assignment does not start or end as the options say (CN4). */
static bool check_range(struct consumer *c, const struct partition_list *l,
                        const struct reading *readings, const int64_t *starts, const int64_t *ends)
{
    struct position start = c->o->range.start, end = c->o->range.end;
    int64_t highest_start = 0, highest_end = 0;
    int32_t moved = -1, moved_count = 0, resumed = 0;

    for (int32_t i = 0; i < l->n; i++) {
        highest_start = MAX(highest_start, starts[i]);
        highest_end = MAX(highest_end, ends != NULL ? ends[i] : 0);
        if (l->v[i].offset != starts[i] ||
            (start.kind == POSITION_BEFORE_END && readings[i].committed != OFFSET_NONE))
            resumed++;
        else if (start.kind == POSITION_OFFSET &&
                 (starts[i] > start.value || (starts[i] < start.value && ends == NULL)) &&
                 moved_count++ == 0)
            moved = i;
    }
    if (start.kind == POSITION_OFFSET && start.value > highest_start && !in_group(c) && l->n > 0) {
        admin_fail(c->a, EXIT_FINDING,
                   "offset %lld does not exist yet; the highest end offset is %lld",
                   (long long)start.value, (long long)highest_start);
        return false;
    }
    if (moved >= 0)
        admin_warn(c->a, "%.*s-%d has no offset %lld, so reading starts at offset %lld%s",
                   STR_ARG(l->v[moved].topic), l->v[moved].index, (long long)start.value,
                   (long long)starts[moved],
                   moved_count > 1 ? "; other partitions also start at their nearest offset" : "");
    if (end.kind == POSITION_OFFSET && end.value > highest_end && l->n > 0)
        admin_warn(c->a, "offset %lld does not exist yet, so reading stops at the end, offset %lld",
                   (long long)end.value, (long long)highest_end);
    if (resumed > 0 && (start.kind != POSITION_TIME || start.value >= 0))
        admin_warn(c->a,
                   "group %.*s has committed offsets, which count instead of the given start; "
                   "`fluxmq group reset` changes them",
                   STR_ARG(c->o->group));
    return true;
}

static bool find_last_records(const struct consumer *outer, struct partition_list *l,
                              struct position p, const struct partition_list *committed,
                              const int64_t *oldest, int64_t *offsets);

static bool is_latest(struct position p)
{
    return (p.kind == POSITION_TIME && p.value == TIMESTAMP_LATEST) ||
           (p.kind == POSITION_BEFORE_END && p.value == 0);
}

/* Both bounds of a range such as -N:latest must count from the same offset, or records that arrive
 * or are committed meanwhile add to the N. This lowers `ends` to what can be read after a short
 * wait for open transactions, and returns a copy of them, or NULL after a failure. */
static int64_t *settle_ends(struct consumer *c, struct partition_list *l, int64_t *ends,
                            struct reading *readings)
{
    int64_t deadline_ms = clock_now_ms() + TRANSACTION_WAIT_MS, *stable;

    while ((stable = positions_find(c->a, l, POSITION_LATEST, !c->o->reads_uncommitted)) != NULL) {
        bool is_open = false;

        for (int32_t i = 0; i < l->n; i++)
            is_open |= stable[i] < ends[i];
        if (!is_open || clock_now_ms() >= deadline_ms)
            break;
        clock_sleep_ms(RETRY_PAUSE_MS);
    }
    for (int32_t i = 0; stable != NULL && i < l->n; i++) {
        if (stable[i] < ends[i] && is_latest(c->o->range.end))
            readings[i].unstable_end = ends[i];
        ends[i] = stable[i] = MIN(stable[i], ends[i]);
    }
    return stable;
}

/* Sets the offset of each partition of a new assignment. Returns NULL after a failure. */
static struct reading *position(struct consumer *c, struct partition_list *l,
                                const struct partition_list *committed)
{
    struct position_range range = c->o->range;
    bool is_first = c->assignment_count == 0, is_stable = !c->o->reads_uncommitted;
    struct reading *readings = admin_alloc(c->a, (size_t)l->n, sizeof *readings);
    bool is_tail = range.start.kind == POSITION_BEFORE_END &&
                   (range.end.kind == POSITION_BEFORE_END || is_latest(range.end));
    int64_t *starts = positions_find(c->a, l, range.start, is_stable && !is_tail), *ends = NULL;
    bool needs_oldest = !is_first || range.start.kind == POSITION_BEFORE_END ||
                        range.end.kind == POSITION_BEFORE_END;
    const int64_t *oldest =
        needs_oldest && starts != NULL ? positions_find(c->a, l, POSITION_EARLIEST, false) : starts;

    if (oldest != NULL && is_tail)
        ends = settle_ends(c, l, starts, readings);
    else if (oldest != NULL && has_end(c))
        ends = positions_find(c->a, l, range.end, is_stable && range.end.kind != POSITION_TIME);
    if (oldest == NULL || (has_end(c) && ends == NULL) ||
        !find_last_records(c, l, range.start, committed, oldest, starts) ||
        (ends != NULL && !find_last_records(c, l, range.end, NULL, oldest, ends)))
        return NULL;
    for (int32_t i = 0; i < l->n; i++) {
        struct listed_partition *p = &l->v[i];
        int32_t before = partitions_find(&c->list, p->topic, p->index);
        bool is_new = !in_group(c) || partitions_find(&c->initial, p->topic, p->index) < 0 ||
                      (!is_first && partitions_find(&c->subscribed, p->topic, p->index) < 0);

        readings[i] = before >= 0 ? c->readings[before]
                                  : (struct reading){.end = ends != NULL ? ends[i] : INT64_MAX,
                                                     .unstable_end = readings[i].unstable_end,
                                                     .topic_id = p->topic_id};
        readings[i].hidden_end = 0;
        readings[i].committed = partitions_offset(committed, p);
        /* If the last commit was refused and no other member has committed since, this member's
         * own offset is the newer one (CN1). */
        if (before >= 0 && c->readings[before].committed == readings[i].committed)
            p->offset = c->list.v[before].offset;
        else if (readings[i].committed != OFFSET_NONE)
            p->offset = readings[i].committed;
        else /* a partition that was added while the command ran is read from its beginning */
            p->offset = is_new && !is_first ? oldest[i] : starts[i];
    }
    return !is_first || check_range(c, l, readings, starts, ends) ? readings : NULL;
}

static bool assign(struct consumer *c)
{
    struct admin *a = c->a;
    struct partition_list all = c->initial, assigned = {0}, committed = {0};
    bool ok = true;

    a->arena = &c->assignments[c->assignment_count % 2];
    arena_reset(a->arena);
    if (c->assignment_count > 0) {
        all = (struct partition_list){0};
        ok = subscription_list(a, &c->o->subscription, &all);
    }
    if (!in_group(c))
        assigned = all;
    else if (ok)
        ok = member_join(a, &c->member, subscription_topics(a, &all), &assigned) &&
             partitions_fetch_committed(a, c->o->group, &committed);

    struct reading *readings = ok ? position(c, &assigned, &committed) : NULL;

    a->arena = &c->round;
    if (readings == NULL)
        return false;
    c->list = assigned;
    c->readings = readings;
    c->subscribed = all;
    c->assignment_count++;
    c->membership = MEMBER_STABLE;
    c->is_uncommitted = true;
    c->assigned_ms = c->heartbeat_ms = c->metadata_ms = c->last_record_ms = clock_now_ms();
    return true;
}

/* ---- the group ---- */

static enum member_state commit(struct consumer *c)
{
    if (!in_group(c) || !c->is_uncommitted)
        return MEMBER_STABLE;
    if (!c->o->sink.sync(c->o->sink.ctx))
        c->sink = SINK_CLOSED;
    if (c->sink == SINK_CLOSED)
        return MEMBER_STABLE;

    enum member_state state = member_commit(c->a, &c->member, &c->list);

    c->is_uncommitted = state != MEMBER_STABLE;
    for (int32_t i = 0; i < c->list.n && state == MEMBER_STABLE; i++)
        c->readings[i].committed = c->list.v[i].offset;
    return state;
}

/* Commits and sends a heartbeat if they are due. It may run while a Fetch response is in use. */
static void keep_membership(struct consumer *c)
{
    struct arena *outer = c->a->arena;

    if (!in_group(c) || c->membership == MEMBER_FAILED ||
        clock_now_ms() - c->heartbeat_ms < HEARTBEAT_MS)
        return;
    c->a->arena = &c->heartbeat;
    arena_reset(&c->heartbeat);

    enum member_state state = commit(c);

    if (state == MEMBER_STABLE)
        state = member_heartbeat(c->a, &c->member);
    c->membership = MAX(c->membership, state);
    c->heartbeat_ms = clock_now_ms();
    c->a->arena = outer;
}

/* ---- writing ---- */

/* Empties the sink. Returns false if it has dropped records instead of writing them (CN3). */
static bool drain(struct consumer *c)
{
    const struct consumer_sink *sink = &c->o->sink;

    while (c->queued_count > 0) {
        int64_t unwritten = c->queued_end;
        bool is_stopping = c->is_interrupted || c->membership != MEMBER_STABLE;

        c->sink = sink->write(sink->ctx, is_stopping, &unwritten);
        c->is_uncommitted |= c->current->offset != unwritten;
        c->current->offset = unwritten; /* CN2 */
        if (c->sink == SINK_EMPTY)
            break;
        keep_membership(c);
        if (c->sink >= SINK_FAILED || c->is_interrupted ||
            (is_stopping && c->sink == SINK_BETWEEN_RECORDS)) {
            c->records -= sink->clear(sink->ctx);
            c->queued_count = 0;
            return false;
        }
        c->is_interrupted = interrupt_is_pending();
    }
    c->queued_count = 0;
    keep_membership(c);
    return true;
}

/* ---- fetching ---- */

static bool hand_over(void *ctx, const struct record *r)
{
    struct consumer *c = ctx;

    if (!may_read(c))
        return false;
    if (c->searches != NULL) {
        last_records_on_record(&c->searches[c->current - c->list.v], r->offset);
        return true;
    }
    if (!time_window_admits(&c->window, c->a, r->timestamp))
        return true;
    c->records++;
    c->queued_count++;
    c->queued_end = r->offset + 1;
    return !c->o->sink.add(c->o->sink.ctx, c->current->topic, c->current->index, r) || drain(c);
}

/* Retention has removed the records at the position, or the log was truncated below it. */
static bool move_into_range(struct consumer *c, int32_t at)
{
    struct listed_partition *p = &c->list.v[at];
    struct partition_list one = {p, 1, 1};
    const int64_t *nearest =
        positions_find(c->a, &one, (struct position){POSITION_OFFSET, p->offset}, false);

    if (nearest == NULL)
        return false;
    if (*nearest != p->offset)
        admin_warn(c->a, "%.*s-%d has no offset %lld, because %s; reading goes on at offset %lld",
                   STR_ARG(p->topic), p->index, (long long)p->offset,
                   *nearest > p->offset ? "records were deleted before they were read"
                                        : "its log ends before that",
                   (long long)*nearest);
    if (*nearest < p->offset && has_end(c))
        c->readings[at].end = *nearest;
    c->is_uncommitted = true;
    p->offset = *nearest;
    return true;
}

static bool take_partition(struct consumer *c, int32_t at, struct fetch_response_partition_data *r)
{
    struct listed_partition *p = &c->list.v[at];
    struct reading *reading = &c->readings[at];
    int64_t before = p->offset, walked = p->offset;

    if (r->error_code == ERR_OFFSET_OUT_OF_RANGE)
        return move_into_range(c, at);
    if (r->error_code != 0) {
        admin_refused(c->a, r->error_code, STR_NULL, "read %.*s-%d", STR_ARG(p->topic), p->index);
        /* A leader that cannot read the bucket gives this error too. */
        if (r->error_code == ERR_NOT_LEADER_OR_FOLLOWER && p->leader >= 0)
            admin_fail(
                c->a, EXIT_FINDING,
                "cannot read %.*s-%d: its leader, node %d, does not serve offset %lld; for a "
                "tiered topic `fluxmq tier status` shows why, and otherwise `fluxmq status` (%s)",
                STR_ARG(p->topic), p->index, p->leader, (long long)p->offset,
                err_name(r->error_code));
        c->is_troubled = true;
        return admin_is_leader_error(r->error_code);
    }
    c->current = p;

    enum err e = fetched_walk(r, &walked, reading->end, hand_over, c);

    /* Markers and aborted records count as written once the records before them are. */
    if (drain(c) && may_read(c))
        p->offset = walked;
    if (e != ERR_NONE)
        admin_fail(c->a, EXIT_FINDING, "cannot decode the batch at offset %lld of %.*s-%d (%s)",
                   (long long)walked, STR_ARG(p->topic), p->index, err_name(e));
    reading->hidden_end = !c->o->reads_uncommitted && p->offset >= r->last_stable_offset
                              ? MIN(reading->end, r->high_watermark)
                              : 0;
    c->has_moved |= p->offset != before;
    c->is_uncommitted |= p->offset != before;
    return e == ERR_NONE;
}

static bool is_unfinished(const struct consumer *c, int32_t at)
{
    return c->list.v[at].offset < c->readings[at].end;
}

static bool is_held_back(const struct consumer *c, int32_t at)
{
    return c->list.v[at].offset < c->readings[at].hidden_end;
}

/* From version 13 on, a response has the topic's id instead of its name. It normally has the order
 * of the request, so the search goes on at `*at`. */
static struct str name_of(const struct fetch_request *q,
                          const struct fetch_response_fetchable_topic_response *t, int32_t *at)
{
    for (int32_t tried = 0; t->topic.len <= 0 && tried < q->topics.n; tried++) {
        if (uuid_eq(&q->topics.v[*at].topic_id, &t->topic_id))
            return q->topics.v[*at].topic;
        *at = (*at + 1) % q->topics.n;
    }
    return t->topic;
}

static bool fetch_from(struct consumer *c, int32_t leader, int32_t wait_ms)
{
    struct admin *a = c->a;
    struct fetch_request_fetch_partition *next = admin_alloc(a, (size_t)c->list.n, sizeof *next);
    struct fetch_request_fetch_topic *t = NULL;
    struct fetch_request q;

    codec_init(&fetch_request_desc, &q);
    q.max_wait_ms = wait_ms;
    q.min_bytes = 1;
    q.max_bytes = FETCH_BYTES_MAX;
    q.isolation_level = (int8_t)!c->o->reads_uncommitted;
    q.topics.v = admin_alloc(a, (size_t)c->list.n, sizeof *q.topics.v);
    /* Only the first partition with data may exceed the limits, so the first place rotates. */
    for (int32_t k = 0; k < c->list.n; k++) {
        int32_t i = (int32_t)((k + c->rounds) % c->list.n);
        const struct listed_partition *p = &c->list.v[i];

        if (p->leader != leader || !is_unfinished(c, i))
            continue;
        if (t == NULL || !str_eq(t->topic, p->topic) ||
            !uuid_eq(&t->topic_id, &c->readings[i].topic_id)) {
            t = &q.topics.v[q.topics.n++];
            t->topic = p->topic;
            t->topic_id = c->readings[i].topic_id;
            t->partitions.v = next;
        }
        codec_init(&fetch_request_fetch_partition_desc, next);
        next->partition = p->index;
        next->fetch_offset = p->offset;
        next->partition_max_bytes = PARTITION_BYTES_MAX;
        next++;
        t->partitions.n++;
    }

    struct fetch_response *r = admin_ask(a, TO_NODE(leader), API_FETCH, &q);

    if (r != NULL && r->error_code != 0)
        admin_refused(a, r->error_code, STR_NULL, "read from node %d", leader);
    c->is_troubled |= r == NULL || r->error_code != 0;
    for (int32_t i = 0, asked = 0; r != NULL && i < r->responses.n; i++) {
        struct str topic = name_of(&q, &r->responses.v[i], &asked);

        for (int32_t k = 0; k < r->responses.v[i].partitions.n; k++) {
            struct fetch_response_partition_data *data = &r->responses.v[i].partitions.v[k];
            int32_t at = partitions_find(&c->list, topic, data->partition_index);

            if (at >= 0 && may_read(c) && !take_partition(c, at, data))
                return false;
        }
    }
    return true;
}

/* Fetches once from each leader. */
static bool fetch_round(struct consumer *c)
{
    int32_t *leaders = admin_alloc(c->a, (size_t)c->list.n, sizeof *leaders), count = 0;
    bool was_idle = !c->has_moved && c->rounds > 0;

    c->has_moved = c->is_troubled = false;
    for (int32_t i = 0; i < c->list.n; i++) {
        const struct listed_partition *p = &c->list.v[i];
        int32_t known = 0;

        if (!is_unfinished(c, i))
            continue;
        if (p->leader < 0) {
            admin_refused(c->a, ERR_LEADER_NOT_AVAILABLE, STR_NULL, "read %.*s-%d",
                          STR_ARG(p->topic), p->index);
            c->is_troubled = true;
            continue;
        }
        while (known < count && leaders[known] != p->leader)
            known++;
        if (known == count)
            leaders[count++] = p->leader;
    }
    if (count == 0)
        clock_sleep_ms(RETRY_PAUSE_MS);
    for (int32_t i = 0; i < count && may_read(c); i++)
        if (!fetch_from(c, leaders[i], was_idle ? ROUND_WAIT_MS / count + 1 : 0))
            return false;
    c->rounds++;
    return true;
}

/* ---- between rounds ---- */

/* A consumer that follows a topic waits for a leader without limit. One that has an end gives up
 * if it has made no progress for the timeout. */
static bool bear_trouble(struct consumer *c)
{
    int64_t now_ms = clock_now_ms();

    if (!c->is_troubled || c->troubled_since_ms == 0 || (c->has_moved && has_end(c)))
        c->troubled_since_ms = c->is_troubled ? now_ms : 0;
    if (!c->is_troubled) {
        c->has_warned = false;
        return true;
    }
    if (has_end(c) && now_ms - c->troubled_since_ms > c->a->timeout_ms)
        return false;
    if (!c->has_warned && now_ms - c->troubled_since_ms > WARN_AFTER_MS) {
        admin_warn(c->a, "retrying: %s", c->a->why.text);
        c->has_warned = true;
    }
    if (!c->has_moved)
        clock_sleep_ms(RETRY_PAUSE_MS);
    return true;
}

static bool is_same_list(const struct partition_list *x, const struct partition_list *y)
{
    for (int32_t i = 0; i < x->n; i++)
        if (partitions_find(y, x->v[i].topic, x->v[i].index) < 0)
            return false;
    return x->n == y->n;
}

/* CN5. A commit names the topic, so one may have given the new topic an offset of the old one. The
 * next commit corrects that. */
static bool follow_new_topics(struct consumer *c)
{
    struct str told = STR_EMPTY;

    for (int32_t i = 0; i < c->list.n; i++) {
        struct listed_partition *p = &c->list.v[i];
        struct reading *reading = &c->readings[i];

        if (uuid_eq(&p->topic_id, &reading->topic_id) || uuid_is_zero(&p->topic_id) ||
            uuid_eq(&p->topic_id, &reading->former_id))
            continue;
        if (has_end(c) && is_unfinished(c, i)) {
            admin_fail(c->a, EXIT_FINDING,
                       "topic %.*s was deleted and created again before it was read to the end",
                       STR_ARG(p->topic));
            return false;
        }
        if (!has_end(c) && !str_eq(told, p->topic))
            admin_warn(c->a,
                       "topic %.*s was deleted and created again; reading goes on at its beginning",
                       STR_ARG(p->topic));
        told = p->topic;
        *reading = (struct reading){.end = has_end(c) ? 0 : INT64_MAX,
                                    .committed = reading->committed,
                                    .topic_id = p->topic_id,
                                    .former_id = reading->topic_id};
        p->offset = 0;
        c->is_uncommitted = true;
    }
    return true;
}

static enum member_state refresh_metadata(struct consumer *c)
{
    struct partition_list now = {0};

    if (partitions_find_leaders(c->a, &c->list) == NULL || !follow_new_topics(c) ||
        !subscription_list(c->a, &c->o->subscription, &now))
        return MEMBER_FAILED;
    c->metadata_ms = clock_now_ms();
    if (!has_end(c) && !is_same_list(&now, &c->subscribed))
        return MEMBER_MUST_JOIN;
    return in_group(c) ? member_check_topics(c->a, &c->member) : MEMBER_STABLE;
}

static bool maintain(struct consumer *c)
{
    int64_t age_ms = c->o->subscription.pattern != NULL ? PATTERN_AGE_MS : METADATA_AGE_MS;

    keep_membership(c);
    if (c->membership == MEMBER_STABLE &&
        (c->is_troubled || clock_now_ms() - c->metadata_ms > age_ms))
        c->membership = refresh_metadata(c);
    if (c->membership != MEMBER_MUST_JOIN)
        return c->membership == MEMBER_STABLE;
    return commit(c) != MEMBER_FAILED && assign(c);
}

static bool is_idle(const struct consumer *c, int64_t ms)
{
    return ms > 0 && c->rounds > 0 && !c->has_moved && clock_now_ms() - c->last_record_ms >= ms;
}

static bool is_at_end(const struct consumer *c)
{
    for (int32_t i = 0; i < c->list.n; i++)
        if (is_unfinished(c, i) && !(is_held_back(c, i) && is_idle(c, TRANSACTION_WAIT_MS)))
            return false;
    return c->member.strategy != STRATEGY_COOPERATIVE || c->list.n == c->subscribed.n ||
           clock_now_ms() - c->assigned_ms > HANDOVER_WAIT_MS;
}

/* Reads the next range of every search. `*is_found` says that none has a range left. */
static bool search_ranges(struct consumer *c, bool *is_found)
{
    for (int32_t i = 0; i < c->list.n; i++) {
        c->list.v[i].offset = c->searches[i].low;
        c->readings[i].end = c->searches[i].high;
        c->readings[i].hidden_end = 0;
    }
    *is_found = is_at_end(c);
    while (!is_at_end(c)) {
        arena_reset(&c->round);
        if (interrupt_is_pending()) {
            admin_fail(c->a, EXIT_FINDING, "interrupted while searching for the last records");
            return false;
        }
        if (c->is_troubled &&
            (partitions_find_leaders(c->a, &c->list) == NULL || !follow_new_topics(c)))
            return false;
        if (!fetch_round(c) || !bear_trouble(c))
            return false;
    }
    for (int32_t i = 0; i < c->list.n; i++)
        last_records_on_range_end(&c->searches[i]);
    return true;
}

/* If `p` is -N, this moves `offsets` from the partitions' ends back by N records. It skips the
 * partitions that `outer` reads already, and those in `committed`, which may be NULL. */
static bool find_last_records(const struct consumer *outer, struct partition_list *l,
                              struct position p, const struct partition_list *committed,
                              const int64_t *oldest, int64_t *offsets)
{
    if (p.kind != POSITION_BEFORE_END)
        return true;

    struct admin *a = outer->a;
    struct arena *arena = a->arena;
    struct consumer_options o = {.group = STR_NULL,
                                 .range.end = POSITION_LATEST,
                                 .records_max = INT64_MAX,
                                 .reads_uncommitted = outer->o->reads_uncommitted};
    struct consumer c = {
        .a = a, .o = &o, .membership = MEMBER_STABLE, .list = *l, .subscribed = *l};
    bool ok = true, is_found = false;

    c.readings = admin_alloc(a, (size_t)l->n, sizeof *c.readings);
    c.searches = admin_alloc(a, (size_t)l->n, sizeof *c.searches);
    for (int32_t i = 0; i < l->n; i++) {
        bool is_known =
            partitions_find(&outer->list, l->v[i].topic, l->v[i].index) >= 0 ||
            (committed != NULL && partitions_offset(committed, &l->v[i]) != OFFSET_NONE);

        c.readings[i].topic_id = l->v[i].topic_id;
        last_records_init(&c.searches[i], oldest[i], offsets[i], is_known ? 0 : p.value);
    }
    arena_init(&c.round, ADMIN_ARENA_BYTES_MAX);
    a->arena = &c.round;
    while (ok && !is_found)
        ok = search_ranges(&c, &is_found);
    a->arena = arena;
    arena_deinit(&c.round);
    for (int32_t i = 0; i < l->n; i++)
        offsets[i] = c.searches[i].low;
    return ok;
}

static bool is_done(struct consumer *c)
{
    int64_t unwritten;

    if (c->has_moved)
        c->last_record_ms = clock_now_ms();
    else if (c->sink < SINK_FAILED) /* the reader may have gone while no record came */
        c->sink = c->o->sink.write(c->o->sink.ctx, false, &unwritten);
    c->is_interrupted = interrupt_is_pending();
    return is_stopped(c) || (has_end(c) && is_at_end(c)) || is_idle(c, c->o->idle_ms);
}

/* A consumer that has stopped by itself says which records it could not see (CN4). */
static void report_unread(const struct consumer *c)
{
    int32_t first = -1, count = 0;

    for (int32_t i = 0; i < c->list.n; i++)
        if ((is_held_back(c, i) || c->list.v[i].offset < c->readings[i].unstable_end) &&
            count++ == 0)
            first = i;
    if (first >= 0)
        admin_warn(c->a,
                   "an open transaction hides offsets %lld to %lld of %.*s-%d%s, which were not "
                   "printed; `fluxmq txn list` shows it, and --isolation-level read_uncommitted "
                   "reads past it",
                   (long long)c->list.v[first].offset,
                   (long long)MAX(c->readings[first].hidden_end, c->readings[first].unstable_end) -
                       1,
                   STR_ARG(c->list.v[first].topic), c->list.v[first].index,
                   count > 1 ? " and records of other partitions" : "");
    if (in_group(c) && c->list.n < c->subscribed.n)
        admin_warn(c->a,
                   "other members of group %.*s have %d of the %d partitions, which this "
                   "command has not read to the end",
                   STR_ARG(c->o->group), c->subscribed.n - c->list.n, c->subscribed.n);
}

/* A member that has lost its generation must join again before it can commit. */
static bool commit_last(struct consumer *c)
{
    enum member_state state = commit(c);

    if (state == MEMBER_MUST_JOIN && !c->is_interrupted) {
        struct partition_list written = c->list;

        if (!assign(c))
            return false;
        for (int32_t i = 0; i < written.n; i++)
            if (partitions_find(&c->list, written.v[i].topic, written.v[i].index) < 0) {
                admin_warn(c->a,
                           "%.*s-%d has moved to another member, which may print its last "
                           "records again",
                           STR_ARG(written.v[i].topic), written.v[i].index);
                break;
            }
        state = commit(c);
    }
    return state == MEMBER_STABLE;
}

/* Without this commit, every further run would print the records before the failure again. */
static void commit_after_failure(struct consumer *c)
{
    struct errmsg why = c->a->why;
    int failure = c->a->failure;

    if (commit(c) != MEMBER_STABLE)
        admin_warn(c->a, "%s", c->a->why.text);
    c->a->why = why;
    c->a->failure = failure;
}

static bool consume(struct consumer *c)
{
    if (!subscription_list(c->a, &c->o->subscription, &c->initial))
        return false;
    if (c->initial.n == 0) {
        admin_fail(c->a, EXIT_FINDING,
                   "no topic matches the pattern, which is a regular expression for the whole "
                   "name, such as 'orders-.*'");
        if (has_end(c))
            return false;
        admin_warn(c->a, "%s; waiting for a topic that does", c->a->why.text);
    }
    if (!assign(c))
        return false;
    while (!is_done(c)) {
        arena_reset(&c->round);
        if (!maintain(c))
            return false;
        if (!fetch_round(c) || c->membership == MEMBER_FAILED || !bear_trouble(c)) {
            if (c->membership != MEMBER_FAILED)
                commit_after_failure(c);
            return false;
        }
    }
    if (!is_stopped(c) && c->is_troubled) { /* a partition that cannot be read is not idle (CN4) */
        commit_after_failure(c);
        return false;
    }
    if (!is_stopped(c))
        report_unread(c);
    return commit_last(c);
}

bool consumer_run(struct admin *a, const struct consumer_options *o)
{
    struct consumer_options own = *o;
    struct consumer c = {.a = a, .o = &own, .member = {.group = o->group}};
    struct arena *outer = a->arena,
                 *arenas[] = {&c.assignments[0], &c.assignments[1], &c.round, &c.heartbeat};

    for (size_t i = 0; i < ARRAY_COUNT(arenas); i++)
        arena_init(arenas[i], ADMIN_ARENA_BYTES_MAX);
    a->response_ms = RESPONSE_MS;
    time_window_init(&c.window, a, &own);

    bool ok = consume(&c);

    member_leave(a, &c.member);
    a->arena = outer;
    for (size_t i = 0; i < ARRAY_COUNT(arenas); i++)
        arena_deinit(arenas[i]);
    return ok;
}
