#include "broker/os/interrupt.h"

#include <signal.h>
#include <stddef.h>
#include <unistd.h>

#define GRACE_SECONDS 5

static void on_overdue(int number)
{
    (void)number;
    (void)signal(SIGINT, SIG_DFL);
    (void)raise(SIGINT);
}

/* The handler restores the default action. That is also the record that a signal came, so no
 * variable is needed. SIGUSR2's action records that interrupts are caught at all. */
static void on_interrupt(int number)
{
    struct sigaction on_alarm;

    (void)signal(number, SIG_DFL);
    if (sigaction(SIGALRM, NULL, &on_alarm) == 0 && on_alarm.sa_handler == on_overdue)
        (void)alarm(GRACE_SECONDS);
}

static bool has_default_action(int number)
{
    struct sigaction now;

    return sigaction(number, NULL, &now) == 0 && now.sa_handler == SIG_DFL;
}

void interrupt_catch(void)
{
    const struct sigaction action = {.sa_handler = on_interrupt, .sa_flags = SA_RESTART};

    (void)sigaction(SIGINT, &action, NULL);
    (void)sigaction(SIGTERM, &action, NULL);
    (void)sigaction(SIGUSR2, &action, NULL);
}

void interrupt_catch_briefly(void)
{
    (void)sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_overdue}, NULL);
    interrupt_catch();
}

bool interrupt_is_pending(void)
{
    struct sigaction marker;

    return sigaction(SIGUSR2, NULL, &marker) == 0 && marker.sa_handler == on_interrupt &&
           (has_default_action(SIGINT) || has_default_action(SIGTERM));
}

bool interrupt_is_sigint(void)
{
    return interrupt_is_pending() && has_default_action(SIGINT);
}
