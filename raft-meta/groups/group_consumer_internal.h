/* raft-meta/groups/group_consumer_internal.h -- what the parts of a KIP-848 group share. Not for
 * others.
 *
 *     group_consumer.c          members, target assignments, reconciliation, heartbeats
 *     group_consumer_migrate.c  members of the classic protocol; upgrade and downgrade
 *     group_consumer_store.c    the group as records
 *     group_streams*.c          a group whose partitions are tasks, with targets of its own
 */
#ifndef FLUXMQ_RAFT_META_GROUP_CONSUMER_INTERNAL_H
#define FLUXMQ_RAFT_META_GROUP_CONSUMER_INTERNAL_H

#include "protocol/base/heap.h"
#include "protocol/base/hmap.h"
#include "protocol/base/list.h"
#include "raft-meta/groups/group_consumer.h"

#define NEVER UINT64_MAX

struct member {
    struct consumer_member pub; /* its short texts lie in `memory` */
    struct list_node node;      /* in g->members, in the order in which they came */
    struct text_node by_id, by_instance;
    uint64_t session_ns, rebalance_ns; /* deadlines */
    struct heap_node deadline;         /* in g->deadlines, never later than the two */
    uint64_t stored;                   /* hash of its record */
    struct list_node changed;          /* in g->changed, if it has changed since it was stored */
    bool settled;                      /* it counts in g->settled_count */
    bool resubscribed; /* its target may hold topics to which it no longer subscribes */
    void *memory;
    struct topic_list *list; /* of pub.topics */
    struct member_size size;
};

/* A partition that a member reads, or has yet to give up. */
struct holding {
    struct hmap_node node;
    struct topic_partition partition;
    struct member *holder;
    int32_t since; /* the member epoch in which it was given */
};

/* What a regular expression names, as long as somebody subscribes by it. */
struct pattern {
    struct text_node node;
    struct topic_pattern pub;
    int32_t users;
    struct list_node changed; /* in g->changed_patterns, if it is to be stored or removed */
    uint64_t stored;
    char text[];
};

struct group_consumer {
    struct consumer_options o;
    int32_t epoch, target_epoch, stored_target_epoch, member_count;
    uint64_t topics_hash;          /* of the topics that the targets were made for */
    uint64_t topics_index;         /* of the image that they were compared with last */
    uint64_t patterns_index;       /* of an image in which all patterns were looked up; 0: none */
    uint64_t assigned_ns;          /* when targets were made last; NEVER: the next need not wait */
    int32_t settled_count;         /* members that are stable in the target epoch */
    struct protocol_choice choice; /* of the members that speak the classic protocol */
    bool has_last_switched; /* the last member of the consumer protocol has rejoined as a classic
                               one */
    bool is_streams;        /* for error messages */
    /* Q48: every member has fetched its offsets after `state_ms`, the last time at which the group
     * held no partition. */
    int64_t state_ms;
    bool was_unheld;   /* that has happened since the group was stored */
    bool is_recalling; /* no targets are made until the members have revoked all partitions */
    struct list members, changed, changed_patterns;
    struct heap deadlines;
    struct hmap ids, instances, holdings, patterns;
    uint64_t stored;
    struct group_texts texts;
    struct group_changes gone; /* the records of members that left, since it was stored */
    /* Whether the member must wait for a partition although it has no other holder. May be NULL. */
    bool (*is_blocked)(const struct group_consumer *g, const struct member *m,
                       const struct topic_partition *p);
    /* Before a step, it may change what the member keeps and what it must give up. May be NULL. */
    void (*adjust_step)(const struct member *m, struct partition_set *keep,
                        struct partition_set *revoke);
};

static inline struct member *member_at(const struct list_node *n)
{
    return list_entry((struct list_node *)(uintptr_t)n, struct member, node);
}

static inline size_t text_size(struct str s)
{
    return (size_t)MAX(s.len, 0);
}

/* ---- group_consumer.c ---- */

void consumer_mark_changed(struct group_consumer *g, struct member *m);
/* Takes over `target`, which was made for g->target_epoch. */
void consumer_set_target(struct group_consumer *g, struct member *m, struct partition_set *target);
/* The first half of a heartbeat that does not leave: it adds the member, or checks its epoch, and
 * takes over what it says. */
MUST_USE enum err consumer_admit(struct group_consumer *g, const struct consumer_heartbeat *h,
                                 struct member **out, struct consumer_answer *answer);
MUST_USE enum err consumer_leave(struct group_consumer *g, const struct consumer_heartbeat *h,
                                 struct consumer_answer *out);
void consumer_schedule(struct group_consumer *g, struct member *m);
void consumer_extend(struct group_consumer *g, struct member *m, uint64_t now_ns);
struct holding *consumer_find_holding(const struct group_consumer *g,
                                      const struct topic_partition *p);
/* What it holds already stays as it is. False: somebody else holds one of them. */
bool consumer_hold(struct group_consumer *g, struct member *m, const struct partition_set *s);
void consumer_release(struct group_consumer *g, const struct partition_set *s);
/* Must follow each change of the member's state or epoch, and of the target epoch. */
void consumer_count_settled(struct group_consumer *g, struct member *m);
struct member *consumer_find(const struct group_consumer *g, struct str id);
struct member *consumer_find_instance(const struct group_consumer *g, struct str id);
struct pattern *consumer_find_pattern(const struct group_consumer *g, struct str text);
void consumer_pattern_free(struct group_consumer *g, struct pattern *p);
struct member *consumer_member_new(struct group_consumer *g, const struct consumer_member *said);
/* What it held is free; the next heartbeat of anybody makes new targets. */
void consumer_member_remove(struct group_consumer *g, struct member *m);
bool consumer_may_assign(const struct group_consumer *g, uint64_t now_ns);
/* Begins an epoch when the topics are others than those that the targets were made for. Makes
 * the targets for the newest epoch, if the assignment interval has passed. */
void consumer_follow_topics(struct group_consumer *g, const struct image *i, uint64_t now_ns);
/* If the members' targets cover exactly what they subscribe to, they count as made for `i`. */
void consumer_adopt_targets(struct group_consumer *g, const struct image *i);
void consumer_reconcile(struct group_consumer *g, struct member *m,
                        const struct partition_set *owned, const struct image *i, uint64_t now_ns);
/* It abandons all that it had. */
void consumer_begin_anew(struct group_consumer *g, struct member *m);
/* Whether the member, or a new one (NULL), may say that much. */
enum err consumer_check_room(const struct group_consumer *g, const struct member *m,
                             const struct consumer_member *said, struct consumer_answer *out);
enum err consumer_find_member(const struct group_consumer *g, struct str id, struct str instance_id,
                              struct member **out);
bool consumer_is_changed(const struct group_consumer *g, int32_t epoch);
/* What it says now takes the place of what it had said; other topics begin an epoch. */
void consumer_restate(struct group_consumer *g, struct member *m,
                      const struct consumer_member *said);

#endif
