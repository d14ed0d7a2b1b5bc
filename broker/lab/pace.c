#include "broker/lab/pace.h"

#define PATIENCE_MS 6500 /* above the clients' default interval of commits and heartbeats */

static void measure(int64_t *longest_ms, int64_t *began_ms, int64_t ended_ms)
{
    if (*began_ms == 0 || ended_ms < *began_ms)
        return;
    *longest_ms = MAX(*longest_ms, ended_ms - *began_ms);
    *began_ms = 0;
}

void pace_observe(struct pace *pace, const struct traffic_progress *p, int64_t started_ms,
                  int64_t disturbed_ms, int64_t now_ms)
{
    bool expects_commit = p->has_used[API_OFFSET_FETCH] || p->has_used[API_END_TXN];
    int64_t written_ms = MAX(p->output_ms, p->produced_ms);

    if (started_ms != 0)
        pace->started_ms = started_ms;
    else
        measure(&pace->start_ms, &pace->started_ms, now_ms);
    if (pace->unwritten_ms <= disturbed_ms)
        pace->unwritten_ms = 0;
    if (pace->uncommitted_ms <= disturbed_ms)
        pace->uncommitted_ms = 0;
    if (p->fetched_ms > MAX(pace->fetched_ms, disturbed_ms)) {
        pace->unwritten_ms = pace->unwritten_ms != 0 ? pace->unwritten_ms : p->fetched_ms;
        pace->uncommitted_ms = pace->uncommitted_ms != 0 ? pace->uncommitted_ms : p->fetched_ms;
    }
    pace->fetched_ms = p->fetched_ms;
    measure(&pace->output_ms, &pace->unwritten_ms, written_ms);
    measure(&pace->commit_ms, &pace->uncommitted_ms, p->committed_ms);
    if (!pace->is_known)
        pace->first_cycle_ms = pace_cycle_ms(pace);
    if (pace->first_input_ms == 0)
        pace->first_input_ms = MAX(p->fetched_ms, written_ms);
    if (pace->first_input_ms != 0)
        pace->is_known |=
            now_ms - pace->first_input_ms > PACE_FIRST_CYCLE_MS_MAX ||
            ((written_ms > 0 || !pace->expects_output) && (p->committed_ms > 0 || !expects_commit));
}

int64_t pace_cycle_ms(const struct pace *pace)
{
    return MAX(pace->output_ms, pace->commit_ms);
}

int64_t pace_patience_ms(const struct pace *pace)
{
    return PATIENCE_MS + 2 * pace_cycle_ms(pace);
}
