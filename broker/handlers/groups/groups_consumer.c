/* broker/handlers/groups/groups_consumer.c -- members of groups of the consumer protocol (KIP-848):
 * ConsumerGroupHeartbeat, ConsumerGroupDescribe. */
#include <stdlib.h>

#include "broker/config/config_keys.h"
#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/groups/group.h"
#include "broker/handlers/handlers.h"
#include "broker/network/authorize.h"
#include "broker/network/request_audit.h"
#include "broker/network/worker.h"
#include "broker/groups/topic_search.h"

/* ---- ConsumerGroupHeartbeat ---- */

struct beat {
    struct group_call call; /* first: the request's handler state */
    struct str client_host, member_id;
    struct partition_set owned; /* its list is the arena's */
    struct topic_search search; /* of the regular expression by which it subscribes */
};

static void refuse_heartbeat(struct request *r, enum err e)
{
    struct consumer_group_heartbeat_response *out = r->response;

    codec_init(&consumer_group_heartbeat_response_desc, out);
    out->error_code = err_to_wire(e);
}

static void refuse_because(struct request *r, enum err e, const char *why)
{
    struct consumer_group_heartbeat_response *out = r->response;

    refuse_heartbeat(r, e);
    if (why[0] != '\0')
        out->error_message = request_text(r, "%s", why);
}

static bool fill_assignment(struct request *r, const struct partition_set *s,
                            struct consumer_group_heartbeat_response_assignment *out)
{
    int32_t topics = 0;

    for (int32_t i = 0; i < s->n; i = partition_set_topic_end(s, i))
        topics++;
    if (!CODEC_ARRAY(&r->arena, out->topic_partitions, topics,
                     consumer_group_heartbeat_response_topic_partitions))
        return false;
    for (int32_t i = 0, t = 0, end; i < s->n; i = end, t++) {
        struct consumer_group_heartbeat_response_topic_partitions *to = &out->topic_partitions.v[t];

        end = partition_set_topic_end(s, i);
        to->topic_id = s->v[i].topic;
        if (!CODEC_ARRAY_PLAIN(&r->arena, to->partitions, end - i))
            return false;
        for (int32_t p = i; p < end; p++)
            to->partitions.v[p - i] = s->v[p].partition;
    }
    return true;
}

/* A member is not told of a topic that its principal may not describe. Such a topic can be in its
 * assignment after a revocation, or if a regular expression was matched for another principal. */
static bool tell_assignment(struct request *r, struct live_group *g, const struct partition_set *s)
{
    struct consumer_group_heartbeat_response *out = r->response;

    out->assignment = arena_alloc(&r->arena, sizeof *out->assignment);
    if (out->assignment == NULL)
        return false;
    if (!group_hides_any(r, g, s))
        return fill_assignment(r, s, out->assignment);

    struct partition_set visible = group_visible_partitions(r, g, s);
    bool ok = fill_assignment(r, &visible, out->assignment);

    partition_set_clear(&visible);
    group_note_withheld(g);
    return ok;
}

static void run_heartbeat(struct group_call *call, struct live_group *g)
{
    struct beat *b = CONTAINER_OF(call, struct beat, call);
    struct request *r = call->request;
    const struct consumer_group_heartbeat_request *in = r->body;
    struct consumer_group_heartbeat_response *out = r->response;
    struct classic_output *o = group_output(g);
    struct consumer_heartbeat h = {
        .group_id = in->group_id,
        .member_id = b->member_id,
        .instance_id = in->instance_id,
        .epoch = in->member_epoch,
        .client_id = r->client_id,
        .client_host = b->client_host,
        .rack = in->rack_id,
        .assignor = in->server_assignor,
        .pattern = !str_is_null(in->subscribed_topic_regex) ? &b->search.pattern : NULL,
        .session_timeout_ms = group_setting(g, "consumer.session.timeout.ms"),
        .rebalance_timeout_ms = in->rebalance_timeout_ms,
        .topics = in->subscribed_topic_names.v,
        .topic_count = in->subscribed_topic_names.n,
        .owned = in->topic_partitions.n >= 0 ? &b->owned : NULL,
    };
    struct consumer_answer a;
    enum err e;

    group_follow_settings(g);

    const struct image *image = group_image_now(g);

    e = group_on_consumer_heartbeat(group_of(g), &h, image, group_now_ns(g), o, &a);
    o->store = o->store || a.store;
    if (e != ERR_NONE) {
        o->refusal = e == ERR_GROUP_MAX_SIZE_REACHED ? a.why.text : NULL;
        refuse_because(r, e, a.why.text);
        if (e == ERR_GROUP_ID_NOT_FOUND && a.why.text[0] == '\0')
            out->error_message =
                group_exists(g) || h.epoch < 0
                    ? group_why_not_found(call, g, GROUP_CONSUMER)
                    : request_text(r, "Consumer group %.*s not found.", STR_ARG(call->group));
        group_carry_out(g);
        group_reply(call, false);
        return;
    }
    out->member_epoch = a.member != NULL ? a.member->epoch : in->member_epoch;
    out->heartbeat_interval_ms = group_setting(g, "consumer.heartbeat.interval.ms");
    out->member_id = b->member_id;
    if (a.member != NULL) {
        a.assignment = a.assignment || group_has_withheld(g);
        call->overflow = a.assignment && !tell_assignment(r, g, &a.member->assigned);
        if (authorize_is_enabled(r))
            group_refresh_pattern(g, a.member->regex, r->principal);
    }
    group_carry_out(g);
    group_reply(call, a.assignment);
}

static const char *problem_of(const struct request *r)
{
    const struct consumer_group_heartbeat_request *in = r->body;

    if (in->group_id.len <= 0)
        return "GroupId can't be empty.";
    if (in->instance_id.len == 0)
        return "InstanceId can't be empty.";
    if (in->rack_id.len == 0)
        return "RackId can't be empty.";
    if (in->member_epoch < CONSUMER_EPOCH_AWAY)
        return "MemberEpoch is invalid.";
    if (in->member_id.len <= 0 && (r->version > 0 || in->member_epoch != CONSUMER_EPOCH_JOIN))
        return "MemberId can't be empty.";
    if (in->member_epoch == CONSUMER_EPOCH_AWAY && str_is_null(in->instance_id))
        return "InstanceId can't be null.";
    if (in->member_epoch != CONSUMER_EPOCH_JOIN)
        return NULL;
    if (in->rebalance_timeout_ms == -1)
        return "RebalanceTimeoutMs must be provided in first request.";
    if (in->topic_partitions.n != 0)
        return "TopicPartitions must be empty when (re-)joining.";
    if (in->subscribed_topic_names.n < 0 && str_is_null(in->subscribed_topic_regex))
        return "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when "
               "(re-)joining.";
    return NULL;
}

static struct str setting(const struct request *r, const char *key)
{
    return config_value(r->home->config, NULL, key);
}

static bool is_off(const struct request *r)
{
    return !config_list_has(setting(r, "group.coordinator.rebalance.protocols"), "consumer");
}

static bool has_assignor(struct str list, struct str name)
{
    struct str item;
    enum assignor wanted, a;

    if (!assignor_find(name, &wanted))
        return false;
    while (config_list_next(&list, &item)) {
        if (assignor_find(item, &a) && a == wanted)
            return true;
    }
    return false;
}

static void refuse_assignor(struct request *r, struct str supported)
{
    const struct consumer_group_heartbeat_request *in = r->body;
    struct errmsg why;

    errmsg_set(&why, "ServerAssignor %.*s is not supported. Supported assignors: %.*s.",
               STR_ARG(in->server_assignor), STR_ARG(supported));
    refuse_because(r, ERR_UNSUPPORTED_ASSIGNOR, why.text);
}

static bool list_owned(struct request *r, struct partition_set *s)
{
    const struct consumer_group_heartbeat_request *in = r->body;
    size_t count = 0;

    for (int32_t t = 0; t < in->topic_partitions.n; t++)
        count += (size_t)in->topic_partitions.v[t].partitions.n;
    s->v = arena_array(&r->arena, count, sizeof *s->v);
    s->capacity = (int32_t)count;
    for (int32_t t = 0; s->v != NULL && t < in->topic_partitions.n; t++) {
        for (int32_t p = 0; p < in->topic_partitions.v[t].partitions.n; p++)
            s->v[s->n++] = (struct topic_partition){in->topic_partitions.v[t].topic_id,
                                                    in->topic_partitions.v[t].partitions.v[p]};
    }
    if (s->v != NULL)
        partition_set_end(s);
    return s->v != NULL;
}

static void free_topics(void *p)
{
    free(p);
}

static void on_searched(struct topic_search *s)
{
    struct beat *b = CONTAINER_OF(s, struct beat, search);
    struct request *r = b->call.request;

    if (s->err == ERR_NONE) {
        arena_hold(&r->arena, (void *)(uintptr_t)s->pattern.topics, free_topics);
        coordinator_ask(&b->call);
    } else {
        refuse_because(r, s->err, s->why.text);
        request_send(r);
    }
}

static enum err authorize_subscription(struct request *r)
{
    const struct consumer_group_heartbeat_request *in = r->body;
    enum err e = ERR_NONE;

    for (int32_t t = 0; t < in->subscribed_topic_names.n && e == ERR_NONE; t++)
        e = authorize(r, ACL_DESCRIBE, ACL_TOPIC, in->subscribed_topic_names.v[t]);
    return e;
}

void handle_consumer_group_heartbeat(struct request *r)
{
    const struct consumer_group_heartbeat_request *in = r->body;
    struct beat *b = arena_alloc(&r->arena, sizeof *b);
    const char *problem = problem_of(r);
    struct str assignors = setting(r, "group.consumer.assignors");

    request_response(r);
    if (b == NULL || !list_owned(r, &b->owned)) {
        request_overflow(r);
        return;
    }
    b->client_host = arena_printf(&r->arena, "/%s", request_peer_host(r));
    b->member_id = in->member_id.len > 0 ? in->member_id : group_draw_uuid(r);
    b->call = (struct group_call){
        .request = r, .group = in->group_id, .run = run_heartbeat, .refuse = refuse_heartbeat};
    if (is_off(r))
        refuse_because(r, ERR_UNSUPPORTED_VERSION, "");
    else if (authorize_subscription(r) != ERR_NONE)
        refuse_because(r, ERR_TOPIC_AUTHORIZATION_FAILED, "Topic authorization failed.");
    else if (problem != NULL || !group_id_is_sound(in->group_id))
        refuse_because(r, ERR_INVALID_REQUEST, problem != NULL ? problem : "GroupId is invalid.");
    else if (!str_is_null(in->server_assignor) && !has_assignor(assignors, in->server_assignor))
        refuse_assignor(r, assignors);
    else if (in->subscribed_topic_regex.len > 0) {
        b->search.pattern.text = in->subscribed_topic_regex;
        b->search.viewer = r->principal;
        b->search.done = on_searched;
        r->handler_state = b;
        topic_search_start(r->worker->searcher, &b->search);
        return;
    } else {
        coordinator_ask(&b->call);
        return;
    }
    request_send(r);
}

/* ---- ConsumerGroupDescribe ---- */

static void refuse_description(struct request *r, enum err e)
{
    const struct consumer_group_describe_request *in = r->body;
    struct consumer_group_describe_response *all = r->response;
    int32_t at = group_asked_at(r);

    codec_init(&consumer_group_describe_response_described_group_desc, &all->groups.v[at]);
    all->groups.v[at].group_id = in->group_ids.v[at];
    all->groups.v[at].error_code = err_to_wire(e);
}

/* Names are the image's: copied, for the answer may leave after it has gone. */
static bool describe_partitions(struct request *r, const struct image *image,
                                const struct partition_set *s,
                                struct consumer_group_describe_response_assignment *out)
{
    int32_t topics = 0, t = 0;

    for (int32_t i = 0; i < s->n; i = partition_set_topic_end(s, i))
        topics++;
    if (!CODEC_ARRAY(&r->arena, out->topic_partitions, topics,
                     consumer_group_describe_response_topic_partitions))
        return false;
    for (int32_t i = 0, end; i < s->n; i = end) {
        struct consumer_group_describe_response_topic_partitions *to = &out->topic_partitions.v[t];
        const struct topic_image *topic = image_topic_by_id(image, &s->v[i].topic);

        end = partition_set_topic_end(s, i);
        if (topic == NULL) /* deleted, and its members have yet to hear of it */
            continue;
        t++;
        to->topic_id = topic->id;
        if (!arena_str(&r->arena, topic->name, &to->topic_name) ||
            !CODEC_ARRAY_PLAIN(&r->arena, to->partitions, end - i))
            return false;
        for (int32_t p = i; p < end; p++)
            to->partitions.v[p - i] = s->v[p].partition;
    }
    out->topic_partitions.n = t;
    return true;
}

static bool describe_owned(struct request *r, const struct image *image,
                           const struct consumer_member *m,
                           struct consumer_group_describe_response_assignment *out)
{
    struct partition_set owned = consumer_member_owned(m);
    bool ok = describe_partitions(r, image, &owned, out);

    partition_set_clear(&owned);
    return ok;
}

static bool describe_member(struct request *r, const struct image *image,
                            const struct consumer_member *m, struct copied_names *names,
                            struct consumer_group_describe_response_member *out)
{
    struct arena *a = &r->arena;

    out->member_epoch = m->epoch;
    out->member_type = m->classic_session_ms > 0 ? 0 : 1;
    if (!group_copy_names(a, m->topics, m->topic_count, names))
        return false;
    out->subscribed_topic_names = names->copy;
    return arena_str(a, m->id, &out->member_id) &&
           arena_str(a, m->instance_id, &out->instance_id) &&
           arena_str(a, m->rack, &out->rack_id) &&
           arena_str(a, str_is_null(m->client_id) ? STR_EMPTY : m->client_id, &out->client_id) &&
           arena_str(a, m->client_host, &out->client_host) &&
           arena_str(a, str_is_null(m->regex) ? STR_EMPTY : m->regex,
                     &out->subscribed_topic_regex) &&
           describe_owned(r, image, m, &out->assignment) &&
           describe_partitions(r, image, &m->target, &out->target_assignment);
}

/* The subscribed names count too. Otherwise the result would tell whether such a topic exists. */
static bool has_hidden_topic(const struct request *r, const struct live_group *live,
                             const struct group_consumer *g)
{
    const struct str *checked = NULL; /* members with the same names share the array */

    for (const struct consumer_member *m = consumer_member_next(g, NULL);
         m != NULL && authorize_is_enabled(r); m = consumer_member_next(g, m)) {
        for (int32_t t = 0; m->topics != checked && t < m->topic_count; t++)
            if (group_hides_topic(r, live, m->topics[t]))
                return true;
        checked = m->topics;
        if (group_hides_any(r, live, &m->assigned) || group_hides_any(r, live, &m->revoking) ||
            group_hides_any(r, live, &m->target))
            return true;
    }
    return false;
}

static void run_describe(struct group_call *call, struct live_group *live)
{
    struct request *r = call->request;
    const struct consumer_group_describe_request *in = r->body;
    struct consumer_group_describe_response *all = r->response;
    struct consumer_group_describe_response_described_group *out =
        &all->groups.v[group_asked_at(r)];
    const struct group_consumer *g = group_of(live)->consumer;
    struct copied_names names = {.from = NULL};
    int32_t n = 0;
    bool ok = true;

    /* A classic group can have the empty id, and clients ask for it after GROUP_ID_NOT_FOUND. */
    if (call->group.len == 0 && !group_exists(live)) {
        group_refuse(call, ERR_INVALID_GROUP_ID);
        return;
    }
    if (g != NULL && !group_allow_description(call, live)) {
        refuse_description(r, ERR_COORDINATOR_LOAD_IN_PROGRESS);
        group_reply(call, false);
        return;
    }
    refuse_description(r, g != NULL && group_exists(live) ? ERR_NONE : ERR_GROUP_ID_NOT_FOUND);
    if (out->error_code != 0) {
        out->error_message = group_why_not_found(call, live, GROUP_CONSUMER);
        group_reply(call, false);
        return;
    }
    if (has_hidden_topic(r, live, g)) {
        refuse_description(r, ERR_TOPIC_AUTHORIZATION_FAILED);
        out->error_message = STR_LIT(
            "The group has described topic(s) that the client is not authorized to describe.");
        request_audit_denial(r, ACL_DESCRIBE, ACL_GROUP, call->group);
        group_reply(call, false);
        return;
    }
    if (in->include_authorized_operations)
        out->authorized_operations =
            authorize_operations(r, group_image_now(live), ACL_GROUP, call->group);
    out->group_state = consumer_state_name(consumer_group_state(g));
    out->group_epoch = consumer_epoch(g);
    out->assignment_epoch = consumer_target_epoch(g);
    out->assignor_name = assignor_name(consumer_assignor(g));
    ok = CODEC_ARRAY(&r->arena, out->members, consumer_member_count(g),
                     consumer_group_describe_response_member);
    for (const struct consumer_member *m = consumer_member_next(g, NULL); ok && m != NULL;
         m = consumer_member_next(g, m))
        ok = describe_member(r, group_image_now(live), m, &names, &out->members.v[n++]);
    if (ok)
        group_reply(call, false);
    else
        group_overflow(call);
}

void handle_consumer_group_describe(struct request *r)
{
    const struct consumer_group_describe_request *in = r->body;
    struct consumer_group_describe_response *out = request_response(r);

    REQUEST_ARRAY(r, out->groups, in->group_ids.n,
                  consumer_group_describe_response_described_group);
    group_ask_each(r, &in->group_ids, run_describe, refuse_description);
}
