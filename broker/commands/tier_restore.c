/* broker/commands/tier_restore.c -- `fluxmq tier restore`. */
#include <inttypes.h>

#include "broker/cli/output.h"
#include "broker/client/kept_calls.h"
#include "broker/client/tier_calls.h"
#include "broker/commands/tier.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "storage/tier/tier_key.h"

#define ATTEMPTS_MAX 5
#define FOLDER_COLUMNS                                                                             \
    "folder topic state PARTITIONS=partition_count offsets SIZE=size_bytes "                       \
    "LAST-UPLOAD=upload_time_ms"

/* ---- choosing the folders ---- */

static bool can_be_restored(const struct cli *cli, const json_t *folder)
{
    return words_have(cli_has(cli, "--at") ? "retired unknown in-use" : "retired unknown",
                      row_text(folder, "state"));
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
        else if (can_be_restored(cli, f) && row_text(f, "topic").len > 0)
            nearest_offer(&near, row_text(f, "topic"));
        has_error = has_error || row_text(f, "error").len > 0;
    }
    if (state.len > 0)
        admin_fail(cli->admin, EXIT_FINDING, "the folder of topic %.*s is %s", STR_ARG(topic),
                   str_eq_lit(state, "in-use")
                       ? "in use; --at and --as bring its earlier records back as another topic"
                       : "being emptied, because it was purged or its delete delay has passed");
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

        if (str_eq(row_text(f, "topic"), topic) && can_be_restored(cli, f))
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
    const char *at = cli_flag(cli, "--at");
    int64_t at_ms = -1;

    if (at != NULL && strcmp(at, "earliest") != 0) {
        if (!cli_flag_time(cli, "--at", &at_ms))
            return false;
        if (at_ms > clock_unix_ms()) {
            admin_fail(a, EXIT_USAGE,
                       "--at: %.100s is in the future; give a past time, or an age such as 10m",
                       at);
            return false;
        }
        at_ms = MAX(at_ms, INT64_C(0));
    }
    if (count > 1 && (as != NULL || folder != NULL)) {
        admin_fail(a, EXIT_USAGE, "--as and --folder need exactly one topic");
        return false;
    }
    for (int n = 0; n < count; n++) {
        calls[n] = tier_calls_new(at != NULL ? "borrow" : "restore");
        calls[n].at_ms = at_ms;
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

static json_t *lack_rows(const struct peer_tier_result *r)
{
    json_t *rows = json_array();

    for (int32_t n = 0; n < r->lacks.n; n++) {
        const struct peer_tier_result_peer_tier_lack *l = &r->lacks.v[n];

        rows_add(rows, "{si so so so}", "partition", l->partition, "start_offset",
                 json_of_count(l->offset), "end_offset", json_of_count(l->end_offset), "cause",
                 json_of_text(l->cause));
    }
    return rows;
}

static json_t *topic_row(const struct peer_tier_call *call, const struct peer_tier_result *r)
{
    const struct str source = r->partitions.n > 0 ? r->partitions.v[0].topic : STR_EMPTY;
    json_t *partitions = json_array();

    for (int32_t n = 0; n < r->partitions.n; n++) {
        const struct peer_tier_result_peer_tier_partition *p = &r->partitions.v[n];

        rows_add(partitions, "{si so so so so}", "partition", p->partition, "start_offset",
                 json_of_count(p->start_offset), "end_offset",
                 json_of_count(MAX(p->start_offset, p->end_offset)), "size_bytes",
                 json_of_count(p->size_bytes), "upload_time_ms", json_of_count(p->written_ms));
    }
    return json_pack("{so so si si so so so sb so so sb so so}", "topic", json_of_text(call->name),
                     "folder", tier_json_of_folder(&call->folder), "partition_count",
                     r->partitions.n, "replication_factor", r->replication_factor, "configs",
                     config_rows(r, false), "dropped_configs", config_rows(r, true), "partitions",
                     partitions, "restored", !call->validate_only, "tenure",
                     json_of_text(r->tenure.len > 0 ? r->tenure : STR_LIT("owns")), "owner",
                     json_of_text(r->owner), "falls_back", r->broken_head_count > 0, "lacking",
                     lack_rows(r), "folder_topic",
                     json_of_text(source.len > 0 ? source : STR_NULL));
}

static void print_configs(struct cli *cli, const json_t *rows, const char *heading)
{
    for (size_t n = 0; n < json_array_size(rows); n++)
        cli_say(cli, "%-10s  %.*s=%.*s", heading, STR_ARG(row_text(json_array_get(rows, n), "key")),
                STR_ARG(row_text(json_array_get(rows, n), "value")));
}

static void print_lacks(struct cli *cli, const json_t *topic)
{
    const json_t *rows = json_object_get(topic, "lacking");

    for (size_t n = 0; n < json_array_size(rows); n++) {
        const json_t *row = json_array_get(rows, n), *end = json_object_get(row, "end_offset");
        const int64_t last = json_integer_value(end) - 1;
        const struct str until =
            json_is_integer(end) ? admin_printf(cli->admin, "to %" PRId64, last) : STR_LIT("on");

        cli_say(cli, "Partition %d lacks the offsets from %" PRId64 " %.*s: %.*s.",
                (int)json_integer_value(json_object_get(row, "partition")),
                (int64_t)json_integer_value(json_object_get(row, "start_offset")), STR_ARG(until),
                STR_ARG(row_text(row, "cause")));
    }
}

static bool owns_folder(const json_t *topic)
{
    return str_eq_lit(row_text(topic, "tenure"), "owns");
}

static void say_tenure(struct cli *cli, const json_t *topic)
{
    const bool falls_back = json_is_true(json_object_get(topic, "falls_back"));

    if (owns_folder(topic)) {
        if (falls_back)
            cli_say(cli, "The topic goes on from the newest whole manifests, and the cluster "
                         "deletes what is left of the later uploads. To keep that, use --at.");
        return;
    }
    cli_say(cli, "The topic only reads its folder, so it takes no writes and has no retention.");
    if (str_eq_lit(row_text(topic, "owner"), "this"))
        cli_say(cli, "The bucket keeps its records until you delete it.");
    else
        cli_say(cli, "This cluster does not own the prefix, and changes nothing in the bucket. The "
                     "owner does not know of this topic, and may delete objects that it needs.");
    if (str_eq_lit(row_text(topic, "tenure"), "borrows-until-claim"))
        cli_say(cli,
                "If this cluster later claims the prefix, it becomes an ordinary tiered topic.");
    else if (falls_back)
        cli_say(cli, "It stays read-only after a claim. Restore the folder again then.");
}

static void say_source(struct cli *cli, const json_t *topic)
{
    const struct str source = row_text(topic, "folder_topic"), name = row_text(topic, "topic");

    if (source.len > 0 && !str_eq(source, name))
        cli_say(cli,
                "The folder has the records of topic %.*s. They come back under the name %.*s.",
                STR_ARG(source), STR_ARG(name));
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
    say_source(cli, topic);
    print_lacks(cli, topic);
    say_tenure(cli, topic);
}

/* Returns the topic's row, or NULL. */
static json_t *ask(struct admin *a, const struct peer_tier_call *call)
{
    struct peer_tier_result result;

    /* A sweep has passed a manifest between its choice and the command (TS12). */
    for (int attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        if (tier_calls_ask(a, call, &result))
            return topic_row(call, &result);
        if (result.error_code != ERR_FENCED_STATE_EPOCH)
            break;
    }

    const struct errmsg why = a->why;

    admin_fail(a, a->failure, "cannot restore %.*s: %.400s", STR_ARG(call->name), why.text);
    return NULL;
}

static void say_losses(struct cli *cli, const struct peer_tier_call *call)
{
    if (str_eq_lit(call->action, "borrow")) {
        cli_say(cli, "Records that had not been uploaded%s are not restored.",
                call->at_ms >= 0 ? " by that time" : "");
    } else {
        cli_say(cli, "Records that were only on the brokers' disks are lost, and new records get "
                     "their offsets, from END on.");
        cli_say(cli, "Records that delete-records or retention removed in the last seconds before "
                     "the topic was deleted or lost can come back, so check START.");
    }
    cli_say(cli, "The offsets of groups and the ACLs are not restored.");
}

/* If the cluster cannot say what it keeps, the restore goes on without this advice. */
static void point_to_kept(struct cli *cli, struct str topic)
{
    const struct errmsg why = cli->admin->why;
    const struct peer_kept_call call = kept_calls_new("list", topic);
    struct peer_kept_result r;

    if (!kept_calls_ask(cli->admin, TO_ANY_NODE, &call, &r)) {
        cli->admin->why = why;
        return;
    }
    for (int32_t n = 0; n < r.topics.n; n++) {
        if (r.topics.v[n].has_folder && !r.topics.v[n].was_restored) {
            admin_warn(
                cli->admin,
                "warning: the brokers still keep the deleted topic %.*s, so try `fluxmq topic "
                "restore %.*s` instead; it also brings back the records that were not uploaded, "
                "and the offsets of groups",
                STR_ARG(topic), STR_ARG(topic));
            return;
        }
    }
}

/* The bucket may have changed since the plan. Returns false after a failure. */
static bool carry_out(struct cli *cli, struct peer_tier_call *call, size_t index)
{
    const json_t *plan = json_array_get(cli->result, index);

    call->validate_only = false;
    call->may_fall_back = json_is_true(json_object_get(plan, "falls_back"));

    json_t *topic = ask(cli->admin, call);

    if (topic == NULL)
        return false;
    cli_say(cli, "Restored %.*s%s.", STR_ARG(call->name), owns_folder(topic) ? "" : ", read-only");
    if (!json_equal(json_object_get(plan, "lacking"), json_object_get(topic, "lacking")))
        print_lacks(cli, topic);
    json_array_set_new(cli->result, index, topic);
    return true;
}

static int restore_all(struct cli *cli, struct peer_tier_call *calls, int count)
{
    struct admin *a = cli->admin;
    bool owns_any = false;

    cli->result = json_array();
    for (int n = 0; n < count; n++) {
        calls[n].validate_only = true;
        if (json_array_append_new(cli->result, ask(a, &calls[n])) != 0)
            return a->failure;
        print_topic(cli, json_array_get(cli->result, (size_t)n));
    }
    say_losses(cli, calls);
    for (int n = 0; n < count && str_eq_lit(calls[n].action, "restore"); n++)
        point_to_kept(cli, cli_operand(cli, n));
    if (!cli_confirm(cli, count == 1 ? "restore this topic" : "restore these topics"))
        return a->failure;
    for (int n = 0; n < count; n++) {
        if (!carry_out(cli, &calls[n], (size_t)n))
            return a->failure;
        owns_any = owns_any || owns_folder(json_array_get(cli->result, (size_t)n));
    }
    if (owns_any)
        cli_say(cli, "Retention is off until you set retention.ms or retention.bytes with `fluxmq "
                     "topic alter`.");
    return EXIT_OK;
}

int tier_run_restore(struct cli *cli)
{
    int count = cli->options.operand_count;
    struct peer_tier_call *calls = admin_alloc(cli->admin, (size_t)count, sizeof *calls);

    return read_options(cli, calls, count) ? restore_all(cli, calls, count) : cli->admin->failure;
}

int tier_restore_earliest(struct cli *cli, struct str topic, struct str as,
                          int16_t replication_factor)
{
    struct peer_tier_call call = tier_calls_new("borrow");
    struct tier_rows rows = {0};

    if (!tier_calls_status(cli->admin, (struct str_array){&topic, 1}, &rows))
        return cli->admin->failure;
    if (rows.partition_count == 0)
        return admin_fail(cli->admin, EXIT_FINDING, "topic %.*s is not tiered", STR_ARG(topic));
    call.folder = rows.partitions[0].folder;
    call.name = as;
    call.replication_factor = replication_factor;
    return restore_all(cli, &call, 1);
}

bool tier_say_claimed_topics(struct cli *cli, bool *has_topics)
{
    struct tier_rows rows = {0};

    *has_topics = false;
    if (!tier_calls_status(cli->admin, (struct str_array){NULL, 0}, &rows))
        return false;
    for (int32_t n = 0; n < rows.partition_count; n++) {
        if (rows.partitions[n].partition != 0 ||
            !str_eq_lit(rows.partitions[n].tenure, "borrows-until-claim"))
            continue;
        *has_topics = true;
        cli_say(cli,
                "The restored topic %.*s takes over its folder and becomes writable. Its own "
                "retention then decides what the bucket keeps.",
                STR_ARG(rows.partitions[n].topic));
    }
    return true;
}
