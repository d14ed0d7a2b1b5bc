/* A relay echoes a client's bytes, while its socket moves between two real threads. */
#include "raft-meta/transport/relay.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>
#include <arpa/inet.h>
#include <poll.h>
#include <semaphore.h>
#include <sys/socket.h>
#include <unistd.h>

#include "broker/os/env_uv.h"

#define TOTAL_BYTES (32 * RELAY_BYTES_MAX)
#define PIECE_BYTES 50000
#define WAIT_MS     60000

/* Everything but `ended` belongs to the home loop, once that has started. */
struct echo {
    struct loop *loop;
    struct listener *listener;
    int port;
    struct relays *relays;
    struct ioqueue out;
    unsigned reads;
    struct message finish;
    sem_t ended;
};

static void on_finish(struct message *m)
{
    struct echo *e = CONTAINER_OF(m, struct echo, finish);

    if (relays_are_busy(e->relays)) {
        loop_post(e->loop, m);
        return;
    }
    relays_free(e->relays);
    listener_close(e->listener);
    ioqueue_deinit(&e->out);
    sem_post(&e->ended);
}

/* It reads only when it has sent everything, so a client that does not read fills both queues. */
static void on_event(struct stream *s, unsigned events)
{
    struct echo *e = s->ctx;
    uint8_t bytes[PIECE_BYTES];
    size_t size = 0;
    enum err error =
        e->out.bytes_total == 0 ? stream_read(s, bytes, sizeof bytes, &size) : ERR_AGAIN;

    (void)events;
    ioqueue_push_copy(&e->out, bytes, size);
    if (error == ERR_CLOSED || stream_send(s, &e->out) == ERR_CLOSED) {
        stream_close(s);
        loop_post(e->loop, &e->finish);
        return;
    }
    s = relay_move(e->relays, s, ++e->reads % 8 < 5);
    stream_want(s, e->out.bytes_total > 0 ? STREAM_WRITABLE : STREAM_READABLE);
}

static void on_accept(void *ctx, struct stream *s)
{
    struct echo *e = ctx;

    stream_attach(s, e->loop, on_event, e);
    stream_want(relay_move(e->relays, s, true), STREAM_READABLE);
}

static void on_start(struct loop *loop, void *ctx)
{
    struct echo *e = ctx;
    struct listen_options o = {.host = "127.0.0.1", .backlog = 1, .on_accept = on_accept, .ctx = e};
    struct errmsg why;

    CHECK(env_listen(loop, &o, &e->listener, &why) == ERR_NONE);
    e->port = listener_port(e->listener);
    e->relays = relays_new(loop, NULL, NULL, env_uv_stream_detach);
}

static uint8_t byte_at(size_t offset)
{
    return (uint8_t)(offset ^ offset >> 8 ^ offset >> 16);
}

/* The client writes for as long as it can, and reads only when it cannot. */
static void exchange(int fd)
{
    uint8_t bytes[PIECE_BYTES];

    for (size_t sent = 0, received = 0; received < TOTAL_BYTES;) {
        struct pollfd p = {.fd = fd, .events = sent < TOTAL_BYTES ? POLLIN | POLLOUT : POLLIN};

        assert_int_equal(poll(&p, 1, WAIT_MS), 1);
        if ((p.revents & POLLOUT) != 0) {
            size_t size = MIN(sizeof bytes, TOTAL_BYTES - sent);

            for (size_t i = 0; i < size; i++)
                bytes[i] = byte_at(sent + i);
            sent += (size_t)MAX(send(fd, bytes, size, MSG_DONTWAIT), (ssize_t)0);
            continue;
        }

        ssize_t size = recv(fd, bytes, sizeof bytes, 0);

        assert_true(size > 0);
        for (ssize_t i = 0; i < size; i++)
            assert_int_equal(bytes[i], byte_at(received++));
    }
}

static void bytes_keep_their_order_while_the_socket_moves(void **state)
{
    struct echo e = {.finish.run = on_finish};
    struct errmsg why;
    struct env *env;
    (void)state;

    assert_int_equal(sem_init(&e.ended, 0, 0), 0);
    assert_int_equal(env_uv_new(2, &env, &why), ERR_NONE);
    assert_int_equal(env_loop_new(env, "home", on_start, &e, &e.loop, &why), ERR_NONE);

    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)e.port),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0), buffer_bytes = 64 << 10;

    assert_true(fd >= 0);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &buffer_bytes, sizeof buffer_bytes), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&address, sizeof address), 0);
    exchange(fd);
    close(fd);
    assert_int_equal(sem_wait(&e.ended), 0);
    env_loop_stop(e.loop);
    env_uv_free(env);
    sem_destroy(&e.ended);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bytes_keep_their_order_while_the_socket_moves),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
