/* Every metadata command has a row, and no command claims a level that was released without it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/context/features.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/command_table.h"
#include "raft-meta/fsm/maintenance.h"

#define LAST_RELEASED_LEVEL 21

/* The field numbers of the bodies that each released level has brought. A release adds its rows. */
static const struct {
    uint32_t first, last;
    int level;
} released[] = {
    {16, 33, 1},    {34, 34, 2},    {45, 45, 2},    {160, 163, 2},  {96, 96, 3},    {35, 35, 8},
    {128, 129, 9},  {64, 64, 10},   {70, 71, 10},   {192, 192, 12}, {224, 230, 13}, {36, 36, 14},
    {235, 235, 15}, {240, 241, 15}, {100, 102, 17}, {50, 53, 19},   {37, 37, 20},   {62, 62, 20},
    {104, 105, 20}, {44, 44, 21},   {61, 61, 21},
};

/* Returns 0 if no release knows the body. */
static int released_level(uint32_t type)
{
    for (size_t i = 0; i < ARRAY_COUNT(released); i++) {
        if (type >= released[i].first && type <= released[i].last)
            return released[i].level;
    }
    return 0;
}

static void every_body_has_a_row_with_its_level(void **state)
{
    (void)state;
    for (unsigned i = 0; i < meta_command__descriptor.n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &meta_command__descriptor.fields[i];
        const struct command_kind *kind = command_kind(field->id);

        if ((field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) == 0)
            assert_null(kind);
        else if (kind == NULL)
            fail_msg("%s has no row in command_table.c", field->name);
        else if (released_level(field->id) != 0)
            assert_int_equal(kind->level, released_level(field->id));
        else
            assert_in_range(kind->level, LAST_RELEASED_LEVEL + 1, supported_features[0].max);
    }
}

static void an_unknown_body_has_no_row(void **state)
{
    MetaCommand empty = META_COMMAND__INIT;

    (void)state;
    assert_null(command_kind(63));
    assert_string_equal(command_name(UINT16_MAX), "unknown");
    assert_false(command_is_control(&empty));
    assert_int_equal(command_level(&empty), FIRST_LEVEL);
}

static void the_highest_level_of_all_fields_counts(void **state)
{
    char key[] = MAINTENANCE_KEY;
    MetaSetConfigs__Entry entry = META_SET_CONFIGS__ENTRY__INIT, *entries[] = {&entry};
    MetaSetConfigs__Resource quota = META_SET_CONFIGS__RESOURCE__INIT, broker = quota;
    MetaSetConfigs__Resource *resources[] = {&quota, &broker, &quota};
    MetaSetConfigs body = META_SET_CONFIGS__INIT;
    MetaLinkFence fence = META_LINK_FENCE__INIT;
    MetaCommand c = META_COMMAND__INIT;

    (void)state;
    entry.key = key;
    quota.type = CONFIG_QUOTA;
    broker.type = CONFIG_BROKER;
    broker.entries = entries;
    broker.n_entries = 1;
    body.resources = resources;
    c.body_case = META_COMMAND__BODY_SET_CONFIGS;
    c.set_configs = &body;
    assert_int_equal(command_level(&c), FIRST_LEVEL);
    body.n_resources = 1;
    assert_int_equal(command_level(&c), SECURITY_LEVEL);
    body.n_resources = 3;
    assert_int_equal(command_level(&c), MAINTENANCE_LEVEL);
    c.link = &fence;
    assert_int_equal(command_level(&c), LINKS_LEVEL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_body_has_a_row_with_its_level),
        cmocka_unit_test(an_unknown_body_has_no_row),
        cmocka_unit_test(the_highest_level_of_all_fields_counts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
