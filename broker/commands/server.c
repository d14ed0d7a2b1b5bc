/* broker/commands/server.c -- `fluxmq server`: turns its options into configuration. */
#include "broker/commands/commands.h"
#include "broker/commands/files.h"
#include "broker/commands/server_process.h"

#define OVERRIDES_MAX 256
#define OVERRIDE_SIZE 512

/* The flags keep their order, because the last value of a key is used. */
static bool read_overrides(struct cli *cli, struct config_arguments *sources)
{
    struct admin *a = cli->admin;
    const char **overrides = (const char **)admin_alloc(a, OVERRIDES_MAX, sizeof *overrides);

    sources->overrides = overrides;
    for (int i = 0; i < cli->options.given_count; i++) {
        const struct cli_option *o = &cli->options.given[i];
        const char *pair = o->value;

        if (strcmp(o->flag->name, "--override") != 0) {
            char *text = admin_alloc(a, OVERRIDE_SIZE, 1);
            bool takes_value;
            struct errmsg why;

            if (config_flag_to_override(o->flag->name, o->value, &takes_value, text, &why) ==
                ERR_CONFIG) {
                admin_fail(a, EXIT_USAGE, "%s", why.text);
                return false;
            }
            if (text[0] == '\0') /* the flag sets no key */
                continue;
            pair = text;
        }
        if (sources->override_count == OVERRIDES_MAX) {
            admin_fail(a, EXIT_USAGE, "at most %d --override options and flags are allowed",
                       OVERRIDES_MAX);
            return false;
        }
        overrides[sources->override_count++] = pair;
    }
    return true;
}

static int run_server(struct cli *cli)
{
    char hostname[256];
    struct config_arguments sources = server_surroundings(hostname);
    const char *operand = cli_operand(cli, 0).ptr;

    if (!read_overrides(cli, &sources))
        return cli->admin->failure;
    /* An operand is never repeated here, because it may be the second half of a secret. */
    if (cli->options.operand_count > 1)
        return admin_fail(cli->admin, EXIT_USAGE,
                          "unknown argument that is not a flag; quote values with spaces");
    for (int i = 0; operand != NULL && i < cli->options.given_before_operands; i++)
        if (strcmp(cli->options.given[i].flag->name, "--config") == 0)
            return admin_fail(cli->admin, EXIT_USAGE,
                              "--config names the file, so there may be no other argument; quote "
                              "values with spaces");
    if (operand != NULL && !cli_path_exists(operand) &&
        (cli->options.given_before_operands > cli_has(cli, "--print-config") ||
         strchr(operand, '=') != NULL))
        return admin_fail(cli->admin, EXIT_USAGE,
                          "an argument is neither a flag nor a file that exists; each key=value "
                          "needs its own --override, and quotes if it has spaces");
    sources.file = cli_has(cli, "--config") ? cli_flag(cli, "--config") : operand;
    return server_process_run(cli->program, &sources, cli_has(cli, "--print-config"));
}

static const struct cli_flag flags[] = {
    {.name = "--config",
     .value = "FILE",
     .help = "read this server.properties; the same as the argument FILE"},
    {.name = "--override", .value = "KEY=VALUE", .help = "set one key", .repeats = true},
    {.name = "--print-config", .help = "print every key with its value and its source, and exit"},
    {.name = "--host", .value = "HOST", .help = "address of the client listener (default: all)"},
    {.name = "--port",
     .value = "PORT",
     .help = "port of the client listener (default: 9092; 0: any free port)"},
    {.name = "--data-dir",
     .value = "DIR",
     .help = "data directories, separated by commas (log.dirs)"},
    {.name = "--broker-id", .value = "N", .help = "this node's id (node.id; default: 1)"},
    {.name = "--log-level",
     .value = "LEVEL",
     .help = "error, warn, info, debug or trace (log.level)"},
    {.name = "--metrics-port",
     .value = "PORT",
     .help = "serve metrics on 127.0.0.1:PORT (metrics.listener)"},
    {.name = "--enable-acl",
     .help = "enforce ACLs (authorizer.class.name; see docs/security/access.md)"},
    {.name = "--super-users",
     .value = "LIST",
     .help = "such as 'User:admin;User:operator' (super.users)"},
    {.name = "--acl-config",
     .value = "FILE",
     .help = "also enforce the ACLs of this JSON file (acl.config.file)"},
    {.name = "--enable-tls", .help = "use TLS on the client listeners (tls.enable)"},
    {.name = "--tls-cert",
     .value = "FILE",
     .help = "the certificate and its issuers, as PEM (ssl.certificate.location)"},
    {.name = "--tls-key", .value = "FILE", .help = "the private key, as PEM (ssl.key.location)"},
    {.name = "--adopt-log-dirs",
     .help = "take over the data directories of a single Kafka node that was stopped cleanly"},
    {.name = "--recovery-mode", .help = "accepted without effect: logs are always recovered"},
    {.name = "--enable-consumer-groups",
     .help = "accepted without effect: groups are always enabled"},
    {0},
};

static const struct cli_action actions[] = {
    {.operands = "[FILE]",

     .operands_max = -1,
     .description =
         "Runs a node until SIGTERM or Ctrl-C stops it cleanly. FILE is a server.properties, and "
         "one that was written for Kafka (KRaft) works unchanged. Without any configuration, the "
         "node forms a cluster alone. It then serves clients on port 9092 of all addresses, keeps "
         "its data in ./fluxmq-data, and serves metrics at http://127.0.0.1:9644/metrics.\n"
         "The node reads KAFKA_* and CLUSTER_ID as the apache/kafka image does (KAFKA_NODE_ID sets "
         "node.id). It also reads FLUXMQ_HOST, FLUXMQ_PORT, FLUXMQ_DATA_DIR and FLUXMQ_LOG_LEVEL. "
         "Variables override the file, and the command line overrides both. If the command line "
         "sets a key twice, the last value is used. Dynamic values (fluxmq config) override all "
         "three. Values may use Kafka's config providers; see "
         "docs/reference/configuration-sources.md.\n"
         "Clients connect to advertised.listeners. If that is not set, they get the listener's "
         "host, or this machine's name if the host is empty. In a container, set it as in the last "
         "example.\n"
         "The keys are those of Kafka 4.4, and docs/reference/configuration.md describes each. The "
         "node logs "
         "to standard error (log.format=text or json). SIGHUP makes it read log.level again.",
     .examples = "fluxmq server\n"
                 "fluxmq server server.properties --print-config\n"
                 "fluxmq server --override advertised.listeners=PLAINTEXT://broker.example:9092\n",
     .flags = flags,
     .run = run_server},
    {0},
};

const struct cli_command server_command = {
    .name = "server",
    .summary = "run a node",
    .actions = actions,
    .is_local = true,
    .last_value_wins = true,
    .exit_codes =
        "0 stopped on request, 1 failed to start or to run, 2 wrong usage or configuration"};
