#include "broker/handlers/cluster/tier_admin.h"

#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/cluster/tier_admin_call.h"
#include "broker/network/authorize.h"
#include "broker/tier/tier.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/feature_levels.h"

/* The rows, the tag and its copy in the encoded response, at the limits of a call. */
#define RESULT_BYTES_MAX ((size_t)128 << 20)

enum right { RIGHT_BY_TOPIC, RIGHT_DESCRIBE, RIGHT_ALTER };

struct action {
    const char *name;
    tier_step_fn *begin;
    enum right right;
    bool needs_store, changes;
};

static const struct action ACTIONS[] = {
    {"status", tier_admin_status, .right = RIGHT_BY_TOPIC},
    {"retired", tier_admin_retired, .right = RIGHT_DESCRIBE},
    {"probe", tier_admin_probe, RIGHT_DESCRIBE, .needs_store = true},
    {"recheck", tier_admin_recheck, RIGHT_DESCRIBE, .needs_store = true},
    {"checked", tier_admin_checked, RIGHT_DESCRIBE, .needs_store = true},
    {"folders", tier_admin_folders, RIGHT_DESCRIBE, .needs_store = true},
    {"survey", tier_admin_survey, RIGHT_DESCRIBE, .needs_store = true},
    {"unknown", tier_admin_unknown, RIGHT_DESCRIBE, .needs_store = true},
    {"heads", tier_admin_heads, RIGHT_DESCRIBE, .needs_store = true},
    {"verify", tier_admin_verify, RIGHT_DESCRIBE, .needs_store = true},
    {"suspect", tier_admin_suspect, RIGHT_DESCRIBE, .needs_store = true},
    {"compare", tier_admin_compare, .right = RIGHT_ALTER},
    {"plan", tier_admin_plan, RIGHT_ALTER, .needs_store = true},
    {"fence", tier_admin_fence, RIGHT_ALTER, .needs_store = true, .changes = true},
    {"adopt", tier_admin_adopt, RIGHT_ALTER, .needs_store = true, .changes = true},
    {"commit", tier_admin_commit, RIGHT_ALTER, .needs_store = true, .changes = true},
    {"barrier", tier_admin_barrier, .right = RIGHT_ALTER},
    {"restore", tier_admin_restore, RIGHT_ALTER, .needs_store = true, .changes = true},
    {"borrow", tier_admin_restore, RIGHT_ALTER, .needs_store = true, .changes = true},
};

static const struct action *find_action(struct str name)
{
    for (const struct action *a = ACTIONS; a < ACTIONS + ARRAY_COUNT(ACTIONS); a++)
        if (str_eq(name, str_from(a->name)))
            return a;
    return NULL;
}

static enum err authorize_action(struct request *r, const struct action *a)
{
    if (a->right == RIGHT_ALTER)
        return authorize_explicitly(r, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    return a->right == RIGHT_DESCRIBE ? authorize_cluster(r, ACL_DESCRIBE) : ERR_NONE;
}

static void begin(struct tier_call *c, const struct action *a)
{
    int32_t node = c->request->home->config->node_id;
    int level = image_feature(c->image, "fluxmq.version");

    c->is_audited = a->changes && !c->in.validate_only;
    if (c->in.node_id != -1 && c->in.node_id != node)
        tier_call_refuse(c, ERR_INVALID_REQUEST,
                         "Node %d responds at its address. Correct advertised.listeners.", node);
    else if (c->in.items.n > TIER_CALL_ITEMS_MAX || c->in.topics.n > ADMIN_ITEMS_MAX)
        tier_call_refuse(c, ERR_POLICY_VIOLATION, "One call has at most %d items and %d topics.",
                         TIER_CALL_ITEMS_MAX, ADMIN_ITEMS_MAX);
    else if (c->in.validate_only && a->begin != tier_admin_restore)
        tier_call_refuse(c, ERR_INVALID_REQUEST, "Only a restore can be validated.");
    else if (a->needs_store && c->bucket == NULL)
        tier_call_refuse(c, ERR_INVALID_CONFIG,
                         "Node %d has no tiered storage. Set remote.log.storage.system.enable and "
                         "the keys of the bucket in its configuration, and restart it.",
                         node);
    else if (a->right == RIGHT_ALTER && level < TIERED_STORAGE_LEVEL)
        tier_call_refuse(c, ERR_UNSUPPORTED_VERSION,
                         "Tiered storage needs level %d of fluxmq.version, and the cluster is at "
                         "level %d. Upgrade all nodes, and run `fluxmq feature upgrade`.",
                         TIERED_STORAGE_LEVEL, level);
    else
        a->begin(c);
}

void tier_admin_and_send(struct request *r)
{
    const struct describe_cluster_request *in = r->body;
    struct tier_call *c = r->handler_state = arena_alloc(&r->arena, sizeof *c);

    if (c == NULL) {
        request_overflow(r);
        return;
    }
    c->request = r;
    c->bucket = r->home->tier != NULL ? r->home->tier->bucket : NULL;
    c->image = request_keep_image(r);
    codec_init(&peer_tier_result_desc, &c->out);

    bool is_call =
        own_tag_get(&r->arena, in->unknown_tags, OWN_TAG_TIER, &peer_tier_call_desc, &c->in);
    const struct action *a = is_call ? find_action(c->in.action) : NULL;
    enum err denied = a != NULL ? authorize_action(r, a) : ERR_NONE;

    r->arena.bytes_max += RESULT_BYTES_MAX;
    if (!is_call)
        tier_call_refuse(c, ERR_INVALID_REQUEST, "The tagged field is not a tier call.");
    else if (a == NULL)
        tier_call_refuse(c, ERR_INVALID_REQUEST,
                         "This node does not know the action. Upgrade the node.");
    else if (denied != ERR_NONE)
        tier_call_refuse(c, denied, "The principal needs %s.",
                         a->right == RIGHT_ALTER
                             ? "Alter on the cluster, from an ACL or from super.users"
                             : "Describe on the cluster");
    else
        begin(c, a);
}
