#include "broker/moves/runner.h"

#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/cli/terminal.h"
#include "broker/client/router.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "broker/text/units.h"

#define PARTITIONS_PER_ASK 1000
#define POLL_MS_MIN        10
#define POLL_MS_MAX        500
#define PROGRESS_MS        2000
/* A move is given up if it has lacked a node or a leader for this many times --timeout. That is
 * long enough for a restart. */
#define STALL_TIMEOUTS 4
/* A move that another client has cancelled does not come back. This only outlasts a node's lag. */
#define OVERRULED_MS 10000

/* Some steps, in the plan's order, so that those of one topic are adjacent. */
struct steps {
    const struct plan_step **v;
    int32_t n;
};

static struct steps steps_new(struct admin *a, const struct plan *plan)
{
    return (struct steps){admin_alloc(a, (size_t)plan->step_count, sizeof(struct plan_step *)), 0};
}

static struct str topic_of(const struct plan *plan, const struct plan_step *s)
{
    return plan->layout->topics[s->partition->topic].name;
}

/* How many steps from `from` on belong to the same topic. */
static int32_t run_of_topic(struct steps s, int32_t from)
{
    int32_t end = from + 1;

    while (end < s.n && s.v[end]->partition->topic == s.v[from]->partition->topic)
        end++;
    return end - from;
}

static struct steps next_batch(struct steps all, int32_t from)
{
    return (struct steps){all.v + from, MIN(all.n - from, PARTITIONS_PER_ASK)};
}

static bool fail_if_interrupted(struct admin *a)
{
    if (interrupt_is_pending())
        admin_fail(a, EXIT_FINDING, "interrupted; run the same command again to continue");
    return interrupt_is_pending();
}

/* ---- reassignments ---- */

/* A topic may have been deleted, and a move may have ended before it was cancelled. */
static bool check_reassigned(struct admin *a,
                             const struct alter_partition_reassignments_response *r)
{
    if (r->error_code != 0) {
        admin_refused(a, r->error_code, r->error_message, "reassign partitions");
        return false;
    }
    for (int32_t t = 0; t < r->responses.n; t++) {
        for (int32_t i = 0; i < r->responses.v[t].partitions.n; i++) {
            const struct alter_partition_reassignments_response_reassignable_partition_response *p =
                &r->responses.v[t].partitions.v[i];

            if (p->error_code == 0 || p->error_code == ERR_UNKNOWN_TOPIC_OR_PARTITION ||
                p->error_code == ERR_NO_REASSIGNMENT_IN_PROGRESS)
                continue;
            admin_refused(a, p->error_code, p->error_message, "reassign %.*s-%d",
                          STR_ARG(r->responses.v[t].name), p->partition_index);
            return false;
        }
    }
    return true;
}

/* Unless a step means to change the replication factor, the cluster refuses such a change, which
 * only a stale plan would make. */
static bool reassign_batch(struct admin *a, const struct plan *plan, struct steps s, bool cancel)
{
    struct alter_partition_reassignments_request q = {
        .timeout_ms = (int32_t)a->timeout_ms,
        .allow_replication_factor_change = false,
        .topics.v = admin_alloc(a, (size_t)s.n, sizeof *q.topics.v)};

    for (int32_t at = 0; at < s.n;) {
        struct alter_partition_reassignments_request_reassignable_topic *t =
            &q.topics.v[q.topics.n++];
        int32_t count = run_of_topic(s, at);

        t->name = topic_of(plan, s.v[at]);
        (void)ADMIN_ARRAY(a, t->partitions, count,
                          alter_partition_reassignments_request_reassignable_partition);
        for (int32_t i = 0; i < count; i++, at++) {
            if (s.v[at]->replicas.n != s.v[at]->partition->replicas.n)
                q.allow_replication_factor_change = true;
            t->partitions.v[i].partition_index = s.v[at]->partition->index;
            t->partitions.v[i].replicas =
                cancel ? (struct int32_array){NULL, -1} : s.v[at]->replicas;
        }
    }

    const struct alter_partition_reassignments_response *r =
        admin_ask(a, TO_CONTROLLER, API_ALTER_PARTITION_REASSIGNMENTS, &q);

    return r != NULL && check_reassigned(a, r);
}

static bool reassign(struct admin *a, const struct plan *plan, struct steps s, bool cancel)
{
    for (int32_t from = 0; from < s.n; from += PARTITIONS_PER_ASK)
        if (!reassign_batch(a, plan, next_batch(s, from), cancel))
            return false;
    return true;
}

bool move_runner_cancel(struct admin *a, const struct plan *plan)
{
    struct steps all = steps_new(a, plan);

    for (; all.n < plan->step_count; all.n++)
        all.v[all.n] = &plan->steps[all.n];
    return reassign(a, plan, all, true);
}

/* ---- copying ---- */

struct runner {
    struct cli *cli;
    const struct plan *plan;
    const struct move_throttles *throttles;
    int32_t moves_max;
    struct steps running;
    int32_t next; /* the first step that may still have to start */
    int32_t done;
    int64_t done_bytes, shown_bytes;
    int64_t began_ms, shown_ms;
    int64_t stalled_ms; /* since when some move cannot finish; 0: all can */
    struct errmsg stall;
    int32_t overruled;        /* the moves that the last round found cancelled or changed */
    struct errmsg overruling; /* names the first of them */
    bool warned_of_stall, warned_of_delay, warned_of_demotion;
};

static int by_position(const void *left, const void *right)
{
    const struct plan_step *x = *(const struct plan_step *const *)left;
    const struct plan_step *y = *(const struct plan_step *const *)right;

    return (x > y) - (x < y);
}

/* The throttle comes first, so that no move ever runs without it. */
static bool start_more(struct runner *r)
{
    struct steps fresh = {r->running.v + r->running.n, 0};

    for (; r->next < r->plan->step_count && r->running.n + fresh.n < r->moves_max; r->next++)
        if (r->plan->steps[r->next].action == PLAN_MOVE)
            fresh.v[fresh.n++] = &r->plan->steps[r->next];
    if (!move_throttles_list(r->cli->admin, r->throttles, fresh.v, fresh.n, true))
        return false;
    r->running.n += fresh.n;

    bool ok = reassign(r->cli->admin, r->plan, fresh, false);

    qsort(r->running.v, (size_t)r->running.n, sizeof *r->running.v, by_position);
    return ok;
}

static bool is_listed(const struct metadata_response *m, int32_t node)
{
    for (int32_t i = 0; i < m->brokers.n; i++)
        if (m->brokers.v[i].node_id == node)
            return true;
    return false;
}

/* If a move drops no replica, the replica list is the target from the start. Only the ISR then
 * shows that the move has ended. */
static bool awaits_isr(const struct plan_step *s, struct int32_array isr)
{
    const struct layout_partition *p = s->partition;
    bool drops = p->removing.n > 0, lags = false;

    for (int32_t i = 0; i < p->replicas.n; i++)
        drops = drops || !layout_holds(s->replicas, p->replicas.v[i]);
    for (int32_t i = 0; i < s->replicas.n; i++)
        lags = lags || !layout_holds(isr, s->replicas.v[i]);
    return lags && !drops;
}

/* Returns whether the move has ended. If it cannot end as things are, `stall` says why. */
static bool has_ended(struct runner *r, const struct plan_step *s,
                      const struct metadata_response *m,
                      const struct metadata_response_metadata_response_topic *t,
                      struct errmsg *stall)
{
    int32_t index = s->partition->index;
    struct str topic = topic_of(r->plan, s);

    if (t->error_code == ERR_UNKNOWN_TOPIC_OR_PARTITION ||
        (t->error_code == 0 && index >= t->partitions.n)) {
        admin_warn(r->cli->admin, "the move of %.*s-%d is dropped, because its topic was deleted",
                   STR_ARG(topic), index);
        return true;
    }
    if (t->error_code != 0 || index < 0) {
        errmsg_set(stall, "topic %.*s cannot be described: %s", STR_ARG(topic),
                   err_name(t->error_code));
        return false;
    }

    const struct metadata_response_metadata_response_partition *p = &t->partitions.v[index];

    for (int32_t i = 0; i < s->replicas.n; i++) {
        if (!layout_holds(p->replica_nodes, s->replicas.v[i])) {
            if (r->overruled++ == 0)
                errmsg_set(&r->overruling,
                           "another client has cancelled or changed the move of %.*s-%d",
                           STR_ARG(topic), index);
            return false;
        }
    }
    if (p->replica_nodes.n == s->replicas.n && !awaits_isr(s, p->isr_nodes))
        return true;
    if (p->leader_id < 0)
        errmsg_set(stall, "%.*s-%d has no leader", STR_ARG(topic), index);
    for (int32_t i = 0; i < s->replicas.n; i++)
        if (!is_listed(m, s->replicas.v[i]))
            errmsg_set(stall, "%.*s-%d waits for node %d, which is down", STR_ARG(topic), index,
                       s->replicas.v[i]);
    return false;
}

static int32_t count_copies(const struct plan_step *s)
{
    int32_t count = 0;

    for (int32_t i = 0; i < s->replicas.n; i++)
        count += plan_step_copies_to(s, s->replicas.v[i]);
    return count;
}

/* Takes the moves that have ended out of `running`, and off the throttled lists. */
static bool collect_ended(struct runner *r)
{
    struct cli *cli = r->cli;
    struct str *names = admin_alloc(cli->admin, (size_t)r->running.n, sizeof *names);
    struct steps all = r->running,
                 ended = {admin_alloc(cli->admin, (size_t)all.n, sizeof *all.v), 0};
    int32_t topics = 0;

    for (int32_t at = 0; at < all.n; at += run_of_topic(all, at))
        names[topics++] = topic_of(r->plan, all.v[at]);

    const struct metadata_response *m = admin_metadata(cli->admin, names, topics);

    if (m != NULL && m->topics.n != topics)
        admin_fail(cli->admin, EXIT_FINDING, "Metadata left out a topic whose replicas are moving");
    if (m == NULL || m->topics.n != topics)
        return false;
    r->stall.text[0] = '\0';
    r->overruled = 0;
    r->running.n = 0;
    for (int32_t at = 0, t = 0; at < all.n; at++) {
        const struct plan_step *s = all.v[at];

        t += !str_eq(names[t], topic_of(r->plan, s));
        if (!has_ended(r, s, m, &m->topics.v[t], &r->stall)) {
            r->running.v[r->running.n++] = s;
            continue;
        }
        r->done++;
        r->done_bytes += s->partition->copy_bytes * count_copies(s);
        if (s->action == PLAN_MOVE)
            ended.v[ended.n++] = s;
    }
    if (r->overruled > 0)
        errmsg_set(&r->stall, "%.400s%s", r->overruling.text,
                   r->overruled > 1 ? " and others" : "");
    return move_throttles_list(cli->admin, r->throttles, ended.v, ended.n, false);
}

/* A node that lags can make a move look stalled for a moment, so this waits before it speaks. */
static bool check_stall(struct runner *r)
{
    int64_t now_ms = clock_now_ms(), limit_ms = STALL_TIMEOUTS * r->cli->admin->timeout_ms;
    char limit[UNITS_TEXT_SIZE];

    if (r->stall.text[0] == '\0') {
        r->stalled_ms = 0;
        r->warned_of_stall = false;
        return true;
    }
    if (r->stalled_ms == 0)
        r->stalled_ms = now_ms;
    if (r->overruled > 0)
        limit_ms = MIN(limit_ms, (int64_t)OVERRULED_MS);
    if (now_ms - r->stalled_ms > limit_ms) {
        admin_fail(r->cli->admin, EXIT_FINDING,
                   "%s; check `fluxmq status`, and run the command again", r->stall.text);
        return false;
    }
    if (now_ms - r->stalled_ms > PROGRESS_MS && !r->warned_of_stall) {
        admin_warn(r->cli->admin, "%s; giving up after %s", r->stall.text,
                   units_format_duration(limit_ms, limit));
        r->warned_of_stall = true;
    }
    return true;
}

/* What the running moves have brought to one node so far. */
static int64_t arrived_bytes(struct runner *r, int32_t node)
{
    const struct survey *survey = r->throttles->survey;
    const int64_t *sizes = NULL;
    int64_t bytes = 0;

    for (int32_t i = 0; i < r->running.n; i++) {
        const struct plan_step *s = r->running.v[i];

        if (!layout_holds(s->replicas, node) || !plan_step_copies_to(s, node))
            continue;
        if (sizes == NULL && (sizes = survey_replica_sizes(r->cli->admin, survey, node)) == NULL)
            break;
        bytes += MIN(sizes[s->partition - survey->layout.partitions], s->partition->copy_bytes);
    }
    return bytes;
}

/* The move is not given up, because its replica may lie in another directory of that node. */
static void warn_of_demotion(struct runner *r)
{
    struct survey now;

    if (r->warned_of_demotion || !survey_members(r->cli->admin, &now))
        return;
    for (int32_t n = 0; n < now.layout.node_count; n++) {
        const struct layout_node *node = &now.layout.nodes[n];

        for (int32_t i = 0; node->demoted && i < r->running.n; i++) {
            const struct plan_step *s = r->running.v[i];

            if (!layout_holds(s->replicas, node->id))
                continue;
            admin_warn(r->cli->admin,
                       "the move of %.*s-%d may wait for node %d until its demoted log directory "
                       "is reinstated; `fluxmq status` names the disk",
                       STR_ARG(topic_of(r->plan, s)), s->partition->index, node->id);
            r->warned_of_demotion = true;
            return;
        }
    }
}

static void show_progress(struct runner *r)
{
    const struct plan *plan = r->plan;
    int64_t bytes = r->done_bytes, elapsed_ms = clock_now_ms() - r->began_ms;
    char copied[UNITS_TEXT_SIZE], total[UNITS_TEXT_SIZE], elapsed[UNITS_TEXT_SIZE];
    int64_t timeout_ms = r->cli->admin->timeout_ms;

    r->cli->admin->timeout_ms =
        MIN(timeout_ms, (int64_t)PROGRESS_MS); /* a node that hangs must not hold up the moves */
    for (int32_t n = 0; n < plan->layout->node_count && r->stalled_ms == 0; n++)
        bytes += arrived_bytes(r, plan->layout->nodes[n].id);
    if (r->running.n > 0 && r->stalled_ms == 0)
        warn_of_demotion(r);
    r->cli->admin->timeout_ms = timeout_ms;
    r->shown_bytes = MAX(r->shown_bytes, bytes); /* some node may not have responded */

    struct str line = admin_printf(
        r->cli->admin, "%d of %d moves done, %d running, %s of %s copied, after %s", r->done,
        plan->moves, r->running.n - r->overruled, units_format_bytes(r->shown_bytes, copied),
        units_format_bytes(plan->bytes, total),
        units_format_duration(elapsed_ms - (elapsed_ms > 1000 ? elapsed_ms % 1000 : 0), elapsed));

    if (r->cli->json)
        admin_warn(r->cli->admin, "%s", line.ptr);
    else
        cli_say(r->cli, "%s", line.ptr);
    fflush(stdout);
    r->shown_ms = clock_now_ms();
    if (plan->seconds >= 0 && elapsed_ms / 1000 > 2 * plan->seconds + 60 && r->running.n > 0 &&
        !r->warned_of_delay) {
        admin_warn(r->cli->admin,
                   "the moves take longer than planned; if producers write faster than the "
                   "throttle, press Ctrl-C and run the command with a higher --throttle");
        r->warned_of_delay = true;
    }
}

/* It may run for hours, so each round's responses go into an arena that is then reset. */
static bool run_moves(struct runner *r)
{
    struct cli *cli = r->cli;
    struct arena *lasting = cli->admin->arena, round;
    int64_t pause_ms = POLL_MS_MIN;
    bool ok = true;

    arena_init(&round, ADMIN_ARENA_BYTES_MAX);
    cli->admin->arena = &round;
    while (ok && r->done < r->plan->moves) {
        int32_t done = r->done;

        ok = !fail_if_interrupted(cli->admin) && start_more(r);
        if (ok)
            clock_sleep_ms(pause_ms);
        ok = ok && collect_ended(r) && check_stall(r);
        pause_ms = r->done > done ? POLL_MS_MIN : MIN(2 * pause_ms, (int64_t)POLL_MS_MAX);
        if (ok && (r->done == r->plan->moves || clock_now_ms() - r->shown_ms >= PROGRESS_MS))
            show_progress(r);
        arena_reset(&round);
    }
    cli->admin->arena = lasting;
    arena_deinit(&round);
    return ok;
}

/* A reassignment that the operator has started goes on. The first failure stays the result. */
static void give_up(struct runner *r)
{
    struct cli *cli = r->cli;
    struct steps ours = steps_new(cli->admin, r->plan);
    struct errmsg why = cli->admin->why;
    int failure = cli->admin->failure;

    for (int32_t i = 0; i < r->running.n; i++)
        if (r->running.v[i]->action == PLAN_MOVE ||
            move_throttles_cover(r->throttles, r->running.v[i]->partition))
            ours.v[ours.n++] = r->running.v[i];
    if (!reassign(cli->admin, r->plan, ours, true))
        admin_warn(cli->admin, "the running moves were not cancelled: %s", cli->admin->why.text);
    else if (ours.n > 0)
        admin_warn(cli->admin, "%d of %d moves are done, and the %d running ones were cancelled",
                   r->done, r->plan->moves, ours.n);
    if (!move_throttles_remove(cli))
        admin_warn(cli->admin, "throttles may still be set, and the next run removes them: %s",
                   cli->admin->why.text);
    admin_fail(cli->admin, failure, "%s", why.text);
}

bool move_runner_copy(struct cli *cli, const struct plan *plan,
                      const struct move_throttles *throttles, int32_t moves_max)
{
    struct runner r = {.cli = cli,
                       .plan = plan,
                       .throttles = throttles,
                       .moves_max = moves_max,
                       .running = steps_new(cli->admin, plan),
                       .began_ms = clock_now_ms(),
                       .shown_ms = clock_now_ms()};

    if (plan->moves == 0)
        return !throttles->has_leftovers || move_throttles_remove(cli);
    for (int32_t i = 0; i < plan->step_count; i++)
        if (plan->steps[i].action == PLAN_WAIT)
            r.running.v[r.running.n++] = &plan->steps[i];

    bool ok = move_throttles_set_rates(cli->admin, throttles) && run_moves(&r);

    json_object_set_new(cli->result, "moves_done", json_integer(r.done));
    if (!ok)
        give_up(&r);
    return ok && move_throttles_remove(cli);
}

/* ---- leaders ---- */

static bool is_still_waiting(const struct elect_leaders_response *r, struct str topic,
                             int32_t index)
{
    for (int32_t t = 0; t < r->replica_election_results.n; t++) {
        const struct elect_leaders_response_replica_election_result *in =
            &r->replica_election_results.v[t];

        for (int32_t i = 0; str_eq(in->topic, topic) && i < in->partition_result.n; i++) {
            int16_t error = in->partition_result.v[i].error_code;

            if (in->partition_result.v[i].partition_id == index)
                return error != 0 && error != ERR_ELECTION_NOT_NEEDED &&
                       error != ERR_UNKNOWN_TOPIC_OR_PARTITION;
        }
    }
    return true;
}

/* Appends the steps whose preferred replica could not be elected yet to `waiting`. */
static bool elect_batch(struct admin *a, const struct plan *plan, struct steps s,
                        struct steps *waiting)
{
    struct elect_leaders_request q = {
        .timeout_ms = (int32_t)a->timeout_ms,
        .topic_partitions.v = admin_alloc(a, (size_t)s.n, sizeof *q.topic_partitions.v)};
    int32_t *indexes = admin_alloc(a, (size_t)s.n, sizeof *indexes);

    for (int32_t at = 0; at < s.n; at++)
        indexes[at] = s.v[at]->partition->index;
    for (int32_t at = 0; at < s.n; at += run_of_topic(s, at))
        q.topic_partitions.v[q.topic_partitions.n++] =
            (struct elect_leaders_request_topic_partitions){
                .topic = topic_of(plan, s.v[at]),
                .partitions = {&indexes[at], run_of_topic(s, at)}};

    const struct elect_leaders_response *r = admin_ask(a, TO_CONTROLLER, API_ELECT_LEADERS, &q);

    if (r != NULL && r->error_code != 0)
        admin_refused(a, r->error_code, STR_NULL, "elect leaders");
    if (r == NULL || r->error_code != 0)
        return false;
    for (int32_t at = 0; at < s.n; at++)
        if (is_still_waiting(r, topic_of(plan, s.v[at]), indexes[at]))
            waiting->v[waiting->n++] = s.v[at];
    return true;
}

bool move_runner_elect(struct admin *a, const struct plan *plan)
{
    struct steps reorders = steps_new(a, plan), waiting = steps_new(a, plan);
    struct admin_retry retry = admin_retry_begin(a);

    for (const struct plan_step *s = plan->steps; s < plan->steps + plan->step_count; s++) {
        if (s->action == PLAN_REORDER)
            reorders.v[reorders.n++] = s;
        if (s->elects)
            waiting.v[waiting.n++] = s;
    }
    if (!reassign(a, plan, reorders, false))
        return false;
    do {
        struct steps all = waiting;

        waiting.n = 0;
        for (int32_t from = 0; from < all.n; from += PARTITIONS_PER_ASK)
            if (!elect_batch(a, plan, next_batch(all, from), &waiting))
                return false;
        if (waiting.n == 0)
            return true;
        if (fail_if_interrupted(a))
            return false;
        if (waiting.n < all.n)
            retry = admin_retry_begin(a);
    } while (admin_retry(&retry));
    admin_fail(a, EXIT_FINDING,
               "node %d cannot lead %.*s-%d, because it is not in sync (%d partitions are "
               "waiting); run the command again when it has caught up",
               waiting.v[0]->replicas.v[0], STR_ARG(topic_of(plan, waiting.v[0])),
               waiting.v[0]->partition->index, waiting.n);
    return false;
}

bool move_runner_confirm_and_run(struct cli *cli, const struct plan *plan,
                                 const struct move_throttles *throttles, int32_t moves_max,
                                 const char *deed)
{
    if (plan->step_count == 0 && (throttles == NULL || !throttles->has_leftovers))
        return true;
    if (!cli_confirm(cli, deed))
        return false;
    interrupt_catch();
    terminal_ignore_closed_pipes();
    return (throttles == NULL || move_runner_copy(cli, plan, throttles, moves_max)) &&
           move_runner_elect(cli->admin, plan);
}
