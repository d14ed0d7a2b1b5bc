/* broker/links/round_findings.h -- what the source has and this cluster lacks (Y19). This is a
 * core.
 *
 * Each function adds the findings of one topic to the report. If the round could not check the
 * topic, it repeats the known ones.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_FINDINGS_H
#define FLUXMQ_BROKER_LINKS_ROUND_FINDINGS_H

#include "broker/links/round_topics.h"

/* For a mirror in any state: partitions and a recreated topic that only the source has, and records
 * that the source has taken since the promotion. */
void round_findings_of_mirror(const struct round_topics *l, struct round_topic *t,
                              const struct image *i, struct round_report *out);
/* For a topic that matches and has no mirror. */
void round_findings_add_unmirrored(struct round_report *out, struct str name, const char *why,
                                   bool is_harmless);
/* If the source has not listed its topics: keeps the unmirrored topics that still match, and adds
 * those that have lost their mirror since the previous round. */
void round_findings_without_source(const struct round_topics *l,
                                   const struct round_topics_input *in, struct round_report *out);
/* Whether another link of this cluster mirrors or watches the same source topic. */
bool round_findings_has_other_link(const struct round_topic *t, const struct image *i);

#endif
