/* raft-meta/quorum/feed_run.c -- see feed_run.h. */
#include "raft-meta/quorum/feed_run.h"

#include <string.h>

#include "protocol/base/ioqueue_copy.h"
#include "protocol/wire/api.h"
#include "raft-meta/transport/peer_frame.h"

#define BUFFER_BYTES ((size_t)16 << 10)
/* In protocol/schema/peer/feed.msg, five fields of fixed size precede the count of entries. */
#define COUNT_OFFSET       36
#define ENVELOPE_BYTES_MAX 128
#define VARINT_BYTES_MAX   5

static void free_slot(struct feed_cached *slot)
{
    if (slot->bytes.buf != NULL)
        iobuf_unref(slot->bytes.buf);
    slot->bytes.buf = NULL;
}

void feed_cache_clear(struct feed_cache *c)
{
    if (c->buffer == NULL)
        return;
    for (size_t i = 0; i < FEED_CACHE_ENTRIES; i++)
        free_slot(&c->slots[i]);
    iobuf_unref(c->buffer);
    c->buffer = NULL;
    c->taken_bytes = 0;
}

/* Other threads may be sending the buffer's earlier bytes, which stay as they are. */
static uint8_t *take_space(struct feed_cache *c, size_t size, struct ioslice *out)
{
    if (c->taken_bytes > FEED_CACHE_BYTES_MAX)
        feed_cache_clear(c);
    if (c->buffer == NULL || c->buffer->len - c->used_bytes < size) {
        if (c->buffer != NULL)
            iobuf_unref(c->buffer);
        c->buffer = iobuf_new(MAX(size, BUFFER_BYTES));
        c->space = iobuf_bytes(c->buffer);
        c->used_bytes = 0;
        c->taken_bytes += c->buffer->len;
    }
    *out = (struct ioslice){iobuf_ref(c->buffer), c->used_bytes, size};
    c->used_bytes += size;
    return c->space + out->offset;
}

/* A PeerFeedEntry is its nullable bytes and a count of no tagged fields. */
static struct ioslice encoding_of(struct feed_cache *c, uint64_t index, struct bytes commands)
{
    struct feed_cached *slot = &c->slots[index % FEED_CACHE_ENTRIES];

    if (slot->bytes.buf != NULL && slot->index == index)
        return slot->bytes;

    size_t size = (size_t)MAX(commands.len, 0);
    uint32_t length = (uint32_t)(commands.len + 1);
    struct ioslice bytes;
    uint8_t *at = take_space(c, uvarint32_size(length) + size + 1, &bytes);

    at += uvarint32_write(at, length);
    if (size > 0)
        memcpy(at, commands.ptr, size);
    at[size] = 0;
    free_slot(slot);
    *slot = (struct feed_cached){index, bytes};
    return bytes;
}

void feed_run_add(struct feed_run *r, struct feed_cache *c, uint64_t index, struct bytes commands)
{
    struct ioslice bytes = encoding_of(c, index, commands);

    if (r->count > 0 && bytes.buf == r->last.buf && bytes.offset == r->last.offset + r->last.len) {
        r->last.len += bytes.len;
    } else {
        if (r->count > 0)
            ioqueue_push(&r->encoded, r->last.buf, r->last.offset, r->last.len);
        r->last = (struct ioslice){iobuf_ref(bytes.buf), bytes.offset, bytes.len};
    }
    r->count++;
}

void feed_run_finish(struct feed_run *r, const struct peer_feed *m, struct ioqueue *out)
{
    uint8_t envelope[ENVELOPE_BYTES_MAX], count[VARINT_BYTES_MAX];
    struct ioqueue payload;

    ioqueue_init(&payload);
    CHECK(r->count > 0 && codec_encode(&peer_feed_desc, 0, m, &payload) == ERR_NONE);

    size_t size = payload.bytes_total;

    CHECK(size > COUNT_OFFSET && size <= sizeof envelope &&
          ioqueue_copy(&payload, envelope) == ERR_NONE && envelope[COUNT_OFFSET] == 1);
    ioqueue_consume(&payload, payload.bytes_total);
    ioqueue_push_copy(&payload, envelope, COUNT_OFFSET);
    ioqueue_push_copy(&payload, count, uvarint32_write(count, (uint32_t)r->count + 1));
    ioqueue_splice(&payload, &r->encoded);
    ioqueue_push(&payload, r->last.buf, r->last.offset, r->last.len);
    ioqueue_push_copy(&payload, envelope + COUNT_OFFSET + 1, size - COUNT_OFFSET - 1);
    peer_frame_write(PEER_FEED, &payload, out);
    ioqueue_deinit(&payload);
    ioqueue_deinit(&r->encoded);
}
