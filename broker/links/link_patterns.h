/* broker/links/link_patterns.h -- which names belong to a link.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_PATTERNS_H
#define FLUXMQ_BROKER_LINKS_LINK_PATTERNS_H

#include "raft-meta/groups/regex.h"
#include "raft-meta/image/image.h"
#include "raft-meta/image/link_table.h"

/* The names that match one regular expression, without those that match another. */
struct link_pattern;

/* `excluded` may be empty. Returns NULL if `text` is empty, or if either is invalid. Such a pattern
 * matches nothing. */
struct link_pattern *link_pattern_new(struct str text, struct str excluded);
void link_pattern_free(struct link_pattern *pattern); /* NULL is allowed */
bool link_pattern_matches(const struct link_pattern *pattern, struct str name);
/* Whether brokers, a schema registry, MirrorMaker 2 or Confluent's components keep their own state
 * under that name. Such state describes the source, so a link never mirrors it. */
bool link_topic_is_internal(struct str name);

/* The compiled topic patterns of all links. */
struct link_patterns {
    struct mutex lock;
    struct {
        uint64_t id, revision;
        struct link_pattern *topics;
        uint64_t index; /* of the image in which `is_active` holds */
        bool is_active;
    } links[LINKS_MAX] GUARDED_BY(lock);
};

void link_patterns_init(struct link_patterns *p, struct env *env);
void link_patterns_deinit(struct link_patterns *p);
/* Y18: whether a link for which this cluster is the standby would mirror a source topic with this
 * name. Such a name is not auto-created. */
bool link_patterns_claim(struct link_patterns *p, const struct image *i, struct str topic);

#endif
