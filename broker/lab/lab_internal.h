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

struct lab_app {
    struct process process;
    const char *variables[6];
    int64_t started_ms, restart_ms; /* the latter is 0 unless a restart is due */
    int32_t futile_runs, faults_at_exit;
    bool is_finished;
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
    bool is_mending; /* a node has a fault, or is not yet in sync again */
    struct schedule schedule;
    int64_t scheduled_trap;
    struct admin admin;
    struct arena arena;

    /* Copied from the wire by lab_observe(). */
    struct traffic_progress progress;
    struct traffic_names groups, transactional_ids;

    int64_t deadline_ms, disturbed_ms, review_ms;
    int64_t asked_ms, probed_ms; /* by lab_has_caught_up() */
    /* The first makes the result invalid, and ends a run. The second ends any lab, as unknown. */
    struct errmsg failure, doubt;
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
/* Waits until all nodes are ready, and all replicas are in sync. */
bool lab_await_whole(struct lab *lab);
/* Looks at the output so far. With `awaits_commit`, it also finds records that the application
 * has committed but not written. */
bool lab_is_promise_broken(struct lab *lab, bool awaits_commit);
/* Whether the application has finished its work, so that a missing record is lost. */
bool lab_has_caught_up(struct lab *lab, const struct verdict_options *v);

/* ---- lab_faults.c ---- */

/* Causes the fault of a trap that has sprung, or of one with the id 0. */
MUST_USE bool lab_inject(struct lab *lab, const struct trap *t, struct errmsg *why);
/* Acts on the traps that have sprung, and ends the faults that have lasted their time. */
void lab_tend_faults(struct lab *lab);
/* Both end all faults and the schedule. The second also waits for the cluster. */
void lab_end_faults(struct lab *lab);
bool lab_heal(struct lab *lab);

/* ---- lab_app.c ---- */

MUST_USE bool lab_app_start(struct lab *lab, struct errmsg *why);
/* Notices an exit, and restarts the application or fails the run. */
void lab_app_tend(struct lab *lab);
void lab_app_kill(struct lab *lab);
void lab_app_stop(struct lab *lab);
void lab_app_abort_transactions(struct lab *lab);

#endif
