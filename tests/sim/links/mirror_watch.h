/* tests/sim/links/mirror_watch.h -- looks inside the nodes of both sites, many times a second.
 *
 * It keeps each site's newest image, follows the states of the mirrors, and checks what no client
 * can see in time: stops, cuts, start offsets and copied group offsets.
 */
#ifndef FLUXMQ_TESTS_SIM_MIRROR_WATCH_H
#define FLUXMQ_TESTS_SIM_MIRROR_WATCH_H

#include "tests/sim/links/sites.h"

/* Returns when both sites have shown an image. */
void mirror_watch_begin(struct sites *w);
/* One more look. Call it just before a node is taken down. */
void mirror_watch_look(struct sites *w);
/* Forgets what held only for the last direction of the link. */
void mirror_watch_begin_term(struct site_topic *t);
/* Y7: whether the output of this input must be in the mirror before a higher offset is copied. */
bool mirror_watch_needs_output(const struct sites *w, uint32_t input);

#endif
