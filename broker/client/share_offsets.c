#include "broker/client/share_offsets.h"

#include "broker/text/rows.h"
#include "protocol/wire/own_tags.h"

/* These keep the command of one request small. */
#define CLEAR_BYTES_MAX  ((size_t)64 << 10)
#define CLEAR_ITEM_BYTES 64

bool share_offsets_check_support(struct admin *a)
{
    if (admin_metadata(a, NULL, 0) == NULL)
        return false;
    if (admin_supports(a, API_SHARE_GROUP_HEARTBEAT))
        return true;
    admin_fail(a, EXIT_FINDING,
               "this cluster has no share groups; they need fluxmq.version 17 (see `fluxmq feature "
               "upgrade`), or Apache Kafka 4.2");
    return false;
}

/* ---- reading ---- */

static json_t *holder_of(const struct peer_share_progress *p)
{
    if (p->oldest_holder.len <= 0)
        return json_null();
    return json_pack("{so so so si}", "member_id", json_of_text(p->oldest_holder), "offset",
                     json_of_count(p->oldest_held_offset), "held_ms",
                     json_of_count(p->oldest_held_ms), "delivery_count", p->oldest_delivery_count);
}

static json_t *drops_of(struct arena *arena, const struct unknown_tags *tags)
{
    struct peer_share_drops d;

    if (!own_tag_get(arena, tags, OWN_TAG_SHARE_DROPS, &peer_share_drops_desc, &d))
        return json_null();
    return json_pack("{sI sI sI}", "count", (json_int_t)d.count, "first_offset",
                     (json_int_t)d.first_offset, "last_offset", (json_int_t)d.last_offset);
}

static void add_row(
    json_t *rows, struct arena *arena, struct str topic,
    const struct
    describe_share_group_offsets_response_describe_share_group_offsets_response_partition *p)
{
    struct peer_share_progress progress;
    bool ok = p->error_code == 0;
    bool has_progress = own_tag_get(arena, p->unknown_tags, OWN_TAG_SHARE_PROGRESS,
                                    &peer_share_progress_desc, &progress);

    rows_add(rows, "{so si so so ss? so so so so}", "topic", json_of_text(topic), "partition",
             p->partition_index, "offset", json_of_count(ok ? p->start_offset : -1), "lag",
             json_of_count(ok ? p->lag : -1), "error", ok ? NULL : err_name(p->error_code),
             "acquired", json_of_count(has_progress ? progress.acquired_count : -1),
             "dead_letters_pending", json_of_count(has_progress ? progress.archiving_count : -1),
             "oldest_holder", holder_of(&progress), "dropped", drops_of(arena, p->unknown_tags));
}

json_t *share_offsets_rows(struct arena *arena,
                           const struct describe_share_group_offsets_response *r, int32_t group)
{
    const struct describe_share_group_offsets_response_describe_share_group_offsets_response_group
        *g = &r->groups.v[group];
    json_t *rows = json_array();

    for (int32_t t = 0; t < g->topics.n; t++)
        for (int32_t i = 0; i < g->topics.v[t].partitions.n; i++)
            add_row(rows, arena, g->topics.v[t].topic_name, &g->topics.v[t].partitions.v[i]);
    return rows;
}

json_t *share_offsets_describe(struct admin *a, struct str group)
{
    struct describe_share_group_offsets_request_describe_share_group_offsets_request_group g = {
        .group_id = group, .topics.n = -1};
    struct describe_share_group_offsets_request q = {.groups = {&g, 1}};

    admin_need_memory(own_tag_add(a->arena, &q.unknown_tags, OWN_TAG_SHARE_PROGRESS, "", 0));

    const struct describe_share_group_offsets_response *r =
        admin_ask(a, TO_GROUP(group), API_DESCRIBE_SHARE_GROUP_OFFSETS, &q);

    if (r == NULL)
        return NULL;
    if (r->groups.n != 1)
        admin_fail(a, EXIT_FINDING, "the response lacks the offsets of group %.*s", STR_ARG(group));
    else if (r->groups.v[0].error_code != 0)
        admin_refused(a, r->groups.v[0].error_code, r->groups.v[0].error_message,
                      "read the offsets of group %.*s", STR_ARG(group));
    else
        return share_offsets_rows(a->arena, r, 0);
    return NULL;
}

bool share_offsets_fetch(struct admin *a, struct str group, struct partition_list *out)
{
    json_t *rows = share_offsets_describe(a, group);
    struct str error = STR_NULL;

    if (rows == NULL)
        return false;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i), *offset = json_object_get(row, "offset");
        struct listed_partition *p =
            partitions_add(a, out, admin_printf(a, "%.*s", STR_ARG(row_text(row, "topic"))),
                           (int32_t)json_integer_value(json_object_get(row, "partition")));

        if (json_is_integer(offset))
            p->offset = json_integer_value(offset);
        if (str_is_null(error))
            error = row_text(row, "error");
    }
    if (!str_is_null(error))
        admin_warn(a, "warning: some start offsets of group %.*s cannot be read (%.*s)",
                   STR_ARG(group), STR_ARG(error));
    json_decref(rows);
    partitions_sort(out);
    return true;
}

/* ---- changing ---- */

bool share_offsets_reset(struct admin *a, struct str group, const struct partition_list *l)
{
    struct alter_share_group_offsets_request_alter_share_group_offsets_request_partition *next =
        admin_alloc(a, (size_t)l->n, sizeof *next);
    struct alter_share_group_offsets_request_alter_share_group_offsets_request_topic *t = NULL;
    struct alter_share_group_offsets_request q = {
        .group_id = group, .topics.v = admin_alloc(a, (size_t)l->n, sizeof *t)};
    struct admin_retry retry = admin_retry_begin(a);

    for (int32_t i = 0; i < l->n; i++) {
        if (t == NULL || !str_eq(t->topic_name, l->v[i].topic)) {
            t = &q.topics.v[q.topics.n++];
            t->topic_name = l->v[i].topic;
            t->partitions.v = next;
        }
        next->partition_index = l->v[i].index;
        (next++)->start_offset = l->v[i].offset;
        t->partitions.n++;
    }
    /* The coordinator may not know of a new topic yet. */
    while (admin_call(a, TO_GROUP(group), API_ALTER_SHARE_GROUP_OFFSETS, &q,
                      "reset share group %.*s", STR_ARG(group)) == NULL)
        if (a->error_code != ERR_UNKNOWN_TOPIC_OR_PARTITION || !admin_retry(&retry))
            return false;
    return true;
}

bool share_offsets_clear_drops(struct admin *a, struct str group, const json_t *rows)
{
    for (size_t done = 0; done < json_array_size(rows);) {
        const size_t count =
            MIN(json_array_size(rows) - done,
                MAX(CLEAR_BYTES_MAX / (size_t)(group.len + CLEAR_ITEM_BYTES), (size_t)1));
        struct alter_share_group_offsets_request_alter_share_group_offsets_request_partition *p =
            admin_alloc(a, count, sizeof *p);
        struct alter_share_group_offsets_request q = {
            .group_id = group,
            .topics = {admin_alloc(a, count, sizeof *q.topics.v), (int32_t)count}};

        for (size_t i = 0; i < count; i++) {
            const json_t *row = json_array_get(rows, done++);
            const struct peer_share_drops seen = {
                .count = json_integer_value(json_object_get(row, "count"))};

            p[i].partition_index = (int32_t)json_integer_value(json_object_get(row, "partition"));
            p[i].start_offset = -1;
            admin_need_memory(own_tag_put(a->arena, &p[i].unknown_tags, OWN_TAG_SHARE_DROPS,
                                          &peer_share_drops_desc, &seen));
            q.topics.v[i].topic_name = row_text(row, "topic");
            q.topics.v[i].partitions.v = &p[i];
            q.topics.v[i].partitions.n = 1;
        }
        admin_need_memory(own_tag_add(a->arena, &q.unknown_tags, OWN_TAG_SHARE_DROPS, "", 0));
        if (admin_call(a, TO_GROUP(group), API_ALTER_SHARE_GROUP_OFFSETS, &q,
                       "clear the dropped records of share group %.*s", STR_ARG(group)) == NULL)
            return false;
    }
    return true;
}

bool share_offsets_delete(struct admin *a, struct str group, struct str_array topics)
{
    struct delete_share_group_offsets_request q = {
        .group_id = group,
        .topics = {admin_alloc(a, (size_t)topics.n, sizeof *q.topics.v), topics.n}};

    for (int32_t i = 0; i < topics.n; i++)
        q.topics.v[i].topic_name = topics.v[i];
    return admin_call(a, TO_GROUP(group), API_DELETE_SHARE_GROUP_OFFSETS, &q,
                      "delete offsets of share group %.*s", STR_ARG(group)) != NULL;
}
