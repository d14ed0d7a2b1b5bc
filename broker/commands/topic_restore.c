/* broker/commands/topic_restore.c -- `fluxmq topic restore`. */
#include "broker/commands/topic_restore.h"

#include "broker/cli/output.h"
#include "broker/client/partitions.h"
#include "broker/client/tier_calls.h"
#include "broker/commands/tier.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

static const char *const KINDS[] = {
    [KEPT_DELETED_TOPIC] = "topic", [KEPT_DELETED_RECORDS] = "records", [KEPT_STRAYS] = "strays"};

static const char *const LACKS[] = {
    [KEPT_LACKS_NOTHING] = NULL,
    [KEPT_LACKS_ALL] = "no broker has a replica; a full disk may have needed its space, or its "
                       "disks have left the cluster",
    [KEPT_LACKS_BROKER] =
        "a broker that is down or has a stalled disk may have more, so it may stay "
        "offline until then",
    [KEPT_LACKS_NEWEST] = "the replicas that are left lack the newest records",
    [KEPT_LACKS_BUCKET] = "the records below START were in a folder of the bucket that is gone or "
                          "has another topic now",
    [KEPT_LACKS_END] = "the replica is damaged, so its end is not known",
    [KEPT_LACKS_MARKERS] = "a transaction that had just been committed may come back as aborted",
    [KEPT_LACKS_OLDER] = "the records of an earlier deletion need another restore",
    [KEPT_LACKS_RECORDS] = "no broker keeps the deleted records from END on; they have expired, "
                           "were purged or restored, or their copies are lost or out of reach",
    [KEPT_LACKS_HISTORY] =
        "the copy that is left may be outdated, so it may lack the newest records",
};

/* ---- what can be restored ---- */

static const struct metadata_response_metadata_response_topic *find_live(
    const struct metadata_response *m, const struct kept_source *s)
{
    for (int32_t k = 0; k < m->topics.n; k++)
        if (m->topics.v[k].partitions.n > 0 && uuid_eq(&m->topics.v[k].topic_id, &s->id))
            return &m->topics.v[k];
    return NULL;
}

static bool read_live(struct admin *a, const struct metadata_response_metadata_response_topic *t,
                      struct kept_live *out)
{
    struct partition_list list = {0};

    *out = (struct kept_live){.partition_count = t->partitions.n, .replication_factor = INT32_MAX};
    for (int32_t p = 0; p < t->partitions.n; p++) {
        (void)partitions_add(a, &list, t->name, p);
        out->replication_factor = MIN(out->replication_factor, t->partitions.v[p].replica_nodes.n);
    }
    out->start_offsets = partitions_list_offsets(a, &list, TIMESTAMP_EARLIEST, 0);
    return out->start_offsets != NULL;
}

static bool add_restorable(struct cli *cli, const struct metadata_response *m,
                           const struct kept_source *s, struct restorables *out)
{
    const struct metadata_response_metadata_response_topic *t = find_live(m, s);
    struct restorable *r = &out->v[out->count];
    struct kept_live live;

    if (t != NULL && !read_live(cli->admin, t, &live))
        return false;
    *r = (struct restorable){.source = *s, .is_live = t != NULL};
    admin_need_memory(kept_plan_make(cli->admin->arena, &out->survey, s, t != NULL ? &live : NULL,
                                     (int32_t)cli_number(cli, "--partitions", 0), &r->plan));
    out->count += s->kind != KEPT_DELETED_RECORDS || r->plan.offset_count > 0;
    return true;
}

bool restorables_find(struct cli *cli, struct str topic, struct restorables *out)
{
    struct admin *a = cli->admin;
    const char *wanted = cli_flag(cli, "--topic-id");
    const struct metadata_response *m = NULL;
    struct kept_source *sources;
    struct uuid id;
    int32_t count;

    *out = (struct restorables){.v = NULL};
    if (wanted != NULL && !uuid_parse(str_from(wanted), &id)) {
        admin_fail(a, EXIT_USAGE, "--topic-id needs an id as `fluxmq topic restore` lists it");
        return false;
    }
    if (!kept_calls_survey(a, topic, &out->survey) ||
        (m = admin_metadata(a, &topic, topic.len > 0 ? 1 : -1)) == NULL)
        return false;
    admin_need_memory(kept_plan_sources(a->arena, &out->survey, &sources, &count));
    out->v = admin_alloc(a, (size_t)count + 1, sizeof *out->v);
    for (int32_t k = 0; k < count; k++) {
        if ((wanted == NULL || uuid_eq(&id, &sources[k].id)) &&
            !add_restorable(cli, m, &sources[k], out))
            return false;
    }
    return true;
}

static json_t *row_of(const struct restorable *r)
{
    int64_t deleted_count =
        r->source.kind == KEPT_DELETED_TOPIC ? kept_topic_offset_count(r->source.deleted) : -1;
    char id[UUID_TEXT_SIZE];

    uuid_format(&r->source.id, id);
    return json_pack(
        "{so ss ss si so so so so so so}", "topic", json_of_text(r->source.topic), "topic_id", id,
        "kind", KINDS[r->source.kind], "partition_count", r->plan.call.partitions.n, "offsets",
        json_of_count(r->plan.offset_count), "deleted_offsets", json_of_count(deleted_count),
        "missing_offsets", json_of_count(r->plan.missing_count), "size_bytes",
        json_of_count(r->plan.call.is_range ? -1 : r->plan.size_bytes), "deleted_time_ms",
        json_of_count(r->plan.deleted_ms), "expires_time_ms", json_of_count(r->plan.expires_ms));
}

#define COLUMNS                                                                                    \
    "topic TOPIC-ID=topic_id kind PARTITIONS=partition_count offsets SIZE=size_bytes "             \
    "DELETED=deleted_time_ms EXPIRES=expires_time_ms"

json_t *restorables_print(struct cli *cli, const struct restorables *all)
{
    json_t *rows = json_array();

    for (int32_t k = 0; k < all->count; k++)
        json_array_append_new(rows, row_of(&all->v[k]));
    if (all->count > 0)
        cli_print_table(cli, rows, COLUMNS);
    return rows;
}

struct str restorables_absent(struct admin *a, const struct kept_survey *survey)
{
    struct int32_array brokers = survey->results[0].brokers;
    struct str list = STR_EMPTY;

    for (int32_t k = 0; k < brokers.n; k++) {
        if (!kept_survey_has_all_of(survey, brokers.v[k]))
            list =
                admin_printf(a, "%.*s%s%d", STR_ARG(list), list.len > 0 ? ", " : "", brokers.v[k]);
    }
    return list;
}

static const char *why_nothing_is_kept(const struct kept_survey *survey)
{
    return survey->results[0].keep_ms > 0
               ? "It may have expired, been purged or restored, or a full disk has needed the "
                 "space. A topic that you may not describe is not listed."
               : "This cluster keeps nothing that is deleted. Finish any upgrade, and set "
                 "log.deleted.retention.ms.";
}

/* ---- choosing ---- */

/* KP8: whether it is a deleted topic that had records or may have, and has none left. */
static bool is_lost(const struct restorable *r)
{
    return r->source.kind == KEPT_DELETED_TOPIC && !r->source.deleted->was_restored &&
           r->plan.offset_count == 0 && r->plan.missing_count != 0;
}

/* Of one topic, the deleted topic comes before its deleted records, and those before its strays.
 * If the latest deletion is lost, it still counts, so that no older topic is restored in its place.
 */
static const struct restorable *choose(const struct restorables *all)
{
    const struct restorable *chosen = NULL, *newest = &all->v[0];
    int64_t latest_ms = -1;

    for (const struct restorable *r = all->v; r < all->v + all->count; r++) {
        newest = r->plan.deleted_ms > newest->plan.deleted_ms ? r : newest;
        if (r->plan.offset_count > 0 || is_lost(r))
            latest_ms = MAX(latest_ms, r->plan.deleted_ms);
    }
    for (const struct restorable *r = all->v; r < all->v + all->count; r++) {
        if (r->plan.offset_count == 0 && !(is_lost(r) && r->plan.deleted_ms == latest_ms))
            continue;
        if (chosen != NULL && !uuid_eq(&chosen->source.id, &r->source.id))
            return NULL;
        if (chosen == NULL || (is_lost(chosen) && !kept_plan_is_open(&chosen->plan)))
            chosen = r;
    }
    return chosen != NULL ? chosen : newest;
}

/* If a deleted topic is lost but its earlier deleted records are not, the restore brings back only
 * those, so the topic's own records count as missing. */
static void count_lost_topic(const struct restorables *all, struct restorable *chosen)
{
    for (const struct restorable *r = all->v; r < all->v + all->count; r++) {
        if (chosen->source.kind == KEPT_DELETED_RECORDS && is_lost(r) &&
            uuid_eq(&r->source.id, &chosen->source.id))
            chosen->lost_count = r->plan.missing_count;
    }
}

static int fail_without_records(struct cli *cli, const struct restorables *all, struct str topic)
{
    const struct peer_kept_result *first = &all->survey.results[0];

    for (int32_t k = 0; k < first->topics.n; k++) {
        if (first->topics.v[k].restored_as.len > 0)
            return admin_fail(cli->admin, EXIT_FINDING,
                              "topic %.*s has been restored already, as %.*s", STR_ARG(topic),
                              STR_ARG(first->topics.v[k].restored_as));
    }
    return admin_fail(cli->admin, EXIT_FINDING,
                      "the brokers keep nothing deleted of topic %.*s%s. %s", STR_ARG(topic),
                      cli_has(cli, "--topic-id") ? " with this id" : "",
                      why_nothing_is_kept(&all->survey));
}

/* ---- the plan ---- */

static json_t *config_rows(struct cli *cli, const struct peer_kept_result *r, bool are_dropped)
{
    json_t *rows = json_array();

    for (int32_t k = 0; k < r->configs.n; k++) {
        const struct peer_kept_result_peer_kept_config *c = &r->configs.v[k];

        if (c->is_dropped != are_dropped)
            continue;
        rows_add(rows, "{so so}", "key", json_of_text(c->key), "value", json_of_text(c->value));
        cli_say(cli, "%-10s  %.*s=%.*s", are_dropped ? "LEFT OUT" : "CONFIG", STR_ARG(c->key),
                STR_ARG(c->value));
    }
    return rows;
}

struct bucket_loss {
    bool lacks_objects;
    int64_t offset_count; /* of the plan's offsets, those that no broker has either */
};

/* What the folder of a deleted topic lacks. If the bucket cannot be checked, this only warns, since
 * the records on the disks still come back. */
static struct peer_tier_result check_bucket(struct admin *a, const struct restorable *r,
                                            struct str name)
{
    struct peer_tier_call call = tier_calls_new("restore");
    struct peer_tier_result result = {.error_code = ERR_NONE};

    if (r->source.kind != KEPT_DELETED_TOPIC || !r->source.deleted->has_folder)
        return result;
    call.folder = r->source.deleted->folder;
    call.name = name;
    call.replication_factor = 1;
    call.validate_only = true;
    if (tier_calls_ask(a, &call, &result))
        return result;
    admin_warn(a,
               "warning: the plan assumes that the bucket has the topic's objects. Their check "
               "%s%s",
               a->error_code == ERR_CLUSTER_AUTHORIZATION_FAILED ? "needs Alter on the cluster"
                                                                 : "has failed: ",
               a->error_code == ERR_CLUSTER_AUTHORIZATION_FAILED ? "" : a->why.text);
    return (struct peer_tier_result){.error_code = ERR_NONE};
}

/* Returns NULL if the bucket lacks none of the partition's offsets. `*lost_count` gets the number
 * of those that no broker has either. */
static const char *bucket_lack(struct admin *a, const struct restorable *r,
                               const struct peer_tier_result *bucket, int32_t partition,
                               int64_t *lost_count)
{
    const struct peer_kept_call_peer_kept_placement *local = &r->plan.call.partitions.v[partition];
    struct str list = STR_EMPTY;

    for (int32_t k = 0; k < bucket->lacks.n; k++) {
        const struct peer_tier_result_peer_tier_lack *l = &bucket->lacks.v[k];

        if (l->partition != partition)
            continue;

        int64_t end = r->source.deleted->partitions.v[partition].tiered_end_offset;
        int64_t first = MAX(l->offset, r->plan.partitions[partition].start_offset);

        end = l->end_offset < 0 ? end : MIN(end, l->end_offset);

        int64_t in_log = MIN(end, local->end_offset) - MAX(first, local->start_offset);

        if (first < end)
            *lost_count = kept_count_add(*lost_count, end - first - MAX(in_log, INT64_C(0)));
        if (first < end)
            list = admin_printf(a, "%.*s%s%lld to %lld", STR_ARG(list),
                                list.len > 0 ? ", " : "the bucket lacks the offsets ",
                                (long long)first, (long long)end - 1);
    }
    return list.len > 0 ? list.ptr : NULL;
}

static json_t *partition_rows(struct admin *a, const struct restorable *r,
                              const struct peer_tier_result *bucket, struct bucket_loss *loss)
{
    json_t *rows = json_array();

    for (int32_t p = 0; p < r->plan.call.partitions.n; p++) {
        const struct kept_partition_plan *x = &r->plan.partitions[p];
        int64_t lost_count = 0;
        const char *lack = LACKS[x->lack], *objects = bucket_lack(a, r, bucket, p, &lost_count);

        loss->lacks_objects = loss->lacks_objects || objects != NULL;
        loss->offset_count = kept_count_add(loss->offset_count, lost_count);
        if (objects != NULL)
            lack = lack == NULL ? objects : admin_printf(a, "%s; %s", objects, lack).ptr;
        if (r->source.kind == KEPT_STRAYS && x->lack == KEPT_LACKS_ALL)
            lack = "no broker has a stray of it";
        rows_add(rows, "{si so so so so ss? sb sb}", "partition", p, "start_offset",
                 json_of_count(x->start_offset), "end_offset", json_of_count(x->end_offset),
                 "missing_offsets", json_of_count(kept_count_add(x->missing_count, lost_count)),
                 "replicas", json_of_ids(r->plan.call.partitions.v[p].replicas), "lacking", lack,
                 "may_revive", x->may_revive, "may_differ", x->may_differ);
    }
    return rows;
}

static void say_rest(struct cli *cli, const struct restorable *r,
                     const struct peer_kept_result *checked)
{
    char time[UNITS_TEXT_SIZE];

    if (checked->is_copy)
        cli_say(cli,
                "You have no Delete on topic %.*s, so the new topic is a copy, and the brokers go "
                "on keeping the deleted records.%s",
                STR_ARG(r->source.topic),
                r->source.kind == KEPT_DELETED_TOPIC && r->source.deleted->has_folder
                    ? " It shares their folder in the bucket, so it takes no writes and has no "
                      "retention."
                    : "");
    if (checked->hides_configs)
        cli_say(cli, "You have no DescribeConfigs on topic %.*s, so %s.", STR_ARG(r->source.topic),
                checked->drops_configs ? "the new topic does not get its configs"
                                       : "its configs are not shown");
    if (r->source.kind == KEPT_DELETED_TOPIC)
        cli_say(cli,
                "The offsets of %d group%s come back. If a transaction was open at the deletion, "
                "its records in this topic are aborted, even if it commits.",
                checked->group_count, words_plural(checked->group_count));
    else
        cli_say(cli, "The records keep their offsets. The new topic has no groups, and its "
                     "retention is off until you set it.");
    if (checked->extension_ms > 0)
        cli_say(
            cli,
            "The topic was gone for %s, which is added to retention.ms so that no record expires "
            "at once. Set it back when the consumers have caught up.",
            units_format_duration(checked->extension_ms, time));
    if (checked->share_group_count > 0)
        cli_say(cli,
                "%d share group%s at the first record that was unfinished up to a minute "
                "before the deletion, so finished records may be delivered again.",
                checked->share_group_count,
                checked->share_group_count == 1 ? " goes on" : "s go on");
    if (r->source.kind == KEPT_STRAYS && !r->is_live)
        cli_say(cli, "The metadata does not know the topic, so set its configs again. If it had "
                     "more partitions, give --partitions.");
}

/* ---- what is missing (KP8) ---- */

static int64_t returning_count(const struct restorable *r, const struct bucket_loss *loss)
{
    return MAX(r->plan.offset_count - loss->offset_count, INT64_C(0));
}

/* Returns -1 if it is not known. */
static int64_t missing_count(const struct restorable *r, const struct bucket_loss *loss)
{
    return kept_count_add(kept_count_add(r->plan.missing_count, r->lost_count), loss->offset_count);
}

static void put_missing(json_t *result, int64_t count)
{
    json_object_set_new(result, "missing_offsets", json_of_count(count));
    json_object_set_new(result, "complete", json_boolean(count == 0));
}

static const char *what_is_missing(struct admin *a, int64_t count)
{
    return count < 0 ? "some of the deleted records may be missing"
                     : admin_printf(a, "%lld of the deleted offsets %s missing", (long long)count,
                                    count == 1 ? "is" : "are")
                           .ptr;
}

/* KP4 and KP8: says what no broker can know. */
static void say_doubts(struct cli *cli, const struct restorable *r)
{
    const struct kept_plan *plan = &r->plan;
    int32_t revive_count = 0, differ_count = 0;

    for (int32_t p = 0; p < plan->call.partitions.n; p++) {
        revive_count += plan->partitions[p].may_revive;
        differ_count += plan->partitions[p].may_differ;
    }
    json_object_set_new(cli->result, "may_revive", json_boolean(revive_count > 0));
    json_object_set_new(cli->result, "may_differ", json_boolean(differ_count > 0));
    if (revive_count > 0 && r->source.kind == KEPT_STRAYS)
        cli_say(cli, "A stray may have records that were deleted or replaced after its broker had "
                     "left the partition.");
    else if (revive_count > 0)
        cli_say(
            cli,
            "The last start offset of %d partition%s is not known, so records that were deleted "
            "before the topic may come back. If you had deleted records, delete them again.",
            revive_count, words_plural(revive_count));
    if (differ_count > 0)
        cli_say(cli,
                "The copy of %d partition%s may be from before an unclean election. It then has "
                "other records than the last leader had at the same offsets.",
                differ_count, words_plural(differ_count));
}

static int fail_without_copies(struct admin *a, const struct restorable *r, int64_t missing)
{
    if (missing > 0)
        return admin_fail(
            a, EXIT_FINDING,
            "topic %.*s had %lld offset%s, but no copy of them is left, so no topic "
            "was created. If a disk or a broker with a copy returns, run the command again",
            STR_ARG(r->source.topic), (long long)missing, words_plural(missing));
    return admin_fail(
        a, EXIT_FINDING,
        "topic %.*s may have had records, but no copy of them is left, so no topic "
        "was created. If a disk or a broker with a copy returns, run the command again",
        STR_ARG(r->source.topic));
}

static struct bucket_loss print_plan(struct cli *cli, const struct restorable *r, struct str name,
                                     const struct peer_kept_result *checked)
{
    struct peer_tier_result bucket = check_bucket(cli->admin, r, name);
    struct bucket_loss loss = {false, 0};
    json_t *plan = cli->result = row_of(r);
    json_t *partitions = partition_rows(cli->admin, r, &bucket, &loss);

    json_object_set_new(plan, "new_topic", json_of_text(name));
    cli_print_fields(cli, plan, COLUMNS " AS=new_topic");
    json_object_set_new(plan, "configs", config_rows(cli, checked, false));
    json_object_set_new(plan, "dropped_configs", config_rows(cli, checked, true));
    json_object_set_new(plan, "copy", json_boolean(checked->is_copy));
    json_object_set_new(plan, "configs_hidden", json_boolean(checked->hides_configs));
    json_object_set_new(plan, "group_count", json_integer(checked->group_count));
    json_object_set_new(plan, "share_group_count", json_integer(checked->share_group_count));
    json_object_set_new(plan, "partitions", partitions);
    json_object_set_new(plan, "restored", json_false());
    put_missing(plan, missing_count(r, &loss));
    cli_say(cli, "%s", "");
    cli_print_table(cli, partitions,
                    "partition START=start_offset END=end_offset replicas lacking");
    cli_say(cli, "%s", "");
    if (r->lost_count != 0)
        cli_say(cli, "No copy is left of the records that the topic had when it was deleted. Only "
                     "those that were deleted from it earlier come back.");
    if (missing_count(r, &loss) != 0)
        cli_say(cli, "In this plan, %s.", what_is_missing(cli->admin, missing_count(r, &loss)));
    say_doubts(cli, r);
    say_rest(cli, r, checked);
    return loss;
}

/* ---- restoring ---- */

/* Returns the first partition that consumers cannot read up to its planned end, or -1. */
static int32_t first_behind(struct admin *a, const struct restorable *r,
                            struct partition_list *list, int64_t *end_offset)
{
    const int64_t *ends = partitions_list_offsets(a, list, TIMESTAMP_LATEST, OFFSETS_COMMITTED);

    for (int32_t p = 0; p < list->n; p++) {
        *end_offset = ends != NULL ? ends[p] : OFFSET_NONE;
        if (*end_offset < r->plan.partitions[p].end_offset)
            return p;
    }
    return -1;
}

/* KP8: the broker that an open plan has waited for may have returned without its entries. */
static void settle(struct admin *a, struct restorable *r, struct partition_list *list)
{
    const int64_t *starts = partitions_list_offsets(a, list, TIMESTAMP_EARLIEST, 0);
    const int64_t *ends = partitions_list_offsets(a, list, TIMESTAMP_LATEST, 0);

    if (starts != NULL && ends != NULL)
        kept_plan_settle(&r->plan, &r->source, starts, ends);
}

static int report_result(struct cli *cli, const struct restorable *r, struct str name,
                         const struct bucket_loss *loss)
{
    struct admin *a = cli->admin;
    const int64_t count = returning_count(r, loss), missing = missing_count(r, loss);

    json_object_set_new(cli->result, "offsets", json_integer(r->plan.offset_count));
    put_missing(cli->result, missing);
    if (loss->lacks_objects)
        return admin_fail(a, EXIT_FINDING,
                          "topic %.*s was restored, but the bucket lacks the offsets that the plan "
                          "names. `fluxmq tier status` says how consumers can go on",
                          STR_ARG(name));
    if (count == 0 && missing != 0)
        return admin_fail(a, EXIT_FINDING,
                          "topic %.*s was created, but no record has come back, and %s",
                          STR_ARG(name), what_is_missing(a, missing));
    cli_say(cli, "Restored %lld offset%s as topic %.*s%s%s.", (long long)count, words_plural(count),
            STR_ARG(name), missing != 0 ? ", but " : "",
            missing != 0 ? what_is_missing(a, missing) : "");
    say_doubts(cli, r);
    return EXIT_OK;
}

static bool is_hidden(struct admin *a, struct str name)
{
    const struct metadata_response *m = admin_metadata(a, &name, 1);

    return m != NULL && m->topics.n == 1 &&
           m->topics.v[0].error_code == ERR_TOPIC_AUTHORIZATION_FAILED;
}

static int await_records(struct cli *cli, struct restorable *r, struct str name,
                         const struct bucket_loss *loss)
{
    struct admin *a = cli->admin;
    struct admin_retry retry = admin_retry_begin(a);
    struct partition_list list = {0};
    int64_t end_offset = OFFSET_NONE;
    int32_t behind;

    if (is_hidden(a, name)) {
        put_missing(cli->result, -1);
        return admin_fail(a, EXIT_FINDING,
                          "topic %.*s was created, and the brokers restore it by themselves. To "
                          "check its records, the principal needs Describe on it",
                          STR_ARG(name));
    }
    for (int32_t p = 0; p < r->plan.call.partitions.n; p++)
        (void)partitions_add(a, &list, name, p);
    while ((behind = first_behind(a, r, &list, &end_offset)) >= 0 && admin_retry(&retry))
        ;
    if (behind >= 0)
        put_missing(cli->result, -1);
    if (behind >= 0 && end_offset == OFFSET_NONE)
        return admin_fail(
            a, EXIT_FINDING,
            "topic %.*s was created, but partition %d has no leader yet. The brokers go "
            "on by themselves, and `fluxmq status` shows when they are done",
            STR_ARG(name), behind);
    if (behind >= 0)
        return admin_fail(
            a, EXIT_FINDING,
            "topic %.*s was created, but partition %d can be read only up to offset "
            "%lld, and not %lld. If `fluxmq status` shows it in sync, the rest is lost",
            STR_ARG(name), behind, (long long)end_offset,
            (long long)r->plan.partitions[behind].end_offset);
    if (kept_plan_is_open(&r->plan))
        settle(a, r, &list);
    return report_result(cli, r, name, loss);
}

static int fail_to_restore(struct admin *a, struct str topic, struct str name)
{
    const struct errmsg why = a->why;

    if (a->error_code == ERR_TOPIC_ALREADY_EXISTS && !admin_was_resent(a))
        return admin_fail(a, EXIT_FINDING,
                          "topic %.*s exists, and a restore overwrites nothing; choose a new name "
                          "with --as",
                          STR_ARG(name));
    if (a->error_code == ERR_INVALID_REPLICA_ASSIGNMENT)
        return admin_fail(a, a->failure,
                          "cannot restore %.*s yet. Each partition needs one of the brokers that "
                          "have kept it, so start them: %.400s",
                          STR_ARG(topic), why.text);
    return admin_fail(a, a->failure, "cannot restore %.*s: %.400s%s", STR_ARG(topic), why.text,
                      admin_was_resent(a) ? ". The first try may have created the topic" : "");
}

/* A full disk may have taken entries while the user was reading the plan. */
static bool plan_still_holds(struct cli *cli, const struct restorable *r)
{
    struct restorables now;

    if (!restorables_find(cli, r->source.topic, &now))
        return false;
    for (const struct restorable *x = now.v; x < now.v + now.count; x++) {
        if (x->source.kind == r->source.kind && uuid_eq(&x->source.id, &r->source.id) &&
            x->plan.offset_count >= r->plan.offset_count)
            return true;
    }
    admin_fail(cli->admin, EXIT_FINDING,
               "the brokers now keep less than the plan says, so no topic was created; run the "
               "command again");
    return false;
}

static int restore(struct cli *cli, const struct restorables *all, struct restorable chosen,
                   struct str name)
{
    struct admin *a = cli->admin;
    struct restorable *r = &chosen;
    struct peer_kept_call call = r->plan.call;
    struct peer_kept_result result;

    call.name = name;
    call.validate_only = true;
    if (!kept_calls_ask(a, TO_ANY_NODE, &call, &result))
        return fail_to_restore(a, call.topic, name);

    count_lost_topic(all, r);

    const struct bucket_loss loss = print_plan(cli, r, name, &result);

    if (returning_count(r, &loss) == 0 && missing_count(r, &loss) != 0 &&
        !kept_plan_is_open(&r->plan))
        return fail_without_copies(a, r, missing_count(r, &loss));
    if (r->is_live && call.is_range && all->survey.results[0].is_tiered)
        cli_say(cli, "For older records from the bucket, run the command again with another name.");
    if (!cli_confirm(cli, "restore these records") ||
        (!cli_has(cli, "--yes") && !plan_still_holds(cli, r)))
        return a->failure;
    call.validate_only = false;
    call.is_copy = result.is_copy;
    if (!kept_calls_ask(a, TO_ANY_NODE, &call, &result))
        return fail_to_restore(a, call.topic, name);
    json_object_set_new(cli->result, "restored", json_true());
    return await_records(cli, r, name, &loss);
}

static int restore_from_bucket(struct cli *cli, struct str topic, struct str name)
{
    if (!str_eq(topic, name))
        return tier_restore_earliest(cli, topic, name, -1);
    cli->admin->error_code = ERR_TOPIC_ALREADY_EXISTS;
    return fail_to_restore(cli->admin, topic, name);
}

int topic_run_restore(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct str topic = cli->options.operand_count > 0 ? cli_operand(cli, 0) : STR_EMPTY;
    struct str name = cli_has(cli, "--as") ? str_from(cli_flag(cli, "--as")) : topic;
    struct restorables all;

    if (topic.len == 0 && (cli->options.operand_count > 0 || name.len > 0 || cli_has(cli, "--yes")))
        return admin_fail(a, EXIT_USAGE, "name the topic; without options, the command lists them");
    if (!restorables_find(cli, topic, &all))
        return a->failure;

    struct str absent = restorables_absent(a, &all.survey);
    const struct restorable *chosen = topic.len > 0 && all.count > 0 ? choose(&all) : NULL;

    if (absent.len > 0)
        admin_warn(a, "warning: these brokers have not listed all that they keep: %s", absent.ptr);
    if (chosen != NULL)
        return restore(cli, &all, *chosen, name);
    if (topic.len > 0 && all.count == 0 && !cli_has(cli, "--topic-id") &&
        all.survey.results[0].is_tiered)
        return restore_from_bucket(cli, topic, name);
    if (topic.len > 0 && all.count == 0)
        return fail_without_records(cli, &all, topic);
    cli->result = restorables_print(cli, &all);
    if (topic.len > 0)
        return admin_fail(a, EXIT_FINDING,
                          "several topics have had the name %.*s; choose one with --topic-id",
                          STR_ARG(topic));
    if (all.count == 0)
        cli_say(cli, "The brokers' disks keep nothing that was deleted.%s%s",
                all.survey.results[0].keep_ms > 0 ? "" : " ",
                all.survey.results[0].keep_ms > 0 ? "" : why_nothing_is_kept(&all.survey));
    cli_say(cli, "For the records that a tiered topic has only in the bucket, name the topic.");
    return EXIT_OK;
}
