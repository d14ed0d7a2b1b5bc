/* tests/sim/tier/tiered_claims.c -- the operator claims the prefix in the wrong order.
 *
 * In each turn a rival writes to the partition, or the store loses the last upload. Producers may
 * come before the claim, a follower may miss it, and it may be interrupted or repeated.
 *
 *  claim  Each record that either cluster has acknowledged is served, or a node lists it for
 *         salvage. If it was not uploaded, each replica lists it. The start offset rises only past
 *         objects that are gone, the cleanup is paused, and a leader that is behind refuses writes.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "replication/replica_manager.h"
#include "storage/log/log.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/recovery/disk_scan.h"
#include "tests/sim/tier/rival.h"

#define PATIENCE_NS      SIM_S(60)
#define RECORDS_MAX      4096
#define NUMBER_FIRST     0x7c000000u
#define OPERATION_DELETE 1

struct fate {
    int64_t offset;  /* -1: it is not owed */
    uint32_t owners; /* the nodes that must all have it in salvage, unless it is served */
};

struct drill {
    struct client *client;
    struct tiered *tiered;
    struct sim *sim;
    int topic;
    struct bucket_folder *folder;
    bool disks_keep_all;
    struct fate fates[RECORDS_MAX];
    uint32_t count, checked_count;
};

static void wait_on(const struct drill *d, uint64_t since_ns, const char *what)
{
    if (sim_now(d->sim) > since_ns + PATIENCE_NS)
        sim_violation(d->sim, "claim", "the topic \"claimed\" %s", what);
    fiber_sleep(d->sim, SIM_MS(50));
}

static const struct partition_image *partition_of(const struct drill *d)
{
    return topic_partition(image_topic_by_id(d->tiered->history.image, &d->folder->topic_id), 0);
}

static struct tier_partition state_of(const struct drill *d)
{
    return tier_table_partition(image_tiers(d->tiered->history.image), &d->folder->topic_id, 0);
}

static int64_t local_start_of(const struct drill *d)
{
    const struct machine *m = run_machine(d->client->run, partition_of(d)->leader);
    struct replica *r = replica_manager_find(machine_node(m)->replicas, &d->folder->topic_id, 0);
    int64_t start = log_start_offset(replica_log(r));

    replica_unref(r);
    return start;
}

/* ---- writing ---- */

static uint32_t new_number(struct drill *d, int64_t offset)
{
    CHECK(d->count < RECORDS_MAX);
    d->fates[d->count] = (struct fate){.offset = offset};
    return NUMBER_FIRST + d->count++;
}

static int write_once(struct drill *d)
{
    struct client *c = d->client;
    void *answer = NULL;

    arena_reset(&c->arena);
    if (!client_connect_node(c, MAX(partition_of(d)->leader, 1)))
        return TIERED_UNANSWERED;

    struct iobuf *batch = rival_batch(new_number(d, -1), 0, -1, client_unix_ms(c));
    struct produce_request_partition_produce_data partition = {
        .records = {batch->ptr, (int32_t)batch->len, NULL}};
    struct produce_request_topic_produce_data topic = {.topic_id = d->folder->topic_id,
                                                       .partition_data = {&partition, 1}};
    const struct produce_request q = {
        .transactional_id = STR_NULL, .acks = -1, .timeout_ms = 5000, .topic_data = {&topic, 1}};
    enum err e = client_call(c, API_PRODUCE, &q, SIM_MS(q.timeout_ms), &answer);

    iobuf_unref(batch);
    if (e != ERR_NONE)
        return TIERED_UNANSWERED;

    const struct produce_response_partition_produce_response *r =
        ((const struct produce_response *)answer)->responses.v[0].partition_responses.v;

    if (r->error_code == ERR_NONE)
        d->fates[d->count - 1].offset = r->base_offset;
    return r->error_code;
}

static void await_uploads(struct drill *d, int64_t end)
{
    struct tier_manifest head = {.end_offset = -1};

    for (uint64_t since = sim_now(d->sim);
         state_of(d).end_offset < end || head.name.id != state_of(d).manifest_id;) {
        wait_on(d, since, "is not uploaded");
        tier_manifest_deinit(&head);
        (void)bucket_history_head(&d->tiered->history, &d->folder->partitions[0].place, &head);
    }
    tier_manifest_deinit(&head);
}

static void write_and_upload(struct drill *d)
{
    uint64_t since = sim_now(d->sim);

    for (uint64_t left = 1 + client_below(d->client, 3); left > 0; left--)
        while (write_once(d) != ERR_NONE)
            wait_on(d, since, "accepts no write");
    await_uploads(d, d->fates[d->count - 1].offset + 1);
    for (since = sim_now(d->sim); partition_of(d)->isr_count < partition_of(d)->replica_count;)
        wait_on(d, since, "lacks an in-sync replica");
}

/* While the store is down, the leader cannot know that it is behind. */
static void write_too_early(struct drill *d, bool is_behind)
{
    struct client *c = d->client;
    uint32_t first = d->count;
    uint64_t since = sim_now(d->sim);

    if (client_chance(c, 0.7)) {
        sim_store_set_fault(d->tiered->store, STORE_DENIAL, 0);
        for (uint64_t left = client_below(c, 9); left > 0; left--)
            (void)write_once(d);
        sim_store_set_fault(d->tiered->store, STORE_NONE, 0);
    } else if (is_behind) {
        while (write_once(d) != ERR_NOT_ENOUGH_REPLICAS) {
            wait_on(d, since, "accepts writes although it is behind the bucket");
            fiber_sleep(d->sim, SIM_MS(500));
        }
        tiered_count(d->tiered, "write refused before a claim");
    }
    for (uint32_t i = first; is_behind && i < d->count; i++)
        for (int16_t k = 0; k < partition_of(d)->isr_count; k++)
            d->fates[i].owners |= 1u << partition_of(d)->isr[k];
}

/* ---- what happens to the bucket ---- */

static void read_head(struct drill *d, struct tier_manifest *out)
{
    CHECK(bucket_history_head(&d->tiered->history, &d->folder->partitions[0].place, out));
}

/* Returns the start offset that the claim may have to take. */
static int64_t let_rival_write(struct drill *d, struct rival *r)
{
    struct client *c = d->client;
    int64_t start = state_of(d).start_offset;
    uint32_t first = d->count;
    int count = (int)client_below(c, 6);

    r->manifest.name.generation = state_of(d).generation + 1;
    r->now_ms = client_unix_ms(c);
    for (int i = 0; i < count; i++)
        (void)new_number(d, r->manifest.end_offset + i);
    if (count > 0)
        rival_upload(r, NUMBER_FIRST + first, count, partition_of(d)->leader_epoch);
    rival_commit(r);
    if (r->manifest.pages.count > 0 || client_chance(c, 0.4))
        return start;

    bool sweeps = client_chance(c, 0.4);
    int64_t raised = rival_drop_object(r, sweeps);
    int64_t gone_end = d->disks_keep_all ? MIN(raised, local_start_of(d)) : raised;

    rival_commit(r);
    for (uint32_t i = 0; sweeps && i < first; i++)
        if (d->fates[i].offset >= start && d->fates[i].offset < gone_end)
            d->fates[i].offset = -1;
    return sweeps ? raised : start;
}

static void lose_last_object(struct drill *d)
{
    struct tier_manifest m;

    read_head(d, &m);
    if (m.objects.count > 0)
        sim_store_lose(d->tiered->store, tier_key_of(BUCKET_PREFIX, &m.place, TIER_DATA,
                                                     m.objects.v[m.objects.count - 1].name)
                                             .text);
    tier_manifest_deinit(&m);
    tiered_count(d->tiered, "bucket lags");
}

/* ---- the claim ---- */

static void claim(struct drill *d)
{
    struct client *c = d->client;
    const struct partition_image *p = partition_of(d);
    int absent = p->replicas[p->replicas[0] == p->leader ? p->replica_count - 1 : 0];
    uint64_t began_ns = sim_now(d->sim), since;

    if (absent == p->leader || c->run->node_count < 3 || client_chance(c, 0.6))
        absent = 0;
    if (absent != 0) {
        faults_take_down_by(c->run->faults, absent, FAULT_STOP);
        c->shunned = absent;
        /* A stop can end in a power failure, which takes the follower's unsynced records. */
        for (uint32_t i = d->checked_count;
             i < d->count && faults_may_have_lost(c->run->faults, absent, began_ns - 1); i++)
            d->fates[i].owners &= ~(1u << absent);
    }
    if (client_chance(c, 0.3))
        (void)tiered_begin_claim(c);
    since = sim_now(d->sim);
    for (int left = client_chance(c, 0.3) ? 2 : 1; left > 0; left--)
        while (tiered_claim(c) != ERR_NONE)
            wait_on(d, since, "prevents a claim");
    if (absent != 0) {
        faults_bring_back(c->run->faults, absent);
        outage_await_recovery(c->run, sim_now(d->sim));
        client_deinit(c); /* its connection has died */
        client_init(c, c->run, c->run->driver, CLIENT_NEWEST);
    }
}

static bool is_cleanup_paused(const struct drill *d)
{
    struct str value;

    return image_config_get(d->tiered->history.image, CONFIG_BROKER, STR_EMPTY,
                            STR_LIT("log.cleanup.paused"), &value);
}

static void resume_cleanup(struct drill *d)
{
    struct incremental_alter_configs_request_alterable_config config = {
        .name = STR_LIT("log.cleanup.paused"),
        .config_operation = OPERATION_DELETE,
        .value = STR_NULL};
    struct incremental_alter_configs_request_alter_configs_resource resource = {
        .resource_type = CONFIG_BROKER, .resource_name = STR_EMPTY, .configs = {&config, 1}};
    const struct incremental_alter_configs_request q = {.resources = {&resource, 1}};
    void *answer = NULL;

    for (uint64_t since = sim_now(d->sim); is_cleanup_paused(d);) {
        if (client_connect(d->client, SIM_S(1)))
            (void)!client_call(d->client, API_INCREMENTAL_ALTER_CONFIGS, &q, SIM_S(5), &answer);
        wait_on(d, since, "stays paused");
    }
}

/* ---- the check ---- */

static void mark(struct disk_scan *s, const struct drill *d, uint32_t *found, uint32_t bits)
{
    for (size_t i = 0; i < s->count; i++)
        if (s->v[i].record - NUMBER_FIRST < d->count)
            found[s->v[i].record - NUMBER_FIRST] |= bits;
    s->count = 0;
}

/* Returns a record that is neither served nor salvaged, or -1. */
static int64_t find_dropped(struct drill *d)
{
    const struct bucket_partition *p = &d->folder->partitions[0];
    uint32_t *found = xcalloc(RECORDS_MAX, sizeof *found);
    struct disk_scan s = {0};
    int64_t dropped = -1;

    for (size_t i = 0; i < p->batch_count; i++)
        if (p->batches[i].base_offset >= p->state.start_offset)
            disk_scan_batch(&s, &p->batches[i]);
    mark(&s, d, found, UINT32_MAX);
    for (int node = 1; node <= d->client->run->node_count; node++) {
        (void)disk_scan_salvage(&s, run_machine(d->client->run, node));
        mark(&s, d, found, 1u << node);
    }
    for (uint32_t i = 0; i < d->count; i++)
        if (d->fates[i].offset >= 0 && (found[i] == 0 || (d->fates[i].owners & ~found[i]) != 0))
            dropped = i;
    free(found);
    free(s.v);
    return dropped;
}

static void check_records(struct drill *d)
{
    uint64_t since = sim_now(d->sim);
    int64_t dropped;

    while (tiered_read_whole(d->client, d->folder, 0) != ERR_NONE)
        wait_on(d, since, "cannot be read");
    sim_checked(d->sim, "claim");
    while ((dropped = find_dropped(d)) >= 0) {
        if (sim_now(d->sim) > since + SIM_S(10))
            sim_violation(d->sim, "claim",
                          "record %" PRId64 " was acknowledged at offset %" PRId64
                          ", and is neither served nor salvaged (on all of the nodes %#x)",
                          dropped, d->fates[dropped].offset, d->fates[dropped].owners);
        fiber_sleep(d->sim, SIM_MS(500));
    }
}

static void take_turn(struct drill *d)
{
    struct client *c = d->client;
    struct bucket_history *h = &d->tiered->history;
    struct rival rival = {.tiered = d->tiered};
    bool lags = d->disks_keep_all && client_chance(c, 0.25);

    read_head(d, &rival.manifest);
    if (client_chance(c, 0.4)) /* the histories fork below this cluster's tiered end */
        write_and_upload(d);

    const struct tier_partition before = state_of(d);
    int64_t start = before.start_offset;

    /* An adoption leaves the leader alone in the ISR. The history goes on from its manifest. */
    faults_disturb(c->run->faults, true);
    h->is_recovering = true;
    d->folder->partitions[0].key_count = d->folder->partitions[0].batch_count = 0;
    if (lags) {
        lose_last_object(d);
    } else {
        start = let_rival_write(d, &rival);
        if (client_chance(c, 0.5))
            tiered_lose_prefix(d->tiered);
        write_too_early(d, rival.manifest.end_offset > before.end_offset);
    }
    tier_manifest_deinit(&rival.manifest);
    claim(d);
    write_and_upload(d);
    if (state_of(d).start_offset != start || is_cleanup_paused(d) == lags)
        sim_violation(d->sim, "claim",
                      "the start offset is %" PRId64 " instead of %" PRId64 ", or the cleanup is "
                      "wrongly %s",
                      state_of(d).start_offset, start, lags ? "paused" : "running");
    bucket_history_on_claim(h);
    check_records(d);
    d->checked_count = d->count;
    resume_cleanup(d);
    faults_disturb(c->run->faults, false);
}

void tiered_claim_in_wrong_order(struct client *c)
{
    static const struct topic_setting settings[] = {{"min.insync.replicas", "1"},
                                                    {"segment.ms", "300"}};
    static const struct topic_setting keeps_all[] = {{"local.retention.ms", "-2"},
                                                     {"local.retention.bytes", "-2"}};
    struct oracle *o = c->run->oracle;
    struct drill *d = xcalloc(1, sizeof *d);

    d->client = c;
    d->tiered = c->run->tiered;
    d->sim = c->run->sim;
    d->topic = oracle_topic_count(o);
    d->disks_keep_all = client_chance(c, 0.5);
    CHECK(workload_create_tiered(c, "claimed", 1, settings, ARRAY_COUNT(settings)));
    oracle_set_apart(o, d->topic);
    oracle_may_elect_unclean(o, d->topic);
    d->folder = bucket_history_folder_of(&d->tiered->history, oracle_topic_id(o, d->topic));
    for (size_t i = 0; d->disks_keep_all && i < ARRAY_COUNT(keeps_all); i++)
        for (uint64_t since = sim_now(d->sim); !client_set_config(c, d->topic, &keeps_all[i]);)
            wait_on(d, since, "cannot be configured");
    write_and_upload(d);
    for (uint64_t turns = 1 + client_below(c, 3); turns > 0; turns--)
        take_turn(d);
    tiered_count(d->tiered, "claim in the wrong order");
    free(d);
}
