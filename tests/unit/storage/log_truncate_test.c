/* Truncation of records that readers were given: it copies no segment, and no reader sees a changed
 * byte (S2, H10). */
#include <linux/magic.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/log/log_internal.h"
#include "tests/support/c/log_fixture.h"

#define BATCHES     400
#define VALUE_BYTES 5000

struct fixture {
    struct log_fixture f;
    struct log_read_result held;
    struct segment_view view;
    int pauses;
};

static struct fixture *fixture_of(struct env *env)
{
    return CONTAINER_OF(env, struct fixture, f.t.env);
}

static void count_pause(struct env *env, uint64_t ns)
{
    (void)ns;
    fixture_of(env)->pauses++;
}

/* For tests that use no socket, so that they also run where pages cannot be detached. */
static enum err detach_nothing(struct env *env, const char *path, uint64_t offset, size_t size,
                               struct errmsg *why)
{
    (void)env, (void)path, (void)offset, (void)size, (void)why;
    return ERR_NONE;
}

static int setup(void **state)
{
    struct fixture *x = xcalloc(1, sizeof *x);

    log_fixture_init(&x->f);
    x->f.config.segment_bytes = 1 << 30;
    x->f.t.disk.pause = count_pause;
    log_fixture_open(&x->f);
    for (int i = 0; i < BATCHES; i++)
        assert_int_equal(log_fixture_append(&x->f, .value_bytes = VALUE_BYTES), ERR_NONE);
    *state = x;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *x = *state;

    ioqueue_deinit(&x->held.data);
    log_fixture_deinit(&x->f);
    free(x);
    return 0;
}

static ino_t inode(struct fixture *x)
{
    char path[1024];
    struct stat st;

    assert_int_equal(stat(log_fixture_path(&x->f, path, "00000000000000000000.log"), &st), 0);
    return st.st_ino;
}

static const struct iobuf *hold(struct fixture *x, int64_t offset, int64_t limit)
{
    struct log_read_options o = {.offset = offset, .offset_limit = limit, .bytes_max = 1 << 20};

    assert_int_equal(log_read(x->f.log, &o, &x->held), ERR_NONE);
    return ioqueue_at(&x->held.data, 0)->buf;
}

static void release(struct fixture *x)
{
    ioqueue_consume(&x->held.data, x->held.data.bytes_total);
}

/* Returns whether the segment kept its file. */
static bool truncates_in_place(struct fixture *x, int64_t offset)
{
    ino_t before = inode(x);

    assert_int_equal(log_truncate(x->f.log, offset), ERR_NONE);
    assert_int_equal(log_end_offset(x->f.log), offset);
    return inode(x) == before;
}

static bool can_detach_pages(struct fixture *x)
{
    struct statfs s;

    assert_int_equal(statfs(x->f.dir, &s), 0);
    return s.f_type == EXT4_SUPER_MAGIC || s.f_type == XFS_SUPER_MAGIC;
}

/* sendfile() leaves the file's own pages in the socket. A plain ftruncate() would fill the page at
 * the new end with zeros, and later appends would overwrite it. */
static void bytes_in_a_socket_survive_a_truncation(void **state)
{
    struct fixture *x = *state;

    for (int round = 0; round < 20; round++) {
        int64_t end = log_end_offset(x->f.log);
        const struct iobuf *b = hold(x, end - 4, INT64_MAX);
        size_t size = b->len, n;
        uint8_t *sent = xmalloc(size), *received = xmalloc(size);
        off_t at = (off_t)b->file_offset;
        int pair[2];

        assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, pair), 0);
        assert_int_equal(file_read(b->file, b->file_offset, sent, size, &n), ERR_NONE);
        assert_int_equal(sendfile(pair[0], b->file->ops->descriptor(b->file), &at, size), size);
        release(x);
        ioqueue_deinit(&x->held.data);

        bool in_place = truncates_in_place(x, end - 3);

        assert_true(in_place || !can_detach_pages(x));
        for (int i = 0; i < 5; i++)
            assert_int_equal(log_fixture_append(&x->f, .value_bytes = 777 + 301 * round,
                                                .leader_epoch = round + 1),
                             ERR_NONE);
        assert_int_equal(recv(pair[1], received, size, MSG_WAITALL), size);
        assert_memory_equal(sent, received, size);
        (void)close(pair[0]);
        (void)close(pair[1]);
        free(sent);
        free(received);
        x->held = (struct log_read_result){.bytes = 0};
    }
    assert_int_equal(x->pauses, 0);
    log_fixture_crash(&x->f);
    log_fixture_open(&x->f);
    assert_int_equal(log_fixture_read(&x->f, 0, INT64_MAX, 1 << 20), BATCHES + 20 * 2);
}

static void send_after_three_pauses(struct env *env, uint64_t ns)
{
    struct fixture *x = fixture_of(env);

    (void)ns;
    assert_true(log_bytes_are_recalled(ioqueue_at(&x->held.data, 0)->buf));
    if (++x->pauses == 3)
        release(x);
}

static void a_truncation_waits_for_a_response_that_it_would_change(void **state)
{
    struct fixture *x = *state;

    assert_false(log_bytes_are_recalled(hold(x, BATCHES - 4, INT64_MAX)));
    x->f.t.disk.detach = detach_nothing;
    x->f.t.disk.pause = send_after_three_pauses;
    assert_true(truncates_in_place(x, BATCHES - 2));
    assert_int_equal(x->pauses, 3);
}

static void a_response_below_the_truncation_is_left_alone(void **state)
{
    struct fixture *x = *state;

    assert_int_equal(log_fixture_read(&x->f, 0, INT64_MAX, 1 << 20), BATCHES);

    const struct iobuf *b = hold(x, BATCHES - 10, BATCHES - 2);

    x->f.t.disk.detach = detach_nothing;
    assert_true(truncates_in_place(x, BATCHES - 2));
    assert_int_equal(x->pauses, 0);
    assert_false(log_bytes_are_recalled(b));

    /* The next truncation still knows of it, and copies when it does not end. */
    assert_false(truncates_in_place(x, BATCHES - 3));
    assert_in_range(x->pauses, 1, 1500);
}

/* The response refers to a descriptor that the log has closed since. */
static void a_response_is_known_after_the_log_was_idle(void **state)
{
    struct fixture *x = *state;

    (void)hold(x, BATCHES - 4, INT64_MAX);
    log_close_files(x->f.log);
    assert_null(log_active(x->f.log)->file);
    x->f.t.disk.detach = detach_nothing;
    assert_false(truncates_in_place(x, BATCHES - 2));
}

static void finish_reading(struct env *env, uint64_t ns)
{
    struct fixture *x = fixture_of(env);

    (void)ns;
    assert_int_equal(file_size(x->view.file), x->view.size_bytes);
    if (++x->pauses == 2)
        segment_view_drop(&x->view);
}

static void a_truncation_waits_for_a_read_in_progress(void **state)
{
    struct fixture *x = *state;
    struct errmsg why;

    assert_int_equal(log_view_segment(x->f.log, log_active(x->f.log), &x->view, &why), ERR_NONE);
    x->f.t.disk.pause = finish_reading;
    assert_true(truncates_in_place(x, BATCHES - 2));
    assert_int_equal(x->pauses, 2);
}

static void the_segment_is_copied_if_pages_cannot_be_detached(void **state)
{
    struct fixture *x = *state;

    assert_int_equal(log_fixture_read(&x->f, 0, INT64_MAX, 1 << 20), BATCHES);
    x->f.t.disk.detach = NULL;
    assert_false(truncates_in_place(x, BATCHES - 2));
    assert_int_equal(log_fixture_read(&x->f, 0, INT64_MAX, 1 << 20), BATCHES - 2);
}

static enum err fail_to_detach(struct env *env, const char *path, uint64_t offset, size_t size,
                               struct errmsg *why)
{
    (void)env, (void)offset, (void)size;
    errmsg_set(why, "%s: Input/output error", path);
    return ERR_IO;
}

static void a_failed_direct_write_takes_the_log_offline(void **state)
{
    struct fixture *x = *state;

    assert_int_equal(log_fixture_read(&x->f, 0, INT64_MAX, 1 << 20), BATCHES);
    x->f.t.disk.detach = fail_to_detach;
    assert_int_equal(log_truncate(x->f.log, BATCHES - 2), ERR_KAFKA_STORAGE_ERROR);
    assert_non_null(strstr(log_offline_reason(x->f.log), "Input/output error"));
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(bytes_in_a_socket_survive_a_truncation),
        TEST(a_truncation_waits_for_a_response_that_it_would_change),
        TEST(a_response_below_the_truncation_is_left_alone),
        TEST(a_response_is_known_after_the_log_was_idle),
        TEST(a_truncation_waits_for_a_read_in_progress),
        TEST(the_segment_is_copied_if_pages_cannot_be_detached),
        TEST(a_failed_direct_write_takes_the_log_offline),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
