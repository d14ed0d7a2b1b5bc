/* The rules E1 to E4 of election_backoff.h. */
#include "raft-meta/libraft/election_backoff.h"

#include <stddef.h>
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

static struct election_backoff after_terms(uint32_t configured_ms, int terms, bool heard)
{
    struct election_backoff b;

    election_backoff_init(&b, configured_ms);
    for (int i = 0; i < terms; i++) {
        election_backoff_on_term(&b, b.term_began_ms + b.timeout_ms);
        election_backoff_on_stored(&b, 1);
        if (heard)
            election_backoff_on_heard(&b);
    }
    return b;
}

/* E1 */
static void an_established_leader_resets_the_timeout(void **state)
{
    struct election_backoff b = after_terms(500, 5, true);

    (void)state;
    election_backoff_on_established(&b);
    assert_int_equal(b.timeout_ms, 500);
    election_backoff_on_term(&b, b.term_began_ms + b.timeout_ms);
    assert_int_equal(b.timeout_ms, 500);
}

/* E2 */
static void each_failed_term_doubles_the_timeout(void **state)
{
    (void)state;
    assert_int_equal(after_terms(500, 1, true).timeout_ms, 500);
    assert_int_equal(after_terms(500, 2, true).timeout_ms, 1000);
    assert_int_equal(after_terms(500, 5, true).timeout_ms, 8000);
    assert_int_equal(after_terms(500, 100, true).timeout_ms, 32000);
    assert_int_equal(after_terms(INT32_MAX / 4, 100, true).timeout_ms, INT32_MAX / 2);
}

/* E2 */
static void a_short_term_keeps_the_timeout(void **state)
{
    struct election_backoff b = after_terms(500, 2, true);

    (void)state;
    for (int i = 0; i < 10; i++)
        election_backoff_on_term(&b, b.term_began_ms + 999);
    assert_int_equal(b.timeout_ms, 1000);
}

/* E3 */
static void the_timeout_covers_the_syncs_of_a_vote(void **state)
{
    struct election_backoff b = after_terms(500, 0, false);

    (void)state;
    election_backoff_on_term(&b, 0);
    election_backoff_on_stored(&b, 300);
    election_backoff_on_stored(&b, 300);
    assert_int_equal(b.timeout_ms, 1200);
}

/* E4 */
static void an_isolated_or_stalled_voter_backs_off_little(void **state)
{
    struct election_backoff b = after_terms(500, 1, false);

    (void)state;
    assert_int_equal(after_terms(500, 100, false).timeout_ms, 2000);
    election_backoff_on_stored(&b, 60000);
    assert_int_equal(b.timeout_ms, 2000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_established_leader_resets_the_timeout),
        cmocka_unit_test(each_failed_term_doubles_the_timeout),
        cmocka_unit_test(a_short_term_keeps_the_timeout),
        cmocka_unit_test(the_timeout_covers_the_syncs_of_a_vote),
        cmocka_unit_test(an_isolated_or_stalled_voter_backs_off_little),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
