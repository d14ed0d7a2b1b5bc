/* raft-meta/image/image.c -- see image.h.
 *
 * Brokers, topics, configs and lanes are persistent maps (pmap.h). A topic's partitions are kept
 * in chunks of PARTITIONS_PER_CHUNK, so that one change copies one chunk and the topic's list of
 * chunks, not 10,000 partitions. Every value is one allocation that holds its names and arrays.
 */
#include "raft-meta/image/image.h"
#include "raft-meta/image/acl_table.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/image/image_layout.h"

#include <stdlib.h>
#include <string.h>

#include "raft-meta/image/deleted_topics.h"
#include "raft-meta/image/kept_table.h"
#include "raft-meta/image/image_usage.h"
#include "raft-meta/image/pmap.h"
#include "raft-meta/image/txn_table.h"
#include "raft-meta/image/link_table.h"
#include "raft-meta/image/schema_table.h"
#include "raft-meta/image/share_table.h"
#include "raft-meta/image/tier_table_edit.h"
#include "raft-meta/image/user_table.h"

#define PARTITIONS_PER_CHUNK 64
/* For image_usage(). FIXED_BYTES covers the manifest, the features, the voters and the shards. */
#define FIXED_BYTES  (256 << 10)
#define BROKER_BYTES 2048 /* with the longest cause of a fence */
#define LANE_BYTES   64
#define ACL_BYTES    48

struct image {
    atomic_int refs;
    uint64_t index;
    int64_t time_ms, features_epoch, next_producer_id, unclean_elections, partition_count,
        leaderless_count, lost_count;
    int32_t demoted_count, highest_leader_epoch;
    char cluster_id[CLUSTER_ID_MAX + 1];
    uint64_t next_raft_id, voters_epoch;
    struct pmap brokers;       /* node id, big endian */
    struct pmap voters;        /* raft id, big endian */
    struct pmap topics;        /* topic id */
    struct topic_item *edited; /* of them the last that was changed here: nobody else has it */
    struct pmap topic_names;   /* name -> id */
    struct pmap topic_unified; /* name with '.' as '_' -> name; only names that hold either */
    struct pmap configs;       /* type, name */
    uint64_t configs_index;    /* see image_configs_index() */
    uint64_t topics_index;
    struct pmap lanes; /* node, lane, big endian */
    struct deleted_topics deleted;
    struct group_table groups;
    struct user_table users;
    struct schema_table schemas;
    struct link_table links;
    struct share_table shares;
    struct tier_table tiers;
    struct kept_table kept;
    struct acl_table acls;
    struct txn_table txns;
    struct pmap features;              /* name; flattened for image_features() */
    struct feature_list *feature_list; /* or NULL */
    int16_t own_level;        /* of fluxmq.version, which nearly every item of a command asks for */
    struct image_usage usage; /* without the tables, which count for themselves */
};

/* ---- one allocation for a value and all that it points to ---- */

/* Hands out the memory behind a header, front to back; the sizes were added up before. */
struct carver {
    uint8_t *at, *end;
};

static void *carve(struct carver *c, size_t size)
{
    uint8_t *p = c->at;

    size = (size + 7) & ~(size_t)7;
    CHECK((size_t)(c->end - c->at) >= size);
    c->at += size;
    return p;
}

static size_t carved(size_t size)
{
    return (size + 7) & ~(size_t)7;
}

static struct str carve_str(struct carver *c, struct str s)
{
    if (s.len < 0)
        return STR_NULL;

    char *p = carve(c, (size_t)s.len);

    if (s.len > 0)
        memcpy(p, s.ptr, (size_t)s.len);
    return (struct str){p, s.len};
}

static size_t carved_str(struct str s)
{
    return s.len > 0 ? carved((size_t)s.len) : 0;
}

static void *carve_copy(struct carver *c, const void *from, size_t count, size_t size)
{
    if (count == 0)
        return NULL;
    return memcpy(carve(c, count * size), from, count * size);
}

static void free_item(struct pmap_item *item)
{
    free(item);
}

/* ---- keys ---- */

static struct bytes str_key(struct str s)
{
    return (struct bytes){(const uint8_t *)s.ptr, s.len};
}

static struct bytes uuid_key(const struct uuid *id)
{
    return (struct bytes){id->b, sizeof id->b};
}

/* ---- brokers ---- */

struct broker_item {
    struct pmap_item item;
    uint8_t key[4];
    struct broker_image pub;
    uint64_t memory[];
};

static const struct pmap_item_type broker_type = {.free = free_item};

static struct broker_item *broker_of(struct pmap_item *item)
{
    return item != NULL ? CONTAINER_OF(item, struct broker_item, item) : NULL;
}

static size_t broker_memory(const struct broker_image *b)
{
    size_t size = carved_str(b->rack) + carved_str(b->fence_cause) +
                  carved((size_t)b->endpoint_count * sizeof *b->endpoints) +
                  carved((size_t)b->directory_count * sizeof *b->directories) +
                  carved((size_t)b->late_count * sizeof *b->late) +
                  carved((size_t)b->health_count * sizeof *b->health) +
                  carved((size_t)b->feature_count * sizeof *b->features);

    for (int32_t i = 0; i < b->endpoint_count; i++)
        size += carved_str(b->endpoints[i].listener) + carved_str(b->endpoints[i].host);
    for (int32_t i = 0; i < b->feature_count; i++)
        size += carved_str(b->features[i].name);
    return size;
}

static int64_t broker_usage(const struct broker_image *b)
{
    if (b == NULL)
        return 0;

    int64_t bytes = BROKER_BYTES + MAX(b->rack.len, 0) + 24 * (int64_t)b->directory_count +
                    40 * (int64_t)b->late_count +
                    (64 + DIRECTORY_PATH_SIZE) * (int64_t)b->health_count;

    for (int32_t i = 0; i < b->endpoint_count; i++)
        bytes += 32 + b->endpoints[i].listener.len + b->endpoints[i].host.len;
    for (int32_t i = 0; i < b->feature_count; i++)
        bytes += 32 + b->features[i].name.len;
    return bytes;
}

static int32_t demoted_count(const struct broker_image *b)
{
    int32_t count = 0;

    for (int32_t k = 0; b != NULL && k < b->health_count; k++)
        count += b->health[k].state != DIRECTORY_HEALTHY;
    return count;
}

int32_t image_demoted_directory_count(const struct image *i)
{
    return i->demoted_count;
}

#ifndef NDEBUG
/* A snapshot with other records of health could not be loaded. */
static void assert_health(const struct image *i, const struct broker_image *b)
{
    int32_t demoted = 0;

    for (int32_t k = 0; k < b->health_count; k++) {
        const struct directory_health *h = &b->health[k];

        DCHECK(broker_has_directory(b, &h->id) || uuid_eq(&h->id, &b->metadata_directory));
        DCHECK(h->relapses >= 0 && h->relapses <= DIRECTORY_RELAPSES_MAX);
        for (int32_t earlier = 0; earlier < k; earlier++)
            DCHECK(!uuid_eq(&b->health[earlier].id, &h->id));
    }
    if (b->health_count == 0 && i->demoted_count == 0)
        return;
    /* While this count is 0, elections do not look at any directory's health. */
    for (const struct broker_image *each = image_broker_next(i, -1); each != NULL;
         each = image_broker_next(i, each->id))
        demoted += demoted_count(each);
    DCHECK(demoted == i->demoted_count);
}
#else
#define assert_health(i, b) ((void)0)
#endif

void image_put_broker(struct image *i, const struct broker_image *b)
{
    size_t size = broker_memory(b);
    struct broker_item *n = xcalloc(1, sizeof *n + size);
    struct carver c = {(uint8_t *)n->memory, (uint8_t *)n->memory + size};

    pmap_item_init(&n->item, &broker_type);
    store_be32(n->key, (uint32_t)b->id);
    n->item.key = (struct bytes){n->key, sizeof n->key};
    n->pub = *b;
    n->pub.rack = carve_str(&c, b->rack);
    n->pub.fence_cause = carve_str(&c, b->fence_cause);
    n->pub.endpoints =
        carve_copy(&c, b->endpoints, (size_t)b->endpoint_count, sizeof *b->endpoints);
    for (int32_t k = 0; k < b->endpoint_count; k++) {
        n->pub.endpoints[k].listener = carve_str(&c, b->endpoints[k].listener);
        n->pub.endpoints[k].host = carve_str(&c, b->endpoints[k].host);
    }
    n->pub.directories =
        carve_copy(&c, b->directories, (size_t)b->directory_count, sizeof *b->directories);
    n->pub.late = carve_copy(&c, b->late, (size_t)b->late_count, sizeof *b->late);
    n->pub.features = carve_copy(&c, b->features, (size_t)b->feature_count, sizeof *b->features);
    for (int32_t k = 0; k < b->feature_count; k++)
        n->pub.features[k].name = carve_str(&c, b->features[k].name);
    n->pub.health = carve_copy(&c, b->health, (size_t)b->health_count, sizeof *b->health);
    i->demoted_count += demoted_count(b) - demoted_count(image_broker(i, b->id));
    i->usage.node_bytes += broker_usage(b) - broker_usage(image_broker(i, b->id));
    pmap_put(&i->brokers, &n->item);
    assert_health(i, &n->pub);
}

void image_remove_broker(struct image *i, int32_t id)
{
    uint8_t key[4];

    store_be32(key, (uint32_t)id);
    i->demoted_count -= demoted_count(image_broker(i, id));
    i->usage.node_bytes -= broker_usage(image_broker(i, id));
    (void)pmap_remove(&i->brokers, (struct bytes){key, sizeof key});
}

const struct broker_image *image_broker(const struct image *i, int32_t id)
{
    uint8_t key[4];

    if (id < 0)
        return NULL;
    store_be32(key, (uint32_t)id);

    struct broker_item *b = broker_of(pmap_find(&i->brokers, (struct bytes){key, sizeof key}));

    return b != NULL ? &b->pub : NULL;
}

const struct broker_image *image_broker_next(const struct image *i, int32_t after)
{
    uint8_t key[4];

    store_be32(key, after < 0 ? 0 : (uint32_t)after);

    struct broker_item *b =
        broker_of(pmap_next(&i->brokers, (struct bytes){key, sizeof key}, after < 0));

    return b != NULL ? &b->pub : NULL;
}

int32_t image_broker_count(const struct image *i)
{
    return pmap_count(&i->brokers);
}

bool image_may_hold_replicas(const struct image *i, int32_t node)
{
    const struct broker_image *b = image_broker(i, node);

    return b != NULL && !b->controller_only;
}

int64_t image_replica_count_of(const struct image *i, int32_t node)
{
    int64_t count = 0;

    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t p = 0; p < t->partition_count; p++)
            count += replica_directory(topic_partition(t, p), node) != NULL;
    }
    return count;
}

int32_t image_default_replication_factor(const struct image *i, int32_t voter_count)
{
    int32_t brokers = 0;

    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        brokers += !b->controller_only;
    if (brokers == image_broker_count(i))
        brokers = MAX(brokers, voter_count);
    return brokers < 1 ? 1 : MIN(brokers, 3);
}

/* ---- voters ---- */

struct voter_item {
    struct pmap_item item;
    uint8_t key[8];
    struct voter_image pub;
    char host[];
};

static const struct pmap_item_type voter_type = {.free = free_item};

static const struct voter_image *voter_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct voter_item, item)->pub : NULL;
}

const struct voter_image *image_voter(const struct image *i, uint64_t raft_id)
{
    uint8_t key[8];

    store_be64(key, raft_id);
    return voter_of(pmap_find(&i->voters, (struct bytes){key, sizeof key}));
}

const struct voter_image *image_voter_next(const struct image *i, uint64_t after)
{
    uint8_t key[8];

    store_be64(key, after);
    return voter_of(pmap_next(&i->voters, (struct bytes){key, sizeof key}, false));
}

const struct voter_image *image_voter_of_node(const struct image *i, int32_t node_id)
{
    const struct voter_image *v = image_voter_next(i, 0);

    while (v != NULL && v->node_id != node_id)
        v = image_voter_next(i, v->raft_id);
    return v;
}

int32_t image_voter_count(const struct image *i)
{
    return pmap_count(&i->voters);
}

uint64_t image_next_raft_id(const struct image *i)
{
    return i->next_raft_id;
}

uint64_t image_voters_epoch(const struct image *i)
{
    return i->voters_epoch;
}

void image_put_voter(struct image *i, const struct voter_image *v)
{
    size_t size = (size_t)MAX(v->host.len, 0);
    struct voter_item *n = xcalloc(1, sizeof *n + size);

    pmap_item_init(&n->item, &voter_type);
    store_be64(n->key, v->raft_id);
    n->item.key = (struct bytes){n->key, sizeof n->key};
    n->pub = *v;
    if (size > 0)
        memcpy(n->host, v->host.ptr, size);
    n->pub.host = (struct str){n->host, (int32_t)size};
    pmap_put(&i->voters, &n->item);
}

void image_remove_voter(struct image *i, uint64_t raft_id)
{
    uint8_t key[8];

    store_be64(key, raft_id);
    (void)pmap_remove(&i->voters, (struct bytes){key, sizeof key});
}

void image_set_next_raft_id(struct image *i, uint64_t id)
{
    i->next_raft_id = id;
}

void image_set_voters_epoch(struct image *i, uint64_t epoch)
{
    i->voters_epoch = epoch;
}

/* ---- partitions ---- */

#define SHARING_DISTANCE_MAX 16

struct partition_item {
    atomic_int refs;
    struct partition_image pub;
    uint64_t memory[];
};

struct partition_chunk {
    atomic_int refs;
    int32_t count;
    struct partition_item *partitions[PARTITIONS_PER_CHUNK];
};

static struct partition_item *partition_item_new(const struct partition_image *p)
{
    size_t ids = sizeof(int32_t);
    size_t size = carved((size_t)p->replica_count * ids) + carved((size_t)p->isr_count * ids) +
                  carved((size_t)p->elr_count * ids) +
                  carved((size_t)p->last_known_elr_count * ids) +
                  carved((size_t)p->adding_count * ids) + carved((size_t)p->removing_count * ids) +
                  carved((size_t)p->offline_count * ids) +
                  carved((size_t)p->replica_count * sizeof *p->directories) +
                  carved((size_t)p->loss_count * sizeof *p->losses) +
                  carved((size_t)p->last_known_elr_count * sizeof *p->last_known_ends);
    struct partition_item *n = xcalloc(1, sizeof *n + size);
    struct carver c = {(uint8_t *)n->memory, (uint8_t *)n->memory + size};

    atomic_init(&n->refs, 1);
    n->pub = *p;
    n->pub.replicas = carve_copy(&c, p->replicas, (size_t)p->replica_count, ids);
    n->pub.isr = carve_copy(&c, p->isr, (size_t)p->isr_count, ids);
    n->pub.elr = carve_copy(&c, p->elr, (size_t)p->elr_count, ids);
    n->pub.last_known_elr = carve_copy(&c, p->last_known_elr, (size_t)p->last_known_elr_count, ids);
    n->pub.adding = carve_copy(&c, p->adding, (size_t)p->adding_count, ids);
    n->pub.removing = carve_copy(&c, p->removing, (size_t)p->removing_count, ids);
    n->pub.offline = carve_copy(&c, p->offline, (size_t)p->offline_count, ids);
    n->pub.directories =
        carve_copy(&c, p->directories, (size_t)p->replica_count, sizeof *p->directories);
    n->pub.losses = carve_copy(&c, p->losses, (size_t)p->loss_count, sizeof *p->losses);
    n->pub.last_known_ends = carve_copy(&c, p->last_known_ends, (size_t)p->last_known_elr_count,
                                        sizeof *p->last_known_ends);
    return n;
}

static bool same_array(const void *a, int16_t a_count, const void *b, int16_t b_count, size_t size)
{
    return a_count == b_count &&
           (a_count == 0 || (a != NULL && b != NULL && memcmp(a, b, (size_t)a_count * size) == 0));
}

static bool same_partition(const struct partition_image *a, const struct partition_image *b)
{
    _Static_assert(sizeof *a == 144, "a new field must be compared here");
#define SAME(array, count) same_array(a->array, a->count, b->array, b->count, sizeof *a->array)
    return a->leader == b->leader && a->leader_epoch == b->leader_epoch &&
           a->partition_epoch == b->partition_epoch &&
           a->effective_min_isr == b->effective_min_isr &&
           a->leader_recovery == b->leader_recovery && a->durable == b->durable &&
           a->recovering_epoch == b->recovering_epoch && a->removal_offset == b->removal_offset &&
           a->jumped_epoch == b->jumped_epoch && a->first_lost_epoch == b->first_lost_epoch &&
           a->lossy_epoch == b->lossy_epoch && a->move_reason == b->move_reason &&
           SAME(replicas, replica_count) && SAME(isr, isr_count) && SAME(elr, elr_count) &&
           SAME(last_known_elr, last_known_elr_count) && SAME(adding, adding_count) &&
           SAME(removing, removing_count) && SAME(offline, offline_count) &&
           SAME(directories, replica_count) && SAME(last_known_ends, last_known_elr_count) &&
           SAME(losses, loss_count);
#undef SAME
}

/* Partitions with the same replicas mostly go through the same elections. An item never changes, so
 * a partition shares that of an equal one before it in its chunk. It never keeps its present item,
 * because readers of two images take a new address for a change. */
static struct partition_item *partition_item_for(const struct partition_chunk *c, int32_t at,
                                                 const struct partition_image *p)
{
    for (int32_t k = at - 1; k >= MAX(at - SHARING_DISTANCE_MAX, 0); k--) {
        struct partition_item *n = c->partitions[k];

        if (same_partition(&n->pub, p) && (at == c->count || n != c->partitions[at])) {
            atomic_fetch_add_explicit(&n->refs, 1, memory_order_relaxed);
            return n;
        }
    }
    return partition_item_new(p);
}

static void partition_item_unref(struct partition_item *p)
{
    if (atomic_fetch_sub_explicit(&p->refs, 1, memory_order_acq_rel) == 1)
        free(p);
}

static void chunk_unref(struct partition_chunk *c)
{
    if (atomic_fetch_sub_explicit(&c->refs, 1, memory_order_acq_rel) != 1)
        return;
    for (int32_t i = 0; i < c->count; i++)
        partition_item_unref(c->partitions[i]);
    free(c);
}

/* The chunk in a state that may be changed; consumes one reference. */
static struct partition_chunk *chunk_own(struct partition_chunk *c)
{
    if (atomic_load_explicit(&c->refs, memory_order_acquire) == 1)
        return c;

    struct partition_chunk *n = xcalloc(1, sizeof *n);

    atomic_init(&n->refs, 1);
    n->count = c->count;
    for (int32_t i = 0; i < c->count; i++) {
        n->partitions[i] = c->partitions[i];
        atomic_fetch_add_explicit(&n->partitions[i]->refs, 1, memory_order_relaxed);
    }
    chunk_unref(c);
    return n;
}

/* ---- topics ---- */

struct topic_item {
    struct pmap_item item;
    struct topic_image pub;
    struct partition_chunk **chunks;
    int32_t chunk_count;
    char name[];
};

static struct pmap_item *topic_clone(const struct pmap_item *item);

static void topic_free(struct pmap_item *item)
{
    struct topic_item *t = CONTAINER_OF(item, struct topic_item, item);

    for (int32_t i = 0; i < t->chunk_count; i++)
        chunk_unref(t->chunks[i]);
    free(t->chunks);
    free(t);
}

static const struct pmap_item_type topic_type = {.clone = topic_clone, .free = topic_free};

static struct topic_item *topic_new(const struct topic_image *from)
{
    struct topic_item *t = xcalloc(1, sizeof *t + (size_t)from->name.len);

    pmap_item_init(&t->item, &topic_type);
    t->pub = *from;
    memcpy(t->name, from->name.ptr, (size_t)from->name.len);
    t->pub.name.ptr = t->name;
    t->item.key = uuid_key(&t->pub.id);
    return t;
}

static struct pmap_item *topic_clone(const struct pmap_item *item)
{
    const struct topic_item *from = CONTAINER_OF(item, const struct topic_item, item);
    struct topic_item *t = topic_new(&from->pub);

    t->chunk_count = from->chunk_count;
    t->chunks = xmalloc((size_t)from->chunk_count * sizeof *t->chunks + 1);
    for (int32_t i = 0; i < from->chunk_count; i++) {
        t->chunks[i] = from->chunks[i];
        atomic_fetch_add_explicit(&t->chunks[i]->refs, 1, memory_order_relaxed);
    }
    return &t->item;
}

/* name -> id, and unified name -> name. */
struct name_item {
    struct pmap_item item;
    struct uuid id;
    struct str name;
    char memory[];
};

static const struct pmap_item_type name_type = {.free = free_item};

static struct pmap_item *name_item_new(struct str key, struct str name, const struct uuid *id)
{
    struct name_item *n = xcalloc(1, sizeof *n + (size_t)key.len + (size_t)name.len);

    pmap_item_init(&n->item, &name_type);
    n->id = *id;
    memcpy(n->memory, key.ptr, (size_t)key.len);
    memcpy(n->memory + key.len, name.ptr, (size_t)name.len);
    n->item.key = (struct bytes){(uint8_t *)n->memory, key.len};
    n->name = (struct str){n->memory + key.len, name.len};
    return &n->item;
}

#define UNIFIED_MAX 256

/* Kafka's metric names cannot tell '.' from '_'. False for a name that holds neither. */
static bool unify(struct str name, char out[UNIFIED_MAX], struct str *unified)
{
    bool collides = false;

    if (name.len <= 0 || name.len > UNIFIED_MAX)
        return false;
    for (int32_t i = 0; i < name.len; i++) {
        collides = collides || name.ptr[i] == '.' || name.ptr[i] == '_';
        out[i] = name.ptr[i] == '.' ? '_' : name.ptr[i];
    }
    *unified = (struct str){out, name.len};
    return collides;
}

void image_put_topic(struct image *i, const struct uuid *id, struct str name,
                     uint64_t created_index)
{
    struct topic_image t = {.id = *id, .name = name, .created_index = created_index};
    char buffer[UNIFIED_MAX];
    struct str unified;

    CHECK(name.len > 0);
    CHECK(image_topic_by_id(i, id) == NULL);
    i->usage.topic_bytes += usage_of_topic(name);
    pmap_put(&i->topics, &topic_new(&t)->item);
    pmap_put(&i->topic_names, name_item_new(name, STR_EMPTY, id));
    if (unify(name, buffer, &unified))
        pmap_put(&i->topic_unified, name_item_new(unified, name, id));
}

static void count_partition(struct image *i, const struct partition_image *p, int sign)
{
    i->usage.topic_bytes +=
        sign * (usage_of_partition(p->replica_count) + p->loss_count * USAGE_OF_LOG_LOSS);
    i->leaderless_count += p->leader < 0 ? sign : 0;
    i->lost_count += partition_is_lost(p) ? sign : 0;
    i->highest_leader_epoch = MAX(i->highest_leader_epoch, p->leader_epoch);
}

int32_t image_highest_leader_epoch(const struct image *i)
{
    return i->highest_leader_epoch;
}

void image_remove_topic(struct image *i, const struct uuid *id)
{
    const struct topic_image *t = image_topic_by_id(i, id);
    char buffer[UNIFIED_MAX];
    struct str unified;

    CHECK(t != NULL);
    i->edited = NULL;
    i->topics_index = 0;
    i->partition_count -= t->partition_count;
    i->usage.topic_bytes -= usage_of_topic(t->name);
    for (int32_t p = 0; p < t->partition_count; p++)
        count_partition(i, topic_partition(t, p), -1);
    if (unify(t->name, buffer, &unified))
        (void)pmap_remove(&i->topic_unified, str_key(unified));
    (void)pmap_remove(&i->topic_names, str_key(t->name));
    (void)pmap_remove(&i->topics, uuid_key(id));
}

struct str image_colliding_topic(const struct image *i, struct str name)
{
    char buffer[UNIFIED_MAX];
    struct str unified;

    if (!unify(name, buffer, &unified))
        return STR_NULL;

    struct pmap_item *item = pmap_find(&i->topic_unified, str_key(unified));

    return item != NULL ? CONTAINER_OF(item, struct name_item, item)->name : STR_NULL;
}

static struct topic_item *topic_modify(struct image *i, const struct uuid *id)
{
    struct pmap_item *item;

    /* Its partitions are changed one after the other. */
    if (i->edited != NULL && uuid_eq(&i->edited->pub.id, id))
        return i->edited;
    item = pmap_modify(&i->topics, uuid_key(id));
    CHECK(item != NULL);
    i->edited = CONTAINER_OF(item, struct topic_item, item);
    return i->edited;
}

void image_set_topic_time(struct image *i, const struct uuid *id, int64_t created_ms)
{
    topic_modify(i, id)->pub.created_ms = created_ms;
}

void image_set_topic_growth(struct image *i, const struct uuid *id, uint8_t grows_to)
{
    if (image_topic_by_id(i, id)->grows_to != grows_to)
        topic_modify(i, id)->pub.grows_to = grows_to;
}

void image_add_partition(struct image *i, const struct uuid *id, const struct partition_image *p)
{
    struct topic_item *t = topic_modify(i, id);
    int32_t at = t->pub.partition_count % PARTITIONS_PER_CHUNK;

    if (at == 0) {
        t->chunks = xrealloc(t->chunks, ((size_t)t->chunk_count + 1) * sizeof *t->chunks);
        t->chunks[t->chunk_count] = xcalloc(1, sizeof **t->chunks);
        atomic_init(&t->chunks[t->chunk_count]->refs, 1);
        t->chunk_count++;
    }

    struct partition_chunk **c = &t->chunks[t->chunk_count - 1];

    *c = chunk_own(*c);
    (*c)->partitions[at] = partition_item_for(*c, at, p);
    (*c)->count = at + 1;
    t->pub.partition_count++;
    tier_table_grow_topic(&i->tiers, id, t->pub.partition_count);
    i->topics_index = 0;
    i->partition_count++;
    count_partition(i, p, 1);
}

void image_put_partition(struct image *i, const struct uuid *id, int32_t partition,
                         const struct partition_image *p)
{
    struct topic_item *t = topic_modify(i, id);

    CHECK(partition >= 0 && partition < t->pub.partition_count);

    struct partition_chunk **c = &t->chunks[partition / PARTITIONS_PER_CHUNK];
    /* Made before the old one goes: `p` may point into it. */
    struct partition_item *n = partition_item_for(*c, partition % PARTITIONS_PER_CHUNK, p);

    count_partition(i, topic_partition(&t->pub, partition), -1);
    count_partition(i, p, 1);
    *c = chunk_own(*c);
    partition_item_unref((*c)->partitions[partition % PARTITIONS_PER_CHUNK]);
    (*c)->partitions[partition % PARTITIONS_PER_CHUNK] = n;
}

/* It shares no item. Two changes in a row could otherwise lead back to the first address. */
void image_renew_partition(struct image *i, const struct uuid *topic_id, int32_t partition)
{
    struct topic_item *t = topic_modify(i, topic_id);

    CHECK(partition >= 0 && partition < t->pub.partition_count);

    struct partition_chunk **c = &t->chunks[partition / PARTITIONS_PER_CHUNK];
    struct partition_item *n = partition_item_new(topic_partition(&t->pub, partition));

    *c = chunk_own(*c);
    partition_item_unref((*c)->partitions[partition % PARTITIONS_PER_CHUNK]);
    (*c)->partitions[partition % PARTITIONS_PER_CHUNK] = n;
}

const struct topic_image *image_topic_by_id(const struct image *i, const struct uuid *id)
{
    struct pmap_item *item = pmap_find(&i->topics, uuid_key(id));

    return item != NULL ? &CONTAINER_OF(item, struct topic_item, item)->pub : NULL;
}

static const struct topic_image *topic_of_name(const struct image *i, struct pmap_item *item)
{
    return item != NULL ? image_topic_by_id(i, &CONTAINER_OF(item, struct name_item, item)->id)
                        : NULL;
}

const struct topic_image *image_topic(const struct image *i, struct str name)
{
    return topic_of_name(i, pmap_find(&i->topic_names, str_key(name)));
}

const struct topic_image *image_topic_next(const struct image *i, struct str after)
{
    return topic_of_name(i, pmap_next(&i->topic_names, str_key(after), false));
}

uint64_t image_topics_index(const struct image *i)
{
    return i->topics_index;
}

int32_t image_topic_count(const struct image *i)
{
    return pmap_count(&i->topics);
}

int64_t image_partition_count(const struct image *i)
{
    return i->partition_count;
}

int64_t image_leaderless_partition_count(const struct image *i)
{
    return i->leaderless_count;
}

int64_t image_lost_partition_count(const struct image *i)
{
    return i->lost_count;
}

bool partition_is_lost(const struct partition_image *p)
{
    return p->leader < 0 && p->isr_count == 0 && p->elr_count == 0 && p->last_known_elr_count > 0;
}

const struct partition_image *topic_partition(const struct topic_image *pub, int32_t partition)
{
    const struct topic_item *t = CONTAINER_OF(pub, const struct topic_item, pub);

    if (partition < 0 || partition >= pub->partition_count)
        return NULL;
    return &t->chunks[partition / PARTITIONS_PER_CHUNK]
                ->partitions[partition % PARTITIONS_PER_CHUNK]
                ->pub;
}

/* ---- configs ---- */

struct config_item {
    struct pmap_item item;
    struct config_entry *entries;
    int32_t entry_count;
    uint64_t memory[];
};

static const struct pmap_item_type config_type = {.free = free_item};

#define CONFIG_KEY_MAX 512
struct config_key {
    uint8_t bytes[CONFIG_KEY_MAX];
    struct bytes key;
};

/* One byte of type, then the name. Names are bounded by the state machine. */
static struct bytes config_key(struct config_key *k, enum config_resource type, struct str name)
{
    size_t size = (size_t)MAX(name.len, 0);

    if (size > CONFIG_KEY_MAX - 1)
        size = CONFIG_KEY_MAX - 1; /* longer than any that can have been stored */
    k->bytes[0] = (uint8_t)type;
    if (size > 0)
        memcpy(k->bytes + 1, name.ptr, size);
    k->key = (struct bytes){k->bytes, (int32_t)size + 1};
    return k->key;
}

static struct config_item *config_find(const struct image *i, enum config_resource type,
                                       struct str name)
{
    struct config_key k;
    struct pmap_item *item = pmap_find(&i->configs, config_key(&k, type, name));

    return item != NULL ? CONTAINER_OF(item, struct config_item, item) : NULL;
}

static void count_config(struct image *i, enum config_resource type, struct str name, int sign)
{
    const struct config_item *n = config_find(i, type, name);
    int64_t bytes = n != NULL ? usage_of_config(name, STR_EMPTY) : 0;

    for (int32_t e = 0; n != NULL && e < n->entry_count; e++)
        bytes += usage_of_config(n->entries[e].key, n->entries[e].value);
    if (usage_config_is_of_clients(type))
        i->usage.client_bytes += sign * bytes;
    else
        i->usage.topic_bytes += sign * bytes;
}

static void config_store(struct image *i, enum config_resource type, struct str name,
                         const struct config_entry *entries, int32_t count)
{
    struct config_key k;
    struct bytes key = config_key(&k, type, name);
    size_t size = carved((size_t)key.len) + carved((size_t)count * sizeof *entries);

    CHECK(name.len < CONFIG_KEY_MAX);
    for (int32_t e = 0; e < count; e++)
        size += carved_str(entries[e].key) + carved_str(entries[e].value);

    struct config_item *n = xcalloc(1, sizeof *n + size);
    struct carver c = {(uint8_t *)n->memory, (uint8_t *)n->memory + size};

    pmap_item_init(&n->item, &config_type);
    n->item.key = (struct bytes){carve_copy(&c, key.ptr, (size_t)key.len, 1), key.len};
    n->entry_count = count;
    n->entries = carve_copy(&c, entries, (size_t)count, sizeof *entries);
    for (int32_t e = 0; e < count; e++) {
        n->entries[e].key = carve_str(&c, entries[e].key);
        n->entries[e].value = carve_str(&c, entries[e].value);
    }
    name.ptr = (const char *)n->item.key.ptr + 1; /* it may have pointed into the old item */
    count_config(i, type, name, -1);
    pmap_put(&i->configs, &n->item);
    count_config(i, type, name, 1);
    i->configs_index = 0;
}

/* The position of `key` among sorted entries, or where it would be. */
static int32_t config_position(const struct config_item *n, struct str key, bool *found)
{
    int32_t low = 0, high = n != NULL ? n->entry_count : 0;

    *found = false;
    while (low < high) {
        int32_t middle = low + (high - low) / 2;
        int c = str_cmp(n->entries[middle].key, key);

        if (c == 0) {
            *found = true;
            return middle;
        }
        if (c < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

void image_put_config(struct image *i, enum config_resource type, struct str name, struct str key,
                      struct str value)
{
    const struct config_item *old = config_find(i, type, name);
    bool found;
    int32_t at = config_position(old, key, &found);
    int32_t old_count = old != NULL ? old->entry_count : 0, count = old_count + (found ? 0 : 1);
    struct config_entry *entries;

    if (found && str_eq(old->entries[at].value, value))
        return;
    entries = xcalloc((size_t)count, sizeof *entries);
    for (int32_t e = 0; e < at; e++)
        entries[e] = old->entries[e];
    entries[at] = (struct config_entry){key, value};
    for (int32_t e = at + (found ? 1 : 0); e < old_count; e++)
        entries[e + (found ? 0 : 1)] = old->entries[e];
    config_store(i, type, name, entries, count);
    free(entries);
}

bool image_remove_config(struct image *i, enum config_resource type, struct str name,
                         struct str key)
{
    const struct config_item *old = config_find(i, type, name);
    bool found;
    int32_t at = config_position(old, key, &found);

    if (!found)
        return false;
    if (old->entry_count == 1) {
        image_remove_config_resource(i, type, name);
        return true;
    }

    struct config_entry *entries = xcalloc((size_t)old->entry_count - 1, sizeof *entries);

    for (int32_t e = 0, to = 0; e < old->entry_count; e++) {
        if (e != at)
            entries[to++] = old->entries[e];
    }
    config_store(i, type, name, entries, old->entry_count - 1);
    free(entries);
    return true;
}

void image_remove_config_resource(struct image *i, enum config_resource type, struct str name)
{
    struct config_key k;

    count_config(i, type, name, -1);
    (void)pmap_remove(&i->configs, config_key(&k, type, name));
    i->configs_index = 0;
}

uint64_t image_configs_index(const struct image *i)
{
    return i->configs_index;
}

bool image_config_get(const struct image *i, enum config_resource type, struct str name,
                      struct str key, struct str *value)
{
    const struct config_item *n = config_find(i, type, name);
    bool found;
    int32_t at = config_position(n, key, &found);

    if (found)
        *value = n->entries[at].value;
    return found;
}

bool image_config_entries(const struct image *i, enum config_resource type, struct str name,
                          const struct config_entry **entries, int32_t *count)
{
    const struct config_item *n = config_find(i, type, name);

    *entries = n != NULL ? n->entries : NULL;
    *count = n != NULL ? n->entry_count : 0;
    return n != NULL;
}

bool image_config_next(const struct image *i, enum config_resource type, struct str after,
                       struct str *name)
{
    struct config_key k;
    struct pmap_item *item =
        pmap_next(&i->configs, config_key(&k, type, after), str_is_null(after));

    if (item == NULL || item->key.ptr[0] != (uint8_t)type)
        return false;
    *name = (struct str){(const char *)item->key.ptr + 1, item->key.len - 1};
    return true;
}

/* ---- features ---- */

struct feature_item {
    struct pmap_item item;
    int16_t level;
    char name[];
};

static const struct pmap_item_type feature_type = {.free = free_item};

/* The images share it for as long as they share the features, which its names point into. */
struct feature_list {
    struct pmap_item item;
    struct feature_image features[];
};

static void drop_feature_list(struct image *i)
{
    if (i->feature_list != NULL)
        pmap_item_unref(&i->feature_list->item);
}

static void flatten_features(struct image *i)
{
    struct feature_list *list =
        xmalloc(sizeof *list + (size_t)pmap_count(&i->features) * sizeof *list->features);
    struct feature_image *f = list->features;

    pmap_item_init(&list->item, &feature_type);
    for (struct pmap_item *at = pmap_next(&i->features, BYTES_NULL, false); at != NULL;
         at = pmap_next(&i->features, at->key, false))
        *f++ = (struct feature_image){.name = {(const char *)at->key.ptr, at->key.len},
                                      .level = CONTAINER_OF(at, struct feature_item, item)->level};
    drop_feature_list(i);
    i->feature_list = list;
}

void image_put_feature(struct image *i, struct str name, int16_t level)
{
    if (str_eq(name, STR_LIT("fluxmq.version"))) {
        i->own_level = level;
        i->configs_index = 0; /* some defaults depend on the level */
    }
    if (level == 0) {
        (void)pmap_remove(&i->features, str_key(name));
    } else {
        struct feature_item *n = xcalloc(1, sizeof *n + (size_t)name.len);

        pmap_item_init(&n->item, &feature_type);
        memcpy(n->name, name.ptr, (size_t)name.len);
        n->item.key = (struct bytes){(uint8_t *)n->name, name.len};
        n->level = level;
        pmap_put(&i->features, &n->item);
    }
    flatten_features(i);
}

int32_t image_features(const struct image *i, const struct feature_image **out)
{
    *out = i->feature_list != NULL ? i->feature_list->features : NULL;
    return pmap_count(&i->features);
}

int16_t image_feature(const struct image *i, const char *name)
{
    if (strcmp(name, "fluxmq.version") == 0)
        return i->own_level;

    struct pmap_item *item = pmap_find(&i->features, str_key(str_from(name)));

    return item != NULL ? CONTAINER_OF(item, struct feature_item, item)->level : 0;
}

int64_t image_features_epoch(const struct image *i)
{
    return i->features_epoch;
}

void image_set_features_epoch(struct image *i, int64_t epoch)
{
    i->features_epoch = epoch;
}

/* ---- lanes ---- */

struct lane_item {
    struct pmap_item item;
    uint8_t key[8];
    struct lane_image pub;
    uint8_t outcome[];
};

static const struct pmap_item_type lane_type = {.free = free_item};

static struct bytes lane_key(uint8_t key[8], int32_t node, uint32_t lane)
{
    store_be32(key, (uint32_t)node);
    store_be32(key + 4, lane);
    return (struct bytes){key, 8};
}

static const struct lane_image *lane_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct lane_item, item)->pub : NULL;
}

const struct lane_image *image_lane(const struct image *i, int32_t node, uint32_t lane)
{
    uint8_t key[8];

    return lane_of(pmap_find(&i->lanes, lane_key(key, node, lane)));
}

const struct lane_image *image_lane_next(const struct image *i, const struct lane_image *after)
{
    uint8_t key[8];

    if (after == NULL)
        return lane_of(pmap_next(&i->lanes, BYTES_NULL, false));
    return lane_of(pmap_next(&i->lanes, lane_key(key, after->node, after->lane), false));
}

static int64_t lane_usage(const struct lane_image *l)
{
    return l != NULL ? LANE_BYTES + MAX(l->outcome.len, 0) : 0;
}

void image_put_lane(struct image *i, const struct lane_image *l)
{
    struct lane_item *n = xcalloc(1, sizeof *n + (size_t)MAX(l->outcome.len, 0));

    pmap_item_init(&n->item, &lane_type);
    n->item.key = lane_key(n->key, l->node, l->lane);
    n->pub = *l;
    if (l->outcome.len > 0)
        memcpy(n->outcome, l->outcome.ptr, (size_t)l->outcome.len);
    n->pub.outcome = (struct bytes){n->outcome, MAX(l->outcome.len, 0)};
    i->usage.node_bytes += lane_usage(l) - lane_usage(image_lane(i, l->node, l->lane));
    pmap_put(&i->lanes, &n->item);
}

void image_drop_lanes(struct image *i, int32_t node)
{
    uint8_t key[8];

    for (;;) {
        const struct lane_image *l = lane_of(pmap_next(&i->lanes, lane_key(key, node, 0), true));

        if (l == NULL || l->node != node)
            return;
        i->usage.node_bytes -= lane_usage(l);
        (void)pmap_remove(&i->lanes, lane_key(key, l->node, l->lane));
    }
}

/* ---- the whole ---- */

struct image *image_new(void)
{
    struct image *i = xcalloc(1, sizeof *i);

    atomic_init(&i->refs, 1);
    group_table_init(&i->groups);
    return i;
}

struct image *image_edit(const struct image *base)
{
    struct image *i = xmalloc(sizeof *i);

    *i = (struct image){
        .index = base->index,
        .time_ms = base->time_ms,
        .features_epoch = base->features_epoch,
        .next_producer_id = base->next_producer_id,
        .unclean_elections = base->unclean_elections,
        .partition_count = base->partition_count,
        .leaderless_count = base->leaderless_count,
        .lost_count = base->lost_count,
        .demoted_count = base->demoted_count,
        .highest_leader_epoch = base->highest_leader_epoch,
        .next_raft_id = base->next_raft_id,
        .voters_epoch = base->voters_epoch,
        .voters = pmap_share(&base->voters),
        .brokers = pmap_share(&base->brokers),
        .topics = pmap_share(&base->topics),
        .topic_names = pmap_share(&base->topic_names),
        .topic_unified = pmap_share(&base->topic_unified),
        .configs = pmap_share(&base->configs),
        .configs_index = base->configs_index,
        .topics_index = base->topics_index,
        .lanes = pmap_share(&base->lanes),
        .deleted = deleted_topics_share(&base->deleted),
        .groups = group_table_share(&base->groups),
        .users = user_table_share(&base->users),
        .schemas = schema_table_share(&base->schemas),
        .links = link_table_share(&base->links),
        .shares = share_table_share(&base->shares),
        .tiers = tier_table_share(&base->tiers),
        .kept = kept_table_share(&base->kept),
        .acls = acl_table_share(&base->acls),
        .txns = txn_table_share(&base->txns),
        .features = pmap_share(&base->features),
        .feature_list = base->feature_list,
        .own_level = base->own_level,
        .usage = base->usage,
    };
    atomic_init(&i->refs, 1);
    memcpy(i->cluster_id, base->cluster_id, sizeof i->cluster_id);
    if (i->feature_list != NULL)
        (void)pmap_item_ref(&i->feature_list->item);
    return i;
}

struct image_usage image_usage(const struct image *i)
{
    struct image_usage u = i->usage;

    u.client_bytes += i->groups.bytes + i->groups.framing_bytes + i->txns.bytes + i->users.bytes +
                      i->acls.text_bytes + (int64_t)ACL_BYTES * acl_table_count(&i->acls);
    u.client_bytes += i->schemas.bytes + i->shares.bytes;
    u.topic_bytes += i->links.bytes + link_deletions_bytes(&i->links.deletions) + i->tiers.bytes;
    u.node_bytes += FIXED_BYTES + (int64_t)sizeof(struct uuid) * deleted_topics_count(&i->deleted);
    u.topic_bytes += i->kept.topic_bytes;
    u.node_bytes += kept_table_bounded_bytes(&i->kept);
    return u;
}

void image_layout_init(struct image_layout *l, const struct image *i)
{
    *l = (struct image_layout){pmap_share(&i->topics), pmap_share(&i->brokers)};
}

void image_layout_deinit(struct image_layout *l)
{
    pmap_drop(&l->topics);
    pmap_drop(&l->brokers);
}

/* The layout shares the roots, so an edit copies them, and no other node gets their addresses. */
bool image_layout_is_of(const struct image_layout *l, const struct image *i)
{
    return l->topics.root == i->topics.root && l->brokers.root == i->brokers.root;
}

struct image *image_ref(struct image *i)
{
    atomic_fetch_add_explicit(&i->refs, 1, memory_order_relaxed);
    return i;
}

void image_unref(struct image *i)
{
    if (i == NULL || atomic_fetch_sub_explicit(&i->refs, 1, memory_order_acq_rel) != 1)
        return;
    pmap_drop(&i->brokers);
    pmap_drop(&i->voters);
    pmap_drop(&i->topics);
    pmap_drop(&i->topic_names);
    pmap_drop(&i->topic_unified);
    pmap_drop(&i->configs);
    pmap_drop(&i->lanes);
    deleted_topics_drop(&i->deleted);
    group_table_drop(&i->groups);
    user_table_drop(&i->users);
    schema_table_drop(&i->schemas);
    link_table_drop(&i->links);
    share_table_drop(&i->shares);
    tier_table_drop(&i->tiers);
    kept_table_drop(&i->kept);
    acl_table_drop(&i->acls);
    txn_table_drop(&i->txns);
    pmap_drop(&i->features);
    drop_feature_list(i);
    free(i);
}

bool image_topic_was_deleted(const struct image *i, const struct uuid *id)
{
    /* An adoption, or the offset export, can create a topic under an earlier id. */
    return deleted_topics_has(&i->deleted, id) && image_topic_by_id(i, id) == NULL;
}

const struct deleted_topics *image_deleted_topics(const struct image *i)
{
    return &i->deleted;
}

void image_add_deleted_topic(struct image *i, const struct uuid *id)
{
    deleted_topics_add(&i->deleted, id);
}

const struct share_table *image_shares(const struct image *i)
{
    return &i->shares;
}

struct share_table *image_edit_shares(struct image *i)
{
    return &i->shares;
}

const struct kept_table *image_kept(const struct image *i)
{
    return &i->kept;
}

struct kept_table *image_edit_kept(struct image *i)
{
    return &i->kept;
}

const struct tier_table *image_tiers(const struct image *i)
{
    return &i->tiers;
}

struct tier_table *image_edit_tiers(struct image *i)
{
    return &i->tiers;
}

const struct link_table *image_links(const struct image *i)
{
    return &i->links;
}

struct link_table *image_edit_links(struct image *i)
{
    return &i->links;
}

const struct schema_table *image_schemas(const struct image *i)
{
    return &i->schemas;
}

struct schema_table *image_edit_schemas(struct image *i)
{
    return &i->schemas;
}

const struct user_table *image_users(const struct image *i)
{
    return &i->users;
}

struct user_table *image_edit_users(struct image *i)
{
    return &i->users;
}

uint64_t image_index(const struct image *i)
{
    return i->index;
}

int64_t image_time_ms(const struct image *i)
{
    return i->time_ms;
}

struct str image_cluster_id(const struct image *i)
{
    return str_from(i->cluster_id);
}

const struct acl_table *image_acls(const struct image *i)
{
    return &i->acls;
}

struct acl_table *image_edit_acls(struct image *i)
{
    i->topics_index = 0; /* a regular expression may now match other topics */
    return &i->acls;
}

const struct group_table *image_groups(const struct image *i)
{
    return &i->groups;
}

struct group_table *image_edit_groups(struct image *i)
{
    return &i->groups;
}

const struct txn_table *image_txns(const struct image *i)
{
    return &i->txns;
}

struct txn_table *image_edit_txns(struct image *i)
{
    return &i->txns;
}

int64_t image_next_producer_id(const struct image *i)
{
    return i->next_producer_id;
}

int64_t image_unclean_elections(const struct image *i)
{
    return i->unclean_elections;
}

void image_set_applied(struct image *i, uint64_t index)
{
    CHECK(index >= i->index);
    i->index = index;
    if (i->configs_index == 0)
        i->configs_index = index;
    if (i->topics_index == 0)
        i->topics_index = index;
}

void image_advance_time(struct image *i, int64_t time_ms)
{
    i->time_ms = MAX(i->time_ms, time_ms);
}

void image_set_cluster_id(struct image *i, struct str id)
{
    CHECK(id.len >= 0 && id.len <= CLUSTER_ID_MAX);
    memcpy(i->cluster_id, id.ptr, (size_t)id.len);
    i->cluster_id[id.len] = 0;
}

void image_set_next_producer_id(struct image *i, int64_t id)
{
    i->next_producer_id = id;
}

void image_set_unclean_elections(struct image *i, int64_t count)
{
    i->unclean_elections = count;
}

/* ---- the published image ---- */

void image_slot_init(struct image_slot *s, struct env *env)
{
    mutex_init(&s->lock, env);
    mutex_lock(&s->lock);
    s->current = image_new();
    list_init(&s->caches);
    mutex_unlock(&s->lock);
    atomic_init(&s->version, 1);
    s->time = (struct cluster_time){0};
}

void image_slot_deinit(struct image_slot *s)
{
    mutex_lock(&s->lock);
    image_unref(s->current);
    s->current = NULL;
    mutex_unlock(&s->lock);
    mutex_deinit(&s->lock);
}

void image_slot_publish(struct image_slot *s, struct image *i)
{
    struct image *old;

    (void)image_ref(i);
    mutex_lock(&s->lock);
    old = s->current;
    s->current = i;
    list_for_each (n, &s->caches) {
        struct image_cache *c = list_entry(n, struct image_cache, node);

        /* An offer that was not taken is `old`, so nothing is freed under the lock. */
        image_unref(atomic_exchange(&c->offered, image_ref(i)));
    }
    mutex_unlock(&s->lock);
    atomic_fetch_add_explicit(&s->version, 1, memory_order_release);
    image_unref(old);
}

struct image *image_slot_acquire(struct image_slot *s)
{
    struct image *i;

    mutex_lock(&s->lock);
    i = image_ref(s->current);
    mutex_unlock(&s->lock);
    return i;
}

void image_cache_init(struct image_cache *c, struct image_slot *s)
{
    *c = (struct image_cache){.slot = s};
    c->version = atomic_load_explicit(&s->version, memory_order_acquire);
    mutex_lock(&s->lock);
    c->image = image_ref(s->current);
    list_push_back(&s->caches, &c->node);
    mutex_unlock(&s->lock);
}

void image_cache_deinit(struct image_cache *c)
{
    mutex_lock(&c->slot->lock);
    list_remove(&c->node);
    mutex_unlock(&c->slot->lock);
    image_unref(atomic_exchange(&c->offered, NULL));
    image_cache_turn_over(c);
    free(c->replaced);
    image_hold_release(c->hold);
    image_unref(c->image);
    c->image = NULL;
}

struct image *image_cache_get(struct image_cache *c)
{
    uint64_t version = atomic_load_explicit(&c->slot->version, memory_order_acquire);

    if (version == c->version)
        return c->image;
    c->version = version;

    /* An earlier call may have taken this version's image already. */
    struct image *offered = atomic_exchange(&c->offered, NULL);

    if (offered != NULL) {
        if (c->replaced_count == c->replaced_capacity) {
            c->replaced_capacity = 2 * c->replaced_capacity + 8;
            c->replaced = xrealloc(c->replaced, c->replaced_capacity * sizeof *c->replaced);
        }
        c->replaced[c->replaced_count++] = c->image;
        c->image = offered;
        image_hold_release(c->hold);
        c->hold = NULL;
    }
    return c->image;
}

void image_cache_turn_over(struct image_cache *c)
{
    while (c->replaced_count > 0)
        image_unref(c->replaced[--c->replaced_count]);
}
