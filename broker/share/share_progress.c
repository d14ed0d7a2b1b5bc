#include "broker/share/share_progress.h"

#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "broker/share/share_record.h"
#include "protocol/base/ioqueue_copy.h"
#include "protocol/base/utf8.h"

#define ARENA_BYTES_MAX ((size_t)1 << 20)

void share_progress_to_wire(const struct share_progress *p, struct peer_share_progress *out)
{
    *out = (struct peer_share_progress){
        .leader_epoch = p->leader_epoch,
        .log_start_offset = p->log_start_offset,
        .log_end_offset = p->log_end_offset,
        .is_loaded = p->is_loaded,
        .start_offset = p->start_offset,
        .lag = p->lag,
        .acquired_count = p->acquired_count,
        .archiving_count = p->archiving_count,
        .oldest_holder =
            p->oldest_holder.len > 0 ? utf8_prefix(p->oldest_holder, CODEC_STRING_MAX) : STR_EMPTY,
        .oldest_held_offset = p->oldest_held_offset,
        .oldest_held_ms = p->oldest_held_ms,
        .oldest_delivery_count = p->oldest_delivery_count,
        .oldest_unfinished_ms = p->oldest_unfinished_ms,
        .epoch_end_offset = p->epoch_end_offset,
    };
}

static enum err find_epoch_end(struct worker *w, const struct share_state_key *key, int32_t epoch,
                               struct share_progress *p)
{
    p->epoch_end_offset = -1;
    if (epoch < 0 || epoch == p->leader_epoch)
        return ERR_NONE;

    struct replica *r = replica_manager_find(w->node->replicas, &key->topic_id, key->partition);
    int32_t found_epoch;
    bool leads = r != NULL && replica_epoch_end(r, p->leader_epoch, epoch, &found_epoch,
                                                &p->epoch_end_offset) == ERR_NONE;

    replica_unref(r);
    return leads ? ERR_NONE : ERR_NOT_LEADER_OR_FOLLOWER;
}

static enum err encode(const struct share_progress *p, struct share_outcome *out)
{
    struct peer_share_progress m;
    struct ioqueue q;

    share_progress_to_wire(p, &m);
    ioqueue_init(&q);

    enum err e = codec_encode(&peer_share_progress_desc, 0, &m, &q);

    if (e == ERR_NONE) {
        out->value = xmalloc(q.bytes_total);
        out->value_size = (int32_t)q.bytes_total;
        e = ioqueue_copy(&q, out->value);
    }
    ioqueue_deinit(&q);
    return e;
}

enum err share_progress_serve(struct worker *w,
                              const struct peer_share_request_peer_share_call *call,
                              uint64_t caller_index, struct share_outcome *out)
{
    bool is_behind = image_index(worker_image(w)) < caller_index;
    struct share_progress progress = {0};
    struct share_state_key key;
    struct arena arena;

    if (!share_record_decode_key(call->key, &key))
        return ERR_INVALID_REQUEST;
    arena_init(&arena, ARENA_BYTES_MAX);

    enum err e = share_leader_progress(w, &key, (uint64_t)call->state_epoch, &arena, &progress);

    if (e == ERR_NONE)
        e = find_epoch_end(w, &key, call->leader_epoch, &progress);
    if (e == ERR_NONE)
        e = encode(&progress, out);
    else if (is_behind) /* this node may not know the topic or the state epoch yet */
        e = ERR_NOT_LEADER_OR_FOLLOWER;
    arena_deinit(&arena);
    return e;
}

bool share_progress_decode(struct bytes value, struct share_progress *out)
{
    struct peer_share_progress m;
    struct arena arena;
    size_t used;

    if (value.len <= 0)
        return false;
    arena_init(&arena, ARENA_BYTES_MAX);

    enum err e =
        codec_decode(&peer_share_progress_desc, 0, value.ptr, (size_t)value.len, &arena, &m, &used);

    arena_deinit(&arena);
    if (e != ERR_NONE)
        return false;
    *out = (struct share_progress){
        .leader_epoch = m.leader_epoch,
        .log_start_offset = m.log_start_offset,
        .log_end_offset = m.log_end_offset,
        .is_loaded = m.is_loaded,
        .start_offset = m.start_offset,
        .lag = m.lag,
        .acquired_count = m.acquired_count,
        .archiving_count = m.archiving_count,
        .oldest_holder = m.oldest_holder,
        .oldest_held_offset = m.oldest_held_offset,
        .oldest_held_ms = m.oldest_held_ms,
        .oldest_delivery_count = m.oldest_delivery_count,
        .oldest_unfinished_ms = m.oldest_unfinished_ms,
        .epoch_end_offset = m.epoch_end_offset,
    };
    return true;
}
