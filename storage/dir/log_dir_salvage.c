/* storage/dir/log_dir_salvage.c -- finds, reads and deletes the salvage entries of a node. */
#include "storage/dir/log_dir_salvage.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "storage/dir/log_dir_kept.h"
#include "storage/dir/log_dir_shared_files.h"
#include "storage/dir/log_dir_tier.h"
#include "storage/dir/log_manager.h"
#include "storage/log/log_salvage.h"
#include "storage/salvage/salvage_catalog.h"

/* So many entries are looked at each second. */
#define UPKEEP_ENTRIES 256

static void entry_path(const struct log_manager *m, const struct salvage_entry *e,
                       char out[LOG_PATH_MAX])
{
    (void)log_dir_path(&m->dirs[e->dir_index], e->name, out);
}

/* ---- new entries ---- */

bool log_dir_find_salvage(struct log_dir *d, const char *name, const struct salvage_note *note)
{
    char path[LOG_PATH_MAX];
    struct salvage_entry e;
    struct errmsg why = {""};

    if (!log_dir_path(d, name, path))
        return false;

    enum err err = salvage_describe(d->env, path, &e, &why);

    if (note != NULL && note->is_unstored) { /* KP4: the upkeep writes it again */
        e.manifest = note->manifest;
        e.has_unstored_renewal = true;
    }
    /* A directory that cannot be listed may hold records, so it is an entry too. */
    if (err != ERR_NONE)
        log_warn(d->logger, "storage", "%s", why.text);
    else if (!salvage_cause_is_kept(e.manifest.cause) &&
             ((e.size_bytes == 0 && e.manifest.segment_bytes == 0) ||
              e.manifest.start_offset == e.manifest.end_offset))
        return false;
    e.dir_index = d->index;
    salvage_catalog_add(d->shared->salvage, &e);
    return salvage_cause_is_kept(e.manifest.cause);
}

static struct salvage_manifest manifest_of_replica(struct log *l, enum salvage_cause cause)
{
    struct salvage_manifest m = log_salvage_manifest(l, cause);

    if (log_offline_reason(l) != NULL) {
        /* Recovery would ignore a start that the files do not confirm (S13), and all deleted
         * records of the first segment would be back (KP4). */
        mutex_lock(&l->lock);
        m.start_offset = l->settled_start;
        log_unlock(l);
        m.end_offset = -1;
        m.last_epoch = -1;
    } else {
        m.segment_bytes = log_size_bytes(l);
    }
    m.high_watermark = MAX(l->checkpointed_high_watermark, INT64_C(0));
    mutex_lock(&l->dir->lock);
    /* KP7: an empty replica may have taken the place of one that was lost with its disk. */
    m.is_doubtful =
        (l->dir->doubt.text[0] != '\0' || m.end_offset == 0) && !atomic_load(&l->was_in_sync);
    mutex_unlock(&l->dir->lock);
    return m;
}

/* Only the manifest says where a log starts whose first segment has deleted records (KP4). */
static struct salvage_note write_replica_manifest(struct log *l, const struct salvage_manifest *m)
{
    struct errmsg why = {""};
    bool is_durable = m->cause == SALVAGE_KEPT_TOPIC &&
                      m->start_offset > (l->segment_count > 0 ? l->segments[0]->base_offset : 0);

    if (salvage_manifest_write(l->env, log_folder(l).text, m, is_durable, &why) == ERR_NONE)
        return (struct salvage_note){.manifest = *m};
    log_warn(l->logger, "storage", "%s", why.text);
    return (struct salvage_note){.manifest = *m, .is_unstored = m->cause == SALVAGE_KEPT_TOPIC};
}

struct salvage_note log_note_kept(struct log *l, int64_t high_watermark)
{
    struct salvage_manifest m = manifest_of_replica(l, SALVAGE_KEPT_TOPIC);

    m.high_watermark = MAX(high_watermark, INT64_C(0));
    return write_replica_manifest(l, &m);
}

void log_note_damaged(struct log *l)
{
    struct salvage_manifest m = log_salvage_manifest(l, SALVAGE_DAMAGED);

    if (l->found_offline)
        m.end_offset = -1;
    (void)write_replica_manifest(l, &m);
}

/* The manifest is not synced, because a start may set thousands of replicas aside. Without it, the
 * entry is only kept longer (SV4). */
struct salvage_note log_note_stray(struct log *l, enum salvage_cause cause)
{
    const struct log_manager_options *o = &l->dir->manager->options;
    struct salvage_manifest m = manifest_of_replica(l, cause);
    char path[LOG_PATH_MAX];
    struct errmsg why = {""};

    if (o->stray_cause != NULL)
        m.cause = o->stray_cause(o->ctx, &m);
    log_path(l, FILE_SALVAGE, path);
    if (m.cause != SALVAGE_FOUND)
        return write_replica_manifest(l, &m);
    (void)!disk_unlink(l->env, path, &why); /* the directory may have been a stray before */
    return (struct salvage_note){.manifest = m};
}

/* The stray of the highest leader epoch is the best. */
static int64_t rank_for_taking_back(const void *ctx, const struct salvage_entry *e)
{
    const struct log_identity *id = ctx;
    const struct salvage_manifest *m = &e->manifest;

    if ((m->cause != SALVAGE_STRAY && m->cause != SALVAGE_KEPT_TOPIC) ||
        m->partition != id->partition || m->end_offset < 0 ||
        !uuid_eq(&m->topic_id, &id->topic_id) || strcmp(m->topic, id->topic) != 0 ||
        e->size_bytes < (uint64_t)m->segment_bytes || e->is_superseded)
        return -1;
    return (int64_t)INT32_MAX - m->last_epoch;
}

void log_manager_take_back(struct log_manager *m, const struct log_identity *id)
{
    struct log *l = log_manager_find(m, &id->topic_id, id->partition);
    struct salvage_entry e;
    struct errmsg why = {""};

    if (l != NULL) {
        log_unref(l);
        return;
    }
    if (!salvage_catalog_claim_lowest(m->shared.salvage, rank_for_taking_back, id, &e))
        return;
    if (log_dir_reopen_stray(&m->dirs[e.dir_index], id, &e, &why) != ERR_NONE) {
        log_warn(m->logger, "storage", "%s stays a stray: %s", e.name, why.text);
        salvage_catalog_release(m->shared.salvage, &e);
        return;
    }
    salvage_catalog_remove(m->shared.salvage, &e);
    log_info(m->logger, "storage",
             "%s is a replica again, because the recovered metadata assigns %s-%d to this node",
             e.name, id->topic, id->partition);
}

/* ---- reading ---- */

static bool is_not_kept(const void *ctx, const struct salvage_entry *e)
{
    (void)ctx;
    return !salvage_cause_is_kept(e->manifest.cause);
}

size_t log_manager_salvage_list(struct log_manager *m, const char *after_id,
                                struct salvage_entry *out, size_t capacity)
{
    return salvage_catalog_list_some(m->shared.salvage, after_id, is_not_kept, NULL, out, capacity);
}

bool log_manager_salvage_find(struct log_manager *m, const char *id, struct salvage_entry *out)
{
    return salvage_catalog_find(m->shared.salvage, id, out);
}

enum err log_manager_salvage_read(struct log_manager *m, const char *id, struct salvage_cursor at,
                                  size_t max_bytes, struct salvage_page *out, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct salvage_entry e;

    *out = (struct salvage_page){.batches = NULL};
    if (!salvage_catalog_find(m->shared.salvage, id, &e)) {
        errmsg_set(why, "this node has no such salvage entry");
        return ERR_NOT_FOUND;
    }
    entry_path(m, &e, path);
    return salvage_read(m->env, path, &e.manifest, at, max_bytes, out, why);
}

/* ---- deleting (SV3) ---- */

/* The directory is renamed first, so that neither a crash nor a reader finds a part of an entry. */
enum err log_manager_delete_entry(struct log_manager *m, const struct salvage_entry *e,
                                  const char *reason, bool at_once, struct errmsg *why)
{
    struct log_dir *d = &m->dirs[e->dir_index];
    char from[LOG_PATH_MAX], to[LOG_PATH_MAX], folder[288], name[256];

    (void)snprintf(folder, sizeof folder, "%s-%d", e->manifest.topic, e->manifest.partition);
    log_dir_name_aside(d, folder, "-delete", name);
    (void)log_dir_path(d, name, to);
    entry_path(m, e, from);

    enum err err = disk_rename(m->env, from, to, why);

    atomic_fetch_add(&d->names_changed, 1);
    if (err == ERR_NO_SPACE) /* a full disk may refuse even a rename */
        err = log_manager_remove_folder(m, from, why);
    else if (err == ERR_NONE && (!at_once || log_manager_remove_folder(m, to, why) != ERR_NONE))
        log_manager_remove_later(m, to, 0);
    if (err != ERR_NONE && err != ERR_NOT_FOUND) {
        salvage_catalog_release(m->shared.salvage, e);
        return err;
    }
    if (at_once) /* so that the account shows the free space before it loses the entry */
        (void)log_space_shortfall_bytes(d);
    salvage_catalog_remove(m->shared.salvage, e);
    logger_write(m->logger, salvage_needs_attention(e) ? LOG_WARN : LOG_INFO, "storage",
                 "%s: salvage entry %s, with %" PRIu64 " bytes from offset %" PRId64
                 " on, was deleted %s",
                 folder, e->id, e->size_bytes, e->manifest.start_offset, reason);
    return ERR_NONE;
}

/* After a failure the entry stays in the list, and `fluxmq salvage drop` reports the error. */
static void try_delete(struct log_manager *m, const char *id, const char *reason)
{
    struct salvage_entry e;
    struct errmsg ignored;

    if (salvage_catalog_claim(m->shared.salvage, id, &e) == ERR_NONE)
        (void)log_manager_delete_entry(m, &e, reason, false, &ignored);
}

enum err log_manager_salvage_drop(struct log_manager *m, const char *id, struct errmsg *why)
{
    struct salvage_entry e;
    enum err err = salvage_catalog_claim(m->shared.salvage, id, &e);

    if (err != ERR_NONE) {
        errmsg_set(why, err == ERR_AGAIN ? "the salvage entry is being changed; try again"
                                         : "this node has no such salvage entry");
        return err;
    }

    struct log_dir *d = &m->dirs[e.dir_index];

    err = log_manager_delete_entry(m, &e, "by `fluxmq salvage drop`", false, why);
    return err == ERR_NONE ? log_dir_sync_names(d, atomic_load(&d->names_changed), why) : err;
}

/* ---- evicting (SV3) ---- */

struct eviction {
    const struct log_dir *dir;
    bool is_for_client;
};

static bool may_evict(const struct eviction *x, const struct salvage_entry *e)
{
    const struct log_dir *d = &x->dir->manager->dirs[e->dir_index];

    return d->budget == x->dir->budget && atomic_load(&d->offline) == NULL &&
           e->manifest.cause != SALVAGE_FOUND &&                           /* SV4 */
           (x->is_for_client || !salvage_is_last_copy(e->manifest.cause)); /* SA1 */
}

/* Disposable copies go first, then deletions, and then the entries that need attention. The oldest
 * go first within each group. Kept records whose files the log still has free next to nothing, so
 * they go after the other deletions. */
static int64_t rank_for_eviction(const void *ctx, const struct salvage_entry *e)
{
    bool is_shared = e->manifest.cause == SALVAGE_KEPT_RECORDS && e->own_bytes == 0;
    int group =
        salvage_is_last_copy(e->manifest.cause) + is_shared + 2 * salvage_needs_attention(e);

    return may_evict(ctx, e)
               ? MIN(e->manifest.created_unix_ms, INT64_MAX / 4 - 1) + INT64_MAX / 4 * group
               : -1;
}

static bool has_estimated_size(const void *ctx, const struct salvage_entry *e)
{
    return e->manifest.cause == SALVAGE_KEPT_RECORDS && e->log_state == SALVAGE_NOT_MEASURED &&
           may_evict(ctx, e);
}

/* New kept records count the segments that retention is about to take, but the log may keep those
 * until its followers have caught up. */
static void measure_new_records(const struct eviction *x)
{
    struct log_manager *m = x->dir->manager;
    struct salvage_entry e = {.id = ""};
    char path[LOG_PATH_MAX];

    while (salvage_catalog_list_some(m->shared.salvage, e.id, has_estimated_size, x, &e, 1) > 0) {
        entry_path(m, &e, path);
        log_manager_measure_own_bytes(m, &e, path);
    }
}

uint64_t log_dir_give_way(struct log_dir *d, bool is_for_client)
{
    const struct eviction x = {d, is_for_client};
    struct log_manager *m = d->manager;
    struct salvage_entry e;
    struct errmsg ignored;

    if (m->closing || salvage_catalog_is_empty(m->shared.salvage))
        return 0;
    if (log_dir_remove_one(d))
        return 1;
    measure_new_records(&x);
    /* If appends would be refused even without the entries, deleting them gains nothing. */
    if (log_space_shortfall_bytes(d) > log_account_entry_bytes(d) ||
        !salvage_catalog_claim_lowest(m->shared.salvage, rank_for_eviction, &x, &e) ||
        log_manager_delete_entry(m, &e, "to free disk space", true, &ignored) != ERR_NONE)
        return 0;
    if (salvage_is_last_copy(e.manifest.cause))
        salvage_catalog_note_eviction(m->shared.salvage, &e, false);
    if (salvage_needs_attention(&e))
        salvage_catalog_count_eviction(m->shared.salvage);
    return MAX(e.own_bytes, UINT64_C(1));
}

static bool free_until(struct log_dir *d, uint64_t bytes, bool is_for_client)
{
    uint64_t left = log_space_shortfall_for(d, bytes);

    if (left == 0)
        return true;
    mutex_lock(&d->shared->giving_way);
    left = log_space_shortfall_for(d, bytes);
    /* A file system may report freed space late, so the freed bytes are counted too. */
    for (uint64_t freed = 1; left > 0 && freed > 0;) {
        freed = log_dir_free_space(d, is_for_client);

        uint64_t shortfall = log_space_shortfall_for(d, bytes);

        left = MIN(left - MIN(left, freed), shortfall);
    }
    mutex_unlock(&d->shared->giving_way);
    return left == 0;
}

bool log_dir_free_for_copy(struct log_dir *d, uint64_t bytes)
{
    return free_until(d, bytes, false);
}

void log_dir_salvage_tick(struct log_dir *d, bool client_waits)
{
    uint64_t cleaner_bytes = atomic_exchange(&d->budget->cleaner_wants_bytes, 0);

    if (cleaner_bytes > 0)
        (void)log_dir_free_for_copy(d, cleaner_bytes);
    if (!salvage_catalog_is_empty(d->shared->salvage))
        (void)free_until(d, atomic_load(&d->below_reserve) ? LOG_SPACE_RESUME_BYTES : 1,
                         client_waits);
}

/* ---- the metadata and the clock ---- */

/* Gives the entry its whole time again, counted from `unix_ms`. */
static void renew(struct log_manager *m, const char *id, enum salvage_cause cause, int64_t unix_ms)
{
    char path[LOG_PATH_MAX];
    struct salvage_entry e;
    struct errmsg why = {""};

    if (salvage_catalog_claim(m->shared.salvage, id, &e) != ERR_NONE)
        return;

    bool keeps_cause = e.manifest.cause == cause;

    if (e.manifest.cause == SALVAGE_FOUND) /* a power failure has taken its manifest */
        e.manifest.is_doubtful = true;
    e.manifest.cause = cause;
    e.manifest.renewed_unix_ms = unix_ms;
    entry_path(m, &e, path);
    /* As in log_note_stray(), thousands of entries may become strays at once. */
    bool has_failed =
        salvage_manifest_write(m->env, path, &e.manifest, keeps_cause, &why) != ERR_NONE;

    if (has_failed && !e.has_unstored_renewal)
        log_warn(m->logger, "storage", "%s", why.text);
    e.has_unstored_renewal = has_failed;
    salvage_catalog_release(m->shared.salvage, &e);
}

static void supersede(struct log_manager *m, const char *id)
{
    char path[LOG_PATH_MAX], file[LOG_PATH_MAX + sizeof FILE_SUPERSEDED];
    struct salvage_entry e;
    struct errmsg why = {""};

    if (salvage_catalog_claim(m->shared.salvage, id, &e) != ERR_NONE)
        return;
    entry_path(m, &e, path);
    (void)snprintf(file, sizeof file, "%s/" FILE_SUPERSEDED, path);
    e.is_superseded = file_replace(m->env, file, "", 0, &why) == ERR_NONE;
    if (!e.is_superseded) /* The next review tries again. */
        log_warn(m->logger, "storage", "%s", why.text);
    salvage_catalog_release(m->shared.salvage, &e);
}

/* A stray can become a replica again, which a damaged log's tail must not (S18). */
static enum salvage_cause cause_of_last_copy(const struct salvage_entry *e)
{
    const char *suffix = strrchr(e->name, '-');

    return suffix != NULL && strcmp(suffix, SALVAGE_SUFFIX) == 0 ? SALVAGE_ELECTION : SALVAGE_STRAY;
}

static int64_t rank_of_records(const void *ctx, const struct salvage_entry *e)
{
    (void)ctx;
    return e->manifest.cause == SALVAGE_KEPT_RECORDS ? e->manifest.created_unix_ms : -1;
}

static void order_deletion(struct log_manager *m, const struct salvage_reviewer *reviewer,
                           const char *id, const char *reason)
{
    struct salvage_deletion x = {.reason = reason};

    if (salvage_catalog_claim(m->shared.salvage, id, &x.entry) == ERR_NONE)
        reviewer->order(reviewer->ctx, &x);
}

void log_manager_salvage_review(struct log_manager *m, bool includes_kept,
                                const struct salvage_reviewer *reviewer)
{
    struct salvage_catalog *c = m->shared.salvage;
    struct salvage_entry e = {.id = ""};
    struct salvage_deletion surplus = {.reason = "because the node has too many",
                                       .is_eviction = true};
    int records_count = 0;

    while (salvage_catalog_list_some(c, e.id, includes_kept ? NULL : is_not_kept, NULL, &e, 1) >
           0) {
        enum salvage_review r = atomic_load(&m->dirs[e.dir_index].is_late)
                                    ? SALVAGE_UNCHANGED
                                    : reviewer->review(reviewer->ctx, &e.manifest);

        /* An earlier review may have ordered the deletion of a claimed entry. */
        records_count +=
            r == SALVAGE_UNCHANGED && e.manifest.cause == SALVAGE_KEPT_RECORDS && !e.is_claimed;
        if (r == SALVAGE_TOPIC_DELETED)
            order_deletion(m, reviewer, e.id, "with its topic");
        else if (r == SALVAGE_MAY_BE_LAST_COPY)
            renew(m, e.id, cause_of_last_copy(&e), env_unix_ms(m->env));
        else if (r == SALVAGE_IS_KEPT_TOPIC)
            renew(m, e.id, SALVAGE_KEPT_TOPIC, env_unix_ms(m->env));
        else if (r == SALVAGE_NO_LONGER_KEPT)
            order_deletion(m, reviewer, e.id, "because its records have expired or were purged");
        else if (r == SALVAGE_SUPERSEDED && !e.is_superseded)
            supersede(m, e.id);
    }
    for (; records_count > KEPT_RECORDS_ENTRIES_MAX; records_count--) /* KP2 */
        if (salvage_catalog_claim_lowest(c, rank_of_records, NULL, &surplus.entry))
            reviewer->order(reviewer->ctx, &surplus);
}

void log_manager_salvage_delete(struct log_manager *m, const struct salvage_deletion *x)
{
    struct errmsg ignored;

    if (log_manager_delete_entry(m, &x->entry, x->reason, false, &ignored) == ERR_NONE &&
        x->is_eviction)
        salvage_catalog_note_eviction(m->shared.salvage, &x->entry, true);
}

bool log_manager_salvage_would_expire(struct log_manager *m, const char *id, int64_t retention_ms)
{
    return salvage_catalog_would_expire(m->shared.salvage, id, retention_ms);
}

void log_manager_salvage_configure(struct log_manager *m, int64_t retention_ms, bool is_paused)
{
    salvage_catalog_set_retention(m->shared.salvage, retention_ms, is_paused);
}

/* Returns true if it had to read a segment or to sync. */
static bool look_after(struct log_manager *m, struct salvage_entry *e, int64_t now_ms)
{
    bool is_kept = salvage_cause_is_kept(e->manifest.cause);
    bool measures = e->manifest.end_offset < 0 && !e->is_measured;
    char path[LOG_PATH_MAX];
    struct disk_space space;
    struct errmsg ignored;

    entry_path(m, e, path);
    if (e->manifest.cause == SALVAGE_KEPT_RECORDS || e->manifest.cause == SALVAGE_DAMAGED ||
        e->manifest.cause == SALVAGE_STRAY) /* a damaged copy can become a stray */
        log_manager_measure_own_bytes(m, e, path);
    if (measures && salvage_find_end(m->env, path, &e->manifest, &ignored) != ERR_NO_DESCRIPTORS)
        salvage_catalog_set_end(m->shared.salvage, e);
    /* The entry is forgotten if it has no record, or an operator has removed its directory. */
    if ((e->manifest.start_offset == e->manifest.end_offset && !is_kept) ||
        disk_space(m->env, path, &space, &ignored) == ERR_NOT_FOUND) {
        if (salvage_catalog_claim(m->shared.salvage, e->id, e) == ERR_NONE)
            salvage_catalog_remove(m->shared.salvage, e);
    } else if (e->expires_unix_ms >= 0 && e->expires_unix_ms <= now_ms) {
        try_delete(m, e->id,
                   is_kept ? "because it is older than log.deleted.retention.ms"
                           : "because it is older than log.salvage.retention.ms");
    } else if (salvage_catalog_is_paused(m->shared.salvage) && e->manifest.cause != SALVAGE_FOUND &&
               !is_kept && now_ms - SALVAGE_GRACE_MS > e->manifest.renewed_unix_ms) {
        renew(m, e->id, e->manifest.cause, now_ms); /* a start must not count the pause as age */
        return true;
    } else if (e->has_unstored_renewal) {
        renew(m, e->id, e->manifest.cause, e->manifest.renewed_unix_ms);
        return true;
    }
    return measures;
}

void log_manager_salvage_upkeep(struct log_manager *m)
{
    if (salvage_catalog_is_empty(m->shared.salvage))
        return;

    int64_t now_ms = env_unix_ms(m->env);
    struct salvage_entry e;

    for (int i = 0; i < UPKEEP_ENTRIES && !m->closing; i++) {
        if (salvage_catalog_list(m->shared.salvage, m->salvage_cursor, &e, 1) == 0) {
            m->salvage_cursor[0] = '\0';
            if (i > 0)
                return;
            continue; /* The previous call ended with the last entry, so this one starts over. */
        }
        memcpy(m->salvage_cursor, e.id, sizeof e.id);
        /* It does one slow step a second at most. */
        if (atomic_load(&m->dirs[e.dir_index].offline) == NULL && look_after(m, &e, now_ms))
            return;
    }
}
