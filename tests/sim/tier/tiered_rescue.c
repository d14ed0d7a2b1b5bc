#include "tests/sim/tier/tiered_rescue.h"

#include <stdlib.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/copies.h"
#include "tests/sim/recovery/chores.h"
#include "tests/sim/recovery/last_copy.h"
#include "tests/sim/recovery/repairs.h"

#define COPY_BASE 20 /* the copy of node N runs on machine 20 + N */

static bool is_current(void *ctx, int node)
{
    const struct rescue *r = ctx;
    const struct machine *m = rescue_machine(r, node);

    return machine_is_ready(m) && machine_process(m) != r->obsolete[node] &&
           (r->returning & 1u << node) == 0;
}

void tiered_rescue_prepare(struct rescue *r)
{
    struct run *run = &r->w.sites[HOME].run;

    if (run->plan.tier_kinds == 0)
        return;
    run->tiered = tiered_new(run);
    run->tiered->is_current = is_current;
    run->tiered->ctx = r;
}

static struct client *new_client(struct rescue *r)
{
    struct client *c = xmalloc(sizeof *c);

    client_init(c, &r->w.sites[HOME].run, r->w.run->driver, CLIENT_NEWEST);
    return c;
}

static void free_client(struct client *c)
{
    client_deinit(c);
    free(c);
}

static void consume(void *arg)
{
    tiered_consumer(arg);
}

void tiered_rescue_begin(struct rescue *r)
{
    if (rescue_tiered(r) == NULL)
        return;
    tiered_begin(rescue_tiered(r), r->w.run->driver);
    (void)fiber_spawn(r->w.run->driver, "reader of the bucket", consume, new_client(r));
}

/* The copy has the logs of a node and the store's credentials. tiered.c reports any write of it. */
static void run_copy(struct rescue *r)
{
    int node = rescue_draw_node(r, r->voters);
    struct machine *copy = copies_copy(rescue_machine(r, node), COPY_BASE + node, COPY_BASE);
    uint64_t since = sim_now(r->w.sim);

    repairs_restore_copy(r, copy, node, rescue_below(r, r->backup_count));
    machine_start(copy);
    while (!machine_is_ready(copy))
        sites_wait(&r->w, since, "rescue", "the copy of node %d does not start: %s", node,
                   machine_exit_reason(copy));
    fiber_sleep(r->w.sim, SIM_MS(RECOVERY_WAIT_MS + 3000));
    machine_crash(copy, CRASH_PROCESS);
    tiered_count(rescue_tiered(r), "backup restored beside the cluster");
}

void tiered_rescue_before_disaster(struct rescue *r)
{
    struct tiered *t = rescue_tiered(r);

    if (t == NULL)
        return;
    if (tiered_has(t, TIER_RUN_COPIES) && rescue_chance(r, 0.4))
        run_copy(r);
    tiered_allow_faults(t, true);
}

/* If a recovery has lost a partition, its records wait in the bucket until it is added again. */
static void excuse_unreachable(struct rescue *r, const struct bucket_folder *f,
                               const struct bucket_partition *p)
{
    const struct topic_image *topic =
        image_topic_by_id(rescue_tiered(r)->history.image, &f->topic_id);

    for (size_t i = 0;
         topic != NULL && p->place.partition >= topic->partition_count && i < p->batch_count; i++)
        last_copy_excuse_batch(r, &p->batches[i]);
    /* The claim adopts the heads of the earlier partition, and TS5 salvages this one's records. */
    if (excused(r->w.sim, EXCUSE_PARTITION_LOST, p->was_lost && p->state.generation == 0))
        last_copy_withdraw_promise(r, &f->topic_id, p->place.partition);
}

/* "Restore topics from the bucket" in docs/operate/recovery.md. The records of a folder that the
 * image does not know are accounted for if the plan of a restore has them. */
static void plan_restore(struct rescue *r, struct client *c, const struct bucket_folder *f)
{
    int64_t ends[ORACLE_PARTITIONS_MAX];
    uint64_t since = sim_now(r->w.sim);
    int code;

    while ((code = tiered_plan_restore(c, &f->id, ends)) != ERR_NONE &&
           code != ERR_RESOURCE_NOT_FOUND)
        sites_wait(&r->w, since, "rescue", "the folder of %s cannot be restored: %d", f->topic,
                   code);
    for (int32_t k = 0; k < f->partition_count; k++)
        for (size_t i = 0; i < f->partitions[k].batch_count; i++)
            if (f->partitions[k].batches[i].base_offset < ends[k])
                last_copy_excuse_batch(r, &f->partitions[k].batches[i]);
    if (code == ERR_NONE)
        tiered_count(rescue_tiered(r), "unknown folder can be restored");
}

static void claim(struct rescue *r)
{
    struct bucket_history *h = &rescue_tiered(r)->history;
    struct client *c = new_client(r);
    uint64_t since = sim_now(r->w.sim);
    int code;

    for (int i = 0; i < h->folder_count; i++)
        for (int32_t k = 0; k < h->folders[i]->partition_count; k++)
            excuse_unreachable(r, h->folders[i], &h->folders[i]->partitions[k]);
    while ((code = tiered_claim(c)) != ERR_NONE)
        sites_wait(&r->w, since, "rescue", "the prefix cannot be claimed: %d", code);
    bucket_history_on_claim(h);
    for (int i = 0; i < h->folder_count; i++)
        if (!h->folders[i]->is_in_use)
            plan_restore(r, c, h->folders[i]);
    free_client(c);
}

void tiered_rescue_after_disaster(struct rescue *r)
{
    struct tiered *t = rescue_tiered(r);
    uint64_t since = sim_now(r->w.sim);

    if (t == NULL)
        return;
    tiered_allow_faults(t, false);
    rescue_await_ready(r, r->nodes);
    while (sim_store_has_pending_writes(t->store))
        sites_wait(&r->w, since, "rescue", "the store is never idle");
    if (t->history.is_recovering)
        claim(r);
}

static void claim_again(struct rescue *r)
{
    bucket_history_on_recovery(&rescue_tiered(r)->history);
    bucket_history_on_image(&rescue_tiered(r)->history, r->w.sites[HOME].image);
    claim(r);
    chores_settle(r);
}

static bool has_unclaimed_partition(const struct bucket_history *h)
{
    for (int i = 0; i < h->folder_count; i++) {
        const struct bucket_folder *f = h->folders[i];

        for (int32_t k = 0; f->is_in_use && k < f->partition_count; k++)
            if (f->partitions[k].was_lost && f->partitions[k].state.generation == 0)
                return true;
    }
    return false;
}

void tiered_rescue_claim_added_partitions(struct rescue *r)
{
    if (rescue_tiered(r) != NULL && has_unclaimed_partition(&rescue_tiered(r)->history))
        claim_again(r);
}

void tiered_rescue_audit(struct rescue *r)
{
    if (rescue_tiered(r) == NULL)
        return;

    struct client *c = new_client(r);

    /* A partition that was added again after a recovery meets the heads of its predecessor. */
    if (rescue_has(r, RESCUE_GROWTH))
        claim_again(r);
    tiered_audit(c);
    free_client(c);
}
