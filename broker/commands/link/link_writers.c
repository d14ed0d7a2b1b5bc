#include "broker/commands/link/link_writers.h"

#include "broker/client/partitions.h"
#include "broker/commands/link/link_records.h"
#include "broker/os/clock.h"

#define HISTORY_SECONDS 900
#define HISTORY_OFFSETS 100000 /* of one partition */
#define HISTORY_WRITES  20     /* the pauses between this many seconds with a write count */
#define CLOCK_SKEW_MS   60000

struct history {
    int64_t now_unix_ms, cut;
    bool has_write[HISTORY_SECONDS]; /* by age in seconds */
    int64_t age_below_cut;           /* of the newest write below the cuts */
};

static bool is_marker(void *ctx, const struct record_batch *b)
{
    (void)ctx;
    return record_batch_is_control(b);
}

bool link_writers_have_written(struct admin *a, struct str topic,
                               const struct peer_link_result_peer_topic_log *log,
                               struct int64_array ends)
{
    for (int32_t p = 0; p < log->partitions.n; p++) {
        struct link_range added = {topic, log->topic_id, p, p < ends.n ? ends.v[p] : 0,
                                   log->partitions.v[p].end_offset};

        if (!link_records_read_batches(a, &added, is_marker, NULL))
            return true;
    }
    return false;
}

static bool note_write(void *ctx, const struct record_batch *b)
{
    struct history *h = ctx;

    if (record_batch_is_control(b) || b->max_timestamp < 0 ||
        b->max_timestamp > h->now_unix_ms + CLOCK_SKEW_MS)
        return true;

    int64_t age = MAX(h->now_unix_ms - b->max_timestamp, (int64_t)0) / 1000;

    if (b->base_offset < h->cut)
        h->age_below_cut = MIN(h->age_below_cut, age);
    else if (age < HISTORY_SECONDS)
        h->has_write[age] = true;
    return true;
}

/* A producer is overdue after one and a half times its longest recent pause. */
static int64_t overdue_in_ms(const struct history *h)
{
    int64_t newest = 0, previous = 0, pause = 0;

    for (int64_t age = 0, writes = 0; age < HISTORY_SECONDS && writes < HISTORY_WRITES; age++) {
        if (!h->has_write[age] && age != h->age_below_cut)
            continue;
        if (writes++ == 0)
            newest = age;
        else
            pause = MAX(pause, age - previous);
        previous = age;
    }
    return MAX(pause * 1500 - newest * 1000, (int64_t)0);
}

bool link_writers_overdue_in(struct admin *a, struct str topic,
                             const struct peer_link_result_peer_topic_log *log, int64_t *wait_ms)
{
    struct history h = {.now_unix_ms = clock_unix_ms(), .age_below_cut = HISTORY_SECONDS};
    struct partition_list list = {0};

    for (int32_t p = 0; p < log->partitions.n; p++)
        (void)partitions_add(a, &list, topic, p);
    partitions_sort(&list);

    const int64_t *recent = partitions_list_offsets(
        a, &list, h.now_unix_ms - HISTORY_SECONDS * INT64_C(1000), OFFSETS_REQUIRED);

    if (recent == NULL)
        return false;
    for (int32_t i = 0; i < log->partitions.n; i++) {
        const struct peer_link_result_peer_partition_log *p = &log->partitions.v[i];
        /* The last offset below the cut may be a marker. */
        int64_t first = MAX(p->cut - 2, p->high_watermark - HISTORY_OFFSETS);
        struct link_range range = {topic, log->topic_id, i, MAX(first, recent[i]),
                                   p->high_watermark};

        h.cut = p->cut;
        if (recent[i] != OFFSET_NONE && !link_records_read_batches(a, &range, note_write, &h))
            return false;
    }
    *wait_ms = overdue_in_ms(&h);
    return true;
}
