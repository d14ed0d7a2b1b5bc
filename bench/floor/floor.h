/* bench/floor/floor.h -- the state of one node of the floor, which all of its files share. */
#ifndef FLUXMQ_BENCH_FLOOR_H
#define FLUXMQ_BENCH_FLOOR_H

#include "bench/floor/floor_codecs.h"
#include "bench/floor/floor_log.h"
#include "bench/floor/floor_stream.h"
#include "protocol/base/arena.h"
#include "protocol/base/list.h"

#define FLOOR_NODES_MAX      3
#define FLOOR_READERS_MAX    16 /* Reader N is node N + 1, and the consumers come after these. */
#define FLOOR_TOPICS_MAX     16
#define FLOOR_PARTITIONS_MAX 512
#define FLOOR_HOST           "127.0.0.1"

/* One reader's position in one partition. */
struct floor_cursor {
    struct floor_entry at;
    struct floor_entry sent; /* where the last response ended, and so the next Fetch will begin */
    uint64_t session;        /* The reader wants this partition if this is its session. */
    int32_t bytes_max;
    bool is_listed;
};

/* Every node has a replica. The leader never changes. */
struct floor_partition {
    const struct floor_topic *topic;
    int32_t index, leader;
    struct floor_entry high_watermark; /* Only the leader keeps it. */
    struct floor_log log;
    struct floor_cursor cursors[FLOOR_READERS_MAX];
};

struct floor_topic {
    char text[250];
    struct str name; /* empty: this slot is free */
    int32_t partition_count;
    struct floor_partition *partitions;
};

/* The fetch session of one connection, and its Fetch that waits. */
struct floor_reader {
    struct floor_connection *connection; /* NULL: this slot is free */
    uint64_t session;                    /* A follower's is 0, so it wants every partition. */
    bool has_session_id, is_full, is_waiting, is_due;
    int16_t version;
    int32_t correlation_id, bytes_max;
    uint64_t deadline_us;
    int32_t listed_count; /* the partitions that may be in the next response */
    struct floor_partition *listed[FLOOR_TOPICS_MAX * FLOOR_PARTITIONS_MAX];
};

/* The output from `position` on is held until the high watermark has reached `offset`. */
struct floor_hold {
    const struct floor_partition *partition;
    int64_t offset;
    uint64_t position;
};

struct floor_connection {
    struct floor *floor;
    struct floor_stream stream;
    struct list_node in_touched, in_holding;
    bool is_to_leader, is_blocked, has_ended;
    struct floor_reader *reader; /* NULL until its first Fetch */
    struct floor_hold *holds;
    size_t hold_count, hold_capacity;
};

/* The file `counters` in the node's directory. bench/runner/counts.py reads it. */
struct floor_counters {
    uint64_t requests, produced_bytes;
};

struct floor {
    int32_t id, node_count; /* The ids are 1, 2 and so on. */
    int ports[FLOOR_NODES_MAX];
    const char *directory;
    struct floor_counters *counters;
    struct list touched; /* connections that may have something to send, or have ended */
    struct list holding; /* connections with holds */
    bool needs_sync;
    int reader_end;       /* No reader from this one on has been used. */
    uint64_t last_id;     /* of sessions and producers */
    uint64_t deadline_us; /* No waiting Fetch ends before it. */
    struct arena arena;
    struct floor_topic topics[FLOOR_TOPICS_MAX];
    struct floor_reader readers[FLOOR_READERS_MAX];
    struct floor_codecs codecs;
};

static inline void floor_touch(struct floor_connection *c)
{
    if (!list_linked(&c->in_touched))
        list_push_back(&c->floor->touched, &c->in_touched);
}

/* The empty name finds a free slot. */
static inline struct floor_topic *floor_find_topic(struct floor *f, struct str name)
{
    for (struct floor_topic *t = f->topics; t < f->topics + FLOOR_TOPICS_MAX; t++)
        if (str_eq(t->name, name))
            return t;
    return NULL;
}

static inline struct floor_partition *floor_find_partition(const struct floor_topic *t,
                                                           int32_t index)
{
    return t != NULL && index >= 0 && index < t->partition_count ? &t->partitions[index] : NULL;
}

#endif
