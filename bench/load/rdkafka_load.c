/* bench/load/rdkafka_load.c -- librdkafka writes a topic, or reads it from its beginning.
 *
 *   rdkafka_load produce|consume BOOTSTRAP TOPIC [NAME=VALUE]...
 *
 *   partitions=1
 *   records=0     records to send or to read
 *   ms=0          sends for at least this time
 *   size=100      bytes of each value, at least 8
 *   run=1000      records that go to one partition before the next one has its turn
 *   rate=0        records per second. If it is not 0, a record's latency counts from the time at
 *                 which it was due.
 *
 * A name with a dot is a setting of librdkafka. Before its clock starts, the producer writes one
 * more record to each partition. Prints one JSON object, which has the digest (digest.h) of the
 * records.
 */
#include <inttypes.h>
#include <librdkafka/rdkafka.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "bench/load/digest.h"
#include "bench/load/measure.h"
#include "bench/load/raw_client.h"

#define PATIENCE_MS   60000
#define POLL_RECORDS  500
#define BATCH_RECORDS 10000

struct load {
    int64_t partitions, records, ms, size, run, rate;
    rd_kafka_t *client;
    rd_kafka_topic_t *topic;
    uint8_t *value;    /* begins with the time at which it is due, or else with a serial number */
    uint64_t began_us; /* 0 until the clock starts */
    int64_t done, untimed;
    uint64_t bytes, digest;
    struct latencies latencies;
};

static void count(struct load *l, const rd_kafka_message_t *m)
{
    l->digest += value_factor(m->payload, m->len) * position_factor(m->partition, m->offset);
    l->bytes += m->len;
    l->done++;
}

static void on_delivered(rd_kafka_t *client, const rd_kafka_message_t *m, void *opaque)
{
    struct load *l = opaque;

    (void)client;
    if (m->err != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("a record was refused: %s", rd_kafka_err2str(m->err));
    if (l->rate > 0 && l->began_us > 0)
        latencies_add(&l->latencies, now_us() - load_be64(m->payload));
    count(l, m);
}

static void send_one(const struct load *l, int64_t partition, uint64_t stamp)
{
    store_be64(l->value, stamp);
    while (rd_kafka_produce(l->topic, (int32_t)partition, RD_KAFKA_MSG_F_COPY, l->value,
                            (size_t)l->size, NULL, 0, NULL) != 0) {
        if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL)
            fail("cannot send a record: %s", rd_kafka_err2str(rd_kafka_last_error()));
        rd_kafka_poll(l->client, 10);
    }
}

static void flush(const struct load *l)
{
    if (rd_kafka_flush(l->client, PATIENCE_MS) != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("some records were not acknowledged within a minute");
}

/* Sleeps between the responses, because a client that spins takes a core from the brokers. */
static void take_responses_until(const struct load *l, struct pollfd *responses, uint64_t due_us)
{
    rd_kafka_poll(l->client, 0);
    for (uint64_t now = now_us(); now < due_us; now = now_us()) {
        uint64_t events, left_us = due_us - now;
        struct timespec left = {(time_t)(left_us / 1000000), (long)(left_us % 1000000) * 1000};

        if (ppoll(responses, 1, &left, NULL) > 0 && read(responses->fd, &events, sizeof events) < 0)
            fail("cannot read an eventfd");
        rd_kafka_poll(l->client, 0);
    }
}

static void produce(struct load *l)
{
    struct pollfd responses = {.fd = eventfd(0, 0), .events = POLLIN};
    uint64_t one = 1, end_us;

    l->value = xmalloc((size_t)l->size);
    for (int64_t i = 0; i < l->size; i++)
        l->value[i] = (uint8_t)('a' + crc32c(0, &i, sizeof i) % 26);
    for (; l->untimed < l->partitions; l->untimed++)
        send_one(l, l->untimed, 0);
    flush(l);
    if (l->rate > 0) {
        prctl(PR_SET_TIMERSLACK, 1);
        rd_kafka_queue_io_event_enable(rd_kafka_queue_get_main(l->client), responses.fd, &one,
                                       sizeof one);
    }
    l->began_us = now_us();
    end_us = l->began_us + (uint64_t)l->ms * 1000;
    for (int64_t i = 0; i < l->records || now_us() < end_us; i++) {
        uint64_t stamp = (uint64_t)i;

        if (l->rate > 0) {
            stamp = l->began_us + (uint64_t)(i * 1000000 / l->rate);
            take_responses_until(l, &responses, stamp);
        } else if (i % POLL_RECORDS == 0) {
            rd_kafka_poll(l->client, 0);
        }
        send_one(l, i / l->run % l->partitions, stamp);
    }
    flush(l);
}

static void consume(struct load *l)
{
    static rd_kafka_message_t *batch[BATCH_RECORDS];
    rd_kafka_queue_t *queue = rd_kafka_queue_new(l->client);

    l->began_us = now_us();
    for (int32_t partition = 0; partition < l->partitions; partition++)
        if (rd_kafka_consume_start_queue(l->topic, partition, 0, queue) != 0)
            fail("cannot consume: %s", rd_kafka_err2str(rd_kafka_last_error()));
    while (l->done < l->records) {
        size_t wanted = (size_t)MIN(l->records - l->done, BATCH_RECORDS);
        ssize_t got = rd_kafka_consume_batch_queue(queue, PATIENCE_MS, batch, wanted);

        if (got <= 0)
            fail("only %" PRId64 " of %" PRId64 " records arrived", l->done, l->records);
        for (ssize_t i = 0; i < got; i++) {
            if (batch[i]->err != RD_KAFKA_RESP_ERR_NO_ERROR)
                fail("cannot consume: %s", rd_kafka_message_errstr(batch[i]));
            count(l, batch[i]);
            rd_kafka_message_destroy(batch[i]);
        }
    }
}

static void set(rd_kafka_conf_t *conf, const char *key, const char *value)
{
    char why[256];

    if (rd_kafka_conf_set(conf, key, value, why, sizeof why) != RD_KAFKA_CONF_OK)
        fail("%s", why);
}

static void apply_words(struct load *l, rd_kafka_conf_t *conf, char **words)
{
    const struct setting settings[] = {{"partitions", &l->partitions},
                                       {"records", &l->records},
                                       {"ms", &l->ms},
                                       {"size", &l->size},
                                       {"run", &l->run},
                                       {"rate", &l->rate},
                                       {NULL, NULL}};

    for (; *words != NULL; words++) {
        char *equals = strchr(*words, '=');

        if (equals != NULL && memchr(*words, '.', (size_t)(equals - *words)) != NULL) {
            *equals = '\0';
            set(conf, *words, equals + 1);
        } else {
            apply_setting(settings, *words);
        }
    }
    if (l->partitions < 1 || l->run < 1 || l->size < 8)
        fail("partitions and run must be at least 1, and size at least 8");
}

int main(int argc, char **argv)
{
    static struct load l = {.partitions = 1, .size = 100, .run = 1000};
    bool is_producer = argc > 1 && strcmp(argv[1], "produce") == 0;
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    const struct rd_kafka_metadata *metadata;
    char why[256];

    if (argc < 4 || (!is_producer && strcmp(argv[1], "consume") != 0))
        fail("usage: rdkafka_load produce|consume BOOTSTRAP TOPIC [NAME=VALUE]...");
    set(conf, "bootstrap.servers", argv[2]);
    /* With its defaults, librdkafka pauses for up to a second to connect, or if a queue is full. */
    set(conf, "enable.sparse.connections", "false");
    if (is_producer) {
        set(conf, "queue.buffering.max.messages", "1000000");
        rd_kafka_conf_set_opaque(conf, &l);
        rd_kafka_conf_set_dr_msg_cb(conf, on_delivered);
    } else {
        set(conf, "queued.min.messages", "10000000");
        set(conf, "queued.max.messages.kbytes", "2000000");
        set(conf, "fetch.wait.max.ms", "10");
    }
    apply_words(&l, conf, argv + 4);
    l.client =
        rd_kafka_new(is_producer ? RD_KAFKA_PRODUCER : RD_KAFKA_CONSUMER, conf, why, sizeof why);
    if (l.client == NULL)
        fail("%s", why);
    l.topic = rd_kafka_topic_new(l.client, argv[3], NULL);
    if (rd_kafka_metadata(l.client, 0, l.topic, &metadata, PATIENCE_MS) !=
        RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("no node described topic %s", argv[3]);
    rd_kafka_metadata_destroy(metadata);
    if (is_producer)
        produce(&l);
    else
        consume(&l);
    printf("{\"records\": %" PRId64 ", \"untimed\": %" PRId64 ", \"bytes\": %" PRIu64
           ", \"digest\": %" PRIu64 ", \"seconds\": %.6f",
           l.done, l.untimed, l.bytes, l.digest, (double)(now_us() - l.began_us) / 1e6);
    latencies_finish(&l.latencies);
    puts("}");
    _Exit(fflush(stdout) != 0); /* Closing the client is slow, and is not measured. */
}
