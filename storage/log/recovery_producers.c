/* storage/log/recovery_producers.c -- rebuilds producer state and leader epochs from snapshots and
 * batches, during recovery and while the broker runs. */
#include <stdlib.h>

#include "protocol/base/descriptors.h"
#include "protocol/base/mutant.h"
#include "storage/log/log_aborted.h"
#include "storage/log/log_internal.h"
#include "storage/log/recovery.h"
#include "storage/log/log_locks.h"

static enum err replay_segment(struct replay *p, struct segment *s, struct errmsg *why)
{
    struct completed_transaction ended;
    struct batch_reader reader;
    struct record_batch b;
    struct segment_view v;
    struct batch_position at = {.position = 0};
    enum err e = log_view_segment(p->l, s, &v, why);

    if (e != ERR_NONE)
        return e;
    if (p->from > s->base_offset)
        e = segment_locate(&v, p->from, 0, &at);

    /* What a damaged header says of a producer would make a new record look like a duplicate. */
    bool known = p->producers == NULL || checked_covers(&s->checked, at.position, v.size_bytes);
    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);

    mutex_lock(&p->l->lock);
    int32_t writable_epoch = p->l->link.writable_epoch;

    log_unlock(p->l);
    batch_reader_init(&reader, v.file, at.position, v.size_bytes, buffer, BATCH_READER_LARGE);
    while (e == ERR_NONE && (e = batch_reader_next(&reader, !known, &b, why)) == ERR_NONE) {
        if (record_batch_last_offset(&b) >= p->until)
            break;
        if (p->epochs && b.partition_leader_epoch > leader_epochs_latest(&p->found))
            leader_epochs_assign(&p->found, b.partition_leader_epoch, b.base_offset);
        if (p->producers == NULL || b.base_offset < p->from || MUTANT(112))
            continue;
        producer_state_enter_epoch(p->producers, b.partition_leader_epoch, writable_epoch);
        if (!producer_state_update(p->producers, &b, &ended) || !ended.aborted || !p->aborted)
            continue;
        mutex_lock(&p->l->lock);
        if (s->aborted == NULL)
            s->aborted = xcalloc(1, sizeof *s->aborted);
        if (s->aborted->count == 0 ||
            s->aborted->v[s->aborted->count - 1].last_offset < ended.last_offset)
            txn_index_append(s->aborted, &ended);
        log_unlock(p->l);
    }
    free(buffer);
    segment_view_drop(&v);
    log_descriptors_close(p->l, s);
    if (e == ERR_CORRUPT) {
        struct errmsg what = *why;

        errmsg_set(why, "%020lld.log: %s", (long long)s->base_offset, what.text);
    }
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

enum err log_replay(struct replay *p, struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (int i = 0; i < p->l->segment_count && e == ERR_NONE; i++) {
        struct segment *s = p->l->segments[i];

        if (s->base_offset < p->until && s->next_offset > p->from && s->size_bytes > 0)
            e = replay_segment(p, s, why);
    }
    return e;
}

/* Where the records begin that are left: a snapshot below it lacks what was deleted in between. */
static int64_t first_record(const struct log *l, int64_t end)
{
    return l->segment_count > 0 ? MIN(l->segments[0]->base_offset, end) : end;
}

/* Loads the youngest sound snapshot that the records up to `end` continue; *offset is where the
 * replay begins. It returns ERR_NOT_FOUND if there is none. If only a snapshot that cannot be read
 * has the producers of deleted segments, it returns ERR_IO, so that they are not forgotten (P5). */
static enum err load_snapshot(struct log *l, struct producer_state *into, const struct folder *f,
                              int64_t end, int64_t *offset, struct errmsg *failure)
{
    char path[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE];
    bool has_damage = false, has_read_error = false;

    *offset = first_record(l, end);
    for (int i = f->snapshot_count - 1; i >= 0 && f->snapshots[i] >= first_record(l, end); i--) {
        struct errmsg why = {""};
        uint8_t *p;
        size_t size;
        enum err e;

        if (f->snapshots[i] > end)
            continue;
        segment_file_name(f->snapshots[i], ".snapshot", name);
        log_path(l, name, path);
        do { /* without this snapshot, producers of deleted segments might be forgotten (P5) */
            e = file_slurp(l->env, path, SMALL_FILE_BYTES_MAX, &p, &size, &why);
        } while (descriptors_awaited(l->env, e));
        if (e == ERR_IO) {
            has_read_error = true;
            *failure = why;
        }
        if (e != ERR_NONE)
            continue;

        bool sound = producer_state_decode(into, p, size, &why) == ERR_NONE;

        free(p);
        if (sound) {
            *offset = f->snapshots[i];
            return ERR_NONE;
        }
        log_warn(l->logger, "storage",
                 "%s: %s; the producer state is rebuilt without this snapshot", path, why.text);
        log_discard_file(l, f->snapshots[i], ".snapshot");
        has_damage = true;
    }
    if (has_damage && *offset > 0)
        atomic_store(&l->has_lost_snapshot, true);
    producer_state_clear(into);
    return has_read_error && *offset > 0 ? ERR_IO : ERR_NOT_FOUND;
}

/* Whether the log has nothing that tells of who wrote before it began. */
static bool knows_nothing(const struct log *l)
{
    int64_t start = log_start_offset(l);

    return start > 0 && start == log_end_offset(l) &&
           (l->segment_count == 0 || l->segments[0]->base_offset == start);
}

/* One of another history would say what is not so once this log has grown beyond it: a retry would
 * be taken for stored. So before anything is appended none can come back. */
static enum err forget_snapshots(struct log *l, struct errmsg *why)
{
    mutex_lock(&l->lock);
    bool gone = l->snapshot_gone;

    l->snapshot_gone = false;
    log_unlock(l);
    return gone ? log_sync_folder(l, why) : ERR_NONE;
}

/* The process may know a later state than the files do. */
static void load_remembered(struct log *l, struct producer_state *into, int64_t *offset)
{
    struct errmsg ignored;

    for (int i = 0; l->remembered != NULL && i < 2; i++) {
        const struct producers_then *t = &l->remembered->states[i];

        if (t->bytes == NULL || t->offset <= *offset)
            continue;
        CHECK(producer_state_decode(into, t->bytes, t->size, &ignored) == ERR_NONE);
        *offset = t->offset;
    }
}

/* Takes the aborted transactions below the snapshot at `offset` from the .txnindex files, and
 * replays the segments whose files do not hold what the snapshot says (S15). */
static enum err recover_aborted(struct log *l, const struct folder *f,
                                const struct producer_state *snapshot, int64_t offset,
                                struct aborted_files *files, struct errmsg *why)
{
    struct producer_state state;
    struct replay p = {.l = l, .producers = &state, .aborted = true};
    enum err e = log_aborted_load(l, snapshot, offset, files, why);

    if (e != ERR_NONE || files->rebuild_from >= files->rebuild_until)
        return e;
    producer_state_init(&state, env_random_u64(l->env));
    e = load_snapshot(l, &state, f, files->rebuild_from, &p.from, why);
    p.until = files->rebuild_until;
    if (e != ERR_IO)
        e = log_replay(&p, why);
    producer_state_deinit(&state);
    return e;
}

/* Beside the state that readers ask for the open transactions, and then in its place. `files` is
 * NULL if the segments have their aborted transactions already. */
static enum err load_producers(struct log *l, struct aborted_files *files, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct folder f;
    struct producer_state state, old;
    struct replay p = {.l = l, .producers = &state, .aborted = true, .until = INT64_MAX};
    int64_t end = log_end_offset(l);
    enum err e;

    log_path(l, "", path);
    do {
        e = folder_read(l->env, path, &f, why);
    } while (log_descriptors_awaited(l, e));
    if (e != ERR_NONE)
        return e;
    /* One that stays would be believed once the log has grown beyond it. */
    for (int i = 0; i < f.snapshot_count && e == ERR_NONE; i++) {
        if (f.snapshots[i] > end || f.snapshots[i] < first_record(l, end))
            e = log_remove_snapshot(l, f.snapshots[i], why);
    }
    if (e != ERR_NONE) {
        folder_deinit(&f);
        return e;
    }
    producer_state_init(&state, env_random_u64(l->env));

    const enum err loading = load_snapshot(l, &state, &f, end, &p.from, why);
    bool told = loading == ERR_NONE;

    if (loading == ERR_IO)
        e = loading;
    else if (files != NULL)
        e = recover_aborted(l, &f, &state, p.from, files, why);
    mutex_lock(&l->lock);
    if (files != NULL && told && l->segment_count > 0 && p.from > log_active(l)->base_offset)
        l->stray_snapshot = p.from; /* RP2 */
    l->wants_producers = !told && knows_nothing(l);
    atomic_store(&l->lacks_producers, atomic_load(&l->has_lost_snapshot));
    load_remembered(l, &state, &p.from);
    log_unlock(l);
    folder_deinit(&f);
    if (e == ERR_NONE)
        e = log_replay(&p, why);
    mutex_lock(&l->lock);

    int64_t unix_ms = env_unix_ms(l->env);

    producer_state_loaded(&state, env_now_ns(l->env), unix_ms,
                          l->config->producer_id_expiration_ms);
    if (log_has_own_producers(l) || state.made || state.skip_end > 0 || state.leader_epoch > 0 ||
        state.ended_count > 0 || state.index_sum_count > 0) {
        old = *l->producers;
        *log_own_producers(l) = state;
    } else {
        old = state; /* it is empty */
    }
    l->rebuilt_offset = end;
    l->transaction_end = MAX((int64_t)l->transaction_end, producer_state_open_end(l->producers));
    log_unlock(l);
    producer_state_deinit(&old);
    return e == ERR_NONE ? forget_snapshots(l, why) : e;
}

enum err log_reload_producers(struct log *l, struct errmsg *why)
{
    return load_producers(l, NULL, why);
}

enum err log_recover_producers(struct log *l, struct errmsg *why)
{
    struct aborted_files files = {.v = NULL};
    enum err e = load_producers(l, &files, why);

    if (e == ERR_NONE)
        e = log_aborted_correct(l, &files, why);
    aborted_files_deinit(&files);
    return e;
}

bool log_lacks_producers(const struct log *l)
{
    return atomic_load_explicit(&l->lacks_producers, memory_order_relaxed);
}

void log_add_producers(struct log *l, const uint8_t *producers, size_t size)
{
    struct producer_state told;
    struct errmsg why = {""};

    producer_state_init(&told, env_random_u64(l->env));
    if (producer_state_decode(&told, producers, size, &why) != ERR_NONE)
        log_warn(l->logger, "storage", "%s-%d: the leader's producer state is ignored: %s",
                 log_identity(l)->topic, log_identity(l)->partition, why.text);
    mutex_lock(&l->lock);
    producer_state_add_unknown(log_own_producers(l), &told);
    atomic_store(&l->lacks_producers, false);
    log_unlock(l);
    producer_state_deinit(&told);
}

/* After a failed sync, the page cache may keep the file as clean, and a later sync would prove
 * nothing (S3). So its bytes are first written again, in place, which does no harm to a durable
 * copy. A full disk may refuse that, and retention must still be able to free it. */
static enum err sync_snapshot_file(struct log *l, const char *path, const uint8_t *bytes,
                                   size_t size, struct errmsg *why)
{
    struct file *f;
    enum err e = file_open(l->env, path, 0, &f, why);

    if (e != ERR_NONE)
        return e;
    e = MUTANT(906) ? ERR_NONE : file_write(f, 0, bytes, size, why);
    if (e == ERR_NONE || e == ERR_NO_SPACE) {
        bool paused = log_pause_upkeep(l);

        e = file_sync(f, why);
        log_resume_upkeep(l, paused);
    }
    file_unref(f);
    return e;
}

enum err log_sync_snapshot(struct log *l, int64_t offset, bool *sound, struct errmsg *why)
{
    char path[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE];
    struct producer_state state;
    struct errmsg ignored;
    uint8_t *p;
    size_t size;

    segment_file_name(offset, ".snapshot", name);
    log_path(l, name, path);
    *sound = false;

    enum err e = file_slurp(l->env, path, SMALL_FILE_BYTES_MAX, &p, &size, why);

    if (e == ERR_NO_DESCRIPTORS)
        return e;
    if (e != ERR_NONE) /* it is a hint: what cannot be read is made anew */
        return ERR_NONE;
    producer_state_init(&state, 0);
    *sound = producer_state_decode(&state, p, size, &ignored) == ERR_NONE;
    producer_state_deinit(&state);
    e = *sound ? sync_snapshot_file(l, path, p, size, why) : ERR_NONE;
    free(p);
    return e;
}

enum err log_replay_producers(struct log *l, int64_t offset, struct producer_state *into,
                              struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct folder f;
    struct replay p = {.l = l, .producers = into, .until = offset};

    log_path(l, "", path);

    enum err e = folder_read(l->env, path, &f, why);

    if (e != ERR_NONE)
        return e;
    e = load_snapshot(l, into, &f, offset, &p.from, why);
    folder_deinit(&f);
    return e == ERR_IO ? e : log_replay(&p, why);
}

/* The snapshot at `offset` as the log says: from the one before it, and the segments up to there.
 */
static enum err remake_snapshot(struct log *l, int64_t offset, struct errmsg *why)
{
    struct producer_state state;

    producer_state_init(&state, env_random_u64(l->env));

    enum err e = log_replay_producers(l, offset, &state, why);

    if (e == ERR_NONE) {
        size_t size;
        uint8_t *bytes = producer_state_encode(&state, &size);

        e = log_write_snapshot(l, offset, bytes, size, why);
        free(bytes);
    }
    producer_state_deinit(&state);
    return e;
}

enum err log_keep_producers(struct log *l, int64_t offset, struct errmsg *why)
{
    bool sound;

    log_write_deferred_snapshot(l);

    enum err e = log_sync_snapshot(l, offset, &sound, why);

    if (e != ERR_NONE || sound)
        return e;
    e = remake_snapshot(l, offset, why);
    if (e == ERR_NONE)
        e = log_sync_snapshot(l, offset, &sound, why);
    if (e == ERR_NONE && !sound) {
        errmsg_set(why,
                   "%020lld.snapshot: the file does not contain the bytes that were written to it",
                   (long long)offset);
        e = ERR_IO;
    }
    return e;
}
