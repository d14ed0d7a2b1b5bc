#include "protocol/wire/fetch_tags.h"

#include <string.h>

#include "protocol/wire/own_tags.h"

#define TAG_TOKEN           28001
#define TAG_DURABLE_END     28002
#define TAG_WANTS_PRODUCERS 28003
#define TAG_PRODUCERS       28004
#define TAG_LEADER          28005

static const uint8_t *find_tag(const struct unknown_tags *tags, uint32_t tag, int32_t size)
{
    const struct bytes *value = own_tag_find(tags, tag);

    return value != NULL && value->len == size ? value->ptr : NULL;
}

bool fetch_tags_set_token(struct arena *a, struct fetch_request *q, const struct uuid *token)
{
    return own_tag_add(a, &q->unknown_tags, TAG_TOKEN, token->b, sizeof token->b);
}

bool fetch_tags_set_leader(struct arena *a, struct fetch_request *q, int32_t node)
{
    uint8_t value[4];

    store_be32(value, (uint32_t)node);
    return own_tag_add(a, &q->unknown_tags, TAG_LEADER, value, sizeof value);
}

bool fetch_tags_set_durable_end(struct arena *a, struct fetch_request_fetch_partition *p,
                                int64_t durable_end_offset)
{
    uint8_t value[8];

    store_be64(value, (uint64_t)durable_end_offset);
    return own_tag_add(a, &p->unknown_tags, TAG_DURABLE_END, value, sizeof value);
}

bool fetch_tags_set_wants_producers(struct arena *a, struct fetch_request_fetch_partition *p)
{
    return own_tag_add(a, &p->unknown_tags, TAG_WANTS_PRODUCERS, "", 0);
}

bool fetch_tags_set_producers(struct arena *a, struct fetch_response_partition_data *p,
                              const uint8_t *snapshot, size_t size)
{
    return own_tag_add(a, &p->unknown_tags, TAG_PRODUCERS, snapshot, size);
}

bool fetch_tags_token(const struct fetch_request *q, struct uuid *out)
{
    const uint8_t *p = find_tag(q->unknown_tags, TAG_TOKEN, (int32_t)sizeof out->b);

    if (p != NULL)
        memcpy(out->b, p, sizeof out->b);
    return p != NULL;
}

int32_t fetch_tags_leader(const struct fetch_request *q)
{
    const uint8_t *v = find_tag(q->unknown_tags, TAG_LEADER, 4);

    return v != NULL ? (int32_t)load_be32(v) : -1;
}

int64_t fetch_tags_durable_end(const struct fetch_request_fetch_partition *p)
{
    const uint8_t *v = find_tag(p->unknown_tags, TAG_DURABLE_END, 8);
    int64_t end = v != NULL ? (int64_t)load_be64(v) : -1;

    return end >= 0 ? end : -1;
}

bool fetch_tags_wants_producers(const struct fetch_request_fetch_partition *p)
{
    return own_tag_find(p->unknown_tags, TAG_WANTS_PRODUCERS) != NULL;
}

const struct bytes *fetch_tags_producers(const struct fetch_response_partition_data *p)
{
    return own_tag_find(p->unknown_tags, TAG_PRODUCERS);
}
