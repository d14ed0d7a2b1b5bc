/* A search in an index finds what a walk over its entries finds, in memory and in the file. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "storage/format/index.h"
#include "tests/support/c/memory_disk.h"

#define BASE 1000

struct fixture {
    struct test_env t;
    struct index x;
    struct index_view v;
};

/* Keys have gaps, and each value occurs twice. In a large index, a search guesses too high a place
 * for a value, and the jump makes it guess too low for a key. */
static struct index_entry entry(uint32_t i)
{
    int64_t jump = i >= 1400 ? 3000 : 0;

    return (struct index_entry){BASE + 3 * (int64_t)i + i % 2 + jump, BASE + 2 * (int64_t)(i / 2)};
}

static void open_index(struct fixture *f, enum index_kind kind, uint32_t stored, uint32_t in_memory)
{
    struct errmsg why;
    struct file *file;

    test_env_init(&f->t);
    memory_disk_init(&f->t);
    index_init(&f->x, kind, BASE);
    for (uint32_t i = 0; i < stored; i++)
        index_append(&f->x, entry(i));
    index_view_take(&f->x, &f->v);
    assert_int_equal(index_store(&f->v, &f->t.env, "/index", &file, &why), ERR_NONE);
    index_stored(&f->x, &f->v, file);
    index_view_drop(&f->v);
    for (uint32_t i = stored; i < stored + in_memory; i++)
        index_append(&f->x, entry(i));
    index_view_take(&f->x, &f->v);
}

static void close_index(struct fixture *f)
{
    index_view_drop(&f->v);
    index_deinit(&f->x);
    memory_disk_deinit(&f->t);
    test_env_deinit(&f->t);
}

static void check_every_search(const struct index_view *v, bool by_key)
{
    uint32_t count = index_view_count(v), above = 0; /* the first entry above `wanted` */

    for (int64_t wanted = BASE - 1; wanted <= (by_key ? entry(count).key : entry(count).value);
         wanted++) {
        struct index_entry e = {0};

        while (above < count && (by_key ? entry(above).key : entry(above).value) <= wanted)
            above++;
        assert_int_equal((by_key ? index_floor_key : index_floor_value)(v, wanted, &e), above > 0);
        if (above > 0) {
            assert_int_equal(e.key, entry(above - 1).key);
            assert_int_equal(e.value, entry(above - 1).value);
        }
    }
}

/* The sizes lie around the 256 entries that a search reads at once. */
static void searches_agree_with_a_walk(void **state)
{
    static const uint32_t stored[] = {0, 1, 2, 255, 256, 257, 513, 514, 1025, 1500};
    static const uint32_t in_memory[] = {0, 1, 2, 3, 16, 17, 100};
    struct fixture f;

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(stored); i++) {
        for (size_t k = 0; k < ARRAY_COUNT(in_memory); k++) {
            open_index(&f, k % 2 == 0 ? INDEX_TIMES : INDEX_OFFSETS, stored[i], in_memory[k]);
            check_every_search(&f.v, true);
            check_every_search(&f.v, false);
            close_index(&f);
        }
    }
}

/* An index is a hint, so a damaged file may give no entry. It never gives one above the key. */
static void damaged_files_give_no_entry_above_the_key(void **state)
{
    static const uint8_t garbage[] = {0x7f, 0xff, 0, 0, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0};
    struct index_entry e;
    struct errmsg why;
    struct fixture f;
    int found = 0;

    (void)state;
    open_index(&f, INDEX_OFFSETS, 1000, 0);
    for (uint64_t at = 0; at < 7900; at += 100)
        assert_int_equal(file_write(f.v.file, at, garbage, sizeof garbage, &why), ERR_NONE);
    assert_int_equal(file_truncate(f.v.file, 6500, &why), ERR_NONE);
    for (int64_t wanted = 0; wanted < entry(1000).key; wanted++) {
        if (index_floor_key(&f.v, wanted, &e)) {
            assert_true(e.key <= wanted);
            found++;
        }
    }
    assert_true(found > 0);
    assert_false(index_floor_key(&f.v, INT64_MAX, &e));
    close_index(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(searches_agree_with_a_walk),
        cmocka_unit_test(damaged_files_give_no_entry_above_the_key),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
