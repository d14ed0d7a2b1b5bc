/* tests/sim/queue/share_history.h -- what the members were told about each record of a partition.
 *
 *  SH1  After a confirmed acceptance or rejection, no later fetch gets the record from the same
 *       leader or a later one. A reset or a loss that P1 allows excuses it.
 *  SH2  Once a leader has delivered a record, its predecessors confirm nothing about that record.
 *  SH4  In the end, a member has sent an acceptance or a rejection for each record of the log, or
 *       the record may have reached the delivery limit. No fault excuses a skipped record.
 *  SH5  Without a fault, a held record goes to no other fetch, and its holder can acknowledge it.
 *  SH6  This is SH4 at an offset that has held another record before.
 *
 * A store that breaks SH3 loses confirmed state, which shows as SH1 or SH2.
 */
#ifndef FLUXMQ_TESTS_SIM_SHARE_HISTORY_H
#define FLUXMQ_TESTS_SIM_SHARE_HISTORY_H

#include "tests/sim/links/mirror_history.h"
#include "tests/sim/queue/queue.h"

enum ack_type { ACK_GAP, ACK_ACCEPT, ACK_RELEASE, ACK_REJECT, ACK_RENEW };

/* Under which epochs a node serves a share partition. Responses do not say that, so the checker
 * looks into the node. */
struct share_term {
    int32_t leader_epoch; /* -1: the term is unknown, or the node does not lead */
    int32_t store_epoch;  /* the leader epoch of the state partition */
    uint64_t state_epoch;
};

/* One partition's part in one request. */
struct share_exchange {
    struct queue_partition *partition;
    int member, node;
    uint64_t sent_ns;
    struct share_term term;
};

struct share_history *share_history_new(void);
/* Returns -1 if the newest image lacks the share partition. */
int64_t share_base_offset(const struct queue_partition *p);

struct share_exchange share_exchange_begin(struct queue_partition *p, int member, int node);
/* Call this when the response has come. If the term has changed meanwhile, it is unknown. */
void share_exchange_end(struct share_exchange *x);

/* Returns the fate of this record at this offset, which stays valid. */
struct share_fate *share_on_delivery(const struct share_exchange *x, int64_t offset,
                                     uint32_t record, int delivery_count);
/* Returns until when the member certainly holds the record, unless it gives the record up. */
uint64_t share_held_until_ns(const struct share_exchange *x, const struct share_fate *f);
struct share_exchange share_last_delivery(const struct share_fate *f);
/* Whether no fault can have dropped the lock that the delivery `d` has given. */
bool share_lock_is_undisturbed(const struct share_exchange *x, const struct share_exchange *d);
void share_on_ack_sent(struct share_fate *f, int member, enum ack_type type);
void share_on_ack_confirmed(const struct share_exchange *x, struct share_fate *f,
                            enum ack_type type);
/* A fetch got no response. It may acquire records until `until_ns`, and use up their deliveries. */
void share_on_lost_fetch(const struct share_exchange *x, uint64_t until_ns);
void share_on_start_offset(struct queue_partition *p, int64_t start_offset);
/* The group must process all records from `first_owed` on again. */
void share_on_reset(struct queue_partition *p);
void share_on_dead_letter(struct queue_partition *p, int64_t offset);

/* Checks the drained partition against its log. If `has_dead_letters`, all of them were read. */
void share_history_check(struct queue_partition *p, const struct log_copy *log,
                         bool has_dead_letters);

#endif
