#include "broker/http/http_registry_request.h"

#include <event2/buffer.h>
#include <event2/http.h>
#include <event2/keyvalq_struct.h>
#include <strings.h>

#include "broker/console/console_hosts.h"

#define HTTP_FORBIDDEN     403
#define HTTP_URI_TOO_LONG  414
#define HTTP_BAD_TYPE      415
#define HTTP_UNPROCESSABLE 422
#define SCHEMA_TOO_LARGE   42209

/* The API's own type comes first. */
static const char *const json_types[] = {REGISTRY_CONTENT_TYPE,
                                         "application/vnd.schemaregistry+json", "application/json"};

struct head {
    const char *host, *content_type, *length, *encoding, *origin, *fetch_site, *content_encoding;
    bool is_ambiguous;
};

static bool is_read(const struct evhttp_request *r)
{
    return (evhttp_request_get_command(r) & (EVHTTP_REQ_GET | EVHTTP_REQ_HEAD)) != 0;
}

static struct head head_of(struct evhttp_request *r)
{
    struct head h = {.is_ambiguous = false};

    for (const struct evkeyval *k = evhttp_request_get_input_headers(r)->tqh_first; k != NULL;
         k = k->next.tqe_next) {
        const char **field = strcasecmp(k->key, "Host") == 0                ? &h.host
                             : strcasecmp(k->key, "Content-Length") == 0    ? &h.length
                             : strcasecmp(k->key, "Transfer-Encoding") == 0 ? &h.encoding
                                                                            : NULL;

        if (field != NULL) {
            h.is_ambiguous |= *field != NULL;
            *field = k->value;
        } else if (strcasecmp(k->key, "Content-Type") == 0) {
            h.content_type = k->value;
        } else if (strcasecmp(k->key, "Content-Encoding") == 0) {
            h.content_encoding = k->value;
        } else if (strcasecmp(k->key, "Origin") == 0) {
            h.origin = k->value;
        } else if (strcasecmp(k->key, "Sec-Fetch-Site") == 0) {
            h.fetch_site = k->value;
        }
        h.is_ambiguous |= strpbrk(k->key, " \t") != NULL;
    }
    return h;
}

/* A proxy and libevent must agree on where a request ends (RFC 9112, 6.3). libevent takes the body
 * of a HEAD for the next request, and ignores every transfer coding other than "chunked". */
static bool has_clear_end(const struct evhttp_request *r, const struct head *h)
{
    bool has_length = h->length != NULL && strcmp(h->length, "0") != 0;

    if (h->is_ambiguous ||
        (h->length != NULL && h->length[strspn(h->length, "0123456789")] != '\0'))
        return false;
    if (evhttp_request_get_command(r) == EVHTTP_REQ_HEAD)
        return !has_length && h->encoding == NULL;
    return h->encoding == NULL || (h->length == NULL && strcasecmp(h->encoding, "chunked") == 0);
}

/* Whether the header's value is `name`, alone or followed by one of the characters in `ends`. */
static bool begins_with_word(const char *value, const char *name, const char *ends)
{
    size_t size = strlen(name);

    return strncasecmp(value, name, size) == 0 && strchr(ends, value[size]) != NULL;
}

static bool is_json(const char *type)
{
    for (size_t i = 0; i < ARRAY_COUNT(json_types); i++)
        if (begins_with_word(type, json_types[i], "; \t"))
            return true;
    return begins_with_word(type, "application/octet-stream", "; \t"); /* as Confluent does */
}

static bool names_node(const struct config *c, const char *host)
{
    return host == NULL || begins_with_word(host, c->registry.host, ":") ||
           console_host_is_allowed(c, true, host);
}

static struct http_refusal refusal(int status, const char *message)
{
    return (struct http_refusal){.status = status, .message = message};
}

static struct http_refusal check_sender(const struct evhttp_request *r, const struct head *h,
                                        const struct config *loopback)
{
    bool is_of_other_site = h->fetch_site != NULL && strcmp(h->fetch_site, "none") != 0 &&
                            strcmp(h->fetch_site, "same-origin") != 0;

    if (!is_read(r) && (h->origin != NULL || is_of_other_site))
        return refusal(HTTP_FORBIDDEN, "Web pages may not change the schema registry. A proxy that "
                                       "allows it must remove the Origin header.");
    if (loopback != NULL && !names_node(loopback, h->host))
        return refusal(HTTP_FORBIDDEN, "The Host header does not name this node. Use localhost, or "
                                       "add the name to console.allowed.hosts.");
    return refusal(0, NULL);
}

static struct http_refusal check_body(struct evhttp_request *r, const struct head *h)
{
    size_t size = evbuffer_get_length(evhttp_request_get_input_buffer(r));

    if (size > REGISTRY_BODY_BYTES_MAX)
        return (struct http_refusal){.status = HTTP_UNPROCESSABLE,
                                     .code = SCHEMA_TOO_LARGE,
                                     .message =
                                         "The request is too large. A schema may have 1 MiB, "
                                         "and the body of a request 3 MiB."};
    if ((evhttp_request_get_command(r) & (EVHTTP_REQ_POST | EVHTTP_REQ_PUT)) == 0)
        return refusal(0, NULL);
    if (h->content_type != NULL && !is_json(h->content_type))
        return refusal(HTTP_BAD_TYPE,
                       "The Content-Type must be " REGISTRY_CONTENT_TYPE " or application/json.");
    if (h->content_encoding != NULL && strcasecmp(h->content_encoding, "identity") != 0)
        return refusal(HTTP_BAD_TYPE, "The body must not be compressed.");
    return refusal(0, NULL);
}

struct http_refusal http_registry_check(struct evhttp_request *r, const struct config *loopback)
{
    const int methods =
        EVHTTP_REQ_GET | EVHTTP_REQ_HEAD | EVHTTP_REQ_POST | EVHTTP_REQ_PUT | EVHTTP_REQ_DELETE;
    const struct head h = head_of(r);

    if (((int)evhttp_request_get_command(r) & methods) == 0)
        return (struct http_refusal){.status = HTTP_BADMETHOD,
                                     .message =
                                         "The method must be GET, HEAD, POST, PUT or DELETE.",
                                     .closes = true};
    if (!has_clear_end(r, &h))
        return (struct http_refusal){
            .status = HTTP_BADREQUEST,
            .message = "The headers are repeated or malformed, or disagree on the body's length.",
            .closes = true};
    if (http_registry_target(r).len > REGISTRY_TARGET_BYTES_MAX)
        return refusal(HTTP_URI_TOO_LONG, "The path and the query may have 8192 bytes together.");

    struct http_refusal of_sender = check_sender(r, &h, loopback);

    return of_sender.status != 0 ? of_sender : check_body(r, &h);
}

enum registry_method http_registry_method(const struct evhttp_request *r)
{
    enum evhttp_cmd_type method = evhttp_request_get_command(r);

    return is_read(r)                  ? REGISTRY_GET
           : method == EVHTTP_REQ_POST ? REGISTRY_POST
           : method == EVHTTP_REQ_PUT  ? REGISTRY_PUT
                                       : REGISTRY_DELETE;
}

/* A client that expects a proxy sends the whole URL (RFC 9112, 3.2.2). */
struct str http_registry_target(const struct evhttp_request *r)
{
    const char *target = evhttp_request_get_uri(r);
    const char *authority = target[0] != '/' ? strstr(target, "://") : NULL;

    return str_from(authority != NULL ? authority + 3 + strcspn(authority + 3, "/?") : target);
}

const char *http_registry_response_type(struct evhttp_request *r)
{
    const char *accept = evhttp_find_header(evhttp_request_get_input_headers(r), "Accept");

    for (size_t i = 0; accept != NULL && i < ARRAY_COUNT(json_types); i++)
        if (strcasestr(accept, json_types[i]) != NULL)
            return json_types[i];
    return REGISTRY_CONTENT_TYPE;
}
