#include "raft-meta/fsm/fsm_invariants.h"

#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/image/tier_table.h"

/* Each step would otherwise walk a table of thousands. */
#define KEPT_CHECKED_MAX 64

/* ---- kept deletions ---- */

/* What is derived from the state agrees with it. */
static void check_kept_topic(const struct kept_topic *t)
{
    MetaKeptState *state = kept_state_unpack(t);
    int32_t awaited_count = 0;
    bool is_measured = true;

    CHECK(state != NULL && t->partition_count > 0);
    for (int32_t p = 0; p < t->partition_count; p++) {
        const MetaKeptState__Partition *was = state->partitions[p];

        CHECK(t->reporters[p] == (was->is_measured ? -1 : kept_state_former_leader(was)));
        awaited_count += t->reporters[p] >= 0;
        is_measured = is_measured && was->is_measured;
    }
    CHECK(t->awaited_count == awaited_count);
    /* KP7: a topic counts as empty only after all reports, and as unknown only before. */
    CHECK(t->contents == KEPT_HAS_RECORDS || (t->contents == KEPT_CONTENTS_UNKNOWN) != is_measured);
    for (size_t k = 1; k < t->complete_count; k++) /* KP4 searches them */
        CHECK(t->complete[k - 1] <= t->complete[k]);
    meta_kept_state__free_unpacked(state, NULL);
}

static void add_to_sum(struct kept_sum *sum, const struct kept_topic *t)
{
    sum->topic_count++;
    sum->partition_count += t->partition_count;
    sum->bytes += usage_of_kept_topic(t);
}

void fsm_invariants_of_kept_deletions(const struct image_delta *d)
{
    const struct kept_table *before = image_kept(d->before), *table = image_kept(d->after);
    struct kept_sum all = {0, 0, 0}, unknown = {0, 0, 0};
    int64_t awaited_count = 0;

    for (const struct topic_change *c = d->topics; c < d->topics + d->topic_count; c++)
        CHECK(c->after != NULL || kept_table_origin(table, &c->id) == NULL);
    CHECK(pmap_count(&table->by_expiry) == pmap_count(&table->topics));
    if (kept_table_same(before, table) || pmap_count(&table->topics) > KEPT_CHECKED_MAX)
        return;
    for (int32_t rank = 0; rank < pmap_count(&table->topics); rank++) {
        const struct kept_topic *t = kept_table_topic_by_expiry(table, rank);

        CHECK(t != NULL); /* KP2: each topic can expire */
        if (t != kept_table_topic(before, &t->id))
            check_kept_topic(t);
        add_to_sum(&all, t);
        if (t->contents == KEPT_CONTENTS_UNKNOWN)
            add_to_sum(&unknown, t);
        awaited_count += t->awaited_count;
    }
    /* KP2 and KP7 go by these sums. */
    CHECK(table->partition_count == all.partition_count && table->kept_bytes == all.bytes);
    CHECK(table->unknown.topic_count == unknown.topic_count &&
          table->unknown.partition_count == unknown.partition_count &&
          table->unknown.bytes == unknown.bytes);
    CHECK(table->awaited_count == awaited_count);
}

/* ---- claims ---- */

static void check_tiered_partition(const struct image_delta *d, const struct topic_change *c,
                                   int32_t partition)
{
    const struct partition_image *old = topic_partition(c->before, partition);
    const struct partition_image *new = topic_partition(c->after, partition);

    if (old == new)
        return;

    const struct tier_partition was =
        tier_table_partition(image_tiers(d->before), &c->id, partition);
    const struct tier_partition is = tier_table_partition(image_tiers(d->after), &c->id, partition);

    CHECK(is.start_offset >= was.start_offset);                                /* TS6 */
    CHECK(is.generation >= was.generation);                                    /* TS7 */
    CHECK(is.swept_generation >= was.swept_generation);                        /* TS12 */
    CHECK(is.swept_generation <= is.generation);                               /* likewise */
    CHECK(is.end_epoch == was.end_epoch || is.end_epoch <= new->leader_epoch); /* TS5 */
    /* TS1: only an adoption takes an upload back, and it fences the leader's rounds. */
    if (is.end_offset < was.end_offset ||
        (is.generation == was.generation && is.manifest_id != was.manifest_id))
        CHECK(new->leader_epoch > old->leader_epoch);
}

void fsm_invariants_of_claims(const struct image_delta *d)
{
    const struct tier_table *before = image_tiers(d->before), *after = image_tiers(d->after);

    /* TS9: once the bucket has had an owner, only a claim may write that object. */
    CHECK(tier_table_owner(after).is_stored || !tier_table_owner(before).is_stored);
    for (const struct topic_change *c = d->topics; c < d->topics + d->topic_count; c++) {
        const struct tier_topic *was = tier_table_topic(before, &c->id);
        const struct tier_topic *is = tier_table_topic(after, &c->id);

        CHECK(c->after != NULL || is == NULL);
        if (was == NULL || is == NULL || !uuid_eq(&was->folder, &is->folder) ||
            c->after->created_index >= image_index(d->after))
            continue;
        /* TS12: only a claim gives a borrower its folder. */
        CHECK(is->tenure == was->tenure ||
              (was->tenure == TIER_BORROWS_UNTIL_CLAIM && is->tenure == TIER_OWNS &&
               tier_table_owner(after).is_stored));
        for (int32_t p = 0; p < c->before->partition_count; p++)
            check_tiered_partition(d, c, p);
    }
}
