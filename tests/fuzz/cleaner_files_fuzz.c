/* Any bytes as fluxmq-cleaned or fluxmq-link, and as each file of an interrupted swap. The first
 * two bytes choose which files exist. The CRCs of the batches are corrected. */
#include <stdlib.h>
#include <string.h>

#include "protocol/records/crc32c.h"
#include "storage/format/cleaned_state.h"
#include "storage/format/gaps_state.h"
#include "storage/format/link_state.h"
#include "storage/format/swap_files.h"
#include "tests/support/c/memory_disk.h"

#define FOLDER "/data/t-0"
#define AT_0   FOLDER "/00000000000000000000"
#define AT_2   FOLDER "/00000000000000000002"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char *const paths[] = {
    AT_0 ".log.swap",     AT_0 ".log",
    AT_2 ".log",          AT_2 ".log.swap",
    AT_0 ".index.swap",   AT_0 ".txnindex.swap",
    AT_0 ".log.cleaned",  AT_2 ".index.cleaned",
    AT_2 ".snapshot",     AT_2 ".txnindex.swap",
    AT_0 ".swap",         AT_0 ".snapshot.swap",
    FOLDER "/a.log.swap", FOLDER "/99999999999999999999.log.swap",
};

/* The parser compares the whole text, so it is enough that what it accepts can be written back. */
static void try_state(const uint8_t *data, size_t size)
{
    struct cleaned_state state;
    struct text t = {.ptr = NULL};
    int32_t writable_epoch;

    CHECK(gaps_state_parse(data, size) >= GAP_LIMIT_UNKNOWN);
    if (link_state_parse(data, size, &writable_epoch))
        CHECK(writable_epoch >= 0);
    if (!cleaned_state_parse(data, size, &state))
        return;
    cleaned_state_format(&t, &state);
    CHECK(t.size == size && memcmp(t.ptr, data, size) == 0);
    text_deinit(&t);
}

static void correct_crcs(uint8_t *p, size_t size)
{
    struct record_batch b;

    for (size_t at = 0; record_batch_frame(p + at, size - at, &b) == ERR_NONE;
         at += (size_t)b.size_bytes)
        store_be32(p + at + 17, crc32c(0, p + at + RECORD_BATCH_CRC_START,
                                       (size_t)b.size_bytes - RECORD_BATCH_CRC_START));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct swap_files files;
    struct errmsg why;
    struct test_env t;

    if (size < 2 || size > 65536)
        return 0;
    try_state(data + 2, size - 2);

    uint8_t *bytes = memcpy(xmalloc(size), data + 2, size - 2);

    correct_crcs(bytes, size - 2);
    test_env_init(&t);
    memory_disk_init(&t);
    memory_disk_put(&t, FOLDER "/partition.metadata", "", 0);
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        if ((load_be16(data) >> i & 1) != 0)
            memory_disk_put(&t, paths[i], bytes, size - 2);
    }
    CHECK(swap_files_read(&t.env, FOLDER, &files, &why) == ERR_NONE);
    CHECK(swap_files_finish(&t.env, FOLDER, &files, &why) == ERR_NONE);
    swap_files_deinit(&files);
    CHECK(swap_files_read(&t.env, FOLDER, &files, &why) == ERR_NONE && files.name_count == 0);
    swap_files_deinit(&files);
    memory_disk_deinit(&t);
    test_env_deinit(&t);
    free(bytes);
    return 0;
}
