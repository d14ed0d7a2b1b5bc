/* storage/dir/log_dir_ages.c -- keeps the ages of a directory's records across restarts.
 *
 * FILE_AGES has them in cluster time, so it need not change while no log does. A directory without
 * that file is from an earlier release, from Kafka, or below the file's feature level. Its records
 * count as having arrived at their timestamps.
 */
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/dir/log_manager.h"

/* A node's cluster time is behind the leader's by the delay of a command. */
#define CLUSTER_TIME_MARGIN_MS 1000

void log_dir_date_old_records(struct log_dir *d, struct log **logs, size_t count)
{
    for (size_t i = 0; i < count && (!d->has_ages || d->adopted || MUTANT(941)); i++)
        log_age_by_timestamps(logs[i]);
}

/* A move may have taken a log to another directory since the file was written. */
static void import_entries(struct log_dir *d, struct bytes file, int64_t shift_ms)
{
    struct byte_reader r = ages_file_open(file);
    struct ages_entry entry;

    while (ages_file_take(&r, &entry)) {
        struct log *l = log_manager_find(d->manager, &entry.topic_id, entry.partition);

        if (l != NULL) {
            log_age_import(l, entry.claims, shift_ms);
            log_unref(l);
        }
    }
    if (r.failed)
        log_warn(d->logger, "storage",
                 "%s/" FILE_AGES " is damaged, so the retention time of this directory's records "
                 "begins again",
                 d->path);
}

static void note(void *ctx, struct log *l)
{
    (void)ctx;
    mutex_lock(&l->lock);
    log_age_note(l);
    log_unlock(l);
}

/* Returns false if it must be tried again. */
static bool load(struct log_dir *d, int64_t cluster_offset_ms)
{
    char path[LOG_PATH_MAX];
    struct errmsg why;
    uint8_t *bytes = NULL;
    size_t size = 0;

    (void)log_dir_path(d, FILE_AGES, path);

    enum err e = file_slurp(d->env, path, AGES_FILE_BYTES_MAX, &bytes, &size, &why);

    if (e == ERR_NO_DESCRIPTORS)
        return false;
    if (e != ERR_NOT_FOUND)
        import_entries(d, (struct bytes){bytes, e == ERR_NONE ? (int32_t)size : 0},
                       CLUSTER_TIME_MARGIN_MS - cluster_offset_ms);
    free(bytes);
    log_dir_each(d, note, NULL); /* the records that the file lacks count from now */
    return true;
}

struct ages_export {
    int64_t shift_ms;
    struct buffer file, claims;
};

static void export_log(void *ctx, struct log *l)
{
    struct ages_export *x = ctx;

    buffer_truncate(&x->claims, 0);
    log_age_export(l, x->shift_ms, &x->claims);
    ages_file_put(&x->file,
                  &(struct ages_entry){l->id.topic_id, l->id.partition, buffer_bytes(&x->claims)});
}

static enum err store(struct log_dir *d, struct errmsg *why) REQUIRES(d->checkpoint_lock)
{
    struct ages_export x = {.shift_ms = d->cluster_offset_ms};
    char path[LOG_PATH_MAX];

    atomic_store(&d->has_new_ages, false);
    ages_file_begin(&x.file);
    buffer_init(&x.claims, AGES_FILE_BYTES_MAX);
    log_dir_each(d, export_log, &x);
    ages_file_end(&x.file);
    (void)log_dir_path(d, FILE_AGES, path);

    enum err e = file_replace(d->env, path, x.file.ptr, x.file.size, why);

    d->has_ages = d->has_ages || e == ERR_NONE;
    if (e != ERR_NONE)
        atomic_store(&d->has_new_ages, true);
    buffer_deinit(&x.claims);
    buffer_deinit(&x.file);
    return e;
}

void log_dir_keep_ages(struct log_dir *d)
{
    const struct log_manager_options *o = &d->manager->options;
    int64_t offset_ms;

    if (atomic_load(&d->offline) != NULL || o->cluster_offset == NULL ||
        !o->cluster_offset(o->ctx, &offset_ms))
        return;

    uint64_t now_ns = env_now_ns(d->env);
    struct errmsg why;
    enum err e = ERR_NONE;

    mutex_lock(&d->checkpoint_lock);
    if (!d->has_loaded_ages && !d->stopped) {
        d->has_loaded_ages = load(d, offset_ms);
        d->cluster_offset_ms = offset_ms;
        d->ages_due_ns = after_ms(now_ns, o->checkpoint_interval_ms);
    }
    /* Cluster time goes back on a node that applies old commands, which would age the records. */
    d->cluster_offset_ms = MAX(d->cluster_offset_ms, offset_ms);
    if (d->has_loaded_ages && !d->stopped &&
        (!d->has_ages || (now_ns >= d->ages_due_ns && atomic_load(&d->has_new_ages)))) {
        e = store(d, &why);
        d->ages_due_ns = after_ms(now_ns, o->checkpoint_interval_ms);
    }
    mutex_unlock(&d->checkpoint_lock);
    /* The older file is still true, so a shortage only postpones this. */
    if (e != ERR_NONE && e != ERR_NO_SPACE && e != ERR_NO_DESCRIPTORS)
        log_dir_set_offline(d, why.text);
}

void log_dir_store_last_ages(struct log_dir *d)
{
    struct errmsg why;

    mutex_lock(&d->checkpoint_lock);
    if (d->has_loaded_ages && store(d, &why) != ERR_NONE)
        log_warn(d->logger, "storage", "retention will keep the newest records longer: %s",
                 why.text);
    mutex_unlock(&d->checkpoint_lock);
}
