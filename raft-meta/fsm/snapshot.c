/* raft-meta/fsm/snapshot.c -- the image as records, and back; see snapshot_records.h. */
#include "raft-meta/fsm/healing.h"
#include "raft-meta/fsm/snapshot_records.h"

#include <stdlib.h>
#include <string.h>

#include "meta_snapshot.pb-c.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/factor_growth.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/fsm/fsm_log_loss.h"
#include "raft-meta/fsm/snapshot_kept.h"
#include "raft-meta/fsm/snapshot_links.h"
#include "raft-meta/fsm/snapshot_schemas.h"
#include "raft-meta/fsm/snapshot_security.h"
#include "raft-meta/fsm/snapshot_shares.h"
#include "raft-meta/fsm/snapshot_tiers.h"
#include "raft-meta/fsm/snapshot_txn.h"
#include "raft-meta/image/deleted_topics.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/image/schema_table.h"
#include "raft-meta/image/share_table.h"

#define PARTITIONS_PER_RECORD 64
/* A last_known_end is written as the numbers that it consists of. */
#define LAST_KNOWN_END_NUMBERS 4
_Static_assert(sizeof(struct last_known_end) == LAST_KNOWN_END_NUMBERS * sizeof(int64_t),
               "no padding");
/* Of one group: so many records, or their bytes, and so many offsets go into one record here. */
#define GROUP_RECORDS_MAX       64
#define GROUP_RECORDS_BYTES_MAX (64 << 10)
#define OFFSETS_PER_RECORD      64
#define BROKER_LIST_MAX         64 /* endpoints or features of one; as in fsm_broker.c */

/* ---- encoding ---- */

struct encoder {
    const struct snapshot_sink *sink;
    struct snapshot_position at; /* of the next record */
    size_t skip;                 /* records that the sink does not want */
    bool is_full;
};

static void put_record(struct encoder *e, const MetaSnapshotRecord *r)
{
    if (e->skip > 0)
        e->skip--;
    else if (!e->is_full)
        e->is_full = !e->sink->put(e->sink->ctx, r, e->at);
    e->at.record++;
}

/* The generated structs want terminated strings. They live until the record is packed. */
struct texts {
    char *list[512];
    int count;
};

static char *text(struct texts *t, struct str s)
{
    CHECK(t->count < (int)ARRAY_COUNT(t->list));
    return t->list[t->count++] = proto_str(s);
}

static void texts_free(struct texts *t)
{
    while (t->count > 0)
        free(t->list[--t->count]);
}

static ProtobufCBinaryData view(const void *bytes, size_t size)
{
    return (ProtobufCBinaryData){.len = size, .data = (uint8_t *)(uintptr_t)bytes};
}

static void put_cluster(struct encoder *e, const struct image *i)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotCluster c = META_SNAPSHOT_CLUSTER__INIT;
    struct id_blocks lost = image_schemas(i)->lost_blocks;
    int32_t deleted_count = deleted_topics_count(image_deleted_topics(i));
    struct uuid *deleted = xcalloc((size_t)deleted_count + 1, sizeof *deleted);

    for (int32_t k = 0; k < deleted_count; k++)
        deleted[k] = *deleted_topics_at(image_deleted_topics(i), k);
    c.deleted_topics =
        (ProtobufCBinaryData){(size_t)deleted_count * sizeof *deleted, (uint8_t *)deleted};
    c.features_epoch = image_features_epoch(i);
    c.next_producer_id = image_next_producer_id(i);
    c.unclean_elections = image_unclean_elections(i);
    c.next_raft_id = image_next_raft_id(i);
    c.schemas_revision = image_schemas(i)->revision;
    c.share_recovery_base_ms = image_shares(i)->recovery.base_ms;
    c.share_recovery_until_ms = image_shares(i)->recovery.until_ms;
    c.schema_id_floor = image_schemas(i)->id_floor;
    if (!id_blocks_is_empty(&lost))
        c.lost_schema_blocks = (ProtobufCBinaryData){sizeof lost.bits, lost.bits};
    r.body_case = META_SNAPSHOT_RECORD__BODY_CLUSTER;
    r.cluster = &c;
    put_record(e, &r);
    free(deleted);
}

static void put_features(struct encoder *e, const struct image *i)
{
    const struct feature_image *features;
    int32_t count = image_features(i, &features);

    for (int32_t k = 0; k < count; k++) {
        MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
        MetaSnapshotFeature f = META_SNAPSHOT_FEATURE__INIT;

        f.name = proto_str(features[k].name);
        f.level = features[k].level;
        r.body_case = META_SNAPSHOT_RECORD__BODY_FEATURE;
        r.feature = &f;
        put_record(e, &r);
        free(f.name);
    }
}

static void put_broker(struct encoder *e, const struct broker_image *b)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotBroker m = META_SNAPSHOT_BROKER__INIT;
    size_t n = (size_t)b->endpoint_count, f = (size_t)b->feature_count,
           d = (size_t)b->directory_count;
    MetaSnapshotBroker__Endpoint *endpoints = xcalloc(n + 1, sizeof *endpoints);
    MetaSnapshotBroker__Endpoint **endpoint_list = xcalloc(n + 1, sizeof(void *));
    MetaSnapshotBroker__Feature *features = xcalloc(f + 1, sizeof *features);
    MetaSnapshotBroker__Feature **feature_list = xcalloc(f + 1, sizeof(void *));
    ProtobufCBinaryData *directories = xcalloc(d + 1, sizeof *directories);
    MetaDirectoryHealth *health = xcalloc((size_t)b->health_count + 1, sizeof *health);
    struct texts t = {.count = 0};

    for (size_t k = 0; k < n; k++) {
        meta_snapshot_broker__endpoint__init(&endpoints[k]);
        endpoints[k].listener = text(&t, b->endpoints[k].listener);
        endpoints[k].host = text(&t, b->endpoints[k].host);
        endpoints[k].port = b->endpoints[k].port;
        endpoints[k].security_protocol = b->endpoints[k].security_protocol;
        endpoint_list[k] = &endpoints[k];
    }
    for (size_t k = 0; k < f; k++) {
        meta_snapshot_broker__feature__init(&features[k]);
        features[k].name = text(&t, b->features[k].name);
        features[k].min = b->features[k].min;
        features[k].max = b->features[k].max;
        feature_list[k] = &features[k];
    }
    for (size_t k = 0; k < d; k++)
        directories[k] = view(b->directories[k].b, sizeof b->directories[k].b);
    m.n_health = (size_t)b->health_count;
    m.health = xcalloc(m.n_health + 1, sizeof(void *));
    for (size_t k = 0; k < m.n_health; k++) {
        health[k] = directory_health_encode(&b->health[k]);
        m.health[k] = &health[k];
    }
    m.id = b->id;
    m.epoch = b->epoch;
    m.incarnation = view(b->incarnation.b, sizeof b->incarnation.b);
    m.metadata_directory = view(b->metadata_directory.b, sizeof b->metadata_directory.b);
    m.has_rack = !str_is_null(b->rack);
    m.rack = text(&t, b->rack);
    m.n_endpoints = n;
    m.endpoints = endpoint_list;
    m.n_directories = d;
    m.directories = directories;
    m.n_features = f;
    m.features = feature_list;
    m.controller_only = b->controller_only;
    m.is_cordoned = b->is_cordoned;
    m.has_late_directories = b->has_late_directories;
    m.late_directories = view(b->late, (size_t)b->late_count * sizeof *b->late);
    m.fenced = b->fenced;
    m.in_controlled_shutdown = b->in_controlled_shutdown;
    m.state_ms = b->state_ms;
    m.fence_cause = text(&t, b->fence_cause);
    r.body_case = META_SNAPSHOT_RECORD__BODY_BROKER;
    r.broker = &m;
    put_record(e, &r);
    texts_free(&t);
    free(endpoints);
    free(endpoint_list);
    free(features);
    free(feature_list);
    free(directories);
    free(health);
    free(m.health);
}

static void put_voters(struct encoder *e, const struct image *i)
{
    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id)) {
        MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
        MetaSnapshotVoter m = META_SNAPSHOT_VOTER__INIT;

        m.raft_id = v->raft_id;
        m.node = v->node_id;
        m.directory = view(v->directory_id.b, sizeof v->directory_id.b);
        m.host = proto_str(v->host);
        m.port = v->port;
        m.stage = (int32_t)v->stage;
        r.body_case = META_SNAPSHOT_RECORD__BODY_VOTER;
        r.voter = &m;
        put_record(e, &r);
        free(m.host);
    }
}

#define LOG_LOSS_NUMBERS (sizeof(struct log_loss) / sizeof(int64_t))

static void fill_partition(MetaSnapshotPartition *m, const struct partition_image *p)
{
    meta_snapshot_partition__init(m);
    m->n_replicas = (size_t)p->replica_count;
    m->replicas = p->replicas;
    m->n_isr = (size_t)p->isr_count;
    m->isr = p->isr;
    m->n_elr = (size_t)p->elr_count;
    m->elr = p->elr;
    m->n_last_known_elr = (size_t)p->last_known_elr_count;
    m->last_known_elr = p->last_known_elr;
    m->n_adding = (size_t)p->adding_count;
    m->adding = p->adding;
    m->n_removing = (size_t)p->removing_count;
    m->removing = p->removing;
    m->n_offline = (size_t)p->offline_count;
    m->offline = p->offline;
    m->directories = view(p->directories, (size_t)p->replica_count * sizeof *p->directories);
    m->leader = p->leader;
    m->leader_epoch = p->leader_epoch;
    m->partition_epoch = p->partition_epoch;
    m->effective_min_isr = p->effective_min_isr;
    m->leader_recovery = p->leader_recovery;
    m->recovering_epoch = p->recovering_epoch;
    m->lossy_epoch = p->lossy_epoch;
    m->jumped_epoch = p->jumped_epoch;
    m->first_lost_epoch = p->first_lost_epoch;
    m->move_reason = p->move_reason;
    m->durable = p->durable;
    m->removal_offset = p->removal_offset;
    m->n_losses = (size_t)p->loss_count * LOG_LOSS_NUMBERS;
    m->losses = (int64_t *)(void *)p->losses;
    m->n_last_known_ends = (size_t)p->last_known_elr_count * LAST_KNOWN_END_NUMBERS;
    m->last_known_ends = (int64_t *)(void *)p->last_known_ends;
}

static void put_partitions(struct encoder *e, const struct topic_image *t)
{
    MetaSnapshotPartition storage[PARTITIONS_PER_RECORD], *list[PARTITIONS_PER_RECORD];

    for (int32_t first = 0; first < t->partition_count; first += PARTITIONS_PER_RECORD) {
        MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
        MetaSnapshotPartitions m = META_SNAPSHOT_PARTITIONS__INIT;
        int32_t count = MIN(PARTITIONS_PER_RECORD, t->partition_count - first);

        for (int32_t k = 0; k < count; k++) {
            fill_partition(&storage[k], topic_partition(t, first + k));
            list[k] = &storage[k];
        }
        m.topic_id = view(t->id.b, sizeof t->id.b);
        m.first = first;
        m.n_partitions = (size_t)count;
        m.partitions = list;
        r.body_case = META_SNAPSHOT_RECORD__BODY_PARTITIONS;
        r.partitions = &m;
        put_record(e, &r);
    }
}

static void put_topics(struct encoder *e, const struct image *i)
{
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
        MetaSnapshotTopic m = META_SNAPSHOT_TOPIC__INIT;

        m.id = view(t->id.b, sizeof t->id.b);
        m.name = proto_str(t->name);
        m.created_index = t->created_index;
        m.grows_to = t->grows_to;
        m.created_ms = t->created_ms;
        r.body_case = META_SNAPSHOT_RECORD__BODY_TOPIC;
        r.topic = &m;
        put_record(e, &r);
        free(m.name);
        put_partitions(e, t);
    }
}

static void put_resource(struct encoder *e, const struct image *i, enum config_resource type,
                         struct str name)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotConfigs m = META_SNAPSHOT_CONFIGS__INIT;
    const struct config_entry *entries;
    MetaSnapshotConfigs__Entry *storage, **list;
    int32_t count;

    (void)image_config_entries(i, type, name, &entries, &count);
    storage = xcalloc((size_t)count + 1, sizeof *storage);
    list = xcalloc((size_t)count + 1, sizeof *list);
    for (int32_t k = 0; k < count; k++) {
        meta_snapshot_configs__entry__init(&storage[k]);
        storage[k].key = proto_str(entries[k].key);
        storage[k].value = proto_str(entries[k].value);
        list[k] = &storage[k];
    }
    m.type = (int32_t)type;
    m.name = proto_str(name);
    m.n_entries = (size_t)count;
    m.entries = list;
    r.body_case = META_SNAPSHOT_RECORD__BODY_CONFIGS;
    r.configs = &m;
    put_record(e, &r);
    for (int32_t k = 0; k < count; k++) {
        free(storage[k].key);
        free(storage[k].value);
    }
    free(m.name);
    free(storage);
    free(list);
}

static void put_configs(struct encoder *e, const struct image *i)
{
    static const enum config_resource types[] = {CONFIG_TOPIC,         CONFIG_BROKER,
                                                 CONFIG_BROKER_LOGGER, CONFIG_CLIENT_METRICS,
                                                 CONFIG_GROUP,         CONFIG_QUOTA};

    for (size_t k = 0; k < ARRAY_COUNT(types); k++) {
        struct str name = STR_NULL;

        while (image_config_next(i, types[k], name, &name))
            put_resource(e, i, types[k], name);
    }
}

static void put_lanes(struct encoder *e, const struct image *i)
{
    for (const struct lane_image *l = image_lane_next(i, NULL); l != NULL;
         l = image_lane_next(i, l)) {
        MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
        MetaSnapshotLane m = META_SNAPSHOT_LANE__INIT;

        m.node = l->node;
        m.lane = l->lane;
        m.broker_epoch = l->broker_epoch;
        m.seq = l->seq;
        m.outcome = view(l->outcome.ptr, (size_t)l->outcome.len);
        r.body_case = META_SNAPSHOT_RECORD__BODY_LANE;
        r.lane = &m;
        put_record(e, &r);
    }
}

/* ---- groups ---- */

static bool has_coordinators(const struct image *i)
{
    const struct group_table *t = image_groups(i);

    for (int32_t k = 0; k < GROUP_SHARDS; k++) {
        if (t->shards[k].epoch > 0)
            return true;
    }
    return false;
}

static void put_coordinators(struct encoder *e, const struct image *i)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotCoordinators m = META_SNAPSHOT_COORDINATORS__INIT;
    int32_t nodes[GROUP_SHARDS], epochs[GROUP_SHARDS];

    if (!has_coordinators(i))
        return;
    for (int32_t k = 0; k < GROUP_SHARDS; k++) {
        nodes[k] = image_groups(i)->shards[k].node;
        epochs[k] = image_groups(i)->shards[k].epoch;
    }
    m.n_nodes = m.n_epochs = GROUP_SHARDS;
    m.nodes = nodes;
    m.epochs = epochs;
    r.body_case = META_SNAPSHOT_RECORD__BODY_COORDINATORS;
    r.coordinators = &m;
    put_record(e, &r);
}

/* At least one message for each group: it names the group. */
static void put_group(struct encoder *e, const struct group_image *g)
{
    MetaSnapshotGroup__Record storage[GROUP_RECORDS_MAX], *list[GROUP_RECORDS_MAX];
    struct bytes key = BYTES_NULL, value;
    char *id = proto_str(group_image_id(g));
    bool more = group_image_record_next(g, key, &key, &value);

    do {
        MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
        MetaSnapshotGroup m = META_SNAPSHOT_GROUP__INIT;

        for (int32_t size = 0;
             more && m.n_records < GROUP_RECORDS_MAX && size < GROUP_RECORDS_BYTES_MAX;) {
            meta_snapshot_group__record__init(&storage[m.n_records]);
            storage[m.n_records].key = view(key.ptr, (size_t)key.len);
            storage[m.n_records].value = view(value.ptr, (size_t)value.len);
            list[m.n_records] = &storage[m.n_records];
            m.n_records++;
            size += value.len;
            more = group_image_record_next(g, key, &key, &value);
        }
        m.id = id;
        m.records = list;
        r.body_case = META_SNAPSHOT_RECORD__BODY_GROUP;
        r.group = &m;
        put_record(e, &r);
    } while (more);
    free(id);
}

/* Offsets of one topic on their way into a record. */
struct offsets_message {
    MetaSnapshotOffsets m;
    int32_t partitions[OFFSETS_PER_RECORD], leader_epochs[OFFSETS_PER_RECORD],
        partition_leader_epochs[OFFSETS_PER_RECORD];
    int64_t offsets[OFFSETS_PER_RECORD], commit_ms[OFFSETS_PER_RECORD],
        expire_ms[OFFSETS_PER_RECORD], safe_offsets[OFFSETS_PER_RECORD];
    ProtobufCBinaryData metadata[OFFSETS_PER_RECORD];
    protobuf_c_boolean copied[OFFSETS_PER_RECORD];
    bool has_metadata, has_expiry, has_copied, has_safe, has_partition_epochs;
};

static void offsets_begin(struct offsets_message *o, const struct uuid *topic)
{
    meta_snapshot_offsets__init(&o->m);
    o->m.topic_id = view(topic->b, sizeof topic->b);
    o->m.partitions = o->partitions;
    o->m.offsets = o->offsets;
    o->m.leader_epochs = o->leader_epochs;
    o->m.partition_leader_epochs = o->partition_leader_epochs;
    o->m.commit_ms = o->commit_ms;
    o->m.metadata = o->metadata;
    o->m.expire_ms = o->expire_ms;
    o->m.copied = o->copied;
    o->m.safe_offsets = o->safe_offsets;
    o->has_metadata = o->has_expiry = o->has_copied = o->has_safe = o->has_partition_epochs = false;
}

static void offsets_add(struct offsets_message *o, int32_t partition,
                        const struct committed_offset *c)
{
    size_t n = o->m.n_partitions++;

    o->partitions[n] = partition;
    o->offsets[n] = c->offset;
    o->leader_epochs[n] = c->leader_epoch;
    o->partition_leader_epochs[n] = c->partition_leader_epoch;
    o->has_partition_epochs = o->has_partition_epochs || c->partition_leader_epoch != 0;
    o->commit_ms[n] = c->commit_ms;
    o->expire_ms[n] = c->expire_ms;
    o->metadata[n] = view(c->metadata.ptr, (size_t)c->metadata.len);
    o->has_metadata = o->has_metadata || c->metadata.len > 0;
    o->has_expiry = o->has_expiry || c->expire_ms != 0;
    o->copied[n] = c->is_copied;
    o->has_copied = o->has_copied || c->is_copied;
    o->safe_offsets[n] = c->has_safe_offset ? c->safe_offset : -1;
    o->has_safe = o->has_safe || c->has_safe_offset;
}

static void offsets_end(struct encoder *e, struct offsets_message *o)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    size_t n = o->m.n_partitions;

    if (n == 0)
        return;
    o->m.n_offsets = o->m.n_leader_epochs = o->m.n_commit_ms = n;
    o->m.n_metadata = o->has_metadata ? n : 0;
    o->m.n_expire_ms = o->has_expiry ? n : 0;
    o->m.n_copied = o->has_copied ? n : 0;
    o->m.n_safe_offsets = o->has_safe ? n : 0;
    o->m.n_partition_leader_epochs = o->has_partition_epochs ? n : 0;
    r.body_case = META_SNAPSHOT_RECORD__BODY_OFFSETS;
    r.offsets = &o->m;
    put_record(e, &r);
    o->m.n_partitions = 0;
}

static void put_offsets(struct encoder *e, const struct group_image *g)
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct uuid topic = at.topic;
    struct committed_offset c;
    struct pending_offset p;
    struct offsets_message o;

    offsets_begin(&o, &topic);
    while (!e->is_full && group_image_offset_next(g, &at, &c)) {
        if (o.m.n_partitions == OFFSETS_PER_RECORD || !uuid_eq(&at.topic, &topic)) {
            offsets_end(e, &o);
            topic = at.topic;
            offsets_begin(&o, &topic);
        }
        offsets_add(&o, at.partition, &c);
    }
    offsets_end(e, &o);
    for (bool more = group_image_pending_next(g, NULL, &p); more;
         more = group_image_pending_next(g, &p, &p)) {
        offsets_begin(&o, &p.place.topic);
        o.m.pending = true;
        o.m.producer_id = p.producer_id;
        o.m.producer_epoch = p.producer_epoch;
        o.m.order = p.order;
        offsets_add(&o, p.place.partition, &p.value);
        offsets_end(e, &o);
    }
}

/* What the finalized features let every node know: voters are in the image from fluxmq.version 2
 * on, groups from 3. */
uint16_t snapshot_format_of(const struct image *i)
{
    if (image_feature(i, "fluxmq.version") >= SCHEMAS_LEVEL)
        return 5;
    if (image_feature(i, "fluxmq.version") >= COMPACTION_LEVEL)
        return 4;
    if (has_coordinators(i))
        return 3;
    return image_next_raft_id(i) > 0 ? 2 : 1;
}

static void put_for_module(void *encoder, const MetaSnapshotRecord *r)
{
    put_record(encoder, r);
}

static void put_before_groups(struct encoder *e, const struct image *i)
{
    put_cluster(e, i);
    put_features(e, i);
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        put_broker(e, b);
    put_voters(e, i);
    put_topics(e, i);
    put_configs(e, i);
    snapshot_security_put(i, put_for_module, e);
    snapshot_schemas_put(i, put_for_module, e);
    snapshot_links_put(i, put_for_module, e);
    snapshot_shares_put(i, put_for_module, e);
    snapshot_tiers_put(i, put_for_module, e);
    snapshot_kept_put(i, put_for_module, e);
    put_lanes(e, i);
    put_coordinators(e, i);
}

void snapshot_records_put(const struct image *i, struct snapshot_position from,
                          const struct snapshot_sink *sink)
{
    struct encoder e = {.sink = sink, .skip = from.record};
    const struct group_image *g = from.group;

    if (g == NULL) {
        put_before_groups(&e, i);
        g = group_table_next(image_groups(i), STR_NULL);
    }
    for (; g != NULL && !e.is_full; g = group_table_next(image_groups(i), group_image_id(g))) {
        e.at = (struct snapshot_position){.group = g};
        put_group(&e, g);
        put_offsets(&e, g);
    }
    e.at.group = NULL;
    if (!e.is_full)
        snapshot_txn_put(i, put_for_module, &e);
}

/* ---- decoding ---- */

static bool bad(struct snapshot_records *d, const char *problem)
{
    d->problem = problem;
    return false;
}

static bool take_deleted_topics(struct snapshot_records *d, const ProtobufCBinaryData *ids)
{
    struct uuid id;

    if (ids->len % sizeof id != 0 || ids->len > DELETED_TOPICS_MAX * sizeof id)
        return bad(d, "the list of deleted topics has a wrong size");
    for (size_t at = 0; at < ids->len; at += sizeof id) {
        memcpy(id.b, ids->data + at, sizeof id);
        image_add_deleted_topic(d->image, &id);
    }
    return true;
}

static bool take_cluster(struct snapshot_records *d, const MetaSnapshotCluster *c)
{
    if (c->next_producer_id < 0 || c->unclean_elections < 0 || c->schema_id_floor < 0 ||
        c->share_recovery_base_ms < 0)
        return bad(d, "a counter is negative");
    if (c->schemas_revision < image_schemas(d->image)->revision)
        return bad(d, "the revision of the schemas goes back");
    if (!id_blocks_load(&image_edit_schemas(d->image)->lost_blocks, c->lost_schema_blocks.data,
                        c->lost_schema_blocks.len))
        return bad(d, "the set of lost schema ids has a wrong size");
    image_edit_schemas(d->image)->id_floor = c->schema_id_floor;
    image_edit_schemas(d->image)->revision = c->schemas_revision;
    image_edit_shares(d->image)->recovery =
        (struct share_recovery){c->share_recovery_base_ms, c->share_recovery_until_ms};
    image_set_next_raft_id(d->image, c->next_raft_id);
    image_set_features_epoch(d->image, c->features_epoch);
    image_set_next_producer_id(d->image, c->next_producer_id);
    image_set_unclean_elections(d->image, c->unclean_elections);
    return take_deleted_topics(d, &c->deleted_topics);
}

static bool take_feature(struct snapshot_records *d, const MetaSnapshotFeature *f)
{
    if (f->name[0] == 0 || f->level <= 0 || f->level > INT16_MAX)
        return bad(d, "a feature has no name or level");
    image_put_feature(d->image, str_from(f->name), (int16_t)f->level);
    return true;
}

static bool take_broker(struct snapshot_records *d, const MetaSnapshotBroker *m)
{
    struct broker_image b = {.id = m->id,
                             .epoch = m->epoch,
                             .rack = m->has_rack ? str_from(m->rack) : STR_NULL,
                             .controller_only = m->controller_only,
                             .is_cordoned = m->is_cordoned,
                             .has_late_directories = m->has_late_directories,
                             .fenced = m->fenced,
                             .in_controlled_shutdown = m->in_controlled_shutdown,
                             .state_ms = m->state_ms,
                             .fence_cause =
                                 m->fence_cause[0] != '\0' ? str_from(m->fence_cause) : STR_NULL};
    bool ok = false;

    if (m->n_endpoints > BROKER_LIST_MAX || m->n_features > BROKER_LIST_MAX ||
        m->n_directories > 4 * BROKER_LIST_MAX || m->n_health > DIRECTORY_VITALS_MAX ||
        m->late_directories.len % sizeof *b.late != 0 ||
        m->late_directories.len / sizeof *b.late > LATE_DIRECTORIES_MAX)
        return bad(d, "a broker's lists are invalid");
    if (m->id < 0 || image_broker(d->image, m->id) != NULL ||
        !proto_uuid(&m->incarnation, &b.incarnation) ||
        !proto_uuid(&m->metadata_directory, &b.metadata_directory))
        return bad(d, "a broker's id is invalid");
    b.endpoints = xcalloc(m->n_endpoints + 1, sizeof *b.endpoints);
    b.features = xcalloc(m->n_features + 1, sizeof *b.features);
    b.directories = xcalloc(m->n_directories + 1, sizeof *b.directories);
    b.endpoint_count = (int32_t)m->n_endpoints;
    b.feature_count = (int32_t)m->n_features;
    b.directory_count = (int32_t)m->n_directories;
    b.late = (struct late_directory *)m->late_directories.data;
    b.late_count = (int32_t)(m->late_directories.len / sizeof *b.late);
    for (size_t k = 0; k < m->n_endpoints; k++)
        b.endpoints[k] = (struct endpoint_image){.listener = str_from(m->endpoints[k]->listener),
                                                 .host = str_from(m->endpoints[k]->host),
                                                 .port = m->endpoints[k]->port,
                                                 .security_protocol =
                                                     (int16_t)m->endpoints[k]->security_protocol};
    for (size_t k = 0; k < m->n_features; k++)
        b.features[k] = (struct broker_feature){.name = str_from(m->features[k]->name),
                                                .min = (int16_t)m->features[k]->min,
                                                .max = (int16_t)m->features[k]->max};
    for (size_t k = 0; k < m->n_directories; k++) {
        if (!proto_uuid(&m->directories[k], &b.directories[k]))
            goto done;
    }
    b.health = xcalloc(m->n_health + 1, sizeof *b.health);
    for (size_t k = 0; k < m->n_health; k++, b.health_count++) {
        if (!directory_health_decode(&b, m->health[k], &b.health[k]) ||
            directory_health_of(&b, &b.health[k].id) != NULL)
            goto done;
    }
    image_put_broker(d->image, &b);
    ok = true;

done:
    free(b.endpoints);
    free(b.features);
    free(b.directories);
    free(b.health);
    return ok ? true : bad(d, "a broker's directory id is invalid");
}

static bool take_voter(struct snapshot_records *d, const MetaSnapshotVoter *m)
{
    struct voter_image v = {.raft_id = m->raft_id,
                            .node_id = m->node,
                            .host = str_from(m->host),
                            .port = m->port,
                            .stage = (enum voter_stage)m->stage};

    if (m->raft_id == 0 || m->raft_id >= image_next_raft_id(d->image) ||
        image_voter(d->image, m->raft_id) != NULL || m->node < 0 || m->port < 0 ||
        m->port > UINT16_MAX || m->stage < VOTER_JOINING || m->stage > VOTER_LEAVING ||
        !proto_uuid(&m->directory, &v.directory_id))
        return bad(d, "a voter is invalid");
    image_put_voter(d->image, &v);
    return true;
}

static bool take_topic(struct snapshot_records *d, const MetaSnapshotTopic *m)
{
    struct str name = str_from(m->name);
    struct errmsg why;

    if (!proto_uuid(&m->id, &d->topic) || uuid_is_zero(&d->topic) ||
        image_topic_by_id(d->image, &d->topic) != NULL)
        return bad(d, "a topic's id is invalid");
    if (topic_name_is_bad(name, &why) || image_topic(d->image, name) != NULL)
        return bad(d, "a topic's name is invalid");
    if (m->grows_to > GROWTH_FACTOR_MAX)
        return bad(d, "a topic's wanted replication factor is invalid");
    image_put_topic(d->image, &d->topic, name, m->created_index);
    image_set_topic_growth(d->image, &d->topic, (uint8_t)m->grows_to);
    image_set_topic_time(d->image, &d->topic, MAX(m->created_ms, INT64_C(0)));
    d->has_topic = true;
    return true;
}

static bool has_valid_losses(const MetaSnapshotPartition *m)
{
    const struct log_loss *l = (const struct log_loss *)(const void *)m->losses;

    if (m->n_losses % LOG_LOSS_NUMBERS != 0 || m->n_losses > LOG_LOSSES_MAX * LOG_LOSS_NUMBERS)
        return false;
    for (size_t k = 0; k < m->n_losses / LOG_LOSS_NUMBERS; k++) {
        if (l[k].last_epoch < LOSS_OF_CLAIM || l[k].last_epoch > INT32_MAX ||
            l[k].shared_offset < SHARED_UNKNOWN || l[k].shared_offset > l[k].end_offset)
            return false;
    }
    return true;
}

static bool take_partition(struct snapshot_records *d, MetaSnapshotPartition *m)
{
    struct partition_image p = {
        .replicas = m->replicas,
        .replica_count = (int16_t)m->n_replicas,
        .isr = m->isr,
        .isr_count = (int16_t)m->n_isr,
        .elr = m->elr,
        .elr_count = (int16_t)m->n_elr,
        .last_known_elr = m->last_known_elr,
        .last_known_elr_count = (int16_t)m->n_last_known_elr,
        .adding = m->adding,
        .adding_count = (int16_t)m->n_adding,
        .removing = m->removing,
        .removing_count = (int16_t)m->n_removing,
        .offline = m->offline,
        .offline_count = (int16_t)m->n_offline,
        .leader = m->leader,
        .leader_epoch = m->leader_epoch,
        .partition_epoch = m->partition_epoch,
        .effective_min_isr = (int16_t)m->effective_min_isr,
        .leader_recovery = (uint8_t)m->leader_recovery,
        .recovering_epoch = m->recovering_epoch,
        .lossy_epoch = m->lossy_epoch,
        .jumped_epoch = m->jumped_epoch,
        .first_lost_epoch = m->first_lost_epoch,
        .move_reason = (uint8_t)m->move_reason,
        .durable = m->durable,
        .removal_offset = m->removal_offset,
        .last_known_ends = (struct last_known_end *)(void *)m->last_known_ends,
        .losses = (struct log_loss *)(void *)m->losses,
        .loss_count = (int16_t)(m->n_losses / LOG_LOSS_NUMBERS),
    };
    struct uuid directories[REPLICAS_MAX];

    if (m->n_replicas == 0 || m->n_replicas > REPLICAS_MAX || m->n_isr > m->n_replicas ||
        m->n_elr > m->n_replicas || m->n_last_known_elr > m->n_replicas ||
        m->n_adding > REPLICAS_MAX || m->n_removing > REPLICAS_MAX ||
        m->n_offline > m->n_replicas ||
        m->n_last_known_ends != m->n_last_known_elr * LAST_KNOWN_END_NUMBERS ||
        m->directories.len != m->n_replicas * sizeof *directories)
        return bad(d, "a partition's replica lists are invalid");
    if (m->effective_min_isr < 1 || m->effective_min_isr > (int32_t)m->n_replicas ||
        m->leader < -1 || m->leader_epoch < 0 || m->partition_epoch < 0 ||
        m->recovering_epoch < 0 || m->recovering_epoch > m->leader_epoch || m->jumped_epoch < 0 ||
        m->jumped_epoch > m->leader_epoch || m->first_lost_epoch < 0 ||
        m->first_lost_epoch > m->jumped_epoch || m->leader_recovery < LEADER_RECOVERED ||
        m->leader_recovery > LEADER_RECOVERING || m->lossy_epoch < 0 ||
        m->lossy_epoch > m->leader_epoch)
        return bad(d, "a partition's epochs or leader are invalid");
    if (m->removal_offset < 0)
        return bad(d, "a partition's removal offset is negative");
    if (m->move_reason >= (m->n_adding + m->n_removing > 0 ? MOVE_REASONS : 1))
        return bad(d, "the reason of a partition's move is invalid");
    if (!has_valid_losses(m))
        return bad(d, "a partition's losses of records are invalid");
    memcpy(directories, m->directories.data, m->directories.len);
    p.directories = directories;
    image_add_partition(d->image, &d->topic, &p);
    return true;
}

static bool take_partitions(struct snapshot_records *d, const MetaSnapshotPartitions *m)
{
    struct uuid id;

    if (!d->has_topic || !proto_uuid(&m->topic_id, &id) || !uuid_eq(&id, &d->topic) ||
        m->first != image_topic_by_id(d->image, &d->topic)->partition_count)
        return bad(d, "the partitions are out of order");
    for (size_t k = 0; k < m->n_partitions; k++) {
        if (!take_partition(d, m->partitions[k]))
            return false;
    }
    return true;
}

static bool take_configs(struct snapshot_records *d, const MetaSnapshotConfigs *m)
{
    struct str name = str_from(m->name);

    if (m->type < 0 || m->type > 255 || name.len > 500 || m->n_entries == 0)
        return bad(d, "a config's resource is invalid");
    for (size_t k = 0; k < m->n_entries; k++)
        image_put_config(d->image, (enum config_resource)m->type, name,
                         str_from(m->entries[k]->key), str_from(m->entries[k]->value));
    return true;
}

static bool take_lane(struct snapshot_records *d, const MetaSnapshotLane *m)
{
    MetaOutcome *o =
        m->node >= 0 ? meta_outcome__unpack(NULL, m->outcome.len, m->outcome.data) : NULL;

    if (o == NULL)
        return bad(d, "the stored outcome of a command is invalid");
    meta_outcome__free_unpacked(o, NULL);
    image_put_lane(d->image,
                   &(struct lane_image){.node = m->node,
                                        .lane = m->lane,
                                        .broker_epoch = m->broker_epoch,
                                        .seq = m->seq,
                                        .outcome = {m->outcome.data, (int32_t)m->outcome.len}});
    return true;
}

static bool take_coordinators(struct snapshot_records *d, const MetaSnapshotCoordinators *m)
{
    struct group_shard *shards = image_edit_groups(d->image)->shards;

    if (m->n_nodes != GROUP_SHARDS || m->n_epochs != GROUP_SHARDS)
        return bad(d, "the number of group shards is wrong");
    for (int32_t k = 0; k < GROUP_SHARDS; k++) {
        if (m->nodes[k] < -1 || m->epochs[k] < 0)
            return bad(d, "a group coordinator is invalid");
        shards[k] = (struct group_shard){m->nodes[k], m->epochs[k]};
    }
    return true;
}

static bool take_group(struct snapshot_records *d, const MetaSnapshotGroup *m)
{
    struct group_table *t = image_edit_groups(d->image);

    free(d->group);
    d->group = xstrdup(m->id);
    for (size_t k = 0; k < m->n_records; k++) {
        const MetaSnapshotGroup__Record *r = m->records[k];

        group_table_put_record(t, str_from(m->id), (struct bytes){r->key.data, (int32_t)r->key.len},
                               (struct bytes){r->value.data, (int32_t)r->value.len});
    }
    return true;
}

static bool take_offsets(struct snapshot_records *d, const MetaSnapshotOffsets *m)
{
    struct group_table *t = image_edit_groups(d->image);
    struct pending_offset p = {.producer_id = m->producer_id,
                               .producer_epoch = (int16_t)m->producer_epoch,
                               .order = m->order};
    size_t n = m->n_partitions;

    if (d->group == NULL || !proto_uuid(&m->topic_id, &p.place.topic) || m->n_offsets != n ||
        m->n_leader_epochs != n || m->n_commit_ms != n ||
        (m->n_metadata != n && m->n_metadata != 0) ||
        (m->n_partition_leader_epochs != n && m->n_partition_leader_epochs != 0) ||
        (m->n_safe_offsets != n && m->n_safe_offsets != 0) ||
        (m->n_expire_ms != n && m->n_expire_ms != 0) || (m->n_copied != n && m->n_copied != 0))
        return bad(d, "a group's committed offsets are invalid");
    for (size_t k = 0; k < n; k++) {
        p.place.partition = m->partitions[k];
        p.value = (struct committed_offset){
            .offset = m->offsets[k],
            .leader_epoch = m->leader_epochs[k],
            .partition_leader_epoch =
                m->n_partition_leader_epochs > 0 ? m->partition_leader_epochs[k] : 0,
            .commit_ms = m->commit_ms[k],
            .expire_ms = m->n_expire_ms > 0 ? m->expire_ms[k] : 0,
            .is_copied = m->n_copied > 0 && m->copied[k],
            .has_safe_offset = m->n_safe_offsets > 0 && m->safe_offsets[k] >= 0,
            .safe_offset = m->n_safe_offsets > 0 ? m->safe_offsets[k] : 0,
            .metadata = m->n_metadata > 0 ? (struct str){(const char *)m->metadata[k].data,
                                                         (int32_t)m->metadata[k].len}
                                          : STR_EMPTY,
        };
        if (p.place.partition < 0)
            return bad(d, "the partition of a committed offset is invalid");
        if (m->pending)
            group_table_put_pending(t, group_table_make(t, str_from(d->group)), &p);
        else
            group_table_put_offset(t, group_table_make(t, str_from(d->group)), &p.place, &p.value);
    }
    return true;
}

static bool take_record(struct snapshot_records *d, const uint8_t *bytes, size_t size)
{
    MetaSnapshotRecord *r = meta_snapshot_record__unpack(NULL, size, bytes);
    bool ok;

    if (r == NULL)
        return bad(d, "a record cannot be decoded");
    switch (r->body_case) {
    case META_SNAPSHOT_RECORD__BODY_CLUSTER:
        ok = take_cluster(d, r->cluster);
        break;
    case META_SNAPSHOT_RECORD__BODY_FEATURE:
        ok = take_feature(d, r->feature);
        break;
    case META_SNAPSHOT_RECORD__BODY_BROKER:
        ok = take_broker(d, r->broker);
        break;
    case META_SNAPSHOT_RECORD__BODY_VOTER:
        ok = take_voter(d, r->voter);
        break;
    case META_SNAPSHOT_RECORD__BODY_TOPIC:
        ok = take_topic(d, r->topic);
        break;
    case META_SNAPSHOT_RECORD__BODY_PARTITIONS:
        ok = take_partitions(d, r->partitions);
        break;
    case META_SNAPSHOT_RECORD__BODY_CONFIGS:
        ok = take_configs(d, r->configs);
        break;
    case META_SNAPSHOT_RECORD__BODY_USER:
    case META_SNAPSHOT_RECORD__BODY_ACL:
    case META_SNAPSHOT_RECORD__BODY_REVOKED_ACL:
        d->problem = snapshot_security_take(d->image, r);
        ok = d->problem == NULL;
        break;
    case META_SNAPSHOT_RECORD__BODY_SCHEMA_CONTEXT:
    case META_SNAPSHOT_RECORD__BODY_SCHEMA_USER:
    case META_SNAPSHOT_RECORD__BODY_SCHEMA:
    case META_SNAPSHOT_RECORD__BODY_SUBJECT:
        d->problem = snapshot_schemas_take(d->image, r);
        ok = d->problem == NULL;
        break;
    case META_SNAPSHOT_RECORD__BODY_LINK:
    case META_SNAPSHOT_RECORD__BODY_LINK_NOTES:
    case META_SNAPSHOT_RECORD__BODY_MIRROR:
    case META_SNAPSHOT_RECORD__BODY_DELETED_MIRROR:
    case META_SNAPSHOT_RECORD__BODY_MIRROR_PARTITIONS:
        d->problem = snapshot_links_take(d->image, r);
        ok = d->problem == NULL;
        break;
    case META_SNAPSHOT_RECORD__BODY_SHARES:
    case META_SNAPSHOT_RECORD__BODY_LOST_EPOCHS:
        d->problem = snapshot_shares_take(d->image, r);
        ok = d->problem == NULL;
        break;
    case META_SNAPSHOT_RECORD__BODY_TIER_OWNER:
    case META_SNAPSHOT_RECORD__BODY_TIER_TOPIC:
    case META_SNAPSHOT_RECORD__BODY_TIER_RETIRED:
        d->problem = snapshot_tiers_take(d->image, r);
        ok = d->problem == NULL;
        break;
    case META_SNAPSHOT_RECORD__BODY_KEPT_TOPIC:
    case META_SNAPSHOT_RECORD__BODY_ORIGIN:
    case META_SNAPSHOT_RECORD__BODY_PURGES:
    case META_SNAPSHOT_RECORD__BODY_PURGED_TOPIC:
        d->problem = snapshot_kept_take(d->image, r);
        ok = d->problem == NULL;
        break;
    case META_SNAPSHOT_RECORD__BODY_LANE:
        ok = take_lane(d, r->lane);
        break;
    case META_SNAPSHOT_RECORD__BODY_COORDINATORS:
        ok = take_coordinators(d, r->coordinators);
        break;
    case META_SNAPSHOT_RECORD__BODY_GROUP:
        ok = take_group(d, r->group);
        break;
    case META_SNAPSHOT_RECORD__BODY_OFFSETS:
        ok = take_offsets(d, r->offsets);
        break;
    case META_SNAPSHOT_RECORD__BODY_TXN_TOTALS:
    case META_SNAPSHOT_RECORD__BODY_TXN:
    case META_SNAPSHOT_RECORD__BODY_MARKERS:
        d->problem = snapshot_txn_take(d->image, r);
        ok = d->problem == NULL;
        break;
    default:
        ok = bad(d, "a record is of an unknown kind");
        break;
    }
    meta_snapshot_record__free_unpacked(r, NULL);
    return ok;
}

bool snapshot_records_take(struct snapshot_records *d, const uint8_t *bytes, size_t size)
{
    size_t at = 0;

    while (at < size) {
        uint32_t length;

        if (size - at < 4)
            return bad(d, "a record is truncated");
        length = load_be32(bytes + at);
        at += 4;
        if (length > size - at) /* no other limit: whatever was encoded must decode */
            return bad(d, "a record is longer than its chunk");
        if (!take_record(d, bytes + at, length))
            return false;
        at += length;
    }
    return true;
}

/* Every topic has partitions; nothing may rely on what came later in the file. */
bool snapshot_records_end(struct snapshot_records *d)
{
    for (const struct topic_image *t = image_topic_next(d->image, STR_NULL); t != NULL;
         t = image_topic_next(d->image, t->name)) {
        if (t->partition_count == 0)
            return bad(d, "a topic has no partitions");
    }

    const char *problem = snapshot_schemas_end(d->image);

    return problem == NULL || bad(d, problem);
}
