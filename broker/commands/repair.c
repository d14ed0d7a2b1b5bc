/* broker/commands/repair.c -- `fluxmq repair`. */
#include <stdlib.h>
#include <string.h>

#include "broker/commands/files.h"
#include "broker/commands/recover.h"
#include "broker/commands/verify.h"
#include "storage/tools/offline_journal.h"
#include "storage/tools/repair.h"
#include "broker/commands/commands.h"

static bool contradicts_checkpoints(const struct verify_report *r)
{
    for (size_t i = 0; i < r->count; i++) {
        if (r->v[i].weight == FINDING_DAMAGE &&
            (r->v[i].kind == FINDING_CHECKPOINT || r->v[i].kind == FINDING_LOG_END))
            return true;
    }
    return false;
}

/* Looks at everything and plans; the findings are printed on the way. */
static void make_plan(struct survey *s, struct repair_plan *plan)
{
    struct partition_summary *all = xcalloc(s->item_count + 1, sizeof *all);
    bool contradicted = false;

    for (size_t i = 0; i < s->item_count; i++) {
        struct work_item *item = s->items[i];

        survey_verify_one(&item->job);
        survey_print_findings(&item->report);
        repair_plan_partition(plan, s->env, item->path, &item->facts, &item->report);
        contradicted = contradicted || contradicts_checkpoints(&item->report);
        all[i] = item->summary;
    }
    verify_together(s->dirs, s->dir_count, all, s->item_count, &s->report);
    free(all);
    survey_print_findings(&s->report);
    for (size_t i = 0; i < s->dir_count; i++)
        repair_plan_dir(plan, &s->dirs[i], &s->report, contradicted);
}

static void print_plan(const struct repair_plan *plan, bool yes, bool raft_was_sound)
{
    const char *no_steps =
        raft_was_sound ? "nothing to repair" : "the partition logs need no repair";

    printf("%s\n", plan->count == 0                  ? no_steps
                   : plan->count == plan->impossible ? "this damage cannot be repaired:"
                   : yes                             ? "repairing:"
                         : "plan (nothing is changed until you add --yes):");
    for (size_t i = 0; i < plan->count; i++)
        printf("  %s: %s\n", plan->v[i].path, plan->v[i].text);
    fflush(stdout);
}

/* Verifies once more what was repaired. */
static int check_again(const char *directory, const struct verify_options *o)
{
    struct survey s = {.options = *o, .env = cli_open_env(1)};
    double began = survey_seconds_now();
    int code = EXIT_USAGE;

    if (s.env != NULL && survey_add_directory(&s, directory)) {
        (void)survey_check_raft(&s);
        survey_run(&s);
        if (s.report.weights[FINDING_DAMAGE] > 0)
            survey_print_findings(&s.report);
        code = survey_print_summary(&s, survey_seconds_now() - began);
    }
    survey_deinit(&s);
    return code;
}

/* A partition of a log directory cannot be repaired without the directory's checkpoints. */
static bool belongs_to_a_directory(struct survey *s, const char *argument)
{
    struct verify_report ignored = {.v = NULL};
    struct log_dir_facts facts;
    char *path = survey_resolve(argument), *slash = path != NULL ? strrchr(path, '/') : NULL;
    bool belongs = false;

    if (slash != NULL && slash > path && verify_is_partition(s->env, path)) {
        *slash = '\0';
        log_dir_facts_read(&facts, s->env, path, &ignored);
        verify_report_deinit(&ignored);
        belongs = facts.is_log_dir;
        log_dir_facts_deinit(&facts);
        if (belongs)
            fprintf(stderr,
                    "fluxmq repair: %s is part of the log directory %s: name the log directory "
                    "instead, because its checkpoints must be repaired too\n",
                    argument, path);
    }
    free(path);
    return belongs;
}

struct raft_plan {
    bool yes, begun;
};

static void print_raft_plan(void *ctx, const char *line)
{
    struct raft_plan *p = ctx;

    if (!p->begun)
        printf("%s\n", p->yes ? "repairing:" : "plan (nothing is changed until you add --yes):");
    p->begun = true;
    printf("  %s\n", line);
}

/* What a voter cannot load keeps its node from starting. */
static int repair_raft_of(struct survey *s, const struct log_dir_facts *d, bool yes,
                          bool *was_damaged)
{
    struct raft_look l = {.directory = ""};
    struct raft_plan plan = {.yes = yes};
    struct voter_repair r = {.env = s->env,
                             .directory = d->path,
                             .meta = &d->meta,
                             .acts = yes,
                             .print = print_raft_plan,
                             .ctx = &plan};
    struct errmsg why = {""};

    if (!survey_look_at_raft(s, d->path, &l))
        return EXIT_FINDING;
    if (l.report.corrupt_count == 0 &&
        !raft_rebuild_has_note(s->env, l.directory, REPAIRING_NOTE)) {
        if (!yes || dir_sync(s->env, d->path, &why) == ERR_NONE) /* as voter_repair_run() does */
            return EXIT_OK;
    } else {
        *was_damaged = true;
        if (cli_recover_repair(&r, &why))
            return yes ? EXIT_OK : EXIT_FINDING;
    }
    fprintf(stderr, "fluxmq repair: stopped: %s\n", why.text);
    return EXIT_FINDING;
}

static int repair_raft(struct survey *s, bool yes, bool *was_damaged)
{
    int code = EXIT_OK;

    for (size_t i = 0; i < s->dir_count; i++) {
        int one = repair_raft_of(s, &s->dirs[i], yes, was_damaged);

        code = MAX(code, one);
    }
    return code;
}

/* The plan must see the logs as a start would, and no run may outlast a truncation (JN3). Returns
 * false if the repair cannot go on. */
static bool replay_journal(struct survey *s, bool yes, bool *is_damaged)
{
    struct verify_report r = {.v = NULL};
    struct errmsg why = {""};

    if (s->dir_count == 0)
        return true;
    if (yes && offline_journal_replay(s->env, &s->dirs[0], stdout, &why) != ERR_NONE) {
        fprintf(stderr, "fluxmq repair: stopped: %s\n", why.text);
        return false;
    }
    offline_journal_verify(s->env, &s->dirs[0], &r);
    survey_print_findings(&r);
    *is_damaged = r.weights[FINDING_DAMAGE] > 0;
    if (*is_damaged)
        printf("with --yes, what is left of the journal is replayed first, and this directory's "
               "replicas leave the ISR until they have caught up\n");
    verify_report_deinit(&r);
    return true;
}

static int repair_locked(struct survey *s, const char *argument, bool yes, bool has_duplicates)
{
    struct repair_plan plan = {.v = NULL};
    struct errmsg why = {""};
    bool raft_was_damaged = false, journal_is_damaged = false;
    int code_of_raft = repair_raft(s, yes, &raft_was_damaged), code = code_of_raft;

    if (raft_was_damaged)
        printf("the metadata log %s\n", code == EXIT_OK ? "was repaired" : "is still damaged");
    else if (code != EXIT_OK)
        printf("the metadata log could not be checked\n");
    if (!replay_journal(s, yes, &journal_is_damaged))
        return EXIT_FINDING;
    make_plan(s, &plan);
    if (plan.count > 0 || (!has_duplicates && !journal_is_damaged))
        print_plan(&plan, yes, !raft_was_damaged && code_of_raft == EXIT_OK);
    if (plan.count > 0 || journal_is_damaged)
        code = EXIT_FINDING;
    if (yes && plan.count > plan.impossible) {
        if (repair_apply(&plan, s->env, s->dirs, s->dir_count, &why) != ERR_NONE)
            fprintf(stderr, "fluxmq repair: stopped: %s\n", why.text);
        else
            code = MAX(code_of_raft, check_again(argument, &s->options));
    }
    repair_plan_deinit(&plan);
    return code;
}

static int repair_one(const struct verify_options *o, const char *argument, bool yes,
                      bool has_duplicates)
{
    struct survey s = {.options = *o, .env = cli_open_env(1)};
    struct file *lock = NULL;
    int code = EXIT_USAGE;

    if (s.env != NULL && !belongs_to_a_directory(&s, argument) &&
        survey_add_directory(&s, argument)) {
        if (s.dir_count > 0 && survey_is_locked(s.env, s.dirs[0].path, &lock)) {
            fprintf(
                stderr,
                "fluxmq repair: a server has %s open, so nothing was done; stop the server first\n",
                s.dirs[0].path);
            code = EXIT_FINDING;
        } else {
            struct errmsg warning;

            if (yes && cli_is_root_in_directory_of_another(argument, &warning))
                fprintf(stderr, "fluxmq repair: %s\n", warning.text);
            code = repair_locked(&s, argument, yes, has_duplicates);
        }
    }
    if (lock != NULL)
        file_unref(lock);
    survey_deinit(&s);
    return code;
}

/* Two log directories of one node. A directory and its backup have the same directory id. */
static bool are_siblings(const struct log_dir_facts *a, const struct log_dir_facts *b)
{
    return a->has_meta && b->has_meta && strcmp(a->meta.cluster_id, b->meta.cluster_id) == 0 &&
           !uuid_eq(&a->meta.directory_id, &b->meta.directory_id);
}

/* Prints each partition that is in both directories. Returns whether there is one. */
static bool print_duplicates(const struct log_dir_facts *a, const struct log_dir_facts *b)
{
    struct verify_report r = {.v = NULL};
    bool found;

    verify_duplicates(a, b, &r);
    survey_print_findings(&r);
    found = r.count > 0;
    verify_report_deinit(&r);
    return found;
}

/* Each directory is repaired by itself, so this is the only look at all of them together. */
static bool report_duplicates(const char *const *directories, size_t count)
{
    struct env *env = count > 1 ? cli_open_env(1) : NULL;
    struct survey s = {.env = env};
    bool found = false;

    if (env == NULL)
        return false;
    s.dirs = xcalloc(count, sizeof *s.dirs);
    for (size_t i = 0; i < count; i++) {
        log_dir_facts_read(&s.dirs[s.dir_count++], env, directories[i], &s.report);
        for (size_t k = 0; k < i; k++)
            found |=
                are_siblings(&s.dirs[k], &s.dirs[i]) && print_duplicates(&s.dirs[k], &s.dirs[i]);
    }
    if (found)
        printf("fluxmq repair does not choose between two copies of a partition\n");
    survey_deinit(&s);
    return found;
}

static int run_repair(struct cli *cli)
{
    const struct verify_options options = {.deep = cli_has(cli, "--deep"),
                                           .allow_gaps = cli_has(cli, "--allow-gaps")};
    const char *const *directories = cli->options.operands;
    size_t count = (size_t)cli->options.operand_count;
    bool yes = cli_has(cli, "--yes");

    if (cli_has(cli, "--sole-voter")) {
        if (count > 1 || options.deep || options.allow_gaps || cli_has(cli, "--jobs"))
            return admin_fail(cli->admin, EXIT_USAGE,
                              "--sole-voter takes --yes and one metadata directory");
        return cli_recover_sole_voter(directories[0], yes);
    }

    bool has_duplicates = report_duplicates(directories, count);
    int code = has_duplicates ? EXIT_FINDING : EXIT_OK;

    for (size_t i = 0; code != EXIT_USAGE && i < count; i++) {
        int one = repair_one(&options, directories[i], yes, has_duplicates);

        code = MAX(code, one);
    }
    return code;
}

static const struct cli_flag flags[] = {
    {.name = "--yes", .help = "carry out the plan", .aliases = "-y --execute"},
    {.name = "--dry-run", .help = "print the plan and change nothing, which is the default"},
    {.name = "--deep", .help = "also look for damage in each record, as verify --deep does"},
    {.name = "--allow-gaps", .help = "accept missing offsets anywhere, not only in compacted logs"},
    {.name = "--sole-voter",
     .help = "make this node the only voter, after a majority of the voters is lost"},
    {.name = "--jobs", .value = "N", .help = "accepted without effect", .min = 1, .max = 256},
    {0},
};

static const struct cli_action actions[] = {
    {.operands = "DIR...",
     .operands_min = 1,
     .operands_max = -1,
     .description =
         "Prints a plan that makes the damaged data directories of a stopped node usable: which "
         "files would be truncated, rebuilt or set aside, and which records would be lost. It "
         "changes nothing without --yes.\n"
         "With --sole-voter, DIR is the metadata directory of a voter that is left. The cluster "
         "keeps the topics, configs, offsets, users, ACLs and quotas that this voter knows, and "
         "refuses the other voters if they return. Use it only if they are lost for good. You can "
         "repeat the command if it is interrupted. docs/operate/recovery.md has the "
         "steps.",
     .examples = "fluxmq repair data\n"
                 "fluxmq repair --sole-voter --yes data\n",
     .flags = flags,
     .run = run_repair},
    {0},
};

const struct cli_command repair_command = {
    .name = "repair",
    .summary = "show how to repair a damaged data directory, and repair it on request",
    .actions = actions,
    .is_local = true,
    .last_value_wins = true,
    .exit_codes = "0 there is no damage or it was repaired, 1 damage remains or the plan was not "
                  "carried out, 2 wrong usage"};
