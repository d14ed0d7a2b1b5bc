/* broker/cluster/quorum_setup.h -- with whom a node forms its cluster, or where it looks for one.
 *
 *   controller.quorum.voters is set         those voters form the cluster (a static quorum)
 *   formatted with initial voters           those voters form it (a dynamic quorum, KIP-853)
 *   formatted without, bootstrap.servers    the node only joins (--no-initial-controllers)
 *   not formatted, bootstrap.servers        it joins, unless the list names only the node itself
 *   nothing of these                        the node forms a cluster alone
 */
#ifndef FLUXMQ_BROKER_QUORUM_SETUP_H
#define FLUXMQ_BROKER_QUORUM_SETUP_H

#include "broker/config/config.h"
#include "raft-meta/quorum/raft_node.h"

/* What the options point to. */
struct quorum_setup {
    struct voter voters[CONFIG_VOTERS_MAX], bootstrap_servers[CONFIG_VOTERS_MAX];
};

/* Sets the voters, the advertised address and the rules for founding in `o`, whose env, dir,
 * directory id, cluster id and had_raft_files are set already. Reads one small file.
 * Errors: ERR_CONFIG, if a node that has never run has a damaged file of initial voters, or is
 * only a broker and has a misspelt quorum key in place of the real one. */
MUST_USE enum err quorum_setup(const struct config *c, struct quorum_setup *s,
                               struct raft_node_options *o, struct errmsg *why);

/* controller.quorum.voters names only the first voters: a later edit adds none. Warns if it names
 * nodes that do not vote according to `image`. */
void quorum_warn_of_non_voters(const struct config *c, const struct image *image,
                               struct logger *logger);

#endif
