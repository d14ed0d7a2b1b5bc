#include "raft-meta/fsm/factor_growth.h"

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/image_edit.h"

static bool has_level(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= GROWING_FACTOR_LEVEL;
}

uint8_t factor_growth_of_new_topic(const struct image *i, const MetaCreateTopics *c,
                                   const MetaCreateTopics__Topic *t, int32_t factor)
{
    bool is_automatic = t->replication_factor == -1 && t->n_manual == 0 &&
                        c->default_replication_factor <= 0 && !MUTANT(970);

    if (!has_level(i))
        return GROWTH_UNMARKED;
    if (t->wanted_replicas > 0)
        return (uint8_t)MIN(t->wanted_replicas, GROWTH_FACTOR_MAX);
    return is_automatic && factor < GROWTH_FACTOR_MAX ? GROWTH_FACTOR_MAX : GROWTH_UNMARKED;
}

void factor_growth_end(struct image *i, const struct uuid *topic_id)
{
    if (has_level(i) && !MUTANT(971))
        image_set_topic_growth(i, topic_id, GROWTH_ENDED);
}

int32_t factor_growth_limit(const struct image *i, const struct topic_image *t)
{
    if (t->grows_to != GROWTH_UNMARKED)
        return t->grows_to;
    return has_level(i) ? GROWTH_FACTOR_MAX : 0;
}

const char *factor_growth_refuses(const struct image *i, const struct topic_image *t,
                                  const MetaAlterReassignments__Item *in)
{
    const struct partition_image *p = topic_partition(t, in->partition);
    size_t count = (size_t)p->replica_count;

    if (p->replica_count >= factor_growth_limit(i, t))
        return "The replication factor must not grow.";
    if (p->adding_count + p->removing_count > 0 || in->n_replicas != count + 1 ||
        memcmp(in->replicas, p->replicas, count * sizeof *p->replicas) != 0)
        return "A growth adds one replica to a partition that is not moving.";
    return NULL;
}
