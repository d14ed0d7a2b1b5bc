/* raft-meta/groups/group_share_store.c -- stores a share group as records, and loads it. */
#include "raft-meta/groups/group_share_internal.h"

#include "raft-meta/groups/partition_records.h"

static ProtobufCBinaryData bytes_of(struct str s)
{
    return (ProtobufCBinaryData){.len = (size_t)MAX(s.len, 0), .data = (uint8_t *)(uintptr_t)s.ptr};
}

static struct str text_of(const ProtobufCBinaryData *b, struct str if_empty)
{
    return b->len > 0 ? (struct str){(const char *)b->data, (int32_t)b->len} : if_empty;
}

static void store_member(struct group_share *g, struct group_share_entry *e,
                         struct group_changes *c)
{
    MetaShareMember r = META_SHARE_MEMBER__INIT;

    r.rack = bytes_of(e->member.rack);
    r.client_id = bytes_of(e->member.client_id);
    r.client_host = bytes_of(e->member.client_host);
    r.topic_list = group_texts_store(&g->texts, e->list, c);
    r.epoch = e->member.epoch;
    r.previous_epoch = e->previous_epoch;
    r.assigned = partition_records_new(&e->member.assigned, &r.n_assigned);
    group_changes_put(c, GROUP_RECORD_SHARE_MEMBER, e->member.id, &r.base, &e->stored_hash);
    partition_records_free(r.assigned, r.n_assigned);
    e->is_changed = false;
}

void group_share_store(struct group_share *g, int64_t now_ms, struct group_changes *c)
{
    MetaShareGroup r = META_SHARE_GROUP__INIT;

    r.epoch = g->epoch;
    r.assignment_epoch = g->assignment_epoch;
    r.topics_hash = g->topics_hash;
    r.state_ms = now_ms;
    group_changes_put(c, GROUP_RECORD_SHARE, STR_EMPTY, &r.base, &g->stored_hash);
    list_for_each (n, &g->entries) {
        if (group_share_entry_at(n)->is_changed)
            store_member(g, group_share_entry_at(n), c);
    }
    group_changes_move_removed(c, &g->gone);
    group_changes_move_removed(c, &g->texts.gone);
    g->is_changed = false;
}

static bool load_member(struct group_share *g, const struct group_image *stored, struct str id,
                        const MetaShareMember *r, uint64_t now_ns)
{
    struct topic_list *list = group_texts_load(&g->texts, stored, r->topic_list);

    if (list == NULL)
        return false;

    struct group_share_member m = {
        .id = id,
        .rack = text_of(&r->rack, STR_NULL),
        .client_id = text_of(&r->client_id, STR_EMPTY),
        .client_host = text_of(&r->client_host, STR_EMPTY),
        .topics = list->names,
        .topic_count = list->count,
    };
    struct group_share_entry *e = group_share_add(g, &m, now_ns);

    group_texts_release(&g->texts, list);
    e->member.epoch = r->epoch;
    e->previous_epoch = r->previous_epoch;
    return partition_records_read(r->assigned, r->n_assigned, &e->member.assigned);
}

static bool load_members(struct group_share *g, const struct group_image *stored, uint64_t now_ns)
{
    struct bytes key = BYTES_NULL;
    struct bytes value;
    bool ok = true;

    while (ok && group_image_record_next(stored, key, &key, &value)) {
        if (key.len < 2 || key.ptr[0] != GROUP_RECORD_SHARE_MEMBER)
            continue;

        struct str id = {(const char *)key.ptr + 1, key.len - 1};
        MetaShareMember *r = meta_share_member__unpack(NULL, (size_t)value.len, value.ptr);

        if (r == NULL)
            return false;
        ok = load_member(g, stored, id, r, now_ns);
        meta_share_member__free_unpacked(r, NULL);
    }
    return ok;
}

static bool load_epochs(struct group_share *g, const struct group_image *stored)
{
    uint8_t key = GROUP_RECORD_SHARE;
    struct bytes value = group_image_record(stored, (struct bytes){&key, 1});
    MetaShareGroup *r =
        value.len >= 0 ? meta_share_group__unpack(NULL, (size_t)value.len, value.ptr) : NULL;

    if (r == NULL)
        return false;
    /* A group that AlterShareGroupOffsets has created has no epochs yet. */
    g->epoch = MAX(r->epoch, g->epoch);
    g->assignment_epoch = MAX(r->assignment_epoch, g->assignment_epoch);
    g->topics_hash = r->topics_hash;
    meta_share_group__free_unpacked(r, NULL);
    return true;
}

enum err group_share_load(const struct group_share_options *o, const struct group_image *stored,
                          uint64_t now_ns, struct group_share **out)
{
    *out = group_share_new(o);
    if (load_epochs(*out, stored) && load_members(*out, stored, now_ns))
        return ERR_NONE;
    group_share_free(*out);
    *out = NULL;
    return ERR_CORRUPT;
}
