/* broker/client/registry_source.h -- another registry, from which schemas are copied over HTTP.
 *
 * It sends only GET, only to its URL, and follows no redirect. No message repeats a credential.
 *
 * Thread: one. Calls block.
 */
#ifndef FLUXMQ_BROKER_CLIENT_REGISTRY_SOURCE_H
#define FLUXMQ_BROKER_CLIENT_REGISTRY_SOURCE_H

#include "broker/client/registry_client.h"
#include "broker/tls/tls_context.h"

#define REGISTRY_SOURCE_RESPONSE_BYTES_MAX ((size_t)32 << 20)

/* The caller sets the first part, and owns all that it points to. */
struct registry_source {
    struct str url;            /* without a slash at its end */
    const char *authorization; /* NULL: none */
    struct tls_context *tls;   /* NULL for http */
    int64_t timeout_ms;        /* of one request */
    /* A call is repeated for this long if the source is busy, or has responded before and fails
     * now. */
    int64_t retry_ms;
    struct env *env;              /* for the node's host cache; NULL in a command */
    const atomic_bool *cancelled; /* may be NULL */
    /* For messages: what names the trusted certificates, and what gives the credentials. */
    const char *trust_setting, *login_setting;

    struct tls_failure tls_failure;
    bool has_responded;
};

enum registry_url { REGISTRY_URL_VALID, REGISTRY_URL_HAS_LOGIN, REGISTRY_URL_MALFORMED };
/* Checks that it is one URL with http or https and without a query, and removes slashes at its end.
 */
enum registry_url registry_source_check_url(struct str *url);
bool registry_source_is_https(struct str url);

struct registry_client registry_source_client(struct registry_source *s);

#endif
