/* What a broker makes of the settings in a controller's registration. */
#include "broker/config/config_controller.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "broker/config/config_authorizer.h"
#include "broker/config/config_keys.h"
#include "raft-meta/image/image_edit.h"

static struct config *load(const char *setting)
{
    const struct config_arguments a = {.override_count = 1, .overrides = &setting};
    struct config *c = NULL;
    struct errmsg why;

    assert_int_equal(config_load(&a, &c, &why), ERR_NONE);
    return c;
}

static struct image *with_controller(const char *setting)
{
    struct broker_feature feature = {.name = str_from(setting)};
    struct image *i = image_new();

    image_put_broker(
        i, &(struct broker_image){
               .id = 9, .controller_only = true, .features = &feature, .feature_count = 1});
    return i;
}

static void only_a_valid_value_is_inherited(void **state)
{
    static const char *const settings[] = {
        CONTROLLER_SETTING_PREFIX "num.partitions=6",
        CONTROLLER_SETTING_PREFIX "num.partitions=0",
        CONTROLLER_SETTING_PREFIX "num.partitions=4294967302",
        CONTROLLER_SETTING_PREFIX "num.partitions=",
        CONTROLLER_SETTING_PREFIX "num.partitions",
        CONTROLLER_SETTING_PREFIX "num.partitions.max=6",
    };
    struct config *c = load("process.roles=broker");

    (void)state;
    for (size_t n = 0; n < ARRAY_COUNT(settings); n++) {
        struct image *i = with_controller(settings[n]);

        assert_int_equal(config_controller_partitions(c, i), n == 0 ? 6 : 1);
        image_unref(i);
    }
    config_free(c);
}

static void an_authorizer_is_named_and_not_inherited(void **state)
{
    struct config *c = load("process.roles=broker");
    struct image *i = with_controller(CONTROLLER_SETTING_PREFIX
                                      "authorizer.class.name=" CONFIG_STANDARD_AUTHORIZER);
    struct errmsg conflict;
    int at = 0;

    (void)state;
    assert_true(str_is_null(config_controller_inherited(c, i, "authorizer.class.name")));
    assert_true(config_controller_next_conflict(c, i, &at, &conflict));
    assert_non_null(strstr(conflict.text, "has no authorizer.class.name, but controller 9 has"));
    assert_false(config_controller_next_conflict(c, i, &at, &conflict));
    image_unref(i);
    config_free(c);
}

static void all_keys_fit_into_a_registration(void **state)
{
    struct config *c = load("process.roles=broker,controller");
    char setting[CONTROLLER_SETTING_SIZE];
    int count = 0;

    (void)state;
    c->controller_only = true;
    c->store->values[config_key_index(STR_LIT("authorizer.class.name"))].text =
        CONFIG_STANDARD_AUTHORIZER;
    for (int n = 0; n < config_broker_key_count; n++)
        c->store->values[n].origin = ORIGIN_FILE;
    for (int at = 0; config_controller_next_setting(c, &at, setting); count++)
        assert_true(strlen(setting) < sizeof setting - 1);
    assert_in_range(count, 30, CONTROLLER_SETTINGS_MAX);
    config_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_valid_value_is_inherited),
        cmocka_unit_test(an_authorizer_is_named_and_not_inherited),
        cmocka_unit_test(all_keys_fit_into_a_registration),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
