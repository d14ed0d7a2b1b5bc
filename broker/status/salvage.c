#include "broker/status/salvage.h"

#include "broker/client/quorum.h"
#include "broker/client/salvage_calls.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"
#include "protocol/wire/own_tags.h"

#define PARTITIONS_NAMED_MAX 10

bool status_salvage_ask(struct connection *c, struct status_node *node, struct arena *a,
                        struct cluster_status *s, struct errmsg *why)
{
    struct peer_salvage_call call = {
        .action = STR_LIT("list"), .node_id = node->id, .id = STR_EMPTY};
    struct describe_cluster_request q;
    struct peer_salvage_result page;

    do {
        errmsg_set(why, "its list of salvage entries cannot be read");

        const struct describe_cluster_response *r =
            salvage_calls_request(a, &call, &q)
                ? connection_ask(c, API_DESCRIBE_CLUSTER, &q, a, why)
                : NULL;

        if (r == NULL)
            return false;
        node->lacks_salvage = own_tag_find(r->unknown_tags, OWN_TAG_SALVAGE) == NULL;
        if (!own_tag_get(a, r->unknown_tags, OWN_TAG_SALVAGE, &peer_salvage_result_desc, &page))
            return node->lacks_salvage;
        if (page.error_code == ERR_CLUSTER_AUTHORIZATION_FAILED)
            errmsg_set(why, "it denies this principal what another node allows; compare their "
                            "super.users and allow.everyone.if.no.acl.found");
        else if (page.error_code != 0)
            errmsg_set(why, "it refuses to list its salvage entries: %.*s",
                       STR_ARG(page.error_message));
        if (page.error_code != 0 || !salvage_list_add_page(&s->salvage, &call, &page, why))
            return false;
    } while (!page.is_last);
    return true;
}

/* Those entries of one topic that need attention, or those that get a note. */
struct summary {
    const char *topic;
    int32_t partitions[PARTITIONS_NAMED_MAX];
    int32_t partition_count, entry_count;
    uint64_t size_bytes;
    int64_t expires_unix_ms; /* the earliest; -1: never */
};

/* Begin with `*at` at 0. Returns false after the last topic. */
static bool next_summary(const struct salvage_list *l, bool needs_attention, size_t *at,
                         struct summary *out)
{
    const struct salvage_item *last = NULL;

    *out = (struct summary){.expires_unix_ms = -1};
    for (; *at < l->count; (*at)++) {
        const struct salvage_entry *e = &l->v[*at].entry;

        if (e->manifest.cause == SALVAGE_MOVED || e->manifest.cause == SALVAGE_DAMAGED ||
            salvage_needs_attention(e) != needs_attention)
            continue;
        if (last != NULL && strcmp(out->topic, e->manifest.topic) != 0)
            break;
        if ((last == NULL || !salvage_list_same_partition(last, &l->v[*at])) &&
            out->partition_count++ < PARTITIONS_NAMED_MAX)
            out->partitions[out->partition_count - 1] = e->manifest.partition;
        if (e->expires_unix_ms >= 0 &&
            (out->expires_unix_ms < 0 || e->expires_unix_ms < out->expires_unix_ms))
            out->expires_unix_ms = e->expires_unix_ms;
        last = &l->v[*at];
        out->topic = e->manifest.topic;
        out->entry_count++;
        out->size_bytes += e->size_bytes;
    }
    return last != NULL;
}

static void add_summary(struct text *t, const struct summary *x)
{
    char text[UNITS_TEXT_SIZE];

    for (int32_t i = 0; i < MIN(x->partition_count, PARTITIONS_NAMED_MAX); i++) {
        text_add(t, "%s%s", i > 0 ? ", " : "", x->topic[0] != '\0' ? x->topic : "an unknown topic");
        if (x->partitions[i] >= 0)
            text_add(t, "-%d", x->partitions[i]);
    }
    if (x->partition_count > PARTITIONS_NAMED_MAX)
        text_add(t, " and %d more", x->partition_count - PARTITIONS_NAMED_MAX);
    text_add(t, ": %s in %d salvage %s", units_format_bytes((int64_t)x->size_bytes, text),
             x->entry_count, x->entry_count == 1 ? "entry" : "entries");
    if (x->expires_unix_ms >= 0)
        text_add(t, ", kept until %s", units_format_time(x->expires_unix_ms, text));
}

static void add_rows(json_t *rows, const struct salvage_list *l, bool needs_attention, int limit)
{
    struct summary x;
    size_t at = 0;

    for (int i = 0; i < limit && next_summary(l, needs_attention, &at, &x); i++) {
        struct int32_array named = {x.partitions, MIN(x.partition_count, PARTITIONS_NAMED_MAX)};
        struct text why = {0};

        add_summary(&why, &x);
        rows_add(rows, "{so so si si so so sb so}", "topic", json_of_text(str_from(x.topic)),
                 "partitions", json_of_ids(named), "partition_count", x.partition_count,
                 "entry_count", x.entry_count, "size_bytes", json_of_count((int64_t)x.size_bytes),
                 "expires_time_ms", json_of_count(x.expires_unix_ms), "needs_attention",
                 needs_attention, "why", json_of_text((struct str){why.ptr, (int32_t)why.size}));
        text_deinit(&why);
    }
}

json_t *status_salvage_json(const struct cluster_status *s, int limit)
{
    json_t *rows = json_array();

    add_rows(rows, &s->salvage, true, limit);
    add_rows(rows, &s->salvage, false, limit);
    return rows;
}

static void print_topics(const struct salvage_list *l, bool needs_attention, int limit,
                         const char *title, struct text *t)
{
    struct summary x;
    int count = 0;

    for (size_t at = 0; next_summary(l, needs_attention, &at, &x); count++) {
        if (count == 0)
            text_add(t, "%s\n", title);
        if (count >= limit)
            continue;
        text_add(t, "  ");
        add_summary(t, &x);
        text_add(t, "\n");
    }
    if (count > limit)
        text_add(t, "  and %d more topic%s\n", count - limit, words_plural(count - limit));
}

/* Apache Kafka has no members, and no entries either. */
json_t *status_salvage_unknown_nodes(const struct cluster_status *s)
{
    json_t *ids = json_array();

    for (int32_t i = 0; i < s->node_count; i++)
        if (s->nodes[i].lacks_salvage && quorum_find_member(&s->members, s->nodes[i].id) != NULL)
            json_array_append_new(ids, json_integer(s->nodes[i].id));
    return ids;
}

static void print_unknown_nodes(const struct cluster_status *s, struct text *t)
{
    json_t *ids = status_salvage_unknown_nodes(s);

    for (size_t i = 0; i < json_array_size(ids); i++)
        text_add(t, "%s%d",
                 i > 0
                     ? ", "
                     : "note: an older release does not report salvage entries, and runs on node ",
                 (int)json_integer_value(json_array_get(ids, i)));
    if (json_array_size(ids) > 0)
        text_add(t, "; `fluxmq salvage list --dir` reads them from its disk\n");
    json_decref(ids);
}

void status_salvage_print(const struct cluster_status *s, int limit, struct text *out)
{
    print_topics(
        &s->salvage, true, limit,
        "salvage: brokers keep records that the cluster may no longer serve; save them with "
        "`fluxmq salvage export TOPIC`, and then run `fluxmq salvage drop TOPIC`",
        out);
    print_topics(&s->salvage, false, limit,
                 "note: brokers keep replicas of deleted topics or of unknown origin; `fluxmq "
                 "salvage list` shows them",
                 out);
    print_unknown_nodes(s, out);
}
