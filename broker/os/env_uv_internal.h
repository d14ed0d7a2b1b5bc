/* broker/os/env_uv_internal.h -- what env_uv.c and env_uv_net.c share. */
#ifndef FLUXMQ_BROKER_ENV_UV_INTERNAL_H
#define FLUXMQ_BROKER_ENV_UV_INTERNAL_H

#include "broker/os/env_uv.h"

#include <pthread.h>
#include <time.h>
#include <uv.h>

#include "protocol/base/heap.h"

struct uv_env_loop {
    struct loop loop;
    uv_loop_t uv;
    uv_poll_t wake; /* of `wake_fd`, an eventfd */
    int wake_fd;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_timer_t timer;
    pthread_t thread, self; /* the same; `self` is there before anything runs */
    pthread_mutex_t lock;
    struct list mailbox; /* under lock */
    bool signalled;      /* under lock: `wake_fd` was written, or will be, and not read yet */
    bool own_mail;       /* something in it the loop has posted itself */
    struct heap timers;
    uint64_t now_ns;
    _Atomic uint64_t turn_began_ns;
    bool ran; /* something ran since the last turn end */
    void (*turn_end)(void *ctx);
    void *turn_end_ctx;
    /* start */
    void (*on_start)(struct loop *loop, void *ctx);
    void *start_ctx;
    uv_sem_t started;
    struct message stop_message;
    int attempts;  /* connections and lookups on their way, cancelled ones included */
    bool stopping; /* when the last of them has ended */
    char name[16];
};

static inline uint64_t monotonic_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static inline struct uv_env_loop *loop_of(const struct loop *l)
{
    return CONTAINER_OF((struct loop *)(uintptr_t)l, struct uv_env_loop, loop);
}

/* Every callback that libuv makes comes through here first. */
static inline void turn_enter(struct uv_env_loop *l)
{
    l->ran = true;
    if (atomic_load_explicit(&l->turn_began_ns, memory_order_relaxed) == 0) {
        l->now_ns = monotonic_ns();
        atomic_store_explicit(&l->turn_began_ns, l->now_ns, memory_order_relaxed);
    }
}

void env_uv_on_stop_message(struct message *m);

/* -1 if the stream is not a plain socket, as with TLS. */
int env_uv_socket_of(const struct stream *s);

/* The network operations of a loop, in env_uv_net.c. */
enum err env_uv_listen(struct loop *loop, const struct listen_options *o, struct listener **out,
                       struct errmsg *why);
void env_uv_connect(struct loop *loop, struct connecting *c);
void env_uv_connect_cancel(struct loop *loop, struct connecting *c);
void env_uv_lookup(struct loop *loop, struct lookup *l);

#endif
