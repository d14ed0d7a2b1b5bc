/* broker/lab/lab_app.c -- runs the application, and restarts it as a supervisor would. */
#include "broker/lab/lab_internal.h"

#include <fcntl.h>
#include <unistd.h>

#include "broker/os/interrupt.h"

#define AFTERMATH_MS    45000 /* above the clients' timeout for a request */
#define FUTILE_RUNS_MAX 5
#define BACKOFF_MS      200
#define STOP_MS         5000

bool lab_app_start(struct lab *lab, struct errmsg *why)
{
    struct process_options o = {lab->o->command, lab->app.variables, .errors = STDERR_FILENO,
                                .output = lab->o->keeps_stdout ? STDERR_FILENO : STDOUT_FILENO};

    if (!lab->o->is_run)
        o.input = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (lab->o->detaches)
        o.output = o.errors =
            openat(lab->dir_fd, "application.log", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    lab->app.process.guardian = &lab->guardian;
    lab->app.started_ms = clock_now_ms();
    lab->app.restart_ms = 0;

    bool is_started = process_start(&lab->app.process, &o, why);

    if (!lab->o->is_run)
        close(o.input);
    if (lab->o->detaches)
        close(o.output);
    if (is_started)
        lab_timeline_event(lab->timeline, "application", "started the application");
    return is_started;
}

void lab_app_abort_transactions(struct lab *lab)
{
    struct admin *a = lab_admin(lab, LAB_REQUEST_MS);

    for (int32_t i = 0; i < lab->transactional_ids.n; i++)
        calls_fence(a, lab->transactional_ids.v[i]);
}

/* Does at once what the timeouts of the dead application's sessions and transactions would do. In
 * a lab that is up, a transaction may be that of another client. */
static void end_sessions(struct lab *lab)
{
    struct admin *a = lab_admin(lab, LAB_REQUEST_MS);

    lab_observe(lab);
    for (int32_t i = 0; i < lab->groups.n; i++)
        calls_remove_members(a, lab->groups.v[i], "");
    if (lab->o->is_run && lab->progress.has_used[API_TXN_OFFSET_COMMIT])
        lab_app_abort_transactions(lab);
}

static void prepare_restart(struct lab *lab)
{
    lab->app.restart_ms = clock_now_ms() + (int64_t)BACKOFF_MS * lab->app.futile_runs;
}

void lab_app_kill(struct lab *lab)
{
    process_end(&lab->app.process, 0);
    relay_drop_clients(lab->nodes.relay);
    prepare_restart(lab);
}

/* A job that ends when it finds no more input runs again, if it can resume at its offsets. */
static void on_success(struct lab *lab)
{
    const struct verdict_options *v = &lab->o->verdict;
    struct lab_app *app = &lab->app;
    int64_t unfed = lab->feeds ? feeder_state(lab->feeder).remaining : 0;
    bool has_worked = lab->progress.produced_ms >= app->started_ms;

    app->futile_runs = has_worked ? 0 : app->futile_runs;
    app->is_finished = !lab->feeds || app->futile_runs >= FUTILE_RUNS_MAX;
    if (app->is_finished)
        return;

    enum backlog backlog =
        calls_backlog(lab_admin(lab, LAB_REQUEST_MS), &lab->groups, v->input, v->output);

    app->is_finished = backlog == BACKLOG_UNCOMMITTED ? lab->progress.output_ms > 0
                                                      : backlog == BACKLOG_NONE && unfed == 0;
    if (app->is_finished)
        return;
    feeder_write(lab->feeder, unfed / (lab->schedule.step_count + 1) + 1);
    prepare_restart(lab);
}

static void on_exit_of_app(struct lab *lab)
{
    struct lab_app *app = &lab->app;
    int32_t faults = lab_timeline_fault_count(lab->timeline);
    struct errmsg how;

    lab_observe(lab);
    if (app->process.signal != 0)
        errmsg_set(&how, "the command was ended by signal %d", app->process.signal);
    else
        errmsg_set(&how, "the command exited with %d", app->process.code);
    lab_timeline_event(lab->timeline, "application", "%s", how.text);
    if (faults > app->faults_at_exit)
        app->futile_runs = 0;
    else
        app->futile_runs = lab->disturbed_ms >= app->started_ms ? 1 : app->futile_runs + 1;
    app->faults_at_exit = faults;
    if (app->process.code == 0)
        on_success(lab);
    else if (lab->o->is_run && lab->o->verdict.input == NULL)
        lab->failure = how;
    else if (faults == 0 || clock_now_ms() - lab->disturbed_ms > AFTERMATH_MS)
        errmsg_set(&lab->failure, "%s, and no fault came shortly before", how.text);
    else if (app->futile_runs >= FUTILE_RUNS_MAX)
        errmsg_set(&lab->failure, "%s, and has failed %d times without a new fault", how.text,
                   app->futile_runs);
    else
        prepare_restart(lab);
}

void lab_app_tend(struct lab *lab)
{
    struct errmsg why;

    if (process_reap(&lab->app.process))
        on_exit_of_app(lab);
    /* The coordinator may be the node that has a fault. */
    if (lab->app.restart_ms == 0 ||
        clock_now_ms() < lab->app.restart_ms + (lab->is_mending ? LAB_REQUEST_MS : 0))
        return;
    end_sessions(lab);
    if (!lab_app_start(lab, &why))
        lab->failure = why;
}

void lab_app_stop(struct lab *lab)
{
    /* A test runner such as pytest tears its fixtures down after SIGINT, but not after SIGTERM. */
    bool is_sigint = lab->o->is_run && interrupt_is_sigint();

    if (lab->app.process.pid != 0)
        lab_timeline_event(lab->timeline, "application", "sent %s to the application",
                           is_sigint ? "SIGINT" : "SIGTERM");
    process_signal(&lab->app.process, is_sigint ? SIGINT : SIGTERM);
    process_end(&lab->app.process, STOP_MS);
    lab->app.restart_ms = 0;
}
