/* broker/registry/settings.h -- the config and the mode that apply to a subject.
 *
 * Each setting comes from the subject, or else from its context, or else from the registry.
 */
#ifndef FLUXMQ_BROKER_REGISTRY_SETTINGS_H
#define FLUXMQ_BROKER_REGISTRY_SETTINGS_H

#include "broker/registry/route.h"

struct compatibility_level {
    const char *name;
    bool is_backward;   /* the new schema must read old data */
    bool is_forward;    /* the old schema must read new data */
    bool is_transitive; /* all live versions count, and not only the last one */
};

/* Takes any letter case. Returns NULL for an unknown name. */
const struct compatibility_level *settings_level_named(struct str name);
bool settings_name_is(struct str name, const char *expected); /* in any letter case */

/* The path's subject's config as an object, with what it inherits and with a level. */
MUST_USE bool settings_config(struct route *r, const struct json_node **out);
const struct compatibility_level *settings_level(const struct json_node *config);
/* A string member, or the null string. */
struct str settings_text(const struct json_node *object, const char *key);

/* Never SUBJECT_MODE_NONE. */
enum subject_mode settings_mode(const struct route *r, struct str subject);
/* Fails if the path's subject is read-only. */
MUST_USE bool settings_is_writable(struct route *r);

/* If the path's subject has the config `alias`, replaces the subject by the one that it names. */
MUST_USE bool settings_follow_alias(struct route *r);
/* The name of a context, which a client may write as "name", ".name" or ":.name:". */
MUST_USE bool settings_context(struct route *r, struct str written, struct str *out);

/* The value of a property in a schema's metadata, or the null string. */
struct str settings_property(const struct json_node *metadata, struct str name);
/* The members of `under` that `over` lacks, and those of `over`. Either may be NULL. If `deep` is
 * set, objects and arrays that both have are merged too, and rules are matched by their names. */
MUST_USE bool settings_merge(struct route *r, const struct json_node *under,
                             const struct json_node *over, bool deep, const struct json_node **out);

/* These check what a client has sent, and drop its empty members. They give NULL if none is left.
 */
MUST_USE bool settings_metadata(struct route *r, const struct json_node *sent,
                                const struct json_node **out);
MUST_USE bool settings_rule_set(struct route *r, const struct json_node *sent,
                                const struct json_node **out);

#endif
