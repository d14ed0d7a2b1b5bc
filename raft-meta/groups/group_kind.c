#include "raft-meta/groups/group_kind.h"

#include "raft-meta/groups/group_changes.h"

static bool has_record(const struct group_image *stored, enum group_record_kind kind)
{
    uint8_t key = (uint8_t)kind;

    return stored != NULL && group_image_record(stored, (struct bytes){&key, 1}).len >= 0;
}

enum group_kind group_stored_kind(const struct group_image *stored)
{
    if (has_record(stored, GROUP_RECORD_CONSUMER))
        return has_record(stored, GROUP_RECORD_STREAMS) ? GROUP_STREAMS : GROUP_CONSUMER;
    return has_record(stored, GROUP_RECORD_SHARE) ? GROUP_SHARE : GROUP_CLASSIC;
}

struct str group_kind_name(enum group_kind kind)
{
    switch (kind) {
    case GROUP_CLASSIC:
        return STR_LIT("classic");
    case GROUP_CONSUMER:
        return STR_LIT("consumer");
    case GROUP_SHARE:
        return STR_LIT("share");
    case GROUP_STREAMS:
        return STR_LIT("streams");
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

bool group_kind_commits_offsets(enum group_kind kind)
{
    switch (kind) {
    case GROUP_CLASSIC:
    case GROUP_CONSUMER:
    case GROUP_STREAMS:
        return true;
    case GROUP_SHARE:
        return false;
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}
