/* broker/links/link_round.h -- the rounds of one link, on its coordinator.
 *
 * A round is a fixed sequence of steps (link_round.c). A step sends requests or proposes commands,
 * and the next step begins when all of them have ended. A step that fails only reports its problem,
 * so the later steps do what they still can. The cores make the decisions.
 *
 * A `struct link_round` serves one revision of a link in one coordinator epoch.
 *
 * Thread: one worker's loop. Some steps run on the pool, while nothing else uses the round's state.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_ROUND_H
#define FLUXMQ_BROKER_LINKS_LINK_ROUND_H

#include "broker/links/link_client.h"
#include "broker/links/round_acls.h"

struct link_round;

/* What a round needs of link_rounds.c. */
struct round_owner {
    struct node *node;
    struct loop *loop;
    struct mutex lock; /* of each round's `shown` */
    /* A round has ended after link_round_end(). */
    void (*on_ended)(struct round_owner *o);
};

struct round_call {
    struct link_call call;
    struct list_node node; /* while it is queued */
    struct link_round *round;
    /* Runs if there is a response. Without it, the response is kept until round_release(). */
    void (*take)(struct link_round *r, struct round_call *c);
    bool is_local;
    bool is_optional;    /* It is no problem if the source lacks the API. */
    enum round_end kind; /* of ListOffsets */
};

struct round_command {
    struct proposal proposal;
    MetaCommand command;
    MetaLinkFence fence;
    struct link_round *round;
    struct round_topic **topics; /* that it names, if it creates or changes topics */
    int32_t topic_count;
    const char *purpose; /* completes "The link could not " */
    /* Runs at the end, with the error of the command as a whole. It may be NULL. */
    void (*take)(struct link_round *r, struct round_command *c, enum err e);
};

/* The abandonment of a promotion at its deadline, which does not wait for a round. */
struct round_deadline {
    struct loop_timer timer;
    struct round_command command;
    MetaMoveMirrors move;
    struct errmsg reason;
    bool is_proposed;
};

/* The command that stores a report's findings (Y19). */
struct round_store {
    struct round_command command;
    MetaLinkFindings body;
    struct arena arena;
    uint64_t due_ns, refused_until_ns;
    int32_t cursor;
    bool is_proposed;
};

struct link_round {
    struct list_node node; /* the owner's */
    struct round_owner *owner;
    struct node *home;
    char name[LINK_NAME_BYTES_MAX + 1];
    uint64_t link_id, revision;
    struct link_client *source, *local;
    struct link_pattern *topic_pattern, *group_pattern;
    struct loop_timer timer;
    struct round_deadline deadline;
    struct round_store store;
    struct message source_over, local_over;
    int32_t coordinator_epoch;
    bool is_ending;
    bool is_woken; /* during the running round */
    int pending;   /* calls, commands and jobs of the step, and clients that are ending */

    /* Of the running round. */
    struct image *image; /* NULL: none runs */
    const struct link_image *link;
    size_t step;
    struct job job;
    struct arena scratch;
    struct round_report *report;
    struct round_call *kept;
    struct list queued_calls;
    int calls_in_flight;
    bool has_proposed, is_reading_offsets, is_storing_offsets;
    int64_t again_ms; /* when the next round begins, after this one's end */
    uint64_t local_ends_asked_ns;
    uint64_t ends_asked_ns;
    int64_t ends_asked_unix_ms;
    int32_t listings, offsets_stored;
    int32_t share_configs_due; /* groups whose configs the source has yet to return */
    struct round_acls acls;
    enum acl_phase acl_phase;
    bool are_acls_in_step;

    /* From round to round. */
    struct round_topics *topics;
    int32_t config_cursor;
    uint64_t lists_configs_ns; /* not before this, after a denial */
    bool has_send_buffer_answer;
    int32_t send_buffer_bytes;
    uint64_t other_cluster_since_ns;
    struct round_offsets *waiting_offsets, *stored_offsets;
    /* A waiting copy steps aside while the round tries a newer one. */
    struct round_offsets *older_offsets;
    uint64_t session;           /* link_client_session() after the last reading of offsets */
    int64_t held_unix_ms;       /* since when the offsets are held back; 0: they are not */
    uint64_t holds_deletion_ns; /* since when that keeps the mirrors from deleting */
    int64_t good_round_unix_ms, offsets_unix_ms, acls_unix_ms;

    /* The last round's report, or NULL. Other threads read both under the owner's lock. */
    struct round_report *shown;
    struct round_health {
        int64_t began_unix_ms; /* when this node became the coordinator */
        bool is_paused, copies_offsets;
    } health;
};

/* ---- link_round.c ---- */

/* The first round begins after link_round_wake(). */
struct link_round *link_round_new(struct round_owner *o, const struct link_image *l,
                                  int32_t coordinator_epoch);
/* The link or a mirror has changed. A round begins at once, or after the running one. */
void link_round_wake(struct link_round *r);
void link_round_end(struct link_round *r);

/* The next round begins at most `ms` after this one. */
void round_hurry(struct link_round *r, int64_t ms);
/* `request` must live until the step has ended, as it does in `scratch`. */
struct round_call *round_call_new(struct link_round *r, int32_t broker, int16_t api_key,
                                  const void *request,
                                  void (*take)(struct link_round *r, struct round_call *c));
void round_ask(struct round_call *c);
void round_release(struct link_round *r); /* the kept response */
/* A fenced command without a body. */
void round_command_init(struct link_round *r, struct round_command *c, const char *purpose);
struct round_command *round_command_new(struct link_round *r, const char *purpose);
/* A LinkRound command with an empty body. */
struct round_command *round_note_new(struct link_round *r, const char *purpose);
void round_propose(struct round_command *c);
/* Something that link_round_end() has waited for is over. */
void round_on_done(struct link_round *r);

/* ---- round_source.c: the steps that read topics ---- */

void round_ask_topics(struct link_round *r);
void round_check_cluster(struct link_round *r);
void round_list_topics(struct link_round *r);
void round_ask_configs(struct link_round *r);
void round_ask_source_ends(struct link_round *r);
void round_confirm_topics(struct link_round *r);
void round_ask_local_ends(struct link_round *r);
void round_ask_local_starts(
    struct link_round *r); /* of the leaders that have returned their ends */

/* ---- round_mirrors.c: the steps that change mirrors ---- */

void round_follow_topics(struct link_round *r);
void round_note_caught_up(struct link_round *r);
void round_note_deletions(struct link_round *r);
void round_promote(struct link_round *r);
void round_deadline_init(struct link_round *r);
/* Sets the timer for the first deadline of a promotion. */
void round_deadline_follow(struct link_round *r);

/* ---- round_store.c ---- */

/* Proposes what the image lacks of the shown report. Returns true if it lacks nothing. */
bool round_store_findings(struct link_round *r);

/* ---- round_groups.c: the steps that copy offsets and ACLs ---- */

void round_list_groups(struct link_round *r);
void round_sort_groups(struct link_round *r);
void round_find_coordinators(struct link_round *r);
void round_fetch_offsets(struct link_round *r);
void round_check_session(struct link_round *r);
void round_take_ends(struct link_round *r);
void round_plan_offsets(struct link_round *r);
void round_store_offsets(struct link_round *r);
void round_end_offsets(struct link_round *r);
void round_report_offsets(struct link_round *r);
void round_ask_acls(struct link_round *r);
void round_plan_acls(struct link_round *r);
void round_change_acls(struct link_round *r); /* one phase */

/* ---- round_share_configs.c ---- */

void round_copy_share_configs(struct link_round *r);
void round_check_share_configs(struct link_round *r);

#endif
