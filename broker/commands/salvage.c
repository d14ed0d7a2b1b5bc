/* broker/commands/salvage.c -- `fluxmq salvage`: list, export and drop. */
#include "broker/cli/output.h"
#include "broker/client/salvage_calls.h"
#include "broker/commands/commands.h"
#include "broker/commands/salvage_export.h"

/* Sets the result and prints it. Returns the entries' rows, borrowed. */
static json_t *show(struct cli *cli, const struct salvage_choice *c)
{
    json_t *rows = salvage_list_json(&c->list);

    cli->result = json_pack("{so sO}", "entries", rows, "unknown_nodes", c->unknown);
    if (c->list.count > 0)
        cli_print_table(cli, rows,
                        c->env != NULL
                            ? "id topic partition cause START=start_offset END=end_offset "
                              "SIZE=size_bytes copy_of directory"
                            : "id topic partition cause START=start_offset END=end_offset "
                              "SIZE=size_bytes EXPIRES=expires_time_ms copy_of");
    else if (c->other_count > 0)
        cli_say(cli, "No salvage entry matches, out of %zu.", c->other_count);
    else if (!c->is_incomplete && c->list.hidden_count == 0)
        cli_say(cli, "There are no salvage entries.");
    return rows;
}

static int exit_code_of(struct cli *cli, const struct salvage_choice *c)
{
    return c->is_incomplete ? admin_fail(cli->admin, EXIT_FINDING, "there may be further entries")
                            : EXIT_OK;
}

static int list(struct cli *cli, struct salvage_choice *c)
{
    (void)show(cli, c);
    return exit_code_of(cli, c);
}

static int drop(struct cli *cli, struct salvage_choice *c)
{
    struct admin *a = cli->admin;

    if (!salvage_choice_check_operands(c, cli))
        return a->failure;

    json_t *rows = show(cli, c);
    size_t count = c->list.count;

    if (count == 0)
        return exit_code_of(cli, c);
    for (size_t i = 0; i < count; i++)
        json_object_set_new(json_array_get(rows, i), "dropped", json_false());
    cli_say(cli,
            "An entry may hold the last copy of its records. `fluxmq salvage export` saves them.");
    if (!cli_confirm(cli, count == 1 ? "delete this entry and its records"
                                     : "delete these entries and their records"))
        return a->failure;
    for (size_t i = 0; i < count; i++) {
        if (!salvage_calls_drop(a, &c->list.v[i]))
            return admin_fail(a, a->failure, "dropped %zu of %zu, but cannot drop entry %s: %.400s",
                              i, count, c->list.v[i].id, a->why.text);
        json_object_set_new(json_array_get(rows, i), "dropped", json_true());
    }
    cli_say(cli, "Dropped %zu %s.", count, count == 1 ? "entry" : "entries");
    return exit_code_of(cli, c);
}

static int with_choice(struct cli *cli, int (*act)(struct cli *cli, struct salvage_choice *c))
{
    struct salvage_choice c;
    int code = salvage_choice_init(&c, cli) ? act(cli, &c) : cli->admin->failure;

    salvage_choice_deinit(&c);
    return code;
}

static int run_list(struct cli *cli)
{
    return with_choice(cli, list);
}

static int run_export(struct cli *cli)
{
    if (cli->options.operand_count == 0 && !cli_has(cli, "--dir"))
        return admin_fail(cli->admin, EXIT_USAGE,
                          "name a topic or an id; `fluxmq salvage list` shows them");
    if (cli_has(cli, "--from-offset") && !cli_has(cli, "--partition"))
        return admin_fail(cli->admin, EXIT_USAGE, "--from-offset needs --partition");
    return with_choice(cli, salvage_export);
}

static int run_drop(struct cli *cli)
{
    if ((cli->options.operand_count > 0) == cli_has(cli, "--all"))
        return admin_fail(cli->admin, EXIT_USAGE, "either name topics or ids, or give --all");
    return with_choice(cli, drop);
}

/* clang-format off */
#define FILTER_FLAGS                                                                               \
    {"--partition", "N", "only the entries of this partition", "-p", .max = INT32_MAX},            \
    {"--node", "N", "only the entries of this broker", .max = INT32_MAX},                          \
    {"--cause", "CAUSE", "only the entries with this cause",                                       \
     .choices = "election link stray found moved deleted damaged"},                                \
    {"--topic-id", "UUID", .help = "only the entries of the topic that had this id"}
#define DIR_FLAG                                                                                   \
    {"--dir", "DIR", "ask no broker, and read a stopped node's log directory, or one entry or "    \
     "partition directory in it", .repeats = true}
/* clang-format on */

static const struct cli_flag list_flags[] = {FILTER_FLAGS, DIR_FLAG, {0}};

static const struct cli_flag export_flags[] = {
    FILTER_FLAGS,
    DIR_FLAG,
    {"--from-offset", "N", "with --partition, leave out the records below this offset",
     .max = INT64_MAX},
    {"--include-undecided", NULL,
     .help = "also export the records of transactions that have no marker in the entries"},
    {0},
};

static const struct cli_flag drop_flags[] = {
    {"--all", NULL, .help = "the entries of all topics"},
    FILTER_FLAGS,
    {0},
};

static const struct cli_action actions[] = {
    {.name = "list",
     .aliases = "ls",
     .operands = "[TOPIC|ID]...",
     .operands_max = -1,
     .operand_flag = "--topic",
     .summary = "list the entries of all brokers",
     .description =
         "If an unclean election, a recovery of the metadata or `fluxmq link reverse` takes "
         "records "
         "from a replica, its broker keeps them as a salvage entry. An entry has the offsets from "
         "START up to but not including END, and its id begins with its broker. COPY-OF names an "
         "entry that covers the same records.\n\n"
         "If a broker does not respond, the command names it and exits with code 1. "
         "docs/reference/salvage.md explains the causes, and docs/operate/recovery.md has the "
         "steps.",
     .examples = "fluxmq salvage list\n"
                 "fluxmq salvage list orders --json\n"
                 "fluxmq salvage list --dir /var/lib/fluxmq/data\n",
     .flags = list_flags,
     .run = run_list},
    {.name = "export",
     .operands = "[TOPIC|ID]...",
     .operands_max = -1,
     .operand_flag = "--topic",
     .summary = "print the records of one topic's entries as JSON",
     .description =
         "Prints a line of JSON for each record, which `fluxmq produce --input json` reads. If "
         "several entries hold a record, it is printed once. Records of aborted transactions are "
         "left out. The counts go to standard error.\n\n"
         "If an entry is damaged or a broker does not respond, the command prints all that it can "
         "read, and exits with code 1. It changes nothing.",
     .examples = "fluxmq salvage export orders > orders.jsonl\n"
                 "fluxmq produce orders --input json --keep-partitions < orders.jsonl\n"
                 "fluxmq salvage export orders --dir /var/lib/fluxmq/data > orders.jsonl\n",
     .flags = export_flags,
     .run = run_export},
    {.name = "drop",
     .aliases = "delete",
     .operands = "[TOPIC|ID]...",
     .operands_max = -1,
     .operand_flag = "--topic",
     .summary = "delete entries",
     .description = "Lists the entries, and deletes them if you agree. This cannot be undone. It "
                    "does not change the records that the topic serves.",
     .examples = "fluxmq salvage drop orders --dry-run\n"
                 "fluxmq salvage drop 2:5f0c1a9e77b3 --yes\n"
                 "fluxmq salvage drop --all --cause moved --yes\n",
     .flags = drop_flags,
     .confirms = true,
     .run = run_drop},
    {0},
};

const struct cli_command salvage_command = {
    "salvage", "list, export or drop the records that a recovery set aside", .actions = actions};
