/* tests/sim/checkers/compare.c -- P4: the logs of all replicas are equal to the byte, from the
 * latest start up to the lowest high watermark. Each replica is read as a debugging consumer reads
 * it (replica id -2), batch by batch as it is stored, its leader epoch included.
 */
#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "tests/sim/workloads/client.h"

struct batch_mark {
    int64_t base_offset, last_offset;
    uint64_t hash;
};

struct copy {
    int node;
    int64_t start, high_watermark;
    int16_t error_code; /* of the last answer */
    struct batch_mark *v;
    size_t count, capacity;
};

static struct oracle *oracle_of(const struct client *c)
{
    return c->run->oracle;
}

static void take_batches(struct copy *copy, const struct records *records, int64_t *next)
{
    struct record_batch_iterator it = {records->ptr, (size_t)MAX(records->len, 0)};
    struct record_batch b;

    while (record_batch_next(&it, &b) == ERR_NONE) {
        if (copy->count == copy->capacity) {
            copy->capacity = MAX(copy->capacity * 2, (size_t)256);
            copy->v = xrealloc(copy->v, copy->capacity * sizeof *copy->v);
        }
        copy->v[copy->count++] = (struct batch_mark){
            .base_offset = b.base_offset,
            .last_offset = record_batch_last_offset(&b),
            .hash = hash_bytes(0, b.ptr, (size_t)b.size_bytes),
        };
        *next = record_batch_last_offset(&b) + 1;
    }
}

/* One fetch; false: it failed. */
static bool read_some(struct client *c, struct copy *copy, int topic, int32_t partition,
                      int64_t *next)
{
    struct fetch_request q;
    struct fetch_request_fetch_topic t;
    struct fetch_request_fetch_partition p;
    const struct fetch_response_partition_data *d;
    const struct fetch_response *a;
    void *answer = NULL;

    codec_init(&fetch_request_desc, &q);
    codec_init(&fetch_request_fetch_topic_desc, &t);
    codec_init(&fetch_request_fetch_partition_desc, &p);
    p.partition = partition;
    p.fetch_offset = *next;
    p.partition_max_bytes = 4 << 20;
    t.topic_id = *oracle_topic_id(oracle_of(c), topic);
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.replica_state.replica_id = -2;
    q.max_bytes = 4 << 20;
    q.session_epoch = -1;
    q.topics.v = &t;
    q.topics.n = 1;
    if (client_call(c, API_FETCH, &q, 0, &answer) != ERR_NONE)
        return false;
    a = answer;
    if (a->responses.n != 1 || a->responses.v[0].partitions.n != 1)
        return false;
    d = &a->responses.v[0].partitions.v[0];
    copy->error_code = d->error_code;
    if (d->error_code != ERR_NONE)
        return false;
    copy->start = d->log_start_offset;
    copy->high_watermark = d->high_watermark;
    take_batches(copy, &d->records, next);
    return true;
}

static bool read_copy(struct client *c, struct copy *copy, int topic, int32_t partition,
                      uint64_t deadline)
{
    struct client_offset found = {.error_code = -1};
    int64_t next = -1;

    copy->high_watermark = INT64_MAX;
    while (next < copy->high_watermark) {
        bool connected = client_connect_node(c, copy->node);

        arena_reset(&c->arena);
        if (connected && next < 0 &&
            client_ask_offset(c, topic, partition, -2, TIMESTAMP_EARLIEST, &found))
            next = found.error_code == ERR_NONE ? found.offset : -1;
        if (next < 0)
            copy->error_code = found.error_code;
        if (connected && next >= 0 && read_some(c, copy, topic, partition, &next))
            continue;
        if (copy->error_code == ERR_OFFSET_OUT_OF_RANGE)
            next = -1; /* retention has been there */
        if (sim_now(c->run->sim) >= deadline)
            return false;
        fiber_sleep(c->run->sim, SIM_MS(50));
    }
    return true;
}

/* The first batch that lies whole behind `start`. */
static size_t first_within(const struct copy *copy, int64_t start)
{
    size_t i = 0;

    while (i < copy->count && copy->v[i].base_offset < start)
        i++;
    return i;
}

static void compare(struct client *c, int topic, int32_t partition, const struct copy *a,
                    const struct copy *b)
{
    int64_t start = MAX(a->start, b->start), end = MIN(a->high_watermark, b->high_watermark);
    size_t i = first_within(a, start), k = first_within(b, start);

    for (; i < a->count && k < b->count && a->v[i].last_offset < end; i++, k++) {
        sim_checked(c->run->sim, "P4");
        if (a->v[i].base_offset != b->v[k].base_offset || a->v[i].hash != b->v[k].hash)
            sim_violation(c->run->sim, "P4",
                          "%s-%d: nodes %d and %d have different bytes at offset %lld (%lld); "
                          "committed is [%lld, %lld)",
                          oracle_topic_name(oracle_of(c), topic), partition, a->node, b->node,
                          (long long)a->v[i].base_offset, (long long)b->v[k].base_offset,
                          (long long)start, (long long)end);
    }
}

void client_compare_replicas(struct client *c, int topic, int32_t partition, uint64_t deadline)
{
    uint32_t nodes = oracle_replica_nodes(oracle_of(c), topic, partition);
    struct copy first = {.node = 0};

    for (int node = 1; node <= c->run->node_count; node++) {
        struct copy copy = {.node = node};

        if ((nodes & (1u << node)) == 0)
            continue;
        if (!read_copy(c, &copy, topic, partition, deadline))
            sim_violation(c->run->sim, "P4", "%s-%d: the replica of node %d cannot be read: %s",
                          oracle_topic_name(oracle_of(c), topic), partition, node,
                          err_name((enum err)copy.error_code));
        if (first.node != 0)
            compare(c, topic, partition, &first, &copy);
        if (first.node == 0)
            first = copy;
        else
            free(copy.v);
    }
    free(first.v);
    arena_reset(&c->arena);
}
