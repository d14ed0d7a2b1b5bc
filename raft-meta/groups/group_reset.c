/* raft-meta/groups/group_reset.c -- see group_reset.h. */
#include "raft-meta/groups/group_reset.h"

#include <stdlib.h>

#include "meta_group.pb-c.h"

static void store(struct group_table *t, struct str id, uint8_t key, const ProtobufCMessage *m)
{
    uint8_t *value = xmalloc(protobuf_c_message_get_packed_size(m) + 1);
    size_t size = protobuf_c_message_pack(m, value);

    group_table_put_record(t, id, (struct bytes){&key, 1},
                           (struct bytes){value, to_int32_checked((int64_t)size)});
    free(value);
}

static void store_alone(struct group_table *t, struct str id, uint8_t key,
                        const ProtobufCMessage *m)
{
    group_table_clear_records(t, id);
    store(t, id, key, m);
}

/* The application may have changed since the backup, so the old topology is only kept for
 * descriptions, until a member joins. */
static void add_streams_records(struct group_table *t, const struct group_image *stored)
{
    uint8_t key = GROUP_RECORD_TOPOLOGY;
    struct bytes topology = group_image_record(stored, (struct bytes){&key, 1});
    MetaStreamsGroup streams = META_STREAMS_GROUP__INIT;

    streams.may_replace_topology = true;
    store(t, group_image_id(stored), GROUP_RECORD_STREAMS, &streams.base);
    if (topology.len >= 0)
        group_table_put_record(t, group_image_id(stored), (struct bytes){&key, 1}, topology);
}

static void reset_classic(struct group_table *t, const struct group_image *stored,
                          struct group_summary to)
{
    uint8_t key = GROUP_RECORD_CLASSIC;
    struct bytes value = group_image_record(stored, (struct bytes){&key, 1});
    MetaClassicGroup *before = meta_classic_group__unpack(NULL, (size_t)value.len, value.ptr);
    MetaClassicGroup empty = META_CLASSIC_GROUP__INIT;

    CHECK(before != NULL);
    empty.generation = to.generation;
    empty.state = CLASSIC_EMPTY;
    empty.state_ms = to.state_ms;
    empty.protocol_type = before->protocol_type;
    store_alone(t, group_image_id(stored), key, &empty.base);
    meta_classic_group__free_unpacked(before, NULL);
}

void group_reset(struct group_table *t, const struct group_image *stored, struct group_summary to)
{
    MetaConsumerGroup consumer = META_CONSUMER_GROUP__INIT;
    MetaShareGroup share = META_SHARE_GROUP__INIT;

    switch (group_stored_kind(stored)) {
    case GROUP_CLASSIC:
        reset_classic(t, stored, to);
        break;
    case GROUP_CONSUMER:
    case GROUP_STREAMS:
        consumer.epoch = consumer.target_epoch = to.generation;
        consumer.state_ms = to.state_ms;
        store_alone(t, group_image_id(stored), GROUP_RECORD_CONSUMER, &consumer.base);
        if (group_stored_kind(stored) == GROUP_STREAMS)
            add_streams_records(t, stored);
        break;
    case GROUP_SHARE:
        share.epoch = share.assignment_epoch = to.generation;
        share.state_ms = to.state_ms;
        store_alone(t, group_image_id(stored), GROUP_RECORD_SHARE, &share.base);
        break;
    }
}
