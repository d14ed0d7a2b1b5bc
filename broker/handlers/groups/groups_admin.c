/* broker/handlers/groups/groups_admin.c -- ListGroups, DescribeGroups, DeleteGroups.
 *
 * What a group is doing only its core knows, so each question goes to the worker that owns the
 * group; a request that names several groups asks for one after the other. */
#include "broker/context/node_context.h"
#include "broker/events/recorder.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/groups/group.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/partitions/target.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "raft-meta/groups/consumer_protocol.h"

#include <stdlib.h>
#include <strings.h>

/* ---- ListGroups ---- */

/* A group that lives here, as its owner has seen it. */
struct listed {
    struct listed *next;
    struct str id, protocol_type, state, type;
};

struct listing {
    struct group_tour tour; /* first: the request's handler state */
    struct image *image; /* older than the look at who lives: no group that forms is called empty */
    struct listed *live; /* in any order */
    int32_t count;
    bool overflow;
};

static bool passes(const struct str_array *filter, struct str value)
{
    for (int32_t i = 0; i < filter->n; i++) {
        if (filter->v[i].len == value.len &&
            strncasecmp(filter->v[i].ptr, value.ptr, (size_t)value.len) == 0)
            return true;
    }
    return filter->n <= 0;
}

static void add_listed(struct listing *l, struct str id, struct str protocol_type, struct str state,
                       struct str type)
{
    struct arena *a = &l->tour.request->arena;
    struct listed *n = arena_alloc(a, sizeof *n);

    if (n == NULL || !arena_str(a, id, &n->id) || !arena_str(a, protocol_type, &n->protocol_type)) {
        l->overflow = true;
        return;
    }
    n->state = state;
    n->type = type;
    n->next = l->live;
    l->live = n;
    l->count++;
}

static void visit_listed(struct group_tour *tour, struct str id, const struct group *g)
{
    add_listed(CONTAINER_OF(tour, struct listing, tour), id, group_protocol_type(g),
               group_state_name(g), group_type_name(g));
}

static int by_id(const void *a, const void *b)
{
    return str_cmp((*(struct listed *const *)a)->id, (*(struct listed *const *)b)->id);
}

static bool lives(struct listed *const *sorted, int32_t n, struct str id)
{
    struct listed key = {.id = id}, *p = &key;

    return n > 0 && bsearch(&p, sorted, (size_t)n, sizeof(void *), by_id) != NULL;
}

/* To those who live come those whom nobody belongs to: the image alone knows them. */
static bool add_empty(struct listing *l, const struct group_table *groups)
{
    const struct request *r = l->tour.request;
    int32_t live = l->count, n = 0;
    struct listed **sorted = arena_array(&l->tour.request->arena, (size_t)live + 1, sizeof *sorted);

    if (sorted == NULL)
        return false;
    for (struct listed *at = l->live; at != NULL; at = at->next)
        sorted[n++] = at;
    qsort(sorted, (size_t)n, sizeof *sorted, by_id);
    for (const struct group_image *g = group_table_next(groups, STR_NULL); g != NULL;
         g = group_table_next(groups, group_image_id(g))) {
        struct str id = group_image_id(g), type;

        if (groups->shards[group_shard_of(id)].node != r->home->config->node_id ||
            lives(sorted, n, id))
            continue;
        if (!group_stored_protocol_type(g, &l->tour.request->arena, &type))
            return false;
        add_listed(l, id, type, classic_state_name(CLASSIC_EMPTY),
                   group_kind_name(group_stored_kind(g)));
    }
    return !l->overflow;
}

static struct listing *listing_of(const struct request *r)
{
    return CONTAINER_OF((struct group_tour *)r->handler_state, struct listing, tour);
}

/* On the worker, or on the pool. */
static bool fill_groups(struct request *r, const struct image *newer)
{
    struct listing *l = listing_of(r);
    const struct list_groups_request *in = r->body;
    struct list_groups_response *out = r->response;
    bool sees_all = authorize_allows_in(r, newer, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    int32_t n = 0;

    if (!add_empty(l, image_groups(l->image)) ||
        !CODEC_ARRAY(&r->arena, out->groups, l->count, list_groups_response_listed_group))
        return false;
    for (const struct listed *g = l->live; g != NULL; g = g->next) {
        if (!passes(&in->states_filter, g->state) || !passes(&in->types_filter, g->type) ||
            !(sees_all || authorize_allows_in(r, newer, ACL_DESCRIBE, ACL_GROUP, g->id)))
            continue;
        out->groups.v[n].group_id = g->id;
        out->groups.v[n].protocol_type =
            str_is_null(g->protocol_type) ? STR_EMPTY : g->protocol_type;
        out->groups.v[n].group_state = g->state;
        out->groups.v[n].group_type = g->type;
        n++;
    }
    out->groups.n = n;
    return true;
}

static void list_found(struct request *r)
{
    const struct listing *l = listing_of(r);

    if (l->count + pmap_count(&image_groups(l->image)->groups) > WORKER_TURN_ITEMS)
        request_send_made(r, fill_groups);
    else if (fill_groups(r, l->image))
        request_send(r);
    else
        request_overflow(r);
}

void handle_list_groups(struct request *r)
{
    struct listing *l = arena_alloc(&r->arena, sizeof *l);

    if (l == NULL) {
        request_overflow(r);
        return;
    }
    request_response(r);
    l->image = request_keep_image(r);
    l->tour = (struct group_tour){.request = r, .visit = visit_listed, .next = list_found};
    coordinator_tour(&l->tour);
}

/* ---- one group after the other ---- */

/* Of the same request; the handler's run() and refuse() look at `at`. */
struct series {
    struct group_call call; /* first: the request's handler state */
    const struct str *ids;
    int32_t count, at;
};

static struct series *series_of(const struct request *r)
{
    return CONTAINER_OF((struct group_call *)r->handler_state, struct series, call);
}

static void ask_next(struct request *r)
{
    struct series *s = series_of(r);

    while (++s->at < s->count) {
        enum err e = authorize_item(r, s->ids[s->at]);

        if (e == ERR_NONE && group_id_is_sound(s->ids[s->at])) {
            s->call.group = s->ids[s->at];
            coordinator_ask(&s->call);
            return;
        }
        s->call.refuse(r, e != ERR_NONE ? e : ERR_INVALID_GROUP_ID);
    }
    group_send(&s->call);
}

int32_t group_asked_at(const struct request *r)
{
    return series_of(r)->at;
}

void group_ask_each(struct request *r, const struct str_array *ids,
                    void (*run)(struct group_call *call, struct live_group *g),
                    void (*refuse)(struct request *r, enum err e))
{
    struct series *s = arena_alloc(&r->arena, sizeof *s);

    if (s == NULL) {
        request_overflow(r);
        return;
    }
    *s = (struct series){
        .call = {.request = r, .run = run, .refuse = refuse, .next = ask_next},
        .ids = ids->v,
        .count = ids->n,
        .at = -1,
    };
    r->handler_state = &s->call;
    ask_next(r);
}

/* ---- DescribeGroups ---- */

static void refuse_description(struct request *r, enum err e)
{
    const struct series *s = series_of(r);
    struct describe_groups_response *out = r->response;

    codec_init(&describe_groups_response_described_group_desc, &out->groups.v[s->at]);
    out->groups.v[s->at].group_id = s->ids[s->at];
    out->groups.v[s->at].error_code = err_to_wire(e);
}

struct viewer {
    const struct request *request;
    const struct live_group *group;
};

static bool is_hidden(void *ctx, struct str topic)
{
    const struct viewer *v = ctx;

    return group_hides_topic(v->request, v->group, topic);
}

/* Whether a consumer is assigned a topic that the request's principal may not describe. */
static bool has_hidden_topic(const struct request *r, const struct live_group *live,
                             const struct group_classic *g)
{
    struct viewer v = {r, live};

    if (!authorize_is_enabled(r) || !str_eq_lit(classic_protocol_type(g), CONSUMER_PROTOCOL))
        return false;
    for (const struct classic_member *m = classic_member_next(g, NULL); m != NULL;
         m = classic_member_next(g, m))
        if (consumer_assignment_has_topic(m->assignment, is_hidden, &v))
            return true;
    return false;
}

/* With `without_topics`, the members' subscriptions and assignments are left empty. */
static bool describe_members(struct request *r, const struct group_classic *g, bool without_topics,
                             struct describe_groups_response_described_group *out)
{
    bool stable = classic_group_state(g) == CLASSIC_STABLE;
    int32_t n = 0;

    if (!CODEC_ARRAY(&r->arena, out->members, classic_member_count(g),
                     describe_groups_response_described_group_member))
        return false;
    for (const struct classic_member *m = classic_member_next(g, NULL); m != NULL;
         m = classic_member_next(g, m)) {
        struct describe_groups_response_described_group_member *to = &out->members.v[n++];

        to->member_metadata = (struct bytes){(const uint8_t *)"", 0};
        if (!arena_str(&r->arena, m->id, &to->member_id) ||
            !arena_str(&r->arena, m->instance_id, &to->group_instance_id) ||
            !arena_str(&r->arena, str_is_null(m->client_id) ? STR_EMPTY : m->client_id,
                       &to->client_id) ||
            !arena_str(&r->arena, m->client_host, &to->client_host) ||
            (stable && !without_topics &&
             !group_listing_add(&series_of(r)->call.listing, &r->arena, classic_protocol_of(g, m),
                                &to->member_metadata)) ||
            !group_copy_bytes(&r->arena, without_topics ? BYTES_NULL : m->assignment,
                              &to->member_assignment))
            return false;
    }
    return true;
}

static void run_describe(struct group_call *call, struct live_group *live)
{
    struct request *r = call->request;
    const struct describe_groups_request *in = r->body;
    const struct series *s = series_of(r);
    const struct group_classic *g = group_of(live)->classic;
    bool found = g != NULL && group_exists(live); /* the other kinds have their own APIs */
    struct describe_groups_response *all = r->response;
    struct describe_groups_response_described_group *out = &all->groups.v[s->at];
    struct str type;

    if (found && !group_allow_description(call, live)) {
        refuse_description(r, ERR_COORDINATOR_LOAD_IN_PROGRESS);
        group_reply(call, false);
        return;
    }
    refuse_description(r, found || r->version < 6 ? ERR_NONE : ERR_GROUP_ID_NOT_FOUND);
    if (in->include_authorized_operations && out->error_code == 0)
        out->authorized_operations =
            authorize_operations(r, group_image_now(live), ACL_GROUP, call->group);
    if (!found) {
        out->group_state = STR_LIT("Dead");
        if (out->error_code != 0)
            out->error_message = group_why_not_found(call, live, GROUP_CLASSIC);
        group_reply(call, false);
        return;
    }
    type = classic_protocol_type(g);
    out->group_state = classic_state_name(classic_group_state(g));
    if (!arena_str(&r->arena, str_is_null(type) ? STR_EMPTY : type, &out->protocol_type) ||
        (classic_group_state(g) == CLASSIC_STABLE &&
         !arena_str(&r->arena, classic_protocol_name(g), &out->protocol_data)) ||
        !describe_members(r, g, has_hidden_topic(r, live, g), out))
        group_overflow(call);
    else
        group_reply(call, false);
}

void handle_describe_groups(struct request *r)
{
    const struct describe_groups_request *in = r->body;
    struct describe_groups_response *out = request_response(r);

    REQUEST_ARRAY(r, out->groups, in->groups.n, describe_groups_response_described_group);
    group_ask_each(r, &in->groups, run_describe, refuse_description);
}

/* ---- DeleteGroups ---- */

static void refuse_delete(struct request *r, enum err e)
{
    const struct series *s = series_of(r);
    struct delete_groups_response *out = r->response;

    out->results.v[s->at].group_id = s->ids[s->at];
    out->results.v[s->at].error_code = err_to_wire(e);
}

static void on_deleted(struct group_call *call, enum err e)
{
    refuse_delete(call->request, e);
}

/* The coordinator records the event, because the commands of groups give none. */
static void on_share_group_deleted(struct group_call *call, enum err e)
{
    const struct request *r = call->request;

    if (e == ERR_NONE)
        recorder_observe(r->home->recorder,
                         (struct event){.kind = EVENT_SHARE_GROUP_DELETED,
                                        .scope = EVENT_SCOPE_GROUP,
                                        .node = r->home->config->node_id,
                                        .name = call->group,
                                        .principal = r->principal->name},
                         "share group %.*s was deleted", STR_ARG(call->group));
    on_deleted(call, e);
}

static void run_delete(struct group_call *call, struct live_group *g)
{
    if (!group_exists(g))
        refuse_delete(call->request, ERR_GROUP_ID_NOT_FOUND);
    else if (group_member_count(group_of(g)) > 0)
        refuse_delete(call->request, ERR_NON_EMPTY_GROUP);
    else if ((call->group_text = admin_text(call->request, call->group)) != NULL) {
        group_remember_offsets(call);
        group_forget(call, g,
                     group_of(g)->kind == GROUP_SHARE ? on_share_group_deleted : on_deleted);
        return;
    } else {
        call->overflow = true;
    }
    group_reply(call, false);
}

void handle_delete_groups(struct request *r)
{
    const struct delete_groups_request *in = r->body;
    struct delete_groups_response *out = request_response(r);

    REQUEST_ARRAY(r, out->results, in->groups_names.n,
                  delete_groups_response_deletable_group_result);
    group_ask_each(r, &in->groups_names, run_delete, refuse_delete);
}
