/* tests/sim/workloads/workload_group.c -- members of a group: they join, share the topics of the
 * start, commit and read back, leave or die, and join again.
 *
 * In a classic group whoever leads gives each partition to one member. An assignment is a list of
 * (topic, partition); what is committed is a number that says which commit it was (oracle_group.h).
 * Members follow their coordinator from node to node as clients do: they ask for it when it is
 * gone, or says that it is none. Half of the groups speak the consumer protocol (KIP-848): there
 * the node assigns.
 *
 * Static members (KIP-345) die and come back as the same instance, with another id; the id that
 * they had before must be good for nothing then.
 *
 * An administrator deletes groups whose members are away, and offsets that nobody uses.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/workloads/member.h"
#include "tests/sim/checkers/oracle_txn.h"
#include "tests/sim/checkers/rewinds.h"

#define MEMBER_ID_SIZE 80
#define SHARE_MAX      32 /* partitions of one member */
#define ENTRY_SIZE     8

struct member {
    struct client *c;
    int group, life; /* a life ends when it forgets who it was */
    bool modern;     /* the group speaks the consumer protocol; `generation` is the member epoch */
    char name[16];   /* of the group */
    char id[MEMBER_ID_SIZE];
    char instance[16];              /* "": it is no static member */
    char former_id[MEMBER_ID_SIZE]; /* that another took the place of, or will; "": none */
    int32_t former_generation;
    int32_t generation, session_ms, rebalance_ms;
    uint64_t joined_ns; /* when it asked for this generation */
    uint8_t news;       /* what it says for its protocol: something else from time to time */
    int coordinator;    /* 0: to be found */
    struct {
        int topic;
        int32_t partition;
        bool leaving; /* to be given up, and still read: `modern` */
    } share[SHARE_MAX];
    int share_count;
    bool stays_outside; /* it commits without joining (member.h) */
    bool has_committed; /* since the last join */
    bool has_said;      /* the coordinator has heard all of it: `modern` */
    uint64_t asked_ns;  /* the first heartbeat since the last answer; 0: each was answered */
};

static struct group_oracle *oracle_of(const struct member *m)
{
    return m->c->run->groups;
}

static bool is_static(const struct member *m)
{
    return m->instance[0] != '\0';
}

static struct str instance_of(const struct member *m)
{
    return is_static(m) ? str_from(m->instance) : STR_NULL;
}

/* ---- the coordinator ---- */

/* To the coordinator; false: not now. */
static bool turn_to_coordinator(struct member *m)
{
    if (m->coordinator <= 0)
        m->coordinator = client_find_coordinator(m->c, m->name);
    if (m->coordinator > 0 && client_connect_node(m->c, m->coordinator))
        return true;
    m->coordinator = 0;
    return false;
}

/* What an error means for who the member is. */
static void learn(struct member *m, int16_t api_key, int16_t code)
{
    if (!is_static(m) || (code != ERR_FENCED_INSTANCE_ID && code != ERR_UNRELEASED_INSTANCE_ID))
        client_check_error(m->c, api_key, code);
    switch (code) {
    case ERR_NOT_COORDINATOR:
    case ERR_COORDINATOR_NOT_AVAILABLE:
        m->coordinator = 0;
        break;
    case ERR_FENCED_INSTANCE_ID: /* by a request of its own that came late */
    case ERR_UNKNOWN_MEMBER_ID:
    case ERR_GROUP_ID_NOT_FOUND: /* it was deleted after this member was given up */
        m->id[0] = '\0';
        m->life++;
        m->generation = -1;
        break;
    case ERR_FENCED_MEMBER_EPOCH:
    case ERR_REBALANCE_IN_PROGRESS:
    case ERR_ILLEGAL_GENERATION:
        m->generation = -1;
        break;
    default:
        break;
    }
}

/* No answer: the coordinator may be another by now. */
static enum err ask(struct member *m, int16_t api_key, const void *q, uint64_t wait_ns,
                    void **answer)
{
    enum err e = client_call(m->c, api_key, q, wait_ns, answer);

    if (e != ERR_NONE)
        m->coordinator = 0;
    return e;
}

/* ---- joining ---- */

/* A subscription as consumers begin it, with one of three names, which the group shares among its
 * members (group_texts.h). The last byte is the member's own. */
static struct bytes subscription(struct client *c, uint8_t news)
{
    const uint8_t bytes[] = {0, 0, 0, 0, 0, 1, 0, 1, (uint8_t)('a' + news % 3), news};
    uint8_t *copy = arena_alloc(&c->arena, sizeof bytes);

    CHECK(copy != NULL);
    return (struct bytes){memcpy(copy, bytes, sizeof bytes), sizeof bytes};
}

static void check_subscription(const struct member *m, struct bytes said)
{
    struct bytes right = subscription(m->c, said.len > 0 ? said.ptr[said.len - 1] : 0);

    if (said.len != right.len || memcmp(said.ptr, right.ptr, (size_t)right.len) != 0)
        sim_violation(m->c->run->sim, "P9",
                      "group %d: the leader gets a subscription that no member has sent", m->group);
}

struct share_out {
    struct sync_group_request_sync_group_request_assignment *v;
    int32_t n;
};

/* Partition by partition to one member after the other. */
static bool share_out(struct member *m, const struct join_group_response *a, struct share_out *out)
{
    struct client *c = m->c;
    int32_t next = 0;

    out->n = a->members.n;
    out->v = arena_array(&c->arena, (size_t)out->n, sizeof *out->v);
    CHECK(out->v != NULL);
    for (int32_t i = 0; i < out->n; i++) {
        uint8_t *bytes = arena_alloc(&c->arena, SHARE_MAX * ENTRY_SIZE);

        CHECK(bytes != NULL);
        check_subscription(m, a->members.v[i].metadata);
        out->v[i].member_id = a->members.v[i].member_id;
        out->v[i].assignment = (struct bytes){bytes, 0};
    }
    for (int topic = 0; topic < c->run->plan.topics && out->n > 0; topic++) {
        for (int32_t p = 0; p < 1 + topic % c->run->plan.partitions; p++) {
            struct bytes *to = &out->v[next++ % out->n].assignment;
            uint8_t *at = (uint8_t *)(uintptr_t)to->ptr + to->len;

            store_be32(at, (uint32_t)topic);
            store_be32(at + 4, (uint32_t)p);
            to->len += ENTRY_SIZE;
        }
    }
    return out->n > 0;
}

static void take_share(struct member *m, struct bytes assignment)
{
    m->share_count = 0;
    m->has_committed = false;
    for (int32_t at = 0; at + ENTRY_SIZE <= assignment.len && m->share_count < SHARE_MAX;
         at += ENTRY_SIZE) {
        int topic = (int)load_be32(assignment.ptr + at);
        int32_t partition = (int32_t)load_be32(assignment.ptr + at + 4);

        m->share[m->share_count].topic = topic;
        m->share[m->share_count++].partition = partition;
        group_oracle_owned(oracle_of(m), m->group, m->generation, m->joined_ns, topic, partition,
                           m->c->number, is_static(m) ? 0 : m->life);
    }
}

static bool sync_group(struct member *m, const struct share_out *shares)
{
    struct sync_group_request q;
    const struct sync_group_response *a;
    void *answer = NULL;

    codec_init(&sync_group_request_desc, &q);
    q.group_id = str_from(m->name);
    q.member_id = str_from(m->id);
    q.generation_id = m->generation;
    q.group_instance_id = instance_of(m);
    q.protocol_type = STR_LIT("sim");
    q.protocol_name = STR_LIT("even");
    q.assignments.v = shares->v;
    q.assignments.n = shares->n;
    if (ask(m, API_SYNC_GROUP, &q, (uint64_t)m->rebalance_ms * 1000000u, &answer) != ERR_NONE)
        return false;
    a = answer;
    learn(m, API_SYNC_GROUP, a->error_code);
    if (a->error_code != ERR_NONE)
        return false;
    take_share(m, a->assignment);
    return true;
}

static bool join_group(struct member *m)
{
    struct client *c = m->c;
    struct join_group_request q;
    struct join_group_request_join_group_request_protocol protocol;
    const struct join_group_response *a;
    struct share_out shares = {0};
    uint64_t asked_ns = sim_now(c->run->sim);
    void *answer = NULL;

    codec_init(&join_group_request_desc, &q);
    codec_init(&join_group_request_join_group_request_protocol_desc, &protocol);
    protocol.name = STR_LIT("even");
    protocol.metadata = subscription(c, m->news);
    q.group_id = str_from(m->name);
    q.member_id = str_from(m->id);
    q.group_instance_id = instance_of(m);
    q.protocol_type = STR_LIT("sim");
    q.session_timeout_ms = m->session_ms;
    q.rebalance_timeout_ms = m->rebalance_ms;
    q.protocols.v = &protocol;
    q.protocols.n = 1;
    if (ask(m, API_JOIN_GROUP, &q, 2 * (uint64_t)MAX(m->rebalance_ms, m->session_ms) * 1000000u,
            &answer) != ERR_NONE)
        return false;
    a = answer;
    learn(m, API_JOIN_GROUP, a->error_code);
    if (a->error_code == ERR_NONE || a->error_code == ERR_MEMBER_ID_REQUIRED)
        (void)snprintf(m->id, sizeof m->id, "%.*s", STR_ARG(a->member_id));
    if (a->error_code != ERR_NONE)
        return false;
    m->generation = a->generation_id;
    m->joined_ns = asked_ns;
    group_oracle_generation(oracle_of(m), m->group, m->generation, asked_ns);
    if (str_eq(a->leader, a->member_id) && !a->skip_assignment)
        (void)share_out(m, a, &shares);
    return sync_group(m, &shares);
}

/* ---- the consumer protocol ---- */

static int topic_of(const struct member *m, const struct uuid *id)
{
    for (int t = 0; t < m->c->run->plan.topics; t++) {
        if (uuid_eq(oracle_topic_id(m->c->run->oracle, t), id))
            return t;
    }
    sim_violation(m->c->run->sim, "P9", "group %d: an assignment of a topic that nobody reads",
                  m->group);
}

static void give_up_all(struct member *m)
{
    for (int i = 0; m->modern && i < m->share_count; i++)
        group_oracle_gave_up(oracle_of(m), m->group, m->share[i].topic, m->share[i].partition,
                             m->c->number);
    m->share_count = 0;
}

static void give_up(struct member *m, int i)
{
    group_oracle_gave_up(oracle_of(m), m->group, m->share[i].topic, m->share[i].partition,
                         m->c->number);
    m->share[i] = m->share[--m->share_count];
}

static bool is_leaving(const struct member *m)
{
    for (int i = 0; i < m->share_count; i++) {
        if (m->share[i].leaving)
            return true;
    }
    return false;
}

/* It is done with what it is to give up, and says so with its next heartbeat. */
static void finish_leaving(struct member *m)
{
    for (int i = m->share_count - 1; i >= 0; i--) {
        if (m->share[i].leaving)
            give_up(m, i);
    }
}

static bool is_named(const struct consumer_group_heartbeat_response_assignment *a,
                     const struct uuid *topic, int32_t partition)
{
    for (int32_t t = 0; t < a->topic_partitions.n; t++) {
        const struct consumer_group_heartbeat_response_topic_partitions *p =
            &a->topic_partitions.v[t];

        for (int32_t i = 0; uuid_eq(&p->topic_id, topic) && i < p->partitions.n; i++) {
            if (p->partitions.v[i] == partition)
                return true;
        }
    }
    return false;
}

static bool has_share(const struct member *m, int topic, int32_t partition)
{
    for (int i = 0; i < m->share_count; i++) {
        if (m->share[i].topic == topic && m->share[i].partition == partition)
            return true;
    }
    return false;
}

/* What it had and is not named any more it gives up, at once or after a while. True: something. */
static bool take_assignment(struct member *m,
                            const struct consumer_group_heartbeat_response_assignment *a)
{
    bool lingers = client_chance(m->c, 0.5), gives_up = false;

    for (int i = m->share_count - 1; i >= 0; i--) {
        m->share[i].leaving = !is_named(a, oracle_topic_id(m->c->run->oracle, m->share[i].topic),
                                        m->share[i].partition);
        gives_up |= m->share[i].leaving;
        if (m->share[i].leaving && !lingers)
            give_up(m, i);
    }
    for (int32_t t = 0; t < a->topic_partitions.n; t++) {
        const struct consumer_group_heartbeat_response_topic_partitions *p =
            &a->topic_partitions.v[t];
        int topic = topic_of(m, &p->topic_id);

        for (int32_t i = 0; i < p->partitions.n && m->share_count < SHARE_MAX; i++) {
            if (has_share(m, topic, p->partitions.v[i]))
                continue;
            m->share[m->share_count].topic = topic;
            m->share[m->share_count].leaving = false;
            m->share[m->share_count++].partition = p->partitions.v[i];
            group_oracle_holds(oracle_of(m), m->group, topic, p->partitions.v[i], m->c->number);
        }
    }
    return gives_up;
}

static void say_owned(struct member *m, struct consumer_group_heartbeat_request *q)
{
    struct client *c = m->c;
    struct consumer_group_heartbeat_request_topic_partitions *t =
        arena_array(&c->arena, SHARE_MAX, sizeof *t);
    int32_t *partitions = arena_array(&c->arena, SHARE_MAX, sizeof *partitions);

    CHECK(t != NULL && partitions != NULL);
    for (int i = 0; i < m->share_count; i++) {
        partitions[i] = m->share[i].partition;
        t[i].topic_id = *oracle_topic_id(c->run->oracle, m->share[i].topic);
        t[i].partitions.v = &partitions[i];
        t[i].partitions.n = 1;
    }
    q->topic_partitions.v = t;
    q->topic_partitions.n = m->share_count;
}

static void say_topics(struct member *m, struct consumer_group_heartbeat_request *q)
{
    int count = m->c->run->plan.topics;
    struct str *names = arena_array(&m->c->arena, (size_t)count, sizeof *names);

    CHECK(names != NULL);
    for (int t = 0; t < count; t++)
        names[t] = client_topic_name(m->c, t);
    q->subscribed_topic_names.v = names;
    q->subscribed_topic_names.n = m->news % 3 == 1 && count > 1 ? count - 1 : count;
}

/* Joins, when it is no member. False: it is none now. */
static bool beat(struct member *m)
{
    struct consumer_group_heartbeat_request q;
    const struct consumer_group_heartbeat_response *a;
    uint64_t sent_ns = sim_now(m->c->run->sim), asked_ns;
    void *answer = NULL;
    bool was_leaving;

    if (m->id[0] == '\0')
        (void)snprintf(m->id, sizeof m->id, "c%d.%d", m->c->number, m->life);
    codec_init(&consumer_group_heartbeat_request_desc, &q);
    q.group_id = str_from(m->name);
    q.member_id = str_from(m->id);
    q.instance_id = instance_of(m);
    q.member_epoch = MAX(m->generation, 0);
    if (m->generation < 0)
        give_up_all(m);
    else if (client_chance(m->c, 0.5))
        finish_leaving(m);
    if (m->generation < 0 || !m->has_said) {
        q.rebalance_timeout_ms = m->session_ms;
        say_topics(m, &q);
    }
    say_owned(m, &q);
    m->has_said = false; /* until it knows that it was heard */
    if (m->asked_ns == 0)
        m->asked_ns = sent_ns;
    if (ask(m, API_CONSUMER_GROUP_HEARTBEAT, &q, SIM_S(5), &answer) != ERR_NONE)
        return m->generation >= 0;
    /* One that comes after the end of its session is as good as none: others have by now what it
     * gives. */
    if (sim_now(m->c->run->sim) - sent_ns >= (uint64_t)m->session_ms * 1000000u)
        return m->generation >= 0;
    a = answer;
    asked_ns = m->asked_ns;
    m->asked_ns = 0;
    learn(m, API_CONSUMER_GROUP_HEARTBEAT, a->error_code);
    if (a->error_code != ERR_NONE)
        return false;
    if (m->generation > a->member_epoch)
        sim_violation(m->c->run->sim, "GR2", "group %d: c%d goes from epoch %d back to %d",
                      m->group, m->c->number, m->generation, a->member_epoch);
    m->has_said = true;
    m->generation = a->member_epoch;
    /* It is given so long to give up what it must, whatever it says meanwhile; the time may have
     * begun with a heartbeat whose answer was lost. */
    was_leaving = is_leaving(m);
    if (a->assignment != NULL && take_assignment(m, a->assignment))
        sent_ns = asked_ns;
    if (!was_leaving)
        group_oracle_alive(oracle_of(m), m->c->number,
                           sent_ns + (uint64_t)m->session_ms * 1000000u);
    return true;
}

static bool is_described(const struct consumer_group_describe_response_assignment *a,
                         const struct uuid *topic, int32_t partition)
{
    for (int32_t t = 0; t < a->topic_partitions.n; t++) {
        const struct consumer_group_describe_response_topic_partitions *p =
            &a->topic_partitions.v[t];

        for (int32_t i = 0; uuid_eq(&p->topic_id, topic) && i < p->partitions.n; i++) {
            if (p->partitions.v[i] == partition)
                return true;
        }
    }
    return false;
}

/* GR5. The member may have been removed since its heartbeat, and is then not described. */
static void check_description(struct member *m)
{
    const struct run *run = m->c->run;
    struct str name = str_from(m->name);
    struct consumer_group_describe_request q = {.group_ids = {&name, 1}};
    void *response = NULL;

    if (ask(m, API_CONSUMER_GROUP_DESCRIBE, &q, 0, &response) != ERR_NONE)
        return;

    const struct consumer_group_describe_response *r = response;

    if (r->groups.n != 1)
        sim_violation(run->sim, "P9", "ConsumerGroupDescribe of one returns %d", r->groups.n);
    for (int32_t k = 0; k < r->groups.v[0].members.n; k++) {
        const struct consumer_group_describe_response_member *d = &r->groups.v[0].members.v[k];

        if (!str_eq_lit(d->member_id, m->id) || d->member_epoch != m->generation)
            continue;
        sim_checked(run->sim, "GR5");
        for (int i = 0; i < m->share_count; i++) {
            if (!is_described(&d->assignment, oracle_topic_id(run->oracle, m->share[i].topic),
                              m->share[i].partition))
                sim_violation(
                    run->sim, "GR5",
                    "group %d: %s still owns partition %d of topic %d, but is described without it",
                    m->group, m->id, m->share[i].partition, m->share[i].topic);
        }
    }
}

/* ---- working ---- */

static void heartbeat(struct member *m)
{
    struct heartbeat_request q;
    void *answer = NULL;

    if (m->modern) {
        if (beat(m) && m->has_said && is_leaving(m))
            check_description(m);
        return;
    }
    codec_init(&heartbeat_request_desc, &q);
    q.group_id = str_from(m->name);
    q.member_id = str_from(m->id);
    q.group_instance_id = instance_of(m);
    q.generation_id = m->generation;
    if (ask(m, API_HEARTBEAT, &q, 0, &answer) == ERR_NONE)
        learn(m, API_HEARTBEAT, ((const struct heartbeat_response *)answer)->error_code);
}

/* The offset to commit. */
static int64_t next_offset(struct member *m, int topic, int32_t partition)
{
    return group_oracle_committing(oracle_of(m), m->group, topic, partition,
                                   m->stays_outside ? 0 : m->c->number, m->generation);
}

/* True: it was acknowledged. */
static bool commit(struct member *m, int topic, int32_t partition)
{
    struct client *c = m->c;
    struct offset_commit_request q;
    struct offset_commit_request_offset_commit_request_topic t;
    struct offset_commit_request_offset_commit_request_partition p;
    int64_t offset = next_offset(m, topic, partition);
    const struct offset_commit_response *a;
    void *answer = NULL;
    int16_t code;

    codec_init(&offset_commit_request_desc, &q);
    codec_init(&offset_commit_request_offset_commit_request_topic_desc, &t);
    codec_init(&offset_commit_request_offset_commit_request_partition_desc, &p);
    p.partition_index = partition;
    p.committed_offset = offset;
    t.name = client_topic_name(c, topic);
    t.topic_id = *oracle_topic_id(c->run->oracle, topic);
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.group_id = str_from(m->name);
    q.member_id = str_from(m->id);
    q.group_instance_id = instance_of(m);
    q.generation_id_or_member_epoch = m->generation;
    q.topics.v = &t;
    q.topics.n = 1;
    if (m->modern && !m->stays_outside && c->versions[API_OFFSET_COMMIT] < 9)
        c->versions[API_OFFSET_COMMIT] = 9; /* the first one with member epochs */
    if (ask(m, API_OFFSET_COMMIT, &q, SIM_S(5), &answer) != ERR_NONE)
        return false;
    a = answer;
    if (a->topics.n != 1 || a->topics.v[0].partitions.n != 1)
        sim_violation(c->run->sim, "P9", "OffsetCommit of one partition is answered with another");
    code = a->topics.v[0].partitions.v[0].error_code;
    learn(m, API_OFFSET_COMMIT, code);
    if (code == ERR_NONE) {
        group_oracle_committed(oracle_of(m), offset, GROUP_COMMITTED);
        sim_count(c->run->sim, "offset committed");
        m->has_committed = true;
    } else if (code != ERR_COORDINATOR_NOT_AVAILABLE) { /* which may yet come into force */
        group_oracle_committed(oracle_of(m), offset, GROUP_REFUSED);
    }
    return code == ERR_NONE;
}

/* Names or ids; version by version. */
static int16_t ask_offset(struct member *m, int topic, int32_t partition, bool require_stable)
{
    struct client *c = m->c;
    int16_t version = client_version(c, API_OFFSET_FETCH);
    struct offset_fetch_request q;
    struct offset_fetch_request_offset_fetch_request_topic old;
    struct offset_fetch_request_offset_fetch_request_group group;
    struct offset_fetch_request_offset_fetch_request_topics t;
    const struct offset_fetch_response *a;
    uint64_t asked_ns = sim_now(c->run->sim);
    void *answer = NULL;
    int64_t offset = -1;
    int16_t code;

    codec_init(&offset_fetch_request_desc, &q);
    codec_init(&offset_fetch_request_offset_fetch_request_topic_desc, &old);
    codec_init(&offset_fetch_request_offset_fetch_request_group_desc, &group);
    codec_init(&offset_fetch_request_offset_fetch_request_topics_desc, &t);
    old.name = t.name = client_topic_name(c, topic);
    t.topic_id = *oracle_topic_id(c->run->oracle, topic);
    old.partition_indexes.v = t.partition_indexes.v = &partition;
    old.partition_indexes.n = t.partition_indexes.n = 1;
    if (version < 8) {
        q.group_id = str_from(m->name);
        q.topics.v = &old;
        q.topics.n = 1;
    } else {
        group.group_id = str_from(m->name);
        group.topics.v = &t;
        group.topics.n = 1;
        q.groups.v = &group;
        q.groups.n = 1;
    }
    q.require_stable = require_stable && version >= 7;
    if (ask(m, API_OFFSET_FETCH, &q, SIM_S(5), &answer) != ERR_NONE)
        return ERR_REQUEST_TIMED_OUT;
    a = answer;
    code = version < 8 ? a->error_code : a->groups.v[0].error_code;
    if (code == ERR_NONE && version < 8) {
        code = a->topics.v[0].partitions.v[0].error_code;
        offset = a->topics.v[0].partitions.v[0].committed_offset;
    } else if (code == ERR_NONE) {
        code = a->groups.v[0].topics.v[0].partitions.v[0].error_code;
        offset = a->groups.v[0].topics.v[0].partitions.v[0].committed_offset;
    }
    if (code == ERR_UNSTABLE_OFFSET_COMMIT && q.require_stable) {
        sim_count(c->run->sim, "offset unstable");
        return code;
    }
    learn(m, API_OFFSET_FETCH, code);
    if (code != ERR_NONE)
        return code;
    if (excused(c->run->sim, EXCUSE_GROUP_REWOUND,
                rewinds_have_given(client_topic_name(c, topic), partition, offset)))
        return ERR_NONE;
    if (offset == 0 && partition >= plan_first_partitions(&c->run->plan, topic))
        offset = -1; /* GR6 has stored it, so it must precede every commit. */
    group_oracle_fetched(oracle_of(m), m->group, topic, partition, asked_ns, offset);
    if (q.require_stable)
        group_oracle_fetched_stable(oracle_of(m), m->group, topic, partition, asked_ns, offset);
    if (c->run->txns != NULL)
        txn_oracle_offset_fetched(c->run->txns, offset);
    return ERR_NONE;
}

static void fetch_offset(struct member *m, int topic, int32_t partition)
{
    (void)ask_offset(m, topic, partition, m->c->run->txns != NULL && client_chance(m->c, 0.5));
}

/* `epoch` -1: for good; -2: another process of the same instance will come (static members). */
static void leave_modern(struct member *m, int32_t epoch)
{
    struct consumer_group_heartbeat_request q;
    void *answer = NULL;

    give_up_all(m);
    if (m->id[0] == '\0')
        return;
    codec_init(&consumer_group_heartbeat_request_desc, &q);
    q.group_id = str_from(m->name);
    q.member_id = str_from(m->id);
    q.instance_id = instance_of(m);
    q.member_epoch = epoch;
    if (ask(m, API_CONSUMER_GROUP_HEARTBEAT, &q, SIM_S(5), &answer) == ERR_NONE)
        learn(m, API_CONSUMER_GROUP_HEARTBEAT,
              ((const struct consumer_group_heartbeat_response *)answer)->error_code);
}

static void leave(struct member *m)
{
    struct leave_group_request q;
    struct leave_group_request_member_identity identity;
    void *answer = NULL;

    if (m->modern) {
        leave_modern(m, -1);
        return;
    }
    codec_init(&leave_group_request_desc, &q);
    codec_init(&leave_group_request_member_identity_desc, &identity);
    q.group_id = str_from(m->name);
    if (client_version(m->c, API_LEAVE_GROUP) < 3) {
        q.member_id = str_from(m->id);
    } else {
        identity.member_id = str_from(m->id);
        identity.group_instance_id = instance_of(m);
        q.members.v = &identity;
        q.members.n = 1;
    }
    if (ask(m, API_LEAVE_GROUP, &q, 0, &answer) == ERR_NONE)
        client_check_error(m->c, API_LEAVE_GROUP,
                           ((const struct leave_group_response *)answer)->error_code);
}

/* It was somebody else before, as far as the group can know. */
static void forget(struct member *m)
{
    give_up_all(m);
    m->id[0] = '\0';
    m->generation = -1;
    m->life++;
}

/* It dies: nobody is told, unless another process of the same instance is to take its place. */
static void die(struct member *m)
{
    if (is_static(m)) {
        (void)snprintf(m->former_id, sizeof m->former_id, "%s", m->id);
        m->former_generation = m->generation;
        if (m->modern && client_chance(m->c, 0.7))
            leave_modern(m, -2);
    }
    client_close(m->c);
    forget(m);
}

/* GR3: it has come back, and who it was before is heard no more. */
static void check_fenced(struct member *m)
{
    struct member former = *m;

    if (m->former_id[0] == '\0')
        return;
    (void)snprintf(former.id, sizeof former.id, "%s", m->former_id);
    former.generation = m->former_generation;
    m->former_id[0] = '\0';
    sim_checked(m->c->run->sim, "GR3");
    if (commit(&former, 0, 0))
        sim_violation(m->c->run->sim, "GR3",
                      "group %d: %s is %s now, and %s could commit all the same", m->group,
                      m->instance, m->id, former.id);
    sim_count(m->c->run->sim, "static member replaced");
}

/* Whoever thinks that it coordinates the group must know all that was acknowledged, wherever that
 * was. */
static void ask_anyone(struct member *m)
{
    struct client *c = m->c;
    int coordinator = m->coordinator;
    int topic = (int)client_below(c, (uint64_t)c->run->plan.topics);
    uint64_t partitions = 1 + (uint64_t)(topic % c->run->plan.partitions);

    if (client_connect_node(c, 1 + (int)client_below(c, (uint64_t)c->run->node_count)))
        fetch_offset(m, topic, (int32_t)client_below(c, partitions));
    m->coordinator = coordinator;
}

static void work(struct member *m)
{
    struct client *c = m->c;
    int i = m->share_count > 0 ? (int)client_below(c, (uint64_t)m->share_count) : -1;

    switch (client_below(c, 40)) {
    case 0:
        leave(m);
        forget(m);
        break;
    case 1:
        die(m);
        break;
    case 2: /* it reads something else from now on */
        m->news++;
        m->has_said = false;
        m->generation = m->modern ? m->generation : -1;
        break;
    case 3:
    case 4:
    case 5:
    case 6:
        heartbeat(m);
        break;
    case 7:
    case 8:
    case 9:
    case 10:
        ask_anyone(m);
        break;
    default:
        if (i < 0)
            heartbeat(m);
        else if (client_chance(c, 0.6))
            (void)commit(m, m->share[i].topic, m->share[i].partition);
        else
            fetch_offset(m, m->share[i].topic, m->share[i].partition);
        break;
    }
}

static struct member draw_member(struct client *c, int group)
{
    static const int32_t sessions[] = {1000, 3000, 6000};
    struct member m = {
        .c = c,
        .group = group,
        .generation = -1,
        .session_ms = sessions[client_below(c, 3)],
        .rebalance_ms = 1000 + (int32_t)client_below(c, 5000),
    };

    m.modern = m.group >= GROUPS_MAX / 2;
    if (m.modern)
        m.session_ms = MODERN_SESSION_MS;
    (void)snprintf(m.name, sizeof m.name, "g%d", m.group);
    return m;
}

/* Until the group has worked once more after all faults. */
static void belong(struct client *c, bool is_static)
{
    struct member m = draw_member(c, (int)client_below(c, GROUPS_MAX));
    int tries = 20;

    if (is_static)
        (void)snprintf(m.instance, sizeof m.instance, "i%d", c->number);
    while (!c->run->stopping || !m.has_committed) {
        client_think(c);
        if (!turn_to_coordinator(&m))
            continue;
        if (m.generation < 0) {
            m.has_committed = false;
            if (!(m.modern ? beat(&m) : join_group(&m)))
                continue;
            sim_count(c->run->sim, "joined a group");
            check_fenced(&m);
        } else if (c->run->stopping && m.modern && m.share_count == 0 && tries-- > 0) {
            (void)beat(&m); /* others may have to give up something first */
        } else if (c->run->stopping) {
            /* One without a share has nothing to commit. */
            if (m.share_count == 0)
                break;
            (void)commit(&m, m.share[0].topic, m.share[0].partition);
        } else {
            work(&m);
        }
    }
    if (turn_to_coordinator(&m))
        leave(&m);
}

void workload_group(struct client *c)
{
    belong(c, false);
}

void workload_static(struct client *c)
{
    belong(c, true);
}

/* ---- members for transactional producers ---- */

struct member *member_new(struct client *c, int group, bool joins)
{
    struct member *m = xmalloc(sizeof *m);

    *m = draw_member(c, group);
    m->stays_outside = !joins;
    return m;
}

void member_free(struct member *m)
{
    if (!m->stays_outside && turn_to_coordinator(m))
        leave(m);
    free(m);
}

void member_poll(struct member *m)
{
    if (m->stays_outside || !turn_to_coordinator(m))
        return;
    if (m->generation >= 0) {
        if (client_chance(m->c, 0.6))
            heartbeat(m);
        else
            work(m);
    } else if (m->modern ? beat(m) : join_group(m)) {
        for (int i = 0; i < m->share_count; i++)
            (void)member_fetch_offset(m, m->share[i].topic, m->share[i].partition, true);
    }
}

bool member_begin_commit(struct member *m, struct member_commit *out)
{
    struct client *c = m->c;

    *out = (struct member_commit){
        .group_id = str_from(m->name), .member_id = str_from(m->id), .generation = m->generation};
    if (m->stays_outside) {
        out->topic = (int)client_below(c, (uint64_t)c->run->plan.topics);
        out->partition = client_pick_partition(c, out->topic);
    } else if (m->generation >= 0 && m->share_count > 0) {
        uint64_t i = client_below(c, (uint64_t)m->share_count);

        out->topic = m->share[i].topic;
        out->partition = m->share[i].partition;
    } else {
        return false;
    }
    out->offset = next_offset(m, out->topic, out->partition);
    return true;
}

bool member_turn_to_coordinator(struct member *m)
{
    return turn_to_coordinator(m);
}

void member_learn(struct member *m, int16_t code)
{
    learn(m, API_OFFSET_COMMIT, code);
}

bool member_commit(struct member *m, int topic, int32_t partition)
{
    return turn_to_coordinator(m) && commit(m, topic, partition);
}

int16_t member_fetch_offset(struct member *m, int topic, int32_t partition, bool require_stable)
{
    if (!turn_to_coordinator(m))
        return ERR_COORDINATOR_NOT_AVAILABLE;
    return ask_offset(m, topic, partition, require_stable);
}

/* ---- who deletes ---- */

/* The error code, or -1000 without an answer. */
static int delete_group(struct member *m)
{
    struct delete_groups_request q;
    struct str name = str_from(m->name);
    const struct delete_groups_response *a;
    void *answer = NULL;

    codec_init(&delete_groups_request_desc, &q);
    q.groups_names.v = &name;
    q.groups_names.n = 1;
    if (ask(m, API_DELETE_GROUPS, &q, SIM_S(5), &answer) != ERR_NONE)
        return -1000;
    a = answer;
    if (a->results.n != 1)
        sim_violation(m->c->run->sim, "P9", "DeleteGroups of one is answered with %d",
                      a->results.n);
    learn(m, API_DELETE_GROUPS, a->results.v[0].error_code);
    return a->results.v[0].error_code;
}

static int delete_offset(struct member *m, int topic, int32_t partition)
{
    struct offset_delete_request q;
    struct offset_delete_request_offset_delete_request_topic t;
    struct offset_delete_request_offset_delete_request_partition p;
    const struct offset_delete_response *a;
    void *answer = NULL;
    int16_t code;

    codec_init(&offset_delete_request_desc, &q);
    codec_init(&offset_delete_request_offset_delete_request_topic_desc, &t);
    codec_init(&offset_delete_request_offset_delete_request_partition_desc, &p);
    p.partition_index = partition;
    t.name = client_topic_name(m->c, topic);
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.group_id = str_from(m->name);
    q.topics.v = &t;
    q.topics.n = 1;
    if (ask(m, API_OFFSET_DELETE, &q, SIM_S(5), &answer) != ERR_NONE)
        return -1000;
    a = answer;
    code = a->error_code;
    if (code == ERR_NONE && (a->topics.n != 1 || a->topics.v[0].partitions.n != 1))
        sim_violation(m->c->run->sim, "P9",
                      "OffsetDelete of one partition is answered for another");
    if (code == ERR_NONE)
        code = a->topics.v[0].partitions.v[0].error_code;
    learn(m, API_OFFSET_DELETE, code);
    return code;
}

/* And looks whether it is gone: before a new commit there is nothing. */
static void delete_something(struct member *m)
{
    struct client *c = m->c;
    bool whole = client_chance(c, 0.5);
    int topic = (int)client_below(c, (uint64_t)c->run->plan.topics);
    int32_t partition = (int32_t)client_below(c, 1 + (uint64_t)(topic % c->run->plan.partitions));
    int64_t number =
        group_oracle_deleting(oracle_of(m), m->group, whole ? -1 : topic, whole ? -1 : partition);
    int code = whole ? delete_group(m) : delete_offset(m, topic, partition);

    if (code == -1000 || code == ERR_COORDINATOR_NOT_AVAILABLE)
        return; /* it may be carried out yet */
    group_oracle_deleted(oracle_of(m), number, code == ERR_NONE ? GROUP_COMMITTED : GROUP_REFUSED);
    if (code != ERR_NONE)
        return;
    sim_count(c->run->sim, whole ? "group deleted" : "committed offset deleted");
    if (turn_to_coordinator(m))
        fetch_offset(m, topic, partition);
}

void workload_group_admin(struct client *c)
{
    while (!c->run->stopping) {
        struct member m = {.c = c, .group = (int)client_below(c, GROUPS_MAX), .generation = -1};

        (void)snprintf(m.name, sizeof m.name, "g%d", m.group);
        client_think(c);
        if (turn_to_coordinator(&m))
            delete_something(&m);
    }
}
