/* tests/sim/recovery/known_epochs.h -- checks that no recovery lowers a leader epoch.
 *
 *  Q49  Once a node has joined, no partition has a lower leader epoch than that node has known.
 *
 * A node knows the epochs of an image if it has run for some seconds after showing it, because it
 * writes its note in the background.
 */
#ifndef FLUXMQ_TESTS_SIM_KNOWN_EPOCHS_H
#define FLUXMQ_TESTS_SIM_KNOWN_EPOCHS_H

#include "tests/sim/run.h"

struct image;
struct known_epochs;

struct known_epochs *known_epochs_new(struct sim *s);
/* The node's current process shows this image. */
void known_epochs_on_node(struct known_epochs *k, const struct machine *m, struct image *i);
void known_epochs_on_lost_disk(struct known_epochs *k, int node);
/* `i` is the newest image of the current generation. */
void known_epochs_check(struct known_epochs *k, const struct image *i);

#endif
