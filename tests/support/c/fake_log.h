/* tests/support/c/fake_log.h -- storage/log/log.h for tests of what stands on it: a log that is
 * only numbers, which the test sets. It defines the functions, so that the real ones are not
 * linked.
 *
 * Include it once per test, after cmocka.h.
 */
#ifndef FLUXMQ_TESTS_FAKE_LOG_H
#define FLUXMQ_TESTS_FAKE_LOG_H

#include "storage/log/log.h"
#include "storage/log/log_tier.h"
#include "storage/log/log_txn.h"
#include "storage/log/log_visible.h"
#include "storage/log/log_waiters.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_consumer.h"
#include "storage/log/log_keep.h"
#include "storage/log/log_link.h"
#include "storage/log/log_salvage.h"

struct log {
    struct log_identity id;
    int refs;
    int64_t start, end, durable_end, transaction_end, unstable;
    int32_t begun_epoch, latest_epoch;
    int64_t epoch_end;       /* of any epoch that is asked for */
    int64_t segment_records; /* 0: the log has one segment */
    int syncs, reads;
    int pool_set;      /* each log is its own directory */
    int next_pool_set; /* unless it is 0, the log moves there while its start settles */
    int64_t saved_start;
    enum err append_err;
    bool duplicate; /* of the batch that ends at `end` */
    const char *offline;
    struct log_observer observer;
    struct log_read_options last_read;
    /* How often a read still finds its index, or its bytes, not in memory; and what loading says.
     */
    int again, cold, loads;
    enum err load_err;
    uint64_t *clock_ns, load_ns;   /* a load or a search moves this clock, if there is one */
    struct log_room_waiter *room;  /* who waits for room */
    struct timestamp_offset found; /* by any search */
    int searches;
    struct producer_view producer; /* of id 0: none */
    /* In the middle of a cut, and of writing the checkpoints before it. */
    void (*on_cut)(void *ctx), (*on_save)(void *ctx);
    void (*on_append)(void *ctx); /* in the middle of a leader's append */
    void *ctx;
    int cuts, restarts, saves;
    enum err save_err;
    struct log_cleaning_view cleaning;
    int64_t began_under, cleaning_target;
};

/* Each record is a batch of this size. */
#define FAKE_RECORD_BYTES 100

struct log *log_ref(struct log *l)
{
    l->refs++;
    return l;
}

void log_unref(struct log *l)
{
    l->refs--;
}

const struct log_identity *log_identity(const struct log *l)
{
    return &l->id;
}

struct log_dir *log_directory(const struct log *l)
{
    return (struct log_dir *)(uintptr_t)l;
}

int log_dir_pool_set(const struct log_dir *d)
{
    return ((const struct log *)d)->pool_set;
}

/* Each offset has a record, so nothing has to be searched. */
struct log_visible log_visible_get(UNUSED struct log *l)
{
    return (struct log_visible){.dense_from = 0};
}

int64_t log_visible_written_ms(UNUSED struct log *l, UNUSED int64_t offset)
{
    return INT64_MAX;
}

enum err log_visible_find(UNUSED struct log *l, UNUSED struct log_visible_search *s)
{
    return ERR_NONE;
}

int64_t log_bytes_between(const struct log *l, int64_t from, int64_t to)
{
    (void)l;
    return MAX(to - from, (int64_t)0) * FAKE_RECORD_BYTES;
}

void log_configure(struct log *l, const struct log_config *config)
{
    (void)l;
    (void)config;
}

enum err log_append(struct log *l, struct record_batch *batch, uint8_t *bytes, int32_t leader_epoch,
                    int64_t now_unix_ms, struct log_append_result *out)
{
    (void)bytes;
    (void)now_unix_ms;
    assert_int_equal(leader_epoch, l->begun_epoch); /* an epoch begins before its first append */
    if (l->append_err != ERR_NONE)
        return l->append_err;
    if (l->on_append != NULL)
        l->on_append(l->ctx);
    if (!l->duplicate)
        l->end += batch->record_count;
    *out = (struct log_append_result){.base_offset = l->end - batch->record_count,
                                      .last_offset = l->end - 1,
                                      .log_append_time_ms = -1,
                                      .duplicate = l->duplicate};
    return ERR_NONE;
}

enum err log_append_replicated(struct log *l, const struct record_batch *batch,
                               const uint8_t *bytes, int64_t now_unix_ms)
{
    (void)bytes;
    (void)now_unix_ms;
    if (l->append_err != ERR_NONE)
        return l->append_err;
    if (batch->base_offset < l->end)
        return ERR_OFFSET_OUT_OF_RANGE;
    l->end = record_batch_last_offset(batch) + 1;
    return ERR_NONE;
}

void log_expect_cut(struct log *l, int64_t offset)
{
    (void)l;
    (void)offset;
}

enum err log_truncate(struct log *l, int64_t offset)
{
    l->cuts++;
    if (l->on_cut != NULL)
        l->on_cut(l->ctx);
    l->end = MIN(l->end, offset);
    return ERR_NONE;
}

bool log_save_start(struct log *l, int64_t offset)
{
    l->saved_start = l->start;
    return l->start >= offset;
}

enum err log_restart(struct log *l, int64_t offset, const uint8_t *producers, size_t size)
{
    (void)producers;
    (void)size;
    l->restarts++;
    if (l->on_cut != NULL)
        l->on_cut(l->ctx);
    l->start = l->end = l->durable_end = offset;
    return ERR_NONE;
}

enum err log_truncate_salvaging(struct log *l, int64_t offset, const struct salvage_order *order)
{
    (void)order;
    return log_truncate(l, offset);
}

enum err log_restart_salvaging(struct log *l, int64_t offset, const uint8_t *producers, size_t size,
                               const struct salvage_order *order)
{
    (void)order;
    return log_restart(l, offset, producers, size);
}

enum err log_save_checkpoints(struct log *l)
{
    l->saves++;
    if (l->on_save != NULL)
        l->on_save(l->ctx);
    return l->save_err;
}

void log_begin_leader_epoch(struct log *l, int32_t leader_epoch)
{
    l->begun_epoch = l->latest_epoch = leader_epoch;
}

int64_t log_start_offset(const struct log *l)
{
    return l->start;
}

int64_t log_end_offset(const struct log *l)
{
    return l->end;
}

int64_t log_checkpointed_high_watermark(const struct log *l)
{
    (void)l;
    return -1;
}

int64_t log_transaction_end_offset(const struct log *l)
{
    return l->transaction_end;
}

int64_t log_durable_end_offset(const struct log *l)
{
    return l->durable_end;
}

int64_t log_last_stable_offset(struct log *l, int64_t high_watermark)
{
    return MIN(l->unstable, high_watermark);
}

enum err log_append_marker(struct log *l, const struct log_marker *m, int32_t leader_epoch,
                           int64_t now_unix_ms)
{
    (void)now_unix_ms;
    assert_int_equal(leader_epoch, l->begun_epoch);
    if (l->append_err != ERR_NONE)
        return l->append_err;
    l->end++;
    l->producer = (struct producer_view){.producer_id = m->producer_id,
                                         .producer_epoch = m->producer_epoch,
                                         .coordinator_epoch = m->serial,
                                         .current_txn_start_offset = -1};
    return ERR_NONE;
}

/* This log remembers no producer. */
bool log_cannot_check_sequence(struct log *l, const struct record_batch *b, int64_t now_unix_ms)
{
    (void)l, (void)b, (void)now_unix_ms;
    return true;
}

bool log_has_batch(struct log *l, const struct record_batch *b)
{
    (void)b;
    return l->duplicate;
}

struct producer_view log_producer(struct log *l, int64_t producer_id)
{
    return producer_id == l->producer.producer_id
               ? l->producer
               : (struct producer_view){producer_id, -1, -1, -1, -1, -1};
}

bool log_oldest_open(struct log *l, struct producer_view *out)
{
    *out = l->producer;
    return out->producer_id != 0 && out->current_txn_start_offset >= 0;
}

void log_request_sync(struct log *l)
{
    l->syncs++;
}

void log_observe(struct log *l, const struct log_observer *o)
{
    l->observer = *o;
}

const char *log_offline_reason(const struct log *l)
{
    return l->offline;
}

enum err log_read(struct log *l, const struct log_read_options *o, struct log_read_result *out)
{
    size_t records = (size_t)(o->offset_limit - o->offset);
    size_t fit = o->bytes_max / FAKE_RECORD_BYTES;

    l->reads++;
    l->last_read = *o;
    if (l->again > 0) {
        l->again--;
        return ERR_AGAIN;
    }
    if (records > fit)
        records = fit == 0 && o->at_least_one ? 1 : fit;
    if (l->segment_records > 0 && (int64_t)records > l->segment_records) {
        records = (size_t)l->segment_records;
        out->next_segment_offset = o->offset + l->segment_records;
    }
    out->more = (int64_t)records < o->offset_limit - o->offset;
    out->cold = l->cold > 0;
    l->cold -= out->cold;
    out->bytes = records * FAKE_RECORD_BYTES;
    out->next_offset = o->offset + (int64_t)records;
    for (size_t i = 0; i < records; i++)
        ioqueue_push(&out->data, iobuf_new(FAKE_RECORD_BYTES), 0, FAKE_RECORD_BYTES);
    return ERR_NONE;
}

enum err log_load(struct log *l, int64_t offset, size_t bytes)
{
    (void)offset;
    assert_true(bytes > 0);
    l->loads++;
    if (l->clock_ns != NULL)
        *l->clock_ns += l->load_ns;
    return l->load_err;
}

/* This log has no empty batches, so no read begins a search. */
enum err log_consumer_read(struct log *l, const struct log_read_options *o, struct log_consumer *c,
                           struct log_read_result *out)
{
    (void)c;
    return log_read(l, o, out);
}

enum err log_consumer_load(struct log *l, struct log_consumer *c)
{
    (void)l;
    (void)c;
    fail();
    return ERR_KAFKA_STORAGE_ERROR;
}

void log_consumer_deinit(struct log_consumer *c)
{
    assert_null(c->search);
}

void log_wait_for_room(struct log *l, size_t size, struct log_room_waiter *w)
{
    assert_true(size > 0);
    assert_null(l->room);
    l->room = w;
}

void log_wake_waiters(struct log *l)
{
    struct log_room_waiter *w = l->room;

    l->room = NULL;
    if (w != NULL)
        w->ready(w);
}

int32_t log_leader_epoch_at(const struct log *l, int64_t offset)
{
    return offset >= l->start ? 0 : -1;
}

enum err log_offset_for_timestamp(struct log *l, int64_t timestamp_ms, int64_t offset_limit,
                                  struct timestamp_offset *out)
{
    l->searches++;
    if (l->clock_ns != NULL)
        *l->clock_ns += l->load_ns;
    if (l->found.timestamp_ms >= timestamp_ms && l->found.offset < offset_limit)
        *out = l->found;
    return l->load_err;
}

enum err log_max_timestamp(struct log *l, int64_t offset_limit, struct timestamp_offset *out)
{
    return log_offset_for_timestamp(l, 0, offset_limit, out);
}

size_t log_producers(const struct log *l, struct producer_view **out)
{
    *out = xcalloc(1, sizeof **out);
    **out = l->producer;
    return l->producer.producer_id != 0;
}

void log_epoch_end_offset(const struct log *l, int32_t leader_epoch, int32_t *epoch_out,
                          int64_t *end_offset_out)
{
    *epoch_out = leader_epoch;
    *end_offset_out = l->epoch_end;
}

int64_t log_kept_start_offset(const struct log *l)
{
    return l->start;
}

void log_keep_start(struct log *l)
{
    (void)l;
}

bool log_wants_producers(const struct log *l)
{
    (void)l;
    return false;
}

bool log_has_lost_start(const struct log *l)
{
    (void)l;
    return false;
}

void log_forget_lost_start(struct log *l)
{
    (void)l;
}

bool log_lacks_producers(const struct log *l)
{
    (void)l;
    return false;
}

void log_add_producers(struct log *l, const uint8_t *producers, size_t size)
{
    (void)l;
    (void)producers;
    (void)size;
}

uint8_t *log_producers_before(const struct log *l, int64_t offset, size_t *size)
{
    (void)l;
    (void)offset;
    *size = 0;
    return xcalloc(1, 1);
}

int32_t log_latest_epoch(const struct log *l)
{
    return l->latest_epoch;
}

enum err log_advance_start(struct log *l, int64_t offset)
{
    l->start = offset;
    return ERR_NONE;
}

int64_t log_cleaned_offset(const struct log *l)
{
    return l->cleaning.cleaned_offset;
}

int64_t log_touched_offset(const struct log *l)
{
    return l->cleaning.touched_offset;
}

void log_take_touched_offset(struct log *l, int64_t leader_touched_offset)
{
    l->cleaning.touched_offset = MAX(l->cleaning.touched_offset, leader_touched_offset);
}

void log_mark_began_under(struct log *l, int64_t removal_offset)
{
    l->began_under = removal_offset;
}

int64_t log_began_under_offset(struct log *l)
{
    return l->began_under;
}

void log_set_cleaning_target(struct log *l, int64_t cleaned_offset)
{
    l->cleaning_target = cleaned_offset;
}

void log_cleaning_view(struct log *l, struct log_cleaning_view *out)
{
    *out = l->cleaning;
}

void log_settle_start(struct log *l)
{
    l->pool_set = l->next_pool_set != 0 ? l->next_pool_set : l->pool_set;
}

/* This log is never a mirror. */
void log_link_set(struct log *l, int32_t writable_epoch)
{
    (void)l;
    (void)writable_epoch;
}

bool log_link_enter_epoch(struct log *l, int32_t leader_epoch)
{
    (void)l;
    (void)leader_epoch;
    return true;
}

bool log_link_admits(struct log *l, const struct record_batch *b)
{
    (void)l;
    (void)b;
    return false;
}

enum err log_link_append_epoch_start(struct log *l, int32_t leader_epoch, int64_t now_unix_ms)
{
    (void)l;
    (void)leader_epoch;
    (void)now_unix_ms;
    return ERR_KAFKA_STORAGE_ERROR;
}

enum err log_link_append_skip(struct log *l, int64_t end_offset, int32_t leader_epoch,
                              int64_t now_unix_ms)
{
    (void)l;
    (void)end_offset;
    (void)leader_epoch;
    (void)now_unix_ms;
    return ERR_KAFKA_STORAGE_ERROR;
}

int64_t log_tier_start_offset(struct log *l)
{
    (void)l;
    return 0;
}

void log_tier_hold(UNUSED struct log *l, UNUSED bool is_held)
{
}

int64_t log_tier_due_start(struct log *l, int64_t high_watermark, int64_t now_unix_ms)
{
    (void)high_watermark;
    (void)now_unix_ms;
    return log_start_offset(l);
}

void log_keep(struct log *l, const struct keep_order *order)
{
    (void)l;
    (void)order;
}

bool log_keep_order(struct log *l, int64_t start_offset, struct keep_order *out)
{
    (void)l;
    (void)start_offset;
    (void)out;
    return false;
}

int64_t log_link_skip_end(struct log *l)
{
    (void)l;
    return 0;
}

void log_link_make_room(struct log *l)
{
    (void)l;
}

int32_t log_link_writable_epoch(struct log *l)
{
    (void)l;
    return 0;
}

enum err log_link_read_batch(struct log *l, int64_t offset, uint8_t **bytes,
                             struct record_batch *out)
{
    (void)l;
    (void)offset;
    (void)bytes;
    (void)out;
    return ERR_KAFKA_STORAGE_ERROR;
}

enum err log_link_tail(struct log *l, int64_t *offset, size_t *bytes)
{
    *offset = log_end_offset(l);
    *bytes = 0;
    return ERR_KAFKA_STORAGE_ERROR;
}

#endif
