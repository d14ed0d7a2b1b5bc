/* Which transactional ids make room for new ones. */
#include "broker/txn/txn_eviction.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "protocol/base/hmap.h"
#include "raft-meta/image/txn_family.h"

#define FLOOD 4000

static void put(struct txn_table *t, const char *id, int64_t update_ms, int32_t serial)
{
    txn_table_put(t, &(struct txn_image){.id = str_from(id),
                                         .producer_id = pmap_count(&t->ids),
                                         .serial = serial,
                                         .update_ms = update_ms});
}

/* The ids of other applications are older than any of the flood. */
static int setup(void **state)
{
    struct txn_table *t = xcalloc(1, sizeof *t);

    put(t, "payments-1", 0, 1);
    put(t, "nightly", 0, 2);
    put(t, "sink-0-99999", 0, 50);
    put(t, "0f3a9c12-aaaa-4bcd-8123-0123456789ab", 0, 50);
    *state = t;
    return 0;
}

static int teardown(void **state)
{
    txn_table_drop(*state);
    free(*state);
    return 0;
}

static void expect_oldest_of_flood(const struct txn_table *t, enum txn_division division)
{
    struct txn_eviction e;
    struct str example;
    int taken = 0;

    assert_true(txn_eviction_choose(t, &e, &example));
    assert_int_equal(e.division, division);
    for (const struct txn_image *x = txn_table_next(t, STR_NULL); x != NULL;
         x = txn_table_next(t, x->id)) {
        if (!txn_eviction_takes(&e, x))
            continue;
        assert_in_range(x->update_ms, 1, FLOOD / 4);
        taken++;
    }
    assert_true(taken > FLOOD / 16);
}

static unsigned random_of(int i, uint64_t seed)
{
    return (unsigned)hash_bytes(seed, &i, sizeof i);
}

static void a_flood_of_numbered_ids_loses_its_oldest(void **state)
{
    char id[64];

    for (int i = 1; i <= FLOOD; i++) {
        (void)snprintf(id, sizeof id, "sink-%d-%d", i % 7, i);
        put(*state, id, i, 1 + i % 2);
    }
    expect_oldest_of_flood(*state, TXN_BY_FAMILY);
}

static void a_flood_of_uuids_loses_its_oldest(void **state)
{
    char id[64];

    for (int i = 1; i <= FLOOD; i++) {
        (void)snprintf(id, sizeof id, "%08x-%04x-4bcd-8123-0000%08x", random_of(i, 1),
                       random_of(i, 2) & 0xffff, random_of(i, 3));
        put(*state, id, i, 2);
    }
    expect_oldest_of_flood(*state, TXN_BY_FAMILY);
}

static void a_flood_of_random_words_is_known_by_its_prefix(void **state)
{
    char id[] = "job-xxxxxxxx";

    for (int i = 1; i <= FLOOD; i++) {
        for (size_t k = 4; k < sizeof id - 1; k++)
            id[k] = (char)('a' + random_of(i, k) % 26);
        put(*state, id, i, 2);
    }
    expect_oldest_of_flood(*state, TXN_BY_PREFIX);
}

static void an_open_transaction_is_never_chosen(void **state)
{
    struct txn_table t = {0};
    struct txn_eviction e;
    struct str example;

    (void)state;
    txn_table_put(&t, &(struct txn_image){.id = STR_LIT("open"), .state = TXN_ONGOING});
    assert_false(txn_eviction_choose(&t, &e, &example));
    txn_table_drop(&t);
}

static bool are_related(const char *a, const char *b)
{
    return txn_family(str_from(a)) == txn_family(str_from(b));
}

static void a_family_ignores_counters_and_random_text(void **state)
{
    (void)state;
    assert_true(are_related("tx0", "tx1234"));
    assert_true(are_related("app-beef-7", "app-x8Kq2mZp-11"));
    assert_false(are_related("orders-1", "clicks-1"));
    assert_false(are_related("app1-0", "job1-0"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_flood_of_numbered_ids_loses_its_oldest),
        TEST(a_flood_of_uuids_loses_its_oldest),
        TEST(a_flood_of_random_words_is_known_by_its_prefix),
        TEST(an_open_transaction_is_never_chosen),
        TEST(a_family_ignores_counters_and_random_text),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
