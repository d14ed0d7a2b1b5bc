#include "broker/lab/wire.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/lab/message.h"
#include "protocol/wire/frame.h"

#define DELAY_MS 200
#define GAP_MS   5000 /* a producer that gives a batch up may never send that sequence again */
/* After a scheduled fault at a Produce, the client has this time to send the next ones. */
#define GATHER_MS 300
/* A rebalance should come this long after a commit, and its heartbeat waits for that. */
#define CYCLE_EARLY_MS 200
#define CYCLE_LATE_MS  500
#define CYCLE_WAIT_MS  1500

/* A decoded request or response. */
struct passage {
    struct wire_session *session;
    enum fault_moment when;
    void *message;
    int64_t now_ms;
};

struct wire *wire_new(struct lab_timeline *timeline, const char *output)
{
    struct wire *w = xcalloc(1, sizeof *w);

    arena_init(&w->arena, WIRE_ARENA_BYTES_MAX);
    w->traffic.timeline = timeline;
    w->traffic.output = output;
    return w;
}

void wire_free(struct wire *w)
{
    arena_deinit(&w->arena);
    free(w);
}

/* ---- traps ---- */

int64_t wire_arm(struct wire *w, const struct fault *f)
{
    for (struct trap *t = w->traps; t < w->traps + FAULTS_MAX; t++) {
        if (t->id != 0)
            continue;
        *t = (struct trap){.id = ++w->last_id, .fault = *f};
        if (f->kind == FAULT_DELAY && f->by_ms == 0)
            t->fault.by_ms = DELAY_MS;
        return t->id;
    }
    return 0;
}

struct trap *wire_trap(struct wire *w, int64_t id)
{
    for (struct trap *t = w->traps; id != 0 && t < w->traps + FAULTS_MAX; t++)
        if (t->id == id)
            return t;
    return NULL;
}

/* Whether the fault also hits the later requests. */
static bool lasts(const struct fault *f)
{
    return fault_is_on_wire(f) && (f->for_ms > 0 || (f->kind == FAULT_DELAY && f->nth == 0));
}

void wire_disarm(struct wire *w, struct trap *t)
{
    if (t == NULL || t->id == 0)
        return;
    if (t->number > 0 && lasts(&t->fault))
        lab_timeline_end(w->traffic.timeline, t->number);
    t->id = 0;
}

/* Right after a commit, the new records may still be in the client's own queue. */
static bool has_open_work(const struct traffic_progress *p, int64_t now_ms)
{
    return p->fetched_ms > p->committed_ms && now_ms - p->committed_ms >= CYCLE_EARLY_MS;
}

/* Heartbeats can keep step with the commits, so each would come when no work is open. A transaction
 * commits on another connection, so the heartbeat can wait for the next cycle. */
static bool awaits_work(const struct wire *w, const struct trap *t, int64_t now_ms)
{
    const struct traffic_progress *p = &w->traffic.progress;

    return t->fault.wish == WISH_WORK && p->has_used[API_END_TXN] &&
           now_ms < t->sprung_ms + CYCLE_WAIT_MS &&
           !(has_open_work(p, now_ms) && now_ms - p->committed_ms <= CYCLE_LATE_MS);
}

struct trap *wire_due(struct wire *w, int64_t now_ms)
{
    struct trap *due = NULL;

    for (struct trap *t = w->traps; t < w->traps + FAULTS_MAX; t++) {
        const struct fault *f = &t->fault;

        if (t->id == 0 || t->sprung_ms == 0)
            continue;
        if (fault_is_on_wire(f)) {
            int64_t length_ms = lasts(f) ? f->for_ms : f->by_ms;

            if (length_ms > 0 && now_ms >= t->sprung_ms + length_ms)
                wire_disarm(w, t);
        } else if (f->kind == FAULT_KILL_APP && f->for_ms > 0) {
            if (now_ms >= t->sprung_ms + f->for_ms ||
                w->traffic.progress.committed_ms > t->sprung_ms)
                due = t;
        } else if (now_ms >= t->sprung_ms + f->lead_ms && !awaits_work(w, t, now_ms)) {
            due = t;
        }
    }
    return due;
}

static bool fits_api(const struct fault *f, int16_t key, enum fault_moment when)
{
    if (f->api != NULL)
        return f->api->key == key;
    return key == API_PRODUCE || key == API_OFFSET_COMMIT || key == API_END_TXN ||
           f->kind == FAULT_DELAY || f->error != ERR_NONE ||
           (key == API_FETCH && when == FAULT_AFTER && !fault_is_on_wire(f));
}

static enum err error_for(const struct fault *f, const struct passage *p)
{
    const struct traffic_request *q = &p->session->request;
    enum err e = fault_error(f, q->api->key, p->when);

    /* Without acks=all, a leader neither counts its replicas nor waits for them. */
    if (q->acks == -1 || (p->when == FAULT_BEFORE && e != ERR_NOT_ENOUGH_REPLICAS))
        return e;
    return p->when == FAULT_BEFORE && f->error == ERR_NONE ? ERR_NOT_LEADER_OR_FOLLOWER : ERR_NONE;
}

static bool *owed(struct wire *w, const struct wire_session *s)
{
    return &w->is_owed[s->node - 1][MIN(s->request.api->key, TRAFFIC_APIS - 1)];
}

static bool grants(const struct traffic_progress *p, const struct traffic_request *q,
                   enum fault_wish wish, int64_t now_ms)
{
    if (wish == WISH_WORK)
        return has_open_work(p, now_ms);
    if (wish == WISH_NO_TRANSACTION)
        return !p->instances[q->instance].has_transaction;
    for (int32_t i = 0; i < q->batch_count; i++)
        if (q->record_counts[i] == 1)
            return true;
    return wish == WISH_NONE;
}

static bool matches(struct wire *w, const struct fault *f, const struct passage *p)
{
    const struct traffic_request *q = &p->session->request;
    bool is_after = p->when == FAULT_AFTER;
    bool wants_after = f->when == FAULT_AFTER || f->kind == FAULT_LOST_RESPONSE;

    if (f->kind == FAULT_ERROR ? error_for(f, p) == ERR_NONE : wants_after != is_after)
        return false;
    if (f->is_scheduled && (q->is_idle || *owed(w, p->session)))
        return false;
    if (p->now_ms < f->wish_until_ms && !grants(&w->traffic.progress, q, f->wish, p->now_ms))
        return false;
    return fits_api(f, q->api->key, p->when) &&
           (f->node == 0 || !fault_is_on_wire(f) || f->node == p->session->node) &&
           (f->client_id[0] == '\0' || strcmp(f->client_id, q->client_id) == 0) &&
           (f->topic[0] == '\0' ||
            traffic_has_topic(&w->traffic, is_after ? q->api->response : q->api->request,
                              p->message, f->topic));
}

/* ---- errors ---- */

static struct wire_gap *find_gap(struct wire *w, const struct wire_gap *like, int64_t now_ms)
{
    for (size_t i = 0; i < MIN(w->gaps_seen, (size_t)WIRE_GAPS_MAX); i++) {
        struct wire_gap *g = &w->gaps[i];

        if (g->until_ms > now_ms && g->producer_id == like->producer_id &&
            g->partition == like->partition && strcmp(g->topic, like->topic) == 0)
            return g;
    }
    return NULL;
}

/* LB3: a node accepts any sequence from a producer that it does not know. So if the relay refuses a
 * first batch, it also refuses the batches behind it. Returns whether the request has one. */
static bool track_gaps(struct wire *w, const struct passage *p, bool is_refused)
{
    const struct produce_request *r = p->message;
    bool is_behind_gap = false;

    for (int32_t i = 0; i < r->topic_data.n; i++) {
        const struct produce_request_topic_produce_data *topic = &r->topic_data.v[i];
        struct str name = traffic_topic_name(&w->traffic, topic->name, &topic->topic_id);
        struct wire_gap like = {.until_ms = p->now_ms + GAP_MS};

        snprintf(like.topic, sizeof like.topic, "%.*s", STR_ARG(name));
        for (int32_t k = 0; k < topic->partition_data.n; k++) {
            struct records rest = topic->partition_data.v[k].records;
            struct message_batch batch;

            if (!message_next_batch(&rest, &batch) || batch.producer_id < 0)
                continue;
            like.producer_id = batch.producer_id;
            like.partition = topic->partition_data.v[k].index;

            struct wire_gap *gap = find_gap(w, &like, p->now_ms);

            if (batch.sequence != 0)
                is_behind_gap |= gap != NULL;
            else if (gap != NULL)
                gap->until_ms = is_refused ? like.until_ms : 0;
            else if (is_refused)
                w->gaps[w->gaps_seen++ % WIRE_GAPS_MAX] = like;
        }
    }
    return is_behind_gap;
}

static void refuse(struct wire *w, const struct passage *p, enum err e, struct wire_decision *d)
{
    struct wire_session *s = p->session;
    const struct api_desc *api = s->request.api;
    void *response = p->message;

    if (p->when == FAULT_BEFORE) {
        response = message_response_to(api, p->message, &w->arena);
        if (api->key == API_PRODUCE)
            track_gaps(w, p, true);
    }
    s->awaits_response = false;
    traffic_on_error(&w->traffic, &s->request, err_name(e), p->now_ms);
    if (response != NULL)
        message_fail(api, response, e);
    /* With acks=0, Kafka reports an error by closing the connection. */
    d->closes = response == NULL || s->request.acks == 0 ||
                response_encode(api, s->version, s->correlation_id, response, &d->response) != 0;
}

/* ---- frames ---- */

static void spring(struct wire *w, struct trap *t, const struct passage *p)
{
    const struct fault *f = &t->fault;
    struct lab_timeline *timeline = w->traffic.timeline;
    const char *name = fault_name(f->kind);

    t->sprung_ms = p->now_ms;
    t->node = p->session->node;
    t->instance = p->session->instance;
    memcpy(t->group, p->session->request.group, LAB_NAME_SIZE);
    memcpy(t->transactional_id, p->session->request.transactional_id, LAB_NAME_SIZE);
    snprintf(t->where, sizeof t->where, " %s node %d served %s for client \"%s\"",
             p->when == FAULT_AFTER ? "after" : "before", t->node, p->session->request.api->name,
             p->session->request.client_id);
    if (f->kind == FAULT_LOST_RESPONSE)
        t->number = lab_timeline_fault(timeline, name, "dropped the response%s", t->where);
    else if (f->kind == FAULT_ERROR)
        t->number = lab_timeline_fault(timeline, name, "responded with %s%s",
                                       err_name(error_for(f, p)), t->where);
    else if (f->kind == FAULT_DELAY)
        t->number =
            lab_timeline_fault(timeline, name, "added %" PRId64 " ms%s", f->by_ms, t->where);
    if (f->fails_batch)
        lab_timeline_excuse_order(timeline, t->number);
}

static void hit(struct wire *w, struct trap *t, const struct passage *p, struct wire_decision *d)
{
    const struct fault *f = &t->fault;
    struct wire_session *s = p->session;

    if (t->sprung_ms == 0)
        spring(w, t, p);
    if (fault_is_on_wire(f))
        w->last_fault_ms = p->now_ms;
    if (f->kind != FAULT_LOST_RESPONSE && f->kind != FAULT_ERROR) {
        d->trap = t->id;
        if (f->lead_ms == 0)
            d->until_ms = f->kind == FAULT_DELAY ? p->now_ms + f->by_ms : INT64_MAX;
        return;
    }
    if (f->is_scheduled && s->request.api->key == API_PRODUCE)
        w->last_fault_ms += GATHER_MS;
    *owed(w, s) |= f->is_scheduled && s->request.acks != 0;
    if (f->kind == FAULT_ERROR) {
        refuse(w, p, error_for(f, p), d);
        d->until_ms = w->last_fault_ms;
    } else {
        traffic_on_error(&w->traffic, &s->request, "a closed connection", p->now_ms);
        s->closes_ms = w->last_fault_ms;
        d->drops = true;
    }
    if (!lasts(f))
        wire_disarm(w, t);
}

/* Every trap counts the frame, but only one hits it. A trap that has not yet sprung goes first. */
static void pass_traps(struct wire *w, const struct passage *p, struct wire_decision *d)
{
    struct trap *chosen = NULL;

    if (p->session->closes_ms != 0)
        return;
    wire_due(w, p->now_ms);
    for (struct trap *t = w->traps; t < w->traps + FAULTS_MAX; t++) {
        if (t->id == 0 || (t->sprung_ms != 0 && !lasts(&t->fault)) || !matches(w, &t->fault, p))
            continue;
        if (++t->matches >= t->fault.nth &&
            (chosen == NULL ||
             (chosen->sprung_ms != 0 && (t->sprung_ms == 0 || chosen->fault.kind == FAULT_DELAY))))
            chosen = t;
    }
    if (chosen != NULL)
        hit(w, chosen, p, d);
}

static void *decode(struct wire *w, const struct codec_struct *d, int16_t version,
                    struct bytes frame, size_t at)
{
    size_t used;

    arena_reset(&w->arena);

    void *message = arena_alloc(&w->arena, d->size);

    return message != NULL && codec_decode(d, version, frame.ptr + at, (size_t)frame.len - at,
                                           &w->arena, message, &used) == ERR_NONE
               ? message
               : NULL;
}

struct wire_decision wire_on_request(struct wire *w, struct wire_session *s, struct bytes frame,
                                     int64_t now_ms)
{
    struct wire_decision d = {0};
    struct frame_header h;

    ioqueue_init(&d.response);
    d.closes = request_header_read(frame.ptr, (size_t)frame.len, &h) != ERR_NONE;
    if (d.closes)
        return d;
    *s = (struct wire_session){s->node,
                               s->instance,
                               s->closes_ms,
                               h.correlation_id,
                               h.api_version,
                               true,
                               .request = {.api = h.api, .acks = -1, .instance = s->instance}};
    snprintf(s->request.client_id, LAB_NAME_SIZE, "%.*s", STR_ARG(h.client_id));

    struct passage p = {s, FAULT_BEFORE, decode(w, h.api->request, s->version, frame, h.used),
                        now_ms};

    if (p.message == NULL)
        return d; /* the node judges it */
    traffic_on_request(&w->traffic, &s->request, p.message, now_ms);
    s->awaits_response = s->request.acks != 0;
    if (h.api_key == API_PRODUCE && w->gaps_seen > 0 && track_gaps(w, &p, false))
        refuse(w, &p, ERR_NOT_ENOUGH_REPLICAS, &d);
    else
        pass_traps(w, &p, &d);
    d.closes |= s->closes_ms != 0 && d.response.bytes_total > 0;
    return d;
}

bool wire_holds_request(const struct wire *w, const struct wire_session *s, int64_t now_ms)
{
    const struct wire_instance *i = &w->instances[s->instance];
    int16_t key = s->request.api->key;

    return (key == API_PRODUCE && now_ms < i->writes_from_ms) ||
           (traffic_is_heartbeat(key) && now_ms < i->heartbeats_from_ms);
}

struct wire_decision wire_on_response(struct wire *w, struct wire_session *s, struct bytes frame,
                                      int64_t now_ms)
{
    const struct api_desc *api = s->request.api;
    struct wire_decision d = {0};
    int32_t id;
    size_t at = 0;

    ioqueue_init(&d.response);
    d.closes = !s->awaits_response ||
               response_header_read(api, s->version, frame.ptr, (size_t)frame.len, &id, &at) != 0;
    if (d.closes)
        return d;
    s->awaits_response = false;

    struct passage p = {s, FAULT_AFTER, decode(w, api->response, s->version, frame, at), now_ms};

    d.drops = s->closes_ms != 0;
    if (p.message == NULL || !traffic_on_response(&w->traffic, &s->request, p.message, now_ms))
        return d;

    bool repays = *owed(w, s) && !d.drops;

    pass_traps(w, &p, &d);
    if (repays)
        *owed(w, s) = false;
    return d;
}
