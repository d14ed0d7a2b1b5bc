#include "raft-meta/groups/consumer_protocol.h"

#include <stdlib.h>
#include <string.h>

#include "messages.h"

#define VERSION_MAX          ((int16_t)3)
#define ASSIGNMENT_BYTES_MAX (16u << 20) /* decoded */

static void add_partitions(struct partition_set *s, const struct image *i, struct str topic,
                           const struct int32_array *partitions)
{
    const struct topic_image *t = image_topic(i, topic);

    for (int32_t p = 0; t != NULL && p < partitions->n; p++) {
        if (topic_partition(t, partitions->v[p]) != NULL)
            partition_set_add(s, &(struct topic_partition){t->id, partitions->v[p]});
    }
}

bool consumer_subscription_read(struct bytes bytes, const struct image *i, struct arena *a,
                                struct consumer_subscription *out)
{
    struct consumer_protocol_subscription said;
    size_t used;
    int16_t version;

    if (bytes.len < 2)
        return false;
    version = (int16_t)load_be16(bytes.ptr);
    if (version < 0 || codec_decode(&consumer_protocol_subscription_desc,
                                    version > VERSION_MAX ? VERSION_MAX : version, bytes.ptr + 2,
                                    (size_t)bytes.len - 2, a, &said, &used) != ERR_NONE)
        return false;
    *out = (struct consumer_subscription){.version = version,
                                          .topics = said.topics.v,
                                          .topic_count = said.topics.n,
                                          .rack = said.rack_id};
    for (int32_t t = 0; t < said.owned_partitions.n; t++)
        add_partitions(&out->owned, i, said.owned_partitions.v[t].topic,
                       &said.owned_partitions.v[t].partitions);
    partition_set_end(&out->owned);
    return true;
}

uint8_t *consumer_assignment_write(const struct partition_set *s, const struct image *i,
                                   int16_t version, size_t *size)
{
    struct consumer_protocol_assignment_topic_partition *topics =
        xcalloc((size_t)s->n + 1, sizeof *topics);
    int32_t *partitions = xcalloc((size_t)s->n + 1, sizeof *partitions), n = 0;
    struct consumer_protocol_assignment said;
    struct ioqueue out;
    uint8_t *bytes;

    for (int32_t p = 0; p < s->n; p++) {
        const struct topic_image *t = image_topic_by_id(i, &s->v[p].topic);

        if (t == NULL)
            continue;
        if (n == 0 || !str_eq(topics[n - 1].topic, t->name)) {
            topics[n].topic = t->name;
            topics[n++].partitions.v = &partitions[p];
        }
        topics[n - 1].partitions.v[topics[n - 1].partitions.n++] = s->v[p].partition;
    }
    codec_init(&consumer_protocol_assignment_desc, &said);
    said.assigned_partitions.v = topics;
    said.assigned_partitions.n = n;
    ioqueue_init(&out);
    if (version > VERSION_MAX)
        version = VERSION_MAX;
    if (version < 0) /* from a protocol of the member that was not chosen, and so never parsed */
        version = 0;
    CHECK(codec_encode(&consumer_protocol_assignment_desc, version, &said, &out) == ERR_NONE);
    *size = 2 + out.bytes_total;
    bytes = xmalloc(*size);
    store_be16(bytes, (uint16_t)version);
    for (size_t k = 0, at = 2; k < out.count; k++) {
        const struct ioslice *slice = ioqueue_at(&out, k);

        memcpy(bytes + at, slice->buf->ptr + slice->offset, slice->len);
        at += slice->len;
    }
    ioqueue_deinit(&out);
    free(topics);
    free(partitions);
    return bytes;
}

enum err consumer_assignment_read(struct bytes bytes, const struct image *i,
                                  struct partition_set *out)
{
    struct consumer_protocol_assignment said;
    struct arena a;
    size_t used;
    enum err e = ERR_NONE;

    if (bytes.len <= 0) /* nothing was assigned */
        return ERR_NONE;
    if (bytes.len < 2 || (int16_t)load_be16(bytes.ptr) < 0)
        return ERR_MALFORMED;
    arena_init(&a, ASSIGNMENT_BYTES_MAX);
    if (codec_decode(&consumer_protocol_assignment_desc, 0, bytes.ptr + 2, (size_t)bytes.len - 2,
                     &a, &said, &used) != ERR_NONE)
        e = ERR_MALFORMED;
    else if (said.user_data.len > 0)
        e = ERR_UNSUPPORTED_ASSIGNOR;
    for (int32_t t = 0; e == ERR_NONE && t < said.assigned_partitions.n; t++)
        add_partitions(out, i, said.assigned_partitions.v[t].topic,
                       &said.assigned_partitions.v[t].partitions);
    partition_set_end(out);
    arena_deinit(&a);
    return e;
}

void consumer_assignment_add(struct bytes bytes, const struct image *i, struct partition_set *out)
{
    struct consumer_protocol_assignment said;
    struct arena a;
    size_t used;

    if (bytes.len < 2)
        return;
    arena_init(&a, ASSIGNMENT_BYTES_MAX);
    if (codec_decode(&consumer_protocol_assignment_desc, 0, bytes.ptr + 2, (size_t)bytes.len - 2,
                     &a, &said, &used) == ERR_NONE)
        for (int32_t t = 0; t < said.assigned_partitions.n; t++)
            add_partitions(out, i, said.assigned_partitions.v[t].topic,
                           &said.assigned_partitions.v[t].partitions);
    arena_deinit(&a);
}

bool consumer_assignment_has_topic(struct bytes bytes, bool (*test)(void *ctx, struct str topic),
                                   void *ctx)
{
    struct consumer_protocol_assignment said;
    struct arena a;
    size_t used;
    bool found = false;

    if (bytes.len < 2)
        return false;
    arena_init(&a, ASSIGNMENT_BYTES_MAX);
    if (codec_decode(&consumer_protocol_assignment_desc, 0, bytes.ptr + 2, (size_t)bytes.len - 2,
                     &a, &said, &used) == ERR_NONE)
        for (int32_t t = 0; t < said.assigned_partitions.n && !found; t++)
            found = test(ctx, said.assigned_partitions.v[t].topic);
    arena_deinit(&a);
    return found;
}
