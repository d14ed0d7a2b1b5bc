/* broker/config/config_sources.h -- the steps of config_load() that read and check what people
 * wrote.
 *
 * Included only by broker/config*.c and their tests. docs/reference/configuration-sources.md has
 * the rules as users see them.
 *
 * Invariant: no message, warning or printed line contains a secret. A secret is the value of a
 * password key, the value of an unknown key, and any text that may be a stray part of either.
 */
#ifndef FLUXMQ_BROKER_CONFIG_SOURCES_H
#define FLUXMQ_BROKER_CONFIG_SOURCES_H

#include "broker/config/config_keys.h"
#include "broker/config/properties.h"
#include "broker/config/sasl_settings.h"

#define CONFIG_UNKNOWN_MAX           1000
#define CONFIG_LISTENER_SETTINGS_MAX 1000
#define CONFIG_FILE_VARIABLES_MAX    64
#define CONFIG_PLACEHOLDERS_MAX      64          /* in one value */
#define CONFIG_PROVIDED_BYTES_MAX    (64 * 1024) /* of a value with its placeholders replaced */

/* One key and value as a source gives them. */
struct config_setting {
    const char *key, *value;
    struct config_static_value from; /* without its text */
    bool no_equals_sign;             /* a line of the file in which only blanks follow the key */
};

/* ---- config_sources.c ---- */

/* Stores a setting; a later one replaces an earlier one. The value is checked only after all
 * sources are read. ERR_CONFIG: see config_note_unknown(). */
MUST_USE enum err config_set(struct config *c, const struct config_setting *s, struct errmsg *why);
/* If a value in a properties file is not UTF-8, this warns and returns true. */
bool config_warn_of_encoding(const struct config *c, const char *path, const struct property *p);
/* Warns if one source sets a key twice, so that the first value is lost. */
void config_warn_if_replaced(struct config *c, const char *name,
                             const struct config_static_value *old, const struct config_setting *s);

/* ---- config_store.c ---- */

/* config_where() for a value that is at hand. */
const char *config_value_where(const struct config *c, const struct config_static_value *v,
                               const char *name, char out[512]);
/* "server.properties:12", "KAFKA_NODE_ID" or "command line"; empty for a default. */
const char *config_source_name(const struct config *c, const struct config_static_value *v,
                               char out[256]);

/* ---- config_listener_keys.c ---- */

/* config_set() for a key of one listener; `k` is what config_listener_key_find() returned. */
MUST_USE enum err config_set_listener_value(struct config *c, const struct config_key *k,
                                            const struct config_setting *s, struct errmsg *why);

/* ---- config_environment.c ---- */

/* Reads the KAFKA_* variables and CLUSTER_ID from a->variables. */
MUST_USE enum err config_load_kafka_variables(struct config *c, const struct config_arguments *a,
                                              struct errmsg *why);
/* The value of a variable, or NULL if it is empty or not set. */
const char *config_variable(const struct config_arguments *a, const char *name);
/* The key that a KAFKA_* or KAFKA_CFG_* variable spells. `out` is as large as `name`. */
void config_key_of_variable(const char *name, char *out);

/* ---- config_value_file.c ---- */

/* Reads a file whose content is the value of the key or the variable `name`, as `files->read` does.
 * If the name is that of a secret, the file keeps its bytes (TF4 in text_file.h), and a byte order
 * mark causes a warning unless `c` is NULL. */
MUST_USE enum err config_read_value(const struct config *c, const struct config_files *files,
                                    const char *name, const char *path, char **out, size_t *size,
                                    struct errmsg *why);

/* ---- config_mounted.c ---- */

bool config_file_exists(const struct config_arguments *a, const char *path);
/* ERR_CONFIG if no file was given, and one that a Kafka image would read asks for a protection that
 * the node lacks. */
MUST_USE enum err config_check_mounted_file(struct config *c, const struct config_arguments *a,
                                            struct errmsg *why);

/* ---- config_unused.c; all after the listeners are resolved ---- */

bool config_uses_tls(const struct config *c);
bool config_uses_sasl(const struct config *c);
bool config_listener_has_mechanism(const struct config *c, const struct listener_config *l,
                                   enum sasl_mechanism m);
/* Why a security key has no effect on this node, to follow "because". NULL if it has an effect, or
 * is no security key. `name` is a key of the table, with or without a listener's prefix. */
const char *config_why_unused(const struct config *c, struct str name);
/* Warns of every security setting that has no effect, and marks it for --print-config. */
MUST_USE enum err config_check_unused(struct config *c, const struct config_arguments *a,
                                      struct errmsg *why);

/* ---- config_providers.c ---- */

/* Whether a key is the class or a known parameter of a config provider. */
bool config_is_provider_key(const char *key);
/* Replaces the placeholders in the values of all known keys. */
MUST_USE enum err config_resolve_placeholders(struct config *c, const struct config_arguments *a,
                                              struct errmsg *why);

/* ---- config_sasl.c ---- */

/* Before the voters are resolved: it may set c->cluster_secret. */
MUST_USE enum err config_resolve_sasl_controller(struct config *c, const struct config_arguments *a,
                                                 struct errmsg *why);
/* After the voters are resolved. */
MUST_USE enum err config_resolve_sasl_listeners(struct config *c, const struct config_arguments *a,
                                                struct errmsg *why);

/* ---- config_typos.c ---- */

/* Records a key that the table does not have, with a warning. ERR_CONFIG if it is a known key in a
 * form that would be ignored unnoticed: with an invisible character, in quotes, or after `export`.
 */
MUST_USE enum err config_note_unknown(struct config *c, const struct config_setting *s,
                                      struct errmsg *why);
/* After the listeners are resolved. ERR_CONFIG if a listener has TLS or SASL, and an unknown key
 * resembles a security key that is not set. */
MUST_USE enum err config_refuse_misspelt_protection(const struct config *c, struct errmsg *why);
/* The lines of --print-config for the keys that the table does not have. */
void config_print_unknown(const struct config *c, FILE *out);
/* Refuses a value that holds quotes, a comment, an invisible character or the following line. */
MUST_USE enum err config_check_typing(const struct config *c, const struct config_key *k,
                                      const char *name, const struct config_static_value *v,
                                      struct errmsg *why);
/* The value as --print-config may show it. */
const char *config_printable(const struct config_key *k, const struct config_static_value *v);
/* If `why` quotes a value that config_printable() would not show, takes the value out. */
void config_conceal(const struct config *c, struct errmsg *why);

#endif
