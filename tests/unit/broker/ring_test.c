/* struct stream_batch on io_uring, over pairs of local sockets. The tests are skipped where the
 * kernel does not permit io_uring. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "broker/os/env_uv_ring.h"

struct pair {
    struct stream stream;
    int fd, peer; /* both block, so a call that waited would hang the test */
    bool is_tls;
    struct ioqueue out;
};

struct fixture {
    struct stream_batch *batch; /* NULL: there is no io_uring */
    struct pair pairs[STREAM_BATCH_MAX];
    struct stream_transfer transfers[STREAM_BATCH_MAX];
};

static int socket_of(const struct stream *s)
{
    const struct pair *p = s->ctx;

    return p->is_tls ? -1 : p->fd;
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    struct errmsg why;

    if (env_uv_ring_new_for(socket_of, &f->batch, &why) != ERR_NONE)
        print_message("%s\n", why.text);
    for (int i = 0; i < STREAM_BATCH_MAX; i++) {
        struct pair *p = &f->pairs[i];
        int fds[2];

        assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
        *p = (struct pair){.stream.ctx = p, .fd = fds[0], .peer = fds[1]};
        ioqueue_init(&p->out);
        f->transfers[i] = (struct stream_transfer){.stream = &p->stream, .out = &p->out};
    }
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < STREAM_BATCH_MAX; i++) {
        close(f->pairs[i].fd);
        close(f->pairs[i].peer);
        ioqueue_deinit(&f->pairs[i].out);
    }
    if (f->batch != NULL)
        f->batch->destroy(f->batch);
    free(f);
    return 0;
}

static struct fixture *fixture_or_skip(void **state)
{
    struct fixture *f = *state;

    if (f->batch == NULL)
        skip();
    return f;
}

static void push_slice(struct pair *p, const void *bytes, size_t size)
{
    struct iobuf *b = iobuf_new(size);

    memcpy(iobuf_bytes(b), bytes, size);
    ioqueue_push(&p->out, b, 0, size);
}

/* The counts vary, so that both queues wrap around at different places. */
static void each_stream_gets_its_own_bytes(void **state)
{
    struct fixture *f = fixture_or_skip(state);

    for (int count = 2; count <= STREAM_BATCH_MAX; count++) {
        for (int i = 0; i < count; i++) {
            const uint8_t sent[] = {(uint8_t)count, (uint8_t)i, 7};

            assert_int_equal(write(f->pairs[i].peer, sent, sizeof sent), sizeof sent);
        }
        f->batch->receive(f->batch, f->transfers, count);
        for (int i = 0; i < count; i++) {
            size_t first = 1 + (size_t)i % 3;

            assert_int_equal(f->transfers[i].size, 3);
            push_slice(&f->pairs[i], f->transfers[i].in, first);
            if (first < 3)
                push_slice(&f->pairs[i], f->transfers[i].in + first, 3 - first);
        }
        f->batch->send(f->batch, f->transfers, count);
        for (int i = 0; i < count; i++) {
            const uint8_t expected[] = {(uint8_t)count, (uint8_t)i, 7};
            uint8_t found[8];

            assert_int_equal(f->pairs[i].out.bytes_total, 0);
            assert_int_equal(recv(f->pairs[i].peer, found, sizeof found, MSG_DONTWAIT), 3);
            assert_memory_equal(found, expected, 3);
        }
    }
}

static void a_receive_leaves_the_rest_in_the_socket(void **state)
{
    static const uint8_t large[STREAM_BATCH_BYTES + 5];
    struct fixture *f = fixture_or_skip(state);
    struct pair *ended = &f->pairs[1], *tls = &f->pairs[2], *busy = &f->pairs[3];
    uint8_t found[8];

    assert_int_equal(shutdown(ended->peer, SHUT_WR), 0);
    tls->is_tls = true;
    assert_int_equal(write(tls->peer, "x", 1), 1);
    assert_int_equal(write(busy->peer, large, sizeof large), sizeof large);
    f->batch->receive(f->batch, f->transfers, 4);
    for (int i = 0; i < 3; i++) /* the first peer has sent nothing */
        assert_int_equal(f->transfers[i].size, 0);
    assert_int_equal(f->transfers[3].size, STREAM_BATCH_BYTES);
    assert_int_equal(recv(ended->fd, found, sizeof found, MSG_DONTWAIT), 0);
    assert_int_equal(recv(tls->fd, found, sizeof found, MSG_DONTWAIT), 1);
    assert_int_equal(recv(busy->fd, found, sizeof found, MSG_DONTWAIT), 5);
}

static void what_cannot_be_sent_stays_in_the_queue(void **state)
{
    static const uint8_t filler[4096];
    struct fixture *f = fixture_or_skip(state);
    struct pair *full = &f->pairs[0], *gone = &f->pairs[1], *tls = &f->pairs[2];

    while (send(full->fd, filler, sizeof filler, MSG_DONTWAIT) > 0)
        continue;
    assert_int_equal(shutdown(gone->peer, SHUT_RDWR), 0);
    tls->is_tls = true;
    for (int i = 0; i < 4; i++)
        push_slice(&f->pairs[i], "abc", 3);
    f->batch->send(f->batch, f->transfers, 4);
    for (int i = 0; i < 4; i++)
        assert_int_equal(f->pairs[i].out.bytes_total, i < 3 ? 3 : 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(each_stream_gets_its_own_bytes, setup, teardown),
        cmocka_unit_test_setup_teardown(a_receive_leaves_the_rest_in_the_socket, setup, teardown),
        cmocka_unit_test_setup_teardown(what_cannot_be_sent_stays_in_the_queue, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
