/* tests/support/c/link_commands.h -- the commands of cluster links, for meta_do(). */
#ifndef FLUXMQ_TESTS_LINK_COMMANDS_H
#define FLUXMQ_TESTS_LINK_COMMANDS_H

#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_link.h"
#include "tests/support/c/meta_fixture.h"

#define LINK_NAME    "old"
#define LINK_UNIX_MS INT64_C(1800000000000)
#define STEP(name)   META_MOVE_MIRRORS__STEP__##name
#define GO(name)     META_REVERSE_MIRRORS__TOPIC__STEP__##name
#define REPORT(name) META_MIRROR_REPORTS__ITEM__KIND__##name

UNUSED static const struct link_image *link_of(const struct meta *m)
{
    return link_table_find(image_links(m->image), STR_LIT(LINK_NAME));
}

UNUSED static const struct uuid *id_of(const struct meta *m, const char *topic)
{
    return &image_topic(m->image, str_from(topic))->id;
}

UNUSED static const struct mirror_image *mirror_of(const struct meta *m, const char *topic)
{
    return link_table_mirror(image_links(m->image), id_of(m, topic));
}

UNUSED static struct mirror_partition mirror_partition_of(const struct meta *m, const char *topic,
                                                          int32_t partition)
{
    return link_table_partition(image_links(m->image), id_of(m, topic), partition);
}

UNUSED static MetaCommand *put_link(const char *name, uint64_t revision)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_PUT_LINK);
    MetaPutLink *p = c->put_link = xmalloc(sizeof *p);

    meta_put_link__init(p);
    p->name = xstrdup(name);
    p->revision = revision;
    p->settings = xmalloc(sizeof *p->settings);
    meta_link_settings__init(p->settings);
    p->settings->source = xstrdup("kafka:9092");
    p->settings->topics = xstrdup(".*");
    return c;
}

UNUSED static MetaCommand *delete_link(void)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_DELETE_LINK);

    c->delete_link = xmalloc(sizeof *c->delete_link);
    meta_delete_link__init(c->delete_link);
    c->delete_link->name = xstrdup(LINK_NAME);
    return c;
}

/* Makes the command one of the link's current coordinator. */
UNUSED static MetaCommand *by_link(const struct meta *m, MetaCommand *c)
{
    struct group_shard shard = image_groups(m->image)->shards[group_shard_of(STR_LIT(LINK_NAME))];

    c->node = shard.node;
    c->link = xmalloc(sizeof *c->link);
    meta_link_fence__init(c->link);
    c->link->name = xstrdup(LINK_NAME);
    c->link->id = link_of(m)->id;
    c->link->coordinator_epoch = shard.epoch;
    c->link->unix_ms = LINK_UNIX_MS;
    return c;
}

UNUSED static MetaCommand *link_round(const struct meta *m, const char *source_cluster_id)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_LINK_ROUND);

    c->link_round = xmalloc(sizeof *c->link_round);
    meta_link_round__init(c->link_round);
    c->link_round->source_cluster_id = xstrdup(source_cluster_id);
    return by_link(m, c);
}

UNUSED static MetaCommand *create_mirror(const struct meta *m, const char *name, int32_t partitions)
{
    MetaCommand *c = create_topic(name, partitions, 1);

    topic_of(c)->source_topic_id = binary_id(200, (uint8_t)name[0]);
    return by_link(m, c);
}

/* `topic` may be NULL. */
UNUSED static MetaCommand *move_mirrors(MetaMoveMirrors__Step step, const char *topic)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_MOVE_MIRRORS);
    MetaMoveMirrors *move = c->move_mirrors = xmalloc(sizeof *move);

    meta_move_mirrors__init(move);
    move->link = xstrdup(LINK_NAME);
    move->step = step;
    move->timeout_ms = 90000;
    move->unix_ms = LINK_UNIX_MS + 1;
    move->reason = xstrdup("the reason");
    if (topic != NULL) {
        move->n_topics = 1;
        move->topics = xmalloc(sizeof *move->topics);
        move->topics[0] = xstrdup(topic);
    }
    return c;
}

/* A report of the partition's current leader. */
UNUSED static MetaCommand *mirror_report(const struct meta *m, const char *topic, int32_t partition,
                                         MetaMirrorReports__Item__Kind kind, int64_t offset)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_MIRROR_REPORTS);
    MetaMirrorReports *r = c->mirror_reports = xmalloc(sizeof *r);
    MetaMirrorReports__Item *item = xmalloc(sizeof *item);

    meta_mirror_reports__init(r);
    meta_mirror_reports__item__init(item);
    r->n_items = 1;
    r->items = xmalloc(sizeof *r->items);
    r->items[0] = item;
    item->topic_id = binary(id_of(m, topic), sizeof(struct uuid));
    item->partition = partition;
    item->leader_epoch = partition_of(m, topic, partition)->leader_epoch;
    item->kind = kind;
    item->offset = offset;
    item->source_epoch = 7;
    item->previous_source_epoch = 5;
    item->reason = xstrdup("it has diverged");
    c->node = partition_of(m, topic, partition)->leader;
    return c;
}

/* Copies one offset of partition 0. */
UNUSED static MetaCommand *link_offset(const struct meta *m, const char *group, const char *topic,
                                       int64_t offset)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_LINK_OFFSETS);
    MetaLinkOffsets *o = c->link_offsets = xmalloc(sizeof *o);
    MetaLinkOffsets__Group *g = xmalloc(sizeof *g);
    MetaLinkOffsets__Topic *t = xmalloc(sizeof *t);

    meta_link_offsets__init(o);
    meta_link_offsets__group__init(g);
    meta_link_offsets__topic__init(t);
    o->n_groups = g->n_topics = t->n_partitions = t->n_offsets = 1;
    o->groups = xmalloc(sizeof *o->groups);
    o->groups[0] = g;
    g->id = xstrdup(group);
    g->topics = xmalloc(sizeof *g->topics);
    g->topics[0] = t;
    t->topic_id = binary(id_of(m, topic), sizeof(struct uuid));
    t->partitions = xcalloc(1, sizeof *t->partitions);
    t->offsets = xmalloc(sizeof *t->offsets);
    t->offsets[0] = offset;
    return by_link(m, c);
}

/* A step of `link reverse`. Both partitions end at 10. The first one matches up to `offset`. */
UNUSED static MetaCommand *reverse(const struct meta *m, const char *topic,
                                   MetaReverseMirrors__Topic__Step step, int64_t offset)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_REVERSE_MIRRORS);
    MetaReverseMirrors *r = c->reverse_mirrors = xmalloc(sizeof *r);
    MetaReverseMirrors__Topic *t = xmalloc(sizeof *t);

    meta_reverse_mirrors__init(r);
    meta_reverse_mirrors__topic__init(t);
    r->link = xstrdup(LINK_NAME);
    r->link_id = link_of(m)->id;
    r->source_cluster_id = xstrdup("source");
    r->n_topics = 1;
    r->topics = xmalloc(sizeof(MetaReverseMirrors__Topic *));
    r->topics[0] = t;
    t->topic_id = binary(id_of(m, topic), sizeof(struct uuid));
    t->step = step;
    t->source_topic_id = binary_id(9, 9);
    t->source_sealed_unix_ms = 77;
    t->n_leader_epochs = t->n_ends = t->n_offsets = 2;
    t->leader_epochs = xcalloc(2, sizeof *t->leader_epochs);
    t->ends = xcalloc(2, sizeof *t->ends);
    t->offsets = xcalloc(2, sizeof *t->offsets);
    for (int32_t p = 0; p < 2; p++) {
        t->leader_epochs[p] = partition_of(m, topic, p)->leader_epoch;
        t->ends[p] = 10;
        t->offsets[p] = p == 0 ? offset : 10;
    }
    return c;
}

/* One node with the link, which has reached its source. */
UNUSED static struct meta *link_meta_new(void)
{
    struct meta *m = meta_new(1);
    struct image *i = image_edit(m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), LINKS_LEVEL);
    image_unref(m->image);
    m->image = i;
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE); /* Unfencing assigns the coordinators. */
    assert_int_equal(meta_do(m, unfence(m, 1)), ERR_NONE);
    assert_int_equal(meta_do(m, put_link(LINK_NAME, 0)), ERR_NONE);
    assert_int_equal(meta_do(m, link_round(m, "source")), ERR_NONE);
    return m;
}

#endif
