#include "broker/commands/link/link_check.h"

#include <stdarg.h>
#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/commands/link/link_check_internal.h"
#include "broker/links/link_source.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

#define NAMES_MAX        1000 /* of one finding */
#define NAMES_SHOWN_MAX  8
#define FINDINGS_MAX     1000 /* of one severity; further ones are counted in one finding */
#define TOPICS_SHOWN_MAX 30

static const char *const SEVERITY_NAMES[] = {"blocking", "warning", "note"};

/* ---- findings ---- */

void link_check_add(struct link_check *c, enum check_severity severity, const char *check,
                    struct str name, const char *fmt, ...)
{
    json_t *all = c->findings[severity];
    char text[1024];
    va_list arguments;

    va_start(arguments, fmt);
    (void)vsnprintf(text, sizeof text, fmt, arguments);
    va_end(arguments);
    if (json_object_get(all, text) == NULL && json_object_size(all) >= FINDINGS_MAX) {
        (void)snprintf(text, sizeof text, "Further findings are not shown.");
        check = "more";
    }

    json_t *f = json_object_get(all, text);

    if (f == NULL) {
        f = json_pack("{ss ss so s[] si}", "severity", SEVERITY_NAMES[severity], "check", check,
                      "text", json_of_text(str_from(text)), "names", "count", 0);
        json_object_set_new_nocheck(all, text, f);
    }
    if (str_is_null(name))
        return;

    json_t *count = json_object_get(f, "count");

    if (json_integer_value(count) < NAMES_MAX)
        json_array_append_new(json_object_get(f, "names"), json_of_text(name));
    json_integer_set(count, json_integer_value(count) + 1);
}

void link_check_skip(struct link_check *c, const struct admin *a, const char *what)
{
    link_check_add(c, CHECK_WARNING, "not_checked", STR_NULL, "The check of %s is incomplete: %s.",
                   what, a->why.text);
}

/* ---- the report ---- */

static void print_finding(const struct cli *cli, const json_t *f)
{
    const json_t *names = json_object_get(f, "names");
    json_int_t count = json_integer_value(json_object_get(f, "count"));
    struct str list = STR_LIT("");

    cli_say(cli, "%.*s: %.*s", STR_ARG(row_text(f, "severity")), STR_ARG(row_text(f, "text")));
    for (size_t i = 0; i < json_array_size(names) && i < NAMES_SHOWN_MAX; i++)
        list = admin_printf(cli->admin, "%.*s%s%.*s", STR_ARG(list), i > 0 ? ", " : "",
                            STR_ARG(row_value_text(json_array_get(names, i))));
    if (count > NAMES_SHOWN_MAX)
        cli_say(cli, "  %.*s and %lld more", STR_ARG(list), count - NAMES_SHOWN_MAX);
    else if (count > 0)
        cli_say(cli, "  %.*s", STR_ARG(list));
}

static int by_size(const void *left, const void *right)
{
    const struct checked_topic *x = left, *y = right;

    return x->bytes != y->bytes ? (x->bytes < y->bytes) - (x->bytes > y->bytes)
                                : str_cmp(x->listed->name, y->listed->name);
}

static json_t *report_topics(struct link_check *c, bool *is_size_known)
{
    json_t *rows = json_array(), *shown = json_array();

    *is_size_known = true;
    qsort(c->topics, (size_t)c->topic_count, sizeof *c->topics, by_size);
    for (const struct checked_topic *t = c->topics; t < c->topics + c->topic_count; t++) {
        json_t *row = rows_add(rows, "{so si so so}", "name", json_of_text(t->listed->name),
                               "partition_count", t->listed->partitions.n, "offsets",
                               json_of_count(t->offsets), "size_bytes", json_of_count(t->bytes));

        *is_size_known &= t->bytes >= 0;
        if (t < c->topics + TOPICS_SHOWN_MAX)
            json_array_append(shown, row);
    }
    if (c->topic_count > 0)
        cli_print_table(c->cli, shown,
                        "TOPIC=name PARTITIONS=partition_count offsets SIZE=size_bytes");
    if (c->topic_count > TOPICS_SHOWN_MAX)
        cli_say(c->cli, "and %d smaller topics, which --json lists",
                c->topic_count - TOPICS_SHOWN_MAX);
    json_decref(shown);
    return rows;
}

static int report(struct link_check *c)
{
    struct cli *cli = c->cli;
    bool is_size_known;
    json_t *findings = json_array(), *topics = report_topics(c, &is_size_known), *f;
    int blocking = (int)json_object_size(c->findings[CHECK_BLOCKING]);
    char size[UNITS_TEXT_SIZE];
    const char *text;

    cli_say(cli, "A link would copy %d topic%s with %d partition%s and %s%s.", c->topic_count,
            words_plural(c->topic_count), c->partitions.n, words_plural(c->partitions.n),
            is_size_known ? "" : "at least ", units_format_bytes(c->bytes, size));
    cli_say(cli, "%s", "");
    for (int severity = 0; severity < CHECK_SEVERITIES; severity++) {
        json_object_foreach(c->findings[severity], text, f)
        {
            print_finding(cli, f);
            json_array_append(findings, f);
        }
    }
    cli->result = json_pack("{so so si si so si so so}", "source_cluster_id",
                            json_of_text(c->theirs->cluster_id), "cluster_id",
                            json_of_text(c->ours->cluster_id), "topic_count", c->topic_count,
                            "partition_count", c->partitions.n, "size_bytes",
                            json_of_count(is_size_known ? c->bytes : -1), "blocking", blocking,
                            "topics", topics, "findings", findings);
    if (blocking > 0)
        return admin_fail(cli->admin, EXIT_FINDING, "%d finding%s would block the link", blocking,
                          words_plural(blocking));
    cli_say(cli, "No finding blocks the link.");
    return EXIT_OK;
}

/* ---- options ---- */

static bool check_pattern(struct cli *cli, const char *flag)
{
    const char *text = cli_flag(cli, flag);
    char cause[200] = "";
    struct regex *r = text != NULL ? regex_new(text, strlen(text), cause, sizeof cause) : NULL;

    if (text == NULL || r != NULL) {
        regex_free(r);
        return true;
    }
    admin_fail(cli->admin, EXIT_USAGE, "%s: this is not a regular expression of RE2: %s%s", flag,
               cause, text[0] == '*' ? "; write .* for any text" : "");
    return false;
}

static bool read_pattern(struct cli *cli, const char *flag, const char *exclusion,
                         const char *otherwise, struct link_pattern **out)
{
    if (!check_pattern(cli, flag) || !check_pattern(cli, exclusion))
        return false;
    *out = link_pattern_new(str_from(cli_has(cli, flag) ? cli_flag(cli, flag) : otherwise),
                            str_from(cli_flag(cli, exclusion)));
    return true;
}

/* Returns NULL after a failure. */
static struct link_source *read_source(struct cli *cli)
{
    const char *file = cli_flag(cli, "--source-file"), *addresses = cli_flag(cli, "--source");

    if (!cli_at_most_one(cli, "--source --source-file"))
        return NULL;
    if (file == NULL && addresses == NULL) {
        admin_fail(cli->admin, EXIT_USAGE,
                   "name the source with --source HOST:PORT, or with --source-file FILE");
        return NULL;
    }

    struct link_source *s =
        file != NULL ? link_source_read_path(file) : link_source_of_addresses(str_from(addresses));

    if (s->failure.text[0] != '\0')
        admin_fail(cli->admin, EXIT_USAGE, "%s", s->failure.text);
    else if (s->security.token != NULL && client_security_token(&s->security) == NULL)
        admin_fail(cli->admin, EXIT_UNREACHABLE, "no OAuth token for the source can be fetched: %s",
                   s->security.token->failure.text);
    else
        return s;
    link_source_unref(s);
    return NULL;
}

static int check(struct link_check *c)
{
    if (!read_pattern(c->cli, "--topics", "--exclude-topics", ".*", &c->topic_pattern) ||
        !read_pattern(c->cli, "--groups", "--exclude-groups", NULL, &c->group_pattern) ||
        !link_check_clusters(c))
        return c->here->failure;
    link_check_topics(c);
    link_check_records(c);
    link_check_groups(c);
    link_check_security(c);
    return report(c);
}

int link_check_run(struct cli *cli)
{
    struct admin *here = cli->admin;
    struct link_source *s = read_source(cli);

    if (s == NULL)
        return here->failure;

    struct link_check c = {.cli = cli, .here = here, .source = admin_alloc(here, 1, sizeof *here)};

    c.source->timeout_ms = here->timeout_ms;
    c.source->is_timeout_chosen = here->is_timeout_chosen;
    c.source->arena = here->arena;
    c.source->bootstrap = s->bootstrap;
    c.source->security = s->security; /* borrowed */
    for (int severity = 0; severity < CHECK_SEVERITIES; severity++)
        c.findings[severity] = json_object();

    int code = check(&c);

    for (int severity = 0; severity < CHECK_SEVERITIES; severity++)
        json_decref(c.findings[severity]);
    link_pattern_free(c.topic_pattern);
    link_pattern_free(c.group_pattern);
    admin_disconnect(c.source);
    link_source_unref(s);
    return code;
}

const struct cli_flag link_check_flags[] = {
    {"--source", "HOST:PORT", .help = "brokers of a plaintext source, separated by commas"},
    {"--source-file", "FILE",
     .help = "a Kafka client's file on this machine, with bootstrap.servers, for a secured source"},
    {"--topics", "PATTERN",
     .help = "the topics to mirror (default: all); it must match a whole name"},
    {"--groups", "PATTERN", .help = "the groups whose offsets would be copied"},
    {"--exclude-topics", "PATTERN",
     .help = "the topics to leave out, although --topics matches them"},
    {"--exclude-groups", "PATTERN",
     .help = "the groups to leave out, although --groups matches them"},
    {"--acls", NULL, .help = "the link would also copy ACLs"},
    {0},
};
