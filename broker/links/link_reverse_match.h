/* broker/links/link_reverse_match.h -- decides whether a topic can become a mirror of the cluster
 * that was promoted from it. "Here" is the old cluster, and "there" is the promoted one.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_REVERSE_MATCH_H
#define FLUXMQ_BROKER_LINKS_LINK_REVERSE_MATCH_H

#include "broker/client/link_logs.h"
#include "raft-meta/image/link_table.h"

/* link.msg explains them. Among a topic's partitions, the highest one counts. */
enum reverse_verdict {
    REVERSE_READY,
    REVERSE_LONGER,
    REVERSE_WAITING,
    REVERSE_REFUSED,
    REVERSE_UNRELATED,
    REVERSE_MIRROR,
    REVERSE_WRITABLE, /* after `unfreeze` */
};
const char *reverse_verdict_name(enum reverse_verdict v);

struct reverse_facts {
    struct uuid topic_id;
    const struct mirror_image *mirror; /* this cluster's entry for the topic, or NULL */
    const struct link_log *here, *there;
    struct int64_array saved_ends; /* by partition; the consent to truncate (RV3) */
    const struct image *image;     /* for the topic's tiered storage; NULL: it has none */
};

/* `why` gets whole sentences unless the verdict is REVERSE_READY. */
enum reverse_verdict reverse_match(const struct reverse_facts *f, struct errmsg *why);

#endif
