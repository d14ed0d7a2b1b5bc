/* broker/links/link_client_helper.c -- the work of a link's client that may block. */
#include "broker/links/link_client_internal.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/security/sasl_client.h"
#include "broker/tls/tls_stream.h"

/* ---- the file ---- */

struct reading {
    struct message errand;
    struct link_client *client;
    char *name;
    struct link_source *earlier, *result;
};

static void on_file_read(struct message *m)
{
    struct reading *r = CONTAINER_OF(m, struct reading, errand);
    struct link_client *c = r->client;

    c->is_reading = false;
    if (c->over == NULL && strcmp(r->name, c->file) == 0) {
        link_client_take_source(c, r->result);
    } else {
        link_source_unref(r->result);
        if (c->over == NULL && c->file[0] != '\0') /* the link now names another file */
            link_helper_read_file(c);
    }
    link_source_unref(r->earlier);
    free(r->name);
    free(r);
}

/* On the helper thread. */
static void read_file(struct message *m)
{
    struct reading *r = CONTAINER_OF(m, struct reading, errand);
    struct link_client *c = r->client;

    r->result = link_source_read(config_value(c->node->config, NULL, "link.config.dir"), r->name);
    r->result->security.cancelled = &c->cancelled;
    r->result->security.env = c->node->env;
    if (r->earlier != NULL)
        link_source_inherit(r->result, r->earlier);
    m->run = on_file_read;
    loop_post(c->loop, m);
}

static bool start_helper(struct link_client *c)
{
    struct errmsg why = {""};

    if (env_loop_new(c->node->env, "fluxmq-link", NULL, NULL, &c->helper, &why) == ERR_NONE) {
        c->handshakes = tls_handshakes_new(c->loop, c->helper, c->helper);
        return true;
    }

    struct link_source *s = link_source_of_addresses(STR_EMPTY);

    c->helper = NULL;
    errmsg_set(&s->failure, "a thread for the link cannot be started: %.400s", why.text);
    link_client_take_source(c, s);
    return false;
}

void link_helper_read_file(struct link_client *c)
{
    if (c->is_reading || (c->helper == NULL && !start_helper(c)))
        return;

    struct reading *r = xcalloc(1, sizeof *r);

    r->errand.run = read_file;
    r->client = c;
    r->name = xstrdup(c->file);
    r->earlier = c->source != NULL ? link_source_ref(c->source) : NULL;
    c->is_reading = true;
    loop_post(c->helper, &r->errand);
}

/* ---- the end ---- */

/* All that the helper posted earlier has run, and the helper is idle, so the join is short. */
static void on_drained(struct message *m)
{
    struct link_client *c = CONTAINER_OF(m, struct link_client, drain);

    env_loop_stop(c->helper);
    tls_handshakes_free(c->handshakes);
    c->helper = NULL;
    link_client_on_helper_ended(c);
}

/* On the helper thread. */
static void drain(struct message *m)
{
    m->run = on_drained;
    loop_post(CONTAINER_OF(m, struct link_client, drain)->loop, m);
}

void link_helper_end(struct link_client *c)
{
    atomic_store(&c->cancelled, true);
    c->drain.run = drain;
    loop_post(c->helper, &c->drain);
}

/* ---- logins ---- */

void link_login_drop(struct link_login *l)
{
    if (l == NULL)
        return;
    l->on_step = NULL;
    if (l->is_away)
        return;
    sasl_client_free(l->sasl);
    ioqueue_deinit(&l->request);
    link_source_unref(l->source);
    free(l->host);
    free(l->token);
    free(l);
}

static void on_stepped(struct message *m)
{
    struct link_login *l = CONTAINER_OF(m, struct link_login, errand);

    l->is_away = false;
    if (l->on_step != NULL)
        l->on_step(l->ctx);
    else
        link_login_drop(l);
}

static bool begin_exchange(struct link_login *l)
{
    const struct client_security *s = &l->source->security;
    const char *token = client_security_token(s);

    if (s->token != NULL && token == NULL) {
        errmsg_set(
            &l->failure,
            "no OAuth token can be fetched: %.350s; check the token endpoint and the client's "
            "credentials in the link's file",
            s->token->failure.text);
        return false;
    }
    l->token = token != NULL ? xstrdup(token) : NULL; /* another login may renew the token */
    l->sasl = sasl_client_new_blocking(&s->login, l->token, s->key_cache);
    sasl_client_use_kerberos(l->sasl, s->kerberos, l->host, s->cancelled);
    return true;
}

static bool repeats(const struct errmsg *text, const char *secret)
{
    char start[33];

    (void)snprintf(start, sizeof start, "%s", secret != NULL ? secret : "");
    return start[0] != '\0' && strstr(text->text, start) != NULL;
}

static void fail_exchange(struct link_login *l, struct errmsg *cause)
{
    const struct client_security *s = &l->source->security;

    /* The source writes a part of the cause, and SCRAM is the only mechanism that hides secrets. */
    if (repeats(cause, s->login.mechanism == SASL_PLAIN ? s->login.password : l->token))
        errmsg_set(cause, "the source has refused it");
    client_security_login_failed(s, cause);
    errmsg_set(&l->failure, "the login with %s failed: %.350s; check %s in the link's file",
               sasl_mechanism_name(s->login.mechanism), cause->text,
               s->kerberos != NULL                 ? "the Kerberos settings"
               : !sasl_client_was_refused(l->sasl) ? "security.protocol and sasl.mechanism"
               : s->token != NULL                  ? "the OAuth settings"
                                                   : "the user name and the password");
}

static void exchange(struct link_login *l)
{
    struct errmsg cause = {""};
    enum err e = ERR_NONE;

    if (l->response != NULL)
        e = sasl_client_receive(l->sasl, (struct bytes){l->response, (int32_t)l->response_size},
                                &cause);
    l->is_done = e == ERR_NONE && sasl_client_is_done(l->sasl);
    l->session_ms = sasl_client_session_ms(l->sasl);
    if (e == ERR_NONE && !l->is_done)
        e = sasl_client_send(l->sasl, &l->request, &cause);
    if (e != ERR_NONE)
        fail_exchange(l, &cause);
}

/* On the helper thread. */
static void step(struct message *m)
{
    struct link_login *l = CONTAINER_OF(m, struct link_login, errand);

    if (!atomic_load(&l->client->cancelled) && (l->sasl != NULL || begin_exchange(l)))
        exchange(l);
    free(l->response);
    l->response = NULL;
    m->run = on_stepped;
    loop_post(l->client->loop, m);
}

void link_login_step(struct link_login *l, uint8_t *response, size_t size)
{
    l->response = response;
    l->response_size = size;
    l->is_away = true;
    l->errand.run = step;
    loop_post(l->client->helper, &l->errand);
}

struct link_login *link_login_new(struct link_client *c, struct link_source *source,
                                  const char *host, void (*on_step)(void *ctx), void *ctx)
{
    struct link_login *l = xcalloc(1, sizeof *l);

    l->client = c;
    l->source = link_source_ref(source);
    l->host = xstrdup(host);
    l->on_step = on_step;
    l->ctx = ctx;
    ioqueue_init(&l->request);
    link_login_step(l, NULL, 0);
    return l;
}
