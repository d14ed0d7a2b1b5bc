#include "broker/handlers/cluster/salvage_admin.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/events/recorder.h"
#include "broker/network/authorize.h"
#include "broker/network/request_audit.h"
#include "protocol/wire/own_tags.h"
#include "storage/dir/log_dir_salvage.h"

#define NO_SUCH_ENTRY "The node has no such entry. It may have expired or been dropped."

struct salvage_call {
    struct peer_salvage_call in;
    char id[SALVAGE_ID_SIZE];
    const struct image *image;
    struct salvage_entry entry; /* to read or to drop */
    bool has_tag;
};

static bool put_result(struct request *r, const struct peer_salvage_result *result)
{
    struct describe_cluster_response *out = r->response;

    out->brokers.n = 0;
    /* The tag, and its copy in the encoded response. */
    r->arena.bytes_max += 2 * (size_t)result->batches.len;
    return own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_SALVAGE, &peer_salvage_result_desc,
                       result);
}

static struct peer_salvage_result result_of(enum err e, const char *why)
{
    struct peer_salvage_result result;

    codec_init(&peer_salvage_result_desc, &result);
    result.error_code = err_to_wire(e == ERR_NOT_FOUND ? ERR_RESOURCE_NOT_FOUND
                                    : e == ERR_AGAIN   ? ERR_OPERATION_NOT_ATTEMPTED
                                                       : e);
    if (e != ERR_NONE)
        result.error_message = str_from(e == ERR_NOT_FOUND ? NO_SUCH_ENTRY : why);
    return result;
}

static void refuse(struct request *r, enum err e, const char *why)
{
    struct peer_salvage_result result = result_of(e, why);

    if (put_result(r, &result))
        request_send(r);
    else
        request_overflow(r);
}

void salvage_admin_refuse(struct request *r, enum err e)
{
    refuse(r, e, "The principal needs Describe on the cluster.");
}

static void send_result(struct request *r)
{
    const struct salvage_call *call = r->handler_state;

    if (call->has_tag)
        request_send_large(r);
    else
        request_overflow(r);
}

/* ---- on the pool ---- */

static struct peer_salvage_result_peer_salvage_entry wire_entry(const struct salvage_entry *e)
{
    return (struct peer_salvage_result_peer_salvage_entry){
        .id = str_from(e->id),
        .directory = str_from(e->name),
        .topic = str_from(e->manifest.topic),
        .topic_id = e->manifest.topic_id,
        .partition = e->manifest.partition,
        .cause = str_from(salvage_cause_name(e->manifest.cause)),
        .last_epoch = e->manifest.last_epoch,
        .start_offset = e->manifest.start_offset,
        .end_offset = e->manifest.end_offset,
        .size_bytes = (int64_t)e->size_bytes,
        .created_ms = e->manifest.created_unix_ms,
        .expires_ms = e->expires_unix_ms};
}

static bool may_describe(const struct request *r, const struct salvage_entry *e)
{
    const struct salvage_call *call = r->handler_state;

    return authorize_allows_in(r, call->image, ACL_DESCRIBE, ACL_TOPIC,
                               str_from(e->manifest.topic));
}

static void list_page(struct request *r)
{
    struct salvage_call *call = r->handler_state;
    struct peer_salvage_result result = result_of(ERR_NONE, NULL);
    struct salvage_entry *entries = xmalloc(SALVAGE_ADMIN_PAGE_ENTRIES * sizeof *entries);
    size_t count =
        log_manager_salvage_list(r->home->logs, call->id, entries, SALVAGE_ADMIN_PAGE_ENTRIES);

    result.entries.v = xcalloc(count + 1, sizeof *result.entries.v);
    result.is_last = count < SALVAGE_ADMIN_PAGE_ENTRIES;
    for (size_t i = 0; i < count; i++) {
        result.next_id = str_from(entries[i].id);
        if (may_describe(r, &entries[i]))
            result.entries.v[result.entries.n++] = wire_entry(&entries[i]);
        else
            result.hidden_count++;
    }
    call->has_tag = put_result(r, &result);
    free(result.entries.v);
    free(entries);
}

static void read_page(struct request *r)
{
    struct salvage_call *call = r->handler_state;
    struct salvage_cursor at = {call->in.segment, call->in.position};
    struct salvage_page page = {0};
    struct errmsg why = {""};
    enum err e = log_manager_salvage_read(r->home->logs, call->id, at, SALVAGE_ADMIN_PAGE_BYTES,
                                          &page, &why);
    struct peer_salvage_result result = result_of(e, why.text);

    if (e == ERR_NONE) {
        result.start_offset = call->entry.manifest.start_offset;
        if (page.size > 0)
            result.batches = (struct bytes){page.batches, to_int32_checked((int64_t)page.size)};
        result.damage = str_from(page.damage.text);
        result.segment = page.next.segment;
        result.position = page.next.position;
        result.is_last = page.is_last;
    }
    request_audit_change(r, ACL_READ, ACL_TOPIC, str_from(call->entry.manifest.topic),
                         result.error_code, "read %d bytes of the salvage entry %s",
                         result.batches.len, call->id);
    call->has_tag = put_result(r, &result);
    if (e == ERR_NONE)
        free(page.batches);
}

static void drop_entry(struct request *r)
{
    struct salvage_call *call = r->handler_state;
    struct errmsg why = {""};
    enum err e = log_manager_salvage_drop(r->home->logs, call->id, &why);
    struct peer_salvage_result result = result_of(e, why.text);

    request_audit_change(r, ACL_DELETE, ACL_TOPIC, str_from(call->entry.manifest.topic),
                         result.error_code, "drop the salvage entry %s", call->id);
    if (e == ERR_NONE)
        recorder_observe(r->home->recorder,
                         event_at_node(EVENT_SALVAGE_CHANGED, r->home->config->node_id,
                                       str_from(call->entry.manifest.topic), r->principal->name),
                         "the salvage entry %s of %s-%d was dropped", call->id,
                         call->entry.manifest.topic, call->entry.manifest.partition);
    call->has_tag = put_result(r, &result);
}

/* ---- on the worker ---- */

/* SD2. Returns false after it has sent a refusal. */
static bool authorize_entry(struct request *r, enum acl_operation operation)
{
    struct salvage_call *call = r->handler_state;

    if (!log_manager_salvage_find(r->home->logs, call->id, &call->entry)) {
        refuse(r, ERR_NOT_FOUND, NULL);
        return false;
    }

    struct str topic = str_from(call->entry.manifest.topic);
    const struct topic_image *today = image_topic(call->image, topic);
    enum err e = authorize(r, operation, ACL_TOPIC, topic);

    if (e != ERR_NONE) {
        refuse(
            r, may_describe(r, &call->entry) ? e : ERR_NOT_FOUND,
            request_text(r, "The principal needs %s on the topic.", acl_operation_name(operation))
                .ptr);
        return false;
    }
    if (today == NULL || !uuid_eq(&today->id, &call->entry.manifest.topic_id))
        e = authorize_explicitly(r, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (e != ERR_NONE)
        refuse(r, e,
               "The cluster does not know the entry's topic id, so the principal also needs Alter "
               "on the cluster, from an ACL or from super.users.");
    return e == ERR_NONE;
}

static bool read_call(struct request *r, struct salvage_call *call)
{
    const struct describe_cluster_request *in = r->body;

    if (!own_tag_get(&r->arena, in->unknown_tags, OWN_TAG_SALVAGE, &peer_salvage_call_desc,
                     &call->in) ||
        call->in.id.len >= SALVAGE_ID_SIZE)
        return false;
    if (call->in.id.len > 0)
        memcpy(call->id, call->in.id.ptr, (size_t)call->in.id.len);
    return true;
}

void salvage_admin_and_send(struct request *r)
{
    struct salvage_call *call = r->handler_state = arena_alloc(&r->arena, sizeof *call);
    int32_t node = r->home->config->node_id;

    if (call == NULL) {
        request_overflow(r);
        return;
    }
    call->image = request_keep_image(r);
    if (!read_call(r, call)) {
        refuse(r, ERR_INVALID_REQUEST, "The tagged field is not a salvage call.");
    } else if (call->in.node_id != node) {
        refuse(
            r, ERR_INVALID_REQUEST,
            request_text(r, "Node %d responds at its address. Correct advertised.listeners.", node)
                .ptr);
    } else if (str_eq_lit(call->in.action, "list")) {
        request_on_pool(r, JOB_REQUEST, list_page, send_result);
    } else if (str_eq_lit(call->in.action, "read")) {
        if (authorize_entry(r, ACL_READ))
            request_on_pool(r, JOB_READ, read_page, send_result);
    } else if (str_eq_lit(call->in.action, "drop")) {
        if (authorize_entry(r, ACL_DELETE))
            request_on_pool(r, JOB_LONG, drop_entry, send_result);
    } else {
        refuse(r, ERR_INVALID_REQUEST, "The action must be list, read or drop.");
    }
}
