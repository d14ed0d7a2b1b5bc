#include "broker/http/http_scrapes.h"

#include <event2/buffer.h>
#include <event2/http.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/http/http_jobs.h"
#include "protocol/base/metrics.h"

/* The text of one scrape, which its responses share. */
struct body {
    char *text;
    size_t size;
    int references;
};

struct tickets {
    uint64_t v[HTTP_CONNECTIONS_MAX];
    int count;
};

struct http_scrapes {
    struct http_connections *connections;
    struct metrics *metrics;
    struct http_jobs *thread;
    struct tickets running, waiting;
    struct http_job job;
    struct body *body; /* belongs to the job's thread until it is done */
};

static void body_unref(const void *text, size_t size, void *ctx)
{
    struct body *b = ctx;

    (void)text;
    (void)size;
    if (--b->references > 0)
        return;
    free(b->text);
    free(b);
}

static void respond(struct evhttp_request *r, struct body *b)
{
    struct evkeyvalq *headers = evhttp_request_get_output_headers(r);
    char length[24];

    (void)snprintf(length, sizeof length, "%zu", b->size);
    (void)evhttp_add_header(headers, "Content-Type", "text/plain; version=0.0.4; charset=utf-8");
    (void)evhttp_add_header(headers, "Content-Length", length);
    if (b->text != NULL && evhttp_request_get_command(r) != EVHTTP_REQ_HEAD) {
        b->references++;
        CHECK(evbuffer_add_reference(evhttp_request_get_output_buffer(r), b->text, b->size,
                                     body_unref, b) == 0);
    }
    evhttp_send_reply(r, b->text != NULL ? HTTP_OK : HTTP_SERVUNAVAIL, NULL, NULL);
}

static void start_next(struct http_scrapes *s)
{
    if (s->running.count > 0 || s->waiting.count == 0)
        return;
    s->running = s->waiting;
    s->waiting.count = 0;
    s->body = xcalloc(1, sizeof *s->body);
    s->body->references = 1;
    http_jobs_add(s->thread, &s->job);
}

static void run_scrape(struct http_job *j)
{
    struct http_scrapes *s = CONTAINER_OF(j, struct http_scrapes, job);

    s->body->text = metrics_scrape(s->metrics, &s->body->size);
}

static void on_scraped(struct http_job *j)
{
    struct http_scrapes *s = CONTAINER_OF(j, struct http_scrapes, job);

    for (int i = 0; i < s->running.count; i++) {
        struct evhttp_request *r = http_connections_resume(s->connections, s->running.v[i]);

        if (r != NULL)
            respond(r, s->body);
    }
    body_unref(NULL, 0, s->body);
    s->running.count = 0;
    start_next(s);
}

void http_scrapes_serve(struct http_scrapes *s, struct evhttp_request *r)
{
    int kept = 0;

    /* Only open connections remain, and each has one request. So the list cannot overflow. */
    for (int i = 0; i < s->waiting.count; i++)
        if (http_connections_is_deferred(s->connections, s->waiting.v[i]))
            s->waiting.v[kept++] = s->waiting.v[i];
    CHECK(kept < HTTP_CONNECTIONS_MAX);
    s->waiting.v[kept] = http_connections_defer(s->connections, r);
    s->waiting.count = kept + 1;
    start_next(s);
}

struct http_scrapes *http_scrapes_new(struct event_base *base, struct http_connections *connections,
                                      struct metrics *metrics)
{
    struct http_scrapes *s = xcalloc(1, sizeof *s);

    s->connections = connections;
    s->metrics = metrics;
    /* A scrape takes locks of the data path, so its thread must not have a lower priority. */
    s->thread = http_jobs_new(base, (struct http_jobs_options){"fluxmq-scrape", 1, 0});
    s->job = (struct http_job){.run = run_scrape, .done = on_scraped};
    return s;
}

void http_scrapes_free(struct http_scrapes *s)
{
    s->waiting.count = 0;
    http_jobs_free(s->thread);
    free(s);
}
