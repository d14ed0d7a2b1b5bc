/* raft-meta/libraft/raft_space.c -- see raft_space.h. */
#include "raft-meta/libraft/raft_space.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft-meta/libraft/raft_no_space.h"
#include "raft-meta/libraft/raft_snapshot_policy.h"
#include "protocol/base/reserve_file.h"
#include "protocol/base/elapsed.h"

#define PATH_BYTES_MAX   4096
#define ENTRY_ROOM_BYTES (8u << 20) /* the largest entry, which gets a segment of its own size */
#define LAST_BYTES       (4u << 20) /* the three open segments of raft_uv, and small files */
#define CONTROL_BYTES    (8u << 20) /* kept for what makes room: deletions, fencing */

/* With this much free space shown, a write that fails has met a quota. */
#define SHOWN_BYTES_MIN (64u << 20)
/* Under a quota, an entry that does not fit waits, so less is kept for the largest one. */
#define QUOTA_CREDIT_BYTES (10u << 20)
#define QUOTA_SPARE_BYTES  (2u << 20) /* what a new ballast must leave */
#define PROBE_PAUSE_NS     UINT64_C(100000000)
#define PROBE_PAUSE_FACTOR 10 /* times the duration of the probe, which takes all that is left */
#define PAUSES_MAX         1000

struct raft_space {
    struct env *env;
    struct logger *logger;
    char dir[PATH_BYTES_MAX], path[PATH_BYTES_MAX];
    uint64_t ballast_bytes;
    uint64_t free_bytes;             /* as of the last look */
    _Atomic uint64_t *reserve_bytes; /* NULL: the records have no reserve to keep for the quorum */
    size_t snapshot_bytes;           /* as of the last check */
    bool has_ballast, reserving, closing, was_low, has_refused;
    bool will_be_low;    /* at the next check, although that releases the ballast */
    bool is_under_quota; /* changes only while no job runs */
    /* What the last two probes found. The larger counts, because the log directory probes too. */
    uint64_t quota_bytes[2];
    uint64_t probed_bytes, job_began_ns, next_job_ns;
    enum err error;
    struct job job;
};

/* Below this, only control commands and deletions are written. */
static uint64_t needed_bytes(size_t entry_bytes, size_t snapshot_bytes)
{
    return ENTRY_ROOM_BYTES + LAST_BYTES + CONTROL_BYTES + 2 * (uint64_t)snapshot_bytes +
           2 * (uint64_t)entry_bytes;
}

/* With this much free, the log can go through its whole cycle of growth and snapshots without
 * falling below needed_bytes(). Two snapshots are kept, and both may still be smaller than the
 * next ones. The space of a missing ballast is kept free too. */
static void publish_reserve(const struct raft_space *s)
{
    uint64_t snapshot = s->snapshot_bytes;

    if (s->reserve_bytes != NULL)
        atomic_store(s->reserve_bytes, needed_bytes(0, s->snapshot_bytes) + 2 * snapshot +
                                           snapshot_policy_log_bytes_max(snapshot) +
                                           (s->has_ballast ? 0 : s->ballast_bytes));
}

/* ---- the ballast ---- */

static bool ballast_exists(struct raft_space *s)
{
    struct errmsg why;
    struct file *f;

    if (file_open(s->env, s->path, FILE_READ_ONLY, &f, &why) != ERR_NONE)
        return false;
    file_unref(f);
    return true;
}

/* Room beyond the end of an empty file: nothing has to be written for it. What has the name is
 * whole, also after a power failure. */
static void work_reserve(struct job *j)
{
    struct raft_space *s = CONTAINER_OF(j, struct raft_space, job);
    char temporary[PATH_BYTES_MAX + 8];
    struct file *f = NULL;
    struct errmsg why;

    (void)snprintf(temporary, sizeof temporary, "%s.tmp", s->path);
    s->probed_bytes = s->ballast_bytes;
    if (s->is_under_quota) {
        uint64_t wanted = s->ballast_bytes + QUOTA_SPARE_BYTES;

        s->probed_bytes = reserve_file_probe(s->env, temporary, wanted);
        s->error = ERR_NO_SPACE;
        if (s->probed_bytes < wanted)
            return;
    }
    s->error = file_open(s->env, temporary, FILE_CREATE | FILE_RESERVING, &f, &why);
    if (s->error == ERR_NONE) {
        s->error = file_ready(f, s->ballast_bytes, &why);
        if (s->error == ERR_NONE)
            s->error = file_sync(f, &why);
        file_unref(f);
    }
    if (s->error == ERR_NONE)
        s->error = disk_rename(s->env, temporary, s->path, &why);
    if (s->error != ERR_NONE)
        (void)!disk_unlink(s->env, temporary, &why);
}

static void on_reserved(struct job *j)
{
    struct raft_space *s = CONTAINER_OF(j, struct raft_space, job);
    uint64_t now_ns = env_now_ns(s->env);

    s->reserving = false;
    s->is_under_quota = s->error == ERR_NO_SPACE;
    s->quota_bytes[1] = s->quota_bytes[0];
    s->quota_bytes[0] = s->probed_bytes;
    s->next_job_ns = !s->is_under_quota
                         ? 0
                         : now_ns + MAX(PROBE_PAUSE_NS,
                                        PROBE_PAUSE_FACTOR * elapsed_ns(now_ns, s->job_began_ns));
    s->has_ballast = s->error == ERR_NONE;
    if (s->closing)
        free(s);
    else
        publish_reserve(s);
}

static void reserve_ballast(struct raft_space *s)
{
    s->reserving = true;
    s->job_began_ns = env_now_ns(s->env);
    env_pool_submit(s->env, JOB_LONG, &s->job);
}

struct raft_space *raft_space_new(struct env *env, struct loop *loop, struct logger *logger,
                                  const char *dir, int64_t ballast_bytes)
{
    struct raft_space *s = xcalloc(1, sizeof *s);

    s->env = env;
    s->logger = logger;
    s->ballast_bytes = ballast_bytes > 0 ? (uint64_t)ballast_bytes : 0;
    (void)snprintf(s->dir, sizeof s->dir, "%s", dir);
    (void)snprintf(s->path, sizeof s->path, "%s/fluxmq-raft.ballast", dir);
    s->job = (struct job){.work = work_reserve, .done = on_reserved, .report_to = loop};
    s->has_ballast = ballast_exists(s);
    if (s->ballast_bytes > 0 && !s->has_ballast)
        reserve_ballast(s);
    return s;
}

void raft_space_publish_to(struct raft_space *s, _Atomic uint64_t *reserve_bytes)
{
    s->reserve_bytes = reserve_bytes;
    publish_reserve(s);
}

void raft_space_free(struct raft_space *s)
{
    s->closing = true;
    if (!s->reserving)
        free(s);
}

/* ---- judging ---- */

static bool look(struct raft_space *s)
{
    struct disk_space d;
    struct errmsg why;
    enum err e = disk_space(s->env, s->has_ballast ? s->path : s->dir, &d, &why);

    if (e == ERR_NOT_FOUND && s->has_ballast) {
        log_warn(s->logger, "raft",
                 "the disk of %s refused a write, perhaps for a quota: released the reserve file "
                 "of %" PRIu64 " bytes",
                 s->dir, s->ballast_bytes);
        s->has_ballast = false;
        s->is_under_quota = true;
        s->quota_bytes[0] = s->ballast_bytes;
        publish_reserve(s);
        e = disk_space(s->env, s->dir, &d, &why);
    }
    if (e != ERR_NONE)
        return false;
    s->free_bytes = d.free_bytes;
    return true;
}

static void release_ballast(struct raft_space *s)
{
    struct errmsg why;

    if (!s->has_ballast)
        return;
    s->has_ballast = false;
    publish_reserve(s); /* first, or records could take the bytes that become free */
    if (disk_unlink(s->env, s->path, &why) == ERR_NONE)
        log_warn(s->logger, "raft",
                 "the disk of %s is nearly full: released the reserve file of %" PRIu64 " bytes",
                 s->dir, s->ballast_bytes);
    (void)look(s);
}

static void note_low(struct raft_space *s, bool low)
{
    if (low && !s->was_low && s->is_under_quota)
        log_error(s->logger, "raft",
                  "the disk of %s is full, or its quota is used up: metadata changes are refused "
                  "until you free space or raise the quota",
                  s->dir);
    else if (low && !s->was_low)
        log_error(s->logger, "raft",
                  "the disk of %s is full (%" PRIu64
                  " bytes free): metadata changes are refused until you free space. Deleting "
                  "topics and changing their retention still work while 12 MiB are free",
                  s->dir, s->free_bytes);
    if (!low && s->was_low)
        log_info(s->logger, "raft",
                 "the disk of %s has enough free space for metadata changes again", s->dir);
    s->was_low = low;
    s->will_be_low = false;
}

/* The log directory releases its own reserve file only at its next tick. Until then that space
 * counts as free, because an entry that does not fit waits. */
static void count_reserve_of_logs(struct raft_space *s)
{
    char path[PATH_BYTES_MAX + sizeof FILE_RESERVE];
    struct disk_space d;
    struct errmsg ignored;

    (void)snprintf(path, sizeof path, "%s/" FILE_RESERVE, s->dir);
    if (disk_space(s->env, path, &d, &ignored) == ERR_NONE)
        s->quota_bytes[0] = MAX(s->quota_bytes[0], s->ballast_bytes);
}

enum raft_room raft_space_check(struct raft_space *s, size_t entry_bytes, size_t snapshot_bytes)
{
    uint64_t need = needed_bytes(entry_bytes, snapshot_bytes);

    s->snapshot_bytes = snapshot_bytes;
    publish_reserve(s);
    /* The disk is asked each time, about 2 us: others fill it within milliseconds. */
    if (!look(s))
        return ROOM_ENOUGH; /* what cannot be asked is found out by writing */
    if (s->free_bytes < need)
        release_ballast(s);
    if (!s->has_ballast && s->ballast_bytes > 0 && s->free_bytes > need + 4 * s->ballast_bytes) {
        if (!s->reserving && env_now_ns(s->env) >= s->next_job_ns)
            reserve_ballast(s);
        if (s->is_under_quota) {
            count_reserve_of_logs(s);
            s->free_bytes = MAX(s->quota_bytes[0], s->quota_bytes[1]) + QUOTA_CREDIT_BYTES;
        }
    }
    note_low(s, s->free_bytes < need);
    if (s->free_bytes >= need)
        return ROOM_ENOUGH;
    /* Any entry may need the next segment, which is made whole. */
    return s->free_bytes >= ENTRY_ROOM_BYTES + LAST_BYTES + 2 * entry_bytes ? ROOM_RESERVED
                                                                            : ROOM_NONE;
}

bool raft_space_fits_snapshot(struct raft_space *s, size_t snapshot_bytes)
{
    return raft_space_check(s, 0, snapshot_bytes) == ROOM_ENOUGH ||
           s->free_bytes >= ENTRY_ROOM_BYTES + LAST_BYTES + 2 * (uint64_t)snapshot_bytes;
}

void raft_space_renew(struct raft_space *s, size_t snapshot_bytes)
{
    /* A waiting write may have deleted the ballast, and no further entry may come. An idle node
     * keeps its ballast on a full disk, because another program could take that space too. */
    s->will_be_low = s->has_ballast && look(s) &&
                     s->free_bytes + s->ballast_bytes < needed_bytes(0, snapshot_bytes);
    if (s->was_low || (s->ballast_bytes > 0 && !s->has_ballast))
        (void)raft_space_check(s, 0, snapshot_bytes);
}

bool raft_space_is_busy(const struct raft_space *s)
{
    return s->reserving;
}

void raft_space_note_refusal(struct raft_space *s)
{
    s->has_refused = true;
}

bool raft_space_take_refusal(struct raft_space *s)
{
    bool has_refused = s->has_refused;

    s->has_refused = false;
    return has_refused;
}

bool raft_space_is_low(const struct raft_space *s)
{
    return s->was_low || s->will_be_low;
}

bool raft_space_is_under_quota(const struct raft_space *s)
{
    return s->is_under_quota;
}

bool raft_space_awaited(struct env *env, const char *raft_dir, enum err e, unsigned *pauses)
{
    char ballast[PATH_BYTES_MAX];
    struct disk_space d;
    struct errmsg ignored;

    if (e != ERR_NO_SPACE || ++*pauses > PAUSES_MAX ||
        disk_space(env, raft_dir, &d, &ignored) != ERR_NONE || d.free_bytes < SHOWN_BYTES_MIN)
        return false;
    (void)snprintf(ballast, sizeof ballast, "%s.ballast", raft_dir);
    if (*pauses % RAFT_SPACE_PAUSES_PER_RELEASE != 0 || !reserve_file_remove(env, ballast))
        disk_pause(env, ns_of_ms(RAFT_SPACE_PAUSE_MS));
    return true;
}
