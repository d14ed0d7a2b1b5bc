/* broker/os/env_uv_internal.h -- what the files of the real env share. */
#ifndef FLUXMQ_BROKER_ENV_UV_INTERNAL_H
#define FLUXMQ_BROKER_ENV_UV_INTERNAL_H

#include "broker/os/env_uv.h"

#include <pthread.h>
#include <time.h>
#include <uv.h>

#include "protocol/base/heap.h"

struct uv_env_loop {
    struct loop loop;
    unsigned number; /* in the order of creation */
    uv_loop_t uv;
    uv_poll_t wake; /* of `wake_fd`, an eventfd */
    int wake_fd;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t idle; /* is active while mail is left, so that polling does not wait */
    uv_timer_t timer;
    uint64_t armed_ns;      /* the deadline of `timer`; 0: it has none */
    _Atomic pthread_t self; /* the thread that runs the loop now */
    struct mutex lock;
    struct list mailbox;   /* under lock */
    atomic_bool has_mail;  /* is written under lock */
    atomic_bool is_asleep; /* it sees no new mail unless `wake_fd` is written */
    atomic_int wakers;     /* threads that have posted, and may still write `wake_fd` */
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
    struct list lookups;
    char name[16];
    /* The rest belongs to env_uv_threads.c. */
    struct loop_threads *threads;
    struct list jobs; /* of loop_submit() */
    bool is_in_uv_run;
    int job_pool_set;
    _Atomic uint64_t job_serial;
    _Atomic pid_t thread_id;
    /* These need the lock of `threads`. */
    struct list_node in_threads;
    uint64_t seen_serial, blocked_serial;
    int thread_count;
    bool has_ended_thread;
    pthread_t ended_thread;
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
        atomic_store_explicit(&l->is_asleep, false, memory_order_relaxed);
        l->now_ns = monotonic_ns();
        atomic_store_explicit(&l->turn_began_ns, l->now_ns, memory_order_relaxed);
    }
}

/* Ends one of the loop's `attempts`. */
void env_uv_attempt_over(struct uv_env_loop *l);
/* Returns NULL if `env` is NULL or is not the real env. */
struct resolver *env_uv_resolver(struct env *env);

/* The network operations of a loop. */
enum err env_uv_listen(struct loop *loop, const struct listen_options *o, struct listener **out,
                       struct errmsg *why);
void env_uv_connect(struct loop *loop, struct connecting *c);
void env_uv_connect_cancel(struct loop *loop, struct connecting *c);
void env_uv_lookup(struct loop *loop, struct lookup *l);
/* Makes the loop's lookups end without waiting for the name server. */
void env_uv_end_lookups(struct uv_env_loop *l);

/* Shuts a connection down if a late answer shows that its host has moved. NULL is harmless. */
struct address_review;
void env_uv_review_start(struct address_review *v, struct loop *loop);
void env_uv_review_stop(struct address_review *v);
void env_uv_review_free(struct address_review *v);

/* The stream takes over the socket and the review. */
struct stream *env_uv_dialed_stream(int fd, const struct sockaddr_storage *to,
                                    struct address_review *review);
/* Writes the address as stream_peer_host() gives it, and returns the port. */
int env_uv_address_text(const struct sockaddr *at, char out[INET6_ADDRSTRLEN]);

#endif
