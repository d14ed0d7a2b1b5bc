/* An observer's snapshot in pieces, and the entries that wait for it. */
#include "raft-meta/quorum/feed_download.h"

#include "tests/support/c/meta_fixture.h"

static void entries_wait_for_the_snapshot(void **state)
{
    struct meta *m = meta_new(3);
    size_t size;
    uint8_t *bytes = flat(m->image, &size);
    struct feed_download d;
    struct image *image = NULL;
    struct errmsg why;
    (void)state;

    feed_download_init(&d);
    feed_download_reset(&d, m->index);
    for (size_t at = 0; at < size; at++) {
        struct bytes piece = {bytes + at, 1};

        feed_download_add_entry(&d, at % 2 == 0 ? piece : BYTES_NULL);
        assert_null(feed_download_take_entry(&d));
        assert_null(image);
        assert_true(feed_download_expects(&d, (int64_t)size, (int64_t)at, piece));
        assert_int_equal(feed_download_add_piece(&d, size, piece, &image, &why), ERR_NONE);
    }
    assert_int_equal(snapshot_digest(image), snapshot_digest(m->image));
    for (size_t at = 0; at < size; at++) {
        assert_true(feed_download_is_active(&d));

        struct feed_entry *e = feed_download_take_entry(&d);

        assert_int_equal(e->index, m->index + 1 + at);
        assert_true(at % 2 == 0 ? e->size == 1 && e->bytes[0] == bytes[at] : e->size == -1);
        free(e);
    }
    assert_false(feed_download_is_active(&d));
    assert_int_equal(d.backlog_bytes, 0);
    image_unref(image);
    free(bytes);
    meta_free(m);
}

static void pieces_that_do_not_fit_are_refused(void **state)
{
    static const uint8_t zeros[100];
    struct bytes piece = {zeros, 10};
    struct feed_download d;
    struct image *image;
    struct errmsg why;
    (void)state;

    feed_download_init(&d);
    assert_false(feed_download_expects(&d, 100, 0, piece));
    feed_download_reset(&d, 7);
    assert_false(feed_download_expects(&d, INT64_MIN, 0, piece));
    assert_false(feed_download_expects(&d, SNAPSHOT_BYTES_MAX + 1, 0, piece));
    assert_false(feed_download_expects(&d, 100, 0, BYTES_NULL));
    assert_int_equal(feed_download_add_piece(&d, 100, piece, &image, &why), ERR_NONE);
    assert_false(feed_download_expects(&d, 100, 0, piece));
    assert_false(feed_download_expects(&d, 100, 11, piece));
    assert_false(feed_download_expects(&d, 101, 10, piece));
    assert_false(feed_download_expects(&d, 100, 10, (struct bytes){zeros, 91}));
    feed_download_add_entry(&d, piece);
    assert_int_equal(feed_download_add_piece(&d, 100, (struct bytes){zeros, 90}, &image, &why),
                     ERR_CORRUPT);
    assert_false(feed_download_is_active(&d));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(entries_wait_for_the_snapshot),
        cmocka_unit_test(pieces_that_do_not_fit_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
