/* Logs stay within their share of file descriptors, and outlast a lack of them. */
#include <dirent.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/log/log_internal.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/log_fixture.h"

#define SHARE    48
#define SEGMENTS 80
/* A file that is open for one call, such as a snapshot, and the one that .lock keeps. */
#define OTHERS 2

struct fixture {
    struct log_fixture log;
    int idle, peak; /* descriptors of the process without logs, and the most beyond those */
    int awaited;
};

static struct fixture *fixture_of(struct env *env)
{
    return CONTAINER_OF(env, struct fixture, log.t.env);
}

static int open_descriptors(void)
{
    DIR *dir = opendir("/proc/self/fd");
    int count = 0;

    assert_non_null(dir);
    while (readdir(dir) != NULL)
        count++;
    assert_int_equal(closedir(dir), 0);
    return count;
}

static enum err open_and_count(struct env *env, const char *path, unsigned flags, struct file **out,
                               struct errmsg *why)
{
    struct fixture *f = fixture_of(env);
    enum err e = disk_posix_ops.open(env, path, flags, out, why);
    int open = open_descriptors() - f->idle;

    f->peak = MAX(f->peak, open);
    return e;
}

static void start(struct fixture *f)
{
    f->log.t.disk = disk_posix_ops;
    f->log.t.disk.open = open_and_count;
    f->peak = 0;
    log_fixture_open(&f->log);
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    log_fixture_init(&f->log);
    f->log.descriptors = SHARE;
    f->idle = open_descriptors();
    start(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    log_fixture_deinit(&f->log);
    free(f);
    return 0;
}

/* Each record has its offset as its timestamp, and each segment has both indexes. */
static void write_segments(struct fixture *f, int count)
{
    while (log_segment_count(f->log.log) < count)
        assert_int_equal(log_fixture_append(&f->log, .value_bytes = 2000,
                                            .timestamp_ms = 1 + log_end_offset(f->log.log)),
                         ERR_NONE);
}

static void write_and_restart(struct fixture *f)
{
    write_segments(f, SEGMENTS);
    log_fixture_close(&f->log);
    start(f);
}

static void assert_within_share(const struct fixture *f)
{
    assert_in_range(f->peak, 3, SHARE + OTHERS);
    assert_null(log_offline_reason(f->log.log));
}

/* Reads the first batch of a segment. The result holds its file, as an unsent response does. */
static enum err read_front(struct fixture *f, int segment, struct log_read_result *out)
{
    struct log *l = f->log.log;
    struct log_read_options o = {.offset = l->segments[segment]->base_offset,
                                 .offset_limit = INT64_MAX,
                                 .bytes_max = 1,
                                 .at_least_one = true};
    enum err e;

    while ((e = log_read(l, &o, out)) == ERR_AGAIN && (e = log_load(l, o.offset, 1)) == ERR_NONE)
        ioqueue_deinit(&out->data);
    return e;
}

static void read_and_send(struct fixture *f, int segment)
{
    struct log_read_result r;

    assert_int_equal(read_front(f, segment, &r), ERR_NONE);
    ioqueue_deinit(&r.data);
}

static void a_reader_of_many_segments_stays_within_the_share(void **state)
{
    struct fixture *f = *state;

    write_and_restart(f);
    assert_int_equal(log_fixture_read(&f->log, 0, INT64_MAX, 4096), log_end_offset(f->log.log));
    assert_within_share(f);
}

/* ListOffsets searches by timestamp, and the scrubber sums batches. */
static void lookups_and_sums_stay_within_the_share(void **state)
{
    struct fixture *f = *state;
    struct timestamp_offset found;
    struct log_sum sum;

    write_and_restart(f);

    int64_t end = log_end_offset(f->log.log);

    for (int64_t offset = 0; offset < end; offset += 3) {
        assert_int_equal(log_offset_for_timestamp(f->log.log, 1 + offset, end, &found), ERR_NONE);
        assert_int_equal(found.offset, offset);
    }
    assert_int_equal(log_sum(f->log.log, 0, end, INT64_MAX, &sum), ERR_NONE);
    assert_int_equal(sum.batches, end);
    assert_within_share(f);
}

static void the_segment_that_is_read_most_stays_open(void **state)
{
    struct fixture *f = *state;

    write_and_restart(f);
    for (int i = 1; i < SEGMENTS; i++) {
        read_and_send(f, 0);
        read_and_send(f, i);
        assert_non_null(f->log.log->segments[0]->file);
    }
    assert_null(f->log.log->segments[1]->file);
}

/* The clock stands still, so no background sync helps. A follower that catches up writes so (FD3).
 */
static void a_writer_that_outruns_the_syncs_stays_within_the_share(void **state)
{
    struct fixture *f = *state;

    write_segments(f, SEGMENTS);
    assert_within_share(f);
    for (int i = 0; i < SEGMENTS; i++) { /* FD1 */
        const struct segment *s = f->log.log->segments[i];

        assert_true(s->file != NULL || s->next_offset <= log_durable_end_offset(f->log.log));
    }
}

static void recovery_of_many_unsynced_segments_stays_within_the_share(void **state)
{
    struct fixture *f = *state;

    write_segments(f, SEGMENTS);

    int64_t end = log_end_offset(f->log.log);

    log_fixture_crash(&f->log); /* before any checkpoint */
    start(f);
    assert_within_share(f);
    assert_int_equal(log_fixture_read(&f->log, 0, INT64_MAX, 4096), end);
}

/* FD4: a consumer that never takes its responses stops only further reads of old segments. */
static void unsent_responses_stay_within_the_share(void **state)
{
    struct fixture *f = *state;
    struct log_read_result unsent[SEGMENTS];
    enum err e = ERR_NONE;
    int count = 0;

    write_and_restart(f);
    for (; e == ERR_NONE && count < SEGMENTS; count++)
        e = read_front(f, count, &unsent[count]);
    assert_int_equal(e, ERR_KAFKA_STORAGE_ERROR);
    assert_in_range(count, SHARE / 2, SHARE);
    assert_within_share(f);
    assert_int_equal(log_fixture_append(&f->log, .records = 1), ERR_NONE);
    read_and_send(f, SEGMENTS - 2);
    for (int i = 0; i < count; i++)
        ioqueue_deinit(&unsent[i].data);
    test_env_advance_ms(&f->log.t, 100);
    read_and_send(f, count);
}

/* Once a truncation has begun, only the first attempt after a wait gets a descriptor. */
static bool is_refused(struct env *env)
{
    struct fixture *f = fixture_of(env);

    return f->log.log->phase == LOG_PHASE_TRUNCATING && f->awaited % 2 == 0;
}

static enum err end_attempt(struct env *env, enum err e)
{
    struct fixture *f = fixture_of(env);

    f->awaited += f->awaited % 2;
    return e;
}

static enum err open_after_wait(struct env *env, const char *path, unsigned flags,
                                struct file **out, struct errmsg *why)
{
    if (is_refused(env))
        return ERR_NO_DESCRIPTORS;
    return end_attempt(env, disk_posix_ops.open(env, path, flags, out, why));
}

static enum err sync_after_wait(struct env *env, const char *path, struct errmsg *why)
{
    return is_refused(env) ? ERR_NO_DESCRIPTORS
                           : end_attempt(env, disk_posix_ops.dir_sync(env, path, why));
}

static void note_wait(struct env *env)
{
    fixture_of(env)->awaited++;
}

/* After a truncation the log must read its producers again. It would go offline if it could not. */
static void a_truncation_waits_for_descriptors(void **state)
{
    struct fixture *f = *state;
    char path[1024], name[SEGMENT_NAME_SIZE];

    write_segments(f, 4);
    log_close_files(f->log.log);

    int64_t end = f->log.log->segments[2]->base_offset;

    segment_file_name(end, ".snapshot", name);
    assert_int_equal(unlink(log_fixture_path(&f->log, path, name)), 0);
    f->log.t.disk.open = open_after_wait;
    f->log.t.disk.dir_sync = sync_after_wait;
    f->log.t.disk.await_descriptor = note_wait;
    assert_int_equal(log_truncate(f->log.log, end), ERR_NONE);
    assert_true(f->awaited > 0);
    assert_null(log_offline_reason(f->log.log));
    assert_int_equal(log_fixture_read(&f->log, 0, INT64_MAX, 4096), end);
}

static int64_t mappings_while_writing(struct fixture *f, int64_t max)
{
    int64_t peak = 0;

    f->log.t.env.mappings_max = max;
    for (int i = 0; i < 4000; i++) {
        assert_int_equal(log_fixture_append(&f->log, .value_bytes = 500), ERR_NONE);
        peak = MAX(peak, (int64_t)f->log.t.env.mappings);
    }
    return peak;
}

static void mappings_stay_within_their_limit(void **state)
{
    struct fixture *f = *state;

    f->log.config.segment_bytes = 1 << 30;
    log_configure(f->log.log, &f->log.config);
    assert_int_equal(mappings_while_writing(f, 1), 1);
    assert_true(mappings_while_writing(f, 0) > 1);
    assert_int_equal(log_fixture_read(&f->log, 0, INT64_MAX, 1 << 20), 8000);
    log_fixture_close(&f->log);
    assert_int_equal(f->log.t.env.mappings, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_reader_of_many_segments_stays_within_the_share),
        TEST(lookups_and_sums_stay_within_the_share),
        TEST(the_segment_that_is_read_most_stays_open),
        TEST(a_writer_that_outruns_the_syncs_stays_within_the_share),
        TEST(recovery_of_many_unsynced_segments_stays_within_the_share),
        TEST(unsent_responses_stay_within_the_share),
        TEST(a_truncation_waits_for_descriptors),
        TEST(mappings_stay_within_their_limit),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
