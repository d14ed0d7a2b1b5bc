/* raft-meta/fsm/fsm.c -- lanes, time and dispatch; see fsm.h. */
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/fsm/fsm_internal.h"

#include <limits.h>
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_acl.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/fsm/fsm_link.h"
#include "raft-meta/fsm/fsm_link_deletions.h"
#include "raft-meta/fsm/fsm_link_findings.h"
#include "raft-meta/fsm/fsm_reverse.h"
#include "raft-meta/fsm/fsm_schema.h"
#include "raft-meta/fsm/fsm_share.h"
#include "raft-meta/fsm/fsm_share_drops.h"
#include "raft-meta/fsm/fsm_tier.h"
#include "raft-meta/fsm/fsm_txn.h"

static MetaOutcome *apply_body(struct fsm_step *s, const MetaCommand *c)
{
    /* The first command of a cluster is FormCluster; nothing may come before it [H1]. */
    if (image_cluster_id(s->after).len == 0 && c->body_case != META_COMMAND__BODY_FORM_CLUSTER)
        return outcome_new(ERR_COORDINATOR_NOT_AVAILABLE, "The cluster has not been formed yet.");

    switch (c->body_case) {
    case META_COMMAND__BODY_FORM_CLUSTER:
        return fsm_form_cluster(s, c->form_cluster);
    case META_COMMAND__BODY_REGISTER_BROKER:
        return fsm_register_broker(s, c->register_broker);
    case META_COMMAND__BODY_ADD_DIRECTORY:
        return fsm_add_directory(s, c->add_directory);
    case META_COMMAND__BODY_UNFENCE_BROKER:
        return fsm_unfence_broker(s, c->unfence_broker);
    case META_COMMAND__BODY_FENCE_BROKER:
        return fsm_fence_broker(s, c->fence_broker);
    case META_COMMAND__BODY_SET_DIRECTORY_HEALTH:
        return fsm_set_directory_health(s, c->set_directory_health);
    case META_COMMAND__BODY_CONTROLLED_SHUTDOWN:
        return fsm_controlled_shutdown(s, c->controlled_shutdown);
    case META_COMMAND__BODY_UNREGISTER_BROKER:
        return fsm_unregister_broker(s, c->unregister_broker);
    case META_COMMAND__BODY_CREATE_TOPICS:
        return fsm_create_topics(s, c->create_topics);
    case META_COMMAND__BODY_DELETE_TOPICS:
        return fsm_delete_topics(s, c->delete_topics);
    case META_COMMAND__BODY_FORGET_KEPT:
        return fsm_forget_kept(s, c->forget_kept);
    case META_COMMAND__BODY_MEASURE_KEPT:
        return fsm_measure_kept(s, c->measure_kept);
    case META_COMMAND__BODY_CREATE_PARTITIONS:
        return fsm_create_partitions(s, c->create_partitions);
    case META_COMMAND__BODY_SET_CONFIGS:
        return fsm_set_configs(s, c->set_configs);
    case META_COMMAND__BODY_ALLOCATE_PRODUCER_IDS:
        return fsm_allocate_producer_ids(s, c->allocate_producer_ids);
    case META_COMMAND__BODY_RESERVE_IDS:
        return fsm_reserve_ids(s, c->reserve_ids);
    case META_COMMAND__BODY_UPDATE_FEATURES:
        return fsm_update_features(s, c->node, c->update_features);
    case META_COMMAND__BODY_PARTITION_CHANGE:
        return fsm_partition_change(s, c->partition_change);
    case META_COMMAND__BODY_REPLICA_OFFLINE:
        return fsm_replica_offline(s, c->replica_offline);
    case META_COMMAND__BODY_REPLICA_ONLINE:
        return fsm_replica_online(s, c->replica_online);
    case META_COMMAND__BODY_ASSIGN_DIRECTORIES:
        return fsm_assign_directories(s, c->assign_directories);
    case META_COMMAND__BODY_ELECT_LEADERS:
        return fsm_elect_leaders(s, c->elect_leaders);
    case META_COMMAND__BODY_REPLICA_ENDS:
        return fsm_replica_ends(s, c->replica_ends);
    case META_COMMAND__BODY_RAISE_REMOVAL_OFFSETS:
        return fsm_raise_removal_offsets(s, c->raise_removal_offsets);
    case META_COMMAND__BODY_RECORD_VOTERS:
        return fsm_record_voters(s, c->record_voters);
    case META_COMMAND__BODY_ADD_VOTER:
        return fsm_add_voter(s, c->add_voter);
    case META_COMMAND__BODY_REMOVE_VOTER:
        return fsm_remove_voter(s, c->remove_voter);
    case META_COMMAND__BODY_SETTLE_VOTER:
        return fsm_settle_voter(s, c->settle_voter);
    case META_COMMAND__BODY_ALTER_REASSIGNMENTS:
        return fsm_alter_reassignments(s, c->alter_reassignments);
    case META_COMMAND__BODY_GROUP_BATCH:
        return fsm_group_batch(s, c->node, c->group_batch);
    case META_COMMAND__BODY_ALTER_USERS:
        return fsm_alter_users(s, c->alter_users);
    case META_COMMAND__BODY_TXN_BATCH:
        return fsm_txn_batch(s, c->node, c->txn_batch);
    case META_COMMAND__BODY_RETIRE_MARKERS:
        return fsm_retire_markers(s, c->node, c->retire_markers);
    case META_COMMAND__BODY_CREATE_ACLS:
        return fsm_create_acls(s, c->create_acls);
    case META_COMMAND__BODY_DELETE_ACLS:
        return fsm_delete_acls(s, c->delete_acls);
    case META_COMMAND__BODY_CHANGE_SUBJECT:
        return fsm_change_subject(s, c->change_subject);
    case META_COMMAND__BODY_PUT_LINK:
        return fsm_put_link(s, c->put_link);
    case META_COMMAND__BODY_DELETE_LINK:
        return fsm_delete_link(s, c->delete_link);
    case META_COMMAND__BODY_RECOPY_TOPICS:
        return fsm_recopy_topics(s, c->recopy_topics);
    case META_COMMAND__BODY_LINK_ROUND:
        return fsm_link_round(s, c->link_round);
    case META_COMMAND__BODY_LINK_FINDINGS:
        return fsm_link_findings(s, c->link_findings);
    case META_COMMAND__BODY_ACKNOWLEDGE_FINDINGS:
        return fsm_acknowledge_findings(s, c->acknowledge_findings);
    case META_COMMAND__BODY_LINK_OFFSETS:
        return fsm_link_offsets(s, c->link_offsets);
    case META_COMMAND__BODY_MOVE_MIRRORS:
        return fsm_move_mirrors(s, c->move_mirrors);
    case META_COMMAND__BODY_MIRROR_REPORTS:
        return fsm_mirror_reports(s, c->node, c->mirror_reports);
    case META_COMMAND__BODY_REVERSE_MIRRORS:
        return fsm_reverse_mirrors(s, c->reverse_mirrors);
    case META_COMMAND__BODY_CREATE_SHARES:
        return fsm_create_shares(s, c->node, c->create_shares);
    case META_COMMAND__BODY_ADVANCE_SHARES:
        return fsm_advance_shares(s, c->node, c->advance_shares);
    case META_COMMAND__BODY_ALTER_SHARES:
        return fsm_alter_shares(s, c->alter_shares);
    case META_COMMAND__BODY_RECORD_DROPS:
        return fsm_record_drops(s, c->record_drops);
    case META_COMMAND__BODY_CLEAR_DROPS:
        return fsm_clear_drops(s, c->clear_drops);
    case META_COMMAND__BODY_TIER_ADVANCE:
        return fsm_tier_advance(s, c->node, c->broker_epoch, c->tier_advance);
    case META_COMMAND__BODY_TIER_OWNER:
        return fsm_tier_owner(s, c->tier_owner);
    case META_COMMAND__BODY_TIER_ADOPT:
        return fsm_tier_adopt(s, c->tier_adopt);
    case META_COMMAND__BODY_TIER_FOLDER:
        return fsm_tier_folder(s, c->tier_folder);
    case META_COMMAND__BODY_NO_OP:
        return outcome_new(ERR_NONE, NULL);
    case META_COMMAND__BODY__NOT_SET:
    case INT_MAX: /* protobuf-c ends each enum with it; a `default` would hide a missing case */
        break;
    }
    return outcome_new(ERR_INVALID_REQUEST, "A command without a body.");
}

static MetaOutcome *dispatch(struct fsm_step *s, const MetaCommand *c)
{
    MetaOutcome *o = c->link != NULL ? fsm_check_link_fence(s, c) : NULL;

    if (o != NULL)
        return o;
    s->link = c->link;
    o = apply_body(s, c);
    s->link = NULL;
    return o;
}

/* The outcome that a sequenced command has before it is even looked at; NULL: it is its turn. */
static MetaOutcome *check_lane(struct fsm_step *s, const MetaCommand *c)
{
    const struct broker_image *b = image_broker(s->after, c->node);
    const struct lane_image *l = image_lane(s->after, c->node, c->lane);
    uint64_t last = l != NULL && l->broker_epoch == c->broker_epoch ? l->seq : 0;

    if (b == NULL || b->epoch != c->broker_epoch)
        return outcome_new(ERR_STALE_BROKER_EPOCH, "The command is of another registration.");
    if (c->seq == last + 1 || MUTANT(33))
        return NULL;
    if (c->seq == last && last > 0) { /* a retry: the first outcome stands */
        MetaOutcome *o = meta_outcome__unpack(NULL, (size_t)l->outcome.len, l->outcome.ptr);

        CHECK(o != NULL);
        return o;
    }
    return outcome_new(ERR_OUT_OF_ORDER_SEQUENCE_NUMBER, "Lane %u expects command %llu, not %llu",
                       c->lane, (unsigned long long)last + 1, (unsigned long long)c->seq);
}

static void store_lane(struct fsm_step *s, const MetaCommand *c, const MetaOutcome *o)
{
    const struct broker_image *b = image_broker(s->after, c->node);
    size_t size = meta_outcome__get_packed_size(o);
    uint8_t *packed;

    /* The command itself may have ended the registration, and its lanes with it. */
    if (b == NULL || b->epoch != c->broker_epoch)
        return;
    packed = xmalloc(size + 1);
    (void)meta_outcome__pack(o, packed);
    image_put_lane(s->after, &(struct lane_image){.node = c->node,
                                                  .lane = c->lane,
                                                  .broker_epoch = c->broker_epoch,
                                                  .seq = c->seq,
                                                  .outcome = {packed, (int32_t)size}});
    free(packed);
}

MetaOutcome *fsm_apply(struct fsm_step *s, const MetaCommand *c)
{
    MetaOutcome *o;

    if (c->body_case != META_COMMAND__BODY_FENCE_BROKER)
        partitions_drop_fenced(s);
    image_advance_time(s->after, c->time_ms);
    if (c->seq == 0)
        return dispatch(s, c);
    o = check_lane(s, c);
    if (o != NULL)
        return o;
    o = dispatch(s, c);
    store_lane(s, c, o);
    return o;
}

MetaOutcome *fsm_validate(struct fsm_step *s, const MetaCommand *c)
{
    partitions_drop_fenced(s);
    return dispatch(s, c);
}
