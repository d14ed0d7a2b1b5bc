#include "broker/client/salvage_calls.h"

#include "broker/client/quorum.h"
#include "broker/client/router.h"
#include "broker/text/rows.h"
#include "protocol/wire/own_tags.h"

bool salvage_calls_request(struct arena *arena, const struct peer_salvage_call *call,
                           struct describe_cluster_request *out)
{
    codec_init(&describe_cluster_request_desc, out);
    return own_tag_put(arena, &out->unknown_tags, OWN_TAG_SALVAGE, &peer_salvage_call_desc, call);
}

/* A refusal keeps the node's own words, because they name the missing right. */
static bool ask(struct admin *a, const struct peer_salvage_call *call,
                struct peer_salvage_result *out)
{
    struct describe_cluster_request q;

    admin_need_memory(salvage_calls_request(a->arena, call, &q));

    const struct describe_cluster_response *r =
        admin_ask(a, TO_NODE(call->node_id), API_DESCRIBE_CLUSTER, &q);

    if (r == NULL)
        return false;
    if (!own_tag_get(a->arena, r->unknown_tags, OWN_TAG_SALVAGE, &peer_salvage_result_desc, out)) {
        admin_fail(a, EXIT_FINDING,
                   "it runs an older release; upgrade it, or read its log directories with "
                   "`fluxmq salvage list --dir`");
        return false;
    }
    if (out->error_code == 0)
        return true;
    admin_fail(a, EXIT_FINDING, "%.*s (%s)", STR_ARG(out->error_message),
               err_name(out->error_code));
    a->error_code = out->error_code;
    return false;
}

static bool list_node(struct admin *a, int32_t node, struct salvage_list *out)
{
    struct peer_salvage_call call = {.action = STR_LIT("list"), .node_id = node, .id = STR_EMPTY};
    struct peer_salvage_result page;

    do {
        if (!ask(a, &call, &page) || !salvage_list_add_page(out, &call, &page, &a->why))
            return false;
    } while (!page.is_last);
    return true;
}

static bool is_wanted(struct int32_array nodes, const struct peer_members_peer_member *m)
{
    for (int32_t i = 0; i < nodes.n; i++)
        if (nodes.v[i] == m->node_id)
            return true;
    return nodes.n == 0;
}

static void add_unknown(json_t *unknown, int32_t node, const char *why)
{
    rows_add(unknown, "{si so}", "node", node, "why", json_of_text(str_from(why)));
}

/* Unlike Metadata, the members include the brokers that are down or lack this listener. */
static bool ask_members(struct admin *a, struct peer_members *out)
{
    struct describe_cluster_request q;

    quorum_members_request(a->arena, &q);
    q.include_cluster_authorized_operations = true;

    const struct describe_cluster_response *r =
        admin_call(a, TO_ANY_NODE, API_DESCRIBE_CLUSTER, &q, "list the brokers");

    if (r == NULL)
        return false;
    if (own_tag_get(a->arena, r->unknown_tags, OWN_TAG_MEMBERS, &peer_members_desc, out))
        return true;
    admin_fail(a, EXIT_FINDING, "cannot list the salvage entries: %s",
               r->cluster_authorized_operations == 0
                   ? "the principal needs Describe on the cluster"
                   : "the cluster is Apache Kafka or an older release of fluxmq, which keep none");
    return false;
}

bool salvage_calls_list(struct admin *a, struct int32_array nodes, struct salvage_list *out,
                        json_t *unknown)
{
    struct peer_members all;

    if (!ask_members(a, &all))
        return false;
    for (int32_t i = 0; i < nodes.n; i++)
        if (quorum_find_member(&all, nodes.v[i]) == NULL)
            add_unknown(unknown, nodes.v[i], "it is not a member of the cluster");
    for (int32_t i = 0; i < all.members.n; i++) {
        const struct peer_members_peer_member *m = &all.members.v[i];

        if (m->controller_only || !is_wanted(nodes, m))
            continue;
        if (m->fenced)
            add_unknown(unknown, m->node_id,
                        "it is stopped or fenced; start it, or read its log directories with "
                        "`fluxmq salvage list --dir`");
        else if (!list_node(a, m->node_id, out))
            add_unknown(unknown, m->node_id, a->why.text);
    }
    a->why.text[0] = '\0';
    salvage_list_sort(out);
    return true;
}

static bool take_page(struct admin *a, const struct salvage_item *item,
                      const struct peer_salvage_result *in, struct salvage_page *out)
{
    size_t size = (size_t)MAX(in->batches.len, 0);

    if (in->start_offset != item->entry.manifest.start_offset) {
        admin_fail(a, EXIT_FINDING, "a truncation has just added to it; run the command again");
        return false;
    }
    *out = (struct salvage_page){.batches = xmalloc(size + 1),
                                 .size = size,
                                 .next = {in->segment, in->position},
                                 .is_last = in->is_last};
    if (size > 0)
        memcpy(out->batches, in->batches.ptr, size);
    errmsg_set(&out->damage, "%.*s", STR_ARG(in->damage));
    return true;
}

bool salvage_calls_read(struct admin *a, const struct salvage_item *item, struct salvage_cursor at,
                        struct salvage_page *out)
{
    const struct peer_salvage_call call = {.action = STR_LIT("read"),
                                           .node_id = item->node,
                                           .id = str_from(item->entry.id),
                                           .segment = at.segment,
                                           .position = at.position};
    struct arena *outer = a->arena, response;
    struct peer_salvage_result result;

    arena_init(&response, ADMIN_ARENA_BYTES_MAX);
    a->arena = &response;

    bool ok = ask(a, &call, &result) && take_page(a, item, &result, out);

    a->arena = outer;
    arena_deinit(&response);
    return ok;
}

bool salvage_calls_drop(struct admin *a, const struct salvage_item *item)
{
    const struct peer_salvage_call call = {
        .action = STR_LIT("drop"), .node_id = item->node, .id = str_from(item->entry.id)};
    struct peer_salvage_result result;

    return ask(a, &call, &result) || a->error_code == ERR_RESOURCE_NOT_FOUND;
}
