#include "broker/client/connection.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "broker/security/sasl_client.h"
#include "broker/tls/tls_context.h"
#include "protocol/wire/frame.h"

#define API_KEYS_MAX 128
#define DEFAULT_PORT 9092

struct connection {
    int fd;
    SSL *ssl; /* NULL: plaintext */
    struct tls_failure failure;
    const struct client_security *security;
    int64_t next_login_ms; /* 0: it has no SASL session that expires */
    int answer_ms;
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

bool node_addresses_parse(struct node_addresses *l, const char *list)
{
    for (const char *end; *list != '\0'; list = *end == ',' ? end + 1 : end) {
        end = strchrnul(list, ',');
        if (!node_addresses_add(l, (struct str){list, (int32_t)(end - list)}))
            return false;
    }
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

static bool wait_for(const struct client_security *s, int fd, short events, int64_t deadline_ms,
                     struct errmsg *why)
{
    struct pollfd p[] = {{.fd = fd, .events = events}, cancellation_of(s)};

    if (now_ms() < deadline_ms && poll_until(p, 2, deadline_ms) > 0 && p[1].revents == 0)
        return true;
    errmsg_set(why, "the node did not respond in time");
    return false;
}

static int dial(const struct client_security *s, const struct addrinfo *to, struct errmsg *why)
{
    int fd = socket(to->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    socklen_t size = sizeof(int);
    int failure = 0;

    /* Otherwise the first request after a TLS handshake waits 40 ms for a delayed ACK. */
    if (fd >= 0)
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, size);
    if (fd >= 0 && connect(fd, to->ai_addr, to->ai_addrlen) == 0)
        return fd;
    failure = errno;
    if (fd >= 0 && failure == EINPROGRESS) {
        if (!wait_for(s, fd, POLLOUT, now_ms() + CLIENT_CONNECT_MS, why)) {
            close(fd);
            return -1;
        }
        if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &failure, &size) == 0 && failure == 0)
            return fd;
    }
    errmsg_set(why, "%s", strerror(failure));
    if (fd >= 0)
        close(fd);
    return -1;
}

/* To the first of its addresses that answers. */
static int connect_to(const struct client_security *s, const char *host, int port,
                      struct errmsg *why)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found = NULL;
    char service[16];
    int fd = -1;

    if (s->inside != NULL && port == s->inside->advertised_port &&
        strcmp(host, s->inside->advertised_host) == 0) {
        host = s->inside->bound_host;
        port = s->inside->bound_port;
    }
    (void)snprintf(service, sizeof service, "%d", port);

    int e = getaddrinfo(host, service, &hints, &found);

    if (e != 0) {
        errmsg_set(why, "%s", gai_strerror(e));
        return -1;
    }
    for (const struct addrinfo *to = found; to != NULL && fd < 0; to = to->ai_next)
        fd = dial(s, to, why);
    freeaddrinfo(found);
    return fd;
}

/* After a call on `ssl` that did not succeed: the events to wait for, or 0 with `why`. */
static short tls_events(struct connection *c, int result, struct errmsg *why)
{
    int error = SSL_get_error(c->ssl, result);

    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE)
        return error == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT;
    tls_explain_failure(c->ssl, &c->failure);
    errmsg_set(why, "TLS: %.500s", c->failure.why.text);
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

        if (events == 0 || !wait_for(c->security, c->fd, events, deadline_ms, why))
            return false;
        n = 0;
    }
    return true;
}

static bool send_all(struct connection *c, const uint8_t *p, size_t size, int64_t deadline_ms,
                     struct errmsg *why)
{
    int fd = c->fd;

    if (c->ssl != NULL)
        return transfer_by_tls(c, p, NULL, size, deadline_ms, why);
    while (size > 0) {
        ssize_t n = send(fd, p, size, MSG_NOSIGNAL);

        if (n < 0 && errno != EAGAIN && errno != EINTR) {
            errmsg_set(why, "%s", strerror(errno));
            return false;
        }
        if (n < 0 && !wait_for(c->security, fd, POLLOUT, deadline_ms, why))
            return false;
        p += MAX(n, 0);
        size -= (size_t)MAX(n, 0);
    }
    return true;
}

static bool receive_all(struct connection *c, uint8_t *p, size_t size, int64_t deadline_ms,
                        struct errmsg *why)
{
    int fd = c->fd;

    if (c->ssl != NULL)
        return transfer_by_tls(c, NULL, p, size, deadline_ms, why);
    while (size > 0) {
        ssize_t n = recv(fd, p, size, 0);

        if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) {
            errmsg_set(why, "%s", n == 0 ? "the connection was closed" : strerror(errno));
            return false;
        }
        if (n < 0 && !wait_for(c->security, fd, POLLIN, deadline_ms, why))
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
    if (!ok)
        errmsg_set(why, "the request cannot be encoded as %s version %d", api->name, version);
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

static bool was_closed(const struct errmsg *why)
{
    return strstr(why->text, "closed") != NULL || strstr(why->text, "reset") != NULL;
}

/* A SASL listener answers ApiVersions, and closes the connection at the request after it. */
static void hint_at_sasl(const struct connection *c, struct errmsg *why)
{
    struct errmsg cause = *why;

    if (c->correlation_id == 2 && !security_protocol_has_sasl((int)c->security->protocol) &&
        was_closed(&cause))
        errmsg_set(why, "%.300s; if the listener asks for SASL, pass a login in --command-config",
                   cause.text);
}

void *connection_ask(struct connection *c, int16_t api_key, const void *request, struct arena *a,
                     struct errmsg *why)
{
    const struct api_desc *api = api_find(api_key);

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

        if (events != POLLOUT || !wait_for(c->security, c->fd, POLLOUT, deadline_ms, why))
            return events == POLLIN;
    }
    codec_init(api->request, &q);
    /* A node that has refused our certificate may have closed already. Its alert says more. */
    return send_request(c, api, 0, &q, deadline_ms, why) || c->ssl != NULL;
}

static struct connection *begin_opening(const struct client_security *security,
                                        struct connection_opening *o)
{
    int fd = connect_to(security, o->address.host, o->address.port, &o->why);
    struct connection *c;

    if (fd < 0)
        return NULL;
    c = xcalloc(1, sizeof *c);
    c->fd = fd;
    c->security = security;
    c->answer_ms = answer_ms_of(security);
    if (security->tls != NULL) {
        c->ssl = tls_context_open(security->tls, o->address.host, &c->failure);
        CHECK(SSL_set_fd(c->ssl, fd) == 1);
    }
    if (ask_for_versions(c, &o->why))
        return c;
    connection_close(c);
    return NULL;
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

static void give_up(struct connection_opening *o)
{
    connection_close(o->client);
    o->client = NULL;
}

/* A listener closes the connection of a client that has the wrong security protocol. */
static void give_up_with_hint(struct connection_opening *o)
{
    struct errmsg cause = o->why;

    if (was_closed(&cause))
        errmsg_set(&o->why, "%.300s; %s", cause.text,
                   o->client->ssl != NULL
                       ? "check that the listener uses TLS, and see the node's log"
                       : "if the listener uses TLS, pass --command-config with "
                         "security.protocol=SSL or SASL_SSL");
    give_up(o);
}

void connections_open(const struct client_security *security, struct connection_opening *v,
                      int count, int grace_ms)
{
    connections_open_within(security, v, count, grace_ms, answer_ms_of(security));
}

void connections_open_within(const struct client_security *security, struct connection_opening *v,
                             int count, int grace_ms, int answer_ms)
{
    struct pollfd waiting[NODE_ADDRESSES_MAX + 1]; /* poll() skips an entry whose fd is negative */
    int left = 0;

    CHECK(count <= NODE_ADDRESSES_MAX);
    (void)client_security_token(
        security); /* so that a slow provider does not use up the nodes' time */
    for (int i = 0; i < count; i++) {
        v[i].client = begin_opening(security, &v[i]);
        waiting[i] =
            (struct pollfd){.fd = v[i].client != NULL ? v[i].client->fd : -1, .events = POLLIN};
        left += v[i].client != NULL;
    }

    int64_t deadline_ms = now_ms() + answer_ms;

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
            if (!has_asked || !learn_versions(c, deadline_ms, &v[i].why))
                give_up_with_hint(&v[i]);
            else if (security_protocol_has_sasl((int)security->protocol) && !log_in(c, &v[i].why))
                give_up(&v[i]);
            else
                deadline_ms = MIN(deadline_ms, now_ms() + grace_ms);
        }
    }
    for (int i = 0; i < count; i++) {
        if (waiting[i].fd < 0)
            continue;
        errmsg_set(&v[i].why, "the node accepts connections but does not serve yet, or it hangs; "
                              "if it is starting, its log says what it waits for");
        give_up(&v[i]);
    }
}

struct connection *connection_open(const struct client_security *security, const char *host,
                                   int port, struct errmsg *why)
{
    struct connection_opening o = {.address.port = port};

    (void)snprintf(o.address.host, sizeof o.address.host, "%s", host);
    connections_open(security, &o, 1, 0);
    if (o.client == NULL)
        *why = o.why;
    return o.client;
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
    close(c->fd);
    free(c);
}

bool connection_has(const struct connection *c, int16_t api_key)
{
    const struct api_desc *api = api_find(api_key);

    return api != NULL && api_key < API_KEYS_MAX && c->version_max[api_key] >= api->version_min &&
           c->version_min[api_key] <= api->version_max_stable;
}

void connection_limit(struct connection *c, int16_t api_key, int16_t version)
{
    if (c->version_max[api_key] > version)
        c->version_max[api_key] = version;
}
