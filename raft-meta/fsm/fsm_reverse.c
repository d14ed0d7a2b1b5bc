#include "raft-meta/fsm/fsm_reverse.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_link.h"
#include "raft-meta/fsm/fsm_link_deletions.h"
#include "raft-meta/fsm/fsm_rewind.h"
#include "raft-meta/image/tier_table.h"
#include "raft-meta/image/txn_table.h"

#define STEP(name) META_REVERSE_MIRRORS__TOPIC__STEP__##name

static const struct mirror_image *frozen(const struct image *i, const struct uuid *id)
{
    const struct mirror_image *m = link_table_mirror(image_links(i), id);

    return m != NULL && m->state == MIRROR_FROZEN ? m : NULL;
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct uuid));
}

/* ---- transactions ---- */

static void note_busy(struct busy_topics *b, const struct image *i, const struct uuid *id)
{
    if (frozen(i, id) == NULL || (b->count > 0 && uuid_eq(&b->v[b->count - 1], id)))
        return;
    if (b->count == b->capacity) {
        b->capacity = 2 * b->capacity + 16;
        b->v = xrealloc(b->v, b->capacity * sizeof *b->v);
    }
    b->v[b->count++] = *id;
}

struct busy_topics busy_topics_find(const struct image *i)
{
    const struct txn_table *txns = image_txns(i);
    const struct group_table *groups = image_groups(i);
    struct busy_topics b = {0};

    for (const struct txn_image *x = txn_table_next_ongoing(txns, -1); x != NULL;
         x = txn_table_next_ongoing(txns, x->producer_id))
        for (struct txn_walk w = txn_walk_of(x); txn_walk_next(&w);)
            note_busy(&b, i, &w.at.topic);
    for (struct topic_partition at = TOPIC_PARTITION_FIRST; txn_table_due_next(txns, &at);)
        note_busy(&b, i, &at.topic);
    for (const struct group_image *g = group_table_next(groups, STR_NULL); g != NULL;
         g = group_table_next(groups, group_image_id(g))) {
        struct pending_offset at;

        for (bool has = group_image_pending_next(g, NULL, &at); has;
             has = group_image_pending_next(g, &at, &at))
            note_busy(&b, i, &at.place.topic);
    }
    if (b.count > 1)
        qsort(b.v, b.count, sizeof *b.v, compare_ids);
    return b;
}

bool busy_topics_has(const struct busy_topics *b, const struct uuid *id)
{
    return b->count > 0 && bsearch(id, b->v, b->count, sizeof *b->v, compare_ids) != NULL;
}

/* ---- freezing ---- */

static void raise_leader_epochs(struct fsm_step *s, const struct uuid *id)
{
    for (int32_t p = 0; p < image_topic_by_id(s->after, id)->partition_count; p++)
        (void)fsm_raise_leader_epoch(s, id, p);
}

/* RV1: the entry keeps all that an earlier promotion has stored. */
static void freeze(struct fsm_step *s, struct str link, const struct uuid *id,
                   MetaItemOutcome *item)
{
    const struct mirror_image *old = link_table_mirror(image_links(s->after), id);
    struct mirror_image m = old != NULL ? *old : (struct mirror_image){.topic_id = *id};

    if (mirror_is_read_only(old)) {
        if (old->state != MIRROR_FROZEN || !str_eq(old->link, link))
            item_set(item, ERR_INVALID_REQUEST, "It is %s under the link '%.*s'.",
                     mirror_state_name(old->state), STR_ARG(old->link));
        return;
    }
    m.former_link = m.link;
    m.link = link;
    m.state = MIRROR_FROZEN;
    fsm_store_mirror(s, &m);
    raise_leader_epochs(s, id);
}

static void unfreeze(struct fsm_step *s, struct mirror_image m)
{
    if (link_table_find(image_links(s->after), m.former_link) == NULL)
        m.former_link = STR_EMPTY;
    m.link = m.former_link;
    m.former_link = STR_EMPTY;
    m.state = MIRROR_PROMOTED;
    fsm_store_mirror(s, &m);
    if (uuid_is_zero(&m.source_topic_id)) /* it has never been a mirror */
        link_table_remove_mirror(image_edit_links(s->after), &m.topic_id);
    raise_leader_epochs(s, &m.topic_id);
}

/* ---- finishing ---- */

const char *fsm_reverse_tier_obstacle(const struct image *i, const struct uuid *topic_id,
                                      int32_t partition, int64_t offset)
{
    if (tier_table_topic(image_tiers(i), topic_id) == NULL)
        return NULL;

    const struct tier_partition p = tier_table_partition(image_tiers(i), topic_id, partition);

    if (tier_topic_borrows(tier_table_topic(image_tiers(i), topic_id))) /* TS12 */
        return "it is a read-only restore from tiered storage";
    if (p.start_offset > offset)
        return "its log starts above the cut";
    if (p.end_offset > offset)
        return "tiered storage holds records above the cut, and those cannot be truncated";
    /* TS4: the objects have the result of such a transaction, whose marker may be truncated. */
    if (p.open_transactions > 0 && p.start_offset < p.end_offset)
        return "tiered storage holds records of a transaction that may have ended above the cut";
    return NULL;
}

static bool may_finish(const struct image *i, const struct topic_image *t,
                       const MetaReverseMirrors__Topic *in, const struct busy_topics *busy,
                       MetaItemOutcome *item)
{
    size_t count = (size_t)t->partition_count;
    struct uuid source;

    if (!proto_uuid(&in->source_topic_id, &source) || uuid_is_zero(&source) ||
        in->n_leader_epochs != count || in->n_ends != count || in->n_offsets != count)
        item_set(item, ERR_INVALID_REQUEST, "The command does not cover its partitions.");
    else if (busy_topics_has(busy, &t->id))
        item_set(item, ERR_CONCURRENT_TRANSACTIONS, "A transaction in it has not ended yet.");
    for (int32_t k = 0; item->error == ERR_NONE && k < t->partition_count; k++) {
        const struct partition_image *p = topic_partition(t, k);
        const char *obstacle = in->offsets[k] < in->ends[k]
                                   ? fsm_reverse_tier_obstacle(i, &t->id, k, in->offsets[k])
                                   : NULL;

        if (in->offsets[k] < 0 || in->offsets[k] > in->ends[k])
            item_set(item, ERR_INVALID_REQUEST, "Partition %d has a wrong offset.", k);
        else if (p->leader < 0 || p->leader_epoch != in->leader_epochs[k]) /* RV2 */
            item_set(item, ERR_FENCED_LEADER_EPOCH, "The leader of partition %d has changed.", k);
        else if (obstacle != NULL)
            item_set(item, ERR_POLICY_VIOLATION, "Partition %d cannot be truncated, because %s.", k,
                     obstacle);
    }
    return item->error == ERR_NONE;
}

/* RV4: as after an unclean election, committed offsets will be written a second time. Only the
 * leader's log was compared, so the followers must join the ISR again (F4, F12). */
static int32_t begin_recovering_epoch(struct fsm_step *s, const struct uuid *id, int32_t partition)
{
    struct partition_image p = *topic_partition(image_topic_by_id(s->after, id), partition);

    p.leader_epoch++;
    partition_store_as_recovering(s, id, partition, p);
    return p.leader_epoch;
}

/* It leaves the new ends in the cuts, for flag_offset(). */
static void finish(struct fsm_step *s, const struct mirror_image *old,
                   const MetaReverseMirrors__Topic *in)
{
    struct mirror_image m = {.topic_id = old->topic_id,
                             .link = old->link,
                             .state = MIRROR_MIRRORING,
                             .caught_up_unix_ms = in->source_sealed_unix_ms, /* Y9 */
                             .reversed_unix_ms = in->source_sealed_unix_ms};

    CHECK(proto_uuid(&in->source_topic_id, &m.source_topic_id));
    fsm_store_mirror(s, &m);
    for (int32_t p = 0; p < (int32_t)in->n_offsets; p++) {
        struct mirror_partition part = link_table_partition(image_links(s->after), &m.topic_id, p);

        part.source_epoch = part.previous_source_epoch = -1;
        part.source_epoch_offset = 0;
        part.source_end = part.skipped_end = 0; /* Y19: they describe an earlier source */
        part.cut = in->offsets[p];
        if (in->offsets[p] < in->ends[p]) {
            part.truncation_epoch = begin_recovering_epoch(s, &m.topic_id, p);
            part.truncation_offset = in->offsets[p];
        } else {
            (void)fsm_raise_leader_epoch(s, &m.topic_id, p);
        }
        link_table_put_partition(image_edit_links(s->after), &m.topic_id, p, &part);
    }
}

/* The link may replace the offset from now on (Y8), and it is not ahead of the records (Y7). */
static bool flag_offset(const struct fsm_step *s, const struct topic_partition *p,
                        struct committed_offset *o)
{
    int64_t end = link_table_partition(image_links(s->after), &p->topic, p->partition).cut;

    if (!MUTANT(380))
        o->offset = MIN(o->offset, MAX(end, 0));
    o->leader_epoch = -1;
    o->expire_ms = 0;
    o->is_copied = true;
    return true;
}

static void settle_finished(struct fsm_step *s, struct uuid *ids, size_t count)
{
    qsort(ids, count, sizeof *ids, compare_ids);
    fsm_change_offsets(s, ids, count, flag_offset);
    for (size_t i = 0; i < count; i++) {
        for (int32_t p = 0; p < image_topic_by_id(s->after, &ids[i])->partition_count; p++) {
            struct mirror_partition part = link_table_partition(image_links(s->after), &ids[i], p);

            part.cut = -1;
            link_table_put_partition(image_edit_links(s->after), &ids[i], p, &part);
        }
    }
}

/* ---- the command ---- */

/* Returns whether the topic has become a mirror. */
static bool take_step(struct fsm_step *s, struct str link, const MetaReverseMirrors__Topic *in,
                      const struct busy_topics *busy, struct uuid *id, MetaItemOutcome *item)
{
    const struct topic_image *t =
        proto_uuid(&in->topic_id, id) ? image_topic_by_id(s->after, id) : NULL;
    const struct mirror_image *m = t != NULL ? frozen(s->after, id) : NULL;

    if (t == NULL) {
        item_set(item, ERR_UNKNOWN_TOPIC_ID, "It does not exist.");
    } else if (in->step == STEP(FREEZE)) {
        freeze(s, link, id, item);
    } else if (m == NULL || !str_eq(m->link, link)) {
        item_set(item, ERR_INVALID_REQUEST, "It is not frozen by this link.");
    } else if (in->step == STEP(UNFREEZE)) {
        unfreeze(s, *m);
    } else if (in->step != STEP(FINISH)) {
        item_set(item, ERR_INVALID_REQUEST, "The step is unknown.");
    } else if (may_finish(s->after, t, in, busy, item)) {
        finish(s, m, in);
        return true;
    }
    return false;
}

MetaOutcome *fsm_reverse_mirrors(struct fsm_step *s, const MetaReverseMirrors *c)
{
    struct str name = proto_view(c->link), source = proto_view(c->source_cluster_id);
    const struct link_image *found = link_table_find(image_links(s->after), name);

    if (found == NULL || found->id != c->link_id)
        return outcome_of_unknown_link(name);
    if (source.len > 0 && found->source_cluster_id.len > 0 &&
        !str_eq(source, found->source_cluster_id))
        return outcome_new(ERR_INCONSISTENT_CLUSTER_ID, "The link's source is another cluster.");
    if (source.len > 0 && found->source_cluster_id.len == 0) {
        struct link_image link = *found;

        link.source_cluster_id = source;
        link_table_put_link(image_edit_links(s->after), &link);
        s->links_changed = true;
    }

    MetaOutcome *o = outcome_new(ERR_NONE, NULL);
    struct busy_topics busy = busy_topics_find(s->after);
    struct uuid *finished = xcalloc(c->n_topics + 1, sizeof *finished);
    size_t count = 0;

    outcome_set_items(o, c->n_topics);
    for (size_t i = 0; i < c->n_topics; i++)
        count += take_step(s, name, c->topics[i], &busy, &finished[count], o->items[i]);
    settle_finished(s, finished, count);
    fsm_rewind_groups(s, c, o);
    if (count > 0)
        fsm_link_set_taken_over(s, name, false);
    free(finished);
    free(busy.v);
    return o;
}
