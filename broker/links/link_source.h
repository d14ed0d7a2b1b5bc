/* broker/links/link_source.h -- the addresses and the credentials of a link's source.
 *
 * They come from the link's settings, or from one reading of its file in link.config.dir.
 *
 * Thread:    the functions that read a file may block, so they never run on a worker. The
 *            references are counted on one thread. Only one thread at a time may use the token and
 *            the key cache of `security`. The rest does not change.
 * Invariant: no message contains a secret of the file.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_SOURCE_H
#define FLUXMQ_BROKER_LINKS_LINK_SOURCE_H

#include "broker/client/connection.h"
#include "broker/client/settings.h"

#define LINK_PATH_BYTES_MAX 4096

struct link_source {
    int references;
    struct errmsg failure; /* if it is not empty, the rest is of no use */
    struct node_addresses bootstrap;
    struct client_security security;
    struct client_settings settings;
    struct arena arena;
};

/* These never return NULL. See `failure`. */
struct link_source *link_source_of_addresses(struct str list);
/* `dir` is the value of link.config.dir, which may be null. */
struct link_source *link_source_read(struct str dir, const char *name);
struct link_source *link_source_read_path(const char *path);

/* If both have the same settings, `s` takes a copy of the OAuth token and the SCRAM keys. */
void link_source_inherit(struct link_source *s, const struct link_source *earlier);

struct link_source *link_source_ref(struct link_source *s);
void link_source_unref(struct link_source *s); /* `s` may be NULL */

/* Finds NAME, or else NAME.properties, in `dir`. */
MUST_USE bool link_source_find(struct str dir, const char *name, char path[LINK_PATH_BYTES_MAX],
                               struct errmsg *why);
/* Makes the relative paths of key stores and trust stores start at the directory of `path`. */
void link_source_anchor_paths(struct client_settings *s, const char *path);

#endif
