/* delay_line.c -- carries IPv4 packets between TUN devices, each after the same delay.
 *
 *   delay_line MICROSECONDS ADDRESS DESCRIPTOR [ADDRESS DESCRIPTOR]...
 *
 * A packet goes to the inherited descriptor of its destination address. The order is kept. While
 * the queue is full, packets wait in the devices. The program runs until it is killed. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <malloc.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define DEVICES_MAX        16
#define PACKETS_MAX        4096
#define PACKET_BYTES_MAX   65536
#define IPV4_HEADER_BYTES  20
#define DESTINATION_OFFSET 16

struct packet {
    int64_t due_ns;
    size_t size;
    uint8_t *bytes;
};

struct line {
    int64_t delay_ns;
    nfds_t device_count;
    struct pollfd devices[DEVICES_MAX];
    struct in_addr addresses[DEVICES_MAX];
    struct packet queue[PACKETS_MAX]; /* a ring */
    size_t first, count;
};

static int64_t now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000000000 + t.tv_nsec;
}

static void receive(struct line *l, int fd)
{
    while (l->count < PACKETS_MAX) {
        uint8_t *bytes = malloc(PACKET_BYTES_MAX);
        ssize_t size = bytes != NULL ? read(fd, bytes, PACKET_BYTES_MAX) : -1;

        if (size < IPV4_HEADER_BYTES || bytes[0] >> 4 != 4) {
            free(bytes);
            return;
        }
        l->queue[(l->first + l->count++) % PACKETS_MAX] =
            (struct packet){now_ns() + l->delay_ns, (size_t)size, bytes};
    }
}

static void deliver_first(struct line *l)
{
    struct packet *p = &l->queue[l->first];

    for (nfds_t i = 0; i < l->device_count; i++) {
        if (memcmp(p->bytes + DESTINATION_OFFSET, &l->addresses[i], sizeof l->addresses[i]) == 0 &&
            write(l->devices[i].fd, p->bytes, p->size) < 0)
            perror("delay_line: a packet was dropped");
    }
    free(p->bytes);
    l->first = (l->first + 1) % PACKETS_MAX;
    l->count--;
}

static void carry(struct line *l)
{
    int64_t wait_ns = 0;

    while (l->count > 0 && (wait_ns = l->queue[l->first].due_ns - now_ns()) <= 0)
        deliver_first(l);

    struct timespec wait = {.tv_sec = wait_ns / 1000000000, .tv_nsec = wait_ns % 1000000000};
    nfds_t watched = l->count < PACKETS_MAX ? l->device_count : 0;

    if (ppoll(l->devices, watched, l->count > 0 ? &wait : NULL, NULL) <= 0)
        return;
    for (nfds_t i = 0; i < watched; i++) {
        if (l->devices[i].revents != 0)
            receive(l, l->devices[i].fd);
    }
}

int main(int argc, char **argv)
{
    struct line l = {.device_count = 0};

    if (argc < 4 || argc % 2 != 0 || argc > 2 + 2 * DEVICES_MAX) {
        fputs("usage: delay_line MICROSECONDS ADDRESS DESCRIPTOR [ADDRESS DESCRIPTOR]...\n",
              stderr);
        return 2;
    }
    /* Otherwise the heap shrinks whenever the queue is empty, and each packet costs page faults. */
    (void)mallopt(M_TRIM_THRESHOLD, PACKETS_MAX * PACKET_BYTES_MAX);
    l.delay_ns = strtol(argv[1], NULL, 10) * 1000;
    for (int i = 2; i < argc; i += 2) {
        l.addresses[l.device_count].s_addr = inet_addr(argv[i]);
        l.devices[l.device_count++] =
            (struct pollfd){.fd = (int)strtol(argv[i + 1], NULL, 10), .events = POLLIN};
    }
    for (;;)
        carry(&l);
}
