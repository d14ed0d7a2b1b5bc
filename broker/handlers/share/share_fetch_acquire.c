/* broker/handlers/share/share_fetch_acquire.c -- takes one partition's records for a ShareFetch. */
#include <stdlib.h>

#include "broker/handlers/share/share_fetch_internal.h"
#include "broker/handlers/share/share_read.h"
#include "broker/network/worker.h"
#include "replication/replica_traffic.h"

/* After so many reads of one partition, the request turns to the others. */
#define STEPS_MAX 32
/* One step acquires this many ranges at most. */
#define STEP_RANGES_MAX 512
/* If pages are evicted as fast as they are loaded, the response's stream must load them. */
#define LOADS_BEFORE_COLD_SEND 3
/* One load serves several requests. */
#define LOAD_BYTES_MIN ((size_t)1 << 20)
/* A response takes no more records once it holds this much of tiered batches. */
#define COPIED_BYTES_MAX ((size_t)1 << 20)

static void delivery_free(void *delivery)
{
    struct share_delivery *d = delivery;

    ioqueue_deinit(&d->batches);
    free(d->ranges);
    free(d);
}

static struct share_delivery *delivery_of(struct request *r, struct share_item *item)
{
    if (item->delivery == NULL) {
        item->delivery = xcalloc(1, sizeof *item->delivery);
        ioqueue_init(&item->delivery->batches);
        arena_hold(&r->arena, item->delivery, delivery_free);
    }
    return item->delivery;
}

static void add_range(struct share_delivery *d, struct share_acquired range, int32_t batch_size)
{
    if (d->range_count > 0) {
        struct share_fetch_response_acquired_records *last = &d->ranges[d->range_count - 1];

        DCHECK(range.first_offset > last->last_offset); /* SF2 */
        if (last->last_offset + 1 == range.first_offset &&
            last->delivery_count == range.delivery_count &&
            range.first_offset - last->first_offset < batch_size) {
            last->last_offset = range.last_offset;
            return;
        }
    }
    if (d->range_count == d->range_capacity) {
        d->range_capacity = 2 * d->range_capacity + 2;
        d->ranges = xrealloc(d->ranges, (size_t)d->range_capacity * sizeof *d->ranges);
    }
    d->ranges[d->range_count++] =
        (struct share_fetch_response_acquired_records){.first_offset = range.first_offset,
                                                       .last_offset = range.last_offset,
                                                       .delivery_count = range.delivery_count};
}

/* Splits the ranges where a record batch begins. add_range() joins them again up to BatchSize. */
static void add_ranges(struct share_delivery *d, const struct share_acquisition *a,
                       int32_t batch_size)
{
    for (int32_t i = 0, b = 0; i < a->range_count; i++) {
        struct share_acquired rest = a->ranges[i];

        for (; b < a->batch_count && a->batches[b].first_offset <= rest.last_offset; b++) {
            struct share_acquired part = rest;

            if (a->batches[b].first_offset <= rest.first_offset)
                continue;
            rest.first_offset = a->batches[b].first_offset;
            part.last_offset = rest.first_offset - 1;
            add_range(d, part, batch_size);
        }
        add_range(d, rest, batch_size);
    }
}

static void acquire(struct request *r, struct share_item *item, const struct share_plan *plan,
                    struct share_read *read)
{
    struct share_fetch *f = share_fetch_of(r);
    struct share_acquired ranges[STEP_RANGES_MAX];
    struct share_acquisition a = {.read_offset = plan->offset,
                                  .read_end = read->gap_end,
                                  .batches = read->batches,
                                  .batch_count = read->count,
                                  .records_max = f->records_left,
                                  .is_record_limit = f->is_record_limit,
                                  .records_before = f->record_count,
                                  .pace = &f->common.use.pace,
                                  .ranges = ranges,
                                  .range_capacity = STEP_RANGES_MAX};

    share_seat_acquire(item->seat, plan, &a);
    f->record_count += a.record_count;
    f->records_left = a.is_late_delivery || a.is_paced ? 0 : f->records_left - a.record_count;
    if (a.range_count == 0)
        return;

    struct share_delivery *d = delivery_of(r, item);
    size_t before = d->batches.bytes_total;

    d->generation = plan->generation;
    d->last_offset = share_read_take_acquired(read, &d->batches);
    add_ranges(d, &a, f->batch_size);
    f->bytes += d->batches.bytes_total - before;
    replica_traffic_on_fetch(plan->replica, d->batches.bytes_total - before, false);
}

/* A client would drop the records of a partition that also has an error. */
static enum share_fetch_outcome fail(struct share_item *item, enum err e)
{
    if (item->delivery != NULL)
        return SHARE_FETCH_IDLE;
    item->fetch_err = e;
    return SHARE_FETCH_FAILED;
}

static enum share_fetch_outcome plan_load(struct share_fetch *f, struct share_item *item,
                                          const struct share_plan *plan,
                                          const struct log_read_result *data)
{
    size_t bytes = MAX(data->bytes, data->load_bytes);

    if (f->bytes > 0)
        return SHARE_FETCH_IDLE; /* SF1; a later request begins with this partition (SF4) */
    f->load = (struct share_load){item, replica_ref(plan->replica), plan->offset,
                                  MAX(bytes, LOAD_BYTES_MIN)};
    return SHARE_FETCH_COLD;
}

static void on_downloaded(struct tier_wait *wait)
{
    struct share_item *item = CONTAINER_OF(wait, struct share_download, wait)->item;

    item->wait.wake(&item->wait);
}

/* ERR_OFFSET_OUT_OF_RANGE: the plan's offset is not tiered either. */
static enum err read_tiered(struct request *r, struct share_item *item,
                            const struct share_plan *plan, const struct share_read_limits *limits,
                            struct share_read *read)
{
    int64_t local_start = log_start_offset(replica_log(plan->replica));
    struct tier_reader *reader = tier_reader_of(r->home);
    struct tier_view view;

    if (plan->offset >= local_start ||
        !tier_view_of(worker_image(r->worker), &item->place.topic_id, item->place.partition,
                      &view) ||
        plan->offset < tier_view_start(&view, local_start))
        return ERR_OFFSET_OUT_OF_RANGE;
    if (item->download == NULL) {
        item->download = xmalloc(sizeof *item->download);
        *item->download = (struct share_download){.wait.wake = on_downloaded, .item = item};
        arena_hold(&r->arena, item->download, free);
    }

    enum err e = share_read_tiered(read, plan, limits, reader, &view, &item->download->wait);

    if (e != ERR_AGAIN)
        tier_reader_end_wait(reader, &item->download->wait);
    return e;
}

static enum share_fetch_outcome follow_plan(struct request *r, struct share_item *item,
                                            const struct share_plan *plan)
{
    struct share_fetch *f = share_fetch_of(r);
    const struct share_read_limits limits = {
        .records_max = MIN(f->records_left, plan->records_max),
        .bytes_max = f->bytes_max - f->bytes,
        .at_least_one = f->bytes == 0,
        .accepts_cold = f->load_count >= LOADS_BEFORE_COLD_SEND,
        .needs_record = item->delivery == NULL,
    };
    enum share_fetch_outcome outcome = SHARE_FETCH_MORE;
    struct share_read read;
    enum err e = share_read_init(&read, plan, &limits);
    const bool is_tiered = e == ERR_OFFSET_OUT_OF_RANGE;
    const size_t bytes_before = f->bytes;

    if (is_tiered)
        e = read_tiered(r, item, plan, &limits, &read);
    if (e == ERR_NONE && (read.count > 0 || read.gap_end > 0))
        acquire(r, item, plan, &read);
    else if (e == ERR_NONE)
        outcome = SHARE_FETCH_IDLE;
    else if (e == ERR_AGAIN)
        outcome = is_tiered ? SHARE_FETCH_TIERED : plan_load(f, item, plan, &read.result.data);
    else if (e != ERR_OFFSET_OUT_OF_RANGE) /* the next plan follows the log start offset */
        outcome = fail(item, target_just_found(e));
    if (is_tiered && f->bytes > bytes_before)
        f->copied_bytes += read.result.data.bytes;
    if (f->bytes >= f->bytes_max || f->copied_bytes >= COPIED_BYTES_MAX ||
        (read.is_full && f->bytes > 0))
        f->records_left = 0;
    share_read_deinit(&read);
    return outcome;
}

static enum share_fetch_outcome step(struct request *r, struct share_item *item)
{
    const struct share_delivery *d = item->delivery;
    enum share_fetch_outcome outcome = SHARE_FETCH_IDLE;
    struct share_plan plan;
    enum err e = share_seat_plan(item->seat, r->worker, &plan);

    if (e != ERR_NONE)
        return e == ERR_AGAIN ? SHARE_FETCH_IDLE : fail(item, e);
    if (d == NULL || (plan.offset > d->last_offset && plan.generation == d->generation)) /* SF2 */
        outcome = follow_plan(r, item, &plan);
    replica_unref(plan.replica);
    return outcome;
}

enum share_fetch_outcome share_fetch_acquire(struct request *r, struct share_item *item)
{
    const struct share_fetch *f = share_fetch_of(r);
    enum err e = share_item_open(r, item);
    enum share_fetch_outcome outcome = e == ERR_NONE ? SHARE_FETCH_MORE : fail(item, e);

    for (int i = 0; i < STEPS_MAX && outcome == SHARE_FETCH_MORE && f->records_left > 0; i++) {
        outcome = step(r, item);
        if (item->delivery == NULL && worker_turn_is_long(r->worker))
            break; /* each such step may decompress a batch */
    }
    return outcome;
}
