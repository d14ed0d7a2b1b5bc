/* storage/log/log_journal_start.c -- replays the journal that a crash has left.
 *
 * Each log gets its runs just before its recovery, and pins the old journal. In the end, the start
 * closes that journal as it would a failed one, which syncs those logs side by side. */
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/journal/journal_recovery.h"
#include "storage/log/log_internal.h"

struct journal_start {
    struct journal_recovery recovery;
    atomic_bool has_lost;
};

/* JN5. While the node runs, the log was offline, which has ended the vouching already (L3). */
static void report_loss(void *ctx, const char *cause)
{
    struct log_dir *d = ctx;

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

static const char *find_moved(void *ctx, const struct journal_entry *run)
{
    struct log_dir *d = ctx;

    return d->calls->find_moved(d, run);
}

static struct journal_recovery recovery_of(struct log_dir *d)
{
    return (struct journal_recovery){
        .env = d->env, .dir = d->path, .on_loss = report_loss, .find_moved = find_moved, .ctx = d};
}

enum err log_journal_load(struct log_dir *d, struct errmsg *why)
{
    struct journal_start *s = d->journal.start = xcalloc(1, sizeof *s);

    s->recovery = recovery_of(d);

    enum err e = journal_recovery_open(&s->recovery, d->marker == MARKER_KAFKA, why);
    int count = journal_recovery_log_count(&s->recovery);

    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? ERR_NONE : e;
    d->journal.state = JOURNAL_CLOSING;
    d->journal.is_in_disk_life = true;
    if (count > 0)
        log_info(d->logger, "storage", "%s: replaying the journal for %d partitions", d->path,
                 count);
    return ERR_NONE;
}

bool log_journal_has_runs(const struct log *l)
{
    const struct journal_start *s = l->dir->journal.start;

    return s != NULL && journal_recovery_has_runs(&s->recovery, &l->id.topic_id, l->id.partition);
}

bool log_journal_names(const struct log_dir *d, const struct log_identity *id)
{
    const struct journal_start *s = d->journal.start;

    return s != NULL && s->recovery.reader != NULL &&
           journal_reader_has_name(s->recovery.reader, str_from(id->topic), id->partition);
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
    struct journal_start *s = l->dir->journal.start;
    struct journal_recovery only_saved = recovery_of(l->dir);

    if (log_journal_has_runs(l)) {
        mutex_lock(&l->lock);
        log_commit_pin(l, l->dir->journal.tail);
        if (MUTANT(928))
            log_commit_unpin(l);
        log_unlock(l);
    }
    return journal_recovery_replay(s != NULL ? &s->recovery : &only_saved, &t, l->id.partition,
                                   end_offset, why);
}

void log_journal_check_end(struct log *l, int64_t end_offset)
{
    const struct journal_start *s = l->dir->journal.start;

    if (s != NULL)
        journal_recovery_check_end(&s->recovery, log_folder(l).text, log_end_offset(l), end_offset);
}

void log_journal_end_replay(struct log_dir *d)
{
    struct errmsg why = {""};

    if (log_dir_failure(d) == NULL &&
        journal_recovery_save_rest(&d->journal.start->recovery, &why) != ERR_NONE)
        d->calls->set_offline(d, why.text);
}

void log_journal_end_start(struct log_dir *d)
{
    struct journal_start *s = d->journal.start;
    struct errmsg why = {""};

    mutex_lock(&d->journal.files);
    d->journal.is_damaged = atomic_load(&s->has_lost);
    mutex_unlock(&d->journal.files);
    d->journal.start = NULL;
    journal_recovery_deinit(&s->recovery);
    /* After a failure, the ticks try again. But a log that ends before its runs would get other
     * records in their place meanwhile (JN3). */
    if (log_journal_close(d, &why) != ERR_NONE && atomic_load(&s->has_lost))
        d->calls->set_offline(d, why.text);
    free(s);
}
