/* protocol/base/metrics_buckets.h -- the buckets of a histogram, for a reader that needs the
 * quantiles of a period and not those of the process's life.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BASE_METRICS_BUCKETS_H
#define FLUXMQ_BASE_METRICS_BUCKETS_H

#include "protocol/base/metrics.h"

/* Gives the greatest value of a bucket, and how many values it has counted. All histograms have the
 * same buckets, in ascending order. Returns false if `index` is beyond the last one. */
bool histogram_bucket(const struct histogram *h, size_t index, uint64_t *limit_us, uint64_t *count);

#endif
