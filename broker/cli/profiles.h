/* broker/cli/profiles.h -- the files of named connection profiles.
 *
 * A profile is a client's properties in $XDG_CONFIG_HOME/fluxmq/profiles/NAME.properties, and the
 * file `current` beside them names the one that `fluxmq profile use` chose. Only their owner can
 * read them, and each is replaced in one step.
 *
 * A function that fails records that in `a`, and returns NULL or false.
 */
#ifndef FLUXMQ_BROKER_CLI_PROFILES_H
#define FLUXMQ_BROKER_CLI_PROFILES_H

#include <jansson.h>

#include "broker/client/admin.h"

/* Returns a new array of the names, in alphabetical order. It never fails. */
json_t *profiles_names(struct admin *a);
/* The file of a profile that exists. `source` says where the name came from, or is empty. */
const char *profiles_find(struct admin *a, const char *source, const char *name);
/* The name in FLUXMQ_PROFILE, or else in `current`, or NULL. `*source` says which. */
const char *profiles_default(struct admin *a, const char **source);
/* Fails if the profile exists. */
MUST_USE bool profiles_create(struct admin *a, const char *name, struct str text);
/* NULL chooses none. */
MUST_USE bool profiles_use(struct admin *a, const char *name);
MUST_USE bool profiles_delete(struct admin *a, const char *name);
/* A path that means the same from every directory. */
const char *profiles_absolute_path(struct admin *a, const char *path);

#endif
