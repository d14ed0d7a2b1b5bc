#include "storage/log/log_link.h"

#include "protocol/records/crc32c.h"
#include "storage/format/link_state.h"
#include "storage/log/log_internal.h"

/* The fields of a batch's header that an epoch start changes; see record_batch.h. */
enum { AT_CRC = 17, AT_RECORD_COUNT = 57 };

#define TAIL_BATCHES_MAX 16
#define TAIL_BYTES       4096

/* ---- the first writable epoch (Y6) ---- */

void log_link_set(struct log *l, int32_t writable_epoch)
{
    mutex_lock(&l->lock);
    l->link.was_mirror = true;
    l->link.writable_epoch = MAX(l->link.writable_epoch, writable_epoch);
    log_unlock(l);
}

int32_t log_link_writable_epoch(struct log *l)
{
    mutex_lock(&l->lock);
    int32_t epoch = l->link.writable_epoch;

    log_unlock(l);
    return epoch;
}

bool log_link_enter_epoch(struct log *l, int32_t leader_epoch)
{
    mutex_lock(&l->lock);

    /* While appends wait, log_roll() reads the producers without the lock. */
    bool may_change = l->gate != LOG_GATE_CLOSED;

    if (may_change && (log_has_own_producers(l) || l->link.writable_epoch > 0))
        producer_state_enter_epoch(log_own_producers(l), leader_epoch, l->link.writable_epoch);
    log_unlock(l);
    return may_change;
}

enum err log_load_link(struct log *l, struct errmsg *why)
{
    int32_t epoch;
    enum err e = link_state_read(l->env, log_folder(l).text, &epoch, why);

    mutex_lock(&l->lock);
    l->link.writable_epoch = l->link.stored_epoch = epoch;
    l->link.has_file = e == ERR_NONE;
    log_unlock(l);
    return e;
}

enum err log_store_wanted_link(struct log *l, struct errmsg *why)
{
    mutex_lock(&l->lock);
    int32_t epoch = l->link.writable_epoch;
    bool is_stored = log_link_is_stored(&l->link);

    log_unlock(l);
    if (is_stored)
        return ERR_NONE;

    enum err e = link_state_write(l->env, log_folder(l).text, epoch, why);

    mutex_lock(&l->lock);
    if (e == ERR_NONE) {
        l->link.stored_epoch = epoch;
        l->link.has_file = true;
    }
    log_unlock(l);
    return e;
}

/* ---- the source's batches ---- */

bool log_link_admits(struct log *l, const struct record_batch *b)
{
    if (record_batch_last_offset(b) >= LOG_LINK_OFFSET_MAX)
        return false;
    if (record_batch_is_control(b)) /* a replay reads only a marker that fits into its buffer */
        return b->size_bytes <= LOG_LINK_CONTROL_BYTES_MAX;
    if (!record_batch_is_transactional(b))
        return true;
    mutex_lock(&l->lock);

    const struct producer *p = producer_state_find(l->producers, b->producer_id);
    bool admits = l->producers->open_count < LOG_LINK_OPEN_TRANSACTIONS_MAX ||
                  (p != NULL && p->txn_first_offset >= 0);

    log_unlock(l);
    return admits;
}

/* If `bytes` is NULL, it reads only the header. After ERR_NOT_FOUND, `*offset` is the segment's
 * end. */
static enum err read_in_segment(struct log *l, struct segment *s, int64_t *offset, uint8_t **bytes,
                                struct record_batch *out)
{
    struct errmsg why = {""};
    struct segment_view v;
    struct batch_position at;
    enum err e = log_view_segment(l, s, &v, &why);

    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND ? ERR_AGAIN : e;
    e = segment_locate(&v, MAX(*offset, v.base_offset), 0, &at);
    if (e == ERR_NONE)
        *out = at.batch;
    else
        *offset = MAX(v.next_offset, *offset + 1);
    if (e == ERR_NONE && bytes != NULL) {
        size_t size = (size_t)at.batch.size_bytes, n = 0;

        out->ptr = *bytes = xrealloc(*bytes, size);
        e = file_read(v.file, at.position, *bytes, size, &n);
        if (e == ERR_NONE && n != size)
            e = ERR_CORRUPT;
    }
    segment_view_drop(&v);
    return e;
}

enum err log_link_read_batch(struct log *l, int64_t offset, uint8_t **bytes,
                             struct record_batch *out)
{
    enum err e = ERR_NOT_FOUND;

    while (e == ERR_NOT_FOUND) {
        struct segment *s = NULL;

        mutex_lock(&l->lock);

        int i = log_find_segment(l, offset);

        if (offset < l->end_offset && i < l->segment_count && l->segments[i]->size_bytes > 0)
            s = segment_ref(l->segments[i]);
        log_unlock(l);
        if (s == NULL)
            return ERR_NOT_FOUND;
        e = read_in_segment(l, s, &offset, bytes, out);
        segment_unref(s);
    }
    if (e == ERR_NONE)
        return e;
    return e == ERR_AGAIN || e == ERR_NO_DESCRIPTORS ? ERR_AGAIN : ERR_KAFKA_STORAGE_ERROR;
}

enum err log_link_tail(struct log *l, int64_t *offset, size_t *bytes)
{
    int64_t start = log_start_offset(l);

    *offset = log_end_offset(l);
    *bytes = 0;
    for (int i = 0; i<TAIL_BATCHES_MAX && * offset> start && *bytes < TAIL_BYTES; i++) {
        struct record_batch b;
        enum err e = log_link_read_batch(l, *offset - 1, NULL, &b);

        if (e != ERR_NONE && e != ERR_NOT_FOUND)
            return e;
        if (e == ERR_NOT_FOUND || b.base_offset >= *offset)
            break;
        *offset = b.base_offset;
        *bytes += (size_t)b.size_bytes;
    }
    return ERR_NONE;
}

/* ---- the leader's own batches ---- */

/* Clients ignore a control record of a type that they do not know. */
static struct iobuf *build(bool is_skip)
{
    const uint8_t key[4] = {0, 0, SKIP_MARK >> 8, SKIP_MARK & 0xff}, value[2] = {0};
    struct record_batch_builder builder;
    struct iobuf *bytes;

    record_batch_builder_init(&builder, 0);
    if (is_skip) {
        builder.attributes = RECORD_BATCH_CONTROL;
        builder.producer_epoch = SKIP_MARK;
    }
    record_batch_builder_add(&builder, RECORD_NO_TIMESTAMP, (struct bytes){key, sizeof key},
                             (struct bytes){value, sizeof value}, NULL, 0);
    CHECK(record_batch_builder_finish(&builder, &bytes) == ERR_NONE);
    record_batch_builder_deinit(&builder);
    return bytes;
}

static enum err append_own(struct log *l, struct iobuf *bytes, int64_t offset, int32_t leader_epoch,
                           int64_t now_unix_ms)
{
    struct record_batch b;

    record_batch_patch(iobuf_bytes(bytes), offset, leader_epoch);
    CHECK(record_batch_parse(bytes->ptr, bytes->len, &b) == ERR_NONE);

    enum err e = log_append_replicated(l, &b, bytes->ptr, now_unix_ms);

    iobuf_unref(bytes);
    return e;
}

enum err log_link_append_epoch_start(struct log *l, int32_t leader_epoch, int64_t now_unix_ms)
{
    struct iobuf *bytes = build(false);
    uint8_t *p = iobuf_bytes(bytes);

    /* Only the header stays, as when a cleaner has removed the record. */
    store_be32(p + RECORD_BATCH_LENGTH_AT, RECORD_BATCH_HEADER_SIZE - RECORD_BATCH_PREFIX_SIZE);
    store_be32(p + AT_RECORD_COUNT, 0);
    store_be32(p + AT_CRC, crc32c(0, p + RECORD_BATCH_CRC_START,
                                  RECORD_BATCH_HEADER_SIZE - RECORD_BATCH_CRC_START));
    return append_own(l, bytes, log_end_offset(l), leader_epoch, now_unix_ms);
}

enum err log_link_append_skip(struct log *l, int64_t end_offset, int32_t leader_epoch,
                              int64_t now_unix_ms)
{
    if (end_offset <= log_end_offset(l) || end_offset > LOG_LINK_OFFSET_MAX)
        return ERR_OFFSET_OUT_OF_RANGE;
    return append_own(l, build(true), end_offset - 1, leader_epoch, now_unix_ms);
}

int64_t log_link_skip_end(struct log *l)
{
    mutex_lock(&l->lock);
    int64_t end = l->producers->skip_end;

    log_unlock(l);
    return end;
}

void log_link_make_room(struct log *l)
{
    mutex_lock(&l->lock);
    l->room_wanted = MAX(l->room_wanted, (uint64_t)LOG_LINK_BATCH_BYTES);
    log_unlock(l);
    mutex_lock(&l->structure);
    log_make_room_or_refuse(l);
    mutex_unlock(&l->structure);
    log_kick(l);
}
