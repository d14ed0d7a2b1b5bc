#include "broker/commands/loss.h"

#include <inttypes.h>
#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/client/plan_calls.h"
#include "broker/config/config_keys.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

#define ROWS_SHOWN_MAX 20
#define DISK_COLUMNS   "topic cause records ON_DISK=disk_records DISK_SIZE=disk_bytes"
#define BUCKET_COLUMNS " IN_BUCKET=bucket_records BUCKET_SIZE=bucket_bytes"

static int64_t number(const json_t *loss, const char *key)
{
    return json_integer_value(json_object_get(loss, key));
}

static bool is_complete(const json_t *loss)
{
    return json_array_size(json_object_get(loss, "unknown")) == 0;
}

static json_t *with_sums(json_t *loss)
{
    const json_t *rows = json_object_get(loss, "topics");

    plan_calls_sum(loss, NULL);
    for (size_t n = 0; n < json_array_size(rows); n++)
        plan_calls_sum(loss, json_array_get(rows, n));
    json_object_set_new(loss, "is_complete", json_boolean(is_complete(loss)));
    return loss;
}

/* ---- printing ---- */

static void say_places(struct cli *cli, const json_t *loss)
{
    int64_t on_disk = number(loss, "disk_records"), in_bucket = number(loss, "bucket_records");
    const char *bound = json_is_true(json_object_get(loss, "is_upper_bound")) ? "up to " : "";
    char size[UNITS_TEXT_SIZE];

    if (on_disk > 0 || number(loss, "disk_bytes") > 0)
        cli_say(cli, "From the disks, %s%" PRId64 " record%s would go, with %s in each replica.",
                bound, on_disk, words_plural(on_disk),
                units_format_bytes(number(loss, "disk_bytes"), size));
    if (in_bucket > 0)
        cli_say(cli, "From the bucket, %" PRId64 " record%s would go, with %s.", in_bucket,
                words_plural(in_bucket), units_format_bytes(number(loss, "bucket_bytes"), size));
    if (bound[0] != '\0')
        cli_say(cli, "The count for compaction is only an upper bound, because the last record of "
                     "each key stays.");
}

/* An operator who wants to free a disk must not give up a topic's history for nothing. */
static void say_history(struct cli *cli, const json_t *loss)
{
    const json_t *rows = json_object_get(loss, "topics");
    int64_t count = 0;

    for (size_t n = 0; n < json_array_size(rows); n++) {
        const json_t *row = json_array_get(rows, n);
        struct str cause = row_text(row, "cause");

        if (str_eq_lit(cause, "retention") || str_eq_lit(cause, "deletion"))
            count = MAX(count, number(row, "records") - number(row, "disk_records"));
    }
    if (count > 0)
        cli_say(cli, "Deleting records that only the bucket has frees no disk space. A lower "
                     "local.retention.ms or local.retention.bytes frees it, and loses no record.");
}

static void say_unknown(struct cli *cli, const json_t *loss)
{
    const json_t *clauses = json_object_get(loss, "unknown");

    if (!is_complete(loss))
        cli_say(cli, "The count is incomplete, so more records may go, from the disks or from the "
                     "bucket of a tiered topic:");
    for (size_t n = 0; n < MIN(json_array_size(clauses), (size_t)ROWS_SHOWN_MAX); n++)
        cli_say(cli, "  %.*s", STR_ARG(row_value_text(json_array_get(clauses, n))));
}

static void print_rows(struct cli *cli, const json_t *loss)
{
    const json_t *rows = json_object_get(loss, "topics");
    size_t count = json_array_size(rows);
    json_t *shown = json_array();

    for (size_t n = 0; n < MIN(count, (size_t)ROWS_SHOWN_MAX); n++)
        json_array_append(shown, json_array_get(rows, n));
    if (count > 0)
        cli_print_table(cli, shown,
                        number(loss, "bucket_records") > 0 ? DISK_COLUMNS BUCKET_COLUMNS
                                                           : DISK_COLUMNS);
    if (count > ROWS_SHOWN_MAX)
        cli_say(cli, "--json shows the other %zu.", count - ROWS_SHOWN_MAX);
    json_decref(shown);
}

/* ---- configs ---- */

static void warn_of_no_effect(struct cli *cli, const json_t *changes)
{
    for (size_t n = 0; n < json_array_size(changes); n++) {
        const json_t *change = json_array_get(changes, n);
        struct str why = row_text(change, "no_effect");

        if (!str_is_null(why) && !json_is_null(json_object_get(change, "after")))
            admin_warn(cli->admin, "warning: fluxmq accepts %.*s, but ignores it: %.*s",
                       STR_ARG(row_text(change, "key")), STR_ARG(why));
    }
}

bool loss_of_configs(struct cli *cli, const struct configs_change *c, const json_t *changes)
{
    bool always_asks = c->risk.concern == CONCERN_CONSENT;

    warn_of_no_effect(cli, changes);
    json_object_set_new(cli->result, "loss", json_null());
    if (always_asks)
        cli_say(cli, "This change can delete records.");
    if (c->risk.places == 0)
        return always_asks;

    struct peer_plan_call call = configs_plan_call(cli->admin, c);
    json_t *loss = with_sums(plan_calls_count(cli->admin, &call, c->risk));
    bool has_rows = json_array_size(json_object_get(loss, "topics")) > 0;

    if (c->risk.concern == CONCERN_IF_COUNTED && !has_rows) {
        json_decref(loss);
        return false;
    }
    json_object_set_new(cli->result, "loss", loss);
    if (!has_rows && is_complete(loss))
        cli_say(cli, "No record would go now.");
    else if (!always_asks)
        cli_say(cli, "This change can delete records.");
    print_rows(cli, loss);
    say_places(cli, loss);
    say_history(cli, loss);
    say_unknown(cli, loss);
    if (always_asks && (c->risk.places & OF_RETIRED) != 0)
        cli_say(cli, "The new delay also applies to tiered topics that are already deleted. "
                     "`fluxmq tier status` lists those that can still be restored.");
    return always_asks || has_rows || !is_complete(loss);
}

/* ---- deletions ---- */

static const struct config_risk DELETION = {CONCERN_CONSENT, OF_LOGS};

void loss_of_records(struct cli *cli, const struct partition_list *list)
{
    struct peer_plan_call call;
    struct str topic = list->v[0].topic;

    codec_init(&peer_plan_call_desc, &call);
    call.topics = (struct str_array){&topic, 1};
    call.offsets.n = list->v[list->n - 1].index + 1;
    call.offsets.v = admin_alloc(cli->admin, (size_t)call.offsets.n, sizeof *call.offsets.v);
    for (int32_t n = 0; n < list->n; n++)
        call.offsets.v[list->v[n].index] = list->v[n].offset;

    json_t *loss = with_sums(plan_calls_count(cli->admin, &call, DELETION));

    json_object_set_new(cli->result, "loss", loss);
    say_places(cli, loss);
    if (number(loss, "disk_bytes") > 0)
        cli_say(cli, "A segment frees its space only when all of its records have gone.");
    say_history(cli, loss);
    say_unknown(cli, loss);
}

static int by_name(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

void loss_of_topics(struct cli *cli, json_t *topics)
{
    size_t count = json_array_size(topics);
    struct peer_plan_call call;

    codec_init(&peer_plan_call_desc, &call);
    call.topics.v = admin_alloc(cli->admin, count + 1, sizeof *call.topics.v);
    for (size_t n = 0; n < count; n++)
        call.topics.v[call.topics.n++] = row_text(json_array_get(topics, n), "topic");
    qsort(call.topics.v, count, sizeof *call.topics.v, by_name);

    json_t *loss = with_sums(plan_calls_count(cli->admin, &call, DELETION));
    const json_t *rows = json_object_get(loss, "topics");

    for (size_t n = 0; n < count; n++) {
        json_t *topic = json_array_get(topics, n), *own = json_array();

        for (size_t k = 0; k < json_array_size(rows); k++)
            if (str_eq(row_text(json_array_get(rows, k), "topic"), row_text(topic, "topic")))
                json_array_append(own, json_array_get(rows, k));
        json_object_set_new(topic, "loss",
                            with_sums(json_pack("{so sO}", "topics", own, "unknown",
                                                json_object_get(loss, "unknown"))));
    }
    say_places(cli, loss);
    say_unknown(cli, loss);
    json_decref(loss);
}
