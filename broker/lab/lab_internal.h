/* broker/lab/lab_internal.h -- what the lab_*.c files and lab.c share. */
#ifndef FLUXMQ_BROKER_LAB_LAB_INTERNAL_H
#define FLUXMQ_BROKER_LAB_LAB_INTERNAL_H

#include "broker/lab/calls.h"
#include "broker/lab/feeder.h"
#include "broker/lab/lab.h"
#include "broker/lab/nodes.h"
#include "broker/lab/schedule.h"
#include "broker/os/clock.h"

#define LAB_TICK_MS     10
#define LAB_REQUEST_MS  10000 /* for the requests of a fault */
#define LAB_PATIENCE_MS 60000 /* for the cluster, on a busy machine */

enum instance_state {
    INSTANCE_UNUSED,
    INSTANCE_RUNNING,
    INSTANCE_STOPPING, /* it has got SIGTERM */
    INSTANCE_ENDED,    /* its sessions and transactions have yet to end */
    INSTANCE_WAITING,  /* for its restart */
    INSTANCE_PAUSED,
    INSTANCE_WOKEN,
    INSTANCE_FINISHED,
};

struct lab_instance {
    struct process process;
    enum instance_state state;
    int64_t started_ms, due_ms; /* the state ends at the latter */
    int32_t futile_runs, faults_at_exit;
    bool retires; /* another instance has replaced it, so it does not start again */
};

#define LAB_VARIABLES_MAX 8

struct lab_app {
    struct lab_instance instances[LAB_INSTANCE_SLOTS]; /* by their numbers */
    const char *variables[LAB_VARIABLES_MAX];
    bool is_finished;
    struct lab_pause {
        struct lab_instance *paused, *replacement; /* NULL without a pause */
        int32_t fault;
        bool is_scheduled;
    } pause;
};

/* The instances together. */
struct lab_app_state {
    int64_t started_ms;  /* the latest start */
    int64_t starting_ms; /* the same among those that have not yet polled, or 0 */
    bool is_disturbed;   /* one is down, or on its way there */
};

struct lab {
    const struct lab_options *o;
    char dir[PATH_MAX];
    int dir_fd, listener, down_fd; /* the last is the connection of `lab down` */
    struct guardian guardian;
    struct lab_timeline *timeline;
    struct wire *wire;
    struct lab_nodes nodes;
    struct lab_app app;
    struct feeder *feeder;
    bool feeds, is_up, is_interrupted, has_stdin_closed;
    bool has_bad_input, has_aborted_input;
    bool is_mending; /* a node has a fault, or is not yet in sync again */
    struct schedule schedule;
    struct pace pace;
    int64_t scheduled_trap;
    int32_t level_at,
        revived_at;      /* the step after which the commits have caught up, or not helped */
    int32_t idle_faults; /* by hand, after the application had committed all input */
    struct admin admin;
    struct arena arena;

    /* Copied from the wire by lab_observe(). */
    struct traffic_progress progress;
    struct traffic_names groups, members, transactional_ids;

    int64_t began_ms, deadline_ms, disturbed_ms, review_ms;
    int64_t schedule_until_ms, settle_ms;
    int64_t asked_ms, probed_ms; /* by lab_has_caught_up() */
    int64_t changed_ms;          /* when a probe has last seen another `digest` of a sink */
    uint64_t digest;
    /* The first makes the result invalid, and ends a run. The second ends any lab, as unknown. */
    struct errmsg failure, doubt;
    struct errmsg stall;  /* the lab has restarted the application for this */
    struct errmsg missed; /* names a fault that the user has aimed, and that no request has met */
    int32_t announced;    /* the number of the last fault that `on_fault` has got */
};

/* ---- lab_watch.c ---- */

/* The lab's client, newly pointed at the healthy nodes. Earlier responses are freed. */
struct admin *lab_admin(struct lab *lab, int64_t timeout_ms);
void lab_observe(struct lab *lab);
void lab_announce_faults(struct lab *lab);
/* Sleeps for a tick, and watches the nodes. Returns false if the lab must end. */
bool lab_tick(struct lab *lab);
/* The same, and it also tends the faults and the application. */
bool lab_tend(struct lab *lab);
/* Waits until all nodes are ready, and all replicas are in sync. */
bool lab_await_whole(struct lab *lab);

/* ---- lab_progress.c ---- */

/* Looks at the output so far. If a record seems lost, it waits until that is certain or the record
 * has come. */
bool lab_is_promise_broken(struct lab *lab);
/* Whether the application has finished its work, so that a missing record is lost. */
bool lab_has_caught_up(struct lab *lab, const struct verdict_options *v);
/* Whether the application has long stopped working. If so, it writes the sentence that says it. */
bool lab_has_stalled(struct lab *lab, struct errmsg *how);
/* The options for this lab's checks. */
struct verdict_options lab_verdict_options(const struct lab *lab, const struct verdict_options *v);

/* ---- lab_schedule.c ---- */

/* Returns the trap's id, or 0 if too many exist. */
int64_t lab_arm(struct lab *lab, const struct fault *f);
void lab_schedule_start(struct lab *lab);
void lab_schedule_follow(struct lab *lab);
/* `reason` is static, and says why the steps that are left were not tried. */
void lab_schedule_end(struct lab *lab, const char *reason);

/* ---- lab_result.c ---- */

/* Returns the report. `v` may have no input. */
json_t *lab_judge(struct lab *lab, const struct verdict_options *v, bool has_caught_up,
                  const char *report_dir);

/* ---- lab_faults.c ---- */

/* Causes the fault of a trap that has sprung, or of one with the id 0. */
MUST_USE bool lab_inject(struct lab *lab, const struct trap *t, struct errmsg *why);
/* Acts on the traps that have sprung, and ends the faults that have lasted their time. */
void lab_tend_faults(struct lab *lab);
/* Sets `missed` if a fault that the user has aimed still waits for its request. */
void lab_find_missed(struct lab *lab, struct errmsg *missed);
/* Both end all faults and the schedule. The second also waits for the cluster. */
void lab_end_faults(struct lab *lab, const char *reason);
bool lab_heal(struct lab *lab);

/* ---- lab_app.c ---- */

MUST_USE bool lab_app_start(struct lab *lab, struct errmsg *why);
struct lab_app_state lab_app_state(const struct lab *lab);
/* Notices an exit, and restarts the instance or fails the run. */
void lab_app_tend(struct lab *lab);
/* Causes kill-app, stop-app or pause-app. */
MUST_USE bool lab_app_hit(struct lab *lab, const struct trap *t, struct errmsg *why);
/* Ends a pause, if there is one. */
void lab_app_wake(struct lab *lab);
void lab_app_stop(struct lab *lab);
/* Aborts the transactions that no running instance has. */
void lab_app_abort_transactions(struct lab *lab);

#endif
