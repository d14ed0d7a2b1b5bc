/* broker/commands/link/link_save_file.h -- the file of `fluxmq link reverse --save`, which holds
 * each record once.
 *
 * It compares whole lines, because the surplus of another failover may have the same offsets.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_SAVE_FILE_H
#define FLUXMQ_BROKER_COMMANDS_LINK_SAVE_FILE_H

#include "protocol/records/record_batch.h"

struct link_save_file;

/* Returns NULL after a failure. */
struct link_save_file *link_save_file_open(const char *path, struct errmsg *why);
/* It does not sync. `f` may be NULL. */
void link_save_file_close(struct link_save_file *f);
/* Adds the record, unless the file had it when it was opened. */
MUST_USE bool link_save_file_add(struct link_save_file *f, struct str topic, int32_t partition,
                                 const struct record *r, struct errmsg *why);
MUST_USE bool link_save_file_sync(struct link_save_file *f, struct errmsg *why);

#endif
