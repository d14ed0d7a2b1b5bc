#include "broker/handlers/cluster/scrape.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "protocol/base/metrics_claim.h"
#include "protocol/wire/own_tags.h"

static void collect(struct request *r)
{
    struct describe_cluster_response *out = r->response;
    size_t size = 0;
    char *text = metrics_scrape(r->home->metrics, &size);

    if (size <= SCRAPE_BYTES_MAX) {
        r->arena.bytes_max += 2 * size; /* the tag, and its copy in the encoded response */
        (void)!own_tag_add(&r->arena, &out->unknown_tags, OWN_TAG_METRICS, text, size);
    }
    free(text);
    metrics_release_claim(r->home->metrics);
}

void scrape_and_send(struct request *r)
{
    struct describe_cluster_response *out = r->response;

    if (metrics_claim(r->home->metrics))
        request_on_pool(r, JOB_REQUEST, collect, request_send);
    else if (own_tag_add(&r->arena, &out->unknown_tags, OWN_TAG_METRICS, "", 0))
        request_send(r);
    else
        request_overflow(r);
}
