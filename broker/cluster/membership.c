#include "broker/cluster/membership.h"

#include <stdlib.h>
#include <string.h>

#include "broker/cluster/address_warnings.h"
#include "broker/cluster/adopt_join.h"
#include "broker/cluster/alter_partition.h"
#include "broker/cluster/own_proposal.h"
#include "broker/cluster/removal_offsets.h"
#include "broker/cluster/kept_reports.h"
#include "broker/cluster/replica_reports.h"
#include "broker/config/config_controller.h"
#include "broker/config/config_flush.h"
#include "broker/context/features.h"
#include "broker/context/node_context.h"
#include "broker/replicas/dir_mover.h"
#include "broker/replicas/dir_rules.h"
#include "broker/replicas/transitions.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_tier_topic.h"
#include "raft-meta/fsm/topic_durability.h"
#include "raft-meta/image/tier_table.h"
#include "storage/dir/log_late.h"

#define LEAVE_NS      5000000000ull
#define LEADERLESS_NS 1000000000u /* nobody can carry out a shutdown */
#define LINGER_NS     200000000u
#define LEAVE_TICK_NS 50000000u

/* Controlled shutdown: asked, carried out, followed, told. */
struct leaving {
    bool begun, over;
    bool handed_over; /* it only waits for clients to hear of the new leaders */
    int64_t led;      /* partitions, when it began */
    uint64_t deadline_ns, leader_seen_ns;
    struct loop_timer timer;
    struct message followed;
};

/* The late directory that is being admitted and then added to the registration. */
struct arrival {
    enum { ARRIVAL_NONE, ARRIVAL_BUSY, ARRIVAL_UNTOLD } state;
    int index;
    struct message admitted;
};

struct membership {
    struct node *node;
    struct membership_options options;
    struct uuid incarnation;
    /* on the meta thread */
    enum { STEP_REGISTERING, STEP_UNFENCING, STEP_ADOPTING, STEP_REPORTING, STEP_MEMBER } step;
    _Atomic bool serving;
    struct leaving leaving;
    struct arrival arrival;
    bool ended; /* the node stops: what comes in late begins nothing */
    struct loop_timer retry;
    uint64_t reports_until_ns;    /* 0 unless joining waits for them */
    uint64_t controller_until_ns; /* likewise */
    struct message replicas_followed;
    struct replica_reports reports;
    struct isr_proposer proposer;
    struct removal_offsets *removal_offsets;
    struct kept_reports kept_reports;
    struct adopt_join adopt;
};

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
        if (l->inter_broker) { /* it comes first (broker/context/peer_listener.h) */
            r->endpoints[r->n_endpoints - 1] = r->endpoints[0];
            r->endpoints[0] = e;
        }
    }
}

static void add_feature(struct own_proposal *o, MetaRegisterBroker *r, struct supported_feature in)
{
    MetaFeatureRange *f = own_array(o, 1, sizeof *f);

    meta_feature_range__init(f);
    f->name = (char *)(uintptr_t)in.name;
    f->min = in.min;
    f->max = in.max;
    r->features[r->n_features++] = f;
}

static void add_settings(const struct config *c, struct own_proposal *o, MetaRegisterBroker *r)
{
    char setting[CONTROLLER_SETTING_SIZE];

    for (int at = 0, count = 0; config_controller_next_setting(c, &at, setting); count++) {
        size_t size = strlen(setting) + 1;
        const char *name = memcpy(own_array(o, size, 1), setting, size);

        CHECK(count < CONTROLLER_SETTINGS_MAX);
        add_feature(o, r, (struct supported_feature){.name = name});
    }
}

static void fill_features(struct membership *m, struct own_proposal *o, MetaRegisterBroker *r)
{
    r->features = own_array(o, (size_t)SUPPORTED_FEATURE_COUNT + 3 + CONTROLLER_SETTINGS_MAX,
                            sizeof *r->features);
    for (int32_t i = 0; i < SUPPORTED_FEATURE_COUNT; i++)
        add_feature(o, r, m->node->features[i]);
    if (m->node->tier != NULL)
        add_feature(o, r, (struct supported_feature){.name = TIER_FEATURE});
    if (config_flush_file_opts_out(m->node->config))
        add_feature(o, r, (struct supported_feature){.name = UNSYNCED_FEATURE});
    add_settings(m->node->config, o, r);
    if (m->options.software == NULL)
        return;

    size_t size = sizeof SOFTWARE_PREFIX + strlen(m->options.software);
    char *name = own_array(o, size, 1);

    (void)snprintf(name, size, SOFTWARE_PREFIX "%s", m->options.software);
    add_feature(o, r, (struct supported_feature){.name = name});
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

/* Which lives the directory vouches for [H2], or NULL if it is offline or late. */
static MetaDirectoryLife *life_of(struct membership *m, struct own_proposal *o, int index)
{
    MetaDirectoryLife *l = own_array(o, 1, sizeof *l);
    struct uuid *id = own_array(o, 1, sizeof *id);
    struct log_dir_view v;

    log_manager_dir_view(m->node->logs, index, &v);
    if (v.offline_reason != NULL)
        return NULL;
    *id = v.directory_id;
    meta_directory_life__init(l);
    l->directory = binary_of(id);
    fill_ids(o, v.whole, &l->whole, &l->n_whole);
    fill_ids(o, v.synced, &l->synced, &l->n_synced);
    return l;
}

/* A directory that is offline is not named, as with Kafka: what lies there counts as lost until a
 * start finds it whole. */
static void fill_directories(struct membership *m, struct own_proposal *o, MetaRegisterBroker *r)
{
    int count = log_manager_dir_count(m->node->logs);

    r->directories = own_array(o, (size_t)count, sizeof *r->directories);
    r->lives = own_array(o, (size_t)count, sizeof *r->lives);
    r->has_late_directories = log_manager_late_path(m->node->logs) != NULL;
    for (int i = 0; i < count; i++) {
        MetaDirectoryLife *l = life_of(m, o, i);

        if (l == NULL)
            continue;
        r->directories[r->n_directories++] = l->directory;
        r->lives[r->n_lives++] = l;
    }
}

static void on_registered(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->owner;
    enum err e = p->err != ERR_NONE ? p->err : (enum err)p->outcome->error;

    if (e == ERR_NONE) {
        atomic_store(&m->node->broker_epoch, p->outcome->value);
        log_manager_on_registered(m->node->logs);
        m->step = STEP_UNFENCING;
        wait_for_replicas(m);
    } else {
        log_warn(m->node->logger, "node",
                 "the controller refused to register this node: %s%s%s; retrying", err_name(e),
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
                   "with `fluxmq node drain`, and then change its role",
                   c->node_id, (long long)replicas);
    else if (level < DEDICATED_CONTROLLER_LEVEL)
        errmsg_set(why,
                   "process.roles: a dedicated controller needs fluxmq.version %d, and this "
                   "cluster is at %d; run node %d with a client listener until every node is "
                   "upgraded and you have raised the level with `fluxmq feature upgrade`",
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
    if (raft_node_is_restoring(m->node->raft))
        warn_of_original_addresses(m->node);

    struct own_proposal *o = own_new(m->node, m, NODE_LANE_SELF, on_registered);
    MetaRegisterBroker *r = own_array(o, 1, sizeof *r);
    struct image *image = image_slot_acquire(&m->node->images);

    meta_register_broker__init(r);
    r->is_cordoned = dir_rules_all_cordoned(m->node, image);
    image_unref(image);
    r->controller_only = m->node->config->controller_only;
    r->node = m->node->config->node_id;
    r->incarnation = binary_of(&m->incarnation);
    r->metadata_directory = binary_of(log_manager_metadata_directory_id(m->node->logs));
    if (m->node->config->rack != NULL)
        r->rack = (char *)(uintptr_t)m->node->config->rack;
    fill_endpoints(m, o, r);
    fill_directories(m, o, r);
    fill_features(m, o, r);
    o->proposal.command->body_case = META_COMMAND__BODY_REGISTER_BROKER;
    o->proposal.command->register_broker = r;
    raft_node_propose(m->node->raft, &o->proposal);
}

static void on_unfenced(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->owner;
    enum err e = p->err != ERR_NONE ? p->err : (enum err)p->outcome->error;

    if (e == ERR_NONE) {
        m->step = STEP_ADOPTING;
        atomic_store(&m->serving, true); /* a fence from now on is the controller's to lift */
        raft_node_beat(m->node->raft);
        wait_for_replicas(m);
    } else {
        log_warn(m->node->logger, "node",
                 "the controller refused to unfence this node: %s; registering again", err_name(e));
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
static bool is_epoch_ahead(void *ctx, struct replica *r)
{
    const struct epochs_ahead *a = ctx;
    const struct log_identity *id = log_identity(replica_log(r));
    const struct topic_image *t = image_topic_by_id(a->image, &id->topic_id);
    const struct partition_image *p = t != NULL ? topic_partition(t, id->partition) : NULL;

    return p != NULL && log_latest_epoch(replica_log(r)) > p->leader_epoch;
}

static void add_epoch_ahead(void *ctx, struct replica *r)
{
    const struct epochs_ahead *a = ctx;
    struct own_proposal *o = a->proposal;
    MetaUnfenceBroker *u = o->proposal.command->unfence_broker;
    const struct log_identity *id = log_identity(replica_log(r));
    int32_t latest = log_latest_epoch(replica_log(r));
    struct uuid *topic_id;
    MetaUnfenceBroker__Epoch *e;

    if (!is_epoch_ahead(ctx, r)) /* the log was truncated meanwhile */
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
    struct own_proposal *o = own_new(m->node, m, NODE_LANE_REPLICAS, on_unfenced);
    MetaUnfenceBroker *u = own_array(o, 1, sizeof *u);

    meta_unfence_broker__init(u);
    u->node = m->node->config->node_id;
    u->broker_epoch = node_broker_epoch(m->node);
    u->lost_leader_epoch = adopt_join_begin(&m->adopt, image);
    o->proposal.command->body_case = META_COMMAND__BODY_UNFENCE_BROKER;
    o->proposal.command->unfence_broker = u;
    if (image_feature(image, "fluxmq.version") >= EPOCHS_LEVEL)
        replica_manager_each_if(m->node->replicas, is_epoch_ahead, add_epoch_ahead,
                                &(struct epochs_ahead){o, image});
    image_unref(image);
    raft_node_propose(m->node->raft, &o->proposal);
}

/* ---- joining: one step after the other, on the meta thread ---- */

#define REPORTS_WAIT_NS UINT64_C(2000000000)
#define REPORTS_POLL_NS UINT64_C(5000000)

/* The leader of a tiered partition may need the bucket first, which only a member uses. */
static bool owes_log_report(const struct image *i, int32_t node)
{
    if (image_feature(i, "fluxmq.version") < LOG_LOSS_LEVEL)
        return false;
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        if (tier_table_topic(image_tiers(i), &t->id) != NULL)
            continue;
        for (int32_t k = 0; k < t->partition_count; k++) {
            const struct partition_image *p = topic_partition(t, k);

            if (p->leader == node && p->leader_recovery == LEADER_RECOVERING)
                return true;
        }
    }
    return false;
}

/* After a power failure, a node should not call itself ready while it still refuses records (R26).
 * Returns whether the step will be repeated. */
static bool waits_for_log_reports(struct membership *m)
{
    struct image *i = image_slot_acquire(&m->node->images);
    uint64_t now_ns = env_now_ns(m->node->env);
    bool owes = owes_log_report(i, m->node->config->node_id);

    image_unref(i);
    if (owes && m->reports_until_ns == 0)
        m->reports_until_ns = now_ns + REPORTS_WAIT_NS;
    if (!owes && m->reports_until_ns != 0) {
        m->reports_until_ns = 0;
        transitions_after(m->node->transitions, m->node->meta_loop, &m->replicas_followed);
        return true;
    }
    if (now_ns >= m->reports_until_ns)
        return false;
    loop_timer_set(&m->retry, now_ns + REPORTS_POLL_NS);
    return true;
}

#define CONTROLLER_WAIT_NS UINT64_C(10000000000)
#define CONTROLLER_POLL_NS UINT64_C(20000000)

/* In a new or recovered cluster, a broker can be faster than its controller, whose registration has
 * the keys that the broker inherits. Returns whether the step will be repeated. */
static bool waits_for_controller(struct membership *m)
{
    struct quorum_view quorum;

    if (!config_controller_is_elsewhere(m->node->config))
        return false;
    raft_node_quorum(m->node->raft, &quorum);

    struct image *i = image_slot_acquire(&m->node->images);
    bool is_missing = quorum.leader_id >= 0 && image_broker(i, quorum.leader_id) == NULL;

    image_unref(i);
    if (!is_missing)
        return false;

    uint64_t now_ns = env_now_ns(m->node->env);

    if (m->controller_until_ns == 0)
        m->controller_until_ns = now_ns + CONTROLLER_WAIT_NS;
    if (now_ns >= m->controller_until_ns) {
        log_warn(m->node->logger, "node",
                 "controller %d has not registered yet; until it does, keys of its file such as "
                 "delete.topic.enable have no effect on this broker",
                 quorum.leader_id);
        return false;
    }
    loop_timer_set(&m->retry, now_ns + CONTROLLER_POLL_NS);
    return true;
}

static void step(struct membership *m)
{
    if (m->ended)
        return;
    switch (m->step) {
    case STEP_REGISTERING:
        register_broker(m);
        return;
    case STEP_UNFENCING:
        if (waits_for_controller(m))
            return;
        replica_reports_all_offline(&m->reports);
        unfence_broker(m);
        return;
    case STEP_ADOPTING:
        if (adopt_join_step(&m->adopt))
            return;
        m->step = STEP_REPORTING;
        __attribute__((fallthrough));
    case STEP_REPORTING:
        if (waits_for_log_reports(m))
            return;
        m->step = STEP_MEMBER;
        if (log_manager_late_path(m->node->logs) != NULL)
            replica_reports_tick(&m->reports); /* LD4: some replicas lead only after this report */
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

static void on_adopt_applied(struct adopt_join *a)
{
    wait_for_replicas(CONTAINER_OF(a, struct membership, adopt));
}

static void on_adopt_refused(struct adopt_join *a)
{
    try_again(CONTAINER_OF(a, struct membership, adopt));
}

static void on_adopt_failed(struct adopt_join *a, enum err e, const char *why)
{
    failed(CONTAINER_OF(a, struct membership, adopt), e, why);
}

/* ---- late directories ---- */

static void on_directory_added(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->owner;
    enum err e = p->err != ERR_NONE ? p->err : (enum err)p->outcome->error;

    own_free(o);
    if (m->ended)
        return;
    m->arrival.state = e == ERR_NONE ? ARRIVAL_NONE : ARRIVAL_UNTOLD;
    if (e != ERR_NONE) {
        log_warn(m->node->logger, "node",
                 "the controller has not registered the log directory %s: %s; retrying",
                 m->node->config->log_dirs[m->arrival.index], err_name(e));
        return;
    }
    log_manager_on_dir_registered(m->node->logs, m->arrival.index);
    replica_reports_on_topics_changed(&m->reports);
    m->kept_reports.is_due = true; /* its kept entries were left out so far */
    dir_mover_resume(m->node->dir_mover);
}

/* The replicas that recovery found broken are reported first, as before the node is unfenced. */
static void add_directory(struct membership *m)
{
    struct own_proposal *o = own_new(m->node, m, NODE_LANE_REPLICAS, on_directory_added);
    MetaAddDirectory *c = own_array(o, 1, sizeof *c);

    replica_reports_all_offline(&m->reports);
    meta_add_directory__init(c);
    c->node = m->node->config->node_id;
    c->broker_epoch = node_broker_epoch(m->node);
    c->life = life_of(m, o, m->arrival.index);
    c->is_last = log_manager_late_path(m->node->logs) == NULL;
    o->proposal.command->body_case = META_COMMAND__BODY_ADD_DIRECTORY;
    o->proposal.command->add_directory = c;
    m->arrival.state = ARRIVAL_BUSY;
    raft_node_propose(m->node->raft, &o->proposal);
}

static void on_admitted(struct message *msg)
{
    struct membership *m = CONTAINER_OF(msg, struct membership, arrival.admitted);

    if (!m->ended)
        add_directory(m);
}

static void follow_late_directories(struct membership *m)
{
    struct arrival *a = &m->arrival;

    if (m->leaving.begun || m->node->config->log_dir_count == 1)
        return;
    log_manager_watch_start(m->node->logs);
    if (a->state == ARRIVAL_UNTOLD)
        add_directory(m);
    if (a->state != ARRIVAL_NONE || (a->index = log_manager_find_arrived(m->node->logs)) < 0)
        return;
    a->state = ARRIVAL_BUSY;
    a->admitted.run = on_admitted;
    transitions_admit(m->node->transitions, a->index);
    transitions_after(m->node->transitions, m->node->meta_loop, &a->admitted);
}

/* ---- while it is a member ---- */

void membership_tick(struct membership *m)
{
    follow_late_directories(m);
    replica_reports_tick(&m->reports);
    removal_offsets_tick(m->removal_offsets);
    kept_reports_tick(&m->kept_reports);
    adopt_join_tick(&m->adopt);
}

void membership_on_topics_changed(struct membership *m)
{
    replica_reports_on_topics_changed(&m->reports);
}

void membership_report_offline(void *ctx, const struct log_identity *id, const char *why)
{
    struct membership *m = ctx;

    replica_reports_offline(&m->reports, id, why);
}

void membership_propose_isr(void *ctx, const struct log_identity *id, const struct effect *e)
{
    struct membership *m = ctx;

    isr_proposer_add(&m->proposer, id, e);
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
    else if (elapsed_ns(now_ns, m->leaving.leader_seen_ns) >= LEADERLESS_NS)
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
    log_info(m->node->logger, "node",
             "controlled shutdown: gave up the leadership of %lld partitions", (long long)l->led);
    l->handed_over = true;
    l->deadline_ns = env_now_ns(m->node->env) + LINGER_NS;
}

static void on_leave_outcome(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct membership *m = o->owner;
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
    o = own_new(m->node, m, NODE_LANE_SELF, on_leave_outcome);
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
    replica_reports_init(&m->reports, n);
    isr_proposer_init(&m->proposer, n);
    m->adopt = (struct adopt_join){.node = n,
                                   .on_applied = on_adopt_applied,
                                   .on_refused = on_adopt_refused,
                                   .on_failed = on_adopt_failed};
    return m;
}

void membership_free(struct membership *m)
{
    adopt_join_deinit(&m->adopt);
    kept_reports_deinit(&m->kept_reports);
    removal_offsets_free(m->removal_offsets);
    free(m);
}

void membership_attach(struct membership *m, struct loop *meta_loop)
{
    m->adopt.had_no_cluster_id = log_manager_cluster_id(m->node->logs)[0] == '\0';
    loop_timer_init(&m->retry, meta_loop, on_retry);
    replica_reports_attach(&m->reports, meta_loop);
    isr_proposer_attach(&m->proposer, meta_loop);
    m->removal_offsets = removal_offsets_new(m->node);
    m->kept_reports.node = m->node;
    loop_timer_init(&m->leaving.timer, meta_loop, on_leave_tick);
}

void membership_join(struct membership *m)
{
    m->step = STEP_REGISTERING;
    m->adopt.adopting = m->node->config->adopt_log_dirs;
    step(m);
}

void membership_end(struct membership *m)
{
    m->ended = true;
    loop_timer_stop(&m->retry);
    replica_reports_end(&m->reports);
    isr_proposer_end(&m->proposer);
}

const struct uuid *membership_incarnation(const struct membership *m)
{
    return &m->incarnation;
}

bool membership_is_serving(const struct membership *m)
{
    return atomic_load(&m->serving);
}
