/* broker/handlers/cluster/quorum.c -- DescribeQuorum, AddRaftVoter, RemoveRaftVoter,
 * UnregisterBroker.
 *
 * Kafka's brokers pass the last three on to the active controller; here any node proposes them. A
 * change of voters is one command that says what is wanted, and the quorum's leader carries it out
 * (raft-meta/quorum/raft_members.c): the answer waits until this node's image shows how it ended.
 */
#include <string.h>
#include <strings.h>

#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/handlers.h"

#define METADATA_TOPIC    "__cluster_metadata"
#define LOOK_NS           20000000u
#define REMOVE_TIMEOUT_MS 10000 /* the request has none */
#define UNREGISTER_MS     30000

/* The listener by which controllers reach each other, as all nodes call it. */
static struct str controller_listener_name(const struct request *r)
{
    const struct listener_config *l = config_controller_listener(r->home->config);
    struct str names = config_value(r->home->config, NULL, "controller.listener.names");
    const char *comma = names.len > 0 ? memchr(names.ptr, ',', (size_t)names.len) : NULL;

    if (l != NULL)
        return str_from(l->name);
    /* A broker that is not a controller has only the name. */
    if (comma != NULL)
        names.len = (int32_t)(comma - names.ptr);
    while (names.len > 0 && names.ptr[names.len - 1] == ' ')
        names.len--;
    return names.len > 0 ? names : STR_LIT("CONTROLLER");
}

/* ---- DescribeQuorum: our raft group under the name of Kafka's metadata partition ---- */

static bool asks_for_metadata(const struct describe_quorum_request *in)
{
    return in->topics.n == 1 && str_eq_lit(in->topics.v[0].topic_name, METADATA_TOPIC) &&
           in->topics.v[0].partitions.n == 1 &&
           in->topics.v[0].partitions.v[0].partition_index == 0;
}

/* The leader has its own log: it counts as fetched and caught up now, as in Kafka. */
static void fill_replica(const struct request *r, int32_t leader_id,
                         struct describe_quorum_response_replica_state *out,
                         const struct quorum_voter_view *v)
{
    bool leads = v->node_id == leader_id;

    out->replica_id = v->node_id;
    if (r->version >= 2)
        out->replica_directory_id = v->directory_id;
    out->log_end_offset = v->log_end_offset;
    out->last_fetch_timestamp = leads ? request_unix_ms(r) : v->last_fetch_ms;
    out->last_caught_up_timestamp = leads ? request_unix_ms(r) : v->last_caught_up_ms;
}

/* A new broker may serve before the leader has reported its first heartbeat. */
static void fill_own_progress(struct request *r, const struct quorum_view *q,
                              struct quorum_voter_view *own)
{
    const struct image *i = request_image(r);
    const struct broker_image *b = image_broker(i, own->node_id);

    own->log_end_offset = MIN((int64_t)image_index(i) + 1, q->high_watermark);
    if (b != NULL && !b->fenced) /* it has fetched all up to the command that unfenced it */
        own->last_fetch_ms = own->last_caught_up_ms = b->state_ms;
}

/* KIP-853: where the voters' controller listeners are. */
static void send_with_nodes(struct request *r)
{
    struct describe_quorum_response *out = r->response;
    const struct image *i = request_image(r);

    if (r->version < 2) {
        request_send(r);
        return;
    }
    REQUEST_ARRAY(r, out->nodes, image_voter_count(i), describe_quorum_response_node);
    out->nodes.n = 0;
    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id)) {
        struct describe_quorum_response_node *node = &out->nodes.v[out->nodes.n];

        if (v->port == 0)
            continue;
        out->nodes.n++;
        node->node_id = v->node_id;
        REQUEST_ARRAY(r, node->listeners, 1, describe_quorum_response_listener);
        node->listeners.v[0].name = controller_listener_name(r);
        node->listeners.v[0].host = v->host;
        node->listeners.v[0].port = (uint16_t)v->port;
    }
    request_send(r);
}

void handle_describe_quorum(struct request *r)
{
    const struct describe_quorum_request *in = r->body;
    struct describe_quorum_response *out = request_response(r);
    struct describe_quorum_response_partition_data *p;
    struct quorum_view q;

    raft_node_quorum(r->home->raft, &q);
    REQUEST_ARRAY(r, out->topics, 1, describe_quorum_response_topic_data);
    out->topics.v[0].topic_name = STR_LIT(METADATA_TOPIC);
    REQUEST_ARRAY(r, out->topics.v[0].partitions, 1, describe_quorum_response_partition_data);
    p = &out->topics.v[0].partitions.v[0];
    if (!asks_for_metadata(in)) {
        p->error_code = err_to_wire(ERR_UNKNOWN_TOPIC_OR_PARTITION);
        request_send(r);
        return;
    }
    p->leader_id = q.leader_id;
    p->leader_epoch = q.leader_epoch;
    p->high_watermark = q.high_watermark;
    REQUEST_ARRAY(r, p->current_voters, q.voter_count, describe_quorum_response_replica_state);
    for (int k = 0; k < q.voter_count; k++)
        fill_replica(r, q.leader_id, &p->current_voters.v[k], &q.voters[k]);
    REQUEST_ARRAY(r, p->observers, q.observer_count, describe_quorum_response_replica_state);
    for (int k = 0; k < q.observer_count; k++) {
        struct quorum_voter_view *v = &q.observers[k];

        if (v->node_id == r->home->config->node_id && v->log_end_offset < 0)
            fill_own_progress(r, &q, v);
        fill_replica(r, q.leader_id, &p->observers.v[k], v);
    }
    send_with_nodes(r);
}

/* ---- a change of voters ---- */

/* What a handler keeps while it waits. */
struct change {
    uint64_t raft_id, deadline_ns;
    bool removes;
    void (*answer)(struct request *r, enum err e, const char *message);
};

static void answer_change(struct request *r, enum err e, const char *message)
{
    const struct change *c = r->handler_state;

    c->answer(r, e, message);
    request_send(r);
}

static void look_at_change(struct request *r)
{
    const struct change *c = r->handler_state;
    const struct voter_image *v = image_voter(request_image(r), c->raft_id);
    uint64_t now_ns = request_now_ns(r);

    if (v == NULL)
        answer_change(r, c->removes ? ERR_NONE : ERR_REQUEST_TIMED_OUT,
                      "Aborted add voter operation since the new voter is lagging behind");
    else if (!c->removes && v->stage == VOTER_MEMBER)
        answer_change(r, ERR_NONE, NULL);
    else if (now_ns >= c->deadline_ns || r->conn == NULL)
        answer_change(r, ERR_REQUEST_TIMED_OUT,
                      "The voter change did not finish before the timeout and is still in "
                      "progress. Check it with `fluxmq quorum describe`.");
    else
        request_park(r, now_ns + LOOK_NS, look_at_change);
}

static void on_change_accepted(struct request *r)
{
    struct change *c = r->handler_state;
    enum err e = admin_command_error(r);

    if (e != ERR_NONE) {
        answer_change(r, e, r->proposal.outcome != NULL ? r->proposal.outcome->message : NULL);
        return;
    }
    c->raft_id = (uint64_t)r->proposal.outcome->value;
    look_at_change(r);
}

static void begin_change(struct request *r, MetaCommand *command, bool removes, int32_t timeout_ms,
                         void (*answer)(struct request *r, enum err e, const char *message))
{
    struct change *c = arena_alloc(&r->arena, sizeof *c);

    if (c == NULL) {
        request_overflow(r);
        return;
    }
    *c = (struct change){.removes = removes,
                         .answer = answer,
                         .deadline_ns = request_now_ns(r) + (uint64_t)timeout_ms * 1000000u};
    r->handler_state = c;
    request_propose(r, command, timeout_ms, on_change_accepted);
}

/* Kafka's first check of both; false: `why` says so. */
static bool is_this_cluster(struct request *r, struct str id, struct errmsg *why)
{
    struct str own = image_cluster_id(request_image(r));

    if (str_is_null(id) || str_eq(id, own))
        return true;
    errmsg_set(why, "The given id \"%.*s\" doesn't match the cluster id \"%.*s\"", STR_ARG(id),
               STR_ARG(own));
    return false;
}

/* ---- AddRaftVoter ---- */

static void answer_add(struct request *r, enum err e, const char *message)
{
    struct add_raft_voter_response *out = r->response;

    out->error_code = err_to_wire(e);
    out->error_message = e != ERR_NONE ? admin_message(r, message) : STR_NULL;
}

static void refuse_add(struct request *r, enum err e, const char *message)
{
    answer_add(r, e, message);
    request_send(r);
}

static void on_add_accepted(struct request *r)
{
    enum err e = admin_command_error(r);

    refuse_add(r, e, r->proposal.outcome != NULL ? r->proposal.outcome->message : NULL);
}

void handle_add_raft_voter(struct request *r)
{
    const struct add_raft_voter_request *in = r->body;
    struct str name = controller_listener_name(r);
    const struct add_raft_voter_request_listener *l = NULL;
    struct errmsg why;
    MetaAddVoter *a;
    MetaCommand *c;

    (void)request_response(r);
    for (int32_t k = 0; k < in->listeners.n; k++) {
        const struct str *one = &in->listeners.v[k].name;

        if (one->len == name.len && strncasecmp(one->ptr, name.ptr, (size_t)name.len) == 0)
            l = &in->listeners.v[k];
    }
    if (!is_this_cluster(r, in->cluster_id, &why)) {
        refuse_add(r, ERR_INCONSISTENT_CLUSTER_ID, why.text);
        return;
    }
    if (in->voter_id < 0 || uuid_is_zero(&in->voter_directory_id)) {
        refuse_add(r, ERR_INVALID_REQUEST, "Add voter request didn't include a valid voter");
        return;
    }
    if (l == NULL || admin_has_nul(l->host)) {
        errmsg_set(&why,
                   "Add voter request didn't include the endpoint for the default listener %.*s",
                   STR_ARG(name));
        refuse_add(r, ERR_INVALID_REQUEST, why.text);
        return;
    }
    c = admin_command(r);
    a = arena_alloc(&r->arena, sizeof *a);
    if (c == NULL || a == NULL) {
        request_overflow(r);
        return;
    }
    meta_add_voter__init(a);
    a->node = in->voter_id;
    a->directory = (ProtobufCBinaryData){sizeof in->voter_directory_id.b,
                                         (uint8_t *)(uintptr_t)in->voter_directory_id.b};
    a->host = admin_text(r, l->host);
    a->port = l->port;
    if (a->host == NULL) {
        request_overflow(r);
        return;
    }
    c->body_case = META_COMMAND__BODY_ADD_VOTER;
    c->add_voter = a;
    if (in->ack_when_committed)
        begin_change(r, c, false, MAX(in->timeout_ms, 1), answer_add);
    else
        request_propose(r, c, MAX(in->timeout_ms, 1), on_add_accepted);
}

/* ---- RemoveRaftVoter ---- */

static void answer_remove(struct request *r, enum err e, const char *message)
{
    struct remove_raft_voter_response *out = r->response;

    out->error_code = err_to_wire(e);
    out->error_message = e != ERR_NONE ? admin_message(r, message) : STR_NULL;
}

void handle_remove_raft_voter(struct request *r)
{
    const struct remove_raft_voter_request *in = r->body;
    struct errmsg why;
    MetaRemoveVoter *m;
    MetaCommand *c;

    (void)request_response(r);
    if (!is_this_cluster(r, in->cluster_id, &why)) {
        answer_remove(r, ERR_INCONSISTENT_CLUSTER_ID, why.text);
        request_send(r);
        return;
    }
    c = admin_command(r);
    m = arena_alloc(&r->arena, sizeof *m);
    if (c == NULL || m == NULL) {
        request_overflow(r);
        return;
    }
    meta_remove_voter__init(m);
    m->node = in->voter_id;
    m->directory = (ProtobufCBinaryData){sizeof in->voter_directory_id.b,
                                         (uint8_t *)(uintptr_t)in->voter_directory_id.b};
    c->body_case = META_COMMAND__BODY_REMOVE_VOTER;
    c->remove_voter = m;
    begin_change(r, c, true, REMOVE_TIMEOUT_MS, answer_remove);
}

/* ---- UnregisterBroker ---- */

static void on_unregistered(struct request *r)
{
    struct unregister_broker_response *out = r->response;
    enum err e = admin_command_error(r);

    out->error_code = err_to_wire(e);
    if (e != ERR_NONE && r->proposal.outcome != NULL)
        out->error_message = admin_message(r, r->proposal.outcome->message);
    request_send(r);
}

void handle_unregister_broker(struct request *r)
{
    const struct unregister_broker_request *in = r->body;
    MetaCommand *c = admin_command(r);
    MetaUnregisterBroker *u = arena_alloc(&r->arena, sizeof *u);

    (void)request_response(r);
    if (c == NULL || u == NULL) {
        request_overflow(r);
        return;
    }
    meta_unregister_broker__init(u);
    u->node = in->broker_id;
    c->body_case = META_COMMAND__BODY_UNREGISTER_BROKER;
    c->unregister_broker = u;
    request_propose(r, c, UNREGISTER_MS, on_unregistered);
}
