#include "broker/client/tier_calls.h"

#include <stdlib.h>

#include "broker/client/router.h"
#include "broker/text/words.h"
#include "protocol/wire/own_tags.h"

/* A node gives each request to the store 30 s, and a call makes several in a row. A restore reads
 * the heads of all partitions. */
#define PROBE_MS   65000
#define STORE_MS   180000
#define RESTORE_MS 900000

struct peer_tier_call tier_calls_new(const char *action)
{
    struct peer_tier_call call;

    codec_init(&peer_tier_call_desc, &call);
    call.action = str_from(action);
    return call;
}

bool tier_calls_request(struct arena *arena, const struct peer_tier_call *call,
                        struct describe_cluster_request *out)
{
    codec_init(&describe_cluster_request_desc, out);
    return own_tag_put(arena, &out->unknown_tags, OWN_TAG_TIER, &peer_tier_call_desc, call);
}

static int64_t response_ms_of(const struct admin *a, struct str action)
{
    if (a->is_timeout_chosen || words_have("status retired compare barrier", action))
        return a->response_ms;
    return str_eq_lit(action, "probe")            ? PROBE_MS
           : words_have("restore borrow", action) ? RESTORE_MS
                                                  : STORE_MS;
}

static bool ask_once(struct admin *a, const struct peer_tier_call *call,
                     struct peer_tier_result *out)
{
    const int64_t usual_ms = a->response_ms;
    struct describe_cluster_request q;

    codec_init(&peer_tier_result_desc, out);
    admin_need_memory(tier_calls_request(a->arena, call, &q));
    a->response_ms = response_ms_of(a, call->action);

    const struct describe_cluster_response *r = admin_ask(
        a, call->node_id >= 0 ? TO_NODE(call->node_id) : TO_ANY_NODE, API_DESCRIBE_CLUSTER, &q);

    a->response_ms = usual_ms;
    if (r == NULL)
        return false;
    if (own_tag_get(a->arena, r->unknown_tags, OWN_TAG_TIER, &peer_tier_result_desc, out))
        return true;
    admin_fail(a, EXIT_FINDING,
               "the node runs Apache Kafka or an older release of fluxmq, which have no `fluxmq "
               "tier`");
    a->error_code = ERR_UNSUPPORTED_VERSION;
    return false;
}

bool tier_calls_ask(struct admin *a, const struct peer_tier_call *call,
                    struct peer_tier_result *out)
{
    struct admin_retry retry = admin_retry_begin(a);

    do {
        if (!ask_once(a, call, out))
            return false;
    } while (out->error_code == ERR_THROTTLING_QUOTA_EXCEEDED && admin_retry(&retry));
    if (out->error_code == 0)
        return true;
    if (out->store_status.len > 0)
        admin_fail(a, EXIT_FINDING, "node %d: %.*s (%.*s)", out->node_id,
                   STR_ARG(out->error_message), STR_ARG(out->store_status));
    else
        admin_fail(a, EXIT_FINDING, "%.*s (%s)", STR_ARG(out->error_message),
                   err_name(out->error_code));
    a->error_code = out->error_code;
    return false;
}

static void *append(struct admin *a, void *v, int32_t *count, int32_t *capacity, const void *more,
                    int32_t more_count, size_t size)
{
    if (more_count <= 0)
        return v;
    if (more_count > *capacity - *count) {
        *capacity = to_int32_checked(2 * ((int64_t)*count + more_count));

        void *larger = admin_alloc(a, (size_t)*capacity, size);

        if (*count > 0)
            memcpy(larger, v, (size_t)*count * size);
        v = larger;
    }
    memcpy((char *)v + (size_t)*count * size, more, (size_t)more_count * size);
    *count += more_count;
    return v;
}

static bool ask_and_add(struct admin *a, const struct peer_tier_call *call, struct tier_rows *out)
{
    const struct peer_tier_result *r = &out->last;

    if (!tier_calls_ask(a, call, &out->last))
        return false;
    out->partitions = append(a, out->partitions, &out->partition_count, &out->partition_capacity,
                             r->partitions.v, r->partitions.n, sizeof *r->partitions.v);
    out->folders = append(a, out->folders, &out->folder_count, &out->folder_capacity, r->folders.v,
                          r->folders.n, sizeof *r->folders.v);
    out->hidden_count += r->hidden_count;
    return true;
}

static bool fail_without_progress(struct admin *a, const struct tier_rows *rows)
{
    admin_fail(a, EXIT_FINDING, "the responses of node %d do not advance", rows->last.node_id);
    return false;
}

bool tier_calls_ask_pages(struct admin *a, struct peer_tier_call call, struct tier_rows *out)
{
    const struct peer_tier_result *r = &out->last;

    while (ask_and_add(a, &call, out)) {
        if (r->is_last)
            return true;
        if (uuid_eq(&call.topic_id, &r->topic_id) && call.partition == r->partition &&
            uuid_eq(&call.folder, &r->folder))
            return fail_without_progress(a, out);
        call.topic_id = r->topic_id;
        call.partition = r->partition;
        call.folder = r->folder;
    }
    return false;
}

bool tier_calls_ask_items(struct admin *a, struct peer_tier_call call, struct tier_rows *out)
{
    for (int32_t left = call.items.n; left > 0; left -= out->last.done_count) {
        call.items.n = MIN(left, TIER_CALLS_ITEMS_MAX);
        if (!ask_and_add(a, &call, out))
            return false;
        if (out->last.done_count <= 0 || out->last.done_count > call.items.n)
            return fail_without_progress(a, out);
        call.items.v += out->last.done_count;
    }
    return true;
}

bool tier_calls_status(struct admin *a, struct str_array topics, struct tier_rows *out)
{
    struct peer_tier_call call = tier_calls_new("status");

    call.topics = topics;
    if (!tier_calls_ask_pages(a, call, out))
        return false;
    tier_rows_sort(out);
    return true;
}

static int by_partition(const void *a, const void *b)
{
    const struct peer_tier_result_peer_tier_partition *x = a, *y = b;
    int order = str_cmp(x->topic, y->topic);

    return order != 0 ? order : (x->partition > y->partition) - (x->partition < y->partition);
}

void tier_rows_sort(struct tier_rows *rows)
{
    if (rows->partition_count > 0)
        qsort(rows->partitions, (size_t)rows->partition_count, sizeof *rows->partitions,
              by_partition);
}

struct peer_tier_result_peer_tier_partition *tier_rows_find(const struct tier_rows *rows,
                                                            struct str topic, int32_t partition)
{
    const struct peer_tier_result_peer_tier_partition key = {.topic = topic,
                                                             .partition = partition};

    return rows->partition_count > 0
               ? bsearch(&key, rows->partitions, (size_t)rows->partition_count, sizeof key,
                         by_partition)
               : NULL;
}
