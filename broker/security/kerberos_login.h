/* broker/security/kerberos_login.h -- a Kerberos identity, and the thread that waits for its KDC.
 *
 * The library's calls cannot be cancelled. So each login runs them on a thread of its own, from its
 * first use on. If that thread is busy when the login is released, it is left to end by itself.
 *
 * Invariant: no function here waits for a KDC.
 * Thread:    any for a login, and one at a time for an attempt.
 */
#ifndef FLUXMQ_BROKER_SECURITY_KERBEROS_LOGIN_H
#define FLUXMQ_BROKER_SECURITY_KERBEROS_LOGIN_H

#include "broker/config/sasl_settings.h"

/* While one step has taken longer, all attempts fail. Its ticket is still kept if it arrives. */
#define KERBEROS_KDC_WAIT_MS 8000

struct kerberos_login;
struct kerberos_attempt;

/* Copies the settings, and reads the library and krb5.conf. Error: ERR_CONFIG. */
MUST_USE enum err kerberos_login_new(const struct kerberos_settings *s, struct kerberos_login **out,
                                     struct errmsg *why);
struct kerberos_login *kerberos_login_ref(struct kerberos_login *l);
void kerberos_login_unref(struct kerberos_login *l); /* `l` may be NULL */

/* One authentication at the broker on `host`. The login must outlive it. */
struct kerberos_attempt *kerberos_attempt_new(struct kerberos_login *l, const char *host);
void kerberos_attempt_free(struct kerberos_attempt *a); /* `a` may be NULL */
/* Gives the reply to the server's message, which is empty at first. The reply is valid until the
 * next call. ERR_AGAIN: repeat the call later. ERR_TIMED_OUT: no KDC can be reached. */
MUST_USE enum err kerberos_attempt_step(struct kerberos_attempt *a, struct str challenge,
                                        struct str *reply, struct errmsg *why);
/* After a successful step: whether its reply was the last one. */
bool kerberos_attempt_is_complete(const struct kerberos_attempt *a);
/* The server may have a new key, so a later attempt gets new tickets. */
void kerberos_attempt_on_refusal(struct kerberos_attempt *a);

#endif
