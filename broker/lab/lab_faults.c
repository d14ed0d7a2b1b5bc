/* broker/lab/lab_faults.c -- causes and ends the faults that need more than the relay. */
#include "broker/lab/lab_internal.h"

#include "broker/lab/ports.h"
#include "broker/text/words.h"

#define LAST_REQUESTS_MS 200
#define GOOD_RECORDS     INT64_C(32)

static bool refuse(struct errmsg *why, const char *cause)
{
    errmsg_set(why, "%s", cause);
    return false;
}

bool lab_allows(const struct lab_options *o, const struct fault *f, struct errmsg *why)
{
    bool writes_input = f->kind == FAULT_ABORTED_INPUT || f->kind == FAULT_BAD_INPUT;

    if ((fault_hits_app(f) && o->command[0] == NULL) ||
        (writes_input && o->verdict.input == NULL)) {
        errmsg_set(why, "%s needs a lab that was started with %s", fault_name(f->kind),
                   writes_input ? "--input and --output" : "a command");
        return false;
    }
    if (o->nodes >= fault_nodes_min(f->kind))
        return true;
    errmsg_set(why, "%s needs at least %d nodes", fault_name(f->kind), fault_nodes_min(f->kind));
    return false;
}

/* Lets the frame that the trap holds go on. */
static void release(struct lab *lab, const struct trap *t)
{
    struct wire *w = relay_lock(lab->nodes.relay);

    wire_disarm(w, wire_trap(w, t->id));
    relay_unlock(lab->nodes.relay);
}

/* ---- nodes ---- */

static void begin(struct lab *lab, struct lab_node *n, enum fault_kind kind, int32_t number)
{
    int64_t end_ms = clock_now_ms() + LAB_PATIENCE_MS;

    n->fault = kind;
    n->fault_number = number;
    n->heal_ms = 0;
    if (kind == FAULT_PAUSE || kind == FAULT_ISOLATE) {
        nodes_cut(&lab->nodes, n, kind == FAULT_ISOLATE, true);
        if (kind == FAULT_PAUSE)
            process_signal(&n->process, SIGSTOP);
        return;
    }
    process_signal(&n->process, kind == FAULT_KILL ? SIGKILL : SIGTERM);
    while (n->process.pid != 0)
        if (!lab_tick(lab) || clock_now_ms() > end_ms)
            process_signal(&n->process, SIGKILL);
}

static void heal_node(struct lab *lab, struct lab_node *n)
{
    struct errmsg why;

    if (n->fault_number == 0)
        return;
    process_signal(&n->process, SIGCONT);
    nodes_cut(&lab->nodes, n, false, false);
    if (n->process.pid == 0 && !nodes_start(&lab->nodes, n, &why))
        lab->doubt = why;
    lab_timeline_end(lab->timeline, n->fault_number);
    n->fault_number = 0;
    lab->disturbed_ms = clock_now_ms();
    lab->is_mending = true;
}

static struct lab_node *choose_node(struct lab *lab, const struct trap *t)
{
    int32_t id = t->fault.node != 0 ? t->fault.node : t->node, count = lab->nodes.n;
    int64_t first = lab->o->seed % count + lab_timeline_fault_count(lab->timeline);

    for (int32_t i = 0; i < count; i++) {
        struct lab_node *n = &lab->nodes.v[(first + i) % count];

        if ((id == 0 || id == n->id) && n->fault_number == 0)
            return n;
    }
    return NULL;
}

static bool hit_node(struct lab *lab, const struct trap *t, const char *verb, struct errmsg *why)
{
    const struct fault *f = &t->fault;
    struct lab_node *n = choose_node(lab, t);

    if (n == NULL)
        return refuse(why, "the node has a fault already; end that with `fluxmq lab fault heal`");
    if (f->kind == FAULT_ISOLATE && !port_can_find(n->process.pid))
        return refuse(why, "/proc does not show the connections of the nodes");

    int32_t number = lab_timeline_fault(lab->timeline, fault_name(f->kind), "%s node %d%s", verb,
                                        n->id, t->where);

    if (f->kind == FAULT_ISOLATE && t->id != 0 && f->when != FAULT_AFTER) {
        /* The worst moment: the node still gets the request, but cannot replicate it. */
        nodes_cut(&lab->nodes, n, true, false);
        release(lab, t);
        clock_sleep_ms(LAST_REQUESTS_MS);
    }
    begin(lab, n, f->kind, number);
    n->heal_ms = f->for_ms > 0 ? clock_now_ms() + f->for_ms : INT64_MAX;
    return true;
}

static bool check_whole(struct lab *lab, struct errmsg *why)
{
    for (int32_t i = 0; i < lab->nodes.n; i++)
        if (lab->nodes.v[i].fault_number != 0)
            return refuse(why, "a node has a fault; end that with `fluxmq lab fault heal`");
    return lab_await_whole(lab) || refuse(why, "the cluster has not recovered");
}

static bool restart_all(struct lab *lab, const struct trap *t, struct errmsg *why)
{
    if (!check_whole(lab, why))
        return false;

    int32_t number = lab_timeline_fault(lab->timeline, "rolling-restart",
                                        "began to restart each node in turn%s", t->where);

    for (int32_t i = 0; i < lab->nodes.n; i++) {
        begin(lab, &lab->nodes.v[i], FAULT_STOP, number);
        release(lab, t);
        heal_node(lab, &lab->nodes.v[i]);
        if (!check_whole(lab, why))
            return false;
    }
    return true;
}

/* Coordinators move only when the live nodes change, so the coordinator's node is restarted. */
static bool move_coordinator(struct lab *lab, const struct trap *t, struct errmsg *why)
{
    bool is_group = t->group[0] != '\0' || (t->transactional_id[0] == '\0' && lab->groups.n > 0);
    const char *key = is_group ? t->group : t->transactional_id;

    if (key[0] == '\0')
        key = is_group ? lab->groups.v[0] : lab->transactional_ids.v[0];
    if (key[0] == '\0')
        return refuse(why, "no client has used a group or a transaction");
    if (!check_whole(lab, why))
        return false;

    int32_t from = calls_coordinator(lab_admin(lab, LAB_REQUEST_MS), key, is_group), to = from;

    if (from < 1 || from > lab->nodes.n)
        return refuse(why, lab->admin.why.text);
    begin(lab, &lab->nodes.v[from - 1], FAULT_STOP,
          lab_timeline_fault(lab->timeline, "move-coordinator",
                             "restarted node %d, the coordinator of %s%s%s", from, key,
                             t->id != 0 ? "," : "", t->where));

    int64_t end_ms = clock_now_ms() + LAB_PATIENCE_MS;

    while ((to == from || to < 1) && lab_tick(lab) && clock_now_ms() < end_ms)
        to = calls_coordinator(lab_admin(lab, LAB_REQUEST_MS), key, is_group);
    if (to == from || to < 1)
        return refuse(why, "no other node has become the coordinator");
    lab_timeline_event(lab->timeline, "lab", "node %d is the coordinator of %s", to, key);
    lab->nodes.v[from - 1].heal_ms = clock_now_ms() + (t->fault.for_ms > 0 ? t->fault.for_ms : 500);
    return true;
}

static bool move_leaders(struct lab *lab, const struct trap *t, struct errmsg *why)
{
    int32_t moved =
        calls_move_leaders(lab_admin(lab, LAB_REQUEST_MS), t->fault.topic, t->fault.node);

    if (moved == 0)
        return refuse(why, "no partition matches, or none has another in-sync replica");
    lab_timeline_fault(lab->timeline, "move-leader", "moved the leader of %d partition%s%s", moved,
                       words_plural(moved), t->where);
    return true;
}

/* ---- the application ---- */

static bool rebalance(struct lab *lab, const struct trap *t, struct errmsg *why)
{
    struct admin *a = lab_admin(lab, LAB_REQUEST_MS);
    bool has_group = t->group[0] != '\0';
    int32_t removed = has_group ? calls_remove_members(a, t->group, t->fault.client_id, NULL) : 0;

    for (int32_t i = 0; i < lab->groups.n && !has_group; i++)
        removed += calls_remove_members(a, lab->groups.v[i], "", NULL);
    if (removed == 0)
        return refuse(why, a->why.text[0] != 0 ? a->why.text : "no group has a member");
    lab_timeline_fault(lab->timeline, "rebalance", "ended the session of %d group member%s%s",
                       removed, words_plural(removed), t->where);
    return true;
}

static bool fence(struct lab *lab, const struct trap *t, struct errmsg *why)
{
    const char *id =
        t->transactional_id[0] != '\0' ? t->transactional_id : lab->transactional_ids.v[0];

    if (id[0] == '\0')
        return refuse(why, "no client has used a transactional id");
    if (!calls_fence(lab_admin(lab, LAB_REQUEST_MS), id))
        return refuse(why, lab->admin.why.text);
    lab_timeline_fault(lab->timeline, "fence-producer", "fenced the producer %s%s", id, t->where);
    return true;
}

static bool hit_app(struct lab *lab, const struct trap *t, struct errmsg *why)
{
    if (!lab_app_hit(lab, t, why))
        return false;
    if (t->fault.kind == FAULT_KILL_APP) {
        release(lab, t);
        lab_app_tend(lab);
    }
    return true;
}

/* ---- the input ---- */

static void write_good_records(struct lab *lab)
{
    feeder_write(lab->feeder, MIN(feeder_state(lab->feeder).remaining / 8, GOOD_RECORDS));
    while (feeder_state(lab->feeder).is_busy && lab_tick(lab))
        continue;
}

static bool write_input(struct lab *lab, bool aborts, struct errmsg *why)
{
    struct feeder_state state;

    if (!check_whole(lab, why))
        return false;
    /* Clients wait, so that none reads the records before the timeline has the fault. */
    for (int32_t i = 0; i < lab->nodes.n; i++)
        nodes_cut(&lab->nodes, &lab->nodes.v[i], false, true);
    /* The first write ends the waiting fetches. So the next fetch has good records behind the bad
     * one, and shows whether the application drops those too. */
    if (!aborts)
        write_good_records(lab);
    (aborts ? feeder_abort : feeder_spoil)(lab->feeder);
    do
        state = feeder_state(lab->feeder);
    while (state.is_aborting && lab_tick(lab));

    bool is_written = !state.is_aborting && state.aborted > 0;

    if (is_written && aborts)
        lab_timeline_fault(lab->timeline, "aborted-input",
                           "wrote %d record%s to %s in a transaction, and aborted it",
                           state.aborted, words_plural(state.aborted), state.topic);
    else if (is_written)
        lab_timeline_fault(lab->timeline, "bad-input", "wrote a record that cannot be parsed to %s",
                           state.topic);
    if (!aborts)
        write_good_records(lab);
    *(aborts ? &lab->has_aborted_input : &lab->has_bad_input) |= is_written;
    for (int32_t i = 0; i < lab->nodes.n; i++)
        nodes_cut(&lab->nodes, &lab->nodes.v[i], false, false);
    if (state.is_aborting)
        return refuse(why, "the lab is ending");
    return is_written ||
           refuse(why, state.aborted < 0 ? state.why.text : "the input has no record to imitate");
}

/* ---- any fault ---- */

/* The user withdraws the faults that still wait, so they leave no doubt. */
static bool heal_by_hand(struct lab *lab, struct errmsg *why)
{
    bool is_whole = lab_heal(lab);

    lab->missed.text[0] = '\0';
    return is_whole || refuse(why, "the cluster has not recovered");
}

static bool cause(struct lab *lab, const struct trap *t, struct errmsg *why)
{
    switch (t->fault.kind) {
    case FAULT_KILL:
        return hit_node(lab, t, "killed", why);
    case FAULT_STOP:
        return hit_node(lab, t, "stopped", why);
    case FAULT_PAUSE:
        return hit_node(lab, t, "paused", why);
    case FAULT_ISOLATE:
        return hit_node(lab, t, "cut off", why);
    case FAULT_ROLLING_RESTART:
        return restart_all(lab, t, why);
    case FAULT_MOVE_LEADER:
        return move_leaders(lab, t, why);
    case FAULT_MOVE_COORDINATOR:
        return move_coordinator(lab, t, why);
    case FAULT_REBALANCE:
        return rebalance(lab, t, why);
    case FAULT_FENCE_PRODUCER:
        return fence(lab, t, why);
    case FAULT_KILL_APP:
    case FAULT_STOP_APP:
    case FAULT_PAUSE_APP:
        return hit_app(lab, t, why);
    case FAULT_ABORTED_INPUT:
    case FAULT_BAD_INPUT:
        return write_input(lab, t->fault.kind == FAULT_ABORTED_INPUT, why);
    default:
        CHECK(t->fault.kind == FAULT_HEAL);
        return heal_by_hand(lab, why);
    }
}

bool lab_inject(struct lab *lab, const struct trap *t, struct errmsg *why)
{
    lab_observe(lab);

    bool is_done = lab_allows(lab->o, &t->fault, why) && cause(lab, t, why);

    release(lab, t);
    if (is_done && t->fault.kind != FAULT_HEAL)
        lab->disturbed_ms = clock_now_ms();
    return is_done;
}

void lab_tend_faults(struct lab *lab)
{
    const struct trap *due = wire_due(relay_lock(lab->nodes.relay), clock_now_ms());
    struct trap t = due != NULL ? *due : (struct trap){0};
    struct errmsg why;
    int32_t healthy = 0;

    relay_unlock(lab->nodes.relay);
    if (t.id != 0 && !lab_inject(lab, &t, &why)) {
        lab_timeline_event(lab->timeline, "lab", "%s did not succeed: %s", fault_name(t.fault.kind),
                           why.text);
        if (t.id == lab->scheduled_trap)
            schedule_miss(&lab->schedule, "it did not succeed, as the timeline explains", true);
    }
    for (struct lab_node *n = lab->nodes.v; n < lab->nodes.v + lab->nodes.n; n++) {
        if (clock_now_ms() >= n->heal_ms)
            heal_node(lab, n);
        healthy += n->fault_number == 0 && n->route.is_ready;
    }
    if (lab->is_mending && healthy == lab->nodes.n && clock_now_ms() - lab->asked_ms >= 100) {
        lab->is_mending = !calls_is_whole(lab_admin(lab, LAB_REQUEST_MS), healthy);
        lab->asked_ms = clock_now_ms();
    }
    lab->is_mending |= healthy < lab->nodes.n;
    if (lab->is_mending)
        lab->disturbed_ms = clock_now_ms();
}

void lab_find_missed(struct lab *lab, struct errmsg *missed)
{
    const struct wire *w = relay_lock(lab->nodes.relay);

    for (const struct trap *t = w->traps; t < w->traps + FAULTS_MAX; t++)
        if (t->id != 0 && t->sprung_ms == 0 && t->id != lab->scheduled_trap)
            errmsg_set(missed, "no request has set off %s; check the keys that aim it",
                       fault_name(t->fault.kind));
    relay_unlock(lab->nodes.relay);
}

void lab_end_faults(struct lab *lab, const char *reason)
{
    struct errmsg missed = {""};

    lab_schedule_end(lab, reason);
    lab_app_wake(lab);
    lab_find_missed(lab, &missed);
    if (missed.text[0] != '\0') {
        lab->missed = missed;
        lab_timeline_event(lab->timeline, "lab", "%s", missed.text);
    }

    struct wire *w = relay_lock(lab->nodes.relay);

    for (struct trap *t = w->traps; t < w->traps + FAULTS_MAX; t++)
        wire_disarm(w, t);
    relay_unlock(lab->nodes.relay);
    for (int32_t i = 0; i < lab->nodes.n; i++)
        heal_node(lab, &lab->nodes.v[i]);
}

bool lab_heal(struct lab *lab)
{
    lab_end_faults(lab, "a check or heal had ended the schedule");
    lab->is_mending = !lab_await_whole(lab);
    return !lab->is_mending;
}
