#include "broker/client/connection.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "broker/os/env_uv_resolver.h"
#include "broker/security/sasl_client.h"
#include "broker/tls/tls_context.h"
#include "protocol/wire/frame.h"

#define API_KEYS_MAX 128
#define DEFAULT_PORT 9092

struct connection {
    int fd;
    char host[sizeof((struct node_address *)NULL)->host];
    SSL *ssl; /* NULL: plaintext */
    struct tls_failure tls_failure;
    enum client_failure failure;
    const struct client_security *security;
    int64_t next_login_ms; /* 0: it has no SASL session that expires */
    int answer_ms;
    bool is_connecting; /* connections_open() waits for that */
    int32_t correlation_id;
    int16_t version_min[API_KEYS_MAX], version_max[API_KEYS_MAX]; /* max -1: not offered */
};

static int64_t now_ms(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

/* ---- addresses ---- */

bool node_addresses_add(struct node_addresses *l, struct str text)
{
    const char *colon = text.len > 0 ? memrchr(text.ptr, ':', (size_t)text.len) : NULL;
    const char *end = colon != NULL ? colon : text.ptr + text.len, *host = text.ptr;
    int32_t port = DEFAULT_PORT;
    struct node_address *to = &l->v[l->n];

    if (end - host > 2 && *host == '[' && end[-1] == ']') { /* [::1]:9092 */
        host++;
        end--;
    }
    if (text.len <= 0 || end == host || end - host >= (ptrdiff_t)sizeof to->host ||
        l->n == NODE_ADDRESSES_MAX)
        return false;
    if (colon != NULL &&
        (!parse_int32((struct str){colon + 1, (int32_t)(text.ptr + text.len - colon - 1)}, &port) ||
         port < 1 || port > 65535))
        return false;
    (void)snprintf(to->host, sizeof to->host, "%.*s", (int)(end - host), host);
    to->port = port;
    for (int i = 0; i < l->n; i++)
        if (strcmp(l->v[i].host, to->host) == 0 && l->v[i].port == port)
            return true; /* known */
    l->n++;
    return true;
}

bool node_addresses_add_list(struct node_addresses *l, struct str list, struct str *wrong)
{
    for (int32_t start = 0, end = 0; start <= list.len; start = end + 1) {
        int32_t port;

        for (end = start; end < list.len && list.ptr[end] != ',';)
            end++;
        if (end == start && l->n > 0) /* a comma at the end */
            continue;
        while (start < end && list.ptr[start] == ' ')
            start++;

        const char *scheme_end = memmem(list.ptr + start, (size_t)(end - start), "://", 3);

        if (scheme_end != NULL) /* Kafka's clients also ignore a listener's name */
            start = (int32_t)(scheme_end + 3 - list.ptr);
        *wrong = (struct str){list.ptr + start, end - start};
        if (parse_int32(*wrong, &port) || !node_addresses_add(l, *wrong))
            return false;
    }
    return true;
}

/* ---- the socket ---- */

static int answer_ms_of(const struct client_security *s)
{
    return s->inside != NULL ? s->inside->answer_ms : CLIENT_ANSWER_MS;
}

static struct pollfd cancellation_of(const struct client_security *s)
{
    return (struct pollfd){.fd = s->inside != NULL ? s->inside->cancel_fd : -1, .events = POLLIN};
}

/* A command that catches a signal finishes its request first. */
static int poll_until(struct pollfd *v, nfds_t count, int64_t deadline_ms)
{
    int ready;

    do
        ready = poll(v, count, (int)MAX(deadline_ms - now_ms(), 0));
    while (ready < 0 && errno == EINTR);
    return ready;
}

/* Returns false. */
static bool fail_with_errno(struct connection *c, int error, struct errmsg *why)
{
    c->failure = error == ECONNREFUSED                   ? CLIENT_REFUSED
                 : error == ECONNRESET || error == EPIPE ? CLIENT_CLOSED
                                                         : CLIENT_FAILED;
    errmsg_set(why, "%s", strerror(error));
    return false;
}

static bool wait_for(struct connection *c, short events, int64_t deadline_ms, struct errmsg *why)
{
    struct pollfd p[] = {{.fd = c->fd, .events = events}, cancellation_of(c->security)};

    if (now_ms() < deadline_ms && poll_until(p, 2, deadline_ms) > 0 && p[1].revents == 0)
        return true;
    c->failure = CLIENT_TIMED_OUT;
    errmsg_set(why, "the node did not respond in time");
    return false;
}

static bool finish_dial(struct connection *c, struct errmsg *why)
{
    socklen_t size = sizeof(int);
    int error = 0;

    c->is_connecting = false;
    if (getsockopt(c->fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0)
        error = errno;
    return error == 0 || fail_with_errno(c, error, why);
}

static bool dial(struct connection *c, const char *address, int port, bool waits,
                 struct errmsg *why)
{
    struct sockaddr_storage to;
    socklen_t to_size = resolver_socket_address(address, port, &to);

    if (c->fd >= 0) /* of the previous address */
        close(c->fd);
    c->fd = socket(to.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (c->fd < 0)
        return fail_with_errno(c, errno, why);
    /* Otherwise the first request after a TLS handshake waits 40 ms for a delayed ACK. */
    (void)setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (connect(c->fd, (const struct sockaddr *)&to, to_size) == 0)
        return true;
    if (errno != EINPROGRESS)
        return fail_with_errno(c, errno, why);
    c->is_connecting = !waits;
    return !waits ||
           (wait_for(c, POLLOUT, now_ms() + CLIENT_CONNECT_MS, why) && finish_dial(c, why));
}

static bool is_cancelled(const void *security)
{
    struct pollfd p = cancellation_of(security);

    return poll(&p, 1, 0) > 0;
}

/* To the first of its addresses that answers. It does not wait for the last one. */
static bool connect_to(struct connection *c, const char *host, int port, struct errmsg *why)
{
    const struct client_inside *inside = c->security->inside;
    bool ok = false;

    if (inside != NULL && port == inside->advertised_port &&
        strcmp(host, inside->advertised_host) == 0) {
        host = inside->bound_host;
        port = inside->bound_port;
    }

    struct resolver_query q = {
        .env = c->security->env, .host = host, .is_cancelled = is_cancelled, .ctx = c->security};
    const char *failure = resolver_find(&q);

    if (failure != NULL)
        errmsg_set(why, "%s", failure);
    for (int i = 0; i < q.count && !ok; i++)
        ok = dial(c, q.addresses[i].text, port, i + 1 < q.count, why);
    free(q.addresses);
    return ok;
}

/* After a call on `ssl` that did not succeed: the events to wait for, or 0 with `why`. */
static short tls_events(struct connection *c, int result, struct errmsg *why)
{
    int error = SSL_get_error(c->ssl, result);

    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE)
        return error == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT;
    c->failure = error == SSL_ERROR_ZERO_RETURN || error == SSL_ERROR_SYSCALL ||
                         ERR_GET_REASON(ERR_peek_error()) == SSL_R_UNEXPECTED_EOF_WHILE_READING
                     ? CLIENT_CLOSED
                     : CLIENT_FAILED;
    tls_explain_failure(c->ssl, &c->tls_failure);
    errmsg_set(why, "TLS: %.500s", c->tls_failure.why.text);
    return 0;
}

/* Sends `from`, or receives into `to` if that is not NULL. */
static bool transfer_by_tls(struct connection *c, const uint8_t *from, uint8_t *to, size_t size,
                            int64_t deadline_ms, struct errmsg *why)
{
    for (size_t done = 0, n = 0; done < size; done += n) {
        if (to != NULL ? SSL_read_ex(c->ssl, to + done, size - done, &n)
                       : SSL_write_ex(c->ssl, from + done, size - done, &n))
            continue;

        short events = tls_events(c, 0, why);

        if (events == 0 || !wait_for(c, events, deadline_ms, why))
            return false;
        n = 0;
    }
    return true;
}

static bool send_all(struct connection *c, const uint8_t *p, size_t size, int64_t deadline_ms,
                     struct errmsg *why)
{
    if (c->ssl != NULL)
        return transfer_by_tls(c, p, NULL, size, deadline_ms, why);
    while (size > 0) {
        ssize_t n = send(c->fd, p, size, MSG_NOSIGNAL);

        if (n < 0 && errno != EAGAIN && errno != EINTR)
            return fail_with_errno(c, errno, why);
        if (n < 0 && !wait_for(c, POLLOUT, deadline_ms, why))
            return false;
        p += MAX(n, 0);
        size -= (size_t)MAX(n, 0);
    }
    return true;
}

static bool receive_all(struct connection *c, uint8_t *p, size_t size, int64_t deadline_ms,
                        struct errmsg *why)
{
    if (c->ssl != NULL)
        return transfer_by_tls(c, NULL, p, size, deadline_ms, why);
    while (size > 0) {
        ssize_t n = recv(c->fd, p, size, 0);

        if (n == 0) {
            c->failure = CLIENT_CLOSED;
            errmsg_set(why, "the connection was closed");
            return false;
        }
        if (n < 0 && errno != EAGAIN && errno != EINTR)
            return fail_with_errno(c, errno, why);
        if (n < 0 && !wait_for(c, POLLIN, deadline_ms, why))
            return false;
        p += MAX(n, 0);
        size -= (size_t)MAX(n, 0);
    }
    return true;
}

/* ---- requests ---- */

static bool send_queue(struct connection *c, struct ioqueue *q, int64_t deadline_ms,
                       struct errmsg *why)
{
    for (size_t i = 0; i < q->count; i++) {
        const struct ioslice *s = ioqueue_at(q, i);

        if (!send_all(c, s->buf->ptr + s->offset, s->len, deadline_ms, why))
            return false;
    }
    ioqueue_consume(q, q->bytes_total);
    return true;
}

static bool send_request(struct connection *c, const struct api_desc *api, int16_t version,
                         const void *request, int64_t deadline_ms, struct errmsg *why)
{
    struct ioqueue q;
    bool ok;

    ioqueue_init(&q);
    ok = request_encode(api, version, ++c->correlation_id, STR_LIT("fluxmq"), request, &q) ==
         ERR_NONE;
    if (!ok) {
        c->failure = CLIENT_UNENCODABLE;
        errmsg_set(why, "the request cannot be encoded as %s version %d", api->name, version);
    }
    ok = ok && send_queue(c, &q, deadline_ms, why);
    ioqueue_deinit(&q);
    return ok;
}

/* The frame without its length, in the arena. */
static uint8_t *receive_frame(struct connection *c, struct arena *a, size_t *size,
                              int64_t deadline_ms, struct errmsg *why)
{
    uint8_t head[FRAME_LENGTH_SIZE], *frame;

    if (!receive_all(c, head, sizeof head, deadline_ms, why))
        return NULL;
    *size = load_be32(head);
    frame = *size <= CLIENT_ANSWER_SIZE_MAX ? arena_alloc(a, *size) : NULL;
    if (frame == NULL) {
        c->failure = CLIENT_TOO_LARGE;
        errmsg_set(why,
                   "the response claims %zu bytes, so this is not a Kafka listener; check the port",
                   *size);
        return NULL;
    }
    return receive_all(c, frame, *size, deadline_ms, why) ? frame : NULL;
}

static void *receive_response(struct connection *c, const struct api_desc *api, int16_t version,
                              int64_t deadline_ms, struct arena *a, struct errmsg *why)
{
    size_t size = 0, head = 0, body = 0;
    int32_t correlation_id = 0;
    uint8_t *frame = receive_frame(c, a, &size, deadline_ms, why);
    void *answer;

    if (frame == NULL)
        return NULL;
    answer = arena_alloc(a, api->response->size);
    if (answer != NULL &&
        response_header_read(api, version, frame, size, &correlation_id, &head) == ERR_NONE &&
        correlation_id == c->correlation_id &&
        codec_decode(api->response, version, frame + head, size - head, a, answer, &body) ==
            ERR_NONE &&
        body == size - head)
        return answer;
    errmsg_set(why, "the response to %s version %d cannot be decoded", api->name, version);
    return NULL;
}

static bool log_in(struct connection *c, struct errmsg *why)
{
    struct sasl_client *sasl = sasl_client_new_blocking(
        &c->security->login, client_security_token(c->security), c->security->key_cache);
    int64_t deadline_ms = now_ms() + answer_ms_of(c->security);
    struct errmsg cause = {""};
    struct ioqueue q;
    struct arena a;
    bool ok = true;

    sasl_client_use_kerberos(sasl, c->security->kerberos, c->host, c->security->cancelled);
    ioqueue_init(&q);
    arena_init(&a, CLIENT_ANSWER_SIZE_MAX);
    while (ok && !sasl_client_is_done(sasl)) {
        const uint8_t *frame = NULL;
        size_t size = 0;

        if (sasl_client_send(sasl, &q, &cause) == ERR_NONE &&
            send_queue(c, &q, deadline_ms, &cause))
            frame = receive_frame(c, &a, &size, deadline_ms, &cause);
        ok = frame != NULL &&
             sasl_client_receive(sasl, (struct bytes){frame, (int32_t)size}, &cause) == ERR_NONE;
    }
    if (sasl_client_was_refused(sasl))
        c->failure = CLIENT_LOGIN_REFUSED;
    if (!ok) {
        client_security_login_failed(c->security, &cause);
        errmsg_set(why, "the SASL login failed: %.480s", cause.text);
    }
    c->next_login_ms =
        sasl_client_session_ms(sasl) > 0 ? now_ms() + sasl_client_session_ms(sasl) / 2 : 0;
    arena_deinit(&a);
    ioqueue_deinit(&q);
    sasl_client_free(sasl);
    return ok;
}

/* A SASL listener answers ApiVersions, and closes the connection at the request after it. */
static void hint_at_sasl(struct connection *c, struct errmsg *why)
{
    struct errmsg cause = *why;

    if (c->correlation_id != 2 || security_protocol_has_sasl((int)c->security->protocol) ||
        c->failure != CLIENT_CLOSED)
        return;
    c->failure = CLIENT_NEEDS_SASL;
    errmsg_set(why, "%.300s; if the listener asks for SASL, pass a login in --command-config",
               cause.text);
}

enum client_failure connection_failure(const struct connection *c)
{
    return c->failure;
}

void *connection_ask(struct connection *c, int16_t api_key, const void *request, struct arena *a,
                     struct errmsg *why)
{
    const struct api_desc *api = api_find(api_key);

    c->failure = CLIENT_FAILED;
    if (!connection_has(c, api_key)) {
        errmsg_set(why, "the node supports no version of %s that this program knows", api->name);
        return NULL;
    }

    if (c->next_login_ms != 0 && now_ms() >= c->next_login_ms && !log_in(c, why))
        return NULL;

    int16_t version = to_int16_checked(MIN(api->version_max_stable, c->version_max[api_key]));
    int64_t deadline_ms = now_ms() + c->answer_ms;

    if (!send_request(c, api, version, request, deadline_ms, why))
        return NULL;

    void *response = receive_response(c, api, version, deadline_ms, a, why);

    if (response == NULL)
        hint_at_sasl(c, why);
    return response;
}

/* ---- opening ---- */

/* Sends ApiVersions in version 0, which every server supports. If a TLS handshake must come first,
 * it goes as far as it can without waiting for the node, and is called again when that has
 * responded. */
static bool ask_for_versions(struct connection *c, struct errmsg *why)
{
    const struct api_desc *api = api_find(API_API_VERSIONS);
    int64_t deadline_ms = now_ms() + answer_ms_of(c->security);
    struct api_versions_request q;
    int result;

    while (c->ssl != NULL && (result = SSL_do_handshake(c->ssl)) != 1) {
        short events = tls_events(c, result, why);

        if (events != POLLOUT || !wait_for(c, POLLOUT, deadline_ms, why))
            return events == POLLIN;
    }
    codec_init(api->request, &q);
    /* A node that has refused our certificate may have closed already. Its alert says more. */
    return send_request(c, api, 0, &q, deadline_ms, why) || c->ssl != NULL;
}

static void give_up(struct connection_opening *o)
{
    o->failure = o->client->failure;
    connection_close(o->client);
    o->client = NULL;
}

static void begin_opening(const struct client_security *security, struct connection_opening *o)
{
    struct connection *c = xcalloc(1, sizeof *c);

    *c = (struct connection){.fd = -1, .security = security, .answer_ms = answer_ms_of(security)};
    memcpy(c->host, o->address.host, sizeof c->host);
    o->client = c;
    o->may_repeat = false;
    if (security->inside != NULL && security->inside->is_unreachable != NULL &&
        security->inside->is_unreachable(security->inside->ctx, o->address.host, o->address.port,
                                         &o->why)) {
        give_up(o);
        return;
    }

    bool ok = connect_to(c, o->address.host, o->address.port, &o->why);

    if (ok && security->tls != NULL) {
        c->ssl = tls_context_open(security->tls, o->address.host, &c->tls_failure);
        CHECK(SSL_set_fd(c->ssl, c->fd) == 1);
    }
    c->failure = ok ? CLIENT_FAILED : c->failure; /* an earlier address may have failed */
    if (!ok || (!c->is_connecting && !ask_for_versions(c, &o->why)))
        give_up(o);
}

/* All connects share one deadline, so that several dead machines cost one timeout. */
static void finish_connecting(const struct client_security *security, struct connection_opening *v,
                              int count)
{
    int64_t deadline_ms = now_ms() + CLIENT_CONNECT_MS;

    for (struct connection_opening *o = v; o < v + count; o++) {
        struct connection *c = o->client;

        if (c == NULL || !c->is_connecting)
            continue;

        struct pollfd p[] = {{.fd = c->fd, .events = POLLOUT}, cancellation_of(security)};

        if (poll_until(p, 2, deadline_ms) <= 0 || p[1].revents != 0) {
            c->failure = CLIENT_TIMED_OUT;
            errmsg_set(&o->why, "the node did not respond in time");
            give_up(o);
        } else if (!finish_dial(c, &o->why) || !ask_for_versions(c, &o->why)) {
            give_up(o);
        }
    }
}

static bool learn_versions(struct connection *c, int64_t deadline_ms, struct errmsg *why)
{
    const struct api_versions_response *r;
    struct arena a;

    memset(c->version_max, -1, sizeof c->version_max);
    arena_init(&a, CLIENT_ANSWER_SIZE_MAX);
    r = receive_response(c, api_find(API_API_VERSIONS), 0, deadline_ms, &a, why);
    for (int32_t i = 0; r != NULL && i < r->api_keys.n; i++) {
        const struct api_versions_response_api_version *v = &r->api_keys.v[i];

        if (v->api_key < 0 || v->api_key >= API_KEYS_MAX)
            continue;
        c->version_min[v->api_key] = v->min_version;
        c->version_max[v->api_key] = v->max_version;
    }
    arena_deinit(&a);
    return r != NULL;
}

/* A listener closes the connection of a client that has the wrong security protocol. */
static void give_up_with_hint(struct connection_opening *o)
{
    struct errmsg cause = o->why;

    if (o->client->failure == CLIENT_CLOSED)
        errmsg_set(&o->why,
                   "%.250s; %s; a node also closes new connections at its limit of connections or "
                   "file descriptors",
                   cause.text,
                   o->client->ssl != NULL
                       ? "check that the listener uses TLS, and see the node's log"
                       : "if the listener uses TLS, pass --command-config with "
                         "security.protocol=SSL or SASL_SSL");
    give_up(o);
}

static void give_up_login(struct connection_opening *o)
{
    o->may_repeat = o->client->failure == CLIENT_CLOSED &&
                    sasl_mechanism_is_scram(o->client->security->login.mechanism);
    give_up(o);
}

static void open_once(const struct client_security *security, struct connection_opening *v,
                      int count, int grace_ms, int answer_ms)
{
    struct pollfd waiting[NODE_ADDRESSES_MAX + 1]; /* poll() skips an entry whose fd is negative */
    int left = 0;

    CHECK(count <= NODE_ADDRESSES_MAX);
    (void)client_security_token(
        security); /* so that a slow provider does not use up the nodes' time */
    for (int i = 0; i < count; i++)
        begin_opening(security, &v[i]);
    finish_connecting(security, v, count);
    for (int i = 0; i < count; i++) {
        waiting[i] =
            (struct pollfd){.fd = v[i].client != NULL ? v[i].client->fd : -1, .events = POLLIN};
        left += v[i].client != NULL;
    }

    int64_t began_ms = now_ms(), deadline_ms = began_ms + answer_ms;

    waiting[count] = cancellation_of(security);
    while (left > 0 && poll_until(waiting, (nfds_t)count + 1, deadline_ms) > 0 &&
           waiting[count].revents == 0) {
        for (int i = 0; i < count; i++) {
            if (waiting[i].revents == 0)
                continue;

            struct connection *c = v[i].client;
            bool has_asked = c->correlation_id > 0;

            if (!has_asked && ask_for_versions(c, &v[i].why))
                continue;
            waiting[i].fd = -1;
            left--;
            v[i].took_ms = now_ms() - began_ms;
            if (!has_asked || !learn_versions(c, deadline_ms, &v[i].why))
                give_up_with_hint(&v[i]);
            else if (security_protocol_has_sasl((int)security->protocol) && !log_in(c, &v[i].why))
                give_up_login(&v[i]);
            else
                deadline_ms = MIN(deadline_ms, now_ms() + grace_ms);
        }
    }
    for (int i = 0; i < count; i++) {
        if (waiting[i].fd < 0)
            continue;
        v[i].client->failure = CLIENT_NOT_SERVING;
        errmsg_set(
            &v[i].why,
            "the node accepts connections but does not serve yet, or it hangs; "
            "if it is starting, its log says what it waits for, such as a "
            "majority of the voters or free disk space; it may also have no free file descriptor");
        give_up(&v[i]);
    }
}

/* If a SCRAM credential is replaced during the exchange, the node closes the connection without an
 * error. Only a second login shows whether the password is still right. */
static void open_all(const struct client_security *security, struct connection_opening *v,
                     int count, int grace_ms, int answer_ms)
{
    open_once(security, v, count, grace_ms, answer_ms);
    for (int i = 0; i < count; i++)
        if (v[i].may_repeat)
            open_once(security, &v[i], 1, grace_ms, answer_ms);
}

/* An older node lacks the reserved port, and a firewall may close it. */
void connections_open(const struct client_security *security, struct connection_opening *v,
                      int count, int grace_ms, int answer_ms)
{
    if (security->reserved_port == 0 || count == 0) {
        open_all(security, v, count, grace_ms, answer_ms);
        return;
    }

    struct connection_opening *again = xcalloc((size_t)count, sizeof *again);
    int left = 0;

    for (int i = 0; i < count; i++) {
        again[i] = v[i];
        v[i].address.port = security->reserved_port;
    }
    open_all(security, v, count, grace_ms, answer_ms);
    for (int i = 0; i < count; i++) {
        v[i].address = again[i].address;
        if (v[i].client == NULL)
            again[left++] = again[i];
    }
    open_all(security, again, left, grace_ms, answer_ms);
    for (int i = 0, k = 0; i < count; i++)
        if (v[i].client == NULL)
            v[i] = again[k++];
    free(again);
}

void connection_set_timeout(struct connection *c, int answer_ms)
{
    c->answer_ms = answer_ms;
}

void connection_close(struct connection *c)
{
    if (c == NULL)
        return;
    SSL_free(c->ssl);
    if (c->fd >= 0)
        close(c->fd);
    free(c);
}

bool connection_has(const struct connection *c, int16_t api_key)
{
    const struct api_desc *api = api_find(api_key);

    return api != NULL && api_key < API_KEYS_MAX && c->version_max[api_key] >= api->version_min &&
           c->version_min[api_key] <= api->version_max_stable;
}

int connection_version(const struct connection *c, int16_t api_key)
{
    return connection_has(c, api_key)
               ? MIN(c->version_max[api_key], api_find(api_key)->version_max_stable)
               : -1;
}

void connection_limit(struct connection *c, int16_t api_key, int16_t version)
{
    if (c->version_max[api_key] > version)
        c->version_max[api_key] = version;
}
