/* broker/events/derive_reversals.c -- an event for each group that a reversal has moved back.
 *
 * An event names no topic, because it is shown to every principal that may describe the group.
 */
#include "broker/events/derive_internal.h"

#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/link_positions.h"
#include "raft-meta/groups/group_kind.h"
#include "raft-meta/image/link_table.h"

static bool is_truncated(const struct derivation *d, const struct topic_partition *p)
{
    return link_table_partition(image_links(d->before), &p->topic, p->partition).truncation_epoch !=
           link_table_partition(image_links(d->after), &p->topic, p->partition).truncation_epoch;
}

/* A share group may have been ahead of its base offset, so any truncation may move it back. */
static int32_t count_rewound(const struct derivation *d, struct str link,
                             const struct group_image *before, const struct group_image *after)
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset was, is;
    int32_t count = 0;

    while (link_position_next(d->before, before, &at, &was)) {
        const struct mirror_image *m = link_table_mirror(image_links(d->after), &at.topic);

        if (m != NULL && str_eq(m->link, link) && link_position(d->after, after, &at, &is))
            count += is.offset < was.offset ||
                     (group_stored_kind(after) == GROUP_SHARE && is_truncated(d, &at));
    }
    return count;
}

void derive_reversals(struct derivation *d)
{
    if (d->command->body_case != META_COMMAND__BODY_REVERSE_MIRRORS)
        return;

    const struct group_table *groups = image_groups(d->before);
    const struct str link = proto_view(d->command->reverse_mirrors->link);

    for (const struct group_image *g = group_table_next(groups, STR_NULL); g != NULL;
         g = group_table_next(groups, group_image_id(g))) {
        const struct str id = group_image_id(g);
        const struct group_image *now = group_table_find(image_groups(d->after), id);
        const int32_t count = now != NULL ? count_rewound(d, link, g, now) : 0;
        struct sentence s = {0};

        if (count == 0)
            continue;
        sentence_add(&s, "group %.*s was moved back in %d partition%s by the reversal of a link",
                     STR_ARG(id), count, words_plural(count));
        derive_emit(d,
                    (struct event){.kind = EVENT_GROUP_REWOUND,
                                   .scope = EVENT_SCOPE_GROUP,
                                   .node = -1,
                                   .partition_count = count,
                                   .name = id},
                    &s);
    }
}
