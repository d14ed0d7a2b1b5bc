#include "broker/share/share_state.h"

bool share_state_is_valid(const struct share_state *s)
{
    int64_t next_offset = s->start_offset;

    if (s->start_offset < 0 || s->end_offset < s->start_offset || s->last_batch_epoch < -1 ||
        s->range_count < 0 || s->range_count > SHARE_STATE_RANGES_MAX || s->earlier_count < 0 ||
        s->earlier_count > SHARE_EARLIER_EPOCHS_MAX)
        return false;
    for (int32_t i = 0; i < s->earlier_count; i++)
        if (s->earlier[i].epoch < 0 || s->earlier[i].end_offset < 0)
            return false;
    for (int32_t i = 0; i < s->range_count; i++) {
        const struct share_range *r = &s->ranges[i];

        if (r->first_offset < next_offset || r->last_offset < r->first_offset ||
            r->last_offset >= s->end_offset || r->delivery_count < 0 ||
            r->kind > SHARE_RANGE_EXHAUSTED)
            return false;
        next_offset = r->last_offset + 1;
    }
    return true;
}

static int64_t distance(int64_t from, int64_t to)
{
    return to > from ? to - from : 0;
}

int64_t share_state_lag(const struct share_state *s, int64_t log_start_offset,
                        int64_t log_end_offset)
{
    int64_t lag = distance(MAX(s->end_offset, log_start_offset), log_end_offset);

    for (int32_t i = 0; i < s->range_count; i++)
        lag += distance(MAX(s->ranges[i].first_offset, log_start_offset),
                        MIN(s->ranges[i].last_offset + 1, log_end_offset));
    return lag;
}
