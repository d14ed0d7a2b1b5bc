/* broker/cli/older_help.c -- the texts of --help, and how options are read. */
#include "broker/cli/older.h"

#include <string.h>

static const char program_help[] =
    "fluxmq is a message broker that speaks Kafka's protocol. Kafka's clients work unchanged.\n"
    "\n"
    "Usage: fluxmq COMMAND [OPTION]...\n"
    "\n"
    "  server   run a node\n"
    "  format   prepare a node's data directories, as kafka-storage format does\n"
    "  dump     print a segment or an index, as Kafka's dump tool does\n"
    "  verify   check the data directories of a stopped node\n"
    "  repair   show how to repair a damaged data directory, and repair it on request\n"
    "  health   ask one node whether it is ready, as a container's health check\n"
    "\n";

static const char program_help_end[] =
    "  fluxmq COMMAND --help   print the options of one command\n"
    "  fluxmq --version        print the version and the commit\n"
    "\n"
    "To start a node without any configuration and send it a record:\n"
    "\n"
    "  fluxmq server                     # data in ./fluxmq-data, clients on port 9092\n"
    "  fluxmq topic create greetings\n"
    "  echo hello | fluxmq produce greetings\n"
    "  fluxmq consume greetings --until-end\n"
    "\n"
    "Exit codes: 0 success, 1 a problem was found or the request was refused, 2 wrong usage or\n"
    "configuration, 3 no node could be reached.\n";

static const char server_help[] =
    "Usage: fluxmq server [FILE] [--override KEY=VALUE]... [FLAG]...\n"
    "\n"
    "Runs a node until SIGTERM or Ctrl-C stops it cleanly. A server.properties that was written\n"
    "for Kafka (KRaft) works unchanged. Without any configuration, the node forms a cluster\n"
    "alone. It then serves clients on port 9092 of all addresses, keeps its data in\n"
    "./fluxmq-data, and serves metrics at http://127.0.0.1:9644/metrics.\n"
    "\n"
    "  FILE, --config FILE   read this server.properties\n"
    "  --override KEY=VALUE  set one key; may be repeated\n"
    "  --print-config        print every key with its value and its source, and exit\n"
    "\n"
    "These flags are shortcuts for common settings:\n"
    "\n"
    "  --host HOST           address of the client listener (default: all)\n"
    "  --port PORT           port of the client listener (default: 9092; 0: any free port)\n"
    "  --data-dir DIR        data directories, separated by commas     log.dirs\n"
    "  --broker-id N         this node's id (default: 1)               node.id\n"
    "  --log-level LEVEL     error, warn, info, debug or trace         log.level\n"
    "  --metrics-port PORT   serve metrics on 127.0.0.1:PORT           metrics.listener\n"
    "  --enable-acl          enforce ACLs (docs/authorization.md)      authorizer.class.name\n"
    "  --super-users LIST    such as 'User:admin;User:operator'        super.users\n"
    "  --acl-config FILE     also enforce the ACLs of this JSON file   acl.config.file\n"
    "  --enable-tls          use TLS on the client listeners           tls.enable\n"
    "  --tls-cert FILE       the certificate and its issuers, as PEM   ssl.certificate.location\n"
    "  --tls-key FILE        the private key, as PEM                   ssl.key.location\n"
    "  --adopt-log-dirs      take over the data directories of a single Kafka node that was\n"
    "                        stopped cleanly\n"
    "  --recovery-mode       accepted without effect: logs are always recovered\n"
    "  --enable-consumer-groups  accepted without effect: groups are always enabled\n"
    "\n"
    "The node reads KAFKA_* and CLUSTER_ID as the apache/kafka image does (KAFKA_NODE_ID sets\n"
    "node.id). It also reads FLUXMQ_HOST, FLUXMQ_PORT, FLUXMQ_DATA_DIR and FLUXMQ_LOG_LEVEL.\n"
    "Variables override the file, and the command line overrides both. If the command line sets\n"
    "a key twice, the last value is used. Dynamic values (fluxmq config) override all three.\n"
    "Values may use Kafka's config providers; see docs/configuration-sources.md.\n"
    "\n"
    "Clients connect to advertised.listeners. If that is not set, they get the listener's host,\n"
    "or this machine's name if the host is empty. In a container, set it:\n"
    "\n"
    "  fluxmq server --override advertised.listeners=PLAINTEXT://broker.example:9092\n"
    "\n"
    "The keys are those of Kafka 4.4, and docs/configuration.md describes each. The node logs\n"
    "to standard error (log.format=text or json). SIGHUP makes it read log.level again.\n"
    "\n"
    "Exit codes: 0 stopped on request, 1 failed to start or to run, 2 wrong usage or\n"
    "configuration.\n";

static const char format_help[] =
    "Usage: fluxmq format --cluster-id ID [--config FILE] [OPTION]...\n"
    "       fluxmq format --random-uuid\n"
    "\n"
    "Prepares a node's empty data directories, as kafka-storage format does. A dynamic quorum\n"
    "(controller.quorum.bootstrap.servers) needs this. With controller.quorum.voters it is\n"
    "optional, and keeps the node from joining any other cluster. It never overwrites data.\n"
    "\n"
    "  -t, --cluster-id ID           the cluster's id; the same on all nodes\n"
    "  -c, --config FILE             the node's server.properties\n"
    "  --override KEY=VALUE          one key of such a file; may be repeated\n"
    "  -s, --standalone              this node forms the cluster as its only voter\n"
    "  -I, --initial-controllers L   these voters form the cluster together; L is the same list\n"
    "                                of ID@HOST:PORT:DIRECTORY-ID on each, separated by commas\n"
    "  -N, --no-initial-controllers  this node joins a cluster and never forms one\n"
    "  -S, --add-scram USER          a SCRAM user of the new cluster; may be repeated. Give the\n"
    "                                same ones on each voter. USER has this form:\n"
    "                                'SCRAM-SHA-256=[name=admin,password=SECRET]'\n"
    "  -g, --ignore-formatted        skip directories that are formatted, instead of failing\n"
    "  -r, --release-version V       accepted without effect\n"
    "  --random-uuid                 print a new id, for a cluster or a directory\n"
    "\n"
    "The first node of a cluster, and a node that is added or that replaces a lost machine:\n"
    "\n"
    "  CLUSTER=$(fluxmq format --random-uuid)\n"
    "  fluxmq format -c node1.properties -t $CLUSTER --standalone\n"
    "  fluxmq format -c node2.properties -t $CLUSTER --no-initial-controllers\n"
    "\n"
    "Three voters from the start; run this on each, with three ids from --random-uuid:\n"
    "\n"
    "  fluxmq format -c server.properties -t $CLUSTER \\\n"
    "      --initial-controllers 1@host1:9093:$DIR1,2@host2:9093:$DIR2,3@host3:9093:$DIR3\n"
    "\n"
    "Exit codes: 0 formatted, 1 a directory is formatted already, holds data or cannot be\n"
    "written, 2 usage or configuration.\n";

static const char dump_help[] =
    "Usage: fluxmq dump [OPTION]... FILE...\n"
    "\n"
    "Prints files of a partition as Kafka's dump tool does, one line per batch: segments\n"
    "(.log), indexes (.index, .timeindex, .txnindex) and producer snapshots (.snapshot).\n"
    "\n"
    "  --files A,B             name the files as for Kafka's tool\n"
    "  --deep-iteration        also print each record\n"
    "  --print-data-log        also print each record with its key and value\n"
    "  --skip-record-metadata  with --print-data-log, leave out the records' metadata\n"
    "  --index-sanity-check    check indexes instead of printing them\n"
    "  --verify-index-only     compare indexes with their log, and print only the mismatches\n"
    "  --max-bytes N           read at most N bytes of each file\n";

static const char verify_help[] =
    "Usage: fluxmq verify [OPTION]... DIR...\n"
    "       fluxmq verify --compare [OPTION]... DIR DIR...\n"
    "\n"
    "Checks the data directories of a stopped fluxmq or Kafka node: the checksums and offsets\n"
    "of all batches, leader epochs, indexes and producer snapshots. It prints one line for each\n"
    "finding, with the file and the position, and changes nothing.\n"
    "\n"
    "  --jobs N      check N partitions at a time (default: one for each core)\n"
    "  --deep        decompress the batches and check each record\n"
    "  --strict      also fail on traces of a crash that the next start would repair\n"
    "  --allow-gaps  accept missing offsets anywhere, not only in compacted logs\n"
    "\n"
    "With --compare, it compares the directories of several nodes batch by batch. It prints one\n"
    "line for each range of offsets in which replicas differ, with their checksums. Replicas\n"
    "may differ above the lower high watermark until they have caught up, so such a difference\n"
    "fails the check only with --strict. Where a log is compacted, it compares the last value of\n"
    "each key instead.\n"
    "\n"
    "Exit codes: 0 no problem was found, 1 a problem was found, 2 wrong usage.\n";

static const char repair_help[] =
    "Usage: fluxmq repair [OPTION]... DIR...\n"
    "       fluxmq repair --sole-voter [--yes] DIR\n"
    "\n"
    "Prints a plan that makes the damaged data directories of a stopped node usable: which\n"
    "files would be truncated, rebuilt or set aside, and which records would be lost. It\n"
    "changes nothing without --yes.\n"
    "\n"
    "  --yes         carry out the plan\n"
    "  --deep        also look for damage in each record, as verify --deep does\n"
    "  --allow-gaps  accept missing offsets anywhere, not only in compacted logs\n"
    "  --sole-voter  make this node the only voter, after a majority of the voters is lost\n"
    "\n"
    "With --sole-voter, DIR is the metadata directory of a voter that is left. The cluster keeps\n"
    "the topics, configs, offsets, users, ACLs and quotas that this voter knows, and refuses the\n"
    "other voters if they return. Use it only if they are lost for good. You can repeat the\n"
    "command if it is interrupted. docs/disaster-recovery.md has the steps.\n"
    "\n"
    "Exit codes: 0 there is no damage or it was repaired, 1 damage remains or the plan was not\n"
    "carried out, 2 wrong usage.\n";

static const char health_help[] =
    "Usage: fluxmq health [URL]\n"
    "\n"
    "Sends one HTTP request to a node's metrics.listener and prints the first line of the\n"
    "response. It waits for up to 3 seconds. The default URL is http://127.0.0.1:9644/ready.\n"
    "HTTPS is not supported.\n"
    "\n"
    "  fluxmq health                                # has the node joined its cluster?\n"
    "  fluxmq health http://127.0.0.1:9644/in-sync  # have its replicas caught up too?\n"
    "\n"
    "Exit codes: 0 the status was 200, 1 it was another, 2 wrong usage, 3 no response.\n";

void cli_print_program_help(FILE *out, void (*print_more_commands)(FILE *out))
{
    fputs(program_help, out);
    print_more_commands(out);
    fputs(program_help_end, out);
}

int cli_print_help(FILE *out, const char *command)
{
    static const struct {
        const char *command, *text;
    } texts[] = {
        {"server", server_help}, {"dump", dump_help},     {"verify", verify_help},
        {"repair", repair_help}, {"format", format_help}, {"health", health_help},
    };

    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (strcmp(texts[i].command, command) == 0) {
            fputs(texts[i].text, out);
            return EXIT_OK;
        }
    }
    return EXIT_USAGE;
}

const char *older_option(int argc, char **argv, int i, const char *name, int *used)
{
    size_t n = strlen(name);

    *used = 1;
    if (strncmp(argv[i], name, n) != 0)
        return NULL;
    if (argv[i][n] == '=')
        return argv[i] + n + 1;
    *used = 2;
    return argv[i][n] == '\0' && i + 1 < argc ? argv[i + 1] : NULL;
}
