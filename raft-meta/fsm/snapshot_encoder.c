/* raft-meta/fsm/snapshot_encoder.c -- packs records into chunks, and writes the manifest; see
 * snapshot.h. */
#include "raft-meta/fsm/snapshot.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/snapshot_records.h"

#define LENGTH_SIZE 4 /* before each record */

struct planned_part {
    uint8_t *bytes; /* NULL: it is encoded again, from `first` */
    size_t size;
    uint64_t hash;
    struct snapshot_position first;
};

struct snapshot_plan {
    const struct image *image;
    struct planned_part *parts;
    size_t part_count, bytes_total;
};

/* ---- the first pass ---- */

struct planner {
    struct snapshot_plan *plan;
    bool keeps_all;
    struct planned_part chunk; /* the one being filled */
    size_t capacity;
};

static void pack(const MetaSnapshotRecord *r, size_t length, uint8_t *out)
{
    store_be32(out, (uint32_t)length);
    (void)meta_snapshot_record__pack(r, out + LENGTH_SIZE);
}

static void end_chunk(struct planner *w)
{
    struct snapshot_plan *p = w->plan;
    struct planned_part part = w->chunk;

    part.hash = hash_bytes(SNAPSHOT_HASH_SEED, part.bytes, part.size);
    if (w->keeps_all || part.first.group == NULL) {
        w->chunk.bytes = NULL;
        w->capacity = 0;
    } else {
        part.bytes = NULL;
    }
    w->chunk.size = 0;
    p->parts = xrealloc(p->parts, (p->part_count + 1) * sizeof *p->parts);
    p->parts[p->part_count++] = part;
    p->bytes_total += part.size;
}

static bool plan_record(void *ctx, const MetaSnapshotRecord *r, struct snapshot_position at)
{
    struct planner *w = ctx;
    size_t length = meta_snapshot_record__get_packed_size(r);

    if (w->chunk.size > 0 && w->chunk.size + LENGTH_SIZE + length > CHUNK_BYTES_MAX)
        end_chunk(w);
    if (w->chunk.size == 0)
        w->chunk.first = at;

    size_t end = w->chunk.size + LENGTH_SIZE + length;

    if (w->chunk.bytes == NULL || end > w->capacity) {
        w->capacity = MAX(MIN(2 * w->capacity, (size_t)CHUNK_BYTES_MAX), end + 4096);
        w->chunk.bytes = xrealloc(w->chunk.bytes, w->capacity);
    }
    pack(r, length, w->chunk.bytes + w->chunk.size);
    w->chunk.size = end;
    return true;
}

static void put_manifest(struct snapshot_plan *p)
{
    MetaSnapshotManifest m = META_SNAPSHOT_MANIFEST__INIT;
    size_t count = p->part_count - 1;
    MetaSnapshotChunk *chunks = xcalloc(count + 1, sizeof *chunks);
    MetaSnapshotChunk **list = xcalloc(count + 1, sizeof(void *));

    for (size_t k = 0; k < count; k++) {
        meta_snapshot_chunk__init(&chunks[k]);
        chunks[k].size = p->parts[k + 1].size;
        chunks[k].hash = p->parts[k + 1].hash;
        list[k] = &chunks[k];
    }
    m.format = snapshot_format_of(p->image);
    m.cluster_id = proto_str(image_cluster_id(p->image));
    m.index = image_index(p->image);
    m.time_ms = image_time_ms(p->image);
    m.n_chunks = count;
    m.chunks = list;

    size_t length = meta_snapshot_manifest__get_packed_size(&m);
    uint8_t *bytes = xmalloc(SNAPSHOT_HEADER_SIZE + length);

    (void)meta_snapshot_manifest__pack(&m, bytes + SNAPSHOT_HEADER_SIZE);
    store_be32(bytes, load_be32((const uint8_t *)SNAPSHOT_MAGIC));
    store_be16(bytes + 4, (uint16_t)m.format);
    store_be16(bytes + 6, 0);
    store_be32(bytes + 8, (uint32_t)length);
    store_be64(bytes + 12, hash_bytes(SNAPSHOT_HASH_SEED, bytes + SNAPSHOT_HEADER_SIZE, length));
    p->parts[0] = (struct planned_part){.bytes = bytes, .size = SNAPSHOT_HEADER_SIZE + length};
    p->bytes_total += p->parts[0].size;
    free(m.cluster_id);
    free(chunks);
    free((void *)list);
}

static struct snapshot_plan *plan_new(const struct image *i, bool keeps_all)
{
    struct snapshot_plan *p = xcalloc(1, sizeof *p);
    struct planner w = {.plan = p, .keeps_all = keeps_all};

    p->image = i;
    p->parts = xcalloc(1, sizeof *p->parts);
    p->part_count = 1;
    snapshot_records_put(i, (struct snapshot_position){0},
                         &(struct snapshot_sink){plan_record, &w});
    end_chunk(&w); /* it has at least one record */
    free(w.chunk.bytes);
    put_manifest(p);
    return p;
}

struct snapshot_plan *snapshot_plan_new(const struct image *i)
{
    return plan_new(i, false);
}

void snapshot_plan_free(struct snapshot_plan *p)
{
    if (p == NULL)
        return;
    for (size_t k = 0; k < p->part_count; k++)
        free(p->parts[k].bytes);
    free(p->parts);
    free(p);
}

size_t snapshot_plan_bytes(const struct snapshot_plan *p)
{
    return p->bytes_total;
}

size_t snapshot_plan_part_count(const struct snapshot_plan *p)
{
    return p->part_count;
}

size_t snapshot_plan_part_size(const struct snapshot_plan *p, size_t part)
{
    CHECK(part < p->part_count);
    return p->parts[part].size;
}

/* ---- the second pass ---- */

struct refill {
    uint8_t *at;
    size_t bytes_left;
};

static bool refill_record(void *ctx, const MetaSnapshotRecord *r, struct snapshot_position at)
{
    struct refill *f = ctx;
    size_t length = meta_snapshot_record__get_packed_size(r);

    (void)at;
    CHECK(LENGTH_SIZE + length <= f->bytes_left); /* the image has not changed (Q1) */
    pack(r, length, f->at);
    f->at += LENGTH_SIZE + length;
    f->bytes_left -= LENGTH_SIZE + length;
    return f->bytes_left > 0;
}

void snapshot_plan_encode_part(const struct snapshot_plan *p, size_t part,
                               struct snapshot_part *out)
{
    size_t size = snapshot_plan_part_size(p, part);
    const struct planned_part *planned = &p->parts[part];

    *out = (struct snapshot_part){xmalloc(size), size};
    if (planned->bytes != NULL) {
        memcpy(out->bytes, planned->bytes, size);
        return;
    }

    struct refill f = {out->bytes, size};

    snapshot_records_put(p->image, planned->first, &(struct snapshot_sink){refill_record, &f});
    /* A snapshot that does not match its manifest must never replace the log. */
    CHECK(f.bytes_left == 0 && hash_bytes(SNAPSHOT_HASH_SEED, out->bytes, size) == planned->hash);
}

/* ---- all at once ---- */

void snapshot_encode(const struct image *i, struct snapshot *out)
{
    struct snapshot_plan *p = plan_new(i, true);

    *out = (struct snapshot){.parts = xcalloc(p->part_count, sizeof *out->parts),
                             .part_count = p->part_count,
                             .bytes_total = p->bytes_total};
    for (size_t k = 0; k < p->part_count; k++) {
        out->parts[k] = (struct snapshot_part){p->parts[k].bytes, p->parts[k].size};
        p->parts[k].bytes = NULL;
    }
    snapshot_plan_free(p);
}

void snapshot_deinit(struct snapshot *s)
{
    for (size_t k = 0; k < s->part_count; k++)
        free(s->parts[k].bytes);
    free(s->parts);
    *s = (struct snapshot){0};
}

uint64_t snapshot_digest(const struct image *i)
{
    struct snapshot_plan *p = snapshot_plan_new(i);
    /* The manifest names every chunk by its hash. */
    uint64_t digest = hash_bytes(SNAPSHOT_HASH_SEED, p->parts[0].bytes, p->parts[0].size);

    snapshot_plan_free(p);
    return digest;
}
