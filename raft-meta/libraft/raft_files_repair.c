/* raft-meta/libraft/raft_files_repair.c -- finds damaged marker files, and repairs those and
 * libraft's files for `fluxmq repair`; see raft_files.h. */
#include "raft-meta/libraft/raft_files_internal.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ASIDE_BYTES_MAX (PATH_BYTES_MAX + 16)

/* ---- notes ---- */

static const char *const note_names[] = {"voters", "cutting", "retired", "ids"};

static bool note_is_damaged(const struct raft_files_options *o, const char *name)
{
    struct errmsg ignored;
    char *text;
    enum err e = raft_note_read(o->env, o->dir, name, &text, &ignored);

    free(text);
    return e == ERR_CORRUPT;
}

void raft_notes_check(const struct raft_files_options *o, struct raft_files_report *report)
{
    struct checker c = {.o = o, .report = report};

    if (report->member_problem != NULL)
        checker_add_finding(&c, RAFT_CORRUPT_FILE, MEMBER_FILE, 0, report->member_problem);
    for (size_t i = 0; i < ARRAY_COUNT(note_names); i++) {
        char file[64];

        (void)snprintf(file, sizeof file, "../fluxmq-raft.%s", note_names[i]);
        if (note_is_damaged(o, note_names[i]))
            checker_add_finding(&c, RAFT_CORRUPT_FILE, file, 0, "does not match its checksum");
    }
}

/* ---- repair ---- */

struct repair {
    struct checker *c;
    bool act;
    void (*print)(void *ctx, const char *line);
};

static void say(struct repair *r, const char *fmt, ...) PRINTF(2, 3);
static void say(struct repair *r, const char *fmt, ...)
{
    char line[2 * ASIDE_BYTES_MAX + 200];
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(line, sizeof line, fmt, ap);
    va_end(ap);
    r->print(r->c->o->ctx, line);
}

/* PATH.cut, with a number where an earlier repair has left one. */
static void name_aside(const struct repair *r, const char *path, char out[ASIDE_BYTES_MAX])
{
    struct errmsg ignored;
    struct file *f;

    (void)snprintf(out, ASIDE_BYTES_MAX, "%s.cut", path);
    for (int i = 2; file_open(r->c->o->env, out, FILE_READ_ONLY, &f, &ignored) == ERR_NONE; i++) {
        file_unref(f);
        (void)snprintf(out, ASIDE_BYTES_MAX, "%s.cut%d", path, i);
    }
}

static enum err set_path_aside(struct repair *r, const char *from, struct errmsg *why)
{
    char to[ASIDE_BYTES_MAX];

    name_aside(r, from, to);
    say(r, "rename %s to %s", from, to);
    return r->act ? disk_rename(r->c->o->env, from, to, why) : ERR_NONE;
}

static enum err set_aside(struct repair *r, const char *name, struct errmsg *why)
{
    char from[PATH_BYTES_MAX];

    checker_path(r->c, name, from);
    return set_path_aside(r, from, why);
}

/* Copies the file aside, cuts it behind its last good batch, and names it by what it holds. */
static enum err cut_corrupt(struct repair *r, struct errmsg *why)
{
    struct checker *c = r->c;
    struct segment *s = c->corrupt_segment;
    char from[PATH_BYTES_MAX], to[PATH_BYTES_MAX], aside[ASIDE_BYTES_MAX], name[NAME_BYTES_MAX];
    uint64_t first = s->is_open ? 0 : s->first;
    uint8_t *p;
    size_t size;
    enum err e;

    if (c->corrupt_offset <= 8)
        return set_aside(r, s->name, why);
    checker_path(c, s->name, from);
    name_aside(r, from, aside);
    say(r,
        "truncate %s at offset %" PRIu64 " (the log ends with index %" PRIu64
        "); the whole file is kept as %s",
        from, c->corrupt_offset, c->corrupt_kept_last, aside);
    if (!r->act)
        return ERR_NONE;
    e = file_slurp(c->o->env, from, SEGMENT_BYTES_MAX, &p, &size, why);
    if (e != ERR_NONE)
        return e;
    e = file_replace(c->o->env, aside, p, size, why);
    if (e == ERR_NONE)
        e = checker_cut_segment(c, s, c->corrupt_offset, true, why);
    free(p);
    if (e != ERR_NONE || s->is_open)
        return e;
    (void)snprintf(name, sizeof name, "%016" PRIu64 "-%016" PRIu64, first, c->corrupt_kept_last);
    checker_path(c, name, to);
    return disk_rename(c->o->env, from, to, why);
}

static enum err repair_metadata(struct repair *r, struct errmsg *why)
{
    struct checker *c = r->c;
    char path[PATH_BYTES_MAX];
    uint8_t content[METADATA_SIZE] = {0};
    uint64_t words[4] = {DISK_FORMAT, 1, c->last_term + 1, 0};
    enum err e = ERR_NONE;

    for (int i = 0; i < 2; i++) {
        char name[] = "metadata1";

        name[8] = (char)('1' + i);
        if (c->metadata[i] && e == ERR_NONE)
            e = set_aside(r, name, why);
    }
    say(r,
        "write metadata1 with term %" PRIu64
        " and no vote (safe because this node is the only voter)",
        words[2]);
    if (!r->act || e != ERR_NONE)
        return e;
    memcpy(content, words, sizeof content); /* little endian, like the machines we run on */
    checker_path(c, "metadata1", path);
    return file_replace(c->o->env, path, content, sizeof content, why);
}

static enum err repair_snapshot(struct repair *r, struct errmsg *why)
{
    struct checker *c = r->c;
    const struct snapshot_name *newest = NULL;
    char meta[NAME_BYTES_MAX + 8];
    enum err e;

    for (int i = 0; i < c->snapshot_count; i++) {
        const struct snapshot_name *s = &c->snapshots[i];

        if (s->has_meta && s->has_data && (newest == NULL || snapshot_name_is_newer(s, newest)))
            newest = s;
    }
    (void)snprintf(meta, sizeof meta, "%s.meta", newest->name);
    e = set_aside(r, meta, why);
    return e == ERR_NONE ? set_aside(r, newest->name, why) : e;
}

static enum err repair_segments(struct repair *r, struct errmsg *why)
{
    struct checker *c = r->c;
    int at = (int)(c->corrupt_segment - c->segments);
    enum err e = ERR_NONE;

    for (int i = c->segment_count - 1; i > at && e == ERR_NONE; i--)
        e = set_aside(r, c->segments[i].name, why);
    return e == ERR_NONE ? cut_corrupt(r, why) : e;
}

/* Without them a start asks the log, and whom the configuration names. But which raft id was given
 * up nothing else tells, unless nobody is left who could take this node for that voter. */
static enum err repair_notes(struct repair *r, struct errmsg *why)
{
    const struct raft_files_options *o = r->c->o;
    enum err e = ERR_NONE;

    for (size_t i = 0; i < ARRAY_COUNT(note_names) && e == ERR_NONE; i++) {
        char from[PATH_BYTES_MAX];

        if (!note_is_damaged(o, note_names[i]))
            continue;
        raft_note_path(o->dir, note_names[i], from);
        if (strcmp(note_names[i], "retired") == 0 && !r->c->report->votes_alone) {
            errmsg_set(why, "%s is damaged, and its content cannot be rebuilt. " RAFT_REJOIN, from,
                       o->dir);
            return ERR_CONFIG;
        }
        e = set_path_aside(r, from, why);
    }
    return e;
}

static enum err repair_member(struct repair *r, struct errmsg *why)
{
    const struct raft_files_options *o = r->c->o;
    uint64_t id = checker_own_raft_id(r->c);
    char path[PATH_BYTES_MAX], text[NAME_BYTES_MAX];

    checker_path(r->c, MEMBER_FILE, path);
    if (id == 0) {
        errmsg_set(why, "%s is damaged, and its content cannot be rebuilt. " RAFT_REJOIN, path,
                   o->dir);
        return ERR_CONFIG;
    }
    say(r, "write %s again, with raft id %" PRIu64 " from the metadata log", path, id);
    (void)snprintf(text, sizeof text, "%" PRIu64 " %s\n", id, o->voter);
    return r->act ? file_replace(o->env, path, text, strlen(text), why) : ERR_NONE;
}

enum err raft_files_repair(const struct raft_files_options *o, bool act,
                           void (*print)(void *ctx, const char *line), struct errmsg *why)
{
    struct raft_files_report report = {.any = false};
    struct checker c = {.o = o, .report = &report};
    struct repair r = {.c = &c, .act = act, .print = print};
    enum err e = checker_run(&c, why);

    if (e != ERR_NONE)
        goto done;
    if (report.corrupt_count == 0) {
        e = repair_notes(&r, why);
        if (e == ERR_NONE && report.member_problem != NULL)
            e = repair_member(&r, why);
        goto done;
    }
    if (!report.votes_alone) {
        errmsg_set(why,
                   "%s: cannot be repaired, because the cluster has other voters. " RAFT_REJOIN,
                   o->dir, o->dir);
        e = ERR_CONFIG;
        goto done;
    }
    say(&r,
        "discard the acknowledged metadata changes after the damage (topics, configs, leaders)");
    /* A bad snapshot first: whether the log still reaches back far enough is seen by the next
     * check. */
    if (c.corrupt_snapshot)
        e = repair_snapshot(&r, why);
    else if (c.corrupt_segment != NULL)
        e = repair_segments(&r, why);
    if (e == ERR_NONE && c.corrupt_metadata)
        e = repair_metadata(&r, why);
    if (e == ERR_NONE && act)
        e = dir_sync(o->env, o->dir, why);
    if (e == ERR_NONE && act && !c.corrupt_snapshot)
        e = checker_remove_end_mark(&c, why);

done:
    checker_deinit(&c);
    return e;
}
