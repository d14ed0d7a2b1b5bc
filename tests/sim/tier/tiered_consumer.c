/* tests/sim/tier/tiered_consumer.c -- asks leaders about tiered offsets, and compares each response
 * with what the quorum has committed to the bucket.
 *
 * Each request names the newest leader epoch, so only a leader that knows the bucket may answer it.
 * Unlike the oracle's checks, these also hold after an unclean election or any other loss.
 *  TS5   A tiered offset has the bucket's bytes, timestamps and leader epoch.
 *  TS10  A tiered offset at or above the start offset is never out of range.
 */
#include <inttypes.h>
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/rewinds.h"
#include "tests/sim/tier/tiered.h"

/* One partition as it was when the request was sent. */
struct question {
    struct client *client;
    const struct bucket_folder *folder;
    const struct bucket_partition *partition;
    struct uuid topic_id;
    int64_t start, end;
    int32_t leader_epoch;
};

static struct sim *sim_of(const struct question *q)
{
    return q->client->run->sim;
}

static int64_t start_of(const struct bucket_partition *p)
{
    return MAX(p->state.start_offset, p->gap_end_offset);
}

/* Connects to the leader. Returns false if that fails, or if the partition has no tiered offset. */
static bool prepare(struct client *c, const struct bucket_folder *f, int32_t partition,
                    struct question *q)
{
    const struct bucket_history *h = &c->run->tiered->history;
    const struct bucket_partition *p = &f->partitions[partition];
    int leader = p->leader;

    arena_reset(&c->arena);
    if (leader <= 0 || !client_connect_node(c, leader) || !f->is_in_use || h->is_recovering ||
        p->leader != leader)
        return false;
    *q = (struct question){
        .client = c,
        .folder = f,
        .partition = p,
        .topic_id = f->topic_id,
        .start = start_of(p),
        .end = p->state.end_offset,
        .leader_epoch =
            topic_partition(image_topic_by_id(h->image, &f->topic_id), partition)->leader_epoch};
    return q->start < q->end;
}

static bool is_still_tiered(const struct question *q)
{
    return q->folder->is_in_use && uuid_eq(&q->folder->topic_id, &q->topic_id) &&
           !q->client->run->tiered->history.is_recovering;
}

static const struct record_batch *known_batch(const struct question *q, int64_t offset)
{
    const struct record_batch *b = bucket_partition_batch(q->partition, offset);

    CHECK(b != NULL);
    return b;
}

/* ---- Fetch ---- */

static int64_t compare_batches(const struct question *q, const struct records *records,
                               int64_t next)
{
    struct record_batch_iterator it = {records->ptr, (size_t)MAX(records->len, 0)};
    struct record_batch b;

    while (next < q->end && record_batch_next(&it, &b) == ERR_NONE) {
        const struct record_batch *known = known_batch(q, next);

        sim_checked(sim_of(q), "TS5");
        if (b.size_bytes != known->size_bytes ||
            memcmp(b.ptr, known->ptr, (size_t)b.size_bytes) != 0)
            sim_violation(sim_of(q), "TS5",
                          "%s-%d: for offset %" PRId64 ", the leader returns a batch at %" PRId64
                          " of epoch %d, which is not the bucket's at %" PRId64 " of epoch %d",
                          q->folder->topic, q->partition->place.partition, next, b.base_offset,
                          b.partition_leader_epoch, known->base_offset,
                          known->partition_leader_epoch);
        next = record_batch_last_offset(&b) + 1;
    }
    return next;
}

static int fetch(const struct question *q, int64_t *offset, int32_t max_bytes)
{
    struct fetch_request request;
    struct fetch_request_fetch_partition p;
    struct fetch_request_fetch_topic topic = {.topic_id = q->topic_id, .partitions = {&p, 1}};
    void *answer = NULL;

    codec_init(&fetch_request_desc, &request);
    codec_init(&fetch_request_fetch_partition_desc, &p);
    p.partition = q->partition->place.partition;
    p.current_leader_epoch = q->leader_epoch;
    p.fetch_offset = *offset;
    request.max_bytes = p.partition_max_bytes = max_bytes;
    request.max_wait_ms = 500;
    request.min_bytes = 1;
    request.session_epoch = -1;
    request.topics.v = &topic;
    request.topics.n = 1;
    if (client_call(q->client, API_FETCH, &request, SIM_MS(500), &answer) != ERR_NONE ||
        !is_still_tiered(q))
        return TIERED_UNANSWERED;

    const struct fetch_response_partition_data *d =
        &((const struct fetch_response *)answer)->responses.v[0].partitions.v[0];

    client_check_error(q->client, API_FETCH, d->error_code);
    sim_checked(sim_of(q), "TS10");
    if (d->error_code == ERR_OFFSET_OUT_OF_RANGE && *offset >= q->partition->state.start_offset)
        sim_violation(sim_of(q), "TS10",
                      "%s-%d: offset %" PRId64 " is out of range, and the bucket has [%" PRId64
                      ", %" PRId64 ")",
                      q->folder->topic, p.partition, *offset, q->start, q->end);
    if (d->error_code != ERR_NONE)
        return d->error_code;
    if (d->records.len <= 0)
        return ERR_REQUEST_TIMED_OUT;
    *offset = compare_batches(q, &d->records, *offset);
    sim_count(sim_of(q), "tier: tiered offset fetched");
    return ERR_NONE;
}

int tiered_read_whole(struct client *c, const struct bucket_folder *f, int32_t partition)
{
    const struct bucket_partition *p = &f->partitions[partition];
    int code = ERR_NONE;

    for (int64_t offset = 0; code == ERR_NONE && MAX(offset, start_of(p)) < p->state.end_offset;) {
        struct question q;

        if (!prepare(c, f, partition, &q))
            return TIERED_UNANSWERED;
        offset = MAX(offset, q.start);
        code = fetch(&q, &offset, 1 << 20);
    }
    return code;
}

/* ---- ListOffsets and OffsetForLeaderEpoch ---- */

/* Returns -1 if no tiered record is that young. */
static int64_t first_offset_at(const struct question *q, int64_t timestamp)
{
    for (int64_t offset = q->start; offset < q->end;) {
        const struct record_batch *b = known_batch(q, offset);
        struct record r;

        if (b->max_timestamp >= timestamp &&
            record_batch_find_timestamp(b, timestamp, offset, NULL, 64 << 20, &r) == ERR_NONE)
            return r.offset;
        offset = record_batch_last_offset(b) + 1;
    }
    return -1;
}

static void look_up_time(const struct question *q, int64_t timestamp)
{
    struct list_offsets_request_list_offsets_partition p = {.partition_index =
                                                                q->partition->place.partition,
                                                            .current_leader_epoch = q->leader_epoch,
                                                            .timestamp = timestamp};
    struct list_offsets_request_list_offsets_topic topic = {.name = str_from(q->folder->topic),
                                                            .partitions = {&p, 1}};
    struct list_offsets_request request = {
        .replica_id = -1, .topics = {&topic, 1}, .timeout_ms = 2000};
    int64_t expected = first_offset_at(q, timestamp);
    void *answer = NULL;

    if (client_call(q->client, API_LIST_OFFSETS, &request, 0, &answer) != ERR_NONE)
        return;

    const struct list_offsets_response_list_offsets_partition_response *r =
        &((const struct list_offsets_response *)answer)->topics.v[0].partitions.v[0];

    client_check_error(q->client, API_LIST_OFFSETS, r->error_code);
    /* The leader may not have applied the newest start offset yet. */
    if (r->error_code != ERR_NONE || !is_still_tiered(q) || start_of(q->partition) != q->start ||
        (r->offset >= 0 && r->offset < q->start))
        return;
    sim_checked(sim_of(q), "TS5");
    if (expected >= 0 ? r->offset != expected : r->offset >= 0 && r->offset < q->end)
        sim_violation(sim_of(q), "TS5",
                      "%s-%d: the time %" PRId64 " is found at offset %" PRId64
                      ", and the bucket has it at %" PRId64,
                      q->folder->topic, p.partition_index, timestamp, r->offset, expected);
    sim_count(sim_of(q), "tier: tiered offset found by time");
}

static void look_up_epoch(const struct question *q, int64_t offset)
{
    int32_t epoch = known_batch(q, offset)->partition_leader_epoch;
    struct offset_for_leader_epoch_request_offset_for_leader_partition p = {
        .partition = q->partition->place.partition,
        .current_leader_epoch = q->leader_epoch,
        .leader_epoch = epoch};
    struct offset_for_leader_epoch_request_offset_for_leader_topic topic = {
        .topic = str_from(q->folder->topic), .partitions = {&p, 1}};
    struct offset_for_leader_epoch_request request = {.replica_id = -1, .topics = {&topic, 1}};
    void *answer = NULL;

    while (offset < q->end && known_batch(q, offset)->partition_leader_epoch == epoch)
        offset = record_batch_last_offset(known_batch(q, offset)) + 1;
    if (client_call(q->client, API_OFFSET_FOR_LEADER_EPOCH, &request, 0, &answer) != ERR_NONE)
        return;

    const struct offset_for_leader_epoch_response_epoch_end_offset *r =
        &((const struct offset_for_leader_epoch_response *)answer)->topics.v[0].partitions.v[0];

    client_check_error(q->client, API_OFFSET_FOR_LEADER_EPOCH, r->error_code);
    if (r->error_code != ERR_NONE || !is_still_tiered(q) || start_of(q->partition) != q->start)
        return;
    sim_checked(sim_of(q), "TS5");
    /* Q48: after a claim, the epoch ends for a consumer where the two histories fork. */
    if (r->leader_epoch == epoch && r->end_offset < offset &&
        excused(sim_of(q), EXCUSE_CLAIM_FORK,
                rewinds_have_given(topic.topic, p.partition, r->end_offset)))
        return;
    if (r->leader_epoch != epoch || r->end_offset < offset ||
        (offset < q->end && r->end_offset != offset))
        sim_violation(sim_of(q), "TS5",
                      "%s-%d: epoch %d is answered with the end %" PRId64
                      " of epoch %d, and the bucket has it up to %" PRId64,
                      q->folder->topic, p.partition, epoch, r->end_offset, r->leader_epoch, offset);
    sim_count(sim_of(q), "tier: tiered epoch looked up");
}

/* ---- the client ---- */

/* A request by name could reach an earlier or a later topic of that name. */
static bool has_lasting_name(const struct bucket_folder *f)
{
    return strncmp(f->topic, "churn", strlen("churn")) != 0;
}

static void ask(const struct question *q)
{
    static const int32_t sizes[] = {1, 2000, 1 << 20};
    struct client *c = q->client;
    int64_t offset = q->start + (int64_t)client_below(c, (uint64_t)(q->end - q->start));
    uint64_t kind = has_lasting_name(q->folder) ? client_below(c, 4) : 3;

    if (kind == 0)
        look_up_time(q, known_batch(q, offset)->max_timestamp + 1 - (int64_t)client_below(c, 3));
    else if (kind == 1)
        look_up_epoch(q, offset);
    else
        (void)fetch(q, &offset, sizes[client_below(c, ARRAY_COUNT(sizes))]);
}

void tiered_consumer(struct client *c)
{
    const struct bucket_history *h = &c->run->tiered->history;

    while (!c->run->stopping) {
        const struct bucket_folder *f = NULL;
        struct question q;

        client_think(c);
        for (int i = 0, seen = 0; i < h->folder_count; i++)
            if (h->folders[i]->is_in_use && client_below(c, (uint64_t)++seen) == 0)
                f = h->folders[i];
        if (h->loan_count > 0 && client_chance(c, 0.3))
            f = h->loans[h->loan_count - 1 - (int)client_below(c, (uint64_t)MIN(h->loan_count, 3))];
        if (f != NULL && prepare(c, f, (int32_t)client_below(c, (uint64_t)f->partition_count), &q))
            ask(&q);
    }
}
