/* broker/commands/link/link_copy_back_deleted.c -- the topics and records that only one of the
 * clusters has after `fluxmq link copy-back`. */
#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/client/links.h"
#include "broker/commands/link/link_copy_back_internal.h"
#include "broker/links/link_patterns.h"
#include "broker/text/rows.h"

/* ---- records ---- */

/* A surplus exists nowhere else, so a deletion stops before it. */
int64_t copy_back_deleted_end(const struct copy_back_partition *p)
{
    return MIN(copy_back_translate(p, &p->start), copy_map_next_surplus(&p->map, p->start_there));
}

static bool delete_records(struct copy_back *x, struct copy_back_partition *p)
{
    struct delete_records_request_delete_records_partition partition = {
        .partition_index = p->log->index, .offset = copy_back_deleted_end(p)};
    struct delete_records_request_delete_records_topic topic = {.name = p->topic->name,
                                                                .partitions = {&partition, 1}};
    struct delete_records_request q = {.topics = {&topic, 1},
                                       .timeout_ms = (int32_t)x->there->timeout_ms};

    if (partition.offset <= p->start_there)
        return true;
    p->start_there = partition.offset;
    return admin_call(x->there, TO_LEADER(topic.name, p->log->index), API_DELETE_RECORDS, &q,
                      "delete records of %.*s-%d", STR_ARG(topic.name), p->log->index) != NULL ||
           copy_back_fail_there(x);
}

bool copy_back_delete_records(struct copy_back *x)
{
    for (int32_t k = 0; x->deletes_records && k < x->count; k++)
        for (int32_t i = 0; i < x->topics[k].log.topic.partition_count; i++)
            if (!delete_records(x, &x->topics[k].partitions[i]))
                return false;
    return true;
}

static void name_deleted_records(const struct copy_back *x, const struct copy_back_topic *t)
{
    int64_t deleted = 0, kept = 0;

    for (int32_t i = 0; i < t->log.topic.partition_count; i++) {
        const struct copy_back_partition *p = &t->partitions[i];

        deleted += MAX(p->log->start_offset - p->note.offset, (int64_t)0);
        kept += MAX(copy_back_deleted_end(p) - p->start_there, (int64_t)0);
    }
    json_object_set_new(t->row, "deleted_offsets", json_integer(deleted));
    json_object_set_new(t->row, "deleted_offsets_there", json_integer(kept));
    if (deleted > 0)
        cli_say(x->cli,
                "%.*s: %lld offsets above the cut have been deleted here, and are not copied.",
                STR_ARG(t->name), (long long)deleted);
    if (kept > 0)
        cli_say(x->cli,
                "%.*s: the old cluster still has %lld offsets that have been deleted here. %s",
                STR_ARG(t->name), (long long)kept,
                x->deletes_records ? "They will be deleted there too."
                                   : "To delete them there too, add --delete-records.");
}

/* ---- topics ---- */

static int compare_name(const void *name, const void *topic)
{
    return str_cmp(*(const struct str *)name,
                   ((const struct metadata_response_metadata_response_topic *)topic)->name);
}

static bool has_topic(const struct metadata_response *m, struct str name)
{
    return m->topics.n > 0 && bsearch(&name, m->topics.v, (size_t)m->topics.n, sizeof *m->topics.v,
                                      compare_name) != NULL;
}

static void leave_out(const struct copy_back *x, struct str topic, const char *state,
                      const char *reason)
{
    rows_add(json_object_get(x->cli->result, "left_out"), "{so ss ss}", "topic",
             json_of_text(topic), "state", state, "reason", reason);
    cli_say(x->cli, "%.*s: %s", STR_ARG(topic), reason);
}

/* Y7: only the operator knows whether a group has written to a topic that stays behind. */
static void name_groups_at_risk(const struct copy_back *x)
{
    for (int32_t k = 0; k < x->group_count; k++) {
        const struct copy_back_group *g = &x->groups[k];

        if (g->read_here == 0)
            continue;
        json_object_set_new(g->row, "records_at_risk", json_integer(g->read_here));
        cli_say(x->cli,
                "If group %.*s writes to a topic that is not copied, it skips the input of that "
                "output, up to %lld records.",
                STR_ARG(g->id), (long long)g->read_here);
    }
}

bool copy_back_name_differences(struct copy_back *x, const struct peer_link_result_peer_link *l)
{
    const struct metadata_response *here = admin_metadata(x->here, NULL, -1);
    const struct metadata_response *there = admin_metadata(x->there, NULL, -1);

    if (here == NULL)
        return false;
    if (there == NULL)
        return copy_back_fail_there(x);
    for (int32_t k = 0; k < x->count; k++)
        name_deleted_records(x, &x->topics[k]);
    for (int32_t i = 0, k = 0; i < here->topics.n; i++) {
        struct str name = here->topics.v[i].name;
        const struct peer_link_result_peer_mirror *m = links_find_mirror(l, name);

        if (k < x->count && str_eq(x->topics[k].name, name))
            k++;
        else if (m != NULL && m->state == MIRROR_PROMOTED)
            leave_out(x, name, "not_named",
                      "it is promoted and was not named. If a group writes its output there, copy "
                      "it before you start that group.");
        else if (m == NULL && !here->topics.v[i].is_internal)
            leave_out(x, name, "created_here",
                      "it was created in this cluster, so its records are not copied.");
    }
    if (json_array_size(json_object_get(x->cli->result, "left_out")) > 0)
        name_groups_at_risk(x);

    struct link_pattern *pattern = link_pattern_new(l->topic_pattern, l->excluded_topics);

    for (int32_t i = 0; i < there->topics.n; i++) {
        struct str name = there->topics.v[i].name;

        if (!there->topics.v[i].is_internal && link_pattern_matches(pattern, name) &&
            !has_topic(here, name))
            leave_out(
                x, name, "only_there",
                "only the old cluster has it. If you have deleted it here, delete it there too.");
    }
    link_pattern_free(pattern);
    return true;
}
