/* bench/floor/floor_requests.h -- the few Kafka requests that the floor answers.
 *
 * Produce checks the CRC, decompresses and appends. Fetch never waits and has no sessions.
 * ApiVersions, Metadata, CreateTopics and DeleteTopics do just enough for a client to get that far.
 */
#ifndef FLUXMQ_BENCH_FLOOR_REQUESTS_H
#define FLUXMQ_BENCH_FLOOR_REQUESTS_H

#include "bench/floor/floor_codecs.h"
#include "bench/floor/floor_log.h"
#include "protocol/base/arena.h"

#define FLOOR_TOPICS_MAX     16
#define FLOOR_PARTITIONS_MAX 512

struct floor_topic {
    char name[250]; /* empty: this slot is free */
    int32_t partition_count;
    struct floor_log logs[FLOOR_PARTITIONS_MAX];
};

struct floor {
    int port;
    const char *directory;
    struct floor_topic topics[FLOOR_TOPICS_MAX];
    bool needs_sync;
    struct arena arena;
    struct floor_codecs codecs;
};

/* A part of a log in a response. Its iobuf has no pointer, and `file_offset` is its position. */
struct floor_range {
    struct iobuf buf;
    int fd;
};

/* Appends the response to `out`. Returns false if the request is not one that the floor knows. */
bool floor_answer(struct floor *f, const uint8_t *frame, size_t size, struct ioqueue *out);
/* Syncs the topics with flush.messages. Call it before the responses are sent. */
void floor_sync(struct floor *f);

#endif
