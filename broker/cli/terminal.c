#include "broker/cli/terminal.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <termios.h>
#include <unistd.h>

void terminal_ignore_closed_pipes(void)
{
    (void)signal(SIGPIPE, SIG_IGN);
}

bool terminal_is(FILE *stream)
{
    return isatty(fileno(stream)) == 1;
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
