#include "broker/os/interrupt.h"

#include <signal.h>
#include <stddef.h>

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

void interrupt_catch(void)
{
    const struct sigaction action = {.sa_handler = on_interrupt, .sa_flags = SA_RESTART};

    (void)sigaction(SIGINT, &action, NULL);
    (void)sigaction(SIGTERM, &action, NULL);
    (void)sigaction(SIGUSR2, &action, NULL);
}

bool interrupt_is_pending(void)
{
    struct sigaction marker;

    return sigaction(SIGUSR2, NULL, &marker) == 0 && marker.sa_handler == on_interrupt &&
           (has_default_action(SIGINT) || has_default_action(SIGTERM));
}
