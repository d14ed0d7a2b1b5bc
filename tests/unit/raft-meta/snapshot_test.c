/* Snapshots: all of the image and nothing else, equal for equal images, and any damage is found. */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

static struct meta *busy_cluster(void)
{
    struct meta *m = meta_new(3);
    char name[16];

    for (int k = 0; k < 60; k++) {
        MetaCommand *c;

        (void)snprintf(name, sizeof name, "t.%d", k);
        c = create_topic(name, 1 + k, 1 + k % 3);
        c->node = 1;
        c->broker_epoch = image_broker(m->image, 1)->epoch;
        c->lane = 20 + (uint32_t)k % 3;
        c->seq = 1 + (uint64_t)k / 3;
        assert_int_equal(meta_do(m, c), ERR_NONE);
        assert_int_equal(meta_do(m, set_config(CONFIG_TOPIC, name, "retention.ms",
                                               META_SET_CONFIGS__OP__SET, "1000")),
                         ERR_NONE);
    }

    MetaCommand *c = fence(m, 2);

    proto_set_str(&c->fence_broker->cause, STR_LIT("silent"));
    assert_int_equal(meta_do(m, c), ERR_NONE);
    assert_int_equal(meta_do(m, fence(m, 3)), ERR_NONE);
    assert_int_equal(meta_do(m, delete_topic("t.7")), ERR_NONE);
    assert_int_equal(meta_do(m, record_voters(3)), ERR_NONE);
    return m;
}

static void restored_image_is_equal(void **state)
{
    struct meta *m = busy_cluster();
    struct image *restored;
    struct errmsg why;
    size_t size, again_size;
    uint8_t *bytes = flat(m->image, &size), *again;

    (void)state;
    assert_int_equal(snapshot_decode(bytes, size, &restored, &why), ERR_NONE);
    again = flat(restored, &again_size);
    assert_int_equal(again_size, size);
    assert_memory_equal(again, bytes, size);
    assert_true(snapshot_digest(restored) == snapshot_digest(m->image));
    assert_int_equal(image_partition_count(restored), image_partition_count(m->image));
    assert_int_equal(image_index(restored), image_index(m->image));
    assert_int_equal(image_lane(restored, 1, 20)->seq, image_lane(m->image, 1, 20)->seq);
    assert_int_equal(image_voter_count(restored), 3);
    assert_int_equal(image_voter(restored, 2)->port, 9093);
    assert_true(str_eq_lit(image_voter(restored, 2)->host, "host"));
    assert_int_equal(image_next_raft_id(restored), 4);
    /* The restored one goes on like the first one: same commands, same digest. */
    image_unref(m->image);
    m->image = restored;
    assert_int_equal(meta_do(m, unfence(m, 2)), ERR_NONE);
    free(bytes);
    free(again);
    meta_free(m);
}

/* Equal content gives equal bytes, whatever the order in which it came to be. */
static void digest_does_not_depend_on_history(void **state)
{
    struct image *a = image_new(), *b = image_new();
    char key[8];

    (void)state;
    for (int k = 0; k < 100; k++) {
        (void)snprintf(key, sizeof key, "%d", k);
        image_put_config(a, CONFIG_GROUP, str_from(key), STR_LIT("k"), STR_LIT("v"));
        (void)snprintf(key, sizeof key, "%d", 99 - k);
        image_put_config(b, CONFIG_GROUP, str_from(key), STR_LIT("k"), STR_LIT("w"));
        image_put_config(b, CONFIG_GROUP, str_from(key), STR_LIT("k"), STR_LIT("v"));
    }
    assert_true(snapshot_digest(a) == snapshot_digest(b));
    image_put_config(b, CONFIG_GROUP, STR_LIT("7"), STR_LIT("k"), STR_LIT("w"));
    assert_false(snapshot_digest(a) == snapshot_digest(b));
    image_unref(a);
    image_unref(b);
}

/* Each byte matters: any one changed, and any cut, is found. */
static void damage_is_found(void **state)
{
    struct meta *m = meta_new(2);
    struct image *restored;
    struct errmsg why;
    size_t size;
    uint8_t *bytes;

    (void)state;
    assert_int_equal(meta_do(m, create_topic("t", 3, 2)), ERR_NONE);
    bytes = flat(m->image, &size);
    for (size_t at = 0; at < size; at++) {
        bytes[at] ^= 0x10;
        assert_int_not_equal(snapshot_decode(bytes, size, &restored, &why), ERR_NONE);
        bytes[at] ^= 0x10;
        assert_int_not_equal(snapshot_decode(bytes, at, &restored, &why), ERR_NONE);
    }
    assert_int_equal(snapshot_decode(bytes, size, &restored, &why), ERR_NONE);
    image_unref(restored);
    bytes = xrealloc(bytes, size + 1);
    bytes[size] = 0;
    assert_int_not_equal(snapshot_decode(bytes, size + 1, &restored, &why), ERR_NONE);
    free(bytes);
    meta_free(m);
}

static void newer_format_is_refused(void **state)
{
    struct meta *m = meta_new(1);
    struct image *restored;
    struct errmsg why;
    size_t size;
    uint8_t *bytes = flat(m->image, &size);

    (void)state;
    store_be16(bytes + 4, SNAPSHOT_FORMAT + 1);
    assert_int_equal(snapshot_decode(bytes, size, &restored, &why), ERR_UNSUPPORTED_VERSION);
    free(bytes);
    meta_free(m);
}

/* What a cluster of an older level writes, an older software can read. */
static void older_level_has_the_older_format(void **state)
{
    struct meta *m = meta_new(1);
    size_t size;
    uint8_t *bytes = flat(m->image, &size);

    (void)state;
    assert_int_equal(load_be16(bytes + 4), 1);
    free(bytes);
    assert_int_equal(meta_do(m, record_voters(1)), ERR_NONE);
    bytes = flat(m->image, &size);
    assert_int_equal(load_be16(bytes + 4), 2);
    free(bytes);
    meta_free(m);
}

/* What is large is in chunks of 1 MiB. */
static void large_images_are_chunked(void **state)
{
    struct image *i = image_new(), *restored;
    char *value = xcalloc(1, 30001), key[16];
    struct snapshot s;
    struct errmsg why;
    size_t size;
    uint8_t *bytes;

    (void)state;
    memset(value, 'x', 30000);
    for (int k = 0; k < 100; k++) {
        (void)snprintf(key, sizeof key, "%d", k);
        image_put_config(i, CONFIG_GROUP, str_from(key), STR_LIT("k"), str_from(value));
    }
    snapshot_encode(i, &s);
    assert_in_range(s.part_count, 4, 5);
    for (size_t k = 1; k < s.part_count; k++)
        assert_true(s.parts[k].size <= CHUNK_BYTES_MAX);
    snapshot_deinit(&s);
    bytes = flat(i, &size);
    assert_int_equal(snapshot_decode(bytes, size, &restored, &why), ERR_NONE);
    assert_true(snapshot_digest(i) == snapshot_digest(restored));
    image_unref(restored);
    image_unref(i);
    free(bytes);
    free(value);
}

/* No record is too long to be read again: nobody could start from such a snapshot. */
static void the_longest_outcome_is_restored(void **state)
{
    struct image *i = image_new(), *restored;
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);
    size_t size = 20 << 20;
    uint8_t *bytes = xmalloc(size);
    struct errmsg why;

    (void)state;
    memset(bytes, 'x', size);
    proto_set_str(&o->message, (struct str){(const char *)bytes, (int32_t)size});
    free(bytes);
    size = meta_outcome__get_packed_size(o);
    bytes = xmalloc(size);
    (void)meta_outcome__pack(o, bytes);
    image_put_lane(i, &(struct lane_image){.node = 1, .outcome = {bytes, (int32_t)size}});
    free(bytes);
    bytes = flat(i, &size);
    assert_int_equal(snapshot_decode(bytes, size, &restored, &why), ERR_NONE);
    assert_true(snapshot_digest(i) == snapshot_digest(restored));
    image_unref(restored);
    image_unref(i);
    free(bytes);
    meta_outcome__free_unpacked(o, NULL);
}

/* Chunks begin before the groups, between groups, and inside one group's records and offsets. */
static struct image *image_of_many_chunks(void)
{
    static char text[4000];
    struct image *i = image_new();
    struct group_table *t = image_edit_groups(i);
    char name[16] = "";

    memset(text, 'm', sizeof text);
    for (int k = 0; k < 400; k++) {
        (void)snprintf(name, sizeof name, "n%d", k);
        image_put_config(i, CONFIG_GROUP, str_from(name), STR_LIT("k"), (struct str){text, 4000});
        group_table_put_record(t, STR_LIT("g0"), (struct bytes){(uint8_t *)name, 4},
                               (struct bytes){(uint8_t *)text, 4000});
    }
    for (int g = 0; g < 30; g++) {
        (void)snprintf(name, sizeof name, "g%d", g);
        for (int32_t k = 0; k < (g == 7 ? 900 : 20); k++)
            group_table_put_offset(
                t, group_table_make(t, str_from(name)), &(struct topic_partition){.partition = k},
                &(struct committed_offset){.offset = k, .metadata = {text, 4000 - g}});
    }
    return i;
}

static void a_plan_gives_each_part_in_any_order(void **state)
{
    struct image *i = image_of_many_chunks();
    struct snapshot_plan *p = snapshot_plan_new(i);
    struct snapshot whole;

    (void)state;
    snapshot_encode(i, &whole);
    assert_true(whole.part_count > 8);
    assert_int_equal(snapshot_plan_part_count(p), whole.part_count);
    assert_int_equal(snapshot_plan_bytes(p), whole.bytes_total);
    for (size_t k = whole.part_count; k-- > 0;) {
        struct snapshot_part part;

        snapshot_plan_encode_part(p, k, &part);
        assert_int_equal(snapshot_plan_part_size(p, k), whole.parts[k].size);
        assert_int_equal(part.size, whole.parts[k].size);
        assert_true(memcmp(part.bytes, whole.parts[k].bytes, part.size) == 0);
        free(part.bytes);
    }
    snapshot_deinit(&whole);
    snapshot_plan_free(p);
    image_unref(i);
}

static enum err decode_in_pieces(const uint8_t *bytes, size_t size, size_t piece,
                                 enum snapshot_decoding mode, struct image **out)
{
    struct snapshot_decoder *d = snapshot_decoder_new(size, mode);
    enum err e = ERR_NONE;
    struct errmsg why;

    for (size_t at = 0; at < size && e == ERR_NONE; at += piece)
        e = snapshot_decoder_add(d, bytes + at, MIN(piece, size - at), &why);
    if (e == ERR_NONE)
        e = snapshot_decoder_finish(d, out, &why);
    snapshot_decoder_free(d);
    return e;
}

static void pieces_may_end_anywhere(void **state)
{
    static const size_t pieces[] = {7, 4096, CHUNK_BYTES_MAX + 1, 3 * CHUNK_BYTES_MAX};
    struct image *i = image_of_many_chunks(), *restored = NULL;
    size_t size;
    uint8_t *bytes = flat(i, &size);

    (void)state;
    for (size_t k = 0; k < ARRAY_COUNT(pieces); k++) {
        assert_int_equal(decode_in_pieces(bytes, size, pieces[k], SNAPSHOT_BUILD_IMAGE, &restored),
                         ERR_NONE);
        assert_true(snapshot_digest(restored) == snapshot_digest(i));
        image_unref(restored);
    }
    assert_int_equal(decode_in_pieces(bytes, size, 4096, SNAPSHOT_CHECK_HASHES, &restored),
                     ERR_NONE);
    assert_null(restored);
    assert_int_equal(decode_in_pieces(bytes, size - 1, 4096, SNAPSHOT_CHECK_HASHES, &restored),
                     ERR_CORRUPT);
    bytes[size / 2] ^= 1;
    assert_int_equal(decode_in_pieces(bytes, size, 4096, SNAPSHOT_CHECK_HASHES, &restored),
                     ERR_CORRUPT);
    free(bytes);
    image_unref(i);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(restored_image_is_equal),
        cmocka_unit_test(digest_does_not_depend_on_history),
        cmocka_unit_test(damage_is_found),
        cmocka_unit_test(newer_format_is_refused),
        cmocka_unit_test(older_level_has_the_older_format),
        cmocka_unit_test(large_images_are_chunked),
        cmocka_unit_test(the_longest_outcome_is_restored),
        cmocka_unit_test(a_plan_gives_each_part_in_any_order),
        cmocka_unit_test(pieces_may_end_anywhere),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
