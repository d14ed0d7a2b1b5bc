/* bench/load/raw_client.h -- Kafka's requests over sockets, for programs that make load.
 *
 * Whatever goes wrong ends the program with exit code 1: a figure from a broken run is none.
 */
#ifndef FLUXMQ_BENCH_RAW_CLIENT_H
#define FLUXMQ_BENCH_RAW_CLIENT_H

#include "protocol/wire/api.h"

_Noreturn void fail(const char *fmt, ...) PRINTF(1, 2);
uint64_t now_us(void); /* monotonic */
void sort_times(uint32_t *us, size_t count);

/* `host` is an IPv4 address. -> the socket */
int dial(const char *host, int port);
void send_request(int fd, int16_t api_key, int16_t version, const void *body);
/* A frame without its length. The answer points into the frame and the arena. */
void *read_answer(struct arena *a, int16_t api_key, int16_t version, const uint8_t *frame,
                  size_t size);
/* Waits for an answer. */
void *receive(struct arena *a, int fd, int16_t api_key, int16_t version);
/* Sends, and waits for the answer. */
void *ask(struct arena *a, int fd, int16_t api_key, int16_t version, const void *body);

#endif
