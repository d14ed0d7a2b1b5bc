/* tests/sim/checkers/oracle_txn_check.c -- the oracle of transactions against written histories. A
 * legal history passes, and each broken rule is named. */
#include "tests/sim/checkers/oracle_txn.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "protocol/records/record_batch.h"

#define PRODUCER   7
#define TIMEOUT_MS 1000

/* One partition with one replica, and one producer. Each batch has one record. */
struct fixture {
    struct sim *sim;
    struct oracle *records;
    struct group_oracle *groups;
    struct txn_oracle *o;
    struct txn_identity who;
    int32_t sequence;
    uint8_t log[2048];
    size_t log_size;
    int64_t log_end;
    jmp_buf broken;
    char invariant[16];
};

static void on_violation(struct sim *s, void *ctx, const char *invariant, const char *text)
{
    struct fixture *f = ctx;

    (void)s;
    (void)text;
    snprintf(f->invariant, sizeof f->invariant, "%s", invariant);
    longjmp(f->broken, 1);
}

#define assert_breaks(f, number, statement)                                                        \
    do {                                                                                           \
        if (setjmp((f)->broken) == 0) {                                                            \
            statement;                                                                             \
        }                                                                                          \
        assert_string_equal((f)->invariant, number);                                               \
    } while (0)

static int set_up(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    struct uuid id = {{1}};

    f->sim = sim_new(&(struct sim_options){.seed = 1, .on_violation = on_violation, .ctx = f});
    f->records = oracle_new(f->sim, 1);
    oracle_topic_created(f->records, oracle_topic_creating(f->records, "t", 1), 1, &id);
    oracle_replication(f->records, 0, 1, 1);
    f->groups = group_oracle_new(f->sim, false);
    f->o = txn_oracle_new(f->sim, f->records, f->groups);
    f->who = (struct txn_identity){.producer_id = PRODUCER, .timeout_ms = TIMEOUT_MS};
    txn_oracle_epoch(f->o, &f->who);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    sim_free(f->sim);
    free(f);
    return 0;
}

static void do_nothing(void *arg)
{
    (void)arg;
}

static void pass_time(struct fixture *f, uint64_t ns)
{
    sim_at(f->sim, NULL, sim_now(f->sim) + ns, do_nothing, NULL);
    sim_run(f->sim, sim_now(f->sim) + ns);
}

static void append(struct fixture *f, int16_t attributes, struct bytes key, struct bytes value)
{
    struct record_batch_builder b;
    struct iobuf *bytes = NULL;

    record_batch_builder_init(&b, f->log_end++);
    b.attributes = (int16_t)(RECORD_BATCH_TRANSACTIONAL | attributes);
    b.producer_id = PRODUCER;
    b.producer_epoch = 0;
    b.base_sequence = attributes == RECORD_BATCH_CONTROL ? -1 : f->sequence++;
    record_batch_builder_add(&b, 0, key, value, NULL, 0);
    assert_int_equal(record_batch_builder_finish(&b, &bytes), ERR_NONE);
    memcpy(f->log + f->log_size, bytes->ptr, bytes->len);
    f->log_size += bytes->len;
    iobuf_unref(bytes);
    record_batch_builder_deinit(&b);
}

static void write_batch(struct fixture *f, int txn, enum txn_reply reply)
{
    struct oracle_batch b = {.count = 1, .producer_id = PRODUCER, .base_sequence = f->sequence};
    int batch = txn_oracle_batch(f->o, txn, &b, (struct txn_keys){.first = 0});
    const uint8_t key = 0, value[4] = {0, 0, 0, (uint8_t)batch};

    txn_oracle_batch_sent(f->o, batch, reply, f->log_end);
    append(f, 0, (struct bytes){&key, 1}, (struct bytes){value, sizeof value});
}

static void write_marker(struct fixture *f, bool commit, uint8_t serial)
{
    const uint8_t key[4] = {0, 0, 0, commit}, value[6] = {0, 0, 0, 0, 0, serial};

    append(f, RECORD_BATCH_CONTROL, (struct bytes){key, sizeof key},
           (struct bytes){value, sizeof value});
}

static void end(struct fixture *f, int txn, bool commit)
{
    txn_oracle_ending(f->o, txn, commit);
    txn_oracle_ended(f->o, txn, commit, TXN_ACCEPTED);
}

/* A whole transaction of the older protocol with one batch. */
static void transact(struct fixture *f, bool commit, uint8_t serial)
{
    int txn = txn_oracle_begin(f->o, &f->who, false);

    write_batch(f, txn, TXN_ACCEPTED);
    end(f, txn, commit);
    write_marker(f, commit, serial);
}

/* Reads the whole log. `aborted_at` is the first offset of the one listed transaction, or -1. */
static void fetch(struct fixture *f, int64_t aborted_at)
{
    struct oracle_mark m = oracle_mark(f->records, 0, 0, 1);
    struct fetch_response_aborted_transaction aborted = {PRODUCER, aborted_at, NULL};
    struct fetch_response_partition_data d = {
        .high_watermark = f->log_end,
        .last_stable_offset = f->log_end,
        .aborted_transactions = {&aborted, aborted_at >= 0},
        .records = {f->log, (int32_t)f->log_size, NULL},
    };

    txn_oracle_fetched(f->o, &m, 0, true, &d);
}

static void fetch_nothing(struct fixture *f, int64_t start, int64_t stable, int64_t high_watermark)
{
    struct oracle_mark m = oracle_mark(f->records, 0, 0, 1);
    struct fetch_response_partition_data d = {
        .log_start_offset = start, .last_stable_offset = stable, .high_watermark = high_watermark};

    txn_oracle_fetched(f->o, &m, 0, true, &d);
}

static void replay(struct fixture *f, int64_t aborted_at)
{
    txn_oracle_replay_begin(f->o, 0);
    fetch(f, aborted_at);
    txn_oracle_replay_end(f->o, 0, 0, 1);
}

static void a_legal_history_passes(void **state)
{
    struct fixture *f = *state;

    transact(f, true, 1);
    transact(f, false, 2);
    transact(f, true, 3);
    assert_breaks(f, "", replay(f, 2));
}

static void an_aborted_record_is_not_delivered(void **state)
{
    transact(*state, false, 1);
    assert_breaks((struct fixture *)*state, "TX1", fetch(*state, -1));
}

static void a_committed_record_is_not_skipped(void **state)
{
    transact(*state, true, 1);
    assert_breaks((struct fixture *)*state, "TX1", fetch(*state, 0));
}

/* A batch without a response may join the next transaction, but only in the older protocol. */
static void write_stray(struct fixture *f, bool v2)
{
    int txn = txn_oracle_begin(f->o, &f->who, v2);

    write_marker(f, false, 1);
    write_batch(f, txn, TXN_UNANSWERED);
    end(f, txn, false);
    transact(f, true, 2);
}

static void a_stray_batch_is_excused(void **state)
{
    write_stray(*state, false);
    assert_breaks((struct fixture *)*state, "", replay(*state, -1));
}

static void the_newer_protocol_has_no_stray_batches(void **state)
{
    write_stray(*state, true);
    assert_breaks((struct fixture *)*state, "TX1", replay(*state, -1));
}

static void the_stable_offset_is_not_below_the_log_start(void **state)
{
    assert_breaks((struct fixture *)*state, "TX2", fetch_nothing(*state, 5, 4, 9));
}

static void the_stable_offset_waits_for_a_replicated_marker(void **state)
{
    struct fixture *f = *state;

    transact(f, true, 1);
    fetch_nothing(f, 0, 1, 1);
    assert_breaks(f, "TX2", replay(f, -1));
}

static void no_transaction_is_listed_beyond_the_response(void **state)
{
    struct fixture *f = *state;

    transact(f, true, 1);
    fetch(f, 2);
    transact(f, false, 2);
    assert_breaks(f, "TX3", replay(f, 2));
}

static void a_serial_has_one_marker(void **state)
{
    transact(*state, true, 1);
    write_marker(*state, true, 1);
    assert_breaks((struct fixture *)*state, "TX4", replay(*state, -1));
}

static void a_transaction_is_not_torn(void **state)
{
    struct fixture *f = *state;
    int txn = txn_oracle_begin(f->o, &f->who, false);

    write_batch(f, txn, TXN_ACCEPTED);
    write_marker(f, true, 1);
    write_batch(f, txn, TXN_ACCEPTED);
    write_marker(f, true, 2);
    end(f, txn, true);
    assert_breaks(f, "TX4", replay(f, -1));
}

static void every_batch_has_a_marker(void **state)
{
    struct fixture *f = *state;
    int txn = txn_oracle_begin(f->o, &f->who, false);

    write_batch(f, txn, TXN_ACCEPTED);
    end(f, txn, true);
    assert_breaks(f, "TX5", replay(f, -1));
}

static void a_decided_transaction_does_not_hold_readers(void **state)
{
    struct fixture *f = *state;

    transact(f, true, 1);
    fetch_nothing(f, 0, 0, 1);
    pass_time(f, SIM_S(11));
    assert_breaks(f, "TX5", fetch_nothing(f, 0, 0, 1));
}

static void a_producer_is_not_fenced_before_its_timeout(void **state)
{
    struct fixture *f = *state;
    int early = txn_oracle_begin(f->o, &f->who, true), late;

    pass_time(f, SIM_MS(TIMEOUT_MS));
    late = txn_oracle_begin(f->o, &f->who, true);
    assert_breaks(f, "", txn_oracle_fenced(f->o, early, "EndTxn", "PRODUCER_FENCED"));
    assert_breaks(f, "TX6", txn_oracle_fenced(f->o, late, "EndTxn", "PRODUCER_FENCED"));
}

static void a_fenced_producer_commits_nothing(void **state)
{
    struct fixture *f = *state;
    int txn = txn_oracle_begin(f->o, &f->who, false);

    txn_oracle_epoch(
        f->o, &(struct txn_identity){.instance = 1, .producer_id = PRODUCER, .producer_epoch = 1});
    assert_breaks(f, "TX1", end(f, txn, true));
}

static void compaction_keeps_the_last_committed_value(void **state)
{
    struct fixture *f = *state;
    size_t kept;

    txn_oracle_compacted(f->o, 0);
    transact(f, true, 1);
    kept = f->log_size;
    transact(f, true, 2);
    assert_breaks(f, "", replay(f, -1));
    f->log_size = kept;
    assert_breaks(f, "TX7", replay(f, -1));
}

static int64_t store_offset(struct fixture *f, int txn)
{
    int64_t offset = group_oracle_committing(f->groups, 0, 0, 0, 0, -1);

    txn_oracle_offset(f->o, txn, offset);
    txn_oracle_offset_sent(f->o, offset, TXN_ACCEPTED);
    pass_time(f, SIM_MS(1));
    return offset;
}

static void a_pending_offset_is_not_fetched(void **state)
{
    struct fixture *f = *state;
    int64_t offset = store_offset(f, txn_oracle_begin(f->o, &f->who, true));

    assert_breaks(f, "TX1", txn_oracle_offset_fetched(f->o, offset));
}

static void a_pending_offset_is_not_stable(void **state)
{
    struct fixture *f = *state;
    int txn = txn_oracle_begin(f->o, &f->who, true);

    (void)store_offset(f, txn);
    group_oracle_fetched_stable(f->groups, 0, 0, 0, sim_now(f->sim), -1);
    assert_breaks(f, "P7", end(f, txn, true));
}

static void a_transaction_does_not_rewind_a_later_commit(void **state)
{
    struct fixture *f = *state;
    int txn = txn_oracle_begin(f->o, &f->who, true);
    int64_t pending = store_offset(f, txn);

    group_oracle_committed(f->groups, group_oracle_committing(f->groups, 0, 0, 0, 0, -1),
                           GROUP_COMMITTED);
    end(f, txn, true);
    pass_time(f, SIM_MS(1));
    assert_breaks(f, "P6", group_oracle_fetched(f->groups, 0, 0, 0, sim_now(f->sim), pending));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(a_legal_history_passes),
        TEST(an_aborted_record_is_not_delivered),
        TEST(a_committed_record_is_not_skipped),
        TEST(a_stray_batch_is_excused),
        TEST(the_newer_protocol_has_no_stray_batches),
        TEST(the_stable_offset_is_not_below_the_log_start),
        TEST(the_stable_offset_waits_for_a_replicated_marker),
        TEST(no_transaction_is_listed_beyond_the_response),
        TEST(a_serial_has_one_marker),
        TEST(a_transaction_is_not_torn),
        TEST(every_batch_has_a_marker),
        TEST(a_decided_transaction_does_not_hold_readers),
        TEST(a_producer_is_not_fenced_before_its_timeout),
        TEST(a_fenced_producer_commits_nothing),
        TEST(compaction_keeps_the_last_committed_value),
        TEST(a_pending_offset_is_not_fetched),
        TEST(a_pending_offset_is_not_stable),
        TEST(a_transaction_does_not_rewind_a_later_commit),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
