/* raft-meta/groups/streams_topology.h -- the topology of a streams group, checked and indexed.
 *
 * A topology names the topics that each subtopology reads and writes. Subtopologies are sorted by
 * id and topics by name, and both are referred to by their indexes.
 *
 * Thread: any, because it does not change. Ownership: it copies what it is made from.
 */
#ifndef FLUXMQ_RAFT_META_STREAMS_TOPOLOGY_H
#define FLUXMQ_RAFT_META_STREAMS_TOPOLOGY_H

#include "protocol/wire/api.h"

/* The limits of docs/reference/limits.md. */
#define STREAMS_TOPOLOGY_BYTES_MAX (1 << 20)
#define STREAMS_SUBTOPOLOGIES_MAX  1000
#define STREAMS_TOPIC_ENTRIES_MAX  10000 /* a topic counts each time that it is named */

enum streams_topic_kind {
    STREAMS_TOPIC_SINK, /* a repartition topic that no subtopology reads */
    STREAMS_TOPIC_CHANGELOG,
    STREAMS_TOPIC_REPARTITION,
    STREAMS_TOPIC_SOURCE, /* the user's own topic, even if it also serves as a changelog */
};

struct streams_topic {
    struct str name;
    enum streams_topic_kind kind;
    int32_t reader; /* the subtopology that reads it; -1: none */
    /* How to create it. Only changelogs and repartition topics have this. */
    const struct streams_group_heartbeat_request_topic_info *info;
};

struct streams_subtopology {
    const struct streams_group_heartbeat_request_subtopology *sent;
    struct int32_array inputs; /* its source topics and then its repartition topics, as sent */
    struct int32_array sinks, changelogs;
};

struct streams_topology {
    int32_t epoch;
    struct streams_subtopology *subtopologies;
    int32_t subtopology_count;
    struct streams_topic *topics;
    int32_t topic_count;
    struct bytes encoded; /* for streams_topology_decode() */
    struct arena arena;   /* holds all of the above */
};

/* Both return ERR_STREAMS_INVALID_TOPOLOGY with `why`. They do not check the names of topics. */
MUST_USE enum err streams_topology_new(const struct streams_group_heartbeat_request_topology *sent,
                                       struct streams_topology **out, struct errmsg *why);
MUST_USE enum err streams_topology_decode(struct bytes encoded, struct streams_topology **out,
                                          struct errmsg *why);
void streams_topology_free(struct streams_topology *t); /* NULL: nothing happens */

/* Both return an index, or -1. */
int32_t streams_topology_find_subtopology(const struct streams_topology *t, struct str id);
int32_t streams_topology_find_topic(const struct streams_topology *t, struct str name);

/* If the two differ, `how` says what is different in `other`, without naming a topic. */
bool streams_topology_differs(const struct streams_topology *t,
                              const struct streams_topology *other, struct errmsg *how);

#endif
