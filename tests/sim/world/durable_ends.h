/* tests/sim/world/durable_ends.h -- compares what a node's logs called durable at a crash with what
 * its next start recovers (JN1). */
#ifndef FLUXMQ_TESTS_SIM_DURABLE_ENDS_H
#define FLUXMQ_TESTS_SIM_DURABLE_ENDS_H

#include "storage/dir/log_dir.h"

struct durable_end {
    struct uuid topic_id, directory_id;
    int32_t partition;
    int64_t offset;
    const char *dir_path; /* in the memory of the dead process, which stays */
    char folder[288];
};

struct durable_ends {
    struct durable_end *v;
    size_t count;
    struct errmsg loss; /* the first that was found, or "" */
};

/* Whether the log's durable end promises any record. */
bool durable_ends_counts(const struct log *l);
/* These take no lock, so the caller must be the only fiber that runs. */
void durable_ends_note(struct durable_ends *e, const struct log_manager *logs);
/* When the logs are open, and before anything truncates them. It ignores the logs that are missing
 * or offline, and then forgets the ends. */
void durable_ends_compare(struct durable_ends *e, const struct log_manager *logs);

#endif
