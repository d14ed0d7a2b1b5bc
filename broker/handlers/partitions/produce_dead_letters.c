#include "broker/handlers/partitions/produce_dead_letters.h"

#include "broker/config/config_share.h"
#include "broker/context/node_context.h"
#include "broker/context/peer_listener.h"
#include "broker/network/worker.h"
#include "broker/replicas/follower_token.h"
#include "protocol/wire/own_tags.h"

/* Unlike for target_is_peer(), the sender may be this node. */
bool produce_is_of_dead_letters(const struct request *r, const struct topic_image *t)
{
    const struct produce_request *in = r->body;
    const struct bytes *tag = own_tag_find(in->unknown_tags, OWN_TAG_NODE);
    struct uuid token;

    if (tag == NULL || tag->len != OWN_TAG_NODE_BYTES || t == NULL)
        return false;

    const struct image *i = request_image(r);
    const struct broker_image *sender = image_broker(i, (int32_t)load_be32(tag->ptr));

    memcpy(token.b, tag->ptr + OWN_TAG_NODE_BYTES - sizeof token.b, sizeof token.b);
    return sender != NULL && peer_listener_admits(request_listener(r), sender) &&
           follower_token_fits(&r->worker->tokens, &token, sender,
                               image_broker(i, r->home->config->node_id)) &&
           config_accepts_dead_letters(i, t->name);
}
