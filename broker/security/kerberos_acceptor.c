#include "broker/security/kerberos_acceptor.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "broker/security/kerberos_library.h"
#include "broker/security/kerberos_rules.h"
#include "protocol/base/utf8.h"

struct kerberos_acceptor {
    struct kerberos_library library;
    const struct kerberos_settings *settings;
    struct kerberos_rules *rules;
    char *default_realm;
    int replay_fd;
    char replay_cache[48];
};

struct kerberos_exchange {
    const struct kerberos_acceptor *acceptor;
    enum { AWAITS_TICKET, AWAITS_ACKNOWLEDGEMENT, AWAITS_LAYERS } stage;
    gss_ctx_id_t context;
    gss_buffer_desc reply;
    char *user;
    struct kerberos_failure failure;
};

enum key_scope { LISTENER_KEYS, WHOLE_KEYTAB };

/* ---- the acceptor ---- */

/* gss_acquire_cred_from() checks this too, but version 1.20 leaks memory if the key is missing. */
static bool has_key(const struct kerberos_acceptor *a, struct kerberos_failure *f)
{
    const struct kerberos_library *k = &a->library;
    const char *path = a->settings->keytab;
    krb5_context context = NULL;
    krb5_principal principal = NULL;
    krb5_keytab keytab = NULL;
    krb5_keytab_entry key;
    krb5_error_code code = k->krb5_init_context(&context);

    if (code == 0)
        code = k->krb5_parse_name(context, a->settings->principal, &principal);
    if (code == 0)
        code = path != NULL ? k->krb5_kt_resolve(context, path, &keytab)
                            : k->krb5_kt_default(context, &keytab);
    if (code == 0)
        code = k->krb5_kt_get_entry(context, keytab, principal, 0, 0, &key);
    if (kerberos_ok(k, context, code, f))
        (void)k->krb5_free_keytab_entry_contents(context, &key);
    if (keytab != NULL)
        (void)k->krb5_kt_close(context, keytab);
    k->krb5_free_principal(context, principal);
    k->krb5_free_context(context);
    return code == 0;
}

static bool acquire_keys(const struct kerberos_acceptor *a, enum key_scope scope,
                         gss_cred_id_t *out, struct kerberos_failure *f)
{
    const struct kerberos_settings *s = a->settings;
    gss_key_value_element_desc items[] = {{"rcache", a->replay_cache}, {"keytab", s->keytab}};
    bool takes_any = scope == WHOLE_KEYTAB || strcmp(s->principal, "*") == 0;

    return (takes_any || has_key(a, f)) &&
           kerberos_acquire(&a->library, takes_any ? NULL : s->principal, GSS_C_ACCEPT,
                            &(gss_key_value_set_desc){s->keytab != NULL ? 2 : 1, items}, out, f);
}

/* The library's replay cache must be a file. This one is in memory, so that logins also work with a
 * full or read-only disk. */
static bool open_replay_cache(struct kerberos_acceptor *a, const struct kerberos_acceptor *sibling,
                              struct errmsg *why)
{
    a->replay_fd = sibling != NULL ? fcntl(sibling->replay_fd, F_DUPFD_CLOEXEC, 0)
                                   : memfd_create("kerberos-replays", MFD_CLOEXEC);
    (void)snprintf(a->replay_cache, sizeof a->replay_cache, "file2:/proc/self/fd/%d", a->replay_fd);
    if (a->replay_fd >= 0 && access(strchr(a->replay_cache, '/'), W_OK) == 0)
        return true;
    errmsg_set(why, "the replay cache of Kerberos cannot be opened in /proc/self/fd: %s",
               strerror(errno));
    return false;
}

/* As in Kafka, the rule DEFAULT maps no principal if there is no default realm. */
static bool read_default_realm(struct kerberos_acceptor *a, struct errmsg *why)
{
    const struct kerberos_library *k = &a->library;
    struct kerberos_failure f;
    krb5_context context = NULL;
    char *realm = NULL;

    if (!kerberos_ok(k, NULL, k->krb5_init_context(&context), &f)) {
        errmsg_set(why, "krb5.conf cannot be used: %s", f.text);
        return false;
    }
    a->default_realm = xstrdup(k->krb5_get_default_realm(context, &realm) == 0 ? realm : "");
    k->krb5_free_default_realm(context, realm);
    k->krb5_free_context(context);
    return true;
}

static bool check_keytab(const struct kerberos_acceptor *a, struct errmsg *why)
{
    const struct kerberos_settings *s = a->settings;
    gss_cred_id_t keys = GSS_C_NO_CREDENTIAL;
    struct kerberos_failure f;
    OM_uint32 minor = 0;

    if (!acquire_keys(a, LISTENER_KEYS, &keys, &f)) {
        errmsg_set(why, "the key of %.80s cannot be read from the keytab %.120s: %s", s->principal,
                   s->keytab != NULL ? s->keytab : "of the system", f.text);
        return false;
    }
    (void)a->library.gss_release_cred(&minor, &keys);
    return true;
}

enum err kerberos_acceptor_new(const struct kerberos_settings *settings,
                               const struct kerberos_acceptor *sibling,
                               struct kerberos_acceptor **out, struct errmsg *why)
{
    struct kerberos_acceptor *a = xcalloc(1, sizeof *a);

    a->settings = settings;
    a->replay_fd = -1;
    if (kerberos_rules_new(str_from(settings->rules), &a->rules, why) != ERR_NONE ||
        kerberos_library_load(&a->library, why) != ERR_NONE || !read_default_realm(a, why) ||
        !open_replay_cache(a, sibling, why) || !check_keytab(a, why)) {
        kerberos_acceptor_free(a);
        return ERR_CONFIG;
    }
    *out = a;
    return ERR_NONE;
}

void kerberos_acceptor_free(struct kerberos_acceptor *a)
{
    if (a == NULL)
        return;
    if (a->replay_fd >= 0)
        (void)close(a->replay_fd);
    free(a->default_realm);
    kerberos_rules_free(a->rules);
    free(a);
}

/* ---- an exchange ---- */

static struct sasl_step reject(const char *cause)
{
    return (struct sasl_step){.outcome = SASL_REJECT, .cause = cause};
}

static struct sasl_step retry(const char *cause)
{
    return (struct sasl_step){.outcome = SASL_RETRY, .cause = cause};
}

/* As in Kafka, a client may try again after a replay, and with a ticket that is not valid yet. */
static struct sasl_step refuse_ticket(krb5_error_code code)
{
    switch (code) {
    case KRB5KRB_AP_ERR_REPEAT:
        return retry("the token is a replay of an earlier one");
    case KRB5KRB_AP_ERR_TKT_NYV:
        return retry("the ticket is not valid yet; check the clocks of this node and the KDC");
    case EMFILE:
    case ENFILE:
        return retry("this node has no free file descriptor");
    case KRB5KRB_AP_ERR_TKT_EXPIRED:
        return reject("the ticket has expired by this node's clock");
    case KRB5KRB_AP_ERR_SKEW:
        return reject(
            "the clocks of the client and this node differ by more than clockskew in krb5.conf");
    case KRB5KRB_AP_ERR_NOT_US:
    case KRB5KRB_AP_WRONG_PRINC:
        return reject(
            "the ticket is for another service, host or realm than the listener's principal");
    case KRB5KRB_AP_ERR_NOKEY:
    case KRB5KRB_AP_ERR_BADKEYVER:
    case KRB5KRB_AP_ERR_BAD_INTEGRITY:
        return reject("no key in the keytab decrypts the ticket, so one of the two is out of date");
    default:
        return reject("the token is not a valid Kerberos ticket");
    }
}

static bool map_client(struct kerberos_exchange *x, gss_name_t client)
{
    const struct kerberos_acceptor *a = x->acceptor;
    const struct kerberos_library *k = &a->library;
    gss_buffer_desc name = GSS_C_EMPTY_BUFFER;
    OM_uint32 minor = 0;
    char shown[128];

    if (!kerberos_gss_ok(k, k->gss_display_name(&minor, client, &name, NULL), &minor, &x->failure))
        return false;
    x->user = kerberos_rules_apply(a->rules, a->default_realm, kerberos_text_of(name));
    if (x->user == NULL) {
        (void)utf8_escape(kerberos_text_of(name), UTF8_PLAIN, shown, sizeof shown);
        (void)snprintf(x->failure.text, sizeof x->failure.text, "%s; the default realm is %.100s",
                       shown,
                       a->default_realm[0] != '\0' ? a->default_realm : "not set in krb5.conf");
    }
    (void)k->gss_release_buffer(&minor, &name);
    return x->user != NULL;
}

static struct sasl_step offer_layers(struct kerberos_exchange *x)
{
    if (!kerberos_write_layers(&x->acceptor->library, x->context, &x->reply, &x->failure))
        return reject("the ticket's session key cannot sign a message");
    x->stage = AWAITS_LAYERS;
    return (struct sasl_step){.outcome = SASL_CONTINUE, .text = kerberos_text_of(x->reply)};
}

static bool accept_ticket(struct kerberos_exchange *x, gss_cred_id_t keys, struct str message,
                          gss_name_t *client)
{
    const struct kerberos_library *k = &x->acceptor->library;
    gss_buffer_desc token = kerberos_buffer_of(message);
    OM_uint32 minor = 0;
    OM_uint32 major =
        k->gss_accept_sec_context(&minor, &x->context, keys, &token, GSS_C_NO_CHANNEL_BINDINGS,
                                  client, NULL, &x->reply, NULL, NULL, NULL);

    return kerberos_gss_ok(k, major, &minor, &x->failure) && major == GSS_S_COMPLETE;
}

/* A context's target is the owner of the key that has decrypted the ticket, whatever service the
 * ticket names. */
static bool was_decrypted_by(struct kerberos_exchange *x, gss_cred_id_t keys)
{
    const struct kerberos_library *k = &x->acceptor->library;
    gss_name_t owner = GSS_C_NO_NAME, target = GSS_C_NO_NAME;
    OM_uint32 minor = 0;
    int is_equal = 0;
    OM_uint32 major = k->gss_inquire_cred(&minor, keys, &owner, NULL, NULL, NULL);

    if (major == GSS_S_COMPLETE)
        major =
            k->gss_inquire_context(&minor, x->context, NULL, &target, NULL, NULL, NULL, NULL, NULL);
    if (major == GSS_S_COMPLETE)
        major = k->gss_compare_name(&minor, owner, target, &is_equal);
    (void)k->gss_release_name(&minor, &target);
    (void)k->gss_release_name(&minor, &owner);
    return major == GSS_S_COMPLETE && is_equal != 0;
}

/* A keytab that was made from a password often has the right key under a wrong version number, and
 * Java accepts that. The library ignores the numbers only if it may try the whole keytab. */
static bool accept_any_key_version(struct kerberos_exchange *x, gss_cred_id_t keys,
                                   struct str message, gss_name_t *client)
{
    const struct kerberos_library *k = &x->acceptor->library;
    gss_cred_id_t all_keys = GSS_C_NO_CREDENTIAL;
    OM_uint32 minor = 0;

    (void)k->gss_release_buffer(&minor, &x->reply);
    (void)k->gss_delete_sec_context(&minor, &x->context, GSS_C_NO_BUFFER);

    bool ok = acquire_keys(x->acceptor, WHOLE_KEYTAB, &all_keys, &x->failure) &&
              accept_ticket(x, all_keys, message, client) && was_decrypted_by(x, keys);

    if (ok)
        x->failure = (struct kerberos_failure){0};
    (void)k->gss_release_cred(&minor, &all_keys);
    return ok;
}

static struct sasl_step take_ticket(struct kerberos_exchange *x, struct str message)
{
    const struct kerberos_library *k = &x->acceptor->library;
    gss_cred_id_t keys = GSS_C_NO_CREDENTIAL;
    gss_name_t client = GSS_C_NO_NAME;
    OM_uint32 minor = 0;

    if (!acquire_keys(x->acceptor, LISTENER_KEYS, &keys, &x->failure))
        return retry("the listener's key cannot be read from its keytab");

    bool is_valid = accept_ticket(x, keys, message, &client) ||
                    (x->failure.code == KRB5KRB_AP_ERR_BADKEYVER &&
                     accept_any_key_version(x, keys, message, &client));
    struct sasl_step step = {.outcome = SASL_CONTINUE, .text = kerberos_text_of(x->reply)};

    x->stage = AWAITS_ACKNOWLEDGEMENT;
    if (!is_valid)
        step = refuse_ticket(x->failure.code);
    else if (!map_client(x, client))
        step = reject("sasl.kerberos.principal.to.local.rules maps the principal to no user");
    else if (strlen(x->user) > SASL_USER_BYTES_MAX)
        step = reject("the user name is too long");
    else if (x->reply.length == 0) /* the client did not ask for mutual authentication */
        step = offer_layers(x);
    (void)k->gss_release_name(&minor, &client);
    (void)k->gss_release_cred(&minor, &keys);
    return step;
}

struct sasl_step kerberos_exchange_step(struct kerberos_exchange *x, struct str message)
{
    const struct kerberos_library *k = &x->acceptor->library;
    OM_uint32 minor = 0;

    (void)k->gss_release_buffer(&minor, &x->reply);
    if (message.len > KERBEROS_TOKEN_BYTES_MAX)
        return reject("the token is longer than 64 KiB");
    if (x->stage == AWAITS_TICKET)
        return take_ticket(x, message);
    if (x->stage == AWAITS_ACKNOWLEDGEMENT)
        return message.len == 0 ? offer_layers(x)
                                : reject("the client's second message is not empty");
    if (!kerberos_read_layers(k, x->context, message, &x->failure))
        return reject("the client's last message is not valid");
    return (struct sasl_step){.outcome = SASL_ACCEPT, .text = STR_EMPTY};
}

struct kerberos_exchange *kerberos_exchange_new(const struct kerberos_acceptor *a)
{
    struct kerberos_exchange *x = xcalloc(1, sizeof *x);

    x->acceptor = a;
    return x;
}

void kerberos_exchange_free(struct kerberos_exchange *x)
{
    OM_uint32 minor = 0;

    if (x == NULL)
        return;
    (void)x->acceptor->library.gss_release_buffer(&minor, &x->reply);
    (void)x->acceptor->library.gss_delete_sec_context(&minor, &x->context, GSS_C_NO_BUFFER);
    free(x->user);
    free(x);
}

struct str kerberos_exchange_user(const struct kerberos_exchange *x)
{
    return x->user != NULL ? str_from(x->user) : STR_EMPTY;
}

const char *kerberos_exchange_detail(const struct kerberos_exchange *x)
{
    return x->failure.text;
}
