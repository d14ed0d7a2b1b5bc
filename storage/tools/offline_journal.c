#include "storage/tools/offline_journal.h"

#include <inttypes.h>
#include <stdlib.h>

#include "storage/format/storage_life.h"
#include "storage/journal/journal_replay.h"
#include "storage/tools/verify_internal.h"

/* A path that is too long becomes empty, so that it names no other file. */
static const char *path_in(const char *dir, const char *name, char out[VERIFY_PATH_MAX])
{
    if (snprintf(out, VERIFY_PATH_MAX, "%s/%s", dir, name) >= VERIFY_PATH_MAX)
        out[0] = '\0';
    return out;
}

void offline_journal_verify(struct env *env, const char *dir, struct verify_report *r)
{
    char path[VERIFY_PATH_MAX];
    struct journal_reader *reader;
    struct errmsg why = {""};
    enum err e = journal_reader_open(env, dir, &reader, &why);

    (void)path_in(dir, FILE_JOURNAL, path);
    if (e != ERR_NONE) {
        if (e != ERR_NOT_FOUND)
            verify_report_add(r, FINDING_IO, FINDING_DAMAGE, path, 0, -1, -1, "%s", why.text);
        return;
    }
    if (journal_reader_damage(reader) != NULL)
        verify_report_add(r, FINDING_JOURNAL, FINDING_DAMAGE, path, 0, -1, -1,
                          "%s, so acknowledged records may be missing in this directory",
                          journal_reader_damage(reader));
    if (journal_reader_log_count(reader) > 0)
        verify_report_add(r, FINDING_JOURNAL, FINDING_CRASH, path, 0, -1, -1,
                          "it holds records of %d partitions that their segments may lack; the "
                          "next start or `fluxmq repair --yes` writes them there",
                          journal_reader_log_count(reader));
    journal_reader_free(reader);
}

/* ---- replaying ---- */

struct replaying {
    struct env *env;
    const char *dir;
    FILE *out;
    bool has_lost;
    struct errmsg *why;
};

/* The node must not count on this directory after its next start (JN5). */
static enum err note_loss(struct replaying *x, const char *cause)
{
    static const char *const names[] = {FILE_DISK_LIFE, FILE_STORAGE_LIFE};
    char path[VERIFY_PATH_MAX];

    fprintf(x->out, "%s: acknowledged records may be missing: %s\n", x->dir, cause);
    x->has_lost = true;
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        enum err e = disk_unlink(x->env, path_in(x->dir, names[i], path), x->why);

        if (e != ERR_NONE && e != ERR_NOT_FOUND)
            return e;
    }
    return dir_sync(x->env, x->dir, x->why);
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

/* Without `runs`, it replays the directory's saved runs. If the directory does not say that it is
 * the right one, the runs are saved there until it does. */
static enum err replay_folder(struct replaying *x, const char *name,
                              const struct journal_runs *runs, const struct uuid *topic_id)
{
    char path[VERIFY_PATH_MAX];
    struct folder folder;
    struct journal_target t = {
        .env = x->env, .path = path_in(x->dir, name, path), .folder = &folder, .syncs = true};
    int64_t end_offset = 0;
    enum err e = folder_read(x->env, path, &folder, x->why);

    if (runs == NULL && (e != ERR_NONE || !folder.runs)) {
        e = ERR_NONE;
    } else if (e == ERR_NONE) {
        bool has_id = read_topic_id(x->env, path, &t.topic_id);

        if (runs == NULL)
            e = has_id ? journal_replay_saved(&t, &end_offset, x->why) : ERR_NONE;
        else if (has_id && uuid_eq(&t.topic_id, topic_id))
            e = journal_replay(&t, runs, &end_offset, x->why);
        else
            e = journal_save(x->env, x->dir, runs, x->why);
    }
    folder_deinit(&folder);
    return e == ERR_CORRUPT || e == ERR_NOT_FOUND ? note_loss(x, x->why->text) : e;
}

static enum err replay_logs(struct replaying *x, const struct journal_reader *reader)
{
    enum err e = ERR_NONE;

    for (int i = 0; e == ERR_NONE && i < journal_reader_log_count(reader); i++) {
        struct journal_runs runs;
        struct journal_entry first;
        char name[UINT8_MAX + 16];
        size_t at = 0;

        e = journal_reader_collect(reader, i, &runs, x->why);
        if (e == ERR_NONE && journal_runs_next(&runs, &at, &first)) {
            (void)snprintf(name, sizeof name, "%.*s-%d", STR_ARG(first.topic), first.partition);
            e = replay_folder(x, name, &runs, &first.topic_id);
        }
        free(runs.bytes);
    }
    return e;
}

enum err offline_journal_replay(struct env *env, const struct log_dir_facts *d, FILE *out,
                                struct errmsg *why)
{
    struct replaying x = {.env = env, .dir = d->path, .out = out, .why = why};
    struct journal_reader *reader = NULL;
    enum err e = ERR_NONE;

    for (size_t i = 0; e == ERR_NONE && i < d->folder_count; i++)
        e = replay_folder(&x, d->folders[i], NULL, NULL);
    if (e == ERR_NONE)
        e = journal_reader_open(env, d->path, &reader, why);
    if (e == ERR_NONE && journal_reader_damage(reader) != NULL)
        e = note_loss(&x, journal_reader_damage(reader));
    if (e == ERR_NONE && journal_reader_log_count(reader) > 0) {
        /* Only Kafka leaves a marker without a clean state. */
        e = d->clean && !d->has_clean_state
                ? note_loss(&x, "Kafka has run on the directory since fluxmq crashed")
                : replay_logs(&x, reader);
    }
    if (e == ERR_NONE)
        e = journal_remove(env, d->path, x.has_lost, why);
    if (e == ERR_NONE)
        fprintf(out, "%s: the journal was replayed for %d partitions\n", d->path,
                journal_reader_log_count(reader));
    e = e == ERR_NOT_FOUND && reader == NULL ? ERR_NONE : e;
    journal_reader_free(reader);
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
