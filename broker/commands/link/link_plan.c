#include "broker/commands/link/link_plan.h"

#include "broker/client/links_json.h"
#include "broker/commands/link/link_describe.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"

#define PROMOTION_ROUND_MS 30000
/* A failover must not depend on the source, so it hardly waits for a round. */
#define FAILOVER_ROUND_MS 1000
#define LOOKS_MAX         8
#define DELETION_PAUSE_MS 400

/* ---- looking ---- */

static int32_t count_unmirrored(const struct link_plan *p)
{
    const struct peer_link_result_peer_link_notes notes =
        links_json_notes(p->whole, "not_mirrored");
    int32_t count = notes.total;

    for (int32_t i = 0; i < notes.items.n; i++)
        count -= notes.items.v[i].is_harmless;
    return p->describe.topics.n == 0 ? count : 0;
}

static bool follows_deletion(const struct link_plan *p)
{
    const struct peer_link_result_peer_link_notes notes =
        links_json_notes(p->whole, "start_offsets");

    for (int32_t i = 0; i < notes.items.n; i++) {
        const struct peer_link_result_peer_mirror *m =
            links_find_mirror(p->whole, notes.items.v[i].name);

        if (m != NULL && (m->state == MIRROR_MIRRORING || m->state == MIRROR_DRAINING))
            return true;
    }
    return false;
}

/* It looks again while the rounds create mirrors, or while a failover would keep deleted records.
 */
static bool look(struct link_plan *p)
{
    int32_t unmirrored = INT32_MAX;

    p->fresh.is_best_effort = p->is_failover;
    p->fresh.wait_ms =
        MIN(p->timeout_ms, (int64_t)(p->is_failover ? FAILOVER_ROUND_MS : PROMOTION_ROUND_MS));
    for (int looks = 1;; looks++) {
        p->whole = link_fresh_describe(p->cli->admin, &p->describe, &p->fresh);
        if (p->whole == NULL || !link_plan_has_source(p) || looks == LOOKS_MAX)
            return p->whole != NULL;

        const int32_t before = unmirrored;

        unmirrored = count_unmirrored(p);
        if (p->is_failover && follows_deletion(p))
            clock_sleep_ms(DELETION_PAUSE_MS);
        else if (p->is_failover || unmirrored == 0 || unmirrored >= before)
            return true;
    }
}

bool link_plan_make(struct link_plan *p)
{
    if (!look(p))
        return false;

    const struct peer_link_result_peer_link *l = p->whole;

    link_describe_warn_of_silence(p->cli, &p->fresh.view);
    p->link = *l;
    p->link.mirrors.n = 0;
    p->link.mirrors.v = admin_alloc(p->cli->admin, (size_t)l->mirrors.n + 1, sizeof *l->mirrors.v);
    for (int32_t i = 0; i < l->mirrors.n; i++)
        if (l->mirrors.v[i].state != MIRROR_PROMOTED && !link_plan_leaves(p, &l->mirrors.v[i]))
            p->link.mirrors.v[p->link.mirrors.n++] = l->mirrors.v[i];
    return true;
}

/* ---- states ---- */

static bool check_mirror(const struct link_plan *p, const struct peer_link_result_peer_mirror *m)
{
    struct admin *a = p->cli->admin;

    if (m->state >= MIRROR_FROZEN)
        admin_fail(a, EXIT_FINDING, "topic %.*s is %s; let that end first", STR_ARG(m->name),
                   links_json_state(m));
    else if (!p->is_failover && m->state == MIRROR_STOPPED && mirror_reason_is_deletion(m->reason))
        admin_fail(a, EXIT_FINDING,
                   "topic %.*s is stopped, because it was deleted at the source; delete it here "
                   "too, fail it over by name, or name only the other topics",
                   STR_ARG(m->name));
    else if (!p->is_failover && (m->state == MIRROR_PAUSED || m->state == MIRROR_STOPPED))
        admin_fail(a, EXIT_FINDING,
                   "topic %.*s is %s, so it may lack records; resume it, fail it over, or name "
                   "only the other topics",
                   STR_ARG(m->name), links_json_state(m));
    else if (!p->is_failover && m->is_failover && link_plan_is_sealed(m))
        admin_fail(a, EXIT_FINDING, "topic %.*s is being failed over", STR_ARG(m->name));
    else
        return true;
    return false;
}

bool link_plan_check(const struct link_plan *p)
{
    const struct peer_link_result_peer_link *l = p->whole;
    struct admin *a = p->cli->admin;

    for (int32_t i = 0; i < l->mirrors.n; i++)
        if (!check_mirror(p, &l->mirrors.v[i]))
            return false;
    if (l->hidden_mirrors > 0)
        admin_fail(a, EXIT_FINDING,
                   "link %.*s has mirrors that the principal may not describe; name the topics",
                   STR_ARG(l->name));
    else if (l->mirrors.n == 0)
        admin_fail(a, EXIT_FINDING, "link %.*s has no mirrors", STR_ARG(l->name));
    else if (l->is_paused && !p->is_failover)
        admin_fail(a, EXIT_FINDING,
                   "link %.*s is paused, so it cannot check the source; resume it first",
                   STR_ARG(l->name));
    else
        return true;
    if (l->mirrors.n == 0)
        link_describe_print_notes(p->cli, l, "not_mirrored");
    return false;
}

/* ---- what is missing ---- */

static void add_missing(json_t *rows, const char *kind, struct str name, struct str text)
{
    rows_add(rows, "{ss so so}", "kind", kind, "name", json_of_text(name), "text",
             json_of_text(text));
}

/* Returns whether the coordinator's list names the topic. */
static bool add_noted(const struct link_plan *p, json_t *rows, const char *kind, struct str topic)
{
    const struct peer_link_result_peer_link_notes notes = links_json_notes(p->whole, kind);

    for (int32_t i = 0; i < notes.items.n; i++) {
        if (str_eq(notes.items.v[i].name, topic) && !notes.items.v[i].is_harmless) {
            add_missing(rows, kind, topic, notes.items.v[i].text);
            return true;
        }
    }
    return false;
}

static bool is_truncated(const struct link_plan *p, const char *kind)
{
    const struct peer_link_result_peer_link_notes notes = links_json_notes(p->whole, kind);

    return notes.total > notes.items.n;
}

static void add_promoted(const struct link_plan *p, json_t *rows,
                         const struct peer_link_result_peer_mirror *m, const json_t *confirmed)
{
    if (m->is_failover)
        add_missing(rows, "failed_over", m->name,
                    STR_LIT("It was failed over, so it is writable but may lack records."));
    if (add_noted(p, rows, "beyond_cut", m->name) || m->is_failover)
        return;
    /* If mirrors are left to promote, the plan after their promotion checks the topic. */
    if (p->link.mirrors.n > 0 ||
        json_object_getn(confirmed, m->name.ptr, (size_t)m->name.len) != NULL)
        return;
    if (!add_noted(p, rows, "unchecked", m->name) &&
        (!link_plan_has_source(p) || is_truncated(p, "unchecked") || is_truncated(p, "beyond_cut")))
        add_missing(
            rows, "unchecked", m->name,
            STR_LIT("It is promoted, but the source could not be checked for later records."));
}

json_t *link_plan_missing(const struct link_plan *p, const json_t *confirmed)
{
    const struct peer_link_result_peer_link *l = p->whole;
    const struct peer_link_result_peer_link_notes notes = links_json_notes(l, "not_mirrored");
    json_t *rows = json_array();

    for (int32_t i = 0; i < l->mirrors.n; i++)
        if (l->mirrors.v[i].state == MIRROR_PROMOTED)
            add_promoted(p, rows, &l->mirrors.v[i], confirmed);
    if (p->describe.topics.n > 0)
        return rows;
    for (int32_t i = 0; i < notes.items.n; i++)
        if (!notes.items.v[i].is_harmless)
            add_missing(rows, "not_mirrored", notes.items.v[i].name, notes.items.v[i].text);
    if (notes.total > notes.items.n)
        add_missing(rows, "not_mirrored", l->name,
                    STR_LIT("Further topics of this link have no mirror. They are too many to "
                            "list, or the principal may not describe them."));
    if (json_array_size(rows) == 0 && p->link.mirrors.n == 0 && !l->has_rounds)
        add_missing(rows, "unchecked", l->name,
                    STR_LIT("The link could not check whether the source has further topics."));
    return rows;
}
