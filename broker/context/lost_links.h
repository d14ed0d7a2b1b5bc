/* broker/context/lost_links.h -- the nodes to which this node has just lost a connection of its
 * own.
 *
 * When a process dies, its peers and its clients lose their connections at the same moment. The
 * metadata image names the dead node as a leader until the controller has fenced it. This table
 * covers that gap, so that Metadata can wait for the election (handlers/metadata_hold.h).
 *
 * An entry is only a hint. A wrong or missing entry changes when a response is sent, and never what
 * it says. That is why the table needs no lock, and why two node ids may share a slot.
 *
 * Thread: any. A zeroed struct is an empty table.
 */
#ifndef FLUXMQ_BROKER_LOST_LINKS_H
#define FLUXMQ_BROKER_LOST_LINKS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* A loss counts for this long. It bounds the wait of every Metadata request. */
#define LOST_LINK_NS     500000000u
#define LOST_LINKS_SLOTS 61

struct lost_links {
    _Atomic uint64_t any_until_ns; /* when the most recent loss stops counting */
    struct lost_link {
        _Atomic int32_t node_id;
        _Atomic uint64_t until_ns;
    } slots[LOST_LINKS_SLOTS];
};

/* An established connection to the node has ended. A failed connect is not a loss. */
void lost_links_on_lost(struct lost_links *l, int32_t node_id, uint64_t now_ns);
/* The node has responded on a new connection. */
void lost_links_on_heard(struct lost_links *l, int32_t node_id);

/* False in a healthy cluster, at the cost of one load. */
bool lost_links_any(const struct lost_links *l, uint64_t now_ns);
bool lost_links_has(const struct lost_links *l, int32_t node_id, uint64_t now_ns);

#endif
