/* broker/registry/registry.c -- takes a call through the pool, the barrier and the quorum.
 *
 *     run the route --+-- final -------------------------------------------> respond
 *        ^            +-- found or miss --> barrier --+-- table unchanged --> respond
 *        |            +-- change --> subject's turn --> propose --+---------> respond
 *        +------ too heavy, table changed, or change stale -------+
 *
 * The route runs before the barrier, so a malformed schema is refused at once and a new one takes a
 * single round of the quorum.
 */
#include "broker/registry/registry.h"

#include <stdlib.h>

#include "broker/registry/route.h"
#include "protocol/base/fair_queue.h"
#include "protocol/base/hmap.h"
#include "protocol/base/metric_set.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/schema_space.h"

#define CALLS_MAX            4096
#define CALL_BODY_BYTES_MAX  ((int64_t)128 << 20) /* of all calls together */
#define SMALL_BODY_BYTES     16384
#define HEAVY_RUNS_MAX       2     /* fewer than the pool's threads */
#define KEPT_RESPONSE_BYTES  65536 /* during a barrier */
#define FOUND_BARRIER_MS     1000
#define MISS_BARRIER_MS      3000
#define CALL_MS              10000
#define RUN_NS_PER_BODY_BYTE 50

/* The calls that want to change one subject. Only the first one proposes, because the changes of
 * the others would be stale. */
struct turn {
    struct text_node by_subject;
    struct list calls;
    struct subject_key subject;
};

struct pending {
    struct registry *registry;
    struct route route;
    uint64_t deadline_ns;
    uint64_t revision; /* of the table that the route has read */
    bool has_response;
    bool has_changed;       /* the first of several changes is made */
    bool is_current;        /* the image has all changes that were acknowledged before the call */
    bool has_missed_quorum; /* a barrier has failed */
    struct turn *turn;
    struct list_node in_turn;
    struct heap_node in_heavy;
    struct message start;
    struct job job;
    struct barrier_wait barrier;
    struct proposal proposal;
    MetaCommand command;
};

struct registry {
    struct node *node;
    const struct authorizer *authorizer;
    _Atomic uint64_t responses[3]; /* successes, the client's errors, the registry's errors */

    struct mutex lock;    /* for the next three */
    struct message *over; /* not NULL once the registry has ended */
    int call_count;
    int64_t body_bytes;

    /* These belong to the meta thread. */
    struct hmap turns;
    struct fair_queue heavy;
    int heavy_runs;
};

static void run(struct pending *p);

/* ---- responding ---- */

static struct route route_of(struct registry *r, struct registry_call *c, enum route_effort effort)
{
    return (struct route){.call = c,
                          .cache = r->node->schemas,
                          .authorizer = c->is_from_link ? NULL : r->authorizer,
                          .effort = effort};
}

static void count_response(struct registry *r, const struct registry_call *c)
{
    atomic_fetch_add_explicit(&r->responses[(c->status >= 400) + (c->status >= 500)], 1,
                              memory_order_relaxed);
}

static void write_audit(const struct registry *r, const struct route *route)
{
    struct audit_event e = route->audit;

    e.principal = route->call->principal->name;
    e.group_list = route->call->principal->group_list;
    e.reason = route->audit_reason.text;
    e.address = route->call->principal->host.ptr;
    e.listener = route->call->listener;
    e.detail = e.kind == AUDIT_CHANGE ? route->audit_detail.text : NULL;
    audit_record(r->node->audit, &e);
}

static void note_response(struct registry *r, const struct route *route)
{
    count_response(r, route->call);
    if (route->audit.operation != NULL && route->audit.kind == AUDIT_DENIED)
        write_audit(r, route);
}

static void leave_turn(struct pending *p)
{
    struct turn *t = p->turn;

    if (t == NULL)
        return;
    CHECK(list_first(&t->calls) == &p->in_turn);
    list_remove(&p->in_turn);
    p->turn = NULL;
    if (!list_empty(&t->calls)) {
        struct pending *next = list_entry(list_first(&t->calls), struct pending, in_turn);

        loop_post(p->registry->node->meta_loop, &next->start);
        return;
    }
    hmap_remove(&p->registry->turns, &t->by_subject.node);
    free(t);
}

static void respond(struct pending *p)
{
    struct registry *r = p->registry;
    struct registry_call *c = p->route.call;
    int32_t body_bytes = MAX(c->body.len, 0);

    leave_turn(p);
    note_response(r, &p->route);
    route_release(&p->route);
    free(p);
    c->done(c);

    mutex_lock(&r->lock);
    r->body_bytes -= body_bytes;

    struct message *over = --r->call_count == 0 ? r->over : NULL;

    mutex_unlock(&r->lock);
    if (over != NULL)
        loop_post(r->node->meta_loop, over);
}

static void refuse(struct pending *p, enum api_error code, const char *message)
{
    (void)route_fail(&p->route, code, "%s", message);
    p->route.audit.operation = NULL;
    respond(p);
}

/* ---- changing ---- */

static void on_proposed(struct proposal *proposal)
{
    struct pending *p = CONTAINER_OF(proposal, struct pending, proposal);
    bool is_done = true;

    if (proposal->outcome != NULL) {
        is_done = route_finish(&p->route, proposal->outcome);
    } else {
        p->route.audit.result = (enum err)err_to_wire(proposal->err);
        (void)route_fail(&p->route, API_TIMED_OUT,
                         "The quorum has not confirmed the change in time (%s). It may still be "
                         "made. It is safe to repeat the request.",
                         err_name(proposal->err));
    }
    proposal_release(proposal);
    if (is_done)
        write_audit(p->registry, &p->route);
    p->has_changed |= is_done;
    if (is_done && !(p->route.has_next_change && p->route.result == ROUTE_CHANGE)) {
        respond(p);
        return;
    }
    p->is_current = true; /* this node has applied the change, and so all before it */
    run(p);
}

/* Returns whether it is the call's turn. */
static bool join_turn(struct pending *p)
{
    struct registry *r = p->registry;
    struct str subject = str_from(p->route.change->subject);

    if (p->turn != NULL && str_eq(p->turn->by_subject.text, subject))
        return true;
    leave_turn(p); /* an alias has changed */

    struct text_node *found = hmap_find_text(&r->turns, subject);

    if (found != NULL) {
        p->turn = CONTAINER_OF(found, struct turn, by_subject);
    } else {
        p->turn = xmalloc(sizeof *p->turn);
        list_init(&p->turn->calls);

        char *at = p->turn->subject.text;

        hmap_insert_text(&r->turns, &p->turn->by_subject, str_put(&at, subject));
    }
    list_push_back(&p->turn->calls, &p->in_turn);
    return found == NULL;
}

static void drop_response(struct pending *p)
{
    buffer_deinit(&p->route.call->response);
    route_release(&p->route);
    p->has_response = false;
}

static void propose(struct pending *p)
{
    struct node *n = p->registry->node;

    if (!join_turn(p)) {
        drop_response(p);
        return;
    }
    meta_command__init(&p->command);
    p->command.body_case = META_COMMAND__BODY_CHANGE_SUBJECT;
    p->command.change_subject = p->route.change;
    p->proposal = (struct proposal){.command = &p->command,
                                    .lane = NODE_LANE_SCHEMAS,
                                    .deadline_ns = p->deadline_ns,
                                    .loop = n->meta_loop,
                                    .done = on_proposed};
    raft_node_propose(n->raft, &p->proposal);
}

/* ---- reading (SR4) ---- */

static bool table_is_unchanged(const struct pending *p)
{
    struct image *i = image_slot_acquire(&p->registry->node->images);
    bool is_unchanged = image_schemas(i)->revision == p->revision;

    /* A refusal may also come from the feature level. */
    is_unchanged &= p->route.result == ROUTE_FOUND || p->revision > 0;
    image_unref(i);
    return is_unchanged;
}

static void on_barrier(struct barrier_wait *w)
{
    struct pending *p = CONTAINER_OF(w, struct pending, barrier);

    p->is_current = w->err == ERR_NONE;
    p->has_missed_quorum = !p->is_current;
    if (!p->is_current && p->route.result == ROUTE_MISS && !MUTANT(193))
        refuse(
            p, API_UNAVAILABLE,
            "This node cannot reach the quorum, so it may not know the newest schemas. Try again, "
            "or ask another node.");
    else if (p->has_response && table_is_unchanged(p))
        respond(p);
    else
        run(p);
}

static void confirm(struct pending *p)
{
    struct node *n = p->registry->node;
    bool is_miss = p->route.result == ROUTE_MISS;

    leave_turn(p);
    if (p->is_current || ((p->has_missed_quorum || MUTANT(93)) && !is_miss)) {
        respond(p);
        return;
    }
    if (p->route.call->response.size > KEPT_RESPONSE_BYTES)
        drop_response(p);
    p->barrier = (struct barrier_wait){
        .deadline_ns = after_ms(env_now_ns(n->env), is_miss ? MISS_BARRIER_MS : FOUND_BARRIER_MS),
        .loop = n->meta_loop,
        .done = on_barrier};
    raft_node_barrier(n->raft, &p->barrier);
}

/* ---- running the route ---- */

static void run_on_newest_image(struct node *n, struct route *route, uint64_t *revision)
{
    struct image *i = image_slot_acquire(&n->images);

    route->image = i;
    *revision = image_schemas(i)->revision;
    route_run(route);
    route->image = NULL;
    image_unref(i);
}

static void work(struct job *j)
{
    struct pending *p = CONTAINER_OF(j, struct pending, job);

    run_on_newest_image(p->registry->node, &p->route, &p->revision);
}

static bool has_ended(struct registry *r)
{
    mutex_lock(&r->lock);

    bool has = r->over != NULL;

    mutex_unlock(&r->lock);
    return has;
}

static void on_ran(struct job *j);

/* Returns false if the call was refused instead. */
static bool submit_run(struct pending *p, uint64_t cost_ns)
{
    struct node *n = p->registry->node;

    if (env_now_ns(n->env) >= p->deadline_ns || has_ended(p->registry)) {
        refuse(p, API_TIMED_OUT,
               p->has_changed ? "Only a part of the request was carried out in time. Repeat it."
                              : "The request has waited too long for others, and has changed "
                                "nothing. Try again.");
        return false;
    }
    p->job =
        (struct job){.work = work, .report_to = n->meta_loop, .done = on_ran, .cost_ns = cost_ns};
    env_pool_submit(n->env, JOB_SCHEMA, &p->job);
    return true;
}

static uint64_t cost_of(const struct pending *p)
{
    return (uint64_t)MAX(p->route.call->body.len, 0) * RUN_NS_PER_BODY_BYTE;
}

static void start_heavy_runs(struct registry *r)
{
    while (r->heavy_runs < HEAVY_RUNS_MAX && fair_queue_count(&r->heavy) > 0) {
        struct pending *p = CONTAINER_OF(fair_queue_pop(&r->heavy), struct pending, in_heavy);

        r->heavy_runs += submit_run(p, cost_of(p));
    }
}

static void run(struct pending *p)
{
    if (p->route.effort != ROUTE_HEAVY) {
        (void)submit_run(p, cost_of(p));
        return;
    }
    heap_node_init(&p->in_heavy);
    fair_queue_push(&p->registry->heavy, &p->in_heavy, MAX(cost_of(p), p->job.cost_ns));
    start_heavy_runs(p->registry);
}

static void on_ran(struct job *j)
{
    struct pending *p = CONTAINER_OF(j, struct pending, job);
    struct registry *r = p->registry;

    r->heavy_runs -= p->route.effort == ROUTE_HEAVY;
    p->has_response = true;
    switch (p->route.result) {
    case ROUTE_TOO_HEAVY:
        drop_response(p);
        p->route.effort = ROUTE_HEAVY;
        run(p);
        break;
    case ROUTE_CHANGE:
        propose(p);
        break;
    case ROUTE_FINAL:
        respond(p);
        break;
    default:
        confirm(p);
        break;
    }
    start_heavy_runs(r);
}

static void on_start(struct message *m)
{
    run(CONTAINER_OF(m, struct pending, start));
}

/* ---- calls ---- */

bool registry_answer_at_once(struct registry *r, struct registry_call *c)
{
    if (c->method != REGISTRY_GET || !node_is_ready(r->node))
        return false;

    struct route route = route_of(r, c, ROUTE_AT_ONCE);
    uint64_t revision = 0;

    buffer_init(&c->response, REGISTRY_RESPONSE_BYTES_MAX);
    run_on_newest_image(r->node, &route, &revision);
    if (route.result == ROUTE_FINAL)
        note_response(r, &route);
    else
        buffer_deinit(&c->response);
    return route.result == ROUTE_FINAL;
}

void registry_read(struct registry *r, const struct image *i, struct registry_call *c)
{
    struct route route = route_of(r, c, ROUTE_HEAVY);

    CHECK(c->method == REGISTRY_GET);
    buffer_init(&c->response, REGISTRY_RESPONSE_BYTES_MAX);
    route.image = i;
    route_run(&route);
}

/* Returns why the call is not taken, or NULL. Large bodies leave room for calls with small ones. */
static const char *admit(struct registry *r, const struct registry_call *c)
{
    int32_t body_bytes = MAX(c->body.len, 0);
    const char *refusal = NULL;

    mutex_lock(&r->lock);
    if (r->over != NULL || !node_is_ready(r->node)) {
        refusal = "This node is starting or stopping. Ask another node.";
    } else if (r->call_count == CALLS_MAX || (body_bytes > SMALL_BODY_BYTES &&
                                              r->body_bytes + body_bytes > CALL_BODY_BYTES_MAX)) {
        refusal = "This node has too many requests for schemas. Try again.";
    } else {
        r->call_count++;
        r->body_bytes += body_bytes;
    }
    mutex_unlock(&r->lock);
    return refusal;
}

void registry_submit(struct registry *r, struct registry_call *c)
{
    const char *refusal = admit(r, c);

    if (refusal != NULL) {
        registry_call_refuse(c, 503, API_UNAVAILABLE, refusal);
        count_response(r, c);
        c->done(c);
        return;
    }

    struct pending *p = xcalloc(1, sizeof *p);

    buffer_init(&c->response, REGISTRY_RESPONSE_BYTES_MAX);
    p->registry = r;
    p->route = route_of(r, c, ROUTE_LIGHT);
    p->deadline_ns = after_ms(env_now_ns(r->node->env), CALL_MS);
    p->start.run = on_start;
    loop_post(r->node->meta_loop, &p->start);
}

/* ---- metrics ---- */

enum {
    RESPONSES,
    SUBJECTS,
    VERSIONS,
    SCHEMAS,
    TEXT_BYTES,
    TABLE_BYTES,
    TEXT_LIMIT,
    TABLE_LIMIT,
    FULLEST_SHARE,
    CACHE_BYTES
};

static const struct metric_description metrics[] = {
    [RESPONSES] = {METRIC_COUNTER, "fluxmq_schema_registry_responses_total",
                   "Responses of the schema registry, by the class of their HTTP status."},
    [SUBJECTS] = {METRIC_GAUGE, "fluxmq_schema_registry_subjects",
                  "Subjects and contexts that have a version, a config or a mode."},
    [VERSIONS] = {METRIC_GAUGE, "fluxmq_schema_registry_versions",
                  "Versions of all subjects, with the soft-deleted ones."},
    [SCHEMAS] = {METRIC_GAUGE, "fluxmq_schema_registry_schemas", "Schemas that have an id."},
    [TEXT_BYTES] = {METRIC_GAUGE, "fluxmq_schema_registry_text_bytes",
                    "Compressed texts of all schemas."},
    [TABLE_BYTES] = {METRIC_GAUGE, "fluxmq_schema_registry_bytes",
                     "All that the schema registry holds."},
    [TEXT_LIMIT] = {METRIC_GAUGE, "fluxmq_schema_registry_max_text_bytes",
                    "The limit of the schema registry's compressed texts."},
    [TABLE_LIMIT] = {METRIC_GAUGE, "fluxmq_schema_registry_max_bytes",
                     "The limit of all that the schema registry holds."},
    [FULLEST_SHARE] = {METRIC_GAUGE, "fluxmq_schema_registry_user_share_percent",
                       "How full the fullest share of a user in the schema registry is."},
    [CACHE_BYTES] = {METRIC_GAUGE, "fluxmq_schema_registry_cache_bytes",
                     "Memory of the schemas that this node has parsed."},
};

static int64_t percent_of(int64_t held, int64_t share)
{
    return MIN(100 * held / MAX(share, (int64_t)1), (int64_t)100);
}

static int64_t fullest_share(const struct schema_space *space, const struct schema_table *t)
{
    int64_t most = 0;

    for (const struct schema_user *u = NULL; (u = schema_users_next(t, u)) != NULL;) {
        const struct schema_usage share = schema_space_share(space, t, u->usage);

        most = MAX(most, percent_of(u->usage.bytes, share.bytes));
        most = MAX(most, percent_of(u->usage.text_bytes, share.text_bytes));
        most = MAX(most, percent_of(u->usage.contexts, share.contexts));
    }
    return most;
}

static void collect(void *ctx, struct metric_lines *const *out)
{
    static const char *const labels[] = {"status=\"2xx\"", "status=\"4xx\"", "status=\"5xx\""};
    struct registry *r = ctx;

    for (size_t k = 0; k < ARRAY_COUNT(labels); k++)
        metric_count(out[RESPONSES], labels[k], (int64_t)atomic_load(&r->responses[k]));
    metric_count(out[CACHE_BYTES], "", (int64_t)schema_cache_bytes(r->node->schemas));

    struct image *i = image_slot_acquire(&r->node->images);

    if (i == NULL) /* the node is starting */
        return;

    const struct schema_table *t = image_schemas(i);
    const struct schema_space space = schema_space_of(i);

    metric_count(out[TEXT_LIMIT], "", space.text_bytes);
    metric_count(out[TABLE_LIMIT], "", space.bytes);
    metric_count(out[FULLEST_SHARE], "", fullest_share(&space, t));
    metric_count(out[SUBJECTS], "", pmap_count(&t->subjects));
    metric_count(out[VERSIONS], "", pmap_count(&t->versions));
    metric_count(out[SCHEMAS], "", pmap_count(&t->schemas));
    metric_count(out[TEXT_BYTES], "", t->text_bytes);
    metric_count(out[TABLE_BYTES], "", t->bytes);
    image_unref(i);
}

/* ---- lifecycle ---- */

struct registry *registry_new(struct node *n, const struct authorizer *authorizer)
{
    struct registry *r = xcalloc(1, sizeof *r);

    r->node = n;
    r->authorizer = authorizer;
    mutex_init(&r->lock, n->env);
    hmap_init(&r->turns, 0); /* collisions are harmless, because it has at most CALLS_MAX entries */
    fair_queue_init(&r->heavy);
    metrics_add_set(n->metrics, metrics, ARRAY_COUNT(metrics), collect, r);
    return r;
}

void registry_end(struct registry *r, struct message *over)
{
    mutex_lock(&r->lock);

    bool is_idle = r->call_count == 0;

    r->over = over;
    mutex_unlock(&r->lock);
    if (is_idle)
        loop_post(r->node->meta_loop, over);
}

void registry_free(struct registry *r)
{
    CHECK(r->call_count == 0);
    fair_queue_deinit(&r->heavy);
    hmap_deinit(&r->turns);
    mutex_deinit(&r->lock);
    free(r);
}
