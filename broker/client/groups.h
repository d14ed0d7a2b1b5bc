/* broker/client/groups.h -- finds and describes consumer groups of both protocols.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLIENT_GROUPS_H
#define FLUXMQ_BROKER_CLIENT_GROUPS_H

#include "broker/client/partitions.h"

struct group_listing {
    const struct list_groups_response_listed_group **v; /* sorted by id */
    int32_t n;
};

/* Asks every broker. If one does not respond, it returns false and `out` has the others' groups. */
MUST_USE bool groups_list(struct admin *a, struct group_listing *out);

struct group_member {
    struct str id, instance_id, client_id, host;
    struct partition_list assigned;
};

struct group_view {
    struct str id, state, type, assignor;
    bool exists;
    struct group_member *members;
    int32_t member_count;
    struct partition_list committed;
};

/* A group that does not exist is no failure. */
MUST_USE bool groups_describe(struct admin *a, struct str id, struct group_view *out);
/* "; did you mean GROUP?", or another end for a message about a group that does not exist. */
const char *groups_hint(struct admin *a, struct str id);
/* As groups_describe(), but it fails if the group does not exist. */
MUST_USE bool groups_describe_existing(struct admin *a, struct str id, struct group_view *out);
/* Fails if the group has members. */
MUST_USE bool groups_check_empty(struct admin *a, const struct group_view *g);

#endif
