#include "broker/replicas/truncation_order.h"

#include "protocol/base/mutant.h"
#include "raft-meta/image/link_table.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_salvage.h"

#define SLICE_NS UINT64_C(100000000)

static struct mirror_partition order_of(const struct image *i, struct log *l)
{
    return link_table_partition(image_links(i), &log_identity(l)->topic_id,
                                log_identity(l)->partition);
}

/* A replica neither leads nor follows in the order's epoch before it has obeyed. So if its log has
 * that epoch or a later one, it has obeyed, and the order can stay in the image for ever. */
bool truncation_order_is_due(const struct image *i, struct replica *r)
{
    struct log *l = replica_log(r);
    struct mirror_partition order = order_of(i, l);

    if (order.truncation_epoch == 0 || log_offline_reason(l) != NULL)
        return false;

    int32_t epoch = log_latest_epoch(l);

    if (epoch < 0 || epoch >= order.truncation_epoch ||
        log_end_offset(l) <= order.truncation_offset)
        return false;
    log_expect_cut(l, order.truncation_offset); /* one write of the checkpoints serves all logs */
    return true;
}

/* RV5: a cleaner may have removed values in favour of the surplus. Such a log is copied anew. */
static bool must_restart(const struct log *l, int64_t offset)
{
    return log_touched_offset(l) > offset || log_start_offset(l) > offset;
}

static bool truncate_replica(struct node *n, const struct image *i, struct replica *r)
{
    struct log *l = replica_log(r);
    const struct log_identity *id = log_identity(l);
    struct replica_view before;
    enum err e = ERR_NONE;

    replica_look(r, &before);

    struct salvage_order salvage = {.cause = SALVAGE_LINK,
                                    .cause_epoch = order_of(i, l).truncation_epoch};
    struct replica_cut cut = {.leader_epoch = before.leader_epoch,
                              .offset = order_of(i, l).truncation_offset,
                              .salvage = MUTANT(213) ? NULL : &salvage};

    if (!must_restart(l, cut.offset))
        e = replica_cut(r, &cut);
    if (e == ERR_NONE && must_restart(l, cut.offset)) { /* a cleaner may have run until now */
        salvage.from_offset = cut.offset;               /* the source has the records below */
        cut.offset = 0;
        cut.restart = true;
        e = replica_cut(r, &cut);
    }
    log_expect_cut(l, INT64_MAX);
    if (e != ERR_NONE)
        log_warn(n->logger, "links", "%s-%d cannot be truncated for `link reverse` yet (%s)",
                 id->topic, id->partition, err_name(e));
    else
        log_info(n->logger, "links",
                 "%s-%d was truncated from offset %lld to %lld by `link reverse`", id->topic,
                 id->partition, (long long)before.log_end_offset, (long long)cut.offset);
    return e == ERR_NONE;
}

enum truncation_progress truncation_order_obey(struct node *n, const struct image *i,
                                               void (*tell)(struct node *n, const struct image *i,
                                                            const struct topic_image *t,
                                                            int32_t partition))
{
    uint64_t until_ns = env_now_ns(n->env) + SLICE_NS;
    enum truncation_progress progress = TRUNCATIONS_DONE;

    for (const struct mirror_image *m = NULL;
         (m = link_table_mirror_next(image_links(i), STR_NULL, m)) != NULL;) {
        const struct topic_image *t = image_topic_by_id(i, &m->topic_id);

        for (int32_t p = 0; p < t->partition_count; p++) {
            struct replica *r = replica_manager_find(n->replicas, &t->id, p);
            bool is_truncated = false;

            if (r != NULL && truncation_order_is_due(i, r)) {
                tell(n, i, t, p);
                is_truncated = truncate_replica(n, i, r);
                progress = is_truncated ? progress : TRUNCATIONS_FAILED;
                tell(n, i, t, p);
            }
            replica_unref(r);
            if (is_truncated && env_now_ns(n->env) > until_ns)
                return TRUNCATIONS_LEFT;
        }
    }
    return progress;
}
