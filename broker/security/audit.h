/* broker/security/audit.h -- the audit log: one JSON line for each authentication failure, denial
 * and administrative change (docs/reference/audit-log.md).
 *
 * Invariants
 *  AU1  Every event is accounted for: the `count` fields of all lines add up to the number of
 *       events. If an event cannot have a line of its own, a line with fewer details counts it.
 *  AU2  Memory is bounded, and a caller never waits for the disk.
 *  AU3  A client that floods the log loses the details of its own events before those of others.
 *
 * Thread: any. The lines are written by a thread of the audit log's own.
 */
#ifndef FLUXMQ_BROKER_AUDIT_H
#define FLUXMQ_BROKER_AUDIT_H

#include "protocol/base/env.h"
#include "protocol/base/metrics.h"

/* Repeats of a failure or a denial are counted for this long, and then written as one line. */
#define AUDIT_WINDOW_NS UINT64_C(10000000000)
/* The different failures and denials in one window: of one principal at one address, and of all. */
#define AUDIT_DETAILS_PER_SOURCE_MAX 100
#define AUDIT_DETAILS_MAX            4096
/* The different pairs of principal and address in one window. */
#define AUDIT_SOURCES_MAX 4096
/* Lines that wait to be written. Failures and denials may fill only half of it. */
#define AUDIT_PENDING_BYTES_MAX ((size_t)16 << 20)
/* A longer text is truncated and ends in "...". */
#define AUDIT_TEXT_BYTES_MAX 512

enum audit_kind { AUDIT_AUTHENTICATION_FAILED, AUDIT_DENIED, AUDIT_CHANGE, AUDIT_KINDS };

/* Every text may come from a client, and none may hold a secret. A field that is NULL or empty is
 * left out of the line. */
struct audit_event {
    enum audit_kind kind;
    struct str principal;  /* "User:alice"; after a failed authentication, the claimed one */
    struct str group_list; /* of the principal */
    const char *address;   /* the client's host, without the port */
    const char *listener;
    struct str client_id;
    const char *api;           /* "CreateTopics"; or the mechanism: "SCRAM-SHA-256", "TLS" */
    const char *operation;     /* as an ACL names it: "Create" */
    const char *resource_type; /* "Topic" */
    struct str resource_name;
    enum err result;    /* of a change; ERR_NONE if it was made */
    const char *detail; /* why the authentication failed, or what was changed */
    const char *reason; /* for the authorizer's decision */
};

struct audit;

struct audit_options {
    struct env *env;
    /* Writes whole lines, and may wait for the disk. Returns how many bytes it has written; the
     * rest is offered again a second later. */
    size_t (*write)(void *ctx, const char *lines, size_t size);
    void *ctx;
};

MUST_USE enum err audit_new(const struct audit_options *o, struct audit **out, struct errmsg *why);
/* Writes what is pending and what is counted. `a` may be NULL. */
void audit_free(struct audit *a);
/* `a` is node->audit, which is NULL if the audit log is off. */
void audit_record(struct audit *a, const struct audit_event *e);
void audit_register_metrics(struct audit *a, struct metrics *m);

#endif
