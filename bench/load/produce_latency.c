/* bench/load/produce_latency.c -- how long a producer waits, without a client library's own time.
 *
 *   produce_latency HOST:PORT TOPIC ACKS BYTES RATE RECORDS
 *
 * One record at a time into partition 0, whose leader HOST:PORT is, RATE a second. Prints a line of
 * JSON: percentiles in microseconds.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "bench/load/raw_client.h"
#include "protocol/records/record_batch.h"

#define PRODUCE_VERSION 11
#define TIMEOUT_MS      10000
#define ARENA_MAX       ((size_t)1 << 20)

static struct iobuf *batch_of(int bytes)
{
    struct record_batch_builder b;
    struct iobuf *out = NULL;
    uint8_t *value = xcalloc((size_t)bytes + 1, 1);

    record_batch_builder_init(&b, 0);
    record_batch_builder_add(&b, 0, BYTES_NULL, (struct bytes){value, bytes}, NULL, 0);
    if (record_batch_builder_finish(&b, &out) != ERR_NONE)
        fail("a batch that cannot be made");
    record_batch_builder_deinit(&b);
    free(value);
    return out;
}

static void wait_until(uint64_t us)
{
    struct timespec t = {(time_t)(us / 1000000u), (long)(us % 1000000u) * 1000};

    (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &t, NULL);
}

int main(int argc, char **argv)
{
    struct produce_request_partition_produce_data p;
    struct produce_request_topic_produce_data t;
    struct produce_request q;
    struct iobuf *batch;
    struct arena arena;
    uint32_t *times_us;
    uint64_t began;
    char host[64];
    int port, fd, rate, count;

    if (argc != 7 || sscanf(argv[1], "%63[^:]:%d", host, &port) != 2 ||
        (rate = atoi(argv[5])) < 1 || (count = atoi(argv[6])) < 1)
        fail("usage: produce_latency HOST:PORT TOPIC ACKS BYTES RATE RECORDS");
    batch = batch_of(atoi(argv[4]));
    codec_init(&produce_request_desc, &q);
    codec_init(&produce_request_topic_produce_data_desc, &t);
    codec_init(&produce_request_partition_produce_data_desc, &p);
    p.records = (struct records){batch->ptr, (int32_t)batch->len, NULL};
    t.name = str_from(argv[2]);
    t.partition_data.v = &p;
    t.partition_data.n = 1;
    q.acks = (int16_t)(strcmp(argv[3], "all") == 0 ? -1 : atoi(argv[3]));
    q.timeout_ms = TIMEOUT_MS;
    q.topic_data.v = &t;
    q.topic_data.n = 1;
    arena_init(&arena, ARENA_MAX);
    times_us = xcalloc((size_t)count, sizeof *times_us);
    fd = dial(host, port);
    began = now_us();
    for (int i = 0; i < count; i++) {
        const struct produce_response *a;
        uint64_t sent_us;

        wait_until(began + (uint64_t)i * 1000000u / (uint64_t)rate);
        sent_us = now_us();
        a = ask(&arena, fd, API_PRODUCE, PRODUCE_VERSION, &q);
        times_us[i] = (uint32_t)(now_us() - sent_us);
        if (a->responses.n != 1 || a->responses.v[0].partition_responses.v[0].error_code != 0)
            fail("a record was refused");
        arena_reset(&arena);
    }
    sort_times(times_us, (size_t)count);
    printf("{\"p50\": %u, \"p99\": %u, \"p99.9\": %u}\n", times_us[count / 2],
           times_us[(int64_t)count * 99 / 100], times_us[(int64_t)count * 999 / 1000]);
    return 0;
}
