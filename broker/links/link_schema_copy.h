/* broker/links/link_schema_copy.h -- one round of the copy of a link's schemas.
 *
 * It follows the plan of `fluxmq schema import` (import_plan.h), with these differences:
 *  - A subject with a conflict is left alone, and the others are copied.
 *  - Modes are not copied, and no mode is changed for the copy.
 *  - After a promotion, this cluster owns the promoted topic's subjects, and all that is named
 * after no mirror. There, the link only adds versions that are missing.
 *
 * Thread: one of its own. Calls block.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_SCHEMA_COPY_H
#define FLUXMQ_BROKER_LINKS_LINK_SCHEMA_COPY_H

#include <stdatomic.h>

#include "broker/client/import_plan.h"
#include "broker/context/node_context.h"
#include "raft-meta/image/link_table.h"

struct link_schema_result {
    struct errmsg problem; /* why the round has failed; the rest is then that of an earlier round */
    int32_t versions;      /* of the source that this cluster has */
    struct import_findings conflicts; /* what is not copied, although it should be */
    struct import_findings notes;
};

struct link_schema_copy;

/* It copies what it needs of `link`. A round ends soon after `cancelled` has become true. */
struct link_schema_copy *link_schema_copy_new(struct node *n, const struct link_image *link,
                                              const atomic_bool *cancelled);
void link_schema_copy_free(struct link_schema_copy *c);
/* With `is_complete`, it looks at every subject of the source. The result lives in `c`. */
const struct link_schema_result *link_schema_copy_run(struct link_schema_copy *c, bool is_complete);

#endif
