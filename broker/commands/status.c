/* broker/commands/status.c -- `fluxmq status`. broker/status/ asks the nodes and words the report.
 */
#include "broker/cli/output.h"
#include "broker/commands/commands.h"
#include "broker/os/clock.h"
#include "broker/status/gather.h"
#include "broker/status/print.h"

#define LIMIT_DEFAULT 10
#define CHECK_WAIT_MS 3000
#define CHECK_POLL_MS 250

static void print_text(const struct cli *cli, const struct cluster_status *s, int limit)
{
    struct text out = {0};

    status_print(s, limit, &out);

    /* Without the last newline. */
    struct str rest = {out.ptr, to_int32_checked((int64_t)out.size - 1)}, line;

    while (words_split(&rest, '\n', &line)) {
        cli_write_text(stdout, line);
        cli_say(cli, "%s", "");
    }
    text_deinit(&out);
}

/* It is one line, unlike the JSON of other commands, so that a script can append it to a log. */
static void print_json(const struct cluster_status *s, int limit)
{
    json_t *report = status_json(s, limit);

    cli_write_json(stdout, report, false);
    json_decref(report);
}

static bool has_unchecked_bucket(const struct cluster_status *s)
{
    for (int32_t i = 0; i < s->problem_count; i++)
        if (str_eq_lit(s->problems[i].kind, "tier_unchecked"))
            return true;
    return false;
}

/* A new leader of a tiered partition usually has checked the bucket within a second or two. */
static struct cluster_status *gather(struct status_query query, struct status_error *error)
{
    int64_t until_ms = clock_now_ms() + CHECK_WAIT_MS;
    struct cluster_status *s = status_gather(&query, error);

    query.on_warning = NULL;
    while (s != NULL && has_unchecked_bucket(s) && clock_now_ms() < until_ms) {
        clock_sleep_ms(CHECK_POLL_MS);

        struct cluster_status *later = status_gather(&query, error);

        if (later == NULL)
            break;
        status_free(s);
        s = later;
    }
    return s;
}

static int run(struct cli *cli)
{
    struct admin *a = cli->admin;
    const struct status_query query = {.security = &a->security,
                                       .addresses = &a->bootstrap,
                                       .answer_ms = a->is_timeout_chosen ? (int)a->timeout_ms
                                                                         : CLIENT_ANSWER_MS,
                                       .on_warning = a->on_warning,
                                       .ctx = a->ctx};
    int limit = (int)cli_number(cli, "--limit", LIMIT_DEFAULT);
    struct status_totals totals;
    struct status_error error;
    struct cluster_status *s = gather(query, &error);

    if (s == NULL) /* the warnings have named each cause */
        return EXIT_UNREACHABLE;
    if (cli->json)
        print_json(s, limit);
    else
        print_text(cli, s, limit);
    status_count(s, &totals);
    status_free(s);
    return totals.well ? EXIT_OK : EXIT_FINDING;
}

static const struct cli_flag flags[] = {
    {.name = "--limit",
     .value = "N",
     .help = "print at most N lines for each kind of problem (default: 10)",
     .max = INT32_MAX},
    {0},
};

static const struct cli_action actions[] = {
    {.description =
         "Reports the state of a running cluster: the quorum, the nodes and their disks. It lists "
         "each partition that is offline, under min ISR, under-replicated or being reassigned, "
         "with the reason. It also lists transactions that have been open for more than a second, "
         "the cluster links with their lag, and the topics that have salvage entries. "
         "docs/operate/troubleshooting.md has the steps for each problem.\n\n"
         "The first node that knows the quorum's leader gives the report. An address of another "
         "cluster is reported as a problem. Here --timeout limits the wait for each response, and "
         "its default is 10s. With the address of a controller listener, it needs no broker.",
     .examples = "fluxmq status\n"
                 "fluxmq status --bootstrap one:9092,two:9092 --json\n",
     .flags = flags,
     .run = run},
    {0},
};

const struct cli_command status_command = {
    .name = "status",
    .summary = "report what is wrong in a running cluster, and why",
    .actions = actions,
    .exit_codes = "0 all is well, 1 a problem was found, 2 wrong usage, 3 no node responded or the "
                  "principal lacks a right (docs/reference/rights.md)"};
