#include "storage/format/cleaned_state.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/records/crc32c.h"

#define FILE_BYTES_MAX 1024

void cleaned_state_format(struct text *t, const struct cleaned_state *s)
{
    text_add(t,
             "version: 0\ncleaned_offset: %lld\ntouched_offset: %lld\nbegan_under_offset: %lld\n"
             "expiry_ms: %lld\nheld_offset: %lld\nheld_expiry_ms: %lld\n",
             (long long)s->cleaned_offset, (long long)s->touched_offset,
             (long long)s->began_under_offset, (long long)s->expiry_ms, (long long)s->held_offset,
             (long long)s->held_expiry_ms);
    text_add(t, "crc: %08x\n", crc32c(0, (const uint8_t *)t->ptr, t->size));
}

static bool take_value(struct str *rest, int64_t *value)
{
    struct str line;

    return text_line(rest, &line) && text_word(&line).len > 0 &&
           parse_int64(text_word(&line), value) && *value >= 0;
}

bool cleaned_state_parse(const uint8_t *p, size_t size, struct cleaned_state *out)
{
    struct str rest = {(const char *)p, (int32_t)MIN(size, (size_t)FILE_BYTES_MAX)};
    struct text expected = {.ptr = NULL};
    struct cleaned_state s;
    int64_t version;

    if (!take_value(&rest, &version) || !take_value(&rest, &s.cleaned_offset) ||
        !take_value(&rest, &s.touched_offset) || !take_value(&rest, &s.began_under_offset) ||
        !take_value(&rest, &s.expiry_ms) || !take_value(&rest, &s.held_offset) ||
        !take_value(&rest, &s.held_expiry_ms))
        return false;

    /* Formatting the values again checks the version, the names and the CRC at once. */
    cleaned_state_format(&expected, &s);

    bool valid = expected.size == size && memcmp(expected.ptr, p, size) == 0;

    text_deinit(&expected);
    if (valid)
        *out = s;
    return valid;
}

enum err cleaned_state_read(struct env *env, const char *folder, struct cleaned_state *out,
                            struct errmsg *why)
{
    struct text path = {.ptr = NULL};
    uint8_t *p = NULL;
    size_t size = 0;

    *out = CLEANED_STATE_NONE;
    text_add(&path, "%s/" FILE_CLEANED, folder);

    enum err e = file_slurp(env, path.ptr, FILE_BYTES_MAX, &p, &size, why);

    if (e == ERR_TOO_LARGE || (e == ERR_NONE && !cleaned_state_parse(p, size, out))) {
        errmsg_set(why, "%s is damaged", path.ptr);
        e = ERR_CORRUPT;
    }
    free(p);
    text_deinit(&path);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

enum err cleaned_state_write(struct env *env, const char *folder, const struct cleaned_state *s,
                             struct errmsg *why)
{
    struct text path = {.ptr = NULL}, t = {.ptr = NULL};

    text_add(&path, "%s/" FILE_CLEANED, folder);
    cleaned_state_format(&t, s);

    enum err e = file_replace(env, path.ptr, t.ptr, t.size, why);

    text_deinit(&t);
    text_deinit(&path);
    return e;
}
