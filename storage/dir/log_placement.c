#include "storage/dir/log_placement.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "storage/dir/log_dir_kept.h"
#include "storage/dir/log_dir_tier.h"
#include "storage/dir/log_manager.h"
#include "storage/salvage/salvage_catalog.h"

/* ---- the directories ---- */

void log_placement_cordon(struct log_manager *m, int index, bool is_cordoned)
{
    atomic_store(&m->clocks[index].is_cordoned, is_cordoned);
}

static int64_t rank_for_new_log(const struct log_dir *d)
{
    return (int64_t)atomic_load(&d->manager->clocks[d->index].is_cordoned) * INT32_MAX +
           atomic_load(&d->log_count);
}

static struct log_dir *emptiest(struct log_manager *m)
{
    struct log_dir *best = NULL;

    for (int i = 0; i < m->dir_count; i++) {
        struct log_dir *d = &m->dirs[i];

        if (atomic_load(&d->offline) == NULL &&
            (best == NULL || rank_for_new_log(d) < rank_for_new_log(best)))
            best = d;
    }
    return best;
}

struct placement_view log_placement_view(struct log_manager *m, int index)
{
    struct log_dir *d = &m->dirs[index];

    return (struct placement_view){.dir = d,
                                   .id = log_dir_id(d),
                                   .is_offline = atomic_load(&d->offline) != NULL,
                                   .is_cordoned = atomic_load(&m->clocks[index].is_cordoned),
                                   .log_count = atomic_load(&d->log_count),
                                   .stall_ns = log_dir_stall_ns(d)};
}

struct placement_space log_placement_space(struct log_manager *m, int index)
{
    const struct log_dir *d = &m->dirs[index];

    return (struct placement_space){
        .file_system = d->budget->first_dir != NULL ? d->budget->first_dir->index : index,
        .account = log_account_of(d)};
}

void log_placement_want_metadata_space(struct log_manager *m)
{
    for (int i = 0; i < m->dir_count; i++)
        if (m->dirs[i].budget->holds_metadata)
            log_account_note_client(&m->dirs[i]);
}

struct salvage_eviction *log_placement_take_evictions(struct log_manager *m, size_t *count)
{
    return salvage_catalog_take_evictions(m->shared.salvage, count);
}

/* ---- new logs ---- */

/* D3: the folder is ours alone once partition.metadata could be made in it. */
static enum err make_folder(struct log_dir *d, const struct log_identity *id, struct errmsg *why)
{
    char folder[300], path[LOG_PATH_MAX], metadata[LOG_PATH_MAX];
    struct text t = {.ptr = NULL};
    struct file *f;

    (void)snprintf(folder, sizeof folder, "%s-%d", id->topic, id->partition);
    (void)log_dir_path(d, folder, path);
    (void)snprintf(folder, sizeof folder, "%s-%d/partition.metadata", id->topic, id->partition);
    (void)log_dir_path(d, folder, metadata);

    enum err e = disk_mkdir(d->env, path, why);

    if (e == ERR_NONE)
        e = file_open(d->env, metadata, FILE_CREATE | FILE_EXCLUSIVE, &f, why);
    if (e != ERR_NONE)
        return e;
    partition_metadata_format(&t, &id->topic_id);
    e = file_write(f, 0, t.ptr, t.size, why);
    file_unref(f);
    text_deinit(&t);
    return e;
}

/* The folder is there, under this name, and held records: never is an empty log made instead. */
static struct log *claim_unnamed(struct log_manager *m, const struct log_identity *id)
{
    struct unnamed *found = NULL;

    mutex_lock(&m->lock);
    list_for_each_safe (n, &m->unnamed) {
        struct unnamed *u = list_entry(n, struct unnamed, node);

        if (found != NULL || atomic_load(&u->dir->is_late) || !u->held_records ||
            u->id.partition != id->partition || strcmp(u->id.topic, id->topic) != 0)
            continue;
        list_remove(n);
        found = u;
    }
    mutex_unlock(&m->lock);
    if (found == NULL)
        return NULL;

    struct log *l = log_dir_stand_in(found->dir, id, found->start_offset, found->recovery_point,
                                     found->why.text);

    free(found);
    return log_ref(l);
}

/* Folders of this name that belong to nobody, or to an earlier topic, make way. */
static void clear_name(struct log_manager *m, const struct log_identity *id)
{
    char folder[300];
    size_t count;
    struct log **all = log_manager_all(m, &count);

    (void)snprintf(folder, sizeof folder, "%s-%d", id->topic, id->partition);
    for (size_t i = 0; i < count; i++) {
        if (strcmp(all[i]->id.topic, id->topic) == 0 && all[i]->id.partition == id->partition)
            log_manager_set_aside(m, all[i]);
        log_unref(all[i]);
    }
    free(all);
    for (int i = 0; i < m->dir_count; i++) {
        if (atomic_load(&m->dirs[i].offline) == NULL)
            log_dir_set_folder_aside(&m->dirs[i], folder, "-stray", FOLDER_KEPT);
    }
}

static bool has_left_name(struct log_dir *d, const struct log_identity *id)
{
    char folder[300];

    (void)snprintf(folder, sizeof folder, "%s-%d", id->topic, id->partition);
    mutex_lock(&d->lock);
    bool has = hmap_find_text(&d->names_left, str_from(folder)) != NULL;

    mutex_unlock(&d->lock);
    return has;
}

/* A recovery point that an earlier topic of the same name left behind must not be taken for the
 * new one's: the checkpoints are written anew before there is a folder that it could be held
 * against. */
static enum err forget_deleted(struct log_dir *d, const struct log_identity *id, struct errmsg *why)
{
    return has_left_name(d, id) ? log_dir_write_checkpoints(d, why) : ERR_NONE;
}

int log_placement_find_name(struct log_manager *m, const struct log_identity *id)
{
    for (int i = 0; i < m->dir_count; i++)
        if (atomic_load(&m->dirs[i].offline) == NULL && has_left_name(&m->dirs[i], id))
            return i;
    return -1;
}

enum err log_placement_forget_name(struct log_manager *m, int index, const struct log_identity *id,
                                   struct errmsg *why)
{
    struct log_dir *d = &m->dirs[index];
    enum err e = atomic_load(&d->offline) == NULL ? forget_deleted(d, id, why) : ERR_NONE;

    if (e == ERR_IO)
        log_dir_set_offline(d, why->text);
    return e == ERR_IO ? ERR_NONE : e;
}

/* Nor may a power failure bring back the folder that the partition had in another directory: it
 * would lie in two, and be offline (D3). */
static enum err forget_elsewhere(struct log_manager *m, const struct log_dir *d,
                                 const struct log_identity *id, struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (int i = 0; i < m->dir_count && e == ERR_NONE; i++)
        if (i != d->index)
            e = log_placement_forget_name(m, i, id, why);
    return e;
}

/* The folder is new, and nothing that is written down says otherwise. */
static enum err take_name(struct log_manager *m, struct log_dir *d, const struct log_identity *id,
                          struct errmsg *why)
{
    enum err e = forget_elsewhere(m, d, id, why);

    if (e == ERR_NONE)
        e = forget_deleted(d, id, why);
    if (e == ERR_NONE)
        e = make_folder(d, id, why);
    if (e != ERR_EXISTS)
        return e;
    if (MUTANT(34))
        return ERR_NONE;
    clear_name(m, id);
    e = forget_deleted(d, id, why);
    return e == ERR_NONE ? make_folder(d, id, why) : e;
}

static struct log *find_or_claim(struct log_manager *m, const struct log_identity *id)
{
    struct log *l = log_manager_find(m, &id->topic_id, id->partition);

    return l != NULL ? l : claim_unnamed(m, id);
}

enum err log_manager_create(struct log_manager *m, const struct log_identity *id,
                            const struct log_config *config, struct log **out, struct errmsg *why)
{
    *out = find_or_claim(m, id);
    if (*out != NULL)
        return ERR_NONE;
    for (const struct log_dir *d; (d = emptiest(m)) != NULL;) {
        enum err e = log_placement_create(m, d->index, id, config, out, why);

        if (e != ERR_AGAIN)
            return e;
    }
    errmsg_set(why, "every log directory is offline");
    return ERR_KAFKA_STORAGE_ERROR;
}

static bool is_damaged_copy(const void *ctx, const struct salvage_entry *e)
{
    const struct log_identity *id = ctx;

    return e->manifest.cause == SALVAGE_DAMAGED && e->manifest.partition == id->partition &&
           uuid_eq(&e->manifest.topic_id, &id->topic_id);
}

/* If the damage begins in the first segment, a repair sets the whole log aside. */
static bool replaces_damaged_log(struct log_manager *m, const struct log_identity *id)
{
    struct salvage_entry e;
    uint64_t bytes = 0;

    for (int i = 0; i < m->dir_count; i++)
        bytes += salvage_catalog_bytes(m->shared.salvage, i, SALVAGE_DAMAGED);
    return bytes > 0 &&
           salvage_catalog_list_some(m->shared.salvage, "", is_damaged_copy, id, &e, 1) > 0;
}

enum err log_placement_create(struct log_manager *m, int index, const struct log_identity *id,
                              const struct log_config *config, struct log **out, struct errmsg *why)
{
    struct log_dir *d = &m->dirs[index];

    *out = find_or_claim(m, id);
    if (*out != NULL)
        return ERR_NONE;
    if (atomic_load(&d->offline) != NULL)
        return ERR_AGAIN;

    enum err e = take_name(m, d, id, why);

    if (e == ERR_IO) {
        log_dir_set_offline(d, why->text);
        return ERR_AGAIN;
    }
    if (e == ERR_NO_SPACE)
        log_dir_no_space(d);
    if (e != ERR_NONE)
        return e == ERR_NO_SPACE ? e : ERR_KAFKA_STORAGE_ERROR;

    struct log *l = log_new(d, id, config);

    log_add_witness(l);
    l->copy_reason = replaces_damaged_log(m, id) ? COPY_REPAIRED : COPY_NONE;
    l->written_max = 0; /* take_name() has seen to that */
    l->metadata_dirty = l->directory_dirty = true;
    l->name_change = atomic_fetch_add(&d->names_changed, 1) + 1;
    *out = log_ref(l);
    log_manager_insert(m, l);
    return ERR_NONE;
}

enum err log_dir_reopen_stray(struct log_dir *d, const struct log_identity *id,
                              const struct salvage_entry *stray, struct errmsg *why)
{
    struct log *l = log_new(d, id, &d->manager->options.default_config);
    char path[LOG_PATH_MAX];
    enum err e = forget_elsewhere(d->manager, d, id, why);

    (void)log_dir_path(d, stray->name, path);
    if (e == ERR_NONE)
        e = forget_deleted(d, id, why);
    if (e == ERR_NONE)
        e = disk_rename(d->env, path, log_folder(l).text, why);
    if (e != ERR_NONE) {
        log_unref(l);
        return e;
    }
    log_path(l, FILE_SALVAGE, path);
    if (uuid_eq(&stray->manifest.topic_id, &id->topic_id)) /* a restore still needs it */
        (void)!disk_unlink(d->env, path, why);
    log_recover_while_running(l, &stray->manifest, why);
    log_manager_insert(d->manager, l);
    log_dir_start_moved(d);
    if (!log_descriptors_keep_recovered(l))
        log_close_files(l);
    return ERR_NONE;
}

/* ---- replaced logs ---- */

enum err log_placement_remake(struct log_manager *m, struct log_remaking how,
                              const struct log_identity *id, struct errmsg *why)
{
    struct log *l = log_manager_find(m, &id->topic_id, id->partition);

    if (l != NULL) {
        log_manager_drop_offline(m, l);
        log_unref(l);
    }

    enum err e = log_placement_create(m, how.index, id, &m->options.default_config, &l, why);

    if (e == ERR_NONE) {
        atomic_store(&l->copy_reason, COPY_REMADE);
        log_account_set_floor(l, how.floor_bytes);
        log_unref(l);
    }
    if (e == ERR_AGAIN)
        (void)log_dir_stand_in(&m->dirs[how.index], id, 0, 0, "its log directory has failed");
    return e == ERR_AGAIN ? ERR_NONE : e;
}

/* Positive if `a` has the later records. */
static int compare_ends(struct log *a, struct log *b)
{
    int64_t x = log_end_offset(a), y = log_end_offset(b);
    int32_t x_epoch = log_leader_epoch_at(a, x - 1), y_epoch = log_leader_epoch_at(b, y - 1);

    if (x_epoch != y_epoch && x_epoch >= 0 && y_epoch >= 0)
        return x_epoch > y_epoch ? 1 : -1;
    return (x > y) - (x < y);
}

static bool is_from_move(const struct log *l)
{
    char path[LOG_PATH_MAX];
    struct errmsg ignored;
    struct file *f;

    log_path(l, FILE_MOVED, path);
    if (file_open(l->env, path, FILE_READ_ONLY, &f, &ignored) != ERR_NONE)
        return false;
    file_unref(f);
    return true;
}

/* Returns NULL if an operator must decide. */
static struct log *valid_copy(struct log *a, struct log *b, const struct log_home *home)
{
    struct log *first = uuid_eq(&b->dir->meta.directory_id, &home->directory) ? b : a;
    struct log *other = first == a ? b : a;
    bool is_assigned = uuid_eq(&first->dir->meta.directory_id, &home->directory);

    if (MUTANT(492))
        return other;
    if (log_offline_reason(first) != NULL)
        return NULL;
    if (home->is_only_replica && !uuid_is_zero(&home->directory))
        return is_assigned && (is_from_move(first) || is_from_move(other)) ? first : NULL;
    if (log_offline_reason(other) != NULL)
        return is_assigned ? first : NULL;
    return (is_assigned && home->is_electable) || compare_ends(first, other) >= 0 ? first : other;
}

void log_placement_settle_copies(struct log_manager *m,
                                 bool (*find)(void *ctx, const struct log_identity *id,
                                              struct log_home *out),
                                 void *ctx)
{
    size_t count;
    struct log **all = log_manager_all(m, &count), *last = NULL;

    for (size_t i = 0; i < count; i++) {
        struct log *l = all[i], *valid = NULL;
        struct log_home home;
        struct errmsg why;

        if (last != NULL && log_compare_identities(last, l) == 0 && find(ctx, &l->id, &home))
            valid = valid_copy(last, l, &home);
        if (valid != NULL) {
            struct log *outdated = valid == l ? last : l;

            errmsg_set(&why, "its copy in %s is replaced by the one in %s", outdated->dir->path,
                       valid->dir->path);
            log_manager_set_aside_because(m, outdated, SALVAGE_MOVED, why.text);
        }
        last = valid != NULL ? valid : l;
    }
    for (size_t i = 0; i < count; i++)
        log_unref(all[i]);
    free(all);
}

static bool has_log_named(struct log **all, size_t count, const struct log_identity *id)
{
    for (size_t i = 0; i < count; i++)
        if (all[i]->id.partition == id->partition && strcmp(all[i]->id.topic, id->topic) == 0)
            return true;
    return false;
}

void log_placement_clear_unfinished(struct log_manager *m)
{
    if (m->dir_count == 1 || !atomic_load(&m->has_unfinished))
        return;

    size_t count;
    struct log **all = log_manager_all(m, &count);
    struct list unfinished;

    list_init(&unfinished);
    mutex_lock(&m->lock);
    list_for_each_safe (n, &m->unnamed) {
        const struct unnamed *u = list_entry(n, struct unnamed, node);

        if (u->held_records || atomic_load(&u->dir->is_late) ||
            atomic_load(&u->dir->offline) != NULL || !has_log_named(all, count, &u->id) ||
            MUTANT(799))
            continue;
        list_remove(n);
        list_push_back(&unfinished, n);
    }
    mutex_unlock(&m->lock);
    for (struct list_node *n; (n = list_pop_front(&unfinished)) != NULL;) {
        struct unnamed *u = list_entry(n, struct unnamed, node);
        char folder[300];

        (void)snprintf(folder, sizeof folder, "%s-%d", u->id.topic, u->id.partition);
        (void)log_dir_set_folder_aside(u->dir, folder, "-stray", FOLDER_KEPT);
        free(u);
    }
    for (size_t i = 0; i < count; i++)
        log_unref(all[i]);
    free(all);
}

void log_placement_give_up(struct log *l)
{
    log_set_offline(l, "it does not fit into %s, where it was being made again", l->dir->path);
    mutex_lock(&l->lock);
    struct log_observer observer = l->observer;

    log_unlock(l);
    log_kick(l);
    if (observer.on_offline != NULL)
        observer.on_offline(observer.ctx, l, log_offline_reason(l));
}
