#include "broker/config/config_spellings.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#define PREFIX     "listener.name."
#define PREFIX_LEN ((int32_t)sizeof PREFIX - 1)

static bool is_of_listener(struct str key)
{
    return key.len > PREFIX_LEN && strncasecmp(key.ptr, PREFIX, PREFIX_LEN) == 0;
}

static int compare(struct str a, struct str b)
{
    return a.len != b.len ? (a.len > b.len) - (a.len < b.len)
                          : strncasecmp(a.ptr, b.ptr, (size_t)a.len);
}

static int by_key(const void *a, const void *b)
{
    return compare(*(const struct str *)a, *(const struct str *)b);
}

static int32_t own_entries(const struct config *c, const struct image *i,
                           const struct config_entry **out)
{
    int32_t count = 0;
    char self[16];

    (void)snprintf(self, sizeof self, "%d", (int)c->node_id);
    if (i != NULL)
        (void)image_config_entries(i, CONFIG_BROKER, str_from(self), out, &count);
    return count;
}

static enum err check_duplicates(const struct config_op *ops, int32_t count, struct arena *a,
                                 struct errmsg *why)
{
    struct str *keys = arena_array(a, (size_t)count + 1, sizeof *keys);
    size_t used = 0;

    if (keys == NULL)
        return ERR_TOO_LARGE;
    for (int32_t n = 0; n < count; n++)
        if (ops[n].op != CONFIG_OP_DELETE && is_of_listener(ops[n].key))
            keys[used++] = ops[n].key;
    qsort(keys, used, sizeof *keys, by_key);
    for (size_t n = 1; n < used; n++) {
        if (compare(keys[n - 1], keys[n]) == 0) {
            errmsg_set(why, "Error due to duplicate config keys");
            return ERR_INVALID_REQUEST;
        }
    }
    return ERR_NONE;
}

static bool is_named_only_otherwise(struct str key, const struct config_op *ops, int32_t count)
{
    bool is_named = false;

    for (int32_t n = 0; n < count; n++) {
        if (str_eq(key, ops[n].key))
            return false;
        is_named |= compare(key, ops[n].key) == 0;
    }
    return is_named;
}

enum err config_spellings_merge(const struct config *c, const struct image *i,
                                struct config_op **ops, int32_t *count, struct arena *a,
                                struct errmsg *why)
{
    const struct config_entry *stored = NULL;
    int32_t stored_count = own_entries(c, i, &stored), used = *count;
    struct config_op *all = arena_array(a, (size_t)used + (size_t)stored_count + 1, sizeof *all);

    if (all == NULL)
        return ERR_TOO_LARGE;
    memcpy(all, *ops, (size_t)used * sizeof *all);
    for (int32_t n = 0; n < stored_count; n++) {
        if (!is_of_listener(stored[n].key) || !is_named_only_otherwise(stored[n].key, *ops, *count))
            continue;

        struct str key = arena_printf(a, "%.*s", STR_ARG(stored[n].key));

        if (str_is_null(key))
            return ERR_TOO_LARGE;
        all[used++] = (struct config_op){.key = key, .value = STR_NULL, .op = CONFIG_OP_DELETE};
    }
    *ops = all;
    *count = used;
    return check_duplicates(all, used, a, why);
}

/* The metadata does not say which spelling was set last, so the one that was in force stays. */
void config_spellings_warn(const struct config *c, const struct image *i, struct logger *logger)
{
    const struct config_entry *stored = NULL;
    int32_t count = own_entries(c, i, &stored);

    for (int32_t n = 0; n < count; n++) {
        int32_t first = 0;

        while (compare(stored[first].key, stored[n].key) != 0)
            first++;
        if (first < n && is_of_listener(stored[n].key))
            log_warn(logger, "config",
                     "the dynamic key %.*s has no effect, because %.*s is set too; set the key "
                     "again to the value that you want",
                     STR_ARG(stored[n].key), STR_ARG(stored[first].key));
    }
}
