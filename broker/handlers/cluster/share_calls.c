#include "broker/handlers/cluster/share_calls.h"

#include "broker/context/node_context.h"
#include "broker/handlers/partitions/target.h"
#include "broker/network/worker.h"
#include "broker/share/share_server.h"
#include "protocol/wire/own_tags.h"

/* The request was exempt from quotas, so the connection is closed after the response. */
static void refuse(struct request *r, int32_t node_id)
{
    if (r->conn != NULL && worker_first_offence(r->worker, request_peer_host(r), "share call"))
        log_warn(r->home->logger, "share",
                 "%s: refused access to the state of share groups: the client is not broker %d, "
                 "did not use the inter-broker listener, or its registration has not reached this "
                 "node yet (logged once per peer)",
                 request_peer(r), node_id);
    r->close_after = true;
    share_server_refuse(r, ERR_CLUSTER_AUTHORIZATION_FAILED);
}

bool share_calls_take(struct request *r)
{
    const struct describe_cluster_request *carrier = r->body;
    const struct bytes *tag = own_tag_find(carrier->unknown_tags, OWN_TAG_SHARE);
    struct peer_share_request in;
    struct uuid token = {0};

    if (tag == NULL)
        return false;

    /* These two fields come first, so the calls of an unknown client are not decoded. */
    struct byte_reader head = reader_of(*tag);
    int32_t node_id = take_int32(&head);
    const uint8_t *token_bytes = take_span(&head, sizeof token.b);

    if (token_bytes != NULL)
        memcpy(token.b, token_bytes, sizeof token.b);
    r->is_from_follower = token_bytes != NULL && target_is_peer(r, node_id, &token);
    if (!r->is_from_follower)
        refuse(r, node_id);
    else if (own_tag_get(&r->arena, carrier->unknown_tags, OWN_TAG_SHARE, &peer_share_request_desc,
                         &in))
        share_server_serve(r, &in);
    else
        share_server_refuse(r, ERR_INVALID_REQUEST);
    return true;
}
