/* broker/groups/topic_search.h -- looks up which topics a regular expression names, on the pool.
 *
 * One search at a time for each worker: whoever sends patterns that take their time waits for those
 * alone, and the pool has threads left. The members of a group ask for the same again and again,
 * above all after a failover: what was found last serves until topics come or go.
 *
 * Thread: the worker's.
 */
#ifndef FLUXMQ_BROKER_TOPIC_SEARCH_H
#define FLUXMQ_BROKER_TOPIC_SEARCH_H

#include "protocol/base/env.h"
#include "raft-meta/groups/topic_pattern.h"

struct principal;
struct worker;
struct topic_searcher; /* of one worker */

struct topic_search {
    struct topic_pattern pattern; /* all of it is the caller's: topic_pattern_clear() */
    enum err err;                 /* ERR_INVALID_REGULAR_EXPRESSION, with `why` */
    struct errmsg why;
    /* With an authorizer, only topics that this principal may describe are found. */
    const struct principal *viewer;
    void (*done)(struct topic_search *s);
    /* The searcher's. */
    struct list_node node;
    struct topic_searcher *searcher;
    struct image *image;
    struct job job;
};

void topic_search_start(struct topic_searcher *r, struct topic_search *s);

struct topic_searcher *topic_searcher_new(struct worker *w);
void topic_searcher_free(struct topic_searcher *r);
/* None is on its way: its loop may end. */
bool topic_searcher_is_idle(const struct topic_searcher *r);

#endif
