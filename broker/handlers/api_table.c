#include "broker/handlers/api_table.h"

#include "broker/handlers/handlers.h"

/* What works here, by API key. */
static handler_fn *const handlers[] = {
    [API_PRODUCE] = handle_produce,
    [API_FETCH] = handle_fetch,
    [API_LIST_OFFSETS] = handle_list_offsets,
    [API_METADATA] = handle_metadata,
    [API_OFFSET_COMMIT] = handle_offset_commit,
    [API_OFFSET_FETCH] = handle_offset_fetch,
    [API_FIND_COORDINATOR] = handle_find_coordinator,
    [API_JOIN_GROUP] = handle_join_group,
    [API_HEARTBEAT] = handle_heartbeat,
    [API_LEAVE_GROUP] = handle_leave_group,
    [API_SYNC_GROUP] = handle_sync_group,
    [API_DESCRIBE_GROUPS] = handle_describe_groups,
    [API_LIST_GROUPS] = handle_list_groups,
    [API_API_VERSIONS] = handle_api_versions,
    [API_CREATE_TOPICS] = handle_create_topics,
    [API_DELETE_TOPICS] = handle_delete_topics,
    [API_DELETE_RECORDS] = handle_delete_records,
    [API_INIT_PRODUCER_ID] = handle_init_producer_id,
    [API_OFFSET_FOR_LEADER_EPOCH] = handle_offset_for_leader_epoch,
    [API_DESCRIBE_CONFIGS] = handle_describe_configs,
    [API_ALTER_CONFIGS] = handle_alter_configs,
    [API_DESCRIBE_LOG_DIRS] = handle_describe_log_dirs,
    [API_CREATE_PARTITIONS] = handle_create_partitions,
    [API_DELETE_GROUPS] = handle_delete_groups,
    [API_OFFSET_DELETE] = handle_offset_delete,
    [API_ELECT_LEADERS] = handle_elect_leaders,
    [API_INCREMENTAL_ALTER_CONFIGS] = handle_incremental_alter_configs,
    [API_ALTER_PARTITION_REASSIGNMENTS] = handle_alter_partition_reassignments,
    [API_LIST_PARTITION_REASSIGNMENTS] = handle_list_partition_reassignments,
    [API_DESCRIBE_QUORUM] = handle_describe_quorum,
    [API_UPDATE_FEATURES] = handle_update_features,
    [API_DESCRIBE_CLUSTER] = handle_describe_cluster,
    [API_DESCRIBE_PRODUCERS] = handle_describe_producers,
    [API_UNREGISTER_BROKER] = handle_unregister_broker,
    [API_LIST_CONFIG_RESOURCES] = handle_list_config_resources,
    [API_CONSUMER_GROUP_HEARTBEAT] = handle_consumer_group_heartbeat,
    [API_CONSUMER_GROUP_DESCRIBE] = handle_consumer_group_describe,
    [API_DESCRIBE_TOPIC_PARTITIONS] = handle_describe_topic_partitions,
    [API_ADD_RAFT_VOTER] = handle_add_raft_voter,
    [API_REMOVE_RAFT_VOTER] = handle_remove_raft_voter,
};

const struct api_table api_table = {.handlers = handlers, .count = ARRAY_COUNT(handlers)};
