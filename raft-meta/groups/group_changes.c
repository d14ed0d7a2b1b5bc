#include "raft-meta/groups/group_changes.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"

#define HASH_SEED 0x7265636f7264ull

void group_changes_init(struct group_changes *c)
{
    *c = (struct group_changes){.change = META_GROUP_CHANGE__INIT};
}

void group_changes_deinit(struct group_changes *c)
{
    for (size_t i = 0; i < c->change.n_records; i++) {
        free(c->change.records[i]->key.data);
        free(c->change.records[i]->value.data);
        free(c->change.records[i]);
    }
    for (size_t i = 0; i < c->change.n_removed; i++)
        free(c->change.removed[i].data);
    free(c->change.records);
    free(c->change.removed);
    group_changes_init(c);
}

static ProtobufCBinaryData make_key(enum group_record_kind kind, struct str id)
{
    size_t size = 1 + (size_t)MAX(id.len, 0);
    uint8_t *key = xmalloc(size);

    key[0] = (uint8_t)kind;
    if (size > 1)
        memcpy(key + 1, id.ptr, size - 1);
    return (ProtobufCBinaryData){.len = size, .data = key};
}

/* Takes over `packed`. */
static void add_record(struct group_changes *c, enum group_record_kind kind, struct str id,
                       uint8_t *packed, size_t size)
{
    MetaGroupChange *change = &c->change;
    MetaGroupChange__Record *r;

    if (change->n_records == c->record_capacity) {
        c->record_capacity = 2 * c->record_capacity + 8;
        change->records = xrealloc(change->records, c->record_capacity * sizeof *change->records);
    }
    r = xmalloc(sizeof *r);
    meta_group_change__record__init(r);
    r->key = make_key(kind, id);
    r->value = (ProtobufCBinaryData){.len = size, .data = packed};
    change->records[change->n_records++] = r;
    c->bytes += r->key.len + size;
}

void group_changes_put(struct group_changes *c, enum group_record_kind kind, struct str id,
                       const ProtobufCMessage *m, uint64_t *hash)
{
    size_t size = protobuf_c_message_get_packed_size(m);
    uint8_t *packed = xmalloc(size + 1);
    uint64_t before = *hash;

    (void)protobuf_c_message_pack(m, packed);
    *hash = hash_bytes(HASH_SEED, packed, size) | 1;
    if (*hash == before)
        free(packed);
    else
        add_record(c, kind, id, packed, size);
}

void group_changes_put_bytes(struct group_changes *c, enum group_record_kind kind, struct str id,
                             struct bytes value)
{
    size_t size = (size_t)value.len;

    add_record(c, kind, id, memcpy(xmalloc(size + 1), value.ptr, size), size);
}

static void add_removed(struct group_changes *c, ProtobufCBinaryData key)
{
    MetaGroupChange *change = &c->change;

    if (change->n_removed == c->removed_capacity) {
        c->removed_capacity = 2 * c->removed_capacity + 8;
        change->removed = xrealloc(change->removed, c->removed_capacity * sizeof *change->removed);
    }
    change->removed[change->n_removed++] = key;
}

void group_changes_remove(struct group_changes *c, enum group_record_kind kind, struct str id)
{
    add_removed(c, make_key(kind, id));
}

void group_changes_move_removed(struct group_changes *c, struct group_changes *from)
{
    for (size_t i = 0; i < from->change.n_removed; i++)
        add_removed(c, from->change.removed[i]);
    from->change.n_removed = 0;
}
