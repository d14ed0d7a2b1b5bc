/* broker/links/round_store.c -- puts the findings and backlogs of a round into the image (Y19).
 *
 * A finding that appears or ends is stored at once, unless it changes a large list.
 * When the source is lost or the link is paused, everything is stored at once. Other changes wait
 * for a pause that grows with the size of the last command.
 * No round waits for the command, and the next round repeats what has failed.
 */
#include "broker/links/link_round.h"
#include "broker/links/round_backlog.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_link_findings.h"

#define LISTS_BYTES_MAX       (1 << 20) /* after which no further list joins a command */
#define PAUSE_ROUNDS_MAX      12
#define BYTES_PER_PAUSE_ROUND 4096

enum difference { SAME, OTHER_DETAILS, OTHER_NAMES };

static enum difference compare_lists(const struct link_notes *a, const struct link_notes *b)
{
    enum difference d = a->total == b->total ? SAME : OTHER_DETAILS;

    if (a->count != b->count)
        return OTHER_NAMES;
    for (int32_t k = 0; k < a->count; k++) {
        const struct link_note *x = &a->items[k], *y = &b->items[k];

        if (!str_eq(x->name, y->name) || x->is_harmless != y->is_harmless)
            return OTHER_NAMES;
        if (x->count != y->count || !str_eq(x->text, y->text))
            d = OTHER_DETAILS;
    }
    return d;
}

static void plan_lists(struct link_round *r, enum difference least, MetaLinkFindings *out)
{
    int64_t bytes = 0;

    out->lists = ROUND_ARRAY(&r->store.arena, MetaLinkNotes *, LINK_FINDING_COUNT);
    for (int k = 0; k < LINK_FINDING_COUNT && bytes < LISTS_BYTES_MAX; k++) {
        if ((link_finding_kinds[k].flags & FINDING_STORED) == 0)
            continue;

        const struct str kind = str_from(link_finding_kinds[k].name);
        const struct link_notes *found = &r->shown->view.lists[k];
        const struct link_notes stored =
            link_notes_find(image_links(r->image), r->link->name, kind);

        /* In a large list, some name may change in every round. */
        if (compare_lists(found, &stored) < least ||
            (least == OTHER_NAMES && link_notes_bytes(found) > BYTES_PER_PAUSE_ROUND &&
             stored.count > 0))
            continue;
        out->lists[out->n_lists++] =
            link_notes_to_proto(&r->store.arena, r->link->name, kind, found);
        bytes += link_notes_bytes(found);
    }
}

static uint64_t after_rounds(const struct link_round *r, int64_t rounds)
{
    return after_ms(env_now_ns(r->home->env),
                    MIN(rounds, (int64_t)PAUSE_ROUNDS_MAX) *
                        config_number(r->home->config, NULL, "link.sync.interval.ms"));
}

static void on_stored(struct proposal *p)
{
    struct link_round *r = CONTAINER_OF(p, struct link_round, store.command.proposal);

    if (p->err == ERR_NONE && p->outcome->error == ERR_POLICY_VIOLATION) {
        log_warn(r->home->logger, "link", "%s: cannot store its findings. %s", r->name,
                 p->outcome->message);
        r->store.refused_until_ns = after_rounds(r, PAUSE_ROUNDS_MAX);
    }
    proposal_release(p);
    arena_reset(&r->store.arena);
    r->store.is_proposed = false;
    if (r->is_ending)
        round_on_done(r);
}

bool round_store_findings(struct link_round *r)
{
    struct round_store *s = &r->store;
    const uint64_t now_ns = env_now_ns(r->home->env);
    const bool is_due = now_ns >= s->due_ns || r->topics->broker_count == 0;

    if (image_feature(r->image, "fluxmq.version") < SAFE_LINKS_LEVEL || s->is_proposed ||
        now_ns < s->refused_until_ns)
        return false;
    meta_link_findings__init(&s->body);
    s->body.revision = r->revision;
    plan_lists(r, is_due ? OTHER_DETAILS : OTHER_NAMES, &s->body);
    if (is_due)
        round_backlog_plan(&r->shown->view, r->image, &s->cursor, &s->arena, &s->body);
    if (s->body.n_lists + s->body.n_backlogs == 0) {
        arena_reset(&s->arena);
        return is_due;
    }
    if (is_due)
        s->due_ns = after_rounds(r, 2 + (int64_t)(meta_link_findings__get_packed_size(&s->body) /
                                                  BYTES_PER_PAUSE_ROUND));
    round_command_init(r, &s->command, "store its findings");
    s->command.command.body_case = META_COMMAND__BODY_LINK_FINDINGS;
    s->command.command.link_findings = &s->body;
    s->command.proposal.done = on_stored;
    s->is_proposed = true;
    raft_node_propose(r->home->raft, &s->command.proposal);
    return false;
}
