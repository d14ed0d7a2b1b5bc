/* broker/commands/config.c -- `fluxmq config`: the configuration of the cluster, a broker, a topic
 * or a group. */
#include "broker/cli/output.h"
#include "broker/cli/times.h"
#include "broker/client/configs.h"
#include "broker/commands/commands.h"
#include "broker/commands/group_advice.h"
#include "broker/commands/loss.h"
#include "broker/commands/policy_advice.h"
#include "broker/commands/topic_restore.h"
#include "broker/text/rows.h"

static bool check_broker(struct admin *a, struct str name)
{
    const struct metadata_response *m = admin_metadata(a, NULL, 0);
    struct str live = STR_EMPTY;
    int32_t id = -1;
    bool is_number = parse_int32(name, &id);

    if (m == NULL)
        return false;
    if (is_number && admin_reaches(a, id)) /* a fenced broker may still respond */
        return true;
    for (int32_t i = 0; i < m->brokers.n; i++) {
        if (is_number && m->brokers.v[i].node_id == id)
            return true;
        live = admin_printf(a, "%.300s%s%d", live.ptr, i > 0 ? ", " : "", m->brokers.v[i].node_id);
    }
    admin_fail(a, EXIT_FINDING, "the cluster has no live broker %.*s; the live brokers are %s",
               STR_ARG(name), live.ptr);
    return false;
}

static bool read_target(struct cli *cli, struct configs_target *out)
{
    const char *type = cli_flag(cli, "--entity-type"), *name = cli_flag(cli, "--entity-name");

    if (!cli_at_most_one(cli, "--topic --broker --group --cluster --entity-name") ||
        !cli_at_most_one(cli, "--topic --broker --group --entity-type"))
        return false;
    if (type == NULL ? name != NULL : name == NULL && type[0] != 'b') {
        admin_fail(cli->admin, EXIT_USAGE,
                   "--entity-type and --entity-name must be given together");
        return false;
    }
    if (cli_has(cli, "--topic") || (type != NULL && type[0] == 't'))
        *out = (struct configs_target){CONFIGS_TOPIC, str_from(cli_flag(cli, "--topic"))};
    else if (cli_has(cli, "--group") || (type != NULL && type[0] == 'g'))
        *out = (struct configs_target){CONFIGS_GROUP, str_from(cli_flag(cli, "--group"))};
    else
        *out = (struct configs_target){CONFIGS_BROKER, str_from(cli_flag(cli, "--broker"))};
    if (name != NULL)
        out->name = str_from(name);
    if (out->kind == CONFIGS_TOPIC)
        return admin_topic(cli->admin, out->name) != NULL;
    if (str_is_null(out->name))
        out->name = STR_EMPTY;
    else if (out->kind == CONFIGS_BROKER)
        return check_broker(cli->admin, out->name);
    return true;
}

/* The cluster has only the keys that were set for it, so other keys are read from a broker. */
static json_t *describe_every_key(struct admin *a, struct configs_target target)
{
    if (target.kind == CONFIGS_BROKER && target.name.len == 0) {
        const struct metadata_response *m = admin_metadata(a, NULL, 0);

        if (m == NULL)
            return NULL;
        if (m->brokers.n > 0)
            target.name = admin_printf(a, "%d", m->brokers.v[0].node_id);
    }

    json_t *rows = configs_describe(a, target);

    if (rows != NULL && target.kind == CONFIGS_GROUP)
        group_advice_add_own_keys(a, rows);
    return rows;
}

static bool select_keys(struct cli *cli, struct configs_target target, const json_t *rows,
                        json_t *out)
{
    for (int i = 0; i < cli->options.operand_count; i++) {
        struct str key = cli_operand(cli, i);
        json_t *row = configs_row(rows, key);

        if (row == NULL) {
            if (!configs_is_misspelt(cli->admin, target.kind, rows, key))
                admin_fail(cli->admin, EXIT_FINDING,
                           "%s lists no key %.*s: the key is not set, or does not exist; --all "
                           "shows the listed keys",
                           configs_target_text(cli->admin, target), STR_ARG(key));
            return false;
        }
        json_array_append(out, row);
    }
    for (size_t i = 0; cli->options.operand_count == 0 && i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);

        if (cli_has(cli, "--all") || !str_eq_lit(row_text(row, "source"), "default"))
            json_array_append(out, row);
    }
    return true;
}

static int run_describe(struct cli *cli)
{
    struct configs_target target;

    if (!read_target(cli, &target))
        return cli->admin->failure;

    json_t *rows = cli_has(cli, "--all") || cli->options.operand_count > 0
                       ? describe_every_key(cli->admin, target)
                       : configs_describe(cli->admin, target);
    json_t *selected = json_array();
    bool ok = rows != NULL && select_keys(cli, target, rows, selected);

    json_decref(rows);
    if (!ok) {
        json_decref(selected);
        return cli->admin->failure;
    }
    cli->result = selected;
    if (json_array_size(selected) > 0)
        cli_print_table(cli, selected, "key value source");
    else
        cli_say(cli, "No key is set for %s. --all also shows the defaults.",
                configs_target_text(cli->admin, target));
    return EXIT_OK;
}

/* The plan shows an inherited value too, which a deletion leaves in force. */
static bool say_inherited(struct cli *cli, const struct configs_change *c)
{
    json_t *rows = configs_describe(cli->admin, c->target);

    if (rows == NULL)
        return false;
    for (int32_t i = 0; i < c->n; i++) {
        const json_t *row = configs_row(rows, c->v[i].name);

        if (json_is_false(json_object_get(row, "overridden")))
            cli_say(cli, "%.*s is not set for %s itself, so its %.*s value stays in force.",
                    STR_ARG(c->v[i].name), configs_target_text(cli->admin, c->target),
                    STR_ARG(row_text(row, "source")));
    }
    json_decref(rows);
    return true;
}

static int change(struct cli *cli, bool deletes)
{
    struct configs_change c = {0};

    for (int i = 0; i < cli->options.operand_count; i++) {
        if (deletes)
            configs_add_deletions(cli->admin, &c, cli->options.operands[i]);
        else if (!configs_add_settings(cli->admin, &c, cli->options.operands[i]))
            return cli->admin->failure;
    }
    if (!read_target(cli, &c.target))
        return cli->admin->failure;

    const char *target = configs_target_text(cli->admin, c.target);
    json_t *plan = json_array();

    if (!configs_plan(cli->admin, &c, plan)) {
        json_decref(plan);
        group_advice_add_bound(cli->admin);
        return cli->admin->failure;
    }
    cli->result = json_pack("{so so sb}", "target", json_of_text(str_from(target)), "changes", plan,
                            "applied", false);
    cli_print_table(cli, plan, "key before after");
    times_say_durations(cli, plan);
    if (deletes && !say_inherited(cli, &c))
        return cli->admin->failure;
    policy_advice_warn(cli->admin, &c);
    group_advice_on_configs(cli->admin, &c);

    bool loses_records = loss_of_configs(cli, &c, plan);

    topic_say_undo_of_configs(cli, &c);
    if (!cli_confirm_if(cli, loses_records, "make this change") || !configs_apply(cli->admin, &c))
        return cli->admin->failure;
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "Changed the configuration of %s.", target);
    return EXIT_OK;
}

static int run_set(struct cli *cli)
{
    return change(cli, false);
}

static int run_delete(struct cli *cli)
{
    return change(cli, true);
}

/* Only `describe` has the first flag. */
static const struct cli_flag flags[] = {
    {"--all", NULL, "also show the keys that have their default value", .aliases = "-a"},
    {"--topic", "TOPIC", "the configuration of this topic", .aliases = "-t"},
    {"--broker", "ID", "that of one broker", .aliases = "--node"},
    {"--group", "GROUP", "that of a consumer, share or streams group", .aliases = "-g"},
    {"--cluster", NULL, "that of all brokers (the default)",
     .aliases = "--broker-defaults --entity-default"},
    {"--entity-type", "TYPE", "as for kafka-configs.sh", .choices = "topics brokers groups"},
    {"--entity-name", "NAME", .help = "as for kafka-configs.sh"},
    {0},
};

static const struct cli_action actions[] = {
    {"describe", "get list show", "[KEY]...", 0, -1,
     .summary = "show keys, values and their sources",
     .description =
         "Shows the named keys, or else the keys that do not have their default value. For the "
         "cluster, --all and named keys show the values of the broker with the lowest id. The "
         "value of a password is never shown.",
     .examples = "fluxmq config describe --topic orders --all\n"
                 "fluxmq config describe --broker 1 log.retention.ms\n",
     .flags = flags, .run = run_describe},
    {"set", "alter", "KEY=VALUE...", 1, -1, "--add-config",
     .summary = "set keys while the cluster runs",
     .description = "Sets keys, and prints their values before and after. A change that can delete "
                    "records, such as a shorter retention, needs --yes or a confirmation on a "
                    "terminal. The plan counts the records that would go, and names each key that "
                    "has no effect.",
     .examples = "fluxmq config set --topic orders max.message.bytes=5000000\n"
                 "fluxmq config set --cluster min.insync.replicas=2\n"
                 "fluxmq config set --group workers share.retry.backoff.ms=1000\n",
     .flags = flags + 1, .confirms = true, .run = run_set},
    {"delete", "unset", "KEY...", 1, -1, "--delete-config",
     .summary = "return keys to their defaults",
     .description = "Removes the values that were set for keys, so that their defaults apply "
                    "again. A change that can delete records needs --yes or a confirmation on a "
                    "terminal.",
     .examples = "fluxmq config delete --topic orders max.message.bytes\n", .flags = flags + 1,
     .confirms = true, .run = run_delete},
    {0},
};

const struct cli_command config_command = {
    "config", "show and change the configuration of the cluster, brokers and topics",
    .actions = actions};
