#include "broker/console/console_tier.h"

#include "broker/client/tier_calls.h"
#include "broker/text/rows.h"
#include "protocol/wire/own_tags.h"

#define PAGES_MAX 1000

static bool ask(struct console_call *call, const struct peer_tier_call *question,
                struct peer_tier_result *out)
{
    struct describe_cluster_request q;
    const struct describe_cluster_response *r =
        tier_calls_request(&call->arena, question, &q)
            ? console_call_ask(call, API_DESCRIBE_CLUSTER, &q)
            : NULL;

    return r != NULL &&
           own_tag_get(&call->arena, r->unknown_tags, OWN_TAG_TIER, &peer_tier_result_desc, out) &&
           out->error_code == 0;
}

void console_tier_partitions(struct console_call *call)
{
    struct peer_tier_call question = tier_calls_new("status");
    struct str topic = row_text(call->arguments, "topic");
    struct peer_tier_result page;
    json_t *rows = json_array();

    if (topic.len <= 0)
        topic = STR_EMPTY;
    question.topics = (struct str_array){&topic, 1};
    for (int pages = 0; pages < PAGES_MAX && ask(call, &question, &page); pages++) {
        for (int32_t n = 0; n < page.partitions.n; n++) {
            const struct peer_tier_result_peer_tier_partition *p = &page.partitions.v[n];

            rows_add(rows, "{si so so so}", "partition", p->partition, "start_offset",
                     json_of_count(p->start_offset), "end_offset", json_of_count(p->end_offset),
                     "size_bytes", json_of_count(p->size_bytes));
        }
        if (page.is_last) {
            call->response = console_json(CONSOLE_OK, json_pack("{so}", "partitions", rows));
            return;
        }
        question.topic_id = page.topic_id;
        question.partition = page.partition;
    }
    json_decref(rows);
    if (call->response.status == 0)
        call->response =
            console_error(CONSOLE_NODE_FAILED, "Node %d did not describe the tiered storage.",
                          call->link->node_id);
}
