/* raft-meta/fsm/feature_levels.h -- the levels of the feature `fluxmq.version`.
 *
 * A command, a stored format or a decision that older nodes do not know is used only when
 * image_feature(image, "fluxmq.version") has reached its level. A released level never changes.
 * broker/context/features.h names the highest level, and docs/reference/feature-levels.md
 * describes each for users.
 */
#ifndef FLUXMQ_RAFT_META_FEATURE_LEVELS_H
#define FLUXMQ_RAFT_META_FEATURE_LEVELS_H

/* ---- level 1 ---- */

/* Everything that is not listed below. */
#define FIRST_LEVEL 1

/* ---- level 2 ---- */

/* The image holds the voters, and they can be added and removed at run time. */
#define VOTERS_LEVEL 2
/* Partitions can be reassigned. */
#define REASSIGNMENT_LEVEL 2
/* The replicas of a partition whose ISR and ELR are empty report their log end offsets. */
#define REPLICA_ENDS_LEVEL 2

/* ---- level 3 ---- */

/* The image holds group coordinators, groups and committed offsets. */
#define GROUPS_LEVEL 3

/* ---- level 4 ---- */

/* CreateTopics may carry the leader epochs of adopted logs, and a commit may be an adopted one. */
#define ADOPTION_LEVEL 4
/* UnfenceBroker may name leader epochs that the broker's logs hold and the image has not reached.
 */
#define EPOCHS_LEVEL 4
/* An unclean election takes the longest known log. Below this level it takes the first replica. */
#define LONGEST_LOG_LEVEL 4
/* A broker that registers without one of its log directories has lost the replicas there. */
#define MISSING_DIRECTORY_LEVEL 4

/* ---- level 5 ---- */

/* An unclean election may choose a partition's only replica after its disk was replaced, and
 * that replica is then marked as an unclean leader. */
#define LOST_LOG_LEVEL 5
/* A new reassignment target keeps each adding replica that may hold records that others lack, and a
 * reassignment ends when its whole target is in sync. Below this level, a new target drops the
 * replicas that were added for the previous one, or forgets their log directories, and a
 * reassignment ends when the min ISR and all adding replicas are in sync. */
#define HOLDERS_LEVEL 5

/* ---- level 6 ---- */

/* A new effective min ISR that the ISR does not reach keeps the ELR. Below this level, every change
 * of the effective min ISR empties the ELR. */
#define ELR_STAYS_LEVEL 6
/* A cancelled reassignment keeps acknowledged records on min ISR replicas. Below this level, it
 * drops all adding replicas even if only one replica with those records is left. */
#define WAY_BACK_LEVEL 6

/* ---- level 7 ---- */

/* A dedicated controller may register. */
#define DEDICATED_CONTROLLER_LEVEL 7
/* A follower's token is valid at one leader only (broker/replicas/follower_token.h). */
#define FOLLOWER_TOKEN_BOUND_LEVEL 7
/* No member runs a release that needs the legacy peer handshake. */
#define NO_LEGACY_HANDSHAKE_LEVEL 7
/* Topic lists are records of their own (raft-meta/groups/group_texts.h), and a group's decision may
 * take several commands (raft-meta/groups/group_parts.h). */
#define WIDE_GROUPS_LEVEL 7

/* ---- level 8 ---- */

/* Logs are compacted, and the image holds each partition's removal offset. Snapshots have
 * format 4. */
#define COMPACTION_LEVEL 8

/* ---- level 9 ---- */

/* The image holds transactions and the markers that are due. */
#define TRANSACTIONS_LEVEL 9

/* ---- level 10 ---- */

/* The image holds SCRAM credentials, ACLs and client quotas. */
#define SECURITY_LEVEL 10
/* Every node knows offsets.export.topic by its id (protocol/base/export_topic_id.h). */
#define OFFSET_EXPORT_LEVEL 10

/* ---- level 11 ---- */

/* All kinds of metadata share one size budget (raft-meta/fsm/budget.h). */
#define BUDGET_LEVEL 11
/* Leaders report the markers that are replicated, and InitProducerId waits for no more than that.
 */
#define REPLICATED_MARKERS_LEVEL 11
/* Idle transactional ids are evicted to make room for new ones, and large transactions leave room
 * for small ones (raft-meta/fsm/fsm_txn.h). */
#define TXN_FAIRNESS_LEVEL 11
/* A producer whose transaction timed out in its last epoch is fenced like any other. Below this
 * level, it gets INVALID_PRODUCER_ID_MAPPING. */
#define LAST_EPOCH_FENCED_LEVEL 11
/* The image holds the nodes in maintenance (raft-meta/fsm/maintenance.h). */
#define MAINTENANCE_LEVEL 11

/* ---- level 12 ---- */

/* The image holds the schema registry (raft-meta/image/schema_table.h), and topics may have their
 * records validated. Snapshots have format 5. */
#define SCHEMAS_LEVEL 12

/* ---- level 13 ---- */

/* The image holds cluster links and their mirrors (raft-meta/image/link_table.h). */
#define LINKS_LEVEL 13

/* ---- level 14 ---- */

/* The image holds the ids of the topics that were deleted last. */
#define DELETED_TOPICS_LEVEL 14
/* If a live replica may have lost records, unclean.leader.election.enable elects no leader before
 * the logs have been compared (Q43). Below this level, the first live replica leads at once. */
#define COMPARED_LOGS_LEVEL 14
/* Nodes reserve the ids that lost metadata may have assigned (docs/internals/recovery.md). */
#define RESERVED_IDS_LEVEL 14

/* ---- level 15 ---- */

/* The image holds what a link has found out, so that this survives the loss of its source
 * (docs/internals/cluster-link.md). */
#define SAFE_LINKS_LEVEL 15

/* ---- level 16 ---- */

/* The topic.policy.* keys can be set, because every node enforces them. */
#define TOPIC_POLICY_LEVEL 16
/* Commands name the principal that asked for them, so that every node can log it. */
#define PRINCIPALS_LEVEL 16
/* A new Protobuf schema has an origin, and its message indexes count as its text is written. */
#define SCHEMA_ORIGIN_LEVEL 16
/* The schema registry's global settings are apart from those of the default context (SR7). One
 * command can remove all modes of a context, or raise its counter of ids. */
#define SCHEMA_SCOPES_LEVEL 16
/* The schema registry's size can be set, and each user has a share of it (SR8). */
#define SCHEMA_SHARES_LEVEL 16

/* ---- level 17 ---- */

/* The image holds share groups and their share partitions (raft-meta/image/share_table.h). */
#define SHARE_GROUPS_LEVEL 17

/* ---- level 18 ---- */

/* Coordinators store streams groups (raft-meta/groups/group_streams.h). */
#define STREAMS_GROUPS_LEVEL 18

/* ---- level 19 ---- */

/* Topics can be tiered (raft-meta/image/tier_table.h). */
#define TIERED_STORAGE_LEVEL 19

/* ---- level 20 ---- */

/* The image holds the demoted directories (raft-meta/fsm/demotion.h). Below this level, a stalled
 * disk fences its whole node, and a slow disk keeps its leaderships. */
#define DEMOTION_LEVEL 20
/* The controller moves replicas by itself (raft-meta/fsm/healing.h). */
#define HEALING_LEVEL 20
/* A node that a majority of the voters suspects is fenced before its session ends. */
#define EARLY_FENCE_LEVEL 20
/* published-offsets has the leader epoch of each log's last batch (storage/log/log_stamp.h). */
#define STAMPS_LEVEL 20
/* If a log may have lost its end, the groups' offsets go back (raft-meta/fsm/fsm_log_loss.h). A
 * recovery lowers no leader epoch that a node knows (Q49). */
#define LOG_LOSS_LEVEL 20
/* A group's configs name the user who has set up its dead letters (SH9). */
#define DEAD_LETTER_USER_LEVEL 20
/* The image holds the records that share groups have dropped at their delivery limit (SH10). */
#define SHARE_DROPS_LEVEL 20
/* The leaders of partitions serve the surveys of share groups (broker/share/share_survey.h). */
#define SHARE_SURVEY_LEVEL 20
/* Links copy the start offsets and the configs of share groups (Y22). */
#define LINKED_SHARES_LEVEL 20
/* A restored topic can borrow a folder, and sweeps commit how far they go (TS12). */
#define TIER_LOANS_LEVEL 20
/* Deleted topics and records can be kept for a restore (raft-meta/image/kept_table.h). */
#define KEPT_TOPICS_LEVEL 20
/* Replicas move between log directories, and directories can be cordoned. */
#define DIRECTORY_MOVES_LEVEL 20
/* A damaged replica is repaired while its node runs (docs/internals/repair.md). */
#define REPAIR_LEVEL 20

/* ---- level 21 ---- */

/* A full directory is demoted (raft-meta/fsm/demotion.h). */
#define FULL_DIRECTORY_LEVEL 21
/* A broker registers without a stalled log directory (protocol/base/late_directory.h). */
#define LATE_DIRECTORY_LEVEL 21
/* A demotion never leaves one electable replica while another is caught up. */
#define SECOND_REPLICA_LEVEL 21
/* Healing replaces a replica by its time out of sync, and a broker that returns is on probation
 * (raft-meta/fsm/healing.h). */
#define PROBATION_LEVEL 21
/* Healing goes on while a restored topic waits for a broker. */
#define HEALING_BESIDE_RESTORE_LEVEL 21
/* Empty topics push no kept topic out, and a kept topic has its size and its replication factor. */
#define KEPT_SIZES_LEVEL 21
/* A group stays where the replicas that left the ISR last confirm the new leader's log (Q48). */
#define CONFIRMED_LOG_LEVEL 21
/* Groups allow for losses that only lost metadata knew, and a late commit keeps the stored offset
 * (Q48). */
#define CAUTIOUS_REWIND_LEVEL 21
/* A restore can copy the kept records, and a limit erases the topics of the largest holder (KP9 and
 * KP10). */
#define KEPT_OWNERS_LEVEL 21
/* An entry holds all fences that wait (Q21). An earlier release would apply them in one turn. */
#define JOINT_FENCES_LEVEL 21
/* An observer gets the offsets and transactions of other brokers in batches (Q50). */
#define FEED_BATCH_LEVEL 21
/* A partition remembers the last election that may have lost synced records (R28). */
#define LOSSY_EPOCH_LEVEL 21

/* A log directory commits small appends through its journal (storage/log/log_journal.h). */
#define JOURNAL_LEVEL 22
/* The default of flush.messages is 1, and transactions are synced with any value (R32). */
#define DURABLE_DEFAULT_LEVEL 22
/* A Produce with acks=1 waits for the ISR. */
#define ACKS_ONE_LEVEL 22
/* A group that reads a topic begins a new partition at its first record. */
#define NEW_PARTITION_START_LEVEL 22
/* By default, an offset is kept while its partition still has that position. */
#define KEPT_OFFSETS_LEVEL 22
/* Retention by time also waits until a record has been in the cluster for that long. */
#define ARRIVAL_RETENTION_LEVEL 22
/* A share group without configs loses no job, and runs no aborted one. */
#define SAFE_QUEUE_LEVEL 22
/* An automatic replication factor grows to three when brokers join. */
#define GROWING_FACTOR_LEVEL 22

#endif
