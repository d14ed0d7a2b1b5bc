/* raft-meta/libraft/raft_disk_uv.c -- see raft_disk_uv.h. */
#include "raft-meta/libraft/raft_disk_uv.h"

#include <errno.h>
#include <raft/uv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft-meta/libraft/raft_aio.h"
#include "raft-meta/libraft/raft_files.h"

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

struct raft_disk_uv {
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
    int rv = d->plain.load(io, term, voted_for, snapshot, start, entries, count);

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

    return rv != 0 ? rv : d->plain.snapshot_put(io, trailing, put, snapshot, cb);
}

/* ---- term and vote ----
 *
 * They are synced on the loop's thread, and libraft reads the time that the loop cached before.
 * Without a new reading, the election timer that starts next would already include the syncs.
 */

static int read_clock_again(struct raft_io *io, int rv)
{
    uv_update_time(((struct uv_front *)io->impl)->loop);
    return rv;
}

static int store_term(struct raft_io *io, raft_term term)
{
    return read_clock_again(io,
                            CONTAINER_OF(io, struct raft_disk_uv, io)->plain.set_term(io, term));
}

static int store_vote(struct raft_io *io, raft_id id)
{
    return read_clock_again(io, CONTAINER_OF(io, struct raft_disk_uv, io)->plain.set_vote(io, id));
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
    if (raft_aio_check(why) != ERR_NONE)
        return ERR_IO;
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
    d->io.set_term = store_term;
    d->io.set_vote = store_vote;
    d->io.truncate = unmark_and_truncate;
    d->io.snapshot_put = unmark_and_put;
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
    free(d->dir);
    free(d);
}
