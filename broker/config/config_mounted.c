/* broker/config/config_mounted.c -- a server.properties where a Kafka image would have read it.
 *
 * fluxmq reads only the file that it is given. A container that relied on the image's default would
 * run without the file's protections.
 */
#include "broker/config/config_sources.h"

#include <stdlib.h>

#include "broker/config/config_authorizer.h"
#include "broker/config/config_bitnami.h"
#include "broker/config/properties.h"
#include "broker/os/cli_machine.h"

#define APACHE_FILE "/mnt/shared/config/server.properties"

bool config_file_exists(const struct config_arguments *a, const char *path)
{
    struct errmsg ignored;
    char *real = NULL;
    bool exists = a->files != NULL && a->files->real_path != NULL &&
                  a->files->real_path(path, &real, &ignored) == ERR_NONE;

    free(real);
    return exists;
}

/* Whether the file asks for a protection that the node does not have. */
static bool asks_for_more(const struct config *c, const struct properties *p)
{
    for (const struct property *i = p->items; i < p->items + p->count; i++) {
        bool is_tls = strncmp(i->key, "ssl.", 4) == 0 || strstr(i->key, ".ssl.") != NULL;
        bool is_sasl = strncmp(i->key, "sasl.", 5) == 0 || strstr(i->key, ".sasl.") != NULL;

        if (i->value[0] != '\0' &&
            ((is_tls && !config_uses_tls(c)) || (is_sasl && !config_uses_sasl(c)) ||
             (strcmp(i->key, "authorizer.class.name") == 0 && !config_has_authorizer(c))))
            return true;
    }
    return false;
}

static bool is_harmless(const struct config *c, const struct config_arguments *a, const char *path)
{
    struct properties p;
    struct errmsg ignored;
    char *bytes = NULL;
    size_t size = 0;
    bool harmless = true; /* a file that cannot be read gets the warning */

    if (a->files->read(path, PROPERTIES_FILE_BYTES_MAX, &bytes, &size, &ignored) == ERR_NONE &&
        properties_parse(bytes, size, &p, &ignored) == ERR_NONE) {
        harmless = !asks_for_more(c, &p);
        properties_deinit(&p);
    }
    free(bytes);
    return harmless;
}

enum err config_check_mounted_file(struct config *c, const struct config_arguments *a,
                                   struct errmsg *why)
{
    if (a->file != NULL)
        return ERR_NONE;

    const char *path = config_file_exists(a, APACHE_FILE)
                           ? APACHE_FILE
                           : config_bitnami_find_file(c, a, "server.properties");

    if (path == NULL)
        return ERR_NONE;
    if (is_harmless(c, a, path)) {
        config_warn(c->store, LOG_WARN, "%.300s is not read; to use it, name it with --config",
                    path);
        return ERR_NONE;
    }
    errmsg_set(why,
               "%.300s asks for TLS, SASL or an authorizer, but fluxmq reads only the file that "
               "--config names; start it with `server --config FILE`",
               path);
    return ERR_CONFIG;
}
