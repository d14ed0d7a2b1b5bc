/* broker/commands/events.c -- `fluxmq events`: the cluster's timeline. */
#include <errno.h>

#include "broker/cli/output.h"
#include "broker/cli/terminal.h"
#include "broker/client/timeline_reader.h"
#include "broker/commands/commands.h"
#include "broker/commands/events_files.h"
#include "broker/events/event.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"
#include "storage/format/checkpoint.h"

#define SINCE_MS        3600000
#define POLL_MS         500
#define TOPIC_BYTES_MAX 249

/* ---- options ---- */

static bool check_kind(struct cli *cli, struct str kind)
{
    struct nearest nearest = {.typed = kind};
    enum event_kind known;

    if (event_kind_parse(kind, &known))
        return true;
    for (int k = 0; k < EVENT_KIND_COUNT; k++)
        nearest_offer(&nearest, str_from(event_kind_name((enum event_kind)k)));
    admin_fail(cli->admin, EXIT_USAGE,
               "--kind: found \"%.*s\", expected a kind such as topic_deleted%s",
               MIN(kind.len, 100), kind.ptr, nearest_hint(&nearest));
    return false;
}

static bool read_kinds(struct cli *cli, const char **out)
{
    const char *text;

    for (int at = 0; (text = cli_options_next(&cli->options, "--kind", &at)) != NULL;) {
        for (struct str rest = str_from(text), kind; words_split(&rest, ',', &kind);) {
            if (!check_kind(cli, kind))
                return false;
            if (!words_have(*out, kind))
                *out = admin_printf(cli->admin, "%.*s %s", STR_ARG(kind), *out != NULL ? *out : "")
                           .ptr;
        }
    }
    return true;
}

static bool read_range(struct cli *cli, struct timeline_query *q)
{
    int64_t end_ms = clock_unix_ms();

    if (!cli_at_most_one(cli, "--until --follow") || !cli_flag_time(cli, "--until", &end_ms))
        return false;
    q->until_ms = cli_has(cli, "--until") ? MAX(end_ms, (int64_t)1) : 0;
    q->since_ms = MAX(MIN(end_ms, clock_unix_ms()) - SINCE_MS, (int64_t)0);
    if (!cli_flag_time(cli, "--since", &q->since_ms))
        return false;
    if (q->since_ms > clock_unix_ms())
        admin_warn(cli->admin, "note: --since is in the future; a time without a zone is in UTC");
    if (q->until_ms == 0 || q->since_ms <= q->until_ms)
        return true;
    admin_fail(cli->admin, EXIT_USAGE, "--since is later than --until");
    return false;
}

static bool read_query(struct cli *cli, struct timeline_query *q)
{
    struct admin *a = cli->admin;
    int timeout_ms = a->is_timeout_chosen ? (int)a->timeout_ms : TIMELINE_ANSWER_MS;

    *q = (struct timeline_query){.security = &a->security,
                                 .bootstrap = &a->bootstrap,
                                 .answer_ms =
                                     MIN(timeout_ms, MAX(timeout_ms / 4, TIMELINE_ANSWER_MS)),
                                 .is_cancelled = interrupt_is_pending,
                                 .topic = str_from(cli_flag(cli, "--topic")),
                                 .node = (int32_t)cli_number(cli, "--node", -1),
                                 .limit = TIMELINE_EVENTS_MAX};
    if (cli_has(cli, "--topic") && (q->topic.len == 0 || q->topic.len > TOPIC_BYTES_MAX)) {
        admin_fail(a, EXIT_USAGE, "--topic: expected a name of 1 to %d bytes", TOPIC_BYTES_MAX);
        return false;
    }
    return read_range(cli, q) && read_kinds(cli, &q->kinds);
}

/* ---- printing ---- */

/* A journal's texts are escaped already, so their backslashes stay. A file may hold anything. */
static void write_line(const struct text *line)
{
    struct str rest = {line->ptr, to_int32_checked((int64_t)line->size)}, piece;

    for (bool is_first = true; words_split(&rest, '\\', &piece); is_first = false) {
        if (!is_first)
            (void)putchar('\\');
        cli_write_text(stdout, piece);
    }
    (void)putchar('\n');
}

static void print_event(const struct cli *cli, const json_t *e)
{
    const char *topic = cli_flag(cli, "--topic");
    struct str principal = row_text(e, "principal");
    char time[UNITS_TEXT_SIZE], share[TOPIC_BYTES_MAX + 32] = "";
    struct text line = {0};

    if (topic != NULL && !str_eq(row_text(e, "name"), str_from(topic)))
        (void)snprintf(
            share, sizeof share, " (%s %s)",
            json_array_size(json_object_get(e, "topics")) > 0 ? "includes" : "may include", topic);
    text_add(&line, "%s  %s  %-19.*s  %.*s%s%s%.*s",
             units_format_time(json_integer_value(json_object_get(e, "time_ms")), time),
             str_eq_lit(row_text(e, "severity"), "warning") ? "WARN" : "INFO",
             STR_ARG(row_text(e, "kind")), STR_ARG(row_text(e, "message")), share,
             principal.len > 0 ? ", by " : "", STR_ARG(principal));
    write_line(&line);
    text_deinit(&line);
}

static void print_events(const struct cli *cli, const json_t *report)
{
    const json_t *events = json_object_get(report, "events");

    for (size_t i = 0; i < json_array_size(events); i++) {
        if (cli->json)
            cli_write_json(stdout, json_array_get(events, i), false);
        else
            print_event(cli, json_array_get(events, i));
    }
}

static bool contains(const json_t *array, const json_t *value)
{
    for (size_t i = 0; i < json_array_size(array); i++)
        if (json_equal(json_array_get(array, i), value))
            return true;
    return false;
}

/* `previous` may be NULL. */
static void print_new_notes(const struct cli *cli, const json_t *report, const json_t *previous)
{
    const json_t *notes = json_object_get(report, "notes");

    for (size_t i = 0; i < json_array_size(notes); i++)
        if (!contains(json_object_get(previous, "notes"), json_array_get(notes, i)))
            admin_warn(cli->admin, "%s", json_string_value(json_array_get(notes, i)));
}

static void print_returned_nodes(const struct cli *cli, const json_t *report,
                                 const json_t *previous)
{
    const json_t *now = json_object_get(report, "nodes"),
                 *before = json_object_get(previous, "nodes");

    for (size_t i = 0; i < json_array_size(before); i++) {
        const json_t *old = json_array_get(before, i), *id = json_object_get(old, "node");

        for (size_t k = 0; !str_eq_lit(row_text(old, "state"), "ok") && k < json_array_size(now);
             k++)
            if (json_equal(json_object_get(json_array_get(now, k), "node"), id) &&
                str_eq_lit(row_text(json_array_get(now, k), "state"), "ok"))
                admin_warn(cli->admin, "the journal of node %lld is read again",
                           json_integer_value(id));
    }
}

/* ---- running ---- */

static int fail(struct cli *cli, const struct timeline_error *error)
{
    if (error->state != TIMELINE_UNREACHABLE)
        return admin_fail(cli->admin, EXIT_FINDING, "cannot read the events: %s", error->why.text);
    if (error->failure == CLIENT_LOGIN_REFUSED)
        return admin_fail(cli->admin, EXIT_UNREACHABLE, "%s", error->why.text);
    return admin_fail(
        cli->admin, EXIT_UNREACHABLE,
        "%s; name a running node with --bootstrap, or read a node's journal with --dir",
        error->why.text);
}

static bool looks_like_outage(const struct timeline_error *error)
{
    return error->state == TIMELINE_UNREACHABLE &&
           (error->failure == CLIENT_REFUSED || error->failure == CLIENT_NOT_SERVING ||
            error->failure == CLIENT_TIMED_OUT);
}

/* After a failed poll, this polls until a node responds. Only a chosen --timeout limits that. */
static bool wait_for_node(const struct admin *a, struct timeline_reader *reader,
                          struct timeline_error *error)
{
    int64_t deadline_ms = a->is_timeout_chosen ? clock_now_ms() + a->timeout_ms : INT64_MAX;

    if (looks_like_outage(error) && !interrupt_is_pending())
        admin_warn(a, "%s; waiting for a node to respond", error->why.text);
    while (looks_like_outage(error) && !interrupt_is_pending() && clock_now_ms() < deadline_ms &&
           !terminal_output_is_closed()) {
        clock_sleep_ms(POLL_MS);
        if (timeline_reader_poll(reader, error))
            return true;
    }
    return false;
}

/* It outlasts an outage, and ends at a signal or when the output fails. */
static int follow(struct cli *cli, struct timeline_reader *reader)
{
    struct timeline_error error;
    json_t *previous = NULL;
    int write_error = 0;

    terminal_ignore_closed_pipes();
    for (;;) {
        bool is_last = interrupt_is_pending();
        json_t *report = timeline_reader_report(reader, !is_last);

        print_events(cli, report);
        if (fflush(stdout) != 0 || ferror(stdout))
            write_error = errno;
        if (!is_last) {
            print_new_notes(cli, report, previous);
            print_returned_nodes(cli, report, previous);
        }
        json_decref(previous);
        previous = report;
        if (is_last || write_error != 0 || terminal_output_is_closed())
            break;
        clock_sleep_ms(POLL_MS);
        (void)timeline_reader_poll(reader, &error); /* the notes name the nodes that fail */
    }
    json_decref(previous);
    clearerr(stdout);
    return write_error == 0 || write_error == EPIPE
               ? EXIT_OK
               : admin_fail(cli->admin, EXIT_FINDING, "cannot write the output: %s",
                            strerror(write_error));
}

static int list(struct cli *cli, json_t *report)
{
    if (report == NULL)
        return cli->admin->failure;
    cli->result = report;
    if (!cli->json)
        print_events(cli, cli->result);
    if (json_array_size(json_object_get(cli->result, "events")) == 0)
        cli_say(cli, "%s",
                json_is_true(json_object_get(cli->result, "complete"))
                    ? "No event matches."
                    : "No event was found, but the timeline is incomplete.");
    print_new_notes(cli, cli->result, NULL);
    return EXIT_OK;
}

static int run(struct cli *cli)
{
    struct timeline_query query;
    struct timeline_error error;
    bool follows = cli_has(cli, "--follow");
    int code = EXIT_OK;

    if (!read_query(cli, &query) || !cli_at_most_one(cli, "--dir --follow"))
        return cli->admin->failure;
    if (cli_has(cli, "--dir"))
        return list(cli, events_files_report(cli, &query));
    if (follows)
        interrupt_catch_briefly();

    struct timeline_reader *reader = timeline_reader_new(&query);

    if (timeline_reader_poll(reader, &error) ||
        (follows && wait_for_node(cli->admin, reader, &error)))
        code = follows ? follow(cli, reader) : list(cli, timeline_reader_report(reader, false));
    else if (!interrupt_is_pending())
        code = fail(cli, &error);
    timeline_reader_free(reader);
    return code;
}

static const struct cli_flag flags[] = {
    {"--since", "TIME",
     .help = "an age such as 10m, or a time such as 2026-01-31T12:00:00Z (default: one hour before "
             "the end)"},
    {"--until", "TIME", .help = "the end, as an age or a time (default: now)"},
    {"--topic", "TOPIC", "only the events of this topic, which may have been deleted",
     .aliases = "-t"},
    {"--node", "ID", "only the events about this node", .max = INT32_MAX},
    {"--kind", "KIND,...", "only these kinds, such as topic_deleted or partition_offline",
     .repeats = true},
    {"--follow", NULL,
     "go on printing new events until Ctrl-C; with --json, one object on each line",
     .aliases = "-f"},
    {"--dir", "DIR", "read the journal in this metadata directory of a node, without a cluster",
     .repeats = true},
    {0},
};

static const struct cli_action actions[] = {
    {.description =
         "Prints what has happened in the cluster, oldest first: changes of topics, configs, ACLs "
         "and users with their principals, partitions that lost or regained their leader or their "
         "min ISR, fenced nodes, elections, moves and the steps of cluster links.\n\n"
         "It merges the journals of all brokers that respond, and needs no quorum. If events may "
         "be missing, for example because a node is down, standard error says why, and the exit "
         "code is still 0.",
     .examples = "fluxmq events\n"
                 "fluxmq events --since 3d --topic orders\n"
                 "fluxmq events --follow --json\n",
     .flags = flags,
     .run = run},
    {0},
};

const struct cli_command events_command = {"events", "show what has happened in the cluster",
                                           .actions = actions};
