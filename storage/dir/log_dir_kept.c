#include "storage/dir/log_dir_kept.h"

#include <inttypes.h>
#include <stdio.h>

#include "protocol/base/mutant.h"
#include "storage/dir/log_manager.h"
#include "storage/salvage/salvage_catalog.h"
#include "storage/dir/log_clone.h"
#include "storage/salvage/salvage_range.h"
#include "storage/salvage/salvage_reader.h"

void log_note_last_leader(struct log *l)
{
    atomic_store(&l->was_in_sync, true);
}

uint64_t log_manager_kept_changes(const struct log_manager *m)
{
    return salvage_catalog_kept_changes(m->shared.salvage);
}

/* ---- choosing the entry ---- */

struct search {
    const struct log_manager *manager;
    struct str topic;
    const struct log_identity *id;
    const struct log_origin *origin;
};

static bool is_restorable(const void *ctx, const struct salvage_entry *e)
{
    const struct search *s = ctx;

    return salvage_can_be_restored(&e->manifest) &&
           (s->topic.len <= 0 || str_eq(s->topic, str_from(e->manifest.topic))) &&
           atomic_load(&s->manager->dirs[e->dir_index].offline) == NULL;
}

size_t log_manager_restorable(struct log_manager *m, struct str topic, const char *after_id,
                              struct salvage_entry *out, size_t capacity)
{
    const struct search s = {.manager = m, .topic = topic};

    return salvage_catalog_list_some(m->shared.salvage, after_id, is_restorable, &s, out, capacity);
}

bool log_origin_matches(const struct log_origin *o, const struct salvage_manifest *m)
{
    if (!uuid_eq(&m->topic_id, &o->source) || (m->cause == SALVAGE_KEPT_RECORDS) != o->is_range ||
        m->last_epoch >= o->first_epoch)
        return false;
    if (!o->is_range)
        return !o->only_kept || m->cause == SALVAGE_KEPT_TOPIC;
    return m->purge_count == o->purge_count && o->start_offset < o->end_offset &&
           m->start_offset <= o->start_offset && o->end_offset <= m->end_offset;
}

static bool is_origin(const void *ctx, const struct salvage_entry *e)
{
    const struct search *s = ctx;

    return e->manifest.partition == s->id->partition && is_restorable(s, e) &&
           log_origin_matches(s->origin, &e->manifest);
}

static bool is_longer(const struct salvage_manifest *a, const struct salvage_manifest *b)
{
    return a->last_epoch != b->last_epoch ? a->last_epoch > b->last_epoch
                                          : a->end_offset > b->end_offset;
}

static bool find_best(struct log_manager *m, const struct log_identity *id,
                      const struct log_origin *origin, struct salvage_entry *best)
{
    const struct search s = {.manager = m, .id = id, .origin = origin};
    struct salvage_entry e = {.id = ""};
    bool is_found = false;

    while (salvage_catalog_list_some(m->shared.salvage, e.id, is_origin, &s, &e, 1) > 0) {
        if (!is_found || is_longer(&e.manifest, &best->manifest))
            *best = e;
        is_found = true;
    }
    return is_found;
}

int log_manager_find_origin(struct log_manager *m, const struct log_identity *id,
                            const struct log_origin *origin)
{
    struct salvage_entry e;

    return find_best(m, id, origin, &e) ? e.dir_index : -1;
}

/* ---- making the log ---- */

/* The directory `e->name` gets the topic's id, and then the partition's name. */
static enum err open_as(struct log_dir *d, const struct log_identity *id,
                        const struct salvage_entry *e, struct errmsg *why)
{
    struct text path = {.ptr = NULL}, identity = {.ptr = NULL};

    text_add(&path, "%s/%s/partition.metadata", d->path, e->name);
    partition_metadata_format(&identity, &id->topic_id);

    enum err err = file_replace(d->env, path.ptr, identity.ptr, identity.size, why);

    text_deinit(&identity);
    text_deinit(&path);
    return err == ERR_NONE ? log_dir_reopen_stray(d, id, e, why) : err;
}

/* The manifest that a whole replica has during its restore. */
static struct salvage_manifest restoring(struct salvage_manifest m, const struct log_origin *o)
{
    m.cause = m.cause == SALVAGE_FOUND ? SALVAGE_STRAY : m.cause;
    m.cause_epoch = o->first_epoch;
    return m;
}

/* After a crash before the rename, only the manifest says whose records these are. */
static enum err restore_replica(struct log_dir *d, const struct log_identity *id,
                                const struct log_origin *o, struct salvage_entry *e,
                                struct errmsg *why)
{
    const struct salvage_manifest kept = restoring(e->manifest, o);
    char path[LOG_PATH_MAX];

    (void)log_dir_path(d, e->name, path);

    enum err err = salvage_manifest_write(d->env, path, &kept, true, why);

    if (err == ERR_NONE) {
        e->manifest = kept;
        err = open_as(d, id, e, why);
    }
    if (err == ERR_NONE)
        salvage_catalog_remove(d->shared->salvage, e);
    else
        salvage_catalog_release(d->shared->salvage, e);
    return err;
}

/* The entry keeps what a shortened retention has still to take. */
static void use_up(struct log_dir *d, struct salvage_entry *e, int64_t end_offset)
{
    char path[LOG_PATH_MAX];
    struct errmsg why = {""};

    if (end_offset >= e->manifest.end_offset) {
        (void)log_manager_delete_entry(d->manager, e, "because it has been restored", false, &why);
        return;
    }
    (void)log_dir_path(d, e->name, path);
    e->manifest.start_offset = end_offset;
    e->manifest.segment_bytes = 0;
    e->size_bytes = 0;
    if (salvage_manifest_write(d->env, path, &e->manifest, true, &why) != ERR_NONE)
        log_warn(d->logger, "storage", "%s", why.text);
    salvage_catalog_release(d->shared->salvage, e);
}

/* Half of the space is for the appends of the other logs meanwhile. A copy also stays out of the
 * reserve, because a client's write would then evict the entry that it came from (KP9). */
static enum err find_room(struct log_dir *d, bool is_copy, uint64_t *bytes, struct errmsg *why)
{
    struct disk_space space = {0};
    enum err err = disk_space(d->env, d->path, &space, why);

    if (err == ERR_NONE && is_copy)
        (void)log_space_is_low(d, &space.free_bytes);
    *bytes = space.free_bytes / 2;
    return err;
}

/* The log is built in a directory that a start would delete. */
static enum err restore_beside(struct log_dir *d, const struct log_identity *id,
                               const struct log_origin *o, struct salvage_entry *e,
                               struct errmsg *why)
{
    struct salvage_entry built = {.manifest = restoring(e->manifest, o)};
    char folder[288], from[LOG_PATH_MAX], to[LOG_PATH_MAX];
    struct salvage_range range = {from, to, o->start_offset, o->end_offset, 0};

    if (o->is_range)
        built.manifest = (struct salvage_manifest){.end_offset = o->end_offset};
    log_identity_name(id, folder);
    log_dir_name_aside(d, folder, "-delete", built.name);
    (void)log_dir_path(d, e->name, from);
    (void)log_dir_path(d, built.name, to);

    const struct log_clone clone = {from, to, e->manifest.synced_offset};
    enum err err = find_room(d, o->is_copy, &range.room_bytes, why);

    if (err == ERR_NONE)
        err = disk_mkdir(d->env, to, why);
    if (err == ERR_NONE)
        err = o->is_range ? salvage_range_build(d->env, &range, why)
                          : log_clone_build(d->env, &clone, range.room_bytes, why);
    if (err == ERR_NONE && !o->is_range)
        err = salvage_manifest_write(d->env, to, &built.manifest, true, why);
    if (err == ERR_NONE)
        err = open_as(d, id, &built, why);
    if (err != ERR_NONE)
        log_manager_remove_later(d->manager, to, 0);
    if (err == ERR_NONE && !o->is_copy)
        use_up(d, e, o->end_offset);
    else
        salvage_catalog_release(d->shared->salvage, e);
    return err;
}

void log_start_at_origin(struct log *l, const struct log_origin *origin)
{
    atomic_store(&l->first_own_epoch, origin->first_epoch);
    if (log_latest_epoch(l) < origin->first_epoch)
        (void)!log_advance_start(l, MIN(origin->start_offset, log_end_offset(l)));
}

static bool store_start(struct log *l)
{
    log_settle_start(l);
    return log_save_start(l, log_start_offset(l));
}

void log_finish_restore(struct log *l)
{
    char path[LOG_PATH_MAX];
    struct salvage_manifest m;
    struct errmsg ignored;

    if (log_offline_reason(l) != NULL || !salvage_manifest_read(l->env, log_folder(l).text, &m) ||
        uuid_eq(&m.topic_id, &l->id.topic_id))
        return;
    /* Records of the restored topic's own epochs may have used the deleted offsets again. */
    if (log_latest_epoch(l) < m.cause_epoch || MUTANT(721))
        (void)!log_advance_start(l, MIN(m.start_offset, log_end_offset(l)));
    log_path(l, FILE_SALVAGE, path);
    if (store_start(l) && disk_unlink(l->env, path, &ignored) == ERR_NONE)
        l->has_manifest = false;
}

/* The start must be stored before the log gets a record of its own. */
static void settle(struct log_manager *m, const struct log_identity *id,
                   const struct log_origin *origin, const struct salvage_entry *e)
{
    struct log *l = log_manager_find(m, &id->topic_id, id->partition);

    if (l == NULL)
        return;
    /* KP4: if the topic was deleted during a DeleteRecords, the files do not confirm the manifest's
     * start, and recovery has ignored it (S13). */
    if (!origin->is_range)
        (void)!log_advance_start(l, MIN(e->manifest.start_offset, log_end_offset(l)));
    log_start_at_origin(l, origin);
    if (l->has_manifest)
        log_finish_restore(l);
    else
        (void)store_start(l);
    log_info(m->logger, "storage",
             "%s-%d was restored from %s, and has the offsets from %" PRId64 " up to %" PRId64,
             id->topic, id->partition, e->name, log_start_offset(l), log_end_offset(l));
    log_unref(l);
}

/* KP3: if the upkeep has not read the entry yet, the plan did not know its epoch. The records may
 * then be later than the restored partition, and no follower would accept them. */
static enum err check_epoch(struct log_dir *d, const struct log_origin *o, struct salvage_entry *e,
                            struct errmsg *why)
{
    char path[LOG_PATH_MAX];

    if (e->manifest.end_offset >= 0 || e->is_measured)
        return ERR_NONE;
    (void)log_dir_path(d, e->name, path);
    if (salvage_find_end(d->env, path, &e->manifest, why) == ERR_NO_DESCRIPTORS)
        return ERR_NO_DESCRIPTORS;
    e->is_measured = true;
    if (log_origin_matches(o, &e->manifest))
        return ERR_NONE;
    log_warn(d->logger, "storage",
             "%s is not restored, because the restore did not know its leader epoch. It stays, and "
             "another `fluxmq topic restore` can take it",
             e->name);
    return ERR_AGAIN;
}

enum err log_manager_restore(struct log_manager *m, const struct log_identity *id,
                             const struct log_origin *origin, struct errmsg *why)
{
    struct salvage_entry best, e;

    if (!find_best(m, id, origin, &best) ||
        salvage_catalog_claim(m->shared.salvage, best.id, &e) != ERR_NONE)
        return ERR_AGAIN;

    struct log_dir *d = &m->dirs[e.dir_index];
    enum err err = check_epoch(d, origin, &e, why);

    if (err != ERR_NONE) {
        salvage_catalog_release(m->shared.salvage, &e);
        return err;
    }
    err = origin->is_range || origin->is_copy ? restore_beside(d, id, origin, &e, why)
                                              : restore_replica(d, id, origin, &e, why);
    if (err == ERR_NONE)
        settle(m, id, origin, &e);
    return err;
}
