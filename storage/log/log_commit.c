/* storage/log/log_commit.c -- a log's part of the journal, and the writing of frames. */
#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/grow.h"
#include "protocol/base/mutant.h"
#include "storage/log/log_internal.h"

/* On a fast disk, more frames than this would cost CPU time and save little latency. */
#define FRAME_GAP_NS UINT64_C(200000)
/* The job may run as a JOB_SYNC, whose other jobs must have their turn. */
#define FRAMES_PER_TURN     64
#define PENDING_EXTENTS_MAX 8

/* Whether the log's next run would begin where its durable bytes end (JN2). */
enum chain {
    CHAIN_BROKEN,
    CHAIN_SYNCING, /* it will, if the sync that is running succeeds */
    CHAIN_WHOLE,
};

/* It belongs to log.lock. The two nodes and `pin` also belong to dir_journal.lock. */
struct log_commit {
    struct log *log;
    struct list_node queue_node, pin_node;
    uint8_t *bytes; /* the copies of all batches from `position` on */
    int64_t segment_base;
    uint32_t position, size;
    uint64_t pin;        /* the oldest frame with bytes that no sync has covered, or 0 */
    uint64_t next_pin;   /* the oldest frame with a run since the last sync began, or 0 */
    uint64_t last_frame; /* the newest frame with a run that is not released, or 0 */
    int leavers;
    enum chain chain;
    bool is_queued; /* it stays set until the frame has taken the log */
    bool wants_release;
};

static struct log_commit *commit_of(struct log *l) REQUIRES(l->lock)
{
    if (l->commit == NULL) {
        l->commit = xcalloc(1, sizeof *l->commit);
        l->commit->log = l;
    }
    return l->commit;
}

static bool is_open(const struct dir_journal *j)
{
    return atomic_load(&j->state) == JOURNAL_OPEN;
}

static void drop_copies(struct log_commit *c)
{
    if (c->size == 0)
        return;
    atomic_fetch_sub(&c->log->dir->journal.pending_bytes, c->size);
    free(c->bytes);
    c->bytes = NULL;
    c->position += c->size;
    c->size = 0;
}

/* If the log is queued, the next frame asks for its sync in place. */
static void break_chain(struct log_commit *c)
{
    drop_copies(c);
    c->chain = CHAIN_BROKEN;
}

static void begin_chain(struct log_commit *c, enum chain chain, const struct segment *s,
                        uint64_t position)
{
    if (c->leavers > 0)
        return;
    c->chain = chain;
    c->segment_base = s->base_offset;
    c->position = (uint32_t)position;
}

/* ---- pins ---- */

/* The caller has a reference to the log, so the one that the list drops is not the last. */
static void set_pin(struct log_commit *c, uint64_t sequence)
{
    struct dir_journal *j = &c->log->dir->journal;

    if (c->pin == sequence)
        return;
    mutex_lock(&j->lock);

    int change = (sequence != 0) - (c->pin != 0);
    struct list_node *before = &j->pins.head;

    if (c->pin != 0)
        list_remove(&c->pin_node);
    c->pin = sequence;
    while (sequence != 0 && before->prev != &j->pins.head &&
           list_entry(before->prev, struct log_commit, pin_node)->pin > sequence)
        before = before->prev;
    if (sequence != 0)
        list_insert_before(before, &c->pin_node);
    j->pin_count += change;
    atomic_fetch_add(&c->log->refs, change);
    mutex_unlock(&j->lock);
}

void log_commit_pin(struct log *l, uint64_t sequence) REQUIRES(l->lock)
{
    struct log_commit *c = commit_of(l);

    if (c->pin == 0)
        set_pin(c, sequence);
    if (c->next_pin == 0)
        c->next_pin = sequence;
    c->last_frame = sequence;
    /* A sync may have covered these bytes already, but only a later one removes the pin. */
    log_mark_dirty(l);
    log_touch(l);
}

void log_commit_unpin(struct log *l) REQUIRES(l->lock)
{
    if (l->commit == NULL)
        return;
    l->commit->next_pin = 0;
    set_pin(l->commit, 0);
}

bool log_commit_is_pinned(const struct log *l)
{
    return l->commit != NULL && l->commit->pin != 0;
}

uint64_t log_commit_oldest_pin(struct dir_journal *j, uint64_t otherwise)
{
    mutex_lock(&j->lock);

    struct list_node *n = list_first(&j->pins);
    uint64_t oldest = n != NULL ? list_entry(n, struct log_commit, pin_node)->pin : otherwise;

    mutex_unlock(&j->lock);
    return oldest;
}

struct log **log_commit_pinning(struct dir_journal *j, uint64_t sequence, size_t *count)
{
    mutex_lock(&j->lock);

    struct log **logs = xcalloc((size_t)j->pin_count + 1, sizeof(struct log *));

    *count = 0;
    list_for_each (n, &j->pins) {
        const struct log_commit *c = list_entry(n, struct log_commit, pin_node);

        if (c->pin >= sequence)
            break;
        logs[(*count)++] = log_ref(c->log);
    }
    mutex_unlock(&j->lock);
    return logs;
}

/* ---- appends and syncs ---- */

static bool has_unsynced_names(const struct log *l) REQUIRES(l->lock)
{
    return (l->directory_dirty && !MUTANT(925)) || l->metadata_dirty;
}

void log_commit_on_append(struct log *l, const struct segment *s, uint64_t position,
                          const struct record_batch *b, const uint8_t *bytes) REQUIRES(l->lock)
{
    struct dir_journal *j = &l->dir->journal;
    size_t size = (size_t)b->size_bytes;
    bool is_awaited = l->config->flush_messages == 1 ||
                      (l->config->syncs_transactions && record_batch_is_transactional(b));
    bool wants_journal = is_awaited && size < j->run_bytes_max;

    if (!wants_journal || !is_open(j)) {
        if (wants_journal)
            atomic_store(&j->is_wanted, true);
        if (l->commit != NULL)
            break_chain(l->commit);
        return;
    }

    struct log_commit *c = commit_of(l);

    if (c->chain == CHAIN_BROKEN && !l->is_dirty && !l->syncing && !s->dirty &&
        l->recovery_point == l->end_offset)
        begin_chain(c, CHAIN_WHOLE, s, position);
    if (MUTANT(925) && c->chain == CHAIN_WHOLE && c->size == 0 && position == 0)
        begin_chain(c, CHAIN_WHOLE, s, position);
    if (c->chain == CHAIN_BROKEN || has_unsynced_names(l) || s->base_offset != c->segment_base ||
        c->size + size >= j->run_bytes_max ||
        atomic_load(&j->pending_bytes) > PENDING_EXTENTS_MAX * j->ring.extent_bytes) {
        break_chain(c);
        return;
    }
    CHECK(position == c->position + c->size); /* JN2 */
    c->bytes = xrealloc(c->bytes, c->size + size);
    memcpy(c->bytes + c->size, bytes, size);
    c->size += (uint32_t)size;
    atomic_fetch_add(&j->pending_bytes, size);
}

void log_commit_begin_sync(struct log *l, bool has_names) REQUIRES(l->lock)
{
    struct log_commit *c = l->commit;
    const struct segment *s = log_active(l);

    if (c == NULL)
        return;
    c->next_pin = 0;
    if (has_names)
        break_chain(c);
    if (c->chain == CHAIN_BROKEN && s != NULL)
        begin_chain(c, MUTANT(924) ? CHAIN_WHOLE : CHAIN_SYNCING, s, s->size_bytes);
}

void log_commit_end_sync(struct log *l, bool is_synced, bool counts) REQUIRES(l->lock)
{
    struct log_commit *c = l->commit;

    if (c == NULL)
        return;
    if (is_synced)
        set_pin(c, c->next_pin);
    if (!counts)
        break_chain(c);
    else if (c->chain == CHAIN_SYNCING)
        c->chain = CHAIN_WHOLE;
}

/* ---- frames ---- */

struct taken {
    struct log *log;    /* with the queue's reference */
    int64_t end_offset; /* of its run, or 0 */
    bool is_released, must_sync;
};

/* Adds the log's run or release to the frame, if that leaves it within its room. */
static void take(struct dir_journal *j, struct taken *t, size_t *size, const size_t rooms[2])
{
    struct log *l = t->log;

    mutex_lock(&l->lock);

    struct log_commit *c = l->commit;
    bool has_run = c->chain == CHAIN_WHOLE && c->size > 0 && log_offline_reason(l) == NULL;
    struct journal_entry e = {.is_release = c->wants_release,
                              .topic = str_from(l->id.topic),
                              .topic_id = l->id.topic_id,
                              .partition = l->id.partition};

    if (has_run) {
        e.segment_base = c->segment_base;
        e.position = c->position;
        e.size = c->size;
        e.batches = c->bytes;
        e.end_offset = l->end_offset;
    }
    CHECK(!has_run || !e.is_release);

    bool fits = (has_run || e.is_release) && *size + journal_entry_size(&e) <= rooms[has_run];

    if (fits) {
        journal_entry_encode(&e, j->frame + *size);
        *size += journal_entry_size(&e);
        t->end_offset = e.end_offset;
        t->is_released = e.is_release;
    }
    if (fits && has_run) {
        drop_copies(c);
        log_commit_pin(l, j->ring.next);
    } else if (has_run) {
        break_chain(c); /* JN7 */
    }
    t->must_sync = c->chain != CHAIN_WHOLE && !e.is_release;
    c->is_queued = c->wants_release = false;
    log_unlock(l);
}

static struct log *pop_queue(struct dir_journal *j)
{
    mutex_lock(&j->lock);

    struct list_node *n = list_pop_front(&j->queue);

    mutex_unlock(&j->lock);
    return n != NULL ? list_entry(n, struct log_commit, queue_node)->log : NULL;
}

static bool write_frame(struct log_dir *d, size_t size, uint64_t tail)
{
    struct dir_journal *j = &d->journal;
    const struct journal_frame frame = {j->generation, j->ring.next, tail, size};
    size_t padded = journal_padded_size(size);
    int extent = j->ring.current;
    uint64_t offset = journal_ring_place(&j->ring, padded);
    struct errmsg why;

    CHECK(j->ring.tail <= tail && tail <= frame.sequence);
    if (size > JOURNAL_FRAME_HEADER_BYTES) {
        j->filled_frame = frame.sequence;
        j->filled_ns = env_now_ns(d->env);
    }
    journal_frame_seal(&frame, j->frame);
    memset(j->frame + size, 0, padded - size);
    if (extent != j->ring.current)
        log_journal_start_upkeep(d);
    atomic_store(&j->write_began_ns, MAX(env_now_ns(d->env), (uint64_t)1));

    int slot = log_dir_io_begin(d);
    enum err e = file_write(j->file, offset, j->frame, padded, &why);

    log_dir_io_end(d, slot);
    atomic_store(&j->write_began_ns, 0);
    if (e != ERR_NONE) {
        log_journal_fail(d, &why);
        return false;
    }
    log_dir_note_progress(d);
    atomic_fetch_add(&j->frame_count, 1);
    j->ring.tail = tail;
    atomic_store(&j->tail, tail);
    return true;
}

static void complete(const struct taken *t, bool is_written)
{
    struct log *l = t->log;
    bool has_moved = is_written && t->end_offset > 0;

    mutex_lock(&l->lock);

    struct log_observer observer = l->observer;

    if (has_moved)
        atomic_store_explicit(&l->committed_offset, t->end_offset, memory_order_release);
    else if (t->end_offset > 0)
        break_chain(l->commit);
    if (is_written && t->is_released)
        l->commit->last_frame = 0;
    log_unlock(l);
    if (has_moved && observer.on_durable != NULL)
        observer.on_durable(observer.ctx, l);
    if (t->must_sync || (t->end_offset > 0 && !is_written))
        l->dir->calls->request_sync(l->dir, l, SYNC_AWAITED);
    log_unref(l);
}

void log_commit_write_frame(struct log_dir *d, bool confirms)
{
    struct dir_journal *j = &d->journal;
    bool may_write = is_open(j) && log_dir_failure(d) == NULL;
    const size_t rooms[2] = {may_write ? journal_ring_room(&j->ring, false) : 0,
                             may_write ? journal_ring_room(&j->ring, true) : 0};
    size_t entry_max = JOURNAL_ENTRY_HEADER_BYTES + LOG_TOPIC_SIZE + j->run_bytes_max;
    size_t size = JOURNAL_FRAME_HEADER_BYTES, count = 0;
    struct taken *taken = NULL;

    for (struct log *l;
         (count == 0 || size + entry_max <= rooms[1]) && (l = pop_queue(j)) != NULL;) {
        taken = grow_by_one(taken, count, sizeof *taken);
        taken[count] = (struct taken){.log = l};
        take(j, &taken[count++], &size, rooms);
    }

    uint64_t tail = MUTANT(926) ? j->ring.next : log_commit_oldest_pin(j, j->ring.next);
    bool is_due =
        size > JOURNAL_FRAME_HEADER_BYTES || (confirms && rooms[0] > 0) ||
        (may_write && rooms[1] < j->ring.extent_bytes &&
         journal_ring_free_count(&j->ring, tail) > journal_ring_free_count(&j->ring, j->ring.tail));
    bool is_written = is_due && write_frame(d, size, tail);

    for (size_t i = 0; i < count; i++)
        complete(&taken[i], is_written);
    free(taken);
}

static void run_commits(struct job *job)
{
    struct log_dir *d = CONTAINER_OF(job, struct log_dir, journal.commit_job);
    struct dir_journal *j = &d->journal;

    for (int i = 0; i < FRAMES_PER_TURN; i++) {
        log_journal_lock_writing(j);

        uint64_t since_ns = elapsed_ns(env_now_ns(d->env), j->filled_ns);

        if (since_ns < FRAME_GAP_NS)
            disk_pause(d->env, FRAME_GAP_NS - since_ns);
        log_commit_write_frame(d, false);
        mutex_unlock(&j->writing);

        mutex_lock(&j->lock);

        bool goes_on = j->is_committing = !list_empty(&j->queue);

        mutex_unlock(&j->lock);
        if (!goes_on) {
            d->calls->unref_manager(d->manager);
            return;
        }
    }
    log_dir_submit(d, JOB_FLUSH, job);
}

/* Returns true if the caller must call start_commits(), once it has released the log's lock. */
static bool enqueue(struct log_commit *c)
{
    struct dir_journal *j = &c->log->dir->journal;

    if (c->is_queued)
        return false;
    c->is_queued = true;
    (void)log_ref(c->log);
    mutex_lock(&j->lock);

    bool starts = !j->is_committing;

    list_push_back(&j->queue, &c->queue_node);
    j->is_committing = true;
    mutex_unlock(&j->lock);
    return starts;
}

static void start_commits(struct log_dir *d)
{
    d->journal.commit_job.work = run_commits;
    d->calls->ref_manager(d->manager);
    log_dir_submit(d, JOB_FLUSH, &d->journal.commit_job);
}

bool log_commit_try(struct log *l)
{
    mutex_lock(&l->lock);

    struct log_dir *d = l->dir;
    struct log_commit *c = l->commit;
    /* S10 asks for a sync of the segments. */
    bool is_taken =
        c != NULL && c->chain == CHAIN_WHOLE && is_open(&d->journal) && !log_cut_is_due(l);
    bool starts = is_taken && c->size > 0 && enqueue(c);

    log_unlock(l);
    if (starts)
        start_commits(d);
    return is_taken;
}

/* ---- leaving ---- */

static bool has_runs(const struct log *l) REQUIRES(l->lock)
{
    return l->commit->last_frame >= atomic_load(&l->dir->journal.tail);
}

/* When this returns, the log is neither queued nor part of a frame in flight. */
static void finish_frames(struct log_dir *d, struct log *l)
{
    log_journal_lock_writing(&d->journal);
    for (;;) {
        mutex_lock(&l->lock);

        bool is_queued = l->dir == d && l->commit->is_queued;

        log_unlock(l);
        if (!is_queued)
            break;
        log_commit_write_frame(d, false);
    }
    mutex_unlock(&d->journal.writing);
}

/* Returns false if the log still pins a frame, or if the journal takes no release. */
static bool release(struct log_dir *d, struct log *l)
{
    mutex_lock(&l->lock);

    struct log_commit *c = l->commit;

    if (MUTANT(922) && c->pin == 0)
        c->last_frame = 0;

    bool asks = c->pin == 0 && has_runs(l);
    bool starts = asks && enqueue(c);

    c->wants_release = c->wants_release || asks;
    log_unlock(l);
    if (starts)
        start_commits(d);
    if (asks)
        finish_frames(d, l);
    mutex_lock(&l->lock);

    bool is_released = !has_runs(l);

    log_unlock(l);
    return is_released;
}

enum err log_commit_leave(struct log *l, struct errmsg *why)
{
    mutex_lock(&l->lock);

    struct log_dir *d = l->dir; /* it can change only once the log has no runs */
    struct log_commit *c = commit_of(l);
    bool is_involved = c->is_queued || c->last_frame != 0;

    c->leavers++;
    break_chain(c);
    log_unlock(l);
    if (!is_involved)
        return ERR_NONE;
    if (log_dir_failure(d) != NULL) {
        errmsg_set(why, "log directory %s is offline", d->path);
        return ERR_KAFKA_STORAGE_ERROR;
    }
    finish_frames(d, l);
    mutex_lock(&l->lock);

    bool is_pinned = c->pin != 0;

    log_unlock(l);
    if (is_pinned)
        log_sync(l);

    enum err e = release(d, l) ? ERR_NONE : log_journal_close(d, why);

    if (e != ERR_NONE)
        return e;
    mutex_lock(&l->lock);
    CHECK(c->pin == 0 && !has_runs(l)); /* JN3 */
    c->last_frame = 0;                  /* another directory's journal has other sequences */
    log_unlock(l);
    return ERR_NONE;
}

void log_commit_return(struct log *l)
{
    mutex_lock(&l->lock);
    CHECK(l->commit->leavers > 0 && l->commit->chain == CHAIN_BROKEN);
    l->commit->leavers--;
    log_unlock(l);
}

void log_commit_forget(struct log *l)
{
    mutex_lock(&l->lock);
    if (l->commit != NULL) {
        l->commit->leavers++;
        break_chain(l->commit);
        log_commit_unpin(l);
    }
    log_unlock(l);
}

void log_commit_free(struct log *l)
{
    if (l->commit != NULL)
        drop_copies(l->commit);
    free(l->commit);
}
