/* raft-meta/quorum/raft_node_internal.h -- what the parts of raft_node share. Not for others.
 *
 *     raft_node.c       creates the node, runs its loop and closes it
 *     raft_start.c      checks a voter's files and identity; starts and stops libraft
 *     raft_apply.c      publishes applied entries; takes and installs snapshots
 *     raft_snapshot_send.c, raft_snapshot_receive.c   a snapshot from one voter to another
 *     raft_proposals.c  the way of commands and barriers: lists, lanes, the leader, the entry
 *     raft_quorum.c     the other voters: whose message is heard (G4), evidence [H15], the view
 *     raft_forming.c    an empty node forms or joins a cluster [H1]
 *     raft_founding.c   what keeps a node from founding or joining the wrong cluster
 *     raft_feed.c       the committed log, to and from nodes that do not vote
 *     raft_members.c    who votes, at run time
 *     raft_restore.c    a start from a copy of the directories, on new addresses
 *     raft_waiting.c    logs why the quorum has no leader
 *     raft_sessions.c   heartbeats; as the controller: sessions, leaders that go home
 */
#ifndef FLUXMQ_RAFT_META_RAFT_NODE_INTERNAL_H
#define FLUXMQ_RAFT_META_RAFT_NODE_INTERNAL_H

#include <raft.h>

#include "raft-meta/fsm/command.h"
#include "raft-meta/controller/controller.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/quorum/apply_queue.h"
#include "raft-meta/quorum/gathering.h"
#include "raft-meta/quorum/packing.h"
#include "raft-meta/libraft/raft_change.h"
#include "raft-meta/libraft/raft_disk_uv.h"
#include "raft-meta/libraft/raft_files.h"
#include "raft-meta/libraft/raft_io_guard.h"
#include "raft-meta/quorum/raft_metrics.h"
#include "raft-meta/quorum/note_writer.h"
#include "raft-meta/quorum/raft_disks.h"
#include "raft-meta/quorum/raft_node.h"
#include "raft-meta/quorum/view_age.h"
#include "raft-meta/libraft/raft_snapshot_file.h"
#include "raft-meta/libraft/raft_space.h"
#include "raft-meta/transport/raft_wire.h"
#include "raft-meta/controller/session.h"
#include "raft-meta/controller/silence_watch.h"
#include "raft-meta/fsm/snapshot.h"

#define PATH_BYTES_MAX 4096
#define SNAPSHOT_NEVER (UINT32_MAX / 4)
#define SWEEP_NS       50000000u

enum state {
    STATE_LOADING, /* inside raft_start(): the log is applied, nobody is told */
    STATE_OUTSIDE, /* an empty node that has found no cluster yet [H1] */
    STATE_JOINING, /* waits to lead, or to have caught up with a leader */
    STATE_FORMING, /* leads; the first command is on its way */
    STATE_READY,
    STATE_CLOSING,
    STATE_FAILED, /* the quorum's own directory failed; on_fatal was called */
};

/* What a voter has told of itself. */
struct seen_peer {
    int32_t node_id;
    bool heard; /* over a connection that is still there */
    struct peer_identity who;
    struct peer_state state;
    struct wire_assembly assembly; /* of an InstallSnapshot that it sends */
};

/* This voter's own snapshot, while it is being taken. */
struct snapshot_taking {
    bool is_active;
    _Atomic bool is_cancelled;
    uint64_t awaited_index; /* that the image must reach first (Q56); 0: it has */
    /* While the pool writes the file, the rest belongs to the pool. */
    struct image *image;
    size_t size;
    enum err error;
    struct errmsg why;
};

struct raft_node {
    struct raft_node_options o;
    char dir[PATH_BYTES_MAX], raft_dir[PATH_BYTES_MAX];
    char address[WIRE_ADDRESS_MAX]; /* "node id@directory id" [H1] */
    bool votes_alone;               /* by its files, at the start */
    char cluster_id[CLUSTER_ID_MAX + 1];
    bool cluster_id_given;                  /* formatted with it */
    struct voter voters[QUORUM_VOTERS_MAX]; /* as configured */
    int voter_count;
    uint64_t voters_digest;
    struct voter bootstrap_servers[QUORUM_VOTERS_MAX];
    int bootstrap_server_count;
    struct founding *founding;

    struct transport *transport; /* NULL: a single voter without a listener */
    struct seen_peer seen[TRANSPORT_VOTERS_MAX];
    int seen_count;
    struct peer_state told; /* what the peers know of us */
    struct loop_timer jump; /* [H15] */
    struct address_book *addresses;
    uint64_t complained_ns, hindered_ns;
    uint64_t leaderless_since_ns, leaderless_line_ns; /* raft_waiting.c */

    struct raft_disk_uv *disk; /* NULL: the simulator's */
    struct raft_io *inner;
    struct guard *guard; /* NULL while outside, and for an observer */
    bool raft_is_open;   /* raft_init() has succeeded: it must be closed */
    bool begins_no_more; /* raft_node_begin_no_more() */
    struct raft_fsm fsm;
    struct raft raft;
    struct raft_space *space;
    struct controller controller;

    enum state state;
    struct image *image; /* the newest applied */
    struct apply_queue queue;
    int job_count;         /* surveys and validations on other threads */
    struct errmsg problem; /* why an entry or a snapshot could not be applied */
    bool is_too_old;       /* it was written by a newer software */

    /* Commands: those that wait, and this node's that are with a leader or in a log: in the order
     * of their numbers. */
    struct list control, bulk, sent;
    int waiting_count;
    uint64_t waits_end_ns; /* raft_node_end_waits(); 0: not yet */
    uint64_t next_request_id;
    struct gathering gathering;
    struct loop_timer gathered;
    struct raft_apply apply;
    bool flying; /* from the proposal of an entry until it has failed, or is in the image */
    raft_term flying_term;
    uint64_t committed_index; /* of that entry, while it is in the apply queue; or 0 */
    struct list resolved;     /* answered once the image is published (Q5) */
    struct proposal form;
    bool was_leading;
    /* Barriers: those that wait, those that were asked for, those whose index is known. */
    struct list barriers, barriers_asked, barriers_known;
    struct raft_barrier barrier;
    bool barrier_flying;
    uint64_t barrier_index, barrier_id, barrier_term, barrier_link;
    struct barrier_wait join;
    bool join_asked;

    struct message pump;
    bool pump_posted, close_begun, close_at_once;
    uint64_t close_deadline_ns;
    struct loop_timer sweep;
    /* The leader as this node sees it; link: counts the connections to it that came up. */
    int32_t leader_id; /* -1: none */
    int32_t led_by;    /* the last other node that led; -1: none */
    uint64_t leader_term, link;
    uint64_t told_term;  /* of the newest leader that was logged and counted */
    raft_id seen_leader; /* what libraft said of it when that was last looked at */
    raft_term seen_term;

    struct snapshot_taking taking;
    struct list senders, receivers; /* of snapshots, to and from other voters */
    uint64_t receivers_begun;
    bool raft_is_closed; /* for good: the node is about to be freed */
    uint64_t bytes_since_snapshot, entries_since_snapshot;
    uint64_t snapshot_overrun_bytes; /* see struct log_growth */
    uint64_t snapshot_ns;            /* when the last one was begun in this life, or 0 */
    size_t snapshot_bytes;
    struct checked_snapshot checked;   /* only within raft_node_new() */
    _Atomic size_t snapshot_bytes_max; /* SNAPSHOT_BYTES_MAX, unless a test lowers it */
    _Atomic bool snapshot_always;      /* tests: after each entry, and nothing is kept behind it */
    uint64_t restored;                 /* snapshots of a leader's that were installed */

    struct message *ready, *closed;
    struct loop *ready_loop, *closed_loop;
    struct message freeing;

    _Atomic int32_t view_leader_id; /* a copy from `view` */
    struct mutex view_lock;
    struct quorum_view view GUARDED_BY(view_lock);
    struct quorum_view leader_view; /* what the leader told last */
    uint64_t leader_view_term, leader_view_ns, view_told_ns;
    struct view_age view_age;
    /* The leader visits all brokers after a sweep or a heartbeat, but not after each commit. */
    bool observers_are_current, sessions_are_current;
    int32_t viewed_broker_count;

    struct feed *feed;
    _Atomic size_t feed_piece_bytes; /* tests: the largest snapshot piece; 0: the default */

    struct restore *restore; /* NULL: no address is avoided */

    /* raft_members.c */
    struct voter advertised; /* where the others reach this node; port 0: nowhere */
    raft_id member_id;       /* of the raft files; 0: not noted there */
    raft_id retired_id;      /* the greatest that this directory has had and lost [H1] */
    bool raft_is_ending;     /* libraft closes, the node goes on */
    struct guard *ended_guard;
    struct message raft_ended;
    struct changer changer; /* as the leader */
    struct proposal deciding;
    char decision[96];       /* in words, for the log once it is made; "": none */
    uint64_t decision_at_ns; /* refused ones wait until then */
    bool is_deciding, is_asking;
    uint64_t asked_ns;
    uint64_t unsettled_ns; /* when the one that is to vote last came nearer; 0: there is none */
    raft_id unsettled_id;
    raft_index unsettled_match;
    uint64_t dialed_epoch; /* image_voters_epoch() of the voters that are dialed */
    bool dials_recalled;   /* those of the last life, too, until it has caught up */
    uint64_t led_ns;       /* libraft heard a leader then that it can answer */

    struct note_writer voters_note, identities_note;

    struct sessions *sessions;    /* NULL: this node has none */
    struct broker_probes *probes; /* NULL until a peer has hung up */
    struct loop_timer beat;
    struct heartbeat_pause pause;
    struct raft_disks disks;
    uint64_t beat_term, beat_link; /* to whom the last heartbeat went */
    struct silence_watch silences;
    int32_t suspect; /* -1: none */
    bool was_fenced, was_registered;
    uint64_t sessions_term; /* that of the controller whose sessions they are; 0: it is another */
    uint64_t balance_due_ns;
    bool is_surveying; /* for leaders that may move, or for partitions without one */
    struct election_waits election_waits;
    bool recovering;       /* a command that gives leaders to leaderless partitions is on its way */
    bool may_hold_unclean; /* raft-meta/fsm/unclean_hold.h */
    uint64_t leaderless_due_ns; /* the next look at partitions without a leader */

    struct counter commands, entries, entry_bytes, refused, snapshots, applied_index;
    struct counter forwarded, retried, elections, dropped_messages;
    struct counter balanced, recovered, controller_index;
    struct raft_metrics metrics;
};

/* ---- raft_node.c ---- */

void node_post_pump(struct raft_node *n);
void node_fail(struct raft_node *n, enum err e, const char *why);
bool node_is_member(const struct raft_node *n, int32_t node_id);
/* It is the only voter that it knows of: nobody else can have committed anything. */
bool node_is_alone(const struct raft_node *n);
/* It leads, and has applied what was committed before (G2). */
bool node_leads(const struct raft_node *n);
/* Its image comes from a voter, by the feed. */
bool node_observes(const struct raft_node *n);
/* Everything up to this index is in the image, by whatever way it came. */
uint64_t node_applied(const struct raft_node *n);
/* Voters of the configuration in force, or as configured. */
int node_voter_count(const struct raft_node *n);
uint64_t node_now_ns(const struct raft_node *n);
bool node_only_self_is_configured(const struct raft_node *n);
/* Called at the end of each event of libraft. */
void node_on_guard_event(void *ctx);

/* ---- raft_start.c ---- */

/* What is on the disk decides whether this voter begins, goes on, or must not start. */
enum err start_look_at_files(struct raft_node *n, bool *fresh, struct errmsg *why);
enum err start_check_voters(const struct raft_node *n, struct errmsg *why);
void start_open_space(struct raft_node *n);
/* Whether an empty node may belong to a cluster that exists already, or needs others to form one.
 */
bool start_must_listen_first(const struct raft_node *n);
/* An empty voter among several waits for the others; every other one starts now. */
enum err start_begin_now(struct raft_node *n, bool fresh, struct errmsg *why);
/* For what a voter's life begins or ends with. Not while the ballast is being written, which is
 * given up for it should the disk fill up meanwhile. */
bool node_has_room(struct raft_node *n);
/* Starts libraft as the voter of that raft id; with `members` it begins the log. What goes wrong
 * is final. */
void node_begin(struct raft_node *n, raft_id id, const struct raft_configuration *members);
/* Stops libraft and gives up its files; the node goes on as an observer. */
void node_end_raft(struct raft_node *n);

/* ---- raft_apply.c ---- */

struct application;

/* The state machine as libraft sees it. */
struct raft_fsm node_fsm(struct raft_node *n);
/* Hands a committed entry to the apply queue, which copies it. An entry that was handed over before
 * is skipped. After an error the node has failed, or raft_node_new() will say why. */
enum err node_apply(struct raft_node *n, uint64_t index, const void *bytes, size_t size);
/* Makes the result of an entry the node's image. The errors are those of node_apply(). */
enum err node_publish(struct raft_node *n, struct application *a);
/* An entry has left the apply queue, or has failed. */
void node_on_applied(struct raft_node *n);
/* The image is replaced by a newer one; takes the reference. Errors as node_apply()'s. */
enum err node_install(struct raft_node *n, struct image *i);

/* ---- raft_proposals.c ---- */

void proposals_init(struct raft_node *n);
void proposals_refuse(struct raft_node *n, enum err e);
/* Everything that can go on: to the leader, into an entry, to those who wait for an index. */
void proposals_pump(struct raft_node *n);
void proposals_sweep(struct raft_node *n, uint64_t now_ns);
bool proposals_waiting(const struct raft_node *n);
bool proposals_may_go_on(const struct raft_node *n); /* what was waited for has been applied */
/* A command of the controller's own; copied. p->done runs on the loop. It is forgotten with the
 * leadership. */
void proposals_decide(struct raft_node *n, const MetaCommand *c, struct proposal *p);
/* Calls `decide`. Its decisions enter the log before every command that is waiting. */
void proposals_decide_first(struct raft_node *n, void (*decide)(struct raft_node *n));
/* A command of this node was applied; takes the outcome. */
void proposals_resolve(struct raft_node *n, MetaCommand *c, uint64_t index, MetaOutcome *o);
/* The image has jumped over commands that were not seen. */
void proposals_after_restore(struct raft_node *n);
void proposals_answer_resolved(struct raft_node *n);
void proposals_on_applied(struct raft_node *n); /* see node_on_applied() */
/* Frames of other nodes; false: malformed. */
bool proposals_on_frame(struct raft_node *n, const struct peer_identity *from,
                        enum peer_frame_type type, struct bytes payload);

/* ---- raft_quorum.c ---- */

void quorum_prepare(struct raft_node *n); /* before anything else */
MUST_USE enum err quorum_init(struct raft_node *n, struct errmsg *why);
void quorum_deinit(struct raft_node *n);
/* wire_address() and its parser, once for each address: each turn asks for those of all voters. */
void quorum_address(const struct raft_node *n, int32_t node_id, const struct uuid *directory_id,
                    char out[WIRE_ADDRESS_MAX]);
MUST_USE bool quorum_parse_address(const struct raft_node *n, const char *address, int32_t *node_id,
                                   struct uuid *directory_id);
/* guard_options.send */
/* Gives a message to libraft if its sender may be heard (G4), and frees it otherwise. */
void quorum_deliver(struct raft_node *n, const struct peer_identity *from,
                    const struct wire_envelope *e, struct raft_message *m);
int quorum_send(void *ctx, const struct raft_message *m);
/* Tells the peers what they should know, and publishes the view. */
void quorum_update(struct raft_node *n);
void quorum_sweep(struct raft_node *n, uint64_t now_ns);
void quorum_refresh_leader(struct raft_node *n);
struct seen_peer *quorum_seen_of(struct raft_node *n, int32_t node_id);

/* ---- raft_forming.c ---- */

void forming_consider(struct raft_node *n);

/* ---- raft_founding.c ---- */

/* Before quorum_init(). `fresh`: there are no raft files. free() releases n->founding.
 * ERR_CONFIG: an earlier run has found that these raft files are those of a second cluster. */
MUST_USE enum err founding_init(struct raft_node *n, bool fresh, struct errmsg *why);
/* Whether this empty node may write a first configuration. If not, `why` is empty while the node is
 * still listening, and else names the cluster that it has heard of. */
bool founding_may_begin(const struct raft_node *n, struct errmsg *why);
/* Whether this empty node may become the voter that the peer lists under its directory id. If that
 * voter has run before, the node fails. */
bool founding_may_resume(struct raft_node *n, const struct peer_state *s);
/* The same for a node that finds its directory id in its own image. */
bool founding_may_vote_as(struct raft_node *n, const struct voter_image *own);
void founding_fill_state(const struct raft_node *n, struct peer_state *s);
/* transport_options.check_cluster */
bool founding_check_cluster(void *ctx, const struct peer_identity *from, bool dialed,
                            const struct peer_state *s);
/* transport_options.on_legacy_call */
void founding_on_legacy_call(void *ctx, int32_t node_id, struct str cluster_id);
void founding_sweep(struct raft_node *n);

/* ---- raft_snapshot_send.c ---- */

/* Begins an InstallSnapshot, in the place of any earlier one to that node. False: not now. */
bool snapshot_send(struct raft_node *n, int32_t node_id, const struct wire_envelope *e,
                   const struct raft_install_snapshot *m);
/* Stops the transfer to that node, or to all nodes if `node_id` is negative. */
void snapshot_send_cancel(struct raft_node *n, int32_t node_id);

/* ---- raft_snapshot_receive.c ---- */

/* Takes the beginning or a chunk of an InstallSnapshot. False: the frame is malformed. */
bool snapshot_receive_frame(struct raft_node *n, const struct peer_identity *from,
                            struct wire_assembly *a, enum peer_frame_type type,
                            struct bytes payload);
/* Whether all of that node's snapshot has arrived, and the guard does not have it yet (G15). */
bool snapshot_receive_is_storing(const struct raft_node *n, int32_t node_id);
/* Delivers snapshots that have waited, and removes files that are no longer needed. */
void snapshot_receive_update(struct raft_node *n);
bool snapshot_receive_prepare(void *ctx, const struct raft_snapshot *s); /* for the guard */
/* False if the reference is not to a received snapshot. Otherwise `*out` is its image, or NULL if
 * this node's image was already as new. */
bool snapshot_receive_take_image(struct raft_node *n, const struct raft_buffer *b,
                                 struct image **out);

/* ---- raft_feed.c ---- */

void feed_init(struct raft_node *n);
void feed_free(struct raft_node *n);
bool feed_is_busy(const struct raft_node *n); /* it may not be freed yet */
/* Somebody waits for what has come to be. */
bool feed_has_news(const struct raft_node *n);
/* Answers those who wait; as an observer, asks. */
void feed_update(struct raft_node *n);
struct feed_server *feed_server_of(const struct raft_node *n);
/* Whether this observer has allowed its source to hold entries back. */
bool feed_takes_batches(const struct raft_node *n);
uint64_t feed_index(const struct raft_node *n); /* everything up to it has come this way */
int32_t feed_source(const struct raft_node *n); /* whom this observer follows; -1: nobody */
/* Who leads, as the voter says that this observer follows; -1: unknown. */
int32_t feed_leader(const struct raft_node *n, uint64_t *term);
/* False: malformed. */
bool feed_on_frame(struct raft_node *n, const struct peer_identity *from, enum peer_frame_type type,
                   struct bytes payload);
void feed_register_metrics(struct raft_node *n, struct metrics *m);

/* ---- raft_members.c ---- */

/* What was noted beside the raft files. */
MUST_USE enum err members_load(struct raft_node *n, struct errmsg *why);
/* Whom to dial: the voters of the image, those of the configuration, those of the last life. */
int members_addresses(const struct raft_node *n, struct voter out[TRANSPORT_ADDRESSES_MAX]);
/* At fluxmq.version 1 the image has no voters, so their configured addresses outrank remembered
 * ones, which in a restored copy are the original's. Returns NULL at other levels and for other
 * nodes. */
const struct voter *members_fixed_address(const struct raft_node *n, int32_t node_id);
/* Appends the configured addresses that are not among the `count` in `out`; returns the new count.
 */
int members_add_configured(const struct raft_node *n, struct voter out[TRANSPORT_ADDRESSES_MAX],
                           int count);
/* The voters that the last run noted; returns how many. */
int members_recall(const struct raft_node *n, struct voter *out, int most);
/* For a node without an image: notes these voters on the disk and dials them. */
void members_dial_also(struct raft_node *n, const struct voter *voters, int count);
/* The last life knew other voters. */
bool members_remember_others(const struct raft_node *n);
void members_update(struct raft_node *n);
/* This voter votes, and is to go on doing so, as far as the image says. */
bool members_is_settled(const struct raft_node *n);
/* For struct controller. */
bool members_majority_is_left(void *ctx, int32_t without);

/* ---- raft_restore.c ---- */

/* Finds out whether this start begins or continues a restore. Call it before anything is dialed. */
MUST_USE enum err restore_init(struct raft_node *n, struct errmsg *why);
void restore_free(struct raft_node *n);
/* transport_options.may_dial */
bool restore_may_dial(void *ctx, const struct voter *v);
/* Whether that address may go into the note of the voters. */
bool restore_may_note(struct raft_node *n, const struct voter *v);
/* Removes the original's addresses from what the peers are told. */
void restore_hide_addresses(const struct raft_node *n, struct peer_state *s);
void restore_on_state(struct raft_node *n, const struct peer_identity *from,
                      const struct peer_state *s);
/* Call it before proposals_pump(): its commands must precede every registration. */
void restore_update(struct raft_node *n);

/* ---- raft_waiting.c ---- */

void waiting_sweep(struct raft_node *n, uint64_t now_ns);

/* ---- raft_sessions.c ---- */

void node_sessions_init(struct raft_node *n);   /* after quorum_init() */
void node_sessions_deinit(struct raft_node *n); /* no heartbeat any more */
void node_sessions_free(struct raft_node *n);
/* Whatever may have changed: who leads, the image, the time. */
void node_sessions_update(struct raft_node *n);
void node_sessions_sweep(struct raft_node *n, uint64_t now_ns);
/* False: malformed. */
bool node_sessions_on_frame(struct raft_node *n, const struct peer_identity *from,
                            enum peer_frame_type type, struct bytes payload);
void node_sessions_on_gone(struct raft_node *n, const struct peer_identity *who);
void node_sessions_on_link(struct raft_node *n, int32_t node_id);
/* Whether this is a fence or a demotion of the controller whose cause has ended while it waited. */
bool node_decision_is_obsolete(const struct raft_node *n, const MetaCommand *c);
bool node_session_is_over(void *ctx, int32_t node_id);
void node_sessions_register_metrics(struct raft_node *n, struct metrics *m);

#endif
