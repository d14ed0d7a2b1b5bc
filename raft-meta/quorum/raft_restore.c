/* raft-meta/quorum/raft_restore.c -- a node that starts from a copy of its directories, on new
 * addresses.
 *
 * The stored metadata names the addresses of the original cluster, which may still run. The copy
 * has the same cluster id, directory ids and secret, so only the configuration tells them apart.
 *
 *  1. A restore begins when the configuration names none of the addresses that the last run noted
 *     in `fluxmq-raft.voters`. Those addresses are kept in `fluxmq-raft.restore` until it ends.
 *  2. During a restore the node neither dials those addresses nor tells its peers of them.
 *  3. If it leads the quorum during a restore, its first commands replace those addresses and fence
 *     the original's brokers. Followers fetch only from leaders, and Metadata omits fenced brokers,
 *     so neither a replica nor a client of the copy is sent to the original. They also drop the
 *     owner token of tiered storage, so that the copy does not change the original's bucket (TS9).
 *  4. The restore ends when this process's registration is in the image. The registration follows
 *     the commands of rule 3 in the log, so the image names only the copy by then.
 *  5. A later start may load a snapshot from before the restore. So the addresses stay in
 *     `fluxmq-raft.restored`, and rule 2 holds at each start until the node has caught up.
 *
 * The new addresses may be only other names for the running cluster. A voter then reports an old
 * address as its own, which ends the restore without effect.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_tier.h"
#include "raft-meta/libraft/raft_files.h"
#include "raft-meta/quorum/raft_node_internal.h"

#define RESTORE_NOTE      "restore"
#define RESTORED_NOTE     "restored"
#define BOOTSTRAP_NOTE    "bootstrap" /* controller.quorum.bootstrap.servers of the last run */
#define LINE_BYTES_MAX    300
#define INHERIT_BYTES_MAX (32 << 10) /* of the addresses that earlier restores have left */
#define RETRY_NS          200000000u
#define FIRST_WARNING_NS  3000000000u
#define NEXT_WARNING_NS   10000000000u

/* Each text consists of lines of NODE@HOST:PORT. */
struct restore {
    char *original;     /* the addresses to avoid */
    char *last_known;   /* rule 5: except for these. NULL: the restore has not ended yet */
    raft_term led_term; /* in which rule 3 was carried out; 0: none */
    uint64_t retry_ns;  /* after a refused command, when to try again */
    uint64_t warn_ns;   /* when to warn that the node still waits */
};

static bool names_address(const char *note, const struct voter *v)
{
    char text[LINE_BYTES_MAX];

    (void)snprintf(text, sizeof text, "@%s:%d\n", v->host, v->port);
    return note != NULL && strstr(note, text) != NULL;
}

static bool names_node(const char *note, int32_t node_id)
{
    char text[16];
    size_t size = (size_t)snprintf(text, sizeof text, "\n%d@", node_id);

    return strncmp(note, text + 1, size - 1) == 0 || strstr(note, text) != NULL;
}

/* Returns NULL if the note is missing. A damaged one counts as missing, as the note of the voters
 * does when the node looks for addresses to dial. Any other error is left in `e`. */
static char *read_note(const struct raft_node *n, const char *name, enum err *e, struct errmsg *why)
{
    char *text = NULL;

    if (*e == ERR_NONE)
        *e = raft_note_read(n->o.env, n->raft_dir, name, &text, why);
    if (*e == ERR_NOT_FOUND || *e == ERR_CORRUPT)
        *e = ERR_NONE;
    return text;
}

/* ---- rule 1 ---- */

/* In a formatted directory, `voters` are the initial voters, which were copied with it. */
static bool voters_are_stored(const struct raft_node *n)
{
    return n->o.directory_id_was_chosen || n->bootstrap_server_count > 0;
}

static int configured(const struct raft_node *n, const struct voter **out)
{
    *out = voters_are_stored(n) ? n->bootstrap_servers : n->voters;
    return voters_are_stored(n) ? n->bootstrap_server_count : n->voter_count;
}

/* A voter has moved if its own address is new as well. An observer's own address is not noted, and
 * its list may just be out of date: so the list must name a known voter, or must have changed. */
static bool has_moved(const struct raft_node *n, const char *voters, const char *bootstrap)
{
    const struct voter *list;
    int count = configured(n, &list);
    bool list_is_new = false;

    for (int i = 0; i < count; i++) {
        if (names_address(voters, &list[i]) || names_address(bootstrap, &list[i]))
            return false;
        list_is_new =
            list_is_new || (list[i].node_id == VOTER_ANY ? bootstrap != NULL
                                                         : names_node(voters, list[i].node_id));
    }
    return names_node(voters, n->o.node_id) ? !names_address(voters, &n->advertised) : list_is_new;
}

static void note_bootstrap_servers(const struct raft_node *n, const char *noted)
{
    char text[QUORUM_VOTERS_MAX * LINE_BYTES_MAX] = "";
    const struct voter *list;
    int count = configured(n, &list);
    struct errmsg why;
    size_t size = 0;

    for (int i = 0; i < count && list[i].node_id == VOTER_ANY; i++)
        size +=
            (size_t)snprintf(text + size, LINE_BYTES_MAX, "@%s:%d\n", list[i].host, list[i].port);
    if (strcmp(text, noted != NULL ? noted : "") != 0 &&
        raft_note_write(n->o.env, n->raft_dir, BOOTSTRAP_NOTE, text, &why) != ERR_NONE)
        log_warn(n->o.logger, "raft", "%s", why.text);
}

/* The original of a copy may itself be a restored copy. */
static char *join_addresses(const char *voters, const char *earlier)
{
    if (earlier == NULL || strlen(earlier) > INHERIT_BYTES_MAX)
        earlier = "";

    size_t size = strlen(voters) + strlen(earlier) + 1;
    char *text = xmalloc(size);

    (void)snprintf(text, size, "%s%s", voters, earlier);
    return text;
}

/* Takes over both texts. */
static void avoid(struct raft_node *n, char *original, char *last_known)
{
    n->restore = xcalloc(1, sizeof *n->restore);
    n->restore->original = original;
    n->restore->last_known = last_known;
    n->restore->warn_ns = node_now_ns(n) + FIRST_WARNING_NS;
    if (!voters_are_stored(n))
        return;
    /* The initial voters' addresses are the original's. */
    n->voters[0] = n->advertised;
    n->voter_count = 1;
    for (int i = 0; i < n->bootstrap_server_count; i++) {
        n->voters[i] = n->bootstrap_servers[i];
        n->voter_count = i + 1;
    }
}

enum err restore_init(struct raft_node *n, struct errmsg *why)
{
    enum err e = ERR_NONE;
    char *voters = read_note(n, "voters", &e, why);
    char *bootstrap = read_note(n, BOOTSTRAP_NOTE, &e, why);
    char *original = read_note(n, RESTORE_NOTE, &e, why);
    char *earlier = read_note(n, RESTORED_NOTE, &e, why);
    bool moved = e == ERR_NONE && voters != NULL && has_moved(n, voters, bootstrap);

    if (moved) {
        char *all = join_addresses(voters, original != NULL ? original : earlier);

        free(original);
        original = all;
        e = raft_note_write(n->o.env, n->raft_dir, RESTORE_NOTE, original, why);
    }
    if (e == ERR_NONE)
        note_bootstrap_servers(n, bootstrap);
    if (e == ERR_NONE && original != NULL) {
        log_info(n->o.logger, "raft",
                 "%s named none of the voter addresses that this node used before. "
                 "It starts as part of a restored copy and does not contact the old addresses. To "
                 "join the cluster that runs there, name one of its voters in the configuration",
                 moved ? "the configuration" : "at an earlier start, the configuration");
        avoid(n, xstrdup(original), NULL);
    } else if (e == ERR_NONE && earlier != NULL && !MUTANT(63)) {
        avoid(n, xstrdup(earlier), xstrdup(voters != NULL ? voters : ""));
    }
    free(voters);
    free(bootstrap);
    free(original);
    free(earlier);
    return e;
}

bool raft_node_is_restoring(const struct raft_node *n)
{
    return n->restore != NULL && n->restore->last_known == NULL;
}

void restore_free(struct raft_node *n)
{
    if (n->restore == NULL)
        return;
    free(n->restore->original);
    free(n->restore->last_known);
    free(n->restore);
    n->restore = NULL;
}

/* ---- rule 2 ---- */

static bool is_same_address(const struct voter *a, const struct voter *b)
{
    return a->port == b->port && strcmp(a->host, b->host) == 0;
}

static bool is_originals(const struct raft_node *n, const struct voter *v)
{
    const struct voter *list;
    int count = configured(n, &list);

    for (int i = 0; i < count; i++) {
        if (is_same_address(&list[i], v))
            return false;
    }
    return names_address(n->restore->original, v) && !names_address(n->restore->last_known, v);
}

bool restore_may_dial(void *ctx, const struct voter *v)
{
    const struct raft_node *n = ctx;

    if (n->restore == NULL || MUTANT(60))
        return true;
    /* The log may hold an address that the last run had not applied, and so had not noted. */
    for (int i = 0; i < n->voter_count && n->restore->last_known == NULL; i++) {
        if (v->node_id != VOTER_ANY && n->voters[i].node_id == v->node_id)
            return is_same_address(&n->voters[i], v);
    }
    return !is_originals(n, v);
}

/* Rule 5 trusts the note of the voters, so an old snapshot's addresses must stay out of it. */
bool restore_may_note(struct raft_node *n, const struct voter *v)
{
    return n->restore == NULL || n->restore->last_known == NULL || restore_may_dial(n, v);
}

void restore_hide_addresses(const struct raft_node *n, struct peer_state *s)
{
    for (int i = 0; n->restore != NULL && i < s->known_count; i++) {
        struct voter *address = &s->known[i].address;

        if (!restore_may_dial((void *)(uintptr_t)n, address)) {
            memset(address->host, 0, sizeof address->host);
            address->port = 0;
        }
    }
}

/* ---- rule 3 ---- */

static void on_decided(struct proposal *p)
{
    struct raft_node *n = p->raft;

    if (n->restore != NULL && p->err != ERR_NONE) {
        n->restore->led_term = 0;
        /* If it waited after a lost leadership, the next term would begin with a registration. */
        if (p->err != ERR_NOT_CONTROLLER)
            n->restore->retry_ns = node_now_ns(n) + RETRY_NS;
    }
    proposal_release(p);
    free(p);
}

static void decide(struct raft_node *n, const MetaCommand *c)
{
    struct proposal *p = xcalloc(1, sizeof *p);

    p->done = on_decided;
    proposals_decide(n, c, p);
}

/* A voter that the configuration does not name has no address until it reports its own. */
static void replace_address(struct raft_node *n, const struct voter_image *v)
{
    struct voter address = {.node_id = v->node_id, .port = v->port};
    struct uuid directory = v->directory_id;
    MetaRecordVoters record = META_RECORD_VOTERS__INIT;
    MetaVoter voter = META_VOTER__INIT, *list[] = {&voter};
    MetaCommand c = META_COMMAND__INIT;

    (void)snprintf(address.host, sizeof address.host, "%.*s", STR_ARG(v->host));
    if (restore_may_dial(n, &address))
        return;
    address = v->node_id == n->o.node_id ? n->advertised : (struct voter){.port = 0};
    for (int i = 0; i < n->voter_count; i++) {
        if (n->voters[i].node_id == v->node_id)
            address = n->voters[i];
    }
    voter.raft_id = v->raft_id;
    voter.node = v->node_id;
    voter.directory = binary_of(&directory);
    voter.host = address.host;
    voter.port = address.port;
    record.n_voters = 1;
    record.voters = list;
    c.body_case = META_COMMAND__BODY_RECORD_VOTERS;
    c.record_voters = &record;
    decide(n, &c);
}

/* Fences the brokers whose copies have started, or those whose copies have not. */
static void fence_originals(struct raft_node *n, bool started)
{
    char cause[] = "the cluster was restored from a copy, and this node has not registered since";

    for (const struct broker_image *b = image_broker_next(n->image, -1); b != NULL;
         b = image_broker_next(n->image, b->id)) {
        const struct peer_identity *caller =
            n->transport != NULL ? transport_caller(n->transport, b->id) : NULL;
        MetaFenceBroker fence = META_FENCE_BROKER__INIT;
        MetaCommand c = META_COMMAND__INIT;

        if (b->fenced || MUTANT(62) ||
            (caller != NULL && uuid_eq(&caller->incarnation, &b->incarnation)) ||
            started != (caller != NULL || b->id == n->o.node_id))
            continue;
        fence.node = b->id;
        fence.broker_epoch = b->epoch;
        fence.cause = cause;
        c.body_case = META_COMMAND__BODY_FENCE_BROKER;
        c.fence_broker = &fence;
        decide(n, &c);
    }
}

static void disown_bucket(struct raft_node *n)
{
    MetaTierOwner owner = META_TIER_OWNER__INIT;
    MetaCommand c = META_COMMAND__INIT;

    if (!fsm_tier_is_in_use(n->image))
        return;
    log_warn(n->o.logger, "raft",
             "this cluster is a restored copy, so it uploads nothing to the bucket of tiered "
             "storage and deletes nothing there. If it replaces the original cluster, run "
             "`fluxmq tier claim`");
    owner.is_claim = true;
    c.body_case = META_COMMAND__BODY_TIER_OWNER;
    c.tier_owner = &owner;
    decide(n, &c);
}

static void take_over(struct raft_node *n)
{
    n->restore->led_term = n->raft.current_term;
    disown_bucket(n);
    for (const struct voter_image *v = image_voter_next(n->image, 0); v != NULL;
         v = image_voter_next(n->image, v->raft_id))
        replace_address(n, v);
    /* An absent broker may hold the longest log. It goes last, as after any restart of all nodes,
     * so that it stays eligible to lead. */
    fence_originals(n, true);
    fence_originals(n, false);
}

/* ---- rules 4 and 5 ---- */

static void stop_avoiding(struct raft_node *n)
{
    restore_free(n);
    n->dialed_epoch = UINT64_MAX; /* the addresses to dial are chosen again */
    node_post_pump(n);
}

/* If a note cannot be changed, the next start continues the restore, which does no harm. */
static void finish(struct raft_node *n, bool was_copy)
{
    struct errmsg why;

    if ((was_copy && raft_note_write(n->o.env, n->raft_dir, RESTORED_NOTE, n->restore->original,
                                     &why) != ERR_NONE) ||
        raft_note_remove(n->o.env, n->raft_dir, RESTORE_NOTE, &why) != ERR_NONE)
        log_warn(n->o.logger, "raft", "%s", why.text);
    log_info(n->o.logger, "raft", "%s",
             was_copy ? "this node has registered at its new addresses"
                      : "the configured addresses lead to the cluster that this node was part of, "
                        "so this start is not a restore");
    stop_avoiding(n);
}

void restore_on_state(struct raft_node *n, const struct peer_identity *from,
                      const struct peer_state *s)
{
    const struct peer_identity *dialed = transport_peer(n->transport, from->node_id);

    /* The original may dial us: only the process at a configured address counts. */
    if (n->restore == NULL || n->restore->last_known != NULL || dialed == NULL ||
        !uuid_eq(&dialed->incarnation, &from->incarnation))
        return;

    /* An older release tells no addresses, and would never carry out rule 3. */
    bool is_original = s->formed && !s->served && s->cluster_id[0] != 0;

    for (int i = 0; i < s->known_count; i++) {
        const struct voter *address = &s->known[i].address;

        is_original =
            is_original || (address->node_id == from->node_id && is_originals(n, address));
    }
    if (is_original)
        finish(n, false);
}

static void warn_of_waiting(struct raft_node *n)
{
    if (node_now_ns(n) < n->restore->warn_ns)
        return;
    n->restore->warn_ns = node_now_ns(n) + NEXT_WARNING_NS;
    log_warn(n->o.logger, "raft",
             "waiting for the voters of a restored copy, because this node was started with a "
             "configuration that named none of the voter addresses that it used before. If this is "
             "a restore, start the other nodes of the copy. If only this node has moved, name a "
             "running voter in its configuration and restart it");
}

void restore_update(struct raft_node *n)
{
    if (raft_node_is_restoring(n) && n->state != STATE_READY)
        warn_of_waiting(n);
    if (n->restore == NULL || n->state != STATE_READY)
        return;

    const struct broker_image *own = image_broker(n->image, n->o.node_id);

    if (n->restore->last_known != NULL)
        stop_avoiding(n);
    else if (own != NULL && uuid_eq(&own->incarnation, &n->o.incarnation))
        finish(n, true);
    else if (node_leads(n) && n->restore->led_term != n->raft.current_term &&
             node_now_ns(n) >= n->restore->retry_ns)
        proposals_decide_first(n, take_over); /* a registration may wait since an earlier term */
}
