/* broker/commands/verify.c -- `fluxmq verify`, and the survey of directories that repair shares. */
#include "broker/commands/verify.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "broker/commands/files.h"
#include "broker/os/env_uv.h"
#include "protocol/base/bytes.h"
#include "storage/tools/offline_journal.h"
#include "broker/commands/commands.h"

/* ---- verify: which directories, and their partitions on the pool ---- */

void survey_verify_one(struct job *j)
{
    struct work_item *item = CONTAINER_OF(j, struct work_item, job);

    verify_partition(item->env, item->path, &item->facts, item->options, &item->report,
                     &item->summary);
}

static void add_item(struct survey *s, const struct log_dir_facts *facts, const char *path)
{
    const char *slash = strrchr(path, '/');
    struct work_item *item = xcalloc(1, sizeof *item);
    char topic[250] = "";
    int32_t partition = -1;

    (void)partition_folder_parse(slash != NULL ? slash + 1 : path, topic, &partition);
    log_dir_facts_of(facts, topic, partition, &item->facts);
    item->env = s->env;
    item->path = xstrdup(path);
    item->options = &s->options;
    item->job = (struct job){.work = survey_verify_one};
    s->items = xrealloc(s->items, (s->item_count + 1) * sizeof *s->items);
    s->items[s->item_count++] = item;
}

/* Absolute, without what "..", "." and links hide: so a partition's parent can be named. */
char *survey_resolve(const char *path)
{
    char *real = realpath(path, NULL);

    if (real == NULL)
        fprintf(stderr, "fluxmq: %s: %s\n", path, strerror(errno));
    return real;
}

/* A single partition is judged by what its directory says of it; the directory itself is not. */
static void add_partition(struct survey *s, const char *path)
{
    char *parent = xstrdup(path), *slash = strrchr(parent, '/');
    struct verify_report ignored = {.v = NULL};
    struct log_dir_facts facts;

    *(slash > parent ? slash : slash + 1) = '\0';
    log_dir_facts_read(&facts, s->env, parent, &ignored);
    verify_report_deinit(&ignored);
    add_item(s, &facts, path);
    log_dir_facts_deinit(&facts);
    free(parent);
}

bool survey_add_directory(struct survey *s, const char *argument)
{
    char *path = survey_resolve(argument);

    if (path == NULL)
        return false;
    if (verify_is_partition(s->env, path)) {
        add_partition(s, path);
        free(path);
        return true;
    }
    s->dirs = xrealloc(s->dirs, (s->dir_count + 1) * sizeof *s->dirs);

    struct log_dir_facts *facts = &s->dirs[s->dir_count++];

    log_dir_facts_read(facts, s->env, path, &s->report);
    for (size_t i = 0; i < facts->folder_count; i++) {
        size_t size = strlen(path) + strlen(facts->folders[i]) + 2;
        char *folder = xmalloc(size);

        (void)snprintf(folder, size, "%s/%s", path, facts->folders[i]);
        add_item(s, facts, folder);
        free(folder);
    }
    if (!facts->is_log_dir && facts->folder_count == 0) {
        fprintf(stderr, "fluxmq: %s: this is neither a log directory nor a partition directory\n",
                path);
        free(path);
        return false;
    }
    free(path);
    return true;
}

/* Whether a server has the directory open. Nothing is made that is not there. */
bool survey_is_locked(struct env *env, const char *directory, struct file **lock)
{
    struct errmsg why = {""};
    char path[PATH_MAX];
    struct file *f;

    *lock = NULL;
    (void)snprintf(path, sizeof path, "%s/.lock", directory);
    if (file_open(env, path, FILE_READ_ONLY, &f, &why) != ERR_NONE)
        return false;
    file_unref(f);
    return disk_lock(env, path, lock, &why) == ERR_EXISTS;
}

static void check_journals_unless_in_use(struct survey *s)
{
    struct file *lock;

    for (size_t i = 0; i < s->dir_count; i++) {
        if (survey_is_locked(s->env, s->dirs[i].path, &lock))
            fprintf(stderr,
                    "fluxmq verify: a server has %s open, so its current writes may be reported as "
                    "damage; stop it for a reliable result\n",
                    s->dirs[i].path);
        else
            offline_journal_verify(s->env, &s->dirs[i], &s->report);
        if (lock != NULL)
            file_unref(lock);
    }
}

/* Everything on the pool; comes back when all is done. */
void survey_run(struct survey *s)
{
    for (size_t i = 0; i < s->item_count; i++)
        env_pool_submit(s->env, JOB_LONG, &s->items[i]->job);
    env_uv_free(s->env); /* runs what is queued */
    s->env = NULL;

    struct partition_summary *all = xcalloc(s->item_count + 1, sizeof *all);

    for (size_t i = 0; i < s->item_count; i++) {
        all[i] = s->items[i]->summary;
        verify_report_merge(&s->report, &s->items[i]->report);
    }
    verify_together(s->dirs, s->dir_count, all, s->item_count, &s->report);
    free(all);
}

void survey_deinit(struct survey *s)
{
    for (size_t i = 0; i < s->item_count; i++) {
        verify_report_deinit(&s->items[i]->report);
        free(s->items[i]->path);
        free(s->items[i]);
    }
    for (size_t i = 0; i < s->dir_count; i++)
        log_dir_facts_deinit(&s->dirs[i]);
    free(s->items);
    free(s->dirs);
    verify_report_deinit(&s->report);
    if (s->env != NULL)
        env_uv_free(s->env);
}

/* ---- verify: what it says ---- */

static const char *weight_name(enum finding_weight weight)
{
    static const char *const names[] = {"note", "after a crash", "damage"};

    return names[weight];
}

void survey_print_findings(const struct verify_report *r)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct finding *f = &r->v[i];

        printf("%s: %s:%" PRIu64 ": %s: %s\n", weight_name(f->weight), f->path, f->position,
               finding_kind_name(f->kind), f->text);
    }
}

double survey_seconds_now(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* ---- the quorum's files, which lie in the first log directory ---- */

static void print_raft_finding(void *ctx, const struct raft_finding *f)
{
    const struct raft_look *l = ctx;

    printf("%s: %s/%s:%" PRIu64 ": raft file: %s\n",
           weight_name(f->kind == RAFT_TORN ? FINDING_CRASH : FINDING_DAMAGE), l->directory,
           f->file, f->offset, f->what);
}

/* False: the directory's raft files cannot be read. */
bool survey_look_at_raft(struct survey *s, const char *log_dir, struct raft_look *l)
{
    struct errmsg why = {""};
    struct raft_files_options o = {
        .env = s->env, .dir = l->directory, .on_finding = print_raft_finding, .ctx = l};

    (void)snprintf(l->directory, sizeof l->directory, "%s/fluxmq-raft", log_dir);
    if (raft_files_check(&o, &l->report, &why) == ERR_NONE) {
        raft_notes_check(&o, &l->report);
        return true;
    }
    fprintf(stderr, "fluxmq: %s\n", why.text);
    return false;
}

bool survey_check_raft(struct survey *s)
{
    bool ok = true;

    for (size_t i = 0; i < s->dir_count; i++) {
        struct raft_look l = {.directory = ""};

        ok = survey_look_at_raft(s, s->dirs[i].path, &l) && ok;
        s->report.bytes += l.report.bytes_total;
        s->report.weights[FINDING_DAMAGE] += (uint64_t)l.report.corrupt_count;
        s->report.weights[FINDING_CRASH] += (uint64_t)l.report.torn_count;
    }
    return ok;
}

int survey_print_summary(const struct survey *s, double seconds)
{
    const struct verify_report *r = &s->report;
    uint64_t counted = r->weights[FINDING_DAMAGE] + (s->strict ? r->weights[FINDING_CRASH] : 0);

    printf("checked %" PRIu64 " bytes in %.2f s (%.2f GB/s): %" PRIu64 " partitions, %" PRIu64
           " segments, %" PRIu64 " batches, %" PRIu64 " records\n",
           r->bytes, seconds, seconds > 0 ? (double)r->bytes / 1e9 / seconds : 0.0, r->partitions,
           r->segments, r->batches, r->records);
    printf("found %" PRIu64 " %s of damage, %" PRIu64
           " %s of a crash that the next start repairs%s, %" PRIu64 " %s\n",
           r->weights[FINDING_DAMAGE], r->weights[FINDING_DAMAGE] == 1 ? "case" : "cases",
           r->weights[FINDING_CRASH], r->weights[FINDING_CRASH] == 1 ? "trace" : "traces",
           s->strict ? " (counted: --strict)" : "", r->weights[FINDING_NOTE],
           r->weights[FINDING_NOTE] == 1 ? "note" : "notes");
    return counted > 0 ? EXIT_FINDING : EXIT_OK;
}

/* ---- verify --compare: the same partitions in the directories of several nodes ---- */

/* A partition's folder in one of the directories. */
struct place {
    const char *name; /* "TOPIC-N" */
    const struct log_dir_facts *dir;
};

struct partition_comparison {
    struct job job;
    struct env *env;
    const char *name;
    struct compared_replica *replicas;
    int count;
    struct verify_report report;
};

static int by_name(const void *a, const void *b)
{
    const struct place *x = a, *y = b;
    int c = strcmp(x->name, y->name);

    return c != 0 ? c : (x->dir > y->dir) - (x->dir < y->dir); /* in the order of the arguments */
}

static void compare_one(struct job *j)
{
    struct partition_comparison *c = CONTAINER_OF(j, struct partition_comparison, job);

    verify_compare(c->env, c->name, c->replicas, c->count, &c->report);
}

static void fill_comparison(struct partition_comparison *c, struct survey *s,
                            const struct place *places, int count)
{
    *c = (struct partition_comparison){
        .job = {.work = compare_one},
        .env = s->env,
        .name = places->name,
        .replicas = xcalloc((size_t)count, sizeof *c->replicas),
        .count = count,
    };
    for (int i = 0; i < count; i++) {
        struct compared_replica *r = &c->replicas[i];
        size_t size = strlen(places[i].dir->path) + strlen(c->name) + 2;
        char topic[250], *path = xmalloc(size);
        int32_t partition;

        (void)snprintf(path, size, "%s/%s", places[i].dir->path, c->name);
        r->path = path;
        r->directory = places[i].dir->path;
        if (partition_folder_parse(c->name, topic, &partition))
            log_dir_facts_of(places[i].dir, topic, partition, &r->facts);
    }
}

static void comparison_deinit(struct partition_comparison *c)
{
    for (int i = 0; i < c->count; i++)
        free((char *)(uintptr_t)c->replicas[i].path);
    free(c->replicas);
}

/* Which partitions there are, by name; malloc'ed. */
static struct place *list_places(const struct survey *s, size_t *count)
{
    struct place *places;
    size_t n = 0;

    for (size_t i = 0; i < s->dir_count; i++)
        n += s->dirs[i].folder_count;
    places = xcalloc(n + 1, sizeof *places);
    *count = n;
    for (size_t i = 0, at = 0; i < s->dir_count; i++)
        for (size_t k = 0; k < s->dirs[i].folder_count; k++)
            places[at++] = (struct place){s->dirs[i].folders[k], &s->dirs[i]};
    if (n > 0)
        qsort(places, n, sizeof *places, by_name);
    return places;
}

static int print_comparison(const struct survey *s, size_t alone)
{
    const struct verify_report *r = &s->report;
    uint64_t counted = r->weights[FINDING_DAMAGE] + (s->strict ? r->weights[FINDING_CRASH] : 0);

    if (r->compacted > 0)
        printf("compared the last value of each key in the compacted part of %" PRIu64
               " partition%s; those batches are not counted below\n",
               r->compacted, r->compacted == 1 ? "" : "s");
    printf("compared %" PRIu64 " partitions: %" PRIu64 " batches with %" PRIu64
           " bytes are the same everywhere; %zu partitions are in only one directory\n",
           r->partitions, r->batches, r->bytes, alone);
    printf("found %" PRIu64 " differences, and %" PRIu64
           " in records that are not known to be committed%s\n",
           r->weights[FINDING_DAMAGE], r->weights[FINDING_CRASH],
           s->strict ? " (counted: --strict)" : "");
    return counted > 0 ? EXIT_FINDING : EXIT_OK;
}

static int compare_all(struct survey *s)
{
    size_t count, comparisons = 0, alone = 0;
    struct place *places = list_places(s, &count);
    struct partition_comparison *all = xcalloc(count + 1, sizeof *all);

    for (size_t i = 0, end; i < count; i = end) {
        for (end = i + 1; end < count && strcmp(places[end].name, places[i].name) == 0;)
            end++;
        if (end - i > 1)
            fill_comparison(&all[comparisons++], s, &places[i], (int)(end - i));
        else
            alone++;
    }
    for (size_t i = 0; i < comparisons; i++)
        env_pool_submit(s->env, JOB_LONG, &all[i].job);
    env_uv_free(s->env); /* runs what is queued */
    s->env = NULL;
    for (size_t i = 0; i < comparisons; i++) {
        verify_report_merge(&s->report, &all[i].report);
        comparison_deinit(&all[i]);
    }
    free(all);
    free(places);
    survey_print_findings(&s->report);
    return print_comparison(s, alone);
}

static bool add_compared(struct survey *s, const char *argument)
{
    struct verify_report ignored = {.v = NULL}; /* verify without --compare tells */
    char *path = survey_resolve(argument);

    if (path == NULL)
        return false;
    s->dirs = xrealloc(s->dirs, (s->dir_count + 1) * sizeof *s->dirs);
    log_dir_facts_read(&s->dirs[s->dir_count], s->env, path, &ignored);
    verify_report_deinit(&ignored);
    free(path);
    if (s->dirs[s->dir_count++].is_log_dir)
        return true;
    fprintf(stderr, "fluxmq verify --compare: this is not a log directory: %s\n", argument);
    return false;
}

static int run_verify(struct cli *cli)
{
    struct survey s = {
        .options = {.deep = cli_has(cli, "--deep"), .allow_gaps = cli_has(cli, "--allow-gaps")},
        .strict = cli_has(cli, "--strict"),
        .compare = cli_has(cli, "--compare")};
    long cores = sysconf(_SC_NPROCESSORS_ONLN);
    double began = survey_seconds_now();

    if (s.compare && cli->options.operand_count < 2)
        return admin_fail(cli->admin, EXIT_USAGE, "--compare needs at least two directories");
    s.env = cli_open_env((int)cli_number(cli, "--jobs", MIN(MAX(cores, 1L), 64L)));

    int code = s.env != NULL ? EXIT_OK : EXIT_USAGE;

    for (int i = 0; code == EXIT_OK && i < cli->options.operand_count; i++)
        if (!(s.compare ? add_compared : survey_add_directory)(&s, cli->options.operands[i]))
            code = EXIT_USAGE;
    if (code == EXIT_OK)
        check_journals_unless_in_use(&s);
    if (code == EXIT_OK && s.compare) {
        code = compare_all(&s);
    } else if (code == EXIT_OK) {
        bool readable = survey_check_raft(&s);

        survey_run(&s);
        survey_print_findings(&s.report);
        code = survey_print_summary(&s, survey_seconds_now() - began);
        if (!readable)
            code = EXIT_FINDING;
    }
    survey_deinit(&s);
    return code;
}

static const struct cli_flag flags[] = {
    {.name = "--jobs",
     .value = "N",
     .help = "check N partitions at a time (default: one for each core)",
     .min = 1,
     .max = 256},
    {.name = "--deep", .help = "decompress the batches and check each record"},
    {.name = "--strict", .help = "also fail on traces of a crash that the next start would repair"},
    {.name = "--allow-gaps", .help = "accept missing offsets anywhere, not only in compacted logs"},
    {.name = "--compare", .help = "compare the directories of several nodes"},
    {0},
};

static const struct cli_action actions[] = {
    {.operands = "DIR...",
     .operands_min = 1,
     .operands_max = -1,
     .description =
         "Checks the data directories of a stopped fluxmq or Kafka node: the checksums and offsets "
         "of all batches, leader epochs, indexes and producer snapshots. It prints one line for "
         "each finding, with the file and the position, and changes nothing.\n"
         "With --compare, it compares the directories of several nodes batch by batch. It prints "
         "one line for each range of offsets in which replicas differ, with their checksums. "
         "Replicas may differ above the lower high watermark until they have caught up, so such a "
         "difference fails the check only with --strict. Where a log is compacted, it compares the "
         "last value of each key instead.",
     .examples = "fluxmq verify --deep data\n"
                 "fluxmq verify --compare node1/data node2/data\n",
     .flags = flags,
     .run = run_verify},
    {0},
};

const struct cli_command verify_command = {
    .name = "verify",
    .summary = "check the data directories of a stopped node",
    .actions = actions,
    .is_local = true,
    .last_value_wins = true,
    .exit_codes = "0 no problem was found, 1 a problem was found, 2 wrong usage"};
