/* replication/partition_stalls.c -- how a leader finds its stalled followers (R31). */
#include "replication/partition_internal.h"

/* The controller needs about this long to confirm a stall that a leader has found. */
#define FINDING_VALID_S 3

static uint32_t disk_of(const struct member *m)
{
    return m->directory ^ (uint32_t)m->id;
}

static uint64_t second_of(uint64_t now_ns)
{
    return now_ns / UINT64_C(1000000000) + 1;
}

/* The disk and the time are one word that is never 0, so the partitions share it without a lock. */
static uint64_t finding_of(const struct member *m, uint64_t now_ns)
{
    return second_of(now_ns) << 32 | disk_of(m);
}

static bool names_disk(uint64_t finding, const struct member *m)
{
    return finding != 0 && (uint32_t)finding == disk_of(m);
}

/* A finding expires, because this node may lead no partition that sees the end of the stall. */
static bool is_known_stall(uint64_t finding, const struct member *m, uint64_t now_ns)
{
    return names_disk(finding, m) &&
           (m->is_stuck || second_of(now_ns) <= (finding >> 32) + FINDING_VALID_S);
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
    /* An acks=1 request does not need the min ISR (R29), but it gives up only one member. */
    int needed =
        end < p->awaited_end ? MIN(p->effective_min_isr, p->isr_count - 1) : p->effective_min_isr;
    bool holds_up = is_behind && (MUTANT(904) || (end < log->durable_end_offset &&
                                                  count_holders(p, log, end, true) >= needed));

    follower_stall_observe(&m->history->stall, end, is_behind, holds_up, moment(now_ns));
}

void partition_stalls_on_fetch(const struct member *m, const struct replica_fetch *f,
                               struct log_view *log, struct effects *out)
{
    if (names_disk(log->stalled_disk, m) && m->durable_end_offset >= 0 &&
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
    bool has_found = false;

    DCHECK(may_have_stalls(p, log));
    p->counted_durable = log->durable_counts;
    if (log->durable_counts)
        follower_stall_time_leader(&p->syncs, log->durable_end_offset, log->log_end_offset,
                                   moment(now_ns));
    else
        p->syncs.since_ns = 0;
    for (struct member *m = p->members; m < p->members + p->member_count; m++) {
        if (m->history == NULL)
            continue;
        partition_stalls_observe(p, m, log, now_ns);
        if (m->history->stall.holds_ns == 0 || p->high_watermark >= log->log_end_offset ||
            !partition_awaits(p, m->id, log, now_ns) || (log->is_disk_stalled && !MUTANT(904)) ||
            MUTANT(903))
            continue;

        bool is_new = is_known_stall(log->stalled_disk, m, now_ns) &&
                      follower_stall_on_stalled_disk(&m->history->stall);

        if (!is_new && is_tick &&
            follower_stall_on_tick(&m->history->stall, &p->syncs, moment(now_ns))) {
            is_new = true;
            push_stalled_disk(finding_of(m, now_ns), out);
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
