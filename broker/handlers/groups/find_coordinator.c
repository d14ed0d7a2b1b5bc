/* broker/handlers/groups/find_coordinator.c -- FindCoordinator: which node decides for a group.
 *
 * Transactions and share groups have no coordinators yet. A producer would ask for its
 * transactions' again and again until it times out; that it may not have one stops it at once, in
 * every client. */
#include "broker/context/node_context.h"
#include "broker/handlers/groups/group.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/partitions/target.h"

enum key_type { KEY_GROUP = 0, KEY_TRANSACTION = 1, KEY_SHARE = 2 }; /* Kafka's numbers */

#define NOT_BUILT "transactions and share groups are not built yet"
#define NOBODY    "The coordinator is not available."

bool group_id_is_sound(struct str id)
{
    return id.len >= 0 && memchr(id.ptr, 0, (size_t)id.len) == NULL;
}

bool group_copy_bytes(struct arena *a, struct bytes b, struct bytes *out)
{
    struct str copy;

    if (!arena_str(a, (struct str){(const char *)b.ptr, MAX(b.len, 0)}, &copy))
        return false;
    *out = (struct bytes){(const uint8_t *)copy.ptr, copy.len};
    return true;
}

struct str group_draw_uuid(struct request *r)
{
    uint8_t b[16];

    env_random(r->home->env, b, sizeof b);
    b[6] = (uint8_t)((b[6] & 0x0f) | 0x40); /* version 4 */
    b[8] = (uint8_t)((b[8] & 0x3f) | 0x80);
    return arena_printf(&r->arena,
                        "%02x%02x%02x%02x-%02x%02x-%02x%02x-%02x%02x-%02x%02x%02x%02x%02x%02x",
                        b[0], b[1], b[2], b[3], b[4], b[5], b[6], b[7], b[8], b[9], b[10], b[11],
                        b[12], b[13], b[14], b[15]);
}

enum err group_check_coordinator(const struct request *r, const struct image *i, struct str id)
{
    int32_t node = image_groups(i)->shards[group_shard_of(id)].node;

    if (node < 0)
        return ERR_COORDINATOR_NOT_AVAILABLE;
    return node == r->home->config->node_id ? ERR_NONE : ERR_NOT_COORDINATOR;
}

static enum err find(struct request *r, int8_t type, struct str key,
                     struct find_coordinator_response_coordinator *out)
{
    struct str rack;
    int32_t node;

    out->key = key;
    out->node_id = out->port = -1;
    if (type != KEY_GROUP)
        out->error_message = STR_LIT(NOT_BUILT);
    if (type == KEY_TRANSACTION) {
        target_warn_transactional(r, key);
        return ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    }
    if (type != KEY_GROUP)
        return type == KEY_SHARE ? ERR_COORDINATOR_NOT_AVAILABLE : ERR_INVALID_REQUEST;
    if (!group_id_is_sound(key))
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
