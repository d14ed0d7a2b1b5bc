/* tests/support/c/meta_fixture.h -- a state machine on its own, and commands in one line each.
 *
 * Commands are built malloc'ed, so that the controller may complete them in place; meta_do()
 * completes, packs, unpacks and applies them as a leader and its entry would.
 */
#ifndef FLUXMQ_TESTS_META_FIXTURE_H
#define FLUXMQ_TESTS_META_FIXTURE_H

#include <stddef.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/command.h"
#include "raft-meta/controller/controller.h"
#include "raft-meta/fsm/concerns.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/fsm/snapshot.h"

/* For the controller's elections: every partition's wait is over, or none is. */
#define WAITED(is_over) (&(struct election_waits){.wait_ns = (is_over) ? 0 : 1})

struct meta {
    struct image *image;
    uint64_t index;
    int64_t now_ms;
    uint8_t dice;
    struct controller controller;
    /* Of the last meta_do(); the outcome lives until the next one. */
    MetaOutcome *outcome;
    int topics_changed, configs_changed;
    bool brokers_changed, features_changed;
    struct concerns concerns;
};

UNUSED static bool meta_is_voter(void *ctx, int32_t node)
{
    (void)ctx;
    return node == 1;
}

UNUSED static void meta_random(void *ctx, void *out, size_t size)
{
    struct meta *m = ctx;

    m->dice++;
    for (size_t i = 0; i < size; i++)
        ((uint8_t *)out)[i] = (uint8_t)(m->dice + i * 17);
}

UNUSED static MetaCommand *command_new(MetaCommand__BodyCase type)
{
    MetaCommand *c = xmalloc(sizeof *c);

    meta_command__init(c);
    c->body_case = type;
    c->broker_epoch = -1;
    return c;
}

/* Applies and frees; the error of the whole command, or of its first item. */
UNUSED static enum err meta_do(struct meta *m, MetaCommand *c)
{
    struct entry_writer w;
    struct entry_reader r;
    struct fsm_step *s;
    const struct image_delta *d;
    MetaCommand *read;
    uint8_t *bytes;
    size_t size;

    controller_complete(&m->controller, m->image, m->now_ms, c);
    entry_writer_init(&w);
    assert_int_equal(entry_writer_add(&w, c), ERR_NONE);
    bytes = entry_writer_take(&w, &size);
    meta_command__free_unpacked(c, NULL);
    entry_reader_init(&r, bytes, size);
    assert_int_equal(entry_reader_next(&r, &read), ERR_NONE);
    assert_non_null(read);

    s = fsm_begin(m->image, ++m->index);
    m->concerns = (struct concerns){0};
    fsm_note_concerns(s, &m->concerns);
    if (m->outcome != NULL)
        meta_outcome__free_unpacked(m->outcome, NULL);
    m->outcome = fsm_apply(s, read);
    d = fsm_finish(s);
    m->topics_changed = d->topic_count;
    m->configs_changed = d->config_count;
    m->brokers_changed = d->brokers_changed;
    m->features_changed = d->features_changed;
    image_unref(m->image);
    m->image = image_ref(fsm_step_image(s));
    fsm_step_free(s);
    meta_command__free_unpacked(read, NULL);
    free(bytes);
    if (m->outcome->error != 0 || m->outcome->n_items == 0)
        return (enum err)m->outcome->error;
    return (enum err)m->outcome->items[0]->error;
}

/* The message that goes with the error. */
UNUSED static const char *meta_message(const struct meta *m)
{
    return m->outcome->error != 0 || m->outcome->n_items == 0 ? m->outcome->message
                                                              : m->outcome->items[0]->message;
}

UNUSED static ProtobufCBinaryData binary(const void *bytes, size_t size)
{
    ProtobufCBinaryData b = {0};

    proto_set_bytes(&b, bytes, size);
    return b;
}

UNUSED static ProtobufCBinaryData binary_id(uint8_t first, uint8_t second)
{
    uint8_t id[16] = {first, second, 1};

    return binary(id, sizeof id);
}

UNUSED static MetaCommand *form_cluster(const char *id)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_FORM_CLUSTER);
    MetaFormCluster *f = xmalloc(sizeof *f);

    meta_form_cluster__init(f);
    f->cluster_id = xstrdup(id);
    f->configs = xcalloc(1, sizeof *f->configs);
    f->configs[0] = xmalloc(sizeof **f->configs);
    meta_config_entry__init(f->configs[0]);
    f->configs[0]->key = xstrdup("min.insync.replicas");
    f->configs[0]->value = xstrdup("2");
    f->n_configs = 1;
    c->form_cluster = f;
    return c;
}

/* The node's directory has all that life `life` had published, or (not `whole`) all it had synced.
 * What was said before is forgotten; 0: nothing. */
UNUSED static void vouch_for(MetaRegisterBroker *r, uint8_t life, bool whole)
{
    ProtobufCBinaryData *id = xcalloc(1, sizeof *id);
    MetaDirectoryLife *l = xmalloc(sizeof *l);

    for (size_t i = 0; i < r->n_lives; i++)
        meta_directory_life__free_unpacked(r->lives[i], NULL);
    free(r->lives);
    meta_directory_life__init(l);
    l->directory = binary_id((uint8_t)r->node, 1);
    *id = binary_id((uint8_t)r->node, (uint8_t)(100 + life));
    if (whole) {
        l->whole = id;
        l->n_whole = 1;
    } else {
        l->synced = id;
        l->n_synced = 1;
    }
    r->lives = xcalloc(1, sizeof(void *));
    r->lives[0] = l;
    r->n_lives = 1;
}

/* Node `node` with one directory, in its `life`-th incarnation; its page cache is the one of the
 * life before. */
UNUSED static MetaCommand *register_broker(int32_t node, uint8_t life)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_REGISTER_BROKER);
    MetaRegisterBroker *r = xmalloc(sizeof *r);

    meta_register_broker__init(r);
    r->node = node;
    r->incarnation = binary_id((uint8_t)node, (uint8_t)(100 + life));
    r->metadata_directory = binary_id((uint8_t)node, 1);
    r->directories = xcalloc(1, sizeof *r->directories);
    r->directories[0] = binary_id((uint8_t)node, 1);
    r->n_directories = 1;
    c->register_broker = r;
    vouch_for(r, (uint8_t)(life - 1), true);
    return c;
}

UNUSED static MetaCommand *unfence(struct meta *m, int32_t node)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_UNFENCE_BROKER);

    c->unfence_broker = xmalloc(sizeof *c->unfence_broker);
    meta_unfence_broker__init(c->unfence_broker);
    c->unfence_broker->node = node;
    c->unfence_broker->broker_epoch = image_broker(m->image, node)->epoch;
    return c;
}

UNUSED static MetaCommand *fence(struct meta *m, int32_t node)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_FENCE_BROKER);

    c->fence_broker = xmalloc(sizeof *c->fence_broker);
    meta_fence_broker__init(c->fence_broker);
    c->fence_broker->node = node;
    c->fence_broker->broker_epoch = image_broker(m->image, node)->epoch;
    return c;
}

/* The replica of partition 0 of "t" on `node` is in this directory now. */
UNUSED static MetaCommand *assign_home(const struct meta *m, int32_t node,
                                       const struct uuid *directory)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_ASSIGN_DIRECTORIES);
    MetaAssignDirectories *a = xmalloc(sizeof *a);

    meta_assign_directories__init(a);
    a->node = node;
    a->broker_epoch = image_broker(m->image, node)->epoch;
    a->items = xcalloc(1, sizeof *a->items);
    a->items[0] = xmalloc(sizeof **a->items);
    a->n_items = 1;
    meta_assign_directories__item__init(a->items[0]);
    a->items[0]->topic_id = binary(image_topic(m->image, STR_LIT("t"))->id.b, sizeof(struct uuid));
    a->items[0]->directory = binary(directory->b, sizeof *directory);
    c->assign_directories = a;
    return c;
}

UNUSED static MetaCreateTopics__Topic *topic_of(MetaCommand *c)
{
    return c->create_topics->topics[0];
}

UNUSED static MetaCommand *create_topic(const char *name, int32_t partitions, int32_t factor)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_CREATE_TOPICS);
    MetaCreateTopics *b = xmalloc(sizeof *b);
    MetaCreateTopics__Topic *t = xmalloc(sizeof *t);

    meta_create_topics__init(b);
    meta_create_topics__topic__init(t);
    t->name = xstrdup(name);
    t->num_partitions = partitions;
    t->replication_factor = factor;
    b->topics = xcalloc(1, sizeof *b->topics);
    b->topics[0] = t;
    b->n_topics = 1;
    c->create_topics = b;
    return c;
}

/* Adds a manual assignment of `count` replicas to a create_topic(name, -1, -1). */
UNUSED static void add_manual(MetaCommand *c, int32_t partition, int count, ...)
{
    MetaCreateTopics__Topic *t = topic_of(c);
    MetaCreateTopics__Topic__ManualAssignment *a = xmalloc(sizeof *a);
    va_list ap;

    meta_create_topics__topic__manual_assignment__init(a);
    a->partition = partition;
    a->n_replicas = (size_t)count;
    a->replicas = xcalloc((size_t)count + 1, sizeof *a->replicas);
    va_start(ap, count);
    for (int i = 0; i < count; i++)
        a->replicas[i] = va_arg(ap, int);
    va_end(ap);
    t->manual = xrealloc(t->manual, (t->n_manual + 1) * sizeof *t->manual);
    t->manual[t->n_manual++] = a;
}

/* Adds one configuration to a create_topic(). */
UNUSED static void add_config(MetaCommand *c, const char *key, const char *value)
{
    MetaCreateTopics__Topic *t = topic_of(c);
    MetaConfigEntry *e = xmalloc(sizeof *e);

    meta_config_entry__init(e);
    e->key = xstrdup(key);
    e->value = xstrdup(value);
    t->configs = xrealloc(t->configs, (t->n_configs + 1) * sizeof *t->configs);
    t->configs[t->n_configs++] = e;
}

UNUSED static MetaCommand *delete_topic(const char *name)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_DELETE_TOPICS);
    MetaDeleteTopics *b = xmalloc(sizeof *b);

    meta_delete_topics__init(b);
    b->topics = xcalloc(1, sizeof *b->topics);
    b->topics[0] = xmalloc(sizeof **b->topics);
    meta_delete_topics__topic__init(b->topics[0]);
    b->topics[0]->name = xstrdup(name);
    b->n_topics = 1;
    c->delete_topics = b;
    return c;
}

UNUSED static MetaCommand *create_partitions(const char *name, int32_t count)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_CREATE_PARTITIONS);
    MetaCreatePartitions *b = xmalloc(sizeof *b);

    meta_create_partitions__init(b);
    b->topics = xcalloc(1, sizeof *b->topics);
    b->topics[0] = xmalloc(sizeof **b->topics);
    meta_create_partitions__topic__init(b->topics[0]);
    b->topics[0]->name = xstrdup(name);
    b->topics[0]->count = count;
    b->n_topics = 1;
    c->create_partitions = b;
    return c;
}

UNUSED static MetaCommand *set_config(enum config_resource type, const char *name, const char *key,
                                      MetaSetConfigs__Op op, const char *value)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_SET_CONFIGS);
    MetaSetConfigs *b = xmalloc(sizeof *b);
    MetaSetConfigs__Resource *r = xmalloc(sizeof *r);
    MetaSetConfigs__Entry *e = xmalloc(sizeof *e);

    meta_set_configs__init(b);
    meta_set_configs__resource__init(r);
    meta_set_configs__entry__init(e);
    e->key = xstrdup(key);
    e->op = op;
    e->value = xstrdup(value);
    r->type = (int32_t)type;
    r->name = xstrdup(name);
    r->entries = xcalloc(1, sizeof *r->entries);
    r->entries[0] = e;
    r->n_entries = 1;
    b->resources = xcalloc(1, sizeof *b->resources);
    b->resources[0] = r;
    b->n_resources = 1;
    c->set_configs = b;
    return c;
}

/* Voters 1 ... `count` under raft ids that are their node ids, as the leader records them. */
UNUSED static MetaCommand *record_voters(int32_t count)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_RECORD_VOTERS);
    MetaRecordVoters *r = xmalloc(sizeof *r);

    meta_record_voters__init(r);
    r->voters = xcalloc((size_t)count + 1, sizeof *r->voters);
    for (int32_t k = 0; k < count; k++) {
        MetaVoter *v = xmalloc(sizeof *v);

        meta_voter__init(v);
        v->raft_id = (uint64_t)k + 1;
        v->node = k + 1;
        v->directory = binary_id((uint8_t)(k + 1), 1);
        v->host = xstrdup("host");
        v->port = 9093;
        r->voters[r->n_voters++] = v;
    }
    c->record_voters = r;
    return c;
}

UNUSED static const struct partition_image *partition_of(const struct meta *m, const char *topic,
                                                         int32_t partition)
{
    const struct topic_image *t = image_topic(m->image, str_from(topic));

    assert_non_null(t);
    return topic_partition(t, partition);
}

/* The members of p's list, in order: assert_ids(p, isr, 1, 2). */
#define assert_ids(p, list, ...)                                                                   \
    do {                                                                                           \
        const int32_t expected_[] = {__VA_ARGS__};                                                 \
        const struct partition_image *p_ = (p);                                                    \
        assert_int_equal(p_->list##_count, ARRAY_COUNT(expected_));                                \
        assert_memory_equal(p_->list, expected_, sizeof expected_);                                \
    } while (0)

/* Node `node` proposes this ISR for the first partition of "t"; `epoch_2`: with which broker epoch
 * node 2, if it is among them. */
UNUSED static MetaCommand *partition_change(struct meta *m, int32_t node, int64_t epoch_2,
                                            int count, ...)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_PARTITION_CHANGE);
    MetaPartitionChange *b = xmalloc(sizeof *b);
    MetaPartitionChange__Item *i = xmalloc(sizeof *i);
    const struct topic_image *t = image_topic(m->image, STR_LIT("t"));
    const struct partition_image *p = topic_partition(t, 0);
    va_list ap;

    meta_partition_change__init(b);
    meta_partition_change__item__init(i);
    b->node = node;
    b->broker_epoch = image_broker(m->image, node)->epoch;
    b->items = xcalloc(1, sizeof *b->items);
    b->items[0] = i;
    b->n_items = 1;
    i->topic_id = binary(t->id.b, sizeof t->id.b);
    i->expected_leader = p->leader;
    i->expected_leader_epoch = p->leader_epoch;
    i->expected_partition_epoch = p->partition_epoch;
    i->has_isr = true;
    i->isr = xcalloc((size_t)count + 1, sizeof *i->isr);
    i->n_isr = (size_t)count;
    va_start(ap, count);
    for (int k = 0; k < count; k++) {
        i->isr[k] = xmalloc(sizeof **i->isr);
        meta_broker_epoch__init(i->isr[k]);
        i->isr[k]->node = va_arg(ap, int);
        i->isr[k]->broker_epoch = i->isr[k]->node == 2 ? epoch_2 : -1;
    }
    va_end(ap);
    c->partition_change = b;
    return c;
}

/* The replica of the first partition of "t" on `node`. */
UNUSED static MetaCommand *replica_offline(struct meta *m, int32_t node, bool offline)
{
    MetaCommand *c = command_new(offline ? META_COMMAND__BODY_REPLICA_OFFLINE
                                         : META_COMMAND__BODY_REPLICA_ONLINE);
    const struct topic_image *t = image_topic(m->image, STR_LIT("t"));
    MetaPartitionRef **refs = xcalloc(1, sizeof *refs);

    refs[0] = xmalloc(sizeof **refs);
    meta_partition_ref__init(refs[0]);
    refs[0]->topic_id = binary(t->id.b, sizeof t->id.b);
    if (offline) {
        c->replica_offline = xmalloc(sizeof *c->replica_offline);
        meta_replica_offline__init(c->replica_offline);
        c->replica_offline->node = node;
        c->replica_offline->broker_epoch = image_broker(m->image, node)->epoch;
        c->replica_offline->replicas = refs;
        c->replica_offline->n_replicas = 1;
    } else {
        c->replica_online = xmalloc(sizeof *c->replica_online);
        meta_replica_online__init(c->replica_online);
        c->replica_online->node = node;
        c->replica_online->broker_epoch = image_broker(m->image, node)->epoch;
        c->replica_online->replicas = refs;
        c->replica_online->n_replicas = 1;
    }
    return c;
}

UNUSED static const char *config_of(const struct meta *m, enum config_resource type,
                                    const char *name, const char *key, char *buffer, size_t size)
{
    struct str value;

    if (!image_config_get(m->image, type, str_from(name), str_from(key), &value))
        return NULL;
    assert_true((size_t)value.len < size);
    memcpy(buffer, value.ptr, (size_t)value.len);
    buffer[value.len] = 0;
    return buffer;
}

/* The whole snapshot of an image in one piece. */
UNUSED static uint8_t *flat(const struct image *i, size_t *size)
{
    struct snapshot s;
    uint8_t *bytes;

    snapshot_encode(i, &s);
    bytes = xmalloc(s.bytes_total);
    *size = 0;
    for (size_t k = 0; k < s.part_count; k++) {
        memcpy(bytes + *size, s.parts[k].bytes, s.parts[k].size);
        *size += s.parts[k].size;
    }
    assert_int_equal(*size, s.bytes_total);
    snapshot_deinit(&s);
    return bytes;
}

/* Goes on as a node that has restarted, or was sent the leader's snapshot. */
UNUSED static void meta_reload(struct meta *m)
{
    struct image *restored;
    struct errmsg why;
    size_t size;
    uint8_t *bytes = flat(m->image, &size);

    assert_int_equal(snapshot_decode(bytes, size, &restored, &why), ERR_NONE);
    free(bytes);
    image_unref(m->image);
    m->image = restored;
}

/* A formed cluster of `nodes` registered and unfenced nodes 1, 2, ... */
UNUSED static struct meta *meta_new(int nodes)
{
    struct meta *m = xcalloc(1, sizeof *m);

    m->image = image_new();
    m->now_ms = 1000;
    m->controller = (struct controller){
        .voter_count = 1, .is_voter = meta_is_voter, .random = meta_random, .ctx = m};
    assert_int_equal(meta_do(m, form_cluster("cluster")), ERR_NONE);
    for (int32_t n = 1; n <= nodes; n++) {
        assert_int_equal(meta_do(m, register_broker(n, 1)), ERR_NONE);
        assert_int_equal(meta_do(m, unfence(m, n)), ERR_NONE);
    }
    return m;
}

UNUSED static void meta_free(struct meta *m)
{
    if (m->outcome != NULL)
        meta_outcome__free_unpacked(m->outcome, NULL);
    image_unref(m->image);
    free(m);
}

#endif
