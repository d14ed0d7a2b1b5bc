#include "broker/status/findings.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "broker/text/words.h"
#include "protocol/base/late_directory.h"

/* A voter that had everything less than this before the leader's last word keeps up. */
#define VOTER_LAG_MS 5000
/* A node's problems of these kinds do not explain why its replica is out of sync. */
#define UNRELATED_KINDS                                                                            \
    "losing_ground config_conflict config_risk recent_loss failing_records dropped_records"

static const struct status_node *find_node(const struct cluster_status *s, int32_t id)
{
    for (int32_t i = 0; i < s->node_count; i++)
        if (s->nodes[i].id == id)
            return &s->nodes[i];
    for (int32_t i = 0; i < s->controller_count; i++)
        if (s->controllers[i].id == id)
            return &s->controllers[i];
    return NULL;
}

static bool among(const struct int32_array *ids, int32_t id)
{
    for (int32_t i = 0; i < ids->n; i++)
        if (ids->v[i] == id)
            return true;
    return false;
}

/* Whether somebody of `ids` is not in `there`. */
static bool missing(const struct int32_array *ids, const struct int32_array *there)
{
    for (int32_t i = 0; i < ids->n; i++)
        if (!among(there, ids->v[i]))
            return true;
    return false;
}

/* ---- one cluster or several ---- */

/* `a` has a current list of its cluster's processes, and the process of `b` is not in it. */
static bool disowns(const struct status_identity *a, const struct status_identity *b)
{
    if (!a->knows_leader || a->members.node_id < 0 || b->members.node_id < 0)
        return false;
    for (int32_t i = 0; i < a->members.members.n; i++) {
        const struct peer_members_peer_member *m = &a->members.members.v[i];

        if (m->node_id == b->members.node_id && m->process == b->members.process)
            return false;
    }
    return true;
}

bool status_clusters_differ(const struct status_identity *a, const struct status_identity *b)
{
    return !str_eq(a->cluster_id, b->cluster_id) || disowns(a, b) || disowns(b, a);
}

/* ---- words ---- */

void status_add_duration(struct text *t, int64_t ms)
{
    int64_t s = ms / 1000;

    if (s < 120)
        text_add(t, "%" PRId64 " s", s);
    else if (s < 7200)
        text_add(t, "%" PRId64 " min", s / 60);
    else if (s < 172800)
        text_add(t, "%" PRId64 " h", s / 3600);
    else
        text_add(t, "%" PRId64 " days", s / 86400);
}

static void add_ids(struct text *t, const struct int32_array *ids)
{
    for (int32_t i = 0; i < ids->n; i++)
        text_add(t, "%s%d", i > 0 ? ", " : "", ids->v[i]);
}

bool status_is_away(const struct status_node *n)
{
    return n->fenced || n->shutting_down || !str_is_null(n->silence);
}

/* "node 3 is fenced for 12 s: silent for 3012 ms" */
void status_add_node_state(struct text *t, const struct status_node *n)
{
    text_add(t, "node %d ", n->id);
    if (n->shutting_down)
        text_add(t, n->fenced ? "was stopped" : "is shutting down");
    else if (n->fenced && str_is_null(n->cause))
        text_add(t, "is fenced: it has registered and does not serve yet");
    else if (n->fenced)
        text_add(t, "is fenced");
    else if (str_is_null(n->host))
        text_add(t, "%.*s", STR_ARG(n->silence));
    else
        text_add(t, "does not answer at %.*s:%d: %.*s", STR_ARG(n->host), n->port,
                 STR_ARG(n->silence));
    if ((n->fenced || n->shutting_down) && n->for_ms >= 0) {
        text_add(t, n->shutting_down && n->fenced ? " " : " (for ");
        status_add_duration(t, n->for_ms);
        text_add(t, n->shutting_down && n->fenced ? " ago" : ")");
    }
    if (n->fenced && !n->shutting_down && !str_is_null(n->cause))
        text_add(t, ": %.*s", STR_ARG(n->cause));
}

/* A finding about the partition itself comes first. A failed directory explains only a replica
 * that is offline, and a full one only a replica that is not. */
static const struct status_trouble *find_trouble(const struct cluster_status *s, int32_t node,
                                                 const struct status_partition *p)
{
    const struct status_trouble *of_directory = NULL;

    for (int32_t i = 0; i < s->trouble_count; i++) {
        const struct status_trouble *x = &s->troubles[i];

        if (x->node != node)
            continue;
        if (!str_is_null(x->topic) && x->partition == p->index && str_eq(x->topic, p->topic))
            return x;
        if (str_is_null(x->topic) && x->is_full != among(&p->offline, node))
            of_directory = x;
    }
    return of_directory;
}

static bool is_late_directory(const struct status_trouble *x)
{
    return x != NULL && str_eq_lit(x->text, LATE_DIRECTORY_REASON);
}

static bool serves(const struct cluster_status *s, int32_t node)
{
    const struct status_node *n = find_node(s, node);

    return n != NULL && !status_is_away(n);
}

/* The replica is offline, although its node serves and reports no fault. The node was started
 * without the directory in which the cluster knows the replica. */
static bool directory_is_gone(const struct cluster_status *s, const struct status_partition *p,
                              int32_t replica)
{
    return serves(s, replica) && among(&p->offline, replica) &&
           find_trouble(s, replica, p) == NULL && s->more_troubles == 0;
}

static const struct status_problem *find_problem(const struct cluster_status *s, int32_t node)
{
    for (int32_t i = 0; i < s->problem_count; i++)
        if (s->problems[i].node == node && !words_have(UNRELATED_KINDS, s->problems[i].kind))
            return &s->problems[i];
    return NULL;
}

/* The leader reports this, and names the follower only in its text. */
static bool is_losing_ground(const struct cluster_status *s, int32_t leader, int32_t replica)
{
    char words[48];
    size_t size = (size_t)snprintf(words, sizeof words, "node %d is losing ground", replica);

    for (int32_t i = 0; i < s->problem_count; i++) {
        const struct status_problem *x = &s->problems[i];

        if (x->node == leader && str_eq_lit(x->kind, "losing_ground") &&
            memmem(x->text.ptr, (size_t)x->text.len, words, size) != NULL)
            return true;
    }
    return false;
}

/* Why a replica neither leads nor is in sync. */
static void add_replica_state(struct text *t, const struct cluster_status *s,
                              const struct status_partition *p, int32_t replica)
{
    const struct status_node *n = find_node(s, replica), *leader = find_node(s, p->leader);
    const struct status_trouble *x = find_trouble(s, replica, p);
    const struct status_problem *problem = find_problem(s, replica);

    if (n == NULL) {
        text_add(
            t,
            "node %d is not registered, or has no listener with the name of the one that you used",
            replica);
    } else if (status_is_away(n)) {
        status_add_node_state(t, n);
    } else if (x != NULL && (x->is_full || is_late_directory(x))) {
        text_add(t, "node %d, %.*s: %.*s", replica, STR_ARG(x->directory), STR_ARG(x->text));
    } else if (x != NULL && str_is_null(x->topic)) {
        text_add(t, "the log directory of node %d, %.*s, has failed: %.*s", replica,
                 STR_ARG(x->directory), STR_ARG(x->text));
    } else if (directory_is_gone(s, p, replica)) {
        text_add(t,
                 "node %d serves, but the log directory that held its replica is gone (a replaced "
                 "disk, or a change of log.dirs)",
                 replica);
    } else if (among(&p->offline, replica)) {
        text_add(t, "its replica on node %d is offline", replica);
        if (x != NULL)
            text_add(t, ": %.*s", STR_ARG(x->text));
    } else if (x != NULL) {
        text_add(t, "node %d %.*s", replica, STR_ARG(x->text));
    } else if (p->leader < 0) {
        text_add(t, "node %d serves, but its replica may lack acknowledged records", replica);
    } else if (leader != NULL && leader->wrong_address) {
        text_add(t,
                 "node %d may be unable to fetch, because the leader, node %d, advertises "
                 "another node's address",
                 replica, p->leader);
    } else if (is_losing_ground(s, p->leader, replica)) {
        text_add(t, "node %d is losing ground", replica);
    } else if (problem != NULL) {
        text_add(t, "%.*s", STR_ARG(problem->text));
    } else {
        text_add(t, "node %d is catching up", replica);
    }
}

static void add_replica_states(struct text *t, const struct cluster_status *s,
                               const struct status_partition *p, const struct int32_array *ids,
                               const struct int32_array *but)
{
    const char *before = "";

    for (int32_t i = 0; i < ids->n; i++) {
        if (but != NULL && among(but, ids->v[i]))
            continue;
        text_add(t, "%s", before);
        add_replica_state(t, s, p, ids->v[i]);
        before = "; ";
    }
}

void status_add_foreign(struct text *t, const struct cluster_status *s,
                        const struct status_foreign *x)
{
    text_add(t, "%.*s:%d ", STR_ARG(x->host), x->port);
    if (str_eq(x->cluster_id, s->cluster_id))
        text_add(t,
                 "has the same cluster id as %.*s:%d, but belongs to a separate quorum; one of "
                 "them is a restored copy or was formed again",
                 STR_ARG(s->host), s->port);
    else
        text_add(t, "belongs to cluster %.*s, but %.*s:%d belongs to cluster %.*s",
                 STR_ARG(x->cluster_id), STR_ARG(s->host), s->port, STR_ARG(s->cluster_id));
}

/* ---- what holds of a partition ---- */

/* The replicas that it is to have: while it is being reassigned, those of before. */
static int32_t replicas_wanted(const struct status_partition *p)
{
    return p->replicas.n - p->adding.n;
}

static int32_t isr_wanted(const struct status_partition *p)
{
    return MIN(p->min_isr, replicas_wanted(p));
}

enum standing status_standing(const struct status_partition *p)
{
    if (p->leader < 0)
        return OFFLINE;
    if (p->isr.n < isr_wanted(p))
        return UNDER_MIN_ISR;
    if (p->isr.n < replicas_wanted(p))
        return UNDER_REPLICATED;
    return p->adding.n + p->removing.n > 0 ? REASSIGNING : WELL;
}

static void add_unclean_election(struct text *t, const struct status_partition *p)
{
    text_add(t,
             "an unclean election: fluxmq partition elect --election-type unclean --topic %.*s "
             "--partition %d",
             STR_ARG(p->topic), p->index);
}

/* A finding that `fluxmq repair` cannot mend, such as a partition in two log directories, has its
 * own steps, which begin with stopping the node. */
static bool gives_own_remedy(const struct status_trouble *x)
{
    static const char words[] = "top the node";

    return x != NULL && x->text.len > 0 &&
           memmem(x->text.ptr, (size_t)x->text.len, words, sizeof words - 1) != NULL;
}

/* Every node that could lead is running, so starting a node does not help. */
static void add_remedy(struct text *t, const struct cluster_status *s,
                       const struct status_partition *p, const struct int32_array *candidates)
{
    bool any_usable = false, any_directory = false, any_without_remedy = false;

    for (int32_t i = 0; i < p->replicas.n; i++)
        any_usable |= serves(s, p->replicas.v[i]) && !among(&p->offline, p->replicas.v[i]);
    for (int32_t i = 0; i < candidates->n; i++) {
        const struct status_trouble *x = find_trouble(s, candidates->v[i], p);

        if (is_late_directory(x))
            return; /* the partition comes back by itself */
        any_without_remedy |= !gives_own_remedy(x);
        any_directory |= directory_is_gone(s, p, candidates->v[i]) ||
                         (x != NULL && str_is_null(x->topic) && !x->is_full);
    }
    if (any_usable) {
        text_add(t, "; if no leader is elected, accept the possible loss of records with ");
        add_unclean_election(t, p);
    } else if (any_directory) {
        text_add(t, "; restart the node with the original directory, or, once it runs on a new "
                    "disk, give up the records with ");
        add_unclean_election(t, p);
    } else if (any_without_remedy) {
        text_add(t, "; stop the node and run `fluxmq repair` on its log directory");
    }
}

/* The candidates for leader are the ISR, else the ELR, else the last known members. The partition
 * waits only for candidates whose nodes do not serve. */
static void add_why_offline(struct text *t, const struct cluster_status *s,
                            const struct status_partition *p)
{
    const struct int32_array *candidates = p->isr.n > 0 ? &p->isr : &p->elr;
    bool complete = candidates->n > 0;
    struct int32_array awaited = {.n = 0};

    if (!complete)
        candidates = p->last_known_elr.n > 0 ? &p->last_known_elr : &p->replicas;
    awaited.v = xcalloc((size_t)MAX(candidates->n, 0) + 1, sizeof *awaited.v);
    for (int32_t i = 0; i < candidates->n; i++)
        if (!serves(s, candidates->v[i]))
            awaited.v[awaited.n++] = candidates->v[i];
    text_add(t, "no leader: ");
    if (awaited.n > 0) {
        text_add(t, "it waits for %s ",
                 awaited.n == 1 ? "node"
                 : complete     ? "one of the nodes"
                                : "the nodes");
        add_ids(t, &awaited);
        if (complete)
            text_add(t, ", which %s all acknowledged records; ", awaited.n > 1 ? "have" : "has");
        else
            text_add(t, ", which may have the most records; ");
    }
    add_replica_states(t, s, p, candidates, NULL);
    if (awaited.n == 0)
        add_remedy(t, s, p, candidates);
    free(awaited.v);
}

static void add_reassignment(struct text *t, const struct cluster_status *s,
                             const struct status_partition *p)
{
    if (p->adding.n > 0) {
        text_add(t, "adding %s ", p->adding.n > 1 ? "nodes" : "node");
        add_ids(t, &p->adding);
    }
    if (p->removing.n > 0) {
        text_add(t, "%sremoving %s ", p->adding.n > 0 ? ", " : "",
                 p->removing.n > 1 ? "nodes" : "node");
        add_ids(t, &p->removing);
    }
    if (missing(&p->adding, &p->isr))
        text_add(t, "; ");
    add_replica_states(t, s, p, &p->adding, &p->isr);
}

void status_add_partition_state(struct text *t, const struct cluster_status *s,
                                const struct status_partition *p)
{
    enum standing standing = status_standing(p);

    if (standing == OFFLINE) {
        add_why_offline(t, s, p);
    } else if (standing == REASSIGNING) {
        add_reassignment(t, s, p);
    } else {
        if (standing == UNDER_MIN_ISR) /* [H29] */
            text_add(t,
                     "acks=all writes are refused and consumers get nothing new: %d of %d required "
                     "replicas in sync; ",
                     p->isr.n, isr_wanted(p));
        else
            text_add(t, "%d of %d replicas in sync; ", p->isr.n, replicas_wanted(p));
        add_replica_states(t, s, p, &p->replicas, &p->isr);
    }
}

/* ---- the quorum ---- */

static const struct status_voter *leading_voter(const struct cluster_status *s)
{
    for (int32_t i = 0; i < s->voter_count; i++)
        if (s->voters[i].id == s->quorum_leader)
            return &s->voters[i];
    return NULL;
}

/* By the leader's clock, which also gave the leader's own time. */
static int64_t voter_lag_ms(const struct cluster_status *s, const struct status_voter *v)
{
    const struct status_voter *leader = leading_voter(s);

    if (leader == NULL || v == leader)
        return 0;
    return v->caught_up_ms < 0 ? INT64_MAX : MAX(leader->caught_up_ms - v->caught_up_ms, 0);
}

bool status_quorum_is_current(const struct cluster_status *s)
{
    return s->quorum_leader >= 0 && !s->is_out_of_touch;
}

bool status_is_behind(const struct cluster_status *s, const struct status_voter *v)
{
    return !s->is_out_of_touch && voter_lag_ms(s, v) > VOTER_LAG_MS;
}

void status_add_voter_state(struct text *t, const struct cluster_status *s,
                            const struct status_voter *v)
{
    const struct status_node *n = find_node(s, v->id);
    int64_t lag = voter_lag_ms(s, v);

    text_add(t, "voter %d is ", v->id);
    if (leading_voter(s)->log_end_offset > v->log_end_offset && v->log_end_offset >= 0)
        text_add(t, "%" PRId64 " entries ", leading_voter(s)->log_end_offset - v->log_end_offset);
    text_add(t, "behind, ");
    if (lag == INT64_MAX) {
        text_add(t, "and has not caught up under this leader");
    } else {
        text_add(t, "and was last caught up ");
        status_add_duration(t, lag);
        text_add(t, " ago");
    }
    if (n != NULL && status_is_away(n)) {
        text_add(t, "; ");
        status_add_node_state(t, n);
    }
}

/* ---- totals ---- */

void status_count(const struct cluster_status *s, struct status_totals *out)
{
    *out = (struct status_totals){.well = s->trouble_count + s->cleaning_count + s->foreign_count ==
                                              0 &&
                                          status_quorum_is_current(s)};
    for (int64_t i = 0; i < s->partition_count; i++) {
        const struct status_partition *p = &s->partitions[i];

        out->offline += p->leader < 0;
        out->under_min_isr += p->leader >= 0 && p->isr.n < isr_wanted(p);
        out->under_replicated += p->leader >= 0 && p->isr.n < replicas_wanted(p);
        out->reassigning += p->adding.n + p->removing.n > 0;
    }
    for (int32_t i = 0; i < s->node_count; i++)
        out->nodes_away += status_is_away(&s->nodes[i]);
    for (int32_t i = 0; i < s->controller_count; i++)
        out->nodes_away += status_is_away(&s->controllers[i]);
    for (int32_t i = 0; i < s->voter_count; i++)
        out->voters_behind += status_is_behind(s, &s->voters[i]);
    for (size_t i = 0; i < s->salvage.count; i++)
        out->well = out->well && !salvage_needs_attention(&s->salvage.v[i].entry);
    for (int32_t i = 0; i < s->problem_count; i++)
        out->well = out->well && s->problems[i].is_note;
    if (s->healing != NULL)
        out->well = out->well && s->healing->unrepaired_replicas <= 0 &&
                    s->healing->unrelieved_brokers <= 0;
    /* A certificate that only expires soon must not hold up a rolling restart. */
    for (int32_t i = 0; i < s->certificate_count; i++)
        out->well =
            out->well && !s->certificates[i].reload_failed && s->certificates[i].expires_in_s > 0;
    out->well = out->well && out->offline + out->under_replicated + out->under_min_isr == 0 &&
                out->nodes_away + out->voters_behind == 0 && !s->has_link_problem;
}
