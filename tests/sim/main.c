/* tests/sim/main.c -- fluxmq_sim: many seeds, one seed, the planted bugs, a smaller failing seed.
 *
 *   fluxmq_sim --seeds N [--first S] [--jobs J] [--plan PLAN | --resume LEDGER --tree HASH]
 *   fluxmq_sim --seeds N [--queues] [--streams] [--tiers] [--first S] [--jobs J] [--plan PLAN]
 *   fluxmq_sim SEED [--trace] [--plan PLAN] [--mutant M]
 *   fluxmq_sim --mutants [--seeds N] [--first S] [--only M] [--plan PLAN] [--resume LEDGER ...]
 *   fluxmq_sim --shrink SEED [--mutant M]
 *   fluxmq_sim --regressions FILE
 *
 * The ledger is a text file: "tree HASH", then a line "FIRST COUNT" for each range of seeds that
 * this tree of sources has run without a finding, and "mutant M SEED" for each planted bug that was
 * caught. Lines of another tree count for nothing. It knows nothing of plans, so the two do not go
 * together.
 *
 * Exit codes: 0 all is well, 1 a finding, 2 wrong usage.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "protocol/base/mutant.h"
#include "protocol/records/crc32c.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/farm.h"
#include "tests/sim/links/sites.h"
#include "tests/sim/recovery/rescue.h"
#include "tests/sim/undo/undo.h"
#include "tests/sim/workloads/group_readers.h"

#define CHUNK            100 /* seeds of one line in the ledger */
#define TOTALS_MAX       1024
#define SHOWN_FAILURES   5
#define MUTANT_SEEDS     10000
#define OUTPUT_SHOWN_MAX 60000

/* What must not be rare, besides each kind of fault and client. */
static const char *const expected[] = {
    "connection",
    "produced",
    "produce, acks=0",
    "duplicate answered",
    "fetch",
    "incremental fetch",
    "offset lookup",
    "records deleted",
    "topic created",
    "topic deleted",
    "partition added",
    "config changed",
    "metadata",
    "corrupt batch refused",
    "offset out of range",
    "acknowledged with flush.messages=1",
    "topic that syncs by default",
    "more than four flush threads at once",
    "flush thread refused",
    "disk: durable write",
    "node started",
    "record lost with the page cache",
    "producer id",
    "storage error answered",
    "fetch session lost",
    "crash: kill -9",
    "crash: power",
    "disk: failed sync",
};

/* The same where there are several nodes. */
static const char *const expected_of_clusters[] = {
    "election: clean",
    "election: from the ELR",
    "election: of a last known leader",
    "follower's log truncated",
    "ISR shrunk",
    "ISR grown",
    "producers known from the disk",
    "not enough replicas",
};

/* The same of what plans that were written down may lack (plan_draw()). */
static const char *const expected_later[] = {
    "look at a worker that has got connections",
    "metadata snapshot installed",
    "reassignment done",
    "reassignment cancelled",
    "preferred leader elected",
    "voter added",
    "voter removed",
    "cluster upgraded",
    "compacted log read",
    "all tombstones removed",
    "small disk filled by records",
    "joined a group",
    "offset committed",
    "committed offset deleted",
    "group deleted",
    "static member replaced",
    "written with one node down",
    "observers from the start",
    "observer changed its source",
    "entries held back from an observer",
    "founder replaced",
    "a restored copy serves",
    "a twin of a node gives up",
    "election: unclean",
    "answer left unread",
    "not enough replicas after the append",
    "transaction committed, v1",
    "transaction committed, v2",
    "transaction aborted, v1",
    "transaction aborted, v2",
    "transaction timed out",
    "transaction protocol switched",
    "producer fenced by a successor",
    "epoch bumped (KIP-360)",
    "delayed EndTxn delivered",
    "aborted batch skipped",
    "offset of a transaction fetched",
    "offset unstable",
    "drill",
    "steady commit",
    "drills with slow syncs",
    "drills with limited bandwidth",
    "leader lost before a retirement",
    "leader lost right after a retirement",
    "replica away around a tombstone's removal",
    "schema registered",
    "schema imported",
    "schema refused as incompatible",
    "schema version deleted permanently",
    "schema deletion refused for a reference",
    "schema command checked again",
    "schema write with an unknown outcome",
    "schema read without a barrier",
    "schema call during a stop",
};

/* An invariant that was never compared with anything proves nothing, either. */
static const char *const checked[] = {
    "H48e", "H48f", "H48g", "H48h", "H48n", "H48o", "P1", "P2", "P4", "P5", "P8", "P9", "P10",
};
static const char *const checked_of_clusters[] = {
    "H40",  "H48a", "H48b", "H48c", "H48d", "H48i", "H48j",
    "H48k", "H48m", "H48p", "P3",   "Q31",  "R2",   "R6",
};
static const char *const checked_later[] = {
    "AV1", "AV2", "AV3", "AV6", "SP1", "SP2", "GR1", "GR2", "GR3", "KV2", "KV3", "KV5",
    "KV6", "KV7", "P6",  "P7",  "R15", "TX1", "TX2", "TX3", "TX4", "TX5", "TX6", "SR1",
    "SR3", "SR4", "SR5", "SR6", "SR7", "SR8", "JN1", "JN2", "JN3", "JN4"};

/* The same for the seeds with two clusters, if there are at least CHUNK of them. */
static const char *const expected_of_links[] = {
    "link: producer ids collide",
    "link: caught up at the end",
    "link: group offset caught up",
    "link: records deleted",
    "link: start offset followed",
    "link: partition added",
    "link: topic added",
    "link: paused",
    "link: long outage",
    "link: stopped, diverged",
    "link: stopped, recreated",
    "link: stopped, behind for too long",
    "link: promoted",
    "link: promotion abandoned",
    "link: forgotten producer wrote",
    "link: failed over",
    "link: reversed",
    "link: reversed with a truncation",
};
static const char *const checked_of_links[] = {"Y1",        "Y2",       "Y3",     "Y4", "Y5",
                                               "Y6",        "Y7",       "Y8",     "Y9", "Y10",
                                               "promotion", "reversal", "hanging"};

/* The same for the seeds with disasters. */
static const char *const expected_of_rescues[] = {
    "rescue: restore",
    "rescue: restore of an older backup",
    "rescue: second restore of a backup",
    "rescue: sole voter",
    "rescue: metadata log repaired",
    "rescue: adoption",
    "rescue: command interrupted",
    "rescue: lost voter returned",
    "rescue: blackout",
    "rescue: unclean election",
    "rescue: partition moved",
    "rescue: topic deleted",
    "rescue: link created",
    "rescue: quota used up",
    "rescue: records only in salvage",
    "rescue: records only in a stray directory",
};
static const char *const checked_of_rescues[] = {"last-copy",   "best-log",     "producer-id",
                                                 "schema-id",   "leader-epoch", "broker-epoch",
                                                 "name-server", "Q49"};

/* The same for the seeds with a share group. */
static const char *const expected_of_queues[] = {
    "queue: accepted",
    "queue: released",
    "queue: rejected",
    "queue: renewed",
    "queue: gap reported",
    "queue: stalled",
    "queue: lock lost",
    "queue: disconnected with records",
    "queue: fetch abandoned",
    "queue: bad acknowledgement refused",
    "queue: delivery limit reached",
    "queue: delivered beyond Kafka's limit",
    "queue: offset reset",
    "queue: offsets deleted",
    "queue: records deleted",
    "queue: partition added",
    "queue: offset reused",
    "queue: leader failed",
    "queue: store failed",
    "queue: coordinator failed",
    "queue: leader and store failed",
    "queue: all nodes failed",
    "queue: stale replica elected",
};
static const char *const checked_of_queues[] = {
    "SH1",  "SH2",  "SH4",  "SH5",     "SH6",         "SH7",      "SH8",
    "SH11", "SH12", "SH13", "aborted", "dead-letter", "delivery", "drain"};

/* The same for the seeds with consumer groups that read records. */
static const char *const expected_of_readers[] = {
    "groups: new record at an offset that was read",
    "groups: truncation detected",
    "groups: late commit moved back",
    "groups: transaction committed across a loss",
};

/* The same for the seeds with a streams group. */
static const char *const expected_of_streams[] = {
    "streams: member joined",
    "streams: member left",
    "streams: member crashed",
    "streams: member fenced",
    "streams: static member joined",
    "streams: static member left",
    "streams: process restarted",
    "streams: response lost",
    "streams: task revoked",
    "streams: standby assigned",
    "streams: standby promoted",
    "streams: number of standbys changed",
    "streams: tag keys changed",
    "streams: client tag missing",
    "streams: offset committed",
    "streams: former owner's commit refused",
    "streams: source topic missing",
    "streams: wrong partition count",
    "streams: partition added",
    "streams: internal topic created",
    "streams: internal topic created again",
    "streams: settled",
};
static const char *const checked_of_streams[] = {"ST1", "ST2", "ST3"};

/* The same for the seeds with tiered topics. */
static const char *const expected_of_tiers[] = {
    "tier: object committed",
    "tier: range downloaded",
    "tier: tiered offset found by time",
    "tier: tiered epoch looked up",
    "tier: transaction open at the tiered end",
    "tier: start offset raised",
    "tier: obsolete key swept",
    "tier: orphan swept",
    "tier: folder emptied",
    "tier: late PUT",
    "tier: late DELETE",
    "tier: response damaged",
    "tier: request cancelled",
    "tier: copying paused",
    "tier: tiering ended",
    "tier: topic restored",
    "tier: stale replica elected",
    "tier: prefix claimed",
    "tier: claim in the wrong order",
    "tier: object of several blocks",
    "tier: page committed",
    "tier: restore rehearsed",
    "tier: restored as of a time",
    "tier: restored from the earliest",
    "tier: chain of manifests borrowed",
    "tier: segment evicted",
};
static const char *const checked_of_tiers[] = {
    "TS1",       "TS2",     "TS3",     "TS5",     "TS6",  "TS7",   "TS8",       "TS9", "TS10",
    "retention", "restore", "backlog", "garbage", "TS12", "as-of", "rehearsal", "TS15"};

/* The same for the seeds that undo deletions. */
static const char *const expected_of_undos[] = {
    "undo: records deleted",
    "undo: records taken by a retention",
    "undo: deleted records purged",
    "undo: topic deleted",
    "undo: topic deleted with a purge",
    "undo: deleted topic purged",
    "undo: topic restored under its name",
    "undo: topic restored under a new name",
    "undo: restored topic read",
    "undo: restored records read",
    "undo: restore without a broker",
    "undo: restore sent twice",
    "undo: purge between a plan and its restore",
};
static const char *const checked_of_undos[] = {"KP1", "KP2",     "KP3",   "KP4",
                                               "KP7", "outcome", "offset"};

struct total {
    char what[72];
    bool is_check;
    uint64_t seeds, times;
};

struct totals {
    struct total v[TOTALS_MAX];
    size_t count;
    uint64_t seeds, failed, operations, virtual_ns, compared;
    uint64_t hash; /* the sum of all trace hashes */
};

struct arguments {
    uint64_t seeds, first, seed;
    bool has_seed, trace, mutants, shrink, queues, streams, tiers;
    int jobs, mutant, only;
    const char *ledger, *tree, *plan, *regressions;
    unsigned limit_s;
};

static struct total *total_of(struct totals *t, const char *what, bool is_check)
{
    for (size_t i = 0; i < t->count; i++)
        if (t->v[i].is_check == is_check && strcmp(t->v[i].what, what) == 0)
            return &t->v[i];
    CHECK(t->count < TOTALS_MAX);
    t->v[t->count].is_check = is_check;
    snprintf(t->v[t->count].what, sizeof t->v[0].what, "%s", what);
    return &t->v[t->count++];
}

static void add_up(struct totals *t, const struct seed_result *r)
{
    t->seeds++;
    t->hash += r->hash;
    t->operations += r->operations;
    t->virtual_ns += r->virtual_ns;
    for (size_t i = 0; i < r->count; i++) {
        struct total *x = total_of(t, r->counts[i].what, r->counts[i].is_check);

        x->seeds += r->counts[i].times > 0;
        x->times += r->counts[i].times;
    }
}

static void print_failure(const struct seed_result *r, int mutant)
{
    static const char *const how[] = {"is well", "broke a promise", "crashed", "hangs"};
    char plan[96];

    plan_format(&r->plan, plan);
    printf("\nseed %" PRIu64 " %s", r->plan.seed, how[r->end]);
    if (r->end == SEED_VIOLATION)
        printf(": %s: %s", r->invariant, r->text);
    else if (r->signal != 0)
        printf(" (%s)", strsignal(r->signal));
    printf("\n  again: ./dev sim %" PRIu64 " --trace --plan %s", r->plan.seed, plan);
    if (mutant != 0)
        printf(" --mutant %d", mutant);
    printf("\n");
    if (r->output == NULL)
        return;

    size_t skip = r->output_size > OUTPUT_SHOWN_MAX ? r->output_size - OUTPUT_SHOWN_MAX : 0;

    printf("%s\n", r->output + skip);
}

static double wall_s(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* ---- the ledger ---- */

struct ledger {
    char *path;
    struct {
        uint64_t first, count;
    } * ranges;
    size_t range_count;
    uint64_t *mutants; /* [number]: the seed that caught it, + 1 */
};

#define MUTANT_MAX 1000

static void ledger_line(struct ledger *l, const char *line)
{
    uint64_t a, b;

    if (sscanf(line, "mutant %" SCNu64 " %" SCNu64, &a, &b) == 2 && a < MUTANT_MAX) {
        l->mutants[a] = b + 1;
    } else if (sscanf(line, "%" SCNu64 " %" SCNu64, &a, &b) == 2) {
        l->ranges = xrealloc(l->ranges, (l->range_count + 1) * sizeof *l->ranges);
        l->ranges[l->range_count].first = a;
        l->ranges[l->range_count++].count = b;
    }
}

static void ledger_append(const struct ledger *l, const char *format, ...) PRINTF(2, 3);
static void ledger_append(const struct ledger *l, const char *format, ...)
{
    va_list args;
    FILE *f;

    if (l->path == NULL)
        return;
    f = fopen(l->path, "a");
    if (f == NULL) {
        fprintf(stderr, "%s: %s\n", l->path, strerror(errno));
        exit(2);
    }
    va_start(args, format);
    vfprintf(f, format, args);
    va_end(args);
    fclose(f);
}

static void ledger_open(struct ledger *l, const struct arguments *a)
{
    char line[256], tree[200];
    bool ours = false, found = false;
    FILE *f;

    *l = (struct ledger){.mutants = xcalloc(MUTANT_MAX, sizeof *l->mutants)};
    if (a->ledger == NULL)
        return;
    l->path = xstrdup(a->ledger);
    f = fopen(l->path, "r");
    while (f != NULL && fgets(line, sizeof line, f) != NULL) {
        if (sscanf(line, "tree %199s", tree) == 1) {
            ours = strcmp(tree, a->tree) == 0;
            found = found || ours;
        } else if (ours) {
            ledger_line(l, line);
        }
    }
    if (f != NULL)
        fclose(f);
    if (!found || !ours)
        ledger_append(l, "tree %s\n", a->tree);
}

static bool ledger_has(const struct ledger *l, uint64_t first, uint64_t count)
{
    for (size_t i = 0; i < l->range_count; i++)
        if (first >= l->ranges[i].first && first + count <= l->ranges[i].first + l->ranges[i].count)
            return true;
    return false;
}

static void ledger_close(struct ledger *l)
{
    free(l->path);
    free(l->ranges);
    free(l->mutants);
}

/* ---- many seeds ---- */

struct many {
    const struct arguments *a;
    struct farm *farm;
    struct totals *totals;
    uint64_t chunk_failed;
};

/* The same seed gives the same hash: for one in a hundred, on each path of the CRC in turn. */
static void compare_hash(struct many *m, const struct seed_result *r)
{
    struct farm_options o = {.jobs = 1,
                             .limit_s = m->a->limit_s,
                             .crc_path = 1 + (int)(r->plan.seed / 100 % CRC32C_PATH_COUNT)};
    struct seed_result again;

    if (r->end != SEED_OK || r->plan.seed % 100 != 7)
        return;
    farm_run(&o, &r->plan, &again);
    m->totals->compared++;
    if (again.hash != r->hash) {
        printf("\nseed %" PRIu64 " is not deterministic: trace hashes %" PRIx64 " and %" PRIx64
               "\n",
               r->plan.seed, r->hash, again.hash);
        m->totals->failed++;
        m->chunk_failed++;
    }
    seed_result_deinit(&again);
}

static void name_if_small(const struct seed_result *r)
{
    for (size_t i = 0; i < r->count; i++) {
        const char *what = r->counts[i].what;

        if (strcmp(what, TOO_FEW_FAULTS) == 0 || strcmp(what, TOO_FEW_OPERATIONS) == 0)
            printf("seed %" PRIu64 " had %s\n", r->plan.seed, what);
    }
    fflush(stdout);
}

static void take_one(struct many *m)
{
    struct seed_result r;

    farm_wait(m->farm, &r);
    add_up(m->totals, &r);
    if (m->a->plan == NULL)
        name_if_small(&r);
    if (r.end != SEED_OK) {
        m->chunk_failed++;
        if (m->totals->failed++ < SHOWN_FAILURES)
            print_failure(&r, m->a->mutant);
        else
            printf("seed %" PRIu64 ": %s %s\n", r.plan.seed, r.invariant, r.text);
        fflush(stdout);
    }
    compare_hash(m, &r);
    seed_result_deinit(&r);
}

static void run_chunk(struct many *m, struct ledger *l, uint64_t first, uint64_t count)
{
    m->chunk_failed = 0;
    for (uint64_t i = 0; i < count; i++) {
        struct plan p;

        plan_draw(&p, first + i);
        if (m->a->plan != NULL)
            CHECK(plan_apply(&p, m->a->plan));
        if (m->a->queues)
            plan_add_queue(&p);
        if (m->a->streams)
            plan_add_streams(&p);
        if (m->a->tiers)
            plan_add_tiers(&p);
        if (farm_running(m->farm) >= m->a->jobs)
            take_one(m);
        farm_start(m->farm, &p);
    }
    while (farm_running(m->farm) > 0)
        take_one(m);
    if (m->chunk_failed == 0)
        ledger_append(l, "%" PRIu64 " %" PRIu64 "\n", first, count);
}

/* 1: it should have happened, or have been checked, and was not. */
static int check_total(struct totals *t, const char *what, bool is_check)
{
    uint64_t least = t->seeds >= 10000 ? t->seeds / 100 : 1;
    uint64_t seeds = total_of(t, what, is_check)->seeds;

    if (seeds >= least)
        return 0;
    printf("too rare: %s\"%s\" in %" PRIu64 " seeds of %" PRIu64 "\n",
           is_check ? "a check of " : "", what, seeds, t->seeds);
    return 1;
}

/* 1: there were seeds that are too little to count as one. */
static int check_never(struct totals *t, const char *what)
{
    uint64_t seeds = total_of(t, what, false)->seeds;

    if (seeds > 0)
        printf("%" PRIu64 " seeds had %s\n", seeds, what);
    return seeds > 0;
}

static int check_one(struct totals *t, const char *kind, const char *name)
{
    char what[80];

    snprintf(what, sizeof what, "%s%s", kind, name);
    return check_total(t, what, false);
}

static int check_all(struct totals *t, const char *const *what, size_t count, bool is_check)
{
    int rare = 0;

    for (size_t i = 0; i < count; i++)
        rare += check_total(t, what[i], is_check);
    return rare;
}

/* How much is too rare. Some things need several nodes, or a plan that names them. */
static int check_rare(struct totals *t, const char *plan)
{
    bool one_node = plan != NULL && strncmp(plan, "n=1", 3) == 0;
    int faults = one_node ? FAULT_ALONE_COUNT : plan != NULL ? FAULT_LATER : FAULT_COUNT;
    int rare = 0;

    for (int i = 0; i < faults; i++)
        rare += check_one(t, "fault: ", fault_name((enum fault_kind)i));
    for (int i = 0; i < (plan != NULL ? WORKLOAD_LATER : WORKLOAD_COUNT); i++)
        rare += check_one(t, "client: ", workload_name((enum workload)i));
    rare += check_all(t, expected, ARRAY_COUNT(expected), false);
    rare += check_all(t, checked, ARRAY_COUNT(checked), true);
    if (!one_node) {
        rare += check_all(t, expected_of_clusters, ARRAY_COUNT(expected_of_clusters), false);
        rare += check_all(t, checked_of_clusters, ARRAY_COUNT(checked_of_clusters), true);
    }
    if (plan == NULL) {
        rare += check_never(t, TOO_FEW_FAULTS) + check_never(t, TOO_FEW_OPERATIONS);
        rare += check_all(t, expected_later, ARRAY_COUNT(expected_later), false);
        rare += check_all(t, checked_later, ARRAY_COUNT(checked_later), true);
    }
    return rare;
}

static int check_rare_of_links(struct totals *t)
{
    uint64_t all = t->seeds;
    int rare = 0;

    t->seeds = total_of(t, SITES_RUN, false)->seeds;
    if (t->seeds >= CHUNK)
        rare = check_all(t, expected_of_links, ARRAY_COUNT(expected_of_links), false) +
               check_all(t, checked_of_links, ARRAY_COUNT(checked_of_links), true);
    t->seeds = all;
    return rare;
}

static int check_rare_of_rescues(struct totals *t)
{
    uint64_t all = t->seeds;
    int rare = 0;

    t->seeds = total_of(t, RESCUE_RUN, false)->seeds;
    if (t->seeds >= CHUNK)
        rare = check_all(t, expected_of_rescues, ARRAY_COUNT(expected_of_rescues), false) +
               check_all(t, checked_of_rescues, ARRAY_COUNT(checked_of_rescues), true);
    t->seeds = all;
    return rare;
}

static int check_rare_of_queues(struct totals *t)
{
    uint64_t all = t->seeds;
    int rare = 0;

    t->seeds = total_of(t, QUEUE_RUN, false)->seeds;
    if (t->seeds >= CHUNK)
        rare = check_all(t, expected_of_queues, ARRAY_COUNT(expected_of_queues), false) +
               check_all(t, checked_of_queues, ARRAY_COUNT(checked_of_queues), true);
    t->seeds = all;
    return rare;
}

static int check_rare_of_readers(struct totals *t)
{
    uint64_t all = t->seeds;
    int rare = 0;

    t->seeds = total_of(t, GROUP_READERS_RUN, false)->seeds;
    if (t->seeds >= CHUNK)
        rare = check_all(t, expected_of_readers, ARRAY_COUNT(expected_of_readers), false) +
               check_total(t, "no-skip", true);
    t->seeds = all;
    return rare;
}

static int check_rare_of_streams(struct totals *t)
{
    uint64_t all = t->seeds;
    int rare = 0;

    t->seeds = total_of(t, STREAMS_RUN, false)->seeds;
    if (t->seeds >= CHUNK)
        rare = check_all(t, expected_of_streams, ARRAY_COUNT(expected_of_streams), false) +
               check_all(t, checked_of_streams, ARRAY_COUNT(checked_of_streams), true);
    t->seeds = all;
    return rare;
}

static int check_rare_of_tiers(struct totals *t)
{
    uint64_t all = t->seeds;
    int rare = 0;

    t->seeds = total_of(t, TIER_RUN, false)->seeds;
    if (t->seeds >= CHUNK)
        rare = check_all(t, expected_of_tiers, ARRAY_COUNT(expected_of_tiers), false) +
               check_all(t, checked_of_tiers, ARRAY_COUNT(checked_of_tiers), true);
    t->seeds = all;
    return rare;
}

static int check_rare_of_undos(struct totals *t)
{
    uint64_t all = t->seeds;
    int rare = 0;

    t->seeds = total_of(t, UNDO_RUN, false)->seeds;
    if (t->seeds >= CHUNK)
        rare = check_all(t, expected_of_undos, ARRAY_COUNT(expected_of_undos), false) +
               check_all(t, checked_of_undos, ARRAY_COUNT(checked_of_undos), true);
    t->seeds = all;
    return rare;
}

static int compare_totals(const void *a, const void *b)
{
    return strcmp(((const struct total *)a)->what, ((const struct total *)b)->what);
}

static void print_excuses(struct totals *t)
{
    printf("\n%-22s %-6s %10s %12s\n", "excuse", "effect", "in seeds", "times");
    for (int i = 0; i < EXCUSE_COUNT; i++) {
        const struct excuse_row *e = excuse_row((enum excuse)i);
        const struct total *x = total_of(t, e->counter, false);

        printf("%-22s %-6s %10" PRIu64 " %12" PRIu64 "  %s\n", e->name, e->effect, x->seeds,
               x->times, e->text);
    }
}

static void print_totals(struct totals *t, double seconds)
{
    qsort(t->v, t->count, sizeof t->v[0], compare_totals);
    printf("\n%-52s %10s %12s\n", "happened", "in seeds", "times");
    for (size_t i = 0; i < t->count; i++)
        if (!t->v[i].is_check && strncmp(t->v[i].what, EXCUSE_PREFIX, strlen(EXCUSE_PREFIX)) != 0)
            printf("%-52s %10" PRIu64 " %12" PRIu64 "\n", t->v[i].what, t->v[i].seeds,
                   t->v[i].times);
    printf("\n%-52s %10s %12s\n", "invariant", "in seeds", "checks");
    for (size_t i = 0; i < t->count; i++)
        if (t->v[i].is_check)
            printf("%-52s %10" PRIu64 " %12" PRIu64 "\n", t->v[i].what, t->v[i].seeds,
                   t->v[i].times);
    print_excuses(t);
    printf("\n%" PRIu64 " seeds in %.1f s (%.2f seeds/s), %.0f virtual seconds, %" PRIu64
           " operations, %" PRIu64 " compared with themselves, %" PRIu64 " failed\n",
           t->seeds, seconds, (double)t->seeds / MAX(seconds, 0.001), (double)t->virtual_ns / 1e9,
           t->operations, t->compared, t->failed);
    printf("trace hash %" PRIx64 "\n", t->hash);
}

static int run_many(const struct arguments *a)
{
    struct totals *t = xcalloc(1, sizeof *t);
    struct farm *farm = farm_new(
        &(struct farm_options){.jobs = a->jobs, .mutant = a->mutant, .limit_s = a->limit_s});
    struct many m = {.a = a, .farm = farm, .totals = t};
    struct ledger l;
    double begin = wall_s();
    uint64_t skipped = 0;
    int rare = 0;

    ledger_open(&l, a);
    for (uint64_t done = 0; done < a->seeds; done += CHUNK) {
        uint64_t count = MIN(a->seeds - done, (uint64_t)CHUNK);

        if (ledger_has(&l, a->first + done, count))
            skipped += count;
        else
            run_chunk(&m, &l, a->first + done, count);
    }
    print_totals(t, wall_s() - begin);
    if (skipped > 0)
        printf("%" PRIu64 " seeds more had passed before, by the ledger\n", skipped);
    if (t->seeds >= CHUNK && !a->tiers &&
        (a->plan == NULL || (strstr(a->plan, "l=1") == NULL && strstr(a->plan, "d=") == NULL)))
        rare = check_rare(t, a->plan);
    rare += check_rare_of_links(t) + check_rare_of_rescues(t);
    if (a->plan == NULL)
        rare += check_rare_of_queues(t) + check_rare_of_readers(t) + check_rare_of_streams(t) +
                check_rare_of_tiers(t) + check_rare_of_undos(t);
    ledger_close(&l);
    farm_free(farm);

    bool failed = t->failed > 0 || rare > 0;

    free(t);
    return failed ? 1 : 0;
}

/* ---- one seed ---- */

static bool draw_plan(const struct arguments *a, uint64_t seed, struct plan *p)
{
    plan_draw(p, seed);
    if (a->plan == NULL || plan_apply(p, a->plan))
        return true;
    fprintf(stderr,
            "--plan: expected n=NODES,w=HEX,f=HEX,s=MILLISECONDS,c=CLIENTS,m=0|1,e=HEX,"
            "l=0|1,k=HEX,d=DISASTERS,o=HEX,q=HEX,t=HEX,b=HEX, found %s\n",
            a->plan);
    return false;
}

static void print_plan(const struct plan *p)
{
    char text[96];

    plan_format(p, text);
    printf("seed %" PRIu64 ": plan %s, %d workers,", p->seed, text, p->workers);
    for (int i = 0; i < QUEUE_KIND_COUNT; i++)
        if (plan_queue_has(p, (enum queue_kind)i))
            printf(" [%s]", queue_kind_name((enum queue_kind)i));
    for (int i = 0; i < STREAMS_KIND_COUNT; i++)
        if ((p->streams_kinds & 1u << i) != 0)
            printf(" [%s]", streams_kind_name((enum streams_kind)i));
    for (int i = 0; i < TIER_RUN_KIND_COUNT; i++)
        if ((p->tier_kinds & 1u << i) != 0)
            printf(" [%s]", tier_run_kind_name((enum tier_run_kind)i));
    if (p->disasters > 0) {
        for (int i = 0; i < RESCUE_KIND_COUNT; i++)
            if ((p->rescue_kinds & 1u << i) != 0)
                printf(" [%s]", rescue_kind_name((enum rescue_kind)i));
        printf("\n");
        return;
    }
    printf(" faults:");
    for (int i = 0; i < FAULT_COUNT; i++)
        if ((p->faults & (1u << i)) != 0)
            printf(" [%s]", fault_name((enum fault_kind)i));
    printf("; clients:");
    for (int i = 0; i < LINK_KIND_COUNT && p->has_link; i++)
        if ((p->link_kinds & 1u << i) != 0)
            printf(" [%s]", link_kind_name((enum link_kind)i));
    for (int i = 0; i < WORKLOAD_COUNT && !p->has_link; i++)
        if (p->clients[i] > 0)
            printf(" %d [%s]", p->clients[i], workload_name((enum workload)i));
    printf("\n");
}

static int run_one(const struct arguments *a)
{
    struct farm_options o = {
        .jobs = 1, .trace = a->trace, .mutant = a->mutant, .limit_s = a->limit_s};
    struct totals *t = xcalloc(1, sizeof *t);
    double begin = wall_s();
    struct seed_result r;
    struct plan p;
    int code;

    if (!draw_plan(a, a->seed, &p))
        return 2;
    print_plan(&p);
    farm_run(&o, &p, &r);
    add_up(t, &r);
    if (r.end != SEED_OK)
        print_failure(&r, a->mutant);
    else
        print_totals(t, wall_s() - begin);
    code = r.end == SEED_OK ? 0 : 1;
    seed_result_deinit(&r);
    free(t);
    return code;
}

static int run_shrink(const struct arguments *a)
{
    struct farm_options o = {.jobs = 1, .mutant = a->mutant, .limit_s = a->limit_s};
    char text[96];
    struct plan p;

    if (!draw_plan(a, a->seed, &p))
        return 2;
    print_plan(&p);
    shrink(&o, &p);
    print_plan(&p);
    plan_format(&p, text);
    printf("./dev sim %" PRIu64 " --trace --plan %s\n", p.seed, text);
    return 0;
}

/* ---- regressions: "SEED [PLAN]" on each line, with # comments; of one node without n= ---- */

static int run_regressions(const struct arguments *a)
{
    struct farm_options o = {.jobs = 1, .limit_s = a->limit_s};
    FILE *f = fopen(a->regressions, "r");
    char line[512], plan[96];
    int failed = 0, count = 0;

    if (f == NULL) {
        fprintf(stderr, "%s: %s\n", a->regressions, strerror(errno));
        return 2;
    }

    struct totals *t = xcalloc(1, sizeof *t);

    while (fgets(line, sizeof line, f) != NULL) {
        struct seed_result r;
        struct plan p;
        uint64_t seed;
        int fields = sscanf(line, "%" SCNu64 " %95[a-z=,0-9]", &seed, plan);

        if (fields < 1)
            continue;
        plan_draw(&p, seed);
        p.nodes = 1; /* unless the line says otherwise */
        p.extras = 0;
        p.has_link = false;
        p.disasters = 0;
        p.queue_kinds = 0;
        p.streams_kinds = 0;
        p.tier_kinds = 0;
        if (fields == 2 && !plan_apply(&p, plan)) {
            fprintf(stderr, "%s: not a plan: %s\n", a->regressions, plan);
            free(t);
            fclose(f);
            return 2;
        }
        farm_run(&o, &p, &r);
        add_up(t, &r);
        count++;
        if (r.end != SEED_OK) {
            failed++;
            print_failure(&r, 0);
        }
        seed_result_deinit(&r);
    }
    fclose(f);
    print_excuses(t);
    free(t);
    printf("%d of %d found seeds are well\n", count - failed, count);
    return failed > 0 ? 1 : 0;
}

/* ---- planted bugs ---- */

#ifdef FLUXMQ_MUTANTS

struct planted {
    int number;
    const char *plan, *what;
};

static bool passes_without(const struct arguments *a, const struct plan *p)
{
    struct farm_options o = {.jobs = 1, .limit_s = a->limit_s};
    struct seed_result r;
    bool well;

    farm_run(&o, p, &r);
    well = r.end == SEED_OK;
    if (!well)
        printf("seed %" PRIu64 " (n=%d) fails without a planted bug too: %s: %s\n", p->seed,
               p->nodes, r.invariant, r.text);
    seed_result_deinit(&r);
    return well;
}

/* Caught is what breaks a promise to clients; that a node crashes or gives up does not count. */
static bool is_harm(const struct seed_result *r)
{
    return r->end == SEED_VIOLATION && strcmp(r->invariant, "P10") != 0;
}

static bool catch_mutant(const struct arguments *a, const struct planted *m, uint64_t *caught_by)
{
    struct farm *farm = farm_new(
        &(struct farm_options){.jobs = a->jobs, .mutant = m->number, .limit_s = a->limit_s});
    uint64_t next = 0, tried = 0, crashes = 0;
    bool caught = false;

    while ((!caught && next < a->seeds) || farm_running(farm) > 0) {
        struct seed_result r;
        struct plan p;

        if (!caught && next < a->seeds && farm_running(farm) < a->jobs) {
            plan_draw(&p, a->first + next++);
            CHECK(plan_apply(&p, m->plan));
            if (a->plan != NULL)
                CHECK(plan_apply(&p, a->plan));
            farm_start(farm, &p);
            continue;
        }
        farm_wait(farm, &r);
        tried++;
        crashes += r.end != SEED_OK && !is_harm(&r);
        if (is_harm(&r) && !caught && passes_without(a, &r.plan)) {
            caught = true;
            *caught_by = r.plan.seed;
            printf("M%-4d %-58s seed %" PRIu64 " (%s) after %" PRIu64 ": %s: %s\n", m->number,
                   m->what, r.plan.seed, m->plan, tried, r.invariant, r.text);
        }
        seed_result_deinit(&r);
    }
    if (!caught)
        printf("M%-4d %-58s SURVIVED %" PRIu64 " seeds (%" PRIu64 " crashes)\n", m->number, m->what,
               tried, crashes);
    fflush(stdout);
    farm_free(farm);
    return caught;
}

static int run_mutants(const struct arguments *a)
{
    static const struct planted all[] = {
#define MUTANT_ROW_(n, plan, what) {n, plan, what},
        MUTANTS(MUTANT_ROW_)
#undef MUTANT_ROW_
    };
    struct ledger l;
    int survived = 0, planted = 0;

    ledger_open(&l, a);
    for (size_t i = 0; i < ARRAY_COUNT(all); i++) {
        uint64_t seed = 0;

        if (a->only != 0 && a->only != all[i].number)
            continue;
        planted++;
        if (l.mutants[all[i].number] > 0) {
            printf("M%-4d %-58s seed %" PRIu64 " (ledger)\n", all[i].number, all[i].what,
                   l.mutants[all[i].number] - 1);
            continue;
        }
        if (catch_mutant(a, &all[i], &seed))
            ledger_append(&l, "mutant %d %" PRIu64 "\n", all[i].number, seed);
        else
            survived++;
    }
    ledger_close(&l);
    printf("%d of %d survived\n", survived, planted);
    return survived > 0 ? 1 : 0;
}

#else

static int run_mutants(const struct arguments *a)
{
    (void)a;
    fprintf(stderr,
            "this build has no planted bugs: use the preset mutants (./dev sim --mutants)\n");
    return 2;
}

#endif

/* ---- arguments ---- */

static int usage(void)
{
    fprintf(stderr,
            "usage: fluxmq_sim --seeds N [--first S] [--jobs J] [--plan PLAN | --resume LEDGER "
            "--tree HASH]\n"
            "       fluxmq_sim --seeds N [--queues] [--streams] [--tiers] [--first S] [--jobs J] "
            "[--plan PLAN]\n"
            "       fluxmq_sim SEED [--trace] [--plan PLAN] [--mutant M]\n"
            "       fluxmq_sim --mutants [--seeds N] [--only M] [--resume LEDGER --tree HASH]\n"
            "       fluxmq_sim --shrink SEED [--plan PLAN] [--mutant M]\n"
            "       fluxmq_sim --regressions FILE\n");
    return 2;
}

static bool parse_number(const char *text, uint64_t *out)
{
    char *end = NULL;

    errno = 0;
    *out = strtoull(text, &end, 10);
    return errno == 0 && end != text && *end == '\0';
}

static bool parse_option(struct arguments *a, const char *name, const char *value)
{
    uint64_t number = 0;
    bool is_number = parse_number(value, &number);

    if (strcmp(name, "--resume") == 0)
        a->ledger = value;
    else if (strcmp(name, "--tree") == 0)
        a->tree = value;
    else if (strcmp(name, "--plan") == 0)
        a->plan = value;
    else if (strcmp(name, "--regressions") == 0)
        a->regressions = value;
    else if (!is_number)
        return false;
    else if (strcmp(name, "--seeds") == 0)
        a->seeds = number;
    else if (strcmp(name, "--first") == 0)
        a->first = number;
    else if (strcmp(name, "--jobs") == 0)
        a->jobs = (int)MIN(MAX(number, UINT64_C(1)), UINT64_C(64));
    else if (strcmp(name, "--mutant") == 0)
        a->mutant = (int)number;
    else if (strcmp(name, "--only") == 0)
        a->only = (int)number;
    else if (strcmp(name, "--limit") == 0)
        a->limit_s = (unsigned)number;
    else
        return false;
    return true;
}

static bool parse_arguments(struct arguments *a, int argc, char **argv)
{
    *a = (struct arguments){
        .jobs = (int)MIN(sysconf(_SC_NPROCESSORS_ONLN), 64L), .limit_s = 120, .tree = "unknown"};
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--trace") == 0) {
            a->trace = true;
        } else if (strcmp(argv[i], "--mutants") == 0) {
            a->mutants = true;
        } else if (strcmp(argv[i], "--shrink") == 0) {
            a->shrink = true;
        } else if (strcmp(argv[i], "--queues") == 0) {
            a->queues = true;
        } else if (strcmp(argv[i], "--streams") == 0) {
            a->streams = true;
        } else if (strcmp(argv[i], "--tiers") == 0) {
            a->tiers = true;
        } else if (argv[i][0] != '-') {
            if (a->has_seed || !parse_number(argv[i], &a->seed))
                return false;
            a->has_seed = true;
        } else if (i + 1 >= argc || !parse_option(a, argv[i], argv[i + 1])) {
            return false;
        } else {
            i++;
        }
    }
    return true;
}

int main(int argc, char **argv)
{
    struct arguments a;

    if (!parse_arguments(&a, argc, argv) || (a.ledger != NULL && a.plan != NULL) ||
        ((a.queues || a.streams || a.tiers) && (a.ledger != NULL || a.mutants || a.seeds == 0)))
        return usage();
    setvbuf(stdout, NULL, _IOLBF, 0);
    if (a.mutants) {
        a.seeds = a.seeds == 0 ? MUTANT_SEEDS : a.seeds;
        return run_mutants(&a);
    }
    if (a.regressions != NULL)
        return run_regressions(&a);
    if (a.has_seed)
        return a.shrink ? run_shrink(&a) : run_one(&a);
    return a.seeds > 0 ? run_many(&a) : usage();
}
