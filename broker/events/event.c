#include "broker/events/event.h"

static const struct {
    const char *name;
    bool is_warning;
} kinds[EVENT_KIND_COUNT] = {
    [EVENT_TOPIC_CREATED] = {"topic_created", false},
    [EVENT_TOPIC_DELETED] = {"topic_deleted", false},
    [EVENT_DELETED_TOPIC_ERASED] = {"deleted_topic_erased", true},
    [EVENT_PARTITIONS_ADDED] = {"partitions_added", false},
    [EVENT_RECORDS_DELETED] = {"records_deleted", false},
    [EVENT_CONFIG_CHANGED] = {"config_changed", false},
    [EVENT_QUOTA_CHANGED] = {"quota_changed", false},
    [EVENT_ACL_CREATED] = {"acl_created", false},
    [EVENT_ACL_DELETED] = {"acl_deleted", false},
    [EVENT_USER_CHANGED] = {"user_changed", false},
    [EVENT_SHARE_OFFSETS_RESET] = {"share_offsets_reset", false},
    [EVENT_SHARE_OFFSETS_DELETED] = {"share_offsets_deleted", false},
    [EVENT_SHARE_GROUP_DELETED] = {"share_group_deleted", false},
    [EVENT_SHARE_DROPS_CLEARED] = {"share_drops_cleared", false},
    [EVENT_TIER_CLAIMED] = {"tier_claimed", false},
    [EVENT_TIER_ADOPTED] = {"tier_adopted", true},
    [EVENT_TIER_RESTORED] = {"tier_restored", false},
    [EVENT_TIER_FOLDER_RETIRED] = {"tier_folder_retired", false},
    [EVENT_TIER_FOLDER_DELETED] = {"tier_folder_deleted", false},
    [EVENT_FEATURE_CHANGED] = {"feature_changed", false},
    [EVENT_PARTITION_OFFLINE] = {"partition_offline", true},
    [EVENT_PARTITION_ONLINE] = {"partition_online", false},
    [EVENT_MIN_ISR_LOST] = {"min_isr_lost", true},
    [EVENT_MIN_ISR_REGAINED] = {"min_isr_regained", false},
    [EVENT_FOLLOWER_LAGGED] = {"follower_lagged", false},
    [EVENT_LEADER_CHANGED] = {"leader_changed", false},
    [EVENT_UNCLEAN_ELECTION] = {"unclean_election", true},
    [EVENT_GROUPS_EVICTED] = {"groups_evicted", true},
    [EVENT_GROUP_REWOUND] = {"group_rewound", true},
    [EVENT_REPLICA_OFFLINE] = {"replica_offline", true},
    [EVENT_REPLICA_ONLINE] = {"replica_online", false},
    [EVENT_MOVE_STARTED] = {"move_started", false},
    [EVENT_MOVE_FINISHED] = {"move_finished", false},
    [EVENT_MOVE_CANCELLED] = {"move_cancelled", false},
    [EVENT_MOVE_PROGRESS] = {"move_progress", false},
    [EVENT_HEALING_WAITS] = {"healing_waits", true},
    [EVENT_NODE_FENCED] = {"node_fenced", true},
    [EVENT_NODE_UNFENCED] = {"node_unfenced", false},
    [EVENT_NODE_SHUTTING_DOWN] = {"node_shutting_down", false},
    [EVENT_NODE_UNREGISTERED] = {"node_unregistered", false},
    [EVENT_DISK_DEMOTED] = {"disk_demoted", true},
    [EVENT_DISK_REINSTATED] = {"disk_reinstated", false},
    [EVENT_MAINTENANCE_CHANGED] = {"maintenance_changed", false},
    [EVENT_VOTER_CHANGED] = {"voter_changed", false},
    [EVENT_LINK_CHANGED] = {"link_changed", false},
    [EVENT_MIRROR_CHANGED] = {"mirror_changed", false},
    [EVENT_MIRROR_TRIMMED] = {"mirror_trimmed", false},
    [EVENT_NODE_STARTED] = {"node_started", false},
    [EVENT_NODE_STOPPED] = {"node_stopped", false},
    [EVENT_NODE_STALLED] = {"node_stalled", true},
    [EVENT_QUORUM_ELECTED] = {"quorum_elected", false},
    [EVENT_QUORUM_LOST] = {"quorum_lost", true},
    [EVENT_QUORUM_REGAINED] = {"quorum_regained", false},
    [EVENT_PEER_LOST] = {"peer_lost", false},
    [EVENT_PEER_SLOW] = {"peer_slow", true},
    [EVENT_PEER_REGAINED] = {"peer_regained", false},
    [EVENT_DISK_FAILED] = {"disk_failed", true},
    [EVENT_DISK_FULL] = {"disk_full", true},
    [EVENT_DISK_SLOW] = {"disk_slow", false},
    [EVENT_DISK_STALLED] = {"disk_stalled", true},
    [EVENT_DISK_RECOVERED] = {"disk_recovered", false},
    [EVENT_DISK_MOVE_STARTED] = {"disk_move_started", false},
    [EVENT_DISK_MOVE_FINISHED] = {"disk_move_finished", false},
    [EVENT_DISK_MOVE_CANCELLED] = {"disk_move_cancelled", true},
    [EVENT_REPLICA_REMADE] = {"replica_remade", true},
    [EVENT_DESCRIPTORS_EXHAUSTED] = {"descriptors_exhausted", true},
    [EVENT_CONNECTIONS_REFUSED] = {"connections_refused", true},
    [EVENT_METADATA_RECOVERED] = {"metadata_recovered", true},
    [EVENT_SALVAGE_CHANGED] = {"salvage_changed", false},
    [EVENT_SHARE_RECORDS_LOST] = {"share_records_lost", true},
    [EVENT_SHARE_RECORDS_DROPPED] = {"share_records_dropped", true},
    [EVENT_SHARE_STATE_TRUNCATED] = {"share_state_truncated", true},
    [EVENT_TIER_LOG_REPAIRED] = {"tier_log_repaired", false},
    [EVENT_HISTORY_GAP] = {"history_gap", false},
};

const char *event_kind_name(enum event_kind kind)
{
    return kinds[kind].name;
}

bool event_kind_parse(struct str name, enum event_kind *out)
{
    for (int k = 0; k < EVENT_KIND_COUNT; k++) {
        if (str_eq(name, str_from(kinds[k].name))) {
            *out = (enum event_kind)k;
            return true;
        }
    }
    return false;
}

bool event_kind_is_warning(enum event_kind kind)
{
    return kinds[kind].is_warning;
}

/* Ids and hashes are stored and compared between nodes, so this function must never change. */
uint64_t event_id_mix(uint64_t id, uint64_t value)
{
    id = (id ^ value) * 0x9e3779b97f4a7c15ULL + 1;
    return id ^ (id >> 29);
}

uint64_t event_id_mix_text(uint64_t id, struct str text)
{
    for (int32_t i = 0; i < text.len; i++)
        id = event_id_mix(id, (uint8_t)text.ptr[i]);
    return event_id_mix(id, 0);
}

uint32_t event_topic_hash(struct str topic)
{
    return (uint32_t)event_id_mix_text(0, topic);
}

enum event_match event_matches_topic(const struct event *e, struct str topic)
{
    if (e->kind == EVENT_HISTORY_GAP || e->kind == EVENT_METADATA_RECOVERED)
        return EVENT_MATCH_MAYBE;
    if (e->scope == EVENT_SCOPE_TOPIC || e->scope == EVENT_SCOPE_TOPIC_CONFIG)
        return str_eq(e->name, topic) ? EVENT_MATCH_YES : EVENT_MATCH_NO;
    if (e->scope != EVENT_SCOPE_MANY_TOPICS)
        return EVENT_MATCH_NO;

    uint32_t hash = event_topic_hash(topic);

    for (int32_t i = 0; i < e->topic_hash_count; i++) {
        if (e->topic_hashes[i] == hash)
            return EVENT_MATCH_YES;
    }
    return e->topic_hash_count < e->topic_count ? EVENT_MATCH_MAYBE : EVENT_MATCH_NO;
}
