/* broker/groups/coordinator.h -- the groups that this node coordinates, each on one worker.
 *
 * A request that concerns a group goes to the worker that owns it and back. There the group is one
 * of the pure cores (raft-meta/group_*.h), made from the image when it is asked for, or when this
 * node becomes the coordinator of a group that has members: their sessions must end though nobody
 * may ever ask again.
 *
 * What members act on is true [H7, H22]: an answer leaves only when everything that the group had
 * decided until then has been applied, and where nothing had to be stored since the request came,
 * after a linearizable check that this node still coordinates; for a heartbeat one of some seconds
 * ago will do. When a decision is refused, or its fate unknown, the group here is forgotten, all
 * who wait are told to look for their coordinator again, and the next request begins with what the
 * image holds.
 *
 * Thread: coordinator_ask() on the request's worker, everything of a group on its owner.
 */
#ifndef FLUXMQ_BROKER_COORDINATOR_H
#define FLUXMQ_BROKER_COORDINATOR_H

#include "broker/groups/group_batch.h"
#include "broker/groups/group_listing.h"
#include "broker/network/request.h"
#include "raft-meta/groups/group.h"

struct coordinator; /* of one worker */
struct live_group;

struct coordinator *coordinator_new(struct worker *w);
void coordinator_start(struct coordinator *c); /* on the worker */
/* The node stops: everybody is answered. On the worker. */
void coordinator_close(struct coordinator *c);
/* After coordinator_close(): it has nothing more to ask of the quorum. */
bool coordinator_is_quiet(const struct coordinator *c);
void coordinator_free(struct coordinator *c); /* after its loop has ended */
/* Who coordinates has changed; from any thread. */
void coordinator_shards_moved(struct coordinator *c);
/* The worker's batch, which transactions use too. */
struct group_batch *coordinator_batch(struct coordinator *c);

/* One request on its way; the handler makes it in the request's arena, first in its own state. */
struct group_call {
    struct request *request;
    struct str group;
    char *group_text; /* the same, terminated; for commits and deletions alone */
    /* On the owner, with the group as it is. Ends with group_reply() or group_commit(), now or when
     * the core gives the call back as its token. */
    void (*run)(struct group_call *call, struct live_group *g);
    /* Fills the answer with an error for all of it; on any thread, maybe instead of run(), maybe
     * after it had filled another answer. */
    void (*refuse)(struct request *r, enum err e);
    /* On the request's worker, when the answer may leave; NULL: it is sent. Another group may be
     * asked then, by the same call. */
    void (*next)(struct request *r);
    /* Required if the call becomes a token of the core. On the owner, it builds the response from
     * the core's answer. False: the response does not fit into one request's memory. */
    bool (*fill_answer)(struct group_call *call, struct live_group *g,
                        const struct classic_answer *a);
    /* What follows is the coordinator's. */
    struct coordinator *owner;
    struct live_group *live; /* while it waits there */
    struct list_node node;   /* in live->waiting or live->held */
    struct group_ticket ticket;
    MetaGroupChange forget;
    void (*done)(struct group_call *call, enum err e);
    struct barrier_wait barrier;
    uint64_t checked_ns; /* when it was asked for */
    int32_t epoch;
    uint64_t arrived, due; /* what had been decided before it came, and before its answer */
    bool confirm, overflow;
    struct group_listing listing;
};

/* To the group's worker, if this node coordinates it: else it is refused. Empty ids are for
 * commits alone, as in Kafka: the handlers see to it. */
void coordinator_ask(struct group_call *call);

/* Sends the answer of a call that has a next(), on the request's worker. */
void group_send(struct group_call *call);

/* Calls visit() for every group that lives here, each on its owner, then next() on the request's
 * worker. */
struct group_tour {
    struct request *request; /* whose handler state this is */
    void (*visit)(struct group_tour *tour, struct str id, const struct group *g);
    void (*next)(struct request *r);
    int at; /* the worker */
};
void coordinator_tour(struct group_tour *tour);

/* ---- on the owner ---- */

/* Returns NULL unless the group is in the memory of this worker. */
struct live_group *coordinator_find(struct coordinator *c, struct str id);
struct group *group_of(struct live_group *g);
/* Somebody belongs to it, or the image knows it: not just a question that was asked. */
bool group_exists(const struct live_group *g);
uint64_t group_now_ns(const struct live_group *g);
/* The newest image, borrowed until the end of the turn. */
const struct image *group_image_now(const struct live_group *g);

struct worker *group_worker(const struct live_group *g); /* its owner */

/* With an authorizer, a regular expression matches only topics that a member's principal may
 * describe, so it is matched again at that member's heartbeat. This starts the search if topics or
 * ACLs have changed since the last one. `text` may be null. */
void group_refresh_pattern(struct live_group *g, struct str text, const struct principal *viewer);
/* Once a member was not told all of its assignment, every heartbeat of the group repeats the
 * assignment. So the member gets the rest when its principal is granted the right. */
void group_note_withheld(struct live_group *g);
bool group_has_withheld(const struct live_group *g);

/* librdkafka connects to its coordinator at once, but joins only when one of its topics exists. So
 * the group counts as running since a joining client has connected (GR6). */
void group_note_client(struct live_group *g, uint64_t connected_ns);

/* Logs two sentences about the group, unless this worker has logged many such lines lately. */
void group_warn(const struct live_group *g, const char *what, const char *why);

/* The group's number, as config_group_number() gives it. */
int32_t group_setting(const struct live_group *g, const char *key);

/* Tells the core of settings that may have changed since the group came to life. */
void group_follow_settings(struct live_group *g);
/* The same before a share heartbeat, which may turn an unused id into a share group. */
void group_follow_share_settings(struct live_group *g);
/* The same before a streams heartbeat. */
void group_follow_streams_settings(struct live_group *g);

/* What a call of the core is to leave its answers in; then group_carry_out() stores what must be
 * stored (output->store) and gives each answer to the fill_answer() of its call. */
struct classic_output *group_output(struct live_group *g);
void group_carry_out(struct live_group *g);

/* Before an answer that lists all members is filled: if the group is large, the request gets the
 * memory for it. */
void group_allow_listing(struct group_call *call, struct live_group *g);
/* The same for a description, which any client may ask for again and again. False: this worker has
 * described too much lately, and the client is to retry (ERR_COORDINATOR_LOAD_IN_PROGRESS). */
MUST_USE bool group_allow_description(struct group_call *call, struct live_group *g);

/* The answer is filled and leaves as soon as it is true; `confirm`: members act on it, so that a
 * check from before the request does not do. */
void group_reply(struct group_call *call, bool confirm);
void group_overflow(struct group_call *call);
/* Fills the response with the call's refuse(), and replies. */
void group_refuse(struct group_call *call, enum err e);

/* The group goes, with its offsets; nobody belongs to it. Then done(call, e), as below. */
void group_forget(struct group_call *call, struct live_group *g,
                  void (*done)(struct group_call *call, enum err e));
/* Commits in its place behind all that the group has decided, then done(call, e) on the owner fills
 * the answer, which leaves (errors: group_batch.h). `body` lives as long as the call; its group and
 * epoch are set here. The group may be gone by then. */
void group_commit(struct group_call *call, struct live_group *g, MetaCommitOffsets *body,
                  void (*done)(struct group_call *call, enum err e));
/* The same for the offsets of a transaction. */
void group_commit_pending(struct group_call *call, struct live_group *g, MetaTxnOffsets *body,
                          void (*done)(struct group_call *call, enum err e));

#endif
