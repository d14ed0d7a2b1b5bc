/* raft-meta/fsm/fsm_txn.c -- see fsm_txn.h. */
#include "raft-meta/fsm/fsm_txn.h"

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/image/link_table.h"
#include "raft-meta/image/txn_table.h"

/* A report of more newly written markers concerns every broker, which saves the search for each
 * marker's coordinator. */
#define TRACED_MARKERS_MAX 256

/* One item while it is applied. */
struct change {
    struct fsm_step *step;
    int32_t node;
    const MetaTxnProducer *producer;
    struct txn_table *table;
    /* A copy of the id's entry, which store() writes back. Its id points into the command. */
    struct txn_image txn;
    bool is_known;
    bool has_result; /* the client is to get txn.producer_id and txn.producer_epoch */
};

static bool has_fairness(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= TXN_FAIRNESS_LEVEL;
}

static enum err load(struct change *c, const MetaTxnProducer *producer)
{
    if (producer == NULL || producer->transactional_id.len == 0 ||
        producer->transactional_id.len > TXN_ID_MAX)
        return ERR_INVALID_REQUEST;

    struct str id = proto_bytes_view(&producer->transactional_id);
    const struct txn_image *stored = txn_table_find(c->table, id);

    c->producer = producer;
    c->is_known = stored != NULL;
    if (c->is_known)
        c->txn = *stored;
    c->txn.id = id;
    return ERR_NONE;
}

static enum err load_as_coordinator(struct change *c, const MetaTxnProducer *producer)
{
    enum err e = load(c, producer);

    if (e != ERR_NONE)
        return e;
    return fsm_check_coordinator(c->step, c->node, c->txn.id, producer->coordinator_epoch);
}

static void store(struct change *c)
{
    c->txn.update_ms = image_time_ms(c->step->after);
    txn_table_put(c->table, &c->txn);
}

/* The stored entry, with its enrolments. It is valid until the table's ids change. */
static const struct txn_image *stored(const struct change *c)
{
    return txn_table_find(c->table, c->txn.id);
}

/* ---- the brokers that need the entry at once ---- */

static void concern_coordinator(const struct fsm_step *s, struct str id)
{
    if (s->concerns != NULL)
        concerns_add(s->concerns, image_groups(s->after)->shards[group_shard_of(id)].node);
}

static void concern_everyone(const struct fsm_step *s)
{
    if (s->concerns != NULL)
        concerns_add_all(s->concerns);
}

/* Followers get the markers from their leaders. */
static void concern_leaders(const struct fsm_step *s, const struct txn_image *x)
{
    const struct topic_image *t = NULL;

    for (struct txn_walk w = txn_walk_of(x); s->concerns != NULL && txn_walk_next(&w);) {
        if (t == NULL || !uuid_eq(&t->id, &w.at.topic))
            t = image_topic_by_id(s->after, &w.at.topic);

        const struct partition_image *p = t != NULL ? topic_partition(t, w.at.partition) : NULL;

        concerns_add(s->concerns, p != NULL ? p->leader : -1);
    }
}

/* An InitProducerId waits for urgent markers, and the table does not say on which broker. An
 * AddPartitionsToTxn waits on the coordinator, and only after it has begun a transaction (X5). */
static void concern_waiting(const struct fsm_step *s, const struct topic_partition *at,
                            struct due_report r, int32_t *traced)
{
    const struct txn_table *t = image_txns(s->after);
    const struct due_markers *d = txn_table_due(t, at);
    struct due_span written =
        due_markers_between(d, due_markers_written(d), MAX(r.written, r.retired));

    if (due_markers_between(d, due_markers_replicated(d),
                            MIN(MAX(r.replicated, r.retired), t->urgent_decision))
            .n > 0)
        concern_everyone(s);
    for (int32_t i = 0; i < written.n; i++) {
        if (!written.v[i].same_epoch)
            continue;
        if (++*traced > TRACED_MARKERS_MAX) {
            concern_everyone(s);
            return;
        }

        const struct txn_image *x = txn_table_find_ongoing(t, written.v[i].producer_id);

        if (x != NULL)
            concern_coordinator(s, x->id);
    }
}

/* ---- producer ids and epochs ---- */

/* Whether the request comes from a producer that has not heard of the last epoch bump. */
static bool has_previous_epoch(const struct change *c)
{
    return c->is_known && c->txn.previous_producer_id >= 0 &&
           c->producer->id == c->txn.previous_producer_id &&
           c->producer->epoch == c->txn.previous_epoch;
}

static enum err check_producer(const struct change *c)
{
    /* After the highest epoch, the bump has changed the producer id (X3). */
    if (has_previous_epoch(c) &&
        image_feature(c->step->after, "fluxmq.version") >= LAST_EPOCH_FENCED_LEVEL)
        return ERR_PRODUCER_FENCED;
    if (!c->is_known || c->producer->id != c->txn.producer_id)
        return ERR_INVALID_PRODUCER_ID_MAPPING;
    return c->producer->epoch == c->txn.producer_epoch ? ERR_NONE : ERR_PRODUCER_FENCED;
}

static void forget_previous_epoch(struct txn_image *x)
{
    x->previous_producer_id = -1;
    x->previous_epoch = -1;
}

static void allocate_producer_id(struct change *c)
{
    int64_t id = image_next_producer_id(c->step->after);

    c->txn.producer_id = id;
    c->txn.producer_epoch = 0;
    image_set_next_producer_id(c->step->after, id < INT64_MAX ? id + 1 : id);
}

static void bump_epoch(struct change *c)
{
    c->txn.previous_producer_id = c->txn.producer_id;
    c->txn.previous_epoch = c->txn.producer_epoch;
    if (c->txn.producer_epoch < TXN_EPOCH_MAX)
        c->txn.producer_epoch++;
    else
        allocate_producer_id(c);
}

/* ---- decisions ---- */

/* X1. It leaves the epoch to the caller, who also stores the entry. */
static void decide(struct change *c, enum txn_result result, bool bumps_epoch)
{
    const struct txn_image *x = stored(c);
    struct due_marker marker = {
        .decision = ++c->table->decisions,
        .producer_id = x->producer_id,
        .producer_epoch = (int16_t)(x->producer_epoch + (bumps_epoch ? 1 : 0)),
        .serial = x->serial,
        .commit = result == TXN_RESULT_COMMITTED,
        .same_epoch = !bumps_epoch,
    };

    txn_table_add_markers(c->table, x, &marker);
    concern_leaders(c->step, x);
    c->txn.usual_group = 0;
    for (struct str group = STR_NULL; txn_group_next(x, &group);) {
        fsm_settle_pending(c->step, group, x->producer_id, marker.commit);
        concern_coordinator(c->step, group);
        if (marker.commit)
            c->txn.usual_group = txn_group_hash(group);
    }
    c->table->results[result]++;
    c->txn.serial = txn_serial_next(x->serial);
    c->txn.state = marker.commit ? TXN_COMMITTED : TXN_ABORTED;
}

/* The older protocol. An EndTxn that finds no ongoing transaction is a retry. */
static enum err end_by_serial(struct change *c, const MetaTxnEnd *end)
{
    enum err e = check_producer(c);

    if (e != ERR_NONE)
        return e;
    if (c->txn.state != TXN_ONGOING)
        return c->txn.state == (end->commit ? TXN_COMMITTED : TXN_ABORTED) ? ERR_NONE
                                                                           : ERR_INVALID_TXN_STATE;
    if (end->serial != c->txn.serial && !MUTANT(14)) /* X2 */
        return ERR_CONCURRENT_TRANSACTIONS;
    decide(c, end->commit ? TXN_RESULT_COMMITTED : TXN_RESULT_ABORTED, false);
    store(c);
    return ERR_NONE;
}

/* The newer protocol (KIP-890). An EndTxn with the previous epoch is a retry. */
static enum err end_by_epoch(struct change *c, const MetaTxnEnd *end)
{
    enum txn_state wanted = end->commit ? TXN_COMMITTED : TXN_ABORTED;
    enum err e = check_producer(c);

    c->has_result = true;
    if (has_previous_epoch(c) && c->txn.state != TXN_EMPTY)
        return c->txn.state == wanted ? ERR_NONE : ERR_INVALID_TXN_STATE;
    if (e != ERR_NONE)
        return e;
    if (c->txn.state == TXN_ONGOING)
        decide(c, end->commit ? TXN_RESULT_COMMITTED : TXN_RESULT_ABORTED, true);
    else if (end->commit)
        return ERR_INVALID_TXN_STATE;
    /* An abort with nothing enrolled also bumps the epoch, because a Produce may be on its way. */
    c->txn.state = wanted;
    bump_epoch(c);
    store(c);
    return ERR_NONE;
}

static enum err apply_end(struct change *c, const MetaTxnEnd *end)
{
    enum err e = load_as_coordinator(c, end->producer);

    if (e != ERR_NONE)
        return e;
    return end->bumps_epoch ? end_by_epoch(c, end) : end_by_serial(c, end);
}

static enum err apply_expire(struct change *c, const MetaTxnExpire *expire)
{
    enum err e =
        expire->by_operator ? load(c, expire->producer) : load_as_coordinator(c, expire->producer);

    if (e != ERR_NONE)
        return e;
    if (!c->is_known || expire->forget == (c->txn.state == TXN_ONGOING))
        return ERR_CONCURRENT_TRANSACTIONS;
    if ((check_producer(c) != ERR_NONE || expire->serial != c->txn.serial) && !MUTANT(14)) /* X2 */
        return ERR_CONCURRENT_TRANSACTIONS;
    if (expire->forget) {
        if (expire->evicts && has_fairness(c->step->after))
            txn_table_note_evicted(c->table, txn_evicted_bucket(c->txn.id), c->txn.producer_id);
        txn_table_remove(c->table, c->txn.id);
        if (expire->evicts) /* an InitProducerId may wait for the space */
            concern_everyone(c->step);
        return ERR_NONE;
    }
    decide(c, expire->by_operator ? TXN_RESULT_FENCED : TXN_RESULT_TIMED_OUT, true);
    bump_epoch(c);
    store(c);
    return ERR_NONE;
}

/* ---- InitProducerId ---- */

bool txn_has_room_for_id(const struct image *i)
{
    const struct txn_table *t = image_txns(i);

    return (has_fairness(i) ? t->id_bytes : t->bytes) < TXN_IDS_BYTES_MAX &&
           budget_allows(i, BUDGET_NEW_CLIENT_STATE, 0);
}

bool txn_ids_are_crowded(const struct image *i)
{
    int64_t bytes = image_txns(i)->id_bytes;

    return bytes > TXN_IDS_BYTES_KEPT && has_fairness(i) &&
           (bytes + TXN_EVICTION_MARGIN_BYTES >= TXN_IDS_BYTES_MAX ||
            !budget_allows(i, BUDGET_NEW_CLIENT_STATE, TXN_EVICTION_MARGIN_BYTES));
}

static enum err create_id(struct change *c)
{
    if (txn_table_may_have_evicted(c->table, c->txn.id, c->producer->id)) /* X6 */
        return ERR_PRODUCER_FENCED;
    if (!txn_has_room_for_id(c->step->after))
        return txn_ids_are_crowded(c->step->after) ? ERR_CONCURRENT_TRANSACTIONS
                                                   : ERR_POLICY_VIOLATION;
    c->txn.serial = 1;
    forget_previous_epoch(&c->txn);
    allocate_producer_id(c);
    return ERR_NONE;
}

/* A producer that names its id and epoch (KIP-360) must not fence the one that has replaced it. */
static enum err take_over_id(struct change *c)
{
    int64_t producer_id = c->txn.producer_id;
    bool is_new_instance = c->producer->id == -1;

    if (!has_previous_epoch(c)) {
        if (!is_new_instance && check_producer(c) != ERR_NONE)
            return ERR_PRODUCER_FENCED;
        if (c->txn.state == TXN_ONGOING)
            decide(c, TXN_RESULT_FENCED, true);
        bump_epoch(c);
    }
    if (is_new_instance)
        forget_previous_epoch(&c->txn);
    if (txn_table_has_unreplicated(c->table, producer_id)) {
        c->table->urgent_decision = c->table->decisions;
        concern_everyone(c->step);
    }
    return ERR_NONE;
}

static enum err apply_init(struct change *c, const MetaTxnInit *init)
{
    enum err e = load_as_coordinator(c, init->producer);

    if (e == ERR_NONE && init->timeout_ms <= 0)
        e = ERR_INVALID_TRANSACTION_TIMEOUT;
    if (e == ERR_NONE)
        e = c->is_known ? take_over_id(c) : create_id(c);
    if (e != ERR_NONE)
        return e;
    c->txn.state = TXN_EMPTY;
    c->txn.timeout_ms = init->timeout_ms;
    c->txn.start_ms = -1;
    c->txn.usual_group = 0;
    c->has_result = true;
    store(c);
    return ERR_NONE;
}

/* ---- enrolment ---- */

static void begin_unless_ongoing(struct change *c)
{
    if (c->txn.state == TXN_ONGOING)
        return;
    c->txn.state = TXN_ONGOING;
    c->txn.start_index = c->step->index;
    c->txn.start_ms = image_time_ms(c->step->after);
    /* The producer has the current epoch, so a request with the previous one is stale. */
    forget_previous_epoch(&c->txn);
    store(c);
}

/* A walk over the partitions of an enrolment that exist and are not enrolled yet. A topic may have
 * been deleted since the request arrived. */
struct new_partitions {
    const struct txn_image *txn;
    size_t topic, index;
    const struct topic_image *image; /* of that topic, or NULL */
    struct topic_partition partition;
};

static bool next_new(const struct change *c, const MetaTxnEnrol *enrol, struct new_partitions *at)
{
    for (; at->topic < enrol->n_topics; at->topic++, at->index = 0) {
        const MetaTxnEnrol__Topic *named = enrol->topics[at->topic];

        if (at->index == 0)
            at->image = proto_uuid(&named->topic_id, &at->partition.topic)
                            ? image_topic_by_id(c->step->after, &at->partition.topic)
                            : NULL;
        while (at->image != NULL && at->index < named->n_partitions) {
            at->partition.partition = named->partitions[at->index++];
            if (topic_partition(at->image, at->partition.partition) != NULL &&
                !txn_has_partition(at->txn, &at->partition))
                return true;
        }
    }
    return false;
}

static enum err check_limits(const struct change *c, int64_t new_partitions, int64_t new_groups)
{
    const struct txn_image *x = stored(c);

    if (txn_partition_count(x) + new_partitions > TXN_PARTITIONS_MAX ||
        txn_group_count(x) + new_groups > TXN_GROUPS_MAX)
        return ERR_POLICY_VIOLATION;

    bool is_large =
        txn_enrolled_bytes(x, new_partitions) > TXN_LARGE_BYTES && has_fairness(c->step->after);

    if (c->table->bytes >= (is_large ? TXN_TABLE_BYTES_FOR_LARGE : TXN_TABLE_BYTES_MAX) ||
        !budget_allows(c->step->after, BUDGET_EXISTING_CLIENT_STATE, 0))
        return ERR_CONCURRENT_TRANSACTIONS;
    return ERR_NONE;
}

static enum err check_enrolment(const struct change *c, const MetaTxnEnrol *enrol)
{
    const struct txn_image *x = stored(c);
    const struct link_table *links = image_links(c->step->after);
    int64_t partitions = 0, groups = 0;

    for (struct new_partitions at = {.txn = x}; next_new(c, enrol, &at); partitions++) {
        if (mirror_is_read_only(link_table_mirror(links, &at.partition.topic))) /* Y4 */
            return ERR_POLICY_VIOLATION;
        if (c->table->marker_count >= DUE_MARKERS_MAX &&
            due_markers_count(txn_table_due(c->table, &at.partition)) >= DUE_MARKERS_MAX)
            return ERR_CONCURRENT_TRANSACTIONS;
    }
    for (size_t g = 0; g < enrol->n_groups; g++)
        groups += txn_has_group(x, proto_bytes_view(&enrol->groups[g])) ? 0 : 1;
    return check_limits(c, partitions, groups);
}

static enum err apply_enrol(struct change *c, const MetaTxnEnrol *enrol)
{
    bool by_coordinator = enrol->producer != NULL && enrol->producer->coordinator_epoch != 0;
    enum err e =
        by_coordinator ? load_as_coordinator(c, enrol->producer) : load(c, enrol->producer);

    if (e == ERR_NONE)
        e = check_producer(c);
    if (e == ERR_NONE && by_coordinator && enrol->serial != c->txn.serial) /* X2 */
        e = ERR_CONCURRENT_TRANSACTIONS;
    if (e == ERR_NONE)
        e = check_enrolment(c, enrol);
    if (e != ERR_NONE)
        return e;
    begin_unless_ongoing(c);

    struct txn_image *x = txn_table_modify(c->table, c->txn.id);

    for (struct new_partitions at = {.txn = x}; next_new(c, enrol, &at);) {
        txn_table_enrol_partition(c->table, x, &at.partition);
        if (c->step->concerns != NULL) /* the leader verifies Produce against its image */
            concerns_add(c->step->concerns,
                         topic_partition(at.image, at.partition.partition)->leader);
    }
    for (size_t g = 0; g < enrol->n_groups; g++)
        txn_table_enrol_group(c->table, x, proto_bytes_view(&enrol->groups[g]));
    return ERR_NONE;
}

static enum err apply_offsets(struct change *c, const MetaTxnOffsets *offsets)
{
    enum err e = offsets->commit != NULL ? load(c, offsets->producer) : ERR_INVALID_REQUEST;

    if (e == ERR_NONE)
        e = fsm_check_pending(c->step, c->node, offsets->commit);
    if (e == ERR_NONE)
        e = check_producer(c);
    if (e != ERR_NONE)
        return e;

    struct str group = proto_view(offsets->commit->group);
    bool is_enrolled = txn_has_group(stored(c), group);

    if (!is_enrolled && !offsets->enrols && !txn_takes_usual_group(&c->txn, group))
        return ERR_INVALID_TXN_STATE;
    e = is_enrolled ? ERR_NONE : check_limits(c, 0, 1);
    if (e != ERR_NONE)
        return e;
    begin_unless_ongoing(c);
    txn_table_enrol_group(c->table, txn_table_modify(c->table, c->txn.id), group);
    fsm_put_pending(c->step, offsets->commit,
                    &(struct pending_offset){.producer_id = c->txn.producer_id,
                                             .producer_epoch = c->txn.producer_epoch,
                                             .order = ++c->table->offset_commits});
    return ERR_NONE;
}

/* ---- commands ---- */

bool txn_item_frees(const MetaGroupBatch__Item *item)
{
    return (item->body_case == META_GROUP_BATCH__ITEM__BODY_TXN_END ||
            item->body_case == META_GROUP_BATCH__ITEM__BODY_TXN_EXPIRE) &&
           !MUTANT(48);
}

static enum err apply_item(struct change *c, const MetaGroupBatch__Item *item)
{
    switch (item->body_case) {
    case META_GROUP_BATCH__ITEM__BODY_TXN_INIT:
        return apply_init(c, item->txn_init);
    case META_GROUP_BATCH__ITEM__BODY_TXN_ENROL:
        return apply_enrol(c, item->txn_enrol);
    case META_GROUP_BATCH__ITEM__BODY_TXN_OFFSETS:
        return apply_offsets(c, item->txn_offsets);
    case META_GROUP_BATCH__ITEM__BODY_TXN_END:
        return apply_end(c, item->txn_end);
    case META_GROUP_BATCH__ITEM__BODY_TXN_EXPIRE:
        return apply_expire(c, item->txn_expire);
    default:
        return fsm_group_item(c->step, c->node, item);
    }
}

MetaOutcome *fsm_txn_batch(struct fsm_step *s, int32_t node, const MetaGroupBatch *c)
{
    if (image_feature(s->after, "fluxmq.version") < TRANSACTIONS_LEVEL)
        return outcome_new(ERR_UNSUPPORTED_VERSION, "Transactions need fluxmq.version %d.",
                           TRANSACTIONS_LEVEL);

    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    for (size_t i = 0; i < c->n_items; i++) {
        struct change change = {.step = s, .node = node, .table = image_edit_txns(s->after)};
        enum err e = apply_item(&change, c->items[i]);

        if (e == ERR_NONE && change.producer != NULL)
            concern_coordinator(s, change.txn.id);
        if (e == ERR_NONE && !change.has_result)
            continue;
        if (o->n_items == 0)
            outcome_set_items(o, c->n_items);
        o->items[i]->error = e;
        if (e == ERR_NONE) {
            o->items[i]->producer_id = change.txn.producer_id;
            o->items[i]->producer_epoch = change.txn.producer_epoch;
        }
    }
    return o;
}

MetaOutcome *fsm_retire_markers(struct fsm_step *s, int32_t node, const MetaRetireMarkers *c)
{
    bool takes_replicated = image_feature(s->after, "fluxmq.version") >= REPLICATED_MARKERS_LEVEL;
    int32_t traced = 0;

    for (size_t i = 0; i < c->n_items; i++) {
        const MetaRetireMarkers__Item *item = c->items[i];
        struct topic_partition at = {.partition = item->partition};
        const struct topic_image *t =
            proto_uuid(&item->topic_id, &at.topic) ? image_topic_by_id(s->after, &at.topic) : NULL;
        const struct partition_image *p = t != NULL ? topic_partition(t, at.partition) : NULL;

        /* After an unclean election or a power failure, the leader may lack the markers that a
         * deposed one had. It can write them again only while they are due. */
        if (p == NULL ||
            ((p->leader != node || p->leader_epoch != item->leader_epoch) && !MUTANT(560)))
            continue;

        struct due_report report = {item->decision, item->written,
                                    takes_replicated ? item->replicated : 0};

        if (s->concerns != NULL)
            concern_waiting(s, &at, report, &traced);
        txn_table_report(image_edit_txns(s->after), &at, report);
    }
    return outcome_new(ERR_NONE, NULL);
}
