#include "broker/config/jaas_lookup.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "broker/os/cli_machine.h"

#define FILE_PROPERTY "java.security.auth.login.config"
#define BLANKS        " \t\n"

const char *jaas_module_class(enum sasl_mechanism mechanism)
{
    if (mechanism == SASL_PLAIN)
        return "org.apache.kafka.common.security.plain.PlainLoginModule";
    if (mechanism == SASL_OAUTHBEARER)
        return "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
    if (mechanism == SASL_GSSAPI)
        return "com.sun.security.auth.module.Krb5LoginModule";
    return "org.apache.kafka.common.security.scram.ScramLoginModule";
}

/* ---- the JVM's system properties ---- */

/* The value of the last -DNAME=VALUE among the words, or else `value`. */
static struct str property_in(const char *words, struct str name, struct str value)
{
    for (size_t size; *(words += strspn(words, BLANKS)) != '\0'; words += size) {
        size_t prefix = 2 + (size_t)name.len + 1;

        size = strcspn(words, BLANKS);
        if (size >= prefix && strncmp(words, "-D", 2) == 0 &&
            strncmp(words + 2, name.ptr, (size_t)name.len) == 0 && words[prefix - 1] == '=')
            value = (struct str){words + prefix, (int32_t)(size - prefix)};
    }
    return value;
}

/* Returns the null string if the property is not set. */
static struct str system_property(const struct sasl_source *s, struct str name)
{
    static const char *const weakest_first[] = {"JAVA_TOOL_OPTIONS=", "KAFKA_OPTS="};
    struct str value = STR_NULL;

    for (size_t i = 0; i < ARRAY_COUNT(weakest_first); i++)
        for (const char *const *v = s->variables; v != NULL && *v != NULL; v++)
            if (strncmp(*v, weakest_first[i], strlen(weakest_first[i])) == 0)
                value = property_in(*v + strlen(weakest_first[i]), name, value);
    return value;
}

bool jaas_file_is_named(const char *const *variables)
{
    return system_property(&(struct sasl_source){.variables = variables}, STR_LIT(FILE_PROPERTY))
               .len > 0;
}

struct str jaas_krb5_conf(const char *const *variables)
{
    return system_property(&(struct sasl_source){.variables = variables},
                           STR_LIT("java.security.krb5.conf"));
}

/* In a file, Java replaces ${NAME} by a system property. A placeholder that stayed would become a
 * password that anyone can guess, so this fails if the property is not set. */
static bool expand(const struct sasl_source *s, const char **value)
{
    const char *rest = *value, *open, *close;
    char *text = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&text, &size);
    bool ok = true;

    CHECK(out != NULL);
    while (ok && (open = strstr(rest, "${")) != NULL && (close = strchr(open, '}')) != NULL) {
        struct str property =
            system_property(s, (struct str){open + 2, (int32_t)(close - open - 2)});

        (void)fprintf(out, "%.*s%.*s", (int)(open - rest), rest, STR_ARG(property));
        ok = !str_is_null(property) && (size_t)ftell(out) <= JAAS_BYTES_MAX;
        rest = close + 1;
    }
    CHECK(fclose(out) == 0);
    if (ok && rest != *value)
        *value = arena_printf(s->arena, "%s%s", text, rest).ptr;
    free(text);
    return ok && *value != NULL;
}

/* ---- the file ---- */

static enum err read_file(const struct sasl_source *s, const char *path, struct jaas_module **out,
                          struct errmsg *why)
{
    struct errmsg reason = {"files cannot be read here"};
    char *text = NULL;
    size_t size = 0;

    if (s->files == NULL ||
        s->files->read(path, JAAS_BYTES_MAX, &text, &size, &reason) != ERR_NONE) {
        errmsg_set(why, "cannot read the JAAS file of -D" FILE_PROPERTY ": %.400s", reason.text);
        return ERR_CONFIG;
    }
    errmsg_set(&reason, "expected at most %zu bytes", JAAS_BYTES_MAX);

    bool ok = size <= JAAS_BYTES_MAX && jaas_parse_file((struct str){text, (int32_t)size}, s->arena,
                                                        out, &reason) == ERR_NONE;

    free(text);
    if (!ok)
        errmsg_set(why, "%.300s: %.200s", path, reason.text);
    return ok ? ERR_NONE : ERR_CONFIG;
}

static bool has_section(const struct jaas_module *m, const char *section)
{
    while (m != NULL && strcasecmp(m->section, section) != 0)
        m = m->next;
    return m != NULL;
}

static void keep_section(struct jaas_module **list, const char *section)
{
    while (*list != NULL) {
        if (strcasecmp((*list)->section, section) != 0)
            *list = (*list)->next;
        else
            list = &(*list)->next;
    }
}

static enum err look_in_file(const struct sasl_source *s, struct jaas_module **modules,
                             char place[512], struct errmsg *why)
{
    struct str property = system_property(s, STR_LIT(FILE_PROPERTY));
    char section[128] = "KafkaClient";

    if (property.len <= 0)
        return ERR_NONE;

    const char *path = arena_printf(s->arena, "%.*s", STR_ARG(property)).ptr;

    CHECK(path != NULL);
    path += *path == '='; /* Java's "==" turns its default files off */
    path += strncmp(path, "file:", 5) == 0 ? 5 : 0;
    if (read_file(s, path, modules, why) != ERR_NONE)
        return ERR_CONFIG;
    if (s->listener != NULL) {
        (void)snprintf(section, sizeof section, "%s.KafkaServer", s->listener);
        if (!has_section(*modules, section))
            (void)snprintf(section, sizeof section, "KafkaServer");
    }
    keep_section(modules, section);
    (void)snprintf(place, 512, "%.300s: section %s", path, section);
    for (struct jaas_module *m = *modules; m != NULL; m = m->next) {
        for (struct jaas_option *o = m->options; o != NULL; o = o->next) {
            if (expand(s, &o->value))
                continue;
            errmsg_set(why, "%s: a value has a ${...} that no -D option in KAFKA_OPTS sets", place);
            return ERR_CONFIG;
        }
    }
    return ERR_NONE;
}

/* ---- the entry ---- */

static bool is_module_of(const struct jaas_module *m, enum sasl_mechanism mechanism)
{
    return strcmp(m->class_name, jaas_module_class(mechanism)) == 0;
}

static enum err check_class(const struct jaas_module *m, const char *place, struct errmsg *why)
{
    const char *ending = strstr(m->class_name, "LoginModule");

    if (is_module_of(m, SASL_PLAIN) || is_module_of(m, SASL_SCRAM_SHA_256) ||
        is_module_of(m, SASL_OAUTHBEARER) || is_module_of(m, SASL_GSSAPI))
        return ERR_NONE;
    /* Other text in the place of the class may be a stray password. */
    errmsg_set(
        why,
        "%.200s: found %.100s, expected Kafka's PlainLoginModule, ScramLoginModule or "
        "OAuthBearerLoginModule, or Sun's Krb5LoginModule, with its full package name; fluxmq "
        "cannot load Java classes",
        place,
        ending != NULL && strcmp(ending, "LoginModule") == 0 ? m->class_name
                                                             : "another login module");
    return ERR_CONFIG;
}

/* Joins the options of the modules. As in Kafka, an earlier module has precedence. */
static struct jaas_option *join_options(struct jaas_module *modules, enum sasl_mechanism mechanism)
{
    struct jaas_option *options = NULL, **tail = &options;
    bool has_own = false;

    for (const struct jaas_module *m = modules; m != NULL; m = m->next)
        has_own |= is_module_of(m, mechanism);
    for (struct jaas_module *m = modules; m != NULL; m = m->next) {
        if (has_own && !is_module_of(m, mechanism))
            continue;
        for (*tail = m->options; *tail != NULL;)
            tail = &(*tail)->next;
    }
    return options;
}

static void name_line(const struct sasl_source *s, const char *mechanism, char place[512])
{
    if (s->listener == NULL) {
        (void)snprintf(place, 512, "sasl.jaas.config");
        return;
    }
    (void)snprintf(place, 512, "listener.name.%s.%s.sasl.jaas.config", s->listener, mechanism);
    for (char *p = place; *p != '\0'; p++)
        *p = (char)tolower((unsigned char)*p);
}

enum err jaas_lookup(const struct sasl_source *s, enum sasl_mechanism mechanism,
                     struct jaas_entry *out, struct errmsg *why)
{
    const char *name = sasl_mechanism_name(mechanism);
    const char *line = s->value(s, name, "sasl.jaas.config");
    struct jaas_module *modules = NULL;
    struct errmsg reason;

    if (line == NULL || line[0] == '\0') {
        name_line(s, name, out->place);
        if (look_in_file(s, &modules, out->place, why) != ERR_NONE)
            return ERR_CONFIG;
    } else {
        (void)s->where(s, name, "sasl.jaas.config", out->place);
        if (jaas_parse_line(str_from(line), s->arena, &modules, &reason) != ERR_NONE) {
            errmsg_set(why, "%.300s: %.200s", out->place, reason.text);
            return ERR_CONFIG;
        }
    }
    for (const struct jaas_module *m = modules; m != NULL; m = m->next)
        if (check_class(m, out->place, why) != ERR_NONE)
            return ERR_CONFIG;
    out->found = modules != NULL;
    out->options = join_options(modules, mechanism);
    return ERR_NONE;
}
