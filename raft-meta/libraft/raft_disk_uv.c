/* raft-meta/libraft/raft_disk_uv.c -- see raft_disk_uv.h. */
#include "raft-meta/libraft/raft_disk_uv.h"

#include <errno.h>
#include <malloc.h>
#include <raft/uv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

#include "raft-meta/libraft/raft_files.h"
#include "raft-meta/libraft/raft_snapshot_file.h"
#include "raft-meta/libraft/raft_no_space.h"

/* Two of them are made ahead; small ones keep a small disk usable, and a start after a crash, which
 * reads what was made ahead, short. An entry that is larger gets a segment of its own size. */
#define SEGMENT_BYTES (1u << 20)

/* The front of raft_uv's own struct, as 0.15.0 has it. */
struct uv_front {
    struct raft_io *io;
    struct uv_loop_s *loop;
    char dir[894];
    struct raft_uv_transport *transport;
    struct raft_tracer *tracer;
    raft_id id;
    int state;
    bool compresses_snapshots;
    bool errored;
};

#define SNAPSHOT_PATH_MAX 1024 /* raft_uv's directory, and a name of at most 77 characters */

/* A snapshot in raft_uv's directory. */
struct stored_snapshot {
    struct raft_snapshot head; /* without buffers; its index is 0 if there is no snapshot */
    unsigned long long stamp;  /* the last number in its name */
    size_t size;
};

/* raft_uv stores one snapshot at a time. */
struct snapshot_put {
    struct raft_io_snapshot_put inner, *request;
    struct stored_snapshot stored;
    const struct snapshot_reference *file; /* NULL: raft_uv writes the caller's buffers */
    struct raft_snapshot placeholder;
    struct raft_buffer placeholder_bytes;
    _Atomic bool waits_for_adoption;
};

struct raft_disk_uv {
    struct stored_snapshot newest;
    struct snapshot_put put;
    struct raft_io io;
    struct raft_uv_transport transport;
    struct raft_tracer tracer;
    char *dir_end;        /* the last letter of raft_uv's directory */
    struct raft_io plain; /* raft_uv's functions, of those that `io` has others for */
    struct env *env;
    char *dir;
    bool marked; /* the log was loaded, and has only grown since */
};

/* ---- the null transport ---- */

static int null_init(struct raft_uv_transport *t, raft_id id, const char *address)
{
    (void)t;
    (void)id;
    (void)address;
    return 0;
}

static int null_listen(struct raft_uv_transport *t, raft_uv_accept_cb cb)
{
    (void)t;
    (void)cb;
    return 0;
}

static int null_connect(struct raft_uv_transport *t, struct raft_uv_connect *request, raft_id id,
                        const char *address, raft_uv_connect_cb cb)
{
    (void)t;
    (void)request;
    (void)id;
    (void)address;
    (void)cb;
    return RAFT_NOCONNECTION;
}

static void null_close(struct raft_uv_transport *t, raft_uv_transport_close_cb cb)
{
    cb(t);
}

/* ---- snapshots as references to files (Q36) ----
 *
 * raft_uv stores a snapshot in four steps: it closes the open segments, writes the .meta file,
 * writes the data file, and removes old segments and snapshots. It cannot be given a finished data
 * file. But it calls the tracer between the second and the third step, and there our file and its
 * .meta file are renamed to the next time stamp. raft_uv then writes a placeholder under its own
 * stamp. That file has no .meta file, so it is ignored, and a start removes it after a crash.
 *
 * Until both renames have succeeded, the placeholder has no buffers. raft_uv fails to write that,
 * and so it never removes a segment that no snapshot covers.
 */

static void snapshot_path(const struct raft_disk_uv *d, const struct raft_snapshot *s,
                          unsigned long long stamp, const char *suffix, char out[SNAPSHOT_PATH_MAX])
{
    (void)snprintf(out, SNAPSHOT_PATH_MAX, "%s/snapshot-%llu-%llu-%llu%s", d->dir, s->term,
                   s->index, stamp, suffix);
}

static bool rename_when_space(const char *from, const char *to)
{
    for (unsigned pauses = 0; rename(from, to) != 0;) {
        if (!raft_no_space_awaited(errno, to, &pauses))
            return false;
    }
    return true;
}

/* For each trace of uv_snapshot.c. Its text is in a static buffer that all instances of raft_uv
 * share, so the step is recognized by the .meta file. */
static void adopt_file(struct raft_disk_uv *d)
{
    struct snapshot_put *p = &d->put;
    char written_meta[SNAPSHOT_PATH_MAX], meta[SNAPSHOT_PATH_MAX], data[SNAPSHOT_PATH_MAX];

    if (!p->waits_for_adoption)
        return;
    snapshot_path(d, &p->stored.head, p->stored.stamp - 1, ".meta", written_meta);
    if (access(written_meta, F_OK) != 0)
        return;
    p->waits_for_adoption = false;
    snapshot_path(d, &p->stored.head, p->stored.stamp, "", data);
    snapshot_path(d, &p->stored.head, p->stored.stamp, ".meta", meta);
    (void)chmod(p->file->path, S_IRUSR | S_IWUSR); /* as raft_uv's own files */
    /* raft_uv syncs the directory before it removes anything. */
    if (rename_when_space(p->file->path, data) && rename_when_space(written_meta, meta))
        p->placeholder.n_bufs = 1;
}

static struct raft_snapshot copy_head(const struct raft_snapshot *s)
{
    struct raft_snapshot copy = {
        .index = s->index, .term = s->term, .configuration_index = s->configuration_index};

    raft_configuration_init(&copy.configuration);
    for (unsigned i = 0; i < s->configuration.n; i++) {
        const struct raft_server *server = &s->configuration.servers[i];
        int rv =
            raft_configuration_add(&copy.configuration, server->id, server->address, server->role);

        CHECK(rv == 0);
    }
    return copy;
}

static void forget_snapshot(struct stored_snapshot *s)
{
    if (s->head.index != 0)
        raft_configuration_close(&s->head.configuration);
    *s = (struct stored_snapshot){.size = 0};
}

static struct raft_buffer newest_reference(const struct raft_disk_uv *d)
{
    char path[SNAPSHOT_PATH_MAX];

    snapshot_path(d, &d->newest.head, d->newest.stamp, "", path);
    return snapshot_reference_new(path, d->newest.size);
}

struct removal {
    struct job job;
    char path[SNAPSHOT_PATH_MAX];
};

static void run_removal(struct job *j)
{
    struct removal *r = CONTAINER_OF(j, struct removal, job);

    (void)unlink(r->path);
    free(r);
}

static void remove_placeholder(struct raft_disk_uv *d)
{
    struct removal *r = xcalloc(1, sizeof *r);

    r->job.work = run_removal;
    snapshot_path(d, &d->put.stored.head, d->put.stored.stamp - 1, "", r->path);
    env_pool_submit(d->env, JOB_SYNC, &r->job);
}

static void on_put(struct raft_io_snapshot_put *inner, int status)
{
    struct raft_disk_uv *d = inner->data;
    struct snapshot_put *p = &d->put;

    p->waits_for_adoption = false;
    if (status == 0 && p->file != NULL)
        remove_placeholder(d);
    if (status == 0) {
        forget_snapshot(&d->newest);
        d->newest = p->stored;
        p->stored.head.index = 0;
    }
    forget_snapshot(&p->stored);
    p->request->cb(p->request, status);
}

static int put_snapshot(struct raft_disk_uv *d, unsigned trailing,
                        struct raft_io_snapshot_put *request, const struct raft_snapshot *s,
                        raft_io_snapshot_put_cb cb)
{
    struct snapshot_put *p = &d->put;
    const struct uv_front *front = d->io.impl;

    request->cb = cb;
    p->request = request;
    p->inner.data = d;
    p->file = s->n_bufs == 1 ? snapshot_reference_of(&s->bufs[0]) : NULL;
    p->stored = (struct stored_snapshot){.head = copy_head(s), .stamp = uv_now(front->loop)};
    for (unsigned i = 0; i < s->n_bufs; i++)
        p->stored.size += s->bufs[i].len;
    if (p->file != NULL) {
        p->stored.stamp++;
        p->stored.size = p->file->size;
        p->placeholder_bytes = (struct raft_buffer){d->dir, 1}; /* any byte */
        p->placeholder = p->stored.head;
        p->placeholder.bufs = &p->placeholder_bytes;
        p->waits_for_adoption = true;
    }
    return d->plain.snapshot_put(&d->io, trailing, &p->inner, p->file != NULL ? &p->placeholder : s,
                                 on_put);
}

static int do_nothing(struct raft_io_async_work *work)
{
    (void)work;
    return 0;
}

struct snapshot_get {
    struct raft_io_async_work work;
    struct raft_disk_uv *disk;
    struct raft_io_snapshot_get *request;
};

static void on_get(struct raft_io_async_work *work, int status)
{
    struct snapshot_get *g = work->data;
    struct raft_snapshot *s = raft_malloc(sizeof *s);

    CHECK(s != NULL && status == 0);
    *s = copy_head(&g->disk->newest.head);
    s->bufs = raft_malloc(sizeof *s->bufs);
    CHECK(s->bufs != NULL);
    s->bufs[0] = newest_reference(g->disk);
    s->n_bufs = 1;
    g->request->cb(g->request, s, 0);
    free(g);
}

/* libraft expects the callback later. Empty work provides that, and raft_uv waits for it when it
 * closes. */
static int get_snapshot(struct raft_io *io, struct raft_io_snapshot_get *request,
                        raft_io_snapshot_get_cb cb)
{
    struct raft_disk_uv *d = CONTAINER_OF(io, struct raft_disk_uv, io);

    if (d->newest.head.index == 0)
        return RAFT_NOTFOUND;

    struct snapshot_get *g = xmalloc(sizeof *g);

    *g = (struct snapshot_get){
        .work = {.data = g, .work = do_nothing}, .disk = d, .request = request};
    request->cb = cb;

    int rv = d->plain.async_work(io, &g->work, on_get);

    if (rv != 0)
        free(g);
    return rv;
}

static void note_stamp(void *ctx, const struct dir_entry *e)
{
    struct stored_snapshot *s = ctx;
    char prefix[64], *end;
    size_t size =
        (size_t)snprintf(prefix, sizeof prefix, "snapshot-%llu-%llu-", s->head.term, s->head.index);

    if (strncmp(e->name, prefix, size) != 0 || e->size_bytes != s->size)
        return;

    unsigned long long stamp = strtoull(e->name + size, &end, 10);

    if (*end == 0)
        s->stamp = MAX(s->stamp, stamp);
}

/* raft_uv has read the whole file. Its bytes are freed before an image is built from the file. */
static void refer_to_loaded(struct raft_disk_uv *d, struct raft_snapshot *s)
{
    struct errmsg ignored;

    forget_snapshot(&d->newest);
    d->newest = (struct stored_snapshot){.head = copy_head(s), .size = s->bufs[0].len};
    /* If this fails, the reference names no file, and restore() reports that. */
    (void)!dir_list(d->env, d->dir, note_stamp, &d->newest, &ignored);
    raft_free(s->bufs[0].base);
    s->bufs[0] = newest_reference(d);
}

/* ---- failures that raft_uv keeps to itself ----
 *
 * When it cannot close or cut a segment it sets a flag that it never reads, and goes on. A segment
 * that stays open while a later one is closed, or a snapshot removes the one before it, is read in
 * the wrong place at the next start. So raft_uv loses its directory with the first such failure:
 * what it would rename, remove or create from then on fails, and what is open it may write.
 */

static void take_directory_away(struct raft_disk_uv *d)
{
    __atomic_store_n(d->dir_end, '\1', __ATOMIC_RELAXED);
}

/* On libuv's pool, before raft_uv goes on to the snapshot or the segment that waits for this. */
static void on_trace(struct raft_tracer *t, const char *file, int line, const char *message)
{
    static const char could_not_close[] = "truncate segment ";

    (void)line;
    if (strstr(file, "uv_snapshot.c") != NULL)
        adopt_file(t->impl);
    if (strstr(file, "uv_finalize.c") != NULL &&
        strncmp(message, could_not_close, sizeof could_not_close - 1) == 0)
        take_directory_away(t->impl);
}

bool raft_disk_uv_has_failed(struct raft_disk_uv *d)
{
    if (!((const struct uv_front *)d->io.impl)->errored)
        return false;
    take_directory_away(d);
    return true;
}

static bool look_behind(struct raft_disk_uv *d, const struct uv_loop_s *loop, const char *dir)
{
    struct uv_front *f = d->io.impl;

    d->tracer = (struct raft_tracer){.impl = d, .enabled = true, .emit = on_trace};
    raft_uv_set_tracer(&d->io, &d->tracer);
    if (f->io != &d->io || f->loop != loop || strcmp(f->dir, dir) != 0 ||
        f->transport != &d->transport || f->tracer != &d->tracer || f->errored)
        return false;
    d->dir_end = f->dir + strlen(dir) - 1;
    return true;
}

/* ---- where the closed segments end: raft_files_mark_end() ---- */

/* Loading closes every segment that was open. */
static int load_and_mark(struct raft_io *io, raft_term *term, raft_id *voted_for,
                         struct raft_snapshot **snapshot, raft_index *start,
                         struct raft_entry *entries[], size_t *count)
{
    struct raft_disk_uv *d = CONTAINER_OF(io, struct raft_disk_uv, io);
    int rv;

    /* The check of the files has built an image and freed it. That memory must not stay resident
     * beside the snapshot that raft_uv now reads. */
    (void)malloc_trim(0);
    rv = d->plain.load(io, term, voted_for, snapshot, start, entries, count);
    if (rv == 0 && *snapshot != NULL)
        refer_to_loaded(d, *snapshot);
    d->marked = rv == 0;
    if (d->marked)
        raft_files_mark_end(d->env, d->dir);
    return rv;
}

static int unmark(struct raft_disk_uv *d)
{
    struct errmsg why;

    if (d->marked && raft_files_unmark_end(d->env, d->dir, &why) != ERR_NONE) {
        (void)snprintf(d->io.errmsg, sizeof d->io.errmsg, "%.*s", (int)sizeof d->io.errmsg - 1,
                       why.text);
        return RAFT_IOERR;
    }
    d->marked = false;
    return 0;
}

static int unmark_and_truncate(struct raft_io *io, raft_index index)
{
    struct raft_disk_uv *d = CONTAINER_OF(io, struct raft_disk_uv, io);
    int rv = unmark(d);

    return rv != 0 ? rv : d->plain.truncate(io, index);
}

/* No trailing entries: it is installed, in the place of the whole log. */
static int unmark_and_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *put,
                          const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb)
{
    struct raft_disk_uv *d = CONTAINER_OF(io, struct raft_disk_uv, io);
    int rv = trailing == 0 ? unmark(d) : 0;

    return rv != 0 ? rv : put_snapshot(d, trailing, put, snapshot, cb);
}

/* ---- the disk ---- */

/* The log and the snapshots hold SCRAM keys. libraft makes its files private, but a segment that
 * was truncated or repaired is not. A directory that belongs to another user stays as it is. */
static void make_private(const char *dir)
{
    struct stat status;

    if (stat(dir, &status) == 0 && (status.st_mode & (S_IRWXG | S_IRWXO)) != 0)
        (void)chmod(dir, status.st_mode & (S_ISGID | S_IRWXU));
}

enum err raft_disk_uv_new(struct env *env, struct uv_loop_s *loop, const char *dir,
                          struct raft_disk_uv **out, struct errmsg *why)
{
    *out = NULL;
    make_private(dir);

    struct raft_disk_uv *d = xcalloc(1, sizeof *d);
    int rv;

    d->transport = (struct raft_uv_transport){
        .init = null_init, .listen = null_listen, .connect = null_connect, .close = null_close};
    rv = raft_uv_init(&d->io, loop, dir, &d->transport);
    if (rv != 0) {
        errmsg_set(why, "%s: %s (%s)", dir, raft_strerror(rv), d->io.errmsg);
        free(d);
        return ERR_IO;
    }
    if (!look_behind(d, loop, dir)) {
        errmsg_set(why, "the linked libraft is not 0.15.0, so its disk failures could not be "
                        "detected. Build fluxmq with libraft 0.15.0");
        raft_disk_uv_free(d);
        return ERR_CONFIG;
    }
    d->env = env;
    d->dir = xstrdup(dir);
    d->plain = d->io;
    d->io.load = load_and_mark;
    d->io.truncate = unmark_and_truncate;
    d->io.snapshot_put = unmark_and_put;
    d->io.snapshot_get = get_snapshot;
    d->io.version = 2; /* 0.15.0 has asynchronous work and forgets to say so */
    raft_uv_set_segment_size(&d->io, SEGMENT_BYTES);
    raft_uv_set_auto_recovery(&d->io, false); /* it moves on past a corrupt segment */
    /* Plain, so that `fluxmq verify` reads what is there; our own hashes guard it. */
    (void)raft_uv_set_snapshot_compression(&d->io, false);
    *out = d;
    return ERR_NONE;
}

struct raft_io *raft_disk_uv_io(struct raft_disk_uv *d)
{
    return &d->io;
}

void raft_disk_uv_free(struct raft_disk_uv *d)
{
    if (d->marked && !raft_disk_uv_has_failed(d))
        raft_files_mark_end(d->env, d->dir);
    raft_uv_close(&d->io);
    forget_snapshot(&d->newest);
    forget_snapshot(&d->put.stored);
    free(d->dir);
    free(d);
}
