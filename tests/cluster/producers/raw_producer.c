/* tests/cluster/producers/raw_producer.c -- an idempotent acks=all producer that loses no time.
 *
 *   raw_producer BOOTSTRAP TOPIC PARTITIONS INTERVAL_US NOTES [value.bytes=N]
 *
 * README.md beside it says what every producer here does: a record into each partition every
 * INTERVAL_US, "ready" on standard output, an end when standard input ends, the format of NOTES.
 *
 * This one shows what the cluster itself takes to go on, without a client's back-offs: it repeats
 * at once, goes where an answer says that the leader is (KIP-951), and while a partition has no
 * leader that it can reach, or keeps it waiting, asks every node for Metadata, on connections of
 * their own. One batch of a partition is under way at a time; what became due meanwhile is the
 * next. A newer leader is given the batch again, under its sequence number, whatever the older one
 * says.
 */
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "protocol/wire/api.h"
#include "protocol/base/list.h"
#include "protocol/wire/frame.h"
#include "protocol/records/record_batch.h"

#define NODES_MAX          64
#define ARENA_MAX          ((size_t)256 << 20)
#define VALUE_BYTES_MIN    100
#define VALUE_BYTES_MAX    100000
#define BATCH_BYTES_MAX    1000000 /* of values; below the default message.max.bytes */
#define BATCH_RECORDS_MAX  500
#define SLOTS              4 /* partitions become due in so many groups an interval */
#define PRODUCE_VERSION    12
#define METADATA_VERSION   12
#define INIT_VERSION       4
#define PRODUCE_TIMEOUT_MS 10000
#define RECONNECT_US       5000
#define CONNECT_US         1000000 /* then anew: the kernel's own repeats come ever more seldom */
#define ANSWER_US          3000000 /* as the other producers' request time-out */
#define RETRY_US           2000    /* the same leader, after an error */
#define ASK_US             5000    /* between two looks for a leader */
#define SILENCE_US         100000
#define DRAIN_US           60000000

enum conn_state { CONN_DOWN, CONN_CONNECTING, CONN_UP };

/* A request without its answer. */
struct sent {
    struct list_node node;
    int16_t api_key, version;
    int32_t correlation_id;
    uint64_t at_us;
    int32_t count; /* of a Produce: partitions */
    struct {
        int32_t partition;
        uint32_t attempt;
    } of[];
};

struct conn {
    int fd;
    enum conn_state state;
    uint64_t again_us; /* when to connect anew */
    uint64_t began_us;
    uint8_t *in;
    size_t in_size, in_capacity;
    struct ioqueue out;
    struct list sent;
    int32_t correlation_id;
};

struct node {
    int32_t id; /* -1: named by BOOTSTRAP, not seen in an answer yet */
    char host[64];
    int32_t port;
    struct conn data, questions;
};

struct partition {
    int32_t leader, leader_epoch;
    int64_t made;        /* records, in all: the next one's number */
    int32_t batch_count; /* 0: nothing is unanswered */
    int64_t batch_first; /* its first record's number; modulo 2^31 its sequence number */
    struct iobuf *batch;
    bool under_way;
    uint32_t attempt;
    uint64_t sent_us, not_before_us;
    bool acknowledged;
};

struct client {
    struct str topic;
    int32_t partition_count, ready_count;
    struct partition *partitions;
    int32_t value_bytes;
    uint64_t interval_us, start_us;
    struct node nodes[NODES_MAX];
    int node_count;
    int64_t producer_id;
    int16_t producer_epoch;
    uint64_t asked_us;
    bool stale; /* something is to be learned from Metadata */
    bool ending;
    FILE *notes;
    struct arena arena;
    long acknowledged, repeated, refused;
};

static uint64_t now_us(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000u + (uint64_t)t.tv_nsec / 1000u;
}

static _Noreturn void fail(const char *what)
{
    fprintf(stderr, "raw_producer: %s\n", what);
    exit(1);
}

/* ---- connections ---- */

static void conn_init(struct conn *c)
{
    c->fd = -1;
    ioqueue_init(&c->out);
    list_init(&c->sent);
}

/* What had no answer goes again. */
static void forget(struct client *k, struct sent *s)
{
    for (int32_t i = 0; i < s->count; i++) {
        struct partition *p = &k->partitions[s->of[i].partition];

        if (p->attempt == s->of[i].attempt)
            p->under_way = false;
    }
    free(s);
}

static void conn_lost(struct client *k, struct conn *c)
{
    struct list_node *n;

    close(c->fd);
    c->fd = -1;
    c->state = CONN_DOWN;
    c->again_us = now_us() + RECONNECT_US;
    c->in_size = 0;
    ioqueue_deinit(&c->out);
    ioqueue_init(&c->out);
    while ((n = list_pop_front(&c->sent)) != NULL)
        forget(k, list_entry(n, struct sent, node));
    k->stale = true;
}

static void conn_connect(struct client *k, const struct node *n, struct conn *c)
{
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons((uint16_t)n->port)};
    int on = 1;

    c->began_us = now_us();
    if (inet_pton(AF_INET, n->host, &a.sin_addr) != 1)
        fail("an address that is not IPv4");
    c->fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    if (c->fd < 0)
        fail("socket");
    setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if (connect(c->fd, (struct sockaddr *)&a, sizeof a) == 0)
        c->state = CONN_UP;
    else if (errno == EINPROGRESS)
        c->state = CONN_CONNECTING;
    else
        conn_lost(k, c);
}

/* Its other end may be out of reach. */
static bool conn_hangs(const struct conn *c, uint64_t now)
{
    if (c->state == CONN_CONNECTING)
        return now - c->began_us > CONNECT_US;
    return c->state == CONN_UP && !list_empty(&c->sent) &&
           now - list_entry(list_first(&c->sent), struct sent, node)->at_us > ANSWER_US;
}

static void conn_flush(struct client *k, struct conn *c)
{
    const struct ioslice *s;

    while (c->state == CONN_UP && (s = ioqueue_at(&c->out, 0)) != NULL) {
        ssize_t n = send(c->fd, s->buf->ptr + s->offset, s->len, MSG_NOSIGNAL);

        if (n < 0 && errno == EAGAIN)
            return;
        if (n < 0) {
            conn_lost(k, c);
            return;
        }
        ioqueue_consume(&c->out, (size_t)n);
    }
}

static struct sent *conn_request(struct client *k, struct conn *c, int16_t api_key, int16_t version,
                                 const void *message, int32_t partitions)
{
    struct sent *s = xcalloc(1, sizeof *s + (size_t)partitions * sizeof s->of[0]);

    s->api_key = api_key;
    s->version = version;
    s->correlation_id = c->correlation_id++;
    s->at_us = now_us();
    list_push_back(&c->sent, &s->node);
    CHECK(request_encode(api_find(api_key), version, s->correlation_id, STR_LIT("raw_producer"),
                         message, &c->out) == ERR_NONE);
    arena_reset(&k->arena);
    return s;
}

/* ---- who leads ---- */

static struct node *node_by_id(struct client *k, int32_t id)
{
    for (int i = 0; i < k->node_count; i++)
        if (k->nodes[i].id == id && id >= 0)
            return &k->nodes[i];
    return NULL;
}

static void learn_node(struct client *k, int32_t id, struct str host, int32_t port)
{
    char name[sizeof k->nodes[0].host];
    struct node *n;

    snprintf(name, sizeof name, "%.*s", STR_ARG(host));
    if (node_by_id(k, id) != NULL)
        return;
    for (int i = 0; i < k->node_count; i++) {
        n = &k->nodes[i];
        if (n->port == port && strcmp(n->host, name) == 0) {
            n->id = id;
            return;
        }
    }
    if (k->node_count == NODES_MAX)
        fail("too many nodes");
    n = &k->nodes[k->node_count++];
    n->id = id;
    n->port = port;
    memcpy(n->host, name, sizeof name);
    conn_init(&n->data);
    conn_init(&n->questions);
}

/* Leaders only move forward; a newer one is given what the older one still has. */
static void learn_leader(struct client *k, int32_t index, int32_t leader, int32_t epoch)
{
    struct partition *p;

    if (index < 0 || index >= k->partition_count || leader < 0)
        return;
    p = &k->partitions[index];
    if (epoch <= p->leader_epoch)
        return;
    p->leader = leader;
    p->leader_epoch = epoch;
    p->not_before_us = 0;
    p->under_way = false;
    p->attempt++;
}

static void ask(struct client *k, uint64_t now)
{
    k->asked_us = now;
    for (int i = 0; i < k->node_count; i++) {
        struct conn *c = &k->nodes[i].questions;
        struct metadata_request q;

        if (c->state != CONN_UP || !list_empty(&c->sent))
            continue;
        codec_init(&metadata_request_desc, &q);
        CHECK(CODEC_ARRAY(&k->arena, q.topics, 1, metadata_request_metadata_request_topic));
        q.topics.v[0].name = k->topic;
        q.allow_auto_topic_creation = false;
        (void)conn_request(k, c, API_METADATA, METADATA_VERSION, &q, 0);
    }
}

static void on_metadata(struct client *k, const struct metadata_response *m)
{
    for (int32_t i = 0; i < m->brokers.n; i++)
        learn_node(k, m->brokers.v[i].node_id, m->brokers.v[i].host, m->brokers.v[i].port);
    for (int32_t t = 0; t < m->topics.n; t++)
        for (int32_t i = 0; i < m->topics.v[t].partitions.n; i++) {
            const struct metadata_response_metadata_response_partition *p =
                &m->topics.v[t].partitions.v[i];

            learn_leader(k, p->partition_index, p->leader_id, p->leader_epoch);
        }
}

/* ---- producing ---- */

static void make_batch(struct client *k, int32_t index, int32_t count)
{
    struct partition *p = &k->partitions[index];
    struct record_batch_builder b;
    struct timespec t;
    char value[VALUE_BYTES_MAX];

    clock_gettime(CLOCK_REALTIME, &t);
    record_batch_builder_init(&b, 0);
    b.producer_id = k->producer_id;
    b.producer_epoch = k->producer_epoch;
    b.base_sequence = (int32_t)(p->made & INT32_MAX);
    for (int32_t i = 0; i < count; i++) {
        int n = snprintf(value, sizeof value, "%d/%lld/", index, (long long)(p->made + i));

        memset(value + n, 'x', (size_t)(k->value_bytes - n));
        record_batch_builder_add(&b, (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000, BYTES_NULL,
                                 (struct bytes){(const uint8_t *)value, (int32_t)k->value_bytes},
                                 NULL, 0);
    }
    iobuf_unref(p->batch);
    CHECK(record_batch_builder_finish(&b, &p->batch) == ERR_NONE);
    record_batch_builder_deinit(&b);
    p->batch_first = p->made;
    p->batch_count = count;
    p->made += count;
}

/* Records that are due by now, of a partition whose turn is in its slot of the interval. */
static int64_t due(const struct client *k, int32_t index, uint64_t now)
{
    uint64_t phase = k->interval_us * (uint64_t)(index % SLOTS) / SLOTS;

    return now < k->start_us + phase ? 0
                                     : (int64_t)((now - k->start_us - phase) / k->interval_us) + 1;
}

static bool wants_to_go(struct client *k, int32_t index, uint64_t now)
{
    struct partition *p = &k->partitions[index];

    if (p->batch_count == 0 && !k->ending) {
        int64_t count = due(k, index, now) - p->made;
        int64_t most = MIN(BATCH_RECORDS_MAX, BATCH_BYTES_MAX / k->value_bytes);

        if (count > 0)
            make_batch(k, index, (int32_t)MIN(count, most));
    }
    return p->batch_count > 0 && !p->under_way && now >= p->not_before_us;
}

/* All that may go to this node, in one request. */
static void produce(struct client *k, struct node *n, uint64_t now)
{
    int32_t *chosen = xcalloc((size_t)k->partition_count, sizeof *chosen), count = 0;
    struct produce_request q;
    struct sent *s;

    for (int32_t i = 0; i < k->partition_count; i++)
        if (k->partitions[i].leader == n->id && wants_to_go(k, i, now))
            chosen[count++] = i;
    if (count > 0) {
        codec_init(&produce_request_desc, &q);
        q.acks = -1;
        q.timeout_ms = PRODUCE_TIMEOUT_MS;
        CHECK(CODEC_ARRAY(&k->arena, q.topic_data, 1, produce_request_topic_produce_data));
        q.topic_data.v[0].name = k->topic;
        CHECK(CODEC_ARRAY(&k->arena, q.topic_data.v[0].partition_data, count,
                          produce_request_partition_produce_data));
        for (int32_t i = 0; i < count; i++) {
            const struct partition *p = &k->partitions[chosen[i]];

            q.topic_data.v[0].partition_data.v[i].index = chosen[i];
            q.topic_data.v[0].partition_data.v[i].records =
                (struct records){p->batch->ptr, (int32_t)p->batch->len, NULL};
        }
        s = conn_request(k, &n->data, API_PRODUCE, PRODUCE_VERSION, &q, count);
        s->count = count;
        for (int32_t i = 0; i < count; i++) {
            struct partition *p = &k->partitions[chosen[i]];

            p->under_way = true;
            p->sent_us = now;
            s->of[i].partition = chosen[i];
            s->of[i].attempt = ++p->attempt;
        }
    }
    free(chosen);
}

static void acknowledged(struct client *k, int32_t index, int64_t offset)
{
    struct partition *p = &k->partitions[index];

    fprintf(k->notes, "%llu %d %lld %lld %d\n", (unsigned long long)now_us(), index,
            (long long)offset, (long long)p->batch_first, p->batch_count);
    k->acknowledged += p->batch_count;
    p->batch_count = 0;
    if (!p->acknowledged && ++k->ready_count == k->partition_count) {
        puts("ready");
        fflush(stdout);
    }
    p->acknowledged = true;
}

static void refused(struct client *k, int32_t index, enum err e)
{
    struct partition *p = &k->partitions[index];

    switch (e) {
    case ERR_NOT_LEADER_OR_FOLLOWER:
    case ERR_UNKNOWN_TOPIC_OR_PARTITION:
    case ERR_LEADER_NOT_AVAILABLE:
    case ERR_REQUEST_TIMED_OUT:
    case ERR_NOT_ENOUGH_REPLICAS:
    case ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND:
    case ERR_KAFKA_STORAGE_ERROR:
        k->repeated++;
        break;
    default: /* an application would have been told */
        fprintf(k->notes, "error %llu %d %lld %s\n", (unsigned long long)now_us(), index,
                (long long)p->batch_first, err_name(e));
        k->refused++;
    }
    p->not_before_us = now_us() + RETRY_US;
    k->stale = true;
}

static bool was_sent(const struct client *k, const struct sent *s, int32_t index)
{
    for (int32_t i = 0; i < s->count; i++)
        if (s->of[i].partition == index)
            return k->partitions[index].attempt == s->of[i].attempt;
    return false;
}

static void on_produced(struct client *k, const struct sent *s, const struct produce_response *m)
{
    for (int32_t i = 0; i < m->node_endpoints.n; i++)
        learn_node(k, m->node_endpoints.v[i].node_id, m->node_endpoints.v[i].host,
                   m->node_endpoints.v[i].port);
    for (int32_t t = 0; t < m->responses.n; t++)
        for (int32_t i = 0; i < m->responses.v[t].partition_responses.n; i++) {
            const struct produce_response_partition_produce_response *p =
                &m->responses.v[t].partition_responses.v[i];

            if (!was_sent(k, s, p->index))
                continue; /* a newer leader has it meanwhile */
            if (p->error_code == ERR_NONE)
                acknowledged(k, p->index, p->base_offset);
            else
                refused(k, p->index, (enum err)p->error_code);
            learn_leader(k, p->index, p->current_leader.leader_id, p->current_leader.leader_epoch);
        }
}

static void on_producer_id(struct client *k, const struct init_producer_id_response *m)
{
    if (m->error_code != ERR_NONE || k->producer_id >= 0)
        return;
    k->producer_id = m->producer_id;
    k->producer_epoch = m->producer_epoch;
    k->start_us = now_us();
}

static void ask_producer_id(struct client *k)
{
    struct init_producer_id_request q;

    for (int i = 0; i < k->node_count; i++) {
        struct conn *c = &k->nodes[i].data;

        if (c->state != CONN_UP || !list_empty(&c->sent))
            continue;
        codec_init(&init_producer_id_request_desc, &q);
        q.transactional_id = STR_NULL;
        (void)conn_request(k, c, API_INIT_PRODUCER_ID, INIT_VERSION, &q, 0);
        return;
    }
}

/* ---- what comes in ---- */

static void on_answer(struct client *k, struct conn *c, const uint8_t *frame, size_t size)
{
    struct list_node *n = list_pop_front(&c->sent);
    struct sent *s = n != NULL ? list_entry(n, struct sent, node) : NULL;
    const struct api_desc *api = s != NULL ? api_find(s->api_key) : NULL;
    size_t used = 0, body = 0;
    int32_t id = 0;
    void *m;

    if (s == NULL || response_header_read(api, s->version, frame, size, &id, &used) != ERR_NONE ||
        id != s->correlation_id)
        fail("an answer to no request");
    m = arena_alloc(&k->arena, api->response->size);
    CHECK(m != NULL);
    if (codec_decode(api->response, s->version, frame + used, size - used, &k->arena, m, &body) !=
        ERR_NONE)
        fail("an answer that cannot be decoded");
    if (s->api_key == API_PRODUCE)
        on_produced(k, s, m);
    else if (s->api_key == API_METADATA)
        on_metadata(k, m);
    else
        on_producer_id(k, m);
    arena_reset(&k->arena);
    forget(k, s);
}

static void on_readable(struct client *k, struct conn *c)
{
    size_t used = 0;
    ssize_t n;

    if (c->in_capacity - c->in_size < 65536) {
        c->in_capacity = c->in_capacity * 2 + 65536;
        c->in = xrealloc(c->in, c->in_capacity);
    }
    n = recv(c->fd, c->in + c->in_size, c->in_capacity - c->in_size, 0);
    if (n < 0 && errno == EAGAIN)
        return;
    if (n <= 0) {
        conn_lost(k, c);
        return;
    }
    c->in_size += (size_t)n;
    while (c->in_size - used >= FRAME_LENGTH_SIZE) {
        size_t size = load_be32(c->in + used);

        if (c->in_size - used < FRAME_LENGTH_SIZE + size)
            break;
        on_answer(k, c, c->in + used + FRAME_LENGTH_SIZE, size);
        used += FRAME_LENGTH_SIZE + size;
    }
    memmove(c->in, c->in + used, c->in_size - used);
    c->in_size -= used;
}

static void on_event(struct client *k, struct conn *c, int events)
{
    if (c->state == CONN_CONNECTING) {
        int why = 0;
        socklen_t size = sizeof why;

        if (getsockopt(c->fd, SOL_SOCKET, SO_ERROR, &why, &size) != 0 || why != 0) {
            conn_lost(k, c);
            return;
        }
        c->state = CONN_UP;
    }
    if ((events & (POLLIN | POLLHUP | POLLERR)) != 0)
        on_readable(k, c);
}

/* ---- the loop ---- */

/* A partition that cannot go anywhere, or has waited long: somebody may know more. */
static bool looks_for_leaders(struct client *k, uint64_t now)
{
    bool looks = k->stale;

    k->stale = false;
    for (int32_t i = 0; i < k->partition_count && !looks; i++) {
        const struct partition *p = &k->partitions[i];
        const struct node *n = node_by_id(k, p->leader);

        looks = n == NULL || n->data.state != CONN_UP ||
                (p->under_way && now - p->sent_us > SILENCE_US);
    }
    return looks;
}

static void act(struct client *k, uint64_t now)
{
    for (int i = 0; i < k->node_count; i++) {
        struct node *n = &k->nodes[i];

        if (conn_hangs(&n->data, now))
            conn_lost(k, &n->data);
        if (conn_hangs(&n->questions, now))
            conn_lost(k, &n->questions);
        if (n->data.state == CONN_DOWN && now >= n->data.again_us)
            conn_connect(k, n, &n->data);
        if (n->questions.state == CONN_DOWN && now >= n->questions.again_us)
            conn_connect(k, n, &n->questions);
    }
    if (now - k->asked_us >= ASK_US && looks_for_leaders(k, now))
        ask(k, now);
    if (k->producer_id < 0)
        ask_producer_id(k);
    for (int i = 0; i < k->node_count; i++) {
        struct node *n = &k->nodes[i];

        if (k->producer_id >= 0 && n->id >= 0 && n->data.state == CONN_UP)
            produce(k, n, now);
        conn_flush(k, &n->data);
        conn_flush(k, &n->questions);
    }
}

static void watch(struct client *k)
{
    struct pollfd p[2 * NODES_MAX + 1];
    struct conn *of[2 * NODES_MAX + 1];
    nfds_t count = 0;

    for (int i = 0; i < 2 * k->node_count; i++) {
        struct node *n = &k->nodes[i / 2];
        struct conn *c = i % 2 == 0 ? &n->data : &n->questions;

        if (c->state == CONN_DOWN)
            continue;
        of[count] = c;
        p[count++] = (struct pollfd){
            .fd = c->fd,
            .events = c->state == CONN_CONNECTING || c->out.count > 0 ? POLLIN | POLLOUT : POLLIN};
    }
    p[count] = (struct pollfd){.fd = k->ending ? -1 : STDIN_FILENO, .events = POLLIN};
    if (poll(p, count + 1, 1) <= 0)
        return;
    if (p[count].revents != 0)
        k->ending = true;
    for (nfds_t i = 0; i < count; i++)
        if (p[i].revents != 0 && of[i]->state != CONN_DOWN)
            on_event(k, of[i], p[i].revents);
}

static bool all_answered(const struct client *k)
{
    for (int32_t i = 0; i < k->partition_count; i++)
        if (k->partitions[i].batch_count > 0)
            return false;
    return true;
}

static void take_bootstrap(struct client *k, char *list)
{
    for (char *rest = NULL, *s = strtok_r(list, ",", &rest); s != NULL;
         s = strtok_r(NULL, ",", &rest)) {
        char *colon = strrchr(s, ':');

        if (colon == NULL)
            fail("BOOTSTRAP is HOST:PORT,...");
        *colon = '\0';
        learn_node(k, -1, str_from(s), atoi(colon + 1));
    }
}

int main(int argc, char **argv)
{
    struct client k = {.producer_id = -1, .stale = true, .value_bytes = VALUE_BYTES_MIN};
    uint64_t ended_us = 0;

    if (argc != 6 && (argc != 7 || sscanf(argv[6], "value.bytes=%d", &k.value_bytes) != 1))
        fail("usage: raw_producer BOOTSTRAP TOPIC PARTITIONS INTERVAL_US NOTES [value.bytes=N]");
    if (k.value_bytes < VALUE_BYTES_MIN || k.value_bytes > VALUE_BYTES_MAX)
        fail("value.bytes is from 100 to 100000");
    /* Otherwise each large batch gets new pages, whose faults delay the next request. */
    (void)mallopt(M_MMAP_THRESHOLD, 16 * BATCH_BYTES_MAX);
    (void)mallopt(M_TRIM_THRESHOLD, 64 * BATCH_BYTES_MAX);
    take_bootstrap(&k, argv[1]);
    k.topic = str_from(argv[2]);
    k.partition_count = atoi(argv[3]);
    k.interval_us = (uint64_t)atoi(argv[4]);
    k.notes = fopen(argv[5], "w");
    if (k.partition_count < 1 || k.interval_us < 1 || k.notes == NULL)
        fail("bad arguments");
    k.partitions = xcalloc((size_t)k.partition_count, sizeof *k.partitions);
    for (int32_t i = 0; i < k.partition_count; i++) {
        k.partitions[i].leader = k.partitions[i].leader_epoch = -1;
        k.partitions[i].batch = iobuf_new(1);
    }
    arena_init(&k.arena, ARENA_MAX);
    while (!k.ending || !all_answered(&k)) {
        uint64_t now = now_us();

        if (k.ending && ended_us == 0)
            ended_us = now;
        if (k.ending && now - ended_us > DRAIN_US)
            fail("some records were never answered");
        act(&k, now);
        watch(&k);
    }
    printf("%ld acknowledged, %ld times repeated after an error, %ld errors for the application\n",
           k.acknowledged, k.repeated, k.refused);
    return fclose(k.notes) == 0 ? 0 : 1;
}
