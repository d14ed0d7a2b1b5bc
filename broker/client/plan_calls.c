#include "broker/client/plan_calls.h"

#include <inttypes.h>

#include "broker/config/config_keys.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "protocol/wire/own_tags.h"

#define PAGES_MAX 1000000

static int64_t wait_ms(const struct admin *a)
{
    return MIN(a->timeout_ms, (int64_t)PLAN_CALLS_TIMEOUT_MS);
}

/* Returns NULL, or a clause that says why there is no result. */
static const char *ask(struct admin *a, struct admin_route to, struct peer_plan_call *call,
                       struct peer_plan_result *out, bool *is_unreachable)
{
    struct describe_cluster_request q;
    const struct admin before = *a;
    const char *why = NULL;

    call->node_id = to.kind == ROUTE_NODE ? to.number : -1;
    codec_init(&describe_cluster_request_desc, &q);
    admin_need_memory(
        own_tag_put(a->arena, &q.unknown_tags, OWN_TAG_PLAN, &peer_plan_call_desc, call));
    a->timeout_ms = a->response_ms = wait_ms(a);

    const struct describe_cluster_response *r = admin_ask(a, to, API_DESCRIBE_CLUSTER, &q);

    *is_unreachable = r == NULL && a->failure == EXIT_UNREACHABLE;
    if (r == NULL)
        why = admin_printf(a, "%s", a->why.text).ptr;
    else if (!own_tag_get(a->arena, r->unknown_tags, OWN_TAG_PLAN, &peer_plan_result_desc, out))
        why = "it runs an older release of fluxmq, or Apache Kafka";
    else if (out->error_code != 0)
        why = admin_printf(a, "%.*s (%s)", STR_ARG(out->error_message), err_name(out->error_code))
                  .ptr;
    a->timeout_ms = before.timeout_ms;
    a->response_ms = before.response_ms;
    a->failure = before.failure;
    a->error_code = before.error_code;
    a->why = before.why;
    return why;
}

bool plan_calls_judge(struct admin *a, struct admin_route to, struct peer_plan_call *call,
                      struct peer_plan_result *out)
{
    bool ignored;

    call->action = STR_LIT("keys");
    return ask(a, to, call, out, &ignored) == NULL && out->keys.n == call->changes.n;
}

/* ---- counting ---- */

struct count {
    struct admin *admin;
    struct peer_plan_call *call;
    json_t *rows;    /* by cause and topic */
    json_t *unknown; /* of clauses */
    enum config_concern concern;
    bool has_lasting_failure; /* a broker has refused the call, or cannot read the bucket */
};

/* PA3. The sums wrap, because they come from the network. */
struct coverage {
    uint64_t count, sum, counted_count, counted_sum;
    int32_t fenced_count;
    struct str store_error;
};

void plan_calls_sum(json_t *sum, const json_t *row)
{
    static const char *const keys[] = {"records", "disk_records", "disk_bytes", "bucket_records",
                                       "bucket_bytes"};

    for (size_t n = 0; n < ARRAY_COUNT(keys); n++) {
        json_int_t total = 0, part = json_integer_value(json_object_get(row, keys[n]));

        if (__builtin_add_overflow(json_integer_value(json_object_get(sum, keys[n])), part, &total))
            total = INT64_MAX;
        json_object_set_new(sum, keys[n], json_integer(total));
    }
    json_object_set_new(sum, "is_upper_bound",
                        json_boolean(json_is_true(json_object_get(sum, "is_upper_bound")) ||
                                     json_is_true(json_object_get(row, "is_upper_bound"))));
}

static void add_row(struct count *c, const struct peer_plan_result_peer_plan_row *in)
{
    const char *key =
        admin_printf(c->admin, "%.*s %.*s", STR_ARG(in->cause), STR_ARG(in->topic)).ptr;
    json_t *sum = json_object_get(c->rows, key);
    json_t *row =
        json_pack("{so so so so so sb}", "records", json_of_count(in->records), "disk_records",
                  json_of_count(in->disk_records), "disk_bytes", json_of_count(in->disk_bytes),
                  "bucket_records", json_of_count(in->bucket_records), "bucket_bytes",
                  json_of_count(in->bucket_bytes), "is_upper_bound", in->is_upper_bound);

    if (sum == NULL) {
        sum = json_pack("{so so}", "topic", json_of_text(in->topic.len > 0 ? in->topic : STR_NULL),
                        "cause", json_of_text(in->cause));
        json_object_set_new_nocheck(c->rows, key, sum);
    }
    plan_calls_sum(sum, row);
    json_decref(row);
}

/* Returns NULL, or why the node has not given all pages. */
static const char *ask_pages(struct count *c, int32_t node, struct coverage *out)
{
    struct peer_plan_call call = *c->call;
    struct peer_plan_result page = {0};

    *out = (struct coverage){.store_error = STR_NULL};
    for (int n = 0; n < PAGES_MAX && !page.is_last; n++) {
        bool is_unreachable;
        const char *why = ask(c->admin, TO_NODE(node), &call, &page, &is_unreachable);

        if (why != NULL) {
            c->has_lasting_failure |= !is_unreachable;
            return why;
        }
        for (int32_t k = 0; k < page.rows.n; k++)
            add_row(c, &page.rows.v[k]);
        out->count += (uint64_t)page.partition_count;
        out->sum += (uint64_t)page.partition_sum;
        out->counted_count += (uint64_t)page.counted_count;
        out->counted_sum += (uint64_t)page.counted_sum;
        out->fenced_count = page.fenced_count;
        if (!call.skips_store)
            out->store_error = page.store_error;
        call.skips_store = !str_is_null(out->store_error);
        c->has_lasting_failure |= call.skips_store;
        call.from = page.from;
        call.from_folder = page.from_folder;
        call.from_partition = page.from_partition;
    }
    return page.is_last ? NULL : "its pages do not end";
}

static void add_clause(json_t *clauses, struct str text)
{
    json_t *clause = json_of_text(text);

    for (size_t n = 0; n < json_array_size(clauses); n++) {
        if (json_equal(json_array_get(clauses, n), clause)) {
            json_decref(clause);
            return;
        }
    }
    json_array_append_new(clauses, clause);
}

/* Returns false after it has added the reason to `clauses`. It also adds a failure of the store. */
static bool ask_node(struct count *c, int32_t node, struct coverage *out, json_t *clauses)
{
    const char *why = ask_pages(c, node, out);

    if (why != NULL)
        add_clause(clauses, admin_printf(c->admin, "broker %d did not count: %s", node, why));
    else if (!str_is_null(out->store_error))
        add_clause(clauses, admin_printf(c->admin, "broker %d cannot read the bucket: %.*s", node,
                                         STR_ARG(out->store_error)));
    return why == NULL;
}

/* A broker that fails does not matter if the others have counted every partition. Returns whether
 * they have. */
static bool ask_nodes(struct count *c, struct int32_array nodes, struct coverage *all,
                      json_t *clauses)
{
    struct coverage one;
    bool has_answer = false;

    *all = (struct coverage){0};
    for (int32_t n = 0; n < nodes.n; n++) {
        if (!ask_node(c, nodes.v[n], &one, clauses))
            continue;
        if (!has_answer || one.count > all->count) {
            all->count = one.count;
            all->sum = one.sum;
        }
        has_answer = true;
        all->counted_count += one.counted_count;
        all->counted_sum += one.counted_sum;
    }
    return has_answer && all->counted_count == all->count && all->counted_sum == all->sum;
}

static void count_partitions(struct count *c, const char *action, struct int32_array nodes)
{
    json_t *clauses = json_array();
    struct coverage all;

    c->call->action = str_from(action);

    bool is_complete = ask_nodes(c, nodes, &all, clauses);
    int64_t missing = (int64_t)(all.count - all.counted_count);

    if (!is_complete && missing > 0)
        add_clause(c->unknown,
                   admin_printf(c->admin, "%" PRId64 " partition%s not counted%s", missing,
                                missing == 1 ? " was" : "s were",
                                json_array_size(clauses) > 0 ? "" : ", for lack of a leader"));
    else if (!is_complete && json_array_size(clauses) == 0)
        add_clause(c->unknown, STR_LIT("leaders or topics have changed during the count"));
    for (size_t n = 0; !is_complete && n < json_array_size(clauses); n++)
        add_clause(c->unknown, row_value_text(json_array_get(clauses, n)));
    json_decref(clauses);
}

static void count_salvage(struct count *c, struct int32_array nodes)
{
    struct coverage one;
    int32_t fenced = 0;

    c->call->action = STR_LIT("salvage");
    for (int32_t n = 0; n < nodes.n; n++)
        if (ask_node(c, nodes.v[n], &one, c->unknown))
            fenced = MAX(fenced, one.fenced_count);
    if (c->concern == CONCERN_CONSENT && fenced > 0)
        add_clause(c->unknown,
                   admin_printf(c->admin, "%d stopped or fenced broker%s may have salvage entries",
                                fenced, words_plural(fenced)));
}

/* A change of one broker's configs concerns only that broker. */
static struct int32_array nodes_to_ask(struct count *c)
{
    struct admin *a = c->admin;
    int32_t *own = admin_alloc(a, 1, sizeof *own);

    if (c->call->resource_type == CONFIG_BROKER && parse_int32(c->call->resource_name, own))
        return (struct int32_array){own, 1};

    const struct errmsg why = a->why;
    const struct metadata_response *m = admin_metadata(a, NULL, 0);
    struct int32_array nodes = {NULL, m != NULL ? m->brokers.n : 0};

    a->why = why;
    nodes.v = admin_alloc(a, (size_t)nodes.n + 1, sizeof *nodes.v);
    for (int32_t n = 0; m != NULL && n < nodes.n; n++)
        nodes.v[n] = m->brokers.v[n].node_id;
    return nodes;
}

static void count_places(struct count *c, unsigned places)
{
    struct int32_array nodes = nodes_to_ask(c);

    json_array_clear(c->unknown);
    if (nodes.n == 0) {
        add_clause(c->unknown, STR_LIT("no broker can be asked"));
        c->has_lasting_failure = true;
        return;
    }
    if ((places & OF_LOGS) != 0)
        count_partitions(c, "logs", nodes);
    if ((places & OF_SALVAGE) != 0)
        count_salvage(c, nodes);
    if ((places & OF_RETIRED) != 0)
        count_partitions(c, "retired", (struct int32_array){nodes.v, 1});
}

/* After a restore, a script resumes the cleanup while leaders are still being elected, or while a
 * broker that has stopped is not fenced yet. Both pass soon. So if the command would ask for no
 * other reason, it waits. */
static bool is_worth_waiting(const struct count *c)
{
    return c->concern == CONCERN_IF_DUE && json_object_size(c->rows) == 0 &&
           json_array_size(c->unknown) > 0 && !c->has_lasting_failure;
}

json_t *plan_calls_count(struct admin *a, struct peer_plan_call *call, struct config_risk risk)
{
    struct count c = {a, call, json_object(), json_array(), risk.concern, false};
    struct admin_retry retry = {.deadline_ms = clock_now_ms() + wait_ms(a)};
    json_t *rows = json_array();

    do
        count_places(&c, risk.places);
    while (is_worth_waiting(&c) && admin_retry(&retry));
    for (void *at = json_object_iter(c.rows); at != NULL; at = json_object_iter_next(c.rows, at))
        json_array_append(rows, json_object_iter_value(at));
    json_decref(c.rows);
    rows_sort(rows, "topic cause");
    return json_pack("{so so}", "topics", rows, "unknown", c.unknown);
}
