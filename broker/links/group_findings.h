/* broker/links/group_findings.h -- names the groups that could skip records here. This is a core.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_LINKS_GROUP_FINDINGS_H
#define FLUXMQ_BROKER_LINKS_GROUP_FINDINGS_H

#include "broker/links/round_offsets.h"

/* Call it when the changes of a plan have been proposed. */
void group_findings_on_stored(const struct round_offsets *c, struct round_report *out);
/* Call it at the end of a round, with the copy that was stored last. */
void group_findings_report(const struct round_offsets *c, struct round_report *out);
/* Y14: adds the groups that are ahead of their safe offsets. It needs neither a round nor the
 * source. False: the arena is used up. */
MUST_USE bool group_findings_add_ahead(struct arena *a, const struct image *i, struct str link,
                                       struct link_notes *out);

/* Names the groups that `pattern` leaves out, but that have a copied offset in a mirror of `link`.
 */
void group_findings_report_unmatched(const struct image *i, struct str link,
                                     const struct link_pattern *pattern, struct round_report *out);

#endif
