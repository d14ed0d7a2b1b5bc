/* broker/links/link_schemas.h -- the copies of schemas that this node runs as links' coordinator.
 *
 * Each link that copies schemas has a thread, which runs a round every link.sync.interval.ms
 * (link_schema_copy.h). The thread ends when the link is paused or no longer copies schemas, or
 * when another node becomes its coordinator. A former coordinator's changes need no fence: an
 * added version never replaces one, and the next round repairs the rest.
 *
 * Thread: the meta thread, except where a function says otherwise.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_SCHEMAS_H
#define FLUXMQ_BROKER_LINKS_LINK_SCHEMAS_H

#include "broker/links/link_rounds.h"

struct link_schemas_view {
    int64_t in_step_unix_ms; /* the start of the last round without a problem or a conflict, or 0 */
    int32_t versions;        /* of the source that this cluster has */
    /* A note's name is "problem" if the last round has failed, and else "conflict" or "note". */
    struct link_notes not_copied, notes;
};

struct link_schemas;

struct link_schemas *link_schemas_new(struct node *n);
void link_schemas_start(struct link_schemas *s);
void link_schemas_on_delta(struct link_schemas *s, const struct image_delta *delta);
/* Posts `over` to the meta thread. It may come without a start. */
void link_schemas_end(struct link_schemas *s, struct message *over);
void link_schemas_free(struct link_schemas *s);

/* Copies into the arena. The view is empty if this node does not copy the link's schemas. Returns
 * false if the arena is used up. Any thread. */
MUST_USE bool link_schemas_describe(struct link_schemas *s, struct str link, struct arena *a,
                                    struct link_schemas_view *out);
/* For a promotion: whether this cluster has all schemas that the source had at `since_ns`. If not,
 * it asks for a round that looks at every subject, and `why` says what it waits for. Any thread. */
MUST_USE bool link_schemas_are_complete(struct link_schemas *s, struct str link, uint64_t since_ns,
                                        struct errmsg *why);

#endif
