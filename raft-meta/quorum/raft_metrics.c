#include "raft-meta/quorum/raft_metrics.h"

#include "protocol/base/elapsed.h"
#include "protocol/base/metric_set.h"
#include "raft-meta/image/image_usage.h"
#include "raft-meta/quorum/raft_node_internal.h"

enum {
    STATE,
    LEADER,
    VOTE,
    EPOCH,
    HIGH_WATERMARK,
    LOG_END_OFFSET,
    APPEND_RATE,
    FETCH_RATE,
    COMMIT_LATENCY,
    METRICS,
};

#define GAUGE(name, help)                                                                          \
    {                                                                                              \
        METRIC_GAUGE, "kafka_server_raftmetrics_" name, help                                       \
    }

static const struct metric_description descriptions[METRICS] = {
    [STATE] = GAUGE("current_state", "Always 1; the label current_state is leader, follower, "
                                     "candidate, unattached or observer"),
    [LEADER] = GAUGE("current_leader", "The same as kafka_server_raft_metrics_current_leader"),
    [VOTE] = GAUGE("current_vote", "Node id that this node voted for in this epoch, or -1"),
    [EPOCH] = GAUGE("current_epoch", "The same as kafka_server_raft_metrics_current_epoch"),
    [HIGH_WATERMARK] = GAUGE("high_watermark", "Index after the last committed Raft entry"),
    [LOG_END_OFFSET] = GAUGE("log_end_offset", "Index after this node's last Raft entry"),
    [APPEND_RATE] = GAUGE("append_records_rate",
                          "Raft entries per second that this node recently appended as the leader"),
    [FETCH_RATE] = GAUGE("fetch_records_rate",
                         "Raft entries per second that this node recently got from a leader"),
    [COMMIT_LATENCY] = GAUGE("commit_latency_avg", "Mean milliseconds that the leader recently "
                                                   "took to commit and apply a Raft entry"),
};

static const char *state_of(struct raft_node *n)
{
    if (n->guard == NULL)
        return node_observes(n) ? "observer" : "unattached";
    if (raft_state(&n->raft) == RAFT_LEADER)
        return "leader";
    if (raft_state(&n->raft) == RAFT_CANDIDATE)
        return "candidate";
    return n->leader_id >= 0 ? "follower" : "unattached";
}

static int32_t vote_of(const struct raft_node *n)
{
    const struct raft_configuration *c = &n->raft.configuration;
    struct uuid directory_id;
    int32_t node_id;

    for (unsigned i = 0; n->guard != NULL && i < c->n; i++) {
        if (c->servers[i].id == n->raft.voted_for &&
            quorum_parse_address(n, c->servers[i].address, &node_id, &directory_id))
            return node_id;
    }
    return -1;
}

void raft_metrics_update(struct raft_node *n)
{
    struct raft_metrics *m = &n->metrics;
    bool votes = n->guard != NULL;
    int64_t committed = (int64_t)(votes ? n->raft.commit_index : node_applied(n)) + 1;
    int64_t end = votes ? (int64_t)raft_last_index(&n->raft) + 1 : committed;
    int64_t grown = end - atomic_load_explicit(&m->log_end_offset, memory_order_relaxed);

    if (n->state == STATE_READY && grown > 0)
        counter_add(n->leader_id == n->o.node_id ? &m->appended : &m->fetched, (uint64_t)grown);
    atomic_store_explicit(&m->log_end_offset, end, memory_order_relaxed);
    atomic_store_explicit(&m->high_watermark, committed, memory_order_relaxed);
    atomic_store_explicit(&m->vote, vote_of(n), memory_order_relaxed);
    atomic_store_explicit(&m->state, state_of(n), memory_order_release);
}

void raft_metrics_on_commit(struct raft_node *n)
{
    counter_add(&n->metrics.commit_us, (node_now_ns(n) - n->metrics.proposed_ns) / 1000);
    counter_add(&n->metrics.commits, 1);
}

static bool is_response(unsigned type)
{
    return type == RAFT_IO_APPEND_ENTRIES_RESULT || type == RAFT_IO_REQUEST_VOTE_RESULT;
}

void raft_metrics_on_sent(struct raft_node *n, unsigned type)
{
    counter_add(&n->metrics.requests, !is_response(type));
}

void raft_metrics_on_received(struct raft_node *n, unsigned type)
{
    counter_add(&n->metrics.responses, is_response(type));
}

static void write_ratio(struct metric_lines *out, struct recent_ratio *r, struct ratio_reading now)
{
    double ratio;

    if (recent_ratio_read(r, now, &ratio))
        metric_value(out, ratio);
}

static void collect(void *ctx, struct metric_lines *const *out)
{
    struct raft_node *n = ctx;
    struct raft_metrics *m = &n->metrics;
    const char *state = atomic_load(&m->state);
    uint64_t now_ns = env_now_ns(n->o.env);
    double seconds = (double)elapsed_ns(now_ns, m->registered_ns) / 1e9;
    struct quorum_view view;

    if (state == NULL)
        return;
    raft_node_quorum(n, &view);
    metric_line(out[STATE], 1, "current_state=\"%s\"", state);
    metric_count(out[LEADER], "", view.leader_id);
    metric_count(out[VOTE], "", atomic_load(&m->vote));
    metric_count(out[EPOCH], "", view.leader_epoch);
    metric_count(out[HIGH_WATERMARK], "", atomic_load(&m->high_watermark));
    metric_count(out[LOG_END_OFFSET], "", atomic_load(&m->log_end_offset));
    write_ratio(out[APPEND_RATE], &m->append_rate,
                (struct ratio_reading){now_ns, (double)counter_get(&m->appended), seconds});
    write_ratio(out[FETCH_RATE], &m->fetch_rate,
                (struct ratio_reading){now_ns, (double)counter_get(&m->fetched), seconds});
    write_ratio(out[COMMIT_LATENCY], &m->commit_latency,
                (struct ratio_reading){now_ns, (double)counter_get(&m->commit_us) / 1000,
                                       (double)counter_get(&m->commits)});
}

static void write_usage(void *ctx, struct metric_lines *out)
{
    struct raft_node *n = ctx;
    struct image *i = image_slot_acquire(n->o.slot);
    struct image_usage u = image_usage(i);

    image_unref(i);
    metric_line(out, (double)u.client_bytes, "kind=\"clients\"");
    metric_line(out, (double)u.topic_bytes, "kind=\"topics\"");
    metric_line(out, (double)u.node_bytes, "kind=\"nodes\"");
}

void raft_metrics_register(struct raft_node *n, struct metrics *m)
{
    n->metrics.registered_ns = env_now_ns(n->o.env);
    metrics_add_set(m, descriptions, METRICS, collect, n);
    metrics_add_family(m, METRIC_GAUGE, "fluxmq_metadata_bytes",
                       "Size of the cluster's metadata as its budget counts it, by kind",
                       write_usage, n);
    feed_register_metrics(n, m);
    metrics_add(m, METRIC_COUNTER, "kafka_server_raftchannelmetrics_request_total", "",
                "Raft requests that this node has sent to other voters", &n->metrics.requests);
    metrics_add(m, METRIC_COUNTER, "kafka_server_raftchannelmetrics_response_total", "",
                "Raft responses that this node has received from other voters",
                &n->metrics.responses);
}
