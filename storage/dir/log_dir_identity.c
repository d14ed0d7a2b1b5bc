/* Whose a directory is: its lock, meta.properties, and what may be taken over. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/dir_scan.h"
#include "storage/dir/log_manager.h"

#define META_BYTES_MAX     ((size_t)64 << 10)
#define DIR_PATH_MAX       3000
#define SNAPSHOT_BYTES_MAX ((size_t)256 << 20)

static enum err read_meta(struct log_dir *d, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct errmsg detail = {""};
    uint8_t *p;
    size_t size;

    (void)log_dir_path(d, FILE_META, path);

    enum err e = file_slurp(d->env, path, META_BYTES_MAX, &p, &size, why);

    if (e == ERR_NOT_FOUND)
        return ERR_NONE;
    if (e != ERR_NONE)
        return e;
    e = meta_properties_parse(p, size, &d->meta, &detail);
    free(p);
    if (e != ERR_NONE) {
        errmsg_set(why, "%s: %s", path, detail.text);
        return ERR_CONFIG;
    }
    d->has_meta = true;
    return ERR_NONE;
}

static enum err write_meta(struct log_dir *d, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct text t = {.ptr = NULL};

    (void)log_dir_path(d, FILE_META, path);
    meta_properties_format(&t, &d->meta);

    enum err e = file_replace(d->env, path, t.ptr, t.size, why);

    text_deinit(&t);
    return e;
}

/* What a directory holds, as far as it decides whether we may use it. */
struct survey {
    struct log_dir *dir;
    bool ours, clean;
    bool kafka_data;
    bool broker_files; /* beside the partitions: a broker has run on this directory */
    char example[256];
    char dangling[256]; /* a link with a partition's name that leads to no directory */
};

static void look_for_records(void *ctx, const struct dir_entry *e)
{
    bool *found = ctx;
    size_t n = strlen(e->name);

    if (!e->is_dir && n > 4 && strcmp(e->name + n - 4, ".log") == 0 && e->size_bytes > 0)
        *found = true;
}

/* `kafka-storage format` leaves a metadata log without records: that is no data. */
static bool holds_data(struct log_dir *d, const char *folder)
{
    char path[LOG_PATH_MAX];
    struct errmsg ignored;
    bool found = false;

    if (strcmp(folder, "__cluster_metadata-0") != 0)
        return true;
    if (!log_dir_path(d, folder, path) ||
        dir_list(d->env, path, look_for_records, &found, &ignored) != ERR_NONE)
        return true;
    return found;
}

static void survey_entry(void *ctx, const struct dir_entry *e)
{
    struct survey *s = ctx;
    struct log_identity id;
    char topic[LOG_TOPIC_SIZE];

    if (e->is_link && !e->is_dir && folder_name_parse(e->name, &id, topic))
        (void)snprintf(s->dangling, sizeof s->dangling, "%s", e->name);
    s->broker_files = s->broker_files || strcmp(e->name, FILE_RECOVERY) == 0 ||
                      strcmp(e->name, FILE_REPLICATION) == 0 ||
                      strcmp(e->name, FILE_CLEAN_MARKER) == 0 ||
                      (folder_name_parse(e->name, &id, topic) && topic_is_internal(&id));
    if (strcmp(e->name, FILE_FORMAT) == 0)
        s->dir->format_device = e->device;
    else if (strcmp(e->name, FILE_CLEAN_STATE) == 0)
        s->dir->clean_state_ms = e->modified_unix_ms;
    else if (strcmp(e->name, FILE_AGES) == 0)
        s->dir->has_ages = true;
    else if (strcmp(e->name, RAFT_FOLDER) == 0)
        s->dir->has_raft_folder = e->is_dir;
    if (strcmp(e->name, FILE_FORMAT) == 0)
        s->ours = true;
    else if (strcmp(e->name, FILE_CLEAN_MARKER) == 0)
        s->clean = true;
    else if (e->is_dir && !s->kafka_data && folder_name_parse(e->name, &id, topic) &&
             holds_data(s->dir, e->name)) {
        s->kafka_data = true;
        (void)snprintf(s->example, sizeof s->example, "%s", e->name);
    }
}

enum err log_dir_check_meta(const struct log_dir *d, struct errmsg *why)
{
    struct log_manager *m = d->manager;
    char cluster_id[sizeof m->cluster_id];

    mutex_lock(&m->lock); /* a late directory is opened while the node learns the id */
    memcpy(cluster_id, m->cluster_id, sizeof cluster_id);
    mutex_unlock(&m->lock);
    if (d->meta.node_id >= 0 && d->meta.node_id != m->options.node_id) {
        errmsg_set(why, "%s/" FILE_META ": node.id: found %d, expected %d (this node)", d->path,
                   d->meta.node_id, m->options.node_id);
        return ERR_CONFIG;
    }
    if (d->meta.cluster_id[0] != '\0' && cluster_id[0] != '\0' &&
        strcmp(d->meta.cluster_id, cluster_id) != 0) {
        errmsg_set(why, "%s/" FILE_META ": cluster.id: found %s, expected %s", d->path,
                   d->meta.cluster_id, cluster_id);
        return ERR_CONFIG;
    }
    return ERR_NONE;
}

/* Gives the directory an identity where it has none: `kafka-storage format` may have. */
static enum err identify(struct log_dir *d, struct errmsg *why)
{
    bool changed = !d->has_meta || d->meta.version != 1 || d->meta.node_id < 0 ||
                   uuid_is_zero(&d->meta.directory_id);

    d->meta.version = 1;
    d->meta.node_id = d->manager->options.node_id;
    if (uuid_is_zero(&d->meta.directory_id)) {
        /* Random, version 4, as Kafka's; it must not begin with '-' where it is an argument. */
        env_random(d->env, d->meta.directory_id.b, sizeof d->meta.directory_id.b);
        d->meta.directory_id.b[0] &= 0x7f;
        d->meta.directory_id.b[6] = (uint8_t)((d->meta.directory_id.b[6] & 0x0f) | 0x40);
        d->meta.directory_id.b[8] = (uint8_t)((d->meta.directory_id.b[8] & 0x3f) | 0x80);
    }
    return changed ? write_meta(d, why) : ERR_NONE;
}

enum err log_dir_format(struct log_dir *d, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    enum err e = identify(d, why);

    if (e != ERR_NONE || d->ours)
        return e;
    (void)log_dir_path(d, FILE_FORMAT, path);
    return file_replace(d->env, path, "version=1\n", strlen("version=1\n"), why);
}

/* A directory that was just made, and those above it that were made for it, are in their parents
 * for good. A parent that may not be opened is the operator's, who has made what lies in it. */
static void sync_parents(struct log_dir *d)
{
    char path[LOG_PATH_MAX];
    struct errmsg why;
    size_t n = strlen(d->path);

    memcpy(path, d->path, n + 1);
    while (n > 1) {
        while (n > 0 && path[n - 1] == '/')
            n--;
        while (n > 0 && path[n - 1] != '/')
            n--;
        (void)snprintf(path + n, sizeof path - n, "%s", n == 0 ? "." : "");
        if (dir_sync(d->env, path, &why) != ERR_NONE)
            log_info(d->logger, "storage", "%s", why.text);
    }
}

/* The i-th log directory, if it is not `d` and this node holds its lock, and it is not late;
 * else NULL. */
static const struct log_dir *other_held(const struct log_dir *d, int i)
{
    const struct log_dir *other = &d->manager->dirs[i];

    return other != d && !atomic_load(&other->is_late) && other->lock_file != NULL ? other : NULL;
}

/* The lock is taken: either by this node under another path, or by another process (D1). */
static enum err explain_lock(const struct log_dir *d, struct errmsg *why)
{
    struct dir_entry mine, theirs;
    bool known =
        log_dir_find_entry(d, FILE_LOCK, &mine) && mine.inode != 0 && !atomic_load(&d->is_late);

    for (int i = 0; known && i < d->manager->dir_count; i++) {
        const struct log_dir *other = other_held(d, i);

        if (other == NULL || !log_dir_find_entry(other, FILE_LOCK, &theirs) ||
            theirs.device != mine.device || theirs.inode != mine.inode)
            continue;
        errmsg_set(why, "%s and %s are the same directory: %s", other->path, d->path,
                   d->index >= 0 ? "list it once in log.dirs"
                                 : "give metadata.log.dir the path that log.dirs uses");
        return ERR_CONFIG;
    }
    errmsg_set(why,
               "%s/" FILE_LOCK
               ": locked by another process. Stop the broker or tool that uses this "
               "directory, or give this node a directory of its own",
               d->path);
    return ERR_IO; /* nothing is wrong with the configuration */
}

/* The cluster knows where a replica is by the directory id, so two directories cannot share one. */
enum err log_dir_refuse_copy(const struct log_dir *d, struct errmsg *why)
{
    for (int i = 0; d->index >= 0 && i < d->manager->dir_count; i++) {
        const struct log_dir *other = other_held(d, i);

        if (other == NULL || uuid_is_zero(&d->meta.directory_id) ||
            !uuid_eq(&other->meta.directory_id, &d->meta.directory_id))
            continue;
        errmsg_set(why,
                   "%s and %s have the same directory.id in " FILE_META
                   ", so one is a copy of the other: keep only one of them in log.dirs",
                   other->path, d->path);
        return ERR_CONFIG;
    }
    return ERR_NONE;
}

/* Makes it, takes its lock (D1) and reads whose it is. */
static enum err take_dir(struct log_dir *d, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    enum err e;

    if (strlen(d->path) > DIR_PATH_MAX) {
        errmsg_set(why, "log.dirs: a path of %zu bytes is too long", strlen(d->path));
        return ERR_CONFIG;
    }
    e = disk_mkdir(d->env, d->path, why);
    if (e != ERR_NONE)
        return e;
    (void)log_dir_path(d, FILE_LOCK, path);
    e = disk_lock(d->env, path, &d->lock_file, why);
    if (e == ERR_EXISTS)
        return explain_lock(d, why);
    if (e == ERR_NONE)
        e = read_meta(d, why);
    if (e == ERR_NONE && d->has_meta)
        e = log_dir_check_meta(d, why);
    if (e == ERR_NONE && d->has_meta && !atomic_load(&d->is_late)) /* else when it is admitted */
        e = log_dir_refuse_copy(d, why);
    if (e == ERR_NONE && !d->has_meta)
        sync_parents(d);
    return e;
}

/* ---- what Kafka leaves behind ---- */

/* Kafka's has the epoch that it was registered with, in the place of our -1. */
static bool is_marker_of_kafka(const uint8_t *p, size_t size)
{
    size_t front = strlen(CLEAN_MARKER_FRONT), at = front;

    if (size <= front || memcmp(p, CLEAN_MARKER_FRONT, front) != 0)
        return false;
    while (at < size && p[at] >= '0' && p[at] <= '9')
        at++;
    return at > front && at + 1 == size && p[at] == '}';
}

/* To be Kafka's is to be forgiven missing offsets (S7), so damage must not pass for that. Kafka
 * before 3.7 leaves an empty marker: that is believed only of a directory that was never ours. */
enum marker log_dir_read_marker(struct env *env, const char *dir, bool is_ours)
{
    struct text path = {.ptr = NULL};
    struct errmsg ignored;
    enum marker m = MARKER_DAMAGED;
    uint8_t *p;
    size_t size;

    text_add(&path, "%s/" FILE_CLEAN_MARKER, dir);
    if (file_slurp(env, path.ptr, META_BYTES_MAX, &p, &size, &ignored) == ERR_NONE) {
        if (size == strlen(CLEAN_MARKER) && memcmp(p, CLEAN_MARKER, size) == 0)
            m = MARKER_OURS;
        else if (is_marker_of_kafka(p, size))
            m = MARKER_KAFKA;
        free(p);
    }
    text_deinit(&path);
    return m == MARKER_DAMAGED && !is_ours ? MARKER_KAFKA : m;
}

struct open_transactions {
    struct log_dir *dir;
    struct errmsg *why;
    bool found;
};

static void find_youngest(void *ctx, const struct dir_entry *e)
{
    int64_t *youngest = ctx, offset;

    if (!e->is_dir && segment_name_offset(e->name, ".snapshot", &offset))
        *youngest = MAX(*youngest, offset);
}

/* Kafka writes down the producers of each log as it stops. */
static void read_producers(struct log_dir *d, const char *folder, struct producer_state *out)
{
    char path[LOG_PATH_MAX], file[SEGMENT_NAME_SIZE], name[320];
    struct errmsg ignored;
    int64_t youngest = -1;
    uint8_t *p;
    size_t size;

    if (!log_dir_path(d, folder, path) ||
        dir_list(d->env, path, find_youngest, &youngest, &ignored) != ERR_NONE || youngest < 0)
        return;
    segment_file_name(youngest, ".snapshot", file);
    (void)snprintf(name, sizeof name, "%s/%s", folder, file);
    if (!log_dir_path(d, name, path) ||
        file_slurp(d->env, path, SNAPSHOT_BYTES_MAX, &p, &size, &ignored) != ERR_NONE)
        return;
    (void)!producer_state_decode(out, p, size, &ignored);
    free(p);
}

static void look_for_transactions(void *ctx, const struct dir_entry *e)
{
    struct open_transactions *t = ctx;
    struct producer_state state;
    struct log_identity id;
    char topic[LOG_TOPIC_SIZE];
    uint32_t count;

    if (t->found || !e->is_dir || !folder_name_parse(e->name, &id, topic) || topic_is_internal(&id))
        return;
    producer_state_init(&state, 0);
    read_producers(t->dir, e->name, &state);

    const struct producer **all = producer_state_sorted(&state, &count);

    for (uint32_t i = 0; i < count && !t->found; i++) {
        t->found = all[i]->txn_first_offset >= 0;
        if (t->found)
            errmsg_set(t->why,
                       "cannot adopt topic %s: partition %d has an open transaction of producer id "
                       "%lld, which only Kafka can end: start Kafka again, end the transaction "
                       "(kafka-transactions.sh abort) or wait for its timeout, and stop Kafka",
                       id.topic, id.partition, (long long)all[i]->producer_id);
    }
    free(all);
    producer_state_deinit(&state);
}

/* Nobody here would ever end them, and read_committed consumers would wait for ever. */
static enum err refuse_open_transactions(struct log_dir *d, struct errmsg *why)
{
    struct open_transactions t = {.dir = d, .why = why};
    enum err e = dir_list(d->env, d->path, look_for_transactions, &t, why);

    return e == ERR_NONE && t.found ? ERR_CONFIG : e;
}

/* A new log directory of a node that has run before, into which partitions were moved by hand. */
static bool is_filled_by_hand(const struct survey *s)
{
    const struct log_manager *m = s->dir->manager;
    struct dir_entry e;

    for (int i = 0; !s->ours && !s->broker_files && i < m->dir_count; i++) {
        if (&m->dirs[i] != s->dir && !atomic_load(&m->dirs[i].is_late) &&
            log_dir_find_entry(&m->dirs[i], FILE_FORMAT, &e))
            return true;
    }
    return false;
}

static enum dir_interest skip_partitions(const char *name)
{
    char last = name[strlen(name) - 1];

    return last >= '0' && last <= '9' ? DIR_SKIP : DIR_DETAILS;
}

enum err log_dir_open(struct log_dir *d, bool adopt, struct errmsg *why)
{
    struct log_manager *m = d->manager;
    struct survey s = {.dir = d};
    struct dir_scan scan = {.on_entry = survey_entry, .ctx = &s, .interest = skip_partitions};
    enum err e = take_dir(d, why);

    if (e == ERR_NONE)
        e = dir_scan(m->env, d->path, &scan, why);
    if (e == ERR_NONE && !s.ours) /* only then do its partitions matter here */
        e = dir_list(m->env, d->path, survey_entry, &s, why);
    if (e != ERR_NONE)
        return e;
    if (!s.ours && s.broker_files && s.dangling[0] != '\0') { /* adoption happens only once */
        errmsg_set(why,
                   "%s/%s: is a symbolic link whose target is missing, so this directory cannot be "
                   "adopted: mount the disk, or correct or remove the link",
                   d->path, s.dangling);
        return ERR_CONFIG;
    }
    if (s.kafka_data && is_filled_by_hand(&s))
        s.kafka_data = false;
    if (s.kafka_data && !s.ours && !adopt) {
        errmsg_set(why,
                   "%s holds data that another program wrote (%s): found no " FILE_FORMAT
                   "; --adopt-log-dirs takes it over. If you moved partitions here from another "
                   "log directory of this node, move only their directories and no checkpoint file",
                   d->path, s.example);
        return ERR_CONFIG;
    }
    if (s.kafka_data && !s.ours && !s.clean) {
        errmsg_set(why,
                   "%s: found no " FILE_CLEAN_MARKER
                   ": only a cleanly stopped data directory can be adopted",
                   d->path);
        return ERR_CONFIG;
    }
    d->clean = s.clean;
    d->ours = s.ours;
    d->adopted = s.kafka_data && !s.ours;
    d->marker = s.clean ? log_dir_read_marker(d->env, d->path, d->ours) : MARKER_NONE;
    if (d->adopted || d->marker == MARKER_KAFKA)
        e = refuse_open_transactions(d, why);
    if (e == ERR_NONE && m->dir_count > 1)
        log_dir_read_start_offsets(d);
    return e;
}

/* ---- metadata.log.dir ---- */

/* Takes the next name of a path off its front, passing over "." and repeated slashes. */
static struct str next_name(const char **path)
{
    for (;;) {
        *path += strspn(*path, "/");

        struct str name = {*path, (int32_t)strcspn(*path, "/")};

        *path += name.len;
        if (!str_eq_lit(name, "."))
            return name;
    }
}

/* Whether two spellings name one directory; links are not followed: who hides one behind a link
 * finds its lock taken. */
static bool same_path(const char *a, const char *b)
{
    struct str x, y;

    if ((*a == '/') != (*b == '/'))
        return false;
    do {
        x = next_name(&a);
        y = next_name(&b);
    } while (x.len > 0 && str_eq(x, y));
    return x.len == 0 && y.len == 0;
}

static enum err take_metadata_dir(struct log_manager *m, const char *path, struct errmsg *why)
{
    struct log_dir *d;

    m->metadata = &m->dirs[0];
    if (path == NULL)
        return ERR_NONE;
    for (int i = 0; i < m->dir_count; i++) {
        const char *offline = atomic_load(&m->dirs[i].offline);

        if (!same_path(path, m->dirs[i].path))
            continue;
        m->metadata = &m->dirs[i];
        if (offline == NULL)
            return ERR_NONE;
        errmsg_set(why, "metadata.log.dir: %s", offline); /* D1: the raft files may be in use */
        return ERR_IO;
    }
    d = m->metadata = m->metadata_apart = xcalloc(1, sizeof *d);
    log_dir_init(d, m, -1, path);

    enum err e = take_dir(d, why);

    if (e == ERR_NONE)
        e = identify(d, why);
    mutex_lock(&m->lock);
    if (e == ERR_NONE && m->cluster_id[0] == '\0')
        (void)snprintf(m->cluster_id, sizeof m->cluster_id, "%s", d->meta.cluster_id);
    mutex_unlock(&m->lock);
    return e;
}

static enum dir_interest interest_in_earlier_run(const char *name)
{
    return strcmp(name, RAFT_FOLDER) == 0 || strcmp(name, RAFT_FOLDER ".events") == 0 ? DIR_NAME
                                                                                      : DIR_SKIP;
}

static void note_earlier_run(void *ctx, const struct dir_entry *e)
{
    if (interest_in_earlier_run(e->name) == DIR_NAME)
        *(bool *)ctx = true;
}

bool log_manager_has_run_before(const struct log_manager *m, const char *metadata_path)
{
    bool has_run = false;
    struct dir_scan scan = {
        .on_entry = note_earlier_run, .ctx = &has_run, .interest = interest_in_earlier_run};
    struct errmsg ignored;

    return dir_scan(m->env, metadata_path != NULL ? metadata_path : m->dirs[0].path, &scan,
                    &ignored) == ERR_NONE &&
           has_run;
}

bool log_dir_holds_metadata(const struct log_dir *d, const char *metadata_path)
{
    return metadata_path != NULL ? same_path(metadata_path, d->path) : d->index == 0;
}

/* A metadata log that is only out of reach must not be reported as lost. metadata.log.dir defaults
 * to the first of log.dirs, so a change of their order moves it. */
static enum err refuse_moved_metadata(const struct log_manager *m, struct errmsg *why)
{
    struct dir_entry e;

    if (m->metadata->has_raft_folder)
        return ERR_NONE;

    bool found = log_dir_find_entry(m->metadata, RAFT_FOLDER, &e);

    if (found && !e.is_dir) {
        errmsg_set(why,
                   "%s/" RAFT_FOLDER ": expected a directory. If it is a symbolic link, its target "
                   "is missing: mount the disk or correct the link",
                   m->metadata->path);
        return ERR_CONFIG;
    }
    if (found || !log_manager_had_raft_files(m))
        return ERR_NONE;
    for (int i = 0; i < m->dir_count; i++) {
        const struct log_dir *d = other_held(m->metadata, i);

        if (d == NULL || !log_dir_find_entry(d, RAFT_FOLDER, &e))
            continue;
        errmsg_set(why,
                   "the metadata log (" RAFT_FOLDER ") is in %s, but metadata.log.dir, which "
                   "defaults to the first of log.dirs, is %s: set metadata.log.dir=%s",
                   d->path, m->metadata->path, d->path);
        return ERR_CONFIG;
    }
    return ERR_NONE;
}

enum err log_manager_open_metadata_dir(struct log_manager *m, const char *path, struct errmsg *why)
{
    enum err e = take_metadata_dir(m, path, why);

    return e == ERR_NONE ? refuse_moved_metadata(m, why) : e;
}

const struct uuid *log_manager_metadata_directory_id(const struct log_manager *m)
{
    return &m->metadata->meta.directory_id;
}

struct file *log_manager_metadata_lock(const struct log_manager *m)
{
    return m->metadata->lock_file != NULL ? file_ref(m->metadata->lock_file) : NULL;
}

/* ---- what is noted in them ---- */

const char *log_manager_cluster_id(const struct log_manager *m)
{
    return m->cluster_id;
}

static enum err note_cluster_id(struct log_dir *d, struct errmsg *why)
{
    if (atomic_load(&d->offline) != NULL || d->meta.cluster_id[0] != '\0')
        return ERR_NONE;
    (void)snprintf(d->meta.cluster_id, sizeof d->meta.cluster_id, "%s", d->manager->cluster_id);
    return write_meta(d, why);
}

enum err log_manager_set_cluster_id(struct log_manager *m, const char *cluster_id,
                                    struct errmsg *why)
{
    enum err e = ERR_NONE;

    mutex_lock(&m->lock);
    (void)snprintf(m->cluster_id, sizeof m->cluster_id, "%s", cluster_id);
    mutex_unlock(&m->lock);
    for (int i = 0; i < m->dir_count && e == ERR_NONE; i++)
        e = note_cluster_id(&m->dirs[i], why);
    return e == ERR_NONE ? note_cluster_id(m->metadata, why) : e;
}

/* In every directory, and a note in any counts: metadata.log.dir may be lost, or configured to be
 * another, and a voter that forgot what it voted for must not begin anew beside its own records. */
bool log_manager_had_raft_files(const struct log_manager *m)
{
    bool had = m->metadata->meta.raft_files;

    for (int i = 0; i < m->dir_count; i++)
        had = had || (!atomic_load(&m->dirs[i].is_late) && m->dirs[i].meta.raft_files);
    return had;
}

static enum err note_raft_files(struct log_dir *d, struct errmsg *why)
{
    if (atomic_load(&d->offline) != NULL || d->meta.raft_files)
        return ERR_NONE;
    d->meta.raft_files = true;
    return write_meta(d, why);
}

enum err log_manager_note_raft_files(struct log_manager *m, struct errmsg *why)
{
    enum err e = note_raft_files(m->metadata, why);

    for (int i = 0; i < m->dir_count && e == ERR_NONE; i++)
        e = note_raft_files(&m->dirs[i], why);
    return e;
}
