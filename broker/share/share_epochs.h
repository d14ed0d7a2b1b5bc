/* broker/share/share_epochs.h -- ties a share partition's state to the records of a log (SH6).
 *
 * After an unclean election, other records can have the offsets that a state calls finished. So a
 * state names the last leader epochs of its log, and a new leader finds where its own log diverges,
 * as a follower does (KIP-279). If the log has none of those epochs, the losses that the quorum has
 * recorded decide, as they do for committed offsets (Q48).
 *
 * Compaction can remove whole epochs, and a copy of such a log lets the epoch before them end too
 * late. So a state names no epoch that ends in the compacted part.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_SHARE_EPOCHS_H
#define FLUXMQ_BROKER_SHARE_EPOCHS_H

#include "broker/share/share_state.h"

struct log;

/* The part of a partition that lies below the local log start offset. */
struct share_tiered_log {
    int64_t start_offset, end_offset; /* the partition's start offset, and its tiered end */
    int32_t end_epoch;                /* of the batch before the tiered end */
    /* Like log_epoch_end_offset(), with the manifest. Returns false if that is not at hand. */
    bool (*find)(void *ctx, int32_t epoch, struct share_epoch_end *out);
    void *ctx;
};

/* The epoch of the batch before `offset`. If that batch has been deleted or may have been
 * compacted, it can be a later epoch. */
int32_t share_epoch_before(const struct log *log, int64_t offset);
/* Sets the epochs of a state whose `end_offset` is set. */
void share_epochs_describe(const struct log *log, struct share_state *state);
/* The offset up to which the log has the records that the state describes. `shared_offset` is
 * log_loss_shared_offset() of the state's last epoch. `tiered` is NULL if the partition has only
 * its local log. The result is -1 if it depends on the manifest, and that is not at hand. */
int64_t share_epochs_valid_end(const struct log *log, const struct share_tiered_log *tiered,
                               int64_t shared_offset, const struct share_state *state);

#endif
