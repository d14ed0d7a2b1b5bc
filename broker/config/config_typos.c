/* broker/config/config_typos.c -- unknown keys and mistyped values: what was meant, and what may be
 * said.
 *
 * Java's properties syntax accepts nearly any text, so a mistake becomes an unknown key or a
 * strange value. The same mistakes move secrets to places where they would be printed: the second
 * half of a broken line becomes a key, and a stray backslash joins a password to another value.
 */
#include "broker/config/config_sources.h"

#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/config/config_listener_keys.h"
#include "broker/text/words.h"
#include "broker/text/pasted.h"

#define KEY_BYTES_MAX 128 /* longer text is compared with no known key */
#define TYPO_EDITS    2   /* a key this near to a known one is a typo and not a secret */
#define HIDDEN        "[hidden]"
#define LOWER_CASE    "abcdefghijklmnopqrstuvwxyz"
#define UPPER_CASE    "ABCDEFGHIJKLMNOPQRSTUVWXYZ"

/* A line of --print-config. */
struct config_unknown {
    const char *key;  /* NULL: hidden */
    const char *note; /* NULL: a setting of a config provider */
    struct config_static_value from;
    struct config_unknown *next;
};

/* ---- characters that word processors and web pages put into text ---- */

/* No character has more than four bytes. */
static struct str start_of(const char *text)
{
    return (struct str){text, (int32_t)strnlen(text, 4)};
}

static size_t quote_at(const char *text)
{
    return *text != '\0' && strchr("\"'`", *text) != NULL ? 1
                                                          : (size_t)pasted_quote_at(start_of(text));
}

static size_t invisible_at(const char *text)
{
    return (size_t)pasted_invisible_at(start_of(text));
}

static bool has_invisible(const char *text)
{
    for (; *text != '\0'; text++)
        if (invisible_at(text) > 0)
            return true;
    return false;
}

/* ---- the nearest known key ---- */

/* Lower case with dots, and without the prefixes of variables (Bitnami's are KAFKA_CFG_*). */
static const char *normalize(const char *key, char out[KEY_BYTES_MAX])
{
    size_t size = 0;

    for (; key[size] != '\0' && size < KEY_BYTES_MAX - 1; size++)
        out[size] = strchr("_-", key[size]) != NULL ? '.' : (char)tolower((unsigned char)key[size]);
    out[size] = '\0';
    out += strncmp(out, "kafka.", 6) == 0 ? 6 : 0;
    return out + (strncmp(out, "cfg.", 4) == 0 ? 4 : 0);
}

/* The shortest known key of which `part` is a part, or NULL. */
static const char *key_containing(const char *part)
{
    const char *shortest = NULL;

    for (int i = 0; strchr(part, '.') != NULL && i < config_broker_key_count; i++) {
        const char *known = config_broker_keys[i].name;

        if (strstr(known, part) != NULL && (shortest == NULL || strlen(known) < strlen(shortest)))
            shortest = known;
    }
    return shortest;
}

/* NULL if no known key contains the key or differs in at most a third of the characters. */
static const char *nearest_key(const char *key, int *distance)
{
    char buffer[KEY_BYTES_MAX] = "";
    const char *normal = normalize(key, buffer), *nearest = NULL;
    int size = (int)strlen(normal);

    *distance = size / 3 + 1;
    for (int i = 0; i < config_broker_key_count; i++) {
        const char *known = config_broker_keys[i].name;
        int d = words_distance(str_from(normal), str_from(known), *distance);

        if (d < *distance) {
            *distance = d;
            nearest = known;
        }
    }
    return nearest != NULL ? nearest : key_containing(normal);
}

/* The broker key that gives the default of a topic key, or NULL. */
static const char *broker_key_of_topic_key(const char *key)
{
    const struct config_synonyms *s = config_topic_synonyms(key);

    return s != NULL ? s->broker[0] : NULL;
}

/* ---- unknown keys ---- */

/* The known key that remains of `text` without quotes and invisible characters, or NULL. */
static const struct config_key *known_key_in(const char *text)
{
    char plain[KEY_BYTES_MAX];
    int32_t size = 0;

    while (*text != '\0' && strchr("=: \t", *text) == NULL && size < KEY_BYTES_MAX) {
        size_t skip = quote_at(text) + invisible_at(text) + (*text == '\xa0'); /* ISO 8859-1 */

        if (skip == 0)
            plain[size++] = *text;
        text += MAX(skip, (size_t)1);
    }
    return config_key_find((struct str){plain, size});
}

/* `export node.id=7` has the key "export", and an indent of non-breaking spaces can be one too. */
static bool hides_key_in_value(const struct config_setting *s)
{
    return s->no_equals_sign &&
           (config_list_has(STR_LIT("export,set,-"), s->key) || invisible_at(s->key) > 0);
}

static enum err refuse_disguised_key(const char *source, const struct config_setting *s,
                                     struct errmsg *why)
{
    const struct config_key *k = strpbrk(s->key, "=: \t") == NULL ? known_key_in(s->key) : NULL;

    if (k == NULL && hides_key_in_value(s))
        k = known_key_in(s->value);
    if (k == NULL)
        return ERR_NONE;
    if (quote_at(s->key) > 0)
        errmsg_set(why, "%s: the key %s is in quotes; remove them", source, k->name);
    else if (config_list_has(STR_LIT("export,set,-"), s->key))
        errmsg_set(why, "%s: `%s` comes before the key %s; a properties file has only key=value",
                   source, s->key, k->name);
    else
        errmsg_set(why,
                   "%s: the key %s has a quote or an invisible character in or around it, such "
                   "as a non-breaking space; type the line again",
                   source, k->name);
    return ERR_CONFIG;
}

static bool mentions_secret(const char *text)
{
    static const char *const words[] = {"secret", "passw", "passphrase", "jaas", "credential"};

    for (size_t i = 0; i < ARRAY_COUNT(words); i++)
        if (strcasestr(text, words[i]) != NULL)
            return true;
    return false;
}

/* As in "cluster.secretHunter2", where the equals sign is missing. */
static bool extends_password_key(const char *key)
{
    for (int i = 0; i < config_broker_key_count; i++) {
        const char *known = config_broker_keys[i].name;
        size_t size = strlen(known);

        if (config_broker_keys[i].sensitive && strncmp(key, known, size) == 0 && key[size] != '.')
            return true;
    }
    return false;
}

/* Whether the text is certainly a key, and not a stray part of a secret. */
static bool may_show_key(const struct config *c, const struct config_setting *s, bool is_typo)
{
    const char *key = s->key;
    size_t size = strlen(key);
    bool assigned = !s->no_equals_sign;

    if (s->from.origin == ORIGIN_ENVIRONMENT ||
        (strncmp(key, "listener.name.", 14) == 0 && s->value[0] != '\0'))
        return true;
    if (size == 0 || strspn(key, LOWER_CASE UPPER_CASE "0123456789._-") != size)
        return false;
    if (is_typo || (assigned && config_is_provider_key(key)))
        return true;
    if (extends_password_key(key) || (!assigned && c->store->after_secret))
        return false;
    if (strchr(key, '.') != NULL && islower((unsigned char)key[0]))
        return assigned || s->value[0] != '\0';
    return assigned && !c->store->after_secret && s->value[0] != '\0' && s->value[0] != '=' &&
           (strspn(key, LOWER_CASE "_-") == size || strspn(key, UPPER_CASE "_") == size);
}

static const char *note_for(struct config_store *store, const char *key, bool shown,
                            const char *nearest)
{
    char text[256];

    if (!shown)
        return "unknown key, ignored; it is not shown because it may be a part of a secret (check "
               "for a missing '=', or a missing backslash at the end of the line before)";
    if (config_is_provider_key(key))
        return NULL;
    if (strncmp(key, "listener.name.", 14) == 0)
        return "settings of single listeners have no effect yet, except for TLS and SASL keys "
               "and connection limits";
    if (nearest == NULL)
        return "unknown key, ignored";
    (void)snprintf(text, sizeof text, "unknown key, ignored; the nearest known key is %s", nearest);
    return config_keep(store, str_from(text));
}

static void add_line(struct config *c, const struct config_unknown *line)
{
    struct config_store *store = c->store;
    struct config_unknown *copy = arena_alloc(&store->arena, sizeof *copy);
    struct config_unknown **end = &store->unknown_lines;
    char source[256];

    CHECK(copy != NULL);
    *copy = *line;
    while (*end != NULL)
        end = &(*end)->next;
    *end = copy;
    store->unknown_line_count++;
    if (line->note != NULL)
        config_warn(store, LOG_WARN, "%s: %.200s: %s", config_source_name(c, &line->from, source),
                    line->key != NULL ? line->key : HIDDEN, line->note);
}

/* Replaces the value of a key that was noted before. */
static bool update_unknown(struct config_store *store, const char *key,
                           const struct config_static_value *from)
{
    for (struct config_unknown *u = store->unknown_lines; u != NULL; u = u->next)
        if (u->key != NULL && strcmp(u->key, key) == 0)
            u->from = *from;
    for (int i = 0; i < store->unknown_count; i++) {
        if (str_eq_lit(store->unknown[i].key, key)) {
            store->unknown[i].value = str_from(from->text);
            return true;
        }
    }
    return false;
}

enum err config_note_unknown(struct config *c, const struct config_setting *s, struct errmsg *why)
{
    struct config_store *store = c->store;
    struct config_unknown line = {.from = s->from};
    char source[256];
    int distance = 0;

    if (refuse_disguised_key(config_source_name(c, &s->from, source), s, why) != ERR_NONE)
        return ERR_CONFIG;
    line.from.text = config_keep(store, str_from(s->value));
    if (update_unknown(store, s->key, &line.from) ||
        store->unknown_line_count == CONFIG_UNKNOWN_MAX)
        return ERR_NONE;

    const char *nearest = config_is_provider_key(s->key) ? NULL : nearest_key(s->key, &distance);
    bool shown = may_show_key(c, s, nearest != NULL && distance <= TYPO_EDITS);

    if (broker_key_of_topic_key(s->key) != NULL)
        nearest = broker_key_of_topic_key(s->key);
    if (shown) { /* DescribeConfigs lists these keys, without their values */
        line.key = config_keep(store, str_from(s->key));
        store->unknown[store->unknown_count++] =
            (struct config_entry){.key = str_from(line.key), .value = str_from(line.from.text)};
    }
    line.note = note_for(store, s->key, shown, nearest);
    add_line(c, &line);
    store->after_secret = !shown || mentions_secret(s->key) ||
                          (nearest != NULL && config_key_find(str_from(nearest))->sensitive);
    return ERR_NONE;
}

const char *config_misspelt_quorum_key(const struct config *c, const char **meant)
{
    for (int i = 0; i < c->store->unknown_count; i++) {
        const char *key = c->store->unknown[i].key.ptr;
        int distance;

        *meant = nearest_key(key, &distance);
        /* The clients' bootstrap.servers is a part of a quorum key, but no misspelling of it. */
        if (*meant != NULL && c->store->unknown[i].value.len > 0 &&
            (distance <= TYPO_EDITS || strcasestr(key, "quorum") != NULL ||
             strcasestr(key, "controller") != NULL) &&
            (strcmp(*meant, "controller.quorum.voters") == 0 ||
             strcmp(*meant, "controller.quorum.bootstrap.servers") == 0))
            return key;
    }
    return NULL;
}

/* ---- misspelt security keys ---- */

static bool has_secured_listener(const struct config *c)
{
    for (int i = 0; i < c->listener_count; i++)
        if (c->listeners[i].security_protocol != SECURITY_PLAINTEXT)
            return true;
    return config_controller_protocol(c) != SECURITY_PLAINTEXT;
}

/* Whether `key` is `known` with a typing error, without its last part, or with a longer one. */
static bool resembles(const char *key, const char *known)
{
    size_t size = strlen(key), known_size = strlen(known);

    if (size == (size_t)(strrchr(known, '.') - known) && strncmp(key, known, size) == 0)
        return true;
    if (strncmp(key, known, known_size) == 0)
        return strchr(key + known_size, '.') == NULL;
    return words_distance(str_from(key), str_from(known), TYPO_EDITS + 1) <= TYPO_EDITS;
}

/* Whether `key` is meant to be listener.name.LISTENER.`known`, but has another prefix. */
static bool has_wrong_listener_prefix(const char *key, const char *known)
{
    const char *at = strstr(key, known);

    return strncmp(key, "listener", 8) == 0 && strncmp(known, "ssl.", 4) == 0 && at != NULL &&
           strcmp(at, known) == 0;
}

/* Skips the first part of a normalized key if it is a misspelling of Bitnami's CFG. */
static const char *without_misspelt_cfg(const char *key)
{
    char first[KEY_BYTES_MAX];
    size_t size = strcspn(key, ".");

    if (key[size] == '\0')
        return key;
    memcpy(first, key, size);
    first[size] = '\0';
    if (words_distance(str_from(first), STR_LIT("cfg"), 2) <= 1 ||
        config_list_has(STR_LIT("conf,config"), first))
        return key + size + 1;
    return key;
}

enum err config_refuse_misspelt_protection(const struct config *c, struct errmsg *why)
{
    /* Without one of these keys, a node starts and lets more clients do more. */
    static const char *const protections[] = {
        "authorizer.class.name",
        "acl.config.file",
        "ssl.client.auth",
        "ssl.truststore.location",
        "ssl.enabled.protocols",
        "ssl.cipher.suites",
        "schema.registry.security.protocol",
    };

    if (!has_secured_listener(c) && !c->registry.is_on)
        return ERR_NONE;
    for (const struct config_unknown *u = c->store->unknown_lines; u != NULL; u = u->next) {
        char buffer[KEY_BYTES_MAX] = "", source[256];

        if (u->key == NULL || u->from.text[0] == '\0')
            continue;

        const char *key = normalize(u->key, buffer);

        if (u->from.origin == ORIGIN_ENVIRONMENT)
            key = without_misspelt_cfg(key);
        for (size_t i = 0; i < ARRAY_COUNT(protections); i++) {
            bool of_listener = has_wrong_listener_prefix(key, protections[i]);

            /* Confluent's brokers have keys for their own client of a registry. */
            if (!c->registry.is_on && strncmp(protections[i], "schema.", 7) == 0)
                continue;
            if (!of_listener &&
                (!resembles(key, protections[i]) || config_is_set(c, protections[i])))
                continue;
            errmsg_set(
                why,
                "%s: %.128s: unknown key that resembles %s%s; fluxmq does not start, because "
                "it may lack a protection that was meant; correct or remove the key",
                config_source_name(c, &u->from, source), u->key,
                of_listener ? "listener.name.LISTENER." : "", protections[i]);
            return ERR_CONFIG;
        }
    }
    return ERR_NONE;
}

/* ---- values ---- */

/* Whether the text has something like `password=...` in it, or a URL with a login or a query. */
static bool assigns_secret(const char *text)
{
    const char *url = strstr(text, "://");

    return (strchr(text, '=') != NULL && mentions_secret(text)) ||
           (url != NULL && strpbrk(url, "@?") != NULL);
}

void config_print_unknown(const struct config *c, FILE *out)
{
    for (const struct config_unknown *u = c->store->unknown_lines; u != NULL; u = u->next) {
        char source[256];

        config_source_name(c, &u->from, source);
        if (u->note == NULL)
            (void)fprintf(out, "%s=%s  # %s\n", u->key,
                          assigns_secret(u->from.text) ? HIDDEN : u->from.text, source);
        else
            (void)fprintf(out, "%s=" HIDDEN "  # %s, %s\n", u->key != NULL ? u->key : HIDDEN,
                          source, u->note);
    }
}

static const char *as_written(const struct config_static_value *v)
{
    return v->written != NULL ? v->written : v->text != NULL ? v->text : "";
}

const char *config_printable(const struct config_key *k, const struct config_static_value *v)
{
    const char *text = as_written(v);
    bool hidden = k->sensitive || assigns_secret(text);

    return hidden && text[0] != '\0' ? HIDDEN : text;
}

/* The password key whose whole line has become a part of `text`, or NULL. */
static const char *swallowed_key(const char *text)
{
    for (int i = 0; i < config_broker_key_count; i++) {
        const struct config_key *k = &config_broker_keys[i];
        const char *at = k->sensitive ? strstr(text, k->name) : NULL;

        if (at == NULL)
            continue;
        at += strlen(k->name);
        if (*at == '=' || *at == ' ' || *at == '\t' || (*at == ':' && strchr(at, '}') == NULL))
            return k->name;
    }
    return NULL;
}

static bool has_quoted_item(const char *text)
{
    struct str list = str_from(text), item;

    while (config_list_next(&list, &item))
        if (item.len > 0 && quote_at(item.ptr) > 0)
            return true;
    return false;
}

/* "/mnt/disk #2" is taken for a name. Semicolons separate the entries of super.users. */
static bool has_comment(const struct config_key *k, const char *text)
{
    bool has_semicolons = strcmp(k->name, "super.users") == 0;

    for (const char *p = strpbrk(text, " \t"); p != NULL; p = strpbrk(p + 1, " \t"))
        if ((p[1] == '#' && !isdigit((unsigned char)p[2])) || (p[1] == ';' && !has_semicolons) ||
            (p[1] == '/' && p[2] == '/'))
            return true;
    return false;
}

static const char *typing_mistake(const struct config_key *k, const struct config_static_value *v)
{
    const char *text = as_written(v);

    if (has_quoted_item(text) || has_quoted_item(v->text))
        return "the value is in quotes, which count as a part of it; remove the quotes";
    if (has_invisible(text))
        return "the value has an invisible character, such as a non-breaking space; type it again";
    if (v->origin == ORIGIN_FILE && has_comment(k, text))
        return "a comment after the value counts as a part of it; move the comment to a line of "
               "its own";
    if (text[0] == '=')
        return "the value begins with a second equals sign; remove it";
    return NULL;
}

enum err config_check_typing(const struct config *c, const struct config_key *k, const char *name,
                             const struct config_static_value *v, struct errmsg *why)
{
    const char *swallowed = k->sensitive ? NULL : swallowed_key(as_written(v));
    const char *mistake = typing_mistake(k, v);
    struct config_fault fault;
    char place[512];

    config_value_where(c, v, name, place);
    if (swallowed != NULL) {
        errmsg_set(why,
                   "%s: the value contains the setting of %s; give each key its own line, and "
                   "check for a backslash at the end of this one",
                   place, swallowed);
        return ERR_CONFIG;
    }
    if (mistake == NULL || (k->sensitive && strstr(v->text, "-----BEGIN ") != NULL))
        return ERR_NONE;
    if (strcmp(k->name, "sasl.jaas.config") == 0) /* quotes and comments are part of its syntax */
        return ERR_NONE;
    /* Any text can be a secret, and a node that alone corrects its secret is refused. */
    if (k->sensitive) {
        config_warn(c->store, LOG_WARN, "%s: %s (on all nodes at once, unless it is intended)",
                    place, mistake);
        return ERR_NONE;
    }
    if (k->effect == CONFIG_ACCEPTED && config_check_value(k, str_from(v->text), &fault))
        return ERR_NONE;                                /* the value is not used */
    if (strstr(k->name, "sasl.kerberos.") == k->name) { /* files without GSSAPI have these too */
        config_warn(c->store, LOG_WARN, "%s: %s", place, mistake);
        return ERR_NONE;
    }
    errmsg_set(why, "%s: %s%s", place, mistake,
               config_list_has(STR_LIT("log.dirs,log.dir,metadata.log.dir"), k->name)
                   ? " (if the node has run with this value, first move its data out of the "
                     "directory that was created with that name)"
                   : "");
    return ERR_CONFIG;
}

/* Every message that quotes a value has the form "PLACE: found VALUE, expected ...". */
void config_conceal(const struct config *c, struct errmsg *why)
{
    for (int i = 0; i < config_broker_key_count; i++) {
        const char *printable = config_printable(&config_broker_keys[i], &c->store->values[i]),
                   *rest = "";
        char place[512];

        if (c->store->values[i].origin == ORIGIN_DEFAULT || config_broker_keys[i].sensitive ||
            printable == c->store->values[i].text)
            continue;

        size_t size = strlen(config_where(c, config_broker_keys[i].name, place));
        struct errmsg original = *why;

        if (strncmp(original.text, place, size) != 0 ||
            strncmp(original.text + size, ": found ", 8) != 0)
            continue;
        for (const char *p = original.text + size; *p != '\0'; p++)
            if (strncmp(p, ", expected ", 11) == 0 ||
                strncmp(p, ", which is not supported", 24) == 0)
                rest = p;
        errmsg_set(why, "%s: found the value of %.200s%s", place, printable, rest);
        return;
    }
}
