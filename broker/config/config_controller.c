#include "broker/config/config_controller.h"

#include "broker/config/config_authorizer.h"
#include "broker/config/config_keys.h"

enum key_reader {
    READ_BY_BROKER,     /* a node whose file lacks the key inherits it */
    READ_BY_LEADER,     /* the quorum's leader uses its own file */
    READ_BY_AUTHORIZER, /* each node uses its own file for its own clients */
};

struct controller_key {
    const struct config_key *key; /* NULL: a group's key that has no such bound */
    enum key_reader reader;
};

static const struct {
    const char *name;
    enum key_reader reader;
} named_keys[] = {
    {"delete.topic.enable", READ_BY_BROKER},
    {"num.partitions", READ_BY_BROKER},
    {"default.replication.factor", READ_BY_BROKER},
    {"controller.quota.window.num", READ_BY_BROKER},
    {"controller.quota.window.size.seconds", READ_BY_BROKER},
    {"group.streams.max.standby.replicas", READ_BY_BROKER},
    {"auto.leader.rebalance.enable", READ_BY_LEADER},
    {"broker.session.timeout.ms", READ_BY_LEADER},
    {"leader.imbalance.check.interval.seconds", READ_BY_LEADER},
    {"unclean.leader.election.enable", READ_BY_LEADER},
    {"unclean.recovery.strategy", READ_BY_LEADER},
    {"unclean.recovery.wait.ms", READ_BY_LEADER},
    {"authorizer.class.name", READ_BY_AUTHORIZER},
    {"allow.everyone.if.no.acl.found", READ_BY_AUTHORIZER},
};
#define NAMED_KEY_COUNT ((int)ARRAY_COUNT(named_keys))

/* The named keys come first, and then the bounds of the groups' configs. */
static bool next_key(int *at, struct controller_key *out)
{
    for (out->key = NULL; out->key == NULL; ++*at) {
        int bound = *at - NAMED_KEY_COUNT;

        if (bound >= 2 * config_group_key_count)
            return false;
        out->reader = bound < 0 ? named_keys[*at].reader : READ_BY_BROKER;
        out->key = bound < 0 ? config_key_find(str_from(named_keys[*at].name))
                             : config_group_bound(&config_group_keys[bound / 2], bound % 2 == 0);
    }
    return true;
}

static enum key_reader key_reader_of(const char *name)
{
    for (int n = 0; n < NAMED_KEY_COUNT; n++)
        if (strcmp(named_keys[n].name, name) == 0)
            return named_keys[n].reader;
    return READ_BY_BROKER;
}

/* ---- what a node registers ---- */

bool config_controller_is_elsewhere(const struct config *c)
{
    struct str roles = config_static_text(c, "process.roles");

    return config_list_has(roles, "broker") && !config_list_has(roles, "controller");
}

static bool is_registered(const struct config *c, const struct controller_key *k)
{
    if (k->reader == READ_BY_BROKER)
        return config_is_set(c, k->key->name) &&
               config_list_has(config_static_text(c, "process.roles"), "controller");
    return c->controller_only && (k->reader == READ_BY_LEADER || config_has_authorizer(c));
}

/* A number has one spelling, so that equal values compare equal. */
static struct str own_value(const struct config *c, const struct config_key *k, char number[24])
{
    struct str text = config_value(c, NULL, k->name);
    int64_t n = 0;

    if (!config_parse_integer(CONFIG_TYPE_LONG, text, &n))
        return text;
    (void)snprintf(number, 24, "%lld", (long long)n);
    return str_from(number);
}

bool config_controller_next_setting(const struct config *c, int *at,
                                    char out[CONTROLLER_SETTING_SIZE])
{
    char number[24];

    for (struct controller_key k; next_key(at, &k);) {
        if (!is_registered(c, &k))
            continue;

        struct str value = own_value(c, k.key, number);

        (void)snprintf(out, CONTROLLER_SETTING_SIZE, CONTROLLER_SETTING_PREFIX "%s=%.*s",
                       k.key->name, STR_ARG(value));
        return true;
    }
    return false;
}

/* ---- what the controllers have registered ---- */

struct setting {
    int32_t node;
    struct str value; /* null: there is none */
};

struct settings {
    struct setting chosen;
    struct setting other; /* it differs from the chosen one */
};

/* A value that does not fit its key is from a newer release, and counts as absent. */
static struct str registered_value(const struct broker_image *b, const struct config_key *k)
{
    for (int32_t n = 0; n < b->feature_count; n++) {
        struct str s = b->features[n].name;
        struct config_fault fault;

        if (str_take_prefix(&s, CONTROLLER_SETTING_PREFIX) && str_take_prefix(&s, k->name) &&
            str_take_prefix(&s, "=") && config_check_value(k, s, &fault))
            return config_canonical_value(k, config_trim(s));
    }
    return STR_NULL;
}

/* Only voters count. A combined node is a controller itself, so it takes nothing from another one.
 * The image of a cluster that has just formed has no voters yet. */
static bool is_controller_of(const struct config *c, const struct image *i,
                             const struct broker_image *b)
{
    return (b->controller_only || config_controller_is_elsewhere(c)) &&
           (image_next_raft_id(i) == 0 || image_voter_of_node(i, b->id) != NULL);
}

/* If the controllers disagree, "false" is chosen, and otherwise the value of the lowest node id. */
static struct settings settings_of(const struct config *c, const struct image *i,
                                   const struct config_key *k)
{
    struct settings s = {.chosen.value = STR_NULL, .other.value = STR_NULL};

    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id)) {
        const struct setting found = {b->id, registered_value(b, k)};

        if (str_is_null(found.value) || !is_controller_of(c, i, b))
            continue;
        if (str_is_null(s.chosen.value))
            s.chosen = found;
        else if (!str_eq(found.value, s.chosen.value))
            return str_eq_lit(found.value, "false") ? (struct settings){found, s.chosen}
                                                    : (struct settings){s.chosen, found};
    }
    return s;
}

struct str config_controller_inherited(const struct config *c, const struct image *i,
                                       const char *name)
{
    if (i == NULL || config_is_set(c, name) || key_reader_of(name) != READ_BY_BROKER)
        return STR_NULL;
    return settings_of(c, i, config_key_find(str_from(name))).chosen.value;
}

static int64_t inherited_or(const struct config *c, const struct image *i, const char *name,
                            int64_t own)
{
    struct str text = config_controller_inherited(c, i, name);
    int64_t n = 0;

    return !str_is_null(text) && config_parse_integer(CONFIG_TYPE_LONG, text, &n) ? n : own;
}

int64_t config_controller_number(const struct config *c, const struct image *i, const char *name)
{
    return inherited_or(c, i, name, config_number(c, i, name));
}

int32_t config_controller_partitions(const struct config *c, const struct image *i)
{
    return (int32_t)inherited_or(c, i, "num.partitions", c->num_partitions);
}

int16_t config_controller_replicas(const struct config *c, const struct image *i)
{
    return (int16_t)inherited_or(c, i, "default.replication.factor", c->default_replication_factor);
}

bool config_controller_allows_deletion(const struct config *c, const struct image *i)
{
    return c->delete_topic_enable &&
           !str_eq_lit(config_controller_inherited(c, i, "delete.topic.enable"), "false");
}

/* ---- conflicts ---- */

static bool has_own_value(const struct config *c, const struct controller_key *k)
{
    if (k->reader != READ_BY_AUTHORIZER)
        return config_is_set(c, k->key->name);
    /* Only a broker that allows more than the controller would surprise an operator. */
    return k->key->type == CONFIG_TYPE_BOOLEAN ? config_allows_if_no_acl(c)
                                               : !config_has_authorizer(c);
}

static bool word_conflict(const struct config *c, const struct image *i,
                          const struct controller_key *k, struct errmsg *out)
{
    const char *name = k->key->name, *of_leader = "the quorum's leader uses its own value";
    const struct settings s = settings_of(c, i, k->key);
    char number[24];

    if (str_is_null(s.chosen.value))
        return false;

    const struct str own = own_value(c, k->key, number);
    const struct setting *differing = str_eq(own, s.chosen.value) ? &s.other : &s.chosen;

    if (!c->controller_only && has_own_value(c, k) && !str_is_null(differing->value)) {
        errmsg_set(out,
                   "has %s%s%s%.*s, but controller %d has %.*s; %s. Give both files the same value",
                   own.len > 0 ? "" : "no ", name, own.len > 0 ? "=" : "", STR_ARG(own),
                   differing->node, STR_ARG(differing->value),
                   k->reader == READ_BY_LEADER ? of_leader
                                               : "this broker's setting applies to its clients");
        return true;
    }
    if (str_is_null(s.other.value) || k->reader == READ_BY_AUTHORIZER)
        return false;
    errmsg_set(out,
               "reports that controller %d has %s=%.*s, but controller %d has %.*s; %s. Give all "
               "controllers the same value",
               s.chosen.node, name, STR_ARG(s.chosen.value), s.other.node, STR_ARG(s.other.value),
               k->reader == READ_BY_LEADER ? of_leader : "brokers without the key use the first");
    return true;
}

bool config_controller_next_conflict(const struct config *c, const struct image *i, int *at,
                                     struct errmsg *out)
{
    for (struct controller_key k; next_key(at, &k);)
        if (word_conflict(c, i, &k, out))
            return true;
    return false;
}

void config_controller_report(const struct config *c, const struct image *before,
                              const struct image *after, struct logger *l)
{
    int at = 0;

    for (struct controller_key k; next_key(&at, &k);) {
        const char *name = k.key->name;
        const struct str had = config_controller_inherited(c, before, name);
        const struct str has = config_controller_inherited(c, after, name);
        struct errmsg was, is;

        if (!str_is_null(has) && !str_eq(had, has))
            log_info(l, "config", "using %s=%.*s from a controller's file", name, STR_ARG(has));
        else if (str_is_null(has) && !str_is_null(had))
            log_info(l, "config", "no controller sets %s any more, so its default applies", name);
        if (word_conflict(c, after, &k, &is) &&
            (before == NULL || !word_conflict(c, before, &k, &was) ||
             strcmp(was.text, is.text) != 0))
            log_warn(l, "config", "node %d %s", c->node_id, is.text);
    }
}
