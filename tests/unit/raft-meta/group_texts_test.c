/* What a group keeps of its members' subscriptions, and decisions that are stored in parts. */
#include "tests/support/c/meta_fixture.h"

#include "raft-meta/fsm/fsm_group_parts.h"
#include "raft-meta/groups/group_parts.h"
#include "raft-meta/groups/group_texts.h"

#define ID  STR_LIT("g")
#define MIB ((size_t)1 << 20)

/* Version 1, the topics "b" and "a", and three bytes of the member's own. */
static const uint8_t subscription[] = {0, 1, 0, 0, 0, 2, 0, 1, 'b', 0, 1, 'a', 7, 8, 9};

static void apply_in_parts(struct group_table *table, const struct group_changes *c)
{
    struct group_parts p = {0};

    do {
        group_parts_next(&p, &c->change, 1);
        assert_int_equal(group_parts_apply(table, ID, &p.part), ERR_NONE);
    } while (!group_parts_are_sent(&p));
}

static void assert_metadata(const struct classic_protocol *p, struct bytes right)
{
    struct bytes whole;
    struct arena a;

    arena_init(&a, MIB);
    assert_true(protocol_metadata(p, &a, &whole));
    assert_int_equal(whole.len, right.len);
    assert_memory_equal(whole.ptr, right.ptr, (size_t)right.len);
    assert_true(protocol_metadata_eq(p, right));
    arena_deinit(&a);
}

/* Each prefix of a subscription comes back as it was, whether or not it begins with a list. */
static void metadata_survives_both_stored_forms(void **state)
{
    (void)state;
    for (int32_t n = 0; n < 2 * ((int32_t)sizeof subscription + 1); n++) {
        struct classic_protocol said = {STR_LIT("range"), {subscription, n / 2}, NULL};
        const struct classic_protocol *copy, *loaded;
        MetaClassicMember__Protocol **record;
        bool wide = n % 2 == 1, has_list = said.metadata.len >= 12;
        struct group_table table;
        struct group_changes c;
        struct group_texts t;
        size_t own = 0;

        group_texts_init(&t, wide, 1);
        group_changes_init(&c);
        group_table_init(&table);
        copy = protocols_copy(&t, &said, 1, &own);
        assert_int_equal(copy->topics != NULL, has_list);
        assert_metadata(copy, said.metadata);
        record = protocols_store(&t, copy, 1, &c);
        assert_int_equal(c.change.n_records, wide && has_list);
        for (int k = 0; k < 2; k++)
            group_changes_put_bytes(&c, GROUP_RECORD_CLASSIC, STR_EMPTY, said.metadata);
        apply_in_parts(&table, &c);
        loaded = protocols_load(&t, group_table_find(&table, ID), record, 1);
        assert_metadata(loaded, said.metadata);
        protocols_free(&t, loaded, 1);
        record[0]->topic_list = 99;
        assert_null(protocols_load(&t, group_table_find(&table, ID), record, 1));
        free(record);
        protocols_free(&t, copy, 1);
        assert_int_equal(t.held_bytes, 0);
        group_table_drop(&table);
        group_changes_deinit(&c);
        group_texts_deinit(&t);
    }
}

static void same_names_are_one_list(void **state)
{
    const struct str names[] = {STR_LIT("b"), STR_LIT("a"), STR_LIT("b")};
    struct topic_list *first, *second;
    struct group_texts t;

    (void)state;
    group_texts_init(&t, true, 1);
    first = group_texts_names(&t, names, 3);
    second = group_texts_names(&t, names + 1, 2);
    assert_ptr_equal(first, second);
    assert_int_equal(first->count, 2);
    group_texts_release(&t, first);
    assert_true(group_texts_have_name(&t, STR_LIT("a")));
    group_texts_release(&t, second);
    assert_false(group_texts_have_name(&t, STR_LIT("a")));
    group_texts_deinit(&t);
}

static void each_limit_is_named(void **state)
{
    struct member_size size = {0, 0};
    struct group_texts t;

    (void)state;
    group_texts_init(&t, true, 1);
    assert_null(group_texts_refusal(&t, 0, 3 * MIB));
    assert_non_null(strstr(group_texts_refusal(&t, 0, 3 * MIB + 1), "3 MiB"));
    group_texts_resize(&t, &size, (struct member_size){.said = 512 * MIB, .own = MIB});
    assert_non_null(strstr(group_texts_refusal(&t, 0, 1), "512 MiB"));
    assert_null(group_texts_refusal(&t, 100, 100)); /* a member may join again */
    group_texts_resize(&t, &size, (struct member_size){.said = 256 * MIB, .own = 256 * MIB});
    assert_non_null(strstr(group_texts_refusal(&t, 0, 1), "256 MiB"));
    group_texts_deinit(&t);
}

static bool has(const struct group_table *table, const char *key)
{
    return group_image_record(group_table_find(table, ID), (struct bytes){(const uint8_t *)key, 2})
               .len >= 0;
}

/* The decision removes "ma" and "mb", then stores "mb" and "mc". It does not name "md". */
static void parts_apply_in_order_and_at_once(void **state)
{
    const struct bytes value = {subscription, 1};

    (void)state;
    for (int anew = 0; anew <= 1; anew++) {
        struct group_parts p = {0};
        struct group_table table;
        struct group_changes c;

        group_table_init(&table);
        group_table_put_record(&table, ID, (struct bytes){(const uint8_t *)"ma", 2}, value);
        group_table_put_record(&table, ID, (struct bytes){(const uint8_t *)"md", 2}, value);
        group_changes_init(&c);
        c.change.anew = anew;
        group_changes_remove(&c, GROUP_RECORD_CLASSIC_MEMBER, STR_LIT("a"));
        group_changes_remove(&c, GROUP_RECORD_CLASSIC_MEMBER, STR_LIT("b"));
        group_changes_put_bytes(&c, GROUP_RECORD_CLASSIC_MEMBER, STR_LIT("b"), value);
        group_changes_put_bytes(&c, GROUP_RECORD_CLASSIC_MEMBER, STR_LIT("c"), value);
        for (int part = 1; part <= 4; part++) {
            assert_true(has(&table, "ma") && !has(&table, "mb") && has(&table, "md"));
            group_parts_next(&p, &c.change, 1);
            p.part.part++;
            assert_int_equal(group_parts_apply(&table, ID, &p.part), ERR_INVALID_REQUEST);
            p.part.part--;
            assert_int_equal(group_parts_apply(&table, ID, &p.part), ERR_NONE);
        }
        assert_true(group_parts_are_sent(&p));
        assert_true(!has(&table, "ma") && has(&table, "mb") && has(&table, "mc"));
        assert_int_equal(group_image_record_count(group_table_find(&table, ID)), 3 - anew);
        group_changes_deinit(&c);
        group_table_drop(&table);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(metadata_survives_both_stored_forms),
        cmocka_unit_test(same_names_are_one_list),
        cmocka_unit_test(each_limit_is_named),
        cmocka_unit_test(parts_apply_in_order_and_at_once),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
