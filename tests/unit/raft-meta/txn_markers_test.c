/* Due markers and enrolments, against a plain model. Versions of the table share their memory, so
 * each test also checks the versions that it has left behind. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft-meta/image/txn_table.h"

#define PARTITIONS 12
#define PRODUCERS  5
#define DECISIONS  400
#define VERSIONS   4

/* They lie at the edges of chunks, in two topics. */
static struct topic_partition partition_of(int k)
{
    static const int32_t numbers[PARTITIONS / 2] = {0, 3, 15, 16, 255, 256};

    return (struct topic_partition){{{(uint8_t)(1 + k / (PARTITIONS / 2))}},
                                    numbers[k % (PARTITIONS / 2)]};
}

static int64_t producer_id_of(int k)
{
    return (int64_t)k * 15;
}

struct model {
    int8_t producer[PARTITIONS][DECISIONS + 1]; /* of the due marker, from 1; 0: none */
    uint64_t written[PARTITIONS], replicated[PARTITIONS];
};

struct version {
    struct txn_table table;
    struct model model;
};

static int below(uint64_t *seed, int limit)
{
    *seed = *seed * 6364136223846793005u + 1442695040888963407u;
    return (int)((*seed >> 33) % (uint64_t)limit);
}

static uint64_t newest_of(const struct model *m, int k)
{
    uint64_t decision = DECISIONS;

    while (decision > 0 && m->producer[k][decision] == 0)
        decision--;
    return decision;
}

static void decide(struct version *v, int producer, int partition_bits)
{
    struct txn_table *t = &v->table;
    struct txn_image x = {
        .id = STR_LIT("x"), .producer_id = producer_id_of(producer), .state = TXN_ONGOING};
    struct due_marker m = {.decision = ++t->decisions, .producer_id = x.producer_id};

    txn_table_put(t, &x);
    for (int k = 0; k < 2 * PARTITIONS; k++) { /* a second enrolment changes nothing */
        struct topic_partition p = partition_of(k % PARTITIONS);

        if ((partition_bits >> k % PARTITIONS & 1) == 0)
            continue;
        txn_table_enrol_partition(t, txn_table_modify(t, x.id), &p);
        v->model.producer[k % PARTITIONS][m.decision] = (int8_t)(producer + 1);
    }
    txn_table_add_markers(t, txn_table_find(t, x.id), &m);
    x.state = TXN_COMMITTED;
    txn_table_put(t, &x);
}

static void report(struct version *v, int k, struct due_report r)
{
    struct topic_partition p = partition_of(k);
    struct model *m = &v->model;

    txn_table_report(&v->table, &p, r);
    for (uint64_t decision = 0; decision <= r.retired; decision++)
        m->producer[k][decision] = 0;
    m->written[k] = MIN(MAX(m->written[k], r.written), newest_of(m, k));
    m->replicated[k] = MIN(MAX(m->replicated[k], r.replicated), newest_of(m, k));
}

static int32_t check_partition(const struct version *v, int k)
{
    struct topic_partition p = partition_of(k);
    const struct due_markers *d = txn_table_due(&v->table, &p);
    int32_t count = 0;
    uint64_t next = 0;

    for (uint64_t after = DECISIONS; after-- > 0;) {
        const struct due_marker *m = due_markers_next(d, after);

        if (v->model.producer[k][after + 1] != 0) {
            next = after + 1;
            count++;
        }
        CHECK(next == (m != NULL ? m->decision : 0));
        CHECK(m == NULL || m->producer_id == producer_id_of(v->model.producer[k][next] - 1));
        CHECK(due_markers_between(d, after, UINT64_MAX).n == count);
    }
    assert_int_equal(due_markers_count(d), count);
    assert_int_equal(d == NULL, count == 0);
    assert_int_equal(due_markers_written(d), v->model.written[k]);
    assert_int_equal(due_markers_replicated(d), v->model.replicated[k]);
    return count;
}

static void check(const struct version *v)
{
    bool unretired[PRODUCERS + 1] = {0}, unreplicated[PRODUCERS + 1] = {0};
    struct topic_partition at = {.partition = -1};
    int64_t count = 0;

    for (int k = 0; k < PARTITIONS; k++) {
        struct topic_partition p = partition_of(k);

        count += check_partition(v, k);
        if (newest_of(&v->model, k) > 0)
            assert_true(txn_table_due_next(&v->table, &at) && topic_partition_cmp(&at, &p) == 0);
        for (uint64_t decision = 1; decision <= DECISIONS; decision++) {
            unretired[v->model.producer[k][decision]] = true;
            unreplicated[v->model.producer[k][decision]] |= decision > v->model.replicated[k];
        }
    }
    assert_false(txn_table_due_next(&v->table, &at));
    assert_int_equal(v->table.marker_count, count);
    for (int k = 0; k < PRODUCERS; k++) {
        int64_t id = producer_id_of(k);

        assert_int_equal(txn_table_has_unretired(&v->table, id), unretired[k + 1]);
        assert_int_equal(txn_table_has_unreplicated(&v->table, id), unreplicated[k + 1]);
    }
}

static void note_visit(void *ctx, const struct topic_partition *p)
{
    partition_set_add(ctx, p);
}

static void check_decided(const struct txn_table *before, const struct version *v)
{
    struct partition_set visited = {0};
    int32_t count = 0;

    txn_table_each_decided(before, &v->table, note_visit, &visited);
    for (int k = 0; k < PARTITIONS; k++) {
        struct topic_partition p = partition_of(k);
        bool is_new = newest_of(&v->model, k) > before->decisions;

        assert_int_equal(partition_set_has(&visited, &p), is_new);
        count += is_new ? 1 : 0;
    }
    assert_int_equal(visited.n, count);
    partition_set_clear(&visited);
}

static void change(struct version *v, uint64_t *seed, int retire_odds)
{
    int limit = (int)v->table.decisions + 1;

    if (below(seed, 2) == 0 && limit <= DECISIONS)
        decide(v, below(seed, PRODUCERS), below(seed, 1 << PARTITIONS));
    for (int k = 0; k < PARTITIONS; k++) {
        struct due_report r = {0};

        if (below(seed, retire_odds) == 0)
            r.retired = (uint64_t)(limit - 1 - below(seed, MIN(limit, 4)));
        r.written = (uint64_t)below(seed, limit + 1);
        r.replicated = (uint64_t)below(seed, limit + 1);
        if (below(seed, 2) == 0)
            report(v, k, r);
    }
}

/* Two versions may also go on from the same one, as a validation and the next entry do. */
static void every_version_keeps_its_markers(void **state)
{
    (void)state;
    for (uint64_t run = 0; run < 6; run++) {
        struct version versions[VERSIONS] = {0};
        uint64_t seed = run;

        for (int step = 0; step < 500; step++) {
            struct version *from = &versions[below(&seed, 4) > 0 ? 0 : below(&seed, VERSIONS)];
            struct version *to = &versions[below(&seed, VERSIONS)];
            struct version next = {txn_table_share(&from->table), from->model};

            for (int n = below(&seed, 3); n >= 0; n--)
                change(&next, &seed, run % 2 == 0 ? 2 : 40);
            check_decided(&from->table, &next);
            check(to);
            txn_table_drop(&to->table);
            *to = next;
        }
        for (int k = 0; k < VERSIONS; k++) {
            check(&versions[k]);
            txn_table_drop(&versions[k].table);
        }
    }
}

static void count_item(void *ctx, const struct pmap_item *item)
{
    (void)item;
    ++*(int *)ctx;
}

static void a_decision_changes_one_item_for_neighbouring_partitions(void **state)
{
    struct txn_table before = {0};
    int changed = 0;

    (void)state;
    for (struct topic_partition p = {.partition = 0}; p.partition < 10000; p.partition++)
        txn_table_add_marker(&before, &p, &(struct due_marker){.decision = 1});

    struct txn_table after = txn_table_share(&before);

    for (struct topic_partition p = {.partition = 4000}; p.partition < 4010; p.partition++)
        txn_table_add_marker(&after, &p, &(struct due_marker){.decision = 2});
    pmap_each_changed(&before.due, &after.due, count_item, &changed);
    assert_int_equal(changed, 1);
    txn_table_drop(&before);
    txn_table_drop(&after);
}

/* The first marker has a new address if its queue was copied. */
static void no_decision_copies_the_markers_of_most_partitions(void **state)
{
    enum { WIDE = 200 };
    struct txn_table t = {0};

    (void)state;
    for (struct due_marker m = {.decision = 1}; m.decision < 600; m.decision++) {
        struct txn_table before = txn_table_share(&t);
        int copied = 0;

        for (struct topic_partition p = {.partition = 0}; p.partition < WIDE; p.partition++) {
            txn_table_add_marker(&t, &p, &m);
            copied += due_markers_next(txn_table_due(&t, &p), 0) !=
                      due_markers_next(txn_table_due(&before, &p), 0);
        }
        assert_true(m.decision < 100 || copied < WIDE / 5);
        txn_table_drop(&before);
    }
    txn_table_drop(&t);
}

static void a_deleted_topic_leaves_the_other_topics_alone(void **state)
{
    struct version v = {0};
    struct txn_table *t = &v.table;
    struct topic_partition first = partition_of(0);

    (void)state;
    decide(&v, 0, (1 << PARTITIONS) - 1);
    txn_table_put(t, &(struct txn_image){.id = STR_LIT("x"), .state = TXN_ONGOING});
    for (int k = 0; k < PARTITIONS; k++) {
        struct topic_partition p = partition_of(k);

        txn_table_enrol_partition(t, txn_table_modify(t, STR_LIT("x")), &p);
        v.model.producer[k][1] = k < PARTITIONS / 2 ? 0 : 1;
    }

    struct txn_table before = txn_table_share(t);

    txn_table_remove_topic(t, &first.topic);
    check(&v);
    assert_int_equal(before.bytes - t->bytes, PARTITIONS * 144);
    assert_true(txn_has_partition(txn_table_find(&before, STR_LIT("x")), &first));

    const struct txn_image *x = txn_table_find(t, STR_LIT("x"));
    struct txn_walk w = txn_walk_of(x);

    assert_int_equal(txn_partition_count(x), PARTITIONS / 2);
    for (int k = PARTITIONS / 2; k < PARTITIONS; k++) {
        struct topic_partition p = partition_of(k);

        assert_true(txn_walk_next(&w) && topic_partition_cmp(&w.at, &p) == 0);
    }
    assert_false(txn_walk_next(&w));
    txn_table_drop(&before);
    txn_table_drop(t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_version_keeps_its_markers),
        cmocka_unit_test(a_decision_changes_one_item_for_neighbouring_partitions),
        cmocka_unit_test(no_decision_copies_the_markers_of_most_partitions),
        cmocka_unit_test(a_deleted_topic_leaves_the_other_topics_alone),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
