#include "bench/floor/floor_stream.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <unistd.h>

#include "bench/floor/floor_log.h"

#define READ_SIZE     ((size_t)256 << 10)
#define LARGE_FRAME   (READ_SIZE / 4)
#define SLICES_MAX    256
#define SENDFILE_FROM ((size_t)32 << 10) /* For less, a copy is cheaper than another call. */

void floor_stream_init(struct floor_stream *s, int fd, struct floor_tls *tls)
{
    int on = 1;

    *s = (struct floor_stream){
        .fd = fd, .tls = tls, .input = xmalloc(FLOOR_FRAME_MAX + 2 * READ_SIZE)};
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    CHECK(fcntl(fd, F_SETFL, O_NONBLOCK) == 0);
}

void floor_stream_deinit(struct floor_stream *s)
{
    if (s->tls != NULL)
        floor_tls_free(s->tls);
    close(s->fd);
    ioqueue_deinit(&s->output);
    free(s->input);
}

/* A large frame is read up to its end and no further, so that it is never moved in the buffer. */
static size_t rest_of_large_frame(const struct floor_stream *s)
{
    size_t size = s->input_end - s->input_at;
    size_t frame = size >= 4 ? 4 + (size_t)load_be32(s->input + s->input_at) : 0;

    return frame > LARGE_FRAME ? frame - size : 0;
}

static size_t next_read_size(const struct floor_stream *s)
{
    size_t rest = rest_of_large_frame(s);

    return rest > 0 ? rest : READ_SIZE;
}

static bool take_frames(struct floor_stream *s, size_t added, floor_frame_handler *handle,
                        void *context)
{
    s->input_end += added;
    while (s->input_end - s->input_at >= 4) {
        size_t size = load_be32(s->input + s->input_at);

        if (size > FLOOR_FRAME_MAX)
            return false;
        if (s->input_end - s->input_at - 4 < size)
            break;
        if (!handle(context, s->input + s->input_at + 4, size))
            return false;
        s->input_at += 4 + size;
    }
    if (s->input_at > 0 && rest_of_large_frame(s) == 0) {
        s->input_end -= s->input_at;
        memmove(s->input, s->input + s->input_at, s->input_end);
        s->input_at = 0;
    }
    return true;
}

bool floor_stream_receive(struct floor_stream *s, floor_frame_handler *handle, void *context)
{
    ssize_t n = s->tls != NULL ? floor_tls_receive(s->tls)
                               : recv(s->fd, s->input + s->input_end, next_read_size(s), 0);

    if (n <= 0)
        return n < 0 && errno == EAGAIN;
    if (s->tls == NULL)
        return take_frames(s, (size_t)n, handle, context);
    while ((n = floor_tls_decrypt(s->tls, s->input + s->input_end, next_read_size(s))) > 0)
        if (!take_frames(s, (size_t)n, handle, context))
            return false;
    return n == 0;
}

static bool needs_sendfile(const struct ioslice *slice)
{
    return slice->len >= SENDFILE_FROM && floor_log_fd_of(slice->buf) >= 0;
}

static ssize_t send_front(const struct floor_stream *s, size_t left)
{
    const struct ioslice *slice = ioqueue_at(&s->output, 0);
    struct iovec slices[SLICES_MAX];
    struct msghdr message = {.msg_iov = slices};

    if (needs_sendfile(slice)) {
        off_t position = (off_t)slice->offset;

        return sendfile(s->fd, floor_log_fd_of(slice->buf), &position, slice->len);
    }
    while (left > 0) {
        slice = ioqueue_at(&s->output, message.msg_iovlen);
        if (needs_sendfile(slice) || message.msg_iovlen == SLICES_MAX)
            return sendmsg(s->fd, &message, MSG_MORE);
        slices[message.msg_iovlen] = (struct iovec){
            (void *)(uintptr_t)(slice->buf->ptr + slice->offset), MIN(slice->len, left)};
        left -= slices[message.msg_iovlen++].iov_len;
    }
    return message.msg_iovlen == 1 ? send(s->fd, slices->iov_base, slices->iov_len, 0)
                                   : sendmsg(s->fd, &message, 0);
}

static int send_plaintext(struct floor_stream *s, size_t left)
{
    while (left > 0) {
        ssize_t n = send_front(s, left);

        if (n <= 0)
            return n < 0 ? errno : EIO;
        ioqueue_consume(&s->output, (size_t)n);
        left -= (size_t)n;
    }
    return 0;
}

int floor_stream_send(struct floor_stream *s, size_t size)
{
    size_t before = s->output.bytes_total;
    int error = s->tls != NULL ? floor_tls_send(s->tls, &s->output, size) : send_plaintext(s, size);

    s->sent += before - s->output.bytes_total;
    return error;
}
