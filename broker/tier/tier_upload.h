/* broker/tier/tier_upload.h -- copies batches of a log into one object of the bucket.
 *
 * Thread: a job of the class JOB_TIER_COPY. It holds one object in memory.
 */
#ifndef FLUXMQ_BROKER_TIER_UPLOAD_H
#define FLUXMQ_BROKER_TIER_UPLOAD_H

#include "broker/tier/tier_task.h"

/* Stores batches from `from` on and below `limit`, and adds the object to the draft. `limit` is at
 * most the last stable offset (TS2). `*bytes` is the object's size, and 0 if the log has no batch
 * there. Returns false if the task has failed or is outdated. The draft is then unusable. */
MUST_USE bool tier_upload(struct tier_task *t, struct log *log, int64_t from, int64_t limit,
                          struct tier_manifest *draft, size_t *bytes);

#endif
