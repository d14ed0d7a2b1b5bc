#include "broker/config/config_cordon.h"

#include "broker/config/config_keys.h"
#include "broker/text/paths.h"
#include "raft-meta/fsm/feature_levels.h"

struct str config_absolute_path(const struct config *c, struct arena *a, const char *path)
{
    if (path[0] == '/' || c->store->working_dir == NULL)
        return str_from(path);

    const char *base = c->store->working_dir;

    return arena_printf(a, "%s/%s", strcmp(base, "/") == 0 ? "" : base,
                        strncmp(path, "./", 2) == 0 ? path + 2 : path);
}

static bool names_entry(const struct config *c, struct str path, struct str entry)
{
    struct str base;

    return paths_equal(path, entry) ||
           (paths_ends_with(path, entry, &base) && c->store->working_dir != NULL &&
            paths_equal(base, str_from(c->store->working_dir)));
}

int config_log_dir_index(const struct config *c, struct str path)
{
    for (int k = 0; k < c->log_dir_count; k++)
        if (names_entry(c, path, str_from(c->log_dirs[k])))
            return k;
    return -1;
}

bool config_is_cordoned(const struct config *c, const struct image *i, int index)
{
    struct str list = config_value(c, i, CORDON_KEY), item;

    if (image_feature(i, "fluxmq.version") < DIRECTORY_MOVES_LEVEL)
        return false;
    while (config_list_next(&list, &item))
        if (str_eq_lit(item, "*") || config_log_dir_index(c, item) == index)
            return true;
    return false;
}

bool config_cordon_is_valid(const struct config *c, struct str value)
{
    struct str list = config_trim(value), item;

    if (list.len <= 0 || str_eq_lit(list, "*"))
        return true;
    while (config_list_next(&list, &item))
        if (config_log_dir_index(c, item) < 0)
            return false;
    return true;
}

enum err config_check_cordon(const struct config *c, const struct image *i,
                             const struct config_entry *e, struct errmsg *why)
{
    if (!str_eq_lit(e->key, CORDON_KEY) || config_trim(e->value).len <= 0)
        return ERR_NONE;
    if (!config_cordon_is_valid(c, e->value)) {
        errmsg_set(why,
                   "Invalid value %.*s for configuration " CORDON_KEY
                   ": Value must be " CORDON_EXPECTED,
                   STR_ARG(e->value));
        return ERR_INVALID_REQUEST;
    }
    if (image_feature(i, "fluxmq.version") < DIRECTORY_MOVES_LEVEL) {
        errmsg_set(why, CORDON_KEY " needs fluxmq.version %d. Run `fluxmq feature upgrade`.",
                   DIRECTORY_MOVES_LEVEL);
        return ERR_INVALID_CONFIG;
    }
    return ERR_NONE;
}
