#include "broker/commands/kept_loss.h"

#include "broker/cli/output.h"
#include "broker/client/kept_calls.h"
#include "broker/client/kept_drops.h"
#include "broker/text/rows.h"

#define ROWS_SHOWN_MAX 20

static json_t *lost_rows(struct admin *a, const struct kept_survey *survey,
                         struct int32_array nodes)
{
    json_t *rows = json_array();
    struct kept_source *sources;
    int32_t count;

    admin_need_memory(kept_plan_sources(a->arena, survey, &sources, &count));
    for (const struct kept_source *s = sources; s < sources + count; s++) {
        const struct kept_drop drop = kept_drops_count(survey, s, nodes);
        char id[UUID_TEXT_SIZE];

        uuid_format(&s->id, id);
        if (drop.partition_count > 0)
            rows_add(rows, "{so ss ss si so}", "topic", json_of_text(s->topic), "topic_id", id,
                     "kind", s->kind == KEPT_DELETED_TOPIC ? "topic" : "records", "partition_count",
                     drop.partition_count, "offsets", json_of_count(drop.offset_count));
    }
    return rows;
}

static bool has_deletion(const json_t *rows, const json_t *row)
{
    for (size_t k = 0; k < json_array_size(rows); k++) {
        const json_t *other = json_array_get(rows, k);

        if (str_eq(row_text(other, "topic_id"), row_text(row, "topic_id")) &&
            str_eq(row_text(other, "kind"), row_text(row, "kind")))
            return true;
    }
    return false;
}

static void print_new_rows(const struct cli *cli, const json_t *rows, const json_t *earlier)
{
    json_t *shown = json_array();
    size_t count = 0;

    for (size_t k = 0; k < json_array_size(rows); k++) {
        if (!has_deletion(earlier, json_array_get(rows, k)) && count++ < ROWS_SHOWN_MAX)
            json_array_append(shown, json_array_get(rows, k));
    }
    if (count > 0) {
        cli_say(cli,
                "No running broker that stays has these deleted records, and they will not be "
                "moved. To keep them, run `fluxmq topic restore` before the nodes are removed.");
        cli_print_table(cli, shown,
                        "topic TOPIC-ID=topic_id kind PARTITIONS=partition_count offsets");
    }
    if (count > ROWS_SHOWN_MAX)
        cli_say(cli, "--json shows the other %zu.", count - ROWS_SHOWN_MAX);
    json_decref(shown);
}

/* Returns NULL if the node has listed all that it keeps. */
static const char *why_unknown(struct admin *a, const struct kept_survey *survey, int32_t node)
{
    for (const struct peer_kept_result *r = survey->results; r < survey->results + survey->count;
         r++) {
        if (r->node_id == node && r->has_late_directory)
            return "waits for a stalled disk, which may have the last copies of deleted records";
        if (r->node_id == node && r->hidden_entries > 0)
            return admin_printf(a,
                                "keeps deleted records in %d entr%s of topics that you may not "
                                "describe. They may be the last copies",
                                r->hidden_entries, r->hidden_entries == 1 ? "y" : "ies")
                .ptr;
        if (r->node_id == node)
            return NULL;
    }
    if (survey->count > 0 && !kept_ids_have(survey->results[0].brokers, node))
        return NULL; /* it is only a controller */
    return "did not say which deleted records it keeps, so it may have the last copies of some";
}

void kept_loss_of_nodes(struct cli *cli, struct int32_array nodes)
{
    struct admin *a = cli->admin;
    const json_t *earlier = json_object_get(cli->result, "kept_deletions");
    struct kept_survey survey = {.count = 0};

    a->error_code = 0;

    bool is_known = kept_calls_survey(a, STR_EMPTY, &survey);
    bool keeps_nothing = !is_known && a->error_code == ERR_UNSUPPORTED_VERSION;
    json_t *rows = is_known ? lost_rows(a, &survey, nodes) : json_null();
    json_t *unknown = json_array();

    a->why.text[0] = '\0';
    print_new_rows(cli, rows, earlier);
    for (int32_t k = 0; k < nodes.n && !keeps_nothing; k++) {
        const char *why = why_unknown(a, &survey, nodes.v[k]);

        if (why != NULL)
            json_array_append_new(unknown, json_integer(nodes.v[k]));
        if (why != NULL && earlier == NULL)
            cli_say(cli, "Node %d %s.", nodes.v[k], why);
    }
    json_object_set_new(cli->result, "kept_deletions", rows);
    json_object_set_new(cli->result, "kept_deletions_unknown", unknown);
}
