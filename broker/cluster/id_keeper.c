#include "broker/cluster/id_keeper.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/cluster/id_note.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/image/schema_table.h"

struct id_keeper {
    atomic_int refs; /* the owner's, and one while the job runs */
    struct node *node;
    struct id_note note;
    struct recovery_floors floors; /* zero unless the cluster must reach them */
    bool is_dirty, has_warned;
    /* The job uses only the rest, because it may outlive the node. */
    struct job job;
    struct env *env;
    char raft_dir[PATH_MAX];
    struct id_note written;
    enum err error;
    struct errmsg why;
};

struct id_keeper *id_keeper_new(struct node *n)
{
    struct id_keeper *k = xcalloc(1, sizeof *k);

    atomic_init(&k->refs, 1);
    k->node = n;
    k->env = n->env;
    (void)snprintf(k->raft_dir, sizeof k->raft_dir, "%s/fluxmq-raft", n->config->metadata_log_dir);
    k->is_dirty = id_note_read(k->env, k->raft_dir, &k->note, &k->why) != ERR_NONE;
    if (k->is_dirty)
        log_warn(n->logger, "node", "%s; this file is written again from the metadata",
                 k->why.text);
    return k;
}

void id_keeper_free(struct id_keeper *k)
{
    if (k != NULL && atomic_fetch_sub(&k->refs, 1) == 1)
        free(k);
}

void id_keeper_on_adoption(struct id_keeper *k)
{
    if (k->floors.schema_id == 0 && !MUTANT(225))
        k->floors = recovery_floors_at(env_unix_ms(k->env));
}

int32_t id_keeper_lost_leader_epoch(const struct id_keeper *k, const struct image *i)
{
    return id_note_lost_leader_epoch(&k->note, i);
}

/* Returns false if the cluster's level is too low. */
static bool update(struct id_keeper *k, const struct image *i)
{
    if (image_feature(i, "fluxmq.version") < RESERVED_IDS_LEVEL)
        return false;
    if (id_note_update(&k->note, i))
        k->is_dirty = true;
    return true;
}

static bool lacks_reservation(struct id_keeper *k, const struct image *i)
{
    const struct schema_table *t = image_schemas(i);
    struct id_blocks lost = t->lost_blocks;
    bool lacks_blocks = id_blocks_merge(&lost, &k->note.lost);

    /* Metadata was lost, and no recovery has raised the counters. */
    if (lacks_blocks && t->id_floor == 0)
        id_keeper_on_adoption(k);
    return lacks_blocks || t->id_floor < k->floors.schema_id ||
           image_next_producer_id(i) < k->floors.producer_id;
}

bool id_keeper_reservation(struct id_keeper *k, MetaReserveIds *out)
{
    struct image *i = image_slot_acquire(&k->node->images);
    bool is_needed = update(k, i) && lacks_reservation(k, i);

    image_unref(i);
    meta_reserve_ids__init(out);
    out->producer_id_floor = k->floors.producer_id;
    out->schema_id_floor = k->floors.schema_id;
    out->lost_schema_blocks = (ProtobufCBinaryData){sizeof k->note.lost.bits, k->note.lost.bits};
    return is_needed;
}

static void work_write(struct job *j)
{
    struct id_keeper *k = CONTAINER_OF(j, struct id_keeper, job);

    k->error = id_note_write(k->env, k->raft_dir, &k->written, &k->why);
    id_keeper_free(k);
}

void id_keeper_tick(struct id_keeper *k)
{
    struct image *i = image_slot_acquire(&k->node->images);
    bool may_write = update(k, i) && atomic_load(&k->refs) == 1;

    image_unref(i);
    if (!may_write || (!k->is_dirty && k->error == ERR_NONE))
        return;
    if (k->error != ERR_NONE && !k->has_warned)
        log_warn(k->node->logger, "node", "cannot note the schema ids in use: %s; retrying",
                 k->why.text);
    k->has_warned = k->error != ERR_NONE;
    k->is_dirty = false;
    k->written = k->note;
    k->job = (struct job){.work = work_write};
    atomic_fetch_add(&k->refs, 1);
    env_pool_submit(k->env, JOB_SYNC, &k->job);
}
