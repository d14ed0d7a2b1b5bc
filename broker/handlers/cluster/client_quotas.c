/* broker/handlers/cluster/client_quotas.c -- DescribeClientQuotas and AlterClientQuotas (KIP-546).
 *
 * A change is validated here, and stored by a SetConfigs command (broker/security/quota_entity.h).
 */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/handlers.h"
#include "broker/network/authorize.h"
#include "broker/network/request_audit.h"
#include "broker/config/ip_address.h"
#include "broker/security/quota_entity.h"

#define ALTER_TIMEOUT_MS 30000

enum match_type { MATCH_EXACT, MATCH_DEFAULT, MATCH_ANY };

/* Returns -1 if `text` is none of the names. */
static int index_of(const char *const *names, int count, struct str text)
{
    for (int i = 0; i < count; i++)
        if (str_eq_lit(text, names[i]))
            return i;
    return -1;
}

/* As in Kafka, an IPv6 address may stand in brackets. Returns the null string for any other text
 * than an address. */
static struct str address_of(struct str name, char out[IP_ADDRESS_SIZE])
{
    if (name.len > 2 && name.ptr[0] == '[' && name.ptr[name.len - 1] == ']' &&
        memchr(name.ptr, ':', (size_t)name.len) != NULL)
        name = (struct str){name.ptr + 1, name.len - 2};
    return ip_address_canonical(name, out);
}

/* ---- DescribeClientQuotas ---- */

struct filter {
    struct quota_entity entity;
    bool any_name[QUOTA_PARTS];
    bool strict;
    char address[IP_ADDRESS_SIZE];
};

static enum err add_component(struct filter *f,
                              const struct describe_client_quotas_request_component_data *c,
                              struct errmsg *why)
{
    int part = index_of(quota_part_names, QUOTA_PARTS, c->entity_type);

    if (c->entity_type.len > 0 && part < 0) {
        errmsg_set(why, "Unsupported entity type %.*s", STR_ARG(c->entity_type));
        return ERR_UNSUPPORTED_VERSION;
    }
    if (part < 0)
        errmsg_set(why, "Invalid empty entity type.");
    else if (f->entity.has[part])
        errmsg_set(why, "Entity type %s cannot appear more than once in the filter.",
                   quota_part_names[part]);
    else if (c->match_type < MATCH_EXACT || c->match_type > MATCH_ANY)
        errmsg_set(why, "Unknown match type %d", c->match_type);
    else if ((c->match_type == MATCH_EXACT) == str_is_null(c->match))
        errmsg_set(why, "An exact match needs a name, and the other match types take none.");
    if (part < 0 || why->text[0] != '\0')
        return ERR_INVALID_REQUEST;

    struct str address =
        part == QUOTA_IP && c->match.len > 0 ? address_of(c->match, f->address) : STR_NULL;

    f->entity.has[part] = true;
    f->entity.name[part] = str_is_null(address) ? c->match : address;
    f->any_name[part] = c->match_type == MATCH_ANY;
    return ERR_NONE;
}

static enum err read_filter(const struct describe_client_quotas_request *in, struct filter *f,
                            struct errmsg *why)
{
    *f = (struct filter){.strict = in->strict};
    for (int32_t i = 0; i < in->components.n; i++) {
        enum err e = add_component(f, &in->components.v[i], why);

        if (e != ERR_NONE)
            return e;
    }
    if (f->entity.has[QUOTA_IP] && (f->entity.has[QUOTA_USER] || f->entity.has[QUOTA_CLIENT_ID])) {
        errmsg_set(why, "Invalid entity filter component combination. IP filter component should "
                        "not be used with user or clientId filter component.");
        return ERR_INVALID_REQUEST;
    }
    return ERR_NONE;
}

static bool matches(const struct filter *f, const struct quota_entity *e)
{
    for (int part = 0; part < QUOTA_PARTS; part++) {
        if (f->entity.has[part] != e->has[part] && (f->entity.has[part] || f->strict))
            return false;
        if (f->entity.has[part] && !f->any_name[part] &&
            str_cmp(f->entity.name[part], e->name[part]) != 0)
            return false;
    }
    return true;
}

static bool next_match(const struct image *i, const struct filter *f, struct str *name,
                       struct quota_entity *e)
{
    while (image_config_next(i, CONFIG_QUOTA, *name, name))
        if (quota_entity_decode(*name, e) && matches(f, e))
            return true;
    return false;
}

static bool describe_entity(struct request *r, const struct image *i, struct str name,
                            const struct quota_entity *e,
                            struct describe_client_quotas_response_entry_data *out)
{
    /* Kafka's order, which kafka-configs prints. */
    static const enum quota_type order[QUOTA_TYPES] = {QUOTA_REQUEST, QUOTA_PRODUCE, QUOTA_FETCH,
                                                       QUOTA_MUTATION, QUOTA_CONNECTION};

    if (!CODEC_ARRAY(&r->arena, out->entity, QUOTA_PARTS,
                     describe_client_quotas_response_entity_data) ||
        !CODEC_ARRAY(&r->arena, out->values, QUOTA_TYPES,
                     describe_client_quotas_response_value_data))
        return false;
    out->entity.n = 0;
    for (int part = 0; part < QUOTA_PARTS; part++) {
        if (!e->has[part])
            continue;
        out->entity.v[out->entity.n].entity_type = str_from(quota_part_names[part]);
        out->entity.v[out->entity.n++].entity_name = e->name[part];
    }
    out->values.n = 0;
    for (int k = 0; k < QUOTA_TYPES; k++) {
        struct str key = str_from(quota_keys[order[k]]), value;

        if (image_config_get(i, CONFIG_QUOTA, name, key, &value) &&
            parse_double(value, &out->values.v[out->values.n].value))
            out->values.v[out->values.n++].key = key;
    }
    return true;
}

/* On the pool, because a cluster may have many thousand entities. */
static bool make_description(struct request *r, const struct image *i)
{
    struct describe_client_quotas_response *out = r->response;
    const struct filter *f = r->handler_state;
    struct quota_entity e;
    struct str name = STR_NULL;
    int32_t count = 0;

    while (next_match(i, f, &name, &e))
        count++;
    if (!CODEC_ARRAY(&r->arena, out->entries, count, describe_client_quotas_response_entry_data))
        return false;
    name = STR_NULL;
    for (int32_t k = 0; k < count && next_match(i, f, &name, &e); k++)
        if (!describe_entity(r, i, name, &e, &out->entries.v[k]))
            return false;
    return true;
}

void handle_describe_client_quotas(struct request *r)
{
    struct describe_client_quotas_response *out = request_response(r);
    struct filter *f = arena_alloc(&r->arena, sizeof *f);
    struct errmsg why = {""};

    if (f == NULL) {
        request_overflow(r);
        return;
    }

    enum err e = read_filter(r->body, f, &why);

    out->error_code = err_to_wire(e);
    out->error_message = admin_message(r, why.text);
    r->handler_state = f;
    if (e == ERR_NONE) {
        request_send_made(r, make_description);
        return;
    }
    out->entries.n = -1;
    request_send(r);
}

/* ---- AlterClientQuotas ---- */

static bool read_entity(const struct alter_client_quotas_request_entry_data *in,
                        struct quota_entity *e, struct errmsg *why)
{
    *e = (struct quota_entity){.has = {false}};
    if (in->entity.n <= 0)
        errmsg_set(why, "Invalid empty client quota entity");
    for (int32_t k = 0; k < in->entity.n && why->text[0] == '\0'; k++) {
        struct str type = in->entity.v[k].entity_type, name = in->entity.v[k].entity_name;
        int part = index_of(quota_part_names, QUOTA_PARTS, type);

        if (part < 0) {
            errmsg_set(why, "Unhandled client quota entity type: %.*s", STR_ARG(type));
        } else if (e->has[part]) {
            errmsg_set(why, "Invalid client quota entity, duplicate entity entry %.*s",
                       STR_ARG(type));
        } else if (name.len == 0) {
            errmsg_set(why, "Empty %.*s not supported", STR_ARG(type));
        } else if (admin_has_nul(name)) {
            errmsg_set(why, "The name of a %.*s contains a zero byte", STR_ARG(type));
        } else {
            e->has[part] = true;
            e->name[part] = name;
        }
    }
    if (why->text[0] == '\0' && e->has[QUOTA_IP] && (e->has[QUOTA_USER] || e->has[QUOTA_CLIENT_ID]))
        errmsg_set(why, "Invalid quota entity combination, IP entity should not be combined with "
                        "User or ClientId");
    return why->text[0] == '\0';
}

/* Returns the null string, with the reason in `why`, if the entity is invalid. */
static struct str encode_entity(const struct alter_client_quotas_request_entry_data *in,
                                struct quota_entity *e, struct quota_resource_name *storage,
                                struct errmsg *why)
{
    char address[IP_ADDRESS_SIZE];

    if (!read_entity(in, e, why))
        return STR_NULL;

    struct quota_entity canonical = *e;

    if (e->has[QUOTA_IP] && !str_is_null(e->name[QUOTA_IP])) {
        canonical.name[QUOTA_IP] = address_of(e->name[QUOTA_IP], address);
        if (str_is_null(canonical.name[QUOTA_IP])) {
            errmsg_set(why,
                       "%.*s is not a valid IP address. fluxmq does not resolve host names here.",
                       STR_ARG(e->name[QUOTA_IP]));
            return STR_NULL;
        }
    }

    struct str name = quota_entity_encode(&canonical, storage);

    if (str_is_null(name))
        errmsg_set(why, "The user name and the client id of a quota may have %d bytes together.",
                   QUOTA_NAMES_BYTES_MAX);
    return name;
}

static bool check_value(enum quota_type type, double value, struct errmsg *why)
{
    bool is_integer = type != QUOTA_REQUEST && type != QUOTA_MUTATION;
    const char *key = quota_keys[type];

    if (!(value > 0) || !isfinite(value))
        errmsg_set(why, "Quota %s must be greater than 0", key);
    else if (value > (type == QUOTA_CONNECTION ? (double)INT32_MAX : (double)INT64_MAX))
        errmsg_set(why, "Proposed value for %s is too large for %s.", key,
                   type == QUOTA_CONNECTION ? "an INT" : "a LONG");
    else if (is_integer && value - (double)(uint64_t)value > 1e-6)
        errmsg_set(why, "%s cannot be a fractional value.", key);
    return why->text[0] == '\0';
}

static bool check_ops(const struct alter_client_quotas_request_entry_data *in, bool is_address,
                      struct errmsg *why)
{
    bool seen[QUOTA_TYPES] = {false};

    for (int32_t k = 0; k < in->ops.n; k++) {
        int type = index_of(quota_keys, QUOTA_TYPES, in->ops.v[k].key);

        if (type < 0 && in->ops.v[k].remove) /* Kafka removes an unknown key without complaint */
            continue;
        if (type < 0 || (!in->ops.v[k].remove && (type == QUOTA_CONNECTION) != is_address)) {
            errmsg_set(why, "Invalid configuration key %.*s", STR_ARG(in->ops.v[k].key));
            return false;
        }
        if (seen[type]) {
            errmsg_set(why, "Duplicate quota key %s", quota_keys[type]);
            return false;
        }
        seen[type] = true;
        if (!in->ops.v[k].remove && !check_value((enum quota_type)type, in->ops.v[k].value, why))
            return false;
    }
    return true;
}

/* Returns NULL if the request's memory is used up. */
static MetaSetConfigs__Resource *resource_of(
    struct request *r, struct str name, const struct alter_client_quotas_request_entry_data *in)
{
    MetaSetConfigs__Resource *to = arena_alloc(&r->arena, sizeof *to);

    if (to == NULL)
        return NULL;
    meta_set_configs__resource__init(to);
    to->type = CONFIG_QUOTA;
    to->name = admin_text(r, name);
    to->entries = arena_array(&r->arena, QUOTA_TYPES, sizeof *to->entries);
    if (to->name == NULL || to->entries == NULL)
        return NULL;
    for (int32_t k = 0; k < in->ops.n; k++) {
        char number[32];

        if (index_of(quota_keys, QUOTA_TYPES, in->ops.v[k].key) < 0)
            continue;

        MetaSetConfigs__Entry *e = arena_alloc(&r->arena, sizeof *e);

        if (e == NULL)
            return NULL;
        meta_set_configs__entry__init(e);
        (void)snprintf(number, sizeof number, "%.17g", in->ops.v[k].value);
        e->op = in->ops.v[k].remove ? META_SET_CONFIGS__OP__DELETE : META_SET_CONFIGS__OP__SET;
        e->key = admin_text(r, in->ops.v[k].key);
        e->value = admin_text(r, in->ops.v[k].remove ? STR_EMPTY : str_from(number));
        if (e->key == NULL || e->value == NULL)
            return NULL;
        to->entries[to->n_entries++] = e;
    }
    return to;
}

static bool echo_entity(struct request *r, const struct alter_client_quotas_request_entry_data *in,
                        struct alter_client_quotas_response_entry_data *out)
{
    if (!CODEC_ARRAY(&r->arena, out->entity, in->entity.n,
                     alter_client_quotas_response_entity_data))
        return false;
    for (int32_t k = 0; k < in->entity.n; k++) {
        out->entity.v[k].entity_type = in->entity.v[k].entity_type;
        out->entity.v[k].entity_name = in->entity.v[k].entity_name;
    }
    return true;
}

/* Appends to a text, as far as it has room. */
#define APPEND(text, ...)                                                                          \
    (void)snprintf((text) + strlen(text), sizeof(text) - strlen(text), __VA_ARGS__)

static void audit_entry(const struct request *r,
                        const struct alter_client_quotas_request_entry_data *in, int16_t error_code)
{
    char text[1024] = "";

    for (int32_t k = 0; k < in->entity.n; k++) {
        struct str name = in->entity.v[k].entity_name;

        APPEND(text, " %.*s=%.*s", STR_ARG(in->entity.v[k].entity_type),
               STR_ARG(str_is_null(name) ? STR_LIT("<default>") : name));
    }
    for (int32_t k = 0; k < MIN(in->ops.n, QUOTA_TYPES); k++) {
        if (in->ops.v[k].remove)
            APPEND(text, ", remove %.*s", STR_ARG(in->ops.v[k].key));
        else
            APPEND(text, ", set %.*s=%.15g", STR_ARG(in->ops.v[k].key), in->ops.v[k].value);
    }
    request_audit_change(r, ACL_ALTER_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME, error_code,
                         "quotas of%s", text);
}

/* The entries that were not refused are the items of the command, in the same order. */
static void on_altered(struct request *r)
{
    const struct alter_client_quotas_request *in = r->body;
    struct alter_client_quotas_response *out = r->response;
    enum err whole = admin_command_error(r);
    size_t item = 0;

    for (int32_t i = 0; i < out->entries.n; i++) {
        if (out->entries.v[i].error_code != ERR_NONE)
            continue;

        const MetaItemOutcome *o = whole == ERR_NONE ? r->proposal.outcome->items[item++] : NULL;

        out->entries.v[i].error_code = err_to_wire(o != NULL ? (enum err)o->error : whole);
        out->entries.v[i].error_message = admin_outcome_message(r, o);
        if (request_is_audited(r) && !in->validate_only)
            audit_entry(r, &in->entries.v[i], out->entries.v[i].error_code);
    }
    request_send_large(r);
}

/* Answers an entry if it is refused, and otherwise adds it to the command. Returns false if the
 * request's memory is used up. */
static bool add_entry(struct request *r, const struct alter_client_quotas_request_entry_data *in,
                      MetaSetConfigs *set, struct alter_client_quotas_response_entry_data *out)
{
    struct quota_resource_name storage;
    struct quota_entity e;
    struct errmsg why = {""};
    struct str name = encode_entity(in, &e, &storage, &why);

    if (str_is_null(name) || !check_ops(in, e.has[QUOTA_IP], &why)) {
        out->error_code = ERR_INVALID_REQUEST;
        out->error_message = admin_message(r, why.text);
    } else if (set->n_resources == ADMIN_ITEMS_MAX) {
        out->error_code = ERR_POLICY_VIOLATION;
        out->error_message = STR_LIT(ADMIN_ITEMS_MAX_TEXT);
    } else {
        set->resources[set->n_resources] = resource_of(r, name, in);
        return set->resources[set->n_resources++] != NULL;
    }
    return true;
}

void handle_alter_client_quotas(struct request *r)
{
    const struct alter_client_quotas_request *in = r->body;
    struct alter_client_quotas_response *out = request_response(r);
    enum err denied = authorize_item(r, ACL_CLUSTER_NAME);
    MetaCommand *command = admin_command(r);
    MetaSetConfigs *set = arena_alloc(&r->arena, sizeof *set);
    MetaSetConfigs__Resource **resources =
        arena_array(&r->arena, (size_t)MIN(in->entries.n, ADMIN_ITEMS_MAX) + 1, sizeof *resources);

    if (command == NULL || set == NULL || resources == NULL) {
        request_overflow(r);
        return;
    }
    meta_set_configs__init(set);
    set->validate_only = in->validate_only;
    set->resources = resources;
    REQUEST_ARRAY(r, out->entries, in->entries.n, alter_client_quotas_response_entry_data);
    for (int32_t i = 0; i < in->entries.n; i++) {
        struct alter_client_quotas_response_entry_data *entry = &out->entries.v[i];

        entry->error_code = err_to_wire(denied);
        entry->error_message = denied != ERR_NONE ? authorize_message(denied) : STR_NULL;
        if (!echo_entity(r, &in->entries.v[i], entry) ||
            (denied == ERR_NONE && !add_entry(r, &in->entries.v[i], set, entry))) {
            request_overflow(r);
            return;
        }
    }
    if (set->n_resources == 0) {
        request_send_large(r);
        return;
    }
    command->body_case = META_COMMAND__BODY_SET_CONFIGS;
    command->set_configs = set;
    request_propose(r, command, ALTER_TIMEOUT_MS, on_altered);
}
