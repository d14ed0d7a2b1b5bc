#include "raft-meta/groups/group_subscribed.h"

#include "raft-meta/groups/group.h"
#include "raft-meta/groups/group_assigned.h"

static bool is_of_kind(struct bytes key, uint8_t kind)
{
    return key.len > 0 && key.ptr[0] == kind;
}

static bool has_kind(const struct group_image *g, uint8_t kind)
{
    struct bytes key;
    struct bytes value;

    return group_image_record_next(g, (struct bytes){&kind, 1}, &key, &value) &&
           is_of_kind(key, kind);
}

bool group_has_members(const struct group_image *g)
{
    return has_kind(g, GROUP_RECORD_CLASSIC_MEMBER) || has_kind(g, GROUP_RECORD_CONSUMER_MEMBER) ||
           has_kind(g, GROUP_RECORD_SHARE_MEMBER);
}

static void each_match(struct bytes value, topic_name_fn *fn, void *ctx)
{
    MetaTopicPattern *p = meta_topic_pattern__unpack(NULL, (size_t)value.len, value.ptr);

    if (p == NULL)
        return;
    for (size_t k = 0; k < p->n_topics; k++)
        fn(ctx, (struct str){(const char *)p->topics[k].data, (int32_t)p->topics[k].len});
    meta_topic_pattern__free_unpacked(p, NULL);
}

static void each_in_record(struct bytes key, struct bytes value, topic_name_fn *fn, void *ctx)
{
    if (is_of_kind(key, GROUP_RECORD_TOPIC_LIST))
        topic_list_record_each(value, fn, ctx);
    else if (is_of_kind(key, GROUP_RECORD_PATTERN))
        each_match(value, fn, ctx);
}

static void each_of_kind(const struct group_image *g, uint8_t kind, topic_name_fn *fn, void *ctx)
{
    struct bytes key = {&kind, 1};
    struct bytes value;

    while (group_image_record_next(g, key, &key, &value) && is_of_kind(key, kind))
        each_in_record(key, value, fn, ctx);
}

static void each_input(const struct group_image *g, enum streams_topic_kind kind, topic_name_fn *fn,
                       void *ctx)
{
    struct streams_topology *t = group_streams_stored_topology(g);

    for (int32_t k = 0; t != NULL && k < t->topic_count; k++)
        if (t->topics[k].reader >= 0 && t->topics[k].kind == kind)
            fn(ctx, t->topics[k].name);
    streams_topology_free(t);
}

void group_subscribed_each(const struct group_image *g, topic_name_fn *fn, void *ctx)
{
    if (!group_has_members(g))
        return;
    if (group_stored_kind(g) == GROUP_STREAMS) {
        each_input(g, STREAMS_TOPIC_SOURCE, fn, ctx);
    } else if (group_has_consumers(g)) {
        each_of_kind(g, GROUP_RECORD_PATTERN, fn, ctx);
        each_of_kind(g, GROUP_RECORD_TOPIC_LIST, fn, ctx);
    }
}

void group_subscribed_each_shared(const struct group_image *g, topic_name_fn *fn, void *ctx)
{
    if (has_kind(g, GROUP_RECORD_SHARE_MEMBER))
        each_of_kind(g, GROUP_RECORD_TOPIC_LIST, fn, ctx);
}

void group_subscribed_each_internal(const struct group_image *g, topic_name_fn *fn, void *ctx)
{
    if (group_stored_kind(g) == GROUP_STREAMS && group_has_members(g))
        each_input(g, STREAMS_TOPIC_REPARTITION, fn, ctx);
}

static struct bytes bytes_of(ProtobufCBinaryData d)
{
    return (struct bytes){d.data, (int32_t)d.len};
}

void group_subscribed_each_in(const struct group_image *g, const MetaGroupChange *c,
                              topic_name_fn *fn, void *ctx)
{
    if (c->part != 0) { /* The earlier parts are no longer at hand. */
        if (c->last_part)
            group_subscribed_each(g, fn, ctx);
        return;
    }
    for (size_t k = 0; k < c->n_records; k++) {
        const struct bytes key = bytes_of(c->records[k]->key);

        if (is_of_kind(key, GROUP_RECORD_TOPOLOGY))
            group_subscribed_each(g, fn, ctx);
        else if ((is_of_kind(key, GROUP_RECORD_TOPIC_LIST) ||
                  is_of_kind(key, GROUP_RECORD_PATTERN)) &&
                 group_has_consumers(g))
            each_in_record(key, bytes_of(c->records[k]->value), fn, ctx);
    }
}
