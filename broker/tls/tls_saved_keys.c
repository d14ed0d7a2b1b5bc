#include "broker/tls/tls_saved_keys.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/config/config_keys.h"
#include "broker/config/config_listener_keys.h"
#include "broker/config/config_tls.h"
#include "broker/os/cli_machine.h"
#include "storage/format/checkpoint.h"

enum err tls_saved_keys_load(struct tls_saved_keys *k, struct env *env, const char *dir,
                             struct errmsg *why)
{
    struct errmsg reason;
    uint8_t *bytes = NULL;
    size_t size = 0;

    *k = (struct tls_saved_keys){.env = env};
    (void)snprintf(k->path, sizeof k->path, "%s/" TLS_SAVED_KEYS_FILE, dir);

    enum err e =
        file_slurp(env, k->path, (size_t)PROPERTIES_FILE_BYTES_MAX, &bytes, &size, &reason);

    if (e == ERR_NOT_FOUND)
        return ERR_NONE;
    k->text = (char *)bytes;
    if (e == ERR_NONE && properties_parse(bytes, size, &k->at_start, &reason) == ERR_NONE)
        return ERR_NONE;
    errmsg_set(why,
               "cannot read the dynamic TLS keys in %.150s (%.200s); to start with the stores of "
               "the configuration file, remove it",
               k->path, reason.text);
    return ERR_CONFIG;
}

void tls_saved_keys_deinit(struct tls_saved_keys *k)
{
    free(k->text);
    properties_deinit(&k->at_start);
}

static void add_escaped(struct text *t, struct str s)
{
    for (int32_t i = 0; i < s.len; i++) {
        if (s.ptr[i] == '\n' || s.ptr[i] == '\r')
            text_add(t, "\\%c", s.ptr[i] == '\n' ? 'n' : 'r');
        else
            text_add(t, "%s%c", s.ptr[i] == '\\' ? "\\" : "", s.ptr[i]);
    }
}

/* The caller frees the text. */
static char *text_of(const struct image *i, int32_t node_id)
{
    const struct config_entry *entries;
    struct text t = {0};
    struct str scope;
    int32_t count;
    char self[16];

    (void)snprintf(self, sizeof self, "%d", (int)node_id);
    (void)image_config_entries(i, CONFIG_BROKER, str_from(self), &entries, &count);
    text_add(&t, "# The node's copy of its dynamic TLS keys. Change them with `fluxmq config`.\n");
    for (int32_t n = 0; n < count; n++) {
        const struct config_key *k = config_listener_key_find(entries[n].key, &scope);

        if (k == NULL || !config_tls_key_is_dynamic(k))
            continue;
        add_escaped(&t, entries[n].key);
        text_add(&t, "=");
        add_escaped(&t, config_trim(entries[n].value));
        text_add(&t, "\n");
    }
    return t.ptr;
}

bool tls_saved_keys_match(const struct tls_saved_keys *k, const struct image *i, int32_t node_id)
{
    char *text = text_of(i, node_id);
    bool match = k->text != NULL && strcmp(text, k->text) == 0;

    free(text);
    return match;
}

/* The keys include passwords, so only the node's user may read the file. */
static enum err write_file(const struct tls_saved_keys *k, const char *text, struct errmsg *why)
{
    char temporary[sizeof k->path + 8];

    if (strlen(text) > (size_t)PROPERTIES_FILE_BYTES_MAX) {
        errmsg_set(why, "they have more than %d bytes", PROPERTIES_FILE_BYTES_MAX);
        return ERR_TOO_LARGE;
    }
    (void)snprintf(temporary, sizeof temporary, "%s.tmp", k->path);

    enum err e = cli_create_private_file(temporary, why);

    return e != ERR_NONE ? e : file_replace(k->env, k->path, text, strlen(text), why);
}

enum err tls_saved_keys_save(struct tls_saved_keys *k, const struct image *i, int32_t node_id,
                             struct errmsg *why)
{
    char *text = text_of(i, node_id);
    enum err e = write_file(k, text, why);
    struct errmsg ignored;

    free(k->text);
    k->text = e == ERR_NONE ? text : NULL;
    if (e != ERR_NONE) {
        free(text);
        (void)!disk_unlink(k->env, k->path, &ignored);
    }
    return e;
}
