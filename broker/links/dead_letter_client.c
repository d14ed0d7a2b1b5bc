#include "broker/links/dead_letter_client.h"

#include <stdlib.h>

#include "broker/links/link_client.h"
#include "broker/links/link_rounds.h"
#include "broker/links/links.h"
#include "broker/replicas/follower_token.h"
#include "protocol/wire/own_tags.h"

#define PRODUCE_VERSION    13 /* it names the topic by its id */
#define PRODUCE_TIMEOUT_MS 10000
#define SILENCE_MAX_NS     ((uint64_t)(PRODUCE_TIMEOUT_MS + 2000) * 1000000)
#define RESPONSE_BYTES_MAX ((size_t)1 << 20)

struct produce_call {
    struct link_call call;
    struct dead_letter_produce *produce;
    struct produce_request request;
    struct produce_request_topic_produce_data topic;
    struct produce_request_partition_produce_data partition;
    struct unknown_tags tag;
    uint8_t proof[OWN_TAG_NODE_BYTES];
};

struct dead_letter_client {
    struct worker *worker;
    struct link_client *link;
    struct produce_call calls[DEAD_LETTER_CHANNELS];
    struct message ended, *over;
};

static struct dead_letter_client *client_open(struct worker *w)
{
    struct dead_letter_client *c = xcalloc(1, sizeof *c);

    c->worker = w;
    c->link = link_client_new_local(w->node, w->loop);
    return c;
}

static enum err result_of(const struct link_call *call, struct errmsg *why)
{
    const struct produce_response *r = call->response;

    *why = call->why;
    if (call->failure != LINK_OK || r->responses.n != 1 ||
        r->responses.v[0].partition_responses.n != 1)
        return ERR_NETWORK_EXCEPTION;

    const struct produce_response_partition_produce_response *p =
        r->responses.v[0].partition_responses.v;
    struct str text =
        p->record_errors.n > 0 ? p->record_errors.v[0].batch_index_error_message : p->error_message;

    errmsg_set(why, "%.*s", STR_ARG(text));
    return (enum err)p->error_code;
}

static void on_response(struct link_call *call)
{
    struct dead_letter_produce *p = CONTAINER_OF(call, struct produce_call, call)->produce;
    struct errmsg why;
    enum err e = result_of(call, &why);

    link_call_release(call);
    p->done(p, e, str_from(why.text));
}

/* Brokers have no ACLs, so the request proves that it comes from a node of this cluster. */
static void add_proof(struct worker *w, struct produce_call *q)
{
    const struct image *i = worker_image(w);
    const struct broker_image *me = image_broker(i, w->node->config->node_id);
    const struct broker_image *leader = image_broker(i, q->call.broker);

    if (me == NULL || leader == NULL)
        return;

    struct uuid token = follower_token(FOLLOWER_TOKEN_BOUND_LEVEL, me, leader);

    store_be32(q->proof, (uint32_t)me->id);
    memcpy(q->proof + sizeof q->proof - sizeof token.b, token.b, sizeof token.b);
    q->tag = (struct unknown_tags){.tag = OWN_TAG_NODE, .value = {q->proof, sizeof q->proof}};
    q->request.unknown_tags = &q->tag;
}

static void client_produce(struct dead_letter_client *c, struct dead_letter_produce *p)
{
    struct produce_call *q = &c->calls[p->channel];

    *q = (struct produce_call){
        .call = {.broker = p->broker,
                 .channel = p->channel,
                 .api_key = API_PRODUCE,
                 .version_min = PRODUCE_VERSION,
                 .version_max = PRODUCE_VERSION,
                 .request = &q->request,
                 .response_bytes_max = RESPONSE_BYTES_MAX,
                 .timeout_ns = SILENCE_MAX_NS,
                 .done = on_response},
        .produce = p,
        .request = {.transactional_id = STR_NULL,
                    .acks = -1,
                    .timeout_ms = PRODUCE_TIMEOUT_MS,
                    .topic_data = {.v = &q->topic, .n = 1}},
        .topic = {.name = STR_EMPTY,
                  .topic_id = p->topic_id,
                  .partition_data = {.v = &q->partition, .n = 1}},
        .partition = {.index = p->partition, .records = {p->batch.ptr, p->batch.len, NULL}},
    };
    add_proof(c->worker, q);
    link_client_ask(c->link, &q->call);
}

static void on_ended(struct message *m)
{
    struct dead_letter_client *c = CONTAINER_OF(m, struct dead_letter_client, ended);

    loop_post(c->worker->loop, c->over);
    free(c);
}

static void client_end(struct dead_letter_client *c, struct message *over)
{
    c->over = over;
    c->ended.run = on_ended;
    link_client_end(c->link, &c->ended);
}

static bool is_claimed(struct node *n, const struct image *i, struct str topic)
{
    return link_table_count(image_links(i)) > 0 &&
           link_rounds_claim_topic(n->links->rounds, i, topic);
}

static void on_create(struct worker *w)
{
    static const struct dead_letter_transport transport = {.open = client_open,
                                                           .produce = client_produce,
                                                           .end = client_end,
                                                           .is_claimed = is_claimed};

    dead_letters_create(w, &transport);
}

static void on_start(struct worker *w)
{
    (void)w; /* nothing runs before the first write */
}

const struct worker_service dead_letter_service = {
    .create = on_create,
    .start = on_start,
    .close = dead_letters_close,
    .is_quiet = dead_letters_are_quiet,
    .destroy = dead_letters_destroy,
};
