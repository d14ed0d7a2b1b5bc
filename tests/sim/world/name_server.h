/* tests/sim/world/name_server.h -- the run's name server, and the resolver of each node's process.
 *
 * The name "mN" has the address 10.0.0.N. Nodes resolve names with the product's cores,
 * broker/os/host_cache.h and host_dial.h. Clients need no name server.
 *
 * While the server answers, a lookup takes no time, no event and no random number. A process that
 * starts during an outage knows no address, so it joins its cluster only after the outage.
 */
#ifndef FLUXMQ_TESTS_SIM_NAME_SERVER_H
#define FLUXMQ_TESTS_SIM_NAME_SERVER_H

#include "protocol/base/env.h"
#include "tests/sim/world/net.h"

enum name_server_state {
    NAME_SERVER_ANSWERS,
    NAME_SERVER_SILENT, /* a lookup takes 5 s, and fails unless the server is back by then */
    NAME_SERVER_FAILS,  /* SERVFAIL */
    NAME_SERVER_DENIES, /* NXDOMAIN */
};

struct name_server {
    enum name_server_state state;
};

/* From any fiber or event. net_heal() does not change the state. */
void name_server_set(struct sim *s, enum name_server_state state);

/* ---- for env_sim.c ---- */

struct name_client;
struct name_dial;

/* Its memory goes with the run. */
struct name_client *name_client_new(struct net *net, struct process *p);
/* As loop_lookup(), but it gives the known addresses at once. */
void name_client_lookup(struct name_client *c, struct lookup *l);
/* As net_attempt(), but `done` may run inside the call. *out is set before that. */
void name_client_dial(struct name_client *c, const char *host, int port, uint64_t deadline,
                      void (*done)(void *ctx, enum err e, struct net_end *end), void *ctx,
                      struct name_dial **out);
void name_dial_cancel(struct name_dial *d);

#endif
