/* broker/links/link_client_channel.c -- one connection of a link's client, and its calls.
 *
 *   CLOSED -> READING -> DIALING -> GREETING -> LOGGING_IN -> READY <-> ASKING
 *
 * READING is only for a link with a file, and LOGGING_IN only for SASL. When most of a session has
 * passed, READY leads to LOGGING_IN again (KIP-368). Every failure leads to CLOSED.
 */
#include "broker/links/link_client_internal.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/network/peer_link.h"
#include "broker/tls/tls_stream.h"
#include "protocol/base/elapsed.h"
#include "protocol/wire/frame.h"

#define CHANNELS_MAX         4096
#define CONNECT_MS           5000
#define QUICK_STEP_MS        2000  /* while another address may respond sooner */
#define OPENING_STEP_MS      15000 /* longer than TLS_HANDSHAKE_NS, whose failure says more */
#define OPENING_BYTES_MAX    ((size_t)64 << 10) /* of a response to ApiVersions or to a login */
#define BACKOFF_MS_MIN       50
#define BACKOFF_MS_MAX       2000
#define IDLE_MS              240000 /* brokers close an idle connection after 10 minutes */
#define FILE_FRESH_MS        1000   /* connects within this time share one reading of the file */
#define SESSION_PERCENT      80
#define SLOWEST_BYTES_PER_MS 16 /* a response that arrives more slowly is late */

enum state { CLOSED, READING, DIALING, GREETING, LOGGING_IN, READY, ASKING };

struct link_channel {
    struct list_node node;
    struct link_client *client;
    int32_t broker;
    int number;
    struct list calls; /* while it is ASKING, the first one has been sent */
    enum state state;
    struct loop_timer timer;
    uint64_t resume_ns; /* the end of the back-off or of the throttle time */
    int64_t backoff_ms;
    unsigned turn; /* selects the address */
    /* The addresses that have failed for the waiting calls, and when the first was dialed. */
    int addresses_failed, address_count;
    uint64_t opening_ns;
    bool has_passed_over; /* one of them had only QUICK_STEP_MS, so all get a second turn */

    /* Of the connection: */
    struct peer_link link;
    struct link_address address;
    struct link_source *source; /* NULL: local */
    struct stream_layer layer;
    struct tls_owner tls;
    struct errmsg tls_failure;
    struct link_versions versions;
    struct link_login *login;
    uint64_t next_login_ns; /* 0: the session does not expire */
    bool has_served;        /* a call has had its response */
    int32_t correlation_id;
    uint64_t sent_ns;
    size_t bytes_seen, frame_capacity; /* of the response that is awaited */
};

static void advance(struct link_channel *ch);

static uint64_t now_ns(const struct link_channel *ch)
{
    return env_now_ns(ch->client->node->env);
}

static struct link_call *first_call(const struct link_channel *ch)
{
    struct list_node *n = list_first(&ch->calls);

    return n != NULL ? list_entry(n, struct link_call, node) : NULL;
}

static bool has_sasl(const struct link_channel *ch)
{
    return ch->source != NULL && security_protocol_has_sasl((int)ch->source->security.protocol);
}

static bool has_tls(const struct link_channel *ch)
{
    return ch->source != NULL && ch->source->security.tls != NULL;
}

/* ---- failures ---- */

static void hang_up(struct link_channel *ch)
{
    if (ch->has_served && ch->client->on_closed != NULL)
        ch->client->on_closed(ch->client->on_closed_ctx, ch->broker, ch->number);
    peer_link_hang_up(&ch->link);
    link_login_drop(ch->login);
    link_source_unref(ch->source);
    ch->login = NULL;
    ch->source = NULL;
    ch->state = CLOSED;
    ch->next_login_ns = 0;
    ch->client->breaks += ch->has_served;
    ch->has_served = false;
    ch->tls_failure.text[0] = '\0';
}

/* Closes the connection. The timer goes on, so that this is safe inside peer_link's callbacks. */
static void pause_for(struct link_channel *ch, int64_t ms)
{
    hang_up(ch);
    ch->resume_ns = MAX(ch->resume_ns, after_ms(now_ns(ch), ms));
    loop_timer_set(&ch->timer, ch->resume_ns);
}

static void fail_calls(struct link_channel *ch, enum link_failure failure, const struct errmsg *why)
{
    for (struct link_call *call; (call = first_call(ch)) != NULL;)
        link_client_finish(ch->client, call, failure, why);
    ch->addresses_failed = 0;
    ch->backoff_ms = MIN(MAX(ch->backoff_ms * 2, (int64_t)BACKOFF_MS_MIN), (int64_t)BACKOFF_MS_MAX);
    pause_for(ch, ch->backoff_ms);
}

static void name_broker(const struct link_channel *ch, const char *cause, struct errmsg *out)
{
    const struct node_address *a = &ch->address.dialed;
    bool is_ipv6 = strchr(a->host, ':') != NULL;

    errmsg_set(out, "%s at %s%.100s%s:%d: %.370s",
               ch->client->is_local ? "this cluster's broker" : "the source", is_ipv6 ? "[" : "",
               a->host, is_ipv6 ? "]" : "", a->port, cause);
}

/* While no call has been sent, the other addresses are tried before the calls fail. */
static void fail(struct link_channel *ch, enum link_failure failure, const char *cause)
{
    const struct link_call *call = first_call(ch);
    struct errmsg why;

    if (ch->state == LOGGING_IN && ch->has_served) { /* the file may have newer credentials */
        pause_for(ch, 0);
        return;
    }
    ch->turn++;
    if (call != NULL && ch->state < READY && failure == LINK_UNREACHABLE &&
        ++ch->addresses_failed < ch->address_count * (ch->has_passed_over ? 2 : 1) &&
        elapsed_ns(now_ns(ch), ch->opening_ns) < call->timeout_ns) {
        pause_for(ch, 0);
        return;
    }
    name_broker(ch, cause, &why);
    fail_calls(ch, failure, &why);
}

static const char *explain_loss(const struct link_channel *ch)
{
    if (ch->link.failure == ERR_SASL_AUTHENTICATION_FAILED)
        return "this node cannot log in at the inter-broker listener; see this node's log";
    if (ch->link.failure == ERR_REFUSED)
        return "the connection was refused; check that the broker runs and listens there";
    if (ch->link.failure == ERR_TIMED_OUT)
        return "the connection timed out; check the address, the route and the firewall";
    if (ch->state == DIALING)
        return "the host is unknown or cannot be reached; check the address and the broker's "
               "advertised.listeners";
    if (ch->state == GREETING && !ch->client->is_local)
        return has_tls(ch) ? "it closed the connection after the TLS handshake; check that it "
                             "trusts the certificate in the link's file, and see its log"
                           : "it closed the connection at once; if its listener uses TLS, give the "
                             "link a file (--source-config) with security.protocol=SSL or SASL_SSL";
    if (ch->state == LOGGING_IN)
        return "it closed the connection during the login; check the link's file, and see the "
               "source's log";
    if (!ch->has_served && !has_sasl(ch) && !ch->client->is_local)
        return "it closed the connection at the first request; if its listener asks for SASL, give "
               "the link a file (--source-config) with a login";
    return "the connection was lost; check that the broker runs, and see its log";
}

static void on_lost(struct link_channel *ch)
{
    struct errmsg cause;

    /* A broker closes the connection after it has refused a login. on_login_step() has the cause.
     */
    if (ch->state == LOGGING_IN && ch->login->is_away)
        return;
    if (ch->state == READY) { /* no call has been sent */
        pause_for(ch, BACKOFF_MS_MIN);
    } else if (ch->tls_failure.text[0] != '\0') {
        errmsg_set(&cause,
                   "TLS failed: %.280s; check security.protocol and the ssl.* keys in the "
                   "link's file",
                   ch->tls_failure.text);
        fail(ch, LINK_REFUSED, cause.text);
    } else if (ch->link.failure == ERR_TOO_LARGE || ch->link.failure == ERR_MALFORMED) {
        link_response_explain_length(ch->link.length, ch->link.options.answer_bytes_max, &cause);
        fail(ch, LINK_BAD_RESPONSE, cause.text);
    } else {
        fail(ch,
             ch->link.failure == ERR_SASL_AUTHENTICATION_FAILED ? LINK_REFUSED : LINK_UNREACHABLE,
             explain_loss(ch));
    }
}

/* ---- TLS ---- */

static struct tls_handshakes *handshakes_of(struct tls_owner *o, struct loop *loop)
{
    (void)loop;
    return CONTAINER_OF(o, struct link_channel, tls)->client->handshakes;
}

static void on_tls_failure(struct tls_owner *o, const struct stream *s, const char *dialed_host,
                           const struct tls_failure *failure)
{
    (void)s;
    (void)dialed_host;
    CONTAINER_OF(o, struct link_channel, tls)->tls_failure = failure->why;
}

static struct stream *wrap(struct stream_layer *layer, struct stream *s, const char *dialed_host)
{
    struct link_channel *ch = CONTAINER_OF(layer, struct link_channel, layer);

    (void)dialed_host;
    if (ch->client->is_local)
        return stream_layer_wrap(ch->client->node->inter_broker_layer, s, ch->address.name);
    return has_tls(ch) ? tls_stream_new(&ch->tls, tls_context_ref(ch->source->security.tls), s,
                                        ch->address.name)
                       : s;
}

/* ---- opening ---- */

/* A silent address must not use up the call's time. After a call has failed, each address gets the
 * full time, because all of them may be slow. */
static bool is_step_quick(const struct link_channel *ch)
{
    return (ch->state == DIALING || ch->state == GREETING) &&
           (first_call(ch)->is_optional ||
            (!ch->client->is_local && ch->backoff_ms == 0 && ch->address_count > 1 &&
             ch->addresses_failed < ch->address_count));
}

static void enter_opening_step(struct link_channel *ch, enum state state)
{
    uint64_t limit_ns = MIN(first_call(ch)->timeout_ns, ns_of_ms(OPENING_STEP_MS));

    ch->state = state;
    ch->link.options.answer_bytes_max = OPENING_BYTES_MAX;
    limit_ns =
        is_step_quick(ch) ? ns_of_ms(QUICK_STEP_MS) : MAX(limit_ns, ns_of_ms(CONNECT_MS + 1000));
    loop_timer_set(&ch->timer, now_ns(ch) + limit_ns);
}

static void dial(struct link_channel *ch)
{
    struct link_client *c = ch->client;
    struct errmsg why;

    if (c->source != NULL && c->source->failure.text[0] != '\0') {
        errmsg_set(&why, "on node %d, %.480s", c->node->config->node_id, c->source->failure.text);
        fail_calls(ch, LINK_BAD_CONFIG, &why);
        return;
    }
    ch->address_count = link_client_address(c, ch->broker, ch->turn, &ch->address);
    if (ch->address_count == 0) {
        errmsg_set(&why, "%s lists no address of its broker %d; check that the broker runs",
                   c->is_local ? "this cluster" : "the source", ch->broker);
        fail_calls(ch, LINK_UNREACHABLE, &why);
        return;
    }
    if (ch->addresses_failed == 0) {
        ch->opening_ns = now_ns(ch);
        ch->has_passed_over = false;
    }
    ch->source = c->source != NULL ? link_source_ref(c->source) : NULL;
    enter_opening_step(ch, DIALING);
    ch->link.login_host = ch->address.name;
    peer_link_dial(&ch->link, ch->broker, ch->address.dialed.host, ch->address.dialed.port);
}

static void begin_opening(struct link_channel *ch)
{
    struct link_client *c = ch->client;

    if (c->file[0] == '\0' ||
        (c->source != NULL && now_ns(ch) < after_ms(c->source_read_ns, FILE_FRESH_MS))) {
        dial(ch);
        return;
    }
    enter_opening_step(ch, READING);
    link_helper_read_file(c);
}

void link_channels_on_source(struct link_client *c)
{
    list_for_each (n, &c->channels) {
        struct link_channel *ch = list_entry(n, struct link_channel, node);

        if (ch->state == READING)
            dial(ch);
    }
}

static bool encode(struct link_channel *ch, int16_t api_key, int16_t version, const void *request)
{
    ch->correlation_id = ch->correlation_id % (INT32_MAX - 1) + 1; /* a login has INT32_MAX */
    return request_encode(api_find(api_key), version, ch->correlation_id, STR_LIT("fluxmq-link"),
                          request, &ch->link.out) == ERR_NONE;
}

/* Every broker has version 0 of ApiVersions, and responds to it before a login. */
static void on_change(void *ctx, bool up)
{
    struct link_channel *ch = ctx;
    struct api_versions_request request;

    if (!up) {
        on_lost(ch);
        return;
    }
    enter_opening_step(ch, GREETING);
    codec_init(&api_versions_request_desc, &request);
    CHECK(encode(ch, API_API_VERSIONS, 0, &request));
    peer_link_send(&ch->link);
}

static void become_ready(struct link_channel *ch)
{
    ch->state = READY;
    ch->addresses_failed = 0;
    ch->link.options.answer_bytes_max = OPENING_BYTES_MAX;
    advance(ch);
}

static void on_login_step(void *ctx)
{
    struct link_channel *ch = ctx;
    struct link_login *l = ch->login;

    if (l->failure.text[0] != '\0') {
        const struct errmsg cause = l->failure;

        fail(ch, LINK_REFUSED, cause.text);
    } else if (ch->link.stream == NULL) {
        on_lost(ch);
    } else if (!l->is_done) {
        ioqueue_splice(&ch->link.out, &l->request);
        peer_link_send(&ch->link);
    } else {
        uint64_t next_ns = now_ns(ch) + ns_of_ms(l->session_ms) / 100 * SESSION_PERCENT;
        bool expires = l->session_ms > 0;

        link_login_drop(l);
        ch->login = NULL;
        ch->next_login_ns = 0; /* however short the session is, one call is sent in it */
        become_ready(ch);
        ch->next_login_ns = expires && ch->state != CLOSED ? next_ns : 0;
    }
}

static void log_in(struct link_channel *ch)
{
    enter_opening_step(ch, LOGGING_IN);
    ch->login = link_login_new(ch->client, ch->source, ch->address.name, on_login_step, ch);
}

static void take_versions(struct link_channel *ch, uint8_t *frame, size_t size)
{
    struct link_call call = {.api_key = API_API_VERSIONS};
    struct errmsg cause;
    bool ok = link_response_decode(&call, ch->correlation_id, frame, size, &cause);

    if (ok)
        link_versions_take(&ch->versions, call.response);
    link_call_release(&call);
    if (!ok)
        fail(ch, LINK_BAD_RESPONSE, cause.text);
    else if (has_sasl(ch))
        log_in(ch);
    else
        become_ready(ch);
}

/* ---- calls ---- */

/* Returns false if the call has failed without being sent. */
static bool send_call(struct link_channel *ch, struct link_call *call)
{
    struct errmsg cause, why;
    bool ok = link_versions_choose(&ch->versions, call, &cause);

    if (ok && !encode(ch, call->api_key, call->version, call->request)) {
        errmsg_set(&cause, "the request does not fit its version %d of %s; upgrade that broker",
                   call->version, api_find(call->api_key)->name);
        ok = false;
    }
    if (!ok) {
        name_broker(ch, cause.text, &why);
        link_client_finish(ch->client, call, LINK_UNSUPPORTED, &why);
        return false;
    }
    ch->state = ASKING;
    ch->sent_ns = now_ns(ch);
    ch->bytes_seen = 0;
    ch->link.options.answer_bytes_max = call->response_bytes_max;
    loop_timer_set(&ch->timer, ch->sent_ns + call->timeout_ns);
    peer_link_send(&ch->link);
    return true;
}

static void advance(struct link_channel *ch)
{
    while (ch->state == CLOSED || ch->state == READY) {
        struct link_call *call = first_call(ch);
        uint64_t now = now_ns(ch);

        if (call == NULL)
            loop_timer_set(&ch->timer, after_ms(MAX(now, ch->resume_ns), IDLE_MS));
        else if (now < ch->resume_ns)
            loop_timer_set(&ch->timer, ch->resume_ns);
        else if (ch->state == CLOSED)
            begin_opening(ch);
        else if (ch->next_login_ns != 0 && now >= ch->next_login_ns)
            log_in(ch);
        else if (!send_call(ch, call))
            continue;
        return;
    }
}

static void take_response(struct link_channel *ch, uint8_t *frame, size_t size)
{
    struct link_client *c = ch->client;
    struct link_call *call = first_call(ch);
    struct errmsg cause;

    call->frames = link_frames_ref(c->frames);
    call->frame_capacity = ch->frame_capacity;
    if (!link_response_decode(call, ch->correlation_id, frame, size, &cause)) {
        fail(ch, LINK_BAD_RESPONSE, cause.text);
        return;
    }
    if (call->api_key == API_METADATA && !c->is_local &&
        !link_brokers_take(&c->brokers, call->response, str_from(c->cluster_id), &cause)) {
        fail(ch, LINK_OTHER_CLUSTER, cause.text);
        return;
    }
    /* Any of the source's brokers may lead next, and the name server may be down by then. */
    for (int i = 0; call->api_key == API_METADATA && i < c->brokers.count; i++)
        loop_lookup(c->loop, &(struct lookup){.host = c->brokers.v[i].host});
    ch->resume_ns = after_ms(now_ns(ch), link_response_throttle_ms(call));
    ch->backoff_ms = 0;
    ch->has_served = true;
    link_client_finish(c, call, LINK_OK, NULL);
    become_ready(ch);
}

static uint8_t *new_frame(void *ctx, size_t size)
{
    struct link_channel *ch = ctx;

    return link_frames_take(ch->client->frames, size, &ch->frame_capacity);
}

static void on_frame(void *ctx, uint8_t *frame, size_t size)
{
    struct link_channel *ch = ctx;

    if (ch->state == ASKING) {
        take_response(ch, frame, size);
    } else if (ch->state == GREETING) {
        take_versions(ch, frame, size);
    } else if (ch->state == LOGGING_IN && !ch->login->is_away) {
        link_login_step(ch->login, frame, size);
    } else {
        free(frame);
        fail(ch, LINK_BAD_RESPONSE,
             "it sent a response without a request; check that this is a Kafka listener");
    }
}

/* Bytes that arrive extend the timeout, but a source cannot hold a call with a trickle. */
static void on_turn(void *ctx)
{
    struct link_channel *ch = ctx;

    if (ch->state != ASKING || ch->link.in == NULL || ch->link.in_have == ch->bytes_seen)
        return;
    ch->bytes_seen = ch->link.in_have;

    uint64_t earned_ns = after_ms(ch->sent_ns, (int64_t)(ch->bytes_seen / SLOWEST_BYTES_PER_MS));
    uint64_t now = now_ns(ch);

    loop_timer_set(&ch->timer, MIN(now, earned_ns) + first_call(ch)->timeout_ns);
}

/* ---- channels ---- */

static void channel_free(struct link_channel *ch)
{
    hang_up(ch);
    loop_timer_stop(&ch->timer);
    ioqueue_deinit(&ch->link.out);
    ioqueue_deinit(&ch->link.sending);
    list_remove(&ch->node);
    ch->client->channel_count--;
    free(ch);
}

static void on_timeout(struct link_channel *ch)
{
    struct errmsg why;

    if (ch->state == READING) {
        errmsg_set(&why, "on node %d, the file %s has not been read in time; check its disk",
                   ch->client->node->config->node_id, ch->client->file);
        fail_calls(ch, LINK_BAD_CONFIG, &why);
        return;
    }
    if (ch->state == LOGGING_IN && ch->login->is_away && ch->source->security.token != NULL) {
        fail(ch, LINK_REFUSED,
             "no OAuth token has arrived in time; check the token endpoint in the link's file");
        return;
    }
    if (ch->state == LOGGING_IN && ch->login->is_away && ch->source->security.kerberos != NULL) {
        fail(ch, LINK_REFUSED,
             "the KDC has not responded in time; check the realm's KDCs in krb5.conf");
        return;
    }
    ch->has_passed_over |= is_step_quick(ch) && !first_call(ch)->is_optional;
    errmsg_set(&why, "it did not respond to %s in time; check the broker and the network",
               ch->state == ASKING       ? api_find(first_call(ch)->api_key)->name
               : ch->state == LOGGING_IN ? "the login"
                                         : "a new connection");
    fail(ch, LINK_UNREACHABLE, why.text);
}

static void on_timer(struct loop_timer *t)
{
    struct link_channel *ch = CONTAINER_OF(t, struct link_channel, timer);

    if (ch->state != CLOSED && ch->state != READY)
        on_timeout(ch);
    else if (list_empty(&ch->calls) && now_ns(ch) >= after_ms(ch->resume_ns, IDLE_MS / 2))
        channel_free(ch);
    else
        advance(ch);
}

static struct link_channel *channel_new(struct link_client *c, const struct link_call *call)
{
    struct link_channel *ch = xcalloc(1, sizeof *ch);

    ch->client = c;
    ch->broker = call->broker;
    ch->number = call->channel;
    ch->layer.wrap = wrap;
    ch->tls = (struct tls_owner){.handshakes_of = handshakes_of, .on_failure = on_tls_failure};
    list_init(&ch->calls);
    loop_timer_init(&ch->timer, c->loop, on_timer);
    peer_link_init(&ch->link, &(struct peer_link_options){
                                  .env = c->node->env,
                                  .logger = c->node->logger,
                                  .loop = c->loop,
                                  .part = "link",
                                  .connect_timeout_ns = ns_of_ms(CONNECT_MS),
                                  .reserved_port = c->is_local ? c->node->config->reserved_port : 0,
                                  .layer = &ch->layer,
                                  .login = c->is_local ? c->node->sasl_login : NULL,
                                  .on_change = on_change,
                                  .on_own_frame = on_frame,
                                  .new_frame = new_frame,
                                  .on_turn = on_turn,
                                  .ctx = ch,
                              });
    list_push_back(&c->channels, &ch->node);
    c->channel_count++;
    return ch;
}

void link_channels_ask(struct link_client *c, struct link_call *call)
{
    struct link_channel *found = NULL;

    list_for_each (n, &c->channels) {
        struct link_channel *ch = list_entry(n, struct link_channel, node);

        if (ch->broker == call->broker && ch->number == call->channel) {
            found = ch;
            break;
        }
    }
    if (found == NULL && c->channel_count == CHANNELS_MAX) {
        link_client_finish(c, call, LINK_UNREACHABLE,
                           &(struct errmsg){"the link needs too many connections; lower "
                                            "link.connections"});
        return;
    }
    if (found == NULL)
        found = channel_new(c, call);
    list_push_back(&found->calls, &call->node);
    advance(found);
}

void link_channels_free(struct link_client *c, enum link_failure failure, const char *why)
{
    struct errmsg text;

    errmsg_set(&text, "%s", why);
    list_for_each_safe (n, &c->channels) {
        struct link_channel *ch = list_entry(n, struct link_channel, node);

        fail_calls(ch, failure, &text);
        channel_free(ch);
    }
}
