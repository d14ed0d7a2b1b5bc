/* tests/fuzz/journal_replay_fuzz.c -- any bytes as the frames of a log directory's journal, and as
 * a file of saved runs. The input is a series of frames, each of which begins with its sequence,
 * its tail and the size of its entries, in one byte each. The target adds the checksums. */
#include <stdlib.h>
#include <string.h>

#include "storage/journal/journal_replay.h"
#include "tests/support/c/memory_disk.h"

#define FRAMES_MAX 8
#define GENERATION 7

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void put_journal(struct test_env *t, const uint8_t *data, size_t size)
{
    uint8_t *file = xcalloc(FRAMES_MAX + 1, FILE_BLOCK_BYTES);
    size_t end = FILE_BLOCK_BYTES;

    journal_frame_seal(&(struct journal_frame){GENERATION, 0, end, JOURNAL_FRAME_HEADER_BYTES},
                       file);
    for (int i = 0; i < FRAMES_MAX && size >= 3; i++, end += FILE_BLOCK_BYTES) {
        size_t entry_bytes = MIN((size_t)data[2], size - 3);

        memcpy(file + end + JOURNAL_FRAME_HEADER_BYTES, data + 3, entry_bytes);
        journal_frame_seal(&(struct journal_frame){GENERATION, data[0], data[1],
                                                   JOURNAL_FRAME_HEADER_BYTES + entry_bytes},
                           file + end);
        data += 3 + entry_bytes;
        size -= 3 + entry_bytes;
    }
    memory_disk_put(t, "/data/" FILE_JOURNAL, file, end);
    free(file);
}

/* What was collected must be a valid frame, because it may be saved and read again. */
static void replay(struct test_env *t, const struct journal_reader *r, int log)
{
    int64_t segments[] = {0}, end_offset = 0;
    const struct folder folder = {.segments = segments, .segment_count = 1};
    struct journal_target target = {.env = &t->env, .path = "/data/t-0", .folder = &folder};
    struct journal_runs runs;
    struct journal_frame frame;
    struct journal_entry first;
    struct errmsg why;
    size_t at = 0;

    CHECK(journal_reader_collect(r, log, &runs, &why) == ERR_NONE);
    CHECK(journal_frame_decode(runs.bytes, runs.size, 0, &frame) && frame.size == runs.size);
    CHECK(journal_runs_next(&runs, &at, &first));
    CHECK(journal_reader_find(r, &first.topic_id, first.partition) == log);
    target.topic_id = first.topic_id;

    enum err e = journal_replay(&target, &runs, &end_offset, &why);

    CHECK(e == ERR_NONE || e == ERR_CORRUPT);
    free(runs.bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct journal_reader *r;
    struct journal_runs saved;
    struct test_env t;
    struct errmsg why;

    test_env_init(&t);
    memory_disk_init(&t);
    put_journal(&t, data, size);
    memory_disk_put(&t, "/data/t-0/00000000000000000000.log", data, size);
    memory_disk_put(&t, "/data/t-0/" FILE_SAVED_RUNS, data, size);
    CHECK(journal_reader_open(&t.env, "/data", &r, &why) == ERR_NONE);
    for (int i = 0; i < journal_reader_log_count(r); i++)
        replay(&t, r, i);
    journal_reader_free(r);
    if (journal_load_saved(&t.env, "/data/t-0", &saved, &why) == ERR_NONE)
        free(saved.bytes);
    memory_disk_deinit(&t);
    test_env_deinit(&t);
    return 0;
}
