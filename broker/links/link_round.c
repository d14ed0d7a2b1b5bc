#include "broker/links/link_round.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/links/round_backlog.h"
#include "broker/links/round_guard.h"
#include "broker/links/round_starts.h"

#define CALL_TIMEOUT_MS     15000
#define COMMAND_TIMEOUT_MS  30000
#define RESPONSE_BYTES_MAX  ((size_t)64 << 20)
#define CALLS_IN_FLIGHT_MAX 8  /* bounds the memory of responses */
#define PAUSE_MS_MIN        10 /* between two rounds */

static void ask_local_ends_if_waiting(struct link_round *r)
{
    round_check_session(r);
    if (r->waiting_offsets != NULL)
        round_ask_local_ends(r);
}

#define ON_POOL true
static const struct step {
    void (*run)(struct link_round *r);
    bool is_on_pool; /* it only computes, and may take long */
} steps[] = {
    {round_ask_topics, false},
    {round_check_cluster, false},
    {round_list_topics, ON_POOL},
    /* An earlier copy of offsets may have got its records meanwhile. */
    {ask_local_ends_if_waiting, false},
    {round_plan_offsets, ON_POOL},
    {round_store_offsets, false},
    {round_end_offsets, false},

    {round_ask_configs, false},
    {round_list_groups, false},
    {round_sort_groups, ON_POOL},
    {round_find_coordinators, false},
    {round_fetch_offsets, false},
    {round_ask_source_ends, false}, /* Y7: after the offsets */
    {round_confirm_topics, false},
    {round_take_ends, false},

    /* A new mirror has its ACLs before it has records. */
    {round_ask_acls, false},
    {round_plan_acls, ON_POOL},
    {round_change_acls, false},
    {round_change_acls, false},
    {round_change_acls, false},
    {round_change_acls, false},
    {round_change_acls, false},
    {round_change_acls, false},
    {round_guard_ask, false},
    {round_guard_configs, false},
    {round_follow_topics, false},

    {round_ask_local_ends, false},
    {round_ask_local_starts, false},
    {round_guard_report, false},
    {round_note_caught_up, false},
    {round_plan_offsets, ON_POOL},
    {round_store_offsets, false},
    {round_end_offsets, false},
    {round_copy_share_configs, false}, /* Y22: the offsets have created the groups */
    {round_check_share_configs, false},
    {round_note_deletions, false},
    {round_promote, false},
};

/* ---- the sequence of steps ---- */

/* Returns false if the link is gone or has changed. Then the owner is about to end the round. */
static bool take_image(struct link_round *r)
{
    struct image *i = image_slot_acquire(&r->home->images);
    const struct link_image *l = link_table_find(image_links(i), str_from(r->name));

    if (l == NULL || l->id != r->link_id || l->revision != r->revision) {
        image_unref(i);
        return false;
    }
    if (r->image != NULL && r->topics != NULL)
        round_topics_follow(r->topics, i, l->name);
    if (r->image != NULL)
        image_unref(r->image);
    r->image = i;
    r->link = l;
    r->has_proposed = false;
    link_client_update(r->source, l);
    return true;
}

static void clear_round(struct link_round *r)
{
    round_release(r);
    round_acls_clear(&r->acls);
    round_report_free(r->report);
    r->report = NULL;
    if (r->waiting_offsets != NULL && !r->waiting_offsets->has_ends) {
        round_offsets_free(r->waiting_offsets);
        r->waiting_offsets = NULL;
    }
    round_offsets_free(r->older_offsets);
    r->older_offsets = NULL;
    arena_reset(&r->scratch);
    if (r->image != NULL)
        image_unref(r->image);
    r->image = NULL;
}

static void complete_report(struct link_round *r)
{
    struct link_rounds_view *v = &r->report->view;
    int64_t now_ms = env_unix_ms(r->home->env);

    round_backlog_report(r->topics, r->ends_asked_unix_ms, r->report);
    round_topics_report(r->topics, r->image, r->report);
    round_starts_report(r->topics, r->image, r->report);
    promotion_report(r->topics, env_now_ns(r->home->env), r->report);
    v->image_index = image_index(r->image);
    round_report_offsets(r);
    if (v->problem.len == 0)
        r->good_round_unix_ms = now_ms;
    if (r->are_acls_in_step)
        r->acls_unix_ms = now_ms;
    v->good_round_unix_ms = r->good_round_unix_ms;
    v->offsets_unix_ms = r->offsets_unix_ms;
    v->acls_unix_ms = r->acls_unix_ms;
    v->send_buffer_bytes = r->send_buffer_bytes;
    for (const struct mirror_image *m = NULL;
         (m = link_table_mirror_next(image_links(r->image), str_from(r->name), m)) != NULL;)
        v->stopped_topics += m->state == MIRROR_STOPPED;
    round_report_finish(r->report, now_ms);
}

static void show_report(struct link_round *r)
{
    struct round_report *old = r->shown;
    struct str problem = r->report->view.problem;
    bool had_problem = old != NULL && old->view.problem.len > 0;
    bool copies_offsets = r->group_pattern != NULL && round_topics_has_running(r->topics);

    /* The text is the source's in part, and may differ in every round. */
    if (problem.len > 0 && !had_problem)
        log_warn(r->home->logger, "link", "%s: %.*s", r->name, STR_ARG(problem));
    else if (problem.len == 0 && had_problem && !r->link->is_paused)
        log_info(r->home->logger, "link", "%s: its rounds succeed again", r->name);
    mutex_lock(&r->owner->lock);
    r->shown = r->report;
    r->health.is_paused = r->link->is_paused;
    r->health.copies_offsets = copies_offsets;
    mutex_unlock(&r->owner->lock);
    r->report = old;
}

static void run_job(struct job *j)
{
    struct link_round *r = CONTAINER_OF(j, struct link_round, job);

    steps[r->step - 1].run(r);
}

static void on_job_done(struct job *j)
{
    round_on_done(CONTAINER_OF(j, struct link_round, job));
}

static void advance(struct link_round *r)
{
    while (r->pending == 0 && r->step < ARRAY_COUNT(steps)) {
        const struct step *s = &steps[r->step++];

        if (r->has_proposed && !take_image(r)) {
            clear_round(r);
            return;
        }
        if (!s->is_on_pool) {
            s->run(r);
            continue;
        }
        r->pending++;
        r->job = (struct job){.work = run_job, .report_to = r->owner->loop, .done = on_job_done};
        env_pool_submit(r->home->env, JOB_REQUEST, &r->job);
    }
    if (r->pending > 0)
        return;
    if (!r->has_proposed || take_image(r)) {
        complete_report(r);
        show_report(r);
        (void)round_store_findings(r);
        if (r->is_woken)
            round_hurry(r, 0);
        loop_timer_set(&r->timer, after_ms(env_now_ns(r->home->env), r->again_ms));
    }
    clear_round(r);
}

/* A paused link keeps what it knows of its groups, and asks the source nothing. */
static void show_pause(struct link_round *r)
{
    const struct round_topics_input in = {.image = r->image,
                                          .link = r->link->name,
                                          .pattern = r->topic_pattern,
                                          .previous = r->topics};
    struct round_topics *l = round_topics_new(&in, r->report);
    int64_t good_round_unix_ms = r->good_round_unix_ms;

    round_topics_free(r->topics);
    r->topics = l;
    complete_report(r);
    r->report->view.good_round_unix_ms = r->good_round_unix_ms = good_round_unix_ms;
    r->report->view.is_source_reachable = r->shown == NULL || r->shown->view.is_source_reachable;
    show_report(r);
    if (!round_store_findings(r))
        loop_timer_set(&r->timer, after_ms(env_now_ns(r->home->env), r->again_ms));
    clear_round(r);
}

static void begin_round(struct loop_timer *t)
{
    struct link_round *r = CONTAINER_OF(t, struct link_round, timer);

    if (!take_image(r))
        return;
    r->report = round_report_new();
    round_report_begin(r->report, r->shown, r->image, r->link->name);
    r->report->view.began_ns = env_now_ns(r->home->env);
    r->again_ms = config_number(r->home->config, NULL, "link.sync.interval.ms");
    r->step = 0;
    r->is_woken = false;
    r->are_acls_in_step = false;
    if (r->link->is_paused)
        show_pause(r);
    else
        advance(r);
}

void round_hurry(struct link_round *r, int64_t ms)
{
    r->again_ms = MIN(r->again_ms, MAX(ms, (int64_t)PAUSE_MS_MIN));
}

/* ---- the life cycle ---- */

struct link_round *link_round_new(struct round_owner *o, const struct link_image *l,
                                  int32_t coordinator_epoch)
{
    struct link_round *r = xcalloc(1, sizeof *r);

    r->owner = o;
    r->home = o->node;
    snprintf(r->name, sizeof r->name, "%.*s", STR_ARG(l->name));
    r->link_id = l->id;
    r->revision = l->revision;
    r->coordinator_epoch = coordinator_epoch;
    r->source = link_client_new(o->node, o->loop, l);
    r->local = link_client_new_local(o->node, o->loop);
    r->topic_pattern = link_pattern_new(l->settings.topics, l->settings.excluded_topics);
    r->group_pattern = link_pattern_new(l->settings.groups, l->settings.excluded_groups);
    r->health.began_unix_ms = env_unix_ms(o->node->env);
    list_init(&r->queued_calls);
    arena_init(&r->scratch, ROUND_ARENA_BYTES);
    arena_init(&r->store.arena, ROUND_ARENA_BYTES);
    loop_timer_init(&r->timer, o->loop, begin_round);
    round_deadline_init(r);
    return r;
}

void link_round_wake(struct link_round *r)
{
    round_deadline_follow(r);
    if (r->image != NULL)
        r->is_woken = true;
    else
        loop_timer_set(&r->timer, env_now_ns(r->home->env));
}

static void free_round(struct link_round *r)
{
    r->owner->on_ended(r->owner);
    clear_round(r);
    round_report_free(r->shown);
    round_topics_free(r->topics);
    round_offsets_free(r->waiting_offsets);
    round_offsets_free(r->stored_offsets);
    link_pattern_free(r->topic_pattern);
    link_pattern_free(r->group_pattern);
    arena_deinit(&r->scratch);
    arena_deinit(&r->store.arena);
    free(r);
}

void round_on_done(struct link_round *r)
{
    if (--r->pending > 0)
        return;
    if (r->is_ending)
        free_round(r);
    else
        advance(r);
}

static void on_source_over(struct message *m)
{
    round_on_done(CONTAINER_OF(m, struct link_round, source_over));
}

static void on_local_over(struct message *m)
{
    round_on_done(CONTAINER_OF(m, struct link_round, local_over));
}

void link_round_end(struct link_round *r)
{
    r->is_ending = true;
    r->pending += 2 + r->deadline.is_proposed + r->store.is_proposed;
    loop_timer_stop(&r->timer);
    loop_timer_stop(&r->deadline.timer);
    r->source_over.run = on_source_over;
    r->local_over.run = on_local_over;
    link_client_end(r->source, &r->source_over);
    link_client_end(r->local, &r->local_over);
}

/* ---- calls ---- */

/* The queued calls to a broker that has just failed would only wait for the same timeout. */
static void drop_calls_like(struct link_round *r, const struct round_call *failed)
{
    for (struct list_node *n = r->queued_calls.head.next, *next = NULL; n != &r->queued_calls.head;
         n = next) {
        const struct round_call *c = CONTAINER_OF(n, struct round_call, node);

        next = n->next;
        if (r->is_ending ||
            (c->is_local == failed->is_local && c->call.broker == failed->call.broker)) {
            list_remove(n);
            r->pending--;
        }
    }
}

static void send_calls(struct link_round *r)
{
    while (r->calls_in_flight < CALLS_IN_FLIGHT_MAX && !list_empty(&r->queued_calls)) {
        struct round_call *c =
            CONTAINER_OF(list_pop_front(&r->queued_calls), struct round_call, node);

        r->calls_in_flight++;
        link_client_ask(c->is_local ? r->local : r->source, &c->call);
    }
}

static void on_response(struct link_call *call)
{
    struct round_call *c = CONTAINER_OF(call, struct round_call, call);
    struct link_round *r = c->round;

    /* A broker of this cluster that does not answer shows in what the round waits for. */
    if (call->failure != LINK_OK && !c->is_local && !r->is_ending &&
        !(c->is_optional && call->failure == LINK_UNSUPPORTED))
        round_report_problem(r->report, "%s", call->why.text);
    if (c->take == NULL) {
        r->kept = c;
    } else {
        if (call->failure == LINK_OK && !r->is_ending)
            c->take(r, c);
        link_call_release(call);
    }
    r->calls_in_flight--;
    if (call->failure == LINK_UNREACHABLE || r->is_ending)
        drop_calls_like(r, c);
    send_calls(r);
    round_on_done(r);
}

struct round_call *round_call_new(struct link_round *r, int32_t broker, int16_t api_key,
                                  const void *request,
                                  void (*take)(struct link_round *r, struct round_call *c))
{
    /* Kafka 3.1 has one version of each, except of the APIs for share groups. Later versions need
     * fields that a round does not fill. */
    static const int16_t versions[][2] = {
        [API_METADATA] = {10, 12},
        [API_DESCRIBE_CONFIGS] = {1, 4},
        [API_LIST_OFFSETS] = {5, 7},
        [API_LIST_GROUPS] = {0, 5},
        [API_FIND_COORDINATOR] = {4, 4},
        [API_OFFSET_FETCH] = {8, 9},
        [API_DESCRIBE_ACLS] = {1, 3},
        [API_DESCRIBE_SHARE_GROUP_OFFSETS] = {0, 1},
        [API_LIST_CONFIG_RESOURCES] = {1, 1},
    };
    struct round_call *c = ROUND_ARRAY(&r->scratch, struct round_call, 1);

    c->round = r;
    c->take = take;
    c->call = (struct link_call){.broker = broker,
                                 .api_key = api_key,
                                 .version_min = versions[api_key][0],
                                 .version_max = versions[api_key][1],
                                 .request = request,
                                 .response_bytes_max = RESPONSE_BYTES_MAX,
                                 .timeout_ns = ns_of_ms(CALL_TIMEOUT_MS),
                                 .done = on_response};
    return c;
}

void round_ask(struct round_call *c)
{
    c->round->pending++;
    list_push_back(&c->round->queued_calls, &c->node);
    send_calls(c->round);
}

void round_release(struct link_round *r)
{
    if (r->kept != NULL)
        link_call_release(&r->kept->call);
    r->kept = NULL;
}

/* ---- commands ---- */

static void on_outcome(struct proposal *p)
{
    struct round_command *c = CONTAINER_OF(p, struct round_command, proposal);
    struct link_round *r = c->round;
    const MetaOutcome *o = p->outcome;
    enum err e = p->err != ERR_NONE ? p->err : (enum err)o->error;

    if (e != ERR_NONE && !r->is_ending)
        round_report_problem(r->report, "The link could not %s: %s", c->purpose,
                             o != NULL && o->message[0] != '\0' ? o->message : err_name(e));
    if (c->take != NULL && !r->is_ending)
        c->take(r, c, e);
    proposal_release(p);
    round_on_done(r);
}

void round_command_init(struct link_round *r, struct round_command *c, const char *purpose)
{
    *c = (struct round_command){.command = META_COMMAND__INIT,
                                .fence = META_LINK_FENCE__INIT,
                                .round = r,
                                .purpose = purpose};
    c->fence.name = r->name;
    c->fence.id = r->link_id;
    c->fence.coordinator_epoch = r->coordinator_epoch;
    c->fence.unix_ms = env_unix_ms(r->home->env);
    c->command.link = &c->fence;
    c->proposal.command = &c->command;
    c->proposal.lane = NODE_LANE_LINK_ROUNDS;
    c->proposal.deadline_ns = after_ms(env_now_ns(r->home->env), COMMAND_TIMEOUT_MS);
    c->proposal.loop = r->owner->loop;
    c->proposal.done = on_outcome;
}

struct round_command *round_command_new(struct link_round *r, const char *purpose)
{
    struct round_command *c = ROUND_ARRAY(&r->scratch, struct round_command, 1);

    round_command_init(r, c, purpose);
    return c;
}

struct round_command *round_note_new(struct link_round *r, const char *purpose)
{
    struct round_command *c = round_command_new(r, purpose);

    c->command.body_case = META_COMMAND__BODY_LINK_ROUND;
    c->command.link_round = ROUND_ARRAY(&r->scratch, MetaLinkRound, 1);
    meta_link_round__init(c->command.link_round);
    return c;
}

void round_propose(struct round_command *c)
{
    c->round->pending++;
    c->round->has_proposed = true;
    raft_node_propose(c->round->home->raft, &c->proposal);
}
