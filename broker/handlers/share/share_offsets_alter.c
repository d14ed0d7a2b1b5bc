/* broker/handlers/share/share_offsets_alter.c -- AlterShareGroupOffsets, DeleteShareGroupOffsets.
 *
 * The valid items of a request become one AlterShares command. The state machine checks that the
 * group is empty, so no member can join between that check and the change.
 *
 * Unless a response has an error as a whole, it lists all items in the order of the request. The
 * audit log relies on that.
 */
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/share/share_offsets.h"
#include "broker/network/authorize.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/image/share_table.h"

/* ---- both APIs ---- */

static void refuse(struct request *r, enum err e, struct str message)
{
    if (r->api->key == API_ALTER_SHARE_GROUP_OFFSETS) {
        struct alter_share_group_offsets_response *out = r->response;

        out->error_code = err_to_wire(e);
        out->error_message = message;
        out->responses.n = 0;
    } else {
        struct delete_share_group_offsets_response *out = r->response;

        out->error_code = err_to_wire(e);
        out->error_message = message;
        out->responses.n = 0;
    }
    request_send(r);
}

static void on_applied(struct request *r)
{
    enum err e = admin_command_error(r);

    /* Clients retry this error, and both changes may be repeated. */
    if (r->proposal.err == ERR_REQUEST_TIMED_OUT || r->proposal.err == ERR_CLOSED)
        e = ERR_COORDINATOR_NOT_AVAILABLE;
    if (e != ERR_NONE)
        refuse(r, e, admin_outcome_message(r, NULL));
    else
        request_send_large(r);
}

/* fill() adds the valid items to the command, and all items to the response. It returns false if
 * the request's memory is used up. */
static void propose(struct request *r, enum err e, struct str group, int64_t item_count,
                    bool (*fill)(struct request *r, MetaAlterShares *body))
{
    if (e == ERR_NONE)
        e = share_offsets_check_group(r, request_image(r), group);
    if (e != ERR_NONE) {
        refuse(r, e, share_offsets_message(e));
        return;
    }
    if (item_count > ADMIN_ITEMS_MAX) {
        refuse(r, ERR_POLICY_VIOLATION, STR_LIT(ADMIN_ITEMS_MAX_TEXT));
        return;
    }

    MetaCommand *command = admin_command(r);
    MetaAlterShares *body = arena_alloc(&r->arena, sizeof *body);

    if (body != NULL) {
        meta_alter_shares__init(body);
        body->group = admin_text(r, group);
    }
    if (command == NULL || body == NULL || body->group == NULL || !fill(r, body)) {
        request_overflow(r);
        return;
    }
    command->body_case = META_COMMAND__BODY_ALTER_SHARES;
    command->alter_shares = body;
    request_propose(r, command, share_offsets_timeout_ms(r), on_applied);
}

/* Returns NULL exactly if it sets an error. */
static const struct topic_image *find_topic(struct request *r, struct str name, enum err *e)
{
    *e = authorize(r, ACL_READ, ACL_TOPIC, name);
    if (*e != ERR_NONE)
        return NULL;

    const struct topic_image *t = image_topic(request_image(r), name);

    if (t == NULL)
        *e = ERR_UNKNOWN_TOPIC_OR_PARTITION;
    return t;
}

/* ---- AlterShareGroupOffsets ---- */

static bool fill_reset(
    struct request *r,
    const struct alter_share_group_offsets_request_alter_share_group_offsets_request_topic *in,
    struct alter_share_group_offsets_response_alter_share_group_offsets_response_topic *out,
    MetaAlterShares__Reset *reset)
{
    enum err topic_error;
    const struct topic_image *t = find_topic(r, in->topic_name, &topic_error);
    const size_t count = (size_t)in->partitions.n;

    out->topic_name = in->topic_name;
    if (t != NULL)
        out->topic_id = t->id;
    meta_alter_shares__reset__init(reset);
    reset->topic_id = binary_of(&out->topic_id);
    reset->partitions = arena_array(&r->arena, count + 1, sizeof *reset->partitions);
    reset->offsets = arena_array(&r->arena, count + 1, sizeof *reset->offsets);
    if (reset->partitions == NULL || reset->offsets == NULL ||
        !CODEC_ARRAY(
            &r->arena, out->partitions, in->partitions.n,
            alter_share_group_offsets_response_alter_share_group_offsets_response_partition))
        return false;
    for (size_t k = 0; k < count; k++) {
        const int32_t partition = in->partitions.v[k].partition_index;
        const int64_t offset = in->partitions.v[k].start_offset;
        enum err e = topic_error;

        if (t != NULL && topic_partition(t, partition) == NULL)
            e = ERR_UNKNOWN_TOPIC_OR_PARTITION;
        else if (t != NULL && offset < 0)
            e = ERR_INVALID_REQUEST;
        out->partitions.v[k].partition_index = partition;
        out->partitions.v[k].error_code = err_to_wire(e);
        out->partitions.v[k].error_message = e == ERR_INVALID_REQUEST
                                                 ? STR_LIT("The start offset is negative.")
                                                 : share_offsets_message(e);
        if (e == ERR_NONE) {
            reset->partitions[reset->n_partitions++] = partition;
            reset->offsets[reset->n_offsets++] = offset;
        }
    }
    return true;
}

/* A refused topic stays in the command, without partitions. As in Kafka, the request then creates
 * the group and reports the topic's error, instead of failing because the group does not exist. */
static bool fill_resets(struct request *r, MetaAlterShares *body)
{
    const struct alter_share_group_offsets_request *in = r->body;
    struct alter_share_group_offsets_response *out = r->response;
    const size_t count = (size_t)in->topics.n;
    MetaAlterShares__Reset *resets = arena_array(&r->arena, count + 1, sizeof *resets);

    body->resets = arena_array(&r->arena, count + 1, sizeof(MetaAlterShares__Reset *));
    if (resets == NULL || body->resets == NULL ||
        !CODEC_ARRAY(&r->arena, out->responses, in->topics.n,
                     alter_share_group_offsets_response_alter_share_group_offsets_response_topic))
        return false;
    for (size_t k = 0; k < count; k++) {
        if (!fill_reset(r, &in->topics.v[k], &out->responses.v[k], &resets[k]))
            return false;
        body->resets[body->n_resets++] = &resets[k];
    }
    return true;
}

static void propose_resets(struct request *r, enum err e)
{
    const struct alter_share_group_offsets_request *in = r->body;
    int64_t item_count = 0;

    for (int32_t k = 0; k < in->topics.n; k++)
        item_count += MAX(in->topics.v[k].partitions.n, 1);
    if (item_count == 0 && e == ERR_NONE &&
        share_offsets_check_group(r, request_image(r), in->group_id) == ERR_NONE)
        request_send(r);
    else
        propose(r, e, in->group_id, item_count, fill_resets);
}

void handle_alter_share_group_offsets(struct request *r)
{
    const struct alter_share_group_offsets_request *in = r->body;
    const bool clears_drops = own_tag_find(in->unknown_tags, OWN_TAG_SHARE_DROPS) != NULL;

    request_response(r);
    share_offsets_catch_up(r, clears_drops ? share_drops_clear : propose_resets);
}

/* ---- DeleteShareGroupOffsets ---- */

static bool fill_deletions(struct request *r, MetaAlterShares *body)
{
    const struct delete_share_group_offsets_request *in = r->body;
    struct delete_share_group_offsets_response *out = r->response;

    body->deleted_topics =
        arena_array(&r->arena, (size_t)in->topics.n + 1, sizeof *body->deleted_topics);
    if (body->deleted_topics == NULL ||
        !CODEC_ARRAY(&r->arena, out->responses, in->topics.n,
                     delete_share_group_offsets_response_delete_share_group_offsets_response_topic))
        return false;
    for (int32_t k = 0; k < in->topics.n; k++) {
        struct delete_share_group_offsets_response_delete_share_group_offsets_response_topic *to =
            &out->responses.v[k];
        enum err e;
        const struct topic_image *t = find_topic(r, in->topics.v[k].topic_name, &e);

        to->topic_name = in->topics.v[k].topic_name;
        if (t == NULL) {
            to->error_code = err_to_wire(e);
            to->error_message = share_offsets_message(e);
        } else if (share_table_first_added(image_shares(request_image(r)), in->group_id, &t->id) <
                   0) {
            to->error_code = err_to_wire(ERR_UNKNOWN_TOPIC_OR_PARTITION);
            to->error_message = STR_LIT("The group has no offsets of this topic.");
        } else {
            to->topic_id = t->id;
            body->deleted_topics[body->n_deleted_topics++] = binary_of(&to->topic_id);
        }
    }
    return true;
}

static void propose_deletions(struct request *r, enum err e)
{
    const struct delete_share_group_offsets_request *in = r->body;

    propose(r, e, in->group_id, in->topics.n, fill_deletions);
}

void handle_delete_share_group_offsets(struct request *r)
{
    request_response(r);
    share_offsets_catch_up(r, propose_deletions);
}
