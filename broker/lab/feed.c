#include "broker/lab/feed.h"

#include <errno.h>
#include <stdlib.h>

#include "broker/lab/feed_record.h"
#include "broker/lab/topic_scan.h"
#include "broker/lab/verdict_core.h"
#include "broker/os/clock.h"
#include "broker/os/lines.h"

#define LINE_BYTES_MAX 1000000
#define READ_BYTES     (16 << 10)
/* Aborted records get numbers that real input is unlikely to have, and that fit an int32. */
#define FIRST_ABORTED_NUMBER 2000000001
#define ABORTED_RECORDS      3
#define ABORTED_BATCH_BYTES  (64 << 10)
#define SAMPLED_OFFSETS      100
#define TRANSACTIONAL_ID     STR_LIT("fluxmq-lab-aborted-input")
/* If the abort fails, the coordinator aborts after this time. */
#define TRANSACTION_TIMEOUT_MS 10000

struct feed {
    const char *topic;
    int64_t total, written;
    bool has_failed;
    FILE *file;
    struct lines lines;
    int64_t line_number;
    struct feed_record maker;
    struct producer *producer;
    struct arena arena;
    uint32_t aborted, next_partition;
    struct record_batch_builder batch; /* during feed_abort() and feed_spoil() */
};

/* ---- the input ---- */

static void start_over(struct feed *f)
{
    rewind(f->file);
    lines_deinit(&f->lines);
    f->lines = (struct lines){.line_bytes_max = LINE_BYTES_MAX};
    f->line_number = 0;
}

/* Takes the next line that is not empty. */
static enum lines_result read_line(struct feed *f, struct str *line)
{
    for (;;) {
        enum lines_result result = lines_next(&f->lines, line);
        char bytes[READ_BYTES];

        if (result == LINES_MORE) {
            lines_feed(&f->lines, bytes, fread(bytes, 1, sizeof bytes, f->file));
            if (feof(f->file) || ferror(f->file))
                lines_end(&f->lines);
            continue;
        }
        f->line_number++;
        if (result != LINES_LINE || line->len > 0)
            return result;
    }
}

/* Returns ERR_NOT_FOUND at the end of the file. */
static enum err read_record(struct feed *f, struct errmsg *why)
{
    struct str line = STR_EMPTY;
    enum lines_result result = read_line(f, &line);

    if (ferror(f->file))
        errmsg_set(why, "cannot read --input-file: %s", strerror(errno));
    else if (result == LINES_TOO_LONG)
        errmsg_set(why, "line %lld of --input-file has more than %d bytes",
                   (long long)f->line_number, LINE_BYTES_MAX);
    else if (result == LINES_DAMAGED)
        errmsg_set(why, "line %lld of --input-file is not valid UTF-16; save the file as UTF-8",
                   (long long)f->line_number);
    else if (line.len > 0 && !feed_record_parse(&f->maker, line, f->line_number))
        errmsg_set(
            why,
            "line %lld of --input-file is not a JSON object with a string or a number in \"%s\"",
            (long long)f->line_number, f->maker.identity.name);
    else
        return line.len > 0 ? ERR_NONE : ERR_NOT_FOUND;
    return ERR_MALFORMED;
}

static bool open_file(struct feed *f, const char *path, struct errmsg *why)
{
    enum err e = ERR_NONE;

    f->file = fopen(path, "re");
    if (f->file == NULL || fseek(f->file, 0, SEEK_SET) != 0) {
        errmsg_set(why, "cannot read --input-file %s: %s", path,
                   errno == ESPIPE ? "it is read twice, so it cannot be a pipe" : strerror(errno));
        return false;
    }
    start_over(f);
    while (f->total <= VERDICT_IDENTITIES_MAX && (e = read_record(f, why)) == ERR_NONE)
        f->total++;
    if (e == ERR_NOT_FOUND && f->total == 0)
        errmsg_set(why, "--input-file %s has no records", path);
    start_over(f);
    return e != ERR_MALFORMED && f->total > 0;
}

struct feed *lab_feed_new(const struct verdict_options *o, int64_t records, const char *file,
                          struct errmsg *why)
{
    struct feed *f = xcalloc(1, sizeof *f);

    f->topic = o->input;
    f->total = file == NULL ? records : 0;
    feed_record_init(&f->maker, o->identity);
    arena_init(&f->arena, ADMIN_ARENA_BYTES_MAX);
    if (file == NULL || open_file(f, file, why)) {
        if (f->total >= 0 && f->total <= VERDICT_IDENTITIES_MAX)
            return f;
        errmsg_set(why, "the input can have at most %d records", VERDICT_IDENTITIES_MAX);
    }
    lab_feed_free(f);
    return NULL;
}

void lab_feed_free(struct feed *f)
{
    if (f == NULL)
        return;
    if (f->producer != NULL)
        producer_free(f->producer);
    if (f->file != NULL)
        (void)fclose(f->file);
    arena_deinit(&f->arena);
    feed_record_deinit(&f->maker);
    lines_deinit(&f->lines);
    free(f);
}

int64_t feed_remaining(const struct feed *f)
{
    return f->total - f->written;
}

static bool write_records(struct feed *f, struct admin *a, int64_t count)
{
    struct errmsg why = {"--input-file has become shorter during the run"};
    struct admin_retry retry = admin_retry_begin(a);

    while (f->producer == NULL) {
        f->producer = producer_new(a, str_from(f->topic), -1, COMPRESSION_NONE, "record");
        if (f->producer == NULL && !admin_retry(&retry))
            return false;
    }
    for (int64_t number = f->written + 1; number <= f->written + count; number++) {
        if (f->file == NULL) {
            feed_record_make(&f->maker, number);
        } else if (read_record(f, &why) != ERR_NONE) {
            admin_fail(a, EXIT_FINDING, "%s", why.text);
            return false;
        }
        if (!producer_add(f->producer, &f->maker.record, number))
            return false;
    }
    if (!producer_flush(f->producer))
        return false;
    f->written += count;
    return true;
}

bool feed_write(struct feed *f, struct admin *a, int64_t count)
{
    struct arena *outer = a->arena;

    a->arena = &f->arena;
    count = MIN(count, feed_remaining(f));
    if (f->has_failed)
        admin_fail(a, EXIT_FINDING, "an earlier write to topic %s has failed", f->topic);
    else if (count > 0)
        f->has_failed = !write_records(f, a, count);
    arena_reset(&f->arena);
    a->arena = outer;
    return !f->has_failed;
}

/* ---- aborted input, and the record that cannot be parsed ---- */

static void add_to_batch(struct feed *f)
{
    const struct outgoing_record *made = &f->maker.record;

    record_batch_builder_add(&f->batch, clock_unix_ms(), made->key, made->value, made->headers,
                             made->header_count);
}

static void on_sample(void *ctx, UNUSED int32_t partition, const struct record *r, bool is_aborted)
{
    struct feed *f = ctx;
    uint32_t number = FIRST_ABORTED_NUMBER + f->aborted;

    if (is_aborted || identity_is_spoiled(r) || f->batch.record_count == ABORTED_RECORDS ||
        (f->batch.record_count > 0 &&
         f->batch.records_size + (size_t)r->size_bytes > ABORTED_BATCH_BYTES))
        return;
    if (f->file == NULL && f->total > 0) /* these have their number in several places */
        feed_record_make(&f->maker, number);
    else if (!feed_record_imitate(&f->maker, r, number))
        return;
    f->aborted++;
    add_to_batch(f);
}

static void *call(struct admin *a, struct admin_route to, int16_t api_key, const void *request)
{
    struct admin_retry retry = admin_retry_begin(a);
    void *response;

    do
        response = admin_call(a, to, api_key, request, "write a fault's input");
    while (response == NULL &&
           (a->error_code == ERR_CONCURRENT_TRANSACTIONS ||
            a->error_code == ERR_NOT_ENOUGH_REPLICAS ||
            a->error_code == ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND) &&
           admin_retry(&retry));
    return response;
}

static bool produce_batch(struct feed *f, struct admin *a, int32_t partition)
{
    struct iobuf *bytes;

    f->batch.attributes = RECORD_BATCH_TRANSACTIONAL;
    f->batch.base_sequence = 0;
    if (record_batch_builder_finish(&f->batch, &bytes) != ERR_NONE) {
        admin_fail(a, EXIT_FINDING, "the records of topic %s are too large to copy", f->topic);
        return false;
    }

    struct produce_request_partition_produce_data data = {
        .index = partition, .records = {bytes->ptr, (int32_t)bytes->len, NULL}};
    struct produce_request_topic_produce_data topic = {.name = str_from(f->topic),
                                                       .partition_data = {&data, 1}};
    struct produce_request q = {.transactional_id = TRANSACTIONAL_ID,
                                .acks = -1,
                                .timeout_ms = TRANSACTION_TIMEOUT_MS,
                                .topic_data = {&topic, 1}};
    bool ok = call(a, TO_LEADER(topic.name, partition), API_PRODUCE, &q) != NULL;

    iobuf_unref(bytes);
    return ok;
}

static bool write_transaction(struct feed *f, struct admin *a, int32_t partition, bool commits)
{
    struct admin_route coordinator = TO_TRANSACTION(TRANSACTIONAL_ID);
    struct init_producer_id_request init = {.transactional_id = TRANSACTIONAL_ID,
                                            .transaction_timeout_ms = TRANSACTION_TIMEOUT_MS,
                                            .producer_id = -1,
                                            .producer_epoch = -1};
    const struct init_producer_id_response *id = call(a, coordinator, API_INIT_PRODUCER_ID, &init);

    if (id == NULL)
        return false;
    f->batch.producer_id = id->producer_id;
    f->batch.producer_epoch = id->producer_epoch;

    struct add_partitions_to_txn_request_add_partitions_to_txn_topic topic = {
        .name = str_from(f->topic), .partitions = {&partition, 1}};
    struct add_partitions_to_txn_request add = {.v3_and_below_transactional_id = TRANSACTIONAL_ID,
                                                .v3_and_below_producer_id = id->producer_id,
                                                .v3_and_below_producer_epoch = id->producer_epoch,
                                                .v3_and_below_topics = {&topic, 1}};
    struct end_txn_request end = {.transactional_id = TRANSACTIONAL_ID,
                                  .producer_id = id->producer_id,
                                  .producer_epoch = id->producer_epoch};

    if (call(a, coordinator, API_ADD_PARTITIONS_TO_TXN, &add) == NULL)
        return false;

    bool is_written = produce_batch(f, a, partition);

    end.committed = commits && is_written;
    return call(a, coordinator, API_END_TXN, &end) != NULL && is_written;
}

static int32_t disturb_next_partition(struct feed *f, struct admin *a, bool spoils)
{
    struct topic_scan scan;

    if (!topic_scan_init(&scan, a, f->topic, 0))
        return admin_topic_was_unknown(a) ? 0 : -1;
    for (int32_t tried = 0; tried < scan.partitions.n; tried++) {
        int32_t partition = (int32_t)(f->next_partition++ % (uint32_t)scan.partitions.n);
        int64_t end = scan.ends[partition];

        /* An empty partition may stay empty, and then no record would wait behind the bad one. */
        if (spoils && end > 0) {
            feed_record_spoil(&f->maker);
            add_to_batch(f);
        } else if (!topic_scan_read(&scan, a, partition, end - SAMPLED_OFFSETS, on_sample, f)) {
            return -1;
        }

        int32_t count = f->batch.record_count;

        if (count > 0)
            return write_transaction(f, a, partition, spoils) ? count : -1;
    }
    return 0;
}

static int32_t disturb(struct feed *f, struct admin *a, bool spoils)
{
    struct arena *outer = a->arena;

    a->arena = &f->arena;
    record_batch_builder_init(&f->batch, 0);

    int32_t count = disturb_next_partition(f, a, spoils);

    record_batch_builder_deinit(&f->batch);
    arena_reset(&f->arena);
    a->arena = outer;
    return count;
}

int32_t feed_abort(struct feed *f, struct admin *a)
{
    return disturb(f, a, false);
}

int32_t feed_spoil(struct feed *f, struct admin *a)
{
    return disturb(f, a, true);
}
