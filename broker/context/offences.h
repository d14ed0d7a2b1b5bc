/* broker/context/offences.h -- who was told to the log for what: once per host and reason (P9), and
 * not more than OFFENCES_REMEMBERED an hour, whoever they are.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_OFFENCES_H
#define FLUXMQ_BROKER_OFFENCES_H

#include "protocol/base/env.h"
#include "protocol/base/hmap.h"

#define OFFENCES_REMEMBERED 1024

struct offences {
    struct mutex lock;
    struct hmap told GUARDED_BY(lock);
    uint64_t since_ns GUARDED_BY(lock);
};

void offences_init(struct offences *o, struct env *env);
void offences_deinit(struct offences *o);
/* True the first time this host does this. */
bool offences_first(struct offences *o, const char *host, const char *reason);

#endif
