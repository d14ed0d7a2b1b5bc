/* broker/lab/lab_app.c -- runs the application's instances, and restarts each as a supervisor
 * would.
 */
#include "broker/lab/lab_internal.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "broker/lab/ports.h"
#include "broker/os/interrupt.h"

#define AFTERMATH_MS    45000 /* above the clients' timeout for a request */
#define FUTILE_RUNS_MAX 5
#define BACKOFF_MS      200
#define STOP_MS         5000
#define GRACE_MS        10000 /* after stop-app, as in Docker */
#define TAKEOVER_MS     4000  /* above the interval of heartbeats, so the others notice the loss */
#define DEAF_MS         2000  /* a woken instance works this long before a heartbeat can warn it */
#define WOKEN_MS        3000
#define SINK_WORK_MS    1000
#define ASK_MS          250

static struct lab_instance *end_of(struct lab *lab)
{
    return lab->app.instances + LAB_INSTANCE_SLOTS;
}

static int32_t number_of(const struct lab *lab, const struct lab_instance *i)
{
    return (int32_t)(i - lab->app.instances);
}

/* The text lasts until the next call of lab_admin(). */
static const char *name_of(struct lab *lab, const struct lab_instance *i)
{
    if (lab->o->instances == 1 && lab->app.pause.fault == 0)
        return "the application";
    return admin_printf(&lab->admin, "instance %d", number_of(lab, i)).ptr;
}

static void enter(struct lab_instance *i, enum instance_state state, int64_t length_ms)
{
    i->state = state;
    i->due_ms = clock_now_ms() + length_ms;
}

/* ---- starts and ends ---- */

static bool start(struct lab *lab, struct lab_instance *i, struct errmsg *why)
{
    char own[32];
    const char *variables[1 + LAB_VARIABLES_MAX] = {own};
    struct process_options o = {lab->o->command, variables, .errors = STDERR_FILENO,
                                .output = lab->o->keeps_stdout ? STDERR_FILENO : STDOUT_FILENO};

    snprintf(own, sizeof own, "LAB_INSTANCE=%d", number_of(lab, i));
    memcpy(variables + 1, lab->app.variables, sizeof lab->app.variables);
    if (!lab->o->is_run)
        o.input = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (lab->o->detaches)
        o.output = o.errors =
            openat(lab->dir_fd, "application.log", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    i->process.guardian = &lab->guardian;
    i->started_ms = clock_now_ms();
    i->retires = false;

    /* The relay must know the process before its first connection. */
    struct wire *w = relay_lock(lab->nodes.relay);
    bool is_started = process_start(&i->process, &o, why);

    w->instances[number_of(lab, i)] = (struct wire_instance){.pid = i->process.pid};
    relay_unlock(lab->nodes.relay);
    i->state = is_started ? INSTANCE_RUNNING : INSTANCE_UNUSED;
    if (!lab->o->is_run)
        close(o.input);
    if (lab->o->detaches)
        close(o.output);
    if (is_started)
        lab_timeline_event(lab->timeline, "application", "started %s", name_of(lab, i));
    return is_started;
}

bool lab_app_start(struct lab *lab, struct errmsg *why)
{
    if (lab->o->instances > 1 && !port_can_find(getpid())) {
        errmsg_set(why, "--instances: /proc does not show which process has a connection");
        return false;
    }
    for (int32_t number = 1; number <= lab->o->instances; number++) {
        if (!start(lab, &lab->app.instances[number], why)) {
            lab_app_stop(lab);
            return false;
        }
    }
    return true;
}

struct lab_app_state lab_app_state(const struct lab *lab)
{
    const struct traffic_progress *p = &lab->progress;
    struct lab_app_state all = {.is_disturbed = lab->app.pause.paused != NULL};

    for (int32_t number = 1; number < LAB_INSTANCE_SLOTS; number++) {
        const struct lab_instance *i = &lab->app.instances[number];
        int64_t polled_ms = MAX(p->instances[number].polled_ms, p->instances[0].polled_ms);

        all.started_ms = MAX(all.started_ms, i->started_ms);
        all.is_disturbed |= i->state == INSTANCE_STOPPING || i->state == INSTANCE_ENDED ||
                            i->state == INSTANCE_WAITING;
        if (i->state == INSTANCE_RUNNING && MIN(polled_ms, p->polled_ms) < i->started_ms)
            all.starting_ms = MAX(all.starting_ms, i->started_ms);
    }
    return all;
}

void lab_app_abort_transactions(struct lab *lab)
{
    struct admin *a = lab_admin(lab, LAB_REQUEST_MS);

    for (int32_t i = 0; i < lab->transactional_ids.n; i++)
        if (lab->transactional_ids.users[i] == 0)
            calls_abort(a, lab->transactional_ids.v[i]);
}

static void forget(struct lab *lab, const struct lab_instance *i)
{
    struct wire *w = relay_lock(lab->nodes.relay);

    w->instances[number_of(lab, i)].pid = i->process.pid;
    traffic_forget(&w->traffic, number_of(lab, i));
    relay_unlock(lab->nodes.relay);
}

/* Does at once what the timeouts of the silent instance's sessions and transactions would do. In a
 * lab that is up, a transaction may be that of another client. */
static void end_sessions(struct lab *lab, const struct lab_instance *i)
{
    struct admin *a = lab_admin(lab, LAB_REQUEST_MS);

    forget(lab, i);
    lab_observe(lab);
    for (int32_t g = 0; g < lab->groups.n; g++)
        calls_remove_members(a, lab->groups.v[g], "", &lab->members);
    if (lab->o->is_run && lab->progress.has_used[API_TXN_OFFSET_COMMIT])
        lab_app_abort_transactions(lab);
}

static void prepare_restart(struct lab_instance *i)
{
    enter(i, INSTANCE_ENDED, (int64_t)BACKOFF_MS * i->futile_runs);
}

static void stop(struct lab_instance *i)
{
    process_signal(&i->process, SIGTERM);
    enter(i, INSTANCE_STOPPING, GRACE_MS);
}

/* ---- pause-app ---- */

static bool pause_instance(struct lab *lab, struct lab_instance *i, const struct trap *t,
                           struct errmsg *why)
{
    struct lab_pause *pause = &lab->app.pause;
    struct lab_instance *spare = lab->app.instances + 1;

    if (pause->paused != NULL || !port_can_find(i->process.pid)) {
        errmsg_set(why, pause->paused != NULL
                            ? "an instance is paused already"
                            : "/proc does not show which process has a connection");
        return false;
    }
    while (spare->state != INSTANCE_UNUSED)
        spare++;
    CHECK(spare < end_of(lab));
    process_signal(&i->process, SIGSTOP);
    *pause = (struct lab_pause){
        i, spare,
        lab_timeline_fault(lab->timeline, "pause-app", "paused %s%s", name_of(lab, i), t->where),
        t->fault.is_scheduled};
    i->state = INSTANCE_PAUSED;
    i->due_ms = t->fault.for_ms > 0 ? clock_now_ms() + t->fault.for_ms : 0;
    i->retires = true;
    end_sessions(lab, i);
    if (!start(lab, spare, why))
        lab->failure = *why;
    return true;
}

/* Whether the replacement has done the paused instance's work, or cannot while that one lives. */
static bool is_replaced(struct lab *lab)
{
    const struct verdict_options *v = &lab->o->verdict;
    const struct traffic_progress *p = &lab->progress;
    const struct lab_instance *new = lab->app.pause.replacement;
    int64_t fetched_ms = p->instances[number_of(lab, new)].fetched_ms, now_ms = clock_now_ms();
    int64_t worked_ms = MAX(MAX(p->fetched_ms, p->produced_ms), p->committed_ms);

    if (lab_app_state(lab).starting_ms != 0)
        return now_ms - new->started_ms > LAB_PATIENCE_MS;
    if (now_ms - MAX(worked_ms, new->started_ms + lab->pace.start_ms) >
        pace_patience_ms(&lab->pace))
        return true;

    /* If no commit can show the work, a short quiet time must do. After a longer one, the paused
     * instance would know that its session has expired, and would drop its records. */
    bool never_commits = v->sink != NULL && p->committed_ms == 0;
    bool has_worked =
        never_commits ? now_ms - worked_ms > SINK_WORK_MS : p->committed_ms > fetched_ms;

    if (never_commits || !lab->feeds || !lab->app.pause.is_scheduled)
        return (has_worked && fetched_ms >= new->started_ms) ||
               now_ms - new->started_ms > LAB_PATIENCE_MS;
    if (now_ms - lab->asked_ms < ASK_MS)
        return false;
    lab->asked_ms = now_ms;
    return !feeder_state(lab->feeder).is_busy &&
           calls_backlog(lab_admin(lab, LAB_REQUEST_MS), &lab->groups, v->input, v->output) ==
               BACKLOG_NONE;
}

void lab_app_wake(struct lab *lab)
{
    struct lab_instance *i = lab->app.pause.paused;

    if (i == NULL || i->state != INSTANCE_PAUSED)
        return;
    relay_lock(lab->nodes.relay)->instances[number_of(lab, i)].heartbeats_from_ms =
        clock_now_ms() + DEAF_MS;
    relay_unlock(lab->nodes.relay);
    lab_timeline_event(lab->timeline, "application", "woke %s", name_of(lab, i));
    process_signal(&i->process, SIGCONT);
    enter(i, INSTANCE_WOKEN, WOKEN_MS);
}

static void end_pause(struct lab *lab)
{
    lab_timeline_end(lab->timeline, lab->app.pause.fault);
    lab->app.pause.paused = lab->app.pause.replacement = NULL;
}

/* The paused instance may hold a port or a lock that its replacement needs, so it takes over again.
 */
static void cancel_pause(struct lab *lab)
{
    struct lab_pause pause = lab->app.pause;
    int32_t number = number_of(lab, pause.replacement);

    if (pause.is_scheduled && pause.replacement->process.code != 0 &&
        lab->progress.instances[number].polled_ms < pause.replacement->started_ms)
        schedule_miss(&lab->schedule,
                      "a second instance could not start beside the paused one, which may hold "
                      "a lock, a port or a directory; choose those by $LAB_INSTANCE, or use "
                      "--skip-faults pause-app",
                      false);
    end_sessions(lab, pause.replacement);
    pause.replacement->state = INSTANCE_UNUSED;
    lab_app_wake(lab);
    pause.paused->state = INSTANCE_RUNNING;
    pause.paused->retires = false;
    end_pause(lab);
}

/* ---- faults ---- */

/* The instance that has sent the request, or else each in turn. */
static struct lab_instance *choose(struct lab *lab, const struct trap *t)
{
    int32_t count = LAB_INSTANCE_SLOTS - 1, first = lab_timeline_fault_count(lab->timeline);

    for (int32_t n = 0; n < count; n++) {
        int32_t number = 1 + (first % lab->o->instances + n) % count;

        if (lab->app.instances[number].state == INSTANCE_RUNNING &&
            (t->instance == 0 || t->instance == number))
            return &lab->app.instances[number];
    }
    return NULL;
}

bool lab_app_hit(struct lab *lab, const struct trap *t, struct errmsg *why)
{
    struct lab_instance *i = choose(lab, t);

    if (i == NULL) {
        errmsg_set(why, "the application does not run");
        return false;
    }
    if (t->fault.kind == FAULT_PAUSE_APP)
        return pause_instance(lab, i, t, why);
    if (t->fault.kind == FAULT_STOP_APP) {
        lab_timeline_fault(lab->timeline, "stop-app", "sent SIGTERM to %s%s", name_of(lab, i),
                           t->where);
        relay_lock(lab->nodes.relay)->instances[number_of(lab, i)].writes_from_ms =
            clock_now_ms() + t->fault.for_ms;
        relay_unlock(lab->nodes.relay);
        stop(i);
        return true;
    }
    lab_timeline_fault(lab->timeline, "kill-app", "killed %s%s", name_of(lab, i), t->where);
    process_end(&i->process, 0);
    relay_drop_clients(lab->nodes.relay, number_of(lab, i));
    prepare_restart(i);
    return true;
}

/* ---- exits ---- */

/* A job that ends when it finds no more input runs again, if it can resume at its offsets. */
static bool has_finished(struct lab *lab, struct lab_instance *i)
{
    const struct verdict_options *v = &lab->o->verdict;
    const struct traffic_progress *p = &lab->progress;
    int64_t unfed = lab->feeds ? feeder_state(lab->feeder).remaining : 0;

    if ((v->sink != NULL ? p->committed_ms : p->produced_ms) >= i->started_ms)
        i->futile_runs = 0;
    if (!lab->feeds || i->futile_runs >= FUTILE_RUNS_MAX)
        return true;

    enum backlog backlog =
        calls_backlog(lab_admin(lab, LAB_REQUEST_MS), &lab->groups, v->input, v->output);

    if (backlog == BACKLOG_UNCOMMITTED ? (v->sink != NULL ? p->fetched_ms : p->output_ms) > 0
                                       : backlog == BACKLOG_NONE && unfed == 0)
        return true;
    feeder_write(lab->feeder, unfed / (lab->schedule.step_count + 1) + 1);
    return false;
}

/* A client may block for minutes after a fault before it gives up. */
static bool follows_fault(const struct lab *lab)
{
    const struct traffic_progress *p = &lab->progress;

    return lab_timeline_fault_count(lab->timeline) > 0 &&
           MAX(p->committed_ms, p->produced_ms) - lab->disturbed_ms <= AFTERMATH_MS;
}

static void supervise(struct lab *lab, struct lab_instance *i, const struct errmsg *how)
{
    int32_t faults = lab_timeline_fault_count(lab->timeline);

    if (faults > i->faults_at_exit)
        i->futile_runs = 0;
    else
        i->futile_runs = lab->disturbed_ms >= i->started_ms ? 1 : i->futile_runs + 1;
    i->faults_at_exit = faults;
    if (i->process.code == 0) {
        if (has_finished(lab, i))
            i->state = INSTANCE_FINISHED;
        else
            prepare_restart(i);
        return;
    }
    i->state = INSTANCE_UNUSED;
    if (lab->o->is_run && lab->o->verdict.input == NULL)
        lab->failure = *how;
    else if (!follows_fault(lab))
        errmsg_set(&lab->failure, "%s, and no fault came shortly before", how->text);
    else if (i->futile_runs >= FUTILE_RUNS_MAX)
        errmsg_set(&lab->failure, "%s, and has failed %d times without a new fault", how->text,
                   i->futile_runs);
    else
        prepare_restart(i);
}

static void on_exit_of(struct lab *lab, struct lab_instance *i)
{
    const struct lab_pause *pause = &lab->app.pause;
    const char *name =
        lab->o->instances == 1 && pause->fault == 0 ? "the command" : name_of(lab, i);
    struct errmsg how;

    if (i->process.signal != 0)
        errmsg_set(&how, "%s was ended by signal %d", name, i->process.signal);
    else
        errmsg_set(&how, "%s exited with %d", name, i->process.code);
    lab_timeline_event(lab->timeline, "application", "%s", how.text);
    if (i == pause->replacement && pause->paused->state == INSTANCE_PAUSED)
        cancel_pause(lab);
    else if (i->state == INSTANCE_RUNNING)
        supervise(lab, i, &how);
    else
        prepare_restart(i);
}

static void tend(struct lab *lab, struct lab_instance *i)
{
    bool is_due = clock_now_ms() >= i->due_ms;
    struct errmsg why;

    if (i->state == INSTANCE_STOPPING) {
        lab->disturbed_ms = clock_now_ms();
        if (!is_due && !process_is_over(&i->process))
            return;
        process_end(&i->process, 0);
        on_exit_of(lab, i);
    } else if (process_reap(&i->process)) {
        on_exit_of(lab, i);
    } else if (i->state == INSTANCE_PAUSED) {
        lab->disturbed_ms = clock_now_ms();
        if (i->due_ms != 0 ? is_due : is_replaced(lab))
            lab_app_wake(lab);
    } else if (i->state == INSTANCE_WOKEN && is_due) {
        stop(i);
    }
    /* The coordinator may be the node that has a fault. */
    if (i->state == INSTANCE_ENDED &&
        clock_now_ms() >= i->due_ms + (lab->is_mending ? LAB_REQUEST_MS : 0)) {
        end_sessions(lab, i);
        enter(i, i->retires ? INSTANCE_UNUSED : INSTANCE_WAITING,
              lab->o->instances > 1 && i->process.code != 0 ? TAKEOVER_MS : 0);
        if (i->retires)
            end_pause(lab);
    }
    if (i->state == INSTANCE_WAITING && clock_now_ms() >= i->due_ms && !start(lab, i, &why))
        lab->failure = why;
}

void lab_app_tend(struct lab *lab)
{
    int32_t finished = 0;

    for (struct lab_instance *i = lab->app.instances + 1; i < end_of(lab); i++) {
        tend(lab, i);
        finished += i->state == INSTANCE_FINISHED;
    }
    lab->app.is_finished = finished == lab->o->instances && lab->app.pause.paused == NULL;
}

void lab_app_stop(struct lab *lab)
{
    /* A test runner such as pytest tears its fixtures down after SIGINT, but not after SIGTERM. */
    bool is_sigint = lab->o->is_run && interrupt_is_sigint();
    int64_t end_ms = clock_now_ms() + STOP_MS;

    lab_app_wake(lab);
    for (struct lab_instance *i = lab->app.instances + 1; i < end_of(lab); i++) {
        if (i->process.pid != 0)
            lab_timeline_event(lab->timeline, "application", "sent %s to %s",
                               is_sigint ? "SIGINT" : "SIGTERM", name_of(lab, i));
        process_signal(&i->process, is_sigint ? SIGINT : SIGTERM);
    }
    for (struct lab_instance *i = lab->app.instances + 1; i < end_of(lab); i++) {
        process_end(&i->process, end_ms - clock_now_ms());
        if (i->started_ms != 0)
            forget(lab, i);
        i->state = INSTANCE_UNUSED;
    }
    if (lab->app.pause.paused != NULL)
        end_pause(lab);
}
