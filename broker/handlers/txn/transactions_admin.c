/* broker/handlers/txn/transactions_admin.c -- ListTransactions and DescribeTransactions (KIP-664).
 *
 * Both read the image after a barrier, on the pool. A transaction is complete from its decision on,
 * so Kafka's states PrepareCommit and PrepareAbort never show.
 */
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/handlers/handlers.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "broker/txn/txn_call.h"
#include "raft-meta/groups/regex.h"

/* The first four are those of enum txn_state. */
static const char *const state_names[] = {
    "Empty",         "Ongoing",      "CompleteCommit",    "CompleteAbort",
    "PrepareCommit", "PrepareAbort", "PrepareEpochFence", "Dead",
};

struct question {
    struct barrier_wait barrier;
    struct request *request;
    bool (*make)(struct request *r, const struct image *i);
    uint64_t now_ns;
    int64_t unix_ms; /* of the same moment */
};

static void on_barrier(struct barrier_wait *w)
{
    struct question *q = CONTAINER_OF(w, struct question, barrier);

    q->now_ns = env_now_ns(q->request->home->env);
    q->unix_ms = request_unix_ms(q->request);
    request_send_made(q->request, q->make);
}

static void answer_after_barrier(struct request *r,
                                 bool (*make)(struct request *r, const struct image *i))
{
    struct question *q = arena_alloc(&r->arena, sizeof *q);
    int64_t timeout_ms =
        config_number(r->home->config, request_image(r), "offsets.commit.timeout.ms");

    if (q == NULL) {
        request_overflow(r);
        return;
    }
    *q = (struct question){.request = r,
                           .make = make,
                           .barrier = {.loop = r->worker->loop,
                                       .done = on_barrier,
                                       .deadline_ns = after_ms(request_now_ns(r), timeout_ms)}};
    r->handler_state = q;
    raft_node_barrier(r->home->raft, &q->barrier);
}

/* The wall-clock time at which the id's last transaction began, or -1. */
static int64_t start_time_ms(const struct question *q, const struct txn_image *x)
{
    if (x->start_ms < 0)
        return -1;
    return q->unix_ms - cluster_time_age_ms(&q->request->home->images.time, x->start_ms, q->now_ns);
}

/* ---- ListTransactions ---- */

struct filter {
    const struct question *question;
    const struct image *image;
    uint32_t states; /* a bit for each of state_names */
    struct regex *pattern;
};

static int compare_ids(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;

    return (x > y) - (x < y);
}

static bool is_listed(const struct filter *f, const struct txn_image *x)
{
    const struct request *r = f->question->request;
    const struct list_transactions_request *in = r->body;
    int32_t epoch;

    if ((f->states & (1U << x->state)) == 0 ||
        txn_check_coordinator(r->home, f->image, x->id, &epoch) != ERR_NONE)
        return false;
    if (in->producer_id_filters.n > 0 &&
        bsearch(&x->producer_id, in->producer_id_filters.v, (size_t)in->producer_id_filters.n,
                sizeof(int64_t), compare_ids) == NULL)
        return false;
    if (in->duration_filter >= 0 &&
        f->question->unix_ms - start_time_ms(f->question, x) <= in->duration_filter)
        return false;
    if (f->pattern != NULL && !regex_matches(f->pattern, x->id.ptr, (size_t)x->id.len))
        return false;
    return authorize_allows_in(r, f->image, ACL_DESCRIBE, ACL_TRANSACTIONAL_ID, x->id);
}

static bool take_states(struct request *r, struct filter *f)
{
    const struct list_transactions_request *in = r->body;
    struct list_transactions_response *out = r->response;

    f->states = in->state_filters.n > 0 ? 0 : UINT32_MAX;
    if (!CODEC_ARRAY_PLAIN(&r->arena, out->unknown_state_filters, in->state_filters.n))
        return false;
    out->unknown_state_filters.n = 0;
    for (int32_t i = 0; i < in->state_filters.n; i++) {
        size_t s = 0;

        while (s < ARRAY_COUNT(state_names) && !str_eq_lit(in->state_filters.v[i], state_names[s]))
            s++;
        if (s < ARRAY_COUNT(state_names))
            f->states |= 1U << s;
        else
            out->unknown_state_filters.v[out->unknown_state_filters.n++] = in->state_filters.v[i];
    }
    return true;
}

/* The entry after `x`, or the first one. Monitoring asks for the few ongoing transactions. */
static const struct txn_image *next_candidate(const struct filter *f, const struct txn_image *x)
{
    const struct txn_table *t = image_txns(f->image);

    if (f->states == 1U << TXN_ONGOING)
        return txn_table_next_ongoing(t, x != NULL ? x->producer_id : -1);
    return txn_table_next(t, x != NULL ? x->id : STR_NULL);
}

static bool list_ids(struct request *r, const struct filter *f)
{
    struct list_transactions_response *out = r->response;
    int32_t count = 0;

    for (const struct txn_image *x = next_candidate(f, NULL); x != NULL; x = next_candidate(f, x))
        count += is_listed(f, x) ? 1 : 0;
    /* The budget is for what a client can make up, not for what the node has in memory anyway. */
    r->arena.bytes_max += (size_t)image_txns(f->image)->bytes;
    if (!CODEC_ARRAY(&r->arena, out->transaction_states, count,
                     list_transactions_response_transaction_state))
        return false;
    /* The meta thread may correct cluster time, so the duration filter may now find more. */
    out->transaction_states.n = 0;
    for (const struct txn_image *x = next_candidate(f, NULL);
         x != NULL && out->transaction_states.n < count; x = next_candidate(f, x)) {
        if (!is_listed(f, x))
            continue;

        struct list_transactions_response_transaction_state *to =
            &out->transaction_states.v[out->transaction_states.n++];

        to->transactional_id = x->id;
        to->producer_id = x->producer_id;
        to->transaction_state = str_from(state_names[x->state]);
    }
    return true;
}

static bool make_list(struct request *r, const struct image *i)
{
    struct list_transactions_request *in = r->body;
    struct list_transactions_response *out = r->response;
    struct filter f = {.question = r->handler_state, .image = i};
    struct str pattern = in->transactional_id_pattern;
    struct errmsg why;

    if (f.question->barrier.err != ERR_NONE) {
        out->error_code = err_to_wire(ERR_COORDINATOR_LOAD_IN_PROGRESS);
        return true;
    }
    if (pattern.len > 0) {
        f.pattern = regex_new(pattern.ptr, (size_t)pattern.len, why.text, sizeof why.text);
        if (f.pattern == NULL) {
            out->error_code = err_to_wire(ERR_INVALID_REGULAR_EXPRESSION);
            return true;
        }
    }
    if (in->producer_id_filters.n > 0)
        qsort(in->producer_id_filters.v, (size_t)in->producer_id_filters.n, sizeof(int64_t),
              compare_ids);

    bool fits = take_states(r, &f) && list_ids(r, &f);

    if (f.pattern != NULL)
        regex_free(f.pattern);
    return fits;
}

void handle_list_transactions(struct request *r)
{
    (void)request_response(r);
    answer_after_barrier(r, make_list);
}

/* ---- DescribeTransactions ---- */

/* Topics that the client may not describe are left out. */
static bool describe_partitions(struct request *r, const struct image *i, const struct txn_image *x,
                                struct describe_transactions_response_transaction_state *out)
{
    int32_t *numbers = arena_array(&r->arena, (size_t)txn_partition_count(x) + 1, sizeof *numbers);
    struct describe_transactions_response_topic_data *topic = NULL;
    struct uuid last = {{0}};
    int32_t topic_count = 0;

    for (struct txn_walk w = txn_walk_of(x); txn_walk_next(&w); last = w.at.topic)
        topic_count += topic_count == 0 || !uuid_eq(&w.at.topic, &last) ? 1 : 0;
    if (numbers == NULL || !CODEC_ARRAY(&r->arena, out->topics, topic_count,
                                        describe_transactions_response_topic_data))
        return false;
    out->topics.n = 0;
    last = (struct uuid){{0}};
    for (struct txn_walk w = txn_walk_of(x); txn_walk_next(&w);) {
        struct topic_partition p = w.at;

        if (!uuid_eq(&p.topic, &last)) {
            const struct topic_image *t = image_topic_by_id(i, &p.topic);

            last = p.topic;
            topic = NULL;
            if (t != NULL && authorize_allows_in(r, i, ACL_DESCRIBE, ACL_TOPIC, t->name)) {
                topic = &out->topics.v[out->topics.n++];
                topic->topic = t->name;
                topic->partitions.v = numbers;
            }
        }
        if (topic != NULL) {
            *numbers++ = p.partition;
            topic->partitions.n++;
        }
    }
    return true;
}

static bool make_descriptions(struct request *r, const struct image *i)
{
    const struct question *q = r->handler_state;
    struct describe_transactions_response *out = r->response;

    for (int32_t n = 0; n < out->transaction_states.n; n++) {
        struct describe_transactions_response_transaction_state *to = &out->transaction_states.v[n];
        const struct txn_image *x = txn_table_find(image_txns(i), to->transactional_id);
        int32_t epoch;

        if (to->error_code != 0)
            continue;

        enum err e = txn_check_coordinator(r->home, i, to->transactional_id, &epoch);

        if (e == ERR_NONE && q->barrier.err != ERR_NONE)
            e = ERR_COORDINATOR_NOT_AVAILABLE;
        if (e != ERR_NONE || x == NULL) {
            to->error_code = err_to_wire(e != ERR_NONE ? e : ERR_TRANSACTIONAL_ID_NOT_FOUND);
            continue;
        }
        to->transaction_state = str_from(state_names[x->state]);
        to->transaction_timeout_ms = x->timeout_ms;
        to->transaction_start_time_ms = start_time_ms(q, x);
        to->producer_id = x->producer_id;
        to->producer_epoch = x->producer_epoch;
        if (!describe_partitions(r, i, x, to))
            return false;
    }
    return true;
}

void handle_describe_transactions(struct request *r)
{
    const struct describe_transactions_request *in = r->body;
    struct describe_transactions_response *out = request_response(r);

    REQUEST_ARRAY(r, out->transaction_states, in->transactional_ids.n,
                  describe_transactions_response_transaction_state);
    for (int32_t i = 0; i < in->transactional_ids.n; i++) {
        out->transaction_states.v[i].transactional_id = in->transactional_ids.v[i];
        out->transaction_states.v[i].error_code =
            err_to_wire(authorize_item(r, in->transactional_ids.v[i]));
    }
    answer_after_barrier(r, make_descriptions);
}
