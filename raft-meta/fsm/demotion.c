#include "raft-meta/fsm/demotion.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_internal.h"

/* ---- directories ---- */

const struct directory_health *directory_health_of(const struct broker_image *b,
                                                   const struct uuid *id)
{
    for (int32_t k = 0; k < b->health_count; k++)
        if (uuid_eq(&b->health[k].id, id))
            return &b->health[k];
    return NULL;
}

/* A full disk still serves reads, so a stalled one is worse. */
static int severity(enum directory_state state)
{
    return state == DIRECTORY_STALLED ? DIRECTORY_FULL + 1 : (int)state;
}

enum directory_state directory_state_of(const struct broker_image *b, const struct uuid *id)
{
    enum directory_state worst = DIRECTORY_HEALTHY;

    for (int32_t k = 0; b != NULL && k < b->health_count; k++) {
        const struct directory_health *h = &b->health[k];

        if (severity(h->state) > severity(worst) &&
            (uuid_is_zero(id) ? broker_has_directory(b, &h->id) : uuid_eq(&h->id, id)))
            worst = h->state;
    }
    return worst;
}

bool directory_is_slow(const struct directory_health *h)
{
    if (h == NULL || h->state == DIRECTORY_HEALTHY || h->state == DIRECTORY_FULL)
        return false;
    return h->state != DIRECTORY_RECOVERING || !h->was_full;
}

enum directory_state metadata_directory_state(const struct image *i, int32_t node)
{
    const struct broker_image *b =
        image_demoted_directory_count(i) > 0 ? image_broker(i, node) : NULL;
    enum directory_state state =
        b != NULL ? directory_state_of(b, &b->metadata_directory) : DIRECTORY_HEALTHY;

    return state != DIRECTORY_FULL ? state : DIRECTORY_HEALTHY;
}

enum directory_state replica_directory_state(const struct image *i, const struct partition_image *p,
                                             int32_t node)
{
    const struct uuid *id =
        image_demoted_directory_count(i) > 0 ? replica_directory(p, node) : NULL;

    return id != NULL ? directory_state_of(image_broker(i, node), id) : DIRECTORY_HEALTHY;
}

bool directory_health_decode(const struct broker_image *b, const MetaDirectoryHealth *m,
                             struct directory_health *out)
{
    if (m == NULL || m->state < DIRECTORY_HEALTHY || m->state > DIRECTORY_FULL || m->wait_ms < 0 ||
        m->relapses < 0 || m->relapses > DIRECTORY_RELAPSES_MAX || m->since_ms < 0 ||
        m->path.len >= DIRECTORY_PATH_SIZE)
        return false;
    *out = (struct directory_health){.state = (enum directory_state)m->state,
                                     .was_full = m->was_full,
                                     .relapses = m->relapses,
                                     .since_ms = m->since_ms,
                                     .wait_ms = m->wait_ms};
    if (m->path.len > 0)
        memcpy(out->path, m->path.data, m->path.len);
    return proto_uuid(&m->directory, &out->id) &&
           (broker_has_directory(b, &out->id) || uuid_eq(&out->id, &b->metadata_directory));
}

MetaDirectoryHealth directory_health_encode(const struct directory_health *h)
{
    MetaDirectoryHealth m = META_DIRECTORY_HEALTH__INIT;

    m.directory = binary_of(&h->id);
    m.state = (int32_t)h->state;
    m.path = proto_borrow(str_from(h->path));
    m.wait_ms = h->wait_ms;
    m.was_full = h->was_full;
    m.relapses = h->relapses;
    m.since_ms = h->since_ms;
    return m;
}

/* ---- replicas ---- */

/* A node in maintenance may stop at any time, so only a full or stalled disk is worse (Q42). */
int replica_rank(const struct image *i, struct str maintenance, const struct partition_image *p,
                 int32_t node)
{
    static const int ranks[][2] = {
        [DIRECTORY_HEALTHY] = {0, 3}, [DIRECTORY_RECOVERING] = {1, 4}, [DIRECTORY_SLOW] = {2, 5},
        [DIRECTORY_FULL] = {6, 7},    [DIRECTORY_STALLED] = {8, 9},
    };

    return ranks[replica_directory_state(i, p, node)][maintenance_has(maintenance, node)];
}

int32_t partition_better_leader(const struct image *i, struct str maintenance,
                                const struct partition_image *p)
{
    int best_rank = replica_rank(i, maintenance, p, p->leader);
    int32_t best = -1;

    for (const int32_t *r = p->replicas; best_rank > 0 && r < p->replicas + p->replica_count; r++) {
        int rank = replica_rank(i, maintenance, p, *r);

        if (rank < best_rank && contains(p->isr, p->isr_count, *r) && replica_is_live(i, p, *r)) {
            best = *r;
            best_rank = rank;
        }
    }
    return best;
}

bool replica_is_dispensable(const struct image *i, const struct partition_image *p, int32_t node)
{
    if (replica_directory_state(i, p, node) == DIRECTORY_HEALTHY)
        return false;

    /* With a min ISR of 1, the ELR stays empty, so only a second member can succeed the leader. */
    bool keeps_second = image_feature(i, "fluxmq.version") >= SECOND_REPLICA_LEVEL && !MUTANT(601);
    struct str maintenance = maintenance_nodes(i);
    int rank = replica_rank(i, maintenance, p, node), better = 0;

    for (int16_t k = 0; k < p->isr_count; k++)
        better +=
            replica_rank(i, maintenance, p, p->isr[k]) < rank && replica_is_live(i, p, p->isr[k]);
    return better >= MAX((int)p->effective_min_isr, keeps_second ? 2 : 1) || MUTANT(330); /* Q45 */
}

bool replica_is_stuck(const struct image *i, const struct partition_image *p, int32_t node)
{
    enum directory_state state = replica_directory_state(i, p, node);

    return (state == DIRECTORY_FULL || state == DIRECTORY_STALLED) &&
           image_feature(i, "fluxmq.version") >= SECOND_REPLICA_LEVEL;
}

bool replica_may_be_in_sync(const struct image *i, const struct partition_image *p, int32_t node)
{
    return replica_is_live(i, p, node) &&
           (!replica_is_dispensable(i, p, node) || contains(p->isr, p->isr_count, node));
}

/* ---- the command ---- */

static int32_t count_relapses(const struct directory_health *was, int64_t now_ms)
{
    if (was == NULL || MUTANT(332))
        return 0;
    if (was->state != DIRECTORY_HEALTHY)
        return was->relapses;
    return now_ms - was->since_ms < DIRECTORY_RELAPSE_MS
               ? MIN(was->relapses + 1, DIRECTORY_RELAPSES_MAX)
               : 0;
}

static enum err set_health(struct fsm_step *s, const MetaSetDirectoryHealth__Item *item)
{
    const struct broker_image *old = image_broker(s->after, item->node);
    struct directory_health h;

    if (old == NULL || old->epoch != item->broker_epoch)
        return ERR_STALE_BROKER_EPOCH;
    if (!directory_health_decode(old, item->health, &h))
        return ERR_INVALID_REQUEST;

    const struct directory_health *was = directory_health_of(old, &h.id);
    struct broker_image b = *old;

    if (h.state == (was != NULL ? was->state : DIRECTORY_HEALTHY))
        return ERR_NONE;
    h.since_ms = image_time_ms(s->after);
    h.was_full = was != NULL && was->state == DIRECTORY_FULL;
    h.relapses = count_relapses(was, h.since_ms);
    CHECK(old->health != NULL || old->health_count == 0);
    b.health = xcalloc((size_t)old->health_count + 1, sizeof *b.health);
    for (int32_t k = 0; k < old->health_count; k++)
        b.health[k] = old->health[k];
    b.health[was != NULL ? was - old->health : b.health_count++] = h;
    image_put_broker(s->after, &b);
    free(b.health);
    s->brokers_changed = true;
    return ERR_NONE;
}

MetaOutcome *fsm_set_directory_health(struct fsm_step *s, const MetaSetDirectoryHealth *c)
{
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    outcome_set_items(o, c->n_items);
    for (size_t k = 0; k < c->n_items; k++)
        item_set(o->items[k], set_health(s, c->items[k]), NULL);
    partitions_follow_ranks(s);
    return o;
}
