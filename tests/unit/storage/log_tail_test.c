/* S18: damage in a tail that is known to have been written is patched or salvaged. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/dir/log_dir_reopen.h"
#include "storage/dir/log_dir_salvage.h"
#include "storage/log/log_internal.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/log_fixture.h"

/* The log has three segments, and each batch has one record. */
enum { BATCHES = 30, PER_SEGMENT = 10, BATCH_BYTES = 1070 };
enum { AT_OFFSET = 6, AT_LENGTH = 10, AT_EPOCH = 15, AT_MAGIC = 16, AT_CRC = 18, AT_VALUE = 500 };

/* The page cache has an identity, on whatever file system the test runs. */
static enum err identify(struct env *env, const char *path, struct disk_identity *out,
                         struct errmsg *why)
{
    (void)!disk_posix_ops.identify(env, path, out, why);
    (void)snprintf(out->file_system, sizeof out->file_system, "ext4");
    out->super_block = 1;
    return ERR_NONE;
}

static void start(struct log_fixture *f)
{
    f->t.disk.identify = identify;
    log_fixture_open(f);
}

static struct log_fixture *killed_log(void)
{
    struct log_fixture *f = xcalloc(1, sizeof *f);

    log_fixture_init(f);
    f->config.segment_bytes = PER_SEGMENT * BATCH_BYTES + 100;
    start(f);
    for (int k = 0; k < BATCHES; k++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 1000), ERR_NONE);
    assert_int_equal(log_size_bytes(f->log), BATCHES * BATCH_BYTES);
    log_fixture_crash(f);
    return f;
}

static void finish(struct log_fixture *f)
{
    log_fixture_deinit(f);
    free(f);
}

/* A reboot and a file system such as overlayfs both look like this. */
static void doubt_page_cache(const struct log_fixture *f)
{
    char path[1024];

    (void)snprintf(path, sizeof path, "%s/" FILE_STORAGE_LIFE, f->dir);
    assert_int_equal(unlink(path), 0);
}

static const char *segment_of(int batch, char name[SEGMENT_NAME_SIZE])
{
    segment_file_name(batch - batch % PER_SEGMENT, ".log", name);
    return name;
}

static off_t position_of(int batch)
{
    return (off_t)(batch % PER_SEGMENT) * BATCH_BYTES;
}

static void flip(struct log_fixture *f, int batch, int at)
{
    char name[SEGMENT_NAME_SIZE];

    log_fixture_flip(f, segment_of(batch, name), (uint64_t)(position_of(batch) + at));
}

static int open_segment(struct log_fixture *f, int batch)
{
    char name[SEGMENT_NAME_SIZE], path[1024];
    int fd = open(log_fixture_path(f, path, segment_of(batch, name)), O_RDWR | O_CLOEXEC);

    assert_true(fd >= 0);
    return fd;
}

/* From byte `at` of the batch to the end of the sector that has its byte `last`. */
static void lose_sectors(struct log_fixture *f, int batch, int at, int last)
{
    static const uint8_t zeros[2 * BATCH_BYTES];
    off_t from = position_of(batch) + at, to = ((position_of(batch) + last) / 512 + 1) * 512;
    int fd = open_segment(f, batch);

    assert_int_equal(pwrite(fd, zeros, (size_t)(to - from), from), to - from);
    assert_int_equal(close(fd), 0);
}

static void shorten(struct log_fixture *f, int batch, int at)
{
    int fd = open_segment(f, batch);

    assert_int_equal(ftruncate(fd, position_of(batch) + at), 0);
    assert_int_equal(close(fd), 0);
}

static void reopen(struct log_fixture *f, bool may_be_last_copy)
{
    const struct log_reopening how = {.may_be_last_copy = may_be_last_copy};
    struct errmsg why = {""};

    assert_true(log_has_damaged_tail(f->log));
    assert_int_equal(log_manager_reopen(f->manager, f->log, &how, &why), ERR_NONE);
    log_unref(f->log);
    f->log = log_manager_find(f->manager, &f->id.topic_id, f->id.partition);
    assert_null(log_offline_reason(f->log));
}

static size_t entries(struct log_fixture *f, struct salvage_entry *out)
{
    struct salvage_entry all[2];
    size_t count = log_manager_salvage_list(f->manager, "", all, ARRAY_COUNT(all));

    *out = count > 0 ? all[0] : (struct salvage_entry){.size_bytes = 0};
    return count;
}

/* Returns the offsets that an export finds, as bits. */
static uint64_t salvaged(struct log_fixture *f)
{
    struct salvage_page page = {.is_last = false};
    struct salvage_entry e;
    struct errmsg why = {""};
    struct record_batch b;
    uint64_t found = 0;

    assert_int_equal(entries(f, &e), 1);
    while (!page.is_last) {
        assert_int_equal(
            log_manager_salvage_read(f->manager, e.id, page.next, 1 << 20, &page, &why), ERR_NONE);
        for (size_t at = 0; at < page.size; at += (size_t)b.size_bytes) {
            assert_int_equal(record_batch_parse(page.batches + at, page.size - at, &b), ERR_NONE);
            found |= b.base_offset < BATCHES ? UINT64_C(1) << b.base_offset : 0;
        }
        free(page.batches);
    }
    return found;
}

static void assert_salvaged_after(struct log_fixture *f, int end, int first_intact)
{
    const uint64_t intact = (UINT64_C(1) << BATCHES) - (UINT64_C(1) << first_intact);
    struct salvage_entry e;

    reopen(f, true);
    for (int starts = 0; starts < 2; starts++) {
        assert_null(log_offline_reason(f->log));
        assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 3000), end);
        assert_int_equal(salvaged(f) & intact, intact);
        assert_int_equal(entries(f, &e), 1);
        assert_true(salvage_needs_attention(&e));
        log_fixture_crash(f);
        start(f);
    }
    finish(f);
}

static void a_wrong_byte_is_no_torn_write(UNUSED void **state)
{
    static const int batches[] = {0, 9, 14, 25, BATCHES - 1};
    static const int places[] = {AT_OFFSET, AT_LENGTH, AT_MAGIC, AT_CRC, AT_VALUE};

    for (size_t k = 0; k < 2 * ARRAY_COUNT(batches); k++) {
        int batch = batches[k / 2];
        bool is_doubted = k % 2 == 1;

        for (size_t p = 0; p < ARRAY_COUNT(places); p++) {
            /* After a power failure, these may be the log's end and a file's lost end. */
            if (is_doubted && (batch == BATCHES - 1 ||
                               (batch == 9 && (places[p] == AT_LENGTH || places[p] == AT_MAGIC))))
                continue;

            struct log_fixture *f = killed_log();

            if (is_doubted)
                doubt_page_cache(f);
            flip(f, batch, places[p]);
            start(f);
            assert_salvaged_after(f, batch, batch + 1);
        }
    }
}

static void a_wrong_epoch_is_no_torn_write(UNUSED void **state)
{
    struct log_fixture *f = killed_log();

    flip(f, 14, AT_EPOCH);
    start(f);
    assert_salvaged_after(f, 14, 15);
}

static void lose_first_sector(struct log_fixture *f)
{
    lose_sectors(f, 14, 0, 0);
}

static void lose_inner_sector(struct log_fixture *f)
{
    lose_sectors(f, 14, (int)(512 - position_of(14) % 512), 600);
}

static void lose_end_of_batch(struct log_fixture *f)
{
    shorten(f, 14, AT_VALUE);
}

static void lose_end_of_segment(struct log_fixture *f)
{
    shorten(f, 14, 0);
}

/* Only a power failure explains these. */
static const struct {
    void (*apply)(struct log_fixture *f);
    int first_intact;
} losses[] = {{lose_first_sector, 15},
              {lose_inner_sector, 15},
              {lose_end_of_batch, 20},
              {lose_end_of_segment, 20}};

static void a_kept_page_cache_tears_no_write(UNUSED void **state)
{
    for (size_t k = 0; k < ARRAY_COUNT(losses); k++) {
        struct log_fixture *f = killed_log();

        losses[k].apply(f);
        start(f);
        assert_salvaged_after(f, 14, losses[k].first_intact);
    }
}

static void a_torn_write_is_truncated_quietly(UNUSED void **state)
{
    for (size_t k = 0; k < ARRAY_COUNT(losses); k++) {
        struct log_fixture *f = killed_log();
        struct salvage_entry e;

        doubt_page_cache(f);
        losses[k].apply(f);
        start(f);
        assert_null(log_offline_reason(f->log));
        assert_int_equal(log_end_offset(f->log), 14);
        assert_int_equal(entries(f, &e), 0);
        finish(f);
    }
}

/* The process was killed during an append. */
static void bytes_after_the_known_end_are_a_torn_write(UNUSED void **state)
{
    struct log_fixture *f = killed_log();
    int fd = open_segment(f, BATCHES - 1);

    assert_int_equal(pwrite(fd, "half a batch", 12, (off_t)PER_SEGMENT * BATCH_BYTES), 12);
    assert_int_equal(close(fd), 0);
    start(f);
    assert_null(log_offline_reason(f->log));
    assert_int_equal(log_end_offset(f->log), BATCHES);
    finish(f);
}

static void the_damage_is_remembered_across_starts(UNUSED void **state)
{
    struct log_fixture *f = killed_log();

    lose_first_sector(f);
    start(f);
    log_fixture_crash(f);
    start(f);
    log_fixture_close(f);
    start(f);
    assert_salvaged_after(f, 14, 15);
}

static void a_wrong_start_checkpoint_hides_no_record(UNUSED void **state)
{
    struct log_fixture *f = killed_log();
    static const char text[] = "0\n1\norders 0 12\n";
    struct errmsg why = {""};
    char path[1024];

    (void)snprintf(path, sizeof path, "%s/log-start-offset-checkpoint", f->dir);
    assert_int_equal(file_replace(&f->t.env, path, text, sizeof text - 1, &why), ERR_NONE);
    flip(f, 14, AT_VALUE);
    start(f);
    assert_salvaged_after(f, 14, 15);
}

static enum err scan(struct log_fixture *f, struct log_scan *s)
{
    struct errmsg why = {""};
    enum err e = ERR_AGAIN;

    while (e == ERR_AGAIN)
        e = log_scan_some(f->log, s, &why);
    return e;
}

/* Another replica has the first damaged batch, and none has the second. */
static void a_patch_moves_the_end(UNUSED void **state)
{
    struct log_fixture *f = killed_log();
    uint8_t piece[BATCH_BYTES];
    struct errmsg why = {""};
    struct salvage_entry e;
    int fd = open_segment(f, 14);

    assert_int_equal(pread(fd, piece, sizeof piece, position_of(14)), sizeof piece);
    assert_int_equal(close(fd), 0);
    flip(f, 14, AT_LENGTH);
    flip(f, 27, AT_VALUE);
    start(f);

    struct log_scan s = log_scan_begin(f->log);

    assert_int_equal(scan(f, &s), ERR_CORRUPT);
    assert_int_equal(s.at.offset, 14);
    assert_int_equal(log_patch(f->log, &s.at, piece, sizeof piece, &why), ERR_NONE);
    assert_int_equal(scan(f, &s), ERR_CORRUPT);
    assert_int_equal(s.at.offset, 27);
    reopen(f, false);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 3000), 27);
    assert_int_equal(salvaged(f), UINT64_C(3) << 28);
    assert_int_equal(entries(f, &e), 1);
    assert_false(salvage_needs_attention(&e));
    finish(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_wrong_byte_is_no_torn_write),
        cmocka_unit_test(a_wrong_epoch_is_no_torn_write),
        cmocka_unit_test(a_kept_page_cache_tears_no_write),
        cmocka_unit_test(a_torn_write_is_truncated_quietly),
        cmocka_unit_test(bytes_after_the_known_end_are_a_torn_write),
        cmocka_unit_test(the_damage_is_remembered_across_starts),
        cmocka_unit_test(a_wrong_start_checkpoint_hides_no_record),
        cmocka_unit_test(a_patch_moves_the_end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
