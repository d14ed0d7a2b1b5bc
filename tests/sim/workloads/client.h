/* tests/sim/workloads/client.h -- a Kafka client on a fiber: raw, blocking, as old or new as the
 * seed says.
 *
 * A link for each node, and one to whichever node is there, for what all of them answer. On a link
 * requests leave in order and answers must come back in the same order with their correlation ids
 * (P9); an answer that takes longer than the request itself may take, or never comes, while nothing
 * disturbs the cluster, is a finding (H48 e). Retries are the workloads' own business.
 *
 * Who leads a partition a client learns as real ones do (route.c): from Metadata, and from what an
 * answer hints (KIP-951), as long as it is of no older epoch.
 *
 * Records say themselves what they are: the value holds the record's number, topic, partition and
 * timestamp, and the rest of it, key and headers follow from the number. So a reader knows each
 * byte that it must find.
 */
#ifndef FLUXMQ_TESTS_SIM_CLIENT_H
#define FLUXMQ_TESTS_SIM_CLIENT_H

#include "protocol/wire/api.h"
#include "protocol/base/arena.h"
#include "tests/sim/world/net.h"
#include "tests/sim/run.h"

#define CLIENT_API_KEYS      128
#define CLIENT_IN_FLIGHT_MAX 16
/* Beyond what a request may take of itself; then the client gives the connection up. */
#define CLIENT_PATIENCE_NS SIM_S(8)

enum client_age { CLIENT_NEWEST, CLIENT_OLDEST, CLIENT_MIXED };

struct client_request {
    int16_t api_key, version;
    int32_t correlation_id;
    uint64_t sent_ns, wait_ns;
    bool unbounded; /* its answer waits for a disk or the quorum: no bound is promised */
};

struct link {
    struct net_socket *socket; /* NULL: not connected */
    int node;                  /* at the other end, now or when there was one last */
    struct client_request in_flight[CLIENT_IN_FLIGHT_MAX];
    int in_flight_count;
};

/* Who leads a partition, as far as the client has heard. */
struct place {
    int topic;
    int32_t partition;
    int leader;    /* 0: to be asked for */
    int32_t epoch; /* what is older is not believed; -1: none was told */
};

/* A setting that was asked for without an answer: the quorum may carry it out long after. */
struct unheard {
    int topic;
    const char *key, *value;
};

#define UNHEARD_MAX 32

struct client {
    struct run *run;
    struct process *process;
    int number;
    enum client_age age;
    struct link links[NODES_MAX + 1]; /* [i]: to node i; [0]: to any */
    struct link *link;                /* the one that requests and answers go over */
    int64_t backfill_ms;              /* its records' timestamps are older by this much */
    int shunned;                      /* a node that is known to be down; 0: none */
    struct place *places;
    int place_count;
    bool unanswered; /* a change of a topic had no answer: the quorum may still carry it out */
    struct unheard unheard[UNHEARD_MAX];
    int unheard_count;
    int16_t versions[CLIENT_API_KEYS];          /* -1: not offered */
    int16_t version_bounds[CLIENT_API_KEYS][2]; /* as first seen: they never change */
    bool versions_known;
    int32_t correlation_next;
    uint64_t answered_ns; /* when the last answer began to come */
    struct arena arena;   /* of the operation at hand; the workload resets it */
};

/* A client on a machine of its own. `age` as drawn, or newest for the driver. */
void client_init(struct client *c, struct run *r, struct process *p, enum client_age age);
void client_deinit(struct client *c);

/* Turns to any node, connects if it is not, tries for `patience`; false: could not. */
bool client_connect(struct client *c, uint64_t patience_ns);
/* The same with the node that leads the partition; finds it first. */
bool client_connect_leader(struct client *c, int topic, int32_t partition, uint64_t patience_ns);
/* The same with a node: once. */
bool client_connect_node(struct client *c, int node);
/* Turns to the link that a node's answers come by. */
void client_turn_to(struct client *c, int node);
void client_close(struct client *c); /* the link that it has turned to */
int16_t client_version(const struct client *c, int16_t api_key);

/* `wait_ns`: how long the request itself asks to wait (max.wait, timeout). After an error the
 * connection is closed and what was in flight has no answer. */
MUST_USE enum err client_send(struct client *c, int16_t api_key, const void *request,
                              uint64_t wait_ns);
/* The last request sent gets no answer (Produce with acks=0). */
void client_forget(struct client *c);
/* The answer to the oldest request in flight on the link; it lives in the arena. */
MUST_USE enum err client_receive(struct client *c, void **response);
/* Turns to a link by which an answer comes, or whose time is over; something must be in flight. */
void client_await(struct client *c);
/* Both; nothing may be in flight. Connects first. */
MUST_USE enum err client_call(struct client *c, int16_t api_key, const void *request,
                              uint64_t wait_ns, void **response);
/* The same, and nothing is read for `unread_ns`. */
MUST_USE enum err client_call_slowly(struct client *c, int16_t api_key, const void *request,
                                     uint64_t wait_ns, uint64_t unread_ns, void **response);
/* Raw bytes, for the hostile. */
MUST_USE enum err client_write(struct client *c, const void *p, size_t size);

/* About so long, but not beyond the end of the clients' time. */
void client_pause(struct client *c, uint64_t typical_ns);
/* Between two operations; counts one. */
void client_think(struct client *c);
bool client_chance(struct client *c, double p);
uint64_t client_below(struct client *c, uint64_t n);

/* A topic that exists as far as is known, or -1. */
int client_pick_topic(struct client *c);
/* One that nobody deletes: for requests by name whose effect must not meet its successor. */
int client_pick_lasting(struct client *c);
int32_t client_pick_partition(struct client *c, int topic);
struct str client_topic_name(struct client *c, int topic);
int64_t client_unix_ms(struct client *c);

/* ---- who leads (route.c) ---- */

/* NULL: all topics. What it says is checked, and remembered. */
bool client_ask_metadata(struct client *c, const char *name, void **answer);
/* The leader, as far as is known; 0: to be asked for. `epoch` may be NULL. */
int client_leader(const struct client *c, int topic, int32_t partition, int32_t *epoch);
/* Asks for it; over the link to any node. */
bool client_find_leader(struct client *c, int topic, int32_t partition);
/* Asks any node for the coordinator of the group. Returns 0 if that fails. */
int client_find_coordinator(struct client *c, const char *group);
/* Whoever was asked does not lead; who does, if that was told (leader -1: not). */
void client_leader_moved(struct client *c, int topic, int32_t partition, int32_t leader,
                         int32_t epoch);

/* A batch of `b->count` records; the codec that a producer of this version may use. */
struct iobuf *client_make_batch(struct client *c, const struct oracle_batch *b,
                                int16_t produce_version);

/* Checks the records of a fetched partition, byte by byte, and tells the oracle. Returns the offset
 * behind the last one, or f->fetch_offset. */
int64_t client_check_records(struct client *c, const struct oracle_mark *m, struct oracle_fetch *f,
                             const struct records *records);

/* P9: is it an error that this API may answer? Else a violation. */
void client_check_error(struct client *c, int16_t api_key, int16_t code);

enum { TIMESTAMP_LATEST = -1, TIMESTAMP_EARLIEST = -2 };

struct client_offset {
    int16_t error_code;
    int64_t offset, timestamp;
};
/* ListOffsets of the node that was turned to; replica -2: it need not lead. */
bool client_ask_offset(struct client *c, int topic, int32_t partition, int32_t replica_id,
                       int64_t timestamp, struct client_offset *out);

/* Has one batch acknowledged with acks=all, with retries until the deadline. The last error;
 * ERR_REQUEST_TIMED_OUT too when there was no answer. */
int client_write_one(struct client *c, int topic, int32_t partition, uint64_t deadline);
/* Reads all of a partition, from log start to high watermark, with retries until the deadline;
 * then tells the oracle. False: it could not. */
bool client_read_whole(struct client *c, int topic, int32_t partition, uint64_t deadline);
/* P4: all of its replicas are equal (compare.c). */
void client_compare_replicas(struct client *c, int topic, int32_t partition, uint64_t deadline);

/* ---- workloads: the fiber of a client, until run->stopping ---- */

void workload_idempotent(struct client *c);
void workload_plain(struct client *c);
void workload_consumer(struct client *c);
void workload_lookup(struct client *c);
void workload_deleter(struct client *c);
void workload_topics(struct client *c);
void workload_partitions(struct client *c);
void workload_configs(struct client *c);
void workload_poller(struct client *c);
void workload_hostile(struct client *c);
void workload_reassignments(struct client *c);
void workload_voters(struct client *c);
void workload_upgrade(struct client *c);
void workload_group(struct client *c);
void workload_elections(struct client *c);
void workload_group_admin(struct client *c);
void workload_static(struct client *c);

/* The topics of the start. */
bool workload_create_topic(struct client *c, const char *name, int partitions);

struct topic_setting {
    const char *key, *value; /* a NULL value deletes the setting */
};
/* Creates a topic of the start that other workloads leave alone (oracle_set_apart()), and returns
 * it. The settings replace those that are drawn. */
int workload_create_apart(struct client *c, const char *name, int partitions,
                          const struct topic_setting *settings, int count);
/* Creates such a topic with one partition, two replicas and a min ISR of 1. */
int workload_create_pair(struct client *c, const char *name);
/* The same as workload_create_topic(), but the topic is tiered, and has these settings too. */
bool workload_create_tiered(struct client *c, const char *name, int partitions,
                            const struct topic_setting *settings, int count);
/* It returns false if the clients finish first. */
bool workload_delete_topic(struct client *c, int topic);
/* Gives one of the first topics a short retention for a while. */
void workload_apply_retention(struct client *c);
/* These ask once, and return whether the change was acknowledged. */
bool client_set_config(struct client *c, int topic, const struct topic_setting *s);
bool client_set_cluster_config(struct client *c, const struct topic_setting *s);
bool client_set_group_config(struct client *c, const char *group, const struct topic_setting *s);
/* It also returns true if the topic has so many partitions already. */
bool client_add_partitions(struct client *c, int topic, int count);
bool client_reassign(struct client *c, int topic, int32_t partition, uint32_t nodes);

#endif
