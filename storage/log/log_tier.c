#include "storage/log/log_tier.h"

#include "protocol/base/mutant.h"
#include "storage/log/log_internal.h"

int64_t log_tier_limit(const struct log *l)
{
    const struct log_config *c = l->config;

    if (MUTANT(323))
        return INT64_MAX;
    return MAX(leader_epochs_latest(&l->epochs), 0) >= c->tier_recovering_epoch
               ? c->tier_limit_offset
               : 0;
}

int64_t log_tier_start_offset(struct log *l)
{
    mutex_lock(&l->lock);

    int64_t offset = l->config->tier_start_offset;

    mutex_unlock(&l->lock);
    return offset;
}

int64_t log_tier_due_start(struct log *l, int64_t high_watermark, int64_t now_unix_ms)
{
    mutex_lock(&l->lock);

    int64_t start = log_start_offset(l);

    if (l->config->is_tiered) {
        int64_t limit = MIN(high_watermark, log_tier_limit(l));

        start = MAX(log_retained_start(l, limit, now_unix_ms),
                    MIN(l->config->tier_start_offset, limit));
    }
    mutex_unlock(&l->lock);
    return start;
}
