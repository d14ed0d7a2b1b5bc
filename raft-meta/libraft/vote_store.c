#include "raft-meta/libraft/vote_store.h"

#include <stdlib.h>

#include "protocol/base/check.h"

#define HELD_MAX 192 /* three types for each of the guard's 64 followers */

struct ballot {
    raft_term term; /* 0: it stays as it is */
    raft_id vote;   /* likewise */
};

struct vote_store {
    struct vote_store_options o;
    struct raft_io_async_work work;
    struct ballot writing; /* one of its fields; the work reads it */
    struct ballot waiting;
    bool is_behind;
    raft_time behind_since, write_began;
    struct raft_message *held; /* oldest first; each owns its address */
    int held_count;
};

struct vote_store *vote_store_new(const struct vote_store_options *o)
{
    struct vote_store *s = xcalloc(1, sizeof *s);

    s->o = *o;
    return s;
}

static raft_time now_ms(const struct vote_store *s)
{
    return s->o.disk->time(s->o.disk);
}

/* ---- held messages ---- */

static void forget_held(struct vote_store *s, int k)
{
    free((char *)(uintptr_t)s->held[k].server_address);
    for (s->held_count--; k < s->held_count; k++)
        s->held[k] = s->held[k + 1];
}

void vote_store_hold(struct vote_store *s, const struct raft_message *m)
{
    CHECK(s->is_behind);
    if (m->type != RAFT_IO_REQUEST_VOTE && m->type != RAFT_IO_REQUEST_VOTE_RESULT &&
        m->type != RAFT_IO_APPEND_ENTRIES_RESULT)
        return;
    for (int k = s->held_count - 1; k >= 0; k--)
        if (s->held[k].server_id == m->server_id && s->held[k].type == m->type) /* VS3 */
            forget_held(s, k);
    if (s->held_count == HELD_MAX)
        forget_held(s, 0);
    s->held = xrealloc(s->held, ((size_t)s->held_count + 1) * sizeof *s->held);
    s->held[s->held_count] = *m;
    s->held[s->held_count++].server_address = xstrdup(m->server_address);
}

static void send_held(struct vote_store *s)
{
    for (; s->held_count > 0; forget_held(s, 0))
        (void)s->o.send(s->o.ctx, &s->held[0]);
}

void vote_store_free(struct vote_store *s)
{
    while (s->held_count > 0)
        forget_held(s, s->held_count - 1);
    free(s->held);
    free(s);
}

/* ---- writing ---- */

/* [pool] */
static int write_ballot(struct raft_io_async_work *work)
{
    const struct vote_store *s = work->data;

    return s->writing.term != 0 ? s->o.disk->set_term(s->o.disk, s->writing.term)
                                : s->o.disk->set_vote(s->o.disk, s->writing.vote);
}

static void on_ballot_written(struct raft_io_async_work *work, int status);

/* VS1 */
static int write_next(struct vote_store *s)
{
    s->writing = s->waiting.term != 0 ? (struct ballot){.term = s->waiting.term} : s->waiting;
    s->waiting = (struct ballot){.vote = s->writing.term != 0 ? s->waiting.vote : 0};
    s->write_began = now_ms(s);
    s->work = (struct raft_io_async_work){.data = s, .work = write_ballot};
    return s->o.disk->async_work(s->o.disk, &s->work, on_ballot_written);
}

static void on_ballot_written(struct raft_io_async_work *work, int status)
{
    struct vote_store *s = work->data;
    uint64_t took_ms = now_ms(s) - s->write_began;

    if (status == 0 && (s->waiting.term != 0 || s->waiting.vote != 0)) {
        status = write_next(s);
    } else if (status == 0) { /* VS2 */
        s->is_behind = false;
        send_held(s);
    }
    s->o.on_written(s->o.ctx, status, took_ms);
}

static int catch_up(struct vote_store *s)
{
    if (s->is_behind)
        return 0;
    s->is_behind = true;
    s->behind_since = now_ms(s);
    return write_next(s);
}

int vote_store_set_term(struct vote_store *s, raft_term term)
{
    s->waiting = (struct ballot){.term = term};
    return catch_up(s);
}

int vote_store_set_vote(struct vote_store *s, raft_id id)
{
    s->waiting.vote = id;
    return catch_up(s);
}

bool vote_store_is_behind(const struct vote_store *s)
{
    return s->is_behind;
}

uint64_t vote_store_age_ms(const struct vote_store *s)
{
    return s->is_behind ? now_ms(s) - s->behind_since : 0;
}
