#include "broker/handlers/cluster/load_admin.h"

#include "broker/replicas/load_report.h"
#include "protocol/wire/own_tags.h"

static bool add_load(struct request *r, UNUSED const struct image *i)
{
    struct describe_cluster_response *out = r->response;
    struct peer_load load;

    return !load_report_build(r->home, &r->arena, &load) ||
           own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_LOAD, &peer_load_desc, &load);
}

void load_admin_and_send(struct request *r)
{
    request_send_made(r, add_load);
}
