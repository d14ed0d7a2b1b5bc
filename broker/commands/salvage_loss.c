#include "broker/commands/salvage_loss.h"

#include "broker/cli/output.h"
#include "broker/client/salvage_calls.h"

#define ROWS_SHOWN_MAX 20

static bool ask(struct cli *cli, struct int32_array nodes, struct salvage_list *out)
{
    json_t *unknown = json_array();
    bool ok = salvage_calls_list(cli->admin, nodes, out, unknown);

    for (size_t i = 0; i < json_array_size(unknown); i++)
        cli_say(cli, "Node %d did not say whether it has salvage entries, which would be lost too.",
                (int)json_integer_value(json_object_get(json_array_get(unknown, i), "node")));
    json_decref(unknown);
    cli->admin->why.text[0] = '\0';
    return ok;
}

/* If `topic_id` is NULL, the entries of all topics count. */
static json_t *lost_rows(const struct salvage_list *all, const struct uuid *topic_id)
{
    struct salvage_list lost = {0};
    struct errmsg why;

    for (size_t i = 0; i < all->count; i++) {
        const struct salvage_entry *e = &all->v[i].entry;

        if (!salvage_is_obsolete(e) &&
            (topic_id == NULL || uuid_eq(topic_id, &e->manifest.topic_id)))
            CHECK(salvage_list_add(&lost, all->v[i].node, NULL, e, &why));
    }

    json_t *rows = salvage_list_json(&lost);

    salvage_list_deinit(&lost);
    return rows;
}

static void print_rows(const struct cli *cli, const json_t *rows, const char *fate)
{
    size_t count = json_array_size(rows);

    if (count == 0)
        return;

    json_t *shown = json_array();

    for (size_t i = 0; i < MIN(count, (size_t)ROWS_SHOWN_MAX); i++)
        json_array_append(shown, json_array_get(rows, i));
    cli_say(cli,
            "These salvage entries %s. To keep their records, run `fluxmq salvage export` first.",
            fate);
    cli_print_table(cli, shown,
                    "id topic partition cause START=start_offset END=end_offset SIZE=size_bytes");
    if (count > ROWS_SHOWN_MAX)
        cli_say(cli, "`fluxmq salvage list` shows the other %zu.", count - ROWS_SHOWN_MAX);
    json_decref(shown);
}

void salvage_loss_of_topics(struct cli *cli, const struct metadata_response *m)
{
    struct salvage_list all = {0};
    bool is_known = ask(cli, (struct int32_array){0}, &all);
    json_t *lost = json_array();

    for (int32_t i = 0; i < m->topics.n; i++) {
        json_t *rows = is_known ? lost_rows(&all, &m->topics.v[i].topic_id) : json_null();

        json_array_extend(lost, rows);
        json_object_set_new(json_array_get(cli->result, (size_t)i), "salvage_entries", rows);
    }
    print_rows(cli, lost, "will be deleted too");
    json_decref(lost);
    salvage_list_deinit(&all);
}

void salvage_loss_of_nodes(struct cli *cli, struct int32_array nodes)
{
    struct salvage_list all = {0};
    json_t *rows = ask(cli, nodes, &all) ? lost_rows(&all, NULL) : json_null();

    print_rows(cli, rows, "will not be moved, and leave the cluster with their node");
    json_object_set_new(cli->result, "salvage_entries", rows);
    salvage_list_deinit(&all);
}
