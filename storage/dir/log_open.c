/* Finding and opening the partitions of a directory at start. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/dir_scan.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/grow.h"
#include "storage/dir/clean_state.h"
#include "storage/dir/log_late.h"
#include "storage/dir/log_manager.h"
#include "storage/dir/log_order.h"
#include "storage/dir/start_watch.h"
#include "protocol/base/export_topic_id.h"
#include "storage/format/share_topic_id.h"
#include "storage/log/log_doubt.h"

#define CLEAN_STATE_BYTES_MAX ((size_t)1 << 30)
#define METADATA_BYTES_MAX    ((size_t)4 << 10)
#define PROGRESS_NS           UINT64_C(1000000000)

bool folder_name_parse(const char *name, struct log_identity *out, char topic[LOG_TOPIC_SIZE])
{
    struct log_identity id = {.topic = topic, .partition = -1};

    if (!partition_folder_parse(name, topic, &id.partition)) /* as `fluxmq verify` does */
        return false;
    *out = id;
    return true;
}

/* Logs of Kafka's own coordinators: nothing of ours, and left as they are. */
bool topic_is_internal(const struct log_identity *id)
{
    static const char *const names[] = {"__consumer_offsets", "__transaction_state",
                                        "__cluster_metadata", "__share_group_state",
                                        "__remote_log_metadata"};

    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if (strcmp(id->topic, names[i]) == 0)
            return true;
    }
    return false;
}

/* ---- what the checkpoints say ---- */

enum { CHECK_RECOVERY, CHECK_REPLICATION, CHECK_START, CHECK_KINDS };

struct checked {
    struct hmap_node node;
    int64_t offsets[CHECK_KINDS]; /* -1: nothing */
    bool accounted_for; /* the survey has found the directory, or has reported it missing */
    bool is_unchanged;  /* its log is open as the clean stop left it */
    char folder[];
};

struct checks {
    struct log_dir *dir;
    struct hmap by_folder;
    int kind; /* being read */
};

/* Names come in order, so those that differ in the last digit get neighbouring buckets. */
static uint64_t hash_folder(const struct checks *c, const char *folder)
{
    size_t last = strlen(folder) - 1;

    return hmap_hash(&c->by_folder, folder, last) + (uint8_t)folder[last];
}

static struct checked *check_find(const struct checks *c, const char *folder)
{
    uint64_t hash = hash_folder(c, folder);

    for (struct hmap_node *n = hmap_first_with_hash(&c->by_folder, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct checked *k = CONTAINER_OF(n, struct checked, node);

        if (strcmp(k->folder, folder) == 0)
            return k;
    }
    return NULL;
}

static bool check_line(void *ctx, struct str line)
{
    struct checks *c = ctx;
    char folder[288], name[LOG_TOPIC_SIZE];
    struct str topic;
    int32_t partition;
    int64_t offset;

    if (!checkpoint_line_offset(line, &topic, &partition, &offset) || offset < 0 ||
        topic.len >= 250)
        return false;
    if (partition < 0)
        return true; /* no directory has such a name */
    memcpy(name, topic.ptr, (size_t)topic.len);
    name[topic.len] = '\0';
    log_identity_name(&(struct log_identity){.topic = name, .partition = partition}, folder);

    struct checked *k = check_find(c, folder);

    if (k == NULL) {
        size_t size = strlen(folder) + 1;

        k = xmalloc(sizeof *k + size);
        for (int i = 0; i < CHECK_KINDS; i++)
            k->offsets[i] = -1;
        k->accounted_for = k->is_unchanged = false;
        memcpy(k->folder, folder, size);
        hmap_insert(&c->by_folder, &k->node, hash_folder(c, folder));
    }
    k->offsets[c->kind] = offset;
    return true;
}

/* A checkpoint is a hint: what cannot be read makes the start longer, not wrong. */
static void read_checkpoint(struct checks *c, int kind, const char *name)
{
    char path[LOG_PATH_MAX];
    struct errmsg why = {""};
    uint8_t *p;
    size_t size;

    (void)log_dir_path(c->dir, name, path);

    enum err e = file_slurp(c->dir->env, path, CHECKPOINT_BYTES_MAX, &p, &size, &why);

    if (e == ERR_NOT_FOUND)
        return;
    if (e == ERR_NONE) {
        c->kind = kind;
        e = checkpoint_parse(p, size, check_line, c, &why);
        free(p);
    }
    if (e != ERR_NONE)
        log_warn(c->dir->logger, "storage", "%s: %s; the valid entries of the file are used", path,
                 why.text);
}

static void checks_init(struct checks *c, struct log_dir *d)
{
    c->dir = d;
    hmap_init(&c->by_folder, env_random_u64(d->env));
    read_checkpoint(c, CHECK_RECOVERY, FILE_RECOVERY);
    read_checkpoint(c, CHECK_REPLICATION, FILE_REPLICATION);
    read_checkpoint(c, CHECK_START, FILE_START_OFFSETS);
}

static void checks_deinit(struct checks *c)
{
    for (struct hmap_node *n; (n = hmap_pop(&c->by_folder)) != NULL;)
        free(CONTAINER_OF(n, struct checked, node));
    hmap_deinit(&c->by_folder);
}

static int64_t checked_offset(const struct checks *c, const char *folder, int kind)
{
    const struct checked *k = check_find(c, folder);

    return k != NULL ? k->offsets[kind] : -1;
}

/* ---- opening a directory ---- */

struct opening {
    struct log_manager *manager;
    struct loop *loop;
    struct message *done;
    struct start_watch *watch;
    atomic_int jobs_left;
    uint64_t began_ns;
};

/* A partition directory that is recovered unless it agrees with the clean state. */
struct pending {
    char *name;
    bool is_open;              /* it was found unchanged, and `at_stop` is its log */
    int64_t changed_ms;        /* 0 if the listing has not examined it */
    struct clean_reader clean; /* at its entry, or without one */
    struct checked *checked;   /* or NULL; no other thread uses it */
    struct log *at_stop;       /* what the clean state said before the files changed, or NULL */
};

struct dir_opening {
    struct opening *opening; /* it may be gone, unless log_dir_end_opening() has returned true */
    struct log_dir *dir;
    _Atomic uint64_t reported_ns;
    bool has_leftovers; /* the survey has found the directory of a deleted partition */
    struct job job;     /* the survey; then freed by the last worker */
    struct checks checks;
    struct checks moved; /* the start offsets in the other log directories; see read_moved() */
    struct pending *folders;
    size_t folder_count, folder_capacity;
    _Atomic size_t next;
    size_t share; /* how many folders a worker takes at once */
    atomic_int workers_left;
    /* What the workers do with each folder, and what the last of them does afterwards. */
    void (*visit)(struct dir_opening *d, struct pending *p);
    void (*then)(struct dir_opening *d);
    int64_t stopped_ms; /* when the clean state was written */
    atomic_int recovered;
    size_t clean_count;
    uint8_t *clean_bytes; /* NULL: none to trust */
};

struct worker {
    struct job job;
    struct dir_opening *dir;
};

static bool ends_with(const char *name, const char *suffix)
{
    size_t n = strlen(name), m = strlen(suffix);

    return n > m && strcmp(name + n - m, suffix) == 0;
}

/* How long TOPIC-N is in TOPIC-N.<32 hex digits>SUFFIX, as log_dir_set_folder_aside() names it (a
 * long topic is cut), and Kafka; 0: what else an operator calls so is his. */
static size_t stem_of_aside(const char *name, const char *suffix)
{
    size_t n = strlen(name), tail = 33 + strlen(suffix);

    return n > tail && ends_with(name, suffix) && name[n - tail] == '.' &&
                   strspn(name + n - tail + 1, "0123456789abcdef") >= 32
               ? n - tail
               : 0;
}

static void remove_deleted(void *ctx, const struct dir_entry *e)
{
    struct log_dir *d = ctx;
    char path[LOG_PATH_MAX];

    if ((e->is_dir || e->is_link) && stem_of_aside(e->name, "-delete") > 0 &&
        log_dir_path(d, e->name, path))
        log_manager_remove_later(d->manager, path, 0);
}

static void remove_leftovers_in(struct log_dir *d)
{
    struct errmsg why;

    if (dir_list(d->env, d->path, remove_deleted, d, &why) != ERR_NONE)
        log_warn(d->logger, "storage", "%s", why.text);
}

static void stop_moved_logs(struct log_dir *d)
{
    struct dir_start *s = &d->manager->clocks[d->index].start;

    for (size_t i = 0; i < s->moved_count; i++) {
        struct log *l = log_manager_find(d->manager, &s->moved[i].topic_id, s->moved[i].partition);

        if (l == NULL)
            continue;
        log_set_offline(l,
                        "it was moved here after a crash, and its newest records were only in the "
                        "journal of %s. It has them now, so restart the node",
                        d->path);
        log_unref(l);
    }
    free(s->moved);
    s->moved = NULL;
    s->moved_count = 0;
}

static void job_ended(struct opening *o)
{
    if (atomic_fetch_sub(&o->jobs_left, 1) != 1)
        return;

    struct log_manager *m = o->manager;

    for (int i = 0; i < m->dir_count; i++) {
        if (!atomic_load(&m->dirs[i].is_late))
            stop_moved_logs(&m->dirs[i]);
    }
    /* A late directory may still need the start offsets of the others. */
    for (int i = 0; i < m->dir_count && log_manager_late_path(m) == NULL; i++) {
        free(m->clocks[i].start.start_offsets);
        m->clocks[i].start.start_offsets = NULL;
    }
    log_info(m->logger, "storage", "%d partitions open after %llu ms", (int)m->by_id.count,
             (unsigned long long)((env_now_ns(m->env) - o->began_ns) / 1000000u));
    start_watch_free(o->watch);
    loop_post(o->loop, o->done);
    free(o);
    log_manager_unref(m);
}

void opening_end_dir(struct opening *o, const struct log_dir *d)
{
    start_watch_set(o->watch, d->index, NULL);
    job_ended(o);
}

static enum err remove_marker(struct log_dir *d, struct errmsg *why)
{
    char path[LOG_PATH_MAX];

    (void)log_dir_path(d, FILE_CLEAN_MARKER, path);

    enum err e = disk_unlink(d->env, path, why);

    return e == ERR_NONE || e == ERR_NOT_FOUND ? dir_sync(d->env, d->path, why) : e;
}

/* Until each log has stored its gap limit, only Kafka's marker says that the gaps are no loss. */
static void remove_kafkas_marker(struct log_dir *d)
{
    struct errmsg why = {""};

    if (d->marker == MARKER_KAFKA && log_dir_failure(d) == NULL &&
        remove_marker(d, &why) != ERR_NONE)
        log_dir_set_offline(d, why.text);
}

static void dir_ended(struct dir_opening *d)
{
    for (size_t i = 0; i < d->folder_count; i++) {
        free(d->folders[i].name);
        if (d->folders[i].at_stop != NULL)
            log_unref(d->folders[i].at_stop);
    }
    free(d->folders);
    free(d->clean_bytes);
    /* The life before may have deleted what they name. An unchanged log still has its directory,
     * and its name is recorded when that is deleted. */
    for (struct hmap_node *n = hmap_begin(&d->checks.by_folder); n != NULL;
         n = hmap_after(&d->checks.by_folder, n)) {
        const struct checked *k = CONTAINER_OF(n, struct checked, node);

        if (!k->is_unchanged)
            log_dir_name_left(d->dir, k->folder);
    }
    checks_deinit(&d->checks);
    checks_deinit(&d->moved);
    remove_kafkas_marker(d->dir);

    struct log_manager *m = d->dir->manager;
    struct dir_start *s = &m->clocks[d->dir->index].start;

    if (s->log_count > 1)
        log_order_sort(s->logs, s->log_count, m->by_id.seed);
    log_journal_end_replay(d->dir);
    log_dir_begin_life(d->dir, s->logs, s->log_count);
    log_journal_end_start(d->dir);
    log_dir_date_old_records(d->dir, s->logs, s->log_count);
    /* Only now, because the verdict looks in them for the partitions that it misses. */
    if (d->has_leftovers && log_dir_failure(d->dir) == NULL)
        remove_leftovers_in(d->dir);
    if (log_dir_end_opening(d->dir))
        opening_end_dir(d->opening, d->dir);
    free(d);
    log_manager_unref(m);
}

static void say_progress(struct dir_opening *d)
{
    uint64_t now = env_now_ns(d->dir->env), last = atomic_load(&d->reported_ns);

    if (elapsed_ns(now, last) < PROGRESS_NS ||
        !atomic_compare_exchange_strong(&d->reported_ns, &last, now))
        return;
    log_info(d->dir->logger, "storage", "%s: %d of %zu partitions recovered", d->dir->path,
             atomic_load(&d->recovered), d->folder_count);
}

/* Zeros, or the front of an identity and zeros: it was being written, and was not synced, when the
 * power failed. */
static bool is_unfinished(const uint8_t *p, size_t size)
{
    struct text t = {.ptr = NULL};
    struct uuid none = {{0}};
    size_t written = strnlen((const char *)p, size), known;

    for (size_t i = written; i < size; i++) {
        if (p[i] != 0)
            return false;
    }
    partition_metadata_format(&t, &none);
    known = MIN(written, t.size - (UUID_TEXT_SIZE - 1));

    bool unfinished = written < t.size && memcmp(p, t.ptr, known) == 0;

    text_deinit(&t);
    return unfinished;
}

static void look_for_records(void *ctx, const struct dir_entry *e)
{
    int64_t ignored;

    if (!e->is_dir && e->size_bytes > 0 && segment_name_offset(e->name, ".log", &ignored))
        *(bool *)ctx = true;
}

/* The topic id that the folder says; ERR_NOT_FOUND, ERR_MALFORMED: it cannot be told whose it is.
 * *blank: nothing was ever written there, or it did not survive. */
static enum err read_identity(struct log_dir *d, const char *folder, struct log_identity *id,
                              bool *blank, struct errmsg *why)
{
    char path[LOG_PATH_MAX], name[320];
    struct errmsg what = {""};
    uint8_t *p;
    size_t size;

    *blank = true;
    (void)snprintf(name, sizeof name, "%s/partition.metadata", folder);
    (void)log_dir_path(d, name, path);

    enum err e = file_slurp(d->env, path, METADATA_BYTES_MAX, &p, &size, &what);

    if (e == ERR_NOT_FOUND) {
        errmsg_set(why, "%s: is missing", path);
        return e;
    }
    *blank = false;
    if (e == ERR_NONE) {
        *blank = is_unfinished(p, size);
        e = partition_metadata_parse(p, size, &id->topic_id, &what);
        free(p);
    }
    if (e != ERR_NONE)
        errmsg_set(why, "%s: %s", path, what.text);
    return e;
}

bool log_dir_read_aside(struct log_dir *d, const char *folder, struct log_identity *out,
                        char topic[LOG_TOPIC_SIZE])
{
    size_t n = MAX(stem_of_aside(folder, "-delete"), stem_of_aside(folder, "-stray"));
    struct errmsg ignored;
    char name[256];
    bool blank;

    (void)snprintf(name, sizeof name, "%.*s", (int)n, folder);
    return folder_name_parse(name, out, topic) &&
           read_identity(d, folder, out, &blank, &ignored) == ERR_NONE;
}

/* A folder that cannot tell whose it is. It held records if a checkpoint or the journal names it,
 * or if it has some and a name was written once: then nothing else takes its name. Records under a
 * name that never reached the disk, and that no checkpoint knows, were lost together with it. */
static void note_unnamed(struct dir_opening *d, const char *folder, const struct log_identity *id,
                         bool blank, const struct errmsg *why)
{
    struct unnamed *u = xcalloc(1, sizeof *u);
    struct log_manager *m = d->dir->manager;
    char path[LOG_PATH_MAX];
    struct errmsg unreadable = {""};
    bool records = false;

    *u = (struct unnamed){.dir = d->dir, .id = *id, .why = *why};
    (void)snprintf(u->topic, sizeof u->topic, "%s", id->topic);
    u->id.topic = u->topic;
    u->recovery_point = MAX(checked_offset(&d->checks, folder, CHECK_RECOVERY), (int64_t)0);
    u->start_offset = MAX(checked_offset(&d->checks, folder, CHECK_START), (int64_t)0);
    (void)log_dir_path(d->dir, folder, path);
    if (dir_list(d->dir->env, path, look_for_records, &records, &unreadable) != ERR_NONE) {
        u->held_records = true; /* D7: what cannot be read is not "no data" */
        errmsg_set(&u->why,
                   "%s. Expected a readable directory or a link to one. Stop the node, then mount "
                   "the disk, correct the link or the permissions, or remove the entry to give up "
                   "this replica's records",
                   unreadable.text);
    } else {
        u->held_records = u->recovery_point > 0 || u->start_offset > 0 || (records && !blank) ||
                          log_journal_names(d->dir, id);
        if (u->held_records)
            errmsg_set(&u->why,
                       "%s. Stop the node, then restore that file from another partition of the "
                       "topic, or remove the directory to give up this replica's records",
                       why->text);
    }
    /* A new log of this name would overwrite these segments, or find them at its next start. */
    if (records && !u->held_records &&
        log_dir_set_folder_aside(d->dir, folder, STRAY_SUFFIX, FOLDER_KEPT)) {
        log_error(d->dir->logger, "storage", "%s is not served: %s", folder, u->why.text);
        free(u);
        return;
    }
    u->held_records = u->held_records || records;
    log_error(d->dir->logger, "storage", "%s is not served, and its files are left unchanged: %s",
              folder, u->why.text);
    if (!u->held_records)
        atomic_store(&m->has_unfinished, true);
    mutex_lock(&m->lock);
    list_push_back(&m->unnamed, &u->node);
    mutex_unlock(&m->lock);
}

/* Nothing says that the folder's identity was ever synced: it is written once more, so that the
 * next sync is certain to write it (after one that failed the page cache alone may have it), and
 * the log's durable end waits for that (D3). */
static void renew_identity(struct log *l)
{
    struct text t = {.ptr = NULL};
    char path[LOG_PATH_MAX];
    struct errmsg why = {""};
    struct file *f;

    log_path(l, "partition.metadata", path);

    enum err e = file_open(l->env, path, 0, &f, &why);

    if (e == ERR_NONE) {
        partition_metadata_format(&t, &l->id.topic_id);
        e = file_write(f, 0, t.ptr, t.size, &why);
        file_unref(f);
        text_deinit(&t);
    }
    if (e != ERR_NONE)
        log_set_offline(l, "%s", why.text);
    l->metadata_dirty = l->directory_dirty = true;
    l->name_change = atomic_fetch_add(&l->dir->names_changed, 1) + 1;
}

/* The files were changed after a clean stop, and `l` was recovered from them. If it is not the log
 * that the stop left, the cluster must not count on this replica having all it acknowledged. */
static void compare_with_stop(struct log *l, struct log *at_stop, const char *folder)
{
    bool same_topic = uuid_eq(&l->id.topic_id, &at_stop->id.topic_id);

    if (same_topic && log_offline_reason(l) != NULL)
        return; /* it leaves the ISR as an offline replica */
    if (!log_continues(l, at_stop)) {
        log_warn(l->logger, "storage", "%s was replaced while the node was stopped: it %s",
                 log_folder(l).text,
                 same_topic ? "no longer contains its last record" : "has another topic id");
        log_dir_miss_folder(l->dir, folder);
        l->checkpointed_high_watermark = -1;
    } else if (log_start_offset(l) != log_start_offset(at_stop) ||
               log_end_offset(l) != log_end_offset(at_stop)) {
        log_warn(l->logger, "storage",
                 "%s now has log start offset %lld and log end offset %lld; when the node stopped "
                 "they were %lld and %lld",
                 folder, (long long)log_start_offset(l), (long long)log_end_offset(l),
                 (long long)log_start_offset(at_stop), (long long)log_end_offset(at_stop));
        /* If it led now, the other replicas would follow its start and delete those records. */
        if (log_start_offset(l) > log_start_offset(at_stop)) {
            log_note_lost_start(l);
            log_dir_miss_folder(l->dir, folder);
        }
    }
}

static void recover_folder(struct dir_opening *d, const struct pending *p)
{
    const char *folder = p->name;
    struct log_manager *m = d->dir->manager;
    struct errmsg why = {""};
    struct log_identity id;
    char topic[LOG_TOPIC_SIZE];
    bool blank;

    if (!folder_name_parse(folder, &id, topic))
        return;
    if (read_identity(d->dir, folder, &id, &blank, &why) != ERR_NONE) {
        log_doubt_all(d->dir);
        note_unnamed(d, folder, &id, blank, &why);
        return;
    }

    struct log *l = log_new(d->dir, &id, &m->options.default_config);
    int64_t recovery_point = checked_offset(&d->checks, folder, CHECK_RECOVERY);
    int64_t start = checked_offset(&d->checks, folder, CHECK_START);

    if (recovery_point < 0 && start < 0)
        start = checked_offset(&d->moved, folder, CHECK_START);
    if (p->at_stop != NULL && uuid_eq(&p->at_stop->id.topic_id, &id.topic_id)) {
        /* The checkpoints may have been deleted too. */
        recovery_point = MAX(recovery_point, log_end_offset(p->at_stop));
        start = start >= 0 ? start : p->at_stop->settled_start;
    }
    l->checkpointed_high_watermark = checked_offset(&d->checks, folder, CHECK_REPLICATION);
    log_recover(l, MAX(recovery_point, (int64_t)0), MAX(start, (int64_t)0), NULL);
    if (p->at_stop != NULL)
        compare_with_stop(l, p->at_stop, folder);
    if (log_exceeds_start_limit(l, start)) {
        log_warn(l->logger, "storage",
                 "%s now has log start offset %lld, because its oldest segments were removed while "
                 "the node was stopped",
                 folder, (long long)log_start_offset(l));
        log_note_lost_start(l);
        log_dir_miss_folder(l->dir, folder);
    }
    l->synced_at_start = log_durable_end_offset(l);
    if (recovery_point <= 0 && start <= 0 && log_offline_reason(l) == NULL)
        renew_identity(l);
    log_dir_add_opened(d->dir, l);
    if (!log_descriptors_keep_recovered(l))
        log_close_files(l); /* whose tail is unsynced: a descriptor that nothing else would free */
}

static void recover_and_count(struct dir_opening *d, struct pending *p)
{
    recover_folder(d, p);
    atomic_fetch_add(&d->recovered, 1);
    say_progress(d);
}

static void run_worker(struct job *j)
{
    struct worker *w = CONTAINER_OF(j, struct worker, job);
    struct dir_opening *d = w->dir;

    for (;;) {
        size_t i = atomic_fetch_add(&d->next, d->share);

        if (i >= d->folder_count)
            break;
        for (size_t k = i; k < MIN(i + d->share, d->folder_count); k++)
            d->visit(d, &d->folders[k]);
    }
    free(w);
    if (atomic_fetch_sub(&d->workers_left, 1) == 1)
        d->then(d);
}

/* ---- the survey ---- */

struct survey {
    struct dir_opening *d;
    struct clean_reader clean;
};

static void push_folder(struct dir_opening *d, const struct pending *p)
{
    if (d->folder_count == d->folder_capacity) {
        d->folder_capacity = MAX(d->folder_capacity * 2, (size_t)64);
        d->folders = xrealloc(d->folders, d->folder_capacity * sizeof *d->folders);
    }
    d->folders[d->folder_count++] = *p;
}

static struct checked *account_for(struct dir_opening *d, const char *folder)
{
    struct checked *k = check_find(&d->checks, folder);

    if (k != NULL)
        k->accounted_for = true;
    return k;
}

/* Another log directory that has a partition directory of this name, or NULL. */
static const struct log_dir *find_elsewhere(const struct log_dir *d, const char *folder)
{
    char name[LOG_PATH_MAX], path[LOG_PATH_MAX];
    struct errmsg why;
    struct file *f;

    (void)snprintf(name, sizeof name, "%s/partition.metadata", folder);
    for (int i = 0; i < d->manager->dir_count; i++) {
        struct log_dir *other = &d->manager->dirs[i];

        if (other == d || atomic_load(&other->offline) != NULL)
            continue;
        (void)log_dir_path(other, name, path);
        if (file_open(d->env, path, FILE_READ_ONLY, &f, &why) == ERR_NONE) {
            file_unref(f);
            return other;
        }
    }
    return NULL;
}

const char *log_dir_find_moved(struct log_dir *d, const struct journal_entry *run)
{
    struct dir_start *s = &d->manager->clocks[d->index].start;
    char folder[LOG_PATH_MAX];

    (void)snprintf(folder, sizeof folder, "%.*s-%d", STR_ARG(run->topic), run->partition);

    const struct log_dir *other = find_elsewhere(d, folder);

    /* Without the end of the start between the two, the log may have other records by now. */
    if (other == NULL || atomic_load(&d->is_late) || atomic_load(&other->is_late))
        return NULL;
    s->moved = grow_by_one(s->moved, s->moved_count, sizeof *s->moved);
    s->moved[s->moved_count++] =
        (struct log_identity){.topic_id = run->topic_id, .partition = run->partition};
    return other->path;
}

/* A move changes only what is logged. This directory cannot vouch for files that it no longer
 * holds, so it is in doubt either way. */
static void report_missing(struct dir_opening *d, const char *folder)
{
    const struct log_dir *now = find_elsewhere(d->dir, folder);
    bool only_moves = d->dir->doubt.text[0] == '\0' || d->dir->doubt_is_of_moves;

    if (now != NULL)
        log_info(d->dir->logger, "storage", "%s is no longer in %s, and was found in %s", folder,
                 d->dir->path, now->path);
    else
        log_warn(d->dir->logger, "storage",
                 "%s: the partition directory %s existed when the node stopped, but is missing now",
                 d->dir->path, folder);
    log_dir_miss_folder(d->dir, folder);
    d->dir->doubt_is_of_moves = only_moves && now != NULL;
    (void)account_for(d, folder);
}

/* The clean state leaves out some logs, such as offline ones. The checkpoints of our own clean stop
 * name them all. */
static void report_missing_checked(struct dir_opening *d)
{
    for (struct hmap_node *n = hmap_begin(&d->checks.by_folder); n != NULL;
         n = hmap_after(&d->checks.by_folder, n)) {
        const struct checked *k = CONTAINER_OF(n, struct checked, node);

        if (!k->accounted_for && k->offsets[CHECK_RECOVERY] >= 0)
            report_missing(d, k->folder);
    }
}

/* A partition that the checkpoints do not name may have been moved here by hand. Its log start
 * offset is then in the checkpoint of another log directory, and without it deleted records would
 * be served again. Recovery uses it only if the partition's own files agree (S13). */
static void read_moved(struct dir_opening *d)
{
    struct log_manager *m = d->dir->manager;
    bool unknown = false;

    for (size_t i = 0; i < d->folder_count && !unknown; i++)
        unknown = check_find(&d->checks, d->folders[i].name) == NULL;
    for (int i = 0; unknown && i < m->dir_count; i++) {
        const struct dir_start *other = &m->clocks[i].start;
        struct errmsg ignored; /* that directory reports it */

        d->moved.kind = CHECK_START;
        if (i != d->dir->index && atomic_load(&m->dirs[i].offline) == NULL &&
            other->start_offsets != NULL)
            (void)!checkpoint_parse(other->start_offsets, other->start_offsets_size, check_line,
                                    &d->moved, &ignored);
    }
}

/* Each directory reads its own, so that no recovery waits for the disk of another. */
void log_dir_read_start_offsets(struct log_dir *d)
{
    struct dir_start *s = &d->manager->clocks[d->index].start;
    char path[LOG_PATH_MAX];
    struct errmsg ignored;

    (void)log_dir_path(d, FILE_START_OFFSETS, path);
    if (file_slurp(d->env, path, CHECKPOINT_BYTES_MAX, &s->start_offsets, &s->start_offsets_size,
                   &ignored) != ERR_NONE)
        s->start_offsets = NULL;
}

/* The clean state has its entries in the order of folder names, as the listing has. Tells of those
 * before `folder` (NULL: of all that are left) that they have none. True: the next one is its. */
static bool find_clean(struct survey *s, const char *folder, struct log_identity *id,
                       char topic[LOG_TOPIC_SIZE])
{
    char name[288];

    while (clean_reader_peek(&s->clean, id, topic)) {
        log_identity_name(id, name);

        int order = folder != NULL ? strcmp(name, folder) : -1;

        if (order >= 0)
            return order == 0;
        report_missing(s->d, name);
        clean_reader_skip(&s->clean);
    }
    return false;
}

/* The log as the clean state has it, or NULL. */
static struct log *read_clean(struct dir_opening *d, struct pending *p)
{
    struct log_identity id;
    char topic[LOG_TOPIC_SIZE];

    if (!clean_reader_peek(&p->clean, &id, topic))
        return NULL;

    struct log *l = log_new(d->dir, &id, &d->dir->manager->options.default_config);

    l->checkpointed_high_watermark =
        p->checked != NULL ? p->checked->offsets[CHECK_REPLICATION] : -1;
    if (!clean_reader_next(&p->clean, l)) {
        log_unref(l);
        return NULL;
    }

    int64_t written = p->checked != NULL ? p->checked->offsets[CHECK_START] : -1;

    /* Segments are still to go, yet a start within the first is not taken back (S13). */
    if (written > l->settled_start && written <= l->start_offset)
        l->settled_start = l->kept_start = written;
    return l;
}

/* D7: the files outrank the clean state. */
static bool is_unchanged(const struct dir_opening *d, const struct pending *p)
{
    struct log *l = p->at_stop;
    struct errmsg why = {""};

    if (log_matches_folder(l, p->changed_ms, d->stopped_ms, &why))
        return true;
    if (why.text[0] != '\0')
        log_info(l->logger, "storage", "%s has changed since the clean stop and is recovered: %s",
                 log_folder(l).text, why.text);
    return false;
}

static void find_device(struct log_dir *d, const char *folder)
{
    struct dir_scan scan = {.on_entry = NULL};
    char path[LOG_PATH_MAX];
    struct errmsg ignored;

    if (log_dir_path(d, folder, path) && dir_scan(d->env, path, &scan, &ignored) == ERR_NONE)
        log_dir_note_device(d, scan.device);
}

static void take_if_unchanged(struct dir_opening *d, struct pending *p)
{
    p->at_stop = read_clean(d, p);
    /* An earlier release may have stopped cleanly without replaying the journal. */
    if (p->at_stop == NULL || log_journal_has_runs(p->at_stop) || !is_unchanged(d, p)) {
        find_device(d->dir, p->name);
        return;
    }
    if (p->checked != NULL)
        p->checked->is_unchanged = true;
    log_dir_add_opened(d->dir, p->at_stop);
    p->is_open = true;
}

static void report_unknown(struct log_dir *d, const struct dir_entry *e)
{
    if (!e->is_dir || strcmp(e->name, "lost+found") == 0 ||
        strncmp(e->name, RAFT_FOLDER, strlen(RAFT_FOLDER)) == 0 || salvage_is_entry_name(e->name) ||
        stem_of_aside(e->name, "-delete") > 0)
        return;
    log_warn(d->logger, "storage",
             "%s/%s is ignored, because its name is not of the form TOPIC-PARTITION", d->path,
             e->name);
}

static bool note_future(struct log_dir *d, const struct dir_entry *e)
{
    struct future *f = xcalloc(1, sizeof *f);

    (void)snprintf(f->name, sizeof f->name, "%.*s", (int)stem_of_aside(e->name, FUTURE_SUFFIX),
                   e->name);
    if (!e->is_dir || !folder_name_parse(f->name, &f->id, f->topic)) {
        free(f);
        return false;
    }
    f->dir = d;
    (void)snprintf(f->name, sizeof f->name, "%s", e->name);
    mutex_lock(&d->manager->lock);
    list_push_back(&d->manager->futures, &f->node);
    mutex_unlock(&d->manager->lock);
    return true;
}

/* The offset export and the state of share groups may have the names of Kafka's topics. */
static bool has_own_id(struct log_dir *d, const char *folder)
{
    struct log_identity id = {.partition = -1};
    struct errmsg ignored;
    bool blank;

    return read_identity(d, folder, &id, &blank, &ignored) == ERR_NONE &&
           (export_topic_id_matches(&id.topic_id) || share_topic_id_matches(&id.topic_id));
}

static void survey_entry(void *ctx, const struct dir_entry *e)
{
    struct survey *s = ctx;
    struct dir_opening *d = s->d;
    struct log_identity id;
    char topic[LOG_TOPIC_SIZE];

    if (stem_of_aside(e->name, "-delete") > 0)
        d->has_leftovers = true;
    if (e->is_dir && salvage_is_entry_name(e->name))
        (void)log_dir_find_salvage(d->dir, e->name, NULL);
    /* Whatever has a partition's name counts as that partition, even if it is no directory. */
    if (!folder_name_parse(e->name, &id, topic)) {
        if (!note_future(d->dir, e))
            report_unknown(d->dir, e);
        return;
    }

    struct pending p = {.changed_ms = e->changed_unix_ms, .checked = account_for(d, e->name)};

    if (topic_is_internal(&id) && !has_own_id(d->dir, e->name)) {
        log_info(d->dir->logger, "storage", "%s/%s: Kafka's internal log is left untouched",
                 d->dir->path, e->name);
        return;
    }
    if (e->is_dir)
        log_dir_note_device(d->dir, e->device);
    if (find_clean(s, e->name, &id, topic)) {
        p.clean = s->clean;
        clean_reader_skip(&s->clean);
    }
    p.name = xstrdup(e->name);
    push_folder(d, &p);
}

/* The workers examine the partition directories, side by side. */
static enum dir_interest only_name(const char *name)
{
    (void)name;
    return DIR_NAME;
}

static void note_device(void *ctx, const struct dir_entry *e)
{
    struct survey *s = ctx;

    if (strcmp(e->name, FILE_FORMAT) == 0)
        s->d->dir->format_device = e->device;
}

/* D2: our marker goes, durably, before anything is written. */
static enum err take_marker(struct survey *s, struct errmsg *why)
{
    struct log_dir *d = s->d->dir;
    char path[LOG_PATH_MAX];
    size_t size;
    enum err e = ERR_NONE;

    (void)log_dir_path(d, FILE_CLEAN_STATE, path);
    if (d->marker == MARKER_OURS && /* else the state may be from before Kafka had it */
        file_slurp(d->env, path, CLEAN_STATE_BYTES_MAX, &s->d->clean_bytes, &size, why) ==
            ERR_NONE &&
        !clean_reader_init(&s->clean, s->d->clean_bytes, size))
        log_warn(d->logger, "storage", "%s cannot be used, so every partition is checked", path);
    e = disk_unlink(d->env, path, why);
    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        return e;
    return d->marker == MARKER_KAFKA ? ERR_NONE : remove_marker(d, why);
}

static void start_workers(struct dir_opening *d,
                          void (*visit)(struct dir_opening *d, struct pending *p),
                          void (*then)(struct dir_opening *d))
{
    int count = MAX(d->dir->manager->options.recovery_threads_per_dir, 1);

    count = (int)MIN((size_t)count, d->folder_count);
    if (count == 0) {
        then(d);
        return;
    }
    /* Neighbours lie close together on the disk and in memory. But one recovery can take long. */
    d->share = visit == take_if_unchanged ? d->folder_count / (size_t)count / 100 + 1 : 1;
    d->visit = visit;
    d->then = then;
    atomic_store(&d->next, 0);
    atomic_store(&d->workers_left, count);
    for (int i = 0; i < count; i++) {
        struct worker *w = xcalloc(1, sizeof *w);

        w->dir = d;
        w->job.work = run_worker;
        log_dir_submit(d->dir, JOB_LONG, &w->job);
    }
}

static void ask_tails(struct dir_opening *d)
{
    for (size_t i = 0; i < d->folder_count; i++)
        log_dir_ask_errors(d->dir, d->folders[i].name,
                           checked_offset(&d->checks, d->folders[i].name, CHECK_RECOVERY));
    log_dir_keep_life(d->dir);
}

static void report_survey(const struct dir_opening *d)
{
    const struct log_dir *dir = d->dir;

    if (!dir->ours && !dir->adopted)
        log_info(dir->logger, "storage", "%s: new log directory with %zu partitions", dir->path,
                 d->folder_count);
    else if (dir->clean)
        log_info(dir->logger, "storage",
                 "%s: stopped cleanly, %zu partitions unchanged, %zu to check", dir->path,
                 d->clean_count, d->folder_count);
    else
        log_info(dir->logger, "storage", "%s: not stopped cleanly, recovering %zu partitions",
                 dir->path, d->folder_count);
}

static void recover_the_changed(struct dir_opening *d)
{
    size_t count = 0;

    for (size_t i = 0; i < d->folder_count; i++) {
        if (d->folders[i].is_open)
            free(d->folders[i].name);
        else
            d->folders[count++] = d->folders[i];
    }
    d->clean_count = d->folder_count - count;
    d->folder_count = count;
    read_moved(d);
    if (!d->dir->clean)
        ask_tails(d);
    report_survey(d);
    start_workers(d, recover_and_count, dir_ended);
}

static void run_survey(struct job *j)
{
    struct dir_opening *d = CONTAINER_OF(j, struct dir_opening, job);
    struct survey s = {.d = d};
    struct dir_scan scan = {.on_entry = survey_entry, .ctx = &s, .interest = only_name};
    struct log_identity ignored;
    char topic[LOG_TOPIC_SIZE];
    struct errmsg why = {""};
    bool clean = d->dir->clean;

    checks_init(&d->checks, d->dir);
    hmap_init(&d->moved.by_folder, d->checks.by_folder.seed);
    log_dir_read_life(d->dir);

    enum err e = log_journal_load(d->dir, &why);

    if (clean) /* what it vouches for holds in this page cache too: before the marker goes */
        log_dir_keep_life(d->dir);
    d->stopped_ms = d->dir->clean_state_ms;
    if (e == ERR_NONE && !d->dir->ours)
        e = dir_list(d->dir->env, d->dir->path, note_device, &s, &why);
    if (e == ERR_NONE)
        e = take_marker(&s, &why);
    if (e == ERR_NONE)
        e = dir_scan(d->dir->env, d->dir->path, &scan, &why);
    if (e == ERR_NONE)
        (void)find_clean(&s, NULL, &ignored, topic);
    if (e == ERR_NONE && d->dir->marker == MARKER_OURS)
        report_missing_checked(d);
    if (e != ERR_NONE) { /* then no folder was listed */
        log_dir_set_offline(d->dir, why.text);
        dir_ended(d);
    } else {
        start_workers(d, take_if_unchanged, recover_the_changed);
    }
}

static void open_logs(struct log_dir *dir, struct opening *o)
{
    struct dir_opening *d = xcalloc(1, sizeof *d);

    d->opening = o;
    d->dir = dir;
    d->job.work = run_survey;
    atomic_store(&d->reported_ns, env_now_ns(dir->env));
    log_manager_ref(dir->manager);
    log_dir_submit(dir, JOB_LONG, &d->job);
}

void log_dir_open_logs_late(struct log_dir *d)
{
    open_logs(d, NULL);
}

void log_manager_open_all(struct log_manager *m, struct loop *loop, struct message *done)
{
    struct opening *o = xcalloc(1, sizeof *o);

    o->manager = m;
    o->loop = loop;
    o->done = done;
    o->watch = start_watch_new(m);
    o->began_ns = env_now_ns(m->env);
    atomic_store(&o->jobs_left, 1); /* this function's own */
    log_manager_ref(m);
    for (int i = 0; i < m->dir_count; i++) {
        struct log_dir *d = &m->dirs[i];

        if (atomic_load(&d->is_late)) {
            log_dir_resume_start(d);
        } else if (atomic_load(&d->offline) == NULL) {
            start_watch_set(o->watch, i, d->path);
            atomic_fetch_add(&o->jobs_left, 1);
            mutex_lock(&m->lock);
            m->clocks[i].start.opening = o;
            mutex_unlock(&m->lock);
            open_logs(d, o);
        }
    }
    job_ended(o);
}
