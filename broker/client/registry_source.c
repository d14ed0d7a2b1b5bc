#include "broker/client/registry_source.h"

#include <stdlib.h>
#include <strings.h>

#include "broker/client/router.h"
#include "broker/os/clock.h"
#include "broker/os/http_client.h"

static bool starts_with(struct str text, const char *prefix)
{
    return text.len >= (int32_t)strlen(prefix) &&
           strncasecmp(text.ptr, prefix, strlen(prefix)) == 0;
}

bool registry_source_is_https(struct str url)
{
    return starts_with(url, "https://");
}

enum registry_url registry_source_check_url(struct str *url)
{
    if (url->len > 0 && memchr(url->ptr, '@', (size_t)url->len) != NULL)
        return REGISTRY_URL_HAS_LOGIN;
    if (!starts_with(*url, "http://") && !registry_source_is_https(*url))
        return REGISTRY_URL_MALFORMED;
    for (int32_t i = 0; i < url->len; i++)
        if ((unsigned char)url->ptr[i] <= ' ' || strchr("?#,", url->ptr[i]) != NULL)
            return REGISTRY_URL_MALFORMED;
    while (url->ptr[url->len - 1] == '/')
        url->len--;
    return REGISTRY_URL_VALID;
}

static SSL *open_tls(void *ctx, const char *host)
{
    struct registry_source *s = ctx;

    return tls_context_open(s->tls, host, &s->tls_failure);
}

static bool is_busy(int status)
{
    return status == 408 || status == 429 || (status >= 500 && status != 501);
}

static void add_hint(const struct registry_source *s, const struct http_result *r,
                     struct errmsg *why)
{
    const struct errmsg cause = *why;
    bool has_tls = registry_source_is_https(s->url);

    if (r->is_certificate_refused)
        errmsg_set(why, "%.300s; check the URL's host, and name the certificates to trust with %s",
                   cause.text, s->trust_setting);
    else if (r->may_have_other_scheme && !s->has_responded)
        errmsg_set(why,
                   "the port accepts connections, but has not responded in %s; if it serves %s, "
                   "start the URL with %s",
                   has_tls ? "HTTPS" : "HTTP", has_tls ? "plain HTTP" : "HTTPS",
                   has_tls ? "http://" : "https://");
}

static enum err get(struct registry_source *s, const char *url, struct http_result *out,
                    struct errmsg *why)
{
    struct admin_retry retry = {.deadline_ms = clock_now_ms() + s->retry_ms};
    const struct http_call call = {.url = url,
                                   .authorization = s->authorization,
                                   .timeout_ms = s->timeout_ms,
                                   .cancelled = s->cancelled,
                                   .env = s->env,
                                   .body_bytes_max = REGISTRY_SOURCE_RESPONSE_BYTES_MAX,
                                   .open_tls = open_tls,
                                   .ctx = s};

    for (;;) {
        enum err e = http_client_call(&call, out, why);

        if (e != ERR_NONE)
            add_hint(s, out, why);
        s->has_responded |= e == ERR_NONE || out->is_malformed;
        if (!(e == ERR_NONE ? is_busy(out->status) : s->has_responded && !out->is_malformed) ||
            !admin_retry(&retry))
            return e;
        free(out->body);
    }
}

static enum err call(void *ctx, const struct registry_request *q, struct arena *a,
                     struct registry_reply *out, struct errmsg *why)
{
    struct registry_source *s = ctx;
    struct str url = arena_printf(a, "%.*s%.*s", STR_ARG(s->url), STR_ARG(q->target));
    struct http_result result = {0};
    enum err e = ERR_INVALID_REQUEST;

    CHECK(strcmp(q->method, "GET") == 0);
    if (!str_is_null(url) && get(s, url.ptr, &result, why) != ERR_NONE)
        return ERR_CLOSED;
    if (result.status >= 300 && result.status < 400)
        errmsg_set(why, "it redirects the request; give the final URL");
    else if (result.status == 401 && s->authorization != NULL)
        errmsg_set(why, "it refuses the credentials (HTTP status 401)");
    else if (result.status == 401)
        errmsg_set(why, "it asks for credentials; give %s (HTTP status 401)", s->login_setting);
    else if (result.body == NULL ||
             !arena_str(a, (struct str){result.body, (int32_t)result.size}, &out->body))
        errmsg_set(why, "its response needs too much memory");
    else
        e = ERR_NONE;
    out->status = e == ERR_NONE ? result.status : 0;
    free(result.body);
    return e;
}

struct registry_client registry_source_client(struct registry_source *s)
{
    return (struct registry_client){call, s};
}
