/* broker/client/links_json.h -- a link's description as JSON, for the commands, `fluxmq status` and
 * the console. docs/reference/link-reports.md has the fields.
 *
 * Thread: any; no state and no I/O. Ownership: the caller owns the results.
 */
#ifndef FLUXMQ_BROKER_CLIENT_LINKS_JSON_H
#define FLUXMQ_BROKER_CLIENT_LINKS_JSON_H

#include <jansson.h>

#include "broker/client/link_findings.h"
#include "broker/client/links_lag.h"

/* The link's settings and state, and the sums over its mirrors. */
json_t *links_json_summary(const struct peer_link_result *all,
                           const struct peer_link_result_peer_link *l);
/* The same with its topics, groups and notes. */
json_t *links_json_whole(const struct peer_link_result *all,
                         const struct peer_link_result_peer_link *l, bool with_partitions);
/* One mirror with the sums over its partitions. A sum is null if one of its parts is unknown. */
json_t *links_json_mirror(const struct peer_link_result_peer_mirror *m, bool with_partitions);
/* Adds the list of each kind that has all these flags to the object, and `omitted`. */
void links_json_add_notes(json_t *row, const struct peer_link_result_peer_link *l, unsigned flags);
void links_json_add_plan_notes(json_t *row, const struct peer_link_result_peer_link *l);
/* An object that has {"link", "state"} under the name of each read-only mirror. */
json_t *links_json_marks(const struct peer_link_result *all);

/* Over a mirror's partitions. -1 means unknown. */
struct links_sums {
    int64_t lag, open_transactions, skipped_offsets;
    /* The largest known one, so that a dead leader does not hide a late mirror. It is 0 only if
     * that is known of all partitions. */
    int64_t lag_ms;
    struct str problem; /* of the first partition that has one */
};
struct links_sums links_json_sums(const struct peer_link_result_peer_mirror *m);
/* How long the next copy of group offsets has waited for the mirrors (Y7). */
int64_t links_json_offsets_delay_ms(const struct peer_link_result_peer_link *l, int64_t now_ms);
/* The word for a state that a node has sent, which may be one of a newer release. */
const char *links_json_state(const struct peer_link_result_peer_mirror *m);
/* One of the coordinator's lists, such as "not_mirrored". It is empty if there is none. */
struct peer_link_result_peer_link_notes links_json_notes(const struct peer_link_result_peer_link *l,
                                                         const char *kind);

#endif
