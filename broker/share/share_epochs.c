#include "broker/share/share_epochs.h"

#include "protocol/base/mutant.h"
#include "storage/log/log_cleaning.h"

/* The log's newest epoch that is not above `epoch`. Both fields are -1 if it is unknown. */
static struct share_epoch_end find(const struct log *log, int32_t epoch)
{
    struct share_epoch_end found;

    log_epoch_end_offset(log, epoch, &found.epoch, &found.end_offset);
    return found;
}

int32_t share_epoch_before(const struct log *log, int64_t offset)
{
    int32_t epoch = log_leader_epoch_at(log, MAX(offset - 1, log_touched_offset(log)));

    if (epoch < 0)
        epoch = log_leader_epoch_at(log, MAX(offset, log_start_offset(log)));
    return epoch >= 0 ? epoch : log_latest_epoch(log);
}

void share_epochs_describe(const struct log *log, struct share_state *state)
{
    int32_t epoch = share_epoch_before(log, state->end_offset);

    state->last_batch_epoch = epoch;
    state->earlier_count = 0;
    while (epoch > 0 && state->earlier_count < SHARE_EARLIER_EPOCHS_MAX) {
        struct share_epoch_end earlier = find(log, epoch - 1);

        if (earlier.epoch < 0 || earlier.end_offset <= log_touched_offset(log))
            break;
        state->earlier[state->earlier_count++] = earlier;
        epoch = log_leader_epoch_at(log, earlier.end_offset - 1);
    }
}

/* The local log takes each epoch before its first one to end at its start. That would hide a
 * divergence among the tiered records. Returns false if the answer is not at hand. */
static bool find_with_tiered(const struct log *log, const struct share_tiered_log *tiered,
                             int32_t epoch, struct share_epoch_end *out)
{
    int64_t local_start = log_start_offset(log);

    *out = find(log, epoch);
    if (tiered == NULL || out->epoch < 0 || out->end_offset > local_start)
        return true;
    if (epoch < tiered->end_epoch)
        return tiered->find(tiered->ctx, epoch, out);
    if (local_start == tiered->end_offset)
        out->epoch = tiered->end_epoch;
    return true;
}

int64_t share_epochs_valid_end(const struct log *log, const struct share_tiered_log *tiered,
                               int64_t shared_offset, const struct share_state *state)
{
    struct share_epoch_end theirs = {state->last_batch_epoch, state->end_offset};
    struct share_epoch_end ours;
    int64_t end = log_end_offset(log);

    if (MUTANT(306))
        return INT64_MAX;
    for (int32_t i = 0;; theirs = state->earlier[i++]) {
        if (!find_with_tiered(log, tiered, theirs.epoch, &ours))
            return -1;
        end = MIN(end, theirs.end_offset);
        if (ours.epoch >= 0)
            end = MIN(end, ours.end_offset);
        if (ours.epoch == theirs.epoch)
            return end;
        if (i == state->earlier_count)
            break;
    }
    return MIN(end,
               MAX(shared_offset, tiered != NULL ? tiered->start_offset : log_start_offset(log)));
}
