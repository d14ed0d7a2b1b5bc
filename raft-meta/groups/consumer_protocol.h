/* raft-meta/groups/consumer_protocol.h -- what consumers tell each other within the classic
 * protocol: their subscriptions and assignments, in a format of Kafka's own (ConsumerProtocol*, by
 * topic names).
 *
 * Each is preceded by its version; every later version begins with the earlier ones. Clients write
 * them: nothing is believed.
 */
#ifndef FLUXMQ_RAFT_META_CONSUMER_PROTOCOL_H
#define FLUXMQ_RAFT_META_CONSUMER_PROTOCOL_H

#include "protocol/base/arena.h"
#include "protocol/wire/codec.h"
#include "raft-meta/image/image.h"
#include "raft-meta/image/partition_set.h"

#define CONSUMER_PROTOCOL "consumer" /* the protocol type */

struct consumer_subscription {
    int16_t version;
    const struct str *topics; /* names, in the arena */
    int32_t topic_count;
    struct str rack;            /* null: none */
    struct partition_set owned; /* of topics that exist; the caller's to clear */
};

/* All of it, as its version has it. */
MUST_USE bool consumer_subscription_read(struct bytes bytes, const struct image *i, struct arena *a,
                                         struct consumer_subscription *out);

/* malloc'ed; partitions of topics that are gone are left out. */
uint8_t *consumer_assignment_write(const struct partition_set *s, const struct image *i,
                                   int16_t version, size_t *size);
/* Adds what exists of it. ERR_MALFORMED: it is none. ERR_UNSUPPORTED_ASSIGNOR: it has user data,
 * which only the client's own assignor understands (Kafka Streams). */
MUST_USE enum err consumer_assignment_read(struct bytes bytes, const struct image *i,
                                           struct partition_set *out);
/* Adds the partitions that exist, also if the assignment has user data. Bytes that are no
 * assignment add nothing. The caller calls partition_set_end(). */
void consumer_assignment_add(struct bytes bytes, const struct image *i, struct partition_set *out);
/* Whether `test` is true for a topic that the assignment names, whether that exists or not. Bytes
 * that are no assignment name no topic. */
bool consumer_assignment_has_topic(struct bytes bytes, bool (*test)(void *ctx, struct str topic),
                                   void *ctx);

#endif
