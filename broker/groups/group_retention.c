#include "broker/groups/group_retention.h"

#include "broker/config/config_keys.h"
#include "broker/context/node_context.h"
#include "broker/context/tier_view.h"
#include "raft-meta/fsm/feature_levels.h"
#include "replication/replica_manager.h"

#define RETENTION_KEY "offsets.retention.minutes"
#define MS_PER_MINUTE 60000

struct offset_retention group_retention_of(const struct node *n, const struct image *i)
{
    return (struct offset_retention){
        .ms = config_number(n->config, i, RETENTION_KEY) * MS_PER_MINUTE,
        .keeps_positions = !config_is_set(n->config, RETENTION_KEY) &&
                           image_feature(i, "fluxmq.version") >= KEPT_OFFSETS_LEVEL,
    };
}

int64_t group_retention_log_start(void *node, const struct image *i,
                                  const struct topic_partition *p)
{
    struct node *n = node;
    const struct topic_image *t = image_topic_by_id(i, &p->topic);
    const struct partition_image *state = t != NULL ? topic_partition(t, p->partition) : NULL;
    struct replica *r = state != NULL && state->leader == n->config->node_id
                            ? replica_manager_find(n->replicas, &p->topic, p->partition)
                            : NULL;
    struct replica_view view;

    if (r == NULL)
        return -1;
    replica_look(r, &view);
    replica_unref(r);

    /* TS3: the image must not be older than the local start. */
    struct image *newest = image_slot_acquire(&n->images);
    int64_t start = tier_view_log_start(newest, &p->topic, p->partition, view.log_start_offset);

    image_unref(newest);
    return start;
}
