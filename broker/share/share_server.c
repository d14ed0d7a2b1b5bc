#include "broker/share/share_server.h"

#include <stdlib.h>

#include "broker/network/worker.h"
#include "broker/share/share_replies.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/hmap.h"
#include "protocol/wire/own_tags.h"

#define IDLE_MS      5000
#define SESSIONS_MAX 65536

struct session {
    struct hmap_node by_id; /* the id is random, so it is its own hash */
    struct list_node node;
    struct share_replies *replies;
    struct request *request; /* the one that waits, or NULL */
    uint64_t used_ns;
};

struct share_server {
    struct hmap by_id;
    struct list sessions;
    struct loop_timer timer;
};

/* ---- responses ---- */

static void send_response(struct request *r, const struct peer_share_response *response)
{
    struct describe_cluster_response *out = r->response;

    if (own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_SHARE, &peer_share_response_desc,
                    response))
        request_send(r);
    else
        request_overflow(r);
}

void share_server_refuse(struct request *r, enum err e)
{
    send_response(r, &(struct peer_share_response){.error_code = err_to_wire(e)});
}

/* The session's next request may start inside this call. */
static void respond(struct request *r)
{
    struct session *s = r->handler_state;
    struct peer_share_response out = {0};
    size_t bytes = 0;

    s->request = NULL;
    r->on_superseded = NULL;
    request_unpark(r);
    r->waited_ns += elapsed_ns(loop_now_ns(r->worker->loop), r->started_ns);
    share_replies_expire(s->replies);

    int32_t count = MIN(share_replies_final_count(s->replies), SHARE_MESSAGE_ITEMS_MAX);

    REQUEST_ARRAY_PLAIN(r, out.results, count);
    for (out.results.n = 0; out.results.n < count && bytes < SHARE_MESSAGE_BYTES; out.results.n++) {
        void *value = share_replies_take(s->replies, &out.results.v[out.results.n]);

        if (value != NULL)
            arena_hold(&r->arena, value, free);
        bytes += (size_t)out.results.v[out.results.n].value.len;
    }
    send_response(r, &out);
}

static void on_final(void *ctx)
{
    struct session *s = ctx;

    if (s->request != NULL)
        respond(s->request);
}

/* ---- sessions ---- */

static void drop_session(struct share_server *server, struct session *s)
{
    hmap_remove(&server->by_id, &s->by_id);
    list_remove(&s->node);
    share_replies_free(s->replies);
    free(s);
}

static void on_timer(struct loop_timer *t)
{
    struct share_server *server = CONTAINER_OF(t, struct share_server, timer);
    uint64_t now_ns = loop_now_ns(t->loop);

    list_for_each_safe (n, &server->sessions) {
        struct session *s = list_entry(n, struct session, node);

        if (s->request == NULL && now_ns >= after_ms(s->used_ns, IDLE_MS))
            drop_session(server, s);
    }
    if (server->by_id.count > 0)
        loop_timer_set(t, after_ms(now_ns, IDLE_MS));
}

static struct share_server *server_of(struct worker *w)
{
    if (w->share_server == NULL) {
        w->share_server = xcalloc(1, sizeof *w->share_server);
        hmap_init(&w->share_server->by_id, w->seed);
        list_init(&w->share_server->sessions);
        loop_timer_init(&w->share_server->timer, w->loop, on_timer);
    }
    return w->share_server;
}

/* Only a request with calls opens a session. */
static struct session *find_or_open(struct worker *w, const struct peer_share_request *in)
{
    struct share_server *server = server_of(w);
    struct hmap_node *found = hmap_first_with_hash(&server->by_id, (uint64_t)in->session);

    if (found != NULL)
        return CONTAINER_OF(found, struct session, by_id);
    if (in->calls.n == 0 || server->by_id.count >= SESSIONS_MAX)
        return NULL;

    struct session *s = xcalloc(1, sizeof *s);

    s->replies = share_replies_new(w, on_final, s);
    hmap_insert(&server->by_id, &s->by_id, (uint64_t)in->session);
    list_push_back(&server->sessions, &s->node);
    if (!loop_timer_is_set(&server->timer))
        loop_timer_set(&server->timer, after_ms(loop_now_ns(w->loop), IDLE_MS));
    return s;
}

void share_server_serve(struct request *r, const struct peer_share_request *in)
{
    struct session *s = r->worker->closing ? NULL : find_or_open(r->worker, in);

    if (s == NULL || s->request != NULL || in->calls.n > SHARE_MESSAGE_ITEMS_MAX) {
        share_server_refuse(r, s == NULL ? ERR_SHARE_SESSION_NOT_FOUND : ERR_INVALID_REQUEST);
        return;
    }
    s->used_ns = r->started_ns;
    r->handler_state = s;
    for (int32_t i = 0; i < in->calls.n; i++)
        share_replies_serve(s->replies, &in->calls.v[i], (uint64_t)in->image_index);
    if (share_replies_final_count(s->replies) > 0) {
        respond(r);
        return;
    }
    s->request = r;
    r->on_superseded = respond;
    request_park(r, after_ms(r->started_ns, SHARE_POLL_MS), respond);
}

void share_server_close(struct worker *w)
{
    struct share_server *server = w->share_server;

    if (server == NULL)
        return;
    list_for_each_safe (n, &server->sessions) {
        struct session *s = list_entry(n, struct session, node);

        if (s->request != NULL)
            respond(s->request);
        drop_session(server, s);
    }
    loop_timer_stop(&server->timer);
    hmap_deinit(&server->by_id);
    free(server);
    w->share_server = NULL;
}
