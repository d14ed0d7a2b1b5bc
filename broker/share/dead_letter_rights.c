#include "broker/share/dead_letter_rights.h"

#include <stdio.h>

#include "broker/config/config_share.h"
#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "broker/security/authorizer.h"
#include "protocol/base/utf8.h"

#define HOST_BYTES 256
#define NAME_BYTES 128 /* of a user in a log line */

struct asker {
    const struct authorizer *authorizer;
    const struct acl_table *acls;
    struct principal *principal;
};

static struct principal *principal_of(struct str stored)
{
    char host[HOST_BYTES];
    struct str groups = STR_EMPTY;
    int32_t size = 0;

    while (size < stored.len && stored.ptr[size] != ' ' && stored.ptr[size] != '\n')
        size++;
    (void)snprintf(host, sizeof host, "%.*s", size, stored.ptr);

    const char *end = size < stored.len && stored.ptr[size] == '\n'
                          ? memmem(stored.ptr, (size_t)stored.len, "\n\n", 2)
                          : NULL;

    if (end != NULL) {
        groups = (struct str){stored.ptr + size + 1, (int32_t)(end - stored.ptr) - size};
        size += groups.len + 1;
    }
    size = MIN(size + 1, stored.len);
    return principal_new_in_groups((struct str){stored.ptr + size, stored.len - size}, groups,
                                   host);
}

static bool may(const struct asker *a, enum acl_operation operation, enum acl_resource resource,
                struct str name)
{
    return (authorizer_operations(a->authorizer, a->acls, a->principal, resource, name) &
            ACL_BIT(operation)) != 0;
}

static bool need(const struct asker *a, enum acl_operation operation, struct str topic,
                 struct errmsg *why)
{
    char name[NAME_BYTES];

    if (may(a, operation, ACL_TOPIC, topic))
        return true;
    (void)utf8_escape(a->principal->name, UTF8_PLAIN, name, sizeof name);
    errmsg_set(why, "%s needs %s on topic %.*s", name, acl_operation_name(operation),
               STR_ARG(topic));
    return false;
}

bool dead_letter_rights_allow(struct worker *w, struct str group, struct str source,
                              struct str target, struct errmsg *why)
{
    const struct image *i = worker_image(w);
    struct share_settings settings;
    struct str stored;

    if (w->options.authorizer == NULL ||
        !image_config_get(i, CONFIG_GROUP, group, STR_LIT(DEAD_LETTER_USER_KEY), &stored))
        return true;
    if (str_eq_lit(stored, DEAD_LETTER_USER_LINK)) {
        errmsg_set(why, "a cluster link has copied the group's settings, so a user of this cluster "
                        "must set errors.deadletterqueue.topic.name again");
        return false;
    }
    config_share_settings(w->node->config, i, group, &settings);

    const struct asker a = {w->options.authorizer, image_acls(i), principal_of(stored)};
    const bool is_allowed =
        need(&a, ACL_WRITE, target, why) &&
        need(&a, settings.copies_dead_letters ? ACL_READ : ACL_DESCRIBE, source, why) &&
        (image_topic(i, target) != NULL || may(&a, ACL_CREATE, ACL_CLUSTER, ACL_CLUSTER_NAME) ||
         need(&a, ACL_CREATE, target, why));

    principal_unref(a.principal);
    return is_allowed;
}
