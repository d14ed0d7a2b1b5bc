/* storage/tier/tier_key.h -- the names of the objects in the bucket.
 *
 *     PREFIX/owner
 *     PREFIX/FOLDER/PARTITION/GENERATION-ID.data, .manifest and .page
 *     PREFIX/FOLDER/PARTITION/heads/COUNTDOWN-ID
 *
 * FOLDER has 32 hexadecimal digits. GENERATION and ID have 16 each. COUNTDOWN is the generation
 * with all bits inverted, so that a listing begins with the newest head.
 *
 * This is a core. Thread: any.
 */
#ifndef FLUXMQ_STORAGE_TIER_KEY_H
#define FLUXMQ_STORAGE_TIER_KEY_H

#include "protocol/base/bytes.h"

#define TIER_PREFIX_BYTES_MAX 256
#define TIER_KEY_SIZE         (TIER_PREFIX_BYTES_MAX + 128)
#define TIER_FOLDER_TEXT_SIZE 33
/* No manifest has a higher generation. */
#define TIER_GENERATION_MAX (UINT64_C(1) << 40)

/* One partition of a folder. */
struct tier_place {
    struct uuid folder;
    int32_t partition;
};

/* One object of a partition. A head has the name of its manifest. */
struct tier_name {
    uint64_t generation, id;
};

enum tier_kind { TIER_DATA, TIER_MANIFEST, TIER_PAGE, TIER_HEAD };

struct tier_key {
    char text[TIER_KEY_SIZE];
};

static inline bool tier_name_eq(struct tier_name a, struct tier_name b)
{
    return a.generation == b.generation && a.id == b.id;
}

void tier_folder_format(const struct uuid *folder, char out[TIER_FOLDER_TEXT_SIZE]);
MUST_USE bool tier_folder_parse(struct str text, struct uuid *out);

/* `prefix` has at most TIER_PREFIX_BYTES_MAX bytes, and no slash at either end. */
struct tier_key tier_key_of(const char *prefix, const struct tier_place *place, enum tier_kind kind,
                            struct tier_name name);
struct tier_key tier_key_of_owner(const char *prefix);
/* These four are prefixes for listings. The first three end with a slash. */
struct tier_key tier_key_of_folder(const char *prefix, const struct uuid *folder);
struct tier_key tier_key_of_partition(const char *prefix, const struct tier_place *place);
struct tier_key tier_key_of_heads(const char *prefix, const struct tier_place *place);
/* The keys, other than heads, of the generations from `chunk * TIER_CHUNK_GENERATIONS` on. */
#define TIER_CHUNK_GENERATIONS 4096u
struct tier_key tier_key_of_chunk(const char *prefix, const struct tier_place *place,
                                  uint64_t chunk);

/* Accepts only what tier_key_of() returns for this prefix. */
MUST_USE bool tier_key_parse(const char *prefix, const char *key, struct tier_place *place,
                             enum tier_kind *kind, struct tier_name *name);

#endif
