/* broker/commands/link/link_copy_back_plan.c -- what `fluxmq link copy-back` reads and checks
 * before it writes. */
#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/client/links.h"
#include "broker/commands/link/link_copy_back_internal.h"
#include "broker/commands/link/link_describe.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "protocol/base/hmap.h"

#define CALL_TOPICS_MAX 100
#define PROGRESS_MS     5000
#define QUIET_MS        5000 /* as for a promotion */

bool copy_back_fail_there(struct copy_back *x)
{
    admin_fail(x->here, x->there->failure != EXIT_OK ? x->there->failure : EXIT_FINDING,
               "at %.100s: %s", cli_flag(x->cli, "--to"),
               link_describe_failure(x->there, "--to", "--to-config"));
    return false;
}

bool copy_back_is_report_due(struct copy_back *x)
{
    int64_t now_ms = clock_now_ms();

    if (now_ms - x->reported_ms < PROGRESS_MS)
        return false;
    x->reported_ms = now_ms;
    return true;
}

/* ---- the logs here ---- */

/* A broker that leads nothing is not asked, because it may hang. If a topic has an error, any
 * broker can report that. */
static bool is_needed(const struct metadata_response *m, int32_t broker)
{
    for (int32_t k = 0; k < m->topics.n; k++) {
        if (m->topics.v[k].error_code != 0)
            return true;
        for (int32_t p = 0; p < m->topics.v[k].partitions.n; p++)
            if (m->topics.v[k].partitions.v[p].leader_id == broker)
                return true;
    }
    return false;
}

static bool ask_brokers(struct admin *a, const struct peer_link_call *call, struct link_log *logs)
{
    const struct metadata_response *m = admin_metadata(a, call->topics.v, call->topics.n);
    struct describe_cluster_request q;

    admin_need_memory(links_wrap(call, a->arena, &q));
    memset(logs, 0, (size_t)call->topics.n * sizeof *logs);
    for (int32_t i = 0; m != NULL && i < m->brokers.n; i++) {
        if (!is_needed(m, m->brokers.v[i].node_id))
            continue;

        const struct describe_cluster_response *r =
            admin_ask(a, TO_NODE(m->brokers.v[i].node_id), API_DESCRIBE_CLUSTER, &q);
        struct peer_link_result result;

        if (r != NULL && links_unwrap(r, a->arena, &result) &&
            !link_logs_add(a->arena, logs, call->topics.n, &result))
            admin_warn(a, "node %d has not described its logs", m->brokers.v[i].node_id);
    }
    for (int32_t k = 0; m != NULL && k < call->topics.n; k++) {
        if (!link_log_is_complete(&logs[k])) {
            admin_fail(a, EXIT_FINDING,
                       "a partition of topic %.*s has no leader that responds, or that leader "
                       "cannot read its tiered storage",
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
    if (t->delete_retention_ms < 0 || now->touched_offset <= t->partitions[now->index].resumed_at ||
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
        if (p->touched_offset > t->partitions[i].counted_from) { /* RV8 */
            admin_fail(a, EXIT_FINDING,
                       "%.*s-%d has been compacted, and group " COPY_BACK_GROUP
                       " has no note of the earlier run, so the copy cannot go on; name the other "
                       "topics to copy only those",
                       STR_ARG(t->name), i);
            return false;
        }
        if (!check_tombstones(a, t, p))
            return false;
    }
    return true;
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

bool copy_back_check_again(struct copy_back *x)
{
    return inspect_all(x, true);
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

    const int64_t *starts =
        partitions_list_offsets(x->there, &list, TIMESTAMP_EARLIEST, OFFSETS_REQUIRED);
    const int64_t *ends =
        starts != NULL
            ? partitions_list_offsets(x->there, &list, TIMESTAMP_LATEST, OFFSETS_REQUIRED)
            : NULL;

    for (int32_t p = 0; ends != NULL && p < count; p++) {
        t->partitions[p].start_there = starts[p];
        t->partitions[p].end_there = ends[p];
    }
    return ends != NULL || copy_back_fail_there(x);
}

/* ---- the plan ---- */

static void prepare_topic(struct copy_back *x, struct copy_back_topic *t)
{
    const struct peer_link_result_peer_topic_log *log = &t->log.topic;
    uint64_t hash = hash_bytes((uint64_t)log->sealed_ms, log->topic_id.b, sizeof log->topic_id.b);

    /* RV7. The id lies far above those that Kafka hands out. Later releases must compute the same.
     */
    t->producer_id = (INT64_C(1) << 61) + (int64_t)(hash >> 4);
    t->timestamp_min = INT64_MAX;
    t->partitions = admin_alloc(x->here, (size_t)log->partitions.n, sizeof *t->partitions);
    for (int32_t i = 0; i < log->partitions.n; i++)
        t->partitions[i] =
            (struct copy_back_partition){.topic = t,
                                         .log = &log->partitions.v[i],
                                         .counted_from = INT64_MAX,
                                         .resumed_at = INT64_MAX,
                                         .offsets = &t->partitions[i].start,
                                         .start = {.here = log->partitions.v[i].start_offset,
                                                   .group_id = STR_LIT(COPY_BACK_GROUP),
                                                   .translated = OFFSET_NONE}};
}

/* Adds the offsets of the surplus for which the operator must choose to `*undecided`. */
static bool plan_topic(struct copy_back *x, struct copy_back_topic *t, int64_t *undecided)
{
    int64_t offsets = 0, surplus = 0, earlier = 0;

    if (!read_ends_there(x, t) || !copy_back_read_rules(x, t))
        return false;
    for (int32_t i = 0; i < t->log.topic.partitions.n; i++) {
        struct copy_back_partition *p = &t->partitions[i];
        int64_t cut = p->log->cut, beyond = 0;

        if (MIN(p->end_there, p->log->end_offset) < cut) {
            admin_fail(x->here, EXIT_FINDING,
                       "%.*s-%d ends below its cut %lld %s, so it has lost records",
                       STR_ARG(t->name), i, (long long)cut,
                       p->log->end_offset < cut ? "here" : "in the old cluster");
            return false;
        }
        if (!copy_back_match(x, p) || !copy_back_find_progress(x, p))
            return false;
        p->resumed_at = MAX(p->note.offset, p->log->start_offset);
        for (const struct copy_span *s = p->map.surplus.first; s != NULL; s = s->next)
            beyond += s->offset + s->count - MAX(s->offset, cut);
        offsets += p->log->end_offset - p->resumed_at;
        earlier += p->map.count;
        surplus += beyond;
        if (!p->has_note || p->resumed_at < p->log->end_offset)
            *undecided += beyond;
    }
    t->row = rows_add(json_object_get(x->cli->result, "topics"), "{so ss sI sI si sI}", "topic",
                      json_of_text(t->name), "state", "planned", "offsets", (json_int_t)offsets,
                      "surplus_offsets", (json_int_t)surplus, "copied_records", 0, "copied_earlier",
                      (json_int_t)earlier);
    return true;
}

static int compare_topics(const void *a, const void *b)
{
    return str_cmp(((const struct copy_back_topic *)a)->name,
                   ((const struct copy_back_topic *)b)->name);
}

static bool choose_topics(struct copy_back *x, const struct peer_link_result_peer_link *l)
{
    int named = x->cli->options.operand_count - 1;

    x->topics = admin_alloc(x->here, (size_t)l->mirrors.n + 1, sizeof *x->topics);
    for (int32_t i = 0; i < l->mirrors.n; i++) {
        const struct peer_link_result_peer_mirror *m = &l->mirrors.v[i];

        if (m->state == MIRROR_PROMOTED) {
            x->topics[x->count++] =
                (struct copy_back_topic){.name = m->name, .was_failed_over = m->is_failover};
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

    if (call.topics.n > 0) { /* the other mirrors are named as left out */
        call.topics.n = 0;
        l = links_describe(x->here, &call, &view);
    }
    for (int32_t k = 0; k < x->count; k++) {
        prepare_topic(x, &x->topics[k]);
        if (!check_unchanged(x->here, &x->topics[k], &x->topics[k].log.topic))
            return false;
    }
    if (l == NULL || !copy_back_read_notes(x) || !copy_back_plan_groups(x, l))
        return false;
    x->reported_ms = clock_now_ms();
    for (int32_t k = 0; k < x->count; k++)
        if (!plan_topic(x, &x->topics[k], &surplus))
            return false;
    cli_print_table(x->cli, json_object_get(x->cli->result, "topics"),
                    "topic offsets surplus_offsets copied_earlier");
    if (!copy_back_name_differences(x, l))
        return false;
    copy_back_name_revoked(x, l);
    if (surplus > 0 && !cli_has(x->cli, "--surplus")) {
        admin_fail(x->here, EXIT_FINDING,
                   "the old cluster has %lld offsets of its own beyond the cuts, from before a "
                   "failover or from a producer; to go on, add --surplus read or --surplus skip",
                   (long long)surplus);
        return false;
    }
    if (!copy_back_check_target(x, MAX(quiet_ms - clock_now_ms(), (int64_t)0)))
        return false;
    clock_sleep_ms(MAX(quiet_ms - clock_now_ms(), (int64_t)0));
    return copy_back_check_again(x);
}
