#include "broker/commands/topic_describe.h"

#include "broker/cli/output.h"
#include "broker/client/configs.h"
#include "broker/client/links_json.h"
#include "broker/client/partitions.h"
#include "broker/commands/tier.h"
#include "broker/text/rows.h"

/* A stale view cannot tell that no partition is in trouble. */
static json_t *json_of_troubled(const struct admin *a, int32_t count)
{
    return json_of_count(a->is_stale && count == 0 ? -1 : count);
}

static json_t *add_summary(const struct admin *a, json_t *rows,
                           const struct metadata_response_metadata_response_topic *t)
{
    int32_t under_replicated = 0, offline = 0, replicas = t->partitions.n > 0 ? INT32_MAX : 0;
    char id[UUID_TEXT_SIZE];

    for (int32_t p = 0; p < t->partitions.n; p++) {
        const struct metadata_response_metadata_response_partition *x = &t->partitions.v[p];

        under_replicated += x->isr_nodes.n < x->replica_nodes.n;
        offline += x->leader_id < 0;
        replicas = MIN(replicas, x->replica_nodes.n); /* a reassignment adds some for a while */
    }
    uuid_format(&t->topic_id, id);
    return rows_add(rows, "{so ss sb si si so so}", "topic", json_of_text(t->name), "id", id,
                    "internal", t->is_internal, "partition_count", t->partitions.n,
                    "replication_factor", replicas, "under_replicated",
                    json_of_troubled(a, under_replicated), "offline", json_of_troubled(a, offline));
}

static void drop_internal(struct metadata_response *m)
{
    int32_t kept = 0;

    for (int32_t i = 0; i < m->topics.n; i++)
        if (!m->topics.v[i].is_internal)
            m->topics.v[kept++] = m->topics.v[i];
    m->topics.n = kept;
}

/* Gives each read-only mirror "link" and "mirror_state". Returns whether there is one. */
static bool mark_mirrors(struct admin *a, json_t *topics)
{
    const struct peer_link_result mirrors = links_ask_mirrors(a);
    json_t *marks = links_json_marks(&mirrors);
    bool has_mirror = false;

    for (size_t i = 0; i < json_array_size(topics); i++) {
        json_t *topic = json_array_get(topics, i);
        const json_t *mark = json_object_get(marks, row_text(topic, "topic").ptr);

        if (mark == NULL)
            continue;
        json_object_set(topic, "link", json_object_get(mark, "link"));
        json_object_set(topic, "mirror_state", json_object_get(mark, "state"));
        has_mirror = true;
    }
    json_decref(marks);
    return has_mirror;
}

void topic_name_stopped_mirrors(struct cli *cli, json_t *topics)
{
    if (!mark_mirrors(cli->admin, topics))
        return;
    for (size_t i = 0; i < json_array_size(topics); i++) {
        const json_t *topic = json_array_get(topics, i);

        if (str_eq_lit(row_text(topic, "mirror_state"), "stopped"))
            cli_say(cli,
                    "Topic %.*s is a stopped mirror of link %.*s, and may be the only copy of its "
                    "records. `fluxmq link failover` keeps them.",
                    STR_ARG(row_text(topic, "topic")), STR_ARG(row_text(topic, "link")));
    }
}

int topic_run_list(struct cli *cli)
{
    struct metadata_response *m = admin_metadata(cli->admin, NULL, -1);

    if (m == NULL)
        return cli->admin->failure;
    if (!cli_has(cli, "--internal"))
        drop_internal(m);
    cli->result = json_array();
    for (int32_t i = 0; i < m->topics.n; i++) {
        (void)add_summary(cli->admin, cli->result, &m->topics.v[i]);
        if (cli_has(cli, "--names"))
            cli_say(cli, "%.*s", STR_ARG(m->topics.v[i].name));
    }
    if (cli_has(cli, "--names") && !cli->json)
        return EXIT_OK;
    cli_print_table(cli, cli->result,
                    admin_printf(cli->admin,
                                 "topic PARTITIONS=partition_count REPLICAS=replication_factor "
                                 "under_replicated offline%s",
                                 mark_mirrors(cli->admin, cli->result) ? " link mirror_state" : "")
                        .ptr);
    return EXIT_OK;
}

/* Sets the sizes of the partitions that this broker leads. */
static void ask_sizes(struct admin *a, const struct partition_list *l, int32_t broker,
                      int64_t *sizes)
{
    struct describe_log_dirs_request_describable_log_dir_topic *t = NULL;
    struct describe_log_dirs_request q = {.topics.v =
                                              admin_alloc(a, (size_t)l->n, sizeof *q.topics.v)};
    int32_t *next = admin_alloc(a, (size_t)l->n, sizeof *next);

    for (int32_t i = 0; i < l->n; i++) {
        if (l->v[i].leader != broker)
            continue;
        if (t == NULL || !str_eq(t->topic, l->v[i].topic)) {
            t = &q.topics.v[q.topics.n++];
            t->topic = l->v[i].topic;
            t->partitions.v = next;
        }
        *next++ = l->v[i].index;
        t->partitions.n++;
    }

    const struct describe_log_dirs_response *r =
        t != NULL ? admin_ask(a, TO_NODE(broker), API_DESCRIBE_LOG_DIRS, &q) : NULL;

    if (t != NULL && r == NULL)
        admin_warn_unknown(a, broker, "sizes");
    for (int32_t d = 0; r != NULL && d < r->results.n; d++) {
        for (int32_t i = 0; i < r->results.v[d].topics.n; i++) {
            const struct describe_log_dirs_response_describe_log_dirs_topic *found =
                &r->results.v[d].topics.v[i];

            for (int32_t p = 0; p < found->partitions.n; p++) {
                int32_t at =
                    partitions_find(l, found->name, found->partitions.v[p].partition_index);

                if (at >= 0 && l->v[at].leader == broker && !found->partitions.v[p].is_future_key)
                    sizes[at] = found->partitions.v[p].partition_size;
            }
        }
    }
}

/* A sum is unknown, or -1, if one of its parts is. */
static int64_t add_known(int64_t sum, int64_t part)
{
    return sum < 0 || part < 0 || __builtin_add_overflow(sum, part, &sum) ? -1 : sum;
}

json_t *topic_details(struct admin *a, const struct metadata_response *m)
{
    struct partition_list l = {0};

    for (int32_t t = 0; t < m->topics.n; t++)
        for (int32_t p = 0; p < m->topics.v[t].partitions.n; p++)
            (void)partitions_add(a, &l, m->topics.v[t].name,
                                 m->topics.v[t].partitions.v[p].partition_index);
    partitions_sort(&l);

    const int64_t *starts = partitions_list_offsets(a, &l, TIMESTAMP_EARLIEST, 0);
    const int64_t *ends =
        starts != NULL ? partitions_list_offsets(a, &l, TIMESTAMP_LATEST, 0) : NULL;
    int64_t *sizes = admin_alloc(a, (size_t)l.n, sizeof *sizes);

    if (ends == NULL)
        return NULL;
    for (int32_t i = 0; i < l.n; i++) {
        sizes[i] = -1;
        if (ends[i] < 0) /* do not wait for this leader again */
            l.v[i].leader = -1;
    }
    for (int32_t b = 0; b < m->brokers.n; b++)
        ask_sizes(a, &l, m->brokers.v[b].node_id, sizes);

    json_t *topics = json_array();

    for (int32_t i = 0; i < m->topics.n; i++) {
        const struct metadata_response_metadata_response_topic *t = &m->topics.v[i];
        json_t *topic = add_summary(a, topics, t), *partitions = json_array();
        int64_t records = 0, size = 0;

        for (int32_t p = 0; p < t->partitions.n; p++) {
            const struct metadata_response_metadata_response_partition *x = &t->partitions.v[p];
            int32_t at = partitions_find(&l, t->name, x->partition_index);

            rows_add(partitions, "{si so si so so so so so so}", "partition", x->partition_index,
                     "leader", json_of_count(x->leader_id), "leader_epoch", x->leader_epoch,
                     "replicas", json_of_ids(x->replica_nodes), "isr", json_of_ids(x->isr_nodes),
                     "offline_replicas", json_of_ids(x->offline_replicas), "start_offset",
                     json_of_count(starts[at]), "end_offset", json_of_count(ends[at]), "size_bytes",
                     json_of_count(sizes[at]));
            records =
                add_known(records, MIN(starts[at], ends[at]) < 0 ? -1 : ends[at] - starts[at]);
            size = add_known(size, sizes[at]);
        }
        json_object_set_new(topic, "offsets", json_of_count(records));
        json_object_set_new(topic, "size_bytes", json_of_count(size));
        json_object_set_new(topic, "partitions", partitions);
    }
    return topics;
}

/* Gives each topic "configs": its own keys, or null if the principal may not read them. */
static void add_configs(struct admin *a, const struct metadata_response *m, json_t *topics)
{
    struct describe_configs_request q = {0};
    json_t *by_name = json_object();

    (void)ADMIN_ARRAY(a, q.resources, m->topics.n,
                      describe_configs_request_describe_configs_resource);
    for (int32_t i = 0; i < m->topics.n; i++) {
        q.resources.v[i].resource_type = CONFIGS_TOPIC;
        q.resources.v[i].resource_name = m->topics.v[i].name;
        q.resources.v[i].configuration_keys.n = -1;
    }

    const struct describe_configs_response *r = admin_ask(a, TO_ANY_NODE, API_DESCRIBE_CONFIGS, &q);

    for (int32_t i = 0; r != NULL && i < r->results.n; i++) {
        struct str name = r->results.v[i].resource_name;

        if (r->results.v[i].error_code != 0)
            continue;

        json_t *rows = configs_rows(&r->results.v[i]), *own = json_object();

        for (size_t k = 0; k < json_array_size(rows); k++) {
            const json_t *row = json_array_get(rows, k);

            if (json_is_true(json_object_get(row, "overridden")))
                json_object_set(own, row_text(row, "key").ptr, json_object_get(row, "value"));
        }
        json_object_setn_new(by_name, name.ptr, (size_t)name.len, own);
        json_decref(rows);
    }
    for (size_t i = 0; i < json_array_size(topics); i++) {
        json_t *topic = json_array_get(topics, i);
        json_t *own = json_object_get(by_name, row_text(topic, "topic").ptr);

        json_object_set(topic, "configs", own != NULL ? own : json_null());
    }
    json_decref(by_name);
}

/* Without a quorum, a dead node stays a leader and a member of the ISR. */
static bool is_lost(const struct admin *a, const json_t *node)
{
    return json_is_null(node) ||
           (a->is_stale && admin_cannot_reach(a, (int32_t)json_integer_value(node)));
}

static size_t count_in_sync(const struct admin *a, const json_t *isr)
{
    size_t count = 0;

    for (size_t i = 0; i < json_array_size(isr); i++)
        count += !is_lost(a, json_array_get(isr, i));
    return count;
}

/* Applies --under-replicated-partitions and --unavailable-partitions. */
static void keep_troubled(const struct cli *cli, json_t *topics)
{
    bool under = cli_has(cli, "--under-replicated-partitions");
    bool unavailable = cli_has(cli, "--unavailable-partitions");

    for (size_t t = json_array_size(topics); (under || unavailable) && t-- > 0;) {
        json_t *partitions = json_object_get(json_array_get(topics, t), "partitions");

        for (size_t p = json_array_size(partitions); p-- > 0;) {
            const json_t *x = json_array_get(partitions, p);
            bool lacks_replicas = count_in_sync(cli->admin, json_object_get(x, "isr")) <
                                  json_array_size(json_object_get(x, "replicas"));

            if (!(under && lacks_replicas) &&
                !(unavailable && is_lost(cli->admin, json_object_get(x, "leader"))))
                json_array_remove(partitions, p);
        }
        if (json_array_size(partitions) == 0)
            json_array_remove(topics, t);
    }
}

#define TOPIC_FIELDS                                                                               \
    "topic id PARTITIONS=partition_count REPLICAS=replication_factor SIZE=size_bytes"
#define PARTITION_COLUMNS "partition leader replicas isr start_offset end_offset SIZE=size_bytes"

static void print_topic(struct cli *cli, json_t *topic)
{
    json_t *configs = json_object_get(topic, "configs");
    bool is_tiered = json_object_get(topic, "tiered_size_bytes") != NULL;

    cli_print_fields(cli, topic,
                     is_tiered ? TOPIC_FIELDS " TIERED=tiered_size_bytes" : TOPIC_FIELDS);
    if (json_object_get(topic, "link") != NULL)
        cli_say(cli, "MIRROR      of link %.*s, read-only, %.*s", STR_ARG(row_text(topic, "link")),
                STR_ARG(row_text(topic, "mirror_state")));
    for (void *at = json_object_iter(configs); at != NULL;
         at = json_object_iter_next(configs, at)) {
        const char *value = json_string_value(json_object_iter_value(at));

        cli_say(cli, "CONFIG      %s=%s", json_object_iter_key(at), value != NULL ? value : "");
    }
    cli_say(cli, "%s", "");
    cli_print_table(cli, json_object_get(topic, "partitions"),
                    is_tiered ? PARTITION_COLUMNS
                        " TIERED-END=tiered_end_offset TIERED=tiered_size_bytes"
                              : PARTITION_COLUMNS);
}

int topic_run_describe(struct cli *cli)
{
    int count = cli->options.operand_count;
    struct metadata_response *m = admin_metadata(cli->admin, NULL, count == 0 ? -1 : 0);

    if (m == NULL)
        return cli->admin->failure;
    drop_internal(m);
    if (count > 0)
        (void)ADMIN_ARRAY(cli->admin, m->topics, count, metadata_response_metadata_response_topic);
    for (int i = 0; i < count; i++) {
        const struct metadata_response_metadata_response_topic *t =
            admin_topic(cli->admin, cli_operand(cli, i));

        if (t == NULL)
            return cli->admin->failure;
        m->topics.v[i] = *t;
    }
    cli->result = topic_details(cli->admin, m);
    if (cli->result == NULL)
        return cli->admin->failure;
    add_configs(cli->admin, m, cli->result);
    (void)mark_mirrors(cli->admin, cli->result);
    tier_mark_topics(cli->admin, cli->result);
    keep_troubled(cli, cli->result);
    for (size_t i = 0; i < json_array_size(cli->result); i++) {
        if (i > 0)
            cli_say(cli, "%s", "");
        print_topic(cli, json_array_get(cli->result, i));
    }
    return EXIT_OK;
}
