#include "broker/client/member.h"

#include "broker/client/subscription.h"
#include "broker/os/clock.h"

#define SESSION_MS   30000
#define REBALANCE_MS 60000
/* A rebalance waits for the slowest member, and Kafka's clients may take 5 minutes by default. */
#define JOIN_RESPONSE_MS 310000
#define LEAVE_MS         2000
/* Of a subscription and of an assignment. */
#define MESSAGE_VERSION_MAX 3

/* ---- what members tell each other: a version, and then a message ---- */

static struct bytes encode(struct admin *a, const struct codec_struct *d, int16_t version,
                           const void *message)
{
    struct ioqueue q;

    ioqueue_init(&q);
    CHECK(codec_encode(d, version, message, &q) == ERR_NONE);

    uint8_t *bytes = admin_alloc(a, q.bytes_total + 2, 1), *at = bytes + 2;

    store_be16(bytes, (uint16_t)version);
    for (size_t i = 0; i < q.count; i++) {
        const struct ioslice *s = ioqueue_at(&q, i);

        at = mempcpy(at, s->buf->ptr + s->offset, s->len);
    }
    ioqueue_deinit(&q);
    return (struct bytes){bytes, (int32_t)(at - bytes)};
}

/* Later versions only append fields, so each can be read as an earlier one. What cannot be read is
 * taken as empty. */
static void decode(struct admin *a, const struct codec_struct *d, struct bytes from, void *message)
{
    size_t used;

    for (int version = from.len < 2 ? -1 : MIN((int)load_be16(from.ptr), MESSAGE_VERSION_MAX);
         version >= 0; version--)
        if (codec_decode(d, (int16_t)version, from.ptr + 2, (size_t)from.len - 2, a->arena, message,
                         &used) == ERR_NONE)
            return;
    codec_init(d, message);
}

void member_read_assignment(struct admin *a, struct bytes assignment, struct partition_list *out)
{
    struct consumer_protocol_assignment decoded;

    decode(a, &consumer_protocol_assignment_desc, assignment, &decoded);
    for (int32_t t = 0; t < decoded.assigned_partitions.n; t++)
        for (int32_t p = 0; p < decoded.assigned_partitions.v[t].partitions.n; p++)
            (void)partitions_add(a, out, decoded.assigned_partitions.v[t].topic,
                                 decoded.assigned_partitions.v[t].partitions.v[p]);
    partitions_sort(out);
}

/* ---- the leader's assignment ---- */

static bool list_partitions(struct admin *a, struct str_array topics, struct partition_list *out)
{
    const struct metadata_response *m = admin_metadata(a, topics.v, topics.n);

    for (int32_t t = 0; m != NULL && t < m->topics.n; t++)
        for (int32_t p = 0; p < m->topics.v[t].partitions.n; p++)
            (void)partitions_add(a, out, m->topics.v[t].name, p);
    partitions_sort(out);
    return m != NULL;
}

enum member_state member_check_topics(struct admin *a, const struct member *m)
{
    struct partition_list now = {0};

    if (m->led_topics.n > 0 && !list_partitions(a, m->led_topics, &now))
        return MEMBER_FAILED;
    return now.n > m->led_partition_count ? MEMBER_MUST_JOIN : MEMBER_STABLE;
}

static bool assign(struct admin *a, struct member *m, struct join_group_response *joined,
                   struct sync_group_request *sync)
{
    int32_t count = joined->members.n;
    struct strategy_member *members = admin_alloc(a, (size_t)count, sizeof *members);
    struct partition_list named = {0}, all = {0};

    for (int32_t i = 0; i < count; i++) {
        struct consumer_protocol_subscription *s = &members[i].subscription;

        members[i].id = joined->members.v[i].member_id;
        members[i].instance_id = joined->members.v[i].group_instance_id;
        decode(a, &consumer_protocol_subscription_desc, joined->members.v[i].metadata, s);
        for (int32_t t = 0; t < s->topics.n; t++)
            (void)partitions_add(a, &named, s->topics.v[t], 0);
    }
    partitions_sort(&named);
    m->led_topics = subscription_topics(a, &named);
    if (!list_partitions(a, m->led_topics, &all))
        return false;
    m->led_partition_count = all.n;
    strategy_assign(a, m->strategy, &all, members, count);
    (void)ADMIN_ARRAY(a, sync->assignments, count,
                      sync_group_request_sync_group_request_assignment);
    for (int32_t i = 0; i < count; i++) {
        sync->assignments.v[i].member_id = joined->members.v[i].member_id;
        sync->assignments.v[i].assignment =
            encode(a, &consumer_protocol_assignment_desc, 0, &members[i].assignment);
    }
    return true;
}

/* ---- requests ---- */

static enum member_state state_after(struct admin *a, struct member *m, int error_code)
{
    if (error_code == ERR_NONE)
        return MEMBER_STABLE;
    if (error_code == ERR_UNKNOWN_MEMBER_ID)
        m->id[0] = '\0';
    if (error_code == ERR_CLOSED)
        return MEMBER_FAILED;
    admin_refused(
        a, (int16_t)error_code,
        error_code == ERR_INCONSISTENT_GROUP_PROTOCOL
            ? STR_LIT("its members are not consumers, or share none of the assignors "
                      "range, roundrobin, sticky and cooperative-sticky; use another group")
            : STR_NULL,
        "consume in group %.*s", STR_ARG(m->group));
    return error_code == ERR_UNKNOWN_MEMBER_ID || error_code == ERR_ILLEGAL_GENERATION ||
                   error_code == ERR_REBALANCE_IN_PROGRESS || error_code == ERR_MEMBER_ID_REQUIRED
               ? MEMBER_MUST_JOIN
               : MEMBER_FAILED;
}

static void *ask_patiently(struct admin *a, const struct member *m, int16_t api_key,
                           const void *request)
{
    int64_t usual_ms = a->response_ms;

    a->response_ms = JOIN_RESPONSE_MS;

    void *response = admin_ask(a, TO_GROUP(m->group), api_key, request);

    a->response_ms = usual_ms;
    return response;
}

static enum member_state join_once(struct admin *a, struct member *m, struct str_array topics,
                                   struct bytes *assignment)
{
    const struct consumer_protocol_subscription subscription = {
        .topics = topics, .user_data = BYTES_NULL, .generation_id = -1, .rack_id = STR_NULL};
    /* Version 0 has no list of owned partitions. Without that list, librdkafka 2.0 crashes as the
     * leader of a cooperative group. */
    struct bytes encoded = encode(a, &consumer_protocol_subscription_desc, 1, &subscription);
    struct join_group_request_join_group_request_protocol offers[STRATEGY_COUNT];

    for (int i = 0; i < STRATEGY_COUNT; i++)
        offers[i] = (struct join_group_request_join_group_request_protocol){
            .name = strategy_name((enum strategy)i), .metadata = encoded};

    const struct join_group_request join = {.group_id = m->group,
                                            .session_timeout_ms = SESSION_MS,
                                            .rebalance_timeout_ms = REBALANCE_MS,
                                            .member_id = str_from(m->id),
                                            .group_instance_id = STR_NULL,
                                            .protocol_type = STR_LIT("consumer"),
                                            .protocols = {offers, STRATEGY_COUNT},
                                            .reason = STR_NULL};
    struct join_group_response *joined = ask_patiently(a, m, API_JOIN_GROUP, &join);

    if (joined == NULL)
        return MEMBER_FAILED;
    if (joined->error_code == 0 || joined->error_code == ERR_MEMBER_ID_REQUIRED)
        (void)snprintf(m->id, sizeof m->id, "%.*s", STR_ARG(joined->member_id));
    if (joined->error_code != 0)
        return state_after(a, m, joined->error_code);
    m->generation = joined->generation_id;
    m->led_topics.n = 0;
    for (int i = 0; i < STRATEGY_COUNT; i++)
        if (str_eq(offers[i].name, joined->protocol_name))
            m->strategy = (enum strategy)i;

    struct sync_group_request sync = {.group_id = m->group,
                                      .generation_id = m->generation,
                                      .member_id = str_from(m->id),
                                      .group_instance_id = STR_NULL,
                                      .protocol_type = join.protocol_type,
                                      .protocol_name = joined->protocol_name};

    if (joined->members.n > 0 && !assign(a, m, joined, &sync))
        return MEMBER_FAILED;

    const struct sync_group_response *synced = ask_patiently(a, m, API_SYNC_GROUP, &sync);

    if (synced == NULL)
        return MEMBER_FAILED;
    *assignment = synced->assignment;
    return state_after(a, m, synced->error_code);
}

bool member_join(struct admin *a, struct member *m, struct str_array topics,
                 struct partition_list *assigned)
{
    struct admin_retry retry = {.deadline_ms = clock_now_ms() + JOIN_RESPONSE_MS};
    struct bytes assignment = BYTES_NULL;
    enum member_state state;

    do
        state = join_once(a, m, topics, &assignment);
    while (state == MEMBER_MUST_JOIN && admin_retry(&retry));
    if (state == MEMBER_STABLE)
        member_read_assignment(a, assignment, assigned);
    return state == MEMBER_STABLE;
}

enum member_state member_heartbeat(struct admin *a, struct member *m)
{
    const struct heartbeat_request q = {.group_id = m->group,
                                        .generation_id = m->generation,
                                        .member_id = str_from(m->id),
                                        .group_instance_id = STR_NULL};
    const struct heartbeat_response *r = admin_ask(a, TO_GROUP(m->group), API_HEARTBEAT, &q);

    return state_after(a, m, r != NULL ? r->error_code : ERR_CLOSED);
}

enum member_state member_commit(struct admin *a, struct member *m, const struct partition_list *l)
{
    int error_code = partitions_commit(a, m->group, m->generation, str_from(m->id), l);
    struct errmsg why = a->why;
    enum member_state state = state_after(a, m, error_code);

    a->why = why;
    return state;
}

void member_leave(struct admin *a, struct member *m)
{
    struct leave_group_request_member_identity self = {
        .member_id = str_from(m->id), .group_instance_id = STR_NULL, .reason = STR_NULL};
    const struct leave_group_request q = {.group_id = m->group, .members = {&self, 1}};
    struct errmsg why = a->why;
    int failure = a->failure;

    if (m->id[0] == '\0')
        return;
    a->timeout_ms = LEAVE_MS;
    (void)admin_ask(a, TO_GROUP(m->group), API_LEAVE_GROUP, &q);
    a->why = why;
    a->failure = failure;
}
