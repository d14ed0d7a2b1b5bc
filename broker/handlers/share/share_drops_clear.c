/* broker/handlers/share/share_drops_clear.c -- AlterShareGroupOffsets with OWN_TAG_SHARE_DROPS.
 *
 * It needs the rights of a reset, but the group may have members. An error of any partition is the
 * error of the whole response, although the other partitions may have been cleared.
 */
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/share/share_offsets.h"
#include "broker/network/authorize.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"

static void respond(struct request *r, enum err e)
{
    struct alter_share_group_offsets_response *out = r->response;

    out->error_code = err_to_wire(e);
    out->error_message = e == ERR_INVALID_RECORD_STATE
                             ? STR_LIT("The group has dropped more records meanwhile.")
                             : share_offsets_message(e);
    out->responses.n = 0;
    if (e == ERR_NONE)
        admin_send_when_followed(r);
    else
        request_send(r);
}

static void on_applied(struct request *r)
{
    enum err e = admin_command_error(r);

    for (size_t k = 0; e == ERR_NONE && k < r->proposal.outcome->n_items; k++)
        e = (enum err)r->proposal.outcome->items[k]->error;
    respond(r, e);
}

static enum err add_topic(
    struct request *r, struct str group,
    const struct alter_share_group_offsets_request_alter_share_group_offsets_request_topic *in,
    MetaShareDrops *body)
{
    const enum err e = authorize(r, ACL_READ, ACL_TOPIC, in->topic_name);
    const struct topic_image *t = image_topic(request_image(r), in->topic_name);

    if (e != ERR_NONE || t == NULL)
        return e != ERR_NONE ? e : ERR_UNKNOWN_TOPIC_OR_PARTITION;

    struct uuid *id = arena_alloc(&r->arena, sizeof *id);
    MetaShareDrops__Item *item = arena_array(&r->arena, (size_t)in->partitions.n + 1, sizeof *item);

    if (id == NULL || item == NULL)
        return ERR_TOO_LARGE;
    *id = t->id;
    for (int32_t k = 0; k < in->partitions.n; k++, item++) {
        struct peer_share_drops seen;

        if (!own_tag_get(&r->arena, in->partitions.v[k].unknown_tags, OWN_TAG_SHARE_DROPS,
                         &peer_share_drops_desc, &seen))
            return ERR_INVALID_REQUEST;
        meta_share_drops__item__init(item);
        item->group = proto_borrow(group);
        item->topic_id = binary_of(id);
        item->partition = in->partitions.v[k].partition_index;
        item->count = seen.count;
        body->items[body->n_items++] = item;
    }
    return ERR_NONE;
}

static enum err fill(struct request *r, MetaShareDrops *body)
{
    const struct alter_share_group_offsets_request *in = r->body;
    int64_t count = 0;
    enum err e = ERR_NONE;

    for (int32_t k = 0; k < in->topics.n; k++)
        count += MAX(in->topics.v[k].partitions.n, 1);
    /* Each item repeats the group's id. */
    if (count > ADMIN_ITEMS_MAX || count * in->group_id.len > (int64_t)ENTRY_BULK_BYTES_MAX)
        return ERR_POLICY_VIOLATION;
    meta_share_drops__init(body);
    body->items = arena_array(&r->arena, (size_t)count + 1, sizeof(MetaShareDrops__Item *));
    if (body->items == NULL)
        return ERR_TOO_LARGE;
    for (int32_t k = 0; e == ERR_NONE && k < in->topics.n; k++)
        e = add_topic(r, in->group_id, &in->topics.v[k], body);
    return e;
}

void share_drops_clear(struct request *r, enum err e)
{
    const struct alter_share_group_offsets_request *in = r->body;
    MetaCommand *command = admin_command(r);
    MetaShareDrops *body = arena_alloc(&r->arena, sizeof *body);

    if (e == ERR_NONE)
        e = share_offsets_check_group(r, request_image(r), in->group_id);
    if (e == ERR_NONE)
        e = command != NULL && body != NULL ? fill(r, body) : ERR_TOO_LARGE;
    if (e == ERR_TOO_LARGE) {
        request_overflow(r);
    } else if (e != ERR_NONE) {
        respond(r, e);
    } else {
        command->body_case = META_COMMAND__BODY_CLEAR_DROPS;
        command->clear_drops = body;
        request_propose(r, command, share_offsets_timeout_ms(r), on_applied);
    }
}
