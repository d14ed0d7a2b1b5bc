/* broker/commands/consume.c -- `fluxmq consume`: prints the records of topics. */
#include <errno.h>
#include <strings.h>

#include "broker/cli/terminal.h"
#include "broker/client/consumer.h"
#include "broker/commands/commands.h"
#include "broker/commands/record_text.h"
#include "broker/os/interrupt.h"
#include "broker/text/words.h"

struct printer {
    const char *format; /* NULL: JSON */
    bool escapes;
    int error; /* the errno of the first write that failed */
};

static void print_record(void *ctx, struct str topic, int32_t partition, const struct record *r)
{
    const struct printer *p = ctx;

    if (p->format == NULL)
        record_text_write_json(stdout, topic, partition, r);
    else
        record_text_write(stdout, p->format, p->escapes, topic, partition, r);
}

static bool flush_output(void *ctx)
{
    struct printer *p = ctx;

    if (p->error == 0 && (fflush(stdout) != 0 || ferror(stdout)))
        p->error = errno != 0 ? errno : EIO;
    return p->error == 0;
}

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
    const char *format = "";

    for (size_t i = 0; i < ARRAY_COUNT(fields); i++)
        if (prints(cli, fields[i][0]))
            format = admin_printf(cli->admin, "%s%s%s", format,
                                  *format != '\0' ? separator_of(cli) : "", fields[i][1])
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

static bool read_offset(struct admin *a, const char *text, struct consumer_options *o)
{
    struct nearest nearest = {.typed = str_from(text)};

    if (strcmp(text, "earliest") == 0 || strcmp(text, "start") == 0 ||
        strcmp(text, "beginning") == 0) {
        o->start = TIMESTAMP_EARLIEST;
    } else if (strcmp(text, "latest") == 0 || strcmp(text, "end") == 0) {
        o->start = TIMESTAMP_LATEST;
    } else if (parse_int64(str_from(text + (*text == '-')), &o->start) && o->start >= 0) {
        o->start_kind = *text == '-' ? START_BEFORE_END : START_AT_OFFSET;
    } else {
        nearest_offer_words(&nearest, "earliest latest");
        admin_fail(a, EXIT_USAGE,
                   "--offset: found \"%.100s\", expected an offset, -N, earliest or latest%s", text,
                   nearest_hint(&nearest));
        return false;
    }
    return true;
}

static bool read_range(struct cli *cli, struct consumer_options *o)
{
    o->has_end = cli_has(cli, "--until-end") || cli_has(cli, "--until-time");
    o->end_time = TIMESTAMP_LATEST;
    o->start =
        o->has_end || cli_has(cli, "--from-beginning") ? TIMESTAMP_EARLIEST : TIMESTAMP_LATEST;
    return cli_at_most_one(cli, "--from-beginning --offset --from-time") &&
           cli_at_most_one(cli, "--group --partition") &&
           cli_flag_time(cli, "--from-time", &o->start) &&
           cli_flag_time(cli, "--until-time", &o->end_time) &&
           (!cli_has(cli, "--offset") || read_offset(cli->admin, cli_flag(cli, "--offset"), o));
}

static int run(struct cli *cli)
{
    const char *isolation = cli_flag(cli, "--isolation-level");
    struct printer printer = {0};
    struct consumer_options o = {
        .topics = {admin_alloc(cli->admin, (size_t)cli->options.operand_count, sizeof(struct str)),
                   cli->options.operand_count},
        .partitions = str_from(cli_flag(cli, "--partition")),
        .group = str_from(cli_flag(cli, "--group")),
        .records_max = cli_number(cli, "--max-messages", INT64_MAX),
        .idle_ms = cli_number(cli, "--timeout-ms", 0),
        .reads_uncommitted = isolation != NULL && strcmp(isolation, "read_uncommitted") == 0,
        .on_record = print_record,
        .flush = flush_output,
        .ctx = &printer};

    for (int i = 0; i < o.topics.n; i++)
        o.topics.v[i] = cli_operand(cli, i);
    if (!read_printer(cli, &printer) || !read_range(cli, &o))
        return cli->admin->failure;
    if (o.group.len == 0)
        return admin_fail(cli->admin, EXIT_USAGE, "--group: the group id is empty");
    if (o.group.len > 0) /* it must commit and leave; otherwise a signal may end it at once */
        interrupt_catch();
    terminal_ignore_closed_pipes();
    if (!consumer_run(cli->admin, &o))
        return cli->admin->failure;
    clearerr(stdout);
    if (printer.error != 0 && printer.error != EPIPE)
        return admin_fail(cli->admin, EXIT_FINDING, "cannot write the output: %s",
                          strerror(printer.error));
    return EXIT_OK;
}

static const struct cli_flag flags[] = {
    {"--from-beginning", NULL, .help = "start at the oldest record"},
    {"--offset", "OFFSET", "start at this offset, at -N for the last N, at earliest or at latest",
     .aliases = "-o --from-offset"},
    {"--from-time", "TIME", "start at a time such as 2026-01-31T12:00:00Z, or an age such as 10m",
     .aliases = "--since"},
    {"--until-end", NULL, "stop at the offsets where the partitions end now", .aliases = "-e"},
    {"--until-time", "TIME", "stop at the first record of each partition with this time or later",
     .aliases = "--until"},
    {"--max-messages", "N", "stop after N records", "-n --num", .min = 1, .max = INT64_MAX},
    {"--timeout-ms", "N", "stop if no record comes for N milliseconds", .min = 1, .max = INT32_MAX},
    {"--partition", "LIST", "read only these partitions, such as 0,2",
     .aliases = "-p --partitions"},
    {"--group", "GROUP", "join this group, and commit what was printed", .aliases = "-g"},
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
     "milliseconds, %k key, %v value, %h headers, \\t and \\n",
     .aliases = "-f"},
    {"--raw", NULL, .help = "print bytes unchanged, even on a terminal"},
    {"--escape", NULL, .help = "print control characters as \\xNN, even into a pipe or a file"},
    {"--property", "KEY=VALUE", "print.key and the like, as for kafka-console-consumer.sh",
     "--formatter-property", .repeats = true},
    {0},
};

static const struct cli_action actions[] = {
    {NULL, NULL, "TOPIC...", 1, -1, "--topic", NULL,
     "Prints the value of each record on a line. It starts with new records and runs until Ctrl-C. "
     "With --until-end or --until-time, it starts at the oldest record. In a group, it starts at "
     "the committed offsets, and the options apply to partitions that have none.\n"
     "On a terminal, control characters and bytes that are not UTF-8 are printed as \\xNN. A pipe "
     "or a file gets the bytes unchanged. With --json, each record is one object on a line, and "
     "binary data is base64.",
     "fluxmq consume orders --from-beginning --until-end\n"
     "fluxmq consume orders --offset -10 --format '%p %o %T %k %v\\n'\n"
     "fluxmq consume orders --from-time 2h --until-time 1h --json\n"
     "fluxmq consume orders --group billing --max-messages 100\n",
     flags, .run = run},
    {0},
};

const struct cli_command consume_command = {"consume", "print the records of topics",
                                            .actions = actions};
