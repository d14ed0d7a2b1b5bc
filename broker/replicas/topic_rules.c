#include "broker/replicas/topic_rules.h"

#include <stdlib.h>

#include "broker/config/config_flush.h"
#include "broker/config/config_keys.h"
#include "broker/config/config_tier.h"
#include "raft-meta/fsm/topic_durability.h"
#include "raft-meta/image/link_table.h"

/* The log applies the local retention, also to a mirror. The leader applies the total retention,
 * by raising the image's start offset (TS6). */
static void read_tier_rules(const struct node *n, const struct image *i, struct topic_rules *out)
{
    struct log_config *log = &out->settings.log;
    struct tier_settings tier;

    config_tier_settings(n->config, i, out->topic->name, &tier);
    log->is_tiered = true;
    log->cleanup_delete = !tier.is_paused; /* TS14: the limits still roll the log */
    log->cleanup_compact = false;
    log->counts_arrival = false; /* the bucket has whatever the local retention deletes */
    log->retention_ms = tier.local_retention_ms;
    log->retention_bytes = tier.local_retention_bytes;
    /* An image from before this registration may be older than the log, and its offsets may have
     * been written again since. The limit then stays 0 (TS3). */
    out->tiers = node_is_registered(n, i) ? image_tiers(i) : NULL;
}

static struct log_config log_config_of(const struct topic_rules *rules, int32_t partition)
{
    struct log_config log = rules->settings.log;
    int32_t leader = topic_partition(rules->topic, partition)->leader;

    /* A leader that waits for the disks would take a follower that does not sync for lagging. */
    if (rules->depends_on_leader && leader >= 0 && leader != rules->node_id &&
        topic_is_durable(rules->image, rules->topic->name, leader))
        log.flush_messages = 1;
    if (rules->tiers != NULL) {
        struct tier_partition tier =
            tier_table_partition(rules->tiers, &rules->topic->id, partition);

        log.tier_start_offset = tier.start_offset;
        log.tier_limit_offset = tier_partition_limit(&tier);
        log.tier_recovering_epoch = topic_partition(rules->topic, partition)->recovering_epoch;
    }
    return log;
}

void topic_rules_read(const struct node *n, struct topic_settings_cache *cache,
                      const struct image *i, const struct topic_image *t, struct topic_rules *out)
{
    out->settings = *topic_settings_cache_get(cache, i, t);
    if (mirror_is_read_only(link_table_mirror(image_links(i), &t->id)))
        out->settings.log.retention_ms = out->settings.log.retention_bytes = -1; /* Y5 */
    out->image = i;
    out->topic = t;
    out->depends_on_leader =
        out->settings.log.flush_messages > 1 && config_flush_node_opts_out(n->config, i);
    out->node_id = n->config->node_id;
    out->tiers = NULL;
    if (tier_table_topic(image_tiers(i), &t->id) != NULL)
        read_tier_rules(n, i, out);
    out->leaders = config_throttled(n->config, i, t, "leader.replication.throttled.replicas");
    out->followers = config_throttled(n->config, i, t, "follower.replication.throttled.replicas");
}

void topic_rules_deinit(struct topic_rules *rules)
{
    free(rules->leaders);
    free(rules->followers);
}

/* Healing throttles only the new replica, so that no other follower waits for it. */
static bool is_added_by_healing(const struct topic_rules *rules, int32_t partition)
{
    const struct partition_image *p = topic_partition(rules->topic, partition);

    for (int16_t k = 0; p->move_reason != 0 && k < p->adding_count; k++)
        if (p->adding[k] == rules->node_id)
            return true;
    return false;
}

void topic_rules_apply(const struct topic_rules *rules, struct replica *r, int32_t partition)
{
    struct log_config log = log_config_of(rules, partition);

    replica_configure(r, &log);
    replica_set_throttled(
        r, &(struct replica_throttled){
               .as_leader = rules->leaders != NULL && rules->leaders[partition],
               .as_follower = (rules->followers != NULL && rules->followers[partition]) ||
                              is_added_by_healing(rules, partition)});
}
