#include "tests/sim/world/journal_watch.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/grow.h"
#include "storage/dir/log_manager.h"
#include "tests/sim/world/replay_model.h"

#define LOOK_EVERY_NS SIM_MS(50)
#define FOLDER_SIZE   288

/* A log directory. All of them lie in the volume's root. */
struct watched_dir {
    const char *name;
    const struct inode *inode;
    struct journal_model journal;
};

struct journal_watch {
    struct disk_observer observer;
    struct volume *volume;
    int machine;
    const struct durable_ends *at_crash;
    const struct log_manager *logs;
    struct watched_dir *dirs;
    size_t dir_count;
    uint64_t next_look_ns;
};

/* Returns the log directory with which the path begins, or NULL. */
static struct watched_dir *dir_of(struct journal_watch *w, const char *path)
{
    size_t size = strcspn(++path, "/");

    for (struct watched_dir *d = w->dirs; d != NULL && d < w->dirs + w->dir_count; d++)
        if (strncmp(d->name, path, size) == 0 && d->name[size] == '\0')
            return d;

    const struct inode *root = w->volume->root;

    for (const struct entry *e = root->now; e != NULL && e < root->now + root->now_count; e++) {
        if (strncmp(e->name, path, size) != 0 || e->name[size] != '\0')
            continue;
        w->dirs = grow_by_one(w->dirs, w->dir_count, sizeof *w->dirs);
        w->dirs[w->dir_count] = (struct watched_dir){.name = e->name, .inode = e->inode};
        return &w->dirs[w->dir_count++];
    }
    return NULL;
}

/* ---- JN1 and JN2: what a replay reaches ---- */

static void expect_end(const struct journal_watch *w, const struct watched_dir *d,
                       const char *folder, int64_t end_offset, int64_t offset,
                       const char *invariant, const char *claim)
{
    sim_checked(w->volume->sim, invariant);
    if (end_offset < offset)
        sim_violation(w->volume->sim, invariant,
                      "m%d: /%s/%s %s %" PRId64
                      ", but a power failure now could leave only %" PRId64,
                      w->machine, d->name, folder, claim, offset, end_offset);
}

/* Returns NULL unless every power failure keeps that name. */
static const struct inode *find_sure(const struct watched_dir *d, const char *name)
{
    const struct inode *i = dir_find(d->inode, name);

    return i == dir_find_durable(d->inode, name) ? i : NULL;
}

static void expect_replay(const struct journal_watch *w, const struct watched_dir *d,
                          const char *folder, const struct model_log *l, int64_t offset,
                          const char *invariant, const char *claim)
{
    const struct inode *i = find_sure(d, folder);
    const struct model_run *runs = NULL;
    size_t count = 0;

    if (l != NULL && find_sure(d, FILE_JOURNAL) != NULL)
        runs = journal_model_sure_runs(&d->journal, l, &count);
    expect_end(w, d, folder, i != NULL ? replay_model_end(i, runs, count) : 0, offset, invariant,
               claim);
}

static bool is_chosen(const char *folder, const char *only)
{
    return only == NULL || strcmp(folder, only) == 0;
}

static void check_durable_ends(struct journal_watch *w, const struct watched_dir *d,
                               const char *only)
{
    for (struct hmap_node *n = hmap_begin(&w->logs->by_id); n != NULL;
         n = hmap_after(&w->logs->by_id, n)) {
        const struct log *l = CONTAINER_OF(n, struct log, by_id);
        char folder[FOLDER_SIZE];

        /* A log that a start has found offline only repeats its checkpoint. */
        if (!durable_ends_counts(l) || l->found_offline || l->closed ||
            strcmp(l->dir->path + 1, d->name) != 0)
            continue;
        log_name(l, folder);
        if (is_chosen(folder, only))
            expect_replay(w, d, folder,
                          journal_model_find(&d->journal, &l->id.topic_id, l->id.partition),
                          log_durable_end_offset(l), "JN1", "is durable up to offset");
    }
}

/* A start may set the source of a move aside. */
static void check_ends_at_crash(const struct journal_watch *w, const struct watched_dir *d)
{
    for (size_t i = 0; i < w->at_crash->count; i++) {
        const struct durable_end *e = &w->at_crash->v[i];

        if (strcmp(e->dir_path + 1, d->name) == 0 && dir_find(d->inode, e->folder) != NULL)
            expect_replay(w, d, e->folder,
                          journal_model_find(&d->journal, &e->topic_id, e->partition), e->offset,
                          "JN1", "was durable at the last crash up to offset");
    }
}

/* Returns the text, or "" if there is no such file. The caller frees it. */
static char *read_text(const struct inode *dir, const char *name)
{
    const struct inode *file = dir_find(dir, name);
    char *text = xcalloc(1, file != NULL ? file->size + 1 : 1);

    if (file != NULL)
        inode_read(file, 0, text, file->size);
    return text;
}

static bool next_offset(struct str *rest, char folder[FOLDER_SIZE], int64_t *offset)
{
    struct str line, topic;
    int32_t partition;

    while (text_line(rest, &line)) {
        if (checkpoint_line_offset(line, &topic, &partition, offset)) {
            (void)snprintf(folder, FOLDER_SIZE, "%.*s-%d", topic.len, topic.ptr, partition);
            return true;
        }
    }
    return false;
}

static int64_t find_offset(const char *text, const char *wanted)
{
    char folder[FOLDER_SIZE];
    int64_t offset;

    for (struct str rest = str_from(text); next_offset(&rest, folder, &offset);)
        if (strcmp(folder, wanted) == 0)
            return offset;
    return 0;
}

/* A start replays no run below the recovery point, unless the log start offset has reached that. */
static void check_recovery_points(const struct journal_watch *w, const struct watched_dir *d)
{
    char *points = read_text(d->inode, FILE_RECOVERY);
    char *starts = read_text(d->inode, FILE_START_OFFSETS);
    char folder[FOLDER_SIZE];
    int64_t point;

    for (struct str rest = str_from(points); next_offset(&rest, folder, &point);) {
        /* Its name may be unsynced, but reaches the disk before the checkpoint's. */
        const struct inode *i = dir_find(d->inode, folder);

        if (i != NULL && point > find_offset(starts, folder))
            expect_end(w, d, folder, replay_model_end(i, NULL, 0), point, "JN1",
                       "is checkpointed as synced without the journal up to offset");
    }
    free(starts);
    free(points);
}

/* ---- JN3: what a replay revives ---- */

static const struct log *find_log(const struct journal_watch *w, const struct model_log *wanted)
{
    for (struct hmap_node *n = hmap_begin(&w->logs->by_id); n != NULL;
         n = hmap_after(&w->logs->by_id, n)) {
        const struct log *l = CONTAINER_OF(n, struct log, by_id);

        if (l->id.partition == wanted->partition && uuid_eq(&l->id.topic_id, &wanted->topic_id))
            return l;
    }
    return NULL;
}

/* A deletion may be what frees the disk, so it goes on even if no release can be stored. */
static bool is_closing(const struct journal_watch *w, const struct watched_dir *d)
{
    for (const struct log_dir *x = w->logs->dirs;
         x != NULL && x < w->logs->dirs + w->logs->dir_count; x++)
        if (strcmp(x->path + 1, d->name) == 0)
            return x->journal.state == JOURNAL_CLOSING;
    return true;
}

static void check_runs(const struct journal_watch *w, const struct watched_dir *d,
                       const struct model_log *l)
{
    const struct inode *folder = dir_find(d->inode, l->folder);
    const struct log *log = find_log(w, l);
    struct sim *s = w->volume->sim;
    char release[JOURNAL_RELEASE_NAME_SIZE];

    journal_release_name(&l->topic_id, l->partition, release);
    if (find_sure(d, release) != NULL)
        return;
    sim_checked(s, "JN3");
    if (folder == NULL && !is_closing(w, d))
        sim_violation(s, "JN3", "m%d: /%s/%s is gone, but the journal still has its runs",
                      w->machine, d->name, l->folder);
    /* After a failed sync or replay, the runs may be the only copy. */
    if (folder == NULL || log == NULL || log_offline_reason(log) != NULL)
        return;
    for (const struct model_run *r = l->runs; r != NULL && r < l->runs + l->count; r++) {
        bool is_last = r + 1 == l->runs + l->count || r[1].segment_base != r->segment_base ||
                       r[1].position < r->position + r->size;

        if (is_last && replay_model_revives(folder, r))
            sim_violation(s, "JN3",
                          "m%d: /%s/%s has removed the batch that ends at offset %" PRId64
                          ", but a replay would write it again",
                          w->machine, d->name, l->folder, r->end_offset);
    }
}

/* ---- when to look ---- */

/* If `only` is not NULL, it names the one partition directory to check. */
static void look(struct journal_watch *w, struct watched_dir *d, const char *only)
{
    if (dir_find(d->inode, FILE_JOURNAL) == NULL &&
        dir_find_durable(d->inode, FILE_JOURNAL) == NULL)
        journal_model_clear(&d->journal);
    if (w->logs == NULL) {
        check_ends_at_crash(w, d);
        return;
    }
    check_durable_ends(w, d, only);
    for (size_t i = 0; i < d->journal.log_count; i++)
        if (is_chosen(d->journal.logs[i].folder, only))
            check_runs(w, d, &d->journal.logs[i]);
}

static void look_at_all(struct journal_watch *w)
{
    for (size_t i = 0; i < w->dir_count && !w->volume->has_flipped_bit; i++)
        look(w, &w->dirs[i], NULL);
}

static void on_wait(struct disk_observer *o)
{
    struct journal_watch *w = CONTAINER_OF(o, struct journal_watch, observer);

    if (sim_now(w->volume->sim) < w->next_look_ns)
        return;
    w->next_look_ns = sim_now(w->volume->sim) + LOOK_EVERY_NS;
    look_at_all(w);
}

static void on_change(struct disk_observer *o, const char *path)
{
    struct journal_watch *w = CONTAINER_OF(o, struct journal_watch, observer);
    struct watched_dir *d = dir_of(w, path);
    const char *name = strchr(path + 1, '/');
    char folder[FOLDER_SIZE];

    if (d == NULL || name++ == NULL || w->volume->has_flipped_bit)
        return;
    (void)snprintf(folder, sizeof folder, "%.*s", (int)strcspn(name, "/"), name);
    if (strcmp(name, FILE_JOURNAL) == 0)
        look(w, d, NULL);
    else if (strncmp(name, FILE_RECOVERY, strlen(FILE_RECOVERY)) == 0)
        check_recovery_points(w, d);
    else if (strchr(name, '/') == NULL || strstr(name, ".log") != NULL)
        look(w, d, folder);
}

static void on_durable_write(struct disk_observer *o, const char *path, uint64_t offset,
                             const void *p, size_t size)
{
    struct journal_watch *w = CONTAINER_OF(o, struct journal_watch, observer);
    struct watched_dir *d = dir_of(w, path);
    struct sim *s = w->volume->sim;

    if (d == NULL)
        return;
    if (dir_find(d->inode, FILE_JOURNAL_MARKER) == NULL) /* the file is being created */
        journal_model_clear(&d->journal);

    uint64_t in_flight = d->journal.in_flight.sequence;

    sim_checked(s, "JN4");
    if (!journal_model_begin_write(&d->journal, offset, p, size))
        sim_violation(s, "JN4", "m%d: a write at byte %" PRIu64 " of %s destroys a needed frame",
                      w->machine, offset, path);
    if (in_flight != 0 && in_flight != d->journal.in_flight.sequence)
        sim_violation(s, "JN5", "m%d: %s gets a frame although frame %" PRIu64 " is not durable",
                      w->machine, path, in_flight);
}

static void on_durable(struct disk_observer *o, const char *path, uint64_t offset)
{
    struct journal_watch *w = CONTAINER_OF(o, struct journal_watch, observer);
    struct watched_dir *d = dir_of(w, path);

    if (d == NULL || !journal_model_end_write(&d->journal, offset) || w->volume->has_flipped_bit)
        return;
    for (size_t i = 0; i < d->journal.log_count; i++) {
        const struct model_log *l = &d->journal.logs[i];
        const struct model_run *run = &l->runs[l->count - 1];

        if (run->sequence == d->journal.durable.sequence)
            expect_replay(w, d, l->folder, l, run->end_offset, "JN2", "has a run up to offset");
    }
}

struct journal_watch *journal_watch_new(struct disk *d, int machine,
                                        const struct durable_ends *at_crash)
{
    struct journal_watch *w = xcalloc(1, sizeof *w);

    w->observer = (struct disk_observer){on_wait, on_change, on_durable_write, on_durable};
    w->volume = disk_volume(d);
    w->machine = machine;
    w->at_crash = at_crash;
    disk_set_observer(d, &w->observer);
    return w;
}

void journal_watch_free(struct journal_watch *w)
{
    for (size_t i = 0; i < w->dir_count; i++)
        journal_model_clear(&w->dirs[i].journal);
    free(w->dirs);
    free(w);
}

void journal_watch_set_logs(struct journal_watch *w, const struct log_manager *logs)
{
    w->logs = logs;
}

void journal_watch_on_crash(struct journal_watch *w)
{
    look_at_all(w);
    for (size_t i = 0; i < w->dir_count; i++)
        journal_model_on_crash(&w->dirs[i].journal);
    w->logs = NULL;
}

bool journal_watch_has_runs(const struct journal_watch *w, const struct uuid *topic_id,
                            int32_t partition)
{
    for (const struct watched_dir *d = w->dirs; d != NULL && d < w->dirs + w->dir_count; d++)
        if (dir_find(d->inode, FILE_JOURNAL) != NULL &&
            journal_model_find(&d->journal, topic_id, partition) != NULL)
            return true;
    return false;
}
