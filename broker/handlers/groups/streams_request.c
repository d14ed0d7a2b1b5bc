#include "broker/handlers/groups/streams_request.h"

#include "broker/config/config_keys.h"
#include "broker/context/node_context.h"
#include "broker/network/authorize.h"
#include "raft-meta/fsm/feature_levels.h"

enum err streams_check_enabled(const struct request *r, const struct image *i, struct str *why)
{
    struct str protocols =
        config_value(r->home->config, NULL, "group.coordinator.rebalance.protocols");

    if (image_feature(i, "fluxmq.version") < STREAMS_GROUPS_LEVEL)
        *why = STR_LIT("Streams groups need the feature fluxmq.version at level 18 or higher. "
                       "Raise it with `fluxmq feature upgrade`.");
    else if (!config_list_has(protocols, "streams"))
        *why = STR_NULL; /* as in Kafka */
    else
        return ERR_NONE;
    return ERR_UNSUPPORTED_VERSION;
}

bool streams_hides_any(const struct request *r, const struct live_group *g,
                       const struct streams_topology *t)
{
    for (int32_t k = 0; authorize_is_enabled(r) && k < t->topic_count; k++) {
        if (group_hides_topic(r, g, t->topics[k].name))
            return true;
    }
    return false;
}

bool streams_copy_tasks(struct arena *a, const struct streams_topology *t,
                        const struct partition_set *tasks, int32_t *at, struct str *subtopology_id,
                        struct int32_array *partitions)
{
    int32_t first = *at;
    const struct streams_subtopology *s = &t->subtopologies[task_of(&tasks->v[first]).subtopology];

    *at = partition_set_topic_end(tasks, first);
    return arena_str(a, s->sent->subtopology_id, subtopology_id) &&
           group_copy_partitions(a, tasks, first, partitions);
}
