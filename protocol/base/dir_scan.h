/* protocol/base/dir_scan.h -- a listing of a directory that examines only some of its entries.
 *
 * dir_list() makes a system call for each entry, and a start lists the directory of every
 * partition. On a disk without this operation, dir_list() is used, and every entry comes with its
 * details.
 */
#ifndef FLUXMQ_BASE_DIR_SCAN_H
#define FLUXMQ_BASE_DIR_SCAN_H

#include "protocol/base/env.h"

#define DIR_SCAN_CONTENT_BYTES_MAX 4096

enum dir_interest {
    DIR_SKIP,    /* the entry may be left out */
    DIR_NAME,    /* only `name`, `is_dir` and `is_link` are needed; the others may be 0 */
    DIR_DETAILS, /* as dir_list() gives them */
};

struct dir_scan {
    /* If it is NULL, nothing is listed, and only `device` and `changed_unix_ms` are found. */
    void (*on_entry)(void *ctx, const struct dir_entry *e);
    void *ctx;
    enum dir_interest (*interest)(const char *name); /* NULL: DIR_DETAILS */
    /* A file in the directory to read, or NULL. on_content() is not called if the file is missing,
     * unreadable or larger than DIR_SCAN_CONTENT_BYTES_MAX. A zero byte follows the content. */
    const char *content_name;
    void (*on_content)(void *ctx, const uint8_t *p, size_t size);

    /* These results describe the directory itself. They stay 0 on a disk without this operation,
     * where the scan of the parent has given them. */
    int64_t changed_unix_ms;
    uint64_t device;
};

/* Entries come sorted by name. [pool] */
MUST_USE enum err dir_scan(struct env *env, const char *path, struct dir_scan *scan,
                           struct errmsg *why);

#endif
