/* protocol/base/ioqueue_copy.h -- copies the bytes of an ioqueue into one piece of memory. */
#ifndef FLUXMQ_BASE_IOQUEUE_COPY_H
#define FLUXMQ_BASE_IOQUEUE_COPY_H

#include "protocol/base/err.h"
#include "protocol/base/iobuf.h"

/* Copies q->bytes_total bytes, and leaves the queue as it is. A slice of a file is read from the
 * file, which may wait for the disk, or fail with ERR_KAFKA_STORAGE_ERROR. */
MUST_USE enum err ioqueue_copy(const struct ioqueue *q, uint8_t *to);

#endif
