#include "broker/commands/link_promote.h"

#include "broker/cli/output.h"
#include "broker/client/links_json.h"
#include "broker/client/router.h"
#include "broker/commands/link_describe.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"

#define DEFAULT_TIMEOUT_MS 90000
/* After the deadline, a new coordinator or the aborts may still need this long. */
#define GRACE_MS        60000
#define PROGRESS_MS     5000
#define NODES_FOLLOW_MS 10000
#define CALL_TOPICS_MAX 10000
#define ACL_TOPICS_MAX  20
#define WAITS_SHOWN_MAX 3

struct promotion {
    struct cli *cli;
    bool is_failover;
    struct peer_link_call describe; /* of the link and the topics that the operands name */
    struct links_view plan;
    /* The link at the time of the plan, with only the mirrors that are not promoted yet. */
    struct peer_link_result_peer_link link;
    int64_t timeout_ms;
    int64_t index; /* an older image does not show the change */
};

struct progress {
    int32_t draining, sealing, promoted;
    const struct peer_link_result_peer_mirror *failed; /* of the plan; NULL: none has failed */
    struct str cause;
};

static bool is_sealed(const struct peer_link_result_peer_mirror *m)
{
    return m->state == MIRROR_SEALING || m->state == MIRROR_ABORTING;
}

/* Whether the command still has to send its change for the mirror. */
static bool needs_change(const struct promotion *p, const struct peer_link_result_peer_mirror *m)
{
    if (p->is_failover)
        return m->state <= MIRROR_DRAINING || (m->state == MIRROR_SEALING && !m->is_failover);
    return m->state == MIRROR_MIRRORING;
}

/* ---- the plan ---- */

static bool check_mirror(const struct promotion *p, const struct peer_link_result_peer_mirror *m)
{
    struct admin *a = p->cli->admin;

    if (m->state >= MIRROR_FROZEN)
        admin_fail(a, EXIT_FINDING, "topic %.*s is %s; let that end first", STR_ARG(m->name),
                   links_json_state(m));
    else if (!p->is_failover && (m->state == MIRROR_PAUSED || m->state == MIRROR_STOPPED))
        admin_fail(a, EXIT_FINDING,
                   "topic %.*s is %s, so it may lack records; resume it, fail it over, or name "
                   "only the other topics",
                   STR_ARG(m->name), links_json_state(m));
    else if (!p->is_failover && m->is_failover && is_sealed(m))
        admin_fail(a, EXIT_FINDING, "topic %.*s is being failed over", STR_ARG(m->name));
    else
        return true;
    return false;
}

static bool make_plan(struct promotion *p)
{
    struct cli *cli = p->cli;

    if (!link_describe_call(cli, "describe", &p->describe))
        return false;
    p->describe.with_partitions = true;

    const struct peer_link_result_peer_link *l = links_describe(cli->admin, &p->describe, &p->plan);

    if (l == NULL)
        return false;
    link_describe_warn_of_silence(cli, &p->plan);
    p->link = *l;
    p->link.mirrors.n = 0;
    p->index = p->plan.all.index;
    if (l->hidden_mirrors > 0 || l->mirrors.n == 0) {
        admin_fail(cli->admin, EXIT_FINDING, "link %.*s has %s", STR_ARG(l->name),
                   l->hidden_mirrors > 0
                       ? "mirrors that the principal may not describe; name the topics"
                       : "no mirrors");
        return false;
    }
    for (int32_t i = 0; i < l->mirrors.n; i++) {
        if (!check_mirror(p, &l->mirrors.v[i]))
            return false;
        if (l->mirrors.v[i].state != MIRROR_PROMOTED)
            p->link.mirrors.v[p->link.mirrors.n++] = l->mirrors.v[i];
    }
    return true;
}

/* The command that stops a forgotten producer. The link itself cannot. */
static struct str deny_command(const struct promotion *p)
{
    struct admin *a = p->cli->admin;
    struct str text = admin_printf(
        a,
        "kafka-acls.sh --bootstrap-server %.*s --add --deny-principal 'User:*' --operation Write",
        STR_ARG(p->link.source.len > 0 ? p->link.source : STR_LIT("SOURCE")));

    if (p->link.mirrors.n > ACL_TOPICS_MAX)
        return admin_printf(a, "%.*s --topic TOPIC...", STR_ARG(text));
    for (int32_t i = 0; i < p->link.mirrors.n; i++)
        text =
            admin_printf(a, "%.*s --topic %.*s", STR_ARG(text), STR_ARG(p->link.mirrors.v[i].name));
    return text;
}

static void print_promotion(const struct promotion *p, const json_t *topics)
{
    const struct cli *cli = p->cli;
    char timeout[UNITS_TEXT_SIZE];

    cli_print_table(cli, topics, "TOPIC=name state PARTITIONS=partition_count lag BEHIND=lag_ms");
    cli_say(cli, "%s", "");
    if (p->link.problem.len > 0)
        cli_say(cli, "The link has a problem: %.*s", STR_ARG(p->link.problem));
    if (p->link.problem.len > 0 && !p->link.is_source_reachable)
        cli_say(cli, "A promotion needs the source. If it is lost, use `fluxmq link failover`.");
    cli_say(cli, "These topics become writable here when the source has stood still for five");
    cli_say(cli, "seconds and all is copied. If that takes more than %s, they stay mirrors.",
            units_format_duration(p->timeout_ms, timeout));
    cli_say(cli, "Stop their producers and consumers first.");
    if (p->link.group_pattern.len <= 0)
        cli_say(cli,
                "The link copies no group offsets. `fluxmq link alter --groups` changes that.");
}

/* When the mirror last had all records of the source, by the nodes' clocks. -1: never. */
static int64_t complete_ms(const struct promotion *p, const struct peer_link_result_peer_mirror *m)
{
    int64_t lag_ms = 0;
    bool is_known = true;

    for (int32_t i = 0; i < m->partitions.n; i++) {
        /* A leader that has had no response does not know what happened before it led. */
        is_known &= m->partitions.v[i].lag_ms >= 0 && m->partitions.v[i].source_end_offset >= 0;
        lag_ms = MAX(lag_ms, m->partitions.v[i].lag_ms);
    }
    if (!m->has_caught_up)
        return -1;
    return is_known ? MAX(p->plan.all.now_ms - lag_ms, m->caught_up_ms) : m->caught_up_ms;
}

/* The offsets that the source is known to have beyond the mirror's end or, if `sealed` is not NULL,
 * beyond its cuts. It is -1 if a leader has never heard the source. */
static int64_t missing_records(const struct peer_link_result_peer_mirror *planned,
                               const struct peer_link_result_peer_mirror *sealed)
{
    int64_t sum = 0;

    for (int32_t i = 0; i < planned->partitions.n; i++) {
        const struct peer_link_result_peer_mirror_partition *part = &planned->partitions.v[i];
        int64_t end = sealed != NULL && i < sealed->partitions.n ? sealed->partitions.v[i].cut
                                                                 : part->end_offset;

        if (part->source_end_offset < 0 || end < 0 ||
            __builtin_add_overflow(sum, MAX(part->source_end_offset - end, (int64_t)0), &sum))
            return -1;
    }
    return sum;
}

static void add_losses(const struct promotion *p,
                       const struct peer_link_result_peer_mirror *planned,
                       const struct peer_link_result_peer_mirror *sealed, json_t *row)
{
    json_t *before = links_json_mirror(planned, false);

    json_object_update_new(
        row,
        json_pack("{so so sO}", "missing_records", json_of_count(missing_records(planned, sealed)),
                  "complete_time_ms", json_of_count(complete_ms(p, planned)),
                  "aborted_transactions", json_object_get(before, "open_transactions")));
    json_decref(before);
}

static void print_failover(const struct promotion *p, const json_t *topics)
{
    const struct cli *cli = p->cli;
    const struct peer_link_result_peer_link *l = &p->link;
    char age[UNITS_TEXT_SIZE];
    bool has_idle = false;

    for (int32_t i = 0; i < l->mirrors.n; i++)
        has_idle |=
            l->mirrors.v[i].state == MIRROR_PAUSED || l->mirrors.v[i].state == MIRROR_STOPPED;
    cli_print_table(cli, topics,
                    "TOPIC=name state MISSING=missing_records COMPLETE_AS_OF=complete_time_ms "
                    "OPEN_TRANSACTIONS=aborted_transactions");
    cli_say(cli, "%s", "");
    cli_say(cli, "These topics become writable here as they are. This may be lost:");
    cli_say(cli, "- MISSING records, which the source had when it was last heard (-: unknown).");
    cli_say(cli, "- Any record that the source took after COMPLETE-AS-OF (-: never complete).");
    cli_say(cli, "- OPEN-TRANSACTIONS, counted in each partition. They are aborted here, even if");
    cli_say(cli, "  the source or another partition has committed them.");
    if (l->group_pattern.len <= 0)
        cli_say(cli, "- All group offsets, because the link copies none.");
    else if (l->offsets_ms > 0)
        cli_say(cli, "- The last %s of group offsets. Consumers read those records again.",
                units_format_duration(MAX(p->plan.all.now_ms - l->offsets_ms, (int64_t)0), age));
    else
        cli_say(cli, "- Group offsets of an unknown period. Consumers read those records again.");
    if (has_idle)
        cli_say(cli,
                "A paused or stopped mirror does not fetch, so it may lack more than MISSING.");
    else if (l->has_rounds && l->is_source_reachable && !l->is_paused)
        cli_say(cli, "The source was reachable in the last round. `fluxmq link promote` would lose "
                     "nothing.");
}

static void print_plan(const struct promotion *p)
{
    struct cli *cli = p->cli;
    json_t *topics = json_array();
    struct str deny = deny_command(p);

    for (int32_t i = 0; i < p->link.mirrors.n; i++) {
        json_t *row = links_json_mirror(&p->link.mirrors.v[i], true);

        if (p->is_failover)
            add_losses(p, &p->link.mirrors.v[i], NULL, row);
        json_array_append_new(topics, row);
    }
    cli->result =
        json_pack("{so sb sb so so so}", "link", json_of_text(p->link.name), "applied", false,
                  "promoted", p->link.mirrors.n == 0, "offsets_time_ms",
                  json_of_count(p->link.offsets_ms > 0 ? p->link.offsets_ms : -1), "deny_write",
                  p->link.mirrors.n > 0 ? json_of_text(deny) : json_null(), "topics", topics);
    if (p->link.mirrors.n == 0)
        return;
    if (p->is_failover)
        print_failover(p, topics);
    else
        print_promotion(p, topics);
    if (p->describe.topics.n == 0)
        link_describe_print_notes(cli, &p->link, "not_mirrored");
    cli_say(cli, "%s", "");
    cli_say(cli, "The link cannot stop a producer at the source. If the source has an authorizer,");
    cli_say(cli, "this ACL does:");
    cli_say(cli, "  %.*s", STR_ARG(deny));
    cli_say(cli, "%s", "");
}

/* ---- the change ---- */

static bool send_change(struct promotion *p)
{
    struct admin *a = p->cli->admin;
    struct peer_link_call call = links_call(p->is_failover ? "failover" : "promote", p->link.name);
    struct peer_link_result result = {0};
    bool was_resent = false;

    call.timeout_ms = p->timeout_ms;
    call.topics.v = admin_alloc(a, (size_t)p->link.mirrors.n, sizeof *call.topics.v);
    for (int32_t i = 0; i < p->link.mirrors.n; i++)
        if (needs_change(p, &p->link.mirrors.v[i]))
            call.topics.v[call.topics.n++] = p->link.mirrors.v[i].name;
    if (call.topics.n == 0)
        return true;
    if (call.topics.n > CALL_TOPICS_MAX && p->describe.topics.n == 0)
        call.topics.n = 0;
    /* If the first copy took effect, the second is refused because the mirrors are draining. */
    if (!links_ask(a, &call, &result, &was_resent) &&
        !(was_resent && a->error_code == ERR_INVALID_REQUEST))
        return false;
    p->index = MAX(p->index, result.index);
    return true;
}

/* ---- watching ---- */

static struct progress progress_of(const struct promotion *p,
                                   const struct peer_link_result_peer_link *now)
{
    struct progress out = {0};

    for (int32_t i = 0; i < p->link.mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *planned = &p->link.mirrors.v[i];
        const struct peer_link_result_peer_mirror *m =
            now != NULL ? links_find_mirror(now, planned->name) : NULL;
        struct str cause = STR_NULL;

        if (m == NULL || !uuid_eq(&m->topic_id, &planned->topic_id))
            cause = STR_LIT("The topic or its link has been deleted.");
        else if (m->state == MIRROR_PROMOTED && m->is_failover && !p->is_failover)
            cause =
                STR_LIT("It was failed over meanwhile, so it is writable but may lack records.");
        else if (m->state == MIRROR_PROMOTED)
            out.promoted++;
        else if (is_sealed(m))
            out.sealing++;
        else if (m->state == MIRROR_DRAINING)
            out.draining++;
        else
            cause = admin_printf(p->cli->admin, "It is %s%s. %.*s", links_json_state(m),
                                 m->state == MIRROR_MIRRORING ? " again" : "", STR_ARG(m->reason));
        if (!str_is_null(cause) &&
            (out.failed == NULL || (m != NULL && m->state == MIRROR_STOPPED))) {
            out.failed = planned;
            out.cause = cause;
        }
    }
    return out;
}

/* The coordinator knows what a promotion waits for. A failover waits only for the leaders. */
static void print_waits(const struct promotion *p, const struct peer_link_result_peer_link *now)
{
    const struct peer_link_result_peer_link_notes waits = links_json_notes(now, "promotion_waits");
    int shown = 0;

    if (now->problem.len > 0 && !p->is_failover)
        cli_say(p->cli, "  %.*s", STR_ARG(now->problem));
    for (int32_t i = 0; !p->is_failover && i < waits.items.n && shown < WAITS_SHOWN_MAX; i++) {
        if (links_find_mirror(&p->link, waits.items.v[i].name) == NULL)
            continue;
        cli_say(p->cli, "  %.*s: %.*s", STR_ARG(waits.items.v[i].name),
                STR_ARG(waits.items.v[i].text));
        shown++;
    }
    for (int32_t i = 0; i < now->mirrors.n && shown < WAITS_SHOWN_MAX; i++) {
        const struct peer_link_result_peer_mirror *m = &now->mirrors.v[i];

        for (int32_t k = 0; is_sealed(m) && k < m->partitions.n && shown < WAITS_SHOWN_MAX; k++) {
            const struct peer_link_result_peer_mirror_partition *part = &m->partitions.v[k];
            struct str why = part->leader < 0 ? STR_LIT("It has no leader.") : part->problem;

            if (why.len <= 0)
                continue;
            cli_say(p->cli, "  %.*s-%d: %.*s", STR_ARG(m->name), k, STR_ARG(why));
            shown++;
        }
    }
}

static void set_result(const struct promotion *p, const struct peer_link_result_peer_link *now)
{
    json_t *topics = json_array();

    for (int32_t i = 0; now != NULL && i < p->link.mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *planned = &p->link.mirrors.v[i];
        const struct peer_link_result_peer_mirror *m = links_find_mirror(now, planned->name);
        json_t *row = m != NULL ? links_json_mirror(m, true) : NULL;

        if (row != NULL && p->is_failover)
            add_losses(p, planned, m->state == MIRROR_PROMOTED ? m : NULL, row);
        if (row != NULL)
            json_array_append_new(topics, row);
    }
    json_object_set_new(p->cli->result, "topics", topics);
}

/* Returns the exit code, or -1 while the mirrors are on their way. */
static int conclude(const struct promotion *p, const struct progress *now, bool is_late)
{
    struct admin *a = p->cli->admin;
    const char *what = p->is_failover ? "failover" : "promotion";

    if (now->draining + now->sealing > 0 && !is_late)
        return -1;
    if (now->failed != NULL && p->link.mirrors.n > 1)
        cli_say(p->cli, "Of the %d topics, %d %s promoted.", p->link.mirrors.n, now->promoted,
                now->promoted == 1 ? "is" : "are");
    if (now->failed != NULL)
        return admin_fail(a, EXIT_FINDING, "the %s of topic %.*s was abandoned. %.*s", what,
                          STR_ARG(now->failed->name), STR_ARG(now->cause));
    if (now->draining + now->sealing > 0)
        return admin_fail(a, EXIT_FINDING,
                          "the %s has not ended yet, and goes on in the cluster; check `fluxmq "
                          "status`, and run this command again to wait",
                          what);
    json_object_set_new(p->cli->result, "promoted", json_true());
    cli_say(p->cli, "%d topic%s promoted. Clients can now write to this cluster.", now->promoted,
            now->promoted == 1 ? " is" : "s are");
    return EXIT_OK;
}

struct watch {
    int64_t began_ms, printed_ms, over_ms;
    int64_t over_index; /* of the first image that showed the end */
    struct progress printed;
};

/* A node with an older image would still refuse producers, so the command waits for it briefly. */
static bool nodes_have_followed(struct watch *w, const struct links_view *view)
{
    if (w->over_index == 0) {
        w->over_index = view->all.index;
        w->over_ms = clock_now_ms();
    }
    return view->oldest_index >= w->over_index || clock_now_ms() - w->over_ms > NODES_FOLLOW_MS;
}

/* Returns the exit code, or -1 to look again. */
static int look(const struct promotion *p, struct watch *w)
{
    const int64_t elapsed_ms = clock_now_ms() - w->began_ms;
    const bool is_late = elapsed_ms > p->timeout_ms + (p->is_failover ? 0 : GRACE_MS);
    struct admin *a = p->cli->admin;
    struct links_view view;
    char elapsed[UNITS_TEXT_SIZE];

    if (!links_ask_all(a, &p->describe, &view))
        return !is_late && a->failure == EXIT_UNREACHABLE
                   ? -1
                   : admin_fail(a, a->failure,
                                "the outcome is unknown, so run this command again: %.400s",
                                a->why.text);
    if (view.all.index < p->index)
        return is_late ? conclude(p, &(struct progress){.draining = 1}, true) : -1;

    const struct peer_link_result_peer_link *l = links_find(&view.all, p->link.name);
    const struct progress now = progress_of(p, l);

    if (now.draining + now.sealing == 0 && !nodes_have_followed(w, &view))
        return -1;
    if (now.draining + now.sealing > 0 &&
        (now.draining != w->printed.draining || now.sealing != w->printed.sealing ||
         elapsed_ms - w->printed_ms >= PROGRESS_MS)) {
        cli_say(p->cli, "After %s: %d draining, %d sealing, %d promoted.",
                units_format_duration(elapsed_ms / 1000 * 1000, elapsed), now.draining, now.sealing,
                now.promoted);
        print_waits(p, l);
        (void)fflush(stdout);
        w->printed = now;
        w->printed_ms = elapsed_ms;
    }

    int code = conclude(p, &now, is_late);

    if (code >= 0)
        set_result(p, l);
    return code;
}

static int watch(const struct promotion *p)
{
    struct admin *a = p->cli->admin;
    struct arena *own = a->arena, scratch;
    struct watch w = {.began_ms = clock_now_ms()};
    struct admin_retry pause = {.deadline_ms = INT64_MAX};
    int code;

    arena_init(&scratch, ADMIN_ARENA_BYTES_MAX);
    a->arena = &scratch;
    while ((code = look(p, &w)) < 0 && admin_retry(&pause))
        arena_reset(&scratch);
    a->arena = own;
    arena_deinit(&scratch);
    return code;
}

static int run(struct cli *cli, bool is_failover)
{
    struct admin *a = cli->admin;
    struct promotion p = {.cli = cli,
                          .is_failover = is_failover,
                          .timeout_ms = a->is_timeout_chosen ? a->timeout_ms : DEFAULT_TIMEOUT_MS};

    if (!make_plan(&p))
        return a->failure;
    print_plan(&p);
    if (p.link.mirrors.n == 0) {
        cli_say(cli, "The topics are already promoted.");
        return EXIT_OK;
    }
    if (!cli_confirm(cli, is_failover ? "fail over these topics" : "promote these topics") ||
        !send_change(&p))
        return a->failure;
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "The %s has begun. It goes on if you interrupt this command.",
            is_failover ? "failover" : "promotion");
    return watch(&p);
}

int link_promote_run(struct cli *cli)
{
    return run(cli, false);
}

int link_promote_run_failover(struct cli *cli)
{
    return run(cli, true);
}
