/* DM6: which replicas leave a log directory that is filling. */
#include "broker/replicas/dir_relief.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static struct relief_dir disk(int file_system, int64_t used)
{
    return (struct relief_dir){{file_system, {.capacity_bytes = 1000, .free_bytes = 1000 - used}},
                               true};
}

static int target_of(struct relief_dir a, struct relief_dir b, int64_t size)
{
    struct relief_dir dirs[] = {a, b};
    struct relief_replica r = {.size_bytes = size};

    dir_relief_plan(dirs, 2, &r, 1);
    return r.target;
}

static void only_a_filling_disk_is_relieved(UNUSED void **state)
{
    assert_int_equal(target_of(disk(0, 800), disk(1, 0), 100), -1);
    assert_int_equal(target_of(disk(0, 801), disk(1, 0), 100), 1);
}

static void a_target_is_another_disk_with_space(UNUSED void **state)
{
    struct relief_dir cordoned = {disk(1, 0).space, false};

    assert_int_equal(target_of(disk(0, 801), disk(1, 600), 100), 1);
    assert_int_equal(target_of(disk(0, 801), disk(1, 601), 100), -1);
    assert_int_equal(target_of(disk(0, 980), disk(1, 750), 50), 1);
    assert_int_equal(target_of(disk(0, 980), disk(1, 751), 50), -1); /* SA2 */
    assert_int_equal(target_of(disk(0, 900), disk(0, 900), 100), -1);
    assert_int_equal(target_of(disk(0, 900), cordoned, 100), -1);
}

/* SA1 */
static void a_relief_takes_the_space_of_disposable_copies_only(UNUSED void **state)
{
    struct relief_dir outdated = disk(1, 900), deleted = disk(1, 900);

    outdated.space.account.disposable_bytes = deleted.space.account.last_copy_bytes = 800;
    assert_int_equal(target_of(disk(0, 900), outdated, 200), 1);
    assert_int_equal(target_of(disk(0, 900), deleted, 200), -1);
    assert_false(dir_relief_is_due(&outdated.space));
}

static void the_closest_size_moves_and_stays(UNUSED void **state)
{
    struct relief_dir dirs[] = {disk(0, 900), disk(1, 100)};
    struct relief_replica v[] = {{.size_bytes = 590}, {.size_bytes = 220}, {.size_bytes = 90}};

    dir_relief_plan(dirs, 2, v, 3);
    assert_true(v[0].target == -1 && v[1].target == 1 && v[2].target == -1);
    v[1].dir = 1;
    dirs[0].is_target = true;
    dir_relief_plan(dirs, 2, v, 3);
    assert_true(v[0].target == -1 && v[1].target == -1 && v[2].target == -1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_filling_disk_is_relieved),
        cmocka_unit_test(a_target_is_another_disk_with_space),
        cmocka_unit_test(a_relief_takes_the_space_of_disposable_copies_only),
        cmocka_unit_test(the_closest_size_moves_and_stays),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
