/* broker/commands/lab.c -- `fluxmq lab`: tests an application against a cluster with faults. */
#include "broker/commands/commands.h"

#include "broker/cli/output.h"
#include "broker/lab/arguments.h"
#include "broker/lab/control.h"
#include "broker/lab/reference_runs.h"
#include "broker/lab/report.h"
#include "broker/text/rows.h"

static int show_report(struct cli *cli)
{
    const char *dir = cli_flag(cli, "--report");

    if (!cli->json)
        report_print(cli->result, stdout);
    if (dir != NULL && !report_write(cli->result, dir, &cli->admin->why))
        return EXIT_FINDING;
    return report_exit_code(cli->result);
}

static void on_run_ready(void *ctx, const json_t *lab)
{
    const struct cli *cli = ctx;

    admin_warn(cli->admin, "the cluster is ready at %.*s, and the seed is %lld",
               STR_ARG(row_text(lab, "bootstrap_servers")),
               json_integer_value(json_object_get(lab, "seed")));
}

static void on_run_fault(void *ctx, const json_t *fault)
{
    const struct cli *cli = ctx;

    admin_warn(cli->admin, "fault %lld (%.*s: %.*s)",
               json_integer_value(json_object_get(fault, "number")),
               STR_ARG(row_text(fault, "name")), STR_ARG(row_text(fault, "text")));
}

static void on_up_ready(void *ctx, const json_t *lab)
{
    const struct cli *cli = ctx;

    if (cli->json)
        cli_write_json(stdout, lab, false);
    cli_print_fields(cli, lab,
                     cli_has(cli, "--node-config")
                         ? "dir"
                         : "dir bootstrap_servers schema_registry_url console_url");
    fflush(stdout);
}

static int run_lab(struct cli *cli)
{
    bool is_run = strcmp(cli->options.action->name, "run") == 0;
    struct lab_options o = {is_run, .on_ready = is_run ? on_run_ready : on_up_ready,
                            .on_fault = is_run ? on_run_fault : NULL, .ctx = cli};
    int code = arguments_read(cli, &o) ? EXIT_OK : EXIT_USAGE;

    if (code == EXIT_OK)
        cli->admin->why.text[0] = '\0';
    if (code == EXIT_OK && o.verdict.reference != NULL)
        code = reference_runs(cli, &o);
    if (code == EXIT_OK)
        code = lab_main(&o, cli->admin, &cli->result);
    arguments_free(&o);
    return cli->result != NULL ? show_report(cli) : code;
}

static bool ask(struct cli *cli, json_t *request)
{
    if (request == NULL)
        admin_fail(cli->admin, EXIT_USAGE, "an argument is not valid UTF-8");
    else
        cli->result = control_ask(cli->admin, cli_flag(cli, "--dir"), request);
    return cli->result != NULL;
}

static int run_fault(struct cli *cli)
{
    struct str text = cli_operand(cli, 0);
    struct fault f;

    if (!fault_parse(text, LAB_NODES_MAX, &f, &cli->admin->why))
        return EXIT_USAGE;
    if (!ask(cli, json_pack("{ss ss}", "action", "fault", "fault", text.ptr)))
        return cli->admin->failure;
    if (f.kind == FAULT_HEAL)
        cli_say(cli, "All faults have ended, and all replicas are in sync.");
    else
        cli_say(cli, "The fault %s %s.", text.ptr,
                fault_is_aimed(&f) ? "waits for its request" : "has taken effect");
    return EXIT_OK;
}

static int run_check(struct cli *cli)
{
    struct verdict_options v;
    int64_t wait_ms = -1, settle_ms = 0;

    if (!arguments_read_verdict(cli, &v) || !cli_flag_duration(cli, "--deadline", &wait_ms) ||
        !arguments_read_settle(cli, &settle_ms))
        return EXIT_USAGE;
    cli->admin->why.text[0] = '\0';
    if (!ask(cli,
             json_pack("{ss ss* ss* ss* ss* ss* ss* ss* sI sI}", "action", "check", "input",
                       v.input, "output", v.output, "output_command", v.sink, "dead_letter",
                       v.dead_letter, "id", v.id, "promise", v.promise, "report",
                       arguments_report_dir(cli), "wait_ms", (json_int_t)MIN(wait_ms, INT32_MAX),
                       "settle_ms", (json_int_t)settle_ms)))
        return cli->admin->failure;
    if (!cli->json)
        report_print_faults(cli->result, stdout);
    return show_report(cli);
}

static int run_down(struct cli *cli)
{
    if (!ask(cli, json_pack("{ss}", "action", "down")))
        return cli->admin->failure;
    cli_say(cli, "The lab has ended.");
    return EXIT_OK;
}

/* clang-format off */
#define JSON_FLAG {"--json", .help = "print the result as JSON"}
#define FIND_FLAGS \
    {"--dir", "DIR", .help = "the lab's directory (default: $FLUXMQ_LAB, or your only lab)"}, \
    JSON_FLAG
#define VERDICT_FLAGS \
    {"--input", "TOPIC", "a topic that the application reads, or several with commas", \
     .repeats = true}, \
    {"--output", "TOPIC", .help = "the topic that the application writes"}, \
    {"--output-command", "COMMAND", \
     .help = "in place of --output, a shell command that prints the rows of a sink"}, \
    {"--dead-letter", "TOPIC", .help = "a record is not lost if this topic has its identity"}, \
    {"--id", "WHAT", .help = "what identifies a record: key (default), header:NAME or field:NAME"},\
    {"--promise", "LIST", .help = "at-least-once (default), exactly-once or ordered"}, \
    {"--settle", "DURATION", .help = "how late output may come (default: 20s after a fault)"}, \
    {"--report", "DIR", .help = "write the page with the timeline, and JUnit XML, there"}
#define START_FLAGS \
    {"--nodes", "N", "the number of nodes (default: 3)", .min = 1, .max = LAB_NODES_MAX}, \
    {"--faults", "LIST", .help = "faults, separated by commas, such as default or none"}, \
    {"--skip-faults", "LIST", "faults that the schedule leaves out", .repeats = true}, \
    {"--instances", "N", "run N copies of the command", .min = 1, .max = LAB_INSTANCES_MAX}, \
    {"--seed", "N", "the seed of the schedule (default: a new one)", .max = INT64_MAX}, \
    {"--topic", "NAME[:N]", "create a topic with N partitions (default: 3)", .repeats = true}, \
    {"--override", "KEY=VALUE", "set a key on every node", .repeats = true}, \
    VERDICT_FLAGS, \
    {"--records", "N", "write this many records to the input", .min = 1, .max = 1000000000}, \
    {"--input-file", "FILE", "write the lines of this file to the input", .repeats = true}, \
    {"--input-schema", "FILE", "encode the input by this .avsc, .proto or .json schema", \
     .repeats = true}, \
    {"--reference", .help = "run twice without faults first, and expect the same output"}, \
    {"--compare", "WHAT", "with --reference, all records (default) or each key's last value", \
     .choices = "records last"}, \
    {"--ignore-field", "NAME", "with --reference, leave out this field or column number", \
     .repeats = true}, \
    {"--reset-command", "COMMAND", .help = "a shell command that runs before each run"}, \
    {"--dir", "DIR", .help = "a new directory for the lab, which deletes it at its end"}, \
    JSON_FLAG
/* clang-format on */

static const struct cli_flag run_flags[] = {
    START_FLAGS,
    {"--deadline", "DURATION", .help = "end the command then (default: 10m, or 3m with --input)"},
    {0},
};

static const struct cli_flag up_flags[] = {
    START_FLAGS,
    {"--deadline", "DURATION", .help = "end the lab then (default: never)"},
    {"--foreground", .help = "stay attached, and end at Ctrl-C"},
    {"--until-stdin-closes", .help = "with --foreground, also end when standard input closes"},
    {"--node-config", "FILE",
     "only start and stop a node with this configuration, without faults; its data stay, and "
     "server.log is written beside the file",
     .repeats = true},
    {0},
};

static const struct cli_flag check_flags[] = {
    VERDICT_FLAGS,
    {"--deadline", "DURATION", .help = "how long it may wait (default: 30s, or 3m for a schedule)"},
    FIND_FLAGS,
    {0},
};

static const struct cli_flag find_flags[] = {FIND_FLAGS, {0}};

static const struct cli_action actions[] = {
    {"run", NULL, "-- COMMAND...", 1, -1, NULL, "run a command against a cluster with faults",
     "Starts a cluster on loopback, runs the command with KAFKA_BOOTSTRAP_SERVERS and "
     "SCHEMA_REGISTRY_URL, injects faults, and cleans up. By default, the faults are those that "
     "clients ride out, and the command's exit code decides.\n"
     "With --input and --output, the lab uses all faults, restarts the command if a fault ends it, "
     "stops it once it has caught up, and names the records that break the promise. If the "
     "application filters or aggregates, add --reference. If it writes to a database or a file, "
     "use --output-command.",
     "fluxmq lab run -- pytest\n"
     "fluxmq lab run --input orders --output invoices --records 2000 -- ./app\n",
     run_flags, .run = run_lab},
    {"up", NULL, "[-- COMMAND...]", 0, -1, NULL, "start a lab, and leave it running",
     "Starts a cluster on loopback, and prints its addresses. It has no faults unless --faults or "
     "`fluxmq lab fault` names them. If a command is given, the lab runs it, and restarts it if a "
     "fault ends it.",
     "fluxmq lab up --topic orders:6\n", up_flags, .run = run_lab},
    {"fault", NULL, "FAULT", 1, 1, NULL, "cause a fault, or end all",
     "A fault is NAME[:KEY=VALUE]... The names are kill, stop, pause, isolate, delay, "
     "rolling-restart, move-leader, move-coordinator, lost-response, error, rebalance, "
     "fence-producer, kill-app, stop-app, pause-app, aborted-input and bad-input. The name heal "
     "ends all faults.\n"
     "With the keys api, nth, topic, client-id or when (before or after), a fault waits for such a "
     "request. The key node names a node, for says how long the fault lasts, by is the length of a "
     "delay, and error is the name of one of Kafka's errors.",
     "fluxmq lab fault kill:node=2:for=5s\n"
     "fluxmq lab fault lost-response:api=Produce:nth=3\n"
     "fluxmq lab fault heal\n",
     find_flags, .run = run_fault},
    {"check", NULL, NULL, 0, 0, NULL, "give the verdict for a lab that is up",
     "Ends all faults, waits until the application has caught up, and checks its promise. If "
     "neither this command nor the lab has --input and --output, it only lists what has happened.",
     "fluxmq lab check --input orders --output invoices --promise exactly-once\n", check_flags,
     .run = run_check},
    {"down", NULL, NULL, 0, 0, NULL, "end a lab",
     "Ends the lab's processes, and deletes its directory.", "fluxmq lab down\n", find_flags,
     .run = run_down},
    {0},
};

const struct cli_command lab_command = {
    "lab", "test an application against a cluster with faults", actions, .is_local = true,
    .exit_codes = "0 valid, 1 invalid or failed, 2 wrong usage, 3 unknown or no lab runs"};
