/* replication/partition_stalls.c -- how a leader finds its stalled followers (R31). */
#include "replication/partition_internal.h"

static uint64_t disk_of(const struct member *m)
{
    return ((uint64_t)m->id + 1) << 32 | m->directory;
}

/* One event may find a stall and the end of another one. The last of them counts. */
static void push_stalled_disk(uint64_t disk, struct effects *out)
{
    struct effect *e = out->list;

    while (e < out->list + out->count && e->kind != EFFECT_STALLED_DISK)
        e++;
    (e < out->list + out->count ? e : effects_push(out, EFFECT_STALLED_DISK))->disk = disk;
}

/* A follower that has not fetched in this epoch may be busy with a large change of leaders. */
void partition_stalls_observe(const struct partition *p, struct member *m,
                              const struct log_view *log, uint64_t now_ns)
{
    int64_t end = counted_end(m, log);
    bool is_behind = log->durable_counts && end >= 0 && end < log->log_end_offset;
    bool holds_up =
        is_behind && (MUTANT(904) || (end < log->durable_end_offset &&
                                      count_holders(p, log, end, true) >= p->effective_min_isr));

    follower_stall_observe(&m->history->stall, end, is_behind, holds_up, moment(now_ns));
}

void partition_stalls_on_fetch(const struct member *m, const struct replica_fetch *f,
                               struct log_view *log, struct effects *out)
{
    if (log->stalled_disk == disk_of(m) && m->durable_end_offset >= 0 &&
        f->durable_end_offset > m->durable_end_offset) {
        log->stalled_disk = 0;
        push_stalled_disk(0, out);
    }
}

/* Each partition would take a second to find a stall, and a producer's waits would add up. So they
 * share what they find. If all disks stall, a follower may just have missed the last sync, so a
 * stalled leader finds nothing. */
bool partition_stalls_find(struct partition *p, const struct log_view *log, bool is_tick,
                           uint64_t now_ns, struct effects *out)
{
    /* A topic that does not sync has no stalls. One last pass clears those from before. */
    if (!p->drops_stalled || (!log->durable_counts && !p->counted_durable))
        return false;

    bool has_found = false;

    p->counted_durable = log->durable_counts;
    for (struct member *m = p->members; m < p->members + p->member_count; m++) {
        if (m->history == NULL)
            continue;
        partition_stalls_observe(p, m, log, now_ns);
        if (m->history->stall.holds_ns == 0 || p->high_watermark >= log->log_end_offset ||
            !partition_awaits(p, m->id, log, now_ns) || (log->is_disk_stalled && !MUTANT(904)) ||
            MUTANT(903))
            continue;

        bool is_new =
            log->stalled_disk == disk_of(m) && follower_stall_on_stalled_disk(&m->history->stall);

        if (!is_new && is_tick && follower_stall_on_tick(&m->history->stall, moment(now_ns))) {
            is_new = true;
            push_stalled_disk(disk_of(m), out);
        }
        if (is_new && m->in_isr) {
            follower_stall_on_drop(&m->history->stall, moment(now_ns));
            has_found = true;
        }
    }
    return has_found;
}

bool partition_suspects_stall(const struct partition *p, const struct log_view *log,
                              uint64_t now_ns)
{
    for (int i = 0; p->role == PARTITION_LEADER && i < p->member_count; i++) {
        const struct member *m = &p->members[i];

        if (m->history != NULL && follower_stall_is_near(&m->history->stall, moment(now_ns)) &&
            partition_awaits(p, m->id, log, now_ns))
            return true;
    }
    return false;
}
