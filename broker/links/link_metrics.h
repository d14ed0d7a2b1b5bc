/* broker/links/link_metrics.h -- the gauges of what needs an operator on a link (Y19).
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_METRICS_H
#define FLUXMQ_BROKER_LINKS_LINK_METRICS_H

#include "broker/links/link_rounds.h"

/* Writes a line for each kind of finding for which `fluxmq status` fails, and one each for the
 * topics that are sealing, reversing or not watched. */
void link_metrics_write_findings(const struct image *i, const char *link,
                                 const struct link_rounds_view *v, struct metric_lines *out);

#endif
