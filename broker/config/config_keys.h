/* broker/config/config_keys.h -- the tables behind config.h, and what its files share.
 *
 * Included only by broker/config*.c and their tests; everybody else needs config.h alone.
 */
#ifndef FLUXMQ_BROKER_CONFIG_KEYS_H
#define FLUXMQ_BROKER_CONFIG_KEYS_H

#include "broker/config/config.h"

/* Rows of the tables. `flags` are of enum config_flag. */
enum config_flag {
    DYNAMIC = 1,      /* may be changed at run time */
    CLUSTER_ONLY = 2, /* ... but for the whole cluster only */
    UNLISTED = 4,     /* shown by DescribeConfigs only where it is set */
    OURS = 8,         /* Kafka has no such key */
    DEVIATES = 16,    /* our default is not Kafka's */
    /* Kafka changes the key at run time. A dynamic value is stored, and has no effect (DY1). */
    STORED = 1 << 5,
    STORED_PER_BROKER = 1 << 6,
    /* Which change of the key can delete records (config_risk.h). A key has at most one of these.
     */
    LOSES_IF_LOWER = 1 << 7,
    LOSES_IF_CHANGED = 1 << 8,
    LOSES_IF_ON = 1 << 9,
    LOSES_IF_OFF = 1 << 10,
    ASKS_IF_DUE = 1 << 11, /* that change needs consent only if records would go now */
    /* Where a plan looks for those records. These three are on the wire (peer/plan.msg). */
    OF_LOGS = 1 << 12,
    OF_SALVAGE = 1 << 13,
    OF_RETIRED = 1 << 14, /* the bucket's folders of deleted topics */
};

#define CONFIG_KEY(effect_, name_, type_, default_, valid_, topic_, flags_, doc_)                  \
    {                                                                                              \
        .name = (name_), .type = CONFIG_TYPE_##type_, .default_value = (default_),                 \
        .valid = (valid_), .doc = doc_, .topic_name = (topic_), .effect = (effect_),               \
        .dynamic = ((flags_)&DYNAMIC) != 0, .read_only = ((flags_)&DYNAMIC) == 0,                  \
        .sensitive = CONFIG_TYPE_##type_ == CONFIG_TYPE_PASSWORD,                                  \
        .deviates = ((flags_)&DEVIATES) != 0, .cluster_only = ((flags_)&CLUSTER_ONLY) != 0,        \
        .unlisted = ((flags_)&UNLISTED) != 0, .ours = ((flags_)&OURS) != 0, .flags = (flags_)      \
    }
#define WORKS(name, type, default_value, valid, topic, flags, doc)                                 \
    CONFIG_KEY(CONFIG_WORKS, name, type, default_value, valid, topic, flags, doc)
#define ACCEPTED(name, type, default_value, valid, topic, flags, doc)                              \
    CONFIG_KEY(CONFIG_ACCEPTED, name, type, default_value, valid, topic, flags,                    \
               doc " (Accepted; no effect here.)")
#define REFUSED(name, type, default_value, valid, topic, flags, doc)                               \
    CONFIG_KEY(CONFIG_REFUSED, name, type, default_value, valid, topic, flags, doc)

extern const struct config_key config_broker_keys[], config_topic_keys[], config_group_keys[],
    config_metrics_keys[];
extern const int config_broker_key_count, config_topic_key_count, config_group_key_count,
    config_metrics_key_count;

/* A broker key's place in its table: the index of its value in the store. -1: unknown. */
int config_key_index(struct str name);

/* Broker keys that give the same setting, strongest first, and what one of them counts in units
 * of the topic key; `topic` is NULL-ended by itself. */
struct config_synonyms {
    const char *topic;     /* the topic key, "retention.ms" */
    const char *broker[3]; /* "log.retention.ms", "log.retention.minutes", ... or NULL */
    int64_t multiplier[3]; /* 1, 60000, ... */
};
/* NULL: no broker key is its default. */
const struct config_synonyms *config_topic_synonyms(const char *topic_key);
/* Those that a broker key is one of, or NULL when it stands alone. */
const struct config_synonyms *config_broker_synonyms(const char *broker_key);

/* ---- text ---- */

struct str config_trim(struct str s); /* as Java's String.trim() */
/* The next trimmed item of a list; start with `rest` = the list. An empty list has one empty
 * item. */
bool config_list_next(struct str *rest, struct str *item);
bool config_list_has(struct str list, const char *word);
bool str_eq_nocase(struct str a, const char *b);
struct str config_skip_plus(struct str s);
bool config_is_host_char(char c);
bool config_parse_integer(enum config_type type, struct str text, int64_t *out);
bool config_parse_double(struct str text, double *out);

/* "partition:broker" */
bool config_parse_replica(struct str text, int32_t *partition, int32_t *broker);

/* ---- checks ---- */

struct config_fault {
    const char *lead;   /* "Value must be " */
    char expected[384]; /* "at least 5" */
    char found[128];
    bool sentence; /* `expected` is a whole sentence of Kafka's */
};
bool config_check_value(const struct config_key *k, struct str value, struct config_fault *f);
/* config_canonical() of a value that fits its key. */
struct str config_canonical_value(const struct config_key *k, struct str value);
/* What KafkaConfig expects of a broker key beyond its type and range, for the file as for a dynamic
 * change, where `value` (which fits its key) is something else; NULL: nothing is wrong. */
const char *config_broken_rule(const char *key, struct str value);
/* What config_check_broker() asks of each entry by itself. */
MUST_USE enum err config_check_broker_entry(const struct config_entry *e, bool cluster_wide,
                                            struct errmsg *why);
/* max.connections.per.ip may be 0 only where max.connections.per.ip.overrides names someone. */
bool config_admits_nobody(struct str per_ip, struct str overrides);

/* The broker key that a group's value may not be below, or above; NULL: none. */
const struct config_key *config_group_bound(const struct config_key *k, bool lower);

/* The value that a topic or a group itself has for the key, or else the default in its table. */
struct str config_own_value(const struct image *i, enum config_resource type, struct str name,
                            const char *key);
/* The group's own value, or else the default that is in force for it. No bound applies. */
struct str config_group_value(const struct config *c, const struct image *i, struct str group,
                              const char *key);
/* Whether the group sets the key, or the broker's file sets its default. */
bool config_group_sets(const struct config *c, const struct image *i, struct str group,
                       const char *key);
/* Warns of share settings that contradict each other. They cannot be refused, as Kafka refuses
 * them, because releases without share groups have accepted them. */
void config_warn_of_share_pairs(struct config *c);

/* What a topic's or group's key has without a value of its own. */
struct str config_inherited(const struct config *c, const struct image *i,
                            enum config_resource type, const struct config_key *k, char number[24]);

/* ---- the static configuration while it is loaded ---- */

enum config_origin { /* weakest first */
                     ORIGIN_DEFAULT,
                     ORIGIN_FILE,
                     ORIGIN_ENVIRONMENT,
                     ORIGIN_OVERRIDE,
};

struct config_static_value {
    const char *text; /* trimmed; NULL: null */
    enum config_origin origin;
    int line;              /* ORIGIN_FILE */
    const char *variable;  /* ORIGIN_ENVIRONMENT */
    const char *written;   /* the text with its placeholders; NULL: it had none */
    const char *no_effect; /* why this security setting has none; NULL: it has one */
};

/* listener.name.NAME.KEY (config_listener_keys.h) */
struct config_listener_setting {
    const char *name;             /* the whole key, as it was written */
    const struct config_key *key; /* the row of KEY */
    struct config_static_value value;
    struct config_listener_setting *next; /* sorted by name */
};

struct config_warning {
    enum log_level level;
    const char *text;
    struct config_warning *next;
};

struct config_store {
    struct arena arena;                 /* every string of the configuration */
    struct config_static_value *values; /* one per key of config_broker_keys */
    struct config_entry *unknown;       /* keys that nobody knows, in the order of the file */
    int unknown_count;
    struct config_unknown *unknown_lines; /* those, and the ones that may not be shown */
    int unknown_line_count;
    struct config_listener_setting *listener_settings;
    int listener_setting_count;
    struct config_scram_user *scram_users; /* config_bitnami.h */
    char controller_name[64];
    int controller_protocol;
    bool after_secret; /* the last setting was a secret, so the next line may be the rest of it */
    const char *file;  /* NULL: none */
    const char *hostname;    /* never NULL */
    const char *working_dir; /* NULL: unknown */
    struct config_warning *warnings, **warnings_end;
};

/* A copy that lives as long as the configuration. What is copied is bounded: the file by
 * PROPERTIES_FILE_BYTES_MAX, the rest by what the kernel passes to a process. */
const char *config_keep(struct config_store *s, struct str text);
void config_warn(struct config_store *s, enum log_level level, const char *fmt, ...) PRINTF(3, 4);
const struct config_static_value *config_static(const struct config *c, const char *name);
/* The same for a key of config_broker_keys, without a second search. */
const struct config_static_value *config_static_of(const struct config *c,
                                                   const struct config_key *k);
/* The static or default value, never trimmed again; the null string when null. */
struct str config_static_text(const struct config *c, const char *name);
int64_t config_static_number(const struct config *c, const char *name);
bool config_static_bool(const struct config *c, const char *name);
/* Whether anyone set it. */
bool config_is_set(const struct config *c, const char *name);
/* The first unknown key whose nearest known key, `*meant`, names the quorum's voters or bootstrap
 * servers. NULL if there is none. */
const char *config_misspelt_quorum_key(const struct config *c, const char **meant);
/* "server.properties:12: log.dirs" for messages. */
const char *config_where(const struct config *c, const char *name, char out[512]);

/* host:port, IPv6 in brackets; the host may be empty. */
bool config_parse_host_port(struct str text, char *host, size_t host_size, int *port);
/* host:count, as max.connections.per.ip.overrides lists them; IPv6 addresses without brackets. */
bool config_parse_host_limit(struct str text, char host[256], int32_t *limit);
/* NAME:PROTOCOL of listener.security.protocol.map. Returns the protocol, or -1. */
int config_parse_mapping(struct str item, struct str *name);
/* The warnings of config_report(), for --print-config. */
void config_print_warnings(const struct config *c, FILE *out);
/* Fill c->listeners and c->voters; ERR_CONFIG. */
MUST_USE enum err config_resolve_listeners(struct config *c, struct errmsg *why);
MUST_USE enum err config_resolve_voters(struct config *c, struct errmsg *why);

#endif
