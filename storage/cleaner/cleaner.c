#include "storage/cleaner/cleaner.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "storage/cleaner/cleaner_internal.h"
#include "storage/cleaner/due.h"
#include "storage/cleaner/key_map.h"

#define SLICE_BYTES       ((double)(4 << 20))
#define SLICES_PER_SECOND 10 /* under a rate limit, so that the load on the disk is even */
#define BACKOFF_MS_MIN    10
#define PAUSE_MS          1000 /* while descriptors or space are short */
#define RETRY_MS_MIN      1000
#define RETRY_MS_MAX      600000
/* Room counts as at least this much, so that a few freed blocks start no new attempt. */
#define LACKED_ROOM_BYTES_MIN ((uint64_t)1 << 20)

static void wake(struct cleaner *c) REQUIRES(c->lock)
{
    if (c->loop == NULL || c->is_stopped || c->is_woken)
        return;
    c->is_woken = true;
    loop_post(c->loop, &c->wake_message);
}

static void free_queue(struct due_log *queue, size_t count)
{
    for (size_t i = 0; i < count; i++)
        log_unref(queue[i].log);
    free(queue);
}

/* ---- the scan of all logs ---- */

static int by_urgency(const void *a, const void *b)
{
    const struct due_log *x = a, *y = b;

    if (x->priority != y->priority)
        return x->priority > y->priority ? 1 : -1;
    return (x->position < y->position) - (x->position > y->position);
}

static void add_to_survey(struct cleaner_survey *s, const struct log *l, const struct due *d)
{
    s->compacted_partitions += d->is_compacted;
    if (d->is_uncleanable) {
        s->uncleanable[l->dir->index].partitions++;
        s->uncleanable[l->dir->index].bytes += d->dirty_bytes;
    } else {
        s->max_dirty_ratio = MAX(s->max_dirty_ratio, d->dirty_ratio);
    }
    s->max_delay_ms = MAX(s->max_delay_ms, d->delay_ms);
}

static bool is_compacted(struct log *l)
{
    mutex_lock(&l->lock);
    bool compacted = cleanable_is_compacted(l);

    log_unlock(l);
    return compacted;
}

/* Space is short if the disk is three quarters full, and if cleaning might double what is left. A
 * disk that other topics have filled therefore does not change when logs are cleaned. */
static bool space_is_short(const struct log_dir *d, struct log **all, size_t count)
{
    uint64_t usable_bytes, dirty_bytes = 0;

    if (count == 0 || atomic_load(&d->offline) != NULL || !log_space_is_low(d, &usable_bytes))
        return false;
    for (size_t i = 0; i < count && dirty_bytes <= usable_bytes; i++) {
        struct log *l = all[i];

        mutex_lock(&l->lock);
        if (l->dir->budget == d->budget && cleanable_is_compacted(l))
            dirty_bytes += cleanable_dirty_segment_bytes(l);
        log_unlock(l);
    }
    return dirty_bytes > usable_bytes;
}

static struct due_options due_options_of(struct cleaner *c, struct log *l, int64_t backoff_ms)
{
    return (struct due_options){
        .high_watermark = c->owner.high_watermark(c->owner.ctx, l),
        .backoff_ms = backoff_ms,
        .space_is_short = atomic_load(&c->is_short[l->dir->index]),
    };
}

static void scan(struct cleaner *c, bool is_on, int64_t backoff_ms)
{
    size_t count, due_count = 0;
    struct log **all = c->owner.all_logs(c->owner.ctx, &count);
    struct due_log *due = xcalloc(count + 1, sizeof *due);
    struct cleaner_survey survey = {
        .uncleanable = xcalloc((size_t)c->owner.dir_count, sizeof *survey.uncleanable)};

    for (int i = 0; i < c->owner.dir_count; i++)
        atomic_store(&c->is_short[i], is_on && space_is_short(&c->owner.dirs[i], all, count));
    for (size_t i = 0; i < count; i++) {
        struct due_options options = {.high_watermark = -1};
        struct due d;

        if (is_on && !c->is_stopped && is_compacted(all[i]))
            options = due_options_of(c, all[i], backoff_ms);
        due_check(all[i], &options, &d);
        add_to_survey(&survey, all[i], &d);
        if (d.is_due)
            due[due_count++] = (struct due_log){all[i], d.priority, i};
        else
            log_unref(all[i]);
    }
    free(all);
    qsort(due, due_count, sizeof *due, by_urgency);
    mutex_lock(&c->lock);
    struct due_log *old = c->queue;
    size_t old_count = c->queue_count;

    c->queue = due;
    c->queue_count = due_count;
    free(c->survey.uncleanable);
    c->survey = survey;
    mutex_unlock(&c->lock);
    free_queue(old, old_count);
}

static void scan_job(struct job *j)
{
    struct cleaner *c = CONTAINER_OF(j, struct cleaner, scan_job);

    mutex_lock(&c->scan_lock);
    mutex_lock(&c->lock);
    bool is_on = cleaner_is_on(c);
    int64_t backoff_ms = c->config.backoff_ms;

    mutex_unlock(&c->lock);
    if (!c->is_stopped)
        scan(c, is_on, backoff_ms);
    mutex_lock(&c->lock);
    c->is_scanning = false;
    c->scanned_ns = env_now_ns(c->env);
    wake(c);
    mutex_unlock(&c->lock);
    mutex_unlock(&c->scan_lock);
    c->owner.unref(c->owner.ctx);
}

/* ---- rounds ---- */

static void log_outcome(struct cleaner_slot *s, struct log *l, enum round_state state, bool is_new)
{
    const struct round_progress *p = round_progress(s->round);
    struct logger *logger = s->cleaner->logger;
    char name[288];

    log_name(l, name);
    if (state == ROUND_DONE)
        log_info(logger, "cleaner",
                 "%s: compacted up to offset %lld, from %llu to %llu bytes, in %.3f s", name,
                 (long long)p->cleaned_offset, (unsigned long long)p->input_bytes,
                 (unsigned long long)p->output_bytes,
                 (double)(env_now_ns(l->env) - s->began_ns) / 1e9);
    else if (state == ROUND_FAILED && is_new)
        log_warn(logger, "cleaner",
                 "%s cannot be compacted at offset %lld: %s. The partition stays online, and the "
                 "cleaner will try again",
                 name, (long long)p->failed_offset, p->why.text);
}

/* Notes in the log when its next round may start (K13). */
static void note_outcome(struct cleaner_slot *s, struct log *l, enum round_state state,
                         int64_t backoff_ms)
{
    const struct round_progress *p = round_progress(s->round);
    uint64_t now = env_now_ns(l->env);
    uint64_t room_bytes = p->lacked_space ? log_space_cleaner_room_bytes(l) : 0;

    mutex_lock(&l->lock);
    struct cleaning_notes *c = log_cleaning_notes(l);
    bool is_new = c->uncleanable_reason == NULL || c->uncleanable_offset != p->failed_offset;

    c->due_since_ns = 0;
    c->lacked_room_bytes = p->lacked_space ? MAX(room_bytes, LACKED_ROOM_BYTES_MIN) : 0;
    c->retry_ns = after_ms(now, backoff_ms);
    if (state != ROUND_ABANDONED) {
        free(c->uncleanable_reason);
        c->uncleanable_reason = NULL;
    }
    if (state == ROUND_DONE) {
        due_note_round(l, s->delay_ms, now);
        c->failures = 0;
        c->retry_ns = 0;
    } else if (state == ROUND_FAILED) {
        int64_t first_ms = MIN(MAX(backoff_ms, (int64_t)RETRY_MS_MIN), (int64_t)RETRY_MS_MAX);

        c->retry_ns = after_ms(now, MIN(first_ms << c->failures, (int64_t)RETRY_MS_MAX));
        c->failures = MIN(c->failures + 1, 10);
        c->uncleanable_offset = p->failed_offset;
        c->uncleanable_reason = xstrdup(p->why.text);
    }
    log_unlock(l);
    log_outcome(s, l, state, is_new);
}

static void end_round(struct cleaner_slot *s) REQUIRES(s->lock)
{
    struct cleaner *c = s->cleaner;

    if (s->round != NULL)
        round_free(s->round);
    s->round = NULL;
    mutex_lock(&c->lock);
    struct log *l = s->log;

    s->log = NULL;
    s->map_bytes = 0;
    c->scan_wanted = true;
    mutex_unlock(&c->lock);
    if (l != NULL)
        log_unref(l);
}

/* A scan that ran during the log's last round has queued it by what was true before that round. */
static bool begin_round(struct cleaner_slot *s, struct log *l, struct round_options options,
                        int64_t backoff_ms) REQUIRES(s->lock)
{
    struct due_options check = due_options_of(s->cleaner, l, backoff_ms);
    struct due d;

    check.begins_round = true;
    due_check(l, &check, &d);
    options.high_watermark = check.high_watermark;
    s->delay_ms = d.delay_ms;
    if (d.is_due)
        s->round = round_new(l, &options);
    s->began_ns = env_now_ns(l->env);
    return d.is_due;
}

static void account(struct cleaner_slot *s, const struct round_progress *before,
                    enum round_state state, uint64_t began_ns) REQUIRES(s->lock)
{
    struct cleaner *c = s->cleaner;
    const struct round_progress *p = round_progress(s->round);
    uint64_t read = p->read_bytes - before->read_bytes;
    uint64_t written = p->written_bytes - before->written_bytes, now = env_now_ns(c->env);

    mutex_lock(&c->lock);
    c->read_bytes += read;
    c->written_bytes += written;
    if (c->config.io_bytes_per_second > 0)
        c->io_free_ns = MAX(c->io_free_ns, began_ns) +
                        (uint64_t)((double)(read + written) * 1e9 / c->config.io_bytes_per_second);
    s->map_bytes = p->map_bytes;
    s->resume_ns = state == ROUND_WAITING ? after_ms(now, PAUSE_MS) : 0;
    if (state == ROUND_DONE) {
        c->rounds++;
        c->last_round = *p;
        c->last_round_ns = elapsed_ns(now, s->began_ns);
    }
    mutex_unlock(&c->lock);
}

/* Returns false if the round is over. */
static bool run_slice(struct cleaner_slot *s) REQUIRES(s->lock)
{
    struct cleaner *c = s->cleaner;

    mutex_lock(&c->lock);
    struct log *l = cleaner_is_on(c) ? s->log : NULL;
    struct round_options options = s->options;
    struct cleaner_config config = c->config;

    mutex_unlock(&c->lock);
    if (l == NULL || (s->round == NULL && !begin_round(s, l, options, config.backoff_ms)))
        return false;

    double rate = config.io_bytes_per_second;
    double bytes = rate > 0 ? MIN(rate / SLICES_PER_SECOND, SLICE_BYTES) : SLICE_BYTES;
    struct round_progress before = *round_progress(s->round);
    uint64_t began_ns = env_now_ns(c->env);
    enum round_state state = round_slice(s->round, (uint64_t)bytes);

    account(s, &before, state, began_ns);
    if (state == ROUND_RUNNING || state == ROUND_WAITING)
        return true;
    note_outcome(s, l, state, config.backoff_ms);
    return false;
}

static void slice_job(struct job *j)
{
    struct cleaner_slot *s = CONTAINER_OF(j, struct cleaner_slot, job);
    struct cleaner *c = s->cleaner;

    mutex_lock(&s->lock);
    if (!run_slice(s))
        end_round(s);
    mutex_lock(&c->lock);
    s->is_queued = false;
    wake(c);
    mutex_unlock(&c->lock);
    mutex_unlock(&s->lock);
    c->owner.unref(c->owner.ctx);
}

/* ---- on the loop ---- */

static bool is_being_cleaned(const struct cleaner *c, const struct log *l) REQUIRES(c->lock)
{
    for (int i = 0; i < CLEANER_THREADS_MAX; i++) {
        if (c->slots[i].log == l)
            return true;
    }
    return false;
}

/* A free slot, if the configuration allows one more round with a map of this size (K12). */
static struct cleaner_slot *free_slot(struct cleaner *c, uint64_t map_bytes) REQUIRES(c->lock)
{
    struct cleaner_slot *found = NULL;
    int64_t running = 0;

    for (int i = CLEANER_THREADS_MAX - 1; i >= 0; i--) {
        struct cleaner_slot *s = &c->slots[i];

        if (s->log != NULL) {
            running++;
            map_bytes += s->options.map_bytes;
        } else if (!s->is_queued) {
            found = s;
        }
    }
    return running < c->config.threads && map_bytes <= (uint64_t)c->config.dedupe_buffer_bytes
               ? found
               : NULL;
}

static void assign_slots(struct cleaner *c) REQUIRES(c->lock)
{
    while (cleaner_is_on(c) && c->queue_count > 0) {
        struct log *l = c->queue[c->queue_count - 1].log;
        uint64_t map_bytes = (uint64_t)(c->config.dedupe_buffer_bytes / c->config.threads);
        struct cleaner_slot *s = free_slot(c, map_bytes);

        if (s == NULL)
            return;
        c->queue_count--;
        if (is_being_cleaned(c, l)) {
            log_unref(l); /* its slot holds another reference */
            continue;
        }
        s->log = l;
        s->resume_ns = 0;
        s->options = (struct round_options){
            .map_bytes = map_bytes,
            .load_factor = c->config.load_factor,
            .buffer_bytes = (size_t)(c->config.io_buffer_bytes / c->config.threads),
        };
    }
}

struct due_job {
    struct job *job;
    int pool_set;
};

/* Collects the jobs that may run now, and returns when the next one may. */
static uint64_t take_jobs(struct cleaner *c, uint64_t now, struct due_job *jobs, int *count)
    REQUIRES(c->lock)
{
    bool is_wanted = c->scan_wanted && c->queue_count == 0;
    uint64_t next = is_wanted ? now : after_ms(c->scanned_ns, c->config.backoff_ms);

    if (!c->is_scanning && next <= now) {
        c->is_scanning = true;
        c->scan_wanted = false;
        jobs[(*count)++] = (struct due_job){&c->scan_job, 0};
    }
    if (c->is_scanning)
        next = UINT64_MAX;
    for (int i = 0; i < CLEANER_THREADS_MAX; i++) {
        struct cleaner_slot *s = &c->slots[i];
        uint64_t ready = cleaner_is_on(c) ? MAX(s->resume_ns, c->io_free_ns) : now;

        if (s->log == NULL || s->is_queued)
            continue;
        s->is_queued = ready <= now;
        if (s->is_queued)
            jobs[(*count)++] = (struct due_job){&s->job, log_dir_pool_set(s->log->dir)};
        else
            next = MIN(next, ready);
    }
    return next;
}

static void dispatch(struct cleaner *c)
{
    struct due_job jobs[CLEANER_THREADS_MAX + 1];
    uint64_t next = UINT64_MAX;
    int count = 0;

    mutex_lock(&c->lock);
    assign_slots(c);
    if (!c->is_stopped)
        next = take_jobs(c, env_now_ns(c->env), jobs, &count);
    mutex_unlock(&c->lock);
    if (next == UINT64_MAX)
        loop_timer_stop(&c->timer);
    else
        loop_timer_set(&c->timer, next);
    for (int i = 0; i < count; i++) {
        c->owner.ref(c->owner.ctx);
        env_pool_submit_to(c->env, jobs[i].pool_set, JOB_LONG, jobs[i].job);
    }
}

static void on_timer(struct loop_timer *t)
{
    dispatch(CONTAINER_OF(t, struct cleaner, timer));
}

static void on_wake(struct message *m)
{
    struct cleaner *c = CONTAINER_OF(m, struct cleaner, wake_message);

    mutex_lock(&c->lock);
    c->is_woken = false;
    if (!c->has_timer)
        loop_timer_init(&c->timer, c->loop, on_timer);
    c->has_timer = true;
    mutex_unlock(&c->lock);
    dispatch(c);
}

static void on_stop(struct message *m)
{
    struct cleaner *c = CONTAINER_OF(m, struct cleaner, stop_message);

    if (c->has_timer)
        loop_timer_stop(&c->timer);
}

/* ---- lifecycle ---- */

struct cleaner *cleaner_new(struct env *env, struct logger *logger, const struct cleaner_owner *o)
{
    struct cleaner *c = xcalloc(1, sizeof *c);

    c->env = env;
    c->logger = logger;
    c->owner = *o;
    c->config.backoff_ms = INT64_MAX;
    c->scanned_ns = env_now_ns(env);
    c->survey.uncleanable = xcalloc((size_t)o->dir_count + 1, sizeof *c->survey.uncleanable);
    c->is_short = xcalloc((size_t)o->dir_count + 1, sizeof *c->is_short);
    c->scan_job.work = scan_job;
    c->wake_message.run = on_wake;
    c->stop_message.run = on_stop;
    mutex_init(&c->scan_lock, env);
    mutex_init(&c->lock, env);
    for (int i = 0; i < CLEANER_THREADS_MAX; i++) {
        c->slots[i].cleaner = c;
        c->slots[i].job.work = slice_job;
        mutex_init(&c->slots[i].lock, env);
    }
    return c;
}

void cleaner_free(struct cleaner *c)
{
    for (int i = 0; i < CLEANER_THREADS_MAX; i++)
        mutex_deinit(&c->slots[i].lock);
    mutex_deinit(&c->lock);
    mutex_deinit(&c->scan_lock);
    free(c->survey.uncleanable);
    free((void *)c->is_short);
    free(c->queue);
    free(c);
}

/* Kafka's configuration accepts any number for these two keys, so they cannot be refused. */
static void warn_of_odd_values(struct cleaner *c, const struct cleaner_config *config)
{
    bool is_tiny = config->dedupe_buffer_bytes < KEY_MAP_BYTES_MIN;
    bool is_odd = !(config->load_factor >= KEY_MAP_LOAD_MIN && config->load_factor <= 1);

    if (atomic_exchange(&c->has_tiny_buffer, is_tiny) != is_tiny && is_tiny)
        log_warn(c->logger, "cleaner",
                 "log.cleaner.dedupe.buffer.size is %lld, so each key map gets only %d bytes and "
                 "compaction is very slow. Raise it, or remove it to get the default",
                 (long long)config->dedupe_buffer_bytes, KEY_MAP_BYTES_MIN);
    if (atomic_exchange(&c->has_odd_load_factor, is_odd) != is_odd && is_odd)
        log_warn(c->logger, "cleaner",
                 "log.cleaner.io.buffer.load.factor is %g, so the nearest value between %g and 1 "
                 "is used. Correct it, or remove it to get the default",
                 config->load_factor, KEY_MAP_LOAD_MIN);
}

void cleaner_configure(struct cleaner *c, const struct cleaner_config *config)
{
    double rate = config->io_bytes_per_second;
    struct cleaner_config valid = {
        .threads = config->is_paused
                       ? 0
                       : MIN(MAX(config->threads, (int64_t)0), (int64_t)CLEANER_THREADS_MAX),
        .backoff_ms = MAX(config->backoff_ms, (int64_t)BACKOFF_MS_MIN),
        .dedupe_buffer_bytes = MAX(config->dedupe_buffer_bytes, (int64_t)0),
        .io_buffer_bytes = MAX(config->io_buffer_bytes, (int64_t)0),
        .load_factor = config->load_factor,
        .io_bytes_per_second = rate < 0 ? 0 : MAX(rate, 1.0),
    };

    warn_of_odd_values(c, config);
    mutex_lock(&c->lock);
    if (valid.io_bytes_per_second != c->config.io_bytes_per_second)
        c->io_free_ns = 0;
    c->config = valid;
    wake(c);
    mutex_unlock(&c->lock);
}

void cleaner_allow(struct cleaner *c, bool allowed)
{
    mutex_lock(&c->lock);
    if (c->is_allowed != allowed) {
        c->is_allowed = allowed;
        c->scan_wanted = true;
        wake(c);
    }
    mutex_unlock(&c->lock);
}

void cleaner_scan_soon(struct cleaner *c)
{
    mutex_lock(&c->lock);
    c->scan_wanted = true;
    wake(c);
    mutex_unlock(&c->lock);
}

void cleaner_start(struct cleaner *c, struct loop *loop)
{
    mutex_lock(&c->lock);
    c->loop = loop;
    c->scan_wanted = true;
    wake(c);
    mutex_unlock(&c->lock);
}

void cleaner_stop(struct cleaner *c)
{
    mutex_lock(&c->lock);
    c->is_stopped = true;
    if (c->loop != NULL)
        loop_post(c->loop, &c->stop_message);
    mutex_unlock(&c->lock);
    for (int i = 0; i < CLEANER_THREADS_MAX; i++) {
        struct cleaner_slot *s = &c->slots[i];

        mutex_lock(&s->lock);
        end_round(s);
        mutex_unlock(&s->lock);
    }
    mutex_lock(&c->scan_lock);
    mutex_lock(&c->lock);
    struct due_log *queue = c->queue;
    size_t count = c->queue_count;

    c->queue = NULL;
    c->queue_count = 0;
    mutex_unlock(&c->lock);
    mutex_unlock(&c->scan_lock);
    free_queue(queue, count);
}
