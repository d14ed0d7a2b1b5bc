/* bench/load/keyed_load.c -- fills a partition with keyed records, the same ones in every run.
 *
 *   keyed_load HOST:PORT TOPIC RECORDS KEYS BYTES none|lz4
 *
 * Writes into partition 0, whose leader HOST:PORT is, in batches of about 16 KiB before
 * compression. Each record has one of KEYS keys of 16 bytes, drawn at random, and a value of BYTES
 * bytes. The first half of a value is random and the second half is the same in all records.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/load/raw_client.h"
#include "protocol/records/record_batch.h"

#define PRODUCE_VERSION 11
#define TIMEOUT_MS      30000
#define ARENA_MAX       ((size_t)1 << 20)
#define BATCH_BYTES     16384
#define KEY_BYTES       16
#define IN_FLIGHT_MAX   32

struct load {
    int64_t records_left, keys;
    int32_t value_bytes;
    int codec;
    uint64_t random;
    uint8_t *value;
};

static uint64_t next_random(struct load *l)
{
    l->random = l->random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return l->random ^ l->random >> 32;
}

static struct iobuf *next_batch(struct load *l)
{
    struct record_batch_builder b;
    struct iobuf *out = NULL;

    record_batch_builder_init(&b, 0);
    b.codec = l->codec;
    b.compression_level = 1;
    for (; l->records_left > 0 && b.records_size < BATCH_BYTES; l->records_left--) {
        uint8_t key[KEY_BYTES] = "key-key-";

        store_be64(key + 8, next_random(l) % (uint64_t)l->keys);
        for (int32_t at = 0; at < l->value_bytes / 2; at += 8)
            store_be64(l->value + at, next_random(l));
        record_batch_builder_add(&b, 1, (struct bytes){key, KEY_BYTES},
                                 (struct bytes){l->value, l->value_bytes}, NULL, 0);
    }
    if (record_batch_builder_finish(&b, &out) != ERR_NONE)
        fail("a batch cannot be made");
    record_batch_builder_deinit(&b);
    return out;
}

static void send_batch(int fd, const char *topic, struct load *l)
{
    struct iobuf *batch = next_batch(l);
    struct produce_request_partition_produce_data p;
    struct produce_request_topic_produce_data t;
    struct produce_request q;

    codec_init(&produce_request_desc, &q);
    codec_init(&produce_request_topic_produce_data_desc, &t);
    codec_init(&produce_request_partition_produce_data_desc, &p);
    p.records = (struct records){batch->ptr, (int32_t)batch->len, NULL};
    t.name = str_from(topic);
    t.partition_data.v = &p;
    t.partition_data.n = 1;
    q.acks = 1;
    q.timeout_ms = TIMEOUT_MS;
    q.topic_data.v = &t;
    q.topic_data.n = 1;
    send_request(fd, API_PRODUCE, PRODUCE_VERSION, &q);
    iobuf_unref(batch);
}

static void await_response(struct arena *arena, int fd)
{
    const struct produce_response *a = receive(arena, fd, API_PRODUCE, PRODUCE_VERSION);

    if (a->responses.n != 1 || a->responses.v[0].partition_responses.v[0].error_code != 0)
        fail("a batch was refused");
    arena_reset(arena);
}

int main(int argc, char **argv)
{
    struct load l = {.random = 1};
    struct arena arena;
    char *colon = argc == 7 ? strchr(argv[1], ':') : NULL;
    int32_t port = 0;

    if (colon == NULL || !parse_int32(str_from(colon + 1), &port) ||
        !parse_int64(str_from(argv[3]), &l.records_left) ||
        !parse_int64(str_from(argv[4]), &l.keys) || l.keys < 1 ||
        !parse_int32(str_from(argv[5]), &l.value_bytes) || l.value_bytes < 0)
        fail("usage: keyed_load HOST:PORT TOPIC RECORDS KEYS BYTES none|lz4");
    *colon = '\0';
    l.codec = strcmp(argv[6], "lz4") == 0 ? COMPRESSION_LZ4 : COMPRESSION_NONE;
    l.value = xcalloc((size_t)l.value_bytes + 8, 1);
    arena_init(&arena, ARENA_MAX);

    int fd = dial(argv[1], port);

    for (int in_flight = 0; l.records_left > 0 || in_flight > 0;) {
        if (l.records_left > 0 && in_flight < IN_FLIGHT_MAX) {
            send_batch(fd, argv[2], &l);
            in_flight++;
        } else {
            await_response(&arena, fd);
            in_flight--;
        }
    }
    free(l.value);
    return 0;
}
