#include "storage/cleaner/round.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/cleaner/batch_filter.h"
#include "storage/cleaner/cleaned_segment.h"
#include "storage/cleaner/due.h"
#include "storage/cleaner/segment_scan.h"
#include "storage/log/recovery.h"
#include "storage/log/log_locks.h"

#define BUFFER_BYTES_MAX ((size_t)64 << 20)
/* Delete horizons make records a little longer, and a segment's positions have 31 bits. */
#define MERGED_BYTES_MAX ((uint64_t)3 << 29)
/* What a step counts as at least, so that a slice over many tiny segments stays short. */
#define STEP_BYTES_LEAST ((uint64_t)64 << 10)
/* The inputs of a swap are freed in the background. If the next output does not fit meanwhile, the
 * round pauses and tries again, this many times. */
#define SPACE_WAITS_MAX 3

struct input {
    struct segment *segment; /* a reference; NULL once the second pass is beyond it */
    uint32_t first_ordinal;  /* of its records in the key map */
    bool was_closed;         /* its files were, when the round began */
};

enum phase { PHASE_BEGIN, PHASE_MAP, PHASE_CLEAN, PHASE_DONE };

struct round {
    struct log *log;
    struct round_options options;
    struct round_progress progress;
    enum phase phase;
    uint32_t cuts;         /* log_cleaning.cuts when the round began */
    int64_t stable_offset; /* the last stable offset then */
    uint64_t merged_bytes_max, merged_entries_max;

    struct input *inputs;
    int input_count, at; /* `at` is the input that is being read */
    struct segment_scan scan;
    struct batch_filter filter;

    /* The inputs [group_first, group_end) become one segment. They are equal between groups. */
    int group_first, group_end;
    int64_t group_next_offset;
    int32_t group_leader_epoch; /* of the batch before the group */
    struct cleaned_segment output;
    int space_waits_left;
};

struct round *round_new(struct log *l, const struct round_options *o)
{
    struct round *r = xcalloc(1, sizeof *r);

    r->log = log_ref(l);
    r->options = *o;
    r->options.buffer_bytes = MIN(MAX(o->buffer_bytes / 2, BATCH_READER_SMALL), BUFFER_BYTES_MAX);
    segment_scan_init(&r->scan, l, r->options.buffer_bytes);
    batch_filter_init(&r->filter);
    mutex_lock(&l->lock);
    r->cuts = l->cleaning.cuts;
    log_unlock(l);
    return r;
}

static void release_inputs(struct round *r, int first, int end)
{
    for (int i = first; i < end; i++) {
        if (r->inputs[i].segment != NULL)
            segment_unref(r->inputs[i].segment);
        r->inputs[i].segment = NULL;
    }
}

void round_free(struct round *r)
{
    cleaned_segment_discard(&r->output);
    release_inputs(r, 0, r->input_count);
    free(r->inputs);
    batch_filter_deinit(&r->filter);
    segment_scan_deinit(&r->scan);
    log_unref(r->log);
    free(r);
}

const struct round_progress *round_progress(const struct round *r)
{
    return &r->progress;
}

/* ERR_CLOSED abandons the round (K11). */
static enum err check_log(struct round *r)
{
    struct log *l = r->log;

    mutex_lock(&l->lock);
    bool is_same = cleanable_is_compacted(l) && (l->cleaning.cuts == r->cuts || MUTANT(84)) &&
                   l->cleaning.removal_offset >= r->filter.removal_offset;

    log_unlock(l);
    return is_same ? ERR_NONE : ERR_CLOSED;
}

/* Whether retention or DeleteRecords has removed the input. They remove the oldest first, so the
 * round can go on with the later ones. */
static bool is_gone(struct round *r, int input)
{
    mutex_lock(&r->log->lock);
    bool gone = r->inputs[input].segment->is_gone;

    log_unlock(r->log);
    if (MUTANT(84))
        return false;
    return gone && !MUTANT(88);
}

/* ---- the beginning ---- */

static void take_inputs(struct round *r, struct log *l, struct cleanable *part) REQUIRES(l->lock)
{
    struct batch_filter *f = &r->filter;

    cleanable_find(l, r->stable_offset, f->now_unix_ms, part);
    r->inputs = xcalloc((size_t)part->segment_count + 1, sizeof *r->inputs);
    for (; r->input_count < part->segment_count; r->input_count++) {
        struct segment *s = l->segments[r->input_count];

        r->inputs[r->input_count] =
            (struct input){.segment = segment_ref(s), .was_closed = s->file == NULL};
    }
    /* The marker of a transaction that begins below the limit may lie in any later segment. */
    for (int i = 0; i < l->segment_count; i++) {
        const struct txn_index *x = l->segments[i]->aborted;

        for (uint32_t k = 0; x != NULL && k < x->count; k++) {
            if (x->v[k].first_offset < part->limit)
                txn_index_append(&f->facts.aborted, &x->v[k]);
        }
    }
    f->cleaned_offset = l->cleaning.stored->cleaned_offset;
    f->map_end = part->limit;
    f->was_mirror = l->link.was_mirror;
    f->final_offset = part->limit >= r->stable_offset ? part->limit - 1 : -1;
    f->removal_offset = l->cleaning.removal_offset;
    f->delete_retention_ms = MAX(l->config->delete_retention_ms, (int64_t)0);
    r->merged_bytes_max = MIN((uint64_t)l->config->segment_bytes, MERGED_BYTES_MAX);
    r->merged_bytes_max =
        MIN(r->merged_bytes_max, log_space_compacted_segment_bytes(l->dir->budget)); /* SP5 */
    r->merged_entries_max = (uint64_t)l->config->segment_index_bytes / 12;
}

/* Syncs the producer snapshot at the limit (K10), and reads it. As upkeep. */
static enum err read_producers(struct round *r)
{
    char name[SEGMENT_NAME_SIZE], path[LOG_PATH_MAX];
    struct log *l = r->log;
    struct errmsg *why = &r->progress.why;
    struct producer_state state;
    uint8_t *p = NULL;
    size_t size = 0;
    enum err e = log_keep_producers(l, r->filter.map_end, why);

    segment_file_name(r->filter.map_end, ".snapshot", name);
    log_path(l, name, path);
    if (e == ERR_NONE)
        e = file_slurp(l->env, path, SMALL_FILE_BYTES_MAX, &p, &size, why);
    producer_state_init(&state, env_random_u64(l->env));
    if (e == ERR_NONE)
        e = producer_state_decode(&state, p, size, why);
    if (e == ERR_NONE)
        producer_facts_complete(&r->filter.facts, &state);
    producer_state_deinit(&state);
    free(p);
    return e;
}

static enum err plan(struct round *r, struct cleanable *part)
{
    struct log *l = r->log;

    log_lock_upkeep(l);

    enum err e = check_log(r);

    if (e == ERR_NONE) {
        mutex_lock(&l->lock);
        take_inputs(r, l, part);
        log_unlock(l);
        if (part->limit < r->filter.cleaned_offset)
            e = ERR_CLOSED;
    }
    if (e == ERR_NONE && r->input_count > 0)
        e = read_producers(r);
    log_unlock_upkeep(l);
    if (e == ERR_NO_DESCRIPTORS)
        log_dir_crowded(l->dir);
    return e == ERR_AGAIN || e == ERR_NO_DESCRIPTORS ? ERR_CLOSED : e;
}

static enum err begin(struct round *r)
{
    struct log *l = r->log;
    struct batch_filter *f = &r->filter;
    int64_t high_watermark = MIN(r->options.high_watermark, log_end_offset(l));
    struct cleanable part;

    /* K9. The markers that decide the transactions below the limit lie below the high watermark,
     * so they are synced too. */
    r->options.high_watermark = high_watermark;
    r->stable_offset = MUTANT(86) ? high_watermark : log_last_stable_offset(l, high_watermark);
    if (l->recovery_point < high_watermark && !MUTANT(77))
        log_sync(l);
    if (l->recovery_point < high_watermark && !MUTANT(77))
        return ERR_CLOSED;
    f->now_unix_ms = env_unix_ms(l->env);
    env_random(l->env, &f->secret, sizeof f->secret);

    enum err e = plan(r, &part);

    r->progress.failed_offset = f->cleaned_offset;
    if (e != ERR_NONE)
        return e;
    /* An estimate that is too low only ends the round early. */
    if (!key_map_init(&f->map, MIN(part.dirty_offsets, part.dirty_bytes), r->options.map_bytes,
                      r->options.load_factor)) {
        errmsg_set(&r->progress.why, "there is no memory for the key map; lower "
                                     "log.cleaner.dedupe.buffer.size");
        return ERR_TOO_LARGE;
    }
    r->progress.map_bytes = f->map.bytes;
    r->phase = PHASE_MAP;
    return ERR_NONE;
}

/* ---- reading ---- */

static uint64_t work_done(const struct round *r)
{
    return r->progress.read_bytes + r->filter.stream.decompressed_bytes;
}

/* The batch has a valid CRC, so the disk is not at fault, and every replica has the same bytes. */
static enum err unreadable(struct round *r, enum err e)
{
    if (e == ERR_NONE)
        return e;
    errmsg_set(&r->progress.why, "the batch has a valid CRC, but its records %s",
               e == ERR_TOO_LARGE        ? "are too large to be rewritten"
               : e == ERR_INVALID_RECORD ? "are malformed"
                                         : "cannot be decompressed");
    return ERR_INVALID_RECORD;
}

/* Gives the next batches of the current input to `visit`, which may return ERR_NOT_FOUND to stop.
 */
static enum err read_input(struct round *r, uint64_t bytes,
                           enum err (*visit)(struct round *r, const struct record_batch *b))
{
    uint64_t until = work_done(r) + bytes;
    struct record_batch b;
    enum err e = segment_scan_begin(&r->scan, r->inputs[r->at].segment, bytes, &r->progress.why);

    if (e != ERR_NONE)
        return e;
    do {
        e = segment_scan_next(&r->scan, &b, &r->progress.why);
        if (e != ERR_NONE)
            break;
        r->progress.read_bytes += (uint64_t)b.size_bytes;
        r->progress.failed_offset = b.base_offset;
        e = visit(r, &b);
    } while (e == ERR_NONE && work_done(r) < until);
    segment_scan_end(&r->scan);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

static bool input_has_ended(const struct round *r)
{
    return r->scan.position == r->inputs[r->at].segment->size_bytes;
}

static void next_input(struct round *r)
{
    if (r->inputs[r->at].was_closed)
        log_descriptors_close(r->log, r->inputs[r->at].segment);
    r->at++;
    segment_scan_restart(&r->scan);
}

/* ---- the first pass ---- */

static enum err map_batch(struct round *r, const struct record_batch *b)
{
    enum err e = unreadable(r, batch_filter_map(&r->filter, b));

    return e == ERR_NONE && r->scan.next_offset > r->filter.map_end ? ERR_NOT_FOUND : e;
}

static void end_first_pass(struct round *r)
{
    const struct key_map *m = &r->filter.map;
    int count = r->input_count;

    while (r->input_count > 0 &&
           r->inputs[r->input_count - 1].segment->base_offset >= r->filter.map_end)
        r->input_count--;
    release_inputs(r, r->input_count, count);
    r->progress.map_utilization =
        MAX((double)m->key_count * sizeof(struct key_slot), (double)m->record_count * 2) /
        (double)MAX(r->options.map_bytes, (uint64_t)KEY_MAP_BYTES_MIN);
    r->phase = PHASE_CLEAN;
    r->at = 0;
    segment_scan_restart(&r->scan);
}

static enum err map_step(struct round *r, uint64_t bytes)
{
    struct batch_filter *f = &r->filter;

    if (r->at == r->input_count || r->inputs[r->at].segment->base_offset >= f->map_end) {
        end_first_pass(r);
        return ERR_NONE;
    }

    bool is_wanted =
        r->inputs[r->at].segment->next_offset > f->cleaned_offset && !is_gone(r, r->at);
    enum err e = is_wanted ? read_input(r, bytes, map_batch) : ERR_NONE;

    if (e == ERR_NONE && (!is_wanted || input_has_ended(r) || r->scan.next_offset > f->map_end)) {
        next_input(r);
        r->inputs[r->at].first_ordinal = f->map.record_count;
    }
    return e;
}

/* ---- the second pass ---- */

/* Retention deletes a segment by its youngest record. If every round merged young records into the
 * oldest segment, that segment would never expire. */
static bool would_delay_retention(const struct log *l, const struct segment *first,
                                  const struct segment *s) REQUIRES(l->lock)
{
    const struct log_config *c = l->config;
    int64_t span_ms =
        c->counts_arrival ? log_age_span_ms(l, first->base_offset, s->next_offset - 1) : 0;

    if (first->first_timestamp_ms >= 0)
        span_ms = MAX(span_ms, MAX(s->max_timestamp_ms, (int64_t)0) - first->first_timestamp_ms);
    return c->cleanup_delete && c->retention_ms >= 0 &&
           span_ms > MAX(c->retention_ms, c->segment_ms);
}

/* While room is short, fewer segments are merged, so that less is copied at once. */
static void form_group(struct round *r)
{
    const struct segment *first = r->inputs[r->at].segment;
    uint64_t bytes_max = MIN(r->merged_bytes_max, log_space_cleaner_room_bytes(r->log) / 2);
    uint64_t bytes = 0, entries = 0;

    r->group_next_offset = first->base_offset;
    r->group_leader_epoch = r->filter.leader_epoch;
    mutex_lock(&r->log->lock);
    for (r->group_end = r->at; r->group_end < r->input_count; r->group_end++) {
        const struct segment *s = r->inputs[r->group_end].segment;

        bytes += s->size_bytes;
        entries += index_count(&s->offsets);
        if (s != first && (bytes > bytes_max || entries > r->merged_entries_max ||
                           !segment_can_hold(first, s->next_offset - 1) ||
                           would_delay_retention(r->log, first, s)))
            break;
        if (s->size_bytes > 0)
            r->group_next_offset = s->next_offset;
    }
    log_unlock(r->log);
    r->filter.ordinal = r->inputs[r->at].first_ordinal;
}

static enum err open_output(struct round *r)
{
    mutex_lock(&r->log->structure);

    enum err e = check_log(r);

    if (e == ERR_NONE)
        e = cleaned_segment_open(&r->output, r->log, r->inputs[r->group_first].segment->base_offset,
                                 r->options.buffer_bytes, &r->progress.why);
    mutex_unlock(&r->log->structure);
    return e;
}

/* Drops the output, and goes back to the front of the group. */
static void restart_group(struct round *r)
{
    cleaned_segment_discard(&r->output);
    r->at = r->group_first;
    r->filter.ordinal = r->inputs[r->at].first_ordinal;
    r->filter.leader_epoch = r->group_leader_epoch;
    segment_scan_restart(&r->scan);
}

/* ERR_EXISTS: the segment has no output yet, and needs one because this batch changes. */
static enum err clean_batch(struct round *r, const struct record_batch *b)
{
    bool is_last = r->scan.next_offset == r->group_next_offset;
    struct record_batch cleaned;
    enum batch_fate fate;
    enum err e = unreadable(r, batch_filter_clean(&r->filter, b, is_last, &fate, &cleaned));

    if (e != ERR_NONE)
        return e;
    if (r->output.segment == NULL)
        return fate == BATCH_UNCHANGED ? ERR_NONE : ERR_EXISTS;
    if (fate == BATCH_DROPPED)
        return ERR_NONE;
    r->progress.written_bytes += (uint64_t)cleaned.size_bytes;
    return cleaned_segment_add(&r->output, &cleaned, batch_filter_index_entry(&r->filter, &cleaned),
                               &r->progress.why);
}

/* If records were cleaned by the outcome of a transaction, its marker has shaped the log too. */
static int64_t touched_offset(const struct round *r)
{
    return r->filter.saw_transactions ? r->options.high_watermark : r->filter.map_end;
}

static enum err swap(struct round *r)
{
    struct log *l = r->log;

    /* JN3. The inputs are sealed, so they get no further runs. */
    enum err left = log_commit_leave(l, &r->progress.why);

    log_commit_return(l);
    log_lock_upkeep(l);

    struct cleaned_state state = log_cleaned_state(l);
    enum err e = left == ERR_NONE ? check_log(r) : ERR_CLOSED;

    if (e == ERR_NONE && is_gone(r, r->group_first))
        e = ERR_AGAIN; /* K11 */
    if (e == ERR_NONE && state.touched_offset < touched_offset(r)) {
        state.touched_offset = touched_offset(r);
        e = log_store_cleaned(l, &state, &r->progress.why); /* K10 */
    }
    if (e == ERR_NONE)
        e = cleaned_segment_swap(&r->output, r->inputs[r->group_end - 1].segment->base_offset,
                                 &r->progress.why);
    log_unlock_upkeep(l);
    if (e == ERR_NONE)
        r->space_waits_left = SPACE_WAITS_MAX;
    return e;
}

/* The clock would remove the inputs within a second. Meanwhile the next outputs could fill a disk
 * that is low on space. */
static void free_inputs_soon(const struct log_dir *d)
{
    uint64_t usable_bytes;

    if (log_space_is_low(d, &usable_bytes))
        d->calls->remove_now(d->manager);
}

static enum err end_group(struct round *r)
{
    bool has_output = r->output.segment != NULL;
    const struct segment *result =
        has_output ? r->output.segment : r->inputs[r->group_first].segment;
    uint64_t output_bytes = result->size_bytes;
    enum err e = ERR_NONE;

    if (has_output) {
        e = cleaned_segment_finish(&r->output, &r->progress.why);
        if (e == ERR_NONE)
            e = swap(r);
    }
    if (e != ERR_NONE)
        return e == ERR_NO_DESCRIPTORS ? ERR_CLOSED : e;
    r->progress.output_bytes += output_bytes;
    for (int i = r->group_first; i < r->group_end; i++)
        r->progress.input_bytes += r->inputs[i].segment->size_bytes;
    release_inputs(r, r->group_first, r->group_end);
    r->group_first = r->group_end;
    if (has_output)
        free_inputs_soon(r->log->dir);
    return ERR_NONE;
}

static enum err finish(struct round *r)
{
    struct log *l = r->log;
    const struct batch_filter *f = &r->filter;

    log_lock_upkeep(l);

    struct cleaned_state state = log_cleaned_state(l);
    enum err e = check_log(r);

    state.cleaned_offset = f->map_end;
    state.touched_offset = MAX(state.touched_offset, touched_offset(r));
    state.expiry_ms = f->expiry_ms;
    state.held_offset = f->held_offset;
    state.held_expiry_ms = f->held_expiry_ms;
    if (e == ERR_NONE)
        e = log_store_cleaned(l, &state, &r->progress.why);
    if (e == ERR_NONE) {
        r->progress.cleaned_offset = f->map_end;
        r->phase = PHASE_DONE;
        log_dir_start_moved(l->dir); /* the checkpoints, with Kafka's of the cleaner, are due */
        mutex_lock(&l->lock);
        struct log_observer observer = l->observer;

        log_unlock(l);
        if (observer.on_start_offset != NULL)
            observer.on_start_offset(observer.ctx, l);
    }
    log_unlock_upkeep(l);
    return e;
}

static void skip_gone_input(struct round *r)
{
    r->group_leader_epoch = INT32_MIN;
    restart_group(r);
    release_inputs(r, r->at, r->at + 1);
    r->group_first = r->group_end = ++r->at;
}

static enum err clean_step(struct round *r, uint64_t bytes)
{
    if (r->group_first == r->input_count)
        return finish(r);
    if (is_gone(r, r->group_first)) {
        skip_gone_input(r);
        return ERR_NONE;
    }
    if (r->group_first == r->group_end)
        form_group(r);
    if (r->at == r->group_end)
        return end_group(r);

    bool must_merge = r->group_end - r->group_first > 1 && r->output.segment == NULL;
    enum err e = must_merge ? ERR_EXISTS : read_input(r, bytes, clean_batch);

    if (e == ERR_EXISTS) {
        restart_group(r);
        e = open_output(r);
        if (e != ERR_NONE)
            cleaned_segment_discard(&r->output);
    } else if (e == ERR_NONE && input_has_ended(r)) {
        next_input(r);
    }
    return e;
}

/* ---- slices ---- */

static enum round_state state_without_space(struct round *r)
{
    if (r->group_first < r->group_end) {
        restart_group(r);
        r->group_end = r->group_first; /* it is formed again, for the room that there is then */
        if (r->space_waits_left-- > 0)
            return ROUND_WAITING;
    }
    r->progress.lacked_space = true;
    return ROUND_FAILED;
}

static enum round_state state_after(struct round *r, enum err e)
{
    switch (e) {
    case ERR_NONE:
    case ERR_AGAIN: /* an index was rebuilt, or a segment was closed or deleted just now */
        return r->phase == PHASE_DONE ? ROUND_DONE : ROUND_RUNNING;
    case ERR_NO_DESCRIPTORS:
        log_dir_crowded(r->log->dir);
        return ROUND_WAITING;
    case ERR_CLOSED:
        return ROUND_ABANDONED;
    case ERR_NO_SPACE:
        return state_without_space(r);
    case ERR_TOO_LARGE:
    case ERR_INVALID_RECORD:
        return ROUND_FAILED;
    default:
        log_failed(r->log, e, &r->progress.why); /* D5 */
        log_kick(r->log);
        return ROUND_ABANDONED;
    }
}

enum round_state round_slice(struct round *r, uint64_t bytes)
{
    enum round_state state = ROUND_RUNNING;

    for (uint64_t left = MAX(bytes, (uint64_t)1); left > 0 && state == ROUND_RUNNING;) {
        uint64_t before = work_done(r);
        enum err e = check_log(r);

        r->progress.why.text[0] = '\0';
        if (e == ERR_NONE)
            e = r->phase == PHASE_BEGIN ? begin(r)
                : r->phase == PHASE_MAP ? map_step(r, left)
                                        : clean_step(r, left);
        state = state_after(r, e);
        left -= MIN(left, MAX(work_done(r) - before, STEP_BYTES_LEAST));
    }
    return state;
}
