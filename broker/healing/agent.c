#include "broker/healing/agent.h"

#include <stdlib.h>

#include "broker/events/recorder.h"
#include "broker/healing/round.h"
#include "broker/replicas/load_report.h"
#include "broker/text/units.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/quorum/raft_healing.h"
#include "replication/throttle.h"
#include "storage/dir/log_dir_health.h"

#define PROGRESS_EVERY_NS 60000000000u

struct healing_agent {
    struct node *node;
    struct job job;
    bool is_measuring;
    struct arena arena;             /* of `load` */
    struct peer_healing_frame load; /* the job's result */
    int32_t controller;
    int64_t round;
    uint64_t progress_due_ns; /* 0: this broker copies nothing */
    struct message *over;
    struct mutex lock;
    uint8_t *report GUARDED_BY(lock);
    int32_t report_size GUARDED_BY(lock);
    uint64_t report_ns GUARDED_BY(lock);
};

/* ---- the load ---- */

static int32_t longest_disk_wait_ms(const struct log_manager *logs)
{
    int32_t longest = 0;

    for (int i = 0; i < log_manager_measured_count(logs); i++) {
        struct directory_vitals d;

        (void)log_manager_measure(logs, i, &d);
        longest = MAX(longest, MAX(d.stall_ms, d.sync_ms));
    }
    return longest;
}

static void measure(struct job *j)
{
    struct healing_agent *a = CONTAINER_OF(j, struct healing_agent, job);
    struct peer_load load;

    a->load = (struct peer_healing_frame){.kind = HEALING_FRAME_LOAD,
                                          .disk_wait_ms = longest_disk_wait_ms(a->node->logs)};
    if (load_report_build(a->node, &a->arena, &load))
        a->load.body = healing_encode(&a->arena, &peer_load_desc, &load);
}

static void on_measured(struct job *j)
{
    struct healing_agent *a = CONTAINER_OF(j, struct healing_agent, job);

    a->is_measuring = false;
    a->load.round = a->round;
    if (a->over != NULL)
        loop_post(a->node->meta_loop, a->over);
    else if (a->load.body.len > 0)
        raft_healing_send(a->node->raft, a->controller, &a->load);
    arena_deinit(&a->arena);
}

static void on_question(struct healing_agent *a, int32_t from, int64_t round)
{
    a->controller = from;
    a->round = round;
    if (a->is_measuring || !node_is_ready(a->node))
        return;
    a->is_measuring = true;
    arena_init(&a->arena, HEALING_LOAD_BYTES_MAX);
    a->job = (struct job){.work = measure, .done = on_measured, .report_to = a->node->meta_loop};
    env_pool_submit(a->node->env, JOB_LONG, &a->job);
}

/* ---- the report ---- */

static void record_progress(struct healing_agent *a, const struct peer_healing *report)
{
    char copied[UNITS_TEXT_SIZE], all[UNITS_TEXT_SIZE];
    int32_t me = a->node->config->node_id;

    for (int32_t k = 0; k < report->moves.n; k++) {
        const struct peer_healing_move *m = &report->moves.v[k];

        if (m->is_running && m->copied_bytes >= 0 && m->bytes > 0 && layout_holds(m->to, me) &&
            !layout_holds(m->from, me))
            recorder_observe(
                a->node->recorder, event_at_node(EVENT_MOVE_PROGRESS, me, m->topic, STR_EMPTY),
                "node %d has copied %s of %s of %.*s-%d, %s", me,
                units_format_bytes(m->copied_bytes, copied), units_format_bytes(m->bytes, all),
                STR_ARG(m->topic), m->partition, move_reason_text(m->reason));
    }
}

static void follow_report(struct healing_agent *a, const struct peer_healing *report,
                          uint64_t now_ns)
{
    int64_t rate = INT64_MAX;

    for (int32_t k = 0; k < report->throttles.n; k++)
        if (report->throttles.v[k].node_id == a->node->config->node_id)
            rate = report->throttles.v[k].bytes_per_second;
    throttle_set_fallback(replica_manager_follower_throttle(a->node->replicas), rate);
    if (rate == INT64_MAX) {
        a->progress_due_ns = 0;
    } else if (now_ns >= a->progress_due_ns) {
        if (a->progress_due_ns != 0)
            record_progress(a, report);
        a->progress_due_ns = now_ns + PROGRESS_EVERY_NS;
    }
}

static void on_report(struct healing_agent *a, struct bytes body)
{
    uint64_t now_ns = env_now_ns(a->node->env);
    struct peer_healing report;
    struct arena arena;

    arena_init(&arena, HEALING_REPORT_BYTES_MAX);
    if (body.len <= HEALING_REPORT_BYTES_MAX &&
        peer_frame_decode(&peer_healing_desc, body, &arena, &report)) {
        follow_report(a, &report, now_ns);
        mutex_lock(&a->lock);
        a->report = memcpy(xrealloc(a->report, (size_t)body.len), body.ptr, (size_t)body.len);
        a->report_size = body.len;
        a->report_ns = now_ns;
        mutex_unlock(&a->lock);
    }
    arena_deinit(&arena);
}

bool healing_agent_report(struct healing_agent *a, struct arena *arena, struct peer_healing *out)
{
    mutex_lock(&a->lock);

    uint8_t *copy = a->report != NULL ? arena_alloc(arena, (size_t)a->report_size) : NULL;
    struct bytes body = {copy, a->report_size};
    uint64_t report_ns = a->report_ns;

    if (copy != NULL)
        memcpy(copy, a->report, (size_t)body.len);
    mutex_unlock(&a->lock);
    if (copy == NULL || !peer_frame_decode(&peer_healing_desc, body, arena, out))
        return false;
    out->age_ms = (int64_t)(elapsed_ns(env_now_ns(a->node->env), report_ns) / 1000000);
    return true;
}

/* ---- lifecycle ---- */

void healing_agent_on_frame(struct healing_agent *a, int32_t from,
                            const struct peer_healing_frame *frame)
{
    if (a->over != NULL)
        return;
    if (frame->kind == HEALING_FRAME_QUESTION)
        on_question(a, from, frame->round);
    else if (frame->kind == HEALING_FRAME_REPORT)
        on_report(a, frame->body);
}

struct healing_agent *healing_agent_new(struct node *n)
{
    struct healing_agent *a = xcalloc(1, sizeof *a);

    a->node = n;
    mutex_init(&a->lock, n->env);
    return a;
}

void healing_agent_end(struct healing_agent *a, struct message *over)
{
    a->over = over;
    if (!a->is_measuring)
        loop_post(a->node->meta_loop, over);
}

void healing_agent_free(struct healing_agent *a) NO_LOCK_CHECK
{
    mutex_deinit(&a->lock);
    free(a->report);
    free(a);
}
