/* broker/links/round_deletions.h -- the topics that a round must not bring back, and which of the
 * two clusters serves the clients. This is a core.
 *
 * Y16  A topic that was promoted and then deleted is not mirrored again from its stale original.
 *      The link of the original's cluster names that original. If the original has records beyond
 *      the cuts, as after a drill, nobody has deleted those, and they count as missing.
 * Y18  After the promotion or failover of a whole link, a topic that is new at the source gets no
 *      mirror, because that would take its name away from this cluster's clients.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_DELETIONS_H
#define FLUXMQ_BROKER_LINKS_ROUND_DELETIONS_H

#include "broker/links/round_topics.h"

/* Sets the flags of the list and its topics that follow from the image. */
void round_deletions_follow(struct round_topics *l, const struct image *i, struct str link);
/* Takes the source's deletions from its listing, and reports the topics that exist only here. */
void round_deletions_take(struct round_topics *l, const struct round_topics_input *in,
                          struct round_report *report);
/* Whether the source has promoted its mirror of this local topic, and then deleted it. */
bool round_deletions_is_stale(const struct round_topics *l, const struct topic_image *t);
/* For a topic with `was_deleted`: the offsets that the source has beyond the deleted topic's cuts,
 * or -1 if this round cannot tell. */
int64_t round_deletions_unseen(const struct round_topic *t, const struct image *i);
/* For a topic without a mirror. Returns false, and reports nothing, if neither rule applies. */
bool round_deletions_report(const struct round_topic *t, const struct image *i,
                            struct round_report *report);
/* The value that link_image.source_mirrors_us should have. */
bool round_deletions_source_mirrors_us(const struct round_topics *l, bool stored);

#endif
