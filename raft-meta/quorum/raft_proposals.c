/* raft-meta/quorum/raft_proposals.c -- the way of commands and barriers; see raft_node_internal.h.
 *
 * A command waits in `control` or `bulk`. When this node leads it goes into the next entry; else,
 * one of a lane at a time, to the leader. Then it is in `sent`, under its number, until this node
 * applies it: whoever stored it, the proposer finds it again by its request id. After a change of
 * the leader, or of the connection to it, it is sent again as it was; applied twice it is a
 * repetition, which changes nothing [H13]. A proposer whose time is over is answered, but its
 * command keeps its place in the lane until its fate is known.
 *
 * When this node has become the leader and its barrier is applied (G2), what is still in `sent` is
 * in no log: it is given new numbers. For that to be so, a leader drops what others forwarded when
 * it is deposed, and a forwarded command names the term of the leadership that it was sent to.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/wire/api.h"
#include "raft-meta/quorum/raft_node_internal.h"

#include "raft-meta/quorum/apply_watcher.h"

#define WAITING_MAX 65536 /* commands; beyond them the newest are refused */
#define SCAN_MAX    4096  /* of them looked at when a lane is free */

/* A barrier that another node asked for. */
struct remote_barrier {
    struct barrier_wait wait;
    int32_t node_id;
    int64_t request_id;
};

static void on_gathered(struct loop_timer *t)
{
    node_post_pump(CONTAINER_OF(t, struct raft_node, gathered));
}

void proposals_init(struct raft_node *n)
{
    loop_timer_init(&n->gathered, n->o.loop, on_gathered);
    list_init(&n->control);
    list_init(&n->bulk);
    list_init(&n->sent);
    list_init(&n->resolved);
    list_init(&n->barriers);
    list_init(&n->barriers_asked);
    list_init(&n->barriers_known);
    /* No earlier process of this node has used these: its commands may still be applied. */
    n->next_request_id = env_random_u64(n->o.env);
}

static struct submission *submission_at(struct list_node *node)
{
    return list_entry(node, struct submission, node);
}

static struct list *list_for(struct raft_node *n, const struct submission *s)
{
    return command_is_control(s->command) ? &n->control : &n->bulk;
}

/* A flood of clients' commands must not keep a broker from being fenced or an ISR from changing. */
static bool has_room(const struct raft_node *n, const MetaCommand *c)
{
    return n->waiting_count < (command_is_control(c) ? 2 * WAITING_MAX : WAITING_MAX);
}

static bool is_own(const struct raft_node *n, const struct submission *s)
{
    return s->origin == n->o.node_id;
}

/* Those that come in the same turn join the same entry. */
static void enqueue(struct raft_node *n, struct submission *s)
{
    n->waiting_count++;
    list_push_back(list_for(n, s), &s->node);
    if (node_leads(n))
        gathering_on_command(&n->gathering, s->origin, s->command, node_now_ns(n));
    node_post_pump(n);
}

/* ---- answering ---- */

static void send_result(struct raft_node *n, int32_t node_id, int64_t request_id, enum err e,
                        const MetaOutcome *o)
{
    struct peer_forward_result r;
    uint8_t *bytes = NULL;

    codec_init(&peer_forward_result_desc, &r);
    r.request_id = request_id;
    r.error = e;
    if (o != NULL) {
        size_t size = meta_outcome__get_packed_size(o);

        bytes = xmalloc(size + 1);
        (void)meta_outcome__pack(o, bytes);
        r.outcome = (struct bytes){bytes, to_int32_checked((int64_t)size)};
    }
    (void)transport_answer(n->transport, node_id, PEER_FORWARD_RESULT, &peer_forward_result_desc,
                           &r);
    free(bytes);
}

/* What gets no place in an entry; frees the submission and takes the outcome. */
static void answer_unstored(void *ctx, struct submission *s, enum err e, MetaOutcome *o)
{
    struct raft_node *n = ctx;

    if (!is_own(n, s) && n->transport != NULL)
        send_result(n, s->origin, (int64_t)s->command->request_id, e, o);
    if (s->proposal != NULL) {
        s->proposal->outcome = o;
        s->proposal->index = image_index(n->image);
        proposal_answer(s->proposal, e);
        o = NULL;
    }
    if (o != NULL)
        meta_outcome__free_unpacked(o, NULL);
    submission_free(s);
}

static void refuse_list(struct raft_node *n, struct list *l, enum err e)
{
    struct list_node *node;

    while ((node = list_pop_front(l)) != NULL) {
        struct submission *s = submission_at(node);

        if (s->proposal != NULL)
            proposal_answer(s->proposal, e);
        submission_free(s);
    }
    (void)n;
}

static void finish_barriers(struct list *l, enum err e)
{
    struct list_node *node;

    while ((node = list_pop_front(l)) != NULL) {
        struct barrier_wait *w = list_entry(node, struct barrier_wait, node);

        w->err = e;
        loop_post(w->loop, &w->message);
    }
}

void proposals_refuse(struct raft_node *n, enum err e)
{
    loop_timer_stop(&n->gathered);
    refuse_list(n, &n->control, e);
    refuse_list(n, &n->bulk, e);
    n->waiting_count = 0;
    finish_barriers(&n->barriers, e);
    if (!n->flying)
        refuse_list(n, &n->sent, e);
    if (!n->barrier_flying)
        finish_barriers(&n->barriers_asked, e);
    finish_barriers(&n->barriers_known, e);
}

bool proposals_waiting(const struct raft_node *n)
{
    return n->waiting_count > 0 || n->flying || !list_empty(&n->sent) ||
           !list_empty(&n->barriers) || !list_empty(&n->barriers_asked) ||
           !list_empty(&n->barriers_known);
}

bool proposals_may_go_on(const struct raft_node *n)
{
    return !list_empty(&n->barriers_known) && node_applied(n) >= n->barrier_index;
}

void proposals_resolve(struct raft_node *n, MetaCommand *c, uint64_t index, MetaOutcome *o)
{
    list_for_each (node, &n->sent) {
        struct submission *s = submission_at(node);

        if (s->command->request_id != c->request_id)
            continue;
        if (c->principal.data == NULL) { /* for this node's watcher */
            c->principal = s->principal;
            s->principal = (ProtobufCBinaryData){0};
        }
        list_remove(node);
        if (s->proposal != NULL) {
            s->proposal->outcome = o;
            s->proposal->index = index;
            o = NULL;
        }
        list_push_back(&n->resolved, &s->node);
        break;
    }
    if (o != NULL)
        meta_outcome__free_unpacked(o, NULL);
}

void proposals_answer_resolved(struct raft_node *n)
{
    struct list_node *node;

    if (!list_empty(&n->resolved) && proposals_waiting(n))
        node_post_pump(n); /* the next ones of their lanes */
    while ((node = list_pop_front(&n->resolved)) != NULL) {
        struct submission *s = submission_at(node);

        if (s->proposal != NULL)
            proposal_answer(s->proposal, ERR_NONE);
        submission_free(s);
    }
}

static bool is_registered(const struct image *i, const MetaCommand *c)
{
    const struct broker_image *b = image_broker(i, c->node);
    struct uuid incarnation;

    return c->body_case == META_COMMAND__BODY_REGISTER_BROKER && b != NULL &&
           proto_uuid(&c->register_broker->incarnation, &incarnation) &&
           uuid_eq(&b->incarnation, &incarnation);
}

/* Whether the image holds what the command did; *out: its outcome, NULL if that is forgotten. */
static bool find_outcome(const struct image *i, const MetaCommand *c, MetaOutcome **out)
{
    const struct lane_image *l = image_lane(i, c->node, c->lane);

    *out = NULL;
    if (c->seq == 0 && is_registered(i, c)) { /* the one that has no number [H13] */
        *out = outcome_new(ERR_NONE, NULL);
        (*out)->value = image_broker(i, c->node)->epoch;
        return true;
    }
    if (c->seq == 0 || l == NULL || l->broker_epoch != c->broker_epoch || l->seq < c->seq)
        return false;
    if (l->seq == c->seq)
        *out = meta_outcome__unpack(NULL, (size_t)l->outcome.len, l->outcome.ptr);
    return true;
}

/* A snapshot holds what was applied, and does not say by which commands. What cannot be found is
 * sent again: its lane would wait for it for ever. */
void proposals_after_restore(struct raft_node *n)
{
    list_for_each_safe (node, &n->sent) {
        struct submission *s = submission_at(node);
        MetaOutcome *o;

        s->sent_term = 0;
        if (!find_outcome(n->image, s->command, &o))
            continue;
        list_remove(node);
        if (s->proposal != NULL) {
            s->proposal->outcome = o;
            s->proposal->index = image_index(n->image);
            proposal_answer(s->proposal, o != NULL ? ERR_NONE : ERR_REQUEST_TIMED_OUT);
        } else if (o != NULL) {
            meta_outcome__free_unpacked(o, NULL);
        }
        submission_free(s);
    }
}

/* ---- as the leader: one entry at a time (Q4) ---- */

static void end_flight(struct raft_node *n, int status)
{
    n->flying = false;
    n->committed_index = 0;
    if (status == 0) {
        raft_metrics_on_commit(n);
        gathering_on_commit(&n->gathering, node_now_ns(n));
    }
    if (status != 0 && (n->state == STATE_CLOSING || node_is_alone(n)))
        refuse_list(n, &n->sent, n->state == STATE_CLOSING ? ERR_CLOSED : ERR_REQUEST_TIMED_OUT);
    /* A deposed leader fails its entry after it has taken the new term, and before it steps down.
     */
    if (status == 0)
        quorum_update(n);
    node_post_pump(n);
}

static void on_applied(struct raft_apply *request, int status, void *result)
{
    struct raft_node *n = request->data;

    (void)result;
    if (status == 0 && !apply_queue_is_empty(n))
        n->committed_index = apply_queue_last_index(n);
    else
        end_flight(n, status);
}

void proposals_on_applied(struct raft_node *n)
{
    if (n->committed_index != 0 && n->queue.error != ERR_NONE)
        end_flight(n, RAFT_MALFORMED);
    else if (n->committed_index != 0 && node_applied(n) >= n->committed_index)
        end_flight(n, 0);
}

/* Back to where they came from, in their order; `sent` holds the commands of this node only. */
static void take_back(struct raft_node *n)
{
    while (!list_empty(&n->sent)) {
        struct submission *s = submission_at(n->sent.head.prev);

        list_remove(&s->node);
        s->sent_term = 0;
        if (s->proposal == NULL) { /* in no log, and nobody waits for it */
            submission_free(s);
            continue;
        }
        n->waiting_count++;
        counter_add(&n->retried, 1);
        list_push_front(list_for(n, s), &s->node);
    }
}

static void drop_foreign(struct raft_node *n, struct list *l)
{
    list_for_each_safe (node, l) {
        struct submission *s = submission_at(node);

        if (is_own(n, s))
            continue;
        list_remove(node);
        n->waiting_count--;
        answer_unstored(n, s, ERR_NOT_CONTROLLER, NULL);
    }
}

/* The next leader forms, if it must, and decides for itself. What was under way here and is stored
 * after all is in the image before this node numbers a command of that lane again. */
static void drop_decisions(struct list *l, const struct raft_node *n)
{
    list_for_each_safe (node, l) {
        struct submission *s = submission_at(node);

        if (s->command->lane != META_LANE_CONTROLLER)
            continue;
        list_remove(node);
        if (s->proposal != NULL && s->proposal != &n->form)
            proposal_answer(s->proposal, ERR_NOT_CONTROLLER);
        submission_free(s);
    }
}

static void stop_leading(struct raft_node *n)
{
    int waiting = 0;

    drop_foreign(n, &n->control);
    drop_foreign(n, &n->bulk);
    drop_decisions(&n->control, n);
    drop_decisions(&n->sent, n);
    list_for_each (node, &n->control)
        waiting++;
    list_for_each (node, &n->bulk)
        waiting++;
    n->waiting_count = waiting;
    if (n->state == STATE_FORMING)
        n->state = STATE_JOINING;
}

static void fly(struct raft_node *n, struct packing *k)
{
    struct raft_buffer buf;
    struct list foreign;
    struct list_node *node;
    uint8_t *bytes = packing_take(k, &buf.len);
    int rv;

    list_init(&foreign);

    buf.base = raft_malloc(buf.len);
    CHECK(buf.base != NULL);
    memcpy(buf.base, bytes, buf.len);
    free(bytes);
    n->flying = true;
    n->flying_term = n->raft.current_term;
    n->metrics.proposed_ns = node_now_ns(n);
    n->apply.data = n;
    while ((node = list_pop_front(&k->packed)) != NULL) {
        struct submission *s = submission_at(node);

        if (!is_own(n, s)) {
            list_push_back(&foreign, &s->node);
            continue;
        }
        s->sent_term = n->leader_term;
        s->attempts++;
        list_push_back(&n->sent, &s->node);
    }
    rv = raft_apply(&n->raft, &n->apply, &buf, 1, on_applied);
    while ((node = list_pop_front(&foreign)) != NULL) {
        if (rv != 0)
            answer_unstored(n, submission_at(node), ERR_NOT_CONTROLLER, NULL);
        else /* its proposer finds it in the log */
            submission_free(submission_at(node));
    }
    if (rv != 0) { /* it never entered the log */
        raft_free(buf.base);
        n->flying = false;
        if (node_is_alone(n))
            refuse_list(n, &n->sent, ERR_NOT_CONTROLLER);
        else
            take_back(n);
    }
    guard_poll(n->guard);
}

/* Every command that leaves the list is in the entry or answered. */
static bool pack_list(struct raft_node *n, struct packing *k, struct list *l)
{
    struct list_node *node;

    while ((node = list_pop_front(l)) != NULL) {
        /* Out of the list first: who is answered may be gone at once. */
        if (is_own(n, submission_at(node)) &&
            node_decision_is_obsolete(n, submission_at(node)->command)) {
            answer_unstored(n, submission_at(node), ERR_AGAIN, NULL);
        } else if (!packing_add(k, submission_at(node))) {
            list_push_front(l, node);
            return false;
        }
        n->waiting_count--;
    }
    return true;
}

struct validation {
    struct job job;
    struct raft_node *n;
    struct submission *submission;
    struct image *image;
    MetaOutcome *outcome;
};

static void work_validate(struct job *j)
{
    struct validation *v = CONTAINER_OF(j, struct validation, job);

    v->outcome = submission_validate(v->submission, v->image);
    image_unref(v->image);
}

static void on_validated(struct job *j)
{
    struct validation *v = CONTAINER_OF(j, struct validation, job);

    v->n->job_count--;
    answer_unstored(v->n, v->submission, ERR_NONE, v->outcome);
    free(v);
}

/* Clients can ask for any number of these, so they stay off the apply thread. */
static void validate_on_pool(void *ctx, struct submission *s)
{
    struct raft_node *n = ctx;
    struct validation *v = xmalloc(sizeof *v);

    *v = (struct validation){
        .job = {.work = work_validate, .done = on_validated, .report_to = n->o.loop},
        .n = n,
        .submission = s,
        .image = image_ref(n->image)};
    n->job_count++;
    env_pool_submit(n->o.env, JOB_REQUEST, &v->job);
}

static bool waits_for_more(struct raft_node *n)
{
    uint64_t until_ns = gathering_until_ns(&n->gathering), now_ns = node_now_ns(n);

    if (until_ns <= now_ns || !list_empty(&n->control)) {
        loop_timer_stop(&n->gathered);
        return false;
    }
    DCHECK(until_ns - now_ns <= GATHERING_NS_MAX);
    loop_timer_set(&n->gathered, until_ns);
    return true;
}

static void pack_and_fly(struct raft_node *n)
{
    struct packing k;

    if (n->flying)
        return;
    if (!list_empty(&n->sent))
        take_back(n);
    if ((list_empty(&n->control) && list_empty(&n->bulk)) || waits_for_more(n))
        return;

    int64_t unix_ms = env_unix_ms(n->o.env);

    packing_init(&k,
                 &(struct packing_options){
                     .node_id = n->o.node_id,
                     .image = n->image,
                     .controller = &n->controller,
                     .time_ms = cluster_time_stamp(&n->o.slot->time, image_time_ms(n->image),
                                                   node_now_ns(n), unix_ms),
                     .unix_ms = unix_ms,
                     .room = raft_space_check(n->space, ENTRY_BULK_BYTES_MAX, n->snapshot_bytes),
                     .snapshot_bytes = n->snapshot_bytes,
                     .answer = answer_unstored,
                     .validate_later = validate_on_pool,
                     .ctx = n,
                 });
    if (pack_list(n, &k, &n->control))
        (void)pack_list(n, &k, &n->bulk);
    counter_add(&n->refused, k.refused);
    if (k.refused > 0)
        raft_space_note_refusal(n->space);
    gathering_on_entry(&n->gathering, n->waiting_count > 0, node_now_ns(n));
    if (k.count > 0)
        fly(n, &k);
    else if (n->waiting_count > 0) /* validations have used up the turn */
        node_post_pump(n);
    packing_deinit(&k);
}

/* ---- as a follower: to the leader ---- */

static bool send_forward(struct raft_node *n, struct submission *s)
{
    size_t size = meta_command__get_packed_size(s->command);
    uint8_t *bytes = xmalloc(size + 1);
    struct peer_forward f;
    bool ok;

    (void)meta_command__pack(s->command, bytes);
    codec_init(&peer_forward_desc, &f);
    f.term = (int64_t)n->leader_term;
    f.request_id = (int64_t)s->command->request_id;
    f.command = (struct bytes){bytes, to_int32_checked((int64_t)size)};
    ok = transport_tell(n->transport, n->leader_id, !command_is_control(s->command), PEER_FORWARD,
                        &peer_forward_desc, &f);
    free(bytes);
    if (!ok)
        return false;
    counter_add(&n->forwarded, 1);
    counter_add(&n->retried, s->attempts > 0 ? 1 : 0);
    s->attempts++;
    s->sent_term = n->leader_term;
    s->sent_link = n->link;
    return true;
}

/* The first command of a lane in `sent` is the one outstanding. */
static bool lane_is_busy(const struct raft_node *n, uint32_t lane, const struct submission *before)
{
    list_for_each (node, &n->sent) {
        struct submission *s = submission_at(node);

        if (s == before)
            return false;
        if (s->command->lane == lane)
            return true;
    }
    return false;
}

static void resend(struct raft_node *n)
{
    list_for_each (node, &n->sent) {
        struct submission *s = submission_at(node);

        if ((s->sent_term == n->leader_term && s->sent_link == n->link) ||
            lane_is_busy(n, s->command->lane, s))
            continue;
        if (!send_forward(n, s))
            return;
    }
}

static void forward_list(struct raft_node *n, struct list *l)
{
    int scanned = 0;

    list_for_each_safe (node, l) {
        struct submission *s = submission_at(node);

        if (++scanned > SCAN_MAX)
            return;
        if (lane_is_busy(n, s->command->lane, NULL))
            continue;
        submission_number(s, n->image, 0);
        if (!send_forward(n, s))
            return;
        list_remove(node);
        n->waiting_count--;
        list_push_back(&n->sent, &s->node);
    }
}

static void on_result(struct raft_node *n, const struct peer_forward_result *r, MetaOutcome *o)
{
    struct submission *s = NULL;

    list_for_each (node, &n->sent) {
        if (submission_at(node)->command->request_id == (uint64_t)r->request_id)
            s = submission_at(node);
    }
    if (s == NULL || r->error == ERR_NOT_CONTROLLER) {
        if (s != NULL)
            s->sent_term = 0; /* again with the next sweep, or the next leader */
        if (o != NULL)
            meta_outcome__free_unpacked(o, NULL);
        return;
    }
    /* A command that an earlier leader may have stored keeps its place in its lane: where it was
     * not, one without effect fills it, which no leader refuses. */
    if (s->attempts > 1 && !command_is_validation(s->command)) {
        submission_void(s);
        if (s->proposal != NULL)
            proposal_answer(s->proposal, (enum err)r->error);
        s->proposal = NULL;
        s->sent_term = 0;
        if (o != NULL)
            meta_outcome__free_unpacked(o, NULL);
        return;
    }
    list_remove(&s->node);
    answer_unstored(n, s, (enum err)r->error, o);
    node_post_pump(n);
}

/* ---- barriers ---- */

/* Q56. The leader has handed over all that was committed, but another node may have applied and
 * acknowledged an entry that is still in this node's queue. */
static void finish_when_applied(struct raft_node *n, struct list *barriers)
{
    if (apply_queue_is_empty(n)) {
        finish_barriers(barriers, ERR_NONE);
    } else if (n->state == STATE_CLOSING || n->state == STATE_FAILED) {
        finish_barriers(barriers, ERR_CLOSED);
    } else {
        list_splice_back(&n->barriers_known, barriers);
        n->barrier_index = MAX(n->barrier_index, apply_queue_last_index(n));
    }
}

static void on_barrier(struct raft_barrier *b, int status)
{
    struct raft_node *n = b->data;

    n->barrier_flying = false;
    if (status == 0) {
        finish_when_applied(n, &n->barriers_asked);
    } else if (n->state == STATE_CLOSING || n->state == STATE_FAILED) {
        finish_barriers(&n->barriers_asked, ERR_CLOSED);
    } else { /* the next leader is asked */
        list_splice_back(&n->barriers, &n->barriers_asked);
    }
    node_post_pump(n);
}

static void lead_barriers(struct raft_node *n)
{
    if (n->barrier_flying)
        return;
    list_splice_back(&n->barriers, &n->barriers_asked); /* asked of an earlier leader */
    if (list_empty(&n->barriers))
        return;
    if (node_is_alone(n)) { /* nobody else can have committed anything */
        finish_when_applied(n, &n->barriers);
        return;
    }
    list_splice_back(&n->barriers_asked, &n->barriers);
    n->barrier.data = n;
    n->barrier_flying = true;
    if (raft_barrier(&n->raft, &n->barrier, on_barrier) != 0) {
        n->barrier_flying = false;
        list_splice_back(&n->barriers, &n->barriers_asked);
    }
    guard_poll(n->guard);
}

static void ask_barriers(struct raft_node *n)
{
    struct peer_barrier b;

    if (n->barrier_flying)
        return;
    if (!list_empty(&n->barriers_asked) &&
        (n->barrier_term != n->leader_term || n->barrier_link != n->link))
        list_splice_back(&n->barriers, &n->barriers_asked);
    /* One question serves all who came before it. */
    if (list_empty(&n->barriers) || !list_empty(&n->barriers_asked))
        return;
    /* Each answer raises the index for all that wait, so a node that lags would never reach it. */
    if (!list_empty(&n->barriers_known) && !apply_queue_is_empty(n))
        return;
    codec_init(&peer_barrier_desc, &b);
    b.term = (int64_t)n->leader_term;
    b.request_id = (int64_t)++n->barrier_id;
    if (!transport_tell(n->transport, n->leader_id, false, PEER_BARRIER, &peer_barrier_desc, &b))
        return;
    list_splice_back(&n->barriers_asked, &n->barriers);
    n->barrier_term = n->leader_term;
    n->barrier_link = n->link;
}

static void on_barrier_result(struct raft_node *n, const struct peer_barrier_result *r)
{
    if ((uint64_t)r->request_id != n->barrier_id || n->barrier_flying)
        return;
    if (r->error != ERR_NONE) {
        n->barrier_term = 0; /* again with the next sweep */
        return;
    }
    list_splice_back(&n->barriers_known, &n->barriers_asked);
    n->barrier_index = MAX(n->barrier_index, (uint64_t)r->index);
    node_post_pump(n);
}

static void run_barrier_done(struct message *m)
{
    struct barrier_wait *w = CONTAINER_OF(m, struct barrier_wait, message);

    w->done(w);
}

static void on_barrier_asked(struct message *m)
{
    struct barrier_wait *w = CONTAINER_OF(m, struct barrier_wait, message);
    struct raft_node *n = w->raft;

    m->run = run_barrier_done;
    if (n->state == STATE_CLOSING || n->state == STATE_FAILED) {
        w->err = ERR_CLOSED;
        loop_post(w->loop, m);
        return;
    }
    list_push_back(&n->barriers, &w->node);
    node_post_pump(n);
}

void raft_node_barrier(struct raft_node *n, struct barrier_wait *w)
{
    w->raft = n;
    w->message.run = on_barrier_asked;
    loop_post(n->o.loop, &w->message);
}

/* ---- what other nodes ask ---- */

static void on_remote_barrier(struct barrier_wait *w)
{
    struct remote_barrier *r = CONTAINER_OF(w, struct remote_barrier, wait);
    struct raft_node *n = w->raft;
    struct peer_barrier_result result;

    codec_init(&peer_barrier_result_desc, &result);
    result.request_id = r->request_id;
    result.error = w->err;
    result.index = (int64_t)(n->guard != NULL ? raft_last_applied(&n->raft) : 0);
    if (n->transport != NULL)
        (void)transport_answer(n->transport, r->node_id, PEER_BARRIER_RESULT,
                               &peer_barrier_result_desc, &result);
    free(r);
}

static bool leads_in(const struct raft_node *n, int64_t term)
{
    return node_leads(n) && term > 0 && (raft_term)term == n->raft.current_term &&
           (n->state == STATE_READY || n->state == STATE_FORMING);
}

static void serve_barrier(struct raft_node *n, int32_t node_id, const struct peer_barrier *b)
{
    struct remote_barrier *r = xcalloc(1, sizeof *r);

    *r = (struct remote_barrier){.node_id = node_id, .request_id = b->request_id};
    r->wait.raft = n;
    r->wait.loop = n->o.loop;
    r->wait.done = on_remote_barrier;
    r->wait.message.run = run_barrier_done;
    if (!leads_in(n, b->term)) {
        r->wait.err = ERR_NOT_CONTROLLER;
        loop_post(n->o.loop, &r->wait.message);
        return;
    }
    list_push_back(&n->barriers, &r->wait.node);
    node_post_pump(n);
}

static bool serve_forward(struct raft_node *n, int32_t node_id, const struct peer_forward *f)
{
    MetaCommand *c = meta_command__unpack(NULL, (size_t)f->command.len, f->command.ptr);
    struct submission *s;
    enum err e = ERR_NONE;

    /* A node speaks for itself alone. */
    if (c == NULL || c->node != node_id || c->body_case == META_COMMAND__BODY_FORM_CLUSTER ||
        c->request_id != (uint64_t)f->request_id) {
        if (c != NULL)
            meta_command__free_unpacked(c, NULL);
        return false;
    }
    if (!leads_in(n, f->term) || n->state != STATE_READY)
        e = ERR_NOT_CONTROLLER;
    else if (strcmp(command_name((uint32_t)c->body_case), "unknown") == 0)
        e = ERR_UNSUPPORTED_VERSION; /* of a newer software: nobody here could apply it */
    else if (!has_room(n, c))
        e = ERR_REQUEST_TIMED_OUT;
    if (e != ERR_NONE) {
        send_result(n, node_id, f->request_id, e, NULL);
        meta_command__free_unpacked(c, NULL);
        return true;
    }
    s = xcalloc(1, sizeof *s);
    s->command = c;
    s->origin = node_id;
    enqueue(n, s);
    return true;
}

bool proposals_on_frame(struct raft_node *n, const struct peer_identity *from,
                        enum peer_frame_type type, struct bytes payload)
{
    union {
        struct peer_forward forward;
        struct peer_forward_result result;
        struct peer_barrier barrier;
        struct peer_barrier_result barrier_result;
    } m;
    const struct codec_struct *d = type == PEER_FORWARD          ? &peer_forward_desc
                                   : type == PEER_FORWARD_RESULT ? &peer_forward_result_desc
                                   : type == PEER_BARRIER        ? &peer_barrier_desc
                                                                 : &peer_barrier_result_desc;
    struct arena a;
    bool ok;

    arena_init(&a, PEER_HELLO_BYTES_MAX);
    ok = peer_frame_decode(d, payload, &a, &m);
    if (ok && type == PEER_FORWARD) {
        ok = m.forward.command.len >= 0 && serve_forward(n, from->node_id, &m.forward);
    } else if (ok && type == PEER_FORWARD_RESULT) {
        MetaOutcome *o =
            m.result.outcome.len >= 0
                ? meta_outcome__unpack(NULL, (size_t)m.result.outcome.len, m.result.outcome.ptr)
                : NULL;

        ok = (o != NULL) == (m.result.error == ERR_NONE);
        if (ok)
            on_result(n, &m.result, o);
        else if (o != NULL)
            meta_outcome__free_unpacked(o, NULL);
    } else if (ok && type == PEER_BARRIER) {
        serve_barrier(n, from->node_id, &m.barrier);
    } else if (ok) {
        on_barrier_result(n, &m.barrier_result);
    }
    arena_deinit(&a);
    return ok;
}

/* ---- the lists move ---- */

void proposals_pump(struct raft_node *n)
{
    bool leads = node_leads(n);

    if (n->was_leading && !leads) /* what others forwarded is theirs to send again */
        stop_leading(n);
    n->was_leading = leads;
    if (proposals_may_go_on(n))
        finish_barriers(&n->barriers_known, ERR_NONE);
    if (leads) {
        lead_barriers(n);
        pack_and_fly(n);
    } else if (n->transport != NULL && n->leader_id >= 0 && n->leader_id != n->o.node_id) {
        ask_barriers(n);
        resend(n);
        if (n->state == STATE_READY) {
            forward_list(n, &n->control);
            forward_list(n, &n->bulk);
        }
    }
}

static void on_proposed(struct message *m)
{
    struct proposal *p = CONTAINER_OF(m, struct proposal, message);
    struct raft_node *n = p->raft;
    struct submission *s;

    if (n->state == STATE_CLOSING || n->state == STATE_FAILED) {
        proposal_answer(p, n->state == STATE_FAILED ? ERR_IO : ERR_CLOSED);
        return;
    }
    if (!has_room(n, p->command)) {
        counter_add(&n->refused, 1);
        proposal_answer(p, ERR_REQUEST_TIMED_OUT);
        return;
    }
    p->outcome = command_refusal(n->image, p->command); /* an older leader would not know it */
    if (p->outcome != NULL) {
        proposal_answer(p, ERR_NONE);
        return;
    }
    s = submission_new(p->command, p, n->o.node_id);
    if (s == NULL) {
        proposal_answer(p, ERR_TOO_LARGE);
        return;
    }
    submission_withhold_principal(s, n->image);
    s->command->lane = p->lane;
    s->command->request_id = n->next_request_id++;
    if (!loop_timer_is_set(&n->sweep))
        loop_timer_set(&n->sweep, node_now_ns(n) + SWEEP_NS);
    enqueue(n, s);
}

void raft_node_propose(struct raft_node *n, struct proposal *p)
{
    p->raft = n;
    p->err = ERR_NONE;
    p->outcome = NULL;
    p->index = 0;
    p->message.run = on_proposed;
    loop_post(n->o.loop, &p->message);
}

/* Q4. A fence goes behind the other fences only, because changes of ISRs can fill many entries. */
static struct list_node *place_of_decision(struct raft_node *n, const MetaCommand *c)
{
    if (c->body_case == META_COMMAND__BODY_FENCE_BROKER) {
        list_for_each (node, &n->control) {
            if (submission_at(node)->command->body_case != META_COMMAND__BODY_FENCE_BROKER)
                return node;
        }
    }
    return &n->control.head;
}

void proposals_decide(struct raft_node *n, const MetaCommand *c, struct proposal *p)
{
    struct submission *s = submission_new(c, p, n->o.node_id);

    CHECK(s != NULL);
    p->raft = n;
    p->lane = META_LANE_CONTROLLER;
    p->loop = n->o.loop;
    s->command->lane = META_LANE_CONTROLLER;
    s->command->request_id = n->next_request_id++;
    n->waiting_count++;
    list_insert_before(place_of_decision(n, c), &s->node);
    node_post_pump(n);
}

void proposals_decide_first(struct raft_node *n, void (*decide)(struct raft_node *n))
{
    struct list waiting;

    if (!n->flying && !list_empty(&n->sent))
        take_back(n); /* pack_and_fly() would put these in front */
    list_init(&waiting);
    list_splice_back(&waiting, &n->control);
    decide(n);
    list_splice_back(&n->control, &waiting);
}

void raft_node_end_waits(struct raft_node *n)
{
    n->waits_end_ns = node_now_ns(n) + LAST_WAIT_MS * 1000000ull;
}

/* A deadline of 0 is none, and what the node waits for itself. */
static bool is_over(const struct raft_node *n, uint64_t deadline_ns, uint64_t now_ns)
{
    return deadline_ns != 0 &&
           (deadline_ns <= now_ns || (n->waits_end_ns != 0 && n->waits_end_ns <= now_ns));
}

static bool is_late(const struct raft_node *n, const struct submission *s, uint64_t now_ns)
{
    return s->proposal != NULL && is_over(n, s->proposal->deadline_ns, now_ns);
}

static void sweep_list(struct raft_node *n, struct list *l, uint64_t now_ns)
{
    list_for_each_safe (node, l) {
        struct submission *s = submission_at(node);

        if (!is_late(n, s, now_ns))
            continue;
        list_remove(node);
        n->waiting_count--;
        proposal_answer(s->proposal, ERR_REQUEST_TIMED_OUT);
        submission_free(s);
    }
}

static void sweep_barriers(const struct raft_node *n, struct list *l, uint64_t now_ns)
{
    list_for_each_safe (node, l) {
        struct barrier_wait *w = list_entry(node, struct barrier_wait, node);

        if (!is_over(n, w->deadline_ns, now_ns))
            continue;
        list_remove(node);
        w->err = ERR_REQUEST_TIMED_OUT;
        loop_post(w->loop, &w->message);
    }
}

void proposals_sweep(struct raft_node *n, uint64_t now_ns)
{
    sweep_barriers(n, &n->barriers, now_ns);
    sweep_barriers(n, &n->barriers_asked, now_ns);
    sweep_barriers(n, &n->barriers_known, now_ns);
    sweep_list(n, &n->control, now_ns);
    sweep_list(n, &n->bulk, now_ns);
    list_for_each (node, &n->sent) {
        struct submission *s = submission_at(node);

        if (!is_late(n, s, now_ns))
            continue;
        proposal_answer(s->proposal, ERR_REQUEST_TIMED_OUT); /* it may yet be applied */
        s->proposal = NULL;
    }
}
