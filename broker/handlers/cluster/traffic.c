#include "broker/handlers/cluster/traffic.h"

#include <inttypes.h>

#include "broker/context/node_context.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "protocol/base/metrics_buckets.h"
#include "protocol/wire/own_tags.h"
#include "storage/format/checkpoint.h"

static void add_totals(const struct node *n, struct text *out)
{
    uint64_t bytes_in = 0, bytes_out = 0, records_in = 0;

    for (int w = 0; w < n->worker_count; w++) {
        bytes_in += counter_get(&n->workers[w]->metrics.bytes_in);
        bytes_out += counter_get(&n->workers[w]->metrics.bytes_out);
        records_in += counter_get(&n->workers[w]->metrics.messages_in);
    }
    text_add(out, "\"ms\":%" PRIu64 ",\"bytesIn\":%" PRIu64, env_now_ns(n->env) / 1000000,
             bytes_in);
    text_add(out, ",\"bytesOut\":%" PRIu64 ",\"recordsIn\":%" PRIu64, bytes_out, records_in);
}

static void add_buckets(const struct node *n, struct text *out)
{
    const char *separator = "";

    for (size_t bucket = 0;; bucket++) {
        uint64_t limit_us = 0, total = 0, count = 0;
        int w = 0;

        do { /* a node has at least one worker */
            if (!histogram_bucket(&n->workers[w]->metrics.latency[API_PRODUCE], bucket, &limit_us,
                                  &count))
                return;
            total += count;
        } while (++w < n->worker_count);
        if (total > 0) {
            text_add(out, "%s[%" PRIu64 ",%" PRIu64 "]", separator, limit_us, total);
            separator = ",";
        }
    }
}

bool traffic_add(struct request *r)
{
    const struct describe_cluster_request *in = r->body;
    struct describe_cluster_response *out = r->response;
    struct text json = {0};

    if (own_tag_find(in->unknown_tags, OWN_TAG_TRAFFIC) == NULL ||
        !authorize_allows(r, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME))
        return true;
    text_add(&json, "{");
    add_totals(r->home, &json);
    text_add(&json, ",\"produce\":[");
    add_buckets(r->home, &json);
    text_add(&json, "]}");

    bool ok = own_tag_add(&r->arena, &out->unknown_tags, OWN_TAG_TRAFFIC, json.ptr, json.size);

    text_deinit(&json);
    return ok;
}
