#include "bench/load/committer.h"

#include <stdlib.h>
#include <unistd.h>

#include "bench/load/measure.h"
#include "bench/load/raw_client.h"
#include "bench/load/transport.h"

#define FIND_VERSION   3
#define COMMIT_VERSION 8
#define PATIENCE_US    60000000u

static int16_t connect_to_coordinator(struct committer *c, struct arena *arena)
{
    struct find_coordinator_request request = {.key = c->topic};
    int fd = dial_loopback(c->port);
    const struct find_coordinator_response *found =
        ask(arena, fd, API_FIND_COORDINATOR, FIND_VERSION, &request);

    transport_close(fd);
    if (found->error_code == 0)
        c->fd = dial("127.0.0.1", found->port);
    return found->error_code;
}

static int16_t try_commit(struct committer *c, struct arena *arena, const int64_t *offsets,
                          int32_t count)
{
    struct offset_commit_request_offset_commit_request_topic topic = {
        .name = c->topic,
        .partitions = {arena_array(arena, (size_t)count, sizeof *topic.partitions.v), count}};
    struct offset_commit_request request;
    const struct offset_commit_response *response;

    for (int32_t p = 0; p < count; p++) {
        codec_init(&offset_commit_request_offset_commit_request_partition_desc,
                   &topic.partitions.v[p]);
        topic.partitions.v[p].partition_index = p;
        topic.partitions.v[p].committed_offset = offsets[p];
    }
    codec_init(&offset_commit_request_desc, &request);
    request.group_id = c->topic;
    request.topics.v = &topic;
    request.topics.n = 1;
    response = ask(arena, c->fd, API_OFFSET_COMMIT, COMMIT_VERSION, &request);
    if (response->topics.n != 1 || response->topics.v[0].partitions.n != count)
        fail("the response to a commit names other partitions");
    for (int32_t p = 0; p < count; p++)
        if (response->topics.v[0].partitions.v[p].error_code != 0)
            return response->topics.v[0].partitions.v[p].error_code;
    return 0;
}

void committer_commit(struct committer *c, const int64_t *offsets, int32_t count)
{
    uint64_t deadline_us = now_us() + PATIENCE_US;
    struct arena arena;

    arena_init(&arena, (size_t)64 << 20);
    for (;; usleep(50000)) {
        int error = c->fd < 0 ? connect_to_coordinator(c, &arena) : 0;

        if (error == 0) {
            error = try_commit(c, &arena, offsets, count);
            if (error == 0)
                break;
            transport_close(c->fd);
            c->fd = -1;
        }
        if (now_us() > deadline_us)
            fail("a commit failed with error %d", error);
    }
    arena_deinit(&arena);
}
