/* Which quota applies to a client, and the buckets' invariants QB1 to QB4. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/security/quota_buckets.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/image/image_edit.h"
#include "tests/support/c/test_env.h"

#define SECOND UINT64_C(1000000000)

/* "-" leaves the part out, and NULL is the default. */
static struct quota_entity entity(const char *user, const char *client_id)
{
    return (struct quota_entity){
        .has = {user == NULL || user[0] != '-', client_id == NULL || client_id[0] != '-'},
        .name = {str_from(user), str_from(client_id)}};
}

static void put(struct image *i, struct quota_entity e, enum quota_type type, int limit)
{
    struct quota_resource_name name;
    char text[16];

    (void)snprintf(text, sizeof text, "%d", limit);
    image_put_config(i, CONFIG_QUOTA, quota_entity_encode(&e, &name), str_from(quota_keys[type]),
                     str_from(text));
}

static struct image *empty_image(void)
{
    struct image *base = image_new(), *i = image_edit(base);

    image_unref(base);
    return i;
}

/* Every subset of the eight entities that can apply to a client. */
static void the_most_specific_entity_wins(void **state)
{
    const struct quota_entity order[] = {
        entity("alice", "app"), entity("alice", NULL), entity("alice", "-"), entity(NULL, "app"),
        entity(NULL, NULL),     entity(NULL, "-"),     entity("-", "app"),   entity("-", NULL)};

    (void)state;
    for (unsigned subset = 1; subset < 256; subset++) {
        struct image *i = empty_image();
        struct quota found[QUOTA_CLIENT_TYPES];
        int first = __builtin_ctz(subset);

        assert_false(quota_exists_any(i));
        for (int k = 0; k < 8; k++)
            if (subset & (1u << k))
                put(i, order[k], QUOTA_PRODUCE, 100 + k);
        put(i, entity("alic", "eapp"), QUOTA_PRODUCE, 1);
        put(i, entity("-", NULL), QUOTA_FETCH, 7);
        quota_of_client(i, STR_LIT("alice"), STR_LIT("app"), found);
        assert_int_equal(found[QUOTA_PRODUCE].limit, 100 + first);
        assert_int_equal(found[QUOTA_PRODUCE].by_user, order[first].has[QUOTA_USER]);
        assert_int_equal(found[QUOTA_PRODUCE].by_client_id, order[first].has[QUOTA_CLIENT_ID]);
        assert_int_equal(found[QUOTA_FETCH].limit, 7);
        assert_int_equal(found[QUOTA_REQUEST].limit, 0);
        image_unref(i);
    }
}

static void a_long_client_id_does_not_escape_the_default(void **state)
{
    struct image *i = empty_image();
    struct quota found[QUOTA_CLIENT_TYPES];
    char id[30000];

    (void)state;
    memset(id, 'x', sizeof id);
    put(i, entity("-", NULL), QUOTA_PRODUCE, 5);
    quota_of_client(i, STR_LIT("alice"), (struct str){id, sizeof id}, found);
    assert_int_equal(found[QUOTA_PRODUCE].limit, 5);
    image_unref(i);
}

static void quotas_need_the_security_level(void **state)
{
    MetaSetConfigs__Resource resource = META_SET_CONFIGS__RESOURCE__INIT, *resources = &resource;
    MetaSetConfigs set = META_SET_CONFIGS__INIT;
    MetaCommand command = META_COMMAND__INIT;

    (void)state;
    set.n_resources = 1;
    set.resources = &resources;
    command.body_case = META_COMMAND__BODY_SET_CONFIGS;
    command.set_configs = &set;
    resource.type = CONFIG_TOPIC;
    assert_int_equal(command_level(&command), FIRST_LEVEL);
    resource.type = CONFIG_QUOTA;
    assert_int_equal(command_level(&command), SECURITY_LEVEL);
}

static const struct quota_rate rate = {.per_second = 1000, .initial = 1000, .capacity = 10000};

static uint64_t charge(struct quota_buckets *all, const char *client, double amount,
                       uint64_t now_ns)
{
    struct quota_bucket *b = quota_bucket_acquire(all, QUOTA_PRODUCE, STR_NULL, str_from(client));
    uint64_t wait_ns = quota_bucket_charge(b, &rate, amount, now_ns);

    quota_bucket_release(b);
    return wait_ns;
}

static void a_client_that_waits_as_told_gets_its_quota(void **state)
{
    struct test_env t;
    uint64_t now_ns = SECOND;

    (void)state;
    test_env_init(&t);

    struct quota_buckets *all = quota_buckets_new(&t.env);

    for (int i = 0; i < 1010; i++)
        now_ns += charge(all, "app", 100, now_ns);
    assert_int_equal((now_ns + 1000) / 1000000, 101000); /* 1 s of credit, and 100 s */
    assert_int_equal(charge(all, "other", 1000, now_ns), 0);
    now_ns += 3600 * SECOND;
    assert_int_equal(charge(all, "app", 10000, now_ns), 0);
    assert_int_equal(charge(all, "app", 500, now_ns) / 1000000, 500);
    quota_buckets_free(all);
    test_env_deinit(&t);
}

static void a_lowered_quota_gives_no_burst(void **state)
{
    const struct quota_rate high = {.per_second = 1e9, .initial = 1e9, .capacity = 1e10};
    struct test_env t;

    (void)state;
    test_env_init(&t);

    struct quota_buckets *all = quota_buckets_new(&t.env);
    struct quota_bucket *b = quota_bucket_acquire(all, QUOTA_PRODUCE, STR_NULL, STR_LIT("app"));

    assert_int_equal(quota_bucket_charge(b, &high, 1e6, SECOND), 0);
    assert_int_equal(quota_bucket_charge(b, &rate, 1500, SECOND) / 1000000, 500);
    quota_bucket_release(b);
    quota_buckets_free(all);
    test_env_deinit(&t);
}

/* QB4. Each round tries a new connection. Returns what those got, in units of 1000. */
static int enter_every_second(struct quota_bucket *b, int seconds, uint64_t *now_ns)
{
    int served = 0;

    for (int i = 0; i < seconds; i++, *now_ns += SECOND)
        served += quota_bucket_enter(b, &rate, 5000, 10 * SECOND, *now_ns) <= 10 * SECOND ? 5 : 0;
    return served;
}

static void new_connections_keep_to_the_quota_and_are_not_locked_out(void **state)
{
    struct test_env t;
    uint64_t now_ns = SECOND;

    (void)state;
    test_env_init(&t);

    struct quota_buckets *all = quota_buckets_new(&t.env);
    struct quota_bucket *b = quota_bucket_acquire(all, QUOTA_PRODUCE, STR_NULL, STR_LIT("job"));

    assert_in_range(enter_every_second(b, 1000, &now_ns), 1000, 1020);
    assert_true(quota_bucket_charge(b, &rate, 1e7, now_ns) > 10000 * SECOND); /* another producer */
    assert_in_range(enter_every_second(b, 1000, &now_ns), 490, 510);
    quota_bucket_release(b);
    quota_buckets_free(all);
    test_env_deinit(&t);
}

static void idle_buckets_and_series_are_bounded(void **state)
{
    struct test_env t;
    char name[300];
    size_t size;
    int series = 0;

    (void)state;
    test_env_init(&t);

    struct quota_buckets *all = quota_buckets_new(&t.env);
    struct metrics *m = metrics_new(&t.env);
    struct quota_bucket *used = quota_bucket_acquire(all, QUOTA_PRODUCE, STR_NULL, STR_LIT("used"));

    quota_buckets_register_metrics(all, m);
    assert_true(charge(all, "used", 2000, SECOND) > 0 && charge(all, "idle", 2000, SECOND) > 0);
    for (int i = 0; i < QUOTA_IDLE_BUCKETS_MAX; i++) {
        (void)snprintf(name, sizeof name, "%290d", i);
        assert_true(charge(all, name, 2000, SECOND) > 0);
    }
    assert_true(charge(all, "used", 0, SECOND) > 0);
    assert_int_equal(charge(all, "idle", 0, SECOND), 0);

    char *text = metrics_scrape(m, &size);

    for (const char *at = text;
         (at = memmem(at + 1, size - (size_t)(at + 1 - text), "by=\"client-id\"", 14)) != NULL;)
        series++;
    assert_int_equal(series, QUOTA_SERIES_MAX);
    free(text);
    quota_bucket_release(used);
    metrics_free(m);
    quota_buckets_free(all);
    test_env_deinit(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_most_specific_entity_wins),
        cmocka_unit_test(a_long_client_id_does_not_escape_the_default),
        cmocka_unit_test(quotas_need_the_security_level),
        cmocka_unit_test(a_client_that_waits_as_told_gets_its_quota),
        cmocka_unit_test(a_lowered_quota_gives_no_burst),
        cmocka_unit_test(new_connections_keep_to_the_quota_and_are_not_locked_out),
        cmocka_unit_test(idle_buckets_and_series_are_bounded),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
