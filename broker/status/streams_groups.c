#include "broker/status/streams_groups.h"

#include <stdlib.h>

#include "broker/text/rows.h"
#include "protocol/base/utf8.h"

#define TYPES_FILTER_VERSION 5     /* of ListGroups (KIP-848) */
#define GROUPS_MAX           10000 /* for each node; further ones are left out */

static const char advice[] = "the members of such a group get no tasks; "
                             "`fluxmq group describe GROUP` says why";

static int by_id(const void *left, const void *right)
{
    return str_cmp(*(const struct str *)left, *(const struct str *)right);
}

static void take(struct cluster_status *s, const struct list_groups_response *r)
{
    int32_t added = MIN(r->groups.n, GROUPS_MAX), total = s->unready_group_count + added, kept = 0;
    struct str *ids = xrealloc(s->unready_groups, (size_t)total * sizeof *ids);

    for (int32_t i = 0; i < added; i++)
        ids[s->unready_group_count + i] = r->groups.v[i].group_id;
    qsort(ids, (size_t)total, sizeof *ids, by_id);
    for (int32_t i = 0; i < total; i++) /* two nodes list a group while it moves */
        if (kept == 0 || !str_eq(ids[kept - 1], ids[i]))
            ids[kept++] = ids[i];
    s->unready_groups = ids;
    s->unready_group_count = kept;
}

bool status_streams_ask(struct connection *c, struct arena *a, struct cluster_status *s)
{
    /* A group without members is Empty, whatever its topics are. Apache Kafka reports the state
     * as NotReady, but its filter knows only the second name. */
    struct str states[] = {STR_LIT("NotReady"), STR_LIT("not_ready")}, type = STR_LIT("streams");
    const struct list_groups_request q = {.states_filter = {states, 2}, .types_filter = {&type, 1}};
    struct errmsg ignored;

    if (!connection_has(c, API_STREAMS_GROUP_DESCRIBE) ||
        connection_version(c, API_LIST_GROUPS) < TYPES_FILTER_VERSION)
        return true;

    const struct list_groups_response *r = connection_ask(c, API_LIST_GROUPS, &q, a, &ignored);

    if (r != NULL && r->error_code == 0 && r->groups.n > 0)
        take(s, r);
    return r != NULL;
}

static void add_escaped(struct text *t, struct str id)
{
    char buffer[UTF8_ESCAPE_SIZE];

    while (id.len > 0) {
        struct str next = utf8_escape_next(&id, UTF8_PLAIN, buffer);

        text_add(t, "%.*s", STR_ARG(next));
    }
}

void status_streams_print(const struct cluster_status *s, int limit, struct text *t)
{
    int32_t count = s->unready_group_count;

    if (count == 0)
        return;
    text_add(t, "note: %d streams group%s not ready", count, count == 1 ? " is" : "s are");
    for (int32_t i = 0; i < MIN(count, limit); i++) {
        text_add(t, "%s ", i == 0 ? ":" : ",");
        add_escaped(t, s->unready_groups[i]);
    }
    if (count > limit && limit > 0)
        text_add(t, " and %d more", count - limit);
    text_add(t, "\n  %s\n", advice);
}

json_t *status_streams_json(const struct cluster_status *s, int limit)
{
    json_t *groups = json_array();

    for (int32_t i = 0; i < MIN(s->unready_group_count, limit); i++)
        json_array_append_new(groups, json_of_text(s->unready_groups[i]));
    return json_pack("{si so ss?}", "count", s->unready_group_count, "groups", groups, "why",
                     s->unready_group_count > 0 ? advice : NULL);
}
