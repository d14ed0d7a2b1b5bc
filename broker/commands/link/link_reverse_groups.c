#include "broker/commands/link/link_reverse_groups.h"

#include "broker/client/groups.h"
#include "broker/text/rows.h"

static int64_t count_passed(const struct group_view *g, const json_t *topics)
{
    int64_t sum = 0;

    for (int32_t k = 0; k < g->committed.n; k++) {
        struct str topic = g->committed.v[k].topic;
        int64_t offset = g->committed.v[k].offset;

        if (offset > 0 && json_object_getn(topics, topic.ptr, (size_t)topic.len) != NULL)
            sum += MIN(offset, INT64_MAX - sum);
    }
    return sum;
}

void link_reverse_groups_print(struct cli *cli, const json_t *topics)
{
    struct admin *a = cli->admin;
    struct group_listing groups = {0};
    struct group_view g;
    json_t *rows = json_array();
    bool ok = json_object_size(topics) == 0 || groups_list(a, &groups);

    for (int32_t k = 0; ok && k < groups.n; k++) {
        ok = groups_describe(a, groups.v[k]->group_id, &g) && groups_add_start_offsets(a, &g);

        int64_t count = ok ? count_passed(&g, topics) : 0;

        if (count > 0)
            json_array_append_new(
                rows, json_pack("{so sI}", "name", json_of_text(g.id), "count", (json_int_t)count));
    }
    if (json_array_size(rows) > 0) {
        cli_say(cli,
                "These groups read topics that are not reversed, and keep their offsets there.");
        cli_say(cli, "If one wrote the truncated records, it skips up to this many input records:");
        cli_print_table(cli, rows, "GROUP=name RECORDS=count");
    }
    if (!ok)
        admin_warn(a, "cannot name the groups that may skip the input of truncated records: %s",
                   a->why.text);
    json_object_set(cli->result, "groups_not_rewound", ok ? rows : json_null());
    json_decref(rows);
}
