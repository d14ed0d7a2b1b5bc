/* broker/handlers/groups/group.h -- what the handlers of groups share. */
#ifndef FLUXMQ_BROKER_HANDLERS_GROUP_H
#define FLUXMQ_BROKER_HANDLERS_GROUP_H

#include "broker/groups/coordinator.h"

/* Ids without NUL, which commands cannot carry; whether it may be empty depends on the API. */
bool group_id_is_sound(struct str id);
static inline bool group_id_is_valid(struct str id)
{
    return id.len > 0 && group_id_is_sound(id);
}

MUST_USE bool group_copy_bytes(struct arena *a, struct bytes b, struct bytes *out);

/* The names that were copied for the member before, who is likely to have the same. */
struct copied_names {
    const struct str *from;
    struct str_array copy;
    size_t bytes;
};

/* Makes `last->copy` a copy of a member's topic names. False: the arena is used up. */
MUST_USE bool group_copy_names(struct arena *a, const struct str *names, int32_t count,
                               struct copied_names *last);

int32_t group_count_topics(const struct partition_set *s);
/* Copies the partition numbers of the topic that begins at index `first`. */
MUST_USE bool group_copy_partitions(struct arena *a, const struct partition_set *s, int32_t first,
                                    struct int32_array *out);

/* The message of GROUP_ID_NOT_FOUND for a request that needs a group of that kind. */
struct str group_why_not_found(const struct group_call *call, const struct live_group *g,
                               enum group_kind wanted);

/* A random UUID in the usual form. */
struct str group_draw_uuid(struct request *r);

/* A request that names several groups asks for one after the other; then it is sent. Each group is
 * authorized by the API's rule. run() and
 * refuse() fill the part of the answer that belongs to the group at that place. */
void group_ask_each(struct request *r, const struct str_array *ids,
                    void (*run)(struct group_call *call, struct live_group *g),
                    void (*refuse)(struct request *r, enum err e));
int32_t group_asked_at(const struct request *r);

/* Whether this node coordinates the group, by that image: ERR_NOT_COORDINATOR,
 * ERR_COORDINATOR_NOT_AVAILABLE. */
MUST_USE enum err group_check_coordinator(const struct request *r, const struct image *i,
                                          struct str id);

/* Before an operator's change, so that `fluxmq group rewind` can undo it. On the group's owner. */
void group_remember_offsets(const struct group_call *call);

/* ---- topics that the request's principal may not describe; on the group's owner ---- */

bool group_hides_topic(const struct request *r, const struct live_group *g, struct str topic);
/* Whether the set has a partition of such a topic. */
bool group_hides_any(const struct request *r, const struct live_group *g,
                     const struct partition_set *s);
/* The partitions of the set that are of other topics. The caller clears the result. */
struct partition_set group_visible_partitions(const struct request *r, const struct live_group *g,
                                              const struct partition_set *s);

#endif
