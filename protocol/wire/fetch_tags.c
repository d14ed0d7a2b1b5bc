#include "protocol/wire/fetch_tags.h"

#include <string.h>

#include "protocol/wire/own_tags.h"

#define TAG_TOKEN           28001
#define TAG_DURABLE_END     28002
#define TAG_WANTS_PRODUCERS 28003
#define TAG_PRODUCERS       28004
#define TAG_LEADER          28005
#define TAG_STALLED_DISK    28008
#define TAG_NO_CONSUMERS    28009
#define TAG_AGES            28097
#define TAG_AWAITS_RECORDS  28098

#define TAG_FOLLOWER_CLEANING  28006
#define TAG_LEADER_CLEANING    28007
#define FOLLOWER_CLEANING_SIZE 25
#define LEADER_CLEANING_SIZE   16

#define TAG_KEEP_ORDER  28099
#define KEEP_ORDER_SIZE 28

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

bool fetch_tags_set_stalled_disk(struct arena *a, struct fetch_request *q)
{
    return own_tag_add(a, &q->unknown_tags, TAG_STALLED_DISK, "", 0);
}

bool fetch_tags_set_no_consumers(struct arena *a, struct fetch_request *q)
{
    return own_tag_add(a, &q->unknown_tags, TAG_NO_CONSUMERS, "", 0);
}

bool fetch_tags_set_awaits_records(struct arena *a, struct fetch_request *q)
{
    return own_tag_add(a, &q->unknown_tags, TAG_AWAITS_RECORDS, "", 0);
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

bool fetch_tags_set_follower_cleaning(struct arena *a, struct fetch_request_fetch_partition *p,
                                      const struct follower_cleaning *c)
{
    uint8_t value[FOLLOWER_CLEANING_SIZE];

    if (follower_cleaning_eq(c, &(struct follower_cleaning){0}))
        return true;
    store_be64(value, (uint64_t)c->cleaned_offset);
    store_be64(value + 8, (uint64_t)c->leader_cleaned_offset);
    store_be64(value + 16, (uint64_t)c->touched_offset);
    value[24] = c->is_unconfirmed;
    return own_tag_add(a, &p->unknown_tags, TAG_FOLLOWER_CLEANING, value, sizeof value);
}

bool fetch_tags_set_leader_cleaning(struct arena *a, struct fetch_response_partition_data *p,
                                    const struct leader_cleaning *c)
{
    uint8_t value[LEADER_CLEANING_SIZE];

    if (c->cleaned_offset == 0 && c->touched_offset == 0)
        return true;
    store_be64(value, (uint64_t)c->cleaned_offset);
    store_be64(value + 8, (uint64_t)c->touched_offset);
    return own_tag_add(a, &p->unknown_tags, TAG_LEADER_CLEANING, value, sizeof value);
}

static int64_t load_offset(const uint8_t *p)
{
    return MAX((int64_t)load_be64(p), INT64_C(0));
}

struct follower_cleaning fetch_tags_follower_cleaning(const struct fetch_request_fetch_partition *p)
{
    const uint8_t *v = find_tag(p->unknown_tags, TAG_FOLLOWER_CLEANING, FOLLOWER_CLEANING_SIZE);

    if (v == NULL)
        return (struct follower_cleaning){0};
    return (struct follower_cleaning){.cleaned_offset = load_offset(v),
                                      .leader_cleaned_offset = load_offset(v + 8),
                                      .touched_offset = load_offset(v + 16),
                                      .is_unconfirmed = v[24] != 0};
}

struct leader_cleaning fetch_tags_leader_cleaning(const struct fetch_response_partition_data *p)
{
    const uint8_t *v = find_tag(p->unknown_tags, TAG_LEADER_CLEANING, LEADER_CLEANING_SIZE);

    if (v == NULL)
        return (struct leader_cleaning){0};
    return (struct leader_cleaning){.cleaned_offset = load_offset(v),
                                    .touched_offset = load_offset(v + 8)};
}

bool fetch_tags_set_keep_order(struct arena *a, struct fetch_response_partition_data *p,
                               const struct keep_order *o)
{
    uint8_t value[KEEP_ORDER_SIZE];

    store_be64(value, (uint64_t)o->from_offset);
    store_be64(value + 8, (uint64_t)o->below_offset);
    store_be64(value + 16, (uint64_t)o->keep_ms);
    store_be32(value + 24, (uint32_t)o->purge_count);
    return own_tag_add(a, &p->unknown_tags, TAG_KEEP_ORDER, value, sizeof value);
}

bool fetch_tags_keep_order(const struct fetch_response_partition_data *p, struct keep_order *out)
{
    const uint8_t *v = find_tag(p->unknown_tags, TAG_KEEP_ORDER, KEEP_ORDER_SIZE);

    if (v != NULL)
        *out = (struct keep_order){.from_offset = load_offset(v),
                                   .below_offset = load_offset(v + 8),
                                   .keep_ms = load_offset(v + 16),
                                   .purge_count = (int32_t)load_be32(v + 24)};
    return v != NULL;
}

bool fetch_tags_set_ages(struct arena *a, struct fetch_response_partition_data *p,
                         struct bytes claims)
{
    return claims.len <= 0 ||
           own_tag_add(a, &p->unknown_tags, TAG_AGES, claims.ptr, (size_t)claims.len);
}

const struct bytes *fetch_tags_ages(const struct fetch_response_partition_data *p)
{
    return own_tag_find(p->unknown_tags, TAG_AGES);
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

bool fetch_tags_has_stalled_disk(const struct fetch_request *q)
{
    return own_tag_find(q->unknown_tags, TAG_STALLED_DISK) != NULL;
}

bool fetch_tags_has_no_consumers(const struct fetch_request *q)
{
    return own_tag_find(q->unknown_tags, TAG_NO_CONSUMERS) != NULL;
}

bool fetch_tags_awaits_records(const struct fetch_request *q)
{
    return own_tag_find(q->unknown_tags, TAG_AWAITS_RECORDS) != NULL;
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
