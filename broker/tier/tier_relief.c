/* broker/tier/tier_relief.c -- the keeper's part in freeing a disk that fills (SP9).
 *
 * If the bucket may lack what the image says that it has, the local segments may be the only copy.
 * A node that has a reason to think so evicts nothing, in any of its replicas.
 */
#include "broker/tier/tier_keeper_internal.h"

#include "broker/tier/tier_stores.h"
#include "storage/dir/log_dir_tier.h"

#define PROBE_MS_MIN 2000

/* An outage says nothing about what the bucket holds. */
static bool casts_doubt(const struct tier_failure *f)
{
    if (f->problem == TIER_PROBLEM_STORE)
        return f->status == S3_NO_SUCH_KEY || f->status == S3_DAMAGED || f->status == S3_ARCHIVED;
    return f->problem != TIER_PROBLEM_NONE && f->problem != TIER_PROBLEM_LOCAL_READ &&
           f->problem != TIER_PROBLEM_NOT_LEADING && f->problem != TIER_PROBLEM_QUORUM;
}

/* ---- the probe: a node that leads nothing has no round that reads the owner object ---- */

static void probe(struct job *j)
{
    struct tier_task *t = &CONTAINER_OF(j, struct owner_probe, job)->task;
    struct image *i = image_slot_acquire(&t->node->images);

    (void)!tier_task_is_owner(t, i);
    image_unref(i);
}

static void on_probed(struct job *j)
{
    struct tier_keeper *k = CONTAINER_OF(j, struct tier_keeper, probe.job);
    struct owner_probe *p = &k->probe;
    const struct tier_failure *f = &p->task.failure;
    bool had_doubt = p->is_known && p->is_in_doubt && uuid_eq(&p->token, &p->task.token);

    p->is_in_doubt = casts_doubt(f) || (had_doubt && f->problem != TIER_PROBLEM_NONE);
    p->has_failed = f->problem != TIER_PROBLEM_NONE;
    p->token = p->task.token;
    p->is_known = true;
    p->is_running = false;
    k->active_count--;
    tier_keeper_on_idle(k);
}

static void probe_if_due(struct tier_keeper *k, bool has_result)
{
    struct node *n = k->node;
    struct owner_probe *p = &k->probe;
    uint64_t now_ns = env_now_ns(n->env);
    int64_t interval_ms = MAX(config_number(n->config, NULL, TIER_INTERVAL), (int64_t)PROBE_MS_MIN);
    bool is_wanted = p->is_in_doubt || log_manager_is_short_of_space(n->logs);

    if (p->is_running || (has_result && (!is_wanted || now_ns < p->due_ns)))
        return;
    p->due_ns = after_ms(now_ns, interval_ms);
    p->task = (struct tier_task){.node = n, .bucket = k->bucket};
    p->job = (struct job){.work = probe, .done = on_probed, .report_to = n->meta_loop};
    p->is_running = true;
    k->active_count++;
    env_pool_submit(n->env, JOB_TIER_COPY, &p->job);
}

/* ---- the tick ---- */

/* A restart forgets the findings, so a new leader's first check counts as one until it has ended.
 * During an outage that could take long, and would find nothing. */
static bool may_lack_objects(const struct led_partition *p)
{
    const struct tier_watch *w = &p->watch;
    const struct owner_probe *probe = &p->keeper->probe;

    return w->result.losses[TIER_MISSING].end_offset > 0 ||
           w->result.losses[TIER_ARCHIVED].end_offset > 0 || w->result.damage.end_offset > 0 ||
           w->is_suspected || (w->checked_ms == 0 && w->failure == NULL && !probe->has_failed);
}

static bool is_bucket_in_doubt(struct tier_keeper *k, const struct image *i)
{
    list_for_each (n, &k->partitions) {
        const struct led_partition *p = list_entry(n, struct led_partition, node);

        if (may_lack_objects(p))
            return true;
        for (const struct duty *d = p->duties; d < p->duties + DUTY_KINDS; d++)
            if (d->failure != NULL && casts_doubt(d->failure) &&
                !tier_failure_is_settled(d->failure, i))
                return true;
    }
    return k->probe.is_in_doubt || tier_stores_lacks_any(k->stores);
}

/* A round that has failed keeps its pause. */
static void hasten_rounds(struct tier_keeper *k)
{
    list_for_each (n, &k->partitions) {
        struct duty *d = &list_entry(n, struct led_partition, node)->duties[DUTY_ROUND];

        if (d->retry_ms == 0 && !d->is_active)
            d->due_ns = 0;
    }
}

void tier_relief_tick(struct tier_keeper *k, const struct image *i)
{
    struct node *n = k->node;
    struct tier_owner owner = tier_table_owner(image_tiers(i));
    bool has_uploads = owner.is_stored && !uuid_is_zero(&owner.token) && node_is_registered(n, i) &&
                       tier_table_topic_next(image_tiers(i), NULL) != NULL;
    const struct broker_image *self = image_broker(i, n->config->node_id);
    bool has_result = k->probe.is_known && uuid_eq(&k->probe.token, &owner.token);

    if (has_uploads)
        probe_if_due(k, has_result);
    /* A fenced node does not lead yet, and so has checked no partition. */
    log_manager_allow_eviction(n->logs, has_uploads && has_result && self != NULL &&
                                            !self->fenced && !tier_task_is_paused(n, i) &&
                                            !is_bucket_in_doubt(k, i));
    if (log_manager_needs_uploads(n->logs))
        hasten_rounds(k);
}
