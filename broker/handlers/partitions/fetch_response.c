/* broker/handlers/partitions/fetch_response.c -- makes a Fetch response from what was read. */
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/handlers/partitions/fetch_cold.h"
#include "broker/handlers/partitions/target.h"
#include "broker/network/client_notes.h"
#include "broker/network/worker.h"
#include "protocol/wire/fetch_tags.h"
#include "broker/replicas/scrubber.h"
#include "replication/replica_traffic.h"
#include "storage/log/log_age.h"
#include "storage/log/log_keep.h"

/* Once a response has this many bytes of producer snapshots, it gets no further one. */
#define PRODUCERS_BYTES_MAX ((size_t)8 * 1024 * 1024)

static enum err shown_error(const struct request *r, const struct fetch_item *item)
{
    enum err e = item->err;

    /* Clients before version 6 do not know the error and would not retry. */
    return e == ERR_KAFKA_STORAGE_ERROR && r->version <= 5 ? ERR_NOT_LEADER_OR_FOLLOWER : e;
}

static bool fill_aborted(struct request *r, const struct fetch *s, struct fetch_item *item,
                         struct fetch_response_partition_data *out)
{
    const struct log_read_result *read = &item->read.data;

    out->aborted_transactions.n = -1; /* null: not asked for */
    if (!s->read_committed || item->err != ERR_NONE)
        return true;
    if (!CODEC_ARRAY(&r->arena, out->aborted_transactions, (int64_t)read->aborted_count,
                     fetch_response_aborted_transaction))
        return false;
    for (size_t i = 0; i < read->aborted_count; i++) {
        out->aborted_transactions.v[i].producer_id = read->aborted[i].producer_id;
        out->aborted_transactions.v[i].first_offset = read->aborted[i].first_offset;
    }
    return true;
}

/* If the response has no room for the snapshot, the follower asks for it again. */
static bool fill_producers(struct request *r, struct fetch *s, const struct fetch_item *item,
                           struct fetch_response_partition_data *out)
{
    size_t size;

    if (s->producers_bytes > PRODUCERS_BYTES_MAX)
        return true;

    uint8_t *p = log_producers_before(replica_log(item->replica), item->at->fetch_offset, &size);
    bool whole = fetch_tags_set_producers(&r->arena, out, p, size);

    free(p);
    s->producers_bytes += size;
    return whole;
}

/* KP1: the follower keeps the same records as the leader when its log start offset follows. */
static bool fill_keep_order(struct request *r, const struct fetch_item *item,
                            struct fetch_response_partition_data *out)
{
    struct keep_order order;

    return item->replica == NULL ||
           !log_keep_order(replica_log(item->replica), item->at->log_start_offset, &order) ||
           fetch_tags_set_keep_order(&r->arena, out, &order);
}

/* AG3. A follower whose log begins anew also needs the ages of what the bucket has. */
static bool fill_ages(struct request *r, struct fetch *s, const struct fetch_item *item,
                      struct fetch_response_partition_data *out)
{
    bool has_earlier = fetch_tags_producers(out) != NULL;
    struct buffer claims;

    if (item->read.data.bytes == 0 && !has_earlier)
        return true;
    buffer_init(&claims, LOG_AGE_OFFER_BYTES_MAX);
    log_age_offer(replica_log(item->replica), item->at->fetch_offset, has_earlier, &claims);

    bool whole = fetch_tags_set_ages(&r->arena, out, buffer_bytes(&claims));

    s->producers_bytes += claims.size;
    buffer_deinit(&claims);
    return whole;
}

static bool fill_partition(struct request *r, struct fetch *s, struct fetch_item *item,
                           struct fetch_response_partition_data *out)
{
    bool whole = item->err == ERR_NONE;
    /* A follower that is out of range must know where to begin anew. */
    bool told = whole || (s->follower && item->err == ERR_OFFSET_OUT_OF_RANGE);

    out->partition_index = item->at->partition;
    out->error_code = err_to_wire(shown_error(r, item));
    out->high_watermark = told ? item->read.high_watermark : -1;
    out->last_stable_offset = whole ? item->read.last_stable_offset : -1;
    out->log_start_offset = told ? item->read.log_start_offset : -1;
    out->preferred_read_replica = whole ? item->preferred : -1;
    out->records = item->read.data.bytes > 0 ? RECORDS_QUEUE(&item->read.data.data)
                                             : (struct records){(const uint8_t *)"", 0, NULL};
    if (r->version >= 12 && item->read.diverging_epoch >= 0) {
        out->diverging_epoch.epoch = item->read.diverging_epoch;
        out->diverging_epoch.end_offset = item->read.diverging_end_offset;
    }
    if (item->tells_producers && !fill_producers(r, s, item, out))
        return false;
    if (s->follower && whole &&
        (!fetch_tags_set_leader_cleaning(&r->arena, out, &item->read.cleaning) ||
         !fill_keep_order(r, item, out) ||
         ((item->at->fetch_offset < item->read.high_watermark || item->tells_producers) &&
          !fill_ages(r, s, item, out))))
        return false;
    return fill_aborted(r, s, item, out);
}

static bool needs_leader(const struct fetch_item *item)
{
    return item->err == ERR_NOT_LEADER_OR_FOLLOWER || item->err == ERR_FENCED_LEADER_EPOCH;
}

/* KIP-951, for the partitions of the answer; `ids` has room for all. */
static void fill_leader(struct request *r, const struct fetch_item *item,
                        struct fetch_response_partition_data *out, int32_t *ids, int32_t *id_count)
{
    if (ids == NULL || !needs_leader(item))
        return;

    struct leader_hint hint =
        target_leader(r, target_topic(r, STR_NULL, &item->at->topic_id), item->at->partition);

    out->current_leader.leader_id = hint.id;
    out->current_leader.leader_epoch = hint.epoch;
    target_add_node(ids, id_count, hint.id);
}

/* Names are the image's: copied, for the answer may be encoded after it has gone. */
static bool fill_endpoints(struct request *r, const int32_t *ids, int32_t id_count)
{
    struct fetch_response *out = r->response;
    int32_t n = 0;

    if (id_count == 0)
        return true;
    if (!CODEC_ARRAY(&r->arena, out->node_endpoints, id_count, fetch_response_node_endpoint))
        return false;
    for (int32_t i = 0; i < id_count; i++) {
        struct fetch_response_node_endpoint *e = &out->node_endpoints.v[n];

        e->node_id = ids[i];
        if (!target_endpoint(r, ids[i], &e->host, &e->port, &e->rack))
            continue;
        if (!arena_str(&r->arena, e->host, &e->host) || !arena_str(&r->arena, e->rack, &e->rack))
            return false;
        n++;
    }
    out->node_endpoints.n = n;
    return true;
}

static bool same_topic(const struct fetch_partition *a, const struct fetch_partition *b)
{
    return uuid_eq(&a->topic_id, &b->topic_id) && str_eq(a->topic_name, b->topic_name);
}

/* `included`: the items of the answer, in order. Consecutive ones of a topic share an entry. */
static bool fill_response(struct request *r, struct fetch *s, const int32_t *included, int32_t n)
{
    struct fetch_response *out = r->response;
    struct int32_array ids = {0};
    int32_t id_count = 0, topics = 0;

    for (int32_t i = 0; i < n; i++)
        topics += i == 0 || !same_topic(s->items[included[i]].at, s->items[included[i - 1]].at);
    if (!CODEC_ARRAY(&r->arena, out->responses, topics, fetch_response_fetchable_topic_response) ||
        (r->version >= 16 && !s->hides_leaders && !CODEC_ARRAY_PLAIN(&r->arena, ids, n + 1)))
        return false;
    for (int32_t i = 0, t = 0; i < n; t++) {
        struct fetch_response_fetchable_topic_response *topic = &out->responses.v[t];
        const struct fetch_partition *first = s->items[included[i]].at;
        int32_t end = i;

        while (end < n && same_topic(first, s->items[included[end]].at))
            end++;
        topic->topic = str_is_null(first->topic_name) ? STR_EMPTY : first->topic_name;
        topic->topic_id = first->topic_id;
        if (!CODEC_ARRAY(&r->arena, topic->partitions, end - i, fetch_response_partition_data))
            return false;
        for (int32_t p = 0; i < end; p++, i++) {
            struct fetch_item *item = &s->items[included[i]];

            if (!fill_partition(r, s, item, &topic->partitions.v[p]))
                return false;
            fill_leader(r, item, &topic->partitions.v[p], ids.v, &id_count);
        }
    }
    return fill_endpoints(r, ids.v, id_count);
}

void fetch_respond_error(struct request *r, enum err e, int32_t session_id)
{
    struct fetch_response *out = r->response;

    out->error_code = err_to_wire(e);
    out->session_id = session_id;
    request_send(r);
}

/* Two responses depend on changes that no watch sees. A debugging consumer reads a follower's log
 * to its end, and a leader outside the consumer's rack may find a replica in it at any time. */
static bool may_become_idle(const struct request *r, const struct fetch *s,
                            const struct fetch_item *item)
{
    return item->read.at_end && (s->follower || s->replica_id == -1) &&
           (str_is_null(s->rack) || s->is_in_rack ||
            item->read.leader_id != r->home->config->node_id);
}

static struct fetch_outcome outcome_of(const struct request *r, const struct fetch *s,
                                       const struct fetch_item *item)
{
    bool whole = item->err == ERR_NONE;

    return (struct fetch_outcome){
        .err = item->err,
        .records_bytes = item->read.data.bytes,
        .high_watermark = whole ? item->read.high_watermark : -1,
        .last_stable_offset = whole ? item->read.last_stable_offset : -1,
        .log_start_offset = whole ? item->read.log_start_offset : -1,
        .preferred_read_replica = whole ? item->preferred : -1,
        .diverging = item->read.diverging_epoch >= 0,
        .tells_producers = item->tells_producers,
        .has_cleaned =
            item->read.cleaning.cleaned_offset != item->at->cleaning.leader_cleaned_offset,
        .at_end_of = may_become_idle(r, s, item) ? item->replica : NULL,
        .moves = item->read.moves,
    };
}

static void note_lag(const struct request *r, const struct fetch *s, const struct fetch_item *item)
{
    if (s->follower && item->err == ERR_NONE &&
        (item->read.data.more || item->read.held_back || item->is_loading))
        follower_lags_note(fetch_session_cache_lags(r->home->fetch_sessions), s->replica_id,
                           replica_log(item->replica), item->at->fetch_offset, item->lag_cause,
                           request_now_ns(r));
}

/* Records are sent without a look at their CRCs, so only the reader sees damage in them. */
static void note_resent(const struct request *r, const struct fetch_item *item)
{
    if (item->read.data.bytes > 0 && item->replica != NULL && r->home->scrubber != NULL &&
        replica_traffic_is_resent(item->replica, item->at->fetch_offset, request_now_ns(r)))
        scrubber_suspect(r->home->scrubber, log_identity(replica_log(item->replica)),
                         item->at->fetch_offset, item->read.data.bytes);
}

static void count_answer(struct request *r, const struct fetch *s)
{
    bool failed = false;
    size_t throttled = 0;

    for (int32_t i = 0; i < s->count; i++) {
        const struct fetch_item *item = &s->items[i];

        replica_traffic_on_fetch(item->replica, s->follower ? 0 : item->read.data.bytes,
                                 item->err != ERR_NONE);
        note_lag(r, s, item);
        note_resent(r, item);
        if (r->client != NULL && item->replica != NULL)
            client_notes_topic(r, CLIENT_READS, &log_identity(replica_log(item->replica))->topic_id,
                               s->read_committed ? 0 : CLIENT_TRAIT_UNCOMMITTED);
        failed = failed || item->err != ERR_NONE;
        throttled += item->read.throttled ? item->read.data.bytes : 0;
    }
    if (r->client != NULL)
        r->client->counts.read_bytes += (int64_t)s->bytes;
    throttle_count(replica_manager_leader_throttle(r->home->replicas), throttled,
                   request_now_ns(r));
    counter_add(s->follower ? &r->worker->metrics.replication_bytes_out
                            : &r->worker->metrics.bytes_out,
                s->bytes);
    if (failed)
        counter_add(&r->worker->metrics.failed_fetch_requests, 1);
}

static void send_filled(struct request *r, const struct fetch *s, int32_t partitions)
{
    count_answer(r, s);
    if (partitions > WORKER_TURN_ITEMS)
        request_send_large(r);
    else
        request_send(r);
}

static void respond_from_context(struct request *r, struct fetch *s)
{
    struct fetch_response *out = r->response;
    struct fetch_outcome *outcomes = arena_array(&r->arena, (size_t)s->count + 1, sizeof *outcomes);
    int32_t *included = arena_array(&r->arena, (size_t)s->count + 1, sizeof *included);
    int32_t n = 0;

    if (outcomes == NULL || included == NULL) {
        request_overflow(r);
        return;
    }
    for (int32_t i = 0; i < s->count; i++) {
        outcomes[i] = outcome_of(r, s, &s->items[i]);
        if (fetch_context_includes(s->context, i, &outcomes[i]))
            included[n++] = i;
    }

    enum err e = fetch_session_commit(s->context, outcomes, request_now_ns(r), &out->session_id);

    if (e != ERR_NONE) {
        fetch_respond_error(r, e, out->session_id);
        return;
    }
    if (!fill_response(r, s, included, n)) {
        request_overflow(r);
        return;
    }
    send_filled(r, s, n);
}

/* Divides `all` among the request's topics. As in fill_response(), consecutive partitions of a
 * topic share an entry. */
static bool fill_topics(struct request *r, struct fetch *s,
                        struct fetch_response_partition_data *all)
{
    const struct fetch_request *in = r->body;
    struct fetch_response *out = r->response;
    struct fetch_response_fetchable_topic_response *topic = NULL;
    int32_t position = 0;

    if (!CODEC_ARRAY(&r->arena, out->responses, MIN(in->topics.n, fetch_memo_count(s->memo)),
                     fetch_response_fetchable_topic_response))
        return false;
    out->responses.n = 0;
    for (int32_t i = 0; i < in->topics.n; i++) {
        const struct fetch_request_fetch_topic *t = &in->topics.v[i];

        if (t->partitions.n <= 0)
            continue;
        if (topic == NULL || !uuid_eq(&topic->topic_id, &t->topic_id) ||
            !str_eq(topic->topic, t->topic)) {
            topic = &out->responses.v[out->responses.n++];
            topic->topic = t->topic;
            topic->topic_id = t->topic_id;
            topic->partitions.v = all + position;
        }
        fetch_memo_fill(s->memo, position, t->partitions.n, all + position);
        topic->partitions.n += t->partitions.n;
        position += t->partitions.n;
    }
    return true;
}

static bool fill_from_memo(struct request *r, struct fetch *s)
{
    struct fetch_response_fetchable_topic_response all;
    struct int32_array ids = {0};
    int32_t id_count = 0;

    if (!CODEC_ARRAY(&r->arena, all.partitions, fetch_memo_count(s->memo),
                     fetch_response_partition_data) ||
        !fill_topics(r, s, all.partitions.v) ||
        (r->version >= 16 && !CODEC_ARRAY_PLAIN(&r->arena, ids, s->count + 1)))
        return false;
    for (int32_t i = 0; i < s->count; i++) {
        struct fetch_item *item = &s->items[i];
        struct fetch_response_partition_data *out =
            &all.partitions.v[fetch_memo_position(item->at)];
        struct fetch_outcome outcome = outcome_of(r, s, item);

        if (!fill_partition(r, s, item, out))
            return false;
        fill_leader(r, item, out, ids.v, &id_count);
        fetch_memo_note(s->memo, item->at, &outcome);
    }
    return fill_endpoints(r, ids.v, id_count);
}

/* R23: the request has waited in vain for the high watermark. Every client retries after this
 * error, which is not true of OFFSET_NOT_AVAILABLE in a Fetch. */
static void refuse_withheld(struct fetch *s)
{
    for (struct fetch_item *item = s->items; item < s->items + s->count; item++) {
        if (item->read.is_withheld && item->err == ERR_NONE && item->read.data.bytes == 0 &&
            item->read.diverging_epoch < 0)
            item->err = ERR_NOT_LEADER_OR_FOLLOWER;
    }
}

void fetch_respond(struct request *r)
{
    struct fetch *s = fetch_of(r);

    refuse_withheld(s);
    fetch_cold_end(s);
    if (s->memo == NULL)
        respond_from_context(r, s);
    else if (fill_from_memo(r, s))
        send_filled(r, s, fetch_memo_count(s->memo));
    else
        request_overflow(r);
}
