/* broker/events/derive_internal.h -- what the files behind derive.h share. */
#ifndef FLUXMQ_BROKER_EVENTS_DERIVE_INTERNAL_H
#define FLUXMQ_BROKER_EVENTS_DERIVE_INTERNAL_H

#include "broker/events/derive.h"
#include "broker/events/sentence.h"
#include "broker/text/words.h"

struct derivation {
    const MetaCommand *command;
    const MetaOutcome *outcome;
    const struct image_delta *delta;
    const struct image *before, *after;
    struct str principal;
    uint64_t id;
    int32_t emitted[EVENT_KIND_COUNT];
    struct event_summary *summaries[EVENT_KIND_COUNT];
    derive_sink *sink;
    void *ctx;
};

/* Completes the event and emits it, or adds it to the summary if its kind has too many. */
void derive_emit(struct derivation *d, struct event e, const struct sentence *text);
void derive_add_to_summary(struct derivation *d, const struct event *e);

static inline struct event event_of_topic(enum event_kind kind, struct str topic,
                                          int32_t partition_count)
{
    return (struct event){.kind = kind,
                          .scope = EVENT_SCOPE_TOPIC,
                          .node = -1,
                          .name = topic,
                          .topic_count = 1,
                          .partition_count = partition_count};
}

void derive_nodes(struct derivation *d);      /* derive_cluster.c */
void derive_links(struct derivation *d);      /* likewise */
void derive_changes(struct derivation *d);    /* derive_changes.c */
void derive_shares(struct derivation *d);     /* derive_shares.c */
void derive_tiers(struct derivation *d);      /* derive_tiers.c */
void derive_partitions(struct derivation *d); /* derive_partitions.c */
void derive_rewinds(struct derivation *d);    /* derive_rewinds.c */
void derive_reversals(struct derivation *d);  /* derive_reversals.c */
/* As in "lost the leader". It is NULL if the kind is not about the state of partitions. */
const char *derive_partition_verb(enum event_kind kind);

#endif
