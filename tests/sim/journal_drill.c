#include "tests/sim/journal_drill.h"

#include <inttypes.h>

#include "protocol/records/record_batch.h"
#include "storage/journal/journal_format.h"
#include "tests/sim/faults.h"
#include "tests/sim/world/journal_watch.h"

#define TOPIC      "journaled"
#define NODE       1
#define TIMEOUT_MS 3000
#define WITHIN_NS  SIM_S(10)
/* In a frame with one run of one record, so many bytes precede the record's value. */
#define BEFORE_VALUE_BYTES                                                                         \
    (JOURNAL_FRAME_HEADER_BYTES + JOURNAL_ENTRY_HEADER_BYTES + sizeof TOPIC - 1 +                  \
     RECORD_BATCH_HEADER_SIZE + 8)
#define FORGED_BYTES   (FILE_BLOCK_BYTES - BEFORE_VALUE_BYTES + JOURNAL_FRAME_HEADER_BYTES)
#define SMALL_BYTES    100
#define IN_PLACE_BYTES (2 * FILE_BLOCK_BYTES)
#define DELETIONS      10
#define WRAPPING_COUNT 50 /* frames of two blocks, for a journal of 12 extents */

struct drill {
    struct client *client;
    struct run *run;
    int topic;
    int64_t acked_ends[2]; /* by partition */
    bool is_deleting;
};

/* A value of FORGED_BYTES ends with a frame that begins a block, and whose tail voids all runs. */
static struct iobuf *make_batch(struct client *c, size_t value_bytes)
{
    uint8_t value[IN_PLACE_BYTES] = {0};
    const struct journal_frame forged = {2, UINT32_MAX, UINT32_MAX, JOURNAL_FRAME_HEADER_BYTES};
    struct record_batch_builder builder;
    struct iobuf *out = NULL;

    journal_frame_seal(&forged, value + FORGED_BYTES - forged.size);
    record_batch_builder_init(&builder, 0);
    record_batch_builder_add(&builder, client_unix_ms(c), BYTES_NULL,
                             (struct bytes){value, (int32_t)value_bytes}, NULL, 0);
    CHECK(record_batch_builder_finish(&builder, &out) == ERR_NONE);
    record_batch_builder_deinit(&builder);
    return out;
}

/* Returns whether it was acknowledged. */
static bool try_write(struct drill *d, int32_t partition, size_t value_bytes)
{
    struct client *c = d->client;
    struct iobuf *bytes = make_batch(c, value_bytes);
    struct produce_request_partition_produce_data part = {
        .index = partition, .records = {.ptr = iobuf_bytes(bytes), .len = (int32_t)bytes->len}};
    struct produce_request_topic_produce_data topic = {
        .name = STR_LIT(TOPIC),
        .topic_id = *oracle_topic_id(d->run->oracle, d->topic),
        .partition_data = {&part, 1}};
    const struct produce_request q = {.transactional_id = STR_NULL,
                                      .acks = -1,
                                      .timeout_ms = TIMEOUT_MS,
                                      .topic_data = {&topic, 1}};
    const struct produce_response_partition_produce_response *p = NULL;
    void *answer = NULL;

    arena_reset(&c->arena);
    if (client_connect(c, WITHIN_NS) &&
        client_call(c, API_PRODUCE, &q, SIM_MS(TIMEOUT_MS), &answer) == ERR_NONE)
        p = &((struct produce_response *)answer)->responses.v[0].partition_responses.v[0];
    iobuf_unref(bytes);
    if (p == NULL || p->error_code != ERR_NONE)
        return false;
    sim_checked(d->run->sim, "JN1");
    if (p->base_offset < d->acked_ends[partition])
        sim_violation(d->run->sim, "JN1",
                      TOPIC "-%d has lost the acknowledged offsets from %" PRId64 " to %" PRId64,
                      partition, p->base_offset, d->acked_ends[partition] - 1);
    d->acked_ends[partition] = p->base_offset + 1;
    return true;
}

static void await_step(const struct drill *d, uint64_t since_ns, const char *complaint)
{
    if (sim_now(d->run->sim) > since_ns + WITHIN_NS)
        sim_violation(d->run->sim, "JN7", "%s after %" PRIu64 " s", complaint,
                      WITHIN_NS / SIM_S(1));
    fiber_sleep(d->run->sim, SIM_MS(100));
}

static void write_record(struct drill *d, int32_t partition, size_t value_bytes)
{
    for (uint64_t since_ns = sim_now(d->run->sim); !try_write(d, partition, value_bytes);)
        await_step(d, since_ns, "a partition of " TOPIC " still accepts no write");
}

static bool has_runs(const struct drill *d)
{
    return journal_watch_has_runs(machine_journal_watch(run_machine(d->run, NODE)),
                                  oracle_topic_id(d->run->oracle, d->topic), 0);
}

static void enter_journal(struct drill *d)
{
    for (uint64_t since_ns = sim_now(d->run->sim); !has_runs(d);) {
        await_step(d, since_ns, "the small appends of " TOPIC "-0 still do not use the journal");
        write_record(d, 0, SMALL_BYTES);
    }
}

static void cut_power(struct drill *d)
{
    faults_take_down_by(d->run->faults, NODE, FAULT_POWER);
    client_close(d->client);
    faults_bring_back(d->run->faults, NODE);
    write_record(d, 0, SMALL_BYTES);
    write_record(d, 1, SMALL_BYTES);
}

/* The last frame overwrites only the first block of an older one, so a start sees the second. */
static void forge_frames(struct drill *d)
{
    enter_journal(d);
    for (int i = 0; i < WRAPPING_COUNT; i++)
        write_record(d, 0, FORGED_BYTES);
    write_record(d, 0, SMALL_BYTES);
    cut_power(d);
}

static void run_deleter(void *arg)
{
    struct drill *d = arg;
    struct delete_records_request_delete_records_partition part = {.offset = -1};
    struct delete_records_request_delete_records_topic topic = {.name = STR_LIT(TOPIC),
                                                                .partitions = {&part, 1}};
    const struct delete_records_request q = {.topics = {&topic, 1}, .timeout_ms = TIMEOUT_MS};
    struct client c;
    void *answer = NULL;

    client_init(&c, d->run, d->run->driver, CLIENT_NEWEST);
    for (int i = 0; i < DELETIONS; i++) {
        fiber_sleep(d->run->sim, SIM_MS(10) + client_below(&c, SIM_MS(40)));
        if (client_connect(&c, WITHIN_NS))
            (void)!client_call(&c, API_DELETE_RECORDS, &q, SIM_MS(TIMEOUT_MS), &answer);
    }
    client_deinit(&c);
    d->is_deleting = false;
}

/* A deletion up to the high watermark raises the recovery point, but syncs no byte. */
static void delete_beside_appends(struct drill *d)
{
    enter_journal(d);
    d->is_deleting = true;
    (void)fiber_spawn(d->run->driver, "deleter", run_deleter, d);
    while (d->is_deleting)
        write_record(d, 0, SMALL_BYTES);
}

static void fail_pinning_log(struct drill *d)
{
    enter_journal(d);
    faults_fail_syncs(d->run->faults, NODE, TOPIC "-0/");
    if (try_write(d, 0, IN_PLACE_BYTES))
        sim_violation(d->run->sim, "JN1", TOPIC "-0 has acknowledged a write whose sync failed");
    machine_set_disk_fault(run_machine(d->run, NODE),
                           &(struct disk_fault_options){.kind = DISK_FAULT_NONE});
    sim_checked(d->run->sim, "JN7");
    for (uint64_t since_ns = sim_now(d->run->sim); has_runs(d);) {
        write_record(d, 1, SMALL_BYTES);
        await_step(d, since_ns, "the offline log " TOPIC "-0 still holds the journal's tail back");
    }
    cut_power(d);
}

void journal_drill_run(struct client *c)
{
    static const struct topic_setting settings[] = {
        {"flush.messages", "1"}, {"segment.index.bytes", "1048576"}, {"segment.ms", "86400000"}};
    struct drill d = {.client = c,
                      .run = c->run,
                      .topic =
                          workload_create_apart(c, TOPIC, 2, settings, (int)ARRAY_COUNT(settings))};

    faults_disturb(d.run->faults, true);
    forge_frames(&d);
    delete_beside_appends(&d);
    fail_pinning_log(&d);
    faults_disturb(d.run->faults, false);
}
