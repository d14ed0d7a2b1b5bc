/* broker/handlers/cluster/node_view.c -- see node_view.h. */
#include "broker/handlers/cluster/node_view.h"

#include <inttypes.h>

#include "broker/config/config_controller.h"
#include "broker/config/config_risks.h"
#include "broker/context/node_context.h"
#include "broker/events/demotion_text.h"
#include "broker/events/journal.h"
#include "broker/handlers/cluster/tier_admin.h"
#include "broker/network/acceptor.h"
#include "broker/network/authorize.h"
#include "broker/replicas/fetchers.h"
#include "broker/share/dead_letter.h"
#include "broker/share/share_failures.h"
#include "protocol/base/descriptors.h"
#include "protocol/base/utf8.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/share_table.h"
#include "replication/follower_lag.h"
#include "storage/dir/log_dir_health.h"

#define PROBLEMS_MAX           16
#define SLOW_MS                1000
#define STALLED_MS             3000
#define DROPPING_GROUPS_MAX    4
#define FAILING_PARTITIONS_MAX 4
#define GROUP_NAME_BYTES       256
#define RECENT_LOSS_MS         INT64_C(86400000)

static void add_problem(struct peer_view *v, const char *kind, struct str text)
{
    if (v->problems.n < PROBLEMS_MAX && text.len > 0)
        v->problems.v[v->problems.n++] =
            (struct peer_view_peer_problem){.kind = str_from(kind), .text = text};
}

static void add_disk_wait(struct request *r, struct peer_view *v, const char *path, int64_t wait_ms)
{
    if (wait_ms >= SLOW_MS)
        add_problem(v, wait_ms >= STALLED_MS ? "stalled_disk" : "slow_disk",
                    request_text(r,
                                 "has a %s disk: an operation in %s has waited for %" PRId64 " ms",
                                 wait_ms >= STALLED_MS ? "stalled" : "slow", path, wait_ms));
}

static void add_disk_waits(struct request *r, struct peer_view *v, int64_t append_wait_ms)
{
    const struct log_manager *logs = r->home->logs;

    for (int i = 0; i < log_manager_measured_count(logs); i++) {
        struct directory_vitals d;
        const char *path = log_manager_measure(logs, i, &d);
        bool has_metadata = uuid_eq(&d.id, log_manager_metadata_directory_id(logs));

        add_disk_wait(r, v, path, MAX((int64_t)d.stall_ms, has_metadata ? append_wait_ms : 0));
    }
}

static void add_demotions_of(struct request *r, struct peer_view *v, const struct broker_image *b)
{
    for (int32_t k = 0; k < b->health_count; k++) {
        struct sentence s = {0};

        if (b->health[k].state == DIRECTORY_HEALTHY)
            continue;
        if (b->id != v->node_id)
            sentence_add(&s, "reports that node %d ", b->id);
        demotion_text_add(&s, b, &b->health[k]);
        add_problem(v, "demoted_disk", request_text(r, "%s", s.text));
    }
}

/* A command cannot ask a dedicated controller or a silent node, so the first broker speaks for
 * them. */
static void add_demotions(struct request *r, struct peer_view *v)
{
    const struct image *i = request_image(r);
    const struct broker_image *first = image_broker_next(i, -1);

    if (image_demoted_directory_count(i) == 0)
        return;
    while (first != NULL && (first->controller_only || first->fenced))
        first = image_broker_next(i, first->id);
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        if (b->id == v->node_id ||
            ((b->controller_only || b->fenced) && first != NULL && first->id == v->node_id))
            add_demotions_of(r, v, b);
}

static void add_slow_calls(struct request *r, struct peer_view *v)
{
    struct slow_calls *calls = &r->home->env->slow_disk_calls;
    int64_t took_ms = slow_calls_recent_ms(calls, env_now_ns(r->home->env));
    bool is_stalled = slow_calls_are_constant(calls);

    if (took_ms > 0)
        add_problem(
            v, is_stalled ? "stalled_disk" : "slow_disk",
            request_text(
                r,
                "has a %s disk: several writes or syncs were slow, and the last took %" PRId64
                " ms",
                is_stalled ? "stalled" : "slow", took_ms));
}

static void add_silent_leaders(struct request *r, struct peer_view *v)
{
    struct silent_leader silent[PROBLEMS_MAX];
    struct fetchers *fetchers = r->home->fetchers;
    int count =
        fetchers != NULL ? fetchers_silent_leaders(fetchers, STALLED_MS, silent, PROBLEMS_MAX) : 0;

    for (int i = 0; i < count; i++)
        add_problem(v, "silent_leader",
                    request_text(r,
                                 "cannot fetch from node %d for %" PRId64
                                 " s: it gets no response, or cannot log in",
                                 silent[i].id, silent[i].for_ms / 1000));
}

/* The caller may have got in through another listener, or in a place that is reserved for nodes. */
static void add_full_listener(struct request *r, struct peer_view *v)
{
    const struct listener_config *full = acceptor_full_listener(r->worker, r->listener);

    if (full != NULL)
        add_problem(v, "refuses_connections",
                    request_text(r,
                                 "closes new connections of clients on listener %s: it has reached "
                                 "max.connections, or what its descriptor limit allows",
                                 full->name));
}

static void add_stalled_followers(struct request *r, struct peer_view *v)
{
    uint64_t now_ns = env_now_ns(r->home->env);

    for (int slot = 0; slot < STALLED_FOLLOWER_SLOTS; slot++) {
        int32_t id =
            stalled_followers_fenced(&r->home->stalled_followers, slot, request_image(r), now_ns);

        if (id >= 0)
            add_problem(v, "stalled_follower",
                        request_text(r, "has been told that node %d has a stalled disk", id));
    }
}

static struct str cause_of_loss(struct request *r, const struct losing_follower *f)
{
    if (f->cause == LAG_THROTTLE)
        return STR_LIT("The replication throttle is too low; raise it");
    if (f->cause == LAG_FOLLOWER)
        return STR_LIT("The follower's disk, its throttle or the network is too slow");
    return request_text(r,
                        "The leader's disk under %s is too busy to read faster than it writes; "
                        "move leaderships to other nodes, or slow the producers",
                        log_manager_dir_health(r->home->logs, log_directory_index(f->dir)).path);
}

static void add_losing_followers(struct request *r, struct peer_view *v)
{
    struct follower_lags *lags = fetch_session_cache_lags(r->home->fetch_sessions);
    uint64_t now_ns = env_now_ns(r->home->env);

    for (struct losing_follower f = {.id = -1};
         follower_lags_next_losing(lags, f.id, now_ns, &f);) {
        struct str cause = cause_of_loss(r, &f);

        add_problem(
            v, "losing_ground",
            request_text(r,
                         "reports that node %d is losing ground: it lacks %.0f MB of %d "
                         "partition%s, and fetches %.1f MB/s while %.1f MB/s are written. %.*s",
                         f.id, (double)f.lag_bytes / 1e6, f.partition_count,
                         f.partition_count == 1 ? "" : "s", f.fetched_bytes_per_s / 1e6,
                         f.appended_bytes_per_s / 1e6, STR_ARG(cause)));
    }
}

static void add_dead_letters(struct request *r, struct peer_view *v)
{
    const char *reason = dead_letter_stuck_reason(r->home);

    if (reason != NULL)
        add_problem(
            v, "dead_letters",
            request_text(r, "cannot write dead letters of a share group, which its log names: %s",
                         reason));
}

/* SH10. Every node reports these, so that they are not lost with one node. */
static void add_drops(struct request *r, struct peer_view *v)
{
    const struct share_table *t = image_shares(request_image(r));
    char name[GROUP_NAME_BYTES];
    int groups = 0;

    for (struct str group = STR_NULL; t->drops_count > 0 && groups <= DROPPING_GROUPS_MAX &&
                                      !str_is_null(group = share_table_next_group(t, group));) {
        const int64_t count = share_table_dropped(t, group);

        if (count == 0 || groups++ == DROPPING_GROUPS_MAX)
            continue;
        (void)utf8_escape(group, UTF8_PLAIN, name, sizeof name);
        add_problem(v, "dropped_records",
                    request_text(r,
                                 "reports that share group %s has dropped %" PRId64
                                 " record%s at its delivery limit; `fluxmq group describe` shows "
                                 "the offsets, and how to run them again or clear this finding",
                                 name, count, count == 1 ? "" : "s"));
    }
    if (groups > DROPPING_GROUPS_MAX)
        add_problem(v, "dropped_records",
                    STR_LIT("reports that more share groups have dropped records; `fluxmq group "
                            "describe` shows all groups"));
}

/* A principal that may not describe the topic gets its id. */
static struct str visible_topic_name(struct request *r, const struct uuid *id)
{
    const struct topic_image *t = image_topic_by_id(request_image(r), id);
    char text[UUID_TEXT_SIZE];

    if (t != NULL && authorize_allows(r, ACL_DESCRIBE, ACL_TOPIC, t->name))
        return t->name;
    uuid_format(id, text);
    return request_text(r, "%s", text);
}

static struct str failures_text(struct request *r, const struct share_failures_row *row)
{
    const struct share_failures *f = &row->failures;
    struct str topic = visible_topic_name(r, &row->place.topic);

    return request_text(
        r,
        "reports that share group %s has %d failing record%s in %.*s-%d; the one "
        "at offset %" PRId64 " has failed %d times.%s Remove the cause, or give the "
        "group a dead-letter topic",
        row->group, f->count, f->count == 1 ? "" : "s", STR_ARG(topic), row->place.partition,
        f->first_offset, f->first_delivery_count,
        f->is_full ? " The partition has too many unfinished records to deliver new ones." : "");
}

/* SH12. Only a partition's leader knows these. */
static void add_failing_records(struct request *r, struct peer_view *v)
{
    struct share_failures_row rows[FAILING_PARTITIONS_MAX];
    const int32_t count = share_failures_list(r->home, rows, FAILING_PARTITIONS_MAX);

    for (int32_t k = 0; k < MIN(count, FAILING_PARTITIONS_MAX); k++)
        add_problem(v, "failing_records", failures_text(r, &rows[k]));
    if (count > FAILING_PARTITIONS_MAX)
        add_problem(v, "failing_records",
                    request_text(r,
                                 "reports that share groups have failing records in %d partitions "
                                 "in all; `fluxmq group describe` shows their start offsets",
                                 count));
}

/* A cluster that serves again looks no different if the lost records were on no other disk. The
 * `fluxmq status` of 0.5.0 exits with 1 for this kind, which must not hold up its upgrade. */
static void add_recent_losses(struct request *r, struct peer_view *v)
{
    const struct journal_query recent = {.since_ms = env_unix_ms(r->home->env) - RECENT_LOSS_MS};
    struct journal_view view;
    int64_t count = 0;

    if (image_feature(request_image(r), "fluxmq.version") < DURABLE_DEFAULT_LEVEL)
        return;
    journal_read(r->home->journal, &recent, &view);
    for (size_t i = 0; i < view.count; i++)
        if (view.events[i]->kind == EVENT_UNCLEAN_ELECTION)
            count += view.events[i]->partition_count;
    journal_view_release(&view);
    if (count > 0)
        add_problem(v, "recent_loss",
                    request_text(r,
                                 "reports that acknowledged records may have been lost in %" PRId64
                                 " election%s of the last 24 hours; `fluxmq events --since 1d "
                                 "--kind unclean_election` names the partitions",
                                 count, count == 1 ? "" : "s"));
}

static void add_tier_finding(void *view, const char *kind, struct str text)
{
    add_problem(view, kind, text);
}

static void add_tiering(struct request *r, struct peer_view *v)
{
    struct tier_admin_problems p = tier_admin_problems(r);

    add_problem(v, "tier_no_store", p.no_store);
    add_problem(v, "tier_uploads", p.uploads);
    add_problem(v, "tier_reads", p.reads);
    add_problem(v, "tier_emptying", p.emptying);
    add_problem(v, "tier_gap", p.gap);
    tier_admin_findings(r, add_tier_finding, v);
}

static void add_config_conflicts(struct request *r, struct peer_view *v)
{
    const struct image *i = request_image(r);
    struct errmsg conflict;

    for (int at = 0; config_controller_next_conflict(r->home->config, i, &at, &conflict);)
        add_problem(v, "config_conflict", request_text(r, "%s", conflict.text));
}

static void add_config_risks(struct request *r, struct peer_view *v)
{
    const char *text;

    for (size_t at = 0; (text = config_risks_next(r->home->config, request_image(r), &at)) != NULL;)
        add_problem(v, "config_risk", str_from(text));
}

/* The `fluxmq status` of 0.3.0 exits with 1 for a kind that it does not know, even if that is only
 * a note. All later ones also ask about healing. */
static bool knows_later_notes(const struct request *r)
{
    const struct describe_cluster_request *in = r->body;

    return own_tag_find(in->unknown_tags, OWN_TAG_HEALING) != NULL;
}

static void add_problems(struct request *r, const struct quorum_contact *c, struct peer_view *v)
{
    add_demotions(r, v);
    add_disk_waits(r, v, c->append_wait_ms);
    if (directory_state_of(image_broker(request_image(r), v->node_id), &(struct uuid){{0}}) ==
        DIRECTORY_HEALTHY)
        add_slow_calls(r, v); /* a demotion says more */
    if (c->lacks_space)
        add_problem(v, "full_metadata_disk",
                    STR_LIT("has a full disk under metadata.log.dir, so commits and admin requests "
                            "may be refused; free some space there"));
    add_full_listener(r, v);
    if (descriptors_are_short(r->home->env))
        add_problem(v, "out_of_descriptors",
                    STR_LIT("has just run out of file descriptors, so it refuses writes or "
                            "connections; raise the limit with LimitNOFILE= or ulimit -Hn"));
    if (c->slow_round_trip_ms > 0)
        add_problem(
            v, "slow_connection",
            request_text(r, "has a slow connection with node %d: a round trip takes %" PRId64 " ms",
                         c->slow_voter, c->slow_round_trip_ms));
    add_dead_letters(r, v);
    add_tiering(r, v);
    add_stalled_followers(r, v);
    add_silent_leaders(r, v);
    add_drops(r, v);
    if (!knows_later_notes(r))
        return;
    /* The notes on followers and configs can fill the report, so they come last. */
    add_failing_records(r, v);
    add_recent_losses(r, v);
    add_losing_followers(r, v);
    add_config_conflicts(r, v);
    add_config_risks(r, v);
}

bool node_view_add(struct request *r)
{
    const struct describe_cluster_request *in = r->body;
    struct describe_cluster_response *out = r->response;
    struct peer_view_peer_problem problems[PROBLEMS_MAX];
    struct quorum_view quorum;

    if (own_tag_find(in->unknown_tags, OWN_TAG_VIEW) == NULL)
        return true;
    raft_node_quorum(r->home->raft, &quorum);

    uint64_t now_ns = env_now_ns(r->home->env);
    struct peer_view v = {.node_id = r->home->config->node_id,
                          .age_ms = quorum_view_age_ms(&quorum, now_ns),
                          .is_stale = quorum_view_is_stale(&quorum, now_ns),
                          .leader_id = quorum.leader_id,
                          .problems.v = problems};

    if (authorize_allows(r, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME)) {
        v.unreached_voters =
            (struct int32_array){quorum.contact.unreached, quorum.contact.unreached_count};
        add_problems(r, &quorum.contact, &v);
    }
    return own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_VIEW, &peer_view_desc, &v);
}
