/* What a directory vouches for at a start [H2], in the order that a crash at any moment leaves in
 * doubt what is in doubt (docs/internals/storage.md): storage_life.h has the files, published.h
 * the witness of the tails. */
#include <stdio.h>
#include <stdlib.h>

#include "storage/dir/log_late.h"
#include "storage/dir/log_manager.h"
#include "protocol/base/line_budget.h"
#include "protocol/base/mutant.h"
#include "storage/format/published.h"
#include "storage/log/log_doubt.h"

#define PUBLISHED_BYTES_MAX ((size_t)FILE_CELLS_BYTES_MAX)

/* False: it is still there. */
static bool discard(struct log_dir *d, const char *name)
{
    char path[LOG_PATH_MAX];
    struct errmsg why = {""};

    (void)log_dir_path(d, name, path);

    enum err e = disk_unlink(d->env, path, &why);

    if (e == ERR_NONE || e == ERR_NOT_FOUND)
        return true;
    log_warn(d->logger, "storage", "%s", why.text);
    return false;
}

/* ---- before recovery ---- */

static void doubt_writes(struct log_dir *d, const struct errmsg *why)
{
    log_dir_doubt(d, "%s", why->text);
    log_doubt_forget(d);
}

static void ask_errors(struct log_dir *d, const char *name)
{
    char path[LOG_PATH_MAX];
    struct errmsg why = {""};
    struct file *f;

    (void)log_dir_path(d, name, path);

    enum err e = file_open(d->env, path, FILE_READ_ONLY, &f, &why);

    if (e == ERR_NONE) {
        e = file_ask_errors(f, &why);
        file_unref(f);
    }
    if (e != ERR_NONE)
        doubt_writes(d, &why);
}

/* log_dir_end_life() removes both files after an error, and so does a repair. */
static void doubt_life(struct log_dir *d, const char *name, enum err e, const struct errmsg *why)
{
    if (e == ERR_NOT_FOUND)
        log_dir_doubt(d, "an earlier error was found in this directory, or %s was removed", name);
    else
        log_dir_doubt(d, "%s", why->text);
}

static enum cache_fate fate_since(const struct log_dir *d, const struct storage_life *l)
{
    if (!uuid_eq(&l->directory.boot, &d->identity.boot))
        return CACHE_REBOOTED;
    return l->directory.super_block != d->identity.super_block ? CACHE_REMOUNTED : CACHE_KEPT;
}

static void read_lives(struct log_dir *d)
{
    struct errmsg why = {""}, ignored;
    struct disk_identity file;
    struct storage_life l;
    enum cache_fate fate = CACHE_KEPT;

    if (disk_identify(d->env, d->path, &d->identity, &why) != ERR_NONE && !d->clean)
        log_dir_doubt(d, "%s", why.text);

    enum err e = storage_life_read(d->env, d->path, FILE_DISK_LIFE, &l, &file, &why);

    if (e == ERR_NONE &&
        (d->clean || storage_life_is_same_disk(&l, &d->identity, &file, &ignored))) {
        d->synced = l.synced;
        fate = fate_since(d, &l);
    }
    if (d->clean) { /* all that they published was synced */
        if (e == ERR_NONE)
            d->whole = l.whole;
        else
            doubt_life(d, FILE_DISK_LIFE, e, &why);
        return;
    }
    e = storage_life_read(d->env, d->path, FILE_STORAGE_LIFE, &l, &file, &why);
    if (e == ERR_NONE && fate_since(d, &l) == CACHE_KEPT)
        fate = CACHE_KEPT;
    if (e == ERR_NONE && storage_life_is_same_cache(&l, &d->identity, &file, &why)) {
        d->whole = l.whole;
        ask_errors(d, FILE_STORAGE_LIFE);
        ask_errors(d, FILE_PUBLISHED);
    } else {
        doubt_life(d, FILE_STORAGE_LIFE, e, &why);
    }
    /* An error is told once: a crash from here on leaves no certificate. */
    if (!discard(d, FILE_STORAGE_LIFE))
        log_dir_doubt(d, FILE_STORAGE_LIFE " cannot be removed");
    if (fate != CACHE_KEPT || d->doubt.text[0] == '\0')
        log_doubt_load(d, fate, &file);
}

static void read_published(struct log_dir *d)
{
    struct published_before *b = &d->before;
    char path[LOG_PATH_MAX];
    uint8_t *p;
    size_t size;

    (void)log_dir_path(d, FILE_PUBLISHED, path);
    if (file_slurp(d->env, path, PUBLISHED_BYTES_MAX, &p, &size, &b->why) != ERR_NONE)
        return;
    b->is_valid = published_decode(p, size, &b->v, &b->count);
    if (!b->is_valid)
        errmsg_set(&b->why, "%s: the file is damaged or has an unknown format", path);

    bool cache_kept = !d->clean && d->doubt.text[0] == '\0';
    bool stamps_count = d->marker != MARKER_KAFKA && !d->adopted &&
                        (cache_kept || !published_was_outdated(p, size)); /* EP2, EP4 */

    for (size_t i = 0; i < b->count; i++) {
        b->had_stamps = b->had_stamps || b->v[i].stamp != 0;
        if (!stamps_count)
            b->v[i].stamp = 0;
        if (!cache_kept || !stamps_count)
            b->v[i].start_limit = 0; /* L5 */
    }
    free(p);
}

void log_dir_read_life(struct log_dir *d)
{
    read_lives(d);
    read_published(d);
}

struct tail {
    struct log_dir *dir;
    const char *folder;
    int64_t recovery_point;
    char last[SEGMENT_NAME_SIZE]; /* the segment before; "": none */
};

static void ask_tail(struct tail *t)
{
    char name[LOG_PATH_MAX];

    if (t->last[0] == '\0')
        return;
    (void)snprintf(name, sizeof name, "%s/%s", t->folder, t->last);
    ask_errors(t->dir, name);
}

/* Names come sorted. */
static void tail_entry(void *ctx, const struct dir_entry *e)
{
    struct tail *t = ctx;
    int64_t base;

    if (e->is_dir || !segment_name_offset(e->name, ".log", &base))
        return;
    if (base > t->recovery_point)
        ask_tail(t);
    (void)snprintf(t->last, sizeof t->last, "%s", e->name);
}

void log_dir_ask_errors(struct log_dir *d, const char *folder, int64_t recovery_point)
{
    struct tail t = {.dir = d, .folder = folder, .recovery_point = recovery_point};
    char path[LOG_PATH_MAX];
    struct errmsg why = {""};

    (void)log_dir_path(d, folder, path);
    if (dir_list(d->env, path, tail_entry, &t, &why) != ERR_NONE)
        doubt_writes(d, &why);
    ask_tail(&t);
}

void log_dir_miss_folder(struct log_dir *d, const char *name)
{
    log_dir_doubt(d, "the directory of %s is gone, was replaced or has lost segments", name);
    mutex_lock(&d->lock); /* several threads recover partitions */
    d->synced.count = 0;
    mutex_unlock(&d->lock);
}

/* ---- the two files ---- */

static enum err write_life(struct log_dir *d, const char *name, bool synced, struct errmsg *why)
{
    struct storage_life l = {.directory = d->identity,
                             .whole = d->whole,
                             .synced = d->synced,
                             .is_journaled = synced && d->journal.is_in_disk_life};
    enum err e = storage_life_write(d->env, d->path, name, &l, synced, why);

    if (e == ERR_NO_SPACE)
        atomic_store(&d->starts_full, true);
    if (e == ERR_NONE && strcmp(name, FILE_STORAGE_LIFE) == 0)
        log_doubt_seal(d, &l.file);
    return e;
}

/* Without a witness of the tails, or where the page cache has no name, nothing could be told by it.
 */
static void write_storage_life(struct log_dir *d)
{
    struct errmsg why = {""};

    if (d->identity.file_system[0] == '\0' ||
        write_life(d, FILE_STORAGE_LIFE, false, &why) == ERR_NONE)
        return;
    log_warn(d->logger, "storage", "%s", why.text);
    (void)discard(d, FILE_STORAGE_LIFE);
}

void log_dir_keep_life(struct log_dir *d)
{
    if (d->doubt.text[0] == '\0')
        write_storage_life(d);
}

/* ---- after recovery ---- */

struct witness {
    struct log_dir *dir;
    struct line_budget loss_lines;
    bool cache_kept; /* as far as can be told without the logs */
    struct published_entry *v;
    size_t count;
};

/* It takes over the entries that read_published() has found. */
static void take_witness(struct log_dir *d, struct witness *w)
{
    *w = (struct witness){.dir = d, .v = d->before.v, .count = d->before.count};
    d->before.v = NULL;
    d->before.count = 0;
    if (!d->before.is_valid && !d->clean)
        log_dir_doubt(d, "%s", d->before.why.text);
    w->cache_kept = d->doubt.text[0] == '\0';
}

/* What is known of the log from before; it keeps that until somebody has repaired it. */
static int64_t check_log(struct log *l, struct witness *w, bool trusted)
{
    struct published_entry *e = published_find(w->v, w->count, &l->id.topic_id, l->id.partition);
    int64_t end = log_end_offset(l);
    int64_t before = e != NULL ? e->end_offset : -1;
    char name[288];

    l->found_offline = log_offline_reason(l) != NULL;
    l->reached = MAX(MAX(before, l->checkpointed_high_watermark), 0);
    if (e != NULL && e->stamp != 0 && (before == end || (l->found_offline && before > end))) {
        l->stamp = e->stamp; /* EP3 */
        atomic_store(&l->dir->shared->has_stamps, true);
    }
    if (e != NULL)
        e->end_offset = 0; /* it is there */
    if (l->found_offline)
        return MAX(before, end);
    log_name(l, name);
    if (l->reached > end)
        logger_write(
            l->logger, line_budget_take(&w->loss_lines, l->logger, LOG_WARN, "have lost records"),
            "storage",
            "%s ends at offset %lld, but before the restart it reached at least offset %lld; "
            "this replica has lost records",
            name, (long long)end, (long long)l->reached);
    /* No lost page cache explains that: the disk is damaged, what was synced may be gone too. */
    if (!trusted && before > end && w->cache_kept)
        l->dir->synced.count = 0;
    if (!trusted && before > end)
        log_dir_doubt(l->dir,
                      "%s ends at offset %lld, but before the restart it reached offset %lld", name,
                      (long long)end, (long long)before);
    else if (!trusted && before < 0 && end > 0)
        log_dir_doubt(l->dir, "%s is not in " FILE_PUBLISHED, name);
    return end;
}

/* Who was deleted or set aside is not missed: that its entry was given up may not have survived a
 * power failure which its folder's new name did. The file is synced before that folder is emptied.
 */
static void forgive(void *ctx, const struct dir_entry *e)
{
    struct witness *w = ctx;
    struct log_identity id;
    char topic[LOG_TOPIC_SIZE];

    if (!e->is_dir || !log_dir_read_aside(w->dir, e->name, &id, topic))
        return;

    struct published_entry *entry = published_find(w->v, w->count, &id.topic_id, id.partition);

    if (entry != NULL)
        entry->end_offset = 0;
}

static void check_missing(struct log_dir *d, struct witness *w)
{
    char id[UUID_TEXT_SIZE], name[UUID_TEXT_SIZE + 64];
    struct errmsg why = {""};

    if (dir_list(d->env, d->path, forgive, w, &why) != ERR_NONE)
        log_dir_doubt(d, "%s", why.text);
    for (size_t i = 0; i < w->count; i++) {
        if (w->v[i].end_offset == 0)
            continue;
        uuid_format(&w->v[i].topic_id, id);
        (void)snprintf(name, sizeof name, "partition %d of the topic with id %s", w->v[i].partition,
                       id);
        log_warn(d->logger, "storage",
                 "log directory %s: %s had records up to offset %lld here, but is missing now",
                 d->path, name, (long long)w->v[i].end_offset);
        log_dir_miss_folder(d, name);
    }
}

static void witness_logs(struct log_dir *d, struct log **logs, const struct published_entry *v,
                         size_t count)
{
    struct errmsg why = {""};

    if (published_new(d->env, d->path, v, count, &d->published, &why) != ERR_NONE) {
        log_warn(
            d->logger, "storage",
            "%s; after a crash, the node will assume that it lost all records that were not synced",
            why.text);
        (void)discard(d, FILE_STORAGE_LIFE);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        mutex_lock(&logs[i]->lock);
        logs[i]->cell = (uint32_t)i + 1;
        log_unlock(logs[i]);
    }
    write_storage_life(d);
}

/* EP3: the file that this start has found must not come back after a power failure. */
static void retire_stamps(struct log_dir *d)
{
    struct errmsg why = {""};

    if (d->published == NULL)
        (void)discard(d, FILE_PUBLISHED);
    if (!MUTANT(414) && dir_sync(d->env, d->path, &why) != ERR_NONE)
        log_warn(d->logger, "storage", "%s", why.text);
}

static void tell_verdict(const struct log_dir *d, size_t log_count)
{
    /* A directory without partitions has nothing to lose; check_missing() reports what it had. */
    if (log_count == 0 || (d->clean && d->doubt.text[0] == '\0') || !d->ours)
        return;
    if (d->doubt.text[0] == '\0')
        log_info(d->logger, "storage",
                 "%s: the page cache was kept, so the unclean stop lost no record", d->path);
    else if (d->doubt_is_of_moves)
        log_info(d->logger, "storage",
                 "%s: a partition was moved to another log directory, so the replicas that remain "
                 "here leave the ISR and rejoin when they have caught up",
                 d->path);
    else
        log_warn(d->logger, "storage",
                 "%s: records %smay be missing: %s. The replicas in this directory rejoin the ISR "
                 "after they have caught up",
                 d->path, d->clean ? "" : "that had not been synced ", d->doubt.text);
}

/* Behind the recovery point there may stand again what the log was cut of to follow another leader,
 * and none of that was committed: a replica that took it for so could never cut it again (F4). */
static void forget_high_watermarks(struct log_dir *d, struct log **logs, size_t count)
{
    struct errmsg why = {""};

    if (log_dir_lower_high_watermarks(d, logs, count, &why) == ERR_NONE)
        return;
    log_warn(d->logger, "storage", "%s", why.text);
    (void)discard(d, FILE_REPLICATION);
}

void log_dir_begin_life(struct log_dir *d, struct log **logs, size_t count)
{
    const struct uuid *own = &d->manager->options.incarnation;
    struct errmsg why = {""};
    struct witness w;

    log_doubt_forget(d);
    if (log_dir_failure(d) != NULL) {
        d->whole.count = d->synced.count = 0;
        return;
    }

    struct published_entry *entries = xcalloc(count + 1, sizeof *entries);

    take_witness(d, &w);
    for (size_t i = 0; i < count; i++) {
        entries[i] = (struct published_entry){.topic_id = logs[i]->id.topic_id,
                                              .partition = logs[i]->id.partition,
                                              .end_offset = check_log(logs[i], &w, d->clean)};
        entries[i].stamp = logs[i]->stamp;
        entries[i].start_limit = log_start_limit(logs[i]);
    }
    if (!d->clean)
        check_missing(d, &w);
    tell_verdict(d, count);
    if (d->doubt.text[0] != '\0') {
        if (d->synced.count == 0) /* first: once the other is gone it would be believed */
            (void)discard(d, FILE_DISK_LIFE);
        (void)discard(d, FILE_STORAGE_LIFE); /* before the witness says less */
        d->whole.count = 0;
        forget_high_watermarks(d, logs, count);
    }
    lives_add(&d->whole, own);
    lives_add(&d->synced, own);
    if (write_life(d, FILE_DISK_LIFE, true, &why) != ERR_NONE) {
        log_warn(d->logger, "storage", "%s", why.text);
        (void)discard(d, FILE_DISK_LIFE);
    }
    witness_logs(d, logs, entries, count);
    if (d->before.had_stamps)
        retire_stamps(d);
    free(entries);
    free(w.v);
}

/* ---- while it lives ---- */

void log_dir_end_life(struct log_dir *d)
{
    mutex_lock(&d->checkpoint_lock);
    if (!d->life_ended) {
        d->life_ended = true;
        (void)discard(d, FILE_STORAGE_LIFE);
        (void)discard(d, FILE_DISK_LIFE);
    }
    mutex_unlock(&d->checkpoint_lock);
    if (d->manager->dir_count > 1) /* a checkpoint shows soon whether the whole disk has failed */
        log_dir_start_moved(d);
}

enum err log_dir_note_journal(struct log_dir *d, struct errmsg *why)
{
    mutex_lock(&d->checkpoint_lock);
    d->journal.is_in_disk_life = true;

    int slot = log_dir_io_begin(d);
    enum err e = d->life_ended ? ERR_NONE : write_life(d, FILE_DISK_LIFE, true, why);

    log_dir_io_end(d, slot);
    mutex_unlock(&d->checkpoint_lock);
    return e;
}

void log_dir_forget_earlier_lives(struct log_dir *d)
{
    struct errmsg why = {""};

    mutex_lock(&d->checkpoint_lock);
    if (!d->life_ended && !d->stopped) {
        d->whole.count = d->synced.count = 0;
        lives_add(&d->whole, &d->manager->options.incarnation);
        lives_add(&d->synced, &d->manager->options.incarnation);
        if (write_life(d, FILE_DISK_LIFE, true, &why) != ERR_NONE)
            log_warn(d->logger, "storage", "%s", why.text);
        if (d->published != NULL)
            write_storage_life(d);
    }
    mutex_unlock(&d->checkpoint_lock);
}

/* What no inode could tell any more, the super block may: a page that was lost while nobody looked.
 */
void log_dir_sync_once_more(struct log_dir *d, struct file *lock_file)
{
    struct errmsg why = {""};
    enum err e;

    if (atomic_load(&d->log_count) == 0)
        atomic_store(&d->needs_syncfs, false);
    if (!atomic_load(&d->needs_syncfs) &&
        (d->clean || d->doubt.text[0] != '\0' || atomic_load(&d->log_count) == 0))
        return;
    log_dir_write_back_all(d);
    e = file_sync_all(lock_file, &why);
    if (e == ERR_NONE || e == ERR_NOT_FOUND || e == ERR_NO_SPACE)
        atomic_store(&d->needs_syncfs, false);
    if (e == ERR_NO_SPACE) { /* each log learns of its own failure when it is synced */
        log_dir_end_life(d);
        log_dir_no_space(d);
    } else if (e != ERR_NONE && e != ERR_NOT_FOUND) {
        log_dir_set_offline(d, why.text);
    }
}

/* A stop does not wait for this job, so it has its own reference to the lock's file. */
struct registered_job {
    struct job job;
    struct log_dir *dir;
    struct file *lock_file;
};

static void run_registered(struct job *j)
{
    struct registered_job *r = CONTAINER_OF(j, struct registered_job, job);
    struct log_manager *m = r->dir->manager;

    if (!m->closing && atomic_load(&r->dir->offline) == NULL) {
        log_dir_forget_earlier_lives(r->dir);
        log_dir_sync_once_more(r->dir, r->lock_file);
    }
    file_unref(r->lock_file);
    free(r);
    log_manager_unref(m);
}

void log_manager_on_dir_registered(struct log_manager *m, int index)
{
    struct log_dir *d = &m->dirs[index];

    if (atomic_load(&d->offline) != NULL)
        return;

    struct registered_job *r = xmalloc(sizeof *r);

    *r = (struct registered_job){
        .job.work = run_registered, .dir = d, .lock_file = file_ref(d->lock_file)};
    log_manager_ref(m);
    log_dir_submit(d, JOB_LONG, &r->job);
}

void log_manager_on_registered(struct log_manager *m)
{
    for (int i = 0; i < m->dir_count; i++)
        log_manager_on_dir_registered(m, i);
}
