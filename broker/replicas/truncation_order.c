#include "broker/replicas/truncation_order.h"

#include "raft-meta/image/link_table.h"
#include "storage/log/log_cleaning.h"

/* A replica takes no state of the order's epoch before it has obeyed. So if its log has a later
 * epoch, it has obeyed, and the order can stay in the image for ever. */
static bool has_surplus(struct log *l, const struct mirror_partition *order)
{
    int32_t epoch = log_latest_epoch(l);

    return epoch >= 0 && epoch < order->truncation_epoch &&
           log_end_offset(l) > order->truncation_offset;
}

bool truncation_order_obey(struct node *n, const struct image *i, struct replica *r,
                           const struct partition_state *state)
{
    struct log *l = replica_log(r);
    const struct log_identity *id = log_identity(l);
    struct mirror_partition order =
        link_table_partition(image_links(i), &id->topic_id, id->partition);

    if (order.truncation_epoch == 0 || log_offline_reason(l) != NULL || !has_surplus(l, &order))
        return true;

    struct partition_state without_leader = *state;
    struct replica_cut cut = {.leader_epoch = state->leader_epoch,
                              .offset = order.truncation_offset};
    int64_t end = log_end_offset(l);
    enum err e = ERR_NONE;

    without_leader.leader = -1;
    replica_set_state(r, &without_leader);
    if (log_touched_offset(l) <= cut.offset && log_start_offset(l) <= cut.offset)
        e = replica_cut(r, &cut);
    /* A cleaner may have removed values in favour of the surplus, also while the truncation began.
     * Such a log is copied anew (F12). */
    if (e == ERR_NONE && (log_touched_offset(l) > cut.offset || log_start_offset(l) > cut.offset)) {
        cut = (struct replica_cut){.leader_epoch = state->leader_epoch, .restart = true};
        e = replica_cut(r, &cut);
    }
    if (e != ERR_NONE)
        log_warn(n->logger, "links", "%s-%d cannot be truncated for `link reverse` yet (%s)",
                 id->topic, id->partition, err_name(e));
    else
        log_info(n->logger, "links",
                 "%s-%d was truncated from offset %lld to %lld by `link reverse`", id->topic,
                 id->partition, (long long)end, (long long)cut.offset);
    return e == ERR_NONE;
}
