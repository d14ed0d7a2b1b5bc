/* broker/commands/link/link_check_internal.h -- what the files of `fluxmq link check` share. */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_CHECK_INTERNAL_H
#define FLUXMQ_BROKER_COMMANDS_LINK_CHECK_INTERNAL_H

#include "broker/cli/command.h"
#include "broker/client/partitions.h"
#include "broker/links/link_patterns.h"
#include "raft-meta/image/acl.h"

enum check_severity { CHECK_BLOCKING, CHECK_WARNING, CHECK_NOTE, CHECK_SEVERITIES };

struct checked_topic {
    const struct metadata_response_metadata_response_topic *listed;
    int32_t first; /* its first entry in `partitions` */
    bool is_readable;
    int64_t bytes, offsets; /* of one replica of each partition; -1: unknown */
};

struct link_check {
    struct cli *cli;
    struct admin *here, *source; /* they share the arena */
    struct link_pattern *topic_pattern, *group_pattern;
    const struct metadata_response *ours, *theirs;
    bool fetches_by_id, is_fluxmq;     /* the source */
    int64_t batch_bytes_max, replicas; /* of this cluster; -1: unknown */
    int64_t transaction_ms_max;        /* of the source */
    bool lacks_streams;                /* this cluster has no streams groups */
    bool copies_shares;                /* this cluster's level is high enough for that */
    int32_t streams_groups_asked;

    struct checked_topic *topics; /* that a link would mirror, sorted by name */
    int32_t topic_count;
    struct partition_list partitions; /* of those topics */
    int64_t bytes;                    /* of the topics whose size is known */

    json_t *findings[CHECK_SEVERITIES]; /* objects whose keys are the texts */
};

/* Findings with the same text become one, with a list of names. `name` may be the null string. */
void link_check_add(struct link_check *c, enum check_severity severity, const char *check,
                    struct str name, const char *fmt, ...) PRINTF(5, 6);
/* Reports the last failure of `a` as something that could not be checked. */
void link_check_skip(struct link_check *c, const struct admin *a, const char *what);
/* The topic with that name, or NULL. */
struct checked_topic *link_check_topic(const struct link_check *c, struct str name);

/* Whether the authorized operations of a response lack this one. */
static inline bool link_check_lacks(int32_t operations, enum acl_operation operation)
{
    return operations != INT32_MIN && ((uint32_t)operations & ACL_BIT(operation)) == 0;
}

/* The checks, in the order in which they must run. The first fails if a cluster is unreachable. */
MUST_USE bool link_check_clusters(struct link_check *c);
void link_check_topics(struct link_check *c);
void link_check_records(struct link_check *c);
void link_check_groups(struct link_check *c);
void link_check_security(struct link_check *c);
/* A part of link_check_groups(), for one streams group of the source. */
void link_check_streams_group(struct link_check *c, struct str id);

#endif
