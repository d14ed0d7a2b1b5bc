#include "broker/http/http_registry.h"

#include <event2/buffer.h>
#include <event2/http.h>
#include <stdlib.h>

#include "broker/config/config_listener_keys.h"
#include "broker/config/config_registry.h"
#include "broker/http/http_jobs.h"
#include "broker/http/http_logins.h"
#include "broker/http/http_registry_request.h"

#define CONNECTION_IDLE_S 120   /* longer than most clients and proxies keep a connection */
#define HEADER_BYTES_MAX  32768 /* the target and a large token */
/* A body up to this size gets the API's error if it is too large. libevent refuses a larger one. */
#define BODY_BYTES_MAX  (REGISTRY_BODY_BYTES_MAX + (1 << 20))
#define INPUT_BYTES_MAX (BODY_BYTES_MAX + 2 * HEADER_BYTES_MAX)
/* Of the targets and bodies of all calls that the registry has not finished. */
#define CALL_BYTES_MAX ((size_t)64 << 20)
#define DRAIN_MS       2000

#define HTTP_UNAUTHORIZED 401

struct http_registry {
    struct node *node;
    struct http_listener listener;
    struct http_logins *logins; /* NULL without SASL */
    struct http_jobs *results;  /* it has no threads, and carries the calls back */
    bool checks_host;
    /* A call goes on if its client leaves, so the limit of connections does not bound these. */
    int call_count;
    size_t call_bytes;
};

struct submitted_call {
    struct registry_call call;
    struct http_job job;
    struct http_registry *owner;
    struct principal *principal;
    uint64_t ticket;
    size_t size;
    char text[]; /* the target, and then the body */
};

/* ---- responses ---- */

static void add_header(struct evhttp_request *r, const char *name, const char *value)
{
    (void)evhttp_add_header(evhttp_request_get_output_headers(r), name, value);
}

/* It takes the call's response. */
static void respond(const struct http_registry *h, struct evhttp_request *r,
                    const struct registry_call *c)
{
    if (c->status == HTTP_SERVUNAVAIL)
        add_header(r, "Retry-After", "1");
    if (h->listener.is_stopping)
        add_header(r, "Connection", "close");
    add_header(r, "X-Content-Type-Options", "nosniff");
    http_respond(r, c->status, http_registry_response_type(r), c->response.ptr, c->response.size,
                 c->response.ptr);
}

static void refuse(const struct http_registry *h, struct evhttp_request *r,
                   struct http_refusal refusal)
{
    struct registry_call c = {.status = 0};

    if (refusal.closes && !h->listener.is_stopping)
        add_header(r, "Connection", "close");
    if (refusal.status == HTTP_BADMETHOD)
        add_header(r, "Allow", "GET, HEAD, POST, PUT, DELETE");
    registry_call_refuse(&c, refusal.status, refusal.code != 0 ? refusal.code : refusal.status,
                         refusal.message);
    respond(h, r, &c);
}

static void refuse_for_now(const struct http_registry *h, struct evhttp_request *r,
                           const char *message)
{
    refuse(h, r, (struct http_refusal){.status = HTTP_SERVUNAVAIL, .message = message});
}

static void refuse_client(const struct http_registry *h, struct evhttp_request *r,
                          const char *message)
{
    if (h->logins != NULL)
        add_header(r, "WWW-Authenticate", http_logins_challenge(h->logins));
    refuse(h, r, (struct http_refusal){.status = HTTP_UNAUTHORIZED, .message = message});
}

/* ---- calls ---- */

static void on_result(struct http_job *j)
{
    struct submitted_call *s = CONTAINER_OF(j, struct submitted_call, job);
    struct http_registry *h = s->owner;
    struct evhttp_request *r = http_connections_resume(h->listener.connections, s->ticket);

    if (r != NULL)
        respond(h, r, &s->call);
    else
        buffer_deinit(&s->call.response);
    h->call_count--;
    h->call_bytes -= s->size;
    principal_unref(s->principal);
    free(s);
}

/* On the meta thread. */
static void on_call_done(struct registry_call *c)
{
    struct submitted_call *s = CONTAINER_OF(c, struct submitted_call, call);

    http_jobs_finish(s->owner->results, &s->job);
}

/* The call gets copies, because the request is freed if its client leaves. */
static void submit(struct http_registry *h, struct evhttp_request *r, const struct registry_call *c,
                   struct principal *principal)
{
    struct evbuffer *body = evhttp_request_get_input_buffer(r);
    size_t body_size = evbuffer_get_length(body), size = (size_t)c->target.len + body_size;

    if (h->call_count >= h->listener.options.connections.count_max ||
        h->call_bytes + size > CALL_BYTES_MAX || !http_jobs_expect(h->results)) {
        refuse_for_now(h, r, "Too many requests are in progress on this node. Try again.");
        return;
    }

    struct submitted_call *s = xmalloc(sizeof *s + size);
    char *body_text = s->text + c->target.len;

    *s = (struct submitted_call){.call = *c,
                                 .job = {.done = on_result},
                                 .owner = h,
                                 .principal = principal_ref(principal),
                                 .ticket = http_connections_defer(h->listener.connections, r),
                                 .size = size};
    memcpy(s->text, c->target.ptr, (size_t)c->target.len);
    CHECK(evbuffer_remove(body, body_text, body_size) == (int)body_size);
    s->call.target.ptr = s->text;
    s->call.body = (struct str){body_text, (int32_t)body_size};
    s->call.done = on_call_done;
    h->call_count++;
    h->call_bytes += size;
    registry_submit(h->node->registry, &s->call);
}

static void serve(struct http_registry *h, struct evhttp_request *r, struct principal *principal)
{
    struct registry_call c = {.method = http_registry_method(r),
                              .target = http_registry_target(r),
                              .body = STR_EMPTY,
                              .principal = principal,
                              .listener = CONFIG_REGISTRY_LISTENER};

    if (c.method == REGISTRY_GET && registry_answer_at_once(h->node->registry, &c))
        respond(h, r, &c);
    else
        submit(h, r, &c, principal);
}

/* ---- requests ---- */

static void on_login(struct evhttp_request *r, enum http_login_result result,
                     const struct http_credentials *login, void *ctx)
{
    struct http_registry *h = ctx;

    if (result == HTTP_LOGIN_BUSY) {
        refuse_for_now(h, r, "The node cannot check the login now. Try again.");
    } else if (result == HTTP_LOGIN_REFUSED) {
        refuse_client(h, r, "The user name, the password or the token is not valid.");
    } else {
        char host[IP_ADDRESS_SIZE];
        struct principal *principal =
            principal_new_in_groups(str_from(login->user), str_from(login->group_list),
                                    http_peer_host(evhttp_request_get_connection(r), host));

        serve(h, r, principal);
        principal_unref(principal);
    }
}

static void authenticate(struct http_registry *h, struct evhttp_request *r)
{
    if (h->logins == NULL) {
        struct principal *principal = http_connections_principal(h->listener.connections, r);

        if (principal != NULL)
            serve(h, r, principal);
        else
            refuse_client(h, r, "No rule of the node maps the client's certificate to a user.");
        return;
    }

    const char *header = evhttp_find_header(evhttp_request_get_input_headers(r), "Authorization");

    /* Some clients send their password only after a 401, so this is no failed login. */
    if (header == NULL)
        refuse_client(h, r, "The schema registry needs a user name and a password, or a token.");
    else
        http_logins_check(h->logins, r, header);
}

static void on_request(struct evhttp_request *r, void *ctx)
{
    struct http_registry *h = ctx;
    struct http_refusal refusal = http_registry_check(r, h->checks_host ? h->node->config : NULL);

    http_connections_on_request(h->listener.connections, r);
    if (refusal.status != 0)
        refuse(h, r, refusal);
    else if (h->listener.is_stopping)
        refuse_for_now(h, r, "The node is stopping. Try another one.");
    else if (!node_is_ready(h->node))
        refuse_for_now(h, r, "The node is starting. Try again, or try another one.");
    else
        authenticate(h, r);
}

/* ---- start and stop ---- */

static void register_metrics(struct http_registry *h, struct metrics *m)
{
    const struct http_connections_counts *c = http_connections_counts(h->listener.connections);
    const char *dropped = "fluxmq_schema_registry_connections_dropped_total";
    const char *help = "Connections that the schema registry closed because of one of its limits.";

    metrics_add(m, METRIC_GAUGE, "fluxmq_schema_registry_connections", "",
                "Open connections of the schema registry's listener.", &c->open);
    metrics_add(m, METRIC_COUNTER, "fluxmq_schema_registry_connections_accepted_total", "",
                "Connections that the schema registry's listener has accepted.", &c->accepted);
    metrics_add(m, METRIC_COUNTER, dropped, "limit=\"connections\"", help, &c->replaced);
    metrics_add(m, METRIC_COUNTER, dropped, "limit=\"bytes\"", help, &c->over_bytes);
}

static void log_address(const struct http_registry *h)
{
    const struct config *c = h->node->config;
    const char *host = c->registry.host[0] != '\0' ? c->registry.host : "*";
    bool is_ipv6 = strchr(host, ':') != NULL;

    log_info(h->node->logger, "main", "schema registry on %s://%s%s%s:%d, %s",
             config_registry_uses_tls(c) ? "https" : "http", is_ipv6 ? "[" : "", host,
             is_ipv6 ? "]" : "", h->listener.port,
             config_registry_authenticates(c) ? "for authenticated clients" : "without logins");
}

enum err http_registry_start(struct node *n, int64_t descriptors, struct http_registry **out,
                             struct errmsg *why)
{
    const struct config *c = n->config;
    struct http_registry *h = xcalloc(1, sizeof *h);
    const struct http_listener_options options = {
        .title = "schema.registry.listener",
        .key = "schema.registry.listener",
        .thread_name = "fluxmq-registry",
        .host = c->registry.host,
        .port = c->registry.port,
        .idle_s = CONNECTION_IDLE_S,
        .header_bytes_max = HEADER_BYTES_MAX,
        .body_bytes_max = BODY_BYTES_MAX,
        .reads_refused_body = true,
        .drain_ms = DRAIN_MS,
        .connections = {.count_max = connection_limits_for_registry(c, descriptors),
                        .input_bytes_max = INPUT_BYTES_MAX,
                        .tls = n->tls,
                        .name = CONFIG_REGISTRY_LISTENER,
                        .reports_tls_failures = true},
        .on_request = on_request,
        .ctx = h};

    h->node = n;
    if (http_listener_init(&h->listener, &options, why) != ERR_NONE) {
        free(h);
        return ERR_IO;
    }
    *out = h;
    h->checks_host = h->listener.is_loopback && c->registry.security_protocol == SECURITY_PLAINTEXT;
    h->results = http_jobs_new(h->listener.base, (struct http_jobs_options){.threads_max = 0});
    if (security_protocol_has_sasl(c->registry.security_protocol))
        h->logins = http_logins_new(n, &h->listener, on_login, h);
    register_metrics(h, n->metrics);
    log_address(h);
    return http_listener_start(&h->listener, why);
}

void http_registry_stop(struct http_registry *h)
{
    if (h == NULL)
        return;
    http_listener_stop(&h->listener);
    http_listener_close(&h->listener);
    http_logins_stop(h->logins);
}

void http_registry_free(struct http_registry *h)
{
    if (h == NULL)
        return;
    http_logins_free(h->logins);
    http_jobs_free(h->results);
    CHECK(h->call_count == 0);
    http_listener_deinit(&h->listener);
    free(h);
}
