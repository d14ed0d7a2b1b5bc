/* broker/lab/schedule.h -- chooses the next fault and the pace of the input, by the seed and by the
 * application's progress. One fault is armed at a time, and the application recovers in between.
 *
 * LB9: each planned step ends as tried, or with the reason why not. The promise has no influence on
 * the steps, so a stronger one never tests less.
 *
 * Thread: one; no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_SCHEDULE_H
#define FLUXMQ_BROKER_LAB_SCHEDULE_H

#include "broker/lab/steps.h"

#define SCHEDULE_STEPS_MAX (STEPS_OF_A_KIND_MAX * (FAULTS_MAX + FAULT_HEAL))

/* It is all borrowed. */
struct schedule_options {
    int64_t seed;
    bool has_defaults;
    const struct fault *faults, *skipped; /* of --faults and --skip-faults */
    int32_t fault_count, skipped_count;
    bool has_verdict; /* then there is one round, and otherwise rounds follow each other */
    bool is_fed;
    bool spreads_input; /* for a few seconds, even if there is no step */
    bool has_command;
    int32_t nodes;
    const char *output; /* the topic, or NULL for a sink or without a verdict */
};

enum schedule_trap { TRAP_GONE, TRAP_ARMED, TRAP_SPRUNG };

struct schedule_view {
    int64_t now_ms, deadline_ms;
    const struct traffic_progress *progress;
    const struct pace *pace;
    int64_t unfed;           /* records that the lab has yet to write */
    enum schedule_trap trap; /* of the last step; it is gone once the fault has been caused */
    bool is_starting;        /* an instance of the application is not yet at work */
    bool is_disturbed;       /* a fault lasts */
    bool is_behind;          /* a partition has uncommitted input from before the last fault */
    bool awaits_aimed;       /* a fault that the user has aimed still waits for its request */
};

struct schedule_order {
    enum { SCHEDULE_WAIT, SCHEDULE_ARM, SCHEDULE_DISARM } action;
    bool reviews; /* the round is long, so it should end if the promise is broken already */
    struct fault fault;
};

struct schedule_step {
    const struct step *step;
    const struct fault *chosen; /* by the user, or NULL */
    uint64_t random;
    int32_t attempts;
    bool is_done;       /* in this round */
    bool is_tried;      /* in any round */
    bool is_moot;       /* it is skipped, or does not fit this application or cluster */
    const char *reason; /* why it was not tried; static */
};

struct schedule {
    struct schedule_options options;
    uint64_t random;
    struct schedule_step steps[SCHEDULE_STEPS_MAX], *current;
    int32_t step_count, taken, taken_before_round;
    enum { SCHEDULE_RECOVERING, SCHEDULE_AIMING, SCHEDULE_OVER } state;
    bool awaits_commit, bursts;
    int64_t began_ms, since_ms, worked_ms, patience_from_ms, fed_ms;
};

/* Whether the user has named the fault's request. Such a fault is armed once, at the start. */
bool schedule_leaves_out(const struct fault *f);
/* How long such a fault lasts. A node does not stay down for the whole run. */
int64_t schedule_duration_ms(const struct fault *f);
/* Whether --skip-faults leaves any step out by this fault. */
bool schedule_can_skip(const struct fault *f);

void schedule_init(struct schedule *s, const struct schedule_options *o, int64_t now_ms);
struct schedule_order schedule_next(struct schedule *s, const struct schedule_view *v);
/* The fault of the last step has not had its effect. With `retries`, the step gets one more turn.
 */
void schedule_miss(struct schedule *s, const char *reason, bool retries);
/* No further step is taken. Unless the schedule is over already, those that are left get `reason`.
 */
void schedule_end(struct schedule *s, const struct schedule_view *v, const char *reason);
/* Whether a run cannot be valid without this step. */
bool schedule_needs(const struct schedule_step *step);
/* Whether the next step waits for `is_behind` to end. */
bool schedule_awaits_commits(const struct schedule *s);
/* How many records to write now. */
int64_t schedule_feed(struct schedule *s, const struct schedule_view *v);

#endif
