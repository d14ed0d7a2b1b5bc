#include "broker/client/groups.h"

#include <stdlib.h>
#include <strings.h>

#include "broker/client/configs.h"
#include "broker/client/member.h"
#include "broker/client/share_offsets.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "protocol/wire/own_tags.h"

static int by_group_id(const void *left, const void *right)
{
    const struct list_groups_response_listed_group *const *x = left, *const *y = right;

    return str_cmp((*x)->group_id, (*y)->group_id);
}

bool groups_list(struct admin *a, struct group_listing *out)
{
    const struct metadata_response *m = admin_metadata(a, NULL, 0);
    const struct list_groups_request q = {0};
    size_t total = 0;
    bool is_whole = true;

    *out = (struct group_listing){0};
    if (m == NULL)
        return false;

    const struct list_groups_response **lists = admin_alloc(a, (size_t)m->brokers.n, sizeof *lists);

    for (int32_t b = 0; b < m->brokers.n; b++) {
        lists[b] = admin_call(a, TO_NODE(m->brokers.v[b].node_id), API_LIST_GROUPS, &q,
                              "list the groups of node %d", m->brokers.v[b].node_id);
        is_whole &= lists[b] != NULL;
        if (lists[b] == NULL && a->is_stale)
            admin_warn_unknown(a, m->brokers.v[b].node_id, "groups");
        total += lists[b] != NULL ? (size_t)lists[b]->groups.n : 0;
    }
    out->v = admin_alloc(a, total, sizeof *out->v);
    total = 0;
    for (int32_t b = 0; b < m->brokers.n; b++)
        for (int32_t i = 0; lists[b] != NULL && i < lists[b]->groups.n; i++)
            out->v[total++] = &lists[b]->groups.v[i];
    qsort(out->v, total, sizeof *out->v, by_group_id);
    for (size_t i = 0; i < total; i++) /* two brokers list a group while it moves */
        if (out->n == 0 || by_group_id(&out->v[out->n - 1], &out->v[i]) != 0)
            out->v[out->n++] = out->v[i];
    return is_whole;
}

bool groups_has_type(const struct list_groups_response_listed_group *g, const char *type)
{
    return g->group_type.len == (int32_t)strlen(type) &&
           strncasecmp(g->group_type.ptr, type, strlen(type)) == 0;
}

/* Returns false if the response has an error other than that the group is not of this type. */
static bool is_usable(struct admin *a, const struct group_view *g, int16_t api_key,
                      const void *response)
{
    struct str message;

    if (response == NULL)
        return false;

    int16_t error_code = admin_first_error(api_key, response, &message);

    if (error_code == 0 || error_code == ERR_GROUP_ID_NOT_FOUND ||
        error_code == ERR_UNSUPPORTED_VERSION)
        return true;
    admin_refused(a, error_code, message, "describe group %.*s", STR_ARG(g->id));
    return false;
}

static bool describe_classic(struct admin *a, struct group_view *g)
{
    const struct describe_groups_request q = {.groups = {&g->id, 1}};
    const struct describe_groups_response *r =
        admin_ask(a, TO_GROUP(g->id), API_DESCRIBE_GROUPS, &q);

    if (!is_usable(a, g, API_DESCRIBE_GROUPS, r))
        return false;

    const struct describe_groups_response_described_group *found = r->groups.v;

    if (r->groups.n != 1 || found->error_code != 0 || str_eq_lit(found->group_state, "Dead"))
        return true;
    g->exists = true;
    g->type = STR_LIT("classic");
    g->state = found->group_state;
    g->assignor = found->protocol_data;
    g->member_count = found->members.n;
    g->members = admin_alloc(a, (size_t)g->member_count, sizeof *g->members);
    for (int32_t i = 0; i < g->member_count; i++) {
        const struct describe_groups_response_described_group_member *m = &found->members.v[i];

        g->members[i] = (struct group_member){m->member_id, m->group_instance_id, m->client_id,
                                              .host = m->client_host};
        if (str_eq_lit(found->protocol_type, "consumer"))
            member_read_assignment(a, m->member_assignment, &g->members[i].assigned);
    }
    return true;
}

/* KIP-848. */
static bool describe_consumer(struct admin *a, struct group_view *g)
{
    const struct consumer_group_describe_request q = {.group_ids = {&g->id, 1}};
    const struct consumer_group_describe_response *r =
        admin_ask(a, TO_GROUP(g->id), API_CONSUMER_GROUP_DESCRIBE, &q);

    if (!is_usable(a, g, API_CONSUMER_GROUP_DESCRIBE, r))
        return false;

    const struct consumer_group_describe_response_described_group *found = r->groups.v;

    if (r->groups.n != 1 || found->error_code != 0)
        return true;
    g->exists = true;
    g->type = STR_LIT("consumer");
    g->state = found->group_state;
    g->assignor = found->assignor_name;
    g->member_count = found->members.n;
    g->members = admin_alloc(a, (size_t)g->member_count, sizeof *g->members);
    for (int32_t i = 0; i < g->member_count; i++) {
        const struct consumer_group_describe_response_member *m = &found->members.v[i];

        g->members[i] = (struct group_member){m->member_id, m->instance_id, m->client_id,
                                              .host = m->client_host};
        for (int32_t t = 0; t < m->assignment.topic_partitions.n; t++) {
            const struct consumer_group_describe_response_topic_partitions *topic =
                &m->assignment.topic_partitions.v[t];

            for (int32_t p = 0; p < topic->partitions.n; p++)
                (void)partitions_add(a, &g->members[i].assigned, topic->topic_name,
                                     topic->partitions.v[p]);
        }
        partitions_sort(&g->members[i].assigned);
    }
    return true;
}

/* KIP-932. */
static bool describe_share(struct admin *a, struct group_view *g)
{
    const struct share_group_describe_request q = {.group_ids = {&g->id, 1}};
    const struct share_group_describe_response *r =
        admin_ask(a, TO_GROUP(g->id), API_SHARE_GROUP_DESCRIBE, &q);

    if (!is_usable(a, g, API_SHARE_GROUP_DESCRIBE, r))
        return false;

    const struct share_group_describe_response_described_group *found = r->groups.v;

    if (r->groups.n != 1 || found->error_code != 0)
        return true;
    g->exists = g->is_share = true;
    g->type = STR_LIT("share");
    g->state = found->group_state;
    g->assignor = found->assignor_name;
    g->member_count = found->members.n;
    g->members = admin_alloc(a, (size_t)g->member_count, sizeof *g->members);
    for (int32_t i = 0; i < g->member_count; i++) {
        const struct share_group_describe_response_member *m = &found->members.v[i];

        g->members[i] =
            (struct group_member){m->member_id, STR_NULL, m->client_id, .host = m->client_host};
        for (int32_t t = 0; t < m->assignment.topic_partitions.n; t++) {
            const struct share_group_describe_response_topic_partitions *topic =
                &m->assignment.topic_partitions.v[t];

            for (int32_t p = 0; p < topic->partitions.n; p++)
                (void)partitions_add(a, &g->members[i].assigned, topic->topic_name,
                                     topic->partitions.v[p]);
        }
        partitions_sort(&g->members[i].assigned);
    }
    return true;
}

/* KIP-1071. Apache Kafka ignores the tag. */
bool groups_describe_streams(struct admin *a, struct str id, struct group_view *out)
{
    struct streams_group_describe_request q = {.group_ids = {&id, 1}};

    *out = (struct group_view){.id = id};
    admin_need_memory(own_tag_add(a->arena, &q.unknown_tags, OWN_TAG_STREAMS_PROBLEMS, "", 0));

    const struct streams_group_describe_response *r =
        admin_ask(a, TO_GROUP(id), API_STREAMS_GROUP_DESCRIBE, &q);

    if (!is_usable(a, out, API_STREAMS_GROUP_DESCRIBE, r))
        return false;

    const struct streams_group_describe_response_described_group *found = r->groups.v;

    if (r->groups.n != 1 || found->error_code != 0)
        return true;
    out->exists = true;
    out->streams = found;
    out->type = STR_LIT("streams");
    out->state = found->group_state;
    out->assignor = found->assignor_name;
    out->member_count = found->members.n;
    out->members = admin_alloc(a, (size_t)out->member_count, sizeof *out->members);
    for (int32_t i = 0; i < out->member_count; i++) {
        const struct streams_group_describe_response_member *m = &found->members.v[i];

        out->members[i] = (struct group_member){m->member_id, m->instance_id, m->client_id,
                                                .host = m->client_host};
    }
    return true;
}

bool groups_describe(struct admin *a, struct str id, struct group_view *out)
{
    *out = (struct group_view){.id = id};
    if (!describe_classic(a, out) ||
        (!out->exists && admin_supports(a, API_CONSUMER_GROUP_DESCRIBE) &&
         !describe_consumer(a, out)) ||
        (!out->exists && admin_coordinator_supports(a, API_STREAMS_GROUP_DESCRIBE) &&
         !groups_describe_streams(a, id, out)))
        return false;
    if (out->exists)
        return partitions_fetch_committed(a, id, &out->committed);
    return !admin_coordinator_supports(a, API_SHARE_GROUP_DESCRIBE) || describe_share(a, out);
}

json_t *groups_own_settings(struct admin *a, struct str id)
{
    json_t *all = configs_describe(a, (struct configs_target){CONFIGS_GROUP, id});
    json_t *own = all != NULL ? json_array() : json_null();

    for (size_t i = 0; i < json_array_size(all); i++) {
        const json_t *row = json_array_get(all, i);

        if (json_is_true(json_object_get(row, "overridden")))
            rows_add(own, "{sO sO}", "key", json_object_get(row, "key"), "value",
                     json_object_get(row, "value"));
    }
    json_decref(all);
    return own;
}

bool groups_add_start_offsets(struct admin *a, struct group_view *g)
{
    return !g->is_share || share_offsets_fetch(a, g->id, &g->committed);
}

const char *groups_hint(struct admin *a, struct str id)
{
    struct nearest nearest = {.typed = id};
    struct group_listing all;
    bool is_whole = groups_list(a, &all);

    (void)is_whole; /* a part of the list may have the nearest group too */
    for (int32_t i = 0; i < all.n; i++) {
        if (str_eq(all.v[i]->group_id, id))
            return admin_printf(a, " as a consumer group; its type is %.*s",
                                STR_ARG(all.v[i]->group_type))
                .ptr;
        nearest_offer(&nearest, all.v[i]->group_id);
    }
    return nearest.found ? admin_printf(a, "%s", nearest_hint(&nearest)).ptr
                         : "; `fluxmq group list` shows the groups";
}

bool groups_describe_existing(struct admin *a, struct str id, struct group_view *out)
{
    if (!groups_describe(a, id, out))
        return false;
    if (!out->exists)
        admin_fail(a, EXIT_FINDING, "group %.*s does not exist%s", MIN(id.len, 200), id.ptr,
                   groups_hint(a, id));
    return out->exists;
}

bool groups_check_not_share(struct admin *a, struct str id, const char *advice)
{
    struct group_view g = {.id = id};

    if (!describe_classic(a, &g) ||
        (!g.exists && admin_coordinator_supports(a, API_SHARE_GROUP_DESCRIBE) &&
         !describe_share(a, &g)))
        return false;
    if (g.is_share)
        admin_fail(a, EXIT_FINDING, "group %.*s is a share group, %s", STR_ARG(id), advice);
    return !g.is_share;
}

bool groups_check_empty(struct admin *a, const struct group_view *g)
{
    if (g->member_count > 0)
        admin_fail(a, EXIT_FINDING,
                   "group %.*s has %d member%s, such as client %.*s at %.*s; stop them first",
                   STR_ARG(g->id), g->member_count, words_plural(g->member_count),
                   STR_ARG(g->members[0].client_id), STR_ARG(g->members[0].host));
    return g->member_count == 0;
}
