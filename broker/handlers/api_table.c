#include "broker/handlers/api_table.h"

#include "broker/context/node_context.h"
#include "broker/handlers/audit_changes.h"
#include "broker/handlers/cluster/metadata_listing.h"
#include "broker/handlers/handlers.h"

#define API(key, handler, rule) [API_##key] = {handler, rule}

/* The rules; see struct api_rule. docs/reference/rights.md also lists the further rights that
 * some handlers ask for. */
/* clang-format off */
#define OPEN                      {RULE_OPEN, ACL_OPERATION_ANY, ACL_RESOURCE_ANY, 0}
#define EACH(operation, resource) {RULE_EACH, ACL_##operation, ACL_##resource, 0}
#define WHOLE_CLUSTER(operation)  {RULE_WHOLE, ACL_##operation, ACL_CLUSTER, 0}
#define WHOLE(operation, resource, request, name) \
    {RULE_WHOLE, ACL_##operation, ACL_##resource, offsetof(struct request, name)}
/* clang-format on */

/* What works here, and the right that it needs. */
static const struct api_row rows[] = {
    API(PRODUCE, handle_produce, EACH(WRITE, TOPIC)),
    API(FETCH, handle_fetch, EACH(READ, TOPIC)),
    API(LIST_OFFSETS, handle_list_offsets, EACH(DESCRIBE, TOPIC)),
    API(METADATA, handle_metadata, EACH(DESCRIBE, TOPIC)),
    API(OFFSET_COMMIT, handle_offset_commit, EACH(READ, GROUP)),
    API(OFFSET_FETCH, handle_offset_fetch, EACH(DESCRIBE, GROUP)),
    API(FIND_COORDINATOR, handle_find_coordinator, EACH(DESCRIBE, GROUP)),
    API(JOIN_GROUP, handle_join_group, WHOLE(READ, GROUP, join_group_request, group_id)),
    API(HEARTBEAT, handle_heartbeat, WHOLE(READ, GROUP, heartbeat_request, group_id)),
    API(LEAVE_GROUP, handle_leave_group, WHOLE(READ, GROUP, leave_group_request, group_id)),
    API(SYNC_GROUP, handle_sync_group, WHOLE(READ, GROUP, sync_group_request, group_id)),
    API(DESCRIBE_GROUPS, handle_describe_groups, EACH(DESCRIBE, GROUP)),
    API(LIST_GROUPS, handle_list_groups, EACH(DESCRIBE, GROUP)),
    API(SASL_HANDSHAKE, handle_sasl_handshake, OPEN),
    API(API_VERSIONS, handle_api_versions, OPEN),
    API(CREATE_TOPICS, handle_create_topics, EACH(CREATE, TOPIC)),
    API(DELETE_TOPICS, handle_delete_topics, EACH(DELETE, TOPIC)),
    API(DELETE_RECORDS, handle_delete_records, EACH(DELETE, TOPIC)),
    API(INIT_PRODUCER_ID, handle_init_transactions, EACH(WRITE, TRANSACTIONAL_ID)),
    API(ADD_PARTITIONS_TO_TXN, handle_add_partitions_to_txn, EACH(WRITE, TRANSACTIONAL_ID)),
    API(ADD_OFFSETS_TO_TXN, handle_add_offsets_to_txn,
        WHOLE(WRITE, TRANSACTIONAL_ID, add_offsets_to_txn_request, transactional_id)),
    API(END_TXN, handle_end_txn, WHOLE(WRITE, TRANSACTIONAL_ID, end_txn_request, transactional_id)),
    API(TXN_OFFSET_COMMIT, handle_txn_offset_commit, EACH(WRITE, TRANSACTIONAL_ID)),
    API(DESCRIBE_TRANSACTIONS, handle_describe_transactions, EACH(DESCRIBE, TRANSACTIONAL_ID)),
    API(LIST_TRANSACTIONS, handle_list_transactions, EACH(DESCRIBE, TRANSACTIONAL_ID)),
    API(OFFSET_FOR_LEADER_EPOCH, handle_offset_for_leader_epoch, EACH(DESCRIBE, TOPIC)),
    API(WRITE_TXN_MARKERS, handle_write_txn_markers, EACH(ALTER, CLUSTER)),
    API(DESCRIBE_ACLS, handle_describe_acls, WHOLE_CLUSTER(DESCRIBE)),
    API(CREATE_ACLS, handle_create_acls, EACH(ALTER, CLUSTER)),
    API(DELETE_ACLS, handle_delete_acls, EACH(ALTER, CLUSTER)),
    API(DESCRIBE_CONFIGS, handle_describe_configs, EACH(DESCRIBE_CONFIGS, TOPIC)),
    API(ALTER_CONFIGS, handle_alter_configs, EACH(ALTER_CONFIGS, TOPIC)),
    API(ALTER_REPLICA_LOG_DIRS, handle_alter_replica_log_dirs, EACH(ALTER, CLUSTER)),
    API(DESCRIBE_LOG_DIRS, handle_describe_log_dirs, EACH(DESCRIBE, CLUSTER)),
    API(SASL_AUTHENTICATE, handle_sasl_authenticate, OPEN),
    API(CREATE_PARTITIONS, handle_create_partitions, EACH(ALTER, TOPIC)),
    API(DELETE_GROUPS, handle_delete_groups, EACH(DELETE, GROUP)),
    API(OFFSET_DELETE, handle_offset_delete, WHOLE(DELETE, GROUP, offset_delete_request, group_id)),
    API(ELECT_LEADERS, handle_elect_leaders, EACH(ALTER, CLUSTER)),
    API(INCREMENTAL_ALTER_CONFIGS, handle_incremental_alter_configs, EACH(ALTER_CONFIGS, TOPIC)),
    API(ALTER_PARTITION_REASSIGNMENTS, handle_alter_partition_reassignments, EACH(ALTER, CLUSTER)),
    API(LIST_PARTITION_REASSIGNMENTS, handle_list_partition_reassignments, WHOLE_CLUSTER(DESCRIBE)),
    API(DESCRIBE_CLIENT_QUOTAS, handle_describe_client_quotas, WHOLE_CLUSTER(DESCRIBE_CONFIGS)),
    API(ALTER_CLIENT_QUOTAS, handle_alter_client_quotas, EACH(ALTER_CONFIGS, CLUSTER)),
    API(DESCRIBE_USER_SCRAM_CREDENTIALS, handle_describe_user_scram_credentials,
        EACH(DESCRIBE, CLUSTER)),
    API(ALTER_USER_SCRAM_CREDENTIALS, handle_alter_user_scram_credentials, EACH(ALTER, CLUSTER)),
    API(DESCRIBE_QUORUM, handle_describe_quorum, WHOLE_CLUSTER(DESCRIBE)),
    API(UPDATE_FEATURES, handle_update_features, WHOLE_CLUSTER(ALTER)),
    API(DESCRIBE_CLUSTER, handle_describe_cluster, EACH(DESCRIBE, CLUSTER)),
    API(DESCRIBE_PRODUCERS, handle_describe_producers, EACH(READ, TOPIC)),
    API(UNREGISTER_BROKER, handle_unregister_broker, WHOLE_CLUSTER(ALTER)),
    API(LIST_CONFIG_RESOURCES, handle_list_config_resources, WHOLE_CLUSTER(DESCRIBE_CONFIGS)),
    API(CONSUMER_GROUP_HEARTBEAT, handle_consumer_group_heartbeat,
        WHOLE(READ, GROUP, consumer_group_heartbeat_request, group_id)),
    API(CONSUMER_GROUP_DESCRIBE, handle_consumer_group_describe, EACH(DESCRIBE, GROUP)),
    API(DESCRIBE_TOPIC_PARTITIONS, handle_describe_topic_partitions, EACH(DESCRIBE, TOPIC)),
    API(SHARE_GROUP_HEARTBEAT, handle_share_group_heartbeat,
        WHOLE(READ, GROUP, share_group_heartbeat_request, group_id)),
    API(SHARE_GROUP_DESCRIBE, handle_share_group_describe, EACH(DESCRIBE, GROUP)),
    API(SHARE_FETCH, handle_share_fetch, WHOLE(READ, GROUP, share_fetch_request, group_id)),
    API(SHARE_ACKNOWLEDGE, handle_share_acknowledge,
        WHOLE(READ, GROUP, share_acknowledge_request, group_id)),
    API(ADD_RAFT_VOTER, handle_add_raft_voter, WHOLE_CLUSTER(ALTER)),
    API(REMOVE_RAFT_VOTER, handle_remove_raft_voter, WHOLE_CLUSTER(ALTER)),
    API(STREAMS_GROUP_HEARTBEAT, handle_streams_group_heartbeat,
        WHOLE(READ, GROUP, streams_group_heartbeat_request, group_id)),
    API(STREAMS_GROUP_DESCRIBE, handle_streams_group_describe, EACH(DESCRIBE, GROUP)),
    API(DESCRIBE_SHARE_GROUP_OFFSETS, handle_describe_share_group_offsets, EACH(DESCRIBE, GROUP)),
    API(ALTER_SHARE_GROUP_OFFSETS, handle_alter_share_group_offsets,
        WHOLE(READ, GROUP, alter_share_group_offsets_request, group_id)),
    API(DELETE_SHARE_GROUP_OFFSETS, handle_delete_share_group_offsets,
        WHOLE(DELETE, GROUP, delete_share_group_offsets_request, group_id)),
};

const struct api_table api_table = {
    .rows = rows, .count = ARRAY_COUNT(rows), .audit = audit_changes};

void api_table_new_caches(struct node *n)
{
    n->metadata_listings = metadata_listings_new(n->env);
}

void api_table_free_caches(struct node *n)
{
    metadata_listings_free(n->metadata_listings);
}
