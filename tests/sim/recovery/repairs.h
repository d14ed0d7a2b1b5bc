/* tests/sim/recovery/repairs.h -- what the operator runs on the machine of a stopped node.
 *
 * These call the same functions as the commands. A command that fails is a violation. With
 * RESCUE_INTERRUPTIONS, a command may be killed or lose its power, and is then run again.
 */
#ifndef FLUXMQ_TESTS_SIM_REPAIRS_H
#define FLUXMQ_TESTS_SIM_REPAIRS_H

#include "tests/sim/recovery/rescue.h"

/* `fluxmq metadata restore`, with an index of `backups`. */
void repairs_restore(struct rescue *r, int node, int backup);
/* `fluxmq repair --sole-voter`. */
void repairs_make_sole_voter(struct rescue *r, int node);
/* Flips a bit of the metadata log, and runs `fluxmq repair`. If it finds no bit whose damage can be
 * told from a torn write, it changes nothing and returns false. */
bool repairs_damage_and_repair(struct rescue *r, int node);
/* Removes fluxmq-raft, and with `also_identity` meta.properties too. */
void repairs_remove_metadata_log(struct rescue *r, int node, bool also_identity);
/* Restores the backup on a machine that has a copy of the node's disk. */
void repairs_restore_copy(struct rescue *r, struct machine *copy, int node, int backup);

#endif
