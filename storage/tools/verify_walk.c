/* storage/tools/verify_walk.c -- what all parts of `fluxmq verify` share: the report of findings,
 * and reading small files. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "storage/tools/verify_internal.h"

/* ---- reports ---- */

const char *finding_kind_name(enum finding_kind kind)
{
    static const char *const names[FINDING_KINDS] = {
        "unreadable",
        "damaged batch",
        "CRC",
        "damaged record",
        "offsets",
        "leader epochs",
        "torn tail",
        "log end",
        "offset index",
        "time index",
        "transaction index",
        "producer snapshot",
        "epoch checkpoint",
        "partition.metadata",
        "meta.properties",
        "offset checkpoint",
        "clean state",
        "stray file",
        "replicas differ",
        "fluxmq-cleaned",
        "journal",
    };

    return kind >= 0 && kind < FINDING_KINDS ? names[kind] : "?";
}

void verify_report_deinit(struct verify_report *r)
{
    for (size_t i = 0; i < r->count; i++) {
        free(r->v[i].path);
        free(r->v[i].text);
    }
    free(r->v);
    *r = (struct verify_report){.v = NULL};
}

static void push(struct verify_report *r, const struct finding *f)
{
    if (r->count == r->capacity) {
        r->capacity = r->capacity == 0 ? 8 : r->capacity * 2;
        r->v = xrealloc(r->v, r->capacity * sizeof *r->v);
    }
    r->v[r->count++] = *f;
}

void verify_report_merge(struct verify_report *to, struct verify_report *from)
{
    for (size_t i = 0; i < from->count; i++)
        push(to, &from->v[i]);
    for (size_t i = 0; i < ARRAY_COUNT(to->weights); i++)
        to->weights[i] += from->weights[i];
    to->bytes += from->bytes;
    to->partitions += from->partitions;
    to->segments += from->segments;
    to->batches += from->batches;
    to->records += from->records;
    to->compacted += from->compacted;
    free(from->v);
    *from = (struct verify_report){.v = NULL};
}

void verify_report_add(struct verify_report *r, enum finding_kind kind, enum finding_weight weight,
                       const char *path, uint64_t position, int64_t base_offset, int64_t offset,
                       const char *fmt, ...)
{
    char text[640];
    va_list args;

    r->weights[weight]++;
    if (r->count >= FINDINGS_KEPT_MAX)
        return;
    va_start(args, fmt);
    (void)vsnprintf(text, sizeof text, fmt, args);
    va_end(args);
    /* Texts quote damaged files; what they hold must not reach a terminal. */
    for (char *c = text; *c != '\0'; c++) {
        if (*c < ' ' || *c > '~')
            *c = '?';
    }
    push(r, &(struct finding){
                .kind = kind,
                .weight = weight,
                .path = xstrdup(path),
                .position = position,
                .base_offset = base_offset,
                .offset = offset,
                .text = xstrdup(text),
            });
}

/* ---- files ---- */

void walk_path(const struct walk *w, int64_t base, const char *suffix, char out[VERIFY_PATH_MAX])
{
    char name[SEGMENT_NAME_SIZE];

    segment_file_name(base, suffix, name);

    size_t n = strlen(name);
    bool is_swap = false;

    for (int i = 0; i < w->swaps.name_count && swap_files_replace(&w->swaps, base); i++)
        is_swap = is_swap || (strncmp(w->swaps.names[i], name, n) == 0 &&
                              strcmp(w->swaps.names[i] + n, SUFFIX_SWAP) == 0);
    (void)snprintf(out, VERIFY_PATH_MAX, "%s/%s%s", w->folder, name, is_swap ? SUFFIX_SWAP : "");
}

uint8_t *walk_slurp(struct walk *w, const char *path, size_t *size)
{
    struct errmsg why = {""};
    uint8_t *p = NULL;
    enum err e = file_slurp(w->env, path, VERIFY_FILE_BYTES_MAX, &p, size, &why);

    if (e == ERR_NONE) {
        w->report->bytes += *size;
        return p;
    }
    if (e != ERR_NOT_FOUND)
        verify_report_add(w->report, FINDING_IO, FINDING_DAMAGE, path, 0, -1, -1, "%s", why.text);
    return NULL;
}
