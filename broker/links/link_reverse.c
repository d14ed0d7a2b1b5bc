#include "broker/links/link_reverse.h"

#include <stdlib.h>

#include "broker/links/link_client.h"
#include "broker/links/link_reverse_match.h"
#include "broker/links/safe_offsets.h"
#include "broker/network/worker.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_reverse.h"

#define STEP(name)          META_REVERSE_MIRRORS__TOPIC__STEP__##name
#define SILENCE_NS          UINT64_C(5000000000)
#define FINDING_NS          UINT64_C(9000000000) /* enough to pass over four silent addresses */
#define ASKING_NS           UINT64_C(20000000000)
#define PROPOSAL_MS         5000
#define BROKERS_MAX         1024
#define RESPONSE_BYTES_MAX  ((size_t)16 << 20)
#define CLUSTER_ID_SIZE_MAX 255

enum side { THERE, HERE };
/* A log here that ends below the cut needs a second look at the source, at that end. */
enum stage { FIND_SOURCE, INSPECT_THERE, INSPECT_HERE, INSPECT_THERE_AGAIN };

struct reversal {
    struct request *r;
    const struct peer_link_call *call;
    struct peer_link_result *out;
    link_reverse_sender *send;
    const struct image *image; /* from before the first inspection (RV2) */
    const struct link_image *link;

    struct link_client *clients[2];
    struct link_log *logs[2];
    struct int32_array brokers[2];
    struct safe_offsets *safe; /* of each topic, from the source */
    size_t safe_bytes;
    bool leads[2][BROKERS_MAX]; /* whether that broker leads a partition of the topics */
    enum stage stage;
    struct metadata_request metadata;
    struct describe_cluster_request inspect;
    int pending; /* calls, or at the end clients */
    bool is_ending;
    struct message over;
    struct errmsg trouble; /* the last failure of a call */

    MetaCommand command;
    MetaReverseMirrors body;
    int32_t *proposed; /* for each topic of the command, its place in the call */
};

struct ask {
    struct link_call call;
    struct reversal *x;
};

static void fail(struct reversal *x, enum err code, const char *text)
{
    if (x->out->error_code != 0)
        return;
    x->out->error_code = err_to_wire(code);
    x->out->error_message = request_text(x->r, "%s", text);
}

/* After a failure it returns NULL, and the result has the error. */
static void *allocate(struct reversal *x, int32_t count, size_t size)
{
    void *p = arena_array(&x->r->arena, (size_t)count + 1, size);

    if (p == NULL)
        fail(x, ERR_INVALID_REQUEST, "The topics have too many partitions for one call.");
    return p;
}

static void set_verdict(struct reversal *x, int32_t k, enum reverse_verdict v, const char *reason)
{
    x->out->logs.v[k].verdict = str_from(reverse_verdict_name(v));
    if (!arena_str(&x->r->arena, str_from(reason), &x->out->logs.v[k].reason))
        x->out->logs.v[k].reason = STR_EMPTY;
}

/* ---- the command ---- */

static MetaReverseMirrors__Topic *add_step(struct reversal *x, int32_t k,
                                           MetaReverseMirrors__Topic__Step step)
{
    MetaReverseMirrors__Topic *t = allocate(x, 1, sizeof *t);

    if (t == NULL)
        return NULL;
    meta_reverse_mirrors__topic__init(t);
    t->topic_id = binary_of(&x->out->logs.v[k].topic_id);
    t->step = step;
    x->proposed[x->body.n_topics] = k;
    x->body.topics[x->body.n_topics++] = t;
    return t;
}

/* Y14 */
static void add_safe_offsets(struct reversal *x, int32_t k, MetaReverseMirrors__Topic *t)
{
    const struct peer_link_result_peer_topic_log *log = &x->out->logs.v[k];

    if (image_feature(x->image, "fluxmq.version") < SAFE_LINKS_LEVEL)
        return;
    t->safe_offsets = x->safe[k].groups;
    t->n_safe_offsets = x->safe[k].count;
    t->starts = allocate(x, log->partitions.n, sizeof *t->starts);
    for (int32_t p = 0; t->starts != NULL && p < log->partitions.n; p++)
        t->starts[t->n_starts++] = log->partitions.v[p].start_offset;
}

static void add_finish(struct reversal *x, int32_t k)
{
    const struct peer_link_result_peer_topic_log *log = &x->out->logs.v[k];
    struct peer_link_result_peer_topic_log *there = &x->logs[THERE][k].topic;
    MetaReverseMirrors__Topic *t = add_step(x, k, STEP(FINISH));
    int32_t count = log->partitions.n;

    if (t == NULL)
        return;
    t->source_topic_id = binary_of(&there->topic_id);
    add_safe_offsets(x, k, t);
    t->source_sealed_unix_ms = there->sealed_ms;
    t->n_leader_epochs = t->n_ends = t->n_offsets = (size_t)count;
    t->leader_epochs = allocate(x, count, sizeof *t->leader_epochs);
    t->ends = allocate(x, count, sizeof *t->ends);
    t->offsets = allocate(x, count, sizeof *t->offsets);
    for (int32_t p = 0;
         t->leader_epochs != NULL && t->ends != NULL && t->offsets != NULL && p < count; p++) {
        t->leader_epochs[p] = log->partitions.v[p].leader_epoch;
        t->ends[p] = log->partitions.v[p].end_offset;
        t->offsets[p] = MIN(t->ends[p], log->partitions.v[p].cut);
    }
}

static void on_outcome(struct request *r)
{
    struct reversal *x = r->handler_state;
    const MetaOutcome *o = r->proposal.outcome;

    if (r->proposal.err != ERR_NONE || o->error != ERR_NONE) {
        if (r->proposal.err != ERR_NONE)
            fail(x, r->proposal.err, "The quorum has not confirmed the step.");
        else
            fail(x, (enum err)o->error, o->message);
        x->send(r, x->out);
        return;
    }
    for (size_t i = 0; i < MIN(o->n_items, x->body.n_topics); i++) {
        int32_t k = x->proposed[i];
        MetaReverseMirrors__Topic__Step step = x->body.topics[i]->step;

        if (o->items[i]->error !=
            ERR_NONE) { /* the image has moved on, and the next call sees it */
            set_verdict(x, k, REVERSE_WAITING, o->items[i]->message);
            continue;
        }
        x->out->logs.v[k].is_frozen = step == STEP(FREEZE);
        if (step == STEP(FINISH))
            set_verdict(x, k, REVERSE_MIRROR, "");
        else if (step == STEP(FREEZE))
            set_verdict(x, k, REVERSE_WAITING, "It has just been frozen.");
        else
            set_verdict(x, k, REVERSE_WRITABLE, "");
    }
    x->send(r, x->out);
}

static void propose_or_send(struct reversal *x)
{
    if (x->out->error_code != 0 || x->body.n_topics == 0)
        x->send(x->r, x->out);
    else
        request_propose(x->r, &x->command, PROPOSAL_MS, on_outcome);
}

/* ---- deciding ---- */

/* RV2: the logs were inspected after the image was taken, and in its leader epochs. */
static bool has_same_epochs(const struct reversal *x, const struct link_log *here)
{
    const struct topic_image *t = image_topic_by_id(x->image, &here->topic.topic_id);
    bool is_same = t->partition_count == here->topic.partition_count;

    for (int32_t p = 0; is_same && p < t->partition_count; p++)
        is_same = topic_partition(t, p)->leader_epoch == here->topic.partitions.v[p].leader_epoch;
    return is_same;
}

static void decide_topic(struct reversal *x, int32_t k, const struct busy_topics *busy)
{
    struct peer_link_result_peer_topic_log *log = &x->out->logs.v[k];
    struct reverse_facts f = {.topic_id = log->topic_id,
                              .mirror = link_table_mirror(image_links(x->image), &log->topic_id),
                              .here = &x->logs[HERE][k],
                              .there = &x->logs[THERE][k],
                              .image = x->image};
    struct errmsg why = {""};

    if (x->call->topic_offsets.n > 0)
        f.saved_ends = x->call->topic_offsets.v[k].offsets;

    enum reverse_verdict v = reverse_match(&f, &why);

    if (v == REVERSE_WAITING && x->trouble.text[0] != '\0')
        why = x->trouble;
    set_verdict(x, k, v, why.text);
    if (v > REVERSE_LONGER)
        return;
    log->partitions = f.here->topic.partitions;
    for (int32_t p = 0; p < log->partitions.n; p++) {
        log->partitions.v[p].cut = f.there->topic.partitions.v[p].cut;
        log->partitions.v[p].open_at_cut = f.there->topic.partitions.v[p].open_at_cut;
    }
    if (x->call->is_dry_run)
        return;
    if (!log->is_frozen)
        (void)add_step(x, k, STEP(FREEZE));
    else if (busy_topics_has(busy, &log->topic_id))
        set_verdict(x, k, REVERSE_WAITING, "A transaction in it has not ended yet.");
    else if (!has_same_epochs(x, f.here))
        set_verdict(x, k, REVERSE_WAITING, "The leader of a partition has changed.");
    else if (v == REVERSE_READY)
        add_finish(x, k);
}

static void on_client_over(struct message *m)
{
    struct reversal *x = CONTAINER_OF(m, struct reversal, over);

    if (++x->pending == 1) {
        link_client_end(x->clients[HERE], &x->over);
        return;
    }

    struct busy_topics busy = busy_topics_find(x->image);

    for (int32_t k = 0; x->out->error_code == 0 && k < x->out->logs.n; k++)
        if (x->out->logs.v[k].verdict.len == 0)
            decide_topic(x, k, &busy);
    free(busy.v);
    propose_or_send(x);
}

/* It also runs at the deadline, and when the caller has gone. */
static void stop_asking(struct request *r)
{
    struct reversal *x = r->handler_state;

    if (x->pending > 0)
        fail(x, ERR_REQUEST_TIMED_OUT, "The brokers have not described their logs in time.");
    request_unpark(r);
    x->is_ending = true;
    x->pending = 0;
    x->over.run = on_client_over;
    link_client_end(x->clients[THERE], &x->over);
}

/* ---- asking ---- */

static void note_leader(struct reversal *x, enum side side, int32_t broker)
{
    for (int32_t i = 0; i < x->brokers[side].n; i++)
        x->leads[side][i] |= x->brokers[side].v[i] == broker;
}

static void take_metadata(struct reversal *x, const struct metadata_response *m)
{
    struct int32_array *ids = &x->brokers[THERE];
    char *cluster_id = allocate(x, CLUSTER_ID_SIZE_MAX, 1);

    if (m->cluster_id.len < 1 || m->cluster_id.len > CLUSTER_ID_SIZE_MAX ||
        m->brokers.n > BROKERS_MAX)
        fail(x, ERR_INVALID_REQUEST, "The source has no valid cluster id, or too many brokers.");
    if (x->out->error_code != 0 || cluster_id == NULL)
        return;
    x->body.source_cluster_id = memcpy(cluster_id, m->cluster_id.ptr, (size_t)m->cluster_id.len);
    for (int32_t i = 0; i < m->brokers.n; i++)
        ids->v[ids->n++] = m->brokers.v[i].node_id;
    for (int32_t k = 0; k < m->topics.n; k++)
        for (int32_t p = 0; p < m->topics.v[k].partitions.n; p++)
            note_leader(x, THERE, m->topics.v[k].partitions.v[p].leader_id);
}

/* Every broker lists the same ones, unless it runs a release that lists none. */
static void take_safe_offsets(struct reversal *x, const struct peer_link_result *result)
{
    for (int32_t k = 0; k < x->out->logs.n; k++)
        if (x->safe[k].groups == NULL)
            x->safe[k] = safe_offsets_take(&x->r->arena, &result->logs.v[k], &x->safe_bytes);
}

static void take_logs(struct reversal *x, struct link_call *c)
{
    const struct describe_cluster_response *response = c->response;
    struct peer_link_result result;

    if (own_tag_find(response->unknown_tags, OWN_TAG_LINK) == NULL && response->error_code == 0)
        fail(x, ERR_INVALID_REQUEST,
             "The source is not a fluxmq cluster with links, so it has promoted no topic.");
    else if (!own_tag_get(&c->arena, response->unknown_tags, OWN_TAG_LINK, &peer_link_result_desc,
                          &result) ||
             !link_logs_add(&x->r->arena, x->logs[x->stage == INSPECT_HERE ? HERE : THERE],
                            x->out->logs.n, &result))
        errmsg_set(&x->trouble, "Broker %d of %s has sent no valid description of its logs.",
                   c->broker, x->stage == INSPECT_HERE ? "this cluster" : "the source");
    else if (x->stage == INSPECT_THERE)
        take_safe_offsets(x, &result);
}

static void next_stage(struct request *r);

static void on_response(struct link_call *c)
{
    struct reversal *x = CONTAINER_OF(c, struct ask, call)->x;

    if (c->failure != LINK_OK && x->stage == FIND_SOURCE)
        fail(x, c->failure == LINK_UNREACHABLE ? ERR_NETWORK_EXCEPTION : ERR_INVALID_REQUEST,
             c->why.text);
    else if (c->failure != LINK_OK)
        x->trouble = c->why;
    else if (x->stage == FIND_SOURCE)
        take_metadata(x, c->response);
    else
        take_logs(x, c);
    link_call_release(c);
    if (!x->is_ending && --x->pending == 0)
        request_post(x->r, next_stage);
}

static void ask(struct reversal *x, enum side side, int32_t broker, bool is_optional)
{
    struct ask *a = allocate(x, 1, sizeof *a);
    bool is_metadata = x->stage == FIND_SOURCE;

    if (a == NULL)
        return;
    a->x = x;
    a->call = (struct link_call){.broker = broker,
                                 .api_key = is_metadata ? API_METADATA : API_DESCRIBE_CLUSTER,
                                 .version_min = is_metadata ? 4 : 0,
                                 .version_max = is_metadata ? 12 : 0,
                                 .request = is_metadata ? (void *)&x->metadata : &x->inspect,
                                 .response_bytes_max = RESPONSE_BYTES_MAX,
                                 .timeout_ns = is_metadata ? FINDING_NS : SILENCE_NS,
                                 .is_optional = is_optional,
                                 .done = on_response};
    x->pending++;
    link_client_ask(x->clients[side], &a->call);
}

/* Gives the call the offsets up to which both sides can have the same records. Returns whether one
 * of them lies below the cut. */
static bool choose_offsets(struct reversal *x, struct peer_link_call *call)
{
    bool is_shorter = false;

    call->topic_offsets.v = allocate(x, call->topics.n, sizeof *call->topic_offsets.v);
    for (int32_t k = 0; call->topic_offsets.v != NULL && k < call->topics.n; k++) {
        const struct peer_link_result_peer_topic_log *here = &x->logs[HERE][k].topic;
        const struct peer_link_result_peer_topic_log *there = &x->logs[THERE][k].topic;
        struct int64_array *offsets = &call->topic_offsets.v[call->topic_offsets.n++].offsets;

        offsets->v = allocate(x, there->partitions.n, sizeof *offsets->v);
        for (int32_t p = 0; offsets->v != NULL && p < there->partitions.n; p++) {
            int64_t cut = there->partitions.v[p].cut;
            int64_t end = p < here->partitions.n ? here->partitions.v[p].end_offset : cut;

            offsets->v[offsets->n++] = MIN(cut, end);
            is_shorter |= end < cut;
        }
    }
    return is_shorter;
}

static void inspect(struct reversal *x)
{
    enum side side = x->stage == INSPECT_HERE ? HERE : THERE;
    struct peer_link_call call;

    codec_init(&peer_link_call_desc, &call);
    call.action = STR_LIT("inspect");
    call.topics = x->call->topics;
    if (x->stage != INSPECT_THERE && !choose_offsets(x, &call) && x->stage == INSPECT_THERE_AGAIN)
        return;
    memset(x->logs[side], 0, (size_t)call.topics.n * sizeof *x->logs[side]);
    codec_init(&describe_cluster_request_desc, &x->inspect);
    if (!own_tag_put(&x->r->arena, &x->inspect.unknown_tags, OWN_TAG_LINK, &peer_link_call_desc,
                     &call))
        fail(x, ERR_INVALID_REQUEST, "The topics have too many partitions for one call.");
    for (int32_t i = 0; x->out->error_code == 0 && i < x->brokers[side].n; i++)
        ask(x, side, x->brokers[side].v[i], !x->leads[side][i]);
}

static void next_stage(struct request *r)
{
    struct reversal *x = r->handler_state;

    if (x->is_ending)
        return;
    if (x->out->error_code == 0 && x->stage < INSPECT_THERE_AGAIN) {
        x->stage++;
        inspect(x);
    }
    if (x->pending == 0)
        stop_asking(r);
}

/* ---- the calls ---- */

/* Returns NULL after it has ended the request. */
static struct reversal *begin(struct request *r, const struct peer_link_call *call,
                              struct peer_link_result *out, link_reverse_sender *send)
{
    struct reversal *x = r->handler_state = arena_alloc(&r->arena, sizeof *x);

    if (x == NULL) {
        request_overflow(r);
        return NULL;
    }
    *x = (struct reversal){.r = r, .call = call, .out = out, .send = send};
    x->image = request_keep_image(r);
    x->link = link_table_find(image_links(x->image), call->link);
    if (x->link == NULL) {
        fail(x, ERR_RESOURCE_NOT_FOUND, "The link does not exist.");
    } else if (link_reverse_list_topics(r, x->image, call, out)) {
        meta_command__init(&x->command);
        meta_reverse_mirrors__init(&x->body);
        x->command.body_case = META_COMMAND__BODY_REVERSE_MIRRORS;
        x->command.reverse_mirrors = &x->body;
        x->body.link = (char *)proto_borrow(x->link->name).data;
        x->body.link_id = x->link->id;
        x->body.topics = allocate(x, call->topics.n, sizeof(MetaReverseMirrors__Topic *));
        x->proposed = allocate(x, call->topics.n, sizeof *x->proposed);
    }
    if (out->error_code == 0)
        return x;
    send(r, out);
    return NULL;
}

/* Gives their verdict to the topics that need no inspection. Returns whether any other is left. */
static bool sort_out(struct reversal *x)
{
    bool is_any_left = false;

    for (int32_t k = 0; k < x->out->logs.n; k++) {
        const struct peer_link_result_peer_topic_log *log = &x->out->logs.v[k];
        bool is_read_only = log->state >= 0 && log->state != MIRROR_PROMOTED;

        if (log->error_code != 0)
            set_verdict(x, k, REVERSE_UNRELATED, "It does not exist in this cluster.");
        else if (is_read_only && !str_eq(log->link, x->link->name))
            set_verdict(x, k, REVERSE_UNRELATED, "It belongs to another link.");
        else if (is_read_only && !log->is_frozen)
            set_verdict(x, k, REVERSE_MIRROR, "");
        else
            is_any_left = true;
    }
    return is_any_left;
}

void link_reverse_step(struct request *r, const struct peer_link_call *call,
                       struct peer_link_result *out, link_reverse_sender *send)
{
    struct reversal *x = begin(r, call, out, send);

    if (x == NULL)
        return;
    x->safe = allocate(x, call->topics.n, sizeof *x->safe);
    for (enum side side = THERE; side <= HERE; side++) {
        x->logs[side] = allocate(x, call->topics.n, sizeof *x->logs[side]);
        x->brokers[side].v = allocate(x, BROKERS_MAX, sizeof *x->brokers[side].v);
    }
    if (out->error_code != 0 || !sort_out(x)) {
        send(r, out);
        return;
    }
    for (const struct broker_image *b = image_broker_next(x->image, -1);
         b != NULL && x->brokers[HERE].n < BROKERS_MAX; b = image_broker_next(x->image, b->id))
        if (!b->fenced && node_peer_endpoint(r->home, b) != NULL)
            x->brokers[HERE].v[x->brokers[HERE].n++] = b->id;
    x->clients[THERE] = link_client_new(r->home, r->worker->loop, x->link);
    x->clients[HERE] = link_client_new_local(r->home, r->worker->loop);
    codec_init(&metadata_request_desc, &x->metadata);
    x->metadata.allow_auto_topic_creation = false;
    x->metadata.topics.n = 0;
    x->metadata.topics.v = allocate(x, call->topics.n, sizeof *x->metadata.topics.v);
    for (int32_t k = 0; x->metadata.topics.v != NULL && k < call->topics.n; k++) {
        const struct topic_image *t = image_topic(x->image, call->topics.v[k]);

        x->metadata.topics.v[x->metadata.topics.n++].name = call->topics.v[k];
        for (int32_t p = 0; t != NULL && p < t->partition_count; p++)
            note_leader(x, HERE, topic_partition(t, p)->leader);
    }
    request_park(r, request_now_ns(r) + ASKING_NS, stop_asking);
    ask(x, THERE, LINK_ANY_BROKER, false);
    if (x->pending == 0)
        stop_asking(r);
}

void link_reverse_unfreeze(struct request *r, const struct peer_link_call *call,
                           struct peer_link_result *out, link_reverse_sender *send)
{
    struct reversal *x = begin(r, call, out, send);

    if (x == NULL)
        return;
    for (int32_t k = 0; k < out->logs.n; k++) {
        const struct peer_link_result_peer_topic_log *log = &out->logs.v[k];

        if (log->is_frozen && str_eq(log->link, x->link->name))
            (void)add_step(x, k, STEP(UNFREEZE));
        else if (log->error_code == 0 && (log->state < 0 || log->state == MIRROR_PROMOTED))
            set_verdict(x, k, REVERSE_WRITABLE, "");
        else
            set_verdict(x, k, REVERSE_UNRELATED, "It is not frozen by this link.");
    }
    propose_or_send(x);
}
