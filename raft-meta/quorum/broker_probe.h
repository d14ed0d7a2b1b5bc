/* raft-meta/quorum/broker_probe.h -- evidence that the process of a broker that does not vote is
 * gone.
 *
 * Voters dial each other, so the transport notices when a voter's process dies [H9]. No node dials
 * the other brokers, and they need no controller listener. When the connection from such a broker
 * ends, a voter therefore connects to the broker's registered endpoints. The process counts as gone
 * if every endpoint refuses in two consecutive rounds and the broker has not connected again.
 *
 * Every endpoint must refuse, because some advertised addresses are valid only for clients. If an
 * endpoint is unreachable there is no evidence, and the session timeout decides. A probe sends no
 * bytes. There is at most one probe for each node, and it ends after BROKER_PROBE_ROUNDS rounds.
 *
 * Thread: the loop's. Callbacks run from the loop.
 */
#ifndef FLUXMQ_RAFT_META_BROKER_PROBE_H
#define FLUXMQ_RAFT_META_BROKER_PROBE_H

#include "raft-meta/image/image.h"
#include "raft-meta/transport/raft_transport.h"

#define BROKER_PROBE_ROUNDS   10
#define BROKER_PROBE_PAUSE_NS 20000000u /* before each round */

struct broker_probe_options {
    struct env *env;
    struct loop *loop;
    bool (*is_connected)(void *ctx, int32_t node_id);
    void (*on_gone)(void *ctx, const struct peer_identity *who);
    void *ctx;
};

struct broker_probes;

struct broker_probes *broker_probes_new(const struct broker_probe_options *o);
/* Ends every probe without a callback. NULL is allowed. */
void broker_probes_free(struct broker_probes *all);

/* The connection from `who` has ended. Nothing happens unless that process is a registered and
 * unfenced broker that does not vote. */
void broker_probes_on_hangup(struct broker_probes *all, const struct image *i,
                             const struct peer_identity *who);

#endif
