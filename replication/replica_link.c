#include "replication/replica_link.h"

#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "replication/replica_internal.h"
#include "replication/replica_job.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_link.h"

/* A skip may need the file of gaps, a new segment and space in it, one after the other. */
#define SKIP_ATTEMPTS_MAX 4

/* ---- every replica of a mirror ---- */

void replica_link_take_state(struct replica *r, const struct partition_state *s)
{
    if (r->link.mode != s->link_mode || s->leader_epoch != partition_leader_epoch(r->partition)) {
        r->link.seal_wait = SEAL_WAIT_NONE;
        free(r->link.proof);
        r->link.proof = NULL;
    }
    r->link.mode = s->link_mode;
    r->link.is_promoted = s->writable_epoch > 0;
    if (s->link_mode == PARTITION_LINK_NONE)
        return;
    log_link_set(r->log, s->writable_epoch);
    replica_link_follow_skip(r); /* a crash may have kept the high watermark and lost the start */
}

void replica_link_follow_skip(struct replica *r)
{
    int64_t end = log_link_skip_end(r->log);

    /* This fails only if the log is offline or closed, which its observer reports. */
    if (end > log_start_offset(r->log) && end <= partition_high_watermark(r->partition))
        (void)!log_advance_start(r->log, end);
}

bool replica_link_enter_epoch(struct replica *r)
{
    return !r->link.is_promoted ||
           log_link_enter_epoch(r->log, partition_leader_epoch(r->partition));
}

static enum err check_mode(struct replica *r, int32_t leader_epoch, enum partition_link_mode mode)
    REQUIRES(r->lock)
{
    enum err e = replica_check_leader(r, leader_epoch);

    if (e == ERR_KAFKA_STORAGE_ERROR)
        return e;
    if (e != ERR_NONE || r->link.mode != mode || partition_awaits_report(r->partition)) /* R26 */
        return ERR_FENCED_LEADER_EPOCH;
    return ERR_NONE;
}

/* ---- fetching ---- */

bool replica_link_view(struct replica *r, struct replica_link_view *out)
{
    mutex_lock(&r->lock);

    bool fetches = check_mode(r, -1, PARTITION_LINK_FETCHING) == ERR_NONE;
    int64_t high_watermark = partition_high_watermark(r->partition);

    *out = (struct replica_link_view){
        .leader_epoch = partition_leader_epoch(r->partition),
        .high_watermark = high_watermark,
        .last_stable_offset = log_last_stable_offset(r->log, high_watermark),
        .log_end_offset = log_end_offset(r->log),
        .is_under_min_isr = partition_under_min_isr(r->partition),
    };
    out->log_start_offset = MAX(log_start_offset(r->log), log_link_skip_end(r->log));
    out->has_open_transaction = log_oldest_open(r->log, &(struct producer_view){0});
    out->is_empty = out->log_start_offset == out->log_end_offset;
    mutex_unlock(&r->lock);
    return fetches;
}

/* P3: a follower takes an epoch to begin at its first batch, and the leader at its log's end. */
static enum err start_epoch(struct replica *r, const struct record_batch *b, int64_t now_unix_ms)
    REQUIRES(r->lock)
{
    int32_t epoch = b->partition_leader_epoch;
    int64_t end = log_end_offset(r->log);

    if (epoch == r->link.appended_epoch || b->base_offset <= end)
        return ERR_NONE;
    mutex_unlock(&r->lock);

    enum err e = log_link_append_epoch_start(r->log, epoch, now_unix_ms);

    mutex_lock(&r->lock);
    if (e == ERR_NONE) {
        r->link.appended_epoch = epoch;
        r->link.epoch_start_end = end + 1;
    }
    return e;
}

static enum err append_batch(struct replica *r, const struct record_batch *b, int64_t now_unix_ms)
    REQUIRES(r->lock)
{
    enum err e = log_link_admits(r->log, b) ? start_epoch(r, b, now_unix_ms) : ERR_INVALID_RECORD;

    mutex_unlock(&r->lock);
    if (e == ERR_NONE)
        e = log_append_replicated(r->log, b, b->ptr, now_unix_ms);
    mutex_lock(&r->lock);
    if (e != ERR_NONE)
        return e;
    r->link.appended_epoch = b->partition_leader_epoch;
    r->link.epoch_start_end = 0;
    replica_traffic_on_append(r, (size_t)b->size_bytes, b->record_count);
    return ERR_NONE;
}

static enum err append(struct replica *r, const struct replica_link_append *a, size_t *taken,
                       size_t *room) REQUIRES(r->lock)
{
    int64_t end = log_end_offset(r->log);
    /* The caller repeats an append that got no further than the epoch start. */
    bool is_repeated = end == r->link.epoch_start_end && a->expected_end == end - 1;

    if (a->expected_end != end && !is_repeated)
        return ERR_OFFSET_OUT_OF_RANGE;
    while (*taken < a->records_size) {
        uint8_t *bytes = a->records + *taken;
        struct record_batch b;

        if (record_batch_parse(bytes, a->records_size - *taken, &b) != ERR_NONE)
            return ERR_INVALID_RECORD;
        b.partition_leader_epoch = partition_leader_epoch(r->partition);
        record_batch_patch(bytes, b.base_offset, b.partition_leader_epoch); /* Y1 */

        enum err e = append_batch(r, &b, a->now_unix_ms);

        if (e == ERR_AGAIN)
            *room = (size_t)b.size_bytes;
        if (e != ERR_NONE)
            return e;
        *taken += (size_t)b.size_bytes;
    }
    return ERR_NONE;
}

enum err replica_link_append(struct replica *r, const struct replica_link_append *a, size_t *taken,
                             size_t *room) NO_LOCK_CHECK
{
    *taken = *room = 0;

    int64_t end_before = replica_begin_appends(r);
    enum err e = check_mode(r, a->leader_epoch, PARTITION_LINK_FETCHING);

    if (e == ERR_NONE)
        e = append(r, a, taken, room);
    replica_end_appends(r, end_before);
    return e;
}

static enum err advance_start(struct replica *r, int64_t offset) REQUIRES(r->lock)
{
    int64_t start = MIN(offset, partition_high_watermark(r->partition));

    if (start <= log_start_offset(r->log))
        return ERR_NONE;

    enum err e = log_advance_start(r->log, start);

    if (e == ERR_NONE) /* Y20: after a crash, the source may not be there to name it again. */
        log_keep_start(r->log);
    replica_wake_all(r); /* idle sessions report the new start, and consumers may be below it */
    return e;
}

enum err replica_link_advance_start(struct replica *r, int32_t leader_epoch, int64_t offset)
{
    mutex_lock(&r->lock);

    enum err e = check_mode(r, leader_epoch, PARTITION_LINK_FETCHING);

    if (e == ERR_NONE)
        e = advance_start(r, offset);
    mutex_unlock(&r->lock);
    return e;
}

/* The skip ends the open transactions without a result, so their records must be deleted first. */
static enum err skip(struct replica *r, int64_t offset, int64_t now_unix_ms) REQUIRES(r->lock)
{
    int32_t epoch = partition_leader_epoch(r->partition);
    int64_t end = log_end_offset(r->log);
    struct producer_view open;

    if (offset <= end || offset > LOG_LINK_OFFSET_MAX)
        return ERR_OFFSET_OUT_OF_RANGE;

    enum err e = advance_start(r, offset);

    if (e == ERR_NONE && log_start_offset(r->log) < end && log_oldest_open(r->log, &open))
        e = ERR_AGAIN;
    mutex_unlock(&r->lock);
    if (e == ERR_NONE)
        e = log_link_append_skip(r->log, offset, epoch, now_unix_ms);
    mutex_lock(&r->lock);
    if (e == ERR_NONE)
        r->link.appended_epoch = epoch;
    return e;
}

enum err replica_link_restart(struct replica *r, int32_t leader_epoch, int64_t offset) NO_LOCK_CHECK
{
    int64_t now_unix_ms = env_unix_ms(r->manager->options.env);
    enum err e = ERR_AGAIN;

    for (int i = 0; e == ERR_AGAIN && i < SKIP_ATTEMPTS_MAX; i++) {
        if (i > 0)
            log_link_make_room(r->log);

        int64_t end_before = replica_begin_appends(r);

        e = check_mode(r, leader_epoch, PARTITION_LINK_FETCHING);
        if (e == ERR_NONE)
            e = skip(r, offset, now_unix_ms);
        replica_end_appends(r, end_before);
    }
    return e;
}

/* ---- comparing with the source ---- */

enum err replica_link_tail(struct replica *r, struct replica_link_tail *out)
{
    return log_link_tail(r->log, &out->offset, &out->bytes);
}

struct log_reader {
    struct log *log;
    uint8_t *bytes;
};

static enum err read_batch(void *ctx, int64_t offset, struct record_batch *out)
{
    struct log_reader *reader = ctx;

    return log_link_read_batch(reader->log, offset, &reader->bytes, out);
}

enum err replica_link_compare(struct replica *r, struct link_compare c, struct link_comparison *out)
{
    struct log_reader reader = {.log = r->log};

    c.from = MAX(c.from, log_start_offset(r->log));
    c.touched_offset = log_touched_offset(r->log);
    c.read = read_batch;
    c.ctx = &reader;

    enum err e = link_compare_run(&c, out);

    free(reader.bytes);
    /* A tombstone that the cleaner has removed meanwhile looks like a missed one. */
    if (e == ERR_NONE && out->has_suspects && c.touched_offset != log_touched_offset(r->log))
        return ERR_AGAIN;
    return e;
}

void replica_link_set_proof(struct replica *r, int32_t leader_epoch,
                            const struct replica_link_proof *proof)
{
    mutex_lock(&r->lock);
    if (check_mode(r, leader_epoch, PARTITION_LINK_FETCHING) == ERR_NONE) {
        if (r->link.proof == NULL)
            r->link.proof = xmalloc(sizeof *proof);
        *r->link.proof = *proof;
    }
    mutex_unlock(&r->lock);
}

struct replica_link_proof replica_link_proof(struct replica *r)
{
    struct replica_link_proof proof = {0};

    mutex_lock(&r->lock);
    if (check_mode(r, -1, PARTITION_LINK_FETCHING) == ERR_NONE && r->link.proof != NULL)
        proof = *r->link.proof;
    mutex_unlock(&r->lock);
    return proof;
}

void replica_link_proof_encode(struct replica_link_proof proof, uint64_t now_ns, uint8_t *out)
{
    store_be64(out, proof.equal_ns != 0 ? elapsed_ns(now_ns, proof.equal_ns) : UINT64_MAX);
    store_be64(out + 8, proof.promotion);
    out[16] = proof.is_partial;
}

struct replica_link_proof replica_link_proof_decode(const uint8_t *in, uint64_t asked_ns)
{
    uint64_t age_ns = load_be64(in);

    return (struct replica_link_proof){.equal_ns = age_ns < asked_ns ? asked_ns - age_ns : 0,
                                       .promotion = load_be64(in + 8),
                                       .is_partial = in[16] != 0};
}

/* ---- sealing ---- */

static enum err abort_some(struct replica *r, int64_t now_unix_ms) REQUIRES(r->lock)
{
    struct producer_view open;
    enum err e = ERR_NONE;

    for (int i = 0; e == ERR_NONE && i < REPLICA_LINK_ABORTS_MAX && log_oldest_open(r->log, &open);
         i++) {
        const struct log_marker m = {.producer_id = open.producer_id,
                                     .producer_epoch = (int16_t)open.producer_epoch,
                                     .serial = MAX(open.coordinator_epoch, 0)};

        e = replica_append_marker(r, &m, now_unix_ms);
    }
    return e;
}

struct abort_job {
    struct replica_job job;
    struct replica_link_seal step;
};

static void run_aborts(struct replica_job *j)
{
    const struct replica_link_seal *s = &CONTAINER_OF(j, struct abort_job, job)->step;
    struct replica *r = j->replica;
    int64_t end_before = replica_begin_appends(r);
    enum err e = check_mode(r, s->leader_epoch, PARTITION_LINK_ABORTING);

    if (e == ERR_NONE)
        e = abort_some(r, s->now_unix_ms);
    r->link.has_abort_failed = e == ERR_KAFKA_STORAGE_ERROR;
    r->link.is_aborting = false;
    replica_end_appends(r, end_before);
    if (e == ERR_AGAIN)
        replica_ask_for_marker_room(r);
}

static void free_abort_job(struct replica_job *j)
{
    free(CONTAINER_OF(j, struct abort_job, job));
}

static void begin_aborts(struct replica *r, const struct replica_link_seal *s)
{
    mutex_lock(&r->lock);

    bool begins = !r->link.is_aborting && log_oldest_open(r->log, &(struct producer_view){0});

    r->link.is_aborting = r->link.is_aborting || begins;
    mutex_unlock(&r->lock);
    if (!begins)
        return;

    struct abort_job *j = xmalloc(sizeof *j);

    *j = (struct abort_job){.job = {.work = run_aborts, .done = free_abort_job}, .step = *s};
    replica_job_queue(&j->job, r, NULL);
}

static enum seal_wait seal_wait_of(struct replica *r, enum err e, bool aborts) REQUIRES(r->lock)
{
    int64_t end = log_end_offset(r->log);
    struct producer_view open;

    if (e == ERR_KAFKA_STORAGE_ERROR)
        return SEAL_WAIT_DISK;
    if (e == ERR_FENCED_LEADER_EPOCH)
        return SEAL_WAIT_STATE;
    if (aborts && (r->link.is_aborting || log_oldest_open(r->log, &open)))
        return r->link.has_abort_failed ? SEAL_WAIT_DISK : SEAL_WAIT_MARKERS;
    if (log_durable_end_offset(r->log) < end)
        return SEAL_WAIT_SYNC;
    if (partition_high_watermark(r->partition) < end)
        return partition_under_min_isr(r->partition) ? SEAL_WAIT_MIN_ISR : SEAL_WAIT_FOLLOWERS;
    return SEAL_WAIT_NONE;
}

enum seal_wait replica_link_seal(struct replica *r, const struct replica_link_seal *s,
                                 int64_t *end_offset)
{
    if (s->aborts)
        begin_aborts(r, s);
    mutex_lock(&r->lock);
    *end_offset = log_end_offset(r->log);

    enum err e = check_mode(r, s->leader_epoch,
                            s->aborts ? PARTITION_LINK_ABORTING : PARTITION_LINK_SEALING);
    enum seal_wait wait = seal_wait_of(r, e, s->aborts);
    int64_t start = log_start_offset(r->log);
    bool is_start_kept = log_kept_start_offset(r->log) >= start;

    if (e == ERR_NONE && !is_start_kept)
        log_keep_start(r->log);
    if (wait == SEAL_WAIT_NONE && s->waits_for_start &&
        !(is_start_kept && partition_isr_has_start(r->partition, start)))
        wait = SEAL_WAIT_START;
    r->link.seal_wait = wait;
    mutex_unlock(&r->lock);
    if (wait == SEAL_WAIT_SYNC)
        log_request_sync(r->log);
    return wait;
}

enum seal_wait replica_link_seal_wait(struct replica *r)
{
    mutex_lock(&r->lock);

    enum seal_wait wait = r->link.seal_wait;

    mutex_unlock(&r->lock);
    return wait;
}
