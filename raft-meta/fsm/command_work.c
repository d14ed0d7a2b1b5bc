#include "raft-meta/fsm/command_work.h"

#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/command_table.h"
#include "raft-meta/image/image_usage.h"
#include "raft-meta/image/txn_table.h"

#define COMMAND_WORK   10 /* decoding, the lane and the outcome */
#define ITEM_WORK      4
#define BROKER_WORK    10
#define PARTITION_WORK 2
#define PENDING_WORK   3 /* a pending offset is in two maps */
/* A report goes through so many markers in each unit, once it has copied their producers' counts.
 */
#define REPORTED_MARKERS 4
/* Bytes for each unit: of a command that lists items, of texts that are only copied, and of the
 * image as its budget counts it. */
#define LISTED_BYTES 4
#define COPIED_BYTES 64
#define IMAGE_BYTES  256

int64_t command_work_of_image(const struct image *i)
{
    struct image_usage u = image_usage(i);

    return (u.topic_bytes + u.client_bytes) / IMAGE_BYTES +
           (int64_t)image_broker_count(i) * BROKER_WORK;
}

/* ---- groups and transactions ---- */

static int64_t group_work(const struct image *i, const char *id)
{
    const struct group_image *g = group_table_find(image_groups(i), proto_view(id));

    return g != NULL ? group_image_bytes(g) / COPIED_BYTES : 0;
}

static int64_t change_work(const struct image *i, const MetaGroupChange *c)
{
    int64_t work = (int64_t)(c->n_records + c->n_removed) * ITEM_WORK;

    for (size_t k = 0; k < c->n_records; k++)
        work += (int64_t)c->records[k]->value.len / COPIED_BYTES;
    return c->forget || c->anew || c->part != 0 ? work + group_work(i, c->group) : work;
}

static int64_t commit_work(const struct image *i, const MetaCommitOffsets *c)
{
    int64_t work = c->n_removed > 0 ? group_work(i, c->group) : 0;

    for (size_t k = 0; k < c->n_removed; k++)
        work += (int64_t)c->removed[k]->n_partitions * PARTITION_WORK;
    for (size_t k = 0; k < c->n_topics; k++)
        work += 1 + (int64_t)c->topics[k]->n_partitions;
    return work;
}

static int64_t enrolment_work(const MetaTxnEnrol *e)
{
    int64_t work = (int64_t)e->n_groups * ITEM_WORK;

    for (size_t k = 0; k < e->n_topics; k++)
        work += 1 + (int64_t)e->topics[k]->n_partitions;
    return work;
}

/* The item is small, but it ends a transaction that may have many partitions and offsets. */
static int64_t decision_work(const struct image *i, const MetaTxnProducer *producer)
{
    const struct txn_image *x =
        producer != NULL
            ? txn_table_find(image_txns(i), proto_bytes_view(&producer->transactional_id))
            : NULL;

    if (x == NULL || x->state != TXN_ONGOING)
        return 0;

    int64_t work = txn_partition_count(x);

    for (struct str id = STR_NULL; txn_group_next(x, &id);) {
        const struct group_image *g = group_table_find(image_groups(i), id);

        work += ITEM_WORK;
        if (g != NULL)
            work += group_image_pending_count_of(g, x->producer_id, ENTRY_WORK_MAX) * PENDING_WORK;
    }
    return work;
}

int64_t command_work_of_item(const struct image *i, const MetaGroupBatch__Item *item)
{
    switch (item->body_case) {
    case META_GROUP_BATCH__ITEM__BODY_CHANGE:
        return ITEM_WORK + change_work(i, item->change);
    case META_GROUP_BATCH__ITEM__BODY_COMMIT:
        return ITEM_WORK + commit_work(i, item->commit);
    case META_GROUP_BATCH__ITEM__BODY_TXN_OFFSETS:
        return item->txn_offsets->commit != NULL
                   ? ITEM_WORK + commit_work(i, item->txn_offsets->commit) * PENDING_WORK
                   : ITEM_WORK;
    case META_GROUP_BATCH__ITEM__BODY_TXN_ENROL:
        return ITEM_WORK + enrolment_work(item->txn_enrol);
    case META_GROUP_BATCH__ITEM__BODY_TXN_INIT:
        return ITEM_WORK + decision_work(i, item->txn_init->producer);
    case META_GROUP_BATCH__ITEM__BODY_TXN_END:
        return ITEM_WORK + decision_work(i, item->txn_end->producer);
    case META_GROUP_BATCH__ITEM__BODY_TXN_EXPIRE:
        return ITEM_WORK + decision_work(i, item->txn_expire->producer);
    default:
        return ITEM_WORK;
    }
}

static int64_t batch_work(const struct image *i, const MetaGroupBatch *b)
{
    int64_t work = 0;

    for (size_t k = 0; k < b->n_items; k++)
        work += command_work_of_item(i, b->items[k]);
    return work;
}

/* Only the markers that become replicated or retired are visited. */
static int64_t retirement_work(const struct image *i, const MetaRetireMarkers *c)
{
    const struct txn_table *t = image_txns(i);
    int64_t markers = 0;

    for (size_t k = 0; k < c->n_items; k++) {
        const MetaRetireMarkers__Item *item = c->items[k];
        struct topic_partition p = {.partition = item->partition};
        const struct due_markers *d =
            proto_uuid(&item->topic_id, &p.topic) ? txn_table_due(t, &p) : NULL;

        markers += due_markers_between(d, 0, item->decision).n +
                   due_markers_between(d, due_markers_replicated(d), item->replicated).n;
    }
    return (int64_t)c->n_items * ITEM_WORK + markers / REPORTED_MARKERS +
           MIN(markers, (int64_t)pmap_count(&t->owed));
}

/* ---- other commands ---- */

/* A config of a topic may change its partitions, and a config of the brokers those of all topics.
 */
static int64_t configs_work(const struct image *i, const MetaSetConfigs *c)
{
    int64_t work = 0;

    for (size_t k = 0; k < c->n_resources; k++) {
        const MetaSetConfigs__Resource *r = c->resources[k];
        const struct topic_image *t =
            r->type == CONFIG_TOPIC ? image_topic(i, proto_view(r->name)) : NULL;

        work += COMMAND_WORK;
        if (t != NULL)
            work += (int64_t)t->partition_count * PARTITION_WORK;
        if (r->type == CONFIG_BROKER)
            work += command_work_of_image(i);
    }
    return work;
}

/* A log's report can rewind any group (Q48). */
static bool reports_a_log(const MetaPartitionChange *c)
{
    for (size_t k = 0; k < c->n_items; k++)
        if (c->items[k]->log_report != NULL)
            return true;
    return false;
}

static bool restores_a_topic(const MetaCreateTopics *c)
{
    for (size_t k = 0; k < c->n_topics; k++)
        if (c->topics[k]->origin != NULL || c->topics[k]->restore != NULL)
            return true;
    return false;
}

static bool may_visit_image(const MetaCommand *c)
{
    switch (c->body_case) {
    case META_COMMAND__BODY_PARTITION_CHANGE:
        return reports_a_log(c->partition_change);
    case META_COMMAND__BODY_CREATE_TOPICS:
        return restores_a_topic(c->create_topics);
    case META_COMMAND__BODY_ELECT_LEADERS:
        return c->elect_leaders->all;
    case META_COMMAND__BODY_ALTER_REASSIGNMENTS:
        return c->alter_reassignments->healing != NULL;
    case META_COMMAND__BODY_CHANGE_SUBJECT:
        return c->change_subject->change_case != META_CHANGE_SUBJECT__CHANGE_REGISTER_VERSION;
    default:
        return !command_has_flag(c, COMMAND_ITEMIZED);
    }
}

int64_t command_work(const struct image *i, const MetaCommand *c)
{
    if (c->body_case == META_COMMAND__BODY_GROUP_BATCH)
        return COMMAND_WORK + batch_work(i, c->group_batch);
    if (c->body_case == META_COMMAND__BODY_TXN_BATCH)
        return COMMAND_WORK + batch_work(i, c->txn_batch);
    if (c->body_case == META_COMMAND__BODY_RETIRE_MARKERS)
        return COMMAND_WORK + retirement_work(i, c->retire_markers);

    int64_t work = COMMAND_WORK + (int64_t)meta_command__get_packed_size(c) / LISTED_BYTES;

    if (c->body_case == META_COMMAND__BODY_SET_CONFIGS)
        return work + configs_work(i, c->set_configs);
    if (c->body_case == META_COMMAND__BODY_CREATE_TOPICS ||
        c->body_case == META_COMMAND__BODY_CREATE_PARTITIONS) /* They look for readers (GR6). */
        work += image_groups(i)->bytes / IMAGE_BYTES;
    return may_visit_image(c) ? work + command_work_of_image(i) : work;
}
