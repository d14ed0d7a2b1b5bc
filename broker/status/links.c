#include "broker/status/links.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "broker/client/links_json.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

/* Under load, group offsets normally wait for up to one round. */
#define OFFSETS_LATE_MS 10000
/* Kafka's default of transaction.max.timeout.ms. A transaction that is older hangs. */
#define OFFSETS_STUCK_MS 900000
#define MIRROR_LATE_MS   60000
/* Sealing takes about a second, or as long as the election of a leader. */
#define SEALING_STUCK_MS 30000

enum weight { NOTE, PROBLEM };

struct link_findings {
    json_t *rows; /* the problems come first */
    size_t problems;
    int64_t count;
    int limit;
    bool is_well;
};

void status_links_ask(struct connection *c, struct arena *a, struct cluster_status *s)
{
    struct peer_link_call call = links_call("describe", STR_EMPTY);
    struct describe_cluster_request q;
    struct peer_link_result result;
    struct errmsg why;

    call.with_partitions = call.with_groups = true;
    CHECK(links_wrap(&call, a, &q));

    const struct describe_cluster_response *r =
        connection_ask(c, API_DESCRIBE_CLUSTER, &q, a, &why);

    if (r == NULL) {
        s->links_refusal = arena_printf(a, "%s", why.text);
        s->has_unread_links = true;
    }
    if (r == NULL || !links_unwrap(r, a, &result))
        return;
    s->has_unread_links |=
        result.error_code != 0 && result.error_code != ERR_CLUSTER_AUTHORIZATION_FAILED;
    if (result.error_code == 0)
        links_merge(&s->links, &result);
    else
        s->links_refusal = result.error_message;
}

/* `topic` is the null string for the whole link. */
PRINTF(4, 5)
static void add(struct link_findings *f, enum weight weight, struct str topic, const char *fmt, ...)
{
    char why[1024];
    va_list arguments;

    f->count++;
    f->is_well &= weight == NOTE;
    if ((weight == PROBLEM ? f->problems : json_array_size(f->rows)) >= (size_t)f->limit)
        return;
    va_start(arguments, fmt);
    (void)vsnprintf(why, sizeof why, fmt, arguments);
    va_end(arguments);
    for (char *c = why; (c = strchr(c, '\n')) != NULL;) /* the source's text must add no line */
        *c = ' ';
    json_array_insert_new(f->rows, weight == PROBLEM ? f->problems++ : json_array_size(f->rows),
                          json_pack("{so sb so}", "topic", json_of_text(topic), "is_problem",
                                    weight == PROBLEM, "why", json_of_text(str_from(why))));
    if (json_array_size(f->rows) > (size_t)f->limit)
        json_array_remove(f->rows, (size_t)f->limit);
}

static int64_t age_ms(int64_t then_ms, int64_t now_ms)
{
    return then_ms > 0 && now_ms > then_ms ? now_ms - then_ms : 0;
}

/* Y19: the states that may last until an operator acts. */
static void judge_step(struct link_findings *f, const struct peer_link_result_peer_link *l,
                       const struct peer_link_result_peer_mirror *m, int64_t now_ms)
{
    const struct links_sums sums = links_json_sums(m);
    const int64_t sealed_ms = age_ms(m->sealed_ms, now_ms);
    const int64_t behind_ms = sums.lag_ms >= 0 ? sums.lag_ms : age_ms(m->caught_up_ms, now_ms);

    if (m->state == MIRROR_FROZEN)
        add(f, PROBLEM, m->name,
            "it is reversing, so it takes no writes and copies nothing; unless `fluxmq link "
            "reverse %.*s` still runs, run it again or with --cancel",
            STR_ARG(l->name));
    else if (m->state == MIRROR_SEALING || m->state == MIRROR_ABORTING)
        add(f, sealed_ms >= SEALING_STUCK_MS ? PROBLEM : NOTE, m->name,
            "it has been sealing for %" PRId64 " s, so it takes no writes and copies nothing%s%.*s",
            sealed_ms / 1000, sums.problem.len > 0 ? ": " : "", STR_ARG(sums.problem));
    else if (m->state == MIRROR_DRAINING)
        add(f, NOTE, m->name,
            "it may be promoted within the next %" PRId64
            " s; `fluxmq link promote %.*s --cancel` prevents that",
            m->remaining_ms / 1000, STR_ARG(l->name));
    else if (m->state == MIRROR_PAUSED)
        add(f, behind_ms >= MIRROR_LATE_MS ? PROBLEM : NOTE, m->name,
            "it is paused and %" PRId64 " s behind; `fluxmq link resume %.*s` ends the pause",
            behind_ms / 1000, STR_ARG(l->name));
}

static void judge_mirror(struct link_findings *f, const struct peer_link_result_peer_link *l,
                         const struct peer_link_result_peer_mirror *m)
{
    const struct links_sums sums = links_json_sums(m);
    const bool is_fetching = m->state == MIRROR_MIRRORING || m->state == MIRROR_DRAINING;
    /* The link's own finding says why all its mirrors are behind. */
    const bool is_explained = l->problem.len > 0 && !l->is_source_reachable;

    if (m->state == MIRROR_STOPPED)
        add(f, PROBLEM, m->name, "it has stopped: %.*s", STR_ARG(m->reason));
    else if (is_fetching && sums.problem.len > 0 && !is_explained)
        add(f, sums.lag_ms >= MIRROR_LATE_MS ? PROBLEM : NOTE, m->name, "it cannot fetch: %.*s",
            STR_ARG(sums.problem));
    else if (is_fetching && sums.lag_ms >= MIRROR_LATE_MS && !is_explained)
        add(f, NOTE, m->name, "it is %" PRId64 " s behind%s", sums.lag_ms / 1000,
            m->has_caught_up ? "" : ", in its first copy");
    if (sums.skipped_offsets > 0 && links_json_notes(l, "skipped").total == 0) /* not stored */
        add(f, NOTE, m->name, "the source deleted %" PRId64 " offsets before they were copied",
            sums.skipped_offsets);
}

static void add_notes(struct link_findings *f, const struct peer_link_result_peer_link *l,
                      enum weight weight, const char *kind, const char *start)
{
    const struct peer_link_result_peer_link_notes notes = links_json_notes(l, kind);

    for (int32_t i = 0; i < notes.items.n; i++)
        add(f, notes.items.v[i].is_harmless ? NOTE : weight, notes.items.v[i].name, "%s: %.*s",
            start, STR_ARG(notes.items.v[i].text));
    f->count += MAX(notes.total, notes.items.n) - notes.items.n;
}

static void judge_offsets(struct link_findings *f, const struct peer_link_result_peer_link *l,
                          int64_t now_ms)
{
    const int64_t delay_ms = links_json_offsets_delay_ms(l, now_ms);
    int32_t failed = 0;

    if (delay_ms >= OFFSETS_LATE_MS) {
        add(f, delay_ms >= OFFSETS_STUCK_MS ? PROBLEM : NOTE, STR_NULL,
            "the copy of group offsets has waited for %" PRId64
            " s, because a mirror is behind or has an open transaction",
            delay_ms / 1000);
        add_notes(f, l, NOTE, "offsets_waits", "it delays the group offsets");
    }
    for (int32_t i = 0; i < l->groups.n; i++)
        failed += str_eq_lit(l->groups.v[i].state, "failed");
    if (failed > 0)
        add(f, NOTE, STR_NULL, "the source does not return the offsets of %d group%s", failed,
            words_plural(failed));
}

/* After a restart, a silent source looks like this until the first round has timed out. */
static bool has_unheard_mirror(const struct peer_link_result_peer_link *l)
{
    for (int32_t i = 0; i < l->mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *m = &l->mirrors.v[i];

        for (int32_t p = 0; p < m->partitions.n; p++)
            if ((m->state == MIRROR_MIRRORING || m->state == MIRROR_DRAINING) &&
                m->partitions.v[p].end_offset >= 0 &&
                (m->partitions.v[p].source_end_offset < 0 || m->partitions.v[p].problem.len > 0))
                return true;
    }
    return false;
}

/* Y19: what the rounds do not check. A source that is gone after the promotion is no fault. */
static void judge_rounds(struct link_findings *f, const struct peer_link_result_peer_link *l,
                         int64_t now_ms)
{
    const struct peer_link_result_peer_link_notes blind = links_json_notes(l, "not_watched");
    /* A new coordinator of a paused link has had no round. */
    const bool is_long =
        l->good_round_ms <= 0 || age_ms(l->good_round_ms, now_ms) >= MIRROR_LATE_MS;

    if (l->source_cluster_id.len <= 0)
        add(f, PROBLEM, STR_NULL, "it has not reached its source yet");
    if (l->is_paused)
        add(f, is_long ? PROBLEM : NOTE, STR_NULL,
            "it is paused, so it does not look for new topics, group offsets or writes at the "
            "source; resume or delete it");
    if (l->hidden_mirrors > 0)
        add(f, NOTE, STR_NULL,
            "this report leaves out %d mirror%s that the principal may not describe",
            l->hidden_mirrors, words_plural(l->hidden_mirrors));
    for (int32_t i = 0; i < blind.items.n; i++)
        if (!blind.items.v[i].is_harmless)
            add(f, NOTE, blind.items.v[i].name, "%.*s", STR_ARG(blind.items.v[i].text));
}

static struct link_findings judge(const struct peer_link_result_peer_link *l, int64_t now_ms,
                                  int limit)
{
    struct link_findings f = {.rows = json_array(), .limit = limit, .is_well = true};
    bool needs_source = l->mirrors.n == 0;

    for (int32_t i = 0; i < l->mirrors.n; i++)
        needs_source |= l->mirrors.v[i].state != MIRROR_PROMOTED;
    if (!l->is_paused && l->problem.len > 0)
        add(&f, needs_source ? PROBLEM : NOTE, STR_NULL, "%s: %.*s",
            l->is_source_reachable ? "its last round has failed" : "the source is unreachable",
            STR_ARG(l->problem));
    else if (!l->is_paused && !l->has_rounds)
        add(&f, has_unheard_mirror(l) ? PROBLEM : NOTE, STR_NULL,
            "its coordinator has not reported, so the source is not checked");
    if (!l->is_paused)
        judge_offsets(&f, l, now_ms);
    judge_rounds(&f, l, now_ms);
    for (int32_t i = 0; i < l->mirrors.n; i++) {
        judge_mirror(&f, l, &l->mirrors.v[i]);
        judge_step(&f, l, &l->mirrors.v[i], now_ms);
    }
    for (const struct link_finding_kind *k = link_finding_kinds;
         k < link_finding_kinds + LINK_FINDING_COUNT; k++)
        if ((k->flags & (FINDING_NOTE | FINDING_PROBLEM)) != 0)
            add_notes(&f, l, (k->flags & FINDING_PROBLEM) != 0 ? PROBLEM : NOTE, k->name,
                      k->phrase);

    const struct peer_link_result_peer_link_notes schemas =
        links_json_notes(l, "schemas_not_copied");

    if (schemas.items.n > 0)
        add(&f, needs_source ? PROBLEM : NOTE, STR_NULL, "it cannot copy all schemas: %.*s",
            STR_ARG(schemas.items.v[0].text));
    return f;
}

bool status_links_are_well(const struct cluster_status *s)
{
    bool is_well = !s->has_unread_links; /* Y19 */

    for (int32_t i = 0; i < s->links.all.links.n; i++) {
        struct link_findings f = judge(&s->links.all.links.v[i], s->links.all.now_ms, 0);

        is_well &= f.is_well;
        json_decref(f.rows);
    }
    return is_well;
}

json_t *status_links_json(const struct cluster_status *s, int limit)
{
    const struct peer_link_result *all = &s->links.all;
    json_t *rows = json_array();

    for (int32_t i = 0; i < all->links.n; i++) {
        struct link_findings f = judge(&all->links.v[i], all->now_ms, limit);
        json_t *row = links_json_summary(all, &all->links.v[i]);

        json_object_update_new(row,
                               json_pack("{sb sI so}", "well", f.is_well, "more_findings",
                                         (json_int_t)f.count - (json_int_t)json_array_size(f.rows),
                                         "findings", f.rows));
        json_array_append_new(rows, row);
    }
    return rows;
}

static void print_summary(const json_t *link, struct text *t)
{
    const json_t *lag = json_object_get(link, "lag_at_least"),
                 *lag_ms = json_object_get(link, "lag_ms");
    json_t *states = json_object_get(link, "topic_states");

    text_add(t, "link %.*s: %.*s", STR_ARG(row_text(link, "name")),
             STR_ARG(row_text(link, "state")));
    for (void *at = json_object_iter(states); at != NULL; at = json_object_iter_next(states, at))
        text_add(t, "%s %lld %s", at == json_object_iter(states) ? "; topics:" : ",",
                 json_integer_value(json_object_iter_value(at)), json_object_iter_key(at));
    if (json_is_integer(lag_ms)) {
        if (json_is_true(json_object_get(link, "lag_is_exact")))
            text_add(t, "; lag: %lld records and ", json_integer_value(lag));
        else if (json_integer_value(lag) > 0)
            text_add(t, "; lag: at least %lld records and ", json_integer_value(lag));
        else
            text_add(t, "; lag: an unknown number of records and ");
        status_add_duration(t, json_integer_value(lag_ms));
    }
    text_add(t, "\n");
}

void status_links_print(const struct cluster_status *s, int limit, struct text *out)
{
    json_t *links = status_links_json(s, limit);

    if (s->links_refusal.len > 0)
        text_add(out, "links: a node did not describe them: %.*s\n", STR_ARG(s->links_refusal));
    for (size_t i = 0; i < json_array_size(links); i++) {
        const json_t *link = json_array_get(links, i), *rows = json_object_get(link, "findings");
        const json_int_t more = json_integer_value(json_object_get(link, "more_findings"));

        print_summary(link, out);
        for (size_t k = 0; k < json_array_size(rows); k++) {
            struct str topic = row_text(json_array_get(rows, k), "topic");

            text_add(out, "  %.*s%s%.*s\n", STR_ARG(topic), topic.len > 0 ? ": " : "",
                     STR_ARG(row_text(json_array_get(rows, k), "why")));
        }
        if (more > 0)
            text_add(out, "  and %lld more\n", more);
    }
    json_decref(links);
}
