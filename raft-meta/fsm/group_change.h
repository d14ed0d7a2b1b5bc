/* raft-meta/fsm/group_change.h -- which types of record a coordinator's decision stores. */
#ifndef FLUXMQ_RAFT_META_GROUP_CHANGE_H
#define FLUXMQ_RAFT_META_GROUP_CHANGE_H

#include "meta_command.pb-c.h"
#include "raft-meta/groups/group_changes.h"

static inline bool group_change_stores(const MetaGroupChange *c, uint8_t type)
{
    for (size_t k = 0; k < c->n_records; k++) {
        if (c->records[k]->key.len > 0 && c->records[k]->key.data[0] == type)
            return true;
    }
    return false;
}

static inline bool group_change_is_of_share_group(const MetaGroupChange *c)
{
    return group_change_stores(c, GROUP_RECORD_SHARE) ||
           group_change_stores(c, GROUP_RECORD_SHARE_MEMBER);
}

#endif
