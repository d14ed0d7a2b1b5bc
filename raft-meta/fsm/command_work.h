/* raft-meta/fsm/command_work.h -- how much work it will be to apply a command.
 *
 * A unit is at most about a microsecond of CPU time. The estimate reads no clock. It decides only
 * where a batch or an entry ends and which thread applies it, so no outcome depends on it, and it
 * can change without a feature level.
 *
 * Unless its row has COMMAND_ITEMIZED or this file knows better, a command is expected to visit the
 * whole image. So a new command errs on the safe side.
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_RAFT_META_COMMAND_WORK_H
#define FLUXMQ_RAFT_META_COMMAND_WORK_H

#include "meta_command.pb-c.h"
#include "raft-meta/image/image.h"

/* Nothing more joins a batch or an entry that would then exceed this (Q4). A fence waits for one
 * entry. */
#define ENTRY_WORK_MAX INT64_C(20000)
/* The meta thread itself does no more than this at once (Q55). */
#define TURN_WORK_MAX INT64_C(2000)

/* `i` is the image before the command, or a recent one. */
int64_t command_work(const struct image *i, const MetaCommand *c);
/* The same for one item of a GroupBatch or a TxnBatch. */
int64_t command_work_of_item(const struct image *i, const MetaGroupBatch__Item *item);
/* What a visit to every topic, partition, offset and transaction costs. */
int64_t command_work_of_image(const struct image *i);

#endif
