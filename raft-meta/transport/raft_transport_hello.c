/* raft-meta/transport/raft_transport_hello.c -- takes a connection through the handshake, and
 * decides whether its peer is admitted. peer_handshake.h has the cryptography. */
#include "raft-meta/transport/raft_transport_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "protocol/base/mutant.h"
#include "protocol/wire/api.h"

/* ---- two secrets ----
 *
 * A handshake tests one secret, and neither side says which. So a node with two secrets tries them
 * on successive connections. An acceptor alternates for each caller, and a dialer takes the
 * previous secret in one attempt of three. Six attempts therefore try every pair. */

const struct handshake_secret *hello_first_secret(const struct transport *t, const struct peer *p)
{
    return t->previous_secret != NULL && p != NULL && p->refused_proofs % 3 == 1
               ? t->previous_secret
               : t->secret;
}

bool hello_uses_previous_secret(const struct peer_conn *c)
{
    return c->handshake.secret != c->t->secret;
}

bool hello_has_second_try(const struct peer_conn *c)
{
    return c->t->previous_secret != NULL && c->phase == PHASE_PROOF && !c->handshake.is_legacy &&
           (c->peer != NULL ? c->peer->refused_proofs == 0 : !hello_uses_previous_secret(c));
}

static uint64_t caller_hash(const struct peer_conn *c, int32_t node_id)
{
    const char *host = stream_peer_host(c->stream);

    return hash_bytes((uint64_t)node_id, host, strlen(host));
}

/* If another caller takes the slot, this one needs more attempts. */
static void note_proof(struct peer_conn *c, bool is_valid)
{
    if (c->peer != NULL && is_valid) {
        c->peer->refused_proofs = 0;
    } else if (c->peer == NULL && !is_valid && hello_has_second_try(c)) {
        uint64_t hash = caller_hash(c, c->who.node_id);

        c->t->missed[hash % MISSED_MAX] = hash;
    }
}

/* The hello names the caller, so it is read again if that caller is due for the previous secret. */
static enum err read_hello(struct peer_conn *c, struct bytes payload, struct arena *a,
                           struct peer_hello *out)
{
    struct transport *t = c->t;
    enum err e = handshake_read_hello(&c->handshake, payload, a, out);

    if (e != ERR_NONE || c->peer != NULL || t->previous_secret == NULL || c->handshake.is_legacy)
        return e;

    uint64_t hash = caller_hash(c, out->node_id);

    if (t->missed[hash % MISSED_MAX] != hash)
        return ERR_NONE;
    t->missed[hash % MISSED_MAX] = 0;
    handshake_init(&c->handshake, t->previous_secret, t->o.env, false);
    return handshake_read_hello(&c->handshake, payload, a, out);
}

/* ---- introducing each other ---- */

void hello_send(struct peer_conn *c, bool has_proved_before)
{
    struct transport *t = c->t;
    struct peer_hello h;

    c->shows_incarnation = has_proved_before || t->secret == NULL;
    codec_init(&peer_hello_desc, &h);
    h.protocol_version = PROTOCOL_VERSION;
    h.cluster_id = str_from(t->state.cluster_id);
    h.node_id = t->o.self.node_id;
    h.directory_id = t->o.self.directory_id;
    if (c->shows_incarnation)
        h.incarnation = t->o.self.incarnation;
    h.voters_digest = (int64_t)t->state.voters_digest;
    handshake_write_hello(&c->handshake, h, &c->out);
    peer_conn_flush(c);
}

static void send_proof(struct peer_conn *c, bool in_use)
{
    handshake_write_proof(&c->handshake, &c->t->o.self.incarnation, in_use, &c->out);
    counter_add(&c->t->frames_out, 1);
    peer_conn_flush(c);
}

void hello_send_state(struct peer_conn *c)
{
    const struct peer_state *s = &c->t->state;
    struct peer_state_message_peer_voter voters[TRANSPORT_VOTERS_MAX];
    struct peer_state_message_peer_known_voter known[TRANSPORT_VOTERS_MAX];
    struct peer_state_message m;

    codec_init(&peer_state_message_desc, &m);
    m.cluster_id = str_from(s->cluster_id);
    m.formed = s->formed;
    m.first = s->first;
    for (int i = 0; i < s->voter_count; i++)
        voters[i] =
            (struct peer_state_message_peer_voter){.raft_id = (int64_t)s->voters[i].raft_id,
                                                   .node_id = s->voters[i].node_id,
                                                   .directory_id = s->voters[i].directory_id};
    m.voters.v = voters;
    m.voters.n = s->voter_count;
    m.served = s->served;
    m.knows_history = s->knows_history;
    for (int i = 0; i < s->known_count; i++)
        known[i] = (struct peer_state_message_peer_known_voter){
            .raft_id = (int64_t)s->known[i].raft_id,
            .node_id = s->known[i].address.node_id,
            .directory_id = s->known[i].directory_id,
            .host = str_from(s->known[i].address.host),
            .port = (uint16_t)s->known[i].address.port,
            .has_registered = s->known[i].has_registered};
    m.known.v = known;
    m.known.n = s->known_count;
    peer_conn_send_message(c, PEER_STATE, &peer_state_message_desc, &m);
}

bool hello_is_other_cluster(const struct transport *t, struct str theirs)
{
    return theirs.len > 0 && t->state.cluster_id[0] != 0 &&
           !str_eq_lit(theirs, t->state.cluster_id);
}

/* A peer that came back in a new process, or dialed again before we noticed its loss, takes the
 * place of its old connection; another directory under a node id that is in use does not. */
static bool takes_used_id(struct peer_conn *c)
{
    struct peer_conn *old;

    if (c->who.node_id == c->t->o.self.node_id ||
        uuid_eq(&c->who.directory_id, &c->t->o.self.directory_id))
        return true;
    if (c->peer != NULL)
        return false;
    old = transport_accepted_of(c->t, c->who.node_id);
    return old != NULL && !uuid_eq(&old->who.directory_id, &c->who.directory_id);
}

static void note_reached(struct peer_conn *c)
{
    c->peer->last = c->who;
    c->peer->has_last = true;
}

static bool is_same_process(const struct peer_identity *a, const struct peer_identity *b)
{
    return a->node_id == b->node_id && uuid_eq(&a->directory_id, &b->directory_id) &&
           uuid_eq(&a->incarnation, &b->incarnation);
}

/* Two processes with one node id and one directory id: one of them runs on a copy. */
static bool are_twins(const struct peer_identity *a, const struct peer_identity *b)
{
    return a->node_id == b->node_id && uuid_eq(&a->directory_id, &b->directory_id) &&
           !uuid_eq(&a->incarnation, &b->incarnation) && !MUTANT(61);
}

/* Of two twins, the member is the one that answers at the node's known address. If neither does,
 * it is the one that was connected first. */
static bool is_copy(const struct peer_conn *c)
{
    const struct peer_identity *dialed = transport_peer(c->t, c->who.node_id);
    const struct peer_conn *first = transport_accepted_of(c->t, c->who.node_id);

    if (dialed != NULL)
        return are_twins(dialed, &c->who);
    return first != NULL && are_twins(&first->who, &c->who);
}

/* ---- peers that run an older release ----
 *
 * A legacy peer needs our incarnation in the hello, before it has proved anything. So its first
 * connection gets a hello without one, and is closed as soon as the peer has proved the secret.
 * Only the connection that follows at once gets the incarnation. */

void hello_drop_tickets(struct transport *t, uint64_t now)
{
    list_for_each_safe (node, &t->tickets) {
        struct ticket *k = list_entry(node, struct ticket, node);

        if (now - k->issued_ns <= HANDSHAKE_NS)
            return;
        list_remove(node);
        free(k);
    }
}

/* A ticket serves once, and only the process and the host to which it was issued. */
static bool take_ticket(struct peer_conn *c)
{
    list_for_each_safe (node, &c->t->tickets) {
        struct ticket *k = list_entry(node, struct ticket, node);

        if (is_same_process(&k->who, &c->who) &&
            strcmp(k->host, stream_peer_host(c->stream)) == 0) {
            list_remove(node);
            free(k);
            return true;
        }
    }
    return false;
}

static void begin_again(struct peer_conn *c)
{
    if (c->peer != NULL) {
        c->peer->proved_legacy = true;
    } else {
        struct ticket *k = xcalloc(1, sizeof *k);

        k->who = c->who;
        k->issued_ns = now_ns(c->t);
        (void)snprintf(k->host, sizeof k->host, "%s", stream_peer_host(c->stream));
        list_push_back(&c->t->tickets, &k->node);
    }
    peer_conn_kill(c);
}

/* Our legacy proof lets its receiver test guesses of the secret offline. A hello in the name of a
 * voter gets it only while that very process answers our own connection with the legacy handshake,
 * and so gives such a proof to every caller itself. An observer cannot be dialed, so the owner of
 * the transport decides. */
static void answer_legacy_hello(struct peer_conn *c)
{
    struct transport *t = c->t;
    struct peer *p = transport_peer_of(t, c->who.node_id);
    const struct peer_identity *dialed = transport_peer(t, c->who.node_id);

    if (is_copy(c)) {
        peer_conn_refuse(c, REFUSED_COPY);
    } else if (t->secret == NULL ||
               (dialed != NULL ? p->conn->handshake.is_legacy && is_same_process(dialed, &c->who)
                               : t->o.may_be_legacy_observer != NULL &&
                                     t->o.may_be_legacy_observer(t->o.ctx, &c->who))) {
        c->phase = PHASE_PROOF;
        hello_send(c, take_ticket(c));
        send_proof(c, false);
    } else if (p != NULL && dialed == NULL) {
        c->phase = PHASE_HELD;
        loop_timer_set(&p->retry, now_ns(t));
    } else {
        peer_conn_refuse(c, REFUSED_LEGACY);
    }
}

/* ---- hello, proof, open ---- */

/* An address without a node id leads to a node that another connection has reached. That node
 * would close the first connection when it reads our proof on the second. */
static bool is_second_way(const struct peer_conn *c)
{
    for (int i = 0; i < PEERS_MAX && c->peer != NULL && c->peer->node_id == VOTER_ANY; i++) {
        const struct peer_conn *other = c->t->peers[i].conn;

        if (other != NULL && other != c && !other->dead && !other->foreign &&
            other->phase != PHASE_HELLO && other->who.node_id == c->who.node_id)
            return true;
    }
    return false;
}

static void close_second_way(struct peer_conn *c)
{
    note_reached(c);
    peer_conn_kill(c);
}

static void answer_hello(struct peer_conn *c)
{
    if (c->peer == NULL && c->handshake.is_legacy) {
        answer_legacy_hello(c);
        return;
    }
    c->phase = PHASE_PROOF;
    if (c->peer == NULL)
        hello_send(c, false);
    else if (!c->handshake.is_legacy) /* a legacy acceptor must prove first */
        send_proof(c, false);
}

void hello_on_hello(struct peer_conn *c, struct bytes payload)
{
    struct peer_hello h;
    struct arena a;
    enum err e;

    arena_init(&a, PEER_HELLO_BYTES_MAX * 4);
    e = read_hello(c, payload, &a, &h);
    if (e != ERR_NONE || h.cluster_id.len >= CLUSTER_ID_TEXT_MAX) {
        peer_conn_refuse(c, e == ERR_UNSUPPORTED_VERSION                 ? REFUSED_VERSION
                            : e != ERR_INVALID_REQUEST                   ? REFUSED_MESSAGE
                            : hello_is_other_cluster(c->t, h.cluster_id) ? REFUSED_CLUSTER
                                                                         : REFUSED_PROOF);
        arena_deinit(&a);
        return;
    }
    c->who = (struct peer_identity){
        .node_id = h.node_id, .directory_id = h.directory_id, .incarnation = h.incarnation};
    c->voters_digest = (uint64_t)h.voters_digest;
    c->foreign = hello_is_other_cluster(c->t, h.cluster_id);
    if (c->peer == NULL && c->handshake.is_legacy && h.cluster_id.len > 0 &&
        c->t->o.on_legacy_call != NULL)
        c->t->o.on_legacy_call(c->t->o.ctx, h.node_id, h.cluster_id);
    if (h.protocol_version != PROTOCOL_VERSION)
        peer_conn_refuse(c, REFUSED_VERSION);
    else if (c->foreign && c->handshake.is_legacy && c->t->secret != NULL)
        peer_conn_refuse(c, REFUSED_CLUSTER);
    else if (c->foreign) /* its node id says nothing about the nodes of this cluster */
        answer_hello(c);
    else if (c->peer != NULL && c->peer->node_id != VOTER_ANY && h.node_id != c->peer->node_id)
        peer_conn_refuse(c, REFUSED_OTHER_NODE);
    else if (takes_used_id(c))
        peer_conn_refuse(c, REFUSED_USED_ID);
    else if (is_second_way(c))
        close_second_way(c);
    else
        answer_hello(c);
    arena_deinit(&a);
}

/* Our own connection has shown which process is the member at that node's address. */
static void review_accepted(struct transport *t, const struct peer_identity *member)
{
    list_for_each (node, &t->accepted) {
        struct peer_conn *c = list_entry(node, struct peer_conn, node);

        if (c->phase == PHASE_OPEN && are_twins(&c->who, member))
            peer_conn_kill(c);
        else if (c->phase == PHASE_HELD && !c->dead && c->who.node_id == member->node_id)
            answer_legacy_hello(c);
    }
}

static bool proves_last(const struct peer_conn *c)
{
    return c->handshake.is_legacy ? c->peer != NULL : c->peer == NULL;
}

/* Each side tells its state and refuses the other when it has read the other's. */
static void meet_foreigner(struct peer_conn *c)
{
    c->phase = PHASE_FOREIGN;
    if (proves_last(c))
        send_proof(c, false);
    hello_send_state(c);
}

static void conn_opened(struct peer_conn *c)
{
    struct transport *t = c->t;
    struct peer_conn *old = c->peer == NULL ? transport_accepted_of(t, c->who.node_id) : NULL;

    if (old != NULL)
        peer_conn_kill(old);
    c->phase = PHASE_OPEN;
    if (proves_last(c))
        send_proof(c, false);
    if (c->peer != NULL) {
        c->peer->failures = c->peer->in_use_count = 0;
        c->peer->lost_ns = 0;
        note_reached(c);
        review_accepted(t, &c->who);
    }
    counter_add(&t->connections, 1);
    if (hello_uses_previous_secret(c)) {
        counter_add(&t->previous_secret_connections, 1);
        log_info(t->o.logger, "peer", "%s: node %d still uses cluster.previous.secret",
                 stream_peer(c->stream), c->who.node_id);
    }
    log_debug(t->o.logger, "peer", "%s: node %d, %s", stream_peer(c->stream), c->who.node_id,
              c->peer != NULL ? "dialed" : "accepted");
    hello_send_state(c);
    if (c->peer != NULL && !c->dead)
        t->o.on_link(t->o.ctx, c->who.node_id, true);
}

/* A member has proved that a twin of this process is connected to it. */
static void on_in_use(struct peer_conn *c)
{
    struct transport *t = c->t;
    struct peer *p = c->peer;

    peer_conn_kill(c);
    if (p->in_use_count == 0)
        p->in_use_ns = now_ns(t);
    p->in_use_count = MIN(p->in_use_count + 1, IN_USE_TIMES);
    if (p->in_use_count == IN_USE_TIMES && now_ns(t) - p->in_use_ns > IN_USE_NS &&
        t->o.on_twin != NULL)
        t->o.on_twin(t->o.ctx, c->who.node_id);
}

void hello_on_proof(struct peer_conn *c, struct bytes payload)
{
    bool in_use;
    bool is_valid = handshake_read_proof(&c->handshake, payload, &c->who.incarnation, &in_use);

    note_proof(c, is_valid);
    if (!is_valid) {
        peer_conn_refuse(c, c->foreign ? REFUSED_CLUSTER : REFUSED_PROOF);
    } else if (c->foreign) {
        meet_foreigner(c);
    } else if (takes_used_id(c)) { /* another one proved itself meanwhile */
        peer_conn_refuse(c, REFUSED_USED_ID);
    } else if (c->peer == NULL && is_copy(c)) {
        if (!c->handshake.is_legacy)
            send_proof(c, true);
        peer_conn_refuse(c, REFUSED_COPY);
    } else if (c->peer != NULL && in_use) {
        on_in_use(c);
    } else if (c->handshake.is_legacy && !c->shows_incarnation) {
        begin_again(c);
    } else {
        conn_opened(c);
    }
}
