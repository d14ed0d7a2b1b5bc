#include "broker/commands/link/link_describe.h"

#include "broker/cli/output.h"
#include "broker/client/links_json.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

#define NOTES_SHOWN_MAX 20
/* Kafka's default is 100 KiB. From this size on, a connection carries 40 MB/s over 100 ms. */
#define SEND_BUFFER_ENOUGH_BYTES (4 << 20)

bool link_describe_call(struct cli *cli, const char *action, struct peer_link_call *out)
{
    *out = links_call(action, cli_operand(cli, 0));
    if (out->link.len <= 0) {
        admin_fail(cli->admin, EXIT_USAGE, "the name of the link is empty");
        return false;
    }
    out->topics.v =
        admin_alloc(cli->admin, (size_t)cli->options.operand_count, sizeof *out->topics.v);
    for (int i = 1; i < cli->options.operand_count; i++)
        out->topics.v[out->topics.n++] = cli_operand(cli, i);
    return true;
}

/* If the list is long, harmless findings must not displace the others. */
static void print_kind(const struct cli *cli, const struct peer_link_result_peer_link *l,
                       const struct link_finding_kind *kind, int32_t shown_max)
{
    const struct peer_link_result_peer_link_notes notes = links_json_notes(l, kind->name);
    int32_t shown = 0;

    if (notes.total == 0 || (kind->flags & FINDING_ON_DEMAND) != 0)
        return;
    cli_say(cli, "%s", "");
    cli_say(cli, "%s", kind->heading);
    for (int32_t i = 0; i < 2 * notes.items.n && shown < shown_max; i++) {
        const struct peer_link_result_peer_link_note *n = &notes.items.v[i % notes.items.n];

        if (n->is_harmless != (i >= notes.items.n))
            continue;
        cli_say(cli, "  %.*s: %.*s", STR_ARG(n->name), STR_ARG(n->text));
        shown++;
    }
    if (notes.total > shown)
        cli_say(cli, "  and %d more; `fluxmq link describe %.*s --json` lists up to 1000",
                notes.total - shown, STR_ARG(l->name));
}

void link_describe_print_notes(const struct cli *cli, const struct peer_link_result_peer_link *l,
                               const char *kinds)
{
    for (int k = 0; k < LINK_FINDING_COUNT; k++)
        if (kinds == NULL || words_have(kinds, str_from(link_finding_kinds[k].name)))
            print_kind(cli, l, &link_finding_kinds[k], NOTES_SHOWN_MAX);
}

void link_describe_print_all_notes(const struct cli *cli,
                                   const struct peer_link_result_peer_link *l,
                                   enum link_finding_flag flag)
{
    for (int k = 0; k < LINK_FINDING_COUNT; k++)
        if ((link_finding_kinds[k].flags & flag) != 0)
            print_kind(cli, l, &link_finding_kinds[k], INT32_MAX);
}

/* Below SAFE_LINKS_LEVEL, skips are no findings, and only their leaders know them. */
static void print_unstored_skips(const struct cli *cli, const struct peer_link_result_peer_link *l)
{
    for (int32_t i = 0; i < l->mirrors.n && links_json_notes(l, "skipped").total == 0; i++) {
        const int64_t skipped = links_json_sums(&l->mirrors.v[i]).skipped_offsets;

        if (skipped > 0)
            cli_say(cli, "%.*s: The source deleted %lld offsets before they were copied.",
                    STR_ARG(l->mirrors.v[i].name), (long long)skipped);
    }
}

void link_describe_print_plan_notes(const struct cli *cli,
                                    const struct peer_link_result_peer_link *l)
{
    link_describe_print_all_notes(cli, l, FINDING_IN_PLANS);
    print_unstored_skips(cli, l);
}

json_t *link_describe_table_row(json_t *object)
{
    json_t *row = json_copy(object);
    const struct links_count lag = {
        json_integer_value(json_object_get(object, "lag_at_least")),
        json_is_true(json_object_get(object, "lag_is_exact")) ? LINKS_EXACT : LINKS_UNKNOWN};

    json_object_set_new(row, "lag", links_lag_cell(lag));
    return row;
}

void link_describe_print_advice(const struct cli *cli, const struct peer_link_result_peer_link *l)
{
    if (l->send_buffer_bytes <= 0 || l->send_buffer_bytes >= SEND_BUFFER_ENOUGH_BYTES)
        return;
    cli_say(cli, "%s", "");
    cli_say(cli,
            "The source has socket.send.buffer.bytes=%d, which limits each connection over a long "
            "distance. If the link is too slow, set that key to -1 on the source's brokers.",
            l->send_buffer_bytes);
}

const char *link_describe_failure(struct admin *other, const char *address_flag,
                                  const char *file_flag)
{
    const char *const flags[][2] = {{"--command-config", file_flag}, {"--bootstrap", address_flag}};
    const char *text = other->why.text;

    for (size_t i = 0; i < ARRAY_COUNT(flags); i++) {
        const char *at = strstr(text, flags[i][0]);

        if (at != NULL)
            text = admin_printf(other, "%.*s%s%s", (int)(at - text), text, flags[i][1],
                                at + strlen(flags[i][0]))
                       .ptr;
    }
    return text;
}

void link_describe_warn_of_silence(const struct cli *cli, const struct links_view *view)
{
    for (int32_t i = 0; i < view->silent.n; i++)
        admin_warn(cli->admin, "node %d did not respond, so what only that node knows is missing",
                   view->silent.v[i]);
}

/* A copy of a link's JSON, with the texts that only the tables have. */
static json_t *for_table(struct admin *a, json_t *link)
{
    json_t *row = link_describe_table_row(link), *states = json_array(), *count;
    json_t *all = json_object_get(link, "topic_states");
    const char *state;

    json_object_foreach(all, state, count) json_array_append_new(
        states, json_of_text(admin_printf(a, "%lld %s", json_integer_value(count), state)));
    json_object_set_new(row, "mirrors", states);
    if (json_is_null(json_object_get(link, "source")))
        json_object_set_new(
            row, "source",
            json_of_text(admin_printf(a, "config %.*s", STR_ARG(row_text(link, "source_config")))));
    if (json_is_null(json_object_get(link, "schema_source"))) /* the link's file has the URL */
        json_object_set(row, "schema_source", json_object_get(row, "source"));
    return row;
}

int link_describe_run_list(struct cli *cli)
{
    struct peer_link_call call = links_call("describe", STR_EMPTY);
    struct links_view view;

    call.with_partitions = true;
    if (!links_ask_all(cli->admin, &call, &view))
        return cli->admin->failure;
    link_describe_warn_of_silence(cli, &view);

    json_t *rows = json_array();

    cli->result = json_array();
    for (int32_t i = 0; i < view.all.links.n; i++) {
        json_t *link = links_json_summary(&view.all, &view.all.links.v[i]);

        json_array_append_new(rows, for_table(cli->admin, link));
        json_array_append_new(cli->result, link);
    }
    cli_print_table(cli, rows, "LINK=name state source mirrors lag BEHIND=lag_ms");
    json_decref(rows);
    return EXIT_OK;
}

static void print_link(const struct cli *cli, const struct peer_link_result_peer_link *l)
{
    json_t *row = for_table(cli->admin, cli->result);
    struct str columns = admin_printf(
        cli->admin,
        "LINK=name state%s source source_cluster_id TOPICS=topic_pattern%s "
        "GROUPS=group_pattern%s%s "
        "coordinator LAST_GOOD_ROUND=last_round_time_ms%s%s%s",
        l->problem.len > 0 ? " reason" : "",
        l->excluded_topics.len > 0 ? " EXCLUDED_TOPICS=exclude_topic_pattern" : "",
        l->excluded_groups.len > 0 ? " EXCLUDED_GROUPS=exclude_group_pattern" : "",
        l->throttle > 0 ? " THROTTLE=throttle_bytes" : "",
        l->group_pattern.len > 0 ? " OFFSETS_AS_OF=offsets_time_ms" : "",
        l->copies_acls ? " acls_copied ACLS_AS_OF=acls_time_ms" : "",
        l->copies_schemas ? " schema_source schemas_copied SCHEMAS_AS_OF=schemas_time_ms" : "");

    cli_print_fields(cli, row, columns.ptr);
    json_decref(row);
}

static void print_topics(const struct cli *cli, const json_t *topics)
{
    json_t *rows = json_array(), *topic;
    size_t i;

    json_array_foreach(topics, i, topic)
    {
        json_t *row = link_describe_table_row(topic);

        /* The reason of a mirror that runs again is older than its problem. */
        if (json_is_string(json_object_get(topic, "problem")) &&
            !str_eq_lit(row_text(topic, "state"), "stopped"))
            json_object_set(row, "reason", json_object_get(topic, "problem"));
        json_array_append_new(rows, row);
    }
    cli_say(cli, "%s", "");
    cli_print_table(cli, rows,
                    "TOPIC=name state PARTITIONS=partition_count lag BEHIND=lag_ms reason");
    json_decref(rows);
}

static void print_partitions(const struct cli *cli, const json_t *topics)
{
    json_t *rows = json_array(), *topic, *partition;
    size_t i, p;

    json_array_foreach(topics, i, topic)
    {
        json_array_foreach(json_object_get(topic, "partitions"), p, partition)
        {
            json_t *row = link_describe_table_row(partition);

            json_object_set(row, "topic", json_object_get(topic, "name"));
            json_array_append_new(rows, row);
        }
    }
    cli_say(cli, "%s", "");
    cli_print_table(cli, rows,
                    "topic partition leader START=start_offset END=end_offset "
                    "SOURCE_END=source_end_offset lag BEHIND=lag_ms cut problem");
    json_decref(rows);
}

int link_describe_run(struct cli *cli)
{
    struct peer_link_call call;
    struct links_view view;

    if (!link_describe_call(cli, "describe", &call))
        return cli->admin->failure;
    call.with_partitions = call.with_groups = true;

    const struct peer_link_result_peer_link *l = links_describe(cli->admin, &call, &view);

    if (l == NULL)
        return cli->admin->failure;
    link_describe_warn_of_silence(cli, &view);
    cli->result = links_json_whole(&view.all, l, true);
    if (cli->json)
        return EXIT_OK;
    print_link(cli, l);
    if (l->mirrors.n > 0)
        print_topics(cli, json_object_get(cli->result, "topics"));
    if (l->mirrors.n > 0 && (call.topics.n > 0 || cli_has(cli, "--partitions")))
        print_partitions(cli, json_object_get(cli->result, "topics"));
    if (l->hidden_mirrors > 0)
        cli_say(cli, "The principal may not describe %d further mirror%s.", l->hidden_mirrors,
                words_plural(l->hidden_mirrors));
    if (l->groups.n > 0) {
        cli_say(cli, "%s", "");
        cli_print_table(
            cli, json_object_get(cli->result, "groups"),
            "GROUP=name type state PARTITIONS=partition_count AS_OF=copied_time_ms reason");
    }
    link_describe_print_notes(cli, l, NULL);
    print_unstored_skips(cli, l);
    return EXIT_OK;
}
