#include "tests/sim/tier/tiered.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "broker/tier/tier_cache.h"
#include "protocol/records/crc32c.h"
#include "replication/replica_manager.h"
#include "storage/log/log.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/faults.h"
#include "tests/sim/tier/tiered_findings.h"

#define LOOK_NS SIM_MS(40)
/* Without a fault, the work that has begun before a change of the owner ends within this time. */
#define ROUND_NS SIM_S(3)

static struct tiered *observed; /* the run of this process */

bool tiered_has(const struct tiered *t, enum tier_run_kind k)
{
    return (t->run->plan.tier_kinds & 1u << k) != 0;
}

void tiered_count(const struct tiered *t, const char *what)
{
    char text[72];

    snprintf(text, sizeof text, "tier: %s", what);
    sim_trace(t->run->sim, "%s", text);
    sim_count(t->run->sim, text);
}

int64_t tiered_limit(const struct run *r, int topic, int32_t partition)
{
    const struct bucket_folder *f =
        r->tiered != NULL
            ? bucket_history_folder_of(&r->tiered->history, oracle_topic_id(r->oracle, topic))
            : NULL;

    return f != NULL ? tier_partition_limit(&f->partitions[partition].state) : 0;
}

bool tiered_may_delay_download(const struct run *r, uint64_t asked_ns)
{
    return r->tiered != NULL && (r->tiered->has_small_cache ||
                                 !run_was_quiet(r, asked_ns - MIN(asked_ns, TIER_PAUSE_MAX_NS)));
}

static uint64_t below(const struct tiered *t, uint64_t n)
{
    return sim_below(t->run->sim, DICE_FAULTS, n);
}

/* ---- the owner ---- */

static bool is_of_cluster(const struct tiered *t, int machine)
{
    return machine <= t->run->node_count;
}

static const struct stored_object *find_owner(const struct tiered *t)
{
    return sim_store_find(t->store, tier_key_of_owner(BUCKET_PREFIX).text);
}

static struct bytes format_owner(const struct uuid *token, char out[64])
{
    char text[TIER_FOLDER_TEXT_SIZE];

    tier_folder_format(token, text);

    int size = snprintf(out, 64, "%s %08x\n", text, crc32c(0, token->b, sizeof token->b));

    return (struct bytes){(const uint8_t *)out, size};
}

bool tiered_needs_claim(const struct tiered *t)
{
    struct tier_owner owner = tier_table_owner(image_tiers(t->history.image));
    const struct stored_object *o = find_owner(t);
    char text[64];
    struct bytes own = format_owner(&owner.token, text);

    return o != NULL && (o->size != (size_t)own.len || memcmp(o->bytes, own.ptr, o->size) != 0);
}

void tiered_lose_prefix(struct tiered *t)
{
    struct uuid token = {{0}};
    char text[64];

    store_be64(token.b, 1 + below(t, UINT32_MAX));
    sim_store_plant(t->store, tier_key_of_owner(BUCKET_PREFIX).text, format_owner(&token, text));
    t->foreign_since_ns = sim_now(t->run->sim);
    tiered_count(t, "prefix lost to another cluster");
}

static bool is_owner_key(const char *key)
{
    return strcmp(key, tier_key_of_owner(BUCKET_PREFIX).text) == 0;
}

static bool lacks_token(const struct tiered *t, int node)
{
    struct image *i = machine_image(run_machine(t->run, node));

    if (i == NULL)
        return false;

    struct tier_owner owner = tier_table_owner(image_tiers(i));

    image_unref(i);
    return uuid_is_zero(&owner.token);
}

static void on_write_sent(void *ctx, const struct store_write *w)
{
    struct tiered *t = ctx;
    struct sim *s = t->run->sim;
    uint64_t now = sim_now(s);

    sim_checked(s, "TS9");
    if (!is_of_cluster(t, w->machine))
        sim_violation(s, "TS9", "m%d, a copy or a spare cluster, writes %s", w->machine, w->key);
    if (is_owner_key(w->key)) {
        if (w->is_delete || (!w->is_conditional && !t->was_claimed))
            sim_violation(s, "TS9", "m%d replaces the owner without a claim", w->machine);
        return;
    }
    if (t->is_claiming && !w->is_delete &&
        excused(s, EXCUSE_CLAIM_WRITES,
                strstr(w->key, ".manifest") != NULL || strstr(w->key, ".page") != NULL))
        return; /* the claim stores these before it commits its token */
    if (find_owner(t) == NULL || lacks_token(t, w->machine) ||
        (t->foreign_since_ns != 0 &&
         !excused(s, EXCUSE_FORMER_OWNER,
                  now <= t->foreign_since_ns + ROUND_NS || !run_was_quiet(t->run, now - ROUND_NS))))
        sim_violation(s, "TS9", "m%d writes %s, and its cluster does not own the prefix",
                      w->machine, w->key);
}

static void on_write_effect(void *ctx, const struct store_write *w)
{
    struct tiered *t = ctx;

    if (is_owner_key(w->key))
        t->foreign_since_ns = 0;
    else
        bucket_history_on_write(&t->history, w);
}

/* ---- images: the linker sends each publication here (CMakeLists.txt) ---- */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
void __real_image_slot_publish(struct image_slot *s, struct image *i);
void __wrap_image_slot_publish(struct image_slot *s, struct image *i);

void __wrap_image_slot_publish(struct image_slot *s, struct image *i)
{
    struct tiered *t = observed;
    int machine = t != NULL ? process_machine(fiber_process(fiber_current(t->run->sim))) : 0;

    if (t != NULL && is_of_cluster(t, machine) &&
        (t->is_current == NULL || t->is_current(t->ctx, machine)))
        bucket_history_on_image(&t->history, i);
    __real_image_slot_publish(s, i);
}

/* A run has far too few records for the real sizes. Only a run with a store asks for these. */
__attribute__((used)) size_t __wrap_tier_sizes_block_bytes(void);
__attribute__((used)) int32_t __wrap_tier_sizes_page_entries(void);

size_t __wrap_tier_sizes_block_bytes(void)
{
    return observed->block_bytes;
}

int32_t __wrap_tier_sizes_page_entries(void)
{
    return observed->page_entries;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* ---- the replicas ---- */

static void check_local_start(struct tiered *t, const struct bucket_folder *f,
                              const struct bucket_partition *p, int node, int64_t local_start)
{
    int topic = bucket_history_topic(&t->history, f);

    /* Before a topic is tiered, each replica deletes records by itself. */
    if (f->was_local &&
        (topic < 0 || excused(t->run->sim, EXCUSE_TRIMMED,
                              oracle_is_trimmed(t->run->oracle, topic, p->place.partition))))
        return;
    sim_checked(t->run->sim, "TS3");
    if (local_start > tier_partition_limit(&p->state))
        sim_violation(t->run->sim, "TS3",
                      "%s-%d starts at %" PRId64 " on node %d, and the bucket has [%" PRId64
                      ", %" PRId64 ")",
                      f->topic, p->place.partition, local_start, node, p->state.start_offset,
                      p->state.end_offset);
}

static void check_leader(struct tiered *t, const struct bucket_folder *f,
                         const struct bucket_partition *p, struct replica *r,
                         const struct replica_view *v)
{
    const struct partition_image *now =
        topic_partition(image_topic_by_id(t->history.image, &f->topic_id), p->place.partition);
    int64_t end = p->state.end_offset, high_watermark;
    int32_t epoch;

    if (v->role != PARTITION_LEADER || v->leader_epoch != now->leader_epoch ||
        replica_end_offset(r, -1, REPLICA_END_HIGH_WATERMARK, false, &high_watermark, &epoch) !=
            ERR_NONE)
        return;
    epoch = end > MAX(v->log_start_offset, p->state.start_offset)
                ? log_leader_epoch_at(replica_log(r), end - 1)
                : p->state.end_epoch;
    sim_checked(t->run->sim, "TS5");
    if (v->log_end_offset < tier_partition_limit(&p->state) || epoch != p->state.end_epoch)
        sim_violation(t->run->sim, "TS5",
                      "%s-%d: the leader's log ends at %" PRId64 ", and has epoch %d where the "
                      "bucket's [%" PRId64 ", %" PRId64 ") ends with epoch %d",
                      f->topic, p->place.partition, v->log_end_offset, epoch, p->state.start_offset,
                      end, p->state.end_epoch);
}

/* Only the leader that has applied the retention has all the bytes that it has counted. */
static void check_retained_size(struct tiered *t, const struct bucket_folder *f,
                                const struct bucket_partition *p, struct replica *r,
                                const struct replica_view *v)
{
    int topic = bucket_history_topic(&t->history, f);
    int64_t start = p->state.start_offset;

    if (v->role != PARTITION_LEADER || v->leader_epoch != p->start_epoch || topic < 0 ||
        !oracle_is_shared(t->run->oracle, topic) || f->was_local ||
        !oracle_is_trimmed_by_size(t->run->oracle, topic, p->place.partition, start))
        return;

    int64_t bytes = log_size_bytes(replica_log(r));

    for (const struct record_batch *b = p->batches; b < p->batches + p->batch_count; b++)
        if (record_batch_last_offset(b) >= start && b->base_offset < v->log_start_offset)
            bytes += b->size_bytes;
    sim_checked(t->run->sim, "retention");
    if (bytes < ORACLE_RETENTION_BYTES)
        sim_violation(t->run->sim, "retention",
                      "%s-%d keeps %" PRId64 " bytes from offset %" PRId64
                      " on, and retention.bytes is %d",
                      f->topic, p->place.partition, bytes, start, ORACLE_RETENTION_BYTES);
}

static void look_at_node(struct tiered *t, const struct bucket_folder *f, int node)
{
    const struct machine *m = run_machine(t->run, node);

    if (machine_node(m) == NULL || !machine_is_ready(m) || !machine_is_quiet(m) ||
        (t->is_current != NULL && !t->is_current(t->ctx, node)))
        return;
    tiered_check_findings(t, f, node);
    for (int32_t i = 0; i < f->partition_count; i++) {
        struct replica *r = replica_manager_find(machine_node(m)->replicas, &f->topic_id, i);
        struct replica_view v;

        if (r == NULL)
            continue;
        replica_look(r, &v);
        if (v.offline_reason == NULL) {
            check_local_start(t, f, &f->partitions[i], node, v.log_start_offset);
            check_leader(t, f, &f->partitions[i], r, &v);
            check_retained_size(t, f, &f->partitions[i], r, &v);
        }
        replica_unref(r);
    }
}

static void watch(void *arg)
{
    struct tiered *t = arg;

    for (;; fiber_sleep(t->run->sim, LOOK_NS)) {
        tiered_look_for_restored(t);
        for (int i = 0; i < t->history.folder_count && !t->history.is_recovering; i++)
            for (int node = 1; node <= t->run->node_count; node++)
                if (t->history.folders[i]->is_in_use)
                    look_at_node(t, t->history.folders[i], node);
        for (int i = 0; i < t->history.loan_count; i++)
            for (int node = 1; node <= t->run->node_count; node++)
                if (t->history.loans[i]->is_in_use)
                    look_at_node(t, t->history.loans[i], node);
    }
}

/* ---- the faults of the store ---- */

static enum store_fault draw_fault(const struct tiered *t)
{
    if (!tiered_has(t, TIER_RUN_STORE_FAULTS) ||
        (tiered_has(t, TIER_RUN_LATE_WRITES) && below(t, 3) == 0))
        return STORE_LATENESS;
    return (enum store_fault)(STORE_OUTAGE + below(t, STORE_LATENESS - STORE_OUTAGE));
}

static void strike(struct tiered *t)
{
    struct run *r = t->run;
    enum store_fault fault = draw_fault(t);
    int victim = below(t, 3) == 0 ? 1 + (int)below(t, (uint64_t)r->node_count) : 0;
    uint64_t most_ms = below(t, 4) == 0 ? 10000 : 2500;
    uint64_t until = sim_now(r->sim) + SIM_MS(below(t, most_ms));

    t->is_in_fault = true;
    if (r->faults != NULL)
        faults_disturb_clients(r->faults, true);
    tiered_count(t, store_fault_name(fault));
    sim_store_set_fault(t->store, fault, victim);
    while (t->has_faults && sim_now(r->sim) < until)
        fiber_sleep(r->sim, LOOK_NS);
    sim_store_set_fault(t->store, STORE_NONE, 0);
    if (r->faults != NULL)
        faults_disturb_clients(r->faults, false);
    t->is_in_fault = false;
}

static void run_faults(void *arg)
{
    struct tiered *t = arg;

    for (;;) {
        fiber_sleep(t->run->sim, SIM_MS(1 + below(t, 4000)));
        if (t->has_faults)
            strike(t);
    }
}

void tiered_allow_faults(struct tiered *t, bool on)
{
    bool follows_cuts = on && tiered_has(t, TIER_RUN_STORE_FAULTS);

    t->has_faults = on;
    sim_store_follow_cuts(t->store, follows_cuts ? (uint32_t)below(t, 2u << NODES_MAX) : 0);
    while (!on && t->is_in_fault)
        fiber_sleep(t->run->sim, LOOK_NS);
}

/* ---- the set-up ---- */

struct tiered *tiered_new(struct run *r)
{
    static const char *const retentions_ms[] = {"100", "500", "1500", "3000"};
    static const char *const retentions_bytes[] = {"-2", "-2", "1", "5000"};
    static const int intervals_ms[] = {100, 300, 1000}, delays_ms[] = {0, 1000, 3000, 8000};
    static const size_t block_bytes[] = {512, 2048, 16384, TIER_BLOCK_BYTES};
    static const int32_t page_entries[] = {2, 3, 8, TIER_PAGE_ENTRIES};
    struct tiered *t = xcalloc(1, sizeof *t);

    t->run = r;
    t->restore.topic = -1;
    t->has_small_cache = r->plan.seed % 3 == 0;
    t->block_bytes = block_bytes[r->plan.seed / 3 % ARRAY_COUNT(block_bytes)];
    t->page_entries = page_entries[r->plan.seed / 12 % ARRAY_COUNT(page_entries)];
    t->local_retention_ms = retentions_ms[below(t, ARRAY_COUNT(retentions_ms))];
    t->local_retention_bytes = retentions_bytes[below(t, ARRAY_COUNT(retentions_bytes))];
    /* A small disk must also meet uploaded segments that the local retention would keep. */
    if ((r->plan.faults & 1u << FAULT_RECORDS_FILL) != 0 && r->plan.seed % 2 == 0) {
        t->local_retention_ms = "5000"; /* ORACLE_RETENTION_MS, which it may not exceed */
        t->local_retention_bytes = "-2";
    }
    t->store = sim_store_new(r->sim, &(struct store_observer){on_write_sent, on_write_effect, t});

    int interval_ms = intervals_ms[below(t, ARRAY_COUNT(intervals_ms))];
    int delay_ms = delays_ms[below(t, ARRAY_COUNT(delays_ms))];

    snprintf(t->settings[0], sizeof t->settings[0], "remote.log.manager.task.interval.ms=%d",
             interval_ms);
    snprintf(t->settings[1], sizeof t->settings[1], "remote.log.delete.delay.ms=%d", delay_ms);
    t->history =
        (struct bucket_history){.run = r, .store = t->store, .delete_delay_ns = SIM_MS(delay_ms)};
    sim_count(r->sim, TIER_RUN);
    observed = t;
    return t;
}

static struct object_store *connect_to_store(void *ctx, struct env *env)
{
    return sim_store_connect(((struct tiered *)ctx)->store, env);
}

int tiered_equip(struct tiered *t, struct machine_options *o,
                 const char *out[TIERED_BROKER_SETTINGS_MAX])
{
    if (t == NULL)
        return 0;

    const char *const settings[] = {
        "remote.log.storage.system.enable=true",
        t->has_small_cache ? "remote.log.cache.bytes=1048576" : "remote.log.cache.bytes=268435456",
        "log.retention.check.interval.ms=300", t->settings[0], t->settings[1]};

    _Static_assert(ARRAY_COUNT(settings) == TIERED_BROKER_SETTINGS_MAX, "they fill the array");
    memcpy(out, settings, sizeof settings);
    o->store_new = connect_to_store;
    o->store_ctx = t;
    return TIERED_BROKER_SETTINGS_MAX;
}

int tiered_topic_settings(const struct tiered *t, enum tiered_mode mode,
                          struct topic_setting out[TIERED_TOPIC_SETTINGS_MAX])
{
    bool is_copying = mode == TIERED_COPYING;
    int n = 0;

    out[n++] =
        (struct topic_setting){"remote.storage.enable", mode != TIERED_OFF ? "true" : "false"};
    out[n++] = (struct topic_setting){"remote.log.delete.on.disable",
                                      mode == TIERED_OFF ? "true" : "false"};
    out[n++] =
        (struct topic_setting){"remote.log.copy.disable", mode == TIERED_PAUSED ? "true" : "false"};
    out[n++] =
        (struct topic_setting){"local.retention.ms", is_copying ? t->local_retention_ms : "-2"};
    out[n++] = (struct topic_setting){"local.retention.bytes",
                                      is_copying ? t->local_retention_bytes : "-2"};
    return n;
}

void tiered_begin(struct tiered *t, struct process *driver)
{
    (void)fiber_spawn(driver, "watch of the tiers", watch, t);
    if (tiered_has(t, TIER_RUN_STORE_FAULTS) || tiered_has(t, TIER_RUN_LATE_WRITES))
        (void)fiber_spawn(driver, "faults of the store", run_faults, t);
}
