/* broker/handlers/cluster/backup.c -- see backup.h. */
#include "broker/handlers/cluster/backup.h"

#include <stdlib.h>

#include "broker/config/config_authorizer.h"
#include "broker/config/config_dynamic.h"
#include "broker/config/config_listener_keys.h"
#include "broker/config/sasl_settings.h"
#include "broker/context/backup_slot.h"
#include "broker/context/node_context.h"
#include "broker/network/authorize.h"
#include "broker/network/request_audit.h"
#include "broker/network/worker.h"
#include "meta_snapshot.pb-c.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/snapshot.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/image/user_table.h"

#define REQUEST_BYTES_MAX 64

/* One request. */
struct backup_call {
    struct request *request;
    struct barrier_wait barrier;
    uint64_t transfer;
    uint32_t part;
    bool allow_stale;
};

static bool put_response(struct request *r, MetaBackupResponse *m)
{
    struct describe_cluster_response *out = r->response;

    m->node = r->home->config->node_id;

    size_t size = meta_backup_response__get_packed_size(m);
    uint8_t *packed = xmalloc(size + 1);

    (void)meta_backup_response__pack(m, packed);
    r->arena.bytes_max += 2 * size; /* the tag, and its copy in the encoded response */

    bool ok = own_tag_add(&r->arena, &out->unknown_tags, OWN_TAG_BACKUP, packed, size);

    free(packed);
    return ok;
}

void backup_refuse(struct request *r, enum err e)
{
    MetaBackupResponse m = META_BACKUP_RESPONSE__INIT;

    m.error = err_to_wire(e);
    if (put_response(r, &m))
        request_send(r);
    else
        request_overflow(r);
}

/* An incarnation id lets its holder fetch as that broker (Q34), and a restore does not need it. */
static struct image *without_incarnations(struct env *env, const struct image *i)
{
    struct image *copy = image_edit(i);

    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id)) {
        struct broker_image other = *b;

        env_random(env, other.incarnation.b, sizeof other.incarnation.b);
        image_put_broker(copy, &other);
    }
    image_set_applied(copy, image_index(i));
    return copy;
}

/* Whether the image has SCRAM keys, or a broker config that DescribeConfigs hides. */
static bool has_secrets(const struct image *i)
{
    for (struct str name = STR_NULL; image_config_next(i, CONFIG_BROKER, name, &name);) {
        const struct config_entry *entries = NULL;
        int32_t count = 0;
        struct str scope;

        (void)image_config_entries(i, CONFIG_BROKER, name, &entries, &count);
        for (int32_t n = 0; n < count; n++) {
            const struct config_key *k = config_key_find(entries[n].key);

            if (k == NULL && config_stored_only(entries[n].key, &k) == STORED_ONLY_NO)
                k = config_listener_key_find(entries[n].key, &scope);
            if (k == NULL || k->sensitive)
                return true;
        }
    }
    return user_table_count(image_users(i)) > 0;
}

/* Kafka hands these secrets to no client. Without an authorizer, every client has ClusterAction, so
 * the node's own configuration must name the principal. With an authorizer, own_calls.c has
 * already required an explicit right. */
static bool may_read_secrets(const struct request *r)
{
    const struct config *c = r->home->config;
    const struct sasl_login_settings *own = c->inter_broker_login;
    struct str list = config_value(c, NULL, "super.users"), principal;

    while (config_next_super_user(&list, &principal))
        if (principal_is(r->principal, principal))
            return true;
    return config_has_authorizer(c) ||
           (r->listener->inter_broker && own != NULL && own->mechanism != SASL_OAUTHBEARER &&
            own->mechanism != SASL_GSSAPI && str_eq_lit(r->principal->user, own->user));
}

static void plan_transfer(struct node *n, struct backup_slot *s)
{
    struct image *newest = image_slot_acquire(&n->images);
    struct quorum_view quorum;

    raft_node_quorum(n->raft, &quorum);
    s->term = (uint64_t)MAX(quorum.leader_epoch, 0);
    s->image = without_incarnations(n->env, newest);
    image_unref(newest);
    s->plan = snapshot_plan_new(s->image);
}

/* On the pool, with the slot held. */
static void encode_part(struct request *r)
{
    const struct backup_call *call = r->handler_state;
    struct backup_slot *s = r->home->backup_slot;
    MetaBackupResponse m = META_BACKUP_RESPONSE__INIT;
    struct snapshot_part part = {.bytes = NULL};

    if (s->plan == NULL)
        plan_transfer(r->home, s);
    m.transfer = call->transfer;
    m.part_count = (uint32_t)snapshot_plan_part_count(s->plan);
    m.bytes = snapshot_plan_bytes(s->plan);
    m.term = s->term;
    m.is_stale = s->is_stale;
    if (!may_read_secrets(r) && has_secrets(s->image))
        m.error = err_to_wire(ERR_SECURITY_DISABLED);
    else if (m.bytes > SNAPSHOT_BYTES_MAX)
        m.error = err_to_wire(ERR_MESSAGE_TOO_LARGE);
    else if (call->part >= m.part_count)
        m.error = err_to_wire(ERR_SNAPSHOT_NOT_FOUND);
    else
        snapshot_plan_encode_part(s->plan, call->part, &part);
    m.data = (ProtobufCBinaryData){part.size, part.bytes};

    bool goes_on = put_response(r, &m) && m.error == 0 && call->part + 1 < m.part_count;

    free(part.bytes);
    backup_slot_release(s, !goes_on, env_now_ns(r->home->env));
}

static void on_barrier(struct barrier_wait *w)
{
    struct backup_call *call = CONTAINER_OF(w, struct backup_call, barrier);
    struct request *r = call->request;
    struct backup_slot *s = r->home->backup_slot;

    call->transfer = env_random_u64(r->home->env) | 1;
    if ((w->err != ERR_NONE && !call->allow_stale) || r->conn == NULL) {
        backup_refuse(r, ERR_REQUEST_TIMED_OUT);
    } else if (!may_read_secrets(r) && has_secrets(request_image(r))) {
        backup_refuse(
            r, ERR_SECURITY_DISABLED); /* encode_part() checks the image that is really sent */
    } else if (!backup_slot_hold(s, 0, call->transfer)) {
        backup_refuse(r, ERR_THROTTLING_QUOTA_EXCEEDED);
    } else {
        s->is_stale = w->err != ERR_NONE;
        log_info(r->home->logger, "node", "sending a backup of the metadata to %s",
                 request_peer(r));
        request_audit_change(r, ACL_CLUSTER_ACTION, ACL_CLUSTER, ACL_CLUSTER_NAME, 0,
                             "back up the metadata");
        request_on_pool(r, JOB_REQUEST, encode_part, request_send);
    }
}

static const struct bytes *request_tag(const struct request *r)
{
    const struct describe_cluster_request *in = r->body;

    return own_tag_find(in->unknown_tags, OWN_TAG_BACKUP);
}

static bool read_call(struct request *r, struct backup_call *call)
{
    const struct bytes *tag = request_tag(r);
    MetaBackupRequest *m = tag->len >= 0 && tag->len <= REQUEST_BYTES_MAX
                               ? meta_backup_request__unpack(NULL, (size_t)tag->len, tag->ptr)
                               : NULL;

    if (m == NULL)
        return false;
    *call = (struct backup_call){.request = r,
                                 .transfer = m->transfer,
                                 .part = m->transfer != 0 ? m->part : 0,
                                 .allow_stale = m->allow_stale != 0};
    meta_backup_request__free_unpacked(m, NULL);
    return true;
}

void backup_and_send(struct request *r)
{
    struct backup_call *call = r->handler_state = arena_alloc(&r->arena, sizeof *call);

    if (call == NULL) {
        request_overflow(r);
    } else if (!read_call(r, call)) {
        backup_refuse(r, ERR_INVALID_REQUEST);
    } else if (call->transfer == 0) {
        call->barrier = (struct barrier_wait){.deadline_ns = r->started_ns + BACKUP_BARRIER_NS,
                                              .loop = r->worker->loop,
                                              .done = on_barrier};
        raft_node_barrier(r->home->raft, &call->barrier);
    } else if (backup_slot_hold(r->home->backup_slot, call->transfer, call->transfer)) {
        request_on_pool(r, JOB_REQUEST, encode_part, request_send);
    } else {
        backup_refuse(r, ERR_SNAPSHOT_NOT_FOUND);
    }
}
