/* broker/replicas/space_gauge.h -- the last reading of a log directory's space.
 *
 * A reading can wait for the disk, so it is taken on the directory's own threads. No function here
 * waits for it.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_REPLICAS_SPACE_GAUGE_H
#define FLUXMQ_BROKER_REPLICAS_SPACE_GAUGE_H

#include "protocol/wire/api.h"
#include "storage/dir/log_dir.h"

struct space_gauge *space_gauge_new(struct log_manager *logs, int dir);
void space_gauge_free(struct space_gauge *g);

/* The index of the first log directory that is on the same file system. */
int32_t space_gauge_file_system(const struct space_gauge *g);

/* In both, `held_bytes` is what the logs on that file system hold now. */
void space_gauge_refresh(struct space_gauge *g, int64_t held_bytes);
struct peer_load_peer_load_dir space_gauge_read(struct space_gauge *g, int64_t held_bytes);

#endif
