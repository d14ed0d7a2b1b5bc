#include "broker/http/http.h"

#include <event2/http.h>
#include <stdlib.h>
#include <string.h>

#include "broker/config/config_console.h"
#include "broker/config/config_tls.h"
#include "broker/context/in_sync.h"
#include "broker/http/http_console.h"
#include "broker/http/http_listener.h"
#include "broker/http/http_scrapes.h"
#include "broker/network/worker.h"

#define CONNECTION_IDLE_S 10
#define HEADER_BYTES_MAX  16384
#define BODY_BYTES_MAX    16384
#define INPUT_BYTES_MAX   65536

struct http_server {
    struct node *node;
    struct http_listener listener;
    struct http_scrapes *scrapes;
    struct http_console *console; /* NULL until its first request */
};

/* ---- requests ---- */

static void answer_text(struct evhttp_request *r, int status, const char *text)
{
    char *copy = xstrdup(text);

    http_respond(r, status, "text/plain; charset=utf-8", copy, strlen(copy), copy);
}

/* The console is made when it is first asked for, so it costs an idle node nothing. */
static void answer_console(struct http_server *s, struct evhttp_request *r, const char *path)
{
    if (s->console == NULL) {
        const struct console_options options = {.node = s->node,
                                                .authorizer =
                                                    s->node->workers[0]->options.authorizer,
                                                .is_loopback = s->listener.is_loopback,
                                                .cancel_fd = s->listener.stop_fd};

        s->console = http_console_new(s->listener.base, s->listener.connections, &options);
    }
    http_console_serve(s->console, r, path);
}

static void answer_in_sync(struct http_server *s, struct evhttp_request *r)
{
    struct errmsg why;
    char line[sizeof why.text + 1];

    if (in_sync_now(s->node, &why)) {
        answer_text(r, HTTP_OK, "in sync\n");
        return;
    }
    (void)snprintf(line, sizeof line, "%s\n", why.text);
    answer_text(r, HTTP_SERVUNAVAIL, line);
}

/* A node without a quorum stays ready, because it still serves reads. So does one with a late log
 * directory. A second line says so. */
static void answer_ready(struct http_server *s, struct evhttp_request *r)
{
    struct errmsg why;
    char text[sizeof why.text + 32] = "ready\n";

    if (in_sync_is_stale(s->node, &why) || in_sync_waits_for_disk(s->node, &why))
        (void)snprintf(text, sizeof text, "ready\nwarning: %s\n", why.text);
    answer_text(r, HTTP_OK, text);
}

static void on_request(struct evhttp_request *r, void *ctx)
{
    struct http_server *s = ctx;
    enum evhttp_cmd_type method = evhttp_request_get_command(r);
    bool only_reads = method == EVHTTP_REQ_GET || method == EVHTTP_REQ_HEAD;
    const char *path = evhttp_uri_get_path(evhttp_request_get_evhttp_uri(r));

    http_connections_on_request(s->listener.connections, r);
    if (path == NULL)
        path = "";
    if ((only_reads || method == EVHTTP_REQ_POST) && console_owns_path(path))
        answer_console(s, r, path);
    else if (!only_reads)
        answer_text(r, HTTP_BADMETHOD, "GET only\n");
    else if (strcmp(path, "/metrics") == 0)
        http_scrapes_serve(s->scrapes, r);
    else if (strcmp(path, "/live") == 0)
        answer_text(r, HTTP_OK, "live\n");
    else if (strcmp(path, "/in-sync") == 0)
        answer_in_sync(s, r);
    else if (strcmp(path, "/ready") != 0)
        answer_text(r, HTTP_NOTFOUND, "try /metrics, /live, /ready or /in-sync\n");
    else if (node_is_ready(s->node))
        answer_ready(s, r);
    else
        answer_text(r, HTTP_SERVUNAVAIL, "not ready\n");
}

/* ---- start and stop ---- */

static void server_free(struct http_server *s)
{
    http_console_free(s->console);
    http_scrapes_free(s->scrapes);
    http_listener_deinit(&s->listener);
    free(s);
}

static void log_console(const struct http_server *s, const char *host)
{
    const struct config *c = s->node->config;

    if (config_console_is_on(c, s->listener.is_loopback) && config_console_listener(c) != NULL)
        log_info(s->node->logger, "main",
                 strchr(host, ':') != NULL ? "web console on %s://[%s]:%d/"
                                           : "web console on %s://%s:%d/",
                 config_metrics_uses_tls(c) ? "https" : "http",
                 host[0] != '\0' ? host : "localhost", s->listener.port);
}

enum err http_server_start(struct node *n, const char *host, int port, struct http_server **out,
                           struct errmsg *why)
{
    struct http_server *s = xcalloc(1, sizeof *s);
    const struct http_listener_options options = {
        .title = "metrics listener",
        .key = "metrics.listener",
        .thread_name = "fluxmq-http",
        .host = host,
        .port = port,
        .idle_s = CONNECTION_IDLE_S,
        .header_bytes_max = HEADER_BYTES_MAX,
        .body_bytes_max = BODY_BYTES_MAX,
        .connections = {.count_max = HTTP_CONNECTIONS_MAX,
                        .input_bytes_max = INPUT_BYTES_MAX,
                        .tls = n->tls,
                        .name = CONFIG_METRICS_LISTENER},
        .on_request = on_request,
        .ctx = s};

    s->node = n;
    if (http_listener_init(&s->listener, &options, why) != ERR_NONE) {
        free(s);
        return ERR_IO;
    }
    s->scrapes = http_scrapes_new(s->listener.base, s->listener.connections, n->metrics);
    if (http_listener_start(&s->listener, why) != ERR_NONE) {
        server_free(s);
        return ERR_IO;
    }
    log_console(s, host);
    *out = s;
    return ERR_NONE;
}

int http_server_port(const struct http_server *s)
{
    return s->listener.port;
}

void http_server_stop(struct http_server *s)
{
    http_listener_stop(&s->listener);
    server_free(s);
}
