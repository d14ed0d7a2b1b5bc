/* protocol/base/export_topic_id.h -- the id of a topic that holds exported offsets.
 *
 * Its second half is a hash of its first half, which a random id is with a chance of 2^-64. So the
 * id alone shows that a topic is the export, whatever its name and whatever the node's settings.
 * That matters most for the name __consumer_offsets, which an adopted directory may also contain.
 */
#ifndef FLUXMQ_PROTOCOL_EXPORT_TOPIC_ID_H
#define FLUXMQ_PROTOCOL_EXPORT_TOPIC_ID_H

#include "protocol/base/hmap.h"

#define EXPORT_TOPIC_ID_SEED 0x6f666673657473u /* fixed for ever, because the ids are stored */

static inline struct uuid export_topic_id_from(uint64_t random)
{
    struct uuid id;

    store_be64(id.b, random >> 1); /* so that its text does not start with a dash */
    store_be64(id.b + 8, hash_bytes(EXPORT_TOPIC_ID_SEED, id.b, 8));
    return id;
}

static inline bool export_topic_id_matches(const struct uuid *id)
{
    return load_be64(id->b + 8) == hash_bytes(EXPORT_TOPIC_ID_SEED, id->b, 8);
}

#endif
