#include "raft-meta/groups/group_running.h"

#include "raft-meta/groups/group.h"
#include "raft-meta/groups/group_subscribed.h"

static const uint8_t key = GROUP_RECORD_RUNNING;

int64_t group_running_since_ms(const struct group_image *stored)
{
    struct bytes value =
        stored != NULL ? group_image_record(stored, (struct bytes){&key, 1}) : BYTES_NULL;

    return value.len == sizeof(int64_t) ? (int64_t)load_be64(value.ptr) : INT64_MAX;
}

/* Returns INT64_MAX if the group is new, or has stopped. */
static int64_t continued_since_ms(const struct group_image *stored, int64_t now_ms)
{
    int64_t since_ms = group_running_since_ms(stored);
    struct group_summary s;

    if (stored == NULL)
        return INT64_MAX;
    if (group_has_members(stored)) /* Without a time, it has run since before the feature level. */
        return since_ms != INT64_MAX ? since_ms : 0;
    return group_stored_summary(stored, &s) && s.state_ms > now_ms - NEW_TOPIC_MS ? since_ms
                                                                                  : INT64_MAX;
}

void group_running_store(const struct group_image *stored, int64_t client_since_ms, int64_t now_ms,
                         struct group_changes *c)
{
    int64_t since_ms = continued_since_ms(stored, now_ms);
    uint8_t value[sizeof since_ms];

    since_ms = MIN(since_ms, client_since_ms);
    if (!c->change.anew && since_ms == group_running_since_ms(stored))
        return;
    store_be64(value, (uint64_t)since_ms);
    group_changes_put_bytes(c, GROUP_RECORD_RUNNING, STR_EMPTY,
                            (struct bytes){value, sizeof value});
}

void group_running_postpone(struct group_table *t, struct str id, int64_t since_ms)
{
    uint8_t value[sizeof since_ms];

    if (group_running_since_ms(group_table_find(t, id)) >= since_ms)
        return;
    store_be64(value, (uint64_t)since_ms);
    group_table_put_record(t, id, (struct bytes){&key, 1}, (struct bytes){value, sizeof value});
}
