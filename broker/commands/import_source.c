#include "broker/commands/import_source.h"

#include <stdlib.h>
#include <strings.h>

#include "broker/cli/terminal.h"
#include "broker/client/router.h"
#include "broker/commands/text_file.h"
#include "broker/config/config_keys.h"
#include "broker/os/http_client.h"
#include "protocol/base/base64.h"

#define SECRET_BYTES_MAX 65536

/* ---- options ---- */

static bool read_url(struct import_source *s)
{
    struct admin *a = s->cli->admin;
    const char *url = cli_flag(s->cli, "--from");

    s->url = str_from(url);
    if (url == NULL)
        admin_fail(a, EXIT_USAGE, "name the source with --from URL");
    else if (strchr(url, '@') != NULL)
        admin_fail(a, EXIT_USAGE,
                   "--from: the URL must not hold credentials; give --from-user and "
                   "--from-password-file");
    else if ((strncasecmp(url, "http://", 7) != 0 && strncasecmp(url, "https://", 8) != 0) ||
             strpbrk(url, "?#, ") != NULL)
        admin_fail(a, EXIT_USAGE,
                   "--from: expected one URL without a query, such as http://registry:8081");
    while (s->url.len > 0 && s->url.ptr[s->url.len - 1] == '/')
        s->url.len--;
    return a->failure == EXIT_OK;
}

/* The first line of the flag's file. It is null after a failure. */
static struct str read_secret(struct cli *cli, const char *flag)
{
    struct errmsg why;
    struct str text;

    if (!text_file_read(cli->admin->arena, cli_flag(cli, flag), SECRET_BYTES_MAX, &text, &why)) {
        admin_fail(cli->admin, EXIT_USAGE, "%s: %s", flag, why.text);
        return STR_NULL;
    }

    const char *end = text.len > 0 ? memchr(text.ptr, '\n', (size_t)text.len) : NULL;

    text.len = end != NULL ? (int32_t)(end - text.ptr) : text.len;
    if (text.len == 0)
        admin_fail(cli->admin, EXIT_USAGE, "%s: the first line of the file is empty", flag);
    return text.len > 0 ? text : STR_NULL;
}

static bool read_token(struct import_source *s)
{
    struct str token = read_secret(s->cli, "--from-token-file");

    while (token.len > 0 && token.ptr[token.len - 1] == ' ')
        token.len--;
    for (int32_t i = 0; i < token.len; i++) {
        if ((unsigned char)token.ptr[i] <= ' ' || (unsigned char)token.ptr[i] > '~') {
            admin_fail(s->cli->admin, EXIT_USAGE,
                       "--from-token-file: expected only the token, in ASCII and without spaces");
            return false;
        }
    }
    s->authorization = admin_printf(s->cli->admin, "Bearer %.*s", STR_ARG(token)).ptr;
    return !str_is_null(token);
}

static bool read_login(struct import_source *s, const char *user)
{
    struct admin *a = s->cli->admin;
    char *typed = admin_alloc(a, SECRET_BYTES_MAX, 1);
    struct str password = STR_NULL;

    if (strchr(user, ':') != NULL)
        admin_fail(a, EXIT_USAGE,
                   "--from-user: expected only the name; --from-password-file gives the password");
    else if (cli_has(s->cli, "--from-password-file"))
        password = read_secret(s->cli, "--from-password-file");
    else if (terminal_is(stdin) &&
             terminal_read_secret("Password of the source: ", typed, SECRET_BYTES_MAX))
        password = str_from(typed);
    else
        admin_fail(a, EXIT_USAGE, "--from-user needs --from-password-file");

    struct str pair = admin_printf(a, "%s:%.*s", user, STR_ARG(password));
    struct str encoded =
        base64_encode(a->arena, (struct bytes){(const uint8_t *)pair.ptr, pair.len});

    s->authorization = admin_printf(a, "Basic %.*s", STR_ARG(encoded)).ptr;
    return !str_is_null(password);
}

static bool read_credentials(struct import_source *s)
{
    struct cli *cli = s->cli;

    if (!cli_at_most_one(cli, "--from-user --from-token-file"))
        return false;
    if (cli_has(cli, "--from-user"))
        return read_login(s, cli_flag(cli, "--from-user"));
    if (!cli_has(cli, "--from-password-file"))
        return !cli_has(cli, "--from-token-file") || read_token(s);
    admin_fail(cli->admin, EXIT_USAGE, "--from-password-file needs --from-user");
    return false;
}

static struct str tls_value(void *ctx, const char *key)
{
    const char *flag = strcmp(key, tls_key_name(TLS_TRUSTSTORE_LOCATION)) == 0    ? "--from-ca"
                       : strcmp(key, tls_key_name(TLS_CERTIFICATE_LOCATION)) == 0 ? "--from-cert"
                       : strcmp(key, tls_key_name(TLS_KEY_LOCATION)) == 0         ? "--from-key"
                                                                                  : NULL;

    return str_from(flag != NULL ? cli_flag(ctx, flag)
                                 : config_key_find(str_from(key))->default_value);
}

static bool load_tls(struct import_source *s)
{
    struct cli *cli = s->cli;
    struct tls_settings settings;
    struct errmsg why;

    if (strncasecmp(s->url.ptr, "https:", 6) != 0) {
        if (cli_has(cli, "--from-ca") || cli_has(cli, "--from-cert") || cli_has(cli, "--from-key"))
            admin_fail(cli->admin, EXIT_USAGE,
                       "--from-ca, --from-cert and --from-key need a URL with https");
        return cli->admin->failure == EXIT_OK;
    }
    tls_settings_init(&settings, tls_value, cli);

    bool ok = tls_settings_read_files(&settings, &why) == ERR_NONE &&
              tls_context_new(&settings, &s->tls, &why) == ERR_NONE;

    tls_settings_deinit(&settings);
    if (!ok)
        admin_fail(cli->admin, EXIT_USAGE, "cannot set up TLS for the source: %s", why.text);
    return ok;
}

bool import_source_init(struct import_source *s, struct cli *cli)
{
    *s = (struct import_source){.cli = cli};
    terminal_ignore_closed_pipes(); /* libevent writes to the socket without MSG_NOSIGNAL */
    return read_url(s) && read_credentials(s) && load_tls(s);
}

void import_source_deinit(struct import_source *s)
{
    tls_context_unref(s->tls);
}

/* ---- calls ---- */

static SSL *open_tls(void *ctx, const char *host)
{
    struct import_source *s = ctx;

    return tls_context_open(s->tls, host, &s->tls_failure);
}

static bool is_busy(int status)
{
    return status == 408 || status == 429 || (status >= 500 && status != 501);
}

static void add_hint(const struct import_source *s, const struct http_result *r, struct errmsg *why)
{
    const struct errmsg cause = *why;
    bool has_tls = strncasecmp(s->url.ptr, "https:", 6) == 0;

    if (r->is_certificate_refused)
        errmsg_set(
            why, "%.300s; check the URL's host, and name the certificates to trust with --from-ca",
            cause.text);
    else if (r->may_have_other_scheme && !s->has_responded)
        errmsg_set(why,
                   "the port accepts connections, but has not responded in %s; if it serves %s, "
                   "start the URL with %s",
                   has_tls ? "HTTPS" : "HTTP", has_tls ? "plain HTTP" : "HTTPS",
                   has_tls ? "http://" : "https://");
}

static enum err get(struct import_source *s, const char *url, struct http_result *out,
                    struct errmsg *why)
{
    struct admin_retry retry = admin_retry_begin(s->cli->admin);
    const struct http_call call = {.url = url,
                                   .authorization = s->authorization,
                                   .timeout_ms = s->cli->admin->timeout_ms,
                                   .body_bytes_max = IMPORT_SOURCE_RESPONSE_BYTES_MAX,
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
    struct import_source *s = ctx;
    struct str url = arena_printf(a, "%.*s%.*s", STR_ARG(s->url), STR_ARG(q->target));
    struct http_result result = {0};
    enum err e = ERR_INVALID_REQUEST;

    CHECK(strcmp(q->method, "GET") == 0);
    if (!str_is_null(url) && get(s, url.ptr, &result, why) != ERR_NONE)
        return ERR_CLOSED;
    if (result.status >= 300 && result.status < 400)
        errmsg_set(why, "it redirects the request; give the final URL");
    else if (result.status == 401)
        errmsg_set(why, "%s (HTTP status 401)",
                   s->authorization != NULL ? "it refuses the credentials"
                                            : "it asks for credentials; give --from-user or "
                                              "--from-token-file");
    else if (result.body == NULL ||
             !arena_str(a, (struct str){result.body, (int32_t)result.size}, &out->body))
        errmsg_set(why, "its response needs too much memory");
    else
        e = ERR_NONE;
    out->status = e == ERR_NONE ? result.status : 0;
    free(result.body);
    return e;
}

struct registry_client import_source_client(struct import_source *s)
{
    return (struct registry_client){call, s};
}
