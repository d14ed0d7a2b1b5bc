/* replication/throttle.h -- how fast replicas that lag are filled (KIP-73): what has moved within a
 * moving window against a limit.
 *
 * The window is made of samples: replication.quota.window.num of
 * replication.quota.window.size.seconds each. Bytes count when they have moved, and while their
 * average is above the limit no more are asked for or given out. So one answer may go beyond the
 * limit, and the pause after it makes up for that; and however low the limit is, something moves
 * once nothing has for a whole window. The average is over the time since the oldest sample began,
 * but over one sample at least: else the first bytes would be at any rate.
 *
 * Pure but for its lock, and for its metric's clock. Thread: any.
 */
#ifndef FLUXMQ_REPLICATION_THROTTLE_H
#define FLUXMQ_REPLICATION_THROTTLE_H

#include <stddef.h>
#include <stdint.h>

#include "protocol/base/env.h"
#include "protocol/base/metrics.h"

/* More are not kept, whatever is configured. */
#define THROTTLE_SAMPLES_MAX 10000

struct throttle;

/* Without a limit. */
struct throttle *throttle_new(struct env *env, int64_t samples, uint64_t sample_ns);
void throttle_free(struct throttle *t);
/* INT64_MAX: none. */
void throttle_set_limit(struct throttle *t, int64_t bytes_per_second);
/* This limit applies while the other one is INT64_MAX. */
void throttle_set_fallback(struct throttle *t, int64_t bytes_per_second);
void throttle_count(struct throttle *t, size_t bytes, uint64_t now_ns);
/* 0: more may move now. Else when to ask again; another limit may make it earlier. */
uint64_t throttle_until_ns(struct throttle *t, uint64_t now_ns);
/* Bytes per second, as compared with the limit. */
double throttle_rate(struct throttle *t, uint64_t now_ns);
void throttle_register_metric(struct throttle *t, struct metrics *m, const char *name,
                              const char *help);

#endif
