/* tests/sim/recovery/rescue_clients.h -- the clients that keep working through the disasters. */
#ifndef FLUXMQ_TESTS_SIM_RESCUE_CLIENTS_H
#define FLUXMQ_TESTS_SIM_RESCUE_CLIENTS_H

#include "tests/sim/recovery/rescue.h"

void rescue_clients_begin(struct rescue *r);
/* Every client must complete a step that begins after this call. */
void rescue_clients_await_steps(struct rescue *r);
/* Stops the clients. No transaction may then stay open, and the groups must read all records. */
void rescue_clients_end(struct rescue *r);

#endif
