/* broker/node.h -- one node: its parts, in the order in which they start and stop.
 *
 * The node carries image deltas to partitions and proposals of partitions back: replication and
 * raft-meta do not know each other. The simulator runs this same file on another env.
 *
 * Start: log dirs (locks, meta.properties) -> raft node (image) -> recovery of the logs -> joining
 * (membership.h: registered, leader of its partitions) -> listeners accept -> ready.
 */
#ifndef FLUXMQ_BROKER_NODE_H
#define FLUXMQ_BROKER_NODE_H

#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "protocol/base/stream_layer.h"

struct object_store;

struct node_options {
    struct env *env;
    struct logger *logger;
    struct audit *audit; /* NULL: the audit log is off */
    /* It must be given if and only if the configuration names an authorizer. */
    const struct authorizer *authorizer;
    const struct config *config;
    /* It must be given if and only if config_has_tier(). The node owns it from the start on. */
    struct object_store *store;
    /* The libuv loop under a loop of the real env, for raft_disk_uv; NULL in the simulator. */
    struct uv_loop_s *(*uv_loop)(struct loop *loop);
    stream_batch_new_fn *stream_batch_new; /* for each worker; NULL without io.uring.enable */
    stream_detach_fn *stream_detach;       /* NULL: the controller listener takes no clients */
    struct move_options moves;             /* for connections and fetchers between workers */
    struct raft_io *(*raft_disk_new)(void *ctx, struct raft_node *n); /* NULL: raft_disk_uv */
    void *raft_disk_ctx;
    /* What this software says that it knows; NULL: supported_features. Older software has lower
     * levels: the simulator runs some beside this one. */
    const struct supported_feature *features;
    /* The version that the node registers, as `fluxmq --version` prints it. It is NULL in the
     * simulator, whose traces must not depend on the commit. */
    const char *software;
    /* The limit of the process, which protocol/base/descriptors.h divides. 0: no limit. */
    int64_t descriptors;
    int64_t memory_bytes; /* that the process may use; 0: unknown */
    /* A group's decision that is larger goes to the quorum in parts of this size. 0: the default.
     * The simulator sets a small size, so that its small groups take that path. */
    size_t group_part_bytes;
    /* 0: the default. The simulator sets a small unit, so that its small logs are written back. */
    uint64_t write_back_unit_bytes;
    /* On the meta thread. */
    void (*on_ready)(void *ctx); /* registered, unfenced, accepting */
    void (*on_failed)(void *ctx, enum err err, const char *why); /* the process must end */
    void (*on_stopped)(void *ctx);
    void *ctx;
};

/* What can be checked at once is (log directories, their locks); the rest of the start goes on by
 * itself and ends in on_ready or on_failed. */
MUST_USE enum err node_start(const struct node_options *o, struct node **out, struct errmsg *why);
/* Stops serving, closes the logs cleanly, then on_stopped. After on_ready; from any thread. */
void node_stop(struct node *n);
/* After on_stopped, not from a loop of the node. */
void node_free(struct node *n);

#endif
