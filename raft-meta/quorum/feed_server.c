/* raft-meta/quorum/feed_server.c -- see feed_server.h. */
#include "raft-meta/quorum/feed_server.h"

#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "protocol/wire/api.h"
#include "raft-meta/fsm/concerns.h"
#include "raft-meta/quorum/feed_offer.h"
#include "raft-meta/quorum/feed_run.h"
#include "raft-meta/quorum/feed_window.h"
#include "raft-meta/quorum/raft_node_internal.h"
#include "raft-meta/quorum/stalled_log.h"
#include "raft-meta/transport/relay.h"
#include "raft-meta/transport/transport_feed.h"

#define MS 1000000ull
/* An observer for which there is no news gets an empty response after this long. */
#define KEEP_ALIVE_NS (200 * MS)
/* An observer that acknowledges nothing for this long is forgotten. */
#define ABSENT_NS (10000 * MS)
/* If the pool delivers no piece for this long, the voter falls silent and the observer moves on. */
#define POOL_WAIT_NS (60000 * MS)
/* The windows of all transfers together. */
#define WINDOWS_BYTES ((size_t)32 << 20)
/* A stream's responses are small parts of its window, so that heartbeats can overtake them. */
#define RESPONSES_PER_WINDOW 8
#define RESPONSE_BYTES_MIN   ((size_t)32 << 10)
#define POLL_BYTES_MIN       ((size_t)512 << 10)

struct observer {
    struct list_node node;
    struct peer_identity who;
    int64_t stream; /* 0: it runs an older release, and polls */
    struct feed_window window;
    uint64_t asked_ns, sent_ns;
    struct peer_feed_request asked; /* its latest request, without unknown tags */
    uint64_t sent_index;            /* it has been sent a snapshot or entries up to this */
    uint64_t due_index;             /* no entry up to this is held back */
    size_t held_bytes;              /* of the entries after both indexes */
    struct feed_transfer *transfer; /* NULL: none */
    int32_t told_leader;
    uint64_t told_term;
};

struct feed_server {
    struct raft_node *n;
    struct list observers;
    struct counter observer_count; /* a gauge */
    struct feed_offers *offers;
    struct feed_cache cache;
    struct relays *relays;    /* NULL: sockets cannot move */
    uint64_t reviewed_ns;     /* when all observers were last looked at */
    uint64_t snapshot_ns;     /* the node's, at that time */
    struct counter transfers; /* in progress */
};

/* ---- observers and their transfers ---- */

static void count_transfers(struct feed_server *s, int change)
{
    atomic_store(&s->transfers.value, (uint64_t)((int64_t)counter_get(&s->transfers) + change));
}

static void end_transfer(struct feed_server *s, struct observer *o)
{
    if (o->transfer == NULL)
        return;
    feed_transfer_free(o->transfer);
    o->transfer = NULL;
    count_transfers(s, -1);
}

/* Returns false if all offers are in use. */
static bool begin_transfer(struct feed_server *s, struct observer *o)
{
    struct feed_position from = {.index = o->sent_index,
                                 .snapshot_index = (uint64_t)o->asked.snapshot_index,
                                 .snapshot_offset = (uint64_t)o->asked.snapshot_offset};

    o->transfer = feed_transfer_new(s->offers, &from);
    if (o->transfer == NULL)
        return false;
    count_transfers(s, 1);
    o->sent_index = feed_transfer_index(o->transfer);
    if (o->sent_index == from.snapshot_index)
        o->sent_index = MAX(o->sent_index, (uint64_t)o->asked.backlog_index);
    return true;
}

/* A voter's connection also carries Raft's messages, which must not wait for the observers. */
static void place_socket(struct feed_server *s, const struct observer *o, bool is_fed)
{
    struct raft_node *n = s->n;

    if (s->relays != NULL && n->transport != NULL)
        transport_relay(n->transport, o->who.node_id, s->relays,
                        is_fed && !node_is_member(n, o->who.node_id) &&
                            image_voter_of_node(n->image, o->who.node_id) == NULL);
}

static void forget(struct feed_server *s, struct observer *o)
{
    place_socket(s, o, false);
    end_transfer(s, o);
    list_remove(&o->node);
    counter_add(&s->observer_count, (uint64_t)-1);
    free(o);
}

struct feed_server *feed_server_new(struct raft_node *n)
{
    struct feed_server *s = xcalloc(1, sizeof *s);

    s->n = n;
    list_init(&s->observers);
    s->offers = feed_offers_new(n);
    return s;
}

void feed_server_free(struct feed_server *s)
{
    list_for_each_safe (node, &s->observers)
        forget(s, list_entry(node, struct observer, node));
    feed_offers_free(s->offers);
    feed_cache_clear(&s->cache);
    if (s->relays != NULL)
        relays_free(s->relays);
    free(s);
}

bool feed_server_is_busy(const struct feed_server *s)
{
    return feed_offers_are_busy(s->offers) || (s->relays != NULL && relays_are_busy(s->relays));
}

void feed_server_use_thread(struct feed_server *s, stream_detach_fn *detach)
{
    CHECK(s->relays == NULL);
    s->relays = relays_new(s->n->o.loop, s->n->o.logger, s->n->o.layer, detach);
}

/* ---- batches ---- */

static uint64_t log_applied(struct raft_node *n)
{
    return n->guard != NULL ? raft_last_applied(&n->raft) : 0;
}

static void release(struct observer *o, uint64_t index)
{
    o->due_index = MAX(o->due_index, index);
    o->held_bytes = 0;
}

void feed_server_on_entry(struct feed_server *s, uint64_t index, size_t size,
                          const struct concerns *who)
{
    list_for_each (node, &s->observers) {
        struct observer *o = list_entry(node, struct observer, node);

        o->held_bytes += size;
        if (who == NULL || (concerns_has(who, o->who.node_id) && !MUTANT(57)) ||
            o->held_bytes >= FEED_BATCH_BYTES)
            release(o, index);
    }
}

/* Whom an entry concerns is known only when it has been applied. */
static bool is_held(struct raft_node *n, const struct observer *o)
{
    return o->asked.takes_batches && o->transfer == NULL && o->sent_index >= o->due_index &&
           log_applied(n) <= node_applied(n);
}

/* ---- responses ---- */

static bool may_send(const struct observer *o)
{
    return o->stream != 0 ? feed_window_is_open(&o->window) : feed_window_is_empty(&o->window);
}

static bool leader_has_changed(const struct raft_node *n, const struct observer *o)
{
    return o->told_leader != n->leader_id || o->told_term != n->leader_term;
}

/* An observer that has nothing is not sent the whole history, even if the log still has it. */
static bool needs_snapshot(struct raft_node *n, const struct observer *o)
{
    return o->sent_index < log_applied(n) &&
           (o->sent_index == 0 || guard_entry(n->guard, o->sent_index + 1) == NULL);
}

static size_t response_bytes_max(const struct observer *o)
{
    return o->stream != 0 ? MAX(o->window.limit_bytes / RESPONSES_PER_WINDOW, RESPONSE_BYTES_MIN)
                          : MAX(o->window.limit_bytes, POLL_BYTES_MIN);
}

static void init_response(struct raft_node *n, int64_t stream, struct peer_feed *m)
{
    bool is_current = n->guard != NULL && n->leader_id >= 0 && !stalled_log_is_behind(n);

    codec_init(&peer_feed_desc, m);
    m->term = (int64_t)n->leader_term;
    m->leader_id = n->leader_id;
    m->heard_ms = is_current ? (int64_t)guard_leader_age_ms(n->guard) : INT32_MAX;
    m->applied_index = (int64_t)log_applied(n);
    m->stream = stream;
}

static void number_response(struct raft_node *n, struct observer *o, struct peer_feed *m,
                            size_t bytes)
{
    o->sent_ns = node_now_ns(n);
    if (o->asked.takes_batches && o->transfer == NULL)
        m->needs_no_ack = feed_window_on_sent_lazily(&o->window, bytes, o->sent_ns);
    else
        feed_window_on_sent(&o->window, bytes, o->sent_ns);
    if (o->stream != 0) {
        m->sequence = (int64_t)o->window.sent;
        m->transfer_index = o->transfer != NULL ? (int64_t)feed_transfer_index(o->transfer) : 0;
    }
    o->told_leader = n->leader_id;
    o->told_term = n->leader_term;
}

/* If a response is lost, the observer misses its number or hears nothing, and begins again. */
static void send_response(struct raft_node *n, struct observer *o, struct peer_feed *m,
                          size_t bytes)
{
    number_response(n, o, m, bytes);
    (void)transport_answer_bulk(n->transport, o->who.node_id, PEER_FEED, &peer_feed_desc, m);
}

/* Returns false if there is no entry to send. An entry that is too large is sent alone. */
static bool send_entries(struct feed_server *s, struct observer *o)
{
    struct raft_node *n = s->n;
    struct ioqueue frame = {0};
    struct feed_run run = {0};
    size_t bytes = 0;
    struct peer_feed m;

    if (o->sent_index == 0 || o->sent_index >= log_applied(n) || is_held(n, o) ||
        (o->stream == 0 && o->transfer != NULL))
        return false;
    init_response(n, o->stream, &m);
    m.first_index = (int64_t)o->sent_index + 1;
    release(o, (uint64_t)m.applied_index);
    while (o->sent_index < (uint64_t)m.applied_index && run.count < FEED_RESPONSE_ENTRIES_MAX) {
        const struct raft_entry *e = guard_entry(n->guard, o->sent_index + 1);
        bool holds_commands = e != NULL && e->type == RAFT_COMMAND;
        size_t size = holds_commands ? e->buf.len : 0;

        if (e == NULL || (run.count > 0 && bytes + size > response_bytes_max(o)))
            break;
        feed_run_add(&run, &s->cache, ++o->sent_index,
                     holds_commands ? (struct bytes){e->buf.base, to_int32_checked((int64_t)size)}
                                    : BYTES_NULL);
        bytes += size;
    }
    if (run.count == 0)
        return false;
    number_response(n, o, &m, bytes);
    feed_run_finish(&run, &m, &frame);
    transport_answer_frame(n->transport, o->who.node_id, &frame);
    ioqueue_deinit(&frame);
    return true;
}

/* Returns false if no piece is ready. */
static bool send_piece(struct feed_server *s, struct observer *o)
{
    size_t test_bytes = s->n->feed_piece_bytes;
    size_t most_bytes = test_bytes != 0 ? test_bytes : response_bytes_max(o);
    struct feed_piece piece;
    struct peer_feed m;

    if (o->transfer == NULL || !feed_transfer_peek(o->transfer, most_bytes, &piece))
        return false;

    size_t size = (size_t)piece.data.len;

    init_response(s->n, o->stream, &m);
    m.snapshot_index = (int64_t)feed_transfer_index(o->transfer);
    m.snapshot_bytes = (int64_t)piece.snapshot_bytes;
    m.snapshot_offset = (int64_t)piece.offset;
    m.snapshot_data = piece.data;
    send_response(s->n, o, &m, size);
    if (piece.offset + size == piece.snapshot_bytes)
        end_transfer(s, o);
    else
        feed_transfer_advance(o->transfer, size, response_bytes_max(o));
    if (MUTANT(55) && o->transfer != NULL) {
        end_transfer(s, o);
        o->sent_index = (uint64_t)o->asked.index;
    }
    return true;
}

/* A new stream gets a response at once, which tells the observer that this voter has streams. */
static bool empty_response_is_due(const struct raft_node *n, const struct observer *o)
{
    return leader_has_changed(n, o) || (o->stream != 0 && o->window.sent == 0) ||
           (feed_window_is_empty(&o->window) &&
            elapsed_ns(node_now_ns(n), MAX(o->asked_ns, o->sent_ns)) >= KEEP_ALIVE_NS);
}

static bool pool_is_stuck(struct raft_node *n, const struct observer *o)
{
    return o->transfer != NULL &&
           feed_transfer_waited_ns(o->transfer, node_now_ns(n)) > POOL_WAIT_NS;
}

/* If this voter cannot provide a snapshot, it sends nothing, and the observer tries the next. */
static void serve(struct feed_server *s, struct observer *o)
{
    struct raft_node *n = s->n;
    struct peer_feed m;

    if (o->transfer == NULL && needs_snapshot(n, o) &&
        (!feed_window_is_empty(&o->window) || !begin_transfer(s, o)))
        return;
    if (pool_is_stuck(n, o))
        return;
    /* Entries go first, because the log may drop them, while an offer keeps its image. */
    while (may_send(o) && (send_entries(s, o) || send_piece(s, o)))
        continue;
    if (may_send(o) && empty_response_is_due(n, o)) {
        init_response(n, o->stream, &m);
        send_response(n, o, &m, 0);
    }
}

/* This must be false if serve() would send nothing, or the meta thread would spin. An observer that
 * waits for a snapshot is served by its next request, the end of an encoding or the next sweep. */
static bool has_news(struct raft_node *n, const struct observer *o)
{
    if (!may_send(o) || needs_snapshot(n, o) || pool_is_stuck(n, o))
        return false;
    if (leader_has_changed(n, o))
        return true;
    return o->sent_index < log_applied(n) && (o->stream != 0 || o->transfer == NULL) &&
           !is_held(n, o);
}

bool feed_server_has_news(const struct feed_server *s)
{
    if (!list_empty(&s->observers) && s->snapshot_ns != s->n->snapshot_ns)
        return true;
    list_for_each (node, &s->observers) {
        if (has_news(s->n, list_entry(node, struct observer, node)))
            return true;
    }
    return false;
}

/* Another process of that node must not be sent what this one has asked for. */
static bool is_connected(const struct raft_node *n, const struct observer *o)
{
    const struct peer_identity *caller = transport_caller(n->transport, o->who.node_id);

    return caller != NULL && uuid_eq(&caller->incarnation, &o->who.incarnation);
}

/* Most calls follow one commit, so they only visit the observers that wait for something. A
 * snapshot releases all batches, because the log may drop their entries. */
void feed_server_update(struct feed_server *s)
{
    struct raft_node *n = s->n;
    uint64_t now_ns = node_now_ns(n);
    bool compacts = s->snapshot_ns != n->snapshot_ns;
    bool reviews = compacts || elapsed_ns(now_ns, s->reviewed_ns) >= SWEEP_NS / 2;

    list_for_each_safe (node, &s->observers) {
        struct observer *o = list_entry(node, struct observer, node);

        if (!reviews && o->transfer == NULL && !needs_snapshot(n, o) && !has_news(n, o))
            continue;
        if (!is_connected(n, o) || elapsed_ns(now_ns, o->asked_ns) >= ABSENT_NS) {
            forget(s, o);
            continue;
        }
        if (compacts || elapsed_ns(now_ns, o->sent_ns) >= FEED_BATCH_NS)
            release(o, log_applied(n));
        if (reviews)
            place_socket(s, o, true);
        serve(s, o);
    }
    if (!reviews)
        return;
    s->reviewed_ns = now_ns;
    s->snapshot_ns = n->snapshot_ns;
    feed_offers_expire(s->offers, now_ns);
    if (list_empty(&s->observers))
        feed_cache_clear(&s->cache);
}

/* ---- requests ---- */

static struct observer *find_observer(const struct feed_server *s, int32_t node_id)
{
    list_for_each (node, &s->observers) {
        struct observer *o = list_entry(node, struct observer, node);

        if (o->who.node_id == node_id)
            return o;
    }
    return NULL;
}

uint64_t feed_server_held_after(const struct feed_server *s, const struct peer_identity *who)
{
    const struct observer *o = find_observer(s, who->node_id);

    return o != NULL && uuid_eq(&o->who.incarnation, &who->incarnation) && is_held(s->n, o)
               ? o->sent_index
               : 0;
}

static struct observer *add_observer(struct feed_server *s, const struct peer_identity *from,
                                     int64_t stream)
{
    struct observer *o = xcalloc(1, sizeof *o);

    o->who = *from;
    o->stream = stream;
    o->told_leader = -1;
    o->due_index = MAX(node_applied(s->n), log_applied(s->n));
    feed_window_init(&o->window);
    list_push_back(&s->observers, &o->node);
    counter_add(&s->observer_count, 1);
    return o;
}

/* A polling observer names its position in every request, and may have begun again. */
static bool poll_continues_transfer(const struct observer *o, const struct peer_feed_request *m)
{
    uint64_t index = feed_transfer_index(o->transfer), offset = feed_transfer_offset(o->transfer);

    return index > (uint64_t)m->index &&
           offset == ((uint64_t)m->snapshot_index == index ? (uint64_t)m->snapshot_offset : 0);
}

static void take_request(struct feed_server *s, struct observer *o,
                         const struct peer_feed_request *m)
{
    size_t share_bytes = WINDOWS_BYTES / (size_t)MAX(counter_get(&s->transfers), (uint64_t)1);

    o->asked = *m;
    o->asked.unknown_tags = NULL;
    o->asked.takes_batches = m->takes_batches && o->stream != 0;
    o->asked_ns = node_now_ns(s->n);
    feed_window_on_received(&o->window, o->stream != 0 ? (uint64_t)m->received : o->window.sent,
                            share_bytes, o->asked_ns);
    if (o->stream == 0 && o->transfer != NULL && !poll_continues_transfer(o, m))
        end_transfer(s, o);
    if (o->transfer == NULL)
        o->sent_index = MAX(o->stream != 0 ? o->sent_index : 0, (uint64_t)m->index);
}

bool feed_server_on_request(struct feed_server *s, const struct peer_identity *from,
                            const struct peer_feed_request *m)
{
    struct observer *o = find_observer(s, from->node_id);
    struct peer_feed unknown;

    if (m->index < 0 || m->snapshot_index < 0 || m->snapshot_offset < 0 || m->stream < 0 ||
        m->received < 0 || m->backlog_index < 0)
        return false;
    if (m->closes && o != NULL && o->stream == m->stream)
        forget(s, o);
    if (m->closes || m->index == FEED_PARKING_INDEX)
        return true;
    if (o != NULL && (o->stream != m->stream || (m->stream != 0 && m->received == 0) ||
                      !uuid_eq(&o->who.incarnation, &from->incarnation))) {
        forget(s, o);
        o = NULL;
    }
    if (o == NULL && m->received > 0) {
        init_response(s->n, m->stream, &unknown);
        (void)transport_answer_bulk(s->n->transport, from->node_id, PEER_FEED, &peer_feed_desc,
                                    &unknown);
        return true;
    }
    if (o == NULL && counter_get(&s->observer_count) == SESSIONS_MAX)
        return true;
    if (o == NULL)
        o = add_observer(s, from, m->stream);
    if ((uint64_t)m->received > o->window.sent)
        return false;
    take_request(s, o, m);
    serve(s, o);
    return true;
}

void feed_server_register_metrics(struct feed_server *s, struct metrics *m)
{
    metrics_add(m, METRIC_GAUGE, "fluxmq_raft_observers", "",
                "Observers that get the metadata log from this voter", &s->observer_count);
    metrics_add(m, METRIC_COUNTER, "fluxmq_raft_observer_snapshots_total", "",
                "Snapshots that this voter has prepared for observers",
                feed_offers_made(s->offers));
    metrics_add(m, METRIC_GAUGE, "fluxmq_raft_observer_transfers", "",
                "Observers to which this voter is sending a snapshot", &s->transfers);
}
