#include "broker/handlers/cluster/remote_configs.h"

#include "broker/config/config_cordon.h"
#include "broker/config/config_dynamic.h"
#include "broker/config/config_keys.h"
#include "broker/config/config_listener_keys.h"
#include "broker/context/node_context.h"

bool remote_configs_match(const struct request *r, int8_t type, struct str name)
{
    int32_t id;

    return type == CONFIG_BROKER && parse_int32(name, &id) && id != r->home->config->node_id &&
           request_listener(r)->controller;
}

static bool has_item(struct str list, struct str wanted)
{
    struct str item;

    while (config_list_next(&list, &item))
        if (str_eq(item, wanted))
            return true;
    return false;
}

static bool only_uncordons(const struct image *i, struct str node, const struct config_op *op)
{
    struct str rest = config_trim(op->value), stored, item;

    if (op->op != CONFIG_OP_SET || str_is_null(op->value))
        return op->op == CONFIG_OP_DELETE;
    if (!image_config_get(i, CONFIG_BROKER, node, op->key, &stored))
        stored = STR_EMPTY;
    if (rest.len <= 0)
        return true;
    while (config_list_next(&rest, &item))
        if (!has_item(stored, item))
            return false;
    return true;
}

static enum err check_op(const struct image *i, struct str node, const struct config_op *op,
                         struct errmsg *why)
{
    const struct config_key *k = NULL;
    struct str scope;

    if (str_eq_lit(op->key, CORDON_KEY) && !only_uncordons(i, node, op)) {
        errmsg_set(why, "Through a controller, " CORDON_KEY " can only be set to a subset of its "
                        "current value. Use --bootstrap-server to cordon a directory.");
        return ERR_INVALID_CONFIG;
    }
    /* The operations on a list start from the value in that node's file. */
    if (op->op == CONFIG_OP_APPEND || op->op == CONFIG_OP_SUBTRACT ||
        config_listener_key_find(op->key, &scope) != NULL ||
        config_stored_only(op->key, &k) == STORED_ONLY_PER_BROKER) {
        errmsg_set(why, "Only node %.*s can check this change of %.*s. Send it to that node.",
                   STR_ARG(node), MIN(op->key.len, 255), op->key.ptr);
        return ERR_INVALID_REQUEST;
    }
    return ERR_NONE;
}

enum err remote_configs_check(struct request *r, struct str *name, struct config_op *ops,
                              int32_t count, struct errmsg *why)
{
    const struct image *i = request_image(r);
    struct config_op *checked = arena_array(&r->arena, (size_t)count + 1, sizeof *checked);
    struct str self = arena_printf(&r->arena, "%d", (int)r->home->config->node_id);
    int32_t id = -1;

    if (!parse_int32(*name, &id) || image_broker(i, id) == NULL) {
        errmsg_set(why, "No node with id %d found.", (int)id);
        return ERR_BROKER_ID_NOT_REGISTERED;
    }
    *name = arena_printf(&r->arena, "%d", (int)id);
    if (checked == NULL || str_is_null(self) || str_is_null(*name))
        return ERR_TOO_LARGE;
    for (int32_t k = 0; k < count; k++) {
        enum err e = check_op(i, *name, &ops[k], why);

        if (e != ERR_NONE)
            return e;
        ops[k].inherited = STR_EMPTY;
        checked[k] = ops[k];
        if (str_eq_lit(ops[k].key, CORDON_KEY))
            checked[k].op = CONFIG_OP_DELETE;
    }
    /* The other rules are the same on every node. This node's stored values are left out. */
    return config_check_alter(r->home->config, i, CONFIG_BROKER, self, checked, count, true,
                              &r->arena, why);
}
