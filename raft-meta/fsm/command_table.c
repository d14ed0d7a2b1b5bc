#include "raft-meta/fsm/command_table.h"

#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_tier_topic.h"
#include "raft-meta/fsm/group_change.h"
#include "raft-meta/fsm/healing.h"
#include "raft-meta/fsm/maintenance.h"
#include "raft-meta/image/image.h"
#include "raft-meta/fsm/schema_space.h"
#include "raft-meta/fsm/topic_policy.h"

/* ---- fields that are newer than their command ---- */

static void need(int16_t *level, int16_t needed)
{
    if (*level < needed)
        *level = needed;
}

static int16_t register_broker_level(const MetaCommand *c)
{
    if (c->register_broker->has_late_directories)
        return LATE_DIRECTORY_LEVEL;
    if (c->register_broker->is_cordoned)
        return DIRECTORY_MOVES_LEVEL;
    return c->register_broker->controller_only ? DEDICATED_CONTROLLER_LEVEL : 0;
}

static int16_t assign_directories_level(const MetaCommand *c)
{
    return c->assign_directories->sets_cordon ? DIRECTORY_MOVES_LEVEL : 0;
}

static int16_t unfence_broker_level(const MetaCommand *c)
{
    return c->unfence_broker->lost_leader_epoch != 0 ? LOG_LOSS_LEVEL : 0;
}

static int16_t set_directory_health_level(const MetaCommand *c)
{
    for (size_t k = 0; k < c->set_directory_health->n_items; k++) {
        const MetaDirectoryHealth *h = c->set_directory_health->items[k]->health;

        if (h != NULL && h->state == DIRECTORY_FULL)
            return FULL_DIRECTORY_LEVEL;
    }
    return 0;
}

static int16_t partition_change_level(const MetaCommand *c)
{
    for (size_t k = 0; k < c->partition_change->n_items; k++) {
        if (c->partition_change->items[k]->log_report != NULL)
            return LOG_LOSS_LEVEL;
    }
    return 0;
}

static int16_t create_shares_level(const MetaCommand *c)
{
    for (size_t k = 0; k < c->create_shares->n_items; k++) {
        if (c->create_shares->items[k]->imported_epoch != 0)
            return LOG_LOSS_LEVEL;
    }
    return 0;
}

static int16_t tier_advance_level(const MetaCommand *c)
{
    for (size_t k = 0; k < c->tier_advance->n_items; k++) {
        if (c->tier_advance->items[k]->swept_generation != 0 ||
            c->tier_advance->items[k]->suspects != NULL)
            return TIER_LOANS_LEVEL;
    }
    return 0;
}

static int16_t create_topics_level(const MetaCommand *c)
{
    int16_t level = 0;

    for (size_t t = 0; t < c->create_topics->n_topics; t++) {
        const MetaCreateTopics__Topic *topic = c->create_topics->topics[t];

        if (topic->follows_policy)
            need(&level, TOPIC_POLICY_LEVEL);
        if (topic->restore != NULL)
            need(&level, TIERED_STORAGE_LEVEL);
        if (topic->restore != NULL && topic->restore->loan != NULL)
            need(&level, topic->restore->loan->is_copy ? KEPT_OWNERS_LEVEL : TIER_LOANS_LEVEL);
        if (topic->origin != NULL)
            need(&level, topic->origin->is_copy ? KEPT_OWNERS_LEVEL : KEPT_TOPICS_LEVEL);
        for (size_t e = 0; e < topic->n_configs; e++) {
            if (tier_config_enables(proto_view(topic->configs[e]->key),
                                    proto_view(topic->configs[e]->value)))
                need(&level, TIERED_STORAGE_LEVEL);
        }
        if (topic->may_lack_end)
            need(&level, CAUTIOUS_REWIND_LEVEL);
        for (size_t m = 0; m < topic->n_manual; m++) {
            if (topic->manual[m]->leader_epoch > 0)
                need(&level, ADOPTION_LEVEL);
        }
    }
    return level;
}

static int16_t delete_topics_level(const MetaCommand *c)
{
    if (c->delete_topics->deleter != 0)
        return KEPT_OWNERS_LEVEL;
    return c->delete_topics->keep_ms != 0 || c->delete_topics->purges ? KEPT_TOPICS_LEVEL : 0;
}

static int16_t alter_reassignments_level(const MetaCommand *c)
{
    return c->alter_reassignments->healing != NULL ? HEALING_LEVEL : 0;
}

static int16_t set_configs_level(const MetaCommand *c)
{
    int16_t level = 0;

    for (size_t i = 0; i < c->set_configs->n_resources; i++) {
        const MetaSetConfigs__Resource *r = c->set_configs->resources[i];

        if (r->type == CONFIG_QUOTA)
            need(&level, SECURITY_LEVEL);
        for (size_t e = 0; r->type == CONFIG_TOPIC && e < r->n_entries; e++) {
            if (r->entries[e]->op != META_SET_CONFIGS__OP__DELETE &&
                tier_config_enables(proto_view(r->entries[e]->key),
                                    proto_view(r->entries[e]->value)))
                need(&level, TIERED_STORAGE_LEVEL);
        }
        for (size_t e = 0; r->type == CONFIG_BROKER && e < r->n_entries; e++) {
            if (r->entries[e]->op != META_SET_CONFIGS__OP__DELETE &&
                str_eq_lit(proto_view(r->entries[e]->key), MAINTENANCE_KEY))
                need(&level, MAINTENANCE_LEVEL);
            if (r->entries[e]->op != META_SET_CONFIGS__OP__DELETE &&
                topic_policy_has_key(proto_view(r->entries[e]->key)))
                need(&level, TOPIC_POLICY_LEVEL);
            if (r->entries[e]->op != META_SET_CONFIGS__OP__DELETE &&
                schema_space_has_key(proto_view(r->entries[e]->key)))
                need(&level, SCHEMA_SHARES_LEVEL);
            if (r->entries[e]->op != META_SET_CONFIGS__OP__DELETE &&
                str_eq_lit(proto_view(r->entries[e]->key), HEALING_KEY) &&
                str_eq_lit(proto_view(r->entries[e]->value), "on"))
                need(&level, HEALING_LEVEL);
        }
    }
    return level;
}

static int16_t change_subject_level(const MetaCommand *c)
{
    const MetaChangeSubject *change = c->change_subject;
    int16_t level = 0;

    if (change->change_case == META_CHANGE_SUBJECT__CHANGE_REGISTER_VERSION &&
        change->register_version->schema != NULL && change->register_version->schema->origin != 0)
        need(&level, SCHEMA_ORIGIN_LEVEL);
    if (proto_view(change->user).len > 0)
        need(&level, SCHEMA_SHARES_LEVEL);
    if (change->change_case == META_CHANGE_SUBJECT__CHANGE_LAST_ID ||
        (change->change_case == META_CHANGE_SUBJECT__CHANGE_SETTINGS &&
         change->settings->clears_modes))
        need(&level, SCHEMA_SCOPES_LEVEL);
    return level;
}

static int16_t elect_leaders_level(const MetaCommand *c)
{
    int16_t level = 0;

    for (size_t i = 0; i < c->elect_leaders->n_items; i++) {
        if (c->elect_leaders->items[i]->as_configured)
            need(&level, COMPARED_LOGS_LEVEL);
    }
    return level;
}

static bool is_of_share_group(const MetaGroupBatch__Item *item)
{
    return item->body_case == META_GROUP_BATCH__ITEM__BODY_CHANGE &&
           (item->change->only_if_unused || group_change_is_of_share_group(item->change));
}

static bool is_by_leader(const MetaGroupBatch__Item *item)
{
    return item->body_case == META_GROUP_BATCH__ITEM__BODY_COMMIT && item->commit->by_leader;
}

static int16_t group_batch_level(const MetaCommand *c)
{
    int16_t level = 0;

    for (size_t i = 0; i < c->group_batch->n_items; i++) {
        const MetaGroupBatch__Item *item = c->group_batch->items[i];

        if (item->body_case == META_GROUP_BATCH__ITEM__BODY_COMMIT && item->commit->adopted)
            need(&level, ADOPTION_LEVEL);
        if (item->body_case == META_GROUP_BATCH__ITEM__BODY_CHANGE && item->change->part != 0)
            need(&level, WIDE_GROUPS_LEVEL);
        if (is_by_leader(item))
            need(&level, KEPT_OFFSETS_LEVEL);
        if (is_of_share_group(item))
            need(&level, SHARE_GROUPS_LEVEL);
    }
    return level;
}

static int16_t txn_batch_level(const MetaCommand *c)
{
    int16_t level = 0;

    for (size_t i = 0; i < c->txn_batch->n_items; i++) {
        const MetaGroupBatch__Item *item = c->txn_batch->items[i];

        if (item->body_case == META_GROUP_BATCH__ITEM__BODY_TXN_EXPIRE && item->txn_expire->evicts)
            need(&level, TXN_FAIRNESS_LEVEL);
        if (is_by_leader(item))
            need(&level, KEPT_OFFSETS_LEVEL);
        if (is_of_share_group(item))
            need(&level, SHARE_GROUPS_LEVEL);
    }
    return level;
}

static int16_t retire_markers_level(const MetaCommand *c)
{
    int16_t level = 0;

    for (size_t i = 0; i < c->retire_markers->n_items; i++) {
        if (c->retire_markers->items[i]->replicated != 0)
            need(&level, REPLICATED_MARKERS_LEVEL);
    }
    return level;
}

static int16_t mirror_reports_level(const MetaCommand *c)
{
    int16_t level = 0;

    for (size_t i = 0; i < c->mirror_reports->n_items; i++) {
        if (c->mirror_reports->items[i]->kind == META_MIRROR_REPORTS__ITEM__KIND__SKIP)
            need(&level, SAFE_LINKS_LEVEL);
    }
    return level;
}

static int16_t put_link_level(const MetaCommand *c)
{
    const MetaLinkSettings *s = c->put_link->settings;

    return s != NULL && (s->excluded_topics[0] != '\0' || s->excluded_groups[0] != '\0')
               ? SAFE_LINKS_LEVEL
               : 0;
}

static int16_t link_round_level(const MetaCommand *c)
{
    return c->link_round->source_mirrors_us != 0 ? SAFE_LINKS_LEVEL : 0;
}

static int16_t link_offsets_level(const MetaCommand *c)
{
    for (size_t k = 0; k < c->link_offsets->n_groups; k++) {
        if (c->link_offsets->groups[k]->is_share)
            return LINKED_SHARES_LEVEL;
    }
    return 0;
}

static int16_t delete_acls_level(const MetaCommand *c)
{
    return c->delete_acls->includes_local || c->delete_acls->forgets_revocations ? SAFE_LINKS_LEVEL
                                                                                 : 0;
}

static int16_t reverse_mirrors_level(const MetaCommand *c)
{
    int16_t level = 0;

    for (size_t i = 0; i < c->reverse_mirrors->n_topics; i++) {
        const MetaReverseMirrors__Topic *t = c->reverse_mirrors->topics[i];

        if (t->n_starts > 0 || t->n_safe_offsets > 0)
            need(&level, SAFE_LINKS_LEVEL);
    }
    return level;
}

/* ---- the table ---- */

#define ROW(body, name, level, flags, field_level)                                                 \
    [META_COMMAND__BODY_##body] = {(name), (level), (flags), (field_level)}

static const struct command_kind kinds[] = {
    ROW(FORM_CLUSTER, "FormCluster", FIRST_LEVEL, COMMAND_CONTROL, NULL),
    ROW(REGISTER_BROKER, "RegisterBroker", FIRST_LEVEL, COMMAND_CONTROL | COMMAND_CHANGES_BROKERS,
        register_broker_level),
    ROW(ADD_DIRECTORY, "AddDirectory", LATE_DIRECTORY_LEVEL,
        COMMAND_CONTROL | COMMAND_CHANGES_BROKERS, NULL),
    ROW(UNFENCE_BROKER, "UnfenceBroker", FIRST_LEVEL, COMMAND_CONTROL | COMMAND_CHANGES_BROKERS,
        unfence_broker_level),
    ROW(FENCE_BROKER, "FenceBroker", FIRST_LEVEL, COMMAND_CONTROL | COMMAND_CHANGES_BROKERS, NULL),
    ROW(CONTROLLED_SHUTDOWN, "ControlledShutdown", FIRST_LEVEL,
        COMMAND_CONTROL | COMMAND_CHANGES_BROKERS, NULL),
    ROW(SET_DIRECTORY_HEALTH, "SetDirectoryHealth", DEMOTION_LEVEL,
        COMMAND_CONTROL | COMMAND_CHANGES_BROKERS, set_directory_health_level),
    ROW(UNREGISTER_BROKER, "UnregisterBroker", FIRST_LEVEL, COMMAND_CHANGES_BROKERS, NULL),
    ROW(CREATE_TOPICS, "CreateTopics", FIRST_LEVEL,
        COMMAND_PLACED | COMMAND_LINK_MAY_SEND | COMMAND_GROWS_IMAGE, create_topics_level),
    ROW(DELETE_TOPICS, "DeleteTopics", FIRST_LEVEL, COMMAND_MAKES_ROOM, delete_topics_level),
    ROW(FORGET_KEPT, "ForgetKept", KEPT_TOPICS_LEVEL, COMMAND_MAKES_ROOM, NULL),
    ROW(MEASURE_KEPT, "MeasureKept", KEPT_SIZES_LEVEL, 0, NULL),
    ROW(CREATE_PARTITIONS, "CreatePartitions", FIRST_LEVEL,
        COMMAND_PLACED | COMMAND_LINK_MAY_SEND | COMMAND_GROWS_IMAGE | COMMAND_ITEMIZED, NULL),
    ROW(SET_CONFIGS, "SetConfigs", FIRST_LEVEL, COMMAND_LINK_MAY_SEND, set_configs_level),
    ROW(ALLOCATE_PRODUCER_IDS, "AllocateProducerIds", FIRST_LEVEL, COMMAND_ITEMIZED, NULL),
    ROW(UPDATE_FEATURES, "UpdateFeatures", FIRST_LEVEL, 0, NULL),
    ROW(PARTITION_CHANGE, "PartitionChange", FIRST_LEVEL, COMMAND_CONTROL, partition_change_level),
    ROW(REPLICA_OFFLINE, "ReplicaOffline", FIRST_LEVEL, COMMAND_CONTROL | COMMAND_ITEMIZED, NULL),
    ROW(REPLICA_ONLINE, "ReplicaOnline", FIRST_LEVEL, COMMAND_CONTROL | COMMAND_ITEMIZED, NULL),
    ROW(ASSIGN_DIRECTORIES, "AssignDirectories", FIRST_LEVEL, COMMAND_ITEMIZED,
        assign_directories_level),
    ROW(ELECT_LEADERS, "ElectLeaders", FIRST_LEVEL, COMMAND_CONTROL, elect_leaders_level),
    ROW(NO_OP, "NoOp", FIRST_LEVEL, COMMAND_MAKES_ROOM | COMMAND_ITEMIZED, NULL),
    ROW(REPLICA_ENDS, "ReplicaEnds", REPLICA_ENDS_LEVEL, COMMAND_CONTROL | COMMAND_ITEMIZED, NULL),
    ROW(RAISE_REMOVAL_OFFSETS, "RaiseRemovalOffsets", COMPACTION_LEVEL, COMMAND_ITEMIZED, NULL),
    ROW(RESERVE_IDS, "ReserveIds", RESERVED_IDS_LEVEL, COMMAND_MAKES_ROOM | COMMAND_ITEMIZED, NULL),
    ROW(ALTER_REASSIGNMENTS, "AlterReassignments", REASSIGNMENT_LEVEL, 0,
        alter_reassignments_level),
    ROW(ALTER_USERS, "AlterUsers", SECURITY_LEVEL, COMMAND_ITEMIZED, NULL),
    ROW(CREATE_ACLS, "CreateAcls", SECURITY_LEVEL,
        COMMAND_LINK_MAY_SEND | COMMAND_GROWS_IMAGE | COMMAND_ITEMIZED, NULL),
    ROW(DELETE_ACLS, "DeleteAcls", SECURITY_LEVEL, COMMAND_LINK_MAY_SEND, delete_acls_level),
    ROW(GROUP_BATCH, "GroupBatch", GROUPS_LEVEL, 0, group_batch_level),
    ROW(CREATE_SHARES, "CreateShares", SHARE_GROUPS_LEVEL, COMMAND_ITEMIZED, create_shares_level),
    ROW(ADVANCE_SHARES, "AdvanceShares", SHARE_GROUPS_LEVEL, COMMAND_ITEMIZED, NULL),
    ROW(ALTER_SHARES, "AlterShares", SHARE_GROUPS_LEVEL, 0, NULL),
    ROW(RECORD_DROPS, "RecordDrops", SHARE_DROPS_LEVEL, COMMAND_ITEMIZED, NULL),
    ROW(CLEAR_DROPS, "ClearDrops", SHARE_DROPS_LEVEL, 0, NULL),
    ROW(TXN_BATCH, "TxnBatch", TRANSACTIONS_LEVEL, 0, txn_batch_level),
    ROW(RETIRE_MARKERS, "RetireMarkers", TRANSACTIONS_LEVEL, COMMAND_MAKES_ROOM,
        retire_markers_level),
    ROW(RECORD_VOTERS, "RecordVoters", VOTERS_LEVEL, COMMAND_CONTROL | COMMAND_ITEMIZED, NULL),
    ROW(ADD_VOTER, "AddVoter", VOTERS_LEVEL, COMMAND_CONTROL | COMMAND_ITEMIZED, NULL),
    ROW(REMOVE_VOTER, "RemoveVoter", VOTERS_LEVEL, COMMAND_CONTROL | COMMAND_ITEMIZED, NULL),
    ROW(SETTLE_VOTER, "SettleVoter", VOTERS_LEVEL, COMMAND_CONTROL | COMMAND_ITEMIZED, NULL),
    ROW(CHANGE_SUBJECT, "ChangeSubject", SCHEMAS_LEVEL, 0, change_subject_level),
    ROW(PUT_LINK, "PutLink", LINKS_LEVEL, 0, put_link_level),
    ROW(DELETE_LINK, "DeleteLink", LINKS_LEVEL, 0, NULL),
    ROW(RECOPY_TOPICS, "RecopyTopics", SAFE_LINKS_LEVEL, 0, NULL),
    ROW(LINK_ROUND, "LinkRound", LINKS_LEVEL, COMMAND_LINK_MAY_SEND | COMMAND_ITEMIZED,
        link_round_level),
    ROW(LINK_OFFSETS, "LinkOffsets", LINKS_LEVEL, COMMAND_LINK_MAY_SEND | COMMAND_ITEMIZED,
        link_offsets_level),
    ROW(MOVE_MIRRORS, "MoveMirrors", LINKS_LEVEL, COMMAND_LINK_MAY_SEND, NULL),
    ROW(MIRROR_REPORTS, "MirrorReports", LINKS_LEVEL, 0, mirror_reports_level),
    ROW(REVERSE_MIRRORS, "ReverseMirrors", LINKS_LEVEL, 0, reverse_mirrors_level),
    ROW(LINK_FINDINGS, "LinkFindings", SAFE_LINKS_LEVEL, COMMAND_LINK_MAY_SEND, NULL),
    ROW(ACKNOWLEDGE_FINDINGS, "AcknowledgeFindings", SAFE_LINKS_LEVEL, 0, NULL),
    ROW(TIER_ADVANCE, "TierAdvance", TIERED_STORAGE_LEVEL, COMMAND_MAKES_ROOM | COMMAND_ITEMIZED,
        tier_advance_level),
    ROW(TIER_OWNER, "TierOwner", TIERED_STORAGE_LEVEL, COMMAND_MAKES_ROOM, NULL),
    ROW(TIER_ADOPT, "TierAdopt", TIERED_STORAGE_LEVEL, 0, NULL),
    ROW(TIER_FOLDER, "TierFolder", TIERED_STORAGE_LEVEL, COMMAND_MAKES_ROOM, NULL),
};

const struct command_kind *command_kind(uint32_t type)
{
    return type < ARRAY_COUNT(kinds) && kinds[type].name != NULL ? &kinds[type] : NULL;
}

bool command_has_flag(const MetaCommand *c, enum command_flag flag)
{
    const struct command_kind *kind = command_kind((uint32_t)c->body_case);

    return kind != NULL && (kind->flags & (unsigned)flag) != 0;
}
