/* broker/cluster/alter_partition.h -- proposes the ISR changes of the partitions that this broker
 * leads.
 *
 * It does the job of Kafka's AlterPartition request. This is a part of membership.h, which says
 * when each function is called and on which thread.
 */
#ifndef FLUXMQ_BROKER_ALTER_PARTITION_H
#define FLUXMQ_BROKER_ALTER_PARTITION_H

#include "broker/cluster/own_proposal.h"

struct isr_proposer {
    struct node *node;
    bool ended;                          /* the node stops, so nothing more is proposed */
    struct list isr_waiting, isr_flying; /* struct isr_proposal; those in flight in their order */
    /* Proposals that change only the mark `durable`. A new default brings one for each partition,
     * so they are paced, and go after the others. */
    struct list marks_waiting;
    uint64_t next_marks_ns;
    struct loop_timer marks_due;
    bool isrs_are_due;
    struct message isrs_due;
    struct loop_timer isrs_again; /* some had no answer */
};

void isr_proposer_init(struct isr_proposer *m, struct node *n);
void isr_proposer_attach(struct isr_proposer *m, struct loop *meta_loop);
void isr_proposer_end(struct isr_proposer *m);

void isr_proposer_add(struct isr_proposer *m, const struct log_identity *id,
                      const struct effect *e);

#endif
