/* raft-meta/fsm/fsm_group_parts.c -- see fsm_group_parts.h. */
#include "raft-meta/fsm/fsm_group_parts.h"

#include <stdlib.h>
#include <string.h>

/* The first bytes of the keys of a decision that is not complete. They are stored, and sort behind
 * every enum group_record_kind. */
enum {
    KEY_LAST_PART = 0xfd, /* the value is the number of the last part that was applied */
    KEY_REMOVED = 0xfe,   /* and the key of a record that is to go */
    KEY_RECORD = 0xff,    /* and the key of a record that is to be stored */
};

static void keep(struct group_table *t, struct str id, uint8_t prefix,
                 const ProtobufCBinaryData *key, struct bytes value)
{
    uint8_t *prefixed = xmalloc(key->len + 1);

    prefixed[0] = prefix;
    if (key->len > 0)
        memcpy(prefixed + 1, key->data, key->len);
    group_table_put_record(t, id, (struct bytes){prefixed, (int32_t)key->len + 1}, value);
    free(prefixed);
}

/* The first record behind `after`, with a copy of its key that the caller frees. NULL: none. */
static uint8_t *next(const struct group_table *t, struct str id, struct bytes after,
                     struct bytes *key, struct bytes *value)
{
    const struct group_image *g = group_table_find(t, id);
    uint8_t *copy;

    if (g == NULL || !group_image_record_next(g, after, key, value))
        return NULL;
    copy = memcpy(xmalloc((size_t)key->len + 1), key->ptr, (size_t)key->len);
    key->ptr = copy;
    return copy;
}

static const uint8_t last_part_key[] = {KEY_LAST_PART};
#define LAST_PART ((struct bytes){last_part_key, 1})

/* Removes the parts. With `apply`, does what they say: first the removals, then the records. */
static void end(struct group_table *t, struct str id, bool apply)
{
    struct bytes key, value;

    for (uint8_t *copy; (copy = next(t, id, LAST_PART, &key, &value)) != NULL; free(copy)) {
        struct bytes bare = {key.ptr + 1, key.len - 1};
        bool is_plain = bare.len > 0 && bare.ptr[0] < KEY_LAST_PART;

        if (apply && is_plain && key.ptr[0] == KEY_REMOVED)
            group_table_remove_record(t, id, bare);
        else if (apply && is_plain)
            group_table_put_record(t, id, bare, value);
        group_table_remove_record(t, id, key);
    }
    group_table_remove_record(t, id, LAST_PART);
}

static void remove_records_in_force(struct group_table *t, struct str id)
{
    struct bytes key, value;
    uint8_t *copy;

    while ((copy = next(t, id, BYTES_NULL, &key, &value)) != NULL &&
           (key.len == 0 || key.ptr[0] < KEY_LAST_PART)) {
        group_table_remove_record(t, id, key);
        free(copy);
    }
    free(copy);
}

void group_parts_discard(struct group_table *t, struct str id)
{
    end(t, id, false);
}

static int32_t last_part(const struct group_table *t, struct str id)
{
    const struct group_image *g = group_table_find(t, id);
    struct bytes value = g != NULL ? group_image_record(g, LAST_PART) : BYTES_NULL;

    return value.len == 4 ? (int32_t)load_be32(value.ptr) : 0;
}

enum err group_parts_apply(struct group_table *t, struct str id, const MetaGroupChange *part)
{
    uint8_t number[4];

    if (part->part == 1)
        group_parts_discard(t, id);
    else if (part->part < 1 || last_part(t, id) != part->part - 1)
        return ERR_INVALID_REQUEST;
    store_be32(number, (uint32_t)part->part);
    group_table_put_record(t, id, LAST_PART, (struct bytes){number, sizeof number});
    for (size_t i = 0; i < part->n_removed; i++)
        keep(t, id, KEY_REMOVED, &part->removed[i], BYTES_NULL);
    for (size_t i = 0; i < part->n_records; i++) {
        const MetaGroupChange__Record *r = part->records[i];

        keep(t, id, KEY_RECORD, &r->key, (struct bytes){r->value.data, (int32_t)r->value.len});
    }
    if (!part->last_part)
        return ERR_NONE;
    if (part->anew)
        remove_records_in_force(t, id);
    end(t, id, true);
    return ERR_NONE;
}
