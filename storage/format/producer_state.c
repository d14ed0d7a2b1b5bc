#include "storage/format/producer_state.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "protocol/records/crc32c.h"

#define SNAPSHOT_VERSION      1
#define SNAPSHOT_HEAD_BYTES   10u /* version, CRC, count */
#define SNAPSHOT_CRC_START    6u
#define SNAPSHOT_ENTRY_BYTES  46u
#define EXTENSION_BATCH_BYTES 24u
#define SECTION_HEAD_BYTES    8u /* name, count */
#define MARKER_ENTRY_BYTES    28u
#define SUM_ENTRY_BYTES       16u
#define LEFT_AFTER_LOAD_MS    ((int64_t)60 * 60 * 1000)
#define CONTROL_ABORT         0
#define CONTROL_COMMIT        1

void producer_state_init(struct producer_state *s, uint64_t seed)
{
    *s = (struct producer_state){.seed = seed};
}

void producer_state_clear(struct producer_state *s)
{
    uint64_t seed = s->seed;

    producer_state_deinit(s);
    producer_state_init(s, seed);
}

void producer_state_deinit(struct producer_state *s)
{
    if (s->made) {
        for (struct hmap_node *n; (n = hmap_pop(&s->producers)) != NULL;)
            free(CONTAINER_OF(n, struct producer, node));
        hmap_deinit(&s->producers);
        s->made = false;
    }
    s->oldest = s->newest = s->open_first = s->open_last = NULL;
    free(s->index_sums);
    s->index_sums = NULL;
    s->index_sum_count = s->marked_count = s->open_count = 0;
    free(s->ended);
    s->ended = NULL;
    s->ended_count = s->ended_capacity = 0;
}

static struct producer *find(const struct producer_state *s, int64_t producer_id)
{
    if (!s->made)
        return NULL;
    /* A producer often writes several batches in a row. */
    if (s->newest != NULL && s->newest->producer_id == producer_id)
        return s->newest;

    uint64_t hash = hmap_hash(&s->producers, &producer_id, sizeof producer_id);

    for (struct hmap_node *n = hmap_first_with_hash(&s->producers, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct producer *p = CONTAINER_OF(n, struct producer, node);

        if (p->producer_id == producer_id)
            return p;
    }
    return NULL;
}

const struct producer *producer_state_find(const struct producer_state *s, int64_t producer_id)
{
    return find(s, producer_id);
}

/* Transactions open at the log's end, so the list stays in order. */
static void link_open(struct producer_state *s, struct producer *p)
{
    p->open_before = s->open_last;
    p->open_after = NULL;
    *(p->open_before != NULL ? &p->open_before->open_after : &s->open_first) = p;
    s->open_last = p;
    s->open_count++;
}

static void unlink_open(struct producer_state *s, struct producer *p)
{
    *(p->open_before != NULL ? &p->open_before->open_after : &s->open_first) = p->open_after;
    *(p->open_after != NULL ? &p->open_after->open_before : &s->open_last) = p->open_before;
    s->open_count--;
}

static bool has_marker(const struct producer *p)
{
    return p->coordinator_epoch >= 0;
}

static void set_serial(struct producer_state *s, struct producer *p, int32_t serial)
{
    s->marked_count -= has_marker(p);
    p->coordinator_epoch = serial;
    s->marked_count += has_marker(p);
}

static void link_newest(struct producer_state *s, struct producer *p)
{
    p->older = s->newest;
    p->newer = NULL;
    *(p->older != NULL ? &p->older->newer : &s->oldest) = p;
    s->newest = p;
}

static void unlink_producer(struct producer_state *s, struct producer *p)
{
    *(p->older != NULL ? &p->older->newer : &s->oldest) = p->newer;
    *(p->newer != NULL ? &p->newer->older : &s->newest) = p->older;
}

static void make_newest(struct producer_state *s, struct producer *p)
{
    unlink_producer(s, p);
    link_newest(s, p);
    p->silent_since_ns = 0;
}

static struct producer *add(struct producer_state *s, int64_t producer_id)
{
    struct producer *p = xcalloc(1, sizeof *p);

    if (!s->made) {
        hmap_init(&s->producers, s->seed);
        s->made = true;
    }
    p->producer_id = producer_id;
    p->producer_epoch = -1;
    p->coordinator_epoch = -1;
    p->last_timestamp_ms = -1;
    p->last_data_offset = -1;
    p->txn_first_offset = -1;
    hmap_insert(&s->producers, &p->node,
                hmap_hash(&s->producers, &producer_id, sizeof producer_id));
    link_newest(s, p);
    return p;
}

static void drop(struct producer_state *s, struct producer *p)
{
    s->marked_count -= has_marker(p);
    hmap_remove(&s->producers, &p->node);
    unlink_producer(s, p);
    free(p);
}

/* For one more. An open transaction is never forgotten: readers wait for its end. Producers with a
 * marker go only if they are the majority, so a flood of others cannot push them out (S16). Those
 * that are spared move to the end, so that the next call need not pass them again. */
static void make_room(struct producer_state *s)
{
    bool spare_marked = s->marked_count < PRODUCERS_PER_LOG_MAX / 2 && !MUTANT(43);

    if (producer_state_count(s) < PRODUCERS_PER_LOG_MAX)
        return;
    for (uint32_t left = producer_state_count(s); left > 0; left--) {
        struct producer *p = s->oldest;

        if (p->txn_first_offset < 0 && !(spare_marked && has_marker(p))) {
            drop(s, p);
            return;
        }
        make_newest(s, p);
    }
}

void producer_state_expire_unless(struct producer_state *s, uint64_t now_ns, int64_t expiration_ms,
                                  bool (*keep)(void *ctx, int64_t producer_id), void *ctx)
{
    for (struct producer *p = s->newest; p != NULL && p->silent_since_ns == 0; p = p->older)
        p->silent_since_ns = now_ns;
    for (struct producer *p = s->oldest, *next; p != NULL; p = next) {
        next = p->newer;
        if ((int64_t)(elapsed_ns(now_ns, p->silent_since_ns) / 1000000u) < expiration_ms)
            break; /* so it is with all who wrote later */
        if (has_marker(p) && keep != NULL && keep(ctx, p->producer_id) && !MUTANT(43))
            continue;
        if (p->txn_first_offset < 0)
            drop(s, p);
    }
}

void producer_state_expire(struct producer_state *s, uint64_t now_ns, int64_t expiration_ms)
{
    producer_state_expire_unless(s, now_ns, expiration_ms, NULL, NULL);
}

void producer_state_loaded(struct producer_state *s, uint64_t now_ns, int64_t now_unix_ms,
                           int64_t expiration_ms)
{
    int64_t silent_ms = MAX(expiration_ms - LEFT_AFTER_LOAD_MS, (int64_t)0);

    for (struct producer *p = s->oldest; p != NULL; p = p->newer) {
        int64_t told_ms = now_unix_ms - MAX(p->last_timestamp_ms, (int64_t)0);

        /* Whatever its records say, none has been silent for longer than who wrote before it. */
        silent_ms = MIN(MAX(told_ms, (int64_t)0), silent_ms);
        /* May lie before the clock's 0: it wraps, and the difference is right. */
        p->silent_since_ns = MAX(now_ns - (uint64_t)silent_ms * 1000000u, (uint64_t)1);
    }
}

/* ---- markers ---- */

bool transaction_marker_read(const struct record_batch *b, struct transaction_marker *out)
{
    struct record_iterator it;
    struct record r;
    bool found = false;

    if (!record_batch_is_control(b) || b->ptr == NULL ||
        record_iterator_init(&it, b, RECORDS_WHOLE, NULL, 4096) != ERR_NONE)
        return false;
    /* Key: int16 version, int16 kind. Value: int16 version, int32 coordinator epoch. */
    if (record_iterator_next(&it, &r) == ERR_NONE && r.key.len >= 4) {
        int16_t kind = (int16_t)load_be16(r.key.ptr + 2);

        found = kind == CONTROL_ABORT || kind == CONTROL_COMMIT;
        out->commit = kind == CONTROL_COMMIT;
        out->coordinator_epoch = r.value.len >= 6 ? (int32_t)load_be32(r.value.ptr + 2) : -1;
        found = found && r.value.len >= 6;
    }
    record_iterator_deinit(&it);
    return found;
}

/* ---- checking ---- */

static bool follows(int32_t last_sequence, int32_t next)
{
    return last_sequence == INT32_MAX ? next == 0 : next == last_sequence + 1;
}

static enum err check_sequence(const struct producer *p, const struct record_batch *b)
{
    /* A new epoch begins at 0 (KIP-360). */
    if (b->producer_epoch != p->producer_epoch)
        return b->base_sequence == 0 ? ERR_NONE : ERR_OUT_OF_ORDER_SEQUENCE_NUMBER;

    int32_t last = p->batch_count > 0 ? p->batches[p->batch_count - 1].last_sequence : -1;

    return follows(last, b->base_sequence) ? ERR_NONE : ERR_OUT_OF_ORDER_SEQUENCE_NUMBER;
}

static bool find_duplicate(const struct producer *p, const struct record_batch *b,
                           struct producer_verdict *out)
{
    if (p->producer_epoch != b->producer_epoch)
        return false;
    /* The newest comes first, because the oldest may only stand in for forgotten batches. */
    for (int i = p->batch_count - 1; i >= 0; i--) {
        const struct producer_batch *k = &p->batches[i];

        if (k->last_sequence != record_batch_last_sequence(b) ||
            k->offset_delta != b->last_offset_delta)
            continue;
        *out = (struct producer_verdict){
            .duplicate = true,
            .base_offset = k->last_offset - k->offset_delta,
            .last_offset = k->last_offset,
            .timestamp_ms = k->timestamp_ms,
        };
        return true;
    }
    return false;
}

/* The quorum has decided the transaction, so no epoch in the log may keep its marker out. */
static enum err check_marker(const struct record_batch *b, enum append_origin origin)
{
    struct transaction_marker marker;

    /* One whose record compaction has removed has nothing to read. */
    return origin == APPEND_REPLICA || transaction_marker_read(b, &marker) ? ERR_NONE
                                                                           : ERR_MALFORMED;
}

enum err producer_state_check(const struct producer_state *s, const struct record_batch *b,
                              enum append_origin origin, struct producer_verdict *out)
{
    *out = (struct producer_verdict){.duplicate = false};
    if (!record_batch_has_producer_id(b))
        return ERR_NONE;
    if (record_batch_is_control(b))
        return check_marker(b, origin);
    if (origin == APPEND_REPLICA)
        return ERR_NONE;

    const struct producer *p = MUTANT(12) ? NULL : find(s, b->producer_id);

    /* One of whom nothing is known, perhaps any more, may begin with any sequence, as in Kafka. */
    if (p == NULL || p->producer_epoch < 0 || find_duplicate(p, b, out))
        return ERR_NONE;
    if (b->producer_epoch < p->producer_epoch)
        return ERR_INVALID_PRODUCER_EPOCH;

    enum err e = check_sequence(p, b);

    if (e == ERR_NONE && p->txn_first_offset >= 0 && !record_batch_is_transactional(b))
        e = ERR_INVALID_TXN_STATE;
    return e;
}

/* Clients choose timestamps, and clocks differ, so only a clearly recent batch shows that its
 * producer has expired on no replica. */
static bool wrote_recently(const struct producer *p, const struct missed_batches *missed)
{
    if (p->batch_count == 0)
        return false;

    int64_t timestamp_ms = p->batches[p->batch_count - 1].timestamp_ms;

    return timestamp_ms <= missed->now_unix_ms &&
           timestamp_ms > missed->now_unix_ms - missed->expiration_ms / 2;
}

bool producer_state_cannot_check(const struct producer_state *s, const struct record_batch *b,
                                 const struct missed_batches *missed)
{
    const struct producer *p = find(s, b->producer_id);

    if (p == NULL || p->producer_epoch < 0)
        return true;
    /* An open transaction neither expires nor is compacted. */
    if (b->producer_epoch < p->producer_epoch || p->txn_first_offset >= 0)
        return false;

    bool same_epoch = b->producer_epoch == p->producer_epoch;

    if (same_epoch && p->last_data_offset < 0)
        return true;

    int32_t last =
        same_epoch && p->batch_count > 0 ? p->batches[p->batch_count - 1].last_sequence : -1;
    uint32_t skipped = ((uint32_t)b->base_sequence - (uint32_t)last - 1) & INT32_MAX;

    /* Each skipped sequence took an offset. A late copy of an earlier batch skips almost 2^31. */
    return skipped > 0 && skipped <= INT32_MAX / 2 &&
           p->last_data_offset < missed->below_offset - skipped && !wrote_recently(p, missed);
}

/* ---- updating ---- */

static void set_epoch(struct producer *p, int16_t epoch)
{
    if (p->producer_epoch != epoch)
        p->batch_count = 0;
    p->producer_epoch = epoch;
}

static void push_batch(struct producer *p, struct producer_batch b)
{
    if (p->batch_count == PRODUCER_BATCHES_KEPT) {
        memmove(&p->batches[0], &p->batches[1], sizeof p->batches - sizeof p->batches[0]);
        p->batch_count--;
    }
    p->batches[p->batch_count++] = b;
    p->last_data_offset = b.last_offset;
}

static void remember_ended(struct producer_state *s, const struct unreplicated_marker *m)
{
    if (s->ended_count == UNREPLICATED_MARKERS_MAX) {
        s->ended_count /= 2;
        memcpy(s->ended, s->ended + s->ended_count, s->ended_count * sizeof *s->ended);
    }
    if (s->ended_count == s->ended_capacity) {
        s->ended_capacity = s->ended_capacity == 0 ? 4 : s->ended_capacity * 2;
        s->ended = xrealloc(s->ended, s->ended_capacity * sizeof *s->ended);
    }
    s->ended[s->ended_count++] = *m;
}

static bool end_transaction(struct producer_state *s, struct producer *p,
                            const struct record_batch *b, struct completed_transaction *ended)
{
    struct transaction_marker marker;

    if (!transaction_marker_read(b, &marker))
        return false;
    remember_ended(s,
                   &(struct unreplicated_marker){
                       .producer_id = p->producer_id,
                       .offset = record_batch_last_offset(b),
                       .first_offset = p->txn_first_offset >= 0 ? p->txn_first_offset : INT64_MAX,
                       .serial_before = p->coordinator_epoch,
                   });
    set_epoch(p, b->producer_epoch);
    set_serial(s, p, marker.coordinator_epoch);
    if (p->txn_first_offset < 0)
        return false; /* an empty transaction: nothing depends on it */
    *ended = (struct completed_transaction){
        .producer_id = p->producer_id,
        .first_offset = p->txn_first_offset,
        .last_offset = record_batch_last_offset(b),
        .aborted = !marker.commit,
    };
    p->txn_first_offset = -1;
    unlink_open(s, p);

    int64_t open = producer_state_first_open(s);

    ended->last_stable_offset = open == INT64_MAX ? ended->last_offset + 1 : open;
    return true;
}

/* An open transaction holds the last stable offset back until the leader aborts it. Its epoch is
 * below that of any local producer, so a local transaction with the same id does not continue it.
 */
static void forget_source(struct producer_state *s)
{
    for (struct producer *p = s->oldest, *next; p != NULL; p = next) {
        next = p->newer;
        if (p->txn_first_offset < 0) {
            drop(s, p);
            continue;
        }
        set_serial(s, p, -1);
        p->producer_epoch = -1;
        p->batch_count = 0;
        p->last_data_offset = -1;
    }
}

/* The epoch falls if a follower copies batches of the source after it has led without an append, or
 * after its leader's snapshot (F10). The state then reaches the writable epoch again. */
void producer_state_enter_epoch(struct producer_state *s, int32_t leader_epoch,
                                int32_t writable_epoch)
{
    bool is_writable = writable_epoch > 0 && leader_epoch >= writable_epoch;

    if (is_writable && s->leader_epoch < writable_epoch && !MUTANT(206))
        forget_source(s);
    if (is_writable || s->leader_epoch > 0)
        s->leader_epoch = MAX(leader_epoch, 0);
}

bool producer_state_update(struct producer_state *s, const struct record_batch *b,
                           struct completed_transaction *ended)
{
    bool completed = false;

    if (record_batch_is_skip(b)) { /* Y5: the markers of open transactions may have been skipped */
        producer_state_clear(s);
        s->skip_end = record_batch_last_offset(b) + 1;
    } else if (record_batch_has_producer_id(b)) {
        struct producer *p = find(s, b->producer_id);

        if (p == NULL) {
            make_room(s);
            p = add(s, b->producer_id);
        } else {
            unlink_producer(s, p);
            link_newest(s, p);
        }
        p->last_timestamp_ms = b->max_timestamp;
        p->silent_since_ns = 0;
        if (record_batch_is_control(b)) {
            completed = end_transaction(s, p, b, ended);
        } else {
            set_epoch(p, b->producer_epoch);
            push_batch(p, (struct producer_batch){
                              .last_offset = record_batch_last_offset(b),
                              .timestamp_ms = b->max_timestamp,
                              .last_sequence = record_batch_last_sequence(b),
                              .offset_delta = b->last_offset_delta,
                          });
            if (record_batch_is_transactional(b) && p->txn_first_offset < 0) {
                p->txn_first_offset = b->base_offset;
                link_open(s, p);
            }
        }
    }
    return completed;
}

int64_t producer_state_first_open(const struct producer_state *s)
{
    return s->open_first != NULL ? s->open_first->txn_first_offset : INT64_MAX;
}

int64_t producer_state_open_end(const struct producer_state *s)
{
    int64_t end = 0;

    for (const struct producer *p = s->open_first; p != NULL; p = p->open_after)
        end = MAX(end, p->last_data_offset + 1);
    return end;
}

int64_t producer_state_first_unstable(const struct producer_state *s, int64_t high_watermark)
{
    int64_t first = producer_state_first_open(s);

    for (uint32_t i = 0; i < s->ended_count; i++) {
        if (s->ended[i].offset >= high_watermark)
            first = MIN(first, s->ended[i].first_offset);
    }
    return first;
}

void producer_state_forget_markers(struct producer_state *s, int64_t high_watermark)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < s->ended_count; i++) {
        if (s->ended[i].offset >= high_watermark)
            s->ended[kept++] = s->ended[i];
    }
    s->ended_count = kept;
}

/* ---- snapshots ---- */

uint32_t producer_state_count(const struct producer_state *s)
{
    return s->made ? (uint32_t)s->producers.count : 0;
}

static int by_id(const void *a, const void *b)
{
    const struct producer *x = *(const struct producer *const *)a;
    const struct producer *y = *(const struct producer *const *)b;

    return (x->producer_id > y->producer_id) - (x->producer_id < y->producer_id);
}

const struct producer **producer_state_sorted(const struct producer_state *s, uint32_t *count)
{
    const struct producer **all = xmalloc((producer_state_count(s) + 1) * sizeof *all);

    *count = 0;
    for (const struct producer *p = s->oldest; p != NULL; p = p->newer)
        all[(*count)++] = p;
    qsort(all, *count, sizeof *all, by_id);
    return all;
}

static uint8_t *encode_entry(uint8_t *at, const struct producer *p)
{
    const struct producer_batch *last = p->batch_count > 0 ? &p->batches[p->batch_count - 1] : NULL;

    store_be64(at, (uint64_t)p->producer_id);
    store_be16(at + 8, (uint16_t)p->producer_epoch);
    store_be32(at + 10, last != NULL ? (uint32_t)last->last_sequence : UINT32_MAX);
    store_be64(at + 14, last != NULL ? (uint64_t)last->last_offset : UINT64_MAX);
    store_be32(at + 22, last != NULL ? (uint32_t)last->offset_delta : 0);
    store_be64(at + 26, (uint64_t)p->last_timestamp_ms);
    store_be32(at + 34, (uint32_t)p->coordinator_epoch);
    store_be64(at + 38, (uint64_t)p->txn_first_offset);
    return at + SNAPSHOT_ENTRY_BYTES;
}

static uint8_t *encode_older(uint8_t *at, const struct producer *p)
{
    store_be64(at, (uint64_t)p->producer_id);
    at[8] = (uint8_t)(p->batch_count - 1);
    at += 9;
    for (int i = 0; i < p->batch_count - 1; i++) {
        store_be32(at, (uint32_t)p->batches[i].last_sequence);
        store_be64(at + 4, (uint64_t)p->batches[i].last_offset);
        store_be32(at + 12, (uint32_t)p->batches[i].offset_delta);
        store_be64(at + 16, (uint64_t)p->batches[i].timestamp_ms);
        at += EXTENSION_BATCH_BYTES;
    }
    return at;
}

/* Of a row of producers that begins with `oldest`. The CRC is left to seal(). */
static uint8_t *encode(const struct producer *oldest, size_t *size)
{
    uint32_t count = 0, with_older = 0;
    size_t extension = 0;

    for (const struct producer *p = oldest; p != NULL; p = p->newer) {
        count++;
        if (p->batch_count < 2)
            continue;
        with_older++;
        extension += 9 + (size_t)(p->batch_count - 1) * EXTENSION_BATCH_BYTES;
    }
    *size =
        SNAPSHOT_HEAD_BYTES + count * SNAPSHOT_ENTRY_BYTES + (with_older > 0 ? 8 + extension : 0);

    uint8_t *out = xmalloc(*size), *at = out + SNAPSHOT_HEAD_BYTES;
    uint8_t *older = at + count * SNAPSHOT_ENTRY_BYTES;

    store_be16(out, SNAPSHOT_VERSION);
    store_be32(out + 6, count);
    if (with_older > 0) {
        memcpy(older, "FMQ1", 4);
        store_be32(older + 4, with_older);
        older += 8;
    }
    for (const struct producer *p = oldest; p != NULL; p = p->newer) {
        at = encode_entry(at, p);
        if (p->batch_count >= 2)
            older = encode_older(older, p);
    }
    CHECK(older == out + *size);
    return out;
}

/* Makes room for a section at the end of a snapshot, and returns where its entries go. */
static uint8_t *add_section(uint8_t **snapshot, size_t *size, const char name[4], uint32_t count,
                            size_t entry_bytes)
{
    size_t at = *size;

    *size += SECTION_HEAD_BYTES + count * entry_bytes;
    *snapshot = xrealloc(*snapshot, *size);
    memcpy(*snapshot + at, name, 4);
    store_be32(*snapshot + at + 4, count);
    return *snapshot + at + SECTION_HEAD_BYTES;
}

static void seal(uint8_t *snapshot, size_t size)
{
    store_be32(snapshot + 2, crc32c(0, snapshot + SNAPSHOT_CRC_START, size - SNAPSHOT_CRC_START));
}

uint8_t *producer_snapshot_add_epoch(uint8_t *snapshot, size_t *size, int32_t leader_epoch)
{
    if (leader_epoch > 0)
        store_be32(add_section(&snapshot, size, "FMQ4", 1, sizeof leader_epoch),
                   (uint32_t)leader_epoch);
    seal(snapshot, *size);
    return snapshot;
}

uint8_t *producer_state_encode(const struct producer_state *s, size_t *size)
{
    uint8_t *out = encode(s->oldest, size);

    if (s->ended_count > 0) {
        uint8_t *at = add_section(&out, size, "FMQ2", s->ended_count, MARKER_ENTRY_BYTES);

        for (uint32_t i = 0; i < s->ended_count; i++, at += MARKER_ENTRY_BYTES) {
            store_be64(at, (uint64_t)s->ended[i].producer_id);
            store_be64(at + 8, (uint64_t)s->ended[i].offset);
            store_be64(at + 16, (uint64_t)s->ended[i].first_offset);
            store_be32(at + 24, (uint32_t)s->ended[i].serial_before);
        }
    }
    if (s->skip_end > 0)
        store_be64(add_section(&out, size, "FMQ5", 1, sizeof s->skip_end), (uint64_t)s->skip_end);
    return producer_snapshot_add_epoch(out, size, s->leader_epoch);
}

uint8_t *producer_snapshot_with_sums(const uint8_t *p, size_t *size,
                                     const struct txn_index_sum *sums, uint32_t count)
{
    uint8_t *out = memcpy(xmalloc(*size), p, *size);
    uint8_t *at = add_section(&out, size, "FMQ3", count, SUM_ENTRY_BYTES);

    for (uint32_t i = 0; i < count; i++, at += SUM_ENTRY_BYTES) {
        store_be64(at, (uint64_t)sums[i].base_offset);
        store_be32(at + 8, sums[i].count);
        store_be32(at + 12, sums[i].crc);
    }
    seal(out, *size);
    return out;
}

/* The producer's first marker at or above `offset` that may be unreplicated, or NULL. */
static const struct unreplicated_marker *first_unreplicated(const struct producer_state *s,
                                                            const struct producer *p,
                                                            int64_t offset)
{
    for (uint32_t i = 0; has_marker(p) && i < s->ended_count; i++) {
        if (s->ended[i].producer_id == p->producer_id && s->ended[i].offset >= offset)
            return &s->ended[i];
    }
    return NULL;
}

/* As it was before `offset`, as far as that is remembered. The serial may be that of a later marker
 * below the high watermark: a follower has that marker before it can lead. It must not be that of a
 * marker that the follower may never get (S16). */
static struct producer as_before(const struct producer_state *s, const struct producer *p,
                                 int64_t offset)
{
    const struct unreplicated_marker *later = first_unreplicated(s, p, offset);
    struct producer then = *p;

    while (then.batch_count > 0 && then.batches[then.batch_count - 1].last_offset >= offset)
        then.batch_count--;
    if (then.batch_count > 0 && then.batch_count < p->batch_count)
        then.last_timestamp_ms = then.batches[then.batch_count - 1].timestamp_ms;
    if (then.batch_count == 0 && (p->batch_count > 0 || later != NULL))
        then.producer_epoch = -1; /* its next sequence is not known */
    if (then.txn_first_offset >= offset)
        then.txn_first_offset = -1;
    if (later != NULL) {
        then.coordinator_epoch = later->serial_before;
        then.txn_first_offset = later->first_offset < offset ? later->first_offset : -1;
    }
    return then;
}

/* If later batches have pushed all those before `offset` out of an idempotent producer's memory,
 * this is the sequence at which the forgotten ones ended. Otherwise it is negative. */
static int32_t forgotten_sequence(const struct producer *p, int64_t offset)
{
    const struct producer_batch *oldest = &p->batches[0];

    if (offset <= 0 || has_marker(p) || p->txn_first_offset >= 0 ||
        p->batch_count < PRODUCER_BATCHES_KEPT || oldest->last_offset < offset)
        return -1;
    return (int32_t)MAX((int64_t)oldest->last_sequence - oldest->offset_delta - 1, (int64_t)-1);
}

/* One batch over all offsets before `offset` stands in for the forgotten ones. Without it, the
 * follower would take a delayed copy of one of them for the first batch of a new producer (P5). */
static struct producer with_stand_in(const struct producer *p, int64_t offset)
{
    struct producer then = *p;

    then.batch_count = 1;
    then.batches[0].last_sequence = forgotten_sequence(p, offset);
    then.batches[0].last_offset = offset - 1;
    then.batches[0].offset_delta = (int32_t)MIN(offset - 1, (int64_t)INT32_MAX);
    then.last_timestamp_ms = then.batches[0].timestamp_ms;
    return then;
}

uint8_t *producer_state_encode_before(const struct producer_state *s, int64_t offset,
                                      uint32_t count_max, size_t *size)
{
    uint32_t marked_left = MUTANT(43) ? 0 : MIN(s->marked_count, count_max);
    uint32_t others_left = MIN(producer_state_count(s) - s->marked_count, count_max), count = 0;
    struct producer *then = xmalloc(((size_t)marked_left + others_left + 1) * sizeof *then);
    struct producer *oldest = NULL;

    for (const struct producer *p = s->newest; p != NULL && marked_left + others_left > 0;
         p = p->older) {
        uint32_t *left = has_marker(p) ? &marked_left : &others_left;
        bool wrote_before = p->batch_count > 0 && p->batches[0].last_offset < offset;
        bool has_forgotten = forgotten_sequence(p, offset) >= 0;

        if (*left == 0 || !(wrote_before || has_forgotten || has_marker(p)))
            continue;
        (*left)--;
        then[count] = has_forgotten ? with_stand_in(p, offset) : as_before(s, p, offset);
        then[count].newer = oldest;
        oldest = &then[count++];
    }

    uint8_t *out = encode(oldest, size);

    free(then);
    seal(out, *size);
    return out;
}

void producer_state_add_unknown(struct producer_state *s, const struct producer_state *from)
{
    uint32_t known_count = producer_state_count(s);

    for (const struct producer *told = from->oldest;
         told != NULL && producer_state_count(s) < PRODUCERS_PER_LOG_MAX; told = told->newer) {
        if (find(s, told->producer_id) != NULL)
            continue;

        struct producer *p = add(s, told->producer_id);

        p->producer_epoch = told->producer_epoch;
        p->last_timestamp_ms = told->last_timestamp_ms;
        p->last_data_offset = told->last_data_offset;
        p->batch_count = told->batch_count;
        memcpy(p->batches, told->batches, sizeof p->batches);
        set_serial(s, p, told->coordinator_epoch);
    }
    /* The added producers wrote before the log's start, so they must be forgotten first. */
    for (uint32_t k = 0; k < known_count && producer_state_count(s) > known_count; k++)
        make_newest(s, s->oldest);
}

static bool decode_entry(struct producer_state *s, const uint8_t *at)
{
    int64_t producer_id = (int64_t)load_be64(at), last_offset = (int64_t)load_be64(at + 14);
    int32_t delta = (int32_t)load_be32(at + 22);

    if (producer_id < 0 || delta < 0 || find(s, producer_id) != NULL ||
        (last_offset >= 0 && last_offset < delta))
        return false;

    struct producer *p = add(s, producer_id);

    p->producer_epoch = (int16_t)load_be16(at + 8);
    p->last_timestamp_ms = (int64_t)load_be64(at + 26);
    set_serial(s, p, (int32_t)load_be32(at + 34));
    p->txn_first_offset = MAX((int64_t)load_be64(at + 38), (int64_t)-1);
    if (last_offset >= 0)
        push_batch(p, (struct producer_batch){
                          .last_offset = last_offset,
                          .timestamp_ms = p->last_timestamp_ms,
                          .last_sequence = (int32_t)load_be32(at + 10),
                          .offset_delta = delta,
                      });
    return true;
}

/* The older batches of one producer; the bytes used, 0 when they cannot be. */
static size_t decode_older(struct producer_state *s, const uint8_t *at, size_t left)
{
    if (left < 9)
        return 0;

    struct producer *p = find(s, (int64_t)load_be64(at));
    size_t count = at[8], size = 9 + count * EXTENSION_BATCH_BYTES;

    if (p == NULL || p->batch_count != 1 || count < 1 || count >= PRODUCER_BATCHES_KEPT ||
        left < size)
        return 0;

    struct producer_batch last = p->batches[0];

    p->batch_count = 0;
    for (const uint8_t *b = at + 9; b < at + size; b += EXTENSION_BATCH_BYTES)
        push_batch(p, (struct producer_batch){
                          .last_sequence = (int32_t)load_be32(b),
                          .last_offset = (int64_t)load_be64(b + 4),
                          .offset_delta = (int32_t)load_be32(b + 12),
                          .timestamp_ms = (int64_t)load_be64(b + 16),
                      });
    push_batch(p, last);
    return size;
}

static bool decode_all_older(struct producer_state *s, struct byte_reader *r, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        size_t used = decode_older(s, r->ptr, bytes_left(r));

        if (used == 0)
            return false;
        r->ptr += used;
    }
    return true;
}

static bool decode_markers(struct producer_state *s, struct byte_reader *r, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct unreplicated_marker m;

        m.producer_id = take_int64(r);
        m.offset = take_int64(r);
        m.first_offset = take_int64(r);
        m.serial_before = take_int32(r);
        if (r->failed || m.first_offset < 0)
            return false;
        remember_ended(s, &m);
    }
    return true;
}

static bool decode_sums(struct producer_state *s, struct byte_reader *r, uint32_t count)
{
    if (count > bytes_left(r) / SUM_ENTRY_BYTES)
        return false;
    s->index_sums = xcalloc((size_t)count + 1, sizeof *s->index_sums);
    s->index_sum_count = count;
    for (uint32_t i = 0; i < count; i++) {
        s->index_sums[i].base_offset = take_int64(r);
        s->index_sums[i].count = (uint32_t)take_int32(r);
        s->index_sums[i].crc = (uint32_t)take_int32(r);
    }
    return true;
}

/* The number of entries of the section, which is then entered. 0: another one follows, or none. */
static uint32_t take_section(struct byte_reader *r, const char name[4])
{
    if (bytes_left(r) < SECTION_HEAD_BYTES || memcmp(r->ptr, name, 4) != 0)
        return 0;
    r->ptr += 4;
    return (uint32_t)take_int32(r);
}

/* Bytes that begin no known section are skipped, as Kafka skips ours. */
static bool decode_extension(struct producer_state *s, const uint8_t *at, size_t left)
{
    struct byte_reader r = {.ptr = at, .end = at + left};

    if (!decode_all_older(s, &r, take_section(&r, "FMQ1")) ||
        !decode_markers(s, &r, take_section(&r, "FMQ2")))
        return false;
    if (take_section(&r, "FMQ5") > 0)
        s->skip_end = take_int64(&r);
    if (take_section(&r, "FMQ4") > 0)
        s->leader_epoch = take_int32(&r);
    if (r.failed || s->leader_epoch < 0 || s->skip_end < 0)
        return false;

    uint32_t sums = take_section(&r, "FMQ3");

    return sums == 0 || decode_sums(s, &r, sums);
}

static int by_first_offset(const void *a, const void *b)
{
    const struct producer *x = *(const struct producer *const *)a;
    const struct producer *y = *(const struct producer *const *)b;
    int order =
        (x->txn_first_offset > y->txn_first_offset) - (x->txn_first_offset < y->txn_first_offset);

    return order != 0 ? order : by_id(a, b);
}

static void link_all_open(struct producer_state *s)
{
    struct producer **open = xmalloc(((size_t)producer_state_count(s) + 1) * sizeof *open);
    size_t count = 0;

    for (struct producer *p = s->oldest; p != NULL; p = p->newer) {
        if (p->txn_first_offset >= 0)
            open[count++] = p;
    }
    qsort(open, count, sizeof *open, by_first_offset);
    for (size_t i = 0; i < count; i++)
        link_open(s, open[i]);
    free(open);
}

enum err producer_state_decode(struct producer_state *s, const uint8_t *p, size_t size,
                               struct errmsg *why)
{
    producer_state_clear(s);
    if (size < SNAPSHOT_HEAD_BYTES || load_be16(p) != SNAPSHOT_VERSION) {
        errmsg_set(why, "not a producer snapshot of version %d", SNAPSHOT_VERSION);
        return ERR_CORRUPT;
    }

    uint32_t stored = load_be32(p + 2);
    uint32_t found = crc32c(0, p + SNAPSHOT_CRC_START, size - SNAPSHOT_CRC_START);
    uint32_t count = load_be32(p + 6);

    if (stored != found) {
        errmsg_set(why, "CRC mismatch: stored %u, computed %u", stored, found);
        return ERR_CORRUPT;
    }
    if (count > (size - SNAPSHOT_HEAD_BYTES) / SNAPSHOT_ENTRY_BYTES) {
        errmsg_set(why, "%u producers do not fit into %zu bytes", count, size);
        return ERR_CORRUPT;
    }

    const uint8_t *at = p + SNAPSHOT_HEAD_BYTES;
    bool good = true;

    for (uint32_t i = 0; good && i < count; i++, at += SNAPSHOT_ENTRY_BYTES)
        good = decode_entry(s, at);
    good = good && decode_extension(s, at, (size_t)(p + size - at));
    if (!good) {
        producer_state_clear(s);
        errmsg_set(why, "a producer entry is invalid or conflicts with another entry");
        return ERR_CORRUPT;
    }
    link_all_open(s);
    return ERR_NONE;
}
