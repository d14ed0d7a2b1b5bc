/* raft-meta/quorum/raft_sessions.c -- sessions with the controller, and what it does by itself; see
 * session.h and raft_node_internal.h.
 *
 * Each node tells the leader's node that it is alive: every heartbeat interval, and at once when
 * another node leads, the connection to it came up, or its own fence was lifted or set. The leader
 * tells itself without a message. Where this node leads, the sessions are looked at with each sweep
 * and each piece of evidence; what they decide goes through the log like every command.
 *
 * Decisions are of the moment: a leader that is deposed forgets them (they are never forwarded),
 * and its successor decides anew.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "protocol/wire/api.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/fsm/unclean_hold.h"
#include "raft-meta/quorum/image_survey.h"
#include "raft-meta/quorum/raft_node_internal.h"
#include "raft-meta/quorum/stalled_log.h"

#define DECISIONS_PER_LOOK 64
#define ABSENCE_NS         (20ull * SWEEP_NS)
#define LEADERLESS_LOOK_NS (10ull * SWEEP_NS)
#define MS                 ((uint64_t)1000000)

enum decided_kind {
    DECIDED_SESSION,
    DECIDED_BALANCE,
    DECIDED_RECOVERY,
    DECIDED_UNCLEAN,
    DECIDED_EXPIRY,
    DECIDED_TIME
};

/* A command of the controller's own on its way. */
struct decided {
    struct proposal proposal;
    struct session_decision decision;
    enum decided_kind kind;
};

static uint64_t session_now_ns(const struct raft_node *n)
{
    if (MUTANT(22))
        return (uint64_t)env_unix_ms(n->o.env) * MS;
    return node_now_ns(n);
}

static bool is_controller(const struct raft_node *n)
{
    return n->sessions != NULL && n->state == STATE_READY && node_leads(n);
}

/* ---- the controller's own commands ---- */

static void on_decided(struct proposal *p)
{
    struct decided *d = CONTAINER_OF(p, struct decided, proposal);
    struct raft_node *n = p->raft;
    bool applied = p->err == ERR_NONE && p->outcome->error == ERR_NONE;

    if (d->kind == DECIDED_SESSION && n->sessions != NULL)
        sessions_on_outcome(n->sessions, &d->decision, applied);
    if (d->kind == DECIDED_BALANCE && applied)
        counter_add(&n->balanced, p->outcome->n_items);
    if (d->kind == DECIDED_RECOVERY || d->kind == DECIDED_UNCLEAN || d->kind == DECIDED_EXPIRY)
        n->recovering = false; /* what was refused is decided anew */
    for (size_t i = 0; d->kind == DECIDED_RECOVERY && applied && i < p->outcome->n_items; i++)
        counter_add(&n->recovered, p->outcome->items[i]->error == ERR_NONE);
    proposal_release(p);
    free(d);
}

static void carry_out(struct raft_node *n, const struct session_decision *decision)
{
    struct decided *d = xcalloc(1, sizeof *d);
    MetaUnfenceBroker unfence = META_UNFENCE_BROKER__INIT;
    MetaFenceBroker fence = META_FENCE_BROKER__INIT;
    MetaCommand c = META_COMMAND__INIT;

    d->decision = *decision;
    if (decision->action == SESSION_FENCE) {
        fence.node = decision->node_id;
        fence.broker_epoch = decision->broker_epoch;
        fence.cause = d->decision.cause;
        c.body_case = META_COMMAND__BODY_FENCE_BROKER;
        c.fence_broker = &fence;
    } else {
        unfence.node = decision->node_id;
        unfence.broker_epoch = decision->broker_epoch;
        c.body_case = META_COMMAND__BODY_UNFENCE_BROKER;
        c.unfence_broker = &unfence;
    }
    log_info(n->o.logger, "raft", "node %d will be %s: %s", decision->node_id,
             decision->action == SESSION_FENCE ? "fenced" : "unfenced", decision->cause);
    d->proposal.done = on_decided;
    proposals_decide(n, &c, &d->proposal);
}

/* Proposes what the controller has made of the image. */
static void decide(struct raft_node *n, enum decided_kind kind, const MetaCommand *c)
{
    struct decided *d = xcalloc(1, sizeof *d);

    d->kind = kind;
    d->proposal.done = on_decided;
    proposals_decide(n, c, &d->proposal);
}

/* A look for leaders. All that it needs of the node is copied, or moved, into it. */
struct election_survey {
    struct image_survey survey;
    uint64_t now_ns;
    struct election_waits waits;
    bool is_unclean_by_default, may_hold_unclean;
    enum decided_kind kind;
    MetaCommand *command; /* NULL: there is nothing to decide */
};

static struct election_survey *election_survey_of(struct image_survey *s)
{
    return CONTAINER_OF(s, struct election_survey, survey);
}

static void election_survey_free(struct election_survey *e)
{
    e->survey.n->is_surveying = false;
    if (e->command != NULL)
        meta_command__free_unpacked(e->command, NULL);
    election_waits_clear(&e->waits);
    free(e);
}

static void find_misplaced_leaders(struct image_survey *s)
{
    election_survey_of(s)->command = controller_balance(s->image);
}

static void on_misplaced_leaders(struct image_survey *s, bool still_leads)
{
    struct election_survey *e = election_survey_of(s);
    struct raft_node *n = s->n;

    if (still_leads && e->command != NULL) {
        size_t count = e->command->elect_leaders->n_items;

        if (count == ELECTIONS_MAX) /* there are more */
            n->balance_due_ns = node_now_ns(n) + SWEEP_NS;
        log_info(n->o.logger, "raft",
                 "moving the leadership of %zu partitions back to their preferred replicas", count);
        decide(n, DECIDED_BALANCE, e->command);
    }
    election_survey_free(e);
}

/* Leaders go home: so many at a time that nothing waits long behind them. */
static void balance(struct raft_node *n, uint64_t now_ns)
{
    if (n->o.balance_interval_ms <= 0 || now_ns < n->balance_due_ns || n->is_surveying)
        return;

    struct election_survey *e = xcalloc(1, sizeof *e);

    n->balance_due_ns = now_ns + (uint64_t)n->o.balance_interval_ms * MS;
    n->is_surveying = true;
    e->survey = (struct image_survey){.look = find_misplaced_leaders, .done = on_misplaced_leaders};
    image_survey_begin(n, &e->survey, false);
}

/* What may be lost with it: from where the longest log ends to where any of them is known to have
 * been published, or further. */
static void tell_recovery(struct raft_node *n, const struct image *i,
                          const MetaPartitionChange__Item *item)
{
    const struct topic_image *t;
    const struct partition_image *p;
    int64_t end = 0, reached = -1, epoch = -1;
    struct uuid id;

    CHECK(proto_uuid(&item->topic_id, &id));
    t = image_topic_by_id(i, &id);
    p = topic_partition(t, item->partition);
    if (kept_pending_origin(i, t, item->partition) != NULL)
        return;
    for (int16_t k = 0; k < p->last_known_elr_count; k++) {
        const struct last_known_end *e = &p->last_known_ends[k];

        reached = MAX(reached, e->broker_epoch >= 0 ? MAX(e->reached, e->end_offset) : -1);
        if (p->last_known_elr[k] != item->leader)
            continue;
        end = e->end_offset;
        epoch = e->last_epoch;
    }
    log_warn(n->o.logger, "raft",
             "%.*s-%d: every replica may have lost records; node %d has the longest log and will "
             "be the leader. Its log ends at offset %" PRId64 " in leader epoch %" PRId64
             ". Any records from that offset on are lost, %s %" PRId64,
             STR_ARG(t->name), item->partition, item->leader, end, epoch,
             reached > end ? "at least up to offset"
                           : "but no replica knows of a record beyond offset",
             MAX(reached, end));
}

/* Partitions that have last known members alone come first, because their recovery loses no more
 * than it must [H3]. They are waited for by this controller's own clock; all else that the decision
 * needs is in the image. Leaders from outside ISR and ELR follow, where that is allowed. */
static void find_leaders(struct image_survey *s)
{
    struct election_survey *e = election_survey_of(s);

    election_waits_update(&e->waits, s->image, e->now_ns);
    e->command = controller_recover(s->image, &e->waits);
    e->kind = e->command != NULL ? DECIDED_RECOVERY : DECIDED_UNCLEAN;
    if (e->command == NULL)
        e->command = controller_elect_unclean(s->image, e->is_unclean_by_default, &e->waits);
    if (e->command == NULL && e->may_hold_unclean)
        e->command = unclean_hold_release(s->image, &e->may_hold_unclean);
}

static void propose_leaders(struct raft_node *n, const struct election_survey *e)
{
    const MetaCommand *c = e->command;

    if (e->kind == DECIDED_RECOVERY) {
        if (c->partition_change->n_items == RECOVER_MAX) /* there are more */
            n->leaderless_due_ns = e->now_ns;
        for (size_t i = 0; i < c->partition_change->n_items; i++)
            tell_recovery(n, e->survey.image, c->partition_change->items[i]);
    } else if (c->body_case == META_COMMAND__BODY_ELECT_LEADERS) {
        log_warn(n->o.logger, "raft",
                 "starting an unclean election for %zu leaderless partitions, as "
                 "unclean.leader.election.enable allows. The new leaders may lack acknowledged "
                 "records",
                 c->elect_leaders->n_items);
    }
    n->recovering = true;
    decide(n, e->kind, c);
}

static void expire_kept_topics(struct raft_node *n, uint64_t now_ns)
{
    MetaCommand *c = fsm_kept_expiry(n->image, cluster_time_now_ms(&n->o.slot->time, now_ns));

    if (c == NULL)
        return;
    n->recovering = true;
    decide(n, DECIDED_EXPIRY, c);
    meta_command__free_unpacked(c, NULL);
}

static void on_leaders_found(struct image_survey *s, bool still_leads)
{
    struct election_survey *e = election_survey_of(s);
    struct raft_node *n = s->n;

    if (still_leads) {
        n->election_waits = e->waits;
        e->waits = (struct election_waits){0};
        n->may_hold_unclean = e->may_hold_unclean;
        if (e->command != NULL)
            propose_leaders(n, e);
        else
            expire_kept_topics(n, e->now_ns);
    }
    election_survey_free(e);
}

/* Some may stay without a leader for ever, and each look goes through all partitions. */
static void lead_leaderless(struct raft_node *n, uint64_t now_ns)
{
    if (n->recovering || n->is_surveying || now_ns < n->leaderless_due_ns)
        return;

    struct election_survey *e = xmalloc(sizeof *e);

    *e = (struct election_survey){.survey = {.look = find_leaders, .done = on_leaders_found},
                                  .now_ns = now_ns,
                                  .waits = n->election_waits,
                                  .is_unclean_by_default = n->o.unclean_leader_election,
                                  .may_hold_unclean = n->may_hold_unclean};
    n->election_waits.v = NULL;
    n->election_waits.count = 0;
    n->leaderless_due_ns = now_ns + LEADERLESS_LOOK_NS;
    n->is_surveying = true;
    image_survey_begin(n, &e->survey,
                       image_leaderless_partition_count(n->image) == 0 && !n->may_hold_unclean);
}

/* As its follower this node has heard when the leader before it fell silent, however many rounds
 * the election took. It may have been away itself: so a third of the session is left to be heard
 * in. */
static void begin_sessions(struct raft_node *n, uint64_t now_ns)
{
    uint64_t most_ns = (uint64_t)n->o.session_timeout_ms * MS * 2 / 3;

    sessions_begin(n->sessions, n->image, now_ns);
    raft_disks_begin(n);
    sessions_count_silence(n->sessions, n->led_by,
                           MIN(transport_silence_ns(n->transport, n->led_by), most_ns));
}

/* A quiet cluster stores how much time has passed, so that offsets still expire if all its nodes
 * restart more often than it has commands. */
static void record_time(struct raft_node *n)
{
    MetaNoOp nothing = META_NO_OP__INIT;
    MetaCommand c = META_COMMAND__INIT;
    struct decided *d;

    if ((group_table_next(image_groups(n->image), STR_NULL) == NULL &&
         kept_table_topic_next(image_kept(n->image), NULL) == NULL) ||
        !cluster_time_needs_record(&n->o.slot->time, node_now_ns(n)))
        return;
    c.body_case = META_COMMAND__BODY_NO_OP;
    c.no_op = &nothing;
    d = xcalloc(1, sizeof *d);
    d->kind = DECIDED_TIME;
    d->proposal.done = on_decided;
    proposals_decide(n, &c, &d->proposal);
}

static void look(struct raft_node *n)
{
    struct session_decision decisions[DECISIONS_PER_LOOK];
    uint64_t now_ns = session_now_ns(n);
    int count;

    if (!is_controller(n)) {
        if (n->sessions != NULL && n->sessions_term != 0)
            sessions_end(n->sessions);
        raft_disks_end(n);
        n->sessions_term = 0;
        return;
    }
    if (n->sessions_term != n->raft.current_term) {
        n->sessions_term = n->raft.current_term;
        n->balance_due_ns = node_now_ns(n) + (uint64_t)MAX(n->o.balance_interval_ms, 0) * MS;
        begin_sessions(n, now_ns);
        election_waits_clear(&n->election_waits);
        n->may_hold_unclean = raft_id_generation(image_next_raft_id(n->image)) > 0;
        n->recovering = false;
    }
    n->sessions_are_current = true;
    count = sessions_decide(n->sessions, n->image, now_ns, decisions, DECISIONS_PER_LOOK);
    for (int i = 0; i < count; i++)
        carry_out(n, &decisions[i]);
    lead_leaderless(n, node_now_ns(n)); /* first, because one survey runs at a time */
    balance(n, node_now_ns(n));
    record_time(n);
}

/* A single node without a controller listener has no sessions. It still elects itself for restored
 * partitions, and lets deleted topics expire. */
static void look_alone(struct raft_node *n)
{
    const struct kept_table *kept = image_kept(n->image);
    bool is_restoring = image_lost_partition_count(n->image) > 0 && pmap_count(&kept->origins) > 0;
    uint64_t now_ns = node_now_ns(n);

    if (n->transport != NULL || n->state != STATE_READY || !node_leads(n) ||
        (!is_restoring && pmap_count(&kept->topics) == 0))
        return;
    if (now_ns >= n->leaderless_due_ns)
        record_time(n);
    lead_leaderless(n, now_ns);
    loop_timer_set(&n->beat, n->leaderless_due_ns > now_ns ? n->leaderless_due_ns
                                                           : now_ns + LEADERLESS_LOOK_NS);
}

bool node_session_is_over(void *ctx, int32_t node_id)
{
    const struct raft_node *n = ctx;

    return n->sessions != NULL &&
           sessions_is_over(n->sessions, n->image, node_id, session_now_ns(n));
}

bool node_decision_is_obsolete(const struct raft_node *n, const MetaCommand *c)
{
    if (c->lane != META_LANE_CONTROLLER || n->disks.judge == NULL)
        return false;
    if (c->body_case == META_COMMAND__BODY_FENCE_BROKER)
        return sessions_fence_is_obsolete(n->sessions, n->image, c->fence_broker->node,
                                          session_now_ns(n));
    return c->body_case == META_COMMAND__BODY_SET_DIRECTORY_HEALTH &&
           !disk_judge_upholds(n->disks.judge, n->image, c->set_directory_health);
}

/* ---- heartbeats ---- */

static void fill_heartbeat(struct raft_node *n, struct arena *a, struct peer_heartbeat *m)
{
    const struct broker_image *b = image_broker(n->image, n->o.node_id);
    struct node_vitals v = {0};

    n->o.vitals(n->o.ctx, &v);
    codec_init(&peer_heartbeat_desc, m);
    m->broker_epoch = b != NULL && uuid_eq(&b->incarnation, &n->o.incarnation) ? b->epoch : -1;
    m->applied_index = (int64_t)stalled_log_reported_index(n);
    m->turn_age_ms = (int64_t)(heartbeat_pause_turn_age(&n->pause, v.turn_age_ns) / MS);
    m->disk_age_ms =
        (int64_t)MIN(MAX(v.disk_age_ns, stalled_log_hung_ns(n)) / MS, (uint64_t)INT32_MAX);
    m->serving = v.serving;
    m->suspect = n->suspect;
    raft_disks_report(n, a, m);
}

/* Returns false if the heartbeat is malformed. */
static bool take_heartbeat(struct raft_node *n, const struct peer_identity *from,
                           const struct peer_heartbeat *m)
{
    struct session_heartbeat h = {.broker_epoch = m->broker_epoch,
                                  .applied_index = (uint64_t)m->applied_index,
                                  .turn_age_ns = (uint64_t)m->turn_age_ms * MS,
                                  .disk_age_ns = (uint64_t)m->disk_age_ms * MS,
                                  .suspect = m->suspect,
                                  .serving = m->serving,
                                  .has_directories = m->directories.n > 0};

    sessions_on_heartbeat(n->sessions, n->image, from, &h, session_now_ns(n));
    n->observers_are_current = n->sessions_are_current = false;
    return !is_controller(n) || raft_disks_on_heartbeat(n, from, m);
}

static void beat(struct raft_node *n)
{
    struct peer_identity self = {n->o.node_id, n->o.directory_id, n->o.incarnation};
    struct peer_heartbeat m;
    struct arena a;
    uint64_t now_ns = node_now_ns(n), interval_ns = (uint64_t)n->o.session_heartbeat_ms * MS;

    loop_timer_set(&n->beat, now_ns + interval_ns);
    heartbeat_pause_look(&n->pause, interval_ns, now_ns);
    n->beat_term = n->leader_term;
    n->beat_link = n->link;
    if (n->state != STATE_READY || n->leader_id < 0)
        return;
    arena_init(&a, RAFT_DISKS_ARENA_BYTES);
    fill_heartbeat(n, &a, &m);
    if (n->leader_id == n->o.node_id)
        (void)take_heartbeat(n, &self, &m);
    else
        (void)transport_tell(n->transport, n->leader_id, false, PEER_HEARTBEAT,
                             &peer_heartbeat_desc, &m);
    arena_deinit(&a);
}

static void on_beat(struct loop_timer *t)
{
    struct raft_node *n = CONTAINER_OF(t, struct raft_node, beat);

    if (n->sessions == NULL) {
        look_alone(n);
        return;
    }
    if (n->state != STATE_CLOSING && n->state != STATE_FAILED)
        beat(n);
}

/* What the image says of this very process. Once it was registered, only another process under its
 * node id and directory id can take its place [H21b]: a copy of the directory, say. */
static bool is_fenced(struct raft_node *n)
{
    const struct broker_image *b = image_broker(n->image, n->o.node_id);
    bool own = b != NULL && uuid_eq(&b->incarnation, &n->o.incarnation);
    struct errmsg why;

    if (n->was_registered && b != NULL && !own) {
        errmsg_set(&why,
                   "another process has registered as node %d, so this process stops. Give each "
                   "node its own node.id",
                   n->o.node_id);
        node_fail(n, ERR_IO, why.text);
    }
    n->was_registered = n->was_registered || own;
    return !own || b->fenced;
}

void node_sessions_update(struct raft_node *n)
{
    bool fenced;

    if (n->sessions == NULL && n->state == STATE_READY)
        look_alone(n);
    if (n->sessions == NULL || n->state != STATE_READY)
        return;
    fenced = is_fenced(n);
    if (n->state != STATE_READY)
        return;
    if (n->beat_term != n->leader_term || n->beat_link != n->link || fenced != n->was_fenced) {
        if (fenced && !n->was_fenced)
            log_warn(n->o.logger, "raft",
                     "this node is fenced: it leads no partitions until the controller receives "
                     "its heartbeats and unfences it");
        n->was_fenced = fenced;
        beat(n);
    }
    if (!n->sessions_are_current || !is_controller(n) || n->sessions_term != n->raft.current_term)
        look(n);
}

/* A suspicion is repeated until the fence, because a controller that is only just being elected
 * drops heartbeats. */
void node_sessions_sweep(struct raft_node *n, uint64_t now_ns)
{
    if (!n->o.fences_early || n->sessions == NULL || n->state != STATE_READY ||
        image_feature(n->image, "fluxmq.version") < EARLY_FENCE_LEVEL)
        return;

    bool had_suspect = n->suspect >= 0, rested = silence_watch_rests(&n->silences, now_ns);
    struct silent_peers late = transport_silent_peers(n->transport, SILENCE_LATE_NS);
    int32_t suspect = silence_watch_look(&n->silences, late, now_ns);
    const struct broker_image *b = suspect >= 0 ? image_broker(n->image, suspect) : NULL;

    n->suspect = b != NULL && !b->fenced ? suspect : -1;
    if (had_suspect || n->suspect >= 0)
        beat(n);
    if (!rested && silence_watch_rests(&n->silences, now_ns) && image_voter_count(n->image) > 1 &&
        image_voter_of_node(n->image, n->o.node_id) != NULL)
        log_info(n->o.logger, "raft",
                 "a node or the network was briefly delayed; until 10 minutes pass without a "
                 "delay, this voter gives silent nodes all of broker.session.timeout.ms");
}

void raft_node_beat(struct raft_node *n)
{
    if (n->sessions != NULL && n->state == STATE_READY)
        beat(n);
}

static void answer_heartbeat(struct raft_node *n, int32_t node_id, enum err error)
{
    const struct broker_image *b = image_broker(n->image, node_id);
    struct peer_heartbeat_result r;

    codec_init(&peer_heartbeat_result_desc, &r);
    r.error = error;
    r.fenced = b == NULL || b->fenced;
    r.applied_index = (int64_t)image_index(n->image);
    r.wants_probes = raft_disks_wants_probes(n);
    (void)transport_answer(n->transport, node_id, PEER_HEARTBEAT_RESULT,
                           &peer_heartbeat_result_desc, &r);
}

static bool on_heartbeat(struct raft_node *n, const struct peer_identity *from,
                         const struct peer_heartbeat *m)
{
    if (m->broker_epoch < -1 || m->applied_index < 0 || m->turn_age_ms < 0 || m->disk_age_ms < 0 ||
        m->turn_age_ms > INT32_MAX || m->disk_age_ms > INT32_MAX || m->suspect < -1)
        return false;
    if (!is_controller(n)) {
        answer_heartbeat(n, from->node_id, ERR_NOT_CONTROLLER);
        return true;
    }
    look(n); /* the sessions of this term have begun */
    if (!take_heartbeat(n, from, m))
        return false;
    look(n);
    answer_heartbeat(n, from->node_id, ERR_NONE);
    return true;
}

static bool on_heartbeat_result(struct raft_node *n, const struct peer_heartbeat_result *r)
{
    if (r->applied_index < 0)
        return false;
    if (r->error != ERR_NONE)
        return true;
    atomic_store_explicit(&n->controller_index.value, (uint64_t)r->applied_index,
                          memory_order_relaxed);
    view_age_on_leader_index(n, (uint64_t)r->applied_index);

    bool begins_probes = r->wants_probes && !n->disks.controller_wants_probes;

    n->disks.controller_wants_probes = r->wants_probes;
    if (begins_probes)
        raft_node_beat(n);
    return true;
}

bool node_sessions_on_frame(struct raft_node *n, const struct peer_identity *from,
                            enum peer_frame_type type, struct bytes payload)
{
    union {
        struct peer_heartbeat heartbeat;
        struct peer_heartbeat_result result;
    } m;
    const struct codec_struct *d =
        type == PEER_HEARTBEAT ? &peer_heartbeat_desc : &peer_heartbeat_result_desc;
    struct arena a;
    bool ok;

    arena_init(&a, RAFT_DISKS_ARENA_BYTES);
    ok = peer_frame_decode(d, payload, &a, &m) &&
         (type == PEER_HEARTBEAT ? on_heartbeat(n, from, &m.heartbeat)
                                 : on_heartbeat_result(n, &m.result));
    arena_deinit(&a);
    return ok;
}

void node_sessions_on_gone(struct raft_node *n, const struct peer_identity *who)
{
    if (n->sessions == NULL)
        return;
    sessions_on_gone(n->sessions, who);
    look(n);
}

void node_sessions_on_link(struct raft_node *n, int32_t node_id)
{
    const struct peer_identity *who = transport_peer(n->transport, node_id);

    if (n->sessions != NULL && who != NULL)
        sessions_on_link(n->sessions, who);
}

/* ---- beginning and end ---- */

void node_sessions_init(struct raft_node *n)
{
    uint64_t timeout_ns = (uint64_t)MAX(n->o.session_timeout_ms, 1) * MS;

    loop_timer_init(&n->beat, n->o.loop, on_beat);
    n->was_fenced = true;
    n->suspect = -1;
    n->election_waits = (struct election_waits){.wait_ns = (uint64_t)n->o.recovery_wait_ms * MS,
                                                .is_manual = n->o.recovery_is_manual};
    if (n->o.session_timeout_ms <= 0 || n->o.vitals == NULL || n->transport == NULL)
        return;
    n->o.session_heartbeat_ms = MAX(n->o.session_heartbeat_ms, 1);
    n->sessions = sessions_new(&(struct session_options){
        .node_id = n->o.node_id,
        .timeout_ns = timeout_ns,
        .turn_ns_max = timeout_ns / 3,
        /* A slow disk may take its second for a sync; nothing that is well takes a session. */
        .disk_ns_max = timeout_ns,
        .lag_ns = SESSION_LAG_NS,
        .ignore_ns = EVIDENCE_REST_NS,
        .absence_ns = MIN(ABSENCE_NS, timeout_ns / 2),
    });
    loop_timer_set(&n->beat, node_now_ns(n));
}

void node_sessions_deinit(struct raft_node *n)
{
    loop_timer_stop(&n->beat);
}

void node_sessions_free(struct raft_node *n)
{
    if (n->sessions != NULL)
        sessions_free(n->sessions);
    n->sessions = NULL;
    raft_disks_end(n);
    election_waits_clear(&n->election_waits);
}

/* ---- metrics ---- */

void node_sessions_register_metrics(struct raft_node *n, struct metrics *m)
{
    const struct session_counts *c;

    if (n->sessions == NULL)
        return;
    c = sessions_counts(n->sessions);
    metrics_add(m, METRIC_COUNTER, "fluxmq_broker_heartbeats_total", "",
                "Broker heartbeats that this node received as the controller", &c->heartbeats);
    metrics_add(m, METRIC_COUNTER, "fluxmq_broker_fences_total", "",
                "Nodes that this node has fenced as the controller", &c->fences);
    metrics_add(m, METRIC_COUNTER, "fluxmq_broker_unfences_total", "",
                "Nodes that this node has unfenced as the controller", &c->unfences);
    metrics_add(m, METRIC_COUNTER, "fluxmq_broker_false_fences_total", "",
                "Brokers that were fenced as dead but whose process was still running",
                &c->false_fences);
    metrics_add(m, METRIC_COUNTER, "fluxmq_broker_fence_decisions_total", "cause=\"silence\"",
                "Decisions of this node as the controller to fence a broker, by cause",
                &c->by_silence);
    metrics_add(m, METRIC_COUNTER, "fluxmq_broker_fence_decisions_total", "cause=\"evidence\"",
                "Decisions of this node as the controller to fence a broker, by cause",
                &c->by_evidence);
    metrics_add(m, METRIC_COUNTER, "fluxmq_broker_fence_decisions_total", "cause=\"lag\"",
                "Decisions of this node as the controller to fence a broker, by cause", &c->by_lag);
    metrics_add(m, METRIC_COUNTER, "fluxmq_broker_fence_decisions_total", "cause=\"stuck\"",
                "Decisions of this node as the controller to fence a broker, by cause",
                &c->by_stall);
    metrics_add(m, METRIC_COUNTER, "fluxmq_preferred_elections_total", "",
                "Preferred leader elections that this node started as the controller",
                &n->balanced);
    metrics_add(m, METRIC_COUNTER, "fluxmq_last_known_elections_total", "",
                "Leaders that this node as the controller elected after the ISR and ELR were "
                "empty; acknowledged records may be lost",
                &n->recovered);
    metrics_add(m, METRIC_GAUGE, "fluxmq_raft_controller_index", "",
                "Raft index that the controller had applied when it last responded to this node",
                &n->controller_index);
}
