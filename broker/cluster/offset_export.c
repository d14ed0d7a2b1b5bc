#include "broker/cluster/offset_export.h"

#include <stdlib.h>

#include "broker/cluster/offset_diff.h"
#include "broker/cluster/own_proposal.h"
#include "raft-meta/fsm/feature_levels.h"
#include "protocol/base/export_topic_id.h"
#include "storage/log/log_replay.h"

#define KEY                "offsets.export.topic"
#define BARRIER_TIMEOUT_NS 5000000000u
#define CREATE_RETRY_NS    5000000000u
/* The active segment is never compacted, and each new leader and each new reader reads all of it.
 */
#define SEGMENT_BYTES "16777216"

enum stage {
    STAGE_READING, /* the topic, from `read_offset` */
    STAGE_RESTING, /* between two passes */
    STAGE_WRITING,
};

/* The export in one leader epoch. */
struct leadership {
    struct replica *replica; /* a reference; NULL if this node does not export */
    int32_t epoch;
    bool has_passed_barrier;
    enum stage stage;
    int64_t read_offset;
    struct offset_diff *diff;
    struct iobuf *batch; /* waits to be appended, or NULL */
};

struct offset_export {
    struct node *node;
    struct str topic; /* empty if the export is off */
    struct leadership led;
    bool is_creating, is_confirming, is_busy, is_ended;
    uint64_t create_due_ns;
    const char *complaint; /* the last one that was logged */
    struct barrier_wait barrier;
    struct job job;
    enum err result; /* of the job */
    struct log_room_waiter room;
    struct message has_room;
    struct message *over;
    struct counter records;
    _Atomic int64_t current_ms; /* wall time of the image of the last whole pass; 0 if none */
    int64_t pass_ms;
};

/* A condition is logged when it begins. `what` is a constant. */
static void complain(struct offset_export *x, const char *what, const char *detail)
{
    if (x->complaint != what)
        log_warn(x->node->logger, "export", "offsets are not exported to topic %.*s: %s%s",
                 STR_ARG(x->topic), what, detail);
    x->complaint = what;
}

/* ---- creating the topic ---- */

static void on_created(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct offset_export *x = o->owner;
    const MetaItemOutcome *item =
        p->err == ERR_NONE && p->outcome != NULL && p->outcome->n_items == 1 ? p->outcome->items[0]
                                                                             : NULL;

    x->is_creating = false;
    if (item != NULL && item->error == ERR_NONE) {
        log_info(x->node->logger, "export", "created topic %.*s for " KEY, STR_ARG(x->topic));
    } else if (item != NULL && item->error != ERR_TOPIC_ALREADY_EXISTS) {
        complain(x, "it cannot be created yet, and this node will try again. ", item->message);
        x->create_due_ns = env_now_ns(x->node->env) + CREATE_RETRY_NS;
    }
    own_free(o);
}

static char *own_text(struct own_proposal *o, struct str s)
{
    char *text = own_array(o, (size_t)s.len + 1, 1);

    memcpy(text, s.ptr, (size_t)s.len);
    text[s.len] = '\0';
    return text;
}

static void add_config(struct own_proposal *o, MetaCreateTopics__Topic *t, const char *key,
                       const char *value)
{
    MetaConfigEntry *e = own_array(o, 1, sizeof *e);

    meta_config_entry__init(e);
    e->key = own_text(o, str_from(key));
    e->value = own_text(o, str_from(value));
    t->configs[t->n_configs++] = e;
}

static void create_topic(struct offset_export *x)
{
    struct own_proposal *o = own_new(x->node, x, NODE_LANE_EXPORT, on_created);
    MetaCreateTopics *c = own_array(o, 1, sizeof *c);
    MetaCreateTopics__Topic *t = own_array(o, 1, sizeof *t);
    struct uuid *id = own_array(o, 1, sizeof *id);

    *id = export_topic_id_from(env_random_u64(x->node->env));
    meta_create_topics__topic__init(t);
    t->name = own_text(o, x->topic);
    t->topic_id = binary_of(id);
    t->num_partitions = 1;
    t->replication_factor = -1;
    t->configs = own_array(o, 2, sizeof(MetaConfigEntry *));
    add_config(o, t, "cleanup.policy", "compact");
    add_config(o, t, "segment.bytes", SEGMENT_BYTES);
    meta_create_topics__init(c);
    c->topics = own_array(o, 1, sizeof(MetaCreateTopics__Topic *));
    c->topics[c->n_topics++] = t;
    o->proposal.command->body_case = META_COMMAND__BODY_CREATE_TOPICS;
    o->proposal.command->create_topics = c;
    x->is_creating = true;
    raft_node_propose(x->node->raft, &o->proposal);
}

/* Returns NULL while there is no topic to export to. */
static const struct topic_image *find_topic(struct offset_export *x, const struct image *i)
{
    const struct topic_image *t = image_topic(i, x->topic);

    if (t != NULL && export_topic_id_matches(&t->id))
        return t;
    if (t != NULL)
        complain(x, "a client has created a topic of that name. Delete it, or change " KEY, "");
    else if (image_feature(i, "fluxmq.version") < OFFSET_EXPORT_LEVEL)
        complain(x, "the export needs fluxmq.version 10; see docs/operate/upgrades.md", "");
    else if (!x->is_creating && env_now_ns(x->node->env) >= x->create_due_ns)
        create_topic(x);
    return NULL;
}

/* ---- on the pool ---- */

static enum err learn_batch(void *diff, const struct record_batch *b)
{
    return offset_diff_learn(diff, b);
}

/* It reads to the log's end, because what lies above the high watermark will be committed too. */
static enum err read_some(struct leadership *l)
{
    struct log *log = replica_log(l->replica);
    struct log_replay replay = {.offset = l->read_offset, .end_offset = log_end_offset(log)};
    enum err e = log_replay_step(log, &replay, learn_batch, l->diff);

    l->read_offset = replay.offset;
    if (e == ERR_NONE && replay.offset >= replay.end_offset)
        l->stage = STAGE_RESTING;
    return e;
}

/* After an error, the same batch is tried again. */
static enum err write_some(struct offset_export *x)
{
    struct leadership *l = &x->led;
    struct replica_append_result result;
    struct record_batch b;

    if (l->batch == NULL)
        l->batch = offset_diff_next(l->diff);
    if (l->batch == NULL) {
        l->stage = STAGE_RESTING;
        atomic_store(&x->current_ms, x->pass_ms);
        return ERR_NONE;
    }
    CHECK(record_batch_parse(l->batch->ptr, l->batch->len, &b) == ERR_NONE);

    enum err e = replica_append(l->replica,
                                &(struct replica_append){.batch = &b,
                                                         .bytes = iobuf_bytes(l->batch),
                                                         .acks = -1,
                                                         .now_unix_ms = env_unix_ms(x->node->env),
                                                         .leader_epoch = l->epoch},
                                &result);

    if (e != ERR_NONE)
        return e;
    counter_add(&x->records, (uint64_t)b.record_count);
    iobuf_unref(l->batch);
    l->batch = NULL;
    return ERR_NONE;
}

static void work(struct job *j)
{
    struct offset_export *x = CONTAINER_OF(j, struct offset_export, job);

    x->result = x->led.stage == STAGE_READING ? read_some(&x->led) : write_some(x);
}

static void on_room(struct log_room_waiter *w)
{
    struct offset_export *x = CONTAINER_OF(w, struct offset_export, room);

    loop_post(x->node->meta_loop, &x->has_room);
}

/* ---- on the meta thread ---- */

static void resign(struct offset_export *x)
{
    replica_unref(x->led.replica);
    offset_diff_free(x->led.diff);
    if (x->led.batch != NULL)
        iobuf_unref(x->led.batch);
    x->led = (struct leadership){0};
    atomic_store(&x->current_ms, 0);
}

/* Submits the next job if `is_wanted` and the node is not stopping. */
static void go_on(struct offset_export *x, bool is_wanted)
{
    x->is_busy = is_wanted && !x->is_ended;
    if (x->is_busy) {
        log_dir_submit(log_directory(replica_log(x->led.replica)), JOB_REQUEST, &x->job);
    } else if (x->is_ended) {
        resign(x);
        x->over->run(x->over);
    }
}

static void on_has_room(struct message *m)
{
    go_on(CONTAINER_OF(m, struct offset_export, has_room), true);
}

static bool is_leader_change(enum err e)
{
    return e == ERR_NOT_LEADER_OR_FOLLOWER || e == ERR_FENCED_LEADER_EPOCH ||
           e == ERR_UNKNOWN_TOPIC_OR_PARTITION;
}

static void on_worked(struct job *j)
{
    struct offset_export *x = CONTAINER_OF(j, struct offset_export, job);

    if (x->result == ERR_AGAIN && x->led.batch != NULL && !x->is_ended) {
        log_wait_for_room(replica_log(x->led.replica), x->led.batch->len, &x->room);
        return;
    }
    if (x->result == ERR_NONE && x->led.stage == STAGE_RESTING)
        x->complaint = NULL;
    if (x->result != ERR_NONE && x->result != ERR_AGAIN && !is_leader_change(x->result))
        complain(x, "this node leads it, and will try again each second after the error ",
                 err_name(x->result));
    go_on(x, x->result == ERR_NONE && x->led.stage != STAGE_RESTING);
}

/* No tick changes the leadership while the barrier is outstanding. */
static void on_barrier(struct barrier_wait *b)
{
    struct offset_export *x = CONTAINER_OF(b, struct offset_export, barrier);

    x->is_confirming = false;
    if (b->err != ERR_NONE || x->is_ended)
        return;
    x->led.has_passed_barrier = true;
    go_on(x, true);
}

/* Starts anew if the replica or its leader epoch is not the one of the last tick. */
static void follow_leadership(struct offset_export *x, const struct topic_image *t)
{
    struct replica *r = t != NULL ? replica_manager_find(x->node->replicas, &t->id, 0) : NULL;
    struct replica_view view = {.role = PARTITION_FOLLOWER};

    if (r != NULL)
        replica_look(r, &view);
    if (view.role != PARTITION_LEADER || r != x->led.replica || view.leader_epoch != x->led.epoch)
        resign(x);
    if (view.role == PARTITION_LEADER && x->led.replica == NULL)
        x->led = (struct leadership){.replica = replica_ref(r),
                                     .epoch = view.leader_epoch,
                                     .diff = offset_diff_new(env_random_u64(x->node->env))};
    replica_unref(r);
}

static void take_turn(struct offset_export *x, struct image *i)
{
    struct node *n = x->node;
    uint64_t now_ns = env_now_ns(n->env);

    if (!x->led.has_passed_barrier) {
        x->is_confirming = true;
        x->barrier = (struct barrier_wait){
            .deadline_ns = now_ns + BARRIER_TIMEOUT_NS, .loop = n->meta_loop, .done = on_barrier};
        raft_node_barrier(n->raft, &x->barrier);
        return;
    }
    if (x->led.stage == STAGE_RESTING) {
        x->pass_ms = env_unix_ms(n->env);
        offset_diff_begin(x->led.diff, i, cluster_time_now_ms(&n->images.time, now_ns), x->pass_ms);
        x->led.stage = STAGE_WRITING;
    }
    go_on(x, true);
}

void offset_export_tick(struct offset_export *x)
{
    if (x->topic.len <= 0 || x->is_busy || x->is_confirming || x->is_ended)
        return;

    struct image *i = image_slot_acquire(&x->node->images);

    x->job.report_to = x->node->meta_loop;
    follow_leadership(x, find_topic(x, i));
    if (x->led.replica != NULL)
        take_turn(x, i);
    image_unref(i);
}

static void write_current(void *ctx, struct metric_lines *out)
{
    struct offset_export *x = ctx;
    int64_t current_ms = atomic_load(&x->current_ms);

    if (x->topic.len > 0)
        metric_line(out, (double)current_ms / 1000, "topic=\"%.*s\"", STR_ARG(x->topic));
}

struct offset_export *offset_export_new(struct node *n)
{
    struct offset_export *x = xcalloc(1, sizeof *x);

    x->node = n;
    x->topic = config_value(n->config, NULL, KEY);
    x->job = (struct job){.work = work, .done = on_worked};
    x->room.ready = on_room;
    x->has_room.run = on_has_room;
    metrics_add(n->metrics, METRIC_COUNTER, "fluxmq_offset_export_records_total", "",
                "Records that this node has appended to " KEY, &x->records);
    metrics_add_family(n->metrics, METRIC_GAUGE, "fluxmq_offset_export_timestamp_seconds",
                       "When this node last brought " KEY
                       " up to date, or 0 if it does not lead it",
                       write_current, x);
    return x;
}

void offset_export_end(struct offset_export *x, struct message *over)
{
    x->is_ended = true;
    x->over = over;
    if (!x->is_busy)
        go_on(x, false);
}

void offset_export_free(struct offset_export *x)
{
    free(x);
}
