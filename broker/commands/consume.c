/* broker/commands/consume.c -- `fluxmq consume`: prints the records of topics. */
#include <ctype.h>
#include <errno.h>
#include <strings.h>

#include "broker/cli/record_text.h"
#include "broker/cli/terminal.h"
#include "broker/client/configs.h"
#include "broker/client/groups.h"
#include "broker/client/share_consumer.h"
#include "broker/client/share_offsets.h"
#include "broker/commands/commands.h"
#include "broker/commands/record_decoder.h"
#include "broker/commands/record_queue.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

struct printer {
    const char *format; /* NULL: JSON */
    bool escapes;
};

/* ---- options ---- */

static bool prints(struct cli *cli, const char *field)
{
    const char *property = cli_property(cli, admin_printf(cli->admin, "print.%s", field).ptr);

    if (property != NULL)
        return strcasecmp(property, "true") == 0;
    return cli_has(cli, admin_printf(cli->admin, "--print-%s", field).ptr) ||
           strcmp(field, "value") == 0 ||
           (strcmp(field, "key") == 0 && cli_has(cli, "--key-separator"));
}

/* The separator as a part of a format. */
static const char *separator_of(struct cli *cli)
{
    const char *text = cli_has(cli, "--key-separator") ? cli_flag(cli, "--key-separator")
                                                       : cli_property(cli, "key.separator");

    if (text == NULL || strcmp(text, "\\t") == 0)
        return "\t";

    const char *note = record_text_separator_note(text);

    if (note != NULL)
        admin_warn(cli->admin, "note: %s", note);

    char *quoted = admin_alloc(cli->admin, strlen(text) + 1, 2);

    for (char *to = quoted; *text != '\0'; text++) {
        if (*text == '%' || *text == '\\')
            *to++ = *text;
        *to++ = *text;
    }
    return quoted;
}

/* The fields have the order of Kafka's console consumer. */
static const char *format_of_fields(struct cli *cli)
{
    static const char *const fields[][2] = {{"timestamp", "%T"}, {"partition", "%p"},
                                            {"offset", "%o"},    {"headers", "%h"},
                                            {"key", "%k"},       {"value", "%v"}};
    const char *format = "", *separator = separator_of(cli);

    for (size_t i = 0; i < ARRAY_COUNT(fields); i++)
        if (prints(cli, fields[i][0]))
            format = admin_printf(cli->admin, "%s%s%s", format, *format != '\0' ? separator : "",
                                  fields[i][1])
                         .ptr;
    return admin_printf(cli->admin, "%s\n", format).ptr;
}

static bool read_printer(struct cli *cli, struct printer *out)
{
    struct errmsg why;

    if (!cli_at_most_one(cli, "--json --format") || !cli_at_most_one(cli, "--raw --escape") ||
        !cli_check_properties(cli, "print.timestamp print.partition print.offset print.headers "
                                   "print.key print.value key.separator"))
        return false;
    out->escapes = cli_has(cli, "--escape") || (terminal_is(stdout) && !cli_has(cli, "--raw"));
    out->format = cli_has(cli, "--format") ? cli_flag(cli, "--format") : format_of_fields(cli);
    if (cli->json || strcmp(out->format, "json") == 0) {
        out->format = NULL;
    } else if (!record_text_check_format(out->format, &why)) {
        admin_fail(cli->admin, EXIT_USAGE, "--format: %s", why.text);
        return false;
    }
    return true;
}

static bool read_range(struct cli *cli, struct position_range *out)
{
    int64_t now_ms = clock_unix_ms();
    struct position_range given = {0};
    struct errmsg why;

    if (cli_has(cli, "--until-end") || cli_has(cli, "--until-time"))
        out->end = POSITION_LATEST;
    out->start = out->end.kind != POSITION_NONE || cli_has(cli, "--from-beginning")
                     ? POSITION_EARLIEST
                     : POSITION_LATEST;
    if (!cli_at_most_one(cli, "--from-beginning --offset --from-time") ||
        !cli_flag_time(cli, "--from-time", &out->start.value) ||
        !cli_flag_time(cli, "--until-time", &out->end.value))
        return false;
    if (cli_has(cli, "--offset") &&
        !positions_parse(str_from(cli_flag(cli, "--offset")), now_ms, &given, &why)) {
        admin_fail(cli->admin, EXIT_USAGE, "--offset: %s", why.text);
        return false;
    }
    if (given.start.kind != POSITION_NONE)
        out->start = given.start;
    if (given.end.kind != POSITION_NONE)
        out->end = given.end;
    if (given.end.kind != POSITION_NONE && cli_has(cli, "--until-time"))
        admin_fail(cli->admin, EXIT_USAGE,
                   "--until-time and a range in --offset exclude each other; give only one end");
    else if (positions_are_reversed(*out))
        admin_fail(cli->admin, EXIT_USAGE,
                   "--until-time is before the start; the older time comes first, as in "
                   "--from-time 2h --until-time 1h");
    else if (out->end.kind == POSITION_TIME && out->end.value > clock_unix_ms())
        admin_warn(cli->admin, "the end time is in the future, but the command does not wait for "
                               "new records");
    if (cli->admin->failure == EXIT_OK && out->start.kind == POSITION_TIME &&
        out->start.value > clock_unix_ms())
        admin_warn(cli->admin,
                   "note: the start time is in the future; a time without a zone is in UTC");
    return cli->admin->failure == EXIT_OK;
}

/* Whether a * follows a character of a name, as it does in the shell's patterns. */
static bool looks_like_glob(const char *pattern)
{
    for (const char *at = pattern; *at != '\0'; at++)
        if (at[1] == '*' && (isalnum((unsigned char)*at) || *at == '-' || *at == '_') &&
            (at == pattern || at[-1] != '\\'))
            return true;
    return false;
}

static bool read_subscription(struct cli *cli, struct subscription *out)
{
    const char *pattern = cli_flag(cli, "--pattern");
    char why[200];

    out->topics.n = cli->options.operand_count;
    out->topics.v = admin_alloc(cli->admin, (size_t)out->topics.n, sizeof *out->topics.v);
    for (int i = 0; i < out->topics.n; i++) {
        out->topics.v[i] = cli_operand(cli, i);
        if (pattern == NULL && strpbrk(out->topics.v[i].ptr, "*|^") != NULL) {
            admin_fail(cli->admin, EXIT_USAGE,
                       "\"%.100s\" is not the name of a topic; for a regular expression, use "
                       "--pattern",
                       out->topics.v[i].ptr);
            return false;
        }
    }
    out->partitions = str_from(cli_flag(cli, "--partition"));
    if (!cli_at_most_one(cli, "--group --partition") ||
        !cli_at_most_one(cli, "--pattern --partition"))
        return false;
    if (pattern == NULL && out->topics.n == 0)
        admin_fail(cli->admin, EXIT_USAGE, "name a TOPIC, or give --pattern");
    else if (pattern != NULL && out->topics.n > 0)
        admin_fail(cli->admin, EXIT_USAGE,
                   "found both --pattern and the topic \"%.100s\"; give one pattern in quotes, "
                   "such as 'orders|payments-.*'",
                   out->topics.v[0].ptr);
    else if (pattern != NULL &&
             (out->pattern = regex_new(pattern, strlen(pattern), why, sizeof why)) == NULL)
        admin_fail(cli->admin, EXIT_USAGE,
                   "--pattern: %s; expected a regular expression such as 'orders-.*'", why);
    else if (pattern != NULL && looks_like_glob(pattern))
        admin_warn(cli->admin, "note: in --pattern, * only repeats the character before it; write "
                               ".* for any text");
    return cli->admin->failure == EXIT_OK;
}

/* A share group decides for all its members where they start and what they see. */
static bool check_share_options(struct cli *cli)
{
    static const char start[] =
        "`fluxmq group reset GROUP --type share --topic TOPIC` sets where the group starts";
    static const char end[] = "stop with --timeout-ms or --max-messages";
    static const char *const refused[][2] = {
        {"--from-beginning", start},
        {"--offset", start},
        {"--from-time", start},
        {"--seek-only", start},
        {"--until-end", end},
        {"--until-time", end},
        {"--partition", "the group assigns the partitions"},
        {"--isolation-level", "set share.isolation.level with `fluxmq config set --group GROUP`"}};

    for (size_t i = 0; i < ARRAY_COUNT(refused); i++) {
        if (!cli_has(cli, refused[i][0]))
            continue;
        admin_fail(cli->admin, EXIT_USAGE, "%s does not work with --share-group; %s", refused[i][0],
                   refused[i][1]);
        return false;
    }
    return cli_at_most_one(cli, "--group --share-group");
}

static void note_unused(struct cli *cli, const char *key, const char *option)
{
    admin_warn(cli->admin, "note: %s in the properties file has no effect; use %s", key, option);
}

/* Kafka's console consumer obeys these keys. This command does not, because a look at a topic with
 * an application's file would then commit that application's offsets. */
static void note_unused_settings(struct cli *cli, const struct consumer_options *o)
{
    const struct consumer_settings *s = &cli->unused;
    bool starts_at_end = o->range.start.kind == POSITION_LATEST.kind &&
                         o->range.start.value == POSITION_LATEST.value;

    if (s->group_id.len > 0 && str_is_null(o->group))
        note_unused(cli, "group.id", "--group");
    if (starts_at_end && !cli_has(cli, "--offset") && s->auto_offset_reset.len > 0 &&
        !words_have("latest largest end", s->auto_offset_reset))
        note_unused(cli, "auto.offset.reset", "--from-beginning or --offset");
    if (s->isolation_level.len > 0 && !cli_has(cli, "--isolation-level") &&
        !str_eq_lit(s->isolation_level, "read_committed"))
        note_unused(cli, "isolation.level", "--isolation-level");
}

/* Whether the format has one of these fields. */
static bool prints_field(const char *format, const char *letters)
{
    for (const char *at = format; at != NULL && (at = strpbrk(at, "%\\")) != NULL; at += 2)
        if (*at == '%' && strchr(letters, at[1]) != NULL)
            return true;
    return format == NULL;
}

/* Returns NULL if nothing is to be decoded. */
static struct record_decoder *new_decoder(struct cli *cli, const char *format,
                                          struct topic_contexts *contexts)
{
    const char *only = cli_flag(cli, "--decode-only"), *form = cli_flag(cli, "--logical-types");

    if (only == NULL && !cli_has(cli, "--decode")) {
        if (cli_has(cli, "--schema-context"))
            admin_warn(cli->admin, "--schema-context has no effect without --decode");
        return NULL;
    }
    return record_decoder_new(
        contexts, prints_field(format, "k") && (only == NULL || strcmp(only, "key") == 0),
        prints_field(format, "vs") && (only == NULL || strcmp(only, "value") == 0),
        form != NULL && strcmp(form, "raw") == 0);
}

static void explain_refusal(struct admin *a, struct str group)
{
    const struct admin first = *a;
    struct group_view g;

    if (!groups_describe(a, group, &g) || !(g.is_share || g.streams != NULL)) {
        admin_fail(a, first.failure, "%s", first.why.text);
        a->error_code = first.error_code;
    } else if (g.is_share) {
        admin_fail(a, EXIT_FINDING, "group %.*s is a share group, so join it with --share-group",
                   STR_ARG(group));
    } else {
        admin_fail(a, EXIT_FINDING,
                   "group %.*s is a streams group with members, so a consumer cannot join it; "
                   "choose another id",
                   STR_ARG(group));
    }
}

/* A share or streams group refuses a classic member with an error that does not name the cause. */
static bool run_consumer(struct admin *a, const struct consumer_options *o)
{
    if (consumer_run(a, o))
        return true;
    if (a->error_code == ERR_INCONSISTENT_GROUP_PROTOCOL || a->error_code == ERR_GROUP_ID_NOT_FOUND)
        explain_refusal(a, o->group);
    return false;
}

/* The first fetch fixes the start of a new group, and a later change of its configs does not. */
static bool run_share_consumer(struct admin *a, const struct consumer_options *o)
{
    struct group_view g;

    if (!share_offsets_check_support(a) || !groups_describe(a, o->group, &g))
        return false;
    if (g.streams != NULL) {
        admin_fail(
            a, EXIT_FINDING,
            "cannot join share group %.*s, because a streams group has that id; choose another id",
            STR_ARG(o->group));
        return false;
    }
    if (g.exists && !g.is_share) {
        admin_fail(a, EXIT_FINDING,
                   "cannot join share group %.*s, because a consumer group has that id; join it "
                   "with --group, choose another id, or delete it with `fluxmq group delete`",
                   STR_ARG(o->group));
        return false;
    }

    json_t *configs =
        g.exists ? NULL : configs_describe(a, (struct configs_target){CONFIGS_GROUP, o->group});

    if (str_eq_lit(row_text(configs_row(configs, STR_LIT("share.auto.offset.reset")), "value"),
                   "latest"))
        admin_warn(a,
                   "note: share group %.*s is new, so it starts with new records unless a restore "
                   "has lost it; `fluxmq group "
                   "reset` can give it the earlier ones",
                   STR_ARG(o->group));
    json_decref(configs);
    return share_consumer_run(a, o);
}

static int run(struct cli *cli)
{
    bool shares = cli_has(cli, "--share-group");
    const char *group_flag = shares ? "--share-group" : "--group";
    const char *isolation = cli_flag(cli, "--isolation-level");
    struct printer printer = {0};
    struct topic_contexts contexts;
    struct consumer_options o = {.group = str_from(cli_flag(cli, group_flag)),
                                 .records_max = cli_number(cli, "--max-messages", INT64_MAX),
                                 .idle_ms = cli_number(cli, "--timeout-ms", 0),
                                 .seeks_only = cli_has(cli, "--seek-only"),
                                 .reads_uncommitted = isolation != NULL &&
                                                      strcmp(isolation, "read_uncommitted") == 0};

    if (o.group.len == 0)
        return admin_fail(cli->admin, EXIT_USAGE, "%s: the group id is empty", group_flag);
    if (shares && !check_share_options(cli))
        return cli->admin->failure;
    if (!read_printer(cli, &printer) || !read_range(cli, &o.range) ||
        !topic_contexts_init(&contexts, cli) || !read_subscription(cli, &o.subscription))
        return cli->admin->failure;
    if (!shares)
        note_unused_settings(cli, &o);
    if (o.group.len > 0) /* it must commit and leave; otherwise a signal may end it at once */
        interrupt_catch_briefly();
    terminal_ignore_closed_pipes();

    struct record_decoder *decoder = new_decoder(cli, printer.format, &contexts);
    struct record_queue *queue =
        record_queue_new(printer.format, printer.escapes, o.group.len > 0, decoder);

    o.sink = record_queue_sink(queue);

    bool ok = shares ? run_share_consumer(cli->admin, &o) : run_consumer(cli->admin, &o);
    int error = record_queue_error(queue);
    bool was_left_unread = record_queue_was_left_unread(queue);

    record_queue_free(queue);
    record_decoder_free(decoder);
    topic_contexts_deinit(&contexts);
    if (o.subscription.pattern != NULL)
        regex_free(o.subscription.pattern);
    if (error != 0 && error != EPIPE)
        return admin_fail(cli->admin, EXIT_FINDING, "cannot write the output: %s", strerror(error));
    if (was_left_unread && o.group.len > 0)
        return admin_fail(cli->admin, EXIT_FINDING,
                          "the output was closed before all records were read, so group %.*s will "
                          "get them again, and perhaps some earlier ones; to take only a few "
                          "records, use --max-messages",
                          STR_ARG(o.group));
    return ok ? EXIT_OK : cli->admin->failure;
}

static const struct cli_flag flags[] = {
    {"--pattern", "REGEX", "read all topics whose whole name matches, also those created later",
     .aliases = "-r --regex --include"},
    {"--from-beginning", NULL, .help = "start at the oldest record"},
    {"--offset", "START[:END]",
     "start here, and stop before END; each is an offset, -N for the Nth last record of each "
     "partition, @TIME, earliest or latest",
     .aliases = "-o --from-offset"},
    {"--from-time", "TIME", "start at a time such as 2026-01-31T12:00:00Z, or an age such as 10m",
     .aliases = "--since"},
    {"--until-end", NULL, "stop at the offsets where the partitions end now", .aliases = "-e"},
    {"--until-time", "TIME", "print only records before this time, and stop at the current end",
     .aliases = "--until"},
    {"--seek-only", NULL,
     .help = "start and stop at the first records that reach the times, and print all between"},
    {"--max-messages", "N", "stop after N records", "-n --num", .min = 1, .max = INT64_MAX},
    {"--timeout-ms", "N", "stop if no record comes for N milliseconds", .min = 1, .max = INT32_MAX},
    {"--partition", "LIST", "read only these partitions, such as 0,2",
     .aliases = "-p --partitions"},
    {"--group", "GROUP", "join this group, and commit what was printed", .aliases = "-g"},
    {"--share-group", "GROUP", .help = "join this share group, and accept what was printed"},
    {"--isolation-level", "LEVEL", "the default hides aborted and open transactions",
     .choices = "read_committed read_uncommitted"},
    {"--print-key", NULL, .help = "print the key before the value"},
    {"--print-headers", NULL, .help = "print the headers before those"},
    {"--print-offset", NULL, .help = "print the offset before those"},
    {"--print-partition", NULL, .help = "print the partition before those"},
    {"--print-timestamp", NULL, .help = "print the time first"},
    {"--key-separator", "TEXT", "print the key, and this text between fields (default: a tab)",
     .aliases = "-K"},
    {"--format", "FORMAT",
     "print this for each record, with %t topic, %p partition, %o offset, %T time, %d time in "
     "milliseconds, %k key, %v value, %h headers, \\t, \\n and \\xNN for any byte",
     .aliases = "-f"},
    {"--decode", NULL, .help = "print keys and values that name a schema as JSON"},
    {"--decode-only", "PART", "decode only the keys, or only the values", .choices = "key value"},
    {"--logical-types", "FORM",
     "with --decode, raw prints Avro's decimals as bytes and its times as numbers",
     .choices = "readable raw"},
    TOPIC_CONTEXTS_FLAG,
    {"--raw", NULL, .help = "print bytes unchanged, even on a terminal"},
    {"--escape", NULL, .help = "print control characters as \\xNN, even into a pipe or a file"},
    {"--property", "KEY=VALUE", "print.key and the like, as for kafka-console-consumer.sh",
     "--formatter-property", .repeats = true},
    {0},
};

static const struct cli_action actions[] = {
    {NULL, NULL, "[TOPIC]...", 0, -1, "--topic", NULL,
     "Prints the value of each record on a line. It starts with new records and runs until Ctrl-C. "
     "With --until-end or --until-time, it starts at the oldest record. In a group, it starts at "
     "the committed offsets, and the options apply to partitions that have none.\n"
     "In a share group, it accepts each record that the next program has read, and releases the "
     "rest when it stops. If an acceptance is not confirmed, it warns and finally exits with 1. "
     "A new share group starts at the oldest record, unless its share.auto.offset.reset says "
     "otherwise.\n"
     "On a terminal, control characters and bytes that are not UTF-8 are printed as \\xNN. A pipe "
     "or a file gets the bytes unchanged. With --json, each record is one object on a line, and "
     "binary data is base64.\n"
     "With --decode, it gets each record's schema from the cluster's registry. If a key or a value "
     "cannot be decoded, it prints the bytes and the reason, and goes on.",
     "fluxmq consume orders --from-beginning --until-end\n"
     "fluxmq consume orders --offset -10 --format '%p %o %T %k %v\\n'\n"
     "fluxmq consume orders --partition 0 --offset 100:200\n"
     "fluxmq consume --pattern 'orders-.*' --format '%t %v\\n'\n"
     "fluxmq consume orders --from-time 2h --until-time 1h --json\n"
     "fluxmq consume orders --until-end --decode --print-key\n"
     "fluxmq consume orders --group billing --max-messages 100\n"
     "fluxmq consume jobs --share-group workers --timeout-ms 5000\n",
     flags, .run = run},
    {0},
};

const struct cli_command consume_command = {"consume", "print the records of topics",
                                            .actions = actions};
