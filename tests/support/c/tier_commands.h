/* tests/support/c/tier_commands.h -- the commands of tiered storage, for meta_fixture.h.
 *
 * They name the topic "t", with the epochs and the folder of the fixture's present image.
 */
#ifndef FLUXMQ_TESTS_TIER_COMMANDS_H
#define FLUXMQ_TESTS_TIER_COMMANDS_H

#include "raft-meta/fsm/fsm_tier_topic.h"
#include "raft-meta/image/tier_table.h"
#include "tests/support/c/meta_fixture.h"

UNUSED static void *tier_message(const ProtobufCMessageDescriptor *d)
{
    void *message = xmalloc(d->sizeof_message);

    d->message_init(message);
    return message;
}

UNUSED static void *tier_list_of(void *message)
{
    void **list = (void **)xmalloc(sizeof(void *));

    *list = message;
    return (void *)list;
}

/* Returns NULL if the topic is not tiered. */
UNUSED static const struct tier_topic *tiered(const struct meta *m, const char *topic)
{
    const struct topic_image *t = image_topic(m->image, str_from(topic));

    return t != NULL ? tier_table_topic(image_tiers(m->image), &t->id) : NULL;
}

UNUSED static struct tier_partition tier_state_of(const struct meta *m, int32_t partition)
{
    return tier_table_partition(image_tiers(m->image), &tiered(m, "t")->topic_id, partition);
}

UNUSED static MetaCommand *with_feature(MetaCommand *c, const char *name, int32_t max)
{
    MetaRegisterBroker *r = c->register_broker;
    MetaFeatureRange *f = tier_message(&meta_feature_range__descriptor);

    f->name = xstrdup(name);
    f->max = max;
    r->features =
        (MetaFeatureRange **)xrealloc((void *)r->features, (r->n_features + 1) * sizeof(void *));
    r->features[r->n_features++] = f;
    return c;
}

UNUSED static MetaCommand *register_with_store(int32_t node, uint8_t life, bool has_store)
{
    MetaCommand *c = with_feature(register_broker(node, life), "fluxmq.version", INT16_MAX);

    return has_store ? with_feature(c, TIER_FEATURE, 0) : c;
}

UNUSED static MetaCommand *raise_level(int32_t level)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_UPDATE_FEATURES);
    MetaUpdateFeatures__Update *u = tier_message(&meta_update_features__update__descriptor);

    u->name = xstrdup("fluxmq.version");
    u->level = u->supported_max = level;
    u->upgrade_type = 1;
    c->update_features = tier_message(&meta_update_features__descriptor);
    c->update_features->updates = (MetaUpdateFeatures__Update **)tier_list_of(u);
    c->update_features->n_updates = 1;
    return c;
}

/* Gives the store to the nodes 1 to 3 of meta_new(3), and finalizes the level. */
UNUSED static void tier_prepare(struct meta *m, int32_t level)
{
    for (int32_t node = 1; node <= 3; node++)
        assert_int_equal(meta_do(m, register_with_store(node, 1, true)), ERR_NONE);
    assert_int_equal(meta_do(m, raise_level(level)), ERR_NONE);
}

/* Node 1 leads every partition, and the nodes 2 and 3 follow. */
UNUSED static MetaCommand *create_tiered(const char *name, int32_t partitions)
{
    MetaCommand *c = create_topic(name, -1, -1);

    for (int32_t p = 0; p < partitions; p++)
        add_manual(c, p, 3, 1, 2, 3);
    add_config(c, TIER_ENABLE_KEY, "true");
    return c;
}

UNUSED static MetaTierState *manifest_of(uint64_t generation, int64_t end_offset, int32_t end_epoch)
{
    MetaTierState *state = tier_message(&meta_tier_state__descriptor);

    state->generation = generation;
    state->manifest_id = 7 * generation;
    state->end_offset = end_offset;
    state->size_bytes = end_offset / 2;
    state->end_epoch = end_epoch;
    return state;
}

UNUSED static MetaCommand *tier_owner(uint8_t token, bool is_claim)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_TIER_OWNER);

    c->tier_owner = tier_message(&meta_tier_owner__descriptor);
    c->tier_owner->token = binary_id(token, 0);
    c->tier_owner->is_claim = is_claim;
    return c;
}

/* The leader raises the start offset. */
UNUSED static MetaCommand *tier_trim(const struct meta *m, int32_t partition, int64_t start_offset)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_TIER_ADVANCE);
    MetaTierAdvance__Item *item = tier_message(&meta_tier_advance__item__descriptor);
    const struct partition_image *p = partition_of(m, "t", partition);

    item->topic_id = binary(tiered(m, "t")->topic_id.b, sizeof(struct uuid));
    item->folder = binary(tiered(m, "t")->folder.b, sizeof(struct uuid));
    item->partition = partition;
    item->leader_epoch = p->leader_epoch;
    item->start_offset = start_offset;
    c->node = p->leader;
    c->broker_epoch = image_broker(m->image, p->leader)->epoch;
    c->tier_advance = tier_message(&meta_tier_advance__descriptor);
    c->tier_advance->items = (MetaTierAdvance__Item **)tier_list_of(item);
    c->tier_advance->n_items = 1;
    return c;
}

/* The leader commits the next manifest. */
UNUSED static MetaCommand *tier_upload(const struct meta *m, int32_t partition, int64_t end_offset)
{
    MetaCommand *c = tier_trim(m, partition, 0);
    MetaTierAdvance__Item *item = c->tier_advance->items[0];
    const struct tier_owner owner = tier_table_owner(image_tiers(m->image));

    item->manifest =
        manifest_of(tier_state_of(m, partition).generation + 1, end_offset, item->leader_epoch);
    item->owner = binary(owner.token.b, sizeof owner.token);
    return c;
}

/* It owns `state` from then on. */
UNUSED static MetaCommand *tier_adopt(const struct meta *m, int32_t partition, MetaTierState *state)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_TIER_ADOPT);
    MetaTierAdopt__Item *item = tier_message(&meta_tier_adopt__item__descriptor);

    item->topic_id = binary(tiered(m, "t")->topic_id.b, sizeof(struct uuid));
    item->folder = binary(tiered(m, "t")->folder.b, sizeof(struct uuid));
    item->partition = partition;
    item->expected_generation = tier_state_of(m, partition).generation;
    item->state = state;
    c->tier_adopt = tier_message(&meta_tier_adopt__descriptor);
    c->tier_adopt->items = (MetaTierAdopt__Item **)tier_list_of(item);
    c->tier_adopt->n_items = 1;
    return c;
}

UNUSED static MetaCommand *tier_folder(struct uuid folder, MetaTierFolder__Step step,
                                       int64_t retired_ms)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_TIER_FOLDER);

    c->tier_folder = tier_message(&meta_tier_folder__descriptor);
    c->tier_folder->folder = binary(folder.b, sizeof folder);
    c->tier_folder->step = step;
    c->tier_folder->retired_ms = retired_ms;
    return c;
}

/* Restores a topic with one partition. It owns `state` from then on. */
UNUSED static MetaCommand *tier_restore(const char *name, struct uuid folder, MetaTierState *state)
{
    MetaCommand *c = create_tiered(name, 1);
    MetaTierRestore *r = topic_of(c)->restore = tier_message(&meta_tier_restore__descriptor);

    r->folder = binary(folder.b, sizeof folder);
    r->partitions = (MetaTierState **)tier_list_of(state);
    r->n_partitions = 1;
    return c;
}

#endif
