/* broker/share/dead_letter_service.h -- the lifecycle of a worker's dead letters, and its
 * transport.
 *
 * The node's Kafka client lies in a higher folder, so broker/links/dead_letter_client.c implements
 * the transport and the worker's service.
 *
 * Thread: as for the functions of struct worker_service. Callbacks never run inside a call.
 */
#ifndef FLUXMQ_BROKER_SHARE_DEAD_LETTER_SERVICE_H
#define FLUXMQ_BROKER_SHARE_DEAD_LETTER_SERVICE_H

#include "broker/network/worker.h"

/* A worker reads or sends at most this many batches of dead letters at a time. */
#define DEAD_LETTER_CHANNELS 4

struct dead_letter_client;

/* One Produce request with acks=all. The caller owns it until done() runs. */
struct dead_letter_produce {
    int channel; /* below DEAD_LETTER_CHANNELS; each has one request at a time */
    int32_t broker;
    struct uuid topic_id;
    int32_t partition;
    struct bytes batch;
    /* `e` is the partition's error, or ERR_NETWORK_EXCEPTION. `why` may be empty. */
    void (*done)(struct dead_letter_produce *p, enum err e, struct str why);
};

struct dead_letter_transport {
    struct dead_letter_client *(*open)(struct worker *w);
    void (*produce)(struct dead_letter_client *c, struct dead_letter_produce *p);
    /* Fails all requests, frees the client, and then posts `over`. */
    void (*end)(struct dead_letter_client *c, struct message *over);
    /* Whether a cluster link is about to create a mirror of this name. */
    bool (*is_claimed)(struct node *n, const struct image *i, struct str topic);
};

void dead_letters_create(struct worker *w, const struct dead_letter_transport *transport);
void dead_letters_close(struct worker *w);
bool dead_letters_are_quiet(const struct worker *w);
void dead_letters_destroy(struct worker *w);
/* Call it once, when the node has all its workers. */
void dead_letters_register_metrics(struct node *n);

#endif
