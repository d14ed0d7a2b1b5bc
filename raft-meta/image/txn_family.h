/* raft-meta/image/txn_family.h -- which transactional ids probably belong to one application.
 *
 * An application that makes many ids puts counters or random text into a fixed pattern. A family
 * is the ids with one pattern: "sink-3-17" and "sink-0-2048" are in one, and all UUIDs in another.
 *
 * The state machine decides by the family, so changing it needs a new feature level.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_RAFT_META_TXN_FAMILY_H
#define FLUXMQ_RAFT_META_TXN_FAMILY_H

#include "protocol/base/bytes.h"

/* A hash of the pattern of the id's first 256 bytes. */
uint64_t txn_family(struct str id);

#endif
