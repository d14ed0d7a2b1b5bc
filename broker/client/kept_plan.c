#include "broker/client/kept_plan.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"

#define PARTITIONS_MAX 10000 /* of one command */

/* For sums of what brokers have sent. `sum` is not negative. */
static int64_t add_within_range(int64_t sum, int64_t more)
{
    return sum + MIN(MAX(more, INT64_C(0)), INT64_MAX - sum);
}

int64_t kept_count_add(int64_t a, int64_t b)
{
    return a < 0 || b < 0 ? -1 : add_within_range(a, b);
}

bool kept_ids_have(struct int32_array ids, int32_t id)
{
    for (int32_t k = 0; k < ids.n; k++)
        if (ids.v[k] == id)
            return true;
    return false;
}

bool kept_survey_has_all_of(const struct kept_survey *survey, int32_t node)
{
    for (int32_t k = 0; k < survey->count; k++)
        if (survey->results[k].node_id == node)
            return !survey->results[k].has_late_directory;
    return false;
}

/* ---- the sources ---- */

static int compare_sources_of(const struct peer_kept_result_peer_kept_entry *a,
                              const struct peer_kept_result_peer_kept_entry *b)
{
    int order = uuid_cmp(&a->topic_id, &b->topic_id);

    return order != 0 ? order : (int)a->is_range - (int)b->is_range;
}

static int compare_holdings(const void *left, const void *right)
{
    const struct kept_holding *a = left, *b = right;
    int order = compare_sources_of(a->entry, b->entry);

    if (order == 0 && a->entry->partition != b->entry->partition)
        order = a->entry->partition < b->entry->partition ? -1 : 1;
    if (order == 0 && a->node != b->node)
        order = a->node < b->node ? -1 : 1;
    return order != 0 ? order : (a->entry > b->entry) - (a->entry < b->entry);
}

static int compare_sources(const void *left, const void *right)
{
    const struct kept_source *a = left, *b = right;
    int order = str_cmp(a->topic, b->topic);

    if (order == 0)
        order = uuid_cmp(&a->id, &b->id);
    return order != 0 ? order : (int)a->kind - (int)b->kind;
}

static bool is_usable(const struct peer_kept_result_peer_kept_entry *e)
{
    return !e->is_void && e->partition >= 0 && e->partition < PARTITIONS_MAX &&
           e->start_offset >= 0 &&
           (e->end_offset >= e->start_offset || (e->end_offset == -1 && !e->is_range));
}

static struct kept_holding *sorted_holdings(struct arena *a, const struct kept_survey *survey,
                                            size_t *count)
{
    size_t most = 1;

    for (int32_t k = 0; k < survey->count; k++)
        most += (size_t)MAX(survey->results[k].entries.n, 0);

    struct kept_holding *all = arena_array(a, most, sizeof *all);

    *count = 0;
    for (const struct peer_kept_result *r = survey->results;
         all != NULL && r < survey->results + survey->count; r++) {
        for (int32_t k = 0; k < r->entries.n; k++)
            if (is_usable(&r->entries.v[k]))
                all[(*count)++] = (struct kept_holding){r->node_id, &r->entries.v[k]};
    }
    if (all != NULL)
        qsort(all, *count, sizeof *all, compare_holdings);
    return all;
}

/* Marks the sources of a deleted topic. Returns whether it has whole replicas among them. */
static bool mark_deleted(struct kept_source *sources, int32_t count,
                         const struct peer_kept_result_peer_kept_topic *t)
{
    bool has_replicas = false;

    for (struct kept_source *s = sources; s < sources + count; s++) {
        if (!uuid_eq(&s->id, &t->topic_id))
            continue;
        s->deleted = t;
        s->kind = s->kind == KEPT_STRAYS ? KEPT_DELETED_TOPIC : s->kind;
        has_replicas = has_replicas || s->kind == KEPT_DELETED_TOPIC;
    }
    return has_replicas;
}

bool kept_plan_sources(struct arena *a, const struct kept_survey *survey, struct kept_source **out,
                       int32_t *count)
{
    const struct peer_kept_result *first = &survey->results[0];
    size_t holding_count;
    const struct kept_holding *all = sorted_holdings(a, survey, &holding_count);
    struct kept_source *v =
        arena_array(a, holding_count + (size_t)MAX(first->topics.n, 0) + 1, sizeof *v);
    int32_t n = 0;

    if (all == NULL || v == NULL)
        return false;
    for (const struct kept_holding *h = all; h < all + holding_count; h++) {
        if (h == all || compare_sources_of(h[-1].entry, h->entry) != 0)
            v[n++] = (struct kept_source){.topic = h->entry->topic,
                                          .id = h->entry->topic_id,
                                          .kind = h->entry->is_range ? KEPT_DELETED_RECORDS
                                                                     : KEPT_STRAYS,
                                          .holdings = h};
        v[n - 1].holding_count++;
    }
    *count = n;
    for (int32_t k = 0; k < first->topics.n; k++) {
        const struct peer_kept_result_peer_kept_topic *t = &first->topics.v[k];

        if (!mark_deleted(v, n, t) && !t->was_restored)
            v[(*count)++] =
                (struct kept_source){t->topic, t->topic_id, KEPT_DELETED_TOPIC, t, all, 0};
    }
    n = *count;
    *count = 0;
    for (int32_t k = 0; k < n; k++) { /* a broker that was down takes its replica by itself */
        if (v[k].kind != KEPT_DELETED_TOPIC || v[k].deleted->restored_as.len <= 0)
            v[(*count)++] = v[k];
    }
    qsort(v, (size_t)*count, sizeof *v, compare_sources);
    *out = v;
    return true;
}

/* ---- one partition ---- */

struct planning {
    const struct kept_survey *survey;
    const struct kept_source *source;
    const struct kept_live *live;
    int32_t factor;
    /* Of the partition that is being planned. */
    int32_t partition;
    const struct kept_holding *holdings, *best;
    int32_t holding_count;
    const struct peer_kept_result_peer_kept_partition *was; /* or NULL */
};

static void add_replica(const struct planning *x, struct int32_array *replicas, int32_t node)
{
    if (replicas->n < x->factor && kept_ids_have(x->survey->results[0].brokers, node) &&
        !kept_ids_have(*replicas, node))
        replicas->v[replicas->n++] = node;
}

/* If all replicas are former ones, their former order keeps the preferred leader. */
static void keep_order(struct int32_array *replicas, struct int32_array was)
{
    int32_t placed = 0;

    for (int32_t k = 0; k < replicas->n; k++) {
        if (!kept_ids_have(was, replicas->v[k]))
            return;
    }
    for (int32_t w = 0; w < was.n; w++) {
        for (int32_t k = placed; k < replicas->n; k++) {
            if (replicas->v[k] != was.v[w])
                continue;
            replicas->v[k] = replicas->v[placed];
            replicas->v[placed++] = was.v[w];
            break;
        }
    }
}

static bool was_adding(const struct planning *x, int32_t node)
{
    return x->was != NULL && kept_ids_have(x->was->adding, node);
}

/* A reassignment leaves more candidates than places. The replicas from before it come first,
 * because a mix of old and new ones could share a rack.
 *
 * If only a broker that is down or stalled has all records, it takes the first place, so that the
 * election can wait for it. */
static void choose_replicas(const struct planning *x, enum kept_lack lack,
                            struct int32_array *replicas)
{
    const struct kept_survey *s = x->survey;
    struct int32_array none = {NULL, 0}, brokers = s->results[0].brokers;
    struct int32_array complete = x->was != NULL ? x->was->complete : none;
    struct int32_array former = x->was != NULL ? x->was->replicas : none;

    for (int32_t k = 0; lack == KEPT_LACKS_BROKER && replicas->n == 0 && k < complete.n; k++) {
        if (!kept_survey_has_all_of(s, complete.v[k]))
            add_replica(x, replicas, complete.v[k]);
    }
    if (x->best != NULL)
        add_replica(x, replicas, x->best->node);
    for (int32_t k = 0; k < complete.n; k++) {
        if (!was_adding(x, complete.v[k]))
            add_replica(x, replicas, complete.v[k]);
    }
    for (int32_t k = 0; k < complete.n; k++)
        add_replica(x, replicas, complete.v[k]);
    for (int32_t k = 0; k < x->holding_count; k++) {
        if (!was_adding(x, x->holdings[k].node))
            add_replica(x, replicas, x->holdings[k].node);
    }
    for (int32_t k = 0; k < x->holding_count; k++)
        add_replica(x, replicas, x->holdings[k].node);
    for (int32_t k = 0; k < former.n; k++)
        add_replica(x, replicas, former.v[k]);
    for (int32_t k = 0; k < s->count; k++)
        add_replica(x, replicas, s->results[(x->partition + k) % s->count].node_id);
    for (int32_t k = 0; k < brokers.n; k++)
        add_replica(x, replicas, brokers.v[k]);
    keep_order(replicas, former);
}

static bool awaits_broker(const struct planning *x, struct int32_array nodes)
{
    for (int32_t k = 0; k < nodes.n; k++) {
        if (kept_ids_have(x->survey->results[0].brokers, nodes.v[k]) &&
            !kept_survey_has_all_of(x->survey, nodes.v[k]))
            return true;
    }
    return false;
}

bool kept_entry_is_longer(const struct peer_kept_result_peer_kept_entry *a,
                          const struct peer_kept_result_peer_kept_entry *b)
{
    return a->last_epoch != b->last_epoch ? a->last_epoch > b->last_epoch
                                          : a->end_offset > b->end_offset;
}

static enum kept_lack lack_of_replica(const struct planning *x, int64_t start_offset)
{
    bool is_complete = x->was == NULL;

    if (x->was != NULL && x->was->end_offset == 0 && x->was->tiered_end_offset == 0)
        return KEPT_LACKS_NOTHING; /* it never had a record */
    /* KP3: after a power failure, another complete replica may have more. */
    for (const struct kept_holding *h = x->holdings;
         !is_complete && h < x->holdings + x->holding_count; h++)
        is_complete = h->entry->end_offset >= 0 && kept_ids_have(x->was->complete, h->node) &&
                      !(h->entry->is_doubtful && awaits_broker(x, x->was->complete));
    if (!is_complete && awaits_broker(x, x->was->replicas))
        return KEPT_LACKS_BROKER;
    if (x->best == NULL)
        return KEPT_LACKS_ALL;
    if (x->best->entry->end_offset < 0)
        return KEPT_LACKS_END;
    if (!is_complete)
        return KEPT_LACKS_NEWEST;
    if (x->was != NULL && x->source->deleted->is_tiered && !x->source->deleted->has_folder &&
        x->was->tiered_start_offset < start_offset)
        return KEPT_LACKS_BUCKET;
    return x->was != NULL && x->was->lacks_markers ? KEPT_LACKS_MARKERS : KEPT_LACKS_NOTHING;
}

static bool is_open(const struct kept_partition_plan *p)
{
    return p->lack == KEPT_LACKS_BROKER || p->lack == KEPT_LACKS_END;
}

static int64_t deleted_start(const struct peer_kept_result_peer_kept_topic *t,
                             const struct peer_kept_result_peer_kept_partition *was)
{
    return MAX(t->is_tiered ? was->tiered_start_offset : was->start_offset, INT64_C(0));
}

/* If the leader has not reported, the partition may have ended later. */
static int64_t deleted_end(const struct peer_kept_result_peer_kept_topic *t,
                           const struct peer_kept_result_peer_kept_partition *was)
{
    return MAX(MAX(was->end_offset, was->tiered_end_offset), deleted_start(t, was));
}

int64_t kept_topic_offset_count(const struct peer_kept_result_peer_kept_topic *t)
{
    int64_t count = 0;

    for (int32_t p = 0; p < t->partitions.n; p++) {
        const struct peer_kept_result_peer_kept_partition *was = &t->partitions.v[p];

        count = kept_count_add(
            count, was->end_offset < 0 ? -1 : deleted_end(t, was) - deleted_start(t, was));
    }
    return count;
}

/* KP8: compares what comes back with what the deleted topic had. The start offsets of local logs
 * are not compared, because each replica's retention has its own timer. */
static void count_missing(const struct peer_kept_result_peer_kept_topic *t, int32_t partition,
                          struct kept_partition_plan *out)
{
    const struct peer_kept_result_peer_kept_partition *was = &t->partitions.v[partition];
    const int64_t start = deleted_start(t, was), end = deleted_end(t, was);
    const int64_t oldest = t->is_tiered ? MAX(MIN(out->start_offset, end) - start, INT64_C(0)) : 0;
    const int64_t newest = MAX(end - MAX(out->end_offset, start), INT64_C(0));
    bool may_lack_newest =
        is_open(out) || out->lack == KEPT_LACKS_ALL || out->lack == KEPT_LACKS_NEWEST;

    out->missing_count = out->may_differ || (may_lack_newest && was->end_offset < 0)
                             ? -1
                             : add_within_range(oldest, newest);
    if (is_open(out))
        return;
    if (out->may_differ)
        out->lack = KEPT_LACKS_HISTORY;
    else if (newest > 0 && !may_lack_newest)
        out->lack = KEPT_LACKS_NEWEST;
    else if (newest == 0 && may_lack_newest && was->end_offset >= 0)
        out->lack = oldest > 0 ? KEPT_LACKS_BUCKET : KEPT_LACKS_NOTHING;
}

static bool is_better(const struct planning *x, const struct kept_holding *h)
{
    return x->best == NULL || kept_entry_is_longer(h->entry, x->best->entry) ||
           (!kept_entry_is_longer(x->best->entry, h->entry) && was_adding(x, x->best->node));
}

/* KP3: a replica that was out of sync may have missed an unclean election. The new leader's records
 * can then have offsets below its start. */
static bool start_counts(const struct planning *x, const struct kept_holding *h)
{
    return x->was == NULL || kept_ids_have(x->was->complete, h->node) || MUTANT(728) ||
           (h->entry->last_epoch >= x->best->entry->last_epoch &&
            !awaits_broker(x, x->was->complete));
}

/* A single replica has the partition's only history, even if a crash has taken it out of the ISR.
 */
static struct int32_array in_sync_replicas(const struct planning *x)
{
    return x->was->replicas.n == 1 ? x->was->replicas : x->was->complete;
}

/* Whether a former replica outside `trusted` has not listed its entries. It may return with one,
 * and the trusted brokers without theirs. */
static bool awaits_other(const struct planning *x, struct int32_array trusted)
{
    for (int32_t k = 0; k < x->was->replicas.n; k++) {
        int32_t node = x->was->replicas.v[k];

        if (!kept_ids_have(trusted, node) && awaits_broker(x, (struct int32_array){&node, 1}))
            return true;
    }
    return false;
}

/* KP4: until its report, only the former leader's entry is sure to have the start offset. A member
 * of the ELR may have missed a DeleteRecords too. An entry that has lost its manifest is doubtful,
 * and begins with its first segment. */
static bool may_revive(const struct planning *x, int64_t start_offset)
{
    int32_t leader = x->was->leader;
    const struct int32_array trusted =
        leader >= 0 ? (struct int32_array){&leader, 1} : in_sync_replicas(x);
    bool has_records = false;

    if (x->was->end_offset >= 0 || x->source->deleted->is_tiered || MUTANT(734))
        return false;
    for (const struct kept_holding *h = x->holdings; h < x->holdings + x->holding_count; h++) {
        if (kept_ids_have(trusted, h->node) && (!h->entry->is_doubtful || MUTANT(735)))
            return false;
        has_records =
            has_records || h->entry->end_offset < 0 || h->entry->end_offset > start_offset;
    }
    return has_records || awaits_other(x, trusted);
}

/* Without a record of the last leader epoch, an entry may be from before an unclean election. */
static bool may_be_outdated(const struct peer_kept_result_peer_kept_entry *e,
                            const struct peer_kept_result_peer_kept_partition *was)
{
    return was->leader_epoch < 0 || e->last_epoch < was->leader_epoch;
}

/* KP8: offsets can be counted only if the entry that wins is of the last leader's history. */
static bool may_differ(const struct planning *x, const struct kept_partition_plan *p)
{
    const struct peer_kept_result_peer_kept_topic *t = x->source->deleted;

    if (x->was->end_offset >= 0 &&
        MAX(deleted_end(t, x->was), p->end_offset) == deleted_start(t, x->was))
        return false; /* it had no records, and none come back */
    if (x->best == NULL)
        return awaits_other(x, in_sync_replicas(x));
    for (const struct kept_holding *h = x->holdings; h < x->holdings + x->holding_count; h++) {
        if (kept_ids_have(in_sync_replicas(x), h->node) &&
            h->entry->last_epoch >= x->best->entry->last_epoch)
            return false;
    }
    return (x->best->entry->end_offset != 0 && may_be_outdated(x->best->entry, x->was)) ||
           awaits_other(x, in_sync_replicas(x));
}

/* KP4: a replica that was behind may still have deleted records, so the highest start counts. */
static void plan_replica(struct planning *x, struct peer_kept_call_peer_kept_placement *place,
                         struct kept_partition_plan *out)
{
    for (const struct kept_holding *h = x->holdings; h < x->holdings + x->holding_count; h++) {
        if (is_better(x, h))
            x->best = h;
        place->last_epoch = MAX(place->last_epoch, h->entry->last_epoch);
    }
    for (const struct kept_holding *h = x->holdings; h < x->holdings + x->holding_count; h++) {
        if (start_counts(x, h))
            place->start_offset = MAX(place->start_offset, h->entry->start_offset);
    }
    out->lack = lack_of_replica(x, place->start_offset);
    /* The former leader's entry may be evicted, or on a broker that is down. */
    if (x->was != NULL && !x->source->deleted->is_tiered && !MUTANT(724))
        place->start_offset = MAX(place->start_offset, x->was->start_offset);
    out->start_offset = place->start_offset;
    out->end_offset = MAX(x->best != NULL ? x->best->entry->end_offset : 0, out->start_offset);
    place->end_offset = is_open(out) ? -1 : out->end_offset;
    if (x->was == NULL) {
        out->may_revive = x->best != NULL; /* nothing says what a stray has missed */
        out->missing_count = out->lack == KEPT_LACKS_NOTHING ? 0 : -1;
        return;
    }
    if (x->source->deleted->is_tiered) {
        out->start_offset = x->source->deleted->has_folder
                                ? MAX(x->was->tiered_start_offset, INT64_C(0))
                                : MAX(out->start_offset, x->was->tiered_start_offset);
        out->end_offset = MAX(MAX(out->end_offset, out->start_offset),
                              x->source->deleted->has_folder ? x->was->tiered_end_offset : 0);
    }
    out->may_revive = may_revive(x, place->start_offset);
    out->may_differ = may_differ(x, out) && !MUTANT(736);
    count_missing(x->source->deleted, x->partition, out);
    if (is_open(out) && out->missing_count > 0)
        out->missing_count = -1;
}

/* Returns -1 if it is not known. */
static int64_t live_start_of(const struct planning *x)
{
    return x->live != NULL && x->partition < x->live->partition_count
               ? x->live->start_offsets[x->partition]
               : -1;
}

/* An entry may have records that a shortened retention has not taken yet. */
static int64_t taken_end(const struct planning *x, const struct peer_kept_result_peer_kept_entry *e)
{
    return live_start_of(x) >= 0 ? MIN(e->end_offset, live_start_of(x)) : e->end_offset;
}

/* KP8: only the entries record a deletion of records. So if they end below the source's start
 * offset, ordinary retention may have taken the rest, or an entry may be lost. If no leader has
 * reported that offset, the entries may lack a later deletion. */
static bool may_lack_records(const struct planning *x, int64_t end_offset)
{
    const struct peer_kept_result_peer_kept_topic *t = x->source->deleted;
    const struct peer_kept_result_peer_kept_partition *was =
        t != NULL ? &t->partitions.v[x->partition] : NULL;

    if (was != NULL)
        return (was->end_offset < 0 && !t->is_tiered) || end_offset < deleted_start(t, was);
    return (x->live != NULL && live_start_of(x) < 0 && !MUTANT(723)) ||
           end_offset < live_start_of(x);
}

/* Returns the entry of `node` that the planned range would be taken from, or NULL. With the node
 * -1, it returns the one that would win the election. */
static const struct peer_kept_result_peer_kept_entry *entry_of_range(
    const struct planning *x, const struct kept_partition_plan *p, int32_t node)
{
    const struct peer_kept_result_peer_kept_entry *best = NULL;

    for (const struct kept_holding *h = x->holdings; h < x->holdings + x->holding_count; h++) {
        if ((node < 0 || h->node == node) && h->entry->start_offset <= p->start_offset &&
            h->entry->end_offset >= p->end_offset &&
            (best == NULL || kept_entry_is_longer(h->entry, best)))
            best = h->entry;
    }
    return best;
}

/* KP8: after an unclean election, other records may have been written and deleted at the same
 * offsets. The image forgets the elections of a deleted topic. But if all its replicas had deleted
 * these records, no later leader has used their offsets again. */
static bool range_may_differ(const struct planning *x, const struct kept_partition_plan *p)
{
    const struct peer_kept_result_peer_kept_entry *e = entry_of_range(x, p, -1);

    if (x->source->deleted == NULL)
        return e->reused_offset >= 0 && e->reused_offset < p->end_offset;

    const struct peer_kept_result_peer_kept_partition *was =
        &x->source->deleted->partitions.v[x->partition];

    for (int32_t k = 0; may_be_outdated(e, was) && k < was->replicas.n; k++) {
        const struct peer_kept_result_peer_kept_entry *own =
            entry_of_range(x, p, was->replicas.v[k]);

        if (own == NULL || own->last_epoch != e->last_epoch)
            return true;
    }
    return false;
}

/* The latest deletion is undone first. */
static void plan_range(struct planning *x, struct peer_kept_call_peer_kept_placement *place,
                       struct kept_partition_plan *out)
{
    int64_t lowest = INT64_MAX;

    for (const struct kept_holding *h = x->holdings; h < x->holdings + x->holding_count; h++) {
        int64_t start = h->entry->start_offset, end = taken_end(x, h->entry);

        place->last_epoch = MAX(place->last_epoch, h->entry->last_epoch);
        if (start >= end)
            continue;
        lowest = MIN(lowest, start);
        if (x->best == NULL || end > out->end_offset ||
            (end == out->end_offset && start < out->start_offset)) {
            x->best = h;
            *out = (struct kept_partition_plan){.start_offset = start, .end_offset = end};
        }
    }
    out->may_differ = x->best != NULL && range_may_differ(x, out) && !MUTANT(737);
    out->missing_count = out->may_differ || may_lack_records(x, out->end_offset) ? -1 : 0;
    out->lack = out->may_differ              ? KEPT_LACKS_HISTORY
                : lowest < out->start_offset ? KEPT_LACKS_OLDER
                : out->missing_count != 0    ? KEPT_LACKS_RECORDS
                                             : KEPT_LACKS_NOTHING;
    place->start_offset = out->start_offset;
    place->end_offset = out->end_offset;
}

/* ---- the plan ---- */

static int32_t partition_count_of(const struct planning *x, int32_t partitions_min)
{
    const struct kept_source *s = x->source;
    int32_t found =
        s->holding_count > 0 ? s->holdings[s->holding_count - 1].entry->partition + 1 : 1;

    if (s->deleted != NULL)
        return s->deleted->partitions.n;
    return MAX(MAX(found, partitions_min), x->live != NULL ? x->live->partition_count : 0);
}

/* A new topic has one replication factor, and a partition that was being reassigned counts with
 * its target. Below level 21 the target is not known, so the shortest list of replicas counts. */
static int32_t factor_of_deleted(const struct peer_kept_result_peer_kept_topic *t)
{
    int32_t lowest = INT32_MAX, highest_target = 0;

    for (int32_t p = 0; p < t->partitions.n; p++) {
        const struct peer_kept_result_peer_kept_partition *was = &t->partitions.v[p];
        int32_t target = was->replicas.n - MAX(was->removing.n, 0);

        lowest = MIN(lowest, target);
        if (was->adding.n > 0 || was->removing.n > 0)
            highest_target = MAX(highest_target, target);
    }
    return highest_target > 0 ? highest_target : lowest;
}

static int32_t factor_of(const struct planning *x)
{
    const struct peer_kept_result *first = &x->survey->results[0];
    const struct peer_kept_result_peer_kept_topic *t = x->source->deleted;
    int32_t factor = t != NULL ? factor_of_deleted(t) : first->default_replication_factor;

    if (t == NULL && x->live != NULL) /* Metadata also lists the replicas that are being removed */
        factor =
            first->replication_factor > 0 ? first->replication_factor : x->live->replication_factor;
    return MAX(MIN(factor, first->brokers.n), 1);
}

static void add_to_plan(const struct planning *x, struct kept_partition_plan *p,
                        struct kept_plan *out)
{
    out->offset_count = add_within_range(out->offset_count, p->end_offset - p->start_offset);
    out->missing_count = kept_count_add(out->missing_count, p->missing_count);
    if (x->best == NULL)
        return;

    const struct peer_kept_result_peer_kept_entry *e = x->best->entry;

    p->size_bytes = e->size_bytes;
    out->size_bytes = add_within_range(out->size_bytes, e->size_bytes);
    out->call.purge_count = MAX(out->call.purge_count, e->purge_count);
    if (x->source->kind == KEPT_DELETED_TOPIC)
        return;
    out->deleted_ms = MAX(out->deleted_ms, e->created_ms);
    if (e->expires_ms >= 0 && (out->expires_ms < 0 || e->expires_ms < out->expires_ms))
        out->expires_ms = e->expires_ms;
}

bool kept_plan_make(struct arena *a, const struct kept_survey *survey,
                    const struct kept_source *source, const struct kept_live *live,
                    int32_t partitions_min, struct kept_plan *out)
{
    struct planning x = {
        .survey = survey, .source = source, .live = live, .holdings = source->holdings};
    const struct kept_holding *end = source->holdings + source->holding_count;
    bool is_topic = source->kind == KEPT_DELETED_TOPIC;
    int32_t count = partition_count_of(&x, partitions_min);

    *out = (struct kept_plan){
        .partitions = arena_array(a, (size_t)count + 1, sizeof *out->partitions),
        .deleted_ms = is_topic ? source->deleted->deleted_ms : -1,
        .expires_ms = source->deleted != NULL ? source->deleted->expires_ms : -1};
    codec_init(&peer_kept_call_desc, &out->call);
    out->call.action = STR_LIT("restore");
    out->call.topic = source->topic;
    out->call.topic_id = source->id;
    out->call.is_range = source->kind == KEPT_DELETED_RECORDS;
    x.factor = factor_of(&x);
    if (out->partitions == NULL ||
        !CODEC_ARRAY(a, out->call.partitions, count, peer_kept_call_peer_kept_placement))
        return false;
    for (; x.partition < count; x.partition++) {
        struct peer_kept_call_peer_kept_placement *place = &out->call.partitions.v[x.partition];

        x.holdings += x.holding_count;
        x.holding_count = 0;
        while (x.holdings + x.holding_count < end &&
               x.holdings[x.holding_count].entry->partition == x.partition)
            x.holding_count++;
        x.best = NULL;
        x.was = is_topic ? &source->deleted->partitions.v[x.partition] : NULL;
        place->replicas =
            (struct int32_array){arena_array(a, (size_t)x.factor, sizeof(int32_t)), 0};
        if (place->replicas.v == NULL)
            return false;
        (out->call.is_range ? plan_range : plan_replica)(&x, place, &out->partitions[x.partition]);
        choose_replicas(&x, out->partitions[x.partition].lack, &place->replicas);
        add_to_plan(&x, &out->partitions[x.partition], out);
    }
    return true;
}

bool kept_plan_is_open(const struct kept_plan *plan)
{
    for (int32_t p = 0; p < plan->call.partitions.n; p++) {
        if (is_open(&plan->partitions[p]))
            return true;
    }
    return false;
}

void kept_plan_settle(struct kept_plan *plan, const struct kept_source *source,
                      const int64_t *start_offsets, const int64_t *end_offsets)
{
    plan->offset_count = plan->missing_count = 0;
    for (int32_t p = 0; p < plan->call.partitions.n; p++) {
        struct kept_partition_plan *x = &plan->partitions[p];

        if (is_open(x) && start_offsets[p] >= 0 && end_offsets[p] >= start_offsets[p]) {
            x->start_offset = start_offsets[p];
            x->end_offset = end_offsets[p];
            if (source->kind == KEPT_DELETED_TOPIC)
                count_missing(source->deleted, p, x);
        }
        plan->offset_count = add_within_range(plan->offset_count, x->end_offset - x->start_offset);
        plan->missing_count = kept_count_add(plan->missing_count, x->missing_count);
    }
}
