/* broker/config/config.c -- loading the static configuration: file, environment, command line.
 *
 * Each source only notes text (config_set); what is wrong is judged once all have spoken, so that
 * a flag can put right what a file says. Then the values that code reads by name are filled in.
 */
#include "broker/config/config_authorizer.h"
#include "broker/config/config_bitnami.h"
#include "broker/config/config_console.h"
#include "broker/config/config_derived.h"
#include "broker/config/config_cordon.h"
#include "broker/config/config_listener_keys.h"
#include "broker/config/config_policy.h"
#include "broker/config/config_sources.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/config/config_workers.h"
#include "broker/os/cli_machine.h"
#include "broker/config/ip_address.h"
#include "broker/config/config_registry.h"
#include "broker/config/config_tier_store.h"
#include "broker/config/config_tls.h"
#include "broker/config/properties.h"
#include "broker/os/text_file.h"
#include "raft-meta/fsm/fsm.h"

/* Far more than PROPERTIES_FILE_BYTES_MAX and an argument list can need. */
#define ARENA_BYTES_MAX ((size_t)64 * 1024 * 1024)

/* ---- sources ---- */

static int by_key(const void *a, const void *b)
{
    return str_cmp(((const struct config_entry *)a)->key, ((const struct config_entry *)b)->key);
}

static enum err load_file(struct config *c, const char *path, struct errmsg *why)
{
    struct properties p;
    struct errmsg reason;
    size_t size = 0;
    char *bytes = NULL;
    enum err err = text_file_read(path, PROPERTIES_FILE_BYTES_MAX, &bytes, &size, why);

    if (err != ERR_NONE)
        return ERR_CONFIG;
    c->store->file = config_keep(c->store, str_from(path));
    err = properties_parse(bytes, size, &p, &reason);
    free(bytes);
    if (err != ERR_NONE) {
        errmsg_set(why, "%s: %.400s", path, reason.text);
        return ERR_CONFIG;
    }
    for (size_t i = 0; i < p.count; i++)
        if (config_warn_of_encoding(c, path, &p.items[i]))
            break; /* One line is enough to name the file. */
    for (size_t i = 0; err == ERR_NONE && i < p.count; i++) {
        struct config_setting setting = {.key = p.items[i].key,
                                         .value = p.items[i].value,
                                         .from = {.origin = ORIGIN_FILE, .line = p.items[i].line},
                                         .no_equals_sign = !p.items[i].has_separator};

        err = config_set(c, &setting, why);
    }
    properties_deinit(&p);
    return err;
}

static enum err load_environment(struct config *c, const char *(*environment)(const char *name),
                                 struct errmsg *why)
{
    static const char *const variables[][2] = {
        {"FLUXMQ_HOST", "host"},
        {"FLUXMQ_PORT", "port"},
        {"FLUXMQ_DATA_DIR", "log.dirs"},
        {"FLUXMQ_LOG_LEVEL", "log.level"},
    };

    for (size_t i = 0; environment != NULL && i < ARRAY_COUNT(variables); i++) {
        const char *value = environment(variables[i][0]);

        if (value == NULL || value[0] == '\0')
            continue;
        /* Beside a Service of the name "fluxmq" Kubernetes sets FLUXMQ_PORT=tcp://10.96.0.12:9092,
         * and nobody asked for it. */
        if (strcmp(variables[i][1], "port") == 0 && strstr(value, "://") != NULL) {
            config_warn(
                c->store, LOG_INFO,
                "%s: ignored, because %.100s is the address that Kubernetes sets for a Service",
                variables[i][0], value);
            continue;
        }

        struct config_setting setting = {
            .key = variables[i][1],
            .value = value,
            .from = {.origin = ORIGIN_ENVIRONMENT, .variable = variables[i][0]}};

        if (config_set(c, &setting, why) != ERR_NONE)
            return ERR_CONFIG;
    }
    return ERR_NONE;
}

static enum err load_overrides(struct config *c, const struct config_arguments *a,
                               struct errmsg *why)
{
    for (int i = 0; i < a->override_count; i++) {
        const char *equals = strchr(a->overrides[i], '=');
        struct str key = {a->overrides[i], 0};

        if (equals == NULL || equals == a->overrides[i]) {
            /* The text is not repeated: it may be a secret that has lost its key. */
            errmsg_set(why, "command line: found an --override without a key and an equals sign, "
                            "expected key=value");
            return ERR_CONFIG;
        }
        key.len = (int32_t)(equals - a->overrides[i]);

        struct config_setting setting = {.key = config_keep(c->store, key),
                                         .value = equals + 1,
                                         .from = {.origin = ORIGIN_OVERRIDE}};

        if (config_set(c, &setting, why) != ERR_NONE)
            return ERR_CONFIG;
    }
    return ERR_NONE;
}

/* ---- what a flag means ---- */

/* The flag also takes commas between principals. No distinguished name contains ",User:". */
static void separate_users(char *list)
{
    for (char *comma = strchr(list, ','); comma != NULL; comma = strchr(comma + 1, ','))
        if (strncmp(comma + 1 + strspn(comma + 1, " "), "User:", 5) == 0 ||
            strncmp(comma + 1 + strspn(comma + 1, " "), "Group:", 6) == 0)
            *comma = ';';
}

enum err config_flag_to_override(const char *flag, const char *value, bool *takes_value,
                                 char out[512], struct errmsg *why)
{
    static const struct {
        const char *flag, *format; /* with %s: the flag takes a value */
    } flags[] = {
        {"--host", "host=%s"},
        {"--port", "port=%s"},
        {"--data-dir", "log.dirs=%s"},
        {"--broker-id", "node.id=%s"},
        {"--log-level", "log.level=%s"},
        {"--metrics-port", "metrics.listener=127.0.0.1:%s"},
        {"--adopt-log-dirs", "adopt.log.dirs=true"},
        {"--recovery-mode", ""},          /* the log is always recovered */
        {"--enable-consumer-groups", ""}, /* they always work */
        {"--enable-tls", "tls.enable=true"},
        {"--tls-cert", "ssl.certificate.location=%s"},
        {"--tls-key", "ssl.key.location=%s"},
        {"--enable-acl", "authorizer.class.name=" CONFIG_STANDARD_AUTHORIZER},
        {"--acl-config", "acl.config.file=%s"},
        {"--super-users", "super.users=%s"},
    };

    for (size_t i = 0; i < ARRAY_COUNT(flags); i++) {
        if (strcmp(flags[i].flag, flag) != 0)
            continue;
        *takes_value = strstr(flags[i].format, "%s") != NULL;
        if (out == NULL)
            return ERR_NONE;
        if (*takes_value) {
            size_t prefix = strlen(flags[i].format) - 2;

            if (value == NULL || strlen(value) > 400) {
                errmsg_set(why, "%s: expected a value of at most 400 characters", flag);
                return ERR_CONFIG;
            }
            snprintf(out, 512, "%.*s%s", (int)prefix, flags[i].format, value);
            if (strcmp(flag, "--super-users") == 0)
                separate_users(out);
        } else {
            snprintf(out, 512, "%s", flags[i].format);
        }
        return ERR_NONE;
    }
    return ERR_NOT_FOUND;
}

/* ---- judging ---- */

/* Whether a key that we refuse was set to something else than what Kafka takes for "off". */
static bool asks_for_it(const struct config_key *k, const char *text)
{
    if (text == NULL || text[0] == '\0')
        return false;
    return k->default_value == NULL || strcasecmp(text, k->default_value) != 0;
}

static enum err judge_value(const struct config *c, const struct config_key *k, const char *name,
                            const struct config_static_value *v, struct errmsg *why)
{
    struct config_fault f;
    char place[512];

    if (config_check_typing(c, k, name, v, why) != ERR_NONE)
        return ERR_CONFIG;
    config_value_where(c, v, name, place);
    if (!config_check_value(k, str_from(v->text), &f)) {
        errmsg_set(why, "%s: found %s, expected %s", place,
                   k->sensitive         ? "a hidden value"
                   : f.found[0] == '\0' ? "nothing"
                                        : f.found,
                   f.sentence ? "no empty values in the list" : f.expected);
        return ERR_CONFIG;
    }
    if (k->effect == CONFIG_REFUSED && asks_for_it(k, v->text)) {
        errmsg_set(why, "%s: found %.100s, which is not supported yet. %s", place,
                   k->sensitive ? "a value" : v->text, k->doc);
        return ERR_CONFIG;
    }
    if (k->effect == CONFIG_ACCEPTED)
        config_warn(c->store, LOG_INFO, "%s: accepted, but has no effect here", place);
    return ERR_NONE;
}

/* Misspelt settings of one listener that would protect it; and files of the time before KRaft. */
static enum err judge_unknown(const struct config *c, struct errmsg *why)
{
    for (int i = 0; i < c->store->unknown_count; i++) {
        const struct config_entry *e = &c->store->unknown[i];

        if (str_eq_lit(e->key, "zookeeper.connect")) {
            errmsg_set(why, "zookeeper.connect: neither Kafka 4 nor fluxmq uses ZooKeeper; remove "
                            "it, and see process.roles and controller.quorum.voters");
            return ERR_CONFIG;
        }
        if (strncmp(e->key.ptr, "listener.name.", 14) == 0 && e->value.len > 0 &&
            (strstr(e->key.ptr, ".ssl.") != NULL || strstr(e->key.ptr, ".sasl.") != NULL)) {
            errmsg_set(why,
                       "%.300s: unknown TLS or SASL key; fluxmq does not start, because the "
                       "listener may lack a protection that was meant; correct or remove the key",
                       e->key.ptr);
            return ERR_CONFIG;
        }
    }
    return ERR_NONE;
}

static enum err judge(const struct config *c, struct errmsg *why)
{
    for (int i = 0; i < config_broker_key_count; i++) {
        if (c->store->values[i].origin == ORIGIN_DEFAULT)
            continue;

        enum err err = judge_value(c, &config_broker_keys[i], config_broker_keys[i].name,
                                   &c->store->values[i], why);

        if (err != ERR_NONE)
            return err;
    }
    for (const struct config_listener_setting *s = c->store->listener_settings; s != NULL;
         s = s->next)
        if (judge_value(c, s->key, s->name, &s->value, why) != ERR_NONE)
            return ERR_CONFIG;
    return judge_unknown(c, why);
}

static enum err bad(const struct config *c, const char *key, struct errmsg *why,
                    const char *expected)
{
    char place[512];

    errmsg_set(why, "%s: found %.*s, expected %s", config_where(c, key, place),
               STR_ARG(config_static_text(c, key)), expected);
    return ERR_CONFIG;
}

/* ---- the values that code reads by name ---- */

static enum err resolve_node_id(struct config *c, struct errmsg *why)
{
    struct config_store *s = c->store;
    int node = config_key_index(STR_LIT("node.id")),
        broker = config_key_index(STR_LIT("broker.id"));

    /* broker.id is the older name of node.id: whichever is set gives both, as in Kafka. */
    if (s->values[node].origin == ORIGIN_DEFAULT && s->values[broker].origin != ORIGIN_DEFAULT) {
        s->values[node] = s->values[broker];
    } else if (s->values[broker].origin == ORIGIN_DEFAULT) {
        s->values[broker] = s->values[node];
    } else if (s->values[node].origin > s->values[broker].origin) {
        s->values[broker] = s->values[node]; /* --broker-id over a file */
    }
    c->node_id = (int32_t)config_static_number(c, "node.id");
    if (c->node_id < 0)
        return bad(c, "node.id", why, "at least 0");
    if (config_static_number(c, "broker.id") != c->node_id)
        return bad(c, "broker.id", why, "the same as node.id");
    return ERR_NONE;
}

static void resolve_working_dir(struct config *c, const struct config_files *files)
{
    struct errmsg ignored;
    char *path;

    if (files == NULL || files->real_path == NULL ||
        files->real_path(".", &path, &ignored) != ERR_NONE)
        return;
    c->store->working_dir = config_keep(c->store, str_from(path));
    free(path);
}

static enum err resolve_dirs(struct config *c, struct errmsg *why)
{
    const char *key = config_is_set(c, "log.dirs") ? "log.dirs" : "log.dir";
    struct str list = config_static_text(c, key), item;

    while (config_list_next(&list, &item)) {
        if (item.len == 0)
            return bad(c, key, why, "the names of directories, separated by commas");
        if (c->log_dir_count == CONFIG_DIRS_MAX)
            return bad(c, key, why, "at most 64 directories");
        for (int i = 0; i < c->log_dir_count; i++)
            if (str_eq_lit(item, c->log_dirs[i]))
                return bad(c, key, why, "each directory once");
        c->log_dirs[c->log_dir_count++] = config_keep(c->store, item);
    }
    if (!config_cordon_is_valid(c, config_static_text(c, CORDON_KEY)))
        return bad(c, CORDON_KEY, why, CORDON_EXPECTED);
    c->metadata_log_dir = config_static(c, "metadata.log.dir")->text;
    if (c->metadata_log_dir == NULL || c->metadata_log_dir[0] == '\0')
        c->metadata_log_dir = c->log_dirs[0];
    return ERR_NONE;
}

static enum err resolve_metrics(struct config *c, struct errmsg *why)
{
    struct str text = config_static_text(c, "metrics.listener");

    c->metrics_port = -1;
    c->metrics_is_configured = config_is_set(c, "metrics.listener");
    if (str_eq_nocase(text, "none"))
        return ERR_NONE;
    if (!config_parse_host_port(text, c->metrics_host, sizeof c->metrics_host, &c->metrics_port))
        return bad(c, "metrics.listener", why, "host:port, or none");
    return ERR_NONE;
}

static enum err check_export_topic(const struct config *c, struct errmsg *why)
{
    struct str name = config_static_text(c, "offsets.export.topic");
    bool is_reserved =
        str_eq_lit(name, "__cluster_metadata") || str_eq_lit(name, "__transaction_state") ||
        str_eq_lit(name, "__share_group_state") || str_eq_lit(name, "__remote_log_metadata");

    if (name.len > 0 && (is_reserved || topic_name_is_bad(name, why)))
        return bad(c, "offsets.export.topic", why,
                   "__consumer_offsets, or a legal topic name that Kafka does not reserve");
    return ERR_NONE;
}

static void resolve_numbers(struct config *c)
{
    const struct {
        const char *key;
        int32_t *out;
    } small[] = {
        {"workers", &c->workers},
        {"socket.request.max.bytes", &c->socket_request_max_bytes},
        {"connection.inflight.requests.max", &c->connection_inflight_requests_max},
        {"fetch.max.bytes", &c->fetch_max_bytes},
        {"max.incremental.fetch.session.cache.slots", &c->fetch_session_slots},
        {"max.request.partition.size.limit", &c->max_request_partition_size_limit},
        {"num.partitions", &c->num_partitions},
        {"num.recovery.threads.per.data.dir", &c->recovery_threads_per_dir},
        {"controller.quorum.election.timeout.ms", &c->election_timeout_ms},
        {"raft.heartbeat.interval.ms", &c->heartbeat_ms},
        {"broker.session.timeout.ms", &c->broker_session_timeout_ms},
        {"broker.heartbeat.interval.ms", &c->broker_heartbeat_interval_ms},
        {"socket.listen.backlog.size", &c->listen_backlog},
        {"inter.broker.reserved.port", &c->reserved_port},
    };
    const struct {
        const char *key;
        int64_t *out;
    } large[] = {
        {"connections.max.idle.ms", &c->connections_max_idle_ms},
        {"connection.inflight.bytes.max", &c->connection_inflight_bytes_max},
        {"queued.max.request.bytes", &c->queued_max_request_bytes},
        {"log.dir.reserve.bytes", &c->log_dir_reserve_bytes},
        {"log.retention.check.interval.ms", &c->retention_check_ms},
        {"log.flush.offset.checkpoint.interval.ms", &c->checkpoint_interval_ms},
        {"producer.id.expiration.ms", &c->producer_id_expiration_ms},
    };

    for (size_t i = 0; i < ARRAY_COUNT(small); i++)
        *small[i].out = (int32_t)config_static_number(c, small[i].key);
    for (size_t i = 0; i < ARRAY_COUNT(large); i++)
        *large[i].out = config_static_number(c, large[i].key);
    if (c->workers == 0)
        c->workers = config_default_workers(cli_core_count(), cli_cpu_limit());
    c->default_replication_factor = (int16_t)config_static_number(c, "default.replication.factor");
}

/* There is one fetcher for about every eight cores. More would make the responses smaller, which
 * costs CPU time even if they share a worker. Each fetcher also costs every leader a session and a
 * connection, and this node the memory of a response, so low limits keep the number down. The
 * leaders are assumed to have this node's limits. */
static void resolve_fetchers(struct config *c)
{
    enum {
        WORKERS_EACH = 8,
        SESSIONS_EACH = 250,
        CONNECTIONS_EACH = 250,
        PER_IP_EACH = 16,
        RESPONSES_EACH = 16
    };
    static const char *const texts[] = {"1", "2", "3", "4"};
    const char *key = "num.replica.fetchers";
    int wanted = (c->workers + 2) / WORKERS_EACH; /* the default leaves a few cores out */

    if (wanted < 2 || config_is_set(c, key))
        return;
    /* The nodes' addresses are not known yet, so any override may apply to them. */
    if (config_is_set(c, "max.connections.per.ip.overrides"))
        return;

    int64_t response_bytes = config_static_number(c, "replica.fetch.response.max.bytes");
    int64_t buffer_bytes =
        c->queued_max_request_bytes > 0 ? c->queued_max_request_bytes : cli_memory_limit() / 4;
    const int64_t bounds[] = {
        wanted,
        c->fetch_session_slots / SESSIONS_EACH,
        config_static_number(c, "max.connections") / CONNECTIONS_EACH,
        config_static_number(c, "max.connections.per.ip") / PER_IP_EACH,
        buffer_bytes / RESPONSES_EACH / MAX(response_bytes, 1),
    };
    int64_t count = ARRAY_COUNT(texts);

    for (size_t i = 0; i < ARRAY_COUNT(bounds); i++)
        count = MIN(count, bounds[i]);
    for (int i = 0; i < c->listener_count; i++) {
        int64_t limit = config_listener_limit(c, NULL, c->listeners[i].name, "max.connections");

        if (c->listeners[i].inter_broker)
            count = MIN(count, limit / CONNECTIONS_EACH);
    }
    if (count > 1)
        c->store->values[config_key_index(str_from(key))].text = texts[count - 1];
}

static void resolve_words(struct config *c)
{
    c->rack = config_static(c, "broker.rack")->text;
    if (c->rack != NULL && c->rack[0] == '\0')
        c->rack = NULL;
    c->auto_create_topics = config_static_bool(c, "auto.create.topics.enable");
    c->delete_topic_enable = config_static_bool(c, "delete.topic.enable");
    c->adopt_log_dirs = config_static_bool(c, "adopt.log.dirs");
    c->log_json = str_eq_lit(config_static_text(c, "log.format"), "json");
    c->rack_aware_readers = str_eq_lit(config_static_text(c, "replica.selector.class"),
                                       "org.apache.kafka.common.replica.RackAwareReplicaSelector");
    c->cluster_secret = config_static(c, "cluster.secret")->text;
    if (c->cluster_secret != NULL && c->cluster_secret[0] == '\0')
        c->cluster_secret = NULL;
    c->previous_secret = config_static(c, "cluster.previous.secret")->text;
    if (c->previous_secret != NULL && c->previous_secret[0] == '\0')
        c->previous_secret = NULL;
    c->allow_insecure_peers = config_static_bool(c, "allow.insecure.peers");
    if (!log_level_parse(config_static(c, "log.level")->text, &c->log_level))
        c->log_level = LOG_INFO; /* the table's rule lets nothing else through */
}

/* Pairs of which one is never above the other in Kafka. Else members are removed from their groups
 * between two heartbeats, and followers leave the ISR while they wait for records. */
static enum err judge_pairs(const struct config *c, struct errmsg *why)
{
    static const struct {
        const char *lower, *upper;
        bool apart; /* nor the same */
    } pairs[] = {
        {"group.consumer.min.heartbeat.interval.ms", "group.consumer.heartbeat.interval.ms", false},
        {"group.consumer.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms", false},
        {"group.consumer.min.session.timeout.ms", "group.consumer.session.timeout.ms", false},
        {"group.consumer.session.timeout.ms", "group.consumer.max.session.timeout.ms", false},
        {"group.consumer.heartbeat.interval.ms", "group.consumer.session.timeout.ms", true},
        {"replica.fetch.wait.max.ms", "replica.lag.time.max.ms", false},
        {"replica.fetch.wait.max.ms", "replica.socket.timeout.ms", false},
    };

    for (size_t i = 0; i < ARRAY_COUNT(pairs); i++) {
        int64_t lower = config_static_number(c, pairs[i].lower),
                upper = config_static_number(c, pairs[i].upper);
        char expected[128];

        if (lower < upper || (lower == upper && !pairs[i].apart))
            continue;
        snprintf(expected, sizeof expected, "%s %s (%lld)",
                 pairs[i].apart ? "less than" : "no more than", pairs[i].upper, (long long)upper);
        return bad(c, pairs[i].lower, why, expected);
    }
    return ERR_NONE;
}

static bool has_only_addresses(struct str list)
{
    char text[IP_ADDRESS_SIZE];

    for (struct str item; list.len > 0 && config_list_next(&list, &item);)
        if (str_is_null(ip_address_canonical(item, text)))
            return false;
    return true;
}

/* Rules beyond the table's, most of them KafkaConfig's. */
static enum err judge_together(const struct config *c, struct errmsg *why)
{
    for (int i = 0; i < config_broker_key_count; i++) {
        const char *key = config_broker_keys[i].name,
                   *expected = config_broken_rule(key, str_from(c->store->values[i].text));

        if (expected != NULL)
            return bad(c, key, why, expected);
    }
    if (!has_only_addresses(config_static_text(c, "advertised.host.addresses")))
        return bad(c, "advertised.host.addresses", why, "IP addresses");
    if (config_static_text(c, "maintenance.nodes").len > 0)
        return bad(c, "maintenance.nodes", why, "no value; use `fluxmq node maintenance` instead");
    if (config_static_policy_key(c) != NULL)
        return bad(c, config_static_policy_key(c), why,
                   "no value; use `fluxmq config set --cluster` instead");
    if (config_admits_nobody(config_static_text(c, "max.connections.per.ip"),
                             config_static_text(c, "max.connections.per.ip.overrides")))
        return bad(c, "max.connections.per.ip", why, "at least 1");
    if (c->election_timeout_ms < 2 * c->heartbeat_ms)
        return bad(c, "controller.quorum.election.timeout.ms", why,
                   "at least twice raft.heartbeat.interval.ms");
    if (c->broker_heartbeat_interval_ms < 1)
        return bad(c, "broker.heartbeat.interval.ms", why, "at least 1");
    if (c->broker_session_timeout_ms < 1)
        return bad(c, "broker.session.timeout.ms", why, "at least 1");
    if (c->broker_heartbeat_interval_ms > c->broker_session_timeout_ms / 2)
        config_warn(
            c->store, LOG_WARN,
            "broker.heartbeat.interval.ms (%d) is more than half of broker.session.timeout.ms "
            "(%d), so one late heartbeat can fence this node; shorten the interval",
            (int)c->broker_heartbeat_interval_ms, (int)c->broker_session_timeout_ms);
    if (c->connections_max_idle_ms >= 0 &&
        c->connections_max_idle_ms <=
            config_static_number(c, "connection.failed.authentication.delay.ms"))
        return bad(c, "connections.max.idle.ms", why,
                   "-1 (no limit), or more than connection.failed.authentication.delay.ms");
    return judge_pairs(c, why);
}

static enum err resolve(struct config *c, const struct config_arguments *a, struct errmsg *why)
{
    enum err err = resolve_node_id(c, why);

    if (err != ERR_NONE)
        return err;
    resolve_numbers(c);
    resolve_words(c);
    resolve_working_dir(c, a->files);
    if ((err = judge_together(c, why)) != ERR_NONE || (err = resolve_dirs(c, why)) != ERR_NONE ||
        (err = resolve_metrics(c, why)) != ERR_NONE ||
        (err = check_export_topic(c, why)) != ERR_NONE ||
        (err = config_check_authorizer(c, why)) != ERR_NONE ||
        (err = config_resolve_listeners(c, why)) != ERR_NONE ||
        (err = config_check_console(c, why)) != ERR_NONE)
        return err;
    if (config_bitnami_secure(c, a, why) != ERR_NONE ||
        config_check_mounted_file(c, a, why) != ERR_NONE ||
        config_resolve_registry(c, why) != ERR_NONE ||
        config_refuse_misspelt_protection(c, why) != ERR_NONE ||
        config_resolve_tls(c, why) != ERR_NONE)
        return ERR_CONFIG;
    resolve_fetchers(c);
    config_derive_defaults(c, cli_memory_limit());
    config_warn_of_share_pairs(c);
    config_tier_store_warn(c);
    if (config_resolve_sasl_controller(c, a, why) != ERR_NONE ||
        config_resolve_voters(c, why) != ERR_NONE)
        return ERR_CONFIG;
    if (c->previous_secret != NULL && c->cluster_secret == NULL) {
        errmsg_set(why, "cluster.previous.secret is set, but cluster.secret is not; set "
                        "cluster.secret to the new secret");
        return ERR_CONFIG;
    }
    if (config_resolve_sasl_listeners(c, a, why) != ERR_NONE)
        return ERR_CONFIG;
    return config_check_unused(c, a, why);
}

/* ---- the whole ---- */

static struct config *config_new(const struct config_arguments *a)
{
    struct config *c = xcalloc(1, sizeof *c);
    struct config_store *s = xcalloc(1, sizeof *s);

    c->store = s;
    arena_init(&s->arena, ARENA_BYTES_MAX);
    s->values = xcalloc((size_t)config_broker_key_count, sizeof *s->values);
    s->unknown = xcalloc(CONFIG_UNKNOWN_MAX, sizeof *s->unknown);
    s->warnings_end = &s->warnings;
    s->hostname = config_keep(
        s, str_from(a->hostname != NULL && a->hostname[0] != '\0' && strlen(a->hostname) < 256
                        ? a->hostname
                        : "localhost"));
    for (int i = 0; i < config_broker_key_count; i++)
        s->values[i].text = config_broker_keys[i].default_value;
    return c;
}

enum err config_load(const struct config_arguments *a, struct config **out, struct errmsg *why)
{
    struct config_arguments with_files = *a;
    struct config *c = config_new(a);
    enum err err = a->file != NULL ? load_file(c, a->file, why) : ERR_NONE;

    if (err == ERR_NONE)
        err = config_bitnami_read_files(c, &with_files, why);
    a = &with_files;
    if (err == ERR_NONE)
        err = config_load_kafka_variables(c, a, why);
    if (err == ERR_NONE)
        err = load_environment(c, a->environment, why);
    if (err == ERR_NONE)
        err = load_overrides(c, a, why);
    if (err == ERR_NONE)
        err = config_resolve_placeholders(c, a, why);
    if (err == ERR_NONE)
        err = judge(c, why);
    if (err == ERR_NONE)
        err = resolve(c, a, why);
    if (err != ERR_NONE) {
        config_conceal(c, why);
        config_free(c);
        return err;
    }
    qsort(c->store->unknown, (size_t)c->store->unknown_count, sizeof *c->store->unknown, by_key);
    *out = c;
    return ERR_NONE;
}

void config_free(struct config *c)
{
    if (c == NULL)
        return;
    arena_deinit(&c->store->arena);
    free(c->store->values);
    free(c->store->unknown);
    free(c->store);
    free(c);
}

void config_report(const struct config *c, struct logger *l)
{
    for (const struct config_warning *w = c->store->warnings; w != NULL; w = w->next)
        logger_write(l, w->level, "config", "%s", w->text);
}

void config_print_warnings(const struct config *c, FILE *out)
{
    for (const struct config_warning *w = c->store->warnings; w != NULL; w = w->next)
        if (w->level == LOG_WARN)
            fprintf(out, "fluxmq server: warning: %s\n", w->text);
}

static void print_value(const struct config *c, const struct config_key *k, const char *name,
                        const struct config_static_value *v, FILE *out)
{
    char source[256];

    if (k->unlisted && v->origin == ORIGIN_DEFAULT)
        return;
    if (v->origin == ORIGIN_DEFAULT)
        snprintf(source, sizeof source, "%s%s", v->text == NULL ? "not set" : "default",
                 k->deviates ? ", not Kafka's" : "");
    else
        config_source_name(c, v, source);
    fprintf(out, "%s=%s  # %s%s%s%s%s\n", name, config_printable(k, v), source,
            v->written != NULL ? ", from a config provider" : "",
            k->effect == CONFIG_ACCEPTED || v->no_effect != NULL ? ", no effect" : "",
            v->no_effect != NULL ? ", because " : "", v->no_effect != NULL ? v->no_effect : "");
}

void config_print(const struct config *c, FILE *out)
{
    for (int i = 0; i < config_broker_key_count; i++)
        print_value(c, &config_broker_keys[i], config_broker_keys[i].name, &c->store->values[i],
                    out);
    for (const struct config_listener_setting *s = c->store->listener_settings; s != NULL;
         s = s->next)
        print_value(c, s->key, s->name, &s->value, out);
    if (c->cluster_id != NULL)
        fprintf(out, "cluster.id=%s  # CLUSTER_ID, for a new data directory\n", c->cluster_id);
    config_print_unknown(c, out);
}
