/* broker/share/share_import.h -- gives the quorum the start offsets from a lost state topic.
 *
 * SH4: if the metadata has lost __share_group_state, it has lost the base offsets too, and groups
 * would start at `latest`. So each node proposes the start offsets in its strays as base offsets.
 * docs/internals/recovery.md has the rules.
 *
 * Thread: its worker, after share_import_new().
 */
#ifndef FLUXMQ_BROKER_SHARE_IMPORT_H
#define FLUXMQ_BROKER_SHARE_IMPORT_H

#include <stdbool.h>

struct share_import;
struct worker;

/* Returns NULL if the node has nothing to import. The other functions accept NULL. */
struct share_import *share_import_new(struct worker *w);
void share_import_free(struct share_import *m);
/* Begins the import, or repeats a step that has failed. */
void share_import_continue(struct share_import *m);
bool share_import_is_busy(const struct share_import *m);

#endif
