/* broker/commands/link_copy_back_internal.h -- what the parts of `fluxmq link copy-back` share.
 * "Here" is the promoted cluster, and "there" is the link's source, to which the records go.
 *
 * Ownership: everything lies in the command's arena.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_COPY_BACK_INTERNAL_H
#define FLUXMQ_BROKER_COMMANDS_LINK_COPY_BACK_INTERNAL_H

#include "broker/cli/command.h"
#include "broker/client/link_logs.h"
#include "broker/client/partitions.h"

/* A group's committed offset of one partition. */
struct copy_back_offset {
    struct copy_back_offset *next; /* of the same topic; those of one group are adjacent */
    json_t *group;                 /* its row in the result */
    struct str group_id, metadata;
    int32_t partition;
    int64_t here, there; /* before the copy; `there` may be OFFSET_NONE */
    int64_t translated;
};

struct copy_back_topic {
    struct str name;
    struct link_log log; /* here, before the copy */
    int64_t *ends_there; /* before the copy */
    /* The two clusters show consumers the same records below these offsets. That is the cut, or the
     * start of a transaction that a failover has aborted and the old cluster may have committed. */
    int64_t *agreed_ends;
    int64_t delete_retention_ms; /* -1: the topic is not compacted */
    struct copy_back_offset *offsets;
    json_t *row;
};

struct copy_back {
    struct cli *cli;
    struct admin *here, *there;
    struct copy_back_topic *topics; /* sorted by name */
    int32_t count;
    bool skips_surplus;
};

/* Both admins record a failure in their own `why`. This moves that of `there` to `here`, which is
 * the command's, and returns false. */
bool copy_back_fail_there(struct copy_back *x);

/* ---- link_copy_back_plan.c: each refuses with a failure in `here` ---- */

/* Chooses the topics, makes all checks, and fills `x` and the result. It changes nothing. */
MUST_USE bool copy_back_plan(struct copy_back *x);
/* Checks that the topic has not changed since the plan, and that no tombstone can be missing. */
MUST_USE bool copy_back_check_again(struct copy_back *x, const struct copy_back_topic *t);

#endif
