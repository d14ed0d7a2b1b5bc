#include "raft-meta/fsm/tier_state.h"

bool tier_state_read(const MetaTierState *m, struct tier_partition *out)
{
    if (m == NULL || m->start_offset < 0 || m->end_offset < 0 || m->size_bytes < 0 ||
        m->end_epoch < -1 || m->open_transactions < 0 || m->generation > TIER_STATE_GENERATION_MAX)
        return false;
    if (m->generation == 0) {
        /* The epoch may be 0, because a message that was only initialized has that. */
        *out = (struct tier_partition){.start_offset = m->start_offset, .end_epoch = -1};
        return m->end_offset == 0 && m->size_bytes == 0 && m->manifest_id == 0 &&
               m->end_epoch <= 0 && m->open_transactions == 0;
    }
    *out = (struct tier_partition){.start_offset = m->start_offset,
                                   .end_offset = m->end_offset,
                                   .size_bytes = m->size_bytes,
                                   .generation = m->generation,
                                   .manifest_id = m->manifest_id,
                                   .end_epoch = m->end_epoch,
                                   .open_transactions = m->open_transactions};
    return true;
}

void tier_state_write(const struct tier_partition *state, MetaTierState *out)
{
    meta_tier_state__init(out);
    out->start_offset = state->start_offset;
    out->end_offset = state->end_offset;
    out->end_epoch = state->end_epoch;
    out->size_bytes = state->size_bytes;
    out->generation = state->generation;
    out->manifest_id = state->manifest_id;
    out->open_transactions = state->open_transactions;
}
