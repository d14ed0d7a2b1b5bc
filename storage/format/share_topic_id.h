/* storage/format/share_topic_id.h -- the id of the topic that holds the state of share groups.
 *
 * As in export_topic_id.h, its second half is a hash of its first half. So the id tells fluxmq's
 * topic from Kafka's, which has the same name and another format.
 */
#ifndef FLUXMQ_STORAGE_SHARE_TOPIC_ID_H
#define FLUXMQ_STORAGE_SHARE_TOPIC_ID_H

#include "protocol/base/hmap.h"

#define SHARE_TOPIC_ID_SEED 0x7368617265u /* fixed for ever, because the ids are stored */

static inline struct uuid share_topic_id_from(uint64_t random)
{
    struct uuid id;

    store_be64(id.b, random >> 1); /* so that its text does not start with a dash */
    store_be64(id.b + 8, hash_bytes(SHARE_TOPIC_ID_SEED, id.b, 8));
    return id;
}

static inline bool share_topic_id_matches(const struct uuid *id)
{
    return load_be64(id->b + 8) == hash_bytes(SHARE_TOPIC_ID_SEED, id->b, 8);
}

#endif
