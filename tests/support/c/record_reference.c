#include "tests/support/c/record_reference.h"

#define DECOMPRESSED_MAX ((size_t)1 << 20)

static void check_run(const struct record_run *run, struct record_iterator *single)
{
    int64_t min = INT64_MAX, max = INT64_MIN;
    int32_t max_index = -1;
    bool has_null_key = false;
    size_t size = 0;

    for (int32_t i = 0; i < run->count; i++) {
        struct record r;

        CHECK(record_iterator_next(single, &r) == ERR_NONE);
        CHECK(r.offset_delta == single->index - 1);

        int64_t delta = (int64_t)((uint64_t)r.timestamp - (uint64_t)single->batch.base_timestamp);

        min = MIN(min, delta);
        max_index = delta > max ? r.offset_delta : max_index;
        max = MAX(max, delta);
        has_null_key |= r.key.len < 0;
        size += (size_t)r.size_bytes;
    }
    CHECK(run->size_bytes == size);
    if (run->count == 0)
        return;
    CHECK(run->timestamp_delta_min == min && run->timestamp_delta_max == max);
    CHECK(run->timestamp_max_index == max_index && run->has_null_key == has_null_key);
}

static void check_forms_agree(const uint8_t *p, size_t size, int32_t index, int32_t index_end)
{
    struct record_run a = record_run_take(p, size, index, index_end);
    struct record_run b = record_run_take_scalar(p, size, index, index_end);

    CHECK(a.count == b.count && a.size_bytes == b.size_bytes && a.has_null_key == b.has_null_key);
    CHECK(a.timestamp_delta_min == b.timestamp_delta_min);
    CHECK(a.timestamp_delta_max == b.timestamp_delta_max);
    CHECK(a.timestamp_max_index == b.timestamp_max_index);
}

int32_t check_runs_against_iterator(const struct record_batch *b, size_t record_bytes_max)
{
    struct record_batch created = *b; /* With LogAppendTime, the iterator would hide the deltas. */
    struct record_iterator runs, single;
    int32_t in_runs = 0;
    enum err err;

    created.attributes &= ~RECORD_BATCH_LOG_APPEND_TIME;
    if (record_iterator_init(&runs, &created, RECORDS_SKIP, NULL, DECOMPRESSED_MAX) != ERR_NONE)
        return 0;
    CHECK(record_iterator_init(&single, &created, RECORDS_SKIP, NULL, DECOMPRESSED_MAX) ==
          ERR_NONE);
    runs.record_bytes_max = single.record_bytes_max = record_bytes_max;
    do {
        struct record_run run = record_iterator_peek_run(&runs);
        struct record a, r;

        check_run(&run, &single);
        check_forms_agree(runs.ptr + runs.at, runs.end - runs.at, runs.index, b->record_count);
        record_iterator_skip_run(&runs, &run);
        in_runs += run.count;
        err = record_iterator_next(&single, &r);
        CHECK(record_iterator_next(&runs, &a) == err);
        CHECK(err != ERR_NONE || (a.offset == r.offset && a.size_bytes == r.size_bytes));
    } while (err == ERR_NONE);
    record_iterator_deinit(&runs);
    record_iterator_deinit(&single);
    return in_runs;
}

static bool is_late(const struct record_validation *rules, int64_t timestamp)
{
    __int128 age_ms = (__int128)rules->now_unix_ms - timestamp;

    return timestamp != RECORD_NO_TIMESTAMP &&
           (age_ms > rules->timestamp_before_max_ms || -age_ms > rules->timestamp_after_max_ms);
}

void check_verdict_against_iterator(enum err err, const struct record_verdict *v,
                                    const struct record_validation *rules)
{
    int64_t max = RECORD_NO_TIMESTAMP;
    int32_t max_index = 0, refused = 0;
    bool late = false, renumbered = false, accepted = rules->filter != NULL;
    struct record_iterator it;
    struct record r;
    enum err end;

    CHECK(!rules->log_append_time);
    CHECK(record_iterator_init(&it, &v->batch, accepted ? RECORDS_WHOLE : RECORDS_SKIP, NULL,
                               SIZE_MAX) == ERR_NONE);
    it.record_bytes_max = rules->decompressed_bytes_max;
    it.any_deltas = true;
    for (int32_t i = 0; (end = record_iterator_next(&it, &r)) == ERR_NONE; i++) {
        bool keyless = rules->compacted && r.key.len < 0;

        if (keyless || is_late(rules, r.timestamp)) {
            CHECK(refused < v->record_error_count);
            CHECK(refused >= RECORD_ERRORS_MAX || v->record_errors[refused].batch_index == i);
            refused++;
            late |= !keyless;
        }
        max_index = r.timestamp > max ? i : max_index;
        max = MAX(max, r.timestamp);
        renumbered |= r.offset_delta != i;
        accepted = accepted && record_filter_accepts(rules->filter, &r);
    }
    record_iterator_deinit(&it);
    CHECK(v->record_error_count == refused);
    if (end != ERR_NOT_FOUND || refused > 0) {
        CHECK(err == (end == ERR_NOT_FOUND && late ? ERR_INVALID_TIMESTAMP : ERR_INVALID_RECORD));
        return;
    }
    CHECK(err == ERR_NONE && v->is_accepted_by_filter == accepted);
    CHECK(v->max_timestamp == max && v->max_timestamp_offset_delta == max_index);
    CHECK(!renumbered || v->rewrite == RECORD_REWRITE_ALL);
}
