/* tests/sim/queue/share_delivery.c -- a member reads the records that a ShareFetch has acquired. */
#include <string.h>

#include "protocol/records/record_batch.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/queue/share_member.h"

_Noreturn static void broken(const struct member_partition *p, int64_t offset, const char *what)
{
    sim_violation(p->partition->queue->sim, "delivery", "%s-%d on m%d, offset %lld: %s",
                  p->partition->topic->name, p->partition->index, p->exchange.node,
                  (long long)offset, what);
}

/* Returns the number of the batch's record at that offset, or 0 if the cleaner has removed it. */
static uint32_t record_in(const struct record_batch *b, int64_t offset)
{
    struct record_iterator it;
    struct record r;
    struct bytes value;
    struct str name;
    uint32_t number = 0;

    CHECK(record_iterator_init(&it, b, RECORDS_WHOLE, NULL, 1 << 20) == ERR_NONE);
    while (number == 0 && record_iterator_next(&it, &r) == ERR_NONE)
        if (r.offset == offset && record_header_next(&r.headers, &name, &value))
            number = load_be32(value.ptr);
    record_iterator_deinit(&it);
    return number;
}

static uint32_t record_at(const struct member_partition *p, const struct records *records,
                          int64_t offset)
{
    struct record_batch_iterator it = {records->ptr, (size_t)MAX(records->len, 0)};
    struct record_batch b;

    while (record_batch_next(&it, &b) == ERR_NONE) {
        if (offset < b.base_offset || offset > record_batch_last_offset(&b))
            continue;
        if (!record_batch_crc_ok(&b))
            broken(p, offset, "the batch has a wrong CRC");
        if (record_batch_is_control(&b) || b.record_count == 0)
            broken(p, offset, "a marker or an empty batch is acquired");
        return record_in(&b, offset);
    }
    broken(p, offset, "the offset is acquired, but the response lacks its batch");
}

static void hold(struct share_member *m, struct member_partition *p, const struct held_record *h)
{
    int i = 0;

    if (p->held_count == HELD_MAX)
        share_member_drop_records(m, p);
    while (i < p->held_count && p->held[i].offset < h->offset)
        i++;
    if (i == p->held_count || p->held[i].offset != h->offset)
        memmove(p->held + i + 1, p->held + i, (size_t)(p->held_count++ - i) * sizeof *h);
    p->held[i] = *h;
}

static void take_offset(struct share_member *m, struct member_partition *p,
                        const struct records *records, int64_t offset, int delivery_count)
{
    struct queue *q = m->queue;
    struct held_record h = {.offset = offset, .record = record_at(p, records, offset)};

    sim_checked(q->sim, "delivery");
    if (h.record != 0)
        h.fate = share_on_delivery(&p->exchange, offset, h.record, delivery_count);
    if (share_member_misbehaves(m, 0.03)) {
        queue_count(q, "stalled");
        h.busy_until_ns = sim_now(q->sim) + SIM_MS(site_client_below(m->fetches, 2 * q->lock_ms));
    }
    hold(m, p, &h);
}

void share_take_delivery(struct share_member *m, struct member_partition *p,
                         const struct share_fetch_response_partition_data *d)
{
    const struct queue *q = m->queue;
    int topic = queue_oracle_topic(q, p->partition->topic);
    int64_t next = 0;

    if (topic >= 0 && excused(q->sim, EXCUSE_DAMAGED_PARTITION,
                              oracle_is_damaged(q->run->oracle, topic, d->partition_index)))
        return;
    for (int32_t i = 0; i < d->acquired_records.n; i++) {
        const struct share_fetch_response_acquired_records *a = &d->acquired_records.v[i];

        sim_trace(q->sim, "queue: member %d: %s-%d: acquired %lld to %lld, count %d, m%d epoch %d",
                  m->number, p->partition->topic->name, d->partition_index,
                  (long long)a->first_offset, (long long)a->last_offset, a->delivery_count,
                  p->exchange.node, p->exchange.term.leader_epoch);
        if (a->first_offset < next || a->last_offset < a->first_offset)
            broken(p, a->first_offset, "the acquired ranges do not ascend");
        for (next = a->first_offset; next <= a->last_offset; next++)
            take_offset(m, p, &d->records, next, a->delivery_count);
    }
}
