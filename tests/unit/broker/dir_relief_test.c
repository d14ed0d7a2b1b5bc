/* DM6: which replicas leave a log directory that is filling. */
#include "broker/replicas/dir_relief.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static struct relief_dir disk(int file_system, int64_t used)
{
    return (struct relief_dir){{file_system, 1000, used, 60, 940 - used}, true};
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
    assert_int_equal(target_of(disk(0, 799), disk(1, 0), 100), -1);
    assert_int_equal(target_of(disk(0, 800), disk(1, 0), 100), 1);
}

static void a_target_is_another_disk_with_space(UNUSED void **state)
{
    struct relief_dir cordoned = {disk(1, 0).space, false};

    assert_int_equal(target_of(disk(0, 800), disk(1, 600), 100), 1);
    assert_int_equal(target_of(disk(0, 800), disk(1, 601), 100), -1);
    assert_int_equal(target_of(disk(0, 980), disk(1, 830), 50), 1);
    assert_int_equal(target_of(disk(0, 980), disk(1, 831), 50), -1);
    assert_int_equal(target_of(disk(0, 900), disk(0, 900), 100), -1);
    assert_int_equal(target_of(disk(0, 900), cordoned, 100), -1);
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
        cmocka_unit_test(the_closest_size_moves_and_stays),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
