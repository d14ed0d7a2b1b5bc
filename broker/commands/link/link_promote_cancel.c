#include "broker/commands/link/link_promote_cancel.h"

#include "broker/cli/output.h"
#include "broker/client/router.h"
#include "broker/commands/link/link_describe.h"
#include "broker/text/rows.h"

#define NAMES_SHOWN_MAX 20

struct cancellation {
    struct cli *cli;
    struct peer_link_call list;                           /* of the whole link */
    const struct peer_link_result_peer_link *named, *all; /* before the change */
    int64_t *promotions;
    int32_t count;
};

static bool is_final(const struct peer_link_result_peer_mirror *m)
{
    return m->state > MIRROR_SEALING || (m->state == MIRROR_SEALING && m->is_failover);
}

static bool is_chosen(const struct cancellation *c, int64_t promotion)
{
    for (int32_t i = 0; i < c->count; i++)
        if (c->promotions[i] == promotion)
            return true;
    return false;
}

/* A promotion is all or nothing, so a name stands for all topics of its promotion. */
static bool choose(struct cancellation *c)
{
    struct admin *a = c->cli->admin;
    struct links_view view;

    if (!link_describe_call(c->cli, "list", &c->list))
        return false;
    c->all = c->named = links_describe(a, &c->list, &view);
    if (c->named != NULL && c->list.topics.n > 0) {
        c->list.topics.n = 0;
        c->all = links_describe(a, &c->list, &view);
    }
    if (c->all == NULL || c->named == NULL)
        return false;
    if (c->named->hidden_mirrors > 0) {
        admin_fail(a, EXIT_FINDING,
                   "link %.*s has mirrors that the principal may not describe; name the topics",
                   STR_ARG(c->list.link));
        return false;
    }
    c->promotions = admin_alloc(a, (size_t)c->named->mirrors.n + 1, sizeof *c->promotions);
    for (int32_t i = 0; i < c->named->mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *m = &c->named->mirrors.v[i];

        if (m->promotion != 0 && !is_final(m) && !is_chosen(c, m->promotion))
            c->promotions[c->count++] = m->promotion;
    }
    return true;
}

/* If the promotion has ended meanwhile, the call is refused, and the image shows how it ended. */
static bool send_cancel(const struct cancellation *c, int64_t promotion, int64_t *index)
{
    struct admin *a = c->cli->admin;
    struct peer_link_call call = links_call("cancel", c->list.link);
    struct peer_link_result result = {0};

    call.promotion = promotion;

    bool is_done = links_ask(a, &call, &result, NULL);

    *index = MAX(*index, result.index);
    return is_done || a->error_code == ERR_INVALID_REQUEST;
}

/* Returns the link after the change, or NULL. */
static const struct peer_link_result_peer_link *apply(const struct cancellation *c)
{
    struct admin *a = c->cli->admin;
    const struct peer_link_result_peer_link *l = NULL;
    struct links_view view;
    int64_t index = 0;

    for (int32_t i = 0; i < c->count; i++)
        if (!send_cancel(c, c->promotions[i], &index))
            return NULL;

    const struct errmsg refusal = a->why;
    struct admin_retry retry = admin_retry_begin(a);

    do
        l = links_describe(a, &c->list, &view);
    while (l != NULL && view.all.index < index && admin_retry(&retry));
    for (int32_t i = 0; l != NULL && i < l->mirrors.n; i++) {
        if (is_chosen(c, l->mirrors.v[i].promotion) && !is_final(&l->mirrors.v[i])) {
            admin_fail(a, EXIT_FINDING, "the promotion is not cancelled; %.400s",
                       refusal.text[0] != '\0' ? refusal.text : "run this command again");
            return NULL;
        }
    }
    return l;
}

/* Whether the operator means a promotion that still runs or was abandoned. If so, the promoted
 * topics belong to earlier stages of a move, and are no failure. */
static bool means_other_topics(const struct cancellation *c)
{
    bool has_abandoned = false;

    for (int32_t i = 0; i < c->all->mirrors.n; i++)
        has_abandoned |=
            c->all->mirrors.v[i].state == MIRROR_MIRRORING && c->all->mirrors.v[i].reason.len > 0;
    return c->named == c->all && (c->count > 0 || has_abandoned);
}

static void set_result(const struct cancellation *c, const struct peer_link_result_peer_link *now)
{
    json_t *cancelled = json_array(), *late = json_array(), *earlier = json_array();
    const bool has_stages = means_other_topics(c);

    for (int32_t i = 0; i < now->mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *m = &now->mirrors.v[i];
        const struct peer_link_result_peer_mirror *was = links_find_mirror(c->all, m->name);

        if (was != NULL && is_chosen(c, was->promotion))
            json_array_append_new(is_final(m) ? late : cancelled, json_of_text(m->name));
        else if (was != NULL && is_final(m) && links_find_mirror(c->named, m->name) != NULL)
            json_array_append_new(has_stages && was->state >= MIRROR_PROMOTED ? earlier : late,
                                  json_of_text(m->name));
    }
    c->cli->result = json_pack("{so sb so so so}", "link", json_of_text(now->name), "applied",
                               now != c->all && json_array_size(cancelled) > 0, "cancelled",
                               cancelled, "too_late", late, "promoted_earlier", earlier);
}

static size_t print_names(const struct cli *cli, const char *key, const char *heading)
{
    const json_t *names = json_object_get(cli->result, key);
    const size_t count = json_array_size(names);

    if (count > 0)
        cli_say(cli, "%s", heading);
    for (size_t i = 0; i < count && i < NAMES_SHOWN_MAX; i++)
        cli_say(cli, "  %s", json_string_value(json_array_get(names, i)));
    if (count > NAMES_SHOWN_MAX)
        cli_say(cli, "  and %zu more, which --json lists", count - NAMES_SHOWN_MAX);
    return count;
}

int link_promote_cancel_run(struct cli *cli)
{
    const bool is_dry_run = cli_has(cli, "--dry-run");
    struct cancellation c = {.cli = cli};

    if (!choose(&c))
        return cli->admin->failure;

    const struct peer_link_result_peer_link *now = is_dry_run || c.count == 0 ? c.all : apply(&c);

    if (now == NULL)
        return cli->admin->failure;
    set_result(&c, now);
    (void)print_names(cli, "cancelled",
                      is_dry_run ? "Without --dry-run, this cancels the promotion of these topics:"
                                 : "The promotion is cancelled. These topics stay mirrors:");
    (void)print_names(cli, "promoted_earlier", "These topics were promoted earlier, and stay so:");
    if (print_names(cli, "too_late", "These topics are promoted, or are about to be:") > 0)
        return admin_fail(
            cli->admin, EXIT_FINDING,
            "it is too late to cancel, and the link no longer copies these topics; move their "
            "clients here, or go back with `fluxmq link reverse` or `fluxmq link copy-back`");
    if (c.count == 0)
        cli_say(cli, "No promotion is under way%s.", c.named != c.all ? " for these topics" : "");
    return EXIT_OK;
}
