/* broker/os/env_uv_mutex.h -- struct mutex on Linux, as one futex word.
 *
 * Each partition has eight locks, and a pthread_mutex_t has 40 bytes. This lock behaves as the
 * default kind of those does: it is neither fair nor recursive, and it does not spin. It leaves
 * errno unchanged. ThreadSanitizer is told that it is a mutex, so that it checks the order of
 * locks.
 */
#ifndef FLUXMQ_BROKER_ENV_UV_MUTEX_H
#define FLUXMQ_BROKER_ENV_UV_MUTEX_H

#include <errno.h>
#include <linux/futex.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "protocol/base/env.h"

/* gcc and clang announce ThreadSanitizer in different ways. */
#if defined(__SANITIZE_THREAD__)
#define HAS_THREAD_SANITIZER 1
#elif defined(__has_feature)
#define HAS_THREAD_SANITIZER __has_feature(thread_sanitizer)
#else
#define HAS_THREAD_SANITIZER 0
#endif

#if HAS_THREAD_SANITIZER
#include <sanitizer/tsan_interface.h>
#define TELL_SANITIZER(call) (void)call
#else
#define TELL_SANITIZER(call) (void)0
#endif

enum { MUTEX_FREE, MUTEX_HELD, MUTEX_AWAITED };

static inline void env_uv_mutex_init(struct mutex *m)
{
    atomic_init(&m->state, MUTEX_FREE);
    TELL_SANITIZER(__tsan_mutex_create(m, 0));
}

static inline void env_uv_mutex_deinit(struct mutex *m)
{
    CHECK(atomic_load_explicit(&m->state, memory_order_relaxed) == MUTEX_FREE);
    TELL_SANITIZER(__tsan_mutex_destroy(m, 0));
}

/* A thread that has slept cannot know whether others still sleep, so it leaves MUTEX_AWAITED. */
__attribute__((noinline, unused)) static void env_uv_mutex_wait(struct mutex *m)
{
    int saved = errno;

    while (atomic_exchange_explicit(&m->state, MUTEX_AWAITED, memory_order_acquire) != MUTEX_FREE)
        (void)syscall(SYS_futex, &m->state, (long)FUTEX_WAIT_PRIVATE, (long)MUTEX_AWAITED, NULL);
    errno = saved;
}

/* Another thread may have freed the mutex by now. The kernel uses only its address. */
__attribute__((noinline, unused)) static void env_uv_mutex_wake(struct mutex *m, uint32_t state)
{
    int saved = errno;

    CHECK(state == MUTEX_AWAITED);
    (void)syscall(SYS_futex, &m->state, (long)FUTEX_WAKE_PRIVATE, 1L);
    errno = saved;
}

static inline void env_uv_mutex_lock(struct mutex *m)
{
    uint32_t state = MUTEX_FREE;

    TELL_SANITIZER(__tsan_mutex_pre_lock(m, 0));
    if (!atomic_compare_exchange_strong_explicit(&m->state, &state, MUTEX_HELD,
                                                 memory_order_acquire, memory_order_relaxed))
        env_uv_mutex_wait(m);
    TELL_SANITIZER(__tsan_mutex_post_lock(m, 0, 0));
}

static inline void env_uv_mutex_unlock(struct mutex *m)
{
    TELL_SANITIZER(__tsan_mutex_pre_unlock(m, 0));

    uint32_t state = atomic_exchange_explicit(&m->state, MUTEX_FREE, memory_order_release);

    if (state != MUTEX_HELD)
        env_uv_mutex_wake(m, state);
    TELL_SANITIZER(__tsan_mutex_post_unlock(m, 0));
}

#endif
