/* broker/commands/link_copy_back_plan.c -- what `fluxmq link copy-back` reads and checks before it
 * writes. */
#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/client/configs.h"
#include "broker/client/groups.h"
#include "broker/client/links.h"
#include "broker/commands/link_copy_back_internal.h"
#include "broker/commands/link_describe.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"

#define CALL_TOPICS_MAX 100
#define QUIET_MS        5000 /* as for a promotion */

bool copy_back_fail_there(struct copy_back *x)
{
    admin_fail(x->here, x->there->failure != EXIT_OK ? x->there->failure : EXIT_FINDING,
               "at %.100s: %s", cli_flag(x->cli, "--to"),
               link_describe_failure(x->there, "--to", "--to-config"));
    return false;
}

/* ---- the logs here ---- */

static bool ask_brokers(struct admin *a, const struct peer_link_call *call, struct link_log *logs)
{
    const struct metadata_response *m = admin_metadata(a, NULL, 0);
    struct describe_cluster_request q;

    admin_need_memory(links_wrap(call, a->arena, &q));
    memset(logs, 0, (size_t)call->topics.n * sizeof *logs);
    for (int32_t i = 0; m != NULL && i < m->brokers.n; i++) {
        const struct describe_cluster_response *r =
            admin_ask(a, TO_NODE(m->brokers.v[i].node_id), API_DESCRIBE_CLUSTER, &q);
        struct peer_link_result result;

        if (r != NULL && links_unwrap(r, a->arena, &result) &&
            !link_logs_add(a->arena, logs, call->topics.n, &result))
            admin_warn(a, "node %d has not described its logs", m->brokers.v[i].node_id);
    }
    for (int32_t k = 0; m != NULL && k < call->topics.n; k++) {
        if (!link_log_is_complete(&logs[k])) {
            admin_fail(a, EXIT_FINDING, "a partition of topic %.*s has no leader that responds",
                       STR_ARG(call->topics.v[k]));
            return false;
        }
    }
    return m != NULL;
}

/* Returns the present logs of at most CALL_TOPICS_MAX topics, or NULL. */
static struct link_log *inspect(struct admin *a, const struct copy_back_topic *topics,
                                int32_t count)
{
    struct link_log *logs = admin_alloc(a, (size_t)count, sizeof *logs);
    struct peer_link_call call = links_call("inspect", STR_EMPTY);
    struct admin_retry retry = admin_retry_begin(a);

    admin_need_memory(CODEC_ARRAY_PLAIN(a->arena, call.topics, count));
    for (int32_t k = 0; k < count; k++)
        call.topics.v[k] = topics[k].name;
    while (!ask_brokers(a, &call, logs))
        if (!admin_retry(&retry))
            return NULL;
    for (int32_t k = 0; k < count; k++) {
        if (logs[k].topic.error_code != 0) {
            admin_refused(a, logs[k].topic.error_code, STR_NULL, "read topic %.*s",
                          STR_ARG(topics[k].name));
            return NULL;
        }
    }
    return logs;
}

/* A tombstone stays for delete.retention.ms after it is first cleaned, which is after the seal. */
static bool check_tombstones(struct admin *a, const struct copy_back_topic *t,
                             const struct peer_link_result_peer_partition_log *now)
{
    if (t->delete_retention_ms < 0 || now->touched_offset <= now->cut ||
        clock_unix_ms() - t->log.topic.sealed_ms < t->delete_retention_ms)
        return true;
    admin_fail(
        a, EXIT_FINDING,
        "%.*s-%d is compacted above its cut, and was promoted more than delete.retention.ms "
        "ago, so a tombstone may be gone and its key would stay in the old cluster; copy the "
        "whole topic into an empty one instead",
        STR_ARG(t->name), now->index);
    return false;
}

static bool check_unchanged(struct admin *a, const struct copy_back_topic *t,
                            const struct peer_link_result_peer_topic_log *now)
{
    const struct peer_link_result_peer_topic_log *before = &t->log.topic;

    if (!uuid_eq(&now->topic_id, &before->topic_id) || now->state != MIRROR_PROMOTED ||
        now->partition_count != before->partition_count) {
        admin_fail(a, EXIT_FINDING, "topic %.*s has changed while the command ran",
                   STR_ARG(t->name));
        return false;
    }
    for (int32_t i = 0; i < now->partitions.n; i++) {
        const struct peer_link_result_peer_partition_log *p = &now->partitions.v[i];

        if (p->end_offset != before->partitions.v[i].end_offset ||
            p->last_stable_offset < p->end_offset) {
            admin_fail(a, EXIT_FINDING,
                       "%.*s-%d is still written to, or has an open transaction, from offset %lld "
                       "on; stop its producers first",
                       STR_ARG(t->name), i,
                       (long long)MIN(before->partitions.v[i].end_offset, p->last_stable_offset));
            return false;
        }
        if (!check_tombstones(a, t, p))
            return false;
    }
    return true;
}

bool copy_back_check_again(struct copy_back *x, const struct copy_back_topic *t)
{
    const struct link_log *now = inspect(x->here, t, 1);

    return now != NULL && check_unchanged(x->here, t, &now->topic);
}

static bool inspect_all(struct copy_back *x, bool is_again)
{
    for (int32_t first = 0; first < x->count; first += CALL_TOPICS_MAX) {
        int32_t count = MIN(x->count - first, CALL_TOPICS_MAX);
        struct copy_back_topic *t = &x->topics[first];
        const struct link_log *logs = inspect(x->here, t, count);

        for (int32_t k = 0; logs != NULL && k < count; k++) {
            if (!is_again)
                t[k].log = logs[k];
            else if (!check_unchanged(x->here, &t[k], &logs[k].topic))
                return false;
        }
        if (logs == NULL)
            return false;
    }
    return true;
}

static bool read_compaction(struct admin *a, struct copy_back_topic *t)
{
    json_t *rows = configs_describe(a, (struct configs_target){CONFIGS_TOPIC, t->name});

    if (rows == NULL)
        return false;

    struct str policy = row_text(configs_row(rows, STR_LIT("cleanup.policy")), "value");
    struct str retention = row_text(configs_row(rows, STR_LIT("delete.retention.ms")), "value");

    if (!parse_int64(retention, &t->delete_retention_ms))
        t->delete_retention_ms = 0;
    if (str_eq_lit(policy, "delete"))
        t->delete_retention_ms = -1;
    json_decref(rows);
    return true;
}

/* ---- the logs there ---- */

static bool read_ends_there(struct copy_back *x, struct copy_back_topic *t)
{
    const struct metadata_response_metadata_response_topic *there = admin_topic(x->there, t->name);
    int32_t count = t->log.topic.partition_count;
    struct partition_list list = {0};

    if (there == NULL)
        return copy_back_fail_there(x);
    if (!uuid_eq(&there->topic_id, &t->log.topic.source_topic_id)) {
        admin_fail(x->there, EXIT_FINDING,
                   "topic %.*s is not the one that was mirrored, because "
                   "its id is another one",
                   STR_ARG(t->name));
        return copy_back_fail_there(x);
    }
    if (there->partitions.n < count) {
        admin_fail(x->there, EXIT_FINDING, "topic %.*s has %d partitions and needs %d; add them",
                   STR_ARG(t->name), there->partitions.n, count);
        return copy_back_fail_there(x);
    }
    for (int32_t p = 0; p < count; p++)
        (void)partitions_add(x->there, &list, t->name, p);
    partitions_sort(&list);
    t->ends_there = partitions_list_offsets(x->there, &list, TIMESTAMP_LATEST, OFFSETS_REQUIRED);
    return t->ends_there != NULL || copy_back_fail_there(x);
}

/* Adds the offsets that the old cluster has beyond the cuts to `*surplus`. */
static bool plan_topic(struct copy_back *x, struct copy_back_topic *t, int64_t *surplus)
{
    int64_t offsets = 0, beyond = 0;

    if (!read_compaction(x->here, t) || !read_ends_there(x, t))
        return false;
    t->agreed_ends = admin_alloc(x->here, (size_t)t->log.topic.partitions.n, sizeof(int64_t));
    for (int32_t i = 0; i < t->log.topic.partitions.n; i++) {
        struct peer_link_result_peer_partition_log *p = &t->log.topic.partitions.v[i];

        t->agreed_ends[i] = p->cut;
        while (p->open_at_cut.n > 0) { /* this also leaves them out of the copy */
            int64_t first = p->open_at_cut.v[--p->open_at_cut.n].first_offset;

            t->agreed_ends[i] = MIN(t->agreed_ends[i], first);
        }
        if (p->start_offset > p->cut) {
            admin_fail(x->here, EXIT_FINDING,
                       "%.*s-%d starts at offset %lld, above its cut %lld, so records that the old "
                       "cluster lacks have been deleted; name the other topics to copy only those",
                       STR_ARG(t->name), i, (long long)p->start_offset, (long long)p->cut);
            return false;
        }
        if (MIN(t->ends_there[i], p->end_offset) < p->cut) {
            admin_fail(x->here, EXIT_FINDING,
                       "%.*s-%d ends below its cut %lld %s, so it has lost "
                       "records",
                       STR_ARG(t->name), i, (long long)p->cut,
                       p->end_offset < p->cut ? "here" : "in the old cluster");
            return false;
        }
        offsets += p->end_offset - p->cut;
        beyond += t->ends_there[i] - p->cut;
    }
    t->row = rows_add(json_object_get(x->cli->result, "topics"), "{so ss sI sI si}", "topic",
                      json_of_text(t->name), "state", "planned", "offsets", (json_int_t)offsets,
                      "surplus_offsets", (json_int_t)beyond, "copied_records", 0);
    *surplus += beyond;
    return true;
}

/* ---- the groups ---- */

static int compare_topics(const void *a, const void *b)
{
    return str_cmp(((const struct copy_back_topic *)a)->name,
                   ((const struct copy_back_topic *)b)->name);
}

static struct copy_back_topic *find_topic(const struct copy_back *x,
                                          const struct listed_partition *p)
{
    struct copy_back_topic key = {.name = p->topic};
    struct copy_back_topic *t =
        bsearch(&key, x->topics, (size_t)x->count, sizeof key, compare_topics);

    return t != NULL && p->offset >= 0 && p->index >= 0 && p->index < t->log.topic.partition_count
               ? t
               : NULL;
}

static bool plan_group(struct copy_back *x, struct str id)
{
    struct group_view here, there;
    bool is_concerned = false;

    if (!groups_describe(x->here, id, &here))
        return false;
    for (int32_t i = 0; i < here.committed.n; i++)
        is_concerned |= find_topic(x, &here.committed.v[i]) != NULL;
    if (!is_concerned)
        return true;
    if (!groups_describe(x->there, id, &there))
        return copy_back_fail_there(x);

    json_t *row = rows_add(json_object_get(x->cli->result, "groups"), "{so ss s[]}", "group",
                           json_of_text(id), "state",
                           there.member_count > 0 ? "active_there" : "planned", "offsets");

    if (here.member_count > 0 && there.member_count == 0)
        admin_warn(x->here,
                   "group %.*s still has members here; it will repeat what they read from "
                   "now on",
                   STR_ARG(id));
    for (int32_t i = 0; there.member_count == 0 && i < here.committed.n; i++) {
        const struct listed_partition *p = &here.committed.v[i];
        struct copy_back_topic *t = find_topic(x, p);

        if (t == NULL)
            continue;

        struct copy_back_offset *o = admin_alloc(x->here, 1, sizeof *o);

        *o = (struct copy_back_offset){.next = t->offsets,
                                       .group = row,
                                       .group_id = id,
                                       .metadata = p->metadata,
                                       .partition = p->index,
                                       .here = p->offset,
                                       .there = partitions_offset(&there.committed, p)};
        t->offsets = o;
    }
    return true;
}

/* ---- the plan ---- */

static bool choose_topics(struct copy_back *x, const struct peer_link_result_peer_link *l)
{
    int named = x->cli->options.operand_count - 1;

    x->topics = admin_alloc(x->here, (size_t)l->mirrors.n + 1, sizeof *x->topics);
    for (int32_t i = 0; i < l->mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *m = &l->mirrors.v[i];

        if (m->state == MIRROR_PROMOTED) {
            x->topics[x->count++].name = m->name;
        } else if (named > 0) {
            admin_fail(x->here, EXIT_FINDING, "topic %.*s is not promoted", STR_ARG(m->name));
            return false;
        }
    }
    qsort(x->topics, (size_t)x->count, sizeof *x->topics, compare_topics);
    if (x->count == 0)
        admin_fail(x->here, EXIT_FINDING, "link %.*s has no promoted topic", STR_ARG(l->name));
    return x->count > 0;
}

static bool check_cluster(struct copy_back *x, const struct peer_link_result_peer_link *l)
{
    const struct metadata_response *m = admin_metadata(x->there, NULL, 0);

    if (m != NULL && str_eq(m->cluster_id, l->source_cluster_id))
        return true;
    if (m != NULL)
        admin_fail(x->there, EXIT_FINDING,
                   "the cluster has the id %.*s, but the source of link %.*s has the id %.*s",
                   STR_ARG(m->cluster_id), STR_ARG(l->name), STR_ARG(l->source_cluster_id));
    return copy_back_fail_there(x);
}

bool copy_back_plan(struct copy_back *x)
{
    struct peer_link_call call = links_call("describe", cli_operand(x->cli, 0));
    struct group_listing groups;
    struct links_view view;
    int64_t surplus = 0;

    admin_need_memory(
        CODEC_ARRAY_PLAIN(x->here->arena, call.topics, x->cli->options.operand_count - 1));
    for (int32_t i = 0; i < call.topics.n; i++)
        call.topics.v[i] = cli_operand(x->cli, i + 1);

    const struct peer_link_result_peer_link *l = links_describe(x->here, &call, &view);

    if (l == NULL || !choose_topics(x, l) || !check_cluster(x, l) || !inspect_all(x, false))
        return false;

    int64_t quiet_ms = clock_now_ms() + QUIET_MS;

    for (int32_t k = 0; k < x->count; k++)
        if (!plan_topic(x, &x->topics[k], &surplus))
            return false;
    cli_print_table(x->cli, json_object_get(x->cli->result, "topics"),
                    "topic offsets surplus_offsets");
    if (surplus > 0 && !cli_has(x->cli, "--surplus")) {
        admin_fail(x->here, EXIT_FINDING,
                   "the old cluster has %lld offsets beyond the cuts, from before a failover, from "
                   "a producer, or from an earlier run, which this run would repeat; to go on, add "
                   "--surplus read or --surplus skip",
                   (long long)surplus);
        return false;
    }
    clock_sleep_ms(MAX(quiet_ms - clock_now_ms(), (int64_t)0));
    if (!inspect_all(x, true) || !groups_list(x->here, &groups))
        return false;
    for (int32_t i = 0; i < groups.n; i++)
        if (!plan_group(x, groups.v[i]->group_id))
            return false;
    return true;
}
