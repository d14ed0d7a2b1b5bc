#include "broker/http/http_logins.h"

#include <event2/event.h>
#include <event2/http.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/config/config_registry.h"
#include "broker/http/http_jobs.h"
#include "broker/security/audit.h"
#include "broker/security/http_credentials.h"
#include "broker/security/key_source.h"
#include "broker/security/principal.h"
#include "broker/security/sasl_service.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/utf8.h"

#define NICENESS              5    /* the data path goes first */
#define KEY_WAIT_MS           2000 /* for the key set that a token with an unknown key needs */
#define KEY_POLL_MS           20
#define LOGGED_TEXT_BYTES_MAX 100
#define REALM                 "realm=\"Schema Registry\""

struct login {
    struct text_node by_digest;
    struct list_node node; /* in `pending` or in `remembered` */
    char digest[SHA256_DIGEST_LENGTH];
    uint64_t started_ns;
    struct http_credentials credentials;
    /* Only a pending login has these. */
    struct http_logins *all;
    struct http_job job;
    char *header;
    char host[IP_ADDRESS_SIZE]; /* of the first client */
    bool is_verified;
    uint64_t fetch; /* of the key set that the token has waited for; 0: none */
    struct event *timer;
    uint64_t *tickets; /* of the requests that wait */
    size_t ticket_count;
};

struct http_logins {
    struct node *node;
    struct http_listener *listener;
    http_login_fn *done;
    void *ctx;
    const struct sasl_server_settings *settings; /* may be NULL */
    struct key_source *keys;                     /* may be NULL */
    struct http_jobs *jobs;
    EVP_MD_CTX *salted, *hasher;
    struct hmap by_digest;
    struct list pending, remembered; /* the oldest first */
    int pending_count, remembered_count;
    struct counter accepted, failed, postponed;
};

static void digest_of(struct http_logins *all, const char *header, char out[SHA256_DIGEST_LENGTH])
{
    CHECK(EVP_MD_CTX_copy_ex(all->hasher, all->salted) == 1);
    CHECK(EVP_DigestUpdate(all->hasher, header, strlen(header)) == 1);
    CHECK(EVP_DigestFinal_ex(all->hasher, (uint8_t *)out, NULL) == 1);
}

/* ---- remembered logins ---- */

static void forget(struct http_logins *all, struct login *l)
{
    hmap_remove(&all->by_digest, &l->by_digest.node);
    list_remove(&l->node);
    all->remembered_count--;
    free(l->credentials.group_list);
    free(l);
}

static bool still_holds(struct http_logins *all, const struct login *l)
{
    struct image *image = image_slot_acquire(&all->node->images);
    bool holds = http_credentials_still_hold(&l->credentials, image_users(image),
                                             env_unix_ms(all->node->env));

    image_unref(image);
    return holds;
}

static void remember(struct http_logins *all, struct login *l)
{
    list_push_back(&all->remembered, &l->node);
    if (++all->remembered_count > HTTP_LOGINS_REMEMBERED_MAX)
        forget(all, list_entry(list_first(&all->remembered), struct login, node));
}

/* ---- the end of a verification ---- */

static void report_failure(struct http_logins *all, const struct http_credentials *c,
                           const char *host)
{
    char principal[sizeof PRINCIPAL_USER_PREFIX + sizeof c->user];
    struct errmsg key;

    counter_add(&all->failed, 1);
    (void)snprintf(principal, sizeof principal, PRINCIPAL_USER_PREFIX "%s",
                   c->user[0] != '\0' ? c->user : PRINCIPAL_ANONYMOUS);
    audit_record(all->node->audit, &(struct audit_event){.kind = AUDIT_AUTHENTICATION_FAILED,
                                                         .principal = str_from(principal),
                                                         .address = host,
                                                         .listener = CONFIG_REGISTRY_LISTENER,
                                                         .api = c->scheme,
                                                         .detail = c->cause});
    errmsg_set(&key, "%s %s", c->scheme, c->cause);
    if (offences_first(&all->node->offences, host, key.text))
        log_warn(all->node->logger, "sasl",
                 "%s: %s authentication of %.*s at the schema registry failed: %s (logged once per "
                 "peer)",
                 host, c->scheme, STR_ARG(utf8_prefix(str_from(principal), LOGGED_TEXT_BYTES_MAX)),
                 c->cause);
}

static void end_pending(struct login *l)
{
    list_remove(&l->node);
    l->all->pending_count--;
    event_free(l->timer);
    OPENSSL_cleanse(l->header, strlen(l->header));
    free(l->header);
    l->header = NULL;
    free(l->tickets);
}

static void finish(struct login *l, enum http_login_result result)
{
    struct http_logins *all = l->all;
    bool is_accepted = result == HTTP_LOGIN_ACCEPTED;

    for (size_t i = 0; i < l->ticket_count; i++) {
        struct evhttp_request *r =
            http_connections_resume(all->listener->connections, l->tickets[i]);
        char text[IP_ADDRESS_SIZE];

        /* The first attempt is reported even if its client has left. */
        if (result == HTTP_LOGIN_REFUSED && (i == 0 || r != NULL))
            report_failure(all, &l->credentials,
                           i == 0 ? l->host
                                  : http_peer_host(evhttp_request_get_connection(r), text));
        if (r != NULL)
            all->done(r, result, is_accepted ? &l->credentials : NULL, all->ctx);
    }
    end_pending(l);
    if (is_accepted) {
        counter_add(&all->accepted, 1);
        remember(all, l);
        return;
    }
    hmap_remove(&all->by_digest, &l->by_digest.node);
    free(l->credentials.group_list);
    free(l);
}

static void wait_until(struct login *l, uint64_t at_ns)
{
    uint64_t us = elapsed_ns(at_ns, env_now_ns(l->all->node->env)) / 1000;
    const struct timeval pause = {.tv_sec = (time_t)(us / 1000000),
                                  .tv_usec = (long)(us % 1000000)};

    CHECK(evtimer_add(l->timer, &pause) == 0);
}

static void on_timer(evutil_socket_t fd, short events, void *ctx)
{
    struct login *l = ctx;
    uint64_t now_ns = env_now_ns(l->all->node->env);

    (void)fd;
    (void)events;
    if (l->is_verified)
        finish(l, HTTP_LOGIN_REFUSED);
    else if (refresher_has_run(l->all->keys->refresher, l->fetch) ||
             now_ns >= after_ms(l->started_ns, KEY_WAIT_MS))
        http_jobs_add(l->all->jobs, &l->job);
    else
        wait_until(l, after_ms(now_ns, KEY_POLL_MS));
}

static void on_verified(struct http_job *j)
{
    struct login *l = CONTAINER_OF(j, struct login, job);
    struct http_logins *all = l->all;
    const struct http_credentials *c = &l->credentials;

    if (!l->is_verified) {
        finish(l, HTTP_LOGIN_BUSY);
    } else if (c->cause == NULL) {
        /* A token may be within the allowed clock skew. It then serves only these requests. */
        bool is_current = c->mechanism == SASL_OAUTHBEARER || still_holds(all, l);

        finish(l, is_current ? HTTP_LOGIN_ACCEPTED : HTTP_LOGIN_BUSY);
    } else if (c->may_be_of_new_key && l->fetch == 0) {
        l->fetch = refresher_hurry(all->keys->refresher);
        l->is_verified = false;
        wait_until(l, l->started_ns);
    } else if (c->lacks_keys) {
        counter_add(&all->postponed, 1);
        finish(l, HTTP_LOGIN_BUSY); /* the token may be valid, and clients give up after a 401 */
    } else {
        /* The delay counts from the start of the request, which hides how long its check took. */
        wait_until(
            l, after_ms(l->started_ns, config_number(all->node->config, NULL,
                                                     "connection.failed.authentication.delay.ms")));
    }
}

/* On the thread of the jobs. */
static void verify(struct http_job *j)
{
    struct login *l = CONTAINER_OF(j, struct login, job);
    struct http_logins *all = l->all;
    struct image *image = image_slot_acquire(&all->node->images);
    struct jwt_keys *keys = all->keys != NULL ? key_source_acquire(all->keys) : NULL;
    const struct http_credentials_source source = {.settings = all->settings,
                                                   .users = image_users(image),
                                                   .keys = keys,
                                                   .now_unix_ms = env_unix_ms(all->node->env)};

    http_credentials_verify(&source, str_from(l->header), &l->credentials);
    l->is_verified = true;
    jwt_keys_unref(keys);
    image_unref(image);
}

/* ---- the start of a verification ---- */

static bool may_begin(const struct http_logins *all, const char *host)
{
    int of_host = 0;

    list_for_each (n, &all->pending)
        of_host += strcmp(list_entry(n, struct login, node)->host, host) == 0;
    return all->pending_count < HTTP_LOGINS_PENDING_MAX &&
           of_host < HTTP_LOGINS_PENDING_PER_HOST_MAX;
}

static struct login *login_new(struct http_logins *all, const char *digest, const char *header,
                               const char *host)
{
    struct login *l = xcalloc(1, sizeof *l);

    l->all = all;
    l->job = (struct http_job){.run = verify, .done = on_verified};
    l->started_ns = env_now_ns(all->node->env);
    l->header = xstrdup(header);
    l->timer = evtimer_new(all->listener->base, on_timer, l);
    CHECK(l->timer != NULL);
    memcpy(l->digest, digest, sizeof l->digest);
    (void)snprintf(l->host, sizeof l->host, "%s", host);
    hmap_insert_text(&all->by_digest, &l->by_digest, (struct str){l->digest, sizeof l->digest});
    list_push_back(&all->pending, &l->node);
    all->pending_count++;
    return l;
}

static void add_waiter(struct login *l, struct evhttp_request *r)
{
    l->tickets = xrealloc(l->tickets, (l->ticket_count + 1) * sizeof *l->tickets);
    l->tickets[l->ticket_count++] = http_connections_defer(l->all->listener->connections, r);
}

static struct login *find(struct http_logins *all, const char *digest)
{
    struct text_node *n =
        hmap_find_text(&all->by_digest, (struct str){digest, SHA256_DIGEST_LENGTH});
    struct login *l = n != NULL ? CONTAINER_OF(n, struct login, by_digest) : NULL;

    if (l == NULL || l->header != NULL ||
        (env_now_ns(all->node->env) < after_ms(l->started_ns, HTTP_LOGINS_REMEMBERED_MS) &&
         still_holds(all, l)))
        return l;
    forget(all, l);
    return NULL;
}

void http_logins_check(struct http_logins *all, struct evhttp_request *r, const char *header)
{
    char digest[SHA256_DIGEST_LENGTH], text[IP_ADDRESS_SIZE];

    digest_of(all, header, digest);

    struct login *l = find(all, digest);

    if (l != NULL && l->header == NULL) {
        all->done(r, HTTP_LOGIN_ACCEPTED, &l->credentials, all->ctx);
        return;
    }

    const char *host = http_peer_host(evhttp_request_get_connection(r), text);

    if (l != NULL && l->ticket_count < (size_t)all->listener->options.connections.count_max) {
        add_waiter(l, r);
    } else if (l == NULL && may_begin(all, host)) {
        l = login_new(all, digest, header, host);
        add_waiter(l, r);
        http_jobs_add(all->jobs, &l->job);
    } else {
        counter_add(&all->postponed, 1);
        all->done(r, HTTP_LOGIN_BUSY, NULL, all->ctx);
    }
}

const char *http_logins_challenge(const struct http_logins *all)
{
    const struct sasl_server_settings *s = all->settings;

    if (all->keys == NULL)
        return "Basic " REALM;
    return s->enabled[SASL_PLAIN] || s->enabled[SASL_SCRAM_SHA_256] ||
                   s->enabled[SASL_SCRAM_SHA_512]
               ? "Basic " REALM ", Bearer " REALM
               : "Bearer " REALM;
}

/* ---- lifecycle ---- */

static void register_metrics(struct http_logins *all, struct metrics *m)
{
    const char *name = "fluxmq_schema_registry_logins_total";
    const char *help =
        "Passwords and tokens that the schema registry has verified, has refused, or "
        "was too busy to check. A remembered one does not count again.";

    metrics_add(m, METRIC_COUNTER, name, "result=\"accepted\"", help, &all->accepted);
    metrics_add(m, METRIC_COUNTER, name, "result=\"failed\"", help, &all->failed);
    metrics_add(m, METRIC_COUNTER, name, "result=\"busy\"", help, &all->postponed);
}

struct http_logins *http_logins_new(struct node *n, struct http_listener *l, http_login_fn *done,
                                    void *ctx)
{
    const struct listener_config *source = n->config->registry.sasl_listener;
    struct http_logins *all = xcalloc(1, sizeof *all);
    uint8_t salt[SHA256_DIGEST_LENGTH];

    *all = (struct http_logins){.node = n, .listener = l, .done = done, .ctx = ctx};
    if (source != NULL) {
        all->settings = source->sasl;
        all->keys = sasl_service_listener(n, source)->keys;
    }
    all->jobs = http_jobs_new(l->base, (struct http_jobs_options){"fluxmq-reg-auth", 1, NICENESS});
    all->salted = EVP_MD_CTX_new();
    all->hasher = EVP_MD_CTX_new();
    env_random(n->env, salt, sizeof salt);
    CHECK(all->salted != NULL && all->hasher != NULL);
    CHECK(EVP_DigestInit_ex(all->salted, EVP_sha256(), NULL) == 1);
    CHECK(EVP_DigestUpdate(all->salted, salt, sizeof salt) == 1);
    hmap_init(&all->by_digest, env_random_u64(n->env));
    list_init(&all->pending);
    list_init(&all->remembered);
    register_metrics(all, n->metrics);
    return all;
}

void http_logins_stop(struct http_logins *all)
{
    if (all == NULL)
        return;
    http_jobs_free(all->jobs);
    list_for_each_safe (n, &all->pending) {
        struct login *l = list_entry(n, struct login, node);

        finish(l, l->is_verified ? HTTP_LOGIN_REFUSED : HTTP_LOGIN_BUSY);
    }
}

void http_logins_free(struct http_logins *all)
{
    if (all == NULL)
        return;
    list_for_each_safe (n, &all->remembered)
        forget(all, list_entry(n, struct login, node));
    hmap_deinit(&all->by_digest);
    EVP_MD_CTX_free(all->salted);
    EVP_MD_CTX_free(all->hasher);
    free(all);
}
