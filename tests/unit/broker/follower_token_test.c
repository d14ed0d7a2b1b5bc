/* What a program learns that receives a follower's Fetch in place of the leader. */
#include "broker/replicas/follower_token.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

static const struct broker_image follower = {.incarnation = {{1}}}, leader = {.incarnation = {{2}}},
                                 other = {.incarnation = {{3}}};

static void token_is_valid_at_one_process_only(void **state)
{
    struct uuid token = follower_token(FOLLOWER_TOKEN_BOUND_LEVEL, &follower, &leader);
    struct token_cache cache = {0};

    (void)state;
    assert_true(follower_token_fits(&cache, &token, &follower, &leader));
    assert_false(follower_token_fits(&cache, &token, &follower, &other));
    assert_false(follower_token_fits(&cache, &token, &follower, NULL));
    assert_false(follower_token_fits(&cache, &token, &other, &leader));
    assert_false(follower_token_fits(&cache, &token, &leader, &follower));
}

static void a_cached_token_ends_with_a_restart_of_the_follower(void **state)
{
    struct uuid token = follower_token(FOLLOWER_TOKEN_BOUND_LEVEL, &follower, &leader);
    struct token_cache cache = {0};

    (void)state;
    assert_true(follower_token_fits(&cache, &token, &follower, &leader));
    assert_false(follower_token_fits(&cache, &(struct uuid){{0}}, &follower, &leader));
    assert_false(follower_token_fits(&cache, &token, &other, &leader));
}

static void older_releases_get_and_send_the_incarnation(void **state)
{
    struct uuid token = follower_token(FOLLOWER_TOKEN_BOUND_LEVEL - 1, &follower, &leader);
    struct token_cache cache = {0};

    (void)state;
    assert_true(uuid_eq(&token, &follower.incarnation));
    assert_true(follower_token_fits(&cache, &token, &follower, &leader));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(token_is_valid_at_one_process_only),
        cmocka_unit_test(a_cached_token_ends_with_a_restart_of_the_follower),
        cmocka_unit_test(older_releases_get_and_send_the_incarnation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
