/* broker/share/share_sessions.h -- the share sessions of a node (KIP-932).
 *
 * A member has at most one session on a node. It holds the partitions that the member fetches from,
 * and the epoch of the member's next request.
 *
 * Invariants
 *  SN1  A refused request changes no session.
 *  SN2  Any connection may use a session, but it ends with the connection that last opened it. If a
 *       member opens its session again, it keeps its records.
 *  SN3  The end of a session releases the member's records before the member can open another one.
 *  SN4  A connection remembers the session that it last used, so a steady request takes only that
 *       session's lock.
 *
 * Thread: any worker. A session's lock is taken before the table's and a share partition's.
 */
#ifndef FLUXMQ_BROKER_SHARE_SESSIONS_H
#define FLUXMQ_BROKER_SHARE_SESSIONS_H

#include "broker/share/share_pace.h"
#include "broker/share/share_roster.h"

#define SHARE_SESSION_OPEN  0
#define SHARE_SESSION_CLOSE (-1)

/* The partitions of one session, and of all sessions of a node. */
#define SHARE_SESSION_PARTITIONS_MAX  20000
#define SHARE_SESSIONS_PARTITIONS_MAX 2000000

struct node;
struct request;
struct share_session;
struct share_sessions;

/* Also registers the metrics. */
struct share_sessions *share_sessions_new(struct node *n);
/* All connections must be closed. `t` may be NULL. */
void share_sessions_free(struct share_sessions *t);

struct share_session_request {
    struct str group, member;
    int32_t epoch;
    struct share_places added, forgotten;
};

/* What one request holds of its session. */
struct share_session_use {
    struct share_session *session;
    struct share_roster *roster;
    uint64_t generation;
    int32_t lock_duration_ms;
    int32_t rotation;       /* the fetch begins at this entry, modulo their number */
    uint64_t served_ns;     /* when a fetch of the session last found records */
    struct share_pace pace; /* a copy */
};

/* Opens or finds the session, checks and advances its epoch, and changes its partitions. With
 * SHARE_SESSION_CLOSE it only finds the session. The request must still have its connection.
 * Errors: ERR_SHARE_SESSION_NOT_FOUND, ERR_INVALID_SHARE_SESSION_EPOCH,
 * ERR_SHARE_SESSION_LIMIT_REACHED, and ERR_TOO_LARGE for too many partitions. */
MUST_USE enum err share_session_begin(struct request *r, const struct share_session_request *q,
                                      struct share_session_use *out);
/* Gives back the references. It is harmless if `use` is all zeros. */
void share_session_finish(struct share_session_use *use);
/* Returns false if the session has ended or was opened again since the request began. */
bool share_session_is_current(const struct share_session_use *use);
/* A fetch has found records. It sets `rotation` and `served_ns` for the next request. */
void share_session_note_served(const struct share_session_use *use, int32_t rotation,
                               uint64_t now_ns);
/* Keeps the request's `pace` for the next request. */
void share_session_note_pace(const struct share_session_use *use);
/* Ends the session, if it is current. */
void share_session_close(const struct share_session_use *use);

#endif
