/* tests/sim/links/site_client.h -- a Kafka client that can turn to either of two sites.
 *
 * It finds leaders and coordinators in the site's newest image, and so needs no Metadata. Each call
 * makes one attempt unless its comment says otherwise, and returns an error code or NO_RESPONSE.
 */
#ifndef FLUXMQ_TESTS_SIM_SITE_CLIENT_H
#define FLUXMQ_TESTS_SIM_SITE_CLIENT_H

#include "tests/sim/links/sites.h"
#include "tests/sim/workloads/client.h"

#define NO_RESPONSE    (-1000)
#define SITE_BATCH_MAX 8

struct site_producer {
    int64_t id; /* -1: none */
    int16_t epoch;
    bool needs_bump; /* a step has failed, so its sequence numbers are uncertain */
    int32_t sequences[SITE_TOPICS][SITE_PARTITIONS_MAX];
};

struct site_client {
    struct sites *w;
    int site; /* the calls go to this one */
    struct client clients[2];
    struct site_producer producers[2];
    const char *transactional_id; /* NULL: it has none */
    bool is_v2;                   /* it uses the newer protocol of transactions */
    uint32_t transaction;         /* the open one; 0: none */
    int writer;                   /* its index in `steps_ns` */
};

struct site_batch {
    struct site_topic *topic;
    int32_t partition, count;
    uint32_t inputs[SITE_BATCH_MAX]; /* of the application's output */
    bool is_foreign; /* for a recreated topic: the records must never reach a mirror */
    int64_t offset;  /* the result */
};

struct site_client *site_client_new(struct sites *w);
bool site_client_chance(struct site_client *a, double p);
int32_t site_client_below(struct site_client *a, int64_t n);

/* The response lives until the client's next call. Node 0 is any node. NULL: there is none. */
void *site_call(struct site_client *a, int node, int16_t api_key, const void *request);
/* 0: the partition has no leader. */
int site_leader(const struct site_client *a, const struct site_topic *t, int32_t partition);
int site_coordinator(const struct site_client *a, const char *key);

/* ---- producers ---- */

int site_init_producer(struct site_client *a);
/* Starts all sequences again in a new epoch, if the last step has failed. */
bool site_prepare_producer(struct site_client *a);
/* Makes the records, and sends them with retries for some seconds. */
int site_produce(struct site_client *a, struct site_batch *b);
void site_begin_transaction(struct site_client *a);
int site_end_transaction(struct site_client *a, bool commits);
/* Commits an offset in a partition of EVENTS, within the open transaction if there is one. */
int site_commit(struct site_client *a, const char *group, int32_t partition, int64_t offset,
                const char *metadata);
int site_add_partition(struct site_client *a, const struct site_topic *t, int32_t partition);

/* ---- administration (site_admin.c) ---- */

int site_create_topic(struct site_client *a, const struct site_topic *t);
int site_delete_topic(struct site_client *a, const struct site_topic *t);
int site_create_partitions(struct site_client *a, const struct site_topic *t, int32_t count);
int site_delete_records(struct site_client *a, const struct site_topic *t, int32_t partition,
                        int64_t offset);
int site_set_config(struct site_client *a, const struct site_topic *t, const char *key,
                    int64_t value);
int site_delete_cluster_config(struct site_client *a, const char *key);
int site_reassign(struct site_client *a, const struct site_topic *t, int32_t partition,
                  int32_t *nodes, int32_t count);
int site_elect_uncleanly(struct site_client *a, const struct site_topic *t, int32_t partition);

/* The name of the link that fills the mirrors of a site. */
const char *site_link_name(int site);
/* Sends the call for that link. `topics` has a bit for each topic that the call names. The result
 * is valid until the next call. */
int site_link_call(struct site_client *a, struct peer_link_call *call, unsigned topics,
                   struct peer_link_result *out);

#endif
