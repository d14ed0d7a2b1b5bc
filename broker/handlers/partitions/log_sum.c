/* broker/handlers/partitions/log_sum.c -- a follower asks what a piece of our log is, to compare it
 * with its own (broker/replicas/scrubber.h).
 *
 * The question comes in OffsetForLeaderEpoch, whose CurrentLeaderEpoch fences it: the answer is
 * about the leadership in which the follower is in sync, and about what is committed in it.
 */
#include "broker/context/node_context.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/partitions/log_piece.h"
#include "broker/handlers/partitions/target.h"
#include "broker/replicas/scrubber.h"
#include "protocol/wire/own_tags.h"
#include "storage/log/log_cleaning.h"

struct log_sum_request {
    struct sum_task task;
    struct request *request;
    struct offset_for_leader_epoch_response_epoch_end_offset *out;
};

static void send_sum(struct request *r,
                     struct offset_for_leader_epoch_response_epoch_end_offset *out, enum err e,
                     int64_t log_start_offset, const struct log_sum *sum)
{
    struct peer_sum m;

    out->error_code = err_to_wire(e);
    codec_init(&peer_sum_desc, &m);
    m.log_start_offset = log_start_offset;
    if (sum != NULL) {
        m.from = sum->from;
        m.to = sum->to;
        m.bytes = sum->bytes;
        m.batches = sum->batches;
        m.sum = sum->sum;
        m.first_crc = sum->first_crc;
    }
    if (own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_SUM, &peer_sum_desc, &m))
        request_send(r);
    else
        request_overflow(r);
}

/* Below the touched offset, replicas may rightly differ. */
static int64_t comparable_start(const struct log *l)
{
    return MAX(log_start_offset(l), log_touched_offset(l));
}

static void on_worker(struct request *r)
{
    struct log_sum_request *s = r->handler_state;
    int64_t start = comparable_start(s->task.log);

    if (s->task.from < start) /* it has moved while the task waited */
        send_sum(r, s->out, ERR_OFFSET_OUT_OF_RANGE, start, NULL);
    else
        send_sum(r, s->out, s->task.err, start, &s->task.sum);
}

static void on_summed(struct sum_task *t)
{
    request_post(CONTAINER_OF(t, struct log_sum_request, task)->request, on_worker);
}

static void release_replica(void *p)
{
    replica_unref(p);
}

/* Both must have all of the piece, and it must be committed. */
static enum err check(const struct peer_sum_question *q, int32_t leader_epoch, struct replica *r)
{
    int64_t committed = -1;
    int32_t epoch;
    enum err e;

    if (q->from < 0 || q->to <= q->from || q->bytes < 1 || leader_epoch < 0)
        return ERR_INVALID_REQUEST;
    e = replica_end_offset(r, leader_epoch, REPLICA_END_HIGH_WATERMARK, false, &committed, &epoch);
    if (e == ERR_NONE && q->from < comparable_start(replica_log(r)))
        return ERR_OFFSET_OUT_OF_RANGE;
    return e == ERR_NONE && q->to > committed ? ERR_OFFSET_NOT_AVAILABLE : e;
}

static void answer(struct request *r, const struct peer_sum_question *q, int32_t leader_epoch,
                   struct offset_for_leader_epoch_response_epoch_end_offset *out)
{
    const struct offset_for_leader_epoch_request *in = r->body;
    struct log_sum_request *s = arena_alloc(&r->arena, sizeof *s);
    struct replica *replica;
    enum err e;

    if (s == NULL) {
        request_overflow(r);
        return;
    }
    if (r->home->scrubber == NULL || !target_is_peer(r, in->replica_id, &q->token)) {
        send_sum(r, out, ERR_CLUSTER_AUTHORIZATION_FAILED, -1, NULL);
        return;
    }
    replica = replica_manager_find(r->home->replicas, &q->topic_id, out->partition);
    if (replica == NULL) {
        send_sum(r, out, ERR_UNKNOWN_TOPIC_OR_PARTITION, -1, NULL);
        return;
    }
    arena_hold(&r->arena, replica, release_replica);
    e = check(q, leader_epoch, replica);
    if (e != ERR_NONE) {
        send_sum(r, out, e, comparable_start(replica_log(replica)), NULL);
        return;
    }
    *s = (struct log_sum_request){
        .task = {.log = replica_log(replica),
                 .from = q->from,
                 .limit = q->to,
                 .bytes = q->bytes,
                 .done = on_summed},
        .request = r,
        .out = out,
    };
    r->handler_state = s;
    scrubber_sum(r->home->scrubber, &s->task);
}

bool log_sum_answer(struct request *r)
{
    const struct offset_for_leader_epoch_request *in = r->body;
    struct offset_for_leader_epoch_response *out = r->response;
    struct peer_sum_question q;
    struct peer_piece_question piece;

    if (in->topics.n != 1 || in->topics.v[0].partitions.n != 1)
        return false;

    const struct unknown_tags *tags = in->topics.v[0].partitions.v[0].unknown_tags;
    bool wants_piece =
        own_tag_get(&r->arena, tags, OWN_TAG_PIECE, &peer_piece_question_desc, &piece);

    if (!wants_piece && !own_tag_get(&r->arena, tags, OWN_TAG_SUM, &peer_sum_question_desc, &q))
        return false;
    if (!CODEC_ARRAY(&r->arena, out->topics, 1,
                     offset_for_leader_epoch_response_offset_for_leader_topic_result) ||
        !CODEC_ARRAY(&r->arena, out->topics.v[0].partitions, 1,
                     offset_for_leader_epoch_response_epoch_end_offset)) {
        request_overflow(r);
        return true;
    }
    out->topics.v[0].topic = in->topics.v[0].topic;
    out->topics.v[0].partitions.v[0].partition = in->topics.v[0].partitions.v[0].partition;
    if (wants_piece)
        log_piece_answer(r, &piece, &out->topics.v[0].partitions.v[0]);
    else
        answer(r, &q, in->topics.v[0].partitions.v[0].current_leader_epoch,
               &out->topics.v[0].partitions.v[0]);
    return true;
}
