/* tests/support/c/stored_group.h -- stores a group in a table, as the state machine would. */
#ifndef FLUXMQ_TESTS_STORED_GROUP_H
#define FLUXMQ_TESTS_STORED_GROUP_H

#include "raft-meta/groups/group.h"

static inline struct bytes stored_group_view(ProtobufCBinaryData b)
{
    return (struct bytes){b.data, (int32_t)b.len};
}

static inline void stored_group_put(struct group_table *t, struct str id, struct group *g,
                                    int64_t now_ms)
{
    struct group_changes c;

    group_changes_init(&c);
    group_store(g, now_ms, &c);
    if (c.change.anew)
        group_table_clear_records(t, id);
    for (size_t k = 0; k < c.change.n_removed; k++)
        group_table_remove_record(t, id, stored_group_view(c.change.removed[k]));
    for (size_t k = 0; k < c.change.n_records; k++)
        group_table_put_record(t, id, stored_group_view(c.change.records[k]->key),
                               stored_group_view(c.change.records[k]->value));
    group_changes_deinit(&c);
}

#endif
