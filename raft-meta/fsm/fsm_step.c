/* raft-meta/fsm/fsm_step.c -- one step from an image to the next, and what all commands share. */
#include "raft-meta/fsm/fsm_internal.h"

#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/fsm_invariants.h"
#include "raft-meta/fsm/routine.h"

/* ---- what changed ---- */

struct change_item {
    struct pmap_item item;
    uint8_t key[];
};

static void change_free(struct pmap_item *item)
{
    free(item);
}

static const struct pmap_item_type change_type = {.free = change_free};

static void note_change(struct pmap *m, struct bytes key)
{
    if (pmap_find(m, key) != NULL)
        return;

    struct change_item *n = xcalloc(1, sizeof *n + (size_t)key.len);

    pmap_item_init(&n->item, &change_type);
    memcpy(n->key, key.ptr, (size_t)key.len);
    n->item.key = (struct bytes){n->key, key.len};
    pmap_put(m, &n->item);
}

void step_topic_changed(struct fsm_step *s, const struct uuid *id)
{
    if (uuid_eq(&s->last_changed, id))
        return;
    s->last_changed = *id;
    note_change(&s->changed_topics, (struct bytes){id->b, sizeof id->b});
}

void step_config_changed(struct fsm_step *s, enum config_resource type, struct str name)
{
    size_t size = (size_t)MAX(name.len, 0);
    uint8_t *key = xmalloc(1 + size);

    key[0] = (uint8_t)type;
    if (size > 0)
        memcpy(key + 1, name.ptr, size);
    note_change(&s->changed_configs, (struct bytes){key, (int32_t)size + 1});
    free(key);
}

/* ---- a step ---- */

struct fsm_step *fsm_begin(const struct image *base, uint64_t index)
{
    struct fsm_step *s = xcalloc(1, sizeof *s);

    /* The reference count is the only thing in an image that a reader changes. */
    s->before = image_ref((struct image *)(uintptr_t)base);
    s->after = image_edit(base);
    s->index = index;
    return s;
}

/* A group's change reads `before`, to see whether the entry has added a member. */
bool fsm_is_routine(const MetaCommand *c)
{
    if (c->body_case != META_COMMAND__BODY_GROUP_BATCH &&
        c->body_case != META_COMMAND__BODY_TXN_BATCH)
        return c->body_case == META_COMMAND__BODY_RETIRE_MARKERS;

    const MetaGroupBatch *batch = c->group_batch; /* `txn_batch` is the same member of the union */

    for (size_t i = 0; i < batch->n_items; i++) {
        if (batch->items[i]->body_case == META_GROUP_BATCH__ITEM__BODY_CHANGE)
            return false;
    }
    return true;
}

void fsm_continue(struct fsm_step *s, uint64_t index)
{
    CHECK(index >= s->index);
    s->index = index;
}

void fsm_note_concerns(struct fsm_step *s, struct concerns *out)
{
    s->concerns = out;
}

struct image *fsm_step_image(struct fsm_step *s)
{
    return s->after;
}

const struct image_delta *fsm_finish(struct fsm_step *s)
{
    int32_t n = 0;

    partitions_drop_fenced(s);
    image_set_applied(s->after, s->index);
    s->topic_changes =
        xcalloc((size_t)pmap_count(&s->changed_topics) + 1, sizeof *s->topic_changes);
    for (struct pmap_item *i = pmap_next(&s->changed_topics, BYTES_NULL, false); i != NULL;
         i = pmap_next(&s->changed_topics, i->key, false)) {
        struct topic_change *c = &s->topic_changes[n];

        memcpy(c->id.b, i->key.ptr, sizeof c->id.b);
        c->before = image_topic_by_id(s->before, &c->id);
        c->after = image_topic_by_id(s->after, &c->id);
        /* Made and removed again in one step: nothing to tell. */
        n += c->before != NULL || c->after != NULL ? 1 : 0;
    }
    s->delta.topics = s->topic_changes;
    s->delta.topic_count = n;

    s->config_changes =
        xcalloc((size_t)pmap_count(&s->changed_configs) + 1, sizeof *s->config_changes);
    n = 0;
    for (struct pmap_item *i = pmap_next(&s->changed_configs, BYTES_NULL, false); i != NULL;
         i = pmap_next(&s->changed_configs, i->key, false)) {
        struct config_change *c = &s->config_changes[n++];

        c->type = (enum config_resource)i->key.ptr[0];
        c->name = (struct str){(const char *)i->key.ptr + 1, i->key.len - 1};
    }
    s->delta.configs = s->config_changes;
    s->delta.config_count = n;
    s->delta.before = s->before;
    s->delta.after = s->after;
    s->delta.brokers_changed = s->brokers_changed;
    s->delta.links_changed = s->links_changed;
    s->delta.features_changed = s->features_changed;
    s->delta.coordinators_changed = s->coordinators_changed;
#ifndef NDEBUG
    fsm_invariants_of_kept_deletions(&s->delta);
    fsm_invariants_of_claims(&s->delta);
#endif
    return &s->delta;
}

void fsm_step_free(struct fsm_step *s)
{
    free(s->fenced);
    free(s->topic_changes);
    free(s->config_changes);
    pmap_drop(&s->changed_topics);
    pmap_drop(&s->changed_configs);
    image_unref(s->before);
    image_unref(s->after);
    free(s);
}

/* ---- commands ---- */

MetaOutcome *check_broker_epoch(const struct fsm_step *s, int32_t node, int64_t epoch)
{
    const struct broker_image *b = image_broker(s->after, node);

    if (b == NULL)
        return outcome_new(ERR_BROKER_ID_NOT_REGISTERED, "Broker ID %d is not currently registered",
                           node);
    if (b->epoch != epoch)
        return outcome_new(ERR_STALE_BROKER_EPOCH,
                           "Expected broker epoch %lld, but got broker epoch %lld",
                           (long long)b->epoch, (long long)epoch);
    return NULL;
}
