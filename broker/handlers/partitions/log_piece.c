#include "broker/handlers/partitions/log_piece.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/handlers/partitions/target.h"
#include "protocol/wire/own_tags.h"
#include "storage/log/log_damage.h"

#define CHECK_BYTES (INT64_C(4) << 20)

struct piece_request {
    struct peer_piece_question in;
    struct peer_piece piece;
    struct log *log; /* a reference */
    struct offset_for_leader_epoch_response_epoch_end_offset *out;
};

/* If it finds damage, this replica goes offline too. */
static enum err check(struct piece_request *s)
{
    struct log_sum sum;
    enum err e = log_sum(s->log, MAX(s->in.offset, log_start_offset(s->log)),
                         log_end_offset(s->log), CHECK_BYTES, &sum);

    if (sum.bytes >= CHECK_BYTES)
        s->piece.next_offset = sum.to;
    return e;
}

static void work(struct request *r)
{
    struct piece_request *s = r->handler_state;
    struct errmsg why;
    uint8_t *bytes = NULL;
    size_t size = 0;
    enum err e =
        s->in.only_checks ? check(s) : log_read_piece(s->log, s->in.offset, &bytes, &size, &why);

    if (size > 0)
        s->piece.batches = (struct bytes){bytes, (int32_t)size};
    r->arena.bytes_max += 2 * size;
    if (e != ERR_NONE ||
        !own_tag_put(&r->arena, &s->out->unknown_tags, OWN_TAG_PIECE, &peer_piece_desc, &s->piece))
        s->out->error_code = ERR_KAFKA_STORAGE_ERROR;
    free(bytes);
}

static void release_log(void *l)
{
    log_unref(l);
}

void log_piece_answer(struct request *r, const struct peer_piece_question *q,
                      struct offset_for_leader_epoch_response_epoch_end_offset *out)
{
    const struct offset_for_leader_epoch_request *in = r->body;
    struct piece_request *s = r->handler_state = arena_alloc(&r->arena, sizeof *s);
    bool is_peer = target_is_peer(r, in->replica_id, &q->token);

    if (s == NULL) {
        request_overflow(r);
        return;
    }
    *s = (struct piece_request){
        .in = *q,
        .out = out,
        .log = is_peer ? log_manager_find(r->home->logs, &q->topic_id, out->partition) : NULL};
    if (s->log == NULL) {
        out->error_code =
            is_peer ? ERR_UNKNOWN_TOPIC_OR_PARTITION : ERR_CLUSTER_AUTHORIZATION_FAILED;
        request_send(r);
        return;
    }
    arena_hold(&r->arena, s->log, release_log);
    codec_init(&peer_piece_desc, &s->piece);
    r->pool_set = log_dir_pool_set(log_directory(s->log));
    request_on_pool(r, JOB_LONG, work, request_send);
}
