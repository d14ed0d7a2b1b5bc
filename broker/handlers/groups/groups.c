/* broker/handlers/groups/groups.c -- members of classic groups: JoinGroup, SyncGroup, Heartbeat,
 * LeaveGroup. Each translates, asks the group's core on the worker that owns it, and translates
 * back; when an answer may leave is the coordinator's business (broker/groups/coordinator.h). */
#include "broker/context/node_context.h"
#include "broker/groups/coordinator.h"
#include "broker/handlers/groups/group.h"
#include "broker/handlers/handlers.h"
#include "broker/network/conn.h"
#include "broker/network/worker.h"
#include "protocol/base/utf8.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/groups/consumer_protocol.h"

#include <stdio.h>
#include <stdlib.h>

#define PROTOCOLS_MAX  1000       /* of one member: the choice among them takes time */
#define SYNC_BYTES_MAX (64 << 20) /* from WIDE_GROUPS_LEVEL on; before, one command */

/* Such a request could never be stored, and might wait for others as long as its client likes. */
static void log_too_large(struct request *r, struct str group, const char *remedy)
{
    if (worker_first_offence(r->worker, request_peer_host(r), remedy))
        log_warn(
            r->home->logger, "group",
            "%.*s: a %s request of %zu bytes from %s is refused with GROUP_MAX_SIZE_REACHED. %s",
            STR_ARG(group), r->api->name, r->frame_bytes, request_peer_host(r), remedy);
}

static enum err check_join_size(struct request *r, struct str group)
{
    if (r->frame_bytes <= COMMAND_BYTES_MAX)
        return ERR_NONE;
    log_too_large(r, group,
                  "A member's subscription is limited to 3 MiB. Subscribe to fewer topics.");
    return ERR_GROUP_MAX_SIZE_REACHED;
}

static enum err check_sync_size(struct request *r, struct str group)
{
    if (r->frame_bytes <= COMMAND_BYTES_MAX)
        return ERR_NONE;
    if (r->frame_bytes > SYNC_BYTES_MAX)
        log_too_large(r, group, "A group's assignments are limited to 64 MiB. Split the group.");
    else if (image_feature(request_image(r), "fluxmq.version") < WIDE_GROUPS_LEVEL)
        log_too_large(r, group, "To allow more than 4 MiB, raise the feature fluxmq.version to 7.");
    else
        return ERR_NONE;
    return ERR_GROUP_MAX_SIZE_REACHED;
}

static bool fill_answer(struct group_call *call, struct live_group *g,
                        const struct classic_answer *a);

/* The call in the request's arena; NULL, and the request has ended. */
static struct group_call *call_new(struct request *r, struct str group,
                                   void (*run)(struct group_call *call, struct live_group *g),
                                   void (*refuse)(struct request *r, enum err e))
{
    struct group_call *call = arena_alloc(&r->arena, sizeof *call);

    if (call == NULL) {
        request_overflow(r);
        return NULL;
    }
    call->request = r;
    call->group = group;
    call->run = run;
    call->refuse = refuse;
    call->fill_answer = fill_answer;
    return call;
}

static void ask(struct request *r, struct str group,
                void (*run)(struct group_call *call, struct live_group *g),
                void (*refuse)(struct request *r, enum err e))
{
    struct group_call *call;

    request_response(r);
    if (!group_id_is_valid(group)) {
        refuse(r, ERR_INVALID_GROUP_ID);
        request_send(r);
        return;
    }
    call = call_new(r, group, run, refuse);
    if (call != NULL)
        coordinator_ask(call);
}

/* ---- JoinGroup ---- */

static void refuse_join(struct request *r, enum err e)
{
    const struct join_group_request *in = r->body;
    struct join_group_response *out = r->response;

    codec_init(&join_group_response_desc, out);
    out->error_code = err_to_wire(e);
    out->member_id = in->member_id;
    out->protocol_name = r->version >= 7 ? STR_NULL : STR_EMPTY;
}

struct join_call {
    struct group_call call; /* first: the request's handler state */
    struct str client_host, new_id;
    struct classic_protocol *protocols;
    uint64_t connected_ns; /* UINT64_MAX: the connection has ended */
};

/* With the id that it is to join with, if that is what it lacks. */
static void refuse_join_or_give_id(struct group_call *call, enum err e)
{
    call->refuse(call->request, e);
    if (e == ERR_MEMBER_ID_REQUIRED)
        ((struct join_group_response *)call->request->response)->member_id =
            CONTAINER_OF(call, struct join_call, call)->new_id;
}

/* What a group of the consumer protocol has to say to a member of the classic one. The caller
 * replies. */
static void answer_migrant(struct group_call *call, struct live_group *g, enum err e,
                           const struct consumer_answer *a,
                           bool (*fill)(struct request *r, const struct live_group *g,
                                        const struct consumer_member *m))
{
    struct request *r = call->request;
    struct classic_output *out = group_output(g);

    if (e != ERR_NONE)
        refuse_join_or_give_id(call, e);
    else
        call->overflow = !fill(r, g, a->member);
    out->store = a->store;
    out->refusal = e == ERR_GROUP_MAX_SIZE_REACHED ? a->why.text : NULL;
    group_carry_out(g);
}

/* Nobody leads: the node assigns. */
static bool fill_joined_migrant(struct request *r, const struct live_group *g,
                                const struct consumer_member *m)
{
    struct join_group_response *out = r->response;

    (void)g;
    out->generation_id = m->epoch;
    out->protocol_type = STR_LIT(CONSUMER_PROTOCOL);
    return arena_str(&r->arena, m->protocols[0].name, &out->protocol_name) &&
           arena_str(&r->arena, m->id, &out->member_id);
}

static bool fill_synced_migrant(struct request *r, const struct live_group *g,
                                const struct consumer_member *m)
{
    struct sync_group_response *out = r->response;
    struct partition_set visible = group_visible_partitions(r, g, &m->assigned);
    size_t size;
    uint8_t *assignment = consumer_assignment_write(
        &visible, group_image_now(g), protocol_metadata_version(&m->protocols[0]), &size);
    bool ok =
        group_copy_bytes(&r->arena, (struct bytes){assignment, (int32_t)size}, &out->assignment);

    free(assignment);
    partition_set_clear(&visible);
    out->protocol_type = STR_LIT(CONSUMER_PROTOCOL);
    return ok && arena_str(&r->arena, m->protocols[0].name, &out->protocol_name);
}

static void join_migrant(struct group_call *call, struct live_group *g,
                         const struct classic_join *join)
{
    struct join_group_response *out = call->request->response;
    const struct image *image = group_image_now(g);
    struct consumer_answer a = {.member = NULL};
    enum err e = ERR_INCONSISTENT_GROUP_PROTOCOL;

    if (group_admits_classic(group_of(g), join->member_id))
        e = consumer_on_join(group_of(g)->consumer, join, image, group_now_ns(g), &a);
    answer_migrant(call, g, e, &a, fill_joined_migrant);
    if (e != ERR_NONE && e != ERR_MEMBER_ID_REQUIRED)
        out->member_id = STR_EMPTY;

    const struct group_classic *classic = group_of(g)->classic;

    /* This join has made the group classic without a rebalance. In the Java client only the leader
     * watches for new partitions, so the member must learn that it leads (KIP-814). */
    if (e == ERR_NONE && classic != NULL && classic_group_state(classic) == CLASSIC_STABLE &&
        join->may_skip_assignment) {
        const struct classic_member *m = classic_member_next(classic, NULL);
        struct classic_answer leads = {.member = m, .leader = m->id, .skip_assignment = true};

        call->overflow = !fill_answer(call, g, &leads);
    }
    group_reply(call, e == ERR_NONE);
}

static void run_join(struct group_call *call, struct live_group *g)
{
    struct join_call *j = CONTAINER_OF(call, struct join_call, call);
    const struct request *r = call->request;
    const struct join_group_request *in = r->body;
    struct classic_join join = {
        .member_id = in->member_id,
        .instance_id = in->group_instance_id,
        .client_id = r->client_id,
        .client_host = j->client_host,
        .protocol_type = in->protocol_type,
        .session_timeout_ms = in->session_timeout_ms,
        .rebalance_timeout_ms = r->version >= 1 ? in->rebalance_timeout_ms : in->session_timeout_ms,
        .protocols = j->protocols,
        .protocol_count = in->protocols.n,
        .new_id = j->new_id,
        .asks_for_id = r->version >= 4,
        .may_skip_assignment = r->version >= 9,
        .token = call,
    };

    group_note_client(g, j->connected_ns);
    group_follow_settings(g);
    group_for_classic(group_of(g));
    if (group_of(g)->kind != GROUP_CLASSIC) {
        join_migrant(call, g, &join);
        return;
    }
    classic_on_join(group_of(g)->classic, &join, group_now_ns(g), group_output(g));
    group_carry_out(g);
}

/* As Kafka's: the instance's or the client's name, and a random UUID. The name is truncated so that
 * the id always fits into a response without being shortened. */
static struct str draw_member_id(struct request *r, struct str instance_id)
{
    struct str name = str_is_null(instance_id) ? r->client_id : instance_id;
    struct str uuid = group_draw_uuid(r);

    name = utf8_prefix(name, CLIENT_TEXT_WHOLE_MAX - 1 - uuid.len);
    return arena_printf(&r->arena, "%.*s-%.*s", STR_ARG(name), STR_ARG(uuid));
}

void handle_join_group(struct request *r)
{
    const struct join_group_request *in = r->body;
    const struct config *c = r->home->config;
    struct join_call *j = arena_alloc(&r->arena, sizeof *j);
    enum err e = ERR_NONE;

    if (j == NULL || (j->protocols = arena_array(&r->arena, (size_t)in->protocols.n,
                                                 sizeof *j->protocols)) == NULL) {
        request_overflow(r);
        return;
    }
    for (int32_t i = 0; i < in->protocols.n; i++)
        j->protocols[i] =
            (struct classic_protocol){in->protocols.v[i].name, in->protocols.v[i].metadata, NULL};
    /* Kafka prints an InetAddress, whose name is empty. */
    j->client_host = arena_printf(&r->arena, "/%s", request_peer_host(r));
    j->connected_ns = r->conn != NULL ? conn_opened_ns(r->conn) : UINT64_MAX;
    j->new_id = draw_member_id(r, in->group_instance_id);
    j->call = (struct group_call){.request = r,
                                  .group = in->group_id,
                                  .run = run_join,
                                  .refuse = refuse_join,
                                  .fill_answer = fill_answer};
    request_response(r);
    if (!group_id_is_valid(in->group_id))
        e = ERR_INVALID_GROUP_ID;
    else if (in->session_timeout_ms <
                 config_number(c, request_image(r), "group.min.session.timeout.ms") ||
             in->session_timeout_ms >
                 config_number(c, request_image(r), "group.max.session.timeout.ms"))
        e = ERR_INVALID_SESSION_TIMEOUT;
    else if (in->protocols.n > PROTOCOLS_MAX)
        e = ERR_INCONSISTENT_GROUP_PROTOCOL;
    else
        e = check_join_size(r, in->group_id);
    if (e != ERR_NONE) {
        refuse_join(r, e);
        request_send(r);
        return;
    }
    coordinator_ask(&j->call);
}

/* Everything of the core's is copied: the answer may leave after it has changed. */
static bool fill_joined(struct group_call *call, struct live_group *live,
                        const struct classic_answer *a)
{
    const struct group_classic *g = group_of(live)->classic;
    struct request *r = call->request;
    struct join_group_response *out = r->response;
    struct arena *m = &r->arena;
    bool leads = str_eq(a->leader, a->member->id);
    int32_t n = 0;

    out->generation_id = classic_generation(g);
    out->skip_assignment = a->skip_assignment;
    if (!arena_str(m, classic_protocol_type(g), &out->protocol_type) ||
        !arena_str(m, classic_protocol_name(g), &out->protocol_name) ||
        !arena_str(m, a->leader, &out->leader) || !arena_str(m, a->member->id, &out->member_id))
        return false;
    if (!leads)
        return true;
    group_allow_listing(call, live);
    if (!CODEC_ARRAY(m, out->members, classic_member_count(g),
                     join_group_response_join_group_response_member))
        return false;
    for (const struct classic_member *p = classic_member_next(g, NULL); p != NULL;
         p = classic_member_next(g, p)) {
        struct join_group_response_join_group_response_member *to = &out->members.v[n++];

        if (!arena_str(m, p->id, &to->member_id) ||
            !arena_str(m, p->instance_id, &to->group_instance_id) ||
            !group_listing_add(&call->listing, m, classic_protocol_of(g, p), &to->metadata))
            return false;
    }
    return true;
}

/* ---- SyncGroup ---- */

static void refuse_sync(struct request *r, enum err e)
{
    struct sync_group_response *out = r->response;

    codec_init(&sync_group_response_desc, out);
    out->error_code = err_to_wire(e);
}

static void run_sync(struct group_call *call, struct live_group *g)
{
    struct consumer_answer a;
    enum err e;
    struct request *r = call->request;
    const struct sync_group_request *in = r->body;
    struct classic_assignment *assignments =
        arena_array(&r->arena, (size_t)in->assignments.n, sizeof *assignments);
    struct classic_sync sync = {
        .member_id = in->member_id,
        .instance_id = in->group_instance_id,
        .generation = in->generation_id,
        .protocol_type = in->protocol_type,
        .protocol = in->protocol_name,
        .assignments = assignments,
        .assignment_count = in->assignments.n,
        .token = call,
    };

    if (assignments == NULL) {
        group_overflow(call);
        return;
    }
    for (int32_t i = 0; i < in->assignments.n; i++)
        assignments[i] = (struct classic_assignment){in->assignments.v[i].member_id,
                                                     in->assignments.v[i].assignment};
    switch (group_of(g)->kind) {
    case GROUP_CLASSIC:
        classic_on_sync(group_of(g)->classic, &sync, group_now_ns(g), group_output(g));
        group_carry_out(g);
        break;
    case GROUP_CONSUMER:
        e = consumer_on_sync(group_of(g)->consumer, &sync, group_now_ns(g), &a);
        answer_migrant(call, g, e, &a, fill_synced_migrant);
        group_reply(call, e == ERR_NONE);
        break;
    case GROUP_SHARE:
    case GROUP_STREAMS:
        group_refuse(call, ERR_UNKNOWN_MEMBER_ID);
        break;
    }
}

void handle_sync_group(struct request *r)
{
    const struct sync_group_request *in = r->body;

    /* KIP-559 */
    bool is_vague =
        r->version >= 5 && (str_is_null(in->protocol_type) || str_is_null(in->protocol_name));
    enum err e = is_vague ? ERR_INCONSISTENT_GROUP_PROTOCOL : check_sync_size(r, in->group_id);

    if (e != ERR_NONE) {
        request_response(r);
        refuse_sync(r, e);
        request_send(r);
        return;
    }
    ask(r, in->group_id, run_sync, refuse_sync);
}

static bool fill_assigned(struct request *r, const struct group_classic *g,
                          const struct classic_answer *a)
{
    struct sync_group_response *out = r->response;

    return arena_str(&r->arena, classic_protocol_type(g), &out->protocol_type) &&
           arena_str(&r->arena, classic_protocol_name(g), &out->protocol_name) &&
           group_copy_bytes(&r->arena, a->member->assignment, &out->assignment);
}

static bool fill_answer(struct group_call *call, struct live_group *g,
                        const struct classic_answer *a)
{
    struct request *r = call->request;

    if (a->is_sync && a->err == ERR_NONE)
        return fill_assigned(r, group_of(g)->classic, a);
    if (a->err == ERR_NONE)
        return fill_joined(call, g, a);
    refuse_join_or_give_id(call, a->err);
    return true;
}

/* ---- Heartbeat ---- */

static void refuse_heartbeat(struct request *r, enum err e)
{
    struct heartbeat_response *out = r->response;

    out->error_code = err_to_wire(e);
}

static void run_heartbeat(struct group_call *call, struct live_group *g)
{
    const struct heartbeat_request *in = call->request->body;
    const struct group *core = group_of(g);
    enum err e = ERR_UNKNOWN_MEMBER_ID;

    group_follow_settings(g);
    switch (core->kind) {
    case GROUP_CLASSIC:
        e = classic_on_heartbeat(core->classic, in->member_id, in->group_instance_id,
                                 in->generation_id, group_now_ns(g));
        break;
    case GROUP_CONSUMER:
        e = consumer_on_classic_heartbeat(core->consumer, in->member_id, in->group_instance_id,
                                          in->generation_id, group_now_ns(g));
        break;
    case GROUP_SHARE:
    case GROUP_STREAMS:
        break;
    }
    refuse_heartbeat(call->request, e);
    group_reply(call, false);
}

void handle_heartbeat(struct request *r)
{
    const struct heartbeat_request *in = r->body;

    ask(r, in->group_id, run_heartbeat, refuse_heartbeat);
}

/* ---- LeaveGroup ---- */

static void refuse_leave(struct request *r, enum err e)
{
    struct leave_group_response *out = r->response;

    codec_init(&leave_group_response_desc, out);
    out->error_code = err_to_wire(e);
}

static int16_t leave(const struct group *g, struct str member_id, struct str instance_id,
                     struct classic_output *out)
{
    enum err e;

    if (g->consumer == NULL)
        return err_to_wire(classic_on_leave(g->classic, member_id, instance_id, out));
    e = consumer_on_classic_leave(g->consumer, member_id, instance_id);
    out->store = out->store || e == ERR_NONE;
    return err_to_wire(e);
}

static void run_leave(struct group_call *call, struct live_group *g)
{
    struct request *r = call->request;
    const struct leave_group_request *in = r->body;
    struct leave_group_response *out = r->response;
    struct classic_output *o = group_output(g);

    switch (group_of(g)->kind) {
    case GROUP_CLASSIC:
    case GROUP_CONSUMER:
        break;
    case GROUP_SHARE:
    case GROUP_STREAMS:
        group_refuse(call, ERR_UNKNOWN_MEMBER_ID);
        return;
    }
    if (r->version < 3) {
        out->error_code = leave(group_of(g), in->member_id, STR_NULL, o);
    } else if (!CODEC_ARRAY(&r->arena, out->members, in->members.n,
                            leave_group_response_member_response)) {
        group_overflow(call);
        return;
    }
    for (int32_t i = 0; r->version >= 3 && i < in->members.n; i++) {
        const struct leave_group_request_member_identity *m = &in->members.v[i];

        out->members.v[i].member_id = m->member_id;
        out->members.v[i].group_instance_id = m->group_instance_id;
        out->members.v[i].error_code = leave(group_of(g), m->member_id, m->group_instance_id, o);
    }
    if (group_of(g)->classic != NULL)
        classic_on_left(group_of(g)->classic, group_now_ns(g), o);
    group_carry_out(g);
    group_reply(call, false);
}

void handle_leave_group(struct request *r)
{
    const struct leave_group_request *in = r->body;

    ask(r, in->group_id, run_leave, refuse_leave);
}
