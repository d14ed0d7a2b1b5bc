#include "broker/lab/feeder.h"

#include <stdlib.h>
#include <uv.h>

#include "broker/client/router.h"
#include "broker/os/interrupt.h"

#define PATIENCE_MS   120000
#define CHUNK_RECORDS 10000

struct feeder {
    uv_thread_t thread;
    struct feed *feed;
    struct admin admin;
    struct arena arena;

    uv_mutex_t lock; /* for the rest */
    uv_cond_t has_work;
    int64_t wanted;
    int32_t (*fault)(struct feed *f, struct admin *a); /* NULL, or the one that is wanted */
    bool stops;
    struct feeder_state state;
};

static void work(struct feeder *f)
{
    int32_t (*fault)(struct feed * f, struct admin * a) = f->fault;
    int64_t count = fault != NULL ? 0 : MIN(f->wanted, CHUNK_RECORDS);

    uv_mutex_unlock(&f->lock);

    int32_t aborted = fault != NULL ? fault(f->feed, &f->admin) : 0;
    bool has_failed = fault == NULL && !feed_write(f->feed, &f->admin, count);

    uv_mutex_lock(&f->lock);
    if (fault != NULL) {
        f->fault = NULL;
        f->state.aborted = aborted;
        f->state.topic = feed_disturbed_topic(f->feed);
    }
    if (!f->state.has_failed)
        f->state.why = f->admin.why;
    f->state.has_failed |= has_failed;
    f->state.remaining = feed_remaining(f->feed);
    f->wanted = has_failed ? 0 : f->wanted - count;
}

static void run(void *arg)
{
    struct feeder *f = arg;

    uv_mutex_lock(&f->lock);
    while (!f->stops) {
        if (f->fault != NULL || f->wanted > 0)
            work(f);
        else
            uv_cond_wait(&f->has_work, &f->lock);
    }
    uv_mutex_unlock(&f->lock);
}

struct feeder *feeder_new(struct feed *feed, const struct node_addresses *nodes)
{
    struct feeder *f = xcalloc(1, sizeof *f);

    arena_init(&f->arena, ADMIN_ARENA_BYTES_MAX);
    f->feed = feed;
    f->admin.arena = &f->arena;
    f->admin.timeout_ms = PATIENCE_MS;
    f->admin.bootstrap = *nodes;
    f->state.remaining = feed_remaining(feed);
    CHECK(uv_mutex_init(&f->lock) == 0 && uv_cond_init(&f->has_work) == 0);
    CHECK(uv_thread_create(&f->thread, run, f) == 0);
    return f;
}

static void wake_and_unlock(struct feeder *f)
{
    uv_cond_signal(&f->has_work);
    uv_mutex_unlock(&f->lock);
}

void feeder_free(struct feeder *f)
{
    if (feeder_state(f).is_busy && !interrupt_is_pending())
        raise(SIGINT);
    uv_mutex_lock(&f->lock);
    f->stops = true;
    wake_and_unlock(f);
    uv_thread_join(&f->thread);
    uv_cond_destroy(&f->has_work);
    uv_mutex_destroy(&f->lock);
    admin_disconnect(&f->admin);
    arena_deinit(&f->arena);
    free(f);
}

void feeder_write(struct feeder *f, int64_t count)
{
    uv_mutex_lock(&f->lock);
    f->wanted = MIN(f->wanted + count, f->state.remaining);
    wake_and_unlock(f);
}

void feeder_abort(struct feeder *f)
{
    uv_mutex_lock(&f->lock);
    f->fault = feed_abort;
    wake_and_unlock(f);
}

void feeder_spoil(struct feeder *f)
{
    uv_mutex_lock(&f->lock);
    f->fault = feed_spoil;
    wake_and_unlock(f);
}

struct feeder_state feeder_state(struct feeder *f)
{
    uv_mutex_lock(&f->lock);

    struct feeder_state state = f->state;

    state.is_busy = f->fault != NULL || f->wanted > 0;
    state.is_aborting = f->fault != NULL;
    uv_mutex_unlock(&f->lock);
    return state;
}
