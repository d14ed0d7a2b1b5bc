/* What the image remembers of deleted mirrors and revoked ACLs (Y16 to Y18). */
#include <stdio.h>

#include "raft-meta/image/image_edit.h"
#include "tests/support/c/link_commands.h"

static struct acl acl_named(struct str name)
{
    return (struct acl){ACL_GROUP, ACL_LITERAL,       ACL_READ,    ACL_ALLOW,
                        name,      STR_LIT("User:a"), ACL_WILDCARD};
}

static void apply(struct meta *m, MetaCommand *c)
{
    assert_int_equal(meta_do(m, c), ERR_NONE);
}

/* Older nodes create the mirror again, so below the level all nodes must. */
static void a_deletion_is_stored_from_its_level_on(void **state)
{
    (void)state;
    for (int16_t level = SAFE_LINKS_LEVEL - 1; level <= SAFE_LINKS_LEVEL; level++) {
        struct meta *m = link_meta_new();

        image_put_feature(m->image, STR_LIT("fluxmq.version"), level);
        apply(m, create_mirror(m, "t", 1));
        apply(m, move_mirrors(STEP(FAILOVER), NULL));
        apply(m, delete_topic("t"));
        meta_reload(m);
        assert_int_equal(link_table_is_active(image_links(m->image), link_of(m)),
                         level == SAFE_LINKS_LEVEL);
        assert_int_equal(meta_do(m, create_mirror(m, "t", 1)),
                         level == SAFE_LINKS_LEVEL ? ERR_POLICY_VIOLATION : ERR_NONE);
        meta_free(m);
    }
}

static void a_snapshot_keeps_exclusions_and_revocations(void **state)
{
    struct meta *m = link_meta_new();
    MetaCommand *alter = put_link(LINK_NAME, link_of(m)->revision), *round = link_round(m, "");
    const struct acl a = acl_named(STR_LIT("g"));
    const struct link_deleted_topic t = {.source_topic_id = {{1}},
                                         .name = STR_LIT("t"),
                                         .source_cluster_id = STR_EMPTY,
                                         .cut_sum = 9};

    (void)state;
    image_put_feature(m->image, STR_LIT("fluxmq.version"), SAFE_LINKS_LEVEL);
    alter->put_link->settings->excluded_topics = xstrdup("t");
    alter->put_link->settings->excluded_groups = xstrdup("g");
    round->link_round->source_mirrors_us = 1;
    apply(m, alter);
    apply(m, round);
    link_deletions_put_acl(&image_edit_links(m->image)->deletions, &a, 7);
    link_deletions_put_topic(&image_edit_links(m->image)->deletions, &t);
    meta_reload(m);
    assert_int_equal(link_deletions_topic_next(&image_links(m->image)->deletions, NULL)->cut_sum,
                     9);
    assert_string_equal(link_of(m)->settings.excluded_topics.ptr, "t");
    assert_string_equal(link_of(m)->settings.excluded_groups.ptr, "g");
    assert_true(link_of(m)->source_mirrors_us);
    assert_false(acl_table_has(image_acls(m->image), &a));
    assert_int_equal(acl_table_link(acl_table_get(&image_links(m->image)->deletions.acls, &a)), 7);
    meta_free(m);
}

static bool assert_recent(void *ctx, const struct acl *a)
{
    (void)ctx;
    assert_true(acl_table_link(a) >= LINK_REVOKED_ACLS_MAX / 4);
    return true;
}

static void a_full_list_forgets_its_oldest_quarter(void **state)
{
    struct link_deletions d = {0};

    (void)state;
    for (uint64_t index = 0; index <= LINK_DELETED_TOPICS_MAX; index++) {
        struct link_deleted_topic t = {
            .name = STR_LIT("t"), .source_cluster_id = STR_EMPTY, .index = index};

        memcpy(t.source_topic_id.b, &index, sizeof index);
        link_deletions_put_topic(&d, &t);
    }
    assert_int_equal(pmap_count(&d.topics), LINK_DELETED_TOPICS_MAX / 4 * 3 + 1);
    for (const struct link_deleted_topic *t = NULL; (t = link_deletions_topic_next(&d, t)) != NULL;)
        assert_true(t->index >= LINK_DELETED_TOPICS_MAX / 4);
    for (unsigned index = 0; index <= LINK_REVOKED_ACLS_MAX; index++) {
        char name[16];
        const struct acl a =
            acl_named((struct str){name, snprintf(name, sizeof name, "%u", index)});

        link_deletions_put_acl(&d, &a, index);
    }
    assert_int_equal(acl_table_count(&d.acls), LINK_REVOKED_ACLS_MAX / 4 * 3 + 1);
    acl_table_find(&d.acls, &ACL_FILTER_ALL, assert_recent, NULL);
    link_deletions_drop(&d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_deletion_is_stored_from_its_level_on),
        cmocka_unit_test(a_snapshot_keeps_exclusions_and_revocations),
        cmocka_unit_test(a_full_list_forgets_its_oldest_quarter),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
