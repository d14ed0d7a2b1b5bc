/* storage/format/link_state.h -- the file fluxmq-link, which names the first leader epoch in which
 * clients could write to a promoted mirror (Y6). Each mirror has the file before its first batch,
 * with the epoch 0 until it is promoted. Recovery knows by it that the log is a mirror.
 *
 * The file is text, with the lines "version: 0", "writable_epoch: " and "crc: ". The last one holds
 * the CRC-32C of the lines before it.
 *
 * Thread: any; nothing here keeps state.
 */
#ifndef FLUXMQ_STORAGE_LINK_STATE_H
#define FLUXMQ_STORAGE_LINK_STATE_H

#include "protocol/base/env.h"

#define FILE_LINK "fluxmq-link"

/* Returns false, and leaves `writable_epoch` alone, unless the bytes are exactly a valid file. */
MUST_USE bool link_state_parse(const uint8_t *p, size_t size, int32_t *writable_epoch);

/* Reads the file in the partition directory `folder`. If there is no such file, or after an error,
 * the epoch is 0. Returns ERR_CORRUPT if the file is damaged. [pool] */
MUST_USE enum err link_state_read(struct env *env, const char *folder, int32_t *writable_epoch,
                                  struct errmsg *why);
/* Replaces the file atomically and durably. [pool] */
MUST_USE enum err link_state_write(struct env *env, const char *folder, int32_t writable_epoch,
                                   struct errmsg *why);

#endif
