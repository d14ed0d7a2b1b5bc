/* raft-meta/quorum/raft_snapshot_receive.c -- a voter receives and installs the leader's snapshot;
 * see raft_node_internal.h.
 *
 * The pool writes the chunks to a temporary file and checks their hashes. If the disk is slower
 * than the network, this node stops reading the leader's connection for a moment, so that only a
 * few chunks wait in memory (Q36). libraft gets the InstallSnapshot when the file is complete and
 * synced.
 *
 * If libraft accepts it, it frees its log and asks to store the snapshot. Before that happens, the
 * image is built from the file, one chunk in each iteration of the loop, so that heartbeats go on.
 * The meta thread builds it, because the image then reuses the memory that the log has freed in
 * that thread's malloc arena.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft-meta/quorum/raft_node_internal.h"

#define WAITING_BYTES_MAX ((size_t)2 << 20) /* from here on, the connection is not read */
#define READ_BYTES        ((size_t)512 << 10)
#define SILENCE_NS        UINT64_C(30000000000) /* after which an incomplete file is removed */

enum phase {
    PHASE_RECEIVING,
    PHASE_STORED,    /* the file is complete and synced */
    PHASE_DELIVERED, /* the guard or libraft has the message */
    PHASE_DECODING,  /* libraft has accepted it, and waits for guard_install_ready() */
    PHASE_DECODED,
    PHASE_DROPPED, /* the file is to be removed, unless libraft has renamed it */
};

struct buffer {
    uint8_t *bytes;
    size_t size, capacity;
};

struct snapshot_receiver {
    struct list_node node; /* in raft_node.receivers */
    struct raft_node *n;
    enum phase phase;
    struct peer_identity from;
    struct wire_envelope envelope;
    struct raft_message message;
    bool has_message; /* the last chunk has arrived, and the message is not delivered yet */
    bool has_paused;  /* the sender's connection */
    uint64_t heard_ns;
    struct buffer waiting;
    struct image *image; /* in PHASE_DECODED; NULL if this node's image is not older */
    char path[PATH_BYTES_MAX + 64];
    size_t size;
    bool is_busy;
    /* While `is_busy`, the rest belongs to the pool. */
    struct job job;
    struct snapshot_file file;
    struct snapshot_decoder *decoder;
    struct buffer piece;
    size_t read_offset;
    enum err error;
    struct errmsg why;
};

static void go_on(struct snapshot_receiver *r);

static void submit(struct snapshot_receiver *r, enum job_class class, void (*work)(struct job *j),
                   void (*done)(struct job *j))
{
    r->is_busy = true;
    r->job = (struct job){.work = work, .done = done, .report_to = r->n->o.loop};
    env_pool_submit(r->n->o.env, class, &r->job);
}

static void reserve(struct buffer *b, size_t size)
{
    if (size <= b->capacity)
        return;
    b->capacity = MAX(2 * b->capacity, size);
    b->bytes = xrealloc(b->bytes, b->capacity);
}

static void pause_sender(struct snapshot_receiver *r, bool paused)
{
    if (r->has_paused != paused && r->n->transport != NULL)
        transport_pause_reading(r->n->transport, r->from.node_id, paused);
    r->has_paused = paused;
}

/* ---- the end ---- */

static void work_remove(struct job *j)
{
    struct snapshot_receiver *r = CONTAINER_OF(j, struct snapshot_receiver, job);

    if (r->file.file != NULL)
        file_unref(r->file.file);
    (void)!disk_unlink(r->n->o.env, r->path, &r->why); /* or the next start removes it */
    snapshot_decoder_free(r->decoder);
    if (r->image != NULL)
        image_unref(r->image);
}

static void on_removed(struct job *j)
{
    struct snapshot_receiver *r = CONTAINER_OF(j, struct snapshot_receiver, job);

    list_remove(&r->node);
    free(r->waiting.bytes);
    free(r->piece.bytes);
    free(r);
}

static void drop(struct snapshot_receiver *r)
{
    if (r->has_message)
        wire_drop(&r->message);
    r->has_message = false;
    r->phase = PHASE_DROPPED;
    pause_sender(r, false);
    if (!r->is_busy)
        submit(r, JOB_SYNC, work_remove, on_removed);
}

/* ---- storing ---- */

static void work_write(struct job *j)
{
    struct snapshot_receiver *r = CONTAINER_OF(j, struct snapshot_receiver, job);
    enum err e = snapshot_decoder_add(r->decoder, r->piece.bytes, r->piece.size, &r->why);
    struct image *none;

    if (e == ERR_NONE && r->file.file == NULL)
        e = file_open(r->n->o.env, r->path, FILE_CREATE | FILE_TRUNCATE, &r->file.file, &r->why);
    if (e == ERR_NONE)
        e = snapshot_file_append(&r->file, r->piece.bytes, r->piece.size, &r->why);
    if (e == ERR_NONE && r->file.size == r->size)
        e = snapshot_decoder_finish(r->decoder, &none, &r->why);
    if (e == ERR_NONE && r->file.size == r->size)
        e = file_sync(r->file.file, &r->why);
    r->error = e;
}

/* The log is untouched so far. If the node goes on, the leader sends the snapshot again (G15). */
static void report_failure(struct snapshot_receiver *r)
{
    struct errmsg text;

    errmsg_set(&text, "cannot store the metadata snapshot of node %d: %s", r->from.node_id,
               r->why.text);
    if (r->error == ERR_UNSUPPORTED_VERSION || r->error == ERR_IO)
        node_fail(r->n, r->error == ERR_IO ? ERR_IO : ERR_CONFIG, text.text);
    else
        log_warn(r->n->o.logger, "raft", "%s", text.text);
}

static void on_written(struct job *j)
{
    struct snapshot_receiver *r = CONTAINER_OF(j, struct snapshot_receiver, job);

    r->is_busy = false;
    if (r->phase == PHASE_RECEIVING && r->error != ERR_NONE) {
        report_failure(r);
        r->phase = PHASE_DROPPED;
    } else if (r->phase == PHASE_RECEIVING && r->file.size == r->size) {
        r->phase = PHASE_STORED;
    }
    go_on(r);
}

static void write_waiting(struct snapshot_receiver *r)
{
    struct buffer empty = {r->piece.bytes, 0, r->piece.capacity};

    r->piece = r->waiting;
    r->waiting = empty;
    pause_sender(r, false);
    submit(r, JOB_SYNC, work_write, on_written);
}

/* ---- decoding ---- */

static void end_decoding(struct snapshot_receiver *r, bool ok)
{
    struct guard *g = r->n->guard != NULL ? r->n->guard : r->n->ended_guard;

    r->phase = PHASE_DECODED;
    if (g != NULL)
        guard_install_ready(g, ok);
}

static void work_read(struct job *j)
{
    struct snapshot_receiver *r = CONTAINER_OF(j, struct snapshot_receiver, job);

    r->piece.size = MIN(r->size - r->read_offset, READ_BYTES);
    reserve(&r->piece, r->piece.size);
    r->error =
        snapshot_file_read(r->file.file, r->read_offset, r->piece.bytes, r->piece.size, &r->why);
    r->read_offset += r->piece.size;
}

static void on_read(struct job *j)
{
    struct snapshot_receiver *r = CONTAINER_OF(j, struct snapshot_receiver, job);
    enum err e = r->error;
    struct errmsg text;

    r->is_busy = false;
    if (e == ERR_NONE)
        e = snapshot_decoder_add(r->decoder, r->piece.bytes, r->piece.size, &r->why);
    if (e == ERR_NONE && r->read_offset == r->size)
        e = snapshot_decoder_finish(r->decoder, &r->image, &r->why);
    if (e != ERR_NONE) {
        errmsg_set(&text, "the metadata snapshot of node %d: %s", r->from.node_id, r->why.text);
        node_fail(r->n, ERR_IO, text.text);
    }
    /* If libraft has been closed, it stores the snapshot and does not ask for the image. */
    if (e != ERR_NONE || r->image != NULL || r->n->guard == NULL || r->n->close_begun)
        end_decoding(r, e == ERR_NONE);
    go_on(r);
}

static struct snapshot_receiver *receiver_of(struct raft_node *n, const struct raft_buffer *b)
{
    const struct snapshot_reference *file = snapshot_reference_of(b);

    CHECK(file != NULL);
    list_for_each (node, &n->receivers) {
        struct snapshot_receiver *r = list_entry(node, struct snapshot_receiver, node);

        if (strcmp(r->path, file->path) == 0)
            return r;
    }
    return NULL;
}

bool snapshot_receive_prepare(void *ctx, const struct raft_snapshot *s)
{
    struct raft_node *n = ctx;
    struct snapshot_receiver *r = receiver_of(n, &s->bufs[0]);

    CHECK(r != NULL && r->phase == PHASE_DELIVERED);
    if (image_index(n->image) >= s->index) { /* a new voter has followed as an observer (Q23) */
        r->phase = PHASE_DECODED;
        return true;
    }
    r->phase = PHASE_DECODING;
    snapshot_decoder_free(r->decoder);
    r->decoder = snapshot_decoder_new(r->size, SNAPSHOT_BUILD_IMAGE);
    go_on(r);
    return false;
}

bool snapshot_receive_take_image(struct raft_node *n, const struct raft_buffer *b,
                                 struct image **out)
{
    struct snapshot_receiver *r = receiver_of(n, b);

    if (r == NULL)
        return false;
    CHECK(r->phase == PHASE_DECODED);
    *out = r->image;
    r->image = NULL;
    node_post_pump(n);
    return true;
}

/* ---- the next step ---- */

static void deliver(struct snapshot_receiver *r)
{
    r->phase = PHASE_DELIVERED;
    r->has_message = false;
    r->message.install_snapshot.data = snapshot_reference_new(r->path, r->size);
    quorum_deliver(r->n, &r->from, &r->envelope, &r->message);
    node_post_pump(r->n);
}

static bool is_unwanted(const struct snapshot_receiver *r)
{
    const struct raft_node *n = r->n;
    bool has_ended = n->guard == NULL || n->close_begun || n->state == STATE_FAILED;

    switch (r->phase) {
    case PHASE_RECEIVING:
        return has_ended || (!r->has_message && node_now_ns(n) > r->heard_ns + SILENCE_NS);
    case PHASE_STORED:
        return has_ended;
    case PHASE_DELIVERED:
    case PHASE_DECODED: /* the disk layer may still need the file */
        return n->raft_is_closed ||
               (n->guard != NULL ? !guard_is_installing(n->guard) : !n->raft_is_ending);
    default:
        return r->phase == PHASE_DROPPED;
    }
}

static void go_on(struct snapshot_receiver *r)
{
    if (is_unwanted(r))
        drop(r);
    if (r->is_busy)
        return;
    if (r->phase == PHASE_RECEIVING && r->waiting.size > 0)
        write_waiting(r);
    else if (r->phase == PHASE_DECODING)
        submit(r, JOB_SHORT, work_read, on_read);
    else if (r->phase == PHASE_STORED && !r->n->taking.is_active) /* or libraft would ignore it */
        deliver(r);
}

void snapshot_receive_update(struct raft_node *n)
{
    list_for_each (node, &n->receivers)
        go_on(list_entry(node, struct snapshot_receiver, node));
}

/* ---- frames ---- */

static void begin(struct raft_node *n, const struct peer_identity *from,
                  const struct wire_assembly *a)
{
    if (n->guard == NULL)
        return;
    /* One file is received at a time, from the leader of the latest term. */
    list_for_each (node, &n->receivers) {
        struct snapshot_receiver *r = list_entry(node, struct snapshot_receiver, node);

        if (r->phase != PHASE_RECEIVING)
            continue;
        if (r->from.node_id != from->node_id && r->message.install_snapshot.term > a->message.term)
            return;
        drop(r);
    }
    if (!raft_space_fits_snapshot(n->space, a->total)) /* G24 */
        return;

    struct snapshot_receiver *r = xcalloc(1, sizeof *r);

    r->n = n;
    r->from = *from;
    r->envelope = a->envelope;
    r->message.install_snapshot.term = a->message.term;
    r->size = a->total;
    r->heard_ns = node_now_ns(n);
    r->decoder = snapshot_decoder_new(r->size, SNAPSHOT_CHECK_HASHES);
    (void)snprintf(r->path, sizeof r->path, "%s/" SNAPSHOT_FILE_TEMPORARY "%" PRIu64, n->raft_dir,
                   ++n->receivers_begun);
    list_push_back(&n->receivers, &r->node);
}

static struct snapshot_receiver *receiving_from(struct raft_node *n, int32_t node_id)
{
    list_for_each (node, &n->receivers) {
        struct snapshot_receiver *r = list_entry(node, struct snapshot_receiver, node);

        if (r->from.node_id == node_id && r->phase == PHASE_RECEIVING && !r->has_message)
            return r;
    }
    return NULL;
}

bool snapshot_receive_frame(struct raft_node *n, const struct peer_identity *from,
                            struct wire_assembly *a, enum peer_frame_type type,
                            struct bytes payload)
{
    struct raft_message m;
    struct bytes data;
    bool done;

    if (type == PEER_SNAPSHOT_BEGIN) {
        if (wire_assembly_begin(a, payload.ptr, (size_t)payload.len) != ERR_NONE)
            return false;
        begin(n, from, a);
        return true;
    }
    if (wire_assembly_chunk(a, payload.ptr, (size_t)payload.len, &data, &done, &m) != ERR_NONE)
        return false;

    struct snapshot_receiver *r = receiving_from(n, from->node_id);

    if (r == NULL) { /* the leader sends it again (G15) */
        if (done)
            wire_drop(&m);
        return true;
    }
    reserve(&r->waiting, r->waiting.size + (size_t)data.len);
    memcpy(r->waiting.bytes + r->waiting.size, data.ptr, (size_t)data.len);
    r->waiting.size += (size_t)data.len;
    r->heard_ns = node_now_ns(n);
    r->has_message = done;
    if (done)
        r->message = m;
    pause_sender(r, r->is_busy && r->waiting.size >= WAITING_BYTES_MAX);
    go_on(r);
    return true;
}

bool snapshot_receive_is_storing(const struct raft_node *n, int32_t node_id)
{
    list_for_each (node, &n->receivers) {
        const struct snapshot_receiver *r = list_entry(node, struct snapshot_receiver, node);

        if (r->from.node_id == node_id && r->has_message)
            return true;
    }
    return false;
}
