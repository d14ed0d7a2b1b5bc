#include "broker/client/view.h"

#include <inttypes.h>

#include "broker/client/endpoint.h"
#include "protocol/wire/own_tags.h"

/* Nodes that lost the quorum together differ by up to a heartbeat interval. */
#define SAME_AGE_MS 1000

const struct describe_cluster_response *view_ask(struct connection *c, bool with_fenced,
                                                 struct arena *arena, struct errmsg *why)
{
    struct describe_cluster_request q;

    codec_init(&describe_cluster_request_desc, &q);
    q.include_fenced_brokers = with_fenced;
    CHECK(own_tag_add(arena, &q.unknown_tags, OWN_TAG_VIEW, "", 0));
    return endpoint_describe(c, &q, arena, why);
}

struct peer_view view_of(struct arena *arena, const struct describe_cluster_response *r)
{
    struct peer_view v;

    (void)own_tag_get(arena, r->unknown_tags, OWN_TAG_VIEW, &peer_view_desc, &v);
    return v;
}

bool view_is_newer(const struct peer_view *a, const struct peer_view *b)
{
    return b->is_stale && a->age_ms >= 0 &&
           (!a->is_stale || b->age_ms < 0 || a->age_ms < b->age_ms - SAME_AGE_MS);
}

void view_word_age(const struct peer_view *v, struct errmsg *out)
{
    int64_t seconds = v->age_ms / 1000;

    if (v->age_ms < 0)
        errmsg_set(out,
                   "the view of node %d has not been confirmed by the metadata quorum since the "
                   "node started",
                   v->node_id);
    else
        errmsg_set(
            out, "the view of node %d was last confirmed by the metadata quorum %" PRId64 " %s ago",
            v->node_id, seconds < 120 ? seconds : seconds / 60, seconds < 120 ? "s" : "min");
}
