/* broker/commands/schema/schema_call.h -- what the subcommands of `fluxmq schema` share: calls of
 * the cluster's registry, with failures in the words of a command.
 *
 * Thread:    one. Calls block.
 * Ownership: results lie in the admin client's arena.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_SCHEMA_CALL_H
#define FLUXMQ_BROKER_COMMANDS_SCHEMA_CALL_H

#include "broker/cli/command.h"
#include "broker/client/registry_schema.h"

#define SCHEMA_CALL_NO_SUBJECT 40401 /* an error code */

/* The cluster's registry. If a node cannot serve a call, as during an election, the call is
 * repeated until the admin client's timeout. */
struct registry_client schema_call_client(struct admin *a);
/* Whether the last failure of schema_call() was such a timeout, or a lack of any response. */
bool schema_call_was_unavailable(const struct admin *a);

/* Returns false after it has recorded "cannot DEED: cause". `out->status` is then 0 if there was no
 * reply. If a change got no response, the message says that it may still be made. */
MUST_USE bool schema_call(struct admin *a, struct registry_request q, struct registry_reply *out,
                          const char *deed_fmt, ...) PRINTF(4, 5);
/* Records that failure for an error of registry_client.h, and returns false. */
bool schema_call_fail(struct admin *a, enum err e, const struct errmsg *why, const char *deed);

/* For a subject without live versions. Records that it is soft-deleted, or else that it does not
 * exist and which one is the nearest. */
void schema_call_name_nearest(struct admin *a, struct str subject);
/* If the subject has no live version, warns "note: CONSEQUENCE, because ...". It clears the admin
 * client's failure. */
void schema_call_note_unknown(struct admin *a, struct str subject, const char *consequence);

/* Gets a version of a subject, or its latest one if `version` is -1. */
MUST_USE bool schema_call_version(struct admin *a, struct str subject, int32_t version,
                                  bool takes_deleted, struct registry_schema *out);

/* The subject, percent-encoded. */
const char *schema_call_escape(struct admin *a, struct str subject);
/* "/config" or "/mode", followed by the subject unless that is null or empty. */
struct str schema_call_setting(struct admin *a, const char *route, struct str subject);
/* Reads a flag whose value is a version or "latest". Without the flag, and for "latest", the
 * version is -1. */
MUST_USE bool schema_call_version_flag(struct cli *cli, const char *name, int32_t *out);

#endif
