/* raft-meta/quorum/raft_feed.c -- the committed log, from a voter to an observer; see
 * raft_node_internal.h.
 *
 * An observer asks one voter for what lies behind its index, by a long poll with one question under
 * way, so a slow one is never sent more than it takes. It gets entries that the voter has applied,
 * as long as they are in its memory, else a snapshot of the voter's image piece by piece, and goes
 * on from there. What comes is applied as libraft would: same image, same deltas.
 *
 * Each answer says who leads in which term and how long ago the voter heard it. When nothing fresh
 * has come for STALE_NS the observer goes to the next voter [H20]: one that is cut off from the
 * quorum still answers.
 *
 * The committed log is the same everywhere, so an index is all that the two must agree on.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/wire/api.h"
#include "raft-meta/quorum/raft_node_internal.h"

#define MS               1000000ull
#define ANSWER_BYTES     (512 << 10) /* of entries; a larger one goes alone */
#define ANSWER_ENTRIES   256
#define PIECE_BYTES      (512 << 10) /* of a snapshot */
#define WAIT_NS          (200 * MS)
#define STALE_NS         (1000 * MS)
#define SNAPSHOT_KEPT_NS (10000 * MS)

/* An observer, as a voter sees it. */
struct follower {
    int32_t node_id;
    bool waiting;
    uint64_t asked_ns;
    uint64_t index, snapshot_index, snapshot_offset;
    int32_t told_leader;
    uint64_t told_term;
};

/* This voter's image as bytes, for whoever needs one. */
struct offer {
    struct job job;
    struct raft_node *n;
    struct image *image; /* while it is being encoded */
    uint64_t index;      /* the image shows everything up to it */
    uint8_t *bytes;
    size_t size;
    uint64_t used_ns;
};

struct feed {
    struct follower *followers;
    int follower_count;
    struct offer *offer;
    /* as an observer */
    int32_t source; /* -1: nobody */
    int32_t last_source;
    bool asked;
    uint64_t fresh_ns;
    uint64_t index; /* everything up to it is in the image */
    int32_t leader_id;
    uint64_t leader_term;
    struct partial {
        uint8_t *bytes;
        size_t size, capacity;
        uint64_t index, total;
    } partial;
};

void feed_init(struct raft_node *n)
{
    n->feed = xcalloc(1, sizeof *n->feed);
    n->feed->source = n->feed->last_source = n->feed->leader_id = -1;
}

static void offer_free(struct offer *o)
{
    if (o == NULL)
        return;
    CHECK(o->image == NULL);
    free(o->bytes);
    free(o);
}

void feed_free(struct raft_node *n)
{
    offer_free(n->feed->offer);
    free(n->feed->followers);
    free(n->feed->partial.bytes);
    free(n->feed);
}

bool feed_is_busy(const struct raft_node *n)
{
    return n->feed->offer != NULL && n->feed->offer->image != NULL;
}

/* ---- as a voter: a snapshot to offer ---- */

static void work_encode(struct job *j)
{
    struct offer *o = CONTAINER_OF(j, struct offer, job);
    struct snapshot s;

    snapshot_encode(o->image, &s);
    o->bytes = xmalloc(s.bytes_total);
    for (size_t i = 0; i < s.part_count; i++) {
        memcpy(o->bytes + o->size, s.parts[i].bytes, s.parts[i].size);
        o->size += s.parts[i].size;
    }
    snapshot_deinit(&s);
}

static void on_encoded(struct job *j)
{
    struct offer *o = CONTAINER_OF(j, struct offer, job);

    image_unref(o->image);
    o->image = NULL;
    o->used_ns = node_now_ns(o->n);
    node_post_pump(o->n);
}

static void begin_offer(struct raft_node *n)
{
    struct offer *o = xcalloc(1, sizeof *o);

    offer_free(n->feed->offer);
    n->feed->offer = o;
    o->n = n;
    o->image = image_ref(n->image);
    o->index = node_applied(n);
    o->job.work = work_encode;
    o->job.done = on_encoded;
    o->job.report_to = n->o.loop;
    env_pool_submit(n->o.env, JOB_SHORT, &o->job);
}

/* The log must go on where the snapshot ends. */
static bool offer_fits(const struct raft_node *n, const struct offer *o, const struct follower *f)
{
    return o != NULL && o->index > f->index &&
           (o->index == node_applied(n) || guard_entry(n->guard, o->index + 1) != NULL);
}

/* False: it has to be encoded first. */
static bool fill_piece(struct raft_node *n, const struct follower *f, struct peer_feed *m)
{
    struct offer *o = n->feed->offer;
    uint64_t offset = 0;

    if (feed_is_busy(n))
        return false;
    if (!offer_fits(n, o, f)) {
        begin_offer(n);
        return false;
    }
    if (f->snapshot_index == o->index && f->snapshot_offset < o->size)
        offset = f->snapshot_offset;
    o->used_ns = node_now_ns(n);
    m->snapshot_index = (int64_t)o->index;
    m->snapshot_bytes = (int64_t)o->size;
    m->snapshot_offset = (int64_t)offset;
    size_t most = n->feed_piece_bytes != 0 ? n->feed_piece_bytes : PIECE_BYTES;

    m->snapshot_data =
        (struct bytes){o->bytes + offset, (int32_t)MIN(o->size - (size_t)offset, most)};
    return true;
}

/* ---- as a voter: answers ---- */

static uint64_t log_applied(const struct raft_node *n)
{
    return n->guard != NULL ? raft_last_applied((struct raft *)(uintptr_t)&n->raft) : 0;
}

static void fill_entries(struct raft_node *n, const struct follower *f, struct peer_feed *m,
                         struct peer_feed_peer_feed_entry *entries)
{
    uint64_t applied = log_applied(n);
    size_t bytes = 0;

    m->first_index = (int64_t)f->index + 1;
    m->entries.v = entries;
    for (uint64_t i = f->index + 1; i <= applied && m->entries.n < ANSWER_ENTRIES; i++) {
        const struct raft_entry *e = guard_entry(n->guard, i);
        bool holds_commands = e != NULL && e->type == RAFT_COMMAND;
        size_t size = holds_commands ? e->buf.len : 0;

        if (e == NULL || (m->entries.n > 0 && bytes + size > ANSWER_BYTES))
            return;
        bytes += size;
        codec_init(&peer_feed_peer_feed_entry_desc, &entries[m->entries.n]);
        entries[m->entries.n++].data =
            holds_commands ? (struct bytes){e->buf.base, to_int32_checked((int64_t)size)}
                           : BYTES_NULL;
    }
}

static void answer(struct raft_node *n, struct follower *f)
{
    struct peer_feed_peer_feed_entry entries[ANSWER_ENTRIES];
    struct peer_feed m;

    codec_init(&peer_feed_desc, &m);
    m.term = (int64_t)n->leader_term;
    m.leader_id = n->leader_id;
    m.heard_ms =
        n->guard != NULL && n->leader_id >= 0 ? (int64_t)guard_leader_age_ms(n->guard) : INT32_MAX;
    m.applied_index = (int64_t)log_applied(n);
    if (f->index < log_applied(n)) {
        /* Who has nothing is not shown all that ever happened. */
        if (f->index > 0 && guard_entry(n->guard, f->index + 1) != NULL)
            fill_entries(n, f, &m, entries);
        else if (!fill_piece(n, f, &m))
            return;
    }
    f->waiting = false;
    f->told_leader = n->leader_id;
    f->told_term = n->leader_term;
    (void)transport_answer(n->transport, f->node_id, PEER_FEED, &peer_feed_desc, &m);
}

static bool has_news(const struct raft_node *n, const struct follower *f)
{
    return f->waiting && (f->index < log_applied(n) || f->told_leader != n->leader_id ||
                          f->told_term != n->leader_term);
}

bool feed_has_news(const struct raft_node *n)
{
    for (int i = 0; i < n->feed->follower_count; i++) {
        if (has_news(n, &n->feed->followers[i]))
            return !feed_is_busy(n);
    }
    return false;
}

static void serve(struct raft_node *n, uint64_t now_ns)
{
    struct feed *f = n->feed;

    for (int i = 0; i < f->follower_count; i++) {
        if (has_news(n, &f->followers[i]) ||
            (f->followers[i].waiting && elapsed_ns(now_ns, f->followers[i].asked_ns) >= WAIT_NS))
            answer(n, &f->followers[i]);
    }
    if (f->offer != NULL && !feed_is_busy(n) &&
        elapsed_ns(now_ns, f->offer->used_ns) >= SNAPSHOT_KEPT_NS) {
        offer_free(f->offer);
        f->offer = NULL;
    }
}

static bool on_request(struct raft_node *n, int32_t node_id, const struct peer_feed_request *m)
{
    struct feed *f = n->feed;
    struct follower *one = NULL;

    if (m->index < 0 || m->snapshot_index < 0 || m->snapshot_offset < 0)
        return false;
    for (int i = 0; i < f->follower_count; i++) {
        if (f->followers[i].node_id == node_id)
            one = &f->followers[i];
    }
    if (one == NULL) {
        if (f->follower_count == SESSIONS_MAX)
            return true;
        f->followers =
            xrealloc(f->followers, ((size_t)f->follower_count + 1) * sizeof *f->followers);
        one = &f->followers[f->follower_count++];
        *one = (struct follower){.node_id = node_id, .told_leader = -1};
    }
    one->waiting = true;
    one->asked_ns = node_now_ns(n);
    one->index = (uint64_t)m->index;
    one->snapshot_index = (uint64_t)m->snapshot_index;
    one->snapshot_offset = (uint64_t)m->snapshot_offset;
    if (has_news(n, one))
        answer(n, one);
    return true;
}

/* ---- as an observer ---- */

static void leave_source(struct feed *f)
{
    f->last_source = f->source;
    f->source = -1;
    f->asked = false;
    f->partial.size = 0;
    f->partial.index = 0;
}

/* The next in a ring of those that are there; observers begin at different ones. */
static void choose_source(struct raft_node *n, uint64_t now_ns)
{
    struct feed *f = n->feed;
    int32_t after = f->last_source >= 0 ? f->last_source : n->o.node_id, first = -1, next = -1;

    for (int i = 0; i < n->seen_count; i++) {
        int32_t id = n->seen[i].node_id;

        if (!n->seen[i].heard || !n->seen[i].state.formed ||
            transport_peer(n->transport, id) == NULL)
            continue;
        first = first < 0 ? id : MIN(first, id);
        if (id > after && (next < 0 || id < next))
            next = id;
    }
    f->source = next >= 0 ? next : first;
    f->fresh_ns = now_ns;
}

static void ask(struct raft_node *n)
{
    struct feed *f = n->feed;
    struct peer_feed_request m;

    codec_init(&peer_feed_request_desc, &m);
    m.index = (int64_t)f->index;
    m.snapshot_index = (int64_t)f->partial.index;
    m.snapshot_offset = (int64_t)f->partial.size;
    f->asked = transport_tell(n->transport, f->source, false, PEER_FEED_REQUEST,
                              &peer_feed_request_desc, &m);
}

static void follow(struct raft_node *n, uint64_t now_ns)
{
    struct feed *f = n->feed;

    if (!node_observes(n)) {
        if (f->source >= 0)
            leave_source(f);
        return;
    }
    f->index = MAX(f->index, node_applied(n));
    if (f->source >= 0 && (transport_peer(n->transport, f->source) == NULL ||
                           elapsed_ns(now_ns, f->fresh_ns) > STALE_NS)) {
        log_info(
            n->o.logger, "raft",
            "node %d has stopped sending metadata to this observer; switching to the next voter",
            f->source);
        leave_source(f);
        f->leader_id = -1;
    }
    if (f->source < 0)
        choose_source(n, now_ns);
    if (f->source >= 0 && !f->asked)
        ask(n);
}

void feed_update(struct raft_node *n)
{
    uint64_t now_ns = node_now_ns(n);

    if (n->transport == NULL)
        return;
    serve(n, now_ns);
    follow(n, now_ns);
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

/* A piece of a snapshot; memory grows with what arrives. False: it makes no sense. */
static bool take_piece(struct raft_node *n, const struct peer_feed *m)
{
    struct partial *p = &n->feed->partial;
    size_t size = (size_t)m->snapshot_data.len;
    struct errmsg why;
    struct image *i;
    enum err e;

    if (m->snapshot_data.len <= 0 || m->snapshot_bytes > (int64_t)SNAPSHOT_BYTES_MAX ||
        m->snapshot_offset < 0 || m->snapshot_offset > m->snapshot_bytes - m->snapshot_data.len)
        return false;
    if (m->snapshot_offset == 0) { /* a new one */
        p->size = 0;
        p->index = (uint64_t)m->snapshot_index;
        p->total = (uint64_t)m->snapshot_bytes;
    }
    if ((uint64_t)m->snapshot_index != p->index || (uint64_t)m->snapshot_bytes != p->total ||
        (uint64_t)m->snapshot_offset != p->size)
        return false;
    if (p->size + size > p->capacity) {
        p->capacity = MIN((size_t)p->total, MAX(2 * p->capacity, p->size + size));
        p->bytes = xrealloc(p->bytes, p->capacity);
    }
    memcpy(p->bytes + p->size, m->snapshot_data.ptr, size);
    p->size += size;
    if (p->size < p->total)
        return true;
    e = snapshot_decode(p->bytes, p->size, &i, &why);
    if (e != ERR_NONE) {
        struct errmsg text;

        errmsg_set(&text, "the snapshot of node %d: %s", n->feed->source, why.text);
        node_fail(n, e == ERR_UNSUPPORTED_VERSION ? ERR_CONFIG : ERR_IO, text.text);
        return true;
    }
    n->feed->index = p->index;
    free(p->bytes);
    *p = (struct partial){.bytes = NULL};
    node_install(n, i);
    return true;
}

static bool take_entries(struct raft_node *n, const struct peer_feed *m)
{
    for (int32_t k = 0; k < m->entries.n; k++) {
        uint64_t index = (uint64_t)m->first_index + (uint64_t)k;
        const struct bytes *data = &m->entries.v[k].data;

        if (index > n->feed->index + 1)
            return false;
        if (index <= n->feed->index)
            continue;
        if (data->len >= 0 && node_apply(n, index, data->ptr, (size_t)data->len) != ERR_NONE)
            return true; /* the node has failed */
        n->feed->index = index;
    }
    return true;
}

static bool on_answer(struct raft_node *n, int32_t node_id, const struct peer_feed *m)
{
    struct feed *f = n->feed;
    uint64_t now_ns = node_now_ns(n), heard_ns = (uint64_t)m->heard_ms * MS;
    bool ok;

    if (m->term < 0 || m->leader_id < -1 || m->heard_ms < 0 || m->heard_ms > INT32_MAX ||
        m->applied_index < 0 || m->first_index < 0 || m->snapshot_index < 0)
        return false;
    if (node_id != f->source || !f->asked || !node_observes(n))
        return true; /* it was left */
    f->asked = false;
    if ((uint64_t)m->term >= f->leader_term) {
        f->leader_term = (uint64_t)m->term;
        f->leader_id = m->leader_id;
    }
    if (heard_ns < STALE_NS && (uint64_t)m->applied_index >= f->index)
        f->fresh_ns = MAX(f->fresh_ns, now_ns - MIN(heard_ns, now_ns));
    ok = m->snapshot_index > 0 ? take_piece(n, m) : take_entries(n, m);
    if (ok && n->state != STATE_FAILED)
        ask(n);
    node_post_pump(n);
    return ok;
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

    arena_init(&a, ANSWER_ENTRIES * 2 * sizeof(struct peer_feed_peer_feed_entry));
    ok = peer_frame_decode(d, payload, &a, &m);
    if (ok)
        ok = type == PEER_FEED_REQUEST ? on_request(n, from->node_id, &m.request)
                                       : on_answer(n, from->node_id, &m.feed);
    arena_deinit(&a);
    return ok;
}
