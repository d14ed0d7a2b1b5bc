/* tests/sim/checkers/schema_history.h -- every revision of the schema table in a run.
 *
 * The linker sends each call of fsm_change_subject() through here. So the history has each
 * revision, even if one entry of the log holds several. The first node that makes a revision has it
 * checked:
 *
 *   SR1  A counter never goes back. Only an import takes an id that is not above the counter.
 *   SR3  The config, the mode and the references of the previous revision allow the change.
 *   SR5  Nothing changes that the command does not name, and a client has asked for the command.
 *        Every other node, and every replay from a snapshot, goes through the same revisions.
 *   SR6  No reference dangles.
 *
 * schema_results.h compares what clients are told with this history (SR4).
 */
#ifndef FLUXMQ_TESTS_SIM_SCHEMA_HISTORY_H
#define FLUXMQ_TESTS_SIM_SCHEMA_HISTORY_H

#include "tests/sim/checkers/schema_call.h"
#include "tests/sim/world/sim.h"

struct schema_history;

/* A process has at most one. It ignores machines above `node_count`, which are restored copies. */
struct schema_history *schema_history_new(struct sim *s, int node_count);

uint64_t schema_history_newest(const struct schema_history *h);
const struct schema_table *schema_history_at(const struct schema_history *h, uint64_t revision);
/* The table of a node must be one of the revisions. */
void schema_history_compare(const struct schema_history *h, const struct schema_table *t, int node);

/* From now on, the call may cause a change. */
void schema_history_begin(struct schema_history *h, struct schema_call *c);
/* The call can no longer cause a change, and later calls must see `acknowledged`. A write with an
 * unknown outcome never ends. */
void schema_history_end(struct schema_history *h, struct schema_call *c, uint64_t acknowledged);

#endif
