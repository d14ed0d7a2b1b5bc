/* Images: immutable, ordered, shared; and the persistent map under them. */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "raft-meta/image/image_edit.h"
#include "raft-meta/image/pmap.h"
#include "tests/support/c/test_env.h"

/* ---- the map ---- */

struct entry {
    struct pmap_item item;
    char key[48];
    int value;
};

static struct pmap_item *entry_clone(const struct pmap_item *item);

static void entry_free(struct pmap_item *item)
{
    free(item);
}

static const struct pmap_item_type entry_type = {.clone = entry_clone, .free = entry_free};

static struct entry *entry_new(int key, int value)
{
    struct entry *e = xcalloc(1, sizeof *e);

    pmap_item_init(&e->item, &entry_type);
    (void)snprintf(e->key, sizeof e->key, "%08d", key);
    e->item.key = (struct bytes){(uint8_t *)e->key, 8};
    e->value = value;
    return e;
}

static struct pmap_item *entry_clone(const struct pmap_item *item)
{
    const struct entry *from = CONTAINER_OF(item, const struct entry, item);

    return &entry_new(atoi(from->key), from->value)->item;
}

static int value_of(const struct pmap *m, int key)
{
    struct entry *probe = entry_new(key, 0);
    struct pmap_item *item = pmap_find(m, probe->item.key);

    pmap_item_unref(&probe->item);
    return item != NULL ? CONTAINER_OF(item, struct entry, item)->value : -1;
}

static void remove_key(struct pmap *m, int key)
{
    struct entry *probe = entry_new(key, 0);

    assert_true(pmap_remove(m, probe->item.key));
    pmap_item_unref(&probe->item);
}

/* Whatever was done to a map, its items come in order and its old versions stay as they were. */
static void versions_are_independent(void **state)
{
    enum { COUNT = 1000 };
    struct pmap m = {NULL}, old;
    int previous = -1, seen = 0;

    (void)state;
    for (int k = 0; k < COUNT; k++)
        pmap_put(&m, &entry_new((k * 7919) % COUNT, k)->item);
    assert_int_equal(pmap_count(&m), COUNT);
    old = pmap_share(&m);
    for (int k = 0; k < COUNT; k += 2)
        remove_key(&m, k);
    for (int k = 1; k < COUNT; k += 4) {
        struct entry *probe = entry_new(k, 0);
        struct pmap_item *item = pmap_modify(&m, probe->item.key);

        CONTAINER_OF(item, struct entry, item)->value = -7;
        pmap_item_unref(&probe->item);
    }
    assert_int_equal(pmap_count(&m), COUNT / 2);
    assert_int_equal(pmap_count(&old), COUNT);
    for (int k = 0; k < COUNT; k++) {
        assert_int_equal((value_of(&old, k) * 7919) % COUNT, k);
        assert_int_equal(value_of(&m, k) == -1, k % 2 == 0);
        assert_int_equal(value_of(&m, k) == -7, k % 4 == 1);
    }
    for (struct pmap_item *i = pmap_next(&m, BYTES_NULL, false); i != NULL;
         i = pmap_next(&m, i->key, false)) {
        int key = atoi(CONTAINER_OF(i, struct entry, item)->key);

        assert_true(key > previous);
        previous = key;
        seen++;
    }
    assert_int_equal(seen, COUNT / 2);
    pmap_drop(&m);
    pmap_drop(&old);
}

/* Each key is zeros, with at most one other byte. So many keys differ only in their length. */
static void keys_of_any_length_are_in_bytewise_order(void **state)
{
    enum { LENGTH_MAX = 40 };
    struct pmap m = {NULL};
    int count = 0;

    (void)state;
    for (int length = 1; length <= LENGTH_MAX; length++) {
        for (int at = 0; at <= length; at++, count++) {
            struct entry *e = entry_new(0, 0);

            memset(e->key, 0, sizeof e->key);
            e->key[at] = (char)0xf0;
            e->item.key.len = length;
            pmap_put(&m, &e->item);
        }
    }
    assert_int_equal(pmap_count(&m), count);
    for (int32_t rank = 1; rank < count; rank++) {
        struct bytes a = pmap_at(&m, rank - 1)->key, b = pmap_at(&m, rank)->key;
        int order = memcmp(a.ptr, b.ptr, (size_t)MIN(a.len, b.len));

        assert_true(order < 0 || (order == 0 && a.len < b.len));
    }
    pmap_drop(&m);
}

/* ---- images ---- */

/* Who holds an image sees one state for as long as it holds it. */
static void old_images_do_not_change(void **state)
{
    struct meta *m = meta_new(1);
    struct image *before;
    char name[16];

    (void)state;
    for (int k = 0; k < 200; k++) {
        (void)snprintf(name, sizeof name, "t%03d", k);
        assert_int_equal(meta_do(m, create_topic(name, 100, 1)), ERR_NONE);
    }
    before = image_ref(m->image);
    assert_int_equal(meta_do(m, create_partitions("t007", 300)), ERR_NONE);
    assert_int_equal(meta_do(m, delete_topic("t008")), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 1)), ERR_NONE);
    assert_int_equal(image_topic_count(before), 200);
    assert_int_equal(image_partition_count(before), 20000);
    assert_int_equal(image_topic(before, STR_LIT("t007"))->partition_count, 100);
    assert_non_null(image_topic(before, STR_LIT("t008")));
    assert_int_equal(topic_partition(image_topic(before, STR_LIT("t007")), 99)->leader, 1);
    assert_false(image_broker(before, 1)->fenced);
    assert_int_equal(image_topic_count(m->image), 199);
    assert_int_equal(image_partition_count(m->image), 20000 - 100 + 200);
    assert_int_equal(partition_of(m, "t007", 299)->leader, -1);
    image_unref(before);
    meta_free(m);
}

/* Whoever asks for the newest image twice in a turn still holds parts of the first. */
static void images_live_until_the_turn_is_over(void **state)
{
    struct meta *m = meta_new(1);
    struct test_env t;
    struct image_slot slot;
    struct image_cache cache;
    const struct topic_image *topic;

    (void)state;
    test_env_init(&t);
    image_slot_init(&slot, &t.env);
    image_cache_init(&cache, &slot);
    for (int turn = 0; turn < 3; turn++) {
        assert_int_equal(meta_do(m, create_topic("t", 5, 1)), ERR_NONE);
        image_slot_publish(&slot, m->image);
        topic = image_topic(image_cache_get(&cache), STR_LIT("t"));

        struct image_hold *hold = image_cache_hold(&cache, cache.image);

        assert_ptr_equal(image_cache_hold(&cache, cache.image), hold);
        image_hold_release(hold);
        for (int k = 0; k < 20; k++) {
            assert_int_equal(meta_do(m, k % 2 ? create_topic("t", 6, 1) : delete_topic("t")),
                             ERR_NONE);
            image_slot_publish(&slot, m->image);
            assert_ptr_equal(image_cache_get(&cache), m->image);
            assert_int_equal(topic->partition_count, 5);
        }
        assert_int_equal(meta_do(m, delete_topic("t")), ERR_NONE);
        image_cache_turn_over(&cache);
        assert_int_equal(topic->partition_count, 5); /* a hold outlasts the turn */
        image_hold_release(hold);
    }
    image_cache_deinit(&cache);
    image_slot_deinit(&slot);
    test_env_deinit(&t);
    meta_free(m);
}

/* Every iteration is by key. */
static void iteration_is_by_key(void **state)
{
    static const char *const names[] = {"b", "a.b", "a_c", "Z", "a-b", "zz", "aa"};
    static const char *const sorted[] = {"Z", "a-b", "a.b", "a_c", "aa", "b", "zz"};
    struct meta *m = meta_new(3);
    const struct topic_image *t = NULL;
    int n = 0, node = 0;

    (void)state;
    for (size_t k = 0; k < ARRAY_COUNT(names); k++)
        assert_int_equal(meta_do(m, create_topic(names[k], 1, 1)), ERR_NONE);
    while ((t = image_topic_next(m->image, t != NULL ? t->name : STR_NULL)) != NULL)
        assert_true(str_eq_lit(t->name, sorted[n++]));
    assert_int_equal(n, ARRAY_COUNT(sorted));
    for (const struct broker_image *b = image_broker_next(m->image, -1); b != NULL;
         b = image_broker_next(m->image, b->id))
        assert_int_equal(b->id, ++node);
    assert_int_equal(node, 3);
    meta_free(m);
}

static void lookups_of_what_is_not_there(void **state)
{
    struct meta *m = meta_new(1);
    struct uuid id = {{1}};
    struct str value, name = STR_NULL;
    const struct config_entry *entries;
    int32_t count;

    (void)state;
    assert_null(image_topic(m->image, STR_LIT("none")));
    assert_null(image_topic(m->image, STR_NULL));
    assert_null(image_topic_by_id(m->image, &id));
    assert_null(image_topic_next(m->image, STR_NULL));
    assert_null(image_broker(m->image, -1));
    assert_null(image_broker(m->image, 2));
    assert_false(image_config_get(m->image, CONFIG_TOPIC, STR_LIT("t"), STR_LIT("k"), &value));
    assert_false(image_config_entries(m->image, CONFIG_TOPIC, STR_LIT("t"), &entries, &count));
    assert_int_equal(count, 0);
    assert_false(image_config_next(m->image, CONFIG_TOPIC, STR_NULL, &name));
    assert_true(image_config_next(m->image, CONFIG_BROKER, STR_NULL, &name));
    assert_int_equal(name.len, 0); /* the cluster-wide default */
    assert_int_equal(image_feature(m->image, "none"), 0);
    assert_int_equal(meta_do(m, create_topic("t", 2, 1)), ERR_NONE);
    assert_null(topic_partition(image_topic(m->image, STR_LIT("t")), 2));
    assert_null(topic_partition(image_topic(m->image, STR_LIT("t")), -1));
    meta_free(m);
}

/* The entries of a resource are sorted, and one value never disturbs another. */
static void configs_are_sorted(void **state)
{
    struct meta *m = meta_new(1);
    const struct config_entry *entries;
    int32_t count;

    (void)state;
    for (int k = 9; k >= 0; k--) {
        char key[8] = {(char)('a' + (k * 7) % 10)};

        assert_int_equal(
            meta_do(m, set_config(CONFIG_GROUP, "g", key, META_SET_CONFIGS__OP__SET, key)),
            ERR_NONE);
    }
    assert_true(image_config_entries(m->image, CONFIG_GROUP, STR_LIT("g"), &entries, &count));
    assert_int_equal(count, 10);
    for (int32_t k = 0; k < count; k++) {
        assert_int_equal(entries[k].key.ptr[0], 'a' + k);
        assert_true(str_eq(entries[k].key, entries[k].value));
    }
    meta_free(m);
}

static void only_equal_partitions_share_their_state(void **state)
{
    const struct uuid id = {{1}};
    struct uuid directory = {{2}};
    int32_t node = 1;
    struct partition_image p = {.replicas = &node, .replica_count = 1, .directories = &directory};
    struct image *i = image_new();

    (void)state;
    image_put_topic(i, &id, STR_LIT("t"), 1);
    for (int k = 0; k < 3; k++)
        image_add_partition(i, &id, &p);
    directory.b[0] = 3;
    image_put_partition(i, &id, 1, &p);

    const struct topic_image *t = image_topic_by_id(i, &id);

    assert_ptr_equal(topic_partition(t, 0), topic_partition(t, 2));
    assert_int_equal(topic_partition(t, 0)->directories->b[0], 2);
    assert_int_equal(topic_partition(t, 1)->directories->b[0], 3);
    image_unref(i);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(versions_are_independent),
        cmocka_unit_test(keys_of_any_length_are_in_bytewise_order),
        cmocka_unit_test(old_images_do_not_change),
        cmocka_unit_test(images_live_until_the_turn_is_over),
        cmocka_unit_test(only_equal_partitions_share_their_state),
        cmocka_unit_test(iteration_is_by_key),
        cmocka_unit_test(configs_are_sorted),
        cmocka_unit_test(lookups_of_what_is_not_there),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
