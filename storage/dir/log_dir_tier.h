/* storage/dir/log_dir_tier.h -- frees a disk that fills by *evicting* segments of tiered logs.
 *
 * An eviction deletes a segment that the bucket has, although the local retention would keep it.
 * The oldest one of the file system goes first, on leaders and followers alike, and before any
 * salvage entry (SP9). TS3 holds for it as for retention.
 *
 * Thread: any, except for what is marked [pool].
 */
#ifndef FLUXMQ_STORAGE_LOG_DIR_TIER_H
#define FLUXMQ_STORAGE_LOG_DIR_TIER_H

#include "protocol/base/env.h"

struct log_dir;
struct log_manager;

/* Nothing is evicted until the node has found that it can rely on its bucket. */
void log_manager_allow_eviction(struct log_manager *m, bool is_allowed);
bool log_manager_may_evict(const struct log_manager *m);
/* Whether a log directory evicts segments, or soon will. */
bool log_manager_is_short_of_space(const struct log_manager *m);
/* Whether a log directory is nearly full, and has nothing left to evict. */
bool log_manager_needs_uploads(const struct log_manager *m);
uint64_t log_manager_evicted_bytes(const struct log_manager *m);

/* ---- for the log manager; all [pool] ---- */

/* Removes one deleted directory, or else evicts one segment, or else deletes one salvage entry.
 * That is a last copy only if `is_for_client` (SA1). Returns about how many bytes it has freed, or
 * 0. Under log_dir_shared.giving_way. */
uint64_t log_dir_free_space(struct log_dir *d, bool is_for_client);
/* Once a second: counts what evictions could free, for the account of space. */
void log_dir_count_evictable(struct log_dir *d);
/* Once a second, before salvage entries give way: evicts until the directory takes appends. */
void log_dir_evict_if_full(struct log_dir *d);
/* Once a second: keeps a margin free, so that appends need not wait for an eviction. */
void log_dir_evict_ahead(struct log_dir *d);

#endif
