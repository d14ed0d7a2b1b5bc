#include "broker/client/link_logs.h"

static bool add_partition(struct arena *a, struct peer_link_result_peer_topic_log *t,
                          const struct peer_link_result_peer_partition_log *in)
{
    if (in->index < 0 || in->index >= t->partitions.n || in->start_offset < 0 ||
        in->end_offset < in->start_offset || in->cut < 0)
        return false;

    struct peer_link_result_peer_partition_log *p = &t->partitions.v[in->index];

    if (in->leader_epoch <= p->leader_epoch)
        return true;
    *p = *in;
    p->unknown_tags = NULL;
    if (!CODEC_ARRAY(a, p->open_at_cut, in->open_at_cut.n, peer_link_result_peer_open_transaction))
        return false;
    for (int32_t i = 0; i < p->open_at_cut.n; i++) {
        p->open_at_cut.v[i].producer_id = in->open_at_cut.v[i].producer_id;
        p->open_at_cut.v[i].first_offset = in->open_at_cut.v[i].first_offset;
    }
    return true;
}

static bool add_topic(struct arena *a, struct link_log *log,
                      const struct peer_link_result_peer_topic_log *in)
{
    struct peer_link_result_peer_topic_log *t = &log->topic;

    if (!log->is_known) {
        *t = (struct peer_link_result_peer_topic_log){.error_code = in->error_code,
                                                      .topic_id = in->topic_id,
                                                      .partition_count = in->partition_count,
                                                      .state = in->state,
                                                      .source_topic_id = in->source_topic_id,
                                                      .sealed_ms = in->sealed_ms};
        if (in->partition_count < 0 || !CODEC_ARRAY(a, t->partitions, in->partition_count,
                                                    peer_link_result_peer_partition_log))
            return false;
        log->is_known = true;
    }
    log->is_disputed |= t->error_code != in->error_code || !uuid_eq(&t->topic_id, &in->topic_id) ||
                        t->partition_count != in->partition_count || t->state != in->state ||
                        t->sealed_ms != in->sealed_ms;
    for (int32_t i = 0; !log->is_disputed && i < in->partitions.n; i++)
        if (!add_partition(a, t, &in->partitions.v[i]))
            return false;
    return true;
}

bool link_logs_add(struct arena *a, struct link_log *logs, int32_t count,
                   const struct peer_link_result *result)
{
    bool ok = result->logs.n == count;

    for (int32_t i = 0; ok && i < count; i++) {
        ok = add_topic(a, &logs[i], &result->logs.v[i]);
        logs[i].is_disputed |= !ok;
    }
    return ok;
}

bool link_log_is_complete(const struct link_log *log)
{
    for (int32_t p = 0; p < log->topic.partitions.n; p++)
        if (log->topic.partitions.v[p].leader_epoch < 0)
            return false;
    return log->is_known && !log->is_disputed;
}
