/* broker/client/salvage_list.h -- the salvage entries of several nodes (storage/salvage/salvage.h).
 *
 * Thread: one; no I/O.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SALVAGE_LIST_H
#define FLUXMQ_BROKER_CLIENT_SALVAGE_LIST_H

#include <jansson.h>

#include "protocol/wire/api.h"
#include "storage/salvage/salvage.h"

#define SALVAGE_LIST_ITEMS_MAX 1000000

struct salvage_item {
    char id[32];      /* NODE:ID, or local:ID; a topic's name has no colon */
    int32_t node;     /* -1: it is read from `path` */
    const char *path; /* borrowed */
    struct salvage_entry entry;
};

/* Whether the cluster has given up the entry's replica on purpose. */
static inline bool salvage_is_obsolete(const struct salvage_entry *e)
{
    return e->manifest.cause == SALVAGE_MOVED || e->manifest.cause == SALVAGE_DAMAGED ||
           e->manifest.cause == SALVAGE_DELETED || salvage_cause_is_kept(e->manifest.cause);
}

/* Begin with zeros. */
struct salvage_list {
    struct salvage_item *v;
    size_t count, capacity;
    int64_t hidden_count; /* entries whose topics the principal may not describe */
};
void salvage_list_deinit(struct salvage_list *l);

/* Returns false if the list is full. */
MUST_USE bool salvage_list_add(struct salvage_list *l, int32_t node, const char *path,
                               const struct salvage_entry *e, struct errmsg *why);
/* Adds the result of a `list` call, and turns `call` into the call for the next page. */
MUST_USE bool salvage_list_add_page(struct salvage_list *l, struct peer_salvage_call *call,
                                    const struct peer_salvage_result *page, struct errmsg *why);

/* Sorts by topic, partition and topic id. An entry comes before its copies. */
void salvage_list_sort(struct salvage_list *l);
bool salvage_list_same_partition(const struct salvage_item *a, const struct salvage_item *b);
/* The topic id is the same too. */
bool salvage_list_same_log(const struct salvage_item *a, const struct salvage_item *b);
/* A new array with an object for each entry of a sorted list. */
json_t *salvage_list_json(const struct salvage_list *l);

#endif
