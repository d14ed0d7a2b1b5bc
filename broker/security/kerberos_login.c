#include "broker/security/kerberos_login.h"

#include <ctype.h>
#include <pthread.h>
#include <stdlib.h>

#include "broker/os/clock.h"
#include "broker/security/kerberos_initiator.h"
#include "protocol/base/list.h"

struct kerberos_login {
    struct kerberos_initiator initiator;
    atomic_int references;
    pthread_mutex_t lock; /* for the rest, and for the state of each attempt */
    pthread_cond_t changed;
    pthread_t thread;
    bool has_thread, is_busy, is_closed, is_detached;
    int64_t busy_since_ms;
    struct list queue;
};

struct kerberos_attempt {
    struct kerberos_login *login;
    struct list_node node;
    /* While it is RUNNING or ABANDONED, the members below belong to the login's thread. */
    enum { IDLE, QUEUED, RUNNING, ABANDONED, FINISHED } state;
    struct kerberos_initiation exchange;
    char *challenge;
    int32_t challenge_bytes;
    enum err result;
    struct errmsg why;
};

static void lock(struct kerberos_login *l)
{
    CHECK(pthread_mutex_lock(&l->lock) == 0);
}

static void unlock(struct kerberos_login *l)
{
    CHECK(pthread_mutex_unlock(&l->lock) == 0);
}

static void destroy_attempt(struct kerberos_attempt *a)
{
    kerberos_initiator_end(&a->login->initiator, &a->exchange);
    free(a->challenge);
    free(a);
}

static void destroy_login(struct kerberos_login *l)
{
    kerberos_initiator_deinit(&l->initiator);
    CHECK(pthread_cond_destroy(&l->changed) == 0);
    CHECK(pthread_mutex_destroy(&l->lock) == 0);
    free(l);
}

/* ---- the thread ---- */

/* It is called with the lock, and releases it meanwhile. */
static void run_step(struct kerberos_login *l, struct kerberos_attempt *a)
{
    a->state = RUNNING;
    l->is_busy = true;
    l->busy_since_ms = clock_now_ms();
    unlock(l);
    a->result = kerberos_initiator_step(&l->initiator, &a->exchange,
                                        (struct str){a->challenge, a->challenge_bytes}, &a->why);
    lock(l);
    l->is_busy = false;
    if (a->state == ABANDONED)
        destroy_attempt(a);
    else
        a->state = FINISHED;
}

static void *serve(void *login)
{
    struct kerberos_login *l = login;

    (void)pthread_setname_np(pthread_self(), "fluxmq-kerberos");
    lock(l);
    while (!l->is_closed) {
        struct list_node *n = list_pop_front(&l->queue);

        if (n != NULL)
            run_step(l, list_entry(n, struct kerberos_attempt, node));
        else
            CHECK(pthread_cond_wait(&l->changed, &l->lock) == 0);
    }
    unlock(l);
    if (l->is_detached)
        destroy_login(l);
    return NULL;
}

/* ---- the login ---- */

enum err kerberos_login_new(const struct kerberos_settings *s, struct kerberos_login **out,
                            struct errmsg *why)
{
    struct kerberos_login *l = xcalloc(1, sizeof *l);

    if (kerberos_initiator_init(&l->initiator, s, why) != ERR_NONE) {
        free(l);
        return ERR_CONFIG;
    }
    CHECK(pthread_mutex_init(&l->lock, NULL) == 0);
    CHECK(pthread_cond_init(&l->changed, NULL) == 0);
    list_init(&l->queue);
    *out = kerberos_login_ref(l);
    return ERR_NONE;
}

struct kerberos_login *kerberos_login_ref(struct kerberos_login *l)
{
    atomic_fetch_add(&l->references, 1);
    return l;
}

void kerberos_login_unref(struct kerberos_login *l)
{
    if (l == NULL || atomic_fetch_sub(&l->references, 1) > 1)
        return;
    lock(l);
    CHECK(list_empty(&l->queue));
    l->is_closed = true;
    if (l->is_busy) {
        l->is_detached = true;
        CHECK(pthread_detach(l->thread) == 0);
        unlock(l);
        return;
    }
    CHECK(pthread_cond_signal(&l->changed) == 0);
    unlock(l);
    if (l->has_thread)
        CHECK(pthread_join(l->thread, NULL) == 0);
    destroy_login(l);
}

/* ---- attempts ---- */

struct kerberos_attempt *kerberos_attempt_new(struct kerberos_login *l, const char *host)
{
    struct kerberos_attempt *a = xcalloc(1, sizeof *a);

    a->login = l;
    for (size_t i = 0; host[i] != '\0' && i + 1 < sizeof a->exchange.host; i++)
        a->exchange.host[i] = (char)tolower((unsigned char)host[i]);
    return a;
}

void kerberos_attempt_free(struct kerberos_attempt *a)
{
    if (a == NULL)
        return;

    struct kerberos_login *l = a->login;

    lock(l);

    bool is_running = a->state == RUNNING;

    if (a->state == QUEUED)
        list_remove(&a->node);
    a->state = ABANDONED;
    unlock(l);
    if (!is_running)
        destroy_attempt(a);
}

static enum err enqueue(struct kerberos_attempt *a, struct str challenge, struct errmsg *why)
{
    struct kerberos_login *l = a->login;
    int error = l->has_thread ? 0 : pthread_create(&l->thread, NULL, serve, l);

    if (error != 0) {
        errmsg_set(why, "a thread for Kerberos cannot be started: %s", strerror(error));
        return ERR_IO;
    }
    l->has_thread = true;
    free(a->challenge);
    a->challenge = memcpy(xmalloc((size_t)challenge.len + 1), challenge.ptr, (size_t)challenge.len);
    a->challenge_bytes = challenge.len;
    a->state = QUEUED;
    list_push_back(&l->queue, &a->node);
    CHECK(pthread_cond_signal(&l->changed) == 0);
    return ERR_AGAIN;
}

enum err kerberos_attempt_step(struct kerberos_attempt *a, struct str challenge, struct str *reply,
                               struct errmsg *why)
{
    struct kerberos_login *l = a->login;
    enum err e = ERR_AGAIN;

    lock(l);
    if (a->state == FINISHED) {
        a->state = IDLE;
        *reply = kerberos_text_of(a->exchange.message);
        *why = a->why;
        e = a->result;
    } else if (l->is_busy && clock_now_ms() - l->busy_since_ms >= KERBEROS_KDC_WAIT_MS) {
        errmsg_set(why, "the KDC has not responded in %d s; check the realm's KDCs in krb5.conf",
                   KERBEROS_KDC_WAIT_MS / 1000);
        e = ERR_TIMED_OUT;
    } else if (a->state == IDLE) {
        e = enqueue(a, challenge, why);
    }
    unlock(l);
    return e;
}

bool kerberos_attempt_is_complete(const struct kerberos_attempt *a)
{
    return a->exchange.stage == KERBEROS_COMPLETE;
}

void kerberos_attempt_on_refusal(struct kerberos_attempt *a)
{
    atomic_store(&a->login->initiator.doubts_tickets, true);
}
