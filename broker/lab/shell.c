#include "broker/lab/shell.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "protocol/base/utf8.h"

#define TAIL_BYTES  300
#define CHUNK_BYTES 65536
#define POLL_MS     5
#define DRAIN_MS    1000 /* a daemon that has left the session may keep writing */

struct streams {
    struct pollfd fds[2]; /* standard output and error; -1 after their ends */
    struct buffer *output;
    char tail[TAIL_BYTES];
    size_t tail_size;
};

static void keep_tail(struct streams *s, const char *text, size_t size)
{
    size_t added = MIN(size, sizeof s->tail), kept = MIN(s->tail_size, sizeof s->tail - added);

    memmove(s->tail, s->tail + s->tail_size - kept, kept);
    memcpy(s->tail + kept, text + size - added, added);
    s->tail_size = kept + added;
}

/* Returns whether a stream had anything. */
static bool pump(struct streams *s, int wait_ms)
{
    char chunk[CHUNK_BYTES];

    if (poll(s->fds, 2, wait_ms) <= 0)
        return false;
    for (int i = 0; i < 2; i++) {
        if (s->fds[i].revents == 0)
            continue;

        ssize_t size = TEMP_FAILURE_RETRY(read(s->fds[i].fd, chunk, sizeof chunk));

        if (size <= 0) {
            close(s->fds[i].fd);
            s->fds[i].fd = -1;
        } else if (i == 0) {
            buffer_add(s->output, chunk, (size_t)size);
        } else {
            keep_tail(s, chunk, (size_t)size);
        }
    }
    return true;
}

static bool start(const struct shell *s, const struct shell_job *job, struct process *p,
                  struct streams *streams, struct errmsg *why)
{
    const char *argv[] = {"/bin/sh", "-c", job->command, NULL};
    int output[2] = {-1, -1}, errors[2] = {-1, -1}, null = open("/dev/null", O_RDONLY | O_CLOEXEC);
    bool is_started = null >= 0 && pipe2(output, O_CLOEXEC) == 0 && pipe2(errors, O_CLOEXEC) == 0;
    struct process_options o = {argv, s->variables, .input = null, .output = output[1],
                                .errors = errors[1]};

    if (is_started)
        is_started = process_start(p, &o, why);
    else
        errmsg_set(why, "cannot run %s: %s", job->flag, strerror(errno));

    const int passed[] = {null, output[1], errors[1]};

    for (size_t i = 0; i < ARRAY_COUNT(passed); i++)
        if (passed[i] >= 0)
            close(passed[i]);
    streams->fds[0] = (struct pollfd){output[0], POLLIN, 0};
    streams->fds[1] = (struct pollfd){errors[0], POLLIN, 0};
    return is_started;
}

/* The tail becomes one line. */
static void add_tail(struct streams *s, struct errmsg *why)
{
    struct errmsg what = *why;

    for (size_t i = 0; i < s->tail_size; i++)
        if ((unsigned char)s->tail[i] < ' ')
            s->tail[i] = ' ';
    while (s->tail_size > 0 && s->tail[s->tail_size - 1] == ' ')
        s->tail_size--;

    char shown[TAIL_BYTES + 64];

    utf8_escape((struct str){s->tail, (int32_t)s->tail_size}, UTF8_PLAIN, shown, sizeof shown);
    if (s->tail_size > 0)
        errmsg_set(why, "%s; its standard error ends with: %s", what.text, shown);
}

static bool await_end(struct shell_job *job, struct process *p, struct streams *s,
                      struct errmsg *why)
{
    int64_t end_ms = clock_now_ms() + job->limit_ms;
    /* After a signal, a lab that is up still writes its report. */
    bool was_interrupted = interrupt_is_pending();

    while (!(job->has_exited = process_reap(p)) && !job->output->overflowed &&
           clock_now_ms() < end_ms && interrupt_is_pending() == was_interrupted)
        pump(s, POLL_MS);
    process_end(p, 0);
    for (int64_t last_ms = clock_now_ms() + DRAIN_MS; pump(s, 0) && clock_now_ms() < last_ms;)
        continue;
    if (job->output->overflowed)
        errmsg_set(why, "%s has printed more than %zu MiB", job->flag, job->output->size_max >> 20);
    else if (!job->has_exited && clock_now_ms() < end_ms)
        errmsg_set(why, "%s was interrupted", job->flag);
    else if (!job->has_exited)
        errmsg_set(why, "%s has not ended within %lld s", job->flag,
                   (long long)(job->limit_ms / 1000));
    else if (p->signal != 0)
        errmsg_set(why, "%s was ended by signal %d", job->flag, p->signal);
    else if (p->code != 0)
        errmsg_set(why, "%s exited with %d", job->flag, p->code);
    else
        return true;
    add_tail(s, why);
    return false;
}

bool shell_run(const struct shell *s, struct shell_job *job, struct errmsg *why)
{
    struct process p = {.guardian = s->guardian};
    struct streams streams = {.output = job->output};

    job->has_exited = false;
    buffer_truncate(job->output, 0);

    bool is_done = start(s, job, &p, &streams, why) && await_end(job, &p, &streams, why);

    for (int i = 0; i < 2; i++)
        if (streams.fds[i].fd >= 0)
            close(streams.fds[i].fd);
    return is_done;
}
