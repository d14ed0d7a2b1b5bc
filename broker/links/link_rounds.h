/* broker/links/link_rounds.h -- the links that this node coordinates.
 *
 * The coordinator of a link is the node that coordinates the group shard of the link's name. It
 * runs a round every link.sync.interval.ms. A round creates mirrors, follows partitions and
 * configs, copies group offsets and ACLs, and drives promotions. What the rounds have learnt is in
 * the coordinator's memory. A new coordinator begins with the part that the image holds (Y19).
 *
 * Thread: the meta thread, except for link_rounds_describe(). The rounds run on a worker.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_ROUNDS_H
#define FLUXMQ_BROKER_LINKS_LINK_ROUNDS_H

#include "broker/client/link_findings.h"
#include "broker/context/node_context.h"
#include "protocol/base/arena.h"
#include "raft-meta/image/link_notes.h"

#define LINK_GROUPS_MAX 10000 /* in a view; more are copied */

enum link_group_state {
    LINK_GROUP_WAITING, /* its offsets have not arrived yet */
    LINK_GROUP_COPIED,  /* its offsets are those that the source had at `copied_unix_ms` */
    LINK_GROUP_LOWERED, /* likewise, but an offset is lower, because its mirror is behind (Y7) */
    LINK_GROUP_MOVED,   /* it has committed in this cluster, and that commit stays (Y8) */
    LINK_GROUP_FAILED,  /* the source did not return its offsets */
};
/* "waiting", "copied", "lowered", "moved" or "failed". */
const char *link_group_state_name(enum link_group_state state);

struct link_group_view {
    struct str id;
    enum link_group_state state;
    struct str reason;      /* why it has failed; otherwise empty */
    int32_t partitions;     /* of mirrors, with an offset at the source */
    int64_t copied_unix_ms; /* when its copied offsets were read at the source; 0: never */
    bool is_share;
};

struct link_end_view {
    int64_t source_end; /* the last one that a round has read; -1: none has */
    bool is_current;    /* the last round has read it */
    bool is_behind;     /* the mirror has not reached it */
    bool is_backlog;    /* it has not reached that of the round before either, or does not fetch */
};

struct link_mirror_view {
    struct uuid topic_id;
    struct link_end_view *ends; /* by partition */
    int32_t count;
    int64_t complete_unix_ms; /* when it last had all records of the source; 0: unknown */
    int64_t listed_unix_ms;   /* when it last had all partitions of the source; likewise */
};

#define LINK_FINDING_LIST(name, ...) struct link_notes name;

/* A text that has nothing to say is empty. A time that is unknown is 0. */
struct link_rounds_view {
    struct str problem;         /* why the last round has failed, wholly or in part */
    bool is_source_reachable;   /* the last round got the source's metadata */
    int64_t good_round_unix_ms; /* the end of the last round without a problem */
    uint64_t began_ns;          /* when the last round began */
    uint64_t image_index;       /* of the image at its end */

    int32_t stopped_topics;
    int32_t send_buffer_bytes; /* socket.send.buffer.bytes at the source; 0: unknown or no limit */

    /* The findings, by the names of their kinds and in the order of link_finding_kinds. */
    union {
        struct {
            LINK_FINDING_KINDS(LINK_FINDING_LIST)
        };
        struct link_notes lists[LINK_FINDING_COUNT];
    };
    int64_t records_beyond_cut; /* the sum of the counts in `beyond_cut` */

    struct link_mirror_view *mirrors; /* the running ones, sorted by topic id */
    int32_t mirror_count;
    int64_t ends_unix_ms; /* when their current ends were read */

    struct link_group_view *groups; /* sorted by id */
    int32_t group_count, group_total;
    int32_t share_group_total;    /* among `group_total` */
    int64_t offsets_unix_ms;      /* when the offsets of the last complete copy were read */
    int64_t offsets_wait_unix_ms; /* since when the next copy waits; 0: it does not wait */

    int64_t acls_unix_ms;   /* when the ACLs were last in step */
    int32_t acls_at_source; /* that concern the link's topics and groups */
    int32_t acls_copied;    /* that the link has added, and would remove (Y11) */
};

/* The kind of a view's list with this index. */
const struct link_finding_kind *link_rounds_kind(int index);
/* NULL: the view has no such mirror. */
const struct link_mirror_view *link_rounds_mirror(const struct link_rounds_view *v,
                                                  const struct uuid *topic_id);
/* A view that has only the link's stored findings. It borrows them from the image. */
struct link_rounds_view link_rounds_stored(const struct image *i, struct str link);
/* The first finding with this name in a finished list of a stored kind, or NULL. */
const struct link_note *link_rounds_note(const struct link_notes *sorted, struct str name);

struct link_rounds;

/* Call it on the main thread, when the workers exist. */
struct link_rounds *link_rounds_new(struct node *n);
void link_rounds_start(struct link_rounds *s);
void link_rounds_on_delta(struct link_rounds *s, const struct image_delta *delta);
/* Posts `over` to the meta thread. It may come without a start. */
void link_rounds_end(struct link_rounds *s, struct message *over);
void link_rounds_free(struct link_rounds *s);

/* If this node coordinates the link, a round begins at once or after the running one. Any thread.
 */
void link_rounds_hurry(struct link_rounds *s, struct str link);
/* Copies what this node knows as the link's coordinator into the arena. Any thread.
 * ERR_NOT_COORDINATOR: this node does not coordinate the link, or has not begun yet.
 * ERR_TOO_LARGE: the arena is used up. A view takes less than 64 MiB. */
MUST_USE enum err link_rounds_describe(struct link_rounds *s, struct str link, struct arena *a,
                                       struct link_rounds_view *out);

/* Whether a link would mirror a source topic with this name. Any thread. */
bool link_rounds_claim_topic(struct link_rounds *s, const struct image *i, struct str name);

#endif
