#include "broker/commands/link_reverse.h"

#include "broker/cli/output.h"
#include "broker/client/links.h"
#include "broker/commands/link_records.h"
#include "broker/commands/record_text.h"
#include "broker/os/cli_append_file.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "raft-meta/groups/regex.h"

#define CALL_TOPICS_MAX     500
#define CALL_PARTITIONS_MAX 5000  /* unless one topic has more */
#define WAIT_MS             90000 /* above the producers' default transaction.timeout.ms */
#define WARN_AFTER_MS       3000

const struct cli_flag link_reverse_flags[] = {
    {"--truncate", NULL, .help = "remove the records that the other cluster did not get"},
    {"--save", "FILE", .help = "first add those records to this file, as lines of JSON"},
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
};

struct run {
    struct cli *cli;
    struct admin *a;
    struct arena *lasting;
    struct str link;
    struct chosen_topic *topics;
    int32_t count;
    bool is_plan, has_moved;
    FILE *file;
    /* While a partition is saved. */
    const struct chosen_topic *topic;
    int32_t partition;
    int64_t saved;
};

static bool has_state(const struct chosen_topic *t, const char *states)
{
    return words_have(states, row_text(t->row, "state"));
}

/* ---- choosing the topics ---- */

static void add_topic(struct run *x, struct str name, int32_t partition_count)
{
    x->topics[x->count++] = (struct chosen_topic){
        .name = name,
        .partition_count = partition_count,
        .row = rows_add(json_object_get(x->cli->result, "topics"), "{so ss sb si si ss}", "topic",
                        json_of_text(name), "state", "waiting", "frozen", false, "surplus_offsets",
                        0, "saved_records", 0, "reason", "")};
}

/* The named topics, or else the link's frozen topics and those that its pattern matches. */
static bool choose_topics(struct run *x, const struct peer_link_result_peer_link *l)
{
    const struct metadata_response *m = admin_metadata(x->a, NULL, -1);
    int named = x->cli->options.operand_count - 1;
    char why[128];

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
            add_topic(x, t->name, t->partitions.n);
    }

    struct regex *pattern =
        regex_new(l->topic_pattern.ptr, (size_t)l->topic_pattern.len, why, sizeof why);

    for (int32_t i = 0; named == 0 && i < m->topics.n; i++) {
        const struct metadata_response_metadata_response_topic *t = &m->topics.v[i];
        const struct peer_link_result_peer_mirror *mirror = links_find_mirror(l, t->name);

        if ((mirror != NULL && mirror->state == MIRROR_FROZEN) ||
            (!t->is_internal && pattern != NULL &&
             regex_matches(pattern, t->name.ptr, (size_t)t->name.len)))
            add_topic(x, t->name, t->partitions.n);
    }
    if (pattern != NULL)
        regex_free(pattern);
    return true;
}

/* ---- saving ---- */

static bool refuse_file(struct run *x, const struct errmsg *why)
{
    admin_fail(x->a, EXIT_FINDING, "cannot save to %.200s: %s", cli_flag(x->cli, "--save"),
               why->text);
    return false;
}

static bool save_record(void *ctx, const struct record *r)
{
    struct run *x = ctx;
    struct errmsg why;

    record_text_write_json(x->file, x->topic->name, x->partition, r);
    x->saved++;
    return !ferror(x->file) || cli_append_sync(x->file, &why) || refuse_file(x, &why);
}

/* V3: the ends go to the nodes only when the file is synced. */
static bool save_surplus(struct run *x, struct chosen_topic *t,
                         const struct peer_link_result_peer_topic_log *log)
{
    struct errmsg why;

    x->topic = t;
    x->saved = 0;
    for (x->partition = 0; x->partition < log->partitions.n; x->partition++)
        if (!link_records_read(x->a, t->name, &log->topic_id, &log->partitions.v[x->partition],
                               save_record, x))
            return false;
    if (!cli_append_sync(x->file, &why))
        return refuse_file(x, &why);
    admin_need_memory(CODEC_ARRAY_PLAIN(x->lasting, t->saved_ends, log->partitions.n));
    for (int32_t p = 0; p < log->partitions.n; p++)
        t->saved_ends.v[p] = log->partitions.v[p].end_offset;
    json_object_set_new(t->row, "saved_records", json_integer(x->saved));
    x->has_moved = true;
    return true;
}

/* ---- calling ---- */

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
    if (has_state(t, "longer") && x->file != NULL)
        return save_surplus(x, t, log);
    t->is_settled = !has_state(t, "waiting");
    x->has_moved |= t->is_settled;
    return true;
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
    if (!links_ask(x->a, &call, &result, NULL))
        return false;
    for (int32_t i = 0; i < MIN(count, result.logs.n); i++)
        if (!take_verdict(x, chosen[i], &result.logs.v[i]))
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
    for (x->has_moved = true; ok && (t = first_unsettled(x)) != NULL;) {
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
        for (int32_t next = 0; ok && next < x->count; arena_reset(&responses))
            ok = call_some(x, "reverse", &next);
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
        if (has_state(&x->topics[i], "waiting refused unrelated"))
            cli_say(x->cli, "%.*s: %.*s", STR_ARG(x->topics[i].name),
                    STR_ARG(row_text(x->topics[i].row, "reason")));
}

/* Adds to the recorded failure what is left to do. */
static int fail_unfinished(struct run *x)
{
    struct errmsg cause = x->a->why;
    int32_t frozen = 0;

    for (int32_t i = 0; i < x->count; i++)
        frozen += json_is_true(json_object_get(x->topics[i].row, "frozen"));
    if (frozen == 0)
        return x->a->failure;
    return admin_fail(x->a, x->a->failure,
                      "%s; %d topic%s frozen, so run the command again, or run it with --cancel to "
                      "allow writes again",
                      cause.text, frozen, frozen == 1 ? " is" : "s are");
}

static bool check_states(struct run *x)
{
    int32_t stuck = count_in(x, "waiting refused unrelated"), longer = count_in(x, "longer");

    if (stuck > 0)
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

static bool plan(struct run *x)
{
    x->is_plan = true;
    if (!settle(x))
        return false;
    for (int32_t i = 0; x->cli->options.operand_count == 1 && i < x->count; i++)
        x->topics[i].is_left_out = has_state(&x->topics[i], "unrelated") &&
                                   !json_is_true(json_object_get(x->topics[i].row, "frozen"));
    print_topics(x);
    return check_states(x);
}

static int reverse(struct run *x)
{
    const char *path = cli_flag(x->cli, "--save");
    struct errmsg why;

    if (!plan(x))
        return fail_unfinished(x);
    if (count_in(x, "ready longer") == 0) {
        cli_say(x->cli, "Nothing is left to reverse. The topics are already mirrors of link %.*s.",
                STR_ARG(x->link));
        return EXIT_OK;
    }

    bool truncates = count_in(x, "longer") > 0;

    if (!cli_confirm(x->cli, truncates ? "truncate these topics and make them read-only mirrors"
                                       : "make these topics read-only mirrors"))
        return x->a->failure;
    if (path != NULL && (x->file = cli_append_open(path, "{\"topic\":", &why)) == NULL) {
        (void)refuse_file(x, &why);
        return fail_unfinished(x);
    }
    x->is_plan = false;
    for (int32_t i = 0; i < x->count; i++)
        x->topics[i].is_settled = !has_state(&x->topics[i], "ready longer");

    bool ok = settle(x);
    int32_t done = count_in(x, "mirror");

    print_topics(x);
    if (x->file != NULL)
        fclose(x->file); /* what counts has been synced */
    if (!ok || !check_states(x))
        return fail_unfinished(x);
    json_object_set_new(x->cli->result, "applied", json_true());
    cli_say(x->cli, "%d topic%s of link %.*s now. `fluxmq link describe` shows the lag.", done,
            done == 1 ? " is a mirror" : "s are mirrors", STR_ARG(x->link));
    if (truncates)
        cli_say(x->cli, "The brokers keep the truncated records too. When the file is in a safe "
                        "place, run `fluxmq salvage drop --all --cause link`.");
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

    if (!cli_at_most_one(cli, "--cancel --truncate"))
        return x.a->failure;
    if (cli_has(cli, "--truncate") != cli_has(cli, "--save"))
        return admin_fail(x.a, EXIT_USAGE, "--truncate and --save FILE need each other");

    const struct peer_link_result_peer_link *l = links_describe(x.a, &call, &view);

    if (l == NULL)
        return x.a->failure;
    cli->result =
        json_pack("{so sb s[]}", "link", json_of_text(x.link), "applied", false, "topics");
    if (!choose_topics(&x, l))
        return x.a->failure;
    return cli_has(cli, "--cancel") ? cancel(&x, l) : reverse(&x);
}
