/* tests/sim/checkers/oracle.h -- what must be true of what clients see; it knows nothing of the
 * product's insides.
 *
 * Nodes are named by their number, from 1 on. A node may be behind the others; what it has told in
 * a life of its process holds for what it tells later in that life.
 *
 * Clients report what they sent, what was answered and what they read, at the moment it happened
 * to them. The oracle keeps for each partition the log as clients know it (offset -> value) and
 * ends the run (sim_violation) at the first contradiction:
 *  P1  an acknowledged record is read back, at its offset, by whoever reads the whole partition;
 *      what a loss within the budget takes is a suffix of the log, never a hole
 *  P2  nothing is read at or above the high watermark that was answered with it; a fetch that began
 *      after an acknowledgement of acks=all shows that high watermark; what was read stays
 *  P4  one offset has one record, whoever reads
 *  P5  a record is stored once, the records of a producer in the order of their sequences; a
 *      duplicate is answered with the offset of the first
 *  P8  what the node has acknowledged of topics and configurations it shows from then on
 *  P9  a request that was refused leaves nothing behind; errors are ones that the request may get
 *  H48 e: no request waits beyond its own deadline; g: a fetch session hides nothing; h: the log
 *      start offset only grows, and deleted records stay deleted; n: bytes that were served stay
 *
 * The budget of losses. kill -9 loses nothing. A power failure or a failed fsync *wounds* the
 * replicas of a node, each until it is back in the ISR in the node's next life. A *cut* of a
 * partition is an event after which its log may be shorter: as many of its replicas are wounded at
 * one time as the effective min ISR, and nobody else in the ISR or the ELR; with one replica, that
 * one. What was acknowledged, or read and sent, while flush.messages=1 was in force is below every
 * later cut. For each cut of a partition the oracle keeps between which bounds the new end must
 * lie, and narrows them with all that is seen later: an old record that is still there, a new one
 * in its place. Bounds that cross are a hole, or a durable record that is gone.
 *
 * With several replicas only what was acknowledged with acks=all, or read, is held to be there.
 * What acks=1 has told may go with any change of the leader; but it is nowhere else.
 *
 * Values are small integers, one for each record that is ever sent; a topic is its index here: a
 * name that is created again is another topic.
 */
#ifndef FLUXMQ_TESTS_SIM_ORACLE_H
#define FLUXMQ_TESTS_SIM_ORACLE_H

#include "protocol/base/bytes.h"
#include "tests/sim/world/sim.h"

struct oracle;

#define ORACLE_NODES_MAX 5

struct oracle *oracle_new(struct sim *s, int nodes);

/* ---- topics ---- */

#define ORACLE_TOPIC_NAME_SIZE 32
#define ORACLE_PARTITIONS_MAX  16

/* What is known of it. A creation or deletion whose answer was lost is repeated until it is known.
 */
enum oracle_topic_state { TOPIC_CREATING, TOPIC_THERE, TOPIC_DELETING, TOPIC_GONE };

/* Its creation is asked for; returns its index. */
int oracle_topic_creating(struct oracle *o, const char *name, int partitions);
/* `node` has acknowledged it. */
void oracle_topic_created(struct oracle *o, int topic, int node, const struct uuid *id);
/* From the moment the deletion is asked for, nothing is promised but that it goes. */
void oracle_topic_deleting(struct oracle *o, int topic);
void oracle_topic_deleted(struct oracle *o, int topic, int node);

int oracle_topic_count(const struct oracle *o);
enum oracle_topic_state oracle_topic_state(const struct oracle *o, int topic);
const char *oracle_topic_name(const struct oracle *o, int topic);
const struct uuid *oracle_topic_id(const struct oracle *o, int topic);
/* The topic's records belong to one workload, which checks them itself. The oracle still follows
 * its replicas and their losses. */
void oracle_set_apart(struct oracle *o, int topic);
/* The topic exists, and any client may use it. */
bool oracle_is_shared(const struct oracle *o, int topic);
/* Whether a bit was flipped in a log of the partition, also on a node that has left it since. */
bool oracle_was_ever_damaged(const struct oracle *o, int topic, int32_t partition);
/* How many partitions it certainly has. */
int oracle_topic_partitions(const struct oracle *o, int topic);
/* CreatePartitions: asked for, and answered by `node`. */
void oracle_partitions_adding(struct oracle *o, int topic, int count);
void oracle_partitions_added(struct oracle *o, int topic, int node, int count);

/* Settings that change what is promised. While a change is under way the weaker of both counts;
 * with retention until all nodes have heard of it. */
enum oracle_setting { SETTING_FLUSH, SETTING_RETENTION_BYTES, SETTING_RETENTION_MS, SETTING_COUNT };
#define ORACLE_RETENTION_MS    5000  /* what retention.ms is, where it is set */
#define ORACLE_RETENTION_BYTES 30000 /* the same of retention.bytes */
void oracle_setting_changing(struct oracle *o, int topic, enum oracle_setting s, bool on);
void oracle_setting_changed(struct oracle *o, int topic, enum oracle_setting s, bool on);

/* One topic of a Metadata answer of `node` to a request that was sent at `asked_ns`. `whole`: all
 * topics were asked for, and oracle_metadata_end() follows. */
void oracle_metadata_begin(struct oracle *o);
void oracle_metadata_topic(struct oracle *o, int node, uint64_t asked_ns, const char *name,
                           const struct uuid *id, int partitions);
void oracle_metadata_end(struct oracle *o, int node, uint64_t asked_ns);
/* UNKNOWN_TOPIC_OR_PARTITION or _ID came for it from `node`. */
void oracle_topic_unknown(struct oracle *o, int node, uint64_t asked_ns, int topic,
                          int32_t partition);

/* ---- replicas ---- */

/* How many each partition of the topic has, and the effective min ISR; asked for, or changed: the
 * least that was in force counts. Without a word, one replica. */
void oracle_replication(struct oracle *o, int topic, int replicas, int min_isr);
/* The topic has unclean.leader.election.enable: its records may go at any time. In the end its
 * replicas are equal all the same. */
void oracle_may_elect_unclean(struct oracle *o, int topic);
bool oracle_is_unclean(const struct oracle *o, int topic);
/* Metadata, or an image, has shown the replicas of a partition: they change only where somebody
 * has asked for it. */
void oracle_replicas(struct oracle *o, int topic, int32_t partition, const int32_t *nodes,
                     int32_t count);
uint32_t oracle_replica_nodes(const struct oracle *o, int topic, int32_t partition); /* bits */
/* They are to be on these nodes (bits): asked for, and answered. What has no answer may be carried
 * out long after. Accepted, they are there in the end. */
void oracle_moving(struct oracle *o, int topic, int32_t partition, uint32_t nodes);
void oracle_move_answered(struct oracle *o, int topic, int32_t partition, uint32_t nodes,
                          bool accepted);
/* Where they are now, and who of them is in the ISR or the ELR, by the newest image (bits). */
void oracle_moved(struct oracle *o, int topic, int32_t partition, uint32_t nodes,
                  uint32_t eligible);
/* Before fluxmq.version 6 a new min ISR ends the ELR, however small the ISR is: until enough are
 * eligible again, a record is lost when these `isr_count` lose it (P1). */
void oracle_elr_dropped(struct oracle *o, int topic, int32_t partition, int isr_count);
/* The same of a leader; -1: none, or of an unknown epoch (H48d). */
void oracle_leader(struct oracle *o, int topic, int32_t partition, int32_t leader, int32_t epoch);
/* The replica of this node is in the ISR, in the node's present life. */
void oracle_in_sync(struct oracle *o, int topic, int32_t partition, int node);
/* So many of its replicas are wounded that any of its records may go yet. */
bool oracle_is_at_risk(const struct oracle *o, int topic, int32_t partition);
/* What the node's replica lacks it lost in an earlier life, if at all: it has had to find out. */
bool oracle_is_aware(const struct oracle *o, int topic, int32_t partition, int node);

/* ---- a moment: taken when a request is sent to `node`, given with what its answer says ---- */

struct oracle_mark {
    uint64_t asked_ns;
    int node;
    int cuts;            /* how many the partition had had */
    int lives;           /* how often the node had been started */
    int seen_offline;    /* how often its replica had been seen offline */
    int64_t acked_end;   /* the node's high watermark of this life was at least this */
    int64_t kept_end;    /* and the log's end at least this */
    int64_t durable_end; /* no restart may hide the records below this */
    int64_t start_seen;  /* the log start offset was at least this in this life */
    int64_t start_floor;
    bool diverged; /* the node may still hold records that the partition has lost */
};
struct oracle_mark oracle_mark(struct oracle *o, int topic, int32_t partition, int node);

/* ---- producing ---- */

/* Values of one batch follow each other. */
uint64_t oracle_values_new(struct oracle *o, int32_t count);

/* All nodes follow AG1 from the start, so neither timestamps nor wall clocks age a record. */
void oracle_count_from_arrival(struct oracle *o);
/* The timestamp of a record is `age_ms` before now. */
void oracle_record_made(struct oracle *o, uint64_t value, int64_t age_ms);

struct oracle_batch {
    int topic;
    int32_t partition;
    uint64_t first_value;
    int32_t count;
    int64_t producer_id; /* -1: not idempotent */
    int16_t producer_epoch;
    int32_t base_sequence;
    int16_t acks;
    bool by_name; /* not by topic id: a successor of the same name may get it */
    bool transactional;
};

enum oracle_outcome {
    ORACLE_ACKED,
    ORACLE_DUPLICATE, /* DUPLICATE_SEQUENCE_NUMBER: it is there, where is not said */
    ORACLE_REFUSED,   /* this attempt has certainly not written it */
    ORACLE_UNKNOWN,
};

/* An attempt, to `node`; the mark comes back with its outcome. */
struct oracle_mark oracle_sending(struct oracle *o, const struct oracle_batch *b, int node);
void oracle_sent(struct oracle *o, const struct oracle_mark *m, const struct oracle_batch *b,
                 enum oracle_outcome outcome, int64_t base_offset);
/* The node refused the sequence of a batch all of whose predecessors it has acknowledged. */
void oracle_sequence_refused(struct oracle *o, const struct oracle_mark *m,
                             const struct oracle_batch *b, int cuts_at_first);
/* How many cuts the partition has had. */
int oracle_cuts(struct oracle *o, int topic, int32_t partition);
/* An id that InitProducerId gave: nobody had it before. */
void oracle_producer_id(struct oracle *o, int64_t producer_id);

/* ---- reading ---- */

struct oracle_fetch {
    int topic;
    int32_t partition;
    int64_t fetch_offset, high_watermark, last_stable_offset, log_start_offset;
    bool to_log_end; /* by a debugging consumer: what is not committed may be among it, and go */
    int64_t next;    /* the offset that must come next; -1 at first; kept by oracle_read_batch() */
};
void oracle_fetched(struct oracle *o, const struct oracle_mark *m, const struct oracle_fetch *f);
/* A batch of it, before its records. */
void oracle_read_batch(struct oracle *o, const struct oracle_mark *m, struct oracle_fetch *f,
                       int64_t base_offset, int64_t last_offset);
void oracle_read_record(struct oracle *o, const struct oracle_mark *m, const struct oracle_fetch *f,
                        int64_t offset, int32_t leader_epoch, uint64_t value);
/* A transaction marker is at this offset, and so no record is. */
void oracle_read_marker(struct oracle *o, const struct oracle_mark *m, const struct oracle_fetch *f,
                        int64_t offset);
/* Bytes that are no batch, a wrong CRC, a record that nobody has sent: `what` says it. This breaks
 * P4 in a damaged log too, for a node checks its bytes after a start (S12). */
_Noreturn void oracle_read_garbage(struct oracle *o, int topic, int32_t partition, int64_t offset,
                                   const char *what);
/* The answer was empty although it waited for its whole max.wait. */
void oracle_read_nothing(struct oracle *o, const struct oracle_mark *m, int topic,
                         int32_t partition, int64_t fetch_offset);
/* Since when somebody knows that there is a committed record at this offset; UINT64_MAX: nobody
 * does, or it may have been lost since. */
uint64_t oracle_known_since(const struct oracle *o, int topic, int32_t partition, int64_t offset);
/* `epoch`: in which the node was asked to lead; -1: not known, or it need not lead. */
void oracle_out_of_range(struct oracle *o, const struct oracle_mark *m, int topic,
                         int32_t partition, int64_t fetch_offset, int32_t epoch);

/* ListOffsets: earliest (-2) and latest (-1); and by timestamp: `found` is the first record at or
 * after it, -1 none. */
void oracle_listed_start(struct oracle *o, const struct oracle_mark *m, int topic,
                         int32_t partition, int64_t offset);
void oracle_listed_end(struct oracle *o, const struct oracle_mark *m, int topic, int32_t partition,
                       int64_t offset);

/* DeleteRecords asked for (INT64_MAX: up to the high watermark), and acknowledged. Without that it
 * may be carried out until the cluster was left in peace for a while. */
void oracle_deleting(struct oracle *o, int topic, int32_t partition, int64_t before);
void oracle_deleted(struct oracle *o, int topic, int32_t partition, int64_t before,
                    int64_t low_watermark);

/* The topic may be tiered from now on, so its local logs may lack records that clients can read. */
void oracle_tiering_begins(struct oracle *o, int topic);
/* Whether the topic was tiered and may have lost records. A leader may then have restarted its log
 * at the tiered end, without its producers and with the markers that TS5 adds. */
bool oracle_may_have_restarted(const struct oracle *o, int topic, int32_t partition);
/* The bucket has the partition up to this offset. */
void oracle_tiered(struct oracle *o, int topic, int32_t partition, int64_t end);
/* The leader's first object begins at `start`. A follower now serves from there, also if it had
 * evicted more than the leader when an earlier tiering ended. */
void oracle_bucket_begins(struct oracle *o, int topic, int32_t partition, int leader,
                          int64_t start);
/* The end of its tiering is asked for. That deletes all records that have left the local logs. */
void oracle_tiering_ends(struct oracle *o, int topic);

/* Somebody leads who was not in sync, and so may have been away when records were deleted: they are
 * there again, as in Kafka. */
void oracle_deleted_may_return(struct oracle *o, int topic, int32_t partition);

/* ---- what was done to the nodes ---- */

void oracle_killed(struct oracle *o, int node);       /* kill -9; also: it ended by itself */
void oracle_power_failed(struct oracle *o, int node); /* the page cache is gone */
void oracle_clock_moved(struct oracle *o);            /* a wall clock: no age is known any more */
/* After a power failure: the disk is gone, too. All that was acknowledged must have been on other
 * nodes, but for what has one replica: of that nothing is believed any more. */
void oracle_wiped(struct oracle *o, int node);
/* The same of a single replica that was given to the node before it had told of its new disk; topic
 * -1: of one that is not known. */
void oracle_gone_with_disk(struct oracle *o, int topic, int32_t partition, int node);
/* One of the node's two log directories is gone, */
void oracle_directory_lost(struct oracle *o, int node);
/* and with it a replica of this partition. The others have all that it had; if there are none, or
 * only damaged ones, nothing of it is believed any more. */
void oracle_lost_with_directory(struct oracle *o, int topic, int32_t partition, int node);
/* The replica is offline. Its node may copy it from the leader again, without a restart. */
void oracle_replica_offline(struct oracle *o, int topic, int32_t partition, int node);
/* The clean stop is done; with no error of the disk in this life everything is on stable storage.
 */
void oracle_stopped(struct oracle *o, int node);
/* Whoever has an error of the disk in this life may be offline until the next. */
void oracle_disk_failing(struct oracle *o, int node);
/* It cannot be written or read in places: a replica may leave for the rest of this life, as if it
 * were lost. */
void oracle_disk_broken(struct oracle *o, int node);
/* From the next stop on, what is not durable may be gone: an fsync will fail. */
void oracle_sync_failing(struct oracle *o, int node);
/* A file of this partition was damaged at rest, while the node was down. By the path: "…/NAME-N/…";
 * false: of no partition that is known. A log may be offline from then on, and no byte of it is
 * owed; but nobody gets a wrong one, and what others have is there. */
bool oracle_damaged(struct oracle *o, int node, const char *path);
/* Records of it may have been deleted on request, or by retention. */
bool oracle_is_trimmed(const struct oracle *o, int topic, int32_t partition);
/* Whether only retention.bytes can have raised the start offset that far. */
bool oracle_is_trimmed_by_size(const struct oracle *o, int topic, int32_t partition, int64_t start);
/* What it had nobody else has for certain: nothing is believed of it any more. */
bool oracle_is_damaged(const struct oracle *o, int topic, int32_t partition);
/* The nodes whose replicas were damaged, whether or not they have been repaired (bits). */
uint32_t oracle_damaged_nodes(const struct oracle *o, int topic, int32_t partition);

/* Something is being done to the cluster (UINT64_MAX), or was until then. */
void oracle_disturbed(struct oracle *o, uint64_t until_ns);
/* Nothing has disturbed the cluster for so long that who was asked then knew what another node had
 * told at `since_ns`. */
bool oracle_was_settled(const struct oracle *o, uint64_t since_ns, uint64_t asked_ns);

/* ---- the end ---- */

/* After healing: read from its log start to its high watermark, all through oracle_read_record().
 */
void oracle_partition_read(struct oracle *o, const struct oracle_mark *m, int topic,
                           int32_t partition, int64_t log_start_offset, int64_t high_watermark);
/* From now on nobody writes, and each partition is read from start to end. */
void oracle_final_begin(struct oracle *o);
/* Too many of its logs are damaged for it to be served. */
void oracle_need_not_be_read(struct oracle *o, int topic, int32_t partition);
/* All other partitions that exist have been read. */
void oracle_finish(struct oracle *o);

#endif
