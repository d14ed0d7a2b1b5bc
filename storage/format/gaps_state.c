#include "storage/format/gaps_state.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/descriptors.h"
#include "protocol/records/crc32c.h"
#include "storage/format/checkpoint.h"
#include "storage/format/partition_files.h"

#define FILE_BYTES_MAX 256

static void format(struct text *t, int64_t limit)
{
    text_add(t, "version: 0\ngap_limit: %lld\n", (long long)limit);
    text_add(t, "crc: %08x\n", crc32c(0, (const uint8_t *)t->ptr, t->size));
}

int64_t gaps_state_parse(const uint8_t *p, size_t size)
{
    struct str rest = {(const char *)p, (int32_t)MIN(size, (size_t)FILE_BYTES_MAX)};
    struct str version, line;
    struct text expected = {.ptr = NULL};
    int64_t limit;

    if (!text_line(&rest, &version) || !text_line(&rest, &line) || text_word(&line).len <= 0 ||
        !parse_int64(text_word(&line), &limit) || limit < 0)
        return GAP_LIMIT_UNKNOWN;
    /* Formatting the value again checks the version, the names and the CRC at once. */
    format(&expected, limit);

    bool valid = expected.size == size && memcmp(expected.ptr, p, size) == 0;

    text_deinit(&expected);
    return valid ? limit : GAP_LIMIT_UNKNOWN;
}

enum err gaps_state_read(struct env *env, const char *folder, int64_t *limit, struct errmsg *why)
{
    struct text path = {.ptr = NULL};
    uint8_t *p = NULL;
    size_t size = 0;
    enum err e;

    text_add(&path, "%s/" FILE_GAPS, folder);
    do {
        e = file_slurp(env, path.ptr, FILE_BYTES_MAX, &p, &size, why);
    } while (descriptors_awaited(env, e));
    *limit = e == ERR_NONE ? gaps_state_parse(p, size) : GAP_LIMIT_UNKNOWN;
    free(p);
    text_deinit(&path);
    return e == ERR_TOO_LARGE ? ERR_NONE : e;
}

enum err gaps_state_write(struct env *env, const char *folder, int64_t limit, struct errmsg *why)
{
    struct text path = {.ptr = NULL}, t = {.ptr = NULL};

    text_add(&path, "%s/" FILE_GAPS, folder);
    format(&t, limit);

    enum err e = file_replace(env, path.ptr, t.ptr, t.size, why);

    text_deinit(&t);
    text_deinit(&path);
    return e;
}

enum err gaps_state_lower(struct env *env, const char *folder, int64_t offset, struct errmsg *why)
{
    int64_t limit;
    enum err e = gaps_state_read(env, folder, &limit, why);

    if (limit > offset)
        return gaps_state_write(env, folder, offset, why);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}
