/* raft-meta/raft_restore.c -- a node that starts from a copy of its directories, on new addresses.
 *
 * The stored metadata names the addresses of the original cluster, which may still run. The copy
 * has the same cluster id, directory ids and secret, so only the configuration tells them apart.
 *
 *  1. A restore begins when the configuration names none of the addresses that the last run noted
 *     in `fluxmq-raft.voters`. Those addresses are kept in `fluxmq-raft.restore` until it ends.
 *  2. During a restore the node does not dial those addresses.
 *  3. If it leads the quorum during a restore, its first commands replace those addresses and fence
 *     the original's brokers. Followers fetch only from leaders, and Metadata omits fenced brokers,
 *     so neither a replica nor a client of the copy is sent to the original.
 *  4. The restore ends when this process's registration is in the image. The registration follows
 *     the commands of rule 3 in the log, so the image names only the copy by then.
 *
 * If the new addresses are only other names for the running cluster, the node registers there, and
 * the restore ends without effect.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft-meta/raft_files.h"
#include "raft-meta/raft_node_internal.h"

#define RESTORE_NOTE "restore"
#define RETRY_NS     200000000u

struct restore {
    char *original;     /* lines of NODE@HOST:PORT */
    raft_term led_term; /* in which rule 3 was carried out; 0: none */
    uint64_t retry_ns;  /* after a refused command, when to try again */
};

static bool names_address(const char *note, const struct voter *v)
{
    char text[sizeof v->host + 16];

    (void)snprintf(text, sizeof text, "@%s:%d\n", v->host, v->port);
    return strstr(note, text) != NULL;
}

static bool names_node(const char *note, int32_t node_id)
{
    char text[16];
    size_t size = (size_t)snprintf(text, sizeof text, "\n%d@", node_id);

    return strncmp(note, text + 1, size - 1) == 0 || strstr(note, text) != NULL;
}

/* Rule 1. A list whose nodes have all left the quorum is out of date, and begins no restore. */
static bool has_moved(const struct raft_node *n, const char *note)
{
    bool is_noted = names_node(note, n->o.node_id), moved = false;

    for (int i = 0; i < n->voter_count; i++) {
        const struct voter *v = &n->voters[i];

        if (names_address(note, v))
            return false;
        moved = moved || names_node(note, v->node_id) || (v->node_id == VOTER_ANY && is_noted);
    }
    return moved && !(is_noted && names_address(note, &n->advertised));
}

static enum err begin_if_moved(struct raft_node *n, char **original, struct errmsg *why)
{
    /* A damaged note is ignored here, as it is when the node looks for addresses to dial. */
    if (raft_note_read(n->o.env, n->raft_dir, "voters", original, why) != ERR_NONE)
        return ERR_NOT_FOUND;

    enum err e = has_moved(n, *original)
                     ? raft_note_write(n->o.env, n->raft_dir, RESTORE_NOTE, *original, why)
                     : ERR_NOT_FOUND;

    if (e != ERR_NONE)
        free(*original);
    return e;
}

enum err restore_init(struct raft_node *n, struct errmsg *why)
{
    char *original;
    enum err e = raft_note_read(n->o.env, n->raft_dir, RESTORE_NOTE, &original, why);

    if (e == ERR_NOT_FOUND || e == ERR_CORRUPT)
        e = begin_if_moved(n, &original, why);
    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? ERR_NONE : e;
    n->restore = xcalloc(1, sizeof *n->restore);
    n->restore->original = original;
    log_info(n->o.logger, "raft",
             "the configuration names none of the voter addresses that this node used before. It "
             "starts as part of a restored copy and does not contact the old addresses. To join "
             "the cluster that runs there, name one of its voters in the configuration");
    return ERR_NONE;
}

void restore_free(struct raft_node *n)
{
    if (n->restore != NULL)
        free(n->restore->original);
    free(n->restore);
    n->restore = NULL;
}

bool restore_may_dial(void *ctx, const struct voter *v)
{
    const struct raft_node *n = ctx;

    if (n->restore == NULL || !names_address(n->restore->original, v))
        return true;
    for (int i = 0; i < n->voter_count; i++) {
        if (n->voters[i].port == v->port && strcmp(n->voters[i].host, v->host) == 0)
            return true;
    }
    return false;
}

/* ---- rule 3 ---- */

static void on_decided(struct proposal *p)
{
    struct raft_node *n = p->raft;

    if (n->restore != NULL && p->err != ERR_NONE) {
        n->restore->led_term = 0;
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
    voter.directory = (ProtobufCBinaryData){sizeof directory.b, directory.b};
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

        if (b->fenced || (caller != NULL && uuid_eq(&caller->incarnation, &b->incarnation)) ||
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

static void take_over(struct raft_node *n)
{
    n->restore->led_term = n->raft.current_term;
    for (const struct voter_image *v = image_voter_next(n->image, 0); v != NULL;
         v = image_voter_next(n->image, v->raft_id))
        replace_address(n, v);
    /* An absent broker may hold the longest log. It goes last, as after any restart of all nodes,
     * so that it stays eligible to lead. */
    fence_originals(n, true);
    fence_originals(n, false);
}

static void finish(struct raft_node *n)
{
    struct errmsg why;

    if (raft_note_remove(n->o.env, n->raft_dir, RESTORE_NOTE, &why) != ERR_NONE)
        log_warn(n->o.logger, "raft", "%s", why.text);
    restore_free(n);
    n->dialed_epoch = UINT64_MAX; /* the addresses to dial are chosen again */
    log_info(n->o.logger, "raft", "this node has registered at its new addresses");
}

void restore_update(struct raft_node *n)
{
    if (n->restore == NULL || n->state != STATE_READY)
        return;

    const struct broker_image *own = image_broker(n->image, n->o.node_id);

    if (own != NULL && uuid_eq(&own->incarnation, &n->o.incarnation))
        finish(n);
    else if (node_leads(n) && n->restore->led_term != n->raft.current_term &&
             node_now_ns(n) >= n->restore->retry_ns)
        take_over(n);
}
