/* broker/tls/tls_saved_keys.h -- a node's own copy of its dynamic TLS keys.
 *
 * A node needs its stores to reach the quorum, and it learns the dynamic keys only from the quorum.
 * So it saves them in metadata.log.dir, as a properties file, and starts with them. The metadata
 * decides as soon as the node has it.
 *
 * Thread: one at a time. Loading and saving wait for the disk.
 */
#ifndef FLUXMQ_BROKER_TLS_SAVED_KEYS_H
#define FLUXMQ_BROKER_TLS_SAVED_KEYS_H

#include <limits.h>

#include "broker/config/properties.h"
#include "protocol/base/env.h"
#include "raft-meta/image/image.h"

/* Older binaries pass over every name that starts with "fluxmq-raft.". */
#define TLS_SAVED_KEYS_FILE "fluxmq-raft.tls"

struct tls_saved_keys {
    struct env *env;
    char path[PATH_MAX];
    char *text;                 /* of the file; NULL: there is none, so the keys are unknown */
    struct properties at_start; /* what tls_saved_keys_load() found */
};

/* A missing file is no error. Returns ERR_CONFIG if the file cannot be read. */
MUST_USE enum err tls_saved_keys_load(struct tls_saved_keys *k, struct env *env, const char *dir,
                                      struct errmsg *why);
void tls_saved_keys_deinit(struct tls_saved_keys *k);

/* Whether the file has the keys that node `node_id` has in the image. */
bool tls_saved_keys_match(const struct tls_saved_keys *k, const struct image *i, int32_t node_id);
/* Writes those keys. After an error it removes the file, because no copy is safer than an old one.
 */
MUST_USE enum err tls_saved_keys_save(struct tls_saved_keys *k, const struct image *i,
                                      int32_t node_id, struct errmsg *why);

#endif
