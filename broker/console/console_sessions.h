/* broker/console/console_sessions.h -- who is logged in, and how often a client may ask.
 *
 * This is a core: the time and the random bytes are arguments. A zeroed table is empty.
 */
#ifndef FLUXMQ_BROKER_CONSOLE_SESSIONS_H
#define FLUXMQ_BROKER_CONSOLE_SESSIONS_H

#include "broker/config/sasl_settings.h"
#include "broker/config/ip_address.h"

#define CONSOLE_SESSIONS_MAX          64
#define CONSOLE_SESSIONS_PER_USER_MAX 8
#define CONSOLE_SESSION_IDLE_MS       (INT64_C(30) * 60 * 1000)
#define CONSOLE_SESSION_AGE_MS        (INT64_C(12) * 3600 * 1000)
#define CONSOLE_TOKEN_BYTES           32
#define CONSOLE_LOGIN_ATTEMPTS        10            /* at once, from one address */
#define CONSOLE_LOGIN_INTERVAL_MS     INT64_C(6000) /* and then one in this time */
#define CONSOLE_ADDRESSES_MAX         256

/* Zeroed, it is the anonymous user. */
struct console_login {
    enum sasl_mechanism mechanism;
    char *user;   /* empty for OAUTHBEARER */
    char *secret; /* the password or the token */
};
struct console_login console_login_of(enum sasl_mechanism mechanism, const char *user,
                                      const char *secret);
/* Overwrites the secret. */
void console_login_deinit(struct console_login *l);

/* A token bucket, kept as the time at which it is full again. Takes `cost_ms` from it, unless that
 * time would then be more than `burst_ms` ahead. */
MUST_USE bool console_budget_take(int64_t *full_ms, int64_t now_ms, int64_t cost_ms,
                                  int64_t burst_ms);

struct console_session {
    uint64_t number; /* never reused; 0: the slot is free */
    char token[2 * CONSOLE_TOKEN_BYTES + 1];
    struct console_login login;
    int64_t began_ms, used_ms, budget_full_ms;
};

struct console_sessions {
    struct console_session v[CONSOLE_SESSIONS_MAX];
    uint64_t last_number;
    struct console_attempts {
        char address[IP_ADDRESS_SIZE];
        int64_t full_ms;
    } attempts[CONSOLE_ADDRESSES_MAX];
};

/* At a limit, it replaces the session that has been idle longest. It copies the login. */
struct console_session *console_sessions_add(struct console_sessions *all,
                                             const struct console_login *login,
                                             const uint8_t entropy[CONSOLE_TOKEN_BYTES],
                                             int64_t now_ms);
/* Returns NULL if the token is unknown or its session has expired. */
struct console_session *console_sessions_find(struct console_sessions *all, const char *token,
                                              int64_t now_ms);
/* The same, but it counts as a use. */
struct console_session *console_sessions_use(struct console_sessions *all, const char *token,
                                             int64_t now_ms);
void console_sessions_end(struct console_sessions *all, uint64_t number);
/* Returns whether a session is left. */
bool console_sessions_expire(struct console_sessions *all, int64_t now_ms);

/* Counts a login attempt. Returns false if the address has made too many. */
MUST_USE bool console_sessions_attempt(struct console_sessions *all, const char *address,
                                       int64_t now_ms);
/* Takes back one attempt, which has succeeded or was not tried. */
void console_sessions_forgive(struct console_sessions *all, const char *address);

#endif
