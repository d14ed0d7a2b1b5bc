/* broker/lab/steps.h -- the faults that a schedule can have, and how each is aimed at the requests
 * that this application sends.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_STEPS_H
#define FLUXMQ_BROKER_LAB_STEPS_H

#include "broker/lab/pace.h"

#define STEPS_OF_A_KIND_MAX 10

enum step_flag {
    STEP_RIDDEN_OUT = 1, /* clients hide it from the application */
    STEP_SETTLES = 2, /* its damage lasts only if the application commits before the next fault */
    STEP_HOLDS = 4,   /* the request waits until a commit could have overtaken it */
    STEP_NEEDS_WORK = 8,   /* see WISH_WORK */
    STEP_FAILS_BATCH = 16, /* producers do not retry its error */
    STEP_LEADS = 32,       /* the application gets the response, and has begun to work on it */
    STEP_BURSTS = 64,      /* many records come at once, so that several requests are in flight */
    STEP_SUITE_ONLY = 128,
    STEP_SINK_ONLY = 256,
    STEP_OPTIONAL = 512, /* only --faults can name it */
};

/* For a verdict, the seed orders the steps within each stage. The steps that show most in the least
 * time come first, because an application may be slow to restart or have little input. Only a mild
 * step can be left out of a valid run. Later input could repair the damage of the last step. */
enum step_stage { STAGE_CHEAP, STAGE_HARSH, STAGE_FURTHER, STAGE_MILD, STAGE_LAST };

struct step {
    const char *moment; /* it follows the fault's name in a report */
    enum step_stage stage;
    enum fault_kind kind;
    int aim;
    enum fault_moment when;
    unsigned flags;
    int32_t for_ms;
    enum err error;
};

extern const struct step steps[];
extern const int32_t steps_count;

/* Sets the API and the moment of `f`. Returns NULL, or else why the step does not fit what the
 * application has done so far. With `expects_output`, it need not have written yet. */
const char *step_aim(const struct step *step, const struct traffic_progress *p, bool expects_output,
                     struct fault *f);

#endif
