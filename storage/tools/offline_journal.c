#include "storage/tools/offline_journal.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "storage/dir/log_manager.h"
#include "storage/format/storage_life.h"
#include "storage/journal/journal_recovery.h"
#include "storage/tools/verify_internal.h"

/* A path that is too long becomes empty, so that it names no other file. */
static const char *path_in(const char *dir, const char *name, char out[VERIFY_PATH_MAX])
{
    if (snprintf(out, VERIFY_PATH_MAX, "%s/%s", dir, name) >= VERIFY_PATH_MAX)
        out[0] = '\0';
    return out;
}

static enum err open_recovery(struct journal_recovery *r, const struct log_dir_facts *d,
                              struct errmsg *why)
{
    return journal_recovery_open(
        r, d->clean && log_dir_read_marker(r->env, d->path, d->ours) == MARKER_KAFKA, why);
}

static bool has_folder(const struct log_dir_facts *d, const struct journal_entry *run)
{
    char name[VERIFY_PATH_MAX];

    (void)snprintf(name, sizeof name, "%.*s-%d", STR_ARG(run->topic), run->partition);
    for (size_t i = 0; i < d->folder_count; i++)
        if (strcmp(d->folders[i], name) == 0)
            return true;
    return false;
}

/* A missing partition may have been moved, and a replay here would give up its newest records. */
static enum err check_folders(const struct journal_recovery *r, const struct log_dir_facts *d,
                              struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (int i = 0; e == ERR_NONE && i < journal_recovery_log_count(r); i++) {
        struct journal_runs runs;
        struct journal_entry run;
        size_t at = 0;

        e = journal_reader_collect(r->reader, i, &runs, why);
        if (e == ERR_NONE && journal_runs_next(&runs, &at, &run) && !has_folder(d, &run)) {
            errmsg_set(why,
                       "the journal has the newest records of %.*s-%d, which is not in %s; move it "
                       "back, or start the node, which looks for it in all its log.dirs",
                       STR_ARG(run.topic), run.partition, d->path);
            e = ERR_CORRUPT;
        }
        free(runs.bytes);
    }
    return e;
}

/* ---- verifying ---- */

struct verifying {
    struct verify_report *report;
    char path[VERIFY_PATH_MAX];
};

static void report_loss(void *ctx, const char *cause)
{
    struct verifying *x = ctx;

    verify_report_add(x->report, FINDING_JOURNAL, FINDING_DAMAGE, x->path, 0, -1, -1,
                      "%s, so acknowledged records may be missing in this directory", cause);
}

void offline_journal_verify(struct env *env, const struct log_dir_facts *d, struct verify_report *r)
{
    struct verifying x = {.report = r};
    struct journal_recovery recovery = {
        .env = env, .dir = d->path, .on_loss = report_loss, .ctx = &x};
    const char *path = path_in(d->path, FILE_JOURNAL, x.path);
    struct errmsg why = {""};
    enum err e = open_recovery(&recovery, d, &why);

    if (e == ERR_NONE)
        e = check_folders(&recovery, d, &why);
    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        verify_report_add(r, e == ERR_CORRUPT ? FINDING_JOURNAL : FINDING_IO, FINDING_DAMAGE, path,
                          0, -1, -1, "%s", why.text);
    if (journal_recovery_log_count(&recovery) > 0)
        verify_report_add(r, FINDING_JOURNAL, FINDING_CRASH, path, 0, -1, -1,
                          "it holds records of %d partitions that their segments may lack; the "
                          "next start or `fluxmq repair --yes` writes them there",
                          journal_recovery_log_count(&recovery));
    journal_recovery_deinit(&recovery);
}

/* ---- replaying ---- */

struct replaying {
    struct journal_recovery recovery;
    const struct log_dir_facts *dir;
    FILE *out;
    bool has_lost;
    enum err error; /* of ending the vouching */
    struct errmsg why;
};

/* The node must not count on this directory after its next start (JN5). */
static void note_loss(void *ctx, const char *cause)
{
    static const char *const names[] = {FILE_DISK_LIFE, FILE_STORAGE_LIFE};
    struct replaying *x = ctx;
    char path[VERIFY_PATH_MAX];

    fprintf(x->out, "%s: acknowledged records may be missing: %s\n", x->dir->path, cause);
    x->has_lost = true;
    for (size_t i = 0; x->error == ERR_NONE && i < ARRAY_COUNT(names); i++) {
        enum err e = disk_unlink(x->recovery.env, path_in(x->dir->path, names[i], path), &x->why);

        x->error = e == ERR_NOT_FOUND ? ERR_NONE : e;
    }
    if (x->error == ERR_NONE)
        x->error = dir_sync(x->recovery.env, x->dir->path, &x->why);
}

static bool read_topic_id(struct env *env, const char *folder, struct uuid *out)
{
    char path[VERIFY_PATH_MAX];
    struct errmsg ignored; /* verify reports it */
    uint8_t *p;
    size_t size;

    if (file_slurp(env, path_in(folder, "partition.metadata", path), VERIFY_FILE_BYTES_MAX, &p,
                   &size, &ignored) != ERR_NONE)
        return false;

    bool is_valid = partition_metadata_parse(p, size, out, &ignored) == ERR_NONE;

    free(p);
    return is_valid;
}

/* The plan of the repair reports what the walk finds. */
static int64_t find_end(const struct replaying *x, const char *path, const char *topic,
                        int32_t partition)
{
    struct verify_report ignored = {.v = NULL};
    struct partition_summary summary;
    struct partition_facts facts;

    log_dir_facts_of(x->dir, topic, partition, &facts);
    verify_partition(x->recovery.env, path, &facts, &(struct verify_options){.deep = false},
                     &ignored, &summary);
    verify_report_deinit(&ignored);
    return summary.end_offset;
}

static enum err replay_folder(struct replaying *x, const char *name, struct errmsg *why)
{
    char path[VERIFY_PATH_MAX], topic[LOG_TOPIC_SIZE];
    struct folder folder;
    struct journal_target t = {.env = x->recovery.env,
                               .path = path_in(x->dir->path, name, path),
                               .folder = &folder,
                               .syncs = true};
    int64_t durable_end = 0;
    int32_t partition;
    enum err e = ERR_NONE;

    CHECK(partition_folder_parse(name, topic, &partition));
    if (folder_read(t.env, path, &folder, why) == ERR_NONE &&
        read_topic_id(t.env, path, &t.topic_id))
        e = journal_recovery_replay(&x->recovery, &t, partition, &durable_end, why);
    folder_deinit(&folder);
    if (e == ERR_NONE && durable_end > 0)
        journal_recovery_check_end(&x->recovery, path, find_end(x, path, topic, partition),
                                   durable_end);
    return e;
}

enum err offline_journal_replay(struct env *env, const struct log_dir_facts *d, FILE *out,
                                struct errmsg *why)
{
    struct replaying x = {.recovery = {.env = env, .dir = d->path, .on_loss = note_loss, .ctx = &x},
                          .dir = d,
                          .out = out};
    enum err e = open_recovery(&x.recovery, d, why);
    bool has_journal = e == ERR_NONE;

    e = e == ERR_NOT_FOUND ? ERR_NONE : e;
    if (e == ERR_NONE)
        e = check_folders(&x.recovery, d, why);
    for (size_t i = 0; e == ERR_NONE && i < d->folder_count; i++)
        e = replay_folder(&x, d->folders[i], why);
    if (e == ERR_NONE)
        e = journal_recovery_save_rest(&x.recovery, why);
    if (x.error != ERR_NONE) {
        e = x.error;
        *why = x.why;
    }
    if (e == ERR_NONE && has_journal)
        e = journal_remove(env, d->path, x.has_lost, why);
    if (e == ERR_NONE && has_journal)
        fprintf(out, "%s: the journal was replayed for %d partitions\n", d->path,
                journal_recovery_log_count(&x.recovery));
    journal_recovery_deinit(&x.recovery);
    return e;
}

/* ---- printing ---- */

static void print_runs(const struct journal_runs *runs, FILE *out)
{
    char id[UUID_TEXT_SIZE];
    struct journal_entry run;

    for (size_t at = 0; journal_runs_next(runs, &at, &run);) {
        uuid_format(&run.topic_id, id);
        fprintf(out,
                "partition: %.*s-%d topicId: %s segment: %" PRId64 " position: %" PRIu32
                " size: %" PRIu32 " endOffset: %" PRId64 "\n",
                STR_ARG(run.topic), run.partition, id, run.segment_base, run.position, run.size,
                run.end_offset);
    }
}

bool offline_journal_dump(struct env *env, const char *dir, FILE *out, FILE *err)
{
    struct journal_reader *reader = NULL;
    struct errmsg why = {""};
    enum err e = journal_reader_open(env, dir, &reader, &why);

    for (int i = 0; e == ERR_NONE && i < journal_reader_log_count(reader); i++) {
        struct journal_runs runs;

        e = journal_reader_collect(reader, i, &runs, &why);
        print_runs(&runs, out);
        free(runs.bytes);
    }

    const char *problem = e != ERR_NONE ? why.text : journal_reader_damage(reader);
    bool is_sound = problem == NULL;

    if (!is_sound)
        fprintf(err, "%s\n", problem);
    journal_reader_free(reader);
    return is_sound;
}
