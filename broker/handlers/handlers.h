/* broker/handlers/handlers.h -- one function per API; api_table.c has the table. */
#ifndef FLUXMQ_BROKER_HANDLERS_H
#define FLUXMQ_BROKER_HANDLERS_H

#include "broker/network/request.h"

handler_fn handle_add_offsets_to_txn;
handler_fn handle_add_partitions_to_txn;
handler_fn handle_add_raft_voter;
handler_fn handle_alter_client_quotas;
handler_fn handle_alter_configs;
handler_fn handle_alter_partition_reassignments;
handler_fn handle_alter_share_group_offsets;
handler_fn handle_alter_user_scram_credentials;
handler_fn handle_api_versions;
handler_fn handle_consumer_group_describe;
handler_fn handle_consumer_group_heartbeat;
handler_fn handle_create_acls;
handler_fn handle_create_partitions;
handler_fn handle_create_topics;
handler_fn handle_delete_acls;
handler_fn handle_delete_groups;
handler_fn handle_delete_records;
handler_fn handle_delete_share_group_offsets;
handler_fn handle_delete_topics;
handler_fn handle_describe_acls;
handler_fn handle_describe_client_quotas;
handler_fn handle_describe_cluster;
handler_fn handle_describe_configs;
handler_fn handle_describe_groups;
handler_fn handle_describe_log_dirs;
handler_fn handle_describe_producers;
handler_fn handle_describe_quorum;
handler_fn handle_describe_share_group_offsets;
handler_fn handle_describe_topic_partitions;
handler_fn handle_describe_transactions;
handler_fn handle_describe_user_scram_credentials;
handler_fn handle_elect_leaders;
handler_fn handle_end_txn;
handler_fn handle_fetch;
handler_fn handle_find_coordinator;
handler_fn handle_heartbeat;
handler_fn handle_incremental_alter_configs;
handler_fn handle_init_producer_id;
handler_fn handle_init_transactions;
handler_fn handle_join_group;
handler_fn handle_leave_group;
handler_fn handle_list_config_resources;
handler_fn handle_list_groups;
handler_fn handle_list_offsets;
handler_fn handle_list_partition_reassignments;
handler_fn handle_list_transactions;
handler_fn handle_metadata;
handler_fn handle_offset_commit;
handler_fn handle_offset_delete;
handler_fn handle_offset_fetch;
handler_fn handle_offset_for_leader_epoch;
handler_fn handle_produce;
handler_fn handle_remove_raft_voter;
handler_fn handle_sasl_authenticate;
handler_fn handle_sasl_handshake;
handler_fn handle_share_acknowledge;
handler_fn handle_share_fetch;
handler_fn handle_share_group_describe;
handler_fn handle_share_group_heartbeat;
handler_fn handle_streams_group_describe;
handler_fn handle_streams_group_heartbeat;
handler_fn handle_sync_group;
handler_fn handle_txn_offset_commit;
handler_fn handle_unregister_broker;
handler_fn handle_update_features;
handler_fn handle_write_txn_markers;

/* Whether it was a follower's question for a sum (PeerSumQuestion); then it has taken the request.
 */
bool log_sum_answer(struct request *r);

#endif
