/* broker/commands/topic.c -- `fluxmq topic`: creates, alters and deletes topics. */
#include "broker/commands/commands.h"
#include "broker/cli/output.h"
#include "broker/cli/terminal.h"
#include "broker/client/configs.h"
#include "broker/commands/topic_describe.h"

#define VISIBLE_MS 5000

/* Kafka responds before its brokers know of a change. This waits until the node that was asked
 * shows the topic with that many partitions, so that the next command finds what it expects. */
static void await_partitions(struct admin *a, struct str topic, int32_t at_least, int32_t at_most)
{
    struct admin_retry retry = {.deadline_ms = admin_now_ms() + VISIBLE_MS};
    const struct metadata_response *m;

    do
        m = admin_metadata(a, &topic, 1);
    while (m != NULL && m->topics.n == 1 &&
           m->topics.v[0].error_code != ERR_TOPIC_AUTHORIZATION_FAILED &&
           (m->topics.v[0].partitions.n < at_least || m->topics.v[0].partitions.n > at_most) &&
           admin_retry(&retry));
}

/* ---- create ---- */

static bool read_assignment(struct admin *a, struct create_topics_request_creatable_topic *t)
{
    struct str all = str_from(admin_flag(a, "--replica-assignment")), rest = all, replicas, id;

    t->assignments.v = admin_alloc(a, (size_t)MAX(all.len, 0) + 1, sizeof *t->assignments.v);
    while (admin_split(&rest, ',', &replicas)) {
        struct create_topics_request_creatable_replica_assignment *p =
            &t->assignments.v[t->assignments.n];

        p->partition_index = t->assignments.n++;
        p->broker_ids.v = admin_alloc(a, (size_t)replicas.len + 1, sizeof(int32_t));
        while (admin_split(&replicas, ':', &id)) {
            if (!parse_int32(id, &p->broker_ids.v[p->broker_ids.n++])) {
                admin_fail(a, EXIT_USAGE,
                           "--replica-assignment: found \"%.100s\", expected broker ids as in "
                           "1:2,2:3 for two partitions with two replicas each",
                           all.ptr);
                return false;
            }
        }
    }
    return true;
}

static bool read_settings(struct admin *a, struct configs_change *c)
{
    const char *text;

    for (int at = 0; (text = admin_options_next(&a->options, "--config", &at)) != NULL;)
        if (!configs_add_settings(a, c, text))
            return false;
    return true;
}

static bool read_new_topic(struct admin *a, struct create_topics_request_creatable_topic *t)
{
    struct configs_change c = {0};

    if (!read_settings(a, &c))
        return false;
    *t = (struct create_topics_request_creatable_topic){
        .num_partitions = (int32_t)admin_number(a, "--partitions", -1),
        .replication_factor = (int16_t)admin_number(a, "--replication-factor", -1)};
    (void)ADMIN_ARRAY(a, t->configs, c.n, create_topics_request_creatable_topic_config);
    for (int32_t i = 0; i < c.n; i++) {
        t->configs.v[i].name = c.v[i].name;
        t->configs.v[i].value = c.v[i].value;
    }
    return admin_at_most_one(a, "--replica-assignment --partitions") &&
           admin_at_most_one(a, "--replica-assignment --replication-factor") &&
           read_assignment(a, t);
}

static bool create_one(struct admin *a, struct create_topics_request_creatable_topic *t)
{
    struct create_topics_request q = {.topics = {t, 1},
                                      .timeout_ms = (int32_t)a->timeout_ms,
                                      .validate_only = admin_has(a, "--dry-run")};
    const struct create_topics_response *r = admin_ask(a, TO_CONTROLLER, API_CREATE_TOPICS, &q);
    struct str message;

    if (r == NULL)
        return false;

    int16_t error_code = admin_first_error(API_CREATE_TOPICS, r, &message);
    bool exists = error_code == ERR_TOPIC_ALREADY_EXISTS;

    if (exists && (admin_has(a, "--if-not-exists") || admin_was_resent(a))) {
        admin_add_row(a->result, "{so sb}", "topic", admin_json_text(t->name), "created", false);
        admin_say(a, "Topic %.*s exists %s.", STR_ARG(t->name),
                  admin_was_resent(a) ? "now; the first response was lost" : "already");
        return true;
    }
    if (error_code != 0 || r->topics.n != 1) {
        admin_refused(a, error_code, message, "create topic %.*s", STR_ARG(t->name));
        for (int32_t i = 0; error_code == ERR_INVALID_CONFIG && i < t->configs.n; i++)
            if (configs_is_misspelt(a, CONFIGS_TOPIC, NULL, t->configs.v[i].name))
                break;
        return false;
    }

    int32_t partitions = r->topics.v[0].num_partitions,
            replicas = r->topics.v[0].replication_factor;
    const char *verb = q.validate_only ? "Would create" : "Created";

    admin_add_row(a->result, "{so sb so so}", "topic", admin_json_text(t->name), "created",
                  !q.validate_only, "partition_count", admin_json_count(partitions),
                  "replication_factor", admin_json_count(replicas));
    if (partitions < 0) /* the principal may not describe its configuration */
        admin_say(a, "%s topic %.*s.", verb, STR_ARG(t->name));
    else
        admin_say(a, "%s topic %.*s with %d partition%s and %d replica%s of each.", verb,
                  STR_ARG(t->name), partitions, admin_plural(partitions), replicas,
                  admin_plural(replicas));
    if (!q.validate_only)
        await_partitions(a, t->name, 1, INT32_MAX);
    return true;
}

static int run_create(struct admin *a)
{
    struct create_topics_request_creatable_topic t;
    int code = EXIT_OK;

    if (!read_new_topic(a, &t))
        return a->failure;
    a->result = json_array();
    for (int i = 0; i < a->options.operand_count && code != EXIT_UNREACHABLE; i++) {
        t.name = admin_operand(a, i);
        if (!create_one(a, &t))
            code = admin_report(a);
    }
    a->why.text[0] = '\0'; /* each failure has been reported */
    return code;
}

/* ---- alter ---- */

static bool add_partitions(struct admin *a, struct str topic, int32_t count, bool validate_only)
{
    struct create_partitions_request_create_partitions_topic t = {
        .name = topic, .count = count, .assignments.n = -1};
    struct create_partitions_request q = {
        .topics = {&t, 1}, .timeout_ms = (int32_t)a->timeout_ms, .validate_only = validate_only};

    return admin_call(a, TO_CONTROLLER, API_CREATE_PARTITIONS, &q, "add partitions to topic %.*s",
                      STR_ARG(topic)) != NULL;
}

static bool read_changes(struct admin *a, struct configs_change *c)
{
    const char *text;

    if (!read_settings(a, c))
        return false;
    for (int at = 0; (text = admin_options_next(&a->options, "--delete-config", &at)) != NULL;)
        configs_add_deletions(a, c, text);
    if (c->n > 0 || admin_has(a, "--partitions"))
        return true;
    admin_fail(a, EXIT_USAGE, "nothing to change; give --partitions, --config or --delete-config");
    return false;
}

static int run_alter(struct admin *a)
{
    struct str name = admin_operand(a, 0);
    struct configs_change c = {.target = {CONFIGS_TOPIC, name}};
    const struct metadata_response_metadata_response_topic *t =
        read_changes(a, &c) ? admin_topic(a, name) : NULL;

    if (t == NULL)
        return a->failure;

    int32_t before = t->partitions.n, after = (int32_t)admin_number(a, "--partitions", before);

    if (after < before)
        return admin_fail(a, EXIT_FINDING,
                          "topic %.*s has %d partitions, and partitions cannot be removed",
                          STR_ARG(name), before);

    json_t *plan = json_array();

    if ((after > before && !add_partitions(a, name, after, true)) ||
        (c.n > 0 && !configs_plan(a, &c, plan))) {
        json_decref(plan);
        return a->failure;
    }
    if (admin_has(a, "--partitions"))
        admin_add_row(plan, "{ss si si}", "key", "partitions", "before", before, "after", after);
    a->result =
        json_pack("{so so sb}", "topic", admin_json_text(name), "changes", plan, "applied", false);
    admin_print_table(a, plan, "key before after");
    if (after > before)
        admin_say(a, "With more partitions, new records of a key may go to another partition.");
    if (c.may_delete_records)
        admin_say(a, "This change can delete records.");
    if (!admin_confirm_if(a, c.may_delete_records, "make this change") ||
        (c.n > 0 && !configs_apply(a, &c)) ||
        (after > before && !add_partitions(a, name, after, false)))
        return a->failure;
    await_partitions(a, name, after, INT32_MAX);
    json_object_set_new(a->result, "applied", json_true());
    admin_say(a, "Altered topic %.*s.", STR_ARG(name));
    return EXIT_OK;
}

/* ---- delete ---- */

/* Puts the named topics into `m`. One wrong name stops the whole command. */
static bool find_doomed(struct admin *a, struct metadata_response *m)
{
    (void)ADMIN_ARRAY(a, m->topics, a->options.operand_count,
                      metadata_response_metadata_response_topic);
    m->topics.n = 0;
    for (int i = 0; i < a->options.operand_count; i++) {
        const struct metadata_response_metadata_response_topic *t =
            admin_topic(a, admin_operand(a, i));
        bool is_listed = false;

        if (t == NULL && admin_has(a, "--if-exists") && admin_topic_was_unknown(a))
            continue;
        if (t == NULL)
            return false;
        for (int32_t k = 0; k < m->topics.n; k++)
            is_listed |= str_eq(m->topics.v[k].name, t->name);
        if (!is_listed)
            m->topics.v[m->topics.n++] = *t;
    }
    return true;
}

static bool delete_one(struct admin *a, struct str name)
{
    struct delete_topics_request q = {.topic_names = {&name, 1},
                                      .timeout_ms = (int32_t)a->timeout_ms};
    const void *r = admin_ask(a, TO_CONTROLLER, API_DELETE_TOPICS, &q);
    struct str message;

    if (r == NULL)
        return false;

    int16_t error_code = admin_first_error(API_DELETE_TOPICS, r, &message);

    if (error_code != 0 && !(error_code == ERR_UNKNOWN_TOPIC_OR_PARTITION && admin_was_resent(a))) {
        admin_refused(a, error_code, message, "delete topic %.*s", STR_ARG(name));
        return false;
    }
    await_partitions(a, name, 0, 0);
    admin_say(a, "Deleted topic %.*s.", STR_ARG(name));
    return true;
}

static int run_delete(struct admin *a)
{
    struct metadata_response *m = admin_metadata(a, NULL, 0);
    json_t *topics = m != NULL && find_doomed(a, m) ? topic_details(a, m) : NULL;

    if (topics == NULL)
        return a->failure;
    for (size_t i = 0; i < json_array_size(topics); i++) {
        json_object_del(json_array_get(topics, i), "partitions");
        json_object_set_new(json_array_get(topics, i), "deleted", json_false());
    }
    a->result = topics;
    if (m->topics.n == 0) {
        admin_say(a, "There is no such topic, so nothing was deleted.");
        return EXIT_OK;
    }
    admin_print_table(a, topics, "topic PARTITIONS=partition_count offsets SIZE=size_bytes");
    if (!admin_confirm(a, m->topics.n == 1 ? "delete this topic and all its records"
                                           : "delete these topics and all their records"))
        return a->failure;
    for (int32_t i = 0; i < m->topics.n; i++) {
        if (!delete_one(a, m->topics.v[i].name))
            return a->failure;
        json_object_set_new(json_array_get(topics, (size_t)i), "deleted", json_true());
    }
    return EXIT_OK;
}

/* ---- the tables ---- */

static const struct admin_flag create_flags[] = {
    {"--partitions", "N", "the number of partitions (default: num.partitions)", "-p", .min = 1,
     .max = INT32_MAX},
    {"--replication-factor", "N",
     "the replicas of each partition (default: default.replication.factor)", "-r --replicas",
     .min = 1, .max = INT16_MAX},
    {"--config", "KEY=VALUE", "a configuration key of the topic", "-c --topic-config",
     .repeats = true},
    {"--replica-assignment", "LIST",
     .help = "the brokers of each partition, as in 1:2,2:3 for two partitions"},
    {"--if-not-exists", NULL, .help = "succeed if the topic exists already"},
    {"--dry-run", NULL, .help = "have the cluster check the request, and create nothing"},
    {0},
};

static const struct admin_flag list_flags[] = {
    {"--internal", NULL, "also list internal topics", .aliases = "-i"},
    {"--names", NULL, "print only the names, one on each line", .aliases = "-q"},
    {0},
};

static const struct admin_flag describe_flags[] = {
    {"--under-replicated-partitions", NULL, .help = "only partitions with a replica out of sync"},
    {"--unavailable-partitions", NULL, .help = "only partitions without a leader"},
    {0},
};

static const struct admin_flag alter_flags[] = {
    {"--partitions", "N", "the new number of partitions, which cannot be lower", "-p", .min = 1,
     .max = INT32_MAX},
    {"--config", "KEY=VALUE", "set a configuration key", "-c --set --add-config", .repeats = true},
    {"--delete-config", "KEY", "return a key to its default", "-d --delete", .repeats = true},
    {0},
};

static const struct admin_flag delete_flags[] = {
    {"--if-exists", NULL, .help = "skip a topic that does not exist"},
    {0},
};

static const struct admin_action actions[] = {
    {"create", NULL, "TOPIC...", 1, -1, "--topic", "create topics",
     "Creates topics. The cluster's defaults apply to what the options leave open.",
     "fluxmq topic create orders --partitions 6 --replication-factor 3\n"
     "fluxmq topic create prices -c cleanup.policy=compact --if-not-exists\n",
     create_flags, .run = run_create},
    {"list", "ls", NULL, 0, 0, NULL, "list the topics",
     "Lists the topics that the principal may describe. For each, it counts the partitions that "
     "are under-replicated or offline.",
     "fluxmq topic list\n"
     "fluxmq topic list --bootstrap broker1:9093 --command-config client.properties --json\n",
     list_flags, .run = topic_run_list},
    {"describe", "show", "[TOPIC]...", 0, -1, "--topic",
     "show partitions, replicas, offsets, sizes and configuration",
     "Describes the named topics, or all topics. A size is that of the leader's log. A dash stands "
     "for a value that the principal may not read, or that needs a leader that is down.",
     "fluxmq topic describe orders\n"
     "fluxmq topic describe --under-replicated-partitions\n",
     describe_flags, .run = topic_run_describe},
    {"alter", "alter-config", "TOPIC", 1, 1, "--topic",
     "add partitions, or change the configuration",
     "Changes a topic, and prints the values before and after. A change that can delete records, "
     "such as a shorter retention, needs --yes or a confirmation on a terminal.",
     "fluxmq topic alter orders --partitions 12\n"
     "fluxmq topic alter orders --config retention.ms=86400000 --yes\n",
     alter_flags, true, run_alter},
    {"delete", "rm", "TOPIC...", 1, -1, "--topic", "delete topics and their records",
     "Prints what the topics hold, and deletes them with --yes or after a confirmation on a "
     "terminal. A name is never a pattern. If one of the topics does not exist, none is deleted.",
     "fluxmq topic delete orders --yes\n", delete_flags, true, run_delete},
    {0},
};

const struct admin_command admin_topic_command = {
    "topic", "create, list, describe, alter and delete topics", actions};
