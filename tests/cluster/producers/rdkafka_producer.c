/* tests/cluster/producers/rdkafka_producer.c -- librdkafka as an application uses it.
 *
 *   rdkafka_producer BOOTSTRAP TOPIC PARTITIONS INTERVAL_US NOTES [KEY=VALUE ...]
 *
 * README.md beside it says what every producer here does. Idempotent, acks=all, requests time out
 * after 3 s; everything else is the library's default unless a KEY=VALUE says otherwise.
 *
 * Built by noted_load.py:  cc -O2 rdkafka_producer.c -lrdkafka
 */
#include <errno.h>
#include <librdkafka/rdkafka.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define VALUE_BYTES 100
#define SLOTS       4
#define DRAIN_MS    60000
#define LIGHT_US    500000 /* With such an interval, the producer rarely wakes up. */

struct load {
    rd_kafka_t *client;
    const char *topic;
    int partition_count, ready_count;
    uint64_t interval_us, start_us;
    int64_t *made; /* by partition */
    char *acknowledged;
    FILE *notes;
    long acknowledged_count, refused;
};

static uint64_t now_us(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000u + (uint64_t)t.tv_nsec / 1000u;
}

static void fail(const char *what, const char *why)
{
    fprintf(stderr, "rdkafka_producer: %s: %s\n", what, why);
    exit(1);
}

static void set(rd_kafka_conf_t *c, const char *key, const char *value)
{
    char why[256];

    if (rd_kafka_conf_set(c, key, value, why, sizeof why) != RD_KAFKA_CONF_OK)
        fail(key, why);
}

static void on_delivered(rd_kafka_t *client, const rd_kafka_message_t *m, void *opaque)
{
    struct load *l = opaque;
    long long number = (long long)(intptr_t)m->_private;

    (void)client;
    if (m->err) {
        fprintf(l->notes, "error %llu %d %lld %s\n", (unsigned long long)now_us(), m->partition,
                number, rd_kafka_err2name(m->err));
        l->refused++;
        return;
    }
    fprintf(l->notes, "%llu %d %lld %lld 1\n", (unsigned long long)now_us(), m->partition,
            (long long)m->offset, number);
    l->acknowledged_count++;
    if (!l->acknowledged[m->partition] && ++l->ready_count == l->partition_count) {
        puts("ready");
        fflush(stdout);
    }
    l->acknowledged[m->partition] = 1;
}

/* False: the library's queue is full; later. */
static int send_one(struct load *l, int partition)
{
    char value[VALUE_BYTES + 1];
    long long number = l->made[partition];
    int n = snprintf(value, sizeof value, "%d/%lld/", partition, number);
    rd_kafka_resp_err_t e;

    memset(value + n, 'x', (size_t)(VALUE_BYTES - n));
    e = rd_kafka_producev(l->client, RD_KAFKA_V_TOPIC(l->topic), RD_KAFKA_V_PARTITION(partition),
                          RD_KAFKA_V_VALUE(value, VALUE_BYTES),
                          RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY),
                          RD_KAFKA_V_OPAQUE((void *)(intptr_t)number), RD_KAFKA_V_END);
    if (e == RD_KAFKA_RESP_ERR__QUEUE_FULL)
        return 0;
    if (e != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("produce", rd_kafka_err2str(e));
    l->made[partition]++;
    return 1;
}

static void send_due(struct load *l, uint64_t now)
{
    for (int i = 0; i < l->partition_count; i++) {
        uint64_t begin = l->start_us + l->interval_us * (uint64_t)(i % SLOTS) / SLOTS;

        while (now >= begin + (uint64_t)l->made[i] * l->interval_us)
            if (!send_one(l, i))
                return;
    }
}

static int input_has_ended(void)
{
    struct pollfd p = {.fd = STDIN_FILENO, .events = POLLIN};

    return poll(&p, 1, 0) > 0;
}

int main(int argc, char **argv)
{
    rd_kafka_conf_t *c = rd_kafka_conf_new();
    struct load l = {0};
    char why[256];

    if (argc < 6)
        fail("usage", "rdkafka_producer BOOTSTRAP TOPIC PARTITIONS INTERVAL_US NOTES [KEY=VALUE]");
    l.topic = argv[2];
    l.partition_count = atoi(argv[3]);
    l.interval_us = (uint64_t)atoi(argv[4]);
    l.notes = fopen(argv[5], "w");
    if (l.partition_count < 1 || l.interval_us < 1 || l.notes == NULL)
        fail("arguments", "bad");
    l.made = calloc((size_t)l.partition_count, sizeof *l.made);
    l.acknowledged = calloc((size_t)l.partition_count, 1);
    set(c, "bootstrap.servers", argv[1]);
    set(c, "enable.idempotence", "true");
    set(c, "request.timeout.ms", "3000");
    set(c, "socket.timeout.ms", "3000");
    for (int i = 6; i < argc; i++) {
        char *equals = strchr(argv[i], '=');

        if (equals == NULL)
            fail(argv[i], "not KEY=VALUE");
        *equals = '\0';
        set(c, argv[i], equals + 1);
    }
    rd_kafka_conf_set_opaque(c, &l);
    rd_kafka_conf_set_dr_msg_cb(c, on_delivered);
    l.client = rd_kafka_new(RD_KAFKA_PRODUCER, c, why, sizeof why);
    if (l.client == NULL)
        fail("producer", why);
    l.start_us = now_us();
    while (!input_has_ended()) {
        send_due(&l, now_us());
        rd_kafka_poll(l.client, l.interval_us >= LIGHT_US ? 50 : 1);
    }
    if (rd_kafka_flush(l.client, DRAIN_MS) != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail("flush", "some records were never answered");
    printf("%ld acknowledged, %ld errors for the application\n", l.acknowledged_count, l.refused);
    rd_kafka_destroy(l.client);
    return fclose(l.notes) == 0 ? 0 : 1;
}
