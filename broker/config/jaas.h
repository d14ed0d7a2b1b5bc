/* broker/config/jaas.h -- the syntax of JAAS, in which Kafka takes user names and passwords.
 *
 *     file   = { section "{" { module } "}" ";" }
 *     line   = module
 *     module = class flag { name "=" value } ";"
 *
 * Names and values are words, or strings in single or double quotes with Java's backslash escapes.
 * Comments are written as in Java.
 *
 * Invariant: an error never repeats the text, because any part of it may be a password.
 */
#ifndef FLUXMQ_BROKER_JAAS_H
#define FLUXMQ_BROKER_JAAS_H

#include "protocol/base/arena.h"
#include "protocol/base/err.h"

#define JAAS_BYTES_MAX ((size_t)1 << 20)

struct jaas_option {
    const char *name, *value;
    struct jaas_option *next;
};

struct jaas_module {
    const char *section; /* "KafkaServer"; empty for a line */
    const char *class_name;
    struct jaas_option *options; /* the last one of the text comes first */
    struct jaas_module *next;
};

/* Both put the modules into `a`, in the order of the text. Error: ERR_MALFORMED. */
MUST_USE enum err jaas_parse_line(struct str text, struct arena *a, struct jaas_module **out,
                                  struct errmsg *why);
MUST_USE enum err jaas_parse_file(struct str text, struct arena *a, struct jaas_module **out,
                                  struct errmsg *why);

/* The value of the first option of that name in the list, or NULL. */
const char *jaas_option(const struct jaas_option *options, const char *name);

#endif
