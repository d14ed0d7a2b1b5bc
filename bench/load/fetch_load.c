/* bench/load/fetch_load.c -- reads topics from offset 0 without a client library, and checks them.
 *
 *   fetch_load PORT[,PORT]... TOPIC... [NAME=NUMBER]...
 *
 * It reads the partitions that these nodes lead up to their ends, in one fetch session for each
 * node and with the Java consumer's size limits. A wrong CRC or a gap in the offsets ends it with
 * exit code 1.
 *
 *   follow=1   At the end, prints a line and waits for new records until standard input is closed.
 *   stamped=1  The new records are produce_load's. Reports the time from when each was due.
 *   group=1    While it follows, it commits the first topic's offsets to a group every second.
 *   rate=N     Reads at most N MB of values per second from each node.
 *   tls=1
 *
 * Prints one JSON object, which has the digest (digest.h) of all records, and the monotonic
 * time at which the last one arrived.
 */
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/load/committer.h"
#include "bench/load/digest.h"
#include "bench/load/measure.h"
#include "bench/load/raw_client.h"
#include "bench/load/transport.h"
#include "protocol/records/record_batch.h"

#define FETCH_VERSION    12
#define METADATA_VERSION 12
#define PARTITION_BYTES  (1 << 20)
#define RESPONSE_BYTES   (50 << 20)
#define FRAME_MAX        ((size_t)64 << 20)
#define WAIT_MS          100
#define COMMIT_MS        1000

struct position {
    _Atomic int64_t offset; /* The main thread reads it for its commits. */
    int64_t high_watermark;
    bool is_led;
};

struct topic {
    struct str name;
    int32_t partition_count;
    struct position *positions;
    struct fetch_request_fetch_topic next; /* the partitions that the next request names */
};

/* It reads from one node. While it follows, it has a thread of its own. */
struct reader {
    pthread_t thread;
    struct topic *topics;
    struct fetch_request_fetch_topic *named;
    int fd;
    int32_t topic_count, session_id, session_epoch;
    uint8_t *frame;
    uint64_t records, bytes, digest, fetches;
    uint64_t began_us, last_record_us;
    int64_t mb_per_s; /* 0: no limit */
    bool is_timing, must_pause;
    struct latencies latencies;
    struct arena arena;
};

static void find_partitions(struct reader *r, struct topic *t, const char *port)
{
    struct metadata_request_metadata_request_topic wanted = {.name = t->name};
    struct metadata_request request = {.topics = {&wanted, 1}};
    const struct metadata_response *m =
        ask(&r->arena, r->fd, API_METADATA, METADATA_VERSION, &request);
    int32_t node = -1;

    for (int32_t i = 0; i < m->brokers.n; i++)
        if (m->brokers.v[i].port == strtol(port, NULL, 10))
            node = m->brokers.v[i].node_id;
    if (node < 0 || m->topics.n != 1 || m->topics.v[0].error_code != 0)
        fail("the node on port %s does not know topic %.*s", port, STR_ARG(t->name));
    t->partition_count = m->topics.v[0].partitions.n;
    t->positions = xcalloc((size_t)t->partition_count, sizeof *t->positions);
    t->next.topic = t->name;
    t->next.partitions.v = xcalloc((size_t)t->partition_count, sizeof *t->next.partitions.v);
    for (int32_t i = 0; i < t->partition_count; i++) {
        const struct metadata_response_metadata_response_partition *p =
            &m->topics.v[0].partitions.v[i];

        CHECK(p->partition_index >= 0 && p->partition_index < t->partition_count);
        t->positions[p->partition_index].is_led = p->leader_id == node;
    }
    arena_reset(&r->arena);
}

static void name_in_next_request(struct topic *t, int32_t partition)
{
    struct fetch_request_fetch_partition *p = &t->next.partitions.v[t->next.partitions.n++];

    CHECK(t->next.partitions.n <= t->partition_count);
    codec_init(&fetch_request_fetch_partition_desc, p);
    p->partition = partition;
    p->fetch_offset = t->positions[partition].offset;
    p->partition_max_bytes = PARTITION_BYTES;
}

static void name_all_partitions(struct topic *t)
{
    t->next.partitions.n = 0;
    for (int32_t p = 0; p < t->partition_count; p++)
        if (t->positions[p].is_led)
            name_in_next_request(t, p);
}

static void send_fetch(struct reader *r, int32_t wait_ms)
{
    struct fetch_request request;

    codec_init(&fetch_request_desc, &request);
    request.max_wait_ms = wait_ms;
    request.min_bytes = 1;
    request.max_bytes = RESPONSE_BYTES;
    request.session_id = r->session_id;
    request.session_epoch = r->session_id != 0 ? ++r->session_epoch : 0;
    request.topics.v = r->named;
    for (struct topic *t = r->topics; t < r->topics + r->topic_count; t++) {
        if (r->session_id == 0)
            name_all_partitions(t);
        if (t->next.partitions.n > 0)
            r->named[request.topics.n++] = t->next;
        t->next.partitions.n = 0;
    }
    send_request(r->fd, API_FETCH, FETCH_VERSION, &request);
}

static const struct fetch_response *receive_fetch(struct reader *r)
{
    size_t size;

    transport_receive(r->fd, r->frame, 4);
    size = load_be32(r->frame);
    if (size > FRAME_MAX)
        fail("cannot receive a response of %zu bytes", size);
    transport_receive(r->fd, r->frame, size);
    return read_answer(&r->arena, API_FETCH, FETCH_VERSION, r->frame, size);
}

static void take_records(struct reader *r, int32_t partition, const struct record_batch *batch)
{
    struct record_iterator it;
    struct record record;
    enum err e;

    if (record_iterator_init(&it, batch, RECORDS_WHOLE, NULL, SIZE_MAX) != ERR_NONE)
        fail("a batch has an unknown codec");
    while ((e = record_iterator_next(&it, &record)) == ERR_NONE) {
        size_t size = record.value.len > 0 ? (size_t)record.value.len : 0;

        if (r->is_timing && record.offset_delta == 0 && size >= 8)
            latencies_add(&r->latencies, now_us() - load_be64(record.value.ptr));
        r->digest +=
            value_factor(record.value.ptr, size) * position_factor(partition, record.offset);
        r->bytes += size;
        r->records++;
    }
    if (e != ERR_NOT_FOUND)
        fail("the batch at offset %" PRId64 " has a malformed record", batch->base_offset);
    record_iterator_deinit(&it);
}

static void take_partition(struct reader *r, struct topic *t,
                           const struct fetch_response_partition_data *p)
{
    struct record_batch_iterator it = {p->records.ptr,
                                       p->records.len > 0 ? (size_t)p->records.len : 0};
    int32_t index = p->partition_index;
    struct record_batch batch;
    struct position *at;
    int64_t before;

    if ((p->error_code != 0 && p->error_code != ERR_KAFKA_STORAGE_ERROR) || index < 0 ||
        index >= t->partition_count)
        fail("the Fetch of %.*s-%d failed with error %d", STR_ARG(t->name), index, p->error_code);
    at = &t->positions[index];
    if (p->error_code != 0) { /* The node may be out of descriptors. Like a consumer, try again. */
        if (at->high_watermark == 0)
            at->high_watermark = 1;
        r->must_pause = true;
        return;
    }
    at->high_watermark = p->high_watermark;
    before = at->offset;
    while (record_batch_next(&it, &batch) == ERR_NONE) {
        if (batch.base_offset != at->offset || !record_batch_crc_ok(&batch))
            fail("%.*s-%d has no valid batch at offset %" PRId64, STR_ARG(t->name), index,
                 (int64_t)at->offset);
        take_records(r, index, &batch);
        at->offset = record_batch_last_offset(&batch) + 1;
    }
    if (at->offset > before)
        name_in_next_request(t, index);
    else if (it.left >= RECORD_BATCH_HEADER_SIZE && record_batch_next(&it, &batch) != ERR_AGAIN)
        fail("%.*s-%d has a malformed batch at offset %" PRId64, STR_ARG(t->name), index, before);
}

static void keep_to_rate(const struct reader *r)
{
    uint64_t due_us = r->began_us + r->bytes / (uint64_t)r->mb_per_s, now = now_us();

    if (due_us > now)
        poll(NULL, 0, (int)((due_us - now) / 1000));
}

/* Returns whether the response had records. */
static bool fetch(struct reader *r, int32_t wait_ms)
{
    const struct fetch_response *response;
    uint64_t before = r->records;

    if (r->must_pause)
        poll(NULL, 0, WAIT_MS);
    r->must_pause = false;
    if (r->mb_per_s > 0)
        keep_to_rate(r);
    send_fetch(r, wait_ms);
    response = receive_fetch(r);
    if (response->error_code != 0)
        fail("a Fetch failed with error %d", response->error_code);
    r->session_id = response->session_id;
    r->fetches++;
    for (int32_t i = 0; i < response->responses.n; i++) {
        const struct fetch_response_fetchable_topic_response *answer = &response->responses.v[i];
        struct topic *t = r->topics;

        while (!str_eq(t->name, answer->topic))
            if (++t == r->topics + r->topic_count)
                fail("a response names a topic that was not requested");
        for (int32_t k = 0; k < answer->partitions.n; k++)
            take_partition(r, t, &answer->partitions.v[k]);
    }
    arena_reset(&r->arena);
    if (r->records > before)
        r->last_record_us = now_us();
    return r->records > before;
}

static bool is_behind(const struct reader *r)
{
    for (const struct topic *t = r->topics; t < r->topics + r->topic_count; t++)
        for (int32_t p = 0; p < t->partition_count; p++)
            if (t->positions[p].offset < t->positions[p].high_watermark)
                return true;
    return false;
}

static void read_to_the_end(struct reader *r)
{
    while (fetch(r, 0) || is_behind(r))
        while (is_behind(r))
            fetch(r, WAIT_MS);
}

static bool input_ends_within(int ms)
{
    return poll(&(struct pollfd){.fd = 0, .events = POLLIN}, 1, ms) != 0;
}

static void *follow_node(void *argument)
{
    struct reader *r = argument;

    while (!input_ends_within(0))
        fetch(r, WAIT_MS);
    read_to_the_end(r);
    return NULL;
}

static void commit(struct committer *c, const struct reader *readers, int count)
{
    int32_t partitions = readers->topics->partition_count;
    int64_t *offsets = xcalloc((size_t)partitions, sizeof *offsets);

    for (const struct reader *r = readers; r < readers + count; r++)
        for (int32_t p = 0; p < partitions; p++)
            offsets[p] += r->topics->positions[p].offset; /* Only its leader's reader has one. */
    committer_commit(c, offsets, partitions);
    free(offsets);
}

/* `committer` may be NULL. */
static void follow(struct reader *readers, int count, struct committer *committer)
{
    if (committer != NULL)
        commit(committer, readers, count);
    for (struct reader *r = readers; r < readers + count; r++)
        if (pthread_create(&r->thread, NULL, follow_node, r) != 0)
            fail("cannot start a thread");
    puts("following");
    fflush(stdout);
    while (committer != NULL && !input_ends_within(COMMIT_MS))
        commit(committer, readers, count);
    for (struct reader *r = readers; r < readers + count; r++)
        pthread_join(r->thread, NULL);
    if (committer != NULL)
        commit(committer, readers, count);
}

/* Each of the words that is not a setting names a topic. */
static void start_reader(struct reader *r, const char *port, char **words, int count)
{
    arena_init(&r->arena, FRAME_MAX);
    r->fd = dial_loopback(port);
    r->frame = xmalloc(FRAME_MAX);
    r->topics = xcalloc((size_t)count, sizeof *r->topics);
    r->named = xcalloc((size_t)count, sizeof *r->named);
    for (int i = 0; i < count; i++) {
        if (strchr(words[i], '=') == NULL) {
            r->topics[r->topic_count].name = str_from(words[i]);
            find_partitions(r, &r->topics[r->topic_count++], port);
        }
    }
}

/* Adds the figures of all readers to the first one's. */
static void report(struct reader *r, int count)
{
    for (const struct reader *other = r + 1; other < r + count; other++) {
        r->records += other->records;
        r->bytes += other->bytes;
        r->digest += other->digest;
        r->fetches += other->fetches;
        r->last_record_us = MAX(r->last_record_us, other->last_record_us);
        for (size_t i = 0; i < other->latencies.count; i++)
            latencies_add(&r->latencies, other->latencies.us[i]);
    }
    printf("{\"records\": %" PRIu64 ", \"bytes\": %" PRIu64 ", \"digest\": %" PRIu64
           ", \"fetches\": %" PRIu64 ", \"session\": %d, \"last_record_us\": %" PRIu64
           ", \"seconds\": %.6f",
           r->records, r->bytes, r->digest, r->fetches, r->session_id, r->last_record_us,
           (double)(now_us() - r->began_us) / 1e6);
    latencies_finish(&r->latencies);
    puts("}");
}

int main(int argc, char **argv)
{
    static struct reader readers[PORTS_MAX];
    int64_t follows = 0, stamped = 0, group = 0, rate = 0, tls = 0;
    const struct setting settings[] = {{"follow", &follows}, {"stamped", &stamped},
                                       {"group", &group},    {"rate", &rate},
                                       {"tls", &tls},        {NULL, NULL}};
    const char *ports[PORTS_MAX];
    int count;

    if (argc < 3 || strchr(argv[2], '=') != NULL)
        fail("usage: fetch_load PORT[,PORT]... TOPIC... [NAME=NUMBER]...");
    for (int i = 2; i < argc; i++)
        if (strchr(argv[i], '=') != NULL)
            apply_setting(settings, argv[i]);
    if (tls != 0)
        transport_use_tls();
    count = split_ports(argv[1], ports);
    for (int i = 0; i < count; i++) {
        struct reader *r = &readers[i];

        start_reader(r, ports[i], argv + 2, argc - 2);
        r->mb_per_s = rate;
        r->began_us = now_us();
        read_to_the_end(r);
        r->is_timing = stamped != 0;
    }
    if (follows != 0)
        follow(readers, count, group ? &(struct committer){ports[0], str_from(argv[2]), -1} : NULL);
    report(readers, count);
    return 0;
}
