#include "tests/sim/world/replay_model.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "storage/format/partition_files.h"
#include "storage/format/swap_files.h"
#include "storage/journal/journal_reader.h"

#define LENGTH_END  12 /* in a batch's header, as is the next */
#define AT_DELTA    23
#define NAME_DIGITS 20

/* How far one segment is recovered. */
struct reach {
    int64_t segment_base, offset;
    uint64_t position;
};

static bool is_segment(const struct entry *e)
{
    return e->name[0] == '0' && strlen(e->name) == NAME_DIGITS + strlen(".log") &&
           strcmp(e->name + NAME_DIGITS, ".log") == 0;
}

static int64_t base_of(const struct entry *e)
{
    return strtoll(e->name, NULL, 10);
}

/* The names must be asked for in their order, and *next begins as 0. If the disk has another file
 * of that name, a copy with the same records is replacing it. */
static bool has_durable_name(const struct inode *folder, const char *name, size_t *next)
{
    for (; *next < folder->durable_count; ++*next) {
        if (folder->durable[*next].name == name) { /* the volume has one copy of each name */
            ++*next;
            return true;
        }
        if (strcmp(folder->durable[*next].name, name) > 0)
            break;
    }
    return false;
}

/* A start completes such a swap. */
static bool is_in_swap(const struct inode *folder, const char *name)
{
    char swap[SEGMENT_NAME_SIZE];

    (void)snprintf(swap, sizeof swap, "%s" SUFFIX_SWAP, name);
    return dir_find_durable(folder, swap) != NULL;
}

/* Returns the batch's size, or 0 if none begins there. */
static uint64_t read_batch(const struct inode *file, uint64_t position, int64_t *next_offset)
{
    uint8_t header[AT_DELTA + 4];

    if (position + RECORD_BATCH_HEADER_SIZE > file->size)
        return 0;
    inode_read(file, position, header, sizeof header);
    *next_offset = (int64_t)(load_be64(header) + load_be32(header + AT_DELTA) + 1);
    return load_be32(header + 8) > 0 ? LENGTH_END + (uint64_t)load_be32(header + 8) : 0;
}

static void walk_batches(struct inode *file, struct reach *r)
{
    uint64_t end = inode_durable_prefix(file), size;
    int64_t next_offset, walked_offset = r->segment_base;

    if (read_batch(file, file->last_batch, &next_offset) + file->last_batch > end)
        file->last_batch = 0;
    for (uint64_t at = file->last_batch;
         (size = read_batch(file, at, &next_offset)) > 0 && at + size <= end; at += size) {
        if (next_offset <= walked_offset)
            break; /* a power failure has torn its header, so no later walk may begin here */
        walked_offset = next_offset;
        file->last_batch = at;
        r->position = at + size;
        r->offset = MAX(r->offset, next_offset);
    }
}

static void replay_run(struct reach *r, const struct model_run *run)
{
    if (run->segment_base != r->segment_base || run->position > r->position)
        return;
    r->position = MAX(r->position, (uint64_t)run->position + run->size);
    r->offset = MAX(r->offset, run->end_offset);
}

static void replay_saved(struct reach *r, const struct inode *file)
{
    struct journal_runs saved = {.size = (size_t)inode_durable_prefix(file)};
    struct journal_entry e;

    saved.bytes = xmalloc(saved.size + 1);
    inode_read(file, 0, saved.bytes, saved.size);
    for (size_t at = 0; journal_runs_next(&saved, &at, &e);)
        replay_run(r, &(struct model_run){.segment_base = e.segment_base,
                                          .end_offset = e.end_offset,
                                          .position = e.position,
                                          .size = e.size});
    free(saved.bytes);
}

int64_t replay_model_end(const struct inode *folder, const struct model_run *runs, size_t count)
{
    const struct inode *id = dir_find_durable(folder, "partition.metadata");

    if (id == NULL || id->durable_size == 0)
        return 0;

    const struct inode *saved = dir_find_durable(folder, FILE_SAVED_RUNS);
    const struct entry *last = folder->now + folder->now_count;
    int64_t end_offset = 0, ignored;
    size_t next_name = 0;

    while (last > folder->now && !is_segment(--last))
        ;
    for (const struct entry *e = folder->now; e != NULL && e < folder->now + folder->now_count;
         e++) {
        struct inode *file = e->inode;
        bool is_clean = file->changed_end == 0 && file->durable_size == file->size;
        bool has_name = has_durable_name(folder, e->name, &next_name);

        if ((e != last && is_clean && has_name) || !is_segment(e))
            continue;

        struct reach r = {.segment_base = base_of(e), .offset = base_of(e)};

        if (!has_name && !is_in_swap(folder, e->name))
            return r.offset; /* the segments before it are whole */
        walk_batches(file, &r);
        if (saved != NULL)
            replay_saved(&r, saved);
        for (size_t i = 0; i < count; i++)
            replay_run(&r, &runs[i]);
        end_offset = r.offset;
        if (read_batch(file, r.position, &ignored) > 0)
            break; /* recovery stops at the first batch that is lost */
    }
    return end_offset;
}

bool replay_model_revives(const struct inode *folder, const struct model_run *run)
{
    const struct entry *first = folder->now;
    char name[SEGMENT_NAME_SIZE];
    uint8_t mark[RUN_MARK_BYTES];

    segment_file_name(run->segment_base, ".log", name);

    const struct inode *file = dir_find(folder, name);

    if (file == NULL) { /* a replay skips the segments that retention has deleted */
        while (first < folder->now + folder->now_count && !is_segment(first))
            first++;
        return first == folder->now + folder->now_count || base_of(first) < run->segment_base;
    }
    inode_read(file, run->last_position, mark, sizeof mark);
    return file->size < (uint64_t)run->position + run->size ||
           memcmp(mark, run->mark, sizeof mark) != 0;
}
