#include "broker/status/problems.h"

#include "broker/client/quorum.h"
#include "broker/text/words.h"

#define PROBLEMS_MAX 4096
/* The other nodes dial a node that has returned within this time. */
#define REDIAL_MS 5000
/* These must not hold up a rolling restart. Such a restart gives the brokers their store one by
 * one, and a gap stays until retention has passed it. If a follower that is losing ground matters,
 * its partitions are under-replicated. Files differ while a restart changes them. After a loss, the
 * steps of a recovery wait for this command. */
#define NOTES                                                                                      \
    "slow_disk tier_no_store tier_gap losing_ground config_conflict config_risk recent_loss"

/* All nodes report dropped and lost records, and the first one's report is enough. */
static bool is_repeated(const struct cluster_status *s, int32_t node, struct str kind)
{
    for (int32_t i = 0; words_have("dropped_records recent_loss", kind) && i < s->problem_count;
         i++)
        if (s->problems[i].node != node && str_eq(s->problems[i].kind, kind))
            return true;
    return false;
}

void status_problems_add(struct cluster_status *s, struct arena *a, int32_t node, struct str kind,
                         struct str text)
{
    if (s->problem_count == PROBLEMS_MAX || is_repeated(s, node, kind))
        return;
    s->problems = xrealloc(s->problems, ((size_t)s->problem_count + 1) * sizeof *s->problems);
    s->problems[s->problem_count++] =
        (struct status_problem){.node = node,
                                .kind = kind,
                                .text = arena_printf(a, "node %d %.*s", node, STR_ARG(text)),
                                .is_note = words_have(NOTES, kind)};
}

bool status_problems_has(const struct cluster_status *s, int32_t node, const char *kind)
{
    for (int32_t i = 0; i < s->problem_count; i++)
        if (s->problems[i].node == node && str_eq(s->problems[i].kind, str_from(kind)))
            return true;
    return false;
}

static bool has_served_a_while(const struct cluster_status *s, int32_t id)
{
    const struct peer_members_peer_member *m = quorum_find_member(&s->members, id);

    return m != NULL && !m->fenced && !m->shutting_down && m->for_ms >= REDIAL_MS;
}

static void add_stale_view(struct cluster_status *s, struct arena *a, const struct peer_view *v)
{
    const struct int32_array *unreached = &v->unreached_voters;
    struct text t = {0};

    text_add(&t, "is running, but has been out of touch with the quorum ");
    text_add(&t, v->age_ms < 0 ? "since it started" : "for ");
    if (v->age_ms >= 0)
        status_add_duration(&t, v->age_ms);
    for (int32_t i = 0; i < unreached->n; i++)
        text_add(&t, "%s node %d", i == 0 ? "; it has no connection with" : ",", unreached->v[i]);
    status_problems_add(s, a, v->node_id, STR_LIT("cut_off"),
                        (struct str){t.ptr, to_int32_checked((int64_t)t.size)});
    text_deinit(&t);
}

void status_problems_take_view(struct cluster_status *s, struct arena *a, const struct peer_view *v)
{
    if (v->is_stale)
        add_stale_view(s, a, v);
    /* Without a quorum, the dead leaders have lines of their own. */
    for (int32_t i = 0; i < v->problems.n; i++)
        if (!v->is_stale || !str_eq_lit(v->problems.v[i].kind, "silent_leader"))
            status_problems_add(s, a, v->node_id, v->problems.v[i].kind, v->problems.v[i].text);
    if (v->is_stale || !status_quorum_is_current(s) || !has_served_a_while(s, v->node_id))
        return;
    for (int32_t i = 0; i < v->unreached_voters.n; i++)
        if (has_served_a_while(s, v->unreached_voters.v[i]))
            status_problems_add(s, a, v->node_id, STR_LIT("no_connection"),
                                arena_printf(a,
                                             "has no connection with the controller listener of "
                                             "node %d; check the network between them",
                                             v->unreached_voters.v[i]));
}

void status_problems_take_failure(struct cluster_status *s, struct arena *a,
                                  const struct status_node *n, enum client_failure failure)
{
    bool sends_heartbeats = !n->fenced && status_quorum_is_current(s);

    if (failure == CLIENT_CLOSED)
        status_problems_add(s, a, n->id, STR_LIT("refuses_connections"),
                            STR_LIT("closes new connections; check whether it has reached "
                                    "max.connections or has used up its file descriptors"));
    else if (failure == CLIENT_NOT_SERVING)
        status_problems_add(s, a, n->id, STR_LIT("frozen"),
                            sends_heartbeats
                                ? STR_LIT("has an open port but does not respond: it has just "
                                          "frozen, or has used up its file descriptors")
                                : STR_LIT("has an open port but does not respond: its process is "
                                          "frozen, waits for a disk, or is still starting"));
    else if (failure == CLIENT_TIMED_OUT)
        status_problems_add(s, a, n->id, STR_LIT("unreachable"),
                            STR_LIT("cannot be reached from here: its machine is down, or the "
                                    "network drops its packets"));
}
