/* broker/handlers/partitions/produce_dead_letters.h -- recognizes the dead letters of a node. */
#ifndef FLUXMQ_BROKER_HANDLERS_PRODUCE_DEAD_LETTERS_H
#define FLUXMQ_BROKER_HANDLERS_PRODUCE_DEAD_LETTERS_H

#include "broker/network/request.h"

/* Whether the Produce request proves that it comes from a node of this cluster, and the topic
 * accepts dead letters. Such a write needs no ACL. `t` may be NULL. */
bool produce_is_of_dead_letters(const struct request *r, const struct topic_image *t);

#endif
