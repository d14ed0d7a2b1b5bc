#include "broker/share/share_peer.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/network/peer_link.h"
#include "broker/network/worker.h"
#include "broker/replicas/follower_token.h"
#include "broker/share/share_server.h"
#include "protocol/wire/frame.h"
#include "protocol/wire/own_tags.h"

#define CLIENT_ID          "fluxmq-share"
#define CONNECT_TIMEOUT_MS 2000
#define REDIAL_MS          50
#define MESSAGE_BYTES_MAX  ((size_t)8 << 20)
/* One request waits for results, and the next one ends that wait. Further calls gather meanwhile.
 */
#define REQUESTS_MAX 2

struct share_peer {
    struct share_peer_options options;
    struct peer_link link;
    enum { PEER_DOWN, PEER_CONNECTING, PEER_UP } state;
    enum err failure;     /* the reason to report if the connection ends */
    int64_t broker_epoch; /* of the registration that the token is for */
    struct uuid token;
    int64_t session;
    uint32_t sent_count, answered_count; /* requests; their numbers are the correlation ids */
    uint64_t response_due_ns, redial_ns;
    struct arena arena; /* of one request or response */
};

static uint64_t now_ns(const struct share_peer *p)
{
    return loop_now_ns(p->options.worker->loop);
}

static int32_t correlation_id_of(uint32_t number)
{
    return (int32_t)(number % INT16_MAX);
}

static void expect_response(struct share_peer *p)
{
    p->response_due_ns = after_ms(now_ns(p), SHARE_POLL_MS + p->options.timeout_ms);
}

/* ---- events of the link ---- */

static void on_change(void *ctx, bool up)
{
    struct share_peer *p = ctx;

    p->state = up ? PEER_UP : PEER_DOWN;
    p->sent_count = p->answered_count = 0;
    if (up)
        return;
    p->redial_ns = after_ms(now_ns(p), REDIAL_MS);
    p->options.on_lost(p->options.ctx, p->failure);
}

static void hang_up(struct share_peer *p)
{
    peer_link_hang_up(&p->link);
    on_change(p, false);
}

static bool decode_response(struct share_peer *p, const uint8_t *frame, size_t size,
                            struct peer_share_response *out)
{
    const struct api_desc *api = api_find(API_DESCRIBE_CLUSTER);
    struct describe_cluster_response carrier;
    int32_t correlation_id;
    size_t at, used;

    return share_peer_has_request(p) &&
           response_header_read(api, 0, frame, size, &correlation_id, &at) == ERR_NONE &&
           correlation_id == correlation_id_of(p->answered_count) &&
           codec_decode(api->response, 0, frame + at, size - at, &p->arena, &carrier, &used) ==
               ERR_NONE &&
           own_tag_get(&p->arena, carrier.unknown_tags, OWN_TAG_SHARE, &peer_share_response_desc,
                       out);
}

static enum err on_frame(void *ctx, const uint8_t *frame, size_t size)
{
    struct share_peer *p = ctx;
    struct peer_share_response in;

    arena_reset(&p->arena);
    if (!decode_response(p, frame, size, &in))
        return ERR_MALFORMED;
    p->answered_count++;
    expect_response(p);
    if (in.error_code != ERR_NONE)
        p->failure = (enum err)in.error_code; /* the link cannot be closed inside this callback */
    for (int32_t i = 0; i < in.results.n; i++)
        p->options.on_result(p->options.ctx, &in.results.v[i]);
    return ERR_NONE;
}

static void on_turn(void *ctx)
{
    struct share_peer *p = ctx;

    if (p->state == PEER_UP && p->failure != ERR_NETWORK_EXCEPTION)
        hang_up(p);
    p->options.on_turn(p->options.ctx);
}

/* ---- the caller's side ---- */

void share_peer_connect(struct share_peer *p)
{
    if (p->state != PEER_DOWN)
        return;

    struct node *n = p->options.worker->node;
    const struct image *i = worker_image(p->options.worker);
    const struct broker_image *own = image_broker(i, n->config->node_id);
    const struct broker_image *other = image_broker(i, p->options.node_id);
    const struct endpoint_image *e = other != NULL ? node_peer_endpoint(n, other) : NULL;
    char host[sizeof p->link.host];

    if (own == NULL || e == NULL || now_ns(p) < p->redial_ns) {
        p->options.on_lost(p->options.ctx, p->failure);
        return;
    }
    p->state = PEER_CONNECTING;
    p->failure = ERR_NETWORK_EXCEPTION;
    p->broker_epoch = other->epoch;
    p->token = follower_token(FOLLOWER_TOKEN_BOUND_LEVEL, own, other);
    p->session = (int64_t)env_random_u64(n->env);
    (void)snprintf(host, sizeof host, "%.*s", STR_ARG(e->host));
    peer_link_dial(&p->link, other->id, host, e->port);
}

bool share_peer_is_ready(const struct share_peer *p)
{
    return p->state == PEER_UP && p->sent_count - p->answered_count < REQUESTS_MAX;
}

bool share_peer_has_request(const struct share_peer *p)
{
    return p->sent_count != p->answered_count;
}

void share_peer_send(struct share_peer *p, struct peer_share_request_peer_share_call *calls,
                     int32_t count)
{
    struct worker *w = p->options.worker;
    struct peer_share_request request = {.node_id = w->node->config->node_id,
                                         .token = p->token,
                                         .session = p->session,
                                         .image_index = (int64_t)image_index(worker_image(w)),
                                         .calls = {calls, count}};
    struct describe_cluster_request carrier;

    CHECK(share_peer_is_ready(p));
    arena_reset(&p->arena);
    codec_init(&describe_cluster_request_desc, &carrier);
    CHECK(own_tag_put(&p->arena, &carrier.unknown_tags, OWN_TAG_SHARE, &peer_share_request_desc,
                      &request));
    CHECK(request_encode(api_find(API_DESCRIBE_CLUSTER), 0, correlation_id_of(p->sent_count),
                         STR_LIT(CLIENT_ID), &carrier, &p->link.out) == ERR_NONE);
    if (!share_peer_has_request(p))
        expect_response(p);
    p->sent_count++;
    peer_link_send(&p->link);
}

void share_peer_check(struct share_peer *p)
{
    if (p->state == PEER_DOWN)
        return;

    const struct broker_image *b =
        image_broker(worker_image(p->options.worker), p->options.node_id);

    if (b == NULL || b->epoch != p->broker_epoch ||
        (share_peer_has_request(p) && now_ns(p) >= p->response_due_ns))
        hang_up(p);
}

struct share_peer *share_peer_new(const struct share_peer_options *o)
{
    struct share_peer *p = xcalloc(1, sizeof *p);
    struct node *n = o->worker->node;

    p->options = *o;
    p->failure = ERR_NETWORK_EXCEPTION;
    arena_init(&p->arena, MESSAGE_BYTES_MAX);
    peer_link_init(&p->link, &(struct peer_link_options){
                                 .env = n->env,
                                 .logger = n->logger,
                                 .loop = o->worker->loop,
                                 .part = "share",
                                 .answer_bytes_max = MESSAGE_BYTES_MAX,
                                 .connect_timeout_ns = ns_of_ms(CONNECT_TIMEOUT_MS),
                                 .reserved_port = n->config->reserved_port,
                                 .layer = n->inter_broker_layer,
                                 .login = n->sasl_login,
                                 .on_change = on_change,
                                 .on_frame = on_frame,
                                 .on_turn = on_turn,
                                 .ctx = p,
                             });
    return p;
}

void share_peer_free(struct share_peer *p)
{
    peer_link_hang_up(&p->link);
    arena_deinit(&p->arena);
    free(p);
}
