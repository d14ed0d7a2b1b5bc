#include "tests/support/c/power_cut.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "storage/os/disk_posix.h"

#define NAMES_MAX    64
#define CONTENTS_MAX 128
#define CHANGES_MAX  64
#define STATES_MAX   1024
#define NONE         (-1)

struct content {
    uint8_t *bytes;
    size_t size;
};

/* For each name, the number of its file or of its content; NONE if the name does not exist. */
struct listing {
    int of[NAMES_MAX];
};

struct change {
    int removed_name, added_name, file;
};

struct power_cuts {
    struct test_env *t;
    char *folder;
    char *names[NAMES_MAX];
    int name_count;
    struct content contents[CONTENTS_MAX]; /* the first is empty */
    int content_count;

    struct file *open[CONTENTS_MAX]; /* by file: a reference, if it was created while watching */
    int synced[CONTENTS_MAX];        /* by file: its content as of the last sync */
    int file_count;
    const struct file_ops *real_ops;
    struct file_ops file_ops;

    struct listing now, durable; /* of files */
    struct change pending[CHANGES_MAX];
    int pending_count;
    struct listing states[STATES_MAX]; /* of contents */
    int state_count;
};

static struct power_cuts *watched;

static int name_of(struct power_cuts *p, const char *path)
{
    size_t n = strlen(p->folder);

    if (strncmp(path, p->folder, n) != 0 || path[n] != '/')
        return NONE;
    for (int i = 0; i < p->name_count; i++) {
        if (strcmp(p->names[i], path) == 0)
            return i;
    }
    CHECK(p->name_count < NAMES_MAX);
    p->names[p->name_count] = xstrdup(path);
    return p->name_count++;
}

static int add_content(struct power_cuts *p, struct file *f)
{
    CHECK(p->content_count < CONTENTS_MAX);

    struct content *c = &p->contents[p->content_count];

    c->bytes = xmalloc(file_size(f) + 1);
    CHECK(file_read(f, 0, c->bytes, file_size(f), &c->size) == ERR_NONE);
    return p->content_count++;
}

static void apply(struct listing *l, const struct change *c)
{
    if (c->removed_name != NONE && l->of[c->removed_name] == c->file)
        l->of[c->removed_name] = NONE;
    if (c->added_name != NONE)
        l->of[c->added_name] = c->file;
}

static void add_change(struct power_cuts *p, struct change c)
{
    CHECK(p->pending_count < CHANGES_MAX);
    p->pending[p->pending_count++] = c;
    apply(&p->now, &c);
}

/* Bit i of `survivors` says that pending change i has reached the disk. */
static void add_state(struct power_cuts *p, uint64_t survivors)
{
    struct listing l = p->durable;

    for (int i = 0; i < p->pending_count; i++) {
        if ((survivors >> i & 1) != 0)
            apply(&l, &p->pending[i]);
    }
    for (int i = 0; i < NAMES_MAX; i++)
        l.of[i] = l.of[i] == NONE ? NONE : p->synced[l.of[i]];
    for (int i = 0; i < p->state_count; i++) {
        if (memcmp(&p->states[i], &l, sizeof l) == 0)
            return;
    }
    CHECK(p->state_count < STATES_MAX);
    p->states[p->state_count++] = l;
}

static void add_states(struct power_cuts *p)
{
    for (int i = 0; i < p->pending_count; i++) {
        add_state(p, (UINT64_C(1) << i) - 1);
        add_state(p, UINT64_C(1) << i);
        add_state(p, ~(UINT64_C(1) << i));
    }
    add_state(p, UINT64_MAX);
}

static enum err on_sync(struct file *f, struct errmsg *why)
{
    (void)why;
    for (int i = 0; watched != NULL && i < watched->file_count; i++) {
        if (watched->open[i] == f)
            watched->synced[i] = add_content(watched, f);
    }
    return ERR_NONE;
}

static enum err on_open(struct env *env, const char *path, unsigned flags, struct file **out,
                        struct errmsg *why)
{
    struct power_cuts *p = watched;
    enum err e = disk_posix_ops.open(env, path, flags, out, why);
    int name = e == ERR_NONE ? name_of(p, path) : NONE;

    if (name == NONE || p->now.of[name] != NONE)
        return e;
    CHECK(p->file_count < CONTENTS_MAX);
    p->real_ops = (*out)->ops;
    p->file_ops = *p->real_ops;
    p->file_ops.sync = on_sync;
    (*out)->ops = &p->file_ops;
    p->open[p->file_count] = file_ref(*out);
    add_change(p, (struct change){NONE, name, p->file_count++});
    return e;
}

static enum err on_rename(struct env *env, const char *from, const char *to, struct errmsg *why)
{
    enum err e = disk_posix_ops.rename(env, from, to, why);
    int name = e == ERR_NONE ? name_of(watched, from) : NONE;

    if (name != NONE)
        add_change(watched, (struct change){name, name_of(watched, to), watched->now.of[name]});
    return e;
}

static enum err on_unlink(struct env *env, const char *path, struct errmsg *why)
{
    enum err e = disk_posix_ops.unlink(env, path, why);
    int name = e == ERR_NONE ? name_of(watched, path) : NONE;

    if (name != NONE)
        add_change(watched, (struct change){name, NONE, watched->now.of[name]});
    return e;
}

static enum err on_dir_sync(struct env *env, const char *path, struct errmsg *why)
{
    (void)env;
    (void)why;
    if (strcmp(path, watched->folder) == 0) {
        add_states(watched);
        watched->durable = watched->now;
        watched->pending_count = 0;
    }
    return ERR_NONE;
}

static void take_file(void *ctx, const struct dir_entry *e)
{
    struct power_cuts *p = ctx;
    char path[1024];
    struct errmsg why;
    struct file *f;

    (void)snprintf(path, sizeof path, "%s/%s", p->folder, e->name);
    CHECK(file_open(&p->t->env, path, FILE_READ_ONLY, &f, &why) == ERR_NONE);
    p->synced[p->file_count] = add_content(p, f);
    p->now.of[name_of(p, path)] = p->file_count++;
    file_unref(f);
}

struct power_cuts *power_cuts_watch(struct test_env *t, const char *folder)
{
    struct power_cuts *p = xcalloc(1, sizeof *p);
    struct errmsg why;

    p->t = t;
    p->folder = xstrdup(folder);
    p->content_count = 1;
    for (int i = 0; i < NAMES_MAX; i++)
        p->now.of[i] = NONE;
    CHECK(dir_list(&t->env, folder, take_file, p, &why) == ERR_NONE);
    p->durable = p->now;
    watched = p;
    t->disk.open = on_open;
    t->disk.rename = on_rename;
    t->disk.unlink = on_unlink;
    t->disk.dir_sync = on_dir_sync;
    return p;
}

int power_cuts_end(struct power_cuts *p)
{
    add_states(p);
    p->t->disk = disk_posix_ops;
    watched = NULL;
    for (int i = 0; i < p->file_count; i++) {
        if (p->open[i] == NULL)
            continue;
        p->open[i]->ops = p->real_ops;
        file_unref(p->open[i]);
    }
    return p->state_count;
}

void power_cuts_restore(const struct power_cuts *p, int i)
{
    struct errmsg why;

    CHECK(disk_clear_dir(&p->t->env, p->folder, "", &why) == ERR_NONE);
    for (int name = 0; name < p->name_count; name++) {
        if (p->states[i].of[name] == NONE)
            continue;

        const struct content *c = &p->contents[p->states[i].of[name]];
        struct file *f;

        CHECK(file_open(&p->t->env, p->names[name], FILE_CREATE, &f, &why) == ERR_NONE);
        CHECK(c->size == 0 || file_write(f, 0, c->bytes, c->size, &why) == ERR_NONE);
        file_unref(f);
    }
}

void power_cuts_free(struct power_cuts *p)
{
    for (int i = 0; i < p->name_count; i++)
        free(p->names[i]);
    for (int i = 0; i < p->content_count; i++)
        free(p->contents[i].bytes);
    free(p->folder);
    free(p);
}
