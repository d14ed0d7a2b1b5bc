#include "storage/log/write_depth.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>

#include <cmocka.h>

#include "protocol/base/check.h"

#define US     UINT64_C(1000)
#define PIECES 40000

/* A piece takes `latency_us`, or longer if the disk, which needs `busy_us` for each, is the limit.
 */
struct disk {
    uint64_t latency_us, busy_us;
    int pieces_by_jobs[WRITE_DEPTH_MAX + 1];
};

static void write_pieces(struct write_depth *d, struct disk *disk, int jobs_max, int count)
{
    for (int i = 0; i < count; i++) {
        int jobs = write_depth_jobs(d);

        assert_in_range(jobs, WRITE_DEPTH_MIN, MIN(jobs_max, WRITE_DEPTH_MAX));
        disk->pieces_by_jobs[jobs]++;
        write_depth_on_written(d, jobs_max, 1 << 20,
                               MAX(disk->latency_us, (uint64_t)jobs * disk->busy_us) * US);
    }
}

/* Whether nine pieces in ten were written with this many jobs. */
static bool settles_at(struct disk disk, int jobs_max, int jobs)
{
    struct write_depth d = {0};

    write_pieces(&d, &disk, jobs_max, PIECES);
    return disk.pieces_by_jobs[jobs] >= PIECES / 10 * 9;
}

static void jobs_are_added_while_the_latency_stays_flat(UNUSED void **state)
{
    assert_true(settles_at((struct disk){.latency_us = 2000, .busy_us = 100}, 99, WRITE_DEPTH_MAX));
    assert_true(settles_at((struct disk){.latency_us = 2000, .busy_us = 100}, 3, 3));
    assert_true(settles_at((struct disk){.latency_us = 2000, .busy_us = 480}, 99, 5));
}

static void a_busy_disk_keeps_two_jobs(UNUSED void **state)
{
    assert_true(settles_at((struct disk){.busy_us = 4000}, 99, WRITE_DEPTH_MIN));
}

static void a_slow_disk_never_gets_a_third_job(UNUSED void **state)
{
    struct disk disk = {.latency_us = 25000};
    struct write_depth d = {0};

    write_pieces(&d, &disk, 99, PIECES);
    assert_int_equal(disk.pieces_by_jobs[WRITE_DEPTH_MIN], PIECES);
}

static void one_slow_piece_ends_the_added_jobs(UNUSED void **state)
{
    struct write_depth d = {0};

    write_pieces(&d, &(struct disk){.latency_us = 2000}, 99, 1000);
    assert_int_equal(write_depth_jobs(&d), WRITE_DEPTH_MAX);
    write_pieces(&d, &(struct disk){.latency_us = 150000}, 99, 1);
    assert_int_equal(write_depth_jobs(&d), WRITE_DEPTH_MIN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(jobs_are_added_while_the_latency_stays_flat),
        cmocka_unit_test(a_busy_disk_keeps_two_jobs),
        cmocka_unit_test(a_slow_disk_never_gets_a_third_job),
        cmocka_unit_test(one_slow_piece_ends_the_added_jobs),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
