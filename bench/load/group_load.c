/* bench/load/group_load.c -- how long a group of many members needs for a rebalance.
 *
 *   group_load HOST:PORT TOPIC GROUP classic|consumer|streams MEMBERS start|all
 *
 * One process is all members, each on a connection of its own, and does what Kafka's consumer does
 * with its defaults:
 *
 *     classic   JoinGroup (twice: the first answer gives the id), SyncGroup, for which the leader
 *               assigns ranges, and a Heartbeat every 3 s; told of a rebalance it gives up all
 *               and joins again
 *     consumer  (KIP-848) ConsumerGroupHeartbeat as often as the broker says; what is to be given
 *               up is given up at once, and a heartbeat says so
 *     streams   (KIP-1071) the same with StreamsGroupHeartbeat. The topology has one stateless
 *               task for each partition, and each member is a process of its own.
 *
 * and for what it got OffsetFetch and Fetch. Events:
 *
 *     start     all members at once, as a new group: from the first request to join it
 *     join      one more: from its request
 *     crash     one closes its connection without a word: from there; SESSION_MS later it is out
 *     leave     one leaves the group: from its request. A streams group has this instead of
 * `crash`.
 *
 * An event is over when each partition was fetched by one member, and every member has its share.
 * Connections and their first request, FindCoordinator, come before.
 *
 * Most of `join` and `crash` is waiting for the members' next heartbeats. So that luck has no part
 * in it, all heartbeat right before the event, and after it in turns, spread over the interval.
 * In a streams group the turns are shuffled, so that no assignor gains by choosing the first
 * members.
 *
 * Prints a line for each event: its name, the milliseconds until it was over, and how many of them
 * had gone by when that heartbeat left that was the last to be told something new, or 0. Exit code
 * 1 when a partition has two owners, a request is refused, or an event does not end.
 *
 * After its start, a streams group only sends heartbeats for two intervals. The line `settled` has
 * the number of entries that the metadata log got meanwhile, and the number of those heartbeats.
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "bench/load/raw_client.h"

#define SESSION_MS   6000
#define INTERVAL_MS  3000
#define REBALANCE_MS 300000 /* max.poll.interval.ms */
#define PATIENCE_MS  60000
#define ARENA_MAX    ((size_t)64 << 20)
#define NOTHING      (-1)
#define NEVER        UINT64_MAX
#define SUBSCRIPTION 3    /* version of what members and leader tell each other */
#define LEAVING      (-1) /* as an epoch */

enum protocol { CLASSIC, CONSUMER, STREAMS };

struct member {
    int fd;        /* -1: not there */
    int16_t asked; /* the API whose answer it waits for, or NOTHING */
    char id[128];
    int32_t epoch;             /* of KIP-848, or the generation */
    int32_t endpoint_epoch;    /* of a streams group */
    int owned;                 /* partitions */
    uint64_t beat_us, next_us; /* when its last heartbeat left, and the next one is due */
};

struct partition {
    const struct member *owner; /* or NULL */
    bool fetched;               /* by its owner */
};

struct load {
    char host[64];
    int port;
    struct str topic, group;
    struct uuid topic_id;
    enum protocol protocol;
    struct member *members;
    struct pollfd *polls; /* one for each */
    int member_count, live, asked_count, beat_count;
    struct partition *partitions;
    int partition_count, fetched_count;
    uint64_t interval_us, told_us;
    struct arena arena; /* of one answer, and what is sent because of it */
};

static int16_t version_of(int16_t api_key)
{
    if (api_key == API_STREAMS_GROUP_HEARTBEAT)
        return 0; /* the only version of Apache Kafka 4.3 */
    return api_find(api_key)->version_max_stable;
}

static void say(struct load *l, struct member *m, int16_t api_key, const void *body)
{
    send_request(m->fd, api_key, version_of(api_key), body);
    m->asked = api_key;
    l->asked_count++;
}

static void expect_none(const struct member *m, int16_t error, const char *what)
{
    if (error != ERR_NONE)
        fail("%s: error %d for member %s in epoch %d", what, error, m->id, m->epoch);
}

static void say_beat(struct load *l, struct member *m, int16_t api_key, const void *body)
{
    l->beat_count++;
    m->beat_us = now_us();
    m->next_us = m->beat_us + l->interval_us;
    say(l, m, api_key, body);
}

/* ---- who has what ---- */

static void give_up(struct load *l, struct member *m, struct partition *p)
{
    l->fetched_count -= p->fetched;
    m->owned--;
    *p = (struct partition){0};
}

static void give_up_all(struct load *l, struct member *m)
{
    for (int i = 0; i < l->partition_count; i++) {
        if (l->partitions[i].owner == m)
            give_up(l, m, &l->partitions[i]);
    }
}

/* From now on these and no others. -> whether that changes anything */
static bool own(struct load *l, struct member *m, struct int32_array partitions)
{
    bool *wanted = arena_array(&l->arena, (size_t)l->partition_count, sizeof *wanted);
    bool changed = false;

    memset(wanted, 0, (size_t)l->partition_count * sizeof *wanted);
    for (int i = 0; i < partitions.n; i++) {
        if (partitions.v[i] < 0 || partitions.v[i] >= l->partition_count)
            fail("partition %d was assigned and does not exist", partitions.v[i]);
        wanted[partitions.v[i]] = true;
    }
    for (int i = 0; i < l->partition_count; i++) {
        struct partition *p = &l->partitions[i];

        if ((p->owner == m) == wanted[i])
            continue;
        changed = true;
        if (p->owner == m) {
            give_up(l, m, p);
        } else if (p->owner != NULL) {
            fail("partition %d belongs to two members", i);
        } else {
            p->owner = m;
            m->owned++;
        }
    }
    return changed;
}

/* The member's partitions, or those alone that it has not fetched from yet. */
static struct int32_array partitions_of(struct load *l, const struct member *m, bool new_alone)
{
    struct int32_array a = {arena_array(&l->arena, (size_t)m->owned + 1, sizeof *a.v), 0};

    for (int i = 0; i < l->partition_count; i++) {
        if (l->partitions[i].owner == m && !(new_alone && l->partitions[i].fetched))
            a.v[a.n++] = i;
    }
    return a;
}

static bool event_over(const struct load *l)
{
    int share = l->partition_count / l->live;

    for (int i = 0; i < l->member_count; i++) {
        const struct member *m = &l->members[i];

        if (m->fd >= 0 && (m->owned < share || m->owned > share + 1))
            return false;
    }
    return l->fetched_count == l->partition_count;
}

/* ---- fetching, which is the same in all protocols ---- */

static void fetch_offsets(struct load *l, struct member *m)
{
    struct offset_fetch_request_offset_fetch_request_topics t;
    struct offset_fetch_request_offset_fetch_request_group g;
    struct offset_fetch_request q;

    codec_init(&offset_fetch_request_desc, &q);
    codec_init(&offset_fetch_request_offset_fetch_request_group_desc, &g);
    codec_init(&offset_fetch_request_offset_fetch_request_topics_desc, &t);
    t.topic_id = l->topic_id;
    t.partition_indexes = partitions_of(l, m, true);
    if (t.partition_indexes.n == 0)
        return;
    g.group_id = l->group;
    if (l->protocol != CLASSIC) {
        g.member_id = str_from(m->id);
        g.member_epoch = m->epoch;
    }
    g.topics.v = &t;
    g.topics.n = 1;
    q.groups.v = &g;
    q.groups.n = 1;
    q.require_stable = true;
    say(l, m, API_OFFSET_FETCH, &q);
}

/* max_wait_ms stays 0: the topic is empty, and the answer is what counts. */
static void on_offsets(struct load *l, struct member *m, const struct offset_fetch_response *a)
{
    const struct offset_fetch_response_offset_fetch_response_topics *offsets;
    struct fetch_request_fetch_topic t;
    struct fetch_request q;

    expect_none(m, a->groups.v[0].error_code, "OffsetFetch");
    offsets = a->groups.v[0].topics.v;
    codec_init(&fetch_request_desc, &q);
    codec_init(&fetch_request_fetch_topic_desc, &t);
    if (!CODEC_ARRAY(&l->arena, t.partitions, offsets->partitions.n, fetch_request_fetch_partition))
        fail("out of memory");
    for (int i = 0; i < t.partitions.n; i++) {
        expect_none(m, offsets->partitions.v[i].error_code, "OffsetFetch of a partition");
        t.partitions.v[i].partition = offsets->partitions.v[i].partition_index;
        t.partitions.v[i].fetch_offset = MAX(offsets->partitions.v[i].committed_offset, 0);
        t.partitions.v[i].partition_max_bytes = 1 << 20;
    }
    t.topic_id = l->topic_id;
    q.topics.v = &t;
    q.topics.n = 1;
    q.max_bytes = 50 << 20;
    say(l, m, API_FETCH, &q);
}

static void on_fetched(struct load *l, struct member *m, const struct fetch_response *a)
{
    expect_none(m, a->error_code, "Fetch");
    for (int t = 0; t < a->responses.n; t++) {
        for (int i = 0; i < a->responses.v[t].partitions.n; i++) {
            const struct fetch_response_partition_data *d = &a->responses.v[t].partitions.v[i];
            struct partition *p = &l->partitions[d->partition_index];

            expect_none(m, d->error_code, "Fetch of a partition");
            if (p->owner != m || p->fetched)
                fail("an answer with a partition that was not asked for");
            p->fetched = true;
            l->fetched_count++;
        }
    }
}

/* ---- the classic protocol ---- */

/* As members and leader exchange them: version, then the message. */
static struct bytes versioned(struct load *l, const struct codec_struct *d, const void *message)
{
    struct ioqueue q;
    uint8_t *out;
    size_t size = 2;

    ioqueue_init(&q);
    if (codec_encode(d, SUBSCRIPTION, message, &q) != ERR_NONE)
        fail("%s cannot be encoded", d->name);
    out = arena_alloc(&l->arena, size + q.bytes_total);
    store_be16(out, SUBSCRIPTION);
    for (size_t i = 0; i < q.count; i++) {
        const struct ioslice *s = ioqueue_at(&q, i);

        memcpy(out + size, s->buf->ptr + s->offset, s->len);
        size += s->len;
    }
    ioqueue_deinit(&q);
    return (struct bytes){out, (int32_t)size};
}

static void join(struct load *l, struct member *m)
{
    struct consumer_protocol_subscription s;
    struct join_group_request_join_group_request_protocol p;
    struct join_group_request q;

    give_up_all(l, m);
    codec_init(&consumer_protocol_subscription_desc, &s);
    codec_init(&join_group_request_join_group_request_protocol_desc, &p);
    codec_init(&join_group_request_desc, &q);
    s.topics.v = &l->topic;
    s.topics.n = 1;
    p.name = STR_LIT("range");
    p.metadata = versioned(l, &consumer_protocol_subscription_desc, &s);
    q.group_id = l->group;
    q.session_timeout_ms = SESSION_MS;
    q.rebalance_timeout_ms = REBALANCE_MS;
    q.member_id = str_from(m->id);
    q.protocol_type = STR_LIT("consumer");
    q.protocols.v = &p;
    q.protocols.n = 1;
    say(l, m, API_JOIN_GROUP, &q);
}

/* Ranges of one topic, in the order of the members. */
static void assign(struct load *l, const struct join_group_response *a,
                   struct sync_group_request *q)
{
    int32_t *all = arena_array(&l->arena, (size_t)l->partition_count, sizeof *all);
    int at = 0;

    if (!CODEC_ARRAY(&l->arena, q->assignments, a->members.n,
                     sync_group_request_sync_group_request_assignment))
        fail("out of memory");
    for (int p = 0; p < l->partition_count; p++)
        all[p] = p;
    for (int i = 0; i < a->members.n; i++) {
        int count = l->partition_count / a->members.n + (i < l->partition_count % a->members.n);
        struct consumer_protocol_assignment_topic_partition t = {l->topic, {all + at, count}};
        struct consumer_protocol_assignment c;

        codec_init(&consumer_protocol_assignment_desc, &c);
        c.assigned_partitions.v = &t;
        c.assigned_partitions.n = count > 0;
        q->assignments.v[i].member_id = a->members.v[i].member_id;
        q->assignments.v[i].assignment = versioned(l, &consumer_protocol_assignment_desc, &c);
        at += count;
    }
}

static void on_joined(struct load *l, struct member *m, const struct join_group_response *a)
{
    struct sync_group_request q;

    if (a->error_code == ERR_MEMBER_ID_REQUIRED) {
        snprintf(m->id, sizeof m->id, "%.*s", STR_ARG(a->member_id));
        join(l, m);
        return;
    }
    expect_none(m, a->error_code, "JoinGroup");
    m->epoch = a->generation_id;
    m->next_us = now_us() + l->interval_us;
    codec_init(&sync_group_request_desc, &q);
    q.group_id = l->group;
    q.generation_id = m->epoch;
    q.member_id = str_from(m->id);
    q.protocol_type = STR_LIT("consumer");
    q.protocol_name = a->protocol_name;
    if (str_eq(a->leader, a->member_id))
        assign(l, a, &q);
    say(l, m, API_SYNC_GROUP, &q);
}

static void on_synced(struct load *l, struct member *m, const struct sync_group_response *a)
{
    struct consumer_protocol_assignment c;
    size_t used;

    if (a->error_code == ERR_REBALANCE_IN_PROGRESS) {
        join(l, m);
        return;
    }
    expect_none(m, a->error_code, "SyncGroup");
    if (a->assignment.len < 2 ||
        codec_decode(&consumer_protocol_assignment_desc, SUBSCRIPTION, a->assignment.ptr + 2,
                     (size_t)a->assignment.len - 2, &l->arena, &c, &used) != ERR_NONE)
        fail("an assignment that cannot be decoded");
    if (c.assigned_partitions.n > 0)
        own(l, m, c.assigned_partitions.v[0].partitions);
    fetch_offsets(l, m);
}

static void beat_classic(struct load *l, struct member *m)
{
    struct heartbeat_request q;

    codec_init(&heartbeat_request_desc, &q);
    q.group_id = l->group;
    q.generation_id = m->epoch;
    q.member_id = str_from(m->id);
    say_beat(l, m, API_HEARTBEAT, &q);
}

static void on_beat_classic(struct load *l, struct member *m, const struct heartbeat_response *a)
{
    if (a->error_code == ERR_REBALANCE_IN_PROGRESS) {
        l->told_us = m->beat_us;
        join(l, m);
    } else {
        expect_none(m, a->error_code, "Heartbeat");
    }
}

/* ---- KIP-848 ---- */

/* The first one says everything, a later one only what the member owns, when that has changed. */
static void beat_consumer(struct load *l, struct member *m, bool changed)
{
    struct consumer_group_heartbeat_request_topic_partitions t;
    struct consumer_group_heartbeat_request q;

    codec_init(&consumer_group_heartbeat_request_desc, &q);
    codec_init(&consumer_group_heartbeat_request_topic_partitions_desc, &t);
    q.group_id = l->group;
    q.member_id = str_from(m->id);
    q.member_epoch = m->epoch;
    if (m->epoch == 0) {
        q.rebalance_timeout_ms = REBALANCE_MS;
        q.subscribed_topic_names.v = &l->topic;
        q.subscribed_topic_names.n = 1;
    }
    if (m->epoch == 0 || changed) {
        t.topic_id = l->topic_id;
        t.partitions = partitions_of(l, m, false);
        q.topic_partitions.v = &t;
        q.topic_partitions.n = t.partitions.n > 0;
    }
    say_beat(l, m, API_CONSUMER_GROUP_HEARTBEAT, &q);
}

static void on_beat_consumer(struct load *l, struct member *m,
                             const struct consumer_group_heartbeat_response *a)
{
    struct int32_array all = {0};

    expect_none(m, a->error_code, "ConsumerGroupHeartbeat");
    m->epoch = a->member_epoch;
    l->interval_us = (uint64_t)a->heartbeat_interval_ms * 1000;
    m->next_us = m->beat_us + l->interval_us;
    if (a->assignment != NULL && a->assignment->topic_partitions.n > 0)
        all = a->assignment->topic_partitions.v[0].partitions;
    if (a->assignment != NULL && own(l, m, all)) {
        l->told_us = m->beat_us;
        beat_consumer(l, m, true);
    } else {
        fetch_offsets(l, m);
    }
}

/* ---- KIP-1071 ---- */

static void beat_streams(struct load *l, struct member *m, bool changed)
{
    struct streams_group_heartbeat_request_subtopology subtopology = {
        .subtopology_id = STR_LIT("0"), .source_topics = {&l->topic, 1}};
    struct streams_group_heartbeat_request_topology topology = {.subtopologies = {&subtopology, 1}};
    struct streams_group_heartbeat_request_task_ids tasks = {.subtopology_id = STR_LIT("0")};
    struct streams_group_heartbeat_request q;

    codec_init(&streams_group_heartbeat_request_desc, &q);
    q.group_id = l->group;
    q.member_id = str_from(m->id);
    q.member_epoch = m->epoch;
    q.endpoint_information_epoch = m->epoch == 0 ? -1 : m->endpoint_epoch;
    if (m->epoch == 0) {
        q.rebalance_timeout_ms = REBALANCE_MS;
        q.topology = &topology;
        q.process_id = q.member_id;
        q.client_tags.n = 0;
    }
    if (m->epoch == 0 || changed) {
        tasks.partitions = partitions_of(l, m, false);
        q.active_tasks.v = &tasks;
        q.active_tasks.n = tasks.partitions.n > 0;
        q.standby_tasks.n = q.warmup_tasks.n = 0;
    }
    say_beat(l, m, API_STREAMS_GROUP_HEARTBEAT, &q);
}

/* Each response has the interval for its member alone. spread() needs the regular one, which is
 * the longest. */
static void on_beat_streams(struct load *l, struct member *m,
                            const struct streams_group_heartbeat_response *a)
{
    uint64_t interval_us = (uint64_t)a->heartbeat_interval_ms * 1000;
    struct int32_array all = {0};

    expect_none(m, a->error_code, "StreamsGroupHeartbeat");
    m->epoch = a->member_epoch;
    m->endpoint_epoch = a->endpoint_information_epoch;
    m->next_us = m->beat_us + interval_us;
    l->interval_us = MAX(l->interval_us, interval_us);
    if (a->active_tasks.n > 0)
        all = a->active_tasks.v[0].partitions;
    if (a->active_tasks.n >= 0 && own(l, m, all)) {
        l->told_us = m->beat_us;
        beat_streams(l, m, true);
    } else {
        fetch_offsets(l, m);
    }
}

/* ---- what a member does by itself ---- */

static void beat(struct load *l, struct member *m)
{
    if (l->protocol == CLASSIC)
        beat_classic(l, m);
    else if (l->protocol == CONSUMER)
        beat_consumer(l, m, false);
    else
        beat_streams(l, m, false);
}

/* FindCoordinator is answered once the broker has accepted the connection. Where many come at once
 * its queue overflows, and the kernel tries again after a second: no part of a rebalance. */
static void connect_member(struct load *l, struct member *m)
{
    const struct find_coordinator_response *a;
    struct find_coordinator_request q;

    codec_init(&find_coordinator_request_desc, &q);
    q.coordinator_keys.v = &l->group;
    q.coordinator_keys.n = 1;
    m->fd = dial(l->host, l->port);
    a = ask(&l->arena, m->fd, API_FIND_COORDINATOR, version_of(API_FIND_COORDINATOR), &q);
    expect_none(m, a->coordinators.v[0].error_code, "FindCoordinator");
    arena_reset(&l->arena);
    l->live++;
}

static void enter(struct load *l, struct member *m)
{
    if (l->protocol == CLASSIC) {
        join(l, m);
    } else {
        snprintf(m->id, sizeof m->id, "%.*s-%d", STR_ARG(l->group), m->fd);
        beat(l, m);
    }
}

/* So that the broker has no more work with this group when the next one is measured. */
static void leave(struct load *l, const struct member *m)
{
    struct leave_group_request_member_identity who;
    struct consumer_group_heartbeat_request last;
    struct streams_group_heartbeat_request last_of_streams;
    struct leave_group_request q;

    codec_init(&leave_group_request_desc, &q);
    codec_init(&leave_group_request_member_identity_desc, &who);
    codec_init(&consumer_group_heartbeat_request_desc, &last);
    codec_init(&streams_group_heartbeat_request_desc, &last_of_streams);
    q.group_id = last.group_id = last_of_streams.group_id = l->group;
    who.member_id = last.member_id = last_of_streams.member_id = str_from(m->id);
    q.members.v = &who;
    q.members.n = 1;
    last.member_epoch = last_of_streams.member_epoch = LEAVING;
    if (l->protocol == CLASSIC)
        ask(&l->arena, m->fd, API_LEAVE_GROUP, version_of(API_LEAVE_GROUP), &q);
    else if (l->protocol == STREAMS)
        ask(&l->arena, m->fd, API_STREAMS_GROUP_HEARTBEAT, version_of(API_STREAMS_GROUP_HEARTBEAT),
            &last_of_streams);
    else
        ask(&l->arena, m->fd, API_CONSUMER_GROUP_HEARTBEAT,
            version_of(API_CONSUMER_GROUP_HEARTBEAT), &last);
    arena_reset(&l->arena);
}

/* ---- all members at once ---- */

static void on_answer(struct load *l, struct member *m)
{
    int16_t api_key = m->asked;
    const void *a = receive(&l->arena, m->fd, api_key, version_of(api_key));

    m->asked = NOTHING;
    l->asked_count--;
    switch (api_key) {
    case API_JOIN_GROUP:
        on_joined(l, m, a);
        break;
    case API_SYNC_GROUP:
        on_synced(l, m, a);
        break;
    case API_HEARTBEAT:
        on_beat_classic(l, m, a);
        break;
    case API_CONSUMER_GROUP_HEARTBEAT:
        on_beat_consumer(l, m, a);
        break;
    case API_STREAMS_GROUP_HEARTBEAT:
        on_beat_streams(l, m, a);
        break;
    case API_OFFSET_FETCH:
        on_offsets(l, m, a);
        break;
    case API_FETCH:
        on_fetched(l, m, a);
        break;
    }
    arena_reset(&l->arena);
}

/* Waits for answers, or until a heartbeat is due, but not for long. */
static void turn(struct load *l)
{
    uint64_t now = now_us(), wake = now + 100000;

    for (int i = 0; i < l->member_count; i++) {
        const struct member *m = &l->members[i];

        l->polls[i] = (struct pollfd){.fd = m->fd, .events = POLLIN};
        if (m->fd >= 0 && m->asked == NOTHING)
            wake = MIN(wake, MAX(m->next_us, now));
    }
    if (poll(l->polls, (nfds_t)l->member_count, (int)((wake - now + 999) / 1000)) < 0)
        fail("poll");
    for (int i = 0; i < l->member_count; i++) {
        struct member *m = &l->members[i];

        if (l->polls[i].revents != 0)
            on_answer(l, m);
        if (m->fd >= 0 && m->asked == NOTHING && m->next_us <= now_us()) {
            beat(l, m);
            arena_reset(&l->arena);
        }
    }
}

/* Until nobody waits for an answer. */
static void settle(struct load *l)
{
    while (l->asked_count > 0)
        turn(l);
}

/* ---- events ---- */

/* The indexes of the members, in the order of their turns. */
static int *order_of_turns(struct load *l)
{
    int *order = arena_array(&l->arena, (size_t)l->member_count, sizeof *order);

    for (int i = 0; i < l->member_count; i++) {
        int other = l->protocol == STREAMS ? (int)(random() % (i + 1)) : i;

        order[i] = other == i ? i : order[other];
        order[other] = i;
    }
    return order;
}

/* Every member heartbeats now, and next at a place of its own in the interval. Those that have a
 * partition less come last: they get what a crashed one had, so the time for that is no luck. */
static void spread(struct load *l)
{
    uint64_t place = 0, now;
    int share = l->partition_count / l->live;
    const int *order;

    settle(l);
    for (int i = 0; i < l->member_count; i++) {
        if (l->members[i].fd >= 0)
            beat(l, &l->members[i]);
    }
    settle(l);
    if (!event_over(l))
        fail("partitions move without an event");
    order = order_of_turns(l);
    now = now_us();
    for (int less = 0; less <= 1; less++) {
        for (int i = 0; i < l->member_count; i++) {
            struct member *m = &l->members[order[i]];

            if (m->fd >= 0 && (m->owned <= share) == less)
                m->next_us = now + ++place * l->interval_us / ((uint64_t)l->live + 1);
        }
    }
}

static void measure(struct load *l, const char *event, uint64_t began)
{
    while (!event_over(l)) {
        if (now_us() > began + PATIENCE_MS * 1000)
            fail("%s: not over after %d ms; of %d partitions %d are fetched by %d members", event,
                 PATIENCE_MS, l->partition_count, l->fetched_count, l->live);
        turn(l);
    }
    printf("%s %.2f %.2f\n", event, (double)(now_us() - began) / 1000,
           l->told_us > began ? (double)(l->told_us - began) / 1000 : 0);
}

static void all_start(struct load *l, int count)
{
    uint64_t began;

    for (int i = 0; i < count; i++)
        connect_member(l, &l->members[i]);
    began = now_us();
    for (int i = 0; i < count; i++)
        enter(l, &l->members[i]);
    measure(l, "start", began);
}

static void one_joins(struct load *l, struct member *m)
{
    uint64_t began;

    spread(l);
    connect_member(l, m);
    began = now_us();
    enter(l, m);
    measure(l, "join", began);
}

static void one_ends(struct load *l, struct member *m, bool crashes)
{
    uint64_t began;

    spread(l);
    began = now_us();
    if (!crashes)
        leave(l, m);
    close(m->fd);
    m->fd = -1;
    l->live--;
    give_up_all(l, m);
    measure(l, crashes ? "crash" : "leave", began);
}

static int64_t metadata_high_watermark(struct load *l)
{
    struct describe_quorum_request_partition_data p = {0};
    struct describe_quorum_request_topic_data t = {.topic_name = STR_LIT("__cluster_metadata"),
                                                   .partitions = {&p, 1}};
    struct describe_quorum_request q = {.topics = {&t, 1}};
    int fd = dial(l->host, l->port);
    const struct describe_quorum_response *a =
        ask(&l->arena, fd, API_DESCRIBE_QUORUM, version_of(API_DESCRIBE_QUORUM), &q);

    close(fd);
    if (a->error_code != ERR_NONE || a->topics.v[0].partitions.v[0].error_code != ERR_NONE)
        fail("DescribeQuorum was refused");
    return a->topics.v[0].partitions.v[0].high_watermark;
}

static void stay_settled(struct load *l)
{
    uint64_t end_us;
    int64_t before;

    spread(l);
    before = metadata_high_watermark(l);
    l->beat_count = 0;
    end_us = now_us() + 2 * l->interval_us;
    while (now_us() < end_us)
        turn(l);
    settle(l);
    printf("settled %lld %d\n", (long long)(metadata_high_watermark(l) - before), l->beat_count);
}

static void read_topic(struct load *l)
{
    struct metadata_request_metadata_request_topic t;
    struct metadata_request q;
    const struct metadata_response *a;
    int fd = dial(l->host, l->port);

    codec_init(&metadata_request_desc, &q);
    codec_init(&metadata_request_metadata_request_topic_desc, &t);
    t.name = l->topic;
    q.topics.v = &t;
    q.topics.n = 1;
    a = ask(&l->arena, fd, API_METADATA, version_of(API_METADATA), &q);
    if (a->topics.n != 1 || a->topics.v[0].error_code != ERR_NONE || a->brokers.n != 1)
        fail("the topic must exist, on one node");
    l->topic_id = a->topics.v[0].topic_id;
    l->partition_count = a->topics.v[0].partitions.n;
    l->partitions = xcalloc((size_t)l->partition_count, sizeof *l->partitions);
    close(fd);
    arena_reset(&l->arena);
}

int main(int argc, char **argv)
{
    struct load l = {.interval_us = INTERVAL_MS * 1000};
    int count = argc == 7 ? atoi(argv[5]) : 0;

    if (count < 2 || sscanf(argv[1], "%63[^:]:%d", l.host, &l.port) != 2)
        fail("usage: group_load HOST:PORT TOPIC GROUP classic|consumer|streams MEMBERS start|all");
    l.topic = str_from(argv[2]);
    l.group = str_from(argv[3]);
    l.protocol = strcmp(argv[4], "classic") == 0   ? CLASSIC
                 : strcmp(argv[4], "streams") == 0 ? STREAMS
                                                   : CONSUMER;
    srandom((unsigned)getpid());
    l.member_count = count + 1;
    l.members = xcalloc((size_t)l.member_count, sizeof *l.members);
    l.polls = xcalloc((size_t)l.member_count, sizeof *l.polls);
    for (int i = 0; i < l.member_count; i++)
        l.members[i] = (struct member){.fd = -1, .asked = NOTHING, .next_us = NEVER};
    arena_init(&l.arena, ARENA_MAX);
    read_topic(&l);
    all_start(&l, count);
    if (strcmp(argv[6], "all") == 0) {
        if (l.protocol == STREAMS)
            stay_settled(&l);
        one_joins(&l, &l.members[count]);
        one_ends(&l, &l.members[0], l.protocol != STREAMS);
    }
    settle(&l);
    for (int i = 0; i < l.member_count; i++) {
        if (l.members[i].fd >= 0)
            leave(&l, &l.members[i]);
    }
    return 0;
}
