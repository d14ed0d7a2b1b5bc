#include "broker/replicas/due_markers.h"

#include "raft-meta/image/kept_table.h"

struct topic_partition topic_partition_of(struct replica *r)
{
    const struct log_identity *id = log_identity(replica_log(r));

    return (struct topic_partition){id->topic_id, id->partition};
}

static bool next_marker(const void *due, uint64_t *decision, struct decided_marker *out)
{
    const struct due_marker *m = due_markers_next(due, *decision);

    if (m == NULL)
        return false;
    *decision = m->decision;
    out->marker = (struct log_marker){.producer_id = m->producer_id,
                                      .serial = m->serial,
                                      .producer_epoch = m->producer_epoch,
                                      .commit = m->commit};
    out->bumps_epoch = !m->same_epoch;
    return true;
}

struct marker_source marker_source_of(const struct image *i, const struct topic_partition *p)
{
    const struct topic_origin *o = kept_table_origin(image_kept(i), &p->topic);
    bool is_restored = o != NULL && p->partition < o->partition_count;
    const struct topic_image *t = image_topic_by_id(i, &p->topic);
    const struct partition_image *state = t != NULL ? topic_partition(t, p->partition) : NULL;

    return (struct marker_source){
        .next = next_marker,
        .ctx = txn_table_due(image_txns(i), p),
        .first_own_epoch = is_restored ? o->partitions[p->partition].first_epoch : 0,
        .lossy_epoch = state != NULL ? state->lossy_epoch : 0,
    };
}

const struct txn_image *txn_ongoing_in(const struct txn_table *t, int64_t producer_id,
                                       const struct topic_partition *p)
{
    const struct txn_image *x = txn_table_find_ongoing(t, producer_id);

    return x != NULL && txn_has_partition(x, p) ? x : NULL;
}
