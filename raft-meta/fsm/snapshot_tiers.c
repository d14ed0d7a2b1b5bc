#include "raft-meta/fsm/snapshot_tiers.h"

#include <stdlib.h>

#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/fsm/tier_state.h"
#include "raft-meta/image/tier_table_edit.h"

#define PARTITIONS_PER_RECORD 64

struct output {
    void (*put)(void *ctx, const MetaSnapshotRecord *r);
    void *ctx;
};

/* ---- encoding ---- */

static void put_owner(const struct output *out, struct tier_owner owner)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotTierOwner m = META_SNAPSHOT_TIER_OWNER__INIT;

    if (uuid_is_zero(&owner.token) && !owner.is_stored)
        return;
    m.token = binary_of(&owner.token);
    m.is_stored = owner.is_stored;
    r.body_case = META_SNAPSHOT_RECORD__BODY_TIER_OWNER;
    r.tier_owner = &m;
    out->put(out->ctx, &r);
}

/* They are rare, so each partition's suspects get a record of their own. */
static void put_suspects(const struct output *out, const struct tier_topic *t, int32_t partition,
                         struct tier_suspects suspects)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotTierTopic m = META_SNAPSHOT_TIER_TOPIC__INIT;
    MetaTierSuspects message = tier_suspects_message(&suspects);

    m.topic_id = binary_of(&t->topic_id);
    m.folder = binary_of(&t->folder);
    m.first = partition;
    m.suspects = &message;
    r.body_case = META_SNAPSHOT_RECORD__BODY_TIER_TOPIC;
    r.tier_topic = &m;
    out->put(out->ctx, &r);
}

static void put_topic(const struct output *out, const struct image *i, const struct tier_topic *t)
{
    const int32_t count = image_topic_by_id(i, &t->topic_id)->partition_count;
    MetaTierState states[PARTITIONS_PER_RECORD], *pointers[PARTITIONS_PER_RECORD];
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotTierTopic m = META_SNAPSHOT_TIER_TOPIC__INIT;

    r.body_case = META_SNAPSHOT_RECORD__BODY_TIER_TOPIC;
    r.tier_topic = &m;
    m.topic_id = binary_of(&t->topic_id);
    m.folder = binary_of(&t->folder);
    m.partitions = pointers;
    m.loan = tier_topic_borrows(t) ? tier_loan_new(t) : NULL;
    for (m.first = 0; m.first < count; m.first += PARTITIONS_PER_RECORD) {
        m.n_partitions = (size_t)MIN(PARTITIONS_PER_RECORD, count - m.first);
        for (int32_t k = 0; k < (int32_t)m.n_partitions; k++) {
            const struct tier_partition state =
                tier_table_partition(image_tiers(i), &t->topic_id, m.first + k);

            tier_state_write(&state, &states[k]);
            pointers[k] = &states[k];
        }
        out->put(out->ctx, &r);
        free(m.loan);
        m.loan = NULL;
    }
    for (int32_t p = 0; p < count; p++) {
        const struct tier_suspects *s = tier_table_suspects(image_tiers(i), &t->topic_id, p);

        if (s != NULL)
            put_suspects(out, t, p, *s);
    }
}

static void put_retired(const struct output *out, const struct tier_retired *retired)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotTierRetired m = META_SNAPSHOT_TIER_RETIRED__INIT;

    m.folder = binary_of(&retired->folder);
    m.topic = proto_borrow(retired->topic);
    m.partition_count = retired->partition_count;
    m.retired_ms = retired->retired_ms;
    m.is_being_emptied = retired->is_being_emptied;
    if (retired->swept_generations != NULL) {
        m.n_swept_generations = (size_t)retired->partition_count;
        m.swept_generations = xcalloc(m.n_swept_generations, sizeof *m.swept_generations);
        for (size_t k = 0; k < m.n_swept_generations; k++)
            m.swept_generations[k] = retired->swept_generations[k];
    }
    r.body_case = META_SNAPSHOT_RECORD__BODY_TIER_RETIRED;
    r.tier_retired = &m;
    out->put(out->ctx, &r);
    free(m.swept_generations);
}

void snapshot_tiers_put(const struct image *i, void (*put)(void *ctx, const MetaSnapshotRecord *r),
                        void *ctx)
{
    const struct tier_table *table = image_tiers(i);
    const struct output out = {put, ctx};

    put_owner(&out, tier_table_owner(table));
    for (const struct tier_topic *t = tier_table_topic_next(table, NULL); t != NULL;
         t = tier_table_topic_next(table, &t->topic_id))
        put_topic(&out, i, t);
    for (const struct tier_retired *r = tier_table_retired_next(table, NULL); r != NULL;
         r = tier_table_retired_next(table, &r->folder))
        put_retired(&out, r);
}

/* ---- decoding ---- */

static bool is_free_folder(const struct tier_table *t, const struct uuid *folder)
{
    return !uuid_is_zero(folder) && !tier_table_uses_folder(t, folder) &&
           tier_table_retired(t, folder) == NULL;
}

static const char *take_owner(struct tier_table *t, const MetaSnapshotTierOwner *m)
{
    t->owner.is_stored = m->is_stored != 0;
    return proto_uuid(&m->token, &t->owner.token) ? NULL : "the bucket's owner token is invalid";
}

static const char *take_suspects(struct tier_table *t, const struct topic_image *topic,
                                 const MetaSnapshotTierTopic *m)
{
    struct tier_suspects suspects;

    if (m->first >= topic->partition_count || !tier_suspects_read(m->suspects, &suspects))
        return "a tiered partition has invalid suspects";
    tier_table_put_suspects(t, &topic->id, m->first, &suspects);
    return NULL;
}

static const char *take_topic(struct image *i, const MetaSnapshotTierTopic *m)
{
    struct tier_table *t = image_edit_tiers(i);
    struct tier_topic tiered = {.tenure = TIER_OWNS};
    const struct topic_image *topic =
        proto_uuid(&m->topic_id, &tiered.topic_id) ? image_topic_by_id(i, &tiered.topic_id) : NULL;

    if (topic == NULL || !proto_uuid(&m->folder, &tiered.folder) || m->first < 0 ||
        (size_t)m->first + m->n_partitions > (size_t)topic->partition_count)
        return "a tiered topic has an invalid id or invalid partitions";

    const struct tier_topic *known = tier_table_topic(t, &tiered.topic_id);

    if (m->loan != NULL) {
        if (known != NULL || uuid_is_zero(&tiered.folder) ||
            !tier_loan_is_valid(m->loan, (size_t)topic->partition_count))
            return "a tiered topic has an invalid loan";
        tier_loan_add_topic(t, tiered, topic->partition_count, m->loan);
    } else if (known != NULL ? !uuid_eq(&known->folder, &tiered.folder)
                             : !is_free_folder(t, &tiered.folder)) {
        return "a tiered topic has an invalid folder";
    } else if (known == NULL) {
        tier_table_add_topic(t, &tiered, topic->partition_count);
    }
    for (size_t k = 0; k < m->n_partitions; k++) {
        struct tier_partition state;

        if (!tier_state_read(m->partitions[k], &state))
            return "a tiered partition has impossible numbers";
        if (state.generation != 0 || state.start_offset != 0)
            tier_table_put_partition(t, &tiered.topic_id, m->first + (int32_t)k, &state);
    }
    return m->suspects != NULL ? take_suspects(t, topic, m) : NULL;
}

static const char *take_retired(struct tier_table *t, const MetaSnapshotTierRetired *m)
{
    struct tier_retired retired = {.topic = proto_bytes_view(&m->topic),
                                   .partition_count = m->partition_count,
                                   .retired_ms = m->retired_ms,
                                   .is_being_emptied = m->is_being_emptied != 0};
    struct errmsg why;

    if (!proto_uuid(&m->folder, &retired.folder) || !is_free_folder(t, &retired.folder) ||
        topic_name_is_bad(retired.topic, &why) || m->partition_count <= 0 || m->retired_ms < 0 ||
        (m->n_swept_generations > 0 && m->n_swept_generations != (size_t)m->partition_count))
        return "a retired folder is invalid";
    if (m->n_swept_generations > 0)
        retired.swept_generations = m->swept_generations;
    tier_table_put_retired(t, &retired);
    return NULL;
}

const char *snapshot_tiers_take(struct image *i, const MetaSnapshotRecord *r)
{
    if (r->body_case == META_SNAPSHOT_RECORD__BODY_TIER_OWNER)
        return take_owner(image_edit_tiers(i), r->tier_owner);
    if (r->body_case == META_SNAPSHOT_RECORD__BODY_TIER_TOPIC)
        return take_topic(i, r->tier_topic);
    return take_retired(image_edit_tiers(i), r->tier_retired);
}
