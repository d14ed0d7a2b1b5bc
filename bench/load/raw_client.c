#include "bench/load/raw_client.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>

#include "bench/load/transport.h"
#include "protocol/wire/frame.h"

void fail(const char *fmt, ...)
{
    va_list args;

    fprintf(stderr, "%s: ", program_invocation_short_name);
    va_start(args, fmt);
    vfprintf(stderr, fmt, args);
    va_end(args);
    fputc('\n', stderr);
    exit(1);
}

uint64_t now_us(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000u + (uint64_t)t.tv_nsec / 1000u;
}

static int by_time(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return (x > y) - (x < y);
}

void sort_times(uint32_t *us, size_t count)
{
    qsort(us, count, sizeof *us, by_time);
}

int dial(const char *host, int port)
{
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;

    if (inet_pton(AF_INET, host, &a.sin_addr) != 1 ||
        connect(fd, (struct sockaddr *)&a, sizeof a) != 0)
        fail("cannot connect to %s:%d", host, port);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    transport_start(fd);
    return fd;
}

void send_request(int fd, int16_t api_key, int16_t version, const void *body)
{
    struct ioqueue out;
    uint8_t *bytes;
    size_t size = 0;

    ioqueue_init(&out);
    if (request_encode(api_find(api_key), version, 1, STR_LIT("bench"), body, &out) != ERR_NONE)
        fail("a request that cannot be encoded");
    bytes = xmalloc(out.bytes_total);
    for (size_t i = 0; i < out.count; i++) {
        const struct ioslice *s = ioqueue_at(&out, i);

        memcpy(bytes + size, s->buf->ptr + s->offset, s->len);
        size += s->len;
    }
    transport_send(fd, bytes, size);
    free(bytes);
    ioqueue_deinit(&out);
}

void *read_answer(struct arena *a, int16_t api_key, int16_t version, const uint8_t *frame,
                  size_t size)
{
    const struct api_desc *api = api_find(api_key);
    void *body = arena_alloc(a, api->response->size);
    size_t header, used;
    int32_t id;

    if (response_header_read(api, version, frame, size, &id, &header) != ERR_NONE ||
        codec_decode(api->response, version, frame + header, size - header, a, body, &used) !=
            ERR_NONE)
        fail("an answer that cannot be decoded");
    return body;
}

void *receive(struct arena *a, int fd, int16_t api_key, int16_t version)
{
    uint8_t length[4], *frame;

    transport_receive(fd, length, 4);
    frame = arena_alloc(a, load_be32(length));
    transport_receive(fd, frame, load_be32(length));
    return read_answer(a, api_key, version, frame, load_be32(length));
}

void *ask(struct arena *a, int fd, int16_t api_key, int16_t version, const void *body)
{
    send_request(fd, api_key, version, body);
    return receive(a, fd, api_key, version);
}
