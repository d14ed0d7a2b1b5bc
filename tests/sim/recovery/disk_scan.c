#include "tests/sim/recovery/disk_scan.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/records/record_batch.h"
#include "storage/dir/log_dir_salvage.h"
#include "storage/salvage/salvage_reader.h"
#include "tests/sim/recovery/rescue.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/volume.h"

#define MAGIC_AT 16

static bool ends_with(const char *name, const char *suffix)
{
    size_t size = strlen(name);

    return size >= strlen(suffix) && strcmp(name + size - strlen(suffix), suffix) == 0;
}

static enum copy_place place_of(const char *directory)
{
    return ends_with(directory, SALVAGE_SUFFIX) ? IN_SALVAGE
           : ends_with(directory, STRAY_SUFFIX) ? IN_STRAY
                                                : IN_REPLICA;
}

/* Recovery ends a replica at its first damage, but the reader of salvage goes on after it. */
static bool next_batch(const uint8_t *bytes, size_t size, enum copy_place place, size_t *position,
                       struct record_batch *out)
{
    for (; size - *position >= RECORD_BATCH_HEADER_SIZE; ++*position) {
        if (bytes[*position + MAGIC_AT] == RECORD_BATCH_MAGIC &&
            record_batch_parse(bytes + *position, size - *position, out) == ERR_NONE &&
            record_batch_crc_ok(out)) {
            *position += (size_t)out->size_bytes;
            return true;
        }
        if (place == IN_REPLICA)
            break;
    }
    return false;
}

/* `first` has the place, the directory, and the lowest offset that counts. Returns the lowest
 * offset that counts in the bytes that follow. */
static int64_t add_batches(struct disk_scan *s, const uint8_t *bytes, size_t size,
                           struct record_copy first)
{
    size_t position = 0;
    struct record_batch b;

    while (next_batch(bytes, size, first.place, &position, &b)) {
        struct record_iterator it;
        struct record record;

        CHECK(record_iterator_init(&it, &b, RECORDS_WHOLE, NULL, 1 << 20) == ERR_NONE);
        while (record_iterator_next(&it, &record) == ERR_NONE) {
            struct record_copy c = first;
            struct bytes number;
            struct str name;

            c.offset = record.offset;
            if (record_header_next(&record.headers, &name, &number))
                c.record = load_be32(number.ptr);
            if (s->count == s->capacity) {
                s->capacity = 2 * s->capacity + 256;
                s->v = xrealloc(s->v, s->capacity * sizeof *s->v);
            }
            if (c.offset >= first.offset)
                s->v[s->count++] = c;
        }
        record_iterator_deinit(&it);
        /* A torn write can zero a base offset, which the CRC does not cover. */
        first.offset = MAX(first.offset, record_batch_last_offset(&b) + 1);
    }
    return first.offset;
}

void disk_scan_batch(struct disk_scan *s, const struct record_batch *b)
{
    (void)add_batches(s, b->ptr, (size_t)b->size_bytes, (struct record_copy){.place = IN_REPLICA});
}

/* ---- the files ---- */

/* As in Kafka, a power failure may take the topic id of a log that was never synced. */
static bool has_topic_id(const struct inode *directory)
{
    const struct inode *file = dir_find(directory, "partition.metadata");
    char text[64] = "";

    if (file != NULL)
        inode_read(file, 0, text, (size_t)MIN(file->size, (uint64_t)sizeof text - 1));
    return strlen(text) >= strlen("version: 0\ntopic_id: ") + UUID_TEXT_SIZE - 1;
}

static void scan_directory(struct disk_scan *s, const struct entry *directory)
{
    struct record_copy first = {.directory = directory->inode->number,
                                .place = place_of(directory->name)};

    if (first.place == IN_REPLICA && !has_topic_id(directory->inode))
        return;
    for (size_t i = 0; i < directory->inode->now_count; i++) {
        const struct entry *e = &directory->inode->now[i];
        size_t size = (size_t)e->inode->size;
        bool is_begun = ends_with(e->name, SALVAGE_BEGUN_SUFFIX);

        if (!ends_with(e->name, ".log") && !ends_with(e->name, ".log.swap") && !is_begun)
            continue;
        /* A salvage entry may share a file with its log, and owns only the end of that file. */
        first.offset = is_begun ? 0 : strtoll(e->name, NULL, 10);

        uint8_t *bytes = xmalloc(size + 1);

        inode_read(e->inode, 0, bytes, size);
        (void)add_batches(s, bytes, size, first);
        free(bytes);
    }
}

void disk_scan_files(struct disk_scan *s, const struct machine *m)
{
    const struct inode *data = volume_find(disk_volume(machine_disk(m)), DATA_DIRECTORY);

    for (size_t i = 0; i < data->now_count; i++)
        if (data->now[i].inode->is_dir && !ends_with(data->now[i].name, "-delete"))
            scan_directory(s, &data->now[i]);
}

/* ---- the salvage ---- */

struct salvage_scan {
    struct disk_scan *scan;
    struct salvage_entry entries[8];
    size_t count;
};

static void read_entries(struct env *env, void *arg)
{
    const struct salvage_scan *x = arg;

    for (size_t i = 0; i < x->count; i++) {
        const struct salvage_entry *e = &x->entries[i];
        struct record_copy first = {.place = place_of(e->name)};
        struct salvage_page page = {.is_last = false};
        int64_t segment = 0;
        char path[sizeof DATA_DIRECTORY + 1 + sizeof e->name];
        struct errmsg why;

        snprintf(path, sizeof path, DATA_DIRECTORY "%s/%s", e->dir_index > 0 ? "2" : "", e->name);
        while (!page.is_last &&
               salvage_read(env, path, &e->manifest, page.next, 2000, &page, &why) == ERR_NONE) {
            int64_t next = add_batches(x->scan, page.batches, page.size, first);

            /* The pages of one segment count the same batches as a scan of its file. */
            first.offset = page.next.segment == segment ? next : 0;
            segment = page.next.segment;
            free(page.batches);
        }
    }
}

bool disk_scan_salvage(struct disk_scan *s, struct machine *m)
{
    struct salvage_scan x = {.scan = s};
    char after[SALVAGE_ID_SIZE] = "";

    while (machine_is_ready(m) && machine_is_quiet(m)) {
        x.count = log_manager_salvage_list(machine_node(m)->logs, after, x.entries,
                                           ARRAY_COUNT(x.entries));
        if (x.count == 0)
            return true;
        memcpy(after, x.entries[x.count - 1].id, sizeof after);
        (void)machine_run_command(m, read_entries, &x, 0);
    }
    return false;
}
