#include "replication/scrub.h"

#define REFUSALS_MAX 5
/* 1 MiB, 64 KiB, 4 KiB, 256 bytes: fewer than two batches have. */
#define NARROWER 16

void scrub_begin(struct scrub *s, int64_t log_start_offset, int64_t piece_bytes)
{
    *s = (struct scrub){
        .offset = log_start_offset,
        .piece_bytes = MAX(piece_bytes, 1),
        .look_bytes = MAX(piece_bytes, 1),
    };
}

bool scrub_skips(struct scrub *s, const struct log_sum *own, int64_t touched_offset)
{
    if (s->offset >= touched_offset)
        return false;
    scrub_begin(s, MIN(own->to, touched_offset), s->piece_bytes);
    return true;
}

static bool same(const struct log_sum *a, const struct log_sum *b)
{
    return a->from == b->from && a->to == b->to && a->bytes == b->bytes &&
           a->batches == b->batches && a->sum == b->sum;
}

static enum scrub_verdict on_refusal(struct scrub *s, const struct scrub_answer *theirs)
{
    /* Retention or the cleaner has been there first. */
    if (theirs->err == ERR_OFFSET_OUT_OF_RANGE && theirs->log_start_offset > s->offset) {
        s->offset = theirs->log_start_offset;
        return SCRUB_ON;
    }
    return ++s->refusals < REFUSALS_MAX ? SCRUB_LATER : SCRUB_GIVE_UP;
}

enum scrub_verdict scrub_judge(struct scrub *s, const struct log_sum *own,
                               const struct scrub_answer *theirs)
{
    CHECK(own->batches > 0);
    if (theirs->err != ERR_NONE)
        return on_refusal(s, theirs);
    s->refusals = 0;
    if (same(own, &theirs->sum)) {
        s->offset = own->to;
        if (s->offset >= s->doubt_end) {
            s->doubt_end = 0;
            s->look_bytes = s->piece_bytes;
        }
        return SCRUB_ON;
    }
    if (own->batches == 1 && s->doubt_end > 0 && s->look_bytes == 1)
        return SCRUB_DIFFERS;
    s->doubt_end = MAX(s->doubt_end, own->to);
    s->look_bytes = own->batches == 1 ? 1 : MAX(s->look_bytes / NARROWER, 1);
    return SCRUB_DOUBT;
}
