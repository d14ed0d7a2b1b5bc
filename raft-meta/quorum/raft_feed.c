/* raft-meta/quorum/raft_feed.c -- an observer follows the committed log; see raft_node_internal.h.
 * The voter's side is feed_server.c, and the messages are in protocol/schema/peer/feed.msg.
 *
 * An observer opens a stream at one voter, its *source*, and acknowledges its responses. It applies
 * entries as libraft would, with the same image and the same deltas. The committed log is the same
 * everywhere, so the two must agree only on an index.
 *
 * Each response says which node leads in which term, and how long ago the voter heard from it. A
 * voter that is cut off from the quorum still responds. So if nothing fresh has come for STALE_NS,
 * the observer moves to the next voter [H20]. Entries and snapshot pieces always count as fresh.
 * Only the source can continue its snapshot, so during a transfer the observer waits longer, also
 * for a lost connection to come back.
 *
 * Once the quorum is calm, the observer moves to the voter that feed_choice.h prefers.
 */
#include "raft-meta/quorum/raft_feed.h"

#include <inttypes.h>
#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "protocol/wire/api.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/quorum/feed_choice.h"
#include "raft-meta/quorum/feed_download.h"
#include "raft-meta/quorum/feed_server.h"
#include "raft-meta/quorum/raft_node_internal.h"
#include "raft-meta/quorum/stalled_log.h"
#include "raft-meta/transport/transport_feed.h"

#define MS       1000000ull
#define STALE_NS (1000 * MS)
/* During a transfer, the time that it has taken so far is added to STALE_NS, up to this. */
#define TRANSFER_GRACE_NS (4000 * MS)
/* If a source begins its snapshot again this often, the observer tries the next voter. */
#define RESTARTS_MAX 3
/* The preferred voter is chosen this often, and must stay the same for SETTLED_NS. */
#define REVIEW_NS  (500 * MS)
#define SETTLED_NS (2000 * MS)
/* After leaving a stale source, the observer stays with the next one for a while. That time doubles
 * if the stale source was the preferred one, and lasted less than STAY_NS_MAX. */
#define STAY_NS_MIN (4000 * MS)
#define STAY_NS_MAX (256000 * MS)
/* This much of the backlog is applied in one turn of the loop. */
#define BACKLOG_TURN_BYTES   (1 << 20)
#define BACKLOG_TURN_ENTRIES FEED_RESPONSE_ENTRIES_MAX

struct feed {
    struct feed_server *server;
    uint64_t index; /* everything up to it is in the image or in the apply queue */
    int32_t leader_id;
    uint64_t leader_term;
    int32_t source; /* -1: none */
    int32_t last_source;
    struct uuid source_incarnation;
    bool source_streams; /* false: it runs an older release, or has not responded yet */
    uint64_t fresh_ns;
    int64_t stream, received;
    bool stream_is_open;
    bool takes_batches; /* as the source was last told */
    int32_t preferred;  /* -1: none */
    uint64_t reviewed_ns, preferred_ns, moved_ns;
    uint64_t stay_ns, stays_until_ns;
    struct feed_download download;
    uint64_t download_began_ns;
    int restarts;
    const char *logged_reason; /* of the last switch that was logged */
    uint64_t logged_ns;
};

void feed_init(struct raft_node *n)
{
    n->feed = xcalloc(1, sizeof *n->feed);
    n->feed->source = n->feed->last_source = n->feed->leader_id = n->feed->preferred = -1;
    n->feed->server = feed_server_new(n);
    feed_download_init(&n->feed->download);
}

void feed_free(struct raft_node *n)
{
    feed_server_free(n->feed->server);
    feed_download_reset(&n->feed->download, 0);
    free(n->feed);
}

void raft_feed_use_thread(struct raft_node *n, stream_detach_fn *detach)
{
    feed_server_use_thread(n->feed->server, detach);
}

bool feed_is_busy(const struct raft_node *n)
{
    return feed_server_is_busy(n->feed->server);
}

bool feed_has_news(const struct raft_node *n)
{
    return feed_server_has_news(n->feed->server);
}

void feed_register_metrics(struct raft_node *n, struct metrics *m)
{
    feed_server_register_metrics(n->feed->server, m);
}

struct feed_server *feed_server_of(const struct raft_node *n)
{
    return n->feed->server;
}

bool feed_takes_batches(const struct raft_node *n)
{
    return n->feed->stream_is_open && n->feed->takes_batches;
}

uint64_t feed_index(const struct raft_node *n)
{
    return n->feed->index;
}

int32_t feed_source(const struct raft_node *n)
{
    return n->feed->source;
}

int32_t feed_leader(const struct raft_node *n, uint64_t *term)
{
    *term = n->feed->leader_term;
    return n->feed->source >= 0 ? n->feed->leader_id : -1;
}

/* ---- requests ---- */

/* Everything up to it is in the image, or in a backlog that needs nothing more. */
static uint64_t complete_index(const struct feed *f)
{
    return f->download.index == 0 ? MAX(f->index, f->download.backlog_index) : f->index;
}

/* A voter of an older release drops its snapshot after the first piece if a request was waiting
 * when it finished encoding. Under steady commits, each piece is then of another snapshot. So a
 * request that may start the encoding is followed by one that asks for nothing. That replaces the
 * waiting request, and its empty response makes the observer ask again. */
static bool parks_requests(const struct feed *f)
{
    return !f->source_streams && (complete_index(f) == 0 || f->download.index != 0);
}

/* Q50. A barrier names an index, and the source does not know who waits for it. So the observer
 * asks for all entries as soon as it asks for the barrier, and the read takes no longer. */
static bool may_take_batches(const struct raft_node *n)
{
    return n->guard == NULL && n->state == STATE_READY && n->feed->received > 0 &&
           ((list_empty(&n->barriers_asked) && list_empty(&n->barriers_known)) || MUTANT(58)) &&
           image_feature(n->image, "fluxmq.version") >= FEED_BATCH_LEVEL;
}

static bool send_request(struct raft_node *n)
{
    struct feed *f = n->feed;
    struct peer_feed_request m;

    codec_init(&peer_feed_request_desc, &m);
    m.index = (int64_t)complete_index(f);
    m.snapshot_index = (int64_t)f->download.index;
    m.snapshot_offset = (int64_t)f->download.received_bytes;
    m.backlog_index = (int64_t)f->download.backlog_index;
    m.stream = f->stream;
    m.received = f->received;
    m.takes_batches = f->takes_batches = may_take_batches(n);
    if (!transport_tell(n->transport, f->source, false, PEER_FEED_REQUEST, &peer_feed_request_desc,
                        &m))
        return false;
    m.index = FEED_PARKING_INDEX;
    return !parks_requests(f) || transport_tell(n->transport, f->source, false, PEER_FEED_REQUEST,
                                                &peer_feed_request_desc, &m);
}

static void open_stream(struct raft_node *n)
{
    n->feed->stream++;
    n->feed->received = 0;
    n->feed->stream_is_open = send_request(n);
}

/* ---- the source ---- */

/* A backlog whose snapshot is installed stays, because it does not depend on the source. */
static void leave_source(struct feed *f)
{
    f->last_source = f->source;
    f->source = -1;
    f->stream_is_open = f->source_streams = false;
    f->restarts = 0;
    if (f->download.index != 0)
        feed_download_reset(&f->download, 0);
}

static bool is_available(const struct raft_node *n, const struct seen_peer *s)
{
    return s->heard && s->state.formed && transport_peer(n->transport, s->node_id) != NULL &&
           transport_silence_ns(n->transport, s->node_id) < SILENCE_LATE_NS;
}

static void set_source(struct raft_node *n, int32_t source, uint64_t now_ns)
{
    struct feed *f = n->feed;

    f->source = source;
    f->fresh_ns = now_ns;
    if (source >= 0)
        f->source_incarnation = transport_peer(n->transport, source)->incarnation;
}

/* The next in a ring of those that are there; observers begin at different ones. A lost leader
 * makes every source stale, and its own connection is still open, so silent voters are skipped. */
static void choose_source(struct raft_node *n, uint64_t now_ns)
{
    struct feed *f = n->feed;
    int32_t after = f->last_source >= 0 ? f->last_source : n->o.node_id, first = -1, next = -1;

    for (int i = 0; i < n->seen_count; i++) {
        int32_t id = n->seen[i].node_id;

        if (!is_available(n, &n->seen[i]))
            continue;
        first = first < 0 ? id : MIN(first, id);
        if (id > after && (next < 0 || id < next))
            next = id;
    }
    set_source(n, next >= 0 ? next : first, now_ns);
}

static bool share_rack(const struct broker_image *a, const struct broker_image *b)
{
    return a != NULL && b != NULL && a->rack.len > 0 && b->rack.len > 0 && str_eq(a->rack, b->rack);
}

/* The controller unfences a voter only when it has caught up. */
static struct feed_candidate candidate_of(const struct raft_node *n, const struct seen_peer *s)
{
    const struct broker_image *b = image_broker(n->image, s->node_id);

    return (struct feed_candidate){
        .node_id = s->node_id,
        .is_current = b != NULL && uuid_eq(&b->incarnation, &s->who.incarnation) && !b->fenced &&
                      !b->in_controlled_shutdown &&
                      metadata_directory_state(n->image, b->id) == DIRECTORY_HEALTHY,
        .shares_rack = share_rack(b, image_broker(n->image, n->o.node_id)),
        .leads = s->node_id == n->leader_id,
        .round_trip_ns = transport_shortest_round_trip_ns(n->transport, s->node_id)};
}

static int32_t preferred_source(const struct raft_node *n)
{
    const struct broker_image *own = image_broker(n->image, n->o.node_id);
    struct feed_candidate candidates[TRANSPORT_VOTERS_MAX];
    struct feed_rank rank = {0};
    int count = 0;

    for (int i = 0; i < n->seen_count; i++) {
        const struct voter_image *v = image_voter_of_node(n->image, n->seen[i].node_id);

        if (is_available(n, &n->seen[i]) &&
            (v != NULL ? v->stage == VOTER_MEMBER : image_voter_count(n->image) == 0))
            candidates[count++] = candidate_of(n, &n->seen[i]);
    }
    for (const struct broker_image *b = image_broker_next(n->image, -1);
         b != NULL && b->id < n->o.node_id; b = image_broker_next(n->image, b->id)) {
        if (image_voter_of_node(n->image, b->id) != NULL)
            continue;
        rank.in_cluster++;
        rank.in_rack += share_rack(b, own);
    }
    return feed_choose(candidates, count, rank);
}

/* An older release ignores the request, and forgets the stream when nothing is acknowledged. */
static void close_stream(struct raft_node *n)
{
    struct peer_feed_request m;

    codec_init(&peer_feed_request_desc, &m);
    m.index = FEED_PARKING_INDEX;
    m.stream = n->feed->stream;
    m.closes = true;
    (void)transport_tell(n->transport, n->feed->source, false, PEER_FEED_REQUEST,
                         &peer_feed_request_desc, &m);
}

/* A move costs one round trip. It never happens during an election or a transfer. */
static void move_to_preferred(struct raft_node *n, uint64_t now_ns)
{
    struct feed *f = n->feed;

    if (elapsed_ns(now_ns, f->reviewed_ns) < REVIEW_NS)
        return;

    bool is_calm = n->guard == NULL && n->state == STATE_READY && n->leader_id >= 0 &&
                   !feed_download_is_active(&f->download);
    int32_t preferred = is_calm ? preferred_source(n) : -1;

    f->reviewed_ns = now_ns;
    if (preferred != f->preferred)
        f->preferred_ns = now_ns;
    f->preferred = preferred;
    if (preferred < 0 || preferred == f->source || now_ns < f->stays_until_ns ||
        elapsed_ns(now_ns, f->preferred_ns) < SETTLED_NS)
        return;
    log_info(n->o.logger, "raft", "this observer now gets its metadata from node %d", preferred);
    close_stream(n);
    leave_source(f);
    set_source(n, preferred, now_ns);
    f->moved_ns = now_ns;
}

/* The source is still connected, so nothing else may show that it is a bad choice. */
static void delay_return(struct feed *f, uint64_t now_ns)
{
    if (f->moved_ns == 0 || elapsed_ns(now_ns, f->moved_ns) >= STAY_NS_MAX)
        f->stay_ns = STAY_NS_MIN;
    else if (f->moved_ns > f->stays_until_ns)
        f->stay_ns = MIN(MAX(2 * f->stay_ns, STAY_NS_MIN), STAY_NS_MAX);
    f->stays_until_ns = now_ns + f->stay_ns;
}

/* Why the observer must leave its source, as a clause; NULL if it stays. */
static const char *reason_to_leave(struct raft_node *n, uint64_t now_ns)
{
    static const char stopped[] = "has stopped sending metadata to this observer";
    const struct feed *f = n->feed;
    const struct peer_identity *peer = transport_peer(n->transport, f->source);
    uint64_t limit_ns = STALE_NS;

    if (peer != NULL ? !uuid_eq(&peer->incarnation, &f->source_incarnation)
                     : f->download.index == 0)
        return stopped;
    if (f->restarts >= RESTARTS_MAX)
        return "keeps beginning its snapshot again (if it runs an older release, upgrade it)";
    if (f->download.backlog_bytes > FEED_BACKLOG_BYTES_MAX)
        return "sends its snapshot too slowly for the rate of metadata changes";
    if (f->download.index != 0)
        limit_ns += MIN(elapsed_ns(f->fresh_ns, f->download_began_ns), TRANSFER_GRACE_NS);
    if (elapsed_ns(now_ns, f->fresh_ns) <= limit_ns)
        return NULL;

    /* On a slow link, one large entry can take longer than the limit. */
    uint64_t receiving_ns = transport_receiving_ns(n->transport, f->source);

    return receiving_ns != 0 && elapsed_ns(now_ns, receiving_ns) <= STALE_NS ? NULL : stopped;
}

/* Without a quorum, an observer switches every second, so a reason is logged once a minute. */
static void log_switch(struct raft_node *n, const char *reason, uint64_t now_ns)
{
    struct feed *f = n->feed;

    if (reason == f->logged_reason && now_ns < after_ms(f->logged_ns, 60000))
        return;
    log_info(n->o.logger, "raft", "node %d %s; switching to the next voter", f->source, reason);
    f->logged_reason = reason;
    f->logged_ns = now_ns;
}

static void follow(struct raft_node *n)
{
    struct feed *f = n->feed;
    uint64_t now_ns = node_now_ns(n);

    if (apply_queue_is_full(n)) { /* it takes no more, and that is not the fault of its source */
        f->stream_is_open = false;
        f->fresh_ns = now_ns;
        return;
    }

    const char *reason = f->source >= 0 ? reason_to_leave(n, now_ns) : NULL;

    if (reason != NULL) {
        if (!stalled_log_needs_feed(n)) /* among slow disks, the source often has nothing newer */
            log_switch(n, reason, now_ns);
        if (transport_peer(n->transport, f->source) != NULL) {
            delay_return(f, now_ns);
            close_stream(n);
        }
        leave_source(f);
        f->leader_id = -1;
    }
    if (f->source < 0)
        choose_source(n, now_ns);
    else
        move_to_preferred(n, now_ns);
    if (f->source < 0 || transport_peer(n->transport, f->source) == NULL)
        f->stream_is_open = false;
    else if (!f->stream_is_open)
        open_stream(n);
    else if (f->takes_batches && !may_take_batches(n))
        f->stream_is_open = send_request(n);
}

/* ---- applying ---- */

/* Entries that the image already has are skipped (Q23). Returns false if the node has failed. */
static bool apply(struct raft_node *n, uint64_t index, struct bytes entry)
{
    if (index <= n->feed->index)
        return true;
    if (entry.len >= 0 && node_apply(n, index, entry.ptr, (size_t)entry.len) != ERR_NONE)
        return false;
    n->feed->index = index;
    return true;
}

/* It does a part in each turn, so that heartbeats are not delayed. */
static void apply_backlog(struct raft_node *n)
{
    int32_t bytes = 0;

    for (int count = 0; count < BACKLOG_TURN_ENTRIES && bytes < BACKLOG_TURN_BYTES; count++) {
        struct feed_entry *e =
            apply_queue_is_full(n) ? NULL : feed_download_take_entry(&n->feed->download);

        if (e == NULL)
            return;

        bool ok = apply(n, e->index, (struct bytes){e->bytes, e->size});

        bytes += MAX(e->size, 0);
        free(e);
        node_post_pump(n);
        if (!ok)
            return;
    }
}

void feed_update(struct raft_node *n)
{
    struct feed *f = n->feed;

    if (n->transport == NULL)
        return;
    feed_server_update(f->server);
    if (node_observes(n)) {
        f->index = MAX(f->index, node_applied(n));
        follow(n);
        apply_backlog(n);
        return;
    }
    if (f->source >= 0)
        leave_source(f);
    feed_download_reset(&f->download, 0);
}

/* ---- responses ---- */

/* Returns false if the piece does not continue the snapshot. */
static bool take_piece(struct raft_node *n, const struct peer_feed *m)
{
    struct feed *f = n->feed;
    struct errmsg why, text;
    struct image *image;
    enum err e;

    if ((uint64_t)m->snapshot_index != f->download.index ||
        !feed_download_expects(&f->download, m->snapshot_bytes, m->snapshot_offset,
                               m->snapshot_data))
        return false;
    if (m->snapshot_offset == 0 && m->snapshot_bytes > CHUNK_BYTES_MAX)
        log_info(n->o.logger, "raft", "fetching a snapshot of %" PRId64 " bytes from node %d",
                 m->snapshot_bytes, f->source);
    e = feed_download_add_piece(&f->download, (uint64_t)m->snapshot_bytes, m->snapshot_data, &image,
                                &why);
    if (e != ERR_NONE) {
        errmsg_set(&text, "the snapshot of node %d: %s", f->source, why.text);
        node_fail(n, e == ERR_UNSUPPORTED_VERSION ? ERR_CONFIG : ERR_IO, text.text);
    } else if (image != NULL) {
        f->index = MAX(f->index, (uint64_t)m->snapshot_index);
        f->restarts = 0;
        (void)node_install(n, image); /* after an error the node has failed */
    }
    return true;
}

/* Returns false if the entries leave a gap. */
static bool take_entries(struct raft_node *n, const struct peer_feed *m)
{
    struct feed *f = n->feed;

    if (f->download.index == 0 && f->download.backlog_index <= f->index)
        feed_download_reset(&f->download, 0); /* libraft may have overtaken the backlog */
    for (int32_t k = 0; k < m->entries.n; k++) {
        uint64_t index = (uint64_t)m->first_index + (uint64_t)k;
        bool must_wait = feed_download_is_active(&f->download);
        uint64_t last = must_wait ? f->download.backlog_index : f->index;

        if (index > last + 1)
            return false;
        if (index <= last)
            continue;
        if (must_wait)
            feed_download_add_entry(&f->download, m->entries.v[k].data);
        else if (!apply(n, index, m->entries.v[k].data))
            break;
    }
    return true;
}

static bool take_batch(struct raft_node *n, const struct peer_feed *m)
{
    apply_queue_hold(n);

    bool has_no_gap = take_entries(n, m);

    apply_queue_release(n);
    return has_no_gap;
}

/* The source has begun the snapshot at `index`, or has given up its snapshot if that is 0. */
static void change_download(struct raft_node *n, uint64_t index)
{
    struct feed *f = n->feed;

    if (f->download.index != 0)
        f->restarts++;
    feed_download_reset(&f->download, index);
    f->download_began_ns = node_now_ns(n);
}

/* Returns false if the response must be ignored. */
static bool accept_streamed(struct raft_node *n, const struct peer_feed *m)
{
    struct feed *f = n->feed;

    if (m->stream != f->stream)
        return false;
    f->source_streams = true;
    /* Responses were lost with a connection, or the voter has forgotten the stream. */
    if (m->sequence != f->received + 1) {
        open_stream(n);
        return false;
    }
    f->received++;
    if ((uint64_t)m->transfer_index != f->download.index)
        change_download(n, (uint64_t)m->transfer_index);
    return true;
}

/* The same for a voter of an older release. Because of parked requests, it may repeat a piece. */
static bool accept_polled(struct raft_node *n, const struct peer_feed *m)
{
    struct feed *f = n->feed;
    uint64_t index = (uint64_t)m->snapshot_index;

    if (index == 0) {
        if (m->entries.n > 0 && f->download.index != 0)
            change_download(n, 0);
        return true;
    }
    if (index <= complete_index(f) ||
        (index == f->download.index && (uint64_t)m->snapshot_offset < f->download.received_bytes)) {
        if (!parks_requests(f)) /* or else a response to the parked request is still to come */
            f->stream_is_open = send_request(n);
        return false;
    }
    if (index != f->download.index && m->snapshot_offset == 0)
        change_download(n, index);
    return true;
}

static void note_freshness(struct raft_node *n, const struct peer_feed *m, bool has_progressed)
{
    struct feed *f = n->feed;
    uint64_t now_ns = node_now_ns(n), heard_ns = (uint64_t)m->heard_ms * MS;

    if ((uint64_t)m->term >= f->leader_term) {
        f->leader_term = (uint64_t)m->term;
        f->leader_id = m->leader_id;
    }
    if (has_progressed)
        f->fresh_ns = now_ns;
    else if (heard_ns < STALE_NS && (uint64_t)m->applied_index >= f->index)
        f->fresh_ns = MAX(f->fresh_ns, now_ns - MIN(heard_ns, now_ns));
}

static bool on_response(struct raft_node *n, int32_t node_id, const struct peer_feed *m)
{
    struct feed *f = n->feed;

    if (m->term < 0 || m->leader_id < -1 || m->heard_ms < 0 || m->heard_ms > INT32_MAX ||
        m->applied_index < 0 || m->first_index < 0 || m->snapshot_index < 0 ||
        m->transfer_index < 0)
        return false;
    if (node_id != f->source || !f->stream_is_open || !node_observes(n))
        return true; /* the observer has left that voter */
    node_post_pump(n);
    if (!(m->stream != 0 ? accept_streamed(n, m) : accept_polled(n, m)))
        return true;
    if (!(m->snapshot_index > 0 ? take_piece(n, m) : take_batch(n, m))) {
        f->stream_is_open = false;
        return false;
    }
    /* A voter that is still encoding its snapshot names it in empty responses. */
    note_freshness(n, m, m->snapshot_index > 0 || m->entries.n > 0 || m->transfer_index > 0);
    if (n->state != STATE_FAILED && !m->needs_no_ack)
        f->stream_is_open = send_request(n);
    return true;
}

bool feed_on_frame(struct raft_node *n, const struct peer_identity *from, enum peer_frame_type type,
                   struct bytes payload)
{
    union {
        struct peer_feed_request request;
        struct peer_feed feed;
    } m;
    const struct codec_struct *d =
        type == PEER_FEED_REQUEST ? &peer_feed_request_desc : &peer_feed_desc;
    struct arena a;
    bool ok;

    arena_init(&a, FEED_RESPONSE_ENTRIES_MAX * 2 * sizeof(struct peer_feed_peer_feed_entry));
    ok = peer_frame_decode(d, payload, &a, &m);
    if (ok)
        ok = type == PEER_FEED_REQUEST ? feed_server_on_request(n->feed->server, from, &m.request)
                                       : on_response(n, from->node_id, &m.feed);
    arena_deinit(&a);
    return ok;
}
