#include "storage/tools/epoch_descent.h"

int32_t epoch_descent_see(struct epoch_descent *d, struct epoch_place batch)
{
    int32_t previous = d->has_high || d->count > 0 ? d->last_epoch : -1;

    if (d->count > 0 && !d->has_after) {
        d->epoch_after = batch.epoch;
        d->has_after = true;
    }
    if (batch.epoch < previous && d->count++ == 0)
        d->low = batch;
    if (d->count == 0) {
        d->epoch_before = d->high.epoch; /* 0 before the first batch, because no epoch is lower */
        d->high = batch;
        d->has_high = true;
    }
    d->last_epoch = batch.epoch;
    return previous;
}

struct epoch_place epoch_descent_suspect(const struct epoch_descent *d)
{
    bool may_be_high = d->has_high && d->epoch_before <= d->low.epoch;
    bool may_be_low = !d->has_after || d->high.epoch <= d->epoch_after;
    struct epoch_place suspect = may_be_high ? d->high : d->low;

    suspect.epoch = -1;
    if (d->count > 1 || !d->has_after)
        return suspect;
    if (may_be_high && !may_be_low && d->epoch_before == d->low.epoch)
        suspect.epoch = d->low.epoch;
    else if (!may_be_high && d->high.epoch == d->epoch_after)
        suspect.epoch = d->epoch_after;
    return suspect;
}
