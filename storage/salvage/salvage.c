/* storage/salvage/salvage.c -- the manifest of a salvage entry; see salvage.h. */
#include "storage/salvage/salvage.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "protocol/records/crc32c.h"
#include "storage/format/checkpoint.h"
#include "storage/format/partition_files.h"

#define FILE_BYTES_MAX 1024

const char *salvage_cause_name(enum salvage_cause cause)
{
    static const char *const names[SALVAGE_CAUSE_COUNT] = {
        [SALVAGE_ELECTION] = "election",     [SALVAGE_LINK] = "link",
        [SALVAGE_STRAY] = "stray",           [SALVAGE_MOVED] = "moved",
        [SALVAGE_DELETED] = "deleted",       [SALVAGE_DAMAGED] = "damaged",
        [SALVAGE_KEPT_TOPIC] = "kept-topic", [SALVAGE_KEPT_RECORDS] = "kept-records",
        [SALVAGE_FOUND] = "found",
    };

    return names[cause];
}

static void format(struct text *t, const struct salvage_manifest *m)
{
    char id[UUID_TEXT_SIZE];

    uuid_format(&m->topic_id, id);
    text_add(t,
             "version: 0\npartition: %s-%d\ntopic_id: %s\ncause: %s\ncause_epoch: %d\n"
             "last_epoch: %d\nstart_offset: %" PRId64 "\nend_offset: %" PRId64
             "\ncreated_ms: %" PRId64 "\n",
             m->topic, m->partition, id, salvage_cause_name(m->cause), m->cause_epoch,
             m->last_epoch, m->start_offset, m->end_offset, m->created_unix_ms);
    text_add(t, "renewed_ms: %" PRId64 "\nsynced_offset: %" PRId64 "\nsegment_bytes: %" PRId64 "\n",
             m->renewed_unix_ms, m->synced_offset, m->segment_bytes);
    if (salvage_cause_is_kept(m->cause))
        text_add(t, "high_watermark: %" PRId64 "\nkeep_ms: %" PRId64 "\npurge_count: %d\n",
                 m->high_watermark, m->keep_ms, m->purge_count);
    if (m->cause == SALVAGE_KEPT_TOPIC && m->is_doubtful)
        text_add(t, "doubtful: true\n");
    text_add(t, "crc: %08x\n", crc32c(0, (const uint8_t *)t->ptr, t->size));
}

/* Returns the second word of the next line, or the empty string. */
static struct str next_value(struct str *rest)
{
    struct str line;

    if (!text_line(rest, &line) || text_word(&line).len <= 0)
        return STR_EMPTY;

    struct str value = text_word(&line);

    return value.len > 0 ? value : STR_EMPTY;
}

static bool parse_partition(struct str text, struct salvage_manifest *m)
{
    char name[288];

    (void)snprintf(name, sizeof name, "%.*s", STR_ARG(text));
    return partition_folder_parse(name, m->topic, &m->partition);
}

static bool parse_cause(struct str text, enum salvage_cause *out)
{
    for (*out = SALVAGE_ELECTION; *out < SALVAGE_FOUND; (*out)++) {
        if (str_eq_lit(text, salvage_cause_name(*out)))
            return true;
    }
    return false;
}

bool salvage_manifest_parse(const uint8_t *p, size_t size, struct salvage_manifest *out)
{
    struct str rest = {(const char *)p, (int32_t)MIN(size, (size_t)FILE_BYTES_MAX)};
    struct salvage_manifest m = {.partition = -1};
    struct text expected = {.ptr = NULL};

    if (!str_eq_lit(next_value(&rest), "0") || !parse_partition(next_value(&rest), &m) ||
        !uuid_parse(next_value(&rest), &m.topic_id) || !parse_cause(next_value(&rest), &m.cause) ||
        !parse_int32(next_value(&rest), &m.cause_epoch) ||
        !parse_int32(next_value(&rest), &m.last_epoch) ||
        !parse_int64(next_value(&rest), &m.start_offset) ||
        !parse_int64(next_value(&rest), &m.end_offset) ||
        !parse_int64(next_value(&rest), &m.created_unix_ms) ||
        !parse_int64(next_value(&rest), &m.renewed_unix_ms) ||
        !parse_int64(next_value(&rest), &m.synced_offset) ||
        !parse_int64(next_value(&rest), &m.segment_bytes))
        return false;
    if (salvage_cause_is_kept(m.cause) &&
        (!parse_int64(next_value(&rest), &m.high_watermark) ||
         !parse_int64(next_value(&rest), &m.keep_ms) ||
         !parse_int32(next_value(&rest), &m.purge_count) || m.high_watermark < 0 || m.keep_ms < 0))
        return false;
    m.is_doubtful = str_eq_lit(next_value(&rest), "true");
    if (m.start_offset < 0 || (m.end_offset < m.start_offset && m.end_offset != -1) ||
        m.created_unix_ms < 0 || m.renewed_unix_ms < 0 || m.synced_offset < 0 ||
        m.segment_bytes < 0)
        return false;
    /* Formatting the values again checks the names and the CRC at once. */
    format(&expected, &m);

    bool is_valid = expected.size == size && memcmp(expected.ptr, p, size) == 0;

    text_deinit(&expected);
    if (is_valid)
        *out = m;
    return is_valid;
}

static enum err write_unsynced(struct env *env, const char *path, const struct text *t,
                               struct errmsg *why)
{
    struct file *f;
    enum err e = file_open(env, path, FILE_CREATE | FILE_TRUNCATE, &f, why);

    if (e != ERR_NONE)
        return e;
    e = file_write(f, 0, t->ptr, t->size, why);
    file_unref(f);
    return e;
}

enum err salvage_manifest_write(struct env *env, const char *path, const struct salvage_manifest *m,
                                bool is_durable, struct errmsg *why)
{
    struct text file = {.ptr = NULL}, t = {.ptr = NULL};

    text_add(&file, "%s/" FILE_SALVAGE, path);
    format(&t, m);

    enum err e = is_durable ? file_replace(env, file.ptr, t.ptr, t.size, why)
                            : write_unsynced(env, file.ptr, &t, why);

    text_deinit(&t);
    text_deinit(&file);
    return e;
}

/* ---- describing a directory ---- */

bool salvage_is_entry_name(const char *name)
{
    const char *suffix = strrchr(name, '-');

    return suffix != NULL &&
           (strcmp(suffix, SALVAGE_SUFFIX) == 0 || strcmp(suffix, STRAY_SUFFIX) == 0);
}

void salvage_make_id(const char *name, uint64_t attempt, char out[SALVAGE_ID_SIZE])
{
    (void)snprintf(out, SALVAGE_ID_SIZE, "%012" PRIx64,
                   hash_bytes(attempt, name, strlen(name)) >> 16);
}

static void take_name(const char *path, struct salvage_entry *out)
{
    size_t end = strlen(path), begin;

    while (end > 0 && path[end - 1] == '/')
        end--;
    for (begin = end; begin > 0 && path[begin - 1] != '/';)
        begin--;
    (void)snprintf(out->name, sizeof out->name, "%.*s", (int)(end - begin), path + begin);
    salvage_make_id(out->name, 0, out->id);

    /* The name of a very long topic is shortened, and then has no partition. */
    struct str stem = str_from(out->name);
    const char *dot = strrchr(out->name, '.');

    if (salvage_is_entry_name(out->name))
        stem.len = (int32_t)((dot != NULL ? dot : strrchr(out->name, '-')) - out->name);
    if (!parse_partition(stem, &out->manifest)) {
        stem.len = MIN(stem.len, (int32_t)sizeof out->manifest.topic - 1);
        memcpy(out->manifest.topic, stem.ptr, (size_t)stem.len);
        out->manifest.topic[stem.len] = '\0';
        out->manifest.partition = -1;
    }
}

static void note_file(void *ctx, const struct dir_entry *e)
{
    struct salvage_entry *out = ctx;
    int64_t base_offset;

    if (strcmp(e->name, FILE_SUPERSEDED) == 0)
        out->is_superseded = true;
    if (!segment_name_offset(e->name, ".log", &base_offset))
        return;
    /* KP3: an empty segment counts too. A power failure may have emptied it on this replica alone,
     * and a restore would take a higher start for a deletion of those records. */
    if (out->manifest.start_offset < 0)
        out->manifest.start_offset = base_offset;
    out->size_bytes += e->size_bytes;
    out->manifest.created_unix_ms = MAX(out->manifest.created_unix_ms, e->modified_unix_ms);
}

static bool parse_topic_id(const uint8_t *p, size_t size, struct salvage_manifest *out)
{
    struct errmsg ignored;

    return partition_metadata_parse(p, size, &out->topic_id, &ignored) == ERR_NONE;
}

static bool read_file(struct env *env, const char *path, const char *name,
                      bool (*parse)(const uint8_t *p, size_t size, struct salvage_manifest *out),
                      struct salvage_manifest *out)
{
    struct text file = {.ptr = NULL};
    struct errmsg ignored;
    uint8_t *p = NULL;
    size_t size = 0;

    text_add(&file, "%s/%s", path, name);

    bool is_valid = file_slurp(env, file.ptr, FILE_BYTES_MAX, &p, &size, &ignored) == ERR_NONE &&
                    parse(p, size, out);

    free(p);
    text_deinit(&file);
    return is_valid;
}

bool salvage_manifest_read(struct env *env, const char *path, struct salvage_manifest *out)
{
    return read_file(env, path, FILE_SALVAGE, salvage_manifest_parse, out);
}

enum err salvage_describe(struct env *env, const char *path, struct salvage_entry *out,
                          struct errmsg *why)
{
    struct salvage_manifest ignored;

    *out = (struct salvage_entry){
        .manifest = {.cause = SALVAGE_FOUND, .cause_epoch = -1, .last_epoch = -1, .end_offset = -1},
        .expires_unix_ms = -1,
    };
    take_name(path, out);
    out->manifest.start_offset = -1;

    enum err e = dir_list(env, path, note_file, out, why);

    out->manifest.start_offset = MAX(out->manifest.start_offset, INT64_C(0));
    if (e != ERR_NONE)
        return e;

    /* If a stray was made a partition again, its manifest is out of date. */
    bool is_partition =
        read_file(env, path, "partition.metadata", parse_topic_id, &out->manifest) &&
        parse_partition(str_from(out->name), &ignored);

    if (!is_partition)
        (void)salvage_manifest_read(env, path, &out->manifest);
    if (out->manifest.cause == SALVAGE_KEPT_RECORDS) /* the other files are the log's too */
        out->size_bytes = (uint64_t)out->manifest.segment_bytes;
    return ERR_NONE;
}
