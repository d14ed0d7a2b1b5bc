#include "broker/commands/link/link_reverse.h"

#include "broker/cli/output.h"
#include "broker/client/link_fresh.h"
#include "broker/client/links.h"
#include "broker/client/links_json.h"
#include "broker/commands/link/link_check.h"
#include "broker/commands/link/link_describe.h"
#include "raft-meta/fsm/feature_levels.h"
#include "broker/commands/link/link_records.h"
#include "broker/commands/link/link_reverse_groups.h"
#include "broker/commands/link/link_save_file.h"
#include "broker/commands/link/link_writers.h"
#include "broker/links/link_patterns.h"
#include "broker/os/interrupt.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

#define CALL_TOPICS_MAX     500
#define CALL_PARTITIONS_MAX 5000  /* unless one topic has more */
#define WAIT_MS             90000 /* above the producers' default transaction.timeout.ms */
#define QUIET_MS            5000  /* as for a promotion */
#define LOOK_MS             2500  /* between two looks at the end offsets */
#define ROUND_WAIT_MS       5000
#define WARN_AFTER_MS       3000

const struct cli_flag link_reverse_flags[] = {
    {"--truncate", NULL, .help = "remove the records that the other cluster did not get"},
    {"--save", "FILE", .help = "first add those records to this file, as lines of JSON"},
    {"--quiet-time", "DURATION",
     .help = "how long to watch for producers (default: 5s, or longer for a slow one)"},
    {"--cancel", NULL, .help = "make the topics that an unfinished run has frozen writable again"},
    {0},
};

struct chosen_topic {
    struct str name;
    int32_t partition_count;
    json_t *row;
    struct int64_array saved_ends;
    bool is_settled; /* in this pass, it needs no more calls */
    bool is_left_out;
    bool is_sibling;               /* it was not named, and is only watched for producers */
    struct int64_array first_ends; /* as this run first saw them */
    int64_t overdue_ms;            /* by then, a slow producer would have written again */
};

struct run {
    struct cli *cli;
    struct admin *a;
    struct arena *lasting;
    struct str link;
    struct chosen_topic *topics;
    int32_t count;
    bool is_plan, has_moved;
    bool is_in_doubt; /* a call that may have frozen topics has got no result */
    int64_t quiet_ms;
    const struct chosen_topic *written; /* a topic that has got a record during this run */
    struct link_save_file *file;
    json_t *sibling_rows;
    /* While a partition is saved. */
    const struct chosen_topic *topic;
    int32_t partition;
    int64_t saved;
};

static bool has_state(const struct chosen_topic *t, const char *states)
{
    return words_have(states, row_text(t->row, "state"));
}

static bool is_frozen(const struct chosen_topic *t)
{
    return json_is_true(json_object_get(t->row, "frozen"));
}

/* ---- choosing the topics ---- */

static void add_topic(struct run *x, struct str name, int32_t partition_count, bool is_sibling)
{
    json_t *rows = is_sibling ? x->sibling_rows : json_object_get(x->cli->result, "topics");

    x->topics[x->count++] = (struct chosen_topic){
        .name = name,
        .partition_count = partition_count,
        .is_sibling = is_sibling,
        .is_left_out = is_sibling,
        .row =
            rows_add(rows, "{so ss sb si si ss}", "topic", json_of_text(name), "state", "waiting",
                     "frozen", false, "surplus_offsets", 0, "saved_records", 0, "reason", "")};
}

static bool is_named(const struct run *x, struct str topic)
{
    for (int i = 1; i < x->cli->options.operand_count; i++)
        if (str_eq(cli_operand(x->cli, i), topic))
            return true;
    return false;
}

/* The named topics, or else the link's frozen topics and those that its pattern matches. */
static bool choose_topics(struct run *x, const struct peer_link_result_peer_link *l)
{
    const struct metadata_response *m = admin_metadata(x->a, NULL, -1);
    int named = x->cli->options.operand_count - 1;

    if (m == NULL)
        return false;
    x->topics = admin_alloc(x->a, (size_t)m->topics.n + (size_t)named, sizeof *x->topics);
    for (int i = 1; i <= named; i++) {
        const struct metadata_response_metadata_response_topic *t =
            admin_topic(x->a, cli_operand(x->cli, i));
        bool is_repeated = false;

        if (t == NULL)
            return false;
        for (int32_t k = 0; k < x->count; k++)
            is_repeated |= str_eq(x->topics[k].name, t->name);
        if (!is_repeated)
            add_topic(x, t->name, t->partitions.n, false);
    }

    struct link_pattern *pattern = link_pattern_new(l->topic_pattern, l->excluded_topics);

    for (int32_t i = 0; i < m->topics.n; i++) {
        const struct metadata_response_metadata_response_topic *t = &m->topics.v[i];
        const struct peer_link_result_peer_mirror *mirror = links_find_mirror(l, t->name);

        if (named > 0 && (cli_has(x->cli, "--cancel") || is_named(x, t->name)))
            continue;
        if ((mirror != NULL && mirror->state == MIRROR_FROZEN) ||
            (!t->is_internal && link_pattern_matches(pattern, t->name)))
            add_topic(x, t->name, t->partitions.n, named > 0);
    }
    link_pattern_free(pattern);
    return true;
}

/* ---- saving ---- */

static bool refuse_file(struct run *x, const struct errmsg *why)
{
    admin_fail(x->a, EXIT_FINDING, "cannot save to %.200s: %s", cli_flag(x->cli, "--save"),
               why->text);
    return false;
}

static bool open_file(struct run *x)
{
    struct errmsg why;

    link_save_file_close(x->file);
    x->file = link_save_file_open(cli_flag(x->cli, "--save"), &why);
    return x->file != NULL || refuse_file(x, &why);
}

static bool check_interrupt(struct run *x)
{
    if (!interrupt_is_pending())
        return true;
    admin_fail(x->a, EXIT_FINDING, "the command was interrupted");
    return false;
}

static bool save_record(void *ctx, const struct record *r)
{
    struct run *x = ctx;
    struct errmsg why;

    x->saved++;
    return check_interrupt(x) &&
           (link_save_file_add(x->file, x->topic->name, x->partition, r, &why) ||
            refuse_file(x, &why));
}

static struct int64_array copy_ends(struct run *x,
                                    const struct peer_link_result_peer_topic_log *log)
{
    struct int64_array ends;

    admin_need_memory(CODEC_ARRAY_PLAIN(x->lasting, ends, log->partitions.n));
    for (int32_t p = 0; p < log->partitions.n; p++)
        ends.v[p] = log->partitions.v[p].end_offset;
    return ends;
}

/* RV3: the ends go to the nodes only when the file is synced. */
static bool save_surplus(struct run *x, struct chosen_topic *t,
                         const struct peer_link_result_peer_topic_log *log)
{
    struct errmsg why;

    if (t->saved_ends.n > 0 && !open_file(x)) /* so that it knows what this run has saved */
        return false;
    x->topic = t;
    x->saved = 0;
    for (x->partition = 0; x->partition < log->partitions.n; x->partition++)
        if (!link_records_read(x->a, t->name, &log->topic_id, &log->partitions.v[x->partition],
                               save_record, x))
            return false;
    if (!link_save_file_sync(x->file, &why))
        return refuse_file(x, &why);
    t->saved_ends = copy_ends(x, log);
    json_object_set_new(t->row, "saved_records", json_integer(x->saved));
    x->has_moved = true;
    return true;
}

/* ---- calling ---- */

/* RV6: each result is compared with the first, also the one after the topic was frozen. */
static bool look_for_writes(struct run *x, struct chosen_topic *t,
                            const struct peer_link_result_peer_topic_log *log)
{
    int64_t wait_ms = 0;

    if (t->first_ends.n > 0) {
        if (link_writers_have_written(x->a, t->name, log, t->first_ends)) {
            json_object_set_new(t->row, "state", json_string("written"));
            json_object_set_new(t->row, "reason", json_string("A producer still writes to it."));
            x->written = t;
        }
        return true;
    }
    t->first_ends = copy_ends(x, log);
    if (has_state(t, "longer") && !log->is_frozen && !t->is_sibling &&
        cli_has(x->cli, "--truncate") && !cli_has(x->cli, "--quiet-time") &&
        !link_writers_overdue_in(x->a, t->name, log, &wait_ms))
        return false;
    t->overdue_ms = clock_now_ms() + wait_ms;
    return true;
}

static bool take_verdict(struct run *x, struct chosen_topic *t,
                         const struct peer_link_result_peer_topic_log *log)
{
    int64_t surplus = 0;

    for (int32_t p = 0; p < log->partitions.n; p++)
        surplus += MAX(log->partitions.v[p].end_offset - log->partitions.v[p].cut, (int64_t)0);
    if (log->partitions.n > 0)
        json_object_set_new(t->row, "surplus_offsets", json_integer(surplus));
    json_object_set_new(t->row, "state", json_of_text(log->verdict));
    json_object_set_new(t->row, "reason", json_of_text(log->reason));
    json_object_set_new(t->row, "frozen", json_boolean(log->is_frozen));
    t->is_settled = t->is_sibling || !has_state(t, x->file != NULL ? "waiting longer" : "waiting");
    x->has_moved |= t->is_settled;
    return log->partitions.n == 0 || has_state(t, "mirror") || look_for_writes(x, t, log);
}

/* Calls for the next topics that are not settled, from `*next` on. */
static bool call_some(struct run *x, const char *action, int32_t *next)
{
    struct chosen_topic *chosen[CALL_TOPICS_MAX];
    struct peer_link_call call = links_call(action, x->link);
    struct peer_link_result result;
    int32_t count = 0, partitions = 0;

    for (; *next < x->count && count < CALL_TOPICS_MAX; ++*next) {
        struct chosen_topic *t = &x->topics[*next];

        if (count > 0 && partitions + t->partition_count > CALL_PARTITIONS_MAX)
            break;
        if (!t->is_settled) {
            chosen[count++] = t;
            partitions += t->partition_count;
        }
    }
    if (count == 0)
        return true;
    call.is_dry_run = x->is_plan;
    admin_need_memory(CODEC_ARRAY_PLAIN(x->a->arena, call.topics, count));
    (void)ADMIN_ARRAY(x->a, call.topic_offsets, count, peer_link_call_peer_topic_offsets);
    for (int32_t i = 0; i < count; i++) {
        call.topics.v[i] = chosen[i]->name;
        call.topic_offsets.v[i].offsets = chosen[i]->saved_ends;
    }
    x->is_in_doubt = !x->is_plan;
    if (!links_ask(x->a, &call, &result, NULL))
        return false;
    for (int32_t i = 0; i < MIN(count, result.logs.n); i++)
        if (!take_verdict(x, chosen[i], &result.logs.v[i]))
            return false;
    x->is_in_doubt = false;
    for (int32_t i = 0; x->file != NULL && x->written == NULL && i < MIN(count, result.logs.n); i++)
        if (has_state(chosen[i], "longer") && !save_surplus(x, chosen[i], &result.logs.v[i]))
            return false;
    return true;
}

static const struct chosen_topic *first_unsettled(const struct run *x)
{
    for (int32_t i = 0; i < x->count; i++)
        if (!x->topics[i].is_settled)
            return &x->topics[i];
    return NULL;
}

/* Calls until all topics are settled, or until none has moved for the timeout. */
static bool settle(struct run *x)
{
    int64_t wait_ms = x->a->is_timeout_chosen || x->is_plan ? x->a->timeout_ms : WAIT_MS;
    struct admin_retry retry = {0};
    const struct chosen_topic *t;
    struct arena responses;
    bool ok = true, has_warned = false;

    arena_init(&responses, ADMIN_ARENA_BYTES_MAX);
    x->a->arena = &responses;
    for (x->has_moved = true; ok && x->written == NULL && (t = first_unsettled(x)) != NULL;) {
        if (x->has_moved) {
            retry = admin_retry_begin(x->a);
            retry.deadline_ms = clock_now_ms() + wait_ms;
            x->has_moved = false;
        } else if (!admin_retry(&retry)) {
            break;
        } else if (!has_warned && clock_now_ms() > retry.deadline_ms - wait_ms + WARN_AFTER_MS) {
            admin_warn(x->a, "waiting for topic %.*s: %.*s", STR_ARG(t->name),
                       STR_ARG(row_text(t->row, "reason")));
            has_warned = true;
        }
        for (int32_t next = 0; ok && x->written == NULL && next < x->count; arena_reset(&responses))
            ok = check_interrupt(x) && call_some(x, "reverse", &next);
    }
    x->a->arena = x->lasting;
    arena_deinit(&responses);
    return ok;
}

/* ---- the command ---- */

static int32_t count_in(const struct run *x, const char *states)
{
    int32_t count = 0;

    for (int32_t i = 0; i < x->count; i++)
        count += !x->topics[i].is_left_out && has_state(&x->topics[i], states);
    return count;
}

static void print_topics(const struct run *x)
{
    cli_print_table(x->cli, json_object_get(x->cli->result, "topics"),
                    x->file != NULL ? "topic state surplus_offsets saved_records"
                                    : "topic state surplus_offsets");
    for (int32_t i = 0; i < x->count; i++)
        if (!x->topics[i].is_sibling && has_state(&x->topics[i], "waiting refused unrelated"))
            cli_say(x->cli, "%.*s: %.*s", STR_ARG(x->topics[i].name),
                    STR_ARG(row_text(x->topics[i].row, "reason")));
}

/* Adds to the recorded failure what is left to do. */
static int fail_unfinished(struct run *x)
{
    struct errmsg cause = x->a->why;
    int32_t frozen = 0;

    for (int32_t i = 0; i < x->count; i++)
        frozen += !x->topics[i].is_sibling && is_frozen(&x->topics[i]);
    if (x->is_in_doubt && x->a->error_code != ERR_CLUSTER_AUTHORIZATION_FAILED)
        return admin_fail(x->a, x->a->failure,
                          "%.380s; topics may be frozen, so run the command again, or run it with "
                          "--cancel to allow writes again",
                          cause.text);
    if (frozen == 0)
        return x->a->failure;
    return admin_fail(
        x->a, x->a->failure,
        "%.380s; %d topic%s frozen, so run the command again, or run it with --cancel to "
        "allow writes again",
        cause.text, frozen, frozen == 1 ? " is" : "s are");
}

static bool check_states(struct run *x)
{
    int32_t stuck = count_in(x, "waiting refused unrelated"), longer = count_in(x, "longer");

    if (x->written != NULL)
        admin_fail(x->a, EXIT_FINDING,
                   "topic %.*s is still written to in this cluster; if this is the active site, as "
                   "after a drill, do not reverse it, but copy the topics again in the other "
                   "cluster; otherwise stop the producers first",
                   STR_ARG(x->written->name));
    else if (stuck > 0)
        admin_fail(x->a, EXIT_FINDING, "%d topic%s cannot be reversed", stuck, words_plural(stuck));
    else if (longer > 0 && !(x->is_plan && cli_has(x->cli, "--truncate")))
        admin_fail(x->a, EXIT_FINDING,
                   "%d topic%s records that the other cluster did not get; add --truncate --save "
                   "FILE to move them into a file",
                   longer, longer == 1 ? " has" : "s have");
    else if (count_in(x, "ready longer mirror") == 0)
        admin_fail(x->a, EXIT_FINDING,
                   "the source of link %.*s has promoted no matching topic from this cluster; run "
                   "this command against the old cluster, with a link to the promoted one",
                   STR_ARG(x->link));
    else
        return true;
    return false;
}

static bool look_again(struct run *x)
{
    for (int32_t i = 0; i < x->count; i++)
        x->topics[i].is_settled = !has_state(&x->topics[i], "ready longer");
    return settle(x);
}

/* RV6. Without a surplus, nothing has been written since the cuts, so a plain reverse does not
 * wait. */
static bool watch(struct run *x)
{
    const struct chosen_topic *slowest = NULL;

    for (int32_t i = 0; i < x->count; i++) {
        const struct chosen_topic *t = &x->topics[i];

        if (is_frozen(t) ||
            !has_state(t,
                       cli_has(x->cli, "--truncate") && !t->is_sibling ? "ready longer" : "longer"))
            continue;
        if (t->is_sibling)
            admin_warn(x->a,
                       "topic %.*s has records that the other cluster did not get; check that this "
                       "cluster is not the active site",
                       STR_ARG(t->name));
        else if (slowest == NULL || t->overdue_ms > slowest->overdue_ms)
            slowest = t;
    }
    if (slowest == NULL || count_in(x, "waiting refused unrelated") > 0)
        return true;

    int64_t now_ms = clock_now_ms(), wait_ms = MAX(slowest->overdue_ms - now_ms, x->quiet_ms);
    int64_t limit_ms = x->a->is_timeout_chosen ? x->a->timeout_ms : WAIT_MS;
    bool is_too_long = wait_ms > MAX(limit_ms, x->quiet_ms);
    int64_t until_ms = now_ms + (is_too_long ? x->quiet_ms : wait_ms);

    if (!is_too_long && wait_ms > QUIET_MS)
        admin_warn(x->a,
                   "watching topic %.*s for %llds, to see whether a slow producer writes again",
                   STR_ARG(slowest->name), (long long)(wait_ms + 999) / 1000);
    while (x->written == NULL && now_ms < until_ms) {
        clock_sleep_ms(MIN(MAX(until_ms - clock_now_ms(), (int64_t)0), (int64_t)LOOK_MS));
        now_ms = clock_now_ms();
        if (!look_again(x))
            return false;
    }
    if (x->written != NULL || slowest->overdue_ms <= now_ms)
        return true;
    admin_fail(
        x->a, EXIT_FINDING,
        "topic %.*s may still be written to, because its producers have paused this long before; "
        "run the command again in %llds, or use --quiet-time 5s if you have stopped them",
        STR_ARG(slowest->name), (long long)(slowest->overdue_ms - now_ms + 999) / 1000);
    return false;
}

/* A producer has written just before its topic was frozen, so this cluster is in use. */
static bool unfreeze_all(struct run *x)
{
    for (int32_t i = 0; i < x->count; i++)
        x->topics[i].is_settled = !is_frozen(&x->topics[i]);
    for (int32_t next = 0; next < x->count;)
        if (!call_some(x, "unfreeze", &next))
            return false;
    return true;
}

static bool plan(struct run *x)
{
    x->is_plan = true;
    if (!settle(x))
        return false;
    for (int32_t i = 0; x->cli->options.operand_count == 1 && i < x->count; i++)
        x->topics[i].is_left_out =
            has_state(&x->topics[i], "unrelated") && !is_frozen(&x->topics[i]);

    bool ok = watch(x);

    print_topics(x);
    if (!ok)
        return false;
    return check_states(x);
}

/* Y16, Y17: only a round after the reversal knows what the two clusters disagree on. */
static void print_differences(struct run *x)
{
    const struct peer_link_call call = links_call("describe", x->link);
    struct link_fresh fresh = {.wait_ms = ROUND_WAIT_MS};
    const struct peer_link_result_peer_link *l = link_fresh_describe(x->a, &call, &fresh);

    if (l == NULL)
        return;
    link_describe_print_notes(x->cli, l,
                              "deleted_here topics_only_here returned_topics acls_only_here");
    links_json_add_plan_notes(x->cli->result, l);
}

static void print_nothing_left(const struct run *x)
{
    int32_t others = 0;

    for (int32_t i = 0; i < x->count; i++)
        others += !x->topics[i].is_sibling && has_state(&x->topics[i], "unrelated");
    if (others == 0)
        cli_say(x->cli, "Nothing is left to reverse. The topics are already mirrors of link %.*s.",
                STR_ARG(x->link));
    else
        cli_say(x->cli,
                "Nothing has been changed. %d topic%s unrelated, and not mirrored by link %.*s. "
                "Check that this is the old cluster, and that the other one is promoted.",
                others, others == 1 ? " is" : "s are", STR_ARG(x->link));
}

static void print_groups_not_rewound(const struct run *x)
{
    json_t *names = json_object();

    for (const struct chosen_topic *t = x->topics; t < x->topics + x->count; t++)
        if ((t->is_sibling || t->is_left_out) && !has_state(t, "mirror"))
            json_object_setn_new(names, t->name.ptr, (size_t)t->name.len, json_true());
    link_reverse_groups_print(x->cli, names);
    json_decref(names);
}

static int reverse(struct run *x)
{
    if (!plan(x))
        return fail_unfinished(x);
    if (count_in(x, "ready longer") == 0) {
        print_nothing_left(x);
        return EXIT_OK;
    }

    bool truncates = count_in(x, "longer") > 0;

    if (truncates && link_check_level(x->a) >= SAFE_LINKS_LEVEL)
        cli_say(x->cli, "The groups of these topics go back to the offsets that the other cluster "
                        "had at its failover, because the truncated records may be their output.");
    if (truncates)
        print_groups_not_rewound(x);
    if (!cli_confirm(x->cli, truncates ? "truncate these topics and make them read-only mirrors"
                                       : "make these topics read-only mirrors"))
        return x->a->failure;
    if (cli_has(x->cli, "--save") && !open_file(x))
        return fail_unfinished(x);
    x->is_plan = false;
    while (x->topics[x->count - 1].is_sibling)
        x->count--;
    interrupt_catch();

    bool ok = look_again(x) && (x->written == NULL || unfreeze_all(x));
    int32_t done = count_in(x, "mirror");

    print_topics(x);
    link_save_file_close(x->file); /* what counts has been synced */
    if (!ok || !check_states(x))
        return fail_unfinished(x);
    json_object_set_new(x->cli->result, "applied", json_true());
    cli_say(x->cli, "%d topic%s of link %.*s now. `fluxmq link describe` shows the lag.", done,
            done == 1 ? " is a mirror" : "s are mirrors", STR_ARG(x->link));
    if (truncates)
        cli_say(x->cli, "The brokers keep the truncated records too. When the file is in a safe "
                        "place, run `fluxmq salvage drop --all --cause link`.");
    print_differences(x);
    return EXIT_OK;
}

static int cancel(struct run *x, const struct peer_link_result_peer_link *l)
{
    json_t *rows = json_array();
    int32_t frozen = 0;

    for (int32_t i = 0; i < x->count; i++) {
        const struct peer_link_result_peer_mirror *m = links_find_mirror(l, x->topics[i].name);

        if (m != NULL && m->state == MIRROR_FROZEN) {
            json_array_append(rows, x->topics[i].row);
            x->topics[frozen++] = x->topics[i];
        }
    }
    json_object_set_new(x->cli->result, "topics", rows);
    x->count = frozen;
    if (frozen == 0)
        return admin_fail(x->a, EXIT_FINDING, "link %.*s has frozen none of these topics",
                          STR_ARG(x->link));
    cli_print_table(x->cli, rows, "topic");
    if (!cli_confirm(x->cli, "make these topics writable again"))
        return x->a->failure;
    for (int32_t next = 0; next < x->count;)
        if (!call_some(x, "unfreeze", &next))
            return x->a->failure;
    if (count_in(x, "writable") < frozen)
        return admin_fail(x->a, EXIT_FINDING, "a topic has changed meanwhile; describe the link");
    json_object_set_new(x->cli->result, "applied", json_true());
    cli_say(x->cli, "%d topic%s writable again.", frozen, frozen == 1 ? " is" : "s are");
    return EXIT_OK;
}

int link_reverse_run(struct cli *cli)
{
    struct run x = {
        .cli = cli, .a = cli->admin, .lasting = cli->admin->arena, .link = cli_operand(cli, 0)};
    struct peer_link_call call = links_call("list", x.link);
    struct links_view view;

    x.quiet_ms = QUIET_MS;
    if (!cli_at_most_one(cli, "--cancel --truncate") ||
        !cli_flag_duration(cli, "--quiet-time", &x.quiet_ms))
        return x.a->failure;
    if (cli_has(cli, "--truncate") != cli_has(cli, "--save"))
        return admin_fail(x.a, EXIT_USAGE, "--truncate and --save FILE need each other");

    const struct peer_link_result_peer_link *l = links_describe(x.a, &call, &view);

    if (l == NULL)
        return x.a->failure;
    cli->result =
        json_pack("{so sb s[]}", "link", json_of_text(x.link), "applied", false, "topics");
    x.sibling_rows = json_array();

    int code = !choose_topics(&x, l)      ? x.a->failure
               : cli_has(cli, "--cancel") ? cancel(&x, l)
                                          : reverse(&x);

    json_decref(x.sibling_rows);
    return code;
}
