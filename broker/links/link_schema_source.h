/* broker/links/link_schema_source.h -- the URL and the credentials of the source's schema registry.
 *
 * If the link has a file, the URL is schema.registry.url in it. Otherwise it is `schema_source`.
 *
 * Invariant: the file's login and client certificate go only to a URL that the file names.
 * Thread:    one that may block.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_SCHEMA_SOURCE_H
#define FLUXMQ_BROKER_LINKS_LINK_SCHEMA_SOURCE_H

#include "broker/client/registry_source.h"
#include "broker/client/settings.h"
#include "raft-meta/image/link_table.h"

struct link_schema_source {
    struct registry_source registry;
    struct client_settings settings;
    struct arena arena;
};

/* `dir` is the value of link.config.dir. If the file lists several URLs, `turn` selects one. End
 * the source even after a failure. */
MUST_USE bool link_schema_source_init(struct link_schema_source *s, struct str dir,
                                      const struct link_settings *link, unsigned turn,
                                      struct errmsg *why);
void link_schema_source_deinit(struct link_schema_source *s); /* it may be zeroed */

#endif
