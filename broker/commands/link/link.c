/* broker/commands/link/link.c -- `fluxmq link`: the table of its actions, and those that change a
 * link's settings.
 */
#include "broker/cli/output.h"
#include "broker/client/link_fresh.h"
#include "broker/client/links_json.h"
#include "broker/client/router.h"
#include "broker/commands/commands.h"
#include "broker/commands/link/link_acknowledge.h"
#include "broker/commands/link/link_check.h"
#include "broker/commands/link/link_copy_back.h"
#include "broker/commands/link/link_describe.h"
#include "broker/commands/link/link_promote.h"
#include "broker/commands/link/link_reverse.h"
#include "broker/links/link_patterns.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "raft-meta/fsm/feature_levels.h"

#define FIRST_ROUND_MS 15000

static int8_t switch_of(const struct cli *cli, const char *on, const char *off)
{
    return (int8_t)(cli_has(cli, on) ? 1 : cli_has(cli, off) ? 0 : -1);
}

/* MirrorMaker takes a list here. In a pattern, a comma has a meaning only in a repetition. */
static struct str pattern_of(struct cli *cli, const char *flag)
{
    const char *text = cli_flag(cli, flag);

    if (text != NULL && strchr(text, ',') != NULL && strchr(text, '{') == NULL)
        admin_warn(cli->admin, "%s is one regular expression; separate names with |, not a comma",
                   flag);
    return str_from(text);
}

/* An older node would ignore the exclusions, and copy everything. */
static bool may_exclude(struct admin *a, const struct peer_link_call *call)
{
    if (call->excluded_topics.len <= 0 && call->excluded_groups.len <= 0)
        return true;

    int level = link_check_level(a);

    if (level >= 0 && level < SAFE_LINKS_LEVEL)
        admin_fail(a, EXIT_FINDING,
                   "exclusions need level %d of fluxmq.version, and the cluster is at level %d; "
                   "upgrade all nodes, and run `fluxmq feature upgrade`",
                   SAFE_LINKS_LEVEL, level);
    return level >= SAFE_LINKS_LEVEL;
}

static bool read_settings(struct cli *cli, const char *action, struct peer_link_call *call)
{
    if (!link_describe_call(cli, action, call) ||
        !cli_at_most_one(cli, "--source --source-config") ||
        !cli_at_most_one(cli, "--acls --no-acls") ||
        !cli_at_most_one(cli, "--schemas --no-schemas"))
        return false;
    call->source = str_from(cli_flag(cli, "--source"));
    call->source_config = str_from(cli_flag(cli, "--source-config"));
    call->topic_pattern = pattern_of(cli, "--topics");
    call->group_pattern = pattern_of(cli, "--groups");
    call->excluded_topics = pattern_of(cli, "--exclude-topics");
    call->excluded_groups = pattern_of(cli, "--exclude-groups");
    call->schema_source = str_from(cli_flag(cli, "--schemas"));
    call->copies_acls = switch_of(cli, "--acls", "--no-acls");
    call->copies_schemas = switch_of(cli, "--schemas", "--no-schemas");
    return cli_flag_bytes(cli, "--throttle", &call->throttle) && may_exclude(cli->admin, call);
}

/* Describes the link once it is at least as new as the change with this index. */
static const struct peer_link_result_peer_link *describe_changed(struct cli *cli, int64_t index,
                                                                 struct links_view *view)
{
    struct peer_link_call call = links_call("describe", cli_operand(cli, 0));
    struct admin_retry retry = admin_retry_begin(cli->admin);
    const struct peer_link_result_peer_link *l;

    call.with_partitions = call.with_groups = true;
    do
        l = links_describe(cli->admin, &call, view);
    while (view->all.index > 0 && view->all.index < index && admin_retry(&retry));
    return l;
}

static bool is_text(struct str stored, struct str given)
{
    return given.len > 0 ? str_eq(stored, given) : stored.len <= 0;
}

/* After a lost response, the link that exists may be the one that this command has created. */
static bool is_own_link(struct cli *cli, const struct peer_link_call *call, int64_t index)
{
    const struct errmsg refusal = cli->admin->why;
    struct links_view view;
    const struct peer_link_result_peer_link *l = describe_changed(cli, index, &view);

    admin_fail(cli->admin, EXIT_FINDING, "%s", refusal.text);
    return l != NULL && is_text(l->source, call->source) &&
           is_text(l->source_config, call->source_config) &&
           is_text(l->topic_pattern, call->topic_pattern) &&
           is_text(l->group_pattern, call->group_pattern) &&
           is_text(l->excluded_topics, call->excluded_topics) &&
           is_text(l->excluded_groups, call->excluded_groups) &&
           l->copies_acls == (call->copies_acls > 0) &&
           l->copies_schemas == (call->copies_schemas > 0) &&
           l->throttle == MAX(call->throttle, (int64_t)0);
}

static void print_first_round(const struct cli *cli, const struct peer_link_result_peer_link *l)
{
    const bool is_empty = l->is_source_reachable && l->mirrors.n + l->hidden_mirrors == 0;
    int64_t partitions = 0;

    for (int32_t i = 0; i < l->mirrors.n; i++)
        partitions += l->mirrors.v[i].partition_count;
    if (is_empty && (l->problem.len > 0 || links_json_notes(l, "not_mirrored").total > 0 ||
                     links_json_notes(l, "deleted_here").total > 0))
        cli_say(cli, "It mirrors no topic yet.");
    else if (is_empty && l->is_active > 0)
        cli_say(cli, "It mirrors no topic, because the source is this cluster's standby.");
    else if (is_empty)
        cli_say(cli, "It mirrors no topic yet. The pattern is a regular expression, such as "
                     "'orders|pay.*', and must match a whole name. The link's principal must be "
                     "allowed to describe the topic at the source.");
    else if (l->is_source_reachable)
        cli_say(cli, "It mirrors %d topic%s with %lld partition%s from cluster %.*s.", l->mirrors.n,
                words_plural(l->mirrors.n), (long long)partitions, words_plural(partitions),
                STR_ARG(l->source_cluster_id));
    else if (l->problem.len <= 0)
        cli_say(cli, "Its first round has not ended yet.");
    if (l->group_pattern.len <= 0)
        cli_say(cli, "It copies no group offsets, because --groups was not given.");
    cli_say(cli, "`fluxmq link describe %.*s` shows its progress.", STR_ARG(l->name));
    link_describe_print_notes(cli, l,
                              "not_mirrored deleted_here topics_only_here returned_topics "
                              "topic_warnings missing_principals");
    link_describe_print_advice(cli, l);
}

/* The link exists whatever its first round finds, so a problem is a warning and no failure. */
static void report_first_round(struct cli *cli, int64_t index)
{
    struct admin *a = cli->admin;
    struct admin_retry retry = {
        .deadline_ms = clock_now_ms() + (a->is_timeout_chosen ? a->timeout_ms : FIRST_ROUND_MS)};
    const struct peer_link_result_peer_link *l;
    struct links_view view;

    (void)fflush(stdout);
    do
        l = describe_changed(cli, index, &view);
    while (l != NULL && l->good_round_ms == 0 && l->problem.len <= 0 &&
           !cli_has(cli, "--no-wait") && admin_retry(&retry));
    if (l == NULL) {
        admin_warn(a, "%s", a->why.text);
        cli->result = json_pack("{so}", "name", json_of_text(cli_operand(cli, 0)));
        return;
    }
    cli->result = links_json_whole(&view.all, l, true);
    print_first_round(cli, l);
    if (l->problem.len > 0) {
        admin_warn(a, "%.*s", STR_ARG(l->problem));
        admin_warn(a, "the link keeps trying; `fluxmq link alter` changes it, and `fluxmq link "
                      "delete` removes it");
    }
}

static int run_create(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct peer_link_result result = {0};
    struct peer_link_call call;
    bool was_resent = false;

    if (!read_settings(cli, "create", &call))
        return a->failure;
    if (call.source.len <= 0 && call.source_config.len <= 0)
        return admin_fail(a, EXIT_USAGE, "name the source with --source or --source-config");
    if (str_is_null(call.topic_pattern))
        return admin_fail(a, EXIT_USAGE, "choose the topics with --topics; '.*' takes all");
    if (!links_ask(a, &call, &result, &was_resent) &&
        !(was_resent && a->error_code == ERR_DUPLICATE_RESOURCE &&
          is_own_link(cli, &call, result.index)))
        return a->failure;
    cli_say(cli, "Created link %.*s.", STR_ARG(call.link));
    report_first_round(cli, result.index);
    return EXIT_OK;
}

static void print_unmatched(const struct cli *cli, const struct peer_link_result_peer_link *l)
{
    struct link_pattern *pattern = link_pattern_new(l->topic_pattern, l->excluded_topics);
    struct str first = STR_EMPTY;
    int32_t count = 0;

    for (int32_t i = 0; i < l->mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *m = &l->mirrors.v[i];

        if (m->state < MIRROR_PROMOTED && !link_pattern_matches(pattern, m->name) && count++ == 0)
            first = m->name;
    }
    link_pattern_free(pattern);
    if (count > 0)
        cli_say(cli,
                "The pattern leaves out %d mirror%s, such as %.*s. A mirror stays and goes on "
                "copying until you delete it with `fluxmq topic delete`.",
                count, words_plural(count), STR_ARG(first));
}

static int run_alter(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct admin_retry retry = admin_retry_begin(a);
    struct peer_link_result result;
    struct peer_link_call call;
    struct links_view view;

    if (!read_settings(cli, "alter", &call))
        return a->failure;
    if (str_is_null(call.source) && str_is_null(call.source_config) &&
        str_is_null(call.topic_pattern) && str_is_null(call.group_pattern) &&
        str_is_null(call.excluded_topics) && str_is_null(call.excluded_groups) &&
        call.copies_acls < 0 && call.copies_schemas < 0 && call.throttle < 0)
        return admin_fail(a, EXIT_USAGE, "name a setting to change; --help lists them");
    /* The node merges the call with the settings in its image, which may be old. */
    while (!links_ask(a, &call, &result, NULL))
        if (a->error_code != ERR_INVALID_UPDATE_VERSION || !admin_retry(&retry))
            return a->failure;
    cli_say(cli, "Changed link %.*s.", STR_ARG(call.link));
    if (call.source.len > 0 || call.source_config.len > 0)
        cli_say(cli,
                "After the next round, `fluxmq link describe %.*s` shows whether it reaches "
                "the source.",
                STR_ARG(call.link));

    const struct peer_link_result_peer_link *l = describe_changed(cli, result.index, &view);

    if (l != NULL && (!str_is_null(call.topic_pattern) || !str_is_null(call.excluded_topics)))
        print_unmatched(cli, l);
    cli->result = l != NULL ? links_json_whole(&view.all, l, true)
                            : json_pack("{so}", "name", json_of_text(call.link));
    return EXIT_OK;
}

static int run_move(struct cli *cli, const char *action, const char *done)
{
    struct peer_link_result result;
    struct peer_link_call call;
    struct links_view view;

    if (!link_describe_call(cli, action, &call) || !links_ask(cli->admin, &call, &result, NULL))
        return cli->admin->failure;

    json_t *topics = json_array();

    for (int32_t i = 0; i < result.moved.n; i++)
        json_array_append_new(topics, json_of_text(result.moved.v[i]));
    cli->result = json_pack("{so so}", "link", json_of_text(call.link), "topics", topics);
    cli_say(cli, "%s %d mirror%s%s of link %.*s.", done, result.moved.n,
            words_plural(result.moved.n), call.topics.n == 0 ? " and the rounds" : "",
            STR_ARG(call.link));
    if (call.topics.n > 0 && strcmp(action, "resume") == 0) {
        const struct peer_link_result_peer_link *l = describe_changed(cli, result.index, &view);

        if (l != NULL && l->is_paused)
            admin_warn(cli->admin, "the link is still paused, so it copies no offsets or configs");
    }
    return EXIT_OK;
}

static int run_pause(struct cli *cli)
{
    int code = run_move(cli, "pause", "Paused");

    if (code != EXIT_OK && cli->admin->error_code == ERR_INVALID_REQUEST)
        admin_warn(cli->admin,
                   "nothing is paused; if a promotion is under way, first run `fluxmq link promote "
                   "%s --cancel`",
                   cli_operand(cli, 0).ptr);
    return code;
}

static int run_resume(struct cli *cli)
{
    return run_move(cli, "resume", "Resumed");
}

static bool may_list(const struct peer_link_result_peer_link *l, const char *kind, struct str topic)
{
    const struct peer_link_result_peer_link_notes notes = links_json_notes(l, kind);

    for (int32_t i = 0; i < notes.items.n; i++)
        if (str_eq(notes.items.v[i].name, topic))
            return true;
    return notes.total > notes.items.n;
}

/* A read-only mirror passes, so that the command can run twice. */
static bool check_recopied(struct admin *a, const struct peer_link_result_peer_link *l,
                           struct str topic, bool is_fresh)
{
    const struct peer_link_result_peer_mirror *m = links_find_mirror(l, topic);

    if (m != NULL && m->state == MIRROR_PROMOTED)
        admin_fail(a, EXIT_FINDING,
                   "topic %.*s is still promoted; if this cluster's records should go, as after a "
                   "drill, delete it here first",
                   STR_ARG(topic));
    else if (m == NULL && is_fresh && l->is_source_reachable && !l->is_paused &&
             !may_list(l, "deleted_here", topic) && !may_list(l, "not_mirrored", topic))
        admin_fail(a, EXIT_FINDING,
                   "the link finds no topic %.*s to copy at the source; check the name and the "
                   "link's patterns",
                   STR_ARG(topic));
    else
        return true;
    return false;
}

static void warn_of_uncopied(struct admin *a, const struct peer_link_result_peer_link *l,
                             bool has_names)
{
    int32_t promoted = 0;

    for (int32_t i = 0; i < l->mirrors.n; i++)
        promoted += l->mirrors.v[i].state == MIRROR_PROMOTED;
    if (promoted > 0 && !has_names)
        admin_warn(a,
                   "%d topic%s still promoted, and not copied; to end a drill, delete its topics "
                   "here and run this command again",
                   promoted, promoted == 1 ? " is" : "s are");
    if (l->is_paused)
        admin_warn(a, "the link is paused, so it copies nothing until `fluxmq link resume`");
}

static int run_recopy(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct link_fresh fresh = {.wait_ms = FIRST_ROUND_MS, .is_best_effort = true};
    struct peer_link_call call, describe = links_call("describe", cli_operand(cli, 0));
    struct peer_link_result result;

    if (!link_describe_call(cli, "recopy", &call))
        return a->failure;

    const struct peer_link_result_peer_link *l = link_fresh_describe(a, &describe, &fresh);

    if (l == NULL)
        return a->failure;
    cli->result = json_pack("{so sb}", "link", json_of_text(l->name), "applied", false);
    links_json_add_plan_notes(cli->result, l);
    link_describe_print_notes(cli, l, "deleted_here not_mirrored");
    for (int32_t i = 0; i < call.topics.n; i++)
        if (!check_recopied(a, l, call.topics.v[i], fresh.is_fresh))
            return a->failure;
    warn_of_uncopied(a, l, call.topics.n > 0);
    cli_say(cli,
            "The link would mirror %s deleted topics again, with the records that the source has, "
            "and all topics that are new at the source.",
            call.topics.n > 0 ? "the named" : "all");
    if (!cli_confirm(cli, "mirror these topics") || !links_ask(a, &call, &result, NULL))
        return a->failure;
    json_object_set_new(cli->result, "applied", json_true());
    json_object_set_new(cli->result, "released_topics", json_integer(result.value));
    cli_say(cli,
            "Link %.*s may now mirror %lld deleted topic%s again. `fluxmq link describe` shows its "
            "progress.",
            STR_ARG(call.link), (long long)result.value, words_plural(result.value));
    return EXIT_OK;
}

static int run_delete(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct peer_link_result result;
    struct peer_link_call call;
    struct links_view view;
    bool was_resent = false;

    if (!link_describe_call(cli, "describe", &call))
        return a->failure;

    const struct peer_link_result_peer_link *l = links_describe(a, &call, &view);

    if (l == NULL)
        return a->failure;
    for (int32_t i = 0; i < l->mirrors.n; i++)
        if (l->mirrors.v[i].state != MIRROR_PROMOTED)
            return admin_fail(a, EXIT_FINDING,
                              "topic %.*s is still a mirror of link %.*s; promote or fail over its "
                              "mirrors first, or pause the link and delete those topics",
                              STR_ARG(l->mirrors.v[i].name), STR_ARG(l->name));
    cli->result = json_pack("{so sb}", "link", json_of_text(l->name), "applied", false);
    if (l->mirrors.n > 0)
        cli_say(cli,
                "The link has %d promoted topic%s. They stay, but their source is no longer "
                "watched, and `fluxmq link copy-back` can no longer take them back.",
                l->mirrors.n, words_plural(l->mirrors.n));
    link_describe_print_notes(cli, l, "not_mirrored partitions_not_mirrored skipped beyond_cut");
    if (!cli_confirm_if(cli, l->mirrors.n > 0, "delete this link"))
        return a->failure;
    call.action = STR_LIT("delete");
    if (!links_ask(a, &call, &result, &was_resent) &&
        !(was_resent && a->error_code == ERR_RESOURCE_NOT_FOUND))
        return a->failure;
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "Deleted link %.*s.", STR_ARG(call.link));
    return EXIT_OK;
}

#define SETTINGS_FLAGS                                                                             \
    {"--source", "HOST:PORT", .help = "brokers of a plaintext source, separated by commas"},       \
        {"--source-config", "NAME",                                                                \
         .help =                                                                                   \
             "a Kafka client's file in link.config.dir on every broker, for a secured source"},    \
        {"--topics", "PATTERN", .help = "the topics to mirror; it must match a whole name"},       \
        {"--groups", "PATTERN", .help = "the groups whose offsets are copied"},                    \
        {"--exclude-topics", "PATTERN",                                                            \
         .help = "the topics to leave out, although --topics matches them"},                       \
        {"--exclude-groups", "PATTERN",                                                            \
         .help = "the groups to leave out, although --groups matches them"},                       \
        {"--acls", NULL, .help = "also copy the ACLs of these topics and groups"},                 \
        {"--schemas", "[URL]",                                                                     \
         "also copy schemas, from this registry or from the one that the source config names",     \
         .optional_with = "://"},                                                                  \
    {                                                                                              \
        "--throttle", "RATE",                                                                      \
            .help = "bytes that each broker copies in a second, such as 50MiB; 0 is no limit"      \
    }

static const struct cli_flag create_flags[] = {
    SETTINGS_FLAGS,
    {"--no-wait", NULL, .help = "do not wait for the link's first round"},
    {0},
};

static const struct cli_flag alter_flags[] = {
    SETTINGS_FLAGS,
    {"--no-acls", NULL, .help = "stop copying ACLs"},
    {"--no-schemas", NULL, .help = "stop copying schemas"},
    {0},
};

static const struct cli_flag describe_flags[] = {
    {"--partitions", NULL, .help = "also show each partition, as when topics are named"},
    {0},
};

static const struct cli_action actions[] = {
    {"check", NULL, NULL, 0, 0, NULL, "say what a link would not carry over",
     "Reads the source and this cluster, and changes nothing. It prints how much data a link would "
     "copy, and what would not carry over. If a finding would block the link, it exits with 1.",
     "fluxmq link check --source kafka:9092\n"
     "fluxmq link check --source-file old.properties --topics 'orders|pay.*' --groups '.*' "
     "--acls\n",
     link_check_flags, .run = link_check_run},
    {"create", NULL, "NAME", 1, 1, NULL, "start to mirror topics of another cluster",
     "Creates a link, which copies topics from Apache Kafka or fluxmq into read-only mirrors with "
     "the same names and offsets. The patterns are regular expressions of RE2.\n"
     "The command waits up to 15s, or for --timeout, and says what the link's first round has "
     "found. If the source is unreachable or refuses the login, it warns, and the link keeps "
     "trying.",
     "fluxmq link create old --source kafka:9092 --topics 'orders|pay.*' --groups '.*'\n"
     "fluxmq link create old --source-config old.properties --topics '.*' --acls\n",
     create_flags, .run = run_create},
    {"list", "ls", NULL, 0, 0, NULL, "list the links",
     "Lists the links with their states and their lag in records and in time.",
     "fluxmq link list\n", .run = link_describe_run_list},
    {"describe", "show", "NAME [TOPIC]...", 1, -1, NULL, "show a link, its mirrors and its groups",
     "Shows the state and the lag of each mirror, the groups whose offsets are copied, and "
     "whatever is not copied, with the reason.",
     "fluxmq link describe old\nfluxmq link describe old orders\n", describe_flags,
     .run = link_describe_run},
    {"alter", NULL, "NAME", 1, 1, NULL, "change the settings of a link",
     "Changes the named settings and keeps the others. A mirror stays if its topic no longer "
     "matches. A new address must lead to the same source cluster.",
     "fluxmq link alter old --throttle 50MiB\nfluxmq link alter old --topics '.*'\n", alter_flags,
     .run = run_alter},
    {"pause", NULL, "NAME [TOPIC]...", 1, -1, NULL, "stop copying for a while",
     "Pauses the named mirrors. Without topics, it pauses all mirrors and the link's rounds, which "
     "copy offsets, configs and new topics. The source's retention goes on meanwhile.",
     "fluxmq link pause old\nfluxmq link pause old orders\n", .run = run_pause},
    {"resume", NULL, "NAME [TOPIC]...", 1, -1, NULL, "go on copying",
     "Resumes the named mirrors, or the whole link. A stopped mirror tries again, and stops again "
     "if its reason still holds.",
     "fluxmq link resume old\n", .run = run_resume},
    {"promote", NULL, "NAME [TOPIC]...", 1, -1, NULL, "make mirrors writable without any loss",
     "Copies the remaining records and group offsets, and makes the named mirrors, or all, "
     "ordinary "
     "topics. Stop their producers and consumers first.\n"
     "If the source does not stand still within --timeout (default: 90s), the topics stay mirrors "
     "and the command exits with 1. If the command is interrupted, the promotion goes on "
     "until you run it with --cancel.\n"
     "Exit code 0 means that this cluster has every record that the source has in these topics. "
     "Without names, that covers all topics that match the link's pattern.",
     "fluxmq link promote old --dry-run\nfluxmq link promote old orders --yes --timeout 5m\n"
     "fluxmq link promote old --cancel\n",
     link_promote_flags, true, link_promote_run},
    {"failover", NULL, "NAME [TOPIC]...", 1, -1, NULL, "make mirrors writable without the source",
     "Makes the named mirrors, or all, ordinary topics with the records that they have. It first "
     "prints what may be lost. Open transactions are aborted. It waits for --timeout (default: "
     "90s), and the failover goes on after that.",
     "fluxmq link failover old --dry-run\nfluxmq link failover old --yes\n", NULL, true,
     link_promote_run_failover},
    {"reverse", NULL, "NAME [TOPIC]...", 1, -1, NULL,
     "make the old cluster mirror the promoted one",
     "Run it against the old cluster, on which the link NAME leads to the promoted cluster. It "
     "blocks writes to the named topics, or to all that the link's pattern matches, and makes them "
     "mirrors without copying them again.\n"
     "If a topic has records that the promoted cluster did not get, it needs --truncate and "
     "--save. A topic that is still written to is refused. "
     "If the command fails or is interrupted, run it again, or run it with --cancel.",
     "fluxmq link reverse new --dry-run\nfluxmq link reverse new --truncate --save lost.json "
     "--yes\n",
     link_reverse_flags, true, link_reverse_run},
    {"copy-back", NULL, "NAME [TOPIC]...", 1, -1, NULL, "return to the source of promoted topics",
     "Produces the committed records that were written here since the promotion into the same "
     "partitions of the link's source, which may be Apache Kafka. It then translates the offsets "
     "of "
     "the groups. Stop the producers and consumers first.\n"
     "If it fails or is interrupted, run it again. It copies no record twice.",
     "fluxmq link copy-back old --to kafka:9092 --dry-run\n"
     "fluxmq link copy-back old --to kafka:9093 --to-config old.properties --yes\n",
     link_copy_back_flags, true, link_copy_back_run},
    {"acknowledge", NULL, "NAME [TOPIC]...", 1, -1, NULL, "accept the losses that a link reports",
     "Prints and forgets the reports of skipped records, of records beyond the cut, and of topics "
     "and partitions that were never mirrored. It changes no topic. If the source still shows the "
     "cause of a finding, the next round reports it again.",
     "fluxmq link acknowledge old --dry-run\nfluxmq link acknowledge old orders --yes\n", NULL,
     true, link_acknowledge_run},
    {"recopy", NULL, "NAME [TOPIC]...", 1, -1, NULL,
     "mirror topics again that were promoted and deleted",
     "A link does not bring back a promoted topic that you have deleted. This command lets it "
     "mirror the named topics again, or all such topics, as at the end of a drill.\n"
     "After the promotion or failover of a whole link, it also lets the link mirror the topics "
     "that are new at the source.",
     "fluxmq link recopy old --dry-run\nfluxmq link recopy old orders --yes\n", NULL, true,
     run_recopy},
    {"delete", "rm", "NAME", 1, 1, NULL, "delete a link that has no mirrors left",
     "Deletes a link whose mirrors are all promoted or deleted. It deletes no topic, offset or "
     "ACL. "
     "If the link has promoted topics, it needs --yes or a confirmation on a terminal.",
     "fluxmq link delete old --yes\n", NULL, true, run_delete},
    {0},
};

const struct cli_command link_command = {
    "link", "mirror topics of another cluster, and move to them", .actions = actions};
