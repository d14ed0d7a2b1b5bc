/* broker/handlers/cluster/describe_configs.c -- DescribeConfigs, ListConfigResources.
 *
 * What is described is broker/config's; here are only the answer's form, the filter by names, and
 * the one logger that there is (Kafka's resource type BROKER_LOGGER).
 */
#include <stdlib.h>
#include <string.h>

#include "broker/config/config.h"
#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/cluster/topic_defaults.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "raft-meta/fsm/fsm.h"

/* What one resource needs while it is being described: every broker key, all synonyms. */
#define SCRATCH_BYTES_MAX ((size_t)4 * 1024 * 1024)

/* Of so many the answer is encoded in a millisecond or two. */
#define FEW_RESOURCES 8

/* Consoles describe all topics in one request, so the response's memory grows with the number of
 * topics that exist. One topic with configs of its own and their synonyms needs about half of this.
 */
#define RESPONSE_BYTES_PER_TOPIC ((size_t)16 << 10)
#define RESPONSE_TOPICS_MAX      65536

/* What a request keeps while it is answered, in several turns if it asks for much. */
struct description {
    int32_t next; /* of its resources */
    struct arena scratch;
    struct topic_defaults *defaults;
    struct topic_defaults *plain; /* those of the topic that was described last */
    /* An answer with all keys of a broker, which fits further resources. */
    const struct describe_configs_response_describe_configs_result *broker;
};

static int by_name(const void *key, const void *described)
{
    return str_cmp(*(const struct str *)key, ((const struct config_described *)described)->name);
}

/* Which of `all` (sorted) are asked for: without names, every listed key. */
static bool *mark_wanted(const struct describe_configs_request_describe_configs_resource *in,
                         const struct config_described *all, int32_t count, struct arena *scratch)
{
    bool *wanted = arena_array(scratch, (size_t)count + 1, sizeof *wanted);

    if (wanted == NULL)
        return NULL;
    for (int32_t i = 0; in->configuration_keys.n <= 0 && i < count; i++)
        wanted[i] = !all[i].is_unlisted;
    for (int32_t i = 0; i < in->configuration_keys.n; i++) {
        const struct config_described *d =
            bsearch(&in->configuration_keys.v[i], all, (size_t)count, sizeof *all, by_name);

        if (d != NULL)
            wanted[d - all] = true;
    }
    return wanted;
}

static bool fill_synonyms(struct request *r, const struct config_described *d,
                          struct describe_configs_response_describe_configs_resource_result *out)
{
    if (!CODEC_ARRAY(&r->arena, out->synonyms, d->synonym_count,
                     describe_configs_response_describe_configs_synonym))
        return false;
    for (int32_t i = 0; i < d->synonym_count; i++) {
        out->synonyms.v[i].name = d->synonyms[i].name;
        out->synonyms.v[i].source = (int8_t)d->synonyms[i].source;
        if (!arena_str(&r->arena, d->synonyms[i].value, &out->synonyms.v[i].value))
            return false;
    }
    return true;
}

static bool fill_config(struct request *r, const struct config_described *d,
                        struct describe_configs_response_describe_configs_resource_result *out)
{
    const struct describe_configs_request *in = r->body;

    out->name = d->name;
    out->read_only = d->read_only;
    out->config_source = (int8_t)d->source;
    out->is_sensitive = d->sensitive;
    out->config_type = (int8_t)d->type;
    out->documentation = in->include_documentation ? str_from(d->doc) : STR_NULL;
    return arena_str(&r->arena, d->value, &out->value) &&
           (!in->include_synonyms || fill_synonyms(r, d, out));
}

/* A broker's keys of single listeners have names that lie in the scratch arena. */
static bool keep_names(struct request *r,
                       struct describe_configs_response_describe_configs_result *out)
{
    bool fits = true;

    for (int32_t i = 0; fits && i < out->configs.n; i++) {
        struct describe_configs_response_describe_configs_resource_result *c = &out->configs.v[i];

        fits = arena_str(&r->arena, c->name, &c->name);
        for (int32_t k = 0; fits && k < c->synonyms.n; k++)
            fits = arena_str(&r->arena, c->synonyms.v[k].name, &c->synonyms.v[k].name);
    }
    return fits;
}

/* False: no memory left in the request's budget. */
static bool fill_configs(struct request *r,
                         const struct describe_configs_request_describe_configs_resource *in,
                         const struct config_described *all, int32_t count,
                         struct describe_configs_response_describe_configs_result *out)
{
    struct description *d = r->handler_state;
    const bool *wanted = mark_wanted(in, all, count, &d->scratch);
    int32_t wanted_count = 0, n = 0;

    for (int32_t i = 0; wanted != NULL && i < count; i++)
        wanted_count += wanted[i];
    if (wanted == NULL || !CODEC_ARRAY(&r->arena, out->configs, wanted_count,
                                       describe_configs_response_describe_configs_resource_result))
        return false;
    for (int32_t i = 0; i < count; i++)
        if (wanted[i] && !fill_config(r, &all[i], &out->configs.v[n++]))
            return false;
    return in->resource_type != CONFIG_BROKER || keep_names(r, out);
}

/* ---- the logger ---- */

static const char *level_name(const struct node *n)
{
    static const char *const names[] = {"ERROR", "WARN", "INFO", "DEBUG", "TRACE"};

    return names[atomic_load(&n->logger->level)];
}

static bool describe_logger(struct request *r,
                            const struct describe_configs_request_describe_configs_resource *in,
                            struct describe_configs_response_describe_configs_result *out)
{
    const struct config_described root = {
        .name = STR_LIT("root"),
        .value = str_from(level_name(r->home)),
        .doc = "",
        .source = CONFIG_SOURCE_DYNAMIC_BROKER_LOGGER,
        .type = CONFIG_TYPE_UNKNOWN,
    };

    return fill_configs(r, in, &root, 1, out);
}

/* ---- one resource ---- */

static void refuse(struct describe_configs_response_describe_configs_result *out, enum err err,
                   struct str message)
{
    out->error_code = err_to_wire(err);
    out->error_message = message;
}

/* Kafka's sentence for a resource that config_describe() cannot find or does not describe. */
static struct str why_not(struct request *r, int8_t type, struct str name)
{
    int node = (int)r->home->config->node_id;
    int32_t id;

    switch (type) {
    case CONFIG_BROKER:
    case CONFIG_BROKER_LOGGER:
        if (name.len <= 0)
            return STR_LIT("Broker id must not be empty");
        if (!parse_int32(name, &id))
            return request_text(r, "Broker id must be an integer, but it is: %.*s", STR_ARG(name));
        return request_text(r, "Unexpected broker id, expected %d%s but received %.*s", node,
                            type == CONFIG_BROKER ? " or empty string," : "", STR_ARG(name));
    case CONFIG_GROUP:
        return STR_LIT("Group name must not be empty");
    case CONFIG_CLIENT_METRICS:
        return STR_LIT("Client metrics subscription name must not be empty");
    default:
        return request_text(r, "Unexpected resource type %d for resource %.*s", (int)type,
                            STR_ARG(name));
    }
}

static bool is_this_node(const struct request *r, struct str name)
{
    int32_t id;

    return parse_int32(name, &id) && id == r->home->config->node_id;
}

static enum err find_configs(struct request *r,
                             const struct describe_configs_request_describe_configs_resource *in,
                             struct config_described **all, int32_t *count)
{
    struct description *d = r->handler_state;
    const struct config *c = r->home->config;
    const struct image *i = request_image(r);

    if (in->resource_type != CONFIG_TOPIC)
        return config_describe(c, i, (enum config_resource)in->resource_type, in->resource_name,
                               &d->scratch, all, count);

    const struct topic_image *t = image_topic(i, in->resource_name);

    if (t == NULL)
        return ERR_NOT_FOUND;
    d->plain = topic_defaults_get(r, &d->defaults, topic_defaults_min_isr(t));
    if (d->plain == NULL)
        return ERR_TOO_LARGE;
    *count = d->plain->count;
    return config_describe_topic(i, in->resource_name, d->plain->lines, &d->scratch, all);
}

/* Most topics of a cluster have the same to show, and a broker may be named again and again. */
static bool fill_or_share(struct request *r,
                          const struct describe_configs_request_describe_configs_resource *in,
                          const struct config_described *all, int32_t count,
                          struct describe_configs_response_describe_configs_result *out)
{
    struct description *d = r->handler_state;
    bool is_plain = d->plain != NULL && all == d->plain->lines;

    if (in->configuration_keys.n > 0)
        return fill_configs(r, in, all, count, out);
    if (is_plain && d->plain->response != NULL) {
        const struct describe_configs_response_describe_configs_result *same = d->plain->response;

        out->configs = same->configs;
        return true;
    }
    if (!fill_configs(r, in, all, count, out))
        return false;
    if (is_plain)
        d->plain->response = out;
    else if (in->resource_type == CONFIG_BROKER)
        d->broker = out;
    return true;
}

static bool describe(struct request *r,
                     const struct describe_configs_request_describe_configs_resource *in,
                     struct describe_configs_response_describe_configs_result *out)
{
    struct description *d = r->handler_state;
    struct config_described *all = NULL;
    struct errmsg bad_name = {""};
    int32_t count = 0;
    enum err err = authorize_configs(r, ACL_DESCRIBE_CONFIGS, in->resource_type, in->resource_name);

    arena_reset(&d->scratch);
    out->resource_type = in->resource_type;
    out->resource_name = in->resource_name;
    if (err != ERR_NONE) {
        refuse(out, err, authorize_message(err));
        return true;
    }
    if (in->resource_type == CONFIG_BROKER_LOGGER && is_this_node(r, in->resource_name))
        return describe_logger(r, in, out);
    if (in->resource_type == CONFIG_TOPIC && topic_name_is_bad(in->resource_name, &bad_name)) {
        refuse(out, ERR_INVALID_TOPIC_EXCEPTION, request_text(r, "%s", bad_name.text));
        return true;
    }
    if (in->resource_type == CONFIG_BROKER && in->configuration_keys.n <= 0 && d->broker != NULL &&
        str_eq(d->broker->resource_name, in->resource_name)) {
        out->configs = d->broker->configs;
        return true;
    }
    err = find_configs(r, in, &all, &count);
    switch (err) {
    case ERR_NONE:
        return fill_or_share(r, in, all, count, out);
    case ERR_TOO_LARGE:
        return false;
    case ERR_NOT_FOUND:
        if (in->resource_type == CONFIG_TOPIC) {
            refuse(out, ERR_UNKNOWN_TOPIC_OR_PARTITION, STR_EMPTY);
            return true;
        }
        /* fallthrough */
    default:
        refuse(out, ERR_INVALID_REQUEST, why_not(r, in->resource_type, in->resource_name));
        return true;
    }
}

static void describe_more(struct request *r)
{
    const struct describe_configs_request *in = r->body;
    struct describe_configs_response *out = r->response;
    struct description *d = r->handler_state;
    bool fits = true;

    arena_init(&d->scratch, SCRATCH_BYTES_MAX);
    while (fits && d->next < in->resources.n) {
        fits = describe(r, &in->resources.v[d->next], &out->results.v[d->next]);
        d->next++;
        if (worker_turn_is_long(r->worker))
            break;
    }
    arena_deinit(&d->scratch);
    if (!fits)
        request_overflow(r);
    else if (d->next < in->resources.n)
        request_post(r, describe_more);
    else if (d->next > FEW_RESOURCES)
        request_send_large(r);
    else
        request_send(r);
}

void handle_describe_configs(struct request *r)
{
    const struct describe_configs_request *in = r->body;
    struct describe_configs_response *out = request_response(r);
    int32_t topics = MIN(in->resources.n, image_topic_count(request_image(r)));

    r->arena.bytes_max +=
        RESPONSE_BYTES_PER_TOPIC * (size_t)MIN(MAX(topics, 0), RESPONSE_TOPICS_MAX);
    r->handler_state = arena_alloc(&r->arena, sizeof(struct description));
    REQUEST_ARRAY(r, out->results, in->resources.n,
                  describe_configs_response_describe_configs_result);
    if (r->handler_state == NULL)
        request_overflow(r);
    else
        describe_more(r);
}

/* ---- ListConfigResources ---- */

struct listing {
    struct request *r;
    const struct image *image;                  /* the same when it counts and when it fills */
    struct list_config_resources_response *out; /* NULL: only count */
    int32_t count;
};

static void list_one(struct listing *l, struct str name, enum config_resource type)
{
    if (l->out != NULL) {
        struct list_config_resources_response_config_resource *e =
            &l->out->config_resources.v[l->count];

        e->resource_name = name;
        e->resource_type = (int8_t)type;
    }
    l->count++;
}

static void list_type(struct listing *l, enum config_resource type)
{
    const struct image *i = l->image;
    struct str name = STR_NULL;

    switch (type) {
    case CONFIG_TOPIC:
        for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
             t = image_topic_next(i, t->name))
            list_one(l, t->name, type);
        break;
    case CONFIG_BROKER:
    case CONFIG_BROKER_LOGGER:
        for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
             b = image_broker_next(i, b->id))
            if (!b->fenced && !b->controller_only)
                list_one(l, l->out != NULL ? request_text(l->r, "%d", (int)b->id) : STR_EMPTY,
                         type);
        break;
    default:
        while (image_config_next(i, type, name, &name))
            list_one(l, name, type);
        break;
    }
}

/* Version 0 lists client-metrics subscriptions; later ones what is asked for, or everything. */
static bool lists_type(const struct request *r, enum config_resource type)
{
    const struct list_config_resources_request *in = r->body;

    if (r->version == 0)
        return type == CONFIG_CLIENT_METRICS;
    for (int32_t n = 0; n < in->resource_types.n; n++)
        if (in->resource_types.v[n] == (int8_t)type)
            return true;
    return in->resource_types.n <= 0;
}

static const enum config_resource listed_types[] = {
    CONFIG_GROUP, CONFIG_CLIENT_METRICS, CONFIG_BROKER_LOGGER, CONFIG_BROKER, CONFIG_TOPIC,
};

static void list_all(struct listing *l)
{
    for (size_t t = 0; t < ARRAY_COUNT(listed_types); t++)
        if (lists_type(l->r, listed_types[t]))
            list_type(l, listed_types[t]);
}

static bool is_known_type(int8_t type)
{
    for (size_t t = 0; t < ARRAY_COUNT(listed_types); t++)
        if (type == (int8_t)listed_types[t])
            return true;
    return false;
}

void handle_list_config_resources(struct request *r)
{
    const struct list_config_resources_request *in = r->body;
    struct list_config_resources_response *out = request_response(r);
    struct listing counted = {.r = r, .image = request_image(r)}, filled = counted;

    for (int32_t n = 0; r->version > 0 && n < in->resource_types.n; n++) {
        if (!is_known_type(in->resource_types.v[n])) {
            out->error_code = ERR_UNSUPPORTED_VERSION;
            request_send(r);
            return;
        }
    }
    list_all(&counted);
    REQUEST_ARRAY(r, out->config_resources, counted.count,
                  list_config_resources_response_config_resource);
    filled.out = out;
    list_all(&filled);
    request_send(r);
}
