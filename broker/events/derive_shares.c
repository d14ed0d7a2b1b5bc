/* broker/events/derive_shares.c -- the events of an operator's changes to a share group.
 *
 * AlterShares applies as a whole, so the command says what has changed. An event names no topic,
 * because it is shown to every principal that may describe the group.
 */
#include "broker/events/derive_internal.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/image/share_table.h"

static void emit(struct derivation *d, enum event_kind kind, const struct sentence *s)
{
    derive_emit(d,
                (struct event){.kind = kind,
                               .scope = EVENT_SCOPE_GROUP,
                               .node = -1,
                               .name = str_from(d->command->alter_shares->group)},
                s);
}

/* A client's command names one group. */
static void derive_cleared_drops(struct derivation *d, const MetaShareDrops *c)
{
    const struct str group = c->n_items > 0 ? proto_bytes_view(&c->items[0]->group) : STR_EMPTY;
    const int64_t count = share_table_dropped(image_shares(d->before), group) -
                          share_table_dropped(image_shares(d->after), group);
    struct sentence s = {0};

    if (count <= 0)
        return;
    sentence_add(&s, "the report of %lld dropped record%s of share group %.*s was cleared",
                 (long long)count, words_plural(count), STR_ARG(group));
    derive_emit(d,
                (struct event){.kind = EVENT_SHARE_DROPS_CLEARED,
                               .scope = EVENT_SCOPE_GROUP,
                               .node = -1,
                               .name = group},
                &s);
}

void derive_shares(struct derivation *d)
{
    if (d->command->body_case == META_COMMAND__BODY_CLEAR_DROPS)
        derive_cleared_drops(d, d->command->clear_drops);
    if (d->command->body_case != META_COMMAND__BODY_ALTER_SHARES)
        return;

    const MetaAlterShares *c = d->command->alter_shares;
    const int topic_count = (int)c->n_deleted_topics;
    int partition_count = 0;

    for (size_t k = 0; k < c->n_resets; k++)
        partition_count += (int)c->resets[k]->n_partitions;
    if (topic_count > 0) {
        struct sentence s = {0};

        sentence_add(&s, "the offsets of %d topic%s were deleted from share group %s", topic_count,
                     words_plural(topic_count), c->group);
        emit(d, EVENT_SHARE_OFFSETS_DELETED, &s);
    }
    if (partition_count > 0) {
        struct sentence s = {0};

        sentence_add(&s, "the start offset of %d partition%s was reset in share group %s",
                     partition_count, words_plural(partition_count), c->group);
        emit(d, EVENT_SHARE_OFFSETS_RESET, &s);
    }
}
