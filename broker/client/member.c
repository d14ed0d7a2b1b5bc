#include "broker/client/member.h"

#include <stdlib.h>

#include "broker/os/clock.h"

#define SESSION_MS   30000
#define REBALANCE_MS 60000
/* A rebalance waits for the slowest member, and Kafka's clients may take 5 minutes by default. */
#define JOIN_RESPONSE_MS 310000
#define LEAVE_MS         2000

/* ---- what members tell each other: a version, and then a message ---- */

static struct bytes encode(struct admin *a, const struct codec_struct *d, const void *message)
{
    struct ioqueue q;

    ioqueue_init(&q);
    CHECK(codec_encode(d, 0, message, &q) == ERR_NONE);

    uint8_t *bytes = admin_alloc(a, q.bytes_total + 2, 1), *at = bytes + 2;

    for (size_t i = 0; i < q.count; i++) {
        const struct ioslice *s = ioqueue_at(&q, i);

        at = mempcpy(at, s->buf->ptr + s->offset, s->len);
    }
    ioqueue_deinit(&q);
    return (struct bytes){bytes, (int32_t)(at - bytes)};
}

/* Later versions only append fields, so each can be read as version 0. What cannot be read is
 * taken as empty. */
static void decode(struct admin *a, const struct codec_struct *d, struct bytes from, void *message)
{
    size_t used;

    if (from.len < 2 || codec_decode(d, 0, from.ptr + 2, (size_t)from.len - 2, a->arena, message,
                                     &used) != ERR_NONE)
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

struct candidate {
    struct consumer_protocol_subscription subscription;
    struct consumer_protocol_assignment assignment;
};

static bool subscribes(const struct candidate *c, struct str topic)
{
    for (int32_t i = 0; i < c->subscription.topics.n; i++)
        if (str_eq(c->subscription.topics.v[i], topic))
            return true;
    return false;
}

static void assign_ranges(struct admin *a, struct candidate *members, int32_t count,
                          struct str topic, int32_t partition_count)
{
    int32_t *numbers = admin_alloc(a, (size_t)partition_count, sizeof *numbers), waiting = 0;

    for (int32_t p = 0; p < partition_count; p++)
        numbers[p] = p;
    for (int32_t i = 0; i < count; i++)
        waiting += subscribes(&members[i], topic);
    for (int32_t i = 0; i < count && waiting > 0 && partition_count > 0; i++) {
        struct consumer_protocol_assignment *to = &members[i].assignment;
        int32_t share = (partition_count + waiting - 1) / waiting;

        if (!subscribes(&members[i], topic) ||
            to->assigned_partitions.n == members[i].subscription.topics.n)
            continue;
        to->assigned_partitions.v[to->assigned_partitions.n++] =
            (struct consumer_protocol_assignment_topic_partition){topic, {numbers, share}};
        numbers += share;
        partition_count -= share;
        waiting--;
    }
}

static int by_member_id(const void *left, const void *right)
{
    const struct join_group_response_join_group_response_member *x = left, *y = right;

    return str_cmp(x->member_id, y->member_id);
}

static bool assign(struct admin *a, struct join_group_response *joined,
                   struct sync_group_request *sync)
{
    int32_t count = joined->members.n;
    struct candidate *members = admin_alloc(a, (size_t)count, sizeof *members);
    const struct metadata_response *metadata = admin_metadata(a, NULL, -1);

    if (metadata == NULL)
        return false;
    qsort(joined->members.v, (size_t)count, sizeof *joined->members.v, by_member_id);
    for (int32_t i = 0; i < count; i++) {
        struct candidate *c = &members[i];

        decode(a, &consumer_protocol_subscription_desc, joined->members.v[i].metadata,
               &c->subscription);
        c->assignment.user_data = BYTES_NULL;
        c->assignment.assigned_partitions.v = admin_alloc(
            a, (size_t)c->subscription.topics.n, sizeof *c->assignment.assigned_partitions.v);
    }
    for (int32_t t = 0; t < metadata->topics.n; t++)
        assign_ranges(a, members, count, metadata->topics.v[t].name,
                      metadata->topics.v[t].partitions.n);
    (void)ADMIN_ARRAY(a, sync->assignments, count,
                      sync_group_request_sync_group_request_assignment);
    for (int32_t i = 0; i < count; i++) {
        sync->assignments.v[i].member_id = joined->members.v[i].member_id;
        sync->assignments.v[i].assignment =
            encode(a, &consumer_protocol_assignment_desc, &members[i].assignment);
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
    admin_refused(a, (int16_t)error_code,
                  error_code == ERR_INCONSISTENT_GROUP_PROTOCOL
                      ? STR_LIT("its members do not offer the range assignor; use another group")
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

static enum member_state join_once(struct admin *a, struct member *m, struct bytes *assignment)
{
    const struct consumer_protocol_subscription subscription = {
        .topics = m->topics, .user_data = BYTES_NULL, .generation_id = -1, .rack_id = STR_NULL};
    struct join_group_request_join_group_request_protocol range = {
        .name = STR_LIT("range"),
        .metadata = encode(a, &consumer_protocol_subscription_desc, &subscription)};
    const struct join_group_request join = {.group_id = m->group,
                                            .session_timeout_ms = SESSION_MS,
                                            .rebalance_timeout_ms = REBALANCE_MS,
                                            .member_id = str_from(m->id),
                                            .group_instance_id = STR_NULL,
                                            .protocol_type = STR_LIT("consumer"),
                                            .protocols = {&range, 1},
                                            .reason = STR_NULL};
    struct join_group_response *joined = ask_patiently(a, m, API_JOIN_GROUP, &join);

    if (joined == NULL)
        return MEMBER_FAILED;
    if (joined->error_code == 0 || joined->error_code == ERR_MEMBER_ID_REQUIRED)
        (void)snprintf(m->id, sizeof m->id, "%.*s", STR_ARG(joined->member_id));
    if (joined->error_code != 0)
        return state_after(a, m, joined->error_code);
    m->generation = joined->generation_id;

    struct sync_group_request sync = {.group_id = m->group,
                                      .generation_id = m->generation,
                                      .member_id = str_from(m->id),
                                      .group_instance_id = STR_NULL,
                                      .protocol_type = join.protocol_type,
                                      .protocol_name = range.name};

    if (joined->members.n > 0 && !assign(a, joined, &sync))
        return MEMBER_FAILED;

    const struct sync_group_response *synced = ask_patiently(a, m, API_SYNC_GROUP, &sync);

    if (synced == NULL)
        return MEMBER_FAILED;
    *assignment = synced->assignment;
    return state_after(a, m, synced->error_code);
}

bool member_join(struct admin *a, struct member *m, struct partition_list *assigned)
{
    struct admin_retry retry = {.deadline_ms = clock_now_ms() + JOIN_RESPONSE_MS};
    struct bytes assignment = BYTES_NULL;
    enum member_state state;

    do
        state = join_once(a, m, &assignment);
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
