/* raft-meta/quorum/raft_forming.c -- an empty node forms or joins a cluster.
 *
 * Forming [H1]. An empty node does not start libraft. It listens to what the other configured
 * voters say of themselves:
 *
 *  - One names a cluster whose configuration holds this node's own pair (node id, directory id):
 *    it joins under the raft id that stands there. (It never had raft files, else it would not be
 *    empty: meta.properties has noted them.) While that configuration is still the first one, it
 *    begins its log with it, as all have, so that it may vote; else with nothing, and waits for
 *    the leader's entries.
 *  - One names a cluster without that pair: it becomes an observer (raft_feed.c). An empty
 *    directory has forgotten its votes and what it acknowledged.
 *  - All others are there, empty, and have the same voter list: the one with the lowest node id,
 *    and only that one, writes the first configuration, with the pair of each as it knows it from
 *    the connections that are open at this moment; then the first rule holds for the others. One
 *    author, so there are never two first configurations. Before that it waits to be dialed by a
 *    cluster that exists already (raft_founding.c).
 *
 * Raft ids are 1..n in the order of node ids.
 */
#include "raft-meta/quorum/raft_node_internal.h"

#include <stdio.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"

#define COMPLAIN_NS 5000000000u
#define HINDERED_NS 500000000u

static void complain(struct raft_node *n, const char *text)
{
    uint64_t now = node_now_ns(n);

    if (n->complained_ns != 0 && elapsed_ns(now, n->complained_ns) < COMPLAIN_NS)
        return;
    n->complained_ns = now;
    log_warn(n->o.logger, "raft", "%s", text);
}

static const char *recent_refusal(const struct raft_node *n)
{
    return n->transport != NULL ? transport_recent_refusal(n->transport) : NULL;
}

/* The transport logs a refusal only once, so the periodic line repeats it. */
static void complain_with_refusal(struct raft_node *n, const char *text)
{
    const char *refusal = recent_refusal(n);
    struct errmsg line;

    errmsg_set(&line, "%s%s%s", text, refusal != NULL ? ": " : "", refusal != NULL ? refusal : "");
    complain(n, line.text);
}

/* If a peer refuses this node, a cluster may exist, and formatting would form a second one. */
static void complain_of_waiting(struct raft_node *n)
{
    if (recent_refusal(n) != NULL)
        complain_with_refusal(n, "waiting for a cluster");
    else if (n->o.never_founds)
        complain(n, "waiting for a cluster: this node was formatted to join one, and none of "
                    "controller.quorum.bootstrap.servers has one yet. A new cluster begins on "
                    "nodes prepared with `fluxmq format --standalone` or `--initial-controllers`");
    else if (n->voter_count > 0 && n->voters[0].node_id == VOTER_ANY && !n->cluster_id_given)
        complain(n, "waiting for a cluster: none of controller.quorum.bootstrap.servers has one "
                    "yet. If no cluster exists yet, stop its first voters and prepare them with "
                    "`fluxmq format --standalone` or `--initial-controllers` (see "
                    "docs/deploy/cluster.md)");
    else
        complain(n, "waiting for a cluster: none of the nodes that are configured as voters has "
                    "one yet");
}

/* Not at the first look: the voters that a peer has just told of are still being dialed. */
static void complain_if_it_lasts(struct raft_node *n, const char *text)
{
    if (n->hindered_ns == 0)
        n->hindered_ns = node_now_ns(n);
    if (node_now_ns(n) - n->hindered_ns >= HINDERED_NS)
        complain(n, text);
}

/* The raft id that a cluster has for this very voter; 0: none. */
static raft_id own_id_in(const struct raft_node *n, const struct peer_state *s)
{
    for (int i = 0; i < s->voter_count; i++) {
        if (s->voters[i].node_id == n->o.node_id &&
            (uuid_eq(&s->voters[i].directory_id, &n->o.directory_id) || MUTANT(25)))
            return s->voters[i].raft_id;
    }
    return 0;
}

static void begin_as_peer(struct raft_node *n, raft_id id, const struct peer_state *s)
{
    struct raft_configuration c;
    bool ok = s->first;

    raft_configuration_init(&c);
    for (int i = 0; i < s->voter_count && ok; i++) {
        char address[WIRE_ADDRESS_MAX];

        wire_address(address, s->voters[i].node_id,
                     MUTANT(25) && s->voters[i].node_id == n->o.node_id
                         ? &n->o.directory_id
                         : &s->voters[i].directory_id);
        ok = raft_configuration_add(&c, s->voters[i].raft_id, address, RAFT_VOTER) == 0;
    }
    node_begin(n, id, ok ? &c : NULL);
    raft_configuration_close(&c);
}

/* True when a peer has a cluster: then nothing is formed here. */
static bool join_formed(struct raft_node *n)
{
    bool listed = false;

    for (int i = 0; i < n->seen_count; i++) {
        const struct seen_peer *s = &n->seen[i];
        raft_id id = s->heard && s->state.formed ? own_id_in(n, &s->state) : 0;

        if (id > n->retired_id) {
            if (!founding_may_resume(n, &s->state)) {
                listed = true; /* another peer may know more */
                continue;
            }
            if (n->state == STATE_FAILED || !node_has_room(n))
                return true; /* soon */
            log_info(
                n->o.logger, "raft", "joining cluster %s as voter %llu (found through node %d)",
                s->state.cluster_id[0] != 0 ? s->state.cluster_id : "(forming)", id, s->node_id);
            /* Whoever leads first gives the cluster its id: that of the directory that has one. */
            if (!n->cluster_id_given && s->state.cluster_id[0] != 0) {
                (void)snprintf(n->cluster_id, sizeof n->cluster_id, "%.*s", CLUSTER_ID_MAX,
                               s->state.cluster_id);
                n->cluster_id_given = true;
            }
            begin_as_peer(n, id, &s->state);
            return true;
        }
    }
    if (listed) {
        if (n->state != STATE_FAILED)
            complain(n, "waiting for the other voters to elect a leader before this node joins");
        return true;
    }
    for (int i = 0; i < n->seen_count; i++) {
        const struct seen_peer *s = &n->seen[i];

        if (!s->heard || !s->state.formed || transport_peer(n->transport, s->node_id) == NULL)
            continue;
        log_info(n->o.logger, "raft", "following cluster %s as an observer (found through node %d)",
                 s->state.cluster_id[0] != 0 ? s->state.cluster_id : "(forming)", s->node_id);
        n->state = STATE_JOINING;
        node_post_pump(n);
        return true;
    }
    return false;
}

/* All others are there, empty, and name the same voters and no two clusters. */
static bool may_form(struct raft_node *n, struct errmsg *why)
{
    for (int i = 0; i < n->voter_count; i++) {
        int32_t id = n->voters[i].node_id;
        const struct seen_peer *s = quorum_seen_of(n, id);
        const struct peer_identity *now = transport_peer(n->transport, id);

        if (id == n->o.node_id)
            continue;
        if (s == NULL || !s->heard || now == NULL ||
            !uuid_eq(&now->directory_id, &s->who.directory_id) ||
            !uuid_eq(&now->incarnation, &s->who.incarnation)) {
            errmsg_set(why, "forming a cluster: waiting for node %d at %s:%d", id,
                       n->voters[i].host, n->voters[i].port);
            return false;
        }
        if (s->state.voters_digest != n->voters_digest) {
            errmsg_set(why,
                       "forming a cluster: node %d has another controller.quorum.voters, or was "
                       "formatted with other --initial-controllers; the list must be the same on "
                       "all nodes",
                       s->node_id);
            return false;
        }
        if (s->state.cluster_id[0] == 0)
            continue;
        if (!n->cluster_id_given) {
            (void)snprintf(n->cluster_id, sizeof n->cluster_id, "%.*s", CLUSTER_ID_MAX,
                           s->state.cluster_id);
            n->cluster_id_given = true;
        } else if (strcmp(n->cluster_id, s->state.cluster_id) != 0) {
            errmsg_set(why, "forming a cluster: node %d was formatted for cluster %s, not %s",
                       s->node_id, s->state.cluster_id, n->cluster_id);
            return false;
        }
    }
    return true;
}

static void form(struct raft_node *n)
{
    struct raft_configuration c;

    raft_configuration_init(&c);
    for (int i = 0; i < n->voter_count; i++) {
        char address[WIRE_ADDRESS_MAX];
        int32_t id = n->voters[i].node_id;
        int rv;

        wire_address(address, id,
                     id == n->o.node_id ? &n->o.directory_id
                                        : &quorum_seen_of(n, id)->who.directory_id);
        rv = raft_configuration_add(&c, (raft_id)i + 1, address, RAFT_VOTER);
        CHECK(rv == 0);
    }
    if (n->voter_count > 1)
        log_info(n->o.logger, "raft",
                 "all %d voters are connected and have no metadata yet: forming a cluster",
                 n->voter_count);
    node_begin(n, 1, &c);
    raft_configuration_close(&c);
}

/* The voter list names this node, which has been in no cluster: it may form one. Where it names
 * nobody else, others may have come to the cluster that this node began before it lost its log:
 * then they are to be found, not left. */
static bool is_named(const struct raft_node *n)
{
    if (n->o.never_founds || (node_is_alone(n) && members_remember_others(n)))
        return false;
    for (int i = 0; i < n->voter_count && n->retired_id == 0; i++) {
        if (n->voters[i].node_id == n->o.node_id)
            return true;
    }
    return false;
}

void forming_consider(struct raft_node *n)
{
    struct errmsg why;

    if (n->state != STATE_OUTSIDE || n->begins_no_more || join_formed(n))
        return;

    bool may_begin = founding_may_begin(n, &why);

    if (why.text[0] != '\0') {
        complain_if_it_lasts(n, why.text);
        return;
    }
    if (!is_named(n)) {
        complain_of_waiting(n);
        return;
    }
    if (!may_form(n, &why)) {
        complain_with_refusal(n, why.text);
        return;
    }
    if (may_begin && n->voters[0].node_id == n->o.node_id && node_has_room(n)) /* they are sorted */
        form(n);
}
