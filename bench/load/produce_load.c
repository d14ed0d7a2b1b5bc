/* bench/load/produce_load.c -- Produce requests without a client library.
 *
 *   produce_load PORT[,PORT]... TOPIC [NAME=NUMBER]...
 *
 *   size=100       bytes of each value, at least 16
 *   batch=1        records in each request
 *   connections=1  connection N writes to partition N % partitions
 *   partitions=1   The nodes of the ports must lead the partitions in turn.
 *   depth=1        requests in flight on each connection
 *   acks=1         1, or -1 for all
 *   idempotent=0   1 needs one connection for each partition, and neither `values` nor `codec`
 *   tls=0
 *   rate=0         requests per second. If it is not 0, a request is sent when it is due, however
 *                  many are in flight, and its latency counts from that time.
 *   ms=1000        stops sending after this time
 *   mb=0           stops sending after this many MB of values, if it is not 0
 *   codec=0        Kafka's number of the codec. If it is not 0, the values are JSON text.
 *   values=HEX,HEX...  the records take these values in turn, instead of random ones of `size`
 *   schema_header=HEX  each record has this value in the header __value_schema_id
 *
 * Without `values` and `codec`, the first value of each batch begins with the time at which it was
 * due and with a serial number.
 * Prints one JSON object, which has the digest (digest.h) of the acknowledged records.
 */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include "bench/load/digest.h"
#include "bench/load/measure.h"
#include "bench/load/raw_client.h"
#include "bench/load/transport.h"
#include "protocol/records/record_batch.h"
#include "protocol/wire/frame.h"

#define PRODUCE_VERSION 11
#define TRAILING_TAGS   3 /* bytes after the batch: the partition's, topic's and request's tags */
#define STAMP_SIZE      16
#define SEQUENCE_AT     53 /* in a batch */
#define IN_FLIGHT_MAX   16384
#define TIMEOUT_S       60

/* An encoded request. Only its stamp, its sequence and its CRC change between two sends. */
struct request {
    uint8_t *frame, *batch, *stamp;
    size_t frame_size, batch_size;
};

struct in_flight {
    uint64_t due_us, first_factor;
};

struct connection {
    int fd;
    int32_t partition;
    struct in_flight *ring;
    uint64_t sent, answered;
    uint8_t input[16384];
    size_t input_size;
};

struct load {
    int64_t size, batch, connections, partitions, depth, acks, rate, ms, mb, codec, idempotent, tls;
    int64_t producer_id;
    int16_t producer_epoch;
    const char *values, *schema_header; /* NULL if they are not given */
    int64_t batch_bytes;                /* of the values of a batch */
    struct request *requests;           /* one for each partition */
    struct connection *conns;
    /* Over all records but the first: the sum of the value factors, and of factor * index. */
    uint64_t factors, indexed_factors;
    uint64_t first_factor; /* of the first record, unless that is stamped */
    uint64_t began_us, sent, answered, digest;
    struct latencies latencies;
    struct arena arena;
};

/* Decodes the digits at *hex up to a comma or the end, and moves *hex over them. */
static struct bytes take_hex(struct load *l, const char **hex)
{
    size_t digits = strspn(*hex, "0123456789abcdef");
    uint8_t *bytes = arena_alloc(&l->arena, digits / 2 + 1);

    if (bytes == NULL || digits % 2 != 0 || digits != strcspn(*hex, ","))
        fail("a value is too long, or is not in lower-case hexadecimal");
    for (size_t i = 0; i < digits / 2; i++, *hex += 2)
        bytes[i] = (uint8_t)strtoul((char[]){(*hex)[0], (*hex)[1], '\0'}, NULL, 16);
    return (struct bytes){bytes, (int32_t)(digits / 2)};
}

static uint32_t next_random(uint64_t *noise)
{
    *noise = *noise * UINT64_C(6364136223846793005) + 1;
    return (uint32_t)(*noise >> 32);
}

/* Events of a shop, cut off at `size`. lz4 shrinks them to about a third, and zstd to a fifth. */
static void fill_with_json(uint8_t *value, size_t size, uint64_t *noise)
{
    static const char *const states[] = {"open", "paid", "shipped", "returned"};
    char item[256];

    for (size_t at = 0; at < size;) {
        uint32_t order = next_random(noise), user = next_random(noise), r = next_random(noise);

        snprintf(item, sizeof item,
                 "{\"order\":\"%08x\",\"user\":\"user-%u\",\"time\":\"2026-03-14T09:26:53.%03uZ\","
                 "\"count\":%u,\"price\":%u.%02u,\"state\":\"%s\"},",
                 order, user % 1000000, r % 997, r % 9, r % 499, r % 100, states[r >> 30]);
        for (const char *p = item; *p != '\0' && at < size; p++)
            value[at++] = (uint8_t)*p;
    }
}

static struct iobuf *make_batch(struct load *l)
{
    struct record_batch_builder builder;
    struct iobuf *batch = NULL;
    uint8_t *random = xmalloc((size_t)l->size);
    const char *values = l->values, *header_hex = l->schema_header != NULL ? l->schema_header : "";
    const struct record_header header = {STR_LIT("__value_schema_id"), take_hex(l, &header_hex)};
    uint64_t noise = now_us();
    int64_t now_ms = (int64_t)time(NULL) * 1000;

    record_batch_builder_init(&builder, 0);
    builder.codec = (int)l->codec;
    if (l->idempotent) {
        builder.producer_id = l->producer_id;
        builder.producer_epoch = l->producer_epoch;
        builder.base_sequence = 0;
    }
    if (l->codec == COMPRESSION_LZ4)
        builder.compression_level = 1; /* By default, clients use the fast compressor. */
    for (int64_t i = 0; i < l->batch; i++) {
        struct bytes value = {random, (int32_t)l->size};

        for (int64_t k = 0; k < l->size; k++)
            random[k] = (uint8_t)(next_random(&noise) >> 24);
        if (l->codec != COMPRESSION_NONE)
            fill_with_json(random, (size_t)l->size, &noise);
        if (values != NULL) {
            value = take_hex(l, &values);
            values = *values == ',' ? values + 1 : l->values;
        }
        record_batch_builder_add(&builder, now_ms, BYTES_NULL, value, &header,
                                 l->schema_header != NULL);
        l->batch_bytes += value.len;
        if (i > 0) {
            l->factors += value_factor(value.ptr, (size_t)value.len);
            l->indexed_factors += value_factor(value.ptr, (size_t)value.len) * (uint64_t)i;
        } else {
            l->first_factor = value_factor(value.ptr, (size_t)value.len);
        }
    }
    if (record_batch_builder_finish(&builder, &batch) != ERR_NONE)
        fail("cannot make a batch");
    record_batch_builder_deinit(&builder);
    free(random);
    return batch;
}

static size_t first_value_position(const struct iobuf *bytes)
{
    struct record_batch batch;
    struct record_iterator it;
    struct record first;

    if (record_batch_parse(bytes->ptr, bytes->len, &batch) != ERR_NONE ||
        record_iterator_init(&it, &batch, RECORDS_WHOLE, NULL, SIZE_MAX) != ERR_NONE ||
        record_iterator_next(&it, &first) != ERR_NONE)
        fail("cannot read the batch");
    record_iterator_deinit(&it);
    return (size_t)(first.value.ptr - bytes->ptr);
}

static struct request make_request(const struct load *l, const char *topic, int32_t partition,
                                   const struct iobuf *batch)
{
    struct produce_request_partition_produce_data p = {
        .index = partition, .records = {batch->ptr, (int32_t)batch->len, NULL}};
    struct produce_request_topic_produce_data t = {.name = str_from(topic),
                                                   .partition_data = {&p, 1}};
    struct produce_request body = {.transactional_id = STR_NULL,
                                   .acks = (int16_t)l->acks,
                                   .timeout_ms = TIMEOUT_S * 1000,
                                   .topic_data = {&t, 1}};
    struct request r = {.batch_size = batch->len};
    struct ioqueue out;

    ioqueue_init(&out);
    if (request_encode(api_find(API_PRODUCE), PRODUCE_VERSION, 1, STR_LIT("bench"), &body, &out) !=
        ERR_NONE)
        fail("cannot encode a request");
    r.frame = xmalloc(out.bytes_total);
    for (size_t i = 0; i < out.count; i++) {
        const struct ioslice *s = ioqueue_at(&out, i);

        memcpy(r.frame + r.frame_size, s->buf->ptr + s->offset, s->len);
        r.frame_size += s->len;
    }
    ioqueue_deinit(&out);
    r.batch = r.frame + r.frame_size - TRAILING_TAGS - batch->len;
    if (l->values == NULL && l->codec == COMPRESSION_NONE)
        r.stamp = r.batch + first_value_position(batch);
    return r;
}

static void send_one(struct load *l, struct connection *c, uint64_t due_us)
{
    const struct request *r = &l->requests[c->partition];

    if (c->sent - c->answered == IN_FLIGHT_MAX)
        fail("the broker is %d requests behind the rate", IN_FLIGHT_MAX);
    if (r->stamp != NULL) {
        store_be64(r->stamp, due_us);
        store_be64(r->stamp + 8, l->sent);
        if (l->idempotent)
            store_be32(r->batch + SEQUENCE_AT, (uint32_t)(c->sent * (uint64_t)l->batch));
        store_be32(
            r->batch + RECORD_BATCH_CRC_START - 4,
            crc32c(0, r->batch + RECORD_BATCH_CRC_START, r->batch_size - RECORD_BATCH_CRC_START));
    }
    l->sent++;
    c->ring[c->sent++ % IN_FLIGHT_MAX] = (struct in_flight){
        due_us, r->stamp != NULL ? value_factor(r->stamp, (size_t)l->size) : l->first_factor};
    transport_send(c->fd, r->frame, r->frame_size);
}

static void take_response(struct load *l, struct connection *c, const uint8_t *frame, size_t size)
{
    const struct produce_response *r =
        read_answer(&l->arena, API_PRODUCE, PRODUCE_VERSION, frame, size);
    const struct produce_response_partition_produce_response *p;
    const struct in_flight *request = &c->ring[c->answered++ % IN_FLIGHT_MAX];

    if (r->responses.n != 1 || r->responses.v[0].partition_responses.n != 1)
        fail("a response is not for exactly one partition");
    p = r->responses.v[0].partition_responses.v;
    if (p->error_code != 0)
        fail("partition %d refused a batch with error %d", c->partition, p->error_code);
    l->digest +=
        (request->first_factor + l->factors) * position_factor(c->partition, p->base_offset) +
        l->indexed_factors;
    l->answered++;
    if (l->rate > 0)
        latencies_add(&l->latencies, now_us() - request->due_us);
    arena_reset(&l->arena);
}

static void read_responses(struct load *l, struct connection *c)
{
    size_t at = 0;

    c->input_size +=
        transport_receive_some(c->fd, c->input + c->input_size, sizeof c->input - c->input_size);
    while (c->input_size - at >= 4 && c->input_size - at - 4 >= load_be32(c->input + at)) {
        take_response(l, c, c->input + at + 4, load_be32(c->input + at));
        at += 4 + (size_t)load_be32(c->input + at);
    }
    c->input_size -= at;
    memmove(c->input, c->input + at, c->input_size);
}

/* The time at which the next request is due. */
static uint64_t next_due_us(const struct load *l)
{
    return l->rate > 0 ? l->began_us + l->sent * 1000000 / (uint64_t)l->rate : now_us();
}

static bool has_more(const struct load *l)
{
    return next_due_us(l) < l->began_us + (uint64_t)l->ms * 1000 &&
           (l->mb == 0 || (int64_t)l->sent * l->batch_bytes < l->mb * 1000000);
}

/* Returns how long to wait for responses, in microseconds. */
static uint64_t send_what_is_due(struct load *l)
{
    if (l->rate == 0) {
        for (struct connection *c = l->conns; c < l->conns + l->connections; c++)
            while (c->sent - c->answered < (uint64_t)l->depth && has_more(l))
                send_one(l, c, now_us());
    } else if (has_more(l)) {
        uint64_t due = next_due_us(l), now = now_us();

        if (due > now)
            return due - now;
        send_one(l, &l->conns[l->sent % (uint64_t)l->connections], due);
        return 0;
    }
    return (uint64_t)TIMEOUT_S * 1000000;
}

static void run(struct load *l)
{
    struct pollfd *polls = xcalloc((size_t)l->connections, sizeof *polls);

    for (int64_t i = 0; i < l->connections; i++)
        polls[i] = (struct pollfd){.fd = l->conns[i].fd, .events = POLLIN};
    l->began_us = now_us();
    for (;;) {
        uint64_t wait_us = send_what_is_due(l);
        struct timespec wait = {(time_t)(wait_us / 1000000), (long)(wait_us % 1000000) * 1000};

        if (l->answered == l->sent && !has_more(l))
            break;
        if (ppoll(polls, (nfds_t)l->connections, &wait, NULL) == 0 && wait.tv_sec == TIMEOUT_S)
            fail("no response came for %d s", TIMEOUT_S);
        for (int64_t i = 0; i < l->connections; i++)
            for (bool more = polls[i].revents != 0; more;
                 more = transport_has_buffered(polls[i].fd))
                read_responses(l, &l->conns[i]);
    }
    free(polls);
}

/* Each connection completes one request here, so that accepting it is not part of the load. */
static void connect_all(struct load *l, char *port_list)
{
    const char *ports[PORTS_MAX];
    int port_count = split_ports(port_list, ports);
    struct api_versions_request hello;

    codec_init(&api_versions_request_desc, &hello);
    l->conns = xcalloc((size_t)l->connections, sizeof *l->conns);
    for (int64_t i = 0; i < l->connections; i++) {
        l->conns[i].partition = (int32_t)(i % l->partitions);
        l->conns[i].fd = dial_loopback(ports[l->conns[i].partition % port_count]);
        l->conns[i].ring = xcalloc(IN_FLIGHT_MAX, sizeof *l->conns[i].ring);
        ask(&l->arena, l->conns[i].fd, API_API_VERSIONS, 0, &hello);
        arena_reset(&l->arena);
    }
}

/* A node that has just started may have no producer ids yet. */
static void get_producer_id(struct load *l)
{
    uint64_t deadline_us = now_us() + (uint64_t)TIMEOUT_S * 1000000;
    struct init_producer_id_request request;
    const struct init_producer_id_response *r;

    if (l->connections != l->partitions || l->values != NULL || l->codec != COMPRESSION_NONE)
        fail("idempotent=1 needs one connection for each partition, and no values or codec");
    codec_init(&init_producer_id_request_desc, &request);
    request.transactional_id = STR_NULL;
    while ((r = ask(&l->arena, l->conns->fd, API_INIT_PRODUCER_ID, 4, &request))->error_code != 0) {
        if (now_us() > deadline_us)
            fail("InitProducerId failed with error %d", r->error_code);
        usleep(50000);
    }
    l->producer_id = r->producer_id;
    l->producer_epoch = r->producer_epoch;
}

static bool is_text_setting(const char *word, const char *prefix, const char **text)
{
    if (strncmp(word, prefix, strlen(prefix)) != 0)
        return false;
    *text = word + strlen(prefix);
    return true;
}

int main(int argc, char **argv)
{
    struct load l = {.size = 100,
                     .batch = 1,
                     .connections = 1,
                     .partitions = 1,
                     .depth = 1,
                     .acks = 1,
                     .ms = 1000};
    const struct setting settings[] = {
        {"size", &l.size},
        {"batch", &l.batch},
        {"connections", &l.connections},
        {"partitions", &l.partitions},
        {"depth", &l.depth},
        {"acks", &l.acks},
        {"rate", &l.rate},
        {"ms", &l.ms},
        {"mb", &l.mb},
        {"codec", &l.codec},
        {"idempotent", &l.idempotent},
        {"tls", &l.tls},
        {NULL, NULL},
    };
    struct iobuf *batch;
    int64_t records;

    for (int i = 3; i < argc; i++) {
        if (!is_text_setting(argv[i], "values=", &l.values) &&
            !is_text_setting(argv[i], "schema_header=", &l.schema_header))
            apply_setting(settings, argv[i]);
    }
    if (argc < 3 || l.size < STAMP_SIZE || l.batch < 1 || l.connections < 1 || l.partitions < 1 ||
        l.depth < 1 || l.acks == 0 || l.rate < 0 || l.ms < 1)
        fail("usage: produce_load PORT TOPIC [NAME=NUMBER]...; see bench/load/produce_load.c");
    prctl(PR_SET_TIMERSLACK, 1);
    arena_init(&l.arena, (size_t)1 << 20);
    if (l.tls)
        transport_use_tls();
    connect_all(&l, argv[1]);
    if (l.idempotent)
        get_producer_id(&l);
    batch = make_batch(&l);
    l.requests = xcalloc((size_t)l.partitions, sizeof *l.requests);
    for (int32_t p = 0; p < l.partitions; p++)
        l.requests[p] = make_request(&l, argv[2], p, batch);
    iobuf_unref(batch);
    run(&l);
    records = (int64_t)l.answered * l.batch;
    printf("{\"records\": %" PRId64 ", \"bytes\": %" PRId64 ", \"digest\": %" PRIu64
           ", \"began_us\": %" PRIu64 ", \"seconds\": %.6f",
           records, (int64_t)l.answered * l.batch_bytes, l.digest, l.began_us,
           (double)(now_us() - l.began_us) / 1e6);
    latencies_finish(&l.latencies);
    puts("}");
    return 0;
}
