/* broker/share/share_drops.c -- records in the quorum what the delivery limit drops.
 *
 * SH10 If a group has no dead-letter topic, an exhausted record is finished only when the quorum
 *      has its offset among the share partition's drops. Until then it is stored as archiving, so
 *      a new leader records it too, perhaps a second time.
 *
 * See share_leader_internal.h.
 */
#include "broker/share/share_leader_internal.h"

#include <stdlib.h>

/* Last deliveries fail one record at a time, which must not become one command for each. */
#define INTERVAL_MS 500

static void on_recorded(const struct share_proposal *item, enum err error)
{
    const struct share_drops drops = {item->drops.count, item->drops.first_offset,
                                      item->drops.last_offset};
    struct share_entry *e = item->entry;

    mutex_lock(&e->lock);
    e->is_recording_drops = false;
    if (error == ERR_NONE) {
        share_drops_add(&e->unreported_drops, &drops);
        if (item->generation == e->generation)
            share_partition_finish_dead_letters(&e->core);
    } else if (error != ERR_FENCED_STATE_EPOCH && !e->owner->is_closed) {
        share_report_failure(e, "cannot record what it drops at its delivery limit", error,
                             "Those records stay unfinished meanwhile. Run fluxmq status");
    }
    share_owner_serve(e);
    share_entry_unlock(e);
}

/* A rejection is its member's decision, and no drop. */
static struct share_drops begin_drops(struct share_partition *p)
{
    struct dead_letter_range *ranges = xmalloc((size_t)p->spans.count * sizeof *ranges);
    const int32_t count = share_partition_begin_dead_letters(p, ranges, p->spans.count);
    struct share_drops drops = {0};

    for (const struct dead_letter_range *r = ranges; r < ranges + count; r++) {
        if (r->cause == DEAD_LETTER_EXHAUSTED)
            share_drops_add(&drops, &(struct share_drops){r->last_offset - r->first_offset + 1,
                                                          r->first_offset, r->last_offset});
    }
    free(ranges);
    return drops;
}

void share_drops_record(struct share_entry *e)
{
    struct share_owner *o = e->owner;
    const uint64_t now_ns = loop_now_ns(o->worker->loop);

    if (now_ns < e->next_drops_ns)
        return;

    const struct share_drops drops = begin_drops(&e->core);

    if (drops.count == 0) {
        share_partition_finish_dead_letters(&e->core);
        return;
    }

    struct share_proposal *item =
        share_proposals_add(&o->drops, META_COMMAND__BODY_RECORD_DROPS, e);

    item->done = on_recorded;
    item->drops.count = drops.count;
    item->drops.first_offset = drops.first_offset;
    item->drops.last_offset = drops.last_offset;
    e->is_recording_drops = true;
    e->next_drops_ns = after_ms(now_ns, INTERVAL_MS);
    share_proposals_send(&o->drops);
}
