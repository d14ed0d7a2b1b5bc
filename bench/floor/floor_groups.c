#include "bench/floor/floor_groups.h"

#include "protocol/wire/api.h"

bool floor_groups_find_coordinator(struct floor_connection *c, const void *request, void *response)
{
    struct find_coordinator_response *out = response;

    (void)request;
    out->node_id = 1;
    out->host = STR_LIT(FLOOR_HOST);
    out->port = c->floor->ports[0];
    return true;
}

bool floor_groups_join(struct floor_connection *c, const void *request, void *response)
{
    const struct join_group_request *in = request;
    struct join_group_response *out = response;

    if (in->protocols.n < 1 || !CODEC_ARRAY(&c->floor->arena, out->members, 1,
                                            join_group_response_join_group_response_member))
        return false;
    out->generation_id = 1;
    out->protocol_name = in->protocols.v->name;
    out->leader = out->member_id = out->members.v->member_id = STR_LIT("member");
    out->members.v->metadata = in->protocols.v->metadata;
    return true;
}

bool floor_groups_sync(struct floor_connection *c, const void *request, void *response)
{
    const struct sync_group_request *in = request;
    struct sync_group_response *out = response;

    (void)c;
    if (in->assignments.n != 1)
        return false;
    out->assignment = in->assignments.v->assignment;
    return true;
}

/* For Heartbeat and LeaveGroup. */
bool floor_groups_agree(struct floor_connection *c, const void *request, void *response)
{
    (void)c;
    (void)request;
    (void)response;
    return true;
}

bool floor_groups_commit(struct floor_connection *c, const void *request, void *response)
{
    const struct offset_commit_request *in = request;
    struct offset_commit_response *out = response;
    struct arena *arena = &c->floor->arena;

    if (!CODEC_ARRAY(arena, out->topics, in->topics.n,
                     offset_commit_response_offset_commit_response_topic))
        return false;
    for (int32_t i = 0; i < in->topics.n; i++) {
        const struct offset_commit_request_offset_commit_request_topic *t = &in->topics.v[i];

        out->topics.v[i].name = t->name;
        if (!CODEC_ARRAY(arena, out->topics.v[i].partitions, t->partitions.n,
                         offset_commit_response_offset_commit_response_partition))
            return false;
        for (int32_t k = 0; k < t->partitions.n; k++)
            out->topics.v[i].partitions.v[k].partition_index = t->partitions.v[k].partition_index;
    }
    return true;
}

bool floor_groups_fetch_offsets(struct floor_connection *c, const void *request, void *response)
{
    const struct offset_fetch_request *in = request;
    struct offset_fetch_response *out = response;
    struct arena *arena = &c->floor->arena;

    if (!CODEC_ARRAY(arena, out->topics, in->topics.n,
                     offset_fetch_response_offset_fetch_response_topic))
        return false;
    for (int32_t i = 0; i < in->topics.n; i++) {
        const struct offset_fetch_request_offset_fetch_request_topic *t = &in->topics.v[i];

        out->topics.v[i].name = t->name;
        if (!CODEC_ARRAY(arena, out->topics.v[i].partitions, t->partition_indexes.n,
                         offset_fetch_response_offset_fetch_response_partition))
            return false;
        for (int32_t k = 0; k < t->partition_indexes.n; k++) {
            out->topics.v[i].partitions.v[k].partition_index = t->partition_indexes.v[k];
            out->topics.v[i].partitions.v[k].committed_offset = -1;
        }
    }
    return true;
}
