/* storage/log/log_check.h -- the check of the bytes that a reader is about to get (S12). */
#ifndef FLUXMQ_STORAGE_LOG_CHECK_H
#define FLUXMQ_STORAGE_LOG_CHECK_H

#include "storage/format/segment.h"
#include "storage/log/log.h"

/* As log_check() in log_internal.h, but it also reads the bytes that were checked before. That
 * brings them into the page cache, and they are then trusted for a while. [pool] */
MUST_USE enum err log_check_again(struct log *l, struct segment *s, const struct segment_view *v,
                                  uint64_t from, uint64_t to, struct errmsg *why);

#endif
