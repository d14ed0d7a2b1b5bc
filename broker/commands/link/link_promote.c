#include "broker/commands/link/link_promote.h"

#include "broker/cli/output.h"
#include "broker/client/links_json.h"
#include "broker/client/router.h"
#include "broker/commands/link/link_describe.h"
#include "broker/commands/link/link_plan.h"
#include "broker/commands/link/link_promote_cancel.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "raft-meta/fsm/feature_levels.h"

#define DEFAULT_TIMEOUT_MS 90000
/* After the deadline, a new coordinator or the aborts may still need this long. */
#define GRACE_MS        60000
#define PROGRESS_MS     5000
#define NODES_FOLLOW_MS 10000
#define CALL_TOPICS_MAX 10000
#define WAVES_MAX       4
#define LOOK_MS_MAX     250
#define WAITS_SHOWN_MAX 3

const struct cli_flag link_promote_flags[] = {
    {"--cancel", NULL, .help = "take back a promotion that has not ended"},
    {"--allow-missing", NULL,
     .help = "promote the mirrors even if other topics have no mirror or may lack records"},
    {0},
};

/* A wave is one promotion in the cluster. Topics that appear meanwhile need a further wave. */
struct promotion {
    struct cli *cli;
    struct link_plan plan; /* of the current wave */
    int64_t index;         /* an older image does not show the change */
    json_t *topics;        /* the rows of the waves that have ended */
    json_t *confirmed; /* its keys are the topics whose cuts were confirmed during the command */
};

struct progress {
    int32_t draining, sealing, promoted;
    const struct peer_link_result_peer_mirror *failed; /* of the plan; NULL: none has failed */
    struct str cause;
};

/* Whether the command still has to send its change for the mirror. */
static bool needs_change(const struct promotion *p, const struct peer_link_result_peer_mirror *m)
{
    if (p->plan.is_failover)
        return m->state <= MIRROR_DRAINING || (m->state == MIRROR_SEALING && !m->is_failover);
    return m->state == MIRROR_MIRRORING;
}

/* ---- the change ---- */

static bool leaves_some(const struct promotion *p)
{
    return json_array_size(json_object_get(p->cli->result, "left_stopped")) > 0;
}

/* Below SAFE_LINKS_LEVEL, a failover without names also takes the mirrors of deleted topics. */
static bool cluster_leaves_them(struct admin *a)
{
    const struct api_versions_request q = {.client_software_name = STR_LIT("fluxmq"),
                                           .client_software_version = STR_LIT(FLUXMQ_VERSION),
                                           .cluster_id = STR_NULL,
                                           .node_id = -1};
    const struct api_versions_response *r = admin_ask(a, TO_ANY_NODE, API_API_VERSIONS, &q);

    for (int32_t i = 0; r != NULL && i < r->finalized_features.n; i++)
        if (str_eq_lit(r->finalized_features.v[i].name, "fluxmq.version"))
            return r->finalized_features.v[i].max_version_level >= SAFE_LINKS_LEVEL;
    return false;
}

/* A call without names also tells the cluster that it takes over from the source (Y18). */
static bool takes_all(const struct promotion *p, int32_t count)
{
    if (p->plan.describe.topics.n > 0)
        return false;
    return count > CALL_TOPICS_MAX ||
           (p->plan.is_failover ? !leaves_some(p) || cluster_leaves_them(p->cli->admin)
                                : count == p->plan.link.mirrors.n);
}

static bool send_change(struct promotion *p)
{
    struct admin *a = p->cli->admin;
    struct peer_link_call call =
        links_call(p->plan.is_failover ? "failover" : "promote", p->plan.link.name);
    struct peer_link_result result = {0};
    bool was_resent = false;

    call.timeout_ms = p->plan.timeout_ms;
    call.topics.v = admin_alloc(a, (size_t)p->plan.link.mirrors.n, sizeof *call.topics.v);
    for (int32_t i = 0; i < p->plan.link.mirrors.n; i++)
        if (needs_change(p, &p->plan.link.mirrors.v[i]))
            call.topics.v[call.topics.n++] = p->plan.link.mirrors.v[i].name;
    if (call.topics.n == 0)
        return true;
    if (takes_all(p, call.topics.n))
        call.topics.n = 0;
    /* If the first copy took effect, the second is refused because the mirrors are draining. */
    if (!links_ask(a, &call, &result, &was_resent) &&
        !(was_resent && a->error_code == ERR_INVALID_REQUEST))
        return false;
    p->index = MAX(p->index, result.index);
    for (int32_t i = 0; i < result.moved.n; i++)
        if (links_find_mirror(&p->plan.link, result.moved.v[i]) == NULL)
            admin_warn(a, "topic %.*s has appeared since the plan, and is taken too",
                       STR_ARG(result.moved.v[i]));
    return true;
}

/* ---- watching ---- */

static struct progress progress_of(const struct promotion *p,
                                   const struct peer_link_result_peer_link *now)
{
    struct progress out = {0};

    for (int32_t i = 0; i < p->plan.link.mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *planned = &p->plan.link.mirrors.v[i];
        const struct peer_link_result_peer_mirror *m =
            now != NULL ? links_find_mirror(now, planned->name) : NULL;
        struct str cause = STR_NULL;

        if (m == NULL || !uuid_eq(&m->topic_id, &planned->topic_id))
            cause = STR_LIT("The topic or its link has been deleted.");
        else if (m->state == MIRROR_PROMOTED && m->is_failover && !p->plan.is_failover)
            cause =
                STR_LIT("It was failed over meanwhile, so it is writable but may lack records.");
        else if (m->state == MIRROR_PROMOTED)
            out.promoted++;
        else if (link_plan_is_sealed(m))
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

    if (now->problem.len > 0 && !p->plan.is_failover)
        cli_say(p->cli, "  %.*s", STR_ARG(now->problem));
    for (int32_t i = 0; !p->plan.is_failover && i < waits.items.n && shown < WAITS_SHOWN_MAX; i++) {
        if (links_find_mirror(&p->plan.link, waits.items.v[i].name) == NULL)
            continue;
        cli_say(p->cli, "  %.*s: %.*s", STR_ARG(waits.items.v[i].name),
                STR_ARG(waits.items.v[i].text));
        shown++;
    }
    for (int32_t i = 0; i < now->mirrors.n && shown < WAITS_SHOWN_MAX; i++) {
        const struct peer_link_result_peer_mirror *m = &now->mirrors.v[i];

        for (int32_t k = 0;
             link_plan_is_sealed(m) && k < m->partitions.n && shown < WAITS_SHOWN_MAX; k++) {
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
    for (int32_t i = 0; now != NULL && i < p->plan.link.mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *planned = &p->plan.link.mirrors.v[i];
        const struct peer_link_result_peer_mirror *m = links_find_mirror(now, planned->name);
        json_t *row = m != NULL ? links_json_mirror(m, true) : NULL;

        if (row != NULL && p->plan.is_failover)
            link_plan_add_losses(&p->plan, planned, m->state == MIRROR_PROMOTED ? m : NULL, row);
        if (row != NULL)
            json_array_append_new(p->topics, row);
        if (planned->state < MIRROR_ABORTING)
            json_object_setn_new(p->confirmed, planned->name.ptr, (size_t)planned->name.len,
                                 json_true());
    }
    json_object_set(p->cli->result, "topics", p->topics);
    if (now != NULL)
        link_plan_print_findings(&p->plan, now);
    for (int32_t i = 0; now != NULL && p->plan.is_failover && i < now->mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *m = &now->mirrors.v[i];

        if (m->state != MIRROR_PROMOTED && !link_plan_leaves(&p->plan, m) &&
            links_find_mirror(&p->plan.link, m->name) == NULL)
            admin_warn(
                p->cli->admin,
                "topic %.*s was not in the plan, and is still a mirror; run this command again",
                STR_ARG(m->name));
    }
}

/* Returns the exit code, or -1 while the mirrors are on their way. */
static int conclude(const struct promotion *p, const struct progress *now, bool is_late)
{
    struct admin *a = p->cli->admin;
    const char *what = p->plan.is_failover ? "failover" : "promotion";

    if (now->draining + now->sealing > 0 && !is_late)
        return -1;
    if (now->failed != NULL && p->plan.link.mirrors.n > 1)
        cli_say(p->cli, "Of the %d topics, %d %s promoted.", p->plan.link.mirrors.n, now->promoted,
                now->promoted == 1 ? "is" : "are");
    if (now->failed != NULL)
        return admin_fail(a, EXIT_FINDING, "the %s of topic %.*s was abandoned. %.*s", what,
                          STR_ARG(now->failed->name), STR_ARG(now->cause));
    if (now->draining + now->sealing > 0)
        return admin_fail(a, EXIT_FINDING,
                          "the %s has not ended yet, and goes on in the cluster; check `fluxmq "
                          "status`, and run this command again to wait",
                          what);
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
    const bool is_late = elapsed_ms > p->plan.timeout_ms + (p->plan.is_failover ? 0 : GRACE_MS);
    struct admin *a = p->cli->admin;
    struct links_view view;
    char elapsed[UNITS_TEXT_SIZE];

    if (!links_ask_all(a, &p->plan.describe, &view))
        return !is_late && a->failure == EXIT_UNREACHABLE
                   ? -1
                   : admin_fail(a, a->failure,
                                "the outcome is unknown, so run this command again: %.400s",
                                a->why.text);
    if (view.all.index < p->index)
        return is_late ? conclude(p, &(struct progress){.draining = 1}, true) : -1;

    const struct peer_link_result_peer_link *l = links_find(&view.all, p->plan.link.name);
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
    while ((code = look(p, &w)) < 0 && !interrupt_is_pending() && admin_retry(&pause)) {
        pause.pause_ms = MIN(pause.pause_ms, (int64_t)LOOK_MS_MAX / 2);
        arena_reset(&scratch);
    }
    a->arena = own;
    arena_deinit(&scratch);
    if (code < 0 && p->plan.is_failover)
        return admin_fail(
            a, EXIT_FINDING,
            "interrupted; the failover goes on in the cluster, and cannot be cancelled");
    if (code < 0)
        return admin_fail(a, EXIT_FINDING,
                          "interrupted; the promotion goes on in the cluster, unless you run "
                          "`fluxmq link promote %.*s --cancel`",
                          STR_ARG(p->plan.link.name));
    return code;
}

/* ---- the command ---- */

static int run_wave(struct promotion *p)
{
    struct cli *cli = p->cli;

    p->index = p->plan.fresh.view.all.index;
    if (!send_change(p))
        return cli->admin->failure;
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "The %s has begun. It goes on if you interrupt this command.",
            p->plan.is_failover ? "failover" : "promotion");
    if (!p->plan.is_failover)
        cli_say(cli, "`fluxmq link promote %.*s --cancel` takes it back.",
                STR_ARG(p->plan.link.name));
    (void)fflush(stdout);
    return watch(p);
}

/* Puts what is missing into the result. Returns the number of findings. */
static size_t report_missing(const struct promotion *p)
{
    json_t *missing = link_plan_missing(&p->plan, p->confirmed);
    const size_t count = json_array_size(missing);

    if (!json_equal(missing, json_object_get(p->cli->result, "missing")))
        link_plan_print_missing(&p->plan, missing);
    json_object_set_new(p->cli->result, "missing", missing);
    return count;
}

static int fail_for_missing(const struct promotion *p, const char *consequence)
{
    const json_t *first = json_array_get(json_object_get(p->cli->result, "missing"), 0);
    const struct str name = row_text(first, "name");

    return admin_fail(p->cli->admin, EXIT_FINDING, "this cluster may lack records of %.*s; %s",
                      MIN(name.len, 249), name.ptr, consequence);
}

/* Whether a finding of this kind has named one of the topics during the command. */
static bool has_finding(const struct promotion *p, const char *kind)
{
    const json_t *rows = json_object_get(p->cli->result, kind);

    for (size_t i = 0; i < json_array_size(rows); i++)
        if (links_find_mirror(p->plan.whole, row_text(json_array_get(rows, i), "name")) != NULL)
            return true;
    return json_object_get(json_object_get(p->cli->result, "omitted"), kind) != NULL;
}

/* All mirrors of the plan are promoted. */
static int finish(const struct promotion *p)
{
    struct cli *cli = p->cli;
    const size_t count = json_array_size(p->topics);
    const bool is_missing = !p->plan.is_failover && report_missing(p) > 0;

    json_object_set_new(cli->result, "promoted", json_boolean(count > 0 || !leaves_some(p)));
    json_object_set_new(cli->result, "complete",
                        json_boolean(!p->plan.is_failover && !is_missing &&
                                     !has_finding(p, "skipped") &&
                                     !has_finding(p, "starts_later")));
    if (is_missing && !cli_has(cli, "--allow-missing"))
        return fail_for_missing(p, "the mirrors are already promoted, and take writes");
    if (has_finding(p, "starts_later"))
        admin_warn(cli->admin, "this cluster has deleted old records that the source still has");
    if (has_finding(p, "skipped"))
        admin_warn(cli->admin, "the source deleted some records before they were copied");
    if (count == 0 && leaves_some(p))
        cli_say(cli, "No other mirror is left to fail over.");
    else if (count == 0)
        cli_say(cli, "The topics are already promoted.");
    else
        cli_say(cli, "%zu topic%s promoted. Clients can now write to this cluster.", count,
                count == 1 ? " is" : "s are");
    return EXIT_OK;
}

static bool has_returned(const struct promotion *p)
{
    for (size_t i = 0; i < json_array_size(p->topics); i++)
        if (links_find_mirror(&p->plan.link, row_text(json_array_get(p->topics, i), "name")) !=
            NULL)
            return true;
    return false;
}

/* Y21: checks the source again, and promotes the mirrors that have appeared meanwhile. */
static int run_later_waves(struct promotion *p)
{
    struct link_plan *plan = &p->plan;
    struct admin *a = p->cli->admin;
    int code = EXIT_OK;

    for (int waves = 1; code == EXIT_OK; waves++) {
        if (!link_plan_make(plan))
            return admin_fail(a, a->failure,
                              "the topics are promoted, but the last check has failed, so run this "
                              "command again: %.300s",
                              a->why.text);
        link_plan_print_findings(plan, plan->whole);
        json_object_set_new(p->cli->result, "source_checked", json_true());
        if (plan->link.mirrors.n == 0 && plan->link.hidden_mirrors == 0)
            return EXIT_OK;
        cli_say(p->cli, "The planned topics are promoted. These mirrors have appeared meanwhile:");
        for (int32_t i = 0; i < plan->link.mirrors.n; i++)
            cli_say(p->cli, "  %.*s", STR_ARG(plan->link.mirrors.v[i].name));
        if (!link_plan_check(plan))
            return a->failure;
        /* A topic that was reversed meanwhile must not be promoted again without a question. */
        if (waves == WAVES_MAX || interrupt_is_pending() || has_returned(p))
            return admin_fail(a, EXIT_FINDING,
                              "topic %.*s is still a mirror; stop the clients of the source, and "
                              "run this command again",
                              STR_ARG(plan->link.mirrors.v[0].name));
        code = run_wave(p);
    }
    return code;
}

static bool is_under_way(const struct link_plan *plan)
{
    for (int32_t i = 0; i < plan->link.mirrors.n; i++)
        if (plan->link.mirrors.v[i].promotion != 0)
            return true;
    return false;
}

static int carry_out(struct promotion *p)
{
    struct link_plan *plan = &p->plan;
    struct cli *cli = p->cli;

    if (!link_plan_make(plan) || !link_plan_check(plan))
        return cli->admin->failure;
    link_plan_print(plan);
    if (plan->link.mirrors.n == 0)
        return finish(p);
    if (!plan->is_failover && report_missing(p) > 0 && !cli_has(cli, "--allow-missing"))
        return fail_for_missing(
            p,
            is_under_way(plan)
                ? "an earlier promotion goes on, so add --allow-missing to wait for it, or --cancel"
                : "nothing has been changed. To promote the other topics, name them or add "
                  "--allow-missing");
    if (!plan->is_failover && cli_has(cli, "--dry-run") && !link_plan_has_source(plan))
        return admin_fail(
            cli->admin, EXIT_FINDING,
            "the source could not be checked; a promotion would wait for it until the timeout");
    if (!cli_confirm(cli, plan->is_failover ? "fail over these topics" : "promote these topics"))
        return cli->admin->failure;
    interrupt_catch_briefly();

    int code = run_wave(p);

    if (code == EXIT_OK && !plan->is_failover)
        code = run_later_waves(p);
    return code == EXIT_OK ? finish(p) : code;
}

static int run(struct cli *cli, bool is_failover)
{
    struct admin *a = cli->admin;
    struct promotion p = {
        .cli = cli,
        .plan = {.cli = cli,
                 .is_failover = is_failover,
                 .timeout_ms = a->is_timeout_chosen ? a->timeout_ms : DEFAULT_TIMEOUT_MS}};

    if (!link_describe_call(cli, "describe", &p.plan.describe))
        return a->failure;
    p.plan.describe.with_partitions = true;
    p.topics = json_array();
    p.confirmed = json_object();

    int code = carry_out(&p);

    json_decref(p.topics);
    json_decref(p.confirmed);
    return code;
}

int link_promote_run(struct cli *cli)
{
    if (!cli_at_most_one(cli, "--cancel --allow-missing"))
        return cli->admin->failure;
    return cli_has(cli, "--cancel") ? link_promote_cancel_run(cli) : run(cli, false);
}

int link_promote_run_failover(struct cli *cli)
{
    return run(cli, true);
}
