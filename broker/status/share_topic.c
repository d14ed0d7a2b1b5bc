#include "broker/status/share_topic.h"

#include "broker/client/configs.h"
#include "broker/status/notes.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

#define TOPIC            "__share_group_state"
#define DEFAULT_REPLICAS 3

void status_share_take_partition(struct cluster_status *s, const struct status_partition *p)
{
    int32_t replicas = p->replicas.n - p->removing.n;

    if (str_eq_lit(p->topic, TOPIC) && (s->share_replicas == 0 || replicas < s->share_replicas))
        s->share_replicas = replicas;
}

/* If the principal may not read the broker's configs, the default counts. */
static int32_t ask_factor(struct connection *c, struct arena *a, int32_t node)
{
    struct str key = STR_LIT("share.coordinator.state.topic.replication.factor");
    struct describe_configs_request_describe_configs_resource broker = {
        .resource_type = CONFIGS_BROKER,
        .resource_name = arena_printf(a, "%d", node),
        .configuration_keys = {&key, 1}};
    const struct describe_configs_request q = {.resources = {&broker, 1}};
    struct errmsg ignored; /* the next request meets the same failure */
    const struct describe_configs_response *r =
        connection_ask(c, API_DESCRIBE_CONFIGS, &q, a, &ignored);
    int32_t factor;

    return r != NULL && r->results.n == 1 && r->results.v[0].configs.n == 1 &&
                   parse_int32(r->results.v[0].configs.v[0].value, &factor)
               ? factor
               : DEFAULT_REPLICAS;
}

void status_share_ask(struct connection *c, struct arena *a, struct cluster_status *s)
{
    s->share_replicas_wanted = s->share_replicas;
    if (s->share_replicas == 0 || s->share_replicas >= s->node_count || s->view == NULL)
        return;

    int32_t factor = ask_factor(c, a, s->view->node_id);

    s->share_replicas_wanted = MIN(factor, s->node_count);
}

static int32_t count_unavailable(const struct cluster_status *s)
{
    int32_t count = 0;

    for (int64_t i = 0; i < s->partition_count; i++)
        count += str_eq_lit(s->partitions[i].topic, TOPIC) &&
                 status_standing(&s->partitions[i]) >= UNDER_MIN_ISR;
    return count;
}

static json_t *outage_of(const struct cluster_status *s)
{
    int32_t count = count_unavailable(s);

    if (count == 0)
        return json_null();
    return json_sprintf("%d partition%s of " TOPIC
                        " cannot take writes, so share groups with state "
                        "there can neither receive nor acknowledge records",
                        count, words_plural(count));
}

/* The cluster still counts as well, because a rolling restart waits for that. */
static json_t *note_of(const struct cluster_status *s)
{
    if (s->share_replicas >= s->share_replicas_wanted)
        return json_null();
    return json_sprintf("the state of share groups has %d replica%s, but the cluster has brokers "
                        "for %d; run `fluxmq topic alter " TOPIC " --replication-factor %d`",
                        s->share_replicas, words_plural(s->share_replicas),
                        s->share_replicas_wanted, s->share_replicas_wanted);
}

json_t *status_share_json(const struct cluster_status *s)
{
    if (s->share_replicas == 0)
        return json_null();
    return json_pack("{si so so so}", "replicas", s->share_replicas, "unavailable_partitions",
                     json_of_count(status_notes_count(s, count_unavailable(s))), "why",
                     outage_of(s), "note", note_of(s));
}

void status_share_print(const struct cluster_status *s, struct text *t)
{
    json_t *outage = outage_of(s), *note = note_of(s);

    if (json_is_string(outage))
        text_add(t, "share groups:\n  %s\n", json_string_value(outage));
    if (json_is_string(note))
        text_add(t, "note: %s\n", json_string_value(note));
    json_decref(outage);
    json_decref(note);
}
