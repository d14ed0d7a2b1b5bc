#include "storage/format/storage_life.h"

#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/mutant.h"

#define LIFE_BYTES_MAX ((size_t)4 << 10)
#define PATH_BYTES_MAX 4096
#define JOURNALED_LINE "journaled\n"

void lives_add(struct lives *l, const struct uuid *id)
{
    if (l->count == LIVES_MAX) {
        memmove(&l->v[1], &l->v[2], (LIVES_MAX - 2) * sizeof l->v[0]);
        l->count--;
    }
    l->v[l->count++] = *id;
}

/* ---- the text ---- */

static void format_place(struct text *t, const char *key, const struct disk_identity *d)
{
    text_add(t, "%s=%lld %lld %lld\n", key, (long long)d->device, (long long)d->inode,
             (long long)d->born_ns);
}

static void format_lives(struct text *t, const char *key, const struct lives *l)
{
    char id[UUID_TEXT_SIZE];

    text_add(t, "%s=", key);
    for (int i = 0; i < l->count; i++) {
        uuid_format(&l->v[i], id);
        text_add(t, "%s%s", i > 0 ? " " : "", id);
    }
    text_add(t, "\n");
}

void storage_life_format(const struct storage_life *l, struct text *t)
{
    const struct disk_identity *d = &l->directory;
    char boot[UUID_TEXT_SIZE];

    uuid_format(&d->boot, boot);
    text_add(t, "version=1\nboot=%s\n", boot);
    text_add(t, "file_system=%s super_block=%lld warnings=%lld errors=%lld\n",
             d->file_system[0] != '\0' ? d->file_system : "-", (long long)d->super_block,
             (long long)d->warnings, (long long)d->errors);
    format_place(t, "directory", d);
    format_place(t, "file", &l->file);
    format_lives(t, "whole", &l->whole);
    format_lives(t, "synced", &l->synced);
    text_add(t, "end\n%s", l->is_journaled ? JOURNALED_LINE : "");
}

static bool take(struct str *s, const char *prefix)
{
    int32_t n = (int32_t)strlen(prefix);

    if (s->len < n || memcmp(s->ptr, prefix, (size_t)n) != 0)
        return false;
    s->ptr += n;
    s->len -= n;
    return true;
}

static bool take_number(struct str *s, const char *prefix, uint64_t *out)
{
    int64_t n;

    if (!take(s, prefix) || !parse_int64(text_word(s), &n))
        return false;
    *out = (uint64_t)n;
    return true;
}

static bool take_place(struct str s, const char *key, struct disk_identity *d)
{
    uint64_t born;
    bool ok = take(&s, key) && take_number(&s, "=", &d->device) &&
              take_number(&s, " ", &d->inode) && take_number(&s, " ", &born) && s.len == 0;

    d->born_ns = ok ? (int64_t)born : 0;
    return ok;
}

static bool take_lives(struct str s, const char *key, struct lives *l)
{
    if (!take(&s, key) || !take(&s, "="))
        return false;
    for (struct str id = text_word(&s); id.len >= 0; id = text_word(&s)) {
        if (l->count == LIVES_MAX || !uuid_parse(id, &l->v[l->count]))
            return false;
        l->count++;
    }
    return true;
}

static bool take_file_system(struct str s, struct disk_identity *d)
{
    struct str name = take(&s, "file_system=") ? text_word(&s) : STR_NULL;

    if (name.len <= 0 || (size_t)name.len >= sizeof d->file_system)
        return false;
    if (!str_eq_lit(name, "-"))
        memcpy(d->file_system, name.ptr, (size_t)name.len);
    return take_number(&s, " super_block=", &d->super_block) &&
           take_number(&s, " warnings=", &d->warnings) && take_number(&s, " errors=", &d->errors) &&
           s.len == 0;
}

enum err storage_life_parse(const uint8_t *p, size_t size, struct storage_life *out,
                            struct errmsg *why)
{
    struct str rest = {(const char *)p, (int32_t)MIN(size, LIFE_BYTES_MAX)}, line[8];
    int lines = 0;

    *out = (struct storage_life){.whole = {.count = 0}};
    while (lines < (int)ARRAY_COUNT(line) && text_line(&rest, &line[lines]))
        lines++;
    out->is_journaled = take(&rest, JOURNALED_LINE);
    if (lines == (int)ARRAY_COUNT(line) && rest.len == 0 && str_eq_lit(line[0], "version=1") &&
        take(&line[1], "boot=") && uuid_parse(line[1], &out->directory.boot) &&
        take_file_system(line[2], &out->directory) &&
        take_place(line[3], "directory", &out->directory) &&
        take_place(line[4], "file", &out->file) && take_lives(line[5], "whole", &out->whole) &&
        take_lives(line[6], "synced", &out->synced) && str_eq_lit(line[7], "end"))
        return ERR_NONE;
    *out = (struct storage_life){.whole = {.count = 0}};
    errmsg_set(why, "the file is incomplete or damaged");
    return ERR_MALFORMED;
}

/* ---- the files ---- */

static void path_in(const char *dir, const char *name, const char *suffix, char out[PATH_BYTES_MAX])
{
    int n = snprintf(out, PATH_BYTES_MAX, "%s/%s%s", dir, name, suffix);

    CHECK(n > 0 && n < PATH_BYTES_MAX); /* the directory's own length was checked at start */
}

/* An old kernel identifies the file but not its page cache, which is enough for synced records. */
static void identify_file(struct env *env, const char *path, struct disk_identity *out)
{
    struct errmsg ignored;

    *out = (struct disk_identity){.inode = 0};
    (void)!disk_identify(env, path, out, &ignored);
}

enum err storage_life_read(struct env *env, const char *dir, const char *name,
                           struct storage_life *out, struct disk_identity *file_now,
                           struct errmsg *why)
{
    struct errmsg detail = {""};
    char path[PATH_BYTES_MAX];
    uint8_t *p;
    size_t size;

    path_in(dir, name, "", path);

    enum err e = file_slurp(env, path, LIFE_BYTES_MAX, &p, &size, why);

    if (e != ERR_NONE)
        return e;
    e = storage_life_parse(p, size, out, &detail);
    free(p);
    if (e != ERR_NONE)
        errmsg_set(why, "%s: %s", path, detail.text);
    else
        identify_file(env, path, file_now);
    return e;
}

static enum err write_named(struct env *env, const char *path, struct storage_life *l, bool synced,
                            struct errmsg *why)
{
    struct text t = {.ptr = NULL};
    struct file *f;
    enum err e = file_open(env, path, FILE_CREATE | FILE_TRUNCATE, &f, why);

    if (e != ERR_NONE)
        return e;
    identify_file(env, path, &l->file);
    storage_life_format(l, &t);
    e = file_write(f, 0, t.ptr, t.size, why);
    if (e == ERR_NONE && synced)
        e = file_sync(f, why);
    file_unref(f);
    text_deinit(&t);
    return e;
}

enum err storage_life_write(struct env *env, const char *dir, const char *name,
                            struct storage_life *l, bool synced, struct errmsg *why)
{
    char path[PATH_BYTES_MAX], fresh[PATH_BYTES_MAX];

    path_in(dir, name, "", path);
    path_in(dir, name, ".tmp", fresh);

    enum err e = write_named(env, fresh, l, synced, why);

    if (e == ERR_NONE)
        e = disk_rename(env, fresh, path, why);
    return e == ERR_NONE && synced ? dir_sync(env, dir, why) : e;
}

enum err storage_life_end_journaled(struct env *env, const char *dir, struct errmsg *why)
{
    char path[PATH_BYTES_MAX], last[sizeof JOURNALED_LINE - 1];
    size_t size = 0;
    struct file *f;

    path_in(dir, FILE_DISK_LIFE, "", path);

    enum err e = file_open(env, path, 0, &f, why);

    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? ERR_NONE : e;

    uint64_t at = file_size(f) - MIN(file_size(f), (uint64_t)sizeof last);

    errmsg_set(why, "%s cannot be read", path);
    e = file_read(f, at, last, sizeof last, &size);
    if (e == ERR_NONE && size == sizeof last && memcmp(last, JOURNALED_LINE, size) == 0)
        e = file_truncate(f, at, why);
    if (e == ERR_NONE) /* an earlier call may have truncated it, and then failed */
        e = file_sync(f, why);
    file_unref(f);
    return e;
}

/* ---- comparing ---- */

static bool differ(struct errmsg *why, const char *what)
{
    errmsg_set(why, "%s", what);
    return false;
}

static bool same_place(const struct disk_identity *a, const struct disk_identity *b)
{
    return a->inode == b->inode && a->born_ns == b->born_ns;
}

/* Numbers of devices change from boot to boot. */
bool storage_life_is_same_disk(const struct storage_life *l, const struct disk_identity *directory,
                               const struct disk_identity *file, struct errmsg *why)
{
    if (directory->file_system[0] == '\0' || file->file_system[0] == '\0' ||
        strcmp(l->directory.file_system, directory->file_system) != 0)
        return differ(why, "the log directory is on a different file system");
    if (!same_place(&l->directory, directory))
        return differ(why, "the log directory was replaced");
    return same_place(&l->file, file) || differ(why, "the files of the log directory are copies");
}

bool storage_life_is_same_cache(const struct storage_life *l, const struct disk_identity *directory,
                                const struct disk_identity *file, struct errmsg *why)
{
    const struct disk_identity *then = &l->directory;

    if (!uuid_eq(&then->boot, &directory->boot))
        return differ(why, "the machine was rebooted");
    if (MUTANT(30))
        return true;
    if (!storage_life_is_same_disk(l, directory, file, why))
        return false;
    if (then->super_block != directory->super_block || then->device != directory->device)
        return differ(why, "the file system was remounted");
    if (then->warnings != directory->warnings || then->errors != directory->errors)
        return differ(why, "the file system reported an error");
    return !directory->read_only || differ(why, "the file system is read-only");
}
