/* tests/fuzz/share_record_fuzz.c -- any bytes as the key and as the value of a record in
 * __share_group_state, and as the progress that a leader sends. What is accepted must be valid, and
 * must stay the same when it is written and read again. */
#include <stdlib.h>

#include "broker/share/share_progress.h"
#include "broker/share/share_record.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/image/share_table.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_key(struct bytes in)
{
    struct share_state_key key;

    if (!share_record_decode_key(in, &key))
        return;

    uint8_t *again = xmalloc(share_record_key_size(&key));

    CHECK(share_record_encode_key(&key, again) == (size_t)in.len);
    CHECK(memcmp(again, in.ptr, (size_t)in.len) == 0);
    free(again);
}

static void check_equal(const struct share_state *a, const struct share_state *b)
{
    CHECK(a->start_offset == b->start_offset && a->end_offset == b->end_offset);
    CHECK(a->last_batch_epoch == b->last_batch_epoch && a->range_count == b->range_count);
    CHECK(a->earlier_count == b->earlier_count);
    for (int32_t i = 0; i < a->earlier_count; i++)
        CHECK(a->earlier[i].epoch == b->earlier[i].epoch &&
              a->earlier[i].end_offset == b->earlier[i].end_offset);
    for (int32_t i = 0; i < a->range_count; i++) {
        const struct share_range *x = &a->ranges[i], *y = &b->ranges[i];

        CHECK(x->first_offset == y->first_offset && x->last_offset == y->last_offset);
        CHECK(x->delivery_count == y->delivery_count && x->kind == y->kind);
    }
}

static void try_value(struct bytes in)
{
    struct share_version version, version_again;
    struct share_range *ranges, *ranges_again;
    struct share_state state, state_again;
    struct bytes rest;

    if (!share_record_decode_value(in, &version, &rest) || rest.len == 0)
        return;
    CHECK(share_record_decode_state(rest, &state, &ranges) && share_state_is_valid(&state));
    CHECK(share_state_lag(&state, 0, state.end_offset) >= state.range_count);

    uint8_t *again = xmalloc(SHARE_RECORD_VERSION_BYTES_MAX + share_record_state_size_max(&state));
    size_t size = share_record_encode_version(&version, again);

    size += share_record_encode_state(&state, again + size);
    CHECK(share_record_decode_value((struct bytes){again, (int32_t)size}, &version_again, &rest));
    CHECK(version.state_epoch == version_again.state_epoch);
    CHECK(version.leader_epoch == version_again.leader_epoch);
    CHECK(version.sequence == version_again.sequence);
    CHECK(share_record_decode_state(rest, &state_again, &ranges_again));
    check_equal(&state, &state_again);
    free(ranges_again);
    free(again);
    free(ranges);
}

static void try_drops(struct bytes in)
{
    const struct unknown_tags tag = {.tag = OWN_TAG_SHARE_DROPS, .value = in};
    struct share_drops sum = {1, 7, 7};
    struct peer_share_drops m;
    struct arena arena;

    arena_init(&arena, (size_t)1 << 20);
    if (own_tag_get(&arena, &tag, OWN_TAG_SHARE_DROPS, &peer_share_drops_desc, &m)) {
        const struct share_drops added = {m.count, m.first_offset, m.last_offset};

        if (share_drops_are_valid(&added))
            share_drops_add(&sum, &added);
    }
    CHECK(share_drops_are_valid(&sum));
    arena_deinit(&arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes in = {data, (int32_t)MIN(size, (size_t)INT32_MAX)};
    struct share_progress progress;

    try_key(in);
    try_value(in);
    try_drops(in);
    if (share_progress_decode(in, &progress))
        CHECK(progress.oldest_holder.len >= 0 && progress.oldest_holder.len < in.len);
    return 0;
}
