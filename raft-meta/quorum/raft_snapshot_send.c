/* raft-meta/quorum/raft_snapshot_send.c -- the leader sends its stored snapshot to another voter;
 * see raft_node_internal.h.
 *
 * The pool reads the file piece by piece, and the next piece is read only when the connection has
 * taken most of the last one. So a transfer needs two pieces of memory (Q36). The file stays open,
 * so a newer snapshot may replace it meanwhile. All frames are bulk frames: they keep their order,
 * and heartbeats overtake them.
 */
#include <stdlib.h>

#include "raft-meta/quorum/raft_node_internal.h"

#define PIECE_BYTES ((size_t)2 * WIRE_CHUNK_BYTES)
#define POLL_NS     2000000u /* while the connection is full */

struct snapshot_sender {
    struct list_node node; /* in raft_node.senders */
    struct raft_node *n;
    int32_t node_id;
    raft_id raft_id;
    raft_index last_index;
    char *path;
    size_t size, offset;
    struct loop_timer timer;
    bool is_reading, is_cancelled;
    /* While `is_reading`, the rest belongs to the pool. */
    struct job job;
    struct file *file;
    uint8_t *piece;
    enum err error;
    struct errmsg why;
};

static size_t piece_size(const struct snapshot_sender *s)
{
    return MIN(s->size - s->offset, PIECE_BYTES);
}

static void sender_end(struct snapshot_sender *s)
{
    s->is_cancelled = true;
    loop_timer_stop(&s->timer);
    if (s->is_reading)
        return;
    list_remove(&s->node);
    if (s->file != NULL)
        file_unref(s->file);
    free(s->piece);
    free(s->path);
    free(s);
}

static void work_read(struct job *j)
{
    struct snapshot_sender *s = CONTAINER_OF(j, struct snapshot_sender, job);

    if (s->file == NULL)
        s->error = file_open(s->n->o.env, s->path, FILE_READ_ONLY, &s->file, &s->why);
    if (s->error == ERR_NONE)
        s->error = snapshot_file_read(s->file, s->offset, s->piece, piece_size(s), &s->why);
}

/* libraft gives a transfer up when this node no longer leads. */
static bool is_wanted(const struct snapshot_sender *s)
{
    return !s->is_cancelled && s->n->guard != NULL && guard_sends_snapshot(s->n->guard, s->raft_id);
}

static void go_on(struct snapshot_sender *s)
{
    struct raft_node *n = s->n;
    bool is_queued = s->offset == s->size;

    if (!is_wanted(s)) {
        sender_end(s);
    } else if (transport_backlog(n->transport, s->node_id) > (is_queued ? 0 : PIECE_BYTES)) {
        loop_timer_set(&s->timer, node_now_ns(n) + POLL_NS);
    } else if (is_queued) {
        guard_snapshot_sent(n->guard, s->raft_id);
        sender_end(s);
    } else {
        s->is_reading = true;
        env_pool_submit(n->o.env, JOB_SHORT, &s->job);
    }
}

static void on_timer(struct loop_timer *t)
{
    go_on(CONTAINER_OF(t, struct snapshot_sender, timer));
}

static bool send_piece(struct snapshot_sender *s)
{
    size_t size = piece_size(s);
    bool ok = true;

    for (size_t at = 0; at < size && ok; at += WIRE_CHUNK_BYTES) {
        struct ioqueue frame;

        ioqueue_init(&frame);
        wire_encode_chunk(s->last_index, s->offset + at, s->piece + at,
                          MIN(size - at, (size_t)WIRE_CHUNK_BYTES), &frame);
        ok = transport_send(s->n->transport, s->node_id, &frame, true);
        ioqueue_deinit(&frame);
    }
    s->offset += size;
    return ok;
}

static void on_read(struct job *j)
{
    struct snapshot_sender *s = CONTAINER_OF(j, struct snapshot_sender, job);
    struct raft_node *n = s->n;
    raft_id to = s->raft_id;

    s->is_reading = false;
    if (!is_wanted(s)) {
        sender_end(s);
        return;
    }
    if (s->error == ERR_NONE && send_piece(s)) {
        go_on(s);
        return;
    }
    /* A newer snapshot may have replaced the file before it was opened. */
    if (s->error != ERR_NONE && s->error != ERR_NOT_FOUND)
        log_warn(n->o.logger, "raft", "cannot send %s to node %d, and will try again: %s", s->path,
                 s->node_id, s->why.text);
    sender_end(s);
    guard_peer_lost(n->guard, to);
}

void snapshot_send_cancel(struct raft_node *n, int32_t node_id)
{
    list_for_each_safe (node, &n->senders) {
        struct snapshot_sender *s = list_entry(node, struct snapshot_sender, node);

        if (node_id < 0 || s->node_id == node_id)
            sender_end(s);
    }
}

bool snapshot_send(struct raft_node *n, int32_t node_id, const struct wire_envelope *e,
                   const struct raft_install_snapshot *m)
{
    const struct snapshot_reference *file = snapshot_reference_of(&m->data);
    struct ioqueue begin;

    CHECK(file != NULL);
    snapshot_send_cancel(n, node_id);
    /* The snapshot that is being taken will remove the entries that follow this one. A large
     * transfer would then be wasted, so libraft has to ask again. */
    if (n->taking.is_active && file->size > SNAPSHOT_FILE_STEP_BYTES)
        return false;
    ioqueue_init(&begin);
    wire_encode_snapshot(e, m, file->size, &begin);

    bool ok = transport_send(n->transport, node_id, &begin, true);

    ioqueue_deinit(&begin);
    if (!ok)
        return false;

    struct snapshot_sender *s = xcalloc(1, sizeof *s);

    s->n = n;
    s->node_id = node_id;
    s->raft_id = e->to;
    s->last_index = m->last_index;
    s->path = xstrdup(file->path);
    s->size = file->size;
    s->piece = xmalloc(piece_size(s));
    s->job = (struct job){.work = work_read, .done = on_read, .report_to = n->o.loop};
    loop_timer_init(&s->timer, n->o.loop, on_timer);
    list_push_back(&n->senders, &s->node);
    go_on(s);
    return true;
}
