/* broker/client/kept_plan.h -- plans a restore from what the brokers say that they keep.
 *
 * Thread:    one; no I/O.
 * Ownership: the results are in the arena, and borrow from the survey.
 */
#ifndef FLUXMQ_BROKER_CLIENT_KEPT_PLAN_H
#define FLUXMQ_BROKER_CLIENT_KEPT_PLAN_H

#include "protocol/wire/api.h"

/* The responses to a `list` call, one of each broker that has responded. There is at least one. */
struct kept_survey {
    struct peer_kept_result *results;
    int32_t count;
};

struct kept_holding {
    int32_t node;
    const struct peer_kept_result_peer_kept_entry *entry;
};

enum kept_kind {
    KEPT_DELETED_TOPIC,
    KEPT_DELETED_RECORDS,
    KEPT_STRAYS, /* whole replicas that the metadata does not assign */
};

/* What one restore would bring back. */
struct kept_source {
    struct str topic;
    struct uuid id;
    enum kept_kind kind;
    const struct peer_kept_result_peer_kept_topic *deleted; /* NULL unless the image keeps it */
    const struct kept_holding *holdings;                    /* by partition */
    int32_t holding_count;
};

/* The source's topic, if it still exists. */
struct kept_live {
    int32_t partition_count, replication_factor;
    const int64_t *start_offsets; /* -1: not known */
};

enum kept_lack {
    KEPT_LACKS_NOTHING,
    KEPT_LACKS_ALL,     /* no broker has an entry */
    KEPT_LACKS_BROKER,  /* a broker that may have more has not listed all it keeps */
    KEPT_LACKS_NEWEST,  /* the entries that are left end before the deleted log did */
    KEPT_LACKS_BUCKET,  /* its older records were in a folder that is gone */
    KEPT_LACKS_END,     /* the entry's log was damaged, so its end is not known */
    KEPT_LACKS_MARKERS, /* a committed transaction may come back as aborted */
    KEPT_LACKS_OLDER,   /* an earlier deletion has an entry of its own */
    KEPT_LACKS_RECORDS, /* no broker keeps the records just below the source's start offset */
    KEPT_LACKS_HISTORY, /* the entry may be from before an unclean election */
};

struct kept_partition_plan {
    int64_t start_offset, end_offset; /* of what comes back */
    int64_t size_bytes;               /* of the entry */
    int64_t missing_count;            /* KP8: the deleted offsets that do not; -1: not known */
    enum kept_lack lack;
    bool may_revive; /* KP4: records that were deleted before the topic may come back */
    bool may_differ; /* KP8: the records may be others than the last leader had at these offsets */
};

struct kept_plan {
    struct peer_kept_call call; /* complete but for `name` and `validate_only` */
    struct kept_partition_plan *partitions;
    int64_t offset_count, size_bytes;
    int64_t missing_count;          /* -1: not known */
    int64_t deleted_ms, expires_ms; /* Unix times; -1: never */
};

/* Finds the sources, in the order of their names. Returns false without memory. */
MUST_USE bool kept_plan_sources(struct arena *a, const struct kept_survey *survey,
                                struct kept_source **out, int32_t *count);
/* `live` is NULL if the source's topic does not exist. Strays may have had more partitions than
 * are found, so the plan for those has at least `partitions_min`. */
MUST_USE bool kept_plan_make(struct arena *a, const struct kept_survey *survey,
                             const struct kept_source *source, const struct kept_live *live,
                             int32_t partitions_min, struct kept_plan *out);
/* The offsets that the topic had at its deletion, or -1 until all its leaders have reported. */
int64_t kept_topic_offset_count(const struct peer_kept_result_peer_kept_topic *t);
/* Whether more may come back than the plan says, once a broker has returned or has read its log. */
bool kept_plan_is_open(const struct kept_plan *plan);
/* Completes an open plan with the offsets that the restored partitions have. */
void kept_plan_settle(struct kept_plan *plan, const struct kept_source *source,
                      const int64_t *start_offsets, const int64_t *end_offsets);
bool kept_ids_have(struct int32_array ids, int32_t id);
/* Whether the broker has listed all that it keeps. It cannot while it waits for a stalled disk. */
bool kept_survey_has_all_of(const struct kept_survey *survey, int32_t node);
/* As the election of a restored partition compares two logs. */
bool kept_entry_is_longer(const struct peer_kept_result_peer_kept_entry *a,
                          const struct peer_kept_result_peer_kept_entry *b);
/* Adds two counts without an overflow. If one of them is -1, so is the sum. */
int64_t kept_count_add(int64_t a, int64_t b);

#endif
