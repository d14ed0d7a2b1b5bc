/* broker/cli/cli_help.c -- the texts of --help, and how options are read. */
#include "broker/cli/cli.h"

#include <string.h>

static const char program_help[] =
    "fluxmq is a message broker that speaks Kafka's protocol: any Kafka client uses it as it is.\n"
    "\n"
    "Usage: fluxmq COMMAND [OPTION]...\n"
    "\n"
    "  server   run a node\n"
    "  format   prepare a node's data directories, as kafka-storage format does\n"
    "  dump     print a segment or an index as Kafka's dump tool does\n"
    "  verify   check data directories while no server uses them\n"
    "  repair   show, and on request do, what makes a damaged data directory usable\n"
    "  status   what is wrong in a running cluster, and why\n"
    "  group    where a consumer group's offsets stood before, and back there\n"
    "\n"
    "  fluxmq COMMAND --help   more of one command\n"
    "  fluxmq --version        the version\n"
    "\n"
    "A first node, with nothing configured, and a word with it:\n"
    "\n"
    "  fluxmq server                     # data in ./fluxmq-data, clients on port 9092\n"
    "  kcat -b localhost:9092 -L         # lists one broker\n"
    "  echo hello | kcat -b localhost:9092 -P -t greetings\n"
    "  kcat -b localhost:9092 -C -t greetings -e\n"
    "\n"
    "Exit codes: 0 ok, 1 a finding or a refusal, 2 usage or configuration, 3 not reachable.\n";

static const char server_help[] =
    "Usage: fluxmq server [FILE] [--override KEY=VALUE]... [FLAG]...\n"
    "\n"
    "Runs a node until SIGTERM or Ctrl-C, which stop it cleanly. A server.properties made for\n"
    "Kafka (KRaft) starts it as it is. With no configuration at all it is a cluster of its own:\n"
    "clients on port 9092 of all addresses, data in ./fluxmq-data, metrics on\n"
    "http://127.0.0.1:9644/metrics.\n"
    "\n"
    "  FILE, --config FILE   Kafka's server.properties\n"
    "  --override KEY=VALUE  one key of such a file; may be repeated\n"
    "  --print-config        print every key, its value and where it comes from, and stop\n"
    "\n"
    "Short ways to say the same:\n"
    "\n"
    "  --host HOST           address of the client listener (default: all)\n"
    "  --port PORT           port of the client listener (default: 9092; 0: any free one)\n"
    "  --data-dir DIR        where data lives; several with commas     log.dirs\n"
    "  --broker-id N         this node's number (default: 1)           node.id\n"
    "  --log-level LEVEL     error, warn, info, debug or trace         log.level\n"
    "  --metrics-port PORT   metrics on 127.0.0.1:PORT                 metrics.listener\n"
    "  --adopt-log-dirs      take over the data directory of a Kafka node that ran alone and\n"
    "                        was stopped cleanly\n"
    "  --recovery-mode       taken, and without effect: logs are always recovered\n"
    "  --enable-consumer-groups  the same: groups always work\n"
    "\n"
    "Not built yet, so a node that is asked for them does not start: --enable-tls, --tls-cert,\n"
    "--tls-key, --enable-acl, --acl-config, --super-users, listeners with SSL or SASL,\n"
    "authorizers.\n"
    "\n"
    "Environment: KAFKA_* and CLUSTER_ID as the apache/kafka image reads them (KAFKA_NODE_ID is\n"
    "node.id), and FLUXMQ_HOST, FLUXMQ_PORT, FLUXMQ_DATA_DIR, FLUXMQ_LOG_LEVEL. A file yields to\n"
    "the environment, the environment to the command line; of flags and --override the last\n"
    "counts. What the API sets (kafka-configs) lies on top of all three. Values may use Kafka's\n"
    "env, file and directory config providers; see docs/configuration-sources.md.\n"
    "\n"
    "Clients are told to connect to advertised.listeners; without it, to the listener's own host,\n"
    "or to this machine's name where that is empty. In a container, say it:\n"
    "\n"
    "  fluxmq server --override advertised.listeners=PLAINTEXT://broker.example:9092\n"
    "\n"
    "Keys are those of Kafka 4.4; docs/CONFIG.md lists which work, which are taken without\n"
    "effect, which are refused, and where a default differs. Signals: SIGTERM and SIGINT stop,\n"
    "SIGHUP reads log.level again. Log lines go to standard error (log.format=text or json).\n"
    "\n"
    "Exit codes: 0 stopped as asked, 1 could not start or had to stop, 2 usage or configuration.\n";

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
    "Prints files of a partition as Kafka's dump tool does, one line per batch: segments (.log),\n"
    "indexes (.index, .timeindex, .txnindex) and producer snapshots (.snapshot).\n"
    "\n"
    "  --files A,B             as Kafka's tool takes them; the same as naming them\n"
    "  --deep-iteration        each record too\n"
    "  --print-data-log        each record with key and value\n"
    "  --skip-record-metadata  with it: keys and values alone\n"
    "  --index-sanity-check    indexes: check instead of print\n"
    "  --verify-index-only     indexes: hold them against their log, print only what is wrong\n"
    "  --max-bytes N           of each file\n";

static const char verify_help[] =
    "Usage: fluxmq verify [OPTION]... DIR...\n"
    "       fluxmq verify --compare [OPTION]... DIR DIR...\n"
    "\n"
    "Checks data directories that no server has open, fluxmq's and Kafka's: checksums and offsets\n"
    "of all batches, leader epochs, indexes against logs, producer snapshots. Changes nothing.\n"
    "Prints one line for each finding with file and offset.\n"
    "\n"
    "  --jobs N      partitions at a time (default: one a core)\n"
    "  --deep        decompress, and look at each record\n"
    "  --strict      what a crash leaves, and a start repairs, counts as a finding\n"
    "  --allow-gaps  offsets may be missing anywhere, not only where the cleaner has been\n"
    "\n"
    "--compare holds the directories of several nodes against each other instead: what two of\n"
    "them have of a partition must be the same, batch by batch. One line for each run of offsets\n"
    "that differ, with the checksums. Above the lower high watermark replicas may differ until\n"
    "they have met again; with --strict that counts as a finding too.\n"
    "\n"
    "Exit codes: 0 all is well, 1 findings, 2 usage.\n";

static const char repair_help[] =
    "Usage: fluxmq repair [OPTION]... DIR...\n"
    "\n"
    "Prints what would make damaged data directories usable: which files would be cut and where,\n"
    "which set aside, and what would be lost. Does so only when told to.\n"
    "\n"
    "  --yes         carry the plan out\n"
    "  --deep        look for damage as verify --deep does\n"
    "  --allow-gaps  as for verify\n"
    "\n"
    "Exit codes: 0 nothing to do or done, 1 there is something to do, 2 usage.\n";

static const char status_help[] =
    "Usage: fluxmq status [--bootstrap HOST:PORT[,HOST:PORT]...] [--limit N] [--json]\n"
    "\n"
    "Asks a running cluster how it is: the quorum, the nodes and their disks, and each partition\n"
    "that is offline, under min ISR, under-replicated or being reassigned, with the reason.\n"
    "\n"
    "  --bootstrap HOST:PORT  client listeners of any nodes (default: localhost:9092); the first\n"
    "                         that answers and knows who leads the quorum tells of the cluster;\n"
    "                         an address that belongs to another cluster is a finding\n"
    "  --limit N              lines of each kind (default: 10)\n"
    "  --json                 for programs: one object\n"
    "\n"
    "docs/OPERATIONS.md says what each finding means and what to do.\n"
    "\n"
    "Exit codes: 0 all is well, 1 a finding, 2 usage, 3 no node answers.\n";

static const char group_help[] =
    "Usage: fluxmq group history GROUP [--bootstrap HOST:PORT[,HOST:PORT]...]\n"
    "       fluxmq group rewind GROUP --to WHEN [--yes] [--bootstrap ...]\n"
    "\n"
    "Where a consumer group's committed offsets stood before: the nodes remember some earlier\n"
    "states of the last minutes, hours and days, as long as their processes live\n"
    "(group.offsets.history).\n"
    "\n"
    "  --to WHEN  a number of the history, a time as it shows them, or an age: 90s, 10m, 2h, 3d;\n"
    "             the last state that is not newer\n"
    "  --yes      commit those offsets, and remove those of partitions that had none (who reads\n"
    "             them then begins where auto.offset.reset says); else they are only shown. The\n"
    "             group must have no members\n"
    "\n"
    "Exit codes: 0 done, 1 nothing to go back to, or refused, 2 usage, 3 no node answers.\n";

int cli_print_help(FILE *out, const char *command)
{
    static const struct {
        const char *command, *text;
    } texts[] = {
        {"server", server_help}, {"dump", dump_help},     {"verify", verify_help},
        {"repair", repair_help}, {"status", status_help}, {"group", group_help},
        {"format", format_help},
    };

    if (command == NULL) {
        fputs(program_help, out);
        return EXIT_OK;
    }
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (strcmp(texts[i].command, command) == 0) {
            fputs(texts[i].text, out);
            return EXIT_OK;
        }
    }
    return EXIT_USAGE;
}

const char *cli_option(int argc, char **argv, int i, const char *name, int *used)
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
