/* bench/load/spread_load.c -- librdkafka sends each record to the next partition, so that its
 * batches are small.
 *
 *   spread_load BOOTSTRAP TOPIC PARTITIONS MILLISECONDS
 *
 * Values have 200 bytes, acks is all, and at most 2,000 records are in flight. The clock starts
 * after each partition has acknowledged one record. Prints one JSON object, which has the digest
 * (digest.h) of the acknowledged records. bench/suite/clients.py compiles it.
 */
#include <inttypes.h>
#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>

#include "bench/load/digest.h"
#include "bench/load/raw_client.h"

#define VALUE_SIZE 200

struct load {
    rd_kafka_t *client;
    rd_kafka_topic_t *topic;
    uint64_t partitions, sent, acknowledged, digest;
};

static void on_delivered(rd_kafka_t *client, const rd_kafka_message_t *m, void *opaque)
{
    struct load *l = opaque;

    (void)client;
    if (m->err != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("a record was refused: %s", rd_kafka_err2str(m->err));
    l->digest += value_factor(m->payload, m->len) * position_factor(m->partition, m->offset);
    l->acknowledged++;
}

static void connect_to(struct load *l, const char *bootstrap, const char *topic)
{
    const char *settings[][2] = {{"bootstrap.servers", bootstrap},
                                 {"acks", "all"},
                                 {"linger.ms", "5"},
                                 {"queue.buffering.max.messages", "2000"}};
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    const struct rd_kafka_metadata *metadata;
    char why[256];

    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++)
        if (rd_kafka_conf_set(conf, settings[i][0], settings[i][1], why, sizeof why) !=
            RD_KAFKA_CONF_OK)
            fail("%s", why);
    rd_kafka_conf_set_opaque(conf, l);
    rd_kafka_conf_set_dr_msg_cb(conf, on_delivered);
    l->client = rd_kafka_new(RD_KAFKA_PRODUCER, conf, why, sizeof why);
    if (l->client == NULL)
        fail("%s", why);
    l->topic = rd_kafka_topic_new(l->client, topic, NULL);
    if (rd_kafka_metadata(l->client, 0, l->topic, &metadata, 60000) != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("no node described topic %s", topic);
    rd_kafka_metadata_destroy(metadata);
}

static void send_to_each_partition(struct load *l)
{
    uint8_t value[VALUE_SIZE] = {0};

    for (int32_t partition = 0; (uint64_t)partition < l->partitions; partition++) {
        store_be64(value, l->sent++);
        while (rd_kafka_produce(l->topic, partition, RD_KAFKA_MSG_F_COPY, value, sizeof value, NULL,
                                0, NULL) != 0) {
            if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL)
                fail("cannot send a record: %s", rd_kafka_err2str(rd_kafka_last_error()));
            rd_kafka_poll(l->client, 10);
        }
    }
    rd_kafka_poll(l->client, 0);
}

static void flush(const struct load *l)
{
    if (rd_kafka_flush(l->client, 60000) != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("some records were not acknowledged within a minute");
}

int main(int argc, char **argv)
{
    static struct load l;
    uint64_t began_us, duration_us;

    if (argc != 5)
        fail("usage: spread_load BOOTSTRAP TOPIC PARTITIONS MILLISECONDS");
    l.partitions = strtoull(argv[3], NULL, 10);
    duration_us = strtoull(argv[4], NULL, 10) * 1000;
    connect_to(&l, argv[1], argv[2]);
    send_to_each_partition(&l);
    flush(&l);
    began_us = now_us();
    while (now_us() - began_us < duration_us)
        send_to_each_partition(&l);
    flush(&l);
    printf("{\"records\": %" PRIu64 ", \"untimed\": %" PRIu64 ", \"bytes\": %" PRIu64
           ", \"digest\": %" PRIu64 ", \"seconds\": %.6f}\n",
           l.acknowledged, l.partitions, l.acknowledged * VALUE_SIZE, l.digest,
           (double)(now_us() - began_us) / 1e6);
    rd_kafka_topic_destroy(l.topic);
    rd_kafka_destroy(l.client);
    return 0;
}
