#include "broker/handlers/share/share_request.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/handlers/groups/group.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_group.h"

/* As in Kafka, a member id is at most as long as a UUID with hyphens. */
#define SHARE_MEMBER_ID_BYTES_MAX 36
/* Most clients give up on a request after 30 s. */
#define ACKNOWLEDGE_WAIT_MS 25000

static struct share_request *common_of(struct request *r)
{
    return r->handler_state;
}

/* ---- items ---- */

static void on_wake(struct share_wait *wait)
{
    struct share_item *item = CONTAINER_OF(wait, struct share_item, wait);

    atomic_store(&item->is_due, true);
    waiter_check_later(&item->common->waiter);
}

void share_item_init(struct share_item *item, struct share_request *c, const struct uuid *topic_id,
                     int32_t partition)
{
    *item = (struct share_item){.place = {*topic_id, partition}, .common = c, .wait.wake = on_wake};
}

static void close_seat(void *seat)
{
    share_seat_close(seat);
}

enum err share_item_open(struct request *r, struct share_item *item)
{
    const struct share_session_request *q = &item->common->asked;
    const struct uuid *id = &item->place.topic_id;
    struct share_seat *none = NULL, *seat;
    enum err e = authorize_is_enabled(r)
                     ? authorize_topic_id(r, ACL_READ, id, target_topic(r, STR_NULL, id))
                     : ERR_NONE;

    if (item->seat == NULL && item->entry != NULL)
        item->seat = atomic_load(&item->entry->seat);
    if (e != ERR_NONE || item->seat != NULL)
        return e;
    e = share_seat_open(r->worker, q->group, q->member, id, item->place.partition, &seat);
    if (e != ERR_NONE)
        return e;
    if (item->entry == NULL || !atomic_compare_exchange_strong(&item->entry->seat, &none, seat))
        arena_hold(&r->arena, seat, close_seat);
    item->seat = seat;
    return ERR_NONE;
}

void share_item_cancel(struct share_item *item)
{
    if (item->has_waited)
        share_seat_cancel(item->seat, &item->wait);
    item->has_waited = false;
}

/* ---- the session ---- */

/* Clients retry this error silently, so the operator needs the log line. */
static enum err refuse_for_limit(struct request *r, enum err e, struct str *message)
{
    _Static_assert(SHARE_SESSION_PARTITIONS_MAX == 20000, "the message names the limit");
    _Static_assert(SHARE_SESSIONS_PARTITIONS_MAX == 2000000, "the message names the limit");
    const char *reason =
        e == ERR_TOO_LARGE
            ? "A share session may have 20000 partitions, and all sessions of a node 2000000."
            : "This node has as many share sessions as group.share.max.share.sessions allows.";

    if (worker_first_offence(r->worker, request_peer_host(r), reason))
        log_warn(r->home->logger, "share", "%s: %s was refused (logged once per peer). %s",
                 request_peer(r), r->api->name, reason);
    *message = str_from(reason);
    return ERR_SHARE_SESSION_LIMIT_REACHED;
}

enum err share_request_check(struct request *r, const struct share_request *c,
                             int64_t partition_count, struct str *message)
{
    if (image_feature(request_image(r), "fluxmq.version") < SHARE_GROUPS_LEVEL) {
        *message =
            request_text(r, "Share groups need fluxmq.version %d. Run `fluxmq feature upgrade`.",
                         SHARE_GROUPS_LEVEL);
        return ERR_UNSUPPORTED_VERSION;
    }
    if (!group_id_is_valid(c->asked.group) || c->asked.group.len > GROUP_ID_MAX) {
        *message = str_from("The group id is empty or invalid.");
        return ERR_INVALID_REQUEST;
    }
    if (c->asked.member.len <= 0 || c->asked.member.len > SHARE_MEMBER_ID_BYTES_MAX) {
        *message = request_text(r, "A member id has 1 to %d bytes.", SHARE_MEMBER_ID_BYTES_MAX);
        return ERR_INVALID_REQUEST;
    }
    if (partition_count > SHARE_SESSION_PARTITIONS_MAX)
        return refuse_for_limit(r, ERR_TOO_LARGE, message);
    return ERR_NONE;
}

/* The response has one code for a partition, so two lists of acknowledgements are refused. */
static void merge(struct share_item *item, const struct share_item *repeated)
{
    if (item->ack_count == 0)
        *item = *repeated;
    else if (repeated->ack_count > 0)
        item->ack_err = ERR_INVALID_REQUEST;
}

bool share_request_sort(struct request *r, struct share_request *c)
{
    struct share_places *added = &c->asked.added;
    int32_t n = 0;

    qsort(c->named, (size_t)c->named_count, sizeof *c->named, share_place_compare);
    for (int32_t i = 0; i < c->named_count; i++) {
        if (n > 0 && share_place_compare(&c->named[n - 1], &c->named[i]) == 0)
            merge(&c->named[n - 1], &c->named[i]);
        else
            c->named[n++] = c->named[i];
    }
    c->named_count = n;
    if (r->api->key != API_SHARE_FETCH)
        return true;
    if (!CODEC_ARRAY_PLAIN(&r->arena, *added, n))
        return false;
    for (int32_t i = 0; i < n; i++)
        added->v[i] = c->named[i].place;
    return true;
}

static void finish_use(void *use)
{
    share_session_finish(use);
}

enum err share_request_begin(struct request *r, struct share_request *c, struct str *message)
{
    enum err e = share_session_begin(r, &c->asked, &c->use);

    if (e == ERR_TOO_LARGE || e == ERR_SHARE_SESSION_LIMIT_REACHED)
        return refuse_for_limit(r, e, message);
    if (e != ERR_NONE)
        return e;
    arena_hold(&r->arena, &c->use, finish_use);
    r->handler_state = c;
    for (int32_t i = 0; i < c->named_count; i++) {
        c->named[i].entry = share_roster_find(c->use.roster, &c->named[i].place);
        c->named[i].is_named = true;
    }
    return ERR_NONE;
}

/* ---- acknowledgements ---- */

static bool renews(const struct share_item *item)
{
    for (int32_t i = 0; i < item->ack_count; i++) {
        const struct share_ack *a = &item->acks[i];

        if (a->type_count > 0 && memchr(a->types, SHARE_ACK_RENEW, (size_t)a->type_count) != NULL)
            return true;
    }
    return false;
}

static enum err acknowledge(struct request *r, struct share_item *item)
{
    enum err e = share_item_open(r, item);

    if (e != ERR_NONE || item->ack_count == 0)
        return e;
    if (!item->common->is_renew_ack && renews(item))
        return ERR_INVALID_REQUEST;
    e = share_seat_acknowledge(item->seat, r->worker, item->acks, item->ack_count, &item->wait);
    item->has_waited = e == ERR_AGAIN;
    return e;
}

/* How many records the item's valid acknowledgements accept or reject. */
static int64_t finished_count(const struct share_item *item)
{
    int64_t count = 0;

    for (int32_t i = 0; i < item->ack_count; i++) {
        const struct share_ack *a = &item->acks[i];
        int64_t span = MIN(a->last_offset - a->first_offset, (int64_t)INT32_MAX) + 1;

        for (int32_t k = 0; k < a->type_count; k++)
            if (a->types[k] == SHARE_ACK_ACCEPT || a->types[k] == SHARE_ACK_REJECT)
                count += a->type_count == 1 ? span : 1;
    }
    return count;
}

/* SH7: acknowledgements that came too late show the member's pace too. */
static void measure_pace(struct request *r, struct share_request *c)
{
    int64_t in_time = 0, late = 0;

    for (int32_t i = 0; i < c->named_count; i++) {
        enum err e = c->named[i].ack_err;

        if (e == ERR_NONE || e == ERR_AGAIN)
            in_time += finished_count(&c->named[i]);
        else if (e == ERR_INVALID_RECORD_STATE)
            late += finished_count(&c->named[i]);
    }
    if (in_time + late == 0)
        return;
    share_pace_on_finished(&c->use.pace, in_time + late, late > 0, c->use.lock_duration_ms,
                           loop_now_ns(r->worker->loop));
    share_session_note_pace(&c->use);
}

/* Cancelling takes the lock under which on_wake() runs, so no other thread uses the request after
 * this. */
static void end_waits(struct share_request *c)
{
    for (int32_t i = 0; i < c->named_count; i++) {
        struct share_item *item = &c->named[i];

        share_item_cancel(item);
        if (item->ack_err == ERR_AGAIN)
            item->ack_err = item->is_due ? item->wait.result : ERR_REQUEST_TIMED_OUT;
    }
    waiter_stop(&c->waiter, c->on_acknowledged);
}

/* This also runs when the connection ends. A peer that has only closed its side still reads. */
static void check_acknowledged(struct request *r)
{
    struct share_request *c = common_of(r);
    uint64_t deadline_ns = after_ms(r->started_ns, ACKNOWLEDGE_WAIT_MS);

    while (c->confirmed_count < c->named_count &&
           (!c->named[c->confirmed_count].has_waited || c->named[c->confirmed_count].is_due))
        c->confirmed_count++;
    if (c->confirmed_count == c->named_count || r->conn == NULL || request_now_ns(r) >= deadline_ns)
        end_waits(c);
    else
        waiter_set_deadline(&c->waiter, deadline_ns);
}

void share_request_acknowledge(struct request *r)
{
    struct share_request *c = common_of(r);

    if (!waiter_init(&c->waiter, r, 0, check_acknowledged, check_acknowledged)) {
        request_overflow(r);
        return;
    }
    for (int32_t i = 0; i < c->named_count; i++) {
        struct share_item *item = &c->named[i];

        if (item->ack_err == ERR_NONE &&
            (item->ack_count > 0 || r->api->key == API_SHARE_ACKNOWLEDGE))
            item->ack_err = acknowledge(r, item);
    }
    measure_pace(r, c);
    if (c->asked.epoch == SHARE_SESSION_CLOSE)
        share_session_close(&c->use);
    check_acknowledged(r);
}

/* ---- the response ---- */

static struct str explain(enum err e)
{
    switch (e) {
    case ERR_INVALID_RECORD_STATE:
        return str_from("The member does not hold a record, for example because its lock has "
                        "expired, or the group does not allow renewal.");
    case ERR_INVALID_REQUEST:
        return str_from("The acknowledgements overlap, descend, have an invalid type, or name "
                        "offsets that were never delivered.");
    case ERR_TOO_LARGE:
        return str_from("The node has reached its limit of share partitions or of their members.");
    case ERR_GROUP_MAX_SIZE_REACHED:
        return str_from("The cluster has too many share partitions, or its metadata is full.");
    default:
        return STR_NULL;
    }
}

/* The Java client passes any code of an acknowledgement to the application's callback. */
int16_t share_item_ack_code(const struct share_item *item, struct str *message)
{
    *message = explain(item->ack_err);
    return err_to_wire(item->ack_err == ERR_TOO_LARGE ? ERR_UNKNOWN_SERVER_ERROR : item->ack_err);
}

/* For a code that it does not expect, the Java client's poll() throws IllegalStateException. */
int16_t share_item_fetch_code(const struct share_item *item, struct str *message)
{
    enum err e = item->fetch_err;

    switch (e) {
    case ERR_NONE:
    case ERR_NOT_LEADER_OR_FOLLOWER:
    case ERR_FENCED_LEADER_EPOCH:
    case ERR_UNKNOWN_LEADER_EPOCH:
    case ERR_KAFKA_STORAGE_ERROR:
    case ERR_OFFSET_NOT_AVAILABLE:
    case ERR_UNKNOWN_TOPIC_OR_PARTITION:
    case ERR_UNKNOWN_TOPIC_ID:
    case ERR_TOPIC_AUTHORIZATION_FAILED:
        return err_to_wire(e);
    default:
        *message = str_is_null(explain(e)) ? str_from(err_name(e)) : explain(e);
        return err_to_wire(ERR_UNKNOWN_SERVER_ERROR);
    }
}

static bool needs_leader(enum err e)
{
    return e == ERR_NOT_LEADER_OR_FOLLOWER || e == ERR_FENCED_LEADER_EPOCH;
}

struct leader_hint share_item_leader(struct request *r, const struct share_item *item)
{
    struct share_request *c = item->common;
    struct leader_hint hint = {-1, -1};

    if (!needs_leader(item->ack_err) && !needs_leader(item->fetch_err))
        return hint;
    if (c->leaders.v == NULL)
        c->leaders.v = arena_array(&r->arena, (size_t)c->named_count + (size_t)c->use.roster->count,
                                   sizeof *c->leaders.v);
    if (c->leaders.v == NULL)
        return hint;
    hint =
        target_leader(r, target_topic(r, STR_NULL, &item->place.topic_id), item->place.partition);
    target_add_node(c->leaders.v, &c->leaders.n, hint.id);
    return hint;
}

bool share_request_endpoint(struct request *r, int32_t id, struct str *host, int32_t *port,
                            struct str *rack)
{
    return target_endpoint(r, id, host, port, rack) && arena_str(&r->arena, *host, host) &&
           arena_str(&r->arena, *rack, rack);
}
