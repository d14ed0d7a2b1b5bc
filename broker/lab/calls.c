#include "broker/lab/calls.h"

#include "broker/client/configs.h"
#include "broker/client/fetched.h"
#include "broker/client/groups.h"
#include "broker/text/words.h"

#define FETCH_BYTES (1 << 20)

bool calls_create_topic(struct admin *a, struct str name, int32_t partitions, int32_t nodes)
{
    struct create_topics_request q;
    struct admin_retry retry = admin_retry_begin(a);

    codec_init(&create_topics_request_desc, &q);
    ADMIN_ARRAY(a, q.topics, 1, create_topics_request_creatable_topic)->name = name;
    q.topics.v->num_partitions = partitions;
    q.topics.v->replication_factor = (int16_t)MIN(nodes, 3);
    do {
        if (admin_call(a, TO_CONTROLLER, API_CREATE_TOPICS, &q, "create topic %.*s",
                       STR_ARG(name)) != NULL)
            return true;
    } while ((a->error_code == 0 || a->error_code == ERR_REQUEST_TIMED_OUT ||
              a->error_code == ERR_INVALID_REPLICATION_FACTOR) &&
             admin_retry(&retry));
    return a->error_code == ERR_TOPIC_ALREADY_EXISTS;
}

bool calls_is_whole(struct admin *a, int32_t nodes)
{
    const struct metadata_response *first = admin_metadata(a, NULL, -1);
    struct metadata_request q;

    codec_init(&metadata_request_desc, &q);
    q.topics.n = -1;
    if (first == NULL || first->brokers.n != nodes)
        return false;
    for (int32_t id = 1; id <= nodes; id++) {
        const struct metadata_response *m = admin_ask(a, TO_NODE(id), API_METADATA, &q);

        if (m == NULL || m->brokers.n != nodes || m->topics.n != first->topics.n)
            return false;
        for (int32_t t = 0; t < m->topics.n; t++) {
            for (int32_t i = 0; i < m->topics.v[t].partitions.n; i++) {
                const struct metadata_response_metadata_response_partition *p =
                    &m->topics.v[t].partitions.v[i];

                if (p->leader_id < 0 || p->isr_nodes.n < p->replica_nodes.n)
                    return false;
            }
        }
    }
    return true;
}

bool calls_acks_one_waits(struct admin *a)
{
    const struct metadata_response *m = admin_metadata(a, NULL, -1);
    struct str key = STR_LIT("acks.one.waits.for.isr");
    struct describe_configs_request q = {.include_synonyms = false};

    if (m == NULL)
        return false;
    (void)ADMIN_ARRAY(a, q.resources, m->topics.n,
                      describe_configs_request_describe_configs_resource);
    for (int32_t t = 0; t < m->topics.n; t++)
        q.resources.v[t] = (struct describe_configs_request_describe_configs_resource){
            .resource_type = CONFIGS_TOPIC,
            .resource_name = m->topics.v[t].name,
            .configuration_keys = {&key, 1}};

    const struct describe_configs_response *r = admin_ask(a, TO_ANY_NODE, API_DESCRIBE_CONFIGS, &q);

    for (int32_t t = 0; r != NULL && t < r->results.n; t++)
        if (r->results.v[t].configs.n == 1 && !str_eq_lit(r->results.v[t].configs.v->value, "true"))
            return false;
    return r != NULL;
}

int32_t calls_coordinator(struct admin *a, const char *key, bool is_group)
{
    struct find_coordinator_request q;

    codec_init(&find_coordinator_request_desc, &q);
    q.key = str_from(key);
    q.key_type = is_group ? 0 : 1;

    const struct find_coordinator_response *r =
        admin_call(a, TO_ANY_NODE, API_FIND_COORDINATOR, &q, "find the coordinator of %s", key);

    return r != NULL ? r->node_id : -1;
}

/* Makes the next in-sync replica the preferred one. Returns false if there is none. */
static bool prefer_next(struct metadata_response_metadata_response_partition *p)
{
    int32_t *replicas = p->replica_nodes.v, count = p->replica_nodes.n;

    for (int32_t turn = 0; turn < count; turn++) {
        int32_t first = replicas[0];

        memmove(replicas, replicas + 1, (size_t)(count - 1) * sizeof *replicas);
        replicas[count - 1] = first;
        for (int32_t i = 0; i < p->isr_nodes.n; i++)
            if (p->isr_nodes.v[i] == replicas[0] && replicas[0] != p->leader_id)
                return true;
    }
    return false;
}

static int32_t move_topic(struct admin *a, struct metadata_response_metadata_response_topic *t,
                          int32_t node)
{
    struct alter_partition_reassignments_request order;
    struct elect_leaders_request election;
    int32_t *indexes = admin_alloc(a, (size_t)t->partitions.n + 1, sizeof *indexes);
    int32_t count = 0, moved = 0;

    codec_init(&alter_partition_reassignments_request_desc, &order);
    ADMIN_ARRAY(a, order.topics, 1, alter_partition_reassignments_request_reassignable_topic)
        ->name = t->name;

    struct alter_partition_reassignments_request_reassignable_partition *orders =
        ADMIN_ARRAY(a, order.topics.v->partitions, t->partitions.n,
                    alter_partition_reassignments_request_reassignable_partition);

    for (int32_t i = 0; i < t->partitions.n; i++) {
        struct metadata_response_metadata_response_partition *p = &t->partitions.v[i];

        if ((node != 0 && p->leader_id != node) || !prefer_next(p))
            continue;
        orders[count].partition_index = indexes[count] = p->partition_index;
        orders[count++].replicas = p->replica_nodes;
    }
    order.topics.v->partitions.n = count;
    if (count == 0 ||
        admin_ask(a, TO_CONTROLLER, API_ALTER_PARTITION_REASSIGNMENTS, &order) == NULL)
        return 0;
    codec_init(&elect_leaders_request_desc, &election);
    ADMIN_ARRAY(a, election.topic_partitions, 1, elect_leaders_request_topic_partitions)->topic =
        t->name;
    election.topic_partitions.v->partitions = (struct int32_array){indexes, count};

    const struct elect_leaders_response *r =
        admin_ask(a, TO_CONTROLLER, API_ELECT_LEADERS, &election);

    for (int32_t i = 0; r != NULL && i < r->replica_election_results.n; i++)
        for (int32_t p = 0; p < r->replica_election_results.v[i].partition_result.n; p++)
            moved += r->replica_election_results.v[i].partition_result.v[p].error_code == 0;
    return moved;
}

int32_t calls_move_leaders(struct admin *a, const char *topic, int32_t node)
{
    struct str name = str_from(topic);
    struct metadata_response *m = admin_metadata(a, &name, name.len > 0 ? 1 : -1);
    int32_t moved = 0;

    for (int32_t t = 0; m != NULL && t < m->topics.n; t++)
        if (!m->topics.v[t].is_internal)
            moved += move_topic(a, &m->topics.v[t], node);
    return moved;
}

static bool remove_member(struct admin *a, const struct group_view *g, const struct group_member *m)
{
    struct leave_group_request leave;
    struct share_group_heartbeat_request share;
    struct streams_group_heartbeat_request streams;
    int16_t key = API_LEAVE_GROUP;
    const void *request = &leave;

    codec_init(&leave_group_request_desc, &leave);
    codec_init(&share_group_heartbeat_request_desc, &share);
    codec_init(&streams_group_heartbeat_request_desc, &streams);
    leave.group_id = share.group_id = streams.group_id = g->id;
    share.member_id = streams.member_id = m->id;
    share.member_epoch = streams.member_epoch = -1;
    ADMIN_ARRAY(a, leave.members, 1, leave_group_request_member_identity)->member_id = m->id;
    if (m->instance_id.len > 0)
        leave.members.v->group_instance_id = m->instance_id;
    if (g->is_share) {
        key = API_SHARE_GROUP_HEARTBEAT;
        request = &share;
    } else if (g->streams != NULL) {
        key = API_STREAMS_GROUP_HEARTBEAT;
        request = &streams;
    }
    return admin_call(a, TO_GROUP(g->id), key, request, "remove a member") != NULL;
}

int32_t calls_remove_members(struct admin *a, const char *group, const char *client_id,
                             const struct traffic_names *spared)
{
    struct group_view g = {0};
    int32_t removed = 0;

    if (!groups_describe(a, str_from(group), &g))
        return 0;
    for (int32_t i = 0; i < g.member_count; i++)
        if ((client_id[0] == '\0' || str_eq_lit(g.members[i].client_id, client_id)) &&
            (spared == NULL || !traffic_is_in_use(spared, g.members[i].id)))
            removed += remove_member(a, &g, &g.members[i]);
    return removed;
}

bool calls_fence(struct admin *a, const char *transactional_id)
{
    struct admin_retry retry = admin_retry_begin(a);
    struct init_producer_id_request q;

    codec_init(&init_producer_id_request_desc, &q);
    q.transactional_id = str_from(transactional_id);
    q.transaction_timeout_ms = 1000;
    do {
        if (admin_call(a, TO_TRANSACTION(q.transactional_id), API_INIT_PRODUCER_ID, &q, "fence %s",
                       transactional_id) != NULL)
            return true;
    } while (a->error_code == ERR_CONCURRENT_TRANSACTIONS && admin_retry(&retry));
    return false;
}

void calls_abort(struct admin *a, const char *transactional_id)
{
    struct str id = str_from(transactional_id);
    const struct describe_transactions_request q = {.transactional_ids = {&id, 1}};
    const struct describe_transactions_response *r =
        admin_call(a, TO_TRANSACTION(id), API_DESCRIBE_TRANSACTIONS, &q, "describe a transaction");

    if (r == NULL || r->transaction_states.n != 1 ||
        str_eq_lit(r->transaction_states.v->transaction_state, "Ongoing"))
        calls_fence(a, transactional_id);
}

static bool stop_at_record(void *before_ms, const struct record *r)
{
    return r->timestamp >= *(const int64_t *)before_ms;
}

/* A consumer need not commit past markers and aborted records. */
static bool has_record(struct admin *a, const struct listed_partition *p, int64_t from, int64_t end,
                       int64_t before_ms)
{
    struct fetch_request q;

    codec_init(&fetch_request_desc, &q);
    q.isolation_level = 1;
    ADMIN_ARRAY(a, q.topics, 1, fetch_request_fetch_topic)->topic = p->topic;

    struct fetch_request_fetch_partition *asked =
        ADMIN_ARRAY(a, q.topics.v->partitions, 1, fetch_request_fetch_partition);

    q.topics.v->topic_id = p->topic_id;
    asked->partition = p->index;
    asked->partition_max_bytes = FETCH_BYTES;
    while (from < end) {
        asked->fetch_offset = from;

        struct fetch_response *r =
            admin_call(a, TO_LEADER(p->topic, p->index), API_FETCH, &q, "read the input");

        if (r == NULL || r->responses.n != 1 || r->responses.v->partitions.n != 1 ||
            fetched_walk(r->responses.v->partitions.v, &from, end, stop_at_record, &before_ms) !=
                0 ||
            from == asked->fetch_offset)
            return true;
    }
    return false;
}

static bool is_behind(struct admin *a, struct partition_list *all,
                      const struct partition_list *committed, int64_t before_ms)
{
    if (all->n == 0)
        return false;
    partitions_sort(all);

    const int64_t *ends = partitions_list_offsets(a, all, TIMESTAMP_LATEST, OFFSETS_REQUIRED);

    for (int32_t i = 0; i < all->n; i++)
        if (ends == NULL ||
            has_record(a, &all->v[i], MAX(partitions_offset(committed, &all->v[i]), 0), ends[i],
                       before_ms))
            return true;
    return false;
}

/* Sets the element of `is_committed` for each topic of the input in which the group has an offset.
 */
static bool group_is_behind(struct admin *a, const char *group, const char *input,
                            const char *output, bool *is_committed)
{
    struct partition_list committed = {0}, all = {0};

    if (!partitions_fetch_committed(a, str_from(group), &committed))
        return true;
    for (int32_t i = 0; i < committed.n; i++) {
        struct str topic = committed.v[i].topic, rest = str_from(input), name;

        if (i > 0 && str_eq(topic, committed.v[i - 1].topic))
            continue;
        for (int32_t k = 0; words_split(&rest, ',', &name); k++)
            is_committed[k] |= str_eq(topic, name);
        if ((output == NULL || !str_eq_lit(topic, output)) &&
            !partitions_add_topic(a, &all, topic, STR_NULL))
            return true;
    }
    return is_behind(a, &all, &committed, INT64_MAX);
}

enum backlog calls_backlog(struct admin *a, const struct traffic_names *groups, const char *input,
                           const char *output)
{
    bool *is_committed = admin_alloc(a, strlen(input) + 1, sizeof *is_committed);
    struct partition_list unread = {0};
    struct str rest = str_from(input), name;

    for (int32_t i = 0; i < groups->n; i++)
        if (group_is_behind(a, groups->v[i], input, output, is_committed))
            return BACKLOG_SOME;
    if (memchr(is_committed, true, strlen(input) + 1) == NULL)
        return BACKLOG_UNCOMMITTED;
    for (int32_t k = 0; words_split(&rest, ',', &name); k++)
        if (!is_committed[k] && !partitions_add_topic(a, &unread, name, STR_NULL))
            return BACKLOG_SOME;
    return is_behind(a, &unread, &(struct partition_list){0}, INT64_MAX) ? BACKLOG_SOME
                                                                         : BACKLOG_NONE;
}

bool calls_is_behind(struct admin *a, const struct traffic_names *groups, const char *input,
                     int64_t unix_ms)
{
    for (int32_t g = 0; g < groups->n; g++) {
        struct partition_list committed = {0}, all = {0};

        if (!partitions_fetch_committed(a, str_from(groups->v[g]), &committed))
            return true;
        for (struct str rest = str_from(input), name; words_split(&rest, ',', &name);) {
            bool reads = false;

            for (int32_t i = 0; i < committed.n; i++)
                reads |= str_eq(committed.v[i].topic, name);
            if (reads && !partitions_add_topic(a, &all, name, STR_NULL))
                return true;
        }
        if (is_behind(a, &all, &committed, unix_ms))
            return true;
    }
    return false;
}
