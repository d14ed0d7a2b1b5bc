#include "broker/links/safe_offsets.h"

#include "raft-meta/fsm/link_positions.h"
#include "raft-meta/image/link_table.h"

#define GROUP_BYTES  48 /* beside its id */
#define OFFSET_BYTES 10

static bool reserve(size_t *bytes, struct str group, int32_t partitions)
{
    size_t size = GROUP_BYTES + (size_t)group.len + OFFSET_BYTES * (size_t)partitions;

    if (size > SAFE_OFFSETS_BYTES_MAX - *bytes)
        return false;
    *bytes += size;
    return true;
}

static bool reads_topic(const struct image *i, const struct group_image *g,
                        const struct uuid *topic_id)
{
    struct topic_partition at = {*topic_id, -1};
    struct committed_offset o;

    return link_position_next(i, g, &at, &o) && uuid_eq(&at.topic, topic_id);
}

static bool list_group(struct arena *a, const struct image *i, const struct group_image *g,
                       const struct peer_link_result_peer_topic_log *log,
                       struct peer_link_result_peer_safe_offsets *out)
{
    struct committed_offset o;

    out->group = group_image_id(g);
    if (!CODEC_ARRAY_PLAIN(a, out->offsets, log->partition_count))
        return false;
    for (int32_t p = 0; p < log->partition_count; p++) {
        bool is_there = link_position(i, g, &(struct topic_partition){log->topic_id, p}, &o);

        out->offsets.v[p] = is_there && o.has_safe_offset ? MIN(o.safe_offset, o.offset) : -1;
    }
    return true;
}

void safe_offsets_list(struct arena *a, const struct image *i,
                       struct peer_link_result_peer_topic_log *log, size_t *bytes)
{
    const struct group_table *groups = image_groups(i);
    int32_t count = 0;

    if (log->state != MIRROR_PROMOTED)
        return;
    for (const struct group_image *g = group_table_next(groups, STR_NULL); g != NULL;
         g = group_table_next(groups, group_image_id(g))) {
        if (!reads_topic(i, g, &log->topic_id))
            continue;
        if (!reserve(bytes, group_image_id(g), log->partition_count))
            break;
        count++;
    }
    if (!CODEC_ARRAY(a, log->safe_offsets, count, peer_link_result_peer_safe_offsets))
        count = 0;
    log->safe_offsets.n = 0;
    for (const struct group_image *g = group_table_next(groups, STR_NULL);
         g != NULL && log->safe_offsets.n < count; g = group_table_next(groups, group_image_id(g)))
        if (reads_topic(i, g, &log->topic_id) &&
            list_group(a, i, g, log, &log->safe_offsets.v[log->safe_offsets.n]))
            log->safe_offsets.n++;
}

static MetaSafeOffsets *take_group(struct arena *a,
                                   const struct peer_link_result_peer_safe_offsets *in)
{
    MetaSafeOffsets *g = arena_alloc(a, sizeof *g);
    char *id = arena_array(a, (size_t)in->group.len + 1, 1);
    int64_t *offsets = arena_array(a, (size_t)in->offsets.n, sizeof *offsets);

    if (g == NULL || id == NULL || offsets == NULL)
        return NULL;
    meta_safe_offsets__init(g);
    g->group = memcpy(id, in->group.ptr, (size_t)in->group.len);
    g->n_offsets = (size_t)in->offsets.n;
    g->offsets = memcpy(offsets, in->offsets.v, g->n_offsets * sizeof *offsets);
    return g;
}

struct safe_offsets safe_offsets_take(struct arena *a,
                                      const struct peer_link_result_peer_topic_log *log,
                                      size_t *bytes)
{
    struct safe_offsets out = {0};

    if (log->safe_offsets.n > 0)
        out.groups = arena_array(a, (size_t)log->safe_offsets.n, sizeof(MetaSafeOffsets *));
    for (int32_t k = 0; out.groups != NULL && k < log->safe_offsets.n; k++) {
        const struct peer_link_result_peer_safe_offsets *in = &log->safe_offsets.v[k];

        if (in->group.len <= 0 || in->offsets.n <= 0 ||
            memchr(in->group.ptr, 0, (size_t)in->group.len) != NULL ||
            !reserve(bytes, in->group, in->offsets.n))
            continue;
        out.groups[out.count] = take_group(a, in);
        out.count += out.groups[out.count] != NULL;
    }
    return out;
}
