/* storage/log/log_age.h -- for how long a log's records have been in the cluster.
 *
 * The directory's tick marks the end of a log that has grown (storage/format/age_marks.h), so an
 * append does nothing for it. In memory, the marks have this process's monotonic time.
 *
 * AG1  With `counts_arrival`, retention by time deletes a record only if a mark that is older than
 *      retention.ms covers it.
 * AG2  No mark is older than a record that it covers. A truncation lowers the marks, and a log
 *      takes a claim only as far as its leader epochs show the same records.
 * AG3  A follower that copies committed records takes their ages from the leader. One that begins
 *      its log above the bucket's records takes theirs too.
 *
 * Thread: any. Each function takes the log's short lock.
 */
#ifndef FLUXMQ_STORAGE_LOG_AGE_H
#define FLUXMQ_STORAGE_LOG_AGE_H

#include "protocol/base/buffer.h"
#include "storage/log/log.h"

/* A record may be this much older than its mark says. A prediction of deletions adds it. */
#define LOG_AGE_SLACK_MS 2000
/* Of the claims in one partition of a Fetch response. */
#define LOG_AGE_OFFER_BYTES_MAX ((size_t)80 << 10)

/* The records below the result have been in the cluster for longer than `age_ms`, also those that
 * only the bucket has. With a negative age, that is true of all records. */
int64_t log_age_end(struct log *l, int64_t age_ms);

/* The leader adds the claims for a response that begins at `fetch_offset` to `out`. With
 * `has_earlier`, it also adds those of the records below. Their times count from now. */
void log_age_offer(struct log *l, int64_t fetch_offset, bool has_earlier, struct buffer *out);
/* The follower calls this before it appends the records of that response. */
void log_age_take_offer(struct log *l, struct bytes claims);

#endif
