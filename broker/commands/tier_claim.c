/* broker/commands/tier_claim.c -- `fluxmq tier claim`.
 *
 * broker/handlers/cluster/tier_admin_claim.c explains the steps.
 */
#include <inttypes.h>

#include "broker/cli/output.h"
#include "broker/client/router.h"
#include "broker/client/tier_calls.h"
#include "broker/commands/tier.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

#define ERRORS_PRINTED_MAX 10
/* A page fails if an upload of this cluster is committed just before its adoption. */
#define ADOPT_ATTEMPTS_MAX 3
/* Each of these calls has made a salvage entry. */
#define COPYING_CALLS_MAX 100000

#define RESUME_COMMAND "fluxmq config delete --cluster log.cleanup.paused"

/* NOLINTBEGIN(bugprone-macro-parentheses): `p` is the name of a new variable. */
#define EACH_ROW(p, rows)                                                                          \
    for (const struct peer_tier_result_peer_tier_partition *p = (rows)->partitions;                \
         p != NULL && p < (rows)->partitions + (rows)->partition_count; p++)
/* NOLINTEND(bugprone-macro-parentheses) */

static bool has_outcome(const struct peer_tier_result_peer_tier_partition *p, const char *outcome)
{
    return str_eq(p->outcome, str_from(outcome));
}

static bool is_concerned(const struct peer_tier_result_peer_tier_partition *p)
{
    return p->adopts || p->copied_count > 0;
}

/* Whether the broker has the leader, or else a replica, of a partition that the claim changes. */
static bool has_work(const struct tier_rows *plan, int32_t node)
{
    for (int32_t n = 0; n < plan->partition_count; n++)
        if (plan->partitions[n].leader == node && is_concerned(&plan->partitions[n]))
            return true;
    return false;
}

static struct peer_tier_call call_for_node(const char *action, int32_t node)
{
    struct peer_tier_call call = tier_calls_new(action);

    call.node_id = node;
    call.only_led = node >= 0;
    return call;
}

/* ---- the plan ---- */

/* Returns NULL after a failure. A claim also replaces an owner object that is damaged. */
static const char *ask_owner(struct admin *a, struct peer_tier_result *probe)
{
    struct peer_tier_call call = tier_calls_new("probe");

    if (tier_calls_ask(a, &call, probe))
        return admin_printf(a, "%.*s", STR_ARG(probe->owner)).ptr;
    return probe->owner.len <= 0 && words_have("DAMAGED TOO_LARGE", probe->store_status) ? "damaged"
                                                                                         : NULL;
}

static void say_owner(struct cli *cli, const char *owner, const struct peer_tier_result *probe)
{
    if (probe->location.len > 0)
        cli_say(cli, "The bucket and the prefix are %.*s.", STR_ARG(probe->location));
    if (strcmp(owner, "this") == 0)
        cli_say(cli, "This cluster already owns the prefix. A claim gives it a new token, and its "
                     "uploads pause meanwhile.");
    else if (strcmp(owner, "none") == 0)
        cli_say(cli, "The prefix has no owner.");
    else if (strcmp(owner, "damaged") == 0)
        cli_say(cli, "The owner object is damaged, so no cluster uploads. A claim replaces it.");
    else
        cli_say(cli,
                "Another cluster owns the prefix, or an earlier claim was interrupted. If that "
                "cluster still runs, a claim stops its uploads, so its disks fill, and this "
                "cluster may delete objects that it needs.");
}

/* A copy of the bucket may lack whole partitions, but then it has this cluster's token. */
static int64_t count_if_wrong_bucket(const struct tier_rows *plan, const char *owner)
{
    int64_t count = 0;

    EACH_ROW (p, plan) {
        if (has_outcome(p, "uploads-again") && p->head_count == 0)
            count++;
        else if (p->head_count > 0 || p->image_end_offset > 0)
            return 0;
    }
    return strcmp(owner, "this") != 0 ? count : 0;
}

static bool check_bucket(struct cli *cli, const struct tier_rows *plan, const char *owner)
{
    int64_t count = 0;

    EACH_ROW (p, plan)
        if (p->error.len > 0 && count++ < ERRORS_PRINTED_MAX)
            admin_warn(cli->admin, "%.*s-%d: %.*s", STR_ARG(p->topic), p->partition,
                       STR_ARG(p->error));
    count += count_if_wrong_bucket(plan, owner);
    if (count > 0)
        admin_fail(
            cli->admin, EXIT_FINDING,
            "nothing has been changed, because the bucket lacks a readable manifest of %" PRId64
            " partition%s; check the bucket and the prefix, and if a topic's objects are gone "
            "for good, delete the topic",
            count, words_plural(count));
    return count == 0;
}

/* Only a partition's leader can compare its log, so its row replaces the first one. */
static bool ask_leader(struct admin *a, int32_t node, struct tier_rows *plan)
{
    struct tier_rows led = {0};

    if (!tier_calls_ask_pages(a, call_for_node("plan", node), &led))
        return false;
    for (int32_t n = 0; n < led.partition_count; n++) {
        struct peer_tier_result_peer_tier_partition *p =
            tier_rows_find(plan, led.partitions[n].topic, led.partitions[n].partition);

        if (p != NULL && p->leader == node)
            *p = led.partitions[n];
    }
    return true;
}

static struct str local_fate(struct admin *a, const struct peer_tier_result_peer_tier_partition *p)
{
    if (!p->adopts)
        return STR_LIT("none");
    if (p->log_end_offset < 0)
        return STR_LIT("unknown");
    if (!p->drops_log || p->local_start_offset >= p->log_end_offset)
        return STR_LIT("none");
    return admin_printf(a, "%" PRId64 " to %" PRId64, p->local_start_offset, p->log_end_offset - 1);
}

static json_t *adopted_rows(struct admin *a, const struct tier_rows *plan)
{
    json_t *rows = json_array();

    EACH_ROW (p, plan) {
        if (!p->adopts)
            continue;
        rows_add(rows, "{so si so so so so so so so so so so so so so so}", "topic",
                 json_of_text(p->topic), "partition", p->partition, "outcome",
                 json_of_text(p->outcome), "start_offset", json_of_count(p->image_start_offset),
                 "new_start_offset", json_of_count(p->start_offset), "bucket_start_offset",
                 json_of_count(p->bucket_start_offset), "tiered_end_offset",
                 json_of_count(p->image_end_offset), "bucket_end_offset",
                 json_of_count(p->end_offset), "local_start_offset",
                 json_of_count(p->local_start_offset), "end_offset",
                 json_of_count(p->log_end_offset), "dropped", json_of_text(local_fate(a, p)),
                 "differs_offset", json_of_count(p->differs_offset), "deleted_count",
                 json_of_count(p->deleted_count), "lost_count", json_of_count(p->lost_count),
                 "copied_count", json_of_count(p->copied_count), "unchecked_count",
                 json_of_count(p->unchecked_count));
    }
    return rows;
}

static bool pauses_cleanup(const struct tier_rows *plan)
{
    EACH_ROW (p, plan)
        if (p->pauses_cleanup)
            return true;
    return false;
}

static int64_t count_lost(const struct tier_rows *plan)
{
    int64_t count = 0;

    for (int32_t n = 0; n < plan->partition_count; n++)
        count += plan->partitions[n].lost_count;
    return count;
}

static void say_fate_of_log(struct cli *cli, const struct peer_tier_result_peer_tier_partition *p)
{
    if (p->log_end_offset < 0)
        cli_say(cli, "  No leader has compared its log. Each log that may differ from the bucket "
                     "moves to salvage.");
    else if (!p->drops_log)
        cli_say(cli, "  The logs continue the bucket, and stay.");
    else if (p->local_start_offset >= p->log_end_offset)
        cli_say(cli, "  The leader's log is empty, and goes on at the bucket's end.");
    else if (p->differs_offset >= 0)
        cli_say(cli,
                "  The leader's log differs from the bucket at offset %" PRId64
                ". The local offsets %s move to salvage.",
                p->differs_offset, local_fate(cli->admin, p).ptr);
    else
        cli_say(cli,
                "  The leader's log does not continue the bucket. The local offsets %s move to "
                "salvage.",
                local_fate(cli->admin, p).ptr);
}

static void say_partition(struct cli *cli, const struct peer_tier_result_peer_tier_partition *p)
{
    char size[UNITS_TEXT_SIZE];

    cli_say(cli, "%.*s-%d %s.", STR_ARG(p->topic), p->partition,
            has_outcome(p, "uploads-again")
                ? "is ahead of the bucket, and uploads again from the bucket's end"
            : has_outcome(p, "keeps-own") || !p->adopts
                ? "keeps its records, although another cluster has written to its folder"
                : "takes the records that another cluster has uploaded");
    if (p->adopts)
        say_fate_of_log(cli, p);
    if (p->differs_offset >= 0 || (has_outcome(p, "takes-bucket") && p->log_end_offset < 0))
        cli_say(cli, "  From feature level 20 on, a group that may have read replaced records is "
                     "moved back. Below it, use `fluxmq group reset`.");
    if (p->copied_count > 0)
        cli_say(cli,
                "  %" PRId64 " offset%s with %s leave the partition, and are copied to salvage.",
                p->copied_count, words_plural(p->copied_count),
                units_format_bytes(p->copied_bytes, size));
    if (p->deleted_count > 0)
        cli_say(cli,
                "  The bucket no longer has %" PRId64 " older offset%s, and the start offset "
                "becomes %" PRId64 ".",
                p->deleted_count, words_plural(p->deleted_count), p->start_offset);
    if (p->bucket_start_offset > p->start_offset)
        cli_say(cli,
                "  The other cluster has deleted the records below offset %" PRId64
                ". They stay readable from offset %" PRId64 " on.",
                p->bucket_start_offset, p->start_offset);
    if (p->unchecked_count > 0)
        cli_say(cli,
                "  The offsets %" PRId64 " to %" PRId64 " cannot be checked, because the bucket no "
                "longer has this cluster's last upload. If another cluster has written its own "
                "records there, this cluster's are gone, and no group is moved back to them.",
                p->unchecked_offset, p->unchecked_offset + p->unchecked_count - 1);
    if (p->lost_count > 0)
        cli_say(cli,
                "  %" PRId64 " uploaded offset%s are neither in the bucket nor %s disk, and would "
                "be LOST.",
                p->lost_count, words_plural(p->lost_count),
                p->log_end_offset < 0 ? "known to be on a" : "on the leader's");
}

static void say_more_partitions(struct cli *cli, const struct tier_rows *plan)
{
    int32_t highest = 0;

    for (int32_t n = 0; n < plan->partition_count; n++) {
        const struct peer_tier_result_peer_tier_partition *p = &plan->partitions[n];

        highest = MAX(highest, p->partition_count);
        if (n + 1 < plan->partition_count && str_eq(p[1].topic, p->topic))
            continue;
        if (highest - 1 > p->partition)
            cli_say(cli,
                    "The bucket has %d partitions of %.*s. Add the missing ones with `fluxmq topic "
                    "alter`, and claim again before you produce to them.",
                    highest, STR_ARG(p->topic));
        highest = 0;
    }
}

static void say_plan(struct cli *cli, const struct tier_rows *plan, const struct tier_rows *retired)
{
    const json_t *rows = json_object_get(cli->result, "adopted");
    int64_t forks = 0;

    for (int32_t n = 0; n < plan->partition_count; n++)
        forks += plan->partitions[n].head_count > 1;
    if (json_array_size(rows) == 0)
        cli_say(cli, "No tiered partition of this cluster is behind the bucket, so no local record "
                     "is dropped.");
    else
        cli_print_table(cli, rows,
                        "topic partition outcome START=start_offset NEW-START=new_start_offset "
                        "TIERED-END=tiered_end_offset NEW-TIERED-END=bucket_end_offset "
                        "END=end_offset");
    EACH_ROW (p, plan)
        if (is_concerned(p))
            say_partition(cli, p);
    if (pauses_cleanup(plan))
        cli_say(cli, "This cluster's configs may be outdated, so the claim pauses retention and "
                     "compaction.");
    if (forks > 0)
        cli_say(cli,
                "Two clusters have uploaded to %" PRId64
                " partition%s at once. The claim keeps one "
                "history of each, and salvages the other.",
                forks, words_plural(forks));
    say_more_partitions(cli, plan);
    if (retired->folder_count > 0)
        cli_say(
            cli,
            "As the owner, this cluster empties its %d retired folder%s after the delete delay. "
            "`fluxmq tier status` lists them.",
            retired->folder_count, words_plural(retired->folder_count));
}

static bool plan_claim(struct cli *cli, struct tier_rows *plan,
                       const struct metadata_response **out, bool *opens_topics)
{
    struct admin *a = cli->admin;
    struct tier_rows retired = {0};
    struct peer_tier_result probe;
    const char *owner = ask_owner(a, &probe);
    const struct metadata_response *m = *out = owner != NULL ? admin_metadata(a, NULL, 0) : NULL;

    if (m == NULL || !tier_calls_ask_pages(a, tier_calls_new("plan"), plan) ||
        !tier_calls_ask_pages(a, tier_calls_new("retired"), &retired))
        return false;
    tier_rows_sort(plan);
    for (int32_t n = 0; n < m->brokers.n; n++)
        if (has_work(plan, m->brokers.v[n].node_id) &&
            !ask_leader(a, m->brokers.v[n].node_id, plan))
            return false;
    if (!check_bucket(cli, plan, owner))
        return false;
    cli->result =
        json_pack("{so so sb sb}", "previous_owner", json_of_text(str_from(owner)), "adopted",
                  adopted_rows(a, plan), "pauses_cleanup", pauses_cleanup(plan), "claimed", false);
    say_owner(cli, owner, &probe);
    say_plan(cli, plan, &retired);
    if (!tier_say_claimed_topics(cli, opens_topics))
        return false;
    if (count_lost(plan) == 0 || cli_has(cli, "--accept-loss"))
        return true;
    admin_fail(a, EXIT_FINDING,
               "nothing has been changed, because the claim would lose %" PRId64
               " offsets; wait until the bucket has caught up and the partitions have leaders, or "
               "give the records up with --accept-loss",
               count_lost(plan));
    return false;
}

/* ---- the claim ---- */

/* With the node -1, any node takes the partitions that are left. The rows are added to `done`. */
static bool adopt_at(struct cli *cli, int32_t node, const struct uuid *token,
                     struct tier_rows *done)
{
    struct peer_tier_call call = call_for_node("adopt", node);
    int attempts = 0, copyings = 0;

    call.token = *token;
    call.accepts_loss = cli_has(cli, "--accept-loss");
    while (!tier_calls_ask_pages(cli->admin, call, done)) {
        if (done->last.error_code == ERR_OPERATION_NOT_ATTEMPTED
                ? ++copyings == COPYING_CALLS_MAX
                : done->last.error_code != ERR_FENCED_STATE_EPOCH ||
                      ++attempts == ADOPT_ATTEMPTS_MAX)
            return false;
    }
    return true;
}

static bool adopt(struct cli *cli, const struct tier_rows *plan, const struct metadata_response *m,
                  const struct uuid *token, struct tier_rows *done)
{
    for (int32_t n = 0; n < m->brokers.n; n++)
        if (has_work(plan, m->brokers.v[n].node_id) &&
            !adopt_at(cli, m->brokers.v[n].node_id, token, done))
            return false;
    return adopt_at(cli, -1, token, done);
}

/* A producer that starts after the command must find the restored topics writable. */
static void await_brokers(struct admin *a, const struct metadata_response *m)
{
    for (int32_t n = 0; n < m->brokers.n; n++) {
        const struct peer_tier_call call = call_for_node("barrier", m->brokers.v[n].node_id);
        struct peer_tier_result result;

        if (!tier_calls_ask(a, &call, &result))
            admin_warn(a,
                       "node %d has not confirmed the claim, and may refuse writes to the restored "
                       "topics until it has caught up: %.400s",
                       call.node_id, a->why.text);
    }
}

static void say_result(struct cli *cli, const struct tier_rows *done)
{
    int64_t count = 0, unchecked_count = 0;
    bool has_salvage = false;

    EACH_ROW (p, done) {
        count += p->adopts;
        unchecked_count += p->unchecked_count;
        has_salvage = has_salvage || p->copied_count > 0 ||
                      (p->adopts && !str_eq_lit(local_fate(cli->admin, p), "none"));
    }
    json_object_set_new(cli->result, "claimed", json_true());
    json_object_set_new(cli->result, "adopted_count", json_integer(count));
    json_object_set_new(cli->result, "lost_count", json_integer(count_lost(done)));
    json_object_set_new(cli->result, "unchecked_count", json_integer(unchecked_count));
    json_object_set_new(cli->result, "pauses_cleanup", json_boolean(pauses_cleanup(done)));
    cli_say(cli, "This cluster now owns the prefix.");
    if (count > 0)
        cli_say(cli, "The claim has changed %" PRId64 " partition%s.", count, words_plural(count));
    if (count_lost(done) > 0)
        cli_say(cli, "Up to %" PRId64 " offsets were given up.", count_lost(done));
    if (unchecked_count > 0)
        cli_say(cli,
                "%" PRId64
                " offset%s could not be checked, and may now have the other cluster's records.",
                unchecked_count, words_plural(unchecked_count));
    if (has_salvage)
        cli_say(cli, "`fluxmq salvage list` shows the records that have left their partitions.");
    if (pauses_cleanup(done)) {
        cli_say(cli,
                "When each topic's retention and cleanup.policy are right, resume the cleanup:");
        cli_say(cli, "  " RESUME_COMMAND);
    }
}

/* A recovery may have lost topics, and nothing else shows that the bucket has their records. */
static void say_unknown_folders(struct cli *cli)
{
    int64_t count = tier_count_unknown_folders(cli->admin);

    json_object_set_new(cli->result, "unknown_folders", json_of_count(count));
    if (count < 0)
        admin_warn(cli->admin, "the bucket's folders could not be listed; run `fluxmq tier list`");
    else if (count > 0)
        cli_say(cli,
                "The bucket has %" PRId64 " folder%s that this cluster does not know. See `fluxmq "
                "tier list`, and bring the records back with `fluxmq tier restore`.",
                count, words_plural(count));
}

int tier_run_claim(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct peer_tier_call fence = tier_calls_new("fence"), commit = tier_calls_new("commit");
    struct tier_rows plan = {0}, done = {0};
    const struct metadata_response *m;
    struct peer_tier_result result;
    bool opens_topics = false;

    if (!plan_claim(cli, &plan, &m, &opens_topics) ||
        !cli_confirm(cli, "make this cluster the owner"))
        return a->failure;

    bool is_fenced = tier_calls_ask(a, &fence, &result);

    commit.token = result.token;
    if (!is_fenced || !adopt(cli, &plan, m, &commit.token, &done) ||
        !tier_calls_ask(a, &commit, &result)) {
        const struct errmsg why = a->why;

        return admin_fail(a, a->failure,
                          "the claim is not finished, and uploads may have stopped until you run "
                          "it again: %.400s",
                          why.text);
    }
    if (opens_topics)
        await_brokers(a, m);
    say_result(cli, &done);
    say_unknown_folders(cli);
    return EXIT_OK;
}
