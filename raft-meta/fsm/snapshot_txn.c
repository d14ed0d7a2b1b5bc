/* raft-meta/fsm/snapshot_txn.c -- see snapshot_txn.h. */
#include "raft-meta/fsm/snapshot_txn.h"

#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_txn.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/image/txn_table.h"

#define PARTITION_SIZE     20 /* topic id, then the partition in big endian */
#define MARKERS_PER_RECORD 64

/* ---- encoding ---- */

struct sink {
    void (*put)(void *ctx, const MetaSnapshotRecord *r);
    void *ctx;
};

static void write_partition(uint8_t *out, const struct topic_partition *p)
{
    memcpy(out, p->topic.b, sizeof p->topic.b);
    store_be32(out + sizeof p->topic.b, (uint32_t)p->partition);
}

static void list_evicted(MetaSnapshotTxnTotals *m, const struct txn_table *t)
{
    size_t count = 2 * (size_t)pmap_count(&t->evicted);

    m->evicted = xcalloc(count + 1, sizeof *m->evicted);
    for (int32_t bucket = 0; m->n_evicted < count; bucket++) {
        if (txn_table_evicted(t, bucket) < 0)
            continue;
        m->evicted[m->n_evicted++] = bucket;
        m->evicted[m->n_evicted++] = txn_table_evicted(t, bucket);
    }
}

static void put_totals(const struct sink *to, const struct txn_table *t)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotTxnTotals m = META_SNAPSHOT_TXN_TOTALS__INIT;
    uint64_t results[TXN_RESULT_COUNT];

    memcpy(results, t->results, sizeof results);
    m.decisions = t->decisions;
    m.urgent_decision = t->urgent_decision;
    m.offset_commits = t->offset_commits;
    m.n_results = TXN_RESULT_COUNT;
    m.results = results;
    m.versions_disabled = t->versions_disabled;
    list_evicted(&m, t);
    r.body_case = META_SNAPSHOT_RECORD__BODY_TXN_TOTALS;
    r.txn_totals = &m;
    to->put(to->ctx, &r);
    free(m.evicted);
}

static void list_enrolments(MetaSnapshotTxn *m, const struct txn_image *x)
{
    m->partitions.data = xmalloc((size_t)txn_partition_count(x) * PARTITION_SIZE + 1);
    m->groups = xcalloc((size_t)txn_group_count(x) + 1, sizeof *m->groups);
    for (struct txn_walk w = txn_walk_of(x); txn_walk_next(&w);) {
        write_partition(m->partitions.data + m->partitions.len, &w.at);
        m->partitions.len += PARTITION_SIZE;
    }
    for (struct str group = STR_NULL; txn_group_next(x, &group);)
        m->groups[m->n_groups++] = proto_borrow(group);
}

static void put_txn(const struct sink *to, const struct txn_image *x)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotTxn m = META_SNAPSHOT_TXN__INIT;

    m.id = proto_borrow(x->id);
    m.producer_id = x->producer_id;
    m.producer_epoch = x->producer_epoch;
    m.previous_producer_id = x->previous_producer_id;
    m.previous_epoch = x->previous_epoch;
    m.serial = x->serial;
    m.timeout_ms = x->timeout_ms;
    m.state = (int32_t)x->state;
    m.start_index = x->start_index;
    m.start_ms = x->start_ms;
    m.update_ms = x->update_ms;
    m.usual_group = x->usual_group;
    if (x->state == TXN_ONGOING)
        list_enrolments(&m, x);
    r.body_case = META_SNAPSHOT_RECORD__BODY_TXN;
    r.txn = &m;
    to->put(to->ctx, &r);
    free(m.partitions.data);
    free(m.groups);
}

static void put_markers(const struct sink *to, const struct topic_partition *p,
                        const struct due_markers *due)
{
    MetaSnapshotMarkers__Marker storage[MARKERS_PER_RECORD], *list[MARKERS_PER_RECORD];
    uint8_t partition[PARTITION_SIZE];

    write_partition(partition, p);
    for (const struct due_marker *d = due_markers_next(due, 0); d != NULL;) {
        MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
        MetaSnapshotMarkers m = META_SNAPSHOT_MARKERS__INIT;

        for (; d != NULL && m.n_markers < MARKERS_PER_RECORD;
             d = due_markers_next(due, d->decision)) {
            MetaSnapshotMarkers__Marker *marker = &storage[m.n_markers];

            meta_snapshot_markers__marker__init(marker);
            marker->decision = d->decision;
            marker->producer_id = d->producer_id;
            marker->producer_epoch = d->producer_epoch;
            marker->serial = d->serial;
            marker->commit = d->commit;
            marker->same_epoch = d->same_epoch;
            list[m.n_markers++] = marker;
        }
        m.partition = (ProtobufCBinaryData){.len = sizeof partition, .data = partition};
        m.markers = list;
        m.written = due_markers_written(due);
        m.replicated = due_markers_replicated(due);
        r.body_case = META_SNAPSHOT_RECORD__BODY_MARKERS;
        r.markers = &m;
        to->put(to->ctx, &r);
    }
}

void snapshot_txn_put(const struct image *i, void (*put)(void *ctx, const MetaSnapshotRecord *r),
                      void *ctx)
{
    const struct txn_table *t = image_txns(i);
    const struct sink to = {put, ctx};

    if (image_feature(i, "fluxmq.version") < TRANSACTIONS_LEVEL)
        return;
    put_totals(&to, t);
    for (const struct txn_image *x = txn_table_next(t, STR_NULL); x != NULL;
         x = txn_table_next(t, x->id))
        put_txn(&to, x);
    for (struct topic_partition p = TOPIC_PARTITION_FIRST; txn_table_due_next(t, &p);)
        put_markers(&to, &p, txn_table_due(t, &p));
}

/* ---- decoding ---- */

/* False if the image has no such partition. */
static bool read_partition(const struct image *i, const uint8_t *bytes, struct topic_partition *p)
{
    memcpy(p->topic.b, bytes, sizeof p->topic.b);
    p->partition = (int32_t)load_be32(bytes + sizeof p->topic.b);

    const struct topic_image *t = image_topic_by_id(i, &p->topic);

    return t != NULL && topic_partition(t, p->partition) != NULL;
}

static const char *take_totals(struct txn_table *t, const MetaSnapshotTxnTotals *m)
{
    if (m->n_results != TXN_RESULT_COUNT || m->decisions < t->decisions ||
        m->decisions > INT64_MAX || m->urgent_decision > m->decisions || m->versions_disabled < 0 ||
        m->versions_disabled > TRANSACTION_VERSION_MAX || m->n_evicted % 2 != 0)
        return "the totals of transactions are invalid";
    for (size_t k = 0; k < m->n_evicted; k += 2) {
        if (m->evicted[k] < 0 || m->evicted[k] >= TXN_EVICTED_BUCKETS)
            return "a bucket of evicted transactional ids is invalid";
        txn_table_note_evicted(t, (int32_t)m->evicted[k], m->evicted[k + 1]);
    }
    t->decisions = m->decisions;
    t->urgent_decision = m->urgent_decision;
    t->offset_commits = m->offset_commits;
    t->versions_disabled = (int16_t)m->versions_disabled;
    memcpy(t->results, m->results, sizeof t->results);
    return NULL;
}

static bool txn_is_valid(const struct txn_table *t, const MetaSnapshotTxn *m)
{
    if (m->id.len == 0 || m->id.len > TXN_ID_MAX ||
        txn_table_find(t, proto_bytes_view(&m->id)) != NULL)
        return false;
    if (m->producer_id < 0 || m->producer_epoch < 0 || m->producer_epoch > TXN_EPOCH_MAX ||
        m->previous_producer_id < -1 || m->previous_epoch < -1 ||
        m->previous_epoch > TXN_EPOCH_MAX || m->serial < 0 || m->timeout_ms <= 0 ||
        m->state < TXN_EMPTY || m->state > TXN_ABORTED || m->start_ms < -1 || m->update_ms < 0)
        return false;
    if (m->state != TXN_ONGOING)
        return m->partitions.len == 0 && m->n_groups == 0;
    return m->partitions.len % PARTITION_SIZE == 0 && m->previous_producer_id == -1 &&
           txn_table_find_ongoing(t, m->producer_id) == NULL;
}

static const char *take_txn(struct image *i, const MetaSnapshotTxn *m)
{
    struct txn_table *t = image_edit_txns(i);
    struct str id = proto_bytes_view(&m->id);

    if (!txn_is_valid(t, m))
        return "a transactional id is invalid";
    txn_table_put(t, &(struct txn_image){
                         .id = id,
                         .producer_id = m->producer_id,
                         .producer_epoch = (int16_t)m->producer_epoch,
                         .previous_producer_id = m->previous_producer_id,
                         .previous_epoch = (int16_t)m->previous_epoch,
                         .serial = m->serial,
                         .timeout_ms = m->timeout_ms,
                         .state = (enum txn_state)m->state,
                         .start_index = m->start_index,
                         .start_ms = m->start_ms,
                         .update_ms = m->update_ms,
                         .usual_group = m->usual_group,
                     });
    if (m->state != TXN_ONGOING)
        return NULL;

    struct txn_image *x = txn_table_modify(t, id);

    for (size_t at = 0; at < m->partitions.len; at += PARTITION_SIZE) {
        struct topic_partition p;

        if (!read_partition(i, m->partitions.data + at, &p))
            return "a transaction has a partition that does not exist";
        txn_table_enrol_partition(t, x, &p);
    }
    for (size_t g = 0; g < m->n_groups; g++)
        txn_table_enrol_group(t, x, proto_bytes_view(&m->groups[g]));
    return NULL;
}

static const char *take_markers(struct image *i, const MetaSnapshotMarkers *m)
{
    struct txn_table *t = image_edit_txns(i);
    struct topic_partition p;

    if (m->partition.len != PARTITION_SIZE || !read_partition(i, m->partition.data, &p))
        return "markers are due in a partition that does not exist";
    for (size_t k = 0; k < m->n_markers; k++) {
        const MetaSnapshotMarkers__Marker *marker = m->markers[k];

        if (marker->decision == 0 || marker->decision > t->decisions ||
            due_markers_next(txn_table_due(t, &p), marker->decision - 1) != NULL ||
            marker->producer_id < 0 || marker->producer_epoch < 0 ||
            marker->producer_epoch > INT16_MAX || marker->serial < 0)
            return "a due marker is invalid or out of order";
        txn_table_add_marker(t, &p,
                             &(struct due_marker){.decision = marker->decision,
                                                  .producer_id = marker->producer_id,
                                                  .producer_epoch = (int16_t)marker->producer_epoch,
                                                  .serial = marker->serial,
                                                  .commit = marker->commit != 0,
                                                  .same_epoch = marker->same_epoch != 0});
    }
    txn_table_report(t, &p,
                     (struct due_report){.written = m->written, .replicated = m->replicated});
    return NULL;
}

const char *snapshot_txn_take(struct image *i, const MetaSnapshotRecord *r)
{
    if (image_feature(i, "fluxmq.version") < TRANSACTIONS_LEVEL)
        return "it holds transactions, but fluxmq.version does not allow them";
    if (r->body_case == META_SNAPSHOT_RECORD__BODY_TXN_TOTALS)
        return take_totals(image_edit_txns(i), r->txn_totals);
    if (r->body_case == META_SNAPSHOT_RECORD__BODY_TXN)
        return take_txn(i, r->txn);
    return take_markers(i, r->markers);
}
