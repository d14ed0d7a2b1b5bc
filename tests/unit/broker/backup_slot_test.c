/* A node sends one backup of the metadata at a time, and forgets one whose client has gone. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/context/backup_slot.h"
#include "raft-meta/image/image_edit.h"
#include "tests/support/c/test_env.h"

static void an_idle_transfer_ends_and_a_busy_one_does_not(void **state)
{
    struct test_env t;

    (void)state;
    test_env_init(&t);

    struct backup_slot *s = backup_slot_new(&t.env);

    assert_true(backup_slot_hold(s, 0, 7));
    s->image = image_new();
    s->plan = snapshot_plan_new(s->image);
    backup_slot_tick(s, 2 * BACKUP_IDLE_NS); /* a part is being encoded */
    assert_false(backup_slot_hold(s, 7, 7));
    backup_slot_release(s, false, 2 * BACKUP_IDLE_NS);
    backup_slot_tick(s, 3 * BACKUP_IDLE_NS - 1);
    assert_non_null(s->plan);
    assert_false(backup_slot_hold(s, 0, 9));

    backup_slot_tick(s, 3 * BACKUP_IDLE_NS);
    assert_null(s->plan);
    assert_false(backup_slot_hold(s, 7, 7));
    assert_true(backup_slot_hold(s, 0, 9));
    backup_slot_release(s, false, 3 * BACKUP_IDLE_NS);
    backup_slot_free(s);
    test_env_deinit(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_idle_transfer_ends_and_a_busy_one_does_not),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
