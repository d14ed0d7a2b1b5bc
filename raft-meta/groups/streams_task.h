/* raft-meta/groups/streams_task.h -- a task of Kafka Streams in the form of a partition.
 *
 * A streams group reconciles tasks with the code that a consumer group has for partitions. So a
 * task is a struct topic_partition, and its topic id says what the task is:
 *
 *     byte 0       the role
 *     bytes 4-7    the index of the subtopology, big-endian
 *     bytes 8-15   for a standby task, the hash of the process id, big-endian
 *
 * A partition has at most one holder (GR1). So an active task has one holder in the group (ST1),
 * and a standby task has one holder in each process. This form is stored, so it must not change.
 */
#ifndef FLUXMQ_RAFT_META_STREAMS_TASK_H
#define FLUXMQ_RAFT_META_STREAMS_TASK_H

#include "raft-meta/image/partition_set.h"

enum task_role { TASK_ACTIVE = 1, TASK_STANDBY = 2 };

struct task {
    int32_t subtopology; /* an index in the topology */
    int32_t partition;
};

/* The sum of the offsets of a task's changelogs, as a member reports it. */
struct task_offset {
    struct task task;
    int64_t offset;
};

struct task_offsets {
    struct task_offset *v;
    int32_t n;
};

/* `process` counts only for a standby task. */
static inline struct topic_partition task_key(struct task t, enum task_role role, uint64_t process)
{
    struct topic_partition key = {.topic = {{(uint8_t)role}}, .partition = t.partition};

    store_be32(key.topic.b + 4, (uint32_t)t.subtopology);
    store_be64(key.topic.b + 8, role == TASK_STANDBY ? process : 0);
    return key;
}

static inline enum task_role task_role_of(const struct topic_partition *key)
{
    return key->topic.b[0] == TASK_ACTIVE ? TASK_ACTIVE : TASK_STANDBY;
}

static inline struct task task_of(const struct topic_partition *key)
{
    return (struct task){(int32_t)load_be32(key->topic.b + 4), key->partition};
}

/* The tasks of `s` that have the role. The result borrows from `s`, and must not be changed. */
static inline struct partition_set tasks_in_role(const struct partition_set *s, enum task_role role)
{
    int32_t active = 0;

    while (active < s->n && task_role_of(&s->v[active]) == TASK_ACTIVE)
        active++;
    if (role == TASK_ACTIVE)
        return (struct partition_set){.v = s->v, .n = active};
    return (struct partition_set){.v = active < s->n ? s->v + active : NULL, .n = s->n - active};
}

#endif
