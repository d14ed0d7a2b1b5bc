#include "broker/cli/terminal.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <termios.h>
#include <time.h>
#include <unistd.h>

static int64_t read_clock_ms(clockid_t clock)
{
    struct timespec t;

    (void)clock_gettime(clock, &t);
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

int64_t admin_now_ms(void)
{
    return read_clock_ms(CLOCK_MONOTONIC);
}

int64_t admin_unix_ms(void)
{
    return read_clock_ms(CLOCK_REALTIME);
}

void admin_sleep_ms(int64_t ms)
{
    if (ms > 0)
        (void)poll(NULL, 0, (int)MIN(ms, (int64_t)INT32_MAX));
}

/* The handler restores the default action. That is also the record that a signal came, so no
 * variable is needed. SIGUSR2's action records that interrupts are caught at all. */
static void on_interrupt(int number)
{
    (void)signal(number, SIG_DFL);
}

static bool has_default_action(int number)
{
    struct sigaction now;

    return sigaction(number, NULL, &now) == 0 && now.sa_handler == SIG_DFL;
}

void admin_catch_interrupts(void)
{
    const struct sigaction action = {.sa_handler = on_interrupt, .sa_flags = SA_RESTART};

    (void)sigaction(SIGINT, &action, NULL);
    (void)sigaction(SIGTERM, &action, NULL);
    (void)sigaction(SIGUSR2, &action, NULL);
}

bool admin_is_interrupted(void)
{
    struct sigaction marker;

    return sigaction(SIGUSR2, NULL, &marker) == 0 && marker.sa_handler == on_interrupt &&
           (has_default_action(SIGINT) || has_default_action(SIGTERM));
}

void admin_ignore_closed_pipes(void)
{
    (void)signal(SIGPIPE, SIG_IGN);
}

bool admin_is_terminal(FILE *stream)
{
    return isatty(fileno(stream)) == 1;
}

int64_t admin_read_input(void *buffer, size_t size, int wait_ms)
{
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};

    if (poll(&input, 1, wait_ms) > 0)
        return read(STDIN_FILENO, buffer, size);
    errno = EAGAIN;
    return -1;
}

bool admin_read_secret(const char *prompt, char *out, int size)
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
