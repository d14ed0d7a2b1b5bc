#include "tests/sim/workloads/group_calls.h"

#include "protocol/records/record_batch.h"

/* ---- the partition's leader ---- */

int group_list_start(struct site_client *a, const struct group_place *at, struct source from,
                     int64_t *start_offset)
{
    struct list_offsets_request_list_offsets_partition p = {.partition_index = at->partition,
                                                            .current_leader_epoch =
                                                                from.leader_epoch,
                                                            .timestamp = TIMESTAMP_EARLIEST};
    struct list_offsets_request_list_offsets_topic t = {.name = str_from(at->topic->name),
                                                        .partitions = {&p, 1}};
    struct list_offsets_request q = {.replica_id = -1, .topics = {&t, 1}};
    const struct list_offsets_response *r = site_call(a, from.node, API_LIST_OFFSETS, &q);

    if (r == NULL)
        return NO_RESPONSE;
    *start_offset = r->topics.v[0].partitions.v[0].offset;
    return r->topics.v[0].partitions.v[0].error_code;
}

int group_find_epoch_end(struct site_client *a, const struct group_place *at, struct source from,
                         int32_t epoch, struct position *end)
{
    struct offset_for_leader_epoch_request_offset_for_leader_partition p = {
        .partition = at->partition,
        .current_leader_epoch = from.leader_epoch,
        .leader_epoch = epoch};
    struct offset_for_leader_epoch_request_offset_for_leader_topic t = {
        .topic = str_from(at->topic->name), .partitions = {&p, 1}};
    struct offset_for_leader_epoch_request q = {.replica_id = -1, .topics = {&t, 1}};
    const struct offset_for_leader_epoch_response *r =
        site_call(a, from.node, API_OFFSET_FOR_LEADER_EPOCH, &q);

    if (r == NULL)
        return NO_RESPONSE;

    const struct offset_for_leader_epoch_response_epoch_end_offset *e =
        &r->topics.v[0].partitions.v[0];

    *end = (struct position){e->end_offset, e->leader_epoch};
    return e->error_code;
}

static void take_batch(const struct group_place *at, const struct record_batch *b,
                       struct position *position, struct record_taker taker)
{
    struct record_iterator it;
    struct record r;
    struct bytes value;
    struct str name;

    if (record_batch_last_offset(b) < position->offset)
        return;
    CHECK(record_iterator_init(&it, b, RECORDS_WHOLE, NULL, 1 << 20) == ERR_NONE);
    while (!record_batch_is_control(b) && record_iterator_next(&it, &r) == ERR_NONE)
        if (r.offset >= position->offset && record_header_next(&r.headers, &name, &value))
            taker.take(taker.arg, at, r.offset, load_be32(value.ptr));
    record_iterator_deinit(&it);
    *position = (struct position){record_batch_last_offset(b) + 1, b->partition_leader_epoch};
}

int group_fetch(struct site_client *a, const struct group_place *at, struct source from,
                int32_t max_bytes, struct position *position, struct record_taker taker)
{
    struct fetch_request_fetch_partition p;
    struct fetch_request_fetch_topic t = {.topic_id = at->topic->id[0], .partitions = {&p, 1}};
    struct fetch_request q;
    struct record_batch b;

    codec_init(&fetch_request_desc, &q);
    codec_init(&fetch_request_fetch_partition_desc, &p);
    p.partition = at->partition;
    p.current_leader_epoch = from.leader_epoch;
    p.fetch_offset = position->offset;
    p.partition_max_bytes = max_bytes;
    q.topics.v = &t;
    q.topics.n = 1;

    const struct fetch_response *r = site_call(a, from.node, API_FETCH, &q);

    if (r == NULL || r->responses.n != 1)
        return NO_RESPONSE;

    const struct fetch_response_partition_data *d = &r->responses.v[0].partitions.v[0];
    struct record_batch_iterator it = {d->records.ptr, (size_t)MAX(d->records.len, 0)};

    while (d->error_code == ERR_NONE && record_batch_next(&it, &b) == ERR_NONE) {
        if (!record_batch_crc_ok(&b))
            return ERR_CORRUPT_MESSAGE;
        take_batch(at, &b, position, taker);
    }
    return d->error_code;
}

/* ---- the coordinators ---- */

int group_fetch_offset(struct site_client *a, const struct group_place *at, struct position *out)
{
    const char *group = skips_group_name(at->group);
    int32_t partition = at->partition;
    struct offset_fetch_request_offset_fetch_request_topics t = {
        .name = str_from(at->topic->name),
        .topic_id = at->topic->id[0],
        .partition_indexes = {&partition, 1}};
    struct offset_fetch_request_offset_fetch_request_group g = {
        .group_id = str_from(group), .member_id = STR_NULL, .member_epoch = -1, .topics = {&t, 1}};
    struct offset_fetch_request q;

    codec_init(&offset_fetch_request_desc, &q);
    q.groups.v = &g;
    q.groups.n = 1;
    q.require_stable = true;

    const struct offset_fetch_response *r =
        site_call(a, site_coordinator(a, group), API_OFFSET_FETCH, &q);

    if (r == NULL || r->groups.v[0].error_code != ERR_NONE)
        return r == NULL ? NO_RESPONSE : r->groups.v[0].error_code;

    const struct offset_fetch_response_offset_fetch_response_partitions *p =
        &r->groups.v[0].topics.v[0].partitions.v[0];

    *out = (struct position){p->committed_offset, p->committed_leader_epoch};
    return p->error_code;
}

static int commit_in_transaction(struct site_client *a, const struct group_place *at,
                                 struct position position, const char *metadata)
{
    const char *group = skips_group_name(at->group);
    struct txn_offset_commit_request_txn_offset_commit_request_partition p = {
        .partition_index = at->partition,
        .committed_offset = position.offset,
        .committed_leader_epoch = position.epoch,
        .committed_metadata = str_from(metadata)};
    struct txn_offset_commit_request_txn_offset_commit_request_topic t = {
        .name = str_from(at->topic->name), .partitions = {&p, 1}};
    struct txn_offset_commit_request q;

    codec_init(&txn_offset_commit_request_desc, &q);
    q.transactional_id = str_from(a->transactional_id);
    q.group_id = str_from(group);
    q.producer_id = a->producers[0].id;
    q.producer_epoch = a->producers[0].epoch;
    q.topics.v = &t;
    q.topics.n = 1;

    const struct txn_offset_commit_response *r =
        site_call(a, site_coordinator(a, group), API_TXN_OFFSET_COMMIT, &q);

    return r == NULL ? NO_RESPONSE : r->topics.v[0].partitions.v[0].error_code;
}

int group_commit_position(struct site_client *a, const struct group_place *at,
                          struct position position, const char *metadata)
{
    const char *group = skips_group_name(at->group);
    struct offset_commit_request_offset_commit_request_partition p = {
        .partition_index = at->partition,
        .committed_offset = position.offset,
        .committed_leader_epoch = position.epoch,
        .committed_metadata = str_from(metadata)};
    struct offset_commit_request_offset_commit_request_topic t = {
        .name = str_from(at->topic->name), .topic_id = at->topic->id[0], .partitions = {&p, 1}};
    struct offset_commit_request q;

    if (a->transactional_id != NULL)
        return commit_in_transaction(a, at, position, metadata);
    codec_init(&offset_commit_request_desc, &q);
    q.group_id = str_from(group);
    q.topics.v = &t;
    q.topics.n = 1;

    const struct offset_commit_response *r =
        site_call(a, site_coordinator(a, group), API_OFFSET_COMMIT, &q);

    return r == NULL ? NO_RESPONSE : r->topics.v[0].partitions.v[0].error_code;
}

int group_init_producer(struct site_client *a)
{
    struct init_producer_id_request q;

    codec_init(&init_producer_id_request_desc, &q);
    q.transactional_id = str_from(a->transactional_id);
    q.transaction_timeout_ms = GROUP_TRANSACTION_TIMEOUT_MS;

    const struct init_producer_id_response *r =
        site_call(a, site_coordinator(a, a->transactional_id), API_INIT_PRODUCER_ID, &q);

    if (r != NULL && r->error_code == ERR_NONE)
        a->producers[0] = (struct site_producer){.id = r->producer_id, .epoch = r->producer_epoch};
    return r == NULL ? NO_RESPONSE : r->error_code;
}

int group_end_transaction(struct site_client *a, bool commits)
{
    struct end_txn_request q = {.transactional_id = str_from(a->transactional_id),
                                .producer_id = a->producers[0].id,
                                .producer_epoch = a->producers[0].epoch,
                                .committed = commits};
    const struct end_txn_response *r =
        site_call(a, site_coordinator(a, a->transactional_id), API_END_TXN, &q);

    if (r != NULL && r->error_code == ERR_NONE)
        a->producers[0] = (struct site_producer){.id = r->producer_id, .epoch = r->producer_epoch};
    return r == NULL ? NO_RESPONSE : r->error_code;
}
