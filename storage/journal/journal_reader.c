#include "storage/journal/journal_reader.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/grow.h"
#include "protocol/base/mutant.h"
#include "protocol/records/crc32c.h"
#include "storage/format/storage_life.h"

/* Where an entry lies. The journal is too large to keep the entries themselves in memory. */
struct place {
    struct uuid topic_id;
    uint64_t sequence;
    int32_t partition;
    uint32_t offset, size, name_crc;
    bool is_release;
};

struct journal_reader {
    struct text path;
    struct file *file;
    struct errmsg damage;
    struct place *places; /* in the end, only the needed runs, by log and then by age */
    size_t place_count;
    size_t *firsts; /* each log's first place, and then place_count */
    int log_count;
};

struct scan {
    uint64_t generation;
    uint64_t *sequences; /* of the valid frames */
    size_t count;
    struct journal_frame newest;
};

static enum err read_at(const struct journal_reader *r, uint64_t offset, uint8_t *out, size_t size,
                        size_t *n_read, struct errmsg *why)
{
    enum err e = file_read(r->file, offset, out, size, n_read);

    if (e != ERR_NONE)
        errmsg_set(why, "%s cannot be read at byte %llu", r->path.ptr, (unsigned long long)offset);
    return e;
}

static uint32_t name_crc(struct str topic)
{
    return crc32c(0, topic.ptr, (size_t)topic.len);
}

static void add_frame(struct journal_reader *r, struct scan *s, const struct journal_frame *f,
                      const uint8_t *p, uint64_t offset)
{
    struct journal_entry e;

    s->sequences = grow_by_one(s->sequences, s->count, sizeof *s->sequences);
    s->sequences[s->count++] = f->sequence;
    if (f->sequence > s->newest.sequence)
        s->newest = *f;
    if (f->sequence < s->newest.tail)
        return;
    for (size_t at = JOURNAL_FRAME_HEADER_BYTES; journal_entry_decode(p, f->size, &at, &e);) {
        size_t size = journal_entry_size(&e);

        r->places = grow_by_one(r->places, r->place_count, sizeof *r->places);
        r->places[r->place_count++] = (struct place){.topic_id = e.topic_id,
                                                     .sequence = f->sequence,
                                                     .partition = e.partition,
                                                     .name_crc = name_crc(e.topic),
                                                     .offset = (uint32_t)(offset + at - size),
                                                     .size = (uint32_t)size,
                                                     .is_release = e.is_release};
    }
}

static enum err scan_frames(struct journal_reader *r, struct scan *s, uint8_t *buffer,
                            struct errmsg *why)
{
    uint64_t end = MIN(file_size(r->file), FILE_BLOCK_BYTES + JOURNAL_EXTENTS_BYTES_MAX);

    for (uint64_t from = FILE_BLOCK_BYTES; from < end; from += JOURNAL_EXTENT_BYTES_MAX) {
        struct journal_frame f;
        size_t size = 0;
        enum err e = read_at(r, from, buffer, JOURNAL_EXTENT_BYTES_MAX, &size, why);

        if (e != ERR_NONE)
            return e;
        for (size_t at = 0; at < size;) {
            bool is_valid = journal_frame_decode(buffer + at, size - at, s->generation, &f) &&
                            f.tail > 0 && f.tail <= f.sequence;

            if (is_valid)
                add_frame(r, s, &f, buffer + at, from + at);
            at += is_valid ? journal_padded_size(f.size) : FILE_BLOCK_BYTES;
        }
    }
    return ERR_NONE;
}

static void check_gaps(struct journal_reader *r, const struct scan *s)
{
    uint64_t needed = s->count > 0 ? s->newest.sequence - s->newest.tail + 1 : 0, found = 0;

    for (size_t i = 0; i < s->count; i++)
        found += s->sequences[i] >= s->newest.tail;
    if (found != needed && r->damage.text[0] == '\0')
        errmsg_set(&r->damage, "%s has %llu valid frames where %llu were written", r->path.ptr,
                   (unsigned long long)found, (unsigned long long)needed);
}

static int compare_logs(const struct place *a, const struct place *b)
{
    int order = uuid_cmp(&a->topic_id, &b->topic_id);

    return order != 0 ? order : (a->partition > b->partition) - (a->partition < b->partition);
}

static int compare_places(const void *x, const void *y)
{
    const struct place *a = x, *b = y;
    int order = compare_logs(a, b);

    if (order == 0)
        order = (a->sequence > b->sequence) - (a->sequence < b->sequence);
    return order != 0 ? order : (a->offset > b->offset) - (a->offset < b->offset);
}

enum err journal_find_file(struct env *env, const char *dir, const char *name, struct errmsg *why)
{
    struct text path = {.ptr = NULL};
    struct file *f;

    text_add(&path, "%s/%s", dir, name);

    enum err e = file_open(env, path.ptr, FILE_READ_ONLY, &f, why);

    if (e == ERR_NONE)
        file_unref(f);
    text_deinit(&path);
    return e;
}

/* A release file is newer than all frames, so it turns its log's last entry into a release. */
static enum err apply_release_files(struct journal_reader *r, const char *dir, struct errmsg *why)
{
    for (size_t i = 0; i < r->place_count; i++) {
        struct place *p = &r->places[i];
        char name[JOURNAL_RELEASE_NAME_SIZE];

        if (i + 1 < r->place_count && compare_logs(p, p + 1) == 0)
            continue;
        journal_release_name(&p->topic_id, p->partition, name);

        enum err e = journal_find_file(r->file->env, dir, name, why);

        if (e != ERR_NONE && e != ERR_NOT_FOUND)
            return e;
        p->is_release = p->is_release || e == ERR_NONE;
    }
    return ERR_NONE;
}

/* Drops the runs that lie below the tail or before a release, and groups the others by log. */
static void keep_needed(struct journal_reader *r, uint64_t tail)
{
    size_t count = 0;

    for (size_t i = 0; i < r->place_count; i++) {
        const struct place *p = &r->places[i];

        while (p->is_release && count > 0 && compare_logs(&r->places[count - 1], p) == 0)
            count--;
        if (!p->is_release && p->sequence >= tail)
            r->places[count++] = *p;
    }
    r->place_count = count;
    r->firsts = xcalloc(count + 1, sizeof *r->firsts);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || compare_logs(&r->places[i - 1], &r->places[i]) != 0)
            r->firsts[r->log_count++] = i;
    }
    r->firsts[r->log_count] = count;
}

/* The generation is 0 if a crash came before the marker had it. */
static enum err read_marker(struct env *env, const char *dir, uint64_t *generation,
                            struct errmsg *why)
{
    struct text path = {.ptr = NULL};
    uint8_t *p = NULL;
    size_t size = 0;

    text_add(&path, "%s/" FILE_JOURNAL_MARKER, dir);

    enum err e = file_slurp(env, path.ptr, FILE_BLOCK_BYTES, &p, &size, why);

    *generation = e == ERR_NONE && size == sizeof *generation ? load_be64(p) : 0;
    if (e == ERR_NONE)
        free(p);
    text_deinit(&path);
    return e;
}

/* The marker is created after the first block is durable, and before any other frame is written. */
static enum err read_file(struct journal_reader *r, const char *dir, bool has_marker,
                          uint64_t generation, struct errmsg *why)
{
    uint8_t *buffer = xmalloc(JOURNAL_EXTENT_BYTES_MAX);
    struct scan s = {.count = 0};
    struct journal_frame first;
    size_t size = 0;
    enum err e = read_at(r, 0, buffer, FILE_BLOCK_BYTES, &size, why);
    bool is_valid = e == ERR_NONE && journal_frame_decode(buffer, size, 0, &first) &&
                    first.sequence == 0 && first.generation != 0;

    if (is_valid && generation != 0 && first.generation != generation) {
        errmsg_set(&r->damage, "%s is another directory's journal, or an older copy", r->path.ptr);
    } else if (is_valid) {
        if (file_size(r->file) < first.tail)
            errmsg_set(&r->damage, "%s has %llu bytes where %llu were written", r->path.ptr,
                       (unsigned long long)file_size(r->file), (unsigned long long)first.tail);
        s.generation = MUTANT(927) ? 0 : first.generation;
        e = scan_frames(r, &s, buffer, why);
    } else if (has_marker) {
        errmsg_set(&r->damage, "%s has no valid first block", r->path.ptr);
    }
    check_gaps(r, &s);
    if (r->place_count > 0)
        qsort(r->places, r->place_count, sizeof *r->places, compare_places);
    if (e == ERR_NONE)
        e = apply_release_files(r, dir, why);
    keep_needed(r, s.newest.tail);
    free(s.sequences);
    free(buffer);
    return e;
}

/* If disk-life cannot be read, the directory vouches for nothing anyway. */
static bool is_journaled(struct env *env, const char *dir)
{
    struct storage_life life;
    struct disk_identity file;
    struct errmsg ignored;

    return storage_life_read(env, dir, FILE_DISK_LIFE, &life, &file, &ignored) == ERR_NONE &&
           life.is_journaled;
}

enum err journal_reader_open(struct env *env, const char *dir, struct journal_reader **out,
                             struct errmsg *why)
{
    uint64_t generation;
    enum err marker = read_marker(env, dir, &generation, why);

    if (marker != ERR_NONE && marker != ERR_NOT_FOUND)
        return marker;
    if (marker == ERR_NOT_FOUND && is_journaled(env, dir))
        marker = ERR_NONE;

    struct journal_reader *r = xcalloc(1, sizeof *r);

    text_add(&r->path, "%s/" FILE_JOURNAL, dir);

    enum err e = file_open(env, r->path.ptr, FILE_READ_ONLY, &r->file, why);

    if (e == ERR_NONE) {
        e = read_file(r, dir, marker == ERR_NONE, generation, why);
    } else if (e == ERR_NOT_FOUND && marker == ERR_NONE) {
        errmsg_set(&r->damage, "%s was removed", r->path.ptr);
        e = ERR_NONE;
    }
    if (e == ERR_NONE)
        *out = r;
    else
        journal_reader_free(r);
    return e;
}

void journal_reader_free(struct journal_reader *r)
{
    if (r == NULL)
        return;
    if (r->file != NULL)
        file_unref(r->file);
    text_deinit(&r->path);
    free(r->places);
    free(r->firsts);
    free(r);
}

const char *journal_reader_damage(const struct journal_reader *r)
{
    return r->damage.text[0] != '\0' ? r->damage.text : NULL;
}

int journal_reader_log_count(const struct journal_reader *r)
{
    return r->log_count;
}

bool journal_reader_has_name(const struct journal_reader *r, struct str topic, int32_t partition)
{
    uint32_t crc = name_crc(topic);

    for (int i = 0; i < r->log_count; i++) {
        const struct place *p = &r->places[r->firsts[i]];

        if (p->partition == partition && p->name_crc == crc)
            return true;
    }
    return false;
}

int journal_reader_find(const struct journal_reader *r, const struct uuid *topic_id,
                        int32_t partition)
{
    const struct place wanted = {.topic_id = *topic_id, .partition = partition};

    for (int low = 0, high = r->log_count; low < high;) {
        int middle = low + (high - low) / 2;
        int order = compare_logs(&r->places[r->firsts[middle]], &wanted);

        if (order == 0)
            return middle;
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return -1;
}

/* The entry `e` lies at the end of `out`. Joins it to the entry at *last_at, if it continues that.
 */
static void add_run(struct journal_runs *out, size_t *last_at, const struct journal_entry *e)
{
    struct journal_entry last;
    size_t at = *last_at;

    if (!journal_entry_decode(out->bytes, out->size, &at, &last) ||
        last.segment_base != e->segment_base || last.position + last.size != e->position) {
        *last_at = out->size;
        out->size += journal_entry_size(e);
        return;
    }
    memmove(out->bytes + out->size, e->batches, e->size);
    out->size += e->size;

    char name[UINT8_MAX];

    last.topic.ptr = memcpy(name, last.topic.ptr, (size_t)last.topic.len);
    last.size += e->size;
    last.end_offset = e->end_offset;
    last.batches = NULL;
    journal_entry_encode(&last, out->bytes + *last_at);
}

enum err journal_reader_collect(const struct journal_reader *r, int log, struct journal_runs *out,
                                struct errmsg *why)
{
    const struct place *first = r->places + r->firsts[log], *end = r->places + r->firsts[log + 1];
    size_t capacity = JOURNAL_FRAME_HEADER_BYTES, last_at = JOURNAL_FRAME_HEADER_BYTES;

    for (const struct place *p = first; p < end; p++)
        capacity += p->size;
    *out = (struct journal_runs){xmalloc(capacity), JOURNAL_FRAME_HEADER_BYTES};
    for (const struct place *p = first; p < end; p++) {
        struct journal_entry run;
        size_t size = 0, at = 0;
        enum err e = read_at(r, p->offset, out->bytes + out->size, p->size, &size, why);

        if (e == ERR_NONE && !journal_entry_decode(out->bytes + out->size, size, &at, &run)) {
            errmsg_set(why, "%s has changed while it was read", r->path.ptr);
            e = ERR_IO;
        }
        if (e != ERR_NONE) {
            free(out->bytes);
            *out = (struct journal_runs){.bytes = NULL};
            return e;
        }
        add_run(out, &last_at, &run);
    }
    journal_frame_seal(&(struct journal_frame){.size = out->size}, out->bytes);
    return ERR_NONE;
}

bool journal_runs_next(const struct journal_runs *runs, size_t *at, struct journal_entry *out)
{
    *at = MAX(*at, JOURNAL_FRAME_HEADER_BYTES);
    return *at < runs->size && journal_entry_decode(runs->bytes, runs->size, at, out);
}
