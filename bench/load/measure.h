/* bench/load/measure.h -- the options and the latency percentiles of the suite's raw clients. */
#ifndef FLUXMQ_BENCH_MEASURE_H
#define FLUXMQ_BENCH_MEASURE_H

#include <stddef.h>
#include <stdint.h>

struct setting {
    const char *name; /* NULL ends a list */
    int64_t *value;
};

/* Applies one word of the form NAME=NUMBER. Any other word ends the program. */
void apply_setting(const struct setting *settings, const char *word);
#define PORTS_MAX 16
/* Splits PORT[,PORT]... in place, and returns the number of ports. */
int split_ports(char *list, const char *ports[PORTS_MAX]);
/* Connects to a port on 127.0.0.1. A read that waits for a minute fails. Returns the socket. */
int dial_loopback(const char *port);

struct latencies {
    uint32_t *us;
    size_t count, capacity;
};

void latencies_add(struct latencies *l, uint64_t us);
/* Prints the percentiles as further members of a JSON object, if there are any, and frees them. */
void latencies_finish(struct latencies *l);

#endif
