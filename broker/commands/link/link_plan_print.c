/* broker/commands/link/link_plan_print.c -- a plan as text and as JSON. */
#include "broker/cli/output.h"
#include "broker/client/links_json.h"
#include "broker/client/links_lag.h"
#include "broker/commands/link/link_describe.h"
#include "broker/commands/link/link_plan.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

#define ACL_TOPICS_MAX 20
#define ROWS_SHOWN_MAX 20
/* A promotion waits until these findings have ended. */
#define RESOLVED_BY_PROMOTION "not_mirrored partitions_not_mirrored start_offsets"

static void print_rows(const struct cli *cli, const char *heading, const json_t *rows,
                       const char *key)
{
    const size_t count = json_array_size(rows);

    if (count == 0)
        return;
    cli_say(cli, "%s", "");
    cli_say(cli, "%s", heading);
    for (size_t i = 0; i < count && i < ROWS_SHOWN_MAX; i++) {
        const struct str name = row_text(json_array_get(rows, i), "name");
        const struct str text = row_text(json_array_get(rows, i), key);

        cli_say(cli, "  %.*s: %.*s", STR_ARG(name), STR_ARG(text));
    }
    if (count > ROWS_SHOWN_MAX)
        cli_say(cli, "  and %zu more, which --json lists", count - ROWS_SHOWN_MAX);
}

static bool has_row(const json_t *rows, const char *key, struct str value)
{
    for (size_t i = 0; i < json_array_size(rows); i++)
        if (str_eq(row_text(json_array_get(rows, i), key), value))
            return true;
    return false;
}

/* The command that stops a forgotten producer. The link itself cannot. */
static struct str deny_command(const struct link_plan *p)
{
    struct admin *a = p->cli->admin;
    struct str text = admin_printf(
        a,
        "kafka-acls.sh --bootstrap-server %.*s --add --deny-principal 'User:*' --operation Write",
        STR_ARG(p->link.source.len > 0 ? p->link.source : STR_LIT("SOURCE")));

    if (p->link.mirrors.n > ACL_TOPICS_MAX)
        return admin_printf(a, "%.*s --topic TOPIC...", STR_ARG(text));
    for (int32_t i = 0; i < p->link.mirrors.n; i++)
        text =
            admin_printf(a, "%.*s --topic %.*s", STR_ARG(text), STR_ARG(p->link.mirrors.v[i].name));
    return text;
}

static void print_promotion(const struct link_plan *p, const json_t *topics)
{
    const struct cli *cli = p->cli;
    char timeout[UNITS_TEXT_SIZE];

    cli_print_table(cli, topics, "TOPIC=name state PARTITIONS=partition_count lag BEHIND=lag_ms");
    cli_say(cli, "%s", "");
    if (p->link.problem.len > 0)
        cli_say(cli, "The link has a problem: %.*s", STR_ARG(p->link.problem));
    if (p->link.problem.len > 0 && !p->link.is_source_reachable)
        cli_say(cli, "A promotion needs the source. If it is lost, use `fluxmq link failover`.");
    cli_say(cli, "These topics become writable here when the source has stood still for five");
    cli_say(cli, "seconds and all is copied. If that takes more than %s, they stay mirrors.",
            units_format_duration(p->timeout_ms, timeout));
    cli_say(cli, "Stop their producers and consumers first.");
    if (p->link.group_pattern.len <= 0)
        cli_say(cli,
                "The link copies no group offsets. `fluxmq link alter --groups` changes that.");
}

void link_plan_add_losses(const struct link_plan *p,
                          const struct peer_link_result_peer_mirror *planned,
                          const struct peer_link_result_peer_mirror *sealed, json_t *row)
{
    struct links_count missing = links_lag_missing(planned, sealed);
    json_t *before = links_json_mirror(planned, false);

    /* For a moment after the loss of the source, the leaders still take its end for current. */
    if (p->link.has_rounds && !p->link.is_source_reachable && missing.certainty == LINKS_EXACT)
        missing.certainty = LINKS_LAST_HEARD;
    json_object_update_new(
        row,
        json_pack("{so so so sO}", "missing_records",
                  p->cli->json ? json_of_count(links_lag_value(missing)) : links_lag_cell(missing),
                  "missing_at_least", json_of_count(missing.at_least), "complete_time_ms",
                  json_of_count(links_lag_complete_ms(planned, p->fresh.view.all.now_ms)),
                  "aborted_transactions", json_object_get(before, "open_transactions")));
    json_decref(before);
}

static void print_failover(const struct link_plan *p, const json_t *topics)
{
    const struct cli *cli = p->cli;
    const struct peer_link_result_peer_link *l = &p->link;
    char age[UNITS_TEXT_SIZE];
    bool has_idle = false;

    for (int32_t i = 0; i < l->mirrors.n; i++)
        has_idle |=
            l->mirrors.v[i].state == MIRROR_PAUSED || l->mirrors.v[i].state == MIRROR_STOPPED;
    cli_print_table(cli, topics,
                    "TOPIC=name state MISSING=missing_records COMPLETE_AS_OF=complete_time_ms "
                    "OPEN_TRANSACTIONS=aborted_transactions");
    cli_say(cli, "%s", "");
    cli_say(cli, "These topics become writable here as they are. This may be lost:");
    cli_say(cli,
            "- MISSING records, which the source is known to have (>=: at least, -: unknown).");
    cli_say(cli, "- Any record that the source took after COMPLETE-AS-OF (-: never complete).");
    cli_say(cli, "- OPEN-TRANSACTIONS, counted in each partition. They are aborted here, even if");
    cli_say(cli, "  the source or another partition has committed them.");
    if (l->group_pattern.len <= 0)
        cli_say(cli, "- All group offsets, because the link copies none.");
    else if (l->offsets_ms > 0)
        cli_say(
            cli, "- The last %s of group offsets. Consumers read those records again.",
            units_format_duration(MAX(p->fresh.view.all.now_ms - l->offsets_ms, (int64_t)0), age));
    else
        cli_say(cli, "- Group offsets of an unknown period. Consumers read those records again.");
    if (!link_plan_has_source(p))
        cli_say(cli,
                "- Topics and partitions that the source created after the link last read it.");
    if (has_idle)
        cli_say(cli,
                "A paused or stopped mirror does not fetch, so it may lack more than MISSING.");
    if (link_plan_has_source(p))
        cli_say(cli, "The source is still reachable. `fluxmq link promote` would wait for its last "
                     "records.");
    else if (l->has_rounds && l->is_source_reachable && !l->is_paused)
        cli_say(cli, "The source was reachable in the last round, but has not been checked again.");
}

/* The last round that has reached the source has counted them. */
static void print_group_counts(const struct link_plan *p)
{
    const struct peer_link_result_peer_link *l = p->whole;
    const bool is_known =
        l->has_rounds && (l->group_total > 0 || l->offsets_ms > 0 || l->group_pattern.len <= 0);

    json_object_update_new(
        p->cli->result,
        json_pack("{so so}", "group_count", json_of_count(is_known ? l->group_total : -1),
                  "share_group_count", json_of_count(is_known ? l->share_group_total : -1)));
    if (p->link.mirrors.n > 0 && l->group_total > 0)
        cli_say(p->cli, "The link follows the offsets of %d consumer group%s and %d share group%s.",
                l->group_total - l->share_group_total,
                words_plural(l->group_total - l->share_group_total), l->share_group_total,
                words_plural(l->share_group_total));
}

/* ---- findings ---- */

static void print_source_writes(const struct link_plan *p)
{
    const struct peer_link_result_peer_link_notes notes =
        links_json_notes(&p->link, "source_writes");
    json_t *rows = json_array();

    for (int32_t i = 0; link_plan_has_source(p) && i < notes.items.n; i++)
        if (links_find_mirror(&p->link, notes.items.v[i].name) != NULL)
            rows_add(rows, "{so so}", "name", json_of_text(notes.items.v[i].name), "reason",
                     json_of_text(notes.items.v[i].text));
    print_rows(p->cli,
               "These topics may still be written to at the source, so stop their producers:", rows,
               "reason");
    json_object_set_new(p->cli->result, "source_writes", rows);
}

/* A leader may have heard of a deletion after the last round that reached the source. */
static void print_kept_records(const struct link_plan *p)
{
    json_t *rows = json_array();

    for (int32_t i = 0; i < p->link.mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *m = &p->link.mirrors.v[i];

        for (int32_t k = 0; k < m->partitions.n; k++) {
            const struct peer_link_result_peer_mirror_partition *part = &m->partitions.v[k];
            const int64_t start = MIN(part->source_start_offset, part->end_offset);

            if (part->start_offset >= 0 && start > part->start_offset)
                rows_add(rows, "{so si sI so}", "name", json_of_text(m->name), "partition", k,
                         "before_offset", (json_int_t)start, "command",
                         json_of_text(admin_printf(
                             p->cli->admin,
                             "fluxmq topic delete-records %.*s --partition %d --before-offset %lld",
                             STR_ARG(m->name), k, (long long)start)));
        }
    }
    print_rows(
        p->cli,
        "The source has deleted records that stay here. When the groups have read them, run:", rows,
        "command");
    json_object_set_new(p->cli->result, "deleted_at_source", rows);
}

static void print_left_out(const struct link_plan *p)
{
    json_t *rows = json_array();

    for (int32_t i = 0; i < p->whole->mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *m = &p->whole->mirrors.v[i];

        if (link_plan_leaves(p, m))
            rows_add(rows, "{so so}", "name", json_of_text(m->name), "reason",
                     json_of_text(m->reason));
    }
    print_rows(p->cli,
               "These mirrors stay stopped. Delete them, or name them to fail them over:", rows,
               "reason");
    json_object_set_new(p->cli->result, "left_stopped", rows);
}

static bool has_new_finding(json_t *lists, const json_t *earlier)
{
    const char *kind = NULL;
    json_t *rows = NULL;

    json_object_foreach(lists, kind, rows)
    {
        for (size_t i = 0; i < json_array_size(rows); i++) {
            const json_t *row = json_array_get(rows, i), *old = json_object_get(earlier, kind);

            if (!has_row(old, "name", row_text(row, "name")) ||
                !has_row(old, "reason", row_text(row, "reason")))
                return true;
        }
    }
    return false;
}

void link_plan_print_findings(const struct link_plan *p,
                              const struct peer_link_result_peer_link *now)
{
    json_t *lists = json_object();

    links_json_add_plan_notes(lists, now);
    if (has_new_finding(lists, p->cli->result))
        link_describe_print_plan_notes(p->cli, now);
    /* Some findings end when a topic is promoted, but the result must still name them. */
    for (void *it = json_object_iter(lists); it != NULL; it = json_object_iter_next(lists, it)) {
        const char *kind = json_object_iter_key(it);
        json_t *rows = json_object_iter_value(it);

        if ((!p->is_failover && words_have(RESOLVED_BY_PROMOTION, str_from(kind))) ||
            json_array_size(rows) >= json_array_size(json_object_get(p->cli->result, kind)))
            json_object_set(p->cli->result, kind, rows);
    }
    json_decref(lists);
}

void link_plan_print_missing(const struct link_plan *p, const json_t *missing)
{
    const struct cli *cli = p->cli;

    print_rows(cli, "This cluster may lack records of these topics:", missing, "text");
    if (has_row(missing, "kind", STR_LIT("not_mirrored")))
        cli_say(cli, "If a topic has no mirror, remove the cause, or leave it out with `fluxmq "
                     "link alter`.");
    if (has_row(missing, "kind", STR_LIT("beyond_cut")))
        cli_say(cli,
                "If the source has later records, stop their producer, and send them here again.");
}

/* ---- the plan ---- */

void link_plan_print(const struct link_plan *p)
{
    struct cli *cli = p->cli;
    json_t *topics = json_array();
    struct str deny = deny_command(p);

    for (int32_t i = 0; i < p->link.mirrors.n; i++) {
        json_t *row = links_json_mirror(&p->link.mirrors.v[i], true);

        if (p->is_failover)
            link_plan_add_losses(p, &p->link.mirrors.v[i], NULL, row);
        json_array_append_new(topics, row);
    }
    cli->result =
        json_pack("{so sb sb sb sb so so so}", "link", json_of_text(p->link.name), "applied", false,
                  "promoted", p->link.mirrors.n == 0, "complete", false, "source_checked",
                  link_plan_has_source(p), "offsets_time_ms",
                  json_of_count(p->link.offsets_ms > 0 ? p->link.offsets_ms : -1), "deny_write",
                  p->link.mirrors.n > 0 ? json_of_text(deny) : json_null(), "topics", topics);
    if (p->link.mirrors.n > 0)
        (p->is_failover ? print_failover : print_promotion)(p, topics);
    print_group_counts(p);
    print_source_writes(p);
    link_plan_print_findings(p, p->whole);
    if (p->is_failover) {
        print_kept_records(p);
        print_left_out(p);
    }
    if (p->link.mirrors.n == 0)
        return;
    cli_say(cli, "%s", "");
    cli_say(cli, "The link cannot stop a producer at the source. If the source has an authorizer,");
    cli_say(cli, "this ACL does:");
    cli_say(cli, "  %.*s", STR_ARG(deny));
    cli_say(cli, "%s", "");
}
