#include "storage/journal/journal_format.h"

#include <stdio.h>
#include <string.h>

#include "protocol/records/crc32c.h"
#include "storage/format/segment.h"

#define MAGIC UINT32_C(0x464d4a31) /* "FMJ1" */

enum { AT_CRC = 4, AT_SIZE = 8, AT_GENERATION = 12, AT_SEQUENCE = 20, AT_TAIL = 28 };
enum { KIND_RUN = 1, KIND_RELEASE = 2 };
enum {
    AT_NAME_SIZE = 1,
    AT_TOPIC_ID = 2,
    AT_PARTITION = 18,
    AT_SEGMENT = 22,
    AT_END_OFFSET = 30,
    AT_POSITION = 38,
    AT_RUN_SIZE = 42,
};

void journal_entry_encode(const struct journal_entry *e, uint8_t *out)
{
    CHECK(e->topic.len > 0 && e->topic.len <= UINT8_MAX);
    out[0] = e->is_release ? KIND_RELEASE : KIND_RUN;
    out[AT_NAME_SIZE] = (uint8_t)e->topic.len;
    memcpy(out + AT_TOPIC_ID, e->topic_id.b, sizeof e->topic_id.b);
    store_be32(out + AT_PARTITION, (uint32_t)e->partition);
    store_be64(out + AT_SEGMENT, (uint64_t)e->segment_base);
    store_be64(out + AT_END_OFFSET, (uint64_t)e->end_offset);
    store_be32(out + AT_POSITION, e->position);
    store_be32(out + AT_RUN_SIZE, e->size);
    memcpy(out + JOURNAL_ENTRY_HEADER_BYTES, e->topic.ptr, (size_t)e->topic.len);
    if (e->batches != NULL)
        memcpy(out + JOURNAL_ENTRY_HEADER_BYTES + e->topic.len, e->batches, e->size);
}

/* The name becomes a part of a path and of messages. */
static bool is_valid_name(struct str topic)
{
    for (int32_t i = 0; i < topic.len; i++) {
        if (topic.ptr[i] <= ' ' || topic.ptr[i] > '~' || topic.ptr[i] == '/')
            return false;
    }
    return topic.len > 0;
}

bool journal_entry_decode(const uint8_t *p, size_t size, size_t *at, struct journal_entry *out)
{
    if (size - *at < JOURNAL_ENTRY_HEADER_BYTES)
        return false;
    p += *at;
    *out = (struct journal_entry){
        .is_release = p[0] == KIND_RELEASE,
        .topic = {(const char *)p + JOURNAL_ENTRY_HEADER_BYTES, p[AT_NAME_SIZE]},
        .partition = (int32_t)load_be32(p + AT_PARTITION),
        .segment_base = (int64_t)load_be64(p + AT_SEGMENT),
        .end_offset = (int64_t)load_be64(p + AT_END_OFFSET),
        .position = load_be32(p + AT_POSITION),
        .size = load_be32(p + AT_RUN_SIZE),
    };
    memcpy(out->topic_id.b, p + AT_TOPIC_ID, sizeof out->topic_id.b);
    if (journal_entry_size(out) > size - *at || !is_valid_name(out->topic) || out->partition < 0)
        return false;
    out->batches = p + JOURNAL_ENTRY_HEADER_BYTES + out->topic.len;
    *at += journal_entry_size(out);
    if (out->is_release)
        return out->size == 0;
    return p[0] == KIND_RUN && out->size > 0 && out->segment_base >= 0 &&
           out->end_offset > out->segment_base &&
           (uint64_t)out->position + out->size <= SEGMENT_BYTES_MAX;
}

void journal_frame_seal(const struct journal_frame *f, uint8_t *frame)
{
    CHECK(f->size >= JOURNAL_FRAME_HEADER_BYTES && f->size <= UINT32_MAX);
    store_be32(frame, MAGIC);
    store_be32(frame + AT_SIZE, (uint32_t)f->size);
    store_be64(frame + AT_GENERATION, f->generation);
    store_be64(frame + AT_SEQUENCE, f->sequence);
    store_be64(frame + AT_TAIL, f->tail);
    store_be32(frame + AT_CRC, crc32c(0, frame + AT_SIZE, f->size - AT_SIZE));
}

bool journal_frame_decode(const uint8_t *p, size_t size, uint64_t generation,
                          struct journal_frame *out)
{
    struct journal_entry entry;

    if (size < JOURNAL_FRAME_HEADER_BYTES || load_be32(p) != MAGIC)
        return false;
    *out = (struct journal_frame){.generation = load_be64(p + AT_GENERATION),
                                  .sequence = load_be64(p + AT_SEQUENCE),
                                  .tail = load_be64(p + AT_TAIL),
                                  .size = load_be32(p + AT_SIZE)};
    if ((generation != 0 && out->generation != generation) ||
        out->size < JOURNAL_FRAME_HEADER_BYTES || out->size > size ||
        crc32c(0, p + AT_SIZE, out->size - AT_SIZE) != load_be32(p + AT_CRC))
        return false;
    for (size_t at = JOURNAL_FRAME_HEADER_BYTES; at < out->size;) {
        if (!journal_entry_decode(p, out->size, &at, &entry))
            return false;
    }
    return true;
}

void journal_release_name(const struct uuid *topic_id, int32_t partition,
                          char out[JOURNAL_RELEASE_NAME_SIZE])
{
    char id[UUID_TEXT_SIZE];

    uuid_format(topic_id, id);
    (void)snprintf(out, JOURNAL_RELEASE_NAME_SIZE, FILE_JOURNAL_RELEASE "%s.%d", id, partition);
}

bool journal_is_release_name(const char *name)
{
    return strncmp(name, FILE_JOURNAL_RELEASE, strlen(FILE_JOURNAL_RELEASE)) == 0;
}
