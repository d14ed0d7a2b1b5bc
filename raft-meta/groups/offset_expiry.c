#include "raft-meta/groups/offset_expiry.h"

#include "protocol/base/mutant.h"
#include "raft-meta/image/kept_table.h"
#include "raft-meta/image/share_table.h"

static bool is_due(const struct committed_offset *o, int64_t since_ms, int64_t now_ms,
                   struct offset_retention retention)
{
    if (o->is_copied) /* Y8: its retention begins with the mirror's promotion */
        return false;
    if (o->expire_ms != 0)
        return o->expire_ms <= now_ms;
    if (retention.keeps_positions && o->offset >= 0 && !MUTANT(934))
        return false;
    return now_ms - MAX(since_ms, o->commit_ms) >= retention.ms;
}

/* A share group's progress never expires, as in Kafka. Otherwise its next member would start at
 * `latest`, and skip the records that wait (SH4). */
static bool may_end(const struct image *i, const struct group_image *stored, bool is_long_empty)
{
    switch (group_stored_kind(stored)) {
    case GROUP_CLASSIC:
    case GROUP_CONSUMER:
    case GROUP_STREAMS:
        return true;
    case GROUP_SHARE:
        return is_long_empty &&
               share_table_next(image_shares(i), group_image_id(stored), NULL) == NULL;
    }
    check_failed(__FILE__, __LINE__, "a known kind of group");
}

void offsets_expire(const struct image *i, const struct group_image *stored,
                    const struct group *live, int64_t now_ms, struct offset_retention retention,
                    struct expired_offsets *out)
{
    bool has_members = live != NULL && group_member_count(live) > 0;
    struct group_summary s = {.state_ms = -1};
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    const struct topic_image *asked = NULL; /* offsets come topic by topic */
    struct committed_offset o;
    struct pending_offset pending;
    bool in_use = false;

    *out = (struct expired_offsets){.group_is_over = !has_members};
    /* Its transaction would otherwise commit without these offsets. */
    if (group_image_pending_next(stored, NULL, &pending) && !MUTANT(45))
        out->group_is_over = false;
    if (!has_members) /* since when it has none */
        (void)group_stored_summary(stored, &s);
    if (!may_end(i, stored, now_ms - s.state_ms >= retention.ms))
        out->group_is_over = false;
    while (group_image_offset_next(stored, &at, &o)) {
        const struct topic_image *t = image_topic_by_id(i, &at.topic);
        bool is_gone = t == NULL && kept_table_topic(image_kept(i), &at.topic) == NULL;
        bool due = is_gone || (is_due(&o, s.state_ms, now_ms, retention) &&
                               !group_image_offset_is_pending(stored, &at));

        if (due && t != asked) {
            in_use = t != NULL && has_members && group_may_subscribe(live, t->name);
            asked = t;
        }
        if (due && !in_use)
            partition_set_add(&out->due, &at);
        else
            out->group_is_over = false;
    }
    partition_set_end(&out->due);
}
