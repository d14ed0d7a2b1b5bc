/* broker/lab/schedule.h -- chooses the next fault and the pace of the input, by the seed and by the
 * application's progress. One fault is armed at a time, and the application recovers in between.
 *
 * Thread: one; no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_SCHEDULE_H
#define FLUXMQ_BROKER_LAB_SCHEDULE_H

#include "broker/lab/traffic.h"

#define SCHEDULE_STEPS_MAX (8 * FAULTS_MAX)

struct schedule_options {
    int64_t seed;
    const struct fault *faults; /* borrowed; NULL means the default faults */
    int32_t fault_count;
    bool has_verdict; /* then there is one round, and otherwise rounds follow each other */
    bool checks_order, is_fed;
    int32_t nodes;
    const char *output; /* the topic, if there is a verdict */
};

struct schedule_view {
    int64_t now_ms;
    const struct traffic_progress *progress;
    int64_t started_ms; /* of the application's current run */
    int64_t unfed;      /* records that the lab has yet to write */
    bool is_armed;      /* the last fault still waits for its request */
    bool is_disturbed;  /* a fault lasts */
    bool awaits_aimed;  /* a fault that the user has aimed still waits for its request */
};

/* A slow round ends early if the promise is broken already. To see a loss, the lab must first let
 * the application catch up. */
enum schedule_review { REVIEW_NONE, REVIEW_OUTPUT, REVIEW_LOSS };

struct schedule_order {
    enum schedule_review review; /* before the fault is armed */
    enum { SCHEDULE_WAIT, SCHEDULE_ARM, SCHEDULE_DISARM } action;
    struct fault fault;
};

struct schedule {
    struct schedule_options options;
    uint64_t random;
    struct schedule_step {
        const struct schedule_row *row;
        const struct fault *chosen; /* by the user, or NULL */
        uint64_t random;
    } steps[SCHEDULE_STEPS_MAX];
    int32_t step_count; /* of those that are left */
    int32_t taken, taken_before_round, omitted;
    enum { SCHEDULE_RECOVERING, SCHEDULE_AIMING, SCHEDULE_OVER } state;
    bool awaits_commit, has_reviewed_loss;
    int64_t began_ms, since_ms, worked_ms, patience_from_ms, fed_ms;
};

/* Whether the user has named the fault's request. Such a fault is armed once, at the start. */
bool schedule_leaves_out(const struct fault *f);
/* How long such a fault lasts. A node does not stay down for the whole run. */
int64_t schedule_duration_ms(const struct fault *f);
void schedule_init(struct schedule *s, const struct schedule_options *o, int64_t now_ms);
struct schedule_order schedule_next(struct schedule *s, const struct schedule_view *v);
/* How many records to write now. */
int64_t schedule_feed(struct schedule *s, const struct schedule_view *v);

#endif
