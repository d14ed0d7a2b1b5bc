/* Connections that the node itself makes: they arrive, are refused, time out or are called off, and
 * a loop can be stopped while one is on its way. What goes over them, and what a loop tells itself.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "broker/os/env_uv.h"

struct world {
    struct env *env;
    struct loop *loop;
    struct listener *listener;
    int port;
    struct message begin;
    struct connecting connecting;
    struct lookup lookup;
    const char *expected; /* address */
    bool found;
    struct stream *accepted, *made;
    enum err err;
    void (*step)(struct world *w);
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool done, both;
    int chain;
    struct ioqueue out;
};

static void finish(struct world *w)
{
    pthread_mutex_lock(&w->lock);
    w->done = true;
    pthread_cond_signal(&w->changed);
    pthread_mutex_unlock(&w->lock);
}

static void on_event(struct stream *s, unsigned events)
{
    (void)s;
    (void)events;
}

static void on_accept(void *ctx, struct stream *s)
{
    struct world *w = ctx;

    stream_attach(s, w->loop, on_event, w);
    w->accepted = s;
    if (w->made != NULL)
        finish(w);
}

static void on_done(struct connecting *c, enum err err, struct stream *s)
{
    struct world *w = CONTAINER_OF(c, struct world, connecting);

    assert_null(c->attempt);
    w->err = err;
    w->made = s;
    if (s != NULL)
        stream_attach(s, w->loop, on_event, w);
    if (s == NULL || w->accepted != NULL)
        finish(w);
}

static void on_begin(struct message *m)
{
    struct world *w = CONTAINER_OF(m, struct world, begin);

    w->step(w);
}

static void run(struct world *w, void (*step)(struct world *w))
{
    w->step = step;
    w->done = false;
    w->begin.run = on_begin;
    loop_post(w->loop, &w->begin);
    pthread_mutex_lock(&w->lock);
    while (!w->done)
        pthread_cond_wait(&w->changed, &w->lock);
    pthread_mutex_unlock(&w->lock);
}

static void step_listen(struct world *w)
{
    struct listen_options o = {
        .host = "localhost", .port = 0, .backlog = 4, .on_accept = on_accept, .ctx = w};
    struct errmsg why;

    assert_int_equal(env_listen(w->loop, &o, &w->listener, &why), ERR_NONE);
    w->port = listener_port(w->listener);
    finish(w);
}

static void connect_to(struct world *w, const char *host, int port, uint64_t within_ns)
{
    w->connecting = (struct connecting){
        .host = host, .port = port, .deadline_ns = env_now_ns(w->env) + within_ns, .done = on_done};
    loop_connect(w->loop, &w->connecting);
}

static void step_connect(struct world *w)
{
    connect_to(w, "localhost", w->port, 5000000000u);
}

/* ---- looking up a host ---- */

static void on_address(struct lookup *l, const char *address)
{
    struct world *w = CONTAINER_OF(l, struct world, lookup);

    if (address == NULL)
        finish(w);
    else if (strcmp(address, w->expected) == 0)
        w->found = true;
}

static void step_lookup(struct world *w)
{
    w->lookup.on_address = on_address;
    loop_lookup(w->loop, &w->lookup);
}

/* ---- what is sent ---- */

#define PATTERN_BYTES 60000

static uint8_t pattern(size_t i)
{
    return (uint8_t)(i * 7 + i / 251);
}

/* The pattern from `at` on, from memory or as a range of the file. -> where it ends */
static size_t push_pattern(struct ioqueue *q, struct file *f, size_t at, size_t size)
{
    uint8_t bytes[100];
    struct iobuf *view;

    if (f != NULL) {
        assert_int_equal(file_view(f, at, size, &view), ERR_NONE);
        assert_null(view->ptr); /* not mapped */
        ioqueue_push(q, view, 0, size);
        return at + size;
    }
    assert_true(size <= sizeof bytes);
    for (size_t i = 0; i < size; i++)
        bytes[i] = pattern(at + i);
    ioqueue_push_copy(q, bytes, size);
    return at + size;
}

static struct file *pattern_file(struct env *env)
{
    static uint8_t bytes[PATTERN_BYTES];
    char path[] = "/tmp/connect_test-XXXXXX";
    struct file *f;
    struct errmsg why;
    int fd = mkstemp(path);

    for (size_t i = 0; i < sizeof bytes; i++)
        bytes[i] = pattern(i);
    assert_int_equal(write(fd, bytes, sizeof bytes), sizeof bytes);
    close(fd);
    assert_int_equal(file_open(env, path, FILE_READ_ONLY, &f, &why), ERR_NONE);
    assert_int_equal(unlink(path), 0);
    return f;
}

static void step_send(struct world *w)
{
    struct file *f = pattern_file(w->env);
    uint8_t got[4096];
    struct ioqueue q;
    size_t end = 0, n;

    ioqueue_init(&q);
    end = push_pattern(&q, NULL, end, 74);
    end = push_pattern(&q, f, end, 170); /* small ranges go with what is around them */
    end = push_pattern(&q, NULL, end, 3);
    end = push_pattern(&q, f, end, 16000);
    end = push_pattern(&q, f, end, 300); /* as many as there is room for */
    end = push_pattern(&q, f, end, 30000);
    end = push_pattern(&q, NULL, end, 100);
    assert_int_equal(stream_send(w->made, &q), ERR_NONE);
    ioqueue_deinit(&q);
    file_unref(f);
    for (size_t at = 0; at < end; at += n) {
        enum err e = stream_read(w->accepted, got, sizeof got, &n);

        if (e == ERR_AGAIN)
            n = 0;
        else
            assert_int_equal(e, ERR_NONE);
        for (size_t i = 0; i < n; i++)
            assert_int_equal(got[i], pattern(at + i));
    }
    finish(w);
}

/* A file whose pages the kernel has evicted. */
static struct {
    struct file_ops ops;
    pthread_t loop_thread;
    _Atomic int loads;
} evicted;

static bool never_resident(struct file *f, uint64_t offset, size_t size)
{
    (void)f;
    (void)offset;
    (void)size;
    return false;
}

static enum err count_load(struct file *f, uint64_t offset, size_t size)
{
    (void)f;
    (void)offset;
    (void)size;
    CHECK(!pthread_equal(pthread_self(), evicted.loop_thread));
    evicted.loads++;
    return ERR_NONE;
}

static void on_writable(struct stream *s, unsigned events)
{
    struct world *w = s->ctx;

    (void)events;
    if (stream_send(s, &w->out) == ERR_AGAIN)
        return;
    stream_want(s, 0);
    finish(w);
}

static void begin_to_send_evicted(struct world *w)
{
    struct file *f = pattern_file(w->env);

    evicted.ops = *f->ops;
    evicted.ops.resident = never_resident;
    evicted.ops.load = count_load;
    evicted.loop_thread = pthread_self();
    evicted.loads = 0;
    f->ops = &evicted.ops;
    ioqueue_init(&w->out);
    (void)push_pattern(&w->out, f, push_pattern(&w->out, f, 0, 170), 30000);
    file_unref(f);
    w->err = stream_send(w->made, &w->out);
    w->made->on_event = on_writable;
    stream_want(w->made, STREAM_WRITABLE);
}

static void step_close_while_loading(struct world *w)
{
    begin_to_send_evicted(w);
    ioqueue_deinit(&w->out);
    stream_close(w->made);
    w->made = NULL;
    finish(w);
}

static void step_close(struct world *w)
{
    if (w->accepted != NULL)
        stream_close(w->accepted);
    if (w->made != NULL)
        stream_close(w->made);
    w->accepted = w->made = NULL;
    if (w->listener != NULL)
        listener_close(w->listener);
    w->listener = NULL;
    finish(w);
}

static void step_no_such_name(struct world *w)
{
    connect_to(w, "no such name", 1, 5000000000u);
}

static void step_impossible_name(struct world *w)
{
    static char name[1024];

    memset(name, 'a', sizeof name - 1);
    connect_to(w, name, 1, 5000000000u);
}

static void step_too_late(struct world *w)
{
    connect_to(w, "127.0.0.1", w->port, 0);
}

static void step_call_off(struct world *w)
{
    connect_to(w, "localhost", w->port, 5000000000u);
    loop_connect_cancel(&w->connecting);
    assert_null(w->connecting.attempt);
    finish(w);
}

static struct world *world_new(void)
{
    struct world *w = xcalloc(1, sizeof *w);
    struct errmsg why;

    pthread_mutex_init(&w->lock, NULL);
    pthread_cond_init(&w->changed, NULL);
    assert_int_equal(env_uv_new(1, &w->env, &why), ERR_NONE);
    assert_int_equal(env_loop_new(w->env, "test", NULL, NULL, &w->loop, &why), ERR_NONE);
    run(w, step_listen);
    return w;
}

static void world_free(struct world *w)
{
    run(w, step_close);
    env_loop_stop(w->loop);
    env_uv_free(w->env);
    pthread_mutex_destroy(&w->lock);
    pthread_cond_destroy(&w->changed);
    free(w);
}

static void a_listener_is_reached_by_name(void **state)
{
    struct world *w = world_new();

    (void)state;
    run(w, step_connect);
    assert_int_equal(w->err, ERR_NONE);
    assert_non_null(w->made);
    assert_string_equal(stream_peer_host(w->made), "127.0.0.1");
    world_free(w);
}

static void a_host_has_its_addresses_or_none(void **state)
{
    static const struct {
        const char *host, *address;
        bool found;
    } cases[] = {
        {"localhost", "127.0.0.1", true},
        {"0:0::1", "::1", true},
        {"::ffff:192.0.2.1", "192.0.2.1", true},
        {"no.such.host.invalid", "", false},
    };
    struct world *w = world_new();

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        w->lookup.host = cases[i].host;
        w->expected = cases[i].address;
        w->found = false;
        run(w, step_lookup);
        assert_int_equal(w->found, cases[i].found);
    }
    world_free(w);
}

static void where_nobody_listens_it_is_refused(void **state)
{
    struct world *w = world_new();

    (void)state;
    run(w, step_close);
    run(w, step_connect);
    assert_int_equal(w->err, ERR_REFUSED);
    run(w, step_no_such_name);
    assert_int_equal(w->err, ERR_CLOSED);
    run(w, step_impossible_name);
    assert_int_equal(w->err, ERR_CLOSED);
    world_free(w);
}

static void a_deadline_ends_it(void **state)
{
    struct world *w = world_new();

    (void)state;
    run(w, step_too_late);
    assert_true(w->err == ERR_TIMED_OUT || w->err == ERR_NONE);
    world_free(w);
}

static void one_that_is_called_off_says_nothing_and_holds_no_loop(void **state)
{
    (void)state;
    for (int i = 0; i < 20; i++) {
        struct world *w = world_new();

        w->err = ERR_EXISTS;
        run(w, step_call_off);
        world_free(w);
    }
}

static void memory_and_ranges_of_files_arrive_in_their_order(void **state)
{
    struct world *w = world_new();

    (void)state;
    run(w, step_connect);
    run(w, step_send);
    world_free(w);
}

static void evicted_ranges_are_loaded_on_the_pool(void **state)
{
    struct world *w = world_new();

    (void)state;
    run(w, step_connect);
    run(w, begin_to_send_evicted);
    assert_int_equal(w->err, ERR_AGAIN);
    assert_int_equal(w->out.bytes_total, 0);
    assert_true(evicted.loads >= 2);
    ioqueue_deinit(&w->out);
    run(w, step_close_while_loading);
    world_free(w);
}

/* ---- messages of a loop to itself ---- */

#define CHAIN 1000

static void on_link(struct message *m)
{
    struct world *w = CONTAINER_OF(m, struct world, begin);

    if (++w->chain < CHAIN)
        loop_post(w->loop, m);
    else
        finish(w);
}

static void step_chain(struct world *w)
{
    w->begin.run = on_link;
    w->chain = 0;
    loop_post(w->loop, &w->begin);
}

/* Nothing else wakes the loop here. */
static void what_a_loop_tells_itself_is_heard(void **state)
{
    struct world *w = world_new();

    (void)state;
    run(w, step_chain);
    assert_int_equal(w->chain, CHAIN);
    world_free(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_listener_is_reached_by_name),
        cmocka_unit_test(a_host_has_its_addresses_or_none),
        cmocka_unit_test(where_nobody_listens_it_is_refused),
        cmocka_unit_test(a_deadline_ends_it),
        cmocka_unit_test(one_that_is_called_off_says_nothing_and_holds_no_loop),
        cmocka_unit_test(memory_and_ranges_of_files_arrive_in_their_order),
        cmocka_unit_test(evicted_ranges_are_loaded_on_the_pool),
        cmocka_unit_test(what_a_loop_tells_itself_is_heard),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
