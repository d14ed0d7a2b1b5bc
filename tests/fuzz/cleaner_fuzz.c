/* Any bytes as the records of a batch, which is compacted in as many rounds as a small key map
 * needs. If the record iterator accepts them, exactly the last record of each key must stay,
 * unchanged.
 *
 * First byte: the codec, and in bit 7 that the bytes count as compressed already. Second byte: the
 * record count. Third byte: the size of the map. */
#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "storage/cleaner/batch_filter.h"

#define RECORDS_MAX 256

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A record, with a hash in the place of its key and another for all the rest. */
struct seen {
    int64_t offset;
    uint64_t key, rest;
    bool has_key;
};

static uint64_t add_bytes(uint64_t seed, struct bytes b)
{
    return hash_bytes(seed + (uint64_t)b.len, b.len > 0 ? b.ptr : (const uint8_t *)"",
                      (size_t)MAX(b.len, 0));
}

/* Returns the number of records, or -1 if the iterator refuses them. */
static int read_all(const struct record_batch *b, struct seen out[RECORDS_MAX])
{
    struct record_iterator it;
    struct record r;
    int count = 0;
    enum err e = record_iterator_init(&it, b, RECORDS_WHOLE, NULL, 4 << 20);

    if (e != ERR_NONE)
        return -1;
    while ((e = record_iterator_next(&it, &r)) == ERR_NONE)
        out[count++] = (struct seen){
            r.offset, add_bytes(0, r.key),
            add_bytes(add_bytes((uint64_t)r.timestamp, r.value), r.headers), r.key.len >= 0};
    record_iterator_deinit(&it);
    return e == ERR_NOT_FOUND ? count : -1;
}

static uint8_t *make_batch(const uint8_t *data, size_t size, size_t *batch_size)
{
    int codec = (data[0] & 7) % (COMPRESSION_ZSTD + 1);
    struct iobuf *packed;

    CHECK(compress_all((data[0] & 0x80) != 0 ? COMPRESSION_NONE : codec, 1, data + 3, size - 3,
                       &packed) == ERR_NONE);
    *batch_size = RECORD_BATCH_HEADER_SIZE + packed->len;

    uint8_t *p = xcalloc(*batch_size, 1);

    store_be32(p + RECORD_BATCH_LENGTH_AT, (uint32_t)(*batch_size - RECORD_BATCH_PREFIX_SIZE));
    p[16] = RECORD_BATCH_MAGIC;
    store_be16(p + RECORD_BATCH_CRC_START, (uint16_t)codec);
    store_be32(p + 23, RECORDS_MAX - 1); /* the last offset delta */
    store_be32(p + 57, data[1]);
    memcpy(p + RECORD_BATCH_HEADER_SIZE, packed->ptr, packed->len);
    iobuf_unref(packed);
    return p;
}

/* Replaces the batch and its bytes with the cleaned ones. Returns the new cleaned offset, or -1. */
static int64_t run_round(struct record_batch *b, uint8_t **bytes, int64_t cleaned,
                         uint64_t map_bytes)
{
    struct batch_filter f;
    struct record_batch out;
    enum batch_fate fate = BATCH_UNCHANGED;

    batch_filter_init(&f);
    f.cleaned_offset = cleaned;
    f.map_end = RECORDS_MAX;
    f.now_unix_ms = 1700000000000;
    CHECK(key_map_init(&f.map, RECORDS_MAX, map_bytes, 0.9));

    bool ok = batch_filter_map(&f, b) == ERR_NONE &&
              batch_filter_clean(&f, b, true, &fate, &out) == ERR_NONE;
    int64_t end = ok ? f.map_end : -1;

    CHECK(!ok || (end > cleaned && fate != BATCH_DROPPED));
    if (ok && fate == BATCH_CHANGED) {
        *bytes = memcpy(xrealloc(*bytes, (size_t)out.size_bytes), out.ptr, (size_t)out.size_bytes);
        /* Records that lack their headers are copied, and may then be too short for the count. */
        if (record_batch_parse(*bytes, (size_t)out.size_bytes, b) != ERR_NONE)
            end = -1;
        CHECK(end < 0 || record_batch_crc_ok(b));
    }
    batch_filter_deinit(&f);
    return end;
}

static void check_last_records(const struct seen *before, int count, const struct record_batch *b)
{
    struct seen after[RECORDS_MAX];
    int after_count = read_all(b, after), at = 0;

    for (int i = 0; i < count; i++) {
        bool stays = before[i].has_key;

        for (int later = i + 1; later < count; later++)
            stays = stays && before[later].key != before[i].key;
        if (!stays)
            continue;
        CHECK(at < after_count && after[at].offset == before[i].offset);
        CHECK(after[at].key == before[i].key && after[at].rest == before[i].rest);
        at++;
    }
    CHECK(at == after_count);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct seen before[RECORDS_MAX];
    struct record_batch b;
    size_t batch_size;

    if (size < 3 || size > 65536)
        return 0;

    uint8_t *bytes = make_batch(data, size, &batch_size);

    if (record_batch_parse(bytes, batch_size, &b) == ERR_NONE) {
        int count = read_all(&b, before);
        int64_t cleaned = 0;

        while (cleaned >= 0 && cleaned < RECORDS_MAX)
            cleaned = run_round(&b, &bytes, cleaned, (uint64_t)data[2] * 16);
        CHECK(count < 0 || cleaned == RECORDS_MAX);
        if (count >= 0)
            check_last_records(before, count, &b);
    }
    free(bytes);
    return 0;
}
