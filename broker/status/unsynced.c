#include "broker/status/unsynced.h"

#include "broker/client/configs.h"
#include "broker/config/config.h"
#include "broker/text/rows.h"
#include "protocol/base/grow.h"

#define TOPICS_PER_ASK 1000

static const char advice[] =
    "a power failure can lose such records; to prevent that, remove flush.messages "
    "or log.flush.interval.messages, or set it to 1";
static const char level_advice[] =
    "a power failure can lose such records; writes are synced by default only from feature level "
    "22, so upgrade all nodes and run `fluxmq feature upgrade`";

void status_unsynced_take_topic(struct cluster_status *s, struct str topic)
{
    s->unsynced = grow_by_one(s->unsynced, (size_t)s->unsynced_count, sizeof *s->unsynced);
    s->unsynced[s->unsynced_count++] = topic;
}

bool status_unsynced_judge(struct cluster_status *s,
                           const struct describe_configs_response_describe_configs_result *r)
{
    int64_t value = 0;

    if (r->configs.n != 1 || !parse_int64(r->configs.v[0].value, &value) || value <= 1)
        return false;
    s->is_unsynced_by_default |= r->configs.v[0].config_source == CONFIG_SOURCE_DEFAULT;
    return true;
}

static const char *advice_for(const struct cluster_status *s)
{
    return s->is_unsynced_by_default ? level_advice : advice;
}

bool status_unsynced_ask(struct connection *c, struct arena *a, struct cluster_status *s,
                         struct errmsg *why)
{
    struct describe_configs_request_describe_configs_resource asked[TOPICS_PER_ASK];
    struct str key = STR_LIT("flush.messages");
    int32_t kept = 0;

    for (int32_t from = 0; from < s->unsynced_count; from += TOPICS_PER_ASK) {
        const struct describe_configs_request q = {
            .resources = {asked, MIN(s->unsynced_count - from, TOPICS_PER_ASK)}};

        for (int32_t t = 0; t < q.resources.n; t++)
            asked[t] = (struct describe_configs_request_describe_configs_resource){
                .resource_type = CONFIGS_TOPIC,
                .resource_name = s->unsynced[from + t],
                .configuration_keys = {&key, 1}};

        const struct describe_configs_response *r =
            connection_ask(c, API_DESCRIBE_CONFIGS, &q, a, why);

        if (r == NULL)
            return false;
        for (int32_t t = 0; t < MIN(r->results.n, q.resources.n); t++)
            if (status_unsynced_judge(s, &r->results.v[t]))
                s->unsynced[kept++] = r->results.v[t].resource_name;
    }
    s->unsynced_count = kept;
    return true;
}

void status_unsynced_print(const struct cluster_status *s, int limit, struct text *t)
{
    if (s->unsynced_count == 0)
        return;
    text_add(t, "note: %d topic%s records before they are on disk", s->unsynced_count,
             s->unsynced_count == 1 ? " acknowledges" : "s acknowledge");
    for (int32_t i = 0; i < MIN(s->unsynced_count, limit); i++)
        text_add(t, "%s %.*s", i == 0 ? ":" : ",", STR_ARG(s->unsynced[i]));
    if (s->unsynced_count > limit && limit > 0)
        text_add(t, " and %d more", s->unsynced_count - limit);
    text_add(t, "\n  %s\n", advice_for(s));
}

json_t *status_unsynced_json(const struct cluster_status *s, int limit)
{
    json_t *topics = json_array();

    for (int32_t i = 0; i < MIN(s->unsynced_count, limit); i++)
        json_array_append_new(topics, json_of_text(s->unsynced[i]));
    return json_pack("{si so ss?}", "count", s->unsynced_count, "topics", topics, "why",
                     s->unsynced_count > 0 ? advice_for(s) : NULL);
}
