#include "broker/client/consumer.h"

#include "broker/client/fetched.h"
#include "broker/client/member.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"

#define FETCH_BYTES_MAX     (16 << 20)
#define PARTITION_BYTES_MAX (1 << 20)
#define ROUND_WAIT_MS       300 /* an idle round over all leaders */
#define RESPONSE_MS         10000
#define HEARTBEAT_MS        1000 /* also between commits */
#define METADATA_AGE_MS     10000
#define WARN_AFTER_MS       3000
#define RETRY_PAUSE_MS      100

struct consumer {
    struct admin *a;
    const struct consumer_options *o;
    struct member member;
    /* The assignment. A partition's `offset` is the next one to hand over. */
    struct partition_list list;
    int64_t *ends;
    int32_t subscribed; /* the partitions of the topics when the assignment was made */
    struct arena assignments[2],
        round; /* the previous assignment outlives the making of the next */
    int assignment_count;

    const struct listed_partition *current; /* while its records are handed over */
    int64_t records, rounds, last_record_ms, heartbeat_ms, metadata_ms;
    int64_t troubled_since_ms; /* 0: the last round had no error */
    bool has_moved, is_uncommitted, is_troubled, has_warned, output_failed;
};

static bool in_group(const struct consumer *c)
{
    return !str_is_null(c->o->group);
}

static int64_t *list_offsets(struct consumer *c, struct partition_list *l, int64_t timestamp)
{
    return partitions_list_offsets(
        c->a, l, timestamp, OFFSETS_REQUIRED | (c->o->reads_uncommitted ? 0 : OFFSETS_COMMITTED));
}

/* ---- the assignment ---- */

/* The first offset at or after a time, and the end of the partition if no record is that new. */
static int64_t *offsets_at(struct consumer *c, struct partition_list *l, int64_t timestamp,
                           int64_t *latest)
{
    int64_t *found = timestamp == TIMESTAMP_LATEST ? latest : list_offsets(c, l, timestamp);

    for (int32_t i = 0; found != NULL && i < l->n; i++)
        if (found[i] < 0)
            found[i] = latest[i];
    return found;
}

static int64_t *starts_of(struct consumer *c, struct partition_list *l, int64_t *latest)
{
    const struct consumer_options *o = c->o;
    int64_t *starts =
        offsets_at(c, l, o->start_kind == START_AT_TIME ? o->start : TIMESTAMP_EARLIEST, latest);
    int64_t highest = 0;

    if (starts == NULL || o->start_kind == START_AT_TIME)
        return starts;
    for (int32_t i = 0; i < l->n; i++) {
        int64_t wanted = o->start_kind == START_AT_OFFSET ? o->start : latest[i] - o->start;

        starts[i] = MAX(starts[i], MIN(wanted, latest[i]));
        highest = MAX(highest, latest[i]);
    }
    if (o->start_kind != START_AT_OFFSET || o->start <= highest || in_group(c))
        return starts;
    admin_fail(c->a, EXIT_FINDING, "offset %lld does not exist yet; the highest end offset is %lld",
               (long long)o->start, (long long)highest);
    return NULL;
}

/* `known` has the offsets to go on from: the group's, or those of the previous assignment. */
static bool position(struct consumer *c, struct partition_list *l,
                     const struct partition_list *known, int64_t **ends)
{
    int64_t *latest = list_offsets(c, l, TIMESTAMP_LATEST), *starts = NULL;

    /* A partition that was added while the command ran is read from its beginning. */
    if (latest != NULL)
        starts = c->assignment_count > 0 && !in_group(c) ? list_offsets(c, l, TIMESTAMP_EARLIEST)
                                                         : starts_of(c, l, latest);
    if (starts == NULL)
        return false;
    *ends = c->o->has_end ? offsets_at(c, l, c->o->end_time, latest) : latest;
    for (int32_t i = 0; *ends != NULL && i < l->n; i++) {
        int32_t at = partitions_find(known, l->v[i].topic, l->v[i].index);
        int32_t before = partitions_find(&c->list, l->v[i].topic, l->v[i].index);

        l->v[i].offset = at >= 0 ? known->v[at].offset : starts[i];
        if (!c->o->has_end || before >= 0)
            (*ends)[i] = before >= 0 ? c->ends[before] : INT64_MAX;
    }
    return *ends != NULL;
}

static bool assign(struct consumer *c)
{
    struct admin *a = c->a;
    struct partition_list all = {0}, assigned = {0}, committed = {0};
    int64_t *ends = NULL;
    bool ok = true;

    a->arena = &c->assignments[c->assignment_count % 2];
    arena_reset(a->arena);
    for (int32_t t = 0; ok && t < c->o->topics.n; t++)
        ok = partitions_add_topic(a, &all, c->o->topics.v[t], c->o->partitions);
    partitions_sort(&all);
    if (!in_group(c))
        assigned = all;
    else if (ok)
        ok = member_join(a, &c->member, &assigned) &&
             partitions_fetch_committed(a, c->o->group, &committed);
    ok = ok && position(c, &assigned, in_group(c) ? &committed : &c->list, &ends);
    a->arena = &c->round;
    if (!ok)
        return false;
    c->list = assigned;
    c->ends = ends;
    c->subscribed = all.n;
    c->assignment_count++;
    c->is_uncommitted = true;
    c->heartbeat_ms = c->metadata_ms = c->last_record_ms = clock_now_ms();
    return true;
}

/* ---- fetching ---- */

static bool hand_over(void *ctx, const struct record *r)
{
    struct consumer *c = ctx;

    if (c->records >= c->o->records_max)
        return false;
    c->records++;
    c->o->on_record(c->o->ctx, c->current->topic, c->current->index, r);
    return true;
}

/* Retention has removed the records at the position, or the log was truncated below it. */
static bool move_into_range(struct consumer *c, struct listed_partition *p)
{
    struct partition_list one = {p, 1, 1};
    const int64_t *start = list_offsets(c, &one, TIMESTAMP_EARLIEST);
    const int64_t *end = start != NULL ? list_offsets(c, &one, TIMESTAMP_LATEST) : NULL;

    if (end == NULL)
        return false;

    int64_t nearest = MAX(*start, MIN(p->offset, *end));

    if (nearest != p->offset)
        admin_warn(c->a, "%.*s-%d has no offset %lld; reading goes on at offset %lld",
                   STR_ARG(p->topic), p->index, (long long)p->offset, (long long)nearest);
    p->offset = nearest;
    return true;
}

static bool take_partition(struct consumer *c, int32_t at, struct fetch_response_partition_data *r)
{
    struct listed_partition *p = &c->list.v[at];
    int64_t before = p->offset;

    if (r->error_code == ERR_OFFSET_OUT_OF_RANGE)
        return move_into_range(c, p);
    if (r->error_code != 0) {
        admin_refused(c->a, r->error_code, STR_NULL, "read %.*s-%d", STR_ARG(p->topic), p->index);
        c->is_troubled = true;
        return admin_is_leader_error(r->error_code);
    }
    c->current = p;

    enum err e = fetched_walk(r, &p->offset, c->ends[at], hand_over, c);

    if (e != ERR_NONE)
        admin_fail(c->a, EXIT_FINDING, "cannot decode the batch at offset %lld of %.*s-%d (%s)",
                   (long long)p->offset, STR_ARG(p->topic), p->index, err_name(e));
    c->has_moved |= p->offset != before;
    return e == ERR_NONE;
}

static bool is_unfinished(const struct consumer *c, int32_t at)
{
    return c->list.v[at].offset < c->ends[at];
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
        if (t == NULL || !str_eq(t->topic, p->topic)) {
            t = &q.topics.v[q.topics.n++];
            t->topic = p->topic;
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
    for (int32_t i = 0; r != NULL && i < r->responses.n; i++) {
        for (int32_t k = 0; k < r->responses.v[i].partitions.n; k++) {
            struct fetch_response_partition_data *data = &r->responses.v[i].partitions.v[k];
            int32_t at = partitions_find(&c->list, r->responses.v[i].topic, data->partition_index);

            if (at >= 0 && !take_partition(c, at, data))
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
    for (int32_t i = 0; i < count && c->records < c->o->records_max && !c->output_failed; i++) {
        bool ok = fetch_from(c, leaders[i], was_idle ? ROUND_WAIT_MS / count + 1 : 0);

        c->output_failed = !c->o->flush(c->o->ctx);
        c->is_uncommitted |= c->has_moved;
        if (!ok)
            return false;
    }
    c->rounds++;
    return true;
}

/* ---- between rounds ---- */

/* A consumer that follows a topic waits for a leader without limit. One that has an end gives up
 * if it has made no progress for the timeout. */
static bool bear_trouble(struct consumer *c)
{
    int64_t now_ms = clock_now_ms();

    if (!c->is_troubled || c->troubled_since_ms == 0 || (c->has_moved && c->o->has_end))
        c->troubled_since_ms = c->is_troubled ? now_ms : 0;
    if (!c->is_troubled) {
        c->has_warned = false;
        return true;
    }
    if (c->o->has_end && now_ms - c->troubled_since_ms > c->a->timeout_ms)
        return false;
    if (!c->has_warned && now_ms - c->troubled_since_ms > WARN_AFTER_MS) {
        admin_warn(c->a, "retrying: %s", c->a->why.text);
        c->has_warned = true;
    }
    if (!c->has_moved)
        clock_sleep_ms(RETRY_PAUSE_MS);
    return true;
}

static enum member_state commit(struct consumer *c)
{
    if (!in_group(c) || !c->is_uncommitted || c->output_failed)
        return MEMBER_STABLE;

    enum member_state state = member_commit(c->a, &c->member, &c->list);

    c->is_uncommitted = state != MEMBER_STABLE;
    return state;
}

static enum member_state refresh_metadata(struct consumer *c)
{
    const struct metadata_response *m = partitions_find_leaders(c->a, &c->list);
    int32_t count = 0;

    if (m != NULL && in_group(c))
        m = admin_metadata(c->a, c->o->topics.v, c->o->topics.n);
    if (m == NULL)
        return MEMBER_FAILED;
    c->metadata_ms = clock_now_ms();
    for (int32_t t = 0; t < m->topics.n; t++) {
        if (m->topics.v[t].error_code != 0 && admin_topic(c->a, m->topics.v[t].name) == NULL)
            return MEMBER_FAILED;
        count += m->topics.v[t].partitions.n;
    }
    return count > c->subscribed && str_is_null(c->o->partitions) && !c->o->has_end
               ? MEMBER_MUST_JOIN
               : MEMBER_STABLE;
}

static bool maintain(struct consumer *c)
{
    enum member_state state = MEMBER_STABLE;

    if (c->is_troubled || clock_now_ms() - c->metadata_ms > METADATA_AGE_MS)
        state = refresh_metadata(c);
    if (state != MEMBER_FAILED && in_group(c) &&
        (state == MEMBER_MUST_JOIN || clock_now_ms() - c->heartbeat_ms > HEARTBEAT_MS)) {
        c->heartbeat_ms = clock_now_ms();
        state = MAX(state, commit(c));
        if (state == MEMBER_STABLE)
            state = member_heartbeat(c->a, &c->member);
    }
    return state == MEMBER_STABLE || (state == MEMBER_MUST_JOIN && assign(c));
}

static bool is_done(struct consumer *c)
{
    bool has_work = !c->o->has_end;

    for (int32_t i = 0; i < c->list.n && !has_work; i++)
        has_work = is_unfinished(c, i);
    if (c->has_moved)
        c->last_record_ms = clock_now_ms();
    return !has_work || c->records >= c->o->records_max || c->output_failed ||
           interrupt_is_pending() ||
           (c->o->idle_ms > 0 && c->rounds > 0 &&
            clock_now_ms() - c->last_record_ms >= c->o->idle_ms);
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
    if (!assign(c))
        return false;
    while (!is_done(c)) {
        arena_reset(&c->round);
        if (!maintain(c))
            return false;
        if (!fetch_round(c) || !bear_trouble(c)) {
            commit_after_failure(c);
            return false;
        }
    }
    return commit(c) == MEMBER_STABLE;
}

bool consumer_run(struct admin *a, const struct consumer_options *o)
{
    struct consumer c = {.a = a, .o = o, .member = {.group = o->group, .topics = o->topics}};
    struct arena *outer = a->arena, *arenas[] = {&c.assignments[0], &c.assignments[1], &c.round};

    for (size_t i = 0; i < ARRAY_COUNT(arenas); i++)
        arena_init(arenas[i], ADMIN_ARENA_BYTES_MAX);
    a->response_ms = RESPONSE_MS;

    bool ok = consume(&c);

    member_leave(a, &c.member);
    a->arena = outer;
    for (size_t i = 0; i < ARRAY_COUNT(arenas); i++)
        arena_deinit(arenas[i]);
    return ok;
}
