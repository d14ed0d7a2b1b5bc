/* broker/security/sasl_service.h -- what the SASL connections of a node share: the key sets and
 * counters of its listeners, and its own login.
 *
 * Thread: any, after sasl_service_new().
 */
#ifndef FLUXMQ_BROKER_SASL_SERVICE_H
#define FLUXMQ_BROKER_SASL_SERVICE_H

#include "broker/context/node_context.h"
#include "broker/security/oauth_provider.h"

enum sasl_event {
    SASL_AUTHENTICATED,
    SASL_AUTHENTICATED_WITHOUT_REAUTH, /* by a client from before KIP-368 */
    SASL_AUTHENTICATION_FAILED,
    SASL_REAUTHENTICATED,
    SASL_REAUTHENTICATION_FAILED,
    SASL_SESSION_EXPIRED,
    SASL_EVENT_COUNT,
};

struct sasl_listener {
    struct key_source *keys;            /* NULL without OAUTHBEARER */
    struct kerberos_acceptor *kerberos; /* NULL without GSSAPI */
    struct counter events[SASL_EVENT_COUNT];
};

/* Sets n->sasl and n->sasl_login, which stay NULL if no listener needs them. Error: ERR_CONFIG. */
MUST_USE enum err sasl_service_new(struct node *n, oauth_transport *transport, struct errmsg *why);
/* After the workers have ended. */
void sasl_service_free(struct node *n);

struct sasl_listener *sasl_service_listener(const struct node *n, const struct listener_config *l);
void sasl_listener_count(struct sasl_listener *l, enum sasl_event event);

#endif
