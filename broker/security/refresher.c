#include "broker/security/refresher.h"

#include <stdlib.h>

struct refresher {
    struct refresher_options options;
    struct loop *loop;
    _Atomic uint64_t begun, ended, failures; /* numbers of runs */
    _Atomic uint64_t wanted;                 /* the greatest number that a hurry was given */
    atomic_bool hurry_is_posted, cancelled;
    struct message hurry, stop;
    /* The rest belongs to the thread. */
    struct loop_timer timer;
    uint64_t ended_ns, due_ns;
    int64_t backoff_ms;
    struct errmsg failure; /* empty if the last run succeeded */
};

static void set_timer(struct refresher *r, uint64_t due_ns)
{
    r->due_ns = due_ns;
    loop_timer_set(&r->timer, due_ns);
}

/* Returns the pause before the next attempt. */
static int64_t note_failure(struct refresher *r, const struct errmsg *why)
{
    const struct refresher_options *o = &r->options;
    int64_t pause_ms = r->backoff_ms;

    atomic_fetch_add(&r->failures, 1);
    if (strcmp(why->text, r->failure.text) != 0 && !atomic_load(&r->cancelled))
        log_warn(o->logger, "sasl", "cannot %s: %s; %s", o->task, why->text, o->consequence);
    r->failure = *why;
    r->backoff_ms = MIN(pause_ms, o->backoff_max_ms / 2) * 2;
    return pause_ms;
}

static void on_timer(struct loop_timer *t)
{
    struct refresher *r = CONTAINER_OF(t, struct refresher, timer);
    const struct refresher_options *o = &r->options;
    struct errmsg why = {""};
    int64_t next_ms = 0;

    atomic_fetch_add(&r->begun, 1);
    if (o->run(o->ctx, &r->cancelled, &next_ms, &why)) {
        if (r->failure.text[0] != '\0')
            log_info(o->logger, "sasl", "it is possible again to %s", o->task);
        r->failure.text[0] = '\0';
        r->backoff_ms = o->backoff_ms;
    } else {
        next_ms = note_failure(r, &why);
    }
    atomic_fetch_add(&r->ended, 1);
    r->ended_ns = env_now_ns(o->env);
    set_timer(r, after_ms(r->ended_ns, next_ms));
}

static void on_hurry(struct message *m)
{
    struct refresher *r = CONTAINER_OF(m, struct refresher, hurry);

    atomic_store(&r->hurry_is_posted, false);
    if (atomic_load(&r->wanted) > atomic_load(&r->begun) && !atomic_load(&r->cancelled))
        set_timer(r, MIN(r->due_ns, after_ms(r->ended_ns, r->options.hurry_pause_ms)));
}

static void on_start(struct loop *loop, void *ctx)
{
    struct refresher *r = ctx;

    loop_timer_init(&r->timer, loop, on_timer);
    set_timer(r, env_now_ns(loop->env));
}

static void on_stop(struct message *m)
{
    loop_timer_stop(&CONTAINER_OF(m, struct refresher, stop)->timer);
}

enum err refresher_new(const struct refresher_options *o, struct refresher **out,
                       struct errmsg *why)
{
    struct refresher *r = xcalloc(1, sizeof *r);

    r->options = *o;
    r->backoff_ms = o->backoff_ms;
    r->hurry.run = on_hurry;
    r->stop.run = on_stop;

    enum err e = env_loop_new(o->env, "fluxmq-sasl", on_start, r, &r->loop, why);

    if (e != ERR_NONE) {
        free(r);
        return e;
    }
    *out = r;
    return ERR_NONE;
}

void refresher_free(struct refresher *r)
{
    if (r == NULL)
        return;
    atomic_store(&r->cancelled, true);
    loop_post(r->loop, &r->stop);
    env_loop_stop(r->loop);
    free(r);
}

uint64_t refresher_hurry(struct refresher *r)
{
    uint64_t number = atomic_load(&r->begun) + 1, wanted = atomic_load(&r->wanted);

    while (wanted < number && !atomic_compare_exchange_weak(&r->wanted, &wanted, number))
        continue;
    if (!atomic_exchange(&r->hurry_is_posted, true))
        loop_post(r->loop, &r->hurry);
    return number;
}

bool refresher_has_run(const struct refresher *r, uint64_t number)
{
    return atomic_load(&r->ended) >= number;
}

uint64_t refresher_failures(const struct refresher *r)
{
    return atomic_load(&r->failures);
}
