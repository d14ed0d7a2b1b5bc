#include "broker/cluster/membership.h"

#include <stdlib.h>
#include <string.h>

#include "broker/cluster/adopt.h"
#include "broker/context/features.h"
#include "broker/context/node_context.h"
#include "broker/replicas/transitions.h"
#include "raft-meta/fsm/feature_levels.h"

#define PROPOSAL_TIMEOUT_NS      30000000000ull
#define RETRY_NS                 500000000u
#define LEAVE_NS                 5000000000ull
#define LEADERLESS_NS            1000000000u /* nobody can carry out a shutdown */
#define LINGER_NS                200000000u
#define LEAVE_TICK_NS            50000000u
#define PRODUCER_IDS_SKIPPED_MAX 1000000 /* in one command */
#define PRODUCER_IDS_AHEAD_MAX   INT64_C(1000000000)
#define ENDS_MAX                 1000 /* in one command */
#define ISRS_MAX                 1000 /* in one command */
#define HOMES_MAX                1000 /* in one command */
#define OFFLINE_MAX              1000 /* in one command */

/* Controlled shutdown: asked, carried out, followed, told. */
struct leaving {
    bool begun, over;
    bool handed_over; /* it only waits for clients to hear of the new leaders */
    int64_t led;      /* partitions, when it began */
    uint64_t deadline_ns, leader_seen_ns;
    struct loop_timer timer;
    struct message followed;
};

struct membership {
    struct node *node;
    struct membership_options options;
    struct uuid incarnation;
    /* on the meta thread */
    enum { STEP_REGISTERING, STEP_UNFENCING, STEP_ADOPTING, STEP_MEMBER } step;
    _Atomic bool serving;
    struct leaving leaving;
    bool ended; /* the node stops: what comes in late begins nothing */
    bool telling_ends;
    bool telling_homes, homes_are_told;
    bool home_is_kept;        /* of a single replica: see tell_home() */
    uint64_t homes_looked_at; /* replica_manager_added() then; 0: look again */
    struct loop_timer retry;
    struct own_proposal *offline; /* replicas that went offline; NULL: none since the last one */
    bool offline_is_due;
    struct message offline_due;
    struct loop_timer report_again; /* some report of an offline replica was lost */
    struct message replicas_followed;
    struct list isr_waiting, isr_flying; /* struct isr_proposal; those in flight in their order */
    bool isrs_are_due;
    struct message isrs_due;
    struct loop_timer isrs_again; /* some had no answer */
    struct adoption adoption;     /* --adopt-log-dirs: what is to be told to the cluster */
    size_t adopted;               /* topics of it that have been */
    size_t offsets_at, offsets_adopted;
    bool adopting, adoption_read;
    bool producer_ids_read;
    int64_t producer_ids_end;     /* a client has made up those from here on */
    int64_t greatest_producer_id; /* of the others that the logs knew at the start */
};

/* A command of the node's own: made, proposed, looked at, freed. */
struct own_proposal {
    struct proposal proposal;
    struct membership *membership;
    struct arena arena;
    MetaCommand *unpacked; /* a command that does not lie in the arena */
};

/* ---- one command ---- */

static struct own_proposal *own_new(struct membership *m, uint32_t lane,
                                    void (*done)(struct proposal *p))
{
    struct own_proposal *o = xcalloc(1, sizeof *o);

    o->membership = m;
    arena_init(&o->arena, 16 * 1024 * 1024);
    o->proposal.command = arena_alloc(&o->arena, sizeof *o->proposal.command);
    CHECK(o->proposal.command != NULL);
    meta_command__init(o->proposal.command);
    o->proposal.lane = lane;
    o->proposal.deadline_ns = env_now_ns(m->node->env) + PROPOSAL_TIMEOUT_NS;
    o->proposal.loop = m->node->meta_loop;
    o->proposal.done = done;
    return o;
}

static void own_free(struct own_proposal *o)
{
    proposal_release(&o->proposal);
    arena_deinit(&o->arena);
    free(o);
}

static void *own_array(struct own_proposal *o, size_t count, size_t size)
{
    void *p = arena_array(&o->arena, MAX(count, (size_t)1), size);

    CHECK(p != NULL);
    return p;
}

static ProtobufCBinaryData binary_of(const struct uuid *u)
{
    return (ProtobufCBinaryData){.len = sizeof u->b, .data = (uint8_t *)(uintptr_t)u->b};
}

/* ---- joining: what comes next ---- */

static void failed(struct membership *m, enum err e, const char *why)
{
    m->options.on_failed(m->options.ctx, e, why);
}

static void try_again(struct membership *m)
{
    if (!m->ended)
        loop_timer_set(&m->retry, env_now_ns(m->node->env) + RETRY_NS);
}

/* The next step begins when this node's replicas have followed what is applied by now. */
static void wait_for_replicas(struct membership *m)
{
    transitions_after(m->node->transitions, m->node->meta_loop, &m->replicas_followed);
}

/* ---- registering and unfencing ---- */

static void fill_endpoints(struct membership *m, struct own_proposal *o, MetaRegisterBroker *r)
{
    const struct config *c = m->node->config;

    r->endpoints = own_array(o, (size_t)c->listener_count, sizeof *r->endpoints);
    for (int i = 0; i < c->listener_count; i++) {
        const struct listener_config *l = &c->listeners[i];
        MetaEndpoint *e;

        if (l->controller)
            continue;
        e = own_array(o, 1, sizeof *e);
        meta_endpoint__init(e);
        e->listener = (char *)(uintptr_t)l->name;
        e->host = (char *)(uintptr_t)l->advertised_host;
        e->port = l->advertised_port != 0 ? l->advertised_port : node_listener_port(m->node, i);
        e->security_protocol = l->security_protocol;
        r->endpoints[r->n_endpoints++] = e;
    }
}

static void fill_features(struct own_proposal *o, MetaRegisterBroker *r)
{
    const struct supported_feature *features = o->membership->node->features;

    r->features = own_array(o, (size_t)SUPPORTED_FEATURE_COUNT, sizeof *r->features);
    for (int32_t i = 0; i < SUPPORTED_FEATURE_COUNT; i++) {
        MetaFeatureRange *f = own_array(o, 1, sizeof *f);

        meta_feature_range__init(f);
        f->name = (char *)(uintptr_t)features[i].name;
        f->min = features[i].min;
        f->max = features[i].max;
        r->features[r->n_features++] = f;
    }
}

static void fill_ids(struct own_proposal *o, const struct lives *l, ProtobufCBinaryData **out,
                     size_t *count)
{
    *out = own_array(o, (size_t)l->count, sizeof **out);
    *count = (size_t)l->count;
    for (int i = 0; i < l->count; i++) {
        struct uuid *id = own_array(o, 1, sizeof *id);

        *id = l->v[i];
        (*out)[i] = binary_of(id);
    }
}

/* The directories, and which lives each vouches for [H2]. One that is offline is not named, as with
 * Kafka: what lies there counts as lost until a start finds it whole. */
static void fill_directories(struct membership *m, struct own_proposal *o, MetaRegisterBroker *r)
{
    int count = log_manager_dir_count(m->node->logs);

    r->directories = own_array(o, (size_t)count, sizeof *r->directories);
    r->lives = own_array(o, (size_t)count, sizeof *r->lives);
    for (int i = 0; i < count; i++) {
        MetaDirectoryLife *l = own_array(o, 1, sizeof *l);
        struct uuid *id = own_array(o, 1, sizeof *id);
        struct log_dir_view v;

        log_manager_dir_view(m->node->logs, i, &v);
        if (v.offline_reason != NULL)
            continue;
        *id = v.directory_id;
        r->directories[r->n_directories++] = binary_of(id);
        meta_directory_life__init(l);
        l->directory = binary_of(id);
        fill_ids(o, v.whole, &l->whole, &l->n_whole);
        fill_ids(o, v.synced, &l->synced, &l->n_synced);
        r->lives[r->n_lives++] = l;
    }
}

static void on_registered(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->membership;
    enum err e = p->err != ERR_NONE ? p->err : (enum err)p->outcome->error;

    if (e == ERR_NONE) {
        atomic_store(&m->node->broker_epoch, p->outcome->value);
        log_manager_on_registered(m->node->logs);
        m->step = STEP_UNFENCING;
        wait_for_replicas(m);
    } else {
        log_warn(m->node->logger, "node", "registration refused: %s%s%s; trying again", err_name(e),
                 p->outcome != NULL && p->outcome->message[0] != '\0' ? ": " : "",
                 p->outcome != NULL ? p->outcome->message : "");
        try_again(m);
    }
    own_free(o);
}

/* The cluster would refuse this dedicated controller until an operator acts, so the start fails
 * with the remedy instead of trying again. */
static bool role_is_refused(const struct membership *m, struct errmsg *why)
{
    const struct config *c = m->node->config;

    if (!c->controller_only)
        return false;

    struct image *image = image_slot_acquire(&m->node->images);
    int16_t level = image_feature(image, "fluxmq.version");
    int64_t replicas = image_replica_count_of(image, c->node_id);

    image_unref(image);
    if (replicas > 0)
        errmsg_set(why,
                   "process.roles: node %d cannot become a dedicated controller, because it has "
                   "replicas of %lld partition(s); start it as a broker again, move them away "
                   "with kafka-reassign-partitions, and then change its role",
                   c->node_id, (long long)replicas);
    else if (level < DEDICATED_CONTROLLER_LEVEL)
        errmsg_set(why,
                   "process.roles: a dedicated controller needs fluxmq.version %d, and this "
                   "cluster is at %d; run node %d with a client listener until every node is "
                   "upgraded and you have raised the level with kafka-features",
                   DEDICATED_CONTROLLER_LEVEL, level, c->node_id);
    return replicas > 0 || level < DEDICATED_CONTROLLER_LEVEL;
}

static void register_broker(struct membership *m)
{
    struct errmsg why;

    if (role_is_refused(m, &why)) {
        failed(m, ERR_CONFIG, why.text);
        return;
    }

    struct own_proposal *o = own_new(m, NODE_LANE_SELF, on_registered);
    MetaRegisterBroker *r = own_array(o, 1, sizeof *r);

    meta_register_broker__init(r);
    r->controller_only = m->node->config->controller_only;
    r->node = m->node->config->node_id;
    r->incarnation = binary_of(&m->incarnation);
    r->metadata_directory = binary_of(log_manager_metadata_directory_id(m->node->logs));
    if (m->node->config->rack != NULL)
        r->rack = (char *)(uintptr_t)m->node->config->rack;
    fill_endpoints(m, o, r);
    fill_directories(m, o, r);
    fill_features(o, r);
    o->proposal.command->body_case = META_COMMAND__BODY_REGISTER_BROKER;
    o->proposal.command->register_broker = r;
    raft_node_propose(m->node->raft, &o->proposal);
}

static void on_unfenced(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->membership;
    enum err e = p->err != ERR_NONE ? p->err : (enum err)p->outcome->error;

    if (e == ERR_NONE) {
        m->step = STEP_ADOPTING;
        atomic_store(&m->serving, true); /* a fence from now on is the controller's to lift */
        raft_node_beat(m->node->raft);
        wait_for_replicas(m);
    } else {
        log_warn(m->node->logger, "node", "unfencing refused: %s; registering again", err_name(e));
        m->step = STEP_REGISTERING;
        try_again(m);
    }
    own_free(o);
}

struct epochs_ahead {
    struct own_proposal *proposal;
    const struct image *image;
};

/* What the quorum has lost, the log may still know: a leader whose epoch is not above all in it
 * would write what recovery, readers and followers take for damage. */
static void add_epoch_ahead(void *ctx, struct replica *r)
{
    const struct epochs_ahead *a = ctx;
    struct own_proposal *o = a->proposal;
    MetaUnfenceBroker *u = o->proposal.command->unfence_broker;
    const struct log_identity *id = log_identity(replica_log(r));
    const struct topic_image *t = image_topic_by_id(a->image, &id->topic_id);
    const struct partition_image *p = t != NULL ? topic_partition(t, id->partition) : NULL;
    int32_t latest = log_latest_epoch(replica_log(r));
    struct uuid *topic_id;
    MetaUnfenceBroker__Epoch *e;

    if (p == NULL || latest <= p->leader_epoch)
        return;
    if (u->epochs == NULL)
        u->epochs = own_array(o, (size_t)image_partition_count(a->image), sizeof *u->epochs);
    e = own_array(o, 1, sizeof *e);
    topic_id = own_array(o, 1, sizeof *topic_id);
    *topic_id = id->topic_id;
    meta_unfence_broker__epoch__init(e);
    e->topic_id = binary_of(topic_id);
    e->partition = id->partition;
    e->leader_epoch = latest;
    u->epochs[u->n_epochs++] = e;
}

static void unfence_broker(struct membership *m)
{
    struct image *image = image_slot_acquire(&m->node->images);
    /* Behind the replicas that are offline, for commands of another lane may overtake them. */
    struct own_proposal *o = own_new(m, NODE_LANE_REPLICAS, on_unfenced);
    MetaUnfenceBroker *u = own_array(o, 1, sizeof *u);

    meta_unfence_broker__init(u);
    u->node = m->node->config->node_id;
    u->broker_epoch = node_broker_epoch(m->node);
    o->proposal.command->body_case = META_COMMAND__BODY_UNFENCE_BROKER;
    o->proposal.command->unfence_broker = u;
    if (image_feature(image, "fluxmq.version") >= EPOCHS_LEVEL)
        replica_manager_each(m->node->replicas, add_epoch_ahead, &(struct epochs_ahead){o, image});
    image_unref(image);
    raft_node_propose(m->node->raft, &o->proposal);
}

/* ---- what happens to its replicas ---- */

/* Told or refused is settled; lost it must not be, or the image would take the replica for whole
 * until the next start (H8). */
static void on_offline_reported(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->membership;

    if (p->err != ERR_NONE && !m->ended && !loop_timer_is_set(&m->report_again))
        loop_timer_set(&m->report_again, env_now_ns(m->node->env) + RETRY_NS);
    own_free(o);
}

static struct own_proposal *offline_new(struct membership *m, const char *why)
{
    struct own_proposal *o = own_new(m, NODE_LANE_REPLICAS, on_offline_reported);
    MetaReplicaOffline *r = own_array(o, 1, sizeof *r);

    meta_replica_offline__init(r);
    r->node = m->node->config->node_id;
    r->broker_epoch = node_broker_epoch(m->node);
    r->cause = (char *)(uintptr_t)arena_printf(&o->arena, "%s", why).ptr;
    r->replicas = own_array(o, OFFLINE_MAX, sizeof *r->replicas);
    o->proposal.command->body_case = META_COMMAND__BODY_REPLICA_OFFLINE;
    o->proposal.command->replica_offline = r;
    return o;
}

static void propose_offline(struct membership *m)
{
    struct own_proposal *o = m->offline;

    m->offline = NULL;
    if (o != NULL && m->ended)
        own_free(o);
    else if (o != NULL)
        raft_node_propose(m->node->raft, &o->proposal);
}

/* Into the command that propose_offline() sends: a disk that dies takes thousands with it. The
 * cause is that of the first; the node's log has them all. */
static void add_offline(struct membership *m, const struct log_identity *id, const char *why)
{
    MetaReplicaOffline *r;
    MetaPartitionRef *ref;
    struct uuid *topic_id;

    if (m->offline == NULL)
        m->offline = offline_new(m, why);
    r = m->offline->proposal.command->replica_offline;
    ref = own_array(m->offline, 1, sizeof *ref);
    topic_id = own_array(m->offline, 1, sizeof *topic_id);
    meta_partition_ref__init(ref);
    *topic_id = id->topic_id;
    ref->topic_id = binary_of(topic_id);
    ref->partition = id->partition;
    r->replicas[r->n_replicas++] = ref;
    if (r->n_replicas == OFFLINE_MAX)
        propose_offline(m);
}

/* Behind what is in the mailbox already: that goes along. */
static void on_offline_due(struct message *msg)
{
    struct membership *m = CONTAINER_OF(msg, struct membership, offline_due);

    m->offline_is_due = false;
    propose_offline(m);
}

/* From the thread that found it to the meta loop. */
struct offline_report {
    struct message message;
    struct membership *membership;
    struct log_identity id;
    char why[];
};

static void on_offline(struct message *msg)
{
    struct offline_report *r = CONTAINER_OF(msg, struct offline_report, message);
    struct membership *m = r->membership;

    add_offline(m, &r->id, r->why);
    free(r);
    if (m->offline_is_due)
        return;
    m->offline_is_due = true;
    loop_post(m->node->meta_loop, &m->offline_due);
}

static void log_offline(struct membership *m, const struct log_identity *id, const char *why)
{
    log_error(m->node->logger, "node", "%s-%d is offline: %s", id->topic, id->partition, why);
}

void membership_report_offline(void *ctx, const struct log_identity *id, const char *why)
{
    struct membership *m = ctx;
    size_t size = strlen(why) + 1;
    struct offline_report *r;

    log_offline(m, id, why);
    if (node_broker_epoch(m->node) < 0) /* found at start: the image is told later */
        return;
    r = xcalloc(1, sizeof *r + size);
    r->message.run = on_offline;
    r->membership = m;
    r->id = *id;
    memcpy(r->why, why, size);
    loop_post(m->node->meta_loop, &r->message);
}

/* ---- who is in sync, as the leaders here see it ---- */

/* A proposal of one replica, from its thread to the meta loop. All that wait go in one command:
 * they share a lane, and when a node returns there is one for each partition. */
struct isr_proposal {
    struct message message;
    struct list_node node;
    struct membership *membership;
    struct uuid topic_id;
    int32_t partition, leader_epoch, partition_epoch;
    bool recovered, has_durable, durable;
    int count;
    struct isr_member {
        int32_t id;
        int64_t broker_epoch;
    } isr[];
};

/* Whether the image brings a newer partition epoch, which settles the proposal. One that came too
 * late is not refused: it may repeat what was applied, and its members are in the ISR then. */
static bool is_settled_by_image(enum err answer)
{
    return answer == ERR_NONE || answer == ERR_INVALID_UPDATE_VERSION ||
           answer == ERR_FENCED_LEADER_EPOCH;
}

/* Without an answer the proposed members stay in the maximal ISR until a newer partition epoch is
 * seen [H4]. */
static void end_isr_proposal(struct isr_proposal *p, const MetaItemOutcome *answer)
{
    struct replica *r = NULL;

    if (answer == NULL || !is_settled_by_image((enum err)answer->error))
        r = replica_manager_find(p->membership->node->replicas, &p->topic_id, p->partition);
    if (r != NULL)
        replica_isr_result(r, p->partition_epoch, answer != NULL);
    replica_unref(r);
    free(p);
}

static void propose_isrs(struct membership *m);

/* Whoever was proposed holds the high watermark until there is an answer: a follower that dies
 * meanwhile would hold it for ever. Each names its partition epoch, so repeating is harmless. */
static void propose_again(struct membership *m)
{
    list_splice_back(&m->isr_flying, &m->isr_waiting); /* in their order */
    list_splice_back(&m->isr_waiting, &m->isr_flying);
    loop_timer_set(&m->isrs_again, env_now_ns(m->node->env) + RETRY_NS);
}

static void on_isr_outcome(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->membership;
    bool whole = p->err == ERR_NONE && p->outcome->error == ERR_NONE &&
                 p->outcome->n_items == p->command->partition_change->n_items;

    if (p->err != ERR_NONE && !m->ended) {
        propose_again(m);
        own_free(o);
        return;
    }
    for (size_t i = 0; !list_empty(&m->isr_flying); i++)
        end_isr_proposal(list_entry(list_pop_front(&m->isr_flying), struct isr_proposal, node),
                         whole ? p->outcome->items[i] : NULL);
    own_free(o);
    propose_isrs(m);
}

static MetaPartitionChange__Item *isr_item(struct own_proposal *o, struct isr_proposal *p)
{
    MetaPartitionChange__Item *item = own_array(o, 1, sizeof *item);

    meta_partition_change__item__init(item);
    item->topic_id = binary_of(&p->topic_id);
    item->partition = p->partition;
    item->expected_leader = o->membership->node->config->node_id;
    item->expected_leader_epoch = p->leader_epoch;
    item->expected_partition_epoch = p->partition_epoch;
    item->has_isr = true;
    item->n_isr = (size_t)p->count;
    item->isr = own_array(o, item->n_isr, sizeof *item->isr);
    for (int i = 0; i < p->count; i++) {
        item->isr[i] = own_array(o, 1, sizeof **item->isr);
        meta_broker_epoch__init(item->isr[i]);
        item->isr[i]->node = p->isr[i].id;
        item->isr[i]->broker_epoch = p->isr[i].broker_epoch;
    }
    item->has_leader_recovery = p->recovered;
    item->leader_recovery = LEADER_RECOVERED;
    item->has_durable = p->has_durable;
    item->durable = p->durable;
    return item;
}

static void propose_isrs(struct membership *m)
{
    struct own_proposal *o;
    MetaPartitionChange *c;

    if (!list_empty(&m->isr_flying) || list_empty(&m->isr_waiting))
        return;
    if (m->ended) {
        while (!list_empty(&m->isr_waiting))
            end_isr_proposal(list_entry(list_pop_front(&m->isr_waiting), struct isr_proposal, node),
                             NULL);
        return;
    }
    o = own_new(m, NODE_LANE_REPLICAS, on_isr_outcome);
    c = own_array(o, 1, sizeof *c);
    meta_partition_change__init(c);
    c->node = m->node->config->node_id;
    c->broker_epoch = node_broker_epoch(m->node);
    c->items = own_array(o, ISRS_MAX, sizeof *c->items);
    while (c->n_items < ISRS_MAX && !list_empty(&m->isr_waiting)) {
        struct list_node *n = list_pop_front(&m->isr_waiting);

        c->items[c->n_items++] = isr_item(o, list_entry(n, struct isr_proposal, node));
        list_push_back(&m->isr_flying, n);
    }
    o->proposal.command->body_case = META_COMMAND__BODY_PARTITION_CHANGE;
    o->proposal.command->partition_change = c;
    raft_node_propose(m->node->raft, &o->proposal);
}

/* Behind what is in the mailbox already: that goes along. */
static void on_isrs_due(struct message *msg)
{
    struct membership *m = CONTAINER_OF(msg, struct membership, isrs_due);

    m->isrs_are_due = false;
    propose_isrs(m);
}

static void on_isrs_again(struct loop_timer *t)
{
    propose_isrs(CONTAINER_OF(t, struct membership, isrs_again));
}

static void on_isr_proposal(struct message *msg)
{
    struct isr_proposal *p = CONTAINER_OF(msg, struct isr_proposal, message);
    struct membership *m = p->membership;

    list_push_back(&m->isr_waiting, &p->node);
    if (m->isrs_are_due)
        return;
    m->isrs_are_due = true;
    loop_post(m->node->meta_loop, &m->isrs_due);
}

void membership_propose_isr(void *ctx, const struct log_identity *id, const struct effect *e)
{
    struct membership *m = ctx;
    struct isr_proposal *p =
        xcalloc(1, sizeof *p + (size_t)e->isr_count * sizeof(struct isr_member));

    p->message.run = on_isr_proposal;
    p->membership = m;
    p->topic_id = id->topic_id;
    p->partition = id->partition;
    p->leader_epoch = e->epoch;
    p->partition_epoch = e->partition_epoch;
    p->recovered = e->recovered;
    p->has_durable = e->has_durable;
    p->durable = e->durable;
    p->count = e->isr_count;
    for (int i = 0; i < e->isr_count; i++)
        p->isr[i] = (struct isr_member){e->isr[i], e->isr_broker_epochs[i]};
    loop_post(m->node->meta_loop, &p->message);
}

/* A registration takes every replica for whole; those that recovery found broken are reported
 * before this broker may lead anything. */
static void report_if_offline(void *ctx, struct replica *r)
{
    struct replica_view v;

    replica_look(r, &v);
    if (v.offline_reason == NULL)
        return;
    log_offline(ctx, log_identity(replica_log(r)), v.offline_reason);
    add_offline(ctx, log_identity(replica_log(r)), v.offline_reason);
}

struct untold {
    struct membership *membership;
    const struct image *image;
};

static bool is_told(const struct untold *u, const struct log_identity *id)
{
    const struct topic_image *t = image_topic_by_id(u->image, &id->topic_id);
    bool told = false;

    if (t == NULL || id->partition >= t->partition_count)
        return true; /* it is being deleted */

    const struct partition_image *p = topic_partition(t, id->partition);

    for (int i = 0; i < p->offline_count; i++)
        told = told || p->offline[i] == u->membership->node->config->node_id;
    return told;
}

static void add_if_untold(void *ctx, struct replica *r)
{
    struct untold *u = ctx;
    const struct log_identity *id = log_identity(replica_log(r));
    struct replica_view v;

    replica_look(r, &v);
    if (v.offline_reason != NULL && !is_told(u, id))
        add_offline(u->membership, id, v.offline_reason);
}

static void on_report_again(struct loop_timer *t)
{
    struct membership *m = CONTAINER_OF(t, struct membership, report_again);
    struct image *image = image_slot_acquire(&m->node->images);
    struct untold u = {.membership = m, .image = image};

    replica_manager_each(m->node->replicas, add_if_untold, &u);
    propose_offline(m);
    image_unref(image);
}

/* ---- how far its logs go, when nobody is left who has everything ---- */

static void on_ends_told(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->membership;
    bool more = p->err == ERR_NONE && p->outcome->n_items == ENDS_MAX;

    m->telling_ends = false;
    own_free(o);
    if (more)
        membership_tick(m);
}

/* Whether the partition waits to hear of this node's log. */
static bool is_asked(const struct membership *m, const struct partition_image *p)
{
    for (int16_t i = 0; partition_is_lost(p) && i < p->last_known_elr_count; i++) {
        if (p->last_known_elr[i] == m->node->config->node_id)
            return p->last_known_ends[i].broker_epoch != node_broker_epoch(m->node);
    }
    return false;
}

static void add_end(struct membership *m, struct own_proposal *o, const struct topic_image *t,
                    int32_t partition)
{
    struct replica *r = replica_manager_find(m->node->replicas, &t->id, partition);
    MetaReplicaEnds *e = o->proposal.command->replica_ends;
    MetaReplicaEnds__Item *item;
    struct replica_view v;

    if (r == NULL)
        return;
    replica_look(r, &v);
    if (v.offline_reason == NULL) {
        item = own_array(o, 1, sizeof *item);
        meta_replica_ends__item__init(item);

        struct uuid *id = own_array(o, 1, sizeof *id);

        *id = t->id;
        item->topic_id = binary_of(id);
        item->partition = partition;
        /* Of a log whose records are all deleted the epoch that it ends in, if it knows. */
        item->last_epoch =
            v.log_end_offset > 0
                ? log_leader_epoch_at(replica_log(r), MAX(v.log_end_offset - 1, v.log_start_offset))
                : -1;
        item->end_offset = v.log_end_offset;
        item->reached = log_reached_before(replica_log(r));
        e->items[e->n_items++] = item;
    }
    replica_unref(r);
}

static void add_ends(struct membership *m, struct own_proposal *o, const struct image *i)
{
    const MetaReplicaEnds *e = o->proposal.command->replica_ends;

    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t p = 0; p < t->partition_count && e->n_items < ENDS_MAX; p++)
            if (is_asked(m, topic_partition(t, p)))
                add_end(m, o, t, p);
    }
}

static void tell_ends(struct membership *m, const struct image *i)
{
    struct own_proposal *o = own_new(m, NODE_LANE_REPLICAS, on_ends_told);
    MetaReplicaEnds *e = own_array(o, 1, sizeof *e);

    meta_replica_ends__init(e);
    e->node = m->node->config->node_id;
    e->broker_epoch = node_broker_epoch(m->node);
    e->items = own_array(o, ENDS_MAX, sizeof *e->items);
    o->proposal.command->body_case = META_COMMAND__BODY_REPLICA_ENDS;
    o->proposal.command->replica_ends = e;
    add_ends(m, o, i);
    m->telling_ends = e->n_items > 0;
    if (m->telling_ends)
        raft_node_propose(m->node->raft, &o->proposal);
    else
        own_free(o);
}

/* ---- where its replicas are ---- */

static void on_homes_told(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);

    o->membership->telling_homes = false;
    o->membership->homes_looked_at = 0;
    own_free(o);
}

/* Of each directory of this node, by its index. */
static struct uuid *directory_ids(struct membership *m, struct own_proposal *o)
{
    int count = log_manager_dir_count(m->node->logs);
    struct uuid *ids = own_array(o, (size_t)count, sizeof *ids);

    for (int i = 0; i < count; i++) {
        struct log_dir_view v;

        log_manager_dir_view(m->node->logs, i, &v);
        ids[i] = v.directory_id;
    }
    return ids;
}

static void add_home(struct own_proposal *o, const struct topic_image *t, int32_t partition,
                     const struct uuid *directory)
{
    MetaAssignDirectories *a = o->proposal.command->assign_directories;
    MetaAssignDirectories__Item *item = own_array(o, 1, sizeof *item);
    struct uuid *topic_id = own_array(o, 1, sizeof *topic_id);

    *topic_id = t->id;
    meta_assign_directories__item__init(item);
    item->topic_id = binary_of(topic_id);
    item->partition = partition;
    item->directory = binary_of(directory);
    a->items[a->n_items++] = item;
}

/* Tells where the replica of `me` is, if the image does not know: a start without that directory
 * would leave it in doubt, or worse, trust an empty log; and while it looks for the replica in a
 * directory that this node has not got, that may neither lead nor join the ISR, however much it has
 * fetched. But a single replica stays where it was if the log here is empty: that would be taken
 * for all that there is. False: ask again. */
static bool tell_home(struct membership *m, struct own_proposal *o, const struct topic_image *t,
                      int32_t partition, const struct broker_image *me, const struct uuid *ids)
{
    const struct partition_image *p = topic_partition(t, partition);
    const struct uuid *home = replica_directory(p, me->id), *now;
    struct replica *r;
    bool empty;

    if (home == NULL)
        return true;
    r = replica_manager_find(m->node->replicas, &t->id, partition);
    if (r == NULL)
        return false; /* it is being made, or waits for its disk */
    now = &ids[log_directory_index(log_directory(replica_log(r)))];
    empty = log_end_offset(replica_log(r)) == 0;
    replica_unref(r);
    if (uuid_eq(now, home))
        return true;
    if (empty && p->replica_count == 1 && !uuid_is_zero(home) && !broker_has_directory(me, home)) {
        m->home_is_kept = true;
        return true;
    }
    add_home(o, t, partition, now);
    return false;
}

/* Until there is none left. One that is missing may be so for ever: it is looked for again when
 * some replica has come. */
static void tell_homes(struct membership *m, const struct image *i)
{
    const struct broker_image *me = image_broker(i, m->node->config->node_id);
    struct own_proposal *o;
    MetaAssignDirectories *a;
    const struct uuid *ids;
    bool told = true;

    if (me == NULL || me->epoch != node_broker_epoch(m->node))
        return;
    m->homes_looked_at = replica_manager_added(m->node->replicas);
    m->home_is_kept = false;
    o = own_new(m, NODE_LANE_REPLICAS, on_homes_told);
    a = own_array(o, 1, sizeof *a);
    meta_assign_directories__init(a);
    a->node = me->id;
    a->broker_epoch = me->epoch;
    a->items = own_array(o, HOMES_MAX, sizeof *a->items);
    o->proposal.command->body_case = META_COMMAND__BODY_ASSIGN_DIRECTORIES;
    o->proposal.command->assign_directories = a;
    ids = directory_ids(m, o);
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t p = 0; p < t->partition_count && a->n_items < HOMES_MAX; p++)
            told = tell_home(m, o, t, p, me, ids) && told;
    }
    m->homes_are_told = told;
    m->telling_homes = a->n_items > 0;
    if (m->telling_homes)
        raft_node_propose(m->node->raft, &o->proposal);
    else
        own_free(o);
}

/* A replica that comes to a node with one directory is in that one. One whose place was not told
 * may be no longer the only one. */
void membership_on_topics_changed(struct membership *m)
{
    if (m->node->config->log_dir_count > 1 || m->home_is_kept) {
        m->homes_are_told = false;
        m->homes_looked_at = 0;
    }
}

void membership_tick(struct membership *m)
{
    struct image *image;

    if (m->ended || m->telling_ends)
        return;
    image = image_slot_acquire(&m->node->images);
    if (image_lost_partition_count(image) > 0)
        tell_ends(m, image);
    if (!m->homes_are_told && !m->telling_homes &&
        m->homes_looked_at != replica_manager_added(m->node->replicas))
        tell_homes(m, image);
    image_unref(image);
}

/* ---- --adopt-log-dirs: the topics of a Kafka directory become the cluster's ---- */

static bool outcome_refused(const struct proposal *p, const char **name, const char **why)
{
    *name = "";
    *why = p->outcome != NULL ? p->outcome->message : "";
    if (p->err != ERR_NONE || p->outcome->error != ERR_NONE)
        return true;
    for (size_t i = 0; i < p->outcome->n_items; i++) {
        *name = p->outcome->items[i]->name;
        *why = p->outcome->items[i]->message;
        if (p->outcome->items[i]->error != ERR_NONE)
            return true;
    }
    return false;
}

static void on_adopted(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->membership;
    const char *name, *why;
    struct errmsg text = {""};

    if (outcome_refused(p, &name, &why)) {
        errmsg_set(&text, "--adopt-log-dirs: %s cannot be adopted: %s (%s)", name, why,
                   err_name(p->err));
        failed(m, ERR_IO, text.text);
    } else {
        wait_for_replicas(m);
    }
    if (o->unpacked != NULL)
        meta_command__free_unpacked(o->unpacked, NULL);
    own_free(o);
}

static enum err read_adoption(struct membership *m, struct errmsg *why)
{
    const struct config *c = m->node->config;
    enum err e = adoption_collect(m->node->logs, &m->adoption, why);

    if (e != ERR_NONE)
        return e;
    m->adoption_read = true;
    e = adoption_read_configs(&m->adoption, m->node->env, c->log_dirs, c->log_dir_count, why);
    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        return e;
    return adoption_read_offsets(&m->adoption, m->node->env, c->log_dirs, c->log_dir_count, why);
}

static void end_adoption(struct membership *m)
{
    const struct config *c = m->node->config;
    struct errmsg why;

    if (adoption_end_offsets(m->node->env, c->log_dirs, c->log_dir_count, &why) != ERR_NONE)
        log_warn(m->node->logger, "node", "%s", why.text);
    log_info(m->node->logger, "node",
             "--adopt-log-dirs: %zu topics adopted, %zu committed offsets of consumer groups",
             m->adoption.count, m->offsets_adopted);
    adoption_deinit(&m->adoption);
}

/* Proposes the next topics, then the next offsets; false when all have been adopted. */
static bool adopt_some(struct membership *m)
{
    struct image *image = image_slot_acquire(&m->node->images);
    MetaCommand *command = NULL;
    struct errmsg why = {""};
    enum err e = m->adoption_read ? ERR_NONE : read_adoption(m, &why);

    if (e == ERR_NONE)
        e = adopt_topics(&m->adoption, image, m->node->config->node_id, &m->adopted, &command,
                         &why);
    image_unref(image);
    if (e != ERR_NONE) {
        failed(m, e, why.text);
        return true;
    }
    if (command == NULL)
        command = adopt_offsets(&m->adoption, &m->offsets_at, &m->offsets_adopted);
    if (command == NULL) {
        end_adoption(m);
        return false;
    }

    struct own_proposal *o = own_new(m, NODE_LANE_SELF, on_adopted);

    o->proposal.command = o->unpacked = command;
    raft_node_propose(m->node->raft, &o->proposal);
    return true;
}

/* ---- producer ids ---- */

static void find_greatest_producer_id(void *ctx, struct log *l)
{
    struct membership *m = ctx;
    struct producer_view *v = NULL;
    size_t count = log_producers(l, &v);

    for (size_t i = 0; i < count; i++) {
        if (v[i].producer_id < m->producer_ids_end)
            m->greatest_producer_id = MAX(m->greatest_producer_id, v[i].producer_id);
    }
    free(v);
}

static void on_ids_skipped(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->membership;

    if (p->err == ERR_NONE && p->outcome->error == ERR_NONE)
        wait_for_replicas(m);
    else
        try_again(m);
    own_free(o);
}

/* Producer ids that the logs know must never be given out again: a new producer would find the
 * sequences of an old one under its id, and its records would count as repeated. The quorum knows
 * less than the logs where they were adopted, or its own files repaired. Proposes to take a block
 * out; false when none is left. */
static bool skip_producer_ids(struct membership *m)
{
    struct image *image = image_slot_acquire(&m->node->images);
    int64_t next = image_next_producer_id(image);

    image_unref(image);
    if (!m->producer_ids_read) {
        m->producer_ids_read = true;
        m->producer_ids_end = next + MIN(INT64_MAX - next, PRODUCER_IDS_AHEAD_MAX);
        m->greatest_producer_id = -1;
        log_manager_each(m->node->logs, find_greatest_producer_id, m);
    }
    if (m->greatest_producer_id < next)
        return false;

    struct own_proposal *o = own_new(m, NODE_LANE_SELF, on_ids_skipped);
    MetaAllocateProducerIds *a = own_array(o, 1, sizeof *a);

    meta_allocate_producer_ids__init(a);
    a->node = m->node->config->node_id;
    a->broker_epoch = node_broker_epoch(m->node);
    a->count = (int32_t)MIN(m->greatest_producer_id - next + 1, (int64_t)PRODUCER_IDS_SKIPPED_MAX);
    o->proposal.command->body_case = META_COMMAND__BODY_ALLOCATE_PRODUCER_IDS;
    o->proposal.command->allocate_producer_ids = a;
    raft_node_propose(m->node->raft, &o->proposal);
    return true;
}

/* ---- joining: one step after the other, on the meta thread ---- */

static void step(struct membership *m)
{
    if (m->ended)
        return;
    switch (m->step) {
    case STEP_REGISTERING:
        register_broker(m);
        return;
    case STEP_UNFENCING:
        replica_manager_each(m->node->replicas, report_if_offline, m);
        propose_offline(m);
        unfence_broker(m);
        return;
    case STEP_ADOPTING:
        if (m->adopting && adopt_some(m))
            return;
        m->adopting = false;
        if (skip_producer_ids(m))
            return;
        m->step = STEP_MEMBER;
        m->options.on_joined(m->options.ctx);
        return;
    case STEP_MEMBER:
        return;
    }
}

static void on_retry(struct loop_timer *t)
{
    step(CONTAINER_OF(t, struct membership, retry));
}

static void on_replicas_followed(struct message *msg)
{
    step(CONTAINER_OF(msg, struct membership, replicas_followed));
}

/* ---- leaving ---- */

/* Nobody could take over from the only node. */
static bool is_only_node(const struct membership *m)
{
    struct image *image = image_slot_acquire(&m->node->images);
    bool only = image_broker_count(image) <= 1;

    image_unref(image);
    return only;
}

static int64_t count_led(const struct membership *m)
{
    struct image *image = image_slot_acquire(&m->node->images);
    int64_t count = 0;

    for (const struct topic_image *t = image_topic_next(image, STR_NULL); t != NULL;
         t = image_topic_next(image, t->name)) {
        for (int32_t p = 0; p < t->partition_count; p++)
            count += topic_partition(t, p)->leader == m->node->config->node_id;
    }
    image_unref(image);
    return count;
}

static void leave_over(struct membership *m, const char *how)
{
    struct leaving *l = &m->leaving;

    if (l->over)
        return;
    l->over = true;
    loop_timer_stop(&l->timer);
    if (how != NULL)
        log_info(m->node->logger, "node", "controlled shutdown: %s", how);
    m->options.on_left(m->options.ctx);
}

static void on_leave_tick(struct loop_timer *t)
{
    struct membership *m = CONTAINER_OF(t, struct membership, leaving.timer);
    uint64_t now_ns = env_now_ns(m->node->env);
    struct quorum_view quorum;

    raft_node_quorum(m->node->raft, &quorum);
    if (quorum.leader_id >= 0)
        m->leaving.leader_seen_ns = now_ns;
    if (now_ns >= m->leaving.deadline_ns)
        leave_over(m,
                   m->leaving.handed_over ? "complete" : "timed out before the leaders were moved");
    else if (now_ns - m->leaving.leader_seen_ns >= LEADERLESS_NS)
        leave_over(m, "not possible, because the metadata quorum has no leader");
    else
        loop_timer_set(t, now_ns + LEAVE_TICK_NS);
}

/* This node's replicas lead nothing any more, and whoever asks is told so. */
static void on_leave_followed(struct message *msg)
{
    struct membership *m = CONTAINER_OF(msg, struct membership, leaving.followed);
    struct leaving *l = &m->leaving;
    struct image *image;
    bool moved = false;

    if (l->over)
        return;
    image = image_slot_acquire(&m->node->images);
    for (const struct broker_image *b = image_broker_next(image, -1); b != NULL;
         b = image_broker_next(image, b->id))
        moved = moved || (b->id != m->node->config->node_id && !b->fenced && !b->controller_only);
    image_unref(image);
    if (l->led == 0 || !moved) {
        leave_over(m, l->led == 0 ? "complete; this node led no partition"
                                  : "no other broker is available to lead its partitions");
        return;
    }
    log_info(m->node->logger, "node", "controlled shutdown: %lld leaders given up",
             (long long)l->led);
    l->handed_over = true;
    l->deadline_ns = env_now_ns(m->node->env) + LINGER_NS;
}

static void on_leave_outcome(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->membership;
    enum err e = p->err != ERR_NONE ? p->err : (enum err)p->outcome->error;

    own_free(o);
    if (m->leaving.over)
        return;
    if (e != ERR_NONE)
        leave_over(m, err_name(e));
    else
        transitions_after(m->node->transitions, m->node->meta_loop, &m->leaving.followed);
}

void membership_leave(struct membership *m)
{
    struct leaving *l = &m->leaving;
    uint64_t now_ns = env_now_ns(m->node->env);
    struct own_proposal *o;
    MetaControlledShutdown *c;

    CHECK(!l->begun);
    l->begun = true;
    if (m->step != STEP_MEMBER || is_only_node(m)) {
        leave_over(m, NULL);
        return;
    }
    l->led = count_led(m);
    l->leader_seen_ns = now_ns;
    l->deadline_ns = now_ns + LEAVE_NS;
    loop_timer_set(&l->timer, now_ns + LEAVE_TICK_NS);
    o = own_new(m, NODE_LANE_SELF, on_leave_outcome);
    o->proposal.deadline_ns = l->deadline_ns;
    c = own_array(o, 1, sizeof *c);
    meta_controlled_shutdown__init(c);
    c->node = m->node->config->node_id;
    c->broker_epoch = node_broker_epoch(m->node);
    o->proposal.command->body_case = META_COMMAND__BODY_CONTROLLED_SHUTDOWN;
    o->proposal.command->controlled_shutdown = c;
    raft_node_propose(m->node->raft, &o->proposal);
}

/* ---- its life ---- */

struct membership *membership_new(struct node *n, const struct membership_options *o)
{
    struct membership *m = xcalloc(1, sizeof *m);

    m->node = n;
    m->options = *o;
    atomic_store(&n->broker_epoch, -1);
    env_random(n->env, m->incarnation.b, sizeof m->incarnation.b);
    m->replicas_followed.run = on_replicas_followed;
    m->leaving.followed.run = on_leave_followed;
    m->offline_due.run = on_offline_due;
    m->isrs_due.run = on_isrs_due;
    list_init(&m->isr_waiting);
    list_init(&m->isr_flying);
    return m;
}

void membership_free(struct membership *m)
{
    adoption_deinit(&m->adoption);
    free(m);
}

void membership_attach(struct membership *m, struct loop *meta_loop)
{
    loop_timer_init(&m->retry, meta_loop, on_retry);
    loop_timer_init(&m->report_again, meta_loop, on_report_again);
    loop_timer_init(&m->isrs_again, meta_loop, on_isrs_again);
    loop_timer_init(&m->leaving.timer, meta_loop, on_leave_tick);
}

void membership_join(struct membership *m)
{
    m->step = STEP_REGISTERING;
    m->adopting = m->node->config->adopt_log_dirs;
    step(m);
}

void membership_end(struct membership *m)
{
    m->ended = true;
    loop_timer_stop(&m->retry);
    loop_timer_stop(&m->report_again);
    loop_timer_stop(&m->isrs_again);
    propose_isrs(m); /* none any more: those that wait end */
}

const struct uuid *membership_incarnation(const struct membership *m)
{
    return &m->incarnation;
}

bool membership_is_serving(const struct membership *m)
{
    return atomic_load(&m->serving);
}
