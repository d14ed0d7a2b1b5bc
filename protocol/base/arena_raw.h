/* protocol/base/arena_raw.h -- arena memory for callers that write it before they read it. */
#ifndef FLUXMQ_BASE_ARENA_RAW_H
#define FLUXMQ_BASE_ARENA_RAW_H

#include "protocol/base/arena.h"

/* Works like arena_array(), but does not zero the memory. */
MUST_USE void *arena_raw_array(struct arena *a, size_t count, size_t size);

#endif
