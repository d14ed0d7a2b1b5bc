#include "broker/lab/lab_internal.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "broker/lab/control.h"
#include "broker/lab/directory.h"
#include "broker/lab/report.h"
#include "broker/os/interrupt.h"
#include "broker/text/rows.h"

#define CHECK_WAIT_MS 30000
#define DESCRIPTORS   4096 /* two for each connection of the relay */

static bool turn(struct lab *lab)
{
    if (!lab_tend(lab))
        return false;
    if (lab->nodes.relay != NULL)
        lab_schedule_follow(lab);
    return true;
}

/* ---- control ---- */

static void serve_fault(struct lab *lab, int fd, const struct fault *f)
{
    struct errmsg why = {"too many faults are armed; end them with `fluxmq lab fault heal`"};
    const struct verdict_options *v = &lab->o->verdict;
    int32_t count = lab_timeline_fault_count(lab->timeline);
    bool is_aimed = fault_is_aimed(f);
    bool is_idle = !is_aimed && f->kind != FAULT_HEAL && lab->feeds && lab->o->command[0] != NULL &&
                   !lab->is_mending && feeder_state(lab->feeder).remaining == 0 &&
                   calls_backlog(lab_admin(lab, LAB_REQUEST_MS), &lab->groups, v->input,
                                 v->output) == BACKLOG_NONE;

    if (!lab_allows(lab->o, f, &why))
        control_respond(fd, EXIT_USAGE, NULL, why.text);
    else if (is_aimed ? lab_arm(lab, f) == 0 : !lab_inject(lab, &(struct trap){.fault = *f}, &why))
        control_respond(fd, EXIT_FINDING, NULL, why.text);
    else
        control_respond(fd, EXIT_OK,
                        json_pack("{ss ss}", "fault", fault_name(f->kind), "state",
                                  is_aimed ? "armed" : "applied"),
                        NULL);
    lab->idle_faults += is_idle && lab_timeline_fault_count(lab->timeline) > count;
}

static bool is_working(const struct lab *lab)
{
    return !lab->app.is_finished && lab->failure.text[0] == '\0';
}

static json_t *check_now(struct lab *lab, const struct control_request *q)
{
    const struct verdict_options *v = q->verdict.input != NULL ? &q->verdict : &lab->o->verdict;
    bool goes_on = v->input != NULL && lab->feeds && lab->schedule.step_count > 0 &&
                   q->action == CONTROL_CHECK;
    int64_t usual_ms = goes_on ? LAB_VERDICT_DEADLINE_MS : CHECK_WAIT_MS;
    int64_t end_ms = clock_now_ms() + (q->wait_ms >= 0 ? q->wait_ms : usual_ms);
    bool has_caught_up = false;

    lab->settle_ms = q->settle_ms > 0 ? q->settle_ms : lab->o->settle_ms;
    /* If the lab drives the application, its schedule goes on for as long as the check may wait. */
    if (goes_on) {
        lab->schedule_until_ms = end_ms;
        while (lab->schedule.state != SCHEDULE_OVER && is_working(lab) && clock_now_ms() < end_ms &&
               turn(lab))
            continue;
    }
    if (v->input != NULL && lab_heal(lab)) {
        struct traffic *t = &relay_lock(lab->nodes.relay)->traffic;

        t->output = v->output;
        t->progress.output_ms = MAX(t->progress.output_ms, t->progress.produced_ms);
        relay_unlock(lab->nodes.relay);
        lab->probed_ms = 0;
        do
            has_caught_up = lab_has_caught_up(lab, v);
        while (!has_caught_up && is_working(lab) && clock_now_ms() < end_ms && turn(lab));
        relay_lock(lab->nodes.relay)->traffic.output = lab->o->verdict.output;
        relay_unlock(lab->nodes.relay);
    }
    return lab_judge(lab, v, has_caught_up, q->report_dir);
}

static void serve_control(struct lab *lab)
{
    struct control_request q;
    struct errmsg why;
    int fd = control_accept(lab->listener, lab->nodes.n, &q);

    if (fd < 0)
        return;
    if (q.action == CONTROL_DOWN) {
        lab->down_fd = fd;
        lab->is_interrupted = true;
    } else if (lab->nodes.relay == NULL) {
        control_respond(fd, EXIT_USAGE, NULL, "a lab with --node-config has no faults or checks");
    } else if (q.action == CONTROL_FAULT) {
        serve_fault(lab, fd, &q.fault);
    } else if (!verdict_options_inherit(&q.verdict, &lab->o->verdict, &why)) {
        control_respond(fd, EXIT_USAGE, NULL, why.text);
    } else {
        control_respond(fd, EXIT_OK, check_now(lab, &q), NULL);
    }
    json_decref(q.json);
}

/* ---- phases ---- */

static bool prepare(struct lab *lab, struct admin *a)
{
    struct rlimit files;

    a->failure = EXIT_USAGE;
    lab->dir_fd = directory_claim(lab->o->dir, lab->dir, &a->why);
    if (lab->dir_fd < 0)
        return false;
    a->failure = EXIT_UNREACHABLE;
    if (!guardian_start(&lab->guardian, lab->dir, &a->why)) {
        directory_remove(lab->dir);
        return false;
    }
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < DESCRIPTORS)
        setrlimit(RLIMIT_NOFILE,
                  &(struct rlimit){MIN(files.rlim_max, (rlim_t)DESCRIPTORS), files.rlim_max});

    bool has_relay = lab->o->node_configs[0] == NULL;

    lab->listener = control_listen(lab->dir_fd);
    if (lab->listener >= 0 && has_relay)
        lab->nodes.relay = relay_new(lab->wire);
    if (lab->listener < 0 || (has_relay && lab->nodes.relay == NULL)) {
        admin_fail(a, EXIT_UNREACHABLE, "cannot open the lab's sockets: %s", strerror(errno));
        return false;
    }
    return nodes_init(&lab->nodes, a, lab->dir, lab->o->node_configs);
}

static bool await_start(struct lab *lab, struct admin *a)
{
    if (lab_await_whole(lab))
        return true;
    admin_fail(a, EXIT_UNREACHABLE, "%s",
               lab->is_interrupted ? "the lab was interrupted" : "the nodes have not become ready");
    if (lab->doubt.text[0] != '\0')
        a->why = lab->doubt;
    for (int32_t i = 0; i < lab->nodes.n; i++)
        if (lab->nodes.v[i].process.code == EXIT_USAGE)
            a->failure = EXIT_USAGE;
    return false;
}

static bool start_cluster(struct lab *lab, struct admin *a)
{
    const struct lab_options *o = lab->o;

    for (int32_t i = 0; i < o->nodes; i++)
        if (!nodes_start(&lab->nodes, &lab->nodes.v[i], &a->why))
            return false;
    if (!await_start(lab, a))
        return false;
    for (int32_t i = 0; i < o->topic_count; i++) {
        struct admin *own = lab_admin(lab, LAB_PATIENCE_MS);

        if (!calls_create_topic(own, o->topics[i].name, o->topics[i].partitions, o->nodes)) {
            admin_fail(a, own->error_code != 0 ? EXIT_USAGE : EXIT_UNREACHABLE, "%s",
                       own->why.text);
            return false;
        }
    }
    return o->topic_count == 0 || await_start(lab, a);
}

static bool register_schemas(struct lab *lab, struct admin *a)
{
    struct admin *own = lab->o->feed != NULL ? lab_admin(lab, LAB_PATIENCE_MS) : NULL;

    if (own == NULL || feed_register(lab->o->feed, own))
        return true;
    admin_fail(a, own->failure, "%s", own->why.text);
    return false;
}

static json_t *describe(const struct lab *lab, struct admin *a)
{
    const struct lab_node *first = lab->nodes.v;
    json_t *nodes = json_array();
    json_t *all = json_pack("{so si sI so}", "dir", json_of_text(str_from(lab->dir)), "pid",
                            getpid(), "seed", (json_int_t)lab->o->seed, "nodes", nodes);
    const char *servers = "";

    for (const struct lab_node *n = first; n < first + lab->nodes.n; n++) {
        const char *address = admin_printf(a, "127.0.0.1:%d", n->route.advertised[LANE_CLIENT]).ptr;

        rows_add(nodes, "{si si ss* so}", "id", n->id, "pid", n->process.pid, "address",
                 lab->nodes.relay != NULL ? address : NULL, "log", json_of_text(str_from(n->log)));
        servers = admin_printf(a, "%s%s%s", servers, n > first ? "," : "", address).ptr;
    }
    if (lab->nodes.relay == NULL)
        return all;
    json_object_set_new(all, "bootstrap_servers", json_string(servers));
    json_object_set_new(
        all, "schema_registry_url",
        json_sprintf("http://127.0.0.1:%d", first->route.advertised[LANE_REGISTRY]));
    json_object_set_new(all, "console_url",
                        json_sprintf("http://127.0.0.1:%d/", first->console_port));
    return all;
}

static bool start_work(struct lab *lab, struct admin *a)
{
    const struct lab_options *o = lab->o;
    const char **variable = lab->app.variables;
    json_t *description = describe(lab, a);
    struct str servers = row_text(description, "bootstrap_servers");
    struct str registry = row_text(description, "schema_registry_url");

    *variable++ = admin_printf(a, "KAFKA_BOOTSTRAP_SERVERS=%.*s", STR_ARG(servers)).ptr;
    *variable++ = admin_printf(a, "SCHEMA_REGISTRY_URL=%.*s", STR_ARG(registry)).ptr;
    *variable++ = admin_printf(a, "FLUXMQ_LAB=%s", lab->dir).ptr;
    if (o->verdict.input != NULL) {
        *variable++ = admin_printf(a, "LAB_INPUT_TOPIC=%s", o->verdict.input).ptr;
        *variable = admin_printf(a, "LAB_OUTPUT_TOPIC=%s", o->verdict.output).ptr;
    }
    a->failure = EXIT_USAGE;
    if (!verdict_begin(&o->verdict, lab->app.variables, &lab->guardian, &a->why)) {
        json_decref(description);
        return false;
    }
    if (o->deadline_ms > 0)
        lab->deadline_ms = clock_now_ms() + o->deadline_ms;
    if (lab->nodes.relay != NULL)
        lab_schedule_start(lab);
    lab->is_up = o->command[0] == NULL || lab_app_start(lab, &a->why);
    if (lab->is_up)
        o->on_ready(o->ctx, description);
    json_decref(description);
    return lab->is_up;
}

/* Records a doubt or a failure if one is due. Returns why the remaining faults were not tried. */
static const char *explain_early_end(struct lab *lab)
{
    bool has_verdict = lab->o->verdict.input != NULL;

    if (lab->app.is_finished)
        return "the command had ended";
    if (clock_now_ms() < lab->deadline_ms)
        return "the run had ended";
    lab_timeline_event(lab->timeline, "lab", "the deadline has passed");
    if (has_verdict && lab_has_stalled(lab, &lab->doubt))
        return "the application had stalled";
    errmsg_set(has_verdict ? &lab->doubt : &lab->failure,
               "the command had not finished its work at the deadline; see --deadline");
    return "the deadline had passed; raise --deadline";
}

static json_t *run(struct lab *lab)
{
    const struct verdict_options *v = &lab->o->verdict;
    bool has_caught_up = false;

    while (!has_caught_up && is_working(lab) && turn(lab)) {
        serve_control(lab);
        has_caught_up = v->input != NULL && lab->schedule.state == SCHEDULE_OVER &&
                        !lab->is_mending && lab_has_caught_up(lab, v);
    }

    const char *reason = has_caught_up ? "" : explain_early_end(lab);

    lab->deadline_ms = INT64_MAX;
    lab_end_faults(lab, reason);
    lab_announce_faults(lab);
    lab_app_stop(lab);
    if (v->input != NULL && lab_await_whole(lab)) {
        lab_observe(lab);
        lab_app_abort_transactions(lab);
        has_caught_up = has_caught_up || (lab->app.is_finished && lab_has_caught_up(lab, v));
        /* An application that has stalled would leave only a part of the truth. */
        if (v->is_recording && calls_backlog(lab_admin(lab, LAB_REQUEST_MS), &lab->groups, v->input,
                                             v->output) == BACKLOG_SOME)
            has_caught_up = false;
    }
    return lab_judge(lab, v, has_caught_up, lab->o->report_dir);
}

static int stay_up(struct lab *lab, struct admin *a)
{
    bool is_written = true;

    while (turn(lab))
        serve_control(lab);

    bool is_wanted = lab->is_interrupted;

    lab->is_interrupted = false; /* only a signal cuts the last check short */
    if (lab->o->report_dir != NULL) {
        struct control_request q = {.report_dir = lab->o->report_dir, .wait_ms = LAB_REQUEST_MS};
        json_t *report = check_now(lab, &q);

        is_written = report_write(report, lab->o->report_dir, &a->why);
        json_decref(report);
    }
    lab_app_stop(lab);
    if (!is_wanted)
        return admin_fail(a, EXIT_UNREACHABLE, "%s",
                          lab->doubt.text[0] != '\0' ? lab->doubt.text : "the deadline has passed");
    return is_written ? EXIT_OK : EXIT_FINDING;
}

static void clean_up(struct lab *lab)
{
    admin_disconnect(&lab->admin);
    nodes_deinit(&lab->nodes);
    if (lab->feeder != NULL)
        feeder_free(lab->feeder);
    if (lab->nodes.relay != NULL)
        relay_free(lab->nodes.relay);
    if (lab->listener >= 0)
        close(lab->listener);
    guardian_stop(&lab->guardian);
    if (lab->dir_fd >= 0)
        close(lab->dir_fd);
    if (lab->down_fd >= 0)
        control_respond(
            lab->down_fd, EXIT_OK,
            json_pack("{so ss}", "dir", json_of_text(str_from(lab->dir)), "state", "down"), NULL);
    wire_free(lab->wire);
    lab_timeline_free(lab->timeline);
    arena_deinit(&lab->arena);
    free(lab);
}

int lab_main(const struct lab_options *o, struct admin *a, json_t **report)
{
    signal(SIGPIPE, SIG_IGN);
    signal(SIGCHLD, SIG_DFL); /* LB1 needs children that stay until they are reaped */

    int ready = -1, code = o->detaches ? process_detach(&ready) : -1;

    if (code >= 0)
        return code;

    struct lab *lab = xcalloc(1, sizeof *lab);

    lab->o = o;
    lab->listener = lab->down_fd = -1;
    lab->began_ms = clock_now_ms();
    lab->deadline_ms = lab->schedule_until_ms = INT64_MAX;
    lab->settle_ms = o->settle_ms;
    lab->pace.expects_output = o->verdict.sink == NULL;
    lab->timeline = lab_timeline_new();
    lab->wire = wire_new(lab->timeline, o->verdict.output);
    lab->nodes.n = o->nodes;
    lab->nodes.overrides = o->overrides;
    lab->admin.arena = &lab->arena;
    arena_init(&lab->arena, ADMIN_ARENA_BYTES_MAX);
    interrupt_catch();
    if (!prepare(lab, a) || !start_cluster(lab, a) || !register_schemas(lab, a) ||
        !start_work(lab, a)) {
        code = a->failure;
    } else if (o->is_run) {
        *report = run(lab);
        code = report_exit_code(*report);
    } else {
        if (o->detaches)
            process_detached(ready);
        code = stay_up(lab, a);
    }
    clean_up(lab);
    return code;
}
