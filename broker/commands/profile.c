/* broker/commands/profile.c -- `fluxmq profile`: named settings for connecting to a cluster. */
#include "broker/cli/output.h"
#include "broker/cli/profiles.h"
#include "broker/cli/target.h"
#include "broker/commands/commands.h"
#include "broker/text/rows.h"

static struct client_settings *new_settings(struct admin *a)
{
    struct client_settings *s = admin_alloc(a, 1, sizeof *s);

    s->arena = a->arena;
    return s;
}

/* Returns a new object without secrets, or NULL after a failure. */
static json_t *describe(struct admin *a, const char *name)
{
    const char *path = profiles_find(a, "", name), *source, *chosen = profiles_default(a, &source);
    struct client_settings *s = new_settings(a);
    struct errmsg why;

    if (path == NULL)
        return NULL;
    if (!client_settings_add_file(s, path, &why)) {
        admin_fail(a, EXIT_USAGE, "%s", why.text);
        return NULL;
    }

    json_t *rows = json_array();

    for (size_t i = 0; i < s->count; i++) {
        const struct property *p = &s->items[i];

        rows_add(rows, "{so so}", "key", json_of_text(str_from(p->key)), "value",
                 json_of_text(str_from(client_settings_is_public(p->key) ? p->value : "[hidden]")));
    }
    return json_pack("{ss sb so so so}", "name", name, "current",
                     chosen != NULL && strcmp(chosen, name) == 0, "bootstrap",
                     json_of_text(client_settings_value(s, "bootstrap.servers")), "file",
                     json_of_text(str_from(path)), "settings", rows);
}

static int run_create(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct client_settings *s = new_settings(a);
    const char *name = cli_operand(cli, 0).ptr;
    struct errmsg why;

    if (!target_read_flags(cli, s))
        return a->failure;
    client_settings_begin_source(s);
    if (!client_settings_check_protocol(s, &why))
        return admin_fail(a, EXIT_USAGE, "%s", why.text);
    if (client_settings_value(s, "bootstrap.servers").len <= 0)
        return admin_fail(a, EXIT_USAGE, "name the cluster with --bootstrap HOST:PORT");
    for (size_t i = 0; i < s->count; i++)
        if (client_settings_is_path(s->items[i].key))
            s->items[i].value = profiles_absolute_path(a, s->items[i].value);
    if (!profiles_create(a, name, client_settings_text(s)))
        return a->failure;
    cli->result = describe(a, name);
    cli_say(cli,
            "Created profile %s. Add --profile %s to a command, or run `fluxmq profile use %s`.",
            name, name, name);
    return cli->result != NULL ? EXIT_OK : a->failure;
}

static int run_list(struct cli *cli)
{
    json_t *names = profiles_names(cli->admin);
    int code = EXIT_OK;

    cli->result = json_array();
    for (size_t i = 0; i < json_array_size(names); i++) {
        json_t *row = describe(cli->admin, json_string_value(json_array_get(names, i)));

        if (row != NULL)
            json_array_append_new(cli->result, row);
        else
            code = cli_report(cli);
    }
    json_decref(names);
    cli_print_table(cli, cli->result, "name current bootstrap");
    return code;
}

static int run_show(struct cli *cli)
{
    const char *source, *name = cli->options.operand_count > 0
                                    ? cli_operand(cli, 0).ptr
                                    : profiles_default(cli->admin, &source);

    if (name == NULL)
        return admin_fail(cli->admin, EXIT_USAGE,
                          "no profile is in use; name one of `fluxmq profile list`");
    cli->result = describe(cli->admin, name);
    if (cli->result == NULL)
        return cli->admin->failure;
    cli_print_fields(cli, cli->result, "name current file");
    cli_say(cli, "%s", "");
    cli_print_table(cli, json_object_get(cli->result, "settings"), "key value");
    return EXIT_OK;
}

static int run_use(struct cli *cli)
{
    const char *name = cli_operand(cli, 0).ptr, *source;

    if ((name == NULL) != cli_has(cli, "--none"))
        return admin_fail(cli->admin, EXIT_USAGE, "expected either a profile's name or --none");
    if (!profiles_use(cli->admin, name))
        return cli->admin->failure;

    const char *chosen = profiles_default(cli->admin, &source);

    cli->result = json_pack("{ss?}", "current", name);
    cli_say(cli, "Commands that name no cluster now use %s%s.",
            name != NULL ? "profile " : "localhost:9092", name != NULL ? name : "");
    if (chosen != NULL && (name == NULL || strcmp(chosen, name) != 0))
        admin_warn(cli->admin, "note: %s overrides this with %.100s", source, chosen);
    return EXIT_OK;
}

static int run_delete(struct cli *cli)
{
    const char *name = cli_operand(cli, 0).ptr, *path = profiles_find(cli->admin, "", name);

    if (path == NULL)
        return cli->admin->failure;
    cli->result = json_pack("{ss so sb}", "name", name, "file", json_of_text(str_from(path)),
                            "applied", false);
    cli_print_fields(cli, cli->result, "name file");
    if (!cli_confirm(cli, "delete this profile") || !profiles_delete(cli->admin, name))
        return cli->admin->failure;
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "Deleted profile %s.", name);
    return EXIT_OK;
}

#define JSON_FLAG                                                                                  \
    {                                                                                              \
        .name = "--json", .help = "print the result as JSON"                                       \
    }

static const struct cli_flag flags[] = {JSON_FLAG, {0}};

static const struct cli_flag create_flags[] = {
    {.name = "--bootstrap",
     .value = "HOST:PORT",
     .help = "client listeners of any nodes, separated by commas",
     .aliases = "-b --bootstrap-server --brokers",
     .repeats = true},
    {.name = "--command-config",
     .value = "FILE",
     .help = "copy the connection's settings from a Kafka client's properties"},
    {.name = "-X",
     .value = "KEY=VALUE",
     .help = "one setting of the connection",
     .aliases = "--set",
     .repeats = true},
    JSON_FLAG,
    {0},
};

static const struct cli_flag use_flags[] = {
    {.name = "--none", .help = "use no profile"},
    JSON_FLAG,
    {0},
};

static const struct cli_action actions[] = {
    {.name = "create",
     .operands = "NAME",
     .operands_min = 1,
     .operands_max = 1,
     .summary = "save how to connect to a cluster",
     .description =
         "Saves the settings in a file that only you can read, in "
         "~/.config/fluxmq/profiles or below XDG_CONFIG_HOME. The placeholders of config "
         "providers are saved as they are, so the file need not hold a password. It does "
         "not connect, and does not change which profile is in use.",
     .examples =
         "fluxmq profile create staging --bootstrap staging:9092\n"
         "fluxmq profile create prod --bootstrap one:9092 --command-config ops.properties\n",
     .flags = create_flags,
     .run = run_create},
    {.name = "list",
     .aliases = "ls",
     .summary = "list the profiles",
     .description = "Lists the profiles, and shows which one is in use.",
     .examples = "fluxmq profile list\n",
     .flags = flags,
     .run = run_list},
    {.name = "show",
     .aliases = "print describe",
     .operands = "[NAME]",
     .operands_max = 1,
     .summary = "show a profile without its secrets",
     .description = "Shows the settings of a profile, or of the one in use. Secrets are hidden.",
     .examples = "fluxmq profile show prod\n",
     .flags = flags,
     .run = run_show},
    {.name = "use",
     .operands = "[NAME]",
     .operands_max = 1,
     .summary = "choose the profile of commands that name no cluster",
     .description = "Chooses the profile of later commands. --profile and the variable "
                    "FLUXMQ_PROFILE override it. A command with --bootstrap or --command-config "
                    "uses a profile only if --profile names one.",
     .examples = "fluxmq profile use staging\nfluxmq profile use --none\n",
     .flags = use_flags,
     .run = run_use},
    {.name = "delete",
     .operands = "NAME",
     .operands_min = 1,
     .operands_max = 1,
     .summary = "delete a profile",
     .description = "Deletes the profile's file. The cluster is not changed.",
     .examples = "fluxmq profile delete staging --yes\n",
     .flags = flags,
     .confirms = true,
     .run = run_delete},
    {0},
};

const struct cli_command profile_command = {
    .name = "profile",
    .summary = "save and choose how commands connect to a cluster",
    .actions = actions,
    .is_local = true,
    .exit_codes = "0 success, 1 the change failed or was not confirmed, 2 wrong usage"};
