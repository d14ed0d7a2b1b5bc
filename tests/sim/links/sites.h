/* tests/sim/links/sites.h -- a run of two clusters with a cluster link between them.
 *
 * Site 0 is the source at first, and site 1 has the mirrors. The operator may promote them or fail
 * them over, and may then reverse the direction. The time from one reversal to the next is a term.
 * Both clusters use the same node ids and count their producer ids from 0.
 *
 * Thread: the simulator's fibers. Nothing here is freed, because a run has a process of its own.
 */
#ifndef FLUXMQ_TESTS_SIM_SITES_H
#define FLUXMQ_TESTS_SIM_SITES_H

#include "raft-meta/image/image.h"
#include "raft-meta/image/link_table.h"
#include "tests/sim/run.h"

#define SITES_RUN           "link: two clusters" /* is counted once in each such run */
#define SITE_NODES_MAX      3
#define SITE_PARTITIONS_MAX 3
#define SITE_KEYS           24 /* of the compacted topic */
#define NO_SITE             (-1)
#define EXPIRING_MS         6000 /* log.retention.ms of site 0 */

#define APPLICATION_GROUP "application"
#define MOVED_GROUP       "moved" /* commits on both sites (Y8) */

enum site_topic_number {
    EVENTS,   /* the application's input */
    OUTPUT,   /* its output */
    ORDERS,   /* transactions */
    KEYED,    /* compacted */
    TRIMMED,  /* DeleteRecords */
    EXPIRING, /* has the short default retention of site 0 */
    RISKY,    /* allows unclean elections */
    AGAIN,    /* is deleted and created again at the source */
    LATE,     /* is created while the link runs */
    SITE_TOPICS
};

struct site {
    struct run run;      /* its machines, in the form that client.h needs */
    struct image *image; /* the newest one that a node has shown */
    bool is_durable;     /* it flushes every record */
    /* By node. The node may have changed its logs since the watcher last looked inside. */
    bool is_unseen[SITE_NODES_MAX + 1];
    struct fiber *nemesis; /* the fiber of its faults; a wake makes it strike at once */
};

/* What was acknowledged or read at one offset. */
struct known_entry {
    uint32_t record; /* an index of `records`, or a marker; 0: unknown */
    uint32_t crc;    /* of its batch; 0: unknown */
};

struct known_log {
    struct known_entry *v; /* by offset */
    int64_t end, capacity;
};

struct site_partition {
    struct known_log known[2]; /* by site */
    int64_t start_bound;       /* the highest start offset that a writable copy has had (Y5) */
    int64_t acked_end;         /* at the source, in this term */
    int64_t deleted_below[2];  /* by site: the highest acknowledged DeleteRecords (Y20) */
    int64_t uncut_end;         /* `acked_end` when the mirror was last seen without all its cuts */
    int64_t cut;               /* once the mirror is promoted */
    int64_t first_local;       /* the lowest offset that the mirror's site acknowledged (Y4) */
    int64_t committed;         /* the application's last acknowledged commit at the source */
    int64_t committed_at_move; /* the same when the operator first asked for the promotion */
    uint64_t local_index;      /* of an image that has a local commit of MOVED_GROUP; 0: none */
};

struct site_topic {
    enum site_topic_number number;
    const char *name;
    bool is_used;      /* it has been created, and has followed every move so far */
    struct uuid id[2]; /* by site; zero: it has not been seen there */
    bool has_lost[2];  /* by site: a fault may have taken the end of its logs */
    bool is_recreated; /* the source's topic may be gone */
    bool is_moving;    /* the operator has asked to promote it or to fail it over */
    bool is_promoted;  /* the watcher has seen that */
    bool is_failover;
    bool has_diverged;     /* it has stopped with records that the source has lost for good */
    bool is_reversing;     /* the mirror's site may still hold records of the last term */
    int state;             /* enum mirror_state, as last seen; -1: there is no mirror */
    int32_t message_bytes; /* max.message.bytes, if the source has set it in this term (Y10) */
    struct site_partition partitions[SITE_PARTITIONS_MAX];
};

struct site_record {
    enum site_topic_number topic;
    int32_t partition;
    uint8_t key;
    uint32_t transaction; /* an index of `transactions`; 0: none */
    uint32_t input;       /* of an output: the record that was processed */
    /* Of an input: its first acknowledged output that no failover has lost. */
    enum { OUTPUT_NONE, OUTPUT_WRITTEN, OUTPUT_LOST } output;
    int64_t output_offset;
};

struct site_transaction {
    int site;
    bool may_commit;  /* an EndTxn with a commit was sent */
    bool must_commit; /* it was acknowledged, and no failover has come since */
};

struct site_batch;
struct site_client;

/* Another kind of run sets these, and then judges the responses instead of mirror_history.c. */
struct site_observer {
    void (*on_acknowledged)(struct site_client *a, const struct site_batch *b,
                            uint32_t first_record);
    void (*on_producer_id)(struct site_client *a);
};

struct sites {
    const struct site_observer *observer; /* may be NULL */
    int64_t wall_skew_ms;                 /* of all nodes and clients */
    struct run *run;
    struct sim *sim;
    struct site sites[2];
    int source;  /* the site that the link reads from */
    int term;    /* from 1 on */
    int writing; /* the site that the clients use, or NO_SITE while they are stopped */
    int busy;    /* clients that are in the middle of a step */
    struct site_topic topics[SITE_TOPICS];
    int64_t sync_interval_ms, delete_retention_ms;

    struct site_record *records; /* [0] is not used */
    uint32_t record_count;
    struct site_transaction *transactions; /* [0] is not used */
    uint32_t transaction_count;

    bool has_forgotten; /* a producer still writes to `forgotten_site` */
    int forgotten_site;
    struct fiber *forgotten; /* a wake makes it write at once */
    uint64_t steps_ns[8];    /* by writing client: when it last began a step that succeeded */
    int writer_count;
    bool is_ending; /* the clients end */

    int faults_in_force;
    uint64_t faults_until_ns;
    uint64_t calm_until_ns; /* no fault begins before this time */
    uint64_t disturbed_ns;  /* when the last fault ended */
    uint64_t hindered_ns;   /* when a fault or the operator last kept the link from copying */
};

/* Runs the plan of `r`, which has a link, to its end. */
void sites_run(struct run *r);

/* Prepares the topics' table, the network and the clients' process. It makes no cluster. */
void sites_init(struct sites *w, struct run *r);
/* Makes the cluster of an ordinary run site 0, so that the clients of site_client.h can use it. The
 * caller keeps the site's image up to date. */
void sites_init_around(struct sites *w, struct run *r);
/* Runs `drive` on a fiber until it has called sites_end(), which stops all nodes. */
void sites_drive(struct sites *w, void (*drive)(void *arg), void *arg);
void sites_end(struct sites *w);

bool sites_have(const struct sites *w, enum link_kind k);
void sites_count(struct sites *w, const char *format, ...) PRINTF(2, 3);
struct machine *site_machine(const struct sites *w, int site, int node);
int site_node_count(const struct sites *w, int site);

/* These read the site's newest image. Their results are valid until the fiber waits. They return
 * NULL or 0 if the image lacks the thing. */
const struct topic_image *site_topic_image(const struct sites *w, int site,
                                           const struct site_topic *t);
int32_t site_partition_count(const struct sites *w, int site, const struct site_topic *t);
const struct partition_image *site_partition_image(const struct sites *w, int site,
                                                   const struct site_topic *t, int32_t partition);
/* The group's offset in a partition of EVENTS. */
bool site_committed(const struct sites *w, int site, const char *group, int32_t partition,
                    struct committed_offset *out);

/* Pauses a loop that waits for something that must happen, and that began at `since_ns`. After a
 * while, it holds back new faults. If the wait outlasts the faults by too long, it reports the text
 * as a violation. */
void sites_wait(struct sites *w, uint64_t since_ns, const char *invariant, const char *format, ...)
    PRINTF(4, 5);

/* These start the fibers of site_faults.c and site_workloads.c. */
void site_faults_begin(struct sites *w);
void site_workloads_begin(struct sites *w);

/* Starts a fiber that repeats `step` on the site `writing`. A step returns false if it has failed.
 */
void site_start_writer(struct site_client *a, bool (*step)(struct site_client *a), int pause_ms);
/* These write one batch to any topic but OUTPUT, or one transaction. */
bool site_step_write(struct site_client *a);
bool site_step_transact(struct site_client *a);

void site_operator_create_topics(struct site_client *a);
/* Creates the link, and returns when the operator has nothing more to do. */
void site_operator_run(struct site_client *a);

#endif
