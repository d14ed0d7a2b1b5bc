/* broker/config/config_check.c -- whether a value fits its key, as Kafka's ConfigDef decides it.
 *
 * Who reads the verdict differs: an Admin client gets Kafka's sentence ("Invalid value x for
 * configuration y: ..."), whoever starts a server gets "key: found x, expected y". So a check
 * ends in the parts of both (struct config_fault).
 *
 * Rules (struct config_key's `valid`): "" anything of the type; "[a,b]" a number in this range,
 * either end may be left out; "in:a|b" one of these words; "ini:a|b" the same in any case;
 * "list:a|b" a list of these words; "nonempty"; "gzip" 1 to 9 or -1; "throttled" a list of
 * partition:broker, or *; "offsetreset" where a share group begins to read; "hostlimits" a list of
 * host:count.
 */
#include "broker/config/config_keys.h"

#include <ctype.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

static const char *type_name(enum config_type type)
{
    switch (type) {
    case CONFIG_TYPE_INT:
        return "INT";
    case CONFIG_TYPE_SHORT:
        return "SHORT";
    case CONFIG_TYPE_LONG:
        return "LONG";
    default:
        return "DOUBLE";
    }
}

/* Double.toString() for what stands in configurations: the shortest digits that read back the
 * same, with a point. */
static void format_double(double v, char *out, size_t size)
{
    for (int digits = 1; digits <= 17; digits++) {
        snprintf(out, size, "%.*g", digits, v);
        if (strtod(out, NULL) == v)
            break;
    }
    if (strstr(out, "e+") != NULL && v > -1e7 && v < 1e7) /* 50, not 5e+01 */
        snprintf(out, size, "%.0f", v);
    if (strpbrk(out, ".e") == NULL) {
        size_t used = strlen(out);

        snprintf(out + used, size - used, ".0");
    }
}

static bool fault(struct config_fault *f, const char *lead, struct str found, const char *fmt, ...)
    __attribute__((format(printf, 4, 5)));

static bool fault(struct config_fault *f, const char *lead, struct str found, const char *fmt, ...)
{
    va_list args;

    f->lead = lead;
    snprintf(f->found, sizeof f->found, "%.*s", STR_ARG(found));
    va_start(args, fmt);
    vsnprintf(f->expected, sizeof f->expected, fmt, args);
    va_end(args);
    return false;
}

static bool check_range(const struct config_key *k, double v, struct str shown,
                        struct config_fault *f)
{
    const char *comma = strchr(k->valid, ',');
    struct str low = {k->valid + 1, (int32_t)(comma - k->valid - 1)};
    struct str high = {comma + 1, (int32_t)strlen(comma + 1) - 1};
    double limit;

    if (low.len > 0 && parse_double(low, &limit) && v < limit)
        return fault(f, "Value must be ", shown, "at least %.*s", STR_ARG(low));
    if (high.len > 0 && parse_double(high, &limit) && v > limit)
        return fault(f, "Value must be ", shown, "no more than %.*s", STR_ARG(high));
    return true;
}

static bool check_number(const struct config_key *k, struct str raw, struct config_fault *f)
{
    struct str text = config_trim(raw);
    char shown[64];
    int64_t integer = 0;
    double v = 0;

    if (k->type == CONFIG_TYPE_DOUBLE ? !config_parse_double(text, &v)
                                      : !config_parse_integer(k->type, text, &integer))
        return fault(f, "Not ", raw, "a number of type %s", type_name(k->type));
    if (k->type == CONFIG_TYPE_DOUBLE) {
        format_double(v, shown, sizeof shown);
    } else {
        snprintf(shown, sizeof shown, "%lld", (long long)integer);
        v = (double)integer;
    }
    if (strcmp(k->valid, "gzip") == 0) {
        if (integer != -1 && (integer < 1 || integer > 9))
            return fault(f, "Value must be ", str_from(shown), "between 1 and 9 or equal to -1");
        return true;
    }
    return k->valid[0] != '[' || check_range(k, v, str_from(shown), f);
}

/* Whether `text` is one of the words after the rule's colon. */
static bool is_word_of(const char *rule, struct str text)
{
    bool any_case = strncmp(rule, "ini:", 4) == 0;
    const char *word = strchr(rule, ':') + 1;

    for (;;) {
        const char *end = strchrnul(word, '|');
        struct str w = {word, (int32_t)(end - word)};

        if (str_eq(w, text) ||
            (any_case && w.len == text.len && strncasecmp(word, text.ptr, (size_t)w.len) == 0))
            return true;
        if (*end == '\0')
            return false;
        word = end + 1;
    }
}

static bool fault_words(const char *rule, struct str found, struct config_fault *f)
{
    bool any_case = strncmp(rule, "ini:", 4) == 0;
    size_t used;

    (void)fault(f, "String must be ", found, "one of%s: ", any_case ? " (case insensitive)" : "");
    used = strlen(f->expected);
    for (const char *c = strchr(rule, ':') + 1; *c != '\0' && used + 3 < sizeof f->expected; c++) {
        f->expected[used++] = *c == '|' ? ',' : *c;
        if (*c == '|')
            f->expected[used++] = ' ';
    }
    f->expected[used] = '\0';
    return false;
}

/* "*", or partition:broker each. */
static bool check_throttled(const struct config_key *k, struct str text, struct config_fault *f)
{
    struct str rest = text, item;

    if (text.len == 0 || str_eq_lit(text, "*"))
        return true;
    while (config_list_next(&rest, &item)) {
        int32_t partition, broker;

        if (config_parse_replica(item, &partition, &broker))
            continue;
        (void)fault(f, "", text,
                    "%s must be the literal '*' or a list of replicas in the following format: "
                    "[partitionId]:[brokerId],[partitionId]:[brokerId],...",
                    k->name);
        snprintf(f->found, sizeof f->found, "[%.*s]", STR_ARG(text));
        return false;
    }
    return true;
}

static bool check_list(const struct config_key *k, struct str text, struct config_fault *f)
{
    struct str rest = text, item;

    if (text.len == 0)
        return true;
    while (config_list_next(&rest, &item)) {
        if (item.len == 0) {
            f->sentence = true;
            return fault(f, "", text, "Configuration '%s' values must not be empty.", k->name);
        }
        if (strncmp(k->valid, "list:", 5) == 0 && !is_word_of(k->valid, item))
            return fault_words(k->valid, item, f);
    }
    return strcmp(k->valid, "throttled") != 0 || check_throttled(k, text, f);
}

/* An ISO 8601 duration as java.time.Duration prints it: P, days, then T with hours, minutes and
 * seconds; at least one of them, none negative. */
static bool is_duration(struct str s)
{
    const char *units = "D"; /* those that may still follow, in this order */
    bool in_time = false, complete = false;
    int32_t i = 1;

    if (s.len < 1 || (s.ptr[0] != 'P' && s.ptr[0] != 'p'))
        return false;
    while (i < s.len) {
        int32_t begin = i;

        if (!in_time && (s.ptr[i] == 'T' || s.ptr[i] == 't')) {
            in_time = true;
            units = "HMS";
            complete = false;
            i++;
            continue;
        }
        while (i < s.len && ((s.ptr[i] >= '0' && s.ptr[i] <= '9') || s.ptr[i] == '.'))
            i++;
        if (i == begin || i == s.len || s.ptr[i] == '\0')
            return false;
        units = strchr(units, toupper((unsigned char)s.ptr[i]));
        if (units == NULL)
            return false;
        units++;
        complete = true;
        i++;
    }
    return complete;
}

static bool check_host_limits(struct str text, struct config_fault *f)
{
    struct str rest = text, item;
    char host[256];
    int32_t limit;

    while (text.len > 0 && config_list_next(&rest, &item))
        if (!config_parse_host_limit(item, host, &limit))
            return fault(f, "Value must be ", item, "a list of host:count, no count below 0");
    return true;
}

static bool check_string(const struct config_key *k, struct str text, struct config_fault *f)
{
    if (strcmp(k->valid, "hostlimits") == 0)
        return check_host_limits(text, f);
    if (strncmp(k->valid, "in:", 3) == 0 || strncmp(k->valid, "ini:", 4) == 0)
        return is_word_of(k->valid, text) || fault_words(k->valid, text, f);
    if (strcmp(k->valid, "nonempty") == 0 && text.len == 0)
        return fault(f, "String must be ", text, "non-empty");
    if (strcmp(k->valid, "offsetreset") == 0 && !str_eq_lit(text, "latest") &&
        !str_eq_lit(text, "earliest")) {
        struct str duration = {text.ptr + 12, text.len - 12};

        if (text.len < 12 || memcmp(text.ptr, "by_duration:", 12) != 0 || !is_duration(duration))
            return fault(f, "", text,
                         "Invalid value `%.*s` for configuration %s. The value must be either "
                         "'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.",
                         STR_ARG(text), k->name);
    }
    return true;
}

bool config_check_value(const struct config_key *k, struct str value, struct config_fault *f)
{
    struct str text = config_trim(value);

    *f = (struct config_fault){.lead = ""};
    switch (k->type) {
    case CONFIG_TYPE_BOOLEAN:
        return str_eq_nocase(text, "true") || str_eq_nocase(text, "false") ||
               fault(f, "Expected value to be either ", value, "true or false");
    case CONFIG_TYPE_INT:
    case CONFIG_TYPE_SHORT:
    case CONFIG_TYPE_LONG:
    case CONFIG_TYPE_DOUBLE:
        return check_number(k, value, f);
    case CONFIG_TYPE_LIST:
        return check_list(k, text, f);
    default:
        return check_string(k, text, f);
    }
}

enum err config_check(const struct config_key *k, struct str value, struct errmsg *why)
{
    struct config_fault f;

    if (config_check_value(k, value, &f))
        return ERR_NONE;
    if (f.sentence)
        errmsg_set(why, "%s", f.expected);
    else
        errmsg_set(why, "Invalid value %s for configuration %s: %s%s",
                   k->sensitive ? "[hidden]" : f.found, k->name, f.lead, f.expected);
    return ERR_INVALID_CONFIG;
}

struct str config_canonical_value(const struct config_key *k, struct str value)
{
    if (str_is_null(value))
        return value;
    switch (k->type) {
    case CONFIG_TYPE_BOOLEAN:
        return str_eq_nocase(config_trim(value), "true") ? STR_LIT("true") : STR_LIT("false");
    case CONFIG_TYPE_INT:
    case CONFIG_TYPE_SHORT:
    case CONFIG_TYPE_LONG:
    case CONFIG_TYPE_DOUBLE:
        return config_skip_plus(config_trim(value));
    default:
        return value;
    }
}

struct str config_canonical(enum config_resource type, struct str key, struct str value)
{
    const struct config_key *k = config_resource_key_find(type, key);

    return k != NULL ? config_canonical_value(k, value) : value;
}
