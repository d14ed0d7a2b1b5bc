/* broker/handlers/groups/commit.c -- see commit.h. */
#include "broker/handlers/groups/commit.h"

#include "broker/context/node_context.h"
#include "broker/handlers/partitions/target.h"
#include "broker/network/authorize.h"
#include "protocol/base/utf8.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/stale_position.h"

bool commit_topic_begin(struct commit_topic *t, struct request *r, enum err refusal,
                        struct str name, const struct uuid *id, int32_t partition_count)
{
    MetaCommitOffsets__Topic *to = arena_alloc(&r->arena, sizeof *to);
    size_t count = (size_t)partition_count;

    *t = (struct commit_topic){.metadata_max = config_number(r->home->config, request_image(r),
                                                             "offset.metadata.max.bytes"),
                               .image = target_topic(r, name, id),
                               .error = refusal,
                               .offsets = to};
    if (t->error == ERR_NONE)
        t->error = id != NULL ? authorize_topic_id(r, ACL_READ, id, t->image)
                              : authorize(r, ACL_READ, ACL_TOPIC, name);
    if (t->error == ERR_NONE && t->image == NULL)
        t->error = id != NULL ? ERR_UNKNOWN_TOPIC_ID : ERR_UNKNOWN_TOPIC_OR_PARTITION;
    if (to == NULL)
        return false;
    meta_commit_offsets__topic__init(to);
    to->partitions = arena_array(&r->arena, count, sizeof *to->partitions);
    to->offsets = arena_array(&r->arena, count, sizeof *to->offsets);
    to->leader_epochs = arena_array(&r->arena, count, sizeof *to->leader_epochs);
    to->metadata = arena_array(&r->arena, count, sizeof *to->metadata);
    to->topic_id.data = arena_alloc(&r->arena, sizeof(struct uuid));
    if (to->partitions == NULL || to->offsets == NULL || to->leader_epochs == NULL ||
        to->metadata == NULL || to->topic_id.data == NULL)
        return false;
    if (t->image != NULL) {
        to->topic_id.len = sizeof t->image->id.b;
        memcpy(to->topic_id.data, t->image->id.b, to->topic_id.len);
    }
    return true;
}

enum err commit_topic_add(struct commit_topic *t, int32_t partition,
                          const struct committed_offset *o)
{
    MetaCommitOffsets__Topic *to = t->offsets;
    size_t n = to->n_partitions;

    if (t->error != ERR_NONE)
        return t->error;
    if (topic_partition(t->image, partition) == NULL)
        return ERR_UNKNOWN_TOPIC_OR_PARTITION;
    /* Despite its name, Kafka applies this limit to the length of a Java string. */
    if (utf8_java_length(o->metadata) > t->metadata_max)
        return ERR_OFFSET_METADATA_TOO_LARGE;
    to->partitions[n] = partition;
    to->offsets[n] = o->offset;
    to->leader_epochs[n] = o->leader_epoch;
    to->metadata[n] = proto_borrow(o->metadata);
    to->n_partitions = to->n_offsets = to->n_leader_epochs = n + 1;
    if (o->metadata.len > 0 || to->n_metadata > 0) /* if all are empty, the command omits them */
        to->n_metadata = n + 1;
    return ERR_NONE;
}

void commit_topic_end(const struct commit_topic *t, MetaCommitOffsets *c)
{
    if (t->offsets->n_partitions > 0)
        c->topics[c->n_topics++] = t->offsets;
}

/* A member commits with the epoch that it knows, while the group may be in the next one already.
 * That is valid for the partitions that the member has held all along. */
static bool has_held_all(struct live_group *g, struct str member_id, int32_t epoch,
                         const MetaCommitOffsets *c)
{
    const struct image *i = group_image_now(g);

    for (size_t t = 0; t < c->n_topics; t++) {
        const MetaCommitOffsets__Topic *topic = c->topics[t];
        struct topic_partition at;

        memcpy(at.topic.b, topic->topic_id.data, sizeof at.topic.b);
        for (size_t p = 0; p < topic->n_partitions; p++) {
            at.partition = topic->partitions[p];
            if (!group_has_held(group_of(g), i, member_id, epoch, &at))
                return false;
        }
    }
    return true;
}

enum err commit_check_member(struct live_group *g, struct str member_id, struct str instance_id,
                             int32_t generation, const MetaCommitOffsets *c)
{
    struct group *core = group_of(g);
    enum err e = group_on_commit(core, member_id, instance_id, generation, group_now_ns(g));

    if ((e == ERR_STALE_MEMBER_EPOCH || e == ERR_ILLEGAL_GENERATION) &&
        core->kind != GROUP_CLASSIC && has_held_all(g, member_id, generation, c))
        return ERR_NONE;
    return e;
}

static bool exceeds_limit(const struct image *i, struct str group,
                          const MetaCommitOffsets__Topic *t)
{
    struct topic_partition at;
    const struct topic_image *topic =
        proto_uuid(&t->topic_id, &at.topic) ? image_topic_by_id(i, &at.topic) : NULL;

    for (size_t k = 0; topic != NULL && k < t->n_partitions; k++) {
        at.partition = t->partitions[k];

        const struct partition_image *p =
            t->leader_epochs[k] <= 0 ? topic_partition(topic, at.partition) : NULL;

        if (p == NULL)
            continue;

        struct committer from = stale_position_committer(i, group, &at, p, t->leader_epochs[k]);

        if (t->offsets[k] > stale_position_commit_limit(p, &from, t->leader_epochs[k]))
            return true;
    }
    return false;
}

bool commit_rebalance_after_loss(struct live_group *g, struct str group, const MetaCommitOffsets *c)
{
    if (group_member_count(group_of(g)) == 0)
        return false;
    for (size_t t = 0; t < c->n_topics; t++) {
        if (!exceeds_limit(group_image_now(g), group, c->topics[t]))
            continue;
        group_on_log_loss(group_of(g), group_now_ns(g), group_output(g));
        group_carry_out(g);
        return true;
    }
    return false;
}
