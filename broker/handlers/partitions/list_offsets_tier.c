/* broker/handlers/partitions/list_offsets_tier.c -- ListOffsets for a tiered partition.
 *
 * The image has the offsets that the special timestamps ask for, so those need no store. Only the
 * leader epoch of the start offset is in the manifest. If that does not come soon, it is left out.
 */
#include "broker/handlers/partitions/list_offsets_internal.h"
#include "broker/network/request.h"

static const struct timestamp_offset NO_OFFSET = {-1, -1, -1};

static struct timestamp_offset local_offset(const struct log *log, int64_t offset)
{
    return (struct timestamp_offset){-1, offset, log_leader_epoch_at(log, offset)};
}

static struct timestamp_offset latest_tiered(const struct tier_partition *p)
{
    return (struct timestamp_offset){-1, p->end_offset - 1,
                                     p->end_offset > p->start_offset ? p->end_epoch : -1};
}

/* If nothing was uploaded although records have left the local log, the offset is not known. */
static struct timestamp_offset earliest_pending(const struct log *log, const struct tier_view *v,
                                                int64_t start, int64_t local_start)
{
    return v->state.end_offset == 0 && start < local_start
               ? NO_OFFSET
               : local_offset(log, MAX(v->state.end_offset, start));
}

static bool prepare_earliest(struct request *r, struct search *x, int64_t start,
                             struct tier_query *q)
{
    x->found = local_offset(replica_log(x->replica), start);
    if (x->found.leader_epoch >= 0 || r->version < 4)
        return false;

    int64_t wait_ms = config_number(r->home->config, request_image(r), "remote.fetch.max.wait.ms");

    q->question = TIER_QUERY_EPOCH_AT;
    q->options.offset = start;
    q->deadline_ns = MIN(q->deadline_ns, after_ms(r->started_ns, wait_ms));
    return true;
}

static bool prepare_search(struct search *x, int64_t start, int64_t local_start,
                           struct tier_query *q)
{
    if (x->found.offset >= 0 && x->found.offset < start) /* the replica is about to delete it */
        x->err = ERR_OFFSET_NOT_AVAILABLE;
    q->question = x->timestamp == TIMESTAMP_MAX ? TIER_QUERY_MAX_TIMESTAMP : TIER_QUERY_TIME;
    q->timestamp_ms = x->timestamp == TIMESTAMP_MAX ? x->found.timestamp_ms : x->timestamp;
    q->options = (struct log_read_options){.offset = start, .offset_limit = local_start};
    return x->err == ERR_NONE && start < local_start;
}

bool list_offsets_tier_prepare(struct request *r, struct search *x, struct tier_query *q)
{
    const struct log *log = replica_log(x->replica);
    const struct log_identity *id = log_identity(log);
    int64_t local_start = log_start_offset(log);

    if (!tier_view_of(request_image(r), &id->topic_id, id->partition, &q->view)) {
        if (!search_reads_records(x)) /* the topic's tiering has just ended */
            x->err = ERR_OFFSET_NOT_AVAILABLE;
        return false;
    }

    int64_t start = tier_view_start(&q->view, local_start);

    switch (x->timestamp) {
    case TIMESTAMP_EARLIEST:
        return prepare_earliest(r, x, start, q);
    case TIMESTAMP_EARLIEST_LOCAL:
        x->found = local_offset(log, MAX(start, local_start));
        return false;
    case TIMESTAMP_LATEST_TIERED:
        x->found = latest_tiered(&q->view.state);
        return false;
    case TIMESTAMP_EARLIEST_PENDING_UPLOAD:
        x->found = earliest_pending(log, &q->view, start, local_start);
        return false;
    default:
        return prepare_search(x, start, local_start, q);
    }
}

void list_offsets_tier_take(struct search *x, const struct tier_query *q)
{
    if (q->question == TIER_QUERY_EPOCH_AT)
        x->found.leader_epoch = q->found.leader_epoch;
    else if (q->err != ERR_NONE) /* TS10 */
        x->err = q->err == ERR_REQUEST_TIMED_OUT ? q->err : ERR_OFFSET_NOT_AVAILABLE;
    else if (q->found.offset >= 0 && q->found.timestamp_ms >= q->timestamp_ms)
        x->found = q->found;
}
