/* broker/links/round_offsets.h -- one copy of the source's group offsets (Y7, Y8). This is a core.
 *
 * A round reads the offsets, and then the source's ends. The copy is kept, over several rounds if
 * necessary, until the last stable offset of every mirror has reached those ends. Its ends do not
 * move meanwhile, so it completes under a steady load. If a topic is not about to reach its ends,
 * the copy is *held back*: it stores only what lets no group skip records.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_OFFSETS_H
#define FLUXMQ_BROKER_LINKS_ROUND_OFFSETS_H

#include "broker/links/round_topics.h"

#define ROUND_GROUPS_MAX 100000
#define ROUND_OFFSET_BYTES_MAX                                                                     \
    ((size_t)128 << 20) /* of one copy; an offset takes 32 and its text */

struct source_offset {
    int32_t topic, partition; /* `topic` is an index into the copy's topics */
    int64_t offset;           /* -1: the source has returned an error for it */
    struct str metadata;
};

struct source_group {
    struct str id; /* a NUL follows it */
    int32_t coordinator;
    bool is_share;
    bool is_listed; /* Otherwise it has the kind of the group that was copied here. */
    bool is_read;
    enum err error; /* of the group, or of one of its offsets */
    struct source_offset *offsets;
    int32_t count;
    enum link_group_state state;
    int64_t copied_unix_ms;
    /* Numbers of records, by the last plan. */
    int64_t held;           /* by which its offsets here stay below those of the source */
    int64_t without_output; /* by which they rise although output may be missing */
    int64_t passed;         /* below its offsets, if output that they may count is missing */
    int64_t ahead;          /* by which a local commit is ahead, if the image cannot show that */
    int64_t behind;         /* by which a local commit is behind the source's offsets */
    int64_t only_here;      /* below the offsets that it keeps although the source lacks them */
};

struct source_topic {
    struct str name;
    struct uuid id; /* of the mirror; zero: the topic takes no offsets, and may only be output */
    struct round_target target;
    bool has_offsets; /* the topic's id was confirmed after its offsets were read */
    bool is_empty;    /* it had never had a record at the source when the offsets were read */
    bool is_new;      /* it has appeared at the source since the offsets last rose */
    bool has_error;   /* the source has returned an error for one of its offsets */
    bool is_exact;    /* none of its offsets is missing from the copy */
};

struct offset_change {
    const struct source_group *group;
    struct source_offset value; /* the offset -1 removes a copied one */
};

enum offsets_obstacle {
    OFFSETS_FREE = 0,
    OFFSETS_WAIT = 1, /* a mirror is about to get the records */
    OFFSETS_HOLD = 2, /* that takes a whole first copy, or an operator */
};

struct round_offsets {
    struct arena arena;
    uint64_t read_ns; /* both are times before the first request */
    int64_t read_unix_ms;
    uint64_t session;   /* link_client_session() at those times */
    uint64_t hash;      /* of all its offsets */
    unsigned obstacles; /* bits of enum offsets_obstacle, by the last plan */
    bool is_planned;
    bool is_held;                /* an obstacle keeps an offset below the source's */
    bool holds_deletion;         /* the source may have deleted the record at such an offset (Y5) */
    bool has_rewind;             /* a group has gone back at the source */
    bool has_reversed;           /* the link has a reversed mirror */
    bool may_lack_topic;         /* a topic may have been created since the round's listing */
    bool is_stable;              /* it was read with RequireStable, as a promotion needs it */
    bool has_ends;               /* the round that read it has taken its targets */
    bool is_listed;              /* every broker has listed its groups */
    bool has_gap;                /* a group is missing for another reason than a denial */
    struct errmsg problem;       /* why a group is missing; empty: none is */
    struct source_topic *topics; /* sorted by name */
    int32_t topic_count;
    struct source_group *groups; /* sorted by id, after round_offsets_end_listing() */
    int32_t group_count, group_capacity;
    struct offset_change *changes;
    int32_t change_count, change_capacity;
};

/* NULL if no mirror could take an offset. */
struct round_offsets *round_offsets_new(const struct round_topics *l, uint64_t now_ns,
                                        int64_t unix_ms);
void round_offsets_free(struct round_offsets *c); /* NULL is allowed */
/* Keeps the first problem. */
void round_offsets_fail(struct round_offsets *c, const char *fmt, ...) PRINTF(2, 3);

void round_offsets_add_group(struct round_offsets *c, struct str id, bool is_share);
/* A listing can miss a group without an error. So this adds the matching groups that have copied
 * offsets here, and only their coordinators can say that an offset is gone. */
void round_offsets_end_listing(struct round_offsets *c, const struct image *i,
                               const struct link_pattern *pattern);
struct source_group *round_offsets_group(const struct round_offsets *c, struct str id);
void round_offsets_take(struct round_offsets *c,
                        const struct offset_fetch_response_offset_fetch_response_group *in);
void round_offsets_take_starts(
    struct round_offsets *c,
    const struct describe_share_group_offsets_response_describe_share_group_offsets_response_group
        *in);

/* Call it in each round, after round_topics_confirm(). It takes the targets that are still missing.
 * Returns false if the copy must be dropped, because the source has lost records since, or because
 * it lacks the offsets of a topic that a new copy would have. */
bool round_offsets_take_ends(struct round_offsets *c, const struct round_topics *l);

/* ---- round_offsets_wait.c ---- */

/* Y7: returns bits of enum offsets_obstacle. It names the topics in `report`, unless that is NULL.
 */
unsigned round_offsets_obstacles(const struct round_offsets *c, const struct round_topics *l,
                                 const struct image *i, struct round_report *report);
/* Whether a topic is in its first copy although the stored offsets may already count its records.
 * That happens if its mirror was deleted, or if the pattern was widened. */
bool round_offsets_lack_old_output(struct round_offsets *c, const struct round_offsets *previous,
                                   const struct round_topics *l);
/* Whether the offsets do not wait for a topic whose records no link copies. */
bool round_offsets_leave_out_records(const struct round_offsets *c, const struct round_topics *l,
                                     const struct image *i);
/* `c` may be NULL. */
void round_offsets_report_left_out(const struct round_offsets *c, const struct round_topics *l,
                                   struct round_report *out);

/* ---- round_offsets_plan.c ---- */

struct round_offsets_input {
    const struct round_topics *list;
    const struct image *image;
    const struct round_offsets *previous; /* the copy that was stored last, or NULL */
    uint64_t session;                     /* link_client_session() */
    bool is_overdue; /* held offsets have kept the mirrors from deleting for too long */
};

/* Fills `changes` with what may be stored now, and sets the groups' states. Returns false if the
 * copy must then wait, and be planned again. */
bool round_offsets_plan(struct round_offsets *c, const struct round_offsets_input *in);

/* ---- round_offsets.c ---- */

/* A sealed mirror counts too, because its promotion may yet be abandoned. */
bool round_offsets_is_linked(const struct round_topic *t);
/* The copy's entry for the mirror with that id, or NULL. */
struct source_topic *round_offsets_topic(const struct round_offsets *c, const struct image *i,
                                         const struct uuid *id);
/* The round's entry for that mirror, or NULL if the link has no such mirror any more. */
struct round_topic *round_offsets_mirror(const struct round_topics *l,
                                         const struct source_topic *s);
bool source_group_has(const struct source_group *g, int32_t topic, int32_t partition);
bool round_offsets_has(const struct round_offsets *c, struct str group, struct str topic,
                       int32_t partition);
/* The changes are stored. `previous` is the copy that was stored before, or NULL. */
void round_offsets_on_stored(struct round_offsets *c, const struct round_offsets *previous,
                             struct round_topics *l);
/* Lists the groups of the stored and of the waiting copy. Either may be NULL. */
void round_offsets_report(const struct round_offsets *stored, const struct round_offsets *waiting,
                          struct round_report *out);

#endif
