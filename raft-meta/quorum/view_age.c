/* raft-meta/quorum/view_age.c -- see view_age.h. */
#include "raft-meta/quorum/view_age.h"

#include "raft-meta/quorum/raft_node_internal.h"

/* A view is stale if the next heartbeat response is this late. */
#define LATE_MS 1500
/* A node that knows no leader expects no response. An ordinary election ends sooner than this. */
#define LEADERLESS_MS 1000

static void confirm(struct view_age *a, uint64_t at_ns)
{
    a->contact.confirmed_ns = MAX(a->contact.confirmed_ns, at_ns);
}

static void confirm_if_applied(struct raft_node *n)
{
    struct view_age *a = &n->view_age;

    if (a->awaited_ns == 0 || image_index(n->image) < a->awaited_index)
        return;
    confirm(a, a->awaited_ns);
    a->awaited_ns = 0;
}

void view_age_on_leader_index(struct raft_node *n, uint64_t index)
{
    struct view_age *a = &n->view_age;

    confirm_if_applied(n);
    if (a->awaited_ns != 0)
        return;
    a->awaited_index = index;
    a->awaited_ns = a->swept_ns;
}

/* The leader's own entry has the time at which the view was made. Returns -1 if no majority has
 * been heard. */
static int64_t majority_silence_ms(const struct quorum_view *v)
{
    int64_t newest_ms = -1, majority_ms = -1;

    for (int i = 0; i < v->voter_count; i++) {
        int64_t at_ms = v->voters[i].last_fetch_ms;
        int heard_since = 0;

        for (int k = 0; k < v->voter_count; k++)
            heard_since += v->voters[k].last_fetch_ms >= at_ms;
        newest_ms = MAX(newest_ms, at_ms);
        if (2 * heard_since > v->voter_count)
            majority_ms = MAX(majority_ms, at_ms);
    }
    return majority_ms < 0 ? -1 : newest_ms - majority_ms;
}

static void note_unreached(struct raft_node *n, const struct quorum_view *v)
{
    struct quorum_contact *c = &n->view_age.contact;

    c->unreached_count = 0;
    for (int i = 0; n->transport != NULL && i < v->voter_count; i++) {
        int32_t id = v->voters[i].node_id;

        if (id != n->o.node_id && transport_peer(n->transport, id) == NULL)
            c->unreached[c->unreached_count++] = id;
    }
}

static void note_slowest(struct raft_node *n, const struct quorum_view *v)
{
    struct quorum_contact *c = &n->view_age.contact;

    c->slow_round_trip_ms = 0;
    for (int i = 0; n->transport != NULL && i < v->voter_count; i++) {
        int64_t ms = transport_slow_round_trip_ms(n->transport, v->voters[i].node_id);

        if (ms > c->slow_round_trip_ms) {
            c->slow_round_trip_ms = ms;
            c->slow_voter = v->voters[i].node_id;
        }
    }
}

void view_age_sweep(struct raft_node *n, uint64_t now_ns)
{
    struct view_age *a = &n->view_age;
    struct quorum_view v;

    raft_node_quorum(n, &v);

    int64_t silence_ms =
        node_leads(n) && v.leader_id == n->o.node_id ? majority_silence_ms(&v) : -1;

    /* The view is at least as new as the previous sweep, also if the process was frozen since. */
    if (silence_ms >= 0)
        confirm(a, a->swept_ns - MIN((uint64_t)silence_ms * 1000000, a->swept_ns));
    a->swept_ns = now_ns;
    note_unreached(n, &v);
    note_slowest(n, &v);
    /* Without a transport, the sweeps end with the last proposal, and a value would stay. */
    a->contact.append_wait_ms =
        n->guard != NULL && n->transport != NULL ? (int64_t)guard_disk_wait_ms(n->guard) : 0;
}

void view_age_fill(struct raft_node *n, struct quorum_contact *out)
{
    confirm_if_applied(n);
    *out = n->view_age.contact;
    out->lacks_space = n->space != NULL && raft_space_is_low(n->space);
    out->stale_after_ms =
        n->leader_id < 0 ? LEADERLESS_MS : (int64_t)n->o.session_heartbeat_ms + LATE_MS;
    if (node_leads(n) && node_is_alone(n))
        out->confirmed_ns = UINT64_MAX;
}
