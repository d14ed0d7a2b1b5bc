/* broker/os/object_store.h -- the bucket of tiered storage, as a node uses it.
 *
 * Each operation has the contract of its namesake in s3_client.h. The simulator brings another
 * implementation.
 *
 * Thread: any number of jobs of the classes JOB_TIER_READ and JOB_TIER_COPY. The calls block.
 */
#ifndef FLUXMQ_BROKER_OBJECT_STORE_H
#define FLUXMQ_BROKER_OBJECT_STORE_H

#include "broker/os/s3_client.h"

struct object_store {
    const struct object_store_ops *ops;
};

struct object_store_ops {
    enum s3_status (*put)(struct object_store *s, const char *key, struct bytes content,
                          struct s3_limit limit, struct s3_failure *f);
    enum s3_status (*create)(struct object_store *s, const char *key, struct bytes content,
                             struct s3_limit limit, struct s3_failure *f);
    enum s3_status (*get)(struct object_store *s, const char *key, size_t size_max,
                          struct s3_limit limit, struct s3_object *out, struct s3_failure *f);
    enum s3_status (*get_range)(struct object_store *s, const char *key, int64_t offset,
                                size_t size, char *spare, struct s3_limit limit,
                                struct s3_object *out, struct s3_failure *f);
    enum s3_status (*list)(struct object_store *s, const struct s3_query *query,
                           struct s3_limit limit, struct s3_listing *out, struct s3_failure *f);
    enum s3_status (*remove)(struct object_store *s, const char *key, struct s3_limit limit,
                             struct s3_failure *f);
    void (*free)(struct object_store *s);
};

#endif
