/* tests/support/c/power_cut.h -- the states in which a power failure can leave one directory.
 *
 * It watches the real disk of a test_env. A file's content survives only as of its last sync. A
 * creation, rename or removal survives for certain only after a sync of the directory. Before each
 * such sync, it records these outcomes of the changes that are pending: each prefix of them, each
 * one alone, and all but each one.
 *
 * Only one directory can be watched at a time.
 */
#ifndef FLUXMQ_TESTS_POWER_CUT_H
#define FLUXMQ_TESTS_POWER_CUT_H

#include "tests/support/c/test_env.h"

struct power_cuts;

/* What the directory holds now counts as synced. */
struct power_cuts *power_cuts_watch(struct test_env *t, const char *folder);
/* Stops watching, and returns the number of different states. */
int power_cuts_end(struct power_cuts *p);
/* Makes the directory hold state number `i`, and nothing else. */
void power_cuts_restore(const struct power_cuts *p, int i);
void power_cuts_free(struct power_cuts *p);

#endif
