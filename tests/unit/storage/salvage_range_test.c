/* The log that a restore makes of kept records, if the entry is damaged (KP3). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <ctype.h>
#include <stdio.h>

#include "storage/format/gaps_state.h"
#include "storage/format/partition_files.h"
#include "storage/format/segment.h"
#include "storage/salvage/salvage_range.h"
#include "tests/support/c/log_fixture.h"
#include "tests/support/c/memory_disk.h"

#define KEPT     "/data/t-0.1-salvage"
#define RESTORED "/data/r-0"
#define PRODUCER 7

/* A log is written as a text with one letter for each offset. P is a plain record, T is a record of
 * a transaction, and A and C are its abort and commit markers. A small letter is a damaged batch,
 * and a dot is an offset that compaction has removed. A bar ends a segment, and an underscore is
 * its preallocated space. */
static struct iobuf *batch_of(int letter)
{
    if (letter == 'A' || letter == 'C')
        return log_fixture_marker(PRODUCER, 0, letter == 'C', 0);
    return log_fixture_batch(
        &(struct batch_spec){.producer_id = letter == 'T' ? PRODUCER : 0,
                             .attributes = letter == 'T' ? RECORD_BATCH_TRANSACTIONAL : 0});
}

static void put_entry(struct test_env *t, const char *log)
{
    for (int64_t offset = 0; *log != '\0'; log += *log == '|') {
        uint8_t bytes[2048] = {0};
        size_t size = 0;
        char path[64];

        (void)snprintf(path, sizeof path, KEPT "/%020d.log", (int)offset);
        for (; *log != '\0' && *log != '|'; offset += *log++ != '_') {
            size += *log == '_' ? 100 : 0;
            if (!isalpha(*log))
                continue;

            struct iobuf *b = batch_of(toupper(*log));

            store_be64(memcpy(bytes + size, b->ptr, b->len), (uint64_t)offset);
            size += b->len;
            bytes[size - 1] ^= islower(*log) ? 1 : 0;
            iobuf_unref(b);
        }
        memory_disk_put(t, path, bytes, size);
    }
}

static void read_segment(struct env *env, int64_t base_offset, char *log)
{
    uint8_t buffer[BATCH_READER_SMALL];
    struct batch_reader r;
    struct record_batch b;
    struct errmsg why;
    struct file *f;
    char path[64];

    (void)snprintf(path, sizeof path, RESTORED "/%020d.log", (int)base_offset);
    assert_int_equal(file_open(env, path, FILE_READ_ONLY, &f, &why), ERR_NONE);
    batch_reader_init(&r, f, 0, file_size(f), buffer, sizeof buffer);
    while (batch_reader_next(&r, true, &b, &why) == ERR_NONE) {
        for (const char *letter = "PTAC"; *letter != '\0'; letter++) {
            struct iobuf *known = batch_of(*letter);

            if (known->len == (size_t)b.size_bytes &&
                memcmp(known->ptr + 8, b.ptr + 8, known->len - 8) == 0)
                log[b.base_offset] = *letter;
            iobuf_unref(known);
        }
    }
    file_unref(f);
}

static void expect(const char *kept, int64_t end_offset, const char *restored)
{
    const struct salvage_range range = {KEPT, RESTORED, 0, end_offset, UINT64_MAX};
    char log[] = "........";
    struct test_env t;
    struct errmsg why;
    struct folder f;

    test_env_init(&t);
    memory_disk_init(&t);
    put_entry(&t, kept);
    if (strchr(kept, '.') != NULL)
        assert_int_equal(gaps_state_write(&t.env, KEPT, 0, &why), ERR_NONE);
    assert_int_equal(salvage_range_build(&t.env, &range, &why), ERR_NONE);
    assert_int_equal(folder_read(&t.env, RESTORED, &f, &why), ERR_NONE);
    for (int i = 0; i < f.segment_count; i++)
        read_segment(&t.env, f.segments[i], log);
    folder_deinit(&f);
    memory_disk_deinit(&t);
    test_env_deinit(&t);
    for (size_t n = strlen(log); n > 0 && log[n - 1] == '.'; n--)
        log[n - 1] = '\0';
    assert_string_equal(log, restored);
}

static void a_whole_entry_gives_the_range_and_its_marker(UNUSED void **state)
{
    expect("PT|PA|TC", 2, "PTA");
    expect("PT_|P_|TC_", 2, "PTC");
    expect(".P_|.T_|P.|.A", 4, ".P.TA");
}

static void no_marker_is_taken_from_behind_a_lost_batch(UNUSED void **state)
{
    expect("PTa|TC", 4, "PT");
    expect("PT|a|TC", 2, "PT");
    expect(".Ta|TC", 2, ".T");
}

static void damage_is_not_taken_for_a_gap_of_compaction(UNUSED void **state)
{
    expect(".Pp|PP", 5, ".P");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_whole_entry_gives_the_range_and_its_marker),
        cmocka_unit_test(no_marker_is_taken_from_behind_a_lost_batch),
        cmocka_unit_test(damage_is_not_taken_for_a_gap_of_compaction),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
