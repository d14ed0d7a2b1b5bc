/* raft-meta/groups/abandoned_offsets.h -- the offsets that are kept although their group no
 * longer reads the topic (GR7).
 *
 * A group has *abandoned* a topic if no member subscribes to it, and Kafka would have expired all
 * the group's offsets in it. Those raise no alerts. They go when their logs have passed them, or
 * when the metadata needs the room.
 *
 * Thread: any; an eviction is for one at a time. Units: cluster time. `cutoff_ms` is the present
 * time less the retention.
 */
#ifndef FLUXMQ_RAFT_META_ABANDONED_OFFSETS_H
#define FLUXMQ_RAFT_META_ABANDONED_OFFSETS_H

#include "raft-meta/image/image.h"

/* The set has partition 0 of each such topic, and the caller clears it. */
struct partition_set abandoned_topics(const struct image *i, const struct group_image *g,
                                      int64_t cutoff_ms);

static inline bool abandoned_topics_have(const struct partition_set *s, const struct uuid *topic)
{
    return s->n > 0 && partition_set_has(s, &(struct topic_partition){.topic = *topic});
}

/* When the group last had a member or committed. It is INT64_MAX if the group is in use, or is a
 * share group. */
int64_t abandoned_since_ms(const struct group_image *g);

struct passed_offsets {
    struct partition_set partitions;
    int64_t *log_starts; /* one for each partition; the caller frees it, and clears the set */
};

/* Returns the partition's log start offset, or -1 if that is not known. */
typedef int64_t log_start_fn(void *ctx, const struct image *i, const struct topic_partition *p);
/* The abandoned offsets that lie below the starts of their logs. */
struct passed_offsets abandoned_find_passed(const struct image *i, const struct group_image *g,
                                            int64_t cutoff_ms, log_start_fn *log_start, void *ctx);

/* ---- eviction ---- */

/* Finds how far back the eviction must reach, if it takes the longest unused groups first. Every
 * coordinator looks at all groups, so they agree without a message. */
struct eviction_survey;

/* It takes a reference to the image. `bytes` is how much must go. */
struct eviction_survey *eviction_survey_new(const struct image *i, int64_t cutoff_ms,
                                            int64_t bytes);
void eviction_survey_free(struct eviction_survey *s); /* NULL is harmless */
/* Looks at one more group. Returns false if there is none. */
bool eviction_survey_step(struct eviction_survey *s);
/* The last use of the youngest group that must go, or INT64_MIN if none can. */
int64_t eviction_survey_until_ms(const struct eviction_survey *s);

/* Whether that result takes the group. A group that a link copies would only come back. */
bool eviction_takes(const struct group_image *g, int64_t until_ms);

#endif
