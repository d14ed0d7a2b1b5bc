/* broker/links/round_topics.h -- what one round knows of a link's topics. This is a core.
 *
 * The list has the link's mirrors, and the source topics that match its pattern. A round first
 * lists the source's topics, then reads configs and offsets by name, and then asks for the topics
 * again. What it has read by name counts only if that second response confirms the topic's id.
 *
 * Thread:    one at a time.
 * Ownership: the list copies what it needs of responses, and borrows from the image.
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_TOPICS_H
#define FLUXMQ_BROKER_LINKS_ROUND_TOPICS_H

#include "broker/links/link_patterns.h"
#include "broker/links/round_report.h"
#include "protocol/wire/api.h"

#define ROUND_TOPICS_MAX     100000  /* of the source, that match */
#define ROUND_PARTITIONS_MAX 1000000 /* of those topics */
#define ROUND_BROKERS_MAX    1000
#define ROUND_CONFIGS_MAX    13
/* Y3: for this long, all brokers of the source must agree that a topic is gone. */
#define ROUND_EVIDENCE_MS  3000
#define ROUND_CAUGHT_UP_MS 60000 /* Y9 */

enum round_end {
    END_SOURCE, /* the high watermark */
    END_SOURCE_STABLE,
    END_SOURCE_LOG,
    END_SOURCE_START, /* the log start offset */
    END_LOCAL,        /* the high watermark */
    END_LOCAL_STABLE,
    END_LOCAL_START,
    ROUND_ENDS
};

/* What the mirror's leader has said about its comparison with the source (round_equal.h). */
struct round_proof {
    bool is_reported; /* false: the leader has not answered, or is of a release that does not say */
    bool is_partial;
    uint64_t equal_ns, promotion; /* as in struct replica_link_proof, by this node's clock */
};

struct round_partition {
    struct round_proof proof;
    int64_t ends[ROUND_ENDS];                               /* -1: unknown */
    int32_t leader, leader_epoch, isr_count, replica_count; /* at the source */
    enum err error; /* of a ListOffsets request to the source */
};

/* The source's high watermarks of all partitions of a topic, at one time. */
struct round_target {
    int64_t *ends; /* NULL: there is no target */
    int32_t count;
};

/* Y19: of a promoted topic. */
struct round_watch {
    int64_t checked_unix_ms; /* when all ends of its source were last read; 0: never */
    int64_t least_sum;       /* of those ends */
    bool has_begun; /* an earlier round has seen the promotion, so the ends were read after it */
};

/* What one round passes on to the next. A time of 0 means "not now" or "never". */
struct round_memory {
    uint64_t missing_since_ns;
    uint64_t still_since_ns, still_hash; /* since when the source's ends have had this hash */
    uint64_t promotion, ready_since_ns;  /* since when that promotion needs only a last round */
    uint64_t offsets_ns;                 /* when the last exact copy of its offsets was read */
    struct round_target target;          /* Y9 */
    int64_t target_unix_ms;
    uint64_t verified_session; /* Y15: in which it last equalled its source */
    int64_t complete_unix_ms;  /* Y19: of the last target that the mirror has reached */
    /* When the source's ends were last read, and the reading before their last change. */
    uint64_t observed_ns, grew_after_ns;
    /* Y20: the source's last known start offsets, and those that the promotion waits for. */
    struct round_target starts, start_goal;
    int32_t start_tries;
    bool has_same_starts;
    struct round_watch watch;
    bool was_tried;   /* a round has asked for its configs */
    bool was_refused; /* this cluster has refused the last change */
    struct str note;  /* what has failed in that attempt */
};

struct round_topic {
    struct str name;       /* a NUL follows it */
    struct uuid source_id; /* of a mirror, this is the id in the image */
    bool is_listed;        /* the source has listed the topic with that id */
    /* The source lists a mirror's name with another id. If the mirror is promoted, `source_count`,
     * `mirrors_us` and END_SOURCE are those of that topic. */
    bool is_recreated;
    bool is_unmatched; /* it is promoted, and the pattern leaves it out */
    bool mirrors_us;   /* at the source, it is a mirror of this cluster */
    bool was_deleted;  /* Y16: its mirror was promoted and then deleted */
    bool is_late;      /* Y18: it gets no mirror, because this cluster has taken over */
    struct round_partition *partitions;
    int32_t source_count, count; /* `count` also covers the mirror's partitions */
    const struct topic_image *local;
    const struct mirror_image *mirror; /* NULL unless it is a mirror of this link */
    bool was_mirror;                   /* when the round began */
    bool was_read_only; /* likewise, and its source topic was not known to be deleted */
    uint64_t promotion; /* likewise; 0: it was neither draining nor sealing for one */
    bool had_cuts;      /* likewise: every leader had reported its cut */

    bool wants_configs, has_configs;
    bool withholds_configs;       /* Y13 */
    struct config_entry *configs; /* Y10; NULs follow the texts */
    int32_t config_count, source_min_isr;

    int32_t confirmations, denials; /* by brokers, of `source_id` */
    bool is_hidden;                 /* the link's user may not describe it */
    bool has_moved; /* a leader or the partition count has changed, so the ends may be stale */
    struct round_memory memory;
};

struct round_topics {
    struct arena arena;
    struct round_topic *topics; /* sorted by name */
    int32_t count;
    int32_t *brokers; /* of the source, sorted */
    int32_t broker_count;
    bool has_other_brokers; /* a later response has named a further broker */
    bool is_active;         /* link_table_is_active() */
    bool is_reversed;       /* `link reverse` has made one of the read-only mirrors */
    bool mirrors_us;        /* the source mirrors a writable topic of this cluster */
    bool has_failed_over;   /* the source has one of these topics from a failover */
    struct uuid *stale;     /* see round_deletions_is_stale(); sorted */
    size_t stale_count;
};

struct round_topics_input {
    const struct metadata_response *metadata; /* of all topics; NULL: the source has not answered */
    const struct image *image;
    struct str link;
    const struct link_pattern *pattern;
    const struct round_topics *previous; /* NULL: none */
};

struct round_topics *round_topics_new(const struct round_topics_input *in,
                                      struct round_report *report);
void round_topics_free(struct round_topics *l); /* NULL is allowed */
/* Points `local` and `mirror` into a newer image. */
void round_topics_follow(struct round_topics *l, const struct image *i, struct str link);
struct round_topic *round_topics_find(const struct round_topics *l, struct str name);
bool round_topics_has_running(const struct round_topics *l); /* a running mirror */
bool round_topics_has_broker(const struct round_topics *l, int32_t id);
/* Whether a later listing has a further topic that the link would mirror. */
bool round_topics_lacks(const struct round_topics *l, const struct metadata_response *m,
                        const struct link_pattern *pattern);
/* Takes the second Metadata response. */
void round_topics_confirm(struct round_topics *l, const struct metadata_response *m);
/* Adds the topics that are not mirrored, the warnings and the records beyond the cut. */
void round_topics_report(struct round_topics *l, const struct image *i, struct round_report *out);

static inline bool round_topic_is_candidate(const struct round_topic *t)
{
    return t->is_listed && t->local == NULL && !t->mirrors_us && !t->was_deleted && !t->is_late;
}

/* Y16: a paused mirror counts too, or else a failover would bring a deleted topic back. */
static inline bool round_topic_may_be_gone(const struct round_topic *t)
{
    return !t->is_listed &&
           (mirror_is_fetching(t->mirror) ||
            (t->mirror != NULL && t->mirror->state == MIRROR_PAUSED && !t->is_recreated));
}

/* Whether the second response must come from every broker, because one stale broker would
 * otherwise stop the mirror or let its promotion lose records. */
static inline bool round_topic_needs_all_brokers(const struct round_topic *t)
{
    return t->promotion != 0 || round_topic_may_be_gone(t);
}

static inline bool round_topic_is_confirmed(const struct round_topic *t)
{
    return t->is_listed && t->confirmations > 0 && t->denials == 0;
}

void round_topic_set_note(struct round_topics *l, struct round_topic *t, const char *fmt, ...)
    PRINTF(3, 4);
/* The first source partition whose end of that kind is unknown, or -1. */
int32_t round_topic_unknown_end(const struct round_topic *t, enum round_end kind);
/* This round's ends. The target is empty unless all of them are known and confirmed. */
struct round_target round_topic_target(const struct round_topic *t, struct arena *a);
/* The first partition whose local end of that kind is below the target or unknown, or -1. */
int32_t round_topic_behind(const struct round_topic *t, struct round_target target,
                           enum round_end kind);

/* Call each of these once in a round, after round_topics_confirm(). */

/* Y3: whether the mirror must stop, because its source topic is gone or has another id. */
bool round_topic_is_gone(const struct round_topics *l, struct round_topic *t, uint64_t now_ns);
/* Y9: the time that the image should now note as `caught_up`, or 0. `read_unix_ms` is a time
 * before this round has asked for the source's ends. */
int64_t round_topic_caught_up(struct round_topics *l, struct round_topic *t, int64_t read_unix_ms,
                              int64_t period_ms);

/* ---- round_configs.c: Y10 ---- */

/* The keys to ask the source for. */
struct str_array round_config_keys(struct arena *a);
/* Keeps the values that this cluster accepts, and notes the others. */
void round_topic_take_configs(struct round_topics *l, struct round_topic *t, const struct image *i,
                              const struct describe_configs_response_describe_configs_result *in);
/* Y9: how often the image must note that a compacted mirror has caught up. It is INT64_MAX for any
 * other mirror. */
int64_t round_topic_caught_up_period_ms(const struct round_topic *t, const struct image *i);

#endif
