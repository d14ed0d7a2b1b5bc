#include "broker/client/kept_drops.h"

#include "protocol/base/mutant.h"

/* The entries of one partition. */
struct copies {
    const struct kept_survey *survey;
    const struct kept_holding *first, *end;
    struct int32_array leaving;
};

static bool leaves(const struct copies *c, const struct kept_holding *h)
{
    return kept_ids_have(c->leaving, h->node);
}

/* ---- a deleted topic ---- */

static const struct peer_kept_result_peer_kept_entry *longest(const struct copies *c, bool leaving)
{
    const struct peer_kept_result_peer_kept_entry *best = NULL;

    for (const struct kept_holding *h = c->first; h < c->end; h++) {
        if (leaves(c, h) == leaving && (best == NULL || kept_entry_is_longer(h->entry, best)))
            best = h->entry;
    }
    return best;
}

static bool has_complete_copy_that_stays(const struct copies *c, struct int32_array complete)
{
    for (const struct kept_holding *h = c->first; h < c->end; h++) {
        if (!leaves(c, h) && kept_ids_have(complete, h->node) && h->entry->end_offset >= 0 &&
            !h->entry->is_doubtful)
            return true;
    }
    return false;
}

static bool has_silent_replica_that_leaves(const struct copies *c, struct int32_array replicas)
{
    for (int32_t k = 0; k < replicas.n; k++) {
        if (kept_ids_have(c->leaving, replicas.v[k]) &&
            !kept_survey_has_all_of(c->survey, replicas.v[k]))
            return true;
    }
    return false;
}

/* Returns the offsets that only the leaving brokers have, or -1 if there may be some. */
static int64_t drop_of_replica(const struct copies *c,
                               const struct peer_kept_result_peer_kept_topic *t, int32_t partition)
{
    const struct peer_kept_result_peer_kept_partition *was = &t->partitions.v[partition];
    const struct peer_kept_result_peer_kept_entry *goes = longest(c, true),
                                                  *stays = longest(c, false);
    bool is_silent = has_silent_replica_that_leaves(c, was->replicas);
    int64_t safe_end = MAX(t->has_folder ? was->tiered_end_offset : 0, INT64_C(0));

    if (stays != NULL)
        safe_end = MAX(safe_end, stays->end_offset);
    if (is_silent || (goes != NULL && goes->end_offset < 0)) {
        if (was->end_offset >= 0)
            return MAX(was->end_offset - MAX(was->start_offset, safe_end), INT64_C(0));
        if (!has_complete_copy_that_stays(c, was->complete))
            return -1;
    }
    if (goes == NULL || goes->end_offset <= goes->start_offset ||
        (stays != NULL && !kept_entry_is_longer(goes, stays)))
        return 0;
    /* A log that ends later but in an earlier leader epoch has other records at its end. */
    if (stays != NULL && stays->end_offset >= goes->end_offset)
        return -1;
    return MAX(goes->end_offset - MAX(goes->start_offset, safe_end), INT64_C(0));
}

/* ---- deleted records ---- */

/* Of the entries that leave, or of those that stay: the one that begins first and ends after
 * `offset`, or NULL. Its log must have reached `epoch`. */
static const struct peer_kept_result_peer_kept_entry *next_range(const struct copies *c,
                                                                 bool leaving, int64_t offset,
                                                                 int32_t epoch)
{
    const struct peer_kept_result_peer_kept_entry *next = NULL;

    for (const struct kept_holding *h = c->first; h < c->end; h++) {
        if (leaves(c, h) == leaving && h->entry->end_offset > offset &&
            (h->entry->last_epoch >= epoch || MUTANT(727)) &&
            (next == NULL || h->entry->start_offset < next->start_offset))
            next = h->entry;
    }
    return next;
}

/* After an unclean election, an entry of an earlier epoch can have other records at the same
 * offsets. */
static int64_t drop_of_ranges(const struct copies *c)
{
    int64_t offset = 0, count = 0;

    for (const struct peer_kept_result_peer_kept_entry *goes;
         (goes = next_range(c, true, offset, INT32_MIN)) != NULL;) {
        const int64_t start = MAX(offset, goes->start_offset);
        const struct peer_kept_result_peer_kept_entry *stays =
            next_range(c, false, start, goes->last_epoch);

        if (stays != NULL && stays->start_offset <= start) {
            offset = stays->end_offset;
            continue;
        }
        offset = stays != NULL ? MIN(goes->end_offset, stays->start_offset) : goes->end_offset;
        count += offset - start;
    }
    return count;
}

/* ---- all partitions ---- */

struct kept_drop kept_drops_count(const struct kept_survey *survey,
                                  const struct kept_source *source, struct int32_array leaving)
{
    const struct kept_holding *end = source->holdings + source->holding_count;
    struct copies c = {survey, source->holdings, source->holdings, leaving};
    bool is_topic = source->kind == KEPT_DELETED_TOPIC;
    struct kept_drop drop = {0, 0};

    if (source->kind == KEPT_STRAYS)
        return drop;
    for (int32_t p = 0; is_topic ? p < source->deleted->partitions.n : c.end < end; p++) {
        for (c.first = c.end; c.end < end && c.end->entry->partition == p;)
            c.end++;

        int64_t count = is_topic ? drop_of_replica(&c, source->deleted, p) : drop_of_ranges(&c);

        drop.partition_count += count != 0;
        drop.offset_count = kept_count_add(drop.offset_count, count);
    }
    return drop;
}
