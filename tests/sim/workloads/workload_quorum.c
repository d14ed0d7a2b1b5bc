/* tests/sim/workloads/workload_quorum.c -- who changes which nodes vote in the metadata quorum,
 * while they come and go (KIP-853): a voter is removed, goes on as an observer, and gets its vote
 * back.
 *
 * It asks for no fewer voters than a majority of all nodes. But a removal that had no answer may be
 * carried out after later ones.
 */
#include "tests/sim/workloads/client.h"

#define ADD_TIMEOUT_MS    4000
#define REMOVE_TIMEOUT_MS 10000 /* the broker's own: the request has none */
#define QUORUM_PORT       9093  /* as machine.c */

/* As a node shows it; for a moment both a replaced machine and its successor. */
struct members {
    struct member {
        int32_t node;
        struct uuid directory;
    } voters[2 * NODES_MAX], observers[2 * NODES_MAX];
    int voter_count, observer_count;
    uint32_t nodes; /* bits: who votes by the image */
};

static int take(struct member *out, const struct describe_quorum_response_replica_state *v,
                int32_t n)
{
    int count = MIN(n, 2 * NODES_MAX);

    for (int i = 0; i < count; i++)
        out[i] = (struct member){v[i].replica_id, v[i].replica_directory_id};
    return count;
}

/* Of the node that was turned to; false: no answer. */
static bool look(struct client *c, struct members *m)
{
    struct describe_quorum_request q;
    struct describe_quorum_request_topic_data t;
    struct describe_quorum_request_partition_data p;
    const struct describe_quorum_response *a;
    void *answer = NULL;

    codec_init(&describe_quorum_request_desc, &q);
    codec_init(&describe_quorum_request_topic_data_desc, &t);
    codec_init(&describe_quorum_request_partition_data_desc, &p);
    t.topic_name = STR_LIT("__cluster_metadata");
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.topics.v = &t;
    q.topics.n = 1;
    if (client_call(c, API_DESCRIBE_QUORUM, &q, 0, &answer) != ERR_NONE)
        return false;
    a = answer;
    if (a->topics.n != 1 || a->topics.v[0].partitions.n != 1)
        sim_violation(c->run->sim, "P9", "DescribeQuorum is answered with %d topics", a->topics.n);

    const struct describe_quorum_response_partition_data *d = &a->topics.v[0].partitions.v[0];

    *m = (struct members){.nodes = 0};
    m->voter_count = take(m->voters, d->current_voters.v, d->current_voters.n);
    m->observer_count = take(m->observers, d->observers.v, d->observers.n);
    for (int32_t i = 0; i < a->nodes.n; i++)
        m->nodes |= 1u << a->nodes.v[i].node_id;
    return true;
}

/* The error code, or -1000 without an answer. */
static int add_once(struct client *c, const struct member *who)
{
    struct add_raft_voter_request q;
    struct add_raft_voter_request_listener l;
    const struct add_raft_voter_response *a;
    void *answer = NULL;
    char host[16];

    codec_init(&add_raft_voter_request_desc, &q);
    codec_init(&add_raft_voter_request_listener_desc, &l);
    snprintf(host, sizeof host, "m%d", who->node);
    l.name = STR_LIT("CONTROLLER");
    l.host = str_from(host);
    l.port = QUORUM_PORT;
    q.cluster_id = STR_NULL;
    q.timeout_ms = ADD_TIMEOUT_MS;
    q.voter_id = who->node;
    q.voter_directory_id = who->directory;
    q.listeners.v = &l;
    q.listeners.n = 1;
    if (client_call(c, API_ADD_RAFT_VOTER, &q, SIM_MS(ADD_TIMEOUT_MS), &answer) != ERR_NONE)
        return -1000;
    a = answer;
    client_check_error(c, API_ADD_RAFT_VOTER, a->error_code);
    return a->error_code;
}

static bool is_refused_as_last(const struct client *c, const struct remove_raft_voter_response *a)
{
    return c->unanswered && a->error_code == ERR_INVALID_REQUEST &&
           str_eq_lit(a->error_message, "The last voter cannot be removed.");
}

static int remove_once(struct client *c, const struct member *who)
{
    struct remove_raft_voter_request q;
    const struct remove_raft_voter_response *a;
    void *answer = NULL;

    codec_init(&remove_raft_voter_request_desc, &q);
    q.cluster_id = STR_NULL;
    q.voter_id = who->node;
    q.voter_directory_id = who->directory;
    if (client_call(c, API_REMOVE_RAFT_VOTER, &q, SIM_MS(REMOVE_TIMEOUT_MS), &answer) != ERR_NONE)
        return -1000;
    a = answer;
    if (!is_refused_as_last(c, a))
        client_check_error(c, API_REMOVE_RAFT_VOTER, a->error_code);
    return a->error_code;
}

/* P8: the node that has acknowledged a change shows it. What had no answer before may come late. */
static void check_shown(struct client *c, const struct member *who, bool votes)
{
    struct members m;

    if (c->unanswered || c->link->socket == NULL || !look(c, &m))
        return;
    sim_checked(c->run->sim, "P8");
    if (((m.nodes >> who->node) & 1) != votes)
        sim_violation(c->run->sim, "P8",
                      "m%d has acknowledged that node %d %s, and shows voters %x", c->link->node,
                      who->node, votes ? "votes" : "votes no more", m.nodes);
}

static void change(struct client *c, const struct member *who, bool votes)
{
    int code = votes ? add_once(c, who) : remove_once(c, who);

    if (code == ERR_NONE) {
        sim_count(c->run->sim, votes ? "voter added" : "voter removed");
        check_shown(c, who, votes);
    } else if (code != ERR_DUPLICATE_VOTER && code != ERR_VOTER_NOT_FOUND) {
        c->unanswered = true;
    }
}

void workload_voters(struct client *c)
{
    int least = c->run->node_count / 2 + 1;

    while (!c->run->stopping) {
        struct members m;

        client_think(c);
        client_pause(c, SIM_S(1));
        if (c->run->stopping || !client_connect(c, SIM_S(5)) || !look(c, &m))
            continue;
        if (m.observer_count > 0 && (m.voter_count <= least || client_chance(c, 0.6)))
            change(c, &m.observers[client_below(c, (uint64_t)m.observer_count)], true);
        else if (m.voter_count > least)
            change(c, &m.voters[client_below(c, (uint64_t)m.voter_count)], false);
    }
}
