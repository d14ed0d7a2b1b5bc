#include "raft-meta/fsm/fsm_share_drops.h"

#include "raft-meta/fsm/budget.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_internal.h"

static enum err record(struct fsm_step *s, struct str group, const struct topic_partition *place,
                       const MetaShareDrops__Item *item)
{
    const struct share_image *share = share_table_find(image_shares(s->after), group, place);
    const struct share_drops added = {item->count, item->first_offset, item->last_offset};
    struct share_drops drops = share_table_drops(image_shares(s->after), group, place);

    if (!share_drops_are_valid(&added))
        return ERR_INVALID_REQUEST;
    if (share == NULL || share->state_epoch != item->state_epoch)
        return ERR_FENCED_STATE_EPOCH;
    if (drops.count == 0 &&
        !budget_allows(s->after, BUDGET_EXISTING_CLIENT_STATE, SHARE_DROPS_BYTES))
        return ERR_POLICY_VIOLATION;
    share_drops_add(&drops, &added);
    share_table_put_drops(image_edit_shares(s->after), group, place, drops);
    return ERR_NONE;
}

static enum err clear(struct fsm_step *s, struct str group, const struct topic_partition *place,
                      const MetaShareDrops__Item *item)
{
    const int64_t count = share_table_drops(image_shares(s->after), group, place).count;

    if (count > item->count)
        return ERR_INVALID_RECORD_STATE;
    if (count > 0)
        share_table_put_drops(image_edit_shares(s->after), group, place, (struct share_drops){0});
    return ERR_NONE;
}

static MetaOutcome *apply_items(struct fsm_step *s, const MetaShareDrops *c,
                                enum err (*apply)(struct fsm_step *, struct str,
                                                  const struct topic_partition *,
                                                  const MetaShareDrops__Item *))
{
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    outcome_set_items(o, c->n_items);
    for (size_t k = 0; k < c->n_items; k++) {
        const MetaShareDrops__Item *item = c->items[k];
        struct topic_partition place = {.partition = item->partition};

        o->items[k]->error = proto_uuid(&item->topic_id, &place.topic) && item->partition >= 0
                                 ? apply(s, proto_bytes_view(&item->group), &place, item)
                                 : ERR_INVALID_REQUEST;
    }
    return o;
}

MetaOutcome *fsm_record_drops(struct fsm_step *s, const MetaShareDrops *c)
{
    return apply_items(s, c, record);
}

MetaOutcome *fsm_clear_drops(struct fsm_step *s, const MetaShareDrops *c)
{
    return apply_items(s, c, clear);
}

void fsm_drops_on_reset(struct fsm_step *s, struct str group, const struct share_image *share)
{
    struct share_drops d = share_table_drops(image_shares(s->after), group, &share->place);

    if (d.count == 0 || d.last_offset < share->base_offset)
        return;
    d.last_offset = share->base_offset - 1;
    d.count = MIN(d.count, MAX(share->base_offset - d.first_offset, (int64_t)0));
    share_table_put_drops(image_edit_shares(s->after), group, &share->place, d);
}
