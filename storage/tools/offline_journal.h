/* storage/tools/offline_journal.h -- what `verify`, `repair` and `dump` do with the journal of a
 * log directory whose node has crashed.
 *
 * Thread: one at a time; the directory's lock is the caller's business (D1). [pool]
 */
#ifndef FLUXMQ_STORAGE_OFFLINE_JOURNAL_H
#define FLUXMQ_STORAGE_OFFLINE_JOURNAL_H

#include <stdio.h>

#include "storage/tools/verify.h"

/* Reports a damaged journal, and the runs that wait for a replay. */
void offline_journal_verify(struct env *env, const struct log_dir_facts *d,
                            struct verify_report *r);
/* Does what a start would: it writes the journal's runs and all saved runs into their segments,
 * syncs those, and removes the journal. If records are missing, it says so on `out`, keeps the
 * journal as FILE_JOURNAL_DAMAGED, and ends the directory's vouching. */
MUST_USE enum err offline_journal_replay(struct env *env, const struct log_dir_facts *d, FILE *out,
                                         struct errmsg *why);
/* Prints a line for each run that a replay would write. Returns false after damage or an error. */
MUST_USE bool offline_journal_dump(struct env *env, const char *dir, FILE *out, FILE *err);

#endif
