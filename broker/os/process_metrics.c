#include "broker/os/process_metrics.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "protocol/base/metric_set.h"

enum {
    CPU,
    RESIDENT,
    ANONYMOUS,
    VIRTUAL,
    THREADS,
    OPEN_FDS,
    MAX_FDS,
    START_TIME,
    DISK_READ,
    DISK_WRITE,
    METRICS,
};

/* The two disk figures only grow, but Kafka exports them as gauges. */
static const struct metric_description descriptions[METRICS] = {
    [CPU] = {METRIC_COUNTER, "process_cpu_seconds_total", "User and system CPU time"},
    [RESIDENT] = {METRIC_GAUGE, "process_resident_memory_bytes",
                  "Resident memory, including mapped pages of the logs"},
    [ANONYMOUS] = {METRIC_GAUGE, "process_resident_memory_anon_bytes",
                   "Resident memory without mapped files, which the kernel can reclaim"},
    [VIRTUAL] = {METRIC_GAUGE, "process_virtual_memory_bytes", "Size of the address space"},
    [THREADS] = {METRIC_GAUGE, "process_threads", "Threads of the process"},
    [OPEN_FDS] = {METRIC_GAUGE, "process_open_fds", "Open file descriptors"},
    [MAX_FDS] = {METRIC_GAUGE, "process_max_fds", "Limit on open file descriptors"},
    [START_TIME] = {METRIC_GAUGE, "process_start_time_seconds",
                    "When the process started, in seconds since 1970"},
    [DISK_READ] = {METRIC_GAUGE, "kafka_server_kafkaserver_linux_disk_read_bytes",
                   "Bytes that the process has read from storage"},
    [DISK_WRITE] = {METRIC_GAUGE, "kafka_server_kafkaserver_linux_disk_write_bytes",
                    "Bytes that the process has written to storage"},
};

/* The number after `label` on the first line that starts with it, or -1. */
static int64_t number_in(const char *path, const char *label)
{
    FILE *f = fopen(path, "re");
    char line[256];
    int64_t value = -1;

    if (f == NULL)
        return -1;
    while (value < 0 && fgets(line, sizeof line, f) != NULL) {
        if (strncmp(line, label, strlen(label)) == 0)
            value = strtoll(line + strlen(label), NULL, 10);
    }
    (void)fclose(f);
    return value;
}

static int64_t open_descriptors(void)
{
    struct stat s;
    int64_t count = -1; /* the listing includes its own descriptor */

    /* Since Linux 6.2 the size is the count. This needs no free descriptor. */
    if (stat("/proc/self/fd", &s) == 0 && s.st_size > 0)
        return s.st_size;

    DIR *d = opendir("/proc/self/fd");

    if (d == NULL)
        return -1;
    /* NOLINTNEXTLINE(concurrency-mt-unsafe): no other thread has this stream */
    for (const struct dirent *e; (e = readdir(d)) != NULL;)
        count += e->d_name[0] != '.';
    (void)closedir(d);
    return count;
}

/* Field 22 of /proc/self/stat, or -1. Field 2 is the program's name in parentheses. */
static int64_t start_ticks(void)
{
    FILE *f = fopen("/proc/self/stat", "re");
    char line[1024];

    if (f == NULL)
        return -1;

    const char *at = fgets(line, sizeof line, f) != NULL ? strrchr(line, ')') : NULL;

    (void)fclose(f);
    for (int field = 2; field < 22 && at != NULL; field++)
        at = strchr(at + 1, ' ');
    return at != NULL ? strtoll(at, NULL, 10) : -1;
}

static double seconds_of(struct timeval t)
{
    return (double)t.tv_sec + (double)t.tv_usec / 1e6;
}

static void write_known(struct metric_lines *out, int64_t value)
{
    if (value >= 0)
        metric_count(out, "", value);
}

static void collect(void *ctx, struct metric_lines *const *out)
{
    const char *status = "/proc/self/status";
    int64_t boot_s = number_in("/proc/stat", "btime "), ticks = start_ticks();
    struct rusage usage;
    struct rlimit limit;

    (void)ctx;
    if (getrusage(RUSAGE_SELF, &usage) == 0)
        metric_value(out[CPU], seconds_of(usage.ru_utime) + seconds_of(usage.ru_stime));
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0)
        metric_value(out[MAX_FDS], (double)limit.rlim_cur);
    if (boot_s >= 0 && ticks >= 0)
        metric_value(out[START_TIME],
                     (double)boot_s + (double)ticks / (double)sysconf(_SC_CLK_TCK));
    write_known(out[RESIDENT], number_in(status, "VmRSS:") * 1024);
    write_known(out[ANONYMOUS], number_in(status, "RssAnon:") * 1024);
    write_known(out[VIRTUAL], number_in(status, "VmSize:") * 1024);
    write_known(out[THREADS], number_in(status, "Threads:"));
    write_known(out[OPEN_FDS], open_descriptors());
    write_known(out[DISK_READ], number_in("/proc/self/io", "read_bytes:"));
    write_known(out[DISK_WRITE], number_in("/proc/self/io", "write_bytes:"));
}

void process_metrics_register(struct metrics *m)
{
    metrics_add_set(m, descriptions, METRICS, collect, NULL);
}
