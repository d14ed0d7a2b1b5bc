/* broker/replicas/log_orders.h -- creates and deletes logs on the threads of their directories, so
 * that image deltas wait for no disk.
 *
 * An *order* is one creation, restore, reopening or deletion. It is *open* until
 * log_orders_collect() has reported it.
 *
 * Invariants
 *  LO1  A partition name has at most one open order, whatever its topic id. The caller changes
 *       nothing about that partition meanwhile, and compares it with the image afterwards.
 *  LO2  Each directory carries out its orders one at a time, the oldest first.
 *  LO3  A new log goes to the directory with the fewest partitions (Kafka's rule) among the
 *       healthiest ones. Of those, the ones whose disks need relief come last.
 *       If that directory stalls before the order has begun, it is placed again.
 *       A directory that AlterReplicaLogDirs has named comes first, and a cordoned one last.
 *       Healing has planned for the disk with the most space, so its replicas go there.
 *  LO4  A restore or a reopening may read a whole log. So those have a second queue in each
 *       directory, for which no other order and no response waits.
 *
 * Thread: the job of transitions.c.
 */
#ifndef FLUXMQ_BROKER_LOG_ORDERS_H
#define FLUXMQ_BROKER_LOG_ORDERS_H

#include "raft-meta/image/image.h"
#include "storage/dir/log_dir_kept.h"
#include "storage/dir/log_dir_reopen.h"
#include "storage/dir/log_dir_salvage.h"
#include "storage/dir/log_placement.h"
#include "storage/log/log.h"

/* A directory counts as stalled if its disk or its current order has made no progress for so long.
 */
#define LOG_ORDERS_STALL_NS UINT64_C(1000000000)

struct log_orders;
struct node;

/* `on_ended` asks for a call of log_orders_collect(). It runs on any thread with a lock held, and
 * must not call into this file. Once `*is_stopping` is set, orders end without an effect. */
struct log_orders *log_orders_new(struct node *n, const _Atomic bool *is_stopping,
                                  void (*on_ended)(struct node *n));
void log_orders_free(struct log_orders *o);

struct log_order_origin {
    uint64_t sequence; /* of the transition that has asked for it; it is not 0 */
    bool is_retry;     /* an earlier failure has been logged */
};

bool log_orders_is_open(struct log_orders *o, struct str topic, int32_t partition);
/* The same, if the order also has this topic id. */
bool log_orders_concerns(struct log_orders *o, const struct log_identity *id);
void log_orders_create(struct log_orders *o, struct log_order_origin origin, const struct image *i,
                       const struct log_identity *id, const struct log_config *config);
void log_orders_delete(struct log_orders *o, struct log_order_origin origin, struct log *l);
/* As a deletion, but without file.delete.delay.ms. */
void log_orders_purge(struct log_orders *o, struct log_order_origin origin, struct log *l);
/* As a deletion, but the log becomes a stray. */
void log_orders_keep_as_stray(struct log_orders *o, struct log_order_origin origin, struct log *l);
/* As a deletion, but the records are kept for a restore. */
void log_orders_keep(struct log_orders *o, struct log_order_origin origin, struct log *l,
                     int64_t high_watermark);
/* Returns false, and orders nothing, if this node has no entry of that origin. */
bool log_orders_restore(struct log_orders *o, struct log_order_origin origin,
                        const struct log_identity *id, const struct log_origin *from);
void log_orders_reopen(struct log_orders *o, struct log_order_origin origin, struct log *l,
                       const struct log_reopening *how);
/* See log_placement_remake(). The partition has no replica meanwhile. */
void log_orders_remake(struct log_orders *o, struct log_order_origin origin,
                       const struct log_identity *id, struct log_remaking how);
/* Deletes a salvage entry. The order holds up no partition, and has no result. */
void log_orders_delete_entry(struct log_orders *o, struct log_order_origin origin,
                             const struct salvage_deletion *deletion);

struct log_order_result {
    struct log_order_origin origin;
    struct log_identity id;
    bool has_log;     /* A creation can end without a log and without a failure. Order it again. */
    bool has_failed;  /* the reason has been logged */
    bool is_reopened; /* the replica still has the former log */
};

/* Calls `fn` for each order that has ended. It may give new orders. */
void log_orders_collect(struct log_orders *o,
                        void (*fn)(void *ctx, const struct log_order_result *r), void *ctx);
/* The lowest sequence of the open orders, or UINT64_MAX. Stalled directories do not count. */
uint64_t log_orders_oldest(struct log_orders *o);
/* Whether no order is open and no job is left. */
bool log_orders_are_idle(struct log_orders *o);

#endif
