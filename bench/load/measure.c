#include "bench/load/measure.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>

#include "bench/load/raw_client.h"

static int64_t number_of(const char *text)
{
    char *end;
    int64_t number = strtoll(text, &end, 10);

    if (end == text || *end != '\0')
        fail("%s is not a number", text);
    return number;
}

void apply_setting(const struct setting *settings, const char *word)
{
    for (const struct setting *s = settings; s->name != NULL; s++) {
        size_t length = strlen(s->name);

        if (strncmp(word, s->name, length) == 0 && word[length] == '=') {
            *s->value = number_of(word + length + 1);
            return;
        }
    }
    fail("%s is not a known setting", word);
}

int split_ports(char *list, const char *ports[PORTS_MAX])
{
    int count = 0;

    do {
        if (count == PORTS_MAX)
            fail("there are more than %d ports", PORTS_MAX);
        ports[count++] = strsep(&list, ",");
    } while (list != NULL);
    return count;
}

int dial_loopback(const char *port)
{
    struct timeval limit = {.tv_sec = 60};
    int fd = dial("127.0.0.1", (int)number_of(port));

    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
    return fd;
}

void latencies_add(struct latencies *l, uint64_t us)
{
    if (l->count == l->capacity) {
        l->capacity = l->capacity * 2 + 65536;
        l->us = xrealloc(l->us, l->capacity * sizeof *l->us);
    }
    l->us[l->count++] = (uint32_t)us;
}

void latencies_finish(struct latencies *l)
{
    if (l->count > 0) {
        sort_times(l->us, l->count);
        printf(", \"p50_us\": %u, \"p99_us\": %u, \"p999_us\": %u, \"max_us\": %u",
               l->us[l->count / 2], l->us[l->count * 99 / 100], l->us[l->count * 999 / 1000],
               l->us[l->count - 1]);
    }
    free(l->us);
    *l = (struct latencies){0};
}
