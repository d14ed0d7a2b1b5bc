/* storage/cleaner/cleaner_internal.h -- the inside of the cleaner, shared by cleaner.c and
 * cleaner_metrics.c.
 *
 * Locks, outermost first: cleaner.scan_lock or cleaner_slot.lock, which are held across disk waits;
 * a log's locks; cleaner.lock, which is short.
 */
#ifndef FLUXMQ_STORAGE_CLEANER_INTERNAL_H
#define FLUXMQ_STORAGE_CLEANER_INTERNAL_H

#include "storage/cleaner/cleaner.h"
#include "storage/cleaner/round.h"

/* One of log.cleaner.threads. */
struct cleaner_slot {
    struct cleaner *cleaner;
    struct job job;
    struct mutex lock;   /* held while a slice runs */
    struct round *round; /* under that lock */
    uint64_t began_ns;
    int64_t delay_ms; /* of struct due, when the round began */

    /* Under cleaner.lock. */
    struct log *log; /* a reference; NULL: the slot is free */
    struct round_options options;
    uint64_t map_bytes; /* allocated */
    uint64_t resume_ns;
    bool is_queued; /* the job is queued or runs */
};

struct due_log {
    struct log *log; /* a reference */
    double priority;
    size_t position; /* in the order of names, which breaks ties */
};

struct uncleanable {
    uint64_t partitions, bytes;
};

/* What the last scan of all logs found. */
struct cleaner_survey {
    uint64_t compacted_partitions;
    double max_dirty_ratio;
    int64_t max_delay_ms;
    struct uncleanable *uncleanable; /* for each log directory */
};

struct cleaner {
    struct env *env;
    struct logger *logger;
    struct cleaner_owner owner;
    struct cleaner_slot slots[CLEANER_THREADS_MAX];
    struct job scan_job;
    struct mutex scan_lock; /* held while a scan runs */
    _Atomic bool
        *is_short; /* for each log directory: due_options.space_is_short at the last scan */
    _Atomic bool is_stopped;
    _Atomic bool has_tiny_buffer, has_odd_load_factor; /* each has been logged */

    /* Of the loop's thread. */
    struct loop_timer timer;
    bool has_timer;
    struct message wake_message, stop_message;

    struct mutex lock;
    struct loop *loop; /* NULL until it is started */
    struct cleaner_config config;
    bool is_allowed, is_woken, is_scanning;
    bool scan_wanted;      /* a round has ended, and may have left more to do */
    uint64_t scanned_ns;   /* when the last scan ended */
    uint64_t io_free_ns;   /* when the rate limit has paid for the slices so far */
    struct due_log *queue; /* the most urgent one last */
    size_t queue_count;

    struct cleaner_survey survey;
    struct round_progress last_round;
    uint64_t last_round_ns; /* its duration */
    uint64_t rounds, read_bytes, written_bytes;
};

static inline bool cleaner_is_on(const struct cleaner *c) REQUIRES(c->lock)
{
    return c->is_allowed && c->config.threads > 0 && !c->is_stopped;
}

#endif
