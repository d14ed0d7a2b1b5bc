/* tests/sim/workloads/workload_schemas.h -- clients of the schema registry. */
#ifndef FLUXMQ_TESTS_SIM_WORKLOAD_SCHEMAS_H
#define FLUXMQ_TESTS_SIM_WORKLOAD_SCHEMAS_H

#include "tests/sim/checkers/schema_call.h"
#include "tests/sim/workloads/client.h"

void workload_schemas(struct client *c);
void workload_schemas_at_stops(struct client *c);
/* After healing, every node must take a registration, and must show it to the others. */
void schemas_finish(struct client *c);

/* registry_client.c: makes the call on `call->node`, waits for it, and has its result checked. If
 * the node is not ready, the status stays 0. The caller never frees the call. In a run without
 * a schema history, nothing is checked, and the call is not kept. */
void registry_client_call(struct client *c, struct schema_call *call);

#endif
