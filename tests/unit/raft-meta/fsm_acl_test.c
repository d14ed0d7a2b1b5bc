/* ACLs in the state machine: creating, deleting by filter, limits, and the snapshot. */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "raft-meta/fsm/fsm_acl.h"
#include "raft-meta/image/acl_table.h"

static int setup(void **state)
{
    *state = meta_new(1);
    return 0;
}

static int teardown(void **state)
{
    meta_free(*state);
    return 0;
}

static struct acl reads(const char *principal, enum acl_pattern pattern, const char *topic)
{
    return (struct acl){ACL_TOPIC,           pattern,     ACL_READ, ACL_ALLOW, str_from(topic),
                        str_from(principal), ACL_WILDCARD};
}

static MetaAcl **list_of(const struct acl *acls, size_t count)
{
    MetaAcl **list = (MetaAcl **)xcalloc(count, sizeof(void *));

    for (size_t i = 0; i < count; i++) {
        MetaAcl *a = list[i] = xmalloc(sizeof *a);
        ProtobufCBinaryData *texts[] = {&a->name, &a->principal, &a->host};

        acl_to_proto(&acls[i], a);
        for (size_t t = 0; t < ARRAY_COUNT(texts); t++)
            *texts[t] = texts[t]->len > 0 ? binary(texts[t]->data, texts[t]->len)
                                          : (ProtobufCBinaryData){0};
    }
    return list;
}

static enum err create_acls(struct meta *m, const struct acl *acls, size_t count)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_CREATE_ACLS);

    c->create_acls = xmalloc(sizeof *c->create_acls);
    meta_create_acls__init(c->create_acls);
    c->create_acls->acls = list_of(acls, count);
    c->create_acls->n_acls = count;
    assert_int_equal(command_level(c), SECURITY_LEVEL);
    return meta_do(m, c);
}

static enum err delete_acls(struct meta *m, const struct acl *filters, size_t count)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_DELETE_ACLS);

    c->delete_acls = xmalloc(sizeof *c->delete_acls);
    meta_delete_acls__init(c->delete_acls);
    c->delete_acls->filters = list_of(filters, count);
    c->delete_acls->n_filters = count;
    assert_int_equal(command_level(c), SECURITY_LEVEL);
    return meta_do(m, c);
}

static int32_t count_of(const struct meta *m)
{
    return acl_table_count(image_acls(m->image));
}

static void each_acl_is_checked_and_stored_once(void **state)
{
    struct meta *m = *state;
    struct acl good = reads("User:a", ACL_LITERAL, "t");
    struct acl acls[] = {good, good, good, good, good, good, good, good, good};

    acls[2].operation = ACL_OPERATION_ANY;
    acls[3].pattern = ACL_PATTERN_MATCH;
    acls[4].resource = ACL_CLUSTER;
    acls[5].name = STR_LIT("t\0u");
    acls[6].principal = STR_LIT("a");
    acls[7].name = STR_NULL;
    acls[8].permission = (enum acl_permission)200;
    assert_int_equal(create_acls(m, acls, ARRAY_COUNT(acls)), ERR_NONE);
    for (size_t i = 0; i < ARRAY_COUNT(acls); i++)
        assert_int_equal(m->outcome->items[i]->error, i < 2 ? ERR_NONE : ERR_INVALID_REQUEST);
    assert_int_equal(count_of(m), 1);
}

static void a_deleted_acl_is_listed_under_every_filter_that_matches(void **state)
{
    struct meta *m = *state;
    const struct acl acls[] = {
        reads("User:a", ACL_LITERAL, "orders"), reads("User:a", ACL_PREFIXED, "ord"),
        reads("User:b", ACL_LITERAL, "*"), reads("User:b", ACL_PREFIXED, "orders-"),
        reads("User:b", ACL_LITERAL, "ord")};
    const struct acl filters[] = {reads(NULL, ACL_PATTERN_MATCH, "orders"),
                                  reads("User:a", ACL_PATTERN_ANY, NULL),
                                  reads("User:b", ACL_LITERAL, ""), reads(NULL, 0, NULL)};

    assert_int_equal(create_acls(m, acls, ARRAY_COUNT(acls)), ERR_NONE);

    struct image *before = image_ref(m->image);

    assert_int_equal(delete_acls(m, filters, ARRAY_COUNT(filters)), ERR_NONE);
    assert_int_equal(m->outcome->items[0]->n_acls, 3);
    assert_int_equal(m->outcome->items[1]->n_acls, 2);
    assert_int_equal(m->outcome->items[2]->n_acls, 0); /* an empty name is not a null one */
    assert_int_equal(m->outcome->items[3]->error, ERR_INVALID_REQUEST);
    assert_int_equal(count_of(m), 2);
    assert_true(acl_table_has(image_acls(m->image), &acls[3]));
    assert_int_equal(acl_table_count(image_acls(before)), 5);
    image_unref(before);
}

/* Puts ACLs into the image until there are `count`, or the table is full. */
static void fill(struct meta *m, int count, int width)
{
    struct image *next = image_edit(m->image);
    char name[ACL_NAME_BYTES_MAX + 1];

    for (int i = 0; i < count; i++) {
        (void)snprintf(name, sizeof name, "User:%0*d", width, i);

        struct acl a = reads(name, ACL_LITERAL, name);

        if (!acl_table_put(image_edit_acls(next), &a))
            break;
    }
    image_set_applied(next, m->index);
    image_unref(m->image);
    m->image = next;
}

static void a_deletion_beyond_a_limit_deletes_nothing(void **state)
{
    struct meta *m = *state;
    struct acl searches[ACL_DELETE_LOOKED_AT_MAX / ACL_DELETE_COUNT_MAX];

    fill(m, ACL_DELETE_COUNT_MAX + 1, 8);
    assert_int_equal(delete_acls(m, &ACL_FILTER_ALL, 1), ERR_INVALID_REQUEST);
    assert_non_null(strstr(meta_message(m), "at most 10000 ACLs"));
    for (size_t i = 0; i < ARRAY_COUNT(searches); i++) {
        searches[i] = ACL_FILTER_ALL;
        searches[i].permission = ACL_DENY;
    }
    assert_int_equal(delete_acls(m, searches, ARRAY_COUNT(searches)), ERR_INVALID_REQUEST);
    assert_non_null(strstr(meta_message(m), "fewer filters"));
    assert_int_equal(count_of(m), ACL_DELETE_COUNT_MAX + 1);
}

static void a_full_table_takes_an_acl_again_after_a_deletion(void **state)
{
    struct meta *m = *state;
    char name[ACL_NAME_BYTES_MAX + 1];

    fill(m, ACL_TABLE_COUNT_MAX, ACL_NAME_BYTES_MAX - 5);
    (void)snprintf(name, sizeof name, "User:%0*d", ACL_NAME_BYTES_MAX - 5, 0);

    struct acl first = reads(name, ACL_LITERAL, name), another = reads(name, ACL_PREFIXED, name);

    assert_int_equal(create_acls(m, &another, 1), ERR_POLICY_VIOLATION);
    assert_int_equal(create_acls(m, &first, 1), ERR_NONE);
    assert_int_equal(delete_acls(m, &first, 1), ERR_NONE);
    assert_int_equal(create_acls(m, &another, 1), ERR_NONE);
}

static void acls_survive_a_snapshot(void **state)
{
    struct meta *m = *state;
    struct acl acls[] = {reads("User:CN=a,O=b", ACL_PREFIXED, "t"),
                         reads("User:b", ACL_LITERAL, "*")};
    uint64_t digest = snapshot_digest(m->image);
    struct image *decoded = NULL;
    struct snapshot s;
    struct errmsg why;
    size_t size = 0;

    acls[1].host = STR_LIT("::1");
    acls[1].permission = ACL_DENY;
    assert_int_equal(create_acls(m, acls, ARRAY_COUNT(acls)), ERR_NONE);
    assert_int_not_equal(snapshot_digest(m->image), digest);
    snapshot_encode(m->image, &s);

    uint8_t *bytes = xmalloc(s.bytes_total);

    for (size_t p = 0; p < s.part_count; size += s.parts[p++].size)
        memcpy(bytes + size, s.parts[p].bytes, s.parts[p].size);
    assert_int_equal(snapshot_decode(bytes, size, &decoded, &why), ERR_NONE);
    assert_int_equal(snapshot_digest(decoded), snapshot_digest(m->image));
    for (size_t i = 0; i < ARRAY_COUNT(acls); i++)
        assert_true(acl_table_has(image_acls(decoded), &acls[i]));
    image_unref(decoded);
    snapshot_deinit(&s);
    free(bytes);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_acl_is_checked_and_stored_once),
        TEST(a_deleted_acl_is_listed_under_every_filter_that_matches),
        TEST(a_deletion_beyond_a_limit_deletes_nothing),
        TEST(a_full_table_takes_an_acl_again_after_a_deletion),
        TEST(acls_survive_a_snapshot),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
