/* storage/log/log_journal_start.c -- replays the journal that a crash has left.
 *
 * Each log gets its runs just before its recovery, and pins the old journal. In the end, the start
 * closes that journal as it would a failed one, which syncs those logs side by side. */
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/journal/journal_replay.h"
#include "storage/log/log_internal.h"

struct journal_start {
    struct journal_reader *reader; /* NULL if there is nothing to replay */
    atomic_bool *has_log;          /* for each of the reader's logs */
    atomic_bool has_lost;
};

/* JN5. While the node runs, the log was offline, which has ended the vouching already (L3). */
static void report_loss(struct log_dir *d, const char *cause)
{
    log_error(d->logger, "storage",
              "%s. So the journal of log directory %s cannot be replayed whole, and acknowledged "
              "records may be missing here. The node copies them from the other replicas, and a "
              "partition without one has lost them",
              cause, d->path);
    if (d->journal.start == NULL)
        return;
    atomic_store(&d->journal.start->has_lost, true);
    log_dir_doubt(d, "its journal could not be replayed whole");
    mutex_lock(&d->lock);
    d->synced.count = 0;
    mutex_unlock(&d->lock);
}

enum err log_journal_load(struct log_dir *d, struct errmsg *why)
{
    struct journal_start *s = d->journal.start = xcalloc(1, sizeof *s);
    enum err e = journal_reader_open(d->env, d->path, &s->reader, why);

    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? ERR_NONE : e;
    d->journal.state = JOURNAL_CLOSING;

    int count = journal_reader_log_count(s->reader);

    s->has_log = xcalloc((size_t)count + 1, sizeof *s->has_log);
    if (journal_reader_damage(s->reader) != NULL)
        report_loss(d, journal_reader_damage(s->reader));
    if (count > 0 && (d->marker == MARKER_KAFKA || d->adopted)) {
        report_loss(d, "Kafka has run on the directory since fluxmq crashed");
        journal_reader_free(s->reader);
        s->reader = NULL;
    } else if (count > 0) {
        log_info(d->logger, "storage", "%s: replaying the journal for %d partitions", d->path,
                 count);
    }
    return ERR_NONE;
}

static int find_runs(const struct log *l)
{
    const struct journal_start *s = l->dir->journal.start;

    return s != NULL && s->reader != NULL
               ? journal_reader_find(s->reader, &l->id.topic_id, l->id.partition)
               : -1;
}

bool log_journal_has_runs(const struct log *l)
{
    return find_runs(l) >= 0;
}

static enum err replay_runs(struct log *l, int index, const struct journal_target *t,
                            int64_t *end_offset, struct errmsg *why)
{
    struct journal_start *s = l->dir->journal.start;
    struct journal_runs runs;

    atomic_store(&s->has_log[index], true);
    mutex_lock(&l->lock);
    log_commit_pin(l, l->dir->journal.tail);
    if (MUTANT(928))
        log_commit_unpin(l);
    log_unlock(l);

    enum err e = journal_reader_collect(s->reader, index, &runs, why);

    if (e == ERR_NONE)
        e = journal_replay(t, &runs, end_offset, why);
    free(runs.bytes);
    return e;
}

enum err log_journal_replay(struct log *l, const struct folder *f, int64_t synced_offset,
                            int64_t *end_offset, struct errmsg *why)
{
    const struct folder_path path = log_folder(l);
    const struct journal_target t = {.env = l->env,
                                     .path = path.text,
                                     .folder = f,
                                     .topic_id = l->id.topic_id,
                                     .synced_offset = synced_offset};
    int index = find_runs(l);
    enum err e = ERR_NONE;

    *end_offset = 0;
    if (f->runs)
        e = journal_replay_saved(&t, end_offset, why);
    if (e == ERR_NONE && index >= 0)
        e = replay_runs(l, index, &t, end_offset, why);
    if (e != ERR_CORRUPT)
        return e;
    report_loss(l->dir, why->text);
    why->text[0] = '\0';
    return ERR_NONE;
}

void log_journal_check_end(struct log *l, int64_t end_offset)
{
    struct errmsg why;

    if (l->dir->journal.start == NULL || log_end_offset(l) >= end_offset)
        return;
    errmsg_set(&why, "%s ends at offset %lld, but was durable up to offset %lld",
               log_folder(l).text, (long long)log_end_offset(l), (long long)end_offset);
    report_loss(l->dir, why.text);
}

/* The partition's directory could not be read, so a later start replays the runs from there. */
static void save_unreplayed(struct log_dir *d, int index)
{
    struct journal_runs runs;
    struct errmsg why = {""};
    enum err e = journal_reader_collect(d->journal.start->reader, index, &runs, &why);

    if (e == ERR_NONE)
        e = journal_save(d->env, d->path, &runs, &why);
    free(runs.bytes);
    if (e == ERR_NOT_FOUND)
        report_loss(d, why.text);
    else if (e != ERR_NONE)
        d->calls->set_offline(d, why.text);
}

void log_journal_end_replay(struct log_dir *d)
{
    struct journal_start *s = d->journal.start;
    int count = s->reader != NULL ? journal_reader_log_count(s->reader) : 0;

    for (int i = 0; i < count && log_dir_failure(d) == NULL; i++) {
        if (!atomic_load(&s->has_log[i]))
            save_unreplayed(d, i);
    }
}

void log_journal_end_start(struct log_dir *d)
{
    struct journal_start *s = d->journal.start;
    struct errmsg why = {""};

    mutex_lock(&d->journal.files);
    d->journal.is_damaged = atomic_load(&s->has_lost);
    mutex_unlock(&d->journal.files);
    d->journal.start = NULL;
    journal_reader_free(s->reader);
    /* After a failure, the ticks try again. But a log that ends before its runs would get other
     * records in their place meanwhile (JN3). */
    if (log_journal_close(d, &why) != ERR_NONE && atomic_load(&s->has_lost))
        d->calls->set_offline(d, why.text);
    free(s->has_log);
    free(s);
}
