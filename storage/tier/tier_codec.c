#include "storage/tier/tier_codec.h"

#include "protocol/records/crc32c.h"

#define VERSION   0
#define CRC_BYTES 4

void tier_codec_put(struct buffer *b, int64_t value, size_t size)
{
    uint8_t bytes[8];

    store_be64(bytes, (uint64_t)value);
    buffer_add(b, bytes + sizeof bytes - size, size);
}

void tier_codec_begin(struct buffer *b, size_t size_max, const char magic[4],
                      const struct tier_place *place, struct tier_name name)
{
    buffer_init(b, size_max);
    buffer_add(b, magic, 4);
    tier_codec_put(b, VERSION, 2);
    buffer_add(b, place->folder.b, sizeof place->folder.b);
    tier_codec_put(b, place->partition, 4);
    tier_codec_put(b, (int64_t)name.generation, 8);
    tier_codec_put(b, (int64_t)name.id, 8);
}

uint8_t *tier_codec_end(struct buffer *b, size_t *size)
{
    tier_codec_put(b, crc32c(0, (const uint8_t *)b->ptr, b->size), CRC_BYTES);
    *size = b->size;
    if (!b->overflowed)
        return (uint8_t *)b->ptr;
    buffer_deinit(b);
    return NULL;
}

struct byte_reader tier_codec_open(struct bytes in, const char magic[4], struct tier_place *place,
                                   struct tier_name *name)
{
    int32_t size = in.len - CRC_BYTES;

    if (size < 4 || memcmp(in.ptr, magic, 4) != 0 ||
        load_be32(in.ptr + size) != crc32c(0, in.ptr, (size_t)size))
        return (struct byte_reader){.failed = true};

    struct byte_reader r = reader_of((struct bytes){in.ptr + 4, size - 4});

    tier_codec_require(&r, take_int16(&r) == VERSION);

    const uint8_t *folder = take_span(&r, sizeof place->folder.b);

    if (folder != NULL)
        memcpy(place->folder.b, folder, sizeof place->folder.b);
    place->partition = take_int32(&r);
    name->generation = (uint64_t)take_int64(&r);
    name->id = (uint64_t)take_int64(&r);
    tier_codec_require(&r, place->partition >= 0 && name->generation > 0 &&
                               name->generation <= TIER_GENERATION_MAX);
    return r;
}

void *tier_codec_take_array(struct byte_reader *r, size_t item_bytes, size_t size, int32_t *count)
{
    int32_t claimed = take_int32(r);

    tier_codec_require(r, claimed >= 0 && (size_t)claimed <= bytes_left(r) / item_bytes);
    *count = r->failed ? 0 : claimed;
    return *count > 0 ? xcalloc((size_t)*count, size) : NULL;
}
