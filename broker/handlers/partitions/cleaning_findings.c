#include "broker/handlers/partitions/cleaning_findings.h"

#include <inttypes.h>

#include "storage/log/log_cleaning.h"

static void add_holders(const struct removal_view *v, struct text *out)
{
    bool several = v->holder_count > 1;

    text_add(out, "%stombstones from offset %" PRId64 " on are kept until the %s ",
             out->size > 0 ? "; " : "", v->removal_offset,
             several ? "replicas on nodes" : "replica on node");
    for (int i = 0; i < v->holder_count; i++)
        text_add(out, "%s%d", i > 0 ? ", " : "", v->holders[i]);
    text_add(out, " %s cleaned; if a node will not return, reassign the partition",
             several ? "are" : "is");
}

void cleaning_findings(struct replica *r, struct text *out)
{
    struct log_cleaning_view cleaning;
    struct removal_view removal;

    log_cleaning_view(replica_log(r), &cleaning);
    if (cleaning.uncleanable_offset >= 0)
        text_add(out, "cannot be cleaned at offset %" PRId64 ": %s", cleaning.uncleanable_offset,
                 cleaning.uncleanable_reason.text);
    else if (cleaning.obstacle == CLEANING_OBSTACLE_MIN_LAG)
        text_add(out, "the disk is full, and min.compaction.lag.ms keeps records from being "
                      "cleaned; lower it, or free space on the disk");
    else if (cleaning.obstacle == CLEANING_OBSTACLE_UNSTABLE)
        text_add(out, "the disk is full, and an open transaction or a replica that lags keeps "
                      "records from being cleaned; free space on the disk or enlarge it");
    if (replica_review_removal(r, &removal) && removal.holder_count > 0)
        add_holders(&removal, out);
}
