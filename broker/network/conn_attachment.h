/* broker/network/conn_attachment.h -- state of a higher folder that ends with a connection.
 *
 * A connection has one attachment, which holds its share sessions.
 *
 * Thread: the connection's worker.
 */
#ifndef FLUXMQ_BROKER_CONN_ATTACHMENT_H
#define FLUXMQ_BROKER_CONN_ATTACHMENT_H

#include <stdbool.h>

struct conn;

struct conn_attachment {
    /* Runs when the connection closes, after its requests have become orphans. */
    void (*on_close)(struct conn_attachment *a);
};

/* Where the connection keeps its attachment, which is NULL at first. */
struct conn_attachment **conn_attachment_slot(struct conn *c);
/* Whether the peer has closed or reset the connection, so that on_close() will soon run. */
bool conn_is_ending(const struct conn *c);

#endif
