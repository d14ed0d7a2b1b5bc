/* broker/client/groups.h -- finds and describes consumer, share and streams groups.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLIENT_GROUPS_H
#define FLUXMQ_BROKER_CLIENT_GROUPS_H

#include <jansson.h>

#include "broker/client/partitions.h"

struct group_listing {
    const struct list_groups_response_listed_group **v; /* sorted by id */
    int32_t n;
};

/* Asks every broker. If one does not respond, it returns false and `out` has the others' groups. */
MUST_USE bool groups_list(struct admin *a, struct group_listing *out);
/* It ignores case, in which the releases of Kafka differ. */
bool groups_has_type(const struct list_groups_response_listed_group *g, const char *type);

struct group_member {
    struct str id, instance_id, client_id, host;
    struct partition_list assigned;
};

struct group_view {
    struct str id, state, type, assignor;
    bool exists, is_share;
    struct group_member *members;
    int32_t member_count;
    struct partition_list committed; /* empty for a share group, which commits no offsets */
    /* NULL unless it is a streams group. Its members are in the order of `members`. */
    const struct streams_group_describe_response_described_group *streams;
    /* Only streams_topics_find_partitions() fills this, and a streams group's `assigned`. */
    struct partition_list sources;
};

/* A group that does not exist is no failure. */
MUST_USE bool groups_describe(struct admin *a, struct str id, struct group_view *out);
/* The same without the offsets. A group of another type counts as one that does not exist. */
MUST_USE bool groups_describe_streams(struct admin *a, struct str id, struct group_view *out);
/* Returns new rows with the keys that are set for the group itself, or JSON's null if the principal
 * may not read them. */
json_t *groups_own_settings(struct admin *a, struct str id);
/* "; did you mean GROUP?", or another end for a message about a group that does not exist. */
const char *groups_hint(struct admin *a, struct str id);
/* As groups_describe(), but it fails if the group does not exist. */
MUST_USE bool groups_describe_existing(struct admin *a, struct str id, struct group_view *out);
/* For a plan that shows both kinds alike: puts a share group's start offsets into `committed`. */
MUST_USE bool groups_add_start_offsets(struct admin *a, struct group_view *g);
/* Fails with "group ID is a share group, ADVICE" if it is one. */
MUST_USE bool groups_check_not_share(struct admin *a, struct str id, const char *advice);
/* Fails if the group has members. */
MUST_USE bool groups_check_empty(struct admin *a, const struct group_view *g);

#endif
