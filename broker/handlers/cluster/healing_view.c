#include "broker/handlers/cluster/healing_view.h"

#include "broker/healing/agent.h"
#include "broker/network/authorize.h"
#include "protocol/wire/own_tags.h"

/* The image is newer than the report. */
static bool has_ended(const struct image *i, const struct peer_healing_move *m)
{
    const struct topic_image *t = image_topic(i, m->topic);
    const struct partition_image *p = t != NULL ? topic_partition(t, m->partition) : NULL;

    return m->is_running && (p == NULL || p->move_reason == 0);
}

bool healing_view_add(struct request *r)
{
    const struct describe_cluster_request *in = r->body;
    struct describe_cluster_response *out = r->response;
    struct peer_healing report;
    int32_t shown = 0;

    if (own_tag_find(in->unknown_tags, OWN_TAG_HEALING) == NULL || r->home->healing == NULL ||
        !authorize_allows(r, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME) ||
        image_broker_count(request_image(r)) < 2 ||
        !healing_agent_report(r->home->healing, &r->arena, &report))
        return true;
    for (int32_t k = 0; k < report.moves.n; k++)
        if (has_ended(request_image(r), &report.moves.v[k]))
            report.running_moves -= report.running_moves > 0;
        else if (authorize_allows(r, ACL_DESCRIBE, ACL_TOPIC, report.moves.v[k].topic))
            report.moves.v[shown++] = report.moves.v[k];
    report.moves.n = shown;
    return own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_HEALING, &peer_healing_desc, &report);
}
