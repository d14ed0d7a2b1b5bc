/* bench/load/ordinary_load.c -- one librdkafka producer sends keyed records on a schedule, and two
 * consumer groups read them.
 *
 *   ordinary_load VALUES BOOTSTRAP TOPIC PARTITIONS [SETTING=VALUE]...
 *
 * The topic must be empty. The lines of the file VALUES, which are of one length, are sent in turn.
 * The producer is idempotent, and a new group starts at the beginning of the topic. A SETTING is
 * for all clients, unless it begins with "producer.".
 *
 * The first turn sends one record to each partition. After it, each line of standard input starts
 * a turn: RECORDS_PER_SECOND MILLISECONDS BEHIND_MS. If a group falls BEHIND_MS behind the
 * schedule, the producer gives up. A turn always ends when both groups have all that was sent, so
 * it leaves the brokers no work. It prints one JSON object. A latency counts from the time at which
 * the record was due until a consumer has it. If a group's digest (digest.h) differs from the
 * producer's, the program fails. OrdinaryLoad.java does the same with the Java clients.
 */
#include <inttypes.h>
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "bench/load/digest.h"
#include "bench/load/measure.h"
#include "bench/load/raw_client.h"

#define GROUPS      2
#define OF_PRODUCER "producer."
#define TICK_US     500 /* The producer wakes at most this often. */
#define TIMEOUT_MS  100000

/* The consumer's thread raises `records` last. The main thread uses the other fields only while
 * no record is on its way. */
struct group {
    rd_kafka_t *consumer;
    struct latencies latencies;
    uint64_t digest;
    _Atomic uint64_t records;
};

struct load {
    rd_kafka_t *producer;
    rd_kafka_topic_t *topic;
    char **settings; /* those of the command line; ends with NULL */
    char *values;
    size_t value_bytes, value_count;
    uint64_t next_key, sent, digest;
    struct group groups[GROUPS];
};

static uint64_t digest_of(const rd_kafka_message_t *m)
{
    if (m->err != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("a record failed: %s", rd_kafka_err2str(m->err));
    if (m->len < sizeof(uint64_t))
        fail("a value has %zu bytes", m->len);
    return value_factor(m->key, m->key_len) * value_factor(m->payload, m->len) *
           position_factor(m->partition, m->offset);
}

static void on_delivered(rd_kafka_t *client, const rd_kafka_message_t *m, void *opaque)
{
    struct load *l = opaque;

    (void)client;
    l->digest += digest_of(m);
}

static void *consume(void *argument)
{
    struct group *g = argument;

    for (;;) {
        rd_kafka_message_t *m = rd_kafka_consumer_poll(g->consumer, 1000);

        if (m == NULL)
            continue;
        if (m->err == RD_KAFKA_RESP_ERR_NO_ERROR) {
            g->digest += digest_of(m);
            latencies_add(&g->latencies, now_us() - load_be64(m->payload));
            g->records++;
        } else { /* If the consumer does not recover, the turn fails for its missing records. */
            fprintf(stderr, "ordinary_load: %s\n", rd_kafka_message_errstr(m));
        }
        rd_kafka_message_destroy(m);
    }
    return NULL;
}

static void send_one(struct load *l, int32_t partition, uint64_t due_us)
{
    char key[24], *value = l->values + l->next_key % l->value_count * l->value_bytes;
    size_t length = (size_t)snprintf(key, sizeof key, "%" PRIu64, l->next_key++);

    store_be64((uint8_t *)value, due_us);
    while (rd_kafka_produce(l->topic, partition, RD_KAFKA_MSG_F_COPY, value, l->value_bytes, key,
                            length, NULL) != 0) {
        if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL)
            fail("cannot send a record: %s", rd_kafka_err2str(rd_kafka_last_error()));
        rd_kafka_poll(l->producer, 10);
    }
    l->sent++;
}

static uint64_t read_by_all(const struct load *l)
{
    uint64_t least = UINT64_MAX;

    for (int i = 0; i < GROUPS; i++) {
        uint64_t records = l->groups[i].records;

        least = MIN(least, records);
    }
    return least;
}

/* Returns false if it gave up. */
static bool send_on_schedule(struct load *l, uint64_t rate, uint64_t ms, uint64_t behind_ms)
{
    uint64_t began_us = now_us(), total = MAX(rate * ms / 1000, 1u);

    while (l->sent < total) {
        uint64_t elapsed_us = now_us() - began_us, next_us = l->sent * 1000000 / rate;
        uint64_t due = MIN(elapsed_us * rate / 1000000 + 1, total);

        if (l->sent > 0 && elapsed_us > read_by_all(l) * 1000000 / rate + behind_ms * 1000)
            return false;
        if (l->sent >= due) {
            uint64_t tick_us = (MAX(next_us, elapsed_us + 1) + TICK_US - 1) / TICK_US * TICK_US;

            usleep((useconds_t)(tick_us - elapsed_us));
            continue;
        }
        while (l->sent < due)
            send_one(l, RD_KAFKA_PARTITION_UA, began_us + l->sent * 1000000 / rate);
        rd_kafka_poll(l->producer, 0);
    }
    return true;
}

static void end_turn(struct load *l, uint64_t began_us, bool kept_up)
{
    uint64_t deadline_us = now_us() + TIMEOUT_MS * UINT64_C(1000);
    struct latencies all = {0};

    if (rd_kafka_flush(l->producer, TIMEOUT_MS) != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("some records were not acknowledged");
    while (read_by_all(l) < l->sent && now_us() < deadline_us)
        usleep(2000);
    for (struct group *g = l->groups; g < l->groups + GROUPS; g++) {
        if (g->records != l->sent || g->digest != l->digest)
            fail("%" PRIu64 " records with digest %" PRIx64 " were acknowledged, but a group read "
                 "%" PRIu64 " with digest %" PRIx64,
                 l->sent, l->digest, (uint64_t)g->records, g->digest);
        for (size_t i = 0; i < g->latencies.count; i++)
            latencies_add(&all, g->latencies.us[i]);
        g->latencies.count = 0;
        g->digest = 0;
        g->records = 0;
    }
    printf("{\"records\": %" PRIu64 ", \"bytes\": %" PRIu64
           ", \"seconds\": %.6f, \"kept_up\": %d, \"client\": \"%s\"",
           l->sent, l->sent * l->value_bytes, (double)(now_us() - began_us) / 1e6, kept_up,
           rd_kafka_version_str());
    latencies_finish(&all);
    puts("}");
    fflush(stdout);
    l->sent = l->digest = 0;
}

static void read_values(struct load *l, const char *path)
{
    FILE *file = fopen(path, "r");
    size_t capacity = 0;
    ssize_t size = file ? getdelim(&l->values, &capacity, '\0', file) : -1;

    if (size <= 0)
        fail("cannot read values from %s", path);
    fclose(file);
    l->value_bytes = strcspn(l->values, "\n") + 1;
    l->value_count = (size_t)size / l->value_bytes;
    if (l->value_bytes < sizeof(uint64_t) || (size_t)size % l->value_bytes != 0)
        fail("the lines of %s must have one length, of at least 8 bytes", path);
}

static void apply(rd_kafka_conf_t *conf, const char *setting)
{
    const char *equals = strchr(setting, '=');
    char name[100], why[256];

    if (equals == NULL)
        fail("%s is not SETTING=VALUE", setting);
    snprintf(name, sizeof name, "%.*s", (int)(equals - setting), setting);
    if (rd_kafka_conf_set(conf, name, equals + 1, why, sizeof why) != RD_KAFKA_CONF_OK)
        fail("%s", why);
}

/* `settings` has names and values in turn, and ends with NULL. */
static rd_kafka_t *new_client(struct load *l, rd_kafka_type_t type, const char *const *settings)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    rd_kafka_t *client;
    char why[256];

    for (; *settings != NULL; settings += 2)
        if (rd_kafka_conf_set(conf, settings[0], settings[1], why, sizeof why) != RD_KAFKA_CONF_OK)
            fail("%s", why);
    for (char **s = l->settings; *s != NULL; s++) {
        if (strncmp(*s, OF_PRODUCER, strlen(OF_PRODUCER)) != 0)
            apply(conf, *s);
        else if (type == RD_KAFKA_PRODUCER)
            apply(conf, *s + strlen(OF_PRODUCER));
    }
    rd_kafka_conf_set_opaque(conf, l);
    if (type == RD_KAFKA_PRODUCER)
        rd_kafka_conf_set_dr_msg_cb(conf, on_delivered);
    client = rd_kafka_new(type, conf, why, sizeof why);
    if (client == NULL)
        fail("%s", why);
    return client;
}

static void start_clients(struct load *l, const char *bootstrap, const char *topic)
{
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    char group[300];
    const char *of_producer[] = {"bootstrap.servers", bootstrap, "enable.idempotence", "true",
                                 NULL};
    const char *of_consumer[] = {"bootstrap.servers", bootstrap,  "group.id", group,
                                 "auto.offset.reset", "earliest", NULL};

    l->producer = new_client(l, RD_KAFKA_PRODUCER, of_producer);
    l->topic = rd_kafka_topic_new(l->producer, topic, NULL);
    rd_kafka_topic_partition_list_add(topics, topic, RD_KAFKA_PARTITION_UA);
    for (int i = 0; i < GROUPS; i++) {
        struct group *g = &l->groups[i];
        pthread_t thread;

        snprintf(group, sizeof group, "%s-%d", topic, i);
        g->consumer = new_client(l, RD_KAFKA_CONSUMER, of_consumer);
        rd_kafka_poll_set_consumer(g->consumer);
        if (rd_kafka_subscribe(g->consumer, topics) != RD_KAFKA_RESP_ERR_NO_ERROR ||
            pthread_create(&thread, NULL, consume, g) != 0)
            fail("cannot start a consumer");
    }
    rd_kafka_topic_partition_list_destroy(topics);
}

int main(int argc, char **argv)
{
    static struct load l;
    long partitions = argc >= 5 ? strtol(argv[4], NULL, 10) : 0;
    uint64_t began_us = now_us();
    char line[100];

    if (partitions < 1)
        fail("usage: ordinary_load VALUES BOOTSTRAP TOPIC PARTITIONS [SETTING=VALUE]...");
    read_values(&l, argv[1]);
    l.settings = argv + 5;
    start_clients(&l, argv[2], argv[3]);
    for (int32_t partition = 0; partition < partitions; partition++)
        send_one(&l, partition, began_us);
    end_turn(&l, began_us, true);
    while (fgets(line, sizeof line, stdin) != NULL) {
        char *rest = line;
        uint64_t rate = strtoull(rest, &rest, 10), ms = strtoull(rest, &rest, 10);
        uint64_t behind_ms = strtoull(rest, &rest, 10);

        if (rate == 0 || behind_ms == 0)
            fail("a turn is RECORDS_PER_SECOND MILLISECONDS BEHIND_MS");
        began_us = now_us();
        end_turn(&l, began_us, send_on_schedule(&l, rate, ms, behind_ms));
    }
    _Exit(0); /* Closing the clients is slow. */
}
