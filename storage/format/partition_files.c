/* storage/format/partition_files.c -- see partition_files.h. */
#include "storage/format/partition_files.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "storage/format/link_state.h"
#include "storage/format/swap_files.h"

static void push_offset(int64_t **v, int *count, int64_t offset)
{
    if ((*count & (*count - 1)) == 0) /* grows at each power of two */
        *v = xrealloc(*v, (size_t)MAX(*count * 2, 1) * sizeof **v);
    (*v)[(*count)++] = offset;
}

static void push_name(char ***v, int *count, const char *name)
{
    if ((*count & (*count - 1)) == 0)
        *v = xrealloc(*v, (size_t)MAX(*count * 2, 1) * sizeof **v);
    (*v)[(*count)++] = xstrdup(name);
}

static void free_names(char **v, int count)
{
    for (int i = 0; i < count; i++)
        free(v[i]);
    free(v);
}

static bool ends_with(const char *name, const char *suffix)
{
    size_t n = strlen(name), m = strlen(suffix);

    return n >= m && strcmp(name + n - m, suffix) == 0;
}

static void sort_entry(void *ctx, const struct dir_entry *e)
{
    struct folder *f = ctx;
    int64_t offset;

    f->links = f->links || e->is_link;
    /* Whatever has a segment's name counts as one: if it is no file, opening it says so. */
    if (segment_name_offset(e->name, ".log", &offset))
        push_offset(&f->segments, &f->segment_count, offset); /* the list is sorted by name */
    else if (e->is_dir)
        return;
    else if (segment_name_offset(e->name, ".snapshot", &offset))
        push_offset(&f->snapshots, &f->snapshot_count, offset);
    else if (ends_with(e->name, LOG_CUT_SUFFIX))
        push_name(&f->cuts, &f->cut_count, e->name);
    else if (strcmp(e->name, FILE_GAPS) == 0)
        f->gaps = true;
    else if (strcmp(e->name, FILE_LINK) == 0)
        f->link = true;
    else if (strcmp(e->name, FILE_LOST_START) == 0)
        f->lost = true;
    else if (strcmp(e->name, FILE_SAVED_RUNS) == 0)
        f->runs = true;
    else if (strcmp(e->name, FILE_SALVAGE) == 0)
        f->manifest = true;
    else if (swap_file_name(e->name))
        f->swaps = true;
    else if (ends_with(e->name, ".fluxmq-cut") || ends_with(e->name, ".deleted") ||
             ends_with(e->name, ".cleaned") || ends_with(e->name, ".tmp"))
        push_name(&f->leftovers, &f->leftover_count, e->name);
}

bool folder_has_segment(const struct folder *f, int64_t base)
{
    for (int i = 0; i < f->segment_count; i++) {
        if (f->segments[i] == base)
            return true;
    }
    return false;
}

/* Hints without records. */
static void sort_orphan(void *ctx, const struct dir_entry *e)
{
    struct folder *f = ctx;
    int64_t offset;

    if (!e->is_dir &&
        (segment_name_offset(e->name, ".index", &offset) ||
         segment_name_offset(e->name, ".timeindex", &offset) ||
         segment_name_offset(e->name, ".txnindex", &offset)) &&
        !folder_has_segment(f, offset))
        push_name(&f->leftovers, &f->leftover_count, e->name);
}

enum err folder_read(struct env *env, const char *path, struct folder *out, struct errmsg *why)
{
    *out = (struct folder){.segment_count = 0};

    enum err e = dir_list(env, path, sort_entry, out, why);

    if (e == ERR_NONE)
        e = dir_list(env, path, sort_orphan, out, why);
    if (e != ERR_NONE)
        folder_deinit(out);
    return e;
}

void folder_deinit(struct folder *f)
{
    free_names(f->leftovers, f->leftover_count);
    free_names(f->cuts, f->cut_count);
    free(f->segments);
    free(f->snapshots);
    *f = (struct folder){.segment_count = 0};
}

void cut_name(const char *stem, int n, const char *suffix, char out[CUT_NAME_SIZE])
{
    if (n == 1)
        (void)snprintf(out, CUT_NAME_SIZE, "%s%s", stem, suffix);
    else
        (void)snprintf(out, CUT_NAME_SIZE, "%s.%d%s", stem, n, suffix);
}

bool partition_folder_parse(const char *name, char topic[250], int32_t *partition)
{
    const char *dash = strrchr(name, '-');
    size_t n = dash != NULL ? (size_t)(dash - name) : 0;

    if (n == 0 || n > 249 || dash[1] < '0' || dash[1] > '9' ||
        (dash[1] == '0' && dash[2] != '\0') || !parse_int32(str_from(dash + 1), partition))
        return false;
    for (size_t i = 0; i < n; i++) {
        if (strchr("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-", name[i]) ==
            NULL)
            return false;
    }
    memcpy(topic, name, n);
    topic[n] = '\0';
    return strcmp(topic, ".") != 0 && strcmp(topic, "..") != 0;
}
