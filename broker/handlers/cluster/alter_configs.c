/* broker/handlers/cluster/alter_configs.c -- AlterConfigs, IncrementalAlterConfigs.
 *
 * The old API names all that a resource shall have, the new one changes; both become the same list
 * of operations, are judged by broker/config and proposed. MirrorMaker 2 names all configs of all
 * topics at once, which may be megabytes: that becomes several commands, one after the other. The
 * log level (resource type BROKER_LOGGER, the logger "root") is this process's alone and changes at
 * once.
 */
#include <stdlib.h>
#include <strings.h>

#include "broker/config/config.h"
#include "broker/config/config_cordon.h"
#include "broker/config/config_spellings.h"
#include "broker/context/node_context.h"
#include "broker/context/share_topic.h"
#include "broker/events/recorder.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/cluster/dead_letter_configs.h"
#include "broker/handlers/cluster/remote_configs.h"
#include "broker/handlers/handlers.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "broker/replicas/dir_rules.h"
#include "broker/tls/tls_listeners.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/mirror_configs.h"

#define ALTER_TIMEOUT_MS 30000
#define CORDON_POLL_NS   20000000u

/* One resource of either request. */
struct change {
    int8_t type;
    struct str name;
    struct str stored_name; /* this broker is stored as "1", also if the client says "01" */
    struct config_op *ops;
    int32_t op_count;
    enum err err; /* the verdict so far */
    struct str message;
    int32_t item; /* its place in the command, or -1 */
};

struct alteration {
    struct change *changes;
    int32_t count;
    int32_t first, next; /* the changes that the command below was made from */
    int32_t proposed;    /* resources, in all commands */
    bool replace_all, validate_only;
    void (*answer)(struct request *r, const struct alteration *a);
    MetaSetConfigs command;
    size_t command_bytes;
    struct arena memory; /* of the command */
    /* The change of this broker's own configs, if there is one, and whether its TLS listeners can
     * use it. */
    struct change *own;
    enum err tls_err;
    struct errmsg tls_why;
};

/* ---- judging ---- */

static int by_resource(const void *x, const void *y)
{
    const struct change *a = *(const struct change *const *)x,
                        *b = *(const struct change *const *)y;

    return a->type != b->type ? a->type - b->type : str_cmp(a->name, b->name);
}

static bool mark_duplicates(struct request *r, struct alteration *a)
{
    struct change **sorted = arena_array(&r->arena, (size_t)a->count + 1, sizeof(struct change *));

    if (sorted == NULL)
        return false;
    for (int32_t i = 0; i < a->count; i++)
        sorted[i] = &a->changes[i];
    qsort(sorted, (size_t)a->count, sizeof(struct change *), by_resource);
    for (int32_t i = 1; i < a->count; i++) {
        if (by_resource(&sorted[i - 1], &sorted[i]) != 0)
            continue;
        for (int32_t k = i - 1; k <= i; k++) {
            sorted[k]->err = ERR_INVALID_REQUEST;
            sorted[k]->message = STR_LIT("Each resource must appear at most once.");
        }
    }
    return true;
}

/* A topic that is not there says so before anything else is wrong with the request. */
static void judge(struct request *r, struct alteration *a, struct change *c)
{
    struct errmsg why = {""};

    if (c->err != ERR_NONE)
        return;
    if (!a->replace_all && remote_configs_match(r, c->type, c->name)) {
        c->err = remote_configs_check(r, &c->stored_name, c->ops, c->op_count, &why);
        c->message = admin_message(r, why.text);
        return;
    }
    c->err =
        config_check_alter(r->home->config, request_image(r), (enum config_resource)c->type,
                           c->stored_name, c->ops, c->op_count, a->replace_all, &a->memory, &why);
    if (c->err == ERR_NONE && c->type == CONFIG_TOPIC &&
        share_topic_is(image_topic(request_image(r), c->name)))
        c->err = share_topic_check_alter(c->ops, c->op_count, a->replace_all, &why);
    if (c->err == ERR_NONE && c->type == CONFIG_GROUP)
        c->err = dead_letter_configs_admit(r, c->name, c->ops, &c->op_count, a->replace_all, &why);
    if (c->err == ERR_NONE && c == a->own) {
        c->err = a->tls_err;
        why = a->tls_why;
    }
    if (c->err == ERR_INVALID_CONFIG && c->type == CONFIG_TOPIC &&
        image_topic(request_image(r), c->name) == NULL) {
        c->err = ERR_UNKNOWN_TOPIC_OR_PARTITION;
        errmsg_set(&why, "The topic '%.*s' does not exist.", STR_ARG(c->name));
    }
    c->message = admin_message(r, why.text);
}

/* ---- the log level ---- */

static enum err check_level(const struct config_op *op, enum log_level *level, struct errmsg *why)
{
    char text[16];

    if (!str_eq_lit(op->key, "root")) {
        errmsg_set(why, "Logger %.*s does not exist!", STR_ARG(op->key));
        return ERR_INVALID_CONFIG;
    }
    if (op->op == CONFIG_OP_APPEND || op->op == CONFIG_OP_SUBTRACT) {
        errmsg_set(why, "%s operation is not allowed for the BROKER_LOGGER resource",
                   op->op == CONFIG_OP_APPEND ? "APPEND" : "SUBTRACT");
        return ERR_INVALID_REQUEST;
    }
    if (op->op != CONFIG_OP_SET || str_is_null(op->value)) {
        errmsg_set(why, "Removing the log level of the root logger is not allowed");
        return ERR_INVALID_REQUEST;
    }
    snprintf(text, sizeof text, "%.*s", STR_ARG(op->value));
    if (strcasecmp(text, "FATAL") == 0)
        snprintf(text, sizeof text, "ERROR");
    if (op->value.len >= (int32_t)sizeof text || !log_level_parse(text, level)) {
        errmsg_set(why,
                   "Cannot set the log level of root to %.*s as it is not a supported log level. "
                   "Valid log levels are DEBUG,ERROR,FATAL,INFO,TRACE,WARN",
                   STR_ARG(op->value));
        return ERR_INVALID_CONFIG;
    }
    return ERR_NONE;
}

static void change_level(struct request *r, const struct alteration *a, struct change *c)
{
    enum log_level level = LOG_INFO;
    struct errmsg why = {""};
    int32_t id;

    if (c->err != ERR_NONE)
        return;
    if (!parse_int32(c->name, &id) || id != r->home->config->node_id) {
        c->err = ERR_INVALID_REQUEST;
        errmsg_set(&why, "Unexpected broker id, expected %d, but received %.*s",
                   (int)r->home->config->node_id, STR_ARG(c->name));
    }
    for (int32_t i = 0; i < c->op_count && c->err == ERR_NONE; i++)
        c->err = check_level(&c->ops[i], &level, &why);
    c->message = admin_message(r, why.text);
    if (c->err != ERR_NONE || c->op_count == 0 || a->validate_only)
        return;
    /* Before the change, so that a log that falls silent says why. */
    recorder_observe(
        r->home->recorder,
        (struct event){.kind = EVENT_CONFIG_CHANGED,
                       .scope = EVENT_SCOPE_CLUSTER_CONFIG,
                       .node = id,
                       .principal = r->principal->name},
        "node %d: a client has set the log level to %.*s until the next start or SIGHUP", id,
        STR_ARG(c->ops[c->op_count - 1].value));
    atomic_store(&r->home->logger->level, (int)level);
}

/* ---- the commands ---- */

/* Terminated; NULL when the budget is used up. */
static char *copy_text(struct alteration *a, struct str s)
{
    return (char *)(uintptr_t)arena_printf(&a->memory, "%.*s", STR_ARG(s)).ptr;
}

static MetaSetConfigs__Entry *entry_new(struct alteration *a, int8_t type,
                                        const struct config_op *op)
{
    MetaSetConfigs__Entry *e = arena_alloc(&a->memory, sizeof *e);

    if (e == NULL)
        return NULL;
    meta_set_configs__entry__init(e);
    e->key = copy_text(a, op->key);
    e->op = (MetaSetConfigs__Op)op->op;
    if (op->op != CONFIG_OP_DELETE) { /* clients may name a value there, too */
        e->value = copy_text(a, config_canonical((enum config_resource)type, op->key, op->value));
        e->default_value = copy_text(a, op->inherited);
    }
    return e->key != NULL && e->value != NULL && e->default_value != NULL ? e : NULL;
}

/* Y10. From SAFE_LINKS_LEVEL on, the state machine decides this, because its image is never stale.
 */
static bool is_refused_by_link(struct request *r, struct change *c,
                               const MetaSetConfigs__Resource *m)
{
    struct errmsg why;

    if (image_feature(request_image(r), "fluxmq.version") >= SAFE_LINKS_LEVEL ||
        mirror_configs_admit(request_image(r), m, &why))
        return false;
    c->err = ERR_POLICY_VIOLATION;
    c->message = admin_message(r, why.text);
    return true;
}

/* False: no memory left in the request's budget. */
static bool add_resource(struct request *r, struct alteration *a, struct change *c)
{
    MetaSetConfigs__Resource *m = arena_alloc(&a->memory, sizeof *m);

    if (m == NULL)
        return false;
    meta_set_configs__resource__init(m);
    m->type = c->type;
    m->name = copy_text(a, c->stored_name);
    m->replace_all = a->replace_all;
    m->entries = arena_array(&a->memory, (size_t)c->op_count + 1, sizeof *m->entries);
    if (m->name == NULL || m->entries == NULL)
        return false;
    for (int32_t i = 0; i < c->op_count; i++) {
        m->entries[m->n_entries] = entry_new(a, c->type, &c->ops[i]);
        if (m->entries[m->n_entries++] == NULL)
            return false;
    }
    if (is_refused_by_link(r, c, m))
        return true;
    c->item = (int32_t)a->command.n_resources;
    a->command.resources[a->command.n_resources++] = m;
    a->command_bytes += protobuf_c_message_get_packed_size(&m->base);
    a->proposed++;
    return true;
}

/* Into the command, unless there is something wrong with it. False without memory. */
static bool take_change(struct request *r, struct alteration *a, struct change *c)
{
    c->item = -1;
    if (c->err == ERR_NONE) {
        c->err = authorize_configs(r, ACL_ALTER_CONFIGS, c->type, c->name);
        c->message = authorize_message(c->err);
    }
    if (c->type == CONFIG_BROKER_LOGGER && !a->replace_all) {
        change_level(r, a, c);
        return true;
    }
    if (c->err == ERR_NONE && a->proposed == ADMIN_ITEMS_MAX) {
        c->err = ERR_POLICY_VIOLATION;
        c->message = STR_LIT(ADMIN_ITEMS_MAX_TEXT);
        return true;
    }
    judge(r, a, c);
    return c->err != ERR_TOO_LARGE && (c->err != ERR_NONE || add_resource(r, a, c));
}

static void propose_next(struct request *r);

static void on_altered(struct request *r)
{
    struct alteration *a = r->handler_state;
    enum err whole = admin_command_error(r);

    for (int32_t i = a->first; i < a->next; i++) {
        struct change *c = &a->changes[i];
        const MetaItemOutcome *o = NULL;

        if (c->item < 0)
            continue;
        if (whole == ERR_NONE)
            o = r->proposal.outcome->items[c->item];
        c->err = o != NULL ? (enum err)o->error : whole;
        c->message = admin_outcome_message(r, o);
    }
    /* The client has waited for long enough. */
    for (; whole == ERR_REQUEST_TIMED_OUT && a->next < a->count; a->next++)
        if (a->changes[a->next].err == ERR_NONE)
            a->changes[a->next].err = whole;
    propose_next(r);
}

static void on_certificates_reloaded(struct message *m)
{
    admin_send_when_followed(CONTAINER_OF(m, struct request, message));
}

/* The controller places replicas by a broker's registration, which the broker changes with a
 * command of its own. Invariant: a confirmed cordon holds for the next topic. */
static bool is_cordon_pending(struct request *r, const struct alteration *a)
{
    bool may_change = a->replace_all;

    if (a->own == NULL || a->own->err != ERR_NONE || a->validate_only)
        return false;
    for (int32_t n = 0; n < a->own->op_count; n++)
        may_change = may_change || str_eq_lit(a->own->ops[n].key, CORDON_KEY);
    return may_change && dir_rules_owes_cordon(r->home, request_image(r));
}

static void respond(struct request *r)
{
    struct alteration *a = r->handler_state;

    if (r->conn != NULL && is_cordon_pending(r, a)) {
        uint64_t now_ns = request_now_ns(r);

        if (now_ns < r->started_ns + ns_of_ms(ALTER_TIMEOUT_MS)) {
            request_park(r, now_ns + CORDON_POLL_NS, respond);
            return;
        }
        a->own->err = ERR_REQUEST_TIMED_OUT;
        a->own->message =
            STR_LIT("The change is stored, but the controller does not follow " CORDON_KEY " yet.");
    }
    a->answer(r, a);
    if (a->proposed > 0 && a->own != NULL && r->home->tls != NULL) {
        /* A confirmed store is in use, and the next start will use it too. */
        r->message.run = on_certificates_reloaded;
        tls_listeners_after_reload(r->home->tls, r->worker->loop, &r->message);
    } else if (a->proposed > 0) {
        admin_send_when_followed(r);
    } else {
        request_send(r);
    }
}

static void make_command(struct request *r)
{
    struct alteration *a = r->handler_state;
    MetaCommand *command;

    while (a->next < a->count && a->command_bytes < ENTRY_BULK_BYTES_MAX) {
        if (!take_change(r, a, &a->changes[a->next++])) {
            request_overflow(r);
            return;
        }
        if (worker_turn_is_long(r->worker)) {
            request_post(r, make_command);
            return;
        }
    }
    if (a->command.n_resources > 0) {
        command = arena_alloc(&a->memory, sizeof *command);
        if (command == NULL) {
            request_overflow(r);
            return;
        }
        meta_command__init(command);
        command->body_case = META_COMMAND__BODY_SET_CONFIGS;
        command->set_configs = &a->command;
        request_propose(r, command, ALTER_TIMEOUT_MS, on_altered);
        return;
    }
    respond(r);
}

static void propose_next(struct request *r)
{
    struct alteration *a = r->handler_state;

    arena_reset(&a->memory);
    meta_set_configs__init(&a->command);
    a->command.validate_only = a->validate_only;
    a->command.resources =
        arena_array(&a->memory, (size_t)(a->count - a->next) + 1, sizeof *a->command.resources);
    a->command_bytes = 0;
    a->first = a->next;
    if (a->command.resources != NULL)
        make_command(r);
    else
        request_overflow(r);
}

static void release_memory(void *memory)
{
    arena_deinit(memory);
}

/* On the pool, because it reads the stores. */
static void check_certificates(struct request *r)
{
    struct alteration *a = r->handler_state;

    a->tls_err = tls_listeners_check_change(r->home->tls, a->own->ops, a->own->op_count,
                                            a->replace_all, &a->tls_why);
}

static void take_as_own(struct request *r, struct alteration *a, struct change *c)
{
    struct errmsg why = {""};

    c->stored_name = arena_printf(&r->arena, "%d", (int)r->home->config->node_id);
    if (str_is_null(c->stored_name))
        c->err = ERR_TOO_LARGE;
    else
        c->err = config_spellings_merge(r->home->config, a->replace_all ? NULL : request_image(r),
                                        &c->ops, &c->op_count, &r->arena, &why);
    c->message = admin_message(r, why.text);
    if (c->err == ERR_NONE)
        a->own = c;
}

/* A client that is not authorized must not make the node read files. */
static void find_own(struct request *r, struct alteration *a)
{
    int32_t id;

    for (struct change *c = a->changes; c < a->changes + a->count; c++) {
        if (c->err != ERR_NONE || c->type != CONFIG_BROKER || !parse_int32(c->name, &id) ||
            id != r->home->config->node_id)
            continue;
        c->err = authorize_configs(r, ACL_ALTER_CONFIGS, c->type, c->name);
        c->message = authorize_message(c->err);
        if (c->err == ERR_NONE && a->own != NULL) { /* "1" and "01" */
            c->err = ERR_INVALID_REQUEST;
            c->message = STR_LIT("Each resource must appear at most once.");
        } else if (c->err == ERR_NONE) {
            take_as_own(r, a, c);
        }
    }
}

static void alter(struct request *r, struct alteration *a)
{
    if (!mark_duplicates(r, a)) {
        request_overflow(r);
        return;
    }
    arena_init(&a->memory, r->arena.bytes_max);
    arena_hold(&r->arena, &a->memory, release_memory);
    r->handler_state = a;
    find_own(r, a);
    if (a->own != NULL && r->home->tls != NULL) {
        request_on_pool(r, JOB_REQUEST, check_certificates, propose_next);
        return;
    }
    if (a->own != NULL)
        check_certificates(r); /* without a TLS listener, it reads no file */
    propose_next(r);
}

static struct alteration *alteration_new(struct request *r, int32_t count)
{
    struct alteration *a = arena_alloc(&r->arena, sizeof *a);

    if (a == NULL)
        return NULL;
    a->count = MAX(count, 0);
    a->changes = arena_array(&r->arena, (size_t)a->count + 1, sizeof *a->changes);
    return a->changes != NULL ? a : NULL;
}

static bool change_init(struct request *r, struct change *c, int8_t type, struct str name,
                        int32_t op_count)
{
    *c = (struct change){.type = type, .name = name, .stored_name = name, .message = STR_NULL};
    c->op_count = MAX(op_count, 0);
    c->ops = arena_array(&r->arena, (size_t)c->op_count + 1, sizeof *c->ops);
    return c->ops != NULL;
}

/* ---- AlterConfigs ---- */

static void answer_alter(struct request *r, const struct alteration *a)
{
    struct alter_configs_response *out = r->response;

    for (int32_t i = 0; i < a->count; i++) {
        out->responses.v[i].error_code = err_to_wire(a->changes[i].err);
        out->responses.v[i].error_message = a->changes[i].message;
        out->responses.v[i].resource_type = a->changes[i].type;
        out->responses.v[i].resource_name = a->changes[i].name;
    }
}

void handle_alter_configs(struct request *r)
{
    const struct alter_configs_request *in = r->body;
    struct alter_configs_response *out = request_response(r);
    struct alteration *a = alteration_new(r, in->resources.n);

    REQUEST_ARRAY(r, out->responses, in->resources.n,
                  alter_configs_response_alter_configs_resource_response);
    for (int32_t i = 0; a != NULL && i < a->count; i++) {
        const struct alter_configs_request_alter_configs_resource *from = &in->resources.v[i];
        struct change *c = &a->changes[i];

        if (!change_init(r, c, from->resource_type, from->resource_name, from->configs.n)) {
            request_overflow(r);
            return;
        }
        for (int32_t n = 0; n < c->op_count; n++)
            c->ops[n] = (struct config_op){.key = from->configs.v[n].name,
                                           .value = from->configs.v[n].value,
                                           .op = CONFIG_OP_SET};
    }
    if (a == NULL) {
        request_overflow(r);
        return;
    }
    a->replace_all = true;
    a->validate_only = in->validate_only;
    a->answer = answer_alter;
    alter(r, a);
}

/* ---- IncrementalAlterConfigs ---- */

static void answer_incremental(struct request *r, const struct alteration *a)
{
    struct incremental_alter_configs_response *out = r->response;

    for (int32_t i = 0; i < a->count; i++) {
        out->responses.v[i].error_code = err_to_wire(a->changes[i].err);
        out->responses.v[i].error_message = a->changes[i].message;
        out->responses.v[i].resource_type = a->changes[i].type;
        out->responses.v[i].resource_name = a->changes[i].name;
    }
}

void handle_incremental_alter_configs(struct request *r)
{
    const struct incremental_alter_configs_request *in = r->body;
    struct incremental_alter_configs_response *out = request_response(r);
    struct alteration *a = alteration_new(r, in->resources.n);

    REQUEST_ARRAY(r, out->responses, in->resources.n,
                  incremental_alter_configs_response_alter_configs_resource_response);
    for (int32_t i = 0; a != NULL && i < a->count; i++) {
        const struct incremental_alter_configs_request_alter_configs_resource *from =
            &in->resources.v[i];
        struct change *c = &a->changes[i];

        if (!change_init(r, c, from->resource_type, from->resource_name, from->configs.n)) {
            request_overflow(r);
            return;
        }
        for (int32_t n = 0; n < c->op_count; n++) {
            c->ops[n].key = from->configs.v[n].name;
            c->ops[n].value = from->configs.v[n].value;
            c->ops[n].op = (unsigned int)from->configs.v[n].config_operation;
        }
    }
    if (a == NULL) {
        request_overflow(r);
        return;
    }
    a->validate_only = in->validate_only;
    a->answer = answer_incremental;
    alter(r, a);
}
