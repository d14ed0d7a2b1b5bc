#include "storage/format/link_state.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/records/crc32c.h"
#include "storage/format/checkpoint.h"

#define FILE_BYTES_MAX 256

static void format(struct text *t, int32_t writable_epoch)
{
    text_add(t, "version: 0\nwritable_epoch: %d\n", writable_epoch);
    text_add(t, "crc: %08x\n", crc32c(0, (const uint8_t *)t->ptr, t->size));
}

bool link_state_parse(const uint8_t *p, size_t size, int32_t *writable_epoch)
{
    struct str rest = {(const char *)p, (int32_t)MIN(size, (size_t)FILE_BYTES_MAX)};
    struct str version, line;
    struct text expected = {.ptr = NULL};
    int32_t epoch;

    if (!text_line(&rest, &version) || !text_line(&rest, &line) || text_word(&line).len <= 0 ||
        !parse_int32(text_word(&line), &epoch) || epoch < 0)
        return false;
    /* Formatting the value again checks the version, the names and the CRC at once. */
    format(&expected, epoch);

    bool valid = expected.size == size && memcmp(expected.ptr, p, size) == 0;

    text_deinit(&expected);
    if (valid)
        *writable_epoch = epoch;
    return valid;
}

enum err link_state_read(struct env *env, const char *folder, int32_t *writable_epoch,
                         struct errmsg *why)
{
    struct text path = {.ptr = NULL};
    uint8_t *p = NULL;
    size_t size = 0;

    *writable_epoch = 0;
    text_add(&path, "%s/" FILE_LINK, folder);

    enum err e = file_slurp(env, path.ptr, FILE_BYTES_MAX, &p, &size, why);

    if (e == ERR_TOO_LARGE || (e == ERR_NONE && !link_state_parse(p, size, writable_epoch))) {
        errmsg_set(why, "%s is damaged", path.ptr);
        e = ERR_CORRUPT;
    }
    free(p);
    text_deinit(&path);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

enum err link_state_write(struct env *env, const char *folder, int32_t writable_epoch,
                          struct errmsg *why)
{
    struct text path = {.ptr = NULL}, t = {.ptr = NULL};

    text_add(&path, "%s/" FILE_LINK, folder);
    format(&t, writable_epoch);

    enum err e = file_replace(env, path.ptr, t.ptr, t.size, why);

    text_deinit(&t);
    text_deinit(&path);
    return e;
}
