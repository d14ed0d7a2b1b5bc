/* broker/client/settings.h -- the properties of a command's connection, from several sources.
 *
 * A later source replaces what an earlier one set, also under another client's name for the key.
 * A file may have any keys, and those that have nothing to do with connecting are dropped.
 *
 * Invariant: no message contains the value of a key that client_settings_is_public() rejects.
 * Ownership: everything lies in the arena.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SETTINGS_H
#define FLUXMQ_BROKER_CLIENT_SETTINGS_H

#include "broker/config/properties.h"
#include "protocol/base/arena.h"

#define CLIENT_SETTINGS_MAX 256

/* What a file says about the records that a consumer gets. Each is empty if no file has its key. */
struct consumer_settings {
    struct str group_id, auto_offset_reset, isolation_level;
};

/* Set the arena, and zero the rest. */
struct client_settings {
    struct arena *arena;
    struct property items[CLIENT_SETTINGS_MAX]; /* each key once */
    size_t count;
    size_t source_start; /* the first item of the source that is being read */
    struct consumer_settings unused;
    bool keeps_registry_keys; /* schema.registry.*, basic.auth.* and bearer.auth.* */
};

/* Call this before the pairs of each source. client_settings_add_file() does it itself. */
void client_settings_begin_source(struct client_settings *s);
MUST_USE bool client_settings_add_file(struct client_settings *s, const char *path,
                                       struct errmsg *why);
/* Takes "key=value" as -X has it. An unknown key is refused. If the key is known but has no effect,
 * it returns true with a note in `why`, which is otherwise empty. */
MUST_USE bool client_settings_add_pair(struct client_settings *s, const char *pair,
                                       struct errmsg *why);
/* Refuses an ssl.* or sasl.* key of the last source if security.protocol leaves it unused. */
MUST_USE bool client_settings_check_protocol(const struct client_settings *s, struct errmsg *why);
/* Replaces the placeholders of config providers. */
MUST_USE bool client_settings_resolve(struct client_settings *s, struct errmsg *why);

/* The trimmed value, or the null string. */
struct str client_settings_value(const struct client_settings *s, const char *key);
/* Whether the value of a key may be printed. */
bool client_settings_is_public(const char *key);
/* Whether the value of a key names a file. */
bool client_settings_is_path(const char *key);
/* The text of a properties file that reads back as `s`. */
struct str client_settings_text(const struct client_settings *s);

#endif
