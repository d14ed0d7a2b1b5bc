/* raft-meta/quorum/raft_feed.c -- an observer follows the committed log; see raft_node_internal.h.
 * The voter's side is feed_server.c, and the messages are in protocol/schema/peer/feed.msg.
 *
 * An observer opens a stream at one voter, its *source*, and acknowledges each response. It applies
 * entries as libraft would, with the same image and the same deltas. The committed log is the same
 * everywhere, so the two must agree only on an index.
 *
 * Each response says which node leads in which term, and how long ago the voter heard from it. A
 * voter that is cut off from the quorum still responds. So if nothing fresh has come for STALE_NS,
 * the observer moves to the next voter [H20]. Entries and snapshot pieces always count as fresh.
 * Only the source can continue its snapshot, so during a transfer the observer waits longer, also
 * for a lost connection to come back.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "protocol/wire/api.h"
#include "raft-meta/quorum/feed_download.h"
#include "raft-meta/quorum/feed_server.h"
#include "raft-meta/quorum/raft_node_internal.h"
#include "raft-meta/quorum/stalled_log.h"

#define MS       1000000ull
#define STALE_NS (1000 * MS)
/* During a transfer, the time that it has taken so far is added to STALE_NS, up to this. */
#define TRANSFER_GRACE_NS (4000 * MS)
/* If a source begins its snapshot again this often, the observer tries the next voter. */
#define RESTARTS_MAX 3
/* This much of the backlog is applied in one turn of the loop. */
#define BACKLOG_TURN_BYTES   (1 << 20)
#define BACKLOG_TURN_ENTRIES FEED_RESPONSE_ENTRIES_MAX

struct feed {
    struct feed_server *server;
    uint64_t index; /* everything up to it is in the image */
    int32_t leader_id;
    uint64_t leader_term;
    int32_t source; /* -1: none */
    int32_t last_source;
    struct uuid source_incarnation;
    bool source_streams; /* false: it runs an older release, or has not responded yet */
    uint64_t fresh_ns;
    int64_t stream, received;
    bool stream_is_open;
    struct feed_download download;
    uint64_t download_began_ns;
    int restarts;
    const char *logged_reason; /* of the last switch that was logged */
    uint64_t logged_ns;
};

void feed_init(struct raft_node *n)
{
    n->feed = xcalloc(1, sizeof *n->feed);
    n->feed->source = n->feed->last_source = n->feed->leader_id = -1;
    n->feed->server = feed_server_new(n);
    feed_download_init(&n->feed->download);
}

void feed_free(struct raft_node *n)
{
    feed_server_free(n->feed->server);
    feed_download_reset(&n->feed->download, 0);
    free(n->feed);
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

/* The next in a ring of those that are there; observers begin at different ones. A lost leader
 * makes every source stale, and its own connection is still open, so silent voters are skipped. */
static void choose_source(struct raft_node *n, uint64_t now_ns)
{
    struct feed *f = n->feed;
    int32_t after = f->last_source >= 0 ? f->last_source : n->o.node_id, first = -1, next = -1;

    for (int i = 0; i < n->seen_count; i++) {
        int32_t id = n->seen[i].node_id;

        if (!n->seen[i].heard || !n->seen[i].state.formed ||
            transport_peer(n->transport, id) == NULL ||
            transport_silence_ns(n->transport, id) >= SILENCE_LATE_NS)
            continue;
        first = first < 0 ? id : MIN(first, id);
        if (id > after && (next < 0 || id < next))
            next = id;
    }
    f->source = next >= 0 ? next : first;
    f->fresh_ns = now_ns;
    if (f->source >= 0)
        f->source_incarnation = transport_peer(n->transport, f->source)->incarnation;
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
    const char *reason = f->source >= 0 ? reason_to_leave(n, now_ns) : NULL;

    if (reason != NULL) {
        if (!stalled_log_needs_feed(n)) /* among slow disks, the source often has nothing newer */
            log_switch(n, reason, now_ns);
        leave_source(f);
        f->leader_id = -1;
    }
    if (f->source < 0)
        choose_source(n, now_ns);
    if (f->source < 0 || transport_peer(n->transport, f->source) == NULL)
        f->stream_is_open = false;
    else if (!f->stream_is_open)
        open_stream(n);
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
        struct feed_entry *e = feed_download_take_entry(&n->feed->download);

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
    if (!(m->snapshot_index > 0 ? take_piece(n, m) : take_entries(n, m))) {
        f->stream_is_open = false;
        return false;
    }
    /* A voter that is still encoding its snapshot names it in empty responses. */
    note_freshness(n, m, m->snapshot_index > 0 || m->entries.n > 0 || m->transfer_index > 0);
    if (n->state != STATE_FAILED)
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
