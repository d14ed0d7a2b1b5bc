/* protocol/base/descriptors.h -- how a node divides its limit of file descriptors [H41].
 *
 * Two kinds of rules apply together. Counts give the logs and the connections a share each, so that
 * neither can take the other's. Numbers protect a reserve: the kernel always gives out the lowest
 * free descriptor, so a log file or a client connection is refused if its number lies in the
 * reserve. Thus the reserve holds even if a count is exceeded.
 *
 * A `limit` is RLIMIT_NOFILE of the process, and is above 0.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_PROTOCOL_DESCRIPTORS_H
#define FLUXMQ_PROTOCOL_DESCRIPTORS_H

#include "protocol/base/env.h"

/* The share of the partitions' segment and index files. */
int64_t descriptors_for_logs(int64_t limit);
/* The share of accepted connections that speak Kafka's protocol. */
int64_t descriptors_for_connections(int64_t limit, int workers);
/* Log files and client connections get descriptors below this number. The others are the reserve
 * for the Raft log, snapshots, checkpoints, directory syncs and connections between nodes. */
int64_t descriptors_reserve_start(int64_t limit);
/* Connections that other nodes open get descriptors below this number. */
int64_t descriptors_peers_end(int64_t limit);

/* Call it whenever a file or a connection cannot be opened for lack of a descriptor. */
void descriptors_note_shortage(struct env *env);
/* Whether that has happened in the last ten seconds. */
bool descriptors_are_short(struct env *env);

/* If `e` is ERR_NO_DESCRIPTORS, pauses for a moment and returns true, and the caller tries again.
 * This is for steps whose failure would stop the node or take a replica offline. They use the
 * reserve, so they wait only if the whole system is out of files or the limit was lowered. [pool]
 */
bool descriptors_awaited(struct env *env, enum err e);
/* Whether the file has another reference, so that file_unref() would not close it. */
bool descriptors_file_is_shared(const struct file *f);

#endif
