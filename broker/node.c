#include "broker/node.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/cluster/address_warnings.h"
#include "broker/cluster/cluster_metrics.h"
#include "broker/cluster/disk_metrics.h"
#include "broker/cluster/stale_metrics.h"
#include "broker/config/config_authorizer.h"
#include "broker/config/config_controller.h"
#include "broker/config/config_keys.h"
#include "broker/events/journal.h"
#include "broker/events/node_watch.h"
#include "broker/events/recorder.h"
#include "broker/groups/group_service.h"
#include "broker/handlers/api_table.h"
#include "broker/healing/agent.h"
#include "broker/healing/healer.h"
#include "broker/links/dead_letter_client.h"
#include "broker/links/links.h"
#include "broker/network/acceptor.h"
#include "broker/network/load_metrics.h"
#include "broker/network/request_metrics.h"
#include "broker/groups/coordinator.h"
#include "broker/replicas/dir_mover.h"
#include "broker/replicas/dir_refill.h"
#include "broker/replicas/dir_rules.h"
#include "broker/share/share_leader.h"
#include "broker/share/share_sessions.h"
#include "broker/share/share_store_service.h"
#include "broker/share/share_stores.h"
#include "broker/tier/tier.h"
#include "broker/txn/txn_service.h"
#include "broker/config/config_tier.h"
#include "broker/config/config_tier_store.h"
#include "broker/config/config_tls.h"
#include "broker/config/config_authorizer.h"
#include "broker/config/config_bitnami.h"
#include "broker/config/config_dynamic.h"
#include "broker/config/config_workers.h"
#include "broker/context/backup_slot.h"
#include "broker/context/features.h"
#include "broker/replicas/fetchers.h"
#include "broker/groups/group_metrics.h"
#include "broker/cluster/marker_writer.h"
#include "broker/cluster/initial_users.h"
#include "broker/cluster/membership.h"
#include "broker/cluster/meta_turns.h"
#include "broker/cluster/name_wait.h"
#include "broker/cluster/offset_export.h"
#include "broker/cluster/peer_names.h"
#include "broker/cluster/unknown_txns.h"
#include "broker/cluster/quorum_setup.h"
#include "broker/registry/registry.h"
#include "broker/registry/schema_cache.h"
#include "broker/replicas/load_report.h"
#include "broker/replicas/partition_metrics.h"
#include "broker/replicas/repairer.h"
#include "broker/replicas/salvage_rules.h"
#include "broker/replicas/scrubber.h"
#include "broker/replicas/transitions.h"
#include "broker/security/sasl_service.h"
#include "broker/tls/tls_http.h"
#include "broker/security/audit.h"
#include "broker/security/quota_buckets.h"
#include "broker/tls/tls_listeners.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/acl_table.h"
#include "raft-meta/image/commit_history.h"
#include "raft-meta/image/kept_table.h"
#include "raft-meta/image/tier_delta.h"
#include "raft-meta/quorum/raft_feed.h"
#include "replication/fetch_memo.h"
#include "replication/replica_job.h"
#include "storage/dir/log_dir_health.h"
#include "storage/dir/log_late.h"
#include "storage/dir/log_placement.h"

#define REPLICA_TICK_NS    1000000000u
#define REPLICA_SLICE_NS   1000000u /* others on the meta thread have their turn */
#define CONNECT_TIMEOUT_NS 2000000000u
#define OVERRIDES          "max.connections.per.ip.overrides"
#define LOOKUP_RETRY_NS    60000000000u
#define START_PATIENCE_MS  5000 /* for a stalled log directory */
#define START_WATCH_NS     100000000u
#define RAFT_BALLAST_BYTES (16ll * 1024 * 1024)

struct node_private {
    _Atomic uint64_t
        quorum_reserve_bytes; /* the quorum sets it, the log directories keep it free */
    struct node_options options;
    struct node *node;
    struct acceptor *acceptor;
    struct membership *membership;
    struct name_wait name_wait;
    struct meta_turns meta_turns;
    struct cluster_metrics *cluster_metrics;
    struct partition_metrics *partition_metrics;
    struct load_metrics *load_metrics;
    struct stale_metrics *stale_metrics;
    struct marker_writer *markers;
    struct unknown_txns *unknown_txns;
    struct offset_export *offset_export;
    struct node_watch *watch;
    struct healer *healer;
    /* start, on the meta thread */
    struct message raft_ready, logs_ready, listening, stop;
    bool raft_is_ready, logs_are_ready, stopping;
    struct loop_timer start_watch; /* runs until the node joins, if it has several directories */
    bool has_initial_users;        /* and this is the first start, or its variables name them */
    bool reports_configs;          /* the stored ones have been reported, so changes are */
    atomic_bool stop_is_asked;
    bool logs_are_closing; /* nobody may ask them any more */
    /* max.connections.per.ip.overrides as last looked up */
    char *overrides;
    bool overrides_wait;
    uint64_t overrides_again_ns; /* a host had no address; 0: all had */
    struct loop_timer tick;
    uint64_t chores_ns; /* when the tick next does more than a round over the replicas */
    bool is_tick_early; /* it comes before that time */
    /* stop */
    struct message export_over, links_over, tier_over, registry_over, events_over, repairer_over;
    struct message scrubber_over, fetchers_over, raft_closed, workers_quiet, transitions_over;
    struct message samples_over;
    struct message dir_mover_over;
    struct message healer_over, healing_over;
    _Atomic int quiet_workers;
    struct job close_logs;
    struct file *metadata_lock; /* raft writes there until it is closed */
};

/* ---- start: one step after the other, on the meta thread ---- */

static enum log_claim claim_folder(void *ctx, const struct log_identity *id, struct uuid *right_id)
{
    struct node *n = ctx;
    struct image *i = image_slot_acquire(&n->images);
    enum log_claim claim = transitions_claim(i, n->config->node_id, id, right_id);

    image_unref(i);
    return claim;
}

static enum salvage_cause stray_cause(void *ctx, const struct salvage_manifest *m)
{
    struct node *n = ctx;
    struct image *i = image_slot_acquire(&n->images);
    enum salvage_cause cause = salvage_rules_stray_cause(i, n->config->node_id, m);

    image_unref(i);
    return cause;
}

static void start_failed(void *ctx, enum err e, const char *why)
{
    struct node *n = ctx;

    n->private->options.on_failed(n->private->options.ctx, e, why);
}

/* Image and logs are there: folders that the image does not know make way before one of the same
 * name is made [H19]; those that are to be adopted it comes to know first. */
static void join(struct node *n)
{
    struct node_private *p = n->private;

    dir_rules_settle_copies(n);
    log_placement_clear_unfinished(n->logs);
    if (!n->config->adopt_log_dirs)
        log_manager_set_aside_strays(n->logs, claim_folder, n);
    transitions_begin(n->transitions);
    membership_join(p->membership);
}

/* Below the level, the cluster would take the replicas of a late directory for lost. */
static bool waits_for_late_dir(struct node *n)
{
    for (int index; (index = log_manager_find_arrived(n->logs)) >= 0;)
        log_manager_admit(n->logs, index, NULL, NULL);

    struct image *i = image_slot_acquire(&n->images);
    bool has_level = image_feature(i, "fluxmq.version") >= LATE_DIRECTORY_LEVEL;

    image_unref(i);
    return log_manager_late_path(n->logs) != NULL &&
           (!has_level || !log_manager_has_open_dir(n->logs));
}

static void join_when_loaded(struct node *n)
{
    struct node_private *p = n->private;

    if (!p->raft_is_ready || !p->logs_are_ready || waits_for_late_dir(n))
        return;
    loop_timer_stop(&p->start_watch);
    name_wait_begin(&p->name_wait);
    if (atomic_load(&n->awaits_name) && !p->name_wait.has_joined)
        acceptor_turn_away(p->acceptor);
}

static void on_start_watch(struct loop_timer *t)
{
    struct node *n = CONTAINER_OF(t, struct node_private, start_watch)->node;

    loop_timer_set(t, env_now_ns(n->env) + START_WATCH_NS);
    log_manager_watch_start(n->logs);
    join_when_loaded(n);
}

static void report_metadata(struct node *n)
{
    struct image *i = image_slot_acquire(&n->images);
    struct cluster_counts counts;

    cluster_count(i, n->config->node_id, &counts);
    log_info(n->logger, "node", "cluster metadata: %d topics, %" PRId64 " partitions, %d brokers",
             image_topic_count(i), image_partition_count(i),
             (int)(counts.active_brokers + counts.fenced_brokers));
    quorum_warn_of_non_voters(n->config, i, n->logger);
    if (n->private->has_initial_users && user_table_count(image_users(i)) == 0)
        log_warn(n->logger, "node",
                 "this node was formatted with --add-scram or has KAFKA_CLIENT_USERS, but the "
                 "cluster has no SCRAM users, because a node without them has formed it; give the "
                 "users to every voter");
    if (!config_has_authorizer(n->config) && acl_table_count(image_acls(i)) > 0)
        log_warn(n->logger, "node",
                 "the cluster's %d ACLs have no effect on this node, because it has no authorizer, "
                 "so every client may do everything; add --enable-acl or set authorizer.class.name",
                 (int)acl_table_count(image_acls(i)));
    config_report_dynamic(n->config, NULL, i, n->logger);
    config_controller_report(n->config, NULL, i, n->logger);
    n->private->reports_configs = true;
    image_unref(i);
}

static void on_joined(void *ctx)
{
    struct node *n = ctx;
    struct node_private *p = n->private;

    if (n->config->adopt_log_dirs)
        log_manager_set_aside_strays(n->logs, claim_folder, n);
    report_metadata(n);
    log_manager_start(n->logs);
    dir_mover_start(n->dir_mover);
    marker_writer_start(p->markers);
    links_start(n->links);
    tier_start(n->tier);
    share_stores_start(n);
    /* The node is ready before any client gets a response, because main.c skips the clean stop if
     * a signal arrives while the node is not ready. */
    atomic_store(&n->ready, true);
    acceptor_start(p->acceptor);
    if (n->scrubber != NULL)
        scrubber_start(n->scrubber);
    loop_timer_set(&p->tick, env_now_ns(n->env) + REPLICA_TICK_NS);
    node_watch_tick(p->watch);
    loop_on_turn_end(n->meta_loop, meta_turns_on_turn_end, &p->meta_turns);
    p->options.on_ready(p->options.ctx);
}

/* A host without an address may have one later; but whoever starts a node with a wrong name in its
 * file is told at once. What the cluster has stored never keeps a node from starting. */
static void on_overrides(void *ctx, const char *unknown)
{
    struct node *n = ctx;
    struct node_private *p = n->private;
    bool of_file = str_eq_lit(config_value(n->config, NULL, OVERRIDES), p->overrides);

    p->overrides_wait = false;
    p->overrides_again_ns = unknown[0] != '\0' ? env_now_ns(n->env) + LOOKUP_RETRY_NS : 0;
    if (p->stopping)
        return;
    if (unknown[0] != '\0' && !p->raft_is_ready && of_file) {
        struct errmsg why;

        errmsg_set(&why, OVERRIDES ": found %s, expected a host name that resolves", unknown);
        start_failed(n, ERR_CONFIG, why.text);
        return;
    }
    if (unknown[0] != '\0')
        log_warn(n->logger, "node",
                 OVERRIDES ": cannot resolve %s, so max.connections.per.ip applies to it until a "
                           "later lookup succeeds",
                 unknown);
    if (!p->raft_is_ready) {
        p->raft_is_ready = true;
        join_when_loaded(n);
    }
}

static void follow_overrides(struct node *n, const struct image *i)
{
    struct node_private *p = n->private;
    struct str list = config_value(n->config, i, OVERRIDES);
    bool again = p->overrides_again_ns != 0 && env_now_ns(n->env) >= p->overrides_again_ns;

    if (p->overrides_wait || (p->overrides != NULL && str_eq_lit(list, p->overrides) && !again))
        return;
    free(p->overrides);
    p->overrides = xcalloc(1, (size_t)list.len + 1);
    memcpy(p->overrides, list.ptr, (size_t)list.len);
    p->overrides_wait = true;
    connection_limits_override(&n->connections, n->meta_loop, str_from(p->overrides), on_overrides,
                               n);
}

static void set_tick(struct node_private *p, uint64_t now_ns)
{
    uint64_t usual_ns = elapsed_ns(p->chores_ns, now_ns);
    uint64_t wait_ns = replica_manager_tick_interval_ns(p->node->replicas, usual_ns);

    p->is_tick_early = wait_ns < usual_ns;
    loop_timer_set(&p->tick, now_ns + wait_ns);
}

static void on_tick(struct loop_timer *t)
{
    struct node_private *p = CONTAINER_OF(t, struct node_private, tick);
    int64_t lag_max_ms = config_number(p->node->config, NULL, "replica.lag.time.max.ms");

    replica_manager_set_disk_stall(p->node->replicas, log_manager_disk_stall_ns(p->node->logs));
    if (!replica_manager_tick(p->node->replicas, ns_of_ms(lag_max_ms))) {
        loop_timer_set(t, env_now_ns(p->node->env) + REPLICA_SLICE_NS);
        return;
    }
    if (p->is_tick_early) {
        set_tick(p, env_now_ns(p->node->env));
        return;
    }

    struct image *i = image_slot_acquire(&p->node->images);

    follow_overrides(p->node, i);
    peer_names_refresh(p->node, i);
    share_leader_tick(p->node, i);
    share_stores_tick(p->node, i);
    dir_refill_tick(p->node->dir_refill, i);
    dir_mover_tick(p->node->dir_mover, i);
    image_unref(i);
    transitions_retry(p->node->transitions, env_now_ns(p->node->env));
    membership_tick(p->membership);
    load_report_tick(p->node->load_report);
    marker_writer_tick(p->markers);
    unknown_txns_tick(p->unknown_txns);
    offset_export_tick(p->offset_export);
    healer_tick(p->healer);
    node_watch_tick(p->watch);
    backup_slot_tick(p->node->backup_slot, env_now_ns(p->node->env));
    p->chores_ns = env_now_ns(p->node->env) + REPLICA_TICK_NS;
    set_tick(p, p->chores_ns - REPLICA_TICK_NS);
}

/* A cluster whose features are of a newer software is not for this one. */
static bool knows_features(void *ctx, const struct image *i, struct errmsg *why)
{
    const struct node *n = ctx;
    const struct feature_image *finalized;
    int32_t count = image_features(i, &finalized);

    for (int32_t k = 0; k < count; k++) {
        int16_t max = 0;

        for (int32_t s = 0; s < SUPPORTED_FEATURE_COUNT; s++) {
            if (str_eq_lit(finalized[k].name, n->features[s].name))
                max = n->features[s].max;
        }
        if (finalized[k].level <= max)
            continue;
        errmsg_set(why,
                   "this cluster has finalized %.*s %d, but this version of fluxmq (" FLUXMQ_VERSION
                   ") supports only levels up to %d; upgrade this node to the version that the "
                   "other nodes run",
                   STR_ARG(finalized[k].name), finalized[k].level, max);
        return false;
    }
    return true;
}

/* The id in the directories outranks CLUSTER_ID: older versions ignored that variable. */
static const char *cluster_id_to_form_with(const struct node *n)
{
    const char *stored = log_manager_cluster_id(n->logs);

    return stored[0] == '\0' && n->config->cluster_id != NULL ? n->config->cluster_id : stored;
}

static void on_certificates_loaded(void *ctx, enum err e, const char *why)
{
    struct node *n = ctx;
    struct image *i = image_slot_acquire(&n->images);

    if (e != ERR_NONE)
        start_failed(n, e, why);
    else
        follow_overrides(n, i); /* then this part of the start is over */
    image_unref(i);
}

static void on_raft_ready(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, raft_ready);
    struct node *n = p->node;
    struct image *i = image_slot_acquire(&n->images);
    struct str cluster_id = image_cluster_id(i);
    char text[64];
    struct errmsg why;

    (void)snprintf(text, sizeof text, "%.*s", STR_ARG(cluster_id));
    if (n->config->cluster_id != NULL && strcmp(n->config->cluster_id, text) != 0)
        log_warn(n->logger, "node",
                 "CLUSTER_ID is %s, but this node's data belongs to cluster %s and keeps that id; "
                 "correct the variable before you start a node with empty directories",
                 n->config->cluster_id, text);
    if (log_manager_set_cluster_id(n->logs, text, &why) != ERR_NONE)
        start_failed(n, ERR_IO, why.text);
    else if (n->tls != NULL)
        tls_listeners_settle(n->tls, on_certificates_loaded, n);
    else
        on_certificates_loaded(n, ERR_NONE, NULL);
    image_unref(i);
}

static void on_logs_ready(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, logs_ready);

    p->logs_are_ready = true;
    node_watch_on_logs_open(p->watch, p->options.software);
    join_when_loaded(p->node);
}

static void on_delta(void *ctx, const struct image_delta *delta)
{
    struct node *n = ctx;
    bool topics_changed = !tier_delta_only_advances(delta);

    transitions_push(n->transitions, delta);
    links_on_delta(n->links, delta);
    tier_on_delta(n->tier, delta);
    peer_names_on_delta(n, delta);
    if (delta->config_count > 0 && n->private->raft_is_ready)
        follow_overrides(n, delta->after);
    if (delta->config_count > 0)
        tls_listeners_reload(n->tls);
    if (delta->config_count > 0)
        dir_mover_on_configs(n->dir_mover, delta->after);
    if (delta->config_count > 0 && n->private->reports_configs)
        config_report_dynamic(n->config, delta->before, delta->after, n->logger);
    if (delta->brokers_changed && n->private->reports_configs)
        config_controller_report(n->config, delta->before, delta->after, n->logger);
    if (delta->brokers_changed)
        warn_of_shared_addresses(n, membership_incarnation(n->private->membership), delta);
    if (topics_changed)
        membership_on_topics_changed(n->private->membership);
    if (topics_changed)
        share_leader_on_topics_changed(n);
    if (topics_changed || delta->brokers_changed)
        marker_writer_on_leaders(n->private->markers);
    for (int i = 0; delta->coordinators_changed && i < n->worker_count; i++)
        coordinator_shards_moved(n->workers[i]->coordinator);
}

static void on_replica_moved(struct node *n)
{
    membership_on_topics_changed(n->private->membership);
}

static void on_txns(void *ctx, const struct image *before, const struct image *after)
{
    struct node *n = ctx;

    marker_writer_on_txns(n->private->markers, image_txns(before), after);
    txn_service_on_image(n);
}

static void on_voter_link(void *ctx, int32_t node_id, bool up)
{
    struct node *n = ctx;

    if (up)
        lost_links_on_heard(&n->lost_links, node_id);
    else
        lost_links_on_lost(&n->lost_links, node_id, env_now_ns(n->env));
}

static void on_healing(void *ctx, int32_t from, const struct peer_healing_frame *frame)
{
    struct node *n = ctx;

    healing_agent_on_frame(n->healing, from, frame);
    healer_on_frame(n->private->healer, from, frame);
}

static enum err on_note_raft_files(void *ctx, struct errmsg *why)
{
    struct node *n = ctx;

    return log_manager_note_raft_files(n->logs, why);
}

/* What a heartbeat vouches for beside the meta thread, which sends it [H9]. */
static void vitals(void *ctx, struct node_vitals *out)
{
    struct node *n = ctx;
    uint64_t now_ns = env_now_ns(n->env);
    bool has_logs = !n->private->logs_are_closing; /* heartbeats go on until raft is closed */

    *out = (struct node_vitals){.disk_age_ns = has_logs ? log_manager_disk_stall_ns(n->logs) : 0,
                                .serving = membership_is_serving(n->private->membership)};
    for (int i = 0; i < n->worker_count; i++) {
        uint64_t began_ns = loop_turn_began_ns(n->workers[i]->loop);

        if (began_ns != 0 && now_ns > began_ns)
            out->turn_age_ns = MAX(out->turn_age_ns, now_ns - began_ns);
    }
}

static int directory_vitals(void *ctx, bool is_urgent, struct directory_vitals *out)
{
    struct node *n = ctx;

    if (n->private->logs_are_closing || node_broker_epoch(n) < 0)
        return 0;

    int count = log_manager_measured_count(n->logs);

    for (int i = 0; i < count; i++)
        (void)log_manager_measure(n->logs, i, &out[i]);
    log_manager_probe(n->logs, is_urgent);
    return count;
}

static int64_t balance_interval_ms(const struct config *c)
{
    if (!str_eq_lit(config_value(c, NULL, "auto.leader.rebalance.enable"), "true"))
        return 0;
    return MIN(config_number(c, NULL, "leader.imbalance.check.interval.seconds"),
               (int64_t)INT32_MAX) *
           1000;
}

/* -1: last known members never lead. */
static int64_t recovery_wait_ms(const struct config *c)
{
    return MIN(config_number(c, NULL, "unclean.recovery.wait.ms"), (int64_t)INT32_MAX);
}

static void fill_raft_options(struct node *n, struct raft_node_options *o)
{
    const struct config *c = n->config;
    const struct listener_config *l = config_controller_listener(c);
    struct topic_settings defaults;

    config_topic_settings(c, NULL, STR_NULL, &defaults);
    *o = (struct raft_node_options){
        .env = n->env,
        .loop = n->meta_loop,
        .logger = n->logger,
        .dir = c->metadata_log_dir,
        .node_id = c->node_id,
        .directory_id = *log_manager_metadata_directory_id(n->logs),
        .incarnation = *membership_incarnation(n->private->membership),
        .listen_host = c->hears_peers ? l->host : NULL,
        .listen_port = l != NULL ? l->port : 0,
        .replaces_voter = true,
        .joins_voters =
            str_eq_lit(config_value(c, NULL, "controller.quorum.auto.join.enable"), "true"),
        .secret = c->cluster_secret,
        .previous_secret = c->previous_secret,
        .allow_insecure_peers = c->allow_insecure_peers || config_tls_authenticates_peers(c),
        .layer = n->controller_layer,
        .cluster_id = cluster_id_to_form_with(n),
        .had_raft_files = log_manager_had_raft_files(n->logs),
        .ballast_bytes = RAFT_BALLAST_BYTES,
        .reserve_bytes = &n->private->quorum_reserve_bytes,
        .election_timeout_ms = c->election_timeout_ms,
        .heartbeat_ms = c->heartbeat_ms,
        .session_timeout_ms = c->broker_session_timeout_ms,
        .session_heartbeat_ms = c->broker_heartbeat_interval_ms,
        .fences_early = !config_is_set(c, "broker.session.timeout.ms") &&
                        !config_is_set(c, "broker.heartbeat.interval.ms"),
        .vitals = vitals,
        .directory_vitals = directory_vitals,
        .demotion_ms = (int32_t)config_number(c, NULL, "log.dir.demotion.ms"),
        .balance_interval_ms = balance_interval_ms(c),
        .recovery_wait_ms = recovery_wait_ms(c),
        .recovery_is_manual =
            str_eq_lit(config_value(c, NULL, "unclean.recovery.strategy"), "none"),
        .unclean_leader_election = defaults.unclean_leader_election,
        .disk_new = n->private->options.raft_disk_new,
        .disk_ctx = n->private->options.raft_disk_ctx,
        .slot = &n->images,
        .watcher = node_watch_watcher(n->private->watch),
        .on_delta = on_delta,
        .on_txns = on_txns,
        .on_voter_link = on_voter_link,
        .on_healing = on_healing,
        .knows_features = knows_features,
        .on_note_raft_files = on_note_raft_files,
        .on_fatal = start_failed,
        .ctx = n,
    };
    if (n->private->options.uv_loop != NULL)
        o->uv_loop = n->private->options.uv_loop(n->meta_loop);
}

/* An adopted directory may hold first users whose passwords were changed in Kafka since. */
static enum err start_raft(struct node *n, struct raft_node_options *o, struct errmsg *why)
{
    struct initial_users *users = initial_users_new();
    enum err e =
        initial_users_load(users, n->env, n->logger, o->dir, !n->config->adopt_log_dirs, why);
    const struct config_scram_user *configured = config_scram_users(n->config);

    for (; e == ERR_NONE && configured != NULL; configured = configured->next)
        e = initial_users_add_configured(users, n->env, configured, why);
    n->private->has_initial_users =
        (users->count > 0 && !o->had_raft_files) || config_scram_users(n->config) != NULL;
    o->form_users = initial_users_command(users, n->env);
    if (e == ERR_NONE || o->had_raft_files)
        e = raft_node_new(o, n->meta_loop, &n->private->raft_ready, &n->raft, why);
    initial_users_free(users);
    return e;
}

static void on_listening(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, listening);
    struct node *n = p->node;
    struct quorum_setup setup;
    struct raft_node_options o;
    struct errmsg why = {""};
    struct feature_image features[SUPPORTED_FEATURE_COUNT];
    /* [H6]: one cluster-wide value, which what forms the cluster begins with. */
    const struct config_entry configs[] = {
        {STR_LIT("min.insync.replicas"), config_value(n->config, NULL, "min.insync.replicas")},
        /* The key's default is for a cluster that was upgraded. */
        {STR_LIT(KEPT_RETENTION_KEY), STR_LIT("86400000")}};

    if (acceptor_error(p->acceptor) != NULL) {
        start_failed(n, ERR_IO, acceptor_error(p->acceptor));
        return;
    }
    fill_raft_options(n, &o);
    for (int32_t i = 0; i < SUPPORTED_FEATURE_COUNT; i++)
        features[i] = (struct feature_image){.name = str_from(n->features[i].name),
                                             .level = n->features[i].max};
    o.form_features = features;
    o.form_feature_count = SUPPORTED_FEATURE_COUNT;
    o.form_configs = configs;
    o.form_config_count = config_is_set(n->config, KEPT_RETENTION_KEY) ? 1 : 2;

    enum err e = quorum_setup(n->config, &setup, &o, &why);

    if (e == ERR_NONE)
        e = start_raft(n, &o, &why);
    if (e != ERR_NONE) {
        start_failed(n, e, why.text);
        return;
    }
    if (p->options.stream_detach != NULL) {
        acceptor_take_controller_clients(p->acceptor, p->options.stream_detach);
        raft_feed_use_thread(n->raft, p->options.stream_detach);
    }
    node_watch_tick(p->watch);
    raft_node_register_metrics(n->raft, n->metrics);
    meta_turns_register(&p->meta_turns, n->env, n->metrics);
    p->cluster_metrics = cluster_metrics_new(n, p->options.software);
    stale_metrics_watch(p->stale_metrics, n->raft);
    disk_metrics_register(n);
    group_metrics_register(n);
    share_leader_register_metrics(n);
    txn_metrics_register(n);
}

static void on_meta_start(struct loop *loop, void *ctx)
{
    struct node *n = ctx;
    struct node_private *p = n->private;

    n->meta_loop = loop;
    p->watch = node_watch_new(n, membership_incarnation(p->membership));
    membership_attach(p->membership, loop);
    p->healer = healer_new(n);
    loop_timer_init(&p->tick, loop, on_tick);
    loop_timer_init(&p->start_watch, loop, on_start_watch);
    if (n->config->log_dir_count > 1)
        loop_timer_set(&p->start_watch, env_now_ns(n->env) + START_WATCH_NS);
}

static int64_t high_watermark(void *ctx, struct log *l)
{
    struct node *n = ctx;

    return replica_manager_high_watermark(n->replicas, l);
}

static bool cluster_offset(void *ctx, int64_t *offset_ms)
{
    struct node *n = ctx;
    struct image *i = image_slot_acquire(&n->images);
    bool is_allowed = image_feature(i, "fluxmq.version") >= ARRIVAL_RETENTION_LEVEL;

    image_unref(i);
    *offset_ms = cluster_time_now_ms(&n->images.time, 0);
    return is_allowed;
}

static enum err open_logs(struct node *n, struct errmsg *why)
{
    const struct config *c = n->config;
    struct topic_settings defaults;
    struct log_manager_options o = {
        .env = n->env,
        .logger = n->logger,
        .dirs = c->log_dirs,
        .dir_count = c->log_dir_count,
        .metadata_dir = c->metadata_log_dir,
        .node_id = c->node_id,
        .reserve_bytes = c->log_dir_reserve_bytes,
        .quorum_reserve_bytes = &n->private->quorum_reserve_bytes,
        .quorum_ballast_bytes = RAFT_BALLAST_BYTES,
        .recovery_threads_per_dir = c->recovery_threads_per_dir,
        .retention_check_ms = c->retention_check_ms,
        .checkpoint_interval_ms = c->checkpoint_interval_ms,
        .sync_behind_ms = 30000,
        .start_patience_ms = START_PATIENCE_MS,
        .write_back_unit_bytes = n->private->options.write_back_unit_bytes,
        .write_back_jobs_max = c->workers + 1, /* which leaves the sync pool two threads */
        .incarnation = *membership_incarnation(n->private->membership),
        .open_logs_max = n->private->options.descriptors / 4,
        .stray_cause = stray_cause,
        .high_watermark = high_watermark,
        .cluster_offset = cluster_offset,
        .ctx = n,
    };

    config_topic_settings(c, NULL, STR_NULL, &defaults);
    o.default_config = defaults.log;
    /* A log that waits for a late directory does not have its topic's retention yet. */
    o.default_config.retention_ms = o.default_config.retention_bytes = -1;
    return log_manager_new(&o, c->adopt_log_dirs, &n->logs, why);
}

/* Where nobody can join there is nobody to follow. */
static void start_fetchers(struct node *n)
{
    const struct config *c = n->config;
    struct loop *loops[WORKERS_MAX];
    int count = MIN(n->worker_count, WORKERS_MAX);

    /* Even a node without peers must salvage a damaged tail, or the partition stays offline. */
    n->repairer = repairer_new(n, n->workers[count - 1]->loop);
    if (c->is_alone && !c->hears_peers)
        return;
    for (int i = 0; i < count; i++)
        loops[i] = n->workers[i]->loop;
    n->fetchers = fetchers_new(&(struct fetchers_options){
        .env = n->env,
        .logger = n->logger,
        .replicas = n->replicas,
        .node_id = c->node_id,
        .loops = loops,
        .workers = n->workers,
        .loop_count = count,
        .shards = (int)config_number(c, NULL, "num.replica.fetchers"),
        .fetch = {.max_wait_ms =
                      fetchers_wait_ms((int32_t)config_number(c, NULL, "replica.fetch.wait.max.ms"),
                                       config_number(c, NULL, "replica.lag.time.max.ms")),
                  .min_bytes = (int32_t)config_number(c, NULL, "replica.fetch.min.bytes"),
                  .response_bytes_max =
                      (int32_t)config_number(c, NULL, "replica.fetch.response.max.bytes"),
                  .partition_bytes_max = (int32_t)config_number(c, NULL, "replica.fetch.max.bytes"),
                  .lagging_bytes_max =
                      (int32_t)config_number(c, NULL, "replica.fetch.lagging.max.bytes"),
                  .backoff_ns =
                      (uint64_t)config_number(c, NULL, "replica.fetch.backoff.ms") * 1000000u,
                  .request_timeout_ns =
                      (uint64_t)config_number(c, NULL, "replica.socket.timeout.ms") * 1000000u,
                  .serves_consumers = c->rack_aware_readers},
        .request_bytes_max = (size_t)c->socket_request_max_bytes,
        .connect_timeout_ns = CONNECT_TIMEOUT_NS,
        .lost_links = &n->lost_links,
        .reserved_port = c->reserved_port,
        .layer = n->inter_broker_layer,
        .login = n->sasl_login,
    });
    fetchers_register_metrics(n->fetchers, n->metrics);
    n->scrubber = scrubber_new(n, loops[count - 1]);
}

static void on_left(void *ctx);
static void on_worker_quiet(struct node *n);

static struct fetch_limits fetch_limits_of(const struct node_options *o)
{
    struct fetch_limits limits = fetch_limits_of_memory(o->memory_bytes);

    limits.slots = o->config->fetch_session_slots;
    return limits;
}

enum err node_start(const struct node_options *o, struct node **out, struct errmsg *why)
{
    struct node *n = xcalloc(1, sizeof *n);
    struct node_private *p = xcalloc(1, sizeof *p);

    CHECK((o->authorizer != NULL) == config_has_authorizer(o->config));
    CHECK((o->store != NULL) == config_has_tier(o->config));
    n->env = o->env;
    n->logger = o->logger;
    n->audit = o->audit;
    n->config = o->config;
    n->features = o->features != NULL ? o->features : supported_features;
    n->private = p;
    p->node = n;
    p->options = *o;
    n->group_part_bytes = o->group_part_bytes;
    n->fetch_memo_room = FETCH_MEMO_NODE_PARTITIONS_MAX;
    connection_limits_init(&n->connections, n->env);
    offences_init(&n->offences, n->env);
    image_slot_init(&n->images, n->env);
    n->commit_history =
        commit_history_new(n->env, (int)config_number(n->config, NULL, "group.offsets.history"));
    n->journal = journal_new(n->env, env_unix_ms(n->env));
    n->backup_slot = backup_slot_new(n->env);
    n->metrics = metrics_new(n->env);
    p->stale_metrics = stale_metrics_new(n->metrics, n->env);
    audit_register_metrics(n->audit, n->metrics);
    n->quota_buckets = quota_buckets_new(n->env);
    quota_buckets_register_metrics(n->quota_buckets, n->metrics);
    n->schemas = schema_cache_new(n->env, SCHEMA_CACHE_BYTES);
    n->registry = registry_new(n, o->authorizer);
    p->raft_ready.run = on_raft_ready;
    p->logs_ready.run = on_logs_ready;
    p->listening.run = on_listening;
    name_wait_init(&p->name_wait, n, join);
    n->connections.descriptors = o->descriptors;

    p->membership = membership_new(n, &(struct membership_options){.on_joined = on_joined,
                                                                   .on_left = on_left,
                                                                   .on_failed = start_failed,
                                                                   .ctx = n,
                                                                   .software = o->software});

    enum err e = tls_listeners_start(n, why);

    if (e == ERR_NONE)
        e = sasl_service_new(n, tls_http_call, why);
    if (e == ERR_NONE)
        e = open_logs(n, why);
    if (e != ERR_NONE)
        return e; /* the process ends */
    n->recorder = recorder_new(n, membership_incarnation(p->membership));
    n->replicas = replica_manager_new(&(struct replica_manager_options){
        .env = n->env,
        .logger = n->logger,
        .logs = n->logs,
        .node_id = n->config->node_id,
        .throttle_samples = config_number(n->config, NULL, "replication.quota.window.num"),
        .throttle_sample_ns =
            (uint64_t)config_number(n->config, NULL, "replication.quota.window.size.seconds") *
            1000000000u,
        .on_alter_isr = membership_propose_isr,
        .on_offline = membership_report_offline,
        .ctx = p->membership,
    });
    n->fetch_sessions = fetch_session_cache_new(n->env, fetch_limits_of(o));
    api_table_new_caches(n);
    n->transitions = transitions_new(n);
    n->dir_mover =
        dir_mover_new(n, load_be64(membership_incarnation(p->membership)->b), on_replica_moved);
    n->dir_refill = dir_refill_new(n);
    n->load_report = load_report_new(n);
    p->markers = marker_writer_new(n);
    p->unknown_txns = unknown_txns_new(n);
    p->offset_export = offset_export_new(n);
    n->healing = healing_agent_new(n);

    e = acceptor_new(n, &p->acceptor, why);
    if (e == ERR_NONE)
        e = env_loop_new(n->env, "fluxmq-meta", on_meta_start, n, &n->meta_loop, why);
    if (e != ERR_NONE)
        return e;

    const struct worker_options worker_options = {
        .apis = &api_table,
        .authorizer = o->authorizer,
        .services = {&group_service, &txn_service, &share_leader_service, &share_store_service,
                     &dead_letter_service},
        .on_quiet = on_worker_quiet,
        .stream_batch_new = o->stream_batch_new,
        .moves = o->moves};

    n->workers = xcalloc((size_t)n->config->workers, sizeof *n->workers);
    for (int i = 0; i < n->config->workers; i++) {
        e = worker_new(n, i, &worker_options, &n->workers[i], why);
        if (e != ERR_NONE)
            return e;
        n->worker_count++;
        worker_register_metrics(n->workers[i]);
    }
    for (int i = 0; i < n->worker_count; i++)
        worker_load_start(n->workers[i]);
    if (o->store != NULL)
        n->tier = tier_new(n, o->store, config_tier_store_prefix(n->config));
    start_fetchers(n);
    n->links = links_new(n);
    log_manager_register_metrics(n->logs, n->metrics);
    replica_manager_register_metrics(n->replicas, n->metrics);
    fetch_session_cache_register_metrics(n->fetch_sessions, n->metrics);
    n->share_sessions = share_sessions_new(n);
    p->partition_metrics = partition_metrics_new(n);
    p->load_metrics = load_metrics_new(n);
    request_metrics_register(n);
    dead_letters_register_metrics(n);

    *out = n;
    log_manager_open_all(n->logs, n->meta_loop, &p->logs_ready);
    acceptor_open(p->acceptor, &p->listening);
    return ERR_NONE;
}

/* ---- stop ---- */

static void on_events_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, events_over);

    if (p->metadata_lock != NULL)
        file_unref(p->metadata_lock);
    p->options.on_stopped(p->options.ctx);
}

static void on_raft_closed(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, raft_closed);

    p->events_over.run = on_events_over;
    node_watch_end(p->watch, &p->events_over);
}

static void work_close_logs(struct job *j)
{
    struct node_private *p = CONTAINER_OF(j, struct node_private, close_logs);

    replica_job_await_all(p->node->replicas);
    p->metadata_lock = log_manager_metadata_lock(p->node->logs);
    log_manager_close(p->node->logs);
}

static void on_logs_closed(struct job *j)
{
    struct node_private *p = CONTAINER_OF(j, struct node_private, close_logs);

    p->raft_closed.run = on_raft_closed;
    raft_node_close(p->node->raft, p->node->meta_loop, &p->raft_closed);
}

/* No log is made or deleted any more. */
static void on_transitions_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, transitions_over);

    p->logs_are_closing = true;
    raft_node_begin_no_more(p->node->raft);
    p->close_logs.work = work_close_logs;
    p->close_logs.done = on_logs_closed;
    p->close_logs.report_to = p->node->meta_loop;
    env_pool_submit(p->node->env, JOB_LONG, &p->close_logs);
}

static void on_dir_mover_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, dir_mover_over);

    p->transitions_over.run = on_transitions_over;
    transitions_end(p->node->transitions, p->node->meta_loop, &p->transitions_over);
}

static void on_registry_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, registry_over);

    p->dir_mover_over.run = on_dir_mover_over;
    dir_mover_end(p->node->dir_mover, &p->dir_mover_over);
}

static void on_tier_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, tier_over);

    p->registry_over.run = on_registry_over;
    registry_end(p->node->registry, &p->registry_over);
}

static void on_links_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, links_over);

    p->tier_over.run = on_tier_over;
    tier_end(p->node->tier, &p->tier_over);
}

/* The workers have no connection and no request any more; what they had proposed may still be
 * committed. */
static void on_workers_quiet(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, workers_quiet);

    p->links_over.run = on_links_over;
    links_end(p->node->links, &p->links_over);
}

static void on_worker_quiet(struct node *n)
{
    struct node_private *p = n->private;

    if (atomic_fetch_add(&p->quiet_workers, 1) + 1 == n->worker_count) {
        p->workers_quiet.run = on_workers_quiet;
        loop_post(n->meta_loop, &p->workers_quiet);
    }
}

static void on_fetchers_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, fetchers_over);
    struct node *n = p->node;

    raft_node_end_waits(n->raft);
    tier_cancel(n->tier); /* a request of a worker may be waiting for a store that hangs */
    acceptor_close(p->acceptor);
    share_leader_on_stop(n);
    for (int i = 0; i < n->worker_count; i++)
        worker_close_connections(n->workers[i]);
}

static void on_repairer_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, repairer_over);

    p->fetchers_over.run = on_fetchers_over;
    if (p->node->fetchers != NULL)
        fetchers_end(p->node->fetchers, p->node->meta_loop, &p->fetchers_over);
    else
        on_fetchers_over(&p->fetchers_over);
}

static void on_scrubber_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, scrubber_over);

    p->repairer_over.run = on_repairer_over;
    repairer_end(p->node->repairer, p->node->meta_loop, &p->repairer_over);
}

static void on_samples_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, samples_over);
    struct node *n = p->node;

    p->scrubber_over.run = on_scrubber_over;
    if (n->fetchers != NULL)
        scrubber_end(n->scrubber, n->meta_loop, &p->scrubber_over);
    else if (n->repairer != NULL)
        on_scrubber_over(&p->scrubber_over);
    else
        on_fetchers_over(&p->fetchers_over);
}

static void on_export_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, export_over);

    p->samples_over.run = on_samples_over;
    load_report_end(p->node->load_report, &p->samples_over);
}

static void on_healing_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, healing_over);

    p->export_over.run = on_export_over;
    offset_export_end(p->offset_export, &p->export_over);
}

static void on_healer_over(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, healer_over);

    p->healing_over.run = on_healing_over;
    healing_agent_end(p->node->healing, &p->healing_over);
}

/* Nothing here leads any more, as far as others could take over [H30]. */
static void on_left(void *ctx)
{
    struct node *n = ctx;
    struct node_private *p = n->private;

    loop_timer_stop(&p->tick);
    node_watch_stop_ticks(p->watch);
    name_wait_end(&p->name_wait);
    membership_end(p->membership);
    marker_writer_end(p->markers);
    unknown_txns_end(p->unknown_txns);
    p->healer_over.run = on_healer_over;
    healer_end(p->healer, &p->healer_over);
}

static void on_stop(struct message *m)
{
    struct node_private *p = CONTAINER_OF(m, struct node_private, stop);

    if (p->stopping)
        return;
    p->stopping = true;
    atomic_store(&p->node->ready, false);
    replica_manager_hand_over(p->node->replicas);
    membership_leave(p->membership);
}

void node_stop(struct node *n)
{
    /* The meta thread may be waiting for the disk. At a second call, the logs may be closed. */
    if (!atomic_exchange(&n->private->stop_is_asked, true))
        log_manager_expect_stop(n->logs);
    n->private->stop.run = on_stop;
    loop_post(n->meta_loop, &n->private->stop);
}

void node_free(struct node *n)
{
    struct node_private *p = n->private;

    acceptor_stop(p->acceptor);
    tls_listeners_stop(n->tls);
    for (int i = 0; i < n->worker_count; i++)
        worker_free(n->workers[i]);
    free(n->workers);
    env_loop_stop(n->meta_loop);
    tls_listeners_free(n->tls);
    links_free(n->links);
    tier_free(n->tier);
    transitions_free(n->transitions);
    dir_mover_free(n->dir_mover);
    dir_refill_free(n->dir_refill);
    load_report_free(n->load_report);
    share_sessions_free(n->share_sessions);
    fetch_session_cache_free(n->fetch_sessions);
    api_table_free_caches(n);
    share_leader_free(n);
    replica_manager_free(n->replicas);
    if (n->fetchers != NULL)
        fetchers_free(n->fetchers);
    scrubber_free(n->scrubber);
    repairer_free(n->repairer);
    membership_free(p->membership);
    marker_writer_free(p->markers);
    unknown_txns_free(p->unknown_txns);
    offset_export_free(p->offset_export);
    healer_free(p->healer);
    healing_agent_free(n->healing);
    cluster_metrics_free(p->cluster_metrics);
    partition_metrics_free(p->partition_metrics);
    free(p->load_metrics);
    free(p->stale_metrics);
    registry_free(n->registry);
    schema_cache_free(n->schemas);
    commit_history_free(n->commit_history);
    recorder_free(n->recorder);
    journal_free(n->journal);
    backup_slot_free(n->backup_slot);
    image_slot_deinit(&n->images);
    sasl_service_free(n);
    metrics_free(n->metrics);
    acceptor_free(p->acceptor);
    connection_limits_deinit(&n->connections);
    quota_buckets_free(n->quota_buckets);
    offences_deinit(&n->offences);
    free(p->overrides);
    free(p);
    free(n);
}
