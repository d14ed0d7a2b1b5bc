/* broker/security/kerberos_initiator.h -- the client's side of GSSAPI (RFC 4752), and its tickets.
 *
 * Tickets that come from a keytab are kept in memory. New ones are fetched when an exchange finds
 * them near their end, and the keytab is read again for that.
 *
 * Thread: one at a time. A step may wait long for a KDC, so kerberos_login.h gives it a thread.
 */
#ifndef FLUXMQ_BROKER_SECURITY_KERBEROS_INITIATOR_H
#define FLUXMQ_BROKER_SECURITY_KERBEROS_INITIATOR_H

#include <stdatomic.h>

#include "broker/config/sasl_settings.h"
#include "broker/security/kerberos_library.h"

struct kerberos_initiator {
    struct kerberos_library library;
    struct kerberos_settings settings; /* a copy, in the arena */
    struct arena arena;
    atomic_bool doubts_tickets; /* any thread may set it, to ask for new ones */
    krb5_context context;
    krb5_ccache tickets; /* NULL: none yet */
    int64_t renew_unix_ms, expires_unix_ms;
    int64_t next_fetch_ms; /* monotonic */
    struct kerberos_failure fetch_failure;
};

/* One exchange. Set the host, in lower case, and zero the rest. */
struct kerberos_initiation {
    char host[256];
    enum { KERBEROS_NEW, KERBEROS_SENT_TICKET, KERBEROS_AWAITS_LAYERS, KERBEROS_COMPLETE } stage;
    gss_name_t service;
    gss_ctx_id_t context;
    gss_buffer_desc message; /* for the server */
};

/* Error: ERR_CONFIG. Nothing needs to be released then. */
MUST_USE enum err kerberos_initiator_init(struct kerberos_initiator *i,
                                          const struct kerberos_settings *s, struct errmsg *why);
void kerberos_initiator_deinit(struct kerberos_initiator *i);
/* Makes the next message from the server's last one. Errors: ERR_TIMED_OUT if no KDC can be
 * reached, and ERR_SASL_AUTHENTICATION_FAILED. */
MUST_USE enum err kerberos_initiator_step(struct kerberos_initiator *i,
                                          struct kerberos_initiation *x, struct str challenge,
                                          struct errmsg *why);
/* Releases what the exchange holds. It may run beside a step of another exchange. */
void kerberos_initiator_end(const struct kerberos_initiator *i, struct kerberos_initiation *x);

#endif
