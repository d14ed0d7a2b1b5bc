/* raft-meta/fsm/snapshot_decoder.c -- checks the header, the manifest and the chunks of a snapshot
 * as its bytes arrive; see snapshot.h. */
#include "raft-meta/fsm/snapshot.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/fsm/snapshot_records.h"
#include "raft-meta/image/image_edit.h"

#define MANIFEST_BYTES_MAX (1 << 20)

enum stage { STAGE_HEADER, STAGE_MANIFEST, STAGE_CHUNKS, STAGE_END };

/* A unit is the header, the manifest or a chunk. Each is checked when all of it has arrived. */
struct snapshot_decoder {
    enum snapshot_decoding mode;
    enum stage stage;
    size_t size;
    size_t unit_offset, unit_size;
    uint8_t *held; /* the beginning of the unit, if it did not come in one piece */
    size_t held_size, held_capacity;
    uint8_t header[SNAPSHOT_HEADER_SIZE];
    MetaSnapshotManifest *manifest;
    size_t chunk;
    struct snapshot_records records;
};

struct snapshot_decoder *snapshot_decoder_new(size_t size, enum snapshot_decoding mode)
{
    struct snapshot_decoder *d = xcalloc(1, sizeof *d);

    d->mode = mode;
    d->size = size;
    d->unit_size = SNAPSHOT_HEADER_SIZE;
    return d;
}

void snapshot_decoder_free(struct snapshot_decoder *d)
{
    if (d == NULL)
        return;
    if (d->manifest != NULL)
        meta_snapshot_manifest__free_unpacked(d->manifest, NULL);
    if (d->records.image != NULL)
        image_unref(d->records.image);
    free(d->records.group);
    free(d->held);
    free(d);
}

static enum err not_a_snapshot(struct errmsg *why)
{
    errmsg_set(why, "offset 0: not a snapshot of fluxmq");
    return ERR_CORRUPT;
}

static enum err bad_manifest(const char *problem, struct errmsg *why)
{
    errmsg_set(why, "offset %d: the manifest %s", SNAPSHOT_HEADER_SIZE, problem);
    return ERR_CORRUPT;
}

static enum err bad_chunk(const struct snapshot_decoder *d, const char *problem, struct errmsg *why)
{
    errmsg_set(why, "offset %zu: chunk %zu: %s", d->unit_offset, d->chunk, problem);
    return ERR_CORRUPT;
}

static enum err take_header(struct snapshot_decoder *d, const uint8_t *bytes, struct errmsg *why)
{
    uint16_t format = load_be16(bytes + 4);
    uint32_t length = load_be32(bytes + 8);

    if (d->size > SNAPSHOT_BYTES_MAX || memcmp(bytes, SNAPSHOT_MAGIC, 4) != 0)
        return not_a_snapshot(why);
    if (format == 0 || format > SNAPSHOT_FORMAT) {
        errmsg_set(why, "offset 4: snapshot format %u, this software knows %u", format,
                   SNAPSHOT_FORMAT);
        return ERR_UNSUPPORTED_VERSION;
    }
    if (load_be16(bytes + 6) != 0 || length > MANIFEST_BYTES_MAX ||
        length > d->size - SNAPSHOT_HEADER_SIZE)
        return bad_manifest("does not match its hash", why);
    memcpy(d->header, bytes, sizeof d->header);
    d->stage = STAGE_MANIFEST;
    d->unit_offset = SNAPSHOT_HEADER_SIZE;
    d->unit_size = length;
    return ERR_NONE;
}

static enum err expect_chunk(struct snapshot_decoder *d, struct errmsg *why)
{
    d->unit_offset += d->unit_size;
    if (d->chunk == d->manifest->n_chunks) {
        d->stage = STAGE_END;
        return d->unit_offset == d->size
                   ? ERR_NONE
                   : bad_chunk(d, "there are extra bytes after the last chunk", why);
    }
    if (d->manifest->chunks[d->chunk]->size > d->size - d->unit_offset)
        return bad_chunk(d, "it does not match its hash", why);
    d->stage = STAGE_CHUNKS;
    d->unit_size = (size_t)d->manifest->chunks[d->chunk]->size;
    return ERR_NONE;
}

static enum err take_manifest(struct snapshot_decoder *d, const uint8_t *bytes, struct errmsg *why)
{
    if (hash_bytes(SNAPSHOT_HASH_SEED, bytes, d->unit_size) != load_be64(d->header + 12))
        return bad_manifest("does not match its hash", why);
    d->manifest = meta_snapshot_manifest__unpack(NULL, d->unit_size, bytes);

    const MetaSnapshotManifest *m = d->manifest;

    if (m == NULL || m->format != load_be16(d->header + 4) ||
        strlen(m->cluster_id) > CLUSTER_ID_MAX)
        return bad_manifest("does not decode", why);
    if (d->mode == SNAPSHOT_BUILD_IMAGE) {
        struct image *i = d->records.image = image_new();

        image_set_cluster_id(i, str_from(m->cluster_id));
        image_set_applied(i, m->index);
        image_set_voters_epoch(i, m->index); /* so that code which watches the voters looks again */
        image_advance_time(i, m->time_ms);
    }
    return expect_chunk(d, why);
}

static enum err take_chunk(struct snapshot_decoder *d, const uint8_t *bytes, struct errmsg *why)
{
    if (hash_bytes(SNAPSHOT_HASH_SEED, bytes, d->unit_size) != d->manifest->chunks[d->chunk]->hash)
        return bad_chunk(d, "it does not match its hash", why);
    if (d->mode == SNAPSHOT_BUILD_IMAGE && !snapshot_records_take(&d->records, bytes, d->unit_size))
        return bad_chunk(d, d->records.problem, why);
    d->chunk++;
    return expect_chunk(d, why);
}

static enum err take_unit(struct snapshot_decoder *d, const uint8_t *bytes, struct errmsg *why)
{
    d->held_size = 0;
    if (d->stage == STAGE_HEADER)
        return take_header(d, bytes, why);
    return d->stage == STAGE_MANIFEST ? take_manifest(d, bytes, why) : take_chunk(d, bytes, why);
}

/* Memory grows with what has arrived, and not with what the manifest announces. */
static void hold(struct snapshot_decoder *d, const uint8_t *bytes, size_t size)
{
    if (d->held_size + size > d->held_capacity) {
        d->held_capacity = MIN(d->unit_size, MAX(2 * d->held_capacity, d->held_size + size));
        d->held = xrealloc(d->held, d->held_capacity);
    }
    memcpy(d->held + d->held_size, bytes, size);
    d->held_size += size;
}

enum err snapshot_decoder_add(struct snapshot_decoder *d, const uint8_t *bytes, size_t size,
                              struct errmsg *why)
{
    enum err e = ERR_NONE;

    while (e == ERR_NONE && d->stage != STAGE_END && (size > 0 || d->unit_size == 0)) {
        size_t taken = MIN(size, d->unit_size - d->held_size);

        if (taken == d->unit_size) {
            e = take_unit(d, bytes, why);
        } else {
            hold(d, bytes, taken);
            if (d->held_size == d->unit_size)
                e = take_unit(d, d->held, why);
        }
        bytes += taken;
        size -= taken;
    }
    CHECK(e != ERR_NONE || size == 0);
    return e;
}

enum err snapshot_decoder_finish(struct snapshot_decoder *d, struct image **out, struct errmsg *why)
{
    *out = NULL;
    if (d->stage == STAGE_HEADER)
        return not_a_snapshot(why);
    if (d->stage != STAGE_END)
        return bad_chunk(d, "it is truncated", why);
    if (d->mode == SNAPSHOT_CHECK_HASHES)
        return ERR_NONE;
    if (!snapshot_records_end(&d->records))
        return bad_chunk(d, d->records.problem, why);
    /* This also stamps the topics and configs that were added after the manifest. */
    image_set_applied(d->records.image, d->manifest->index);
    *out = d->records.image;
    d->records.image = NULL;
    return ERR_NONE;
}

enum err snapshot_decode(const uint8_t *bytes, size_t size, struct image **out, struct errmsg *why)
{
    struct snapshot_decoder *d = snapshot_decoder_new(size, SNAPSHOT_BUILD_IMAGE);
    enum err e = snapshot_decoder_add(d, bytes, size, why);

    *out = NULL;
    if (e == ERR_NONE)
        e = snapshot_decoder_finish(d, out, why);
    snapshot_decoder_free(d);
    return e;
}
