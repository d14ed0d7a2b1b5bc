#include "storage/dir/log_dir.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "storage/dir/log_dir_tier.h"
#include "storage/dir/log_dir_kept.h"
#include "storage/dir/log_late.h"
#include "storage/dir/log_manager.h"
#include "storage/dir/log_order.h"
#include "storage/dir/start_watch.h"
#include "storage/log/log_locks.h"
#include "storage/salvage/salvage_catalog.h"

#define JOURNAL_IDLE_SYNC_PERIODS 20

/* A folder that was deleted or set aside, until no checkpoint names it. */
struct left_name {
    struct text_node node;
    uint64_t number; /* it was the n-th */
    char folder[];
};

/* ---- references ---- */

void log_manager_ref(struct log_manager *m)
{
    atomic_fetch_add_explicit(&m->refs, 1, memory_order_relaxed);
}

/* The first `count` that were left. */
void log_dir_forget_names(struct log_dir *d, uint64_t count)
{
    mutex_lock(&d->lock);
    for (struct hmap_node *n = hmap_begin(&d->names_left), *next; n != NULL; n = next) {
        struct left_name *l = CONTAINER_OF(n, struct left_name, node.node);

        next = hmap_after(&d->names_left, n);
        if (l->number <= count) {
            hmap_remove(&d->names_left, n);
            free(l);
        }
    }
    mutex_unlock(&d->lock);
}

static void deinit_dir(struct log_dir *d)
{
    if (d->lock_file != NULL)
        file_unref(d->lock_file);
    log_journal_deinit(d);
    published_free(d->published);
    free(d->before.v);
    free((char *)(uintptr_t)log_dir_failure(d));
    free(d->path);
    log_dir_forget_names(d, UINT64_MAX);
    hmap_deinit(&d->names_left);
    mutex_deinit(&d->quota.lock);
    mutex_deinit(&d->lock);
    mutex_deinit(&d->checkpoint_lock);
}

static void free_dirs(struct log_manager *m)
{
    for (int i = 0; i < m->dir_count; i++)
        deinit_dir(&m->dirs[i]);
    if (m->metadata_apart != NULL)
        deinit_dir(m->metadata_apart);
    free(m->metadata_apart);
    free(m->dirs);
}

void log_manager_unref(struct log_manager *m)
{
    if (atomic_fetch_sub_explicit(&m->refs, 1, memory_order_acq_rel) != 1)
        return;
    for (int i = 0; i < m->dir_count; i++) {
        for (struct list_node *n; (n = list_pop_front(&m->clocks[i].removals)) != NULL;) {
            struct removal *r = list_entry(n, struct removal, node);

            free(r->path);
            free(r);
        }
        free(m->clocks[i].start.start_offsets);
    }
    free(m->clocks);
    for (struct list_node *n; (n = list_pop_front(&m->unnamed)) != NULL;)
        free(list_entry(n, struct unnamed, node));
    for (struct list_node *n; (n = list_pop_front(&m->futures)) != NULL;)
        free(list_entry(n, struct future, node));
    cleaner_free(m->cleaner);
    free_dirs(m);
    descriptor_share_deinit(&m->shared.descriptors);
    salvage_catalog_free(m->shared.salvage);
    mutex_deinit(&m->shared.giving_way);
    log_configs_deinit(&m->shared.configs);
    hmap_deinit(&m->by_id);
    free(m->sorted);
    mutex_deinit(&m->lock);
    free(m);
}

/* ---- small things of a directory ---- */

int log_directory_index(const struct log_dir *d)
{
    return d->index;
}

void log_dir_set_offline(struct log_dir *d, const char *why)
{
    const char *was = NULL;
    char *copy = xstrdup(why);

    while (!atomic_compare_exchange_strong(&d->offline, &was, copy)) {
        if (was != NULL && was != log_dir_late_reason) {
            free(copy);
            return;
        }
    }
    log_error(d->logger, "storage", "log directory %s is offline: %s", d->path, why);

    /* Its logs are offline with it; each tells its owner. */
    size_t count;
    struct log **all = log_manager_all(d->manager, &count);

    for (size_t i = 0; i < count; i++) {
        if (all[i]->dir == d) {
            log_set_offline(all[i], "log directory %s: %s", d->path, why);
            mutex_lock(&all[i]->lock);
            log_want(all[i], LOG_WORK_REPORT_OFFLINE);
            log_unlock(all[i]);
            log_kick(all[i]);
        }
        log_unref(all[i]);
    }
    free(all);
}

void log_manager_allow_cleaning(struct log_manager *m, bool allowed)
{
    cleaner_allow(m->cleaner, allowed);
}

void log_manager_allow_stamps(struct log_manager *m)
{
    atomic_store(&m->shared.has_stamps, true);
}

void log_manager_allow_journals(struct log_manager *m)
{
    atomic_store(&m->shared.has_journals, true);
}

void log_manager_erase_journals(struct log_manager *m, uint64_t purge_stamp)
{
    for (int i = 0; i < m->dir_count; i++) {
        atomic_store(&m->dirs[i].journal.purge_stamp, purge_stamp);
        atomic_store(&m->dirs[i].journal.must_erase, true);
    }
}

void log_manager_configure_cleaner(struct log_manager *m, const struct cleaner_config *config)
{
    cleaner_configure(m->cleaner, config);
}

/* ---- directories at start ---- */

static int64_t reserve_bytes(const struct log_manager *m)
{
    return m->options.reserve_bytes;
}

static uint64_t quorum_reserve_bytes(const struct log_manager *m)
{
    /* After the manager has closed, the owner of that number may be gone. */
    if (m->options.quorum_reserve_bytes == NULL || m->closing)
        return 0;
    return atomic_load(m->options.quorum_reserve_bytes);
}

static uint64_t quorum_ballast_bytes(const struct log_manager *m)
{
    return m->options.quorum_ballast_bytes;
}

static const struct log_dir_calls calls = {
    .ref_manager = log_manager_ref,
    .unref_manager = log_manager_unref,
    .remove_later = log_manager_remove_later,
    .remove_now = log_manager_remove_now,
    .give_way = log_dir_free_space,
    .request_sync = log_dir_request_sync,
    .lower_checkpoints = log_dir_lower_checkpoints,
    .end_life = log_dir_end_life,
    .note_journal = log_dir_note_journal,
    .find_moved = log_dir_find_moved,
    .set_offline = log_dir_set_offline,
    .stall_ns = log_dir_stall_ns,
    .reserve_bytes = reserve_bytes,
    .quorum_reserve_bytes = quorum_reserve_bytes,
    .quorum_ballast_bytes = quorum_ballast_bytes,
};

void log_dir_init(struct log_dir *d, struct log_manager *m, int i, const char *path)
{
    d->manager = m;
    d->calls = &calls;
    d->shared = &m->shared;
    d->env = m->env;
    d->logger = m->logger;
    d->index = i;
    d->path = xstrdup(path);
    d->meta.node_id = -1;
    d->budget = &d->own_budget;
    atomic_store(&d->space_epoch, 1);
    atomic_store(&d->names_changed, 1); /* by the life before, for all we know */
    mutex_init(&d->checkpoint_lock, m->env);
    mutex_init(&d->lock, m->env);
    mutex_init(&d->quota.lock, m->env);
    list_init(&d->sync_awaited);
    list_init(&d->sync_behind);
    list_init(&d->active);
    log_write_back_init(d, m->options.write_back_unit_bytes, m->options.write_back_jobs_max);
    log_journal_init(d, JOURNAL_IDLE_SYNC_PERIODS * m->options.sync_behind_ms);
    hmap_init(&d->names_left, m->by_id.seed);
}

/* If metadata.log.dir is new, only another directory may know that the node has voted (D6). */
static void set_patience(struct log_manager *m, const struct log_manager_options *o)
{
    if (o->start_patience_ms <= 0 || m->dir_count == 1 ||
        !log_manager_has_run_before(m, o->metadata_dir))
        return;
    for (int i = 0; i < m->dir_count; i++)
        if (!log_dir_holds_metadata(&m->dirs[i], o->metadata_dir))
            m->clocks[i].start.patience_ns = ns_of_ms(o->start_patience_ms);
}

static enum err take_step(struct log_dir *d, struct start_watch *watch, enum start_step step,
                          struct errmsg *why)
{
    /* A directory with a patience is named when it becomes late. */
    bool is_watched = d->manager->clocks[d->index].start.patience_ns == 0;

    start_watch_set(watch, d->index, is_watched ? d->path : NULL);

    enum err e = log_dir_start_step(d, step, why);

    start_watch_set(watch, d->index, NULL);
    return e;
}

/* All are looked at before the first one is changed: Kafka's may be refused. *good: how many serve,
 * or are late. */
static enum err open_dirs(struct log_manager *m, struct start_watch *watch, int *good,
                          struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (int i = 0; i < m->dir_count; i++) {
        struct log_dir *d = &m->dirs[i];

        e = take_step(d, watch, START_OPEN, why);
        if (e == ERR_CONFIG)
            return e;
        if (e != ERR_NONE)
            log_dir_set_offline(d, why->text); /* D5: the others serve */
        if (atomic_load(&d->is_late))
            continue;
        m->started_clean = m->started_clean && d->clean;
        mutex_lock(&m->lock);
        if (e == ERR_NONE && m->cluster_id[0] == '\0')
            (void)snprintf(m->cluster_id, sizeof m->cluster_id, "%s", d->meta.cluster_id);
        mutex_unlock(&m->lock);
    }
    for (int i = 0; i < m->dir_count; i++) {
        struct log_dir *d = &m->dirs[i];

        if (log_dir_failure(d) != NULL)
            continue;
        e = take_step(d, watch, START_FORMAT, why);
        if (e != ERR_NONE)
            log_dir_set_offline(d, why->text);
        else
            (*good)++;
    }
    return e;
}

static void open_budgets(struct log_manager *m, struct start_watch *watch)
{
    struct errmsg ignored;

    if (m->metadata_apart != NULL)
        log_space_prepare(m->metadata_apart);
    for (int i = 0; i < m->dir_count; i++)
        (void)!take_step(&m->dirs[i], watch, START_SPACE, &ignored);
    for (int i = 0; i < m->dir_count; i++)
        if (!atomic_load(&m->dirs[i].is_late))
            log_space_join(&m->dirs[i], m->dir_count, m->metadata);
}

static struct log **all_logs(void *ctx, size_t *count)
{
    return log_manager_all(ctx, count);
}

static int64_t high_watermark(void *ctx, struct log *l)
{
    const struct log_manager_options *o = &((struct log_manager *)ctx)->options;

    return o->high_watermark != NULL ? o->high_watermark(o->ctx, l) : log_end_offset(l);
}

static void ref_for_cleaner(void *ctx)
{
    log_manager_ref(ctx);
}

static void unref_for_cleaner(void *ctx)
{
    log_manager_unref(ctx);
}

static struct cleaner *new_cleaner(struct log_manager *m)
{
    struct cleaner_owner owner = {
        .all_logs = all_logs,
        .high_watermark = high_watermark,
        .ref = ref_for_cleaner,
        .unref = unref_for_cleaner,
        .ctx = m,
        .dirs = m->dirs,
        .dir_count = m->dir_count,
    };

    return cleaner_new(m->env, m->logger, &owner);
}

enum err log_manager_new(const struct log_manager_options *o, bool adopt, struct log_manager **out,
                         struct errmsg *why)
{
    struct log_manager *m = xcalloc(1, sizeof *m);
    int good = 0;

    m->refs = 1;
    m->env = o->env;
    m->logger = o->logger;
    m->options = *o;
    m->options.dirs = NULL;
    /* The broker's default may be compact while a topic's own policy is not. */
    m->options.default_config.cleanup_compact = false;
    if (o->cluster_id != NULL)
        (void)snprintf(m->cluster_id, sizeof m->cluster_id, "%s", o->cluster_id);
    mutex_init(&m->lock, m->env);
    hmap_init(&m->by_id, env_random_u64(m->env));
    list_init(&m->unnamed);
    list_init(&m->futures);
    m->clocks = xcalloc((size_t)o->dir_count, sizeof *m->clocks);
    m->dirs = xcalloc((size_t)o->dir_count, sizeof *m->dirs);
    m->dir_count = o->dir_count;
    descriptor_share_init(&m->shared.descriptors, m->env, o->open_logs_max, m->dirs, m->dir_count);
    m->shared.salvage = salvage_catalog_new(m->env);
    mutex_init(&m->shared.giving_way, m->env);
    log_configs_init(&m->shared.configs, m->env);
    m->started_clean = true;
    m->cleaner = new_cleaner(m);
    for (int i = 0; i < o->dir_count; i++) {
        log_dir_init(&m->dirs[i], m, i, o->dirs[i]);
        m->clocks[i].dir = &m->dirs[i];
        list_init(&m->clocks[i].removals);
        m->clocks[i].start.adopts = adopt;
    }

    struct start_watch *watch = start_watch_new(m);

    start_watch_set(watch, m->dir_count, o->metadata_dir);
    if (!adopt)
        set_patience(m, o);
    start_watch_set(watch, m->dir_count, NULL);

    enum err e = open_dirs(m, watch, &good, why), metadata = ERR_NONE;

    start_watch_set(watch, m->dir_count, o->metadata_dir);
    if (e != ERR_CONFIG)
        metadata = log_manager_open_metadata_dir(m, o->metadata_dir, why);
    start_watch_set(watch, m->dir_count, NULL);
    if (e != ERR_CONFIG && metadata == ERR_NONE && good > 0)
        open_budgets(m, watch);
    start_watch_free(watch);
    if (metadata != ERR_NONE) {
        log_manager_unref(m);
        return metadata;
    }
    if (e != ERR_CONFIG && good == 0)
        e = e == ERR_NONE ? ERR_CONFIG : e;
    else if (e != ERR_CONFIG)
        e = ERR_NONE;
    if (e != ERR_NONE) {
        log_manager_unref(m);
        return e;
    }
    *out = m;
    return ERR_NONE;
}

bool log_manager_started_clean(const struct log_manager *m)
{
    return m->started_clean;
}

/* ---- the table ---- */

static uint64_t hash_id(const struct log_manager *m, const struct uuid *topic_id, int32_t partition)
{
    uint8_t key[20];

    memcpy(key, topic_id->b, sizeof topic_id->b);
    store_be32(key + 16, (uint32_t)partition / 64);
    /* Partitions are mostly visited in order, so neighbours get neighbouring buckets. */
    return hmap_hash(&m->by_id, key, sizeof key) + (uint32_t)partition % 64;
}

static struct log *find_locked(struct log_manager *m, const struct uuid *topic_id,
                               int32_t partition) REQUIRES(m->lock)
{
    uint64_t hash = hash_id(m, topic_id, partition);

    for (struct hmap_node *n = hmap_first_with_hash(&m->by_id, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct log *l = CONTAINER_OF(n, struct log, by_id);

        if (l->id.partition == partition && uuid_eq(&l->id.topic_id, topic_id))
            return l;
    }
    return NULL;
}

struct log *log_manager_find(struct log_manager *m, const struct uuid *topic_id, int32_t partition)
{
    mutex_lock(&m->lock);
    struct log *l = find_locked(m, topic_id, partition);

    if (l != NULL)
        (void)log_ref(l);
    mutex_unlock(&m->lock);
    return l;
}

bool log_manager_lists(struct log_manager *m, const struct log *l)
{
    return find_locked(m, &l->id.topic_id, l->id.partition) == l;
}

static void forget_order(struct log_manager *m) REQUIRES(m->lock)
{
    free(m->sorted);
    m->sorted = NULL;
    m->table_changes++;
}

void log_manager_unlist(struct log_manager *m, struct log *l)
{
    forget_order(m);
    hmap_remove(&m->by_id, &l->by_id);
}

void log_manager_insert(struct log_manager *m, struct log *l)
{
    mutex_lock(&m->lock);
    forget_order(m);
    hmap_insert(&m->by_id, &l->by_id, hash_id(m, &l->id.topic_id, l->id.partition));
    atomic_fetch_add(&l->dir->log_count, 1);
    mutex_unlock(&m->lock);
}

int log_compare_identities(const struct log *x, const struct log *y)
{
    int c = strcmp(x->id.topic, y->id.topic);

    if (c == 0)
        c = (x->id.partition > y->id.partition) - (x->id.partition < y->id.partition);
    return c != 0 ? c : uuid_cmp(&x->id.topic_id, &y->id.topic_id);
}

/* Sorting costs far more than what most callers do with each log, so the order is kept until the
 * table changes. */
static void keep_order(struct log_manager *m, struct log **all, size_t count, uint64_t changes)
{
    mutex_lock(&m->lock);
    if (m->sorted == NULL && m->table_changes == changes) {
        m->sorted = xmalloc(count * sizeof(struct log *));
        memcpy(m->sorted, all, count * sizeof(struct log *));
    }
    mutex_unlock(&m->lock);
}

struct log **log_manager_all(struct log_manager *m, size_t *count)
{
    mutex_lock(&m->lock);
    struct log **all = xmalloc((m->by_id.count + 1) * sizeof(struct log *));
    uint64_t changes = m->table_changes, seed = m->by_id.seed;
    bool is_sorted = m->sorted != NULL;

    *count = 0;
    if (is_sorted) {
        for (; *count < m->by_id.count; (*count)++)
            all[*count] = log_ref(m->sorted[*count]);
    } else {
        for (struct hmap_node *n = hmap_begin(&m->by_id); n != NULL; n = hmap_after(&m->by_id, n))
            all[(*count)++] = log_ref(CONTAINER_OF(n, struct log, by_id));
    }
    mutex_unlock(&m->lock);
    if (!is_sorted && *count > 1) {
        log_order_sort(all, *count, seed);
        keep_order(m, all, *count, changes);
    }
    return all;
}

void log_manager_each(struct log_manager *m, void (*fn)(void *ctx, struct log *l), void *ctx)
{
    size_t count;
    struct log **all = log_manager_all(m, &count);

    for (size_t i = 0; i < count; i++) {
        fn(ctx, all[i]);
        log_unref(all[i]);
    }
    free(all);
}

void log_dir_each(struct log_dir *d, void (*fn)(void *ctx, struct log *l), void *ctx)
{
    size_t count, own = 0;
    struct log **all = log_manager_all(d->manager, &count);

    /* If `fn` stalls, it must not keep the files of other directories' deleted logs open. */
    for (size_t i = 0; i < count; i++) {
        if (all[i]->dir == d)
            all[own++] = all[i];
        else
            log_unref(all[i]);
    }
    for (size_t i = 0; i < own; i++) {
        fn(ctx, all[i]);
        log_unref(all[i]);
    }
    free(all);
}

/* ---- setting aside, reopening and deleting ---- */

void log_dir_name_left(struct log_dir *d, const char *folder)
{
    size_t size = strlen(folder) + 1;
    struct left_name *l = xmalloc(sizeof *l + size);

    memcpy(l->folder, folder, size);
    mutex_lock(&d->lock);
    l->number = ++d->names_left_ever;
    hmap_insert_text(&d->names_left, &l->node, str_from(l->folder));
    mutex_unlock(&d->lock);
}

static bool set_folder_aside(struct log_dir *d, const char *folder, const char *suffix,
                             int64_t delay_ms, const struct salvage_note *note)
{
    char from[LOG_PATH_MAX], to[LOG_PATH_MAX], name[256];
    struct errmsg why;

    log_dir_name_aside(d, folder, suffix, name);
    if (!log_dir_path(d, folder, from) || !log_dir_path(d, name, to))
        return false;

    enum err e = disk_rename(d->env, from, to, &why);

    if (log_quota_released(d, e))
        e = disk_rename(d->env, from, to, &why);
    if (e == ERR_NONE) {
        atomic_fetch_add(&d->names_changed, 1);
        log_dir_name_left(d, folder);
    }
    if (e == ERR_NONE && delay_ms == FOLDER_KEPT && log_dir_find_salvage(d, name, note))
        return true;
    if (e == ERR_NONE && delay_ms != FOLDER_KEPT)
        log_manager_remove_later(d->manager, to, delay_ms);
    else if (e == ERR_NONE)
        log_warn(d->logger, "storage",
                 "%s was renamed to %s and is not served; if it has records, `fluxmq salvage list` "
                 "shows them",
                 folder, name);
    else if (e != ERR_NOT_FOUND)
        log_error(d->logger, "storage", "%s", why.text);
    return e == ERR_NONE;
}

bool log_dir_set_folder_aside(struct log_dir *d, const char *folder, const char *suffix,
                              int64_t delay_ms)
{
    return set_folder_aside(d, folder, suffix, delay_ms, NULL);
}

/* Nobody appends to it any more, and nobody shall miss it. */
static void give_up_witness(struct log *l)
{
    struct errmsg why = {""};

    log_lock_between_writes(l);
    uint32_t cell = l->cell;

    l->cell = 0;
    log_unlock(l);
    if (cell == 0)
        return;
    published_forget(l->dir->published, cell);
    if (!MUTANT(413) && log_outdate_stamps(l, &why) != ERR_NONE)
        log_warn(l->logger, "storage", "%s", why.text);
}

/* JN3. A failure must not stop a deletion, which may be what frees the disk. The journal is closing
 * then, so a file releases the runs. But the journal of an offline directory stays as it is until
 * the next start. If that has runs of the log, this returns false. */
static bool leave_journal_for_good(struct log *l, bool needs_records)
{
    struct errmsg why = {""};

    if (log_commit_leave(l, &why) == ERR_NONE)
        return true;
    if (log_dir_failure(l->dir) != NULL)
        return false;
    if (log_journal_release_by_file(l, needs_records, &why) == ERR_NONE)
        return true;
    log_warn(l->logger, "storage", "%s keeps its records in the journal for now: %s",
             log_folder(l).text, why.text);
    return true;
}

static void take_out_of_table(struct log_manager *m, struct log *l)
{
    (void)leave_journal_for_good(l, true);
    mutex_lock(&m->lock);
    if (!atomic_load(&l->dir->is_late)) /* LD1 */
        log_manager_unlist(m, l);
    atomic_fetch_sub(&l->dir->log_count, 1);
    mutex_unlock(&m->lock);
    log_lock_between_writes(l);
    l->closed = true;
    log_want(l, LOG_WORK_ROOM);
    log_unlock(l);
    give_up_witness(l);
}

/* An entry would hold its log's preallocation for days, and no account would show it. The files of
 * an offline log stay as they are. */
static void release_preallocation(struct log *l)
{
    if (log_offline_reason(l) == NULL && atomic_load(&l->dir->offline) == NULL)
        log_give_back(l);
}

/* Lets go of a log that has left the table. */
static void let_go(struct log *l)
{
    log_kick(l);
    log_leave_lists(l);
    log_unref(l); /* the table's */
}

/* A log in the table that stands for a folder which is not to be touched: offline, with a reason.
 */
struct log *log_dir_stand_in(struct log_dir *d, const struct log_identity *id, int64_t start_offset,
                             int64_t end_offset, const char *why)
{
    struct log *l = log_new(d, id, &d->manager->options.default_config);

    l->start_offset = l->settled_start = l->kept_start = start_offset;
    l->end_offset = l->recovery_point = MAX(start_offset, end_offset);
    log_set_offline(l, "%s", why);
    l->found_offline = true;
    log_manager_insert(d->manager, l);
    return l;
}

/* The image does not know the log. Its folder is kept as a salvage entry (SV3): the image may be
 * the one that is wrong (a repaired quorum), and what was acknowledged is never dropped for it. */
void log_manager_set_aside_because(struct log_manager *m, struct log *l, enum salvage_cause cause,
                                   const char *reason)
{
    char name[288];

    log_name(l, name);
    log_warn(m->logger, "storage", "%s is a stray partition: %s", name, reason);
    take_out_of_table(m, l);
    log_lock_files(l);
    log_wait_for_openers(l);

    struct salvage_note note = log_note_stray(l, cause);

    release_preallocation(l);
    set_folder_aside(l->dir, name, "-stray", FOLDER_KEPT, &note);
    log_unlock_files(l);
    let_go(l);
}

void log_manager_set_aside(struct log_manager *m, struct log *l)
{
    log_manager_set_aside_because(m, l, SALVAGE_STRAY,
                                  "the cluster metadata does not assign it to this node");
}

/* Without one its records are in doubt after a crash, and the next start says so. */
void log_add_witness(struct log *l)
{
    struct published_entry e = {.topic_id = l->id.topic_id,
                                .partition = l->id.partition,
                                .end_offset = log_end_offset(l),
                                .start_limit = log_start_limit(l)};
    struct errmsg why = {""};

    if (l->dir->published != NULL &&
        published_add(l->dir->published, &e, &l->cell, &why) != ERR_NONE)
        log_warn(l->logger, "storage", "%s", why.text);
}

static void recover_known(struct log *l, const struct salvage_manifest *known,
                          const struct log_tail *tail, struct errmsg *why)
{
    struct log_dir *d = l->dir;

    l->name_change = atomic_fetch_add(&d->names_changed, 1) + 1;
    log_recover(l, known->synced_offset, known->start_offset, tail);
    l->reached = known->end_offset;
    if (known->high_watermark > 0)
        l->checkpointed_high_watermark = MIN(known->high_watermark, log_end_offset(l));
    mutex_lock(&l->lock);
    l->metadata_dirty = l->directory_dirty = true;
    log_unlock(l);
    log_failed(l, log_dir_sync_names(d, l->name_change, why), why); /* D3 */
}

void log_recover_while_running(struct log *l, const struct salvage_manifest *known,
                               struct errmsg *why)
{
    recover_known(l, known, NULL, why);
    /* KP4: only the entry's manifest knows of a start inside a segment, and it will be removed. */
    mutex_lock(&l->lock);
    if (l->segment_count > 0 && !MUTANT(759))
        l->kept_start = MIN(l->kept_start, l->segments[0]->base_offset);
    log_unlock(l);
    log_add_witness(l);
}

int log_unlink_from_lists(struct log *l)
{
    int references = l->in_active + (l->sync_need != SYNC_NONE);

    if (l->in_active)
        list_remove(&l->active_node);
    l->in_active = false;
    if (l->sync_need != SYNC_NONE)
        list_remove(&l->sync_node);
    l->dir->awaited_count -= l->sync_need == SYNC_AWAITED;
    l->sync_need = SYNC_NONE;
    return references;
}

void log_leave_lists(struct log *l)
{
    log_commit_forget(l);
    mutex_lock(&l->lock);
    mutex_lock(&l->dir->lock);
    int references = log_unlink_from_lists(l);

    mutex_unlock(&l->dir->lock);
    log_unlock(l);
    while (references-- > 0)
        log_unref(l);
}

enum log_fate { FATE_DELETED, FATE_DELETED_NOW, FATE_STRAY, FATE_KEPT, FATE_DAMAGED };

/* Returns its file.delete.delay.ms. */
static int64_t close_log(struct log *l)
{
    log_lock_between_writes(l);
    int64_t delay_ms = l->config->file_delete_delay_ms;

    l->closed = true;
    /* Its owner may be gone before a sync that is under way ends. */
    l->observer = (struct log_observer){.ctx = NULL};
    log_want(l, LOG_WORK_ROOM); /* who waits for room must hear of it */
    log_unlock(l);
    give_up_witness(l);
    return delay_ms;
}

/* The old log stays in the table meanwhile, so that the checkpoints keep naming the partition. Its
 * end stays in published-offsets until the new log is online, in case the node crashes (S18). */
void log_dir_recover_again(struct log *old, const struct salvage_manifest *known,
                           const struct log_tail *tail)
{
    struct log_manager *m = old->dir->manager;
    struct log *l = log_new(old->dir, &old->id, &m->options.default_config);
    struct errmsg why = {""};

    log_lock_between_writes(old);
    l->cell = old->cell;
    old->cell = 0;
    log_unlock(old);
    (void)close_log(old);
    log_lock_files(old); /* this waits for whatever still changes them */
    log_wait_for_openers(old);
    log_unlock_files(old);
    if (log_outdate_stamps(l, &why) != ERR_NONE)
        log_warn(l->logger, "storage", "%s", why.text);
    recover_known(l, known, tail, &why);
    if (l->cell == 0)
        log_add_witness(l);
    else if (log_offline_reason(l) == NULL && log_witness(l, log_end_offset(l), &why) != ERR_NONE)
        log_warn(l->logger, "storage", "%s", why.text);
    log_witness_start(l, 0);
    mutex_lock(&m->lock);
    log_manager_unlist(m, old);
    hmap_insert(&m->by_id, &l->by_id, hash_id(m, &l->id.topic_id, l->id.partition));
    mutex_unlock(&m->lock);
    log_dir_start_moved(l->dir);
    if (!log_descriptors_keep_recovered(l))
        log_close_files(l);
    let_go(old);
}

static void remove_log(struct log_manager *m, struct log *l, enum log_fate fate,
                       int64_t high_watermark)
{
    char folder[288];
    bool has_left = leave_journal_for_good(l, fate != FATE_DELETED && fate != FATE_DELETED_NOW);

    mutex_lock(&m->lock);
    bool there = find_locked(m, &l->id.topic_id, l->id.partition) == l;

    if (there) {
        log_manager_unlist(m, l);
        atomic_fetch_sub(&l->dir->log_count, 1);
    }
    mutex_unlock(&m->lock);
    if (!there)
        return;

    int64_t delay_ms = close_log(l);
    struct salvage_note note = {.is_unstored = false};

    /* The next start must find the folder under its name, to replay its runs (JN1). After that, it
     * treats the log like one that was removed while the node was down. */
    if (!has_left) {
        let_go(l);
        return;
    }
    log_name(l, folder);
    log_lock_files(l); /* nobody makes files in it any more */
    log_wait_for_openers(l);
    if (fate == FATE_STRAY)
        note = log_note_stray(l, SALVAGE_STRAY);
    else if (fate == FATE_KEPT)
        note = log_note_kept(l, high_watermark);
    else if (fate == FATE_DAMAGED)
        log_note_damaged(l);
    if (fate == FATE_STRAY || fate == FATE_KEPT)
        release_preallocation(l);
    if (fate == FATE_DELETED || fate == FATE_DELETED_NOW)
        log_dir_set_folder_aside(l->dir, folder, "-delete", fate == FATE_DELETED ? delay_ms : 0);
    else
        set_folder_aside(l->dir, folder, "-stray", FOLDER_KEPT, &note);
    log_unlock_files(l);
    log_kick(l);
    log_leave_lists(l);
    log_unref(l); /* the table's */
}

void log_manager_delete(struct log_manager *m, struct log *l)
{
    remove_log(m, l, FATE_DELETED, 0);
}

void log_manager_purge(struct log_manager *m, struct log *l)
{
    remove_log(m, l, FATE_DELETED_NOW, 0);
}

void log_manager_keep_as_stray(struct log_manager *m, struct log *l)
{
    remove_log(m, l, FATE_STRAY, 0);
}

void log_manager_keep_damaged(struct log_manager *m, struct log *l)
{
    remove_log(m, l, FATE_DAMAGED, 0);
}

void log_manager_keep_deleted(struct log_manager *m, struct log *l, int64_t high_watermark)
{
    remove_log(m, l, FATE_KEPT, high_watermark);
}

/* It takes no lock that is held across a wait for the failed disk. */
static void leave_behind(struct log_manager *m, struct log *l)
{
    mutex_lock(&m->lock);
    log_manager_unlist(m, l);
    atomic_fetch_sub(&l->dir->log_count, 1);
    mutex_unlock(&m->lock);
    mutex_lock(&l->lock);
    l->closed = true;
    l->observer = (struct log_observer){.ctx = NULL};
    log_want(l, LOG_WORK_ROOM);
    log_unlock(l);
    let_go(l);
}

void log_manager_drop_offline(struct log_manager *m, struct log *l)
{
    CHECK(log_offline_reason(l) != NULL);
    if (atomic_load(&l->dir->offline) != NULL)
        leave_behind(m, l);
    else
        remove_log(m, l, FATE_DELETED_NOW, 0);
}

/* partition.metadata names another topic than the folder does, and the folder is right: a topic
 * never changes its name. */
static void reject_id(struct log_manager *m, struct log *l, const struct uuid *right_id)
{
    char name[288], found[UUID_TEXT_SIZE], expected[UUID_TEXT_SIZE];
    struct log_identity id = l->id;
    struct errmsg why;

    log_name(l, name);
    uuid_format(&l->id.topic_id, found);
    uuid_format(right_id, expected);
    errmsg_set(&why, "%s/%s/partition.metadata: found topic_id %s, expected %s", l->dir->path, name,
               found, expected);
    take_out_of_table(m, l);
    id.topic_id = *right_id;
    (void)log_dir_stand_in(l->dir, &id, log_start_offset(l), log_end_offset(l), why.text);
    let_go(l);
}

/* If the partition's own directory is gone, this one was renamed by hand. Recovery found its
 * records by their topic id and missed nothing, but the replica is about to begin empty (L3). */
static void set_misnamed_aside(struct log_manager *m, struct log *l)
{
    log_manager_set_aside(m, l);

    struct log *own = log_manager_find(m, &l->id.topic_id, l->id.partition);

    if (own == NULL)
        log_dir_forget_earlier_lives(l->dir);
    else
        log_unref(own);
}

/* Two directories hold the same partition: neither is served, and neither is touched. */
static void reject_both(struct log_manager *m, struct log *first, struct log *second)
{
    char name[288];

    log_name(first, name);
    log_set_offline(first,
                    "%s exists both in %s (log end offset %lld) and in %s (log end offset %lld). "
                    "Stop the node and move one of the two out of its log directory",
                    name, first->dir->path, (long long)log_end_offset(first), second->dir->path,
                    (long long)log_end_offset(second));
    take_out_of_table(m, second);
    let_go(second);
}

void log_manager_set_aside_strays(struct log_manager *m,
                                  enum log_claim (*claim)(void *ctx, const struct log_identity *id,
                                                          struct uuid *right_id),
                                  void *ctx)
{
    log_manager_set_aside_strays_in(m, -1, claim, ctx);
}

/* An index of -1 stands for all directories. */
void log_manager_set_aside_strays_in(struct log_manager *m, int index,
                                     enum log_claim (*claim)(void *ctx,
                                                             const struct log_identity *id,
                                                             struct uuid *right_id),
                                     void *ctx)
{
    struct log *before = NULL; /* a reference */
    size_t count;
    struct log **all = log_manager_all(m, &count);

    for (size_t i = 0; i < count; i++) {
        struct log *l = all[i];
        struct uuid right_id;
        bool is_judged = index < 0 || l->dir->index == index;
        enum log_claim c = is_judged ? claim(ctx, &l->id, &right_id) : LOG_OURS;

        if (is_judged && l->has_manifest && !MUTANT(720))
            log_finish_restore(l);
        if (c == LOG_STRAY || (c == LOG_WRONG_ID && log_end_offset(l) == 0)) {
            log_manager_set_aside(m, l);
        } else if (c == LOG_MISNAMED) {
            set_misnamed_aside(m, l);
        } else if (c == LOG_WRONG_ID) {
            reject_id(m, l, &right_id);
        } else if (before != NULL && log_compare_identities(before, l) == 0) {
            reject_both(m, before, l);
        } else {
            if (before != NULL)
                log_unref(before);
            before = log_ref(l);
        }
        log_unref(l);
    }
    if (before != NULL)
        log_unref(before);
    free(all);
}

/* ---- what is shown ---- */

int log_manager_dir_count(const struct log_manager *m)
{
    return m->dir_count;
}

void log_manager_dir_view(const struct log_manager *m, int i, struct log_dir_view *out)
{
    const struct log_dir *d = &m->dirs[i];
    struct errmsg ignored;

    *out = (struct log_dir_view){
        .path = d->path,
        .directory_id = log_dir_id(d),
        .offline_reason = atomic_load(&d->offline),
        .below_reserve = atomic_load(&d->below_reserve),
        .whole = &d->whole,
        .synced = &d->synced,
    };
    if (atomic_load(&d->is_late) || disk_space(m->env, d->path, &out->space, &ignored) != ERR_NONE)
        out->space = (struct disk_space){0, 0};
    out->space.free_bytes =
        MIN(out->space.free_bytes + log_account_kept_bytes(d), out->space.total_bytes); /* KP5 */
    if (atomic_load(&d->quota.is_used_up)) /* so that no plan moves replicas here */
        out->space.free_bytes = 0;
}

static double count_offline_dirs(void *ctx)
{
    const struct log_manager *m = ctx;
    int n = 0;

    for (int i = 0; i < m->dir_count; i++)
        n += atomic_load(&m->dirs[i].offline) != NULL; /* a late one too, for the alert */
    return n;
}

static double count_refusing_dirs(void *ctx)
{
    const struct log_manager *m = ctx;
    int n = 0;

    for (int i = 0; i < m->dir_count; i++)
        n += atomic_load(&m->dirs[i].below_reserve) || atomic_load(&m->dirs[i].starts_full);
    return n;
}

static double count_logs(void *ctx)
{
    const struct log_manager *m = ctx;
    int n = 0;

    for (int i = 0; i < m->dir_count; i++)
        n += atomic_load(&m->dirs[i].log_count);
    return n;
}

static double journal_bytes(void *ctx)
{
    const struct log_manager *m = ctx;
    uint64_t n = 0;

    for (int i = 0; i < m->dir_count; i++)
        n += atomic_load(&m->dirs[i].journal.file_bytes);
    return (double)n;
}

static double journal_writes(void *ctx)
{
    const struct log_manager *m = ctx;
    uint64_t n = 0;

    for (int i = 0; i < m->dir_count; i++)
        n += atomic_load(&m->dirs[i].journal.frame_count);
    return (double)n;
}

void log_manager_register_metrics(struct log_manager *m, struct metrics *metrics)
{
    metrics_add_callback(metrics, METRIC_GAUGE, "fluxmq_log_journal_bytes", "",
                         "Size of the log directories' journals", journal_bytes, m);
    metrics_add_callback(
        metrics, METRIC_COUNTER, "fluxmq_log_journal_writes_total", "",
        "Writes of the journals, each of which makes the small appends of many partitions durable",
        journal_writes, m);
    metrics_add_callback(metrics, METRIC_GAUGE, "kafka_log_logmanager_offlinelogdirectorycount", "",
                         "Log directories that are offline", count_offline_dirs, m);
    metrics_add_callback(metrics, METRIC_GAUGE, "fluxmq_log_directories_below_reserve", "",
                         "Log directories that refuse appends because the disk is full",
                         count_refusing_dirs, m);
    metrics_add_callback(metrics, METRIC_GAUGE, "fluxmq_log_count", "",
                         "Partition logs on this node", count_logs, m);
    log_manager_register_disk_metrics(m, metrics);
    cleaner_register_metrics(m->cleaner, metrics);
    salvage_catalog_register_metrics(m->shared.salvage, metrics);
}
