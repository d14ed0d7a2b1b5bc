/* raft-meta/groups/topic_pattern.h -- the topics that a regular expression names (KIP-848).
 *
 * As Kafka: it must match the whole name, in the syntax of RE2. A look at all names takes its time,
 * so it is for the pool; what it found is told to the group (group_consumer.h).
 */
#ifndef FLUXMQ_RAFT_META_TOPIC_PATTERN_H
#define FLUXMQ_RAFT_META_TOPIC_PATTERN_H

#include "protocol/base/env.h"
#include "raft-meta/image/image.h"

struct topic_pattern {
    struct str text;
    const struct str *topics; /* names, ascending */
    int32_t topic_count;
    uint64_t topics_index; /* of the image that was looked at; 0: none has been */
};

/* Fills in what `p->text` names; topic_pattern_clear() frees it. ERR_INVALID_REGULAR_EXPRESSION: it
 * is none, or too large, or it takes more than TOPIC_PATTERN_NS and TOPIC_PATTERN_NAME_NS for each
 * topic, many times what an honest one needs on a busy machine; `why` says it. */
#define TOPIC_PATTERN_NS      (1000ull * 1000 * 1000)
#define TOPIC_PATTERN_NAME_NS (50ull * 1000)
MUST_USE enum err topic_pattern_look(struct topic_pattern *p, const struct image *i,
                                     struct env *env, struct errmsg *why);
void topic_pattern_clear(struct topic_pattern *p);
/* Of the names that `p` owns, it keeps those for which `keep` is true. */
void topic_pattern_filter(struct topic_pattern *p, bool (*keep)(void *ctx, struct str topic),
                          void *ctx);

/* Owns copies of the names of `from`. */
void topic_pattern_copy(struct topic_pattern *p, const struct topic_pattern *from);

#endif
