#include "protocol/base/dir_scan.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

enum err dir_scan(struct env *env, const char *path, struct dir_scan *scan, struct errmsg *why)
{
    char file[PATH_MAX];
    struct errmsg ignored;
    uint8_t *p;
    size_t size;

    if (env->disk->dir_scan != NULL)
        return env->disk->dir_scan(env, path, scan, why);
    if (scan->on_entry == NULL)
        return ERR_NONE;
    if (scan->content_name != NULL &&
        snprintf(file, sizeof file, "%s/%s", path, scan->content_name) < PATH_MAX &&
        file_slurp(env, file, DIR_SCAN_CONTENT_BYTES_MAX, &p, &size, &ignored) == ERR_NONE) {
        scan->on_content(scan->ctx, p, size);
        free(p);
    }
    return dir_list(env, path, scan->on_entry, scan->ctx, why);
}
