#include "broker/cli/output_pipe.h"

#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "protocol/base/check.h"

#define PAUSE_NS_MIN 10000L

static bool is_socket(void)
{
    struct stat s;

    return fstat(STDOUT_FILENO, &s) == 0 && S_ISSOCK(s.st_mode);
}

/* Returns -1 if the system does not say. A socket also counts its overhead. */
static int unread_bytes(void)
{
    int count = 0;

    return ioctl(STDOUT_FILENO, is_socket() ? TIOCOUTQ : FIONREAD, &count) == 0 ? count : -1;
}

static bool has_event(int events)
{
    struct pollfd output = {.fd = STDOUT_FILENO};

    return poll(&output, 1, 0) > 0 && (output.revents & events) != 0;
}

bool output_pipe_exists(void)
{
    struct stat s;

    return fstat(STDOUT_FILENO, &s) == 0 && (S_ISFIFO(s.st_mode) || S_ISSOCK(s.st_mode)) &&
           unread_bytes() >= 0;
}

/* A pipe keeps its unread bytes when the reader closes it. A socket first gets an error, and then
 * drops them. The order of the calls follows from that. */
static enum output_pipe_state current_state(void)
{
    bool was_closed = has_event(POLLERR | POLLHUP);

    if (unread_bytes() != 0)
        return was_closed ? OUTPUT_PIPE_LOST : OUTPUT_PIPE_UNREAD;
    return is_socket() && has_event(POLLERR) ? OUTPUT_PIPE_LOST : OUTPUT_PIPE_EMPTY;
}

/* No event reports that a pipe has become empty. Each pause is a quarter of the wait so far, so the
 * next bytes come while the reader still works on the last ones. */
enum output_pipe_state output_pipe_await_reader(int wait_ms)
{
    enum output_pipe_state state = current_state();

    for (long waited_ns = 0; state == OUTPUT_PIPE_UNREAD && waited_ns / 1000000 < wait_ms;) {
        struct timespec pause = {.tv_nsec = MAX(waited_ns / 4, PAUSE_NS_MIN)};

        (void)nanosleep(&pause, NULL);
        waited_ns += pause.tv_nsec;
        state = current_state();
    }
    return state;
}

enum output_pipe_state output_pipe_take_back(const void *bytes, size_t size)
{
    if (is_socket() || has_event(POLLERR) || unread_bytes() != (int64_t)size)
        return OUTPUT_PIPE_UNREAD;

    int reading_end = open("/proc/self/fd/1", O_RDONLY | O_NONBLOCK | O_CLOEXEC);

    if (reading_end < 0)
        return OUTPUT_PIPE_UNREAD;

    char *taken = xmalloc(size);
    ssize_t count = read(reading_end, taken, size);
    enum output_pipe_state state = OUTPUT_PIPE_UNREAD;

    if (count == (ssize_t)size && memcmp(taken, bytes, size) == 0)
        state = OUTPUT_PIPE_EMPTY;
    /* The reader has begun in this moment, or the bytes are another writer's. */
    else if (count > 0 && write(STDOUT_FILENO, taken, (size_t)count) != count)
        state = OUTPUT_PIPE_LOST;
    free(taken);
    (void)close(reading_end);
    return state;
}
