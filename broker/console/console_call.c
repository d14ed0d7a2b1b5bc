#include "broker/console/console_call.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/client/registry_client.h"
#include "broker/client/share_offsets.h"
#include "broker/console/console_hosts.h"
#include "broker/console/console_probe.h"
#include "broker/console/console_view.h"
#include "broker/console/console_records.h"
#include "broker/console/console_relay.h"
#include "broker/status/gather.h"
#include "broker/status/print.h"
#include "broker/text/rows.h"
#include "protocol/base/utf8.h"
#include "protocol/wire/own_tags.h"

#define STATUS_FINDINGS_MAX 20
#define SHARE_ROWS_MAX      20000
#define FETCH_BYTES         (1 << 20)
#define FETCH_VERSION       12 /* the last one that names the topic */

/* ---- responses ---- */

static struct console_response response_of(int status, char *json, size_t size)
{
    return (struct console_response){status, "application/json; charset=utf-8", json, size, json};
}

struct console_response console_json(int status, json_t *body)
{
    char *text = json_dumps(body, JSON_COMPACT);

    CHECK(text != NULL);
    json_decref(body);
    return response_of(status, text, strlen(text));
}

struct console_response console_error(int status, const char *fmt, ...)
{
    char text[1024], printable[2 * sizeof text];
    va_list args;

    va_start(args, fmt);
    (void)vsnprintf(text, sizeof text, fmt, args);
    va_end(args);
    (void)utf8_escape(str_from(text), UTF8_PLAIN, printable, sizeof printable);
    return console_json(status, json_pack("{s:s}", "error", printable));
}

/* ---- asking a broker ---- */

static void fail(struct console_call *call, enum client_failure failure, const struct errmsg *why)
{
    if (failure == CLIENT_LOGIN_REFUSED)
        call->response =
            console_error(CONSOLE_NEEDS_LOGIN, "The cluster does not accept this login.");
    else
        call->response = console_error(CONSOLE_NODE_FAILED, "Node %d cannot be read: %s.",
                                       call->link->node_id, why->text);
}

/* Returns NULL after it has set the call's response. */
static void *ask(struct console_call *call, int16_t api_key, int16_t version_max,
                 const void *request)
{
    struct console_link *l = call->link;
    enum client_failure failure = CLIENT_FAILED;
    struct errmsg why;

    if (console_probe_missed_node(call->options->probe, l->node_id, &why)) { /* CS5 */
        fail(call, failure, &why);
        return NULL;
    }
    /* The broker may have closed a connection that was kept, so that one gets a second try. */
    for (int tries = l->client != NULL ? 2 : 1; tries > 0; tries--) {
        if (l->client == NULL && !console_link_open(l, call->options, &failure, &why))
            break;
        connection_limit(l->client, api_key, version_max);

        void *response = connection_ask(l->client, api_key, request, &call->arena, &why);

        if (response != NULL)
            return response;
        failure = connection_failure(l->client);
        connection_close(l->client);
        l->client = NULL;
        if (failure == CLIENT_TOO_LARGE)
            errmsg_set(&why, "its response is larger than the %zu MiB that the console takes",
                       CONSOLE_KAFKA_BYTES_MAX >> 20);
        if (failure == CLIENT_TIMED_OUT)
            break;
    }
    fail(call, failure, &why);
    return NULL;
}

void *console_call_ask(struct console_call *call, int16_t api_key, const void *request)
{
    return ask(call, api_key, INT16_MAX, request);
}

/* ---- actions ---- */

void console_call_login(struct console_call *call)
{
    enum client_failure failure;
    struct errmsg why;

    if (console_link_open(call->link, call->options, &failure, &why))
        call->response.status = CONSOLE_OK; /* console_finish() adds the session */
    else
        fail(call, failure, &why);
}

void console_call_status(struct console_call *call)
{
    struct console_link *l = call->link;
    struct node_addresses *self = xcalloc(1, sizeof *self);
    const struct status_query query = {
        .security = &l->security, .addresses = self, .answer_ms = CONSOLE_ANSWER_MS};
    struct status_error error;

    console_link_prepare(l, call->options);
    (void)snprintf(self->v[0].host, sizeof self->v[0].host, "%s", l->inside.advertised_host);
    self->v[0].port = l->inside.advertised_port;
    self->n = 1;

    struct cluster_status *s = status_gather(&query, &error);

    if (s != NULL)
        call->response = console_json(CONSOLE_OK, status_json(s, STATUS_FINDINGS_MAX));
    else if (error.lacks_rights)
        call->response =
            console_error(CONSOLE_FORBIDDEN, "The cluster's health needs Describe on the cluster, "
                                             "and Describe and DescribeConfigs on the topic '*'.");
    else
        fail(call, error.failure, &error.why);
    status_free(s);
    free(self);
}

/* A coordinator responds to these only after the quorum has confirmed its state. */
static bool needs_quorum(int16_t api_key)
{
    return api_key == API_OFFSET_FETCH || api_key == API_DESCRIBE_GROUPS ||
           api_key == API_CONSUMER_GROUP_DESCRIBE || api_key == API_SHARE_GROUP_DESCRIBE ||
           api_key == API_DESCRIBE_SHARE_GROUP_OFFSETS || api_key == API_STREAMS_GROUP_DESCRIBE ||
           api_key == API_LIST_TRANSACTIONS || api_key == API_DESCRIBE_TRANSACTIONS;
}

/* CS5. Returns false after it has set the call's response. An older release does not report its
 * view, so it is taken to be as stale as this node. */
static bool has_quorum(struct console_call *call)
{
    struct describe_cluster_request q;
    struct peer_view view;

    codec_init(&describe_cluster_request_desc, &q);
    CHECK(own_tag_add(&call->arena, &q.unknown_tags, OWN_TAG_VIEW, "", 0));

    const struct describe_cluster_response *r = ask(call, API_DESCRIBE_CLUSTER, INT16_MAX, &q);

    if (r == NULL)
        return false;
    if (own_tag_get(&call->arena, r->unknown_tags, OWN_TAG_VIEW, &peer_view_desc, &view)
            ? !view.is_stale
            : !console_view_is_stale(call->options->node))
        return true;
    call->response = console_error(
        CONSOLE_UNAVAILABLE,
        "Without the quorum, a coordinator cannot report members, offsets or transactions.");
    return false;
}

/* Returns NULL after it has set the call's response. */
static void *relay(struct console_call *call, const struct console_relayed *r)
{
    if (needs_quorum(r->api->key) && !has_quorum(call))
        return NULL;

    void *response = ask(call, r->api->key, r->version_max, r->request);
    struct console_response failure = call->response;

    /* If the quorum was lost during the request, the node is not to blame. */
    if (failure.status == CONSOLE_NODE_FAILED && needs_quorum(r->api->key) && !has_quorum(call))
        free(failure.to_free);
    return response;
}

static int64_t count_partitions(const struct describe_share_group_offsets_response *r)
{
    int64_t count = 0;

    for (int32_t g = 0; g < r->groups.n; g++)
        for (int32_t t = 0; t < r->groups.v[g].topics.n; t++)
            count += r->groups.v[g].topics.v[t].partitions.n;
    return count;
}

/* The holders of locks travel in tagged fields, which console_call_kafka() does not print. */
void console_call_share_offsets(struct console_call *call)
{
    struct console_relayed r;
    struct errmsg why;

    if (!console_relay_parse("DescribeShareGroupOffsets",
                             json_object_get(call->arguments, "request"), &call->arena, &r, &why)) {
        call->response = console_error(CONSOLE_BAD_REQUEST, "%s", why.text);
        return;
    }

    struct describe_share_group_offsets_request *q = r.request;

    CHECK(own_tag_add(&call->arena, &q->unknown_tags, OWN_TAG_SHARE_PROGRESS, "", 0));

    const struct describe_share_group_offsets_response *response = relay(call, &r);

    if (response == NULL)
        return;
    if (count_partitions(response) > SHARE_ROWS_MAX) {
        call->response = console_error(CONSOLE_NODE_FAILED,
                                       "The console shows at most %d share partitions at a time.",
                                       SHARE_ROWS_MAX);
        return;
    }

    json_t *groups = json_array();

    for (int32_t i = 0; i < response->groups.n; i++)
        rows_add(groups, "{so si so}", "groupId", json_of_text(response->groups.v[i].group_id),
                 "errorCode", response->groups.v[i].error_code, "offsets",
                 share_offsets_rows(&call->arena, response, i));
    call->response = console_json(CONSOLE_OK, json_pack("{so}", "groups", groups));
}

/* codec_print() omits the tag with a streams group's problems. So the pages get them as the error
 * message of a group that has no error code. */
static void *relay_streams_groups(struct console_call *call, const struct console_relayed *r)
{
    struct streams_group_describe_request *q = r->request;

    CHECK(own_tag_add(&call->arena, &q->unknown_tags, OWN_TAG_STREAMS_PROBLEMS, "", 0));

    struct streams_group_describe_response *response = relay(call, r);

    for (int32_t i = 0; response != NULL && i < response->groups.n; i++) {
        struct streams_group_describe_response_described_group *g = &response->groups.v[i];
        const struct bytes *tag = own_tag_find(g->unknown_tags, OWN_TAG_STREAMS_PROBLEMS);

        if (g->error_code == 0 && tag != NULL)
            g->error_message = (struct str){(const char *)tag->ptr, tag->len};
    }
    return response;
}

void console_call_kafka(struct console_call *call)
{
    const char *name = json_string_value(json_object_get(call->arguments, "api"));
    struct console_relayed r;
    struct errmsg why;

    if (!console_relay_parse(name != NULL ? name : "", json_object_get(call->arguments, "request"),
                             &call->arena, &r, &why)) {
        call->response = console_error(CONSOLE_BAD_REQUEST, "%s", why.text);
        return;
    }

    const void *response =
        r.api->key == API_STREAMS_GROUP_DESCRIBE ? relay_streams_groups(call, &r) : relay(call, &r);

    if (response == NULL)
        return;

    size_t size = codec_print(r.api->response, r.version_max, response, NULL, 0);

    if (size > CONSOLE_RESPONSE_BYTES_MAX) {
        call->response =
            console_error(CONSOLE_NODE_FAILED,
                          "The response to %s is larger than the %zu MiB that the console sends.",
                          name, CONSOLE_RESPONSE_BYTES_MAX >> 20);
        return;
    }
    call->response = response_of(CONSOLE_OK, xmalloc(size + 1), size);
    (void)codec_print(r.api->response, r.version_max, response, call->response.to_free, size + 1);
}

static struct fetch_response_partition_data *fetch(struct console_call *call, struct str name,
                                                   int32_t index, int64_t offset,
                                                   bool read_committed)
{
    struct fetch_request_fetch_partition partition;
    struct fetch_request_fetch_topic topic;
    struct fetch_request q;

    codec_init(&fetch_request_fetch_partition_desc, &partition);
    codec_init(&fetch_request_fetch_topic_desc, &topic);
    codec_init(&fetch_request_desc, &q);
    partition.partition = index;
    partition.fetch_offset = offset;
    partition.partition_max_bytes = q.max_bytes = FETCH_BYTES;
    topic.topic = name;
    topic.partitions.v = &partition;
    q.topics.v = &topic;
    topic.partitions.n = q.topics.n = 1;
    q.isolation_level = read_committed ? 1 : 0;

    struct fetch_response *r = ask(call, API_FETCH, FETCH_VERSION, &q);

    if (r != NULL && r->responses.n == 1 && r->responses.v[0].partitions.n == 1)
        return &r->responses.v[0].partitions.v[0];
    if (r != NULL && r->throttle_time_ms > 0)
        call->response =
            console_error(CONSOLE_TOO_MANY, "A quota throttles this user. Try again in %d ms.",
                          r->throttle_time_ms);
    else if (r != NULL)
        call->response = console_error(CONSOLE_NODE_FAILED, "The Fetch failed with %s.",
                                       err_name((enum err)r->error_code));
    return NULL;
}

/* A context before the topic makes it the context of the topic's subjects. */
static struct str topic_in_context(struct console_call *call, const char *topic)
{
    const char *context = json_string_value(json_object_get(call->arguments, "context"));
    struct str qualified = context != NULL && context[0] == '.' && context[1] != '\0'
                               ? arena_printf(&call->arena, ":%s:%s", context, topic)
                               : STR_NULL;

    return str_is_null(qualified) ? str_from(topic) : qualified;
}

static json_t *decoded_records(struct console_call *call, const char *topic,
                               struct fetch_response_partition_data *p, struct console_selection s)
{
    struct console_link *l = call->link;
    struct console_decoder *d =
        console_decoder_new(call->options->node->env, registry_client_of_connection(l->client),
                            topic_in_context(call, topic));
    json_t *page = console_records_json(p, s, d);

    if (console_decoder_lost_connection(d)) {
        connection_close(l->client);
        l->client = NULL;
    }
    console_decoder_free(d);
    return page;
}

void console_call_records(struct console_call *call)
{
    json_int_t partition = 0, offset = 0, limit = CONSOLE_RECORDS_MAX, from_ms = 0, until_ms = 0;
    const char *topic = NULL;
    bool decodes = json_is_true(json_object_get(call->arguments, "decode"));

    if (json_unpack(call->arguments, "{s:s,s:I,s:I,s?I,s?I,s?I}", "topic", &topic, "partition",
                    &partition, "offset", &offset, "limit", &limit, "fromTime", &from_ms,
                    "untilTime", &until_ms) != 0 ||
        partition < 0 || partition > INT32_MAX || offset < 0 || limit < 1 ||
        limit > CONSOLE_RECORDS_MAX) {
        call->response = console_error(
            CONSOLE_BAD_REQUEST, "Give a topic, a partition, an offset and a limit of 1 to %d.",
            CONSOLE_RECORDS_MAX);
        return;
    }

    struct console_selection s = {offset, (int)limit, from_ms, until_ms};
    /* Only read_committed lists the aborted transactions, and it ends at the last stable offset. */
    struct fetch_response_partition_data *p =
        fetch(call, str_from(topic), (int32_t)partition, offset, true);

    if (p != NULL && p->error_code == 0 && p->records.len <= 0 && offset < p->high_watermark) {
        int64_t stable = p->last_stable_offset;

        p = fetch(call, str_from(topic), (int32_t)partition, offset, false);
        if (p != NULL) /* a transaction that has ended since then may have been aborted */
            p->last_stable_offset = MIN(stable, offset);
    }
    if (p != NULL)
        call->response = console_json(CONSOLE_OK, decodes ? decoded_records(call, topic, p, s)
                                                          : console_records_json(p, s, NULL));
}

/* The body stays a string, because some routes of the registry do not respond with JSON. */
static struct console_response response_of_reply(const struct registry_reply *reply)
{
    struct buffer json;

    buffer_init(&json, CONSOLE_RESPONSE_BYTES_MAX);
    buffer_printf(&json, "{\"status\":%d,\"body\":", reply->status);
    buffer_add_json_string(&json, reply->body);
    buffer_add_char(&json, '}');
    if (!json.overflowed)
        return response_of(CONSOLE_OK, json.ptr, json.size);
    buffer_deinit(&json);
    return console_error(
        CONSOLE_NODE_FAILED,
        "The registry's response is larger than the %zu MiB that the console sends.",
        CONSOLE_RESPONSE_BYTES_MAX >> 20);
}

void console_call_registry(struct console_call *call)
{
    const char *target = json_string_value(json_object_get(call->arguments, "target"));
    struct describe_cluster_request q;
    struct registry_reply reply;
    struct errmsg why;

    if (target == NULL || target[0] != '/') {
        call->response = console_error(CONSOLE_BAD_REQUEST,
                                       "Give a target of the schema registry, such as /subjects.");
        return;
    }

    const struct registry_request get = {.method = "GET", .target = str_from(target)}; /* CS2 */

    CHECK(registry_client_wrap(&get, &call->arena, &q)); /* a body is far smaller than the arena */

    const struct describe_cluster_response *r = ask(call, API_DESCRIBE_CLUSTER, INT16_MAX, &q);

    if (r != NULL && registry_client_unwrap(r, &call->arena, &reply, &why) == ERR_NONE)
        call->response = response_of_reply(&reply);
    else if (r != NULL)
        fail(call, CLIENT_FAILED, &why);
}

void console_call_traffic(struct console_call *call)
{
    struct describe_cluster_request q;

    codec_init(&describe_cluster_request_desc, &q);
    CHECK(own_tag_add(&call->arena, &q.unknown_tags, OWN_TAG_TRAFFIC, "", 0));

    const struct describe_cluster_response *r = ask(call, API_DESCRIBE_CLUSTER, INT16_MAX, &q);

    if (r == NULL)
        return;

    const struct bytes *tag = own_tag_find(r->unknown_tags, OWN_TAG_TRAFFIC);
    json_t *traffic =
        tag != NULL ? json_loadb((const char *)tag->ptr, (size_t)tag->len, 0, NULL) : NULL;

    if (traffic != NULL)
        call->response = console_json(CONSOLE_OK, traffic);
    else
        call->response = console_error(CONSOLE_FORBIDDEN,
                                       "The traffic of node %d needs Describe on the cluster, and "
                                       "a release that has the console.",
                                       call->link->node_id);
}

/* ---- running ---- */

static bool evades_host_acl(const struct console_call *call)
{
    const struct console_login *login = &call->link->login;
    struct str user = str_from(login->user != NULL ? login->user : PRINCIPAL_ANONYMOUS);
    struct image *image = image_slot_acquire(&call->options->node->images);
    /* Only the broker reads the user's name from a token. */
    bool evades =
        console_evades_host_acl(call->options->authorizer, image_acls(image),
                                login->mechanism == SASL_OAUTHBEARER ? STR_NULL : user, call->peer);

    image_unref(image);
    return evades;
}

bool console_call_is_login(const struct console_call *call)
{
    return call->action == console_call_login;
}

bool console_call_is_probe(const struct console_call *call)
{
    return call->action == console_view_probe;
}

void console_call_run(struct console_call *call)
{
    arena_init(&call->arena, CONSOLE_KAFKA_BYTES_MAX);
    /* A login shows no data. Refusing it here would tell a stranger which users have such ACLs. */
    if (call->options->authorizer != NULL && !console_call_is_login(call) &&
        !console_call_is_probe(call) && evades_host_acl(call))
        call->response =
            console_error(CONSOLE_FORBIDDEN,
                          "An ACL for certain hosts gives this user more rights from the node than "
                          "from %s. The console connects from the node, so it shows nothing.",
                          call->peer);
    else
        call->action(call);
    arena_deinit(&call->arena);
}
