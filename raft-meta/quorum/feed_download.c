/* raft-meta/quorum/feed_download.c -- see feed_download.h. */
#include "raft-meta/quorum/feed_download.h"

#include <stdlib.h>
#include <string.h>

static void end_snapshot(struct feed_download *d)
{
    if (d->decoder != NULL)
        snapshot_decoder_free(d->decoder);
    d->decoder = NULL;
    d->index = d->received_bytes = d->snapshot_bytes = 0;
}

void feed_download_init(struct feed_download *d)
{
    *d = (struct feed_download){.index = 0};
    list_init(&d->backlog);
}

void feed_download_reset(struct feed_download *d, uint64_t index)
{
    end_snapshot(d);
    list_for_each_safe (node, &d->backlog)
        free(list_entry(node, struct feed_entry, node));
    feed_download_init(d);
    d->index = d->backlog_index = index;
}

bool feed_download_is_active(const struct feed_download *d)
{
    return d->index != 0 || !list_empty(&d->backlog);
}

bool feed_download_expects(const struct feed_download *d, int64_t snapshot_bytes, int64_t offset,
                           struct bytes piece)
{
    if (d->index == 0 || piece.len <= 0 || snapshot_bytes < piece.len ||
        snapshot_bytes > (int64_t)SNAPSHOT_BYTES_MAX)
        return false;
    return (uint64_t)offset == d->received_bytes && offset <= snapshot_bytes - piece.len &&
           (d->decoder == NULL || (uint64_t)snapshot_bytes == d->snapshot_bytes);
}

enum err feed_download_add_piece(struct feed_download *d, uint64_t snapshot_bytes,
                                 struct bytes piece, struct image **out, struct errmsg *why)
{
    enum err e;

    *out = NULL;
    if (d->decoder == NULL) {
        d->snapshot_bytes = snapshot_bytes;
        d->decoder = snapshot_decoder_new((size_t)snapshot_bytes, SNAPSHOT_BUILD_IMAGE);
    }
    d->received_bytes += (uint64_t)piece.len;
    e = snapshot_decoder_add(d->decoder, piece.ptr, (size_t)piece.len, why);
    if (e == ERR_NONE && d->received_bytes < d->snapshot_bytes)
        return ERR_NONE;
    if (e == ERR_NONE)
        e = snapshot_decoder_finish(d->decoder, out, why);
    if (e == ERR_NONE)
        end_snapshot(d);
    else
        feed_download_reset(d, 0);
    return e;
}

static size_t entry_bytes(int32_t size)
{
    return sizeof(struct feed_entry) + (size_t)MAX(size, 0);
}

void feed_download_add_entry(struct feed_download *d, struct bytes entry)
{
    struct feed_entry *e = xmalloc(entry_bytes(entry.len));

    list_node_init(&e->node);
    e->index = ++d->backlog_index;
    e->size = entry.len;
    if (entry.len > 0)
        memcpy(e->bytes, entry.ptr, (size_t)entry.len);
    list_push_back(&d->backlog, &e->node);
    d->backlog_bytes += entry_bytes(e->size);
}

struct feed_entry *feed_download_take_entry(struct feed_download *d)
{
    if (d->index != 0 || list_empty(&d->backlog))
        return NULL;

    struct feed_entry *e = list_entry(list_pop_front(&d->backlog), struct feed_entry, node);

    d->backlog_bytes -= entry_bytes(e->size);
    return e;
}
