#include "broker/console/console_link.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/config/config_console.h"
#include "broker/console/console_probe.h"
#include "broker/tls/tls_context.h"
#include "broker/tls/tls_listeners.h"

struct console_link *console_link_new(const struct console_session *s, int32_t node_id,
                                      int64_t now_ms)
{
    struct console_link *l = xcalloc(1, sizeof *l);

    l->session = s->number;
    l->node_id = node_id;
    l->created_ms = now_ms;
    l->login = console_login_of(s->login.mechanism, s->login.user, s->login.secret);
    return l;
}

void console_link_free(struct console_link *l)
{
    if (l == NULL)
        return;
    connection_close(l->client);
    tls_context_unref(l->security.tls);
    console_login_deinit(&l->login);
    free(l);
}

static const char *bound_host_of(const struct listener_config *listener)
{
    if (listener->host[0] == '\0' || strcmp(listener->host, "0.0.0.0") == 0)
        return "127.0.0.1";
    return strcmp(listener->host, "::") == 0 ? "::1" : listener->host;
}

struct client_inside console_link_inside(const struct console_options *o)
{
    const struct config *config = o->node->config;
    const struct listener_config *listener = config_console_listener(config);
    int port = node_listener_port(o->node, (int)(listener - config->listeners));

    return (struct client_inside){
        .cancel_fd = o->cancel_fd,
        .answer_ms = CONSOLE_ANSWER_MS,
        .advertised_host = listener->advertised_host,
        .advertised_port = listener->advertised_port != 0 ? listener->advertised_port : port,
        .bound_host = bound_host_of(listener),
        .bound_port = port,
        .is_unreachable = console_probe_missed_address, /* CS5 */
        .ctx = o->probe,
    };
}

void console_link_prepare(struct console_link *l, const struct console_options *o)
{
    const struct listener_config *listener = config_console_listener(o->node->config);
    struct tls_context *tls = tls_listeners_context(o->node->tls, listener);

    CHECK(l->login.user != NULL ||
          !security_protocol_has_sasl(listener->security_protocol)); /* CS1 */
    l->inside = console_link_inside(o);
    l->token = (struct client_token){.text = l->login.secret, .renew_unix_ms = INT64_MAX};
    tls_context_unref(l->security.tls);
    l->security = (struct client_security){
        .protocol = (enum security_protocol)listener->security_protocol,
        .tls = tls != NULL ? tls_context_new_client_of(tls) : NULL,
        .login = {.mechanism = l->login.mechanism,
                  .user = l->login.user,
                  .password = l->login.secret},
        .token = &l->token,
        .inside = &l->inside,
        .env = o->node->env,
    };
    tls_context_unref(tls);
}

static bool find_address(const struct console_link *l, struct node *n, struct node_address *out,
                         struct errmsg *why)
{
    if (l->node_id == n->config->node_id) {
        (void)snprintf(out->host, sizeof out->host, "%s", l->inside.advertised_host);
        out->port = l->inside.advertised_port;
        return true;
    }

    const char *listener = config_console_listener(n->config)->name;
    struct image *image = image_slot_acquire(&n->images);
    const struct broker_image *b = image != NULL ? image_broker(image, l->node_id) : NULL;
    const struct endpoint_image *e = b != NULL && !b->fenced ? node_endpoint(b, listener) : NULL;

    if (e != NULL) {
        (void)snprintf(out->host, sizeof out->host, "%.*s", STR_ARG(e->host));
        out->port = e->port;
    } else {
        errmsg_set(why, "it does not serve, or has no listener %s", listener);
    }
    if (image != NULL)
        image_unref(image);
    return e != NULL;
}

/* It is zero if the login has no SCRAM credential. */
static void read_stored_key(const struct console_login *login, struct node *n,
                            uint8_t out[SCRAM_KEY_BYTES_MAX])
{
    struct image *image =
        sasl_mechanism_is_scram(login->mechanism) ? image_slot_acquire(&n->images) : NULL;

    memset(out, 0, SCRAM_KEY_BYTES_MAX);
    if (image == NULL)
        return;

    const struct scram_credential *c =
        user_table_find(image_users(image), (int32_t)login->mechanism, str_from(login->user));

    if (c != NULL)
        memcpy(out, c->stored_key.ptr, (size_t)c->stored_key.len);
    image_unref(image);
}

bool console_link_is_current(const struct console_link *l, struct node *n)
{
    uint8_t key[SCRAM_KEY_BYTES_MAX];

    read_stored_key(&l->login, n, key);
    return memcmp(key, l->stored_key, sizeof key) == 0;
}

bool console_link_open(struct console_link *l, const struct console_options *o,
                       enum client_failure *failure, struct errmsg *why)
{
    struct connection_opening opening = {.failure = CLIENT_FAILED};

    console_link_prepare(l, o);
    read_stored_key(&l->login, o->node, l->stored_key);
    if (find_address(l, o->node, &opening.address, &opening.why))
        connections_open(&l->security, &opening, 1, 0, CONSOLE_ANSWER_MS);
    l->client = opening.client;
    *failure = opening.failure;
    *why = opening.why;
    return l->client != NULL;
}
