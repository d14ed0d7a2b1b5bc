/* protocol/base/env.h -- the only door to clock, disk, network, randomness, locks and threads.
 *
 * The real one is broker/os/env_uv.c (loops, sockets, pool, clock) with storage/os/disk_posix.c
 * (files); the simulator brings another one with virtual time, simulated streams and a two-image
 * disk, and may switch between loops and pool jobs at every call of this header. So nothing else in
 * the product calls the system.
 *
 * Words:  a *loop* is one thread's event loop; a *message* is run once on the loop it was posted
 *         to; a *job* is run once on a pool thread and may then be reported to a loop; a *turn* is
 *         one round of a loop: messages, timers, streams, then the end-of-turn hook.
 * Units:  `*_ns` are monotonic nanoseconds, `unix_ms` is wall time in milliseconds.
 */
#ifndef FLUXMQ_BASE_ENV_H
#define FLUXMQ_BASE_ENV_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "protocol/base/bytes.h"
#include "protocol/base/check.h"
#include "protocol/base/err.h"
#include "protocol/base/heap.h"
#include "protocol/base/iobuf.h"
#include "protocol/base/list.h"
#include "protocol/base/slow_calls.h"

struct env_ops;
struct disk_ops;
struct loop_ops;
struct stream_ops;

struct env {
    const struct env_ops *ops;
    const struct disk_ops *disk;
    /* The steps of files that are mapped for writing. At the maximum, the disk writes further steps
     * without a mapping. A maximum of 0 means no limit. */
    _Atomic int64_t mappings;
    int64_t mappings_max;
    /* How often a file or a connection could not be opened for lack of a file descriptor, and when
     * that last happened. */
    _Atomic uint64_t descriptor_shortages, descriptor_shortage_ns;
    struct slow_calls slow_disk_calls; /* only the real disk notes them */
};

/* ---- clock and randomness: any thread ---- */

uint64_t env_now_ns(struct env *env);
int64_t env_unix_ms(struct env *env);
/* The CPU time that the calling thread has used. Without such a clock, it is env_now_ns(). */
uint64_t env_thread_cpu_ns(struct env *env);
/* Milliseconds as operators and clients say them: none below 0, and never so many (Long.MAX is
 * their "for ever") that a clock would go around with them. */
static inline uint64_t ns_of_ms(int64_t ms)
{
    return (uint64_t)MIN(MAX(ms, (int64_t)0), INT64_MAX / 2000000) * 1000000u;
}
static inline uint64_t after_ms(uint64_t now_ns, int64_t ms)
{
    return now_ns + ns_of_ms(ms);
}
void env_random(struct env *env, void *out, size_t size);
uint64_t env_random_u64(struct env *env);

/* ---- locks: short critical sections only; never held across a disk wait on a worker ---- */

struct CAPABILITY("mutex") mutex {
    struct env *env;
    union {
        _Atomic uint32_t state; /* of broker/os/env_uv_mutex.h */
        void *owner;            /* in the simulator */
    };
};

void mutex_init(struct mutex *m, struct env *env);
void mutex_deinit(struct mutex *m);
void mutex_lock(struct mutex *m) ACQUIRE(m);
void mutex_unlock(struct mutex *m) RELEASE(m);

/* ---- loops and messages ---- */

struct loop {
    const struct loop_ops *ops;
    struct env *env;
    const char *name;
};

/* Embedded in what it carries. May be posted again once run() has begun; not while it waits. */
struct message {
    struct list_node node;
    void (*run)(struct message *m);
};

/* Starts a thread with a loop and runs on_start (may be NULL) on it; returns when on_start has
 * returned. */
MUST_USE enum err env_loop_new(struct env *env, const char *name,
                               void (*on_start)(struct loop *loop, void *ctx), void *ctx,
                               struct loop **out, struct errmsg *why);
/* Ends the loop after the messages already posted, joins its thread and frees it. Not from a loop
 * on itself. All streams, timers and listeners on it must be closed before. */
void env_loop_stop(struct loop *loop);

/* From any thread. Messages of one poster to one loop run in the order they were posted. */
void loop_post(struct loop *loop, struct message *m);
/* The time at which this turn began; only on the loop's own thread. */
uint64_t loop_now_ns(const struct loop *loop);
/* Called at the end of each turn that ran something; one hook per loop. */
void loop_on_turn_end(struct loop *loop, void (*fn)(void *ctx), void *ctx);
/* Monotonic nanoseconds at which the turn in progress began, 0 when idle [H9]; from any thread. */
uint64_t loop_turn_began_ns(const struct loop *loop);

/* ---- timers: on the loop's own thread ---- */

struct loop_timer {
    struct loop *loop;
    void (*fire)(struct loop_timer *t);
    uint64_t storage[5]; /* the loop's heap node */
};

void loop_timer_init(struct loop_timer *t, struct loop *loop, void (*fire)(struct loop_timer *t));
void loop_timer_set(struct loop_timer *t, uint64_t deadline_ns); /* replaces an earlier deadline */
void loop_timer_stop(struct loop_timer *t);                      /* harmless when not set */
bool loop_timer_is_set(const struct loop_timer *t);

/* ---- the pool ---- */

struct job {
    struct list_node node;
    void (*work)(struct job *j); /* on a pool thread; may block on the disk */
    struct loop *report_to;      /* or NULL: then `work` may free the job */
    void (*done)(struct job *j); /* on report_to, after work */
    /* In the classes that serve clients, a job waits longer the more it is expected to cost; 0 is
     * unknown. Before done(), the pool may set it to the time that `work` took. */
    uint64_t cost_ns;
    struct message message; /* the pool's own, as are the next two */
    struct heap_node place;
    int pool_set;
};

/* Each class has threads of its own, so a job waits only for jobs of its class. Work that a client
 * can ask for without bound belongs in a class that serves clients. Those classes take jobs only
 * from loops. */
enum job_class {
    /* Syncs that acknowledgements wait for. Such a job has no `report_to`. It gets one of up to
     * JOB_FLUSH_THREADS_MAX threads at once, or else runs as a JOB_SYNC. */
    JOB_FLUSH,
    JOB_SYNC,
    JOB_LONG, /* recovery, retention, compaction and deletion */
    /* These six serve clients. */
    JOB_READ,     /* cold reads for consumers, and searches by timestamp */
    JOB_CATCH_UP, /* cold reads for followers */
    JOB_REQUEST,  /* large requests and responses */
    JOB_VALIDATE, /* large record batches, and the tokens of logins */
    JOB_SCHEMA,   /* the routes of the schema registry, and validation by schemas */
    JOB_COSTLY,   /* validation of records that take far more work than their size suggests */
    /* These two wait for the bucket of tiered storage. They too take jobs only from loops. */
    JOB_TIER_READ, /* downloads */
    JOB_TIER_COPY, /* uploads, sweeps and an operator's calls */
    /* These three have one thread. If the system refuses it, they run as a JOB_SHORT. */
    JOB_WRITE, /* appends */
    JOB_PROBE, /* the sync that tests a disk, which must not wait behind other work */
    JOB_APPLY, /* long work on the metadata, which never waits for a disk */
    /* What appends and leadership changes wait for: preallocation, rolls and image deltas. */
    JOB_SHORT,
    JOB_CLASSES
};
#define JOB_FLUSH_THREADS_MAX 512
/* Runs the job on the node's threads, which are pool set 0. */
void env_pool_submit(struct env *env, enum job_class class, struct job *j);
/* A *pool set* has threads of its own for every class but JOB_FLUSH. Each log directory has a set,
 * so a disk that stalls blocks only its own jobs. */
#define POOL_SETS_MAX 257
void env_pool_submit_to(struct env *env, int pool_set, enum job_class class, struct job *j);

/* ---- streams ---- */

struct stream {
    const struct stream_ops *ops;
    struct loop *loop; /* NULL until attached */
    void (*on_event)(struct stream *s, unsigned events);
    void *ctx;
};

enum stream_event { STREAM_READABLE = 1, STREAM_WRITABLE = 2, STREAM_HANGUP = 4 };

struct listener;
struct listen_options {
    const char *host; /* empty or "0.0.0.0" or "::": all addresses */
    int port;         /* 0: any free one */
    int backlog;
    bool for_clients; /* its connections may not use the reserve of descriptors.h */
    /* A connection was accepted, on the listener's loop; attach it to any loop, or close it. */
    void (*on_accept)(void *ctx, struct stream *s);
    /* A connection was closed for lack of descriptors. May be NULL. */
    void (*on_refuse)(void *ctx);
    void *ctx;
};

/* On `loop`'s own thread. Why says "address:port: reason". */
MUST_USE enum err env_listen(struct loop *loop, const struct listen_options *o,
                             struct listener **out, struct errmsg *why);
int listener_port(const struct listener *l);
void listener_pause(struct listener *l, bool paused); /* stop accepting for a while */
void listener_close(struct listener *l);

/* On the new owner's thread. From then on only that thread touches the stream. */
void stream_attach(struct stream *s, struct loop *loop,
                   void (*on_event)(struct stream *s, unsigned events), void *ctx);
/* Which events are wanted (enum stream_event); level triggered. */
void stream_want(struct stream *s, unsigned events);
/* Non-blocking: bytes read; 0 = the peer has ended its side; ERR_AGAIN, or ERR_CLOSED on reset. */
MUST_USE enum err stream_read(struct stream *s, void *p, size_t size, size_t *n_read);
/* Non-blocking: sends from the front of `q` and consumes what went; ERR_AGAIN when the socket is
 * full (some may have gone), ERR_CLOSED when the peer is away. File slices go by sendfile. */
MUST_USE enum err stream_send(struct stream *s, struct ioqueue *q);
/* Whether a close could lose bytes that were sent. Ask again after STREAM_WRITABLE. */
bool stream_holds_output(struct stream *s);
/* "192.0.2.1:4711" or "[::1]:4711"; valid for the stream's life. */
const char *stream_peer(const struct stream *s);
const char *stream_peer_host(const struct stream *s);
void stream_close(struct stream *s); /* and frees it; also for one that was never attached */

/* A connection on its way to host:port. The caller owns it and sets the first part. */
struct connecting {
    const char *host; /* a name or an address; valid until loop_connect() returns */
    int port;
    uint64_t deadline_ns;
    /* Once, on the loop, never inside loop_connect(): a stream to attach or close, which ends when
     * that machine has acknowledged nothing for some seconds; or why there is none: ERR_REFUSED
     * (that machine said that nobody listens there: evidence [H9]), ERR_TIMED_OUT, ERR_CLOSED
     * (unreachable, reset, no such name). */
    void (*done)(struct connecting *c, enum err err, struct stream *s);
    struct loop *loop; /* internal, as is the next */
    void *attempt;     /* NULL when nothing is on its way */
};

/* On the loop's own thread. */
void loop_connect(struct loop *loop, struct connecting *c);
/* done() will not run. Harmless when it has. */
void loop_connect_cancel(struct connecting *c);

/* The addresses of a host, being looked up. The caller owns it and sets it. */
struct lookup {
    const char *host; /* a name or an address; valid until loop_lookup() returns */
    /* Each address, as stream_peer_host() gives it, then NULL; alone when none was found. On the
     * loop, maybe inside loop_lookup(). If it is NULL, the host is only kept in the cache. */
    void (*on_address)(struct lookup *l, const char *address);
};

/* On the loop's own thread. It cannot be cancelled, but it ends at once when the loop stops. */
void loop_lookup(struct loop *loop, struct lookup *l);

/* ---- the disk ----
 *
 * Storage never writes through a pointer: the disk decides memcpy or pwrite, map or sendfile.
 * Calls marked [pool] may wait for the disk and are made from pool jobs or at start and stop;
 * the others never wait on a healthy system.
 * Threads: a file's writer calls are serialised by its owner (the partition's lock);
 * file_view, file_read, file_resident and file_sync may run beside them.
 */

struct file; /* counted: iobufs made by file_view hold it */

enum file_open_flags {
    FILE_CREATE = 1,    /* make it when absent */
    FILE_EXCLUSIVE = 2, /* with FILE_CREATE: fail with ERR_EXISTS */
    FILE_READ_ONLY = 4,
    FILE_TRUNCATE = 8,
    FILE_HELD = 16, /* stays open for long: ERR_NO_DESCRIPTORS when only those are left that syncs
                     * and the quorum need */
    /* When file_write() returns, its bytes are on stable storage. If it fails, any of them may be.
     * The address, offset and size of each read and write are multiples of FILE_BLOCK_BYTES. */
    FILE_DURABLE = 32,
};
#define FILE_BLOCK_BYTES ((size_t)4 << 10)

struct disk_space {
    uint64_t total_bytes, free_bytes; /* free to an unprivileged process */
};

/* A symbolic link is described by its target. An entry that cannot be examined, such as a dangling
 * link, is listed as a file of one byte, so that it is never taken for "no data". */
struct dir_entry {
    const char *name;
    bool is_dir, is_link;
    uint64_t size_bytes;
    int64_t modified_unix_ms;
    /* These are 0 where they are not known. */
    int64_t changed_unix_ms; /* the inode's change time, which a copy cannot preserve */
    uint64_t device, inode;
};

/* [pool] ERR_NOT_FOUND, ERR_EXISTS, ERR_NO_SPACE, ERR_IO. */
MUST_USE enum err file_open(struct env *env, const char *path, unsigned flags, struct file **out,
                            struct errmsg *why);
struct file *file_ref(struct file *f);
void file_unref(struct file *f); /* the last one closes it */

/* Bytes written so far (the greatest end of a write, or the size at open): not what is
 * preallocated beyond it. */
uint64_t file_size(const struct file *f);
/* Makes room, so that writes below `end` neither wait for allocation nor fail for lack of space:
 * fallocate, and mapping of the step. The kernel locks the inode meanwhile, so a concurrent
 * file_write() may wait for the disk too. [pool] ERR_NO_SPACE, ERR_IO. */
MUST_USE enum err file_ready(struct file *f, uint64_t end, struct errmsg *why);
/* Raises file_ready_end() without asking the file system, so it never waits. The writes then
 * allocate their own space, and may find none. [pool] */
void file_ready_unallocated(struct file *f, uint64_t end);
/* Creates the pages of the step that file_ready() has just added, if that saves the writer page
 * faults. file_write() may run beside it. [pool] */
void file_populate(struct file *f);
/* The end up to which file_ready() has made room. */
uint64_t file_ready_end(const struct file *f);
/* Writes whole or not at all. It rarely waits below file_ready_end(); beyond it, it is [pool]. */
MUST_USE enum err file_write(struct file *f, uint64_t offset, const void *p, size_t size,
                             struct errmsg *why);
/* The bytes [offset, offset + size), all below file_size(): in memory (ptr set) where they lie in
 * the mapped tail, else as a range of the file. They never change afterwards [H10]. */
MUST_USE enum err file_view(struct file *f, uint64_t offset, size_t size, struct iobuf **out);
/* Copies; n_read < size at the end of the file. [pool] when not resident. */
MUST_USE enum err file_read(struct file *f, uint64_t offset, void *p, size_t size, size_t *n_read);
/* Whether reading this range would not wait. A hint. */
bool file_resident(struct file *f, uint64_t offset, size_t size);
/* Reads the range into the page cache. [pool] */
MUST_USE enum err file_load(struct file *f, uint64_t offset, size_t size);
/* Data and size on stable storage. A failure is final: never retry, take the file out of use. */
MUST_USE enum err file_sync(struct file *f, struct errmsg *why); /* [pool] */
/* As file_sync(), but only for the size and the bytes from `offset` on, which is below it: it does
 * not wait for all that was written before them. [pool] */
MUST_USE enum err file_sync_from(struct file *f, uint64_t offset, struct errmsg *why);
/* As file_sync(), but only for the size and the bytes below `end`. [pool] */
MUST_USE enum err file_sync_until(struct file *f, uint64_t end, struct errmsg *why);
/* Writes the range to the disk and waits for it, so that a later sync has less to do. It makes
 * nothing durable. A failure is final, and a sync of the file may not report it again, so no sync
 * of the file may run at the same time. [pool] */
MUST_USE enum err file_write_back(struct file *f, uint64_t offset, uint64_t size,
                                  struct errmsg *why);
/* Starts writing to the disk what file_sync() will wait for, so that the syncs of many files share
 * the disk's work. A hint: nothing is promised. [pool] */
void file_sync_begin(struct file *f);
/* Everything that was written to the file system on which `f` lies is on stable storage, names
 * included; whatever could not be written there since `f` was opened is an error, which says no
 * more than that. One of these costs less than the syncs of many files. ERR_NOT_FOUND: there is no
 * such thing here, or it would keep errors to itself. [pool] */
MUST_USE enum err file_sync_all(struct file *f, struct errmsg *why);
/* ERR_IO: writing the file back has failed before, and nobody was told; so records may be missing
 * where the page cache does not have them any more. It is told once. Writes nothing. [pool] */
MUST_USE enum err file_ask_errors(struct file *f, struct errmsg *why);
/* Makes the file `end` bytes long, all of them in memory for file_store(). For small files that are
 * written to all the time. ERR_NO_SPACE, ERR_IO, ERR_TOO_LARGE (beyond FILE_CELLS_BYTES_MAX).
 * [pool]
 */
#define FILE_CELLS_BYTES_MAX ((uint64_t)64 << 20)
MUST_USE enum err file_make_cells(struct file *f, uint64_t end, struct errmsg *why);
/* Eight bytes at a multiple of 8 below that end, by a single store: neither torn nor lost when the
 * process ends. Who stores to other cells may run beside it. ERR_NO_SPACE, ERR_IO. */
MUST_USE enum err file_store(struct file *f, uint64_t offset, uint64_t value, struct errmsg *why);
/* Two such stores, in this order, for about the cost of one. */
MUST_USE enum err file_store_two(struct file *f, uint64_t offset, uint64_t value,
                                 uint64_t next_offset, uint64_t next_value, struct errmsg *why);
/* Gives back what was preallocated beyond file_size() and unmaps the tail. [pool] */
MUST_USE enum err file_trim(struct file *f, struct errmsg *why);
/* Truncates the file to `size`. No view may reach beyond it. If one did earlier, disk_detach() must
 * have succeeded for the byte at `size` [H10]. [pool] */
MUST_USE enum err file_truncate(struct file *f, uint64_t size, struct errmsg *why);
/* Reads a whole small file, at most `size_max`, into malloc'ed memory. [pool] */
MUST_USE enum err file_slurp(struct env *env, const char *path, size_t size_max, uint8_t **out,
                             size_t *size, struct errmsg *why);
/* Writes path.tmp, syncs it, renames it over path and syncs the directory. [pool] */
MUST_USE enum err file_replace(struct env *env, const char *path, const void *p, size_t size,
                               struct errmsg *why);

MUST_USE enum err disk_mkdir(struct env *env, const char *path,
                             struct errmsg *why); /* and parents */
MUST_USE enum err disk_rename(struct env *env, const char *from, const char *to,
                              struct errmsg *why);
/* Gives a file a second name. It fails across file systems, and on those without hard links. */
MUST_USE enum err disk_link(struct env *env, const char *from, const char *to, struct errmsg *why);
MUST_USE enum err disk_unlink(struct env *env, const char *path, struct errmsg *why);
MUST_USE enum err disk_rmdir(struct env *env, const char *path, struct errmsg *why); /* if empty */
/* A symbolic link inside the tree is removed, and its target is left alone. */
MUST_USE enum err disk_remove_tree(struct env *env, const char *path, struct errmsg *why);
/* Removes what is in a directory, but for the entry `keep`. */
MUST_USE enum err disk_clear_dir(struct env *env, const char *path, const char *keep,
                                 struct errmsg *why);
MUST_USE enum err dir_sync(struct env *env, const char *path, struct errmsg *why);
/* Calls fn for each entry but "." and "..", sorted by name. */
MUST_USE enum err dir_list(struct env *env, const char *path,
                           void (*fn)(void *ctx, const struct dir_entry *e), void *ctx,
                           struct errmsg *why);
MUST_USE enum err disk_space(struct env *env, const char *path, struct disk_space *out,
                             struct errmsg *why);
/* Names the page cache in which a file or directory lies: `boot`, `file_system` and `super_block`
 * are equal if and only if it is the same one. Beside it what tells a file or directory from a copy
 * of it, and whether its file system has met errors. */
struct disk_identity {
    struct uuid boot;
    char file_system[16];
    uint64_t super_block, device, inode;
    int64_t born_ns;           /* wall time */
    uint64_t warnings, errors; /* counted by the file system; 0 where it does not count */
    bool read_only;
};
/* [pool] ERR_NOT_FOUND: this system cannot tell all of it; `why` says what is missing. */
MUST_USE enum err disk_identify(struct env *env, const char *path, struct disk_identity *out,
                                struct errmsg *why);
/* Bytes that were sent from a file may still wait in socket buffers, which share the file's pages.
 * After this call, truncating the file within the range leaves those bytes unchanged [H10]. Nothing
 * may write to the file meanwhile, and it may grow by less than a page of zeros.
 * ERR_NOT_FOUND: this is not possible here or now. ERR_IO. [pool] */
MUST_USE enum err disk_detach(struct env *env, const char *path, uint64_t offset, size_t size,
                              struct errmsg *why);
/* Sleeps, for a job that waits until the readers of a file have finished. [pool] */
void disk_pause(struct env *env, uint64_t ns);
/* An exclusive lock on the file for the life of the process; ERR_EXISTS when another holds it. */
MUST_USE enum err disk_lock(struct env *env, const char *path, struct file **out,
                            struct errmsg *why);

/* ---- what an implementation brings ---- */

struct env_ops {
    uint64_t (*now_ns)(struct env *env);
    int64_t (*unix_ms)(struct env *env);
    uint64_t (*thread_cpu_ns)(struct env *env); /* may be NULL */
    void (*random)(struct env *env, void *out, size_t size);
    void (*mutex_init)(struct mutex *m);
    void (*mutex_deinit)(struct mutex *m);
    void (*mutex_lock)(struct mutex *m);
    void (*mutex_unlock)(struct mutex *m);
    enum err (*loop_new)(struct env *env, const char *name,
                         void (*on_start)(struct loop *loop, void *ctx), void *ctx,
                         struct loop **out, struct errmsg *why);
    void (*pool_submit)(struct env *env, enum job_class class, struct job *j);
};

struct loop_ops {
    void (*stop)(struct loop *loop);
    void (*post)(struct loop *loop, struct message *m);
    uint64_t (*now_ns)(const struct loop *loop);
    void (*on_turn_end)(struct loop *loop, void (*fn)(void *ctx), void *ctx);
    uint64_t (*turn_began_ns)(const struct loop *loop);
    void (*timer_init)(struct loop_timer *t);
    void (*timer_set)(struct loop_timer *t, uint64_t deadline_ns);
    void (*timer_stop)(struct loop_timer *t);
    bool (*timer_is_set)(const struct loop_timer *t);
    enum err (*listen)(struct loop *loop, const struct listen_options *o, struct listener **out,
                       struct errmsg *why);
    void (*connect)(struct loop *loop, struct connecting *c);
    void (*connect_cancel)(struct loop *loop, struct connecting *c);
    void (*lookup)(struct loop *loop, struct lookup *l);
    void (*submit)(struct loop *loop, struct job *j); /* for loop_submit(); may be NULL */
};

struct listener {
    const struct listener_ops *ops;
};

struct listener_ops {
    int (*port)(const struct listener *l);
    void (*pause)(struct listener *l, bool paused);
    void (*close)(struct listener *l);
};

struct stream_ops {
    void (*attach)(struct stream *s);
    void (*want)(struct stream *s, unsigned events);
    enum err (*read)(struct stream *s, void *p, size_t size, size_t *n_read);
    enum err (*send)(struct stream *s, struct ioqueue *q);
    bool (*holds_output)(struct stream *s); /* may be NULL */
    const char *(*peer)(const struct stream *s);
    const char *(*peer_host)(const struct stream *s);
    void (*close)(struct stream *s);
};

struct file_ops;
struct file {
    const struct file_ops *ops;
    struct env *env;
    int pool_set; /* where a stream loads its evicted pages; the opener may change it from 0 */
};

struct dir_scan;
struct disk_ops {
    enum err (*open)(struct env *env, const char *path, unsigned flags, struct file **out,
                     struct errmsg *why);
    enum err (*mkdir)(struct env *env, const char *path, struct errmsg *why);
    enum err (*rename)(struct env *env, const char *from, const char *to, struct errmsg *why);
    enum err (*link)(struct env *env, const char *from, const char *to,
                     struct errmsg *why); /* may be NULL */
    enum err (*unlink)(struct env *env, const char *path, struct errmsg *why);
    enum err (*rmdir)(struct env *env, const char *path, struct errmsg *why);
    enum err (*dir_sync)(struct env *env, const char *path, struct errmsg *why);
    enum err (*dir_list)(struct env *env, const char *path,
                         void (*fn)(void *ctx, const struct dir_entry *e), void *ctx,
                         struct errmsg *why);
    enum err (*dir_scan)(struct env *env, const char *path, struct dir_scan *scan,
                         struct errmsg *why); /* see dir_scan.h; may be NULL */
    enum err (*space)(struct env *env, const char *path, struct disk_space *out,
                      struct errmsg *why);
    enum err (*lock)(struct env *env, const char *path, struct file **out, struct errmsg *why);
    enum err (*identify)(struct env *env, const char *path, struct disk_identity *out,
                         struct errmsg *why); /* may be NULL */
    enum err (*detach)(struct env *env, const char *path, uint64_t offset, size_t size,
                       struct errmsg *why);      /* may be NULL */
    void (*pause)(struct env *env, uint64_t ns); /* may be NULL */
    /* Pauses for descriptors_awaited(); may be NULL. */
    void (*await_descriptor)(struct env *env);
    /* For storage/log/page_cache.h; both may be NULL. */
    bool (*matches_cache)(struct env *env, const char *path, uint64_t offset, uint64_t size);
    uint64_t (*dirty_limit)(struct env *env, const char *path);
};

struct file_ops {
    void (*ref)(struct file *f);
    void (*unref)(struct file *f);
    uint64_t (*size)(const struct file *f);
    enum err (*ready)(struct file *f, uint64_t end, struct errmsg *why);
    void (*ready_unallocated)(struct file *f, uint64_t end);
    void (*populate)(struct file *f); /* may be NULL */
    uint64_t (*ready_end)(const struct file *f);
    enum err (*write)(struct file *f, uint64_t offset, const void *p, size_t size,
                      struct errmsg *why);
    enum err (*view)(struct file *f, uint64_t offset, size_t size, struct iobuf **out);
    enum err (*read)(struct file *f, uint64_t offset, void *p, size_t size, size_t *n_read);
    bool (*resident)(struct file *f, uint64_t offset, size_t size);
    enum err (*load)(struct file *f, uint64_t offset, size_t size);
    enum err (*sync)(struct file *f, struct errmsg *why);
    enum err (*sync_from)(struct file *f, uint64_t offset, struct errmsg *why); /* may be NULL */
    void (*sync_begin)(struct file *f);                                         /* may be NULL */
    enum err (*sync_all)(struct file *f, struct errmsg *why);                   /* may be NULL */
    enum err (*sync_until)(struct file *f, uint64_t end, struct errmsg *why);   /* may be NULL */
    enum err (*write_back)(struct file *f, uint64_t offset, uint64_t size,
                           struct errmsg *why); /* may be NULL */
    enum err (*ask_errors)(struct file *f, struct errmsg *why);
    enum err (*make_cells)(struct file *f, uint64_t end, struct errmsg *why);
    enum err (*store)(struct file *f, uint64_t offset, uint64_t value, struct errmsg *why);
    /* If it is NULL, `store` is called twice. */
    enum err (*store_two)(struct file *f, uint64_t offset, uint64_t value, uint64_t next_offset,
                          uint64_t next_value, struct errmsg *why);
    enum err (*trim)(struct file *f, struct errmsg *why);
    enum err (*truncate)(struct file *f, uint64_t size, struct errmsg *why);
    /* For stream_send of the same implementation: a descriptor, or -1 (the simulator's). */
    int (*descriptor)(struct file *f);
    bool (*is_shared)(const struct file *f); /* for descriptors_file_is_shared(); may be NULL */
};

#endif
