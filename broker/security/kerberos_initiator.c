#include "broker/security/kerberos_initiator.h"

#include <stdio.h>

#include "broker/os/clock.h"

#define FETCH_PAUSE_MS      1000 /* so that many failing connections do not flood the KDC */
#define RENEW_MARGIN_MS_MAX INT64_C(60000)
#define FLAGS               (GSS_C_MUTUAL_FLAG | GSS_C_SEQUENCE_FLAG | GSS_C_INTEG_FLAG)

static const char *copy(struct kerberos_initiator *i, const char *text)
{
    const char *result = text != NULL ? arena_printf(&i->arena, "%s", text).ptr : NULL;

    CHECK(text == NULL || result != NULL);
    return result;
}

enum err kerberos_initiator_init(struct kerberos_initiator *i, const struct kerberos_settings *s,
                                 struct errmsg *why)
{
    struct kerberos_failure f;

    *i = (struct kerberos_initiator){0};
    if (kerberos_library_load(&i->library, why) != ERR_NONE)
        return ERR_CONFIG;
    if (!kerberos_ok(&i->library, NULL, i->library.krb5_init_context(&i->context), &f)) {
        errmsg_set(why, "krb5.conf cannot be used: %s", f.text);
        return ERR_CONFIG;
    }
    arena_init(&i->arena, SIZE_MAX / 2);
    i->settings = (struct kerberos_settings){.uses_keytab = s->uses_keytab,
                                             .uses_ticket_cache = s->uses_ticket_cache,
                                             .principal = copy(i, s->principal),
                                             .keytab = copy(i, s->keytab),
                                             .ticket_cache = copy(i, s->ticket_cache),
                                             .service = copy(i, s->service)};
    return ERR_NONE;
}

static void destroy_cache(struct kerberos_initiator *i, krb5_ccache cache)
{
    if (cache != NULL)
        (void)i->library.krb5_cc_destroy(i->context, cache);
}

void kerberos_initiator_deinit(struct kerberos_initiator *i)
{
    destroy_cache(i, i->tickets);
    i->library.krb5_free_context(i->context);
    arena_deinit(&i->arena);
}

/* ---- the ticket-granting ticket of a keytab ---- */

static krb5_error_code keep_ticket(struct kerberos_initiator *i, krb5_creds *ticket)
{
    const struct kerberos_library *k = &i->library;
    int64_t life_ms =
        (int64_t)((uint32_t)ticket->times.endtime - (uint32_t)ticket->times.authtime) * 1000;
    krb5_ccache cache = NULL;
    krb5_error_code code = k->krb5_cc_new_unique(i->context, "MEMORY", NULL, &cache);

    if (code == 0)
        code = k->krb5_cc_initialize(i->context, cache, ticket->client);
    if (code == 0)
        code = k->krb5_cc_store_cred(i->context, cache, ticket);
    destroy_cache(i, code == 0 ? i->tickets : cache);
    if (code != 0)
        return code;
    i->tickets = cache;
    i->expires_unix_ms = clock_unix_ms() + life_ms;
    i->renew_unix_ms = i->expires_unix_ms - MIN(life_ms / 2, RENEW_MARGIN_MS_MAX);
    return 0;
}

static void fetch_ticket(struct kerberos_initiator *i)
{
    const struct kerberos_library *k = &i->library;
    krb5_principal principal = NULL;
    krb5_keytab keytab = NULL;
    krb5_creds ticket = {0};
    krb5_error_code code = k->krb5_parse_name(i->context, i->settings.principal, &principal);

    if (code == 0 && i->settings.keytab != NULL)
        code = k->krb5_kt_resolve(i->context, i->settings.keytab, &keytab);
    if (code == 0)
        code = k->krb5_get_init_creds_keytab(i->context, &ticket, principal, keytab, 0, NULL, NULL);
    if (code == 0)
        code = keep_ticket(i, &ticket);
    (void)kerberos_ok(k, i->context, code, &i->fetch_failure);
    k->krb5_free_cred_contents(i->context, &ticket);
    if (keytab != NULL)
        (void)k->krb5_kt_close(i->context, keytab);
    k->krb5_free_principal(i->context, principal);
    i->next_fetch_ms = clock_now_ms() + FETCH_PAUSE_MS;
}

/* If a fetch fails, the earlier tickets serve until they expire. */
static bool has_ticket(struct kerberos_initiator *i)
{
    if (clock_now_ms() >= i->next_fetch_ms &&
        (atomic_exchange(&i->doubts_tickets, false) || clock_unix_ms() >= i->renew_unix_ms))
        fetch_ticket(i);
    return clock_unix_ms() < i->expires_unix_ms;
}

/* ---- an exchange ---- */

static const char *advice_for(krb5_error_code code)
{
    switch (code) {
    case KRB5KDC_ERR_PREAUTH_FAILED:
    case KRB5KRB_AP_ERR_BAD_INTEGRITY:
        return "; the KDC has another key, so get a current keytab";
    case KRB5KRB_AP_ERR_SKEW:
    case KRB5KRB_AP_ERR_TKT_NYV:
    case KRB5_KDCREP_SKEW:
    case KRB5KDC_ERR_NEVER_VALID:
        return "; check the clocks of this machine and the KDC";
    case KRB5_REALM_UNKNOWN:
    case KRB5_KDC_UNREACH:
        return "; check the realm and its KDCs in krb5.conf";
    case KRB5KDC_ERR_S_PRINCIPAL_UNKNOWN:
        return "; check sasl.kerberos.service.name and the broker's host name";
    case KRB5_KT_NOTFOUND:
        return "; set sasl.kerberos.principal or the JAAS principal to one that `klist -k` shows";
    case KRB5_FCC_NOFILE:
    case KRB5_CC_NOTFOUND:
    case KRB5KRB_AP_ERR_TKT_EXPIRED:
        return "; run kinit, or use a keytab";
    default:
        return "";
    }
}

static enum err fail(const char *name, const struct kerberos_failure *f, struct errmsg *why)
{
    errmsg_set(why, "no Kerberos ticket for %.120s: %s%s", name, f->text, advice_for(f->code));
    return f->code == KRB5_KDC_UNREACH ? ERR_TIMED_OUT : ERR_SASL_AUTHENTICATION_FAILED;
}

static bool advance(const struct kerberos_library *k, struct kerberos_initiation *x,
                    gss_cred_id_t tickets, struct str challenge, struct kerberos_failure *f)
{
    gss_buffer_desc in = kerberos_buffer_of(challenge);
    OM_uint32 minor = 0;
    OM_uint32 major =
        k->gss_init_sec_context(&minor, tickets, &x->context, x->service, *k->gss_mech_krb5, FLAGS,
                                0, GSS_C_NO_CHANNEL_BINDINGS, &in, NULL, &x->message, NULL, NULL);

    x->stage = major == GSS_S_COMPLETE ? KERBEROS_AWAITS_LAYERS : KERBEROS_SENT_TICKET;
    return kerberos_gss_ok(k, major, &minor, f);
}

static bool begin_for(const struct kerberos_initiator *i, struct kerberos_initiation *x,
                      gss_cred_id_t tickets, const char *name, gss_OID type,
                      struct kerberos_failure *f)
{
    const struct kerberos_library *k = &i->library;
    gss_buffer_desc text = kerberos_buffer_of(str_from(name));
    OM_uint32 minor = 0;

    kerberos_initiator_end(i, x);
    return kerberos_gss_ok(k, k->gss_import_name(&minor, &text, type, &x->service), &minor, f) &&
           advance(k, x, tickets, STR_EMPTY, f);
}

/* Java takes a full host name as it is, and librdkafka lets krb5.conf decide whether DNS replaces
 * it. Sites rely on either, so the second way is tried if the KDC does not know the first name. */
static bool begin_with(struct kerberos_initiator *i, struct kerberos_initiation *x,
                       const char *cache, const char *principal, struct kerberos_failure *f)
{
    const struct kerberos_library *k = &i->library;
    gss_key_value_element_desc item = {"ccache", cache};
    gss_cred_id_t tickets = GSS_C_NO_CREDENTIAL;
    OM_uint32 minor = 0;
    char name[1024], **realms = NULL;

    if (!kerberos_acquire(k, principal, GSS_C_INITIATE,
                          &(gss_key_value_set_desc){cache != NULL ? 1 : 0, &item}, &tickets, f))
        return false;
    (void)snprintf(name, sizeof name, "%s/%s@%s", i->settings.service, x->host,
                   k->krb5_get_host_realm(i->context, x->host, &realms) == 0 ? realms[0] : "");
    (void)k->krb5_free_host_realm(i->context, realms);

    bool ok = begin_for(i, x, tickets, name, *k->GSS_KRB5_NT_PRINCIPAL_NAME, f);

    if (!ok && f->code == KRB5KDC_ERR_S_PRINCIPAL_UNKNOWN) {
        (void)snprintf(name, sizeof name, "%s@%s", i->settings.service, x->host);
        ok = begin_for(i, x, tickets, name, *k->GSS_C_NT_HOSTBASED_SERVICE, f);
    }
    (void)k->gss_release_cred(&minor, &tickets);
    return ok;
}

/* As in Java, a ticket cache comes before a keytab. */
static enum err begin(struct kerberos_initiator *i, struct kerberos_initiation *x,
                      struct errmsg *why)
{
    const struct kerberos_settings *s = &i->settings;
    struct kerberos_failure f = {0};
    char cache[128];

    if (s->uses_ticket_cache && begin_with(i, x, s->ticket_cache, s->principal, &f))
        return ERR_NONE;
    if (!s->uses_keytab)
        return fail(x->host, &f, why);
    if (!has_ticket(i))
        return fail(s->principal, &i->fetch_failure, why);
    (void)snprintf(cache, sizeof cache, "MEMORY:%s",
                   i->library.krb5_cc_get_name(i->context, i->tickets));
    if (begin_with(i, x, cache, NULL, &f))
        return ERR_NONE;
    if (f.code != KRB5_KDC_UNREACH && f.code != KRB5KDC_ERR_S_PRINCIPAL_UNKNOWN)
        atomic_store(&i->doubts_tickets, true);
    return fail(x->host, &f, why);
}

enum err kerberos_initiator_step(struct kerberos_initiator *i, struct kerberos_initiation *x,
                                 struct str challenge, struct errmsg *why)
{
    const struct kerberos_library *k = &i->library;
    struct kerberos_failure f;
    OM_uint32 minor = 0;

    if (x->stage == KERBEROS_NEW)
        return begin(i, x, why);
    (void)k->gss_release_buffer(&minor, &x->message);
    if (x->stage == KERBEROS_SENT_TICKET) {
        if (advance(k, x, GSS_C_NO_CREDENTIAL, challenge, &f))
            return ERR_NONE;
    } else if (kerberos_read_layers(k, x->context, challenge, &f) &&
               kerberos_write_layers(k, x->context, &x->message, &f)) {
        x->stage = KERBEROS_COMPLETE;
        (void)k->gss_release_name(&minor, &x->service); /* here, because it reads krb5.conf */
        return ERR_NONE;
    }
    errmsg_set(why, "the server's Kerberos message is not valid: %s", f.text);
    return ERR_SASL_AUTHENTICATION_FAILED;
}

void kerberos_initiator_end(const struct kerberos_initiator *i, struct kerberos_initiation *x)
{
    OM_uint32 minor = 0;

    (void)i->library.gss_release_buffer(&minor, &x->message);
    (void)i->library.gss_delete_sec_context(&minor, &x->context, GSS_C_NO_BUFFER);
    (void)i->library.gss_release_name(&minor, &x->service);
}
