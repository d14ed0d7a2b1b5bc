/* broker/handlers/share/share_acknowledge.c -- ShareAcknowledge, versions 1 and 2. */
#include "broker/handlers/handlers.h"
#include "broker/handlers/share/share_request.h"

/* Returns the end of the items that have the topic of item `from`. */
static int32_t topic_end(const struct share_request *c, int32_t from)
{
    int32_t end = from + 1;

    while (end < c->named_count &&
           uuid_eq(&c->named[end].place.topic_id, &c->named[from].place.topic_id))
        end++;
    return end;
}

static void fill_partition(struct request *r, const struct share_item *item,
                           struct share_acknowledge_response_partition_data *out)
{
    struct leader_hint leader = share_item_leader(r, item);

    out->partition_index = item->place.partition;
    out->error_code = share_item_ack_code(item, &out->error_message);
    out->current_leader.leader_id = leader.id;
    out->current_leader.leader_epoch = leader.epoch;
}

static void respond(struct request *r)
{
    struct share_request *c = r->handler_state;
    struct share_acknowledge_response *out = r->response;

    out->acquisition_lock_timeout_ms = c->use.lock_duration_ms;
    REQUEST_ARRAY(r, out->responses, c->named_count,
                  share_acknowledge_response_share_acknowledge_topic_response);
    out->responses.n = 0;
    for (int32_t i = 0; i < c->named_count;) {
        struct share_acknowledge_response_share_acknowledge_topic_response *topic =
            &out->responses.v[out->responses.n++];

        topic->topic_id = c->named[i].place.topic_id;
        REQUEST_ARRAY(r, topic->partitions, topic_end(c, i) - i,
                      share_acknowledge_response_partition_data);
        for (int32_t p = 0; p < topic->partitions.n; p++)
            fill_partition(r, &c->named[i++], &topic->partitions.v[p]);
    }
    REQUEST_ARRAY(r, out->node_endpoints, c->leaders.n, share_acknowledge_response_node_endpoint);
    out->node_endpoints.n = 0;
    for (int32_t i = 0; i < c->leaders.n; i++) {
        struct share_acknowledge_response_node_endpoint *e =
            &out->node_endpoints.v[out->node_endpoints.n];

        e->node_id = c->leaders.v[i];
        out->node_endpoints.n +=
            share_request_endpoint(r, e->node_id, &e->host, &e->port, &e->rack);
    }
    request_send(r);
}

static bool take_partition(struct request *r, struct share_request *c, const struct uuid *topic_id,
                           const struct share_acknowledge_request_acknowledge_partition *p)
{
    struct share_item *item = &c->named[c->named_count++];

    share_item_init(item, c, topic_id, p->partition_index);
    item->ack_count = p->acknowledgement_batches.n;
    item->acks = arena_array(&r->arena, (size_t)item->ack_count + 1, sizeof *item->acks);
    for (int32_t i = 0; item->acks != NULL && i < item->ack_count; i++) {
        const struct share_acknowledge_request_acknowledgement_batch *b =
            &p->acknowledgement_batches.v[i];

        item->acks[i] = (struct share_ack){b->first_offset, b->last_offset, b->acknowledge_types.v,
                                           b->acknowledge_types.n};
    }
    return item->acks != NULL;
}

static bool take_partitions(struct request *r, struct share_request *c, int64_t count)
{
    const struct share_acknowledge_request *in = r->body;

    c->named = arena_array(&r->arena, (size_t)count + 1, sizeof *c->named);
    if (c->named == NULL)
        return false;
    for (int32_t t = 0; t < in->topics.n; t++)
        for (int32_t p = 0; p < in->topics.v[t].partitions.n; p++)
            if (!take_partition(r, c, &in->topics.v[t].topic_id, &in->topics.v[t].partitions.v[p]))
                return false;
    return share_request_sort(r, c);
}

void handle_share_acknowledge(struct request *r)
{
    const struct share_acknowledge_request *in = r->body;
    struct share_acknowledge_response *out = request_response(r);
    struct share_request *c = arena_alloc(&r->arena, sizeof *c);
    int64_t count = 0;

    CHECK(c != NULL); /* dispatch keeps room for small allocations */
    c->asked = (struct share_session_request){
        .group = in->group_id, .member = in->member_id, .epoch = in->share_session_epoch};
    c->is_renew_ack = in->is_renew_ack;
    c->on_acknowledged = respond;
    for (int32_t t = 0; t < in->topics.n; t++)
        count += in->topics.v[t].partitions.n;

    enum err e = share_request_check(r, c, count, &out->error_message);

    if (e == ERR_NONE && in->share_session_epoch == SHARE_SESSION_OPEN)
        e = ERR_INVALID_SHARE_SESSION_EPOCH;
    if (e == ERR_NONE && !take_partitions(r, c, count)) {
        request_overflow(r);
        return;
    }
    if (e == ERR_NONE)
        e = share_request_begin(r, c, &out->error_message);
    out->error_code = err_to_wire(e);
    if (e == ERR_NONE)
        share_request_acknowledge(r);
    else
        request_send(r);
}
