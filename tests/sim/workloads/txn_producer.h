/* tests/sim/workloads/txn_producer.h -- the requests of a transactional producer, with the retries
 * that real clients make. workload_txn.c decides what the producer does.
 *
 * A producer on a bad network sometimes gives a connection up. Either the request has left and its
 * response is lost, or the request is *delayed*: it arrives on the old connection at some later
 * step of the producer, or of its successor (KAFKA-17754).
 */
#ifndef FLUXMQ_TESTS_SIM_TXN_PRODUCER_H
#define FLUXMQ_TESTS_SIM_TXN_PRODUCER_H

#include "tests/sim/checkers/oracle_txn.h"
#include "tests/sim/workloads/member.h"

#define TXN_LANES_MAX   24
#define TXN_DELAYED_MAX 4

enum txn_style {
    TXN_JAVA,       /* uses the newer protocol if the cluster has it */
    TXN_LIBRDKAFKA, /* always uses the older protocol */
    TXN_SIMPLE,     /* the same, and keeps its epoch after it has given a batch up */
};

/* How a step ended, in the terms of the Java client. */
enum txn_result {
    TXN_DONE,
    TXN_ABORTABLE, /* the transaction must be aborted */
    TXN_FATAL,     /* the instance must be closed */
};

/* A partition that the producer has used in its present epoch. */
struct txn_lane {
    int topic;
    int32_t partition, sequence_next;
    int cuts_at_first;
    bool is_enrolled; /* in the present transaction */
    bool has_gap;     /* a batch was given up, so the next sequence may be refused */
};

struct txn_delayed {
    struct net_socket *socket;
    int node;
    int16_t api_key;
    uint8_t *bytes; /* NULL: they have been sent */
    size_t size;
};

struct txn_producer {
    struct client *c;
    struct txn_identity who;
    char name[16]; /* the transactional id */
    enum txn_style style;
    bool v2;
    double flakiness; /* the share of requests whose connection is given up */
    int coordinator;  /* 0: to be found */
    int txn;
    bool has_started; /* the coordinator must be told how the transaction ends */
    bool has_group;   /* AddOffsetsToTxn has succeeded in this transaction */
    bool needs_bump;  /* KIP-360 */
    struct txn_lane lanes[TXN_LANES_MAX];
    int lane_count;
    struct txn_delayed delayed[TXN_DELAYED_MAX];
    int delayed_count;
};

/* ---- txn_calls.c ---- */

/* Chooses the request versions of a protocol. */
void txn_choose_versions(struct txn_producer *p, bool v2);
/* Whether a node shows transaction.version 2 as finalized. */
bool txn_cluster_has_v2(struct txn_producer *p);
/* client_call() on a network that may be bad. False: there was no response. */
bool txn_call(struct txn_producer *p, int16_t api_key, const void *request, uint64_t wait_ns,
              void **response);
/* Lets each delayed request arrive with this probability. */
void txn_deliver_delayed(struct txn_producer *p, double chance);

/* InitProducerId, with the present producer id and epoch if there are any (KIP-360). */
enum txn_result txn_init(struct txn_producer *p);
enum txn_result txn_add_partition(struct txn_producer *p, struct txn_lane *l);
/* AddOffsetsToTxn if the protocol needs it, and TxnOffsetCommit. */
enum txn_result txn_send_offset(struct txn_producer *p, struct member *m,
                                const struct member_commit *commit);
enum txn_result txn_end(struct txn_producer *p, bool commit);
/* Whether the error says that the transaction is over. If so, the oracle judges that. */
bool txn_is_fenced(struct txn_producer *p, int16_t api_key, int16_t code);

/* ---- txn_produce.c ---- */

/* Sends a few batches to the partition, and waits until they are acknowledged or given up. */
enum txn_result txn_produce(struct txn_producer *p, struct txn_lane *l);

#endif
