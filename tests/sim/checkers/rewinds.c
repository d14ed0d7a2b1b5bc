#include "tests/sim/checkers/rewinds.h"

#include <inttypes.h>
#include <stdio.h>

#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/stale_position.h"
#include "raft-meta/groups/group.h"
#include "raft-meta/image/share_table.h"
#include "raft-meta/image/tier_table.h"
#include "tests/sim/checkers/skips.h"

#define GIVEN_MAX 4096
#define LATE_MS   300000 /* the five minutes of the manual */

static struct sim *observed;
static struct {
    char topic[64];
    int32_t partition;
    int64_t offset;
} given[GIVEN_MAX];
static int given_count;

/* An election at which all replicas have reported the same log. */
static struct whole_log {
    struct topic_partition place;
    int32_t leader_epoch;
    struct uuid incarnation; /* of the leader, because a copy of the cluster has the same epochs */
    int64_t last_epoch, end_offset;
} whole[GIVEN_MAX];
static int whole_count;

/* The reports and forks, as the commands have named them. */
static struct seen_loss {
    struct topic_partition place;
    int32_t leader_epoch;
    int64_t time_ms;
    int64_t high_watermark,
        end_offset; /* the logs agree at least up to the first, and at most to the second */
} seen[GIVEN_MAX];
static int seen_count;

/* The commit that the state machine is placing. */
static struct {
    struct str group;
    struct topic_partition place;
} committing;

void rewinds_observe(struct sim *s)
{
    observed = s;
    given_count = whole_count = seen_count = 0;
}

bool rewinds_have_given(struct str topic, int32_t partition, int64_t offset)
{
    for (int k = 0; k < given_count; k++)
        if (given[k].offset == offset && given[k].partition == partition &&
            str_eq_lit(topic, given[k].topic))
            return true;
    return false;
}

static void give(const struct topic_image *t, int32_t partition, int64_t offset)
{
    if (rewinds_have_given(t->name, partition, offset))
        return;
    CHECK(given_count < GIVEN_MAX);
    (void)snprintf(given[given_count].topic, sizeof given->topic, "%.*s", STR_ARG(t->name));
    given[given_count].partition = partition;
    given[given_count++].offset = offset;
}

static void note_loss(const struct image *i, const struct topic_partition *place,
                      int64_t high_watermark, int64_t end_offset)
{
    const struct topic_image *t = image_topic_by_id(i, &place->topic);
    const struct seen_loss l = {*place, topic_partition(t, place->partition)->leader_epoch,
                                image_time_ms(i), high_watermark, end_offset};

    for (const struct seen_loss *s = seen; s < seen + seen_count; s++)
        if (s->leader_epoch == l.leader_epoch && s->time_ms == l.time_ms &&
            topic_partition_cmp(&s->place, place) == 0)
            return; /* Another node has applied the command before. */
    CHECK(seen_count < GIVEN_MAX);
    seen[seen_count++] = l;
}

/* ---- commits ---- */

struct commit_bounds {
    int64_t least, most;
};

/* The time at which the generation began, if the group has members that name no epochs. */
static int64_t blind_since_ms(const struct image *i, const struct group_image *g, int32_t epoch)
{
    bool is_cautious = image_feature(i, "fluxmq.version") >= CAUTIOUS_REWIND_LEVEL;
    struct group_summary s;

    return g != NULL && epoch <= 0 &&
                   (group_stored_kind(g) == GROUP_CLASSIC ||
                    (group_stored_kind(g) == GROUP_CONSUMER && is_cautious)) &&
                   group_stored_member_count(g) > 0 && group_stored_summary(g, &s)
               ? s.state_ms
               : INT64_MAX;
}

/* A copy of the cluster has the same topic ids, and lost metadata has had losses too. */
static bool is_known_to(const struct partition_image *p, const struct seen_loss *l)
{
    for (int16_t k = 0; k < p->loss_count; k++)
        if (p->losses[k].leader_epoch == l->leader_epoch && p->losses[k].time_ms == l->time_ms)
            return true;
    return false;
}

/* What may be stored for a commit. It uses no offset that the product has computed. */
static struct commit_bounds bounds_of(const struct image *i, const struct partition_image *p,
                                      const struct committed_offset *asked)
{
    const struct group_image *g = group_table_find(image_groups(i), committing.group);
    const int64_t now_ms = image_time_ms(i), blind_ms = blind_since_ms(i, g, asked->leader_epoch);
    struct committed_offset stored = {.offset = 0};
    struct commit_bounds b = {asked->offset, asked->offset};
    int64_t lowest = asked->offset;
    bool is_stale = false;

    if (g != NULL)
        (void)group_image_offset(g, &committing.place, &stored);
    for (const struct seen_loss *l = seen; l < seen + seen_count; l++) {
        if (topic_partition_cmp(&l->place, &committing.place) != 0 || l->time_ms > now_ms ||
            l->leader_epoch > p->leader_epoch)
            continue;
        lowest = MIN(lowest, l->high_watermark);
        is_stale = is_stale || l->time_ms >= blind_ms ||
                   (0 <= asked->leader_epoch && asked->leader_epoch < l->leader_epoch &&
                    l->time_ms >= now_ms - LATE_MS);
        if (l->time_ms >= blind_ms && is_known_to(p, l))
            b.most = MIN(b.most, MAX(l->end_offset, stored.offset));
    }
    /* After a recovery, nothing is known of the losses that the lost metadata has had. */
    if (image_is_recently_recovered(i))
        b.least = 0;
    else if (is_stale)
        b.least = lowest;
    if (image_feature(i, "fluxmq.version") >= CAUTIOUS_REWIND_LEVEL)
        b.least = MAX(b.least, MIN(asked->offset, stored.offset));
    return b;
}

static void check_commit(const struct image *i, const struct partition_image *p,
                         const struct committed_offset *asked, int64_t offset)
{
    const struct topic_image *t = image_topic_by_id(i, &committing.place.topic);
    struct commit_bounds b = bounds_of(i, p, asked);

    if (offset < b.least || offset > b.most)
        sim_violation(observed, "Q48",
                      "%.*s-%d: the commit of %" PRId64 " with epoch %d is stored as %" PRId64
                      ", and not between %" PRId64 " and %" PRId64,
                      STR_ARG(t->name), committing.place.partition, asked->offset,
                      asked->leader_epoch, offset, b.least, b.most);
    if (offset == asked->offset)
        return;
    sim_count(observed, "groups: late commit moved back");
    give(t, committing.place.partition, offset);
}

/* ---- reports ---- */

static void check_offset(const struct topic_image *t, const MetaPartitionChange__Item *in,
                         const struct committed_offset *o)
{
    const struct partition_image *p = topic_partition(t, in->partition);
    const MetaPartitionChange__LogReport *log = in->log_report;
    int32_t epoch = o->leader_epoch >= 0 ? o->leader_epoch : o->partition_leader_epoch;
    bool may_differ = epoch > log->last_epoch && p->replica_count > 1;
    const struct log_loss *l = &p->losses[p->loss_count - 1];

    sim_checked(observed, "Q48");
    if (o->offset > (may_differ ? MAX(log->high_watermark, l->shared_offset) : log->end_offset))
        sim_violation(
            observed, "Q48",
            "%.*s-%d ends at %" PRId64 " in epoch %d, but a group stays at %" PRId64 " of epoch %d",
            STR_ARG(t->name), in->partition, log->end_offset, log->last_epoch, o->offset, epoch);
    if (o->offset == l->end_offset || o->offset == l->shared_offset ||
        o->offset == log->base_end_offset || o->offset == log->high_watermark)
        give(t, in->partition, o->offset);
}

static const struct whole_log *find_whole(const struct topic_partition *place, int32_t epoch,
                                          const struct broker_image *leader)
{
    for (const struct whole_log *w = whole; w < whole + whole_count; w++)
        if (w->leader_epoch == epoch && uuid_eq(&w->incarnation, &leader->incarnation) &&
            topic_partition_cmp(&w->place, place) == 0)
            return w;
    return NULL;
}

/* After an earlier loss, groups may have read another history, so only a first one is noted. */
static void note_election(const struct image *i, const MetaPartitionChange__Item *in)
{
    struct topic_partition place = {.partition = in->partition};
    const struct topic_image *t =
        proto_uuid(&in->topic_id, &place.topic) ? image_topic_by_id(i, &place.topic) : NULL;
    const struct partition_image *p = t != NULL ? topic_partition(t, in->partition) : NULL;
    const struct broker_image *leader = image_broker(i, in->leader);

    if (p == NULL || !partition_is_lost(p) || p->partition_epoch != in->expected_partition_epoch ||
        p->recovering_epoch != 0 || p->leader_recovery != LEADER_RECOVERED ||
        image_feature(i, "fluxmq.version") < CONFIRMED_LOG_LEVEL || leader == NULL ||
        find_whole(&place, p->leader_epoch + 1, leader) != NULL || whole_count == GIVEN_MAX)
        return;

    const struct last_known_end *ends = p->last_known_ends;

    for (int16_t k = 0; k < p->last_known_elr_count; k++)
        if (last_known_told(i, p, k) == NULL || ends[k].last_epoch != ends[0].last_epoch ||
            ends[k].end_offset != ends[0].end_offset)
            return;
    whole[whole_count++] = (struct whole_log){place, p->leader_epoch + 1, leader->incarnation,
                                              ends[0].last_epoch, ends[0].end_offset};
}

static void check_whole(const struct image *i, const struct topic_image *t,
                        const struct topic_partition *place)
{
    const struct partition_image *p = topic_partition(t, place->partition);
    const struct log_loss *l = &p->losses[p->loss_count - 1];
    const struct whole_log *w =
        find_whole(place, (int32_t)l->leader_epoch, image_broker(i, p->leader));

    if (w == NULL || w->last_epoch < 0 || w->last_epoch != l->last_epoch)
        return;
    sim_count(observed, "groups: all replicas confirm the log");
    if (l->shared_offset < MIN(w->end_offset, l->end_offset))
        sim_violation(observed, "Q48",
                      "all replicas of %.*s-%d end at %" PRId64 ", but groups go back to %" PRId64,
                      STR_ARG(t->name), place->partition, w->end_offset, l->shared_offset);
}

static void check_groups(const struct image *i, const MetaPartitionChange__Item *in)
{
    const struct group_table *groups = image_groups(i);
    struct topic_partition place = {.partition = in->partition};
    struct committed_offset o;
    struct pending_offset p;

    CHECK(proto_uuid(&in->topic_id, &place.topic));

    const struct topic_image *t = image_topic_by_id(i, &place.topic);

    note_loss(i, &place, in->log_report->high_watermark, in->log_report->end_offset);
    check_whole(i, t, &place);
    for (const struct group_image *g = group_table_next(groups, STR_NULL); g != NULL;
         g = group_table_next(groups, group_image_id(g))) {
        if (group_image_offset(g, &place, &o))
            check_offset(t, in, &o);
        for (bool more = group_image_pending_next(g, NULL, &p); more;
             more = group_image_pending_next(g, &p, &p))
            if (topic_partition_cmp(&p.place, &place) == 0)
                check_offset(t, in, &p.value);
    }
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
MetaOutcome *__real_fsm_partition_change(struct fsm_step *s, const MetaPartitionChange *c);
MetaOutcome *__wrap_fsm_partition_change(struct fsm_step *s, const MetaPartitionChange *c);

MetaOutcome *__wrap_fsm_partition_change(struct fsm_step *s, const MetaPartitionChange *c)
{
    for (size_t k = 0; k < c->n_items; k++)
        if (c->items[k]->last_known)
            note_election(fsm_step_image(s), c->items[k]);

    MetaOutcome *o = __real_fsm_partition_change(s, c);

    for (size_t k = 0; k < o->n_items; k++) {
        if (c->items[k]->log_report == NULL)
            continue;
        if (o->items[k]->error == ERR_INVALID_REQUEST)
            sim_violation(observed, "Q48", "the report of %s-%d is invalid", o->items[k]->name,
                          c->items[k]->partition);
        if (o->items[k]->error == ERR_NONE)
            check_groups(fsm_step_image(s), c->items[k]);
    }
    return o;
}

MetaOutcome *__real_fsm_tier_adopt(struct fsm_step *s, const MetaTierAdopt *c);
MetaOutcome *__wrap_fsm_tier_adopt(struct fsm_step *s, const MetaTierAdopt *c);

MetaOutcome *__wrap_fsm_tier_adopt(struct fsm_step *s, const MetaTierAdopt *c)
{
    MetaOutcome *o = __real_fsm_tier_adopt(s, c);
    const struct image *i = fsm_step_image(s);
    struct uuid id;

    for (size_t k = 0; k < o->n_items; k++) {
        const MetaTierAdopt__Item *in = c->items[k];

        if (o->items[k]->error != ERR_NONE || in->fork == NULL || !proto_uuid(&in->topic_id, &id))
            continue;

        int64_t start = tier_table_partition(image_tiers(i), &id, in->partition).start_offset;

        int64_t fork = MAX(in->fork->offset, start);

        give(image_topic_by_id(i, &id), in->partition, fork);
        if (in->fork->epochs_are_shared)
            note_loss(i, &(struct topic_partition){id, in->partition}, fork, fork);
    }
    return o;
}

struct committer __real_stale_position_committer(const struct image *i, struct str group,
                                                 const struct topic_partition *place,
                                                 const struct partition_image *p, int32_t epoch);
struct committer __wrap_stale_position_committer(const struct image *i, struct str group,
                                                 const struct topic_partition *place,
                                                 const struct partition_image *p, int32_t epoch);

struct committer __wrap_stale_position_committer(const struct image *i, struct str group,
                                                 const struct topic_partition *place,
                                                 const struct partition_image *p, int32_t epoch)
{
    committing.group = group;
    committing.place = *place;
    return __real_stale_position_committer(i, group, place, p, epoch);
}

void __real_stale_position_place_commit(const struct image *i, const struct partition_image *p,
                                        const struct committer *from, struct committed_offset *o);
void __wrap_stale_position_place_commit(const struct image *i, const struct partition_image *p,
                                        const struct committer *from, struct committed_offset *o);

/* A commit without a response may arrive at any time, so only the state machine knows its order. */
void __wrap_stale_position_place_commit(const struct image *i, const struct partition_image *p,
                                        const struct committer *from, struct committed_offset *o)
{
    const struct committed_offset asked = *o;

    skips_on_commit(p, o);
    __real_stale_position_place_commit(i, p, from, o);
    check_commit(i, p, &asked, o->offset);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
