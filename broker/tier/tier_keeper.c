#include "broker/tier/tier_keeper_internal.h"

#include <stdlib.h>

#include "broker/tier/tier_emptier.h"
#include "broker/tier/tier_findings.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/image/kept_table.h"

#define TICK_MS_MAX 1000

static uint64_t hash_of(struct tier_keeper *k, const struct uuid *topic_id, int32_t partition)
    REQUIRES(k->lock)
{
    return hash_bytes(k->map.seed + (uint32_t)partition, topic_id->b, sizeof topic_id->b);
}

struct led_partition *tier_keeper_find(struct tier_keeper *k, const struct uuid *topic_id,
                                       int32_t partition)
{
    for (struct hmap_node *n = hmap_first_with_hash(&k->map, hash_of(k, topic_id, partition));
         n != NULL; n = hmap_next_with_hash(n)) {
        struct led_partition *p = CONTAINER_OF(n, struct led_partition, map_node);

        if (p->place.partition == partition && uuid_eq(&p->topic_id, topic_id))
            return p;
    }
    return NULL;
}

/* ---- following the image ---- */

void tier_keeper_release(struct led_partition *p)
{
    if (!p->is_dropped || p->duties[DUTY_ROUND].is_active || p->duties[DUTY_SWEEP].is_active)
        return;
    for (int kind = 0; kind < DUTY_KINDS; kind++)
        free(p->duties[kind].failure);
    tier_watch_deinit(&p->watch);
    free(p);
}

static void drop(struct tier_keeper *k, struct led_partition *p)
{
    mutex_lock(&k->lock);
    hmap_remove(&k->map, &p->map_node);
    list_remove(&p->node);
    mutex_unlock(&k->lock);
    for (int kind = 0; kind < DUTY_KINDS; kind++) {
        struct duty *d = &p->duties[kind];

        if (list_linked(&d->node)) {
            list_remove(&d->node);
            d->is_active = false;
        }
    }
    if (list_linked(&p->held_node))
        list_remove(&p->held_node);
    p->is_dropped = true;
    tier_keeper_release(p);
}

/* A new leader's round and sweep are due at once. */
static void add_if_new(struct tier_keeper *k, const struct image *i, const struct tier_topic *t,
                       int32_t partition, int32_t leader_epoch)
{
    mutex_lock(&k->lock);
    if (tier_keeper_find(k, &t->topic_id, partition) == NULL) {
        struct led_partition *p = xcalloc(1, sizeof *p);
        const struct tier_suspects *suspects =
            tier_table_suspects(image_tiers(i), &t->topic_id, partition);

        if (suspects != NULL)
            p->watch.suspects = *suspects;
        p->keeper = k;
        p->topic_id = t->topic_id;
        p->place = (struct tier_place){t->folder, partition};
        p->leader_epoch = leader_epoch;
        p->is_borrowed = tier_topic_borrows(t);
        for (int kind = 0; kind < DUTY_KINDS; kind++)
            p->duties[kind] = (struct duty){.partition = p, .kind = (enum duty_kind)kind};
        hmap_insert(&k->map, &p->map_node, hash_of(k, &t->topic_id, partition));
        list_push_back(p->is_borrowed ? &k->borrowed : &k->partitions, &p->node);
    }
    mutex_unlock(&k->lock);
}

/* A restore takes the manifest's start offset, so the manifest follows DeleteRecords at once. */
static bool has_outdated_start(const struct led_partition *p, const struct image *i)
{
    struct tier_partition now =
        tier_table_partition(image_tiers(i), &p->topic_id, p->place.partition);

    return now.generation > 0 && now.start_offset > p->memory.summary.start_offset &&
           p->duties[DUTY_ROUND].failure == NULL;
}

static void follow_leaderships(struct tier_keeper *k, const struct image *i)
{
    list_for_each_safe (n, &k->borrowed) {
        struct led_partition *p = list_entry(n, struct led_partition, node);

        if (!tier_is_led(k->node, i, &p->topic_id, &p->place, p->leader_epoch) ||
            !tier_topic_borrows(tier_table_topic(image_tiers(i), &p->topic_id)))
            drop(k, p);
    }
    list_for_each_safe (n, &k->partitions) {
        struct led_partition *p = list_entry(n, struct led_partition, node);

        if (!tier_is_led(k->node, i, &p->topic_id, &p->place, p->leader_epoch))
            drop(k, p);
        else if (has_outdated_start(p, i))
            p->duties[DUTY_ROUND].due_ns = 0;
    }
    for (const struct tier_topic *t = tier_table_topic_next(image_tiers(i), NULL); t != NULL;
         t = tier_table_topic_next(image_tiers(i), &t->topic_id)) {
        const struct topic_image *topic = image_topic_by_id(i, &t->topic_id);

        for (int32_t index = 0; index < topic->partition_count; index++) {
            const struct partition_image *p = topic_partition(topic, index);

            if (p->leader == k->node->config->node_id)
                add_if_new(k, i, t, index, p->leader_epoch);
        }
    }
}

/* ---- the owner token ---- */

static void on_owner_outcome(struct proposal *p)
{
    struct tier_keeper *k = CONTAINER_OF(p, struct tier_keeper, owner_proposal);

    proposal_release(p);
    k->is_proposing_owner = false;
    tier_keeper_on_idle(k);
}

/* TS9. The first proposal of any node wins. The token reaches the bucket with the first job. */
static void propose_owner(struct tier_keeper *k, const struct image *i)
{
    if (k->is_proposing_owner ||
        (list_empty(&k->partitions) && tier_table_retired_next(image_tiers(i), NULL) == NULL))
        return;
    env_random(k->node->env, k->proposed_token.b, sizeof k->proposed_token.b);
    meta_tier_owner__init(&k->owner_body);
    k->owner_body.token = binary_of(&k->proposed_token);
    meta_command__init(&k->owner_command);
    k->owner_command.body_case = META_COMMAND__BODY_TIER_OWNER;
    k->owner_command.tier_owner = &k->owner_body;
    k->is_proposing_owner = true;
    tier_task_propose(k->node, &k->owner_proposal, &k->owner_command, on_owner_outcome);
}

/* ---- the tick ---- */

/* After a claim, everything is due, because the claim may have ended a failure. A duty that is
 * running may still use the earlier token, so it is due again when it ends. */
static void enqueue_due(struct tier_keeper *k, bool is_all_due, uint64_t now_ns)
{
    list_for_each (n, &k->partitions) {
        struct led_partition *p = list_entry(n, struct led_partition, node);

        for (struct duty *d = p->duties; d < p->duties + DUTY_KINDS; d++) {
            if (is_all_due)
                d->due_ns = 0;
            if (!d->is_active && d->due_ns <= now_ns)
                tier_duty_enqueue(d);
        }
    }
}

/* KP4. A sweep that has failed is repeated anyway. */
static void sweep_purged(struct tier_keeper *k, const struct image *i)
{
    if (kept_table_purges_next(image_kept(i), NULL) == NULL || tier_task_is_paused(k->node, i))
        return;
    list_for_each (n, &k->partitions) {
        struct led_partition *p = list_entry(n, struct led_partition, node);
        const struct tier_purge purge = tier_purge_of(i, &p->topic_id, &p->place);
        struct duty *sweep = &p->duties[DUTY_SWEEP];

        if (tier_purge_is_pending(&purge, &p->erased) &&
            p->memory.summary.start_offset >= purge.offset && !sweep->is_active &&
            sweep->failure == NULL)
            sweep->due_ns = 0;
    }
}

static void on_tick(struct loop_timer *timer)
{
    struct tier_keeper *k = CONTAINER_OF(timer, struct tier_keeper, tick);
    struct node *n = k->node;
    struct image *i = image_slot_acquire(&n->images);
    struct tier_owner owner = tier_table_owner(image_tiers(i));
    int64_t tick_ms = MIN(config_number(n->config, NULL, TIER_INTERVAL), (int64_t)TICK_MS_MAX);

    if (k->is_image_new)
        follow_leaderships(k, i);
    k->is_image_new = false;
    tier_relief_tick(k, i);
    tier_watch_tick(k, i);
    if (uuid_is_zero(&owner.token) && !owner.is_stored) {
        propose_owner(k, i);
        tier_duty_dispatch(k); /* the checks of borrowers need no token */
    } else {
        sweep_purged(k, i);
        enqueue_due(k, !uuid_eq(&owner.token, &k->token), env_now_ns(n->env));
        k->token = owner.token;
        tier_duty_dispatch(k);
        tier_emptier_tick(k->emptier, i);
    }
    tier_stores_tick(k->stores, i);
    image_unref(i);
    loop_timer_set(timer, after_ms(env_now_ns(n->env), tick_ms));
}

void tier_keeper_on_delta(struct tier_keeper *k, const struct image_delta *delta)
{
    k->is_image_new = k->is_image_new || delta->topic_count > 0;
}

/* ---- the lifecycle ---- */

struct tier_keeper *tier_keeper_new(struct node *n, struct tier_bucket *bucket)
{
    struct tier_keeper *k = xcalloc(1, sizeof *k);
    int64_t samples = config_number(n->config, NULL, "remote.log.manager.copy.quota.window.num");
    int64_t sample_s =
        config_number(n->config, NULL, "remote.log.manager.copy.quota.window.size.seconds");

    k->node = n;
    k->bucket = bucket;
    k->emptier = tier_emptier_new(n, bucket, tier_keeper_on_idle, k);
    k->stores = tier_stores_new(n, bucket, tier_keeper_on_idle, k);
    k->quota.burst_ns = ns_of_ms(MIN((samples - 1) * sample_s, INT32_MAX) * 1000);
    mutex_init(&k->lock, n->env);
    mutex_lock(&k->lock);
    hmap_init(&k->map, env_random_u64(n->env));
    mutex_unlock(&k->lock);
    list_init(&k->partitions);
    list_init(&k->borrowed);
    list_init(&k->uncommitted);
    list_init(&k->held);
    for (int kind = 0; kind < DUTY_KINDS; kind++)
        list_init(&k->queues[kind]);
    tier_progress_register_metrics(k);
    tier_findings_register_metrics(k);
    return k;
}

void tier_keeper_start(struct tier_keeper *k)
{
    k->is_started = k->is_image_new = true;
    loop_timer_init(&k->tick, k->node->meta_loop, on_tick);
    loop_timer_set(&k->tick, env_now_ns(k->node->env));
}

void tier_keeper_on_idle(void *keeper)
{
    struct tier_keeper *k = keeper;

    if (k->over == NULL || k->active_count > 0 || k->is_proposing_owner ||
        tier_emptier_is_busy(k->emptier) || tier_stores_is_busy(k->stores))
        return;
    loop_post(k->node->meta_loop, k->over);
    k->over = NULL;
}

void tier_keeper_end(struct tier_keeper *k, struct message *over)
{
    if (k->is_started)
        loop_timer_stop(&k->tick);
    k->is_ended = true;
    k->over = over;
    tier_stores_end(k->stores);
    list_for_each_safe (n, &k->partitions)
        drop(k, list_entry(n, struct led_partition, node));
    list_for_each_safe (n, &k->borrowed)
        drop(k, list_entry(n, struct led_partition, node));
    tier_keeper_on_idle(k);
}

void tier_keeper_free(struct tier_keeper *k) NO_LOCK_CHECK
{
    CHECK(list_empty(&k->partitions) && k->active_count == 0);
    tier_emptier_free(k->emptier);
    tier_stores_free(k->stores);
    hmap_deinit(&k->map);
    mutex_deinit(&k->lock);
    free(k);
}
