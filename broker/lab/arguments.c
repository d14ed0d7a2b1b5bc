#include "broker/lab/arguments.h"

#include <inttypes.h>
#include <strings.h>
#include <uv.h>

#include "broker/config/config_keys.h"
#include "broker/lab/nodes.h"
#include "broker/lab/reference.h"
#include "broker/lab/report.h"
#include "broker/lab/schedule.h"
#include "broker/lab/shell.h"
#include "broker/text/words.h"
#include "protocol/base/buffer.h"

#define PARTITIONS        3
#define PARTITIONS_MAX    1000
#define SUITE_DEADLINE_MS 600000
#define DEADLINE_MS_MAX   (365 * INT64_C(86400000))
#define SETTLE_MS_MAX     86400000

static bool refuse(struct cli *cli, const char *text)
{
    admin_fail(cli->admin, EXIT_USAGE, "%s", text);
    return false;
}

static const char **values_of(struct cli *cli, const char *flag)
{
    const char **all = admin_alloc(cli->admin, (size_t)cli->options.given_count + 1, sizeof *all);

    for (int at = 0, n = 0; (all[n] = cli_options_next(&cli->options, flag, &at)) != NULL;)
        n++;
    return all;
}

/* The words as a shell would take them. */
static const char *quoted(struct admin *a, const char *const *words, int count)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=:,./@%";
    struct buffer b;

    buffer_init(&b, INT32_MAX);
    for (int i = 0; i < count; i++) {
        const char *word = words[i];
        const char *quote = word[0] != '\0' && word[strspn(word, plain)] == '\0' ? "" : "'";

        buffer_printf(&b, "%s%s", i > 0 ? " " : "", quote);
        for (; *word != '\0'; word++)
            buffer_add_str(&b, *word == '\'' ? STR_LIT("'\\''") : (struct str){word, 1});
        buffer_add_text(&b, quote);
    }

    const char *text = admin_printf(a, "%.*s", STR_ARG(buffer_str(&b))).ptr;

    buffer_deinit(&b);
    return text;
}

static void read_command(struct cli *cli, struct lab_options *o)
{
    struct admin *a = cli->admin;
    const char *const *argv = (const char *const *)cli->program->argv;
    int count = cli->options.operand_count;
    const char *text =
        admin_printf(a, "%s lab run --seed %" PRId64, quoted(a, argv, 1), o->seed).ptr;

    o->command = admin_alloc(a, (size_t)count + 1, sizeof *o->command);
    for (int i = 0; i < count; i++)
        o->command[i] = cli->options.operands[i];
    if (count == 0)
        return;
    o->command_text = quoted(a, o->command, count);
    for (int i = 0; i < cli->options.given_count; i++) {
        const struct cli_option *given = &cli->options.given[i];
        const char *words[] = {given->flag->name, given->value};

        if (strcmp(words[0], "--seed") != 0)
            text = admin_printf(a, "%s %s", text, quoted(a, words, given->flag->value ? 2 : 1)).ptr;
    }
    if (o->is_run)
        o->repeat_text = admin_printf(a, "%s -- %s", text, o->command_text).ptr;
}

/* A node would only warn of an unknown key, in a log that the lab deletes. */
static bool check_key(const char *override, struct errmsg *why)
{
    struct nearest nearest = {.typed = {override, (int32_t)strcspn(override, "=")}};

    if (config_key_find(nearest.typed) != NULL)
        return true;
    for (int i = 0; i < config_broker_key_count; i++)
        nearest_offer(&nearest, str_from(config_broker_keys[i].name));
    errmsg_set(why, "--override: a node has no key %.*s%s", STR_ARG(nearest.typed),
               nearest_hint(&nearest));
    return false;
}

static bool read_nodes(struct cli *cli, struct lab_options *o)
{
    o->nodes = (int32_t)cli_number(cli, "--nodes", 3);
    o->overrides = values_of(cli, "--override");
    o->node_configs = values_of(cli, "--node-config");
    for (const char **text = o->overrides; *text != NULL; text++)
        if (!nodes_check_override(*text, &cli->admin->why) || !check_key(*text, &cli->admin->why))
            return false;
    if (o->node_configs[0] == NULL)
        return true;
    for (o->nodes = 0; o->node_configs[o->nodes] != NULL;)
        o->nodes++;
    if (o->nodes > LAB_NODES_MAX)
        return refuse(cli, "--node-config: a lab has at most 7 nodes");
    if (cli->options.operand_count > 0)
        return refuse(cli, "--node-config and a command exclude each other");
    return cli_at_most_one(cli, "--node-config --nodes --faults --topic --input --report");
}

static bool read_topics(struct cli *cli, struct lab_options *o)
{
    o->topics = admin_alloc(cli->admin, (size_t)cli->options.given_count + VERDICT_INPUTS_MAX,
                            sizeof *o->topics);
    for (const char **text = values_of(cli, "--topic"); *text != NULL; text++) {
        struct lab_topic *t = &o->topics[o->topic_count++];
        struct str rest = str_from(*text);

        t->partitions = PARTITIONS;
        words_split(&rest, ':', &t->name);
        if (t->name.len < 1 || t->name.len >= LAB_NAME_SIZE ||
            (!str_is_null(rest) && !parse_int32(rest, &t->partitions)) || t->partitions < 1 ||
            t->partitions > PARTITIONS_MAX)
            return refuse(cli, "--topic: expected NAME or NAME:PARTITIONS, with 1 to 1000 of them");
    }
    for (struct str rest = str_from(o->verdict.input), name; words_split(&rest, ',', &name);)
        o->topics[o->topic_count++] = (struct lab_topic){name, MAX(PARTITIONS, o->instances)};
    if (o->verdict.output != NULL)
        o->topics[o->topic_count++] = (struct lab_topic){str_from(o->verdict.output), PARTITIONS};
    if (o->verdict.dead_letter != NULL)
        o->topics[o->topic_count++] =
            (struct lab_topic){str_from(o->verdict.dead_letter), PARTITIONS};
    return true;
}

static bool read_faults(struct cli *cli, struct lab_options *o)
{
    struct str rest = str_from(cli_flag(cli, "--faults")), text;

    o->has_default_faults = str_is_null(rest) && o->is_run;
    o->faults = admin_alloc(cli->admin, FAULTS_MAX, sizeof *o->faults);
    if (str_eq_lit(rest, "none"))
        return true;
    while (words_split(&rest, ',', &text)) {
        o->has_default_faults |= str_eq_lit(text, "default");
        if (str_eq_lit(text, "default"))
            continue;
        if (o->fault_count == FAULTS_MAX)
            return refuse(cli, "--faults: a lab takes at most 64 faults");

        struct fault *f = &o->faults[o->fault_count++];

        if (!fault_parse(text, o->nodes, f, &cli->admin->why) ||
            !lab_allows(o, f, &cli->admin->why))
            return false;
        if (f->kind == FAULT_HEAL)
            return refuse(cli, "--faults: heal is no fault; a fault ends after for=DURATION");
    }
    return true;
}

/* The values of a flag with commas between them, or NULL. */
static const char *joined(struct cli *cli, const char *flag)
{
    const char **values = values_of(cli, flag), *text = values[0];

    while (text != NULL && *++values != NULL)
        text = admin_printf(cli->admin, "%s,%s", text, *values).ptr;
    return text;
}

static bool has_any(struct cli *cli, const char *flags)
{
    for (int i = 0; i < cli->options.given_count; i++)
        if (words_have(flags, str_from(cli->options.given[i].flag->name)))
            return true;
    return false;
}

static bool read_reference(struct cli *cli, struct verdict_options *v)
{
    if (!has_any(cli, "--reference"))
        return !has_any(cli, "--compare --ignore-field") ||
               refuse(cli, "--compare and --ignore-field need --reference");
    if (!has_any(cli, "--records --input-file"))
        return refuse(cli, "--reference needs --records or --input-file, so that each run gets the "
                           "same input");
    if (cli->options.operand_count == 0)
        return refuse(cli, "--reference needs the application's command after --");
    v->compares_last =
        cli_has(cli, "--compare") && strcasecmp(cli_flag(cli, "--compare"), "last") == 0;
    v->ignored = values_of(cli, "--ignore-field");
    v->reference = admin_alloc(cli->admin, 1, sizeof *v->reference);
    reference_init(v->reference, v->compares_last, v->sink != NULL);
    return true;
}

static bool read_skipped(struct cli *cli, struct lab_options *o)
{
    o->skipped = admin_alloc(cli->admin, FAULTS_MAX, sizeof *o->skipped);
    for (const char **list = values_of(cli, "--skip-faults"); *list != NULL; list++) {
        for (struct str rest = str_from(*list), text; words_split(&rest, ',', &text);) {
            if (o->skipped_count == FAULTS_MAX)
                return refuse(cli, "--skip-faults: a lab takes at most 64 faults");

            struct fault *f = &o->skipped[o->skipped_count++];

            if (!fault_parse(text, o->nodes, f, &cli->admin->why))
                return false;
            if (!schedule_can_skip(f))
                return refuse(cli, "--skip-faults: expected the name of a fault, or an error of "
                                   "the schedule, such as error:error=MESSAGE_TOO_LARGE");
        }
    }
    return true;
}

bool arguments_read_settle(struct cli *cli, int64_t *ms)
{
    if (!cli_flag_duration(cli, "--settle", ms))
        return false;
    return !cli_has(cli, "--settle") || (*ms >= 1 && *ms <= SETTLE_MS_MAX) ||
           refuse(cli, "--settle: expected a duration from 1ms to 1d");
}

bool arguments_read_verdict(struct cli *cli, struct verdict_options *v)
{
    *v = (struct verdict_options){joined(cli, "--input"),
                                  cli_flag(cli, "--output"),
                                  cli_flag(cli, "--id"),
                                  .promise = cli_flag(cli, "--promise"),
                                  .sink = cli_flag(cli, "--output-command"),
                                  .reset = cli_flag(cli, "--reset-command"),
                                  .dead_letter = cli_flag(cli, "--dead-letter"),
                                  .shell = admin_alloc(cli->admin, 1, sizeof *v->shell)};
    if (v->input != NULL && (v->output != NULL || v->sink != NULL))
        return read_reference(cli, v) && verdict_options_parse(v, &cli->admin->why);
    if (has_any(cli, "--input --output --output-command --id --promise --records --input-file "
                     "--input-schema --reference --compare --ignore-field --dead-letter"))
        return refuse(cli, "a verdict needs both --input and --output, or --output-command in "
                           "place of --output");
    return true;
}

const char *arguments_report_dir(struct cli *cli)
{
    const char *dir = cli_flag(cli, "--report");
    char here[PATH_MAX];

    if (dir == NULL || dir[0] == '/' || uv_cwd(here, &(size_t){sizeof here}) != 0)
        return dir;
    return admin_printf(cli->admin, "%s/%s", here, dir).ptr;
}

struct feed *arguments_new_feed(struct cli *cli, const struct verdict_options *v)
{
    return lab_feed_new(v,
                        &(struct feed_options){cli_number(cli, "--records", 0),
                                               values_of(cli, "--input-file"),
                                               values_of(cli, "--input-schema")},
                        &cli->admin->why);
}

void arguments_free(struct lab_options *o)
{
    if (o->feed != NULL)
        lab_feed_free(o->feed);
    if (o->verdict.reference != NULL)
        reference_deinit(o->verdict.reference);
}

bool arguments_read(struct cli *cli, struct lab_options *o)
{
    o->dir = cli_flag(cli, "--dir");
    o->report_dir = cli_flag(cli, "--report");
    o->seed = cli_number(cli, "--seed", (int64_t)(uv_hrtime() / 1000 % 1000000));
    o->detaches = !o->is_run && !cli_has(cli, "--foreground");
    o->ends_with_stdin = cli_has(cli, "--until-stdin-closes");
    o->keeps_stdout = cli->json;
    if (o->is_run)
        o->deadline_ms = cli_has(cli, "--input") ? LAB_VERDICT_DEADLINE_MS : SUITE_DEADLINE_MS;
    if (o->ends_with_stdin && o->detaches)
        return refuse(cli, "--until-stdin-closes needs --foreground");
    read_command(cli, o);
    o->instances = (int32_t)cli_number(cli, "--instances", 1);
    if (cli_has(cli, "--instances") && o->command[0] == NULL)
        return refuse(cli, "--instances needs a command");
    if (!cli_flag_duration(cli, "--deadline", &o->deadline_ms) || !read_nodes(cli, o) ||
        !arguments_read_verdict(cli, &o->verdict) || !read_topics(cli, o) || !read_faults(cli, o) ||
        !read_skipped(cli, o) || !arguments_read_settle(cli, &o->settle_ms) ||
        !cli_at_most_one(cli, "--records --input-file"))
        return false;
    if (cli_has(cli, "--deadline") && (o->deadline_ms < 1 || o->deadline_ms > DEADLINE_MS_MAX))
        return refuse(cli, "--deadline: expected a duration from 1ms to 365d");
    if (o->report_dir != NULL && !report_prepare(o->report_dir, &cli->admin->why))
        return false;
    if (o->verdict.input == NULL)
        return true;
    o->feed = arguments_new_feed(cli, &o->verdict);
    return o->feed != NULL;
}
