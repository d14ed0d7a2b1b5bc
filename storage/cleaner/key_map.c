#include "storage/cleaner/key_map.h"

#include <stdlib.h>

#include "protocol/base/check.h"

#define ORDINALS_MAX (UINT64_C(1) << 31)
#define SLOTS_MAX    (UINT64_C(1) << 31)
/* The bits take at most this part of the budget. */
#define BITS_SHARE 8

bool key_map_init(struct key_map *m, uint64_t records, uint64_t budget_bytes, double load_factor)
{
    uint64_t budget = MAX(budget_bytes, (uint64_t)KEY_MAP_BYTES_MIN);
    uint64_t wanted = MIN(MAX(records, (uint64_t)1), ORDINALS_MAX);
    uint64_t words = MIN((wanted + 63) / 64, budget / BITS_SHARE / (2 * sizeof(uint64_t)));

    CHECK(words > 0);

    uint64_t bits_bytes = 2 * words * sizeof(uint64_t);
    double load = MIN(MAX(load_factor, KEY_MAP_LOAD_MIN), 1.0);
    /* If the budget allows it, the table stays emptier than it must, because probes are shorter. */
    uint64_t roomy = (uint64_t)((double)MIN(wanted, words * 64) / MIN(load, 0.7)) + 2;
    uint64_t slots = MIN(MIN(roomy, SLOTS_MAX), (budget - bits_bytes) / sizeof(struct key_slot));

    *m = (struct key_map){
        .slots = calloc(slots, sizeof(struct key_slot)),
        .slot_count = (uint32_t)slots,
        /* One slot stays free, so that every search ends. */
        .keys_max = (uint32_t)MIN(MAX((uint64_t)((double)slots * load), (uint64_t)1), slots - 1),
        .live = calloc(words, sizeof(uint64_t)),
        .tombstones = calloc(words, sizeof(uint64_t)),
        .records_max = (uint32_t)(words * 64),
        .bytes = slots * sizeof(struct key_slot) + bits_bytes,
    };
    if (m->slots != NULL && m->live != NULL && m->tombstones != NULL)
        return true;
    key_map_deinit(m);
    return false;
}

void key_map_deinit(struct key_map *m)
{
    free(m->slots);
    free(m->live);
    free(m->tombstones);
    *m = (struct key_map){.slots = NULL};
}

/* The slot that holds the key, or the free one where it belongs. */
static struct key_slot *find_slot(const struct key_map *m, struct key_hash hash)
{
    for (uint32_t i = key_map_home(m, hash);; i = i + 1 < m->slot_count ? i + 1 : 0) {
        struct key_slot *slot = &m->slots[i];

        if (slot->ordinal_plus_one == 0 || (slot->low == hash.low && slot->high == hash.high))
            return slot;
    }
}

static uint64_t mask_of(uint32_t ordinal)
{
    return UINT64_C(1) << (ordinal % 64);
}

bool key_map_add(struct key_map *m, const struct key_hash *hash, bool is_tombstone)
{
    uint32_t ordinal = m->record_count;

    if (ordinal == m->records_max)
        return false;
    if (hash != NULL) {
        struct key_slot *slot = find_slot(m, *hash);
        uint32_t earlier = slot->ordinal_plus_one;

        if (earlier != 0)
            m->live[(earlier - 1) / 64] &= ~mask_of(earlier - 1);
        else if (m->key_count < m->keys_max)
            m->key_count++;
        else
            return false;
        *slot = (struct key_slot){hash->low, hash->high, ordinal + 1};
        m->live[ordinal / 64] |= mask_of(ordinal);
        if (is_tombstone)
            m->tombstones[ordinal / 64] |= mask_of(ordinal);
    }
    m->record_count++;
    return true;
}

bool key_map_has(const struct key_map *m, struct key_hash hash)
{
    return find_slot(m, hash)->ordinal_plus_one != 0;
}

uint32_t key_map_count_live(const struct key_map *m, uint32_t first, uint32_t count,
                            bool *has_tombstone)
{
    uint32_t live = 0;

    CHECK((uint64_t)first + count <= m->record_count);
    *has_tombstone = false;
    for (uint32_t at = first, end = first + count; at < end;) {
        uint32_t n = MIN(64 - at % 64, end - at);
        uint64_t word = m->live[at / 64] & (UINT64_MAX >> (64 - n) << (at % 64));

        live += (uint32_t)__builtin_popcountll(word);
        *has_tombstone = *has_tombstone || (word & m->tombstones[at / 64]) != 0;
        at += n;
    }
    return live;
}
