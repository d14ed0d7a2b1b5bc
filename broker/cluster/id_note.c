#include "broker/cluster/id_note.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "protocol/records/crc32c.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_schema.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/libraft/raft_rebuild.h"

#define USED_AT    20
#define LOST_AT    (USED_AT + sizeof(struct id_blocks))
#define CEILING_AT (LOST_AT + sizeof(struct id_blocks))
/* The note is written after the change, and only once in 500 elections of a partition. */
#define CEILING_ROOM 1000

static const char digits[] = "0123456789abcdef";

/* The note is written after the change, so it includes the blocks that the next ids may be in. */
static struct id_blocks blocks_in_use(const struct image *i)
{
    const struct schema_table *t = image_schemas(i);
    struct id_blocks present = t->used_blocks;
    bool is_next = false;

    if (fsm_schema_id_floor(i) > 0)
        id_blocks_add(&present, fsm_schema_id_floor(i));
    if (id_blocks_is_empty(&present))
        return present;

    struct id_blocks all = present;

    for (int32_t block = 0; block < ID_BLOCK_COUNT; block++) {
        int32_t id = block * ID_BLOCK_SIZE;

        if (is_next)
            id_blocks_add(&all, id);
        is_next = id_blocks_has(&present, id) || (is_next && id_blocks_has(&t->lost_blocks, id));
    }
    return all;
}

static uint32_t cluster_of(const struct image *i)
{
    struct str id = image_cluster_id(i);

    return crc32c(0, id.ptr, (size_t)id.len);
}

static bool is_of_other_generation(const struct id_note *n, const struct image *i)
{
    return cluster_of(i) != n->cluster ||
           raft_id_generation(image_next_raft_id(i)) != n->generation;
}

/* Every recovery jumps over the epochs that have never jumped, so those need no ceiling. */
static int32_t next_ceiling(const struct id_note *n, const struct image *i)
{
    int32_t highest = MIN(image_highest_leader_epoch(i), INT32_MAX - CEILING_ROOM);

    if (image_feature(i, "fluxmq.version") < LOG_LOSS_LEVEL)
        return 0;
    if (highest < RECOVERY_EPOCH_JUMP || highest + CEILING_ROOM / 2 <= n->leader_epoch_ceiling)
        return n->leader_epoch_ceiling;
    return highest + CEILING_ROOM;
}

int32_t id_note_lost_leader_epoch(const struct id_note *n, const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= LOG_LOSS_LEVEL && is_of_other_generation(n, i)
               ? n->leader_epoch_ceiling
               : 0;
}

bool id_note_update(struct id_note *n, const struct image *i)
{
    const struct schema_table *t = image_schemas(i);
    int32_t ceiling = next_ceiling(n, i);
    struct id_blocks used = blocks_in_use(i);
    bool has_changed = id_blocks_merge(&n->lost, &t->lost_blocks);

    if ((is_of_other_generation(n, i) || t->revision < n->revision) &&
        !id_blocks_is_empty(&n->used) && !MUTANT(224)) {
        (void)id_blocks_merge(&n->lost, &n->used);
        n->used = (struct id_blocks){{0}};
        has_changed = true;
    }
    /* Only the revision shows a loss that no recovery follows, such as that of a torn last entry.
     */
    if (n->revision != t->revision || n->leader_epoch_ceiling != ceiling)
        has_changed = true;
    n->leader_epoch_ceiling = ceiling;
    n->cluster = cluster_of(i);
    n->generation = raft_id_generation(image_next_raft_id(i));
    n->revision = t->revision;
    return id_blocks_merge(&n->used, &used) || has_changed;
}

void id_note_format(const struct id_note *n, char out[ID_NOTE_TEXT_SIZE])
{
    uint8_t bytes[ID_NOTE_BYTES];
    size_t size = n->leader_epoch_ceiling > 0 ? sizeof bytes : CEILING_AT;

    store_be32(bytes, n->cluster);
    store_be64(bytes + 4, n->generation);
    store_be64(bytes + 12, n->revision);
    memcpy(bytes + USED_AT, n->used.bits, sizeof n->used.bits);
    memcpy(bytes + LOST_AT, n->lost.bits, sizeof n->lost.bits);
    store_be32(bytes + CEILING_AT, (uint32_t)n->leader_epoch_ceiling);
    for (size_t i = 0; i < size; i++) {
        out[2 * i] = digits[bytes[i] >> 4];
        out[2 * i + 1] = digits[bytes[i] & 15];
    }
    memcpy(out + 2 * size, "\n", 2);
}

bool id_note_parse(struct str text, struct id_note *out)
{
    uint8_t bytes[ID_NOTE_BYTES] = {0};
    bool has_ceiling = text.len == (int32_t)ID_NOTE_TEXT_SIZE - 1;

    if ((!has_ceiling && text.len != 2 * CEILING_AT + 1) || text.ptr[text.len - 1] != '\n')
        return false;
    for (int32_t i = 0; i < text.len - 1; i++) {
        const char *digit = memchr(digits, text.ptr[i], sizeof digits - 1);

        if (digit == NULL)
            return false;
        bytes[i / 2] = (uint8_t)(bytes[i / 2] << 4 | (digit - digits));
    }
    out->cluster = load_be32(bytes);
    out->generation = load_be64(bytes + 4);
    out->revision = load_be64(bytes + 12);
    memcpy(out->used.bits, bytes + USED_AT, sizeof out->used.bits);
    memcpy(out->lost.bits, bytes + LOST_AT, sizeof out->lost.bits);
    out->leader_epoch_ceiling = (int32_t)load_be32(bytes + CEILING_AT);
    return !has_ceiling || out->leader_epoch_ceiling > 0;
}

enum err id_note_read(struct env *env, const char *raft_dir, struct id_note *out,
                      struct errmsg *why)
{
    char *text;
    enum err e = raft_note_read(env, raft_dir, IDS_NOTE, &text, why);

    *out = (struct id_note){0};
    if (e == ERR_NONE && !id_note_parse(str_from(text), out)) {
        errmsg_set(why, "%s." IDS_NOTE " is malformed", raft_dir);
        e = ERR_CORRUPT;
    }
    free(text);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

enum err id_note_write(struct env *env, const char *raft_dir, const struct id_note *n,
                       struct errmsg *why)
{
    char text[ID_NOTE_TEXT_SIZE];

    id_note_format(n, text);
    return raft_note_write(env, raft_dir, IDS_NOTE, text, why);
}
