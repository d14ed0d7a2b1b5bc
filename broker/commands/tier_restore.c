/* broker/commands/tier_restore.c -- `fluxmq tier restore`. */
#include "broker/cli/output.h"
#include "broker/client/tier_calls.h"
#include "broker/commands/tier.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "storage/tier/tier_key.h"

#define FOLDER_COLUMNS                                                                             \
    "folder topic state PARTITIONS=partition_count offsets SIZE=size_bytes "                       \
    "LAST-UPLOAD=upload_time_ms"

/* ---- choosing the folders ---- */

static bool can_be_restored(const json_t *folder)
{
    return words_have("retired unknown", row_text(folder, "state"));
}

static void fail_without_folder(struct cli *cli, const json_t *folders, struct str topic)
{
    struct nearest near = {.typed = topic};
    struct str state = STR_NULL;
    bool has_error = false;

    for (size_t n = 0; n < json_array_size(folders); n++) {
        const json_t *f = json_array_get(folders, n);

        if (str_eq(row_text(f, "topic"), topic))
            state = row_text(f, "state");
        else if (can_be_restored(f) && row_text(f, "topic").len > 0)
            nearest_offer(&near, row_text(f, "topic"));
        has_error = has_error || row_text(f, "error").len > 0;
    }
    if (state.len > 0)
        admin_fail(cli->admin, EXIT_FINDING, "the folder of topic %.*s is %s", STR_ARG(topic),
                   str_eq_lit(state, "in-use")
                       ? "in use, so there is nothing to restore"
                       : "being emptied, because its delete delay has passed");
    else
        admin_fail(cli->admin, EXIT_FINDING, "`fluxmq tier list` shows no folder of topic %.*s%s%s",
                   STR_ARG(topic), has_error ? ", but it cannot read all folders" : "",
                   nearest_hint(&near));
}

static bool choose_folder(struct cli *cli, const json_t *folders, struct str topic,
                          struct uuid *out)
{
    json_t *matches = json_array();

    for (size_t n = 0; n < json_array_size(folders); n++) {
        json_t *f = json_array_get(folders, n);

        if (str_eq(row_text(f, "topic"), topic) && can_be_restored(f))
            json_array_append(matches, f);
    }

    size_t count = json_array_size(matches);

    if (count == 0) {
        fail_without_folder(cli, folders, topic);
    } else if (count == 1) {
        CHECK(tier_folder_parse(row_text(json_array_get(matches, 0), "folder"), out));
    } else {
        cli_print_table(cli, matches, FOLDER_COLUMNS);
        admin_fail(cli->admin, EXIT_FINDING,
                   "%zu folders have the topic name %.*s; choose one with --folder", count,
                   STR_ARG(topic));
    }
    json_decref(matches);
    return count == 1;
}

static bool choose_folders(struct cli *cli, struct peer_tier_call *calls, int count)
{
    int64_t hidden_count;
    struct str owner;
    json_t *folders = tier_list_folders(cli->admin, true, &owner, &hidden_count);
    bool ok = folders != NULL;

    for (int n = 0; ok && n < count; n++)
        ok = choose_folder(cli, folders, cli_operand(cli, n), &calls[n].folder);
    json_decref(folders);
    return ok;
}

static bool read_options(struct cli *cli, struct peer_tier_call *calls, int count)
{
    const char *as = cli_flag(cli, "--as"), *folder = cli_flag(cli, "--folder");
    struct admin *a = cli->admin;

    if (count > 1 && (as != NULL || folder != NULL)) {
        admin_fail(a, EXIT_USAGE, "--as and --folder need exactly one topic");
        return false;
    }
    for (int n = 0; n < count; n++) {
        calls[n] = tier_calls_new("restore");
        calls[n].name = as != NULL ? str_from(as) : cli_operand(cli, n);
        calls[n].replication_factor = (int16_t)cli_number(cli, "--replication-factor", -1);
        for (int k = 0; k < n; k++) {
            if (str_eq(calls[k].name, calls[n].name)) {
                admin_fail(a, EXIT_USAGE, "topic %.*s is named twice", STR_ARG(calls[n].name));
                return false;
            }
        }
    }
    if (folder == NULL)
        return choose_folders(cli, calls, count);
    if (tier_folder_parse(str_from(folder), &calls[0].folder))
        return true;
    admin_fail(a, EXIT_USAGE, "--folder needs 32 hexadecimal digits, as `fluxmq tier list` shows");
    return false;
}

/* ---- the plan ---- */

static json_t *config_rows(const struct peer_tier_result *r, bool are_dropped)
{
    json_t *rows = json_array();

    for (int32_t n = 0; n < r->configs.n; n++)
        if (r->configs.v[n].is_dropped == are_dropped)
            rows_add(rows, "{so so}", "key", json_of_text(r->configs.v[n].key), "value",
                     json_of_text(r->configs.v[n].value));
    return rows;
}

static json_t *topic_row(const struct peer_tier_call *call, const struct peer_tier_result *r)
{
    json_t *partitions = json_array();

    for (int32_t n = 0; n < r->partitions.n; n++) {
        const struct peer_tier_result_peer_tier_partition *p = &r->partitions.v[n];

        rows_add(partitions, "{si so so so so}", "partition", p->partition, "start_offset",
                 json_of_count(p->start_offset), "end_offset",
                 json_of_count(MAX(p->start_offset, p->end_offset)), "size_bytes",
                 json_of_count(p->size_bytes), "upload_time_ms", json_of_count(p->written_ms));
    }
    return json_pack("{so so si si so so so sb}", "topic", json_of_text(call->name), "folder",
                     tier_json_of_folder(&call->folder), "partition_count", r->partitions.n,
                     "replication_factor", r->replication_factor, "configs", config_rows(r, false),
                     "dropped_configs", config_rows(r, true), "partitions", partitions, "restored",
                     !call->validate_only);
}

static void print_configs(struct cli *cli, const json_t *rows, const char *heading)
{
    for (size_t n = 0; n < json_array_size(rows); n++)
        cli_say(cli, "%-10s  %.*s=%.*s", heading, STR_ARG(row_text(json_array_get(rows, n), "key")),
                STR_ARG(row_text(json_array_get(rows, n), "value")));
}

static void print_topic(struct cli *cli, const json_t *topic)
{
    cli_print_fields(cli, topic,
                     "topic folder PARTITIONS=partition_count REPLICAS=replication_factor");
    print_configs(cli, json_object_get(topic, "configs"), "CONFIG");
    print_configs(cli, json_object_get(topic, "dropped_configs"), "LEFT OUT");
    cli_say(cli, "%s", "");
    cli_print_table(cli, json_object_get(topic, "partitions"),
                    "partition START=start_offset END=end_offset SIZE=size_bytes "
                    "LAST-UPLOAD=upload_time_ms");
    cli_say(cli, "%s", "");
}

/* Returns the topic's row, or NULL. */
static json_t *ask(struct admin *a, const struct peer_tier_call *call)
{
    struct peer_tier_result result;

    if (tier_calls_ask(a, call, &result))
        return topic_row(call, &result);

    const struct errmsg why = a->why;

    admin_fail(a, a->failure, "cannot restore %.*s: %.400s", STR_ARG(call->name), why.text);
    return NULL;
}

int tier_run_restore(struct cli *cli)
{
    struct admin *a = cli->admin;
    int count = cli->options.operand_count;
    struct peer_tier_call *calls = admin_alloc(a, (size_t)count, sizeof *calls);

    if (!read_options(cli, calls, count))
        return a->failure;
    cli->result = json_array();
    for (int n = 0; n < count; n++) {
        calls[n].validate_only = true;
        if (json_array_append_new(cli->result, ask(a, &calls[n])) != 0)
            return a->failure;
        print_topic(cli, json_array_get(cli->result, (size_t)n));
    }
    cli_say(cli, "Records that were only on the brokers' disks are lost, and new records get their "
                 "offsets, from END on.");
    cli_say(cli, "Records that delete-records or retention removed in the last seconds before the "
                 "topic was deleted or lost can come back, so check START.");
    cli_say(cli, "The offsets of groups and the ACLs are not restored.");
    if (!cli_confirm(cli, count == 1 ? "restore this topic" : "restore these topics"))
        return a->failure;
    for (int n = 0; n < count; n++) {
        calls[n].validate_only = false;
        if (json_array_set_new(cli->result, (size_t)n, ask(a, &calls[n])) != 0)
            return a->failure;
        cli_say(cli, "Restored %.*s.", STR_ARG(calls[n].name));
    }
    cli_say(cli,
            "Retention is off until you set retention.ms or retention.bytes with `fluxmq topic "
            "alter`.");
    return EXIT_OK;
}
