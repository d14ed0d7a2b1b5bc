#include "broker/cluster/id_note.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "protocol/records/crc32c.h"
#include "raft-meta/fsm/fsm_schema.h"
#include "raft-meta/libraft/raft_rebuild.h"

#define USED_AT 20
#define LOST_AT (USED_AT + sizeof(struct id_blocks))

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

bool id_note_update(struct id_note *n, const struct image *i)
{
    const struct schema_table *t = image_schemas(i);
    struct str id = image_cluster_id(i);
    uint32_t cluster = crc32c(0, id.ptr, (size_t)id.len);
    uint64_t generation = raft_id_generation(image_next_raft_id(i));
    struct id_blocks used = blocks_in_use(i);
    bool has_changed = id_blocks_merge(&n->lost, &t->lost_blocks);

    if ((cluster != n->cluster || generation != n->generation || t->revision < n->revision) &&
        !id_blocks_is_empty(&n->used) && !MUTANT(224)) {
        (void)id_blocks_merge(&n->lost, &n->used);
        n->used = (struct id_blocks){{0}};
        has_changed = true;
    }
    /* Only the revision shows a loss that no recovery follows, such as that of a torn last entry.
     */
    if (n->revision != t->revision)
        has_changed = true;
    n->cluster = cluster;
    n->generation = generation;
    n->revision = t->revision;
    return id_blocks_merge(&n->used, &used) || has_changed;
}

void id_note_format(const struct id_note *n, char out[ID_NOTE_TEXT_SIZE])
{
    uint8_t bytes[ID_NOTE_BYTES];

    store_be32(bytes, n->cluster);
    store_be64(bytes + 4, n->generation);
    store_be64(bytes + 12, n->revision);
    memcpy(bytes + USED_AT, n->used.bits, sizeof n->used.bits);
    memcpy(bytes + LOST_AT, n->lost.bits, sizeof n->lost.bits);
    for (size_t i = 0; i < sizeof bytes; i++) {
        out[2 * i] = digits[bytes[i] >> 4];
        out[2 * i + 1] = digits[bytes[i] & 15];
    }
    memcpy(out + 2 * sizeof bytes, "\n", 2);
}

bool id_note_parse(struct str text, struct id_note *out)
{
    uint8_t bytes[ID_NOTE_BYTES] = {0};

    if (text.len != (int32_t)ID_NOTE_TEXT_SIZE - 1 || text.ptr[text.len - 1] != '\n')
        return false;
    for (size_t i = 0; i < 2 * sizeof bytes; i++) {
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
    return true;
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
