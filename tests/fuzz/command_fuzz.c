/* tests/fuzz/command_fuzz.c -- any bytes as commands to a cluster of two nodes.
 *
 * The first byte chooses: an entry as it is in the log; one command without its frame; the same,
 * completed by the controller. Whatever decodes is applied twice, to equal images: the state
 * machine answers every command, never stops, gives equal digests, and what it made survives a
 * snapshot. If the byte's highest bit is set, the cluster has transactions. If the next bit is set
 * too, it also has schemas. From 0xf0 on, it also has a share group. From 0xfa on, it also
 * has a tiered topic and a retired folder. From 0xfd on, it also keeps a deleted topic.
 */
#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/command.h"
#include "raft-meta/controller/controller.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/fsm/fsm_tier_topic.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/fsm/snapshot.h"
#include "raft-meta/image/schema_table.h"
#include "raft-meta/image/share_table.h"
#include "raft-meta/image/tier_table_edit.h"
#include "raft-meta/image/txn_table.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum mode { MODE_ENTRY, MODE_COMMAND, MODE_COMPLETED, MODE_COUNT };

static struct image *cluster(void)
{
    struct image *i = image_new();
    struct uuid topic = {{7}}, directory = {{9}};
    int32_t replicas[] = {1, 2};
    struct uuid directories[] = {{{9}}, {{0}}};

    image_set_cluster_id(i, STR_LIT("fuzzed"));
    for (int32_t n = 1; n <= 2; n++)
        image_put_broker(i, &(struct broker_image){.id = n,
                                                   .epoch = n,
                                                   .incarnation = {{(uint8_t)n}},
                                                   .rack = STR_NULL,
                                                   .directories = &directory,
                                                   .directory_count = n == 1 ? 1 : 0,
                                                   .metadata_directory = {{(uint8_t)n}}});
    image_put_topic(i, &topic, STR_LIT("a.b"), 3);
    for (int p = 0; p < 3; p++)
        image_add_partition(i, &topic,
                            &(struct partition_image){.replicas = replicas,
                                                      .replica_count = 2,
                                                      .isr = replicas,
                                                      .isr_count = 2,
                                                      .directories = directories,
                                                      .leader = 1,
                                                      .effective_min_isr = 2});
    image_set_applied(i, 10);
    return i;
}

/* Node 1 coordinates everything in epoch 1. Id "a" is idle with a due marker, and "b" is ongoing in
 * its last epoch. */
static void add_transactions(struct image *i)
{
    struct txn_table *t = image_edit_txns(i);
    struct topic_partition first = {.topic = {{7}}};
    struct txn_image x = {.id = STR_LIT("a"),
                          .previous_producer_id = -1,
                          .previous_epoch = -1,
                          .serial = 2,
                          .timeout_ms = 1000,
                          .state = TXN_COMMITTED};

    image_put_feature(i, STR_LIT("fluxmq.version"), TRANSACTIONS_LEVEL);
    image_set_next_producer_id(i, 2);
    for (int32_t shard = 0; shard < GROUP_SHARDS; shard++)
        image_edit_groups(i)->shards[shard] = (struct group_shard){.node = 1, .epoch = 1};
    txn_table_put(t, &x);
    txn_table_add_marker(t, &first, &(struct due_marker){.decision = ++t->decisions, .serial = 1});
    x.id = STR_LIT("b");
    x.producer_id = 1;
    x.producer_epoch = INT16_MAX - 1;
    x.state = TXN_ONGOING;
    txn_table_put(t, &x);
    txn_table_enrol_partition(t, txn_table_modify(t, x.id), &first);
}

/* Version 1 of the subject "b" references version 1 of "a". */
static void add_schemas(struct image *i)
{
    struct schema_table *t = image_edit_schemas(i);
    const struct schema_reference reference = {STR_LIT("name"), STR_LIT("a"), 1};
    const struct str subjects[] = {STR_LIT(":.:a"), STR_LIT(":.:b")};

    image_put_feature(i, STR_LIT("fluxmq.version"), SCHEMAS_LEVEL);
    schema_table_put_context(t, &(struct schema_context){SCHEMA_CONTEXT_DEFAULT, 2, 0});
    for (int32_t id = 1; id <= 2; id++) {
        schema_table_put_schema(t, &(struct stored_schema){.context = SCHEMA_CONTEXT_DEFAULT,
                                                           .id = id,
                                                           .serial = ++t->revision,
                                                           .guid = {{(uint8_t)id}},
                                                           .text = {(const uint8_t *)"x", 1},
                                                           .metadata = STR_EMPTY,
                                                           .rule_set = STR_EMPTY,
                                                           .references = &reference,
                                                           .reference_count = id - 1});
        schema_table_put_version(t,
                                 &(struct subject_version){subjects[id - 1], 1, id, false, 0, 0});
    }
}

/* The empty share group "s" has the first partition, in state epoch 5. */
static void add_shares(struct image *i)
{
    const uint8_t key[] = {'H'};
    const struct share_image share = {.place.topic = {{7}}, .state_epoch = 5};

    image_put_feature(i, STR_LIT("fluxmq.version"), SHARE_GROUPS_LEVEL);
    group_table_put_record(image_edit_groups(i), STR_LIT("s"), (struct bytes){key, 1},
                           (struct bytes){key, 0});
    share_table_put(image_edit_shares(i), STR_LIT("s"), &share, 2);
}

/* The topic is tiered in folder 1, folder 2 is retired, and the owner token is 3. */
static void add_tiers(struct image *i)
{
    struct tier_table *t = image_edit_tiers(i);
    struct broker_feature store = {.name = STR_LIT(TIER_FEATURE)};

    image_put_feature(i, STR_LIT("fluxmq.version"), TIERED_STORAGE_LEVEL);
    for (int32_t n = 1; n <= 2; n++) {
        struct broker_image b = *image_broker(i, n);

        b.features = &store;
        b.feature_count = 1;
        image_put_broker(i, &b);
    }
    image_put_config(i, CONFIG_TOPIC, STR_LIT("a.b"), STR_LIT(TIER_ENABLE_KEY), STR_LIT("true"));
    tier_table_add_topic(t, &(struct tier_topic){.topic_id = {{7}}, .folder = {{1}}}, 3);
    tier_table_put_retired(
        t, &(struct tier_retired){.folder = {{2}}, .topic = STR_LIT("old"), .partition_count = 1});
    t->owner.token = (struct uuid){{3}};
}

/* The deleted topic 6 had one partition on node 1, which the share group "s" had read. */
static void add_kept(struct image *i)
{
    int32_t zero = 0, node = 1;
    int64_t base_offset = 3;
    MetaKeptState__Partition p = META_KEPT_STATE__PARTITION__INIT, *partitions = &p;
    MetaKeptState__Shares s = META_KEPT_STATE__SHARES__INIT, *shares = &s;
    MetaKeptState state = META_KEPT_STATE__INIT;
    struct kept_topic t = {.id = {{6}}, .name = STR_LIT("old"), .partition_count = 1};
    uint8_t bytes[64];

    p.replicas = p.complete = &node;
    p.n_replicas = p.n_complete = 1;
    s.group = proto_borrow(STR_LIT("s"));
    s.partitions = s.base_leader_epochs = &zero;
    s.base_offsets = &base_offset;
    s.n_partitions = s.n_base_offsets = s.n_base_leader_epochs = 1;
    state.partitions = &partitions;
    state.shares = &shares;
    state.n_partitions = state.n_shares = 1;
    t.state = (struct bytes){bytes, (int32_t)meta_kept_state__pack(&state, bytes)};
    image_put_feature(i, STR_LIT("fluxmq.version"), KEPT_TOPICS_LEVEL);
    fsm_kept_put_topic(i, t);
}

static void check_decodes(const struct snapshot *s, uint64_t digest)
{
    uint8_t *bytes = xmalloc(s->bytes_total);
    struct image *decoded;
    struct errmsg why;
    size_t size = 0;

    for (size_t k = 0; k < s->part_count; k++) {
        memcpy(bytes + size, s->parts[k].bytes, s->parts[k].size);
        size += s->parts[k].size;
    }

    enum err e = snapshot_decode(bytes, size, &decoded, &why);

    CHECK(e == ERR_NONE && snapshot_digest(decoded) == digest);
    image_unref(decoded);
    free(bytes);
}

static bool is_voter(void *ctx, int32_t node)
{
    (void)ctx;
    return node == 1;
}

static void same_random(void *ctx, void *out, size_t size)
{
    uint8_t *n = ctx;

    memset(out, ++*n, size);
}

static void apply(struct fsm_step *s, MetaCommand *c)
{
    MetaOutcome *o = fsm_apply(s, c);

    CHECK(o != NULL);
    meta_outcome__free_unpacked(o, NULL);
}

static void apply_entry(struct fsm_step *s, const uint8_t *data, size_t size)
{
    struct entry_reader r;
    MetaCommand *c;

    entry_reader_init(&r, data, size);
    while (entry_reader_next(&r, &c) == ERR_NONE && c != NULL) {
        apply(s, c);
        meta_command__free_unpacked(c, NULL);
    }
}

static uint64_t run(uint8_t choice, const uint8_t *data, size_t size)
{
    enum mode mode = (enum mode)(choice % MODE_COUNT);
    struct image *base = cluster();

    if (choice >= 0x80)
        add_transactions(base);
    if (choice >= 0xc0)
        add_schemas(base);
    if (choice >= 0xf0)
        add_shares(base);
    if (choice >= 0xfa)
        add_tiers(base);
    if (choice >= 0xfd)
        add_kept(base);

    struct fsm_step *s = fsm_begin(base, 11);
    uint8_t dice = 0;
    struct controller k = {
        .voter_count = 1, .is_voter = is_voter, .random = same_random, .ctx = &dice};
    MetaCommand *c = mode == MODE_ENTRY ? NULL : meta_command__unpack(NULL, size, data);
    struct snapshot snapshot;
    uint64_t digest;

    if (mode == MODE_ENTRY)
        apply_entry(s, data, size);
    if (c != NULL && mode == MODE_COMPLETED)
        controller_complete(&k, base, 1, c);
    if (c != NULL) {
        apply(s, c);
        meta_command__free_unpacked(c, NULL);
    }
    (void)fsm_finish(s);
    digest = snapshot_digest(fsm_step_image(s));
    snapshot_encode(fsm_step_image(s), &snapshot);
    check_decodes(&snapshot, digest);
    snapshot_deinit(&snapshot);
    fsm_step_free(s);
    image_unref(base);
    return digest;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint64_t first, second;

    if (size == 0 || size > (256 << 10))
        return 0;
    first = run(data[0], data + 1, size - 1);
    second = run(data[0], data + 1, size - 1);
    CHECK(first == second);
    return 0;
}
