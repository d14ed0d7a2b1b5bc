#include "broker/healing/healer.h"

#include <stdlib.h>

#include "broker/config/config_controller.h"
#include "broker/config/config_keys.h"
#include "broker/events/recorder.h"
#include "broker/healing/metrics.h"
#include "broker/healing/round.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/quorum/raft_healing.h"
#include "replication/throttle.h"

#define LOADS_WAIT_NS 3000000000u
#define BUSY_PAUSE_NS 1000000000u /* between rounds while replicas move */
#define PROPOSAL_NS   5000000000u
/* In a large cluster, a pause is at least this many times as long as the plan took. */
#define BUSY_REST   3
#define IDLE_REST   30
#define TOOK_NS_MAX ((uint64_t)4000000000) /* more means that the process was paused */

enum stage { RESTING, ASKING, DECIDING, PROPOSING };

struct healer {
    struct node *node;
    enum stage stage;
    uint64_t term;     /* in which this node is the controller; 0: it is not */
    uint64_t first_ns; /* no round begins earlier in this term */
    struct healing_settings settings;
    struct healing_memory memory;
    struct healing_metrics metrics;
    struct loop_timer timer;
    int64_t round_number;
    struct healing_round round; /* unless it is resting */
    int32_t awaited_loads;
    struct job job;
    uint64_t took_ns;
    struct proposal proposal;
    bool was_waiting;
    struct message *over;
};

static struct healing_settings settings_of(const struct config *c, const struct image *i)
{
    int64_t samples = config_number(c, NULL, "replication.quota.window.num");
    int64_t sample_ms = config_number(c, NULL, "replication.quota.window.size.seconds") * 1000;

    return (struct healing_settings){
        .mode = healing_mode_of(i, config_value(c, i, HEALING_KEY)),
        .is_on_by_file = healing_mode_of(i, config_value(c, NULL, HEALING_KEY)) == HEALING_ON,
        .default_factor = config_controller_replicas(c, i),
        .share_factor =
            (int32_t)config_number(c, NULL, "share.coordinator.state.topic.replication.factor"),
        .broker_timeout_ms = config_number(c, i, HEALING_TIMEOUT_KEY),
        .interval_ms = config_number(c, i, HEALING_INTERVAL_KEY),
        .throttle_window_ms = MIN(samples, (int64_t)THROTTLE_SAMPLES_MAX) * sample_ms};
}

static bool may_act(const struct healer *h)
{
    return h->over == NULL && h->term != 0 && h->term == raft_healing_term(h->node->raft);
}

static void end_round(struct healer *h)
{
    bool is_busy = h->round.command != NULL || h->round.report.running_moves > 0;
    uint64_t pause_ns = ns_of_ms(h->settings.interval_ms);

    pause_ns = is_busy ? MAX(MIN(pause_ns, (uint64_t)BUSY_PAUSE_NS), BUSY_REST * h->took_ns)
                       : MAX(pause_ns, IDLE_REST * h->took_ns);
    healing_round_deinit(&h->round);
    h->stage = RESTING;
    if (may_act(h))
        loop_timer_set(&h->timer, env_now_ns(h->node->env) + pause_ns);
}

/* If the state machine has refused a move, the next round plans again. */
static void on_outcome(struct proposal *p)
{
    proposal_release(p);
    end_round(CONTAINER_OF(p, struct healer, proposal));
}

static void send_report(struct healer *h)
{
    const struct healing_round *r = &h->round;
    const struct peer_healing_frame frame = {.kind = HEALING_FRAME_REPORT,
                                             .body = r->encoded_report};
    bool waits = r->settings.mode == HEALING_ON && r->report.waits.len > 0;

    for (const struct broker_image *b = image_broker_next(r->image, -1); b != NULL;
         b = image_broker_next(r->image, b->id))
        if (!b->controller_only)
            raft_healing_send(h->node->raft, b->id, &frame);
    if (waits && !h->was_waiting)
        recorder_observe(h->node->recorder, (struct event){.kind = EVENT_HEALING_WAITS, .node = -1},
                         "healing starts no moves, because %.*s", STR_ARG(r->report.waits));
    h->was_waiting = waits;
    healing_metrics_show(&h->metrics, r);
}

static void on_decided(struct job *j)
{
    struct healer *h = CONTAINER_OF(j, struct healer, job);
    struct node *n = h->node;

    if (h->over != NULL)
        loop_post(n->meta_loop, h->over);
    if (may_act(h))
        send_report(h); /* first, because it has the throttles of the new moves */
    if (!may_act(h) || h->round.command == NULL) {
        end_round(h);
        return;
    }
    h->stage = PROPOSING;
    h->proposal = (struct proposal){.command = h->round.command,
                                    .lane = NODE_LANE_HEALING,
                                    .deadline_ns = env_now_ns(n->env) + PROPOSAL_NS,
                                    .loop = n->meta_loop,
                                    .done = on_outcome};
    raft_node_propose(n->raft, &h->proposal);
}

static void decide(struct job *j)
{
    struct healer *h = CONTAINER_OF(j, struct healer, job);
    uint64_t began_ns = env_now_ns(h->node->env);

    healing_round_decide(&h->round, &h->memory);
    h->took_ns = elapsed_ns(env_now_ns(h->node->env), began_ns);
    h->took_ns = MIN(h->took_ns, TOOK_NS_MAX);
}

static void stop_asking(struct healer *h)
{
    loop_timer_stop(&h->timer);
    h->stage = DECIDING;
    h->job = (struct job){.work = decide, .done = on_decided, .report_to = h->node->meta_loop};
    env_pool_submit(h->node->env, JOB_LONG, &h->job);
}

/* The image is older than the loads, so a move that it shows as finished is in them. */
static void begin_round(struct healer *h)
{
    struct node *n = h->node;
    uint64_t now_ns = env_now_ns(n->env);
    const struct peer_healing_frame question = {.kind = HEALING_FRAME_QUESTION,
                                                .round = ++h->round_number};
    struct image *i = image_slot_acquire(&n->images);

    h->settings = settings_of(n->config, i);
    healing_round_init(&h->round, i, &h->settings, cluster_time_now_ms(&n->images.time, now_ns));
    h->stage = ASKING;
    h->awaited_loads = h->round.load_count;
    loop_timer_set(&h->timer, now_ns + (h->awaited_loads > 0 ? LOADS_WAIT_NS : 0));
    for (int32_t k = 0; k < h->round.load_count; k++)
        raft_healing_send(n->raft, h->round.loads[k].node_id, &question);
}

void healer_on_frame(struct healer *h, int32_t from, const struct peer_healing_frame *frame)
{
    if (frame->kind == HEALING_FRAME_LOAD && h->stage == ASKING &&
        frame->round == h->round_number &&
        healing_round_take_load(&h->round, from, frame->body, frame->disk_wait_ms) &&
        --h->awaited_loads == 0)
        stop_asking(h);
}

static void on_timer(struct loop_timer *t)
{
    struct healer *h = CONTAINER_OF(t, struct healer, timer);

    if (h->stage == ASKING)
        stop_asking(h);
    else if (may_act(h))
        begin_round(h);
}

void healer_tick(struct healer *h)
{
    struct node *n = h->node;
    uint64_t term = raft_healing_term(n->raft);

    if (h->stage != RESTING || (term == 0 && h->term == 0))
        return;

    struct image *i = image_slot_acquire(&n->images);
    struct healing_settings s = settings_of(n->config, i);

    if (image_feature(i, "fluxmq.version") < HEALING_LEVEL || image_broker_count(i) < 2)
        term = 0;
    image_unref(i);
    if (term != h->term) {
        uint64_t now_ns = env_now_ns(n->env);

        /* Brokers that were waiting for a controller get one session in which to be unfenced. */
        h->first_ns = now_ns + ns_of_ms(n->config->broker_session_timeout_ms);
        h->term = term;
        h->was_waiting = false;
        healing_memory_clear(&h->memory);
        healing_metrics_clear(&h->metrics);
        loop_timer_set(&h->timer, s.mode == HEALING_ON
                                      ? h->first_ns
                                      : MAX(h->first_ns, now_ns + ns_of_ms(s.interval_ms)));
    } else if (s.mode != h->settings.mode || s.interval_ms != h->settings.interval_ms ||
               s.broker_timeout_ms != h->settings.broker_timeout_ms) {
        loop_timer_set(&h->timer, MAX(h->first_ns, loop_now_ns(n->meta_loop)));
    }
    h->settings = s;
}

struct healer *healer_new(struct node *n)
{
    struct healer *h = xcalloc(1, sizeof *h);

    h->node = n;
    healing_metrics_register(&h->metrics, n->metrics);
    loop_timer_init(&h->timer, n->meta_loop, on_timer);
    return h;
}

void healer_end(struct healer *h, struct message *over)
{
    h->over = over;
    loop_timer_stop(&h->timer);
    if (h->stage == ASKING)
        end_round(h);
    if (h->stage != DECIDING)
        loop_post(h->node->meta_loop, over);
}

void healer_free(struct healer *h)
{
    if (h->stage != RESTING)
        healing_round_deinit(&h->round);
    healing_memory_clear(&h->memory);
    free(h);
}
