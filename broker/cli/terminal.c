#include "broker/cli/terminal.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <sys/stat.h>
#include <termios.h>
#include <time.h>
#include <unistd.h>

void terminal_ignore_closed_pipes(void)
{
    (void)signal(SIGPIPE, SIG_IGN);
}

bool terminal_is(FILE *stream)
{
    return isatty(fileno(stream)) == 1;
}

bool terminal_is_file(FILE *stream)
{
    struct stat s;

    return fstat(fileno(stream), &s) == 0 && S_ISREG(s.st_mode);
}

static void on_write_timer(int number)
{
    (void)number;
}

/* Other processes share the output's O_NONBLOCK flag, so a timer's signal ends the wait instead. It
 * repeats, because the first signal may come before write() has begun. */
static int64_t write_within(const void *bytes, size_t size, int wait_ms)
{
    const struct timespec wait = {wait_ms / 1000, wait_ms % 1000 * 1000000L};
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGURG};
    timer_t timer;

    (void)sigaction(SIGURG, &(struct sigaction){.sa_handler = on_write_timer}, NULL);
    if (timer_create(CLOCK_MONOTONIC, &event, &timer) != 0)
        return write(STDOUT_FILENO, bytes, size);
    (void)timer_settime(timer, 0, &(struct itimerspec){wait, wait}, NULL);

    int64_t written = write(STDOUT_FILENO, bytes, size);
    int error = errno;

    (void)timer_delete(timer);
    errno = error;
    return written;
}

int64_t terminal_write_output(const void *bytes, size_t size, int wait_ms)
{
    int64_t written =
        wait_ms < 0 ? write(STDOUT_FILENO, bytes, size) : write_within(bytes, size, wait_ms);

    if (written >= 0 || (errno != EAGAIN && errno != EINTR))
        return written;
    if (errno == EAGAIN) /* the parent process has set O_NONBLOCK */
        (void)poll(&(struct pollfd){.fd = STDOUT_FILENO, .events = POLLOUT}, 1, wait_ms);
    return 0;
}

bool terminal_sync_output(void)
{
    return fflush(stdout) == 0 && (!terminal_is_file(stdout) || fsync(STDOUT_FILENO) == 0);
}

bool terminal_output_is_closed(void)
{
    struct pollfd output = {.fd = STDOUT_FILENO};

    return poll(&output, 1, 0) > 0 && (output.revents & POLLERR) != 0;
}

int64_t terminal_read_input(void *buffer, size_t size, int wait_ms)
{
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};

    if (poll(&input, 1, wait_ms) > 0)
        return read(STDIN_FILENO, buffer, size);
    errno = EAGAIN;
    return -1;
}

bool terminal_read_secret(const char *prompt, char *out, int size)
{
    struct termios before, silent;

    if (tcgetattr(STDIN_FILENO, &before) != 0)
        return false;
    silent = before;
    silent.c_lflag &= ~(tcflag_t)ECHO;
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &silent);
    fputs(prompt, stderr);

    bool ok = fgets(out, size, stdin) != NULL;

    (void)tcsetattr(STDIN_FILENO, TCSANOW, &before);
    fputc('\n', stderr);
    if (ok)
        out[strcspn(out, "\n")] = '\0';
    return ok;
}
