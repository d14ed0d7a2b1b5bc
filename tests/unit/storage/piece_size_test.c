#include "storage/log/piece_size.h"

#include <stddef.h>
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

#define MS UINT64_C(1000000)

/* The writers share a disk on which a whole piece takes `whole_ms` if it is alone. Returns the
 * fewest halvings that were in use. */
static int write_pieces(struct piece_size *p, int count, uint64_t writers, uint64_t whole_ms)
{
    int fewest = p->halvings;

    for (int i = 0; i < count; i++) {
        piece_size_on_written(p, writers * whole_ms * MS >> p->halvings);
        fewest = p->halvings < fewest ? p->halvings : fewest;
    }
    return fewest;
}

static void more_writers_do_not_bring_large_pieces_back(void **state)
{
    struct piece_size p = {0};

    (void)state;
    (void)write_pieces(&p, 60, 2, 400);
    assert_in_range(p.halvings, 3, 4);
    assert_true(write_pieces(&p, 500, 6, 400) >= 2);
}

static void a_high_latency_gets_large_pieces(void **state)
{
    struct piece_size p = {0};

    (void)state;
    (void)write_pieces(&p, 60, 2, 400);
    for (int i = 0; i < 64; i++)
        piece_size_on_written(&p, 500 * MS);
    assert_in_range(p.halvings, 0, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(more_writers_do_not_bring_large_pieces_back),
        cmocka_unit_test(a_high_latency_gets_large_pieces),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
