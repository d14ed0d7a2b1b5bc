/* broker/handlers/partitions/delete_records.c -- DeleteRecords: the start of a partition moves up
 * [H34].
 *
 * The leader moves its own start at once, unless a follower is restarting its log (R21). The answer
 * waits until every live replica has moved too (the low watermark), or the timeout is over, and
 * until the new start is on stable storage.
 *
 * A follower that has moved shows that we still lead. But one that is away and eligible all the
 * same (KIP-966) is not waited for, and may lead by now without our knowing: then the answer needs
 * a linearizable check [H48h].
 *
 * The start offset of a tiered partition is in the image, so the leader proposes it (TS6). The
 * outcome comes once this node's image has it, and every later leader is elected after it. The
 * replicas follow the image. The response still waits for their local starts as above, because
 * those are all that remains if the topic's tiering ends (R12).
 */
#include <inttypes.h>

#include "broker/context/node_context.h"
#include "broker/context/tier_view.h"
#include "broker/events/recorder.h"
#include "broker/events/sentence.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/partitions/target.h"
#include "broker/handlers/partitions/waiter.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "broker/replicas/kept_rules.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/fsm/fsm_tier.h"
#include "storage/log/log_keep.h"

struct deletion {
    struct delete_records_response_delete_records_partition_result *out;
    struct replica *replica;
    int64_t requested;
    int32_t leader_epoch; /* before the check */
    /* Its start is saved in the turn of this directory, even if the log moves to another one
     * meanwhile. It is 0 if the deletion has failed. */
    int pool_set;
    bool waits, needs_check, has_moved;
    /* Of a tiered partition. */
    bool is_tiered, is_unproposed;
    struct uuid topic_id, folder;
    int64_t old_start;
};

struct delete_records {
    struct waiter waiter; /* first: waiter_of() */
    int saving_set;       /* the pool set of the log directory whose starts are being saved */
    struct barrier_wait barrier;
    struct request *request;
    struct deletion *deletions;
    int32_t count, waiting;
    int32_t unproposed;
};

static void release_replica(void *p)
{
    replica_unref(p);
}

static void settle(struct delete_records *s, struct deletion *d, enum err e)
{
    if (e == ERR_UNKNOWN_TOPIC_OR_PARTITION && d->replica != NULL)
        e = target_removed(s->request, d->replica, false);
    d->out->error_code = err_to_wire(e);
    if (d->waits)
        s->waiting--;
    d->waits = false;
}

/* The checks are those of replica_delete_records(). */
static void begin_tiered(struct delete_records *s, const struct tier_view *v, int64_t offset,
                         struct keep_order keep, struct deletion *d)
{
    int64_t high_watermark;
    enum err e = replica_end_offset(d->replica, -1, REPLICA_END_HIGH_WATERMARK, false,
                                    &high_watermark, &d->leader_epoch);

    if (e == ERR_OFFSET_NOT_AVAILABLE) /* the high watermark may still rise */
        e = offset >= 0 && offset <= high_watermark ? ERR_NONE : ERR_LEADER_NOT_AVAILABLE;
    d->is_tiered = true;
    d->requested = offset == -1 ? high_watermark : offset;
    if (e == ERR_NONE && (d->requested < 0 || d->requested > high_watermark))
        e = ERR_OFFSET_OUT_OF_RANGE;
    settle(s, d, e);
    if (e != ERR_NONE)
        return;
    d->topic_id = v->topic_id;
    d->folder = v->place.folder;
    d->old_start = tier_view_start(v, log_start_offset(replica_log(d->replica)));
    d->is_unproposed = d->requested > v->state.start_offset;
    s->unproposed += d->is_unproposed;
    keep.from_offset = d->old_start;
    keep.below_offset = d->requested;
    if (d->requested > v->state.end_offset) /* otherwise a restore finds them in the bucket */
        log_keep(replica_log(d->replica), &keep);
    d->waits = true;
    s->waiting++;
}

static void begin(struct request *r, struct delete_records *s, struct str topic, int64_t offset,
                  struct deletion *d)
{
    const struct topic_image *t = target_topic(r, topic, NULL);
    enum err e = authorize_item(r, topic);

    if (e == ERR_NONE)
        e = target_check_writable(r, t, ERR_POLICY_VIOLATION, NULL);
    if (e == ERR_NONE)
        e = target_whole_replica(r, t, d->out->partition_index, &d->replica);
    if (e == ERR_NONE) {
        int64_t start = log_start_offset(replica_log(d->replica));
        struct keep_order keep = kept_rules_order(r->home->config, request_image(r), t);
        struct tier_view v;

        arena_hold(&r->arena, d->replica, release_replica);
        if (!target_topic_is_internal(t) &&
            tier_view_of(request_image(r), &t->id, d->out->partition_index, &v)) {
            begin_tiered(s, &v, offset, keep, d);
            return;
        }
        e = target_topic_is_internal(t)
                ? ERR_INVALID_TOPIC_EXCEPTION
                : replica_delete_records(d->replica, offset, &keep, &d->requested,
                                         &d->out->low_watermark);
        d->has_moved = e == ERR_NONE && d->requested > start;
    }
    if (e != ERR_NONE || d->out->low_watermark >= d->requested) {
        settle(s, d, e);
        return;
    }
    d->waits = true;
    s->waiting++;
}

/* The records are gone even if the request times out, so this does not wait for the response. */
static void record_deletions(struct request *r, struct str topic, const struct deletion *d,
                             int32_t count)
{
    struct event e =
        event_at_node(EVENT_RECORDS_DELETED, r->home->config->node_id, topic, r->principal->name);
    struct sentence list = {0};

    e.partition_count = 0;
    for (int32_t i = 0; i < count; i++) {
        if (d[i].has_moved)
            sentence_add(&list, "%spartition %d below offset %" PRId64,
                         e.partition_count++ > 0 ? ", " : "", d[i].out->partition_index,
                         d[i].requested);
    }
    if (e.partition_count > 0)
        recorder_observe(r->home->recorder, e, "records of topic %.*s were deleted: %s",
                         STR_ARG(topic), list.text);
}

/* If tiering has begun during the wait, the local retention may have moved the local starts, while
 * the bucket still has the records. The client repeats the request after this error. */
static enum err check_tiered_start(struct request *r, struct deletion *d)
{
    const struct log *log = replica_log(d->replica);
    int64_t start = tier_view_log_start(request_image(r), &log_identity(log)->topic_id,
                                        d->out->partition_index, log_start_offset(log));

    d->out->low_watermark = start < d->requested ? -1 : MIN(d->out->low_watermark, start);
    return start < d->requested ? ERR_NOT_LEADER_OR_FOLLOWER : ERR_NONE;
}

static void look(struct delete_records *s, struct deletion *d)
{
    enum err e = ERR_NONE;

    if (d->waits && replica_deleted(d->replica, d->requested, &d->out->low_watermark, &e))
        settle(s, d, e == ERR_NONE ? check_tiered_start(s->request, d) : e);
    if (d->is_tiered) /* the replicas report their local starts */
        d->out->low_watermark = MIN(d->out->low_watermark, MAX(d->requested, d->old_start));
}

/* [pool] The new starts outlive a crash before anyone hears of them. */
static void save(struct request *r)
{
    struct delete_records *s = r->handler_state;

    for (int32_t i = 0; i < s->count; i++) {
        if (s->deletions[i].pool_set == s->saving_set)
            log_settle_start(replica_log(s->deletions[i].replica));
    }
    for (int32_t i = 0; i < s->count; i++) {
        struct deletion *d = &s->deletions[i];

        if (d->pool_set == s->saving_set && !log_save_start(replica_log(d->replica), d->requested))
            d->out->error_code = err_to_wire(ERR_KAFKA_STORAGE_ERROR);
    }
}

static void save_next_directory(struct request *r)
{
    struct delete_records *s = r->handler_state;
    int next = POOL_SETS_MAX;

    for (int32_t i = 0; i < s->count; i++)
        if (s->deletions[i].pool_set > s->saving_set)
            next = MIN(next, s->deletions[i].pool_set);
    if (next == POOL_SETS_MAX) {
        request_send(r);
        return;
    }
    r->pool_set = s->saving_set = next;
    request_on_pool(r, JOB_SYNC, save, save_next_directory);
}

static void save_all(struct delete_records *s)
{
    for (struct deletion *d = s->deletions; d < s->deletions + s->count; d++)
        d->pool_set = d->out->error_code == ERR_NONE
                          ? log_dir_pool_set(log_directory(replica_log(d->replica)))
                          : 0;
    save_next_directory(s->request);
}

static void on_checked(struct barrier_wait *w)
{
    struct delete_records *s = CONTAINER_OF(w, struct delete_records, barrier);
    struct request *r = s->request;

    for (int32_t i = 0; i < s->count; i++) {
        struct deletion *d = &s->deletions[i];

        if (!d->needs_check)
            continue;

        const struct partition_image *p = target_partition_of(r, d->replica);

        if (w->err != ERR_NONE)
            settle(s, d, ERR_REQUEST_TIMED_OUT);
        else if (p == NULL)
            settle(s, d, ERR_UNKNOWN_TOPIC_OR_PARTITION);
        else if (p->leader != r->home->config->node_id || p->leader_epoch != d->leader_epoch)
            settle(s, d, ERR_NOT_LEADER_OR_FOLLOWER);
        if (d->out->error_code != ERR_NONE)
            d->out->low_watermark = -1;
    }
    save_all(s);
}

static void finish(struct request *r)
{
    struct delete_records *s = r->handler_state;
    bool any = false;

    for (int32_t i = 0; i < s->count; i++) {
        struct deletion *d = &s->deletions[i];
        const struct partition_image *p =
            d->out->error_code == ERR_NONE ? target_partition_of(r, d->replica) : NULL;

        if (p != NULL && p->elr_count + p->last_known_elr_count > 0) {
            d->leader_epoch = p->leader_epoch;
            d->needs_check = any = true;
        }
    }
    if (any)
        raft_node_barrier(r->home->raft, &s->barrier);
    else
        on_checked(&s->barrier);
}

static void check(struct request *r)
{
    struct delete_records *s = r->handler_state;

    for (int32_t i = 0; i < s->count; i++) {
        struct deletion *d = &s->deletions[i];

        if (!d->waits || !waiter_take_woken(&s->waiter, i))
            continue;
        waiter_watch(&s->waiter, i, d->replica, -1);
        look(s, d);
        if (!d->waits)
            waiter_unwatch(&s->waiter, i);
    }
    if (s->waiting == 0)
        waiter_stop(&s->waiter, finish);
}

static void expire(struct request *r)
{
    struct delete_records *s = r->handler_state;

    for (int32_t i = 0; i < s->count; i++) {
        look(s, &s->deletions[i]);
        if (s->deletions[i].waits)
            settle(s, &s->deletions[i], ERR_REQUEST_TIMED_OUT);
    }
    waiter_stop(&s->waiter, finish);
}

static void wait_for_replicas(struct request *r)
{
    struct delete_records *s = r->handler_state;

    if (s->waiting == 0) {
        finish(r);
        return;
    }
    if (!waiter_init(&s->waiter, r, s->count, check, expire)) {
        request_overflow(r);
        return;
    }
    waiter_set_deadline(&s->waiter, s->barrier.deadline_ns);
    check(r); /* nothing stands in a list yet: it looks at all */
}

/* ---- tiered partitions ---- */

/* After a timeout the records may have been deleted or not. */
static enum err error_of_proposal(const struct proposal *p, size_t item)
{
    if (p->err != ERR_NONE)
        return ERR_REQUEST_TIMED_OUT;

    enum err e =
        (enum err)(p->outcome->error != 0 ? p->outcome->error : p->outcome->items[item]->error);

    return e == ERR_NONE || e == ERR_UNKNOWN_TOPIC_OR_PARTITION ? e : ERR_NOT_LEADER_OR_FOLLOWER;
}

static void propose_next(struct request *r);

static void on_proposed(struct request *r)
{
    const struct delete_records_request *in = r->body;
    struct delete_records *s = r->handler_state;
    struct deletion *d = s->deletions;
    size_t item = 0;

    for (int32_t t = 0; t < in->topics.n; t++) {
        struct deletion *first = d;

        for (; d < first + in->topics.v[t].partitions.n; d++) {
            d->has_moved = false;
            if (!d->is_unproposed || item == TIER_ITEMS_MAX)
                continue;
            d->is_unproposed = false;
            s->unproposed--;

            enum err e = error_of_proposal(&r->proposal, item++);

            if (e != ERR_NONE)
                settle(s, d, e);
            d->has_moved = e == ERR_NONE && d->requested > d->old_start;
        }
        record_deletions(r, in->topics.v[t].name, first, (int32_t)(d - first));
    }
    propose_next(r);
}

static void fill_item(struct deletion *d, MetaTierAdvance__Item *item)
{
    meta_tier_advance__item__init(item);
    item->topic_id = (ProtobufCBinaryData){sizeof d->topic_id.b, d->topic_id.b};
    item->folder = (ProtobufCBinaryData){sizeof d->folder.b, d->folder.b};
    item->partition = d->out->partition_index;
    item->leader_epoch = d->leader_epoch;
    item->start_offset = d->requested;
}

/* Returns NULL without memory. */
static MetaCommand *next_command(struct request *r, struct delete_records *s)
{
    size_t count = (size_t)MIN(s->unproposed, TIER_ITEMS_MAX);
    MetaCommand *command = arena_alloc(&r->arena, sizeof *command);
    MetaTierAdvance *body = arena_alloc(&r->arena, sizeof *body);
    MetaTierAdvance__Item *items = arena_array(&r->arena, count, sizeof *items);
    MetaTierAdvance__Item **list = arena_array(&r->arena, count, sizeof(MetaTierAdvance__Item *));

    if (command == NULL || body == NULL || items == NULL || list == NULL)
        return NULL;
    meta_command__init(command);
    meta_tier_advance__init(body);
    command->body_case = META_COMMAND__BODY_TIER_ADVANCE;
    command->tier_advance = body;
    body->items = list;
    for (struct deletion *d = s->deletions; body->n_items < count; d++) {
        if (!d->is_unproposed)
            continue;
        list[body->n_items] = &items[body->n_items];
        fill_item(d, list[body->n_items++]);
    }
    return command;
}

static void propose_next(struct request *r)
{
    struct delete_records *s = r->handler_state;
    uint64_t left_ns = elapsed_ns(s->barrier.deadline_ns, request_now_ns(r));
    MetaCommand *command;

    if (s->unproposed == 0)
        wait_for_replicas(r);
    else if ((command = next_command(r, s)) == NULL)
        request_overflow(r);
    else
        request_propose(r, command, (int32_t)(left_ns / 1000000), on_proposed);
}

void handle_delete_records(struct request *r)
{
    const struct delete_records_request *in = r->body;
    struct delete_records_response *out = request_response(r);
    struct delete_records *s = arena_alloc(&r->arena, sizeof *s);
    int64_t count = 0;

    for (int32_t t = 0; t < in->topics.n; t++)
        count += in->topics.v[t].partitions.n;
    if (s == NULL ||
        (s->deletions = arena_array(&r->arena, (size_t)count + 1, sizeof *s->deletions)) == NULL) {
        request_overflow(r);
        return;
    }
    r->handler_state = s;
    s->request = r;
    s->barrier = (struct barrier_wait){
        .loop = r->worker->loop,
        .done = on_checked,
        .deadline_ns = request_now_ns(r) + (uint64_t)MAX(in->timeout_ms, 0) * 1000000u,
    };
    REQUEST_ARRAY(r, out->topics, in->topics.n,
                  delete_records_response_delete_records_topic_result);
    for (int32_t t = 0; t < in->topics.n; t++) {
        int32_t first = s->count;

        out->topics.v[t].name = in->topics.v[t].name;
        REQUEST_ARRAY(r, out->topics.v[t].partitions, in->topics.v[t].partitions.n,
                      delete_records_response_delete_records_partition_result);
        for (int32_t p = 0; p < in->topics.v[t].partitions.n; p++) {
            struct deletion *d = &s->deletions[s->count++];

            d->out = &out->topics.v[t].partitions.v[p];
            d->out->partition_index = in->topics.v[t].partitions.v[p].partition_index;
            d->out->low_watermark = -1;
            begin(r, s, in->topics.v[t].name, in->topics.v[t].partitions.v[p].offset, d);
        }
        record_deletions(r, in->topics.v[t].name, s->deletions + first, s->count - first);
    }
    propose_next(r);
}
