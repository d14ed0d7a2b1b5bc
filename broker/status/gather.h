/* broker/status/gather.h -- asks a cluster's nodes for what `fluxmq status` reports.
 *
 * Thread: any that may block. It prints nothing.
 */
#ifndef FLUXMQ_BROKER_STATUS_GATHER_H
#define FLUXMQ_BROKER_STATUS_GATHER_H

#include "broker/client/connection.h"
#include "broker/status/findings.h"

struct status_query {
    const struct client_security *security;
    const struct node_addresses *addresses;
    int answer_ms; /* for each response */
    /* Is told of each address that fails, and of each other failure. It may be NULL. */
    void (*on_warning)(void *ctx, const char *text);
    void *ctx;
};

/* The last failure. */
struct status_error {
    bool lacks_rights;
    enum client_failure failure;
    struct errmsg why;
};

/* Returns NULL, with `error`, if no node responds or if the principal lacks a right. */
struct cluster_status *status_gather(const struct status_query *query, struct status_error *error);
/* `s` may be NULL. */
void status_free(struct cluster_status *s);

#endif
