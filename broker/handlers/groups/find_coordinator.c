/* broker/handlers/groups/find_coordinator.c -- FindCoordinator: which node coordinates a group or a
 * transactional id. Both hash onto the same shards. A share group is found like any other group.
 * Only Kafka's brokers use the key type SHARE, to find the state of a share partition.
 *
 * Below TRANSACTIONS_LEVEL a producer would ask again and again until it times out. An
 * authorization error stops it at once, in every client. */
#include "broker/context/node_context.h"
#include "broker/handlers/groups/group.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/partitions/target.h"
#include "broker/network/authorize.h"
#include "broker/txn/txn_call.h"

enum key_type { KEY_GROUP = 0, KEY_TRANSACTION = 1, KEY_SHARE = 2 }; /* Kafka's numbers */

#define OTHER_TYPE "Only groups and transactional ids have coordinators."
#define TOO_OLD                                                                                    \
    "Transactions need the feature fluxmq.version at level 9 or higher. Raise it with "            \
    "`fluxmq feature upgrade`."
#define NOBODY "The coordinator is not available."

static enum err authorize_key(struct request *r, int8_t type, struct str key)
{
    switch (type) {
    case KEY_GROUP:
        return authorize_item(r, key);
    case KEY_TRANSACTION:
        return authorize(r, ACL_DESCRIBE, ACL_TRANSACTIONAL_ID, key);
    case KEY_SHARE:
        return authorize_cluster(r, ACL_CLUSTER_ACTION);
    default:
        return ERR_NONE; /* it is refused as invalid */
    }
}

static enum err find(struct request *r, int8_t type, struct str key,
                     struct find_coordinator_response_coordinator *out)
{
    struct str rack;
    int32_t node;
    enum err e = authorize_key(r, type, key);

    out->key = key;
    out->node_id = out->port = -1;
    if (e != ERR_NONE) {
        out->error_message = authorize_message(e);
        return e;
    }
    if (type == KEY_TRANSACTION && !txn_is_enabled(request_image(r))) {
        out->error_message = STR_LIT(TOO_OLD);
        target_warn_transactional(r, key);
        return ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    }
    if (type != KEY_GROUP && type != KEY_TRANSACTION) {
        out->error_message = STR_LIT(OTHER_TYPE);
        return type == KEY_SHARE ? ERR_COORDINATOR_NOT_AVAILABLE : ERR_INVALID_REQUEST;
    }
    if (type == KEY_GROUP && !group_id_is_sound(key))
        return ERR_INVALID_GROUP_ID;
    node = image_groups(request_image(r))->shards[group_shard_of(key)].node;
    if (node < 0 || !target_endpoint(r, node, &out->host, &out->port, &rack)) {
        out->error_message = STR_LIT(NOBODY);
        return ERR_COORDINATOR_NOT_AVAILABLE;
    }
    out->node_id = node;
    return ERR_NONE;
}

void handle_find_coordinator(struct request *r)
{
    const struct find_coordinator_request *in = r->body;
    struct find_coordinator_response *out = request_response(r);

    if (r->version < 4) {
        struct find_coordinator_response_coordinator found;

        codec_init(&find_coordinator_response_coordinator_desc, &found);
        out->error_code = err_to_wire(find(r, in->key_type, in->key, &found));
        out->error_message = r->version >= 1 ? found.error_message : STR_NULL;
        out->node_id = found.node_id;
        out->host = found.host;
        out->port = found.port;
        request_send(r);
        return;
    }
    REQUEST_ARRAY(r, out->coordinators, in->coordinator_keys.n,
                  find_coordinator_response_coordinator);
    for (int32_t i = 0; i < in->coordinator_keys.n; i++)
        out->coordinators.v[i].error_code =
            err_to_wire(find(r, in->key_type, in->coordinator_keys.v[i], &out->coordinators.v[i]));
    request_send(r);
}
