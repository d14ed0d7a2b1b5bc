/* broker/security/quota_buckets.h -- how much of its quota each client has used on this node.
 *
 * A bucket gains credit at the rate of its quota, up to a capacity. A request is charged after the
 * fact, so the credit can fall below zero. The client is throttled until that debt is repaid.
 *
 * Invariants
 *  QB1  Clients that share a quota share one bucket, on all workers.
 *  QB2  A bucket outlives its connections, so a client cannot clear its debt by reconnecting.
 *  QB3  At most QUOTA_IDLE_BUCKETS_MAX buckets are not in use. The oldest of them is forgotten.
 *  QB4  While a bucket is in debt, new connections together get at most half of its rate. So a
 *       client gains nothing by reconnecting, and the debt of others cannot lock it out.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_QUOTA_BUCKETS_H
#define FLUXMQ_BROKER_QUOTA_BUCKETS_H

#include "broker/security/quota_entity.h"
#include "protocol/base/env.h"
#include "protocol/base/metrics.h"

#define QUOTA_IDLE_BUCKETS_MAX 20000
/* A scrape shows this many buckets, of those that have throttled a client. */
#define QUOTA_SERIES_MAX 1000

/* The unit of credit is a byte, a nanosecond of a thread, a partition or a connection. */
struct quota_rate {
    double per_second;
    double initial, capacity; /* the credit of a new bucket, and the most that a bucket holds */
    double debt_max;          /* 0: no limit */
};

struct config;
struct quota_bucket;
struct quota_buckets;

/* `limit` is the configured value of a quota. The node's quota.window.* keys set the capacity. */
struct quota_rate quota_rate_of(const struct config *c, const struct image *i, enum quota_type type,
                                double limit);

struct quota_buckets *quota_buckets_new(struct env *env);
void quota_buckets_free(struct quota_buckets *all);
void quota_buckets_register_metrics(struct quota_buckets *all, struct metrics *m);

/* `user` and `client` are null if clients share the bucket whatever they are. The `client` of
 * QUOTA_CONNECTION is an address. */
struct quota_bucket *quota_bucket_acquire(struct quota_buckets *all, enum quota_type type,
                                          struct str user, struct str client);
void quota_bucket_release(struct quota_bucket *b);
/* Charges `amount`, which may be 0, or negative for a refund. Returns the nanoseconds until the
 * bucket is out of debt. */
uint64_t quota_bucket_charge(struct quota_bucket *b, const struct quota_rate *rate, double amount,
                             uint64_t now_ns);
/* If the bucket is not in debt, charges `amount` and returns 0. Otherwise charges nothing and
 * returns the nanoseconds until it is out of debt. */
uint64_t quota_bucket_admit(struct quota_bucket *b, const struct quota_rate *rate, double amount,
                            uint64_t now_ns);
/* For the first request of a connection (QB4). Returns the nanoseconds until that request may
 * start. Charges `amount` only if that is at most `wait_max_ns`. */
uint64_t quota_bucket_enter(struct quota_bucket *b, const struct quota_rate *rate, double amount,
                            uint64_t wait_max_ns, uint64_t now_ns);

#endif
