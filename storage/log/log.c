#include "storage/log/log.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_stamp.h"
#include "storage/log/log_txn.h"

/* ---- life ---- */

const struct producer_state log_no_producers = {.made = false};

void log_allocate_producers(struct log *l)
{
    struct producer_state *s = xmalloc(sizeof *s);

    producer_state_init(s, env_random_u64(l->env));
    l->producers = s;
}

struct log *log_new(struct log_dir *dir, const struct log_identity *id,
                    const struct log_config *config)
{
    size_t topic_size = strlen(id->topic) + 1;
    struct log *l = xcalloc(1, MAX(offsetof(struct log, topic) + topic_size, sizeof *l));

    l->refs = 1;
    l->env = dir->env;
    l->logger = dir->logger;
    l->dir = dir;
    l->id = *id;
    l->id.topic = memcpy(l->topic, id->topic, topic_size);
    l->segments = &l->only_segment;
    l->segment_capacity = 1;
    l->stray_snapshot = -1;
    log_cleaning_init(&l->cleaning);
    l->checkpointed_high_watermark = l->reached = -1;
    l->synced_at_start = INT64_MAX; /* a clean stop: all of it */
    l->written_max = INT64_MAX;     /* by the life before, for all we know */
    l->written_high_watermark = l->cut_soon = INT64_MAX;
    mutex_init(&l->sync_lock, dir->env);
    mutex_init(&l->upkeep, dir->env);
    mutex_init(&l->naming, dir->env);
    mutex_init(&l->storing_cleaned, dir->env);
    mutex_init(&l->structure, dir->env);
    mutex_init(&l->opening, dir->env);
    mutex_init(&l->writing, dir->env);
    mutex_init(&l->lock, dir->env);
    list_init(&l->waiters);
    l->producers = &log_no_producers;
    log_configure(l, config);
    dir->calls->ref_manager(dir->manager);
    return l;
}

struct log *log_ref(struct log *l)
{
    atomic_fetch_add_explicit(&l->refs, 1, memory_order_relaxed);
    return l;
}

void log_unref(struct log *l)
{
    if (atomic_fetch_sub_explicit(&l->refs, 1, memory_order_acq_rel) != 1)
        return;
    CHECK(list_empty(&l->waiters));
    for (int i = 0; i < l->segment_count; i++)
        segment_unref(l->segments[i]);
    if (l->segments != &l->only_segment)
        free(l->segments);
    leader_epochs_deinit(&l->epochs);
    if (log_has_own_producers(l)) {
        producer_state_deinit(log_own_producers(l));
        free(log_own_producers(l));
    }
    free(l->hints);
    log_commit_free(l);
    if (l->deferred_snapshot != NULL)
        free(l->deferred_snapshot->bytes);
    free(l->deferred_snapshot);
    log_forget_producers(l, -1);
    free(l->remembered);
    free(l->keep);
    log_age_free(l);
    for (int i = 0; i < l->older_cut_count; i++)
        free(l->older_cuts[i]);
    free(l->older_cuts);
    log_cleaning_deinit(&l->cleaning);
    (void)log_configs_exchange(&l->dir->shared->configs, l->config, NULL);
    free((char *)(uintptr_t)l->offline);
    mutex_deinit(&l->lock);
    mutex_deinit(&l->writing);
    mutex_deinit(&l->opening);
    mutex_deinit(&l->structure);
    mutex_deinit(&l->storing_cleaned);
    mutex_deinit(&l->naming);
    mutex_deinit(&l->upkeep);
    mutex_deinit(&l->sync_lock);
    l->dir->calls->unref_manager(l->dir->manager);
    free(l);
}

const struct log_identity *log_identity(const struct log *l)
{
    return &l->id;
}

struct log_dir *log_directory(const struct log *l)
{
    return l->dir;
}

void log_path(const struct log *l, const char *name, char out[LOG_PATH_MAX])
{
    char folder[288];

    log_name(l, folder);
    /* The directory's own length was checked at start. */
    CHECK(strlen(l->dir->path) + 1 + strlen(folder) + 1 + strlen(name) < LOG_PATH_MAX);
    out = stpcpy(stpcpy(stpcpy(out, l->dir->path), "/"), folder);
    if (name[0] != '\0')
        (void)stpcpy(stpcpy(out, "/"), name);
}

struct folder_path log_folder(const struct log *l)
{
    struct folder_path path;

    log_path(l, "", path.text);
    return path;
}

/* A start needs several names for each partition, and snprintf() is slow. */
void log_identity_name(const struct log_identity *id, char out[288])
{
    char digits[12] = "", *first = digits + sizeof digits - 1;
    uint32_t left = (uint32_t)id->partition;

    CHECK(strlen(id->topic) < LOG_TOPIC_SIZE);
    do {
        *--first = (char)('0' + left % 10);
        left /= 10;
    } while (left > 0);
    *--first = '-';
    (void)stpcpy(stpcpy(out, id->topic), first);
}

void log_name(const struct log *l, char out[288])
{
    log_identity_name(&l->id, out);
}

void log_configure(struct log *l, const struct log_config *config)
{
    mutex_lock(&l->lock);

    /* Each upload configures a tiered log. If each drew a jitter, the greatest would decide. */
    bool keeps_jitter = config->is_tiered && l->config != NULL &&
                        l->config->segment_jitter_ms == config->segment_jitter_ms &&
                        l->config->segment_ms == config->segment_ms;

    l->config = log_configs_exchange(&l->dir->shared->configs, l->config, config);

    /* Logs that began together do not roll together; something is left of segment.ms. */
    int64_t jitter_ms = MIN(config->segment_jitter_ms, config->segment_ms);

    if (!keeps_jitter)
        l->roll_jitter_ms =
            jitter_ms > 0 ? (int64_t)(env_random_u64(l->env) % (uint64_t)jitter_ms) : 0;
    log_unlock(l);
}

void log_observe(struct log *l, const struct log_observer *o)
{
    mutex_lock(&l->lock);
    l->observer = *o;
    log_unlock(l);
}

/* ---- offline, work, activity ---- */

void log_set_offline(struct log *l, const char *fmt, ...)
{
    char reason[512], name[288];
    const char *none = NULL;
    va_list args;

    va_start(args, fmt);
    (void)vsnprintf(reason, sizeof reason, fmt, args);
    va_end(args);

    char *copy = xstrdup(reason);

    if (!atomic_compare_exchange_strong(&l->offline, &none, copy)) {
        free(copy);
        return;
    }
    log_name(l, name);
    log_error(l->logger, "storage", "%s is offline: %s", name, reason);
}

const char *log_offline_reason(const struct log *l)
{
    const char *own = atomic_load(&l->offline);

    return own != NULL ? own : log_dir_failure(l->dir);
}

void log_want(struct log *l, unsigned work)
{
    l->work |= work;
}

void log_kick(struct log *l)
{
    mutex_lock(&l->lock);
    if (atomic_load_explicit(&l->offline, memory_order_relaxed) != NULL && !l->closed &&
        !list_empty(&l->waiters))
        l->work |= LOG_WORK_ROOM; /* they must hear of it */

    bool submit = l->work != 0 && !l->working;
    bool write_back = l->write_back.wants_job;

    if (submit)
        l->working = true;
    l->write_back.wants_job = false;
    log_unlock(l);
    if (write_back)
        log_write_back_start(l->dir);
    if (submit)
        log_submit_work(l);
}

void log_touch(struct log *l)
{
    atomic_store_explicit(&l->active, true, memory_order_relaxed);
    if (l->in_active || l->closed)
        return;
    l->in_active = true;
    (void)log_ref(l);
    mutex_lock(&l->dir->lock);
    list_push_back(&l->dir->active, &l->active_node);
    mutex_unlock(&l->dir->lock);
}

/* ---- segments ---- */

void log_push_segment(struct log *l, struct segment *s)
{
    if (l->segment_count == l->segment_capacity) {
        bool is_embedded = l->segments == &l->only_segment;

        l->segment_capacity *= 2;
        l->segments = xrealloc(is_embedded ? NULL : l->segments,
                               (size_t)l->segment_capacity * sizeof *l->segments);
        if (is_embedded)
            l->segments[0] = l->only_segment;
    }
    l->segments[l->segment_count++] = s;
}

int log_find_segment(const struct log *l, int64_t offset)
{
    int low = 0, high = l->segment_count; /* the first that ends behind `offset` */

    while (low < high) {
        int middle = low + (high - low) / 2;

        if (l->segments[middle]->next_offset > offset)
            high = middle;
        else
            low = middle + 1;
    }
    /* Kafka's cleaner can leave a segment empty. The next record then lies in a later one. */
    while (low + 1 < l->segment_count && l->segments[low]->size_bytes == 0)
        low++;
    return low;
}

/* ---- hints ---- */

#define HINTS_FIRST_DIVISOR 8

static void grow_hints(struct log *l)
{
    struct position_hints *old = l->hints;
    unsigned divisor = old == NULL ? HINTS_FIRST_DIVISOR : 1;
    unsigned appended = HINTS_APPENDED / divisor, read = HINTS_READ / divisor;
    struct position_hints *h = xcalloc(1, sizeof *h + (appended + read) * sizeof h->slots[0]);

    h->appended_count = appended;
    h->read_count = read;
    for (unsigned i = 0; i < appended + read; i++)
        h->slots[i].offset = -1;
    for (; old != NULL && h->appended_next < old->appended_next; h->appended_next++)
        h->slots[h->appended_next] = old->slots[h->appended_next];
    for (; old != NULL && h->read_next < old->read_next; h->read_next++)
        h->slots[appended + h->read_next] = old->slots[old->appended_count + h->read_next];
    free(old);
    l->hints = h;
}

static void hint_appended(struct log *l, int64_t offset, int64_t segment_base, uint64_t position)
{
    struct position_hints *h = l->hints;

    if (h == NULL || (h->appended_count < HINTS_APPENDED && h->appended_next == h->appended_count))
        grow_hints(l);
    h = l->hints;
    h->slots[h->appended_next++ % HINTS_APPENDED] =
        (struct position_hint){offset, segment_base, position};
}

static void hint_read(struct log *l, int64_t offset, int64_t segment_base, uint64_t position)
{
    struct position_hints *h = l->hints;

    if (h == NULL)
        return;
    for (unsigned i = 1; i <= h->read_count; i++) { /* the newest first */
        if (h->slots[h->appended_count + ((h->read_next - i) & (h->read_count - 1))].offset ==
            offset)
            return;
    }
    if (h->read_count < HINTS_READ && h->read_next == h->read_count)
        grow_hints(l);
    h = l->hints;
    h->slots[h->appended_count + h->read_next++ % HINTS_READ] =
        (struct position_hint){offset, segment_base, position};
}

static bool hint_find(const struct log *l, int64_t offset, int64_t segment_base, uint64_t *position)
{
    const struct position_hints *h = l->hints;

    if (h == NULL)
        return false;
    for (unsigned i = 1; i <= h->appended_count; i++) {
        const struct position_hint *p = &h->slots[(h->appended_next - i) & (h->appended_count - 1)];

        if (p->offset == offset && p->segment_base == segment_base) {
            *position = p->position;
            return true;
        }
    }
    for (unsigned i = 0; i < h->read_count; i++) {
        const struct position_hint *p = &h->slots[h->appended_count + i];

        if (p->offset == offset && p->segment_base == segment_base) {
            *position = p->position;
            return true;
        }
    }
    return false;
}

/* ---- append ---- */

/* The segment's, by the records' time; by the clock where its first ones have none. */
static int64_t age_ms(const struct segment *s, const struct record_batch *b, int64_t now_unix_ms)
{
    return s->first_timestamp_ms >= 0 ? MAX(b->max_timestamp, (int64_t)0) - s->first_timestamp_ms
                                      : now_unix_ms - s->created_ms;
}

static bool must_roll(const struct log *l, const struct segment *s, const struct record_batch *b,
                      int64_t now_unix_ms) REQUIRES(l->lock)
{
    const struct log_config *c = l->config;

    if (s->size_bytes == 0) /* a batch behind a gap wider than int32 has one of its own */
        return false;
    return !segment_can_hold(s, record_batch_last_offset(b)) ||
           (int64_t)s->size_bytes + b->size_bytes > c->segment_bytes ||
           (c->cleanup_compact && s->size_bytes + (uint64_t)b->size_bytes >
                                      log_space_compacted_segment_bytes(l->dir->budget)) ||
           (c->is_tiered && log_tier_must_roll(l, (uint64_t)b->size_bytes, now_unix_ms)) ||
           age_ms(s, b, now_unix_ms) > c->segment_ms - l->roll_jitter_ms ||
           index_count(&s->offsets) >= (uint64_t)c->segment_index_bytes / 8 ||
           index_count(&s->times) + 1 >= (uint64_t)c->segment_index_bytes / 12;
}

/* Whether the batch can be written now, without waiting. */
static bool has_room(struct log *l, const struct record_batch *b, int64_t now_unix_ms)
    REQUIRES(l->lock)
{
    struct segment *s = log_active(l);

    if (l->gate != LOG_GATE_OPEN || l->roll_wanted || s == NULL || s->file == NULL ||
        log_cleaned_is_wanted(l) || log_write_back_blocks(l) ||
        !log_link_is_stored(&l->link)) /* Y6 */
        return false;
    if (must_roll(l, s, b, now_unix_ms)) {
        l->roll_wanted = true;
        return false;
    }
    return s->size_bytes + (uint64_t)b->size_bytes <= file_ready_end(s->file) &&
           s->offsets.tail_count < INDEX_TAIL_ENTRIES_MAX &&
           s->times.tail_count < INDEX_TAIL_ENTRIES_MAX;
}

/* Recovery takes a gap for damage, unless it is told before the first one that there are some. */
static bool may_leave_gap(struct log *l, const struct record_batch *b) REQUIRES(l->lock)
{
    l->gaps_wanted = !l->gaps && b->base_offset > l->end_offset &&
                     b->base_offset > l->cleaning.stored->touched_offset;
    return !l->gaps_wanted;
}

/* Asks for what the pool should do ahead of need. */
static void look_ahead(struct log *l, const struct segment *s) REQUIRES(l->lock)
{
    uint64_t left = file_ready_end(s->file) - s->size_bytes;

    if (left < l->step_bytes / 2 && (int64_t)file_ready_end(s->file) < l->config->segment_bytes)
        log_want(l, LOG_WORK_ROOM);
    if (s->offsets.tail_count >= INDEX_TAIL_ENTRIES_STORE ||
        s->times.tail_count >= INDEX_TAIL_ENTRIES_STORE)
        log_want(l, LOG_WORK_STORE_INDEXES);
}

static bool may_write(struct log *l) REQUIRES(l->lock)
{
    if (l->closed || l->stopping || atomic_load(&l->offline) != NULL)
        return false;

    const struct log_dir *d = l->dir;

    return atomic_load(&d->offline) == NULL && !atomic_load(&d->below_reserve) &&
           (l->no_space_epoch == 0 || l->no_space_epoch != atomic_load(&d->space_epoch));
}

/* A log that is open and online refuses an append only for lack of space. */
static __attribute__((noinline)) enum err refuse_append(struct log *l) REQUIRES(l->lock)
{
    if (!l->closed && !l->stopping && log_offline_reason(l) == NULL && !log_account_is_copy(l))
        log_account_note_client(l->dir);
    return ERR_KAFKA_STORAGE_ERROR;
}

void log_lock_between_writes(struct log *l) NO_LOCK_CHECK
{
    mutex_lock(&l->writing);
    mutex_lock(&l->lock);
    mutex_unlock(&l->writing);
}

static enum err store_end(struct log *l, int64_t end_offset, struct errmsg *why)
    REQUIRES(l->writing)
{
    return l->cell == 0 ? ERR_NONE : published_store(l->dir->published, l->cell, end_offset, why);
}

enum err log_witness(struct log *l, int64_t end_offset, struct errmsg *why)
{
    mutex_lock(&l->writing);

    enum err e = store_end(l, end_offset, why);

    mutex_unlock(&l->writing);
    return e;
}

static bool has_stamps(const struct log *l)
{
    return atomic_load(&l->dir->shared->has_stamps);
}

static enum err store_batch(struct log *l, const struct record_batch *b, struct errmsg *why)
    REQUIRES(l->writing)
{
    int64_t end_offset = record_batch_last_offset(b) + 1;

    if (l->cell == 0 || !has_stamps(l))
        return store_end(l, end_offset, why);
    return published_store_stamped(l->dir->published, l->cell, end_offset,
                                   log_stamp_make(b, b->partition_leader_epoch), why);
}

enum err log_outdate_stamps(struct log *l, struct errmsg *why)
{
    mutex_lock(&l->lock);
    l->stamp = 0;
    log_unlock(l);
    return l->dir->published != NULL && has_stamps(l) ? published_outdate(l->dir->published, why)
                                                      : ERR_NONE;
}

/* Returns true if the batch has ended a transaction. */
static bool update_producers(struct log *l, const struct record_batch *b,
                             struct completed_transaction *ended) REQUIRES(l->lock)
{
    if (!log_has_own_producers(l) && !record_batch_has_producer_id(b) && !record_batch_is_skip(b) &&
        l->link.writable_epoch == 0)
        return false;

    struct producer_state *s = log_own_producers(l);

    producer_state_enter_epoch(s, b->partition_leader_epoch, l->link.writable_epoch);
    return producer_state_update(s, b, ended);
}

static bool cannot_check_sequence(struct log *l, const struct record_batch *b, int64_t now_unix_ms)
    REQUIRES(l->lock)
{
    int64_t cleaned = l->gaps ? INT64_MAX : l->cleaning.stored->touched_offset;

    /* The state of the deleted records may come from a leader that had missed batches itself. */
    if (l->config->cleanup_compact)
        cleaned = MAX(cleaned, log_start_offset(l));

    const struct missed_batches missed = {.below_offset = MIN(l->rebuilt_offset, cleaned),
                                          .now_unix_ms = now_unix_ms,
                                          .expiration_ms = l->config->producer_id_expiration_ms};

    return producer_state_cannot_check(l->producers, b, &missed);
}

bool log_cannot_check_sequence(struct log *l, const struct record_batch *b, int64_t now_unix_ms)
{
    mutex_lock(&l->lock);

    bool cannot = cannot_check_sequence(l, b, now_unix_ms);

    log_unlock(l);
    return cannot;
}

bool log_has_batch(struct log *l, const struct record_batch *b)
{
    struct producer_verdict verdict;

    mutex_lock(&l->lock);

    enum err e = producer_state_check(l->producers, b, APPEND_CLIENT, &verdict);

    log_unlock(l);
    return e == ERR_NONE && verdict.duplicate;
}

/* The bytes are in place: everything that follows from them, and then the new end (S4). */
static void publish(struct log *l, struct segment *s, const struct record_batch *b)
    REQUIRES(l->lock)
{
    struct completed_transaction ended;

    if (b->partition_leader_epoch > leader_epochs_latest(&l->epochs))
        leader_epochs_assign(&l->epochs, b->partition_leader_epoch, b->base_offset);
    if (b->base_offset > atomic_load_explicit(&l->end_offset, memory_order_relaxed))
        l->rebuilt_offset = b->base_offset;
    if (update_producers(l, b, &ended) && ended.aborted) {
        if (s->aborted == NULL)
            s->aborted = xcalloc(1, sizeof *s->aborted);
        txn_index_append(s->aborted, &ended);
        log_want(l, LOG_WORK_STORE_INDEXES);
    }
    hint_appended(l, b->base_offset, s->base_offset, s->size_bytes - (uint64_t)b->size_bytes);
    l->rate_bytes += (uint64_t)b->size_bytes;
    log_mark_dirty(l);
    /* This precedes the new end, or the leader could commit the batch without a sync (R32). */
    if (record_batch_is_transactional(b))
        atomic_store(&l->transaction_end, record_batch_last_offset(b) + 1);
    atomic_store_explicit(&l->end_offset, record_batch_last_offset(b) + 1, memory_order_release);
    log_touch(l);
    look_ahead(l, s);
}

/* It releases `lock` while it writes (U5). */
static enum err write_batch(struct log *l, const struct record_batch *b, const uint8_t *bytes,
                            enum append_origin origin, int64_t now_unix_ms) REQUIRES(l->writing)
    REQUIRES(l->lock)
{
    struct segment *s = log_active(l);
    struct file *file = s->file;
    uint64_t position = s->size_bytes;
    struct errmsg why;

    why.text[0] = '\0'; /* an initializer would clear the whole text for each batch */
    log_unlock(l);

    int slot = log_dir_io_begin(l->dir);
    enum err e = file_write(file, position, bytes, (size_t)b->size_bytes, &why);
    bool is_written = e == ERR_NONE;

    if (is_written) /* L2. If this fails, the batch stays, but it is not acknowledged. */
        e = store_batch(l, b, &why);
    log_dir_io_end(l->dir, slot);
    mutex_lock(&l->lock);
    CHECK(l->gate != LOG_GATE_CLOSED && s == log_active(l) && s->file == file &&
          s->size_bytes == position);
    if (is_written) {
        /* A replica may copy old records, whose upload is due if it becomes the leader. */
        if (position == 0)
            s->arrival_ms = origin == APPEND_REPLICA && b->max_timestamp > 0
                                ? MIN(now_unix_ms, b->max_timestamp)
                                : now_unix_ms;
        log_commit_on_append(l, s, position, b, bytes);
        segment_on_written(s, b, l->config->index_interval_bytes, now_unix_ms);
        log_write_back_appended(l, (uint64_t)b->size_bytes, origin == APPEND_REPLICA);
        publish(l, s, b);
    }
    if (e == ERR_NONE)
        return ERR_NONE;
    if (e == ERR_NO_SPACE) {
        l->no_space_epoch = atomic_load(&l->dir->space_epoch);
        log_dir_no_space(l->dir);
    } else {
        log_set_offline(l, "%s", why.text);
        log_want(l, LOG_WORK_REPORT_OFFLINE);
    }
    return ERR_KAFKA_STORAGE_ERROR;
}

static enum err append_locked(struct log *l, struct record_batch *batch, uint8_t *bytes,
                              enum append_origin origin, int32_t leader_epoch, int64_t now_unix_ms,
                              struct log_append_result *out) REQUIRES(l->writing) REQUIRES(l->lock)
{
    struct producer_verdict verdict;

    if (MUTANT(21) && l->no_space_epoch != 0 && log_active(l) != NULL)
        log_active(l)->size_bytes += (uint64_t)batch->size_bytes / 2;
    if (!may_write(l))
        return refuse_append(l);
    /* A follower takes what its leader took, perhaps when segments were larger: it gets a segment
     * of its own. */
    if (origin == APPEND_CLIENT && batch->size_bytes > l->config->segment_bytes)
        return ERR_RECORD_LIST_TOO_LARGE;

    enum err e = producer_state_check(l->producers, batch, origin, &verdict);

    if (e == ERR_OUT_OF_ORDER_SEQUENCE_NUMBER && cannot_check_sequence(l, batch, now_unix_ms))
        e = ERR_NONE; /* S17 */
    if (e != ERR_NONE)
        return e;
    *out = (struct log_append_result){.log_append_time_ms = -1, .duplicate = verdict.duplicate};
    if (verdict.duplicate) {
        out->base_offset = MUTANT(13) ? l->end_offset : verdict.base_offset;
        out->last_offset = verdict.last_offset;
        if (record_batch_is_log_append_time(batch))
            out->log_append_time_ms = verdict.timestamp_ms;
        return ERR_NONE;
    }
    if (origin != APPEND_REPLICA)
        batch->base_offset = atomic_load_explicit(&l->end_offset, memory_order_relaxed);
    if (!has_room(l, batch, now_unix_ms) || (origin == APPEND_REPLICA && !may_leave_gap(l, batch)))
        return ERR_AGAIN;
    if (origin != APPEND_REPLICA) {
        batch->partition_leader_epoch = leader_epoch;
        record_batch_patch(bytes, batch->base_offset, leader_epoch);
    }
    out->base_offset = batch->base_offset;
    out->last_offset = record_batch_last_offset(batch);
    if (record_batch_is_log_append_time(batch))
        out->log_append_time_ms = batch->max_timestamp;
    return write_batch(l, batch, bytes, origin, now_unix_ms);
}

static enum err append(struct log *l, struct record_batch *batch, uint8_t *bytes,
                       enum append_origin origin, int32_t leader_epoch, int64_t now_unix_ms,
                       struct log_append_result *out)
{
    mutex_lock(&l->writing);
    mutex_lock(&l->lock);

    enum err e = append_locked(l, batch, bytes, origin, leader_epoch, now_unix_ms, out);
    bool work = l->work != 0 || l->write_back.wants_job;
    bool sync = e == ERR_NONE && !out->duplicate &&
                l->end_offset - l->recovery_point >= l->config->flush_messages;

    log_unlock(l);
    mutex_unlock(&l->writing);
    if (work)
        log_kick(l);
    if (sync)
        log_request_sync(l);
    return e;
}

enum err log_append(struct log *l, struct record_batch *batch, uint8_t *bytes, int32_t leader_epoch,
                    int64_t now_unix_ms, struct log_append_result *out)
{
    return append(l, batch, bytes,
                  record_batch_is_control(batch) ? APPEND_COORDINATOR : APPEND_CLIENT, leader_epoch,
                  now_unix_ms, out);
}

enum err log_append_replicated(struct log *l, const struct record_batch *batch,
                               const uint8_t *bytes, int64_t now_unix_ms)
{
    struct log_append_result ignored;
    struct record_batch b = *batch;

    if (b.base_offset < log_end_offset(l) || record_batch_last_offset(&b) == INT64_MAX)
        return ERR_OFFSET_OUT_OF_RANGE;
    /* The bytes are not written to: only a leader assigns offsets. */
    return append(l, &b, (uint8_t *)(uintptr_t)bytes, APPEND_REPLICA, b.partition_leader_epoch,
                  now_unix_ms, &ignored);
}

void log_wait_for_room(struct log *l, size_t size, struct log_room_waiter *w)
{
    mutex_lock(&l->lock);
    list_push_back(&l->waiters, &w->node);
    /* An allocation in progress wakes the waiter. If the waiter asked for another one, a series of
     * failing allocations could starve an append that already has room. */
    if (l->gate != LOG_GATE_ALLOCATING) {
        l->room_wanted = MAX(l->room_wanted, (uint64_t)size);
        if (!log_write_back_blocks(l))
            log_want(l, LOG_WORK_ROOM);
    }
    log_unlock(l);
    log_kick(l);
}

void log_begin_leader_epoch(struct log *l, int32_t leader_epoch)
{
    mutex_lock(&l->lock);
    l->wants_producers = false; /* nobody knows more than who leads */
    /* What a clean stop writes down is complete: the epoch begins again in the next life. */
    if (!l->stopping && leader_epoch > leader_epochs_latest(&l->epochs))
        leader_epochs_assign(&l->epochs, leader_epoch,
                             atomic_load_explicit(&l->end_offset, memory_order_relaxed));
    log_unlock(l);
}

/* ---- numbers ---- */

int64_t log_start_offset(const struct log *l)
{
    return atomic_load_explicit(&l->start_offset, memory_order_acquire);
}

int64_t log_end_offset(const struct log *l)
{
    return atomic_load_explicit(&l->end_offset, memory_order_acquire);
}

int64_t log_durable_end_offset(const struct log *l)
{
    int64_t committed = atomic_load_explicit(&l->committed_offset, memory_order_acquire);
    int64_t synced = atomic_load_explicit(&l->recovery_point, memory_order_acquire);

    return MAX(committed, synced);
}

int64_t log_transaction_end_offset(const struct log *l)
{
    return atomic_load(&l->transaction_end);
}

int64_t log_checkpointed_high_watermark(const struct log *l)
{
    return MIN(l->checkpointed_high_watermark, log_end_offset(l));
}

static struct log *writable(const struct log *l)
{
    return (struct log *)(uintptr_t)l; /* its lock is taken; the log stays as it is */
}

void log_request_sync(struct log *l)
{
    if (!log_commit_try(l))
        l->dir->calls->request_sync(l->dir, l, SYNC_AWAITED);
}

void log_epoch_end_offset(const struct log *l, int32_t leader_epoch, int32_t *epoch_out,
                          int64_t *end_offset_out)
{
    struct log *w = writable(l);

    mutex_lock(&w->lock);
    leader_epochs_end_offset(&w->epochs, leader_epoch, w->end_offset, epoch_out, end_offset_out);
    mutex_unlock(&w->lock);
}

int32_t log_leader_epoch_at(const struct log *l, int64_t offset)
{
    struct log *w = writable(l);

    mutex_lock(&w->lock);
    int32_t epoch = leader_epochs_at(&w->epochs, offset);

    mutex_unlock(&w->lock);
    return epoch;
}

int32_t log_latest_epoch(const struct log *l)
{
    struct log *w = writable(l);

    mutex_lock(&w->lock);
    int32_t epoch = leader_epochs_latest(&w->epochs);

    mutex_unlock(&w->lock);
    return epoch;
}

int64_t log_size_bytes(const struct log *l)
{
    struct log *w = writable(l);
    int64_t size = 0;

    mutex_lock(&w->lock);
    for (int i = 0; i < w->segment_count; i++)
        size += (int64_t)w->segments[i]->size_bytes;
    mutex_unlock(&w->lock);
    return size;
}

int log_segment_count(const struct log *l)
{
    struct log *w = writable(l);

    mutex_lock(&w->lock);
    int count = w->segment_count;

    mutex_unlock(&w->lock);
    return count;
}

bool log_was_cut(const struct log *l)
{
    return l->was_cut;
}

int64_t log_reached_before(const struct log *l)
{
    return l->reached;
}

/* The bytes from segment `first` on that lie below `offset`, as if all batches were alike. */
static int64_t bytes_below(const struct log *l, int first, int64_t offset)
{
    int64_t bytes = 0;

    for (int i = first; i < l->segment_count; i++) {
        const struct segment *s = l->segments[i];

        if (offset >= s->next_offset) {
            bytes += (int64_t)s->size_bytes;
            continue;
        }
        if (offset > s->base_offset)
            bytes += (int64_t)((double)s->size_bytes * (double)(offset - s->base_offset) /
                               (double)(s->next_offset - s->base_offset));
        break;
    }
    return bytes;
}

int64_t log_bytes_between(const struct log *l, int64_t from, int64_t to)
{
    struct log *w = writable(l);

    if (to <= from)
        return 0;
    mutex_lock(&w->lock);
    int first = log_find_segment(w, from);
    int64_t bytes = bytes_below(w, first, to) - bytes_below(w, first, from);

    mutex_unlock(&w->lock);
    return MAX(bytes, (int64_t)1);
}

/* 4 MB of an answer at most. */
#define PRODUCERS_TOLD_MAX 20000

uint8_t *log_producers_before(const struct log *l, int64_t offset, size_t *size)
{
    struct log *w = writable(l);

    mutex_lock(&w->lock);
    uint8_t *p = producer_state_encode_before(w->producers, offset, PRODUCERS_TOLD_MAX, size);

    /* Y6. If batches of the source lie ahead, the follower's epoch falls at the first of them. */
    if (w->producers->leader_epoch > 0)
        p = producer_snapshot_add_epoch(p, size, w->producers->leader_epoch);
    mutex_unlock(&w->lock);
    return p;
}

bool log_wants_producers(const struct log *l)
{
    struct log *w = writable(l);

    mutex_lock(&w->lock);
    bool wants = w->wants_producers && w->start_offset == w->end_offset;

    mutex_unlock(&w->lock);
    return wants;
}

/* ---- read ---- */

/* What a read knows after it has let go of the lock. */
struct read_plan {
    struct segment_view view;
    int64_t offset, limit;
    uint64_t start, limit_position; /* valid when known */
    bool start_known, limit_known;
    bool follows_gap; /* only the batch before `start` can prove that `offset` is missing */
};

/* ERR_NOT_FOUND: nothing to read, which is no error. */
static enum err plan_read(struct log *l, const struct log_read_options *o, struct read_plan *p)
    REQUIRES(l->lock)
{
    int64_t end = l->end_offset;

    if (log_offline_reason(l) != NULL || l->closed)
        return ERR_KAFKA_STORAGE_ERROR;
    if (o->offset < l->start_offset || o->offset > end)
        return ERR_OFFSET_OUT_OF_RANGE;
    p->offset = o->offset;
    p->limit = MIN(o->offset_limit, end);
    if (o->offset >= p->limit)
        return ERR_NOT_FOUND;

    int i = log_find_segment(l, o->offset);

    if (i == l->segment_count || l->segments[i]->base_offset >= p->limit ||
        l->segments[i]->size_bytes == 0)
        return ERR_NOT_FOUND;

    struct segment *s = l->segments[i];

    if (s->file == NULL || !s->index_checked ||
        (s->offsets.stored_count > 0 && s->offsets.file == NULL))
        return ERR_AGAIN;
    log_descriptors_note_use(l, s);
    p->start_known =
        o->offset == s->base_offset || hint_find(l, o->offset, s->base_offset, &p->start);
    if (o->offset == s->base_offset)
        p->start = 0;
    p->limit_known = p->limit >= s->next_offset;
    if (p->limit_known)
        p->limit_position = s->size_bytes;
    else
        p->limit_known = hint_find(l, p->limit, s->base_offset, &p->limit_position);
    /* A reader at the tail gets all up to its limit, and needs no index. */
    if (p->start_known && p->limit_known && p->limit_position <= p->start + (uint64_t)o->bytes_max)
        segment_view_take_records(s, &p->view);
    else
        segment_view_take(s, &p->view);
    p->view.resident_only = true;
    log_touch(l);
    return ERR_NONE;
}

static enum err find_start(struct read_plan *p)
{
    struct batch_position at;

    if (p->start_known)
        return ERR_NONE;
    if (!segment_locate_resident(&p->view, p->offset))
        return ERR_AGAIN;

    enum err e = segment_locate(&p->view, p->offset, 0, &at);

    p->start = at.position;
    p->start_known = e == ERR_NONE;
    p->follows_gap = e == ERR_NONE && at.position > 0 && at.batch.base_offset > p->offset;
    return e;
}

static enum err find_limit(struct log *l, struct read_plan *p)
{
    struct batch_position at;
    enum err e = ERR_AGAIN;

    if (p->limit_known)
        return ERR_NONE;
    if (segment_locate_resident(&p->view, p->limit))
        e = segment_locate(&p->view, p->limit, p->start, &at);
    if (e == ERR_AGAIN) {
        mutex_lock(&l->lock);
        p->view.segment->limit_wanted = p->limit; /* log_load() brings the way to it too */
        log_unlock(l);
        return e;
    }
    p->limit_position = e == ERR_NONE ? at.position : p->view.size_bytes;
    p->limit_known = true;
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

/* Where the batches that may be returned end. */
static enum err find_end(const struct read_plan *p, const struct log_read_options *o, uint64_t *end)
{
    enum err e;
    uint64_t most = p->start + (uint64_t)o->bytes_max;

    if (p->limit_position <= most) {
        *end = MAX(p->limit_position, p->start);
        return ERR_NONE;
    }
    if (!segment_boundary_resident(&p->view, p->start, most))
        return ERR_AGAIN;
    e = segment_boundary(&p->view, p->start, most, end);
    if (e == ERR_NONE && *end == p->start && o->at_least_one) {
        if (!segment_locate_resident(&p->view, p->offset))
            return ERR_AGAIN;
        /* KIP-74: the first batch whole, so that a reader can always go on. */
        struct batch_position first;

        e = segment_locate(&p->view, p->offset, p->start, &first);
        if (e == ERR_NONE && first.position + (uint64_t)first.batch.size_bytes <= p->limit_position)
            *end = first.position + (uint64_t)first.batch.size_bytes;
    }
    return e;
}

/* The offset of what follows, -1: it is not known without a wait. */
static int64_t offset_behind(const struct read_plan *p, uint64_t end)
{
    int64_t next = -1;

    if (end == p->view.size_bytes) {
        next = p->view.next_offset;
    } else if (end == p->limit_position) {
        next = p->limit;
    } else {
        uint8_t base[8];
        size_t n = 0;

        if (file_resident(p->view.file, end, sizeof base) &&
            file_read(p->view.file, end, base, sizeof base, &n) == ERR_NONE && n == sizeof base)
            next = (int64_t)load_be64(base);
    }
    return next;
}

/* Whether this process knows the bytes to be right (S12); then the place where they end is
 * remembered: the reader will be back for what follows. The bytes hold no offset at or above
 * *end_offset, which is -1 if only their own headers can tell. */
static bool is_checked(struct log *l, const struct read_plan *p, uint64_t end, int64_t next,
                       int64_t *end_offset)
{
    mutex_lock(&l->lock);
    const struct checked_range *range = checked_at(&p->view.segment->checked, end);
    const struct trusted_ranges *trusted = &p->view.segment->trusted;
    uint64_t from = p->start - (p->follows_gap && !MUTANT(968));
    bool checked = range != NULL && range->from <= from && trusted_ranges_cover(trusted, from, end);

    if (checked) /* they are handed out while the view is held */
        segment_hand_out(p->view.segment, end);
    if (checked && next >= 0 && !p->view.segment->is_gone) /* another has its name now */
        hint_read(l, next, p->view.base_offset, end);
    *end_offset = MIN(p->limit, p->view.next_offset);
    if (range != NULL) /* the next batch's base offset counts only if that batch was checked too */
        *end_offset = MIN(*end_offset, range->to > end && next >= 0 ? next : range->next_offset);
    if (next < 0 || (checked && range->to > end && !trusted_ranges_cover(trusted, end, end + 1)))
        *end_offset = -1;
    log_unlock(l);
    return checked;
}

/* Any read brings cold bytes back from the disk, and they then look warm. */
static void distrust_cold(struct log *l, const struct read_plan *p, struct iobuf *loan)
{
    loans_distrust(loan);
    mutex_lock(&l->lock);
    if (!MUTANT(965))
        segment_distrust(p->view.segment, p->start, p->start + loan->len);
    log_unlock(l);
}

/* What was found where the bytes are not known to be right says nothing yet. */
static bool may_be_misled(struct log *l, const struct read_plan *p)
{
    mutex_lock(&l->lock);
    bool checked = checked_covers(&p->view.segment->checked, 0, p->view.size_bytes);

    log_unlock(l);
    return !checked;
}

/* If the next batch is cold, only the returned batches tell where they end. Without that offset,
 * each response would list the aborted transactions of the rest of the segment. */
static enum err find_end_offset(const struct read_plan *p, uint64_t end, int64_t *out)
{
    uint8_t buffer[BATCH_READER_SMALL];
    struct batch_reader r;
    struct record_batch b;
    struct errmsg why;

    batch_reader_init(&r, p->view.file, p->start, end, buffer, sizeof buffer);
    r.resident_only = true;
    while (r.position < end) {
        enum err e = batch_reader_next(&r, false, &b, &why);

        if (e != ERR_NONE)
            return e;
        *out = record_batch_last_offset(&b) + 1;
    }
    return ERR_NONE;
}

/* False: the segment was deleted or replaced, and entries for its records may have gone with it. */
static bool collect_aborted(struct log *l, const struct read_plan *p, int64_t end_offset,
                            struct log_read_result *out)
{
    size_t capacity = 0;

    mutex_lock(&l->lock);
    bool gone = p->view.segment->is_gone, complete = gone;

    /* The entry stands in the segment of its marker, which may be a later one. */
    for (int i = log_find_segment(l, p->offset); i < l->segment_count && !complete; i++) {
        if (l->segments[i]->aborted != NULL)
            complete = txn_index_collect(l->segments[i]->aborted, p->offset, end_offset,
                                         &out->aborted, &out->aborted_count, &capacity);
    }
    log_unlock(l);
    return !gone;
}

static enum err read_planned(struct log *l, const struct log_read_options *o, struct read_plan *p,
                             struct log_read_result *out)
{
    struct iobuf *view;
    uint64_t end;
    enum err e = find_start(p);

    if (e == ERR_NONE) {
        e = find_limit(l, p);
        if (e == ERR_NONE)
            e = find_end(p, o, &end);
        if (e == ERR_AGAIN) /* as far as the walk to the end goes */
            out->load_bytes = (size_t)o->bytes_max;
    }
    if (e != ERR_NONE)
        return e;
    out->more = end < p->limit_position || p->limit > p->view.next_offset;
    if (end == p->start)
        return ERR_NONE;

    size_t size = (size_t)(end - p->start);
    int64_t end_offset, next = offset_behind(p, end);

    if (!is_checked(l, p, end, next, &end_offset))
        e = ERR_AGAIN;
    else if (o->need_aborted && end_offset < 0)
        e = find_end_offset(p, end, &end_offset);
    if (e == ERR_AGAIN)
        out->load_bytes = size;
    if (e == ERR_NONE)
        e = file_view(p->view.file, p->start, size, &view);
    if (e != ERR_NONE)
        return e;
    if (o->need_aborted && !collect_aborted(l, p, end_offset, out)) {
        iobuf_unref(view);
        return ERR_AGAIN;
    }
    out->cold = view->ptr == NULL && !file_resident(p->view.file, p->start, size);
    out->bytes = size;
    out->next_offset = MAX(next, (int64_t)0);
    if (end == p->view.size_bytes && p->limit > p->view.next_offset)
        out->next_segment_offset = p->view.next_offset;
    view = loans_lend(p->view.segment->loans, view);
    if (out->cold)
        distrust_cold(l, p, view);
    ioqueue_push(&out->data, view, 0, size);
    return ERR_NONE;
}

enum err log_read(struct log *l, const struct log_read_options *o, struct log_read_result *out)
{
    struct read_plan p = {.start = 0};

    *out = (struct log_read_result){.bytes = 0};
    ioqueue_init(&out->data);
    mutex_lock(&l->lock);
    enum err e = plan_read(l, o, &p);

    log_unlock(l);
    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? ERR_NONE : e;
    e = read_planned(l, o, &p, out);
    if ((e == ERR_CORRUPT || e == ERR_NOT_FOUND) && may_be_misled(l, &p))
        e = ERR_AGAIN; /* log_load() finds out */
    int64_t base_offset = p.view.base_offset;

    segment_view_drop(&p.view);
    if (e == ERR_NONE || e == ERR_AGAIN)
        return e;

    /* What was published cannot be found or read: corrupt, or the disk fails. */
    if ((e == ERR_CORRUPT || e == ERR_NOT_FOUND) && log_offline_reason(l) == NULL)
        atomic_store(&l->is_damaged, true);
    log_set_offline(l, "%020lld.log: %s at offset %lld", (long long)base_offset,
                    e == ERR_CORRUPT || e == ERR_NOT_FOUND ? "no valid batch" : "cannot be read",
                    (long long)o->offset);
    mutex_lock(&l->lock);
    log_want(l, LOG_WORK_REPORT_OFFLINE);
    log_unlock(l);
    log_kick(l);
    return ERR_KAFKA_STORAGE_ERROR;
}
