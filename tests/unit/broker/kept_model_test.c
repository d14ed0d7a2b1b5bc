/* Every order of deletions, restores, purges, expiries, crashes and evictions, up to a bound.
 *
 * The rules are KP3, KP4, KP8 and KP9: no leader serves a deleted or purged record unless a restore
 * has asked for it or its plan has warned of it. No last copy goes without a plan or a warning that
 * says so.
 *
 * The product supplies the state machine, the controller's elections, the rules for entries and
 * origins (salvage_rules.h, kept_rules.h, log_dir_kept.h), the plan of a restore (kept_plan.h) and
 * the warning of a decommission (kept_drops.h).
 *
 * The model supplies the rest. It has two brokers, and topics with one partition on both. A log or
 * an entry is an array of records, and every write is durable. A running broker follows the image
 * and its leader at once, and a crash only fences it. The model builds the brokers' lists and the
 * commands in the place of the handlers. It has no bucket (see tier_model_test.c), and reaches no
 * limit of KP2. Crashes within a restore's file operations are in log_salvage_test.c.
 */
#include <stdio.h>

#include "broker/client/kept_drops.h"
#include "broker/replicas/kept_rules.h"
#include "broker/replicas/salvage_rules.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "tests/support/c/model_images.h"
#include "tests/support/c/tier_commands.h"

#define NODES   2
#define TOPICS  3 /* the first one, and two that are restored */
#define RECORDS 3
#define ENTRIES (2 * TOPICS + 2)
#define KEEP_MS 5000

/* A record is one bit, so a set of records is a byte. */
typedef uint8_t records;

/* A log or an entry. */
struct copy {
    int32_t epochs[RECORDS];
    records at[RECORDS];
    uint8_t start, end, exists;
    uint8_t topic, cause;            /* of an entry */
    int32_t purge_count, last_epoch; /* likewise */
};

struct broker {
    struct copy logs[TOPICS], entries[ENTRIES];
    int32_t is_down;
};

/* What the oracle knows of a topic. It follows from the steps and their responses alone. */
struct truth {
    records allowed, owed; /* what its leader, or a restore of the topic, may and must serve */
    records range_allowed, range_owed; /* the same for a restore of its deleted records */
    records deleted, purged;
    records warned_of;      /* deleted ones that its plan has said may come back */
    records at_risk;        /* during an unclean election */
    records disputed;       /* such an election has lost them or brought them back */
    records last_deleted;   /* a restore of records undoes the latest deletion, and perhaps more */
    records promised_count; /* by the plan of a restore of records */
    uint8_t exists, has_led, was_unclean, purge_count;
    uint8_t parent;      /* one more than the topic that a purge of this one includes */
    uint8_t out_of_sync; /* a bit for each broker that was outside the ISR at the deletion */
};

struct world {
    uint32_t image;
    struct broker brokers[NODES];
    struct truth truths[TOPICS];
    uint8_t topic_count, record_count, eviction_count;
    uint8_t has_fault; /* a broker has crashed, or has lost its entries */
};

enum outcome {
    WHOLE_RESTORE,
    SHORT_RESTORE,
    RANGE_RESTORE,
    STRAY_RESTORE,
    RESTORE_WAITS,
    MAY_REVIVE,
    MAY_DIFFER,
    NOTHING_IS_LEFT,
    LATE_ENTRY,
    VOID_ENTRY,
    MISSED_PURGE,
    FLOOR_DROPS,
    LAST_COPY_WARNED,
};

static const char *const OUTCOMES[] = {
    [WHOLE_RESTORE] = "a topic comes back whole",
    [SHORT_RESTORE] = "a topic comes back with less, as its plan has said",
    [RANGE_RESTORE] = "deleted records come back",
    [STRAY_RESTORE] = "a stray of a forgotten topic is restored",
    [RESTORE_WAITS] = "a restore waits for a broker",
    [MAY_REVIVE] = "a plan says that deleted records may come back",
    [MAY_DIFFER] = "a plan says that the records may be of another history",
    [NOTHING_IS_LEFT] = "a restore says that nothing is left",
    [LATE_ENTRY] = "a broker takes its entry after the first election",
    [VOID_ENTRY] = "a review deletes an entry",
    [MISSED_PURGE] = "a review deletes a replica that has missed a purge",
    [FLOOR_DROPS] = "a replica drops the records below a floor",
    [LAST_COPY_WARNED] = "a decommission would warn of a last copy",
};

static const char *const NAMES[TOPICS] = {"t0", "t1", "t2"};
static struct model_images images;
static struct uuid ids[TOPICS];

static records records_of(const struct copy *s)
{
    records all = 0;

    for (int offset = s->start; offset < s->end; offset++)
        all |= s->at[offset];
    return all;
}

/* ---- the oracle ---- */

static void oracle_on_write(struct truth *t, records r)
{
    t->allowed |= r;
    t->owed |= r;
}

static void oracle_on_delete_records(struct truth *t, records r)
{
    t->allowed &= (records)~r;
    t->owed &= (records)~r;
    t->deleted |= r;
    t->disputed &= (records)~r;
    t->last_deleted = r;
    t->range_allowed |= r;
    t->range_owed |= r;
}

static void oracle_on_deletion(struct truth *t, int out_of_sync)
{
    t->exists = false;
    t->out_of_sync = (uint8_t)out_of_sync;
}

static void oracle_on_purge(struct truth *all, int topic)
{
    for (struct truth *t = &all[topic]; t != NULL; t = t->parent > 0 ? &all[t->parent - 1] : NULL) {
        t->purge_count++;
        t->purged |= t->deleted | (t->exists ? 0 : t->allowed);
        t->range_allowed = t->range_owed = 0;
        if (!t->exists)
            t->allowed = t->owed = 0;
    }
}

static void oracle_on_expiry(struct truth *all, int topic)
{
    all[topic].owed = all[topic].range_owed = 0;
}

struct restore {
    int source;
    bool is_range, is_copy, is_stray, has_lost_entries;
    bool says_less;                  /* the plan says that records are missing, or may be */
    bool says_revives, says_differs; /* it says that deleted or replaced records may come back */
    int64_t offset_count;
};

static void oracle_on_restore(struct truth *all, struct truth *t, const struct restore *r)
{
    struct truth *from = &all[r->source];

    *t = (struct truth){.exists = true, .purged = from->purged};
    if (r->is_range) {
        t->allowed = from->range_allowed;
        t->owed = r->says_less ? 0 : from->range_owed & from->last_deleted;
        t->promised_count = (records)r->offset_count;
        from->range_owed = r->is_copy ? from->range_owed : 0;
        return;
    }
    /* The cluster has forgotten the topic of a stray, so the operator asks for all that it has. */
    t->deleted = r->is_stray ? 0 : from->deleted;
    t->allowed = from->allowed & (records)~t->purged;
    t->owed = r->says_less ? 0 : from->owed;
    if (r->says_revives)
        t->warned_of = from->deleted & (records)~t->purged;
    /* The entry that knows the start may be out of reach. None is held for a copy (KP9), and if the
     * source has never had a leader, that entry may still belong to the topic before it. */
    if (r->is_stray || r->has_lost_entries || r->is_copy || !from->has_led)
        t->allowed |= t->warned_of;
    if ((r->says_differs || (r->is_stray && r->says_revives)) && from->was_unclean)
        t->allowed = (records)~t->purged;
    t->was_unclean = from->was_unclean;
    t->disputed = from->disputed;
    t->parent = r->is_copy ? 0 : (uint8_t)(r->source + 1);
    from->owed = r->is_copy ? from->owed : 0;
}

/* A warning is no excuse while the brokers have the entries that know the start offset. */
static void oracle_on_eviction(struct truth *all)
{
    for (struct truth *t = all; t < all + TOPICS; t++)
        t->allowed |= t->warned_of & (records)~t->purged;
}

/* As in Kafka, such a leader may have missed writes and deletions. It must still honour a purge. */
static void oracle_on_unclean_election(struct truth *t)
{
    t->at_risk = t->owed;
    t->allowed = (records)~t->purged;
    t->owed = t->range_owed = 0;
    t->was_unclean = true;
}

static void oracle_on_read(struct truth *t, int topic, records served)
{
    model_require((served & t->purged) == 0, "t%d serves the purged records %#x", topic,
                  served & t->purged);
    model_require((served & ~t->allowed) == 0, "t%d serves the deleted records %#x", topic,
                  served & ~t->allowed);
    model_require((t->owed & ~served) == 0, "t%d lacks the records %#x without a word", topic,
                  t->owed & ~served);
    if (!t->has_led && t->promised_count > 0) {
        model_require(__builtin_popcount(served) == t->promised_count,
                      "t%d has other records than its plan has promised", topic);
        model_note(RANGE_RESTORE);
    } else if (!t->has_led && t->allowed != 0) {
        model_note(served == t->allowed ? WHOLE_RESTORE : SHORT_RESTORE);
    }
    t->has_led = true;
    t->promised_count = 0;
    t->disputed |= (t->deleted & served) | (t->at_risk & (records)~served);
    t->at_risk = t->warned_of = 0;
    t->allowed = served | t->disputed;
    t->owed = served & (records)~t->disputed;
    t->deleted &= (records)~served;
}

/* KP4 gives up the replicas of a purged topic that were not in sync at its deletion. */
static bool oracle_counts_copy(const struct truth *t, int node, bool is_range)
{
    return is_range || t->purge_count == 0 || (t->out_of_sync >> node & 1) == 0;
}

/* The records that a restore owes, and that only this broker has. */
static records oracle_last_copies(const struct world *w, int node, int topic, bool is_range)
{
    const struct truth *t = &w->truths[topic];
    records held[NODES] = {0};

    for (int n = 0; n < NODES; n++) {
        const struct broker *b = &w->brokers[n];

        for (const struct copy *e = b->entries; e < b->entries + ENTRIES; e++) {
            if (e->exists && e->topic == topic && (e->cause == SALVAGE_KEPT_RECORDS) == is_range &&
                (!is_range || e->purge_count == t->purge_count))
                held[n] |= records_of(e);
        }
        held[n] |= is_range ? 0 : records_of(&b->logs[topic]);
        held[n] = oracle_counts_copy(t, n, is_range) ? held[n] : 0;
    }
    return held[node] & (records)~held[1 - node] &
           (is_range    ? t->range_owed
            : t->exists ? 0
                        : t->owed);
}

/* ---- the metadata ---- */

static const struct image *image_of(const struct world *w)
{
    return images.images[w->image];
}

static const struct partition_image *partition(const struct world *w, int topic)
{
    const struct topic_image *t =
        topic < w->topic_count ? image_topic_by_id(image_of(w), &ids[topic]) : NULL;

    return t != NULL ? topic_partition(t, 0) : NULL;
}

/* NULL if the topic has no leader. */
static struct copy *leader_log(struct world *w, int topic)
{
    const struct partition_image *p = partition(w, topic);

    return p != NULL && p->leader > 0 ? &w->brokers[p->leader - 1].logs[topic] : NULL;
}

static enum err propose(struct world *w, MetaCommand *c)
{
    return model_images_do(&images, &w->image, c, w->topic_count);
}

static void must_apply(struct world *w, MetaCommand *c)
{
    const int type = (int)c->body_case;
    const enum err e = propose(w, c);

    model_require(e == ERR_NONE, "the command %d is refused with %s", type, err_name(e));
}

static bool is_in_isr(const struct partition_image *p, int node)
{
    return (p->isr_count > 0 && p->isr[0] == node + 1) ||
           (p->isr_count > 1 && p->isr[1] == node + 1);
}

static int32_t last_epoch(const struct copy *s)
{
    return s->end > 0 && s->at[s->end - 1] != 0 ? s->epochs[s->end - 1] : -1;
}

static void report_end(struct world *w, int node, int topic)
{
    const struct copy *log = &w->brokers[node].logs[topic];
    MetaCommand *c = command_new(META_COMMAND__BODY_REPLICA_ENDS);
    MetaReplicaEnds__Item *item = tier_message(&meta_replica_ends__item__descriptor);

    item->topic_id = binary(ids[topic].b, sizeof ids[topic]);
    item->end_offset = item->reached = log->end;
    /* A log that is opened without records knows no epoch. */
    item->last_epoch = log->start < log->end ? last_epoch(log) : -1;
    c->replica_ends = tier_message(&meta_replica_ends__descriptor);
    c->replica_ends->node = node + 1;
    c->replica_ends->broker_epoch = image_broker(image_of(w), node + 1)->epoch;
    c->replica_ends->items = (MetaReplicaEnds__Item **)tier_list_of(item);
    c->replica_ends->n_items = 1;
    must_apply(w, c);
}

/* The leader proposes a change that has nothing in it yet. */
static MetaCommand *leader_change(const struct world *w, int topic)
{
    const struct partition_image *p = partition(w, topic);
    MetaCommand *c = command_new(META_COMMAND__BODY_PARTITION_CHANGE);
    MetaPartitionChange__Item *item = tier_message(&meta_partition_change__item__descriptor);

    item->topic_id = binary(ids[topic].b, sizeof ids[topic]);
    item->expected_leader = p->leader;
    item->expected_leader_epoch = p->leader_epoch;
    item->expected_partition_epoch = p->partition_epoch;
    c->partition_change = tier_message(&meta_partition_change__descriptor);
    c->partition_change->node = p->leader;
    c->partition_change->broker_epoch = image_broker(image_of(w), p->leader)->epoch;
    c->partition_change->items = (MetaPartitionChange__Item **)tier_list_of(item);
    c->partition_change->n_items = 1;
    return c;
}

static void report_log(struct world *w, int topic, const struct copy *log)
{
    MetaCommand *c = leader_change(w, topic);
    MetaPartitionChange__LogReport *r =
        tier_message(&meta_partition_change__log_report__descriptor);

    r->start_offset = log->start;
    r->high_watermark = r->end_offset = r->base_end_offset = log->end;
    r->last_epoch = last_epoch(log);
    c->partition_change->items[0]->has_leader_recovery = true;
    c->partition_change->items[0]->log_report = r;
    must_apply(w, c);
}

static void expand_isr(struct world *w, int topic)
{
    MetaCommand *c = leader_change(w, topic);
    MetaPartitionChange__Item *item = c->partition_change->items[0];

    item->has_isr = true;
    item->isr = (MetaBrokerEpoch **)xcalloc(NODES, sizeof(MetaBrokerEpoch *));
    for (int n = 0; n < NODES; n++) {
        MetaBrokerEpoch *member = tier_message(&meta_broker_epoch__descriptor);

        member->node = n + 1;
        member->broker_epoch = -1;
        item->isr[item->n_isr++] = member;
    }
    must_apply(w, c);
}

/* ---- a broker ---- */

static struct salvage_manifest manifest_of_entry(const struct copy *e)
{
    struct salvage_manifest m = {.topic_id = ids[e->topic],
                                 .cause = (enum salvage_cause)e->cause,
                                 .last_epoch = e->last_epoch,
                                 .start_offset = e->start,
                                 .end_offset = e->end,
                                 .purge_count = e->purge_count};

    memcpy(m.topic, NAMES[e->topic], sizeof "t0");
    return m;
}

static void clear(struct copy *s)
{
    memset(s, 0, sizeof *s);
}

static struct copy *add_entry(struct broker *b, const struct copy *log, int topic)
{
    struct copy *e = b->entries;

    while (e->exists)
        CHECK(++e < b->entries + ENTRIES);
    memcpy(e, log, sizeof *e);
    e->topic = (uint8_t)topic;
    e->last_epoch = last_epoch(log);
    return e;
}

/* Deletions that follow each other in one leader epoch share an entry. */
static void keep_record(struct broker *b, int topic, int32_t purge_count)
{
    const struct copy *log = &b->logs[topic];
    struct copy *e = b->entries;

    while (e < b->entries + ENTRIES &&
           !(e->exists && e->topic == topic && e->cause == SALVAGE_KEPT_RECORDS &&
             e->purge_count == purge_count && e->end == log->start &&
             e->last_epoch == last_epoch(log)))
        e++;
    if (e == b->entries + ENTRIES)
        e = add_entry(b, log, topic);
    e->cause = SALVAGE_KEPT_RECORDS;
    e->purge_count = purge_count;
    e->at[log->start] = log->at[log->start];
    e->epochs[log->start] = log->epochs[log->start];
    e->end = log->start + 1;
}

/* A running broker deletes the replica of a topic that is not kept. A start sets it aside. */
static void drop_log(struct world *w, int node, int topic, bool is_start)
{
    struct broker *b = &w->brokers[node];

    if (is_start || kept_table_topic(image_kept(image_of(w)), &ids[topic]) != NULL) {
        struct copy *e = add_entry(b, &b->logs[topic], topic);

        e->cause = SALVAGE_STRAY;

        const struct salvage_manifest m = manifest_of_entry(e);

        e->cause = (uint8_t)salvage_rules_stray_cause(image_of(w), node + 1, &m);
    }
    clear(&b->logs[topic]);
}

static void advance_start(struct copy *log, int64_t offset)
{
    log->start = (uint8_t)MAX((int64_t)log->start, MIN(offset, (int64_t)log->end));
}

static void take_entry(struct broker *b, const struct log_origin *o, struct copy *log)
{
    struct copy *best = NULL;

    for (struct copy *e = b->entries; e < b->entries + ENTRIES; e++) {
        const struct salvage_manifest m = manifest_of_entry(e);

        if (e->exists && log_origin_matches(o, &m) &&
            (best == NULL || e->last_epoch > best->last_epoch))
            best = e;
    }
    if (best == NULL)
        return;
    memcpy(log, best, sizeof *log);
    log->topic = log->cause = 0;
    log->purge_count = log->last_epoch = 0;
    log->end = o->is_range ? (uint8_t)o->end_offset : log->end;
    if (!o->is_copy && log->end < best->end)
        best->start = log->end;
    else if (!o->is_copy)
        clear(best);
}

static void make_log(struct world *w, int node, int topic)
{
    const struct image *i = image_of(w);
    const struct topic_origin *origin = kept_table_origin(image_kept(i), &ids[topic]);
    struct copy *log = &w->brokers[node].logs[topic];
    struct log_origin o;

    if (kept_rules_origin(i, image_topic_by_id(i, &ids[topic]), 0, &o) &&
        (o.is_range || !fsm_kept_missed_purge(i, &o.source, 0, node + 1)))
        take_entry(&w->brokers[node], &o, log);
    if (log->exists && w->truths[topic].has_led)
        model_note(LATE_ENTRY);
    if (origin != NULL)
        advance_start(log, origin->partitions[0].start_offset);
    log->exists = true;
}

static void apply_floor(const struct world *w, int topic, struct copy *log)
{
    const struct purge_floor f = kept_table_floor(image_kept(image_of(w)), &ids[topic], 0);

    for (const struct purge_step *s = f.steps; s < f.steps + PURGE_STEPS; s++) {
        for (; log->start < MIN(s->offset, (int64_t)log->end) &&
               log->epochs[log->start] <= s->leader_epoch;
             log->start++)
            model_note(FLOOR_DROPS);
    }
}

static void review(struct world *w, int node, const struct image *before, struct copy *e)
{
    const struct salvage_manifest m = manifest_of_entry(e);
    const bool missed_purge = salvage_rules_missed_purge(image_of(w), node + 1, &m);
    const enum salvage_review r = salvage_rules_review(before, image_of(w), &m);

    if (missed_purge || r == SALVAGE_NO_LONGER_KEPT || r == SALVAGE_TOPIC_DELETED) {
        const records last =
            oracle_last_copies(w, node, e->topic, e->cause == SALVAGE_KEPT_RECORDS) & records_of(e);

        model_require(last == 0, "broker %d deletes the last copy of %#x", node, last);
        model_note(missed_purge ? MISSED_PURGE : VOID_ENTRY);
        clear(e);
    } else {
        model_require(r == SALVAGE_UNCHANGED, "a review has the result %d", r);
    }
}

/* At a start, `before` is NULL. */
static void follow_image(struct world *w, int node, const struct image *before)
{
    struct broker *b = &w->brokers[node];

    for (int t = 0; t < w->topic_count; t++) {
        if (partition(w, t) == NULL && b->logs[t].exists)
            drop_log(w, node, t, before == NULL);
        if (partition(w, t) != NULL && !b->logs[t].exists)
            make_log(w, node, t);
        apply_floor(w, t, &b->logs[t]);
    }
    for (struct copy *e = b->entries; e < b->entries + ENTRIES; e++) {
        if (e->exists)
            review(w, node, before, e);
    }
}

/* The follower keeps a higher start only for records that it shares with the leader. */
static void replicate(const struct copy *leader, struct copy *follower)
{
    uint8_t shared = 0;

    while (shared < MIN(leader->end, follower->end) && leader->at[shared] == follower->at[shared])
        shared++;

    const uint8_t start = MIN(follower->start, shared);

    memcpy(follower, leader, sizeof *follower);
    advance_start(follower, start);
}

/* Runs the elections and the replication that are due, and reads the topic. */
static void settle_topic(struct world *w, int topic)
{
    for (int n = 0; n < NODES && partition_is_lost(partition(w, topic)); n++) {
        if (!w->brokers[n].is_down)
            report_end(w, n, topic);
    }

    MetaCommand *election = controller_recover(image_of(w), WAITED(true));

    if (election != NULL)
        must_apply(w, election);

    const struct copy *log = leader_log(w, topic);

    if (log == NULL)
        return;
    if (partition(w, topic)->leader_recovery != LEADER_RECOVERED)
        report_log(w, topic, log);

    const int follower = NODES - partition(w, topic)->leader;

    if (!w->brokers[follower].is_down) {
        replicate(log, &w->brokers[follower].logs[topic]);
        if (!is_in_isr(partition(w, topic), follower))
            expand_isr(w, topic);
    }
    oracle_on_read(&w->truths[topic], topic, records_of(log));
}

/* Each step ends with this. */
static bool settle(struct world *w, const struct image *before)
{
    for (int n = 0; n < NODES; n++) {
        if (!w->brokers[n].is_down)
            follow_image(w, n, before);
    }
    for (int t = 0; t < w->topic_count; t++) {
        if (partition(w, t) != NULL)
            settle_topic(w, t);
    }
    return true;
}

/* ---- what the brokers list ---- */

struct listing {
    struct arena arena;
    struct peer_kept_result results[NODES];
    struct peer_kept_result_peer_kept_entry entries[NODES][ENTRIES];
    struct peer_kept_result_peer_kept_topic topics[TOPICS];
    struct peer_kept_result_peer_kept_partition partitions[TOPICS];
    MetaKeptState *states[TOPICS];
    int32_t brokers[NODES], topic_count, source_count;
    struct kept_survey survey;
    struct kept_source *sources;
};

static void list_topic(const struct image *i, const struct kept_topic *t, struct listing *l)
{
    const int k = l->topic_count++;
    const struct topic_image *restored = image_topic_by_id(i, &t->restored_as);

    l->states[k] = kept_state_unpack(t);

    const MetaKeptState__Partition *p = l->states[k]->partitions[0];

    l->partitions[k] = (struct peer_kept_result_peer_kept_partition){
        .replicas = {p->replicas, (int32_t)p->n_replicas},
        .complete = {p->complete, (int32_t)p->n_complete},
        .start_offset = p->start_offset,
        .end_offset = p->is_measured ? p->end_offset : -1,
        .leader = kept_state_former_leader(p),
        .leader_epoch = p->leader_epoch};
    l->topics[k] = (struct peer_kept_result_peer_kept_topic){
        .topic = t->name,
        .topic_id = t->id,
        .restored_as = restored != NULL ? restored->name : STR_EMPTY,
        .was_restored = !uuid_is_zero(&t->restored_as),
        .partitions = {&l->partitions[k], 1}};
}

static void list_broker(const struct world *w, int node, struct listing *l)
{
    const struct copy *entries = w->brokers[node].entries;
    struct peer_kept_result *r = &l->results[l->survey.count++];

    *r = (struct peer_kept_result){.node_id = node + 1,
                                   .brokers = {l->brokers, NODES},
                                   .default_replication_factor = NODES,
                                   .topics = {l->topics, l->topic_count},
                                   .entries = {l->entries[node], 0}};
    for (const struct copy *e = entries; e < entries + ENTRIES; e++) {
        if (!e->exists) /* the review has left no void entry */
            continue;

        const struct salvage_manifest m = manifest_of_entry(e);

        r->entries.v[r->entries.n++] = (struct peer_kept_result_peer_kept_entry){
            .topic = str_from(NAMES[e->topic]),
            .topic_id = m.topic_id,
            .is_range = m.cause == SALVAGE_KEPT_RECORDS,
            .purge_count = m.purge_count,
            .reused_offset = salvage_rules_reused_offset(image_of(w), &m),
            .last_epoch = m.last_epoch,
            .start_offset = salvage_rules_unpurged_start(image_of(w), &m),
            .end_offset = m.end_offset};
    }
}

/* One broker must be running. */
static void listing_init(struct listing *l, const struct world *w)
{
    const struct kept_table *table = image_kept(image_of(w));

    *l = (struct listing){.brokers = {1, 2}, .survey.results = l->results};
    arena_init(&l->arena, 1 << 20);
    for (const struct kept_topic *t = kept_table_topic_next(table, NULL); t != NULL;
         t = kept_table_topic_next(table, &t->id))
        list_topic(image_of(w), t, l);
    for (int n = 0; n < NODES; n++) {
        if (!w->brokers[n].is_down)
            list_broker(w, n, l);
    }
    CHECK(kept_plan_sources(&l->arena, &l->survey, &l->sources, &l->source_count));
}

static void listing_deinit(struct listing *l)
{
    for (int k = 0; k < l->topic_count; k++)
        meta_kept_state__free_unpacked(l->states[k], NULL);
    arena_deinit(&l->arena);
}

static const struct kept_source *find_source(const struct listing *l, int topic, bool is_range)
{
    for (const struct kept_source *s = l->sources; s < l->sources + l->source_count; s++) {
        if (uuid_eq(&s->id, &ids[topic]) && (s->kind == KEPT_DELETED_RECORDS) == is_range)
            return s;
    }
    return NULL;
}

/* ---- steps ---- */

static bool is_any_running(const struct world *w)
{
    return !w->brokers[0].is_down || !w->brokers[1].is_down;
}

static bool write_record(void *state, int topic)
{
    struct world *w = state;
    struct copy *log = leader_log(w, topic);

    if (log == NULL || w->record_count == RECORDS)
        return false;
    log->at[log->end] = (records)(1 << w->record_count++);
    log->epochs[log->end] = partition(w, topic)->leader_epoch;
    oracle_on_write(&w->truths[topic], log->at[log->end++]);
    return settle(w, image_of(w));
}

static bool delete_record(void *state, int topic)
{
    struct world *w = state;
    const struct copy *log = leader_log(w, topic);

    if (log == NULL || log->start == log->end)
        return false;

    const uint8_t offset = log->start;

    oracle_on_delete_records(&w->truths[topic], log->at[offset]);
    for (struct broker *b = w->brokers; b < w->brokers + NODES; b++) {
        if (!b->is_down && b->logs[topic].start == offset) {
            keep_record(b, topic, kept_table_purge_count(image_kept(image_of(w)), &ids[topic]));
            b->logs[topic].start++;
        }
    }
    return settle(w, image_of(w));
}

static bool delete_as(struct world *w, int topic, bool purges)
{
    const struct image *before = image_of(w);
    const struct partition_image *p = partition(w, topic);

    if (p == NULL || !is_any_running(w))
        return false;

    MetaCommand *c = delete_topic(NAMES[topic]);

    c->delete_topics->keep_ms = KEEP_MS;
    c->delete_topics->purges = purges;
    must_apply(w, c);
    oracle_on_deletion(&w->truths[topic], !is_in_isr(p, 0) | !is_in_isr(p, 1) << 1);
    if (purges)
        oracle_on_purge(w->truths, topic);
    return settle(w, before);
}

static bool delete_and_keep(void *state, int topic)
{
    return delete_as(state, topic, false);
}

static bool delete_and_purge(void *state, int topic)
{
    return delete_as(state, topic, true);
}

static void *copy_of(const void *value, size_t size)
{
    return memcpy(xmalloc(size), value, size);
}

static bool purge(void *state, int topic)
{
    struct world *w = state;
    const struct image *before = image_of(w);
    const struct copy *log = leader_log(w, topic);
    const struct truth *t = &w->truths[topic];

    if (log != NULL ? t->purge_count > 0 && (t->deleted & ~t->purged) == 0 && t->range_allowed == 0
                    : !is_any_running(w) || topic >= w->topic_count ||
                          kept_table_topic(image_kept(before), &ids[topic]) == NULL)
        return false;

    MetaCommand *c = command_new(META_COMMAND__BODY_FORGET_KEPT);
    MetaForgetKept *m = c->forget_kept = tier_message(&meta_forget_kept__descriptor);

    m->topic_id = binary(ids[topic].b, sizeof ids[topic]);
    if (log != NULL && log->start > 0) {
        m->n_partitions = m->n_start_offsets = m->n_leader_epochs = 1;
        m->partitions = copy_of(&(int32_t){0}, sizeof(int32_t));
        m->start_offsets = copy_of(&(int64_t){log->start}, sizeof(int64_t));
        m->leader_epochs = copy_of(&partition(w, topic)->leader_epoch, sizeof(int32_t));
    }
    if (propose(w, c) != ERR_NONE) /* it is being restored */
        return false;
    oracle_on_purge(w->truths, topic);
    return settle(w, before);
}

static bool expire(void *state, UNUSED int argument)
{
    struct world *w = state;
    const struct image *before = image_of(w);
    const int64_t time_ms = image_time_ms(before) + KEEP_MS;
    MetaCommand *c = is_any_running(w) ? fsm_kept_expiry(before, time_ms) : NULL;

    if (c == NULL)
        return false;
    c->time_ms = time_ms;
    must_apply(w, c);
    for (int t = 0; t < w->topic_count; t++) {
        if (!w->truths[t].exists && kept_table_topic(image_kept(image_of(w)), &ids[t]) == NULL)
            oracle_on_expiry(w->truths, t);
    }
    return settle(w, before);
}

/* The former leader of a deleted topic reports its offsets. A crash may come first. */
static bool report_kept(void *state, int node)
{
    struct world *w = state;
    const struct image *before = image_of(w);
    const struct broker *b = &w->brokers[node];

    for (const struct copy *e = b->entries; !b->is_down && e < b->entries + ENTRIES; e++) {
        const struct kept_topic *t = e->exists && e->cause == SALVAGE_KEPT_TOPIC
                                         ? kept_table_topic(image_kept(before), &ids[e->topic])
                                         : NULL;

        if (t == NULL || t->reporters[0] != node + 1)
            continue;

        MetaCommand *c = command_new(META_COMMAND__BODY_MEASURE_KEPT);
        MetaMeasureKept__Item *item = tier_message(&meta_measure_kept__item__descriptor);

        item->topic_id = binary(t->id.b, sizeof t->id);
        item->start_offset = e->start;
        item->end_offset = e->end;
        c->measure_kept = tier_message(&meta_measure_kept__descriptor);
        c->measure_kept->node = node + 1;
        c->measure_kept->items = (MetaMeasureKept__Item **)tier_list_of(item);
        c->measure_kept->n_items = 1;
        must_apply(w, c);
    }
    return image_of(w) != before && settle(w, before);
}

static MetaCommand *new_topic(int topic, const int32_t replicas[NODES])
{
    MetaCommand *c = create_topic(NAMES[topic], -1, -1);

    add_manual(c, 0, NODES, replicas[0], replicas[1]);
    add_config(c, "min.insync.replicas", "1");
    return c;
}

static MetaCommand *restore_command(int topic, const struct peer_kept_call *call, bool is_copy)
{
    const struct peer_kept_call_peer_kept_placement *p = call->partitions.v;
    MetaCommand *c = new_topic(topic, p->replicas.v);
    MetaOrigin *o = topic_of(c)->origin = tier_message(&meta_origin__descriptor);

    o->source = binary(call->topic_id.b, sizeof call->topic_id);
    o->source_name = proto_str(call->topic);
    o->is_range = call->is_range;
    o->is_copy = is_copy;
    o->purge_count = call->purge_count;
    o->n_start_offsets = o->n_end_offsets = o->n_epochs = 1;
    o->start_offsets = copy_of(&p->start_offset, sizeof p->start_offset);
    o->end_offsets = copy_of(&p->end_offset, sizeof p->end_offset);
    o->epochs = copy_of(&p->last_epoch, sizeof p->last_epoch);
    return c;
}

/* As `fluxmq topic restore`. Returns whether it has created a topic. */
static bool plan_and_restore(struct world *w, struct listing *l, struct restore r)
{
    const struct kept_source *source = find_source(l, r.source, r.is_range);
    const struct copy *log = leader_log(w, r.source);
    const int64_t live_start = log != NULL ? log->start : -1;
    const struct kept_live live = {1, NODES, &live_start};
    struct kept_plan plan;

    model_require(source != NULL || r.is_range || w->truths[r.source].owed == 0,
                  "t%d is not listed", r.source);
    if (source == NULL)
        return false;
    CHECK(kept_plan_make(&l->arena, &l->survey, source,
                         partition(w, r.source) != NULL ? &live : NULL, 0, &plan));
    r.has_lost_entries = w->eviction_count > 0;
    r.is_stray = source->kind == KEPT_STRAYS;
    r.says_less = plan.missing_count != 0;
    r.says_revives = plan.partitions[0].may_revive;
    r.says_differs = plan.partitions[0].may_differ;
    r.offset_count = plan.offset_count;
    model_require(w->has_fault || !(r.says_revives || r.says_differs),
                  "the plan has doubts without a fault");
    if (r.says_revives)
        model_note(MAY_REVIVE);
    if (r.says_differs)
        model_note(MAY_DIFFER);
    if (plan.offset_count == 0 && (r.is_range || (r.says_less && !kept_plan_is_open(&plan)))) {
        model_note(NOTHING_IS_LEFT);
        return false;
    }
    if (propose(w, restore_command(w->topic_count, &plan.call, r.is_copy)) != ERR_NONE)
        return false;
    ids[w->topic_count] = image_topic(image_of(w), str_from(NAMES[w->topic_count]))->id;
    oracle_on_restore(w->truths, &w->truths[w->topic_count++], &r);
    if (r.is_stray || kept_plan_is_open(&plan))
        model_note(r.is_stray ? STRAY_RESTORE : RESTORE_WAITS);
    return true;
}

static bool restore_as(struct world *w, struct restore r)
{
    const struct image *before = image_of(w);
    struct listing l;

    if (r.source >= w->topic_count || w->topic_count == TOPICS || !is_any_running(w) ||
        (!r.is_range && partition(w, r.source) != NULL))
        return false;
    listing_init(&l, w);

    const bool is_created = plan_and_restore(w, &l, r);

    listing_deinit(&l);
    return is_created && settle(w, before);
}

static bool restore_topic(void *state, int topic)
{
    return restore_as(state, (struct restore){.source = topic});
}

static bool restore_records(void *state, int topic)
{
    return restore_as(state, (struct restore){.source = topic, .is_range = true});
}

static bool copy_topic(void *state, int topic)
{
    return restore_as(state, (struct restore){.source = topic, .is_copy = true});
}

static bool crash(void *state, int node)
{
    struct world *w = state;
    struct meta m = {.image = images.images[w->image]};

    if (w->brokers[node].is_down)
        return false;
    w->brokers[node].is_down = w->has_fault = true;
    must_apply(w, fence(&m, node + 1));
    return settle(w, m.image);
}

static bool start(void *state, int node)
{
    struct world *w = state;
    struct meta m = {.image = images.images[w->image]};

    if (!w->brokers[node].is_down)
        return false;
    w->brokers[node].is_down = false;
    follow_image(w, node, NULL);
    must_apply(w, unfence(&m, node + 1));
    return settle(w, m.image);
}

static bool elect_uncleanly(void *state, int topic)
{
    struct world *w = state;
    const struct partition_image *p = partition(w, topic);

    if (p == NULL || p->leader > 0 || !is_any_running(w) || !w->truths[topic].has_led)
        return false;

    MetaCommand *c = command_new(META_COMMAND__BODY_ELECT_LEADERS);
    MetaElectLeaders__Item *item = tier_message(&meta_elect_leaders__item__descriptor);

    item->topic_id = binary(ids[topic].b, sizeof ids[topic]);
    c->elect_leaders = tier_message(&meta_elect_leaders__descriptor);
    c->elect_leaders->election_type = 1;
    c->elect_leaders->items = (MetaElectLeaders__Item **)tier_list_of(item);
    c->elect_leaders->n_items = 1;
    must_apply(w, c);
    oracle_on_unclean_election(&w->truths[topic]);
    return settle(w, image_of(w));
}

/* A full disk takes all entries of one broker. */
static bool evict(void *state, int node)
{
    struct world *w = state;
    struct broker *b = &w->brokers[node];
    bool has_entries = false;

    for (struct copy *e = b->entries; e < b->entries + ENTRIES; e++) {
        has_entries = has_entries || e->exists;
        clear(e);
    }
    w->has_fault = true;
    oracle_on_eviction(w->truths);
    return has_entries && !b->is_down && w->eviction_count++ == 0;
}

/* ---- the search ---- */

static void check_warning(const struct world *w, int node, int topic, bool is_range)
{
    const records last = oracle_last_copies(w, node, topic, is_range);
    struct listing l;

    if (last == 0 || w->brokers[node].is_down)
        return;
    listing_init(&l, w);

    const struct kept_source *s = find_source(&l, topic, is_range);
    const struct int32_array leaving = {&l.brokers[node], 1};

    model_require(s != NULL && kept_drops_count(&l.survey, s, leaving).partition_count > 0,
                  "a decommission of broker %d would drop the records %#x of t%d without a word",
                  node, last, topic);
    model_note(LAST_COPY_WARNED);
    listing_deinit(&l);
}

static void check_warnings(void *state)
{
    const struct world *w = state;

    for (int k = 0; k < NODES * w->topic_count; k++) {
        check_warning(w, k % NODES, k / NODES, false);
        check_warning(w, k % NODES, k / NODES, true);
    }
}

static const struct model_kind KINDS[] = {
    {"write", TOPICS, write_record},
    {"delete records", TOPICS, delete_record},
    {"delete", TOPICS, delete_and_keep},
    {"delete and purge", TOPICS, delete_and_purge},
    {"purge", TOPICS, purge},
    {"expire", 1, expire},
    {"report", NODES, report_kept},
    {"restore", TOPICS, restore_topic},
    {"restore records", TOPICS, restore_records},
    {"copy", TOPICS, copy_topic},
    {"crash", NODES, crash},
    {"start", NODES, start},
    {"elect uncleanly", TOPICS, elect_uncleanly},
    {"evict", NODES, evict},
};

static const struct model_root ROOTS[] = {
    {"write 0, write 0", 5},
    {"write 0, write 0, delete records 0", 5},
    {"write 0, write 0, crash 1, delete records 0", 6},
    {"write 0, write 0, crash 1, delete 0, restore 0", 5},
    {"crash 1, write 0, delete records 0, crash 0, start 1, elect uncleanly 0, write 0", 5},
};

static void no_deleted_record_returns_and_no_last_copy_goes_unannounced(UNUSED void **state)
{
    struct meta *m = meta_new(NODES);
    struct world first;

    for (int32_t node = 1; node <= NODES; node++)
        assert_int_equal(meta_do(m, register_with_store(node, 1, false)), ERR_NONE);
    assert_int_equal(meta_do(m, raise_level(KEPT_OWNERS_LEVEL)), ERR_NONE);
    memset(&first, 0, sizeof first);
    first.image = model_images_add(&images, m->image);
    meta_free(m);
    assert_int_equal(propose(&first, new_topic(0, (const int32_t[]){1, 2})), ERR_NONE);
    ids[first.topic_count++] = image_topic(image_of(&first), str_from(NAMES[0]))->id;
    first.truths[0].exists = true;
    (void)settle(&first, image_of(&first));
    model_search(&(struct model){sizeof first, &first, KINDS, ARRAY_COUNT(KINDS), OUTCOMES,
                                 ARRAY_COUNT(OUTCOMES), ROOTS, ARRAY_COUNT(ROOTS), check_warnings});
    model_images_deinit(&images);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_deleted_record_returns_and_no_last_copy_goes_unannounced),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
